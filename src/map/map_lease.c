/* SPDX-License-Identifier: MIT */
#include "map/client_internal.h"

#include "base/crc32c.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "map/clock.h"
#include "map/handover.h"
#include "map/touch.h"

/* The lease: a node's right to serve.
 *
 * Problem. A node that is cut off must stop serving before another one starts in its place.
 *
 * The node sends heartbeats. Once the leader has acknowledged one, the node may act until LEASE
 * after it *sent* that beat, by its own monotonic clock. The leader declares the node dead no
 * earlier than LEASE + MARGIN after the last beat *arrived*. A beat arrives after it was sent, so
 * the node stops first, as long as the rates of both clocks differ by less than the margin (13 %).
 *
 *  L1 The lease is valid only until sent + LEASE of an acknowledged beat.
 *  L2 It is valid only while the map that we act by names this very incarnation as up. Before that,
 *     the map speaks of an earlier process, whose memory we do not have.
 *  L3 Once the process is fenced, the lease is never valid again.
 *  L4 Neither is a lease that was given up. So the leader need not wait for its end (C2).
 *
 * The incarnation is that of the rpc identity. Every process must have a new one. */

#define RETRY_NS         (50 * NS_PER_MS)
#define SOON_NS          (20 * NS_PER_MS)
#define REFUSED_RETRY_NS (5 * NS_PER_S)
#define GIVE_UP_NS       NS_PER_S
#define ROOM_NS          (3 * NS_PER_S) /* between two questions for the room of all */
#define GAP_NS           (2 * MAP_BEAT_INTERVAL_NS)

struct map_lease {
    struct rpc *rpc;
    struct map_client *client;
    uint32_t node;
    const struct map_lease_ops *ops;
    void *context;
    uint64_t valid_until_ns;
    uint64_t regained_ns; /* after it had run out; 0: it never has */
    bool held;            /* it has been valid before */
    bool fenced;
    bool removed;
    bool given_up;
    bool want_reports;                /* the leader lacks ours */
    uint64_t settled_version;         /* F3 in fence.c */
    uint32_t room;                    /* enum map_room */
    bool hurry;                       /* somebody waits to hear of it */
    uint64_t told_ns;                 /* when it was told the next, which are by node: */
    uint16_t free[MAP_NODES_MAX + 1]; /* parts of devices, in MAP_ROOM_WHOLE */
    struct cluster_clock clock;
};

bool map_lease_fenced(const struct map_lease *lease)
{
    return lease->fenced;
}

bool map_lease_removed(const struct map_lease *lease)
{
    return lease->removed;
}

uint64_t map_lease_until_ns(const struct map_lease *lease)
{
    return lease->valid_until_ns;
}

/* L2 */
static bool is_named_up(const struct map_lease *lease)
{
    const struct map_view *view = map_client_view(lease->client);
    const struct map_node *node = view ? map_view_node(view, lease->node) : NULL;
    return node && node->state == MAP_NODE_UP &&
           node->incarnation == rpc_identity(lease->rpc)->incarnation;
}

bool map_lease_valid_at(const struct map_lease *lease, uint64_t now_ns)
{
    bool over = now_ns >= lease->valid_until_ns && !PLANT(MAP_LEASE_FOREVER);
    if (lease->fenced || lease->removed || lease->given_up || over) /* L1, L3, L4 */
        return false;
    return is_named_up(lease);
}

bool map_lease_valid(const struct map_lease *lease)
{
    return map_lease_valid_at(lease, env_now_ns());
}

uint64_t map_lease_wall_ns(const struct map_lease *lease)
{
    return cluster_clock_wall_ns(&lease->clock);
}

int64_t map_lease_clock_ahead_ns(const struct map_lease *lease)
{
    return cluster_clock_ahead_ns(&lease->clock);
}

uint64_t map_lease_regained_ns(const struct map_lease *lease)
{
    return lease->regained_ns;
}

uint64_t map_client_in_touch_ns(const struct map_client *client)
{
    const bool gap = client->beat_ns != 0 && env_now_ns() > client->beat_ns + GAP_NS;
    return gap ? UINT64_MAX : client->in_touch_ns;
}

uint32_t map_lease_room(const struct map_lease *lease)
{
    return lease->room;
}

uint64_t map_lease_free_bytes(const struct map_lease *lease, const struct map_node *node)
{
    const uint32_t part = lease->free[node->id];
    return part == MAP_ROOM_WHOLE ? node->size_bytes : node->size_bytes / MAP_ROOM_WHOLE * part;
}

static void take_free(struct map_lease *lease, struct slice parts)
{
    if (parts.bytes == 0 || parts.bytes > MAP_NODES_MAX * sizeof lease->free[0])
        return;
    memcpy(lease->free + 1, parts.data, parts.bytes);
    lease->told_ns = env_now_ns();
}

static void take_reply(struct map_lease *lease, uint64_t sent_ns,
                       const struct wire_node_beat_rep *reply)
{
    if (reply->fenced) {
        if (!lease->given_up)
            log_warn("lease-fenced", "node=%u", lease->node);
        lease->fenced = true;
        return;
    }
    cluster_clock_note(&lease->clock, reply, sent_ns);
    uint64_t lease_ns = MIN(reply->lease_ms * NS_PER_MS, MAP_LEASE_NS);
    uint64_t until_ns = MAX(lease->valid_until_ns, sent_ns + lease_ns), now_ns = env_now_ns();
    if (until_ns > now_ns) {
        if (lease->held && lease->valid_until_ns <= now_ns)
            lease->regained_ns = now_ns;
        lease->held = true;
    }
    lease->valid_until_ns = until_ns;
    lease->client->in_touch_ns = MIN(map_client_in_touch_ns(lease->client), now_ns);
    lease->client->beat_ns = now_ns;
    lease->want_reports = reply->want_reports;
    lease->room = reply->room;
    const struct map_view *view = map_client_view(lease->client);
    if (!view || view->header->version < reply->map_version)
        map_client_poke(lease->client);
}

/* The reports of all replicas on this node, as the payload of a heartbeat. */
static struct buf_slice reports_of(struct map_lease *lease, struct wire_node_beat_req *body)
{
    struct map_replica_report *reports;
    struct buf *buf = buf_new(MAP_GROUPS_MAX * sizeof *reports);
    reports = (struct map_replica_report *)(void *)buf->data;
    body->report_count = lease->ops->replicas(lease->context, reports, MAP_GROUPS_MAX);
    assert(body->report_count <= MAP_GROUPS_MAX);
    uint32_t bytes = body->report_count * (uint32_t)sizeof *reports;
    body->reports_crc = crc32c(0, reports, bytes);
    return (struct buf_slice){.buf = buf, .bytes = bytes};
}

/* One heartbeat. Returns when the next is due. */
static may_yield uint64_t beat(struct map_lease *lease, const struct net_addr *leader)
{
    const struct rpc_identity *identity = rpc_identity(lease->rpc);
    struct wire_node_beat_req body = {
        .node = lease->node,
        .with_reports = lease->want_reports,
        .asks_room = lease->told_ns == 0 || env_now_ns() >= lease->told_ns + ROOM_NS,
        .incarnation = identity->incarnation,
        .map_version = map_client_acting_version(lease->client),
        .pid = env_pid(),
        .wall_ns = env_wall_ns(),
        .settled_version = lease->settled_version,
        .leaves = lease->given_up,
    };
    struct buf_slice reports = {0};
    lease->ops->usage(lease->context, &body);
    if (lease->want_reports)
        reports = reports_of(lease, &body);
    uint64_t sent = env_now_ns();
    struct rpc_call call = {
        .type = RPC_NODE_BEAT,
        .body = &body,
        .payload = reports,
        .deadline_ns = sent + MAP_BEAT_TIMEOUT_NS,
    };
    int result = rpc_call(lease->rpc, leader, &call);
    struct wire_node_beat_rep reply;
    struct slice free = {0};
    bool answered = rpc_reply_body(&call, &reply, sizeof reply, &free);
    if (answered)
        take_free(lease, free);
    rpc_call_fini(&call);
    buf_put(reports.buf);
    if (result == -ENOENT) {
        log_warn("lease-removed", "node=%u why=\"the cluster has no such target any more\"",
                 lease->node);
        lease->removed = true;
        return env_now_ns();
    }
    if (result == -EINVAL) {
        log_error("lease-refused", "node=%u error=%s why=\"the map leader finds it malformed\"",
                  lease->node, error_name(result));
        return env_now_ns() + REFUSED_RETRY_NS;
    }
    if (result < 0 || !answered) {
        if (result != -ERR_BUSY)
            map_client_leader_failed(lease->client, leader);
        return env_now_ns() + RETRY_NS;
    }
    take_reply(lease, sent, &reply);
    bool settled = reply.lease_ms > 0 && !reply.want_reports;
    return settled ? sent + MAP_BEAT_INTERVAL_NS : env_now_ns() + SOON_NS;
}

static may_yield void lease_fiber(void *arg)
{
    struct map_lease *lease = arg;
    while (!lease->fenced && !lease->removed) {
        struct net_addr leader;
        uint64_t next = env_now_ns() + 2 * RETRY_NS;
        lease->hurry = false;
        if (map_client_leader(lease->client, &leader))
            next = beat(lease, &leader);
        if (!lease->hurry && env_now_ns() < next)
            map_client_wait_leader(lease->client, next); /* a new leader hears of us at once */
    }
}

/* Of all that the leader awaits by server_reply_settled. A collision costs it one beat's time. */
static uint32_t settings_sum(const struct map_view *view)
{
    return crc32c(crc32c(0, &view->site->settings, sizeof view->site->settings), view->volumes,
                  view->header->volume_count * sizeof view->volumes[0]);
}

static may_yield void settle_fiber(void *arg)
{
    struct map_lease *lease = arg;
    uint32_t sum = 0;
    for (;;) {
        if (map_client_wait_newer(lease->client, lease->settled_version, 0) < 0)
            continue; /* no deadline: this is not how it ends */
        const struct map_view *view = map_client_view(lease->client);
        uint64_t version = view->header->version;
        bool fences =
            map_view_fenced_since(view, lease->settled_version) || map_view_retains_any(view);
        const uint32_t sum_before = sum;
        sum = settings_sum(view);
        const bool is_awaited = fences || sum != sum_before;
        if (fences && !PLANT(MAP_FENCE_UNSETTLED))
            lease->ops->settle(lease->context);
        lease->settled_version = version;
        lease->hurry |= is_awaited;
        if (is_awaited)
            map_client_news_for_leader(lease->client);
    }
}

void map_lease_give_up(struct map_lease *lease)
{
    const uint64_t deadline_ns = env_now_ns() + GIVE_UP_NS;
    int result = 0;
    lease->given_up = true;
    lease->hurry = true;
    map_client_news_for_leader(lease->client);
    while (result >= 0 && is_named_up(lease))
        result = map_client_wait_newer(
            lease->client, map_client_view(lease->client)->header->version, deadline_ns);
}

struct map_lease *map_lease_start(struct rpc *rpc, struct map_client *client, uint32_t node,
                                  const struct map_lease_ops *ops, void *context)
{
    assert(rpc_identity(rpc)->incarnation != 0 && node != 0);
    struct map_lease *lease = mem_zalloc(sizeof *lease);
    *lease = (struct map_lease){.rpc = rpc,
                                .client = client,
                                .node = node,
                                .ops = ops,
                                .context = context,
                                .want_reports = true};
    memset(lease->free, UINT8_MAX, sizeof lease->free); /* MAP_ROOM_WHOLE */
    fiber_spawn_urgent("map-lease", lease_fiber, lease);
    fiber_spawn("map-settle", settle_fiber, lease);
    return lease;
}
