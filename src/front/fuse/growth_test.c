/* SPDX-License-Identifier: MIT */
/* Goal: the kernel has each size that a program is told, also if a cut runs beside an append or
 * another question (G1 and G5 in sizes.c, T7 in tail.c).
 * Method: the device of notify_test_util.h. */
#include "base/hash.h"
#include "front/fuse/notify_test_util.h"

enum { APPENDER = NO_PROCESS, READER };

/* The kernel counts from its own end, and has yet to take the answer. */
static void append_at(uint64_t offset)
{
    const struct {
        struct fuse_write_in in;
        char bytes[8];
    } call = {{.fh = test.fh, .offset = offset, .size = 8, .flags = O_APPEND}, "written"};
    test.thread = APPENDER;
    kernel_send_as(FUSE_WRITE, test.ino, OTHERS, slice_of(&call, sizeof call));
    test.thread = READER;
}

/* The file is open for reading and writing, and for appends. It has 5000 bytes. */
static void begin_log(void)
{
    const struct fuse_open_in open = {.flags = O_RDWR | O_APPEND};
    begin();
    test.front.direct_maps = true;
    kernel_create(0);
    other_mount_resizes(5000);
    CHECK(kernel_ask_in_vain(0) == 5000);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
}

/* As a short READ does. */
static void note_cut(uint64_t size)
{
    struct wire_attr attr = {.ino = test.ino, .mode = S_IFREG, .size = size};
    fuse_note_visit(&test.front, &attr);
}

static void cut_in_drop(void)
{
    note_cut(4500);
    test.size = 4500;
}

/* Does the answer to a READ with these bytes bring the size? */
static bool shows(uint64_t end)
{
    struct fuse_request request = test_request(&test.front, &test.device);
    request.head = (struct fuse_in_header){.nodeid = test.ino, .pid = READER};
    fuse_growth_show(&request, end);
    return test.size == end;
}

static void cut_during_append_body(void)
{
    begin_log();
    test.in_drop = cut_in_drop;
    append_at(9000);
    CHECK(!test.in_drop && shows(5008));
}

static void cut_after_append_body(void)
{
    begin_log();
    append_at(9000);
    note_cut(5008);
    CHECK(shows(5008));
}

static void append_from_an_old_end(void **state)
{
    fake_play(26, cut_during_append_body);
    fake_play(26, cut_after_append_body);
}

static void ask_fiber(void *arg)
{
    (void)kernel_ask_in_vain(0);
}

static void same_size_body(void)
{
    struct wire_attr attr;
    begin();
    kernel_create(0);
    other_mount_resizes(5000);
    CHECK(client_getattr(test.front.client, NULL, test.ino, &attr) == 0);
    fuse_note_size(&test.front, &attr);
    CHECK(kernel_ask_in_vain(0) == 5000 && test.stores > 0);
    CHECK(fuse_size_is_set(&test.front, test.ino));
}

/* The question takes the inode's lock, so the call has ended. */
static void closed_file_body(void)
{
    begin();
    test.device.has_lock = has_no_lock;
    kernel_create(0);
    kernel_close();
    fuse_note_size(&test.front, &(struct wire_attr){.ino = test.ino, .mode = S_IFREG});
    other_mount_resizes(5000);
    lock();
    fiber_spawn("ask", ask_fiber, NULL);
    fiber_sleep(NS_PER_S / 2);
    CHECK(test.answer == 0);
    unlock();
    fiber_sleep(NS_PER_S / 2);
    CHECK(test.answer == 5000);
}

static void a_call_may_set_its_size_late(void **state)
{
    fake_play(26, closed_file_body);
    fake_play(26, same_size_body);
}

static void store_fiber(void *arg)
{
    (void)fuse_send_size(&test.front, test.ino, 5000);
}

static void cut_fiber(void *arg)
{
    note_cut(100);
}

static void second_cut_body(void)
{
    begin();
    kernel_create(5000);
    test.store_ns = NS_PER_S / 2;
    fiber_spawn("store", store_fiber, NULL);
    fiber_spawn("cut", cut_fiber, NULL);
    fiber_sleep(NS_PER_MS);
    note_cut(100);
    CHECK(test.stores == 1);
}

/* G10. The caller then repeats the visit. */
static void same_size_as_store_body(void)
{
    begin();
    kernel_create(5000);
    test.store_ns = NS_PER_S / 2;
    fiber_spawn("store", store_fiber, NULL);
    fiber_sleep(NS_PER_MS);
    note_cut(5000);
    CHECK(test.stores == 1 &&
          test.front.forgot_ns[hash_u64(test.ino) % FUSE_NAMED] == env_now_ns());
}

static void visits_wait_for_stores(void **state)
{
    fake_play(26, same_size_as_store_body);
    fake_play(26, second_cut_body);
}

static void listed_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    struct fuse_entry_out entry;
    struct wire_attr attr;
    begin();
    kernel_create(0);
    kernel_close();
    other_mount_resizes(5000);
    struct fuse_request request = test_request(&test.front, &test.device);
    request.head.opcode = FUSE_READDIRPLUS;
    CHECK(client_getattr(test.front.client, NULL, test.ino, &attr) == 0);
    fuse_entry_encode(&request, (struct slice){0}, &attr, &entry);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(test.size == 5000);
}

static void a_listing_may_be_dropped(void **state)
{
    fake_play(26, listed_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(append_from_an_old_end), cmocka_unit_test(visits_wait_for_stores),
        cmocka_unit_test(a_call_may_set_its_size_late), cmocka_unit_test(a_listing_may_be_dropped)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
