/* SPDX-License-Identifier: MIT */
/* Two sites, programs on both (pair_users.c, which also judges), and a bad line.
 *
 * The line is slow, cut, one-way or flapping, nodes die or stand still, and sites lose power. One
 * seed in three loses a site for good, and fills a new one. At the end the feeds must be empty.
 *
 * SITES_HOURS in the environment: the longest cut lasts so long. */
#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "map/admin.h"
#include "pair_users.h"

enum { EPISODES = 10 };

struct run {
    struct pair pair;
    struct pair_users users;
};

/* ---- damage ---------------------------------------------------------------------------------- */

static may_yield void await_whole(struct run *run, struct pair_site *site)
{
    do
        pair_hold(&run->pair, 500 * NS_PER_MS);
    while (!cluster_is_whole(site->cluster, client_map(site->mounts[0])));
}

static may_yield void stand_still(struct run *run, struct pair_site *site, uint64_t duration_ns)
{
    const uint32_t first = map_client_view(client_map(site->mounts[0]))->groups[0].primary;
    const uint32_t index =
        first && pair_below(&run->pair, 2) ? first - 1 : pair_below(&run->pair, PAIR_NODES);
    sim_pause(site->cluster->members[index].sim_node, true);
    fiber_sleep(duration_ns);
    sim_pause(site->cluster->members[index].sim_node, false);
}

static may_yield void episode(struct run *run)
{
    struct pair *pair = &run->pair;
    const uint32_t which = pair_below(&run->pair, 2), kind = pair_below(&run->pair, 10);
    struct pair_site *site = pair->sites[which];
    const uint64_t duration_ns = (200 + pair_below(&run->pair, 8000)) * NS_PER_MS;
    log_debug("episode", "kind=%u site=%u", kind, which);
    pair_harm_line(pair, MIN(kind, (uint32_t)PAIR_LINE_WELL), which);
    if (kind == 5)
        cluster_crash(site->cluster, pair_below(&run->pair, PAIR_NODES));
    if (kind == 6)
        cluster_power_off(site->cluster, pair_below(&run->pair, PAIR_NODES));
    if (kind == 7) /* it goes on as if it still had the line */
        stand_still(run, site, duration_ns);
    site->blackouts += kind >= 8;
    for (uint32_t i = 0; kind >= 8 && i < PAIR_NODES; i++)
        cluster_power_off(site->cluster, i);
    fiber_sleep(kind >= 5 ? duration_ns / 4 : 0);
    pair_hold(pair, kind < 4 ? duration_ns : 0);
    pair_cut_both(&run->pair, false);
    await_whole(run, site);
    site->blackouts += kind >= 8;
    pair_hold(pair, pair_below(&run->pair, 3000) * NS_PER_MS);
}

/* Programs work for a while in each hour. */
static may_yield void long_cut(struct run *run)
{
    const char *hours = getenv("SITES_HOURS");
    pair_cut_both(&run->pair, true);
    for (uint32_t i = 0; hours && i < strtoul(hours, NULL, 10); i++) {
        pair_hold(&run->pair, 3 * NS_PER_S);
        run->users.rests = true;
        pair_hold(&run->pair, 3597 * NS_PER_S);
        run->users.rests = false;
    }
    pair_hold(&run->pair, 20 * NS_PER_S);
    pair_cut_both(&run->pair, false);
}

/* ---- the run --------------------------------------------------------------------------------- */

/* What only that site had is lost with it. */
static may_yield void replace_site(struct run *run, uint32_t lost)
{
    struct pair *pair = &run->pair;
    pair_users_stop(&run->users);
    pair->sites[lost]->is_left_alone = true;
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        cluster_power_off(pair->sites[lost]->cluster, i);
    for (uint32_t i = 0; i < run->users.record_count; i++)
        run->users.records[i].excused = true; /* also losers that it has kept */
    pair->sites[lost] = &pair->all[2];
    pair_users_start(&run->users, 1 - lost);
    PAIR_CHECK(pair, site_set_state(pair->sites[1 - lost]->mounts[0], MAP_SITE_ALONE,
                                    env_now_ns() + 60 * NS_PER_S));
    pair_hold(pair, 2 * NS_PER_S);
    pair_join(pair, 1 - lost);
    for (uint32_t i = 0; i < EPISODES / 3; i++)
        episode(run);
    pair_users_stop(&run->users);
}

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    struct pair *pair = &run->pair;
    pair_connect(pair);
    pair_users_prepare(&run->users, 0);
    if (pair->seed % 7 == 1)
        PAIR_CHECK(pair,
                   map_client_set_volume(client_map(pair->sites[pair->seed % 2]->mounts[0]), 0,
                                         MAP_VOLUME_TRASH, 20, env_now_ns() + 60 * NS_PER_S));
    pair_users_start(&run->users, 0);
    pair_hold(pair, 3 * NS_PER_S);
    pair_join(pair, 0);
    for (uint32_t i = 0; i < EPISODES && !pair->failed; i++) {
        if (i == EPISODES / 2)
            long_cut(run);
        episode(run);
    }
    if (pair->site_count > 2)
        replace_site(run, run->users.writers == 1 ? 1 : pair_below(&run->pair, 2));
    pair_users_stop(&run->users);
    pair_harm_line(pair, PAIR_LINE_WELL, 0);
    pair_settle(pair);
    if (!pair->failed)
        pair_users_judge(&run->users);
    if (getenv("SITES_TELL"))
        printf("seed %llu: %u records, %u judged, %u reports, %u published, %.0f s\n",
               (unsigned long long)pair->seed, run->users.record_count, run->users.judged,
               run->users.reports, run->users.published, (double)sim_now_ns(pair->sim) / 1e9);
    pair_hold(pair, 35 * NS_PER_S); /* orphans go, and data that a loss of power has brought back */
    pair->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static struct run run;
    (void)asked;
    run = (struct run){
        .users = {.pair = &run.pair, .writers = seed % 5 == 0 ? 1 : 2, .bursts = seed % 2 == 0}};
    return pair_run(&run.pair, seed, seed % 3 == 0 ? 3 : 2, run_fiber);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 6, run_seed);
}
