/* SPDX-License-Identifier: MIT */
/* The client tells each primary of metadata that it is a pinner (theory in meta/pins.c).
 *
 * A server has that in memory only. It forgets it if our connection is gone for 10 s, unless it was
 * cut off itself (N7). So does one that has restarted. We may not notice a restart, but its groups
 * have new epochs then.
 *
 * Nobody waits for PINNER, since that would delay each start while a server is down. Instead,
 * requests that can give inodes say the same (N8). A new directory may be of another server. Its
 * name gets no lease until that one has answered PINNER, so the kernel asks before it uses it. */
#include "client/client_internal.h"

#include <string.h>

#include "base/hash.h"
#include "base/mem.h"

enum { LEAVERS = 32 }; /* servers that are told at once */
#define TELL_NS  (10 * NS_PER_S)
#define AGAIN_NS (200 * NS_PER_MS)

struct primary {
    struct client *client;
    uint64_t epochs; /* a hash of those of its groups of metadata; 0: it has none */
    uint64_t told;   /* what that was when it was told; 0: it may not know */
    bool is_telling; /* a fiber is */
};

struct client_pins {
    client_removed_fn removed;
    void *context;
    bool leaves;
    uint64_t leave_ns;                           /* the deadline for that */
    struct primary primaries[MAP_NODES_MAX + 1]; /* by node */
};

void pins_serve_removed(void *context, struct rpc_request *request)
{
    const struct client_pins *pins = ((struct client *)context)->pins;
    if (!pins) { /* an earlier process was the pinner, and our adapter is not ready yet */
        rpc_reply_status(request, -ERR_BUSY);
        return;
    }
    pins->removed(pins->context, request->tail);
    rpc_reply(request, 0, &(struct wire_removed_rep){0}, (struct slice){0}, (struct buf_slice){0});
}

/* False: the map does not have that node. */
static bool addr_of(const struct client *client, uint32_t id, struct net_addr *ret_addr)
{
    const struct map_node *node = map_view_node(map_client_view(client->map), id);
    if (node)
        map_node_addr(node, ret_addr);
    return node != NULL;
}

/* False: another try may help. A server of an older version refuses for good. */
static may_yield bool tell(struct client *client, uint32_t node, uint64_t deadline_ns)
{
    const struct wire_pinner_req req = {.session = client->session, .leaves = client->pins->leaves};
    struct rpc_call call = {.type = RPC_PINNER, .body = &req, .deadline_ns = deadline_ns};
    struct net_addr addr;
    const int result = addr_of(client, node, &addr) ? rpc_call(client->rpc, &addr, &call) : 0;
    rpc_call_fini(&call);
    return result >= 0 || error_retry_class(result) == RETRY_NEVER;
}

static bool is_untold(const struct primary *primary)
{
    return primary->epochs != 0 && primary->told != primary->epochs &&
           !primary->client->pins->leaves;
}

static may_yield void tell_fiber(void *arg)
{
    struct primary *primary = arg;
    struct client *client = primary->client;
    while (is_untold(primary)) {
        primary->told = primary->epochs;
        if (tell(client, (uint32_t)(primary - client->pins->primaries), env_now_ns() + TELL_NS))
            continue;
        primary->told = 0;
        fiber_sleep(AGAIN_NS);
    }
    primary->is_telling = false;
}

void pins_tell_again(struct client *client, const struct net_addr *addr)
{
    const struct map_view *view = map_client_view(client->map);
    if (!client->pins || !view)
        return;
    struct primary *primaries = client->pins->primaries;
    for (uint32_t node = 1; node <= MAP_NODES_MAX; node++)
        primaries[node].epochs = 0;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct map_group *group = &view->groups[i];
        if (group->kind == MAP_GROUP_META && group->primary <= MAP_NODES_MAX)
            primaries[group->primary].epochs += hash_u64((uint64_t)group->id << 32 | group->epoch);
    }
    for (uint32_t node = 1; node <= MAP_NODES_MAX; node++) {
        struct primary *primary = &primaries[node];
        struct net_addr own;
        if (addr && primary->told != 0 && addr_of(client, node, &own) &&
            memcmp(&own, addr, sizeof own) == 0)
            primary->told = 0;
        if (is_untold(primary) && !primary->is_telling) {
            primary->is_telling = true;
            fiber_spawn("client-pinner", tell_fiber, primary);
        }
    }
}

static bool gives_inodes(enum rpc_type type)
{
    switch ((int)type) {
    case RPC_LOOKUP:
    case RPC_GETATTR:
    case RPC_WALK:
    case RPC_READDIR:
    case RPC_CREATE:
    case RPC_TMPFILE:
    case RPC_MKNOD:
    case RPC_MKDIR:
    case RPC_SYMLINK:
    case RPC_DELEGATE:
        return true;
    default:
        return false;
    }
}

uint32_t pins_flag(const struct client *client, enum rpc_type type)
{
    return client->pins && !client->pins->leaves && gives_inodes(type) ? META_PINS : 0;
}

void pins_made_dir(const struct client *client, struct meta_call *meta)
{
    const struct map_view *view = map_client_view(client->map);
    if (!client->pins || !view)
        return;
    const uint32_t node = map_view_of_ino(view, meta->rep.attr.ino)->primary;
    const struct primary *primary = &client->pins->primaries[node <= MAP_NODES_MAX ? node : 0];
    if (node != meta->call.answered_by_node && (primary->told == 0 || primary->is_telling))
        meta->rep.attr.flags &= ~(uint32_t)ATTR_NAME_LEASED;
}

void client_on_removed(struct client *client, client_removed_fn fn, void *context)
{
    if (client->pins)
        return;
    struct client_pins *pins = client->pins = mem_zalloc(sizeof *pins);
    pins->removed = fn;
    pins->context = context;
    for (uint32_t node = 1; node <= MAP_NODES_MAX; node++)
        pins->primaries[node].client = client;
    pins_tell_again(client, NULL);
}

static may_yield int leave_node(void *context, uint32_t node)
{
    struct client *client = context;
    const struct client_pins *pins = client->pins;
    if (pins->primaries[node].told != 0 && env_now_ns() < pins->leave_ns)
        (void)tell(client, node, pins->leave_ns); /* else its next round waits for us */
    return 0;
}

void pins_leave(struct client *client, uint64_t deadline_ns)
{
    if (!client->pins)
        return;
    client->pins->leaves = true;
    client->pins->leave_ns = deadline_ns;
    (void)gather_each(MAP_NODES_MAX + 1, (struct gather_width){"client-leave", LEAVERS}, leave_node,
                      client); /* it has no errors */
}
