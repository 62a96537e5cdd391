/* SPDX-License-Identifier: MIT */
#include "site/admin.h"

#include <stdlib.h>

#include "base/mem.h"
#include "client/client_feed.h"
#include "client/client_volume.h"
#include "env/gather.h"
#include "map/admin.h"
#include "map/site.h"

enum { SUM_WIDTH = 32 };
#define AGAIN_NS (200 * NS_PER_MS)
#define STATE_NS (2 * NS_PER_S)

static struct map_site_settings settings_of(struct map_client *map)
{
    return map_client_view(map)->site->settings;
}

int site_invite(struct map_client *map, uint64_t deadline_ns,
                struct site_invitation *ret_invitation)
{
    struct site_invitation invitation = {.secret = {env_entropy_u64(), env_entropy_u64()}};
    struct wire_node_invite_rep known;
    int result = map_client_invite(map, deadline_ns, &known); /* for the fingerprint */
    if (result < 0)
        return result;
    struct map_site_settings settings = settings_of(map);
    if (settings.state == MAP_SITE_PAIRED)
        return -EEXIST;
    if (settings.last_number == MAP_SITE_NUMBER_MAX)
        return -ENOSPC;
    invitation.cluster = map_client_view(map)->header->cluster;
    memcpy(invitation.print, known.print, sizeof invitation.print);
    invitation.after = (uint32_t)settings.version;
    key_hash(invitation.secret, sizeof invitation.secret, settings.invitation);
    settings.invited_ns = env_wall_ns() + SITE_INVITED_NS;
    result = map_client_set_site(map, &settings, NULL, deadline_ns);
    if (result == 0)
        *ret_invitation = invitation;
    return result;
}

int site_end_invitation(struct map_client *map, uint64_t deadline_ns)
{
    struct map_site_settings settings = settings_of(map);
    if (!map_site_may_join_again(&settings))
        return 0;
    settings.invited_ns = 0;
    return map_client_set_site(map, &settings, NULL, deadline_ns);
}

/* ---- joining --------------------------------------------------------------------------------- */

struct joining {
    struct wire_site_join_req req;
    struct wire_site_join_rep rep;
    char key[KEY_TEXT_MAX];
};

static may_yield int ask_to_join(struct rpc *rpc, const struct net_addr *addr,
                                 struct joining *joining, uint64_t deadline_ns)
{
    struct rpc_call call = {
        .type = RPC_SITE_JOIN, .body = &joining->req, .deadline_ns = deadline_ns};
    struct slice key = {0};
    int result = rpc_call(rpc, addr, &call);
    if (result == 0 &&
        (!rpc_reply_body(&call, &joining->rep, sizeof joining->rep, &key) || key.bytes == 0 ||
         key.bytes >= sizeof joining->key || joining->rep.number > MAP_SITE_NUMBER_MAX))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0)
        memcpy(joining->key, key.data, key.bytes);
    rpc_call_fini(&call);
    return result;
}

/* As a stranger, who shows the secret only to the authority of the invitation. One node's refusal
 * is not the last word: its clock may be wrong, and the invitation good. */
static may_yield int get_key(const struct site_invitation *invitation, const struct net_addr *addrs,
                             uint32_t addr_count, struct joining *joining, uint64_t deadline_ns)
{
    struct rpc_identity identity = {
        .cluster = invitation->cluster, .secret = invitation->asker, .dial.far = true};
    char stranger[KEY_TEXT_MAX];
    key_stranger(&invitation->cluster, invitation->print, stranger);
    int result = net_key_get(stranger, &identity.dial.key);
    if (result < 0)
        return result;
    struct rpc *rpc = rpc_new(&identity);
    bool refused = false;
    for (uint32_t i = 0, in_vain = 0;; i++) {
        result = ask_to_join(rpc, &addrs[i % addr_count], joining, deadline_ns);
        if (result == 0 || result == -EALREADY || result == -ENOSPC || result == -ERR_CORRUPT_WIRE)
            return result;
        const bool may_pass = result == -ERR_BUSY || result == -ERR_CONN_LOST;
        refused |= result == -EACCES;
        in_vain = may_pass ? 0 : in_vain + 1;
        if (in_vain == addr_count || env_now_ns() >= deadline_ns)
            return refused ? -EACCES : result;
        fiber_sleep(may_pass ? AGAIN_NS : 0);
    }
}

static may_yield int check_empty(struct client *client)
{
    const struct client_cred root = {.checked = true};
    const struct client_readdir what = {.dir = CFS_ROOT_INO, .bytes = 4096};
    struct client_dir_page page;
    struct client_dirent entry;
    int result = client_readdir(client, &root, &what, &page);
    if (result < 0)
        return result;
    result = client_dir_next(&page, &entry);
    client_dir_page_fini(&page);
    return result > 0 ? -ENOTEMPTY : result;
}

int site_join(struct client *client, const struct site_invitation *invitation,
              const struct net_addr *addrs, uint32_t addr_count, uint64_t deadline_ns)
{
    struct map_client *map = client_map(client);
    struct map_site_settings settings = settings_of(map);
    const struct format_uuid own = map_client_view(map)->header->cluster;
    struct joining joining = {.req = {.cluster = own,
                                      .secret = {invitation->secret[0], invitation->secret[1]},
                                      .last_number = settings.last_number,
                                      .after = invitation->after}};
    assert(addr_count > 0 && addr_count <= MAP_SITE_ADDRS_MAX);
    const bool is_peer = memcmp(&settings.peer, &invitation->cluster, sizeof own) == 0;
    if (memcmp(&own, &invitation->cluster, sizeof own) == 0)
        return -EINVAL;
    if (settings.state == MAP_SITE_PAIRED && is_peer && settings.key == 0)
        return map_client_set_site(map, &settings, NULL, deadline_ns); /* some may lack that map */
    if (settings.state != MAP_SITE_NONE)
        return -EEXIST;
    int result = check_empty(client);
    if (result == 0) /* the invitation is not to be used up by somebody who may not join */
        result = map_client_set_site(map, &settings, NULL, deadline_ns);
    if (result == 0)
        result = get_key(invitation, addrs, addr_count, &joining, deadline_ns);
    if (result < 0)
        return result;
    settings = settings_of(map);
    settings.state = MAP_SITE_PAIRED;
    settings.peer = invitation->cluster;
    settings.number = settings.last_number = (uint16_t)joining.rep.number;
    settings.key = settings.invited_ns = 0;
    settings.addr_count = (uint16_t)addr_count;
    for (uint32_t i = 0; i < addr_count; i++) {
        memcpy(settings.addrs[i].ip, addrs[i].ip, sizeof settings.addrs[i].ip);
        settings.addrs[i].port = addrs[i].port;
    }
    /* The invitation is used up, so this gets its time in any case. */
    return map_client_set_site(map, &settings, joining.key,
                               MAX(deadline_ns, env_now_ns() + SITE_ADMIN_NS));
}

/* Before a volume may become one that only the other site changes. What mounts keep back would be
 * refused afterwards. */
static may_yield int flush_mounts(struct client *client)
{
    uint32_t silent;
    return client_flush_mounts(client, NULL, CFS_ROOT_INO, &silent);
}

int site_set_state(struct client *client, enum map_site_state state, uint64_t deadline_ns)
{
    struct map_client *map = client_map(client);
    int result = site_end_invitation(map, deadline_ns); /* else revoking changes the settings */
    if (result < 0)
        return result;
    struct map_site_settings settings = settings_of(map);
    if (settings.state == MAP_SITE_NONE)
        return -ENOENT;
    if (state == MAP_SITE_PAIRED && settings.state == MAP_SITE_ALONE)
        result = flush_mounts(client);
    if (state == MAP_SITE_NONE && settings.key != 0)
        result = map_client_revoke_key(map, settings.key, deadline_ns);
    if (state == MAP_SITE_NONE) {
        settings.peer = (struct format_uuid){0};
        settings.key = settings.addr_count = settings.paused = 0;
    }
    settings.state = state;
    settings.invited_ns = 0;
    return result < 0 ? result : map_client_set_site(map, &settings, NULL, deadline_ns);
}

int site_set_send_here(struct client *client, uint32_t id, enum map_send send, uint64_t deadline_ns)
{
    const struct map_view *view = map_client_view(client_map(client));
    const struct map_volume *volume = map_view_volume(view, id);
    if (!volume)
        return -ENOENT;
    /* Also "inherit" may mean "in", and so may the setting of a volume inside one that was off. */
    const bool may_close =
        send == MAP_SEND_IN || send == MAP_SEND_INHERIT || volume->send == MAP_SEND_OFF;
    const int result = may_close && volume->send != send ? flush_mounts(client) : 0;
    return result < 0
               ? result
               : map_client_set_volume(client_map(client), id, MAP_VOLUME_SEND, send, deadline_ns);
}

int site_set_volume(struct client *client, uint32_t id, enum map_volume_setting setting,
                    uint32_t value, uint64_t deadline_ns)
{
    struct map_client *map = client_map(client);
    const struct map_volume *volume = map_view_volume(map_client_view(map), id);
    assert(setting == MAP_VOLUME_SEND || setting == MAP_VOLUME_LOCKS);
    if (!volume || volume->root == 0)
        return -ENOENT;
    const uint64_t root = volume->root;
    const int result = setting == MAP_VOLUME_SEND
                           ? site_set_send_here(client, id, (enum map_send)value, deadline_ns)
                           : map_client_set_volume(map, id, setting, value, deadline_ns);
    return result < 0 ? result : client_tell_site(client, root);
}

/* ---- the state ------------------------------------------------------------------------------- */

int site_lag_add(struct site_lag *lag, struct slice sums)
{
    struct wire_feed_sum more;
    if (sums.bytes % sizeof more != 0)
        return -ERR_CORRUPT_WIRE;
    for (uint32_t at = 0; at < sums.bytes; at += sizeof more) {
        uint32_t i = 0;
        memcpy(&more, (const uint8_t *)sums.data + at, sizeof more);
        while (i < lag->count && lag->sums[i].root < more.root)
            i++;
        if (lag->count == FEED_SUMS_MAX) {
            i = MIN(i, lag->count - 1); /* it counts as its neighbour's */
        } else if (i == lag->count || lag->sums[i].root != more.root) {
            lag->sums = mem_realloc(lag->sums, (lag->count + 1) * sizeof more);
            memmove(lag->sums + i + 1, lag->sums + i, (lag->count++ - i) * sizeof more);
            lag->sums[i] = (struct wire_feed_sum){.root = more.root};
        }
        struct wire_feed_sum *sum = &lag->sums[i];
        sum->inodes += more.inodes;
        sum->bytes += more.bytes;
        if (more.oldest != 0 && (sum->oldest == 0 || more.oldest < sum->oldest))
            sum->oldest = more.oldest;
    }
    return 0;
}

struct summing {
    struct client *client;
    struct site_state *state;
    uint64_t deadline_ns;
};

static may_yield int sum_group(void *context, uint32_t index)
{
    const struct summing *summing = context;
    struct site_state *state = summing->state;
    struct client_feed_call call = {
        .type = RPC_FEED_SUM,
        .group = map_client_view(client_map(summing->client))->groups[index].id,
        .deadline_ns = summing->deadline_ns,
    };
    int result = client_feed_call(summing->client, &call);
    if (result == 0) {
        state->out.partial |= !call.rep.eof;
        state->conflicts += call.rep.cookie;
        state->node = index == 0 ? (uint32_t)call.rep.open_id : state->node;
        result = site_lag_add(&state->out, slice_of(call.tail, call.rep.tail_bytes));
    }
    mem_free(call.tail);
    return result;
}

int site_sum_feeds(struct client *client, uint64_t deadline_ns, struct site_state *ret_state)
{
    const struct map_view *view = map_client_view(client_map(client));
    struct summing summing = {client, ret_state, deadline_ns};
    *ret_state = (struct site_state){0};
    const struct gather_width width = {"site-sum", SUM_WIDTH};
    int result = gather_each(view->header->meta_groups, width, sum_group, &summing);
    ret_state->out.partial |= map_view_is_unseeded(map_client_view(client_map(client)));
    return result;
}

static may_yield int ask_line(struct client *client, struct site_state *state)
{
    const struct map_node *node = map_view_node(map_client_view(client_map(client)), state->node);
    const struct wire_site_state_req req = {0};
    struct rpc_call call = {
        .type = RPC_SITE_STATE, .body = &req, .deadline_ns = env_now_ns() + STATE_NS};
    struct net_addr addr;
    struct slice sums;
    if (!node || node->state != MAP_NODE_UP)
        return -ENOTCONN;
    map_node_addr(node, &addr);
    int result = rpc_call(client_asker(client)->rpc, &addr, &call);
    if (result == 0 && (!rpc_reply_body(&call, &state->line, sizeof state->line, &sums) ||
                        state->line.rest >= SITE_RESTS || state->line.peer_rest >= SITE_RESTS))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0)
        result = site_lag_add(&state->in, sums);
    state->in.partial = state->line.partial;
    rpc_call_fini(&call);
    return result;
}

int site_ask_state(struct client *client, uint64_t deadline_ns, struct site_state *ret_state)
{
    int result = site_sum_feeds(client, deadline_ns, ret_state);
    int error = result == 0 ? ask_line(client, ret_state) : result;
    if (error == 0 && ret_state->out.count + ret_state->in.count == 0) {
        struct site_state again; /* what has come meanwhile may have made a report here */
        result = site_sum_feeds(client, deadline_ns, &again);
        ret_state->out = again.out;
        ret_state->conflicts = again.conflicts;
    }
    if (error < 0)
        ret_state->line = (struct wire_site_state_rep){
            .silent_ns = UINT64_MAX,
            .lag_age_ns = UINT64_MAX,
            .line_error = error,
            .rest = site_rest_at(map_client_view(client_map(client)), env_wall_ns())};
    return result;
}

void site_state_fini(struct site_state *state)
{
    mem_free(state->out.sums);
    mem_free(state->in.sums);
    *state = (struct site_state){0};
}

enum wire_site_rest site_rest_at(const struct map_view *view, uint64_t wall_ns)
{
    const struct map_site_settings *settings = &view->site->settings;
    if (settings->state != MAP_SITE_PAIRED)
        return SITE_ALONE;
    if (settings->paused)
        return SITE_PAUSED;
    if (!map_site_is_open(settings, wall_ns))
        return SITE_CLOSED;
    return map_view_is_unseeded(view) ? SITE_SEEDS : SITE_RUNS;
}
