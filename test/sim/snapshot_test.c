/* SPDX-License-Identifier: MIT */
/* Goal: a snapshot shows a volume as it was at one moment, for as long as it is there.
 * Method, first part: two mounts change a tree at random: names, bytes, holes, attributes. Before
 * each snapshot the whole tree is written down as text. From then on that snapshot has to give the
 * same text, whatever else changes, and while others are removed. In the end all are removed, and
 * the offline check finds no row of any.
 * Second part: two mounts count in turns, each in a file of its own, and one tells the other past
 * the file system. Meanwhile snapshots are taken. In each, the second file is as far as the first
 * one, or one behind. In some seeds the first one closes its file now and then, and a third mount
 * is silent while snapshots are taken. A repeated request does not say that none was.
 * Third part: a directory that was made after a snapshot becomes a volume when that snapshot is
 * gone. The first snapshot of the new volume sees it. A snapshot that begins while a volume is
 * being made is refused, or can be read. Virtual time; arguments: seeds. */
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "client/client_volume.h"
#include "base/assert.h"
#include "base/errors.h"
#include "base/random.h"
#include "client/meta_call.h"
#include "cluster_fsck.h"
#include "env/gather.h"
#include "map/admin.h"
#include "tree.h"
#include "new_volume.h"

enum {
    NODES = 4,
    MOUNTS = 2,
    SNAPSHOTS = 9,
    CHANGES = 14, /* between two snapshots */
    COUNTS = 24,  /* snapshots of the second part */
};
#define AWAY_NS     (1500 * NS_PER_MS)
#define PATIENCE_NS (20 * NS_PER_S)

struct run;

struct mount {
    struct run *run;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct client_file *file; /* of the second part */
    uint32_t index;
    bool ended;
    uint64_t ino;
};

struct run {
    struct cluster cluster;
    struct random random;
    struct mount mounts[MOUNTS + 2]; /* and one that takes snapshots, and a mute one */
    struct mount *now;
    uint64_t volume;
    char texts[SNAPSHOTS + 1][TREE_TEXT_BYTES]; /* the last one: of now */
    bool there[SNAPSHOTS];                      /* is there such a snapshot? */
    struct tree tree;
    uint32_t changes;
    uint64_t counts[MOUNTS];
    uint32_t compared;
    bool small;       /* files, in the second part */
    bool mute;        /* while snapshots are taken, one mount is cut off, so that it takes long */
    uint64_t back_ns; /* the first mount has no file open until then, and keeps it open after */
    const char *failed;
    int error;
    bool stops;
    bool done;
};

static const struct client_cred root = {.checked = true};

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->random, bound);
}

/* ---- first part ------------------------------------------------------------------------------ */

static struct tree *tree_now(struct run *run)
{
    run->tree.random = &run->random;
    run->tree.client = run->now->client;
    run->tree.dir = run->volume;
    return &run->tree;
}

static may_yield void write_down(struct run *run, uint64_t dir, uint32_t number)
{
    tree_write_down(tree_now(run), dir, run->texts[number]);
    if (run->tree.failed && !run->failed) {
        run->failed = run->tree.failed;
        run->error = run->tree.error;
    }
}

static may_yield uint64_t dir_of(struct run *run, const char *path)
{
    struct wire_attr attr = {0};
    CHECK(client_walk(run->now->client, &root, path, true, &attr));
    return attr.ino;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("v", 1)};
    struct mount *mount = run->now;
    struct wire_attr attr = {0};
    mount->client = cluster_client(&run->cluster, &mount->map);
    if (mount->index == 0) {
        CHECK(new_volume(mount->client, &place, 0755, &attr));
        run->volume = attr.ino;
    }
    run->done = true;
}

static void change_fiber(void *arg)
{
    struct run *run = arg;
    uint32_t count = below(run, CHANGES);
    for (uint32_t i = 0; i < count && !run->failed; i++) {
        int result = tree_change(tree_now(run));
        CHECK(tree_is_fine(result) ? 0 : result);
        run->changes++;
    }
    run->done = true;
}

static struct slice snapshot_name(uint32_t number, char name[16])
{
    int bytes = snprintf(name, 16, "s%u", number);
    return slice_of(name, (size_t)bytes);
}

static may_yield void take(struct run *run, uint32_t number)
{
    char name[16];
    const struct client_place place = {run->volume, snapshot_name(number, name)};
    uint32_t silent;
    CHECK(client_snapshot(run->now->client, &root, &place, true, &silent));
    CHECK(silent <= run->mute ? 0 : -EBADMSG);
}

static may_yield void take_away(struct run *run, uint32_t number)
{
    char name[16], path[32];
    const struct client_place place = {run->volume, snapshot_name(number, name)};
    uint32_t silent;
    struct wire_attr attr;
    CHECK(client_snapshot(run->now->client, &root, &place, false, &silent));
    (void)snprintf(path, sizeof path, "/v/.snapshots/s%u", number);
    CHECK(client_walk(run->now->client, &root, path, true, &attr) == -ENOENT ? 0 : -EBADMSG);
}

static may_yield void forget(struct run *run, uint32_t number)
{
    take_away(run, number);
    run->there[number] = false;
}

static may_yield void compare(struct run *run, uint32_t number)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/v/.snapshots/s%u", number);
    uint64_t dir = dir_of(run, path);
    const char *text = run->texts[SNAPSHOTS];
    if (!run->failed)
        write_down(run, dir, SNAPSHOTS);
    if (!run->failed && strcmp(text, run->texts[number]) != 0) {
        uint32_t at = 0;
        while (text[at] == run->texts[number][at])
            at++;
        at -= MIN(at, 60u);
        printf("snapshot %u is not what the volume was:\n  was ...%.160s\n  is  ...%.160s\n",
               number, run->texts[number] + at, text + at);
        CHECK(-EBADMSG);
    }
    run->compared++;
}

/* Write down, take, and look at all that are there. */
static void snapshot_fiber(void *arg)
{
    struct run *run = arg;
    uint32_t number = 0;
    while (number < SNAPSHOTS && run->there[number])
        number++;
    if (number < SNAPSHOTS) {
        write_down(run, run->volume, number);
        take(run, number);
        run->there[number] = true;
    }
    for (uint32_t i = 0; i < SNAPSHOTS && !run->failed; i++) {
        if (run->there[i])
            compare(run, i);
    }
    uint32_t gone = below(run, SNAPSHOTS);
    if (run->there[gone] && !run->failed && below(run, 2))
        forget(run, gone);
    run->done = true;
}

static void end_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    const struct client_place place = {0, slice_of("new", 3)};
    for (uint32_t i = 0; i < SNAPSHOTS && !run->failed; i++) {
        if (!run->there[i])
            continue;
        char path[32];
        (void)snprintf(path, sizeof path, "/v/.snapshots/s%u", i);
        const struct client_place inside = {dir_of(run, path), place.name};
        CHECK(client_mknod(run->now->client, &root, &inside, S_IFREG | 0644, 0, &attr) == -EROFS
                  ? 0
                  : -EBADMSG);
        forget(run, i);
    }
    run->done = true;
}

/* ---- second part ----------------------------------------------------------------------------- */

static const char *const count_names[MOUNTS + 2] = {"first", "second", "x", "mute"};

/* Small files are in the metadata, and each directory in a group of its own. */
static void count_open_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    const char *name = count_names[mount->index];
    const struct client_place dir = {run->volume, slice_of(name, strlen(name))};
    struct wire_attr attr = {0};
    uint32_t bytes = run->small ? 8 : 8192;
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 0, bytes);
    CHECK(client_mknod(mount->client, &root, &dir, S_IFDIR | 0755, 0, &attr));
    const struct client_place place = {attr.ino, slice_of("count", 5)};
    CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, true, &mount->file));
    mount->ino = client_file_ino(mount->file);
    CHECK(client_write(mount->file, 0, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
    run->done = true;
}

/* The first counts on when the second has come as far, the second when it is behind. */
/* For a moment the mount has no file open, so servers may not know it when a snapshot begins. */
static may_yield bool open_again(struct run *run, struct mount *mount)
{
    const struct client_cred writes = {.checked = true, .access = META_WRITES};
    fiber_sleep(40 * NS_PER_MS);
    CHECK(client_release(mount->file));
    mount->file = NULL;
    fiber_sleep((25 + below(run, 30)) * NS_PER_MS);
    if (run->back_ns != 0)
        fiber_sleep_until(run->back_ns);
    CHECK(client_open(mount->client, &writes, mount->ino, &mount->file));
    return !run->failed;
}

static void count_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    uint64_t *counts = run->counts;
    while (!run->stops && !run->failed) {
        bool turn = mount->index == 0 ? counts[0] == counts[1] : counts[0] > counts[1];
        if (!turn) {
            fiber_sleep(10 * NS_PER_US);
            continue;
        }
        uint64_t next = counts[mount->index] + 1;
        const bool stays = run->back_ns != 0 && env_now_ns() >= run->back_ns;
        if (mount->index == 0 && run->mute && !stays && !open_again(run, mount))
            break;
        struct buf *buf = buf_new(sizeof next);
        memcpy(buf->data, &next, sizeof next);
        CHECK(client_write(mount->file, 0, (struct buf_slice){buf, 0, sizeof next}));
        buf_put(buf);
        counts[mount->index] = next;
    }
    mount->ended = true;
}

static may_yield uint64_t count_in(struct run *run, const char *dir, uint32_t index)
{
    const struct client_cred reads = {.checked = true, .access = META_READS};
    struct client *client = run->now->client;
    struct client_file *file;
    struct client_data data = {0};
    uint64_t count = 0;
    char path[64];
    (void)snprintf(path, sizeof path, "%s/%s/count", dir, count_names[index]);
    uint64_t ino = dir_of(run, path);
    int result = run->failed ? -EIO : client_open(client, &reads, ino, &file);
    CHECK(result);
    if (result < 0)
        return 0;
    CHECK(client_read(file, 0, sizeof count, &data));
    if (data.bytes == sizeof count)
        client_data_copy(&data, &count);
    client_data_fini(&data);
    (void)client_release(file); /* it was only read */
    return count;
}

/* As if the first answer had been lost. The third request is somebody else's. */
static void repeat_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    for (uint32_t i = 0; i < 3 && !run->failed; i++) {
        struct meta_call call = {
            .type = RPC_SNAPSHOT,
            .req = {.ino = run->volume, .mode = 1, .change = i < 2 ? UINT64_MAX : 1},
            .name = snapshot_name(0, name),
        };
        sim_isolate(run->mounts[MOUNTS + 1].host, i == 0);
        const int result = meta_call(run->now->client, &root, &call);
        if (i < 2)
            CHECK(result == 0 && call.rep.open_id == !i && call.rep.eof == i ? 0 : -EBADMSG);
        else
            CHECK(result == -EEXIST ? 0 : -EBADMSG);
        meta_call_fini(&call);
    }
    take_away(run, 0);
    run->done = true;
}

static void count_take_fiber(void *arg)
{
    struct run *run = arg;
    char path[32];
    for (uint32_t i = 0; i < COUNTS && !run->failed; i++) {
        fiber_sleep(below(run, 200) * NS_PER_MS);
        if (run->mute && i == 0) { /* the first mount comes while this one is taken */
            run->back_ns = env_now_ns() + AWAY_NS + 100 * NS_PER_MS;
            fiber_sleep(AWAY_NS);
        }
        uint64_t before = run->counts[1];
        sim_isolate(run->mounts[MOUNTS + 1].host, run->mute);
        take(run, i);
        run->back_ns = 0;
        sim_isolate(run->mounts[MOUNTS + 1].host, false);
        (void)snprintf(path, sizeof path, "/v/.snapshots/s%u", i);
        uint64_t first = count_in(run, path, 0), second = count_in(run, path, 1);
        bool fine = second >= before && (first == second || first == second + 1);
        if (!fine && !run->failed)
            printf("snapshot %u has %llu and %llu; before it was %llu\n", i,
                   (unsigned long long)first, (unsigned long long)second,
                   (unsigned long long)before);
        CHECK(fine ? 0 : -EBADMSG);
    }
    for (uint32_t i = 0; i < COUNTS && !run->failed; i++)
        take_away(run, i);
    run->done = true;
}

/* ---- third part ------------------------------------------------------------------------------ */

static void border_fiber(void *arg)
{
    struct run *run = arg;
    struct client *client = run->now->client;
    const struct client_place dir = {run->volume, slice_of("w", 1)};
    struct wire_attr attr = {0};
    uint32_t silent;
    take(run, 0);
    CHECK(client_mknod(client, &root, &dir, S_IFDIR | 0755, 0, &attr));
    forget(run, 0);
    fiber_sleep(15 * NS_PER_S); /* all groups forget it */
    const struct map_volume volume = {.root = attr.ino, .parent = attr.volume};
    const struct client_place shot = {attr.ino, slice_of("s", 1)};
    CHECK(map_client_add_volume(run->now->map, &volume, env_now_ns() + PATIENCE_NS));
    CHECK(client_set_volume(client, &root, attr.ino, true));
    CHECK(client_snapshot(client, &root, &shot, true, &silent));
    (void)dir_of(run, "/v/w/.snapshots/s");
    CHECK(client_snapshot(client, &root, &shot, false, &silent));
    run->done = true;
}

struct early {
    struct run *run;
    struct client_place shot;
    uint64_t delay_ns;
    int result; /* of the snapshot */
};

static may_yield int early_step(void *context, uint32_t index)
{
    struct early *early = context;
    struct client *client = early->run->now->client;
    uint32_t silent;
    if (index == 0) {
        early->result = client_snapshot(client, &root, &early->shot, true, &silent);
        return 0;
    }
    fiber_sleep(early->delay_ns);
    return client_set_volume(client, &root, early->shot.dir, true);
}

static void early_fiber(void *arg)
{
    struct run *run = arg;
    struct client *client = run->now->client;
    char path[] = "/v/?/.snapshots/s";
    for (uint32_t i = 0; i < 8 && !run->failed; i++) {
        struct wire_attr attr = {0};
        uint32_t silent;
        path[3] = (char)('A' + i);
        const struct client_place dir = {run->volume, slice_of(path + 3, 1)};
        CHECK(client_mknod(client, &root, &dir, S_IFDIR | 0755, 0, &attr));
        const struct map_volume volume = {.root = attr.ino, .parent = attr.volume};
        struct early early = {run, {attr.ino, slice_of("s", 1)}, i * NS_PER_MS, 0};
        CHECK(map_client_add_volume(run->now->map, &volume, env_now_ns() + PATIENCE_NS));
        CHECK(gather_each(2, (struct gather_width){"early", 2}, early_step, &early));
        if (early.result == -EINVAL)
            early.result = client_snapshot(client, &root, &early.shot, true, &silent);
        CHECK(early.result);
        (void)dir_of(run, path);
        CHECK(client_snapshot(client, &root, &early.shot, false, &silent));
    }
    run->done = true;
}

/* ---- the run --------------------------------------------------------------------------------- */

static void step(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->now = &run->mounts[mount];
    RUN_ON(run->now->host, fn);
}

static bool have_ended(void *context)
{
    const struct run *run = context;
    return run->mounts[0].ended && run->mounts[1].ended;
}

static void count_in_turns(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    struct sim_net_config slow = *sim_net_config(sim);
    slow.slow_ppm = 100000;
    slow.slow_ns = 4 * NS_PER_MS;
    sim_net_configure(sim, &slow); /* groups hear of a snapshot at different times */
    for (uint32_t i = 0; i < MOUNTS; i++)
        step(run, i, count_open_fiber);
    step(run, MOUNTS + 1, count_open_fiber);
    for (uint32_t i = 0; i < MOUNTS && !run->failed; i++)
        reactor_spawn(sim_node_reactor(run->mounts[i].host), "count", count_fiber, &run->mounts[i]);
    step(run, MOUNTS, count_take_fiber);
    run->stops = true;
    if (!run->failed && !sim_run_until(sim, have_ended, run, sim_now_ns(sim) + PATIENCE_NS))
        CHECK(-ERR_TIMED_OUT);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    static const char *const hosts[] = {"10.0.0.100", "10.0.0.101", "10.0.0.102", "10.0.0.103"};
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    random_init(&run->random, seed);
    run->small = seed % 2;
    run->mute = seed % 3 == 0;
    cluster_start(&run->cluster, seed, NODES, 2);
    for (uint32_t i = 0; i <= MOUNTS + 1; i++) {
        run->mounts[i] = (struct mount){
            .run = run, .index = i, .host = sim_node_new(run->cluster.sim, hosts[i])};
        step(run, i, open_fiber);
    }
    for (uint32_t i = 0; i < 2 * SNAPSHOTS && !run->failed; i++) {
        step(run, below(run, MOUNTS), change_fiber);
        step(run, below(run, MOUNTS), change_fiber);
        step(run, below(run, MOUNTS), snapshot_fiber);
    }
    step(run, 0, end_fiber);
    step(run, 0, border_fiber);
    count_in_turns(run);
    step(run, MOUNTS, repeat_fiber);
    step(run, 0, early_fiber);
    sim_run_for(run->cluster.sim, 15 * NS_PER_S); /* what nobody sees any more goes */
    if (!run->failed && cluster_fsck(&run->cluster, true, &counts) > 0)
        run->failed = "the offline check finds something";
    if (!run->failed && (counts.past_rows > 0 || counts.past_bytes > 0))
        run->failed = "something is left of snapshots";
    printf("%u changes, %u times compared, counted to %llu\n", run->changes, run->compared,
           (unsigned long long)run->counts[0]);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
