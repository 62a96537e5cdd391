/* SPDX-License-Identifier: MIT */
/* What a server has answered, by type of request. A request costs two looks at the clock and some
 * additions in memory of its own reactor. */
#include "net/rpc_internal.h"

#include "base/mem.h"
#include "format/metric_probe.h"

void rpc_count_start(struct rpc *rpc)
{
    rpc->served = mem_zalloc((RPC_TYPE_MAX + 1) * sizeof *rpc->served);
    list_init(&rpc->watches);
    rpc_register(rpc, RPC_TOP, rpc_top_serve, rpc);
    list_init(&rpc->traces);
    rpc_register_inline(rpc, RPC_TRACE, rpc_trace_serve, rpc);
}

void rpc_count_answer(const struct rpc_request *request, int status, uint32_t sent_bytes)
{
    if (!request->rpc->served)
        return;
    struct rpc_served *served = &request->rpc->served[request->header->type];
    const uint64_t now_ns = env_now_ns();
    const struct metric_event event = {.op = rpc_row(request->header->type)->name,
                                       .duration_ns = now_ns - MIN(request->arrived_ns, now_ns),
                                       .error = MIN(status, 0),
                                       .caller = request->peer_session};
    metric_observe_REQUEST_DURATION(&served->durations, event);
    served->errors += status < 0;
    served->received_bytes += request->header->payload_bytes;
    served->sent_bytes += sent_bytes;
    if (request->rpc->watch_count > 0)
        rpc_top_count(request, event.duration_ns, sent_bytes);
}

void rpc_metrics(const struct rpc *rpc, struct writer *samples)
{
    metric_put(samples, METRIC_REQUESTS_PENDING, rpc->requests_now);
    metric_put(samples, METRIC_CONNECTIONS, rpc->stats.conns);
    metric_put(samples, METRIC_REFUSED, rpc->stats.refused);
    for (uint32_t type = 0; rpc->served && type <= RPC_TYPE_MAX; type++) {
        const struct rpc_served *served = &rpc->served[type];
        const char *op = rpc_row(type)->name;
        if (histogram_count(&served->durations) == 0)
            continue;
        metric_put_histogram(samples, METRIC_REQUEST_DURATION, op, &served->durations);
        metric_put_labeled(samples, METRIC_REQUEST_ERRORS, op, served->errors);
        if (!rpc_row(type)->file_data)
            continue;
        metric_put_labeled(samples, METRIC_REQUEST_RECEIVED, op, served->received_bytes);
        metric_put_labeled(samples, METRIC_REQUEST_SENT, op, served->sent_bytes);
    }
}
