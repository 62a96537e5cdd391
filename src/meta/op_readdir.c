/* SPDX-License-Identifier: MIT */
/* READDIR. Names come in order of their hash; a cookie says from which hash on to continue. A
 * listing never continues between names with equal hashes: all but the last of such names have
 * their own hash as cookie, so that it repeats names rather than skips them. A page ends with
 * the shard that it begins in, so it may be empty and not the last. */
#include <sys/stat.h>

#include "base/mem.h"
#include "base/plant.h"
#include "format/wire_names.h"
#include "meta/accessed.h"
#include "meta/ancestor.h"
#include "meta/clone.h"
#include "meta/past.h"
#include "meta/shard.h"
#include "meta/writer.h"

enum { READDIR_BYTES_MIN = 1024, READDIR_BYTES_MAX = 64 << 10 };

struct listing {
    struct meta_op *op;
    uint32_t bytes_max;
    uint64_t last_hash;
    uint32_t last_at; /* where the last entry begins in the tail */
    uint32_t count;
};

bool op_attr_at_hand(struct meta_op *op, uint64_t ino, struct wire_attr *ret_attr)
{
    uint32_t group;
    struct meta_key key;
    struct disk_inode row;
    if (meta_group_of_ino(op->service, ino, &group) < 0 || group != op->mg->id)
        return false;
    key_of_ino(&key, group, META_TABLE_INODE, ino);
    const bool leased = op_may_watch(op, ino) && op_lease_one(op, ino);
    const uint64_t ends = op->mg->delegations.ends; /* G1 of delegation.c */
    if (meta_lock_wait(op->mg, key_slice(&key), false, env_now_ns()) < 0 ||
        group_get(op->mg->group, key_slice(&key), &row, sizeof row, &op->seen_seq) != sizeof row ||
        writer_is_other(&row, op->req->session) || op_is_delegated(op, ino, &row) ||
        ends != op->mg->delegations.ends || row.writer == META_WRITERS || row.nlink == 0 ||
        accessed_is_untold(op, ino, &row) ||
        !map_rights_see(&op->rights, map_client_view(op->service->map), row.volume) ||
        !ancestors_are_open(op, ino, &row))
        return false;
    meta_note_fixed(op->service, op->applies, &row);
    meta_attr(op, ino, &row, ret_attr);
    op_show_owner(op, ret_attr);
    ret_attr->flags |= leased && op_lease_stands(op, ino) ? ATTR_LEASED : 0;
    return true;
}

static may_yield bool entry_attr(struct meta_op *op, uint64_t ino, struct wire_attr *ret_attr)
{
    if (!(op->req->flags & META_WANT_ATTR) || !op_attr_at_hand(op, ino, ret_attr))
        return false;
    ret_attr->flags |= op->rep.attr.flags & ATTR_LEASED ? ATTR_NAME_LEASED : 0;
    return true;
}

/* The same as a snapshot sees it. */
static may_yield bool past_entry_attr(struct meta_op *op, uint64_t ino, struct wire_attr *ret_attr)
{
    uint32_t group;
    struct disk_inode row;
    if (!(op->req->flags & META_WANT_ATTR) || meta_group_of_ino(op->service, ino, &group) < 0 ||
        group != op->mg->id || past_inode(op, ino, &row) < 0 || !ancestors_are_open(op, ino, &row))
        return false;
    meta_attr(op, ino, &row, ret_attr);
    op_show_owner(op, ret_attr);
    ret_attr->flags |= ATTR_LEASED | ATTR_NAME_LEASED;
    return true;
}

static struct wire_dirent *last_entry(struct listing *listing)
{
    return (struct wire_dirent *)(void *)(listing->op->tail.data + listing->last_at);
}

/* 1 added, 0 no room, or an error. */
static may_yield int add_entry(struct listing *listing, uint64_t hash, struct slice name,
                               const struct disk_dentry *row)
{
    struct meta_op *op = listing->op;
    struct wire_attr attr;
    struct wire_dirent head = {
        .ino = row->ino,
        .cookie = hash + 1,
        .mode = row->mode,
        .name_bytes = (uint16_t)name.bytes,
    };
    uint8_t name_copy[META_NAME_MAX + 1] = {0};
    memcpy(name_copy, name.data, name.bytes); /* the key is the iterator's */
    uint32_t name_room = (uint32_t)round_up(name.bytes, 8);
    if (op->tail.bytes + sizeof head + name_room + sizeof attr > listing->bytes_max)
        return 0;
    bool known =
        op->req->snapshot ? past_entry_attr(op, head.ino, &attr) : entry_attr(op, head.ino, &attr);
    head.attr_bytes = known ? sizeof attr : 0;
    if (listing->count > 0 && listing->last_hash == hash)
        last_entry(listing)->cookie = hash;
    listing->last_at = op->tail.bytes;
    listing->last_hash = hash;
    listing->count++;
    memcpy(peer_bytes_add(&op->tail, sizeof head), &head, sizeof head);
    memcpy(peer_bytes_add(&op->tail, name_room), name_copy, name_room);
    if (head.attr_bytes)
        memcpy(peer_bytes_add(&op->tail, sizeof attr), &attr, sizeof attr);
    return 1;
}

static may_yield int add_row(struct listing *listing, struct slice key, struct slice value)
{
    struct disk_dentry row;
    struct slice name;
    uint64_t hash;
    if (!key_dentry_parts(key, &hash, &name) || value.bytes != sizeof row)
        return -ERR_CORRUPT_DISK;
    memcpy(&row, value.data, sizeof row);
    return add_entry(listing, hash, name, &row);
}

/* As a snapshot sees them. */
static may_yield int list_past_names(struct listing *listing)
{
    struct meta_op *op = listing->op;
    struct past_names *names = mem_alloc(sizeof *names);
    int result = past_list_names(op, op->req->ino, op->req->offset, names);
    uint32_t i = 0;
    op->rep.cookie = op->req->offset;
    for (; result >= 0 && i < names->count; i++) {
        const struct past_name *name = &names->rows[i];
        result = add_entry(listing, name->hash, slice_of(name->name, name->bytes), &name->row);
        if (result <= 0)
            break;
    }
    if (listing->count > 0)
        op->rep.cookie = last_entry(listing)->cookie;
    if (result >= 0 && i == names->count && names->next == UINT64_MAX)
        op->rep.eof = 1;
    else if (result >= 0 && i == names->count)
        op->rep.cookie = names->next;
    mem_free(names);
    return MIN(result, 0);
}

static may_yield int list_names(struct listing *listing, struct group_iter *iter)
{
    struct meta_op *op = listing->op;
    struct meta_key from, end;
    struct slice key, value;
    key_dentry_from(&from, op->mg->id, op->req->ino, op->req->offset);
    key_dentry_from(&end, op->mg->id, op->req->ino, UINT64_MAX);
    group_iter_seek(iter, key_slice(&from));
    op->rep.cookie = op->req->offset;
    for (;;) {
        int result = group_iter_next(iter, key_slice(&end), &key, &value, &op->seen_seq);
        if (result < 0)
            return result;
        if (result == 0) {
            op->rep.eof = 1;
            break;
        }
        result = add_row(listing, key, value);
        if (result < 0)
            return result;
        if (result == 0)
            break;
    }
    if (listing->count > 0)
        op->rep.cookie = last_entry(listing)->cookie;
    return 0;
}

may_yield int op_readdir(struct meta_op *op)
{
    const uint64_t since = group_end(op->mg->group).seq;
    struct disk_inode dir;
    int result = op_inode(op, op->req->ino, &dir); /* waits for names on their way (T6) */
    if (result < 0)
        return result;
    if (!S_ISDIR(dir.mode))
        return -ENOTDIR;
    result = op_access(op, op->req->ino, &dir, CRED_READ);
    if (result == 0)
        result = shard_check(op, &dir, shard_place(op->req->offset));
    if (result == 0 && (dir.flags & DISK_INODE_SHALLOW))
        result = clone_fill(op->mg, op->req->ino, op->deadline_ns);
    if (result < 0)
        return result;
    op_reply_attr(op, op->req->ino, &dir); /* its lease is that of the names, too */
    accessed_grant(op, &dir);
    uint64_t bytes = MAX(op->req->size, (uint64_t)READDIR_BYTES_MIN);
    struct listing listing = {
        .op = op,
        .bytes_max = (uint32_t)MIN(bytes, (uint64_t)READDIR_BYTES_MAX),
    };
    if (op->req->snapshot) {
        result = list_past_names(&listing);
    } else {
        struct group_iter *iter = group_iter_new(op->mg->group);
        result = list_names(&listing, iter);
        group_iter_free(iter);
    }
    if (op->rep.eof && shard_end(dir.split) < SHARD_PLACES && !PLANT(META_SHARD_ENDS_LIST)) {
        op->rep.eof = 0;
        op->rep.cookie = shard_cookie(shard_end(dir.split));
    }
    return result < 0 ? result : shard_check_still(op, &dir, since);
}

/* For the names of a page whose inodes are not in the directory's group. */
may_yield int op_getattrs(struct meta_op *op)
{
    const uint32_t count = op->value.bytes / sizeof(uint64_t);
    if (count > META_ATTRS_MAX || op->req->snapshot)
        return -EINVAL;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t ino;
        struct wire_attr attr = {0};
        memcpy(&ino, (const uint8_t *)op->value.data + i * sizeof ino, sizeof ino);
        if (ino != 0)
            (void)op_attr_at_hand(op, ino, &attr);
        memcpy(peer_bytes_add(&op->tail, sizeof attr), &attr, sizeof attr);
    }
    return 0;
}
