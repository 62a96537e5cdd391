/* SPDX-License-Identifier: MIT */
#include <sys/stat.h>

#include "meta/accessed.h"
#include "meta/clone.h"
#include "meta/shard.h"
#include "meta/writer.h"

enum { LOOKUP_TRIES = 8 };

/* Read the directory, to check permission or to find the right error. */
static may_yield int read_dir(struct meta_op *op, struct disk_inode *ret_dir)
{
    int result = op_inode(op, op->req->ino, ret_dir);
    if (result < 0)
        return result;
    if (!S_ISDIR(ret_dir->mode))
        return -ENOTDIR;
    return op_access(op, op->req->ino, ret_dir, CRED_EXEC);
}

static may_yield int check_dir(struct meta_op *op)
{
    struct disk_inode dir;
    return read_dir(op, &dir);
}

/* "..", which the kernel asks for when it has a directory by a file handle only. */
static may_yield int look_up_parent(struct meta_op *op, struct disk_dentry *ret_dentry)
{
    struct disk_inode dir;
    int result = read_dir(op, &dir);
    if (result == 0 && dir.nlink == 0)
        result = -ENOENT;
    if (result == 0)
        *ret_dentry = (struct disk_dentry){.ino = dir.parent, .mode = S_IFDIR};
    return result;
}

/* A directory of a clone may have its names still in the origin. Those that are here are right. And
 * a name may have come from another shard before the directory was read (S2 of shard.c). */
static may_yield int get_name(struct meta_op *op, struct slice key, struct disk_dentry *ret_dentry)
{
    const uint64_t since = group_end(op->mg->group).seq;
    struct disk_inode dir;
    int result = op_get(op, key, ret_dentry, sizeof *ret_dentry);
    if (result != -ENOENT)
        return result;
    result = read_dir(op, &dir);
    if (result == 0)
        result = shard_check(op, &dir, shard_place(name_hash(op->name)));
    if (result < 0)
        return result;
    if (dir.flags & DISK_INODE_SHALLOW)
        result = clone_fill(op->mg, op->req->ino, op->deadline_ns);
    else if (group_end(op->mg->group).seq == since)
        return -ENOENT;
    if (result == 0)
        result = op_get(op, key, ret_dentry, sizeof *ret_dentry);
    if (result != -ENOENT)
        return result;
    result = shard_check_still(op, &dir, since);
    return result < 0 ? result : -ENOENT;
}

static may_yield int look_up(struct meta_op *op, struct disk_dentry *ret_dentry)
{
    struct meta_key key;
    if (op_name_is_parent(op->name))
        return look_up_parent(op, ret_dentry);
    key_dentry(&key, op->mg->id, op->req->ino, op->name);
    int result = get_name(op, key_slice(&key), ret_dentry);
    if (result < 0)
        return result;
    return result == sizeof *ret_dentry && ret_dentry->ino != 0 ? 0 : -ERR_CORRUPT_DISK;
}

int op_find_name(struct meta_op *op, struct disk_dentry *ret_dentry)
{
    int result = op->name.bytes > META_NAME_MAX ? -ENAMETOOLONG : check_dir(op);
    return result < 0 ? result : look_up(op, ret_dentry);
}

may_yield int op_lookup(struct meta_op *op)
{
    const bool is_past = op->req->snapshot != 0;
    const bool keeps = is_past || (op_may_watch(op, op->req->ino) && op_lease(op, op->req->ino));
    const uint32_t leased = keeps ? ATTR_NAME_LEASED : 0;
    int result = op->cred.checked ? op_await_dir(op, op->req->ino) : check_dir(op);
    result = MIN(result, 0);
    for (uint32_t i = 0; result == 0 && i < LOOKUP_TRIES; i++) {
        struct disk_dentry dentry;
        struct disk_inode row;
        uint32_t group;
        result = look_up(op, &dentry);
        if (result == 0)
            result = meta_group_of_ino(op->service, dentry.ino, &group);
        if (result < 0)
            return result;
        if (group != op->mg->id) {
            op->rep.attr.ino = dentry.ino;
            op->rep.attr.mode = dentry.mode;
            op->rep.attr.flags = leased;
            op->rep.snapshot = op->req->snapshot;
            return 0;
        }
        result = op_inode(op, dentry.ino, &row);
        if (result == -ESTALE) { /* removed between the two reads: the name is gone, too */
            result = 0;
            continue;
        }
        if (result < 0)
            return result;
        op_reply_attr(op, dentry.ino, &row);
        op->rep.attr.flags |= leased;
        return 0;
    }
    return result < 0 ? result : -ERR_CORRUPT_DISK;
}

may_yield int op_getattr(struct meta_op *op)
{
    struct disk_inode row;
    int result = op_inode(op, op->req->ino, &row);
    if (result == 0 && (op->req->flags & META_WRITER) && op->req->claim != 0)
        result = writer_claim(op, &row);
    if (result < 0)
        return result;
    op_reply_attr(op, op->req->ino, &row);
    op->rep.cookie = inode_is_split(&row) ? row.entries : 0;
    return 0;
}

may_yield int op_readlink(struct meta_op *op)
{
    struct disk_inode row;
    int result = op_inode(op, op->req->ino, &row);
    if (result < 0)
        return result;
    if (!S_ISLNK(row.mode))
        return -EINVAL;
    op_reply_attr(op, op->req->ino, &row);
    accessed_grant(op, &row);
    return op_reply_inline(op, op->req->ino, &row);
}
