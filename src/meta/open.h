/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_OPEN_H
#define CFS_META_OPEN_H

/* Open files, by session and inode, in the memory of the primary. An inode without names lives on
 * while it is open; clients register their open files again with a new primary. */

#include "meta/meta_internal.h"

struct meta_opening {
    uint64_t session;
    uint64_t ino;
    uint64_t id;     /* chosen by the session: registering again changes nothing; 0: choose one */
    uint32_t access; /* META_READS, META_WRITES, META_EXECS: what it is opened for; META_PAGES */
};
/* Register, or add to what is registered; returns the open's id, never 0. */
uint64_t meta_open_add(struct meta_group *mg, const struct meta_opening *opening);
/* Unknown ids are fine. */
void meta_open_remove(struct meta_group *mg, uint64_t session, uint64_t ino, uint64_t open_id);
/* Undo one meta_open_add. Others with the same id stay: a client may send a request twice. */
void meta_open_withdraw(struct meta_group *mg, uint64_t session, uint64_t ino, uint64_t open_id);
bool meta_open_stands(const struct meta_group *mg, uint64_t session, uint64_t ino,
                      uint64_t open_id);
bool meta_open_any(const struct meta_group *mg, uint64_t ino);
/* Has the session it open, with all of that access? */
bool meta_open_by(const struct meta_group *mg, uint64_t ino, uint64_t session, uint32_t access);
/* May another session have it open? */
bool meta_open_elsewhere(const struct meta_group *mg, uint64_t ino, uint64_t session);
/* The other sessions that have the inode open with all of that access, each once. Returns how
 * many, at most room. */
uint32_t meta_open_sessions(const struct meta_group *mg, uint64_t ino, uint64_t but,
                            uint32_t access, uint64_t *ret_sessions, uint32_t room);
/* May the session keep bytes of the inode, by this registration? */
bool meta_open_has_pages(struct meta_group *mg, uint64_t session, uint64_t ino, uint64_t open_id);
/* The session has forgotten all bytes of the inode that it had been given before that time. */
void meta_open_pages_gone(struct meta_group *mg, uint64_t ino, uint64_t session,
                          uint64_t before_ns);
/* The group has ceased: forget all its open files. */
void meta_open_forget(struct meta_group *mg);

/* All sessions that have a file open here, or a directory. Returns how many; at most room are
 * told. */
uint32_t meta_sessions(const struct meta_service *service, uint64_t *ret_sessions, uint32_t room);
/* Is the session one of these, and has it a connection? */
bool meta_session_here(const struct meta_service *service, uint64_t session);
/* A request of the session came in: it is alive. */
void meta_session_touch(struct meta_service *service, uint64_t session);
/* The session may keep changes back though it has no file open here.
 * That lasts until each hold is released. */
void meta_session_hold(struct meta_service *service, uint64_t session);
void meta_session_release(struct meta_service *service, uint64_t session);

#endif
