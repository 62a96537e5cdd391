/* SPDX-License-Identifier: MIT */
/* One seed, from an empty world to the verdict.
 *
 * Picture. Nodes are whole node processes, clients are hosts with libclaudefs, each on a simulated
 * host of its own. The *director* (a fiber on one more host) leads through the run as one would
 * read it: make what the loads need; let the clients work while atlas.c damages things; heal;
 * wait until every copy is in sync; look at everything once more. Then, with the world standing
 * still, the histories are judged and the disks are checked as `claudefs fsck` does.
 *
 * W1. The director's and the clients' hosts remember nothing that must survive on their own heaps:
 *     histories are on the process's.
 * W2. Choices of loads and damage come from world->random, not from the simulator's, so narrowing a
 *     scenario changes little else.
 * W3. A node whose process has ended (fenced, or a start that failed) is started again after a
 *     moment, as a service manager does. */
#include "client/client_volume.h"
#include "world.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/log.h"
#include "env/level.h"
#include "kernel.h"
#include "pinner.h"
#include "map/admin.h"
#include "object/object_sim.h"

enum { PROGRAMS = 2 };             /* of LOAD_MOUNTS, on each host */
#define SMALL_BYTES    (288 * MIB) /* of which 100 are for data */
#define RUN_MAX_NS     (3600 * NS_PER_S)
#define VOLUME_MAX_NS  (20 * NS_PER_S)
#define WHOLE_MAX_NS   (120 * NS_PER_S)
#define WORK_MAX_NS    (600 * NS_PER_S)
#define LOST_NS        (75 * NS_PER_S) /* data of lost files, too (data/lost.c) */
#define SETTLE_NS      (15 * NS_PER_S) /* sessions of dead clients end, orphans are deleted */
#define SCRUB_MAX_NS   (180 * NS_PER_S)
#define QUIET_NS       (500 * NS_PER_MS)
#define TICK_NS        (20 * NS_PER_MS)
#define RESTART_MAX_NS (200 * NS_PER_MS)

static const struct load *const loads[LOAD_KINDS] = {
    [LOAD_NAMES] = &load_names,         [LOAD_FILES] = &load_files,
    [LOAD_APPEND] = &load_append,       [LOAD_SCRATCH] = &load_scratch,
    [LOAD_DURABLE] = &load_durable,     [LOAD_FILL] = &load_fill,
    [LOAD_ENTRIES] = &load_entries,     [LOAD_READERS] = &load_readers,
    [LOAD_TAIL] = &load_tail,           [LOAD_USERS] = &load_users,
    [LOAD_STRANGER] = &load_stranger,   [LOAD_MOUNTS] = &load_mounts,
    [LOAD_LOCKS] = &load_locks,         [LOAD_COPIES] = &load_copies,
    [LOAD_SNAPSHOTS] = &load_snapshots, [LOAD_TRASH] = &load_trash,
    [LOAD_PACKS] = &load_packs,         [LOAD_STREAMS] = &load_streams,
    [LOAD_SPLIT] = &load_split,         [LOAD_MISSES] = &load_misses,
    [LOAD_TIER] = &load_tier,
};

const struct client_cred world_root = {.checked = true};

uint64_t world_now_ns(const struct world *world)
{
    return sim_now_ns(world->cluster.sim);
}

uint32_t world_below(struct world *world, uint32_t bound)
{
    return (uint32_t)random_below(&world->random, bound);
}

uint64_t world_between(struct world *world, uint64_t min, uint64_t max)
{
    return min + random_below(&world->random, max - min + 1);
}

static const char *site_text(const struct world *world)
{
    return world->cluster.site ? "second site: " : "";
}

void world_tell(struct world *world, const char *format, ...)
{
    if (!world->trace)
        return;
    va_list args;
    printf("%12.6f %s", (double)world_now_ns(world) / 1e9, site_text(world));
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\n");
}

void world_fail(struct world *world, const char *format, ...)
{
    va_list args;
    if (world->failed)
        return;
    world->failed = true;
    world->stop = true;
    printf("at %.6f s: %s", (double)world_now_ns(world) / 1e9, site_text(world));
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\n");
}

static void log_line(void *context, enum log_level level, const char *line)
{
    struct world *world = context;
    (void)level;
    world_tell(world, "%s", line);
}

#define DOUBT_AFTER_NS (2 * NS_PER_S)

bool world_is_sure(const struct world *world, uint64_t acknowledged_ns)
{
    for (uint32_t i = 0; i < world->doubt_count; i++) {
        const struct doubt *doubt = &world->doubts[i];
        bool over = doubt->end_ns != 0 && acknowledged_ns > doubt->end_ns + DOUBT_AFTER_NS;
        if (acknowledged_ns > doubt->begin_ns && !over)
            return false;
    }
    return true;
}

#define IO_TIMEOUT_NS (60 * NS_PER_S) /* the default of clients */

uint64_t world_bucket_wait_ns(const struct world *world)
{
    const struct doubt *bucket = &world->bucket;
    const uint64_t now_ns = world_now_ns(world);
    const bool over = bucket->end_ns != 0 && now_ns > bucket->end_ns + BUCKET_AFTER_NS;
    return bucket->begin_ns == 0 || over ? now_ns : bucket->begin_ns;
}

void world_open_failed(struct world *world, const char *name, uint32_t number, int result)
{
    if (result != -EIO || world_now_ns(world) < world_bucket_wait_ns(world) + IO_TIMEOUT_NS)
        world_fail(world, "open of %s%u: %s", name, number, error_name(result));
}

/* ---- nodes -------------------------------------------------------------------------------- */

/* W3. */
static void tend(struct world *world)
{
    for (uint32_t i = 0; i < world->cluster.node_count; i++) {
        struct cluster_member *member = &world->cluster.members[i];
        bool ended = member->fenced || (member->done && member->result < 0);
        if (!sim_node_up(member->sim_node) || !ended || member->removed || world->given_up == i + 1)
            continue;
        world_tell(world, "node %u has ended (%s), starts again", member->id,
                   error_name(member->fenced ? member->fenced : member->result));
        if (member->fenced == -ERR_WRONG_VERSION || member->result == -ERR_WRONG_VERSION)
            upgrade_refused(world, i);
        world->stalls.deaths++;
        cluster_crash(&world->cluster, i);
        fiber_sleep(world_between(world, NS_PER_MS, RESTART_MAX_NS));
        cluster_restart(&world->cluster, i);
    }
}

void world_hold(struct world *world, uint64_t duration_ns)
{
    uint64_t end_ns = env_now_ns() + duration_ns;
    while (env_now_ns() < end_ns && !world->failed) {
        tend(world);
        fiber_sleep_until(MIN(env_now_ns() + TICK_NS, end_ns));
    }
}

void world_print_map(struct world *world)
{
    const struct map_view *view = map_client_view(world->map);
    for (uint32_t i = 0; view && i < view->header->node_count; i++)
        printf("  node %u: state %u, intent %u, voter %u\n", view->nodes[i].id,
               view->nodes[i].state, view->nodes[i].intent, view->nodes[i].voter);
    for (uint32_t i = 0; view && i < view->header->group_count; i++) {
        const struct map_group *group = &view->groups[i];
        printf("  group %u: epoch %u, primary %u, members (state):", group->id, group->epoch,
               group->primary);
        for (uint32_t m = 0; m < group->member_count; m++)
            printf(" %u (%u)", group->members[m].node, group->members[m].state);
        printf("\n");
    }
}

bool world_is_voter(const struct world *world, uint32_t node)
{
    const struct map_view *view = map_client_view(world->map);
    const struct map_node *row = map_view_node(view, world->cluster.members[node].id);
    return !row || row->voter != 0;
}

bool world_is_full(struct world *world, int result)
{
    bool full = result < 0 && error_to_errno(result) == ENOSPC && world->scenario.small;
    world->refusals += full;
    return full;
}

uint64_t world_new_file(struct world *world, struct client *client, const char *kind,
                        uint32_t number)
{
    struct wire_attr attr;
    char name[24];
    (void)snprintf(name, sizeof name, "%s%u", kind, number);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    int result = client_mknod(client, &world_root, &place, S_IFREG | 0644, 0, &attr);
    if (result == 0)
        return attr.ino;
    if (result != -EIO && !world_is_full(world, result))
        world_fail(world, "mknod /%s: %s", name, error_name(result));
    return 0;
}

uint64_t world_new_volume(struct world *world, const char *name)
{
    struct wire_attr attr = {0};
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    int result = client_mknod(world->client, &world_root, &place, S_IFDIR | 0755, 0, &attr);
    if (result == 0)
        result = map_client_add_volume(
            world->map, &(struct map_volume){.root = attr.ino, .parent = attr.volume},
            env_now_ns() + VOLUME_MAX_NS);
    if (result == 0)
        result = client_set_volume(world->client, &world_root, attr.ino, true);
    if (result < 0)
        world_fail(world, "volume /%s: %s", name, error_name(result));
    return result < 0 ? 0 : attr.ino;
}

bool world_wait_whole(struct world *world)
{
    uint64_t begin_ns = env_now_ns();
    while (!world->failed && !cluster_is_whole(&world->cluster, world->map)) {
        if (env_now_ns() > begin_ns + WHOLE_MAX_NS) {
            world_fail(world, "not all copies are in sync %.0f s after the last damage ended",
                       (double)WHOLE_MAX_NS / 1e9);
            world_print_map(world);
            return false;
        }
        tend(world);
        fiber_sleep(TICK_NS);
    }
    world_tell(world, "whole after %.3f s", (double)(env_now_ns() - begin_ns) / 1e9);
    return !world->failed;
}

/* ---- clients ------------------------------------------------------------------------------ */

struct load_run {
    struct world_client *client;
    enum load_kind load;
};

void world_durable_dirs(struct world *world, const char *prefix, uint32_t count, uint64_t *ret_inos)
{
    char name[24];
    struct wire_attr attr = {0};
    int result = 0;
    for (uint32_t i = 0; i < count && result == 0; i++) {
        (void)snprintf(name, sizeof name, "%s%u", prefix, i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
        result = client_mknod(world->client, &world_root, &place, S_IFDIR | 0755, 0, &attr);
        ret_inos[i] = attr.ino;
        if (result == 0)
            result = client_sync_inode(world->client, attr.ino);
    }
    if (result == 0)
        result = client_sync_inode(world->client, CFS_ROOT_INO);
    if (result < 0)
        world_fail(world, "making and syncing /%s: %s", name, error_name(result));
}

static void load_fiber(void *arg)
{
    struct load_run *run = arg;
    struct world_client *client = run->client;
    struct world *world = client->world;
    while ((client->todo[run->load] > 0 || world->more) && !world->stop) {
        if (client->todo[run->load] == 0) {
            fiber_sleep(TICK_NS);
            continue;
        }
        fiber_sleep(world_between(world, 0, world->scenario.think_ns));
        if (client->todo[run->load] == 0) /* another program of the mount was faster */
            continue;
        client->todo[run->load]--;
        world->ops++;
        const struct stalls_op op = stalls_begin(world);
        loads[run->load]->step(client);
        stalls_end(world, &op, client->index, run->load, loads[run->load]->name);
    }
    client->running--;
}

static void client_fiber(void *arg)
{
    struct world_client *client = arg;
    struct map_client *mount_map;
    struct load_run runs[LOAD_KINDS];
    const struct client_options options = {.delegates =
                                               scenario_delegates(&client->world->scenario)};
    cluster_use_key(&client->world->cluster);
    client->client = cluster_client(&client->world->cluster, &client->map);
    if (client->world->scenario.loads >> LOAD_READERS)
        client->mount = cluster_client_as(&client->world->cluster, &options, &mount_map);
    if (pinner_is_in(client->world->scenario.seed))
        pinner_start(client->world->scenario.loads >> LOAD_READERS ? client->mount
                                                                   : client->client);
    if (client->kernel)
        kernel_mount(client->kernel, client->mount);
    for (uint32_t i = 0; i < LOAD_KINDS; i++) {
        if (!(client->world->scenario.loads & (1u << i)))
            continue;
        runs[i] = (struct load_run){client, i};
        for (uint32_t j = 0; j < (i == LOAD_MOUNTS ? PROGRAMS : 1); j++) {
            struct sim_node *node = i == LOAD_MOUNTS ? client->programs : client->host;
            client->running++;
            reactor_spawn(sim_node_reactor(node), loads[i]->name, load_fiber, &runs[i]);
        }
    }
    while (client->running > 0)
        fiber_sleep(TICK_NS);
}

void world_client_crash(struct world_client *client)
{
    sim_node_crash(client->host);
    if (client->programs)
        sim_node_crash(client->programs);
}

void world_client_start(struct world_client *client)
{
    client->running = 0;
    client->changing = false;
    client->lives++;
    memset(client->files, 0, sizeof client->files);
    reactor_spawn(sim_node_reactor(client->host), "client", client_fiber, client);
}

static bool clients_done(const struct world *world)
{
    for (uint32_t i = 0; i < world->scenario.clients; i++) {
        const struct world_client *client = &world->clients[i];
        if (client->running > 0)
            return false;
        for (uint32_t j = 0; j < LOAD_KINDS; j++) {
            if (client->todo[j] > 0)
                return false;
        }
    }
    return true;
}

/* ---- the run ------------------------------------------------------------------------------ */

/* After a blackout these know what must be there. */
static bool is_judged(const struct world *world, uint32_t load)
{
    return !world->scenario.blackouts || load == LOAD_DURABLE || load == LOAD_FILES ||
           load == LOAD_ENTRIES || load == LOAD_TIER;
}

static void each_load(struct world *world, bool finish)
{
    for (uint32_t i = 0; i < LOAD_KINDS && !world->failed; i++) {
        void (*fn)(struct world *world) = finish ? loads[i]->finish : loads[i]->setup;
        if (fn && (world->scenario.loads & (1u << i)) && (!finish || is_judged(world, i)))
            fn(world);
    }
}

void world_look(struct world *world)
{
    each_load(world, true);
}

static void wait_clients(struct world *world)
{
    uint64_t end_ns = env_now_ns() + WORK_MAX_NS;
    while (!world->failed && !clients_done(world)) {
        if (env_now_ns() > end_ns) {
            world_fail(world, "clients have not finished %.0f s after the last damage ended",
                       (double)WORK_MAX_NS / 1e9);
            return;
        }
        world_hold(world, TICK_NS);
    }
}

static uint64_t writes_of(const struct cluster *cluster)
{
    uint64_t writes = 0;
    for (uint32_t i = 0; i < cluster->node_count; i++)
        writes += sim_disk_writes(cluster->sim, cluster->members[i].disk);
    return writes;
}

static uint64_t writes_of_all(const struct world *world)
{
    return writes_of(&world->cluster) + (world->other ? writes_of(&world->other->cluster) : 0);
}

/* Until all that nodes do on their own account (delete, flush, tell each other) has been done. */
static bool wait_quiet(struct world *world)
{
    uint64_t end_ns = env_now_ns() + WHOLE_MAX_NS;
    uint64_t before, now = writes_of_all(world);
    cluster_set_misses(&world->cluster, 0); /* else fsck takes so long that nodes write again */
    do {
        before = now;
        world_hold(world, QUIET_NS);
        now = writes_of_all(world);
    } while (now != before && env_now_ns() < end_ns && !world->failed);
    if (now != before)
        world_fail(world, "nodes still write %.0f s after the last client",
                   (double)WHOLE_MAX_NS / 1e9);
    return !world->failed;
}

/* Only a scrub finds the bad cells that a damaged journal brings back. After a further restart it
 * begins a minute late. If time runs out, the check of the disks tells what is left. */
static void wait_scrubs(struct world *world)
{
    uint64_t end_ns = env_now_ns() + SCRUB_MAX_NS;
    while (!world->failed && cluster_owes_scrub(&world->cluster) && env_now_ns() < end_ns)
        world_hold(world, QUIET_NS);
}

static void director_fiber(void *arg)
{
    struct world *world = arg;
    cluster_use_key(&world->cluster);
    world->client = cluster_client(&world->cluster, &world->map);
    if (world_wait_whole(world)) {
        everything_await(world, EVERYTHING_IS_UP);
        each_load(world, false);
    }
    world->more = world->scenario.blackouts || world->scenario.upgrade;
    for (uint32_t i = 0; i < world->scenario.clients && !world->failed; i++)
        world_client_start(&world->clients[i]);
    if (!world->failed)
        atlas_run(world);
    world->more = false;
    wait_clients(world);
    everything_await(world, EVERYTHING_HAS_WORKED);
    if (!world->failed && world_wait_whole(world))
        world_look(world);
    if (!world->failed) {
        client_flush_all(world->client);
        world_hold(world, world->scenario.blackouts ? LOST_NS : SETTLE_NS);
        wait_scrubs(world);
        world->cluster.moves_may_wait = world->scenario.small;
        everything_await(world, EVERYTHING_HAS_RESTED);
        (void)(world_wait_whole(world) && wait_quiet(world)); /* a failure has been told */
    }
    world->done = true;
}

static bool has_failed(const struct world *world)
{
    return world->failed ||
           (world->other && (world->other->failed || everything_has_failed(world->everything)));
}

static bool is_done(const struct world *world)
{
    return world->done && (!world->other || world->other->done);
}

static bool is_over(void *context)
{
    const struct world *world = context;
    return is_done(world) || has_failed(world) || world->wants_node ||
           (world->other && world->other->wants_node);
}

static void add_node(struct world *world)
{
    /* Where there are packs, every second new node is for them. */
    const bool dense =
        world->scenario.loads >> LOAD_PACKS & 1 && world->cluster.node_count % 2 == 0;
    uint32_t index =
        dense ? cluster_add_dense(&world->cluster, UINT32_MAX) : cluster_add_node(&world->cluster);
    world_tell(world, "---- host %u joins", index + 1);
    world->wants_node = false;
}

static void run(struct world *world)
{
    uint64_t end_ns = world_now_ns(world) + RUN_MAX_NS;
    while (sim_run_until(world->cluster.sim, is_over, world, end_ns) && !is_done(world) &&
           !has_failed(world))
        add_node(world->wants_node ? world : world->other);
    if (!is_done(world) && !has_failed(world))
        world_fail(world, "the run has not ended within %.0f s", (double)RUN_MAX_NS / 1e9);
}

static struct sim_node *host_new(struct world *world, uint32_t net, uint32_t number)
{
    char ip[32];
    (void)snprintf(ip, sizeof ip, "10.0.%u.%u", 10 * world->cluster.site + net, number);
    struct sim_node *host = sim_node_new(world->cluster.sim, ip);
    sim_node_set_site(host, world->cluster.site);
    return host;
}

static void make_cluster(struct world *world)
{
    const struct scenario *scenario = &world->scenario;
    if (world->other)
        cluster_start_beside(&world->cluster, world->other->cluster.sim, 1, scenario->nodes,
                             scenario->copies, scenario->upgrade);
    else if (scenario->upgrade)
        cluster_start_previous(&world->cluster, scenario->seed, scenario->nodes, scenario->copies,
                               scenario->small ? SMALL_BYTES : 0);
    else if (scenario->small)
        cluster_start_sized(&world->cluster, scenario->seed, scenario->nodes, scenario->copies,
                            SMALL_BYTES);
    else
        cluster_start(&world->cluster, scenario->seed, scenario->nodes, scenario->copies);
    /* For room; or with everything for their writers, so that damage meets them. */
    world->cluster.moves_may_wait = scenario->small || scenario->everything;
    if (scenario->loads & 1u << LOAD_SPLIT)
        cluster_set_split_rules(&world->cluster, &world_split_rules);
}

/* first: NULL, or the world beside which it is the second site. */
static struct world *make(const struct scenario *scenario, struct world *first, bool trace)
{
    struct world *world = calloc(1, sizeof *world);
    world->scenario = *scenario;
    world->trace = trace;
    world->other = first;
    world->upgrade.stage = scenario->is_direct ? UPGRADE_FORTH : UPGRADE_TRY;
    random_init(&world->random, hash_u64(scenario->seed + 1));
    if (!first)
        log_set_sink(log_line, world);
    make_cluster(world);
    if (scenario->everything)
        world->store = object_sim_new(world->cluster.sim, first ? "second" : "first");
    world->director = host_new(world, 2, 1);
    for (uint32_t i = 0; i < scenario->clients; i++) {
        struct world_client *client = &world->clients[i];
        *client = (struct world_client){.world = world, .index = i};
        client->host = host_new(world, 3, i + 1);
        reactor_play_previous(sim_node_reactor(client->host), scenario->upgrade && i % 2 == 0);
        for (uint32_t j = 0; j < LOAD_KINDS && !scenario->upgrade; j++) /* it gives them in parts */
            client->todo[j] = scenario->loads & (1u << j) ? scenario->ops : 0;
    }
    for (uint32_t i = 0; i < scenario->clients && (scenario->loads & (1u << LOAD_MOUNTS)); i++) {
        struct world_client *client = &world->clients[i];
        client->programs = host_new(world, 4, i + 1);
        client->kernel = kernel_new(client->programs, client->host);
    }
    return world;
}

/* The tier and the packer work by the clock. They must not write while fsck reads the disks. */
static void stand_still(struct world *world)
{
    for (uint32_t i = 0; i < world->cluster.node_count; i++) {
        if (sim_node_up(world->cluster.members[i].sim_node))
            sim_pause(world->cluster.members[i].sim_node, true);
    }
}

static void judge(struct world *world, struct world_result *result)
{
    struct fsck_counts counts = {0};
    for (uint32_t i = 0; i < LOAD_KINDS; i++) {
        if (loads[i]->check && (world->scenario.loads & (1u << i)) && is_judged(world, i))
            result->undecided += loads[i]->check(world);
    }
    uint32_t wrong = has_failed(world) ? 0 : cluster_fsck(&world->cluster, true, &counts);
    if (wrong)
        world_fail(world, "the disks have %u faults", wrong);
    result->ops += world->ops;
    result->longest_ns = MAX(result->longest_ns, world->stalls.longest_ns);
    result->reach.faults |= world->faults;
}

/* After the simulator: messages end with it that lie in memory of the kernels. */
static void world_free(struct world *world)
{
    names_fini(&world->names);
    files_fini(&world->files);
    free(world->appends.list);
    for (uint32_t i = 0; i < LOAD_KINDS; i++)
        free(world->own[i]);
    for (uint32_t i = 0; i < world->scenario.clients; i++) {
        if (world->clients[i].kernel)
            kernel_free(world->clients[i].kernel);
    }
    free(world);
}

void world_run(const struct scenario *scenario, bool trace, struct world_result *ret_result)
{
    struct world_result result = {0};
    log_set_level(trace ? LOG_DEBUG : LOG_ERROR);
    struct world *world = make(scenario, NULL, trace), *worlds[2] = {world};
    const uint32_t count = scenario->everything ? 2 : 1;
    if (scenario->everything) {
        struct scenario second;
        scenario_make_second(scenario, &second);
        worlds[1] = world->other = make(&second, world, trace);
        everything_start(world, world->other);
    }
    for (uint32_t i = 0; i < count; i++)
        reactor_spawn(sim_node_reactor(worlds[i]->director), "director", director_fiber, worlds[i]);
    run(world);
    for (uint32_t i = 0; i < count; i++)
        stand_still(worlds[i]);
    for (uint32_t i = 0; i < count; i++)
        judge(worlds[i], &result);
    result.failed = has_failed(world);
    result.hash = sim_trace_hash(world->cluster.sim);
    result.virtual_ns = world_now_ns(world) - NS_PER_S;
    result.reach.features = scenario->everything ? everything_features(world->everything) : 0;
    for (uint32_t i = 0; i < count && scenario->everything; i++)
        object_sim_free(worlds[i]->store);
    cluster_free(&world->cluster);
    free(world->everything);
    for (uint32_t i = 0; i < count; i++)
        world_free(worlds[i]);
    *ret_result = result;
}
