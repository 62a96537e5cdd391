/* SPDX-License-Identifier: MIT */
#include "meta/sharer.h"

#include "base/mem.h"
#include "base/plant.h"

enum { REMOVED_MAX = 1024 /* rows in one record */ };

int sharer_add(struct meta_txn *txn, const struct txn_inode *inode, uint64_t session)
{
    struct meta_key key;
    uint8_t nothing;
    if (PLANT(META_SHARER_UNNAMED))
        return 0;
    key_sharer(&key, inode->group, inode->ino, session);
    int result = txn_get(txn, key_slice(&key), &nothing, sizeof nothing);
    if (result == -ENOENT)
        txn_put(txn, key_slice(&key), slice_of("", 0));
    return result == -ENOENT ? 1 : MIN(result, 0);
}

int sharer_remove(struct meta_txn *txn, const struct txn_inode *inode, uint64_t session)
{
    struct meta_key key;
    uint8_t nothing;
    key_sharer(&key, inode->group, inode->ino, session);
    int result = txn_get(txn, key_slice(&key), &nothing, sizeof nothing);
    if (result >= 0)
        txn_del(txn, key_slice(&key));
    return result == -ENOENT ? 0 : MIN(result, 0);
}

static void add(struct recall_asked *asked, uint64_t session)
{
    if ((asked->count & (asked->count - 1)) == 0) /* the room is a power of two */
        asked->sessions =
            mem_realloc(asked->sessions, MAX(2 * asked->count, 1u) * sizeof asked->sessions[0]);
    asked->sessions[asked->count++] = session;
}

int sharers_find(struct meta_txn *txn, const struct txn_inode *inode, uint64_t but,
                 struct recall_asked *ret_asked)
{
    struct meta_key from, end;
    struct slice key, value;
    int result;
    *ret_asked = (struct recall_asked){0};
    if (inode->row.writer != META_WRITERS) {
        if (inode->row.writer != 0 && inode->row.writer != but)
            add(ret_asked, inode->row.writer);
        return 0;
    }
    struct group_iter *iter = group_iter_new(txn->mg->group);
    key_of_ino(&from, inode->group, META_TABLE_SHARER, inode->ino);
    key_of_ino(&end, inode->group, META_TABLE_SHARER, inode->ino + 1);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &txn->seen_seq)) > 0) {
        if (!meta_row_is_valid(key, value)) {
            result = -ERR_CORRUPT_DISK;
            break;
        }
        if (key_sharer_session(key) != but)
            add(ret_asked, key_sharer_session(key));
    }
    group_iter_free(iter);
    return result;
}

static may_yield int append_removed(struct meta_group *mg, struct store_batch *batch)
{
    uint64_t seq;
    int result = batch->count > 0 ? meta_append(mg, batch, &seq) : 0;
    store_batch_reset(batch);
    return result;
}

static bool is_row_of(struct slice key, struct slice value, uint64_t session)
{
    return session != 0 && meta_row_is_valid(key, value) && key_sharer_session(key) == session;
}

int sharers_remove(struct meta_txn *txn, const struct txn_inode *inode, uint64_t taker)
{
    struct meta_group *mg = txn->mg;
    struct group_iter *iter = group_iter_new(mg->group);
    struct store_batch batch;
    struct meta_key from, end;
    struct slice key, value;
    int result;
    assert(inode->group == mg->id);
    key_of_ino(&from, inode->group, META_TABLE_SHARER, inode->ino);
    key_of_ino(&end, inode->group, META_TABLE_SHARER, inode->ino + 1);
    store_batch_init(&batch);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &txn->seen_seq)) > 0) {
        if (!is_row_of(key, value, taker) || PLANT(META_TAKER_UNNAMED))
            store_batch_del(&batch, key);
        if (batch.count == REMOVED_MAX && !PLANT(META_SHARERS_AT_ONCE))
            result = append_removed(mg, &batch);
        if (result < 0)
            break;
    }
    if (result == 0)
        result = append_removed(mg, &batch);
    store_batch_fini(&batch);
    group_iter_free(iter);
    return result == 0 && taker != 0 ? sharer_remove(txn, inode, taker) : result;
}
