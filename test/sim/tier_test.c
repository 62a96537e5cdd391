/* SPDX-License-Identifier: MIT */
/* Goal: every byte stays readable while packs move to a bucket and back, whatever the store does,
 * and the bucket is empty when nothing needs it.
 * Method: three servers with small disks. The test knows each chunk of each file. Scenes provoke
 * one danger each. Then a store that does everything wrong meets crashes and losses of power, while
 * the wall clocks jump through two years. Odd seeds have two copies. Even seeds have three, and
 * also write more than flash holds. Virtual time; arguments: seeds (default: a fixed set). */
#include <string.h>

#include "base/mem.h"
#include "base/zero.h"
#include "data/data.h"
#include "format/wire_tier.h"
#include "map/admin.h"
#include "new_volume.h"
#include "tier_run.h"
#include "weather.h"

enum { ROUNDS = 6 };

static const struct client_cred root = {.checked = true};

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

/* As `claudefs tier check` does. */
static may_yield uint32_t count_bad_blobs(struct run *run)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < map_client_view(run->map)->header->group_count; i++) {
        const struct map_group group = map_client_view(run->map)->groups[i];
        struct wire_tier_check_req body = {.from = 1};
        struct wire_tier_check_rep reply = {0};
        struct slice tail = {0};
        struct map_ask ask = {.type = RPC_TIER_CHECK,
                              .route = MAP_ROUTE_GROUP,
                              .group = group.id,
                              .body = &body,
                              .deadline_ns = env_now_ns() + PATIENCE_NS};
        if (group.kind != MAP_GROUP_DATA)
            continue;
        CHECK(map_ask(client_asker(run->client), &ask));
        EXPECT(rpc_reply_body(&ask.rpc, &reply, sizeof reply, &tail) && reply.next == 0);
        count += tail.bytes / sizeof(struct wire_bad_blob);
        map_ask_fini(&ask);
    }
    return count;
}

static void a_check_has_a_bad_blob_sent_again(struct run *run)
{
    object_sim_poke(run->store, object_sim_next(run->store, ""), NULL, 0);
    EXPECT(count_bad_blobs(run) == 1);
    fiber_sleep(5 * NS_PER_S);
    EXPECT(count_bad_blobs(run) == 0 && sums(run).tier.evicted_bytes == 0);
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

static void readers_outwait_an_outage(struct run *run)
{
    FAULTS(.away = true);
    EXPECT(check_chunks(run, 0, 0, 1) == -EIO);
    fiber_spawn("end-outage", end_outage, run);
    CHECK(check_chunks(run, 0, 0, 1));
}

/* The block at the new end is in the bucket. It is zeroed when the file grows. */
static void a_truncation_needs_no_bucket(struct run *run)
{
    enum { LEFT = 5000, GROWN = 8000 };
    struct client_file *open = NULL;
    struct client_data data = {0};
    char bytes[GROWN] = {0};
    FAULTS(.away = true);
    CHECK(cut_file(run, 0, LEFT));
    EXPECT(cut_file(run, 0, GROWN) == -EIO);
    fiber_sleep(PATIENCE_NS); /* the inode's server gives up too */
    FAULTS(0);
    CHECK(cut_file(run, 0, GROWN));
    CHECK(open_file(run, 0, &open));
    if (!open)
        return;
    CHECK(client_read(open, 0, GROWN, &data));
    client_data_copy(&data, bytes);
    EXPECT(!is_all_zero(bytes + LEFT - 8, 8) && is_all_zero(bytes + LEFT, GROWN - LEFT));
    client_data_fini(&data);
    CHECK(client_release(open));
    CHECK(write_chunks(run, 0, 0, CHUNKS));
    AWAIT(sums(run).flash_bytes == 0);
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

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->random, bound);
}

static void everything_goes_wrong(struct run *run)
{
    for (uint32_t round = 0; round < ROUNDS && !run->failed; round++) {
        weather_set(run->store, below(run, 6) == 0, round % 2);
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
        pass_days(run, 2 * 366 / ROUNDS);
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

enum { VOLUMES = 12, VOLUME_FILES = 16, SMALL_BYTES = 2 * DATA_BLOCK_BYTES, UPLOAD_S = 20 };

static void add_small_files(struct run *run, uint64_t dir, struct buf *buf)
{
    for (char name = 'a'; name < 'a' + VOLUME_FILES && !run->failed; name++) {
        const struct client_place place = {dir, slice_of(&name, 1)};
        struct client_file *open = NULL;
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &open));
        if (!open)
            return;
        CHECK(client_write(open, 0, (struct buf_slice){buf, 0, SMALL_BYTES}));
        CHECK(client_release(open));
    }
}

/* Each volume has packs of its own, and too little to fill one. All wait at the same time. */
static void volumes_wait_side_by_side(struct run *run)
{
    struct wire_attr dirs[VOLUMES] = {0};
    struct buf *buf = buf_new(CHUNK_BYTES);
    fill(run, 0, 0, buf->data);
    set(run, MAP_VOLUME_PACK_AFTER, UPLOAD_S);
    set(run, MAP_VOLUME_UPLOAD, UPLOAD_S);
    for (uint32_t i = 0; i < VOLUMES && !run->failed; i++) {
        const char name = (char)('a' + i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(&name, 1)};
        CHECK(new_volume(run->client, &place, 0755, &dirs[i]));
        add_small_files(run, dirs[i].ino, buf);
    }
    buf_put(buf);
    const uint64_t written_ns = env_now_ns();
    AWAIT(sums(run).tier.blob_bytes >= VOLUMES * VOLUME_FILES * SMALL_BYTES);
    EXPECT(env_now_ns() < written_ns + 4 * UPLOAD_S * NS_PER_S); /* one rest, and one wait */
    for (uint32_t i = 0; i < VOLUMES * VOLUME_FILES && !run->failed; i++) {
        const char name = (char)('a' + i % VOLUME_FILES);
        CHECK(client_unlink(run->client, &root, dirs[i / VOLUME_FILES].ino, slice_of(&name, 1)));
    }
    AWAIT(stored(run)->objects == 0);
    fiber_sleep(PATIENCE_NS); /* virtual: the last deletes are logged */
    pass_days(run, 1);
}

/* The tier leaves a pack that is mostly garbage to the packer. Its shape needs three hosts. */
static void garbage_outlives_a_host(struct run *run)
{
    if (run->copies == NODES)
        return;
    set(run, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1));
    set(run, MAP_VOLUME_PACK_AFTER, 1);
    set(run, MAP_VOLUME_UPLOAD, 7 * DAY_S);
    set(run, MAP_VOLUME_EVICT_AFTER, 1);
    add_files(run, 1);
    AWAIT(sums(run).packed_bytes >= FILE_BYTES);
    order(run, cluster_crash, 1u << (NODES - 1));
    fiber_sleep(PATIENCE_NS); /* virtual: the map sees that it is down */
    CHECK(cluster_remove(&run->cluster, run->map, NODES - 1));
    CHECK(write_chunks(run, 0, 0, CHUNKS - 2));
    fiber_sleep(PATIENCE_NS);
    set(run, MAP_VOLUME_UPLOAD, 1);
    AWAIT(sums(run).flash_bytes == 0);
    check_files(run);
    remove_files(run, 0);
    AWAIT(stored(run)->objects == 0);
    fiber_sleep(PATIENCE_NS);
    pass_days(run, 1);
}

/* ---- the run --------------------------------------------------------------------------------- */

static void play_all(struct run *run)
{
    PLAY(secrets_are_sealed);
    PLAY(small_packs_are_gathered);
    PLAY(uploads_wait_for_their_time);
    PLAY(an_outage_holds_up_nothing);
    PLAY(a_check_has_a_bad_blob_sent_again);
    PLAY(lost_blobs_are_sent_again);
    PLAY(hot_packs_come_back);
    PLAY(readers_outwait_an_outage);
    PLAY(a_truncation_needs_no_bucket);
    PLAY(damaged_uploads_do_not_count);
    PLAY(garbage_is_collected);
    PLAY(late_puts_damage_nothing);
    PLAY(the_oldest_go_first);
    PLAY(recalls_make_parity);
    PLAY(everything_goes_wrong);
    PLAY(more_than_flash_holds);
    PLAY(a_volume_leaves_its_bucket);
    PLAY(late_puts_leave_nothing);
    PLAY(volumes_wait_side_by_side);
    PLAY(garbage_outlives_a_host);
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
