/* SPDX-License-Identifier: MIT */
/* The records of a connection after its handshake: TLS 1.3, by hand (RFC 8446, 5 and 7).
 *
 * Problem. OpenSSL copies each byte twice on either side, and takes a microsecond for each record
 * beside the cipher. That was half of what TLS cost.
 *
 * Way. The handshake leaves a secret for each direction. Key and IV follow from it, and a record is
 * one call of AES-128-GCM from the sender's buffer into the one that is sent, and from what was
 * received into the message's place. On the wire nothing differs: any TLS peer can be at the other
 * end, and in the tests OpenSSL is.
 *
 *     sealed     23 | 3 3 | length | AES-GCM(data, 23) | tag
 *     readable  201 | 3 3 | length | data              | tag
 *
 * Readable records carry file data where the cluster does not encrypt it. They are ours, not TLS.
 * Their tag is the one of the same cipher, with the data as what is authenticated beside an empty
 * text (GMAC), which takes 0.6 times as long.
 *
 * Invariants.
 * R1. The number of a record makes its nonce, and is never sent. A record that was dropped,
 *     repeated or moved has a wrong tag. Records of both kinds share the numbers.
 * R2. The header is authenticated, so that no record can be taken for one of the other kind.
 * R3. Nothing of a record is used before its tag was checked.
 * R4. After KEY_RECORDS the sender takes a new key, as AES-GCM demands (5.5).
 *
 * Not here. The kernel's TLS: linux_ktls.c. */
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <string.h>

#include "base/plant.h"
#include "env/linux/linux_internal.h"

enum {
    HEADER_BYTES = 5,
    TAG_BYTES = 16,
    NONCE_BYTES = 12,
    RECORD_OVERHEAD = HEADER_BYTES + 1 + TAG_BYTES, /* 1: what is in it */
    KEY_RECORDS = 1 << 23,
};

/* ---- keys ------------------------------------------------------------------------------------ */

/* HKDF-Expand-Label without a context, for at most one block. */
static void derive(const uint8_t secret[TLS_SECRET_BYTES], const char *label, uint8_t *ret_key,
                   uint8_t bytes)
{
    uint8_t info[32] = {0, bytes, (uint8_t)(6 + strlen(label)), 't', 'l', 's', '1', '3', ' '};
    uint8_t block[TLS_SECRET_BYTES];
    size_t info_bytes = 9 + strlen(label);
    assert(info_bytes + 2 <= sizeof info && bytes <= sizeof block);
    memcpy(info + 9, label, strlen(label));
    info[info_bytes + 1] = 1; /* the first block; before it: no context */
    const uint8_t *made =
        HMAC(EVP_sha256(), secret, TLS_SECRET_BYTES, info, info_bytes + 2, block, NULL);
    assert(made);
    memcpy(ret_key, block, bytes);
    OPENSSL_cleanse(block, sizeof block);
}

void linux_tls_key(const struct tls_half *half, uint8_t ret_key[TLS_KEY_BYTES])
{
    derive(half->secret, "key", ret_key, TLS_KEY_BYTES);
}

static void key_take(struct tls_half *half)
{
    uint8_t key[TLS_KEY_BYTES];
    linux_tls_key(half, key);
    derive(half->secret, "iv", half->iv, sizeof half->iv);
    int taken = EVP_CipherInit_ex(half->cipher, NULL, NULL, key, NULL, -1);
    assert(taken);
    OPENSSL_cleanse(key, sizeof key);
    half->number = 0;
}

void linux_tls_next_key(struct tls_half *half)
{
    derive(half->secret, "traffic upd", half->secret, sizeof half->secret);
    key_take(half);
}

static void half_begin(struct tls_half *half, int encrypts)
{
    half->cipher = EVP_CIPHER_CTX_new();
    int made = half->cipher &&
               EVP_CipherInit_ex(half->cipher, EVP_aes_128_gcm(), NULL, NULL, NULL, encrypts);
    assert(made);
    key_take(half);
}

void linux_records_begin(struct linux_tls *tls)
{
    half_begin(&tls->sends, 1);
    half_begin(&tls->receives, 0);
}

void linux_records_end(struct linux_tls *tls)
{
    EVP_CIPHER_CTX_free(tls->sends.cipher);
    EVP_CIPHER_CTX_free(tls->receives.cipher);
    OPENSSL_cleanse(&tls->sends, sizeof tls->sends);
    OPENSSL_cleanse(&tls->receives, sizeof tls->receives);
    mem_free(tls->begun);
    tls->begun = NULL;
}

/* Begin the next record: R1, R2. */
static bool record_begin(struct tls_half *half, const uint8_t header[HEADER_BYTES])
{
    uint64_t number = PLANT(TLS_RECORDS_ALIKE) ? 0 : half->number;
    uint8_t nonce[NONCE_BYTES];
    int bytes;
    memcpy(nonce, half->iv, sizeof nonce);
    for (uint32_t i = 0; i < 8; i++)
        nonce[NONCE_BYTES - 1 - i] ^= (uint8_t)(number >> 8 * i);
    half->number++;
    return EVP_CipherInit_ex(half->cipher, NULL, NULL, NULL, nonce, -1) &&
           EVP_CipherUpdate(half->cipher, NULL, &bytes, header, HEADER_BYTES);
}

/* ---- sending --------------------------------------------------------------------------------- */

uint32_t linux_tls_room(uint32_t bytes, uint32_t pieces)
{
    uint32_t records = bytes / RECORD_BYTES + 2 * pieces + 1;
    return bytes + records * RECORD_OVERHEAD + RECORD_OVERHEAD + KEY_UPDATE_BYTES;
}

/* One record, of at most RECORD_BYTES. apart: it is readable, and only its frame is put out. */
static void seal_one(struct linux_tls *tls, uint8_t holds, const uint8_t *data, uint32_t bytes,
                     bool apart)
{
    EVP_CIPHER_CTX *cipher = tls->sends.cipher;
    struct buf *out = tls->out;
    uint8_t *at = out->data + out->bytes;
    bool readable = holds == HOLDS_READABLE;
    uint32_t text_bytes = bytes + !readable;
    uint32_t length = text_bytes + TAG_BYTES;
    uint32_t out_bytes = HEADER_BYTES + (apart ? TAG_BYTES : length);
    int done;
    assert(bytes <= RECORD_BYTES && out_bytes <= out->size - out->bytes);
    at[0] = readable ? HOLDS_READABLE : HOLDS_DATA;
    at[1] = at[2] = 3;
    at[3] = (uint8_t)(length >> 8);
    at[4] = (uint8_t)length;
    bool sealed = record_begin(&tls->sends, at);
    at += HEADER_BYTES;
    if (apart) {
        sealed = sealed && EVP_CipherUpdate(cipher, NULL, &done, data, (int)bytes);
    } else if (readable) {
        memcpy(at, data, bytes);
        sealed = sealed && EVP_CipherUpdate(cipher, NULL, &done, at, (int)bytes);
    } else {
        sealed = sealed && EVP_CipherUpdate(cipher, at, &done, data, (int)bytes) &&
                 EVP_CipherUpdate(cipher, at + bytes, &done, &holds, 1);
    }
    at += apart ? 0 : text_bytes;
    sealed = sealed && EVP_CipherFinal_ex(cipher, at, &done) &&
             EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, TAG_BYTES, at);
    assert(sealed); /* nothing in it depends on the data */
    out->bytes += out_bytes;
}

/* R4 */
static void key_renew(struct linux_tls *tls)
{
    static const uint8_t update[KEY_UPDATE_BYTES] = {KEY_UPDATE, 0, 0, 1, 0};
    if (tls->sends.number >= KEY_RECORDS || tls->update_asked) {
        seal_one(tls, HOLDS_HANDSHAKE, update, sizeof update, false);
        linux_tls_next_key(&tls->sends);
        tls->update_asked = false;
    }
}

uint32_t linux_tls_frame(struct linux_tls *tls, const uint8_t *data, uint32_t bytes)
{
    assert(tls->readable);
    key_renew(tls);
    seal_one(tls, HOLDS_READABLE, data, bytes, true);
    return tls->out->bytes - TAG_BYTES;
}

void linux_tls_seal(struct linux_tls *tls, const uint8_t *data, uint32_t bytes, bool readable)
{
    key_renew(tls);
    while (bytes > 0) {
        uint32_t count = MIN(bytes, (uint32_t)RECORD_BYTES);
        seal_one(tls, readable ? HOLDS_READABLE : HOLDS_DATA, data, count, false);
        data += count;
        bytes -= count;
    }
}

/* ---- receiving ------------------------------------------------------------------------------- */

static uint32_t record_length(const uint8_t header[HEADER_BYTES])
{
    return (uint32_t)header[3] << 8 | header[4];
}

/* Whether the header can be one. */
static bool header_good(const struct linux_tls *tls, const uint8_t header[HEADER_BYTES])
{
    uint32_t length = record_length(header);
    bool known = header[0] == HOLDS_DATA || (header[0] == HOLDS_READABLE && tls->readable);
    return known && length > TAG_BYTES && length <= TLS_RECORD_MAX - HEADER_BYTES;
}

uint32_t linux_tls_missing(const struct linux_tls *tls, uint32_t bytes)
{
    uint32_t overhead = RECORD_OVERHEAD - tls->readable;
    return bytes + (uint32_t)div_up(bytes, RECORD_BYTES) * overhead - tls->begun_bytes;
}

/* Take from the input until begun holds so much. */
static bool collect(struct linux_tls *tls, uint32_t want)
{
    if (tls->begun_bytes >= want)
        return true;
    uint32_t count = (uint32_t)MIN(tls->in_bytes, (size_t)(want - tls->begun_bytes));
    memcpy(tls->begun + tls->begun_bytes, tls->in, count);
    tls->begun_bytes += count;
    tls->in += count;
    tls->in_bytes -= count;
    return tls->begun_bytes == want;
}

/* The next record, which lasts until the next call: *ret_record, or NULL if its rest is yet to
 * come. */
static int next_record(struct linux_tls *tls, const uint8_t **ret_record)
{
    *ret_record = NULL;
    if (tls->begun_bytes == 0 && tls->in_bytes >= HEADER_BYTES) {
        uint32_t bytes = HEADER_BYTES + record_length(tls->in);
        if (!header_good(tls, tls->in))
            return -ERR_CORRUPT_WIRE;
        if (tls->in_bytes >= bytes) { /* as most are: all of it is there */
            *ret_record = tls->in;
            tls->in += bytes;
            tls->in_bytes -= bytes;
            return 0;
        }
    }
    if (!tls->begun)
        tls->begun = mem_alloc(TLS_RECORD_MAX);
    if (!collect(tls, HEADER_BYTES))
        return 0;
    if (!header_good(tls, tls->begun))
        return -ERR_CORRUPT_WIRE;
    if (!collect(tls, HEADER_BYTES + record_length(tls->begun)))
        return 0;
    tls->begun_bytes = 0;
    *ret_record = tls->begun;
    return 0;
}

/* Decrypt and check a record. What it holds, or -ERR_CORRUPT_WIRE. R3: its caller uses nothing of
 * room then. */
static int open_record(struct tls_half *half, const uint8_t *record, uint8_t *room,
                       uint32_t *ret_bytes)
{
    uint32_t bytes = record_length(record) - TAG_BYTES;
    const uint8_t *data = record + HEADER_BYTES;
    uint8_t tag[TAG_BYTES], holds = HOLDS_DATA;
    int done;
    bool good = record_begin(half, record);
    memcpy(tag, data + bytes, sizeof tag);
    if (record[0] == HOLDS_READABLE) {
        good = good && bytes <= RECORD_BYTES &&
               EVP_CipherUpdate(half->cipher, NULL, &done, data, (int)bytes);
        if (good)
            memcpy(room, data, bytes);
    } else {
        bytes--;
        good = good && EVP_CipherUpdate(half->cipher, room, &done, data, (int)bytes) &&
               EVP_CipherUpdate(half->cipher, &holds, &done, data + bytes, 1);
    }
    if (!good || !EVP_CIPHER_CTX_ctrl(half->cipher, EVP_CTRL_AEAD_SET_TAG, TAG_BYTES, tag) ||
        EVP_CipherFinal_ex(half->cipher, tag, &done) <= 0)
        return -ERR_CORRUPT_WIRE;
    while (holds == 0 && bytes > 0) /* others may pad theirs */
        holds = room[--bytes];
    *ret_bytes = bytes;
    return holds;
}

/* What TLS says to TLS. */
static int take_word(struct linux_tls *tls, int holds, const uint8_t *word, uint32_t bytes)
{
    if (holds == HOLDS_ALERT && bytes == 2)
        return word[1] == 0 ? -ERR_CONN_LOST : -EKEYREJECTED;
    if (holds != HOLDS_HANDSHAKE || bytes != KEY_UPDATE_BYTES || word[0] != KEY_UPDATE)
        return -ERR_CORRUPT_WIRE; /* we have asked for nothing else */
    linux_tls_next_key(&tls->receives);
    tls->update_asked = word[KEY_UPDATE_BYTES - 1] == 1;
    return 0;
}

int linux_tls_open(struct linux_tls *tls, uint8_t *room)
{
    const uint8_t *record;
    uint32_t bytes = 0;
    int result = next_record(tls, &record);
    while (result == 0 && record && bytes == 0) {
        int holds = open_record(&tls->receives, record, room, &bytes);
        if (holds < 0)
            return holds;
        if (holds != HOLDS_DATA) {
            result = take_word(tls, holds, room, bytes);
            bytes = 0;
        }
        if (result == 0 && bytes == 0)
            result = next_record(tls, &record);
    }
    return result < 0 ? result : (int)bytes;
}
