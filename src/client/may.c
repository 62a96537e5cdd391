/* SPDX-License-Identifier: MIT */
/* What somebody may do with an inode, without trying it.
 *
 * Problem. A client of NFS asks that (ACCESS), and opens files by the answer. It must be what a
 * server would say (meta/cred.c, meta/op_acl.c), and should cost no request.
 *
 * Way. Servers judge by the numbers of the cluster, but show owners and lists by those of the key's
 * id map. So the caller's numbers go the way in, where they may be squashed, and out again. A mode
 * is judged as the list of three entries that says the same.
 *
 * Limits. All owners that the id map lacks show as one number. Nobody is taken for that one. */
#include "client/client_posix.h"

#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"
#include "client/client_internal.h"
#include "client/may.h"
#include "format/posix_acl.h"
#include "map/rights.h"
#include "map/site.h"

static_assert(R_OK == 4 && W_OK == 2 && X_OK == 1, "as the bits of a mode");

struct list_room {
    struct acl acl;
    uint8_t value[META_ACL_MAX];
};

/* His number as answers would show it. MAP_ID_NONE: no answer shows him for sure. */
static uint32_t shown(const struct map_rights *rights, enum map_id_kind kind, uint32_t id)
{
    const uint32_t out = map_rights_id_out(rights, kind, map_rights_id_in(rights, kind, id));
    return rights->ids[0].kinds && out == MAP_ID_OVERFLOW ? (uint32_t)MAP_ID_NONE : out;
}

/* room->acl stays as it is if the inode has lost its list meanwhile. */
static may_yield int load(struct client *client, const struct client_cred *cred, uint64_t ino,
                          struct list_room *room)
{
    struct client_bytes value = {room->value, sizeof room->value, 0};
    int result = client_getxattr(client, cred, ino,
                                 slice_of(META_ACL_ACCESS, strlen(META_ACL_ACCESS)), &value);
    if (result < 0)
        return result == -ENODATA ? 0 : result;
    return acl_decode(slice_of(value.data, value.bytes), &room->acl) < 0 ? -ERR_CORRUPT_WIRE : 0;
}

/* For one who is not root. The bits, or an error. */
static may_yield int by_list(struct client *client, const struct client_cred *cred,
                             const struct wire_attr *attr)
{
    const struct map_rights *rights = client_rights(client);
    uint32_t groups[META_GROUPS_MAX];
    const struct acl_case who = {
        .uid = shown(rights, MAP_ID_USER, cred->uid),
        .gid = shown(rights, MAP_ID_GROUP, cred->gid),
        .groups = groups,
        .group_count = cred->group_count,
        .owner = attr->uid,
        .owner_group = attr->gid,
    };
    assert(cred->group_count <= META_GROUPS_MAX);
    for (uint32_t i = 0; i < cred->group_count; i++)
        groups[i] = shown(rights, MAP_ID_GROUP, cred->groups[i]);
    struct list_room *room = mem_alloc(sizeof *room);
    acl_of_mode(attr->mode, &room->acl);
    int result =
        (attr->flags & ATTR_ACL) && who.uid != attr->uid ? load(client, cred, attr->ino, room) : 0;
    for (int want = X_OK; result >= 0 && want <= R_OK; want <<= 1)
        result |= acl_judge(&room->acl, &who, (uint32_t)want) == 0 ? want : 0;
    mem_free(room);
    return result;
}

bool client_is_fixed(const struct client *client, const struct wire_attr *attr)
{
    const struct map_view *view = map_client_view(client->map);
    return (attr->flags & ATTR_IMMUTABLE) || (view && map_view_retains(view, attr->volume));
}

bool client_is_received(const struct client *client, const struct wire_attr *attr)
{
    const struct map_view *view = map_client_view(client->map);
    return view && !client->options.applies && map_view_receives(view, attr->volume);
}

/* Who writes to a device, a pipe or a socket changes nothing in the file system. */
static bool is_unchangeable(const struct client *client, const struct wire_attr *attr)
{
    const bool keeps = S_ISREG(attr->mode) || S_ISDIR(attr->mode) || S_ISLNK(attr->mode);
    return keeps && (client_rights(client)->read_only || client_is_past(attr->ino) ||
                     client_is_fixed(client, attr) || client_is_received(client, attr));
}

int client_may(struct client *client, const struct client_cred *cred, const struct wire_attr *attr,
               uint32_t *ret_may)
{
    const bool is_root = map_rights_id_in(client_rights(client), MAP_ID_USER, cred->uid) == 0;
    const bool runs = S_ISDIR(attr->mode) || (attr->mode & 0111);
    const int may = is_root ? R_OK | W_OK | (runs ? X_OK : 0) : by_list(client, cred, attr);
    if (may < 0)
        return may;
    *ret_may = (uint32_t)(is_unchangeable(client, attr) ? may & ~W_OK : may);
    return 0;
}
