/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_ACCESSED_H
#define CFS_CLIENT_ACCESSED_H

/* Times of access (theory in accessed.c). */

#include "base/list.h"
#include "env/env.h"
#include "format/wire_meta.h"

struct client;
struct meta_call;

enum { CLIENT_ACCESSES = 1024 };

/* A read that changes the time of access. */
struct client_access {
    struct list link; /* in client_accesses.unsent, if the server is to hear of it */
    uint64_t ino;     /* 0: free */
    uint64_t change;  /* of the inode, when it was read */
    struct file_time atime;
    uint64_t due_ns;
};
struct client_accesses {
    struct client_access rows[CLIENT_ACCESSES]; /* by inode */
    struct list unsent;                         /* in the order of due_ns */
    struct timer timer;
    uint64_t recalled_ns; /* when a new primary has last asked for times (U6 in meta/accessed.c) */
    bool unwanted;        /* client_ignore_reads */
};

void client_accesses_init(struct client *client);
/* Show and send the reads that an earlier process has left (Q5). */
void client_accesses_restore(struct client *client);
/* The server has the read, or will never take it. */
void client_access_told(struct client *client, const struct wire_release *read);
/* Would a read of what has these attributes change the time of access? */
bool client_access_counts(struct client *client, const struct wire_attr *attr);
/* For a request that comes before a read: META_ACCESSES, or 0. */
uint32_t client_access_flag(const struct client *client);
/* A program has read from it. unwatched_ns: when we asked the last question whose answer had
 * ATTR_UNWATCHED; or 0. */
may_yield void client_accessed(struct client *client, const struct wire_attr *attr,
                               uint64_t unwatched_ns);
/* The same, if the call was the read, and its answer has the attributes. */
may_yield void client_accessed_by(struct client *client, const struct meta_call *meta);
/* Wait until the server has the time of the inode; or those of all inodes of its group (Q1). */
may_yield void client_access_flush(struct client *client, uint64_t ino);
may_yield void client_access_flush_group(struct client *client, uint64_t ino);
/* client_access_flush for a recall. changes: another client is about to change the inode. */
may_yield void client_access_recalled(struct client *client, uint64_t ino, bool changes);
/* A new primary of the inode's group asks for all times. False: some are still on their way. */
may_yield must_check bool client_access_group_recalled(struct client *client, uint64_t ino);
/* An answer about the inode may lack the time of a read here. */
void client_access_show(struct client *client, struct wire_attr *attr);
/* A program sets the time. */
void client_access_forget(struct client *client, uint64_t ino);
/* Have servers told now. False: there was no room for all. */
bool client_accesses_send(struct client *client);

#endif
