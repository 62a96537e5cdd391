/* SPDX-License-Identifier: MIT */
#include "client/client_feed.h"
#include "client/client_internal.h"

#include <sys/stat.h>

int client_mknod(struct client *client, const struct client_cred *cred,
                 const struct client_place *place, uint32_t mode, uint32_t rdev,
                 struct wire_attr *ret_attr)
{
    int result = name_check(place->name);
    if (result < 0)
        return result;
    struct meta_call meta = {
        .type = S_ISDIR(mode) ? RPC_MKDIR : RPC_MKNOD,
        .req = {.ino = place->dir, .mode = mode, .rdev = rdev},
        .name = place->name,
        .name2 = cred->label,
    };
    return meta_call_attr(client, cred, &meta, ret_attr);
}

int client_symlink(struct client *client, const struct client_cred *cred,
                   const struct client_place *place, struct slice target,
                   struct wire_attr *ret_attr)
{
    int result = name_check(place->name);
    if (result < 0)
        return result;
    if (target.bytes == 0)
        return -ENOENT;
    if (target.bytes > META_SYMLINK_MAX)
        return -ENAMETOOLONG;
    struct meta_call meta = {
        .type = RPC_SYMLINK,
        .req.ino = place->dir,
        .name = place->name,
        .name2 = cred->label,
        .value = target,
    };
    return meta_call_attr(client, cred, &meta, ret_attr);
}

/* The answer opens the file. */
static may_yield int make_file(struct client *client, const struct client_cred *cred,
                               struct meta_call *meta, struct client_file **ret_file)
{
    struct wire_attr attr;
    meta->req.flags |= META_OPEN | client_access(cred);
    meta->name2 = cred->label;
    int result = meta_call_attr(client, cred, meta, &attr);
    if (result < 0)
        return result;
    struct client_inode *inode = client_inode_take(client, attr.ino);
    known_learn_inode(inode, meta, meta->asked_ns);
    if (attr.size == 0 && client_inode_inline(inode))
        known_learn_bytes(inode, (struct slice){0}, meta->asked_ns);
    *ret_file = client_file_new(inode, meta);
    if (meta->call.answered_by_epoch == 0 && !meta->is_local) { /* by an earlier process's image */
        inode->unplaced = true;
        client_file_inherit(*ret_file);
        waitq_wake_all(&client->lost_wait);
    }
    result = client_file_confirm(*ret_file, cred, meta);
    if (result < 0)
        (void)client_release(*ret_file); /* nothing was written */
    return result;
}

int client_tmpfile(struct client *client, const struct client_cred *cred, uint64_t dir,
                   uint32_t mode, struct client_file **ret_file)
{
    struct meta_call meta = {.type = RPC_TMPFILE, .req = {.ino = dir, .mode = mode}};
    return make_file(client, cred, &meta, ret_file);
}

static may_yield int create(struct client *client, const struct client_cred *cred,
                            const struct client_place *place, uint32_t mode, bool excl,
                            struct client_file **ret_file)
{
    struct meta_call meta = {
        .type = RPC_CREATE,
        .req = {.ino = place->dir, .mode = mode, .flags = excl ? META_CREATE_EXCL : 0},
        .name = place->name,
    };
    return make_file(client, cred, &meta, ret_file);
}

/* CREATE cannot open this existing file: its inode lives in another group, or the caller's kernel
 * has to check permissions (then it gets -ESTALE). */
static may_yield int open_existing(struct client *client, const struct client_cred *cred,
                                   const struct client_place *place, struct client_file **ret_file)
{
    struct wire_attr attr;
    int result = client_lookup(client, cred, place->dir, place->name, &attr);
    if (result < 0)
        return result;
    return S_ISREG(attr.mode) ? client_open(client, cred, attr.ino, ret_file) : -ESTALE;
}

int client_create(struct client *client, const struct client_cred *cred,
                  const struct client_place *place, uint32_t mode, bool excl,
                  struct client_file **ret_file)
{
    int result = name_check(place->name);
    if (result < 0)
        return result;
    for (uint32_t i = 0; i < CLIENT_LOOKUP_TRIES; i++) {
        result = create(client, cred, place, mode, excl, ret_file);
        if (result != -ESTALE || excl)
            return result;
        result = open_existing(client, cred, place, ret_file);
        /* The name came, went or changed between the requests. A kernel that hears ESTALE tries
         * again by itself. */
        if (result != -ENOENT && (result != -ESTALE || cred->checked))
            return result;
    }
    return -ESTALE;
}

int client_feed_make(struct client *client, const struct client_feed_call *call,
                     struct client_file **ret_file)
{
    const struct client_cred root = {.checked = true};
    struct meta_call meta = {.type = call->type, .req = call->req, .value = call->value};
    return make_file(client, &root, &meta, ret_file);
}
