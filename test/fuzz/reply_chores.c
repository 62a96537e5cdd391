/* SPDX-License-Identifier: MIT */
/* More scenes of the target reply: orders, rare calls, and what nodes do in the background. */
#include <linux/falloc.h>
#include <sys/stat.h>

#include "client/client_lock.h"
#include "cmd/quota_admin.h"
#include "cmd/snapshot_admin.h"
#include "cmd/tier_admin.h"
#include "cmd/volume_admin.h"
#include "data/cell.h"
#include "data/job.h"
#include "format/wire_map.h"
#include "map/admin.h"
#include "meta/peer.h"
#include "node/node_internal.h"
#include "object/object_sim.h"
#include "reply.h"
#include "site/admin.h"

enum { WORTH_A_JOB = 256 << 10, FILES = 6 };
#define STEP_NS   (20 * NS_PER_MS)
#define REST_NS   (12 * NS_PER_S) /* files are packed by then, */
#define REVIEW_NS (40 * NS_PER_S) /* and nodes have asked about their cells and holds */

static uint64_t soon_ns(void)
{
    return env_now_ns() + NS_PER_S;
}

static may_yield void set(struct client *client, enum map_volume_setting setting, uint64_t value)
{
    (void)!map_client_set_volume(client_map(client), 0, setting, value, soon_ns());
}

/* The same names each time. Returns the root if it fails. */
static may_yield uint64_t make_dir(struct client *client, uint64_t dir, uint32_t number)
{
    const char name[] = {(char)('a' + number), 0};
    const struct client_place place = stage_place(dir, name);
    struct wire_attr attr;
    return client_mknod(client, &stage_root, &place, S_IFDIR | 0755, 0, &attr) < 0 ? CFS_ROOT_INO
                                                                                   : attr.ino;
}

static may_yield struct client_file *open_at(struct client *client, const char *path)
{
    struct client_file *file;
    struct wire_attr attr;
    if (client_walk(client, &stage_root, path, true, &attr) < 0)
        return NULL;
    return client_open(client, &stage_root, attr.ino, &file) < 0 ? NULL : file;
}

/* ---- clients -------------------------------------------------------------------------------- */

void scene_orders(void)
{
    struct client *client = stage_client(STAGE_SESSION, NS_PER_S);
    struct map_client *map = client_map(client);
    const struct map_volume volume = {.root = make_dir(client, CFS_ROOT_INO, 0)};
    const struct map_key key = {.role = KEY_MOUNT, .name = "new"};
    struct wire_node_invite_rep for_node;
    struct site_invitation for_site;
    struct key_owner owner;
    char text[KEY_TEXT_MAX];
    (void)!map_client_invite(map, soon_ns(), &for_node);
    if (map_client_add_key(map, &key, soon_ns(), text) == 0 && key_read(text, &owner) == 0)
        (void)!map_client_revoke_key(map, owner.number, soon_ns());
    (void)!map_client_add_volume(map, &volume, soon_ns());
    set(client, MAP_VOLUME_TRASH, 60);
    (void)!map_client_remove_volume(map, 1, soon_ns());
    (void)!map_client_order_job(map, MAP_JOB_SCRUB, MAP_JOB_PAUSE, 0, soon_ns());
    (void)!map_client_finalize(map, FORMAT_LEVEL_NEWEST, soon_ns());
    (void)!site_invite(map, soon_ns(), &for_site);
    (void)!map_client_raise_copies(map, 2, soon_ns());
    (void)!map_client_change_node(map, 2, MAP_NODE_DRAIN, false, soon_ns());
    (void)!map_client_announce(map, "import", soon_ns());
}

/* It takes one byte, and then waits for the byte of the other one. */
static void deadlock_fiber(void *arg)
{
    const uint64_t own = arg != NULL;
    const struct client_lock first = {.owner = 3, .range = {own, own, RANGE_EXCLUSIVE, 0}},
                             second = {.owner = 3, .range = {!own, !own, RANGE_EXCLUSIVE, 0}};
    struct client_file *file = open_at(stage_client(STAGE_SESSION + 3 + own, NS_PER_S), "/before");
    struct client_patience patience;
    client_patience_init(&patience);
    if (!file || client_lock(file, &first, NULL) < 0)
        return;
    fiber_sleep(STEP_NS);
    (void)!client_lock(file, &second, &patience);
}

static may_yield void list_root(struct client *client)
{
    const struct client_readdir list = {.dir = CFS_ROOT_INO, .bytes = 4096, .want_attr = true};
    struct client_dir_page page;
    if (client_readdir(client, &stage_root, &list, &page) == 0)
        client_dir_page_fini(&page);
}

void scene_rare_calls(void)
{
    struct client *client = stage_client(STAGE_SESSION, NS_PER_S);
    const struct client_place named = stage_place(CFS_ROOT_INO, "named"),
                              pipe = stage_place(CFS_ROOT_INO, "pipe");
    struct client_file *file;
    struct wire_attr attr;
    if (client_tmpfile(client, &stage_root, CFS_ROOT_INO, S_IFREG | 0644, &file) == 0)
        (void)!client_link(client, &stage_root, client_file_ino(file), &named, &attr);
    (void)!client_mknod(client, &stage_root, &pipe, S_IFIFO | 0644, 0, &attr);
    uint64_t dir = CFS_ROOT_INO;
    for (uint32_t i = 0; i < FILES; i++)
        dir = make_dir(client, dir, i);
    for (uint32_t i = 1; i < FILES; i++)
        (void)make_dir(client, make_dir(client, CFS_ROOT_INO, i), 0);
    fiber_sleep(2 * META_LEASE_NS); /* a new group delegates nothing before that */
    stage->delegates = true;
    client = stage_client(STAGE_SESSION + 2, NS_PER_S);
    (void)!client_walk(client, &stage_root, "/a/b/c/d/e/f", true, &attr);
    for (char path[] = "/b/a"; path[1] < 'a' + FILES; path[1]++)
        (void)!client_walk(client, &stage_root, path, true, &attr);
    list_root(client);
    for (uint32_t i = 0; i < 4 * FILES; i++)
        (void)!stage_write(client, dir, (char[]){(char)('a' + i), 0}, STAGE_SMALL);
    stage_work(client);
    fiber_spawn("one", deadlock_fiber, NULL);
    fiber_spawn("other", deadlock_fiber, client);
    fiber_sleep(NS_PER_S);
}

/* ---- cold data ------------------------------------------------------------------------------ */

INSTEAD_OF(env_load_percent);
uint32_t __wrap_env_load_percent(void)
{
    const bool busy = stage && stage->busy &&
                      reactor_self() == sim_node_reactor(stage->cluster.members[0].sim_node);
    return busy ? 100 : __real_env_load_percent();
}

/* Else they would wait for a day. */
static void review_holds_soon(void)
{
    for (uint32_t i = 0; i < stage->nodes; i++) {
        struct htable *groups = &stage->cluster.members[i].node->data->groups;
        for (struct htable_node *at = htable_walk(groups, NULL); at; at = htable_walk(groups, at))
            container_of(at, struct data_group, node)->keeping.holds_ns = 0;
    }
}

/* Equal files rest, are read, and go. */
static may_yield void age_files(struct client *client, uint32_t bytes)
{
    set(client, MAP_VOLUME_PACK_AFTER, 1);
    for (char name[] = "a"; name[0] < 'a' + FILES; name[0]++) {
        (void)!stage_write(client, CFS_ROOT_INO, name, bytes);
        fiber_sleep(name[0] == 'a' ? REST_NS : STEP_NS);
    }
    fiber_sleep(REST_NS);
    review_holds_soon();
    fiber_sleep(REVIEW_NS);
    client = stage_client(STAGE_SESSION + 3, NS_PER_S);
    for (char name[] = "a"; name[0] < 'a' + FILES; name[0]++) {
        struct client_file *file = open_at(client, name);
        struct client_data data;
        if (!file)
            continue;
        if (client_read(file, 0, bytes, &data) >= 0)
            client_data_fini(&data);
        /* For a part of a block, the primary reads the cell itself. */
        (void)!client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 1, bytes - 2);
        (void)!client_release(file);
        (void)!client_unlink(client, &stage_root, CFS_ROOT_INO, slice_of(name, 1));
    }
    fiber_sleep(REST_NS);
}

static void pack(void)
{
    struct client *client = stage_client(STAGE_SESSION, NS_PER_S);
    set(client, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1));
    age_files(client, WORTH_A_JOB);
}

void scene_packs(void)
{
    stage_run(pack);
}

static void dedup(void)
{
    struct client *client = stage_client(STAGE_SESSION, NS_PER_S);
    set(client, MAP_VOLUME_DEDUP, MAP_DEDUP_ON + 1);
    age_files(client, 6 * STAGE_LARGE);
}

void scene_dedup(void)
{
    stage_run(dedup);
}

static struct object_sim *bucket;

static void upload(void)
{
    struct client *client = stage_client(STAGE_SESSION, NS_PER_S);
    uint8_t key[MAP_BLOB_KEY_BYTES];
    struct map_bucket_place place = {.name = "cold", .backup_s = 60};
    struct map_bucket_secrets secrets = {0};
    struct object_config config;
    object_sim_config(bucket, &config);
    data_bucket_from_config(&config, &place, &secrets);
    (void)!map_client_add_bucket(client_map(client), &place, &secrets, soon_ns());
    (void)!map_client_bucket_key(client_map(client), 1, soon_ns(), key);
    set(client, MAP_VOLUME_UPLOAD, 1);
    set(client, MAP_VOLUME_EVICT_AFTER, 1);
    set(client, MAP_VOLUME_TIER, 1);
    fiber_sleep(REST_NS);
}

void scene_tier(void)
{
    bucket = object_sim_new(stage->cluster.sim, "cold");
    stage_run(upload);
    scene_command(command_tier_check, "", false);
    scene_command(command_warmup, "cfs:/large", false);
    scene_command(command_tier_backup, "", false);
    object_sim_free(bucket);
}

/* ---- failures ------------------------------------------------------------------------------- */

/* A helper is chosen by chance. */
static may_yield void give_jobs(struct node *node)
{
    struct buf *blocks = buf_new(WORTH_A_JOB);
    memset(blocks->data, 'a', WORTH_A_JOB);
    stage->busy = true;
    for (uint32_t i = 0; i < FILES; i++) {
        struct bundle bundle;
        data_job_bundle(node->data, PACK_ZSTD, (struct buf_slice){blocks, 0, WORTH_A_JOB}, &bundle);
        bundle_fini(&bundle);
    }
    stage->busy = false;
    buf_put(blocks);
}

/* The node asks what it asks after failures. Its own disk cannot be read. */
static void repair_fiber(void *arg)
{
    struct cluster_member *member = arg;
    struct node *node = member->node;
    const struct cell_sought sought = {{1, 1, 0}, 1, 0};
    struct txn_outcome outcome;
    struct client_file *file =
        open_at(stage_client(STAGE_SESSION + 3 + member->id, NS_PER_S), "/large");
    struct client_data data;
    uint8_t there;
    (void)!cell_look(node->data, member->id % stage->nodes + 1, &sought, 1, &there);
    (void)!peer_status(node->meta, &(struct wire_txn_id){.group = 1, .epoch = 1}, &outcome);
    (void)!map_client_fence(node->map, STAGE_SESSION, soon_ns());
    give_jobs(node);
    sim_disk_break(stage->cluster.sim, member->disk, 0, stage->cluster.disk_bytes);
    if (file && client_read(file, 0, STAGE_LARGE, &data) >= 0)
        client_data_fini(&data);
    fiber_sleep(STEP_NS);
    sim_disk_break(stage->cluster.sim, member->disk, 0, 0);
    stage->done = true;
}

void scene_repair(void)
{
    for (uint32_t i = 0; i < stage->nodes; i++) {
        struct cluster_member *member = &stage->cluster.members[i];
        const bool ended = cluster_run_fiber(&stage->cluster, member->sim_node, repair_fiber,
                                             member, &stage->done);
        assert(ended);
    }
}

/* ---- volumes, clones, split directories ----------------------------------------------------- */

static void plant(void)
{
    struct client *client = stage_client(STAGE_SESSION, NS_PER_S);
    struct wire_attr top;
    if (client_walk(client, &stage_root, "/v", true, &top) < 0)
        return;
    for (uint32_t i = 0; i < FILES; i++)
        (void)!stage_write(client, make_dir(client, top.ino, i), "file", STAGE_LARGE);
    const uint64_t split = make_dir(client, top.ino, FILES);
    for (char name[] = "a"; name[0] <= 'h'; name[0]++) {
        (void)!stage_write(client, split, name, STAGE_SMALL);
        fiber_sleep(10 * STEP_NS);
    }
    fiber_sleep(REST_NS);
}

static void use_clone(void)
{
    struct client *client = stage_client(STAGE_SESSION + 3, NS_PER_S);
    for (char path[] = "/w/a/file"; path[3] < 'a' + FILES; path[3]++)
        (void)open_at(client, path);
}

void scene_trees(void)
{
    static const struct split_rules rules = {
        .large = 3, .hot = UINT32_MAX, .small = UINT64_MAX, .calm_ns = NS_PER_S, .batch = 2};
    scene_command(command_volume_create, "cfs:/v", false);
    cluster_set_split_rules(&stage->cluster, &rules);
    stage_run(plant);
    scene_command(command_snapshot_create, "cfs:/v one", false);
    scene_command(command_snapshot_clone, "cfs:/v one cfs:/w", false);
    stage_run(use_clone);
    scene_command(command_snapshot_schedule, "cfs:/v hourly=2", false);
    scene_command(command_quota_set, "cfs:/v files=1000", false);
}
