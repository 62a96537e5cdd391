/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_FUZZ_REQUEST_H
#define CFS_TEST_FUZZ_REQUEST_H

/* What the target request shares with the seeds in request_scenes.c. */

#include "stage.h"

enum { INVITED_SECRET = 77 }; /* of a site */

/* Types of shots that are no messages. */
enum {
    SHOT_INVITE = 252, /* a site is invited */
    SHOT_WAIT,         /* for the answer to a slow request */
    SHOT_PAUSE,        /* once in an input */
    SHOT_PLAIN_KEY,    /* as the first one: the mount's key translates no users */
};
static_assert((int)SHOT_INVITE > (int)RPC_TYPE_MAX, "no RPC has these numbers");

struct shot {
    uint8_t type;
    uint8_t group; /* its place in the map */
    uint16_t payload_bytes;
};

/* They are the same in each world. */
struct places {
    uint64_t file;                                           /* "before" */
    uint8_t file_group, root_group, shard_group, data_group; /* as in a shot */
    uint32_t root_group_id, data_group_id;
    uint32_t node;
    uint64_t mount_key; /* its number */
    uint64_t wall_ns;
};

/* Add a message to the seed. Its fixed part has the size that the table of RPCs says. */
void request_put(struct shot shot, const void *fixed, struct slice rest);
/* Keep the seed and play it. The server must answer each message without an error. */
void request_finish_served(const char *name);

void request_make_scenes(const struct places *places);

#endif
