/* SPDX-License-Identifier: MIT */
/* Goal: files that share blocks are as independent as if each had its own, and what nobody needs
 * any more is given back, also on members that were copied meanwhile.
 * Method: a mount copies large files, from the present and from snapshots, writes to them, cuts and
 * removes them at random. Flat arrays say what they must be. Meanwhile nodes are added, so that
 * groups are copied, and nodes die and come back. Then the offline check counts who refers to each
 * block. In the end all files and snapshots go, and nothing may be left.
 * In every second seed the volume is packed: what rests for a second goes to other hosts, with an
 * erasure code, and comes back when it is written to. In every fourth one, files have equal bytes,
 * and groups hold them for each other. Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/errors.h"
#include "base/random.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "map/admin.h"
#include "new_volume.h"

enum {
    NODES = 3,
    NODES_MORE = 3,
    FILES = 6,
    SNAPSHOTS = 2,
    TIMES = SNAPSHOTS + 1, /* and now */
    BYTES_MAX = (4 << 20) + 700000,
    WRITE_MAX = 300000,
    ROUNDS = 8,
    CHANGES = 12,
    STEPS_BUSY = 300,
};
#define PATIENCE_NS (20 * NS_PER_S)
#define REST_NS     (15 * NS_PER_S) /* for what rests to be packed */

struct content {
    bool there;
    uint32_t size;
    uint8_t bytes[BYTES_MAX]; /* zeroes behind the size */
};

struct run {
    struct cluster cluster;
    struct random random;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint64_t volume;
    struct content files[TIMES][FILES]; /* in each snapshot; the last ones: now */
    bool taken[SNAPSHOTS];
    uint32_t copies;
    bool packs;
    bool repeats;  /* and equal bytes are kept once */
    uint32_t fill; /* of all writes; 0: by chance */
    uint64_t packed_bytes;
    uint64_t far_bytes;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->random, bound);
}

static struct slice name_of(char what, uint32_t number, char name[16])
{
    int bytes = snprintf(name, 16, "%c%u", what, number);
    return slice_of(name, (size_t)bytes);
}

static struct content *now(struct run *run, uint32_t file)
{
    return &run->files[SNAPSHOTS][file];
}

static void content_cut(struct content *content, uint32_t size)
{
    memset(content->bytes + size, 0, content->size - MIN(size, content->size));
    content->size = size;
}

/* from NULL: there is no file. */
static void content_set(struct content *content, const struct content *from)
{
    content_cut(content, from ? from->size : 0);
    content->there = from && from->there;
    if (content->there)
        memcpy(content->bytes, from->bytes, from->size);
}

/* ---- changes --------------------------------------------------------------------------------- */

static may_yield struct client_file *open_file(struct run *run, uint32_t time, uint32_t file)
{
    struct client_file *open = NULL;
    struct wire_attr attr = {0};
    char path[32];
    const struct client_cred reads = {.checked = true, .access = META_READS};
    if (time == SNAPSHOTS)
        (void)snprintf(path, sizeof path, "/v/f%u", file);
    else
        (void)snprintf(path, sizeof path, "/v/.snapshots/s%u/f%u", time, file);
    CHECK(client_walk(run->client, &root, path, true, &attr));
    if (!run->failed)
        CHECK(client_open(run->client, time == SNAPSHOTS ? &root : &reads, attr.ino, &open));
    return open;
}

static may_yield void write_some(struct run *run, struct client_file *open, struct content *content,
                                 uint32_t at, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    uint32_t fill = run->fill ? run->fill : below(run, run->repeats ? 2 : 256);
    for (uint32_t i = 0; i < bytes; i += 256)
        memset(buf->data + i, (uint8_t)(fill + (i >> 8) * 7), MIN(bytes - i, 256u));
    memcpy(content->bytes + at, buf->data, bytes);
    content->size = MAX(content->size, at + bytes);
    CHECK(client_write(open, at, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
}

static may_yield void cut(struct run *run, uint32_t file, uint32_t size)
{
    struct content *content = now(run, file);
    struct client_file *open = open_file(run, SNAPSHOTS, file);
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = size};
    struct wire_attr attr;
    if (!open)
        return;
    CHECK(client_setattr(run->client, &root, client_file_ino(open), &set, &attr));
    content_cut(content, size);
    CHECK(client_release(open));
}

/* An empty file, in the place of what had the name. */
static may_yield struct client_file *make_file(struct run *run, uint32_t file)
{
    char name[16];
    const struct client_place place = {run->volume, name_of('f', file, name)};
    struct client_file *open = NULL;
    if (now(run, file)->there && below(run, 2)) {
        cut(run, file, 0);
        return open_file(run, SNAPSHOTS, file);
    }
    if (now(run, file)->there)
        CHECK(client_unlink(run->client, &root, place.dir, place.name));
    content_set(now(run, file), NULL);
    if (!run->failed)
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &open));
    now(run, file)->there = open != NULL;
    return open;
}

/* As cp does it. */
static may_yield void copy_file(struct run *run, uint32_t file)
{
    const uint32_t time = below(run, TIMES), source = below(run, FILES);
    const struct content *from = &run->files[time][source];
    if (!from->there || (time == SNAPSHOTS && source == file))
        return;
    struct client_file *old = open_file(run, time, source);
    struct client_file *open = old ? make_file(run, file) : NULL;
    for (uint32_t at = 0; open && at < from->size && !run->failed;) {
        int copied = client_copy(old, at, open, at, from->size - at);
        CHECK(copied == 0 ? -EBADMSG : copied);
        at += (uint32_t)MAX(copied, 0);
    }
    content_set(now(run, file), from);
    run->copies++;
    if (open)
        CHECK(client_release(open));
    if (old)
        CHECK(client_release(old));
}

/* A range that may be shared. */
static may_yield void write_somewhere(struct run *run, uint32_t file, uint32_t bytes_max)
{
    struct content *content = now(run, file);
    struct client_file *open = open_file(run, SNAPSHOTS, file);
    uint32_t at = below(run, content->size + 1), bytes = 1 + below(run, bytes_max);
    if (below(run, 4) == 0) { /* whole blocks */
        at -= at % 4096;
        bytes = bytes / 4096 * 4096 + 4096;
    }
    if (open && at < BYTES_MAX)
        write_some(run, open, content, at, MIN(bytes, BYTES_MAX - at));
    if (open)
        CHECK(client_release(open));
}

static may_yield void write_anew(struct run *run, uint32_t file)
{
    struct client_file *open = make_file(run, file);
    for (uint32_t at = 0; open && at < BYTES_MAX - (1 << 20) && !run->failed; at += 1 << 20)
        write_some(run, open, now(run, file), at, 1 << 20);
    if (open)
        CHECK(client_release(open));
}

static may_yield void change(struct run *run)
{
    const uint32_t file = below(run, FILES), what = below(run, 10);
    struct content *content = now(run, file);
    char name[16];
    if (what < 4) {
        copy_file(run, file);
    } else if (!content->there) {
        write_anew(run, file);
    } else if (what < 8) {
        write_somewhere(run, file, WRITE_MAX);
    } else if (what == 8) {
        cut(run, file, below(run, content->size + 1));
    } else {
        CHECK(client_unlink(run->client, &root, run->volume, name_of('f', file, name)));
        content->there = false;
    }
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static may_yield void change_snapshot(struct run *run, uint32_t number)
{
    char name[16];
    const struct client_place place = {run->volume, name_of('s', number, name)};
    uint32_t silent;
    run->taken[number] = !run->taken[number];
    for (uint32_t i = 0; i < FILES; i++)
        content_set(&run->files[number][i], run->taken[number] ? now(run, i) : NULL);
    CHECK(client_snapshot(run->client, &root, &place, run->taken[number], &silent));
}

static may_yield void compare(struct run *run, uint32_t time, uint32_t file)
{
    const struct content *content = &run->files[time][file];
    struct client_file *open = content->there ? open_file(run, time, file) : NULL;
    struct client_data data;
    uint8_t *got = malloc(CLIENT_IO_MAX);
    for (uint32_t at = 0; open && at <= content->size && !run->failed; at += CLIENT_IO_MAX) {
        int result = client_read(open, at, CLIENT_IO_MAX, &data);
        CHECK(result);
        if (result < 0)
            break;
        client_data_copy(&data, got);
        if (data.bytes != MIN(content->size - at, (uint32_t)CLIENT_IO_MAX) ||
            memcmp(got, content->bytes + at, data.bytes) != 0) {
            printf("file %u in %u, at %u: not what was written\n", file, time, at);
            CHECK(-EBADMSG);
        }
        client_data_fini(&data);
    }
    free(got);
    if (open)
        CHECK(client_release(open));
}

/* ---- the run --------------------------------------------------------------------------------- */

/* Two cells with data, and one with parity: with three nodes, each has one. */
static may_yield void set_packs(struct run *run)
{
    const struct setting {
        enum map_volume_setting what;
        uint64_t value;
    } settings[] = {
        {MAP_VOLUME_DEDUP, (run->repeats ? MAP_DEDUP_ON : MAP_DEDUP_OFF) + 1},
        {MAP_VOLUME_REDUNDANCY, 2 << 16 | 1},
        {MAP_VOLUME_PACK_AFTER, 1},
        {MAP_VOLUME_SQUEEZE, (run->repeats ? MAP_SQUEEZE_LZ4 : MAP_SQUEEZE_OFF) + 1},
    };
    for (uint32_t i = 0; i < ARRAY_COUNT(settings); i++)
        CHECK(map_client_set_volume(run->map, 1, settings[i].what, settings[i].value,
                                    env_now_ns() + PATIENCE_NS));
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("v", 1)};
    struct wire_attr attr = {0};
    run->client = cluster_client(&run->cluster, &run->map);
    CHECK(new_volume(run->client, &place, 0755, &attr));
    run->volume = attr.ino;
    if (run->packs)
        set_packs(run);
    run->done = true;
}

static void compare_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t time = 0; time < TIMES; time++)
        for (uint32_t file = 0; file < FILES && !run->failed; file++)
            compare(run, time, file);
    run->done = true;
}

/* The caller asks for all that there is. That is little, but it lies in an object. */
static void short_copy_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *old = make_file(run, 0), *open = make_file(run, 1);
    if (old && open) {
        write_some(run, old, now(run, 0), 0, WRITE_MAX);
        cut(run, 0, META_INLINE_MAX);
        CHECK(client_copy(old, 0, open, 0, BYTES_MAX));
        content_set(now(run, 1), now(run, 0));
        CHECK(client_release(open));
        CHECK(client_release(old));
    }
    compare_fiber(run);
}

static void change_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < CHANGES && !run->failed; i++)
        change(run);
    if (!run->failed && below(run, 2))
        change_snapshot(run, below(run, SNAPSHOTS));
    compare_fiber(run);
}

/* Go on until all members have been filled, mostly with small changes: many, and not much data. */
static void whole_fiber(void *arg)
{
    struct run *run = arg;
    uint64_t end_ns = env_now_ns() + 10 * PATIENCE_NS;
    uint32_t steps = 0;
    while (!run->failed && !cluster_is_balanced(&run->cluster, run->map) && env_now_ns() < end_ns) {
        if (++steps > STEPS_BUSY)
            fiber_sleep(100 * NS_PER_MS); /* cells take longer */
        const uint32_t file = below(run, FILES);
        if (now(run, file)->there)
            write_somewhere(run, file, 5000);
        if (below(run, 20) == 0)
            copy_file(run, file);
    }
    CHECK(cluster_is_balanced(&run->cluster, run->map) ? 0 : -ETIME);
    run->done = true;
}

/* Random changes may leave only copies of one file, which share their blocks without a search.
 * So two files get equal bytes. These are new: a print of removed bytes may mislead (prints.c). */
static void equals_fiber(void *arg)
{
    struct run *run = arg;
    run->fill = 2;
    for (uint32_t file = 0; file < 2 && !run->failed; file++)
        write_anew(run, file);
    run->done = true;
}

static void end_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        if (now(run, i)->there)
            CHECK(client_unlink(run->client, &root, run->volume, name_of('f', i, name)));
    }
    for (uint32_t i = 0; i < SNAPSHOTS && !run->failed; i++) {
        if (run->taken[i])
            change_snapshot(run, i);
    }
    run->done = true;
}

static void step(struct run *run, fiber_fn fn)
{
    run->done = false;
    if (!run->failed && !cluster_run_fiber(&run->cluster, run->host, fn, run, &run->done))
        CHECK(-ERR_TIMED_OUT);
}

/* What rests is packed; then all nodes lose their power at once. All had been flushed long ago. */
static void lose_power(struct run *run)
{
    sim_run_for(run->cluster.sim, REST_NS + below(run, 1000) * NS_PER_MS);
    cluster_power_cycle(&run->cluster);
    step(run, compare_fiber);
    step(run, whole_fiber); /* the next death is not a second one */
}

static void check_offline(struct run *run, bool empty)
{
    struct fsck_counts counts = {0};
    sim_run_for(run->cluster.sim, 15 * NS_PER_S);
    if (!run->failed && cluster_fsck(&run->cluster, false, &counts) > 0)
        run->failed = "the offline check finds something";
    if (!run->failed && empty &&
        (counts.data_bytes > 0 || counts.past_bytes > 0 || counts.packs > 0))
        run->failed = "blocks are left that nobody refers to";
    if (!run->failed)
        run->packed_bytes = MAX(run->packed_bytes, counts.packed_bytes);
    run->far_bytes = MAX(run->far_bytes, counts.far_bytes);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    run->packs = seed % 2 == 0;
    run->repeats = seed % 4 == 0;
    cluster_start(&run->cluster, seed, NODES, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    step(run, open_fiber);
    step(run, short_copy_fiber);
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        const uint32_t victim = below(run, run->cluster.node_count);
        const bool dies = i % 2 == 0 || run->cluster.node_count == NODES + NODES_MORE;
        if (dies)
            cluster_crash(&run->cluster, victim);
        else
            (void)cluster_add_node(&run->cluster); /* it is filled while files change */
        step(run, change_fiber);
        if (dies)
            cluster_restart(&run->cluster, victim);
        step(run, change_fiber);
        step(run, whole_fiber);
        if (i % 4 == 1)
            lose_power(run);
    }
    if (run->repeats)
        step(run, equals_fiber);
    check_offline(run, false);
    step(run, end_fiber);
    check_offline(run, true);
    if (!run->failed && run->packs && run->packed_bytes == 0)
        run->failed = "nothing was packed";
    if (!run->failed && run->repeats && run->far_bytes < 4 * MIB)
        run->failed = "equal bytes were not found";
    struct client_stats stats;
    client_stats(run->client, &stats);
    if (!run->failed && run->packs && !run->repeats && stats.direct_bytes == 0)
        run->failed = "nothing was read from the cells themselves";
    printf("%u copies, %llu MiB packed, %llu of them equal to others\n", run->copies,
           (unsigned long long)(run->packed_bytes >> 20),
           (unsigned long long)(run->far_bytes >> 20));
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
