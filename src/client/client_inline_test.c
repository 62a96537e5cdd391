/* SPDX-License-Identifier: MIT */
/* Goal: verbs find the bytes of a small file if a cold start undoes their move to objects.
 * Method: fake servers put off one request of the verb, and lose the move meanwhile. They refuse
 * requests for objects of an inline file. One scene is about the time of such a file. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "client/client_internal.h"
#include "client/client_test_util.h"

enum { REFUSALS = 4 };

static struct client *client;
static struct client_file *file;
static uint64_t ino;

/* Another client has written the file, and then moved its bytes to objects. */
static void begin(bool knows_move)
{
    struct wire_attr attr;
    client = fake_client(&options);
    file = create(client, "small");
    client_file_attr(file, &attr);
    ino = attr.ino;
    memcpy(fake.data[ino], "abcd", 4);
    fake.inodes[ino].size = 4;
    fake.inodes[ino].change += 2;
    fake.inodes[ino].flags &= ~(uint32_t)ATTR_INLINE;
    fiber_sleep(2 * options.believe_ns);
    if (knows_move)
        CHECK(read_is(file, 0, 4, "abcd", 4));
    fiber_sleep(2 * options.believe_ns);
}

static void lose_fiber(void *arg)
{
    const struct fake_fault *fault = arg;
    while (fault->count == REFUSALS)
        fiber_sleep(100 * NS_PER_US);
    fake.inodes[ino].change--;
    fake.inodes[ino].flags |= ATTR_INLINE;
    fake.groups[FAKE_META_GROUP - 1].cold_starts++;
    fake_set_primary(FAKE_META_GROUP, 1);
}

static void lose_move_at(enum rpc_type type, uint32_t skip)
{
    fake.faults[type] = (struct fake_fault){.skip = skip, .count = REFUSALS, .error = -ERR_BUSY};
    fiber_spawn("lose", lose_fiber, &fake.faults[type]);
}

static void expect(const char *bytes)
{
    CHECK(read_is(file, 0, 4, bytes, 4));
    CHECK(fake.inodes[ino].flags & ATTR_INLINE);
}

static void read_was_refused(void)
{
    begin(false);
    lose_move_at(RPC_GETATTR, 0);
    expect("abcd");
}

static void read_asks_size(void)
{
    begin(true);
    lose_move_at(RPC_GETATTR, 0);
    expect("abcd");
}

static void write_was_refused(void)
{
    begin(false);
    lose_move_at(RPC_GETATTR, 0);
    CHECK(write_at(file, 1, "X", 1) == 0);
    expect("aXcd");
}

static void write_asks_lease(void)
{
    begin(false);
    lose_move_at(RPC_GROW, 0);
    CHECK(write_at(file, 1, "X", 1) == 0);
    expect("aXcd");
}

static void punch_asks_size(void)
{
    begin(true);
    lose_move_at(RPC_GETATTR, 1);
    CHECK(client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 1, 1) == 0);
    expect("a\0cd");
}

static void copy_asks_size(void)
{
    begin(true);
    struct client_file *to = create(client, "copy");
    fake.faults[RPC_OBJ_COPY] = (struct fake_fault){.count = 1, .error = -ERR_TRUNCATED};
    lose_move_at(RPC_GETATTR, 1);
    CHECK(client_copy(file, 0, to, 0, 2 * META_INLINE_MAX) == 4);
    CHECK(fake.calls[RPC_OBJ_COPY] == 1); /* the refused one */
    CHECK(read_is(to, 0, 4, "abcd", 4));
    expect("abcd");
}

/* The server refuses a late time because of a write of ours. When the client hears of that, the
 * next write is on its way. */
static void late_time_between_writes(void)
{
    struct wire_attr shown, later;
    fake.free_bytes = 1ull << 40;
    file = create(fake_client(&options), "small");
    for (uint32_t i = 0; i < 3; i++) /* then it has the lease, and knows that there is room */
        CHECK(write_at(file, 0, "abcd", 4) == 0 && client_fsync(file) == 0);
    CHECK(write_at(file, 0, "A", 1) == 0 && write_at(file, 3, "D", 1) == 0);
    fake.faults[RPC_INLINE_WRITE] =
        (struct fake_fault){.skip = 1, .count = REFUSALS, .error = -ERR_BUSY};
    fake.faults[RPC_GROW] = (struct fake_fault){.count = 1, .error = -ERR_BUSY};
    behind_hurry(file->inode);
    fiber_sleep(NS_PER_US);
    CHECK(write_at(file, 1, "B", 1) == 0);
    client_file_attr(file, &shown);
    CHECK(client_inode_send_late(file->inode) == 0);
    client_file_attr(file, &later);
    CHECK(later.mtime.ns == shown.mtime.ns);
    CHECK(read_is(file, 0, 4, "ABcD", 4) && client_release(file) == 0);
}

static struct scene {
    const char *name;
    void (*body)(void);
} scenes[] = {
    {"read_was_refused", read_was_refused},
    {"read_asks_size", read_asks_size},
    {"write_was_refused", write_was_refused},
    {"write_asks_lease", write_asks_lease},
    {"punch_asks_size", punch_asks_size},
    {"copy_asks_size", copy_asks_size},
    {"late_time_between_writes", late_time_between_writes},
};

static void play(void **state)
{
    const struct scene *scene = *state;
    fake_play(1, scene->body);
}

int main(void)
{
    struct CMUnitTest tests[ARRAY_COUNT(scenes)];
    for (uint32_t i = 0; i < ARRAY_COUNT(scenes); i++)
        tests[i] = (struct CMUnitTest){scenes[i].name, play, .initial_state = &scenes[i]};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
