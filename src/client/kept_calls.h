/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_KEPT_CALLS_H
#define CFS_CLIENT_KEPT_CALLS_H

/* What the client notes for the next process, and what it finds there (theory in kept.c). */

#include "client/kept.h"

struct client_dirty;
struct client_inode;
struct map_ask;
struct meta_call;

/* The client begins: with a session that it continues, or a new one. */
void client_kept_begin(struct client *client);
/* The same call, made by an earlier process for the request that the fiber works on. It belongs to
 * the caller then. NULL: there was none. */
struct kept_call *kept_find_meta(enum rpc_type type, const struct wire_meta_req *req);
struct kept_call *kept_find_obj(enum rpc_type type, const struct wire_obj_req *req);
/* Is there one with these flags? It stays to be found. */
const struct wire_meta_req *kept_was(enum rpc_type type, uint64_t ino, uint32_t flags);
/* Before an append: wait until it is known how the writes of an earlier process ended. */
may_yield void kept_wait_turn(struct client_inode *inode);
/* Was the file made longer for the request that the fiber works on? 1: yes, the bytes are in it;
 * 0: no, and what was begun of that will not happen any more; or errors of client_call. */
may_yield must_check int kept_written(struct client_inode *inode);
/* Around the moment in which an append is taken over (behind.c), */
void kept_append_begins(uint64_t ino, uint64_t at, uint32_t bytes);
void kept_append_ends(void);
/* and did that happen to the append that the fiber works on, in an earlier process? */
bool kept_appended(void);
/* The change number for a write to objects: that with which it was begun. */
uint64_t kept_write_change(uint64_t ino, uint64_t change);
/* Note whether a write reaches behind the end of its file. Returns whether any write of the
 * request has, also in an earlier process. */
bool kept_write_grew(bool grows);
/* A new call is about to be sent to the group. own: where to note it, or NULL: with the fiber's
 * work. Returns that place, or NULL: nobody wants to know. */
struct kept_call *kept_note_meta(enum rpc_type type, const struct wire_meta_req *req,
                                 uint32_t group, struct kept_call *own);
struct kept_call *kept_note_obj(enum rpc_type type, const struct wire_obj_req *req);
/* The same for a call that the step with this number has answered. Its state is KEPT_STEP. */
struct kept_call *kept_note_step(const struct meta_call *meta, uint64_t number);
/* The call has changed nothing, and gives its slot back. Its place may be noted anew. Or NULL. */
void kept_refused(struct kept_call *call);
/* It has ended, and its changes are noted. rep may be NULL, and so may call. */
void kept_answer(struct kept_call *call, int status, const struct map_ask *ask,
                 const struct wire_meta_rep *rep);
/* Has a call that an earlier process sent happened? If not, it never will. Its status is known
 * then: that of the call, -ERR_CANCELED (it has not), or errors of client_call. deadline_ns 0: by
 * io_timeout. */
may_yield void kept_ask(struct client *client, struct kept_call *call, uint64_t deadline_ns);
/* kept_ask has found that a change of the inode has happened. No fsync knows of it, so flush it
 * and get the attributes. -EIO also if a cold start may have lost it. */
may_yield must_check int kept_flush(struct client_inode *inode, const struct kept_call *call);
/* A number for a file that is being opened. */
uint64_t kept_open_id(struct client *client);
/* An OPEN with this number is about to be sent. */
void kept_note_open(uint64_t ino, uint64_t open_id);
/* The request that the fiber works on is to tell of a loss. Then that may be forgotten. */
void kept_note_error(uint64_t ino, int error);
/* What an earlier process has noted so, once. 0: nothing. */
int kept_error(uint64_t ino);
/* The inode has a modification time to be sent. */
void kept_mtime_note(const struct client_inode *inode);
/* It has none any more. */
void kept_mtime_sent(const struct client_inode *inode);
void kept_dirty_note(struct client *client, const struct client_dirty *dirty);
/* Changes up to covers are durable, if they were made in this life of the group's memory. */
void kept_dirty_flushed(struct client *client, uint32_t group, uint64_t covers,
                        uint32_t cold_starts);
/* Set client->root, also for the next process. All zeroes: there are no attributes. */
void kept_root_note(struct client *client, const struct wire_attr *attr);
/* Set client->statfs, also for the next process. statfs: a struct wire_statfs, at any alignment. */
void kept_statfs_note(struct client *client, const void *statfs);

#endif
