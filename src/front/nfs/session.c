/* SPDX-License-Identifier: MIT */
/* Sessions of NFS 4.1 (RFC 8881, 2.10), and callbacks.
 *
 * A session has slots. A slot serves one compound at a time, each with the next number, and keeps
 * its results. A compound with the same number gets these, and is not served again.
 *
 * Invariants.
 * E1. No compound is served twice in a slot. If its results were not kept, the repetition hears so.
 * E2. Kept results go only to the user who asked for them, with the same proof. At another address
 *     he gets them only if they are of one export at most, and that export admits him there.
 * E3. All slots together keep CACHED_MAX bytes at most. Above that, compounds that ask for their
 *     results to be kept are delayed.
 * E4. A callback has the one slot of the back channel.
 * E5. A session serves only addresses that have an export, and its client's own. That one has to
 *     hear that its last export is gone.
 *
 * Limits. Slots are in this gateway's memory. After its death a client has a new session, and may
 * repeat there what the dead one has done. */
#include "base/mem.h"
#include "front/nfs/link.h"
#include "front/nfs/roster.h"
#include "front/nfs/v4.h"

enum {
    SLOTS_MAX = 32,
    SESSIONS_MAX = 4,
    CACHED_BYTES_MAX = 8192,
    SMALL_BYTES = 1024,
    ROOM_MIN = 128
};
enum { SESSION_BACK_CHANNEL = 2, SESSION_FLAGS = 7, CRED_BYTES = 512, CALLBACK_BYTES = 256 };
enum { BIND_FORE = 1, BIND_BACK = 2, BIND_FORE_OR_BOTH = 3, BIND_BACK_OR_BOTH = 7 };
enum { STATUS_CALLBACKS_DOWN = 1, STATUS_REVOKED = 0x40 };
#define CACHED_MAX (64 * MIB)

struct v4_slot {
    uint32_t sequence;
    bool busy, used;
    uint32_t proof; /* of who has asked, */
    uint64_t principal;
    struct net_addr peer;
    struct nfs_asked asked; /* and for which exports */
    void *results;          /* NULL: they were not kept */
    uint32_t bytes;
};

struct v4_session {
    struct list link;
    struct v4_client *client;
    struct sessionid4 id;
    uint32_t refs;
    uint32_t minor;
    struct channel4 fore;
    struct nfs_link *back;
    struct fiber_mutex back_slot;
    uint32_t back_sequence;
    uint32_t back_program;
    struct onc_auth back_cred; /* flavor ONC_GSS: there is none that we can show */
    uint32_t back_cred_room[CRED_BYTES / 4];
    struct v4_slot slots[SLOTS_MAX];
};

static void slot_clear(struct nfs_gateway *gateway, struct v4_slot *slot)
{
    gateway->cached_bytes -= slot->bytes;
    mem_free(slot->results);
    slot->results = NULL;
    slot->bytes = 0;
}

static void session_put(struct v4_session *session)
{
    if (--session->refs > 0)
        return;
    for (uint32_t i = 0; i < SLOTS_MAX; i++)
        slot_clear(session->client->gateway, &session->slots[i]);
    link_put(session->back);
    v4_client_put(session->client);
    mem_free(session);
}

static void session_end(struct v4_session *session)
{
    list_remove(&session->link);
    session->client->session_count--;
    session_put(session);
}

void sessions_end(struct v4_client *client)
{
    while (!list_empty(&client->sessions))
        session_end(list_first(&client->sessions, struct v4_session, link));
}

static bool is_at(const struct nfs_call *call, const struct net_addr *machine)
{
    return memcmp(call->caller.way.peer.ip, machine->ip, sizeof machine->ip) == 0;
}

static struct v4_session *own_session(struct nfs_gateway *gateway, const struct sessionid4 *id)
{
    const struct v4_client *client = v4_client_named(gateway, id->name);
    struct v4_session *session;
    if (!client || id->gateway != gateway->number)
        return NULL;
    list_for_each (session, &client->sessions, link) {
        if (session->id.number == id->number)
            return session;
    }
    return NULL;
}

/* 0, -EACCES, or as v4_pass. */
static may_yield int session_of(struct nfs_call *call, const struct sessionid4 *id,
                                struct v4_session **ret_session)
{
    struct nfs_gateway *gateway = call->gateway;
    const struct v4_session *session = own_session(gateway, id);
    struct roster_entry entry;
    if (session && !is_at(call, &session->client->way.peer) && !exports_know(call)) /* E5 */
        return -EACCES; /* after V4_BADSESSION, a client would make sessions for ever */
    *ret_session = own_session(gateway, id); /* it may have ended meanwhile */
    if (*ret_session)
        return 0;
    if (id->gateway == gateway->number || call->passed || !exports_know(call))
        return V4_BADSESSION;
    if (!trunk_knows(gateway, id->gateway) &&
        (roster_read(gateway, (struct roster_key){ROSTER_V4, id->name}, &entry) < 0 ||
         entry.gateway != id->gateway || !trunk_reach(gateway, id->gateway, &entry.way.local)))
        return V4_BADSESSION;
    return v4_pass(call, id->gateway, V4_BADSESSION);
}

/* ---- making and binding ---------------------------------------------------------------------- */

static void take_callback(struct v4_session *session, const struct callback4 *callback)
{
    session->back_program = callback->program_number;
    session->back_cred =
        (struct onc_auth){.flavor = callback->auths.auths_len ? ONC_GSS : ONC_NONE};
    for (uint32_t i = 0; i < callback->auths.auths_len && session->back_cred.flavor == ONC_GSS;
         i++) {
        struct callback_auth4 auth = callback->auths.auths_val[i];
        struct onc_sys *sys = &auth.callback_auth4_u.sys;
        if (auth.flavor == ONC_SYS && sys->machine.bytes > META_NAME_MAX)
            continue;
        session->back_cred.flavor = auth.flavor;
        if (auth.flavor == ONC_SYS)
            session->back_cred.body =
                xdr_write(session->back_cred_room, CRED_BYTES, XDR_ITEM(onc_sys, sys));
    }
}

static bool bind_back(struct nfs_call *call, struct v4_session *session)
{
    if (!call->link)
        return false;
    link_put(session->back);
    session->back = link_get(call->link);
    return true;
}

static struct channel4 channel_of(const struct channel4 *wanted, uint32_t slots)
{
    return (struct channel4){.request_bytes = MIN(wanted->request_bytes, (uint32_t)NFS_RECORD_MAX),
                             .reply_bytes = MIN(wanted->reply_bytes, NFS_IO_MAX + 4096u),
                             .cached_bytes = MIN(wanted->cached_bytes, (uint32_t)CACHED_BYTES_MAX),
                             .ops = MIN(wanted->ops, (uint32_t)V4_OPS_MAX),
                             .slots = MIN(wanted->slots, slots)};
}

static void session_new(struct nfs_call *call, struct v4_client *client,
                        const struct create_session4 *args)
{
    struct v4_session *session = mem_zalloc(sizeof *session);
    if (client->session_count == SESSIONS_MAX) /* its client has forgotten it, most likely */
        session_end(list_first(&client->sessions, struct v4_session, link));
    session->client = v4_client_get(client);
    session->id =
        (struct sessionid4){client->name, call->gateway->number, (uint32_t)env_entropy_u64()};
    session->refs = 1;
    session->minor = call->compound->head.minor;
    session->fore = channel_of(&args->fore, SLOTS_MAX);
    fiber_mutex_init(&session->back_slot);
    take_callback(session, &args->callback);
    list_push_back(&client->sessions, &session->link);
    client->session_count++;
    const bool calls_back = (args->flags & SESSION_BACK_CHANNEL) && bind_back(call, session);
    client->sequence = args->sequence;
    client->created = (struct create_session4_res){session->id, args->sequence,
                                                   calls_back ? SESSION_BACK_CHANNEL : 0,
                                                   session->fore, channel_of(&args->back, 1)};
}

static may_yield int create_session(struct nfs_call *call, struct v4_client *client,
                                    const struct create_session4 *args)
{
    if (client->confirmed && args->sequence == client->sequence)
        return 0;
    if (args->sequence != client->sequence + 1)
        return V4_SEQ_MISORDERED;
    if ((args->flags & ~(uint32_t)SESSION_FLAGS) || args->fore.slots == 0)
        return -EINVAL;
    if (args->fore.request_bytes < ROOM_MIN || args->fore.reply_bytes < ROOM_MIN)
        return V4_TOOSMALL;
    const int result = client->ended       ? V4_STALE_CLIENTID
                       : client->confirmed ? 0
                                           : v4_client_confirm(client);
    if (result == 0)
        session_new(call, client, args);
    return result;
}

int v4_op_create_session(struct nfs_call *call, const void *in)
{
    const struct create_session4 *args = in;
    struct v4_client *client = v4_client_find(call->gateway, args->client);
    if (!client || !client->has_sessions)
        return v4_pass(call, (uint32_t)(args->client >> 32), V4_STALE_CLIENTID);
    if (client->principal != v4_principal(call))
        return V4_CLID_INUSE;
    fiber_mutex_lock(&v4_client_get(client)->confirming);
    const int result = create_session(call, client, args);
    if (result == 0)
        call_put(call, create_session4_res, &client->created);
    fiber_mutex_unlock(&client->confirming);
    if (client->confirmed) /* else calls that fail would keep it for ever */
        v4_client_renew(client);
    v4_client_put(client);
    return result;
}

int v4_op_destroy_session(struct nfs_call *call, const void *in)
{
    const struct compound *compound = call->compound;
    struct v4_session *session;
    const int result = session_of(call, in, &session);
    if (result != 0)
        return result;
    if (session == compound->session && compound->index + 1 < compound->head.count)
        return V4_NOT_ONLY_OP;
    if (session->client->principal != v4_principal(call))
        return V4_WRONG_CRED;
    session_end(session);
    return 0;
}

int v4_op_bind(struct nfs_call *call, const void *in)
{
    const struct bind4 *args = in;
    struct bind4 res = {args->session, args->direction == BIND_BACK ? BIND_BACK : BIND_FORE, false};
    struct v4_session *session;
    if (call->compound->index > 0)
        return V4_NOT_ONLY_OP;
    const int result = session_of(call, &args->session, &session);
    if (result != 0)
        return result;
    if (args->direction == BIND_BACK || args->direction == BIND_FORE_OR_BOTH ||
        args->direction == BIND_BACK_OR_BOTH) {
        if (bind_back(call, session))
            res.direction |= BIND_BACK;
        else if (args->direction != BIND_FORE_OR_BOTH)
            return -EINVAL;
    } else if (args->direction != BIND_FORE) {
        return -EINVAL;
    }
    call_put(call, bind4, &res);
    return 0;
}

int v4_op_backchannel(struct nfs_call *call, const void *in)
{
    take_callback(call->compound->session, in);
    return 0;
}

/* ---- slots ----------------------------------------------------------------------------------- */

/* E2 */
static bool may_repeat(struct nfs_call *call, const struct v4_slot *slot)
{
    const struct nfs_asked *asked = &slot->asked;
    if (slot->principal != v4_principal(call) || slot->proof != call->caller.proof)
        return false;
    return is_at(call, &slot->peer) ||
           (!asked->several && (!asked->export || export_admit(call, asked->export) == 0));
}

/* E1 */
static int repeat(struct nfs_call *call, const struct v4_slot *slot)
{
    if (!may_repeat(call, slot))
        return V4_SEQ_FALSE_RETRY;
    if (!slot->results)
        return V4_RETRY_UNCACHED_REP;
    call_rewind(call, call->body_at);
    call_put(call, encoded, &(struct encoded){slice_of(slot->results, slot->bytes)});
    return V4_ANSWERED;
}

int v4_op_sequence(struct nfs_call *call, const void *in)
{
    const struct sequence4 *args = in;
    struct compound *compound = call->compound;
    struct v4_session *session;
    const int result = session_of(call, &args->slot.session, &session);
    if (result != 0)
        return result;
    struct v4_client *client = session->client;
    if (args->slot.slot >= session->fore.slots)
        return V4_BADSLOT;
    struct v4_slot *slot = &session->slots[args->slot.slot];
    if (slot->used && args->slot.sequence == slot->sequence)
        return slot->busy ? V4_DELAY : repeat(call, slot);
    if (args->slot.sequence != slot->sequence + 1 || slot->busy)
        return V4_SEQ_MISORDERED;
    if (compound->head.count > session->fore.ops)
        return V4_TOO_MANY_OPS;
    if (compound->whole.bytes > session->fore.request_bytes)
        return V4_REQ_TOO_BIG;
    if (args->cache && call->gateway->cached_bytes - slot->bytes >= CACHED_MAX) /* E3 */
        return V4_DELAY;
    slot_clear(call->gateway, slot);
    *slot = (struct v4_slot){.sequence = args->slot.sequence,
                             .busy = true,
                             .used = true,
                             .proof = call->caller.proof,
                             .principal = v4_principal(call),
                             .peer = call->caller.way.peer};
    session->refs++;
    client->calls++;
    compound->client = client;
    compound->session = session;
    compound->slot = slot;
    compound->caches = args->cache;
    compound->reply_bytes_max = session->fore.reply_bytes + NFS_MARK_BYTES;
    compound->cached_bytes_max = session->fore.cached_bytes + NFS_MARK_BYTES;
    v4_client_renew(client);
    link_trust(call->link);
    struct sequence4_res res = {args->slot, session->fore.slots - 1, 0};
    res.slot.highest = res.target;
    res.flags = (client->revoked_count > 0 ? STATUS_REVOKED : 0) |
                (!v4_client_hears(client) && call->link && v4_client_is_called(client)
                     ? STATUS_CALLBACKS_DOWN
                     : 0);
    call_put(call, sequence4_res, &res);
    return 0;
}

void session_finish(struct nfs_call *call)
{
    struct compound *compound = call->compound;
    struct v4_slot *slot = compound->slot;
    const struct slice results = call_since(call, call->body_at);
    if (compound->caches ||
        (results.bytes <= SMALL_BYTES && call->gateway->cached_bytes < CACHED_MAX / 2)) {
        slot->results = memcpy(mem_alloc(results.bytes), results.data, results.bytes);
        slot->bytes = results.bytes;
        call->gateway->cached_bytes += results.bytes;
    }
    slot->asked = call->asked;
    slot->busy = false;
    compound->client->calls--;
    v4_client_renew(compound->client);
    session_put(compound->session);
}

/* ---- callbacks ------------------------------------------------------------------------------- */

static struct v4_session *session_to_call(const struct v4_client *client)
{
    struct v4_session *session;
    list_for_each (session, &client->sessions, link) {
        if (link_is_open(session->back) && session->back_cred.flavor != ONC_GSS)
            return session;
    }
    return NULL;
}

bool v4_client_hears(const struct v4_client *client)
{
    return link_is_open(client->callback_link) || session_to_call(client);
}

bool v4_client_is_called(const struct v4_client *client)
{
    return client->delegation_count > 0;
}

static may_yield int call_back(struct nfs_link *link, struct link_ask *ask,
                               struct cb_compound4 *compound, struct cb_compound4_res *ret_res)
{
    ask->version = 1;
    ask->procedure = 1;
    ask->arguments = XDR_ITEM(cb_compound4, compound);
    const int result = link_ask_for(link, ask, XDR_ITEM(cb_compound4_res, ret_res));
    return result < 0 ? result : (int)MIN(ret_res->head.status, (uint32_t)INT32_MAX);
}

/* E4. After a call without a reply, the client may be at either number. */
static may_yield int call_session(struct v4_session *session, struct slice operation)
{
    uint32_t room[CALLBACK_BYTES / 4];
    struct cb_compound4_res res = {0};
    int result = V4_SEQ_MISORDERED;
    for (uint32_t i = 0; i < 2 && result == V4_SEQ_MISORDERED; i++) {
        struct cb_sequence4 sequence = {
            .op = CB4_SEQUENCE, .sequence.slot = {session->id, session->back_sequence + 1, 0, 0}};
        struct cb_compound4 compound = {
            .minor = session->minor,
            .count = 2,
            .first = {xdr_write(room, sizeof room, XDR_ITEM(cb_sequence4, &sequence))},
            .second = {operation}};
        struct link_ask ask = {.program = session->back_program, .cred = session->back_cred};
        result = call_back(session->back, &ask, &compound, &res);
        if (result < 0 || res.first.status == V4_OK)
            session->back_sequence++;
        else if (result == V4_SEQ_MISORDERED && i == 0)
            session->back_sequence--;
    }
    return result;
}

int v4_client_call(struct v4_client *client, struct xdr_item operation, uint64_t deadline_ns)
{
    uint32_t room[CALLBACK_BYTES / 4], cred_room[8];
    const struct slice bytes = xdr_write(room, sizeof room, operation);
    struct v4_session *session = session_to_call(client);
    if (session) {
        session->refs++;
        fiber_mutex_lock(&session->back_slot);
        const int result =
            env_now_ns() < deadline_ns ? call_session(session, bytes) : -ERR_TIMED_OUT;
        fiber_mutex_unlock(&session->back_slot);
        session_put(session);
        return result;
    }
    if (!link_is_open(client->callback_link)) {
        v4_client_probe(client);
        return -ERR_CONN_LOST;
    }
    struct cb_compound4 compound = {.ident = client->callback_ident, .count = 1, .first = {bytes}};
    struct link_ask ask = {
        .program = client->callback_program,
        .cred = {ONC_SYS, xdr_write(cred_room, sizeof cred_room,
                                    XDR_ITEM(onc_sys, &(struct onc_sys){.uid = 0}))}};
    return call_back(client->callback_link, &ask, &compound, &(struct cb_compound4_res){0});
}
