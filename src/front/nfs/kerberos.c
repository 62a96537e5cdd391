/* SPDX-License-Identifier: MIT */
/* RPCSEC_GSS version 1 (RFC 2203) with Kerberos, by the GSS-API of MIT.
 *
 * A client makes a *context* for each user, by his ticket. Then it signs the head of each call. It
 * may also sign or encrypt arguments and results. The user's name on this machine follows from
 * krb5.conf, and his numbers from the machine's user database. Who has none is a nobody.
 *
 * Invariants.
 * G1. A call counts once: a context has a window of sequence numbers. A repeated one is dropped.
 * G2. A sequence number moves the window only if its head is signed.
 * G3. At CONTEXTS_MAX, the context that is idle for longest goes. Its client makes another one.
 *     A context is made in one step, so a stranger leaves nothing behind.
 *
 * Limits. The user database may be slow, so a thread reads it. A context belongs to one gateway. */
#include <grp.h>
#include <gssapi/gssapi_ext.h>
#include <gssapi/gssapi_krb5.h>
#include <pwd.h>
#include <stdio.h>

#include "base/hash.h"
#include "base/mem.h"
#include "env/blocking.h"
#include "front/nfs/export.h"

enum { CONTEXTS_MAX = 16384, WINDOW = 512, TOKEN_BYTES_MAX = 64 << 10, NAME_BYTES_MAX = 256 };
#define SEQUENCE_MAX 0x80000000u

struct nfs_kerberos {
    gss_cred_id_t keys;
    struct blocking *thread;
    struct htable contexts; /* by handle */
    struct list used;       /* the one that is idle for longest first */
};

struct kerberos_context {
    struct htable_node node;
    struct list link;
    uint32_t refs;
    gss_ctx_id_t gss;
    uint64_t ends_ns;
    struct nfs_caller user; /* without way and proof */
    uint32_t highest;
    bool seen[WINDOW];
};

static gss_buffer_desc buffer_of(struct slice bytes)
{
    union {
        const void *read_only;
        void *as_gss_wants;
    } data = {bytes.data};
    return (gss_buffer_desc){bytes.bytes, data.as_gss_wants};
}

static struct slice slice_in(const gss_buffer_desc *buffer)
{
    return slice_of(buffer->value, buffer->length);
}

static void buffer_free(gss_buffer_desc *buffer)
{
    OM_uint32 minor;
    (void)gss_release_buffer(&minor, buffer); /* an empty one is fine */
}

int nfs_use_kerberos(struct nfs_gateway *gateway, const char *keytab, char *why, uint32_t room)
{
    /* A repeated ticket gives its thief no key to sign with, so no file has to remember tickets. */
    gss_key_value_element_desc settings[] = {{"rcache", "none:"}, {"keytab", keytab}};
    const gss_key_value_set_desc store = {keytab ? 2 : 1, settings};
    struct nfs_kerberos kerberos = {0};
    OM_uint32 minor, other, more = 0;
    if (gss_acquire_cred_from(&minor, GSS_C_NO_NAME, GSS_C_INDEFINITE, gss_mech_set_krb5,
                              GSS_C_ACCEPT, &store, &kerberos.keys, NULL, NULL) != GSS_S_COMPLETE) {
        gss_buffer_desc text = {0};
        (void)gss_display_status(&other, minor, GSS_C_MECH_CODE, GSS_C_NO_OID, &more, &text);
        snprintf(why, room, "%.*s", (int)text.length, text.value ? (char *)text.value : "");
        buffer_free(&text);
        return -ENOKEY;
    }
    const int result = blocking_new(1, 4, &kerberos.thread);
    if (result < 0) {
        snprintf(why, room, "%s", error_text(result));
        return result;
    }
    gateway->kerberos = memcpy(mem_alloc(sizeof kerberos), &kerberos, sizeof kerberos);
    htable_init(&gateway->kerberos->contexts);
    list_init(&gateway->kerberos->used);
    return 0;
}

/* ---- contexts -------------------------------------------------------------------------------- */

static void context_put(struct kerberos_context *context)
{
    OM_uint32 minor;
    if (--context->refs > 0)
        return;
    (void)gss_delete_sec_context(&minor, &context->gss, GSS_C_NO_BUFFER); /* there may be none */
    mem_free(context);
}

static void context_end(struct nfs_kerberos *kerberos, struct kerberos_context *context)
{
    htable_remove(&kerberos->contexts, &context->node);
    list_remove(&context->link);
    context_put(context);
}

struct lookup {
    char name[NAME_BYTES_MAX];
    struct nfs_caller *user;
};

/* On the thread. Groups behind the first META_GROUPS_MAX do not count. */
static int64_t look_up(void *arg)
{
    const struct lookup *lookup = arg;
    struct passwd row, *found = NULL;
    char room[8192];
    int count = META_GROUPS_MAX;
    if (getpwnam_r(lookup->name, &row, room, sizeof room, &found) != 0 || !found)
        return 0;
    lookup->user->uid = row.pw_uid;
    lookup->user->gid = row.pw_gid;
    (void)getgrouplist(lookup->name, row.pw_gid, lookup->user->groups, &count);
    lookup->user->group_count = MIN((uint32_t)count, (uint32_t)META_GROUPS_MAX);
    return 0;
}

static may_yield void find_user(struct nfs_kerberos *kerberos, gss_name_t name,
                                struct nfs_caller *user)
{
    struct lookup lookup = {.user = user};
    gss_buffer_desc text = {0};
    OM_uint32 minor;
    *user = (struct nfs_caller){.uid = NFS_NOBODY, .gid = NFS_NOBODY};
    (void)gss_display_name(&minor, name, &text, NULL); /* it has one */
    user->principal = hash_bytes(text.value, text.length, 0) | 1;
    buffer_free(&text);
    if (gss_localname(&minor, name, gss_mech_krb5, &text) == GSS_S_COMPLETE &&
        text.length < sizeof lookup.name) {
        memcpy(lookup.name, text.value, text.length);
        (void)blocking_call(kerberos->thread, look_up, &lookup); /* else he stays a nobody */
    }
    buffer_free(&text);
}

/* The head of the reply, with the signature of a number. */
static bool accept_signed(struct nfs_call *call, const struct kerberos_context *context,
                          uint32_t number)
{
    uint8_t word[4];
    gss_buffer_desc message = {sizeof word, word}, checksum = {0};
    OM_uint32 minor;
    be32_store(word, number);
    const bool done = gss_get_mic(&minor, context->gss, 0, &message, &checksum) == GSS_S_COMPLETE;
    call_accept(call, (struct onc_auth){ONC_GSS, slice_in(&checksum)});
    buffer_free(&checksum);
    return done;
}

static may_yield int make_context(struct nfs_call *call)
{
    struct nfs_kerberos *kerberos = call->gateway->kerberos;
    struct sec_init_res res = {.window = WINDOW};
    struct slice token;
    gss_buffer_desc answer = {0};
    gss_name_t name = GSS_C_NO_NAME;
    OM_uint32 minor, life_s = 0;
    if (call->head.procedure != 0 || !xdr_slice(&call->in, &token) || token.bytes > TOKEN_BYTES_MAX)
        return -ONC_BAD_CRED;
    if (!exports_know(call))
        return -ONC_TOO_WEAK;
    struct kerberos_context *context = mem_zalloc(sizeof *context);
    gss_buffer_desc input = buffer_of(token);
    context->refs = 1;
    res.major = gss_accept_sec_context(&res.minor, &context->gss, kerberos->keys, &input,
                                       GSS_C_NO_CHANNEL_BINDINGS, &name, NULL, &answer, NULL,
                                       &life_s, NULL);
    res.token = slice_in(&answer);
    if (res.major == GSS_S_COMPLETE)
        find_user(kerberos, name, &context->user);
    if (res.major == GSS_S_COMPLETE && accept_signed(call, context, WINDOW)) {
        if (kerberos->contexts.count == CONTEXTS_MAX) /* G3 */
            context_end(kerberos, list_first(&kerberos->used, struct kerberos_context, link));
        context->ends_ns = env_now_ns() + life_s * NS_PER_S;
        context->refs++;
        htable_insert(&kerberos->contexts, &context->node, env_entropy_u64());
        list_push_back(&kerberos->used, &context->link);
        res.handle = slice_of(&context->node.hash, sizeof context->node.hash);
    } else {
        res.major = GSS_ERROR(res.major) ? res.major : GSS_S_FAILURE;
        exports_refuse_proof(call);
        call_accept(call, (struct onc_auth){0});
    }
    call_put(call, sec_init_res, &res);
    (void)gss_release_name(&minor, &name); /* there may be none */
    buffer_free(&answer);
    context_put(context);
    return KERBEROS_ANSWERED;
}

/* ---- calls ----------------------------------------------------------------------------------- */

static bool is_signed(const struct kerberos_context *context, struct slice bytes,
                      struct slice checksum)
{
    gss_buffer_desc message = buffer_of(bytes), token = buffer_of(checksum);
    OM_uint32 minor;
    return !GSS_ERROR(gss_verify_mic(&minor, context->gss, &message, &token, NULL));
}

/* G1 */
static bool is_new(struct kerberos_context *context, uint32_t sequence)
{
    if (sequence + WINDOW <= context->highest)
        return false;
    for (uint32_t i = 0; i < WINDOW && context->highest + i < sequence; i++)
        context->seen[(context->highest + i + 1) % WINDOW] = false;
    context->highest = MAX(context->highest, sequence);
    const bool seen = context->seen[sequence % WINDOW];
    context->seen[sequence % WINDOW] = true;
    return !seen;
}

/* The arguments, behind their sequence number, stay in the request. */
static bool open_arguments(struct nfs_call *call, const struct kerberos_context *context)
{
    struct sec_signed sealed = {0};
    gss_buffer_desc plain = {0};
    OM_uint32 minor;
    uint32_t sequence;
    int encrypted = 0;
    if (call->sec.service == SEC_PLAIN)
        return true;
    if (!xdr_slice(&call->in, &sealed.body))
        return false;
    if (call->sec.service == SEC_INTEGRITY && !(xdr_slice(&call->in, &sealed.checksum) &&
                                                is_signed(context, sealed.body, sealed.checksum)))
        return false;
    if (call->sec.service == SEC_PRIVACY) {
        gss_buffer_desc input = buffer_of(sealed.body);
        const bool done =
            !GSS_ERROR(gss_unwrap(&minor, context->gss, &input, &plain, &encrypted, NULL)) &&
            encrypted && plain.length > 0 && plain.length <= input.length;
        if (done)
            memcpy(input.value, plain.value, plain.length);
        sealed.body.bytes = done ? (uint32_t)plain.length : 0;
        buffer_free(&plain);
    }
    xdr_read(&call->in, sealed.body);
    return xdr_uint32_t(&call->in, &sequence) && sequence == call->sec.sequence;
}

static struct kerberos_context *context_of(struct nfs_kerberos *kerberos, struct slice handle)
{
    uint64_t number;
    if (handle.bytes != sizeof number)
        return NULL;
    memcpy(&number, handle.data, sizeof number);
    struct htable_node *node = htable_first(&kerberos->contexts, number);
    return node ? container_of(node, struct kerberos_context, node) : NULL;
}

int kerberos_begin(struct nfs_call *call, struct slice signed_head, struct onc_auth verifier)
{
    struct nfs_kerberos *kerberos = call->gateway->kerberos;
    const struct sec_cred *sec = &call->sec;
    struct nfs_caller *caller = &call->caller;
    XDR xdr;
    xdr_read(&xdr, call->head.cred.body);
    if (!xdr_sec_cred(&xdr, &call->sec) || sec->sec_version != 1 || sec->step > SEC_DESTROY)
        return -ONC_BAD_CRED;
    if (sec->step == SEC_INIT)
        return make_context(call);
    struct kerberos_context *context = context_of(kerberos, sec->handle);
    if (sec->service < SEC_PLAIN || sec->service > SEC_PRIVACY)
        return -ONC_BAD_CRED;
    if (!context)
        return -ONC_GSS_CRED; /* as for all clients after a restart */
    if (sec->step == SEC_CONTINUE || verifier.flavor != ONC_GSS ||
        !is_signed(context, signed_head, verifier.body)) { /* G2 */
        exports_refuse_proof(call);
        return -ONC_GSS_CRED;
    }
    if (sec->sequence >= SEQUENCE_MAX || env_now_ns() >= context->ends_ns)
        return -ONC_GSS_CONTEXT;
    if (!is_new(context, sec->sequence) || !accept_signed(call, context, sec->sequence))
        return KERBEROS_DROPPED;
    if (sec->step == SEC_DESTROY) {
        context_end(kerberos, context);
        return KERBEROS_ANSWERED;
    }
    if (!open_arguments(call, context)) {
        call_patch(call, call->body_at - 4, ONC_GARBAGE);
        return KERBEROS_ANSWERED;
    }
    struct nfs_caller user = context->user;
    user.way = caller->way;
    user.proof = caller->proof | MAP_EXPORT_KRB5 << (sec->service - SEC_PLAIN);
    *caller = user;
    list_remove(&context->link);
    list_push_back(&kerberos->used, &context->link);
    context->refs++;
    call->context = context;
    return 0;
}

static bool seal_results(struct nfs_call *call)
{
    const struct slice results = call_since(call, call->body_at);
    const bool encrypts = call->sec.service == SEC_PRIVACY;
    struct buf *body = buf_new(4 + results.bytes);
    gss_buffer_desc message = {body->bytes, body->data}, token = {0};
    OM_uint32 minor;
    be32_store(body->data, call->sec.sequence);
    memcpy(body->data + 4, results.data, results.bytes);
    const OM_uint32 major = encrypts
                                ? gss_wrap(&minor, call->context->gss, 1, 0, &message, NULL, &token)
                                : gss_get_mic(&minor, call->context->gss, 0, &message, &token);
    call_rewind(call, call->body_at);
    if (!encrypts)
        call_put_bytes(call, slice_in(&message));
    call_put_bytes(call, slice_in(&token));
    buffer_free(&token);
    buf_put(body);
    return major == GSS_S_COMPLETE && !call->overflowed;
}

bool kerberos_end(struct nfs_call *call, bool has_results)
{
    const bool done = !has_results || call->sec.service == SEC_PLAIN || seal_results(call);
    context_put(call->context);
    call->context = NULL;
    return done;
}
