/* SPDX-License-Identifier: MIT */
/* Goal: when attributes are recalled, the kernel is told to ask before it uses the inode's name. It
 * is the name that the kernel has.
 * Method: a device that notes which names it is told. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "client/client_test_util.h"
#include "front/fuse/share.h"

static struct fuse_front front;
static struct fuse_notify_inval_entry_out told;
static char told_name[META_NAME_MAX + 1];

static int64_t test_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    if (head.error == FUSE_NOTIFY_INVAL_ENTRY) {
        memcpy(&told, parts[1].iov_base, sizeof told);
        memcpy(told_name, parts[2].iov_base, parts[2].iov_len);
    }
    return head.len;
}

static struct client_place place_of(uint64_t dir, const char *name)
{
    return (struct client_place){dir, slice_of(name, strlen(name))};
}

static void note(uint64_t dir, const char *name, uint64_t ino, uint32_t mode)
{
    const struct client_place place = place_of(dir, name);
    fuse_note_name(&front, &place, &(struct wire_attr){.ino = ino, .mode = mode});
}

/* Another mount changes the inode. Is the kernel told this name? NULL: it is told none. */
static may_yield bool expires(uint64_t ino, uint64_t dir, const char *name)
{
    told = (struct fuse_notify_inval_entry_out){0};
    fuse_serve_forget(&front, ino, (struct slice){0}, false);
    if (!name)
        return told.parent == 0;
    return told.parent == dir && told.flags == FUSE_EXPIRE_ONLY && strcmp(told_name, name) == 0;
}

static void body(void)
{
    static struct fuse_device device = {.writev = test_writev, .notify = test_writev};
    front.client = fake_client(&(struct client_options){0});
    front.devices[0] = &device;
    front.share = share_new(&front);
    list_init(&front.drops);
    waitq_init(&front.dropped);
    note(1, "file", 10, S_IFREG);
    note(1, "dir", 11, S_IFDIR);
    CHECK(expires(10, 1, NULL)); /* an older kernel would drop the name */
    front.expires = true;
    CHECK(expires(10, 1, "file") && expires(11, 1, "dir") && expires(12, 1, NULL));
    CHECK(expires(10, 1, NULL)); /* it has not asked since */
    note(1, "file", 10, S_IFREG);
    CHECK(expires(10, 1, "file"));
    const struct client_place file = place_of(1, "file"), dir = place_of(1, "dir");
    fuse_note_moved(&front, &file, &dir); /* exchanged */
    CHECK(expires(10, 1, "dir") && expires(11, 1, "file"));
    fuse_note_gone(&front, &dir);
    note(1, "file", 11, S_IFDIR);
    CHECK(expires(10, 1, NULL) && expires(11, 1, "file"));
    for (uint64_t ino = 100; ino < 100 + 4 * FUSE_NAMES; ino++)
        note(ino, "other", ino, S_IFREG);
    note(5, "last", 10, S_IFREG);
    CHECK(expires(10, 5, "last"));
    CHECK(fuse_dir_name(&front, 11) && fuse_dir_name(&front, 11)->dir == 1);
    fuse_dir_forgotten(&front, 11);
    CHECK(!fuse_dir_name(&front, 11));
}

static void names(void **state)
{
    fake_start(21);
    fake_run(body);
    fake_free();
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(names)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
