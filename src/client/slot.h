/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_SLOT_H
#define CFS_CLIENT_SLOT_H

#include "base/list.h"
#include "env/env.h"
#include "format/wire_meta.h"

enum { CLIENT_SLOTS = META_SLOTS_PER_SESSION }; /* of a kind */

/* Slots for requests that must not happen twice. */
struct client_slot {
    struct list link; /* in client_slots.free */
    uint64_t seq;     /* of the last request */
    uint64_t index;
};
struct client_slots {
    struct client_slot all[CLIENT_SLOTS];
    struct list free;
    struct waitq wait;
    uint64_t next_index; /* of those that take the place of retired ones */
};

void slots_init(struct client_slots *slots);
/* Take a free slot, with the number of its next request. NULL: none until the deadline, if any. */
may_yield struct client_slot *slot_take(struct client_slots *slots, uint64_t deadline_ns);
void slot_give(struct client_slots *slots, struct client_slot *slot);
/* A metadata slot by its number, which it keeps. */
struct client_slot *slot_by_index(struct client_slots *slots, uint32_t index);
/* Nobody is to take this slot until it is given back. */
void slot_reserve(struct client_slots *slots, uint32_t index);
/* Give back a slot whose last request got no answer and may still happen. A new slot takes its
 * place. */
void slot_retire(struct client_slots *slots, struct client_slot *slot);

#endif
