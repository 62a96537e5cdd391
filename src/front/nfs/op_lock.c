/* SPDX-License-Identifier: MIT */
/* Byte-range locks. They are locks of the cluster that outlast this gateway, so the cluster decides
 * each of them, and each reclaim. A client that wants to wait asks again. */
#include "client/client_lock.h"
#include "front/nfs/v4.h"

enum { LOCK_READ = 1, LOCK_WRITE = 2, LOCK_WRITE_WAITS = 4 };

static int lock_of(uint32_t type, uint64_t offset, uint64_t bytes, struct client_lock *ret_lock)
{
    if (type < LOCK_READ || type > LOCK_WRITE_WAITS || bytes == 0 ||
        (bytes != UINT64_MAX && bytes > UINT64_MAX - offset))
        return -EINVAL;
    if (offset > RANGE_LAST_MAX)
        return V4_BAD_RANGE;
    const uint64_t last = bytes - 1 > RANGE_LAST_MAX - offset ? RANGE_LAST_MAX : offset + bytes - 1;
    *ret_lock = (struct client_lock){
        .lasts = true, .range = {offset, last, type % 2 ? RANGE_SHARED : RANGE_EXCLUSIVE, 0}};
    return 0;
}

/* The cluster knows owners only by number. */
static int deny(struct nfs_call *call, const struct range_lock *range)
{
    struct denied4 res = {.offset = range->first,
                          .bytes = range->last == RANGE_LAST_MAX ? UINT64_MAX
                                                                 : range->last - range->first + 1,
                          .type = range->mode == RANGE_SHARED ? LOCK_READ : LOCK_WRITE};
    call_put(call, denied4, &res);
    return V4_DENIED;
}

/* The lock state of an owner who may have none yet. */
static may_yield int first_state(struct nfs_call *call, const struct new_locker4 *args,
                                 struct v4_state **ret_state, bool *ret_is_new)
{
    struct v4_state *open;
    const int result = v4_state_turn(call, &args->open, args->open_seqid, V4_OPEN, &open);
    if (result != 0)
        return result;
    if (call->compound->head.minor == 0 && args->owner.client != open->client->id)
        return V4_BAD_STATEID;
    struct v4_owner *owner = owner_take(open->client, args->owner.name, V4_LOCK, true);
    struct v4_state *state = owner ? state_of(open->client, &open->node, V4_LOCK, owner) : NULL;
    *ret_is_new = !state;
    if (state) {
        state_get(state);
    } else if (owner && (state = state_new(open->client, V4_LOCK, &open->node, owner))) {
        state->open = state_get(open);
        state->file = nfs_file_get(open->writer ? open->writer : open->file);
        state->id.seqid = 0;
    }
    if (state && call->compound->head.minor == 0) {
        owner->counts = true;
        owner->seqid = args->seqid;
        owner->last.op = 0;
    }
    owner_put(owner);
    *ret_state = state ? v4_hold(call, state) : NULL;
    return state ? 0 : V4_DELAY;
}

static may_yield int change(struct v4_state *state, struct client_lock *lock)
{
    state->calls++;
    const int result = client_lock(state->file->open, lock, NULL);
    if (result == 0 && state->ended) /* its end has come before the lock */
        client_unlock(state->file->open, lock->owner);
    state->calls--;
    waitq_wake_all(&state->changed);
    return result;
}

static may_yield int take(struct nfs_call *call, struct v4_state *state, struct client_lock *lock)
{
    const struct v4_client *client = state->client;
    const uint32_t needs = lock->range.mode == RANGE_SHARED ? NFS_READS : NFS_WRITES;
    if (lock->reclaims ? !v4_client_may_reclaim(client)
                       : client->has_sessions && !client->reclaimed)
        return lock->reclaims ? V4_NO_GRACE : V4_GRACE;
    if (!(state->open->share.access & needs))
        return V4_OPENMODE;
    lock->owner = state->owner->number;
    const int result = change(state, lock);
    if (result == -EAGAIN && !lock->reclaims) {
        struct client_lock other = *lock;
        const bool is_there =
            client_getlock(state->file->open, &other) == 0 && other.range.mode != RANGE_FREE;
        return deny(call, is_there ? &other.range : &lock->range);
    }
    if (lock->reclaims && (result == -ENOENT || result == -EAGAIN))
        return result == -ENOENT ? V4_RECLAIM_BAD : V4_RECLAIM_CONFLICT;
    if (result == -ENOLCK) /* after V4_DELAY, a client would ask for ever */
        return V4_SERVERFAULT;
    return result == 0 && state->ended ? V4_BAD_STATEID : result;
}

int v4_op_lock(struct nfs_call *call, const void *in)
{
    const struct lock4 *args = in;
    const struct confirm4 *known = &args->locker.locker4_u.known;
    struct client_lock lock = {0};
    struct v4_state *state;
    bool is_new = false;
    int result = args->locker.is_new
                     ? first_state(call, &args->locker.locker4_u.fresh, &state, &is_new)
                     : v4_state_turn(call, &known->stateid, known->seqid, V4_LOCK, &state);
    if (result != 0)
        return result;
    result = lock_of(args->type, args->offset, args->bytes, &lock);
    lock.reclaims = args->reclaims;
    if (result == 0)
        result = take(call, state, &lock);
    if (result != 0 && is_new && state->id.seqid == 0)
        state_end(state);
    if (result != 0)
        return result;
    state_advance(state);
    v4_put_stateid(call, state);
    return 0;
}

int v4_op_lockt(struct nfs_call *call, const void *in)
{
    const struct lockt4 *args = in;
    const struct nfs_node *node = &call->compound->current.node;
    struct v4_client *client;
    struct client_lock lock;
    struct nfs_file *file = NULL;
    int result = v4_client_of(call, args->owner.client, &client);
    if (result == 0)
        result = lock_of(args->type, args->offset, args->bytes, &lock);
    if (result != 0)
        return result;
    result = nfs_file_borrow(call, node, NFS_READS, &file);
    if (result == -EACCES)
        result = nfs_file_borrow(call, node, NFS_WRITES, &file);
    lock.owner = owner_number(client, args->owner.name, V4_LOCK);
    if (result == 0)
        result = client_getlock(file->open, &lock);
    nfs_file_put(file);
    return result == 0 && lock.range.mode != RANGE_FREE ? deny(call, &lock.range) : result;
}

int v4_op_locku(struct nfs_call *call, const void *in)
{
    const struct locku4 *args = in;
    struct client_lock lock;
    struct v4_state *state;
    int result = v4_state_turn(call, &args->stateid, args->seqid, V4_LOCK, &state);
    if (result == 0)
        result = lock_of(args->type, args->offset, args->bytes, &lock);
    if (result != 0)
        return result;
    lock.owner = state->owner->number;
    lock.range.mode = RANGE_FREE;
    result = change(state, &lock);
    if (result != 0)
        return result;
    state_advance(state);
    v4_put_stateid(call, state);
    return 0;
}

static bool has_locks(const struct v4_state *state)
{
    return client_has_locks(state->file->open, state->owner->number) &&
           !client_lock_lost(state->file->open);
}

/* One of the owner's lock states; with locked, one that has locks. */
static struct v4_state *state_by(const struct v4_owner *owner, bool locked)
{
    struct v4_state *state;
    list_for_each (state, &owner->client->states, link) {
        if (state->owner == owner && (!locked || has_locks(state)))
            return state;
    }
    return NULL;
}

int v4_op_release_owner(struct nfs_call *call, const void *in)
{
    const struct owner4 *args = in;
    struct v4_client *client;
    struct v4_state *state;
    int result = v4_client_of(call, args->client, &client);
    struct v4_owner *owner = result == 0 ? owner_take(client, args->name, V4_LOCK, false) : NULL;
    if (owner && state_by(owner, true))
        result = V4_LOCKS_HELD;
    while (owner && result == 0 && (state = state_by(owner, false)))
        state_end(state);
    if (owner && result == 0)
        owner->counts = false;
    owner_put(owner);
    return result;
}

static struct v4_state *own_state(struct nfs_call *call, const struct stateid4 *id)
{
    struct v4_state *state = state_find(call->gateway, id);
    return state && state->client == call->compound->client ? state : NULL;
}

int v4_op_free_stateid(struct nfs_call *call, const void *in)
{
    const struct stateid4 *id = in;
    const bool is_current = id->seqid == 1 && id->gateway == 0 && id->number == 0;
    struct v4_state *state = own_state(call, is_current ? &call->compound->current.stateid : id);
    const int result = state ? v4_check_seqid(call, state, id) : V4_BAD_STATEID;
    if (result != 0)
        return result;
    if (state->kind == V4_LOCK ? has_locks(state) : !state->revoked)
        return V4_LOCKS_HELD;
    state_end(state);
    return 0;
}

int v4_op_test_stateid(struct nfs_call *call, const void *in)
{
    const struct stateids4 *args = in;
    call_put_u32(call, args->all.all_len);
    for (uint32_t i = 0; i < args->all.all_len; i++) {
        const struct stateid4 *id = &args->all.all_val[i];
        const struct v4_state *state = own_state(call, id);
        call_put_u32(call, !state           ? V4_BAD_STATEID
                           : state->revoked ? V4_DELEG_REVOKED
                                            : v4_check_seqid(call, state, id));
    }
    return 0;
}
