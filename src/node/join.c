/* SPDX-License-Identifier: MIT */
/* Becoming a node of a cluster that runs: ask its leader for an id and a key, then format the
 * device with all a node needs to know. Until it has the key, it is a stranger with an
 * invitation, who knows the cluster by the fingerprint of its authority. Nothing is written
 * before the cluster has answered, except that a file which is to be the disk is made, empty. If
 * the answer is lost, the request is repeated with the same invitation, and in the same session:
 * its secret tells us from others who know the invitation. */
#include <stdio.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "format/wire_map.h"
#include "node/node_internal.h"

#define ASK_TIMEOUT_NS (NS_PER_S)
#define ASK_PAUSE_NS   (100 * NS_PER_MS)

struct join {
    const struct node_join_options *options;
    struct rpc *rpc;
    struct map_view *view;
    struct net_addrs leader;  /* as the last answer names it; count 0: it does not */
    char keys[NODE_KEYS_MAX]; /* the node's, and behind it, */
    const char *authority;    /* the cluster's */
};

static uint64_t ask_deadline_ns(const struct join *join)
{
    return MIN(env_now_ns() + ASK_TIMEOUT_NS, join->options->deadline_ns);
}

/* Is it an answer, or is asking elsewhere or later worth it? */
static bool is_final(int result)
{
    return result == -EACCES || result == -EALREADY || result == -EADDRINUSE || result == -ENOSPC ||
           result == -EINVAL || result == -ERR_WRONG_CLUSTER || result == -EKEYREJECTED ||
           result == -EBUSY || result == -ERR_NO_QUORUM || result == -ERR_WRONG_VERSION ||
           result == -ERR_GIVEN_UP;
}

/* Fetch the map from the leader. */
static may_yield int ask_map(struct join *join, const struct net_addr *addr)
{
    struct wire_map_get_req body = {0};
    struct rpc_call call = {
        .type = RPC_MAP_GET, .body = &body, .deadline_ns = ask_deadline_ns(join)};
    int result = rpc_call(join->rpc, addr, &call);
    if (result >= 0 && call.reply->payload_bytes == 0)
        result = -ERR_CORRUPT_WIRE;
    if (result >= 0)
        result = map_view_new(call.reply->payload->data, call.reply->payload_bytes, &join->view);
    rpc_call_fini(&call);
    return result;
}

/* The two texts of an answer. */
static int take_keys(struct join *join, const struct msg *reply)
{
    const struct buf *buf = reply->payload;
    uint32_t bytes = reply->payload_bytes;
    if (bytes < 2 || bytes > sizeof join->keys || buf->data[bytes - 1] != 0)
        return -ERR_CORRUPT_WIRE;
    memcpy(join->keys, buf->data, bytes);
    size_t key_bytes = strlen(join->keys) + 1;
    if (key_bytes == bytes)
        return -ERR_CORRUPT_WIRE;
    join->authority = join->keys + key_bytes;
    const char *texts[1] = {join->keys};
    return net_use_keys(texts, 1);
}

/* A server that does not lead may say who does. */
static void take_leader(struct join *join, const struct rpc_call *call)
{
    struct wire_node_add_rep reply;
    struct slice tail;
    char text[NET_ADDRS_TEXT_MAX] = "";
    if (!rpc_reply_body(call, &reply, sizeof reply, &tail) || tail.bytes == 0 ||
        tail.bytes >= sizeof text)
        return;
    memcpy(text, tail.data, tail.bytes);
    if (net_addrs_parse(text, &join->leader) < 0)
        join->leader.count = 0;
}

static may_yield int ask_id(struct join *join, const struct net_addr *addr, uint64_t size_bytes,
                            uint32_t *ret_node)
{
    const struct node_join_options *options = join->options;
    struct wire_node_add_req body = {.secret = options->secret,
                                     .replace = options->replace,
                                     .accept_loss = options->accept_loss,
                                     .reactors = (uint16_t)options->reactors};
    body.node.invitation = options->invitation;
    body.node.size_bytes = size_bytes;
    body.node.host = options->host;
    body.node.dense = options->dense;
    map_node_set_addrs(&body.node, &options->addrs);
    (void)snprintf(body.node.name, sizeof body.node.name, "%s", options->name);
    (void)snprintf(body.node.rack, sizeof body.node.rack, "%s", options->rack);
    struct rpc_call call = {
        .type = RPC_NODE_ADD, .body = &body, .deadline_ns = ask_deadline_ns(join)};
    struct wire_node_add_rep reply;
    int result = rpc_call(join->rpc, addr, &call);
    join->leader.count = 0;
    if (result == -ERR_NOT_LEADER)
        take_leader(join, &call);
    if (result == 0 && !rpc_reply_body(&call, &reply, sizeof reply, NULL))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0)
        result = take_keys(join, call.reply);
    if (result == 0)
        *ret_node = reply.node;
    rpc_call_fini(&call);
    return result;
}

/* With the node's key we are a stranger no more, and see the map. */
static may_yield int fetch_map(struct join *join, const struct net_addr *addr, uint32_t node)
{
    int result = -ERR_TIMED_OUT;
    while (env_now_ns() < join->options->deadline_ns) {
        rpc_cut(join->rpc, addr);
        result = ask_map(join, addr);
        const struct map_node *first = result >= 0 ? map_view_node(join->view, node) : NULL;
        if (first)
            return map_view_slices(join->view, first) <= MAP_SLICES_MAX ? 0 : -ERR_CORRUPT_WIRE;
        map_view_put(join->view); /* a map from before */
        join->view = NULL;
        fiber_sleep(ASK_PAUSE_NS);
    }
    return result < 0 ? result : -ERR_TIMED_OUT;
}

static may_yield int register_node(struct join *join, uint64_t size_bytes, uint32_t *ret_node)
{
    const struct node_join_options *options = join->options;
    char stranger[KEY_TEXT_MAX];
    const char *texts[1] = {stranger};
    key_stranger(&options->cluster, options->print, stranger);
    int result = net_use_keys(texts, 1);
    if (result < 0)
        return result;
    for (uint32_t i = 0; env_now_ns() < options->deadline_ns; i++) {
        const struct net_addr *addr = &options->seeds[i % options->seed_count];
        result = ask_id(join, addr, size_bytes, ret_node);
        const struct net_addrs leader =
            join->leader; /* one step only: old news may go in circles */
        for (uint32_t j = 0; j < leader.count && result != 0 && !is_final(result); j++) {
            addr = &leader.at[j];
            result = ask_id(join, addr, size_bytes, ret_node);
        }
        if (result == 0)
            return fetch_map(join, addr, *ret_node);
        if (is_final(result))
            return result;
        if (i % options->seed_count == options->seed_count - 1)
            fiber_sleep(ASK_PAUSE_NS);
    }
    log_debug("node-join", "error=%s why=\"last of many tries\"", error_name(result));
    return -ERR_TIMED_OUT;
}

/* The nodes to start from: members of the map group, then others, and the new ones themselves. */
static uint32_t choose_nodes(const struct map_view *view, uint32_t self, struct map_node *nodes)
{
    const struct map_node *first = map_view_node(view, self);
    const uint32_t own = map_view_slices(view, first);
    uint32_t count = 0;
    for (uint32_t pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; i < view->header->node_count; i++) {
            const struct map_node *node = &view->nodes[i];
            bool voter = node->voter == MAP_VOTER_FULL;
            if (map_node_same_device(node, first) || map_node_is_replaced(node))
                continue;
            if (voter == (pass == 0) && count + own < DISK_NODE_CONFIG_NODES_MAX)
                nodes[count++] = *node;
        }
    }
    for (uint32_t i = 0; i < own; i++)
        nodes[count++] = first[i];
    assert(count <= DISK_NODE_CONFIG_NODES_MAX);
    return count;
}

/* How large is the device, or will the file be? */
static may_yield int disk_bytes(const struct node_join_options *options, uint64_t *ret_bytes)
{
    struct disk *disk;
    int result = disk_open(options->disk_path, options->size_bytes, DISK_CREATE, &disk);
    if (result < 0)
        return result;
    *ret_bytes = disk_info(disk)->size_bytes;
    struct store_identity identity;
    result = disk_cipher_open(disk);
    if (result == 0)
        result = store_identify(disk, &identity);
    disk_close(disk);
    if (result == 0 && !options->force)
        return -EEXIST;
    return result == 0 || result == -ERR_NOT_FORMATTED || options->force ? 0 : result;
}

int node_join(const struct node_join_options *options, uint32_t *ret_node)
{
    uint64_t size_bytes = 0;
    uint32_t id = 0;
    const struct rpc_identity identity = {.cluster = options->cluster,
                                          .secret = env_entropy_u64() | 1};
    assert(options->invitation != 0 && options->seed_count > 0);
    int result = disk_bytes(options, &size_bytes);
    if (result < 0)
        return result;
    struct join *join = mem_zalloc(sizeof *join);
    join->options = options;
    join->rpc = rpc_new(&identity);
    result = register_node(join, size_bytes, &id);
    if (result == 0) {
        struct map_node *nodes = mem_zalloc(DISK_NODE_CONFIG_NODES_MAX * sizeof *nodes);
        const struct node_format_options format = {
            .disk_path = options->disk_path,
            .size_bytes = options->size_bytes,
            .force = options->force,
            .node = id,
            .reactors = map_view_slices(join->view, map_view_node(join->view, id)),
            .header = *join->view->header,
            .nodes = nodes,
            .node_count = choose_nodes(join->view, id, nodes),
            .key = join->keys,
            .authority = join->authority,
            .encrypt = options->encrypt || join->view->header->encrypted_disks,
        };
        result = node_format_device(&format);
        mem_free(nodes);
    }
    if (result == 0)
        *ret_node = id;
    if (result == 0 && options->ret_authority)
        (void)snprintf(options->ret_authority, KEY_TEXT_MAX, "%s", join->authority);
    map_view_put(join->view);
    mem_free(join);
    return result;
}
