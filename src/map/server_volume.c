/* SPDX-License-Identifier: MIT */
/* Requests about volumes (theory in machine_volume.c). */
#include "map/server_internal.h"

#include "base/errors.h"
#include "base/log.h"

int server_propose_volume(struct map_server *server, const struct map_command *command,
                          const struct map_volume *volume)
{
    struct {
        struct map_command command;
        struct map_volume volume;
    } entry = {*command, *volume};
    return server_propose(server, slice_of(&entry, sizeof entry));
}

static may_yield int propose_volume(struct map_server *server, enum map_command_type type,
                                    const struct map_volume *volume)
{
    return server_propose_volume(server, &(struct map_command){.type = type}, volume);
}

static may_yield int volume_add(struct map_server *server, const struct map_volume *wanted)
{
    struct map_volume volume = *wanted;
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    const struct map_view *view = server->view;
    const struct map_volume *known = map_view_volume_at(view, volume.root);
    const struct map_volume *parent = map_view_volume(view, volume.parent);
    const struct map_volume *origin = map_view_volume(view, volume.origin);
    if (known &&
        (known->origin != volume.origin || known->origin_snapshot != volume.origin_snapshot))
        return -EEXIST;
    if (known)
        return 0;
    if (!parent || parent->root == 0 || !origin || origin->root == 0)
        return -ENOENT;
    if (parent->retain_s != 0)
        return -EPERM; /* the directory would begin to change */
    if (view->header->volume_count == MAP_VOLUMES_MAX)
        return -ENOSPC;
    volume.id = view->header->last_volume + 1;
    return propose_volume(server, MAP_COMMAND_VOLUME_ADD, &volume);
}

static may_yield void handle_volume_add(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const struct wire_volume_add_req *body = request->body;
    server_reply_settled(server, request, volume_add(server, &body->volume));
}

static may_yield int volume_remove(struct map_server *server, uint32_t id)
{
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    const struct map_volume *known = map_view_volume(server->view, id);
    if (!known)
        return -ENOENT;
    if (known->retain_s != 0)
        return -EPERM;
    return known->root == 0 ? 0 : propose_volume(server, MAP_COMMAND_VOLUME_REMOVE, known);
}

static may_yield void handle_volume_remove(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const struct wire_volume_remove_req *body = request->body;
    server_reply_changed(server, request, volume_remove(server, body->volume));
}

/* ---- settings -------------------------------------------------------------------------------- */

/* The volume as the request wants it, for the machine. */
static struct map_volume wanted_of(const struct wire_volume_set_req *body)
{
    const uint32_t value = (uint32_t)MIN(body->value, (uint64_t)UINT32_MAX);
    const uint16_t choice = (uint16_t)MIN(body->value, (uint64_t)UINT16_MAX);
    const bool shapes = body->setting == MAP_VOLUME_REDUNDANCY;
    return (struct map_volume){.id = body->volume,
                               .pack_k = shapes ? (uint16_t)map_redundancy_k(value) : 0,
                               .pack_m = shapes ? (uint16_t)map_redundancy_m(value) : 0,
                               .trash_s = value,
                               .limits = value,
                               .pack_after_s = value,
                               .squeeze = choice,
                               .dedup = choice,
                               .tier = choice,
                               .evict_percent = choice,
                               .evict_s = value,
                               .upload_s = value,
                               .send = (uint8_t)MIN(value, (uint32_t)UINT8_MAX),
                               .locks = (uint8_t)MIN(value, (uint32_t)UINT8_MAX),
                               .unseeded = choice};
}

static may_yield int volume_set(struct map_server *server, const struct wire_volume_set_req *body)
{
    const struct map_command command = {.type = MAP_COMMAND_VOLUME_SET, .op = body->setting};
    const struct map_volume wanted = wanted_of(body);
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    if (body->setting == MAP_VOLUME_RETAIN)
        return server_retain(server, body->volume, body->value);
    const struct map_volume *known = map_view_volume(server->view, body->volume);
    if (!known || known->root == 0)
        return -ENOENT;
    if (body->setting > MAP_VOLUME_SEEDED || body->setting == MAP_VOLUME_FREE)
        return -EINVAL;
    if (machine_volume_has(known, &wanted, body->setting))
        return 0;
    int result =
        body->setting == MAP_VOLUME_REDUNDANCY ? machine_may_keep(server->view, &wanted) : 0;
    return result < 0 ? result : server_propose_volume(server, &command, &wanted);
}

static may_yield void handle_volume_set(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const struct wire_volume_set_req *body = request->body;
    const int result = volume_set(server, body);
    /* A retention has waited already. Quotas may lag, and each repetition would make a new map. */
    if (body->setting == MAP_VOLUME_RETAIN || body->setting == MAP_VOLUME_LIMITS)
        server_reply_changed(server, request, result);
    else
        server_reply_settled(server, request, result);
}

/* Once each group of metadata has said that its files go by a map, the volumes that it changed are
 * done. Who leads anew hears them all again. */
static may_yield int volumes_moved(struct map_server *server,
                                   const struct wire_volumes_moved_req *body)
{
    struct map_command command = {.type = MAP_COMMAND_VOLUMES_MOVED, .version = UINT64_MAX};
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    uint32_t groups = server->view->header->meta_groups;
    if (body->group == 0 || body->group > groups || body->version > server->view->header->version)
        return -EINVAL;
    if (server->moved_term != server->leader_term)
        memset(server->moved, 0, sizeof server->moved);
    server->moved_term = server->leader_term;
    server->moved[body->group - 1] = body->version;
    for (uint32_t i = 0; i < groups; i++)
        command.version = MIN(command.version, server->moved[i]);
    int result =
        command.version > 0 ? server_propose(server, slice_of(&command, sizeof command)) : 0;
    return result == -ERR_CAS_FAILED ? 0 : result;
}

static may_yield void handle_volumes_moved(void *service, struct rpc_request *request)
{
    rpc_reply_status(request, volumes_moved(service, request->body));
}

void server_volume_register(struct map_server *server)
{
    rpc_register(server->rpc, RPC_VOLUME_ADD, handle_volume_add, server);
    rpc_register(server->rpc, RPC_VOLUME_REMOVE, handle_volume_remove, server);
    rpc_register(server->rpc, RPC_VOLUME_SET, handle_volume_set, server);
    rpc_register(server->rpc, RPC_VOLUMES_MOVED, handle_volumes_moved, server);
}
