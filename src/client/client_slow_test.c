/* SPDX-License-Identifier: MIT */
/* Goal: a slow link costs time, and nothing else (net/throttle.c).
 * Method: each connection to the fake servers carries 1 MB a second. Programs want far more of it
 * than fits into io_timeout, and a bystander keeps the time of his longest call. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "client/client_internal.h"
#include "client/client_test_util.h"

enum { FILES = 5, FILE_MIBS = 8, SLOW = 1, FAST = 1000 };
#define TIMEOUT_NS (5 * NS_PER_S)
#define SOON_NS    (50 * NS_PER_MS)

static uint8_t bytes[FILE_MIBS * MIB];

static struct {
    struct client *client;
    struct client_file *files[FILES];
    uint64_t longest_ns; /* of the bystander */
    bool over;
} test;

static void set_link(uint64_t bytes_per_us, uint64_t delay_ns)
{
    struct sim_net_config config = *sim_net_config(fake.sim);
    config.bytes_per_us = bytes_per_us;
    config.delay_min_ns = config.delay_max_ns = delay_ns;
    sim_net_configure(fake.sim, &config);
}

static void start(uint64_t bytes_per_us, uint64_t delay_ns, uint64_t timeout_ns)
{
    memset(&test, 0, sizeof test);
    for (uint32_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (uint8_t)(i % 251 + i / MIB);
    fake.free_bytes = 1ull << 40;
    set_link(bytes_per_us, delay_ns);
    test.client =
        fake_client(&(struct client_options){.believe_ns = NS_PER_S, .io_timeout_ns = timeout_ns});
    for (uint32_t i = 0; i < FILES; i++)
        test.files[i] = create(test.client, (char[]){(char)('a' + i), 0});
    while (!behind_is_plenty(test.client))
        fiber_sleep(SOON_NS);
}

static void bystander_fiber(void *arg)
{
    static const struct client_setattr mode = {.valid = META_SET_MODE, .mode = 0700};
    while (!test.over) {
        struct wire_attr attr;
        const uint64_t began_ns = env_now_ns();
        CHECK(client_setattr(test.client, &fake_cred, CFS_ROOT_INO, &mode, &attr) == 0);
        test.longest_ns = MAX(test.longest_ns, env_now_ns() - began_ns);
        fiber_sleep(SOON_NS);
    }
}

static int write_file(void *context, uint32_t index)
{
    struct client_file *file = test.files[index];
    int result = 0;
    for (uint32_t at = 0; result == 0 && at < sizeof bytes; at += MIB / 8)
        result = write_at(file, at, bytes + at, MIB / 8);
    return result < 0 ? result : client_fsync(file);
}

static int read_mib(void *context, uint32_t index)
{
    const uint32_t at = index / FILES * MIB;
    return read_is(test.files[index % FILES], at, MIB, bytes + at, MIB) ? 0 : -EIO;
}

/* So many programs at once. Returns how long they have taken. */
static uint64_t run_programs(gather_fn program, uint32_t count)
{
    const uint64_t began_ns = env_now_ns();
    CHECK(gather_each(count, (struct gather_width){"program", count}, program, NULL) == 0);
    return env_now_ns() - began_ns;
}

static void check_files(void)
{
    for (uint32_t i = 0; i < FILES; i++)
        CHECK(memcmp(fake.data[client_file_ino(test.files[i])], bytes, sizeof bytes) == 0);
}

/* ---- a slow link ----------------------------------------------------------------------------- */

/* A server waits a second for the answer to a recall, of which the client may take 0.4 s. */
static void writers_body(void)
{
    start(SLOW, NS_PER_MS, TIMEOUT_NS);
    fiber_spawn("bystander", bystander_fiber, NULL);
    const uint64_t took_ns = run_programs(write_file, FILES);
    test.over = true;
    check_files();
    print_message("the longest call took %llu ms\n", test.longest_ns / NS_PER_MS);
    CHECK(test.longest_ns < 600 * NS_PER_MS && test.client->stats.repeats == 0);
    CHECK(took_ns < FILES * sizeof bytes * NS_PER_US / SLOW); /* a connection is always busy */
}

static void writers_leave_room(void **state)
{
    fake_play(1, writers_body);
}

static void recall_body(void)
{
    start(SLOW, NS_PER_MS, TIMEOUT_NS);
    for (uint32_t at = 0; at < sizeof bytes; at += MIB / 8)
        CHECK(write_at(test.files[0], at, bytes + at, MIB / 8) == 0);
    const uint64_t began_ns = env_now_ns();
    fake_recall_writer(test.client, client_file_ino(test.files[0]));
    CHECK(env_now_ns() < began_ns + 3 * NS_PER_S);
    CHECK(memcmp(fake.data[client_file_ino(test.files[0])], bytes, sizeof bytes) == 0);
}

static void a_recall_finds_little_kept_back(void **state)
{
    fake_play(2, recall_body);
}

/* Writes of more than a run are not kept back. */
static int sync_behind_others(void *context, uint32_t index)
{
    if (index > 0)
        return write_at(test.files[1 + index % (FILES - 1)], 0, bytes, MIB + DATA_BLOCK_BYTES);
    fiber_sleep(NS_PER_S);
    const uint64_t began_ns = env_now_ns();
    CHECK(write_at(test.files[0], 0, bytes, MIB / 8) == 0 && client_fsync(test.files[0]) == 0);
    CHECK(env_now_ns() > began_ns + TIMEOUT_NS);
    return 0;
}

static void sync_body(void)
{
    start(SLOW, NS_PER_MS, TIMEOUT_NS);
    for (uint32_t i = 0; i < FILES; i++)
        CHECK(write_at(test.files[i], 0, bytes, MIB / 8) == 0 && client_fsync(test.files[i]) == 0);
    (void)run_programs(sync_behind_others, 20);
}

static void an_fsync_waits_in_line(void **state)
{
    fake_play(13, sync_body);
}

/* The last of them waits for several times io_timeout. */
static void readers_body(void)
{
    start(FAST, NS_PER_MS, TIMEOUT_NS);
    (void)run_programs(write_file, FILES);
    set_link(SLOW, NS_PER_MS);
    CHECK(run_programs(read_mib, FILES * FILE_MIBS) > 3 * TIMEOUT_NS);
    CHECK(test.client->stats.repeats == 0);
}

static void readers_wait_in_line(void **state)
{
    fake_play(3, readers_body);
}

static void crowd_fiber(void *arg)
{
    (void)run_programs(read_mib, FILES * FILE_MIBS);
}

static void patient_fiber(void *patience)
{
    struct client_work work;
    client_work_begin(&work, test.client, NULL);
    client_patience_use(patience);
    CHECK(read_mib(NULL, 0) == 0);
    client_work_end(&work);
    test.over = true;
}

/* An adapter notes that deadline for its next process (front/fuse/silence.c). */
static void patience_body(void)
{
    struct client_patience patience;
    start(FAST, NS_PER_MS, TIMEOUT_NS);
    (void)run_programs(write_file, FILES);
    set_link(SLOW, NS_PER_MS);
    fiber_spawn("crowd", crowd_fiber, NULL);
    fiber_sleep(SOON_NS);
    client_patience_init(&patience);
    const uint64_t first_ns = patience.until_ns = env_now_ns() + TIMEOUT_NS;
    fiber_spawn("patient", patient_fiber, &patience);
    for (; !test.over; fiber_sleep(SOON_NS))
        CHECK(env_now_ns() < patience.until_ns);
    CHECK(env_now_ns() > first_ns);
}

static void patience_grows_in_line(void **state)
{
    fake_play(3, patience_body);
}

/* Both throttles are wide open, so attempts time out in the queue. */
static void sudden_body(void)
{
    start(FAST, NS_PER_MS, CLIENT_IO_TIMEOUT_NS);
    (void)run_programs(write_file, FILES);
    (void)run_programs(read_mib, FILES * FILE_MIBS);
    set_link(SLOW, NS_PER_MS);
    (void)run_programs(read_mib, FILES * FILE_MIBS);
    CHECK(test.client->stats.repeats > 0);
    for (uint32_t i = 0; i < sizeof bytes; i++)
        bytes[i]++;
    (void)run_programs(write_file, FILES);
    check_files();
}

static void a_link_becomes_slow(void **state)
{
    fake_play(4, sudden_body);
}

/* ---- what is no slow link -------------------------------------------------------------------- */

static void check_all_is_open(void)
{
    (void)run_programs(write_file, FILES);
    (void)run_programs(read_mib, FILES * FILE_MIBS);
    CHECK(test.client->writing.limit_bytes > 16 * MIB &&
          test.client->reading.limit_bytes > 16 * MIB);
}

static void far_body(void)
{
    start(FAST, 150 * NS_PER_MS, TIMEOUT_NS);
    check_all_is_open();
}

static void servers_are_far(void **state)
{
    fake_play(5, far_body);
}

static void slow_servers_body(void)
{
    start(FAST, NS_PER_MS, TIMEOUT_NS);
    fake.object_ns = NS_PER_S;
    check_all_is_open();
}

static void servers_are_slow(void **state)
{
    fake_play(6, slow_servers_body);
}

static void healed_body(void)
{
    start(SLOW, NS_PER_MS, TIMEOUT_NS);
    (void)run_programs(write_file, 1);
    (void)run_programs(read_mib, 1);
    set_link(FAST, NS_PER_MS);
    check_all_is_open();
}

static void a_link_becomes_fast(void **state)
{
    fake_play(7, healed_body);
}

/* ---- silence --------------------------------------------------------------------------------- */

static bool is_on_second_server(uint32_t index)
{
    const struct client_inode *inode = test.files[index % FILES]->inode;
    const uint32_t object = (uint32_t)(index / FILES * MIB / OBJECT_BYTES);
    return map_view_of_object(&fake.view, client_inode_object(inode, object), object)->id ==
           FAKE_DATA_GROUP_B;
}

/* Those for the silent group end in time, though the others move bytes for much longer. */
static int read_beside_silence(void *context, uint32_t index)
{
    const uint64_t began_ns = env_now_ns();
    const int result = read_mib(context, index);
    if (!is_on_second_server(index))
        return result;
    CHECK(result == -EIO && env_now_ns() < began_ns + 3 * TIMEOUT_NS);
    return 0;
}

static void silent_body(void)
{
    start(FAST, NS_PER_MS, TIMEOUT_NS);
    (void)run_programs(write_file, FILES);
    set_link(SLOW, NS_PER_MS);
    sim_pause(fake.server[1], true);
    CHECK(run_programs(read_beside_silence, FILES * FILE_MIBS) > 3 * TIMEOUT_NS);
}

static void a_silent_group_holds_nobody_up(void **state)
{
    fake_play(8, silent_body);
}

/* A second batch waits for the silent group, too, while another file is written all the time. */
static int sync_beside_silence(void *context, uint32_t index)
{
    uint32_t number = 0;
    while (is_on_second_server(number) != (index == 0))
        number++;
    struct client_file *file = test.files[number];
    if (index > 0) {
        while (!test.over)
            CHECK(write_at(file, 0, bytes, MIB / 8) == 0 && client_fsync(file) == 0);
        return 0;
    }
    const uint64_t began_ns = env_now_ns();
    for (uint32_t i = 0; i < 2; i++) {
        CHECK(write_at(file, i * MIB, bytes, MIB / 8) == 0);
        fiber_sleep(2 * BEHIND_SHIP_NS);
    }
    CHECK(client_fsync(file) == -EIO && env_now_ns() < began_ns + TIMEOUT_NS + NS_PER_S);
    test.over = true;
    return 0;
}

static void silent_sync_body(void)
{
    start(FAST, NS_PER_MS, TIMEOUT_NS);
    (void)run_programs(write_file, FILES);
    sim_pause(fake.server[1], true);
    (void)run_programs(sync_beside_silence, 2);
}

static void other_bytes_excuse_no_silence(void **state)
{
    fake_play(14, silent_sync_body);
}

static int read_in_vain(void *context, uint32_t index)
{
    (void)read_mib(context, index);
    return 0;
}

static void outage_fiber(void *arg)
{
    fiber_sleep(2 * TIMEOUT_NS);
    sim_pause(fake.server[0], true);
    sim_pause(fake.server[1], true);
}

/* Bytes that had left the servers still arrive for a moment. */
static void outage_body(void)
{
    start(FAST, NS_PER_MS, TIMEOUT_NS);
    (void)run_programs(write_file, FILES);
    set_link(SLOW, NS_PER_MS);
    fiber_spawn("outage", outage_fiber, NULL);
    (void)run_programs(read_in_vain, FILES * FILE_MIBS);
    CHECK(test.client->stats.timeouts > 0);
    CHECK(env_now_ns() < test.client->reading.moved_ns + TIMEOUT_NS + SOON_NS);
}

static void the_line_ends_without_servers(void **state)
{
    fake_play(9, outage_body);
}

/* ---- answers that always come too late ------------------------------------------------------- */

static void late_server_body(void)
{
    start(FAST, NS_PER_MS, CLIENT_IO_TIMEOUT_NS);
    (void)run_programs(write_file, 1);
    fake.object_ns = MAP_ASK_TRY_NS + 2 * NS_PER_S;
    CHECK(run_programs(read_in_vain, 1) < CLIENT_IO_TIMEOUT_NS + SOON_NS);
}

static void a_late_server_is_no_excuse(void **state)
{
    fake_play(10, late_server_body);
}

static void late_link_body(void)
{
    start(FAST, NS_PER_MS, CLIENT_IO_TIMEOUT_NS);
    (void)run_programs(write_file, FILES);
    set_link(FAST, MAP_ASK_TRY_NS * 6 / 10);
    CHECK(run_programs(read_in_vain, FILES * FILE_MIBS) < 7 * CLIENT_IO_TIMEOUT_NS);
}

static void a_hopeless_link_ends_calls(void **state)
{
    fake_play(11, late_link_body);
}

/* ---- the tier -------------------------------------------------------------------------------- */

static void store_fiber(void *arg)
{
    fiber_sleep(3 * TIMEOUT_NS);
    fake.faults[RPC_OBJ_READ].count = 0;
    fake.object_ns = 0;
}

/* Servers wait for the store before they refuse (data/fetch.c). A new client waits for it as long
 * as any other, and reads of other files do not stand behind those that do. */
static void store_away_body(void)
{
    start(FAST, NS_PER_MS, TIMEOUT_NS);
    (void)run_programs(write_file, FILES);
    fake.faults[RPC_OBJ_READ] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_NO_BUCKET};
    fake.object_ns = 2 * NS_PER_S;
    fiber_spawn("store", store_fiber, NULL);
    (void)run_programs(read_mib, FILES * FILE_MIBS);
}

static void a_store_is_away(void **state)
{
    fake_play(12, store_away_body);
}

/* ---- the throttle by itself ------------------------------------------------------------------ */

static void answer(struct throttle_pass *pass, int status, uint32_t carried)
{
    static struct msg reply;
    pass->carried = carried;
    throttle_leave(pass, &(struct rpc_call){.status = status, .reply = &reply});
}

/* N2. All answers come at once. The throttle is static, because it never frees its shares. */
static void growth_body(void)
{
    static struct throttle throttle;
    struct throttle_pass pass = {.throttle = &throttle, .bytes = MIB};
    throttle_init(&throttle, MIB);
    for (uint32_t i = 0; i < 1000; i++) {
        CHECK(throttle_enter(&pass, 1));
        answer(&pass, 0, DATA_BLOCK_BYTES);
    }
    CHECK(throttle.limit_bytes == MIB);
    CHECK(throttle_enter(&pass, 1));
    answer(&pass, -ERR_BUSY, 0);
    CHECK(throttle.limit_bytes == MIB);
    CHECK(throttle_enter(&pass, 1));
    answer(&pass, -ERR_NO_BUCKET, 0);
    CHECK(throttle.limit_bytes == 8 * MIB);
}

static void small_answers_prove_nothing(void **state)
{
    fake_play(15, growth_body);
}

/* N3. The passes are of different groups, and the later ones are smaller. */
static void order_body(void)
{
    static struct throttle throttle;
    struct throttle_pass passes[FILES];
    throttle_init(&throttle, THROTTLE_MIN_BYTES);
    for (uint32_t i = 0; i < FILES; i++) {
        passes[i] = (struct throttle_pass){.throttle = &throttle, .bytes = MIB >> i};
        CHECK(throttle_enter(&passes[i], FILES - i) == (i == 0));
    }
    for (uint32_t i = 0; i < FILES; i++) {
        for (uint32_t j = i; j < FILES; j++)
            CHECK(throttle_enter(&passes[j], FILES - j) == (j == i));
        answer(&passes[i], 0, 0);
    }
}

static void passes_keep_their_order(void **state)
{
    fake_play(16, order_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(writers_leave_room),
        cmocka_unit_test(a_recall_finds_little_kept_back),
        cmocka_unit_test(an_fsync_waits_in_line),
        cmocka_unit_test(readers_wait_in_line),
        cmocka_unit_test(patience_grows_in_line),
        cmocka_unit_test(a_link_becomes_slow),
        cmocka_unit_test(servers_are_far),
        cmocka_unit_test(servers_are_slow),
        cmocka_unit_test(a_link_becomes_fast),
        cmocka_unit_test(a_silent_group_holds_nobody_up),
        cmocka_unit_test(other_bytes_excuse_no_silence),
        cmocka_unit_test(the_line_ends_without_servers),
        cmocka_unit_test(a_late_server_is_no_excuse),
        cmocka_unit_test(a_hopeless_link_ends_calls),
        cmocka_unit_test(a_store_is_away),
        cmocka_unit_test(small_answers_prove_nothing),
        cmocka_unit_test(passes_keep_their_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
