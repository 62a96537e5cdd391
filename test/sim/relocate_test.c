/* SPDX-License-Identifier: MIT */
/* Goal: files keep their bytes while they get another number of copies (meta/relocate.c), and
 * programs on several mounts use them all the time.
 * Method: two mounts write blocks of one file with holes, in turns and at the same time, each block
 * by one of them only. One also fills whole objects and makes holes of them. Meanwhile the number
 * of copies changes again and again. In every second seed the server that moves the file dies each
 * time, and comes back. In the end the other mount reads in every block what was written last,
 * holes are holes, and the offline check finds nothing. Then small files move, and all nodes lose
 * power just when the old objects have gone. Then a file moves though two before it find no room.
 * At last the inode's primary is drained, and its numbers stay below those of the next one (Q4).
 * In a cluster of its own, files are deleted while groups with one copy are away. In another one,
 * a file of a snapshot is to move while a new primary still loads its group. Virtual time;
 * arguments: seeds. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/errors.h"
#include "client/client_internal.h"
#include "client/client_quota.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "format/disk_data.h"
#include "group/group_internal.h"
#include "map/admin.h"
#include "meta/meta_internal.h"
#include "net/rpc_internal.h"
#include "new_volume.h"
#include "node/node_internal.h"
#include "plain_file.h"

enum { NODES = 4, MOUNTS = 2, OBJECTS = 9, BLOCKS = 40, CHANGES = 6, BLOCK = DATA_BLOCK_BYTES };
enum { BLACKOUTS = 6, DELETED = 40, COLD_STARTS = 4, UNUSED_INO = 1 << 30 };
enum { WHOLE = 6 }; /* objects behind these, with one block or none */
#define MOVE_NS     (50 * NS_PER_MS)
#define PATIENCE_NS (20 * NS_PER_S)

struct run;

struct mount {
    struct run *run;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct client_file *file;
    uint32_t index;
    bool ended;
};

struct run {
    struct cluster cluster;
    struct mount mounts[MOUNTS];
    struct mount *now;      /* who acts in a step */
    uint8_t stamps[BLOCKS]; /* what was written last; 0: nothing */
    bool filled[WHOLE];
    bool crashes;
    uint64_t volumes[2];       /* the second one has one copy */
    struct meta_group *former; /* of the file, at a node that has lost it */
    struct rpc_handler copiers[NODES];
    uint64_t slow;    /* the inode whose copies take long */
    uint64_t refused; /* the inode whose copies find no room */
    uint64_t huge;    /* the one that takes all room, */
    bool full;        /* and has done so */
    uint32_t turns;
    uint32_t crashed; /* after so many changes */
    uint32_t copies;  /* that are wanted in the end */
    uint32_t writes;
    uint32_t changes;
    const char *failed;
    int error;
    bool stops;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const struct client_cred reader = {.checked = true, .access = META_READS};

/* The blocks are far apart: some objects have none. */
static uint64_t place_of(uint32_t block)
{
    uint64_t object = (uint64_t)block * OBJECTS / BLOCKS;
    return object * OBJECT_BYTES + (uint64_t)(block * 7 % 50) * BLOCK;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    struct mount *mount = run->now;
    mount->client = cluster_client(&run->cluster, &mount->map);
    if (mount->index == 0)
        CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, true, &mount->file));
    else
        CHECK(
            client_open(mount->client, &root, client_file_ino(run->mounts[0].file), &mount->file));
    run->done = true;
}

static may_yield int write_block(struct mount *mount, uint32_t block, uint8_t stamp)
{
    struct buf *buf = buf_new(BLOCK);
    memset(buf->data, stamp, BLOCK);
    int result = client_write(mount->file, place_of(block), (struct buf_slice){buf, 0, BLOCK});
    buf_put(buf);
    return result;
}

/* 0, or -EBADMSG: the block is not full of these. */
static may_yield int check_block(const struct mount *mount, uint64_t offset, uint8_t stamp)
{
    struct client_data data;
    uint8_t bytes[BLOCK] = {0};
    int result = client_read(mount->file, offset, BLOCK, &data);
    if (result < 0)
        return result;
    client_data_copy(&data, bytes);
    client_data_fini(&data);
    for (uint32_t i = 0; i < BLOCK; i++) {
        if (bytes[i] != stamp)
            return -EBADMSG;
    }
    return 0;
}

static uint64_t whole_at(uint32_t object)
{
    return (uint64_t)(OBJECTS + object) * OBJECT_BYTES;
}

/* A block in an object, or a hole as large as the object. */
static may_yield void turn_over(struct run *run, const struct mount *mount, uint32_t object)
{
    struct client_file *file = mount->file;
    CHECK(check_block(mount, whole_at(object), run->filled[object] ? 'w' : 0));
    struct buf *buf = buf_new(BLOCK);
    memset(buf->data, 'w', BLOCK);
    if (run->filled[object])
        CHECK(client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, whole_at(object),
                               OBJECT_BYTES));
    else
        CHECK(client_write(file, whole_at(object), (struct buf_slice){buf, 0, BLOCK}));
    run->filled[object] = !run->filled[object];
    buf_put(buf);
}

/* Each mount writes its own blocks. */
static void use_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    while (!run->stops && !run->failed) {
        uint32_t block = (run->writes++ * 13 % (BLOCKS / MOUNTS)) * MOUNTS + mount->index;
        uint8_t stamp = (uint8_t)(run->stamps[block] % 250 + 1);
        CHECK(write_block(mount, block, stamp));
        run->stamps[block] = stamp;
        if (mount->index == 0)
            turn_over(run, mount, run->turns++ % WHOLE);
        fiber_sleep(4 * NS_PER_MS);
    }
    mount->ended = true;
}

/* What the other mount has written. */
static void read_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < BLOCKS && !run->failed; i++) {
        if (i % MOUNTS != run->now->index)
            CHECK(check_block(run->now, place_of(i), run->stamps[i]));
    }
    for (uint32_t i = 0; i < WHOLE && run->now->index != 0 && !run->failed; i++)
        CHECK(check_block(run->now, whole_at(i), run->filled[i] ? 'w' : 0));
    run->done = true;
}

/* The numbers of copies change, most of them before the files have moved for the last one. */
static void change_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map = run->mounts[0].map;
    cluster_await_sync(&run->cluster, map);
    while (run->changes < CHANGES && !run->failed) {
        run->changes++;
        run->copies = run->crashes ? 2 + run->changes % 2 : 1 + run->changes % MAP_COPIES_USUAL;
        CHECK(map_client_set_volume(map, 0, MAP_VOLUME_REDUNDANCY,
                                    map_redundancy(1, run->copies - 1),
                                    env_now_ns() + PATIENCE_NS));
        fiber_sleep(run->changes * NS_PER_S);
    }
    while (cluster_has_moves(map_client_view(map)) || !cluster_all_in_sync(&run->cluster, map))
        fiber_sleep(50 * NS_PER_MS);
    run->done = true;
}

static void step(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->now = &run->mounts[mount];
    RUN_ON(run->now->host, fn);
}

static bool has_changed(void *context)
{
    const struct run *run = context;
    return run->changes > run->crashed || run->failed;
}

/* Just after each change, the server dies that moves the file. */
static void change_and_crash(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    run->done = false;
    reactor_spawn(sim_node_reactor(run->mounts[0].host), "change", change_fiber, run);
    while (run->crashed < CHANGES && !run->failed) {
        (void)sim_run_until(sim, has_changed, run, sim_now_ns(sim) + PATIENCE_NS);
        sim_run_for(sim, sim_random_u64(sim) % MOVE_NS);
        uint32_t mover = client_inode_home(run->mounts[0].file->inode)->primary;
        if (mover != 0) {
            cluster_crash(&run->cluster, mover - 1);
            sim_run_for(sim, NS_PER_S / 2);
            cluster_restart(&run->cluster, mover - 1);
        }
        run->crashed++;
    }
    if (!cluster_run_until_set(sim, &run->done, 10 * PATIENCE_NS))
        CHECK(-ERR_TIMED_OUT);
}

static bool have_ended(void *context)
{
    const struct run *run = context;
    return run->mounts[0].ended && run->mounts[1].ended;
}

static void use_and_change(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    for (uint32_t i = 0; i < MOUNTS && !run->failed; i++)
        reactor_spawn(sim_node_reactor(run->mounts[i].host), "use", use_fiber, &run->mounts[i]);
    if (run->crashes)
        change_and_crash(run);
    else
        step(run, 0, change_fiber);
    run->stops = true;
    if (!sim_run_until(sim, have_ended, run, sim_now_ns(sim) + PATIENCE_NS))
        CHECK(-ERR_TIMED_OUT);
    for (uint32_t i = 0; i < MOUNTS; i++)
        step(run, i, read_fiber);
}

/* ---- a blackout after the move --------------------------------------------------------------- */

static may_yield void await_rest(struct run *run)
{
    while (cluster_has_moves(map_client_view(run->now->map)) ||
           !cluster_is_whole(&run->cluster, run->now->map))
        fiber_sleep(50 * NS_PER_MS);
}

static may_yield void set_copies(struct run *run, uint32_t copies)
{
    CHECK(map_client_set_volume(run->now->map, 0, MAP_VOLUME_REDUNDANCY,
                                map_redundancy(1, copies - 1), env_now_ns() + PATIENCE_NS));
}

/* A flush of one copy reaches one node, which may have no copy of the inode. */
static void move_small_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    struct wire_attr attr = {0};
    CHECK(client_release(mount->file));
    CHECK(client_unlink(mount->client, &root, place.dir, place.name));
    set_copies(run, 1);
    await_rest(run);
    CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, true, &mount->file));
    if (!run->failed)
        CHECK(write_block(mount, 1, 's'));
    if (!run->failed)
        CHECK(client_fsync(mount->file));
    set_copies(run, 2);
    while (!run->failed && attr.place.before != 2) {
        fiber_sleep(50 * NS_PER_US);
        CHECK(client_getattr(mount->client, &root, client_file_ino(mount->file), &attr));
    }
    run->done = true;
}

static void read_small_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    CHECK(client_release(mount->file));
    CHECK(client_open(mount->client, &root, client_file_ino(run->mounts[0].file), &mount->file));
    if (!run->failed)
        CHECK(check_block(mount, place_of(1), 's'));
    run->done = true;
}

static void move_and_black_out(struct run *run)
{
    step(run, 0, move_small_fiber);
    cluster_power_cycle(&run->cluster);
    step(run, 1, read_small_fiber);
}

/* ---- files that find no room ----------------------------------------------------------------- */

static may_yield void copy_if_room(void *context, struct rpc_request *request)
{
    struct run *run = context;
    const struct wire_obj_req *body = request->body;
    uint32_t node = 0;
    while (run->cluster.members[node].node->rpc != request->rpc)
        node++;
    if (body->file.ino == run->slow)
        fiber_sleep(MOVE_NS);
    run->full |= body->file.ino == run->huge;
    if (run->full || body->file.ino == run->refused)
        rpc_reply_status(request, -ERR_NO_SPACE);
    else
        run->copiers[node].fn(run->copiers[node].service, request);
}

static may_yield struct wire_attr attr_of(struct run *run, const char *name)
{
    struct wire_attr attr = {0};
    CHECK(
        client_lookup(run->now->client, &root, CFS_ROOT_INO, slice_of(name, strlen(name)), &attr));
    return attr;
}

static void no_room_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    const struct client_setattr huge = {.valid = META_SET_SIZE, .size = 100 * GIB};
    struct wire_attr attr;
    await_rest(run);
    for (uint32_t i = 0; i < 4; i++)
        CHECK(plain_file_make(mount->client, i, 100 * BLOCK));
    run->refused = attr_of(run, "file0").ino;
    run->huge = attr_of(run, "file1").ino;
    CHECK(client_setattr(mount->client, &root, run->huge, &huge, &attr));
    CHECK(client_setattr(mount->client, &root, attr_of(run, "file3").ino, &huge, &attr));
    for (uint32_t i = 0; i < NODES; i++) {
        struct rpc_handler *handler = &run->cluster.members[i].node->rpc->handlers[RPC_OBJ_COPY];
        run->copiers[i] = *handler;
        *handler = (struct rpc_handler){.fn = copy_if_room, .service = run};
    }
    set_copies(run, 3);
    fiber_sleep(2 * PATIENCE_NS);
    EXPECT(attr_of(run, "file2").place.before == 3);
    EXPECT(attr_of(run, "file0").place.before == 2 && run->full);
    EXPECT(attr_of(run, "file3").place.copies == 2); /* it has not begun to move */
    run->refused = run->huge = 0;
    run->full = false;
    while (cluster_has_moves(map_client_view(mount->map)))
        fiber_sleep(50 * NS_PER_MS);
    for (uint32_t i = 0; i < 4; i++)
        CHECK(plain_file_check_start(mount->client, i, 100 * BLOCK));
    run->done = true;
}

/* Q1. Who has the write lease alone asks nobody before he overwrites a block. Each block is written
 * again while later objects are copied. */
static void lone_writer_fiber(void *arg)
{
    struct run *run = arg;
    struct mount lone = *run->now;
    const struct client_place place = {CFS_ROOT_INO, slice_of("lone", 4)};
    CHECK(client_create(lone.client, &root, &place, S_IFREG | 0644, true, &lone.file));
    if (run->failed)
        return;
    run->slow = client_file_ino(lone.file);
    for (uint32_t round = 0;
         (round < 2 || cluster_has_moves(map_client_view(lone.map))) && !run->failed; round++) {
        for (uint32_t i = 0; i < BLOCKS; i++) {
            CHECK(check_block(&lone, place_of(i), (uint8_t)round));
            CHECK(write_block(&lone, i, (uint8_t)(round + 1)));
        }
        if (round == 0)
            set_copies(run, 2);
        fiber_sleep(MOVE_NS);
    }
    CHECK(client_release(lone.file));
    run->done = true;
}

/* ---- a former primary ------------------------------------------------------------------------ */

/* The file's group at its primary. NULL: it has none now. */
static struct meta_group *served(const struct run *run, struct sim_node **ret_node)
{
    const struct map_group *home = client_inode_home(run->mounts[0].file->inode);
    if (home->primary == 0)
        return NULL;
    const struct cluster_member *member = &run->cluster.members[home->primary - 1];
    *ret_node = member->sim_node;
    return group_user(group_find(member->node->host, home->id));
}

static bool has_settled(void *context)
{
    struct run *run = context;
    struct sim_node *node;
    return cluster_is_whole(&run->cluster, run->mounts[0].map) && served(run, &node);
}

static bool is_replaced(void *context)
{
    const struct run *run = context;
    struct sim_node *node;
    const struct meta_group *now = served(run, &node);
    return now && now != run->former && group_epoch(now->group) == group_epoch(run->former->group);
}

static void drain_fiber(void *arg)
{
    struct run *run = arg;
    const struct mount *mount = run->now;
    CHECK(cluster_drain(&run->cluster, mount->map,
                        client_inode_home(mount->file->inode)->primary - 1));
    run->done = true;
}

static may_yield int cut_with(const struct run *run, struct data_order order)
{
    const struct data_truncation all = {.file.ino = UNUSED_INO, .size = BLOCK, .order = order};
    return data_truncate_file(&run->former->service->asker, &all, env_now_ns() + PATIENCE_NS);
}

static may_yield int punch_with(const struct run *run, struct data_order order)
{
    const struct data_request punch = {
        .type = RPC_OBJ_PUNCH, .file.ino = UNUSED_INO, .bytes = BLOCK, .order = order};
    return data_call(&run->former->service->asker, &punch, (struct buf_slice){0},
                     env_now_ns() + PATIENCE_NS);
}

/* Nothing is sent once the group has ceased. What was sent before is refused after a later order,
 * whichever kind that was. */
static may_yield void come_late(struct run *run)
{
    EXPECT(cut_with(run, meta_data_order(run->former)) == -ERR_BUSY);
    const uint64_t first = meta_next_order(run->former);
    CHECK(punch_with(run, (struct data_order){.number = first + 2}));
    EXPECT(cut_with(run, (struct data_order){.number = first + 1}) == -ERR_BUSY);
    CHECK(cut_with(run, (struct data_order){.number = first + 4}));
    EXPECT(punch_with(run, (struct data_order){.number = first + 3}) == -ERR_BUSY);
    CHECK(punch_with(run, (struct data_order){.number = first + 5}));
}

/* As a step would that has waited all the time. The former primary has given more numbers. */
static void go_on_fiber(void *arg)
{
    struct run *run = arg;
    struct sim_node *node;
    struct meta_group *next = served(run, &node);
    EXPECT(run->former->dead);
    run->former->order = next->order + 1;
    EXPECT(meta_next_order(run->former) < meta_next_order(next));
    come_late(run);
    meta_group_put(run->former);
    run->done = true;
}

static int await(struct run *run, bool (*is_so)(void *context))
{
    struct sim *sim = run->cluster.sim;
    return sim_run_until(sim, is_so, run, sim_now_ns(sim) + 3 * PATIENCE_NS) ? 0 : -ERR_TIMED_OUT;
}

static void replace_primary(struct run *run)
{
    struct sim_node *node;
    CHECK(await(run, has_settled));
    if (run->failed)
        return;
    run->former = meta_group_get(served(run, &node));
    step(run, 0, drain_fiber);
    CHECK(await(run, is_replaced));
    RUN_ON(node, go_on_fiber);
}

/* ---- deleting while groups are away ---------------------------------------------------------- */

static struct client_place nth_place(const struct run *run, uint32_t volume, uint32_t index,
                                     char name[16])
{
    const int bytes = snprintf(name, 16, "f%u", index);
    return (struct client_place){run->volumes[volume], slice_of(name, (size_t)bytes)};
}

/* Files that reach so far may have objects in all groups. */
static void make_many_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    const struct client_place place = {CFS_ROOT_INO, slice_of("one", 3)};
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = 1ull << 40};
    struct wire_attr attr = {0};
    char name[16];
    mount->client = cluster_client(&run->cluster, &mount->map);
    CHECK(new_volume(mount->client, &place, 0755, &attr));
    run->volumes[0] = CFS_ROOT_INO;
    run->volumes[1] = attr.ino;
    CHECK(map_client_set_volume(mount->map, 1, MAP_VOLUME_REDUNDANCY, map_redundancy(1, 0),
                                env_now_ns() + PATIENCE_NS));
    await_rest(run);
    for (uint32_t i = 0; i < 2 * DELETED && !run->failed; i++) {
        const struct client_place file = nth_place(run, i % 2, i / 2, name);
        CHECK(client_create(mount->client, &root, &file, S_IFREG | 0644, true, &mount->file));
        if (run->failed)
            break;
        CHECK(write_block(mount, 1, 'd'));
        CHECK(client_setattr(mount->client, &root, client_file_ino(mount->file), &set, &attr));
        CHECK(client_release(mount->file));
    }
    run->done = true;
}

static may_yield uint64_t inodes_of(struct run *run, uint32_t volume)
{
    const struct quota_id whose = {volume, QUOTA_VOLUME, 0, 0};
    struct client_quota quota = {0};
    CHECK(client_quota_get(run->now->client, &root, &whose, 0, &quota));
    return quota.has.inodes;
}

/* Those with one copy come first, and have to wait. They hold up no others. */
static void delete_many_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    for (uint32_t i = 0; i < 2 * DELETED; i++) {
        const struct client_place file = nth_place(run, i < DELETED, i % DELETED, name);
        CHECK(client_unlink(run->now->client, &root, file.dir, file.name));
    }
    fiber_sleep(3 * NS_PER_S);
    EXPECT(inodes_of(run, 0) == 1);
    EXPECT(inodes_of(run, 1) == 1 + DELETED);
    run->done = true;
}

/* The index of a node that has a group with one copy. */
static uint32_t keeper_of_one(const struct run *run)
{
    const struct file_id file = {.ino = CFS_ROOT_INO, .copies = 1};
    return map_view_of_object(map_client_view(run->now->map), file, 0)->primary - 1;
}

static bool delete_while_away(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    cluster_start_wide(&run->cluster, seed, NODES, 2, 1);
    run->mounts[0].host = sim_node_new(run->cluster.sim, "10.0.0.100");
    step(run, 0, make_many_fiber);
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    const uint32_t victim = run->failed ? 0 : keeper_of_one(run);
    cluster_crash(&run->cluster, victim);
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    step(run, 0, delete_many_fiber);
    cluster_restart(&run->cluster, victim);
    sim_run_for(run->cluster.sim, 2 * PATIENCE_NS);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0);
    EXPECT(counts.orphans == 0 && counts.data_bytes == 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

/* ---- a new primary that waits for its rows --------------------------------------------------- */

static void snapshot_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("shot", 4)};
    uint32_t silent;
    await_rest(run);
    CHECK(write_block(run->now, 1, 'c'));
    CHECK(client_fsync(run->now->file));
    run->copies = attr_of(run, "file").place.before;
    CHECK(client_snapshot(run->now->client, &root, &place, true, &silent));
    run->done = true;
}

/* One map follows the other for a while. The death of a leader may refuse some. */
static void move_cold_fiber(void *arg)
{
    struct run *run = arg;
    const uint64_t end_ns = env_now_ns() + NS_PER_S / 4;
    set_copies(run, run->copies == 3 ? 2 : 3);
    for (uint64_t i = 0; env_now_ns() < end_ns; i++) {
        if (map_client_set_volume(run->now->map, 0, MAP_VOLUME_DEDUP, i % 2, end_ns) < 0)
            fiber_sleep(NS_PER_MS);
    }
    run->done = true;
}

static void read_snapshot_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("shot", 4)};
    struct mount past = *run->now;
    struct wire_attr attr = {0};
    uint32_t silent;
    await_rest(run);
    CHECK(client_walk(past.client, &root, "/.snapshots/shot/file", true, &attr));
    CHECK(client_open(past.client, &reader, attr.ino, &past.file));
    if (run->failed)
        return;
    CHECK(check_block(&past, place_of(1), 'c'));
    EXPECT(attr.place.copies == run->copies && attr.place.before == run->copies);
    CHECK(client_release(past.file));
    CHECK(client_snapshot(past.client, &root, &place, false, &silent));
    run->done = true;
}

static bool move_while_loading(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->mounts[0].host = sim_node_new(run->cluster.sim, "10.0.0.100");
    step(run, 0, open_fiber);
    for (uint32_t i = 0; i < COLD_STARTS && !run->failed; i++) {
        step(run, 0, snapshot_fiber);
        const uint32_t victim = client_inode_home(run->now->file->inode)->primary - 1;
        cluster_set_misses(&run->cluster, 1000000);
        cluster_crash(&run->cluster, victim);
        step(run, 0, move_cold_fiber);
        cluster_set_misses(&run->cluster, 0);
        cluster_restart(&run->cluster, victim);
        step(run, 0, read_snapshot_fiber);
    }
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    if (!move_while_loading(seed))
        return false;
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    uint64_t blocks = BLOCKS;
    run->crashes = seed % 2 == 0;
    cluster_start(&run->cluster, seed, NODES, 2);
    static const char *const hosts[MOUNTS] = {"10.0.0.100", "10.0.0.101"};
    for (uint32_t i = 0; i < MOUNTS; i++)
        run->mounts[i] = (struct mount){
            .run = run, .index = i, .host = sim_node_new(run->cluster.sim, hosts[i])};
    for (uint32_t i = 0; i < MOUNTS; i++)
        step(run, i, open_fiber);
    use_and_change(run);
    sim_run_for(run->cluster.sim, 15 * NS_PER_S); /* what is left of the moves goes */
    if (cluster_fsck(&run->cluster, true, &counts) > 0 && !run->failed)
        run->failed = "the offline check finds something";
    for (uint32_t i = 0; i < WHOLE; i++)
        blocks += run->filled[i];
    if (counts.data_bytes != blocks * BLOCK && !run->failed)
        run->failed = "holes do not stay holes";
    for (uint32_t i = 0; i < BLACKOUTS && !run->failed; i++)
        move_and_black_out(run);
    step(run, 0, no_room_fiber);
    step(run, 0, lone_writer_fiber);
    replace_primary(run);
    printf("%u changes, %u writes\n", run->changes, run->writes);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed && (seed % 2 == 0 || delete_while_away(seed));
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
