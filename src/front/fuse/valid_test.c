/* SPDX-License-Identifier: MIT */
/* Goal: the kernel is told to forget each name that it may use, and no other (Q1 and Q2 in
 * valid.c). A wary mount gives fewer such names, and lists no directory's node (Q4).
 * Method: answers and recalls, and a device that counts the names that it is to forget. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <sys/stat.h>

#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

enum { DIR = 50, FILE_INO = 100, THREAD = 7, OTHER_THREAD = 8 };

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint32_t forgotten;
    uint64_t node; /* of the first entry in the last answer */
} test;

static int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    test.forgotten += head->error == FUSE_NOTIFY_INVAL_ENTRY;
    if (head->unique != 0) {
        CHECK(head->error == 0 && count == 2 && parts[1].iov_len >= sizeof(struct fuse_entry_out));
        memcpy(&test.node, parts[1].iov_base, sizeof test.node);
    }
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
    test.front.devices[0] = &test.device;
    fiber_sleep(NS_PER_S); /* empty rows have the time 0 */
}

static struct client_place place_of(const char *name)
{
    return (struct client_place){DIR, slice_of(name, strlen(name))};
}

static struct fuse_request request_of(uint32_t opcode, uint32_t thread)
{
    struct fuse_request request = test_request(&test.front, &test.device);
    request.head = (struct fuse_in_header){.opcode = opcode, .nodeid = DIR, .pid = thread};
    request.node = DIR;
    return request;
}

/* The kernel is given a leased name. True: it may keep it. */
static bool give(uint32_t opcode, uint32_t thread, const char *name)
{
    const struct fuse_request request = request_of(opcode, thread);
    const struct wire_attr attr = {.ino = FILE_INO, .mode = S_IFREG, .flags = ATTR_NAME_LEASED};
    return fuse_keep_name_ns(&request, place_of(name).name, &attr, NS_PER_S) > 0;
}

/* True: the kernel was told to forget it. */
static bool recall(const char *name)
{
    test.forgotten = 0;
    fuse_serve_forget(&test.front, DIR, place_of(name).name, false);
    return test.forgotten > 0;
}

static void given_body(void)
{
    begin();
    CHECK(give(FUSE_LOOKUP, THREAD, "a") && !give(FUSE_CREATE, THREAD, ""));
    CHECK(recall("a") && !recall("b"));
    fiber_sleep(META_LEASE_NS * 3 / 2); /* its thread may have taken the answer late */
    CHECK(recall("a"));
    fiber_sleep(META_LEASE_NS);
    CHECK(!recall("a"));
    test.front.resumed_ns = env_now_ns();
    CHECK(recall("b"));
}

static void only_what_was_given_is_forgotten(void **state)
{
    fake_play(25, given_body);
}

static void moved_body(void)
{
    const struct client_place from = place_of("a"), to = place_of("b");
    begin();
    CHECK(give(FUSE_LOOKUP, THREAD, "a"));
    const struct fuse_request rename = request_of(FUSE_RENAME, THREAD);
    struct fuse_ending *leaving = fuse_leaving_begins(&rename, &from, &to);
    CHECK(recall("b"));
    fuse_ending_follows(leaving, false);
}

static void renamed_name_is_forgotten_before_the_answer(void **state)
{
    fake_play(25, moved_body);
}

static void wary_body(void)
{
    begin();
    const struct fuse_request crossed = request_of(FUSE_UNLINK, THREAD);
    fuse_valid_crossed(&crossed);
    CHECK(!give(FUSE_READDIRPLUS, OTHER_THREAD, "a") && !give(FUSE_LOOKUP, THREAD, "a"));
    CHECK(!recall("a") && give(FUSE_LOOKUP, OTHER_THREAD, "b"));
    fiber_sleep(6 * NS_PER_S);
    CHECK(give(FUSE_READDIRPLUS, THREAD, "a"));
}

static void wary_mount_gives_fewer_names(void **state)
{
    fake_play(25, wary_body);
}

/* Returns the node of the answer's first entry. */
static may_yield uint64_t serve_in_root(uint32_t opcode, struct slice fixed, struct slice name)
{
    const struct fuse_in_header head = {.opcode = opcode, .unique = 2, .nodeid = CFS_ROOT_INO};
    struct fuse_request request = test_request(&test.front, &test.device);
    CHECK(test_serve(&request, head, fixed, name, NULL));
    return test.node;
}

static may_yield uint64_t list_first_node(void)
{
    const struct fuse_read_in in = {.offset = FUSE_DIR_PARENT, .size = 4096};
    return serve_in_root(FUSE_READDIRPLUS, slice_of(&in, sizeof in), (struct slice){0});
}

static void listing_body(void)
{
    const struct fuse_mkdir_in in = {.mode = 0755};
    begin();
    const uint64_t dir = serve_in_root(FUSE_MKDIR, slice_of(&in, sizeof in), slice_of("dir", 4));
    CHECK(dir != 0 && list_first_node() == dir);
    const struct fuse_request crossed = request_of(FUSE_UNLINK, THREAD);
    fuse_valid_crossed(&crossed);
    CHECK(list_first_node() == 0);
    fiber_sleep(6 * NS_PER_S);
    CHECK(list_first_node() == dir);
}

static void wary_listing_brings_no_directory(void **state)
{
    fake_play(25, listing_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_what_was_given_is_forgotten),
        cmocka_unit_test(renamed_name_is_forgotten_before_the_answer),
        cmocka_unit_test(wary_mount_gives_fewer_names),
        cmocka_unit_test(wary_listing_brings_no_directory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
