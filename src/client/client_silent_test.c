/* SPDX-License-Identifier: MIT */
/* Goal: what waits for a silent group holds up nothing that needs only other groups.
 * Method: the second of the fake servers stands still. Its group has some of the objects, and the
 * inodes of one slot of the namespace. Crowds wait for it, and then one call needs the first
 * server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <time.h>

#include <cmocka.h>

#include "client/client_internal.h"
#include "client/client_test_util.h"
#include "format/disk_meta.h"

enum { CROWD = 3 * META_SLOTS_PER_SESSION, BLOCK = 4096, SILENT_SLOT = 7 };
#define SILENT_INO ((uint64_t)SILENT_SLOT << META_INO_BITS)
#define SOON_NS    (50 * NS_PER_MS)

static const struct client_setattr new_mode = {.valid = META_SET_MODE, .mode = 0700};
static const uint8_t bytes[3 * BLOCK];

static struct {
    struct client *client;
    struct client_file *file; /* its first object is in the silent group, */
    struct client_file *well; /* and that of this one is not */
    uint32_t begun;
    uint32_t ended;
} test;

static void start(void)
{
    memset(&test, 0, sizeof test);
    fake.meta_slots[SILENT_SLOT] = FAKE_DATA_GROUP_B;
    test.client = fake_client(&options);
    for (char name[2] = "a"; !test.file || !test.well; name[0]++) {
        struct client_file *file = create(test.client, name);
        const struct file_id id = client_inode_object(file->inode, 0);
        const bool is_silent = map_view_of_object(&fake.view, id, 0)->id == FAKE_DATA_GROUP_B;
        *(is_silent ? &test.file : &test.well) = file;
    }
    CHECK(write_at(test.file, CROWD * BLOCK, bytes, BLOCK) == 0 && client_fsync(test.file) == 0);
    CHECK(write_at(test.well, CROWD * BLOCK, bytes, BLOCK) == 0 && client_fsync(test.well) == 0);
    fiber_sleep(2 * CLIENT_LAZY_NS); /* nothing is kept back any more */
    sim_pause(fake.server[1], true);
}

static void gather_crowd(fiber_fn fn)
{
    for (uint32_t i = 0; i < CROWD; i++)
        fiber_spawn("crowd", fn, NULL);
    fiber_sleep(NS_PER_S);
    CHECK(test.begun == CROWD && test.ended == 0);
}

static void end_crowd(void)
{
    sim_pause(fake.server[1], false);
    fiber_sleep(5 * NS_PER_S);
    CHECK(test.ended == CROWD);
}

/* ---- slots ----------------------------------------------------------------------------------- */

static void change_fiber(void *arg)
{
    struct wire_attr attr;
    const uint64_t ino = SILENT_INO + test.begun++;
    CHECK(client_setattr(test.client, &fake_cred, ino, &new_mode, &attr) < 0);
    test.ended++;
}

static void changes_body(void)
{
    struct wire_attr attr;
    start();
    gather_crowd(change_fiber);
    const uint64_t start_ns = env_now_ns();
    CHECK(client_setattr(test.client, &fake_cred, CFS_ROOT_INO, &new_mode, &attr) == 0);
    CHECK(env_now_ns() < start_ns + SOON_NS);
}

static void changes_pass_a_crowd(void **state)
{
    fake_play(1, changes_body);
}

/* The last process has left a request in each slot of the silent group. */
static void reserved_body(void)
{
    static struct kept_call calls[CLIENT_SLOTS];
    struct client_slot slot;
    struct wire_attr attr;
    start();
    for (uint32_t i = 0; i < CLIENT_SLOTS; i++) {
        const struct wire_meta_req req = {.ino = SILENT_INO, .slot = i, .slot_seq = i + 1};
        slot_reserve(&test.client->slots,
                     kept_note_meta(RPC_SETATTR, &req, FAKE_DATA_GROUP_B, &calls[i]));
    }
    const uint64_t end_ns = env_now_ns() + SOON_NS;
    CHECK(client_setattr(test.client, &fake_cred, CFS_ROOT_INO, &new_mode, &attr) == 0);
    CHECK(env_now_ns() < end_ns);
    CHECK(!slot_take(&test.client->slots, FAKE_DATA_GROUP_B, 0, end_ns, &slot));
    slot_give(&test.client->slots, slot_of_call(&calls[70]));
    CHECK(slot_take(&test.client->slots, FAKE_DATA_GROUP_B, 0, 0, &slot) && slot.index == 70);
}

static void slots_are_reserved_by_group(void **state)
{
    fake_play(1, reserved_body);
}

static void write_fiber(void *arg)
{
    CHECK(write_at(test.file, (uint64_t)BLOCK * test.begun++, bytes, BLOCK) == 0);
    test.ended++;
}

static void writes_body(void)
{
    start();
    gather_crowd(write_fiber);
    fiber_sleep(NS_PER_S / 2); /* then the group counts as stalled (N4 in net/throttle.c) */
    const uint64_t start_ns = env_now_ns();
    CHECK(write_at(test.well, 0, bytes, BLOCK) == 0 && env_now_ns() < start_ns + SOON_NS);
    end_crowd();
}

static void writes_pass_a_crowd(void **state)
{
    fake_play(2, writes_body);
}

/* ---- what is kept back ----------------------------------------------------------------------- */

static struct file_time keep_time_back(uint64_t ino)
{
    struct client_inode *inode = client_inode_take(test.client, ino);
    const struct file_time now = client_now(test.client);
    client_inode_lazy_mtime(inode, now);
    client_inode_put(inode);
    return now;
}

static void check_time_goes_out(void)
{
    const uint64_t ino = client_file_ino(test.well);
    fiber_sleep(SOON_NS);
    const struct file_time mtime = keep_time_back(ino);
    fiber_sleep(CLIENT_LAZY_NS + SOON_NS);
    CHECK(fake.inodes[ino].mtime.ns == mtime.ns);
}

/* A long silence costs only one time of the group in each io_timeout. */
static void times_body(void)
{
    uint32_t left = 0;
    start();
    for (uint32_t i = 0; i < CROWD; i++)
        (void)keep_time_back(SILENT_INO + i);
    check_time_goes_out();
    fiber_sleep(CLIENT_IO_TIMEOUT_NS);
    for (uint32_t i = 0; i < CROWD; i++)
        left += client_inode_find(test.client, SILENT_INO + i) != NULL;
    CHECK(left == CROWD - 1);
    check_time_goes_out();
}

static void times_pass_a_silent_group(void **state)
{
    fake_play(3, times_body);
}

/* The real CPU time for many times of the first group. */
static clock_t cost_of_times(void)
{
    enum { TIMES = 2000 };
    const clock_t began = clock();
    for (uint32_t i = 0; i < TIMES; i++) {
        (void)keep_time_back(client_file_ino(test.well) + TIMES + i);
        fiber_sleep(NS_PER_MS);
    }
    fiber_sleep(CLIENT_LAZY_NS + SOON_NS);
    return clock() - began;
}

static void backlog_body(void)
{
    enum { BACKLOG = 30000, NOISE = 10 };
    start();
    const clock_t alone = cost_of_times();
    for (uint32_t i = 0; i < BACKLOG; i++)
        (void)keep_time_back(SILENT_INO + i);
    fiber_sleep(CLIENT_LAZY_NS + SOON_NS);
    const clock_t beside = cost_of_times();
    print_message("CPU time: %ld us alone, %ld us beside a backlog\n", alone, beside);
    CHECK(beside < NOISE * alone + CLOCKS_PER_SEC / 10);
}

static void waiting_times_cost_nothing(void **state)
{
    fake_play(6, backlog_body);
}

static void start_keeping_back(void)
{
    fake.free_bytes = 1ull << 40;
    start();
    while (!behind_is_plenty(test.client))
        fiber_sleep(SOON_NS);
}

/* Both inodes are in the same group. The bytes of one wait for the silent group. */
static void time_after_bytes_body(void)
{
    start_keeping_back();
    CHECK(write_at(test.file, 0, bytes, BLOCK) == 0);
    check_time_goes_out();
    CHECK(test.file->inode->mtime_lazy.ns != 0);
    sim_pause(fake.server[1], false);
    fiber_sleep(NS_PER_S);
    CHECK(test.file->inode->mtime_lazy.ns == 0);
}

static void times_pass_waiting_bytes(void **state)
{
    fake_play(4, time_after_bytes_body);
}

static void scatter_fiber(void *arg)
{
    for (; test.begun < 2 * KEPT_LARGE_RUNS; test.begun++)
        CHECK(write_at(test.file, 4ull * BLOCK * test.begun, bytes, 3 * BLOCK) == 0);
}

/* One program fills all room for bytes that are kept back. */
static void room_body(void)
{
    start_keeping_back();
    fiber_spawn("scatter", scatter_fiber, NULL);
    fiber_sleep(2 * NS_PER_S);
    CHECK(test.begun == KEPT_LARGE_RUNS - 1);
    const uint64_t start_ns = env_now_ns();
    CHECK(write_at(test.well, 0, "well", 4) == 0 && env_now_ns() < start_ns + SOON_NS);
    CHECK(memcmp(fake.data[client_file_ino(test.well)], "well", 4) == 0);
    sim_pause(fake.server[1], false);
    fiber_sleep(NS_PER_S);
    CHECK(test.begun == 2 * KEPT_LARGE_RUNS && client_fsync(test.file) == 0);
}

static void writes_pass_bytes_that_wait(void **state)
{
    fake_play(5, room_body);
}

/* ---- the end --------------------------------------------------------------------------------- */

static void append_fiber(void *arg)
{
    for (;;) {
        CHECK(write_at(test.well, (CROWD + 1ull) * BLOCK + test.ended, bytes, 1) == 0);
        test.ended++;
        fiber_sleep(NS_PER_MS);
    }
}

/* A program goes on writing while the last flush waits for the silent group. */
static void busy_end_body(void)
{
    start_keeping_back();
    CHECK(write_at(test.file, 0, bytes, BLOCK) == 0);
    fiber_spawn("append", append_fiber, NULL);
    fiber_sleep(SOON_NS);
    const uint64_t start_ns = env_now_ns();
    client_flush_all(test.client);
    CHECK(env_now_ns() < start_ns + 2 * NS_PER_S + SOON_NS && test.ended > 100);
    CHECK(fake.inodes[client_file_ino(test.well)].size >= (CROWD + 1ull) * BLOCK + test.ended);
}

static void the_end_keeps_nothing_back(void **state)
{
    fake_play(7, busy_end_body);
}

static void slow_servers_fiber(void *arg)
{
    for (uint32_t i = 0; i < 2; i++) {
        fiber_sleep(3 * NS_PER_S / 2);
        sim_pause(fake.server[i], false);
    }
}

/* The bytes take three seconds, but servers never pause for two. */
static void slow_end_body(void)
{
    start_keeping_back();
    CHECK(write_at(test.file, 0, "file", 4) == 0 && write_at(test.well, 0, "well", 4) == 0);
    sim_pause(fake.server[0], true);
    fiber_spawn("slow", slow_servers_fiber, NULL);
    client_flush_all(test.client);
    CHECK(memcmp(fake.data[client_file_ino(test.file)], "file", 4) == 0);
    CHECK(!behind_has_runs(test.client) && test.file->inode->mtime_lazy.ns == 0);
}

static void the_end_waits_for_slow_servers(void **state)
{
    fake_play(8, slow_end_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(changes_pass_a_crowd),
        cmocka_unit_test(slots_are_reserved_by_group),
        cmocka_unit_test(writes_pass_a_crowd),
        cmocka_unit_test(times_pass_a_silent_group),
        cmocka_unit_test(times_pass_waiting_bytes),
        cmocka_unit_test(writes_pass_bytes_that_wait),
        cmocka_unit_test(waiting_times_cost_nothing),
        cmocka_unit_test(the_end_keeps_nothing_back),
        cmocka_unit_test(the_end_waits_for_slow_servers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
