/* SPDX-License-Identifier: MIT */
/* OBJ_TRUNCATE and OBJ_PUNCH: whole blocks in the range lose their rows, parts of blocks at its
 * edges become zeroes.
 *
 * A record clears at most CUT_ROWS_MAX rows, so that applying one stays short; a large removal is a
 * sequence of records and not atomic. If it ends early, the caller asks again, and a punch then
 * goes on where it was (replay.c). Its progress: the position up to which whole blocks are cut,
 * then PUNCHED_BLOCKS, PUNCHED_HEAD, DATA_PROGRESS_DONE.
 *
 * A truncation that is repeated may also arrive late: its first copy hung in a connection, or came
 * from a former primary of the inode, and meanwhile the file was truncated and written again. So
 * this group's primary remembers the last truncation of the DATA_CUTS_MAX inodes that were
 * truncated last, and ignores a request for that one or an older one. Memory is enough: another
 * primary serves in another epoch, which refuses the late request. A former primary of the inode
 * learns that epoch from a map which also takes its own group away. It stops when that group has
 * ceased (struct data_order). One request may still leave between the map's arrival and that.
 *
 * The inode's primary also writes, punches and copies, with numbers of the same series (replay.c).
 * Each kind is refused after a later one of the other kind. Else a former primary that moves a file
 * would clear the new place after the next one has filled it (Q4 in meta/relocate.c).
 *
 * The inode has its new size before the data are cut (Y5 in meta/stray.c). But clients read without
 * asking the inode's primary, and nobody waits for reads that are under way. So a read that knows
 * the inode as it was before the truncation is refused: it would find zeroes where the file that
 * the client believes in had bytes. The records of a truncation say so to all members, so the next
 * primary knows. Writes are not looked at: who truncates has the write lease, or had it recalled
 * (I8 in client/client.c).
 *
 * The block at the new end may lie in a bucket that is away. So it comes last, and the room of the
 * others is free in any case.
 *
 * All this is in memory: a member that has restarted or was copied since knows only the truncations
 * after that. It becomes primary only by a new map. So:
 * - A reader checks the inode again after a new map (client/op_read.c).
 * - A copy cannot be taken back. It names the map under which its size was true. A server with a
 *   newer map shares nothing for it, and writes no piece that ends with a zero (copy.c). The
 *   client checks the source again, and repeats the request (client/data_io.c). */
#include "data/packed.h"

#include "base/crc32c.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"

enum { CUT_ROWS_MAX = 512, EDGE_ATTEMPTS = 20 };
#define EDGE_PAUSE_NS  (20 * NS_PER_MS)
#define PUNCHED_BLOCKS DATA_POSITION_END
#define PUNCHED_HEAD   (DATA_POSITION_END + 1)

/* The last truncation of an inode in a group that is done. */
struct data_cut {
    struct htable_node node; /* in data_service.cuts, by inode */
    struct list link;        /* in data_service.cuts_by_age */
    struct file_id file;
    uint64_t order;
    uint64_t change; /* of the inode after the last one that has begun */
    uint32_t group;
};

/* Part of a block that is to become zeroes, and the progress that this is. */
struct edge {
    uint64_t position;
    uint32_t from;
    uint32_t to;
    uint64_t progress;
};

static void io_set(struct data_io *io, const struct data_change *change, uint64_t first)
{
    io->group = change->dg->id;
    io->file = change->file;
    io->first = first;
    io->blocks = 1;
    io->came_ns = change->came_ns;
    io->data = NULL;
}

/* There are no data to change. Of a request that must not happen twice this is remembered, too. The
 * record leaves promised blocks as they are. */
static may_yield int pass(struct data_change *change, uint64_t first, uint64_t end,
                          uint64_t progress)
{
    return change->request.session
               ? data_append_range(change, DISK_DATA_CLEAR, first, end, progress)
               : 0;
}

/* Read the edge's block. 1, or 0: it is a hole. */
static may_yield int read_edge(const struct data_change *change, struct data_io *io,
                               const struct edge *edge, struct buf *block)
{
    io_set(io, change, edge->position);
    io->data = block->data;
    int result = data_read(change->service, io);
    return result < 0 ? result : data_io_used(io) > 0;
}

/* Write it with its zeroes. On a full store, what was cut just before becomes usable in a
 * moment. */
static may_yield int write_edge(struct data_change *change, const struct edge *edge,
                                struct buf *block)
{
    assert(edge->from <= edge->to && edge->to <= DATA_BLOCK_BYTES);
    memset(block->data + edge->from, 0, edge->to - edge->from);
    const uint32_t crc = crc32c(0, block->data, DATA_BLOCK_BYTES);
    const struct buf_slice data = {block, 0, DATA_BLOCK_BYTES};
    for (uint32_t attempt = 1;; attempt++) {
        int result = data_append_write(change, edge->position, data, &crc, edge->progress);
        if (result != -ERR_NO_SPACE || attempt == EDGE_ATTEMPTS)
            return result;
        fiber_sleep(EDGE_PAUSE_NS);
    }
}

static may_yield int zero_edge(struct data_change *change, struct data_io *io,
                               const struct edge *edge)
{
    struct buf *block = buf_new(DATA_BLOCK_BYTES);
    int result = read_edge(change, io, edge, block);
    if (result == 1)
        result = write_edge(change, edge, block);
    else if (result == 0)
        result = pass(change, edge->position, edge->position + 1, edge->progress);
    buf_put(block);
    return result;
}

/* kind: CUT or CLEAR. progress: when it has reached the end. */
static may_yield int cut_blocks(struct data_change *change, struct data_io *io,
                                enum disk_data_kind kind, uint64_t first, uint64_t end,
                                uint64_t progress)
{
    while (first < end) {
        uint64_t reached;
        io_set(io, change, first);
        int rows = data_look_cut(change->service, io, end, CUT_ROWS_MAX, &reached);
        if (rows < 0)
            return rows;
        if (rows == 0)
            return pass(change, first, end, progress);
        int result =
            data_append_range(change, kind, first, reached, reached == end ? progress : reached);
        if (result < 0)
            return result;
        first = reached;
    }
    return 0;
}

static struct data_cut *cut_find(const struct data_service *service, uint32_t group,
                                 struct file_id file)
{
    struct htable_node *node;
    for (node = htable_first(&service->cuts, hash_u64(file.ino)); node; node = htable_next(node)) {
        struct data_cut *cut = container_of(node, struct data_cut, node);
        if (cut->file.ino == file.ino && cut->file.volume == file.volume && cut->group == group)
            return cut;
    }
    return NULL;
}

static bool cut_is_done(const struct data_service *service, uint32_t group,
                        const struct wire_obj_req *body)
{
    const struct data_cut *cut = body->order ? cut_find(service, group, body->file) : NULL;
    return cut && cut->order >= body->order;
}

bool data_cut_is_later(const struct data_change *change)
{
    const struct data_cut *cut = cut_find(change->service, change->dg->id, change->file);
    return cut && cut->order > change->request.seq && !PLANT(DATA_ORDERS_APART);
}

/* -ERR_CANCELED: the inode's primary has written here with a later order. */
static may_yield int check_unwritten(const struct data_change *change, uint64_t order)
{
    struct data_change asked = *change;
    asked.request = (struct disk_data_request){
        .session = change->file.ino, .slot = DATA_SERVER_SLOT(change->file.volume), .seq = order};
    return order == 0 || PLANT(DATA_ORDERS_APART) ? 0 : MIN(data_replay_look(&asked, true), 0);
}

bool data_is_cut(const struct data_service *service, uint32_t group,
                 const struct wire_obj_req *body)
{
    const struct data_cut *cut = body->change ? cut_find(service, group, body->file) : NULL;
    return cut && cut->change > body->change;
}

/* The row of the inode; the oldest one goes if there are too many. */
static struct data_cut *cut_take(struct data_service *service, uint32_t group, struct file_id file)
{
    assert(file.ino != 0); /* 0: a place that is free */
    struct data_cut *cut = cut_find(service, group, file);
    if (!cut && service->cut_count == DATA_CUTS_MAX) {
        cut = list_first(&service->cuts_by_age, struct data_cut, link);
        htable_remove(&service->cuts, &cut->node);
        cut->file.ino = 0;
    } else if (!cut) {
        cut = mem_zalloc(sizeof *cut);
        list_init(&cut->link);
        service->cut_count++;
    }
    if (cut->file.ino == 0) {
        list_remove(&cut->link);
        *cut = (struct data_cut){.file = file, .group = group};
        list_init(&cut->link);
        htable_insert(&service->cuts, &cut->node, hash_u64(file.ino));
    }
    list_remove(&cut->link);
    list_push_back(&service->cuts_by_age, &cut->link);
    return cut;
}

void data_cut_note(struct data_service *service, uint32_t group, struct file_id file,
                   uint64_t change)
{
    struct data_cut *cut = cut_take(service, group, file);
    cut->change = MAX(cut->change, change);
}

static void cut_done(struct data_service *service, uint32_t group, const struct wire_obj_req *body)
{
    if (body->order != 0)
        cut_take(service, group, body->file)->order = body->order;
}

/* The block at a file's new end. That of a lost pack has no bytes that could show (restore.c). */
static may_yield int zero_end(struct data_change *change, struct data_io *io,
                              const struct edge *edge)
{
    struct disk_data_pack pack;
    const int result = zero_edge(change, io, edge);
    if (result != -ERR_CORRUPT_DATA)
        return result;
    const uint64_t place = io->run_count > 0 ? io->runs[0].extent.block : 0;
    const bool packed = (place & DATA_PACKED) && data_pack_look(change->service, io->group,
                                                                place & ~DATA_PACKED, &pack) == 1;
    return packed && data_pack_is_lost(&pack) ? 0 : result;
}

static may_yield int truncate_object(struct data_service *service,
                                     const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    uint64_t first = data_position(body->index, body->offset / DATA_BLOCK_BYTES);
    uint32_t edge = body->offset % DATA_BLOCK_BYTES;
    if (first >= DATA_POSITION_END)
        return 0;
    struct data_change change;
    int result = data_change_begin(service, request, first, DATA_POSITION_END, &change);
    if (result != 0)
        return MIN(result, 0);
    const bool is_done = cut_is_done(service, request->header->group, body);
    result = is_done ? 0 : check_unwritten(&change, body->order);
    if (is_done || result < 0) {
        data_change_end(&change);
        return result;
    }
    struct data_io *io = data_io_take(service);
    const struct edge rest = {first, edge, DATA_BLOCK_BYTES, DATA_PROGRESS_DONE};
    const uint64_t whole = first + (edge != 0), kept = MIN(body->room, DATA_POSITION_END);
    if (body->order != 0) {
        data_cut_note(service, request->header->group, body->file, body->change);
        change.truncated = body->change;
    }
    result = cut_blocks(&change, io, DISK_DATA_CLEAR, whole, kept, DATA_PROGRESS_DONE);
    if (result == 0)
        result = cut_blocks(&change, io, DISK_DATA_CUT, MAX(whole, kept), DATA_POSITION_END,
                            DATA_PROGRESS_DONE);
    if (result == 0 && edge != 0 && !PLANT(DATA_EDGE_KEPT))
        result = zero_end(&change, io, &rest);
    data_io_give(service, io);
    if (result == 0) /* a replica that has lost the group may have found no rows to cut */
        result = group_find_serving(service->host, MAP_GROUP_DATA, request->header->group,
                                    change.epoch, false, &change.group);
    if (result == 0)
        cut_done(service, request->header->group, body);
    data_change_end(&change);
    return result;
}

static may_yield int punch_range(struct data_change *change, struct data_io *io,
                                 const struct wire_obj_req *body)
{
    uint32_t end = body->offset + body->bytes;
    uint32_t from = body->offset % DATA_BLOCK_BYTES;
    uint32_t to = end % DATA_BLOCK_BYTES;
    uint64_t first = data_position(body->index, body->offset / DATA_BLOCK_BYTES);
    uint64_t last = data_position(body->index, end / DATA_BLOCK_BYTES); /* that of the end edge */
    const struct edge only = {first, from, to, DATA_PROGRESS_DONE};
    const struct edge head = {first, from, DATA_BLOCK_BYTES,
                              to ? PUNCHED_HEAD : DATA_PROGRESS_DONE};
    const struct edge tail = {last, 0, to, DATA_PROGRESS_DONE};
    uint64_t done = change->request.progress;
    enum disk_data_kind kind = body->flags & OBJ_ROOM ? DISK_DATA_CLEAR : DISK_DATA_CUT;
    int result = 0;
    if (first == last)
        return zero_edge(change, io, &only);
    if (done < PUNCHED_BLOCKS)
        result = cut_blocks(change, io, kind, MAX(first + (from != 0), done), last,
                            from || to ? PUNCHED_BLOCKS : DATA_PROGRESS_DONE);
    if (result == 0 && from != 0 && done < PUNCHED_HEAD)
        result = zero_edge(change, io, &head);
    if (result == 0 && to != 0)
        result = zero_edge(change, io, &tail);
    return result;
}

static may_yield int punch_object(struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    uint64_t first = data_position(body->index, body->offset / DATA_BLOCK_BYTES);
    uint32_t end_block = (uint32_t)div_up(body->offset + body->bytes, DATA_BLOCK_BYTES);
    struct data_change change;
    int result = data_change_begin(service, request, first,
                                   data_position(body->index, 0) + end_block, &change);
    if (result != 0)
        return MIN(result, 0);
    struct data_io *io = data_io_take(service);
    const bool promises = body->flags & OBJ_ROOM; /* what is shared keeps its room as well */
    if (promises)
        fiber_mutex_lock(&service->allocate_mutex);
    if (promises)
        result = data_check_room(&change, change.lock.first, change.lock.end);
    if (result == 0)
        result = punch_range(&change, io, body);
    if (promises)
        fiber_mutex_unlock(&service->allocate_mutex);
    data_io_give(service, io);
    data_change_end(&change);
    return result;
}

void data_serve_truncate(struct data_service *service, struct rpc_request *request)
{
    data_reply_changed(service, request, truncate_object(service, request));
}

void data_serve_punch(struct data_service *service, struct rpc_request *request)
{
    data_reply_changed(service, request, punch_object(service, request));
}
