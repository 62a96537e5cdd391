/* SPDX-License-Identifier: MIT */
/* The cluster's wall clock: one server with a wrong clock gives no file a wrong time.
 *
 * Each heartbeat carries the sender's wall clock. The leader takes the median over the hosts, one
 * vote each, and answers with the time by that median. A node keeps that time together with its
 * monotonic clock, which nobody sets. It uses this time if its own wall clock differs from it by
 * more than CLOCK_OFF_NS. Otherwise it uses its own clock, because the travel time of messages
 * would only add noise to a clock that is right.
 *
 * With two hosts nobody can tell which one is wrong. Each uses its own clock, and status names the
 * one that differs from the leader's.
 *
 * An answer that took longer than CLOCK_TRIP_NS is not used, because it says too little about the
 * time. A new leader has compared no clocks yet, so nodes use what they know for CLOCK_KEPT_NS. */
#include "map/clock.h"

#include <stdlib.h>

#include "base/plant.h"
#include "map/server_internal.h"

#define CLOCK_OFF_NS                                                                               \
    (250 * (int64_t)NS_PER_MS) /* so two clocks that count differ by half a second (net/stamp.c) */
#define CLOCK_TRIP_NS  (250 * NS_PER_MS)
#define CLOCK_KEPT_NS  (60 * NS_PER_S)
#define CLOCK_FRESH_NS (5 * NS_PER_S) /* a host that was not heard for so long has no vote */
enum { CLOCKS_MIN = 3 };              /* so many can outvote a wrong one */

/* ---- a node ---------------------------------------------------------------------------------- */

void cluster_clock_note(struct cluster_clock *clock, const struct wire_node_beat_rep *reply,
                        uint64_t sent_ns)
{
    uint64_t now_ns = env_now_ns(), trip_ns = now_ns - sent_ns;
    bool knows_less = reply->clocks < MIN(clock->clocks, (uint32_t)CLOCKS_MIN);
    if (trip_ns > CLOCK_TRIP_NS || (knows_less && now_ns - clock->at_ns < CLOCK_KEPT_NS))
        return;
    *clock = (struct cluster_clock){reply->wall_ns + trip_ns / 2, now_ns, reply->clocks};
}

/* By the others' clocks, now. */
static uint64_t others_ns(const struct cluster_clock *clock)
{
    return clock->wall_ns + (env_now_ns() - clock->at_ns);
}

int64_t cluster_clock_ahead_ns(const struct cluster_clock *clock)
{
    if (clock->clocks < 2)
        return 0;
    int64_t ahead_ns = (int64_t)(env_wall_ns() - others_ns(clock));
    return ahead_ns > CLOCK_OFF_NS || ahead_ns < -CLOCK_OFF_NS ? ahead_ns : 0;
}

uint64_t cluster_clock_wall_ns(const struct cluster_clock *clock)
{
    if (clock->clocks < CLOCKS_MIN || PLANT(MAP_CLOCK_BELIEVED))
        return env_wall_ns();
    return cluster_clock_ahead_ns(clock) ? others_ns(clock) : env_wall_ns();
}

/* ---- the leader ------------------------------------------------------------------------------ */

static int compare(const void *a, const void *b)
{
    int64_t first = *(const int64_t *)a, second = *(const int64_t *)b;
    return (first > second) - (first < second);
}

int64_t cluster_clock_median_ns(struct map_server *server, uint32_t *ret_clocks)
{
    struct clock_vote *vote = &server->clock_vote;
    uint64_t now_ns = env_now_ns();
    if (vote->clocks >= CLOCKS_MIN && now_ns - vote->counted_ns < MAP_BEAT_INTERVAL_NS) {
        *ret_clocks = vote->clocks;
        return vote->median_ns;
    }
    int64_t ahead_ns[MAP_NODES_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < server->view->header->node_count; i++) {
        const struct map_node *node = &server->view->nodes[i];
        const struct contact *contact = server->contacts[node->id];
        if (node->target == 0 && contact && contact->beat_ns != 0 &&
            contact->beat_ns + CLOCK_FRESH_NS > now_ns)
            ahead_ns[count++] = contact->clock_ahead_ns;
    }
    qsort(ahead_ns, count, sizeof ahead_ns[0], compare);
    *vote = (struct clock_vote){
        .median_ns = count >= CLOCKS_MIN ? ahead_ns[(count - 1) / 2] : 0,
        .counted_ns = now_ns,
        .clocks = count,
    };
    *ret_clocks = count;
    return vote->median_ns;
}
