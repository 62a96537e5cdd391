/* SPDX-License-Identifier: MIT */
/* The scenes of the target reply. Results do not matter: any answer may be a lie. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "client/client_lock.h"
#include "client/pins.h"
#include "cmd/files.h"
#include "cmd/quota_admin.h"
#include "cmd/session.h"
#include "cmd/snapshot_admin.h"
#include "cmd/stats.h"
#include "cmd/status.h"
#include "cmd/trash_admin.h"
#include "cmd/volume_admin.h"
#include "map/admin.h"
#include "meta/meta_internal.h"
#include "reply.h"
#include "session/keys.h"
#include "site/admin.h"

/* A client asks again and again while answers contradict each other. */
#define LIED_TO_NS (100 * NS_PER_MS)
#define STEP_NS    (20 * NS_PER_MS)
#define TRAVEL_NS  (3 * NS_PER_S)
#define GROW_NS    (40 * NS_PER_S)

/* ---- clients -------------------------------------------------------------------------------- */

static void work(void)
{
    stage_work(stage_client(STAGE_SESSION, LIED_TO_NS));
}

static const struct client_lock lock = {.owner = 3, .range = {0, 9, RANGE_EXCLUSIVE, 0}};

static may_yield struct client_file *open_before(struct client *client)
{
    struct client_file *file;
    struct wire_attr attr;
    if (client_lookup(client, &stage_root, CFS_ROOT_INO, slice_of("before", 6), &attr) < 0)
        return NULL;
    return client_open(client, &stage_root, attr.ino, &file) < 0 ? NULL : file;
}

static void rival_fiber(void *arg)
{
    struct client *client = stage_client(STAGE_SESSION + 2, LIED_TO_NS);
    struct client_file *file = open_before(client);
    struct client_patience patience;
    client_patience_init(&patience);
    if (file)
        (void)!client_lock(file, &lock, &patience);
    (void)!stage_write(client, CFS_ROOT_INO, "before", STAGE_LARGE);
}

/* One client has a lock and leases, and another one wants them. */
static void compete(void)
{
    struct client_file *file = open_before(stage_client(STAGE_SESSION, LIED_TO_NS));
    if (!file || client_lock(file, &lock, NULL) < 0)
        return;
    fiber_spawn("rival", rival_fiber, NULL);
    fiber_sleep(STEP_NS);
    client_unlock(file, lock.owner);
    fiber_sleep(STEP_NS);
}

static may_yield void pin_all(void *client, struct slice inos)
{
    for (uint64_t ino, at = 0; at + sizeof ino <= inos.bytes; at += sizeof ino) {
        memcpy(&ino, (const uint8_t *)inos.data + at, sizeof ino);
        struct client_file *file = client_pin(client, ino);
        (void)!client_file_register(file);
        (void)client_release(file);
    }
}

/* A pinner hears of a file that it has removed, once the primary's grace is over. */
static void pin(void)
{
    struct client *client = stage_client(STAGE_SESSION, LIED_TO_NS);
    client_on_removed(client, pin_all, client);
    (void)!client_unlink(client, &stage_root, CFS_ROOT_INO, slice_of("before", 6));
    fiber_sleep(META_REOPEN_GRACE_NS + STEP_NS);
    client_leave(client);
}

/* The last word of a simulated key is the second at which it ends. */
static void come_with_old_key(void)
{
    memcpy(strrchr(stage->mount_key, ' '), " 1", sizeof " 1");
    stage_use_key(stage->mount_key);
    (void)open_before(stage_client(rpc_session_of(STAGE_SESSION), LIED_TO_NS));
}

/* ---- commands ------------------------------------------------------------------------------- */

static struct {
    struct mem_heap *world_heap;
    int (*fn)(void *context);
    void *context;
    int result;
} task;

static void run_task(void)
{
    task.result = task.fn(task.context);
}

/* A command gets the speaker's reactor, and keeps the speaker's key. */
INSTEAD_OF(session_run);
int __wrap_session_run(const char *name, int (*fn)(void *context), void *context)
{
    if (!stage)
        return __real_session_run(name, fn, context);
    struct mem_heap *heap = mem_heap_set(task.world_heap);
    task.fn = fn;
    task.context = context;
    stage_run(run_task);
    mem_heap_set(heap);
    return task.result;
}

INSTEAD_OF(keys_use);
int __wrap_keys_use(void)
{
    return stage ? 0 : __real_keys_use();
}

void scene_command(int (*run)(const struct command_line *line), const char *arguments, bool json)
{
    static const struct command_option options[] = {
        {.name = "cluster"},   {.name = "json"},      {.name = "for"},
        {.name = "every"},     {.name = "rounds"},    {.name = "dir"},
        {.name = "node"},      {.name = "offset"},    {.name = "bytes"},
        {.name = "user"},      {.name = "group"},     {.name = "project"},
        {.name = "from-file"}, {.name = "wait"},      {.name = "send"},
        {.name = "locks"},     {.name = "recursive"}, {0}};
    static const struct command row = {.name = "fuzz", .arguments = "PATH", .options = options};
    static FILE *nowhere;
    FILE *out = stdout;
    struct mem_heap *heap = mem_heap_new(true); /* commands never free their texts */
    task.world_heap = mem_heap_set(heap);
    char *words[3];
    struct command_line line = {
        .command = &row,
        .values = {"10.0.0.1:7000", json ? "" : NULL, "100ms", "100ms", "1"},
        .arguments = words};
    for (char *rest = mem_strdup(arguments); rest && *rest; line.count++)
        words[line.count] = strsep(&rest, " ");
    nowhere = nowhere ?: fopen("/dev/null", "w");
    stdout = getenv("CFS_LOG") ? stderr : nowhere;
    (void)run(&line);
    stdout = out;
    mem_heap_set(task.world_heap);
    mem_heap_destroy(heap);
}

static void write_large(void)
{
    struct client *client = stage_client(STAGE_SESSION + 2, LIED_TO_NS);
    map_client_set_name(client_map(client), "host:/mnt");
    (void)!stage_write(client, CFS_ROOT_INO, "large", STAGE_LARGE);
}

static void status(void)
{
    scene_command(command_status, "", false);
}

static void status_json(void)
{
    scene_command(command_status, "", true);
}

static void stats(void)
{
    scene_command(command_stats, "", false);
}

static void work_fiber(void *arg)
{
    fiber_sleep(STEP_NS);
    work();
}

static void work_soon(void)
{
    fiber_spawn("work", work_fiber, NULL);
}

static void top(void)
{
    scene_command(command_top, "", false);
}

static void trace(void)
{
    scene_command(command_trace, "cfs:/", false);
}

static void trace_json(void)
{
    scene_command(command_trace, "cfs:/", true);
}

static void fill_trash(void)
{
    struct client *client = stage_client(STAGE_SESSION, LIED_TO_NS);
    if (stage_write(client, CFS_ROOT_INO, "large", STAGE_LARGE) < 0)
        return;
    (void)!map_client_set_volume(client_map(client), 0, MAP_VOLUME_TRASH, 3600,
                                 env_now_ns() + NS_PER_S);
    fiber_sleep(STEP_NS);
    (void)!client_unlink(client, &stage_root, CFS_ROOT_INO, slice_of("before", 6));
}

static void lists(void)
{
    scene_command(command_trash_list, "cfs:/", false);
    scene_command(command_quota_set, "cfs:/ files=1000", false);
    scene_command(command_quota_list, "cfs:/", false);
    scene_command(command_volume_list, "cfs:/", false);
    scene_command(command_info, "cfs:/large", false);
}

static void snapshots(void)
{
    scene_command(command_snapshot_create, "cfs:/ one", false);
    stage_run(work);
    scene_command(command_snapshot_create, "cfs:/ two", false);
    scene_command(command_snapshot_list, "cfs:/", false);
    scene_command(command_snapshot_diff, "cfs:/ one two", false);
}

/* ---- nodes ---------------------------------------------------------------------------------- */

static bool second_leads(void)
{
    const struct map_view *view = map_client_view(stage->map);
    bool leads = false;
    for (uint32_t i = 0; i < view->header->group_count; i++)
        leads |= view->groups[i].primary == 2;
    return leads;
}

static void work_when_grown(void)
{
    const uint64_t end_ns = env_now_ns() + GROW_NS;
    while (env_now_ns() < end_ns && (map_client_view(stage->map)->header->copies < 2 ||
                                     !cluster_all_in_sync(&stage->cluster, stage->map)))
        fiber_sleep(STEP_NS);
    stage_work(stage_client(STAGE_SESSION, NS_PER_S));
    while (env_now_ns() < end_ns && !second_leads())
        fiber_sleep(STEP_NS);
    fiber_sleep(10 * STEP_NS);
}

/* A second node joins, gets a copy of all groups, takes new records, and then leads some groups. */
static void grow(void)
{
    (void)cluster_add_node(&stage->cluster);
    stage_run(work_when_grown);
}

/* Some of the directories are on the other node. */
static void move_around(void)
{
    struct client *client = stage_client(STAGE_SESSION, NS_PER_S);
    struct client_place from = stage_place(CFS_ROOT_INO, "large");
    for (char name[] = "a"; name[0] <= 'd'; name[0]++) {
        const struct client_place place = stage_place(CFS_ROOT_INO, name);
        struct wire_attr dir;
        if (client_mknod(client, &stage_root, &place, S_IFDIR | 0755, 0, &dir) < 0)
            return;
        const struct client_place to = stage_place(dir.ino, "large");
        (void)!client_rename(client, &stage_root, &from, &to, 0);
        (void)!stage_write(client, dir.ino, "small", STAGE_SMALL);
        from = to;
    }
}

static void cooperate(void)
{
    scene_command(command_quota_set, "cfs:/ files=1000", false);
    stage_run(move_around);
    scene_command(command_snapshot_create, "cfs:/ one", false);
}

/* ---- sites ---------------------------------------------------------------------------------- */

static struct site_invitation invitation;

static void invite(void)
{
    struct client *client = stage_client(STAGE_SESSION, NS_PER_S);
    int result = stage_write(client, CFS_ROOT_INO, "large", STAGE_LARGE);
    if (result >= 0)
        result = site_invite(client_map(client), env_now_ns() + NS_PER_S, &invitation);
    assert(result == 0);
    invitation.asker = STAGE_SESSION;
}

static void join_fiber(void *other)
{
    struct map_client *map;
    struct net_addr addr;
    struct site_state state;
    cluster_use_key(other);
    struct client *client = cluster_client(other, &map);
    while (!cluster_all_in_sync(other, map))
        fiber_sleep(STEP_NS);
    map_node_addr(&stage->cluster.map_nodes[0], &addr);
    if (site_join(client, &invitation, &addr, 1, env_now_ns() + TRAVEL_NS) == 0) {
        fiber_sleep(TRAVEL_NS);
        (void)!site_ask_state(client, env_now_ns() + TRAVEL_NS, &state);
        site_state_fini(&state);
    }
    stage->done = true;
}

/* A second site joins, and fetches the files. */
static void pair(void)
{
    static struct cluster other;
    cluster_start_beside(&other, stage->cluster.sim, 1, 1, 1, false);
    const bool ended =
        cluster_run_fiber(&other, cluster_host(&other, 1), join_fiber, &other, &stage->done);
    assert(ended);
}

/* ---- the table ------------------------------------------------------------------------------ */

const struct scene reply_scenes[] = {
    {"work", work, NULL, {RPC_MAP_GET, RPC_READDIR, RPC_OBJ_READ}, CAST_SPEAKER},
    {"calls", compete, NULL, {RPC_RECALL, RPC_LOCK_CALL}, CAST_SPEAKER},
    {"renewal", come_with_old_key, NULL, {RPC_HELLO}, CAST_SPEAKER},
    {"status", write_large, status, {RPC_STATUS}, CAST_SPEAKER},
    {"status-json", write_large, status_json, {RPC_STATUS}, CAST_SPEAKER},
    {"stats", write_large, stats, {RPC_STATUS}, CAST_SPEAKER},
    {"top", work_soon, top, {RPC_TOP}, CAST_SPEAKER},
    {"trace", work_soon, trace, {RPC_TRACE}, CAST_SPEAKER},
    {"trace-json", work_soon, trace_json, {RPC_TRACE}, CAST_SPEAKER},
    {"lists",
     fill_trash,
     lists,
     {RPC_TRASH, RPC_USAGE, RPC_LIMITS, RPC_HOLDERS, RPC_OBJ_WHERE},
     CAST_SPEAKER},
    {"member",
     write_large,
     grow,
     {RPC_NODE_ADD, RPC_CATCH_UP, RPC_INSTALL, RPC_PREPARE, RPC_RECONCILE, RPC_GROUP_FLUSH,
      RPC_GROUP_CHANGE},
     CAST_ONE_NODE},
    {"site",
     invite,
     pair,
     {RPC_SITE_JOIN, RPC_SITE_TURN, RPC_SITE_READ, RPC_SITE_LAG, RPC_SITE_STATE, RPC_SITE_WAIT,
      RPC_FEED_CLAIM, RPC_FEED_LIST, RPC_FEED_GET, RPC_FEED_STEP, RPC_FEED_WAIT, RPC_FEED_SUM},
     CAST_ONE_NODE},
    {"snapshots", write_large, snapshots, {RPC_SNAPSHOT, RPC_CHANGED}, CAST_SPEAKER},
    {"peers",
     write_large,
     cooperate,
     {RPC_TXN_LOCK, RPC_TXN_PREPARE, RPC_TXN_FINISH, RPC_QUOTA_ASK, RPC_QUOTA_TELL,
      RPC_SNAPSHOT_META, RPC_SNAPSHOT_DATA, RPC_NODE_BEAT},
     CAST_TWO_NODES},
    {"orders",
     scene_orders,
     NULL,
     {RPC_NODE_INVITE, RPC_KEY_ADD, RPC_KEY_REVOKE, RPC_VOLUME_ADD, RPC_VOLUME_SET,
      RPC_VOLUME_REMOVE, RPC_JOB_ORDER, RPC_COPIES_RAISE, RPC_FINALIZE, RPC_NODE_CHANGE,
      RPC_SITE_SET, RPC_ANNOUNCE},
     CAST_TWO_NODES},
    {"rare-calls",
     scene_rare_calls,
     NULL,
     {RPC_TMPFILE, RPC_LINK, RPC_MKNOD, RPC_WALK, RPC_WALK_STEP, RPC_DELEGATE, RPC_BATCH,
      RPC_LOCK_CHASE, RPC_GETATTRS},
     CAST_TWO_NODES},
    {"packs",
     write_large,
     scene_packs,
     {RPC_FILES, RPC_CELL_PUT, RPC_CELL_GET, RPC_CELL_DROP, RPC_CELLS, RPC_CELL_READ,
      RPC_OBJ_PUNCH},
     CAST_THREE_NODES},
    {"dedup",
     write_large,
     scene_dedup,
     {RPC_PRINTS, RPC_HOLD_PUT, RPC_HOLD_GET, RPC_HOLD_DROP, RPC_CELLS},
     CAST_TWO_NODES},
    {"tier",
     write_large,
     scene_tier,
     {RPC_BUCKET_ADD, RPC_BUCKET_KEY, RPC_TIER_CHECK, RPC_TIER_WARM, RPC_BACKUP_NOW,
      RPC_BACKUP_PART},
     CAST_TWO_NODES},
    {"repair",
     write_large,
     scene_repair,
     {RPC_OBJ_FETCH, RPC_CELL_LOOK, RPC_TXN_STATUS, RPC_MOUNT_FENCE, RPC_JOB},
     CAST_THREE_NODES},
    {"trees",
     write_large,
     scene_trees,
     {RPC_VOLUME, RPC_CLONE, RPC_SHARD_JOIN, RPC_GETATTR, RPC_SCHEDULE, RPC_LIMIT},
     CAST_TWO_NODES},
    {"pins", pin, NULL, {RPC_PINNER, RPC_REMOVED}, CAST_SPEAKER},
};
const uint8_t reply_scene_count = ARRAY_COUNT(reply_scenes);

bool reply_needs_no_scene(uint32_t type)
{
    static const uint8_t types[] = {
        /* Nobody answers these, or only the status of the answer is read. */
        RPC_PING, RPC_RELAY, RPC_RELOCATE, RPC_NODE_SUSPECT, RPC_GROUP_SKIP, RPC_VOLUMES_MOVED,
        RPC_OBJ_TRUNCATE,
        /* The targets raft and spoken have these. */
        RPC_RAFT, RPC_FABRIC, RPC_FABRIC_NOTE,
        /* meta_call, delegation_learn and shard_ask read these like the answers to other verbs. */
        RPC_SETATTR, RPC_RMDIR, RPC_RESTORE, RPC_PROJECT, RPC_DELEGATIONS, RPC_ANCESTOR};
    return memchr(types, (int)type, sizeof types) != NULL;
}
