/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_FORGER_H
#define CFS_TEST_SIM_FORGER_H

#include "client/client.h"

/* A session of a client that is not ours. */
struct forger {
    struct map_client *map;
    struct rpc *rpc;
    uint64_t session;
    uint64_t slot_seq;
    struct wire_meta_rep rep; /* the last answer, */
    uint8_t tail[128];        /* and how its tail begins */
};

/* It has the key of the simulated machine, and lives as long as that. */
struct forger forger_new(struct map_client *map);
/* Send any request, once, to the primary of its inode. Returns the answer's status. With META_RETRY
 * it counts as a repetition of the last one. */
may_yield int forger_say_with(struct forger *forger, enum rpc_type type, struct wire_meta_req req,
                              struct slice tail);
may_yield int forger_say(struct forger *forger, enum rpc_type type, struct wire_meta_req req);

#endif
