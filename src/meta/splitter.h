/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_SPLITTER_H
#define CFS_META_SPLITTER_H

/* When directories are split and joined, and how their names move (theory in splitter.c). */

#include "base/list.h"
#include "env/env.h"
#include "format/disk_meta.h"

struct meta_group;

struct split_rules {
    uint64_t large;   /* a directory with so many names is split, */
    uint32_t hot;     /* or if so many new names in a second are of another mount than the last */
    uint64_t small;   /* one with fewer names is joined, */
    uint64_t calm_ns; /* if it has not changed for so long */
    uint32_t batch;   /* names that one transaction aims to move */
};
/* A name that has moved is slow to remove, since its inode stays. So size alone splits a directory
 * only when it is a GiB of a group's rows. */
#define SPLIT_RULES                                                                                \
    ((struct split_rules){                                                                         \
        .large = 1 << 22, .hot = 1000, .small = 1024, .calm_ns = 60 * NS_PER_S, .batch = 64})

enum { SPLITTER_HEATS = 32 };

/* Of a group. The fields are private. */
struct splitter {
    struct splitter_heat {
        uint64_t dir;
        uint64_t since_ns;
        uint64_t session; /* that changed it last */
        uint32_t turns;
    } heats[SPLITTER_HEATS];
    struct list watched; /* directories that a fiber looks after, */
    uint32_t watched_count;
    struct list giving; /* and those whose names leave this group now */
    struct waitq wait;  /* the group has ceased */
};
void splitter_init(struct splitter *splitter);
void splitter_stop(struct splitter *splitter);

/* The session adds a name that this row counts, or changes a split one. May start a fiber. */
void splitter_changes(struct meta_group *mg, uint64_t dir, const struct disk_inode *row,
                      uint64_t session);
/* Somebody reads this row of a split directory. May start a fiber. */
void splitter_reads(struct meta_group *mg, uint64_t dir, const struct disk_inode *row);
/* Are names of the directory about to leave the group? Then it gives no leases on them. */
bool splitter_gives(const struct meta_group *mg, uint64_t dir);

#endif
