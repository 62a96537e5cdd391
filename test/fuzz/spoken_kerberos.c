/* SPDX-License-Identifier: MIT */
/* A row of spoken: a list of calls with RPCSEC_GSS, from somebody who has a ticket.
 *
 * Tokens are the business of MIT's library, which is replaced here. A token is right if it begins
 * with GOOD. What is encrypted follows that word in the clear. */
#include <gssapi/gssapi_ext.h>
#include <stdlib.h>

#include "decoder.h"
#include "env/blocking.h"
#include "front/nfs/export.h"

enum { GOOD = 0x676f6f64, CALLS_MAX = 64 };

/* ---- in the place of others ----------------------------------------------------------------- */

static OM_uint32 judge(const gss_buffer_desc *token)
{
    decoder_use(token->value, token->length);
    return token->length >= 4 && be32_load(token->value) == GOOD ? GSS_S_COMPLETE : GSS_S_BAD_SIG;
}

/* For gss_release_buffer. */
static OM_uint32 give(gss_buffer_t buffer, const void *data, size_t bytes)
{
    *buffer = (gss_buffer_desc){bytes, bytes ? memcpy(malloc(bytes), data, bytes) : NULL};
    return GSS_S_COMPLETE;
}

INSTEAD_OF(gss_acquire_cred_from);
OM_uint32 __wrap_gss_acquire_cred_from(OM_uint32 *minor, gss_name_t name, OM_uint32 life_s,
                                       gss_OID_set mechanisms, gss_cred_usage_t usage,
                                       gss_const_key_value_set_t store, gss_cred_id_t *ret_keys,
                                       gss_OID_set *ret_mechanisms, OM_uint32 *ret_life_s)
{
    return GSS_S_COMPLETE;
}

INSTEAD_OF(gss_accept_sec_context);
OM_uint32 __wrap_gss_accept_sec_context(OM_uint32 *minor, gss_ctx_id_t *context, gss_cred_id_t keys,
                                        gss_buffer_t token, gss_channel_bindings_t bindings,
                                        gss_name_t *ret_name, gss_OID *ret_mechanism,
                                        gss_buffer_t ret_answer, OM_uint32 *ret_flags,
                                        OM_uint32 *ret_life_s, gss_cred_id_t *ret_keys)
{
    *ret_life_s = 60;
    return judge(token) ?: give(ret_answer, token->value, token->length);
}

INSTEAD_OF(gss_get_mic);
OM_uint32 __wrap_gss_get_mic(OM_uint32 *minor, gss_ctx_id_t context, gss_qop_t quality,
                             gss_buffer_t message, gss_buffer_t ret_token)
{
    decoder_use(message->value, message->length);
    return give(ret_token, "good", 4);
}

INSTEAD_OF(gss_verify_mic);
OM_uint32 __wrap_gss_verify_mic(OM_uint32 *minor, gss_ctx_id_t context, gss_buffer_t message,
                                gss_buffer_t token, gss_qop_t *ret_quality)
{
    decoder_use(message->value, message->length);
    return judge(token);
}

INSTEAD_OF(gss_wrap);
OM_uint32 __wrap_gss_wrap(OM_uint32 *minor, gss_ctx_id_t context, int encrypts, gss_qop_t quality,
                          gss_buffer_t message, int *ret_encrypted, gss_buffer_t ret_token)
{
    return give(ret_token, message->value, message->length);
}

INSTEAD_OF(gss_unwrap);
OM_uint32 __wrap_gss_unwrap(OM_uint32 *minor, gss_ctx_id_t context, gss_buffer_t token,
                            gss_buffer_t ret_plain, int *ret_encrypted, gss_qop_t *ret_quality)
{
    *ret_encrypted = 1;
    return judge(token) ?: give(ret_plain, (uint8_t *)token->value + 4, token->length - 4);
}

/* The user has no name, so no thread looks him up. */
INSTEAD_OF(blocking_new);
int __wrap_blocking_new(uint32_t thread_count, uint32_t thread_max, struct blocking **ret_pool)
{
    return decoder_machine ? 0 : __real_blocking_new(thread_count, thread_max, ret_pool);
}

INSTEAD_OF(exports_refuse_proof);
void __wrap_exports_refuse_proof(struct nfs_call *call)
{
}

INSTEAD_OF(exports_know);
bool __wrap_exports_know(struct nfs_call *call)
{
    return decoder_machine || __real_exports_know(call);
}

/* ---- calls ---------------------------------------------------------------------------------- */

/* As call_serve, for a program whose results are its arguments. */
static bool echo(struct nfs_call *call)
{
    struct onc_auth verifier = {0};
    if (!xdr_onc_call(&call->in, &call->head))
        return false;
    const struct slice head = slice_of(call->request->data, xdr_getpos(&call->in));
    if (!xdr_onc_auth(&call->in, &verifier) || kerberos_begin(call, head, verifier) != 0)
        return false;
    call_put_bytes(call, call_rest(call));
    return kerberos_end(call, true);
}

bool spoken_kerberos(struct reader *input)
{
    struct nfs_gateway *gateway = mem_zalloc(sizeof *gateway);
    struct slice part;
    char why[80];
    uint32_t served = 0;
    const int result = nfs_use_kerberos(gateway, NULL, why, sizeof why);
    assert(result == 0);
    for (uint32_t i = 0; i < CALLS_MAX && fuzz_next(input, &part); i++) {
        struct nfs_call call = {.gateway = gateway, .request = decoder_copy(part)};
        call_init(&call, slice_of(call.request->data, part.bytes));
        served += echo(&call);
        decoder_use(call.reply->data, call_tell(&call));
        call_fini(&call);
    }
    return served >= 3; /* one for each service */
}

void spoken_kerberos_make(struct writer *input)
{
    static const struct {
        uint32_t step, service, arguments[5];
    } calls[] = {
        {SEC_INIT, SEC_PLAIN, {4, GOOD}},
        {SEC_DATA, SEC_PLAIN, {7}},
        {SEC_DATA, SEC_INTEGRITY, {8, 2, 7, 4, GOOD}},
        {SEC_DATA, SEC_PRIVACY, {12, GOOD, 3, 7}},
        {SEC_DESTROY, SEC_PLAIN, {0}},
    };
    const uint64_t number = env_entropy_u64(); /* the first is the same on each fresh machine */
    const uint8_t *handle = (const uint8_t *)&number;
    for (uint32_t i = 0; i < ARRAY_COUNT(calls); i++) {
        /* clang-format off */
        const uint32_t head[] = {i, ONC_CALL, ONC_VERSION, ONC_NFS, 4, 0,
                                 ONC_GSS, 28, 1, calls[i].step, i, calls[i].service,
                                 8, be32_load(handle), be32_load(handle + 4),
                                 ONC_GSS, 4, GOOD};
        /* clang-format on */
        writer_u16(input, sizeof head + sizeof calls[i].arguments);
        for (size_t word = 0; word < ARRAY_COUNT(head); word++)
            be32_store(writer_reserve(input, 4), head[word]);
        for (size_t word = 0; word < ARRAY_COUNT(calls[i].arguments); word++)
            be32_store(writer_reserve(input, 4), calls[i].arguments[word]);
    }
}
