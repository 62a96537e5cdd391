/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_VISIT_H
#define CFS_FRONT_FUSE_VISIT_H

/* System calls of our own on a file of the mount (theory in visit.c). */

#include "client/client.h"

#define VISIT_NS NS_PER_S /* a visit may wait for the asker, by the lock of the root */

struct fuse_front;
struct fuse_request;
struct fuse_visit;

/* Have the notifier make its own place, and keep the lobby there. The first daemon waits for that.
 * One that resumes does not. */
may_yield void fuse_visit_start(struct fuse_front *front, bool resumes);
/* Have the notifier take the lock of the inode in the kernel, and wait until it has, or until the
 * deadline (0: none). The caller passes *ret_visit to fuse_visit_unlock. -ERR_TIMED_OUT;
 * -EOPNOTSUPP: the notifier does not get to the file. */
may_yield must_check int fuse_visit_lock(struct fuse_front *front, uint64_t ino,
                                         uint64_t deadline_ns, struct fuse_visit **ret_visit);
/* Have the notifier take that lock and give it back. That is told to fuse_latch_passed. writer: a
 * thread that may have the file open for writing, or 0. Errors as above. */
may_yield must_check int fuse_visit_pass(struct fuse_front *front, uint64_t ino, uint32_t writer,
                                         uint64_t deadline_ns);
/* After its -ERR_TIMED_OUT: may that visit still wait for the lock of the root
 * (V5)? False also if that is not known at the deadline. */
may_yield bool fuse_visit_needs_root(struct fuse_front *front, uint64_t ino, uint64_t deadline_ns);
/* The visit that has the lock now, for one more user. NULL: none has. */
struct fuse_visit *fuse_visit_share(struct fuse_front *front, uint64_t ino);
may_yield void fuse_visit_unlock(struct fuse_visit *visit);
/* Have the notifier look the file up, so that the kernel is given its attributes. may_cut: the
 * inode is locked, so the size may be smaller. -EAGAIN: the size was one that it may not bring
 * (tail.c); else errors as above. */
may_yield must_check int fuse_visit_look(struct fuse_front *front, uint64_t ino, bool may_cut,
                                         uint64_t deadline_ns);
/* The same without a cut, and only by a handle. So it never waits for the lock of the root. */
may_yield must_check int fuse_visit_handle(struct fuse_front *front, uint64_t ino,
                                           uint64_t deadline_ns);
/* The same for what the kernel knows by this node, if that is no regular file. */
may_yield must_check int fuse_visit_dir(struct fuse_front *front, uint64_t node,
                                        uint64_t deadline_ns);
/* Outside of requests: have the kernel see that the inode has no links, so that no watch of inotify
 * keeps it. Errors of fuse_visit_look. */
may_yield must_check int fuse_visit_removed(struct fuse_front *front, uint64_t ino);
/* Have the notifier make the kernel send a SETATTR of the node that sets nothing. */
void fuse_visit_set(struct fuse_front *front, uint64_t node);
/* Wait for the end of the last such visit, or until the deadline. False: none is under way. */
may_yield bool fuse_visit_await_set(struct fuse_front *front, uint64_t node, uint64_t deadline_ns);
/* The size that the kernel has. It waits for no drop of pages. writer: a thread by whose descriptor
 * it may go; or 0. Errors as for fuse_visit_lock. */
may_yield must_check int fuse_visit_peek(struct fuse_front *front, uint64_t ino, uint32_t writer,
                                         uint64_t deadline_ns, uint64_t *ret_size);
/* The same for a READ that has pages of the file locked. */
may_yield must_check int fuse_visit_size(struct fuse_front *front, const struct client_file *file,
                                         uint64_t deadline_ns, uint64_t *ret_size);
/* The same: bring the size, unless it is greater than end. Returns when the answer is on its way to
 * the kernel, or at the deadline. */
may_yield void fuse_visit_shorten(struct fuse_front *front, const struct client_file *file,
                                  uint64_t end, uint64_t deadline_ns);
/* After the READ's answer: wait until such visits have ended; for a second at most. */
may_yield void fuse_visit_await_shortened(struct fuse_front *front, uint64_t ino);
/* Wait for the end of a visit of the inode, if one is under way; for a second at most. */
may_yield void fuse_visit_await(struct fuse_front *front, uint64_t ino);

/* Is this a request of the notifier, which enters a directory at the start of a visit? */
bool fuse_visit_enters(const struct fuse_request *request);
/* Is this LOOKUP or REMOVEXATTR one of a visit? NULL: no. The result is good until the next yield.
 */
struct fuse_visit *fuse_visit_of(const struct fuse_request *request, struct slice name);
/* Is this LOOKUP one of the lobby? */
bool fuse_visit_names_lobby(const struct fuse_request *request, struct slice name);
/* Their handlers, as those of fuse_op.h. */
may_yield int fuse_visit_reply_lobby(struct fuse_request *request);
may_yield int fuse_visit_lookup(struct fuse_request *request, struct fuse_visit *visit);
may_yield int fuse_visit_stay(struct fuse_request *request, struct fuse_visit *visit);

#endif
