/* SPDX-License-Identifier: MIT */
/* Leases of the last primary.
 *
 * Problem. Leases are in the memory of the primary that granted them. The next one does not know
 * them. It could let nobody change anything until they have all ended, but that would be a second's
 * stall after each failure, also for the only mount of a cluster.
 *
 * Way. Before a session gets its first lease in a group, a row of the group names it. It is a row
 * of META_TABLE_REQUEST, so it goes with the other rows of a session that is silent. A new primary
 * waits only if the table names another session than the one that wants to change something. A
 * mount that ends says so, and its rows go. Commands take no leases.
 *
 * Invariants.
 * S1. Whoever has a lease is named by a row that has committed.
 * S2. Each question for a lease counts as a sign of life (replay.c). So the row is there for
 *     META_REPLAY_TTL_NS after the last one. After that it is written anew. */
#include "meta/stranger.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/delegation.h"
#include "meta/replay.h"

struct meta_lessee {
    struct htable_node node; /* in mg->lessees, by session */
    uint64_t session;
    uint64_t asked_ns; /* S2 */
    bool named;        /* S1 */
    bool asking;       /* its row is on its way */
};

static struct meta_lessee *lessee_find(const struct meta_group *mg, uint64_t session)
{
    struct htable_node *node = htable_first(&mg->lessees, hash_u64(session));
    return node ? container_of(node, struct meta_lessee, node) : NULL;
}

static struct meta_lessee *lessee_take(struct meta_group *mg, uint64_t session)
{
    struct meta_lessee *lessee = lessee_find(mg, session);
    if (lessee)
        return lessee;
    lessee = mem_zalloc(sizeof *lessee);
    lessee->session = session;
    lessee->asked_ns = env_now_ns();
    htable_insert(&mg->lessees, &lessee->node, hash_u64(session));
    return lessee;
}

int stranger_write_row(struct meta_group *mg, uint64_t session, uint32_t slot, bool there)
{
    const struct disk_request row = {0};
    struct store_batch batch;
    struct meta_key key;
    uint64_t seq;
    key_request(&key, mg->id, session, slot);
    store_batch_init(&batch);
    if (there)
        store_batch_put(&batch, key_slice(&key), slice_of(&row, sizeof row));
    else
        store_batch_del(&batch, key_slice(&key));
    int result = meta_append(mg, &batch, &seq);
    if (result == 0)
        result = meta_wait(mg, seq);
    store_batch_fini(&batch);
    return result;
}

struct naming {
    struct meta_group *mg;
    uint64_t session;
};

static may_yield void name_fiber(void *arg)
{
    struct naming *naming = arg;
    struct meta_group *mg = naming->mg;
    int result = stranger_write_row(mg, naming->session, META_LEASE_SLOT, true);
    struct meta_lessee *lessee = mg->dead ? NULL : lessee_find(mg, naming->session);
    if (lessee) {
        lessee->asking = false;
        lessee->named = result == 0;
    }
    if (result < 0)
        log_debug("meta-lessee", "group=%u error=%s", mg->id, error_name(result));
    mem_free(naming);
    meta_group_put(mg);
}

bool stranger_is_known(struct meta_group *mg, uint64_t session)
{
    struct meta_lessee *lessee = lessee_take(mg, session);
    if (env_now_ns() >= lessee->asked_ns + META_REPLAY_TTL_NS) /* S2 */
        lessee->named = false;
    lessee->asked_ns = env_now_ns();
    meta_replay_touch(mg, session);
    if (lessee->named || lessee->asking)
        return lessee->named;
    struct naming *naming = mem_alloc(sizeof *naming);
    *naming = (struct naming){meta_group_get(mg), session};
    lessee->asking = true;
    fiber_spawn("meta-lessee", name_fiber, naming);
    return false;
}

void stranger_forget(struct meta_group *mg, uint64_t session)
{
    struct meta_lessee *lessee = lessee_find(mg, session);
    if (!lessee)
        return;
    htable_remove(&mg->lessees, &lessee->node);
    mem_free(lessee);
}

int stranger_leaves(struct meta_group *mg, uint64_t session)
{
    if (!PLANT(META_LEAVER_AWAITED))
        lease_leave(&mg->service->leases, session, env_now_ns());
    struct meta_lessee *lessee = lessee_find(mg, session);
    if (!lessee || !lessee->named)
        return 0;
    lessee->named = false;
    lessee->asking = true; /* so it is given nothing meanwhile (S1) */
    int result =
        PLANT(META_LEAVER_NAMED) ? 0 : stranger_write_row(mg, session, META_LEASE_SLOT, false);
    if (!mg->dead)
        stranger_forget(mg, session);
    return result;
}

/* Rows come in order of session and slot, so the rows wanted are the last ones of a session. */
int strangers_find(struct meta_group *mg)
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key from, end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    int result;
    key_table_only(&end, mg->id, META_TABLE_REQUEST + 1);
    key_request(&from, mg->id, 0, 0);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0) {
        if (key.bytes != META_KEY_PREFIX + 12) {
            result = -ERR_CORRUPT_DISK;
            break;
        }
        uint64_t session = be64_load((const uint8_t *)key.data + META_KEY_PREFIX);
        uint32_t slot = be32_load((const uint8_t *)key.data + META_KEY_PREFIX + 8);
        if (slot == META_LEASE_SLOT) {
            lessee_take(mg, session)->named = true;
            mg->stranger = session;
            mg->strangers++;
        }
        if (slot == META_DELEGATE_SLOT)
            delegation_inherit(mg, session);
        const uint32_t next = slot < META_DELEGATE_SLOT ? slot + 1 : UINT32_MAX;
        key_request(&from, mg->id, session, MAX(next, (uint32_t)META_LEASE_SLOT));
        if (next > slot) /* else a damaged row would be found again and again */
            group_iter_seek(iter, key_slice(&from));
    }
    group_iter_free(iter);
    return result;
}

bool strangers_left(const struct meta_group *mg, uint64_t session)
{
    bool others = mg->strangers > 1 || (mg->strangers == 1 && mg->stranger != session);
    return others && env_now_ns() < mg->strangers_ns && !PLANT(META_STRANGERS_IGNORED);
}

uint32_t strangers_list(const struct meta_group *mg, uint64_t *ret_sessions, uint32_t room)
{
    uint32_t count = 0;
    struct htable_node *node;
    for (node = htable_walk(&mg->lessees, NULL); node; node = htable_walk(&mg->lessees, node)) {
        if (count < room)
            ret_sessions[count] = container_of(node, struct meta_lessee, node)->session;
        count++;
    }
    return count;
}

void strangers_forget(struct meta_group *mg)
{
    struct htable_node *node;
    while ((node = htable_any(&mg->lessees))) {
        htable_remove(&mg->lessees, node);
        mem_free(container_of(node, struct meta_lessee, node));
    }
    htable_fini(&mg->lessees);
}
