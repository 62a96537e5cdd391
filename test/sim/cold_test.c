/* SPDX-License-Identifier: MIT */
/* Goal: what happens while a server waits for a row does no harm.
 * Method: every read of a row waits, as with a cold cache. Scenes:
 * - Rows change while they are read. The reader gets the present ones (group_get).
 * - Of two requests of a mount, one finds a writer. The other gets no void lease (E11 in lease.c).
 * - A snapshot is removed while its files are read. A read has the bytes, or says ESTALE.
 * - A void snapshot begins while a file changes. The good one keeps the file (V5 in meta/past.c).
 * - Of two requests for one directory, one fails. The mount keeps it (G8 in meta/delegation.c).
 * - Two directories are moved into each other, while the root's group forgets locks as in a
 *   failover. One move succeeds (T3 and T9 in meta/txn.c).
 * - A primary loses its group while programs create files. All of them succeed.
 * Without misses, a snapshot lists a directory in which most names are newer (LIST_ROWS).
 * In a cluster of its own, a read fails: both copies of a tree node are bad. The server stops, but
 * only when the others can do without it (ADR-0009).
 * Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/errors.h"
#include "client/client_volume.h"
#include "cluster.h"
#include "group/group_internal.h"
#include "meta/delegation.h"
#include "meta/key.h"
#include "meta/participant.h"
#include "meta/txn.h"
#include "node/node_internal.h"
#include "store/store_internal.h"

enum { NODES = 3, COPIES = 2, BLOCK = 4096, BLOCKS = 64, REMOVALS = 6, FILES = 60, CREATORS = 8 };
enum { OLD_NAMES = 600, NEW_NAMES = 3300 };
enum { ALWAYS = 1000000, ROWS = 4, WALKS = 50, CROSSINGS = 80, SHARED = 6 };
#define CHANGE_NS (20 * NS_PER_MS) /* about as long as a change takes here */

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct client *looker; /* a second mount */
    uint64_t inos[FILES];
    uint64_t shared; /* the inode at which it looks */
    struct snapshot_id void_id;
    uint32_t version;            /* of all rows */
    uint32_t stale;              /* reads */
    int looked;                  /* the result of the last lookup */
    uint64_t above[2], below[2]; /* directories */
    uint32_t movers, moves;      /* that have begun, and succeeded */
    uint32_t old_names;
    uint32_t created;
    uint32_t fibers;
    const char *failed;
    int error;
    bool stops;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const struct client_cred reader = {.checked = true, .access = META_READS};

static struct client_place nth_place(uint32_t number, char name[16])
{
    const int bytes = snprintf(name, 16, "f%u", number);
    return (struct client_place){CFS_ROOT_INO, slice_of(name, (size_t)bytes)};
}

static may_yield void snapshot(struct run *run, bool take)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of("s", 1)};
    uint32_t silent;
    CHECK(client_snapshot(run->client, &root, &place, take, &silent));
}

static may_yield void await_whole(struct run *run)
{
    while (!cluster_is_whole(&run->cluster, run->map))
        fiber_sleep(50 * NS_PER_MS);
}

static may_yield void await_fibers(const struct run *run)
{
    while (run->fibers > 0)
        fiber_sleep(NS_PER_MS);
}

/* The primary of the root's group. */
static struct cluster_member *server_of(struct run *run)
{
    const struct map_group *home = map_view_of_ino(map_client_view(run->map), CFS_ROOT_INO);
    return &run->cluster.members[home->primary - 1];
}

static struct meta_group *served(struct run *run)
{
    const struct map_group *home = map_view_of_ino(map_client_view(run->map), CFS_ROOT_INO);
    return group_user(group_find(server_of(run)->node->host, home->id));
}

static void prepare_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    char name[16];
    run->client = cluster_client(&run->cluster, &run->map);
    await_whole(run);
    for (uint32_t i = 0; i < FILES; i++) {
        const struct client_place place = nth_place(i, name);
        CHECK(client_mknod(run->client, &root, &place, S_IFREG | 0644, 0, &attr));
        run->inos[i] = attr.ino;
    }
    run->done = true;
}

/* ---- rows change while they are read --------------------------------------------------------- */

/* The rows belong to no inode. */
static struct slice row_key(struct run *run, uint32_t row, struct meta_key *key)
{
    key_of_ino(key, served(run)->id, META_TABLE_INLINE, 1 + CFS_ROOT_INO + row);
    return key_slice(key);
}

static void rewrite_fiber(void *arg)
{
    struct run *run = arg;
    while (!run->stops) {
        const uint32_t next = run->version + 1;
        struct store_batch batch;
        struct meta_key key;
        uint64_t seq;
        store_batch_init(&batch);
        for (uint32_t i = 0; i < ROWS; i++)
            store_batch_put(&batch, row_key(run, i, &key), slice_of(&next, sizeof next));
        CHECK(meta_append(served(run), &batch, &seq));
        run->version = next;
        store_batch_fini(&batch);
        fiber_sleep(3 * NS_PER_MS);
    }
    run->fibers--;
}

static void walk_fiber(void *arg)
{
    struct run *run = arg;
    struct group *group = served(run)->group;
    struct group_iter *iter = group_iter_new(group);
    struct meta_key from, end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    uint32_t rows = 0, version = 0;
    cluster_set_misses(&run->cluster, ALWAYS);
    run->fibers++;
    fiber_spawn("rewrite", rewrite_fiber, run);
    while (run->version == 0)
        fiber_yield();
    for (uint32_t i = 0; i < WALKS; i++) {
        group_iter_seek(iter, row_key(run, 0, &from));
        for (; group_iter_next(iter, row_key(run, ROWS, &end), &key, &value, &seen_seq) == 1;
             rows++)
            EXPECT(slice_equal(value, slice_of(&run->version, sizeof run->version)));
        CHECK(group_get(group, key_slice(&from), &version, sizeof version, &seen_seq));
        EXPECT(version == run->version);
    }
    EXPECT(rows == WALKS * ROWS);
    group_iter_free(iter);
    run->stops = true;
    await_fibers(run);
    cluster_set_misses(&run->cluster, 0);
    run->done = true;
}

/* ---- two requests share a lease -------------------------------------------------------------- */

static bool looker_has_lease(struct run *run)
{
    const struct lease_item item = {.ino = run->shared};
    return lease_held(&served(run)->service->leases, &item, client_session(run->looker),
                      env_now_ns());
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    CHECK(client_getattr(run->looker, &root, run->shared, &attr));
    EXPECT(attr.size == BLOCKS * BLOCK);
    EXPECT(!(attr.flags & ATTR_LEASED) || looker_has_lease(run));
    run->fibers--;
}

/* The first request has its lease, and waits for the row. The second one overtakes it. */
static may_yield void look_twice(struct run *run)
{
    cluster_set_misses(&run->cluster, ALWAYS);
    run->fibers = 2;
    fiber_spawn("look", look_fiber, run);
    while (run->fibers == 2 && !looker_has_lease(run))
        fiber_sleep(10 * NS_PER_US);
    cluster_set_misses(&run->cluster, 0);
    look_fiber(run);
    await_fibers(run);
}

static void share_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client_file *file = NULL;
    struct wire_attr attr;
    struct buf *buf = buf_new(BLOCK);
    memset(buf->data, 'x', BLOCK);
    run->looker = cluster_client(&run->cluster, &map);
    CHECK(client_getattr(run->looker, &root, CFS_ROOT_INO, &attr)); /* S1 in meta/stranger.c */
    for (uint32_t i = 1; i <= SHARED && !run->failed; i++) {
        run->shared = run->inos[i];
        CHECK(client_open(run->client, &root, run->shared, &file));
        CHECK(client_write(file, (BLOCKS - 1) * BLOCK, (struct buf_slice){buf, 0, BLOCK}));
        CHECK(client_fsync(file));
        look_twice(run);
        CHECK(client_release(file));
    }
    buf_put(buf);
    run->done = true;
}

/* ---- a snapshot is removed ------------------------------------------------------------------- */

/* Each block is a row of its own, so a read of all takes long. */
static may_yield void write_blocks(struct run *run, struct client_file *file)
{
    struct buf *buf = buf_new(BLOCK);
    memset(buf->data, 'x', BLOCK);
    for (uint64_t i = 0; i < BLOCKS; i++) {
        CHECK(client_write(file, i * BLOCK, (struct buf_slice){buf, 0, BLOCK}));
        CHECK(client_fsync(file));
    }
    buf_put(buf);
}

static void read_past_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file = NULL;
    struct wire_attr attr = {0};
    struct client_data data;
    uint8_t *bytes = malloc(BLOCKS * BLOCK);
    int result = client_walk(run->client, &root, "/.snapshots/s/f0", true, &attr);
    if (result == 0)
        result = client_open(run->client, &reader, attr.ino, &file);
    while (result >= 0 && !run->failed &&
           (result = client_read(file, 0, BLOCKS * BLOCK, &data)) >= 0) {
        client_data_copy(&data, bytes);
        EXPECT(data.bytes == BLOCKS * BLOCK && !memchr(bytes, 0, data.bytes));
        client_data_fini(&data);
    }
    run->stale += result == -ESTALE;
    if (file)
        (void)client_release(file);
    free(bytes);
    run->fibers--;
}

static void remove_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    const struct client_setattr empty = {.valid = META_SET_SIZE};
    struct wire_attr attr;
    CHECK(client_open(run->client, &root, run->inos[0], &file));
    for (uint32_t i = 0; i < REMOVALS && !run->failed; i++) {
        write_blocks(run, file);
        snapshot(run, true);
        CHECK(client_setattr(run->client, &root, run->inos[0], &empty, &attr));
        cluster_set_misses(&run->cluster, ALWAYS);
        run->fibers++;
        fiber_spawn("read", read_past_fiber, run);
        fiber_sleep(NS_PER_S / 2 + sim_random_u64(run->cluster.sim) % (NS_PER_S / 4));
        cluster_set_misses(&run->cluster, 0); /* the sweep overtakes the read that waits */
        snapshot(run, false);
        await_fibers(run);
    }
    EXPECT(run->stale == REMOVALS);
    if (!run->failed)
        CHECK(client_release(file));
    run->done = true;
}

/* ---- a void snapshot ------------------------------------------------------------------------- */

/* On the primary: what a MARK does that comes after its hold has run out, and then a FORGET. */
static void void_fiber(void *arg)
{
    struct run *run = arg;
    const struct snapshot_id id = run->void_id;
    fiber_sleep(sim_random_u64(run->cluster.sim) % CHANGE_NS);
    snapshots_add(&served(run)->snapshots, id);
    while (!run->stops)
        fiber_sleep(NS_PER_MS);
    snapshots_remove(&served(run)->snapshots, id);
    run->fibers--;
}

static void change_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    char path[32];
    snapshot(run, true);
    cluster_set_misses(&run->cluster, ALWAYS);
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        run->void_id.number = 1000 + i;
        run->stops = false;
        run->fibers++;
        reactor_spawn(sim_node_reactor(server_of(run)->sim_node), "void", void_fiber, run);
        for (uint32_t mode = 0600; mode <= 0601; mode++) {
            const struct client_setattr set = {.valid = META_SET_MODE, .mode = mode};
            CHECK(client_setattr(run->client, &root, run->inos[i], &set, &attr));
        }
        run->stops = true;
        await_fibers(run);
        (void)snprintf(path, sizeof path, "/.snapshots/s/f%u", i);
        CHECK(client_walk(run->client, &root, path, true, &attr));
        EXPECT(attr.mode == (S_IFREG | 0644));
    }
    run->done = true;
}

/* ---- two requests for a directory ------------------------------------------------------------ */

static void delegate_fiber(void *arg)
{
    struct run *run = arg;
    struct meta_group *mg = served(run);
    const uint64_t dir = META_INO_DIR | 77;
    const struct wire_meta_req first = {.session = 7, .change = 1};
    const struct wire_meta_req second = {.session = 7, .change = 2};
    CHECK(delegation_begin(mg, &first, dir));
    delegation_undo(mg, &first, dir);
    EXPECT(!delegation_exists(mg, dir));
    CHECK(delegation_begin(mg, &first, dir));
    CHECK(delegation_begin(mg, &second, dir));
    delegation_undo(mg, &first, dir);
    EXPECT(delegation_exists(mg, dir));
    delegation_return(mg, second.session, dir, second.change);
    delegation_settle(mg, second.session);
    run->done = true;
}

/* ---- two directories are moved into each other ----------------------------------------------- */

/* On the primary. A map without groups ends all shares that are only locked. */
static void forget_fiber(void *arg)
{
    struct run *run = arg;
    const struct map_header header = {0};
    const struct map_group none = {0};
    const struct map_view empty = {.header = &header, .groups = &none};
    fiber_sleep(sim_random_u64(run->cluster.sim) % (4 * CHANGE_NS));
    participant_map_changed(served(run), &empty);
    run->fibers--;
}

/* On the primary. The other group forgets the first lock, so it must refuse the second. */
static void lose_share_fiber(void *arg)
{
    struct run *run = arg;
    struct meta_group *mg = served(run);
    const uint32_t other = mg->id == 1 ? 2 : 1;
    const struct peer_finish forget = {.commit = false};
    struct meta_txn *txn = malloc(sizeof *txn);
    struct disk_inode row;
    struct meta_key key;
    uint32_t order_epoch;
    txn_begin(txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    key_of_ino(&key, other, META_TABLE_INODE, META_INO_DIR | 77);
    EXPECT(txn_lock_get(txn, key_slice(&key), &row, sizeof row) == -ENOENT);
    CHECK(peer_finish(mg->service, other, &txn->id, &forget, &order_epoch));
    key_of_ino(&key, other, META_TABLE_INODE, META_INO_DIR | 78);
    EXPECT(txn_lock_get(txn, key_slice(&key), &row, sizeof row) == -ERR_TXN_ABORTED);
    txn_end(txn);
    free(txn);
    run->done = true;
}

static void cross_fiber(void *arg)
{
    struct run *run = arg;
    const uint32_t own = run->movers++ % 2;
    const struct client_place from = {run->above[own], slice_of("d", 1)};
    const struct client_place to = {run->below[1 - own], slice_of("e", 1)};
    const int result = client_rename(run->client, &root, &from, &to, 0);
    EXPECT(result == 0 || result == -EINVAL);
    run->moves += result == 0;
    run->fibers--;
}

static may_yield uint64_t make_dir(struct run *run, struct client_place place)
{
    struct wire_attr attr = {0};
    CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &attr));
    return attr.ino;
}

static void crossings_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    for (uint32_t i = 0; i < CROSSINGS && !run->failed; i++) {
        cluster_set_misses(&run->cluster, 0);
        for (uint32_t k = 0; k < 2; k++) {
            run->above[k] = make_dir(run, nth_place(FILES + run->created++, name));
            run->below[k] = run->above[k];
            for (uint32_t depth = 0; depth < 2; depth++) /* so the moves have no lock in common */
                run->below[k] =
                    make_dir(run, (struct client_place){run->below[k], slice_of("d", 1)});
        }
        cluster_set_misses(&run->cluster, ALWAYS);
        run->fibers = 3;
        run->moves = 0;
        fiber_spawn("cross", cross_fiber, run);
        fiber_spawn("cross", cross_fiber, run);
        reactor_spawn(sim_node_reactor(server_of(run)->sim_node), "forget", forget_fiber, run);
        await_fibers(run);
        EXPECT(run->moves == 1);
    }
    run->done = true;
}

/* ---- a primary loses its group --------------------------------------------------------------- */

static void create_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    while (!run->stops && !run->failed) {
        const struct client_place place = nth_place(FILES + run->created++, name);
        struct client_file *file = NULL;
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &file));
        if (file)
            CHECK(client_release(file));
    }
    run->fibers--;
}

/* A drained node hands its groups over while it serves. */
static void hand_over_fiber(void *arg)
{
    struct run *run = arg;
    run->stops = false;
    for (; run->fibers < CREATORS; run->fibers++)
        fiber_spawn("create", create_fiber, run);
    const struct cluster_member *first = server_of(run);
    CHECK(cluster_drain(&run->cluster, run->map, first->id - 1));
    while (!run->failed && !cluster_is_drained(&run->cluster, run->map, first->id - 1))
        fiber_sleep(50 * NS_PER_MS);
    run->stops = true;
    await_fibers(run);
    run->done = true;
}

/* ---- a long listing in a snapshot ------------------------------------------------------------ */

/* Each old name comes once, and only the last page may be empty. */
static may_yield void list_old(struct run *run, uint64_t dir)
{
    struct client_readdir what = {.dir = dir, .bytes = 64 << 10};
    struct client_dir_page page = {0};
    struct client_dirent entry;
    uint64_t count = 0, sum = 0;
    for (bool eof = false; !eof && !run->failed;) {
        const uint64_t before = count;
        CHECK(client_readdir(run->client, &root, &what, &page));
        for (; !run->failed && client_dir_next(&page, &entry) == 1; count++) {
            char name[16] = {0};
            memcpy(name, entry.name.data, MIN(entry.name.bytes, 15u));
            sum += 1 + strtoull(name + 1, NULL, 10);
        }
        what.cookie = page.cookie;
        eof = page.eof;
        EXPECT(eof || count > before);
        client_dir_page_fini(&page);
    }
    EXPECT(count == run->old_names && sum == count * (count + 1) / 2);
}

static void list_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    char name[16];
    const uint64_t dir = make_dir(run, (struct client_place){CFS_ROOT_INO, slice_of("long", 4)});
    for (uint32_t i = 0; i < run->old_names + NEW_NAMES; i++) {
        const struct client_place place = {dir, nth_place(i, name).name};
        if (i == run->old_names)
            snapshot(run, true);
        CHECK(client_mknod(run->client, &root, &place, S_IFREG | 0644, 0, &attr));
    }
    for (uint32_t i = 1; i < run->old_names; i += 2)
        CHECK(client_unlink(run->client, &root, dir, nth_place(i, name).name));
    CHECK(client_walk(run->client, &root, "/.snapshots/s/long", true, &attr));
    list_old(run, attr.ino);
    snapshot(run, false);
    run->done = true;
}

/* ---- a tree node is lost --------------------------------------------------------------------- */

/* With another checksum, neither the cache nor a copy on the device has the root. */
static void lose_root_fiber(void *arg)
{
    struct run *run = arg;
    struct store *store = server_of(run)->node->store;
    CHECK(checkpoint_now(store));
    store_tree(store)->root.crc ^= 1;
    run->done = true;
}

/* For ten seconds, or until a lookup succeeds. */
static void look_up_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    for (uint32_t i = 0; i < 40; i++) {
        run->looked = client_lookup(run->client, &root, CFS_ROOT_INO, slice_of("f1", 2), &attr);
        if (run->looked == 0)
            break;
        fiber_sleep(NS_PER_S / 4);
    }
    run->done = true;
}

static bool has_stopped(void *context)
{
    return ((const struct cluster_member *)context)->fenced != 0;
}

static bool lose_node(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, NODES);
    struct sim *sim = run->cluster.sim;
    run->host = sim_node_new(sim, "10.0.0.100");
    RUN_ON(run->host, prepare_fiber);
    struct cluster_member *server = server_of(run);
    const uint32_t other = server->id % NODES;
    cluster_crash(&run->cluster, other);
    sim_run_for(sim, 5 * NS_PER_S);
    RUN_ON(server->sim_node, lose_root_fiber);
    RUN_ON(run->host, look_up_fiber);
    EXPECT(run->looked == -ERR_CORRUPT_DISK && !has_stopped(server));
    cluster_restart(&run->cluster, other);
    run->done = false;
    reactor_spawn(sim_node_reactor(run->host), "look", look_up_fiber, run);
    EXPECT(sim_run_until(sim, has_stopped, server, sim_now_ns(sim) + 8 * NS_PER_S));
    EXPECT(server->fenced == -ERR_CORRUPT_DISK);
    cluster_crash(&run->cluster, server->id - 1);
    sim_run_for(sim, 10 * NS_PER_S);
    EXPECT(run->done && run->looked == 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    RUN_ON(run->host, prepare_fiber);
    run->old_names = seed == 1 ? OLD_NAMES : 1;
    if (seed <= 2)
        RUN_ON(run->host, list_fiber);
    RUN_ON(server_of(run)->sim_node, delegate_fiber);
    RUN_ON(server_of(run)->sim_node, walk_fiber);
    RUN_ON(run->host, share_fiber);
    RUN_ON(run->host, remove_fiber);
    RUN_ON(run->host, change_fiber);
    RUN_ON(server_of(run)->sim_node, lose_share_fiber);
    RUN_ON(run->host, crossings_fiber);
    RUN_ON(run->host, hand_over_fiber);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed && lose_node(seed);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 6, run_seed);
}
