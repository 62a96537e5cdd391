/* SPDX-License-Identifier: MIT */
/* The order of the tier's jobs.
 *
 * The rows of the packs are the real queue. This one holds a *round*: the first TIER_QUEUE_MAX of
 * them. It is filled anew when it is empty.
 *
 * Packs that fail each time could fill every round. So after a failure each round goes on behind
 * the one before, until all packs have had their turn. After an outage of the bucket the oldest
 * pack is the first again. */
#include "data/tier_queue.h"

static bool is_before(const struct tier_entry *left, const struct tier_entry *right)
{
    if (left->rank != right->rank)
        return left->rank < right->rank;
    return left->group != right->group ? left->group < right->group : left->pack < right->pack;
}

void tier_queue_open(struct tier_queue *queue)
{
    queue->fills = queue->next == queue->count;
    if (!queue->fills)
        return;
    queue->sweeps &= queue->count == TIER_QUEUE_MAX;
    queue->behind = queue->sweeps ? queue->entries[TIER_QUEUE_MAX - 1] : (struct tier_entry){0};
    queue->next = queue->count = 0;
}

void tier_queue_add(struct tier_queue *queue, struct tier_entry entry)
{
    if (!queue->fills || !is_before(&queue->behind, &entry) ||
        (queue->count == TIER_QUEUE_MAX && !is_before(&entry, &queue->entries[TIER_QUEUE_MAX - 1])))
        return;
    queue->count += queue->count < TIER_QUEUE_MAX;
    uint32_t at = queue->count - 1;
    for (; at > 0 && is_before(&entry, &queue->entries[at - 1]); at--)
        queue->entries[at] = queue->entries[at - 1];
    queue->entries[at] = entry;
}

void tier_queue_close(struct tier_queue *queue)
{
    queue->fills = false;
}

bool tier_queue_take(struct tier_queue *queue, struct tier_entry *ret_entry)
{
    if (queue->fills || queue->next == queue->count)
        return false;
    *ret_entry = queue->entries[queue->next++];
    return true;
}

void tier_queue_failed(struct tier_queue *queue, bool outage)
{
    queue->sweeps = !outage;
    if (outage && !queue->fills)
        queue->next = queue->count;
}
