/* SPDX-License-Identifier: MIT */
/* Goal: a session that comes back after a long silence keeps the row of its newest request, also
 * when its old rows are being deleted at that moment. Method: replay.c over a group that is a table
 * in memory; the session asks while the purge reads its rows, or while it waits for room. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/assert.h"
#include "env/sim.h"
#include "meta/replay.h"
#include "meta/stranger.h"

enum { GROUP = 1, SLEEPER = 10, GONE = 20, ROWS = 2 };

struct row {
    struct meta_key key;
    struct disk_request done;
    bool there;
};

static struct world {
    struct meta_group mg;
    struct row rows[ROWS]; /* ascending by key */
    bool while_reading;    /* when the sleeper comes back; else while the purge waits for room */
    uint32_t full;         /* so many appends find no room */
    uint32_t comes_back;
    uint32_t next; /* of the iterator */
    uint64_t silent_ns;
    bool done;
} world;

/* One request of the session's slot 0; its row is in the table when it ends. 1: it had happened. */
static int ask(uint64_t session, uint64_t slot_seq, uint32_t flags)
{
    const struct wire_meta_req req = {.session = session, .slot_seq = slot_seq, .flags = flags};
    struct row *row = &world.rows[session == GONE];
    struct disk_request done;
    struct meta_replay *replay;
    uint64_t seen_seq = 0;
    int result = meta_replay_begin(&world.mg, &req, 0, &seen_seq, &done, &replay);
    if (result != 0)
        return result;
    key_request(&row->key, GROUP, session, 0);
    row->done = (struct disk_request){.slot_seq = slot_seq};
    row->there = true;
    meta_replay_end(replay);
    return 0;
}

static void come_back(void)
{
    if (world.comes_back++ == 0)
        assert_int_equal(ask(SLEEPER, 2, 0), 0);
}

/* ---- the group ------------------------------------------------------------------------------- */

int group_get(struct group *group, struct slice key, void *value, uint32_t capacity,
              uint64_t *seen_seq)
{
    (void)group;
    (void)seen_seq;
    assert(capacity == sizeof world.rows[0].done);
    for (uint32_t i = 0; i < ROWS; i++) {
        if (!world.rows[i].there || slice_compare(key_slice(&world.rows[i].key), key) != 0)
            continue;
        memcpy(value, &world.rows[i].done, capacity);
        return (int)capacity;
    }
    return -ENOENT;
}
struct group_iter *group_iter_new(struct group *group)
{
    (void)group;
    return (struct group_iter *)(void *)&world;
}
void group_iter_free(struct group_iter *iter)
{
    (void)iter;
}
void group_iter_seek(struct group_iter *iter, struct slice from)
{
    (void)iter;
    world.next = 0;
    while (world.next < ROWS && slice_compare(key_slice(&world.rows[world.next].key), from) < 0)
        world.next++;
}
int group_iter_next(struct group_iter *iter, struct slice end, struct slice *ret_key,
                    struct slice *ret_value, uint64_t *seen_seq)
{
    (void)iter;
    (void)end;
    (void)seen_seq;
    if (world.next == 1 && world.while_reading && env_now_ns() > world.silent_ns)
        come_back();
    while (world.next < ROWS && !world.rows[world.next].there)
        world.next++;
    if (world.next == ROWS)
        return 0;
    const struct row *row = &world.rows[world.next++];
    *ret_key = key_slice(&row->key);
    *ret_value = slice_of(&row->done, sizeof row->done);
    return 1;
}
int group_append(struct group *group, const struct group_append *append, uint64_t *ret_seq)
{
    uint32_t cursor = 0;
    struct slice key, value;
    (void)group;
    if (world.full > 0)
        return -ERR_BUSY;
    while (store_batch_next(append->payload, &cursor, &key, &value) > 0) {
        for (uint32_t i = 0; i < ROWS; i++) {
            if (slice_compare(key_slice(&world.rows[i].key), key) == 0)
                world.rows[i].there = false;
        }
    }
    *ret_seq = 1;
    return 0;
}
int group_wait_room(struct group *group)
{
    (void)group;
    if (world.full > 0)
        world.full--;
    if (!world.while_reading)
        come_back();
    return 0;
}
struct meta_group *meta_group_get(struct meta_group *mg)
{
    return mg;
}
void meta_group_put(struct meta_group *mg)
{
    (void)mg;
}
void stranger_forget(struct meta_group *mg, uint64_t session)
{
    (void)mg;
    (void)session;
}

/* ---------------------------------------------------------------------------------------------- */

static void sleep_fiber(void *arg)
{
    (void)arg;
    meta_replay_init(&world.mg);
    world.mg.id = GROUP;
    assert_int_equal(ask(SLEEPER, 1, 0), 0);
    assert_int_equal(ask(GONE, 1, 0), 0);
    world.silent_ns = env_now_ns() + META_REPLAY_TTL_NS;
    fiber_sleep(2 * META_REPLAY_TTL_NS);
    assert_true(world.comes_back > 0);
    assert_false(world.rows[1].there);
    assert_int_equal(ask(SLEEPER, 2, META_RETRY), 1);
    timer_cancel(&world.mg.purge_timer);
    world.mg.dead = true;
    meta_replay_forget(&world.mg);
    world.done = true;
}

static void run(bool while_reading)
{
    struct sim *sim = sim_new(1);
    world = (struct world){.while_reading = while_reading, .full = !while_reading};
    reactor_spawn(sim_node_reactor(sim_node_new(sim, "10.0.0.1")), "sleep", sleep_fiber, NULL);
    sim_run_for(sim, 3 * META_REPLAY_TTL_NS);
    assert_true(world.done);
    sim_free(sim);
}

static void test_back_while_reading(void **state)
{
    (void)state;
    run(true);
}

static void test_back_while_waiting(void **state)
{
    (void)state;
    run(false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_back_while_reading),
                                       cmocka_unit_test(test_back_while_waiting)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
