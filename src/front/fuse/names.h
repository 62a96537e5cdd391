/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_NAMES_H
#define CFS_FRONT_FUSE_NAMES_H

/* By which names the kernel knows inodes (theory in names.c). */

#include "client/client.h"

struct fuse_front;
struct fuse_request;

enum { FUSE_NAMES = 1024, FUSE_NAME_WAYS = 4 };

/* A name, and where it leads. */
struct fuse_looked {
    uint32_t pid; /* of the thread that has looked it up (moved.c) */
    uint32_t bytes;
    uint64_t ino; /* 0: free */
    uint64_t dir;
    char name[META_NAME_MAX];
    bool expired; /* the kernel asks before it uses the name */
};

/* Of all but directories. */
struct fuse_names {
    struct fuse_looked rows[FUSE_NAMES]; /* by inode: each has a choice of FUSE_NAME_WAYS */
    uint16_t at[FUSE_NAMES];             /* by name: its row */
    uint32_t turn;                       /* who is displaced next */
};

uint64_t fuse_hash_place(const struct client_place *place);
void fuse_looked_set(struct fuse_looked *row, const struct client_place *place, uint64_t ino);
bool fuse_looked_is(const struct fuse_looked *row, const struct client_place *place);

/* The answer to the request gives the kernel this name of the inode. */
void fuse_note_name(const struct fuse_request *request, const struct client_place *place,
                    const struct wire_attr *attr);
/* In the next three, a place has the node by which the kernel knows its directory.
 * The kernel has moved what was there, or exchanged two names. */
void fuse_note_moved(struct fuse_front *front, const struct client_place *from,
                     const struct client_place *to, bool exchanged);
/* It has nothing there. */
void fuse_note_gone(struct fuse_front *front, const struct client_place *place);
/* What it has there; 0: not known. */
uint64_t fuse_ino_at(struct fuse_front *front, const struct client_place *place);
/* The inode's attributes were recalled: have the kernel ask before it uses the name. */
may_yield void fuse_expire_name(struct fuse_front *front, uint64_t ino);

#endif
