/* SPDX-License-Identifier: MIT */
/* One call of ONC RPC: who asks, which program, and the bytes of the reply.
 *
 * A reply begins in a small buffer. It moves to one of the largest size when something does not
 * fit, and then that is encoded again. */
#include "format/metric_probe.h"
#include "front/nfs/export.h"
#include "front/nfs/link.h"

enum { SMALL_REPLY_BYTES = 8 << 10, AUTH_BYTES_MAX = 400 };

/* ---- arguments and results ------------------------------------------------------------------- */

static void reply_new(struct nfs_call *call, uint32_t bytes, uint32_t keep)
{
    struct buf *old = call->reply;
    call->reply = buf_new(bytes);
    if (old)
        memcpy(call->reply->data, old->data, keep);
    buf_put(old);
    xdrmem_create(&call->out, (char *)call->reply->data, bytes, XDR_ENCODE);
    call_rewind(call, keep);
}

void call_init(struct nfs_call *call, struct slice arguments)
{
    const struct nfs_caller *caller = &call->caller;
    call->cred = (struct client_cred){.uid = caller->uid,
                                      .gid = caller->gid,
                                      .groups = caller->groups,
                                      .group_count = caller->group_count};
    xdr_read(&call->in, arguments);
    if (!call->reply)
        reply_new(call, SMALL_REPLY_BYTES, 0);
}

void call_fini(struct nfs_call *call)
{
    buf_put(call->reply);
    call->reply = NULL;
}

uint32_t call_tell(struct nfs_call *call)
{
    return xdr_getpos(&call->out);
}

void call_rewind(struct nfs_call *call, uint32_t at)
{
    const bool inside = xdr_setpos(&call->out, at);
    assert(inside);
    call->overflowed = false;
}

void call_patch(struct nfs_call *call, uint32_t at, uint32_t value)
{
    assert(at + sizeof value <= call_tell(call));
    be32_store(call->reply->data + at, value);
}

struct slice call_since(struct nfs_call *call, uint32_t at)
{
    return slice_of(call->reply->data + at, call_tell(call) - at);
}

struct slice call_rest(struct nfs_call *call)
{
    XDR copy = call->in;
    struct encoded rest = {0};
    (void)xdr_encoded(&copy, &rest); /* the rest is always there */
    return rest.bytes;
}

struct buf_slice call_payload(const struct nfs_call *call, struct slice bytes)
{
    const uint32_t offset = (uint32_t)((const uint8_t *)bytes.data - call->request->data);
    return (struct buf_slice){call->request, offset, bytes.bytes};
}

void call_put_item(struct nfs_call *call, struct xdr_item item)
{
    const uint32_t at = call_tell(call);
    if (call->overflowed || xdr_item(&call->out, item))
        return;
    if (call->reply->bytes < NFS_RECORD_MAX) {
        reply_new(call, NFS_RECORD_MAX, at);
        if (xdr_item(&call->out, item))
            return;
    }
    call_rewind(call, at);
    call->overflowed = true;
}

void call_put_u32(struct nfs_call *call, uint32_t value)
{
    call_put(call, uint32_t, &value);
}

void call_put_u64(struct nfs_call *call, uint64_t value)
{
    call_put(call, uint64_t, &value);
}

void call_put_bytes(struct nfs_call *call, struct slice bytes)
{
    call_put(call, slice, &bytes);
}

static bool_t encode_data(XDR *xdr, void *value)
{
    const struct client_data *data = *(const struct client_data **)value;
    uint32_t bytes = data->bytes;
    const uint32_t padded = (uint32_t)round_up(bytes, BYTES_PER_XDR_UNIT);
    uint8_t *place = xdr_uint32_t(xdr, &bytes) ? (uint8_t *)XDR_INLINE(xdr, padded) : NULL;
    if (!place)
        return false;
    client_data_copy(data, place);
    memset(place + bytes, 0, padded - bytes);
    return true;
}

void call_put_data(struct nfs_call *call, const struct client_data *data)
{
    call_put_item(call, (struct xdr_item){encode_data, &data});
}

int call_verb(struct nfs_call *call, const struct nfs_verb *verb)
{
    uint64_t room[NFS_ARGS_WORDS];
    const struct xdr_item arguments = {verb->arguments, room};
    assert(verb->arguments_bytes <= sizeof room);
    memset(room, 0, verb->arguments_bytes);
    const int result = xdr_item(&call->in, arguments) ? verb->serve(call, room) : -EBADMSG;
    xdr_item_fini(arguments);
    return result;
}

void call_count(struct nfs_call *call, uint32_t index, const char *name, uint64_t begun_ns,
                uint32_t status)
{
    struct nfs_served *served = &call->gateway->served[index];
    const struct metric_event event = {name, env_now_ns() - begun_ns, -(int64_t)status,
                                       call->caller.uid};
    assert(index < NFS_SERVED_MAX);
    served->name = name;
    served->errors += status != 0;
    metric_observe_NFS_DURATION(&served->durations, event);
}

/* ---- who asks -------------------------------------------------------------------------------- */

void call_accept(struct nfs_call *call, struct onc_auth verifier)
{
    call_rewind(call, NFS_MARK_BYTES);
    call_put(
        call, onc_accepted,
        &(struct onc_accepted){call->head.xid, ONC_REPLY, ONC_ACCEPTED, verifier, ONC_SUCCESS});
    call->body_at = call_tell(call);
}

static void deny(struct nfs_call *call, enum onc_denial denial, uint32_t why)
{
    call_rewind(call, NFS_MARK_BYTES);
    call_put(call, onc_denied,
             &(struct onc_denied){call->head.xid, ONC_REPLY, ONC_DENIED, denial, why});
}

static uint32_t id_of(uint32_t id)
{
    return id == UINT32_MAX ? NFS_NOBODY : id;
}

static int take_sys(struct nfs_call *call)
{
    struct nfs_caller *caller = &call->caller;
    struct onc_sys sys = {0};
    XDR xdr;
    xdr_read(&xdr, call->head.cred.body);
    const bool valid = xdr_onc_sys(&xdr, &sys);
    caller->uid = id_of(sys.uid);
    caller->gid = id_of(sys.gid);
    for (; valid && caller->group_count < sys.groups.groups_len; caller->group_count++)
        caller->groups[caller->group_count] = id_of(sys.groups.groups_val[caller->group_count]);
    xdr_item_fini(XDR_ITEM(onc_sys, &sys));
    return valid ? 0 : -ONC_BAD_CRED;
}

/* Returns as kerberos_begin. */
static may_yield int authenticate(struct nfs_call *call)
{
    const struct slice head = slice_of(call->request->data, xdr_getpos(&call->in));
    struct onc_auth verifier = {0};
    if (call->head.cred.body.bytes > AUTH_BYTES_MAX)
        return -ONC_BAD_CRED;
    if (!xdr_onc_auth(&call->in, &verifier) || verifier.body.bytes > AUTH_BYTES_MAX)
        return -ONC_BAD_VERIFIER;
    call->caller.proof = call->link && link_has_tls(call->link) ? MAP_EXPORT_TLS : 0;
    switch (call->head.cred.flavor) {
    case ONC_GSS:
        return call->gateway->kerberos ? kerberos_begin(call, head, verifier) : -ONC_BAD_CRED;
    case ONC_TLS:
        if (call->head.procedure != 0 || !call->link || !link_start_tls(call->link))
            return -ONC_BAD_CRED;
        call_accept(call, (struct onc_auth){ONC_NONE, slice_of_text("STARTTLS")});
        return KERBEROS_ANSWERED;
    case ONC_NONE:
    case ONC_SYS:
        call->caller.proof |= MAP_EXPORT_SYS;
        call_accept(call, (struct onc_auth){0});
        return call->head.cred.flavor == ONC_SYS ? take_sys(call) : 0;
    default:
        return -ONC_BAD_CRED;
    }
}

/* ---- programs -------------------------------------------------------------------------------- */

static const struct program {
    uint32_t number;
    struct onc_range versions;
    may_yield int (*serve)(struct nfs_call *call);
} programs[] = {
    {ONC_NFS, {3, 3}, v3_serve},       {ONC_NFS, {4, 4}, v4_serve},
    {ONC_MOUNT, {3, 3}, mountd_serve}, {ONC_NLM, {4, 4}, nlm_serve},
    {ONC_NSM, {1, 1}, nsm_serve},      {ONC_PORTMAP, {2, 4}, portmap_serve},
    {ONC_TRUNK, {1, 1}, trunk_serve},
};

/* Returns as the programs do. */
static may_yield int dispatch(struct nfs_call *call)
{
    const struct onc_call *head = &call->head;
    struct onc_range known = {UINT32_MAX, 0};
    for (const struct program *row = programs; row < programs + ARRAY_COUNT(programs); row++) {
        if (row->number != head->program_number)
            continue;
        if (head->program_version >= row->versions.low &&
            head->program_version <= row->versions.high) {
            const int result = head->procedure == 0 ? ONC_SUCCESS : row->serve(call);
            if (result != ONC_SUCCESS)
                call_rewind(call, call->body_at);
            return result;
        }
        known.low = MIN(known.low, row->versions.low);
        known.high = MAX(known.high, row->versions.high);
    }
    if (known.high == 0)
        return ONC_NO_PROGRAM;
    call_put(call, onc_range, &known);
    return ONC_NO_VERSION;
}

/* False: there is no reply. */
static may_yield bool answer(struct nfs_call *call)
{
    if (!xdr_onc_call(&call->in, &call->head) || call->head.kind != ONC_CALL)
        return false;
    if (call->head.rpc_version != ONC_VERSION) {
        deny(call, ONC_MISMATCH, ONC_VERSION);
        call_put_u32(call, ONC_VERSION);
        return true;
    }
    int result = authenticate(call);
    if (result == -ONC_BAD_CRED || result == -ONC_BAD_VERIFIER)
        exports_refuse_proof(call);
    if (result > 0)
        return result == KERBEROS_ANSWERED;
    if (result == 0) {
        call_init(call, call_rest(call));
        result = dispatch(call);
    }
    if (result > 0)
        call_patch(call, call->body_at - 4, result);
    if (result < 0)
        deny(call, ONC_AUTH_ERROR, -result);
    return !call->context || kerberos_end(call, result == ONC_SUCCESS);
}

struct buf_slice call_serve(struct nfs_gateway *gateway, struct nfs_link *link,
                            const struct stream_way *way, struct buf *request)
{
    struct nfs_call call = {.gateway = gateway,
                            .link = link,
                            .caller = {.way = *way, .uid = NFS_NOBODY, .gid = NFS_NOBODY},
                            .request = request};
    struct buf_slice reply = {0};
    call_init(&call, slice_of(request->data, request->bytes));
    if (answer(&call))
        reply = (struct buf_slice){buf_get(call.reply), 0, call_tell(&call)};
    call_fini(&call);
    return reply;
}
