/* SPDX-License-Identifier: MIT */
/* Goal: after an answer with a file's size, the kernel has that size, also if it was told to forget
 * the file's attributes at about the same time, or if a program writes meanwhile. Nobody reads
 * pages that a writer with an old size has zeroed (tail.c).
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
    uint64_t fh;     /* of the file that was made last */
    uint64_t answer; /* the size that GETATTR was told last */
    uint32_t opcode; /* of the request that is served */
    uint64_t zeroed; /* the place of a page that has wrong zeroes; 0: none has */
} test;

static int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    CHECK(head->unique == 0 || head->error == 0);
    if (head->unique != 0 && test.opcode == FUSE_CREATE) {
        const struct fuse_entry_out *entry = parts[1].iov_base;
        test.ino = entry->nodeid;
        test.fh = ((const struct fuse_open_out *)(entry + 1))->fh;
    } else if (head->unique != 0 && test.opcode == FUSE_OPEN) {
        test.fh = ((const struct fuse_open_out *)parts[1].iov_base)->fh;
    } else if (head->unique != 0 && test.opcode == FUSE_GETATTR) {
        test.answer = ((const struct fuse_attr_out *)parts[1].iov_base)->attr.size;
    }
    test.version += head->unique == 0;
    if (head->unique == 0 && head->error == FUSE_NOTIFY_STORE) {
        const struct fuse_notify_store_out *store = parts[1].iov_base;
        test.size = MAX(test.size, store->offset + store->size);
        test.stores++;
    } else if (head->unique == 0 && head->error == FUSE_NOTIFY_INVAL_INODE) {
        const struct fuse_notify_inval_inode_out *drop = parts[1].iov_base;
        const int64_t zeroed = (int64_t)test.zeroed;
        if (drop->off >= 0 && drop->off <= zeroed && (!drop->len || zeroed < drop->off + drop->len))
            test.zeroed = 0;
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

static void kernel_send(uint32_t opcode, uint64_t node, const void *in, uint32_t bytes)
{
    const struct fuse_in_header head = {
        .len = (uint32_t)sizeof head + bytes, .opcode = opcode, .unique = 2, .nodeid = node};
    struct fuse_request request = request_now();
    struct client_work work;
    struct buf *buf = buf_new(head.len);
    memcpy(buf->data, &head, sizeof head);
    memcpy(buf->data + sizeof head, in, bytes);
    test.opcode = opcode;
    client_work_begin(&work, test.front.client, NULL);
    CHECK(fuse_request_begin(&request, buf, head.len) == 0);
    fuse_request_serve(&request);
    client_work_end(&work);
    buf_put(buf);
}

/* A program opens the file by CREATE, and writes so many bytes. Nothing else is known of it. */
static void kernel_create(uint64_t size)
{
    const struct {
        struct fuse_create_in in;
        char name[8];
    } call = {{.flags = O_RDWR, .mode = 0644}, "file"};
    displace();
    test.ino = test.stores = 0;
    kernel_send(FUSE_CREATE, 1, &call, sizeof call);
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
    fuse_tell_size(&request, &attr, true);
    if (moment == BEFORE_USED)
        recall();
    if (test.version == version)
        test.size = size;
    return test.size;
}

static void begin(void)
{
    memset(&test, 0, sizeof test);
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options fuse_options = {.mountpoint = "/mnt"};
    CHECK(fuse_keep_open(&fds, &fuse_options.keep) == 0);
    test.device = (struct fuse_device){.writev = kernel_writev, .notify = kernel_writev};
    fuse_front_init(&test.front, fake_client(&options), &fuse_options);
    test.front.devices[0] = &test.device;
}

static void body(void)
{
    begin();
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

/* ---- answers that are dropped because a program writes --------------------------------------- */

/* Its program has not run on yet, so the kernel has not counted the bytes. */
static void kernel_write(uint64_t offset)
{
    const struct {
        struct fuse_write_in in;
        char bytes[8];
    } call = {{.fh = test.fh, .offset = offset, .size = 8}, "written"};
    kernel_send(FUSE_WRITE, test.ino, &call, sizeof call);
}

static void kernel_reopen(uint32_t flags)
{
    const struct fuse_release_in release = {.fh = test.fh};
    const struct fuse_open_in open = {.flags = flags};
    kernel_send(FUSE_RELEASE, test.ino, &release, sizeof release);
    fiber_sleep(RELEASED_NS);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
}

/* The kernel asks, and drops the answer. Returns the size that it goes on with. */
static uint64_t kernel_ask_in_vain(uint32_t flags)
{
    const struct fuse_getattr_in in = {.getattr_flags = flags, .fh = test.fh};
    kernel_send(FUSE_GETATTR, test.ino, &in, sizeof in);
    return test.size;
}

/* When all that this mount holds has ended. */
static void other_mount_resizes(uint64_t size)
{
    fiber_sleep(2 * META_LEASE_NS);
    fake.inodes[test.ino].flags &= ~(uint32_t)(ATTR_INLINE | ATTR_WRITER);
    fake.inodes[test.ino].size = size;
    fake.inodes[test.ino].change += 2;
}

static void writes_body(void)
{
    begin();
    kernel_create(0); /* a mount that is alone pays nothing */
    for (uint64_t at = 0; at <= 10000; at += 5000) {
        kernel_write(at);
        (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
        CHECK(test.answer == at + 8);
        test.size = at + 8;
    }
    kernel_reopen(O_RDWR);
    (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
    CHECK(test.stores == 0);

    other_mount_resizes(20000);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 20000);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 20000 && test.stores == 1);
    other_mount_resizes(30000);
    CHECK(kernel_ask_in_vain(0) == 30000); /* stat(2), and then a load through a mapping */

    other_mount_resizes(40000);
    kernel_reopen(O_RDWR);
    kernel_write(50000); /* the size alone does not show the other's bytes */
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) >= 40000);

    other_mount_resizes(60000);
    kernel_reopen(O_RDONLY);
    fiber_sleep(NS_PER_S); /* no answer is under way */
    test.stores = 0;
    (void)kernel_ask_in_vain(0);
    CHECK(test.stores == 0); /* it would miss a new mode */
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 60000);
}

static void writes(void **state)
{
    fake_start(21);
    fake_run(writes_body);
    fake_free();
}

/* ---- writers that zero the last page by an old size ------------------------------------------ */

#define WOKEN_NS (10 * NS_PER_MS) /* until such a writer runs */

static void kernel_read(uint64_t offset)
{
    const struct fuse_read_in in = {.fh = test.fh, .offset = offset, .size = 4096};
    kernel_send(FUSE_READ, test.ino, &in, sizeof in);
}

/* It has read the size at arg, and waited for the last page. */
static void late_writer(void *arg)
{
    const uint64_t *old_size = arg;
    fiber_sleep(WOKEN_NS);
    test.zeroed = *old_size;
    kernel_write(*old_size + 50000);
    test.size = *old_size + 50008;
}

/* Returns the kernel's size. Another mount has added so many bytes to it. */
static uint64_t grown_by(uint64_t bytes)
{
    struct wire_attr attr;
    other_mount_resizes(test.size + bytes);
    CHECK(client_getattr(test.front.client, &fake_cred, test.ino, &attr) == 0); /* no recall came */
    kernel_read(0);
    return test.size;
}

static uint64_t question_ns(void)
{
    const uint64_t began_ns = env_now_ns();
    (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
    return env_now_ns() - began_ns;
}

static void tails_body(void)
{
    begin();
    kernel_create(0);
    kernel_write(5000);
    test.size = 5008;

    uint64_t old_size = grown_by(100); /* T4, T5: a reader goes on when the zeroes are gone */
    fiber_spawn("writer", late_writer, &old_size);
    CHECK(question_ns() >= WOKEN_NS && test.zeroed == 0);

    old_size = grown_by(100); /* T3: a writer that is later still leaves no zeroes behind */
    CHECK(question_ns() < 10 * WOKEN_NS);
    late_writer(&old_size);
    fiber_sleep(NS_PER_MS);
    CHECK(test.zeroed == 0);
    const uint64_t version = test.version;
    kernel_write(test.size + 5000); /* the next one pays nothing */
    test.size += 5008;
    fiber_sleep(NS_PER_MS);
    CHECK(test.version == version);

    old_size = grown_by(100); /* T1 */
    kernel_read(old_size / 4096 * 4096);
    late_writer(&old_size);
    CHECK(test.zeroed == 0);

    (void)grown_by(round_up(test.size, 4096) - test.size); /* nobody waits without a cause */
    fiber_sleep(10 * WOKEN_NS);
    CHECK(question_ns() < WOKEN_NS);
    CHECK(grown_by(100) % 4096 == 0 && question_ns() < WOKEN_NS);
    kernel_reopen(O_RDONLY);
    (void)grown_by(100);
    CHECK(question_ns() < WOKEN_NS && test.front.tails.count == 0);
}

static void tails(void **state)
{
    fake_start(22);
    fake_run(tails_body);
    fake_free();
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(sizes), cmocka_unit_test(writes),
                                       cmocka_unit_test(tails)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
