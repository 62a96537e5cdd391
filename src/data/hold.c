/* SPDX-License-Identifier: MIT */
/* What a group holds for far packs of other groups (theory in far.c).
 *
 * A hold is to its group a file that nobody can open. It has the number of the far pack, and refers
 * to shared blocks as a copy of a file does. So these stay for as long as it is there.
 *
 * Each primary asks the groups of the far packs which ones there are: soon after it has become
 * primary, and then once a day. Others go. A far pack's number is never given to another one (P1),
 * so that answer stays true for ever. */
#include "data/far.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/key.h"

#define LOOK_NS     (10 * NS_PER_S)
#define DAY_NS      (86400 * NS_PER_S)
#define AGAIN_NS    (3600 * NS_PER_S) /* after a group did not answer */
#define PATIENCE_NS (10 * NS_PER_S)
#define REST_NS     (5 * NS_PER_MS) /* after each question: programs come first */
#define EARLY_NS    (2 * NS_PER_S)  /* before who asks gives up, nothing is begun any more */
enum { TRIES_MAX = 16, ROWS_MAX = 256 };

/* Are all of io's blocks there? */
static bool is_whole(const struct data_io *io)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < io->run_count; i++)
        found += io->runs[i].extent.blocks;
    return found == io->blocks;
}

/* Locks go by inode numbers, and a far pack's number may be one. A stream has that file locked
 * while it waits for the hold. */
static may_yield void lock_hold(struct data_change *change)
{
    data_lock_take(change->dg, &change->lock, ~change->file.ino, 0, DATA_POSITION_END);
}

/* ---- making them ----------------------------------------------------------------------------- */

/* F1: are all of io's blocks in cells? 1 or 0. */
static may_yield int is_in_cells(struct data_service *service, const struct data_io *io)
{
    for (uint32_t i = 0; i < io->run_count; i++) {
        const uint64_t block = io->runs[i].extent.block;
        struct disk_data_pack pack;
        if (!(block & DATA_PACKED) && PLANT(DATA_HOLD_UNPACKED))
            continue;
        if (!(block & DATA_PACKED))
            return 0;
        int result = data_pack_look(service, io->group, block & ~DATA_PACKED, &pack);
        if (result <= 0)
            return result;
        if (data_pack_is_far(&pack) ||
            pack.parity + 1u < data_group_copies(service, io->group)) /* F5 */
            return 0;
    }
    return is_whole(io);
}

/* F3. 1 or 0. */
static may_yield int compare(struct data_service *service, struct data_io *io,
                             const uint8_t hash[HOLD_HASH_BYTES])
{
    uint8_t found[HOLD_HASH_BYTES];
    int result = data_read(service, io);
    if (result == 0)
        result = is_in_cells(service, io);
    if (result <= 0)
        return result;
    key_hash(io->data, io->blocks * (size_t)DATA_BLOCK_BYTES, found);
    return memcmp(found, hash, sizeof found) == 0 || PLANT(DATA_HOLD_UNCOMPARED);
}

/* Have the hold refer to io's blocks. 1; 0: they have gone, or others change the group without a
 * pause, or it is too late. */
static may_yield int log_hold(struct data_change *change, struct data_io *io, uint64_t end_ns)
{
    struct {
        struct disk_data_record head;
        struct disk_data_source source;
        struct disk_data_share run;
    } record = {
        {.kind = DISK_DATA_SHARE,
         .blocks = 1,
         .file = change->file,
         .first = io->first,
         .end = io->first + io->blocks},
        {.ino = io->file.ino, .volume = io->file.volume},
        {.first = io->first, .shared = io->file.ino, .blocks = io->blocks},
    };
    int result = store_reserve(change->service->store, 0, STORE_FREES);
    for (uint32_t i = 0; i < TRIES_MAX && result == 0; i++) {
        const uint64_t end = group_end(change->group).seq; /* F2 */
        change->end = PLANT(DATA_HOLD_BLIND) ? 0 : end;
        result = group_wait(change->group, end);
        if (result == 0)
            result = data_look_range(change->service, io);
        if (result == 0)
            result = is_in_cells(change->service, io);
        if (result <= 0 || env_now_ns() >= end_ns)
            return MIN(result, 0);
        result = data_append_plain(change, (uint8_t *)&record, sizeof record);
        if (result != -ESTALE)
            return result < 0 ? result : 1;
        result = 0;
    }
    return result;
}

static bool is_valid(const struct hold_wanted *wanted)
{
    return wanted->pack != 0 && wanted->shared != 0 &&
           !(wanted->shared & (DATA_SHARED | DATA_PACKED)) && wanted->blocks > 0 &&
           wanted->blocks <= DATA_EXTENT_BLOCKS_MAX && wanted->first < DATA_POSITION_END &&
           wanted->first % DATA_OBJECT_BLOCKS + wanted->blocks <= DATA_OBJECT_BLOCKS;
}

/* 1: it is held; 0: it cannot be. */
static may_yield int keep(struct data_change *change, const struct hold_wanted *wanted,
                          uint64_t end_ns)
{
    struct data_service *service = change->service;
    struct buf *buf = buf_new(wanted->blocks * DATA_BLOCK_BYTES);
    struct data_io *io = data_io_take(service);
    io->group = change->dg->id;
    io->file = data_shared_file(wanted->shared);
    io->first = wanted->first;
    io->blocks = wanted->blocks;
    io->data = buf->data;
    lock_hold(change);
    int result = compare(service, io, wanted->hash);
    if (result == 1)
        result = log_hold(change, io, end_ns);
    data_lock_give(change->dg, &change->lock);
    data_io_give(service, io);
    buf_put(buf);
    /* The others are not to wait for one that cannot be read. */
    const bool damaged =
        result == -ERR_CORRUPT_DATA || result == -ERR_CORRUPT_DISK || result == -ERR_BUSY;
    return damaged ? 0 : result;
}

static may_yield int put_all(struct data_service *service, const struct rpc_request *request,
                             uint8_t held[HOLDS_MAX], uint32_t *ret_count)
{
    const struct wire_header *header = request->header;
    const struct wire_hold_req *body = request->body;
    const uint32_t count = request->tail.bytes / sizeof(struct hold_wanted);
    const uint64_t left_ns = HOLD_PUT_NS - EARLY_NS - MIN(body->age_ns, HOLD_PUT_NS - EARLY_NS);
    const uint64_t end_ns = env_now_ns() + left_ns;
    struct group *group;
    bool any = false;
    if (request->tail.bytes % sizeof(struct hold_wanted) || count > HOLDS_MAX || body->group == 0 ||
        body->group >= DATA_VOLUME_HOLDS)
        return -ERR_CORRUPT_WIRE;
    int result = group_find_serving(service->host, MAP_GROUP_DATA, header->group, header->epoch,
                                    true, &group);
    memset(held, 0, count);
    for (uint32_t i = 0; i < count && result >= 0 && env_now_ns() < end_ns; i++) {
        struct hold_wanted wanted;
        struct data_change change = data_change_own(service, group, group_epoch(group));
        memcpy(&wanted, (const uint8_t *)request->tail.data + i * sizeof wanted, sizeof wanted);
        change.epoch = header->epoch;
        change.file = data_hold_file(body->group, wanted.pack);
        result = is_valid(&wanted) ? keep(&change, &wanted, end_ns) : -ERR_CORRUPT_WIRE;
        held[i] = result == 1;
        any |= result == 1;
    }
    if (result >= 0 && any)
        result = group_flush(group); /* F4 */
    *ret_count = count;
    return result < 0 ? result
                      : group_find_serving(service->host, MAP_GROUP_DATA, header->group,
                                           header->epoch, true, &group);
}

static may_yield void serve_put(void *context, struct rpc_request *request)
{
    const struct wire_hold_rep reply = {0};
    uint8_t held[HOLDS_MAX];
    uint32_t count = 0;
    int result = put_all(context, request, held, &count);
    rpc_reply(request, result, result < 0 ? NULL : &reply, slice_of(held, result < 0 ? 0 : count),
              (struct buf_slice){0});
}

/* ---- reading them ---------------------------------------------------------------------------- */

static may_yield int read_hold(struct data_service *service, const struct rpc_request *request,
                               struct data_io *io)
{
    const struct wire_header *header = request->header;
    struct group *group;
    int result = group_find_serving(service->host, MAP_GROUP_DATA, header->group, header->epoch,
                                    false, &group);
    if (result == 0)
        result = data_read(service, io);
    if (result == 0 && !is_whole(io))
        result = -ENOENT;
    /* The answer counts only if we were still primary after the rows were read. */
    return result < 0 ? result
                      : group_find_serving(service->host, MAP_GROUP_DATA, header->group,
                                           header->epoch, false, &group);
}

static may_yield void serve_get(void *context, struct rpc_request *request)
{
    const struct wire_hold_req *body = request->body;
    const struct wire_hold_rep reply = {0};
    if (body->blocks == 0 || body->blocks > DATA_EXTENT_BLOCKS_MAX ||
        body->first >= DATA_POSITION_END - body->blocks || body->group >= DATA_VOLUME_HOLDS) {
        rpc_reply_status(request, -EINVAL);
        return;
    }
    struct buf *buf = buf_new(body->blocks * DATA_BLOCK_BYTES);
    struct data_io *io = data_io_take(context);
    io->group = request->header->group;
    io->file = data_hold_file(body->group, body->pack);
    io->first = body->first;
    io->blocks = body->blocks;
    io->data = buf->data;
    data_io_age(io, body->age_ns);
    int result = read_hold(context, request, io);
    if (result < 0)
        rpc_reply_status(request, result);
    else
        rpc_reply(request, 0, &reply, slice_of(io->crcs, io->blocks * sizeof io->crcs[0]),
                  (struct buf_slice){buf, 0, buf->bytes});
    data_io_give(context, io);
    buf_put(buf);
}

/* ---- giving them back ------------------------------------------------------------------------ */

/* Delete the hold change->file. 1; 0: there was none. */
static may_yield int let_go(struct data_change *change)
{
    struct data_service *service = change->service;
    struct data_io *io = data_io_take(service);
    uint64_t end;
    io->group = change->dg->id;
    io->file = change->file;
    io->first = 0;
    lock_hold(change);
    int result = store_reserve(service->store, 0, STORE_FREES);
    if (result == 0)
        result = data_look_cut(service, io, DATA_POSITION_END, ROWS_MAX, &end);
    const bool is_there = result > 0 && !PLANT(DATA_HOLD_KEPT);
    if (is_there)
        result = data_append_range(change, DISK_DATA_CUT, 0, end, 0);
    data_lock_give(change->dg, &change->lock);
    data_io_give(service, io);
    return result < 0 ? result : is_there;
}

static may_yield void serve_drop(void *context, struct rpc_request *request)
{
    struct data_service *service = context;
    const struct wire_header *header = request->header;
    const struct wire_hold_req *body = request->body;
    const struct wire_hold_rep reply = {0};
    struct group *group;
    int result = body->group >= DATA_VOLUME_HOLDS ? -EINVAL : 0;
    if (result == 0)
        result = group_find_serving(service->host, MAP_GROUP_DATA, header->group, header->epoch,
                                    true, &group);
    if (result == 0) {
        struct data_change change = data_change_own(service, group, group_epoch(group));
        change.file = data_hold_file(body->group, body->pack);
        result = let_go(&change);
    }
    rpc_reply(request, MIN(result, 0), result < 0 ? NULL : &reply, (struct slice){0},
              (struct buf_slice){0});
}

/* Name holds for one group to its primary, and delete those that it does not need. */
static may_yield int ask_group(struct data_service *service, struct group *group,
                               const struct file_id *files, uint32_t count)
{
    const struct wire_cells_req body = {.group = group_id(group)};
    struct cell_held *held = mem_zalloc(count * sizeof *held);
    struct wire_cells_rep reply;
    struct slice fates;
    uint32_t gone = 0;
    for (uint32_t i = 0; i < count; i++)
        held[i].pack = files[i].ino;
    struct map_ask ask = {
        .type = RPC_CELLS,
        .route = MAP_ROUTE_GROUP,
        .group = files[0].volume & ~DATA_VOLUME_HOLDS,
        .body = &body,
        .tail = {slice_of(held, count * sizeof *held)},
        .deadline_ns = env_now_ns() + PATIENCE_NS,
    };
    int result = map_ask(&service->asker, &ask);
    if (result >= 0 &&
        (!rpc_reply_body(&ask.rpc, &reply, sizeof reply, &fates) || fates.bytes != count))
        result = -ERR_CORRUPT_WIRE;
    for (uint32_t i = 0; i < count && result >= 0; i++) {
        struct data_change change = data_change_own(service, group, group_epoch(group));
        change.file = files[i];
        if (((const uint8_t *)fates.data)[i] == CELL_GOES) {
            result = let_go(&change);
            gone += result == 1;
        }
    }
    if (gone > 0)
        log_info("data-holds-gone", "holds=%u group=%u for=%u why=\"no far pack needs them\"", gone,
                 group_id(group), ask.group);
    map_ask_fini(&ask);
    mem_free(held);
    return MIN(result, 0);
}

static may_yield int ask_all(struct data_service *service, struct group *group)
{
    struct file_id *files = mem_alloc(CELLS_ASKED_MAX * sizeof files[0]);
    struct data_key from =
        data_key_make(group_id(group), (struct file_id){.volume = DATA_VOLUME_HOLDS}, 0);
    int count, result = 0;
    while ((count = data_look_files(service, &from, files, CELLS_ASKED_MAX)) > 0) {
        for (int i = 0, end; i < count; i = end) {
            for (end = i + 1; end < count && files[end].volume == files[i].volume;)
                end++;
            int asked = ask_group(service, group, files + i, (uint32_t)(end - i));
            result = asked < 0 ? asked : result; /* the others may answer */
            fiber_sleep(REST_NS);
        }
    }
    mem_free(files);
    return count < 0 ? count : result;
}

static may_yield void holds_fiber(void *arg)
{
    struct data_service *service = arg;
    for (;;) {
        uint64_t count;
        fiber_sleep(LOOK_NS);
        struct htable_node **nodes = htable_nodes(&service->groups, &count);
        for (uint64_t i = 0; i < count; i++) {
            struct data_group *dg = container_of(nodes[i], struct data_group, node);
            struct group *group;
            if (env_now_ns() < dg->keeping.holds_ns ||
                group_find_serving(service->host, MAP_GROUP_DATA, dg->id, 0, true, &group) < 0)
                continue;
            dg->keeping.holds_ns = env_now_ns() + DAY_NS;
            if (ask_all(service, group) < 0)
                dg->keeping.holds_ns = env_now_ns() + AGAIN_NS;
        }
        mem_free(nodes);
    }
}

void data_holds_start(struct data_service *service)
{
    rpc_register(service->rpc, RPC_HOLD_PUT, serve_put, service);
    rpc_register(service->rpc, RPC_HOLD_GET, serve_get, service);
    rpc_register(service->rpc, RPC_HOLD_DROP, serve_drop, service);
    fiber_spawn("data-holds", holds_fiber, service);
}
