/* SPDX-License-Identifier: MIT */
/* Goal: the time of a write never replaces that of a later one, and the last write's time arrives.
 * Method: three scenes, each with requests in the order that once made the time go back.
 * A batch travels in parts while its program writes on (client_inode_seen in client/inode.c).
 * A late time comes just behind an earlier write of the same mount (is_crossed, there too).
 * A sharer's request comes behind another one's later write (op_set_mtime_written in
 * meta/op_parts.c). Virtual time; arguments: seeds. */
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "cluster.h"

enum { NODES = 3, COPIES = 2, MOUNTS = 2, SMALL = 10, BLOCK = 4096, TURNS = 20 };
#define REST_NS (5 * NS_PER_MS)

struct mount {
    struct sim_node *host;
    struct client *client;
    struct client_file *file;
};

struct run {
    struct cluster cluster;
    struct mount mounts[MOUNTS];
    struct mount *now; /* who acts */
    uint32_t turns;
    struct file_time early; /* of a write whose request is late */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void step(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->now = &run->mounts[mount];
    RUN_ON(run->now->host, fn);
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    struct map_client *map;
    run->now->client = cluster_client(&run->cluster, &map);
    CHECK(client_create(run->now->client, &root, &place, S_IFREG | 0644, false, &run->now->file));
    run->done = true;
}

static void write_at(struct run *run, uint64_t offset, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 'a', bytes);
    CHECK(client_write(run->now->file, offset, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
}

/* What the primary has. This question recalls nothing, but it moves ctime. */
static struct wire_attr row_of(struct run *run)
{
    struct meta_call meta = {.type = RPC_GROW, .req.ino = client_file_ino(run->now->file)};
    CHECK(meta_call_plain(run->now->client, NULL, &meta));
    return meta.rep.attr;
}

/* The request that ends a write of the time run->early. */
static void tell_early(void *arg)
{
    struct run *run = arg;
    struct client_inode *inode = run->now->file->inode;
    const struct client_end end = {.change = inode->attr.change,
                                   .version = inode->held.version,
                                   .life = inode->attr_life,
                                   .mtime = run->early};
    CHECK(client_inode_tell(inode, inode->attr.size, &end, 0));
}

/* Afterwards the mount has the write lease alone, and keeps writes back. */
static void settle_in(struct run *run, uint32_t bytes)
{
    for (uint32_t i = 0; i < 3; i++) {
        write_at(run, 0, bytes);
        CHECK(client_fsync(run->now->file));
        fiber_sleep(REST_NS);
    }
    EXPECT(held_alone(run->now->file->inode));
}

/* ---- one mount ------------------------------------------------------------------------------- */

/* Bytes of a small file that do not touch each other travel one after another. The second part has
 * the time of a write that still waits, and the third one must not take it back. */
static void parts_fiber(void *arg)
{
    struct run *run = arg;
    struct client_inode *inode = run->now->file->inode;
    settle_in(run, SMALL);
    for (uint32_t part = 1; part <= 3; part++)
        write_at(run, part * 2 * SMALL, SMALL);
    behind_hurry(inode);
    fiber_sleep(NS_PER_US);
    write_at(run, 0, SMALL);
    const struct file_time last = inode->mtime_lazy;
    EXPECT(inode->behind.ships && inode->behind.count == 1);
    for (struct file_time seen = inode->attr.mtime; inode->behind.ships; fiber_sleep(NS_PER_US)) {
        EXPECT(inode->attr.mtime.ns >= seen.ns);
        seen = inode->attr.mtime;
    }
    CHECK(client_fsync(run->now->file));
    EXPECT(row_of(run).mtime.ns == last.ns);
    run->done = true;
}

static void play_parts(struct run *run)
{
    step(run, 0, parts_fiber);
}

/* The server cannot tell that the late time is the later one, and refuses it. */
static void crossed_fiber(void *arg)
{
    struct run *run = arg;
    struct client_inode *inode = run->now->file->inode;
    settle_in(run, 16 * BLOCK);
    run->early = client_now(inode->client);
    fiber_spawn("tell", tell_early, run);
    fiber_sleep(NS_PER_US);
    const struct file_time last = client_now(inode->client);
    client_inode_lazy_mtime(inode, last);
    CHECK(client_inode_send_late(inode));
    EXPECT(last.ns > run->early.ns && row_of(run).mtime.ns == last.ns);
    run->done = true;
}

static void play_crossed(struct run *run)
{
    step(run, 0, crossed_fiber);
}

/* ---- two sharers ----------------------------------------------------------------------------- */

static void turn_fiber(void *arg)
{
    struct run *run = arg;
    write_at(run, (uint64_t)run->turns++ * BLOCK, BLOCK);
    fiber_sleep(REST_NS);
    run->done = true;
}

static void early_fiber(void *arg)
{
    struct run *run = arg;
    run->early = client_now(run->now->client);
    fiber_sleep(REST_NS);
    run->done = true;
}

static void overtaken_fiber(void *arg)
{
    struct run *run = arg;
    const struct wire_attr before = row_of(run);
    EXPECT(run->now->file->inode->held.writer == CLIENT_SHARES_WRITES);
    EXPECT(before.mtime.ns > run->early.ns);
    tell_early(run);
    const struct wire_attr after = run->now->file->inode->attr;
    EXPECT(after.mtime.ns > before.mtime.ns && after.ctime.ns >= after.mtime.ns);
    run->done = true;
}

static void play_overtaken(struct run *run)
{
    step(run, 1, open_fiber);
    while (run->turns < TURNS && !run->failed)
        step(run, run->turns % MOUNTS, turn_fiber);
    step(run, 0, early_fiber);
    step(run, 1, turn_fiber);
    step(run, 0, overtaken_fiber);
}

static bool play(uint64_t seed, void (*scene)(struct run *run))
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->mounts[0].host = sim_node_new(run->cluster.sim, "10.0.0.100");
    run->mounts[1].host = sim_node_new(run->cluster.sim, "10.0.0.101");
    step(run, 0, open_fiber);
    scene(run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    bool passed = play(seed, play_parts);
    passed = play(seed, play_crossed) && passed;
    return play(seed, play_overtaken) && passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
