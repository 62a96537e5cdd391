/* SPDX-License-Identifier: MIT */
/* Goal: the invariants of share_ring.c hold at moments that a real program cannot choose.
 * Method: the test is both kernel and program, with a client on fake servers behind the front. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/resource.h>

#include <cmocka.h>

#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"
#include "front/fuse/share.h"

enum { FILE_BYTES = 256 << 10, BYTES = 100, USER = 1000, OPEN_MAX = 64 };

struct program {
    uint64_t fh;
    uint64_t id;
    struct share_ring *ring;
};

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint64_t ino;
    uint8_t reply[256];
    uint64_t drop_ns; /* so long the kernel takes to drop pages */
    struct program programs[OPEN_MAX];
    uint32_t count;
} test;

/* ---- the kernel ------------------------------------------------------------------------------ */

static int64_t test_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    CHECK(head.unique == 0 || head.error == 0);
    if (head.unique != 0 && count == 2)
        memcpy(test.reply, parts[1].iov_base, MIN(parts[1].iov_len, sizeof test.reply));
    return head.len;
}

static int64_t test_notify(struct fuse_device *self, const struct iovec *parts, int count)
{
    fiber_sleep(test.drop_ns);
    return test_writev(self, parts, count);
}

static void serve(uint32_t opcode, const void *in, uint32_t bytes)
{
    const struct fuse_in_header head = {.opcode = opcode, .unique = 2, .nodeid = test.ino};
    struct fuse_request request = test_request(&test.front, &test.device);
    CHECK(test_serve(&request, head, slice_of(in, bytes), (struct slice){0}, NULL));
}

/* With a file of zeroes. The client knows that servers have room. */
static void start(void)
{
    static const uint8_t zeroes[FILE_BYTES];
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options mount = {.mountpoint = "/mnt", .share_bytes = 8 << 20};
    memset(&test, 0, sizeof test);
    test.device = (struct fuse_device){.writev = test_writev, .notify = test_notify};
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&test.front, fake_client(&options), &mount);
    test.front.devices[0] = &test.device;
    struct client_file *file = create(test.front.client, "f");
    for (uint32_t i = 0; i < 2; i++)
        CHECK(write_at(file, 0, zeroes, sizeof zeroes) == 0 && client_fsync(file) == 0);
    test.ino = client_file_ino(file);
    CHECK(client_release(file) == 0);
}

static struct program *open_as(uint32_t flags)
{
    const struct fuse_open_in in = {.flags = flags | O_NOATIME};
    assert(test.count < OPEN_MAX);
    struct program *program = &test.programs[test.count++];
    serve(FUSE_OPEN, &in, sizeof in);
    *program = (struct program){0};
    memcpy(&program->fh, test.reply, sizeof program->fh);
    return program;
}

static void release(const struct program *program)
{
    const struct fuse_release_in in = {.fh = program->fh};
    serve(FUSE_RELEASE, &in, sizeof in);
}

static void release_all(void)
{
    while (test.count > 0) {
        const struct program *program = &test.programs[--test.count];
        release(program);
        if (program->ring)
            munmap(program->ring, sizeof *program->ring);
    }
}

/* ---- the program ----------------------------------------------------------------------------- */

static int attach(struct program *program, uint32_t uid)
{
    struct share_attach answer;
    int fds[2];
    const int result = ring_attach(test.front.share, program->fh, uid, &answer, fds);
    if (result < 0 || program->ring)
        return result;
    program->id = answer.ring;
    program->ring =
        mmap(NULL, sizeof *program->ring, PROT_READ | PROT_WRITE, MAP_SHARED, fds[0], 0);
    assert(program->ring != MAP_FAILED);
    return 0;
}

static struct program *attached(uint32_t flags)
{
    struct program *program = open_as(flags);
    const int result = attach(program, USER);
    assert(result == 0);
    return program;
}

static struct share_slot *post(const struct program *program, uint32_t index, uint32_t op,
                               uint64_t offset)
{
    struct share_slot *slot = &program->ring->slots[index];
    memset(program->ring->data[index], 'x', BYTES);
    *slot = (struct share_slot){SHARE_POSTED, op, offset, BYTES, .result = INT32_MIN};
    return slot;
}

static int await(const struct program *program, uint32_t index, struct fuse_request *request)
{
    *request = (struct fuse_request){.front = &test.front};
    CHECK(ring_wait(request, program->fh, &(struct share_wait){program->id, index}) == 0);
    CHECK(program->ring->slots[index].state == SHARE_DONE);
    return program->ring->slots[index].result;
}

static int call(const struct program *program, uint32_t op, uint64_t offset)
{
    struct fuse_request request;
    (void)post(program, 0, op, offset);
    return await(program, 0, &request);
}

static bool is_written(const struct program *program, uint64_t offset)
{
    CHECK(client_fsync(fuse_handle_find(&test.front.handles, program->fh)) == 0);
    return fake.data[test.ino][offset] == 'x';
}

/* Two requests in a row that take no time. */
static void make_polled(const struct program *program)
{
    CHECK(call(program, 0, 0) == -EINVAL && call(program, 0, 0) == -EINVAL);
    CHECK(program->ring->is_polled);
}

/* ---- who may --------------------------------------------------------------------------------- */

static void only_plain_writes_are_served(void)
{
    const struct program *plain = attached(O_WRONLY);
    CHECK(call(attached(O_WRONLY | O_DSYNC), SHARE_WRITE, 0) == -EAGAIN);
    CHECK(call(attached(O_WRONLY | O_APPEND), SHARE_WRITE, 0) == -EAGAIN);
    CHECK(call(attached(O_RDONLY), SHARE_WRITE, 0) == -EAGAIN);
    test.front.options.flags = MS_SYNCHRONOUS;
    CHECK(call(plain, SHARE_WRITE, 0) == -EAGAIN && !is_written(plain, 0));
    test.front.options.flags = 0;
    CHECK(call(plain, SHARE_WRITE, 0) == BYTES && is_written(plain, 0));
}

/* Landlock, for one, lets anybody open so. */
static void access_mode_3_has_no_ring(void)
{
    test.front.direct_maps = true;
    CHECK(attach(open_as(O_ACCMODE), USER) == -EBADF);
    CHECK(attach(open_as(O_ACCMODE | O_APPEND), USER) == -EBADF);
}

static void a_ring_is_of_one_user(void)
{
    struct program *program = attached(O_RDONLY);
    CHECK(attach(program, USER + 1) == -EPERM && attach(program, USER) == 0);
}

static uint32_t take_all_rings(uint32_t uid)
{
    uint32_t count = 0;
    while (attach(open_as(O_RDONLY), uid) == 0)
        count++;
    return count;
}

static void a_user_leaves_rings_to_others(void)
{
    struct rlimit before;
    CHECK(getrlimit(RLIMIT_NOFILE, &before) == 0);
    CHECK(setrlimit(RLIMIT_NOFILE, &(struct rlimit){128, before.rlim_max}) == 0); /* 16 rings */
    CHECK(take_all_rings(1) == 12 && take_all_rings(2) == 3);
    CHECK(take_all_rings(3) == 1 && take_all_rings(4) == 0);
    release_all();
    CHECK(take_all_rings(4) == 12);
    CHECK(setrlimit(RLIMIT_NOFILE, &before) == 0);
}

/* R5 */
static void a_release_punches_no_hole(void)
{
    const struct program *program = attached(O_RDONLY);
    program->ring->data[0][0] = 'x';
    release(program);
    test.count--;
    CHECK(program->ring->data[0][0] == 'x');
    munmap(program->ring, sizeof *program->ring);
}

static void an_open_closes_a_relaxed_window(void)
{
    struct fuse_request request;
    const struct program *program = attached(O_RDONLY);
    post(program, 0, SHARE_READ, 0)->fill_bytes = SHARE_PAGE_BYTES;
    CHECK(await(program, 0, &request) == BYTES);
    const struct share_window *window = window_find(test.front.share, test.ino)->shared;
    CHECK(window->until_ns > env_now_ns());
    (void)open_as(O_RDONLY);
    CHECK(window->until_ns == 0);
}

/* ---- waiting --------------------------------------------------------------------------------- */

struct waiter {
    const struct program *program;
    uint32_t index;
    struct fuse_request request;
    int result;
    bool is_done;
};

static void waiter_fiber(void *arg)
{
    struct waiter *waiter = arg;
    waiter->result = await(waiter->program, waiter->index, &waiter->request);
    waiter->is_done = true;
}

static void jobs_have_a_bound(void)
{
    static struct waiter waiters[SHARE_JOBS_MAX + SHARE_SLOTS];
    const struct program *program = NULL;
    uint32_t served = 0, refused = 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(waiters); i++) {
        program = i % SHARE_SLOTS == 0 ? attached(O_RDONLY) : program;
        waiters[i] = (struct waiter){.program = program, .index = i % SHARE_SLOTS};
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(waiters); i++) {
        (void)post(waiters[i].program, waiters[i].index, SHARE_READ, 0);
        fiber_spawn("waiter", waiter_fiber, &waiters[i]);
    }
    fiber_sleep(2 * NS_PER_S);
    for (uint32_t i = 0; i < ARRAY_COUNT(waiters); i++) {
        served += waiters[i].result == BYTES;
        refused += waiters[i].result == -EAGAIN;
    }
    CHECK(served == SHARE_JOBS_MAX && refused == SHARE_SLOTS && test.front.share->jobs == 0);
}

enum event { NOTHING, KILLED, PAGES_COME_BACK };

/* Servers take nothing, until a write has to wait for room. Then the event comes. */
static void write_across(enum event event)
{
    struct waiter waiter = {.program = attached(O_WRONLY), .is_done = true};
    uint64_t offset = 0;
    CHECK(call(waiter.program, SHARE_WRITE, offset) == BYTES);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    while (waiter.is_done && offset < FILE_BYTES / 2) {
        waiter.is_done = false;
        (void)post(waiter.program, 0, SHARE_WRITE, offset += 2 * BYTES);
        fiber_spawn("waiter", waiter_fiber, &waiter);
        fiber_sleep(2 * NS_PER_MS);
    }
    CHECK(!waiter.is_done);
    waiter.request.replied = event == KILLED;
    if (event == PAGES_COME_BACK)
        window_kernel_gets_pages(window_find(test.front.share, test.ino));
    fake.faults[RPC_OBJ_WRITE].count = 0;
    fiber_sleep(5 * NS_PER_S);
    CHECK(waiter.is_done && waiter.result == (event == NOTHING ? BYTES : -EAGAIN));
    CHECK(is_written(waiter.program, offset) == (event == NOTHING));
}

static void a_write_waits_for_room(void)
{
    write_across(NOTHING);
}

static void a_write_is_checked_after_its_wait(void)
{
    write_across(PAGES_COME_BACK);
}

static void a_killed_waiter_writes_nothing(void)
{
    write_across(KILLED);
}

/* The program then asks the kernel, and that request must not wait anew (patience.c). */
static void a_write_waits_no_longer_than_its_program(void)
{
    const struct program *program = attached(O_WRONLY);
    struct fuse_request request = {.front = &test.front};
    request.patience.until_ns = env_now_ns() + NS_PER_S;
    fake.faults[RPC_GROW] = (struct fake_fault){.count = 100, .error = -ERR_BUSY};
    (void)post(program, 0, SHARE_WRITE, 0);
    CHECK(ring_wait(&request, program->fh, &(struct share_wait){program->id, 0}) == -ETIMEDOUT);
    CHECK(request.patience.in_vain && env_now_ns() < request.patience.until_ns + NS_PER_S);
    fiber_sleep(10 * NS_PER_S);
    CHECK(!is_written(program, 0));
}

/* The program is killed while it spins, so no SHARE_WAIT comes. */
static void a_killed_spinner_writes_nothing(void)
{
    const struct program *program = attached(O_WRONLY);
    test.drop_ns = NS_PER_MS;
    for (uint32_t is_quick = 0; is_quick < 2; is_quick++) { /* the first one gets the lease */
        make_polled(program);
        const struct share_slot *slot = post(program, 1, SHARE_WRITE, 0);
        fiber_sleep(50 * NS_PER_MS);
        CHECK(slot->state == SHARE_DONE && slot->result == (is_quick ? BYTES : -EAGAIN));
        CHECK(call(program, SHARE_WRITE, FILE_BYTES / 2) == BYTES);
        CHECK(is_written(program, 0) == is_quick);
    }
}

/* The program is killed before the daemon has its SHARE_WAIT. Its parent has the same ring. */
static void nobody_begins_the_slot_of_the_dead(void)
{
    const struct program *program = attached(O_WRONLY);
    const struct share_slot *slot = post(program, 1, SHARE_WRITE, 0);
    CHECK(call(program, SHARE_WRITE, FILE_BYTES / 2) == BYTES);
    make_polled(program);
    fiber_sleep(50 * NS_PER_MS);
    CHECK(!program->ring->is_polled && slot->state == SHARE_POSTED && !is_written(program, 0));
}

/* ---- all ------------------------------------------------------------------------------------- */

static void (*body)(void);

static void whole(void)
{
    start();
    body();
    release_all();
}

#define CASES(X)                                                                                   \
    X(only_plain_writes_are_served)                                                                \
    X(access_mode_3_has_no_ring)                                                                   \
    X(a_ring_is_of_one_user)                                                                       \
    X(a_user_leaves_rings_to_others)                                                               \
    X(a_release_punches_no_hole)                                                                   \
    X(an_open_closes_a_relaxed_window)                                                             \
    X(jobs_have_a_bound)                                                                           \
    X(a_write_waits_for_room)                                                                      \
    X(a_write_is_checked_after_its_wait)                                                           \
    X(a_killed_waiter_writes_nothing)                                                              \
    X(a_write_waits_no_longer_than_its_program)                                                    \
    X(a_killed_spinner_writes_nothing)                                                             \
    X(nobody_begins_the_slot_of_the_dead)

#define X(name)                                                                                    \
    static void test_##name(void **state)                                                          \
    {                                                                                              \
        body = name;                                                                               \
        fake_start(20);                                                                            \
        fake.free_bytes = 1ull << 40;                                                              \
        fake_run(whole);                                                                           \
        fake_free();                                                                               \
    }
CASES(X)
#undef X

int main(void)
{
#define X(name) cmocka_unit_test(test_##name),
    const struct CMUnitTest tests[] = {CASES(X)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
