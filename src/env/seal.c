/* SPDX-License-Identifier: MIT */
#include "env/seal.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "base/assert.h"

enum { NONCE_BYTES = 12 };

struct seal_key seal_derive(struct slice secret, struct slice purpose)
{
    struct seal_key key;
    const uint8_t *made = HMAC(EVP_sha256(), secret.data, (int)secret.bytes, purpose.data,
                               purpose.bytes, key.bytes, NULL);
    assert(made);
    return key;
}

/* Encrypt or decrypt all bytes. The caller handles the tag and frees the context. */
static EVP_CIPHER_CTX *transform(const struct seal_key *key, uint64_t nonce, bool encrypts,
                                 struct slice from, void *to)
{
    uint8_t vector[NONCE_BYTES] = {0};
    int count;
    be64_store(vector + NONCE_BYTES - sizeof nonce, nonce);
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    const bool done =
        context &&
        EVP_CipherInit_ex(context, EVP_aes_256_gcm(), NULL, key->bytes, vector, encrypts) &&
        EVP_CipherUpdate(context, to, &count, from.data, (int)from.bytes);
    assert(done);
    return context;
}

void seal(const struct seal_key *key, uint64_t nonce, struct slice plain, void *sealed)
{
    uint8_t *tag = (uint8_t *)sealed + plain.bytes;
    int count;
    EVP_CIPHER_CTX *context = transform(key, nonce, true, plain, sealed);
    const bool done = EVP_CipherFinal_ex(context, tag, &count) &&
                      EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_GET_TAG, SEAL_TAG_BYTES, tag);
    assert(done);
    EVP_CIPHER_CTX_free(context);
}

bool seal_open(const struct seal_key *key, uint64_t nonce, struct slice sealed, void *plain)
{
    uint8_t tag[SEAL_TAG_BYTES];
    int count;
    assert(sealed.bytes >= sizeof tag);
    sealed.bytes -= SEAL_TAG_BYTES;
    memcpy(tag, (const uint8_t *)sealed.data + sealed.bytes, sizeof tag);
    EVP_CIPHER_CTX *context = transform(key, nonce, false, sealed, plain);
    const bool intact = EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, sizeof tag, tag) &&
                        EVP_CipherFinal_ex(context, tag, &count) > 0;
    EVP_CIPHER_CTX_free(context);
    return intact;
}
