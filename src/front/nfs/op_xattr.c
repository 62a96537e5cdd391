/* SPDX-License-Identifier: MIT */
/* Extended attributes (RFC 8276). They are those of the name space user. */
#include "base/mem.h"
#include "front/nfs/delegation.h"
#include "front/nfs/v4.h"

#define PREFIX "user."
enum { PREFIX_BYTES = sizeof PREFIX - 1, LIST_FRAME_BYTES = 16 };

static int name_in(struct slice name, char room[META_XATTR_NAME_MAX], struct slice *ret_name)
{
    if (name.bytes > META_XATTR_NAME_MAX - PREFIX_BYTES)
        return -ENAMETOOLONG;
    if (name.bytes == 0 || memchr(name.data, 0, name.bytes))
        return -EINVAL;
    memcpy(room, PREFIX, PREFIX_BYTES);
    memcpy(room + PREFIX_BYTES, name.data, name.bytes);
    *ret_name = slice_of(room, PREFIX_BYTES + name.bytes);
    return 0;
}

static int status_of(int result)
{
    return result == -ENODATA ? V4_NOXATTR : result == -E2BIG ? V4_XATTR2BIG : result;
}

int v4_op_getxattr(struct nfs_call *call, const void *in)
{
    const struct nfs_node *node = &call->compound->current.node;
    char room[META_XATTR_NAME_MAX];
    struct slice name;
    int result = name_in(*(const struct slice *)in, room, &name);
    if (result < 0)
        return result;
    struct client_bytes value = {mem_alloc(META_XATTR_VALUE_MAX), META_XATTR_VALUE_MAX, 0};
    result = client_getxattr(node->export->client, &call->cred, node->ino, name, &value);
    call_put_bytes(call, slice_of(value.data, result == 0 ? value.bytes : 0));
    mem_free(value.data);
    return status_of(result);
}

/* value NULL: remove it. */
static may_yield int change(struct nfs_call *call, struct slice given, const struct slice *value,
                            uint32_t flags)
{
    const struct nfs_node *node = &call->compound->current.node;
    struct client *client = node->export->client;
    char room[META_XATTR_NAME_MAX];
    struct nfs_change change;
    struct slice name;
    int result = name_in(given, room, &name);
    if (result == 0)
        result = delegations_break(call->gateway, node->ino);
    if (result == 0)
        result = nfs_node_getattr(call, node, &change.before);
    if (result == 0)
        result = value ? client_setxattr(client, &call->cred, node->ino, name, *value, flags)
                       : client_removexattr(client, &call->cred, node->ino, name);
    if (result < 0)
        return status_of(result);
    change_end(call, node, &change);
    struct change4 res = v4_change_out(&change);
    call_put(call, change4, &res);
    return 0;
}

int v4_op_setxattr(struct nfs_call *call, const void *in)
{
    static const uint32_t flags[] = {0, META_XATTR_CREATE, META_XATTR_REPLACE};
    const struct setxattr4 *args = in;
    if (args->how >= ARRAY_COUNT(flags))
        return -EINVAL;
    return args->value.bytes > META_XATTR_VALUE_MAX
               ? V4_XATTR2BIG
               : change(call, args->name, &args->value, flags[args->how]);
}

int v4_op_removexattr(struct nfs_call *call, const void *in)
{
    return change(call, *(const struct slice *)in, NULL, 0);
}

/* A cookie counts the names before it. */
static int put_names(struct nfs_call *call, const struct listxattrs4 *args, const char *names,
                     uint32_t bytes)
{
    const uint32_t at = call_tell(call);
    uint32_t seen = 0, count = 0, used = LIST_FRAME_BYTES;
    const char *name = names;
    call_put_u64(call, 0);
    call_put_u32(call, 0);
    for (; name < names + bytes; name += strlen(name) + 1) {
        if (strncmp(name, PREFIX, PREFIX_BYTES) != 0 || seen++ < args->cookie)
            continue;
        used += 4 + (uint32_t)round_up(strlen(name) - PREFIX_BYTES, 4);
        if (used > args->bytes)
            break;
        call_put_bytes(call, slice_of_text(name + PREFIX_BYTES));
        count++;
    }
    const bool eof = name >= names + bytes;
    if (seen < args->cookie || (count == 0 && !eof)) {
        call_rewind(call, at);
        return eof ? V4_BAD_COOKIE : V4_TOOSMALL;
    }
    call_put_u32(call, eof);
    call_patch(call, at + 4, (uint32_t)args->cookie + count);
    call_patch(call, at + 8, count);
    return 0;
}

int v4_op_listxattrs(struct nfs_call *call, const void *in)
{
    const struct nfs_node *node = &call->compound->current.node;
    struct client_bytes names = {mem_zalloc(META_XATTR_NAMES_MAX + 1), META_XATTR_NAMES_MAX, 0};
    int result = client_listxattr(node->export->client, &call->cred, node->ino, &names);
    if (result == 0)
        result = put_names(call, in, names.data, names.bytes);
    mem_free(names.data);
    return result;
}
