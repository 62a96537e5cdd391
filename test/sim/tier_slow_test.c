/* SPDX-License-Identifier: MIT */
/* Goal: no kind of request fails because the store is slow, or away for a while (data/fetch.c).
 * Method: files that only the bucket has. The store takes longer than a mount waits for one answer,
 * or is away for longer than the mount's io_timeout. Virtual time; arguments: seeds. */
#include <linux/falloc.h>

#include "data/tier_internal.h"
#include "env/gather.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "tier_run.h"

#define SLOW_NS (MAP_ASK_TRY_NS + NS_PER_S)
enum { FETCH_ROOM_BYTES = 5 * FILE_BYTES / 2 };

static int punch_chunks(struct run *run, uint32_t file, uint32_t first, uint32_t count)
{
    struct client_file *open;
    int result = open_file(run, file, &open);
    if (result < 0)
        return result;
    memset(&run->stamps[file][first], 0, count * sizeof run->stamps[0][0]);
    result = client_fallocate(open, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, first * CHUNK_BYTES,
                              count * CHUNK_BYTES);
    const int released = client_release(open);
    return result < 0 ? result : released;
}

/* These files stay. So no other one can be compressed, and the collector has no reason to start. */
static void files_go_to_the_bucket(struct run *run)
{
    CHECK(cluster_add_bucket(run->map, run->store, env_now_ns() + PATIENCE_NS));
    set(run, MAP_VOLUME_PACK_AFTER, 1);
    set(run, MAP_VOLUME_UPLOAD, 1);
    set(run, MAP_VOLUME_EVICT_AFTER, 1);
    set(run, MAP_VOLUME_TIER, 1);
    add_files(run, FILES);
}

/* Add a file that only the bucket has. */
static uint32_t add_cold_file(struct run *run)
{
    FAULTS(0);
    add_files(run, 1);
    AWAIT(sums(run).flash_bytes == 0);
    return run->made - 1;
}

/* The request's GETs, or even one of them, take longer than a mount waits for an answer. */
static void writes_outwait_a_slow_store(struct run *run)
{
    const uint32_t file = add_cold_file(run);
    FAULTS(.delay_ns = SLOW_NS);
    CHECK(write_chunks(run, file, 3, 1));
    CHECK(check_chunks(run, file, 2, 3));
    remove_files(run, file);
}

static void punches_outwait_a_slow_store(struct run *run)
{
    const uint32_t file = add_cold_file(run);
    FAULTS(.delay_ns = SLOW_NS);
    CHECK(punch_chunks(run, file, 3, 1));
    CHECK(check_chunks(run, file, 2, 3));
    remove_files(run, file);
}

static void cuts_and_appends_outwait_a_slow_store(struct run *run)
{
    const uint32_t file = add_cold_file(run);
    struct client_file *open = NULL;
    struct buf *buf = buf_new(CHUNK_BYTES);
    fill(run, file, CHUNKS - 1, buf->data);
    FAULTS(.delay_ns = SLOW_NS);
    CHECK(cut_file(run, file, FILE_BYTES - CHUNK_BYTES));
    FAULTS(0);
    AWAIT(sums(run).flash_bytes == 0);
    FAULTS(.delay_ns = SLOW_NS);
    CHECK(open_file(run, file, &open));
    if (open) {
        CHECK(client_append(open, (struct buf_slice){buf, 0, CHUNK_BYTES}, false));
        CHECK(client_fsync(open));
        CHECK(client_release(open));
    }
    buf_put(buf);
    CHECK(check_chunks(run, file, 0, CHUNKS));
    remove_files(run, file);
}

/* The source and both edges of the target are in the bucket. */
static void copies_outwait_a_slow_store(struct run *run)
{
    const uint32_t from = add_cold_file(run), to = add_cold_file(run);
    struct client_file *source = NULL, *target = NULL;
    FAULTS(.delay_ns = SLOW_NS);
    CHECK(open_file(run, from, &source));
    CHECK(open_file(run, to, &target));
    if (run->failed)
        return;
    EXPECT(client_copy(source, CHUNK_BYTES, target, 3 * CHUNK_BYTES, CHUNK_BYTES) == CHUNK_BYTES);
    run->stamps[to][3] = run->stamps[from][1];
    CHECK(client_release(source));
    CHECK(client_release(target));
    CHECK(check_chunks(run, to, 2, 3));
    remove_files(run, from);
}

/* Blocks on flash part the file, so one read needs many GETs. Each of them is fast enough. */
static void reads_outwait_many_ranges(struct run *run)
{
    const uint32_t file = add_cold_file(run);
    struct client_file *open = NULL;
    struct buf *buf = buf_new(CHUNK_BYTES);
    CHECK(open_file(run, file, &open));
    for (uint32_t chunk = 1; chunk < CHUNKS && open; chunk++) {
        const uint32_t begin = chunk * CHUNK_BYTES,
                       at = (uint32_t)round_up(begin, DATA_BLOCK_BYTES);
        fill(run, file, chunk, buf->data);
        CHECK(client_write(open, at, (struct buf_slice){buf, at - begin, DATA_BLOCK_BYTES}));
        CHECK(client_fsync(open));
    }
    CHECK(open ? client_release(open) : 0);
    buf_put(buf);
    FAULTS(.delay_ns = 3 * NS_PER_S);
    CHECK(check_chunks(run, file, 0, CHUNKS));
    remove_files(run, file);
}

/* The most that a server has of what it fetches from the bucket. */
static uint64_t fetched_bytes(const struct run *run)
{
    uint64_t most = 0;
    for (uint32_t i = 0; i < NODES; i++)
        most = MAX(most, run->cluster.members[i].node->data->tier->fetches[1].bytes);
    return most;
}

static int read_from_the_end(void *context, uint32_t index)
{
    struct run *run = context;
    const int result = check_chunks(run, run->made - 1 - index, 0, CHUNKS);
    EXPECT(fetched_bytes(run) <= FETCH_ROOM_BYTES);
    return result;
}

static void set_memory(struct run *run, uint64_t bytes)
{
    for (uint32_t i = 0; i < NODES; i++)
        data_service_set_memory(run->cluster.members[i].node->data, bytes);
}

static void readers_take_turns_in_little_memory(struct run *run)
{
    const uint64_t memory_bytes = run->cluster.members[0].node->data->memory_bytes;
    add_files(run, FILES - 1);
    const uint32_t last = add_cold_file(run);
    AWAIT(fetched_bytes(run) == 0);
    set_memory(run, 8 * FETCH_ROOM_BYTES);
    FAULTS(.delay_ns = SLOW_NS);
    CHECK(gather_each(FILES, (struct gather_width){"read", FILES}, read_from_the_end, run));
    set_memory(run, memory_bytes);
    FAULTS(0);
    AWAIT(fetched_bytes(run) == 0);
    remove_files(run, last + 1 - FILES);
}

enum { SMALL_READS = FILE_BYTES / DATA_BLOCK_BYTES };
static_assert(SMALL_READS > NODES * TIER_GETS_MAX, "some server has to queue reads");

static int read_one_block(void *context, uint32_t index)
{
    struct client_data data;
    const int result = client_read(context, index * DATA_BLOCK_BYTES, DATA_BLOCK_BYTES, &data);
    if (result < 0)
        return result;
    const uint32_t bytes = data.bytes;
    client_data_fini(&data);
    return bytes == DATA_BLOCK_BYTES ? 0 : -EBADMSG;
}

/* No GET has been answered when this looks. */
static void count_gets(void *context)
{
    struct run *run = context;
    const uint64_t before = stored(run)->gets;
    fiber_sleep(SLOW_NS - NS_PER_S);
    const uint64_t at_once = stored(run)->gets - before;
    EXPECT(at_once >= TIER_GETS_MAX && at_once <= NODES * TIER_GETS_MAX);
}

static void small_readers_share_few_connections(struct run *run)
{
    const uint32_t file = add_cold_file(run);
    struct client_file *open = NULL;
    CHECK(open_file(run, file, &open));
    if (!open)
        return;
    FAULTS(.delay_ns = SLOW_NS);
    fiber_spawn("count-gets", count_gets, run);
    const struct gather_width all = {"read", SMALL_READS};
    CHECK(gather_each(SMALL_READS, all, read_one_block, open));
    FAULTS(0);
    CHECK(client_release(open));
    remove_files(run, file);
}

static int punch_from_second_chunk(void *context, uint32_t index)
{
    struct run *run = context;
    return punch_chunks(run, run->made - 1, 1, 1 + index);
}

/* All requests need the same lock, and the one that has it waits for the bucket. */
static void a_queue_outwaits_an_outage(struct run *run)
{
    enum { CALLERS = 8 };
    const uint32_t file = add_cold_file(run);
    FAULTS(.away = true);
    fiber_spawn("end-outage", end_outage, run);
    CHECK(gather_each(CALLERS, (struct gather_width){"punch", CALLERS}, punch_from_second_chunk,
                      run));
    CHECK(check_chunks(run, file, 0, CHUNKS));
    remove_files(run, file);
}

/* The second file has no bytes of its own: another group holds them (data/far.c). */
static void equal_files_outwait_an_outage(struct run *run)
{
    const uint32_t first = run->made;
    const struct random before = run->random;
    set(run, MAP_VOLUME_DEDUP, MAP_DEDUP_ON + 1);
    set(run, MAP_VOLUME_EVICT_AFTER, DAY_S);
    for (uint32_t i = 0; i < 2; i++) {
        run->random = before;
        add_files(run, 1);
        fiber_sleep(PATIENCE_NS); /* virtual: it is packed */
    }
    set(run, MAP_VOLUME_DEDUP, MAP_DEDUP_OFF + 1);
    set(run, MAP_VOLUME_EVICT_AFTER, 1);
    AWAIT(sums(run).flash_bytes == 0);
    EXPECT(sums(run).far_bytes > 0);
    FAULTS(.away = true);
    fiber_spawn("end-outage", end_outage, run);
    CHECK(check_chunks(run, first + 1, 0, CHUNKS));
    remove_files(run, first);
}

static void nothing_is_left(struct run *run)
{
    remove_files(run, 0);
    AWAIT(stored(run)->objects == 0);
    fiber_sleep(PATIENCE_NS); /* virtual: the last deletes are logged */
    pass_days(run, 1);
}

static void play_all(struct run *run)
{
    PLAY(files_go_to_the_bucket);
    PLAY(writes_outwait_a_slow_store);
    PLAY(punches_outwait_a_slow_store);
    PLAY(cuts_and_appends_outwait_a_slow_store);
    PLAY(copies_outwait_a_slow_store);
    PLAY(reads_outwait_many_ranges);
    PLAY(a_queue_outwaits_an_outage);
    PLAY(readers_take_turns_in_little_memory);
    PLAY(small_readers_share_few_connections);
    PLAY(equal_files_outwait_an_outage);
    PLAY(nothing_is_left);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    return tier_run(seed, play_all);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
