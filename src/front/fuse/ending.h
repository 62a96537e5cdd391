/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_ENDING_H
#define CFS_FRONT_FUSE_ENDING_H

/* Removals and renames that Linux has yet to finish after their answer (theory in ending.c). */

#include "base/htable.h"
#include "base/list.h"
#include "env/env.h"

struct fuse_front;
struct fuse_request;

enum fuse_ending_kind {
    FUSE_LOSES_LINK,  /* key: the inode */
    FUSE_LEAVES_NAME, /* key: fuse_hash_place */
    FUSE_ENDING_KINDS
};

/* A call that has succeeded, and is not known to have ended. It lies in the kept memory. */
struct fuse_doubt {
    uint64_t dir; /* the node that the call has locked; written last; 0: the row is free */
    uint64_t key;
    uint64_t unique; /* of its request */
    uint32_t thread; /* 0 in another namespace of processes */
    enum fuse_ending_kind kind;
};
enum { FUSE_DOUBTS = 4096 };

struct fuse_endings {
    struct htable by_key[FUSE_ENDING_KINDS];
    struct list doubtful; /* that have succeeded, and are not known to have ended */
};

/* What one call does to one key. */
struct fuse_ending;

void fuse_endings_init(struct fuse_endings *endings);
/* Go on with the calls that an earlier daemon has answered. */
void fuse_endings_resume(struct fuse_front *front);
/* Before the verb of an UNLINK or a RENAME. The caller passes the result to fuse_ending_follows. */
struct fuse_ending *fuse_ending_new(const struct fuse_request *request, enum fuse_ending_kind kind,
                                    uint64_t key);
/* After the verb. happens: Linux is going to do that to the key. This takes the ending over. */
void fuse_ending_follows(struct fuse_ending *ending, bool happens);
/* May a call still do that to the key? request: one that its thread waits for. */
bool fuse_is_ending(const struct fuse_request *request, enum fuse_ending_kind kind, uint64_t key);
/* Has a verb taken a link of the inode, and may Linux have yet to count it down? */
bool fuse_ending_is_due(const struct fuse_front *front, uint64_t ino);
/* Another call has the lock of the inode, so Linux has done that. */
void fuse_ending_passed(struct fuse_front *front, uint64_t ino);

#endif
