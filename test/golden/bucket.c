/* SPDX-License-Identifier: MIT */
/* A bucket with blobs and two backups of the metadata, all encrypted, and the operator's key. A new
 * cluster is restored from it. It must show the files of tree.c, and pass fsck. */
#include <stdlib.h>

#include "backup/backup.h"
#include "client/client_volume.h"
#include "golden.h"
#include "map/admin.h"
#include "object/object_sim.h"

/* In the archive. An object is its name, a zero, and its bytes. */
enum { PIECE_KEY, PIECE_OBJECT };
enum { BACKUP_S = 43200, NOISE_BYTES = 33000 };
#define UPLOAD_NS (60 * NS_PER_S)

static const enum map_squeeze methods[] = {MAP_SQUEEZE_LZ4, MAP_SQUEEZE_ZSTD}; /* by volume */

static struct object_sim *bucket_new(struct run *run, struct backup_restore *ret_bucket)
{
    struct object_sim *store = object_sim_new(run->cluster.sim, "cold");
    struct object_config config;
    object_sim_config(store, &config);
    *ret_bucket = (struct backup_restore){.place = {.name = "cold", .backup_s = BACKUP_S}};
    data_bucket_from_config(&config, &ret_bucket->place, &ret_bucket->secrets);
    return store;
}

/* It cannot be compressed, so its blob has more than one piece. */
static struct slice noise(void)
{
    static uint8_t bytes[NOISE_BYTES];
    uint64_t state = 1;
    for (uint32_t i = 0; i < NOISE_BYTES; i++) {
        state = state * 6364136223846793005ull + 1;
        bytes[i] = (uint8_t)(state >> 56);
    }
    return slice_of(bytes, sizeof bytes);
}

/* ---- making ---- */

static may_yield void back_up(struct run *run)
{
    struct wire_backup_now_rep state = {0};
    fiber_sleep(UPLOAD_NS);
    do
        CHECK(backup_ask_now(client_asker(run->client), &state, NULL));
    while (!run->failed && state.cut < state.asked);
}

/* What only the newest snapshot sees is not uploaded (ADR-0030). */
static may_yield void take_later_snapshot(struct run *run)
{
    const struct client_cred root = {.checked = true};
    struct wire_attr volume = {0};
    uint32_t silent;
    CHECK(client_walk(run->client, &root, "/volume", false, &volume));
    const struct client_place place = {volume.ino, text("later")};
    CHECK(client_snapshot(run->client, &root, &place, true, &silent));
}

static may_yield void make_fiber(void *arg)
{
    struct run *run = arg;
    struct backup_restore *bucket = run->own;
    run_connect(run);
    tree_make_early(run);
    take_later_snapshot(run);
    const uint64_t end_ns = env_now_ns() + WHOLE_NS;
    CHECK(map_client_add_bucket(run->map, &bucket->place, &bucket->secrets, end_ns));
    CHECK(map_client_bucket_key(run->map, 1, end_ns, bucket->secrets.blob_key));
    for (uint32_t i = 0; i < ARRAY_COUNT(methods); i++) {
        CHECK(map_client_set_volume(run->map, i, MAP_VOLUME_SQUEEZE, 1 + methods[i], end_ns));
        CHECK(map_client_set_volume(run->map, i, MAP_VOLUME_UPLOAD, MAP_UPLOAD_NOW_S, end_ns));
        CHECK(map_client_set_volume(run->map, i, MAP_VOLUME_TIER, 1, end_ns));
    }
    back_up(run);
    tree_make_late(run);
    tree_write(run, run->client, "noise", noise());
    back_up(run);
    run->done = true;
}

bool bucket_make(struct run *run)
{
    struct backup_restore bucket;
    struct archive objects = {0};
    run_start(run, MAKE_SEED);
    struct object_sim *store = bucket_new(run, &bucket);
    run->own = &bucket;
    bool made = run_passes(run, run_host(run), make_fiber);
    archive_add(&objects, PIECE_KEY, slice_of(bucket.secrets.blob_key, MAP_BLOB_KEY_BYTES),
                slice_of(NULL, 0));
    for (const char *name = ""; (name = object_sim_next(store, name)) != NULL;) {
        uint32_t bytes;
        const uint8_t *data = object_sim_peek(store, name, &bytes);
        archive_add(&objects, PIECE_OBJECT, slice_of(name, strlen(name) + 1),
                    slice_of(data, bytes));
    }
    made = made && run_save(run, "bucket", &objects);
    free(objects.bytes);
    object_sim_free(store);
    return made;
}

/* ---- checking ---- */

static void note_incomplete(void *context, const char *path)
{
    struct run *run = context;
    CHECK(-ENODATA); /* every file has its data in the bucket */
}

/* cluster_start_restored would only assert. */
static may_yield void find_fiber(void *arg)
{
    struct run *run = arg;
    struct backup_restore bucket = *(struct backup_restore *)run->own;
    CHECK(backup_restore_find(&bucket));
    EXPECT(run->failed || bucket.header->level == run->level);
    backup_restore_fini(&bucket);
    run->done = true;
}

static may_yield void check_fiber(void *arg)
{
    struct run *run = arg;
    run_connect(run);
    tree_check(run, run->client);
    EXPECT(tree_has(run->client, "/noise", noise()));
    fiber_sleep(REST_NS);
    run->done = true;
}

bool bucket_check(struct run *run)
{
    struct backup_restore bucket;
    struct archive objects;
    struct slice piece;
    uint64_t kind;
    if (!run_load(run, "bucket", &objects))
        return false;
    struct sim *sim = run->cluster.sim = sim_new(CHECK_SEED);
    struct object_sim *store = bucket_new(run, &bucket);
    for (size_t cursor = 0; archive_next(&objects, &cursor, &kind, &piece);) {
        if (kind == PIECE_KEY) {
            memcpy(bucket.secrets.blob_key, piece.data, MAP_BLOB_KEY_BYTES);
            continue;
        }
        const char *name = piece.data;
        const uint32_t at = (uint32_t)strlen(name) + 1;
        object_sim_poke(store, name, name + at, piece.bytes - at);
    }
    free(objects.bytes);
    bucket.incomplete = note_incomplete;
    bucket.context = run;
    run->own = &bucket;
    sim_run_for(sim, PAST_NS);
    struct sim_node *host = run_host(run);
    if (run_passes(run, host, find_fiber))
        cluster_start_restored(&run->cluster, sim, NODES, &bucket);
    const bool passed = run_passes(run, host, check_fiber) && run_fsck(&run->cluster);
    object_sim_free(store);
    return passed;
}
