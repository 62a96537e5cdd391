/* SPDX-License-Identifier: MIT */
/* STATUS: what this node knows of itself. The asker combines the answers of all nodes. */
#include "base/crc32c.h"
#include "base/mem.h"
#include "format/metric.h"
#include "format/wire_map.h"
#include "format/wire_status.h"
#include "group/job.h"
#include "node/node_internal.h"

enum { STATUS_CLIENTS_MAX = 64 };

/* The samples follow the last client that there is. */
struct status_tail {
    struct wire_status_file files[STATUS_FILES_MAX];
    struct wire_status_tier tier;
    struct wire_status_client clients[STATUS_CLIENTS_MAX];
};
enum { STATUS_TAIL_MAX = sizeof(struct status_tail) + METRIC_SAMPLES_BYTES_MAX };
static_assert(STATUS_TAIL_MAX + WIRE_FIXED_MAX <= WIRE_BODY_MAX, "the reply fits a message");

static void status_numbers(struct node *node, struct wire_status_rep *reply)
{
    struct store_space space;
    struct store_health health;
    struct data_counters data;
    struct rpc_stats rpc;
    store_space(node->store, &space);
    store_health(node->store, &health);
    data_service_counters(node->data, &data);
    rpc_stats(node->rpc, &rpc);
    struct data_packs packs;
    data_service_packs(node->data, &packs);
    const struct data_away *away = data_service_away(node->data);
    uint64_t scrub_done, scrub_total;
    store_scrub_progress(node->store, &scrub_done, &scrub_total);
    struct map_view *view = map_client_view(node->map);
    uint64_t repairs = health.node_repairs + health.super_repairs + health.journal_repairs;
    struct wire_fabric_status fabric;
    rpc_fabric_status(node->rpc, &fabric);
    *reply = (struct wire_status_rep){
        .map_version = view ? view->header->version : 0,
        .incarnation = node->identity.incarnation,
        .used_bytes = space.used_bytes,
        .size_bytes = space.size_bytes,
        .free_bytes = group_free_bytes(node->store),
        .memory_bytes = mem_heap_bytes(NULL),
        .uptime_ms = (env_now_ns() - node->started_ns) / NS_PER_MS,
        .node = node->config.node,
        .pid = env_pid(),
        .page_port = node->page_port,
        .encrypted = disk_info(node->disk)->encrypted,
        .clock_ahead_ms = map_lease_clock_ahead_ns(node->lease) / (int64_t)NS_PER_MS,
        .wall_ns = env_wall_ns(),
        .lease_valid = map_lease_valid(node->lease),
        .is_leader = node->map_server && map_server_is_leader(node->map_server),
        .data_errors = data.checksum_errors,
        .data_repairs = data.repairs,
        .data_losses = data.losses,
        .node_errors = repairs + health.node_losses,
        .node_repairs = repairs,
        .fabric = fabric,
        .wire_refused = rpc.refused,
        .scrub_done_bytes = scrub_done,
        .scrub_total_bytes = scrub_total,
        .scrub_rate = node->options.scrub_rate,
        .scrub_found = data.scrub_found,
        .scrubs = data.scrubs,
        .packs = packs.packs,
        .packed_bytes = packs.packed_bytes,
        .cell_bytes = packs.cell_bytes,
        .far_bytes = packs.far_bytes,
        .cells_missing = packs.missing,
        .packs_uncounted = packs.uncounted,
        .pack_left_bytes = packs.pack_left_bytes,
        .pack_rate = packs.pack_rate,
        .mend_left_bytes = packs.mend_left_bytes,
        .mend_rate = packs.mend_rate,
        .cells_homeless = packs.homeless,
        .hosts_needed = packs.hosts_needed,
        .packs_away = away->packs,
        .away_bytes = away->bytes,
        .cells_left = data_service_cells_left(node->data),
        .file_count = away->file_count,
        .written_data = health.data_bytes - MIN(health.cleaned_bytes, health.data_bytes),
        .written_moved = health.cleaned_bytes,
        .written_meta = health.journal_bytes + health.node_bytes,
    };
    if (node->options.release)
        strncpy(reply->release, node->options.release, sizeof reply->release - 1);
    for (uint32_t kind = 0; kind < MAP_JOBS; kind++)
        reply->job_bytes[kind] = group_job_done_bytes(node->host, kind);
}

/* A key for mounting may be that of one user, or of one volume. Its owner learns no path of a file
 * or of a mount, and no text that a bucket has sent. */
static void withhold_names(struct wire_status_rep *reply, struct status_tail *tail)
{
    reply->file_count = 0;
    memset(tail->files, 0, sizeof tail->files);
    if (tail->tier.error[0]) /* strncpy fills the rest with zeroes */
        strncpy(tail->tier.error, "a bucket has failed: an admin's claudefs status says why",
                sizeof tail->tier.error);
    for (uint32_t i = 0; i < reply->client_count; i++) {
        char *name = tail->clients[i].name;
        const size_t host_bytes = strcspn(name, ":"); /* HOST:PATH */
        memset(name + host_bytes, 0, sizeof tail->clients[i].name - host_bytes);
    }
}

static void serve_status(void *service, struct rpc_request *request)
{
    struct node *node = service;
    const struct wire_status_req *asked = request->body;
    struct wire_status_rep reply;
    status_numbers(node, &reply);
    struct wire_status_group *groups;
    struct buf_slice payload = {.buf = buf_new(MAP_GROUPS_MAX * sizeof *groups)};
    groups = (struct wire_status_group *)(void *)payload.buf->data;
    reply.group_count = group_host_status(node->host, groups, MAP_GROUPS_MAX);
    payload.bytes = reply.group_count * (uint32_t)sizeof *groups;
    reply.groups_crc = crc32c(0, groups, payload.bytes);
    struct status_tail *tail = mem_alloc(STATUS_TAIL_MAX);
    memcpy(tail->files, data_service_away(node->data)->files, sizeof tail->files);
    data_service_tier(node->data, &tail->tier);
    backup_status(node->backup, &tail->tier);
    if (node->map_server)
        reply.client_count =
            map_server_clients(node->map_server, tail->clients, STATUS_CLIENTS_MAX);
    if (request->caller.role == KEY_MOUNT)
        withhold_names(&reply, tail);
    const size_t tail_bytes =
        offsetof(struct status_tail, clients) + reply.client_count * sizeof tail->clients[0];
    struct writer samples;
    writer_init(&samples, (uint8_t *)tail + tail_bytes, METRIC_SAMPLES_BYTES_MAX);
    if (asked->samples)
        node_metrics(node, &reply, &tail->tier, &samples);
    reply.sample_bytes = (uint32_t)writer_bytes(&samples);
    rpc_reply(request, 0, &reply, slice_of(tail, tail_bytes + reply.sample_bytes), payload);
    mem_free(tail);
    buf_put(payload.buf);
}

void node_status_start(struct node *node)
{
    rpc_register(node->rpc, RPC_STATUS, serve_status, node);
}

void node_set_page_port(struct node *node, uint16_t port)
{
    node->page_port = port;
}
