/* SPDX-License-Identifier: MIT */
/* Goal: programs that wait for locks hold nobody up, and end at once when they are interrupted;
 * close(2) costs no request where nothing is locked. Calls end in time if servers are silent.
 * A close counts before the kernel has told of it.
 * Method: a device that hands over what the test puts into a queue, with a client on fake servers
 * behind it, where another client may have locked everything. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "base/mem.h"
#include "client/client_test_util.h"
#include "format/disk_meta.h"
#include "front/fuse/keep.h"
#include "front/fuse/releases.h"

enum { WAITING = FUSE_BULK_MAX + 100, REQUESTS = 2 * KEEP_REQUESTS };
enum { JOB = 7 * FUSE_BACKGROUND_MAX }; /* files */

static struct {
    struct fuse_front front;
    struct {
        uint8_t bytes[128];
        uint32_t count;
    } requests[REQUESTS];
    uint32_t asked; /* from 1: the number is the index + 1, times 2 */
    uint32_t read;
    int answers[REQUESTS]; /* 1: none yet */
    uint32_t answered;
    uint32_t uid;       /* of the next requests */
    uint64_t held[JOB]; /* handles: each answer brings the RELEASE of the last one */
    uint32_t held_count;
    struct client_file *later[JOB]; /* the same, but the last one gets its handle only then */
    uint32_t later_count;
    uint64_t mapped; /* a handle of which each answer brings a writeback; or 0 */
    bool over;
    struct waitq news;
} test;

static void ask_release(uint64_t fh);
static void ask_writeback(uint64_t fh);

static void open_and_close(void)
{
    ask_release(fuse_handle_add(&test.front.handles, test.later[--test.later_count]));
}

static int64_t test_read(struct fuse_device *self, void *data, size_t bytes)
{
    while (test.read == test.asked && !test.over)
        (void)waitq_wait(&test.news, 0);
    if (test.over)
        return -ENODEV;
    uint32_t index = test.read++;
    CHECK(test.requests[index].count <= bytes);
    memcpy(data, test.requests[index].bytes, test.requests[index].count);
    return test.requests[index].count;
}

static int64_t test_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    uint32_t index = (uint32_t)(head.unique / 2 - 1);
    CHECK(index < test.asked && test.answers[index] == 1);
    test.answers[index] = head.error;
    test.answered++;
    if (test.held_count > 0)
        ask_release(test.held[--test.held_count]);
    if (test.later_count > 0)
        open_and_close();
    if (test.mapped)
        ask_writeback(test.mapped);
    return head.len;
}

static bool test_gone(struct fuse_device *self)
{
    return test.over;
}

static bool test_is_empty(struct fuse_device *self)
{
    return test.read == test.asked;
}

/* The request's index. */
static uint32_t ask(uint32_t opcode, uint64_t ino, struct slice body)
{
    uint32_t index = test.asked;
    CHECK(index < REQUESTS);
    struct fuse_in_header head = {
        .len = (uint32_t)sizeof head + body.bytes,
        .opcode = opcode,
        .unique = 2 * (index + 1),
        .nodeid = ino,
        .uid = test.uid,
    };
    test.answers[index] = 1;
    memcpy(test.requests[index].bytes, &head, sizeof head);
    memcpy(test.requests[index].bytes + sizeof head, body.data, body.bytes);
    test.requests[index].count = head.len;
    test.asked++;
    waitq_wake_all(&test.news);
    return index;
}

static uint32_t ask_lock(uint32_t opcode, uint64_t fh, uint64_t owner, uint32_t type)
{
    const struct fuse_lk_in in = {.fh = fh, .owner = owner, .lk = {0, 9, type, 1}};
    uint64_t ino = client_file_ino(fuse_handle_find(&test.front.handles, fh));
    return ask(opcode, ino, slice_of(&in, sizeof in));
}

static uint32_t ask_flush(uint64_t fh, uint64_t owner)
{
    const struct fuse_flush_in in = {.fh = fh, .lock_owner = owner};
    uint64_t ino = client_file_ino(fuse_handle_find(&test.front.handles, fh));
    return ask(FUSE_FLUSH, ino, slice_of(&in, sizeof in));
}

static void ask_release(uint64_t fh)
{
    const struct fuse_release_in in = {.fh = fh};
    uint64_t ino = client_file_ino(fuse_handle_find(&test.front.handles, fh));
    (void)ask(FUSE_RELEASE, ino, slice_of(&in, sizeof in));
}

static void ask_writeback(uint64_t fh)
{
    const struct {
        struct fuse_write_in in;
        uint64_t bytes;
    } write = {{.fh = fh,
                .offset = (1 + test.asked % 256) * 8192,
                .size = sizeof write.bytes,
                .write_flags = FUSE_WRITE_CACHE},
               7};
    uint64_t ino = client_file_ino(fuse_handle_find(&test.front.handles, fh));
    (void)ask(FUSE_WRITE, ino, slice_of(&write, sizeof write));
}

/* Soon: within what a few requests to servers take. */
static void check_answer(uint32_t index, int error)
{
    for (uint32_t i = 0; i < 20 && test.answers[index] == 1; i++)
        fiber_sleep(NS_PER_MS);
    CHECK(test.answers[index] == error);
}

/* A user asks for so many locks that are taken. Returns how many of his requests wait. */
static uint32_t flood(uint64_t fh, uint32_t uid, uint32_t count)
{
    const uint32_t first = test.asked;
    uint32_t waiting = 0;
    test.uid = uid;
    for (uint32_t i = 0; i < count; i++) {
        const struct fuse_lk_in in = {.fh = fh,
                                      .owner = 100 + first + i,
                                      .lk = {0, 9, F_WRLCK, 1},
                                      .lk_flags = FUSE_LK_FLOCK};
        (void)ask(FUSE_SETLKW, client_file_ino(fuse_handle_find(&test.front.handles, fh)),
                  slice_of(&in, sizeof in));
        if (i % 128 == 0)
            fiber_sleep(NS_PER_MS);
    }
    fiber_sleep(100 * NS_PER_MS);
    check_answer(ask(FUSE_GETATTR, 1, slice_of(&(struct fuse_getattr_in){0}, 16)), 0);
    for (uint32_t i = first; i < first + count; i++) {
        CHECK(test.answers[i] == 1 || test.answers[i] == -ENOLCK);
        waiting += test.answers[i] == 1;
    }
    return waiting;
}

/* More programs want to wait than there are buffers for requests. */
static void check_floods(uint64_t fh)
{
    const uint32_t unanswered = test.asked - test.answered;
    fake.locked = true;
    uint32_t waiting = flood(fh, 1000, KEEP_REQUESTS + 1);
    CHECK(waiting == FUSE_LOCK_WAITS_FREE + FUSE_LOCK_WAITS_USER);
    for (uint32_t uid = 1001; uid < 1005; uid++)
        waiting += flood(fh, uid, FUSE_LOCK_WAITS_USER);
    CHECK(waiting == FUSE_LOCK_WAITS_MAX);
    fake.locked = false;
    check_answer(ask_lock(FUSE_SETLKW, fh, 1, F_WRLCK), 0); /* it need not wait */
    fiber_sleep(6 * NS_PER_S);
    CHECK(test.asked - test.answered == unanswered);
    fake.locked = true;
    CHECK(flood(fh, 1000, 2 * FUSE_LOCK_WAITS_FREE) == 2 * FUSE_LOCK_WAITS_FREE);
    fake.locked = false;
    fiber_sleep(6 * NS_PER_S);
}

/* Returns the handle of an open file. */
static uint64_t start(void)
{
    static struct fuse_device device = {.read = test_read,
                                        .writev = test_writev,
                                        .notify = test_writev,
                                        .gone = test_gone,
                                        .is_empty = test_is_empty};
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options fuse_options = {.mountpoint = "/mnt"};
    CHECK(fuse_keep_open(&fds, &fuse_options.keep) == 0);
    struct client *client = fake_client(&options);
    memset(&test, 0, sizeof test);
    waitq_init(&test.news);
    fuse_front_init(&test.front, client, &fuse_options);
    uint64_t fh = fuse_handle_add(&test.front.handles, create(client, "file"));
    fuse_channel_start(&test.front, &device);
    return fh;
}

static void stop(void)
{
    test.over = true;
    waitq_wake_all(&test.news);
    while (test.front.readers > 0)
        (void)waitq_wait(&test.front.idle, 0);
}

static void body(void)
{
    const uint64_t fh = start();
    check_answer(ask_flush(fh, 1), 0);
    CHECK(fake.calls[RPC_LOCK] == 0);
    check_answer(ask_lock(FUSE_SETLK, fh, 1, F_WRLCK), 0);
    check_answer(ask_flush(fh, 2), 0); /* another process */
    CHECK(fake.calls[RPC_LOCK] == 1);
    check_answer(ask_flush(fh, 1), 0);
    CHECK(fake.calls[RPC_LOCK] == 2);
    check_answer(ask_lock(FUSE_SETLK, fh, 1, 77), -EINVAL);

    fake.locked = true;
    check_answer(ask_lock(FUSE_SETLK, fh, 1, F_RDLCK), -EAGAIN);
    uint32_t first = test.asked, before = test.answered;
    for (uint32_t i = 0; i < WAITING; i++)
        (void)ask_lock(FUSE_SETLKW, fh, 100 + i, F_WRLCK);
    fiber_sleep(NS_PER_S);
    CHECK(test.answered == before && test.front.serving == 0);
    check_answer(ask(FUSE_GETATTR, 1, slice_of(&(struct fuse_getattr_in){0}, 16)), 0);
    const struct fuse_interrupt_in gone = {.unique = 2 * (first + 7 + 1)};
    (void)ask(FUSE_INTERRUPT, 0, slice_of(&gone, sizeof gone));
    check_answer(first + 7, -EINTR);
    fake.locked = false;
    fiber_sleep(6 * NS_PER_S); /* no server calls them here: they ask again by themselves */
    for (uint32_t i = 0; i < WAITING; i++)
        CHECK(test.answers[first + i] == (i == 7 ? -EINTR : 0));
    check_floods(fh);
    stop();
}

static void locks(void **state)
{
    fake_play(20, body);
}

/* ---- silent servers -------------------------------------------------------------------------- */

#define TIMEOUT_NS (60 * NS_PER_S)

static const struct fake_fault silence = {0, UINT32_MAX, -ERR_NO_QUORUM, false};

/* A program closes one descriptor in vain, and locks by another one. */
static void lock_again_body(void)
{
    const uint64_t fh = start();
    check_answer(ask_lock(FUSE_SETLK, fh, 1, F_WRLCK), 0);
    fake.faults[RPC_LOCK] = silence;
    const uint32_t closes = ask_flush(fh, 1);
    fiber_sleep(TIMEOUT_NS + NS_PER_S);
    CHECK(test.answers[closes] == 0);
    const uint32_t tries = ask_lock(FUSE_SETLK, fh, 1, F_WRLCK);
    const uint32_t waits = ask_lock(FUSE_SETLKW, fh, 1, F_WRLCK);
    fiber_sleep(TIMEOUT_NS + NS_PER_S);
    CHECK(test.answers[tries] == -EIO && test.answers[waits] == -EIO);
    fake.faults[RPC_LOCK].count = 0;
    fiber_sleep(2 * NS_PER_S);
    CHECK(fake.locks[1].count == 0);
    check_answer(ask_lock(FUSE_SETLK, fh, 1, F_WRLCK), 0);
    stop();
}

static void lock_after_vain_close(void **state)
{
    fake_play(20, lock_again_body);
}

/* One thread waits for a lock, and another one closes a descriptor. */
static void closed_beside_body(void)
{
    const uint64_t fh = start();
    check_answer(ask_lock(FUSE_SETLK, fh, 1, F_RDLCK), 0);
    fake.locked = true;
    const uint32_t waits = ask_lock(FUSE_SETLKW, fh, 1, F_WRLCK);
    fiber_sleep(NS_PER_S);
    CHECK(test.answers[waits] == 1);
    fake.faults[RPC_LOCK] = silence;
    (void)ask_flush(fh, 1);
    fiber_sleep(TIMEOUT_NS + NS_PER_S);
    CHECK(test.answers[waits] == -EIO);
    fake.faults[RPC_LOCK].count = 0;
    fake.locked = false;
    fiber_sleep(2 * NS_PER_S);
    CHECK(fake.locks[1].count == 0);
    stop();
}

static void waiter_beside_vain_close(void **state)
{
    fake_play(20, closed_beside_body);
}

/* flock(2) unlocks by SETLKW. That waits for what a write has left, and then for its answer. */
static void unlock_written_body(void)
{
    const uint64_t fh = start();
    const struct buf_slice data = {buf_new(9000), 0, 9000};
    memset(data.buf->data, 7, data.bytes);
    check_answer(ask_lock(FUSE_SETLKW, fh, 1, F_WRLCK), 0);
    for (uint32_t i = 0; i < 2; i++) /* the second one leaves the size, and so sends no time */
        CHECK(client_write(fuse_handle_find(&test.front.handles, fh), 0, data) == 0);
    buf_put(data.buf);
    sim_pause(fake.server[0], true);
    sim_pause(fake.server[1], true);
    const uint32_t unlocks = ask_lock(FUSE_SETLKW, fh, 1, F_UNLCK);
    fiber_sleep(TIMEOUT_NS + NS_PER_S);
    CHECK(test.answers[unlocks] == -EIO);
    stop();
}

static void unlock_after_write(void **state)
{
    fake_play(20, unlock_written_body);
}

/* Many programs wait for servers. */
static void df_body(void)
{
    const struct fuse_getattr_in get = {0};
    (void)start();
    fiber_sleep(2 * NS_PER_S); /* what the creation has told of the root is old */
    check_answer(ask(FUSE_GETATTR, 1, slice_of(&get, sizeof get)), 0);
    check_answer(ask(FUSE_STATFS, 1, text("")), 0);
    fiber_sleep(2 * NS_PER_S);
    sim_pause(fake.server[0], true);
    const uint32_t first = test.asked;
    for (uint32_t i = 0; i < WAITING; i++)
        (void)ask(FUSE_LOOKUP, 1, slice_of("name", 5));
    const uint32_t looks = ask(FUSE_GETATTR, 1, slice_of(&get, sizeof get));
    const uint32_t counts = ask(FUSE_STATFS, 1, text(""));
    fiber_sleep(2 * NS_PER_S);
    CHECK(test.answers[looks] == 0 && test.answers[counts] == 0);
    CHECK(test.front.serving == WAITING);
    sim_pause(fake.server[0], false);
    fiber_sleep(NS_PER_S);
    for (uint32_t i = 0; i < WAITING; i++)
        CHECK(test.answers[first + i] == -ENOENT);
    stop();
}

static void df_passes_a_crowd(void **state)
{
    fake_play(20, df_body);
}

/* The second server's group has the inodes of one slot, and is silent. */
static void silent_group_body(void)
{
    enum { SLOT = 7, CROWD = 4096 };
    const struct slice name = slice_of("name", 5);
    (void)start();
    fake.meta_slots[SLOT] = FAKE_DATA_GROUP_B;
    sim_pause(fake.server[1], true);
    const uint32_t first = test.asked;
    for (uint32_t i = 0; i < CROWD; i++)
        (void)ask(i % 2 ? FUSE_LOOKUP : FUSE_UNLINK, ((uint64_t)SLOT << META_INO_BITS) + i, name);
    fiber_sleep(NS_PER_S);
    check_answer(ask(FUSE_LOOKUP, 1, name), -ENOENT);
    check_answer(ask(FUSE_UNLINK, 1, name), -ENOENT);
    CHECK(test.asked - test.answered == CROWD);
    fiber_sleep(TIMEOUT_NS - NS_PER_S + 200 * NS_PER_MS);
    for (uint32_t i = 0; i < CROWD; i++)
        CHECK(test.answers[first + i] == -EIO);
    stop();
}

static void calls_pass_a_crowd(void **state)
{
    fake_play(20, silent_group_body);
}

static uint32_t ask_direct_read(uint64_t fh, uint32_t bytes)
{
    const struct fuse_read_in in = {.fh = fh, .size = bytes, .read_flags = FUSE_READ_LOCKOWNER};
    uint64_t ino = client_file_ino(fuse_handle_find(&test.front.handles, fh));
    return ask(FUSE_READ, ino, slice_of(&in, sizeof in));
}

static void bulk_body(void)
{
    static const uint8_t bytes[2 * FUSE_BULK_BYTES];
    const uint64_t fh = start();
    CHECK(write_at(fuse_handle_find(&test.front.handles, fh), 0, bytes, sizeof bytes) == 0);
    sim_pause(fake.server[0], true);
    sim_pause(fake.server[1], true);
    const uint32_t first = test.asked;
    for (uint32_t i = 0; i < WAITING; i++)
        (void)ask_direct_read(fh, sizeof bytes);
    (void)ask_direct_read(fh, FUSE_BULK_BYTES);
    fiber_sleep(100 * NS_PER_MS);
    uint32_t served = 0;
    const struct fuse_request *request;
    list_for_each (request, &test.front.patients, patient)
        served++;
    CHECK(served == FUSE_BULK_MAX + 1);
    sim_pause(fake.server[0], false);
    sim_pause(fake.server[1], false);
    fiber_sleep(NS_PER_S);
    for (uint32_t i = 0; i <= WAITING; i++)
        CHECK(test.answers[first + i] == 0);
    stop();
}

static void large_direct_reads_take_turns(void **state)
{
    fake_play(20, bulk_body);
}

static uint32_t ask_read(uint64_t fh)
{
    const struct fuse_read_in in = {.fh = fh, .size = 4096};
    uint64_t ino = client_file_ino(fuse_handle_find(&test.front.handles, fh));
    return ask(FUSE_READ, ino, slice_of(&in, sizeof in));
}

/* So many reads of one file end in vain. Does one of another file, just then, end with them? */
static bool ends_with(uint32_t count, uint64_t fh, uint64_t other_fh)
{
    for (uint32_t i = 0; i < count; i++)
        (void)ask_read(fh);
    while (test.answered < test.asked)
        fiber_sleep(10 * NS_PER_MS);
    const uint32_t next = ask_read(other_fh);
    fiber_sleep(NS_PER_S);
    const bool ended = test.answers[next] != 1;
    fiber_sleep(TIMEOUT_NS);
    CHECK(test.answers[next] == -EIO);
    return ended;
}

/* W5 in patience.c */
static void held_back_body(void)
{
    const uint64_t fh = start();
    const uint64_t other = fuse_handle_add(&test.front.handles, create(test.front.client, "other"));
    fiber_sleep(2 * NS_PER_S);
    sim_pause(fake.server[0], true);
    CHECK(!ends_with(FUSE_BACKGROUND_MAX - 1, fh, other));
    CHECK(ends_with(FUSE_BACKGROUND_MAX, fh, other));
    stop();
}

static void reads_that_the_kernel_held_back(void **state)
{
    fake_play(20, held_back_body);
}

/* ---- closes that the kernel has yet to tell of (releases.c) ---------------------------------- */

static void resume_fiber(void *arg)
{
    fiber_sleep(50 * NS_PER_MS);
    sim_pause(fake.server[0], false);
    sim_pause(fake.server[1], false);
}

static void ask_slow_reads(uint64_t read_fh, uint32_t reads)
{
    fiber_sleep(2 * NS_PER_S); /* the reads need a server */
    sim_pause(fake.server[0], true);
    sim_pause(fake.server[1], true);
    fiber_spawn("resume", resume_fiber, NULL);
    for (uint32_t i = 0; i < reads; i++)
        (void)ask_read(read_fh);
}

/* The kernel releases fh only when it has an answer to one of these reads. */
static void release_behind_reads(uint64_t fh, uint64_t read_fh, uint32_t reads)
{
    ask_slow_reads(read_fh, reads);
    test.held[test.held_count++] = fh;
}

static bool stays_open(uint64_t fh)
{
    struct client_opened opened;
    client_file_opened(fuse_handle_find(&test.front.handles, fh), &opened);
    const struct client_closing closing = {opened.ino, opened.open_id, env_now_ns() + NS_PER_S};
    CHECK(fuse_releases_await(&test.front, &closing));
    return client_is_open(test.front.client, opened.ino);
}

static void releases_body(void)
{
    const uint64_t other = start(), began_ns = env_now_ns();
    CHECK(stays_open(other) && env_now_ns() == began_ns);
    uint64_t fh = fuse_handle_add(&test.front.handles, create(test.front.client, "unread"));
    ask_release(fh);
    CHECK(!stays_open(fh));
    fh = fuse_handle_add(&test.front.handles, create(test.front.client, "read ahead"));
    release_behind_reads(fh, fh, 1);
    CHECK(!stays_open(fh));
    fh = fuse_handle_add(&test.front.handles, create(test.front.client, "held back"));
    release_behind_reads(fh, other, FUSE_BACKGROUND_MAX);
    CHECK(!stays_open(fh));
    stop();
}

static void releases_are_awaited(void **state)
{
    fake_play(20, releases_body);
}

/* Its RELEASE needs a server. */
static struct client_file *open_locked(uint64_t ino, uint64_t owner)
{
    const struct client_lock lock = {.owner = owner, .range = {.last = 9, .mode = RANGE_SHARED}};
    struct client_file *file;
    CHECK(client_open(test.front.client, &(struct client_cred){0}, ino, &file) == 0);
    CHECK(client_lock(file, &lock, NULL) == 0);
    return file;
}

/* A job has ended. Most RELEASEs come long after the question, and ours is the last one. */
static void job_body(void)
{
    const uint64_t other = start();
    const uint64_t ino = client_file_ino(fuse_handle_find(&test.front.handles, other));
    const uint64_t fh = fuse_handle_add(&test.front.handles, create(test.front.client, "lock"));
    test.held[test.held_count++] = fh;
    while (test.held_count < JOB) {
        struct client_file *file = open_locked(ino, test.held_count);
        test.held[test.held_count++] = fuse_handle_add(&test.front.handles, file);
    }
    for (uint32_t i = 0; i < FUSE_BACKGROUND_MAX; i++)
        ask_release(test.held[--test.held_count]);
    CHECK(!stays_open(fh));
    stop();
}

static void releases_of_a_job_are_awaited(void **state)
{
    fake_play(20, job_body);
}

/* Programs open and close files all the time, so the kernel never has a free seat. */
static void busy_body(void)
{
    const uint64_t other = start();
    const uint64_t ino = client_file_ino(fuse_handle_find(&test.front.handles, other));
    const uint64_t fh = fuse_handle_add(&test.front.handles, create(test.front.client, "lock"));
    for (uint32_t i = 0; i < JOB; i++)
        test.later[i] = open_locked(ino, i);
    test.later_count = JOB;
    for (uint32_t i = 0; i < FUSE_BACKGROUND_MAX; i++)
        open_and_close();
    CHECK(stays_open(fh) && test.later_count > 0);
    stop();
}

static void later_releases_are_not_awaited(void **state)
{
    fake_play(20, busy_body);
}

/* Writebacks have all seats for ever. They may be older than the close, but not for long. */
static void writebacks_body(void)
{
    test.mapped = start();
    const uint64_t fh = fuse_handle_add(&test.front.handles, create(test.front.client, "lock"));
    struct client_file *mapped = fuse_handle_find(&test.front.handles, test.mapped);
    CHECK(write_at(mapped, 300 * 8192, "end", 3) == 0); /* a writeback makes no file longer */
    fake.object_ns = 10 * NS_PER_MS;
    for (uint32_t i = 0; i < FUSE_BACKGROUND_MAX; i++)
        ask_writeback(test.mapped);
    const uint64_t began_ns = env_now_ns();
    CHECK(stays_open(fh) && env_now_ns() > began_ns + 250 * NS_PER_MS);
    stop();
}

static void writebacks_are_awaited_for_a_while(void **state)
{
    fake_play(20, writebacks_body);
}

/* The holder's own direct read waits for a silent server. */
static void direct_body(void)
{
    const uint64_t fh = start();
    fiber_sleep(2 * NS_PER_S); /* the read needs a server */
    sim_pause(fake.server[0], true);
    const uint32_t reads = ask_direct_read(fh, 4096);
    CHECK(stays_open(fh) && test.answers[reads] == 1);
    stop();
}

static void direct_reads_are_not_awaited(void **state)
{
    fake_play(20, direct_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(locks),
        cmocka_unit_test(lock_after_vain_close),
        cmocka_unit_test(waiter_beside_vain_close),
        cmocka_unit_test(unlock_after_write),
        cmocka_unit_test(df_passes_a_crowd),
        cmocka_unit_test(calls_pass_a_crowd),
        cmocka_unit_test(large_direct_reads_take_turns),
        cmocka_unit_test(releases_are_awaited),
        cmocka_unit_test(releases_of_a_job_are_awaited),
        cmocka_unit_test(later_releases_are_not_awaited),
        cmocka_unit_test(writebacks_are_awaited_for_a_while),
        cmocka_unit_test(direct_reads_are_not_awaited),
        cmocka_unit_test(reads_that_the_kernel_held_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
