/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_KEY_H
#define CFS_ENV_KEY_H

/* Who a process is.
 *
 * A cluster has an *authority*, which is made with it. Whoever takes part has a *key*: a secret,
 * and a certificate in which the authority says what its owner may be. Both ends of every
 * connection prove theirs before the first message. Keys are texts (PEM), to be kept like
 * passwords.
 *
 * A certificate lasts for KEY_LIFE_NS, and is renewed for the same secret (node/renew.c).
 *
 * On Linux a key is a P-256 key with an X.509 certificate, and connections are TLS 1.3. The
 * simulated network has keys of its own, which are words. */

#include "base/defs.h"
#include "format/rpc.h"

enum { KEY_TEXT_MAX = 3 << 10, KEY_PRINT_BYTES = 32, KEY_PUBLIC_BYTES = 65 };
#define KEY_LIFE_NS (NS_PER_S * 86400 * 90)

struct key_owner {
    struct format_uuid cluster;
    enum key_role role;
    uint64_t number; /* of the key; no two keys of a cluster have the same */
    uint64_t ends_s; /* second of 1970 in which the certificate ends; 0: there is none */
    uint8_t public_part[KEY_PUBLIC_BYTES];
};

/* The authority of a new cluster. */
must_check int key_new_authority(const struct format_uuid *cluster, char text[KEY_TEXT_MAX]);
/* A new key by an authority, KEY_MOUNT or more. -EINVAL: it is none. */
must_check int key_new(const char *authority, enum key_role role, char text[KEY_TEXT_MAX]);
/* The same with this number, which no other key of the cluster may have. 0: a random one. */
must_check int key_new_numbered(const char *authority, enum key_role role, uint64_t number,
                                char text[KEY_TEXT_MAX]);
/* What a key says. role KEY_STRANGER: it is an authority. -EINVAL: it is no key, or damaged. */
must_check int key_read(const char *text, struct key_owner *ret_owner);
/* When a certificate ends that is made now. */
uint64_t key_next_end_s(void);
/* Is less than a third of the certificate's life left, by this machine's clock? */
bool key_is_due(const struct key_owner *owner);
/* A new certificate for the key of owner, as a text. It is no secret. -EINVAL: authority is none,
 * or owner has no key. */
must_check int key_certify(const char *authority, const struct key_owner *owner,
                           char certificate[KEY_TEXT_MAX]);
/* SHA-256. */
void key_hash(const void *data, size_t bytes, uint8_t ret_hash[KEY_PRINT_BYTES]);
/* The fingerprint of a key's authority, by which a stranger knows it. -EINVAL. */
must_check int key_print(const char *text, uint8_t ret_print[KEY_PRINT_BYTES]);
/* What a stranger uses in place of a key: he only talks to the authority with that fingerprint. */
void key_stranger(const struct format_uuid *cluster, const uint8_t print[KEY_PRINT_BYTES],
                  char text[KEY_TEXT_MAX]);

/* Connections that the running reactor makes from now on use these keys: each the one of the
 * cluster that it meets. Who listens from now on has one key, and keeps it. -EINVAL: one of them is
 * no key. */
must_check int net_use_keys(const char *const *texts, uint32_t count);

/* The running reactor shows this certificate from now on, wherever it uses its key. -EINVAL: it is
 * for none of its keys, is not signed by that key's authority, or does not last longer. */
must_check int net_renew_key(const char *certificate);

/* A key beside those, of any cluster. Only connections that name it (net_connect_by) show it, or
 * believe its authority. */
struct net_key;
/* It lives as long as the running reactor, and the same text gives the same one. text is copied.
 * -EINVAL: it is no key; -EMFILE. */
must_check int net_key_get(const char *text, struct net_key **ret_key);
/* A place for what its user keeps with the key. NULL at first. */
void **net_key_context(struct net_key *key);

#endif
