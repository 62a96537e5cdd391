/* SPDX-License-Identifier: MIT */
/* FEED_CLAIM, FEED_LIST, FEED_GET, FEED_WAIT, FEED_SUM: who reads the feed (theory in feed.c). */
#include <sys/stat.h>

#include "base/plant.h"
#include "map/site.h"
#include "meta/feed.h"
#include "meta/orphan.h"
#include "meta/writer.h"

enum { LIST_ROWS_MAX = 8192, GET_LINKS_MAX = 256, SUM_ROWS_MAX = 50000, YIELD_ROWS = 256 };
#define WAIT_NS (8 * NS_PER_S)

static const struct map_view *view_of(const struct meta_op *op)
{
    return map_client_view(op->service->map);
}

/* The rows of a range, until fn returns anything but 0. Returns that, or 0 at the end. */
typedef may_yield int (*row_fn)(struct meta_op *op, void *context, struct slice key,
                                struct slice value);
static may_yield int each_row(struct meta_op *op, const struct meta_key *from,
                              const struct meta_key *end, row_fn fn, void *context)
{
    struct group_iter *iter = group_iter_new(op->mg->group);
    struct slice key, value;
    uint32_t count = 0;
    int result;
    group_iter_seek(iter, key_slice(from));
    while ((result = group_iter_next(iter, key_slice(end), &key, &value, &op->seen_seq)) > 0) {
        result = meta_row_is_valid(key, value) ? fn(op, context, key, value) : -ERR_CORRUPT_DISK;
        if (result != 0)
            break;
        if (++count % YIELD_ROWS == 0)
            fiber_yield();
    }
    group_iter_free(iter);
    return result;
}

may_yield int op_feed_claim(struct meta_op *op)
{
    const struct wire_meta_req *req = op->req;
    const struct disk_applier wanted = {req->size, req->session, req->mode, 0};
    struct meta_group *mg = op->mg;
    struct store_batch batch;
    struct meta_key key;
    if (view_of(op)->header->version < req->change) { /* F5 */
        map_client_poke(op->service->map);
        return -ERR_BUSY;
    }
    if (wanted.term > mg->applier.term)
        mg->applier = wanted; /* F4: the former one is refused from now on */
    op->rep.cookie = mg->applier.term;
    op->rep.eof = mg->applier.term == wanted.term && mg->applier.session == wanted.session;
    if (!op->rep.eof)
        return 0;
    store_batch_init(&batch);
    key_table_only(&key, mg->id, META_TABLE_APPLIER);
    store_batch_put(&batch, key_slice(&key), slice_of(&wanted, sizeof wanted));
    const struct meta_record record = {
        .batch = &batch, .terms = &(struct feed_terms){req->session, view_of(op)->site->since}};
    int result = meta_append_after(mg, &record, &op->seen_seq);
    store_batch_fini(&batch);
    if (result == -ERR_TXN_ABORTED)
        return -ERR_BUSY;
    return result < 0 ? result : group_flush(mg->group);
}

/* ---- FEED_LIST ------------------------------------------------------------------------------- */

struct listing {
    uint64_t last;
    uint32_t rows;
};

static bool is_unseeded_dir(const struct meta_op *op, struct slice value)
{
    struct disk_inode row;
    memcpy(&row, value.data, sizeof row);
    const struct map_volume *volume = map_view_volume(view_of(op), row.volume);
    return S_ISDIR(row.mode) && !inode_is_shard(&row) && row.nlink > 0 && volume &&
           volume->unseeded && map_view_sends(view_of(op), row.volume);
}

static int list_row(struct meta_op *op, void *context, struct slice key, struct slice value)
{
    struct listing *listing = context;
    const uint64_t ino = key_ino(key);
    if (++listing->rows > LIST_ROWS_MAX || op->tail.bytes == FEED_LIST_MAX * sizeof ino)
        return 1;
    if (ino != listing->last && (op->req->mode == 0 || is_unseeded_dir(op, value)))
        memcpy(peer_bytes_add(&op->tail, sizeof ino), &ino, sizeof ino);
    listing->last = ino;
    return 0;
}

may_yield int op_feed_list(struct meta_op *op)
{
    const enum meta_table table = op->req->mode == 0 ? META_TABLE_FEED : META_TABLE_INODE;
    struct listing listing = {0};
    struct meta_key from, end;
    key_of_ino(&from, op->mg->id, table, op->req->offset);
    key_table_only(&end, op->mg->id, table + 1);
    int result = each_row(op, &from, &end, list_row, &listing);
    op->rep.eof = result == 0;
    op->rep.cookie = listing.last + 1;
    return MIN(result, 0);
}

/* ---- FEED_GET -------------------------------------------------------------------------------- */

struct getting {
    struct wire_feed_inode head;
    uint32_t link_at; /* of the last one, in the tail */
    uint32_t volume;
};

static void add_padded(struct peer_bytes *tail, struct slice bytes)
{
    const uint32_t room = (uint32_t)round_up(bytes.bytes, 8);
    if (room > 0)
        memcpy(memset(peer_bytes_add(tail, room), 0, room), bytes.data, bytes.bytes);
}

/* The mark and the receipt of a name are neighbours, and become one link. */
static int get_link(struct meta_op *op, void *context, struct slice key, struct slice value)
{
    struct getting *getting = context;
    struct wire_feed_link link = {0};
    struct feed_link_id id;
    struct disk_mark row;
    if (!key_feed_link_parts(key, &id))
        return -ERR_CORRUPT_DISK;
    memcpy(&row, value.data, sizeof row);
    const uint8_t *last = op->tail.data + getting->link_at;
    if (getting->head.link_count > 0)
        memcpy(&link, last, sizeof link);
    if (link.dir != id.dir ||
        !slice_equal(id.name, slice_of(last + sizeof link, link.name_bytes))) {
        if (getting->head.link_count == GET_LINKS_MAX)
            return 1;
        link = (struct wire_feed_link){.dir = id.dir, .name_bytes = id.name.bytes};
        getting->head.link_count++;
        getting->link_at = op->tail.bytes;
        (void)peer_bytes_add(&op->tail, sizeof link); /* written below */
        add_padded(&op->tail, id.name);
    }
    *(id.receipt ? &link.receipt : &link.mark) = row.stamp;
    link.flags |= row.flags;
    if (!id.receipt)
        getting->volume = row.volume;
    memcpy(op->tail.data + getting->link_at, &link, sizeof link);
    return 0;
}

static may_yield int get_links(struct meta_op *op, struct getting *getting)
{
    struct meta_key from, end;
    key_feed(&from, op->mg->id, op->req->ino, FEED_ROW_LINK);
    key_feed(&end, op->mg->id, op->req->ino, FEED_ROW_LINK + 1);
    if (op->value.bytes > 0) {
        struct feed_link_id after = {.ino = op->req->ino, .receipt = true};
        if (op->value.bytes <= sizeof after.dir ||
            op->value.bytes > sizeof after.dir + META_NAME_MAX)
            return -ERR_CORRUPT_WIRE;
        memcpy(&after.dir, op->value.data, sizeof after.dir);
        after.name = slice_of((const uint8_t *)op->value.data + sizeof after.dir,
                              op->value.bytes - sizeof after.dir);
        key_feed_link(&from, op->mg->id, &after);
        from.data[from.bytes - 1]++;
    }
    int result = each_row(op, &from, &end, get_link, getting);
    getting->head.state |= result == 1 ? FEED_MORE_LINKS : 0;
    return MIN(result, 0);
}

static void describe_volume(const struct meta_op *op, const struct txn_inode *inode,
                            struct wire_feed_inode *head)
{
    const struct map_volume *volume = map_view_volume(view_of(op), inode->row.volume);
    if (volume && volume->root == inode->ino) {
        head->begins = 1;
        head->send = volume->origin_snapshot ? (uint8_t)MAP_SEND_OFF : volume->send;
        head->locks = volume->locks;
        volume = map_view_volume(view_of(op), volume->parent);
    }
    head->root = volume ? volume->root : 0;
}

static void describe(const struct meta_op *op, const struct txn_inode *inode,
                     struct wire_feed_inode *head)
{
    const struct disk_inode *row = &inode->row;
    head->size = S_ISDIR(row->mode) ? row->entries : row->size;
    head->change = row->change;
    head->parent = row->parent;
    head->atime = row->atime;
    head->mtime = row->mtime;
    head->btime = row->btime;
    head->mode = row->mode;
    head->nlink = row->nlink;
    head->uid = row->uid;
    head->gid = row->gid;
    head->rdev = inode_rdev(row);
    head->flags = row->flags & ATTR_LASTING;
    head->project = row->project;
    head->state |= (writer_is_other(row, op->req->session) ? FEED_BUSY : 0) |
                   (row->flags & DISK_INODE_NAMELESS ? FEED_NAMELESS : 0) |
                   (row->xattr_rows > 0 ? FEED_HAS_XATTRS : 0) |
                   (orphan_is_deleting(op->mg, inode->ino) ? FEED_GOING : 0);
    describe_volume(op, inode, head);
}

static may_yield int get_bytes(struct meta_op *op, struct meta_txn *txn,
                               const struct txn_inode *inode, struct wire_feed_inode *head)
{
    const struct disk_inode *row = &inode->row;
    uint8_t data[META_INLINE_MAX];
    struct meta_key key;
    if (S_ISREG(row->mode) && !(row->flags & ATTR_INLINE) && row->size > 0)
        return 0;
    head->state |= FEED_CARRIED;
    if (S_ISDIR(row->mode) || row->size == 0)
        return 0;
    key_of_ino(&key, inode->group, META_TABLE_INLINE, inode->ino);
    int bytes = txn_get(txn, key_slice(&key), data, sizeof data);
    if (bytes < 0 || (uint64_t)bytes != row->size)
        return bytes < 0 && bytes != -ENOENT && bytes != -ERANGE ? bytes : -ERR_CORRUPT_DISK;
    head->data_bytes = (uint32_t)bytes;
    add_padded(&op->tail, slice_of(data, head->data_bytes));
    return 0;
}

/* F1 */
static may_yield int get_locked(struct meta_op *op, struct meta_txn *txn)
{
    struct getting getting = {.head.ino = op->req->ino};
    struct wire_feed_inode *head = &getting.head;
    struct txn_inode *inode = NULL;
    struct feed_rows rows;
    txn->reaping = true;
    int result = txn_inode(txn, head->ino, &inode);
    if (result == 0 || result == -ESTALE)
        result = feed_read(txn, head->ino, &rows);
    if (result < 0)
        return result;
    op->mg->looked_stamp = MAX(op->mg->looked_stamp, rows.ledger.born); /* F6 */
    getting.volume = rows.ledger.volume;
    (void)peer_bytes_add(&op->tail, sizeof *head); /* written below */
    result = get_links(op, &getting);
    if (result == 0 && inode) {
        describe(op, inode, head);
        result = get_bytes(op, txn, inode, head);
    }
    memcpy(head->marks, rows.ledger.marks, sizeof head->marks);
    memcpy(head->receipts, rows.ledger.receipts, sizeof head->receipts);
    head->state |= (rows.ledger.flags & FEED_TIMES_SET) |
                   (rows.stored & 1u << FEED_ROW_LEASED ? FEED_LEASED : 0);
    if (!map_view_sends_inode(view_of(op), head->ino, inode ? inode->row.volume : getting.volume))
        head->state |= FEED_NOT_SENT;
    if (map_view_is_unseeded(view_of(op)))
        head->state |= FEED_UNSEEDED;
    memcpy(op->tail.data, head, sizeof *head);
    return result;
}

may_yield int op_feed_get(struct meta_op *op)
{
    struct disk_inode row;
    struct meta_txn txn;
    int result = op->req->flags & META_ALONE ? op_inode(op, op->req->ino, &row) : 0;
    if (result < 0 && result != -ESTALE)
        return result;
    txn_begin(&txn, op->mg, 0, op->deadline_ns);
    result = get_locked(op, &txn);
    op->seen_seq = MAX(op->seen_seq, txn.seen_seq);
    txn_end(&txn);
    if (result == 0 && (op->req->flags & META_WRITTEN) && !PLANT(SITE_SENT_UNSAFE))
        result = group_flush(op->mg->group);
    return result == -ERR_TXN_ABORTED ? -ERR_BUSY : result;
}

/* ---- FEED_WAIT ------------------------------------------------------------------------------- */

may_yield int op_feed_wait(struct meta_op *op)
{
    struct meta_service *service = op->service;
    const uint64_t until_ns = env_now_ns() + WAIT_NS;
    const uint64_t origin =
        rpc_identity(service->rpc)->incarnation; /* cookies are of one process */
    uint64_t heard = op->req->change - origin;
    if (op->req->change == 0 || heard > service->feed_news)
        heard = 0;
    while (service->feed_news == heard && env_now_ns() < until_ns)
        (void)waitq_wait(&service->feed_wait, until_ns);
    const struct map_view *view = view_of(op);
    for (uint32_t i = 0; i < view->header->meta_groups; i++) {
        struct group *group = group_find(service->host, view->groups[i].id);
        const struct meta_group *mg = group ? group_user(group) : NULL;
        if (mg && mg->feed_news > heard)
            memcpy(peer_bytes_add(&op->tail, sizeof mg->id), &mg->id, sizeof mg->id);
    }
    op->rep.cookie = origin + service->feed_news;
    return 0;
}

/* ---- FEED_SUM -------------------------------------------------------------------------------- */

/* The inode whose rows are being read. */
struct summing {
    uint64_t ino;
    uint64_t oldest;
    uint32_t volume;
    uint32_t rows;
    bool waits; /* it has a mark, or a write lease */
    bool data;
};

static struct wire_feed_sum *sum_of(struct meta_op *op, uint32_t id)
{
    const struct map_volume *volume = map_view_volume(view_of(op), id);
    while (volume && volume->root == 0)
        volume = map_view_volume(view_of(op), volume->parent);
    const uint64_t root = volume ? volume->root : CFS_ROOT_INO;
    const uint32_t count = op->tail.bytes / (uint32_t)sizeof(struct wire_feed_sum);
    struct wire_feed_sum *sums = (struct wire_feed_sum *)(void *)op->tail.data;
    for (uint32_t i = 0; i < count; i++) {
        if (sums[i].root == root || i + 1 == FEED_SUMS_MAX)
            return &sums[i];
    }
    struct wire_feed_sum *sum = peer_bytes_add(&op->tail, sizeof *sum);
    *sum = (struct wire_feed_sum){.root = root};
    return sum;
}

static may_yield int sum_inode(struct meta_op *op, const struct summing *summing)
{
    struct disk_inode row = {0};
    struct meta_key key;
    if (!summing->waits || !map_rights_see(&op->rights, view_of(op), summing->volume))
        return 0;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, summing->ino);
    int result = summing->data
                     ? group_get(op->mg->group, key_slice(&key), &row, sizeof row, &op->seen_seq)
                     : 0;
    if (result < 0 && result != -ENOENT)
        return result;
    const bool has_bytes = result == sizeof row && S_ISREG(row.mode) && row.nlink > 0;
    struct wire_feed_sum *sum = sum_of(op, summing->volume);
    sum->inodes++;
    sum->bytes += FEED_INODE_BYTES + (has_bytes ? row.size : 0);
    if (summing->oldest != 0 && (sum->oldest == 0 || summing->oldest < sum->oldest))
        sum->oldest = summing->oldest;
    return 0;
}

static void sum_mark(struct summing *summing, uint64_t stamp, uint32_t volume, bool data)
{
    if (stamp == 0)
        return;
    summing->oldest = summing->oldest ? MIN(summing->oldest, stamp) : stamp;
    summing->volume = volume;
    summing->waits = true;
    summing->data |= data;
}

static may_yield int sum_row(struct meta_op *op, void *context, struct slice key,
                             struct slice value)
{
    struct summing *summing = context;
    const uint32_t kind = key_feed_row(key);
    struct disk_ledger ledger;
    struct disk_mark mark;
    struct feed_link_id id;
    if (key_ino(key) != summing->ino) {
        int result = sum_inode(op, summing);
        *summing = (struct summing){.ino = key_ino(key), .rows = summing->rows};
        if (result < 0 || summing->rows >= SUM_ROWS_MAX)
            return result < 0 ? result : 1;
    }
    summing->rows++;
    if (kind == FEED_ROW_LEDGER) {
        memcpy(&ledger, value.data, sizeof ledger);
        for (uint32_t part = 0; part < FEED_PARTS; part++)
            sum_mark(summing, ledger.marks[part], ledger.volume, part == FEED_DATA);
        return 0;
    }
    memcpy(&mark, value.data, sizeof mark);
    if (!key_feed_link_parts(key, &id) || !id.receipt)
        sum_mark(summing, mark.stamp, mark.volume, kind == FEED_ROW_MARK + (int)FEED_DATA);
    return 0;
}

static int count_report(struct meta_op *op, void *context, struct slice key, struct slice value)
{
    struct disk_inode row;
    (void)context;
    (void)key;
    memcpy(&row, value.data, sizeof row);
    op->rep.cookie += row.nlink > 0 && map_rights_see(&op->rights, view_of(op), row.volume);
    return op->rep.cookie >= SUM_ROWS_MAX;
}

may_yield int op_feed_sum(struct meta_op *op)
{
    const uint64_t reports = (uint64_t)INO_SITE_REPORT << INO_SITE_SHIFT;
    struct summing summing = {0};
    struct meta_key from, end;
    key_table_only(&from, op->mg->id, META_TABLE_FEED);
    key_table_only(&end, op->mg->id, META_TABLE_FEED + 1);
    int result = each_row(op, &from, &end, sum_row, &summing);
    op->rep.eof = result == 0;
    op->rep.open_id = op->mg->applier.node;
    if (result >= 0)
        result = sum_inode(op, &summing);
    key_of_ino(&from, op->mg->id, META_TABLE_INODE, reports);
    key_of_ino(&end, op->mg->id, META_TABLE_INODE, reports + INO_OWN_MASK + 1);
    if (result >= 0)
        result = each_row(op, &from, &end, count_report, NULL);
    return MIN(result, 0);
}
