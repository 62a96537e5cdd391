/* SPDX-License-Identifier: MIT */
/* Goal: a rename's second try waits until the old name is forgotten, but not while it has the lock
 * that this needs.
 * Method: requests as bytes, with a client on fake servers behind them, and a device that is slow
 * to forget names in the root. names_test.c has the other tests of moved.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

enum { THREAD = 1 << 30 };

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint64_t unique;
    int error;
} test;

static may_yield int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts,
                                       int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    if (head->unique != 0) {
        test.error = head->error;
    } else if (head->error == FUSE_NOTIFY_INVAL_ENTRY) {
        const struct fuse_notify_inval_entry_out *told = parts[1].iov_base;
        if (told->parent == CFS_ROOT_INO)
            fiber_sleep(10 * NS_PER_S);
    }
    return head->len;
}

static may_yield int serve_in_root(uint32_t opcode, struct slice argument)
{
    const struct fuse_in_header head = {
        .opcode = opcode, .unique = test.unique += 2, .nodeid = CFS_ROOT_INO, .pid = THREAD};
    struct fuse_request request = test_request(&test.front, &test.device);
    CHECK(test_serve(&request, head, argument, (struct slice){0}, NULL));
    return test.error;
}

static may_yield int look_up(const char *name)
{
    return serve_in_root(FUSE_LOOKUP, slice_of(name, strlen(name) + 1));
}

static may_yield bool check_of_rights_waits(void)
{
    const struct fuse_getattr_in in = {0};
    const uint64_t began_ns = env_now_ns();
    CHECK(serve_in_root(FUSE_GETATTR, slice_of(&in, sizeof in)) == 0);
    return env_now_ns() - began_ns > NS_PER_S / 2;
}

/* Two mounts rotate one log. Our second try finds the other mount's new log. */
static void rotated_body(void)
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    const struct client_place log = {CFS_ROOT_INO, text("log")}, old = {CFS_ROOT_INO, text("old")};
    struct fuse_options mount = {.mountpoint = "/mnt"};
    struct wire_attr attr;
    test.device = (struct fuse_device){.writev = kernel_writev, .notify = kernel_writev};
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&test.front, fake_client(&options), &mount);
    test.front.devices[0] = &test.device;

    CHECK(client_mknod(test.front.client, &fake_cred, &log, S_IFREG | 0644, 0, &attr) == 0);
    CHECK(look_up("log") == 0);
    CHECK(client_rename(test.front.client, &fake_cred, &log, &old, 0) == 0);
    CHECK(look_up("old") == -ESTALE);
    CHECK(check_of_rights_waits());
    CHECK(client_mknod(test.front.client, &fake_cred, &log, S_IFREG | 0644, 0, &attr) == 0);
    CHECK(look_up("log") == 0 && look_up("old") == 0);
    CHECK(!check_of_rights_waits());
}

static void second_try_does_not_wait_under_the_lock(void **state)
{
    fake_play(21, rotated_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(second_try_does_not_wait_under_the_lock)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
