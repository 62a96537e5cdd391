/* SPDX-License-Identifier: MIT */
/* Access control lists of inodes (format/posix_acl.h has the rules).
 *
 * A list is one row among the inode's extended attributes, under the inode's lock. ATTR_ACL and
 * ATTR_ACL_NEW in the inode say that there is one, so nobody else reads the rows. A list that says
 * no more than the mode is not kept.
 *
 *     chmod ---------> mode, and the list's entries that show as mode
 *     setxattr ------> the list, and the mode that it shows as
 *     make in dir ---> the directory's default list, cut by the mode that was asked for; its umask
 *                      counts only where there is no such list
 *
 * The kernel of a mount has judged by the same lists. A change of one is a change of rights
 * (op_check_open). */
#include <sys/stat.h>

#include "format/posix_acl.h"
#include "meta/shard.h"

static_assert((int)META_ACL_MAX <= (int)META_XATTR_PIECE, "a list is one row");

enum which { ACCESS, FOR_NEW };
/* Of a list FOR_NEW. A new directory gets it twice, and perhaps a label, and what a transaction
 * writes in another group is one row (txn.c). */
enum { FOR_NEW_MAX = (STORE_VALUE_MAX - META_LABEL_MAX - 512) / 2 };
static const struct {
    const char *name;
    uint32_t flag;
} lists[] = {
    [ACCESS] = {META_ACL_ACCESS, ATTR_ACL},
    [FOR_NEW] = {META_ACL_DEFAULT, ATTR_ACL_NEW},
};

static struct slice name_of(enum which which)
{
    return slice_of(lists[which].name, strlen(lists[which].name));
}

bool op_names_acl(const struct meta_op *op)
{
    return slice_equal(op->name, name_of(ACCESS)) || slice_equal(op->name, name_of(FOR_NEW));
}

/* For a shard, as a snapshot sees it (S6 of shard.c). */
static may_yield int load_past(struct meta_op *op, uint64_t ino, enum which which,
                               struct acl *ret_acl)
{
    const struct wire_meta_req req = {.flags = META_CRED_CHECKED,
                                      .ino = ino,
                                      .name_bytes = (uint16_t)name_of(which).bytes,
                                      .snapshot = op->req->snapshot,
                                      .volume = op->req->volume};
    struct map_ask call = {
        .type = RPC_GETXATTR, .tail = {name_of(which)}, .deadline_ns = op->deadline_ns};
    struct wire_meta_rep rep;
    struct slice tail;
    int result = shard_ask(op->service, &req, &call, &rep, &tail);
    if (result == 0 && acl_decode(tail, ret_acl) < 0)
        result = -ERR_CORRUPT_DISK;
    map_ask_fini(&call);
    return result == -ERR_TIMED_OUT ? -ERR_BUSY : result;
}

static may_yield int load(struct meta_op *op, uint64_t ino, enum which which, struct acl *ret_acl)
{
    uint8_t value[META_ACL_MAX];
    struct meta_key key;
    uint32_t group;
    int result = meta_group_of_ino(op->service, ino, &group);
    if (result < 0)
        return result;
    if (group != op->mg->id && op->req->snapshot)
        return load_past(op, ino, which, ret_acl);
    key_xattr(&key, group, ino, name_of(which), 0);
    result = group == op->mg->id
                 ? op_get(op, key_slice(&key), value, sizeof value)
                 : peer_lock_get(op->service, NULL, key_slice(&key), value, sizeof value);
    if (result == -ERR_BUSY || (result == -ENOENT && !op->locks))
        return -ERR_TXN_ABORTED; /* the row was read before the list was removed */
    if (result < 0)
        return result == -ENOENT ? -ERR_CORRUPT_DISK : result;
    return acl_decode(slice_of(value, (uint32_t)result), ret_acl) < 0 ? -ERR_CORRUPT_DISK : 0;
}

/* acl NULL: the inode has no such list any more. */
static int store(struct meta_txn *txn, struct txn_inode *inode, enum which which,
                 const struct acl *acl)
{
    uint8_t value[META_ACL_MAX];
    struct disk_inode *row = &inode->row;
    struct meta_key key;
    bool had = row->flags & lists[which].flag;
    key_xattr(&key, inode->group, inode->ino, name_of(which), 0);
    if (acl && !had && row->xattr_rows >= META_XATTR_ROWS_MAX)
        return -ENOSPC;
    if (acl)
        txn_put(txn, key_slice(&key), slice_of(value, acl_encode(acl, value)));
    else if (had)
        txn_del(txn, key_slice(&key));
    row->xattr_rows = row->xattr_rows - had + (acl != NULL);
    row->flags = (row->flags & ~lists[which].flag) | (acl ? lists[which].flag : 0);
    inode->dirty = true;
    return 0;
}

/* ---- what a list allows ---------------------------------------------------------------------- */

int op_judge(struct meta_op *op, uint64_t ino, const struct disk_inode *row, uint32_t want)
{
    struct acl acl;
    if (!(row->flags & ATTR_ACL) || op->cred.uid == 0 || op->cred.uid == row->uid)
        return cred_judge(&op->cred, row, want);
    int result = load(op, ino, ACCESS, &acl);
    const struct meta_cred *cred = &op->cred;
    const struct acl_case who = {cred->uid,         cred->gid, cred->groups,
                                 cred->group_count, row->uid,  row->gid};
    return result < 0 ? result : acl_judge(&acl, &who, want);
}

int op_access(struct meta_op *op, uint64_t ino, const struct disk_inode *row, uint32_t want)
{
    return op->cred.checked ? 0 : op_judge(op, ino, row, want);
}

/* A client does best if it is one user, or of one group, that the list names. Or it is nobody. */
int op_key_searches(struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    const struct map_rights *rights = &op->rights;
    struct acl acl;
    if (!S_ISDIR(row->mode) || map_rights_pose(rights, MAP_ID_USER, 0) == 0 ||
        map_rights_pose(rights, MAP_ID_USER, row->uid) == row->uid)
        return 0;
    acl_of_mode(row->mode, &acl);
    const int result = row->flags & ATTR_ACL ? load(op, ino, ACCESS, &acl) : 0;
    if (result < 0)
        return result;
    for (uint32_t i = 0; i <= acl.count; i++) {
        const enum map_id_kind kind = i < acl.count ? acl_names(&acl.entries[i]) : MAP_ID_NEITHER;
        const uint32_t uid = kind == MAP_ID_USER ? acl.entries[i].id : (uint32_t)MAP_ID_NONE;
        const uint32_t gid = kind == MAP_ID_GROUP ? acl.entries[i].id
                             : i < acl.count      ? row->gid
                                                  : (uint32_t)MAP_ID_NONE;
        const struct acl_case who = {.uid = map_rights_pose(rights, MAP_ID_USER, uid),
                                     .gid = map_rights_pose(rights, MAP_ID_GROUP, gid),
                                     .owner = row->uid,
                                     .owner_group = row->gid};
        if (acl_judge(&acl, &who, CRED_EXEC) == 0)
            return 0;
    }
    return -EACCES;
}

/* ---- changes --------------------------------------------------------------------------------- */

int op_inherit_acl(struct meta_op *op, struct meta_txn *txn, const struct txn_inode *dir,
                   struct txn_inode *inode)
{
    struct disk_inode *row = &inode->row;
    struct acl acl;
    if (S_ISLNK(row->mode))
        return 0;
    if (!(dir->row.flags & ATTR_ACL_NEW)) {
        row->mode &= ~(op->req->umask & 0777u);
        return 0;
    }
    int result = load(op, dir->ino, FOR_NEW, &acl);
    if (result == 0 && S_ISDIR(row->mode))
        result = store(txn, inode, FOR_NEW, &acl);
    if (result < 0)
        return result;
    row->mode = acl_inherit(&acl, row->mode);
    return acl_is_plain(&acl) ? 0 : store(txn, inode, ACCESS, &acl);
}

int op_acl_mode(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    struct acl acl;
    if (!(inode->row.flags & ATTR_ACL))
        return 0;
    int result = load(op, inode->ino, ACCESS, &acl);
    if (result < 0)
        return result;
    acl_set_mode(&acl, inode->row.mode);
    return store(txn, inode, ACCESS, &acl);
}

static int set_access(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode,
                      const struct acl *acl)
{
    const bool is_member = op->cred.uid == 0 || cred_in_group(&op->cred, inode->row.gid);
    const bool keeps = op->cred.checked
                           ? !(op->req->flags & META_KILL_SGID) && (is_member || !op->cred.as_owner)
                           : is_member;
    if (acl)
        inode->row.mode = acl_mode(acl, inode->row.mode) & ~(keeps ? 0u : (uint32_t)S_ISGID);
    return store(txn, inode, ACCESS, acl && !acl_is_plain(acl) ? acl : NULL);
}

/* Who is named, by the numbers of the cluster. -EINVAL: one has none. Nobody is squashed here: an
 * entry for root would become one for every nobody. */
static int take_ids(const struct meta_op *op, struct acl *acl)
{
    struct map_rights ranges = op->rights;
    ranges.squash = MAP_SQUASH_NONE;
    for (uint32_t i = 0; i < acl->count; i++) {
        struct acl_entry *entry = &acl->entries[i];
        enum map_id_kind kind = acl_names(entry);
        if (kind)
            entry->id = map_rights_id_in(&ranges, kind, entry->id);
        if (kind && entry->id == MAP_ID_NONE)
            return -EINVAL;
    }
    return 0;
}

void op_show_acl(struct meta_op *op)
{
    struct acl acl;
    if (!map_rights_renumber(&op->rights) ||
        acl_decode(slice_of(op->tail.data, op->tail.bytes), &acl) < 0)
        return;
    for (uint32_t i = 0; i < acl.count; i++) {
        enum map_id_kind kind = acl_names(&acl.entries[i]);
        if (kind)
            acl.entries[i].id = map_rights_id_out(&op->rights, kind, acl.entries[i].id);
    }
    (void)acl_encode(&acl, op->tail.data); /* as long as before */
}

int op_set_acl(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    struct acl acl;
    bool has = op->value.bytes > 0, for_new = slice_equal(op->name, name_of(FOR_NEW));
    int result = txn_inode(txn, op->req->ino, &inode);
    if (result == 0)
        result = op_check_fixed(&inode->row, ATTR_FIXED);
    if (result < 0)
        return result;
    if (S_ISLNK(inode->row.mode))
        return -EOPNOTSUPP;
    if (!cred_owns(&op->cred, &inode->row))
        return -EPERM;
    if (for_new && !S_ISDIR(inode->row.mode))
        return has ? -EACCES : 0;
    if (for_new && op->value.bytes > FOR_NEW_MAX)
        return -ENOSPC;
    if (has)
        result = acl_decode(op->value, &acl);
    if (has && result == 0)
        result = take_ids(op, &acl);
    if (result == 0)
        result = for_new ? store(txn, inode, FOR_NEW, has ? &acl : NULL)
                         : set_access(op, txn, inode, has ? &acl : NULL);
    if (result < 0)
        return result;
    inode->row.rights = op->now;
    inode->marks |= FEED_BIT(FEED_RIGHTS);
    op_touch(op, inode);
    return 0;
}
