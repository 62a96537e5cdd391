/* SPDX-License-Identifier: MIT */
#ifndef CFS_OBJECT_OBJECT_SIM_H
#define CFS_OBJECT_OBJECT_SIM_H

/* A simulated S3 store with one bucket, for tests. All nodes of a simulated world reach it by HTTP,
 * so the whole client runs in the test. It lives on no node's heap and survives every crash. Call
 * these functions from a fiber or from outside; none yields. */

#include "env/sim.h"
#include "object/object.h"

struct object_sim;

/* name: the bucket's; it is part of the host name too, so a world may have several stores. */
struct object_sim *object_sim_new(struct sim *sim, const char *name);
/* Call it before sim_free. From then on the host refuses connections. */
void object_sim_free(struct object_sim *store);
/* The configuration that a client needs for this store. */
void object_sim_config(const struct object_sim *store, struct object_config *ret_config);

/* All zero: a healthy store that answers within 5 to 20 ms. ppm: of a million requests. */
struct object_sim_faults {
    bool away;            /* connections are refused */
    bool silent;          /* requests get no answer and have no effect */
    bool denied;          /* 403 */
    bool full;            /* PUTs are refused */
    uint64_t bytes_per_s; /* of each request; 0: no limit */
    uint64_t delay_ns;    /* every answer takes this much more */
    uint32_t slow_ppm;    /* the answer takes up to slow_ns more */
    uint64_t slow_ns;
    uint32_t throttle_ppm;    /* 503 */
    uint32_t error_ppm;       /* 500; half of these requests take effect */
    uint32_t lost_answer_ppm; /* the request takes effect, then the connection breaks */
    uint32_t late_ppm;        /* the connection breaks; the PUT or DELETE takes effect later */
    uint64_t late_ns;         /* by up to this; at most OBJECT_LATE_NS */
    /* Lies. The client can detect only the last one. */
    uint32_t put_dropped_ppm; /* a PUT succeeds and stores nothing */
    uint32_t put_flipped_ppm; /* a PUT succeeds and stores one wrong bit */
    uint32_t get_flipped_ppm; /* a GET returns one wrong bit */
    uint32_t get_missing_ppm; /* a GET says that an existing key does not exist */
    uint32_t get_short_ppm;   /* a GET returns fewer bytes than it announces */
};
/* Applies to requests sent from now on. */
void object_sim_set_faults(struct object_sim *store, const struct object_sim_faults *faults);

struct object_sim_counters {
    uint64_t objects, bytes;      /* stored now */
    uint64_t late_pending;        /* requests that are still to take effect */
    uint64_t requests;            /* all that were sent */
    uint64_t gets, puts, deletes; /* that took effect */
    uint64_t get_bytes;
};
const struct object_sim_counters *object_sim_counters(struct object_sim *store);

/* The stored bytes, or NULL. The test may change them. They are valid until the world runs on. */
uint8_t *object_sim_peek(struct object_sim *store, const char *key, uint32_t *ret_bytes);
/* Store an object without a request. data NULL: remove it. */
void object_sim_poke(struct object_sim *store, const char *key, const void *data, uint32_t bytes);
/* The first stored key that sorts behind `after` ("": the first of all), or NULL. It is valid until
 * object_sim_free. */
const char *object_sim_next(struct object_sim *store, const char *after);
/* How often a PUT of this key had other bytes than the PUT before it, whether or not they took
 * effect and whether or not a DELETE lay between. Above 0, the name was used twice. key NULL: the
 * sum over all keys. */
uint64_t object_sim_reuses(struct object_sim *store, const char *key);

#endif
