/* SPDX-License-Identifier: MIT */
#include "format/wire_net.h"
#include "map/client_internal.h"

#include <string.h>

#include "base/errors.h"
#include "format/wire_level.h"
#include "format/wire_site.h"
#include "map/admin.h"

/* An operator's requests to the leader. */

enum { ANNOUNCE_BYTES_MAX = 1024 };
#define ADMIN_TIMEOUT_NS (3 * NS_PER_S)
#define ADMIN_PAUSE_NS   (50 * NS_PER_MS)

static bool is_known(struct map_client *client, uint32_t node)
{
    const struct map_view *view = map_client_view(client);
    return view && map_view_node(view, node);
}

/* Until the leader has answered, or the deadline. call is the caller's to end. */
static may_yield int ask_leader(struct map_client *client, struct rpc_call *call,
                                uint64_t deadline_ns)
{
    for (;;) {
        const uint64_t now = env_now_ns();
        if (now >= deadline_ns) /* what the caller knew may be old by now */
            return -ERR_TIMED_OUT;
        call->deadline_ns = MIN(now + ADMIN_TIMEOUT_NS, deadline_ns);
        int result = map_client_call_leader(client, call);
        if (result != -ERR_NOT_LEADER && result != -ERR_BUSY && result != -ERR_CAS_FAILED)
            return result;
        rpc_call_fini(call);
        map_client_wait_leader(client, now + ADMIN_PAUSE_NS);
    }
}

int map_client_invite(struct map_client *client, uint64_t deadline_ns,
                      struct wire_node_invite_rep *ret_invitation)
{
    const struct wire_node_invite_req body = {0};
    struct rpc_call call = {.type = RPC_NODE_INVITE, .body = &body};
    int result = ask_leader(client, &call, deadline_ns);
    if (result == 0 && !rpc_reply_body(&call, ret_invitation, sizeof *ret_invitation, NULL))
        result = -ERR_CORRUPT_WIRE;
    rpc_call_fini(&call);
    return result;
}

int map_client_add_key(struct map_client *client, const struct map_key *key, uint64_t deadline_ns,
                       char text[KEY_TEXT_MAX])
{
    const struct wire_key_add_req body = {.key = *key};
    struct rpc_call call = {.type = RPC_KEY_ADD, .body = &body};
    int result = ask_leader(client, &call, deadline_ns);
    uint32_t bytes = call.reply ? call.reply->payload_bytes : 0;
    if (result == 0 &&
        (bytes == 0 || bytes > KEY_TEXT_MAX || call.reply->payload->data[bytes - 1] != 0))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0)
        memcpy(text, call.reply->payload->data, bytes);
    rpc_call_fini(&call);
    return result;
}

int map_client_announce(struct map_client *client, const char *text, uint64_t deadline_ns)
{
    const struct wire_announce_req body = {0};
    struct rpc_call call = {
        .type = RPC_ANNOUNCE,
        .body = &body,
        .tail = {slice_of(text, MIN(strlen(text), (size_t)ANNOUNCE_BYTES_MAX))}};
    int result = ask_leader(client, &call, deadline_ns);
    rpc_call_fini(&call);
    return result;
}

uint64_t map_client_own_key(const struct map_client *client)
{
    return client->key;
}

int map_client_revoke_key(struct map_client *client, uint64_t number, uint64_t deadline_ns)
{
    const struct wire_key_revoke_req body = {.number = number};
    struct rpc_call call = {.type = RPC_KEY_REVOKE, .body = &body};
    int result = ask_leader(client, &call, deadline_ns);
    rpc_call_fini(&call);
    return result;
}

/* So that the caller sees what he has changed. */
static may_yield int await_version(struct map_client *client, uint64_t version,
                                   uint64_t deadline_ns)
{
    map_client_poke(client);
    return map_client_wait_newer(client, version - 1, deadline_ns);
}

static may_yield int change_map(struct map_client *client, struct rpc_call call,
                                uint64_t deadline_ns)
{
    struct wire_map_changed reply;
    int result = ask_leader(client, &call, deadline_ns);
    if (result == 0 && (!rpc_reply_body(&call, &reply, sizeof reply, NULL) || !reply.map_version))
        result = -ERR_CORRUPT_WIRE;
    rpc_call_fini(&call);
    return result == 0 ? await_version(client, reply.map_version, deadline_ns) : result;
}

int map_client_add_volume(struct map_client *client, const struct map_volume *volume,
                          uint64_t deadline_ns)
{
    const struct wire_volume_add_req body = {.volume = *volume};
    return change_map(client, (struct rpc_call){.type = RPC_VOLUME_ADD, .body = &body},
                      deadline_ns);
}

int map_client_set_volume(struct map_client *client, uint32_t volume,
                          enum map_volume_setting setting, uint64_t value, uint64_t deadline_ns)
{
    const struct wire_volume_set_req body = {.volume = volume, .setting = setting, .value = value};
    return change_map(client, (struct rpc_call){.type = RPC_VOLUME_SET, .body = &body},
                      deadline_ns);
}

void map_client_tell_moved(struct map_client *client, uint32_t group, uint64_t version)
{
    const struct wire_volumes_moved_req body = {.version = version, .group = group};
    struct rpc_call call = {
        .type = RPC_VOLUMES_MOVED, .body = &body, .deadline_ns = env_now_ns() + ADMIN_TIMEOUT_NS};
    (void)map_client_call_leader(client, &call); /* it is told again */
    rpc_call_fini(&call);
}

int map_client_remove_volume(struct map_client *client, uint32_t volume, uint64_t deadline_ns)
{
    const struct wire_volume_remove_req body = {.volume = volume};
    return change_map(client, (struct rpc_call){.type = RPC_VOLUME_REMOVE, .body = &body},
                      deadline_ns);
}

int map_client_add_bucket(struct map_client *client, const struct map_bucket_place *place,
                          const struct map_bucket_secrets *secrets, uint64_t deadline_ns)
{
    const struct wire_bucket_add_req body = {.place = *place};
    const struct rpc_call call = {.type = RPC_BUCKET_ADD,
                                  .body = &body,
                                  .tail = {slice_of(secrets, secrets ? sizeof *secrets : 0)}};
    return change_map(client, call, deadline_ns);
}

int map_client_set_site(struct map_client *client, const struct map_site_settings *settings,
                        const char *key, uint64_t deadline_ns)
{
    const struct wire_site_set_req body = {.state = settings->state, .paused = settings->paused};
    const struct rpc_call call = {
        .type = RPC_SITE_SET,
        .body = &body,
        .tail = {slice_of(settings, sizeof *settings), slice_of(key, key ? strlen(key) : 0)}};
    return change_map(client, call, deadline_ns);
}

int map_client_bucket_key(struct map_client *client, uint32_t bucket, uint64_t deadline_ns,
                          uint8_t ret_key[MAP_BLOB_KEY_BYTES])
{
    const struct wire_bucket_key_req body = {.bucket = bucket};
    struct rpc_call call = {.type = RPC_BUCKET_KEY, .body = &body};
    struct wire_bucket_key_rep reply;
    int result = ask_leader(client, &call, deadline_ns);
    if (result == 0 && !rpc_reply_body(&call, &reply, sizeof reply, NULL))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0)
        memcpy(ret_key, reply.key, sizeof reply.key);
    rpc_call_fini(&call);
    return result;
}

int map_client_raise_copies(struct map_client *client, uint32_t copies, uint64_t deadline_ns)
{
    const struct wire_copies_raise_req body = {.copies = copies};
    return change_map(client, (struct rpc_call){.type = RPC_COPIES_RAISE, .body = &body},
                      deadline_ns);
}

int map_client_finalize(struct map_client *client, uint32_t level, uint64_t deadline_ns)
{
    const struct wire_finalize_req body = {.level = level};
    return change_map(client, (struct rpc_call){.type = RPC_FINALIZE, .body = &body}, deadline_ns);
}

int map_client_order_job(struct map_client *client, enum map_job_kind kind,
                         enum map_job_order order, uint32_t mib_per_s, uint64_t deadline_ns)
{
    const struct wire_job_order_req body = {.kind = kind, .order = order, .mib_per_s = mib_per_s};
    return change_map(client, (struct rpc_call){.type = RPC_JOB_ORDER, .body = &body}, deadline_ns);
}

int map_client_change_node(struct map_client *client, uint32_t node, enum map_node_intent intent,
                           bool alone, uint64_t deadline_ns)
{
    for (bool was_there = false;;) {
        uint64_t now = env_now_ns();
        was_there |= is_known(client, node);
        if (now >= deadline_ns)
            return -ERR_TIMED_OUT;
        const struct wire_node_change_req body = {
            .node = node, .intent = (uint16_t)intent, .alone = alone};
        struct rpc_call call = {.type = RPC_NODE_CHANGE,
                                .body = &body,
                                .deadline_ns = MIN(now + ADMIN_TIMEOUT_NS, deadline_ns)};
        int result = map_client_call_leader(client, &call);
        struct wire_node_change_rep reply;
        bool answered = rpc_reply_body(&call, &reply, sizeof reply, NULL);
        rpc_call_fini(&call);
        /* Ids are never given twice, so the node has been removed and only the answer was lost. */
        if (was_there && result == -ENOENT && intent == MAP_NODE_REMOVE)
            result = 0;
        if (answered && result == 0 && reply.map_version > 0)
            return await_version(client, reply.map_version, deadline_ns);
        if (result != -ERR_NOT_LEADER && result != -ERR_BUSY && result != -ERR_CAS_FAILED)
            return result;
        map_client_wait_leader(client, env_now_ns() + ADMIN_PAUSE_NS);
    }
}
