/* SPDX-License-Identifier: MIT */
/* Asking all nodes of a cluster.
 *
 * The newest map that any seed has names the nodes; each node is then asked for itself, all at
 * once. A slow node must not be called dead, and a dead one must not hold up the answer. The map
 * tells them apart. So a round has a short deadline, and while a node is late that the map calls
 * up, another round follows, with a new map and twice the time. A process that is gone refuses at
 * once. One that hangs is down in the map after a round or two. Only a cluster without a majority
 * takes all rounds. */
#include "cmd/status_internal.h"

#include <stdio.h>

#include "base/errors.h"
#include "base/mem.h"
#include "env/gather.h"
#include "map/address.h"
#include "map/map.h"
#include "map/rights.h"
#include "net/rpc.h"
#include "session/peers.h"

#define ASK_TIMEOUT_NS (800 * NS_PER_MS)
#define ASK_LONGEST_NS (8 * ASK_TIMEOUT_NS) /* so all rounds take 12 to 15 s */

struct questions {
    struct rpc *rpc;
    struct status_question *all;
};

static may_yield int ask(void *context, uint32_t index)
{
    const struct questions *questions = context;
    struct status_question *question = &questions->all[index];
    if (question->call.deadline_ns == 0)
        question->call.deadline_ns = env_now_ns() + ASK_TIMEOUT_NS;
    question->result = rpc_call(questions->rpc, &question->addr, &question->call);
    return 0; /* the others are asked in any case */
}

may_yield void status_ask_all(struct rpc *rpc, struct status_question *all, uint32_t count)
{
    struct questions questions = {rpc, all};
    (void)gather_each(count, (struct gather_width){"status-ask", MAP_NODES_MAX}, ask, &questions);
}

bool status_answer(const struct status_question *question, struct wire_status_rep *ret_reply,
                   struct slice *ret_tail, struct slice *ret_samples)
{
    struct wire_status_rep reply;
    struct slice tail;
    if (question->result < 0 || !rpc_reply_body(&question->call, &reply, sizeof reply, &tail) ||
        reply.sample_bytes > tail.bytes)
        return false;
    *ret_reply = reply;
    *ret_tail = slice_of(tail.data, tail.bytes - reply.sample_bytes);
    *ret_samples = slice_of((const uint8_t *)tail.data + ret_tail->bytes, reply.sample_bytes);
    return true;
}

/* The caller puts the map. NULL: there is none. */
static struct map_view *answer_map(const struct status_question *question,
                                   struct wire_map_get_rep *ret_reply)
{
    const struct rpc_call *call = &question->call;
    struct map_view *map;
    if (question->result < 0 || !rpc_reply_body(call, ret_reply, sizeof *ret_reply, NULL) ||
        call->reply->payload_bytes == 0 ||
        map_view_new(call->reply->payload->data, call->reply->payload_bytes, &map) < 0)
        return NULL;
    return map;
}

/* It asks either the spares or the other seeds. *late: set if one has not answered in time. A spare
 * may have left the cluster. So its refusal says nothing, nor its silence if a seed has refused. */
static may_yield struct map_view *gather_map(struct rpc *rpc, struct status_answers *answers,
                                             bool spares, uint64_t wait_ns, bool *late)
{
    const struct session_seeds *seeds = answers->seeds;
    const uint32_t given = seeds->count - seeds->spare_count;
    const uint32_t first = spares ? given : 0, count = spares ? seeds->spare_count : given;
    struct wire_map_get_req request = {.version = 0};
    struct status_question questions[SESSION_SEEDS_MAX];
    struct map_view *newest = NULL;
    for (uint32_t i = 0; i < count; i++)
        questions[i] = (struct status_question){
            .addr = seeds->addrs[first + i],
            .call = {.type = RPC_MAP_GET, .body = &request, .deadline_ns = env_now_ns() + wait_ns}};
    status_ask_all(rpc, questions, count);
    for (uint32_t i = 0; i < count; i++) {
        struct wire_map_get_rep reply;
        struct map_view *map = answer_map(&questions[i], &reply);
        if (map) {
            if (reply.leader)
                answers->leader = reply.leader;
            if (!newest || map->header->version > newest->header->version) {
                if (newest)
                    map_view_put(newest);
                newest = map;
            } else {
                map_view_put(map);
            }
        }
        const int result = questions[i].result;
        if (!spares && (result == -ENOKEY || result == -EKEYREJECTED || result == -EPERM))
            answers->refused = result;
        *late |= result == -ERR_TIMED_OUT && !(spares && answers->refused < 0);
        rpc_call_fini(&questions[i].call);
    }
    return newest;
}

/* Returns the name of a node that is up and has not answered in time, or NULL. */
static may_yield const char *ask_targets(struct rpc *rpc, struct status_answers *answers,
                                         uint64_t wait_ns)
{
    const struct wire_status_req request = {.samples = answers->samples};
    struct map_view *map = answers->map;
    const uint32_t count = map->header->node_count;
    const char *late = NULL;
    answers->targets = mem_zalloc(count * sizeof *answers->targets);
    for (uint32_t i = 0; i < count; i++) {
        map_node_addr(&map->nodes[i], &answers->targets[i].addr);
        answers->targets[i].call = (struct rpc_call){.type = RPC_STATUS, .body = &request};
        if (map->nodes[i].state == MAP_NODE_UP)
            answers->targets[i].call.deadline_ns = env_now_ns() + wait_ns;
    }
    map_view_tell_revoked(map, rpc);
    map_view_guide(map, rpc);
    status_ask_all(rpc, answers->targets, count);
    rpc_set_guide(rpc, &(struct rpc_guide){0});
    for (uint32_t i = 0; i < count && !late; i++) {
        if (map->nodes[i].state == MAP_NODE_UP && answers->targets[i].result == -ERR_TIMED_OUT)
            late = map->nodes[i].name;
    }
    return late;
}

void status_ask(struct rpc *rpc, struct status_answers *answers)
{
    uint64_t seed_ns = ASK_TIMEOUT_NS;
    for (uint64_t wait_ns = ASK_TIMEOUT_NS;; wait_ns *= 2) {
        bool seeds_late = false;
        answers->map = gather_map(rpc, answers, false, seed_ns, &seeds_late);
        const uint64_t spare_ns = seeds_late ? ASK_TIMEOUT_NS : seed_ns; /* one long wait a round */
        if (!answers->map && answers->seeds->spare_count > 0)
            answers->map = gather_map(rpc, answers, true, spare_ns, &seeds_late);
        const char *late = answers->map ? ask_targets(rpc, answers, wait_ns)
                           : seeds_late ? "the cluster"
                                        : NULL;
        if (!late || !answers->patient || wait_ns >= ASK_LONGEST_NS)
            break;
        if (wait_ns == ASK_TIMEOUT_NS)
            fprintf(stderr, "%s is slow to answer: waiting for up to 15 s\n", late);
        seed_ns *= answers->map ? 1 : 2;
        status_answers_fini(answers);
        answers->leader = 0;
    }
    if (!answers->map)
        return;
    peers_renew(answers->seeds, answers->map);
    status_site_ask(rpc, answers);
}

void status_answers_fini(struct status_answers *answers)
{
    if (!answers->map)
        return;
    for (uint32_t i = 0; i < answers->map->header->node_count; i++)
        rpc_call_fini(&answers->targets[i].call);
    mem_free(answers->targets);
    map_view_put(answers->map);
}
