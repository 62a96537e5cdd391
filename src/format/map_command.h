/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_MAP_COMMAND_H
#define CFS_FORMAT_MAP_COMMAND_H

#include "format/map_format.h"

/* The commands that the map group agrees on. They change the map, and are the data of Raft entries.
 * One fixed struct, then a tail that depends on the type. All members compute the same new map from
 * them. */

/* Numbers are in logs: append only, never reuse (7 and 8 were taken). */
enum map_command_type {
    MAP_COMMAND_INIT = 1, /* the first map. tail: struct map_header, count map_node */
    MAP_COMMAND_NODE_UP =
        2, /* node, incarnation, size_bytes, op: its level. tail: count confirmed node ids */
    MAP_COMMAND_NODE_DOWN = 3,    /* node, incarnation, op. tail: count confirmed node ids */
    MAP_COMMAND_RESOLVE = 4,      /* tail: count confirmed node ids */
    MAP_COMMAND_ELECT = 5,        /* tail: count struct map_command_elect */
    MAP_COMMAND_GROUP_CHANGE = 6, /* group, epoch, op, node */
    /* Tail: one struct map_node. node: 0, or whom it replaces. op: 1 if data may be given up.
     * count: the device's targets; 0: one. */
    MAP_COMMAND_NODE_ADD = 9,
    MAP_COMMAND_NODE_INTENT = 10, /* node, op: what is wanted of its host */
    MAP_COMMAND_NODE_FORGET = 11, /* node: nothing names it any more */
    MAP_COMMAND_MOVE = 12,        /* tail: count struct map_command_move */
    MAP_COMMAND_LEAD = 13,        /* tail: count struct map_command_elect: other primaries */
    MAP_COMMAND_VOTERS = 14,  /* tail: count node ids: op members of the map group, then those that
                                shall get ready to be; all others are neither */
    MAP_COMMAND_FENCE = 15,   /* tail: count u64 sessions */
    MAP_COMMAND_COPIES = 19,  /* op: one copy of everything more than now */
    MAP_COMMAND_KEY_ADD = 17, /* tail: one struct map_key */
    MAP_COMMAND_KEY_REVOKE = 18,    /* tail: one struct map_key, whose number counts */
    MAP_COMMAND_VOLUME_ADD = 20,    /* tail: one struct map_volume */
    MAP_COMMAND_VOLUME_REMOVE = 21, /* tail: one struct map_volume, whose id counts */
    MAP_COMMAND_VOLUME_SET = 22,    /* tail: one struct map_volume: id and the setting */
    MAP_COMMAND_VOLUMES_MOVED = 23, /* version: all files go by that map, or a newer one */
    MAP_COMMAND_FENCES_END = 16,    /* version: fences up to it go, and so do older requests */
    MAP_COMMAND_DEVICE_INTENT = 24, /* node, op: what is wanted of it, and not of its host */
    MAP_COMMAND_COPIES_RAISE = 25,  /* op: copies of everything, as an administrator wants them */
    MAP_COMMAND_BUCKET_ADD = 26,    /* tail: one struct map_bucket */
    MAP_COMMAND_JOB = 27,      /* group: enum map_job_kind, op, size_bytes: the rate in MiB/s */
    MAP_COMMAND_SITE = 28,     /* tail: one struct map_site; nonce 0: the key stays */
    MAP_COMMAND_FINALIZE = 29, /* op: the format level that the cluster is at from now on */
};

/* Which targets NODE_DOWN declares dead. */
enum map_down_scope {
    MAP_DOWN_TARGET = 0,  /* the node alone */
    MAP_DOWN_PROCESS = 1, /* all of its host that are up with this incarnation */
};

/* op of MAP_COMMAND_KEY_ADD: K3 and K4 of map/machine_key.c hold. */
enum { MAP_KEY_IN_ORDER = 1 };

struct map_command {
    uint32_t type;
    uint32_t count; /* of elements in the tail */
    uint32_t node;
    uint32_t group;
    uint32_t epoch;
    uint32_t op; /* enum group_change_op, map_node_intent, map_down_scope, map_volume_setting,
                    map_job_order */
    uint64_t incarnation;
    uint64_t size_bytes;
    uint32_t meta_groups; /* INIT */
    uint32_t data_groups;
    uint64_t version;
};
FORMAT_SIZE(struct map_command, 56);

struct map_command_elect {
    uint32_t group;
    uint32_t epoch;
    uint32_t node;      /* the new primary */
    uint32_t log_epoch; /* ELECT: of the last record that it has, */
    uint64_t log_seq;   /* and that record's number */
};
FORMAT_SIZE(struct map_command_elect, 24);

/* Adds a member, drops one, or both (0: none). A member that has to stay until the new one has
 * taken its place is noted as the next to go. */
struct map_command_move {
    uint32_t group;
    uint32_t epoch;
    uint32_t add;
    uint32_t drop;
};
FORMAT_SIZE(struct map_command_move, 16);

enum {
    MAP_COMMAND_BYTES_MAX = 6016, /* one Raft entry */
    MAP_COMMAND_INIT_NODES_MAX = 40,
    MAP_COMMAND_ELECTS_MAX = 208,
    MAP_COMMAND_MOVES_MAX = 208,
    MAP_COMMAND_FENCES_MAX = 512,
};
static_assert(sizeof(struct map_command) + sizeof(struct map_header) +
                      MAP_COMMAND_INIT_NODES_MAX * sizeof(struct map_node) <=
                  MAP_COMMAND_BYTES_MAX,
              "the first map fits into a command");

#endif
