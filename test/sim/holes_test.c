/* SPDX-License-Identifier: MIT */
/* Goal: a file tells its holes, and how much room it takes (client/holes.c). Method: random writes,
 * holes and truncations of a file of several objects, through two mounts, while a node dies and
 * comes back; a table of its blocks says what SEEK_DATA, SEEK_HOLE and st_blocks have to be.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "base/assert.h"
#include "base/errors.h"
#include "base/random.h"
#include "client/client_adapter.h"
#include "cluster.h"
#include "map/admin.h"

enum { MOUNTS = 2, SEEKS = 300, ROUNDS = 250, BLOCK = 4096, BLOCKS = 12 << 10, WRITE_MAX = 300000 };

struct run {
    struct cluster cluster;
    struct sim_node *hosts[MOUNTS];
    struct client *clients[MOUNTS];
    struct client_file *files[MOUNTS];
    struct random random;
    uint64_t ino;
    uint64_t size;
    bool has[BLOCKS]; /* data */
    uint32_t mount;   /* whose turn it is */
    uint32_t round;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static uint64_t below(struct run *run, uint64_t bound)
{
    return random_below(&run->random, bound);
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    struct client *client = run->clients[run->mount] = cluster_client(&run->cluster, &map);
    if (run->mount == 0)
        CHECK(client_create(client, &root, &place, S_IFREG | 0644, true, &run->files[0]));
    else
        CHECK(client_open(client, &root, run->ino, &run->files[run->mount]));
    if (!run->failed)
        run->ino = client_file_ino(run->files[run->mount]);
    run->done = true;
}

/* ---- changes ----------------------------------------------------------------------------- */

static void write_some(struct run *run, struct client_file *file)
{
    uint32_t bytes = 1 + (uint32_t)below(run, WRITE_MAX);
    uint64_t offset = below(run, (uint64_t)BLOCKS * BLOCK - bytes);
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 1, bytes);
    CHECK(client_write(file, offset, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
    for (uint64_t i = offset / BLOCK; i < div_up(offset + bytes, BLOCK); i++)
        run->has[i] = true;
    run->size = MAX(run->size, offset + bytes);
}

static void punch_some(struct run *run, struct client_file *file)
{
    uint64_t offset = below(run, (uint64_t)BLOCKS * BLOCK / 2), bytes = 1 + below(run, 9 << 20);
    CHECK(client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, bytes));
    uint64_t end = MIN(offset + bytes, run->size);
    for (uint64_t i = div_up(offset, BLOCK); i < end / BLOCK; i++)
        run->has[i] = false;
}

static void cut_some(struct run *run)
{
    const struct client_setattr set = {.valid = META_SET_SIZE,
                                       .size = below(run, (uint64_t)BLOCKS * BLOCK)};
    struct wire_attr attr;
    CHECK(client_setattr(run->clients[run->mount], &root, run->ino, &set, &attr));
    for (uint64_t i = div_up(set.size, BLOCK); i < BLOCKS; i++)
        run->has[i] = false;
    run->size = set.size;
}

/* ---- questions --------------------------------------------------------------------------- */

static void expect(struct run *run, const char *what, uint64_t want, uint64_t got)
{
    if (want == got || run->failed)
        return;
    printf("round %u: %s is %llu, not %llu; size %llu\n", run->round, what, (unsigned long long)got,
           (unsigned long long)want, (unsigned long long)run->size);
    run->failed = what;
    run->error = -EBADMSG;
}

static void seek(struct run *run, struct client_file *file, bool hole)
{
    uint64_t offset = below(run, run->size + BLOCK), at = offset / BLOCK, found = 0;
    while (at * BLOCK < run->size && run->has[at] == hole)
        at++;
    bool none = offset >= run->size || (!hole && at * BLOCK >= run->size);
    int result = client_seek(file, offset, hole, &found);
    CHECK(result == -ENXIO ? 0 : result);
    expect(run, hole ? "no hole" : "no data", none, result == -ENXIO);
    if (!none)
        expect(run, hole ? "hole" : "data", MIN(MAX(at * BLOCK, offset), run->size), found);
}

static void count(struct run *run)
{
    struct client *client = run->clients[run->mount];
    struct wire_attr attr = {0};
    uint64_t blocks = 0;
    CHECK(client_getattr(client, &root, run->ino, &attr));
    CHECK(client_count_blocks(client, &attr));
    for (uint32_t i = 0; i < BLOCKS; i++)
        blocks += run->has[i];
    expect(run, "size", run->size, attr.size);
    expect(run, "blocks", blocks * (BLOCK / 512), attr.blocks);
}

static void round_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file = run->files[run->mount];
    uint64_t kind = below(run, 10);
    if (kind < 7 || run->round == 0)
        write_some(run, file);
    else if (kind < 9)
        punch_some(run, file);
    else
        cut_some(run);
    for (uint32_t i = 0; i < 4 && !run->failed; i++)
        seek(run, file, i % 2);
    count(run);
    run->done = true;
}

/* The file has millions of objects, and the cluster has groups that can have none of them. A seek
 * does not yield while it looks for groups, so only the CPU's time shows how long that takes. */
static void largest_fiber(void *arg)
{
    struct run *run = arg;
    struct client *client = run->clients[0];
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = META_FILE_SIZE_MAX};
    struct wire_attr attr;
    uint64_t found = 0;
    CHECK(map_client_set_volume(client_map(client), 0, MAP_VOLUME_REDUNDANCY, map_redundancy(1, 2),
                                env_now_ns() + 20 * NS_PER_S));
    while (!run->failed && !cluster_is_whole(&run->cluster, client_map(client)))
        fiber_sleep(100 * NS_PER_MS);
    CHECK(client_setattr(client, &root, run->ino, &set, &attr));
    const clock_t before = clock();
    for (uint32_t i = 0; i < SEEKS; i++)
        CHECK(client_seek(run->files[0], BLOCKS * BLOCK + WRITE_MAX, false, &found) == -ENXIO
                  ? 0
                  : -EUCLEAN);
    CHECK(clock() - before < CLOCKS_PER_SEC ? 0 : -ETIME);
    run->done = true;
}

/* ---- the test ---------------------------------------------------------------------------- */

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, 3, 2);
    bool passed = true;
    for (; run->mount < MOUNTS && passed; run->mount++) {
        char ip[16];
        snprintf(ip, sizeof ip, "10.0.0.%u", 100 + run->mount);
        run->hosts[run->mount] = sim_node_new(run->cluster.sim, ip);
        passed =
            cluster_run_fiber(&run->cluster, run->hosts[run->mount], open_fiber, run, &run->done);
    }
    for (; run->round < ROUNDS && passed && !run->failed; run->round++) {
        if (run->round == ROUNDS / 3)
            cluster_crash(&run->cluster, (uint32_t)seed % 3);
        if (run->round == ROUNDS / 2)
            cluster_restart(&run->cluster, (uint32_t)seed % 3);
        run->mount = (uint32_t)below(run, MOUNTS);
        passed =
            cluster_run_fiber(&run->cluster, run->hosts[run->mount], round_fiber, run, &run->done);
    }
    passed = passed &&
             cluster_run_fiber(&run->cluster, run->hosts[0], largest_fiber, run, &run->done) &&
             !run->failed;
    printf("%s seed %llu rounds %u %s %s\n", passed ? "ok" : "FAILED", (unsigned long long)seed,
           run->round, run->failed ? run->failed : "no error",
           run->failed ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 3, run_seed);
}
