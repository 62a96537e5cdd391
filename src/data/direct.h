/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_DIRECT_H
#define CFS_DATA_DIRECT_H

/* Clients that read cells of packs themselves (theory in direct.c). */

#include "data/cap.h"
#include "data/packed.h"

struct data_leads {
    uint32_t count; /* 0: the client gets the bytes from us */
    uint32_t run_count;
    uint32_t bytes;     /* to which they lead */
    uint32_t far_bytes; /* of these, on other hosts */
    struct wire_lead all[LEADS_MAX];
    struct wire_packed_run runs[PACKED_RUNS_MAX];
};

/* Look up what io names, for that client. leads: all zero. Errors of data_look_range.
 */
may_yield must_check int data_lead(struct data_service *service, struct data_io *io,
                                   const struct cap_holder *holder, struct data_leads *leads);
/* Answer an OBJ_READ with them. */
void data_lead_reply(struct rpc_request *request, const struct data_io *io,
                     const struct data_leads *leads);
may_yield void data_serve_cell_read(void *context, struct rpc_request *request);

#endif
