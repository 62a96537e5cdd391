/* SPDX-License-Identifier: MIT */
/* Goal: the kernel has no valid attributes of a file while its bytes are changed, also if another
 * file has the same row (C5 in changed.c).
 * Method: the calls of changed.h, and a device that notes whose attributes it is to forget. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/hash.h"
#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

enum { FIRST = 100 };

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint64_t second; /* an inode with the row of FIRST */
    uint64_t forgotten;
} test;

static int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    CHECK(head->unique == 0 && head->error == FUSE_NOTIFY_INVAL_INODE);
    test.forgotten = ((const struct fuse_notify_inval_inode_out *)parts[1].iov_base)->ino;
    return head->len;
}

static void begin(void)
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options mount = {.mountpoint = "/mnt"};
    memset(&test, 0, sizeof test);
    test.device = (struct fuse_device){.writev = kernel_writev, .notify = kernel_writev};
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&test.front, fake_client(&options), &mount);
    test.second = FIRST + 1;
    while (hash_u64(test.second) % FUSE_NAMED != hash_u64(FIRST) % FUSE_NAMED)
        test.second++;
    fiber_sleep(NS_PER_S); /* empty rows have the time 0 */
}

/* The kernel is given attributes. True: it may keep them. */
static bool give(uint64_t ino)
{
    const struct fuse_request request = test_request(&test.front, &test.device);
    const struct wire_attr attr = {.ino = ino, .mode = S_IFREG, .flags = ATTR_LEASED};
    return fuse_keep_attr_ns(&request, &attr) > 0;
}

/* True: the kernel was told to forget the file's attributes. */
static bool edit(uint64_t ino)
{
    struct fuse_request request = test_request(&test.front, &test.device);
    struct fuse_edit edit;
    test.forgotten = 0;
    fuse_edit_begins(&request, &edit, ino);
    CHECK(!give(ino));
    fuse_edit_ends(&edit);
    return test.forgotten == ino;
}

static void both_body(void)
{
    begin();
    CHECK(give(FIRST) && give(test.second));
    CHECK(edit(FIRST) && edit(test.second));
}

static void each_of_two_files_is_forgotten(void **state)
{
    fake_play(25, both_body);
}

static void other_body(void)
{
    begin();
    CHECK(give(test.second));
    CHECK(!edit(FIRST) && edit(test.second));
    CHECK(!edit(test.second)); /* the kernel has not asked since */
}

static void edit_leaves_the_row_of_another_file(void **state)
{
    fake_play(25, other_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(each_of_two_files_is_forgotten),
                                       cmocka_unit_test(edit_leaves_the_row_of_another_file)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
