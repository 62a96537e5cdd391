/* SPDX-License-Identifier: MIT */
/* The map server's part in an upgrade (theory in level.c). */
#include "base/errors.h"
#include "env/level.h"
#include "format/wire_level.h"
#include "map/server_internal.h"
#include "net/level.h"

bool server_is_outdated(const struct map_server *server)
{
    /* rpc has heard the map's level, so it is behind only if the program is. */
    return server->view && server->view->header->level > rpc_level(server->rpc);
}

static may_yield int finalize(struct map_server *server, uint32_t level)
{
    const struct map_command command = {.type = MAP_COMMAND_FINALIZE, .op = level};
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    if (level == server->view->header->level)
        return 0;
    int result = machine_may_finalize(server->view, level);
    if (result == 0 && level > env_level()) /* we have gone back, and the map does not say so yet */
        result = -ERR_WRONG_VERSION;
    return result < 0 ? result : server_propose(server, slice_of(&command, sizeof command));
}

static may_yield void handle_finalize(void *service, struct rpc_request *request)
{
    const struct wire_finalize_req *body = request->body;
    server_reply_changed(service, request, finalize(service, body->level));
}

void server_level_register(struct map_server *server)
{
    rpc_register(server->rpc, RPC_FINALIZE, handle_finalize, server);
}
