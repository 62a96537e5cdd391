/* SPDX-License-Identifier: MIT */
/* Extended attributes: rows of their own under the inode's lock.
 *
 * A row of the store's tree holds a few KiB. So a value is cut into pieces, each a row under the
 * same name, which are written in one record. A reader takes no lock. If there may be several
 * pieces, it looks whether the inode has changed meanwhile, and then reads them again.
 *
 * Limits. An inode counts its rows: at most META_XATTR_ROWS_MAX, then -ENOSPC. So a list of all
 * names fits listxattr(2), and one record deletes all rows with the inode (reaper.c). */
#include <stdio.h>
#include <sys/stat.h>

#include "format/disk_store.h"
#include "meta/past.h"
#include "meta/writer.h"

enum {
    READ_TRIES = 16,
    ROW_BYTES = sizeof(struct disk_change) + META_KEY_MAX,
    INODE_ROWS_BYTES = 1024, /* what else such a record has */
};
static_assert(INODE_ROWS_BYTES + META_XATTR_ROWS_MAX * ROW_BYTES <= GROUP_PAYLOAD_MAX,
              "one record deletes all of an inode");
static_assert(INODE_ROWS_BYTES + META_XATTR_PIECES_MAX * (ROW_BYTES + META_XATTR_PIECE) <=
                  GROUP_PAYLOAD_MAX,
              "one record has the largest value");

static bool begins(struct slice name, const char *prefix)
{
    size_t bytes = strlen(prefix);
    return name.bytes > bytes && memcmp(name.data, prefix, bytes) == 0;
}

/* How the inode says that it has such an attribute: the kernel asks for these often. */
static uint32_t label_flag(struct slice name)
{
    if (slice_equal(name, slice_of(META_CAPABILITY, strlen(META_CAPABILITY))))
        return ATTR_CAPABLE;
    return begins(name, "security.") ? ATTR_LABELS : 0;
}

#define SELINUX_LABEL "security.selinux"

/* Clients of an export with labels have a security module, which has judged an owner's label. */
static bool may_label(const struct meta_op *op, struct slice name, const struct disk_inode *row)
{
    if (op->cred.checked || op->cred.uid == 0)
        return true;
    const struct map_view *view = map_client_view(op->service->map);
    const struct map_key *key = view ? map_view_key(view, op->request->caller.key) : NULL;
    return key && (key->export.flags & MAP_EXPORT_LABELS) && op->cred.uid == row->uid &&
           slice_equal(name, slice_of(SELINUX_LABEL, strlen(SELINUX_LABEL)));
}

/* Namespaces that mean something here. */
static may_yield int check_namespace(struct meta_op *op, const struct disk_inode *row, bool writing)
{
    if (begins(op->name, "trusted."))
        return op->cred.checked || op->cred.uid == 0 ? 0 : writing ? -EPERM : -ENODATA;
    if (begins(op->name, "security."))
        return writing && !may_label(op, op->name, row) ? -EPERM : 0;
    if (op_names_acl(op) && !writing)
        return 0;
    if (!begins(op->name, "user."))
        return -EOPNOTSUPP;
    if (!S_ISREG(row->mode) && !S_ISDIR(row->mode))
        return writing ? -EPERM : -ENODATA;
    if (writing && S_ISDIR(row->mode) && (row->mode & S_ISVTX) && !cred_owns(&op->cred, row))
        return -EPERM;
    return op_access(op, op->req->ino, row, writing ? CRED_WRITE : CRED_READ);
}

/* ---- reading --------------------------------------------------------------------------------- */

static uint32_t rows_of(uint32_t value_bytes)
{
    return MAX((uint32_t)div_up(value_bytes, META_XATTR_PIECE), 1u);
}

/* Put the value into the tail, as its rows have it now. -ENODATA */
static may_yield int read_value(struct meta_op *op)
{
    int bytes = META_XATTR_PIECE;
    op->tail.bytes = 0;
    for (uint32_t i = 0; i < META_XATTR_PIECES_MAX && bytes == META_XATTR_PIECE; i++) {
        struct meta_key key;
        key_xattr(&key, op->mg->id, op->req->ino, op->name, i);
        void *room = peer_bytes_add(&op->tail, META_XATTR_PIECE);
        bytes = op_get(op, key_slice(&key), room, META_XATTR_PIECE);
        op->tail.bytes -= META_XATTR_PIECE - (uint32_t)MAX(bytes, 0);
        if (bytes == -ENOENT && i == 0)
            return -ENODATA;
        if (bytes < 0 && bytes != -ENOENT)
            return bytes == -ERANGE ? -ERR_CORRUPT_DISK : bytes;
    }
    return 0;
}

static may_yield int get(struct meta_op *op)
{
    struct disk_inode row;
    int result = op_inode(op, op->req->ino, &row);
    if (result == 0)
        result = check_namespace(op, &row, false);
    for (uint32_t i = 0; i < READ_TRIES && result == 0; i++) {
        uint64_t change = row.change;
        result = read_value(op);
        if (result < 0 || op->tail.bytes < META_XATTR_PIECE)
            return result;
        result = op_inode(op, op->req->ino, &row);
        if (result == 0 && row.change == change)
            return 0;
    }
    return result < 0 ? result : -ERR_BUSY;
}

/* META_BELOW: what there is in a directory and below it, as text, with what it has not heard yet of
 * the inodes in its own group (below.c). */
static may_yield int get_below(struct meta_op *op)
{
    const uint32_t prefix = strlen(META_BELOW);
    const struct slice what =
        slice_of((const char *)op->name.data + prefix, op->name.bytes - prefix);
    struct disk_inode row;
    int result = op_inode(op, op->req->ino, &row);
    if (result < 0 || !S_ISDIR(row.mode) || op->req->snapshot)
        return result < 0 ? result : -ENODATA;
    const struct disk_usage due = dues_get(&op->mg->dues, op->req->ino);
    const uint64_t dirs = row.below.dirs + due.dirs;
    uint64_t value;
    if (slice_equal(what, slice_of("bytes", 5)))
        value = row.below.bytes + due.bytes;
    else if (slice_equal(what, slice_of("files", 5)))
        value = row.below.inodes + due.inodes - dirs;
    else if (slice_equal(what, slice_of("dirs", 4)))
        value = dirs;
    else
        return -ENODATA;
    char text[24];
    int bytes = snprintf(text, sizeof text, "%llu", (unsigned long long)value);
    memcpy(peer_bytes_add(&op->tail, (uint32_t)bytes), text, (uint32_t)bytes);
    return 0;
}

may_yield int op_getxattr(struct meta_op *op)
{
    if (begins(op->name, META_BELOW))
        return get_below(op);
    int result = get(op);
    if (result == 0 && op_names_acl(op))
        op_show_acl(op);
    return result;
}

int op_tell_xattr(struct meta_op *op, struct slice key)
{
    struct slice name;
    uint32_t piece;
    if (!key_xattr_parts(key, &name, &piece))
        return -ERR_CORRUPT_DISK;
    if (piece == 0) /* with the zero byte behind it */
        memcpy(peer_bytes_add(&op->tail, name.bytes + 1), name.data, name.bytes + 1);
    return 0;
}

may_yield int op_listxattr(struct meta_op *op)
{
    struct disk_inode row;
    struct meta_key from, end;
    struct slice key, value;
    if (op->req->snapshot)
        return past_list_xattrs(op, op->req->ino);
    int result = op_inode(op, op->req->ino, &row);
    if (result < 0 || row.xattr_rows == 0)
        return result;
    struct group_iter *iter = group_iter_new(op->mg->group);
    key_of_ino(&from, op->mg->id, META_TABLE_XATTR, op->req->ino);
    key_of_ino(&end, op->mg->id, META_TABLE_XATTR, op->req->ino + 1);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &op->seen_seq)) > 0) {
        result = op_tell_xattr(op, key);
        if (result < 0)
            break;
    }
    group_iter_free(iter);
    return result;
}

/* ---- changes --------------------------------------------------------------------------------- */

/* How many rows the attribute has; 0: it is not there. */
static may_yield int count_rows(struct meta_op *op, const struct txn_inode *inode)
{
    const int result = read_value(op);
    const uint32_t rows = rows_of(op->tail.bytes);
    op->tail.bytes = 0;
    if (result < 0)
        return result == -ENODATA ? 0 : result;
    return rows <= inode->row.xattr_rows ? (int)rows : -ERR_CORRUPT_DISK;
}

/* The inode under lock. Returns as count_rows.
 * arms: it gets capabilities. Who writes must hear of that (P4 in client/posix.c). */
static may_yield int find(struct meta_op *op, struct meta_txn *txn, bool arms,
                          struct txn_inode **ret_inode)
{
    int result = arms ? writer_lock(op, txn, ret_inode) : txn_inode(txn, op->req->ino, ret_inode);
    if (result == 0)
        result = op_check_fixed(&(*ret_inode)->row, ATTR_FIXED);
    if (result == 0)
        result = check_namespace(op, &(*ret_inode)->row, true);
    return result < 0 ? result : count_rows(op, *ret_inode);
}

/* Put the request's value into rows, and delete what is left of those that the attribute had. */
static void replace(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode, uint32_t had,
                    uint32_t rows)
{
    struct slice left = op->value;
    for (uint32_t i = 0; i < MAX(had, rows); i++) {
        struct slice piece = slice_of(left.data, MIN(left.bytes, (uint32_t)META_XATTR_PIECE));
        struct meta_key key;
        key_xattr(&key, op->mg->id, op->req->ino, op->name, i);
        if (i < rows)
            txn_put(txn, key_slice(&key), piece);
        else
            txn_del(txn, key_slice(&key));
        left = slice_of((const uint8_t *)left.data + piece.bytes, left.bytes - piece.bytes);
    }
    inode->row.xattr_rows += rows - had;
    inode->marks |= FEED_BIT(FEED_XATTRS);
    op_touch(op, inode);
}

may_yield int op_setxattr(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    uint32_t flags = op->req->flags;
    uint32_t rows = rows_of(op->value.bytes);
    if (op->value.bytes > META_XATTR_VALUE_MAX)
        return -E2BIG;
    if (op_names_acl(op))
        return op_set_acl(op, txn);
    int had = find(op, txn, label_flag(op->name) == ATTR_CAPABLE, &inode);
    if (had < 0)
        return had;
    if (had && (flags & META_XATTR_CREATE))
        return -EEXIST;
    if (!had && (flags & META_XATTR_REPLACE))
        return -ENODATA;
    if (inode->row.xattr_rows - (uint32_t)had + rows > META_XATTR_ROWS_MAX)
        return -ENOSPC;
    inode->row.flags |= label_flag(op->name);
    replace(op, txn, inode, (uint32_t)had, rows);
    return 0;
}

int op_set_label(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    struct meta_key key;
    if (op->name2.bytes == 0)
        return 0;
    const struct slice name = slice_of(op->name2.data, strlen(op->name2.data)); /* decode looked */
    const char *value = (const char *)name.data + name.bytes + 1;
    uint32_t bytes = op->name2.bytes - name.bytes - 1;
    if (!begins(name, "security.") || !may_label(op, name, &inode->row))
        return -EPERM;
    if (bytes > META_LABEL_MAX)
        return -E2BIG;
    key_xattr(&key, inode->group, inode->ino, name, 0);
    txn_put(txn, key_slice(&key), slice_of(value, bytes));
    inode->row.flags |= label_flag(name);
    inode->row.xattr_rows++;
    inode->dirty = true;
    return 0;
}

static void remove_rows(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode,
                        uint32_t had)
{
    replace(op, txn, inode, had, 0);
    uint32_t gone = label_flag(op->name) & ATTR_CAPABLE;
    if (inode->row.xattr_rows == 0)
        gone |= ATTR_LABELS;
    inode->row.flags &= ~gone;
}

int op_drop_capability(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    const struct slice name = op->name;
    op->name = slice_of(META_CAPABILITY, strlen(META_CAPABILITY));
    const int had = count_rows(op, inode);
    if (had > 0)
        remove_rows(op, txn, inode, (uint32_t)had);
    op->name = name;
    return MIN(had, 0);
}

may_yield int op_removexattr(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    if (op_names_acl(op))
        return op_set_acl(op, txn); /* without a value */
    int had = find(op, txn, false, &inode);
    if (had < 0)
        return had;
    if (had == 0)
        return -ENODATA;
    remove_rows(op, txn, inode, (uint32_t)had);
    return 0;
}
