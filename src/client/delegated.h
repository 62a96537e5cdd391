/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_DELEGATED_H
#define CFS_CLIENT_DELEGATED_H

/* Directories in which this client answers by itself (theory in delegated.c). All functions do
 * nothing for a client without client_options.delegates. */

#include "format/wire_delegation.h"

struct client;
struct client_cred;
struct client_inode;
struct delegated;
struct meta_call;

/* The client begins. Steps of an earlier process are sent first. */
void delegated_begin(struct client *client);

enum { DELEGATED_ASK = 1 };
/* Answer the request as its server would. names: all of its tail but the value. 0 or the verb's
 * error; DELEGATED_ASK: the server has to answer; -EIO: the caller's patience has ended. */
may_yield must_check int delegated_answer(struct client *client, const struct client_cred *cred,
                                          struct meta_call *meta, struct slice names);
/* Before a request goes to its server: send the steps that it concerns, and stop answering for what
 * it changes. 0; -EIO: the caller's patience has ended. */
may_yield must_check int delegated_before(struct client *client, struct meta_call *meta,
                                          bool changes);
/* After that, in any case, if it is a change. */
void delegated_after(struct client *client, const struct meta_call *meta, int result);

/* Is it a directory of which servers may have old attributes? */
bool delegated_hides(const struct client *client, uint64_t ino);
/* Does the image answer for it? */
bool delegated_is_ours(const struct client *client, uint64_t ino);
/* May the server lack steps that concern the inode, or the inode itself? */
bool delegated_is_unsent(const struct client *client, uint64_t ino);
/* May the group lack steps that an earlier process has left? */
bool delegated_has_left(const struct client *client, uint32_t id);
/* A program has read the inode at that time. */
void delegated_accessed(struct client *client, uint64_t ino, struct file_time atime);

/* Before objects of the file are changed: its server knows of our write lease, and we know where
 * the objects are, and may write to them. 0 or errors of client_call. */
may_yield must_check int delegated_await_objects(struct client_inode *inode);
/* Wait until the step that took the file's write lease is sent, and do not hurry it. */
may_yield void delegated_await_lease(struct client_inode *inode);
/* For fsync: send the steps that concern the inode. 0; -EIO: the caller's patience has ended, or
 * such a step was refused, which is told once. */
may_yield must_check int delegated_sync(struct client *client, uint64_t ino);
/* Send all steps. False: not before the deadline. */
may_yield bool delegated_flush(struct client *client, uint64_t deadline_ns);
/* Give all directories back, for good. Says in the log what is lost if the deadline comes first. */
may_yield void delegated_end(struct client *client, uint64_t deadline_ns);

/* There is a new map. */
void delegated_map_changed(struct client *client);
/* The client was fenced. */
void delegated_void(struct client *client);
/* Serve RECALL_DIRECTORY. 0, -ERR_BUSY: not yet, ask again. */
may_yield must_check int delegated_recall(struct client *client, const struct wire_recall_req *req);

#endif
