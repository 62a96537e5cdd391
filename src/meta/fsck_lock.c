/* SPDX-License-Identifier: MIT */
/* The part of the check about file locks (L1, L6 and L10 in range_row.c, H1 to H3 in range_held.c)
 * and shared write leases (L5 in writer.c). A lock whose file has gone is no finding, because it is
 * swept away when the cluster runs. */
#include "meta/fsck_internal.h"

#include "base/mem.h"
#include "meta/range_held.h"

enum { OWNERS_MAX = 64 }; /* compared with those that follow them */

struct holder {
    struct range_owner owner;
    uint32_t count;
    struct range_lock *list;
};

struct pass {
    struct fsck *fsck;
    uint32_t group;
    enum meta_table table;
    uint64_t ino; /* of the last row */
    uint32_t count;
    struct holder holders[OWNERS_MAX];
};

/* Kin may not even share a byte. */
static bool excluded(const struct holder *one, const struct holder *other)
{
    const bool are_kin = range_owner_is_kin(&one->owner, &other->owner);
    for (uint32_t i = 0, j = 0; i < one->count && j < other->count;) {
        struct range_lock range = one->list[i];
        range.mode = are_kin ? RANGE_EXCLUSIVE : range.mode;
        if (range_lock_excludes(&range, &other->list[j]))
            return true;
        if (range.last < other->list[j].last)
            i++;
        else
            j++;
    }
    return false;
}

static void add_ranges(struct holder *holder, struct slice value)
{
    value.bytes -= value.bytes % sizeof *holder->list; /* his rank */
    holder->list = mem_realloc(holder->list, holder->count * sizeof *holder->list + value.bytes);
    memcpy(holder->list + holder->count, value.data, value.bytes);
    holder->count += value.bytes / sizeof *holder->list;
}

/* Add the ranges of the pieces that the row stands for. False: they are not what it says. */
static may_yield bool add_pieces(struct fsck *fsck, struct holder *holder, struct slice row_key,
                                 struct disk_lock_sum rest)
{
    struct store_iter *iter = store_iter_new(fsck_store(fsck, key_group(row_key)));
    struct meta_key from, end;
    struct slice key, value;
    uint64_t first = 0; /* byte of the next piece */
    bool fits = rest.count <= RANGE_HELD_MAX;
    key_piece(&from, key_group(row_key), key_ino(row_key), &holder->owner, 0);
    key_piece(&end, key_group(row_key), key_ino(row_key), &holder->owner, UINT64_MAX);
    store_iter_seek(iter, key_slice(&from));
    while (fits && store_iter_next(iter, key_slice(&end), &key, &value) > 0) {
        const uint32_t before = holder->count;
        if (!meta_row_is_valid(key, value))
            continue; /* check_piece tells of it */
        add_ranges(holder, value);
        fits = holder->count <= rest.count && holder->list[before].first >= first &&
               (before == 0 || range_locks_are_valid(&holder->list[before - 1], 2)) &&
               (holder->count - before >= RANGE_PIECE_MIN || key_piece_seam(key) == RANGE_LAST_MAX);
        first = key_piece_seam(key) + 1;
    }
    store_iter_free(iter);
    for (uint32_t i = 0; i < holder->count; i++)
        rest.sum -= range_lock_hash(&holder->list[i]);
    return fits && holder->count == rest.count && rest.sum == 0;
}

static bool check_form(struct fsck *fsck, struct slice key, struct slice value)
{
    bool is_valid = meta_row_is_valid(key, value);
    if (!is_valid)
        fsck_tell(fsck, FSCK_ROW, "group %u, table %02x, a key of %u bytes", key_group(key),
                  key_table(key), key.bytes);
    return is_valid;
}

static void compare(const struct pass *pass, const struct holder *holder)
{
    for (const struct holder *other = pass->holders; other < pass->holders + pass->count; other++) {
        if (range_owner_is(&other->owner, &holder->owner) ||
            (other->owner.flock == holder->owner.flock && excluded(other, holder)))
            fsck_tell(pass->fsck, FSCK_LOCKS, "inode %llx, sessions %llx and %llx",
                      (unsigned long long)pass->ino, (unsigned long long)other->owner.session,
                      (unsigned long long)holder->owner.session);
    }
}

static may_yield void compare_readers(const struct pass *pass)
{
    struct store_iter *iter = store_iter_new(fsck_store(pass->fsck, pass->group));
    struct meta_key from, end;
    struct slice key, value;
    key_of_ino(&from, pass->group, META_TABLE_READER, pass->ino);
    key_of_ino(&end, pass->group, META_TABLE_READER, pass->ino + 1);
    store_iter_seek(iter, key_slice(&from));
    while (store_iter_next(iter, key_slice(&end), &key, &value) > 0) {
        struct holder reader = {0};
        if (!meta_row_is_valid(key, value))
            continue; /* add_lock tells of it */
        key_lock_owner(key, &reader.owner);
        add_ranges(&reader, value);
        compare(pass, &reader);
        mem_free(reader.list);
    }
    store_iter_free(iter);
}

/* All rows of an inode in one table have been added. */
static may_yield void end_inode(struct pass *pass)
{
    if (pass->count > 0 && pass->table == META_TABLE_LOCK)
        compare_readers(pass);
    while (pass->count > 0)
        mem_free(pass->holders[--pass->count].list);
}

static may_yield void add_lock(void *context, struct slice key, struct slice value)
{
    struct pass *pass = context;
    struct holder holder = {0};
    struct disk_lock_sum sum = {0};
    if (!check_form(pass->fsck, key, value))
        return;
    uint64_t ino = key_ino(key);
    if (ino != pass->ino)
        end_inode(pass);
    pass->ino = ino;
    key_lock_owner(key, &holder.owner);
    memcpy(&sum, value.data, MIN(sizeof sum, (size_t)value.bytes));
    if (value.bytes != sizeof sum)
        add_ranges(&holder, value);
    else if (!add_pieces(pass->fsck, &holder, key, sum))
        fsck_tell(pass->fsck, FSCK_ROW, "inode %llx, the pieces of the locks of session %llx",
                  (unsigned long long)ino, (unsigned long long)holder.owner.session);
    compare(pass, &holder);
    if (pass->count < OWNERS_MAX)
        pass->holders[pass->count++] = holder;
    else
        mem_free(holder.list);
}

static may_yield void check_table(struct pass *pass, uint32_t group, enum meta_table table)
{
    const struct meta_fsck_rows locks = {add_lock, pass};
    pass->group = group;
    pass->table = table;
    meta_fsck_rows(pass->fsck, group, table, table, &locks);
    end_inode(pass);
}

static may_yield void check_piece(void *context, struct slice key, struct slice value)
{
    struct fsck *fsck = context;
    struct range_owner owner;
    struct disk_lock_sum sum;
    struct meta_key row;
    if (!check_form(fsck, key, value))
        return;
    key_lock_owner(key, &owner);
    key_lock(&row, key_group(key), key_ino(key), &owner);
    const int bytes =
        store_get(fsck_store(fsck, key_group(key)), key_slice(&row), &sum, sizeof sum);
    if (bytes == -ENOENT || bytes == -ERANGE || (bytes >= 0 && bytes != sizeof sum))
        fsck_tell(fsck, FSCK_ROW, "inode %llx, a piece of locks that session %llx has not",
                  (unsigned long long)key_ino(key), (unsigned long long)owner.session);
}

static may_yield void add_sharer(void *context, struct slice key, struct slice value)
{
    struct fsck *fsck = context;
    struct disk_inode row;
    if (!check_form(fsck, key, value))
        return;
    int result = meta_fsck_inode(fsck, key_ino(key), &row);
    if (result == -ENOENT || (result == 0 && row.writer != META_WRITERS))
        fsck_tell(fsck, FSCK_SHARERS, "inode %llx, session %llx", (unsigned long long)key_ino(key),
                  (unsigned long long)key_sharer_session(key));
}

void meta_fsck_locks(struct fsck *fsck)
{
    struct pass *pass = mem_zalloc(sizeof *pass);
    const struct meta_fsck_rows pieces = {check_piece, fsck}, sharers = {add_sharer, fsck};
    pass->fsck = fsck;
    for (uint32_t i = 0; i < fsck->view->header->group_count; i++) {
        uint32_t group = fsck->view->groups[i].id;
        if (fsck->view->groups[i].kind != MAP_GROUP_META)
            continue;
        check_table(pass, group, META_TABLE_LOCK);
        check_table(pass, group, META_TABLE_READER);
        meta_fsck_rows(fsck, group, META_TABLE_PIECE, META_TABLE_PIECE, &pieces);
        meta_fsck_rows(fsck, group, META_TABLE_SHARER, META_TABLE_SHARER, &sharers);
    }
    mem_free(pass);
}
