/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_GOLDEN_GOLDEN_H
#define CFS_TEST_GOLDEN_GOLDEN_H

#include "../sim/cluster.h"
#include "archive.h"
#include "format/rpc.h"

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
    bool released;           /* so the maker replaces no file */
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
bool features_make(struct run *run);
bool features_check(struct run *run);
bool line_make(struct run *run);
bool line_check(struct run *run);
bool locks_make(struct run *run);
bool locks_check(struct run *run);
bool sites_make(struct run *run);
bool sites_check(struct run *run);
bool stores_make(struct run *run);
bool stores_check(struct run *run);

/* run.c. name: of a file of the level, without ".zst". Results as those of the parts. */
bool run_has(const struct run *run, const char *name);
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

/* sites.c: start run->cluster and a second site, on empty disks. The pair becomes run->own. */
struct pair *sites_start(struct run *run, uint64_t seed);

/* handle.c: NFS file handles have the bytes that they always had. */
may_yield void handle_check(struct run *run);

/* tree.c: what the disks have. Never change what these expect of a level that has been released.
 * The first half, and the second. */
may_yield void tree_make_early(struct run *run);
may_yield void tree_make_late(struct run *run);
may_yield void tree_check(struct run *run, struct client *client);
/* Bytes that compress well, valid until the next call. Each variant below 26 has other bytes. */
struct slice tree_letters(uint32_t count, uint32_t variant);
/* The inode at a path, and the place of a path. A bare name is in the root directory. */
may_yield uint64_t tree_find(struct run *run, struct client *client, const char *path);
may_yield struct client_place tree_place(struct run *run, struct client *client, const char *path);
/* These two use run->client and run->map. */
may_yield uint64_t tree_make_dir(struct run *run, uint64_t parent, const char *name);
may_yield void tree_set(struct run *run, uint32_t volume, enum map_volume_setting setting,
                        uint64_t value);
may_yield void tree_remove(struct run *run, struct client *client, const char *path);
/* Write to the start of a file, which may be new. Has a file just these bytes? */
may_yield void tree_write(struct run *run, struct client *client, const char *path,
                          struct slice bytes);
may_yield bool tree_has(struct client *client, const char *path, struct slice bytes);

/* messages.c. From now on, add to run->messages what the node sends and `keeps` accepts. All nodes
 * of a run have the same `keeps`. */
void messages_tap(struct run *run, struct sim_node *node,
                  bool (*keeps)(const struct wire_header *header));
/* Accepts the first request of each type, and its answer. */
bool messages_is_sample(const struct wire_header *header);

struct message {
    struct wire_header header;
    struct slice body, tail, payload;
    uint64_t fixed[WIRE_FIXED_MAX / 8]; /* with zeroes for the fields that came later */
};
/* Decode the next one of run->messages. *cursor starts at 0. False: the end, or run->failed. */
bool messages_next(struct run *run, size_t *cursor, struct message *ret_message);
/* Decode them all, and ask the cluster those again that only read. */
may_yield void messages_check(struct run *run);

#endif
