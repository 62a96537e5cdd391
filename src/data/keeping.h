/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_KEEPING_H
#define CFS_DATA_KEEPING_H

#include "data/data.h"
#include "data/extent.h"
#include "map/map.h"

enum { DATA_DAMAGED_MAX = 4096 /* cells of a group: 64 KiB */ };

/* A cell of a pack that is damaged where it lies. */
struct data_damaged {
    uint64_t pack;
    uint32_t cell;
    bool seen;  /* by the look at packs that is under way */
    bool stuck; /* a look could not make it: too many others are missing, say */
};

/* The newest snapshot of a volume at some time (rest.c). */
struct data_aged {
    uint32_t volume;
    uint32_t newest;
    uint64_t since_ns;
};

/* A look at a group's files that took long, and goes on where it was stopped (rest.c). */
struct data_rest {
    bool stopped;
    bool waits; /* some files before `from` were too young */
    struct data_key from;
};

/* The shared blocks of a group that wait for a pack of one kind (packer.c). */
struct data_backlog {
    struct list link; /* in data_keeping.backlogs */
    struct map_pack_policy policy;
    uint64_t from;     /* earlier records have shared none of them */
    uint64_t since_ns; /* they wait for others to be packed with */
    uint64_t blocks;   /* a guess, which says when to count them */
    uint64_t retry_ns; /* no pack is made before that, since one failed */
    uint32_t failures; /* one after the other */
};

/* How fast something is done. */
struct data_pace {
    uint64_t since_ns;
    uint64_t bytes; /* since then */
    uint64_t rate;  /* before */
};
void data_pace_add(struct data_pace *pace, uint64_t bytes);
uint64_t data_pace_rate(const struct data_pace *pace);

/* What all volumes want of packs, as one number, so that nobody goes through all files when the map
 * changes for another reason. */
struct data_wishes {
    uint64_t map; /* the version for which it holds */
    uint64_t all;
    bool any;        /* one of them wants packs */
    bool lack_hosts; /* one with a bucket wants more hosts than are up */
};

/* What the primary of a group remembers of its packs (theory in pack_keep.c). */
struct data_keeping {
    uint64_t changes;     /* data_group.changes when nothing was left to be packed or given back */
    uint64_t map;         /* the map's version then */
    uint64_t whole;       /* the same when no cell was missing */
    uint64_t next;        /* the pack with which the next look begins to take work */
    uint64_t wake_ns;     /* then, what waits may have waited for long enough; 0: nothing does */
    uint64_t again_ns;    /* blocks that wait are not counted again before */
    uint64_t seen;        /* data_wishes.all for which the next one holds */
    uint64_t from;        /* what earlier records have shared is in place or in a backlog */
    struct list backlogs; /* in the order of their turns */
    bool has_waste;       /* some rows before `from` may be in no backlog yet */
    uint64_t sort_ns;     /* they are not looked for before */
    struct list streams;  /* packs that streams are making (stream.c) */
    struct data_rest rest;
    uint64_t rests_ns; /* when it was seen that some files are too young (rest.c); 0: none were */
    uint64_t cold_ns;  /* when the next warm pack gets cold (cool.c); 0: none is known */
    uint64_t holds_ns; /* groups are not asked for far packs before (hold.c) */
    uint64_t count_ns; /* what is left to be packed is not counted again before */
    struct data_aged *aged; /* of volumes that are packed and have snapshots */
    uint32_t aged_count;
    struct data_packs packs;      /* as they were when they were looked at */
    struct data_damaged *damaged; /* cells that hosts have told of, */
    uint32_t damaged_count;       /* in the order of their packs */
    uint32_t removed;             /* targets that the cluster had removed by then */
    bool uncounted;               /* they were not looked at yet */
    bool rescan;                  /* the tier wants all blocks to be looked at again */
    uint32_t recalls;             /* packs whose cells are being made from their blobs */
    bool mending;                 /* cells are on their way */
};

#endif
