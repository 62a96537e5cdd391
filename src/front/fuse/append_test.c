/* SPDX-License-Identifier: MIT */
/* Goal: a recall of the write lease ends between two writes, and never waits without a bound.
 * Method: requests as bytes in virtual time, with a client on fake servers behind them. The kernel
 * gives a visit the lock when the test says so. test/system/append_parts.py has the real one. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

enum { PART = 1000, LAST_PART = 10, WRITER = 7, OTHER_WRITER = 8 };
enum { UNSEEN_WRITER = INT32_MAX, FAR = 1 << 20 }; /* /proc has no such thread */
#define SOON_NS (5 * NS_PER_MS)

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint64_t ino;
    uint64_t fh, closed_fh;
    uint8_t reply[256];
    bool locked; /* by a program */
    struct waitq unlocked;
    uint32_t named_writer; /* by the last visit */
    uint64_t recalled_ns;  /* when the recall was answered; 0: not yet */
} test;

static int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    if (head.unique != 0 && count == 2) {
        CHECK(parts[1].iov_len <= sizeof test.reply);
        memcpy(test.reply, parts[1].iov_base, parts[1].iov_len);
    }
    return head.len;
}

static may_yield void serve(uint32_t opcode, uint32_t thread, struct slice fixed, struct slice rest)
{
    const struct fuse_in_header head = {
        .opcode = opcode, .unique = 2, .nodeid = test.ino, .pid = thread};
    struct fuse_request request = test_request(&test.front, &test.device);
    CHECK(test_serve(&request, head, fixed, rest, NULL));
}

/* It goes by a descriptor, so it makes no request before it has the lock. */
static may_yield int64_t kernel_visit(struct fuse_device *self, const struct fuse_errand *errand)
{
    test.named_writer = errand->writer;
    if (!errand->attribute)
        return 0;
    while (test.locked)
        (void)waitq_wait(&test.unlocked, 0);
    serve(FUSE_REMOVEXATTR, 0, slice_of(errand->attribute, strlen(errand->attribute) + 1),
          slice_of("", 0));
    return -1;
}

static void unlock(void)
{
    test.locked = false;
    waitq_wake_all(&test.unlocked);
}

/* It names the end that the client knows, so nobody asks /proc about the thread. */
static may_yield void append(uint32_t thread, uint32_t bytes)
{
    static const uint8_t data[PART];
    struct wire_attr attr;
    client_file_attr(fuse_handle_find(&test.front.handles, test.fh), &attr);
    const struct fuse_write_in in = {
        .fh = test.fh, .offset = attr.size, .size = bytes, .flags = O_WRONLY | O_APPEND};
    serve(FUSE_WRITE, thread, slice_of(&in, sizeof in), slice_of(data, bytes));
}

static may_yield void write_part(uint64_t offset, uint32_t flags, uint32_t write_flags)
{
    static const uint8_t data[PART];
    const struct fuse_write_in in = {
        .fh = test.fh, .offset = offset, .size = PART, .flags = flags, .write_flags = write_flags};
    serve(FUSE_WRITE, write_flags ? 0 : UNSEEN_WRITER, slice_of(&in, sizeof in),
          slice_of(data, PART));
}

static may_yield void open_file(bool has_visits)
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    const struct fuse_create_in in = {.flags = O_CREAT | O_WRONLY | O_APPEND,
                                      .mode = S_IFREG | 0644};
    struct fuse_options mount = {.mountpoint = "/mnt"};
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } out;
    memset(&test, 0, sizeof test);
    waitq_init(&test.unlocked);
    test.device = (struct fuse_device){.writev = kernel_writev,
                                       .notify = kernel_writev,
                                       .visit = has_visits ? kernel_visit : NULL};
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&test.front, fake_client(&(struct client_options){0}), &mount);
    client_on_forget(test.front.client, fuse_serve_forget, &test.front);
    client_on_latched(test.front.client, fuse_latch_recalled);
    test.front.devices[0] = &test.device;
    test.front.features.io_bytes = 1 << 20;
    test.ino = CFS_ROOT_INO;
    serve(FUSE_CREATE, 0, slice_of(&in, sizeof in), slice_of("log", 4));
    memcpy(&out, test.reply, sizeof out);
    test.ino = out.entry.nodeid;
    test.fh = out.open.fh;
    test.locked = true;
}

/* With a call that has had one part. */
static may_yield void start(bool has_visits)
{
    open_file(has_visits);
    append(WRITER, PART);
}

static may_yield void recall_fiber(void *arg)
{
    fake_recall_writer(test.front.client, test.ino);
    test.recalled_ns = env_now_ns();
}

/* Returns when the recall has begun. */
static uint64_t recall(void)
{
    fiber_spawn("recall", recall_fiber, NULL);
    return env_now_ns();
}

/* Is the recall answered at that time, and not before? */
static may_yield bool ends_at(uint64_t end_ns)
{
    fiber_sleep_until(end_ns + SOON_NS);
    return test.recalled_ns + SOON_NS > end_ns;
}

static void visited_body(void)
{
    start(true);
    recall();
    for (uint32_t i = 0; i < 8; i++) { /* longer than HELD_PART_NS in all */
        fiber_sleep(NS_PER_S);
        append(WRITER, PART);
    }
    CHECK(test.named_writer == WRITER);
    unlock();
    CHECK(ends_at(env_now_ns()));
}

/* Q3 in client/part.c */
static void written_body(void)
{
    open_file(true);
    write_part(FAR, O_WRONLY, 0);
    write_part(0, O_WRONLY, FUSE_WRITE_CACHE);
    recall();
    fiber_sleep(NS_PER_S);
    write_part(FAR + PART, O_WRONLY, 0);
    CHECK(test.named_writer == UNSEEN_WRITER && !client_has_appended(test.front.client, test.ino));
    unlock();
    CHECK(ends_at(env_now_ns()));
}

/* J6, J8 */
static void unawaited_body(void)
{
    open_file(true);
    const struct fuse_fsync_in in = {.fh = test.fh};
    write_part(FAR, O_WRONLY | O_DIRECT, 0);
    CHECK(client_part_ns(test.front.client, test.ino) != 0);
    serve(FUSE_FSYNC, UNSEEN_WRITER, slice_of(&in, sizeof in), slice_of("", 0));
    CHECK(client_part_ns(test.front.client, test.ino) == 0);
    write_part(FAR, O_WRONLY | O_DIRECT, 0);
    CHECK(client_part_ns(test.front.client, test.ino) == 0);
}

static void last_part_body(void)
{
    start(true);
    append(WRITER, LAST_PART);
    CHECK(ends_at(recall()) && test.named_writer == 0);
}

/* H29 in client/held_recall.c */
static void stands_still_body(void)
{
    start(true);
    fiber_sleep_until(recall() + 4900 * NS_PER_MS);
    CHECK(test.recalled_ns == 0);
    fiber_sleep(NS_PER_S);
    CHECK(test.recalled_ns != 0);
    unlock();
}

/* J3 */
static void unvisited_body(void)
{
    start(false);
    recall();
    for (uint32_t i = 0; i < 3; i++) {
        fiber_sleep(40 * NS_PER_MS);
        append(WRITER, PART);
    }
    CHECK(ends_at(env_now_ns() + 50 * NS_PER_MS));
}

static void unvisited_busy_body(void)
{
    start(false);
    const uint64_t began_ns = recall();
    for (uint32_t i = 0; i < 4; i++) {
        fiber_sleep(45 * NS_PER_MS);
        append(WRITER, PART);
    }
    CHECK(ends_at(began_ns + 200 * NS_PER_MS));
}

/* J6 */
static void other_thread_body(void)
{
    start(false);
    const uint64_t began_ns = recall();
    fiber_sleep(20 * NS_PER_MS);
    append(OTHER_WRITER, PART);
    CHECK(ends_at(began_ns + 20 * NS_PER_MS));
}

/* J6. Another thread's close tells nothing. */
static void close_body(void)
{
    start(true);
    const struct fuse_flush_in in = {.fh = test.fh};
    serve(FUSE_FLUSH, OTHER_WRITER, slice_of(&in, sizeof in), slice_of("", 0));
    CHECK(client_part_ns(test.front.client, test.ino) != 0);
    serve(FUSE_FLUSH, WRITER, slice_of(&in, sizeof in), slice_of("", 0));
    CHECK(ends_at(recall()) && test.named_writer == 0);
}

/* A first part that has to wait for the server. It may go on, whatever has ended meanwhile. */
static may_yield void first_part_beside(fiber_fn meanwhile, uint32_t thread)
{
    sim_pause(fake.server[0], true);
    sim_pause(fake.server[1], true);
    fiber_spawn("meanwhile", meanwhile, NULL);
    append(thread, PART);
    CHECK(client_part_ns(test.front.client, test.ino) != 0);
}

static may_yield void resume_fiber(void *arg)
{
    fiber_sleep(SOON_NS);
    sim_pause(fake.server[0], false);
    sim_pause(fake.server[1], false);
}

/* J3 is for the call that has had a part, and not for the next one. */
static void next_call_body(void)
{
    start(false);
    recall();
    fiber_sleep(20 * NS_PER_MS);
    first_part_beside(resume_fiber, OTHER_WRITER);
}

static may_yield void release_fiber(void *arg)
{
    const struct fuse_release_in in = {.fh = test.closed_fh};
    fiber_spawn("resume", resume_fiber, NULL);
    serve(FUSE_RELEASE, 0, slice_of(&in, sizeof in), slice_of("", 0));
}

/* Linux does not wait for a RELEASE. So it may come after the thread's next call has begun. */
static void late_release_body(void)
{
    const struct fuse_open_in in = {.flags = O_WRONLY | O_APPEND};
    struct fuse_open_out out;
    start(true);
    serve(FUSE_OPEN, WRITER, slice_of(&in, sizeof in), slice_of("", 0));
    memcpy(&out, test.reply, sizeof out);
    test.closed_fh = test.fh;
    test.fh = out.fh;
    fiber_sleep(2 * META_LEASE_NS);
    first_part_beside(release_fiber, WRITER);
}

/* H30 in client/held.c */
static void end_body(void)
{
    start(true);
    client_flush_for_next(test.front.client);
    CHECK(client_writes_alone(test.front.client, test.ino));
    client_flush_all(test.front.client);
    CHECK(!client_writes_alone(test.front.client, test.ino));
}

static void test_visited(void **state)
{
    fake_play(20, visited_body);
    fake_play(20, last_part_body);
    fake_play(20, stands_still_body);
    fake_play(20, close_body);
}

static void test_written(void **state)
{
    fake_play(20, written_body);
    fake_play(20, unawaited_body);
}

static void test_unvisited(void **state)
{
    fake_play(20, unvisited_body);
    fake_play(20, unvisited_busy_body);
    fake_play(20, other_thread_body);
}

static void test_next_call(void **state)
{
    fake_play(20, next_call_body);
}

static void test_late_release(void **state)
{
    fake_play(20, late_release_body);
}

static void test_end(void **state)
{
    fake_play(20, end_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_visited),   cmocka_unit_test(test_unvisited),
        cmocka_unit_test(test_next_call), cmocka_unit_test(test_late_release),
        cmocka_unit_test(test_end),       cmocka_unit_test(test_written)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
