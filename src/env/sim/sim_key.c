/* SPDX-License-Identifier: MIT */
/* Keys of the simulated world (env/key.h): words that say what a certificate would.
 *
 *     authority   "authority <cluster> <secret>"
 *     key         "key <cluster> <fingerprint> <role> <number> <end>"
 *     stranger    "stranger <cluster> <fingerprint>"
 *
 * A certificate is the same as its key.
 * The fingerprint is a hash of the secret, or 0 if that is 0. Nobody forges keys here: who is to
 * be somebody else gets his words. A node that was given no key has one of the authority with
 * the secret 0, as a node of any cluster. So tests that are about other things need none. */
#include <stdio.h>
#include <string.h>

#include "base/hex.h"
#include "base/mem.h"
#include "env/sim/sim_internal.h"

static void uuid_text(const struct format_uuid *cluster, char text[33])
{
    hex_print(cluster->bytes, sizeof cluster->bytes, text);
}

static bool uuid_read(const char *text, struct format_uuid *ret_cluster)
{
    return hex_parse(text, sizeof ret_cluster->bytes, ret_cluster->bytes);
}

static int sim_key_read(const char *text, struct sim_key *ret_key)
{
    struct sim_key key = {.stranger = strncmp(text, "stranger ", 9) == 0};
    char kind[16], cluster[33];
    unsigned long long authority, number = 0, ends_s = 0;
    unsigned role = KEY_STRANGER;
    int words = sscanf(text, "%15s %32s %llx %u %llx %llu", kind, cluster, &authority, &role,
                       &number, &ends_s);
    bool signs = words == 3 && strcmp(kind, "authority") == 0;
    bool whole = signs || (words == 3 && key.stranger) || (words == 6 && strcmp(kind, "key") == 0);
    if (!whole || role > KEY_NODE || !uuid_read(cluster, &key.owner.cluster))
        return -EINVAL;
    key.authority = signs && authority ? hash_u64(authority) : authority;
    key.signs = signs;
    key.owner.role = (enum key_role)role;
    key.owner.number = number;
    key.owner.ends_s = ends_s;
    *ret_key = key;
    return 0;
}

int sim_key_new(const char *authority, const struct format_uuid *cluster, enum key_role role,
                uint64_t number, char text[KEY_TEXT_MAX])
{
    struct sim_key signer;
    char id[33];
    if (!authority) {
        uuid_text(cluster, id);
        snprintf(text, KEY_TEXT_MAX, "authority %s %llx", id,
                 (unsigned long long)env_entropy_u64());
        return 0;
    }
    if (role < KEY_MOUNT || role > KEY_NODE || sim_key_read(authority, &signer) < 0 ||
        !signer.signs)
        return -EINVAL;
    uuid_text(&signer.owner.cluster, id);
    snprintf(text, KEY_TEXT_MAX, "key %s %llx %u %llx %llu", id,
             (unsigned long long)signer.authority, role,
             (unsigned long long)(number ? number : env_entropy_u64()),
             (unsigned long long)key_next_end_s());
    return 0;
}

int sim_key_certify(const char *authority, const struct key_owner *owner,
                    char certificate[KEY_TEXT_MAX])
{
    return sim_key_new(authority, NULL, owner->role, owner->number, certificate);
}

int sim_key_look(const char *text, struct key_owner *ret_owner, uint8_t ret_print[KEY_PRINT_BYTES])
{
    struct sim_key key;
    int result = sim_key_read(text, &key);
    if (result < 0)
        return result;
    *ret_owner = key.owner;
    memset(ret_print, 0, KEY_PRINT_BYTES);
    memcpy(ret_print, &key.authority, sizeof key.authority);
    return 0;
}

void sim_key_stranger(const struct format_uuid *cluster, const uint8_t print[KEY_PRINT_BYTES],
                      char text[KEY_TEXT_MAX])
{
    char id[33];
    uint64_t authority;
    uuid_text(cluster, id);
    memcpy(&authority, print, sizeof authority);
    snprintf(text, KEY_TEXT_MAX, "stranger %s %llx", id, (unsigned long long)authority);
}

int sim_net_use_keys(struct reactor *reactor, const char *const *texts, uint32_t count,
                     struct net_key *named)
{
    struct sim_node *node = sim_node_of(reactor);
    struct sim_key keys[SIM_KEYS_MAX];
    if (count == 0 || count > SIM_KEYS_MAX)
        return -EINVAL;
    for (uint32_t i = 0; i < count; i++) {
        if (sim_key_read(texts[i], &keys[i]) < 0 || keys[i].signs)
            return -EINVAL;
    }
    if (named) {
        named->ring = mem_alloc(sizeof keys[0]); /* it goes with the node's heap */
        memcpy(named->ring, keys, sizeof keys[0]);
        return 0;
    }
    memcpy(node->keys, keys, count * sizeof keys[0]);
    node->key_count = count;
    return 0;
}

static bool renew(struct sim_key *key, const struct sim_key *new)
{
    if (new->authority != key->authority || !key_succeeds(&new->owner, &key->owner))
        return false;
    *key = *new;
    return true;
}

int sim_net_renew_key(struct reactor *reactor, const char *certificate)
{
    struct sim_node *node = sim_node_of(reactor);
    struct sim_key new;
    bool taken = false;
    if (sim_key_read(certificate, &new) < 0)
        return -EINVAL;
    for (uint32_t i = 0; i < node->key_count; i++)
        taken |= renew(&node->keys[i], &new);
    for (struct net_key *named = reactor->named_keys; named; named = named->next)
        taken |= renew(named->ring, &new);
    return taken ? 0 : -EINVAL;
}

void sim_keys_init(struct sim_node *node)
{
    node->keys[0] = (struct sim_key){.owner.role = KEY_NODE};
    node->key_count = 1;
    node->reactor.named_keys = NULL;
}

/* ---- disk keys ------------------------------------------------------------------------------- */

static int disk_key_find(void *context, const struct format_uuid *cluster,
                         uint8_t ret_key[DISK_KEY_BYTES])
{
    const struct sim *sim = context;
    for (uint32_t i = 0; i < sim->disk_key_count; i++) {
        if (memcmp(&sim->disk_keys[i].cluster, cluster, sizeof *cluster) != 0)
            continue;
        memcpy(ret_key, sim->disk_keys[i].key, DISK_KEY_BYTES);
        return 0;
    }
    return -ERR_NO_DISK_KEY;
}

static int disk_key_keep(void *context, const struct format_uuid *cluster,
                         const uint8_t key[DISK_KEY_BYTES])
{
    struct sim *sim = context;
    uint8_t known[DISK_KEY_BYTES];
    if (disk_key_find(sim, cluster, known) == 0)
        return memcmp(known, key, sizeof known) == 0 ? 0 : -EEXIST;
    assert(sim->disk_key_count < SIM_KEYS_MAX);
    struct sim_disk_key *row = &sim->disk_keys[sim->disk_key_count++];
    row->cluster = *cluster;
    memcpy(row->key, key, DISK_KEY_BYTES);
    return 0;
}

void sim_keyring_init(struct sim *sim)
{
    sim->keyring = (struct disk_keyring){disk_key_find, disk_key_keep, sim};
}

/* ---- the handshake --------------------------------------------------------------------------- */

int sim_keys_meet(const struct sim_node *from, const struct sim_node *to,
                  const struct net_key *named, struct key_owner *ret_from, struct key_owner *ret_to)
{
    const struct sim_key *server = &to->keys[0];
    if (to->key_count != 1 || server->stranger)
        return -ENOKEY;
    for (uint32_t i = 0; i < (named ? 1 : from->key_count); i++) {
        const struct sim_key *client = named ? named->ring : &from->keys[i];
        if (client->authority != server->authority)
            continue;
        *ret_from = client->stranger ? (struct key_owner){0} : client->owner;
        *ret_to = server->owner;
        return 0;
    }
    return -EKEYREJECTED;
}
