/* SPDX-License-Identifier: MIT */
#include "map/client_internal.h"

#include "base/errors.h"
#include "base/log.h"

/* MAP_GET on nodes that are not in the map group. They answer from the map that they follow, and
 * say who leads. So a client can use any node as its first address. So can a server that joins.
 * It may not read the map yet, so the refusal of its NODE_ADD says where the leader is. */

#define RELAY_WAIT_MAX_NS (30 * NS_PER_S)

void map_client_serve_get(struct map_client *client, struct rpc_request *request)
{
    const struct wire_map_get_req *body = request->body;
    uint64_t wait_ns = MIN(body->wait_ms * NS_PER_MS, RELAY_WAIT_MAX_NS);
    uint64_t deadline = env_now_ns() + wait_ns;
    if (wait_ns > 0 && map_client_wait_newer(client, body->version, deadline) < 0)
        log_debug("map-relay", "version=%lu why=\"nothing newer\"", body->version);
    const struct map_view *view = client->view;
    struct wire_map_get_rep reply = {
        .version = view ? view->header->version : 0,
        .leader = client->leader_known ? client->leader_node : 0,
        .key = request->caller.key,
    };
    struct buf_slice payload = {0};
    if (reply.version > body->version) {
        payload = (struct buf_slice){.buf = buf_new(view->bytes), .bytes = view->bytes};
        memcpy(payload.buf->data, map_view_bytes(view), view->bytes);
    }
    rpc_reply(request, 0, &reply, slice_of(NULL, 0), payload);
    buf_put(payload.buf);
}

static may_yield void serve_map_get(void *service, struct rpc_request *request)
{
    map_client_serve_get(service, request);
}

void map_client_refer(const struct map_client *client, struct rpc_request *request)
{
    const struct wire_node_add_rep reply = {0};
    const struct map_node *leader = client->view && client->leader_known
                                        ? map_view_node(client->view, client->leader_node)
                                        : NULL;
    char text[NET_ADDRS_TEXT_MAX] = "";
    if (leader) {
        struct net_addrs addrs;
        map_node_addrs(leader, &addrs);
        net_addrs_print(&addrs, text);
    }
    rpc_reply(request, -ERR_NOT_LEADER, &reply, slice_of(text, strlen(text)),
              (struct buf_slice){0});
}

static void serve_node_add(void *service, struct rpc_request *request)
{
    map_client_refer(service, request);
}

void map_client_relay(struct map_client *client)
{
    rpc_register(client->rpc, RPC_MAP_GET, serve_map_get, client);
    rpc_register(client->rpc, RPC_NODE_ADD, serve_node_add, client);
}
