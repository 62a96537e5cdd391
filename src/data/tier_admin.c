/* SPDX-License-Identifier: MIT */
/* `claudefs tier check` and `claudefs warmup`, at the primary of a group (theory in tier.c). */
#include "base/mem.h"
#include "data/tier_internal.h"
#include "env/gather.h"
#include "format/wire_tier.h"

enum { PROBES_MAX = 16 }; /* of one request; they run at once */

static int find_group(struct data_service *service, const struct rpc_request *request)
{
    struct group *group;
    return group_find_serving(service->host, MAP_GROUP_DATA, request->header->group,
                              request->header->epoch, false, &group);
}

/* ---- check ----------------------------------------------------------------------------------- */

struct check {
    struct data_service *service;
    struct wire_tier_check_rep reply;
    struct data_pack packs[PROBES_MAX];
    struct wire_bad_blob bad[PROBES_MAX];
    uint32_t bad_count;
};

static may_yield int find_blobs(struct check *check, uint32_t group, uint64_t first)
{
    const struct data_key from = data_pack_key(group, first),
                          end = data_pack_key(group, UINT64_MAX);
    struct store_iter *iter = data_iter_take(check->service, check->service->store);
    struct data_pack pack = {.group = group};
    struct slice key, value;
    uint32_t rows = 0;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_iter_next(iter, &end, &rows, &key, &value)) == 1) {
        if (data_pack_parse(key, value, &pack.number, &pack.row) < 0 || pack.row.live == 0 ||
            pack.row.blob.kept == 0)
            continue;
        if (check->reply.blobs == PROBES_MAX) {
            check->reply.next = pack.number;
            break;
        }
        check->packs[check->reply.blobs++] = pack;
        check->reply.bytes += pack.row.bytes;
    }
    data_iter_give(check->service, iter);
    return MIN(result, 0);
}

static may_yield int probe(void *context, uint32_t index)
{
    struct check *check = context;
    const struct data_pack *pack = &check->packs[index];
    struct disk_data_pack now;
    int result = blob_probe(check->service, pack);
    if (result != -ERR_CORRUPT_DATA)
        return result;
    result = data_pack_look(check->service, pack->group, pack->number, &now);
    if (result <= 0 || now.live == 0 || now.blob.kept != pack->row.blob.kept)
        return MIN(result, 0); /* it was deleted or replaced meanwhile */
    struct wire_bad_blob *bad = &check->bad[check->bad_count++];
    blob_name(check->service, pack, now.blob.kept, bad->name);
    bad->bucket = now.blob.bucket;
    bad->lost_bytes = data_pack_is_evicted(&now) ? now.live * DATA_BLOCK_BYTES : 0;
    return 0;
}

void tier_serve_check(void *context, struct rpc_request *request)
{
    const struct wire_tier_check_req *body = request->body;
    const struct gather_width width = {"data-probe", PROBES_MAX};
    struct check *check = mem_zalloc(sizeof *check);
    check->service = context;
    int result = find_group(context, request);
    if (result == 0)
        result = find_blobs(check, request->header->group, body->from);
    if (result == 0)
        result = gather_each((uint32_t)check->reply.blobs, width, probe, check);
    if (result == 0)
        result = find_group(context, request); /* else the rows may have been old */
    rpc_reply(request, result, &check->reply,
              slice_of(check->bad, check->bad_count * sizeof check->bad[0]), (struct buf_slice){0});
    mem_free(check);
}

/* ---- warmup ---------------------------------------------------------------------------------- */

/* Make the evicted packs of io's range hot, and add their part of it to *cold_bytes. */
static may_yield int warm_range(struct data_service *service, struct data_io *io,
                                uint64_t *cold_bytes)
{
    int result = data_look_range(service, io);
    for (uint32_t i = 0; result >= 0 && i < io->run_count; i++) {
        const struct store_extent *extent = &io->runs[i].extent;
        struct data_pack pack = {.number = extent->block & ~DATA_PACKED, .group = io->group};
        if (!(extent->block & DATA_PACKED))
            continue;
        result = data_pack_look(service, pack.group, pack.number, &pack.row);
        if (result != 1 || !data_pack_is_evicted(&pack.row) || data_pack_is_lost(&pack.row))
            continue;
        result = tier_may_recall(service, &pack.row);
        if (result == 0)
            tier_heat_add(service->tier, &pack, UINT32_MAX);
        *cold_bytes += extent->blocks * (uint64_t)DATA_BLOCK_BYTES;
    }
    return MIN(result, 0);
}

void tier_serve_warm(void *context, struct rpc_request *request)
{
    struct data_service *service = context;
    const struct wire_tier_warm_req *body = request->body;
    struct wire_tier_warm_rep reply = {0};
    struct data_io *io = data_io_take(service);
    io->group = request->header->group;
    io->file = body->file;
    io->blocks = DATA_IO_MAX / DATA_BLOCK_BYTES;
    const bool valid =
        body->file.volume < DATA_VOLUME_HOLDS && data_position(body->index, 0) < DATA_POSITION_END;
    int result = valid ? find_group(service, request) : -EINVAL;
    for (uint32_t block = 0; block < DATA_OBJECT_BLOCKS && result == 0; block += io->blocks) {
        io->first = data_position(body->index, block);
        result = warm_range(service, io, &reply.cold_bytes);
    }
    data_io_give(service, io);
    struct wire_status_tier status = {0};
    if (reply.cold_bytes > 0)
        blob_status(service->tier, &status);
    rpc_reply(request, result, &reply,
              slice_of(status.error, status.failing ? strlen(status.error) : 0),
              (struct buf_slice){0});
}
