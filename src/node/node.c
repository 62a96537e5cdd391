/* SPDX-License-Identifier: MIT */
/* One node of the map (a target: one reactor, one slice of a device), put together.
 *
 * Problem. A node consists of a store, its groups, the two contents that groups can have, a share
 * in the map, and an address. These need each other, and recovery dictates the order in which they
 * start.
 *
 * Picture (start, top to bottom; each needs what stands above it):
 *
 *     disk -> identity -> rpc -> contents (data, meta) -> group host
 *          -> store (recovery hands the log to the host) -> configuration
 *          -> map server (voters) -> map client -> lease -> serving -> listen
 *
 * Invariants.
 * N1. The incarnation is new with every start, so a process does not count as in sync because of
 *     records that an earlier process had only in memory.
 * N2. Nothing is served before the store has recovered and the address is ours.
 * N3. A node that was declared dead does not come back by itself: it is started anew (fenced). A
 *     node whose device failed ends, for a primary that cannot write must not keep its lease.
 * N4. Nodes of one process share only the incarnation and the device's lock (held by the caller).
 *     They end together: if one has to end, the process ends.
 *
 * Crash cases. A node may be killed at any moment: node_hand_over and node_stop only save time.
 *
 * Not here. Which node leads a group (map), and when a replica serves (group). */
#include "node/node_internal.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/cap.h"
#include "env/level.h"
#include "format/wire_map.h"
#include "map/handover.h"
#include "map/unsure.h"
#include "net/level.h"
#include "store/level.h"

#define PROBE_TIMEOUT_NS  (500 * NS_PER_MS)
#define LOSS_LASTS_NS     (3 * NS_PER_S)
#define LOSS_FORGOTTEN_NS (10 * NS_PER_S)
#define FENCE_CHECK_NS    (400 * NS_PER_MS) /* unless a heartbeat wakes the core before */
/* The kernel closes the files of a killed process a moment after its death. */
#define PREDECESSOR_WAIT_NS (5 * NS_PER_S)
#define PREDECESSOR_POLL_NS (20 * NS_PER_MS)
#define LOOK_WAIT_NS        (2 * NS_PER_S)
#define LINK_POLL_NS        (2 * NS_PER_S)
#define LOG_MEMORY_DIVISOR  8 /* of the node's budget: applied records kept for catch-up */
#define STORE_MEMORY_SHARE  2 /* of the node's budget: half for the store */
#define RPC_MEMORY_DIVISOR  4 /* of the node's budget: messages received and sent */

uint32_t node_id(const struct node *node)
{
    return node->config.node;
}

/* ---- failure detection ---------------------------------------------------------------------- */

struct probe {
    struct node *node;
    uint32_t target;
};

/* A connection to a node broke: find out whether its process is gone, and tell the leader if so. */
static may_yield void probe_fiber(void *arg)
{
    struct probe *probe = arg;
    struct node *node = probe->node;
    struct map_view *view = map_client_view(node->map);
    const struct map_node *target = view ? map_view_node(view, probe->target) : NULL;
    if (target && target->state == MAP_NODE_UP) {
        uint64_t incarnation = target->incarnation;
        struct net_addr addr;
        map_node_addr(target, &addr);
        if (rpc_probe(node->rpc, &addr, env_now_ns() + PROBE_TIMEOUT_NS) == -ERR_CONN_REFUSED)
            map_client_suspect(node->map, probe->target, incarnation);
    }
    node->probing[probe->target] = false;
    mem_free(probe);
}

static void peer_lost(void *context, const struct net_addr *addr, uint32_t peer, int error)
{
    struct node *node = context;
    (void)addr;
    (void)error;
    if (node->is_member) /* map/contact.c finds out, and decides */
        return;
    if (peer == 0 || peer > MAP_NODES_MAX || node->probing[peer] || !node->map)
        return;
    node->probing[peer] = true;
    struct probe *probe = mem_alloc(sizeof *probe);
    *probe = (struct probe){node, peer};
    fiber_spawn("node-probe", probe_fiber, probe);
}

static bool has_copy_elsewhere(const struct map_view *view, const struct map_group *group,
                               uint32_t host)
{
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct map_node *node = map_view_node(view, group->members[i].node);
        if (node && node->host != host && group->members[i].state == MAP_MEMBER_IN_SYNC)
            return true;
    }
    return false;
}

/* Can the cluster do without all targets of this server? Then all servers are up, and the others
 * have a majority of the map group and a copy in sync of each group. */
static bool spares_host(const struct map_view *view, uint32_t host)
{
    uint32_t voters = 0, others = 0;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        if (node->state != MAP_NODE_UP && node->intent != MAP_NODE_REMOVE)
            return false;
        voters += node->voter == MAP_VOTER_FULL;
        others += node->voter == MAP_VOTER_FULL && node->state == MAP_NODE_UP && node->host != host;
    }
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        if (!has_copy_elsewhere(view, &view->groups[i], host))
            return false;
    }
    return 2 * others > voters;
}

/* Reads that have met a tree node with no good copy. */
struct losses {
    uint64_t count;
    uint64_t first_ns; /* of those that have come one after the other */
    uint64_t last_ns;
};

/* Such rows fail here for ever, and other servers have them (ADR-0009). So this one stops, but not
 * for a short fault of the device, and not if that would take more away than these rows. */
static bool gives_up(const struct node *node, uint64_t count, struct losses *losses)
{
    const uint64_t now_ns = env_now_ns();
    if (count == losses->count || PLANT(STORE_LOSS_BORNE))
        return false;
    if (losses->count == 0 || now_ns > losses->last_ns + LOSS_FORGOTTEN_NS)
        losses->first_ns = now_ns;
    losses->count = count;
    losses->last_ns = now_ns;
    const struct map_view *view = map_client_view(node->map);
    const struct map_node *self = view ? map_view_node(view, node->config.node) : NULL;
    return now_ns >= losses->first_ns + LOSS_LASTS_NS && self && spares_host(view, self->host);
}

static may_yield void fence_fiber(void *arg)
{
    struct node *node = arg;
    struct store_health health;
    struct losses losses = {0};
    int why = 0;
    while (why == 0) {
        if (node->leaves)
            return;
        store_health(node->store, &health);
        if (health.fenced)
            why = -ERR_FENCED;
        else if (gives_up(node, health.node_losses, &losses))
            why = -ERR_CORRUPT_DISK;
        else if (node->unknown_level)
            why = -ERR_WRONG_VERSION;
        else if (map_lease_removed(node->lease))
            why = -ENOENT;
        else if (map_lease_fenced(node->lease))
            why = -ERR_NO_LEASE;
        else
            (void)waitq_wait(&node->beats, env_now_ns() + FENCE_CHECK_NS); /* look again */
    }
    if (why == -ERR_FENCED || why == -ERR_CORRUPT_DISK)
        log_error("node-fenced",
                  "node=%u disk=%s why=\"%s\" effect=\"this disk's process stops; its groups "
                  "go on with their other members\" fix=\"claudefs device replace %s NEW\"",
                  node->config.node, node->options.disk_path,
                  why == -ERR_FENCED ? "its disk failed" : "a part of its metadata cannot be read",
                  node->options.disk_path);
    else if (why == -ERR_WRONG_VERSION)
        log_error(
            "node-outdated",
            "node=%u why=\"the cluster has been upgraded to format level %u, and this program "
            "knows up to %u\" effect=\"the server stops; its disk is unharmed\" "
            "fix=\"install the version that the other servers run, and start it again\"",
            node->config.node, node->unknown_level, env_level());
    else if (why == -ENOENT)
        log_warn("node-removed",
                 "node=%u disk=%s why=\"the cluster has removed this disk or its server\" "
                 "effect=\"this process stops; "
                 "nothing on its disk is needed\" fix=\"to use it again: claudefs join --force, "
                 "with a new token\"",
                 node->config.node, node->options.disk_path);
    else
        log_warn("node-fenced",
                 "node=%u why=\"was silent for longer than its lease\" effect=\"starts anew and "
                 "catches up\"",
                 node->config.node);
    if (node->options.fenced)
        node->options.fenced(node->options.context, why);
}

/* ---- glue ----------------------------------------------------------------------------------- */

static may_yield int start_map_server(struct node *node)
{
    const struct map_server_options options = {
        .node = node->config.node,
        .header = &node->config.header,
        .nodes = node->nodes,
        .node_count = node->config.node_count,
        .meta_groups = node->config.meta_groups,
        .data_groups = node->config.data_groups,
        .authority = node->authority,
    };
    return map_server_start(node->rpc, node->store, &options, &node->map_server);
}

/* The map group takes us in, or lets us go. */
static may_yield void map_group_changed(struct node *node, const struct map_view *view)
{
    const struct map_node *self = map_view_node(view, node->config.node);
    if (!self)
        return;
    if (self->voter != MAP_VOTER_NONE && !node->map_server) {
        int result = start_map_server(node);
        if (result < 0) {
            log_error("map-server", "node=%u error=%s effect=\"takes no part in the map group\"",
                      node->config.node, error_name(result));
            return;
        }
        map_server_follow(node->map_server, node->map);
    }
    node->is_member = node->map_server && map_server_hear_map(node->map_server, view);
}

static may_yield void map_changed(void *context, struct map_view *view)
{
    struct node *node = context;
    node_gate_review(node);
    group_host_map_changed(node->host, view);
    meta_map_changed(node->meta, view);
    if (node->site)
        site_map_changed(node->site);
    map_group_changed(node, view);
    node_seeds_save(node, view);
}

/* V4 and V5 in map/level.c */
static void level_raised(void *context, uint32_t level)
{
    struct node *node = context;
    if (level > env_level()) {
        node->unknown_level = level;
        return;
    }
    log_info("node-level", "node=%u level=%u", node->config.node, level);
    store_raise_level(node->store, level);
}

static void session_closed(void *context, uint64_t session)
{
    struct node *node = context;
    meta_session_closed(node->meta, session);
}

static uint32_t lease_replicas(void *context, struct map_replica_report *reports, uint32_t max)
{
    struct node *node = context;
    return group_host_reports(node->host, reports, max);
}

static void lease_usage(void *context, struct wire_node_beat_req *beat)
{
    struct node *node = context;
    struct store_space space;
    store_space(node->store, &space);
    beat->free_bytes = group_host_refuses(node->host) ? 0 : space.free_bytes;
    beat->size_bytes = space.size_bytes;
    beat->trash = meta_has_trash(node->meta);
    waitq_wake_all(&node->beats);
}

static may_yield void lease_settle(void *context)
{
    struct node *node = context;
    group_host_settle(node->host);
}
static const struct map_lease_ops lease_ops = {lease_replicas, lease_usage, lease_settle};

/* ---- start ---------------------------------------------------------------------------------- */

static may_yield int load_config(struct node *node)
{
    uint8_t value[STORE_VALUE_MAX];
    int bytes = store_get(node->store, node_config_key(), value, sizeof value);
    if (bytes == -ENOENT)
        return -ERR_NOT_FORMATTED;
    if (bytes < 0)
        return bytes;
    struct reader reader;
    reader_init(&reader, value, (size_t)bytes);
    reader_copy(&reader, &node->config, sizeof node->config);
    if (!reader_ok(&reader) || node->config.version != DISK_NODE_CONFIG_VERSION)
        return -ERR_WRONG_VERSION;
    if (node->config.node == 0 || node->config.node > MAP_NODES_MAX ||
        node->config.node_count == 0 || node->config.node_count > DISK_NODE_CONFIG_NODES_MAX)
        return -ERR_CORRUPT_DISK;
    reader_copy(&reader, node->nodes, node->config.node_count * sizeof node->nodes[0]);
    return reader_ok(&reader) ? 0 : -ERR_CORRUPT_DISK;
}

/* From now on others know who we are. */
static may_yield int use_keys(struct node *node)
{
    int bytes = store_get(node->store, node_keys_key(), node->keys, NODE_KEYS_MAX);
    if (bytes == -ENOENT)
        return -ERR_NOT_FORMATTED;
    if (bytes < 0)
        return bytes;
    node->keys[bytes] = '\0'; /* in any case */
    size_t key_bytes = strlen(node->keys) + 1;
    if (key_bytes >= (size_t)bytes)
        return -ERR_CORRUPT_DISK;
    node->authority = node->keys + key_bytes;
    net_encrypt_data(!node->config.header.readable_data);
    const char *texts[1] = {node->keys};
    return net_use_keys(texts, 1);
}

static const struct map_node *own_entry(const struct node *node)
{
    for (uint32_t i = 0; i < node->config.node_count; i++) {
        if (node->nodes[i].id == node->config.node)
            return &node->nodes[i];
    }
    return NULL;
}

void node_place(const struct node *node, struct node_place *ret_place)
{
    const struct map_node *self = own_entry(node);
    const struct map_view *view = map_client_view(node->map);
    /* Before there is a map, the nodes of the configuration are all that is known. */
    const struct map_node *nodes = view ? view->nodes : node->nodes;
    const uint32_t count = view ? view->header->node_count : node->config.node_count;
    *ret_place = (struct node_place){.cluster = node->identity.cluster, .seed_count = 1};
    memcpy(ret_place->name, self->name, sizeof ret_place->name - 1);
    map_node_addr(self, &ret_place->seeds[0]);
    for (uint32_t i = 0; i < count; i++) {
        if (nodes[i].id == self->id)
            memcpy(ret_place->name, nodes[i].name, sizeof ret_place->name - 1);
        if (nodes[i].voter != MAP_VOTER_FULL)
            continue;
        ret_place->keeps_map |=
            nodes[i].id == self->id || nodes[i].incarnation == node->identity.incarnation;
        if (nodes[i].id != self->id && ret_place->seed_count < NODE_PLACE_SEEDS_MAX)
            map_node_addr(&nodes[i], &ret_place->seeds[ret_place->seed_count++]);
    }
}

int node_disk_open(const char *path, uint32_t flags, struct disk **ret_disk)
{
    const uint64_t end_ns =
        env_now_ns() + (flags & DISK_READ_ONLY ? LOOK_WAIT_NS : PREDECESSOR_WAIT_NS);
    int result;
    while ((result = disk_open(path, 0, flags, ret_disk)) == -EBUSY && env_now_ns() <= end_ns)
        fiber_sleep(PREDECESSOR_POLL_NS);
    return result;
}

int node_device_open(const char *path, uint32_t flags, struct disk **ret_disk,
                     struct store_identity *ret_identity)
{
    struct disk *disk;
    int result = node_disk_open(path, flags, &disk);
    if (result < 0)
        return result;
    result = disk_cipher_open(disk);
    if (result == 0)
        result = store_identify(disk, ret_identity);
    if (result < 0)
        disk_close(disk);
    else
        *ret_disk = disk;
    return result;
}

/* The node's disk, which is what it was said to be. */
static may_yield int open_disk(struct node *node, bool read_only,
                               struct store_identity *ret_identity)
{
    const char *path = node->options.disk_path;
    const struct node_slice *slice = &node->options.slice;
    uint32_t flags = read_only ? DISK_READ_ONLY : 0;
    if (slice->bytes == 0) {
        int result = node_device_open(path, flags, &node->disk, ret_identity);
        if (result < 0)
            return result;
    } else {
        int result =
            disk_open_part(path, slice->index * slice->bytes, slice->bytes, flags, &node->disk);
        if (result == 0)
            result = disk_cipher_open(node->disk);
        if (result == 0)
            result = store_identify(node->disk, ret_identity);
        if (result < 0)
            return result;
    }
    if (ret_identity->slice_bytes == slice->bytes && ret_identity->slice_count == slice->count &&
        ret_identity->slice == slice->index)
        return 0;
    log_error("node-slice",
              "disk=%s slice=%u of=%u why=\"there is slice %u of %u, %llu bytes each\" "
              "effect=\"this disk is not served\" fix=\"put back the disk as it was formatted\"",
              path, slice->index, slice->count, ret_identity->slice, ret_identity->slice_count,
              (unsigned long long)ret_identity->slice_bytes);
    return -ERR_CORRUPT_DISK;
}

static may_yield int open_storage(struct node *node, bool read_only)
{
    struct store_identity identity;
    int result = open_disk(node, read_only, &identity);
    if (result < 0)
        return result;
    uint64_t incarnation = node->options.incarnation;
    node->identity = (struct rpc_identity){
        .cluster = identity.cluster,
        .node = identity.node,
        .incarnation = incarnation ? incarnation : env_entropy_u64() | 1, /* N1 */
    };
    node->rpc = rpc_new(&node->identity);
    const struct rpc_limits limits = {.memory_bytes =
                                          node->options.memory_bytes / RPC_MEMORY_DIVISOR,
                                      .descriptors = node->options.descriptors};
    rpc_set_limits(node->rpc, &limits);
    node->data = data_service_new();
    node->meta = meta_service_new();
    const struct group_host_options host_options = {
        .node = identity.node,
        .store = &node->store,
        .log_memory_bytes = node->options.memory_bytes / LOG_MEMORY_DIVISOR,
        .content = {[MAP_GROUP_META] = &meta_content_ops, [MAP_GROUP_DATA] = &data_content_ops},
        .content_context = {[MAP_GROUP_META] = node->meta, [MAP_GROUP_DATA] = node->data},
    };
    node->host = group_host_new(node->rpc, &host_options);
    const struct store_options store_options = {
        .memory_bytes = node->options.memory_bytes / STORE_MEMORY_SHARE,
        .log_ops = &group_host_log_ops,
        .context = node->host,
        .read_only = read_only,
    };
    result = store_open(node->disk, &store_options, &node->store);
    if (result == 0)
        result = group_host_load(node->host);
    return result == 0 ? load_config(node) : result;
}

static may_yield int join_map(struct node *node, const struct map_node *self)
{
    node->is_member = self->voter == MAP_VOTER_FULL || map_server_is_stored(node->store);
    if (node->is_member) {
        int result = start_map_server(node);
        if (result < 0)
            return result;
    }
    struct net_addr seeds[NODE_SEEDS_MAX];
    uint32_t seed_count = node_seeds_load(node, seeds);
    node->map = map_client_start(node->rpc, seeds, seed_count, map_changed, node);
    if (node->is_member)
        map_server_follow(node->map_server, node->map);
    else
        map_client_relay(node->map);
    node->lease = map_lease_start(node->rpc, node->map, node->config.node, &lease_ops, node);
    group_host_start(node->host, node->map, node->lease);
    return 0;
}

/* A process that was killed a moment ago can hold its address a little longer. */
static may_yield int listen_at(struct node *node, const struct net_addr *addr)
{
    uint64_t end_ns = env_now_ns() + PREDECESSOR_WAIT_NS;
    for (;;) {
        int result = rpc_listen(node->rpc, addr);
        if (result != -EADDRINUSE || env_now_ns() > end_ns)
            return result;
        fiber_sleep(PREDECESSOR_POLL_NS);
    }
}

struct late_listen {
    struct node *node;
    struct net_addr addr;
};

/* The address comes with its link. */
static may_yield void late_listen_fiber(void *arg)
{
    struct late_listen *late = arg;
    while (listen_at(late->node, &late->addr) < 0)
        fiber_sleep(LINK_POLL_NS);
    mem_free(late);
}

/* One address is enough to begin with, since a link may be down. */
static may_yield int listen_at_all(struct node *node, const struct map_node *self)
{
    struct net_addrs addrs;
    struct late_listen late[NET_ADDRS_MAX];
    uint32_t missing = 0;
    map_node_addrs(self, &addrs);
    for (uint32_t i = 0; i < addrs.count; i++) {
        int result = listen_at(node, &addrs.at[i]);
        if (result == -EADDRNOTAVAIL)
            late[missing++] = (struct late_listen){node, addrs.at[i]};
        else if (result < 0)
            return result;
    }
    if (missing == addrs.count)
        return -EADDRNOTAVAIL;
    for (uint32_t i = 0; i < missing; i++) {
        char text[NET_ADDR_TEXT_MAX];
        net_addr_print(&late[i].addr, text);
        log_warn("node-listen",
                 "addr=%s why=\"this machine does not have the address now\" "
                 "effect=\"others reach the server by its other address\"",
                 text);
        fiber_spawn("node-listen", late_listen_fiber,
                    memcpy(mem_alloc(sizeof late[i]), &late[i], sizeof late[i]));
    }
    return 0;
}

static void serve_files(struct node *node)
{
    struct siphash_key secret;
    cap_secret(node->authority, &secret);
    data_service_set_secret(node->data, &secret);
    data_service_set_authority(node->data, node->authority);
    data_service_set_scrub(node->data, node->options.scrub_rate, node->options.scrub_every_ns);
    data_service_set_memory(node->data, node->options.memory_bytes);
    data_service_start(node->data, node->rpc, node->host, node->map);
    data_service_set_namer(node->data, meta_name_inode, node->meta);
    meta_service_set_secret(node->meta, &secret);
    meta_service_start(node->meta, node->rpc, node->host, node->map);
    node->backup =
        backup_start(&(struct backup_options){.rpc = node->rpc,
                                              .map = node->map,
                                              .host = node->host,
                                              .data = node->data,
                                              .authority = node->authority,
                                              .memory_bytes = node->options.memory_bytes});
    node->site = site_start(&(struct site_options){.rpc = node->rpc,
                                                   .map = node->map,
                                                   .lease = node->lease,
                                                   .authority = node->authority,
                                                   .memory_bytes = node->options.memory_bytes,
                                                   .conflict = node->options.conflict,
                                                   .context = node->options.context});
}

static may_yield int start_steps(struct node *node)
{
    int result = open_storage(node, false);
    if (result == 0 && node->options.opened)
        result = node->options.opened();
    if (result < 0)
        return result;
    const struct map_node *self = own_entry(node);
    if (!self || (node->options.slice.bytes > 0 && self->target != node->options.slice.index))
        return -ERR_CORRUPT_DISK;
    if (node->options.host != 0 && self->host != node->options.host) {
        log_error("node-start", "disk=%s why=\"it is the disk of node %u, not of node %u\"",
                  node->options.disk_path, self->host, node->options.host);
        return -EINVAL;
    }
    result = use_keys(node);
    if (result == 0)
        result = node_renewal_start(node);
    if (result == 0 && node->options.accept_map_loss)
        result = map_unsure_accept(node->store);
    if (result < 0)
        return result;
    rpc_hear_level(node->rpc, store_level(node->store));
    rpc_on_level(node->rpc, &(struct rpc_level_hook){level_raised, node});
    node_gate_start(node);
    node_audit_start(node);
    rpc_on_peer_lost(node->rpc, peer_lost, node);
    rpc_on_session_closed(node->rpc, session_closed, node);
    result = join_map(node, self);
    if (result < 0)
        return result;
    serve_files(node);
    node_status_start(node);
    fiber_spawn("node-fence", fence_fiber, node);
    return listen_at_all(node, self); /* last: every handler is in place (N2) */
}

int node_start(const struct node_options *options, struct node **ret_node)
{
    struct node *node = mem_zalloc(sizeof *node);
    node->options = *options;
    if (node->options.memory_bytes == 0)
        node->options.memory_bytes = NODE_MEMORY_DEFAULT;
    node->started_ns = env_now_ns();
    waitq_init(&node->beats);
    int result = start_steps(node);
    if (result < 0) {
        log_error("node-start", "disk=%s error=%s why=\"%s\" effect=\"this disk is not served\"",
                  options->disk_path, error_name(result), error_text(result));
        return result; /* the process ends: nothing is unwound */
    }
    log_info("node-start", "node=%u disk=%s", node->config.node, options->disk_path);
    *ret_node = node;
    return 0;
}

int node_look(const struct node_options *options, struct node **ret_node)
{
    struct node *node = mem_zalloc(sizeof *node);
    assert(options->memory_bytes >= NODE_MEMORY_MIN);
    node->options = *options;
    int result = open_storage(node, true);
    if (result == 0)
        *ret_node = node;
    return result; /* the process ends: nothing is unwound */
}

void node_hand_over(struct node *node)
{
    const struct map_view *view = map_client_view(node->map);
    if (!view || view->hosts_up < 2)
        return;
    if (node->map_server)
        map_server_hand_over(node->map_server);
    node->leaves = true; /* the map will call it dead, and that is no reason to start anew */
    map_lease_give_up(node->lease);
}

int node_stop(struct node *node)
{
    node_audit_flush(node);
    if (node->rpc) /* requests and scans may still read the store, until the reactor ends */
        return store_stop(node->store);
    return store_close(node->store);
}
