/* SPDX-License-Identifier: MIT */
#include "map/server_internal.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"

/* Primaries for groups that have none: on the first start and after a cold start (C4).
 *
 * Records of two groups with the same members may depend on each other, and only the order in the
 * members' journals shows it (group/order.c). The newest logs of both groups fit together only if
 * they are chosen from the same reports: a member that reported too late for one group must not
 * count for the other. So one pass chooses for all metadata groups, even if the result takes
 * several commands. (A new leader in the middle of them starts a new pass. That is a risk only if a
 * member with a newer log comes back at that very moment.) */

/* How many groups of each kind every node leads, elections under way included. */
struct loads {
    uint32_t of[MAP_GROUP_DATA + 1][MAP_NODES_MAX + 1];
};

static struct loads *loads_new(const struct map_view *view)
{
    struct loads *loads = mem_zalloc(sizeof *loads);
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct map_group *group = &view->groups[i];
        assert(group->kind <= MAP_GROUP_DATA && group->primary <= MAP_NODES_MAX);
        loads->of[group->kind][group->primary]++;
    }
    return loads;
}

static const struct map_replica_report *report_of(const struct contact *contact, uint32_t group)
{
    uint32_t low = 0;
    uint32_t high = contact->report_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (contact->reports[middle].group < group)
            low = middle + 1;
        else
            high = middle;
    }
    bool found = low < contact->report_count && contact->reports[low].group == group;
    return found ? &contact->reports[low] : NULL;
}

struct candidate {
    uint32_t node; /* 0: none yet */
    uint32_t last_epoch;
    uint64_t last_seq;
    uint32_t load;
};

static bool is_better(const struct candidate *a, const struct candidate *b)
{
    if (b->node == 0 || a->last_epoch != b->last_epoch)
        return b->node == 0 || a->last_epoch > b->last_epoch;
    if (a->last_seq != b->last_seq)
        return (a->last_seq > b->last_seq) != PLANT(MAP_SHORTEST_LOG);
    return a->load < b->load;
}

struct election {
    uint32_t waited_for; /* members whose report counts */
    uint32_t heard;
    uint64_t first_ns;   /* when the first of them was heard */
    uint64_t flushed_ns; /* until when it waits for sure members of a new group (C7) */
    struct candidate best;
};

static void hear(struct election *election, uint64_t since_ns, const struct candidate *candidate)
{
    election->heard++;
    election->first_ns = election->first_ns == 0 ? since_ns : MIN(election->first_ns, since_ns);
    if (candidate && is_better(candidate, &election->best))
        election->best = *candidate;
}

/* C7. A member that is not sure yet is asked, too: it is about to be. */
static void ask_new_member(const struct map_server *server, const struct map_group *group,
                           const struct candidate *candidate, struct election *election)
{
    const struct map_node *node = map_view_node(server->view, candidate->node);
    struct contact *contact = server->contacts[node->id];
    const bool reported = contact && contact->reports_incarnation == node->incarnation;
    const struct map_replica_report *report = reported ? report_of(contact, group->id) : NULL;
    const bool valid = report && report->valid == 1;
    election->waited_for++;
    if (contact && !valid)
        contact->reports_due = true;
    if (!contact || !contact_is_sure(server, node))
        return;
    hear(election, contact->sure_since_ns, valid ? candidate : NULL);
    if (valid)
        return;
    contact->due_ns = contact->due_ns ? contact->due_ns : env_now_ns();
    election->flushed_ns = MAX(election->flushed_ns, contact->due_ns + MAP_COLD_WAIT_NS);
}

/* Take one member's report into account, if we have it. */
static void ask_member(const struct map_server *server, const struct map_group *group,
                       const struct map_member *member, uint32_t load, struct election *election)
{
    const struct map_node *node = map_view_node(server->view, member->node);
    const struct contact *contact = server->contacts[node->id];
    struct candidate candidate = {.node = node->id, .load = load};
    if (map_group_never_active(group))
        ask_new_member(server, group, &candidate, election);
    if (member->state != MAP_MEMBER_LOST)
        return;
    election->waited_for++;
    if (contact_is_sure(server, node) && contact->reports_incarnation == node->incarnation) {
        const struct map_replica_report *report = report_of(contact, group->id);
        bool valid = report && report->valid == 1;
        candidate.last_epoch = valid ? report->last_epoch : 0;
        candidate.last_seq = valid ? report->last_seq : 0;
        hear(election, contact->reports_ns, valid ? &candidate : NULL);
    }
}

/* Who can lead the group now (node 0: nobody). */
static struct candidate decide(const struct map_server *server, const struct map_group *group,
                               const struct loads *loads, uint64_t *ret_deadline_ns, bool *ret_lost)
{
    static const struct candidate nobody;
    struct election election = {0};
    if (group->primary != 0 || map_group_in_sync_count(group) > 0)
        return nobody;
    for (uint32_t i = 0; i < group->member_count; i++) {
        uint32_t load = loads->of[group->kind][group->members[i].node];
        ask_member(server, group, &group->members[i], load, &election);
    }
    if (env_now_ns() < election.flushed_ns) {
        *ret_deadline_ns = MIN(*ret_deadline_ns, election.flushed_ns);
        return nobody;
    }
    if (election.heard < election.waited_for) {
        uint64_t due = election.first_ns + MAP_COLD_WAIT_NS;
        if (election.heard == 0)
            return nobody;
        if (env_now_ns() < due) {
            *ret_deadline_ns = MIN(*ret_deadline_ns, due);
            return nobody;
        }
    }
    *ret_lost |= election.best.node == 0 && !map_group_never_active(group);
    return election.best;
}

/* Log the groups whose members have all reported and none has a complete copy. */
static void tell_lost(struct map_server *server)
{
    uint64_t version = server->view->header->version;
    if (server->lost_version == version)
        return;
    server->lost_version = version;
    log_error("groups-lost", "why=\"no member reports a complete copy of its group\" "
                             "effect=\"the group waits for another member to come back\"");
}

/* Each pass finds out anew whose reports are due. */
static void forget_dues(struct map_server *server)
{
    for (uint32_t i = 0; i < server->view->header->node_count; i++) {
        struct contact *contact = server->contacts[server->view->nodes[i].id];
        if (!contact)
            continue;
        contact->due_ns = contact->reports_due ? contact->due_ns : 0;
        contact->reports_due = false;
    }
}

uint32_t controller_elections(struct map_server *server, struct map_command_elect *rows,
                              uint64_t *ret_deadline_ns)
{
    uint32_t count = 0;
    const struct map_view *view = server->view;
    struct loads *loads = loads_new(view);
    bool lost = false;
    forget_dues(server);
    for (uint32_t i = 0; i < view->header->group_count && count < CONTROLLER_ELECTIONS_MAX; i++) {
        const struct map_group *group = &view->groups[i];
        struct candidate chosen = decide(server, group, loads, ret_deadline_ns, &lost);
        if (chosen.node == 0)
            continue;
        loads->of[group->kind][chosen.node]++;
        rows[count++] = (struct map_command_elect){
            .group = group->id,
            .epoch = group->epoch,
            .node = chosen.node,
            .log_epoch = chosen.last_epoch,
            .log_seq = chosen.last_seq,
        };
    }
    mem_free(loads);
    if (lost)
        tell_lost(server);
    return count;
}
