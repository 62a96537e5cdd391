/* SPDX-License-Identifier: MIT */
/* Compounds of NFS 4.0, 4.1 and 4.2.
 *
 * One fiber serves a compound, operation by operation, until one fails. The table says what an
 * operation takes, and what has to be true before it runs.
 *
 * Invariants.
 * C1. An operation is decoded when its turn comes, and freed after it. With V4_OPS_MAX, a compound
 *     costs its request, its reply, and one operation.
 * C2. The export of the current handle admits the caller before each operation that uses the
 *     handle.
 * C3. Results that do not fit are replaced by an error, for which there is always room.
 * C4. An operation holds the states that it uses. They may end meanwhile, but stay in memory.
 *
 * Not here. Slots (session.c), and repetitions of 4.0 (replay.c). */
#include "front/nfs/v4.h"

#include <sys/stat.h>

#include "base/mem.h"

enum { OP_SEQUENCE = 53, OP_SETATTR = 34, OP_LAST_0 = 39, OP_LAST_1 = 58, MINOR_MAX = 2 };
enum { REPLY_BYTES_MAX = NFS_IO_MAX + (6 << 10), ERROR_BYTES = 16 /* C3 */ };

enum {
    PLACE = 1,          /* needs the current handle, */
    ADMITS = 2 | PLACE, /* whose export admits the caller, */
    INODE = 4 | ADMITS, /* and which is not the root */
    SAVED = 8,          /* needs the saved handle, of the same export */
    CHANGES = 16,
    ONLY_0 = 32,
    ALONE = 64, /* may stand alone, without a SEQUENCE */
};

static const struct nfs_verb verbs[] = {
    [3] = {"access", NFS_TAKES_WORD(uint32_t), v4_op_access, ADMITS},
    [4] = {"close", NFS_TAKES(close4), v4_op_close, INODE | CHANGES},
    [5] = {"commit", NFS_TAKES(commit4), v4_op_commit, INODE},
    [6] = {"create", NFS_TAKES(create4), v4_op_create, INODE | CHANGES},
    [8] = {"delegreturn", NFS_TAKES(stateid4), v4_op_delegreturn, INODE | CHANGES},
    [9] = {"getattr", NFS_TAKES(bits), v4_op_getattr, ADMITS},
    [10] = {"getfh", NFS_TAKES_NOTHING, v4_op_getfh, PLACE},
    [11] = {"link", NFS_TAKES(slice), v4_op_link, INODE | SAVED | CHANGES},
    [12] = {"lock", NFS_TAKES(lock4), v4_op_lock, INODE | CHANGES},
    [13] = {"lockt", NFS_TAKES(lockt4), v4_op_lockt, INODE},
    [14] = {"locku", NFS_TAKES(locku4), v4_op_locku, INODE | CHANGES},
    [15] = {"lookup", NFS_TAKES(slice), v4_op_lookup, ADMITS},
    [16] = {"lookupp", NFS_TAKES_NOTHING, v4_op_lookupp, ADMITS},
    [17] = {"nverify", NFS_TAKES(attrs4), v4_op_nverify, ADMITS},
    [18] = {"open", NFS_TAKES(open4), v4_op_open, ADMITS | CHANGES},
    [20] = {"open_confirm", NFS_TAKES(confirm4), v4_op_open_confirm, INODE | CHANGES | ONLY_0},
    [21] = {"open_downgrade", NFS_TAKES(downgrade4), v4_op_downgrade, INODE | CHANGES},
    [22] = {"putfh", NFS_TAKES(slice), v4_op_putfh, 0},
    [23] = {"putpubfh", NFS_TAKES_NOTHING, v4_op_putrootfh, 0},
    [24] = {"putrootfh", NFS_TAKES_NOTHING, v4_op_putrootfh, 0},
    [25] = {"read", NFS_TAKES(read4), v4_op_read, INODE},
    [26] = {"readdir", NFS_TAKES(readdir4), v4_op_readdir, ADMITS},
    [27] = {"readlink", NFS_TAKES_NOTHING, v4_op_readlink, INODE},
    [28] = {"remove", NFS_TAKES(slice), v4_op_remove, INODE | CHANGES},
    [29] = {"rename", NFS_TAKES(rename4), v4_op_rename, INODE | SAVED | CHANGES},
    [30] = {"renew", NFS_TAKES_WORD(uint64_t), v4_op_renew, ONLY_0},
    [31] = {"restorefh", NFS_TAKES_NOTHING, v4_op_restorefh, 0},
    [32] = {"savefh", NFS_TAKES_NOTHING, v4_op_savefh, PLACE},
    [33] = {"secinfo", NFS_TAKES(slice), v4_op_secinfo, PLACE},
    [34] = {"setattr", NFS_TAKES(setattr4), v4_op_setattr, INODE | CHANGES},
    [35] = {"setclientid", NFS_TAKES(setclientid4), v4_op_setclientid, ONLY_0},
    [36] = {"setclientid_confirm", NFS_TAKES(clientid4), v4_op_confirm_client, ONLY_0},
    [37] = {"verify", NFS_TAKES(attrs4), v4_op_verify, ADMITS},
    [38] = {"write", NFS_TAKES(write4), v4_op_write, INODE},
    [39] = {"release_lockowner", NFS_TAKES(owner4), v4_op_release_owner, ONLY_0},
    [40] = {"backchannel_ctl", NFS_TAKES(callback4), v4_op_backchannel, 0},
    [41] = {"bind_conn", NFS_TAKES(bind4), v4_op_bind, ALONE},
    [42] = {"exchange_id", NFS_TAKES(exchange4), v4_op_exchange_id, ALONE},
    [43] = {"create_session", NFS_TAKES(create_session4), v4_op_create_session, ALONE},
    [44] = {"destroy_session", NFS_TAKES(sessionid4), v4_op_destroy_session, ALONE},
    [45] = {"free_stateid", NFS_TAKES(stateid4), v4_op_free_stateid, 0},
    [47] = {"getdeviceinfo", NFS_TAKES(getdevice4), v4_op_getdeviceinfo, 0},
    [49] = {"layoutcommit", NFS_TAKES(layoutcommit4), v4_op_layoutcommit, INODE},
    [50] = {"layoutget", NFS_TAKES(layoutget4), v4_op_layoutget, INODE},
    [51] = {"layoutreturn", NFS_TAKES(layoutreturn4), v4_op_layoutreturn, 0},
    [52] = {"secinfo_no_name", NFS_TAKES_WORD(uint32_t), v4_op_secinfo_no_name, PLACE},
    [53] = {"sequence", NFS_TAKES(sequence4), v4_op_sequence, 0},
    [55] = {"test_stateid", NFS_TAKES(stateids4), v4_op_test_stateid, 0},
    [57] = {"destroy_clientid", NFS_TAKES_WORD(uint64_t), v4_op_destroy_client, ALONE},
    [58] = {"reclaim_complete", NFS_TAKES_WORD(uint32_t), v4_op_reclaim_complete, 0},
    [59] = {"allocate", NFS_TAKES(range4), v4_op_allocate, INODE | CHANGES},
    [60] = {"copy", NFS_TAKES(copy4), v4_op_copy, INODE | SAVED | CHANGES},
    [62] = {"deallocate", NFS_TAKES(range4), v4_op_deallocate, INODE | CHANGES},
    [64] = {"layouterror", NFS_TAKES(layouterror4), v4_op_layouterror, INODE},
    [69] = {"seek", NFS_TAKES(seek4), v4_op_seek, INODE},
    [71] = {"clone", NFS_TAKES(clone4), v4_op_clone, INODE | SAVED | CHANGES},
    [72] = {"getxattr", NFS_TAKES(slice), v4_op_getxattr, INODE},
    [73] = {"setxattr", NFS_TAKES(setxattr4), v4_op_setxattr, INODE | CHANGES},
    [74] = {"listxattrs", NFS_TAKES(listxattrs4), v4_op_listxattrs, INODE},
    [75] = {"removexattr", NFS_TAKES(slice), v4_op_removexattr, INODE | CHANGES},
};
static_assert(NFS_SERVED_V4 + ARRAY_COUNT(verbs) <= NFS_SERVED_MAX, "each one is counted");

/* ---- for the operations ---------------------------------------------------------------------- */

int v4_check_name(struct slice name)
{
    if (name.bytes == 0)
        return -EINVAL;
    if (name.bytes > META_NAME_MAX)
        return -ENAMETOOLONG;
    return memchr(name.data, '/', name.bytes) || memchr(name.data, 0, name.bytes) ||
                   (name.bytes <= 2 && memcmp(name.data, "..", name.bytes) == 0)
               ? V4_BADNAME
               : 0;
}

int v4_check_regular(const struct nfs_call *call, const struct wire_attr *attr)
{
    if (S_ISREG(attr->mode))
        return 0;
    if (S_ISDIR(attr->mode))
        return -EISDIR;
    if (call->compound->head.minor == 0)
        return -EINVAL;
    return S_ISLNK(attr->mode) ? V4_SYMLINK : V4_WRONG_TYPE;
}

int v4_client_of(struct nfs_call *call, uint64_t id, struct v4_client **ret_client)
{
    struct compound *compound = call->compound;
    struct v4_client *client = compound->client;
    if (!client) {
        client = v4_client_find(call->gateway, id);
        if (!client || !client->confirmed || client->has_sessions)
            return !client && id >> 32 == call->gateway->number ? V4_EXPIRED : V4_STALE_CLIENTID;
        v4_client_renew(client);
        assert(!compound->named);
        compound->named = v4_client_get(client);
        client->calls++;
    }
    *ret_client = client;
    return 0;
}

struct v4_state *v4_hold(struct nfs_call *call, struct v4_state *state)
{
    struct v4_state **held = call->compound->held;
    uint32_t i = 0;
    while (i < V4_HELD_MAX && held[i])
        i++;
    assert(i < V4_HELD_MAX);
    state->client->calls++;
    return held[i] = state;
}

static bool is_current(const struct nfs_call *call, const struct stateid4 *id)
{
    return call->compound->head.minor > 0 && id->seqid == 1 && id->gateway == 0 && id->number == 0;
}

int v4_state_at(struct nfs_call *call, const struct v4_place *place, const struct stateid4 *id,
                uint32_t kinds, struct v4_state **ret_state)
{
    const struct v4_client *client = call->compound->client;
    if (is_current(call, id))
        id = &place->stateid;
    struct v4_state *state = state_find(call->gateway, id);
    if (!state && !client && id->gateway != 0 && id->gateway != UINT32_MAX) {
        if (id->gateway != call->gateway->number)
            return V4_STALE_STATEID;
        if (!v4_client_find(call->gateway, (uint64_t)id->gateway << 32 | id->number >> 32))
            return V4_EXPIRED;
    }
    if (!state || !(state->kind & kinds) || state->node.ino != place->node.ino ||
        state->node.export != place->node.export ||
        (client ? state->client != client : state->client->has_sessions))
        return V4_BAD_STATEID;
    if (state->revoked)
        return V4_DELEG_REVOKED;
    v4_client_renew(state->client);
    *ret_state = v4_hold(call, state_get(state));
    return 0;
}

int v4_check_seqid(const struct nfs_call *call, const struct v4_state *state,
                   const struct stateid4 *id)
{
    if (state->ended)
        return V4_BAD_STATEID;
    if (id->seqid == state->id.seqid || is_current(call, id) ||
        (id->seqid == 0 && call->compound->head.minor > 0))
        return 0;
    return (int32_t)(id->seqid - state->id.seqid) > 0 ? V4_BAD_STATEID : V4_OLD_STATEID;
}

int v4_take_turn(struct nfs_call *call, struct v4_owner *owner, uint32_t seqid)
{
    struct compound *compound = call->compound;
    assert(!compound->owner);
    owner->refs++;
    compound->owner = owner;
    compound->seqid = seqid;
    fiber_mutex_lock(&owner->turn); /* in 4.1, too: two opens of an owner make one state */
    if (compound->head.minor > 0 || !owner->counts || seqid == owner->seqid + 1)
        return 0;
    if (seqid != owner->seqid || owner->last.op != compound->op)
        return V4_BAD_SEQID;
    call_put(call, encoded, &(struct encoded){slice_of(owner->last_results, owner->last_bytes)});
    compound->current.node = owner->last_node;
    return V4_REPEATED;
}

int v4_state_turn(struct nfs_call *call, const struct stateid4 *id, uint32_t seqid,
                  enum v4_kind kind, struct v4_state **ret_state)
{
    int result = v4_state_at(call, &call->compound->current, id, kind, ret_state);
    if (result == 0)
        result = v4_take_turn(call, (*ret_state)->owner, seqid);
    return result != 0 ? result : v4_check_seqid(call, *ret_state, id);
}

void v4_put_stateid(struct nfs_call *call, const struct v4_state *state)
{
    call->compound->current.stateid = state->id;
    call_put(call, stateid4, &call->compound->current.stateid);
}

int v4_pass(struct nfs_call *call, uint32_t gateway, int otherwise)
{
    if (call->passed || call->compound->index > 0 || !trunk_knows(call->gateway, gateway))
        return otherwise;
    const uint32_t at = call_tell(call);
    if (trunk_pass(call, gateway, call->compound->whole) < 0)
        return otherwise;
    const struct slice results = call_since(call, at);
    memmove(call->reply->data + call->body_at, results.data, results.bytes);
    call_rewind(call, call->body_at + results.bytes);
    return V4_ANSWERED;
}

/* ---- one operation --------------------------------------------------------------------------- */

/* RFC 7530, 9.1.7 */
static bool uses_seqid(uint32_t status)
{
    return status != V4_STALE_CLIENTID && status != V4_STALE_STATEID && status != V4_BAD_STATEID &&
           status != V4_BAD_SEQID && status != V4_BADXDR && status != V4_RESOURCE &&
           status != V4_NOFILEHANDLE;
}

static void end_turn(struct nfs_call *call, uint32_t status, struct slice results, bool is_new)
{
    struct compound *compound = call->compound;
    struct v4_owner *owner = compound->owner;
    if (compound->head.minor == 0 && is_new && uses_seqid(status)) {
        owner->counts = true;
        owner->seqid = compound->seqid;
        owner->last = (struct op4_res){compound->op, status};
        owner->last_node = compound->current.node;
        owner->last_results = mem_realloc(owner->last_results, results.bytes + 1);
        owner->last_bytes = results.bytes;
        memcpy(owner->last_results, results.data, results.bytes);
    }
    fiber_mutex_unlock(&owner->turn);
    owner_put(owner);
    compound->owner = NULL;
}

/* C4 */
static void let_go(struct compound *compound)
{
    for (uint32_t i = 0; i < V4_HELD_MAX && compound->held[i]; i++) {
        compound->held[i]->client->calls--;
        state_put(compound->held[i]);
        compound->held[i] = NULL;
    }
    if (compound->named)
        compound->named->calls--;
    v4_client_put(compound->named);
    compound->named = NULL;
}

static bool has(uint32_t flags, uint32_t all)
{
    return (flags & all) == all;
}

static int check_order(const struct compound *compound, const struct nfs_verb *verb)
{
    if (compound->head.minor == 0)
        return 0;
    if (compound->index > 0)
        return compound->op == OP_SEQUENCE ? V4_SEQUENCE_POS
               : has(verb->flags, ONLY_0)  ? V4_NOTSUPP
                                           : 0;
    if (compound->op != OP_SEQUENCE && !has(verb->flags, ALONE))
        return V4_OP_NOT_IN_SESSION;
    return has(verb->flags, ALONE) && compound->head.count > 1 ? V4_NOT_ONLY_OP : 0;
}

/* C2 */
static int check_places(struct nfs_call *call, uint32_t flags)
{
    const struct compound *compound = call->compound;
    const struct nfs_export *export = compound->current.node.export;
    if ((has(flags, PLACE) && !compound->current.is_set) ||
        (has(flags, SAVED) && !compound->saved.is_set))
        return V4_NOFILEHANDLE;
    if (has(flags, INODE) && !export)
        return has(flags, CHANGES) ? -EROFS : -EISDIR;
    if (has(flags, SAVED) && compound->saved.node.export != export)
        return -EXDEV;
    return has(flags, ADMITS) && export ? export_admit(call, export) : 0;
}

static uint32_t status_of(int result)
{
    if (result == -EBADMSG)
        return V4_BADXDR;
    return result == -EKEYREJECTED ? V4_WRONGSEC : nfs_status(result);
}

/* C3 */
static uint32_t check_room(struct nfs_call *call)
{
    const struct compound *compound = call->compound;
    const uint32_t bytes =
        call_tell(call) + (compound->index + 1 < compound->head.count) * ERROR_BYTES;
    if (call->overflowed || bytes > compound->reply_bytes_max)
        return compound->head.minor == 0 ? V4_RESOURCE : V4_REP_TOO_BIG;
    return compound->caches && compound->index > 0 && bytes > compound->cached_bytes_max
               ? V4_REP_TOO_BIG_TO_CACHE
               : 0;
}

static bool is_legal(const struct compound *compound)
{
    static const uint32_t lasts[] = {OP_LAST_0, OP_LAST_1, ARRAY_COUNT(verbs) - 1};
    return compound->op >= 3 && compound->op <= lasts[compound->head.minor];
}

static may_yield int perform(struct nfs_call *call, const struct nfs_verb *verb)
{
    struct compound *compound = call->compound;
    int result = check_order(compound, verb);
    if (result == 0 && compound->index == V4_OPS_MAX)
        result = compound->head.minor == 0 ? V4_RESOURCE : V4_TOO_MANY_OPS;
    if (result == 0)
        result = verb->name ? check_places(call, verb->flags) : V4_NOTSUPP;
    if (result != 0)
        return result;
    compound->changes |= has(verb->flags, CHANGES);
    return call_verb(call, verb);
}

/* Append the next operation's results. Returns its status, or V4_ANSWERED. */
static may_yield uint32_t serve_one(struct nfs_call *call)
{
    struct compound *compound = call->compound;
    const uint64_t begun_ns = env_now_ns();
    const bool is_there = xdr_uint32_t(&call->in, &compound->op);
    if (!is_there || !is_legal(compound)) {
        const uint32_t status = is_there ? V4_OP_ILLEGAL : V4_BADXDR;
        call_put(call, op4_res, &(struct op4_res){V4_OP_ILLEGAL, status});
        return status;
    }
    const struct nfs_verb *verb = &verbs[compound->op];
    call_put(call, op4_res, &(struct op4_res){compound->op, 0});
    const uint32_t at = call_tell(call);
    const int result = perform(call, verb);
    uint32_t status = result == V4_REPEATED ? compound->owner->last.status : status_of(result);
    if (status == V4_ANSWERED)
        return status;
    const uint32_t too_big = check_room(call);
    const bool says_more = status == V4_DENIED || status == V4_TOOSMALL || status == V4_CLID_INUSE;
    status = too_big ? too_big : status;
    if (status != V4_OK && (too_big || !says_more))
        call_rewind(call, at);
    if (status != V4_OK && compound->op == OP_SETATTR)
        call_put(call, bits, &(struct bits){.more = false});
    call_patch(call, at - 4, status);
    if (compound->owner)
        end_turn(call, status, call_since(call, at), result != V4_REPEATED);
    let_go(compound);
    if (verb->name)
        call_count(call, NFS_SERVED_V4 + compound->op, verb->name, begun_ns, status);
    return status;
}

/* ---- the compound ---------------------------------------------------------------------------- */

static may_yield void serve_all(struct nfs_call *call)
{
    struct compound *compound = call->compound;
    uint32_t status = compound->head.minor > MINOR_MAX ? V4_MINOR_VERS_MISMATCH : V4_OK;
    call_put(call, compound4_res, &(struct compound4_res){.tag = compound->head.tag});
    const uint32_t count_at = call_tell(call) - 4;
    for (; status == V4_OK && compound->index < compound->head.count; compound->index++)
        status = serve_one(call);
    if (status == V4_ANSWERED)
        return;
    call_patch(call, call->body_at, status);
    call_patch(call, count_at, compound->index);
}

int v4_serve(struct nfs_call *call)
{
    struct compound compound = {.whole = call_rest(call), .reply_bytes_max = REPLY_BYTES_MAX};
    if (call->head.procedure != 1)
        return ONC_NO_PROCEDURE;
    if (!xdr_compound4(&call->in, &compound.head) || compound.head.tag.bytes > V4_OPAQUE_MAX)
        return ONC_GARBAGE;
    struct nfs_replay *replay = compound.head.minor == 0 ? replay_begin(call) : NULL;
    if (compound.head.minor == 0 && !replay)
        return ONC_SUCCESS;
    call->compound = &compound;
    serve_all(call);
    if (compound.session)
        session_finish(call);
    if (replay)
        replay_end(call, replay,
                   compound.changes || (compound.has_written && replay_is_likely(replay)));
    call->compound = NULL;
    return ONC_SUCCESS;
}
