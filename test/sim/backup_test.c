/* SPDX-License-Identifier: MIT */
/* Goal: at any moment, the bucket alone gives back a state that has existed, with all data that had
 * been uploaded, and says which files lack some.
 * Method: two mounts take turns to make numbered directories in many groups, and move one directory
 * among them. A *drill* copies the bucket into a new world, and restores a cluster of another size
 * there. The directories must be those up to some number, and fsck must find nothing. Each file
 * must have its bytes, or be named and give EIO. Scenes provoke one danger each. Then a store that
 * does everything wrong meets crashes. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "backup/backup_internal.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "data/tier_internal.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "object/object_sim.h"
#include "plain_file.h"

enum { NODES = 3, COPIES = 2, DIRS = 8, FILES_MAX = 64, FILE_BYTES = 300000, STORMS = 3 };
enum { DAY_S = 86400, OFTEN = 100000 };
#define PATIENCE_NS (30 * NS_PER_S)
#define WAIT_NS     (500 * NS_PER_S)
#define TICK_NS     (10 * NS_PER_MS)

/* What a restore has to bring back at least. */
struct promise {
    uint32_t steps;
    uint32_t first; /* files from this one, */
    uint32_t old;   /* whole up to this one, */
    uint32_t files; /* and by name up to this one */
};

/* A world. */
struct run {
    struct cluster cluster;
    struct object_sim *store;
    struct sim_node *host;
    struct client *clients[2];
    struct map_client *map;
    struct backup_restore bucket;
    uint64_t dirs[DIRS];
    struct promise now;
    struct promise saved; /* as it was before the last backup */
    bool churns;
    uint64_t pause_ns;     /* between its bursts */
    bool named[FILES_MAX]; /* by the restore */
    uint32_t named_count;
    enum map_volume_setting setting; /* for set_fiber */
    uint64_t value;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

#define FAULTS(...) object_sim_set_faults(run->store, &(struct object_sim_faults){__VA_ARGS__})
/* Outside of fibers. */
#define AWAIT(condition)                                                                           \
    do {                                                                                           \
        for (uint64_t ns_ = 0; !run->failed && !(condition) && ns_ < WAIT_NS; ns_ += TICK_NS)      \
            sim_run_for(run->cluster.sim, TICK_NS);                                                \
        EXPECT(condition);                                                                         \
    } while (0)

static void act(struct run *run, fiber_fn fn)
{
    RUN_ON(run->host, fn);
}

static struct slice name_of(char name[16], const char *kind, uint32_t number)
{
    return slice_of(name, (size_t)snprintf(name, 16, "%s%u", kind, number));
}

/* ---- users and the administrator ------------------------------------------------------------- */

static void connect_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_options options = {.io_timeout_ns = 2 * PATIENCE_NS};
    for (uint32_t i = 0; i < ARRAY_COUNT(run->clients); i++)
        run->clients[i] = cluster_client_as(&run->cluster, &options, &run->map);
    run->done = true;
}

static void bucket_fiber(void *arg)
{
    struct run *run = arg;
    const uint64_t deadline_ns = env_now_ns() + PATIENCE_NS;
    CHECK(map_client_add_bucket(run->map, &run->bucket.place, &run->bucket.secrets, deadline_ns));
    CHECK(map_client_bucket_key(run->map, 1, deadline_ns, run->bucket.secrets.blob_key));
    run->done = true;
}

static void set_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(map_client_set_volume(run->map, 0, run->setting, run->value, env_now_ns() + PATIENCE_NS));
    run->done = true;
}

static void set(struct run *run, enum map_volume_setting setting, uint64_t value)
{
    run->setting = setting;
    run->value = value;
    act(run, set_fiber);
}

static uint64_t make_dir(struct run *run, uint32_t client, uint64_t dir, struct slice name)
{
    struct wire_attr attr = {0};
    CHECK(client_mknod(run->clients[client], &root, &(struct client_place){dir, name},
                       S_IFDIR | 0755, 0, &attr));
    return attr.ino;
}

static void churn_fiber(void *arg)
{
    struct run *run = arg;
    const struct slice token = slice_of("token", 5);
    char name[16];
    for (uint32_t i = 0; i < DIRS; i++)
        run->dirs[i] = make_dir(run, 0, CFS_ROOT_INO, name_of(name, "dir", i));
    (void)make_dir(run, 0, run->dirs[0], token);
    for (uint32_t step = 0; !run->failed; run->now.steps = ++step) {
        const struct client_place from = {run->dirs[step % DIRS], token};
        const struct client_place to = {run->dirs[(step + 1) % DIRS], token};
        (void)make_dir(run, step % 2, from.dir, name_of(name, "", step));
        CHECK(client_rename(run->clients[step % 2], &root, &from, &to, 0));
        if (step % 64 == 0)
            fiber_sleep(run->pause_ns);
        while (!run->churns)
            fiber_sleep(10 * NS_PER_MS);
    }
}

static void add_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < 4; i++, run->now.files++) {
        CHECK(plain_file_make(run->clients[0], run->now.files, FILE_BYTES));
        CHECK(plain_file_check(run->clients[1], run->now.files, FILE_BYTES)); /* servers have it */
    }
    run->done = true;
}

static void remove_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    while (run->now.first < run->now.files)
        CHECK(client_unlink(run->clients[1], &root, CFS_ROOT_INO,
                            name_of(name, "file", run->now.first++)));
    run->done = true;
}

static void backup_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_backup_now_rep state = {0};
    run->saved = run->now;
    run->churns = true;
    do
        CHECK(backup_ask_now(client_asker(run->clients[0]), &state, NULL));
    while (!run->failed && state.cut < state.asked);
    run->churns = false;
    run->done = true;
}

static struct wire_status_tier tier_of(const struct run *run)
{
    struct wire_status_tier all = {0};
    for (uint32_t i = 0; i < run->cluster.node_count; i++) {
        const struct wire_status_tier one = run->cluster.members[i].node->data->tier->counted;
        all.queue_bytes += one.queue_bytes;
        all.deletes += one.deletes;
    }
    return all;
}

static void add_old_files(struct run *run)
{
    act(run, add_fiber);
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    AWAIT(tier_of(run).queue_bytes == 0);
    run->now.old = run->now.files;
}

/* ---- drills ---------------------------------------------------------------------------------- */

static void note_incomplete(void *context, const char *path)
{
    struct run *run = context;
    const unsigned long file =
        strncmp(path, "/file", 5) == 0 ? strtoul(path + 5, NULL, 10) : FILES_MAX;
    EXPECT(file >= run->saved.old && file < FILES_MAX);
    run->named[file % FILES_MAX] = true;
    run->named_count++;
}

static bool has(struct run *run, uint32_t dir, struct slice name)
{
    struct wire_attr attr;
    int result = client_lookup(run->clients[0], &root, run->dirs[dir % DIRS], name, &attr);
    CHECK(result == -ENOENT ? 0 : result);
    return result == 0;
}

/* So do servers with a file whose writer has died. */
static void cut_lost(struct run *run, struct slice name)
{
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = FILE_BYTES - 1};
    struct wire_attr attr = {0};
    CHECK(client_lookup(run->clients[0], &root, CFS_ROOT_INO, name, &attr));
    CHECK(client_setattr(run->clients[0], &root, attr.ino, &cut, &attr));
}

static void judge_fiber(void *arg)
{
    struct run *run = arg;
    uint32_t steps = 0, tokens = 0;
    char name[16];
    for (uint32_t step = 0; step <= run->now.steps; step++) {
        if (has(run, step, name_of(name, "", step)))
            EXPECT(steps++ == step);
    }
    EXPECT(steps >= run->saved.steps);
    for (uint32_t dir = 0; dir < DIRS; dir++) {
        const bool there = has(run, dir, slice_of("token", 5));
        EXPECT(!there || dir == steps % DIRS || (dir + 1) % DIRS == steps % DIRS);
        tokens += there;
    }
    EXPECT(tokens == 1);
    for (uint32_t file = run->saved.first; file < run->saved.files; file++) {
        int result = plain_file_check(run->clients[1], file, FILE_BYTES);
        EXPECT(run->named[file] ? result < 0 && error_to_errno(result) == EIO : result == 0);
        if (run->named[file])
            cut_lost(run, name_of(name, "file", file));
    }
    run->now = run->saved;
    run->now.steps = steps;
    run->done = true;
}

static void copy_objects(struct object_sim *from, struct object_sim *to, const char *part)
{
    for (const char *key = ""; (key = object_sim_next(from, key)) != NULL;) {
        uint32_t bytes;
        const uint8_t *data = object_sim_peek(from, key, &bytes);
        if (strstr(key, part))
            object_sim_poke(to, key, data, bytes);
    }
}

static void settle(struct run *run)
{
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    act(run, connect_fiber);
    AWAIT(cluster_is_whole(&run->cluster, run->map));
}

/* roots: NULL, or the bucket has lost its roots, and has these older ones. */
static struct run *drill_begin(struct run *lost, struct object_sim *roots)
{
    struct run *run = calloc(1, sizeof *run);
    struct sim *sim = sim_new(sim_random_u64(lost->cluster.sim));
    *run = (struct run){.store = object_sim_new(sim, "cold"),
                        .bucket = lost->bucket,
                        .now = lost->now,
                        .saved = lost->saved,
                        .failed = lost->failed,
                        .error = lost->error};
    memcpy(run->dirs, lost->dirs, sizeof run->dirs);
    run->bucket.incomplete = note_incomplete;
    run->bucket.context = run;
    copy_objects(lost->store, run->store, "");
    for (const char *key = ""; roots && (key = object_sim_next(run->store, key)) != NULL;) {
        if (strstr(key, "/root-"))
            object_sim_poke(run->store, key, "noise", 5);
    }
    if (roots)
        copy_objects(roots, run->store, "");
    sim_run_for(sim, sim_now_ns(lost->cluster.sim));
    cluster_start_restored(&run->cluster, sim, 1 + (uint32_t)(sim_random_u64(sim) % 4),
                           &run->bucket);
    settle(run);
    act(run, judge_fiber);
    return run;
}

static void run_end(struct run *run)
{
    struct fsck_counts counts;
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    EXPECT(run->failed || cluster_fsck(&run->cluster, false, &counts) == 0);
    object_sim_free(run->store);
    cluster_free(&run->cluster);
}

static void drill_end(struct run *lost, struct run *run)
{
    run_end(run);
    lost->failed = run->failed;
    lost->error = run->error;
    free(run);
}

/* ---- scenes ---------------------------------------------------------------------------------- */

static void refused_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_backup_now_rep state = {0};
    CHECK(backup_ask_now(client_asker(run->clients[0]), &state, NULL));
    EXPECT(state.cut < state.asked && state.error == -EUSERS);
    run->done = true;
}

/* The claim is taken back afterwards, so that the old cluster can play the other scenes. */
static void old_cluster_keeps_off(struct run *old, struct run *run)
{
    copy_objects(run->store, old->store, "/claim-");
    act(old, refused_fiber);
    EXPECT(!old->failed);
    for (const char *key = ""; (key = object_sim_next(old->store, key)) != NULL;) {
        if (strstr(key, "/claim-"))
            object_sim_poke(old->store, key, NULL, 0);
    }
}

/* The restored cluster is used, claims its bucket, and is lost in turn. */
static void young_files_are_named(struct run *first)
{
    add_old_files(first);
    act(first, add_fiber);
    act(first, backup_fiber);
    struct run *run = drill_begin(first, NULL);
    const struct object_sim_counters *counters = object_sim_counters(run->store);
    EXPECT(run->named_count == run->saved.files - run->saved.old);
    act(run, remove_fiber);
    act(run, add_fiber);
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    EXPECT(counters->puts == 0 && counters->deletes == 0);
    act(run, bucket_fiber);
    add_old_files(run);
    act(run, backup_fiber);
    drill_end(run, drill_begin(run, NULL));
    old_cluster_keeps_off(first, run);
    drill_end(first, run);
}

static void deleted_files_outlive_their_cuts(struct run *run)
{
    struct object_sim *roots = object_sim_new(run->cluster.sim, "roots");
    add_old_files(run);
    act(run, backup_fiber);
    const struct promise saved = run->saved;
    copy_objects(run->store, roots, "/root-");
    act(run, remove_fiber);
    for (uint32_t i = 0; i < 2; i++) { /* the second round tells the floor of the first one */
        sim_run_for(run->cluster.sim, PATIENCE_NS);
        act(run, backup_fiber);
    }
    sim_run_for(run->cluster.sim, 5 * NS_PER_S);
    run->saved = saved;
    drill_end(run, drill_begin(run, roots));
    EXPECT(tier_of(run).deletes > 0);
    act(run, backup_fiber);
    AWAIT(tier_of(run).deletes == 0);
    object_sim_free(roots);
}

/* Blobs are slow, and metadata are not. */
static void rewritten_files_stay_whole(struct run *run)
{
    add_old_files(run);
    run->bucket.place.requests_per_s = 1;
    act(run, bucket_fiber);
    set(run, MAP_VOLUME_SQUEEZE, 1 + MAP_SQUEEZE_LZ4);
    AWAIT(tier_of(run).queue_bytes > 0);
    run->pause_ns = NS_PER_S;
    act(run, backup_fiber);
    drill_end(run, drill_begin(run, NULL));
    run->bucket.place.requests_per_s = 0;
    act(run, bucket_fiber);
}

/* A round holds rewrites back, and the next one follows at once. */
static void backups_leave_time_for_rewrites(struct run *run)
{
    run->bucket.place.backup_s = 2;
    act(run, bucket_fiber);
    add_old_files(run);
    set(run, MAP_VOLUME_SQUEEZE, 1 + MAP_SQUEEZE_OFF);
    AWAIT(tier_of(run).queue_bytes > 0);
    run->bucket.place.backup_s = DAY_S / 2;
    act(run, bucket_fiber);
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    AWAIT(tier_of(run).queue_bytes == 0);
}

static void everything_goes_wrong(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    for (uint32_t i = 0; i < STORMS && !run->failed; i++) {
        const uint32_t victim = (uint32_t)(sim_random_u64(sim) % NODES);
        FAULTS(.slow_ppm = OFTEN, .slow_ns = NS_PER_S, .throttle_ppm = OFTEN, .error_ppm = OFTEN,
               .lost_answer_ppm = OFTEN, .put_dropped_ppm = 3 * OFTEN, .put_flipped_ppm = OFTEN,
               .get_flipped_ppm = OFTEN, .get_missing_ppm = OFTEN / 2, .get_short_ppm = OFTEN);
        run->pause_ns = 5 * NS_PER_S;
        act(run, add_fiber);
        run->done = false;
        reactor_spawn(sim_node_reactor(run->host), "backup", backup_fiber, run);
        sim_run_for(sim, sim_random_u64(sim) % NS_PER_S);
        cluster_crash(&run->cluster, victim);
        sim_run_for(sim, sim_random_u64(sim) % (5 * NS_PER_S));
        cluster_restart(&run->cluster, victim);
        AWAIT(run->done && cluster_is_whole(&run->cluster, run->map));
        drill_end(run, drill_begin(run, NULL));
    }
    FAULTS(0);
}

/* value: a bit for each node that is to be drained. The others are kept. */
static void drain_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < NODES; i++)
        CHECK(map_client_change_node(run->map, i + 1,
                                     run->value >> i & 1 ? MAP_NODE_DRAIN : MAP_NODE_KEEP, false,
                                     env_now_ns() + PATIENCE_NS));
    run->done = true;
}

static void drain(struct run *run, uint64_t nodes)
{
    run->value = nodes;
    act(run, drain_fiber);
}

/* K8 of backup/backup.c. While the coordinator waits for the bucket, another one makes a cut. Then
 * the first one has its group back. old_chains_go finds the chains of a root that it has undone. */
static void the_coordinator_comes_back(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    sim_run_for(sim, PATIENCE_NS); /* primaries move back to a node that has restarted */
    const uint32_t first = map_client_view(run->map)->groups[0].primary;
    const uint64_t wakes_ns = sim_now_ns(sim) + PATIENCE_NS; /* it gives the request up */
    struct backup *backup = run->cluster.members[first - 1].node->backup;
    FAULTS(.slow_ppm = 1000000, .slow_ns = DAY_S * NS_PER_S);
    backup->asked = backup->root->head.cut + 1;
    sim_run_for(sim, 2 * NS_PER_S);
    FAULTS(0);
    drain(run, 1u << (first - 1));
    AWAIT(map_client_view(run->map)->groups[0].primary != first);
    act(run, backup_fiber);
    drain(run, ~(1ull << (first - 1)));
    AWAIT(map_client_view(run->map)->groups[0].primary == first);
    EXPECT(sim_now_ns(sim) < wakes_ns);
    sim_run_for(sim, 2 * PATIENCE_NS);
    drain(run, 0);
    AWAIT(cluster_is_whole(&run->cluster, run->map));
}

/* Nobody asks for these backups. */
static void old_chains_go(struct run *run)
{
    uint32_t chains = 0;
    for (uint32_t day = 0; day < 4; day++) {
        sim_run_for(run->cluster.sim, PATIENCE_NS);
        for (uint32_t i = 0; i < NODES; i++)
            sim_node_jump_wall(run->cluster.members[i].sim_node, DAY_S * (int64_t)NS_PER_S);
    }
    for (const char *key = ""; (key = object_sim_next(run->store, key)) != NULL;) {
        const bool is_segment = strstr(key, "/chain-");
        chains += is_segment && strcmp(strrchr(key, '-'), "-0") == 0;
        EXPECT(!is_segment || object_sim_reuses(run->store, key) == 0);
    }
    EXPECT(chains == NODES);
}

/* ---- the run --------------------------------------------------------------------------------- */

/* So its chain has changes from after each cut, and the others lack them. */
static void serve_late(void *context, struct rpc_request *request)
{
    fiber_sleep(5 * TICK_NS);
    chain_serve(context, request);
}

static void begin(struct run *run)
{
    const struct node *late = run->cluster.members[0].node;
    rpc_unregister(late->rpc, RPC_BACKUP_PART);
    rpc_register(late->rpc, RPC_BACKUP_PART, serve_late, late->backup);
    struct object_config config;
    object_sim_config(run->store, &config);
    run->bucket.place = (struct map_bucket_place){.name = "cold", .backup_s = DAY_S / 2};
    data_bucket_from_config(&config, &run->bucket.place, &run->bucket.secrets);
    settle(run);
    act(run, bucket_fiber);
    set(run, MAP_VOLUME_UPLOAD, MAP_UPLOAD_NOW_S);
    set(run, MAP_VOLUME_TIER, 1);
    reactor_spawn(sim_node_reactor(run->host), "churn", churn_fiber, run);
}

static bool run_seed(uint64_t seed, bool asked)
{
    static void (*const scenes[])(struct run *) = {begin,
                                                   young_files_are_named,
                                                   deleted_files_outlive_their_cuts,
                                                   rewritten_files_stay_whole,
                                                   backups_leave_time_for_rewrites,
                                                   everything_goes_wrong,
                                                   the_coordinator_comes_back,
                                                   old_chains_go};
    struct run *run = calloc(1, sizeof *run);
    uint32_t played = 0;
    (void)asked;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->store = object_sim_new(run->cluster.sim, "cold");
    while (played < ARRAY_COUNT(scenes) && !run->failed)
        scenes[played++](run);
    run_end(run);
    const bool passed = !run->failed;
    printf("%s seed %llu: %u scenes, %u steps: %s %d\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, played, run->now.steps, passed ? "no error" : run->failed,
           run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}
