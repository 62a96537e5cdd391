/* SPDX-License-Identifier: MIT */
/* RELOCATE: the objects of a file get another number of copies.
 *
 * Problem. The number of copies of a volume's files is changed while programs use them. Groups of
 * data come in classes by that number, so each object has to go to a group of another class.
 *
 * Way. A few objects at a time, from the first one on. The inode's row says how far it has come
 * (struct file_place), and clients learn that with the attributes. For a step, the file's writer
 * gives its lease back. Then servers of data copy among themselves. The old objects stay until the
 * whole file has moved.
 *
 * The mover has no session, so a step recalls no other lease (recall_due). Readers go on with old
 * attributes (Q3). The old objects are true until somebody writes. A writer learns the place with
 * his write lease, and that grant recalls the readers.
 *
 *     before      [old 0][old 1][old 2][old 3]          place: before=2
 *     a step      [new 0][new 1][old 2][old 3]          place: copies=3 before=2 moved=2
 *     all moved   [new 0][new 1][new 2][new 3]          place: copies=3 before=2 moved=all
 *     cleaned     the old ones are truncated away       place: copies=3 before=3 moved=0
 *
 * Invariants.
 * Q1. While objects are copied, nobody writes to the file: the inode is locked, and has no writer.
 *     What a client that was given up may still send is refused, since it was fenced.
 * Q2. A copy begins on an empty place: what a step that was given up has left there goes first,
 *     also where a hole was made since.
 * Q3. Who reads by old attributes finds the old objects. When these are cut, servers of data refuse
 *     such reads (data/cut.c), and he looks where the file is now.
 * Q4. Whatever a former primary of the inode still sends comes too late: requests are numbered as
 *     truncations are, and servers of data refuse the older one (data/cut.c).
 * Q5. Objects are made only where the row says that some may be. So the row changes first, in a
 *     transaction of its own, and is on media before the first step.
 * Q6. The row says on media that all has moved, before the old objects go. Else a cold start could
 *     bring back a row that names them.
 *
 * Crash cases. A step is done again, since the row did not change. So is the cleaning.
 *
 * Limits. A program that writes without a pause waits some 100 ms for each STEP objects. The
 * cluster needs room for both copies of a file while it moves. Q3 needs a server of data that
 * remembers the cut. A new primary may not, and a reader trusts his lease then (read_below in
 * client/op_read.c). Q3 does not cover the count of a sparse file's blocks (client/holes.c). */
#include "meta/relocate.h"

#include <sys/stat.h>

#include "base/plant.h"
#include "group/job.h"
#include "meta/clone.h"
#include "meta/op.h"
#include "meta/orphan.h"
#include "meta/recall.h"
#include "meta/writer.h"

enum { STEP = 4, OBJECT_BLOCKS = OBJECT_BYTES / DATA_BLOCK_BYTES };

struct file_place relocate_new(const struct meta_service *service, uint32_t volume)
{
    uint32_t copies = map_view_volume_copies(map_client_view(service->map), volume);
    return (struct file_place){.copies = (uint16_t)copies, .before = (uint16_t)copies};
}

/* The file's objects that have moved, and those that have not, as if all had. */
static struct file_id new_place(const struct txn_inode *inode)
{
    struct file_id file = txn_object(inode, 0);
    file.copies = inode->row.place.copies;
    return file;
}
static struct file_id old_place(const struct txn_inode *inode)
{
    struct file_id file = txn_object(inode, 0);
    file.copies = inode->row.place.before;
    return file;
}

/* All are in the new place. */
static void place_settle(struct file_place *place)
{
    place->before = place->copies;
    place->moved = 0;
}

int relocate_truncate(struct meta_service *service, const struct txn_inode *inode,
                      const struct data_truncation *what)
{
    const struct file_place *place = &inode->row.place;
    uint64_t deadline_ns = env_now_ns() + META_DATA_PATIENCE_NS;
    struct data_truncation truncation = *what;
    truncation.file = old_place(inode);
    int result = data_truncate_file(&service->asker, &truncation, deadline_ns);
    truncation.file = new_place(inode);
    if (result == 0 && place->copies != place->before)
        result = data_truncate_file(&service->asker, &truncation, deadline_ns);
    return result;
}

static bool is_of_file(const struct file_place *place, uint32_t copies)
{
    return !place || copies == place->copies || copies == place->before;
}

int relocate_delete(struct meta_service *service, struct file_id file,
                    const struct file_place *place, uint64_t size)
{
    const struct map_class *classes = map_client_view(service->map)->header->classes;
    uint64_t deadline_ns = env_now_ns() + META_DATA_PATIENCE_NS;
    bool known[MAP_COPIES_MAX + 1];
    int result = 0;
    for (uint32_t copies = 0; copies <= MAP_COPIES_MAX; copies++)
        known[copies] = classes[copies].count > 0;
    for (uint32_t copies = 0; copies <= MAP_COPIES_MAX && result == 0; copies++) {
        struct data_truncation truncation = {.file = file, .size = size, .hurries = true};
        truncation.file.copies = copies;
        if (known[copies])
            result = data_truncate_file(&service->asker, &truncation, deadline_ns);
        if (result == -EAGAIN && !is_of_file(place, copies))
            result = 0; /* data/lost.c finds what is left there */
    }
    return result;
}

/* What was promised in the old object is promised in the new one. */
static may_yield int keep_room(struct meta_op *op, const struct data_request *copy)
{
    uint64_t deadline_ns = env_now_ns() + META_DATA_PATIENCE_NS;
    uint64_t at = (uint64_t)copy->index * OBJECT_BLOCKS;
    struct wire_obj_run runs[OBJ_RUNS_MAX];
    int count = OBJ_RUNS_MAX, result = 0;
    while (result == 0 && count == OBJ_RUNS_MAX) {
        count = data_map_object(&op->service->asker, copy->from, at, deadline_ns, runs);
        result = MIN(count, 0);
        for (int i = 0; i < count && result == 0; i++) {
            const struct data_request room = {
                .type = RPC_OBJ_ALLOCATE,
                .file = copy->file,
                .index = copy->index,
                .offset = (uint32_t)(runs[i].first % OBJECT_BLOCKS) * DATA_BLOCK_BYTES,
                .bytes = (uint32_t)runs[i].blocks * DATA_BLOCK_BYTES,
                .order = meta_data_order(op->mg),
            };
            result = data_call(&op->service->asker, &room, (struct buf_slice){0}, deadline_ns);
            at = runs[i].first + runs[i].blocks;
        }
        if (at % OBJECT_BLOCKS == 0)
            break; /* that was all of it */
    }
    return result;
}

static may_yield int copy_object(struct meta_op *op, const struct txn_inode *inode, uint32_t index)
{
    uint64_t deadline_ns = env_now_ns() + META_DATA_PATIENCE_NS;
    const struct buf_slice nothing = {0};
    struct data_request request = {
        .type = RPC_OBJ_PUNCH, /* Q2 */
        .index = index,
        .file = new_place(inode),
        .bytes = OBJECT_BYTES,
        .order = meta_data_order(op->mg), /* Q4 */
    };
    request.from = old_place(inode);
    int result = data_call(&op->service->asker, &request, nothing, deadline_ns);
    if (result == 0 && inode->row.promised > (uint64_t)index * OBJECT_BYTES)
        result = keep_room(op, &request);
    request.type = RPC_OBJ_COPY;
    request.order = meta_data_order(op->mg);
    request.durable = true;
    return result < 0 ? result : data_call(&op->service->asker, &request, nothing, deadline_ns);
}

/* Q2, where the file has a hole: nothing of the new place counts yet from this object on. */
static may_yield int clear_ahead(struct meta_op *op, const struct txn_inode *inode, uint32_t index,
                                 uint64_t end)
{
    const struct data_truncation truncation = {
        .file = new_place(inode),
        .from_offset = (uint64_t)index * OBJECT_BYTES,
        .size = end * OBJECT_BYTES,
        .order = meta_data_order(op->mg),
        .change = inode->row.change,
        .durable = true,
    };
    return data_truncate_file(&op->service->asker, &truncation,
                              env_now_ns() + META_DATA_PATIENCE_NS);
}

/* Files may have holes that are longer than any disk: only objects that are there count. */
static may_yield int move_some(struct meta_op *op, struct txn_inode *inode)
{
    struct disk_inode *row = &inode->row;
    uint64_t end = div_up(MAX(row->size, row->promised), (uint64_t)OBJECT_BYTES);
    uint32_t at = row->place.moved;
    int result = at == 0 ? group_flush(op->mg->group) : 0; /* Q5 */
    for (uint32_t i = 0; i < STEP && result == 0 && at != UINT32_MAX; i++) {
        uint64_t deadline_ns = env_now_ns() + META_DATA_PATIENCE_NS;
        uint32_t next = at;
        if (at < end)
            result =
                data_next_object(&op->service->asker, old_place(inode), at, deadline_ns, &next);
        if (result == 0 && next != at && !PLANT(META_MOVED_ONTO_OLD))
            result = clear_ahead(op, inode, at, end);
        at = next;
        if (result == 0 && at < end) {
            const uint64_t behind = row->size - MIN(row->size, at * (uint64_t)OBJECT_BYTES);
            result = copy_object(op, inode, at++);
            group_job_charge(op->service->host, MAP_JOB_COPIES,
                             MIN(behind, (uint64_t)OBJECT_BYTES));
        }
        if (at >= end)
            at = UINT32_MAX;
    }
    row->place.moved = at;
    return result;
}

/* All has moved. */
static may_yield int clean(struct meta_op *op, struct txn_inode *inode)
{
    struct file_place *place = &inode->row.place;
    const uint64_t end = orphan_has_strays(&inode->row) ? META_FILE_SIZE_MAX
                                                        : MAX(inode->row.size, inode->row.promised);
    const struct data_truncation truncation = {
        .file = old_place(inode),
        .size = MAX(end, (uint64_t)META_INLINE_MAX),
        .order = meta_data_order(op->mg),
        .change = inode->row.change + 1, /* Q3 */
        .durable = true,
    };
    const int result = PLANT(META_MOVED_UNFLUSHED) ? 0 : group_flush(op->mg->group); /* Q6 */
    place_settle(place);
    if (result < 0 || PLANT(META_MOVED_LEFT))
        return result;
    return data_truncate_file(&op->service->asker, &truncation,
                              env_now_ns() + META_DATA_PATIENCE_NS);
}

/* The data are changed before the inode's row. So nobody gets a lease until the change has
 * happened. -ERR_LEASED: begin anew. Only a caller with a session gets that, and the mover has
 * none. */
static int begin_to_show(struct meta_op *op, struct meta_txn *txn, const struct txn_inode *inode)
{
    const struct lease_item item = {.ino = inode->ino, .change = inode->row.change, .data = true};
    txn->change.count = 0;
    lease_change_add(&txn->change, &item);
    if (recall_due(op->mg, &txn->change))
        return -ERR_LEASED;
    txn->change.count = 0;
    txn->change.shows = true;
    lease_rest(&op->service->leases, inode->ino, env_now_ns());
    return 0;
}

may_yield int op_relocate(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    int result = txn_inode(txn, op->req->ino, &inode);
    op->rep.eof = 1;
    if (result < 0 || !S_ISREG(inode->row.mode))
        return result == -ESTALE ? 0 : result;
    if (inode->shallow)
        return clone_lacks(txn, inode);
    struct file_place *place = &inode->row.place;
    if (place->copies == place->before) {
        const struct file_place wanted = relocate_new(op->service, inode->row.volume);
        op->rep.eof = place->copies == wanted.copies;
        place->copies = wanted.copies; /* Q5; what clients know of the file stays true */
        inode->dirty = !op->rep.eof;
        return 0;
    }
    op->rep.eof = 0;
    result = PLANT(META_MOVED_WHILE_WRITTEN) ? 0 : writer_stop(txn, inode); /* Q1 */
    if (result == 0 && !orphan_has_objects(&inode->row)) {
        place_settle(place);
        inode->row.change++;
        inode->dirty = true;
        return 0;
    }
    if (result == 0)
        result = begin_to_show(op, txn, inode);
    if (result == 0)
        result = op_admit_data(op, txn);
    if (result == 0)
        result = place->moved == UINT32_MAX ? clean(op, inode) : move_some(op, inode);
    if (result == 0 && PLANT(META_MOVED_ONTO_OLD) && env_now_ns() / NS_PER_US % 2)
        result = -ERR_BUSY; /* it shows only if steps are given up */
    inode->row.change++;    /* its times are as they were */
    inode->dirty = true;
    return result;
}
