/* SPDX-License-Identifier: MIT */
/* Compounds that one gateway passes on to another one.
 *
 * Problem. A client may use one session at several gateways (RFC 8881, 2.10.5). Slots, opens and
 * locks have to be decided in one place.
 *
 * Way. A session lives at the gateway that made it. Another one authenticates the caller, and sends
 * him and his compound there, by a program of our own at the port of NFS.
 *
 * Invariants.
 * T1. Both messages are sealed by the secret that all gateways have. Each process derives a key of
 *     its own, and counts its nonces.
 * T2. A reply names the nonce of its call. A call that an eavesdropper repeats meets its slot.
 * T3. A passed compound is not passed again.
 *
 * Limits. Callbacks reach a client only by a connection to the session's own gateway. Bandwidth
 * grows by layouts, not by trunking. */
#include "base/mem.h"
#include "front/nfs/link.h"

enum { TRUNKS_MAX = 1024, TRUNK_PASS = 1, ENVELOPE_BYTES = 1024 };
#define PASS_NS (300 * NS_PER_S)
#define PING_NS (2 * NS_PER_S)

struct nfs_trunks {
    struct seal_key secret;
    uint64_t salt;
    uint64_t nonce;
    struct list all; /* the oldest first */
    uint32_t count;
};

struct trunk {
    struct list link;
    uint32_t gateway;
    struct nfs_link *connection;
};

/* What is sealed begins with this. A compound or its results follow; nothing does in a ping. */
struct trunk_head {
    uint64_t asked; /* the call's salt and nonce together; 0 in a call */
    uint32_t gateway;
    uint32_t zero;
    struct nfs_caller caller;
};

struct nfs_trunks *trunks_new(const struct seal_key *secret)
{
    struct nfs_trunks *trunks = mem_alloc(sizeof *trunks);
    *trunks = (struct nfs_trunks){.secret = *secret, .salt = env_entropy_u64()};
    list_init(&trunks->all);
    return trunks;
}

/* ---- envelopes ------------------------------------------------------------------------------- */

static struct seal_key key_of(const struct nfs_trunks *trunks, uint64_t salt)
{
    return seal_derive(slice_of(&trunks->secret, sizeof trunks->secret),
                       slice_of(&salt, sizeof salt));
}

static uint64_t name_of(const struct trunk_envelope *envelope)
{
    return (envelope->salt + 2 * envelope->nonce) | 1;
}

/* The envelope lies in what is returned, for buf_put. */
static struct buf *wrap(struct nfs_trunks *trunks, const struct trunk_head *head, struct slice body,
                        struct trunk_envelope *ret_envelope)
{
    const struct seal_key key = key_of(trunks, trunks->salt);
    const uint32_t bytes = (uint32_t)sizeof *head + body.bytes;
    struct buf *buf = buf_new(bytes + SEAL_TAG_BYTES);
    memcpy(buf->data, head, sizeof *head);
    if (body.bytes > 0)
        memcpy(buf->data + sizeof *head, body.data, body.bytes);
    seal(&key, ++trunks->nonce, slice_of(buf->data, bytes), buf->data);
    *ret_envelope =
        (struct trunk_envelope){trunks->salt, trunks->nonce, slice_of(buf->data, buf->bytes)};
    return buf;
}

/* In place: the envelope lies in buf. False: it is none of a gateway. */
static bool unwrap(const struct nfs_trunks *trunks, struct buf *buf,
                   const struct trunk_envelope *envelope, struct trunk_head *ret_head,
                   struct slice *ret_body)
{
    const struct seal_key key = key_of(trunks, envelope->salt);
    const struct slice sealed = envelope->sealed;
    uint8_t *plain = buf->data + ((const uint8_t *)sealed.data - buf->data);
    if (sealed.bytes < sizeof *ret_head + SEAL_TAG_BYTES ||
        !seal_open(&key, envelope->nonce, sealed, plain))
        return false;
    memcpy(ret_head, plain, sizeof *ret_head);
    *ret_body =
        slice_of(plain + sizeof *ret_head, sealed.bytes - sizeof *ret_head - SEAL_TAG_BYTES);
    return ret_head->caller.group_count <= META_GROUPS_MAX;
}

/* ---- serving --------------------------------------------------------------------------------- */

int trunk_serve(struct nfs_call *call)
{
    struct nfs_gateway *gateway = call->gateway;
    struct nfs_call inner = {.gateway = gateway, .passed = true, .request = call->request};
    struct trunk_envelope envelope;
    struct trunk_head head;
    struct slice compound;
    if (call->head.procedure != TRUNK_PASS)
        return ONC_NO_PROCEDURE;
    if (!xdr_trunk_envelope(&call->in, &envelope))
        return ONC_GARBAGE;
    if (!unwrap(gateway->trunks, call->request, &envelope, &head, &compound) || head.asked != 0 ||
        head.gateway != gateway->number)
        return -ONC_TOO_WEAK;
    link_trust(call->link);
    inner.caller = head.caller;
    inner.head.procedure = 1;
    call_init(&inner, compound);
    const int result = compound.bytes > 0 ? v4_serve(&inner) : ONC_SUCCESS;
    head.asked = name_of(&envelope);
    struct buf *buf = wrap(gateway->trunks, &head, call_since(&inner, 0), &envelope);
    call_put(call, trunk_envelope, &envelope);
    buf_put(buf);
    call_fini(&inner);
    return call->overflowed ? ONC_GARBAGE : result;
}

/* ---- passing --------------------------------------------------------------------------------- */

static struct trunk *find(const struct nfs_trunks *trunks, uint32_t number)
{
    struct trunk *trunk;
    list_for_each (trunk, &trunks->all, link) {
        if (trunk->gateway == number)
            return trunk;
    }
    return NULL;
}

static void forget(struct nfs_trunks *trunks, struct trunk *trunk)
{
    if (!trunk)
        return;
    list_remove(&trunk->link);
    trunks->count--;
    link_end(trunk->connection);
    mem_free(trunk);
}

/* call NULL: a ping. */
static may_yield int exchange(struct nfs_trunks *trunks, struct nfs_link *link, uint32_t number,
                              struct nfs_call *call, struct slice compound)
{
    struct trunk_head head = {.gateway = number};
    struct trunk_envelope envelope;
    struct slice results;
    if (call)
        head.caller = call->caller;
    struct buf *buf = wrap(trunks, &head, compound, &envelope);
    const uint64_t name = name_of(&envelope);
    struct link_ask ask = {.program = ONC_TRUNK,
                           .version = 1,
                           .procedure = TRUNK_PASS,
                           .arguments = XDR_ITEM(trunk_envelope, &envelope),
                           .bulk_bytes = buf->bytes,
                           .timeout_ns = call ? PASS_NS : PING_NS};
    const bool answered =
        link_ask(link, &ask) == 0 && xdr_trunk_envelope(&ask.results, &envelope) &&
        unwrap(trunks, ask.reply, &envelope, &head, &results) && head.asked == name;
    if (answered && call)
        call_put(call, encoded, &(struct encoded){results});
    buf_put(ask.reply);
    buf_put(buf);
    return answered ? 0 : -EHOSTDOWN;
}

bool trunk_knows(const struct nfs_gateway *gateway, uint32_t number)
{
    const struct trunk *trunk = find(gateway->trunks, number);
    return trunk && link_is_open(trunk->connection);
}

bool trunk_reach(struct nfs_gateway *gateway, uint32_t number, const struct net_addr *addr)
{
    struct nfs_trunks *trunks = gateway->trunks;
    const bool known = trunk_knows(gateway, number);
    struct nfs_link *link = known ? link_get(find(trunks, number)->connection) : NULL;
    if (!known && link_connect(gateway, addr, NULL, &link) < 0)
        return false;
    const bool answers = exchange(trunks, link, number, NULL, (struct slice){0}) == 0;
    if (!answers || known || trunk_knows(gateway, number)) {
        if (answers && known)
            link_put(link);
        else
            link_end(link); /* this ends what waits for that gateway, too */
        return answers;
    }
    forget(trunks, find(trunks, number));
    if (trunks->count == TRUNKS_MAX)
        forget(trunks, list_first(&trunks->all, struct trunk, link));
    struct trunk *trunk = mem_alloc(sizeof *trunk);
    *trunk = (struct trunk){.gateway = number, .connection = link};
    list_push_back(&trunks->all, &trunk->link);
    trunks->count++;
    return true;
}

/* A machine that has died closes no connection. So a call that takes long has it pinged. */
struct watch {
    struct timer timer;
    struct nfs_gateway *gateway;
    uint32_t number;
};

static may_yield void ping_fiber(void *arg)
{
    struct watch *watch = arg;
    if (trunk_knows(watch->gateway, watch->number))
        (void)trunk_reach(watch->gateway, watch->number, NULL); /* a failure closes the link */
    mem_free(watch);
}

static void on_slow(struct timer *timer)
{
    const struct watch *watch = container_of(timer, struct watch, timer);
    fiber_spawn("nfs-ping", ping_fiber, memcpy(mem_alloc(sizeof *watch), watch, sizeof *watch));
    timer_arm(timer, env_now_ns() + 2 * PING_NS);
}

int trunk_pass(struct nfs_call *call, uint32_t number, struct slice compound)
{
    struct nfs_trunks *trunks = call->gateway->trunks;
    struct watch watch = {.gateway = call->gateway, .number = number};
    assert(!call->passed); /* T3 */
    if (!trunk_knows(call->gateway, number) || compound.bytes > NFS_RECORD_MAX - ENVELOPE_BYTES)
        return -EHOSTDOWN; /* a record that is too long would end the link for all */
    timer_init(&watch.timer, on_slow);
    timer_arm(&watch.timer, env_now_ns() + PING_NS);
    const int result = exchange(trunks, find(trunks, number)->connection, number, call, compound);
    timer_cancel(&watch.timer);
    return result;
}
