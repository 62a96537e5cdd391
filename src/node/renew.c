/* SPDX-License-Identifier: MIT */
/* Certificates renew themselves.
 *
 * Problem. A certificate ends after 90 days. Nobody is to think of that, and a cluster or a client
 * that was switched off for a year has to work at once.
 *
 * Way. Each node has the authority. It renews its own certificate when it starts, and looks again
 * each LOOK_NS. A caller whose certificate is due gets a new one with the answer to HELLO, and the
 * audit log says so. He uses it from then on, and writes it to his file (session/keys.c).
 *
 * Invariants.
 * R1. A new certificate has the same secret, role and number. So all copies of a key stay good, and
 *     one revocation ends all of them.
 * R2. Only a caller whom the gate has admitted gets one.
 * R3. The end of a certificate locks nobody out, so a wrong clock cannot. The map alone says whose
 *     key counts (gate.c).
 *
 * Limits. A signature blocks the reactor, so callers get one in PAUSE_NS. Who comes in between gets
 * his with a later connection. */
#include "base/log.h"
#include "node/node_internal.h"

#define LOOK_NS  (3600 * NS_PER_S)
#define PAUSE_NS (50 * NS_PER_MS)

static const char *renew_caller(void *context, const struct key_owner *owner)
{
    struct node *node = context;
    struct node_renewal *renewal = &node->renewal;
    if (owner->role == KEY_NODE || !key_is_due(owner) || env_now_ns() < renewal->next_ns)
        return NULL;
    renewal->next_ns = env_now_ns() + PAUSE_NS;
    return key_certify(node->authority, owner, renewal->text) == 0 ? renewal->text : NULL;
}

static void renew_own(struct timer *timer)
{
    struct node *node = container_of(timer, struct node, renewal.timer);
    struct node_renewal *renewal = &node->renewal;
    timer_arm(timer, env_now_ns() + LOOK_NS);
    if (!key_is_due(&renewal->own))
        return;
    if (key_certify(node->authority, &renewal->own, renewal->text) == 0 &&
        net_renew_key(renewal->text) == 0)
        renewal->own.ends_s = key_next_end_s();
    else
        log_warn("key", "why=\"the authority on the disk cannot sign this server's key\" "
                        "effect=\"the server goes on with its old certificate\"");
}

int node_renewal_start(struct node *node)
{
    const int result = key_read(node->keys, &node->renewal.own);
    if (result < 0)
        return result;
    timer_init(&node->renewal.timer, renew_own);
    renew_own(&node->renewal.timer);
    rpc_set_renewer(node->rpc, &(struct rpc_renewer){renew_caller, node});
    return 0;
}
