/* SPDX-License-Identifier: MIT */
/* Keys: each implementation of the world has its own (env/key.h). */
#include "env/key.h"

#include <openssl/evp.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "env/reactor_internal.h"

int key_new_authority(const struct format_uuid *cluster, char text[KEY_TEXT_MAX])
{
    return reactor_self()->backend->key_new(NULL, cluster, KEY_STRANGER, 0, text);
}

int key_new(const char *authority, enum key_role role, char text[KEY_TEXT_MAX])
{
    return key_new_numbered(authority, role, 0, text);
}

int key_new_numbered(const char *authority, enum key_role role, uint64_t number,
                     char text[KEY_TEXT_MAX])
{
    return reactor_self()->backend->key_new(authority, NULL, role, number, text);
}

int key_read(const char *text, struct key_owner *ret_owner)
{
    uint8_t print[KEY_PRINT_BYTES];
    return reactor_self()->backend->key_look(text, ret_owner, print);
}

uint64_t key_next_end_s(void)
{
    return (env_wall_ns() + KEY_LIFE_NS) / NS_PER_S;
}

bool key_is_due(const struct key_owner *owner)
{
    return owner->ends_s != 0 && owner->ends_s < (env_wall_ns() + KEY_LIFE_NS / 3) / NS_PER_S;
}

bool key_succeeds(const struct key_owner *new, const struct key_owner *old)
{
    return old->role != KEY_STRANGER && new->role == old->role && new->number == old->number &&
           new->ends_s > old->ends_s &&
           memcmp(&new->cluster, &old->cluster, sizeof old->cluster) == 0 &&
           memcmp(new->public_part, old->public_part, sizeof old->public_part) == 0;
}

int key_certify(const char *authority, const struct key_owner *owner,
                char certificate[KEY_TEXT_MAX])
{
    return reactor_self()->backend->key_certify(authority, owner, certificate);
}

void key_hash(const void *data, size_t bytes, uint8_t ret_hash[KEY_PRINT_BYTES])
{
    int made = EVP_Digest(data, bytes, ret_hash, NULL, EVP_sha256(), NULL);
    assert(made);
}

int key_print(const char *text, uint8_t ret_print[KEY_PRINT_BYTES])
{
    struct key_owner owner;
    return reactor_self()->backend->key_look(text, &owner, ret_print);
}

void key_stranger(const struct format_uuid *cluster, const uint8_t print[KEY_PRINT_BYTES],
                  char text[KEY_TEXT_MAX])
{
    reactor_self()->backend->key_stranger(cluster, print, text);
}

int net_use_keys(const char *const *texts, uint32_t count)
{
    struct reactor *reactor = reactor_self();
    return reactor->backend->net_use_keys(reactor, texts, count, NULL);
}

int net_renew_key(const char *certificate)
{
    struct reactor *reactor = reactor_self();
    return reactor->backend->net_renew_key(reactor, certificate);
}

int net_key_get(const char *text, struct net_key **ret_key)
{
    struct reactor *reactor = reactor_self();
    struct net_key *key = reactor->named_keys;
    while (key && strcmp(key->text, text) != 0)
        key = key->next;
    if (!key) {
        key = mem_zalloc(sizeof *key + strlen(text) + 1);
        memcpy(key->text, text, strlen(text));
        int result = reactor->backend->net_use_keys(reactor, &text, 1, key);
        if (result < 0) {
            mem_free(key);
            return result;
        }
        key->next = reactor->named_keys;
        reactor->named_keys = key;
    }
    *ret_key = key;
    return 0;
}

void **net_key_context(struct net_key *key)
{
    return &key->context;
}
