/* SPDX-License-Identifier: MIT */
/* What clients of NFS 4 have: opens, locks, delegations and layouts.
 *
 * Picture.
 *   client -> owners
 *          `-> states: open (owner, files) <- lock (owner, one of these files)
 *                      delegation (a file of its own)      layout
 *
 * Invariants.
 * S1. A state is in the tables, which hold one reference, until it ends. It holds its client, its
 *     owner and its files for as long as anybody holds it.
 * S2. An id has the gateway's number, the client's, and random bits. So it says why it is unknown.
 * S3. The locks of a state are given back before its file can be closed.
 * S4. An owner of 4.0 stays for a lease after his last state, for the number of his next call.
 *
 * Not here. The life of clients (clients.c). */
#include "front/nfs/state.h"

#include "base/hash.h"
#include "base/mem.h"
#include "client/client_lock.h"

enum {
    STATES_MAX = 1 << 19,
    CLIENT_STATES_MAX = 1 << 17,
    OWNERS_MAX = 1 << 18,
    OWNER_TURNOVER = 4096
};

struct v4_states {
    struct htable by_id, by_ino, owners;
    uint32_t counts[V4_LAYOUT + 1];
};

struct v4_states *states_new(void)
{
    struct v4_states *states = mem_zalloc(sizeof *states);
    htable_init(&states->by_id);
    htable_init(&states->by_ino);
    htable_init(&states->owners);
    return states;
}

uint32_t states_count(const struct v4_states *states, enum v4_kind kind)
{
    return states->counts[kind];
}

/* ---- owners ---------------------------------------------------------------------------------- */

uint64_t owner_number(const struct v4_client *client, struct slice name, enum v4_kind kind)
{
    return nfs_digest(client->gateway, client->owner_seed + kind, name);
}

static void owner_free(struct v4_owner *owner)
{
    struct v4_client *client = owner->client;
    htable_remove(&client->gateway->states->owners, &owner->node);
    list_remove(&owner->link);
    client->owner_count--;
    mem_free(owner->last_results);
    mem_free(owner);
}

void owners_forget(struct v4_client *client, uint64_t since_ns)
{
    struct v4_owner *owner, *after;
    list_for_each_safe (owner, after, &client->owners, link) {
        if (owner->refs == 0 && owner->used_ns <= since_ns)
            owner_free(owner);
    }
}

struct v4_owner *owner_take(struct v4_client *client, struct slice name, enum v4_kind kind,
                            bool make)
{
    struct htable *owners = &client->gateway->states->owners;
    const uint64_t number = owner_number(client, name, kind), key = number ^ hash_u64(client->id);
    struct htable_node *node = htable_first(owners, key);
    struct v4_owner *owner = node ? container_of(node, struct v4_owner, node) : NULL;
    if (!owner && make && client->owner_count >= client->state_count + OWNER_TURNOVER)
        owners_forget(client, env_now_ns());
    if (!owner && make && owners->count < OWNERS_MAX) {
        owner = mem_alloc(sizeof *owner);
        *owner = (struct v4_owner){.client = client, .number = number};
        fiber_mutex_init(&owner->turn);
        htable_insert(owners, &owner->node, key);
        list_push_back(&client->owners, &owner->link);
        client->owner_count++;
    }
    if (owner)
        owner->refs++;
    return owner;
}

void owner_put(struct v4_owner *owner)
{
    if (!owner)
        return;
    owner->used_ns = env_now_ns();
    if (--owner->refs == 0 && (!owner->counts || owner->client->ended)) /* S4 */
        owner_free(owner);
}

/* ---- states ---------------------------------------------------------------------------------- */

static struct v4_state *numbered(struct v4_states *states, uint64_t number)
{
    struct htable_node *node = htable_first(&states->by_id, hash_u64(number));
    return node ? container_of(node, struct v4_state, by_id) : NULL;
}

struct v4_state *state_find(struct nfs_gateway *gateway, const struct stateid4 *id)
{
    return id->gateway == gateway->number ? numbered(gateway->states, id->number) : NULL;
}

struct v4_state *state_new(struct v4_client *client, enum v4_kind kind, const struct nfs_node *node,
                           struct v4_owner *owner)
{
    struct v4_states *states = client->gateway->states;
    struct stateid4 id = {.seqid = 1, .gateway = client->gateway->number};
    if (client->ended || client->state_count == CLIENT_STATES_MAX ||
        states->by_id.count == STATES_MAX)
        return NULL;
    do /* S2 */
        id.number = client->id << 32 | (uint32_t)env_entropy_u64();
    while (numbered(states, id.number));
    struct v4_state *state = mem_alloc(sizeof *state);
    *state = (struct v4_state){.client = v4_client_get(client),
                               .kind = kind,
                               .id = id,
                               .node = *node,
                               .refs = 2,
                               .owner = owner,
                               .share = {.ino = node->ino, .binds = true}};
    if (owner)
        owner->refs++;
    if (kind == V4_OPEN)
        share_add(client->gateway, &state->share);
    waitq_init(&state->changed);
    htable_insert(&states->by_id, &state->by_id, hash_u64(id.number));
    htable_insert(&states->by_ino, &state->by_ino, hash_u64(node->ino));
    list_push_back(&client->states, &state->link);
    client->state_count++;
    states->counts[kind]++;
    return state;
}

struct v4_state *state_get(struct v4_state *state)
{
    state->refs++;
    return state;
}

void state_put(struct v4_state *state)
{
    while (state && --state->refs == 0) {
        struct v4_state *open = state->open;
        assert(state->ended);
        nfs_file_put(state->file);
        nfs_file_put(state->writer);
        owner_put(state->owner);
        v4_client_put(state->client);
        mem_free(state);
        state = open;
    }
}

void state_advance(struct v4_state *state)
{
    state->id.seqid += state->id.seqid == UINT32_MAX ? 2 : 1; /* 0 stands for any */
}

/* The caller gets the reference of the tables. */
static void unlist(struct v4_state *state)
{
    struct v4_client *client = state->client;
    struct v4_states *states = client->gateway->states;
    state->ended = true;
    htable_remove(&states->by_id, &state->by_id);
    htable_remove(&states->by_ino, &state->by_ino);
    list_remove(&state->link);
    client->state_count--;
    client->revoked_count -= state->revoked;
    states->counts[state->kind] -= !state->revoked;
    if (state->kind == V4_OPEN)
        share_remove(client->gateway, &state->share);
    waitq_wake_all(&state->changed);
}

void state_revoke(struct v4_state *state)
{
    state->revoked = true;
    state->client->revoked_count++;
    state->client->gateway->states->counts[state->kind]--;
    waitq_wake_all(&state->changed);
}

/* S3. A late request must not meet the locks of the client's next boot, whose owners have the same
 * numbers. Nothing wakes this when the export goes. */
static may_yield void end_lock(struct v4_state *lock)
{
    unlist(lock);
    if (export_key(lock->node.export)) /* else it may wait for ever: X3 in export.c */
        client_unlock(lock->file->open, lock->owner->number);
    while (lock->calls > 0 && export_key(lock->node.export))
        (void)waitq_wait(&lock->changed, env_now_ns() + NS_PER_S);
    state_put(lock);
}

static struct v4_state *lock_under(struct v4_state *open)
{
    struct v4_state *lock = NULL;
    while ((lock = state_next(open->client->gateway, open->node.ino, V4_LOCK, lock)) &&
           lock->open != open)
        continue;
    return lock;
}

void state_end(struct v4_state *state)
{
    struct v4_state *lock;
    if (state->ended)
        return;
    if (state->kind == V4_LOCK) {
        end_lock(state);
        return;
    }
    unlist(state);
    while (state->kind == V4_OPEN && (lock = lock_under(state)))
        end_lock(lock);
    state_put(state);
}

struct v4_state *state_next(struct nfs_gateway *gateway, uint64_t ino, uint32_t kinds,
                            struct v4_state *after)
{
    struct htable_node *node =
        after ? htable_next(&after->by_ino) : htable_first(&gateway->states->by_ino, hash_u64(ino));
    for (; node; node = htable_next(node)) {
        struct v4_state *state = container_of(node, struct v4_state, by_ino);
        if ((state->kind & kinds) && !state->revoked)
            return state;
    }
    return NULL;
}

struct v4_state *state_of(struct v4_client *client, const struct nfs_node *node, uint32_t kinds,
                          const struct v4_owner *owner)
{
    struct v4_state *state = NULL;
    while ((state = state_next(client->gateway, node->ino, kinds, state))) {
        if (state->client == client && state->node.export == node->export &&
            (!owner || state->owner == owner))
            break;
    }
    return state;
}

struct v4_state **states_take(struct nfs_gateway *gateway, enum v4_kind kind, uint32_t *ret_count)
{
    struct v4_states *states = gateway->states;
    struct v4_state **all = mem_alloc((states->counts[kind] + 1) * sizeof(void *));
    struct htable_node *node = NULL;
    *ret_count = 0;
    while ((node = htable_walk(&states->by_id, node))) {
        struct v4_state *state = container_of(node, struct v4_state, by_id);
        if (state->kind == kind && !state->revoked)
            all[(*ret_count)++] = state_get(state);
    }
    return all;
}
