/* SPDX-License-Identifier: MIT */
#include "base/mem.h"
#include "map/map_internal.h"
#include "map/placement.h"

/* Which nodes hold which group at the first start (later: plan.c). Theory and invariants:
 * machine.c. */

/* Weights of all nodes that are in this state, as placement wants them. Freed by the caller. */
static struct placement_node *nodes_new(const struct map_draft *draft, enum map_node_state state,
                                        uint32_t copies)
{
    uint32_t count = draft->header->node_count;
    uint64_t weights[MAP_NODES_MAX];
    struct placement_node *nodes = mem_zalloc((count + 1) * sizeof *nodes);
    for (uint32_t i = 0; i < count; i++) {
        const struct map_node *node = &draft->nodes[i];
        bool takes = node->state == (uint32_t)state && node->intent == MAP_NODE_KEEP;
        weights[i] = takes ? MAX(node->size_bytes / GIB, 1ull) : 0;
    }
    placement_prefer_fast(draft->nodes, count, copies, weights);
    for (uint32_t i = 0; i < count; i++)
        placement_node_init(&nodes[i], &draft->nodes[i], weights[i]);
    return nodes;
}

/* Set how many members a node may hold before others are preferred: its share. */
static void set_limits(struct placement_node *nodes, uint32_t count, uint64_t members)
{
    uint64_t weights = 0;
    for (uint32_t i = 0; i < count; i++)
        weights += nodes[i].weight;
    for (uint32_t i = 0; i < count && weights > 0; i++) {
        nodes[i].load_max = div_up(members * nodes[i].weight, weights);
    }
}

static uint64_t group_key(const struct map_group *group)
{
    return (uint64_t)group->kind << 32 | group->id;
}

/* Add members until there are wanted of them. */
static void fill_group(const struct map_draft *draft, struct map_group *group, uint32_t wanted,
                       struct placement_node *nodes)
{
    uint32_t taken[MAP_MEMBERS_MAX];
    assert(wanted <= MAP_MEMBERS_MAX);
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct map_node *node = map_view_node(draft->view, group->members[i].node);
        taken[i] = (uint32_t)(node - draft->view->nodes);
    }
    while (group->member_count < wanted) {
        int32_t best = placement_choose(nodes, draft->header->node_count, group_key(group), taken,
                                        group->member_count);
        if (best < 0)
            break;
        nodes[best].load++;
        taken[group->member_count] = (uint32_t)best;
        group->members[group->member_count++] =
            (struct map_member){.node = (uint16_t)nodes[best].node, .state = MAP_MEMBER_JOINING};
    }
}

void map_group_counts(uint32_t hosts, uint32_t hosts_later, uint32_t reactors,
                      uint32_t *ret_meta_groups, uint32_t *ret_data_groups)
{
    enum { GROWTH = 16, DATA_PER_TARGET = 80, DATA_PER_SQUARE = 16, META_SHARE = 4 };
    uint64_t first = MAX(hosts, (uint32_t)div_up(hosts_later, GROWTH));
    uint64_t least = MAX(first * reactors * DATA_PER_TARGET, first * first * DATA_PER_SQUARE);
    uint32_t data = 1;
    assert(hosts > 0 && reactors > 0);
    /* A power of two: metadata groups are to have equally many slots. */
    while (data < MAP_CLASS_GROUPS_MAX && data < least)
        data *= 2;
    *ret_data_groups = data;
    *ret_meta_groups = MIN(data / META_SHARE, (uint32_t)MAP_META_SLOTS);
}

/* New groups, spread over the nodes for themselves: loads differ from kind to kind. The first one
 * says what they are. */
static void place(struct map_draft *draft, const struct map_class *class,
                  const struct map_group *like, enum map_node_state state)
{
    uint32_t copies = like->copies ? like->copies : draft->header->copies;
    struct placement_node *nodes = nodes_new(draft, state, copies);
    /* The limit grows with the members placed, so that few groups spread evenly too. */
    for (uint32_t i = 0; i < class->count; i++) {
        struct map_group *group = &draft->groups[class->first + i];
        *group = *like;
        group->id = class->first + i + 1;
        set_limits(nodes, draft->header->node_count, (i + 1ull) * copies);
        fill_group(draft, group, copies, nodes);
    }
    mem_free(nodes);
}

void machine_place_class(struct map_draft *draft, uint32_t copies)
{
    const struct map_group like = {.kind = MAP_GROUP_DATA, .epoch = 1, .copies = (uint16_t)copies};
    place(draft, &draft->header->classes[copies], &like, MAP_NODE_UP);
}

void machine_place_all(struct map_draft *draft, uint32_t meta_groups, uint32_t data_groups)
{
    const struct map_group meta = {.kind = MAP_GROUP_META, .epoch = 1};
    const struct map_group data = {.kind = MAP_GROUP_DATA, .epoch = 1};
    const struct map_class first = {0, meta_groups};
    assert(meta_groups + data_groups == draft->header->group_count);
    assert(meta_groups > 0 && data_groups > 0);
    draft->header->meta_groups = meta_groups;
    draft->header->classes[0] = (struct map_class){meta_groups, data_groups};
    place(draft, &first, &meta, MAP_NODE_NEW);
    place(draft, &draft->header->classes[0], &data, MAP_NODE_NEW);
    for (uint32_t i = 0; i < MAP_META_SLOTS; i++)
        draft->meta_slots[i] = 1 + i % meta_groups;
}
