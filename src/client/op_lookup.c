/* SPDX-License-Identifier: MIT */
#include "client/client_internal.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"
#include "client/client_posix.h"

enum { CENSUS_WIDTH = 32 };

int client_getattr_plain(struct client *client, const struct client_cred *cred, uint64_t ino,
                         struct wire_attr *ret_attr)
{
    struct meta_call meta = {.type = RPC_GETATTR, .req.ino = ino};
    struct client_inode *inode = client_inode_take(client, ino); /* K1 in known.c */
    const int result = meta_call_attr(client, cred, &meta, ret_attr);
    client_inode_put(inode);
    return result;
}

/* ---- what df asks for ------------------------------------------------------------------------
 *
 * df, and whoever looks at all mounts of a machine, asks for the attributes of the root and for the
 * figures of the file system. They shall not wait for servers that are gone: after a moment they
 * get the last answer, and at once if no server has answered anything since. */

static uint64_t moment_end_ns(const struct client *client, uint64_t moment_ns)
{
    return env_now_ns() + (client->silent ? CLIENT_SILENT_NS : moment_ns);
}

static may_yield int getattr_root(struct client *client, const struct client_cred *cred,
                                  struct wire_attr *ret_attr)
{
    struct meta_call meta = {.type = RPC_GETATTR, .req.ino = client->root_ino};
    if (client->root.ino)
        meta.deadline_ns = moment_end_ns(client, CLIENT_ROOT_NS);
    int result = meta_call_attr(client, cred, &meta, ret_attr);
    if (result == -EIO && client->root.ino) {
        client->silent = true;
        *ret_attr = client->root;
        result = 0;
    }
    return result;
}

static may_yield int getattr(struct client *client, const struct client_cred *cred, uint64_t ino,
                             struct wire_attr *ret_attr)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (inode && known_alone(inode, ret_attr))
        return 0;
    if (inode && inode->mtime_lazy.ns) { /* the answer to the update is as new as any */
        client_inode_get(inode);
        int result = client_inode_flush(inode);
        if (result == 0)
            *ret_attr = inode->attr;
        if (result == 0)
            behind_show(inode, ret_attr);
        /* While the inode rests, only a question gets us a lease (meta/op.c). */
        const bool asks = result == 0 && inode->mixed_files > 0 && held_alone(inode) &&
                          !(ret_attr->flags & ATTR_LEASED);
        if (asks && client_inode_refresh(inode) == 0)
            (void)known_alone(inode, ret_attr); /* else the first answer stands */
        client_inode_put(inode);
        return result;
    }
    if (known_attr(client, ino, ret_attr) || shards_known(client, cred, ino, ret_attr))
        return 0;
    return ino == client->root_ino ? getattr_root(client, cred, ret_attr)
                                   : client_getattr_plain(client, cred, ino, ret_attr);
}

int client_getattr(struct client *client, const struct client_cred *cred, uint64_t ino,
                   struct wire_attr *ret_attr)
{
    int result = getattr(client, cred, ino, ret_attr);
    if (result == 0)
        client_access_show(client, ret_attr);
    return result;
}

int client_statfs(struct client *client, struct wire_statfs *ret_statfs)
{
    struct meta_call meta = {.type = RPC_STATFS, .req.ino = client->root_ino};
    struct past_id root;
    if (client_past_find(client, client->root_ino, &root) && root.snapshot == META_SNAPSHOTS)
        meta.req.ino = root.ino; /* the list has no figures of its own */
    meta.deadline_ns =
        moment_end_ns(client, client->statfs_valid ? CLIENT_STATFS_NS : CLIENT_ROOT_NS);
    int result = meta_call(client, NULL, &meta);
    if (result == 0 && meta.tail.bytes < sizeof client->statfs)
        result = -ERR_CORRUPT_WIRE;
    if (result == 0)
        kept_statfs_note(client, meta.tail.data);
    meta_call_fini(&meta);
    if (!client->statfs_valid)
        return result;
    *ret_statfs = client->statfs;
    return 0;
}

struct census {
    struct client *client;
    uint64_t deadline_ns;
    uint32_t count;
    uint32_t groups[MAP_GROUPS_MAX];
};

static may_yield int count_group(void *context, uint32_t index)
{
    const struct census *census = context;
    struct client *client = census->client;
    uint32_t group = census->groups[index];
    struct wire_meta_req req = {
        .session = client->session, .flags = META_CRED_CHECKED, .ino = CFS_ROOT_INO};
    struct wire_meta_rep rep;
    struct wire_statfs statfs;
    struct slice tail;
    struct map_ask call = {
        .type = RPC_STATFS,
        .route = MAP_ROUTE_GROUP,
        .group = group,
        .body = &req,
        .deadline_ns = census->deadline_ns,
    };
    if (client_call(client, &call) >= 0 && rpc_reply_body(&call.rpc, &rep, sizeof rep, &tail) &&
        tail.bytes >= sizeof statfs) {
        memcpy(&statfs, tail.data, sizeof statfs);
        client->inode_counts[group] = statfs.inodes;
    }
    map_ask_fini(&call);
    return 0;
}

uint64_t client_count_inodes(struct client *client)
{
    const struct map_view *view = map_client_view(client->map);
    struct census *census = mem_zalloc(sizeof *census);
    uint64_t inodes = 0;
    census->client = client;
    census->deadline_ns = moment_end_ns(client, CLIENT_STATFS_NS);
    for (uint32_t i = 0; view && i < view->header->group_count; i++) {
        if (view->groups[i].kind == MAP_GROUP_META)
            census->groups[census->count++] = view->groups[i].id;
    }
    (void)gather_each(census->count, (struct gather_width){"client-census", CENSUS_WIDTH},
                      count_group, census); /* it has no errors */
    for (uint32_t i = 0; i < census->count; i++)
        inodes += client->inode_counts[census->groups[i]];
    mem_free(census);
    return inodes;
}

/* ---- names -------------------------------------------------------------------------------- */

/* Get the name's inode number, and its attributes if the answer has them. 1: it has; 0: it has
 * not. */
static may_yield int lookup_once(struct client *client, const struct client_cred *cred,
                                 uint64_t dir, struct slice name, struct wire_attr *ret_attr)
{
    struct meta_call meta = {.type = RPC_LOOKUP, .req.ino = dir, .name = name};
    uint64_t asked_ns = env_now_ns();
    int result = meta_call(client, cred, &meta);
    meta_call_fini(&meta);
    if (result < 0)
        return result;
    if (meta.rep.attr.ino == 0)
        return -ERR_CORRUPT_WIRE;
    *ret_attr = meta.rep.attr;
    if (!meta.rep.attr_valid)
        return 0;
    client_show(client, ret_attr);
    if (!known_lacks_time(client, ret_attr->ino, asked_ns)) /* else it may lack our last write */
        known_learn(client, &meta, asked_ns);
    return 1;
}

/* No server is asked for the name of the list of snapshots, so the right to search is judged here.
 * The server judges who reads the list, or passes it. */
static may_yield int look_up_list(struct client *client, const struct client_cred *cred,
                                  uint64_t dir, uint64_t list, struct wire_attr *ret_attr)
{
    struct wire_attr attr;
    uint32_t may = X_OK;
    int result = 0;
    if (cred && !cred->checked) {
        result = client_getattr(client, cred, dir, &attr);
        if (result == 0)
            result = client_may(client, cred, &attr, &may);
    }
    if (result < 0)
        return result;
    return may & X_OK ? client_getattr(client, cred, list, ret_attr) : -EACCES;
}

int client_lookup(struct client *client, const struct client_cred *cred, uint64_t dir,
                  struct slice name, struct wire_attr *ret_attr)
{
    struct wire_attr attr;
    int result = name_check(name);
    if (result < 0)
        return result;
    uint64_t list = client_past_list(client, dir, name);
    if (list)
        return look_up_list(client, cred, dir, list, ret_attr);
    const struct client_place place = {dir, name};
    const bool in_image = delegated_is_ours(client, dir);
    if (!in_image && ahead_find(client, cred, &place, ret_attr))
        return 0;
    for (uint32_t tries = 0; tries < CLIENT_LOOKUP_TRIES; tries++) {
        uint64_t asked_ns = env_now_ns();
        result = lookup_once(client, cred, dir, name, &attr);
        if (result < 0)
            return result;
        uint32_t name_leased = attr.flags & ATTR_NAME_LEASED;
        if (result == 0 || known_lacks_time(client, attr.ino, asked_ns))
            result = client_getattr(client, cred, attr.ino, &attr);
        attr.flags |= name_leased;
        if (result != -ESTALE && (result < 0 || attr.nlink > 0))
            break; /* else it was removed between the two: what does the name say now? */
    }
    if (result < 0)
        return result;
    if (!in_image)
        ahead_missed(client, cred, &place, &attr);
    *ret_attr = attr;
    return 0;
}

int client_readlink(struct client *client, const struct client_cred *cred, uint64_t ino,
                    char *target, uint32_t *ret_bytes)
{
    struct meta_call meta = {.type = RPC_READLINK,
                             .req = {.ino = ino, .flags = client_access_flag(client)}};
    int result = meta_call(client, cred, &meta);
    if (result == 0 && (meta.tail.bytes == 0 || meta.tail.bytes > META_SYMLINK_MAX))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0) {
        memcpy(target, meta.tail.data, meta.tail.bytes);
        target[meta.tail.bytes] = 0;
        *ret_bytes = meta.tail.bytes;
        if (meta.rep.attr_valid && meta.rep.attr.ino == ino)
            client_accessed_by(client, &meta);
    }
    meta_call_fini(&meta);
    return result;
}
