/* SPDX-License-Identifier: MIT */
/* The deputy with a socket for a device. test/system/no_daemon.py has it with a kernel. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "front/fuse/deputy.h"
#include "front/fuse/keep.h"

enum { SMALL = KEEP_LARGE_COUNT, NO_ANSWER = 1 };

static struct fuse_keep_fds fds;
static struct fuse_keep *keep;
static struct fuse_deputy *deputy;
static struct keep_request *rows;
static int kernel;

struct request {
    struct fuse_in_header head;
    struct fuse_lk_in in;
};

static int open_all(void **state)
{
    int sockets[2];
    fds = (struct fuse_keep_fds){.memory = memfd_create("deputy-test", 0), .keeper = -1};
    if (fuse_keep_open(&fds, &keep) < 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, sockets) < 0)
        return -1;
    kernel = sockets[0];
    fds.devices[fds.device_count++] = sockets[1];
    deputy = fuse_deputy_new(&fds);
    rows = keep->memory->requests;
    return 0;
}

static int free_rows(void **state)
{
    memset(rows, 0, sizeof keep->memory->requests);
    return 0;
}

static struct request request_of(uint32_t opcode, uint64_t unique)
{
    return (struct request){
        .head = {.len = sizeof(struct request), .opcode = opcode, .unique = unique, .nodeid = 7}};
}

static void ask(uint32_t opcode, uint64_t unique)
{
    const struct request request = request_of(opcode, unique);
    assert_int_equal(write(kernel, &request, sizeof request), sizeof request);
}

/* As a daemon that has died. */
static void leave(uint32_t number, uint32_t opcode, struct keep_request row)
{
    const struct request request = request_of(opcode, 2 * (uint64_t)number + 2);
    memcpy(keep->bufs[number].data, &request, sizeof request);
    rows[number] = row;
}

/* The error of the next answer, or the bytes of a write. */
static int answer(void)
{
    struct {
        struct fuse_out_header head;
        struct fuse_write_out out;
    } got = {0};
    return read(kernel, &got, sizeof got) < 0 ? NO_ANSWER : got.head.error + (int)got.out.size;
}

static void what_a_daemon_has_left(void **state)
{
    const struct keep_request reading = {.state = KEEP_READING, .since_ns = 5};
    struct keep_request begun = {.state = KEEP_REQUEST, .since_ns = 5};
    leave(0, FUSE_MKDIR, reading);
    leave(1, FUSE_FORGET, reading);
    leave(SMALL, FUSE_MKDIR, begun);
    leave(SMALL + 1, FUSE_RELEASE, begun);
    begun.answer = KEEP_WRITTEN + 100;
    leave(SMALL + 2, FUSE_WRITE, begun);
    begun.answer = 1 + ENOSPC;
    leave(SMALL + 3, FUSE_FLUSH, begun);
    assert_true(fuse_deputy_act(deputy, 9, 0, false));
    assert_int_equal(answer(), 100); /* V4 */
    assert_int_equal(answer(), -ENOSPC);
    assert_int_equal(answer(), NO_ANSWER);
    for (uint32_t i = 0; i < 2; i++)
        assert_true(fuse_deputy_act(deputy, 9, 0, true));
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(answer(), -EIO);
    assert_int_equal(answer(), NO_ANSWER);
    assert_int_equal(rows[0].state, KEEP_FREE); /* V2 */
    assert_int_equal(rows[SMALL].answer, 1 + EIO);
    assert_int_equal(rows[1].deputy, KEEP_UNANSWERED); /* V3: it may have been counted */
    assert_true(rows[SMALL + 1].deputy == KEEP_OWED && rows[SMALL + 1].answer == 0);
    assert_int_equal(rows[SMALL + 3].deputy, KEEP_ANSWERED);
}

/* V6. The last daemon ran until 100. It was stopped for a while, or it died at once. */
static void deadlines_count_on(void **state)
{
    leave(SMALL, FUSE_MKDIR,
          (struct keep_request){.state = KEEP_REQUEST, .since_ns = 5, .until_ns = 130});
    leave(SMALL + 1, FUSE_WRITE, (struct keep_request){.state = KEEP_REQUEST, .since_ns = 5});
    keep->memory->waits.ran_ns = 100;
    assert_true(fuse_deputy_act(deputy, 500, 29, false) && answer() == NO_ANSWER);
    assert_true(fuse_deputy_act(deputy, 129, 50, false) && answer() == NO_ANSWER);
    assert_true(fuse_deputy_act(deputy, 130, 30, false) && answer() == -EIO);
    assert_true(answer() == NO_ANSWER && rows[SMALL].answer == 1 + EIO);
}

static void what_is_owed_keeps_its_order(void **state)
{
    ask(FUSE_MKDIR, 2);
    ask(FUSE_FORGET, 4);
    assert_true(fuse_deputy_act(deputy, 9, 0, false) && answer() == NO_ANSWER);
    assert_true(rows[SMALL].begun_ns == 9 && rows[SMALL + 1].deputy == KEEP_OWED);
    ask(FUSE_RELEASE, 6);
    assert_true(fuse_deputy_act(deputy, 9, 0, true));
    assert_true(answer() == -EIO && answer() == -EIO && answer() == NO_ANSWER);
    assert_true(rows[SMALL].state == KEEP_FREE && rows[SMALL + 2].deputy == KEEP_OWED);
}

static void full_buffers(void **state)
{
    const uint32_t last = KEEP_REQUESTS - 1;
    for (uint32_t number = SMALL; number < last; number++)
        rows[number] = (struct keep_request){.state = KEEP_REQUEST, .deputy = KEEP_OWED};
    ask(FUSE_FLUSH, 2);
    assert_true(fuse_deputy_act(deputy, 9, 0, true) && answer() == -EIO);
    assert_int_equal(rows[last].state, KEEP_FREE); /* it is spared */
    ask(FUSE_RELEASE, 4);
    assert_true(fuse_deputy_act(deputy, 9, 0, true) && answer() == -EIO);
    assert_int_equal(rows[last].deputy, KEEP_OWED);
    ask(FUSE_MKDIR, 6);
    assert_true(!fuse_deputy_act(deputy, 9, 0, false) && answer() == NO_ANSWER);
    assert_true(fuse_deputy_act(deputy, 9, 0, true) && answer() == -EIO);
}

/* V1. A lock of the open file stands for that of another process. */
static void beside_a_daemon(void **state)
{
    assert_int_equal(fcntl(fds.memory, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK}), 0);
    ask(FUSE_MKDIR, 2);
    assert_true(!fuse_deputy_act(deputy, 9, 0, true) && answer() == NO_ANSWER);
    assert_int_equal(fcntl(fds.memory, F_OFD_SETLK, &(struct flock){.l_type = F_UNLCK}), 0);
    assert_true(fuse_deputy_act(deputy, 9, 0, true) && answer() == -EIO);
}

static void unsent(void **state)
{
    struct client_kept *kept = fuse_keep_client(keep);
    assert_false(fuse_deputy_unsent(deputy).any);
    kept->steps.batches[KEPT_BATCHES - 1].group = 1;
    kept->steps.batches[KEPT_BATCHES - 1].used = 10;
    assert_true(fuse_deputy_unsent(deputy).steps);
    kept->behind.runs[KEPT_RUNS - 1] = (struct kept_run){.ino = 7, .bytes = 100};
    assert_int_equal(fuse_deputy_unsent(deputy).bytes, 100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(what_a_daemon_has_left, free_rows),
        cmocka_unit_test_teardown(deadlines_count_on, free_rows),
        cmocka_unit_test_teardown(what_is_owed_keeps_its_order, free_rows),
        cmocka_unit_test_teardown(full_buffers, free_rows),
        cmocka_unit_test(beside_a_daemon),
        cmocka_unit_test(unsent),
    };
    return cmocka_run_group_tests(tests, open_all, NULL);
}
