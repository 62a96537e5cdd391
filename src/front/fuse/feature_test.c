/* SPDX-License-Identifier: MIT */
/* Goal: a feature is used if the kernel offers it and the user wants it, and not otherwise.
 * Method: INIT of old and new kernels with all options; then what the features change in answers
 * and notifications. test/system/fuse_features.py does the same with the running kernel. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

#define LOCKED_NS (500 * NS_PER_MS)

enum {
    PLUS = 1 << FUSE_FEATURE_READDIRPLUS,
    PARALLEL = 1 << FUSE_FEATURE_PARALLEL_WRITES,
    LARGE = 1 << FUSE_FEATURE_LARGE_REQUESTS,
    EPOCH = 1 << FUSE_FEATURE_EPOCH,
    QUEUES = 1 << FUSE_FEATURE_QUEUES,
    PINS = 1 << FUSE_FEATURE_PINS,
    SYNCFS = 1 << FUSE_FEATURE_SYNCFS,
    ALL = (1 << FUSE_FEATURES) - 1,
};

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint8_t reply[256];
    uint64_t locked_ns; /* how long it takes the kernel to forget a name */
    uint32_t epochs;
    bool refuses_epochs;
} test;

static int64_t test_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    if (head->unique != 0) {
        CHECK(head->error == 0 && count == 2 && parts[1].iov_len <= sizeof test.reply);
        memcpy(test.reply, parts[1].iov_base, parts[1].iov_len);
    } else if (head->error == FUSE_NOTIFY_INC_EPOCH) {
        test.epochs++;
        return test.refuses_epochs ? -EINVAL : (int64_t)head->len;
    }
    return head->len;
}

static may_yield int64_t test_notify(struct fuse_device *self, const struct iovec *parts, int count)
{
    fiber_sleep(test.locked_ns);
    return 0;
}

static may_yield void serve(uint32_t opcode, const void *in, uint32_t bytes)
{
    const struct fuse_in_header head = {.opcode = opcode, .unique = 2, .nodeid = 1};
    struct fuse_request request = test_request(&test.front, &test.device);
    CHECK(test_serve(&request, head, slice_of(in, bytes), (struct slice){0}, NULL));
}

static may_yield struct fuse_init_out init(uint32_t minor, uint32_t flags, uint32_t switched)
{
    const struct {
        struct fuse_init_in in;
        uint32_t flags2;
    } call = {{FUSE_MAJOR, minor, 0, flags}, flags};
    struct fuse_init_out out;
    test.front.options.switched = switched;
    serve(FUSE_INIT, &call, sizeof call);
    memcpy(&out, test.reply, sizeof out);
    CHECK(memcmp(fuse_keep_features(test.front.options.keep), &test.front.features,
                 sizeof test.front.features) == 0); /* for the next daemon */
    return out;
}

static may_yield uint32_t open_flags(uint32_t flags)
{
    const struct {
        struct fuse_create_in in;
        char name[8];
    } call = {{.flags = O_WRONLY | flags, .mode = S_IFREG | 0666}, "file"};
    struct fuse_open_out out;
    serve(FUSE_CREATE, &call, sizeof call);
    memcpy(&out, test.reply + sizeof(struct fuse_entry_out), sizeof out);
    return out.open_flags;
}

static may_yield void choices(void)
{
    const struct fuse_features *features = &test.front.features;
    test.front.machine.queue_count = 2;
    for (uint32_t switched = 0; switched <= ALL; switched++) {
        const uint32_t used = switched ^ (PLUS | PARALLEL | LARGE | PINS | SYNCFS);
        const struct fuse_init_out out = init(47, UINT32_MAX, switched);
        CHECK(features->offered == ALL && features->used == used);
        CHECK(!(out.flags & FUSE_DO_READDIRPLUS) == !(used & PLUS));
        CHECK(!(out.flags2 & FUSE_OVER_IO_URING) == !(used & QUEUES));
        CHECK(!(out.flags2 & FUSE_HAS_SYNCFS) == !(used & SYNCFS));
        CHECK(out.max_write == (used & LARGE ? 1u << 20 : 128u << 10));
        CHECK(out.max_pages * 4096u == out.max_write && features->io_bytes == out.max_write);
        CHECK(!(open_flags(O_DIRECT) & FOPEN_PARALLEL_DIRECT_WRITES) == !(used & PARALLEL));
        CHECK(!(open_flags(0) & FOPEN_PARALLEL_DIRECT_WRITES));
    }
    CHECK(init(31, 0, EPOCH | QUEUES).max_write == 128 << 10);
    CHECK(features->offered == 0 && features->used == 0);
    CHECK(!(init(46, UINT32_MAX, 0).flags2 & FUSE_HAS_SYNCFS));
    (void)init(47, ~FUSE_HAS_SYNCFS, 0); /* a mount of a user */
    CHECK(!(features->offered & SYNCFS));
    (void)init(43, UINT32_MAX, EPOCH);
    CHECK(features->used == (PLUS | PARALLEL | LARGE));
    test.front.machine = (struct fuse_machine){.pages_max = 64}; /* and epoll */
    const struct fuse_init_out out = init(44, UINT32_MAX, QUEUES);
    CHECK(out.max_write == 256 << 10 && !(out.flags2 & FUSE_OVER_IO_URING));
}

static may_yield uint64_t recall_ns(uint64_t locked_ns)
{
    const uint64_t began_ns = env_now_ns();
    test.locked_ns = locked_ns;
    test.front.resumed_ns = began_ns; /* so the name may be valid */
    fuse_serve_forget(&test.front, 1, slice_of("name", 4), false);
    const uint64_t took_ns = env_now_ns() - began_ns;
    fiber_sleep(locked_ns);
    return took_ns;
}

static may_yield void epochs(void)
{
    (void)init(44, UINT32_MAX, 0);
    CHECK(recall_ns(LOCKED_NS) >= LOCKED_NS && test.epochs == 0);
    (void)init(44, UINT32_MAX, EPOCH);
    CHECK(recall_ns(NS_PER_MS) >= NS_PER_MS && test.epochs == 0);
    CHECK(recall_ns(LOCKED_NS) < LOCKED_NS / 10 && test.epochs == 1);
    test.refuses_epochs = true;
    CHECK(recall_ns(LOCKED_NS) >= LOCKED_NS);
}

static may_yield void body(void)
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options mount = {.mountpoint = "/mnt"};
    test.device = (struct fuse_device){.writev = test_writev, .notify = test_notify};
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&test.front, fake_client(&(struct client_options){0}), &mount);
    test.front.devices[0] = &test.device;
    choices();
    epochs();
}

static void features(void **state)
{
    fake_play(23, body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(features)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
