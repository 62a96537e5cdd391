/* SPDX-License-Identifier: MIT */
#include "base/errors.h"
#include "base/mem.h"
#include "base/plant.h"
#include "format/level.h"
#include "map/map_internal.h"

/* Nodes come and go. Theory and invariants: machine.c. */

static void lost_to_joining(struct map_group *group)
{
    for (uint32_t i = 0; i < group->member_count; i++) {
        if (group->members[i].state == MAP_MEMBER_LOST)
            group->members[i].state = MAP_MEMBER_JOINING;
    }
}

/* The node's memory of the group is gone (M4, M6). */
static void demote(struct machine_heirs *heirs, struct map_group *group, struct map_member *member)
{
    assert(member->state == MAP_MEMBER_IN_SYNC);
    uint32_t heir = machine_choose_primary(heirs, group, member->node);
    if (heir == 0) {
        member->state = MAP_MEMBER_LOST;
        machine_set_primary(heirs, group, 0);
    } else {
        member->state = MAP_MEMBER_JOINING;
        lost_to_joining(group);
        if (group->primary == member->node || group->primary == 0)
            machine_set_primary(heirs, group, heir);
    }
    group->epoch++;
}

/* All groups of the node, in one map (M7). */
static void forget_memory(struct map_draft *draft, uint32_t node, struct machine_heirs *heirs,
                          bool restarted)
{
    for (uint32_t i = 0; i < draft->header->group_count; i++) {
        struct map_group *group = &draft->groups[i];
        struct map_member *member = map_group_member(group, node);
        if (!member || map_group_never_active(group) || (restarted && PLANT(MAP_RESTART_IN_SYNC)))
            continue;
        if (member->state == MAP_MEMBER_IN_SYNC)
            demote(heirs, group, member);
        else if (member->state == MAP_MEMBER_JOINING && restarted)
            group->epoch++; /* M1: its catch-up so far is void */
        assert(group->primary != node);
    }
}

int machine_node_up(struct map_draft *draft, const struct map_command *command,
                    const struct map_ids *confirmed)
{
    struct map_node *node = map_draft_node(draft, command->node);
    const uint32_t level = MAX(command->op, (uint32_t)FORMAT_LEVEL_FIRST);
    if (!node || command->incarnation == 0 || level > UINT16_MAX)
        return -EINVAL;
    if (level < draft->header->level) /* V2 in level.c */
        return -ERR_CAS_FAILED;
    if (node->incarnation == command->incarnation || node->intent == MAP_NODE_REMOVE) /* M10 */
        return -ERR_CAS_FAILED; /* up already, or declared dead, or removed */
    node->state = MAP_NODE_UP;
    node->level = (uint16_t)level;
    node->incarnation = command->incarnation;
    if (command->size_bytes > 0)
        node->size_bytes = command->size_bytes;
    struct machine_heirs *heirs = machine_heirs_new(draft, confirmed);
    forget_memory(draft, node->id, heirs, true);
    mem_free(heirs);
    return 0;
}

bool machine_dies_with(const struct map_node *node, const struct map_node *other)
{
    return other->host == node->host && other->incarnation == node->incarnation &&
           other->state == MAP_NODE_UP;
}

int machine_node_down(struct map_draft *draft, const struct map_command *command,
                      const struct map_ids *confirmed)
{
    const struct map_node *node = map_draft_node(draft, command->node);
    uint32_t dead[MAP_NODES_MAX];
    uint32_t dead_count = 0;
    if (!node || command->op > MAP_DOWN_PROCESS)
        return -EINVAL;
    if (node->incarnation != command->incarnation || node->state != MAP_NODE_UP)
        return -ERR_CAS_FAILED;
    for (uint32_t i = 0; i < draft->header->node_count; i++) {
        const struct map_node *other = &draft->nodes[i];
        if (other == node || (command->op == MAP_DOWN_PROCESS && machine_dies_with(node, other)))
            dead[dead_count++] = i;
    }
    assert(dead_count > 0);
    /* First mark all of them dead, then change their groups: a dead node must not inherit from
     * another (M2). */
    for (uint32_t i = 0; i < dead_count; i++)
        draft->nodes[dead[i]].state = MAP_NODE_DOWN;
    struct machine_heirs *heirs = machine_heirs_new(draft, confirmed);
    for (uint32_t i = 0; i < dead_count; i++)
        forget_memory(draft, draft->nodes[dead[i]].id, heirs, false);
    mem_free(heirs);
    return 0;
}

/* ---- added and removed at run time --------------------------------------------------------- */

void machine_copy_but_nodes(struct map_draft *draft, const struct map_view *view)
{
    uint32_t nodes = draft->header->node_count;
    uint32_t groups = draft->header->group_count;
    *draft->header = *view->header;
    draft->header->node_count = nodes;
    draft->header->group_count = groups;
    *draft->site = *view->site;
    memcpy(draft->volumes, view->volumes, view->header->volume_count * sizeof draft->volumes[0]);
    memcpy(draft->keys, view->keys, view->header->key_count * sizeof draft->keys[0]);
    memcpy(draft->buckets, view->buckets, view->header->bucket_count * sizeof draft->buckets[0]);
    memcpy(draft->groups, view->groups, groups * sizeof draft->groups[0]);
    memcpy(draft->meta_slots, view->meta_slots, MAP_META_SLOTS * sizeof draft->meta_slots[0]);
    memcpy(draft->fences, view->fences, view->header->fence_count * sizeof draft->fences[0]);
}

bool machine_node_awaited(const struct map_node *node)
{
    return node->state == MAP_NODE_NEW && node->invitation != 0 && node->intent == MAP_NODE_KEEP;
}

bool machine_same_addresses(const struct map_node *one, const struct map_node *other)
{
    return one->port == other->port && memcmp(one->ip, other->ip, sizeof one->ip) == 0 &&
           memcmp(one->other_ip, other->other_ip, sizeof one->other_ip) == 0;
}

const struct map_node *machine_in_the_way(const struct map_view *view,
                                          const struct map_node *wanted)
{
    const struct map_node *found = NULL;
    struct net_addrs addrs;
    map_node_addrs(wanted, &addrs);
    for (uint32_t i = 0; i < addrs.count && !found; i++)
        found = map_node_at(view->nodes, view->header->node_count, &addrs.at[i]);
    return found;
}

bool machine_may_come_again(const struct map_view *view, const struct map_node *known,
                            const struct map_node *wanted)
{
    bool awaited = known == view->nodes || !map_node_same_device(known - 1, known);
    for (uint32_t i = 0; i < map_view_slices(view, known); i++)
        awaited &= machine_node_awaited(&known[i]);
    return awaited && machine_same_addresses(known, wanted) &&
           known->host == (wanted->host ? wanted->host : known->id);
}

uint32_t machine_slices_most(const struct map_view *view, const struct map_node *wanted)
{
    const struct map_node *old = machine_in_the_way(view, wanted);
    const uint32_t ids = MAP_NODES_MAX - view->header->last_node;
    const uint32_t most = MIN(ids, (uint32_t)MAP_SLICES_MAX);
    if (old)
        return MIN(map_view_slices(view, old), most);
    struct map_node next = *wanted;
    uint32_t count = 1;
    while (wanted->host == 0 && count < MAP_SLICES_MAX && ids > MAP_NODES_MAX / 2 + count &&
           ++next.port != 0 && !machine_in_the_way(view, &next))
        count++;
    return count;
}

/* It could not format its device, say, and comes with another one. */
static int register_again(const struct map_view *view, const struct map_node *known,
                          const struct map_node *wanted, struct map_draft *ret_draft)
{
    if (!machine_may_come_again(view, known, wanted))
        return -ERR_CAS_FAILED;
    map_draft_copy(ret_draft, view);
    const uint32_t slices = map_view_slices(view, known);
    struct map_node *first = map_draft_node(ret_draft, wanted->id);
    for (struct map_node *node = first; node < first + slices; node++) {
        node->invitation = wanted->invitation;
        node->size_bytes = wanted->size_bytes / slices;
        node->dense = wanted->dense;
    }
    return 0;
}

static int may_remove(const struct map_view *view, const struct map_node *found)
{
    uint32_t node = found->id;
    if (found->state == MAP_NODE_UP && found->intent == MAP_NODE_KEEP)
        return -EBUSY; /* it may have parts of packed files: it has to be drained */
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        uint32_t state = map_group_member_state(&view->groups[i], node);
        if (state != 0 && found->state == MAP_NODE_UP)
            return -EBUSY;
        if (state != 0 && view->groups[i].primary == 0)
            return -ERR_NO_QUORUM; /* the group may wait for just this node (M5) */
    }
    return 0;
}

static bool waits_for(const struct map_view *view, const struct map_group *group,
                      const struct map_node *device)
{
    bool named = false;
    for (uint32_t i = 0; i < group->member_count && group->primary == 0; i++)
        named |= map_node_same_device(map_view_node(view, group->members[i].node), device);
    return named;
}

/* M13. A member elsewhere that is not joining may have everything. */
static bool may_give_up(const struct map_view *view, const struct map_group *group,
                        const struct map_node *device)
{
    bool alone = group->copies == 1;
    for (uint32_t i = 0; i < group->member_count; i++)
        alone &= group->members[i].state == MAP_MEMBER_JOINING ||
                 map_node_same_device(map_view_node(view, group->members[i].node), device);
    return alone;
}

int machine_may_replace(const struct map_view *view, const struct map_node *old,
                        const struct map_node *wanted, bool accept_loss)
{
    if (old->host != wanted->host || !machine_same_addresses(old, wanted) ||
        old->intent == MAP_NODE_REMOVE)
        return -EINVAL;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *part = &view->nodes[i];
        if (!map_node_same_device(part, old))
            continue;
        if (part->target < old->target)
            return -EINVAL;
        if (part->state == MAP_NODE_UP)
            return -EBUSY;
    }
    bool loses = false;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        if (!waits_for(view, &view->groups[i], old))
            continue;
        if (!may_give_up(view, &view->groups[i], old))
            return -ERR_NO_QUORUM; /* M5 */
        loses = true;
    }
    return loses && !accept_loss ? -ERR_GIVEN_UP : 0;
}

/* M13. To clients it is a cold start through which nothing has come. */
static void begin_anew(struct map_group *group, uint32_t node, uint32_t last_volume)
{
    if (!map_group_never_active(group)) {
        group->lost_below = (uint16_t)(last_volume + 1);
        group->cold_starts++;
        group->cold_end = (struct log_position){0};
    }
    memset(group->members, 0, sizeof group->members);
    group->members[0] = (struct map_member){.node = (uint16_t)node, .state = MAP_MEMBER_JOINING};
    group->member_count = 1;
    group->epoch++;
}

/* It is one more device of the server whose first target is given. */
static void join_host(struct map_draft *draft, struct map_node *node, const struct map_node *first)
{
    for (const struct map_node *other = draft->nodes; other < node; other++) {
        if (other->host == first->host && other->target >= node->target)
            node->target = other->target + 1;
    }
    node->host = first->host;
    node->intent = first->intent; /* M11 */
    memcpy(node->name, first->name, sizeof node->name);
    memcpy(node->rack, first->rack, sizeof node->rack);
}

/* M12 */
static void take_place(struct map_node *node, uint32_t slices, struct map_node *old,
                       uint32_t old_slices)
{
    for (uint32_t i = 0; i < slices; i++) {
        const uint16_t last = node[i].target;
        node[i].target = old[i].target;
        old[i].target = last;
    }
    for (uint32_t i = 0; i < old_slices; i++) {
        old[i].intent = MAP_NODE_REMOVE;
        old[i].port = 0;
    }
}

/* The first target has the whole device so far. */
static void share_device(struct map_node *first, uint32_t slices)
{
    first->size_bytes /= slices;
    for (uint16_t i = 1; i < slices; i++) {
        first[i] = *first;
        first[i].id += i;
        first[i].target += i;
        first[i].port += i;
    }
}

int machine_node_add(const struct map_view *view, const struct map_node *wanted,
                     const struct map_command *command, struct map_draft *ret_draft)
{
    uint32_t count = view->header->node_count;
    if (wanted->id == 0 || wanted->id > MAP_NODES_MAX || wanted->dense > 1)
        return -EINVAL;
    const struct map_node *known = map_view_node(view, wanted->id);
    if (known)
        return register_again(view, known, wanted, ret_draft);
    if (wanted->id != view->header->last_node + 1 || count == MAP_NODES_MAX) /* M8, M10 */
        return -ERR_CAS_FAILED;
    const struct map_node *first = map_node_first(view->nodes, count, wanted->host);
    const struct map_node *there = machine_in_the_way(view, wanted);
    if ((there ? there->id : 0) != command->node ||
        (there && machine_may_replace(view, there, wanted, command->op == 1) < 0))
        return -ERR_CAS_FAILED;
    const uint32_t slices = MAX(command->count, 1u);
    if (slices > machine_slices_most(view, wanted))
        return -ERR_CAS_FAILED;
    if (wanted->host != 0 && !first)
        return -EINVAL;
    struct map_size size = map_size_of(view->header);
    size.nodes += slices;
    map_draft_new(ret_draft, size);
    machine_copy_but_nodes(ret_draft, view);
    memcpy(ret_draft->nodes, view->nodes, count * sizeof view->nodes[0]);
    struct map_node *node = &ret_draft->nodes[count];
    *node = *wanted;
    node->state = MAP_NODE_NEW;
    node->level = 0;
    node->voter = MAP_VOTER_NONE;
    node->host = node->id; /* hosts never have larger numbers than nodes, so this one is new */
    node->target = 0;
    node->intent = MAP_NODE_KEEP;
    node->name[MAP_NAME_BYTES - 1] = 0;
    node->rack[MAP_NAME_BYTES - 1] = 0;
    if (first)
        join_host(ret_draft, node, first);
    share_device(node, slices);
    if (there)
        take_place(node, slices, &ret_draft->nodes[there - view->nodes],
                   map_view_slices(view, there));
    for (uint32_t i = 0; there && i < view->header->group_count; i++) {
        if (waits_for(view, &view->groups[i], there))
            begin_anew(&ret_draft->groups[i], node->id, view->header->last_volume);
    }
    ret_draft->header->last_node = wanted->id + slices - 1;
    return 0;
}

/* Is it a further device of its host? Its process can end alone. */
static bool is_further(const struct map_view *view, const struct map_node *node)
{
    bool alone = node->target != 0;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *other = &view->nodes[i];
        alone &= other == node || other->host != node->host || other->incarnation == 0 ||
                 other->incarnation != node->incarnation;
    }
    return alone;
}

int machine_may_change(const struct map_view *view, uint32_t node, enum map_node_intent intent,
                       bool alone)
{
    const struct map_node *found = map_view_node(view, node);
    if (!found)
        return -ENOENT;
    if (alone && !is_further(view, found))
        return -EINVAL;
    int result = 0;
    for (uint32_t i = 0; i < view->header->node_count && result == 0; i++) {
        const struct map_node *other = &view->nodes[i];
        if (intent == MAP_NODE_REMOVE && (alone ? other == found : other->host == found->host))
            result = may_remove(view, other);
    }
    return result;
}

bool map_node_is_drained(const struct map_view *view, uint32_t node)
{
    const struct map_node *found = map_view_node(view, node);
    if (!found || found->intent == MAP_NODE_KEEP)
        return false;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *target = &view->nodes[i];
        if (target->host == found->host && target->intent != MAP_NODE_KEEP &&
            (target->voter != MAP_VOTER_NONE || machine_is_named(view, target->id)))
            return false;
    }
    return true;
}

int machine_node_intent(struct map_draft *draft, const struct map_command *command)
{
    const struct map_node *node = map_draft_node(draft, command->node);
    if (!node || command->op > MAP_NODE_REMOVE)
        return -EINVAL;
    const bool alone = command->type == MAP_COMMAND_DEVICE_INTENT;
    if (node->intent == command->op || node->intent == MAP_NODE_REMOVE ||
        machine_may_change(draft->view, node->id, command->op, alone) < 0)
        return -ERR_CAS_FAILED;
    for (uint32_t i = 0; i < draft->header->node_count; i++) { /* M11 */
        struct map_node *other = &draft->nodes[i];
        if ((alone ? other == node : other->host == node->host) && other->intent != MAP_NODE_REMOVE)
            other->intent = command->op;
    }
    return 0;
}

int machine_copies(struct map_draft *draft, uint32_t copies)
{
    struct map_header *header = draft->header;
    if (copies != header->copies + 1 || copies > header->copies_wanted ||
        map_view_hosts(draft->view, false) < copies)
        return -ERR_CAS_FAILED;
    header->copies = copies;
    return 0;
}

int machine_may_raise(const struct map_view *view, uint32_t copies)
{
    if (copies <= view->header->copies || copies > MAP_COPIES_MAX)
        return -EINVAL;
    return map_view_hosts(view, false) < copies ? -ERR_NO_QUORUM : 0;
}

int machine_copies_raise(struct map_draft *draft, uint32_t copies)
{
    if (machine_may_raise(draft->view, copies) < 0)
        return -ERR_CAS_FAILED;
    draft->header->copies = copies;
    draft->header->copies_wanted = MAX(draft->header->copies_wanted, copies);
    return 0;
}

bool machine_is_named(const struct map_view *view, uint32_t node)
{
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        if (map_group_member_state(&view->groups[i], node) != 0)
            return true;
    }
    return false;
}

int machine_node_forget(const struct map_view *view, uint32_t node, struct map_draft *ret_draft)
{
    const struct map_node *found = map_view_node(view, node);
    if (!found)
        return -EINVAL;
    if (found->intent != MAP_NODE_REMOVE || found->voter != MAP_VOTER_NONE ||
        machine_is_named(view, node)) /* M10 */
        return -ERR_CAS_FAILED;
    uint32_t at = (uint32_t)(found - view->nodes);
    uint32_t after = view->header->node_count - at - 1;
    struct map_size size = map_size_of(view->header);
    size.nodes--;
    map_draft_new(ret_draft, size);
    machine_copy_but_nodes(ret_draft, view);
    memcpy(ret_draft->nodes, view->nodes, at * sizeof view->nodes[0]);
    memcpy(ret_draft->nodes + at, found + 1, after * sizeof view->nodes[0]);
    assert(!map_view_node(ret_draft->view, node));
    return 0;
}

/* Note in the map which nodes are members of the map group. Raft's configuration decides who
 * votes. */
int machine_voters(struct map_draft *draft, const struct map_ids *ids, uint32_t full_count)
{
    bool changed = false;
    if (full_count == 0 || full_count > ids->count)
        return -EINVAL;
    for (uint32_t i = 0; i < draft->header->node_count; i++) {
        uint16_t voter = MAP_VOTER_NONE;
        for (uint32_t j = 0; j < ids->count; j++) {
            if (ids->ids[j] == draft->nodes[i].id)
                voter = j < full_count ? MAP_VOTER_FULL : MAP_VOTER_LEARNER;
        }
        changed |= draft->nodes[i].voter != voter;
        draft->nodes[i].voter = voter;
    }
    return changed ? 0 : -ERR_CAS_FAILED;
}
