/* SPDX-License-Identifier: MIT */
/* OBJ_ calls from a node that is not a client: the map routes them, and they are repeated until the
 * deadline. All of these requests may be executed twice, under the inode's lock, so a lost reply is
 * no problem.
 *
 * A change of data that a metadata record relies on must survive the death of all nodes if the
 * record does. For example, if the end of a cut survived in the inode and the cut did not, the old
 * data would show when the file grows. So such a change is flushed before the record is made, in
 * the same life of the data group. */
#include "data/data_internal.h"

#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"
#include "format/split.h"

#define BUCKET_PAUSE_NS (100 * NS_PER_MS)
enum { CUT_FIBERS_MAX = 8 }; /* groups that are asked at a time */

/* Where a request goes, and what it is. */
struct routed {
    struct map_asker *asker;
    enum rpc_type type;
    uint32_t group;
    struct wire_obj_req body;
    struct slice tail;
    struct buf_slice payload;
    uint64_t deadline_ns;
    const bool *ended; /* of struct data_order */
    bool durable;
};

/* ret_life: the group's number of cold starts when it answered (map_format.h). */
static may_yield int call_until_done(const struct routed *routed, uint32_t *ret_life)
{
    struct map_ask ask = {
        .type = routed->type,
        .route = MAP_ROUTE_GROUP,
        .group = routed->group,
        .body = &routed->body,
        .tail = {routed->tail},
        .payload = routed->payload,
        .deadline_ns = routed->deadline_ns,
        .dropped = PLANT(DATA_FORMER_GOES_ON) ? NULL : routed->ended,
    };
    int result = map_ask(routed->asker, &ask);
    *ret_life = ask.cold_starts;
    map_ask_fini(&ask);
    return result == -ERR_CANCELED ? -ERR_BUSY : MIN(result, 0);
}

static may_yield int call_durably(const struct routed *routed)
{
    struct routed sync = *routed;
    uint32_t life = 0, flushed = 0;
    sync.type = RPC_OBJ_SYNC;
    sync.body = (struct wire_obj_req){.file = routed->body.file};
    sync.tail = (struct slice){0};
    sync.payload = (struct buf_slice){0};
    do {
        int result = call_until_done(routed, &life);
        if (result == 0)
            result = call_until_done(&sync, &flushed);
        if (result < 0)
            return result;
    } while (flushed != life);
    return 0;
}

static may_yield int call(const struct routed *routed)
{
    uint32_t life;
    bool durable = routed->durable && !PLANT(DATA_CUT_VOLATILE);
    return durable ? call_durably(routed) : call_until_done(routed, &life);
}

/* A copy goes on where a bucket has held it up (fetch.c). Cuts do not use this: the next growth
 * repeats them, and the inode is not locked in between. */
static may_yield int call_patiently(const struct routed *routed)
{
    for (;;) {
        int result = call(routed);
        if (result != -ERR_NO_BUCKET || env_now_ns() + BUCKET_PAUSE_NS >= routed->deadline_ns)
            return result;
        fiber_sleep(BUCKET_PAUSE_NS);
    }
}

int data_call(struct map_asker *asker, const struct data_request *request, struct buf_slice payload,
              uint64_t deadline_ns)
{
    struct routed routed = {
        .asker = asker,
        .type = request->type,
        .body = {.file = request->file,
                 .index = request->index,
                 .offset = request->offset,
                 .bytes = request->bytes,
                 .from = request->from},
        .payload = payload,
        .deadline_ns = deadline_ns,
        .ended = request->order.ended,
        .durable = request->durable,
    };
    if (request->type == RPC_OBJ_COPY) {
        routed.body.from_offset = (uint64_t)request->index * OBJECT_BYTES + request->offset;
        routed.body.from_cap.snapshot = request->from_snapshot;
        routed.body.flags = OBJ_SPARSE | (request->old ? OBJ_OLD : 0);
    }
    if (request->order.number) { /* replay.c: the inode as a session with one slot */
        routed.body.session = request->file.ino;
        routed.body.slot = DATA_SERVER_SLOT(request->file.volume);
        routed.body.slot_seq = request->order.number;
        routed.body.flags |= OBJ_RETRY;
    }
    uint32_t crcs[SPLIT_CRCS_MAX];
    assert(payload.bytes <= DATA_IO_MAX);
    if (payload.bytes > 0) {
        uint32_t count =
            split_checksums(request->offset, buf_slice_data(&payload), payload.bytes, crcs);
        routed.tail = slice_of(crcs, count * sizeof crcs[0]);
    }
    int result =
        map_wait_object(asker->map, request->file, request->index, deadline_ns, &routed.group);
    return result < 0 ? result : call_patiently(&routed);
}

/* ---- removing a file's data ------------------------------------------------------------------ */

/* The ids of the groups that hold objects [first, last]; freed by the caller. deletes: or that may
 * hold some. A write that began while the file's own number said where they are may have come late.
 */
static uint32_t *groups_of(const struct map_view *view, struct file_id file, uint32_t first,
                           uint32_t last, bool deletes, uint32_t *ret_count)
{
    const struct file_id own = {.ino = file.ino, .copies = file.copies};
    uint32_t total = view->header->group_count;
    bool all = last - first >= total; /* at least nearly */
    bool *marked = mem_zalloc(total * sizeof *marked);
    uint32_t *groups = mem_alloc(total * sizeof *groups);
    uint32_t count = 0;
    assert(first <= last);
    for (uint32_t i = 0; !all && i <= last - first; i++) {
        marked[map_view_of_object(view, file, first + i) - view->groups] = true;
        if (deletes)
            marked[map_view_of_object(view, own, first + i) - view->groups] = true;
    }
    for (uint32_t i = 0; i < total; i++) {
        bool fits = view->groups[i].kind == MAP_GROUP_DATA && view->groups[i].copies == file.copies;
        if (marked[i] || (all && fits))
            groups[count++] = view->groups[i].id;
    }
    mem_free(marked);
    assert(count > 0);
    *ret_count = count;
    return groups;
}

static bool are_served(const struct map_view *view, const uint32_t *groups, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (map_view_group(view, groups[i])->primary == 0)
            return false;
    }
    return true;
}

/* A truncation under way in several groups. */
struct cuts {
    struct routed routed; /* of all, but for the group */
    const uint32_t *groups;
    int error; /* the first one */
};

/* The others free their room also if one fails. */
static may_yield int cut_group(void *context, uint32_t index)
{
    struct cuts *cuts = context;
    struct routed routed = cuts->routed;
    routed.group = cuts->groups[index];
    const int result = call(&routed);
    cuts->error = cuts->error < 0 ? cuts->error : result;
    return 0;
}

int data_truncate_file(struct map_asker *asker, const struct data_truncation *truncation,
                       uint64_t deadline_ns)
{
    uint64_t from_offset = truncation->from_offset;
    if (from_offset >= truncation->size)
        return 0;
    if ((truncation->size - 1) / OBJECT_BYTES > UINT32_MAX)
        return -EFBIG;
    uint32_t first = (uint32_t)(from_offset / OBJECT_BYTES);
    uint32_t last = (uint32_t)((truncation->size - 1) / OBJECT_BYTES);
    struct cuts cuts = {.routed = {
                            .asker = asker,
                            .type = RPC_OBJ_TRUNCATE,
                            .body = {.file = truncation->file,
                                     .index = first,
                                     .offset = (uint32_t)(from_offset % OBJECT_BYTES),
                                     .order = truncation->order.number,
                                     .change = truncation->change,
                                     .room = div_up(truncation->room, DATA_BLOCK_BYTES)},
                            .deadline_ns = deadline_ns,
                            .ended = truncation->order.ended,
                            .durable = truncation->durable,
                        }};
    int result =
        map_wait_object(asker->map, truncation->file, first, deadline_ns, &cuts.routed.group);
    if (result < 0)
        return result;
    uint32_t count;
    uint32_t *groups = groups_of(map_client_view(asker->map), truncation->file, first, last,
                                 truncation->order.number == 0, &count);
    cuts.groups = groups;
    const struct gather_width width = {"data-cut", CUT_FIBERS_MAX};
    if (truncation->hurries && !are_served(map_client_view(asker->map), groups, count))
        result = -EAGAIN;
    else
        result = gather_each(count, width, cut_group, &cuts);
    mem_free(groups);
    return result < 0 ? result : cuts.error;
}
