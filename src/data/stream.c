/* SPDX-License-Identifier: MIT */
/* Large streams go into packs at once.
 *
 * Problem. A checkpoint of 100 GB is written three times as copies. A day later it is read, and
 * written one and a half times more as cells. The copies cost network, flash and room for nothing.
 *
 * Way. A write is a *piece* of a stream if it fills a whole MiB, lies behind the file's first
 * object, and meets no older blocks. Room from fallocate counts as a hole. Pieces that reach a
 * group together share a pack. One fiber makes the pack, while each piece's request waits with its
 * lock.
 *
 *     OBJ_WRITE --join--> OPEN --full, or no more come--> MAKING --cells are durable--> MADE
 *                                                            `--error--> FAILED: copies
 *     MADE: each request logs a STREAM record
 *
 * A STREAM record has the effect of WRITE, FREEZE and FILL together (packed.c). So readers,
 * snapshots, copies and the keeper see nothing new. All other writes get copies: the file's first
 * object, its tail, and a MiB that an fsync has cut in two. They are packed when they have rested.
 *
 * In a volume with dedup, a fiber first looks whether others have all of the piece's bytes (far.c).
 * If so, the STREAM record refers to far packs, and no cell is written. Else the piece joins a
 * pack, and its prints are told when its record has been applied.
 *
 * Invariants.
 * T1. A STREAM record is appended when all cells or holds are durable, in the epoch of the pack's
 *     row (P2).
 * T2. The keeper leaves a pack alone until all its requests have ended: it looks unused before.
 * T3. A write waits for a search, and for a pack, for PATIENCE_NS at most. It never fails because
 *     of them: it gets copies then, in the room that fallocate may have promised.
 * T4. A stream takes no room that a write with copies would be refused, and none of the reserve
 *     with which packs make room on a full cluster.
 * T5. No pack is used that has a cell on a target which was drained before the keeper saw the pack.
 *
 * Failures. The primary dies, or the pack fails: nothing refers to the pack, and the keeper deletes
 * it. After a failure the target writes copies for a while, so a silent host delays few writes.
 *
 * Limits. Such a pack has 1 to 4 MiB. A piece of which others have only a part is kept whole. A
 * promise of room ends with the piece that fills it: to overwrite that takes new room. */
#include "data/stream.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/far.h"
#include "data/job.h"
#include "data/packer.h"
#include "env/gather.h"

#define LINGER_NS   (2 * NS_PER_MS) /* for the next piece: its time on a link of 4 Gbit/s */
#define PATIENCE_NS (2 * NS_PER_S)
#define PAUSE_NS    (10 * NS_PER_S)
#define ROOM_BYTES  (128 * MIB) /* that each target must have had when it last told */
enum {
    PIECE_BLOCKS = BUNDLE_BLOCKS_MAX,
    PIECES_MAX = DATA_OBJECT_BLOCKS / PIECE_BLOCKS,
};

static_assert(DATA_STREAM_FARS * DATA_EXTENT_BLOCKS_MAX == PIECE_BLOCKS &&
                  DATA_EXTENT_BLOCKS_MAX * DATA_BLOCK_BYTES == PACK_FRAME_MAX,
              "a far pack is a frame of PACK_RAW");

enum stream_state { STREAM_OPEN, STREAM_MAKING, STREAM_MADE, STREAM_FAILED };

struct piece {
    struct buf_slice data;         /* holds a reference until it is in the pack */
    struct bundle bundle;          /* the same, if the client has made it */
    struct disk_data_stream where; /* with the checksums */
};

/* A pack in the making, or a search, which makes far packs for one piece. */
struct stream {
    struct list link; /* in data_keeping.streams, the oldest first */
    uint32_t users;   /* its fiber, and requests */
    enum stream_state state;
    struct waitq changed;
    uint64_t due_ns;  /* it is OPEN until then */
    uint64_t horizon; /* its number is not less */
    uint32_t volume;
    struct map_pack_policy policy;
    struct data_change change;
    struct data_piece parts[DATA_STREAM_FARS]; /* of a search */
    struct data_stripe stripe;
    uint32_t count;
    struct piece pieces[PIECES_MAX];
    uint32_t crcs[DATA_OBJECT_BLOCKS + PACK_CELLS_MAX];
};

uint64_t data_stream_horizon(const struct data_group *dg, const struct group *group)
{
    const struct stream *stream;
    uint64_t horizon = group_end(group).seq + 1;
    list_for_each (stream, &dg->keeping.streams, link)
        horizon = MIN(horizon, stream->horizon);
    return PLANT(DATA_STREAM_DROPPED) ? UINT64_MAX : horizon;
}

static void stream_put(struct stream *stream)
{
    if (--stream->users > 0)
        return;
    list_remove(&stream->link);
    mem_free(stream);
}

/* ---- the pack's fiber ------------------------------------------------------------------------ */

/* Add a piece's frames to the pack. */
static may_yield int add_piece(void *context, uint32_t index)
{
    struct stream *stream = context;
    struct piece *piece = &stream->pieces[index];
    struct data_stripe *stripe = &stream->stripe;
    struct bundle *bundle = &piece->bundle;
    if (!bundle->data.buf)
        data_job_bundle(stream->change.service, stripe->row.method, piece->data, bundle);
    const uint32_t at = (uint32_t)round_up(stripe->row.bytes, DATA_BLOCK_BYTES);
    memset(stripe->room->data + stripe->row.bytes, 0, at - stripe->row.bytes);
    memcpy(stripe->room->data + at, buf_slice_data(&bundle->data), bundle->data.bytes);
    memcpy(&stripe->crcs[at / DATA_BLOCK_BYTES], piece->where.crcs, sizeof piece->where.crcs);
    stripe->row.bytes = at + bundle->data.bytes;
    stripe->row.filled += PIECE_BLOCKS;
    piece->where.offset = at;
    piece->where.shape = bundle->shape;
    bundle_fini(bundle);
    buf_put(piece->data.buf);
    return 0;
}

/* T4, T5 */
static bool targets_take(const struct data_service *service, const struct disk_data_pack *row,
                         uint64_t room_bytes)
{
    const struct map_view *view = map_client_view(service->asker.map);
    for (uint32_t c = 0; c < data_pack_cells(row); c++) {
        const struct map_node *node = map_view_node(view, row->targets[c]);
        if (!node || node->intent != MAP_NODE_KEEP || service->room[node->id] < room_bytes)
            return false;
    }
    return true;
}

static void pause_streams(struct data_service *service, int error)
{
    if (env_now_ns() >= service->streams_ns)
        log_info("data-stream", "error=%s effect=\"large writes get copies for some seconds\"",
                 error_name(error));
    service->streams_ns = env_now_ns() + PAUSE_NS;
}

static may_yield void stream_fiber(void *arg)
{
    struct stream *stream = arg;
    struct data_service *service = stream->change.service;
    struct data_stripe *stripe = &stream->stripe;
    while (env_now_ns() < stream->due_ns)
        (void)waitq_wait(&stream->changed, stream->due_ns);
    stream->state = STREAM_MAKING;
    const struct disk_data_pack most = {.bytes = stream->count * DATA_IO_MAX,
                                        .data = stripe->row.data};
    stripe->room = buf_new(most.data * data_pack_cell_bytes(&most));
    stripe->crcs = stream->crcs;
    (void)gather_each(stream->count, (struct gather_width){"data-piece", PIECES_MAX}, add_piece,
                      stream);
    stripe->awaited = true;
    int result = data_stripe_write(&stream->change, stripe);
    buf_put(stripe->room);
    if (result < 0 && stripe->number != 0) /* else only this group is in trouble */
        pause_streams(service, result);
    if (stripe->number != 0 && PLANT(DATA_STREAM_UNWRITTEN))
        result = 0;
    const bool made = result == 0 && targets_take(service, &stripe->row, 0);
    stream->state = made ? STREAM_MADE : STREAM_FAILED;
    waitq_wake_all(&stream->changed);
    stream_put(stream);
}

static may_yield void search_fiber(void *arg)
{
    struct stream *search = arg;
    int result = data_far_all(&search->change, &search->policy, search->parts, DATA_STREAM_FARS);
    buf_put(search->pieces->data.buf);
    search->state = result < 0 ? STREAM_FAILED : STREAM_MADE;
    waitq_wake_all(&search->changed);
    stream_put(search);
}

/* The piece that was searched for is in cells now. */
static may_yield void tell_fiber(void *arg)
{
    struct stream *search = arg;
    struct print prints[DATA_STREAM_FARS];
    for (uint32_t i = 0; i < DATA_STREAM_FARS; i++) {
        const struct data_piece *part = &search->parts[i];
        prints[i] = (struct print){part->print, search->change.seq, part->first,
                                   search->change.dg->id, part->blocks};
    }
    data_prints_tell(search->change.service, prints, DATA_STREAM_FARS);
    stream_put(search);
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Are streams of that volume packed at once now? */
static bool has_streams(const struct data_service *service, uint32_t volume,
                        struct map_pack_policy *ret_policy)
{
    const struct map_view *view = map_client_view(service->asker.map);
    return view && env_now_ns() >= service->streams_ns &&
           map_view_volume_packs(view, volume, ret_policy) && ret_policy->k > 1;
}

enum pack_method data_stream_wish(const struct data_service *service,
                                  const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    struct map_pack_policy policy;
    const bool wishes = request->header->type == RPC_OBJ_WRITE && body->bytes == DATA_IO_MAX &&
                        has_streams(service, body->file.volume, &policy) &&
                        data_job_is_burden(policy.squeeze);
    return wishes ? policy.squeeze : PACK_RAW;
}

/* Has the range no blocks? 1 or 0. Blocks that a program overwrites are hot. */
static may_yield int is_hole(const struct data_change *change, const struct data_put *put)
{
    struct data_io *io = data_io_take(change->service);
    io->group = change->dg->id;
    io->file = change->file;
    io->first = put->first;
    io->blocks = put->blocks;
    int result = data_look_range(change->service, io);
    const bool empty = io->run_count == 0;
    data_io_give(change->service, io);
    return result < 0 ? result : empty;
}

/* The caller starts its fiber, which is its first user. */
static struct stream *stream_new(const struct data_change *change, enum stream_state state)
{
    struct stream *stream = mem_zalloc(sizeof *stream);
    stream->users = 1;
    stream->state = state;
    stream->horizon = group_end(change->group).seq + 1;
    stream->volume = change->file.volume;
    stream->change = data_change_own(change->service, change->group, change->epoch);
    waitq_init(&stream->changed);
    list_push_back(&change->dg->keeping.streams, &stream->link);
    change->service->packs = true;
    return stream;
}

/* The open pack of the change's volume, or a new one. NULL: too few hosts have room. */
static struct stream *stream_for(const struct data_change *change,
                                 const struct map_pack_policy *policy)
{
    struct data_service *service = change->service;
    struct stream *stream;
    list_for_each (stream, &change->dg->keeping.streams, link) {
        if (stream->state == STREAM_OPEN && stream->count < PIECES_MAX &&
            stream->volume == change->file.volume && stream->change.epoch == change->epoch) /* T1 */
            return stream;
    }
    const uint32_t copies = data_group_copies(service, change->dg->id);
    struct disk_data_pack row = {.data = (uint8_t)policy->k,
                                 .parity = (uint8_t)MAX(policy->m, copies - 1), /* F5 in far.c */
                                 .method = (uint16_t)policy->squeeze};
    data_cells_look(service);
    if (data_stripe_place(service, &row) < 0 || !targets_take(service, &row, ROOM_BYTES))
        return NULL;
    stream = stream_new(change, STREAM_OPEN);
    stream->stripe.row = row;
    fiber_spawn("data-stream", stream_fiber, stream);
    return stream;
}

static struct piece *join(struct stream *stream, const struct data_put *put,
                          const struct bundle *sent)
{
    struct piece *piece = &stream->pieces[stream->count++];
    const bool ends_object = (put->first + put->blocks) % DATA_OBJECT_BLOCKS == 0;
    stream->users++;
    piece->data = put->data;
    buf_get(piece->data.buf);
    if (sent->data.buf && sent->shape.method == stream->stripe.row.method) {
        piece->bundle = *sent;
        buf_get(sent->data.buf);
        stream->change.service->counters.bundled_bytes += put->data.bytes;
    }
    memcpy(piece->where.crcs, put->crcs, sizeof piece->where.crcs);
    stream->due_ns = ends_object || stream->count == PIECES_MAX ? 0 : env_now_ns() + LINGER_NS;
    waitq_wake_all(&stream->changed);
    return piece;
}

/* T3 */
static may_yield bool await_made(struct stream *stream)
{
    const uint64_t deadline_ns = env_now_ns() + PATIENCE_NS;
    while (stream->state < STREAM_MADE && env_now_ns() < deadline_ns)
        (void)waitq_wait(&stream->changed, deadline_ns);
    if (stream->state < STREAM_MADE)
        pause_streams(stream->change.service, -ERR_TIMED_OUT);
    return stream->state == STREAM_MADE;
}

static may_yield int append_piece(struct data_change *change, uint64_t first,
                                  const struct disk_data_stream *where)
{
    struct {
        struct disk_data_record head;
        struct disk_data_stream where;
    } record = {{.kind = DISK_DATA_STREAM,
                 .blocks = PIECE_BLOCKS,
                 .file = change->file,
                 .first = first,
                 .end = first + PIECE_BLOCKS,
                 .request = change->request},
                *where};
    record.head.request.progress = DATA_PROGRESS_DONE;
    int result = store_reserve(change->service->store, 0, STORE_FREES);
    if (result == 0)
        result = data_append_plain(change, (uint8_t *)&record, sizeof record);
    if (result < 0)
        return result;
    change->service->counters.streamed_bytes += DATA_IO_MAX;
    change->service->counters.streamed_equal_bytes += where->pack ? 0 : DATA_IO_MAX;
    return 1;
}

/* Results as data_stream_write. */
static may_yield int write_cells(struct data_change *change, const struct data_put *put,
                                 const struct bundle *sent, const struct map_pack_policy *policy)
{
    struct stream *stream = stream_for(change, policy);
    if (!stream)
        return 0;
    struct piece *piece = join(stream, put, sent);
    const bool made = await_made(stream);
    piece->where.pack = stream->stripe.number;
    int result = made ? append_piece(change, put->first, &piece->where) : 0;
    stream_put(stream);
    return result;
}

static struct stream *search_begin(const struct data_change *change, const struct data_put *put,
                                   const struct map_pack_policy *policy)
{
    struct stream *search = stream_new(change, STREAM_MAKING);
    search->users++;
    search->policy = *policy;
    search->pieces->data = put->data;
    buf_get(put->data.buf);
    for (uint32_t i = 0, at = 0; i < DATA_STREAM_FARS; i++, at += DATA_EXTENT_BLOCKS_MAX)
        search->parts[i] =
            (struct data_piece){.shared = DATA_SHARED | change->file.ino,
                                .first = put->first + at,
                                .blocks = DATA_EXTENT_BLOCKS_MAX,
                                .data = buf_slice_data(&put->data) + (size_t)at * DATA_BLOCK_BYTES};
    fiber_spawn("data-search", search_fiber, search);
    return search;
}

static may_yield int write_far(struct data_change *change, const struct data_put *put,
                               const struct stream *search)
{
    struct disk_data_stream where = {0};
    struct bundle raw;
    bundle_init(&raw, PACK_RAW, put->data);
    where.shape = raw.shape;
    bundle_fini(&raw);
    memcpy(where.crcs, put->crcs, sizeof where.crcs);
    for (uint32_t i = 0; i < DATA_STREAM_FARS; i++)
        where.far[i] = search->parts[i].far;
    return append_piece(change, put->first, &where);
}

/* Write the piece unless others have it. Results as data_stream_write. */
static may_yield int write_once(struct data_change *change, const struct data_put *put,
                                const struct bundle *sent, const struct map_pack_policy *policy)
{
    struct stream *search = search_begin(change, put, policy);
    int result = 0;
    if (await_made(search))
        result = search->parts->far ? write_far(change, put, search)
                                    : write_cells(change, put, sent, policy);
    if (result == 1 && !search->parts->far) {
        search->change.seq = change->seq;
        fiber_spawn("data-tell", tell_fiber, search); /* the program need not wait for that */
    } else {
        stream_put(search);
    }
    return result;
}

int data_stream_write(struct data_change *change, const struct data_put *put,
                      const struct bundle *sent)
{
    struct map_pack_policy policy;
    if (put->blocks != PIECE_BLOCKS || put->first < DATA_OBJECT_BLOCKS ||
        !has_streams(change->service, change->file.volume, &policy))
        return 0;
    int result = is_hole(change, put);
    if (result <= 0)
        return result;
    if (group_free_bytes(change->service->store) < put->data.bytes ||
        group_wait_space(change->group, true) < 0) /* T4 */
        return 0;
    return policy.dedup ? write_once(change, put, sent, &policy)
                        : write_cells(change, put, sent, &policy);
}
