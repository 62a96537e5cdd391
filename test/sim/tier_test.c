/* SPDX-License-Identifier: MIT */
/* Goal: every byte stays readable while packs move to a bucket and back, whatever the store does,
 * and the bucket is empty when nothing needs it.
 * Method: three servers with small disks. The test knows each chunk of each file. Scenes provoke
 * one danger each. Then a store that does everything wrong meets crashes and losses of power, while
 * the wall clocks jump through two years. Odd seeds have two copies. Even seeds have three, and
 * also write more than flash holds. Virtual time; arguments: seeds (default: a fixed set). */
#include <linux/falloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "base/random.h"
#include "cluster_fsck.h"
#include "env/gather.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "object/object_sim.h"

enum {
    NODES = 3,
    FILES = 12,
    FILES_MAX = 512,
    CHUNKS = 16,
    CHUNK_BYTES = 65000, /* so that writes merge blocks with what is in the bucket */
    FILE_BYTES = CHUNKS * CHUNK_BYTES,
    ROUNDS = 12,
    DAY_S = 86400,
    ALWAYS = 1000000,
    OFTEN = 100000,
};
#define DISK_BYTES  (300 * MIB)
#define PATIENCE_NS (20 * NS_PER_S)
#define WAIT_NS     (400 * NS_PER_S)
#define SLOW_NS     (MAP_ASK_TRY_NS + NS_PER_S)

struct run {
    struct cluster cluster;
    struct object_sim *store;
    struct random random;
    struct map_client *map;
    struct client *client;
    uint32_t copies;
    uint64_t stamps[FILES_MAX][CHUNKS]; /* from which the bytes follow; 0: zeroes */
    uint32_t made;
    uint32_t dead;                                         /* nodes, a bit for each */
    void (*order)(struct cluster *cluster, uint32_t node); /* for main, outside of fibers */
    uint32_t order_nodes;
    const char *scene;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

#define EXPECT(condition) CHECK((condition) ? 0 : -EUCLEAN)
#define AWAIT(condition)                                                                           \
    do {                                                                                           \
        const uint64_t end_ns_ = env_now_ns() + WAIT_NS;                                           \
        while (!run->failed && !(condition) && env_now_ns() < end_ns_)                             \
            fiber_sleep(100 * NS_PER_MS);                                                          \
        EXPECT(condition);                                                                         \
    } while (0)
#define FAULTS(...) object_sim_set_faults(run->store, &(struct object_sim_faults){__VA_ARGS__})

/* ---- files ----------------------------------------------------------------------------------- */

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->random, bound);
}

/* One of the first files can be compressed. */
static void fill(const struct run *run, uint32_t file, uint32_t chunk, uint8_t *bytes)
{
    struct random random;
    random_init(&random, run->stamps[file][chunk]);
    const uint64_t mask = run->stamps[file][chunk] == 0 ? 0 : file == 1 ? 3 : UINT64_MAX;
    for (uint32_t at = 0; at < CHUNK_BYTES; at += sizeof(uint64_t)) {
        const uint64_t word = random_u64(&random) & mask;
        memcpy(bytes + at, &word, sizeof word);
    }
}

static struct client_place place_of(uint32_t file, char name[16])
{
    return (struct client_place){CFS_ROOT_INO,
                                 slice_of(name, (size_t)snprintf(name, 16, "%u", file))};
}

static int open_file(struct run *run, uint32_t file, struct client_file **ret_open)
{
    char name[16];
    const struct client_place place = place_of(file, name);
    return client_create(run->client, &root, &place, S_IFREG | 0644, false, ret_open);
}

static int write_chunks(struct run *run, uint32_t file, uint32_t first, uint32_t count)
{
    struct client_file *open;
    int result = open_file(run, file, &open);
    if (result < 0)
        return result;
    struct buf *buf = buf_new(count * CHUNK_BYTES);
    for (uint32_t i = 0; i < count; i++) {
        run->stamps[file][first + i] = random_u64(&run->random) | 1;
        fill(run, file, first + i, buf->data + i * CHUNK_BYTES);
    }
    result = client_write(open, first * CHUNK_BYTES, (struct buf_slice){buf, 0, buf->bytes});
    if (result >= 0)
        result = client_fsync(open);
    buf_put(buf);
    const int released = client_release(open);
    return result < 0 ? result : released;
}

static int check_chunks(struct run *run, uint32_t file, uint32_t first, uint32_t count)
{
    const uint32_t bytes = count * CHUNK_BYTES;
    struct client_file *open;
    struct client_data data;
    int result = open_file(run, file, &open);
    if (result < 0)
        return result;
    result = client_read(open, first * CHUNK_BYTES, bytes, &data);
    if (result >= 0) {
        uint8_t *got = mem_alloc(2 * bytes), *wanted = got + bytes;
        for (uint32_t i = 0; i < count; i++)
            fill(run, file, first + i, wanted + i * CHUNK_BYTES);
        client_data_copy(&data, got);
        result = data.bytes == bytes && memcmp(got, wanted, bytes) == 0 ? 0 : -EBADMSG;
        client_data_fini(&data);
        mem_free(got);
    }
    const int released = client_release(open);
    return result < 0 ? result : released;
}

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

static int cut_file(struct run *run, uint32_t file, uint64_t size)
{
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = size};
    struct wire_attr attr;
    char name[16];
    int result = client_lookup(run->client, &root, CFS_ROOT_INO, place_of(file, name).name, &attr);
    return result < 0 ? result : client_setattr(run->client, &root, attr.ino, &cut, &attr);
}

static void add_files(struct run *run, uint32_t count)
{
    EXPECT(run->made + count <= FILES_MAX);
    for (uint32_t i = 0; i < count && !run->failed; i++)
        CHECK(write_chunks(run, run->made++, 0, CHUNKS));
}

/* Only `left` files stay. */
static void remove_files(struct run *run, uint32_t left)
{
    char name[16];
    while (run->made > left && !run->failed)
        CHECK(client_unlink(run->client, &root, CFS_ROOT_INO, place_of(--run->made, name).name));
}

static void check_files(struct run *run)
{
    for (uint32_t file = 0; file < run->made && !run->failed; file++)
        CHECK(check_chunks(run, file, 0, CHUNKS));
}

/* ---- the cluster ----------------------------------------------------------------------------- */

/* Of all living servers. */
struct sums {
    struct wire_status_tier tier;
    uint64_t flash_bytes;
    uint64_t packed_bytes;
    uint64_t far_bytes;
    uint64_t packs;
    uint64_t missing;
};

static struct sums sums(const struct run *run)
{
    struct sums all = {0};
    for (uint32_t i = 0; i < NODES; i++) {
        const struct cluster_member *member = &run->cluster.members[i];
        struct wire_status_tier tier;
        struct store_space space;
        struct data_packs packs;
        if ((run->dead >> i & 1) || !member->done)
            continue;
        data_service_tier(member->node->data, &tier);
        data_service_packs(member->node->data, &packs);
        store_space(member->node->store, &space);
        all.tier.blob_bytes += tier.blob_bytes;
        all.tier.evicted_bytes += tier.evicted_bytes;
        all.tier.dead_bytes += tier.dead_bytes;
        all.tier.queue_bytes += tier.queue_bytes;
        all.tier.oldest_s = MAX(all.tier.oldest_s, tier.oldest_s);
        all.tier.deletes += tier.deletes;
        all.tier.failing |= tier.error[0] != '\0';
        all.flash_bytes += space.data_bytes;
        all.packed_bytes += packs.packed_bytes;
        all.far_bytes += packs.far_bytes;
        all.packs += packs.packs;
        all.missing += packs.missing;
    }
    return all;
}

static const struct object_sim_counters *stored(const struct run *run)
{
    return object_sim_counters(run->store);
}

static void order(struct run *run, void (*what)(struct cluster *, uint32_t), uint32_t nodes)
{
    run->dead |= nodes;
    run->order = what;
    run->order_nodes = nodes;
    while (run->order)
        fiber_sleep(NS_PER_MS);
}

static void restart(struct run *run)
{
    order(run, cluster_restart, run->dead);
    run->dead = 0;
    AWAIT(cluster_is_whole(&run->cluster, run->map));
}

/* A late request must not be overtaken by the clocks. */
static void pass_days(struct run *run, uint32_t days)
{
    AWAIT(stored(run)->late_pending == 0);
    for (uint32_t i = 0; i < NODES; i++)
        sim_node_jump_wall(run->cluster.members[i].sim_node, (int64_t)(days * NS_PER_S * DAY_S));
}

static void set(struct run *run, enum map_volume_setting setting, uint64_t value)
{
    CHECK(map_client_set_volume(run->map, 0, setting, value, env_now_ns() + PATIENCE_NS));
}

/* ---- scenes ---------------------------------------------------------------------------------- */

static void secrets_are_sealed(struct run *run)
{
    struct map_bucket_place place = {.name = "cold"};
    struct map_bucket_secrets secrets = {0};
    struct object_config config;
    uint8_t key[MAP_BLOB_KEY_BYTES];
    const uint64_t deadline_ns = env_now_ns() + PATIENCE_NS;
    object_sim_config(run->store, &config);
    data_bucket_from_config(&config, &place, &secrets);
    EXPECT(map_client_set_volume(run->map, 0, MAP_VOLUME_TIER, 1, deadline_ns) == -EINVAL);
    CHECK(map_client_add_bucket(run->map, &place, &secrets, deadline_ns));
    CHECK(map_client_bucket_key(run->map, 1, deadline_ns, key));
    const struct map_view *view = map_client_view(run->map);
    EXPECT(!memmem(view->header, view->bytes, secrets.secret_key, strlen(secrets.secret_key)));
    EXPECT(!memmem(view->header, view->bytes, key, sizeof key));
    place.bucket[0]++;
    EXPECT(map_client_add_bucket(run->map, &place, &secrets, deadline_ns) == -EEXIST);
}

static void small_packs_are_gathered(struct run *run)
{
    set(run, MAP_VOLUME_PACK_AFTER, 1);
    set(run, MAP_VOLUME_UPLOAD, 7 * DAY_S);
    set(run, MAP_VOLUME_EVICT_AFTER, 30 * DAY_S);
    set(run, MAP_VOLUME_SQUEEZE, MAP_SQUEEZE_ZSTD + 1);
    run->made = 1;
    for (uint32_t i = 0; i < 2; i++) {
        CHECK(write_chunks(run, 0, i * CHUNKS / 2, CHUNKS / 2));
        AWAIT(sums(run).packs == i + 1);
    }
    set(run, MAP_VOLUME_TIER, 1);
    AWAIT(sums(run).packs == 1);
}

static void uploads_wait_for_their_time(struct run *run)
{
    add_files(run, FILES / 2 - 1);
    AWAIT(sums(run).packed_bytes >= run->made * FILE_BYTES);
    fiber_sleep(5 * NS_PER_S);
    EXPECT(stored(run)->requests == 0);
    FAULTS(.silent = true);
    pass_days(run, 8);
    AWAIT(sums(run).tier.oldest_s >= DAY_S && sums(run).tier.failing);
}

static void an_outage_holds_up_nothing(struct run *run)
{
    set(run, MAP_VOLUME_UPLOAD, 1);
    add_files(run, FILES / 2);
    AWAIT(sums(run).packed_bytes >= run->made * FILE_BYTES);
    if (run->copies < NODES) {
        order(run, cluster_crash, 1);
        AWAIT(sums(run).missing > 0 && sums(run).packed_bytes >= run->made * FILE_BYTES);
        AWAIT(sums(run).missing == 0);
        restart(run);
    }
    check_files(run);
    AWAIT(sums(run).tier.queue_bytes > (FILES - 1) * FILE_BYTES);
    FAULTS(0);
    AWAIT(sums(run).tier.queue_bytes == 0 && sums(run).tier.blob_bytes > (FILES - 1) * FILE_BYTES);
    EXPECT(sums(run).tier.evicted_bytes == 0);
}

/* The store loses all blobs while flash still has the packs. */
static void lost_blobs_are_sent_again(struct run *run)
{
    uint8_t *plain = mem_alloc(CHUNK_BYTES);
    fill(run, 0, 0, plain);
    for (const char *key = ""; (key = object_sim_next(run->store, key)) != NULL;) {
        uint32_t bytes;
        const uint8_t *blob = object_sim_peek(run->store, key, &bytes);
        EXPECT(!memmem(blob, bytes, plain, 16));
        object_sim_poke(run->store, key, NULL, 0);
    }
    mem_free(plain);
    pass_days(run, 30);
    AWAIT(sums(run).flash_bytes == 0);
}

static void hot_packs_come_back(struct run *run)
{
    const uint64_t before = stored(run)->get_bytes;
    CHECK(check_chunks(run, 0, 3, 1));
    EXPECT(stored(run)->get_bytes - before < 2 * CHUNK_BYTES); /* only a range */
    check_files(run);
    fiber_sleep(5 * NS_PER_S);
    EXPECT(sums(run).flash_bytes == 0); /* once is not hot */
    check_files(run);
    check_files(run);
    AWAIT(sums(run).tier.evicted_bytes == 0);
    FAULTS(.away = true);
    check_files(run);
    FAULTS(0);
    set(run, MAP_VOLUME_EVICT_AFTER, 1);
    AWAIT(sums(run).flash_bytes == 0);
}

static void end_outage(void *arg)
{
    struct run *run = arg;
    fiber_sleep(3 * PATIENCE_NS);
    FAULTS(0);
}

static void readers_outwait_an_outage(struct run *run)
{
    FAULTS(.away = true);
    EXPECT(check_chunks(run, 0, 0, 1) == -EIO);
    fiber_spawn("end-outage", end_outage, run);
    CHECK(check_chunks(run, 0, 0, 1));
}

/* The block at the new end is in the bucket. */
static void a_failed_truncation_cuts_nothing(struct run *run)
{
    FAULTS(.away = true);
    EXPECT(cut_file(run, 0, 5000) == -EIO);
    fiber_sleep(PATIENCE_NS); /* the inode's server gives up too */
    FAULTS(0);
    CHECK(check_chunks(run, 0, 0, CHUNKS));
}

static void damaged_uploads_do_not_count(struct run *run)
{
    const uint64_t puts = stored(run)->puts, bytes = sums(run).tier.blob_bytes;
    FAULTS(.put_flipped_ppm = ALWAYS);
    add_files(run, 1);
    AWAIT(stored(run)->puts >= puts + 3 || sums(run).tier.blob_bytes > bytes);
    EXPECT(sums(run).tier.blob_bytes == bytes);
    FAULTS(0);
    AWAIT(sums(run).flash_bytes == 0);
}

static void garbage_is_collected(struct run *run)
{
    const uint64_t deletes = stored(run)->deletes;
    for (uint32_t file = 0; file < run->made; file++)
        CHECK(write_chunks(run, file, 0, 1));
    AWAIT(sums(run).flash_bytes == 0);
    EXPECT(sums(run).tier.dead_bytes > 0 && stored(run)->deletes == deletes); /* 6 % stay */
    for (uint32_t file = 0; file < run->made; file++)
        CHECK(write_chunks(run, file, 4, 6));
    AWAIT(stored(run)->deletes > deletes);
    check_files(run);
    AWAIT(sums(run).flash_bytes == 0 && stored(run)->bytes < run->made * FILE_BYTES * 115ull / 100);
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

/* A PUT fails, its repetition succeeds, and then the first one stores wrong bytes. With an outage
 * between the two, the repetition is another job. */
static void late_puts_damage_nothing(struct run *run)
{
    for (uint32_t outage = 0; outage < 2; outage++) {
        fiber_sleep(PATIENCE_NS); /* virtual: earlier blobs are deleted */
        FAULTS(.late_ppm = ALWAYS, .late_ns = WAIT_NS, .put_flipped_ppm = ALWAYS);
        add_files(run, 1);
        AWAIT(stored(run)->late_pending > 0);
        FAULTS(.denied = outage);
        fiber_sleep(outage * 5 * NS_PER_S);
        FAULTS(0);
        AWAIT(sums(run).flash_bytes == 0);
        AWAIT(stored(run)->late_pending == 0);
        CHECK(check_chunks(run, run->made - 1, 0, CHUNKS));
        remove_files(run, run->made - 1);
    }
}

/* A new file with a block in each of its objects, and so in all groups. */
static void add_sparse_file(struct run *run, uint32_t objects)
{
    struct client_file *open = NULL;
    struct buf *buf = buf_new(CHUNK_BYTES);
    fill(run, 0, 0, buf->data);
    CHECK(open_file(run, run->made++, &open));
    for (uint64_t i = 0; i < objects && open; i++)
        CHECK(client_write(open, (i + 1) * OBJECT_BYTES,
                           (struct buf_slice){buf, 0, DATA_BLOCK_BYTES}));
    if (open) {
        CHECK(client_fsync(open));
        CHECK(client_release(open));
    }
    buf_put(buf);
}

/* All packs become due at once, and the store is slow. */
static void the_oldest_go_first(struct run *run)
{
    enum { WAVES = 48, OBJECTS = 18, WAVE_BYTES = OBJECTS * DATA_BLOCK_BYTES };
    const uint32_t before = run->made;
    AWAIT(sums(run).flash_bytes == 0 && sums(run).packs == 0);
    set(run, MAP_VOLUME_UPLOAD, 300 * DAY_S);
    for (uint32_t wave = 1; wave <= WAVES; wave++) {
        add_sparse_file(run, OBJECTS);
        AWAIT(sums(run).packed_bytes >= wave * WAVE_BYTES);
        pass_days(run, wave == 1 ? 100 : 1);
    }
    FAULTS(.bytes_per_s = 2 * DATA_BLOCK_BYTES);
    set(run, MAP_VOLUME_UPLOAD, 1);
    AWAIT(sums(run).tier.oldest_s > 100 * DAY_S);
    AWAIT(sums(run).tier.oldest_s < 100 * DAY_S);
    EXPECT(sums(run).tier.queue_bytes > WAVES * WAVE_BYTES * 6 / 10);
    FAULTS(0);
    remove_files(run, before);
}

/* The new redundancy also moves all files from the bucket to other groups. */
static void recalls_make_parity(struct run *run)
{
    if (run->copies == NODES)
        return;
    set(run, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1));
    AWAIT(cluster_is_whole(&run->cluster, run->map) && sums(run).flash_bytes == 0);
    set(run, MAP_VOLUME_EVICT_AFTER, DAY_S);
    for (uint32_t i = 0; i < 3; i++)
        check_files(run);
    AWAIT(sums(run).tier.evicted_bytes == 0);
    FAULTS(.away = true);
    order(run, cluster_crash, 1);
    check_files(run);
    restart(run);
}

static void set_weather(struct run *run, uint32_t round)
{
    const bool late = round % 2;
    FAULTS(.full = below(run, 6) == 0, .slow_ppm = OFTEN, .slow_ns = 12 * NS_PER_S,
           .throttle_ppm = OFTEN, .error_ppm = OFTEN, .lost_answer_ppm = OFTEN,
           .late_ppm = late ? 3 * OFTEN : 0, .late_ns = 30 * NS_PER_S, .put_dropped_ppm = OFTEN,
           .put_flipped_ppm = 2 * OFTEN, .get_flipped_ppm = OFTEN, .get_missing_ppm = OFTEN,
           .get_short_ppm = OFTEN);
}

static void everything_goes_wrong(struct run *run)
{
    for (uint32_t round = 0; round < ROUNDS && !run->failed; round++) {
        set_weather(run, round);
        set(run, MAP_VOLUME_EVICT_AFTER, below(run, 3) ? 1 : 30 * DAY_S);
        for (uint32_t i = 0; i < 4; i++) {
            const uint32_t first = below(run, CHUNKS);
            CHECK(write_chunks(run, below(run, run->made), first, 1 + below(run, CHUNKS - first)));
        }
        const uint64_t puts = stored(run)->puts, end_ns = env_now_ns() + PATIENCE_NS;
        while (stored(run)->puts == puts && env_now_ns() < end_ns) /* strike during an upload */
            fiber_sleep(10 * NS_PER_MS);
        fiber_sleep(below(run, 500) * NS_PER_MS);
        if (below(run, 3) == 0) {
            order(run, cluster_power_off, (1 << NODES) - 1);
            restart(run);
        } else {
            order(run, cluster_crash, 1u << below(run, NODES));
        }
        check_files(run);
        restart(run);
        FAULTS(0);
        pass_days(run, 61);
    }
}

static void more_than_flash_holds(struct run *run)
{
    const uint32_t before = run->made;
    int result = 0;
    if (run->copies < NODES)
        return;
    set(run, MAP_VOLUME_PACK_AFTER, 0);
    set(run, MAP_VOLUME_UPLOAD, 7 * DAY_S);
    set(run, MAP_VOLUME_EVICT_SPACE, 80);
    FAULTS(.away = true);
    while (result == 0 && run->made < FILES_MAX)
        result = write_chunks(run, run->made++, 0, CHUNKS);
    EXPECT(error_to_errno(result) == ENOSPC);
    remove_files(run, run->made - 1);
    const uint32_t fit = run->made - before;
    fiber_spawn("end-outage", end_outage, run);
    add_files(run, fit);
    order(run, cluster_crash, 1); /* no pack can have three cells now */
    add_files(run, fit + fit / 4);
    restart(run);
    check_files(run);
    remove_files(run, before);
    set(run, MAP_VOLUME_PACK_AFTER, 1);
    set(run, MAP_VOLUME_UPLOAD, 1);
}

static void a_volume_leaves_its_bucket(struct run *run)
{
    set(run, MAP_VOLUME_TIER, MAP_TIER_OFF);
    AWAIT(sums(run).tier.blob_bytes == 0 && stored(run)->objects == 0);
    check_files(run);
    remove_files(run, 0);
    AWAIT(sums(run).packed_bytes == 0);
    for (uint32_t i = 0; i < NODES; i++) { /* a host asks about stray cells after its start */
        order(run, cluster_crash, 1u << i);
        restart(run);
    }
    AWAIT(sums(run).flash_bytes == 0);
    fiber_sleep(PATIENCE_NS); /* virtual: the tier counts the dead packs */
    AWAIT(sums(run).tier.deletes == 0 && stored(run)->objects == 0);
}

/* The test plays the late PUT itself, after the blob was deleted. */
static void late_puts_leave_nothing(struct run *run)
{
    set(run, MAP_VOLUME_TIER, 1);
    add_files(run, 1);
    AWAIT(stored(run)->objects == 1);
    const char *key = object_sim_next(run->store, "");
    remove_files(run, 0);
    AWAIT(stored(run)->objects == 0);
    fiber_sleep(PATIENCE_NS);
    if (key)
        object_sim_poke(run->store, key, "late", 4);
    pass_days(run, 1);
    AWAIT(stored(run)->objects == 0);
}

/* ---- the run --------------------------------------------------------------------------------- */

static void play(struct run *run, void (*scene)(struct run *run), const char *name)
{
    if (run->failed)
        return;
    run->scene = name;
    scene(run);
    EXPECT(object_sim_reuses(run->store, NULL) == 0);
}
#define PLAY(scene) play(run, scene, #scene)

static void work(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client_as(
        &run->cluster, &(struct client_options){.io_timeout_ns = PATIENCE_NS}, &run->map);
    AWAIT(cluster_is_whole(&run->cluster, run->map));
    PLAY(secrets_are_sealed);
    PLAY(small_packs_are_gathered);
    PLAY(uploads_wait_for_their_time);
    PLAY(an_outage_holds_up_nothing);
    PLAY(lost_blobs_are_sent_again);
    PLAY(hot_packs_come_back);
    PLAY(readers_outwait_an_outage);
    PLAY(a_failed_truncation_cuts_nothing);
    PLAY(damaged_uploads_do_not_count);
    PLAY(garbage_is_collected);
    PLAY(writes_outwait_a_slow_store);
    PLAY(punches_outwait_a_slow_store);
    PLAY(cuts_and_appends_outwait_a_slow_store);
    PLAY(copies_outwait_a_slow_store);
    PLAY(reads_outwait_many_ranges);
    PLAY(a_queue_outwaits_an_outage);
    PLAY(equal_files_outwait_an_outage);
    PLAY(late_puts_damage_nothing);
    PLAY(the_oldest_go_first);
    PLAY(recalls_make_parity);
    PLAY(everything_goes_wrong);
    PLAY(more_than_flash_holds);
    PLAY(a_volume_leaves_its_bucket);
    PLAY(late_puts_leave_nothing);
    run->done = true;
}

static bool wants_something(void *context)
{
    const struct run *run = context;
    return run->done || run->order;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    random_init(&run->random, seed);
    run->copies = seed % 2 ? 2 : 3;
    run->scene = "the start";
    cluster_start_sized(&run->cluster, seed, NODES, run->copies, DISK_BYTES);
    struct sim *sim = run->cluster.sim;
    run->store = object_sim_new(sim, "cold");
    reactor_spawn(sim_node_reactor(sim_node_new(sim, "10.0.0.100")), "work", work, run);
    while (!run->done && sim_run_until(sim, wants_something, run, sim_now_ns(sim) + 10 * WAIT_NS)) {
        for (uint32_t i = 0; i < NODES && run->order; i++) {
            if (run->order_nodes >> i & 1)
                run->order(&run->cluster, i);
        }
        run->order = NULL;
    }
    sim_run_for(sim, PATIENCE_NS);
    EXPECT(run->done);
    EXPECT(run->failed || cluster_fsck(&run->cluster, false, &counts) == 0);
    EXPECT(counts.packs == 0);
    const bool good = !run->failed;
    if (good)
        printf("ok seed %llu: %llu PUTs, %llu GETs, %llu DELETEs\n", (unsigned long long)seed,
               (unsigned long long)stored(run)->puts, (unsigned long long)stored(run)->gets,
               (unsigned long long)stored(run)->deletes);
    else
        printf("FAILED seed %llu in %s: %s: %s\n", (unsigned long long)seed, run->scene,
               run->failed, error_name(run->error));
    object_sim_free(run->store);
    cluster_free(&run->cluster);
    free(run);
    return good;
}

int main(int argc, char **argv)
{
    enum { LATE_ANSWER_SEED = 6 }; /* it has found writes that outlasted the mount's tries */
    const int result = cluster_test_main(argc, argv, 2, run_seed);
    return argc > 1 || WITH_ASAN || run_seed(LATE_ANSWER_SEED, false) ? result : 1;
}
