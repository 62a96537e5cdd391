/* SPDX-License-Identifier: MIT */
/* Goal: what a crowd of clients leaves on one file can be removed, although it does not fit into
 * one record: file locks, and shares of the write lease. Other files do not wait for it.
 * Method: the file's primary gets rows of clients that never were. Then it looks for locks that are
 * left, and hands the lease to one of them. In the end, no row is there. Before that, it looks at
 * owners with very many ranges, and must let other fibers run meanwhile. Opens of a large job
 * must not cost more each than those of a small one. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "cluster_fsck.h"
#include "meta/open.h"
#include "meta/range_row.h"
#include "meta/sharer.h"
#include "node/node_internal.h"

enum { NODES = 3, COPIES = 2, CROWD = 3000, PART = 500, TAKER = 1234 };
enum { HOARDERS = 4, PIECES = RANGE_HELD_MAX / RANGE_LOCKS_MAX, WAITERS = 300, WAKES = 50 };
enum { LOOKERS = 40, PASSED = 1100 /* rows after which an iterator has yielded */ };
enum { OPENS = 60000, MOUNTS = 20000 };
#define SWEPT_NS (15 * NS_PER_S) /* sessions may come back for 10 s */

struct run {
    struct cluster cluster;
    struct client *client;
    struct map_client *map;
    uint64_t ino;   /* where the crowd was */
    uint64_t other; /* a file that is looked at later */
    uint64_t hoard; /* a file with very many ranges */
    struct meta_group *mg;
    uint32_t lookers; /* fibers at work */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static may_yield uint64_t make(struct run *run, const char *name)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    struct wire_attr attr = {0};
    CHECK(client_mknod(run->client, &root, &place, S_IFREG | 0644, 0, &attr));
    return attr.ino;
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    run->ino = make(run, "crowded");
    run->other = make(run, "other");
    run->hoard = make(run, "hoard");
    CHECK(run->ino < run->other ? 0 : -ERANGE);
    run->done = true;
}

static void put_lock(struct store_batch *batch, uint32_t group, uint64_t ino, uint64_t session)
{
    const struct range_lock lock = {.last = 99, .mode = RANGE_SHARED};
    const struct range_owner owner = {.session = session, .id = 1};
    struct meta_key key;
    key_lock(&key, group, ino, &owner);
    store_batch_put(batch, key_slice(&key), slice_of(&lock, sizeof lock));
}

static may_yield void put_crowd(struct run *run, struct meta_group *mg)
{
    struct store_batch batch;
    struct meta_key key;
    uint64_t seq;
    store_batch_init(&batch);
    put_lock(&batch, mg->id, run->other, 1);
    for (uint64_t session = 1; session <= CROWD; session++) {
        put_lock(&batch, mg->id, run->ino, session);
        key_sharer(&key, mg->id, run->ino, session);
        store_batch_put(&batch, key_slice(&key), slice_of("", 0));
        if (session % PART > 0)
            continue;
        CHECK(meta_append(mg, &batch, &seq));
        store_batch_reset(&batch);
    }
    store_batch_fini(&batch);
}

static may_yield uint32_t count_rows(struct run *run, struct meta_group *mg, enum meta_table table)
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key from, end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    uint32_t count = 0;
    int result;
    key_table_only(&from, mg->id, table);
    key_table_only(&end, mg->id, table + 1);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0)
        count++;
    group_iter_free(iter);
    CHECK(result);
    return count;
}

/* Several share the write lease of the file, or one of them takes it over. The primary may die
 * before the commit, so the taker's row has to be there until then. */
static may_yield void set_shared(struct run *run, struct meta_group *mg, bool on)
{
    struct meta_txn txn;
    struct txn_inode *inode;
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    int result = txn_inode(&txn, run->ino, &inode);
    if (result == 0) {
        inode->row.writer = on ? META_WRITERS : TAKER;
        inode->dirty = true;
        result = on ? 0 : sharers_remove(&txn, inode, TAKER);
    }
    if (result == 0 && !on)
        CHECK(count_rows(run, mg, META_TABLE_SHARER) == 1 ? 0 : -ENOENT);
    if (result == 0)
        result = txn_commit(&txn);
    if (result == 0)
        result = meta_wait(mg, txn.seen_seq);
    txn_end(&txn);
    CHECK(result);
}

/* He shares every second byte. */
static may_yield void put_hoarder(struct run *run, struct meta_group *mg, uint64_t session)
{
    const struct range_owner owner = {.session = session, .id = 1};
    struct disk_lock_sum sum = {0};
    struct range_locks locks;
    struct store_batch batch;
    struct meta_key key;
    uint64_t seq;
    store_batch_init(&batch);
    for (uint32_t piece = 0; piece < PIECES; piece++) {
        for (uint32_t i = 0; i < RANGE_LOCKS_MAX; i++, sum.count++) {
            locks.list[i] = (struct range_lock){2 * sum.count, 2 * sum.count, RANGE_SHARED, 0};
            sum.sum += range_lock_hash(&locks.list[i]);
        }
        key_piece(&key, mg->id, run->hoard, &owner, 2 * sum.count - 1);
        store_batch_put(&batch, key_slice(&key), slice_of(locks.list, sizeof locks.list));
        key_lock(&key, mg->id, run->hoard, &owner);
        store_batch_put(&batch, key_slice(&key), slice_of(&sum, sizeof sum));
        CHECK(meta_append(mg, &batch, &seq));
        CHECK(run->failed ? 0 : meta_wait(mg, seq));
        store_batch_reset(&batch);
    }
    store_batch_fini(&batch);
}

/* As GETLOCK does. No owner has so many rows that his iterator would yield. */
static may_yield void looker_fiber(void *arg)
{
    struct run *run = arg;
    const struct range_lock all = {0, RANGE_LAST_MAX, RANGE_SHARED, 0};
    struct range_pace pace = {.mg = run->mg};
    struct range_rows *rows = range_rows_new(&pace, run->hoard);
    struct range_lock found;
    uint64_t seen_seq = 0;
    range_rows_rivals(rows, false, all.mode);
    while (range_rows_next(rows, &seen_seq) > 0)
        EXPECT(range_held_against(&rows->held, &all, &seen_seq, &found) == 0);
    range_rows_free(rows);
    run->lookers--;
}

/* H6. Each looker needs more than one slice, and we get a turn after each slice. */
static may_yield void look_at_hoard(struct run *run)
{
    uint32_t turns = 0;
    for (; run->lookers < LOOKERS; run->lookers++)
        fiber_spawn("looker", looker_fiber, run);
    for (; run->lookers > 0 && turns < LOOKERS; turns++)
        fiber_yield();
    EXPECT(turns == LOOKERS);
    fiber_sleep(NS_PER_S);
    EXPECT(run->lookers == 0);
}

static const struct range_owner mover = {.session = HOARDERS + 2};
static const struct range_lock fifth = {5, 5, RANGE_EXCLUSIVE, 0};

/* His only piece gets another seam. 0: it had none, or gets none. */
static may_yield void move_seam(struct run *run, uint64_t from, uint64_t to)
{
    struct store_batch batch;
    struct meta_key key;
    uint64_t seq;
    store_batch_init(&batch);
    key_piece(&key, run->mg->id, run->other, &mover, from);
    store_batch_del(&batch, key_slice(&key));
    key_piece(&key, run->mg->id, run->other, &mover, to);
    if (to != 0)
        store_batch_put(&batch, key_slice(&key), slice_of(&fifth, sizeof fifth));
    CHECK(meta_append(run->mg, &batch, &seq));
    store_batch_fini(&batch);
}

static may_yield void seam_fiber(void *arg)
{
    move_seam(arg, RANGE_LAST_MAX, fifth.last);
}

/* H4. While the iterator passes deleted seams, the piece moves behind it. */
static may_yield void look_at_mover(struct run *run)
{
    struct range_pace pace = {.mg = run->mg};
    const struct range_held held = {
        .pace = &pace, .ino = run->other, .owner = mover, .sum.count = 1};
    struct store_batch batch;
    struct range_lock found;
    struct meta_key key;
    uint64_t seq = 0;
    store_batch_init(&batch);
    for (uint64_t i = 1; i <= PASSED; i++) {
        key_piece(&key, run->mg->id, run->other, &mover, fifth.last + i);
        store_batch_del(&batch, key_slice(&key));
    }
    CHECK(meta_append(run->mg, &batch, &seq));
    store_batch_fini(&batch);
    move_seam(run, 0, RANGE_LAST_MAX);
    fiber_spawn("seam", seam_fiber, run);
    EXPECT(range_held_against(&held, &fifth, &seq, &found) == 1);
    fiber_yield();
    move_seam(run, fifth.last, 0);
}

/* Readers wait for a writer, whose row comes last. A round compares each with all ranges of the
 * hoarders. It takes many turns, and the unlocks that come meanwhile share one more round. */
static may_yield void wake_at_hoard(struct run *run, struct meta_group *mg)
{
    const struct range_lock all = {0, RANGE_LAST_MAX, RANGE_SHARED, 0};
    const struct range_lock end = {RANGE_LAST_MAX, RANGE_LAST_MAX, RANGE_EXCLUSIVE, 0};
    const uint64_t rounds = mg->waits.rounds;
    struct store_batch batch;
    struct meta_key key;
    uint64_t seq;
    store_batch_init(&batch);
    key_lock(&key, mg->id, run->hoard, &(struct range_owner){.session = HOARDERS + 1});
    store_batch_put(&batch, key_slice(&key), slice_of(&end, sizeof end));
    CHECK(meta_append(mg, &batch, &seq));
    store_batch_fini(&batch);
    for (uint64_t id = 0; id < WAITERS; id++)
        range_waits_add(&mg->waits, run->hoard, &(struct range_owner){.session = TAKER, .id = id},
                        &all);
    const struct range_wait *wait = list_first(&mg->waits.list, struct range_wait, link);
    for (uint32_t i = 0; i < WAKES; i++) {
        range_wake(mg, run->hoard);
        fiber_yield();
    }
    EXPECT(wait->blocked == 0);
    fiber_sleep(NS_PER_S);
    EXPECT(mg->waits.rounds == rounds + 2 && wait->blocked == rounds + 2);
}

/* What OPEN, LOCK and RELEASE ask for each rank. The first one writes. */
static void open_for_job(struct run *run, struct meta_group *mg)
{
    const uint32_t writes = META_WRITES | META_BY_PROGRAM;
    const clock_t before = clock();
    uint64_t writer = 0;
    for (uint64_t id = 1; id <= OPENS; id++) {
        const struct meta_opening opening = {id % MOUNTS, run->other, id,
                                             id == 1 ? writes : META_READS | META_PAGES};
        meta_open_add(mg, &opening);
        EXPECT(meta_open_sessions(mg, run->other, 1, writes, &writer, 1) == 0);
        EXPECT(meta_open_by(mg, run->other, 1, writes));
    }
    EXPECT(meta_open_sessions(mg, run->other, 2, writes, &writer, 1) == 1 && writer == 1);
    for (uint64_t id = 1; id <= OPENS; id++) {
        meta_open_remove(mg, id % MOUNTS, run->other, id);
        EXPECT(meta_open_by(mg, run->other, id % MOUNTS, 0) == (id + MOUNTS <= OPENS));
        EXPECT(meta_open_sessions(mg, run->other, 2, writes, &writer, 1) == 0);
    }
    EXPECT(!meta_open_any(mg, run->other));
    EXPECT(clock() - before < 3 * CLOCKS_PER_SEC);
}

/* The opens of a session that has ended go in several turns. */
static may_yield void end_job(struct run *run, struct meta_group *mg)
{
    for (uint64_t id = 1; id <= OPENS; id++)
        meta_open_add(mg, &(struct meta_opening){TAKER, run->other, id, META_READS});
    meta_session_closed(mg->service, TAKER);
    fiber_sleep(META_SESSION_GRACE_NS + NS_PER_MS / 2);
    EXPECT(!meta_open_stands(mg, TAKER, run->other, 1) && meta_open_any(mg, run->other));
    fiber_sleep(NS_PER_S);
    EXPECT(!meta_open_any(mg, run->other));
}

/* On the primary. */
static void crowd_fiber(void *arg)
{
    struct run *run = arg;
    const struct map_group *group = map_view_of_ino(map_client_view(run->map), run->ino);
    struct meta_service *service = run->cluster.members[group->primary - 1].node->meta;
    struct meta_group *mg;
    CHECK(meta_find_serving(service, group->id, 0, true, &mg));
    if (run->failed)
        return;
    open_for_job(run, mg);
    end_job(run, mg);
    for (uint64_t session = 1; session <= HOARDERS; session++)
        put_hoarder(run, mg, session);
    run->mg = mg;
    look_at_hoard(run);
    look_at_mover(run);
    wake_at_hoard(run, mg);
    put_crowd(run, mg);
    set_shared(run, mg, true);
    CHECK(count_rows(run, mg, META_TABLE_LOCK) == CROWD + HOARDERS + 2 ? 0 : -ENOENT);
    CHECK(count_rows(run, mg, META_TABLE_SHARER) == CROWD ? 0 : -ENOENT);
    range_sweep(mg);
    set_shared(run, mg, false);
    fiber_sleep(SWEPT_NS);
    CHECK(count_rows(run, mg, META_TABLE_LOCK) == 0 ? 0 : -EEXIST);
    CHECK(count_rows(run, mg, META_TABLE_PIECE) == 0 ? 0 : -EEXIST);
    CHECK(count_rows(run, mg, META_TABLE_SHARER) == 0 ? 0 : -EEXIST);
    meta_group_put(mg);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts found;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    struct sim_node *host = sim_node_new(run->cluster.sim, "10.0.0.100");
    bool passed = cluster_run_fiber(&run->cluster, host, make_fiber, run, &run->done);
    if (passed && !run->failed) {
        uint32_t primary = map_view_of_ino(map_client_view(run->map), run->ino)->primary;
        passed = cluster_run_fiber(&run->cluster, run->cluster.members[primary - 1].sim_node,
                                   crowd_fiber, run, &run->done);
    }
    passed = passed && !run->failed && cluster_fsck(&run->cluster, true, &found) == 0;
    printf("%s seed %llu %s %d\n", passed ? "ok" : "FAILED", (unsigned long long)seed,
           run->failed ? run->failed : "no error", run->error);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}
