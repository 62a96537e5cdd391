/* SPDX-License-Identifier: MIT */
/* Goal: after an answer with a file's size, the kernel has that size, also if it was told to forget
 * the file's attributes at about the same time.
 * Method: a device that keeps one file's size by the rules of Linux (fuse_change_attributes,
 * fuse_notify_store, fuse_reverse_inval_inode). */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <fcntl.h>

#include <cmocka.h>

#include "base/hash.h"
#include "client/client_test_util.h"
#include "front/fuse/keep.h"

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint64_t ino;
    uint64_t size;    /* of the kernel's inode */
    uint64_t version; /* each notification raises it */
    uint32_t stores;
} test;

static int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    if (head->unique != 0 && head->error == 0 && test.ino == 0) /* the answer to CREATE */
        test.ino = ((const struct fuse_entry_out *)parts[1].iov_base)->nodeid;
    test.version += head->unique == 0;
    if (head->unique == 0 && head->error == FUSE_NOTIFY_STORE) {
        const struct fuse_notify_store_out *store = parts[1].iov_base;
        test.size = MAX(test.size, store->offset + store->size);
        test.stores++;
    }
    return head->len;
}

static struct fuse_request request_now(void)
{
    return (struct fuse_request){
        .front = &test.front, .device = &test.device, .begun_ns = env_now_ns()};
}

/* Another file takes the place of ours in the table of sizes. */
static void displace(void)
{
    struct wire_attr other = {.ino = test.ino + 1, .mode = S_IFREG};
    while (hash_u64(other.ino) % FUSE_NAMED != hash_u64(test.ino) % FUSE_NAMED)
        other.ino++;
    fuse_note_size(&test.front, &other);
}

/* A program opens the file by CREATE, and writes so many bytes. Nothing else is known of it. */
static void kernel_create(uint64_t size)
{
    const struct {
        struct fuse_in_header head;
        struct fuse_create_in in;
        char name[8];
    } call = {{.len = sizeof call, .opcode = FUSE_CREATE, .unique = 2, .nodeid = 1},
              {.flags = O_RDWR, .mode = 0644},
              "file"};
    struct fuse_request request = request_now();
    struct client_work work;
    struct buf *buf = buf_new(sizeof call);
    memcpy(buf->data, &call, sizeof call);
    displace();
    test.ino = test.stores = 0;
    client_work_begin(&work, test.front.client, NULL);
    CHECK(fuse_request_begin(&request, buf, sizeof call) == 0);
    fuse_request_serve(&request);
    client_work_end(&work);
    buf_put(buf);
    CHECK(test.ino != 0);
    fuse_note_end(&test.front, test.ino, size);
    test.size = size;
}

static void recall(void)
{
    fiber_sleep(NS_PER_US);
    fuse_serve_forget(&test.front, test.ino, (struct slice){0}, true);
    fiber_sleep(NS_PER_US);
}

/* When the recall comes. */
enum moment {
    BEFORE_SENT,   /* just before the kernel sends its question */
    BEFORE_READ,   /* before we read it */
    BEFORE_ANSWER, /* while we ask servers */
    BEFORE_USED,   /* before the program that has asked runs on */
    MOMENTS
};

/* The kernel asks, and is told this size. Returns the size that it has then. */
static uint64_t kernel_ask(uint64_t size, enum moment moment)
{
    const struct wire_attr attr = {.ino = test.ino, .mode = S_IFREG, .size = size};
    if (moment == BEFORE_SENT)
        recall();
    const uint64_t version = test.version;
    if (moment == BEFORE_READ)
        recall();
    struct fuse_request request = request_now();
    if (moment == BEFORE_ANSWER)
        recall();
    fuse_tell_size(&request, &attr);
    if (moment == BEFORE_USED)
        recall();
    if (test.version == version)
        test.size = size;
    return test.size;
}

static void body(void)
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options fuse_options = {.mountpoint = "/mnt"};
    CHECK(fuse_keep_open(&fds, &fuse_options.keep) == 0);
    test.device = (struct fuse_device){.writev = kernel_writev, .notify = kernel_writev};
    fuse_front_init(&test.front, fake_client(&options), &fuse_options);
    test.front.devices[0] = &test.device;

    for (enum moment moment = 0; moment < MOMENTS; moment++) {
        kernel_create(100);
        CHECK(kernel_ask(5000, moment) == 5000);
    }
    kernel_create(5000);
    CHECK(kernel_ask(35, BEFORE_SENT) == 35);
    CHECK(test.stores == 0); /* one that came late would make the file longer again */

    kernel_create(5000);
    displace();
    CHECK(kernel_ask(35, BEFORE_SENT) == 35);
    displace();
    CHECK(kernel_ask(6000, BEFORE_ANSWER) == 6000);

    kernel_create(100); /* a listing makes it longer */
    const struct wire_attr listed = {.ino = test.ino, .mode = S_IFREG, .size = 5000};
    struct fuse_request request = request_now();
    struct fuse_entry_out entry;
    fuse_entry_encode(&request, &listed, &entry);
    test.size = entry.attr.size;
    CHECK(kernel_ask(200, BEFORE_SENT) == 200);
}

static void sizes(void **state)
{
    fake_start(20);
    fake_run(body);
    fake_free();
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(sizes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
