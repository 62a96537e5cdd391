/* SPDX-License-Identifier: MIT */
/* OBJ_WHERE: where an object's blocks are. The answer is for people. Each MiB is told as it was at
 * some moment, and a mover may have taken it elsewhere since. */
#include "base/mem.h"
#include "data/packed.h"
#include "data/tier_internal.h"
#include "format/wire_where.h"

enum { STEP_BLOCKS = DATA_IO_MAX / DATA_BLOCK_BYTES };

struct where {
    struct data_service *service;
    uint32_t group;
    uint32_t count;
    bool full; /* a further run has found no room */
    struct wire_where runs[WHERE_RUNS_MAX];
};

/* -ERR_BUSY: the pack has gone since its blocks were looked up. The client asks again. */
static may_yield int describe_pack(const struct where *where, struct wire_where *run)
{
    struct data_pack pack = {.number = run->pack, .group = where->group};
    const struct disk_data_pack *row = &pack.row;
    const int result = data_pack_look(where->service, pack.group, pack.number, &pack.row);
    if (result != 1)
        return result < 0 ? result : -ERR_BUSY;
    if (data_pack_is_far(row)) {
        run->kind = WHERE_FAR;
        run->far_group = row->far.group;
    } else if (data_pack_is_evicted(row)) {
        run->kind = data_pack_is_lost(row) ? WHERE_LOST : WHERE_BLOB;
    } else {
        run->kind = WHERE_CELLS;
        run->data = row->data;
        run->parity = row->parity;
        memcpy(run->targets, row->targets, sizeof run->targets);
    }
    if (row->blob.kept != 0) {
        run->bucket = row->blob.bucket;
        blob_name(where->service, &pack, row->blob.kept, run->blob);
    }
    return 0;
}

/* first: the extent's place in the object. */
static may_yield int add_extent(struct where *where, uint32_t first, struct store_extent extent)
{
    const uint64_t pack = extent.block & DATA_PACKED ? extent.block & ~DATA_PACKED : 0;
    struct wire_where *last = where->count ? &where->runs[where->count - 1] : NULL;
    if (last && last->pack == pack && last->first + last->blocks == first) {
        last->blocks += extent.blocks;
        return 0;
    }
    where->full = where->count == WHERE_RUNS_MAX;
    if (where->full)
        return 0;
    struct wire_where *run = &where->runs[where->count++];
    *run = (struct wire_where){.first = first, .blocks = extent.blocks, .pack = pack};
    return pack ? describe_pack(where, run) : 0;
}

static may_yield int look(struct where *where, const struct wire_obj_req *body)
{
    struct data_io *io = data_io_take(where->service);
    int result = 0;
    io->group = where->group;
    io->file = body->file;
    io->snapshot = body->cap.snapshot;
    for (uint32_t block = body->offset / DATA_BLOCK_BYTES;
         block < DATA_OBJECT_BLOCKS && result == 0 && !where->full; block += STEP_BLOCKS) {
        io->first = data_position(body->index, block);
        io->blocks = MIN(DATA_OBJECT_BLOCKS - block, (uint32_t)STEP_BLOCKS);
        result = data_look_range(where->service, io);
        for (uint32_t i = 0; result == 0 && i < io->run_count && !where->full; i++)
            result = add_extent(where, block + io->runs[i].first, io->runs[i].extent);
    }
    data_io_give(where->service, io);
    return result;
}

void data_serve_where(struct data_service *service, struct rpc_request *request)
{
    const struct wire_header *header = request->header;
    struct where *where = mem_zalloc(sizeof *where);
    struct group *group;
    where->service = service;
    where->group = header->group;
    int result = group_find_serving(service->host, MAP_GROUP_DATA, header->group, header->epoch,
                                    false, &group);
    if (result == 0)
        result = look(where, request->body);
    if (result == 0) /* it counts only if we were still primary after the rows were read */
        result = group_find_serving(service->host, MAP_GROUP_DATA, header->group, header->epoch,
                                    false, &group);
    const uint32_t bytes = result < 0 ? 0 : where->count * (uint32_t)sizeof where->runs[0];
    const struct wire_obj_rep reply = {.bytes = bytes};
    rpc_reply(request, result, result < 0 ? NULL : &reply, slice_of(where->runs, bytes),
              (struct buf_slice){0});
    mem_free(where);
}
