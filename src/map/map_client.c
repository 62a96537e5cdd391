/* SPDX-License-Identifier: MIT */
#include "map/client_internal.h"

#include "base/errors.h"
#include "base/log.h"
#include "base/mem.h"
#include "env/gather.h"
#include "format/wire_raft.h"
#include "map/address.h"
#include "map/map_delta.h"
#include "map/rights.h"
#include "net/level.h"

/* Follow the map of the cluster.
 *
 * One fiber long-polls the leader, because the leader knows of a change first. While the leader is
 * not known, the fiber asks the seeds and the voters of the map in turn, with short pauses. So a
 * change arrives here one message after it was committed, and a quiet cluster costs one small
 * request a second. A second fiber hands each new map to the owner's callback, which may take its
 * time.
 *
 * A new client does not wait for a silent seed: it asks one more each STAGGER_NS. So it has four
 * questions under way at most, and only one if that is answered soon. It hurries for one round
 * only. Thousands of clients may wait for a cluster that is down. */

#define RETRY_FIRST_NS    (20 * NS_PER_MS)
#define RETRY_MAX_NS      (300 * NS_PER_MS)
#define REJECTIONS_MAX    32 /* in a row; then the key will hardly count again */
#define REJECTED_NS       (10 * NS_PER_S)
#define ASK_TIMEOUT_NS    (400 * NS_PER_MS)
#define STAGGER_NS        (ASK_TIMEOUT_NS / 4)
#define HEARSAY_NS        (700 * NS_PER_MS) /* more than an election takes */
#define SEEK_TRIES        8
#define SUSPECT_TRIES     8
#define SUSPECT_PAUSE_NS  (60 * NS_PER_MS)
#define CHANGE_TIMEOUT_NS (3 * NS_PER_S)
#define CHANGE_PAUSE_NS   (30 * NS_PER_MS)

struct map_view *map_client_view(struct map_client *client)
{
    return client->view;
}

const struct map_rights *map_client_rights(const struct map_client *client)
{
    const struct map_key *key = client->view ? map_view_key(client->view, client->key) : NULL;
    const struct rpc_caller self = {.role = key ? KEY_MOUNT : KEY_ADMIN, .key = client->key};
    return map_view_rights(client->view, &self); /* only keys that it lists have limits */
}

uint64_t map_client_acting_version(const struct map_client *client)
{
    return client->notified_version;
}

bool map_client_leader(struct map_client *client, struct net_addr *ret_addr)
{
    if (client->leader_known)
        *ret_addr = client->leader;
    return client->leader_known;
}

void map_client_wait_leader(struct map_client *client, uint64_t deadline_ns)
{
    (void)waitq_wait(&client->leader_news, deadline_ns); /* the caller looks again either way */
}

void map_client_news_for_leader(struct map_client *client)
{
    waitq_wake_all(&client->leader_news);
}

void map_client_leader_failed(struct map_client *client, const struct net_addr *addr)
{
    if (client->leader_known && memcmp(&client->leader, addr, sizeof *addr) == 0) {
        client->leader_known = false;
        client->failed_leader = *addr;
        client->failed_until_ns = env_now_ns() + HEARSAY_NS;
    }
    map_client_poke(client);
}

/* The node at `from` says who leads. Voters may not know yet that a leader is gone: that the one
 * that has just failed us still leads is to be heard from itself. */
static void leader_set(struct map_client *client, uint32_t node, const struct net_addr *from)
{
    const struct map_node *found =
        client->view && node != 0 ? map_view_node(client->view, node) : NULL;
    if (!found) {
        client->leader_known = false;
        return;
    }
    struct net_addr addr;
    map_node_addr(found, &addr);
    if (env_now_ns() < client->failed_until_ns && memcmp(&addr, from, sizeof addr) != 0 &&
        memcmp(&addr, &client->failed_leader, sizeof addr) == 0)
        return;
    bool same = client->leader_known && memcmp(&addr, &client->leader, sizeof addr) == 0;
    client->leader = addr;
    client->leader_node = node;
    client->leader_known = true;
    if (!same)
        waitq_wake_all(&client->leader_news);
}

/* End the connections to processes that were declared dead. A process that just fell silent breaks
 * no connection, so those who wait for it are told here. */
static void cut_dead(struct map_client *client, const struct map_view *before,
                     const struct map_view *view)
{
    for (uint32_t i = 0; before && i < before->header->node_count; i++) {
        const struct map_node *was = &before->nodes[i];
        const struct map_node *is = map_view_node(view, was->id);
        if (was->state != MAP_NODE_UP ||
            (is && is->state == MAP_NODE_UP && is->incarnation == was->incarnation))
            continue;
        struct net_addr addr;
        map_node_addr(was, &addr);
        rpc_cut(client->rpc, &addr);
    }
}

static void view_take(struct map_client *client, struct map_view *view)
{
    if (client->view && view->header->version <= client->view->header->version) {
        map_view_put(view);
        return;
    }
    struct map_view *before = client->view;
    map_client_look_for_fence(client, view);
    client->view = view;
    rpc_hear_level(client->rpc, view->header->level);
    waitq_wake_all(&client->newer);
    cut_dead(client, before, view);
    if (rpc_identity(client->rpc)->node == 0) /* a node has its gate */
        map_view_tell_revoked(view, client->rpc);
    if (!before)
        rpc_review_addrs(client->rpc); /* a node never gets other ones */
    map_view_put(before);
}

/* ---- asking ---------------------------------------------------------------------------------- */

static uint32_t voters_find(const struct map_client *client, struct net_addr *ret_addrs)
{
    uint32_t count = 0;
    for (uint32_t i = 0; client->view && i < client->view->header->node_count; i++) {
        if (client->view->nodes[i].voter == MAP_VOTER_FULL && count < RAFT_VOTERS_MAX)
            map_node_addr(&client->view->nodes[i], &ret_addrs[count++]);
    }
    return count;
}

/* Any node of the map knows the next one (map_relay.c). */
static struct net_addr any_node(const struct map_client *client, uint32_t number)
{
    const struct map_header *header = client->view->header;
    struct net_addr addr;
    map_node_addr(&client->view->nodes[number % header->node_count], &addr);
    return addr;
}

/* The next of the seeds and voters. If none of them answers, others may have taken their place
 * since the map that we know. */
static struct net_addr candidate_next(struct map_client *client)
{
    struct net_addr voters[RAFT_VOTERS_MAX];
    uint32_t count = voters_find(client, voters);
    uint32_t number = client->next_candidate++, at = number % (client->seed_count + count);
    if (client->view && client->failures > client->seed_count + count && number % 2)
        return any_node(client, number / 2);
    struct net_addrs addrs;
    if (at >= client->seed_count)
        return voters[at - client->seed_count];
    rpc_addrs(client->rpc, &client->seeds[at], &addrs);
    return addrs.at[0]; /* one peer for each process */
}

static int take_reply(struct map_client *client, const struct net_addr *from,
                      const struct rpc_call *call)
{
    struct wire_map_get_rep reply;
    if (!rpc_reply_body(call, &reply, sizeof reply, NULL))
        return -ERR_CORRUPT_WIRE;
    int result = 0;
    client->key = reply.key;
    uint32_t bytes = call->reply->payload_bytes;
    bool crossed = reply.delta && client->view && client->view->header->version >= reply.version;
    if (bytes > 0 && !crossed) {
        struct map_view *view = NULL;
        const uint8_t *data = call->reply->payload->data;
        if (!reply.delta)
            result = map_view_new(data, bytes, &view);
        else
            result = client->view ? map_delta_apply(client->view, data, bytes, &view)
                                  : -ERR_CORRUPT_WIRE;
        client->wants_whole = result < 0;
        if (result == 0)
            view_take(client, view);
        else
            log_warn("map-get", "error=%s effect=\"asks for the whole map\"", error_name(result));
    }
    leader_set(client, reply.leader, from);
    return result;
}

static bool is_cut_off(const struct map_client *client)
{
    return client->missed && env_now_ns() >= client->led_ns + MAP_POLL_WAIT_NS + MAP_POLL_SLACK_NS;
}

uint64_t map_client_cut_off_ns(const struct map_client *client)
{
    return is_cut_off(client) ? client->led_ns : UINT64_MAX;
}

uint64_t map_client_back_ns(const struct map_client *client)
{
    return client->back_ns;
}

static void note_leader_answer(struct map_client *client)
{
    if (is_cut_off(client))
        client->back_ns = env_now_ns();
    client->led_ns = env_now_ns();
    client->missed = false;
}

/* One MAP_GET. 0, or an error of the call. */
static may_yield int ask(struct map_client *client, const struct net_addr *addr, uint64_t wait_ns)
{
    struct wire_map_get_req body = {
        .version = client->view ? client->view->header->version : 0,
        .wait_ms = (uint32_t)(wait_ns / NS_PER_MS),
        .delta = !client->wants_whole,
    };
    memcpy(body.client_name, client->name, sizeof body.client_name);
    uint64_t timeout = wait_ns > 0 ? wait_ns + MAP_POLL_SLACK_NS : ASK_TIMEOUT_NS;
    struct rpc_call call = {
        .type = RPC_MAP_GET, .body = &body, .deadline_ns = env_now_ns() + timeout};
    int result = rpc_call(client->rpc, addr, &call);
    if (result >= 0)
        result = take_reply(client, addr, &call);
    if (result == 0 && client->leader_known && memcmp(addr, &client->leader, sizeof *addr) == 0)
        note_leader_answer(client);
    client->missed |= result < 0 || !client->leader_known;
    rpc_call_fini(&call);
    return result;
}

static bool is_refusal(int result)
{
    return result == -ENOKEY || result == -EKEYREJECTED || result == -EPERM ||
           result == -ERR_WRONG_VERSION;
}

/* A spare may be of another cluster by now. So its refusal does not end the search. */
static bool is_spare(const struct map_client *client, const struct net_addr *addr)
{
    for (uint32_t i = 0; i < client->seed_count; i++) {
        if (memcmp(addr, &client->seeds[i], sizeof *addr) == 0)
            return i >= client->seed_count - client->spare_count;
    }
    return false;
}

struct seeker {
    struct map_client *client;
    struct net_addr seed;
};

static may_yield void seeker_fiber(void *arg)
{
    struct seeker *seeker = arg;
    struct map_client *client = seeker->client;
    const int result = ask(client, &seeker->seed, 0);
    if (is_refusal(result) && !is_spare(client, &seeker->seed))
        client->refusal = result;
    client->seeking--;
    waitq_wake_all(&client->newer);
    mem_free(seeker);
}

/* The first round. It ends with the first map, or when all seeds have failed. */
static may_yield void seek(struct map_client *client)
{
    const uint32_t others = client->seed_count - client->spare_count;
    const uint32_t first = client->next_candidate;
    for (uint32_t i = 0; i < client->seed_count && !client->view; i++) {
        struct seeker *seeker = mem_alloc(sizeof *seeker);
        *seeker = (struct seeker){client, client->seeds[i < others ? (first + i) % others : i]};
        client->seeking++;
        fiber_spawn("map-seek", seeker_fiber, seeker);
        const uint64_t next_ns = i + 1 < client->seed_count ? env_now_ns() + STAGGER_NS : 0;
        for (int late = 0; !late && !client->view && client->seeking > 0;)
            late = waitq_wait(&client->newer, next_ns);
    }
    if (client->view || client->refusal == 0)
        return;
    client->failures = client->seed_count;
    waitq_wake_all(&client->newer);
}

static may_yield void poll_fiber(void *arg)
{
    struct map_client *client = arg;
    if (client->seed_count > 1 && rpc_identity(client->rpc)->node == 0)
        seek(client); /* not nodes: at a cold start, each would connect to all its seeds at once */
    for (;;) {
        bool to_leader = client->leader_known && client->view;
        struct net_addr addr = to_leader ? client->leader : candidate_next(client);
        int result = ask(client, &addr, to_leader ? MAP_POLL_WAIT_NS : 0);
        if (result < 0 && to_leader && memcmp(&addr, &client->leader, sizeof addr) == 0)
            client->leader_known = false;
        bool refused = is_refusal(result);
        client->refusal = refused && !is_spare(client, &addr) ? result : 0;
        client->rejections = result == -EKEYREJECTED ? client->rejections + 1 : 0;
        bool settled = result == 0 && client->leader_known && client->view;
        if (settled) {
            client->failures = 0;
            continue;
        }
        uint64_t pause = RETRY_FIRST_NS << MIN(client->failures, 8u);
        client->failures++;
        if (refused)
            waitq_wake_all(&client->newer);
        pause = client->rejections > REJECTIONS_MAX ? REJECTED_NS : MIN(pause, RETRY_MAX_NS);
        map_client_wait_leader(client, env_now_ns() + pause);
    }
}

static may_yield void notify_fiber(void *arg)
{
    struct map_client *client = arg;
    for (;;) {
        if (!client->view || client->view->header->version == client->notified_version) {
            (void)waitq_wait(&client->newer, 0); /* as long as nothing changes */
            continue;
        }
        struct map_view *view = map_view_get(client->view);
        if (client->fenced && client->void_version > client->notified_version)
            client->fenced(client->fenced_context);
        if (client->changed)
            client->changed(client->context, view);
        client->notified_version = view->header->version;
        rpc_set_map_version(client->rpc, client->notified_version); /* F1 in fence.c */
        map_view_put(view);
    }
}

struct asked {
    struct map_client *client;
    uint32_t count;
    uint32_t answers;
    struct net_addr addrs[RAFT_VOTERS_MAX];
};

static may_yield int ask_one(void *context, uint32_t index)
{
    struct asked *asked = context;
    bool answered = ask(asked->client, &asked->addrs[index], 0) == 0;
    asked->answers += answered;
    return 0;
}

/* The leader, or all voters at once until one of them knows the next: the polling fiber may wait
 * for a leader that has fallen silent, and a server that finds no other in time counts as dead. */
static may_yield void poke_fiber(void *arg)
{
    struct map_client *client = arg;
    const struct gather_width width = {"map-ask", RAFT_VOTERS_MAX};
    for (uint32_t i = 0; i == 0 || (i < SEEK_TRIES && !client->leader_known); i++) {
        struct asked asked = {.client = client, .count = 1};
        asked.addrs[0] = client->leader_known ? client->leader : candidate_next(client);
        if (!client->leader_known && client->view)
            asked.count = MAX(voters_find(client, asked.addrs), 1u);
        (void)gather_each(asked.count, width, ask_one, &asked);
        if (asked.answers == 0 || !client->leader_known)
            fiber_sleep(MIN(RETRY_FIRST_NS << i, RETRY_MAX_NS));
    }
    client->poking = false;
}

void map_client_poke(struct map_client *client)
{
    if (client->poking)
        return;
    client->poking = true;
    fiber_spawn("map-poke", poke_fiber, client);
}

int map_client_refusal(const struct map_client *client)
{
    return client->failures >= client->seed_count ? client->refusal : 0;
}

int map_client_wait_newer(struct map_client *client, uint64_t version, uint64_t deadline_ns)
{
    while (!client->view || client->view->header->version <= version) {
        if (!client->view && map_client_refusal(client) < 0 && deadline_ns)
            return client->refusal;
        if (waitq_wait(&client->newer, deadline_ns) == -ERR_TIMED_OUT)
            return -ERR_TIMED_OUT;
    }
    return 0;
}

void map_client_set_seeds(struct map_client *client, const struct net_addr *seeds, uint32_t count)
{
    assert(count > 0);
    client->seed_count = MIN(count, (uint32_t)CLIENT_SEEDS_MAX);
    memcpy(client->seeds, seeds, client->seed_count * sizeof *seeds);
    client->spare_count = 0;
}

void map_client_set_spares(struct map_client *client, uint32_t count)
{
    assert(count < client->seed_count);
    client->spare_count = count;
    client->next_candidate %= client->seed_count - count;
}

struct map_client *map_client_start(struct rpc *rpc, const struct net_addr *seeds,
                                    uint32_t seed_count,
                                    may_yield void (*changed)(void *context, struct map_view *view),
                                    void *context)
{
    struct map_client *client = mem_zalloc(sizeof *client);
    client->rpc = rpc;
    map_client_set_seeds(client, seeds, seed_count);
    client->next_candidate = (uint32_t)(env_entropy_u64() % client->seed_count);
    client->changed = changed;
    client->context = context;
    waitq_init(&client->newer);
    waitq_init(&client->leader_news);
    map_client_guide(client);
    fiber_spawn("map-poll", poll_fiber, client);
    fiber_spawn("map-notify", notify_fiber, client);
    return client;
}

void map_client_set_name(struct map_client *client, const char *name)
{
    memset(client->name, 0, sizeof client->name);
    size_t count = strlen(name);
    memcpy(client->name, name, MIN(count, sizeof client->name - 1));
}

/* ---- telling the leader ---------------------------------------------------------------------- */

int map_client_call_leader(struct map_client *client, struct rpc_call *call)
{
    struct net_addr addr;
    if (!map_client_leader(client, &addr)) {
        map_client_poke(client);
        return -ERR_NOT_LEADER;
    }
    int result = rpc_call(client->rpc, &addr, call);
    if (result == -ERR_NOT_LEADER || result == -ERR_CONN_LOST || result == -ERR_CONN_REFUSED ||
        result == -ERR_TIMED_OUT) {
        map_client_leader_failed(client, &addr);
        result = -ERR_NOT_LEADER;
    }
    return result;
}

struct suspect {
    struct map_client *client;
    uint32_t node;
    uint64_t incarnation;
};

static may_yield void suspect_fiber(void *arg)
{
    struct suspect *suspect = arg;
    struct map_client *client = suspect->client;
    for (uint32_t i = 0; i < SUSPECT_TRIES; i++) {
        const struct map_node *node =
            client->view ? map_view_node(client->view, suspect->node) : NULL;
        if (!node || node->state != MAP_NODE_UP || node->incarnation != suspect->incarnation)
            break; /* known by now */
        struct wire_node_suspect_req body = {.node = suspect->node,
                                             .incarnation = suspect->incarnation};
        struct rpc_call call = {
            .type = RPC_NODE_SUSPECT, .body = &body, .deadline_ns = env_now_ns() + ASK_TIMEOUT_NS};
        int result = map_client_call_leader(client, &call);
        rpc_call_fini(&call);
        if (result == 0)
            break;
        map_client_wait_leader(client, env_now_ns() + SUSPECT_PAUSE_NS);
    }
    client->suspects--;
    mem_free(suspect);
}

void map_client_suspect(struct map_client *client, uint32_t node, uint64_t incarnation)
{
    if (client->suspects == CLIENT_SUSPECTS_MAX)
        return; /* a hint; the lease will tell */
    client->suspects++;
    struct suspect *suspect = mem_alloc(sizeof *suspect);
    *suspect = (struct suspect){client, node, incarnation};
    fiber_spawn("map-suspect", suspect_fiber, suspect);
}

int map_client_change_group(struct map_client *client, uint32_t group, uint32_t epoch,
                            enum group_change_op op, uint32_t node, uint64_t deadline_ns)
{
    for (;;) {
        uint64_t now = env_now_ns();
        if (deadline_ns != 0 && now >= deadline_ns)
            return -ERR_TIMED_OUT;
        uint64_t limit = now + CHANGE_TIMEOUT_NS;
        struct wire_group_change_req body = {
            .group = group, .epoch = epoch, .op = op, .node = node};
        struct rpc_call call = {.type = RPC_GROUP_CHANGE, .body = &body};
        call.deadline_ns = deadline_ns != 0 ? MIN(limit, deadline_ns) : limit;
        int result = map_client_call_leader(client, &call);
        struct wire_group_change_rep reply;
        bool answered = rpc_reply_body(&call, &reply, sizeof reply, NULL);
        rpc_call_fini(&call);
        if (answered && (result == 0 || result == -ERR_CAS_FAILED) && reply.map_version > 0) {
            /* Fetch the new map, so that the caller sees the result. */
            map_client_poke(client);
            int seen = map_client_wait_newer(client, reply.map_version - 1, call.deadline_ns);
            return seen < 0 ? seen : result;
        }
        if (result != -ERR_NOT_LEADER && result != -ERR_BUSY)
            return result;
        map_client_wait_leader(client, env_now_ns() + CHANGE_PAUSE_NS);
    }
}
