/* SPDX-License-Identifier: MIT */
/* Delegations for reading (RFC 8881, 10.4).
 *
 * Problem. A client with a delegation uses a file's bytes and attributes, and takes shared locks on
 * it, without asking. It has to hear of any change first, wherever that is made.
 *
 * Way. The gateway has a lease of the cluster on the file, and a fiber renews it. Its open says
 * that nobody else may have the file open for writing (META_UNWRITTEN). When a server recalls
 * either, the gateway recalls the delegation, and answers when that is back.
 *
 *     granted --a change, no lease, LIFE_NS--> recalled --DELEGRETURN--> ended
 *                                                       `--a lease of NFS--> revoked
 *
 * Invariants.
 * D1. A delegation is in the tables before its lease is asked for, so no recall is missed.
 * D2. Changes by this gateway wait until it has ended or is revoked.
 *
 * Limits. The cluster waits for a second at most. After that, a slow client reads old bytes until
 * it has given the delegation back. So does one whose gateway has died, until it notices. Renewals
 * cost, so there are DELEGATIONS_MAX. */
#include "front/nfs/delegation.h"

#include "client/client_adapter.h"
#include "client/past.h"
#include "front/nfs/v4.h"

enum { DELEGATIONS_MAX = 512, CLIENT_DELEGATIONS_MAX = 128 };
#define LIFE_NS  (30 * NS_PER_S)
#define RENEW_NS (META_LEASE_NS / 2)
#define AGAIN_NS (100 * NS_PER_MS) /* a recall may overtake the reply that grants */

static void recall(struct v4_state *state)
{
    state->recalled = true;
    waitq_wake_all(&state->changed);
}

bool delegations_any(const struct nfs_gateway *gateway)
{
    return states_count(gateway->states, V4_DELEGATION) > 0;
}

int delegations_break(struct nfs_gateway *gateway, uint64_t ino)
{
    const uint64_t deadline_ns = env_now_ns() + CLIENT_PAGES_NS;
    struct v4_state *state = NULL;
    while ((state = state_next(gateway, ino, V4_DELEGATION, state)))
        recall(state);
    while ((state = state_next(gateway, ino, V4_DELEGATION, NULL))) {
        if (!state_get(state)->recalled)
            recall(state);
        const int result = waitq_wait(&state->changed, deadline_ns);
        state_put(state);
        if (result < 0)
            return -EAGAIN;
    }
    return 0;
}

void delegations_forget(void *context, uint64_t ino, struct slice name, bool pages)
{
    (void)pages;
    if (name.bytes == 0 && delegations_break(context, ino) < 0)
        return; /* the server waits no longer */
}

/* *change: 0, or that of the inode so far. */
static may_yield bool is_leased(struct v4_state *state, uint64_t *change)
{
    struct client *client = state->node.export->client;
    const uint64_t asked_ns = env_now_ns(), before = *change;
    struct wire_attr attr;
    if (client_getattr(client, &(struct client_cred){0}, state->node.ino, &attr) < 0)
        return false;
    *change = attr.change;
    return (before == 0 || before == attr.change) &&
           client_keep_attr_ns(client, &attr, asked_ns) > 0;
}

static may_yield void take_back(struct v4_state *state)
{
    struct v4_client *client = state->client;
    const uint64_t deadline_ns = env_now_ns() + client->gateway->options.lease_ns;
    struct nfs_handle room;
    struct cb_recall4 callback = {CB4_RECALL, state->id, false, handle_make(&state->node, &room)};
    bool told = false;
    for (uint64_t pause_ns = AGAIN_NS; !state->ended && env_now_ns() < deadline_ns; pause_ns *= 2) {
        told =
            told || v4_client_call(client, XDR_ITEM(cb_recall4, &callback), deadline_ns) == V4_OK;
        const uint64_t until_ns = told ? deadline_ns : MIN(env_now_ns() + pause_ns, deadline_ns);
        while (!state->ended && waitq_wait(&state->changed, until_ns) == 0)
            continue;
    }
    if (!state->ended && client->has_sessions)
        state_revoke(state);
    else
        state_end(state);
}

static may_yield void keep_fiber(void *arg)
{
    struct v4_state *state = arg;
    const uint64_t end_ns = env_now_ns() + LIFE_NS;
    while (!state->ended && !state->recalled && env_now_ns() < end_ns) {
        if (waitq_wait(&state->changed, env_now_ns() + RENEW_NS) < 0 &&
            !is_leased(state, &state->change))
            break;
    }
    state->recalled = true;
    take_back(state);
    (void)client_release(state->leased); /* nothing was written */
    state->client->delegation_count--;
    state_put(state);
}

struct v4_state *delegation_grant(struct nfs_call *call, struct v4_client *client)
{
    struct nfs_gateway *gateway = call->gateway;
    const struct nfs_node *node = &call->compound->current.node;
    struct client_cred cred = call->cred;
    if (!v4_client_hears(client) || client->delegation_count >= CLIENT_DELEGATIONS_MAX ||
        states_count(gateway->states, V4_DELEGATION) >= DELEGATIONS_MAX ||
        client_is_past(node->ino) || files_write(gateway, node->ino) ||
        state_of(client, node, V4_DELEGATION, NULL))
        return NULL;
    struct v4_state *state = state_new(client, V4_DELEGATION, node, NULL); /* D1 */
    if (!state)
        return NULL;
    v4_hold(call, state);
    cred.access = META_READS | META_UNWRITTEN;
    if (client_open(node->export->client, &cred, node->ino, &state->leased) == 0 &&
        is_leased(state, &state->change) && !state->recalled && !state->ended) {
        client->delegation_count++;
        fiber_spawn("nfs-delegation", keep_fiber, state_get(state));
        return state;
    }
    state_end(state);
    if (state->leased)
        (void)client_release(state->leased); /* nothing was written */
    return NULL;
}

int v4_op_delegreturn(struct nfs_call *call, const void *in)
{
    struct v4_state *state;
    int result = v4_state_at(call, &call->compound->current, in, V4_DELEGATION, &state);
    if (result == 0)
        result = v4_check_seqid(call, state, in);
    if (result == 0)
        state_end(state);
    return result;
}
