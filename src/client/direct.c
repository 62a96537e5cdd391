/* SPDX-License-Identifier: MIT */
/* Packed data, from the hosts that have them (theory in data/direct.c).
 *
 * The server of the file has answered a read with leads. What they lead to is read at once, from
 * all hosts, and put together. Any failure ends in the server being asked for the bytes (G2). */
#include "client/client_internal.h"

#include <string.h>

#include "format/wire_cell.h"
#include "map/address.h"

#define LEAD_NS (500 * NS_PER_MS) /* then the server makes the bytes from other cells */
enum { LEAD_FIBERS = 4 };

struct direct {
    const struct client_reader *reader;
    uint32_t blocks; /* of the answer */
    struct slice crcs;
    uint32_t lead_count;
    uint32_t run_count;
    struct wire_lead leads[LEADS_MAX];
    struct wire_packed_run runs[PACKED_RUNS_MAX];
    uint32_t at[LEADS_MAX + 1]; /* where the parts are in what was read, and its end */
    struct buf *packed;
};

/* Take the lists out of the tail, and see whether they can be what a server has said. */
static bool parse(struct direct *direct, const struct wire_obj_rep *rep, struct slice tail)
{
    const uint32_t crcs = direct->blocks * sizeof(uint32_t);
    const uint32_t leads = rep->leads * sizeof direct->leads[0];
    if (rep->leads > LEADS_MAX || tail.bytes < crcs + leads ||
        (tail.bytes - crcs - leads) % sizeof direct->runs[0] != 0 ||
        tail.bytes - crcs - leads > sizeof direct->runs)
        return false;
    const uint8_t *bytes = tail.data;
    direct->crcs = slice_of(bytes, crcs);
    direct->lead_count = rep->leads;
    direct->run_count = (uint32_t)((tail.bytes - crcs - leads) / sizeof direct->runs[0]);
    memcpy(direct->leads, bytes + crcs, leads);
    memcpy(direct->runs, bytes + crcs + leads, tail.bytes - crcs - leads);
    for (uint32_t i = 0; i < direct->lead_count; i++) {
        if (direct->leads[i].blocks == 0 ||
            direct->leads[i].blocks > DATA_IO_MAX / DATA_BLOCK_BYTES)
            return false;
        direct->at[i + 1] = direct->at[i] + direct->leads[i].blocks * DATA_BLOCK_BYTES;
    }
    const uint32_t end = direct->at[direct->lead_count];
    for (uint32_t i = 0; i < direct->run_count; i++) {
        const struct wire_packed_run *run = &direct->runs[i];
        const uint64_t length = run->blocks * (uint64_t)DATA_BLOCK_BYTES;
        if (run->blocks > direct->blocks || run->first > direct->blocks - run->blocks ||
            run->at + length > end)
            return false;
    }
    return end <= BUF_SIZE_MAX;
}

static may_yield int read_lead(void *context, uint32_t index)
{
    struct direct *direct = context;
    const struct client_reader *reader = direct->reader;
    const struct wire_lead *lead = &direct->leads[index];
    const struct map_node *node = map_view_node(reader->view, lead->target);
    const struct wire_cell_read_req body = {.session = reader->session, .lead = *lead};
    const uint32_t bytes = direct->at[index + 1] - direct->at[index];
    struct rpc_call call = {
        .type = RPC_CELL_READ, .body = &body, .deadline_ns = env_now_ns() + LEAD_NS};
    struct net_addr addr;
    if (!node)
        return -ESRCH;
    map_node_addr(node, &addr);
    int result = rpc_call(reader->rpc, &addr, &call);
    if (result >= 0 && call.reply->payload_bytes != bytes)
        result = -ERR_CORRUPT_WIRE;
    if (result >= 0 && direct->lead_count == 1)
        direct->packed = buf_get(call.reply->payload);
    else if (result >= 0)
        memcpy(direct->packed->data + direct->at[index], call.reply->payload->data, bytes);
    rpc_call_fini(&call);
    return MIN(result, 0);
}

/* The blocks, in a buffer of their own. */
static int take_runs(const struct direct *direct, uint8_t *out)
{
    uint32_t at = 0;
    for (uint32_t i = 0; i < direct->run_count; i++) {
        const struct wire_packed_run *run = &direct->runs[i];
        if (run->first < at)
            return -ERR_CORRUPT_WIRE;
        memset(out + at * (size_t)DATA_BLOCK_BYTES, 0,
               (run->first - at) * (size_t)DATA_BLOCK_BYTES);
        memcpy(out + run->first * (size_t)DATA_BLOCK_BYTES, direct->packed->data + run->at,
               run->blocks * (size_t)DATA_BLOCK_BYTES);
        at = run->first + run->blocks;
    }
    return at == direct->blocks ? 0 : -ERR_CORRUPT_WIRE;
}

/* Takes over a reference to what was read. */
static int put_together(struct direct *direct, struct buf_slice *ret_payload)
{
    const uint32_t bytes = direct->blocks * DATA_BLOCK_BYTES;
    const struct wire_packed_run *run = direct->runs;
    struct buf_slice payload = {direct->packed, run->at, bytes};
    int result = 0;
    if (direct->run_count != 1 || run->blocks != direct->blocks) {
        payload = (struct buf_slice){buf_new(bytes), 0, bytes};
        result = take_runs(direct, payload.buf->data);
        buf_put(direct->packed);
    }
    if (result == 0 &&
        split_verify(buf_slice_data(&payload), direct->blocks, direct->crcs.data) < direct->blocks)
        result = -ERR_CORRUPT_DATA;
    if (result < 0)
        buf_put(payload.buf);
    else
        *ret_payload = payload;
    direct->reader->stats->direct_bytes += result < 0 ? 0 : bytes;
    return result;
}

int client_read_direct(const struct client_reader *reader, const struct wire_obj_rep *rep,
                       struct slice tail, struct buf_slice *ret_payload)
{
    struct direct direct = {.reader = reader, .blocks = rep->bytes / DATA_BLOCK_BYTES};
    if (rep->bytes % DATA_BLOCK_BYTES != 0 || !parse(&direct, rep, tail))
        return -ERR_CORRUPT_WIRE;
    if (direct.lead_count > 1)
        direct.packed = buf_new(direct.at[direct.lead_count]);
    int result = gather_each(direct.lead_count, (struct gather_width){"client-direct", LEAD_FIBERS},
                             read_lead, &direct);
    if (result == 0)
        return put_together(&direct, ret_payload);
    buf_put(direct.packed);
    return result;
}
