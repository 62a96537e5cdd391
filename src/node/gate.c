/* SPDX-License-Identifier: MIT */
/* Whose requests a node serves. The newest map says it (map/rights.c).
 *
 * Each request is looked at. Besides, connections by a key that counts no more are closed: when a
 * new map takes it back, and when its time is over. Time is looked at each LOOK_NS, for as long as
 * a key is going to end. */
#include "map/rights.h"
#include "node/node_internal.h"

#define LOOK_NS NS_PER_S

static uint64_t wall_ns(const struct node *node)
{
    return node->lease ? map_lease_wall_ns(node->lease) : env_wall_ns();
}

static uint64_t counted_wall_ns(void *context)
{
    return wall_ns(context);
}

static int admit(void *context, const struct rpc_caller *caller, uint32_t type)
{
    const struct node *node = context;
    const struct map_view *view = node->map ? map_client_view(node->map) : NULL;
    return map_view_admit(view, caller, type, wall_ns(node));
}

void node_gate_review(struct node *node)
{
    const struct map_view *view = map_client_view(node->map);
    uint32_t refused = 0, ending = 0;
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        const struct map_key *key = &view->keys[i];
        const struct rpc_caller owner = {.role = (enum key_role)key->role, .key = key->number};
        if (map_view_admit(view, &owner, RPC_HELLO, wall_ns(node)) < 0)
            refused++;
        else if (key->rights.ends_ns)
            ending++;
    }
    if (refused != node->refused_keys)
        rpc_review_keys(node->rpc);
    node->refused_keys = refused;
    if (ending > 0)
        timer_arm(&node->gate_timer, env_now_ns() + LOOK_NS);
}

static void timer_fired(struct timer *timer)
{
    node_gate_review(container_of(timer, struct node, gate_timer));
}

void node_gate_start(struct node *node)
{
    timer_init(&node->gate_timer, timer_fired);
    rpc_set_wall(node->rpc, &(struct rpc_wall){counted_wall_ns, node});
    rpc_set_gate(node->rpc, &(struct rpc_gate){admit, node});
}
