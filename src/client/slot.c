/* SPDX-License-Identifier: MIT */
/* Slots, by which a server recognises a repeated request (I1 in client.c).
 *
 * A group remembers the last request of each slot of a session, and knows nothing of other groups.
 * So the client has CLIENT_SLOTS slots in each group, and a silent group takes none from the
 * others. The client takes the lowest free one, so that servers have few to remember. One counter
 * numbers all requests, because a server only needs the numbers of a slot to grow.
 *
 * The indexes of metadata slots begin at 0 in each group. Those for objects are unique in the
 * session, so they hold even if the request goes to another group. A group gets new ones when a
 * request was given up (R4 in data/replay.c). */
#include "client/slot.h"

#include "base/assert.h"
#include "base/mem.h"

enum { WORD_BITS = 64 };
static_assert(CLIENT_SLOTS % WORD_BITS == 0, "a bit for each");

struct group_slots {
    struct htable_node node;                  /* in client_slots.groups */
    uint64_t taken[CLIENT_SLOTS / WORD_BITS]; /* by index, modulo CLIENT_SLOTS */
    uint32_t taken_count;
    uint64_t first_index; /* for objects; 0: it has to get new ones */
    struct waitq wait;
};

void slots_init(struct client_slots *slots)
{
    htable_init(&slots->groups);
    slots_begin_at(slots, 0);
}

void slots_begin_at(struct client_slots *slots, uint64_t first)
{
    assert(first % CLIENT_SLOTS == 0 && slots->groups.count == 0);
    slots->seq = first;
    slots->next_index = first + CLIENT_SLOTS;
}

static struct group_slots *slots_of(struct client_slots *slots, uint32_t group)
{
    struct htable_node *node = htable_first(&slots->groups, group);
    if (node)
        return container_of(node, struct group_slots, node);
    struct group_slots *row = mem_zalloc(sizeof *row);
    waitq_init(&row->wait);
    htable_insert(&slots->groups, &row->node, group);
    return row;
}

static void mark(struct group_slots *row, uint64_t index, bool taken)
{
    uint64_t *word = &row->taken[index % CLIENT_SLOTS / WORD_BITS];
    const uint64_t bit = 1ull << index % WORD_BITS;
    if (((*word & bit) != 0) == taken)
        return; /* the notes of an earlier process may name a slot twice */
    *word ^= bit;
    row->taken_count += taken ? 1 : -1;
}

static uint32_t lowest_free(const struct group_slots *row)
{
    uint32_t word = 0;
    assert(row->taken_count < CLIENT_SLOTS);
    while (row->taken[word] == UINT64_MAX)
        word++;
    return word * WORD_BITS + (uint32_t)__builtin_ctzll(~row->taken[word]);
}

bool slot_take(struct client_slots *slots, uint32_t group, uint32_t spare, uint64_t deadline_ns,
               struct client_slot *ret_slot)
{
    struct group_slots *row = slots_of(slots, group);
    for (int woken = 0; row->taken_count + spare >= CLIENT_SLOTS;) {
        if (woken < 0)
            return false;
        woken = waitq_wait(&row->wait, deadline_ns);
    }
    *ret_slot = (struct client_slot){group, lowest_free(row), ++slots->seq};
    mark(row, ret_slot->index, true);
    return true;
}

bool slot_take_for_object(struct client_slots *slots, uint32_t group, uint64_t deadline_ns,
                          struct client_slot *ret_slot)
{
    if (!slot_take(slots, group, 0, deadline_ns, ret_slot))
        return false;
    struct group_slots *row = slots_of(slots, group);
    if (row->first_index == 0) {
        row->first_index = slots->next_index;
        slots->next_index += CLIENT_SLOTS;
    }
    ret_slot->index += row->first_index;
    return true;
}

void slot_give(struct client_slots *slots, struct client_slot slot)
{
    struct group_slots *row = slots_of(slots, slot.group);
    mark(row, slot.index, false);
    waitq_wake_one(&row->wait);
}

void slot_retire(struct client_slots *slots, struct client_slot slot)
{
    slots_of(slots, slot.group)->first_index = 0;
    slot_give(slots, slot);
}

struct client_slot slot_of_call(const struct kept_call *call)
{
    assert(call->state == KEPT_SENT);
    return (struct client_slot){call->slot_group, call->req.meta.slot, call->req.meta.slot_seq};
}

void slot_reserve(struct client_slots *slots, const struct kept_call *call)
{
    const struct client_slot slot = slot_of_call(call);
    mark(slots_of(slots, slot.group), slot.index, true);
}
