/* SPDX-License-Identifier: MIT */
#include "map/plan.h"

#include "base/mem.h"
#include "base/plant.h"
#include "map/plan_internal.h"

/* Where replicas should be, and the next steps to get there.
 *
 * Problem. Nodes are added, drained, lost, and come back empty. Each group should have its copies
 * on nodes that stay, in different failure domains. Every node should have its share of the groups,
 * by its size. On the way there, as little as possible is copied, no copy is given up before its
 * successor is complete, and users should not notice the copying.
 *
 * Picture. Every plan starts from the present map, and nothing is remembered between two plans. So
 * the work survives the death of the leader and every fault on the way:
 *
 *     fewer than copies stay        --MOVE add b-->   b JOINING  --its primary's word-->  b IN_SYNC
 *     more than copies are IN_SYNC  --MOVE drop a-->  a's replica is deleted by its node
 *     a is to go, and is primary    --LEAD-->         another IN_SYNC member leads
 *
 * So a move is "one member more", and then "one member less". Which member goes is decided anew
 * when the time has come: the one on a node that is being drained, else the one whose node is most
 * above its share. The first in the list was chosen when the move began, and stays the choice
 * unless another one has become much better.
 *
 * Invariants.
 *  P1 A plan holds one change per group at most, made for the epoch that the facts' map shows.
 *  P2 Groups with the fewest copies get members first, and groups that have all copies last.
 *  P3 A move for balance is made only if it brings the loads of both nodes closer to their shares.
 *     Each such move lowers the sum of squared differences, so balancing ends.
 *  P4 A node takes PLAN_MOVES_PER_NODE replicas at a time, or PLAN_REPAIRS_PER_NODE if copies are
 *     missing. Nothing is moved for balance while missing copies can be made.
 *  P5 Copies are on different hosts. Only while a replica moves between two targets of one host,
 *     that host has two copies, and one of them is the next to go.
 *  P6 As many devices as possible take part in making missing copies. Receivers: a node gets its
 *     second replica of a kind only when all others that may take one have their first, and nodes
 *     that get none of the other kind come first. Sources: the primary is the source, so of the
 *     members in sync one is made primary that has no more copies to make than another, give or
 *     take a quarter (plan_source.c). The receivers do not depend on the primaries, so the next
 *     plan finds no primaries to change.
 *  P7 Dense devices hold groups only where there are no fast ones (placement.c). Groups leave all
 *     others, as if these were drained.
 *  P8 While the operator has paused a rebuild or a rebalance, no group gets a member for it
 *     (group/job.c). Moves that have begun are completed.
 *
 * Minimal movement. A new node gets replicas until it has its share, less a sixteenth, and no other
 * node gets any. Rendezvous hashing chooses the groups: those that hash best to the new node.
 *
 * Loads. A replica counts by its bytes, compared with the mean of all groups of its kind. Hashing
 * gives groups of one class (map_class) equally much. But one class may have more than another, and
 * volumes change. Some bytes are added to each group, so that empty ones count, too: they may fill,
 * and somebody has to lead them. Sizes are rounded, and looked at every ten minutes, so that small
 * changes move nothing. While a cluster is nearly empty, all groups weigh the same.
 *
 * Time. The leader makes a plan after every change of the map, so nothing may look at all pairs of
 * groups and nodes. A plan passes over the groups a few times, and over the nodes a few times for
 * each of its changes. Balancing has a bound of its own (plan_balance.c).
 *
 * Not here: when to look (controller.c), whether a step is safe (machine_group.c). */

enum {
    ADDED_MIB = 64,   /* to each group */
    WEIGHT_STEPS = 8, /* sizes are rounded to eighths of the mean */
    WEIGHT_MOST = 64,
};

static bool list_has(const struct map_ids *list, uint32_t *cursor, uint32_t node)
{
    while (*cursor < list->count && list->ids[*cursor] < node)
        (*cursor)++;
    return *cursor < list->count && list->ids[*cursor] == node;
}

/* ---- looking -------------------------------------------------------------------------------- */

static void look_at_domain(struct planner *planner, const struct map_node *node, uint32_t at)
{
    bool known = planner->domain_count == ARRAY_COUNT(planner->domains);
    for (uint32_t i = 0; i < planner->domain_count && !known; i++)
        known = placement_same_domain(&planner->places[planner->domains[i]].nodes[0],
                                      &planner->places[at].nodes[0]);
    if (!known && planner->places[at].taker)
        planner->domains[planner->domain_count++] = at;
    planner->domains_shared |= node->rack[0] != 0 || node->target > 0;
}

/* Find out who is there, and how much of the groups each is to have: 0, if none. */
static void look_who_stays(struct planner *planner, uint64_t *weights)
{
    uint32_t sure = 0;
    uint32_t lost = 0;
    for (uint32_t i = 0; i < planner->view->header->node_count; i++) {
        const struct map_node *node = &planner->view->nodes[i];
        struct plan_place *place = &planner->places[i];
        planner->indexes[node->id] = (uint16_t)i;
        bool is_lost = list_has(&planner->facts->lost, &lost, node->id);
        place->up = list_has(&planner->facts->sure, &sure, node->id) && node->state == MAP_NODE_UP;
        place->absent = node->state != MAP_NODE_UP && (is_lost || node->intent == MAP_NODE_REMOVE);
        bool stays = node->intent == MAP_NODE_KEEP && node->state != MAP_NODE_NEW && !place->absent;
        weights[i] = stays ? MAX(node->size_bytes / GIB, 1ull) : 0;
    }
    placement_prefer_fast(planner->view->nodes, planner->view->header->node_count,
                          map_view_copies_most(planner->view), weights);
}

static void look_at_nodes(struct planner *planner)
{
    uint64_t weights[MAP_NODES_MAX];
    look_who_stays(planner, weights);
    for (uint32_t i = 0; i < planner->view->header->node_count; i++) {
        const struct map_node *node = &planner->view->nodes[i];
        struct plan_place *place = &planner->places[i];
        place->stays = weights[i] > 0; /* P7 */
        place->taker = place->stays && place->up;
        place->weight = weights[i];
        place->host = node->host;
        planner->host_weights[node->host] += place->stays ? place->weight : 0;
        for (uint32_t kind = 0; kind < PLAN_KINDS; kind++)
            placement_node_init(&place->nodes[kind], node, place->taker ? place->weight : 0);
        look_at_domain(planner, node, i);
    }
}

/* Divide a host's share among its targets that stay. */
static void share_fix(struct planner *planner, uint32_t kind, uint32_t host, uint64_t share)
{
    for (uint32_t i = 0; i < planner->view->header->node_count; i++) {
        struct plan_place *place = &planner->places[i];
        if (place->stays && place->host == host)
            place->share[kind] = (int64_t)(share * place->weight / planner->host_weights[host]);
    }
}

/* Give every node that stays its share, by weight. A host can use no more than one replica of each
 * group: most. */
static void share_out(struct planner *planner, uint32_t kind, uint64_t most)
{
    uint32_t count = planner->view->header->node_count;
    uint64_t left = planner->wanted[kind];
    uint64_t weights = 0;
    for (uint32_t i = 0; i < count; i++)
        weights += planner->places[i].stays ? planner->places[i].weight : 0;
    for (bool again = true; again && weights > 0;) {
        again = false;
        for (uint32_t i = 0; i < count; i++) {
            struct plan_place *place = &planner->places[i];
            uint64_t of_host = planner->host_weights[place->host];
            if (!place->stays || place->share[kind] != 0 || left * of_host / weights < most)
                continue;
            share_fix(planner, kind, place->host, most);
            left -= MIN(left, most); /* it can have no more: the others share the rest */
            weights -= of_host;
            again = weights > 0;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        struct plan_place *place = &planner->places[i];
        if (place->stays && place->share[kind] == 0 && weights > 0)
            place->share[kind] = (int64_t)(left * place->weight / weights);
        place->nodes[kind].load_max = round_up((uint64_t)place->share[kind], PLAN_ONE);
    }
}

/* How urgently a member of a group that has too many should go. */
static uint32_t leaver_rank(const struct planner *planner, const struct map_group *group,
                            uint32_t member)
{
    const struct plan_place *place = &planner->places[plan_place(planner, group, member)];
    uint32_t rank = place->stays ? 0 : 2;
    bool shares_host = false;
    for (uint32_t m = 0; m < group->member_count; m++) {
        const struct plan_place *other = &planner->places[plan_place(planner, group, m)];
        if (m == member)
            continue;
        shares_host |= other->host == place->host;
        if (rank == 0 && placement_same_domain(&place->nodes[0], &other->nodes[0]))
            rank = 1;
    }
    return rank + (shares_host ? 4 : 0); /* P5: else two copies would be left on one host */
}

/* Choose the member to go from a group that has too many; -1: none. in_sync_only: do not choose one
 * that is still catching up. */
static int32_t choose_leaver(const struct planner *planner, const struct map_group *group,
                             bool in_sync_only)
{
    int32_t best = -1;
    uint32_t best_rank = 0;
    int64_t best_excess = 0;
    for (uint32_t m = 0; m < group->member_count; m++) {
        if (in_sync_only && group->members[m].state != MAP_MEMBER_IN_SYNC)
            continue;
        uint32_t place = plan_place(planner, group, m);
        uint32_t rank = leaver_rank(planner, group, m);
        /* All else equal, not the primary: it would have to hand over first. */
        bool leads = group->members[m].node == group->primary;
        int64_t more = plan_excess(planner, plan_kind(group), place) - leads;
        int64_t least = best_excess + (best == 0 ? PLAN_ONE : 0); /* the first was meant to go */
        if (best < 0 || rank > best_rank || (rank == best_rank && more > least)) {
            best = (int32_t)m;
            best_rank = rank;
            best_excess = more;
        }
    }
    return best;
}

/* Of the groups of a kind whose sizes are known, in MiB. */
static uint64_t mean_size(const struct planner *planner, uint32_t kind)
{
    uint64_t sum = 0, count = 0;
    for (uint32_t g = 0; g < planner->view->header->group_count; g++) {
        const uint32_t size = planner->facts->sizes[g];
        if (plan_kind(&planner->view->groups[g]) != kind || size == UINT32_MAX)
            continue;
        sum += size;
        count++;
    }
    return sum / MAX(count, 1ull);
}

static void weigh_groups(struct planner *planner)
{
    uint64_t mean[PLAN_KINDS] = {0};
    for (uint32_t kind = 0; kind < PLAN_KINDS; kind++) {
        planner->lightest[kind] = PLAN_ONE;
        mean[kind] = planner->facts->sizes ? mean_size(planner, kind) : 0;
    }
    for (uint32_t g = 0; g < planner->view->header->group_count; g++) {
        const uint32_t kind = plan_kind(&planner->view->groups[g]);
        const uint32_t size = planner->facts->sizes ? planner->facts->sizes[g] : UINT32_MAX;
        const uint64_t known = size == UINT32_MAX || PLANT(MAP_BYTES_IGNORED) ? mean[kind] : size;
        const uint64_t added = mean[kind] / WEIGHT_STEPS + ADDED_MIB;
        const uint64_t usual = mean[kind] + added;
        const uint64_t steps = ((known + added) * WEIGHT_STEPS + usual / 2) / usual;
        planner->weights[g] =
            (uint32_t)MIN(MAX(steps, 1ull), (uint64_t)WEIGHT_MOST * WEIGHT_STEPS) *
            (PLAN_ONE / WEIGHT_STEPS);
        planner->lightest[kind] = MIN(planner->lightest[kind], planner->weights[g]);
    }
}

static void look_at_groups(struct planner *planner)
{
    uint64_t whole[PLAN_KINDS] = {0}; /* one replica of each group */
    const struct map_view *view = planner->view;
    weigh_groups(planner);
    for (uint32_t g = 0; g < view->header->group_count; g++) {
        const struct map_group *group = &view->groups[g];
        uint32_t kind = plan_kind(group);
        uint32_t in_sync = map_group_in_sync_count(group);
        uint32_t coming = 0;
        planner->in_sync[g] = (uint8_t)in_sync;
        whole[kind] += plan_weight(planner, group);
        planner->wanted[kind] +=
            (uint64_t)plan_copies(planner, group) * plan_weight(planner, group);
        for (uint32_t m = 0; m < group->member_count; m++) {
            planner->members[g][m] = (uint16_t)plan_index(planner, group->members[m].node);
            struct plan_place *place = &planner->places[plan_place(planner, group, m)];
            place->nodes[kind].load += plan_weight(planner, group);
            bool comes = group->members[m].state == MAP_MEMBER_JOINING && place->up;
            place->incoming[kind] += comes && group->primary != 0;
            coming += comes;
        }
        planner->repairing |= coming > 0 && in_sync < plan_copies(planner, group);
        if (group->primary != 0) {
            struct plan_place *source = &planner->places[plan_index(planner, group->primary)];
            source->leads[kind]++;
            source->outgoing[kind] += coming;
        }
    }
    for (uint32_t kind = 0; kind < PLAN_KINDS; kind++)
        share_out(planner, kind, whole[kind]);
    /* Do not count members that will go where they still are. */
    for (uint32_t g = 0; g < view->header->group_count; g++) {
        const struct map_group *group = &view->groups[g];
        planner->leavers[g] = -1;
        if (group->member_count <= plan_copies(planner, group) || group->primary == 0)
            continue;
        bool complete = planner->in_sync[g] > plan_copies(planner, group);
        int32_t leaver = choose_leaver(planner, group, !complete);
        planner->leavers[g] = (int8_t)leaver;
        if (leaver >= 0)
            planner->places[plan_place(planner, group, (uint32_t)leaver)]
                .nodes[plan_kind(group)]
                .load -= plan_weight(planner, group);
    }
}

/* ---- the plan -------------------------------------------------------------------------------- */

static void plan_groups(struct planner *planner)
{
    const struct map_view *view = planner->view;
    for (uint32_t in_sync = 1; in_sync <= MAP_MEMBERS_MAX; in_sync++) { /* P2 */
        for (uint32_t g = 0; g < view->header->group_count; g++) {
            const struct map_group *group = &view->groups[g];
            if (group->primary == 0 || planner->in_sync[g] != in_sync)
                continue;
            plan_thin_out(planner, group, in_sync);
            if (!planner->touched[g])
                plan_complete(planner, group, in_sync);
        }
    }
    bool moves = planner->plan->move_count > 0;
    plan_even_sources(planner);
    if (!planner->facts->balance || planner->repairing || moves ||
        view->header->jobs[MAP_JOB_REBALANCE].paused)
        return; /* P4 */
    plan_balance(planner);
}

void plan_make(const struct plan_facts *facts, struct plan *ret_plan)
{
    uint32_t nodes = facts->view->header->node_count;
    struct planner planner = {
        .facts = facts,
        .view = facts->view,
        .plan = ret_plan,
        .places = mem_zalloc((nodes + 1) * sizeof(struct plan_place)),
        .candidates = mem_zalloc((nodes + 1) * sizeof(struct placement_node)),
        .touched = mem_zalloc(facts->view->header->group_count + 1),
        .weights = mem_zalloc((facts->view->header->group_count + 1) * sizeof(uint32_t)),
        .in_sync = mem_zalloc(facts->view->header->group_count + 1),
        .leavers = mem_zalloc(facts->view->header->group_count + 1),
        .members =
            mem_zalloc((facts->view->header->group_count + 1) * sizeof(uint16_t[MAP_MEMBERS_MAX])),
        .indexes = mem_zalloc((MAP_NODES_MAX + 1) * sizeof(uint16_t)),
        .host_weights = mem_zalloc((MAP_NODES_MAX + 1) * sizeof(uint64_t)),
    };
    ret_plan->waits = false;
    ret_plan->move_count = 0;
    ret_plan->lead_count = 0;
    map_view_copies(facts->view, planner.copies);
    look_at_nodes(&planner);
    look_at_groups(&planner);
    plan_groups(&planner);
    assert(ret_plan->move_count + ret_plan->lead_count <= facts->view->header->group_count);
    mem_free(planner.places);
    mem_free(planner.candidates);
    mem_free(planner.touched);
    mem_free(planner.weights);
    mem_free(planner.in_sync);
    mem_free(planner.leavers);
    mem_free(planner.members);
    mem_free(planner.indexes);
    mem_free(planner.host_weights);
}
