/* SPDX-License-Identifier: MIT */
/* Goal: whatever instruction a process dies at, the next one finds a record of its calls that can
 * be used. It continues the session, and knows what is not durable yet.
 * Method: the record is looked at after each instruction of a child process. Then clients on fake
 * servers, each of which continues the session of the one before. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#include <cmocka.h>

#include "base/hash.h"
#include "client/client_internal.h"
#include "client/client_test_util.h"
#include "client/client_volume.h"
#include "client/file_lock.h"
#include "client/kept_calls.h"
#include "client/step_test.h"

static const struct wire_meta_req call_req = {.slot = 3, .slot_seq = 77, .ino = 5, .size = 9};
static const struct wire_meta_rep call_rep = {.open_id = 12, .attr_valid = 1};

/* Shared with the child. */
static struct shared {
    struct kept_work work;
    uint32_t sent;  /* the call may have been sent */
    uint32_t heard; /* its slot may be used again */
} *shared;

static void *shared_new(size_t bytes)
{
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_true(memory != MAP_FAILED);
    return memory;
}

static void make_call(void)
{
    const struct map_ask ask = {.answered_by_group = 1};
    struct client_work work;
    client_work_begin(&work, NULL, &shared->work);
    struct kept_call *call = kept_note_meta(RPC_CREATE, &call_req, 1, NULL);
    __atomic_store_n(&shared->sent, 1, __ATOMIC_RELEASE);
    kept_answer(call, -EEXIST, &ask, &call_rep);
    __atomic_store_n(&shared->heard, 1, __ATOMIC_RELEASE);
    client_work_end(&work);
}

static void look_at_call(void)
{
    const struct kept_call *call = &shared->work.calls[0];
    bool there = shared->work.count > 0 && call->state != KEPT_NONE;
    CHECK(there || !shared->sent);
    CHECK(!there || memcmp(&call->req.meta, &call_req, sizeof call_req) == 0);
    if (there && call->state == KEPT_ANSWERED)
        CHECK(call->status == -EEXIST && memcmp(&call->rep, &call_rep, sizeof call_rep) == 0);
    CHECK(!shared->heard || call->state == KEPT_ANSWERED);
}

static uint32_t steps;

static void each_instruction_body(void)
{
    steps = step_through(make_call, look_at_call);
}

static void each_instruction(void **state)
{
    shared = shared_new(sizeof *shared);
    fake_start(1);
    fake.free_bytes = 1ull << 40;
    fake_run(each_instruction_body);
    fake_free();
    if (steps == 0)
        skip(); /* there is no ptrace here */
    assert_true(steps > 50);
}

/* ---- an owner of locks ----------------------------------------------------------------------- */

static const struct range_lock lock_calls[] = {
    {0, 99, RANGE_EXCLUSIVE, 0},  {40, 59, RANGE_FREE, 0},
    {50, 200, RANGE_SHARED, 0},   {10, 19, RANGE_SHARED, 0},
    {70, 79, RANGE_EXCLUSIVE, 0}, /* more than KEPT_FEW */
    {90, 99, RANGE_FREE, 0},      {0, RANGE_LAST_MAX, RANGE_FREE, 0},
};
/* By done: what the server tells if the owner's ranges lie in pieces from the start (O5). */
static const uint64_t told[ARRAY_COUNT(lock_calls) + 1] = {11, 13, 15, 17, 19, 21, 23, 0};
static bool in_pieces;

static struct locking {
    struct kept_locker row;
    struct kept_list list;
    uint32_t done; /* calls that have happened at the server */
} *locking;
static uint64_t truth[ARRAY_COUNT(lock_calls) + 1]; /* by done: the digest of what he has */

static void lock_and_unlock(void)
{
    const struct map_ask ask = {.answered_by_group = 1};
    if (!in_pieces)
        kept_locker_begin(&locking->row, 5, &(struct client_lock){.owner = 1});
    for (uint32_t i = 0; i < ARRAY_COUNT(lock_calls); i++) {
        const struct wire_meta_rep rep = {.attr.change = in_pieces ? told[i + 1] : 0};
        const struct wire_meta_req req = {
            .slot_seq = i + 1,
            .offset = lock_calls[i].first,
            .size = lock_calls[i].last,
            .mode = lock_calls[i].mode,
        };
        struct kept_call *call = kept_note_meta(RPC_LOCK, &req, 1, &locking->row.call);
        __atomic_store_n(&locking->done, i + 1, __ATOMIC_RELEASE);
        kept_answer(call, 0, &ask, &rep);
        kept_locker_learn(&locking->row, &locking->list);
    }
}

/* Does the next process find what the server has, if it asks about the call without an answer? */
static void look_at_locker(void)
{
    static struct kept_locker row;
    static struct kept_list list;
    memcpy(&row, &locking->row, sizeof row);
    memcpy(&list, &locking->list, sizeof list);
    if (row.ino == 0) {
        CHECK(locking->done == 0);
        return;
    }
    if (row.call.state == KEPT_SENT) {
        row.call.status = row.call.req.meta.slot_seq <= locking->done ? 0 : -ERR_CANCELED;
        row.call.rep.attr.change = in_pieces ? told[locking->done] : 0;
        row.call.state = KEPT_ANSWERED;
    }
    kept_locker_learn(&row, &list);
    const struct locker_ranges held = kept_locker_held(&row, &list);
    CHECK(!row.lost && row.told[row.now] == (in_pieces ? told[locking->done] : 0));
    CHECK(in_pieces ? held.count == (told[locking->done] != 0)
                    : range_locks_digest(held.list, held.count) == truth[locking->done]);
}

static void locker_body(void)
{
    struct range_locks locks = {0};
    for (uint32_t i = 0; i < ARRAY_COUNT(lock_calls); i++) {
        CHECK(range_locks_set(&locks, &lock_calls[i]) == 0);
        truth[i + 1] = range_locks_digest(locks.list, locks.count);
    }
    steps = step_through(lock_and_unlock, look_at_locker);
    in_pieces = true;
    *locking = (struct locking){
        .row = {.ino = 5, .counts[0] = 1, .few[0] = {lock_calls[0]}, .told[0] = told[0]}};
    steps += step_through(lock_and_unlock, look_at_locker);
}

static void locker(void **state)
{
    locking = shared_new(sizeof *locking);
    fake_start(1);
    fake.free_bytes = 1ull << 40;
    fake_run(locker_body);
    fake_free();
    if (steps == 0)
        skip(); /* there is no ptrace here */
    assert_true(steps > 50);
}

/* ---- the next process ------------------------------------------------------------------------ */

static struct client_kept *session;

static struct client *next_client(void)
{
    const struct client_options continues = {.believe_ns = NS_PER_S, .kept = session};
    session->secret = 77;
    session->life++;
    return fake_client(&continues);
}

/* A file that one process has written, as the next process has it. */
static struct client_file *written_and_restored(struct client_opened *ret_opened)
{
    static uint8_t bytes[100000];
    struct client_file *file = create(next_client(), "file");
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    client_file_opened(file, ret_opened);
    struct client_file *restored = client_file_restore(next_client(), ret_opened);
    CHECK(client_file_ready(restored) == 0);
    return restored;
}

/* An fsync also covers what an earlier process wrote, until that is known to be durable. */
static void fsync_body(void)
{
    struct client_opened opened;
    struct client_file *restored = written_and_restored(&opened);
    uint32_t asked = fake.calls[RPC_OBJ_SYNC];
    CHECK(client_fsync(restored) == 0 && fake.calls[RPC_OBJ_SYNC] > asked);
    asked = fake.calls[RPC_OBJ_SYNC];
    CHECK(client_fsync(restored) == 0 && fake.calls[RPC_OBJ_SYNC] == asked);
    /* a third one: nothing of all this is left to be flushed */
    fiber_sleep(3 * NS_PER_S);
    restored = client_file_restore(next_client(), &opened);
    asked = fake.calls[RPC_OBJ_SYNC];
    CHECK(client_fsync(restored) == 0 && fake.calls[RPC_OBJ_SYNC] == asked);
}

/* H12 in held.c: the lease may be recalled from us while the kernel waits for this write. */
static void lease_body(void)
{
    static uint8_t bytes[100000];
    struct client_opened opened;
    struct client_file *file = create(next_client(), "file");
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    client_file_opened(file, &opened);
    struct client_file *restored = client_file_restore(next_client(), &opened);
    fake.writer_flags = 0;
    CHECK(client_file_ready(restored) == 0 && write_at(restored, 0, bytes, sizeof bytes) == 0);
    CHECK(fake.writer_flags & META_WRITER_STILL);
}

static int recalled;

static void recall_fiber(void *inode)
{
    recalled = held_recall(inode, &(struct wire_recall_req){.flags = RECALL_WRITER});
}

/* H21 in held.c: a recall waits for the write that the last process had begun. */
static void begun_write_body(void)
{
    struct client_opened opened;
    struct client_file *restored = written_and_restored(&opened);
    client_pages_dropped(restored->client, restored->inode->ino);
    static struct kept_work work = {.count = 1, .calls = {{.state = KEPT_SENT}}};
    work.calls[0].type = RPC_GROW;
    work.calls[0].req.meta =
        (struct wire_meta_req){.ino = restored->inode->ino, .flags = META_WRITTEN};
    struct kept_hold hold = client_work_hold(restored->client, &work);
    struct client_inode *inode = hold.inode;
    recalled = 1;
    fiber_spawn("recall", recall_fiber, inode);
    fiber_sleep(NS_PER_MS);
    CHECK(held_take_writer(inode, true) == 0 && (fake.writer_flags & META_WRITER_STILL));
    CHECK(recalled == 1);
    held_give(inode);
    client_work_let(hold);
    fiber_sleep(10 * NS_PER_MS);
    CHECK(recalled == 0);

    work.calls[0].type = RPC_INLINE_WRITE; /* its server may wait for the recall */
    hold = client_work_hold(restored->client, &work);
    recall_fiber(inode);
    CHECK(recalled == 0);
    client_work_let(hold);
}

static void ignore_latch(void *context, uint64_t ino)
{
}

/* H20 in held_recall.c: the lease may be a shared one. Then the adapter's requests wait for its
 * recall. */
static void latch_body(void)
{
    struct client_opened opened;
    struct client_file *restored = written_and_restored(&opened);
    client_on_latched(restored->client, ignore_latch);
    client_latch(restored->client, opened.ino, true);
    recall_fiber(restored->inode);
    CHECK(recalled == 0);
}

static may_yield void append_part(struct client_file *file, bool more)
{
    struct buf *buf = buf_new(1);
    buf->data[0] = 'a';
    CHECK(client_append(file, (struct buf_slice){buf, 0, 1}, more) == 0);
    buf_put(buf);
}

/* How long does a recall wait in the next process? No server has answered that yet. */
static may_yield uint64_t inherited_wait_ns(const struct client_opened *row)
{
    struct client_file *restored = client_file_restore(next_client(), row);
    const uint64_t began_ns = env_now_ns();
    fake_recall_writer(restored->client, row->ino);
    return env_now_ns() - began_ns;
}

/* H30 in held.c. The file was not opened to append. */
static void inherited_part_body(void)
{
    static struct client_opened row;
    struct client_file *file = create(next_client(), "file");
    client_file_opened(file, &row);
    client_file_keep(file, &row);
    append_part(file, true);
    const struct client_opened between = row;
    append_part(file, false);
    const struct client_opened after = row;
    append_part(file, true);
    fake_recall_writer(file->client, row.ino);
    const struct client_opened recalled_row = row; /* the next lease may be a shared one */
    CHECK(inherited_wait_ns(&between) > 4 * NS_PER_S);
    CHECK(inherited_wait_ns(&after) < 100 * NS_PER_MS);
    CHECK(inherited_wait_ns(&recalled_row) < 100 * NS_PER_MS);
}

/* One process takes a call for its first try, and the next one for its second. */
static void other_try_body(void)
{
    static struct kept_work kept;
    struct client_cred cred = fake_cred;
    CHECK(client_release(create(next_client(), "file")) == 0);
    for (uint32_t i = 0; i < 2; i++) {
        struct client *client = next_client();
        struct client_work work;
        cred.yields = i == 0;
        client_work_begin(&work, client, &kept);
        CHECK(client_unlink(client, &cred, CFS_ROOT_INO, slice_of("file", 4)) == 0);
        client_work_end(&work);
    }
}

static int fsync_in_next(const struct client_opened *opened)
{
    struct client_file *restored = client_file_restore(next_client(), opened);
    const struct client_opened reader = {.ino = opened->ino, .open_id = 99, .access = META_READS};
    (void)client_file_restore(restored->client, &reader); /* it never asks */
    client_files_restored(restored->client);
    CHECK(client_file_ready(restored) == 0 && !client_read_counts(restored));
    return client_fsync(restored);
}

/* Bytes were taken and then lost. The next process tells of that, and the third one does not. */
static void loss_body(void)
{
    static uint8_t bytes[100000];
    struct client_opened opened;
    fake.free_bytes = 1ull << 40;
    struct client_file *file = create(next_client(), "file");
    client_file_quiet(file, true);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0 && client_fsync(file) == 0);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = 1, .error = -ENOSPC};
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    fiber_sleep(3 * NS_PER_S);
    struct client_patience killed = {.dropped = true};
    struct client_work work;
    client_work_begin(&work, file->client, NULL);
    client_patience_use(&killed);
    CHECK(client_fsync(file) == -EIO); /* no program hears this */
    client_work_end(&work);
    client_file_opened(file, &opened);
    CHECK(fsync_in_next(&opened) == -ENOSPC);
    CHECK(fsync_in_next(&opened) == 0);
}

static struct client *next_without_files(void)
{
    struct client *client = next_client();
    client_files_restored(client);
    return client;
}

static int sync_in_next(uint64_t ino)
{
    struct client_file *file = NULL;
    CHECK(client_open(next_without_files(), &fake_cred, ino, &file) == 0);
    const int result = client_fsync(file);
    CHECK(client_release(file) == 0);
    return result;
}

/* The loss comes before the close, and after it. Processes come and go. One fsync tells, and one
 * syncfs. Many other files have lost writes, too. */
static void closed_loss_body(void)
{
    for (uint32_t is_late = 0; is_late < 2; is_late++) {
        struct client *client = next_without_files();
        struct client_file *file = create(client, is_late ? "late" : "early");
        struct client_inode *inode = client_inode_get(file->inode);
        const uint64_t ino = inode->ino;
        for (uint64_t other = 1000; other < 3000; other++) {
            struct client_inode *crowd = client_inode_take(client, other);
            loss_note(crowd, -EIO);
            client_inode_put(crowd);
        }
        if (!is_late)
            loss_note(inode, -ENOSPC);
        CHECK(client_release(file) == 0);
        if (is_late)
            loss_note(inode, -ENOSPC);
        client_inode_put(inode);
        (void)next_without_files();
        fiber_sleep(3 * NS_PER_S);
        CHECK(sync_in_next(ino) == -ENOSPC);
        CHECK(sync_in_next(ino) == 0);
        CHECK(client_sync_all(next_without_files()) == -EIO);
        CHECK(client_sync_all(next_without_files()) == 0);
    }
}

/* The row stays until each file that was open for writing has told, or is closed. */
static void untold_body(void)
{
    const struct client_cred reads = {.checked = true, .access = META_READS};
    struct client_file *second, *reader, *late, *first = create(next_without_files(), "file");
    struct client_inode *inode = first->inode;
    CHECK(client_open(first->client, &fake_cred, inode->ino, &second) == 0);
    CHECK(client_open(first->client, &reads, inode->ino, &reader) == 0);
    loss_note(inode, -ENOSPC);
    CHECK(client_file_hear(first) == -ENOSPC);
    loss_note(inode, -ENOSPC);
    CHECK(client_open(first->client, &fake_cred, inode->ino, &late) == 0);
    CHECK(client_file_hear(reader) == -ENOSPC && client_file_hear(late) == 0);
    CHECK(client_file_hear(first) == -ENOSPC && client_file_hear(first) == 0);
    CHECK(inode->behind.loss && inode->behind.loss->untold);
    CHECK(client_release(second) == 0 && !inode->behind.loss);
}

/* An outage loses the writes of all files. That costs about as much CPU time as their opens. */
static void losses_body(void)
{
    enum { FILES = 20000, NOISE = 10 };
    static struct client_file *files[FILES];
    const struct meta_call opened = {.req.flags = META_WRITES};
    struct client *client = next_without_files();
    const clock_t began = clock();
    for (uint32_t i = 0; i < FILES; i++)
        files[i] = client_file_new(client_inode_take(client, FAKE_INODES + i), &opened);
    const clock_t open = clock();
    for (uint32_t i = 0; i < FILES; i++) {
        loss_note(files[i]->inode, -EIO);
        CHECK(client_file_hear(files[i]) == -EIO);
    }
    const clock_t losses = clock() - open;
    print_message("CPU time: %ld us for opens, %ld us for losses\n", open - began, losses);
    CHECK(losses < NOISE * (open - began) + CLOCKS_PER_SEC / 10);
}

/* Processes die when their fsync has its result, and has not answered. Then one does answer. */
static void check_told(const struct client_opened *opened, int error)
{
    const struct client_options continues = {.delegates = true, .kept = session};
    static struct kept_work kept;
    kept_work_clear(&kept);
    for (uint32_t i = 0; i < 4; i++) {
        struct client_work work;
        session->life++;
        struct client_file *file = client_file_restore(fake_client(&continues), opened);
        client_files_restored(file->client);
        if (i == 3)
            kept_work_clear(&kept); /* the next request */
        client_work_reserve(file->client, &kept);
        client_work_begin(&work, file->client, &kept);
        CHECK(client_file_ready(file) == 0 && client_fsync(file) == (i == 3 ? 0 : error));
        client_work_end(&work);
    }
}

static void told_write_body(void)
{
    struct client_opened opened;
    struct client_file *file = create(next_client(), "file");
    client_file_opened(file, &opened);
    loss_note(file->inode, -ENOSPC);
    check_told(&opened, -ENOSPC);
}

static void told_step_body(void)
{
    struct client_opened opened;
    client_file_opened(create(next_client(), "file"), &opened);
    session->steps.refused[session->steps.refusals++] = opened.ino;
    check_told(&opened, -EIO);
}

/* A step has happened, and its process has died before it noted that. It may have had the answer.
 * Returns the next process. */
static struct client *next_with_step(enum kept_state state)
{
    struct kept_batch *batch = &session->steps.batches[0];
    const struct wire_step step = {
        .type = RPC_MKDIR, .req = {.body.fixed_bytes = sizeof step.req, .ino = CFS_ROOT_INO}};
    const uint64_t number = ++session->steps.count;
    batch->group = FAKE_META_GROUP;
    batch->sent = 0;
    batch->flying = batch->used = sizeof step;
    batch->first = batch->last = number;
    batch->call = (struct kept_call){
        .state = state,
        .type = RPC_BATCH,
        .group = FAKE_META_GROUP,
        .cold_starts = fake.groups[FAKE_META_GROUP - 1].cold_starts,
        .req.meta = {.ino = CFS_ROOT_INO, .slot = 1, .slot_seq = number},
        .rep.end = {.seq = ++fake.log_seq, .epoch = 1},
    };
    memcpy(batch->bytes, &step, sizeof step);
    session->steps.groups[FAKE_META_GROUP] = CFS_ROOT_INO;
    fake.slots[1].seq = number;
    fake.slots[1].status = 0;
    return next_without_files();
}

/* The group loses its memory before it has flushed the step. One fsync tells. */
static void lost_step_body(void)
{
    (void)next_client();
    for (uint32_t i = 0; i < 4; i++) {
        const bool loses = i & 1;
        memset(session->dirty, 0, sizeof session->dirty); /* else the last loss is told again */
        struct client *client = next_with_step(i & 2 ? KEPT_SENT : KEPT_ANSWERED);
        fiber_sleep(10 * NS_PER_MS);
        CHECK(!kept_has_unsent(session) && fake.applied[RPC_BATCH] == 0);
        fake.groups[FAKE_META_GROUP - 1].cold_starts += loses;
        fake_set_primary(FAKE_META_GROUP, 1);
        CHECK(client_sync_inode(client, CFS_ROOT_INO) == (loses ? -EIO : 0));
        CHECK(client_sync_inode(client, CFS_ROOT_INO) == 0);
    }
}

/* R4 in release.c. The step may have made the inode that was read, and its server is busy. */
static void read_after_step_body(void)
{
    const uint64_t ino = FAKE_INODES;
    struct kept_read *read = session->reads[hash_u64(ino) % KEPT_READ_SETS];
    (void)next_client();
    *read = (struct kept_read){.ino = ino, .atime = {1}};
    fake.faults[RPC_BATCH] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    (void)next_with_step(KEPT_SENT);
    fiber_sleep(NS_PER_S);
    CHECK(kept_has_unsent(session) && fake.calls[RPC_RELEASE] == 0 && read->ino == ino);
    fake.faults[RPC_BATCH].count = 0;
    fiber_sleep(NS_PER_S);
    CHECK(!kept_has_unsent(session) && fake.calls[RPC_RELEASE] > 0 && read->ino == 0);
}

/* A write that needs no new size leaves a modification time to be sent. */
static void mtime_body(void)
{
    static uint8_t bytes[100000];
    struct client_file *file = create(next_client(), "file");
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0 && write_at(file, 0, bytes, 5000) == 0);
    (void)next_client();
    uint32_t sent = fake.calls[RPC_GROW];
    fiber_sleep(2 * NS_PER_S);
    CHECK(fake.calls[RPC_GROW] == sent + 2); /* each of the two did it */
    (void)next_client();
    fiber_sleep(2 * NS_PER_S);
    CHECK(fake.calls[RPC_GROW] == sent + 2);
}

/* A thousand times wait, and the next process finds all of them. */
static void many_mtimes_body(void)
{
    enum { FILES = 1000 };
    struct client *client = next_client();
    uint32_t found = 0;
    for (uint64_t ino = 1000; ino < 1000 + FILES; ino++) {
        struct client_inode *inode = client_inode_take(client, ino);
        client_inode_lazy_mtime(inode, (struct file_time){ino});
        client_inode_put(inode);
    }
    client = next_client();
    for (uint64_t ino = 1000; ino < 1000 + FILES; ino++) {
        struct client_inode *inode = client_inode_find(client, ino);
        found += inode && inode->mtime_lazy.ns == ino;
        if (inode)
            client_inode_told(inode, inode->mtime_lazy, (struct file_time){0});
    }
    CHECK(found == FILES && !kept_has_unsent(session));
}

/* Numbers never come twice in a session. */
static void numbers_body(void)
{
    struct client_opened first, second;
    client_file_opened(create(next_client(), "a"), &first);
    client_file_opened(create(next_client(), "b"), &second);
    CHECK(first.open_id != second.open_id && fake.opens == 2);
}

static const struct client_lock first_bytes = {
    .owner = 1, .pid = 7, .range = {.last = 9, .mode = RANGE_EXCLUSIVE}};

static struct client_file *next_file(const struct client_opened *opened)
{
    struct client *client = next_client();
    struct client_file *file = client_file_restore(client, opened);
    client_files_restored(client);
    return file;
}

/* Locks live on, and end with what would have ended them before. */
static void locks_body(void)
{
    struct client_lock more = first_bytes;
    struct client_opened opened;
    more.range = (struct range_lock){20, 29, RANGE_SHARED, 0};
    struct client_file *file = create(next_client(), "file");
    client_file_opened(file, &opened);
    CHECK(client_lock(file, &first_bytes, NULL) == 0);
    file = next_file(&opened);
    CHECK(client_lock(file, &more, NULL) == 0 && fake.locks[1].count == 2);
    file = next_file(&opened);
    fiber_sleep(NS_PER_S); /* it is registered, and the locks were checked */
    CHECK(!client_lock_lost(file) && fake.locks[1].count == 2);
    client_unlock(file, 2);
    CHECK(fake.locks[1].count == 2);
    client_unlock(file, 1);
    CHECK(fake.locks[1].count == 0);

    CHECK(client_lock(file, &first_bytes, NULL) == 0);
    client_files_restored(next_client()); /* the file was closed just before the death */
    fiber_sleep(NS_PER_S);
    CHECK(fake.locks[1].count == 0);
    uint32_t asked = fake.calls[RPC_LOCK];
    file = next_file(&opened);
    client_unlock(file, 1);
    CHECK(fake.calls[RPC_LOCK] == asked);
}

/* V9 in delegated.c. A file of the image is registered again while its owner of locks asks for
 * more by another file. Each of the two must not wait for the other. */
static void handed_over_body(void)
{
    const struct client_options continues = {.delegates = true, .kept = session};
    struct client_opened first, second;
    struct client_file *other, *file = create(next_client(), "file");
    CHECK(client_open(file->client, &fake_cred, client_file_ino(file), &other) == 0);
    CHECK(client_lock(file, &first_bytes, NULL) == 0);
    client_file_opened(file, &first);
    client_file_opened(other, &second);
    first.cap.mac = 1;
    second.cap.mac = 0;
    session->steps.groups[FAKE_META_GROUP] = CFS_ROOT_INO;
    session->life++;
    struct client *client = fake_client(&continues);
    file = client_file_restore(client, &first);
    (void)client_file_restore(client, &second);
    client_files_restored(client);
    const uint64_t began_ns = env_now_ns();
    CHECK(client_lock(file, &first_bytes, NULL) == 0);
    CHECK(env_now_ns() - began_ns < NS_PER_S);
}

static void run(void (*body)(void))
{
    session = shared_new(sizeof *session);
    fake_start(1);
    fake.free_bytes = 1ull << 40;
    fake_run(body);
    fake_free();
}

static void fsync_covers(void **state)
{
    run(fsync_body);
}

static void mtime(void **state)
{
    run(mtime_body);
    run(many_mtimes_body);
}

static void locks(void **state)
{
    run(locks_body);
}

static void handed_over(void **state)
{
    run(handed_over_body);
}

static void numbers(void **state)
{
    run(numbers_body);
}

static void own_lease(void **state)
{
    run(lease_body);
}

static void begun_write(void **state)
{
    run(begun_write_body);
}

static void latch(void **state)
{
    run(latch_body);
    run(inherited_part_body);
}

static void other_try(void **state)
{
    run(other_try_body);
}

static void loss(void **state)
{
    run(loss_body);
}

static void closed_loss(void **state)
{
    run(closed_loss_body);
}

static void told_write(void **state)
{
    run(told_write_body);
}

static void told_step(void **state)
{
    run(told_step_body);
}

static void lost_step(void **state)
{
    run(lost_step_body);
}

static void read_after_step(void **state)
{
    run(read_after_step_body);
}

static void untold(void **state)
{
    run(untold_body);
}

static void losses_cost_nothing(void **state)
{
    run(losses_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_instruction),
        cmocka_unit_test(locker),
        cmocka_unit_test(locks),
        cmocka_unit_test(handed_over),
        cmocka_unit_test(fsync_covers),
        cmocka_unit_test(mtime),
        cmocka_unit_test(numbers),
        cmocka_unit_test(own_lease),
        cmocka_unit_test(begun_write),
        cmocka_unit_test(other_try),
        cmocka_unit_test(latch),
        cmocka_unit_test(loss),
        cmocka_unit_test(closed_loss),
        cmocka_unit_test(told_write),
        cmocka_unit_test(told_step),
        cmocka_unit_test(lost_step),
        cmocka_unit_test(read_after_step),
        cmocka_unit_test(untold),
        cmocka_unit_test(losses_cost_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
