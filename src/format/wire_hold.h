/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_HOLD_H
#define CFS_FORMAT_WIRE_HOLD_H

#include "format/rpc.h"

/* Holds: blocks that a group of data keeps for a far pack of another one (theory in data/far.c).
 * The primaries of groups ask each other. */

struct wire_hold_req {
    struct wire_body body;
    uint64_t pack;
    uint64_t first;  /* position of a block */
    uint32_t blocks; /* at most DATA_EXTENT_BLOCKS_MAX */
    uint32_t group;  /* which has the far packs */
    uint64_t age_ns; /* how long ago a HOLD_PUT was first sent, or a HOLD_GET's request came */
};
FORMAT_SIZE(struct wire_hold_req, 40);
struct wire_hold_rep {
    struct wire_body body;
};

#define HOLD_VERB(name)                                                                            \
    struct wire_##name##_req {                                                                     \
        struct wire_hold_req hold;                                                                 \
    };                                                                                             \
    struct wire_##name##_rep {                                                                     \
        struct wire_hold_rep hold;                                                                 \
    }
/* HOLD_PUT: keep blocks for far packs. Tail: struct hold_wanted[]. The answer's tail has a byte for
 * each: 1, and they are durable; or 0: there are no such bytes, or no time. Who asks gives up after
 * HOLD_PUT_NS, and nothing is begun shortly before that. */
#define HOLD_PUT_NS (10 * NS_PER_S)
HOLD_VERB(hold_put);
/* HOLD_GET: payload: the blocks; tail: their checksums (u32). -ENOENT: they are not held. */
HOLD_VERB(hold_get);
/* HOLD_DROP: a far pack does not need its blocks any more. 0 also if there are none. */
HOLD_VERB(hold_drop);
#undef HOLD_VERB

enum { HOLDS_MAX = 64, HOLD_HASH_BYTES = 32 };
struct hold_wanted {
    uint64_t pack;
    uint64_t shared; /* the record of the addressed group that has shared the blocks, */
    uint64_t first;  /* the first one's position, */
    uint32_t blocks; /* and how many they are */
    uint32_t zero;
    uint8_t hash[HOLD_HASH_BYTES]; /* SHA-256 of their bytes */
};
FORMAT_SIZE(struct hold_wanted, 64);

/* PRINTS: where may such bytes be? Tail: struct print[]. One without blocks is a question, and says
 * who asks. Others are to be remembered. The answer's tail has all questions, with what the target
 * knows. */
struct wire_prints_req {
    struct wire_body body;
};
struct wire_prints_rep {
    struct wire_body body;
};
enum { PRINTS_MAX = 256 };
#define PRINT_COMES UINT32_MAX
struct print {
    uint64_t print; /* made from the hash of the bytes */
    uint64_t shared;
    uint64_t first;
    uint32_t group;
    uint32_t blocks; /* 0: it is not known where; PRINT_COMES: somebody packs them just now */
};
FORMAT_SIZE(struct print, 32);

#endif
