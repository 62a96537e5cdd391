/* SPDX-License-Identifier: MIT */
/* Single stores on devices that are zoned, encrypted, or both. Each was killed, and must give its
 * rows and take a new one. The key is derived anew from the authority.
 *
 * Encrypted blocks cannot be compressed. So only the plain store has a tree beside its journal. The
 * cipher lies below the store, and treats all blocks alike. */
#include <stdio.h>
#include <stdlib.h>

#include "env/disk_cipher.h"
#include "env/level.h"
#include "golden.h"
#include "store/level.h"
#include "store/store_internal.h"

enum { ZONE_BYTES = 256 << 10, SEGMENT_BYTES = 1 << 20, DEVICE_BYTES = 32 << 20, ROWS = 3 };

struct device {
    const char *name; /* of the simulated disk, and of the file */
    bool zoned;
    bool encrypted;
};
static const struct device devices[] = {
    {"zoned", true, false},
    {"encrypted", false, true},
    {"zoned-encrypted", true, true},
};
static const struct store_identity identity = {.cluster = {{1, 2, 3}}, .node = 7};

struct job {
    const struct device *device;
    struct archive zones; /* what is written of each ZONE_BYTES, by its offset */
    struct disk *disk;
    struct store *store;
};

/* Each step runs only if all before it have passed. */
#define STEP(call) CHECK(run->failed ? 0 : (call))

/* The value of a row is its key. */
static struct slice row_of(uint8_t row, uint8_t bytes[6])
{
    return slice_of(memcpy(bytes, (uint8_t[]){0, 0, 0, 3, 0x10, row}, 6), 6);
}

static may_yield int put(struct store *store, uint8_t row)
{
    uint8_t bytes[6];
    struct store_batch batch;
    const struct slice key = row_of(row, bytes);
    store_batch_init(&batch);
    store_batch_put(&batch, key, key);
    const uint64_t lsn = store_commit(store, &batch);
    store_batch_fini(&batch);
    return store_wait_durable(store, lsn);
}

static may_yield int open_store(struct job *job)
{
    static const struct store_log_ops no_log;
    const struct store_options options = {.memory_bytes = 16 * MIB, .log_ops = &no_log};
    return store_open(job->disk, &options, &job->store);
}

static may_yield void make_fiber(void *arg)
{
    struct run *run = arg;
    struct job *job = run->own;
    STEP(disk_open(job->device->name, 0, 0, &job->disk));
    if (job->device->encrypted)
        STEP(disk_cipher_new(job->disk, &identity.cluster, SIM_AUTHORITY));
    STEP(disk_cipher_open(job->disk));
    STEP(superblock_format(job->disk, &identity, false, SEGMENT_BYTES));
    STEP(open_store(job));
    if (!run->failed)
        store_raise_level(job->store, run->level);
    for (uint8_t row = 0; row < ROWS; row++) {
        if (row > 0 && !job->device->encrypted)
            STEP(checkpoint_now(job->store));
        STEP(put(job->store, row));
    }
    run->done = true;
}

static may_yield void save_fiber(void *arg)
{
    struct run *run = arg;
    struct job *job = run->own;
    void *zone = aligned_alloc(DISK_BLOCK_BYTES, ZONE_BYTES);
    STEP(disk_open(job->device->name, 0, DISK_READ_ONLY, &job->disk));
    for (uint64_t at = 0; at < DEVICE_BYTES && !run->failed; at += ZONE_BYTES) {
        const uint32_t bytes =
            job->device->zoned ? (uint32_t)disk_zone_written(job->disk, at) : ZONE_BYTES;
        if (bytes == 0)
            continue;
        CHECK(disk_read(job->disk, at, zone, bytes));
        archive_add(&job->zones, at, slice_of(zone, bytes), slice_of(NULL, 0));
    }
    free(zone);
    EXPECT(run->failed || run_save(run, job->device->name, &job->zones));
    run->done = true;
}

/* By writes, so that the zones get their write pointers. */
static may_yield void load_fiber(void *arg)
{
    struct run *run = arg;
    struct job *job = run->own;
    struct slice piece;
    uint64_t at;
    void *zone = aligned_alloc(DISK_BLOCK_BYTES, ZONE_BYTES);
    EXPECT(run_load(run, job->device->name, &job->zones));
    STEP(disk_open(job->device->name, 0, 0, &job->disk));
    for (size_t cursor = 0; !run->failed && archive_next(&job->zones, &cursor, &at, &piece);)
        CHECK(disk_write(job->disk, at, memcpy(zone, piece.data, piece.bytes), piece.bytes));
    free(zone);
    /* A machine gets the cluster's disk key when it encrypts a device. */
    STEP(disk_open("spare", DEVICE_BYTES, DISK_CREATE, &job->disk));
    STEP(disk_cipher_new(job->disk, &identity.cluster, SIM_AUTHORITY));
    run->done = true;
}

static may_yield void check_fiber(void *arg)
{
    struct run *run = arg;
    struct job *job = run->own;
    STEP(disk_open(job->device->name, 0, 0, &job->disk));
    STEP(disk_cipher_open(job->disk));
    STEP(open_store(job));
    EXPECT(run->failed || store_level(job->store) == run->level);
    STEP(put(job->store, ROWS));
    STEP(checkpoint_now(job->store));
    for (uint8_t row = 0; row <= ROWS; row++) {
        uint8_t key[6], value[6];
        STEP(store_get(job->store, row_of(row, key), value, sizeof value));
        EXPECT(run->failed || memcmp(key, value, sizeof key) == 0);
    }
    STEP(store_check(job->store));
    run->done = true;
}

/* Each fiber is a process of its own. */
static bool on_each_device(struct run *run, uint64_t seed, fiber_fn first, fiber_fn second)
{
    const fiber_fn fns[] = {first, second};
    struct sim *sim = run->cluster.sim = sim_new(seed);
    struct sim_node *host = run_host(run);
    for (uint32_t i = 0; i < ARRAY_COUNT(devices) && !run->failed; i++) {
        struct job job = {.device = &devices[i]};
        run->own = &job;
        if (job.device->zoned)
            sim_disk_new_zoned(sim, job.device->name, DEVICE_BYTES, ZONE_BYTES, 0);
        else
            sim_disk_new(sim, job.device->name, DEVICE_BYTES);
        for (uint32_t j = 0; j < ARRAY_COUNT(fns) && run_passes(run, host, fns[j]); j++) {
            sim_node_crash(host);
            sim_node_restart(host);
            reactor_play_previous(sim_node_reactor(host), run->previous);
        }
        if (run->failed)
            printf("the device \"%s\"\n", job.device->name);
        free(job.zones.bytes);
        run->own = NULL;
    }
    return !run->failed;
}

bool stores_make(struct run *run)
{
    return on_each_device(run, MAKE_SEED, make_fiber, save_fiber);
}

bool stores_check(struct run *run)
{
    return on_each_device(run, CHECK_SEED, load_fiber, check_fiber);
}
