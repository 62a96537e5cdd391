/* SPDX-License-Identifier: MIT */
/* Compression, parity and encryption are done where there is time.
 *
 * Problem. These jobs take up to 7 ms of a core for each MiB. A primary that serves programs has
 * better things to do, while other cores of the cluster sleep.
 *
 * Way. A job depends on nothing but its bytes, so anybody can do it.
 *
 *     the primary has time                       it does the work
 *     it is busy, and a stream's client is not   the client compresses (client/data_io.c)
 *     it is busy, and another target is not      that one does the work (JOB)
 *     all are busy                               the primary does
 *
 * The primary offers a job to a random target before it sends anything. So nobody keeps a table of
 * loads, and busy primaries do not all choose the same helper.
 *
 * Parity and encryption cost less than it costs to send their bytes. So the helper gets only the
 * pack's row. It fetches the cells, and it sends the result to the hosts or to the bucket.
 *
 * Invariants.
 * J1. The primary expands what others have compressed, and checks it. The copies are deleted
 *     afterwards, so a wrong frame would lose data.
 * J2. A helper keeps nothing. If it fails or is silent, the primary does the work, and asks nobody
 *     for a while.
 * J3. A helper may be late. Its cells have the bytes that the primary's have (C3 in cell.c). Its
 *     blob has a name that the primary does not use again (B2 in tier.c).
 *
 * Not here. Work that would cost the primary as much to give away as to do (ADR-0034). */
#include "data/job.h"

#include "base/plant.h"
#include "data/packer.h"
#include "data/tier.h"

#define PAUSE_NS (5 * NS_PER_S)
enum {
    WORTH_BYTES = 128 << 10, /* less is done in the time of two requests */
    PAUSE_TIMES = 10,        /* the time that a failed job has wasted */
};

static const uint64_t patience_ns[JOB_KINDS] = {
    [JOB_OFFER] = 200 * NS_PER_MS,
    [JOB_BUNDLE] = 200 * NS_PER_MS,
    [JOB_PARITY] = 5 * NS_PER_S,
    [JOB_BLOB] = 15 * NS_PER_S,
};

static bool is_busy(void)
{
    return env_load_percent() >= BUNDLE_BUSY_PERCENT;
}

bool data_job_is_burden(enum pack_method method)
{
    return method == PACK_ZSTD && is_busy();
}

static may_yield void do_here(struct data_service *service, struct bundle *bundle,
                              struct buf_slice blocks)
{
    while (bundle->shape.method != PACK_RAW && bundle_step(bundle, data_squeezer(service), blocks))
        fiber_yield();
}

/* ---- the helper ------------------------------------------------------------------------------ */

static bool names_pack(const struct data_pack *pack)
{
    const struct wire_cell_req first = {.id = {pack->number, pack->group, 0}, .blocks = 1};
    return cell_names_blocks(&first) && data_pack_is_valid(&pack->row) &&
           !data_pack_is_far(&pack->row);
}

static may_yield int help(struct data_service *service, const struct wire_job_req *body,
                          struct buf_slice blocks, struct bundle *ret_bundle)
{
    const struct data_pack pack = {body->pack, body->group, body->row};
    switch (body->kind) {
    case JOB_OFFER:
        return is_busy() ? -ERR_BUSY : 0;
    case JOB_BUNDLE:
        if (body->method > PACK_ZSTD || blocks.bytes == 0 || blocks.bytes > DATA_IO_MAX ||
            blocks.bytes % DATA_BLOCK_BYTES)
            return -EINVAL;
        bundle_init(ret_bundle, body->method, blocks);
        do_here(service, ret_bundle, blocks);
        return 0;
    case JOB_PARITY:
        return names_pack(&pack) ? data_stripe_help(service, &pack) : -EINVAL;
    case JOB_BLOB:
        return names_pack(&pack) ? data_tier_help(service, &pack) : -EINVAL;
    default:
        return -EINVAL;
    }
}

void data_serve_job(void *context, struct rpc_request *request)
{
    struct bundle bundle = {0};
    int result = help(context, request->body, request->payload, &bundle);
    const struct wire_job_rep reply = {.shape = bundle.shape};
    rpc_reply(request, result, result < 0 ? NULL : &reply, (struct slice){0}, bundle.data);
    bundle_fini(&bundle);
}

/* ---- the primary ----------------------------------------------------------------------------- */

/* J1. The answer replaces the bundle that was begun. */
static int take_answer(struct data_service *service, const struct rpc_call *call,
                       struct bundle *bundle)
{
    struct wire_job_rep reply;
    if (!rpc_reply_body(call, &reply, sizeof reply, NULL))
        return -ERR_CORRUPT_WIRE;
    const struct bundle made = {reply.shape, {call->reply->payload, 0, call->reply->payload_bytes}};
    struct buf *back = bundle_expand(&made, data_squeezer(service), call->payload.bytes);
    const bool right =
        back && (memcmp(back->data, buf_slice_data(&call->payload), back->bytes) == 0 ||
                 PLANT(DATA_JOB_BELIEVED));
    buf_put(back);
    if (!right)
        return -ERR_CORRUPT_DATA;
    bundle_fini(bundle);
    *bundle = made;
    buf_get(bundle->data.buf);
    return 0;
}

/* Has the target done it? blocks and bundle are for JOB_BUNDLE only. */
static may_yield bool ask(struct data_service *service, uint32_t target,
                          const struct wire_job_req *body, struct buf_slice blocks,
                          struct bundle *bundle)
{
    const uint64_t began_ns = env_now_ns();
    struct rpc_call call = {.type = RPC_JOB,
                            .body = body,
                            .payload = blocks,
                            .deadline_ns = began_ns + patience_ns[body->kind]};
    int result = cell_ask_target(service, target, &call);
    if (result >= 0 && bundle)
        result = take_answer(service, &call, bundle);
    rpc_call_fini(&call);
    if (result < 0 && (result != -ERR_BUSY || body->kind != JOB_OFFER)) /* J2 */
        service->helpers_ns = env_now_ns() + MAX(PAUSE_NS, PAUSE_TIMES * (env_now_ns() - began_ns));
    return result >= 0;
}

uint32_t data_job_helper(struct data_service *service, uint32_t bytes)
{
    const struct wire_job_req offer = {.kind = JOB_OFFER};
    const struct map_view *view = map_client_view(service->asker.map);
    if (bytes < WORTH_BYTES || env_now_ns() < service->helpers_ns || !is_busy())
        return 0;
    const uint32_t target = view->nodes[env_entropy_u64() % view->header->node_count].id;
    if (cell_is_here(service, target) || !data_target_is_up(service, target))
        return 0;
    return ask(service, target, &offer, (struct buf_slice){0}, NULL) ? target : 0;
}

bool data_job_give(struct data_service *service, uint32_t helper, enum job_kind kind,
                   const struct data_pack *pack)
{
    const struct wire_job_req body = {
        .kind = (uint16_t)kind, .group = pack->group, .pack = pack->number, .row = pack->row};
    const bool done = ask(service, helper, &body, (struct buf_slice){0}, NULL);
    service->counters.helped_parities += done && kind == JOB_PARITY;
    service->counters.helped_blobs += done && kind == JOB_BLOB;
    return done || PLANT(DATA_JOB_UNDONE);
}

void data_job_bundle(struct data_service *service, enum pack_method method, struct buf_slice blocks,
                     struct bundle *ret_bundle)
{
    const struct wire_job_req body = {.kind = JOB_BUNDLE, .method = (uint16_t)method};
    bundle_init(ret_bundle, method, blocks);
    const uint32_t helper =
        data_job_is_burden(ret_bundle->shape.method) ? data_job_helper(service, blocks.bytes) : 0;
    if (helper && ask(service, helper, &body, blocks, ret_bundle))
        service->counters.helped_bytes += blocks.bytes;
    else
        do_here(service, ret_bundle, blocks);
}
