/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_SEAL_H
#define CFS_ENV_SEAL_H

/* Authenticated encryption of buffers by AES-256-GCM. */

#include "base/bytes.h"

enum { SEAL_KEY_BYTES = 32, SEAL_TAG_BYTES = 16 };

struct seal_key {
    uint8_t bytes[SEAL_KEY_BYTES];
};

/* The key for one purpose, by HMAC-SHA-256. It reveals nothing about the secret. */
struct seal_key seal_derive(struct slice secret, struct slice purpose);
/* Write plain.bytes + SEAL_TAG_BYTES to sealed. A key must never seal different bytes with the same
 * nonce. */
void seal(const struct seal_key *key, uint64_t nonce, struct slice plain, void *sealed);
/* Write sealed.bytes - SEAL_TAG_BYTES to plain, which may be sealed.data. False: the bytes were
 * changed, or sealed with another key or nonce; plain is undefined then. */
must_check bool seal_open(const struct seal_key *key, uint64_t nonce, struct slice sealed,
                          void *plain);

#endif
