/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_ASK_H
#define CFS_MAP_ASK_H

/* Requests to the primary of a group (theory in ask.c). This is a part of map.h. */

#include "format/map_format.h"
#include "net/throttle.h"

struct map_client;

enum map_route {
    MAP_ROUTE_GROUP,  /* named by id */
    MAP_ROUTE_INO,    /* the inode's meta group */
    MAP_ROUTE_OBJECT, /* the object's data group */
};

/* The group of an object, once there is a map that knows one. 0 or -ERR_TIMED_OUT. */
may_yield must_check int map_wait_object(struct map_client *map, struct file_id file,
                                         uint32_t index, uint64_t deadline_ns, uint32_t *ret_group);

/* One attempt; a new map ends it sooner. So no answered request was on its way for longer. */
#define MAP_ASK_TRY_NS (10 * NS_PER_S)
/* Servers remember a request for longer than this (meta/replay.c, data/replay.c). */
#define MAP_ASK_MEMORY_NS (3300 * NS_PER_S)

/* One request, sent until there is an answer. */
struct map_ask {
    enum rpc_type type;
    enum map_route route;
    uint64_t ino;        /* of ROUTE_INO */
    struct file_id file; /* of ROUTE_OBJECT */
    uint32_t index;
    uint32_t group;
    const void *body;
    struct slice tail[2]; /* as in struct rpc_call */
    struct buf_slice payload;
    struct fabric_room room;
    struct throttle_pass pass; /* of a request for bytes of a file; inside until map_ask_fini */
    uint64_t deadline_ns; /* 0: none. It is put off while a slow link carries other bytes (A6) */
    uint64_t *outer_ns;   /* NULL, or the caller's own deadline, which is put off with it */
    int final; /* an error that ends the request though its class is not NEVER; 0: none */
    /* The map version by which something was asked for that the request leans on (0: nothing). If
     * we were fenced since, the request ends with -ERR_REVOKED (F5 in fence.c). */
    uint64_t leans_on;
    uint32_t *retry_flags; /* retry_flag is set here before a repetition; may be NULL */
    uint32_t retry_flag;
    uint32_t forgotten_flag; /* is set there, too, once the request is forgotten */
    uint64_t *age_ns; /* in the body: how long ago happened_ns was, of each attempt; or NULL */
    uint64_t happened_ns;
    /* Instead of a message, if the primary is this node; may be NULL. */
    may_yield int (*local)(struct map_ask *ask);
    /* NULL, or: when it is true, and map_asker_look was called, the request ends with
     * -ERR_CANCELED. It may have happened. */
    const bool *dropped;
    /* A5 in ask.c. These begin as 0, and last from one map_ask of a request to the next. */
    uint64_t doubt_ns, doubt_wall_ns;
    bool forgotten; /* it may have happened, and servers may no longer know */
    /* out */
    uint32_t attempts;
    uint32_t answered_by_group;
    uint32_t answered_by_epoch; /* of the group */
    uint32_t answered_by_node;
    uint32_t cold_starts; /* of the group, when it answered */
    int last_error;       /* after -ERR_TIMED_OUT: of the last attempt */
    struct rpc_call rpc;  /* the answer, until map_ask_fini */
};
/* For as long as the process lives. The fields are private, but for map. */
struct map_asker {
    struct rpc *rpc;
    struct map_client *map;
    struct list flights;
    struct list free_flights;
    uint32_t free_flight_count;
};
void map_asker_start(struct map_asker *asker, struct rpc *rpc, struct map_client *map);
/* Have all requests look whether they were dropped. */
void map_asker_look(struct map_asker *asker);
/* >= 0 or the callee's final error; -ERR_TIMED_OUT after the deadline; -ERR_REVOKED. Fini in any
 * case. */
may_yield must_check int map_ask(struct map_asker *asker, struct map_ask *ask);
void map_ask_fini(struct map_ask *ask);

#endif
