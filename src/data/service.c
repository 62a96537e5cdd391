/* SPDX-License-Identifier: MIT */
/* The object service: file data on data groups.
 *
 * Problem. A file's bytes live in objects of 4 MiB, each in some data group. Clients read and write
 * any range of them; blocks of 4 KiB carry a checksum that the client made. Acknowledged data must
 * be the same on all members, and survive the death of some of them.
 *
 * Picture.
 *
 *     OBJ_WRITE -> lock the blocks -> merge edge blocks -> data to the store (store_extent_write)
 *       -> log record: which blocks, which checksums, which extents (group_append)
 *       -> every member, in log order: rows (data_apply) -> reply
 *     OBJ_READ  -> rows -> device -> checksums -> reply
 *
 * A row (format/disk_data.h) says where a run of up to 64 blocks lies and what its checksums are,
 * or that there is room for them (allocate.c).
 *
 * Invariants.
 * D1. Rows of one inode in one group do not overlap. Only applied records, in log order, change
 *     which blocks have rows; local commits (cleaner, repair) change only where a row points.
 * D2. What a primary has read, to merge it or to decide what to cut, is used only while its lock is
 *     held and in the epoch in which it was read. In that epoch every change of those blocks goes
 *     through this primary's lock, and a lock is held until the change has been applied.
 * D3. Apply may yield after it reads a row and before it commits the batch made from it, so nothing
 *     else may change that row's place meanwhile: local commits wait while the group is applying
 *     (or its table is being replaced by a scan), and do not yield between their last look at a row
 *     and the commit. Repair and cleaner see each other's commits by `moves`.
 * D4. A walk over rows may yield, and records may be applied between its steps. Each row that it
 *     sees was true at some moment of the walk, and a read promises no more for a block. But a hole
 *     may be false: the row was split during the walk. So a walk that saw a hole counts only if
 *     nothing was applied since it began. data_group.changes shows that, provided that the group
 *     does not yield between apply and store_apply.
 * D5. Bytes leave this service only if they have the checksum that the row names, and that checksum
 *     goes with them.
 *
 * D6. data_check_request (door.c) refuses every request that no file could have caused.
 *
 * Crash cases. Between the data write and the log record: an extent without a row remains, and the
 * store frees it. A deposed primary: its append or wait fails, the caller asks again elsewhere, and
 * a client's request happens at most once (replay.c). A removal that was cut short: some of it is
 * gone, the caller asks again.
 *
 * Limits. 1 MiB for each read or write. A write is atomic within one request as far as the log goes
 * (one record), reads of several blocks may see parts of a concurrent write.
 *
 * Not here. Sizes and holes at the end of files (meta); routing and retries of clients (client);
 * replication (group). */
#include "data/direct.h"
#include "data/far.h"
#include "data/move.h"
#include "data/packer.h"
#include "data/stream.h"
#include "data/past.h"
#include "data/tier.h"

#include "base/crc32c.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"

struct data_group *data_group_find(const struct data_service *service, uint32_t id)
{
    struct htable_node *node = htable_first(&service->groups, hash_u64(id)); /* a bijection */
    return node ? container_of(node, struct data_group, node) : NULL;
}

struct data_group *data_group_of(struct data_service *service, uint32_t id)
{
    struct data_group *dg = data_group_find(service, id);
    if (dg)
        return dg;
    dg = mem_zalloc(sizeof *dg);
    dg->id = id;
    waitq_init(&dg->idle);
    snapshot_hold_init(&dg->hold);
    list_init(&dg->keeping.backlogs);
    list_init(&dg->keeping.streams);
    htable_init(&dg->locks);
    htable_init(&dg->callers);
    htable_insert(&service->groups, &dg->node, hash_u64(id));
    return dg;
}

void data_group_hold(struct data_group *dg)
{
    dg->holds++;
}

void data_group_release(struct data_group *dg)
{
    assert(dg->holds > 0);
    dg->changes++;
    if (--dg->holds == 0)
        waitq_wake_all(&dg->idle);
}

/* ---- reading -------------------------------------------------------------------------------- */

static bool knows_snapshot(struct data_service *service, const struct data_io *io)
{
    const struct data_group *dg = data_group_of(service, io->group);
    return snapshots_have(&dg->snapshots, (struct snapshot_id){io->file.volume, io->snapshot});
}

/* Answer a read of a client or of another member. A client's read also repairs, and only the
 * primary serves it. leads: all zero. */
static may_yield int read_object(struct data_service *service, const struct rpc_request *request,
                                 struct data_io *io, struct data_leads *leads)
{
    const struct wire_obj_req *body = request->body;
    const struct wire_header *header = request->header;
    struct group *group;
    if (header->type == RPC_OBJ_FETCH) {
        group = group_find(service->host, header->group);
        if (!group || group_kind(group) != MAP_GROUP_DATA)
            return group ? -EINVAL : -ERR_NOT_PRIMARY;
        io->names_row = true;
        int result = data_read_applied(service, io);
        return result == 0 && io->bad_count > 0 ? -ERR_CORRUPT_DATA : result;
    }
    int result = group_find_serving(service->host, MAP_GROUP_DATA, header->group, header->epoch,
                                    false, &group);
    if (result == 0 && io->snapshot && !knows_snapshot(service, io))
        return -ESTALE;
    if (result == 0 && (body->flags & OBJ_DIRECT) && !request->peer_node)
        result =
            data_lead(service, io, &(struct cap_holder){body->session, request->caller.key}, leads);
    if (result == 0 && leads->count == 0)
        result = data_read(service, io);
    if (result == 0 && io->snapshot == 0 && data_is_cut(service, header->group, body) &&
        !PLANT(DATA_CUT_READ))
        result = -ERR_TRUNCATED;
    if (result == 0 && io->snapshot && !knows_snapshot(service, io) && !PLANT(DATA_GONE_READ))
        result = -ESTALE; /* its rows may have gone while they were read */
    /* The answer counts only if we were still primary after the rows were read. */
    return result < 0 ? result
                      : group_find_serving(service->host, MAP_GROUP_DATA, header->group,
                                           header->epoch, false, &group);
}

static may_yield void serve_read(struct data_service *service, struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    struct buf *buf = buf_new(body->bytes);
    struct data_io *io = data_io_take(service);
    io->group = request->header->group;
    io->blocks = body->bytes / DATA_BLOCK_BYTES;
    io->file = body->file;
    io->first = data_position(body->index, body->offset / DATA_BLOCK_BYTES);
    io->snapshot = body->cap.snapshot;
    io->data = buf->data;
    data_io_age(io, body->age_ns);
    struct data_leads leads = {0};
    int result = read_object(service, request, io, &leads);
    if (result < 0) {
        rpc_reply_status(request, result);
    } else if (leads.count > 0) {
        data_lead_reply(request, io, &leads);
    } else {
        uint32_t blocks = data_io_used(io);
        const struct wire_obj_read_rep reply = {.obj = {.bytes = blocks * DATA_BLOCK_BYTES}};
        struct buf_slice payload = {blocks ? buf : NULL, 0, blocks * DATA_BLOCK_BYTES};
        rpc_reply(request, 0, &reply, slice_of(io->crcs, blocks * sizeof io->crcs[0]), payload);
    }
    data_io_give(service, io);
    buf_put(buf);
}

/* ---- requests ------------------------------------------------------------------------------- */

void data_reply_changed(struct data_service *service, struct rpc_request *request, int result)
{
    const struct wire_obj_req *body = request->body;
    const bool writes =
        request->header->type == RPC_OBJ_WRITE || request->header->type == RPC_OBJ_COPY;
    struct wire_obj_rep reply = {.wish = data_stream_wish(service, request)};
    const struct group *group = group_find(service->host, request->header->group);
    if (result == -ERR_NO_SPACE && group_host_makes_room(service->host))
        result = -ERR_BUSY;
    if (result == -ERR_NO_SPACE && writes && data_tier_makes_room(service, body->file.volume))
        result = -ERR_FLASH_FULL;
    if (group)
        reply.end = group_end(group);
    rpc_reply(request, result, result < 0 ? NULL : &reply, (struct slice){0},
              (struct buf_slice){0});
}

/* A flush means the same to groups of both kinds: an fsync asks all in which the client changed
 * something. */
static may_yield void serve_sync(struct data_service *service, struct rpc_request *request)
{
    const struct wire_header *header = request->header;
    struct group *group = group_find(service->host, header->group);
    enum map_group_kind kind = group ? group_kind(group) : MAP_GROUP_DATA;
    int result =
        group_find_serving(service->host, kind, header->group, header->epoch, false, &group);
    if (result == 0)
        result = group_flush(group);
    const struct wire_obj_sync_rep reply = {0};
    rpc_reply(request, result, result < 0 ? NULL : &reply, (struct slice){0},
              (struct buf_slice){0});
}

/* For holes and st_blocks. */
static may_yield void serve_map(struct data_service *service, struct rpc_request *request)
{
    const struct wire_header *header = request->header;
    const struct wire_obj_req *body = request->body;
    struct wire_obj_run runs[OBJ_RUNS_MAX];
    struct group *group;
    struct data_io *io = data_io_take(service);
    io->group = header->group;
    io->file = body->file;
    io->first = data_position(body->index, body->offset / DATA_BLOCK_BYTES);
    int result = group_find_serving(service->host, MAP_GROUP_DATA, header->group, header->epoch,
                                    false, &group);
    if (result == 0)
        result = data_look_map(service, io, body->room ? body->room : DATA_POSITION_END,
                               body->flags, runs);
    data_io_give(service, io);
    if (result >= 0 && data_is_cut(service, header->group, body))
        result = -ERR_TRUNCATED;
    const uint32_t count = (uint32_t)MAX(result, 0);
    if (result >= 0) /* it counts only if we were still primary after the rows were read */
        result = group_find_serving(service->host, MAP_GROUP_DATA, header->group, header->epoch,
                                    false, &group);
    const struct wire_obj_rep reply = {.bytes = count * (uint32_t)sizeof runs[0]};
    rpc_reply(request, result, result < 0 ? NULL : &reply, slice_of(runs, count * sizeof runs[0]),
              (struct buf_slice){0});
}

struct data_verb {
    enum rpc_type type;
    may_yield void (*serve)(struct data_service *service, struct rpc_request *request);
};
static const struct data_verb verbs[] = {
    {RPC_OBJ_READ, serve_read},
    {RPC_OBJ_FETCH, serve_read},
    {RPC_OBJ_WRITE, data_serve_write},
    {RPC_OBJ_TRUNCATE, data_serve_truncate},
    {RPC_OBJ_PUNCH, data_serve_punch},
    {RPC_OBJ_SYNC, serve_sync},
    {RPC_OBJ_MAP, serve_map},
    {RPC_OBJ_COPY, data_serve_copy},
    {RPC_OBJ_ALLOCATE, data_serve_allocate},
    {RPC_OBJ_WHERE, data_serve_where},
};

static may_yield void serve(void *context, struct rpc_request *request)
{
    struct data_service *service = context;
    const struct map_sender sender = map_sender_of(request);
    int result = data_check_request(service, request);
    if (result == 0 && !data_may_ask(service, request)) {
        rpc_refuse(request, -EACCES);
        return;
    }
    if (result == 0)
        result = data_check_volume(service, request);
    if (result == 0)
        result = group_admit(service->host, &sender);
    if (result < 0) {
        rpc_reply_status(request, result);
        return;
    }
    if (!request->peer_node)
        service->used_ns = env_now_ns();
    for (uint32_t i = 0; i < ARRAY_COUNT(verbs); i++) {
        if (verbs[i].type == (enum rpc_type)request->header->type) {
            verbs[i].serve(service, request);
            return;
        }
    }
    WRONG("registered for types of the table only");
}

/* ---- the service ---------------------------------------------------------------------------- */

struct data_service *data_service_new(void)
{
    struct data_service *service = mem_zalloc(sizeof *service);
    static const uint8_t zeroes[DATA_BLOCK_BYTES];
    htable_init(&service->groups);
    htable_init(&service->cuts);
    list_init(&service->cuts_by_age);
    fiber_mutex_init(&service->allocate_mutex);
    fiber_mutex_init(&service->repair_mutex);
    waitq_init(&service->queue_filled);
    service->zero_crc = crc32c(0, zeroes, sizeof zeroes);
    service->memory_bytes = UINT64_MAX;
    return service;
}

/* Locks belong to requests, and requests of an earlier epoch fail at their next append. So a new
 * primary has only to know which snapshots there are. */
static may_yield int data_serving(void *context, struct group *group)
{
    struct data_group *dg = data_group_of(context, group_id(group));
    (void)snapshot_hold_end(&dg->hold, dg->hold.attempt); /* others may have served meanwhile */
    int result = data_snapshots_load(context, dg);
    if (result == 0)
        result = data_packs_load(context, dg);
    dg->keeping.uncounted = true;
    dg->keeping.holds_ns = 0;
    if (result == 0)
        data_past_sweep(context, dg);
    return result;
}

static void data_ceased(void *context, struct group *group)
{
    struct data_group *dg = data_group_of(context, group_id(group));
    data_replay_ceased(dg);
    dg->keeping.packs = (struct data_packs){0};
    dg->keeping.uncounted = false;
    dg->keeping.whole = dg->keeping.map = dg->keeping.seen = 0;
}

/* All records of data groups are content. */
static bool refuse_row(struct slice key, struct slice value)
{
    (void)key;
    (void)value;
    return false;
}

static bool content_is_valid(const struct store_log_record *record)
{
    struct data_record data;
    return data_record_parse(record, &data) == 0;
}

const struct group_content_ops data_content_ops = {
    .check_row = refuse_row,
    .check_content = content_is_valid,
    .apply = data_apply,
    .serving = data_serving,
    .ceased = data_ceased,
    .extent_of = data_extent_of,
    .rebase = data_rebase,
    .read = data_read_row,
    .reaches_back = data_reaches_back,
    .trim = data_trim,
    .keep = data_keep,
    .hold = data_hold,
};

void data_service_start(struct data_service *service, struct rpc *rpc, struct group_host *host,
                        struct map_client *map)
{
    assert(!service->rpc);
    service->rpc = rpc;
    service->host = host;
    service->store = group_host_store(host);
    map_asker_start(&service->asker, rpc, map);
    store_set_mover(service->store, data_move, service);
    for (uint32_t i = 0; i < ARRAY_COUNT(verbs); i++)
        rpc_register(rpc, verbs[i].type, serve, service);
    rpc_register(rpc, RPC_SNAPSHOT_DATA, data_serve_snapshot, service);
    rpc_register(rpc, RPC_CELLS, data_serve_cells, service);
    data_tier_start(service);
    cell_start(service);
    data_holds_start(service);
    data_prints_start(service);
    fiber_spawn("data-repair", data_repair_fiber, service);
    fiber_spawn("data-scrub", data_scrub_fiber, service);
    fiber_spawn("data-lost", data_lost_fiber, service);
    fiber_spawn("data-replay", data_replay_fiber, service);
    fiber_spawn("data-pack", data_pack_fiber, service);
    fiber_spawn("data-away", data_away_fiber, service);
}

void data_service_counters(const struct data_service *service, struct data_counters *ret_counters)
{
    *ret_counters = service->counters;
}

const struct data_away *data_service_away(const struct data_service *service)
{
    return &service->away;
}

void data_service_set_secret(struct data_service *service, const struct siphash_key *secret)
{
    service->secret = *secret;
}

void data_service_set_authority(struct data_service *service, const char *authority)
{
    service->authority = authority;
}

void data_service_set_memory(struct data_service *service, uint64_t bytes)
{
    service->memory_bytes = bytes;
}

void data_service_set_namer(struct data_service *service, data_name_fn fn, void *context)
{
    service->name_fn = fn;
    service->name_context = context;
}
