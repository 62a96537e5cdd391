/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_GOLDEN_GOLDEN_H
#define CFS_TEST_GOLDEN_GOLDEN_H

#include "../sim/cluster.h"
#include "archive.h"

enum { MAKE_SEED = 1, CHECK_SEED = 2, NODES = 3, COPIES = 2 };
#define PAST_NS  (3600 * (int64_t)NS_PER_S) /* more than it takes to make a part */
#define WHOLE_NS (60 * NS_PER_S)
#define REST_NS  (15 * NS_PER_S)

/* One part of one level is made or checked. */
struct run {
    const char *folder;
    struct cluster cluster;
    struct sim_node *reader; /* of the complete tree; what it asks is asked again later */
    struct client *client;
    struct map_client *map;
    uint32_t level;
    bool previous;           /* it is made by the version before */
    int64_t later_ns;        /* by so much the wall clocks have jumped */
    void *own;               /* of the part, for its fibers */
    struct archive messages; /* numbered by enum rpc_type: header, body, payload */
    const char *failed;      /* CHECK */
    int error;
    bool done;
};

static inline struct slice text(const char *string)
{
    return slice_of(string, strlen(string));
}

/* The parts, each in the file of its name. False: run->failed, or a printed line, says why. Never
 * change what a check expects of a level that has been released. */
bool disks_make(struct run *run);
bool disks_check(struct run *run);
bool bucket_make(struct run *run);
bool bucket_check(struct run *run);
bool sites_make(struct run *run);
bool sites_check(struct run *run);
bool stores_make(struct run *run);
bool stores_check(struct run *run);

/* run.c. name: of a file of the level, without ".zst". Results as those of the parts. */
bool run_save(const struct run *run, const char *name, const struct archive *archive);
bool run_load(const struct run *run, const char *name, struct archive *ret_archive);
/* Start run->cluster on empty disks. */
void run_start(struct run *run, uint64_t seed);
/* A host with the version and the time of the cluster. Call it once. */
struct sim_node *run_host(struct run *run);
/* Set run->client and run->map, and wait until the cluster is whole. */
may_yield void run_connect(struct run *run);
/* Run fn(run) in a fiber, until run->done. */
bool run_passes(struct run *run, struct sim_node *host, fiber_fn fn);
bool run_fsck(struct cluster *cluster);
bool run_save_disks(const struct run *run, const struct cluster *cluster, const char *name);
/* Kill the cluster, and start it on the saved disks. */
bool run_load_disks(struct run *run, struct cluster *cluster, const char *name);

/* handle.c: NFS file handles have the bytes that they always had. */
may_yield void handle_check(struct run *run);

/* tree.c: what the disks have. Never change what these expect of a level that has been released.
 * The first half, and the second. */
may_yield void tree_make_early(struct run *run);
may_yield void tree_make_late(struct run *run);
may_yield void tree_check(struct run *run, struct client *client);
/* Write to a further file in the root directory. Has a file just these bytes? */
may_yield void tree_write(struct run *run, struct client *client, const char *name,
                          struct slice bytes);
may_yield bool tree_has(struct client *client, const char *path, struct slice bytes);

/* messages.c. From now on, keep the first request of each type, and its answer. */
void messages_tap(struct run *run, struct sim_node *node);
/* Decode them all, and ask the cluster those again that only read. */
may_yield void messages_check(struct run *run);

#endif
