/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_TIER_QUEUE_H
#define CFS_DATA_TIER_QUEUE_H

/* The next packs for one job of the tier (theory in tier_queue.c). All zeroes: an empty queue. */

#include <stdint.h>

enum { TIER_QUEUE_MAX = 256 };

struct tier_entry {
    uint64_t rank; /* the lowest goes first */
    uint64_t pack;
    uint32_t group; /* 0: none */
};
struct tier_queue {
    uint32_t next;
    uint32_t count;
    bool fills;               /* a look adds entries, and workers keep off */
    bool sweeps;              /* a job has failed: the next round goes on behind this one */
    struct tier_entry behind; /* this round takes only later ones */
    struct tier_entry entries[TIER_QUEUE_MAX];
};

/* A look at all packs begins. It fills the queue only if that is empty. */
void tier_queue_open(struct tier_queue *queue);
/* The look has found a pack. */
void tier_queue_add(struct tier_queue *queue, struct tier_entry entry);
/* The look has ended. */
void tier_queue_close(struct tier_queue *queue);
/* False: there is none now. */
bool tier_queue_take(struct tier_queue *queue, struct tier_entry *ret_entry);
/* A job has failed. outage: the bucket was the cause, and not the pack. */
void tier_queue_failed(struct tier_queue *queue, bool outage);

#endif
