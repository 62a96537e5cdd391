/* SPDX-License-Identifier: MIT */
/* What every change by the primary has in common: lock, read rows, log, wait (theory in
 * service.c). */
#include "data/data_internal.h"

#include "base/plant.h"
#include "data/tier.h"

int data_change_begin(struct data_service *service, const struct rpc_request *request,
                      uint64_t first, uint64_t end, struct data_change *change)
{
    const struct wire_obj_req *body = request->body;
    uint32_t group_number = request->header->group;
    int result = group_find_serving(service->host, MAP_GROUP_DATA, group_number,
                                    request->header->epoch, true, &change->group);
    if (result < 0)
        return result;
    change->service = service;
    change->dg = data_group_of(service, group_number);
    change->file = (struct file_id){.ino = body->file.ino, .volume = body->file.volume};
    change->came_ns = env_now_ns();
    change->truncated = 0;
    change->ended = 0;
    change->source = (struct snapshot_id){0};
    change->end = 0;
    change->cold = false;
    bool writes = request->header->type == RPC_OBJ_WRITE || request->header->type == RPC_OBJ_COPY;
    change->use = writes ? STORE_GROWS : STORE_FREES;
    change->sender = map_sender_of(request);
    change->sender.changes = true;
    change->sender.volume = body->file.volume;
    change->is_old =
        (body->flags & OBJ_OLD) && change->sender.is_server && !PLANT(DATA_CLONE_YOUNG);
    change->request = (struct disk_data_request){body->session, body->slot, body->slot_seq, 0};
    /* Before anything else that may yield: changes that overlap happen in the order of arrival. */
    data_lock_take(change->dg, &change->lock, body->file.ino, first, end);
    int done = data_replay_look(change, body->flags & OBJ_RETRY);
    if (done == 0 && body->slot == DATA_SERVER_SLOT(body->file.volume) && data_cut_is_later(change))
        done = -ERR_CANCELED;
    result = MIN(done, 0);
    if (done == 0 && change->use == STORE_FREES)
        result = store_reserve(service->store, 2 * DATA_BLOCK_BYTES, STORE_FREES);
    /* What is read from here on is used only in this epoch (D2), and what was found done is true
     * only if the request's epoch is still the present one (R3). */
    if (result == 0)
        result = group_find_serving(service->host, MAP_GROUP_DATA, group_number,
                                    request->header->epoch, true, &change->group);
    if (result == 0 && done == 0 && (body->flags & OBJ_ASK))
        result = -ERR_CANCELED;
    if (result < 0 || done > 0) {
        data_lock_give(change->dg, &change->lock);
        return result < 0 ? result : 1;
    }
    change->epoch = group_epoch(change->group);
    return 0;
}

struct data_change data_change_own(struct data_service *service, struct group *group,
                                   uint32_t epoch)
{
    return (struct data_change){.service = service,
                                .group = group,
                                .dg = data_group_of(service, group_id(group)),
                                .epoch = epoch,
                                .sender = {.is_server = true}};
}

void data_change_end(struct data_change *change)
{
    data_lock_give(change->dg, &change->lock);
}

/* Wait for room in the log, in the epoch that the change began in, and until no snapshot is being
 * taken. Does not yield after its last check. */
static may_yield int await_room(struct data_change *change)
{
    struct snapshot_hold *hold = &data_group_of(change->service, group_id(change->group))->hold;
    int result;
    do {
        snapshot_hold_await(hold, 0); /* it ends by itself */
        result = group_wait_room(change->group);
    } while (result == 0 && snapshot_holds(hold));
    if (result < 0)
        return result;
    struct group *group;
    result = group_find_serving(change->service->host, MAP_GROUP_DATA, group_id(change->group),
                                change->epoch, true, &group);
    assert(result < 0 || group == change->group);
    return result;
}

static uint32_t newest_snapshot(const struct data_change *change)
{
    const struct data_group *dg = data_group_of(change->service, group_id(change->group));
    return change->is_old ? 0 : snapshots_newest(&dg->snapshots, change->file.volume);
}

/* In a record that is appended before anybody else runs (N1 of past.c). */
static void set_newest(const struct data_change *change, uint8_t *payload)
{
    uint32_t newest = newest_snapshot(change);
    memcpy(payload + offsetof(struct disk_data_record, newest), &newest, sizeof newest);
}

#define EXTENT_BYTES_MAX ((uint32_t)DATA_EXTENT_BLOCKS_MAX * DATA_BLOCK_BYTES)

/* Wait for room for the data of a write, here and on all members. If every block has a row, with
 * data or promised, it is never refused: the new data take its place (SP7 in store/space.c). */
static may_yield int await_space(struct data_change *change, uint64_t first, uint64_t end)
{
    struct store *store = change->service->store;
    uint64_t bytes = (end - first) * DATA_BLOCK_BYTES;
    int result = 0;
    if (change->use == STORE_GROWS) {
        if (!change->sender.is_server && data_tier_needs_room(change->service, change->file.volume))
            return -ERR_FLASH_FULL;
        result = store_reserve(store, bytes, STORE_GROWS);
        if (result == 0)
            result = group_wait_space(change->group, true);
    }
    if (result == -ERR_NO_SPACE) {
        int full = data_look_full(change, first, end);
        if (full <= 0)
            return full < 0 ? full : result;
        change->use = STORE_REPLACES;
    }
    return change->use == STORE_REPLACES ? store_reserve(store, bytes, STORE_REPLACES) : result;
}

int data_place_extents(const struct data_change *change, struct buf_slice data,
                       struct store_extent extents[GROUP_EXTENTS_MAX])
{
    struct store *store = change->service->store;
    uint32_t count = 0;
    while (data.bytes > 0) {
        struct buf_slice part = data;
        part.bytes = MIN(data.bytes, EXTENT_BYTES_MAX);
        assert(count < GROUP_EXTENTS_MAX);
        const uint32_t blocks = part.bytes / DATA_BLOCK_BYTES;
        int result = change->cold ? store_extent_write_cold(store, part, blocks, &extents[count])
                                  : store_extent_write(store, part, blocks, &extents[count]);
        if (result < 0) {
            while (count > 0)
                store_extent_drop(store, extents[--count]);
            return result == -ERR_NO_SPACE && change->use == STORE_REPLACES ? -ERR_BUSY : result;
        }
        count++;
        data.offset += part.bytes;
        data.bytes -= part.bytes;
    }
    return (int)count;
}

int data_append_write(struct data_change *change, uint64_t first, struct buf_slice data,
                      const uint32_t *crcs, uint64_t progress)
{
    uint8_t payload[sizeof(struct disk_data_record) + 4 * DATA_WRITE_BLOCKS_MAX];
    uint32_t blocks = data.bytes / DATA_BLOCK_BYTES;
    struct disk_data_record head = {
        .kind = DISK_DATA_WRITE,
        .blocks = blocks,
        .file = change->file,
        .first = first,
        .end = first + blocks,
        .request = change->request,
        .truncated = change->truncated,
    };
    head.request.progress = progress;
    assert(data.bytes % DATA_BLOCK_BYTES == 0);
    assert(blocks > 0 && blocks <= DATA_WRITE_BLOCKS_MAX);
    assert(first >= change->lock.first && head.end <= change->lock.end);
    memcpy(payload, &head, sizeof head);
    memcpy(payload + sizeof head, crcs, 4 * (size_t)blocks);
    struct store_extent extents[GROUP_EXTENTS_MAX];
    uint64_t seq;
    int result;
    do {
        uint32_t newest = newest_snapshot(change);
        result = await_space(change, first, head.end);
        if (result == 0)
            result = await_room(change);
        if (result == 0)
            result = data_place_extents(change, data, extents);
        if (result < 0)
            return result;
        if (change->use == STORE_REPLACES && newest != newest_snapshot(change)) {
            change->use = STORE_GROWS; /* what is replaced may have to stay now */
            result = -ERR_BUSY;
            continue;
        }
        set_newest(change, payload);
        const struct group_append append = {
            .kind = GROUP_RECORD_CONTENT,
            .payload = slice_of(payload, sizeof head + 4 * (size_t)blocks),
            .extents = extents,
            .extent_count = (uint32_t)result,
            .data = data,
            .replaces = change->use != STORE_GROWS,
            .sender = &change->sender,
        };
        result = group_append(change->group, &append, &seq);
        /* Then the extents were for nothing; the store forgets them. */
    } while (result == -ERR_BUSY || result == -ERR_NO_SPACE);
    return result < 0 ? result : group_wait(change->group, seq);
}

may_yield int data_append_plain(struct data_change *change, uint8_t *payload, size_t bytes)
{
    const struct data_group *dg = data_group_of(change->service, group_id(change->group));
    const struct group_append append = {.kind = GROUP_RECORD_CONTENT,
                                        .payload = slice_of(payload, bytes),
                                        .sender = &change->sender};
    uint64_t seq = 0;
    int result;
    do {
        result = await_room(change);
        if (result == 0 && change->source.number != 0 &&
            !snapshots_have(&dg->snapshots, change->source))
            result = -ESTALE;
        if (result == 0 && change->end != 0 && group_end(change->group).seq != change->end)
            result = -ESTALE;
        if (result < 0)
            return result;
        set_newest(change, payload);
        result = group_append(change->group, &append, &seq);
    } while (result == -ERR_BUSY);
    change->seq = seq;
    return result < 0 ? result : group_wait(change->group, seq);
}

int data_append_range(struct data_change *change, enum disk_data_kind kind, uint64_t first,
                      uint64_t end, uint64_t progress)
{
    struct disk_data_record head = {.kind = kind,
                                    .file = change->file,
                                    .first = first,
                                    .end = end,
                                    .request = change->request,
                                    .truncated = change->truncated,
                                    .ended = change->ended};
    head.request.progress = progress;
    assert(first >= change->lock.first && end <= change->lock.end);
    uint8_t payload[sizeof head];
    memcpy(payload, &head, sizeof head);
    return data_append_plain(change, payload, sizeof payload);
}

int data_append_rows(struct data_service *service, uint32_t group, uint32_t epoch,
                     enum disk_data_kind kind, struct slice rows, uint32_t count)
{
    const struct disk_data_record head = {.kind = kind, .blocks = count};
    uint8_t payload[sizeof head + DATA_FORGET_MAX * sizeof(struct disk_data_request)];
    assert(count > 0 && count <= DATA_FORGET_MAX && sizeof head + rows.bytes <= sizeof payload);
    memcpy(payload, &head, sizeof head);
    memcpy(payload + sizeof head, rows.data, rows.bytes);
    struct data_change change = {.service = service, .sender = {.is_server = true}};
    int result = store_reserve(service->store, 0, STORE_FREES);
    if (result == 0)
        result =
            group_find_serving(service->host, MAP_GROUP_DATA, group, epoch, true, &change.group);
    if (result < 0)
        return result;
    change.epoch = group_epoch(change.group);
    return data_append_plain(&change, payload, sizeof head + rows.bytes);
}
