/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_PINS_H
#define CFS_FRONT_FUSE_PINS_H

/* Removed inodes that programs still have, without an open file (theory in pins.c). */

#include "base/htable.h"
#include "base/list.h"
#include "client/client.h"

struct fuse_front;

struct fuse_pins {
    struct htable counts; /* of answers that the kernel has not forgotten, by node */
    struct waitq forgot;  /* a count has gone, or the last pin */
    struct list finders;  /* struct fuse_finder */
    struct list pins;
    struct htable by_ino;  /* the same */
    struct waitq pinned;   /* there is a new one */
    uint64_t pause_ns;     /* until they are looked at next; 0: no fiber does that */
    struct list unvisited; /* pins, by the time of their visit */
    bool visits;           /* a fiber works through that list */
};

/* A LOOKUP, until it has answered (I2). */
struct fuse_finder {
    struct list link;
    uint64_t begun_ns;
    uint64_t ino;   /* that it has found; 0: none yet */
    bool is_passed; /* by a server's message, since it has asked last */
};

void fuse_pins_init(struct fuse_front *front);
/* INIT is answered, and the handles of an earlier daemon are back. Servers tell of removed inodes
 * from now on, if the mount has FUSE_FEATURE_PINS. */
void fuse_pins_start(struct fuse_front *front);
/* A LOOKUP begins. End with list_remove of the link. */
void fuse_pins_finds(struct fuse_front *front, struct fuse_finder *finder);
/* It has found this inode. False: it has to ask again, since the inode may be gone. */
must_check bool fuse_pins_found(struct fuse_finder *finder, uint64_t ino);
/* An answer about a name is about to give the kernel this node. */
void fuse_pins_told(struct fuse_front *front, uint64_t node);
/* The kernel has forgotten so many of these answers. */
void fuse_pins_forget(struct fuse_front *front, uint64_t node, uint64_t lookups);
/* Has it surely forgotten all answers with the node? Only the first daemon can tell. */
bool fuse_pins_all_forgotten(const struct fuse_front *front, uint64_t node);
/* A LOOKUP is about to say that this name does not exist. */
void fuse_pins_absent(struct fuse_front *front, const struct client_place *place);
/* An earlier daemon has made this handle as a pin. */
void fuse_pins_resume(struct fuse_front *front, uint64_t fh);
/* After an unmount: release all pins. If another daemon goes on, they stay. */
may_yield void fuse_pins_end(struct fuse_front *front, uint64_t deadline_ns);

#endif
