/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_QUOTA_H
#define CFS_FORMAT_WIRE_QUOTA_H

#include "format/rpc.h"

/* Quotas (theory in meta/quota.c). */

/* Whose inodes are counted together. */
enum quota_kind {
    QUOTA_VOLUME = 0, /* id 0: all in the volume */
    QUOTA_USER = 1,
    QUOTA_GROUP = 2,
    QUOTA_PROJECT = 3,
    QUOTA_KINDS = 4,
};
struct quota_id {
    uint32_t volume;
    uint32_t kind; /* enum quota_kind */
    uint32_t id;   /* of limits: QUOTA_ALL stands for all that have no limit of their own */
    uint32_t zero;
};
FORMAT_SIZE(struct quota_id, 16);
#define QUOTA_ALL UINT32_MAX

struct quota_amount {
    uint64_t bytes;
    uint64_t inodes;
};
FORMAT_SIZE(struct quota_amount, 16);
#define QUOTA_NO_LIMIT UINT64_MAX

/* USAGE: what somebody has in the group that was asked. */
struct wire_usage {
    uint32_t id;
    uint32_t zero;
    struct quota_amount has;
    uint64_t dirs; /* of the inodes */
};
FORMAT_SIZE(struct wire_usage, 32);
/* LIMITS: a limit that was set. QUOTA_NO_LIMIT: none. */
struct wire_limit {
    struct quota_id whose;
    struct quota_amount most;
};
FORMAT_SIZE(struct wire_limit, 32);

/* QUOTA_ASK, to the group of the volume's directory: our group needs so much more for one of whom
 * it counts inodes. -EDQUOT: there is not so much. */
struct wire_quota_ask_req {
    struct wire_body body;
    struct quota_id whose;
    uint64_t since;            /* map_volume.limits, as the caller knows it */
    struct quota_amount need;  /* beyond what it may have, */
    struct quota_amount whole; /* and beyond what it has */
    uint32_t forced;           /* 1: it takes it in any case */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_quota_ask_req, 72);
/* How much more the group may use. It is void if a later QUOTA_TELL has come. */
struct wire_quota_ask_rep {
    struct wire_body body;
    uint64_t number;
    struct quota_amount more; /* QUOTA_NO_LIMIT: whatever it likes */
};
FORMAT_SIZE(struct wire_quota_ask_rep, 32);

/* QUOTA_TELL, from that group to all: give back what you have not used, and say what you have. */
struct wire_quota_tell_req {
    struct wire_body body;
    struct quota_id whose;
    uint64_t since;
    uint64_t number;
    uint32_t lacks; /* 1: his oldest file in the trash goes, and the next ones up to share */
    uint32_t zero;
    struct quota_amount share;
    struct quota_amount wanted; /* not 0: look whether the trash has so much of his */
};
FORMAT_SIZE(struct wire_quota_tell_req, 80);
struct wire_quota_tell_rep {
    struct wire_body body;
    struct quota_amount has;
    uint32_t leaves; /* 1: deleted files are about to go, and count still */
    uint32_t zero;
    struct quota_amount offer; /* what the last look has found in the trash, */
    uint32_t oldest_s;         /* and when the first of it was removed */
    uint32_t gives;            /* 1: what the trash gives up for him counts still */
};
FORMAT_SIZE(struct wire_quota_tell_rep, 56);

#endif
