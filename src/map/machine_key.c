/* SPDX-License-Identifier: MIT */
/* Keys in the map: which were given out, and which no longer count.
 *
 * K1. A number stands there once, and what was taken back stays so.
 * K2. Names of keys that count are different, so that a name says which one is meant. */
#include "base/errors.h"
#include "map/map_internal.h"
#include "map/rights.h"

#include <string.h>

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

bool machine_key_wanted(const struct map_key *key)
{
    return (key->role == KEY_MOUNT || key->role == KEY_ADMIN) && key->name[0] != 0 &&
           memchr(key->name, 0, sizeof key->name) && map_rights_valid(&key->rights, key->role);
}

int machine_key_add(const struct map_view *view, const struct map_key *key,
                    struct map_draft *ret_draft)
{
    if (key->number == 0 || !machine_key_wanted(key))
        return -EINVAL;
    if (view->header->key_count == MAP_KEYS_MAX || map_view_key(view, key->number)) /* K1 */
        return -ERR_CAS_FAILED;
    for (uint32_t i = 0; i < view->header->key_count; i++) { /* K2 */
        if (!view->keys[i].revoked && strcmp(view->keys[i].name, key->name) == 0)
            return -ERR_CAS_FAILED;
    }
    struct map_key *row = insert(view, key->number, ret_draft);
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
    if (known) {
        map_draft_copy(ret_draft, view);
        ret_draft->keys[known - view->keys].revoked = 1;
        return 0;
    }
    if (view->header->key_count == MAP_KEYS_MAX)
        return -ERR_CAS_FAILED;
    *insert(view, key->number, ret_draft) = (struct map_key){.number = key->number, .revoked = 1};
    return 0;
}
