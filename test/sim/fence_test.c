/* SPDX-License-Identifier: MIT */
/* Goal: once a mount is fenced, nothing that it has sent before takes effect any more, and its
 * programs get true answers (map/fence.c).
 * Method: the primary of an object cannot reach its other copy, so a first write stays in its log
 * and many more wait for the lock. They lean on a grant. The mount is cut off, sends still more,
 * and is fenced. From then on another mount sees one state of the block, and its own write stays. A
 * plain write of the first mount, under way all the time, ends and is there. The primary
 * dies before the fence, or after it, or not at all; the mount comes back soon or late.
 * Then it is fenced again, idle, and comes back when the map has forgotten that: it has to know.
 * Another mount is fenced while a server cuts a file for it: the file has its size and its
 * bytes, or neither. A third one has made a hole, and not told the time of it,
 * when others set the file's time: that stays. Arguments: seeds. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/errors.h"
#include "client/client_internal.h"
#include "cluster.h"
#include "format/split.h"
#include "group/group_internal.h"
#include "node/node_internal.h"

enum {
    NODES = 3,
    WRITES = 150,
    OBJECTS = 64,
    BLOCK = 4096,

    LATER = 200,
    PLAIN = 201
};
#define FORGOTTEN_NS (70 * NS_PER_S)
#define SLOW_NS      (50 * NS_PER_MS)
#define OLD_TIME_NS  (1000 * NS_PER_S) /* as of a file from an archive */
enum death { NOBODY_DIES, DIES_BEFORE, DIES_AFTER, DEATHS };

struct run {
    struct cluster cluster;
    struct sim_node *host; /* of the mount that is fenced */
    struct client *client;
    struct client *other;
    struct map_client *map;
    struct map_client *other_map;
    struct client_file *file;
    struct client_file *other_file;
    struct map_client *asks; /* for the fence: a server's */
    uint64_t version;        /* by which the grant was asked for */
    uint32_t index;          /* of the object */
    uint32_t primary;        /* members of its group, from 0 */
    uint32_t member;
    uint32_t group;
    uint64_t logged; /* its last record before the fence; 0: that is not looked at */
    uint32_t started;
    uint32_t ended;
    uint32_t revoked;
    uint32_t plain_ended;
    uint8_t seen; /* in the block */
    uint64_t size;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static struct buf *filled(uint8_t stamp, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    memset(buf->data, stamp, bytes);
    return buf;
}

/* An object whose copies are not where the map leader is, so that the two can lose each other. */
static bool object_find(struct run *run)
{
    const struct map_view *view = map_client_view(run->map);
    uint64_t ino = client_file_ino(run->file);
    for (run->index = 1; run->index < OBJECTS; run->index++) {
        const struct map_group *group =
            map_view_of_object(view, (struct file_id){.ino = ino}, run->index);
        bool is_apart = true;
        for (uint32_t i = 0; i < group->member_count; i++) {
            is_apart = is_apart && !cluster_is_leader(run->map, group->members[i].node);
            if (group->members[i].node != group->primary)
                run->member = group->members[i].node - 1U;
        }
        run->primary = group->primary - 1;
        run->group = group->id;
        if (is_apart)
            return true;
    }
    return false;
}

/* A file whose inode is where the map leader is: it reaches all copies of all objects. Files are
 * where their directory is. */
static may_yield void file_make(struct run *run)
{
    const struct map_view *view = map_client_view(run->map);
    for (char name = 'a'; !run->failed; name++) {
        struct client_place place = {CFS_ROOT_INO, slice_of(&name, 1)};
        struct wire_attr dir;
        CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &dir));
        if (run->failed || !cluster_is_leader(run->map, map_view_of_ino(view, dir.ino)->primary))
            continue;
        place.dir = dir.ino;
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &run->file));
        break;
    }
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    struct buf *buf = filled(0, BLOCK);
    run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    file_make(run);
    CHECK(client_write(run->file, (uint64_t)OBJECTS * OBJECT_BYTES,
                       (struct buf_slice){buf, 0, BLOCK}));
    buf_put(buf);
    run->version = map_client_acting_version(run->map);
    CHECK(object_find(run) ? 0 : -ENOENT);
    run->done = true;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    run->other = cluster_client(&run->cluster, &run->other_map);
    CHECK(client_open(run->other, &root, client_file_ino(run->file), &run->other_file));
    run->done = true;
}

/* ---- the mount that is fenced ---------------------------------------------------------------- */

/* As a mount ships what it holds under a grant. */
static void leaning_fiber(void *arg)
{
    struct run *run = arg;
    uint32_t number = ++run->started;
    uint32_t crcs[SPLIT_CRCS_MAX];
    struct buf *buf = filled((uint8_t)number, BLOCK);
    uint32_t count = split_checksums(0, buf->data, BLOCK, crcs);
    struct wire_obj_req req = {
        .session = run->client->session,
        .slot = 1000 + number,
        .slot_seq = 1,
        .file.ino = client_file_ino(run->file),
        .index = run->index,
        .bytes = BLOCK,
        .cap = run->file->inode->writes,
    };
    struct map_ask ask = {
        .type = RPC_OBJ_WRITE,
        .route = MAP_ROUTE_OBJECT,
        .file = req.file,
        .index = req.index,
        .body = &req,
        .tail = {slice_of(crcs, count * sizeof crcs[0])},
        .payload = {buf, 0, BLOCK},
        .leans_on = run->version,
        .retry_flags = &req.flags,
        .retry_flag = OBJ_RETRY,
    };
    int result = map_ask(&run->client->asker, &ask);
    map_ask_fini(&ask);
    buf_put(buf);
    run->revoked += result == -ERR_REVOKED;
    CHECK(result == -ERR_REVOKED ? 0 : result);
    run->ended++;
}

static void plain_fiber(void *arg)
{
    struct run *run = arg;
    struct buf *buf = filled(PLAIN, BLOCK);
    uint64_t offset = (uint64_t)run->index * OBJECT_BYTES + BLOCK;
    CHECK(client_write(run->file, offset, (struct buf_slice){buf, 0, BLOCK}));
    buf_put(buf);
    run->plain_ended++;
}

static void start(struct run *run, fiber_fn fn, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        reactor_spawn(sim_node_reactor(run->host), "write", fn, run);
}

/* ---- the others ------------------------------------------------------------------------------ */

/* F3. The first write is in the log of the object's primary. Reads would wait for it, so they do
 * not show whether the fence has. */
static bool is_settled(const struct run *run)
{
    const struct cluster_member *primary = &run->cluster.members[run->primary];
    const struct group *group = run->logged ? group_find(primary->node->host, run->group) : NULL;
    return !group || group->role != ROLE_PRIMARY || group->applied_seq >= run->logged;
}

static void fence_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(map_client_fence(run->asks, run->client->session, env_now_ns() + 30 * NS_PER_S));
    EXPECT(is_settled(run));
    run->logged = 0;
    run->done = true;
}

/* The first byte of the block; -EBADMSG: its bytes differ. */
static int read_block(struct run *run, struct client_file *file, uint64_t offset)
{
    struct client_data data = {0};
    uint8_t bytes[BLOCK] = {0};
    int result = client_read(file, offset, BLOCK, &data);
    if (result == 0 && data.bytes > 0)
        client_data_copy(&data, bytes);
    client_data_fini(&data);
    for (uint32_t i = 1; i < BLOCK && result == 0; i++)
        result = bytes[i] == bytes[0] ? 0 : -EBADMSG;
    run->seen = bytes[0];
    return result;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(read_block(run, run->other_file, (uint64_t)run->index * OBJECT_BYTES));
    run->done = true;
}

static void write_fiber(void *arg)
{
    struct run *run = arg;
    struct buf *buf = filled(LATER, BLOCK);
    uint64_t offset = (uint64_t)run->index * OBJECT_BYTES;
    CHECK(client_write(run->other_file, offset, (struct buf_slice){buf, 0, BLOCK}));
    buf_put(buf);
    run->done = true;
}

static void whole_fiber(void *arg)
{
    struct run *run = arg;
    cluster_await_sync(&run->cluster, run->other_map);
    run->done = true;
}

static void compare_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(read_block(run, run->other_file, (uint64_t)run->index * OBJECT_BYTES + BLOCK));
    CHECK(run->seen == PLAIN ? 0 : -EBADMSG);
    run->done = true;
}

/* ---- */

static void step(struct run *run, struct sim_node *host, fiber_fn fn)
{
    if (!run->failed && !cluster_run_fiber(&run->cluster, host, fn, run, &run->done)) {
        run->failed = "a step does not end";
        run->error = -ERR_TIMED_OUT;
    }
}

static void expect_block(struct run *run, struct sim_node *host, uint8_t stamp, const char *why)
{
    step(run, host, read_fiber);
    if (run->seen != stamp && !run->failed) {
        run->failed = why;
        run->error = -EBADMSG;
    }
}

static void set_slow(const struct run *run, bool on)
{
    struct sim_net_config config = *sim_net_config(run->cluster.sim);
    config.slow_ppm = on ? 1000000 : 0;
    config.slow_ns = SLOW_NS;
    sim_net_configure(run->cluster.sim, &config);
}

/* The copies of the object lose each other until the primary goes on alone, or find each other
 * before that: then the writes that wait for the lock go on in the same epoch, one after the other,
 * on a slow network: that takes longer than the fence. */
static void fence(struct run *run, bool heals)
{
    struct cluster *cluster = &run->cluster;
    struct cluster_member *asks = &cluster->members[NODES - run->primary - run->member];
    const uint64_t end_ns = sim_now_ns(cluster->sim) + 60 * NS_PER_S;
    run->asks = asks->node->map;
    run->done = false;
    reactor_spawn(sim_node_reactor(asks->sim_node), "fence", fence_fiber, run);
    if (!cluster_run_until_set(cluster->sim, &run->done, NS_PER_S) && heals) {
        sim_partition(cluster->members[run->primary].sim_node,
                      cluster->members[run->member].sim_node, false);
        set_slow(run, true);
    }
    if (!cluster_run_until_set(cluster->sim, &run->done, end_ns - sim_now_ns(cluster->sim)))
        CHECK(-ERR_TIMED_OUT);
}

static void fence_and_compare(struct run *run, struct sim_node *other, enum death death, bool heals)
{
    struct cluster *cluster = &run->cluster;
    struct sim *sim = cluster->sim;
    struct sim_node *primary = cluster->members[run->primary].sim_node;
    sim_partition(primary, cluster->members[run->member].sim_node, true);
    start(run, leaning_fiber, WRITES / 2);
    start(run, plain_fiber, 1);
    sim_run_for(sim, 5 * NS_PER_MS);
    sim_run_for(sim, sim_random_u64(sim) % (2 * NS_PER_MS));
    sim_isolate(run->host, true);
    start(run, leaning_fiber, WRITES / 2); /* they arrive when the mount is back, or never */
    sim_run_for(sim, 50 * NS_PER_MS);
    if (death == DIES_BEFORE)
        cluster_crash(cluster, run->primary);
    else
        run->logged = group_last(group_find(cluster->members[run->primary].node->host, run->group));
    fence(run, heals);
    step(run, other, read_fiber);
    set_slow(run, false);
    uint8_t seen = run->seen;
    sim_run_for(sim, heals ? 500 * NS_PER_MS : 3 * NS_PER_S);
    expect_block(run, other, seen, "a write lands after the fence");
    sim_partition(primary, cluster->members[run->member].sim_node, false);
    if (death == DIES_AFTER) {
        step(run, other, whole_fiber);
        cluster_crash(cluster, run->primary);
    }
    if (death != NOBODY_DIES)
        cluster_restart(cluster, run->primary);
    step(run, other, write_fiber);
    sim_run_for(sim, sim_random_u64(sim) % (4 * NS_PER_S));
    expect_block(run, other, LATER, "a write lands over a later one");
    sim_isolate(run->host, false);
    for (uint32_t i = 0; i < 60 && (run->ended < WRITES || run->plain_ended < 1); i++)
        sim_run_for(sim, NS_PER_S);
    CHECK(run->ended == WRITES && run->plain_ended == 1 ? 0 : -ERR_TIMED_OUT);
    expect_block(run, other, LATER, "a write lands when the mount is back");
    step(run, other, compare_fiber);
}

static void fence_forgotten(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    uint64_t told = map_client_void_version(run->map);
    CHECK(told > run->version ? 0 : -EBADMSG);
    sim_isolate(run->host, true);
    fence(run, false);
    sim_run_for(sim, FORGOTTEN_NS);
    const struct map_view *view = map_client_view(run->asks);
    CHECK(view->header->fence_count == 0 ? 0 : -EBADMSG);
    sim_isolate(run->host, false);
    sim_run_for(sim, 10 * NS_PER_S);
    CHECK(map_client_void_version(run->map) > told ? 0 : -EBADMSG);
}

/* ---- a file that is being cut ---------------------------------------------------------------- */

static void fill_fiber(void *arg)
{
    struct run *run = arg;
    struct buf *buf = filled(PLAIN, BLOCK);
    uint64_t offset = (uint64_t)run->index * OBJECT_BYTES;
    CHECK(client_write(run->file, offset, (struct buf_slice){buf, 0, BLOCK}));
    buf_put(buf);
    run->done = true;
}

static void truncate_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    const struct client_setattr set = {.valid = META_SET_SIZE,
                                       .size = (uint64_t)run->index * OBJECT_BYTES};
    CHECK(client_setattr(run->client, &root, client_file_ino(run->file), &set, &attr));
    run->plain_ended++;
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    CHECK(client_getattr(run->other, &root, client_file_ino(run->file), &attr));
    run->size = attr.size;
    read_fiber(run);
}

static void cut_and_compare(struct run *run, struct sim_node *other, bool heals)
{
    struct sim *sim = run->cluster.sim;
    step(run, run->host, fill_fiber);
    sim_partition(run->cluster.members[run->primary].sim_node,
                  run->cluster.members[run->member].sim_node, true);
    start(run, truncate_fiber, 1);
    sim_run_for(sim, 20 * NS_PER_MS);
    sim_isolate(run->host, true);
    fence(run, heals);
    set_slow(run, false);
    step(run, other, look_fiber);
    uint64_t size = run->size, whole = (uint64_t)OBJECTS * OBJECT_BYTES + BLOCK;
    uint8_t seen = run->seen;
    CHECK(size == whole && seen != PLAIN ? -EBADMSG : 0);
    if (heals) /* the server can go on now, if it did not before */
        sim_partition(run->cluster.members[run->primary].sim_node,
                      run->cluster.members[run->member].sim_node, false);
    sim_run_for(sim, 4 * NS_PER_S);
    step(run, other, look_fiber);
    CHECK(run->size == size && run->seen == seen ? 0 : -EBADMSG);
    sim_partition(run->cluster.members[run->primary].sim_node,
                  run->cluster.members[run->member].sim_node, false);
    sim_isolate(run->host, false);
    sim_run_for(sim, 30 * NS_PER_S);
    CHECK(run->plain_ended == 1 ? 0 : -ERR_TIMED_OUT);
    step(run, other, look_fiber);
    CHECK(run->size == (uint64_t)run->index * OBJECT_BYTES ? 0 : -EBADMSG);
}

/* ---- a time that is told late ---------------------------------------------------------------- */

static void punch_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(client_fallocate(run->file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                           (uint64_t)run->index * OBJECT_BYTES, BLOCK));
    run->done = true;
}

static void set_time_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    const struct client_setattr set = {.valid = META_SET_MTIME, .mtime = {OLD_TIME_NS}};
    CHECK(client_setattr(run->other, &root, client_file_ino(run->file), &set, &attr));
    run->done = true;
}

static void look_at_time_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    CHECK(client_getattr(run->other, &root, client_file_ino(run->file), &attr));
    CHECK(attr.mtime.ns == OLD_TIME_NS ? 0 : -EBADMSG);
    run->done = true;
}

static void write_and_set_time(struct run *run, struct sim_node *other, bool heals)
{
    (void)heals;
    struct sim *sim = run->cluster.sim;
    step(run, run->host, punch_fiber);
    CHECK(run->file->inode->mtime_lazy.ns ? 0 : -EBADMSG); /* else the test tells nothing */
    sim_isolate(run->host, true);
    step(run, other, set_time_fiber);
    sim_isolate(run->host, false);
    sim_run_for(sim, 10 * NS_PER_S);
    step(run, other, look_at_time_fiber);
}

/* ---- */

typedef void (*scene_fn)(struct run *run, struct sim_node *other, bool heals);

static bool scene(const char *name, scene_fn play, uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    struct sim_node *other = sim_node_new(run->cluster.sim, "10.0.0.101");
    step(run, run->host, make_fiber);
    step(run, other, open_fiber);
    if (!run->failed)
        play(run, other, seed % 2);
    bool passed = !run->failed;
    printf("%s seed %llu %s: %s %s\n", passed ? "ok" : "FAILED", (unsigned long long)seed, name,
           run->failed ? run->failed : "nothing failed", run->failed ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

static bool writes(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    struct sim_node *other = sim_node_new(run->cluster.sim, "10.0.0.101");
    step(run, run->host, make_fiber);
    step(run, other, open_fiber);
    enum death death = (enum death)(seed % DEATHS);
    bool heals = seed / DEATHS % 2 == 0;
    if (!run->failed)
        fence_and_compare(run, other, death, heals);
    if (!run->failed)
        fence_forgotten(run);
    bool passed = !run->failed && run->revoked >= WRITES / 2;
    printf("%s seed %llu death %d heals %d: %u of %u writes revoked, %s%s%s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, (int)death, heals, run->revoked,
           run->ended, run->failed ? run->failed : "nothing failed", run->failed ? ": " : "",
           run->failed ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    bool passed = writes(seed);
    passed = scene("truncation", cut_and_compare, seed) && passed;
    return scene("time", write_and_set_time, seed) && passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 12, run_seed);
}
