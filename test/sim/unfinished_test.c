/* SPDX-License-Identifier: MIT */
/* Goal: a truncation happens as a whole or not at all, whoever dies in the middle of it (Y5 in
 * meta/stray.c). A reader never gets zeroes for it, and no old byte shows when the file grows.
 * Method: flushes are slow. A file's data are on other nodes than its inode. Each round has a fault
 * at a later moment of the truncation, while another mount reads. In the last scenes, a group of
 * the data is away during a truncation, or during a write. Virtual time; arguments: seeds. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client_internal.h"
#include "client/client_posix.h"
#include "cluster.h"

enum {
    NODES = 7,
    COPIES = 2,
    TRIES = 1000,
    PIECE = 3 * DATA_BLOCK_BYTES,
    LEFT = 5000,
    LESS = 4500
};
#define FAR      (2ull * OBJECT_BYTES) /* the file has a piece at 0, and one here */
#define FLUSH_NS (20 * NS_PER_MS)
#define STEP_NS  (15 * NS_PER_MS)
#define LAST_NS  (90 * NS_PER_MS)

enum fault {
    PRIMARY_DIES,
    MOUNT_DIES_TOO,
    POWER_GOES,
    GROUP_IS_AWAY,
    WRITE_FAILS,
    ROOM_FOLLOWS,
    WRITER_IS_CUT_OFF,
    FAULTS
};

/* A client on a host of its own. */
struct side {
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    struct client_file *file;
};

struct run {
    struct cluster cluster;
    struct side writer;
    struct side reader;
    uint64_t ino;        /* of a file that was closed */
    uint32_t made;       /* files */
    uint32_t hosts;      /* of clients */
    uint32_t primary;    /* of the file's inode; from 0 */
    uint32_t unfinished; /* rounds after which the file was short, and its cut had not ended */
    enum fault fault;
    bool reads; /* the reader is to go on */
    bool has_read;
    bool has_truncated;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static may_yield int put(struct client_file *file, uint64_t offset)
{
    const struct buf_slice data = {buf_new(PIECE), 0, PIECE};
    memset(data.buf->data, 'x', PIECE);
    const int result = client_write(file, offset, data);
    buf_put(data.buf);
    return result;
}

/* Read a piece. Returns its length, if the first bytes up to `filled` are the file's and all others
 * are zeroes. */
static may_yield int get(struct client_file *file, uint64_t offset, uint32_t filled)
{
    struct client_data data;
    char bytes[PIECE];
    int result = client_read(file, offset, PIECE, &data);
    if (result < 0)
        return result;
    client_data_copy(&data, bytes);
    result = (int)data.bytes;
    for (uint32_t i = 0; i < data.bytes; i++)
        result = bytes[i] == (i < filled ? 'x' : 0) ? result : -EBADMSG;
    client_data_fini(&data);
    return result;
}

static may_yield int resize(const struct side *side, uint64_t size)
{
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = size};
    struct wire_attr attr;
    return client_setattr(side->client, &root, client_file_ino(side->file), &set, &attr);
}

/* A flush of the data makes no record of the inode durable, and the pieces are in two groups. */
static bool is_apart(const struct side *side)
{
    const struct client_inode *inode = side->file->inode;
    const struct map_view *view = map_client_view(side->map);
    const struct map_group *near = map_view_of_object(view, client_inode_object(inode, 0), 0);
    const struct map_group *far =
        map_view_of_object(view, client_inode_object(inode, 0), FAR / OBJECT_BYTES);
    for (uint32_t i = 0; i < COPIES; i++) {
        const struct map_group *home = client_inode_home(inode);
        if (map_group_member_state(home, near->members[i].node) == MAP_MEMBER_IN_SYNC ||
            map_group_member_state(home, far->members[i].node) == MAP_MEMBER_IN_SYNC)
            return false;
    }
    return near != far;
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    struct side *side = &run->reader;
    if (!side->client)
        side->client = cluster_client(&run->cluster, &side->map);
    while (!cluster_is_whole(&run->cluster, side->map))
        fiber_sleep(50 * NS_PER_MS);
    for (side->file = NULL; !side->file && !run->failed;) {
        char path[32];
        snprintf(path, sizeof path, "/%u", ++run->made);
        EXPECT(run->made < TRIES);
        CHECK(client_open_path(side->client, &root, path, O_RDWR | O_CREAT, 0600, &side->file));
        if (!run->failed && !is_apart(side)) {
            CHECK(client_release(side->file));
            side->file = NULL;
        }
    }
    if (!run->failed) {
        CHECK(put(side->file, 0));
        CHECK(put(side->file, FAR));
        CHECK(client_fsync(side->file));
        run->primary =
            cluster_index_of(&run->cluster, client_inode_home(side->file->inode)->primary);
    }
    run->done = true;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct side *side = &run->writer;
    side->client = cluster_client(&run->cluster, &side->map);
    CHECK(client_open(side->client, &root, client_file_ino(run->reader.file), &side->file));
    fiber_sleep(5 * NS_PER_S); /* the write lease ends, and all is flushed */
    run->done = true;
}

static void truncate_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(resize(&run->writer, LEFT));
    run->has_truncated = true;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    while (run->reads && !run->failed) {
        const int near = get(run->reader.file, 0, PIECE), far = get(run->reader.file, FAR, PIECE);
        CHECK(near);
        CHECK(far);
        /* A loss of power between the two may undo a size that was not on media yet. */
        EXPECT(far == 0 || near == PIECE || run->fault == POWER_GOES);
        fiber_sleep(5 * NS_PER_MS);
    }
    run->has_read = true;
}

/* Another truncation comes before the growth. It knows nothing of the far piece. */
static void judge_fiber(void *arg)
{
    struct run *run = arg;
    const struct side *side = &run->reader;
    struct wire_attr attr = {0};
    CHECK(client_getattr(side->client, &root, client_file_ino(side->file), &attr));
    EXPECT(attr.size == LEFT || attr.size == FAR + PIECE);
    EXPECT(get(side->file, 0, PIECE) == (attr.size == LEFT ? LEFT : PIECE));
    EXPECT(get(side->file, FAR, PIECE) == (attr.size == LEFT ? 0 : PIECE));
    if (run->fault == PRIMARY_DIES) /* the room is free, too */
        EXPECT(attr.size == LEFT && !(attr.flags & ATTR_STRAYS));
    run->unfinished += run->fault == MOUNT_DIES_TOO && (attr.flags & ATTR_STRAYS);
    CHECK(resize(side, LESS));
    CHECK(resize(side, FAR + PIECE));
    EXPECT(get(side->file, 0, LESS) == PIECE && get(side->file, FAR, 0) == PIECE);
    CHECK(client_release(side->file));
    run->done = true;
}

static void wait_for(struct run *run, bool *flag)
{
    EXPECT(cluster_run_until_set(run->cluster.sim, flag, 60 * NS_PER_S));
}

static void play_round(struct run *run, uint64_t delay_ns)
{
    struct cluster *cluster = &run->cluster;
    bool never = false;
    run->writer.host = cluster_host(cluster, ++run->hosts);
    RUN_ON(run->reader.host, make_fiber);
    RUN_ON(run->writer.host, open_fiber);
    if (run->failed)
        return;
    run->reads = true;
    run->has_read = run->has_truncated = false;
    reactor_spawn(sim_node_reactor(run->reader.host), "read", read_fiber, run);
    reactor_spawn(sim_node_reactor(run->writer.host), "truncate", truncate_fiber, run);
    (void)cluster_run_until_set(cluster->sim, &never, delay_ns);
    if (run->fault == POWER_GOES)
        cluster_power_cycle(cluster);
    else
        cluster_crash(cluster, run->primary);
    if (run->fault == PRIMARY_DIES)
        wait_for(run, &run->has_truncated);
    else
        sim_node_crash(run->writer.host);
    (void)cluster_run_until_set(cluster->sim, &never, 4 * NS_PER_S);
    run->reads = false;
    wait_for(run, &run->has_read);
    RUN_ON(run->reader.host, judge_fiber);
    if (run->fault == PRIMARY_DIES)
        sim_node_crash(run->writer.host);
    if (run->fault != POWER_GOES)
        cluster_restart(cluster, run->primary);
}

/* ---- a group of the data is away ------------------------------------------------------------- */

static void in_vain_fiber(void *arg)
{
    struct run *run = arg;
    EXPECT(resize(&run->reader, 0) == -EIO);
    run->done = true;
}

/* The same size again has the room freed. */
static void again_fiber(void *arg)
{
    struct run *run = arg;
    const struct side *side = &run->reader;
    while (!cluster_is_whole(&run->cluster, side->map))
        fiber_sleep(50 * NS_PER_MS);
    CHECK(resize(side, 0));
    EXPECT(!(side->file->inode->attr.flags & ATTR_STRAYS));
    CHECK(resize(side, FAR + PIECE));
    EXPECT(get(side->file, 0, 0) == PIECE && get(side->file, FAR, 0) == PIECE);
    run->done = true;
}

/* Its first piece arrives, behind the end of the file. */
static void write_in_vain_fiber(void *arg)
{
    struct run *run = arg;
    const int result = put(run->reader.file, FAR - PIECE / 3);
    EXPECT((result < 0 ? result : client_fsync(run->reader.file)) == -EIO);
    run->done = true;
}

/* The write does not wait in a buffer, so no fsync comes between it and the next call. */
static void write_through_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file = run->reader.file;
    const struct buf_slice data = {buf_new(PIECE), 0, PIECE};
    memset(data.buf->data, 'x', PIECE);
    EXPECT(client_write_inode(file->inode, FAR - PIECE / 3, data, NULL) == -EIO);
    buf_put(data.buf);
    if (run->fault == ROOM_FOLLOWS) { /* its cut would need the group that is away */
        EXPECT(client_fallocate(file, 0, FAR - 100, 99) == -EIO);
    } else {
        run->ino = client_file_ino(file);
        (void)client_release(file); /* it fails, too */
        run->reader.file = NULL;
        fiber_sleep(300 * NS_PER_S);
    }
    run->done = true;
}

static void cut_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(resize(&run->reader, LEFT));
    run->done = true;
}

static void gap_fiber(void *arg)
{
    struct run *run = arg;
    const struct side *side = &run->reader;
    while (!cluster_is_whole(&run->cluster, side->map))
        fiber_sleep(50 * NS_PER_MS);
    if (!side->file) {
        fiber_sleep(40 * NS_PER_S); /* the client lets go of closed files */
        CHECK(client_open(side->client, &root, run->ino, &run->reader.file));
    }
    (void)client_file_error(side->file); /* the next write would tell, too */
    CHECK(put(side->file, FAR + PIECE));
    EXPECT(get(side->file, FAR - PIECE / 3, 0) == PIECE);
    run->done = true;
}

/* The program must not be told that it may go on: what it writes next would be lost. */
static void play_outage(struct run *run)
{
    const bool writes = run->fault >= WRITE_FAILS;
    RUN_ON(run->reader.host, make_fiber);
    if (writes)
        RUN_ON(run->reader.host, cut_fiber);
    if (run->failed)
        return;
    const struct map_group far =
        *map_view_of_object(map_client_view(run->reader.map),
                            client_inode_object(run->reader.file->inode, 0), FAR / OBJECT_BYTES);
    for (uint32_t i = 0; i < COPIES; i++)
        cluster_crash(&run->cluster, cluster_index_of(&run->cluster, far.members[i].node));
    if (run->fault == WRITER_IS_CUT_OFF) {
        run->done = false;
        reactor_spawn(sim_node_reactor(run->reader.host), "write", write_through_fiber, run);
        sim_run_for(run->cluster.sim, 300 * NS_PER_MS);
        cluster_cut_off(&run->cluster, run->reader.host, true);
        EXPECT(cluster_run_until_set(run->cluster.sim, &run->done, 1000 * NS_PER_S));
        cluster_cut_off(&run->cluster, run->reader.host, false);
    } else {
        RUN_ON(run->reader.host, run->fault == ROOM_FOLLOWS ? write_through_fiber
                                 : writes                   ? write_in_vain_fiber
                                                            : in_vain_fiber);
    }
    for (uint32_t i = 0; i < COPIES; i++)
        cluster_restart(&run->cluster, cluster_index_of(&run->cluster, far.members[i].node));
    RUN_ON(run->reader.host, writes ? gap_fiber : again_fiber);
}

static bool play(uint64_t seed, enum fault fault)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    cluster_set_flushes(&run->cluster, FLUSH_NS);
    run->fault = fault;
    run->reader.host = cluster_host(&run->cluster, ++run->hosts);
    if (fault >= GROUP_IS_AWAY)
        play_outage(run);
    for (uint64_t ns = seed % STEP_NS; ns < LAST_NS && fault < GROUP_IS_AWAY; ns += STEP_NS)
        play_round(run, ns);
    EXPECT(fault != MOUNT_DIES_TOO || run->unfinished > 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    bool passed = true;
    for (enum fault fault = 0; fault < FAULTS; fault++)
        passed = play(seed, fault) && passed;
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
