/* SPDX-License-Identifier: MIT */
/* The part of the check about file locks (L1 and L6 in range_row.c) and shared write leases (L5 in
 * writer.c). A lock whose file has gone is no finding, because it is swept away when the cluster
 * runs. */
#include "meta/fsck_internal.h"

#include "base/mem.h"

enum { OWNERS_MAX = 64 }; /* compared with those that follow them */

/* are_kin: they may not even share a byte. */
static bool excluded(const struct range_locks *one, const struct range_locks *other, bool are_kin)
{
    for (uint32_t i = 0; i < one->count; i++) {
        struct range_lock range = one->list[i];
        range.mode = are_kin ? RANGE_EXCLUSIVE : range.mode;
        if (range_locks_against(other->list, other->count, &range))
            return true;
    }
    return false;
}

struct pass {
    struct fsck *fsck;
    uint64_t ino; /* of the last row */
    uint32_t count;
    struct range_owner owners[OWNERS_MAX];
    struct range_locks locks[OWNERS_MAX];
};

static bool check_form(struct fsck *fsck, struct slice key, struct slice value)
{
    bool is_valid = meta_row_is_valid(key, value);
    if (!is_valid)
        fsck_tell(fsck, FSCK_ROW, "group %u, table %02x, a key of %u bytes", key_group(key),
                  key_table(key), key.bytes);
    return is_valid;
}

static void add_lock(void *context, struct slice key, struct slice value)
{
    struct pass *pass = context;
    if (!check_form(pass->fsck, key, value))
        return;
    uint64_t ino = key_ino(key);
    if (ino != pass->ino)
        pass->count = 0;
    pass->ino = ino;
    if (pass->count == OWNERS_MAX)
        return;
    struct range_owner *owner = &pass->owners[pass->count];
    struct range_locks *locks = &pass->locks[pass->count];
    key_lock_owner(key, owner);
    locks->count = value.bytes / sizeof locks->list[0];
    memcpy(locks->list, value.data, value.bytes);
    for (uint32_t i = 0; i < pass->count; i++) {
        if (pass->owners[i].flock == owner->flock &&
            excluded(&pass->locks[i], locks, range_owner_is_kin(&pass->owners[i], owner)))
            fsck_tell(pass->fsck, FSCK_LOCKS, "inode %llx, sessions %llx and %llx",
                      (unsigned long long)ino, (unsigned long long)pass->owners[i].session,
                      (unsigned long long)owner->session);
    }
    pass->count++;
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
    const struct meta_fsck_rows locks = {add_lock, pass}, sharers = {add_sharer, fsck};
    pass->fsck = fsck;
    for (uint32_t i = 0; i < fsck->view->header->group_count; i++) {
        uint32_t group = fsck->view->groups[i].id;
        if (fsck->view->groups[i].kind != MAP_GROUP_META)
            continue;
        meta_fsck_rows(fsck, group, META_TABLE_LOCK, META_TABLE_LOCK, &locks);
        meta_fsck_rows(fsck, group, META_TABLE_SHARER, META_TABLE_SHARER, &sharers);
    }
    mem_free(pass);
}
