/* SPDX-License-Identifier: MIT */
/* Goal: a descriptor that can be mapped goes around the kernel's pages only if the kernel can map
 * it then (Linux 6.6). An append through pages leaves none at a wrong place. The parts of an
 * asynchronous append stay in order. A direct open beside a reader's pages gets the write lease.
 * Method: requests as bytes, with a client on fake servers behind them. */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/client_test_util.h"
#include "env/gather.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

enum { PAGE = 4096, DROPS_MAX = 4 };

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint64_t ino;
    uint32_t thread; /* who asks */
    uint8_t reply[256];
    bool replied;
    struct {
        struct fuse_notify_inval_inode_out what;
        bool after_reply;
    } drops[DROPS_MAX];
    uint32_t drop_count;
} test;

static int64_t test_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    if (head.unique != 0) {
        CHECK(head.error == 0 && count <= 2 && head.len <= sizeof head + sizeof test.reply);
        if (head.len > sizeof head)
            memcpy(test.reply, parts[1].iov_base, parts[1].iov_len);
        test.replied = true;
    } else if (head.error == FUSE_NOTIFY_INVAL_INODE && test.drop_count < DROPS_MAX) {
        memcpy(&test.drops[test.drop_count].what, parts[1].iov_base, sizeof test.drops[0].what);
        test.drops[test.drop_count].after_reply = test.replied;
        test.drop_count += test.drops[test.drop_count].what.off >= 0;
    }
    return head.len;
}

static void serve(uint32_t opcode, struct slice fixed, struct slice rest)
{
    const struct fuse_in_header head = {
        .opcode = opcode, .unique = 2, .nodeid = test.ino, .pid = test.thread};
    struct fuse_request request = test_request(&test.front, &test.device);
    test.replied = false;
    test.drop_count = 0;
    CHECK(test_serve(&request, head, fixed, rest, NULL));
    CHECK(test.replied);
}

/* With a file that is open in this mode. */
static void start(uint32_t mode)
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    const struct fuse_create_in in = {.flags = O_CREAT | mode, .mode = S_IFREG | 0644};
    struct fuse_options mount = {.mountpoint = "/mnt"};
    struct fuse_entry_out entry;
    memset(&test, 0, sizeof test);
    test.device = (struct fuse_device){.writev = test_writev, .notify = test_writev};
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&test.front, fake_client(&(struct client_options){0}), &mount);
    test.front.devices[0] = &test.device;
    test.ino = CFS_ROOT_INO;
    serve(FUSE_CREATE, slice_of(&in, sizeof in), slice_of("f", 2));
    memcpy(&entry, test.reply, sizeof entry);
    test.ino = entry.nodeid;
}

static struct fuse_open_out open_as(uint32_t flags)
{
    const struct fuse_open_in in = {.flags = flags};
    struct fuse_open_out out;
    serve(FUSE_OPEN, slice_of(&in, sizeof in), slice_of("", 0));
    memcpy(&out, test.reply, sizeof out);
    return out;
}

static void maps_body(void)
{
    static const uint32_t readable[] = {O_RDONLY, O_RDONLY | O_APPEND, O_RDWR | O_APPEND,
                                        O_RDWR | O_DIRECT};
    start(O_RDWR);
    for (uint32_t is_new = 0; is_new < 2; is_new++) {
        test.front.direct_maps = is_new;
        CHECK(open_as(O_WRONLY | O_APPEND).open_flags & FOPEN_DIRECT_IO);
        for (uint32_t i = 0; i < ARRAY_COUNT(readable); i++)
            CHECK(((open_as(readable[i]).open_flags & FOPEN_DIRECT_IO) != 0) == is_new);
    }
}

/* H25 in client/held_open.c. Such a descriptor can be mapped, too. */
static void direct_body(void)
{
    start(O_RDONLY);
    test.front.direct_maps = true;
    client_on_forget(test.front.client, fuse_serve_forget, &test.front);
    CHECK(!(open_as(O_RDONLY).open_flags & FOPEN_DIRECT_IO));
    CHECK(!client_writes_alone(test.front.client, test.ino));
    CHECK(open_as(O_RDWR | O_APPEND).open_flags & FOPEN_DIRECT_IO);
    CHECK(client_stores_alone(test.front.client, test.ino));
}

/* Only a writer keeps a reader from the pages. Another reader does not, though he is direct. */
static void readers_body(void)
{
    start(O_RDONLY);
    test.front.direct_maps = true;
    CHECK(open_as(O_RDONLY | O_DIRECT).open_flags & FOPEN_DIRECT_IO);
    CHECK(!(open_as(O_RDONLY).open_flags & FOPEN_DIRECT_IO));
    const struct fuse_release_in writer = {.fh = open_as(O_WRONLY).fh};
    CHECK(open_as(O_RDONLY).open_flags & FOPEN_DIRECT_IO);
    serve(FUSE_RELEASE, slice_of(&writer, sizeof writer), slice_of("", 0));
    CHECK(!(open_as(O_RDONLY).open_flags & FOPEN_DIRECT_IO));
}

static void append(uint64_t fh, uint64_t kernel_end, uint32_t bytes)
{
    static const uint8_t data[3 * PAGE];
    const struct fuse_write_in in = {
        .fh = fh, .offset = kernel_end, .size = bytes, .flags = O_RDWR | O_APPEND};
    serve(FUSE_WRITE, slice_of(&in, sizeof in), slice_of(data, bytes));
}

static void append_body(void)
{
    struct wire_attr attr;
    start(O_RDWR);
    const uint64_t fh = open_as(O_RDWR | O_APPEND).fh;
    append(fh, 0, PAGE);
    append(fh, PAGE, 100);
    CHECK(test.drop_count == 0);
    append(fh, PAGE, 2 * PAGE + 1); /* the kernel has not heard of the last 100 bytes */
    client_file_attr(fuse_handle_find(&test.front.handles, fh), &attr);
    CHECK(attr.size == 3 * PAGE + 101 && test.drop_count == 2);
    /* Its last page is locked until it has the answer. */
    CHECK(!test.drops[0].after_reply && test.drops[0].what.off == PAGE);
    CHECK(test.drops[0].what.len == 2 * PAGE);
    CHECK(test.drops[1].after_reply && test.drops[1].what.off == PAGE);
    CHECK(test.drops[1].what.len == 0);
}

/* A direct append from an old end. A writeback may have zeroed the page behind that end. */
static void old_end_body(void)
{
    start(O_RDWR);
    test.front.direct_maps = true;
    const uint64_t fh = open_as(O_RDWR | O_APPEND).fh;
    append(fh, 0, 2 * PAGE);
    append(fh, PAGE - 1, 1);
    CHECK(test.drop_count > 0 && !test.drops[0].after_reply && test.drops[0].what.off < PAGE);
}

/* Only the second part names the end that the client knows. So only the first one asks /proc. */
static may_yield int append_part(void *context, uint32_t index)
{
    const char byte = (char)('1' + index);
    const struct fuse_write_in in = {
        .fh = *(uint64_t *)context, .offset = index, .size = 1, .flags = O_WRONLY | O_APPEND};
    serve(FUSE_WRITE, slice_of(&in, sizeof in), slice_of(&byte, 1));
    return 0;
}

/* The writer runs on, so /proc is asked again and again. */
static void parts_body(void)
{
    struct client_data data;
    char bytes[PAGE];
    start(O_RDWR);
    uint64_t fh = open_as(O_RDWR | O_APPEND).fh;
    append(fh, 0, 1);
    const time_t end = time(NULL) + 60;
    const pid_t child = fork();
    if (child == 0) {
        while (time(NULL) < end)
            continue;
        _exit(0);
    }
    test.thread = (uint32_t)child;
    CHECK(child > 0 && gather_each(2, (struct gather_width){"part", 2}, append_part, &fh) == 0);
    CHECK(child > 0 && kill(child, SIGKILL) == 0 && waitpid(child, NULL, 0) == child);
    CHECK(client_read(fuse_handle_find(&test.front.handles, fh), 0, PAGE, &data) >= 0);
    client_data_copy(&data, bytes);
    CHECK(data.bytes == 3 && memcmp(bytes + 1, "12", 2) == 0);
    client_data_fini(&data);
}

static void test_maps(void **state)
{
    fake_play(20, maps_body);
}

static void test_direct(void **state)
{
    fake_play(20, direct_body);
    fake_play(20, readers_body);
}

static void test_append(void **state)
{
    fake_play(20, append_body);
    fake_play(20, old_end_body);
}

static void test_parts(void **state)
{
    fake_play(20, parts_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_maps), cmocka_unit_test(test_append),
                                       cmocka_unit_test(test_parts), cmocka_unit_test(test_direct)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
