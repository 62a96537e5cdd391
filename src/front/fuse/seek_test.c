/* SPDX-License-Identifier: MIT */
/* Goal: lseek gives no end from before a cut, also if the kernel drops its answer (sizes.c).
 * Method: the device of notify_test_util.h, whose visits bring sizes. */
#include "front/fuse/notify_test_util.h"
#include "front/fuse/visit.h"

/* Its thread takes the answer, and ends a while later. */
static int64_t kernel_look(struct fuse_device *self, const struct fuse_errand *errand)
{
    const uint64_t version = test.version;
    if (!errand->name) /* it has no handles */
        return -1;
    if (test.in_look)
        test.in_look();
    test.in_look = NULL;
    kernel_visit(self, errand);
    if (test.version == version)
        test.size = test.looked;
    fiber_sleep(10 * NS_PER_MS);
    return errand->peeks ? (int64_t)test.size : -1;
}

static enum fuse_lock_state seeker_has_lock(const struct fuse_request *request, bool by_file)
{
    return FUSE_HAS_LOCK;
}

static void old_answer_is_taken(void)
{
    test.version++;
}

/* The fake servers recall nothing. So the client does it, and the front does not hear of that. */
static void file_grows_again(void)
{
    const struct client_setattr set = {.valid = META_SET_SIZE,
                                       .size = fake.inodes[test.ino].size + 1};
    struct wire_attr attr;
    CHECK(client_setattr(test.front.client, &fake_cred, test.ino, &set, &attr) == 0);
}

static int64_t file_grows_twice(struct fuse_device *self, const struct fuse_errand *errand)
{
    test.in_look = test.visits < 2 ? file_grows_again : NULL;
    return kernel_look(self, errand);
}

static void seeks_begin(uint32_t flags)
{
    begin();
    test.device.visit = kernel_look;
    test.device.has_lock = seeker_has_lock;
    kernel_create(0);
    kernel_reopen(flags);
    other_mount_resizes(9000);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 9000);
    other_mount_resizes(8000);
}

static void no_row_body(void)
{
    seeks_begin(O_RDONLY);
    displace();
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
    const uint32_t visits = test.visits;
    displace();
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000 && test.visits == visits);
}

static void old_answer_body(void)
{
    seeks_begin(O_RDWR);
    test.in_look = old_answer_is_taken;
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
}

static void growth_body(void)
{
    seeks_begin(O_RDWR);
    displace();
    test.device.visit = file_grows_twice;
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8002);
}

static int64_t file_grows_for_ever(struct fuse_device *self, const struct fuse_errand *errand)
{
    test.in_look = file_grows_again;
    return kernel_look(self, errand);
}

static void appends_body(void)
{
    seeks_begin(O_RDWR);
    displace();
    test.device.visit = file_grows_for_ever;
    const uint64_t size = kernel_ask_in_vain(FUSE_GETATTR_FH);
    CHECK(size >= 8000 && size <= fake.inodes[test.ino].size);
}

static uint64_t unlocked_ns; /* the root is locked until then */

static int64_t root_is_locked(struct fuse_device *self, const struct fuse_errand *errand)
{
    if (errand->name)
        fiber_sleep_until(unlocked_ns);
    return kernel_look(self, errand);
}

static void slow_visit_body(void)
{
    seeks_begin(O_RDONLY);
    test.device.visit = root_is_locked;
    unlocked_ns = env_now_ns() + 3 * VISIT_NS / 2;
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
}

/* Who has the lock of the root may wait for the lseek. */
static void no_visit_body(void)
{
    seeks_begin(O_RDONLY);
    const struct fuse_getattr_in in = {.getattr_flags = FUSE_GETATTR_FH, .fh = test.fh};
    test.device.visit = root_is_locked;
    unlocked_ns = env_now_ns() + 3 * VISIT_NS;
    kernel_send_as(FUSE_GETATTR, test.ino, OTHERS, slice_of(&in, sizeof in));
    CHECK(test.others_error == -EIO && env_now_ns() < unlocked_ns);
    fiber_sleep_until(unlocked_ns + NS_PER_S);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
}

/* G7. The kernel drops the answer before the open, too. */
static void cut_before_open_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    seeks_begin(O_RDONLY);
    const struct fuse_release_in release = {.fh = test.fh};
    kernel_send(FUSE_RELEASE, test.ino, &release, sizeof release);
    other_mount_resizes(7000);
    displace();
    CHECK(kernel_ask_in_vain(0) == 9000);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 7000);
    const uint32_t visits = test.visits;
    kernel_reopen(O_RDONLY);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 7000 && test.visits == visits);
}

static uint32_t calls_read; /* in /proc */

static enum fuse_lock_state reader_has_none(const struct fuse_request *request, bool by_file)
{
    calls_read++;
    return FUSE_HAS_NO_LOCK;
}

/* The file's row is new, and the kernel's size is right. */
static void reads_begin(void)
{
    seeks_begin(O_RDONLY);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
    kernel_reopen(O_RDONLY);
    displace();
    test.device.has_lock = reader_has_none;
    test.visits = calls_read = 0;
}

/* G7. A short reader costs no visit, and a long one no more reads of /proc. */
static void reader_body(void)
{
    reads_begin();
    for (uint32_t count = 1; count <= 100; count++)
        CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000 && (count > 4 || test.visits == 0));
    CHECK(test.visits == 1 && calls_read < 20);
}

/* G7. Visits that wait for the root do not pile up. */
static void shut_out_reader_body(void)
{
    reads_begin();
    test.device.visit = root_is_locked;
    unlocked_ns = env_now_ns() + 10 * NS_PER_S;
    for (uint32_t count = 0; count < 100; count++)
        CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
    fiber_sleep_until(unlocked_ns + NS_PER_S);
    CHECK(test.visits == 1);
}

/* G4. The file grows while a visit brings new rights. */
static void rights_body(void)
{
    seeks_begin(O_RDONLY);
    other_mount_resizes(9500);
    fake.inodes[test.ino].mode = S_IFREG | 0600;
    test.in_look = file_grows_again;
    const uint64_t size = kernel_ask_in_vain(0);
    CHECK(test.in_look == NULL && size == 9500 && size == fuse_kernel_size(&test.front, test.ino));
}

static void late_store(void *arg)
{
    CHECK(fuse_send_size(&test.front, test.ino, 9000));
}

/* G1. The store would arrive when the last visit has its answer. */
static void late_store_body(void)
{
    seeks_begin(O_RDONLY);
    test.store_ns = 22 * NS_PER_MS;
    fiber_spawn("store", late_store, NULL);
    fiber_sleep(NS_PER_US);
    test.store_ns = 0;
    (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
    fiber_sleep(NS_PER_S);
    CHECK(test.size == 8000);
}

/* T11 in tail.c. The kernel has not taken the end of a short READ. */
static void late_writeback_body(void)
{
    static const uint8_t page[4096];
    struct wire_attr attr;
    seeks_begin(O_RDWR);
    const struct fuse_read_in read = {.fh = test.fh, .offset = 4096, .size = 4096};
    kernel_send(FUSE_READ, test.ino, &read, sizeof read);
    for (uint64_t offset = 4096; offset < 9000; offset += sizeof page) {
        const struct fuse_write_in in = {.fh = test.fh,
                                         .offset = offset,
                                         .size = (uint32_t)MIN(9000 - offset, sizeof page),
                                         .write_flags = FUSE_WRITE_CACHE};
        const struct fuse_in_header head = {
            .opcode = FUSE_WRITE, .unique = ASKER, .nodeid = test.ino};
        struct fuse_request request = test_request(&test.front, &test.device);
        CHECK(test_serve(&request, head, slice_of(&in, sizeof in), slice_of(page, in.size), NULL));
    }
    CHECK(client_getattr(test.front.client, &fake_cred, test.ino, &attr) == 0 && attr.size == 8000);
}

static void open_to_write(void *arg)
{
    const struct fuse_open_in open = {.flags = O_RDWR};
    kernel_send_as(FUSE_OPEN, test.ino, OTHERS, slice_of(&open, sizeof open));
}

/* T6 in tail.c. The asker may run on when the open has ended, and would zero a writer's bytes. */
static void opening_body(void)
{
    seeks_begin(O_RDONLY);
    fake.faults[RPC_OPEN] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    fiber_spawn("open", open_to_write, NULL);
    CHECK(kernel_ask_in_vain(0) == 8000 && !client_is_mixed(test.front.client, test.ino));
}

/* T8 in tail.c. The next daemon has no row, and the write makes the file longer. */
static void direct_write_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDWR | O_DIRECT};
    seeks_begin(O_RDWR);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
    test.front.direct_maps = true;
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    displace();
    const struct {
        struct fuse_write_in in;
        char bytes[8];
    } call = {{.fh = test.fh, .offset = 8000, .size = 8}, "written"};
    const struct fuse_read_in read = {.fh = test.fh, .offset = PAGE, .size = PAGE};
    kernel_send(FUSE_WRITE, test.ino, &call, sizeof call);
    kernel_send(FUSE_READ, test.ino, &read, sizeof read);
    CHECK(test.size == 8008); /* else a writeback would zero the bytes that the READ has brought */
}

static void seeks(void **state)
{
    void (*const bodies[])(void) = {no_row_body,          old_answer_body,      growth_body,
                                    late_store_body,      late_writeback_body,  rights_body,
                                    opening_body,         appends_body,         slow_visit_body,
                                    no_visit_body,        cut_before_open_body, reader_body,
                                    shut_out_reader_body, direct_write_body};
    for (uint32_t i = 0; i < ARRAY_COUNT(bodies); i++)
        fake_play(23, bodies[i]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(seeks)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
