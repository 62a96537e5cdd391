/* SPDX-License-Identifier: MIT */
/* Keys in the map: which were given out, and which no longer count.
 *
 * K1. A number stands there once, and what was taken back stays so.
 * K2. Names of keys that count are different, so that a name says which one is meant.
 * K3. A new key for mounting has a greater number than all before it, and the newest one stays in
 *     the map. So a map that lacks such a key can tell why: if it has a newer one, it has forgotten
 *     the key; else it is too old to know it (A2 in rights.c).
 * K4. If there is no room for a new key, the map forgets the oldest key for mounting that was taken
 *     back. By K3 that one is still refused. Keys of other roles are never forgotten: they count
 *     unless the map says otherwise.
 * K5. The invitation for another site ends with each key that may have made it.
 *
 * Logs may have commands from before K3, without MAP_KEY_IN_ORDER. They do what they did then. */
#include "base/errors.h"
#include "map/map_internal.h"
#include "map/rights.h"

#include <string.h>

enum {
    KEYS_KEPT = 64,     /* places for servers' keys, which the map lists when they are revoked */
    STEP_MAX = 1 << 24, /* from one number to the next: a slip of the finger names no other key */
};

/* A copy with room for one more, in its place by number. */
static struct map_key *insert(const struct map_view *view, uint64_t number,
                              struct map_draft *ret_draft)
{
    struct map_size size = map_size_of(view->header);
    uint32_t at = 0;
    while (at < size.keys && view->keys[at].number < number)
        at++;
    size.keys++;
    map_draft_new(ret_draft, size);
    machine_copy_but_nodes(ret_draft, view);
    memcpy(ret_draft->nodes, view->nodes, size.nodes * sizeof view->nodes[0]);
    ret_draft->header->key_count = (uint16_t)size.keys;
    memmove(ret_draft->keys + at + 1, ret_draft->keys + at,
            (size.keys - 1 - at) * sizeof view->keys[0]);
    return &ret_draft->keys[at];
}

/* A copy in which a key with this number has its place instead of the old one. */
static struct map_key *replace(const struct map_view *view, const struct map_key *old,
                               uint64_t number, struct map_draft *ret_draft)
{
    map_draft_copy(ret_draft, view);
    struct map_key *keys = ret_draft->keys;
    size_t at = (size_t)(old - view->keys);
    for (; at > 0 && keys[at - 1].number > number; at--)
        keys[at] = keys[at - 1];
    for (; at + 1 < view->header->key_count && keys[at + 1].number < number; at++)
        keys[at] = keys[at + 1];
    return &keys[at];
}

static bool is_full(const struct map_view *view)
{
    return view->header->key_count >= MAP_KEYS_MAX - KEYS_KEPT;
}

/* K4. The key that may go for a new one of this role, or NULL. */
static const struct map_key *find_forgettable(const struct map_view *view, uint32_t role)
{
    const uint64_t stays = role == KEY_MOUNT ? 0 : map_view_newest_mount_key(view); /* K3 */
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        const struct map_key *key = &view->keys[i];
        if (key->revoked && key->role == KEY_MOUNT && key->number != stays)
            return key;
    }
    return NULL;
}

bool machine_key_has_room(const struct map_view *view, uint32_t role)
{
    return !is_full(view) || find_forgettable(view, role);
}

/* The first number is random: a cluster that was restored has none of the lost one's keys in its
 * map, and must not give their numbers again. */
uint64_t machine_key_next(uint64_t newest, uint64_t entropy)
{
    if (newest == 0)
        return (entropy >> 1) | 1;
    return newest > UINT64_MAX - STEP_MAX ? 0 : newest + 1 + entropy % STEP_MAX;
}

bool machine_key_wanted(const struct map_key *key)
{
    return (key->role == KEY_MOUNT || key->role == KEY_ADMIN) && key->name[0] != 0 &&
           memchr(key->name, 0, sizeof key->name) && map_rights_valid(&key->rights, key->role) &&
           map_export_valid(key);
}

int machine_key_add(const struct map_view *view, const struct map_key *key, bool in_order,
                    struct map_draft *ret_draft)
{
    if (key->number == 0 || !machine_key_wanted(key))
        return -EINVAL;
    if (in_order ? !machine_key_has_room(view, key->role) : view->header->key_count == MAP_KEYS_MAX)
        return -ERR_CAS_FAILED;
    if (map_view_key(view, key->number)) /* K1 */
        return -ERR_CAS_FAILED;
    if (in_order && key->role == KEY_MOUNT && key->number < map_view_newest_mount_key(view))
        return -ERR_CAS_FAILED;                              /* K3 */
    for (uint32_t i = 0; i < view->header->key_count; i++) { /* K2 */
        if (!view->keys[i].revoked && strcmp(view->keys[i].name, key->name) == 0)
            return -ERR_CAS_FAILED;
    }
    struct map_key *row =
        in_order && is_full(view)
            ? replace(view, find_forgettable(view, key->role), key->number, ret_draft)
            : insert(view, key->number, ret_draft);
    *row = *key;
    row->revoked = 0;
    return 0;
}

int machine_key_revoke(const struct map_view *view, const struct map_key *key,
                       struct map_draft *ret_draft)
{
    const struct map_key *known = map_view_key(view, key->number);
    if (key->number == 0)
        return -EINVAL;
    if (known && known->revoked)
        return -ERR_CAS_FAILED;
    if (!known && view->header->key_count == MAP_KEYS_MAX)
        return -ERR_CAS_FAILED;
    if (known) {
        map_draft_copy(ret_draft, view);
        ret_draft->keys[known - view->keys].revoked = 1;
    } else {
        *insert(view, key->number, ret_draft) =
            (struct map_key){.number = key->number, .revoked = 1};
    }
    if ((!known || known->role != KEY_MOUNT) && view->site->settings.invited_ns != 0) { /* K5 */
        ret_draft->site->settings.invited_ns = 0;
        ret_draft->site->settings.version = view->header->version + 1;
    }
    return 0;
}
