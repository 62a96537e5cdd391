/* SPDX-License-Identifier: MIT */
/* Clients read packed data from the hosts that have them.
 *
 * Problem. A client knows which group has a file's data. The data are in a cell on another host
 * when they are packed. If the group's primary asks for them and passes them on, each byte goes
 * through the network twice, and is encrypted and decrypted twice.
 *
 * Way. The primary looks its rows up, and answers with what they say: which parts of which cells,
 * which blocks are in them, and the blocks' checksums. The client reads the parts.
 *
 *     client --OBJ_READ, OBJ_DIRECT--> primary: rows --> leads, runs, checksums
 *     client --CELL_READ, by a lead--> the host of the cell --> bytes
 *
 * Invariants.
 * G1. Shared blocks never change. So the bytes to which a lead leads are what the file had when the
 *     primary looked, or there are none any more.
 * G2. Who fails asks again without OBJ_DIRECT, and the primary reads. It knows of lost cells, makes
 *     their bytes from others, and has them made anew.
 * G3. A host gives a client what the primary has signed for his session. So he reads what he may
 *     read, and nothing else that is in the pack. Compressed frames begin anywhere in a block, and
 *     may have blocks that are not his any more: the primary reads them for him.
 *
 * Limits. A lead is good for as long as the session and its key. */
#include "data/direct.h"

#include "base/plant.h"
#include "format/disk_pack.h"

/* False: the client had better ask us. */
static bool lead_to_cells(const struct data_service *service, const struct data_pack *pack,
                          const struct data_span *span, const struct cap_holder *holder,
                          struct data_leads *leads)
{
    const uint32_t cell_bytes = data_pack_cell_bytes(&pack->row);
    if (span->to > pack->row.data * cell_bytes)
        return false; /* data_read says what is wrong */
    for (uint32_t from = span->from, count; from < span->to; from += count) {
        count = MIN(span->to - from, cell_bytes - from % cell_bytes);
        const uint32_t cell = from / cell_bytes, target = pack->row.targets[cell];
        if (leads->count == LEADS_MAX || !data_target_is_up(service, target))
            return false;
        struct wire_lead *lead = &leads->all[leads->count++];
        *lead = (struct wire_lead){.cell = {pack->number, pack->group, cell},
                                   .target = target,
                                   .first = from % cell_bytes / DATA_BLOCK_BYTES,
                                   .blocks = count / DATA_BLOCK_BYTES};
        lead->mac = cap_lead(&service->secret, holder, lead);
        leads->bytes += count;
        leads->far_bytes += cell_is_here(service, target) ? 0 : count;
    }
    return true;
}

static may_yield bool lead_to_span(struct data_service *service, const struct data_io *io,
                                   const struct data_span *span, const struct cap_holder *holder,
                                   struct data_leads *leads)
{
    struct data_pack pack = {io->runs[span->first].extent.block & ~DATA_PACKED, io->group, {0}};
    const uint32_t begin = leads->bytes;
    if (data_pack_look(service, io->group, pack.number, &pack.row) != 1 ||
        data_pack_cells(&pack.row) == 0 || /* another group or a bucket has the bytes */
        !lead_to_cells(service, &pack, span, holder, leads))
        return false;
    for (uint32_t i = 0; i < span->count; i++) {
        const struct data_run *run = &io->runs[span->first + i];
        const struct disk_data_packed *packed = &run->packed;
        const bool plain =
            packed->method == PACK_RAW && packed->offset % DATA_BLOCK_BYTES == 0; /* G3 */
        if (leads->run_count == PACKED_RUNS_MAX || !plain)
            return false;
        leads->runs[leads->run_count++] = (struct wire_packed_run){
            .first = run->first,
            .blocks = run->extent.blocks,
            .at = begin + packed->offset - span->from,
        };
    }
    return true;
}

/* What is in no run reads as zeroes. */
static void set_hole_crcs(const struct data_service *service, struct data_io *io)
{
    uint32_t at = 0;
    for (uint32_t r = 0; r < io->run_count; r++) {
        for (; at < io->runs[r].first; at++)
            io->crcs[at] = service->zero_crc;
        at += io->runs[r].extent.blocks;
    }
}

static may_yield bool find_leads(struct data_service *service, struct data_io *io,
                                 const struct cap_holder *holder, struct data_leads *leads)
{
    for (uint32_t i = 0; i < io->run_count;) {
        if (!(io->runs[i].extent.block & DATA_PACKED))
            return false;
        const struct data_span span = data_span_at(io, i);
        if (!lead_to_span(service, io, &span, holder, leads))
            return false;
        i += span.count;
    }
    return leads->far_bytes > 0;
}

int data_lead(struct data_service *service, struct data_io *io, const struct cap_holder *holder,
              struct data_leads *leads)
{
    int result = service->packs ? data_look_range(service, io) : 0;
    if (result < 0 || !service->packs || !find_leads(service, io, holder, leads)) {
        leads->count = 0;
        io->looked = service->packs && result == 0; /* data_read goes on with that */
        return result;
    }
    set_hole_crcs(service, io);
    return 0;
}

void data_lead_reply(struct rpc_request *request, const struct data_io *io,
                     const struct data_leads *leads)
{
    uint8_t tail[sizeof io->crcs + sizeof leads->all + sizeof leads->runs];
    const uint32_t blocks = data_io_used(io);
    const struct wire_obj_read_rep reply = {
        .obj = {.bytes = blocks * DATA_BLOCK_BYTES, .leads = leads->count}};
    const size_t crcs = blocks * sizeof io->crcs[0], all = leads->count * sizeof leads->all[0];
    const size_t runs = leads->run_count * sizeof leads->runs[0];
    memcpy(tail, io->crcs, crcs);
    memcpy(tail + crcs, leads->all, all);
    memcpy(tail + crcs + all, leads->runs, runs);
    rpc_reply(request, 0, &reply, slice_of(tail, crcs + all + runs), (struct buf_slice){0});
}

/* ---- hosts ----------------------------------------------------------------------------------- */

void data_serve_cell_read(void *context, struct rpc_request *request)
{
    struct data_service *service = context;
    const struct wire_cell_read_req *body = request->body;
    const struct wire_lead *lead = &body->lead;
    const struct map_sender sender = map_sender_of(request);
    const struct cap_holder holder = {body->session, request->caller.key};
    if (lead->mac != cap_lead(&service->secret, &holder, lead) && !PLANT(DATA_LEAD_UNSEEN)) {
        rpc_refuse(request, -EACCES); /* G3 */
        return;
    }
    const struct wire_cell_req cell = {
        .id = lead->cell, .first = lead->first, .blocks = lead->blocks};
    int result = group_admit(service->host, &sender);
    if (result < 0)
        rpc_reply_status(request, result);
    else
        cell_serve_read(service, request, &cell);
}
