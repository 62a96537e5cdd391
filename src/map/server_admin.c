/* SPDX-License-Identifier: MIT */
#include "map/server_internal.h"

#include <stdio.h>
#include <string.h>

#include "base/errors.h"
#include "base/log.h"
#include "base/mem.h"
#include "env/key.h"
#include "map/client_internal.h"
#include "map/clock.h"
#include "map/rights.h"

/* An operator's requests to add, drain and remove nodes. The controller does what follows from them
 * (it moves replicas, changes voters, removes the map's entry).
 *
 * An invitation gives the authority, and others may have seen it. So it is good for one stranger:
 * J1. It is known by the low half of its number. The map keeps that half with the node.
 * J2. The other half in the map is a seal over the session of who has asked first. Only he can
 *     prove that session (net/rpc_hello.c), so only he may ask again, also at another leader.
 * J3. A node may leave the map, or come again with another invitation. So each member of the map
 *     group also remembers the last ones that it has seen, as long as its process lives.
 * J4. The leader proposes one node at a time, so each request sees those before it.
 * J5. All invitations end when the key of an administrator or a server is revoked. It may have made
 *     them. The map never forgets such a key, so their count is a part of the secret. */

enum {
    INVITED_MINUTES = 10,
    ADD_TRIES_MAX = 5,
    KEY_TRIES = 3,
};
#define MINUTE_NS (60 * NS_PER_S)

/* ---- NODE_INVITE ----------------------------------------------------------------------------- */

/* Every member of the map group can compute it, and nobody without the authority. */
static uint64_t secret_of(const char *authority, const char *purpose, uint64_t number,
                          uint64_t detail)
{
    char text[KEY_TEXT_MAX + 64];
    uint8_t hash[KEY_PRINT_BYTES];
    uint64_t secret;
    int bytes = snprintf(text, sizeof text, "%s %llu %llu %s", purpose, (unsigned long long)number,
                         (unsigned long long)detail, authority);
    key_hash(text, (size_t)bytes, hash);
    memcpy(&secret, hash, sizeof secret);
    return secret;
}

/* It stands in no map. */
uint64_t map_invitation(const char *authority, uint64_t number, uint32_t revoked, uint64_t wall_ns)
{
    return secret_of(authority, "invitation", number,
                     (uint64_t)revoked << 32 | wall_ns / MINUTE_NS);
}

/* J5 */
static uint32_t count_revoked(const struct map_view *view)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->header->key_count; i++)
        count += view->keys[i].revoked && view->keys[i].role != KEY_MOUNT;
    return count;
}

/* The clock of a leader may be wrong. */
static uint64_t cluster_wall_ns(struct map_server *server)
{
    uint32_t clocks;
    return env_wall_ns() + (uint64_t)cluster_clock_median_ns(server, &clocks);
}

static bool is_invited(struct map_server *server, uint64_t number, uint64_t secret)
{
    const char *authority = server->options.authority;
    const uint32_t revoked = count_revoked(server->view);
    uint64_t now_ns = cluster_wall_ns(server);
    const uint64_t first_ns = now_ns - INVITED_MINUTES * MINUTE_NS;
    for (uint32_t i = 0; i <= 2 * INVITED_MINUTES; i++) { /* its maker's clock may be ahead */
        if (secret == map_invitation(authority, number, revoked, first_ns + i * MINUTE_NS))
            return true;
    }
    return false;
}

static void handle_node_invite(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const char *authority = server->options.authority;
    struct wire_node_invite_rep reply = {.number = env_entropy_u64() | 1};
    int result = server_leads(server) && server->view ? 0 : -ERR_NOT_LEADER;
    if (result == 0) {
        reply.secret = map_invitation(authority, reply.number, count_revoked(server->view),
                                      cluster_wall_ns(server));
        result = key_print(authority, reply.print);
    }
    rpc_reply(request, result, &reply, slice_of(NULL, 0), (struct buf_slice){0});
}

/* ---- NODE_ADD -------------------------------------------------------------------------------- */

/* What the map keeps of an invitation (J1, J2). */
static uint64_t sealed(const struct map_server *server, uint64_t number, uint64_t session)
{
    return secret_of(server->options.authority, "asker", number, session) << 32 | (uint32_t)number;
}

static const struct map_node *added_before(const struct map_view *view, uint64_t invitation)
{
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        if ((uint32_t)view->nodes[i].invitation == (uint32_t)invitation)
            return &view->nodes[i];
    }
    return NULL;
}

static bool is_spent(const struct map_server *server, uint64_t invitation)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(server->spent); i++) {
        if (server->spent[i] == (uint32_t)invitation)
            return true;
    }
    return false;
}

void server_note_invitations(struct map_server *server)
{
    for (uint32_t i = 0; i < server->view->header->node_count; i++) {
        const struct map_node *node = &server->view->nodes[i];
        if (machine_node_awaited(node) && !is_spent(server, node->invitation))
            server->spent[server->spent_count++ % ARRAY_COUNT(server->spent)] =
                (uint32_t)node->invitation;
    }
}

/* known: the node that the map has by this invitation, or NULL. wanted: with its seal. */
static bool may_use(const struct map_server *server, const struct map_node *known,
                    const struct map_node *wanted)
{
    if (!known)
        return !is_spent(server, wanted->invitation);
    return known->invitation == wanted->invitation && machine_node_awaited(known) &&
           machine_same_addresses(known, wanted);
}

static may_yield int propose_add(struct map_server *server, const struct wire_node_add_req *body,
                                 uint32_t id, uint32_t replaced)
{
    struct {
        struct map_command command;
        struct map_node node;
    } entry = {
        .command = {.type = MAP_COMMAND_NODE_ADD, .node = replaced, .op = body->accept_loss == 1},
        .node = body->node};
    entry.command.count =
        MIN((uint32_t)body->reactors, machine_slices_most(server->view, &body->node));
    entry.node.id = id;
    if (entry.node.name[0] == 0)
        (void)snprintf(entry.node.name, sizeof entry.node.name, "node%u", entry.node.id);
    if (server->adds_node) /* J4 */
        return -ERR_BUSY;
    server->adds_node = true;
    const int result = server_propose(server, slice_of(&entry, sizeof entry));
    server->adds_node = false;
    return result;
}

static may_yield int add_once(struct map_server *server, const struct wire_node_add_req *body)
{
    const struct map_header *header = server->view->header;
    const struct map_node *there = machine_in_the_way(server->view, &body->node);
    if (there && machine_may_come_again(server->view, there, &body->node))
        return propose_add(server, body, there->id, 0);
    if (there && !body->replace)
        return -EADDRINUSE;
    int result =
        there ? machine_may_replace(server->view, there, &body->node, body->accept_loss == 1) : 0;
    if (result < 0)
        return result;
    if (header->node_count == MAP_NODES_MAX || header->last_node == MAP_NODES_MAX)
        return -ENOSPC;
    return propose_add(server, body, header->last_node + 1, there ? there->id : 0);
}

static may_yield int node_add(struct map_server *server, const struct wire_node_add_req *asked,
                              uint64_t session, uint32_t *ret_node)
{
    struct wire_node_add_req body = *asked;
    if (body.node.invitation == 0 || body.node.port == 0 || body.node.size_bytes == 0 ||
        !memchr(body.node.name, 0, MAP_NAME_BYTES) || !memchr(body.node.rack, 0, MAP_NAME_BYTES))
        return -EINVAL;
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    if (!is_invited(server, body.node.invitation, body.secret))
        return -EACCES;
    body.node.invitation = sealed(server, body.node.invitation, session);
    for (uint32_t i = 0; i < ADD_TRIES_MAX; i++) {
        if (!server_leads(server))
            return -ERR_NOT_LEADER;
        const struct map_node *known = added_before(server->view, body.node.invitation);
        if (!may_use(server, known, &body.node))
            return -EALREADY;
        if (known &&
            known->size_bytes == body.node.size_bytes / map_view_slices(server->view, known)) {
            *ret_node = known->id;
            return 0;
        }
        int result = add_once(server, &body);
        if (result < 0 && result != -ERR_CAS_FAILED) /* somebody else was added meanwhile */
            return result;
    }
    return -ERR_BUSY;
}

/* What makes a new node a part of the cluster. */
static int make_keys(const struct map_server *server, struct buf_slice *ret_keys)
{
    char key[KEY_TEXT_MAX];
    int result = key_new(server->options.authority, KEY_NODE, key);
    if (result < 0)
        return result;
    struct buf *buf = buf_new(2 * KEY_TEXT_MAX);
    size_t key_bytes = strlen(key) + 1, authority_bytes = strlen(server->options.authority) + 1;
    memcpy(buf->data, key, key_bytes);
    memcpy(buf->data + key_bytes, server->options.authority, authority_bytes);
    *ret_keys = (struct buf_slice){buf, 0, (uint32_t)(key_bytes + authority_bytes)};
    return 0;
}

static may_yield void handle_node_add(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const struct wire_node_add_req *body = request->body;
    struct wire_node_add_rep reply = {0};
    struct buf_slice keys = {0};
    const bool too_old = server->view && request->peer_level < server->view->header->level;
    int result =
        too_old ? -ERR_WRONG_VERSION : node_add(server, body, request->peer_session, &reply.node);
    if (result == -ERR_NOT_LEADER && server->client) {
        map_client_refer(server->client, request);
        return;
    }
    if (result == 0)
        result = make_keys(server, &keys);
    reply.map_version = server_map_version(server);
    rpc_reply(request, result, &reply, slice_of(NULL, 0), keys);
    buf_put(keys.buf);
}

/* ---- NODE_CHANGE ----------------------------------------------------------------------------- */

static may_yield int node_change(struct map_server *server, const struct wire_node_change_req *body)
{
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    const struct map_node *node = map_view_node(server->view, body->node);
    if (body->intent > MAP_NODE_REMOVE)
        return -EINVAL;
    if (!node)
        return -ENOENT;
    if (node->intent == body->intent)
        return 0;
    if (node->intent == MAP_NODE_REMOVE)
        return -EBUSY;
    int result = machine_may_change(server->view, body->node, (enum map_node_intent)body->intent,
                                    body->alone);
    if (result < 0)
        return result;
    struct map_command command = {.type = body->alone ? MAP_COMMAND_DEVICE_INTENT
                                                      : MAP_COMMAND_NODE_INTENT,
                                  .node = body->node,
                                  .op = body->intent};
    return server_propose(server, slice_of(&command, sizeof command));
}

static may_yield void handle_node_change(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const struct wire_node_change_req *body = request->body;
    struct wire_node_change_rep reply = {0};
    int result = node_change(server, body);
    reply.map_version = server_map_version(server);
    rpc_reply(request, result, &reply, slice_of(NULL, 0), (struct buf_slice){0});
}

/* ---- keys ------------------------------------------------------------------------------------ */

bool map_server_rejects(const struct map_server *server, const struct rpc_caller *caller,
                        uint64_t wall_ns)
{
    return map_view_admit(server->view, caller, RPC_HELLO, wall_ns) == -EKEYREJECTED;
}

static may_yield int propose_key(struct map_server *server, enum map_command_type type,
                                 const struct map_key *key)
{
    struct {
        struct map_command command;
        struct map_key key;
    } entry = {.command = {.type = type}, .key = *key};
    entry.command.op = type == MAP_COMMAND_KEY_ADD ? MAP_KEY_IN_ORDER : 0;
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    return server_propose(server, slice_of(&entry, sizeof entry));
}

static bool is_free(const struct map_view *view, const char *name)
{
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        if (!view->keys[i].revoked && strcmp(view->keys[i].name, name) == 0)
            return false;
    }
    return true;
}

/* text: the new key. */
static may_yield int key_add(struct map_server *server, const struct map_key *wanted, char *text)
{
    struct map_key key = *wanted;
    struct key_owner owner;
    if (!machine_key_wanted(&key))
        return -EINVAL;
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    if (!is_free(server->view, key.name))
        return -EEXIST;
    if (!machine_key_has_room(server->view, key.role))
        return -ENOSPC;
    uint64_t number = 0;
    if (key.role == KEY_MOUNT) { /* K3 in machine_key.c; others may still be on their way */
        number = machine_key_next(
            MAX(server->proposed_key, map_view_newest_mount_key(server->view)), env_entropy_u64());
        if (number == 0)
            return -ENOSPC;
        server->proposed_key = number;
    }
    int result = key_new_numbered(server->options.authority, (enum key_role)key.role, number, text);
    if (result == 0)
        result = key_read(text, &owner);
    if (result < 0)
        return result;
    key.number = owner.number;
    return propose_key(server, MAP_COMMAND_KEY_ADD, &key);
}

static may_yield void handle_key_add(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const struct wire_key_add_req *body = request->body;
    struct wire_key_add_rep reply = {0};
    struct buf *text = buf_new(KEY_TEXT_MAX);
    struct buf_slice payload = {0};
    int result = -ERR_CAS_FAILED; /* another key came first */
    for (uint32_t tries = 0; tries < KEY_TRIES && result == -ERR_CAS_FAILED; tries++)
        result = key_add(server, &body->key, (char *)text->data);
    if (result == 0)
        payload = (struct buf_slice){text, 0, (uint32_t)strlen((const char *)text->data) + 1};
    reply.map_version = server_map_version(server);
    rpc_reply(request, result, &reply, slice_of(NULL, 0), payload);
    buf_put(text);
}

static may_yield int key_revoke(struct map_server *server, uint64_t number)
{
    const struct map_key key = {.number = number};
    const struct map_key *known = server->view ? map_view_key(server->view, number) : NULL;
    if (number == 0)
        return -EINVAL;
    if (known && known->revoked)
        return 0;
    if (!known && server->view && server->view->header->key_count == MAP_KEYS_MAX)
        return -ENOSPC;
    return propose_key(server, MAP_COMMAND_KEY_REVOKE, &key);
}

void server_reply_changed(const struct map_server *server, struct rpc_request *request, int result)
{
    const struct wire_map_changed reply = {.map_version = server_map_version(server)};
    rpc_reply(request, result, &reply, slice_of(NULL, 0), (struct buf_slice){0});
}

static may_yield void handle_key_revoke(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const struct wire_key_revoke_req *body = request->body;
    /* A node asks only to give the other site a new key, for a join that is repeated. */
    int result = request->peer_node ? 0 : server_site_shut_out(server, body->number);
    if (result == 0)
        result = key_revoke(server, body->number);
    server_reply_changed(server, request, result);
}

static may_yield int copies_raise(struct map_server *server, uint32_t copies)
{
    const struct map_command command = {.type = MAP_COMMAND_COPIES_RAISE, .op = copies};
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    if (copies == server->view->header->copies)
        return 0;
    int result = machine_may_raise(server->view, copies);
    return result < 0 ? result : server_propose(server, slice_of(&command, sizeof command));
}

static may_yield void handle_copies_raise(void *service, struct rpc_request *request)
{
    const struct wire_copies_raise_req *body = request->body;
    server_reply_changed(service, request, copies_raise(service, body->copies));
}

static may_yield void handle_job_order(void *service, struct rpc_request *request)
{
    struct map_server *server = service;
    const struct wire_job_order_req *body = request->body;
    const struct map_command command = {.type = MAP_COMMAND_JOB,
                                        .group = body->kind,
                                        .op = body->order,
                                        .size_bytes = body->mib_per_s};
    int result = server_leads(server) && server->view ? 0 : -ERR_NOT_LEADER;
    if (result == 0 && !map_job_takes(body->kind, body->order))
        result = -EINVAL;
    if (result == 0)
        result = server_propose(server, slice_of(&command, sizeof command));
    server_reply_changed(server, request, result);
}

void server_admin_register(struct map_server *server)
{
    rpc_register(server->rpc, RPC_NODE_INVITE, handle_node_invite, server);
    rpc_register(server->rpc, RPC_KEY_ADD, handle_key_add, server);
    rpc_register(server->rpc, RPC_COPIES_RAISE, handle_copies_raise, server);
    rpc_register(server->rpc, RPC_JOB_ORDER, handle_job_order, server);
    rpc_register(server->rpc, RPC_KEY_REVOKE, handle_key_revoke, server);
    rpc_unregister(server->rpc, RPC_NODE_ADD); /* of the relay, if the node was no member before */
    rpc_register(server->rpc, RPC_NODE_ADD, handle_node_add, server);
    rpc_register(server->rpc, RPC_NODE_CHANGE, handle_node_change, server);
}
