/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_SLOT_H
#define CFS_CLIENT_SLOT_H

/* Slots for requests that must not happen twice (theory in slot.c). */

#include "base/htable.h"
#include "client/kept.h"
#include "env/env.h"
#include "format/wire_meta.h"

enum { CLIENT_SLOTS = META_SLOTS_PER_SESSION }; /* of a group */

struct client_slot {
    uint32_t group;
    uint64_t index;
    uint64_t seq; /* of its request */
};

struct client_slots {
    struct htable groups;
    uint64_t seq;        /* of the last request, in any slot */
    uint64_t next_index; /* for objects */
};

void slots_init(struct client_slots *slots);
/* The slots of this process are numbered from there, and so are its requests (P3 in kept.c). */
void slots_begin_at(struct client_slots *slots, uint64_t first);
/* Take a slot of a metadata group, and leave `spare` ones free. False: there is none until the
 * deadline, if any. */
may_yield must_check bool slot_take(struct client_slots *slots, uint32_t group, uint32_t spare,
                                    uint64_t deadline_ns, struct client_slot *ret_slot);
/* The same for a change of an object. Group 0 will do if no map knows its group yet. */
may_yield must_check bool slot_take_for_object(struct client_slots *slots, uint32_t group,
                                               uint64_t deadline_ns, struct client_slot *ret_slot);
void slot_give(struct client_slots *slots, struct client_slot slot);
/* Give back a slot whose change of an object got no answer, and may still happen. */
void slot_retire(struct client_slots *slots, struct client_slot slot);
/* That of a metadata request in the state KEPT_SENT. */
struct client_slot slot_of_call(const struct kept_call *call);
/* An earlier process has sent that request. Nobody takes its slot until it is given back. */
void slot_reserve(struct client_slots *slots, const struct kept_call *call);

#endif
