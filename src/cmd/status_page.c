/* SPDX-License-Identifier: MIT */
/* The status and HTTP: where the page is, and the status as metrics. */
#include <stdio.h>
#include <string.h>

#include "cmd/join.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "format/metric.h"

const char *status_page_url(const struct wire_status_rep *reply)
{
    return reply->page_port ? report_text("http://127.0.0.1:%u/", reply->page_port) : NULL;
}

static bool is_here(const struct status_target *target)
{
    struct net_addr addr;
    if (net_addr_parse(target->addr, &addr) < 0)
        return false;
    addr.port = 0;
    return join_addr_try(&addr) == 0;
}

void status_page_print(const struct status_view *view)
{
    const struct status_target *far = NULL;
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if (target->reply.page_port == 0)
            continue;
        if (is_here(target)) {
            printf("  page      %s\n", status_page_url(&target->reply));
            return;
        }
        far = far ? far : target;
    }
    if (far)
        printf("  page      %s on %.*s (ssh -L brings it here)\n", status_page_url(&far->reply),
               (int)(strrchr(far->addr, ':') - far->addr), far->addr);
}

/* The port, or an error. */
static may_yield int port_fiber(void *context)
{
    const struct net_addrs *addrs = context;
    const struct wire_status_req request = {0};
    struct status_question question = {.addr = addrs->at[0],
                                       .call = {.type = RPC_STATUS, .body = &request}};
    struct wire_status_rep reply;
    struct slice tail, samples;
    struct rpc *rpc;
    int result = session_rpc(NULL, &rpc);
    if (result < 0)
        return result;
    status_ask_all(rpc, &question, 1);
    result = status_answer(&question, &reply, &tail, &samples) ? (uint16_t)reply.page_port : 0;
    rpc_call_fini(&question.call);
    return result;
}

const char *status_page_of(const char *addresses)
{
    struct net_addrs addrs;
    int port = net_addrs_parse(addresses, &addrs);
    if (port == 0)
        port = session_run("page", port_fiber, &addrs);
    return status_page_url(&(struct wire_status_rep){.page_port = (uint32_t)MAX(port, 0)});
}

void status_metrics(const struct status_view *view, struct writer *samples)
{
    const struct status_protect *protect = &view->protect;
    uint32_t up = 0, leaving = 0;
    metric_put(samples, METRIC_CLUSTER_HEALTH, view->health);
    if (!view->has_map)
        return;
    for (uint32_t i = 0; i < view->node_count; i++) {
        leaving += view->nodes[i].leaving;
        up += !view->nodes[i].leaving && strcmp(view->nodes[i].state, "up") == 0;
    }
    metric_put_labeled(samples, METRIC_CLUSTER_NODES, "up", up);
    metric_put_labeled(samples, METRIC_CLUSTER_NODES, "leaving", leaving);
    metric_put_labeled(samples, METRIC_CLUSTER_NODES, "away", view->node_count - up - leaving);
    metric_put(samples, METRIC_CLUSTER_CLIENTS, view->client_count);
    metric_put_labeled(samples, METRIC_CLUSTER_DATA, "full", protect->full_bytes);
    metric_put_labeled(samples, METRIC_CLUSTER_DATA, "degraded", protect->degraded_bytes);
    metric_put_labeled(samples, METRIC_CLUSTER_DATA, "lost", protect->lost_bytes);
    metric_put_labeled(samples, METRIC_CLUSTER_GROUPS, "full", protect->full_groups);
    metric_put_labeled(samples, METRIC_CLUSTER_GROUPS, "degraded", protect->degraded_groups);
    metric_put_labeled(samples, METRIC_CLUSTER_GROUPS, "lost", protect->lost_groups);
    metric_put(samples, METRIC_CLUSTER_UNREADABLE, view->packs.away_bytes);
    status_site_metrics(view, samples);
}
