/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_TIER_RUN_H
#define CFS_TEST_SIM_TIER_RUN_H

/* What the tests of the tier share: three servers with small disks, a simulated store, and a mount
 * whose files the test knows chunk by chunk. Odd seeds have two copies, and even seeds three. */

#include "base/random.h"
#include "cluster.h"
#include "format/wire_status.h"
#include "object/object_sim.h"

enum {
    NODES = 3,
    FILES = 12,
    FILES_MAX = 512,
    CHUNKS = 16,
    CHUNK_BYTES = 65000, /* so that writes merge blocks with what is in the bucket */
    FILE_BYTES = CHUNKS * CHUNK_BYTES,
    DAY_S = 86400,
    ALWAYS = 1000000,
};
#define PATIENCE_NS (20 * NS_PER_S)
#define WAIT_NS     (400 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct object_sim *store;
    struct random random;
    struct map_client *map;
    struct client *client;
    uint32_t copies;
    uint64_t stamps[FILES_MAX][CHUNKS]; /* from which the bytes follow; 0: zeroes */
    uint32_t made;
    uint32_t dead;                                         /* nodes, a bit for each */
    void (*order)(struct cluster *cluster, uint32_t node); /* for main, outside of fibers */
    uint32_t order_nodes;
    void (*play_all)(struct run *run);
    const char *scene;
    const char *failed;
    int error;
    bool done;
};

#define AWAIT(condition)                                                                           \
    do {                                                                                           \
        const uint64_t end_ns_ = env_now_ns() + WAIT_NS;                                           \
        while (!run->failed && !(condition) && env_now_ns() < end_ns_)                             \
            fiber_sleep(100 * NS_PER_MS);                                                          \
        EXPECT(condition);                                                                         \
    } while (0)
#define FAULTS(...) object_sim_set_faults(run->store, &(struct object_sim_faults){__VA_ARGS__})

/* Start the cluster, and call play_all in a fiber of the mount. It must leave no pack. Prints and
 * returns whether all went well. */
bool tier_run(uint64_t seed, void (*play_all)(struct run *run));
/* Play a scene, unless something has failed. */
void play(struct run *run, void (*scene)(struct run *run), const char *name);
#define PLAY(scene) play(run, scene, #scene)

/* ---- files, by number. Results as those of the client. --------------------------------------- */

/* The bytes that the chunk should have. File 1 can be compressed. */
void fill(const struct run *run, uint32_t file, uint32_t chunk, uint8_t *bytes);
int open_file(struct run *run, uint32_t file, struct client_file **ret_open);
/* Give the chunks new bytes, durably. */
int write_chunks(struct run *run, uint32_t file, uint32_t first, uint32_t count);
/* -EBADMSG: they have other bytes. */
int check_chunks(struct run *run, uint32_t file, uint32_t first, uint32_t count);
int cut_file(struct run *run, uint32_t file, uint64_t size);
void add_files(struct run *run, uint32_t count);
/* Only `left` files stay. */
void remove_files(struct run *run, uint32_t left);
void check_files(struct run *run);

/* ---- the cluster ----------------------------------------------------------------------------- */

/* Of all living servers. */
struct sums {
    struct wire_status_tier tier;
    uint64_t flash_bytes;
    uint64_t packed_bytes;
    uint64_t far_bytes;
    uint64_t packs;
    uint64_t missing;
};
struct sums sums(const struct run *run);
const struct object_sim_counters *stored(const struct run *run);
/* End nodes in that way, from outside of fibers. nodes: a bit for each. */
void order(struct run *run, void (*what)(struct cluster *, uint32_t), uint32_t nodes);
/* Start the dead ones, and wait until the cluster is whole. */
void restart(struct run *run);
/* The wall clocks jump. They first wait for late requests, which they must not overtake. */
void pass_days(struct run *run, uint32_t days);
/* Change a setting of the only volume. */
void set(struct run *run, enum map_volume_setting setting, uint64_t value);
/* A fiber that makes the store healthy after three times the mount's io_timeout. arg: the run. */
void end_outage(void *arg);

#endif
