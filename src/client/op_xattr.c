/* SPDX-License-Identifier: MIT */
#include "client/client_internal.h"

#include <string.h>

#include "format/xattr_name.h"

/* Call a verb that answers with bytes. Returns their length, and the bytes if they are wanted. */
static may_yield int call_for_bytes(struct client *client, const struct client_cred *cred,
                                    struct meta_call *meta, struct client_bytes *out)
{
    int result = meta_call(client, cred, meta);
    if (result == 0 && out->room && meta->tail.bytes > out->room)
        result = -ERANGE;
    if (result == 0) {
        if (out->room && meta->tail.bytes)
            memcpy(out->data, meta->tail.data, meta->tail.bytes);
        out->bytes = meta->tail.bytes;
    }
    meta_call_fini(meta);
    return result;
}

int client_getxattr(struct client *client, const struct client_cred *cred, uint64_t ino,
                    struct slice name, struct client_bytes *value)
{
    int result = xattr_name_check(name);
    if (result < 0)
        return result;
    struct meta_call meta = {.type = RPC_GETXATTR, .req.ino = ino, .name = name};
    return call_for_bytes(client, cred, &meta, value);
}

int client_listxattr(struct client *client, const struct client_cred *cred, uint64_t ino,
                     struct client_bytes *names)
{
    struct meta_call meta = {.type = RPC_LISTXATTR, .req.ino = ino};
    return call_for_bytes(client, cred, &meta, names);
}

/* What the adapter knows of access control lists is old from now on. So are the root's last
 * attributes, and the answer brings no new ones. */
static may_yield int change(struct client *client, const struct client_cred *cred,
                            struct meta_call *meta)
{
    meta->req.flags |= client_owner_flag(cred);
    const bool is_root = meta->req.ino == client->root.ino;
    struct wire_attr attr;
    known_change_begins(client, meta->req.ino);
    int result = meta_call_plain(client, cred, meta);
    known_change_ends(client, meta->req.ino);
    if (result == 0 && is_root && client_getattr(client, cred, client->root_ino, &attr) < 0)
        kept_root_note(client, &(struct wire_attr){0});
    return result;
}

int client_setxattr(struct client *client, const struct client_cred *cred, uint64_t ino,
                    struct slice name, struct slice value, uint32_t flags)
{
    int result = xattr_name_check(name);
    if (result < 0)
        return result;
    if (value.bytes > META_XATTR_VALUE_MAX)
        return -E2BIG;
    struct meta_call meta = {
        .type = RPC_SETXATTR,
        .req = {.ino = ino,
                .flags = flags & (META_XATTR_CREATE | META_XATTR_REPLACE | META_KILL_SGID)},
        .name = name,
        .value = value,
    };
    return change(client, cred, &meta);
}

int client_removexattr(struct client *client, const struct client_cred *cred, uint64_t ino,
                       struct slice name)
{
    int result = xattr_name_check(name);
    if (result < 0)
        return result;
    struct meta_call meta = {.type = RPC_REMOVEXATTR, .req.ino = ino, .name = name};
    return change(client, cred, &meta);
}
