/* SPDX-License-Identifier: MIT */
#include "map/server_internal.h"

#include "base/errors.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"

/* The leader's part of fences: put them into the map, know when they are settled, take them out.
 * Theory: fence.c. */

#define FENCE_WAIT_NS (2 * NS_PER_S) /* of one request; then the caller asks again */

/* Sessions that one command fences. */
struct fence_batch {
    uint32_t refs;
    bool done;
    int result;
    uint64_t version; /* of a map that has the fences */
    struct {
        struct map_command command;
        uint64_t sessions[MAP_COMMAND_FENCES_MAX];
    } entry;
};
static_assert(sizeof(struct map_command) + MAP_COMMAND_FENCES_MAX * sizeof(uint64_t) <=
                  MAP_COMMAND_BYTES_MAX,
              "one entry of the log");

static struct fence_batch *batch_join(struct map_server *server, uint64_t session)
{
    struct fence_batch *batch = server->fence_batch;
    if (!batch || batch->entry.command.count == MAP_COMMAND_FENCES_MAX) {
        batch = mem_zalloc(sizeof *batch);
        batch->entry.command.type = MAP_COMMAND_FENCE;
        server->fence_batch = batch;
    }
    batch->refs++;
    batch->entry.sessions[batch->entry.command.count++] = session;
    return batch;
}

static may_yield void batch_propose(struct map_server *server, struct fence_batch *batch)
{
    size_t bytes =
        sizeof batch->entry.command + batch->entry.command.count * sizeof batch->entry.sessions[0];
    if (server->fence_batch == batch)
        server->fence_batch = NULL; /* who comes now needs a later map */
    batch->result = server_propose(server, slice_of(&batch->entry, bytes));
    if (batch->result == 0) {
        batch->version = server->view->header->version;
        log_info("mounts-fence", "mounts=%u version=%lu", batch->entry.command.count,
                 batch->version);
    }
    batch->done = true;
}

/* Who waits while another command is under way shares the next one. */
static may_yield int fence(struct map_server *server, uint64_t session, uint64_t *ret_version)
{
    struct fence_batch *batch = batch_join(server, session);
    fiber_mutex_lock(&server->fence_mutex);
    if (!batch->done)
        batch_propose(server, batch);
    fiber_mutex_unlock(&server->fence_mutex);
    int result = batch->result;
    if (result == 0)
        *ret_version = batch->version;
    if (--batch->refs == 0)
        mem_free(batch);
    return result == -ERR_CAS_FAILED ? -ERR_BUSY : result; /* the map has no room for more */
}

/* Has every server that may act ended what the version refuses? */
static bool is_settled(const struct map_server *server, uint64_t version)
{
    for (uint32_t i = 0; i < server->view->header->node_count; i++) {
        const struct map_node *node = &server->view->nodes[i];
        const struct contact *contact = server->contacts[node->id];
        if (node->state == MAP_NODE_UP && (!contact || contact->incarnation != node->incarnation ||
                                           contact->settled_version < version))
            return false;
    }
    return true;
}

int server_await_settled(struct map_server *server, uint64_t version, uint64_t deadline_ns)
{
    /* A server's word comes with its next beat. The beat before may wait for a round of Raft. */
    const int result = is_settled(server, version) ? 0 : server_confirm(server, true);
    if (result < 0)
        return result;
    while (!is_settled(server, version)) {
        if (!server_leads(server))
            return -ERR_NOT_LEADER;
        if (waitq_wait(&server->settled, deadline_ns) == -ERR_TIMED_OUT)
            return -ERR_BUSY;
    }
    return 0;
}

void server_reply_settled(struct map_server *server, struct rpc_request *request, int result)
{
    if (result == 0 && !PLANT(MAP_SETTING_UNAWAITED))
        result = server_await_settled(server, server->view->header->version,
                                      env_now_ns() + FENCE_WAIT_NS);
    server_reply_changed(server, request, result);
}

static may_yield int mount_fence(struct map_server *server, const struct rpc_request *request,
                                 uint64_t *ret_version)
{
    const struct wire_mount_fence_req *body = request->body;
    uint64_t deadline_ns = env_now_ns() + FENCE_WAIT_NS;
    if (request->peer_node == 0)
        return -EACCES;
    if (body->session == 0)
        return -EINVAL;
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    int result = 0;
    if (body->version == 0)
        result = fence(server, body->session, ret_version);
    else if (body->version <= server->view->header->version)
        *ret_version = body->version;
    else
        result = -ERR_BUSY; /* a former leader said so, and we have not caught up yet */
    if (result < 0 || PLANT(MAP_FENCE_UNAWAITED))
        return MIN(result, 0);
    return server_await_settled(server, *ret_version, deadline_ns);
}

static may_yield void handle_mount_fence(void *service, struct rpc_request *request)
{
    struct wire_mount_fence_rep reply = {0};
    int result = mount_fence(service, request, &reply.version);
    rpc_reply(request, result, &reply, slice_of(NULL, 0), (struct buf_slice){0});
}

void server_fence_register(struct map_server *server)
{
    rpc_register(server->rpc, RPC_MOUNT_FENCE, handle_mount_fence, server);
}

/* ---- out of the map -------------------------------------------------------------------------- */

static uint64_t newest_fence(const struct map_view *view, uint64_t limit)
{
    uint64_t newest = 0;
    for (uint32_t i = 0; i < view->header->fence_count; i++) {
        if (view->fences[i].version <= limit)
            newest = MAX(newest, view->fences[i].version);
    }
    return newest;
}

bool controller_fences(struct map_server *server, uint64_t *ret_deadline_ns)
{
    const struct map_header *header = server->view->header;
    uint64_t now_ns = env_now_ns();
    bool crowded = header->fence_count > MAP_FENCES_MAX / 2;
    if (header->fence_count == 0) {
        server->fences_ns = 0;
        return false;
    }
    if (server->fences_ns == 0) {
        server->fences_ns = now_ns;
        server->fences_version = header->version;
    }
    uint64_t due_ns = server->fences_ns + (crowded ? 0 : MAP_FENCE_KEEP_NS);
    bool settled = is_settled(server, server->fences_version);
    if (now_ns < due_ns || !settled) {
        *ret_deadline_ns = MIN(*ret_deadline_ns, MAX(due_ns, now_ns + MAP_BEAT_INTERVAL_NS));
        return false;
    }
    const struct map_command command = {
        .type = MAP_COMMAND_FENCES_END,
        .version = newest_fence(server->view, server->fences_version),
    };
    server->fences_ns = 0;
    return server_propose(server, slice_of(&command, sizeof command)) == 0;
}
