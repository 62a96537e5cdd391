/* SPDX-License-Identifier: MIT */
/* Whose requests a node serves. The newest map says it (map/rights.c).
 *
 * Each request is looked at. Besides, connections by a key that counts no more are closed: when a
 * new map takes it back, and when its time is over. Time is looked at each LOOK_NS, for as long as
 * a key is going to end.
 *
 * A member of the map group has a second map, by which it serves administrators. After a start it
 * may lead while the node has an old map, or none. So a key has to count in both. The second one
 * admits nobody by itself: services take a key's rights from the first (A2 in map/rights.c). */
#include "base/hash.h"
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
    const uint64_t now_ns = wall_ns(node);
    if (node->map_server && map_server_rejects(node->map_server, caller, now_ns))
        return -EKEYREJECTED;
    return map_view_admit(view, caller, type, now_ns);
}

void node_gate_review(struct node *node)
{
    const struct map_view *view = map_client_view(node->map);
    uint64_t digest = 0; /* a count would miss that one key was forgotten, and another revoked */
    uint32_t ending = 0;
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        const struct map_key *key = &view->keys[i];
        const struct rpc_caller owner = {.role = (enum key_role)key->role, .key = key->number};
        const bool refused = map_view_admit(view, &owner, RPC_HELLO, wall_ns(node)) < 0;
        digest += hash_u64(refused ? ~key->number : key->number);
        ending += !refused && key->rights.ends_ns;
    }
    if (digest != node->keys_digest)
        rpc_review_keys(node->rpc);
    node->keys_digest = digest;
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
