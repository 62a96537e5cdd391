/* SPDX-License-Identifier: MIT */
/* Goal: the local cache survives its process, and never gives old or damaged bytes. A disk that is
 * full, slow or failing costs no read.
 * Method: a mount with a cache reads a file, dies, and reads again. A second mount changes the file
 * in every way: in between, while the first one is away, and during its reads. Then the disk gets
 * each fault that the simulator has. Every read is compared with a model. Arguments: seeds. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "cluster.h"

enum { FILE_BYTES = (5 << 20) + 1234, DISK_BYTES = 16 << 20, READ_BYTES = 1 << 20 };
enum { CHANGES = 12, FAULTS = 7 };
#define DISK "cache"

struct run {
    struct cluster cluster;
    struct random random;
    struct sim_node *host;
    struct sim_node *other_host;
    struct client_options options;
    struct client *mount;
    struct client *other;
    struct client_file *file; /* the mount's */
    uint64_t ino;
    uint8_t model[FILE_BYTES];
    uint64_t cached;  /* bytes of the last reading that came from the cache */
    uint64_t errors;  /* of the cache, in this life */
    uint64_t took_ns; /* the last reading */
    uint32_t kind;
    uint64_t race_at;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const struct client_cred reader = {.checked = true, .access = META_READS};

static void on(struct run *run, struct sim_node *host, fiber_fn fn)
{
    RUN_ON(host, fn);
}

/* ---- changes --------------------------------------------------------------------------------- */

static void write_at(struct run *run, struct client_file *file, uint64_t offset, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    for (uint32_t i = 0; i < bytes; i++)
        buf->data[i] = (uint8_t)random_u64(&run->random);
    memcpy(run->model + offset, buf->data, bytes);
    CHECK(client_write(file, offset, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client_file *file;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    run->other = cluster_client(&run->cluster, &map);
    cluster_await_sync(&run->cluster, map);
    CHECK(client_create(run->other, &root, &place, S_IFREG | 0644, true, &file));
    if (!run->failed) {
        run->ino = client_file_ino(file);
        write_at(run, file, 0, 3 << 20); /* a hole follows */
        write_at(run, file, 4 << 20, FILE_BYTES - (4 << 20));
        CHECK(client_release(file));
    }
    run->done = true;
}

/* The size is the same afterwards. */
static void change(struct run *run, struct client *client)
{
    const uint64_t at = run->race_at ? run->race_at : random_below(&run->random, FILE_BYTES - 9000);
    struct client_setattr set = {.valid = META_SET_SIZE, .size = FILE_BYTES - 70000};
    struct client_file *file;
    struct wire_attr attr;
    CHECK(client_open(client, &root, run->ino, &file));
    if (run->failed)
        return;
    if (run->kind % 3 == 0) {
        write_at(run, file, at, 9000);
    } else if (run->kind % 3 == 1) {
        CHECK(client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at, 9000));
        memset(run->model + at, 0, 9000);
    } else {
        CHECK(client_setattr(client, &root, run->ino, &set, &attr));
        memset(run->model + set.size, 0, FILE_BYTES - set.size);
        set.size = FILE_BYTES;
        CHECK(client_setattr(client, &root, run->ino, &set, &attr));
    }
    CHECK(client_release(file));
}

static void other_changes_fiber(void *arg)
{
    struct run *run = arg;
    change(run, run->other);
    run->done = true;
}

static void own_change_fiber(void *arg)
{
    struct run *run = arg;
    change(run, run->mount);
    run->done = true;
}

/* ---- the mount ------------------------------------------------------------------------------- */

static void mount_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    CHECK(disk_open(DISK, DISK_BYTES, DISK_CREATE, &run->options.cache));
    run->mount = cluster_client_as(&run->cluster, &run->options, &map);
    CHECK(client_open(run->mount, &reader, run->ino, &run->file));
    run->done = true;
}

static void remount(struct run *run, bool power)
{
    (power ? sim_node_power_off : sim_node_crash)(run->host);
    sim_node_restart(run->host);
    on(run, run->host, mount_fiber);
}

static void read_at(struct run *run, uint64_t offset, uint32_t bytes, bool compares)
{
    struct client_data data = {0};
    uint8_t *copy = malloc(bytes);
    CHECK(client_read(run->file, offset, bytes, &data));
    client_data_copy(&data, copy);
    EXPECT(!compares || (data.bytes == MIN(bytes, FILE_BYTES - offset) &&
                         memcmp(copy, run->model + offset, data.bytes) == 0));
    client_data_fini(&data);
    free(copy);
}

/* All of the file, in pieces of any length. */
static void read_fiber(void *arg)
{
    struct run *run = arg;
    struct client_stats before, after;
    const uint64_t began_ns = env_now_ns();
    client_stats(run->mount, &before);
    for (uint64_t at = 0; at < FILE_BYTES && !run->failed;) {
        const uint32_t bytes = 1 + (uint32_t)random_below(&run->random, READ_BYTES);
        read_at(run, at, bytes, true);
        at += bytes;
    }
    run->took_ns = env_now_ns() - began_ns;
    fiber_sleep(100 * NS_PER_MS); /* the cache writes */
    client_stats(run->mount, &after);
    run->cached = after.cache_read_bytes - before.cache_read_bytes;
    run->errors = after.cache_errors;
    run->done = true;
}

static uint64_t read_all(struct run *run)
{
    on(run, run->host, read_fiber);
    return run->cached;
}

static void check_changes(struct run *run)
{
    for (run->kind = 0; run->kind < CHANGES && !run->failed; run->kind++) {
        const uint32_t who = run->kind / 3;
        if (who == 3)
            sim_node_crash(run->host);
        on(run, who == 1 ? run->host : run->other_host,
           who == 1 ? own_change_fiber : other_changes_fiber);
        if (who == 3) {
            sim_node_restart(run->host);
            on(run, run->host, mount_fiber);
        }
        sim_run_for(run->cluster.sim, 2 * run->options.believe_ns);
        (void)read_all(run);
        if (who == 2)
            remount(run, false);
        EXPECT(read_all(run) >= FILE_BYTES && run->errors == 0);
    }
}

/* ---- a change during a read ------------------------------------------------------------------ */

static void race_read_fiber(void *arg)
{
    struct run *run = arg;
    read_at(run, run->race_at, 9000, false);
    fiber_sleep(10 * NS_PER_MS);
    run->done = true;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(client_release(run->file));
    CHECK(client_open(run->mount, &reader, run->ino, &run->file));
    run->done = true;
}

/* A relaxed mount believes in the old state while it reads new bytes. If these came into the cache
 * under the old key, that key would stand for two contents. So nothing may be written. */
static void check_race(struct run *run)
{
    struct client_stats before, after;
    run->kind = 0;
    run->race_at = 100000;
    on(run, run->other_host, other_changes_fiber);
    on(run, run->host, open_fiber);
    on(run, run->other_host, other_changes_fiber);
    client_stats(run->mount, &before);
    on(run, run->host, race_read_fiber);
    client_stats(run->mount, &after);
    EXPECT(after.cache_written_bytes == before.cache_written_bytes);
    run->race_at = 0;
}

/* ---- faults ---------------------------------------------------------------------------------- */

static void check_fault(struct run *run, uint32_t fault)
{
    struct sim *sim = run->cluster.sim;
    const struct sim_disk_config good = *sim_disk_config(sim, DISK);
    struct sim_disk_config bad = good;
    bad.read_flip_ppm = fault == 0 ? 500000 : 0;
    bad.read_error_ppm = fault == 1 ? 1000000 : 0;
    bad.write_error_ppm = fault == 2 ? 500000 : 0;
    bad.lost_ppm = fault == 3 ? 500000 : 0;
    bad.misdirected_ppm = fault == 4 ? 500000 : 0;
    bad.torn_writes = true;
    if (fault == 5)
        bad.read_min_ns = bad.read_max_ns = 20 * NS_PER_S;
    run->kind = 0;
    on(run, run->other_host, other_changes_fiber);
    sim_disk_configure(sim, DISK, &bad);
    (void)read_all(run);
    if (fault == 6)
        remount(run, true);
    for (uint32_t i = 0; i < 3; i++) {
        (void)read_all(run);
        EXPECT(run->took_ns < 3 * NS_PER_S);
    }
    EXPECT(run->errors > 0 || fault == 6);
    sim_disk_configure(sim, DISK, &good);
    run->cached = 0;
    sim_run_for(sim, 31 * NS_PER_S); /* it may rest */
    for (uint32_t i = 0; i < 5 && run->cached < FILE_BYTES; i++)
        (void)read_all(run);
    EXPECT(run->cached >= FILE_BYTES); /* it has healed */
    remount(run, false);
}

static void set_full(struct sim *sim, bool on)
{
    sim_disk_set_full(sim, DISK, on);
    sim_run_for(sim, 2 * NS_PER_S); /* env does not look each time */
}

/* The file system below is nearly full: the cache keeps to the room that it has. */
static void check_full(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    set_full(sim, true);
    EXPECT(read_all(run) == 0 && sim_disk_blocks_used(sim, DISK) == 0);
    set_full(sim, false);
    (void)read_all(run);
    EXPECT(read_all(run) >= FILE_BYTES);
    set_full(sim, true);
    for (run->kind = 0; run->kind < 3; run->kind++) {
        on(run, run->other_host, other_changes_fiber);
        (void)read_all(run);
    }
    EXPECT(sim_disk_blocks_used(sim, DISK) * DISK_BLOCK_BYTES <= 6 << 20);
    set_full(sim, false);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, 3, 2);
    run->host = cluster_host(&run->cluster, 1);
    run->other_host = cluster_host(&run->cluster, 2);
    on(run, run->other_host, make_fiber);
    on(run, run->host, mount_fiber);
    check_full(run);
    check_changes(run);
    for (uint32_t fault = 0; fault < FAULTS && !run->failed; fault++)
        check_fault(run, fault);
    run->options.believe_ns = NS_PER_S;
    remount(run, false);
    check_race(run);
    check_changes(run);
    const bool good = !run->failed;
    if (!good)
        printf("seed %llu, change %u: %s: %s\n", (unsigned long long)seed, run->kind, run->failed,
               error_name(run->error));
    cluster_free(&run->cluster);
    free(run);
    return good;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}
