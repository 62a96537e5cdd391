/* SPDX-License-Identifier: MIT */
/* All features at once (--everything).
 *
 * Problem. Each feature has a simulation of its own. What goes wrong only where two of them meet is
 * found by none of these.
 *
 * Picture. Each of two sites is a world (world.c), with its own clients, bucket, upgrade and
 * damage. The first one has the loads that judge their answers. The second one has those that
 * change settings, and make and remove files. All that they make travels to the other site, and is
 * packed, uploaded and evicted there, too. On one more host, an *operator* joins the sites and
 * harms the line. Beside it, programs change one tree from both sites (pair_users.c), and take
 * snapshots.
 *
 *     a world    up | loads and damage      | last look, rest |                   | quiet, fsck
 *     operator      | join, harm the line   | empty feeds     | empty feeds, judge|
 *
 * The site that joins must be empty, so its world waits for that. The other one is at work.
 *
 * Judge. The loads of both worlds, after the other site's last change has come. The judge of
 * pair_users.c, which also compares the whole trees. A snapshot reads the same as when it was new.
 * The disks of both sites are checked. reach.h says what must have happened.
 *
 * Limits. Damage in one site stays within what that site can survive, so no site is lost
 * (sites_test.c does that). Nothing is restored from a backup (backup_test.c). No disk is full. */
#include "everything.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client_volume.h"
#include "kernel.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "pair_users.h"
#include "world.h"

enum { SHOTS = 2 }; /* that a site keeps */
#define TICK_NS      (100 * NS_PER_MS)
#define WATCH_NS     (500 * NS_PER_MS)
#define JOIN_MAX_NS  (8 * NS_PER_S) /* after the inviter has begun its work */
#define HARM_MAX_NS  (6 * NS_PER_S)
#define WORK_MAX_NS  (5 * NS_PER_S)
#define REST_MAX_NS  (16 * NS_PER_S)
#define ADMIN_NS     (60 * NS_PER_S)
#define SHOTS_MAX_NS (40 * NS_PER_S) /* between two */

struct shot {
    uint32_t number; /* part of its name */
    const char *volume;
    const char *dir; /* in it, which is read */
    char *text;      /* NULL: there is no snapshot */
};

struct side {
    struct everything *everything;
    struct world *world;
    enum everything_stage reached;
    enum everything_stage passed; /* the last one that it may leave */
    struct shot shots[SHOTS];
    uint32_t last_shot;
    uint32_t features;
};

struct everything {
    struct pair pair;
    struct pair_users users;
    struct side sides[2];
    uint32_t inviter;
    uint32_t fibers;
    bool stops;
};

bool everything_has_failed(const struct everything *everything)
{
    return everything->pair.failed;
}

/* ---- stages ---------------------------------------------------------------------------------- */

void everything_await(struct world *world, enum everything_stage stage)
{
    if (!world->everything)
        return;
    struct side *side = &world->everything->sides[world->cluster.site];
    side->reached = stage;
    while (side->passed < stage && !world->failed)
        world_hold(world, TICK_NS);
}

static bool have_reached(const struct everything *everything, enum everything_stage stage)
{
    return everything->sides[0].reached >= stage && everything->sides[1].reached >= stage;
}

static may_yield void await_both(struct everything *everything, enum everything_stage stage)
{
    while (!have_reached(everything, stage))
        fiber_sleep(TICK_NS);
}

static void pass_both(struct everything *everything, enum everything_stage stage)
{
    everything->sides[0].passed = everything->sides[1].passed = stage;
}

void everything_blackout(struct world *world, bool on)
{
    if (!world->everything)
        return;
    uint32_t *count = &world->everything->pair.sites[world->cluster.site]->blackouts;
    *count += on || *count % 2; /* odd while one lasts */
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static struct client *mount_of(const struct side *side)
{
    struct pair *pair = &side->everything->pair;
    return pair->sites[side->world->cluster.site]->mounts[pair_below(pair, PAIR_MOUNTS)];
}

static may_yield int shot_call(struct side *side, const struct shot *shot, bool take)
{
    struct client *client = mount_of(side);
    struct wire_attr attr = {0};
    uint32_t silent;
    char name[16];
    const int bytes = snprintf(name, sizeof name, "all%u", shot->number);
    int result = client_walk(client, &pair_root, shot->volume, true, &attr);
    const struct client_place place = {attr.ino, slice_of(name, (size_t)bytes)};
    if (result == 0)
        result = client_snapshot(client, &pair_root, &place, take, &silent);
    world_tell(side->world, "snapshot %s of %s is %s: %d", name, shot->volume,
               take ? "taken" : "removed", result);
    return result;
}

/* free(3) it. NULL: the pair has failed. */
static may_yield char *shot_read(struct side *side, const struct shot *shot)
{
    struct pair *pair = &side->everything->pair;
    struct client *client = mount_of(side);
    struct wire_attr attr;
    char path[64];
    (void)snprintf(path, sizeof path, "%s/.snapshots/all%u%s", shot->volume, shot->number,
                   shot->dir);
    const int result = client_walk(client, &pair_root, path, true, &attr);
    if (result == -ENOENT && *shot->dir && !shot->text)
        return NULL; /* the directory had not come from the other site yet */
    return pair_check(pair, result, path) ? pair_describe(pair, client, attr.ino) : NULL;
}

static may_yield void shot_take(struct side *side, struct shot *shot)
{
    struct pair *pair = &side->everything->pair;
    const bool is_root = pair_below(pair, 3) > 0;
    *shot = (struct shot){++side->last_shot, is_root ? "/" : "/files", is_root ? "/t" : "", NULL};
    const int result = shot_call(side, shot, true);
    if (result == 0)
        shot->text = shot_read(side, shot);
    else if (result != -EAGAIN && (is_root || (result != -ENOENT && result != -EINVAL)))
        pair_check(pair, result, "a snapshot"); /* else that volume is not there yet */
}

static may_yield void shot_judge(struct side *side, struct shot *shot)
{
    char *text = shot->text ? shot_read(side, shot) : NULL;
    if (text) {
        pair_expect_same(&side->everything->pair, shot->text, text, "a snapshot has changed");
        side->features |= (*text != 0) << REACH_SNAPSHOTS;
    }
    free(text);
    free(shot->text);
    shot->text = NULL;
}

static may_yield void shots_fiber(void *arg)
{
    struct side *side = arg;
    struct everything *everything = side->everything;
    struct pair *pair = &everything->pair;
    while (!everything->stops) {
        struct shot *shot = &side->shots[pair_below(pair, SHOTS)];
        if (shot->text) {
            shot_judge(side, shot);
            const int result = shot_call(side, shot, false);
            if (result != -ENOENT) /* a repetition finds it gone */
                pair_check(pair, result, "the removal of a snapshot");
        }
        shot_take(side, shot);
        const uint64_t end_ns = env_now_ns() + random_below(&pair->random, SHOTS_MAX_NS);
        while (!everything->stops && env_now_ns() < end_ns)
            fiber_sleep(TICK_NS);
    }
    everything->fibers--;
}

/* ---- what was at work ------------------------------------------------------------------------ */

static uint32_t features_of_node(const struct node *node)
{
    struct data_packs packs;
    struct wire_status_tier tier;
    data_service_packs(node->data, &packs);
    data_service_tier(node->data, &tier);
    backup_status(node->backup, &tier);
    return (packs.packs > 0) << REACH_PACKS | (tier.blob_bytes > 0) << REACH_BLOBS |
           (tier.evicted_bytes > 0) << REACH_EVICTED | (tier.backup_age_ms > 0) << REACH_BACKUPS |
           (site_stats(node->site)->merged > 0) << REACH_MERGED;
}

static uint32_t level_of(const struct world *world)
{
    return map_client_view(world->map)->header->level;
}

/* Servers count in memory, and die. So somebody looks all the time. */
static may_yield void watch_fiber(void *arg)
{
    struct side *side = arg;
    const struct world *world = side->world;
    const bool was_old = level_of(world) < FORMAT_LEVEL_NEWEST;
    while (!side->everything->pair.done) {
        for (uint32_t i = 0; i < world->cluster.node_count; i++) {
            const struct cluster_member *member = &world->cluster.members[i];
            if (member->node && member->done && member->result == 0 && !member->fenced)
                side->features |= features_of_node(member->node);
        }
        for (uint32_t i = 0; i < world->scenario.clients && world->clients[i].kernel; i++)
            side->features |= (kernel_forgets(world->clients[i].kernel) > 0) << REACH_RECALLS;
        side->features |= (was_old && level_of(world) == FORMAT_LEVEL_NEWEST) << REACH_FINALIZED;
        fiber_sleep(WATCH_NS);
    }
}

uint32_t everything_features(const struct everything *everything)
{
    const uint32_t either = 1u << REACH_RECALLS | 1u << REACH_FINALIZED | 1u << REACH_BACKUPS;
    const uint32_t first = everything->sides[0].features, second = everything->sides[1].features;
    return (first & second) | ((first | second) & either) |
           (everything->users.delegated > 0) << REACH_DELEGATED |
           (everything->users.judged > 0) << REACH_RECORDS |
           (everything->users.reports > 0) << REACH_CONFLICTS;
}

/* ---- the operator ---------------------------------------------------------------------------- */

static may_yield void join(struct everything *everything)
{
    struct pair *pair = &everything->pair;
    const uint32_t inviter = everything->inviter = pair_below(pair, 3) == 0;
    pair_users_prepare(&everything->users, inviter);
    pair_users_start(&everything->users, 0);
    everything->sides[inviter].passed = EVERYTHING_IS_UP;
    fiber_sleep(random_below(&pair->random, JOIN_MAX_NS));
    pair->clocks_jump = everything->sides[inviter].world->scenario.faults & 1u << FAULT_CLOCK;
    pair_join(pair, inviter);
    world_tell(everything->sides[inviter].world, "---- the other site has joined");
    pass_both(everything, EVERYTHING_IS_UP);
}

/* As claudefs site set --addresses, when all nodes have left that the joining site knows. */
static may_yield void mend_addresses(struct everything *everything)
{
    struct pair *pair = &everything->pair;
    const struct cluster *called = pair->sites[everything->inviter]->cluster;
    struct map_client *map = client_map(pair->sites[1 - everything->inviter]->mounts[0]);
    struct map_site_settings settings = map_client_view(map)->site->settings;
    struct net_addr addr;
    uint32_t first = 0;
    while (called->members[first].removed)
        first++;
    if (first < PAIR_NODES)
        return;
    map_node_addr(&called->map_nodes[first], &addr);
    memcpy(settings.addrs[0].ip, addr.ip, sizeof addr.ip);
    PAIR_CHECK(pair, map_client_set_site(map, &settings, NULL, env_now_ns() + ADMIN_NS));
}

static may_yield void harm_line(struct everything *everything)
{
    struct pair *pair = &everything->pair;
    const enum pair_line how = pair_below(pair, PAIR_LINE_WELL + 1);
    fiber_sleep(random_below(&pair->random, HARM_MAX_NS));
    world_tell(everything->sides[0].world, "---- harm %u to the line begins", how);
    pair_harm_line(pair, how, pair_below(pair, 2));
    fiber_sleep(how == PAIR_LINE_FLAPS ? 0 : random_below(&pair->random, HARM_MAX_NS));
    pair_cut_both(pair, false);
    pair_harm_line(pair, PAIR_LINE_WELL, 0);
    world_tell(everything->sides[0].world, "---- the line is well");
}

/* Programs that never rest would cost most of the CPU, and little would come into packs. */
static may_yield void pace_fiber(void *arg)
{
    struct everything *everything = arg;
    while (!everything->stops) {
        fiber_sleep(NS_PER_S + random_below(&everything->pair.random, WORK_MAX_NS));
        everything->users.rests = true;
        fiber_sleep(random_below(&everything->pair.random, REST_MAX_NS));
        everything->users.rests = false;
    }
}

static may_yield void operator_fiber(void *arg)
{
    struct everything *everything = arg;
    struct pair *pair = &everything->pair;
    pair_connect(pair);
    await_both(everything, EVERYTHING_IS_UP);
    join(everything);
    fiber_spawn("pace", pace_fiber, everything);
    for (uint32_t i = 0; i < 2; i++) {
        everything->fibers++;
        fiber_spawn("snapshots", shots_fiber, &everything->sides[i]);
        fiber_spawn("watch", watch_fiber, &everything->sides[i]);
    }
    while (!have_reached(everything, EVERYTHING_HAS_WORKED))
        harm_line(everything);
    everything->stops = true;
    pair_users_stop(&everything->users);
    while (everything->fibers > 0)
        fiber_sleep(TICK_NS);
    mend_addresses(everything);
    pair_settle(pair);
    pass_both(everything, EVERYTHING_HAS_WORKED);
    await_both(everything, EVERYTHING_HAS_RESTED);
    pair_settle(pair);
    world_tell(everything->sides[0].world, "---- the sites are judged");
    pair_users_judge(&everything->users);
    for (uint32_t i = 0; i < 2 * SHOTS; i++)
        shot_judge(&everything->sides[i % 2], &everything->sides[i % 2].shots[i / 2]);
    pair->done = true;
    pass_both(everything, EVERYTHING_HAS_RESTED);
}

void everything_start(struct world *first, struct world *second)
{
    struct everything *everything = calloc(1, sizeof *everything);
    struct world *const worlds[] = {first, second};
    struct pair *pair = &everything->pair;
    pair->seed = first->scenario.seed;
    pair->sim = first->cluster.sim;
    pair->site_count = 2;
    pair->unread = "/stranger/"; /* he writes objects and tells no inode, so nothing travels */
    random_init(&pair->random, hash_u64(pair->seed + 2));
    for (uint32_t i = 0; i < 2; i++) {
        worlds[i]->everything = everything;
        everything->sides[i] = (struct side){.everything = everything, .world = worlds[i]};
        pair->all[i] = (struct pair_site){.cluster = &worlds[i]->cluster, .is_left_alone = true};
        pair->sites[i] = &pair->all[i];
    }
    everything->users.pair = pair;
    everything->users.writers = pair_below(pair, 8) ? 2 : 1;
    everything->users.bursts = pair_below(pair, 2);
    pair_make_host(pair);
    reactor_spawn(sim_node_reactor(pair->host), "operator", operator_fiber, everything);
}
