/* SPDX-License-Identifier: MIT */
/* One request to the primary of a group, until it is answered.
 *
 * Problem. Clients, and servers that need other groups, know what a request is about. Who serves
 * that changes while they ask: primaries die, move and lose replies.
 *
 * Way. Find the primary in the newest map, send, judge the answer, pause, repeat. Attempts are not
 * told from repetitions here: who asks sees to it that a request may happen twice, or marks the
 * later ones (retry_flags).
 *
 * An attempt in the air is a *flight*. It is on the heap because its caller may leave before it
 * lands: when a new map names another primary, or the same one restarted, nobody answers from
 * the old place any more, and waiting for the connection to notice would cost the whole lease.
 *
 * Invariants.
 * A1. A request ends with an answer that is final, at its deadline, or when its caller drops it.
 * A2. Errors of the way there (no map, no primary, no connection, no reply) are never final, but
 *     for a peer that speaks another language, or does not want us.
 * A3. A request that leans on what a fence has taken away is not sent again (F5 in fence.c).
 * A4. Whoever is refused a connection reports it: the leader checks, and acts.
 * A5. A request is in *doubt* from its first attempt that may have arrived. Servers forget what a
 *     silent session has done. So the request counts as *forgotten* after MAP_ASK_MEMORY_NS of
 *     doubt. That time begins anew with each answer of a primary that has its lease. The wall clock
 *     counts, too, because the other one stands still while the machine is suspended.
 * A6. Each attempt of a request with a throttle waits for room there. The deadline is for silence.
 *     So the time in which bytes of earlier requests arrive does not count (N5 in net/throttle.c).
 *     Nor does an attempt that times out behind late answers. But on a link that is too slow, these
 *     are the answers to its own earlier attempts. So that excuse ends after DRAIN_NS. */
#include "map/map_internal.h"

#include "base/errors.h"
#include "base/mem.h"
#include "base/plant.h"

enum { FREE_FLIGHTS_MAX = 64 };
#define DRAIN_NS (240 * NS_PER_S) /* A6; 3 Mbit/s carry all runs of write-behind in that time */

struct flight {
    struct rpc_async async;
    struct list link; /* in asker->flights or asker->free_flights */
    struct map_asker *asker;
    struct waitq wait;
    uint32_t group;
    uint32_t node;
    uint64_t incarnation;
    bool done;
    bool abandoned;
};

/* Where an attempt goes; a copy, because views do not survive a yield. */
struct place {
    struct net_addr addr;
    uint64_t map_version;
    uint64_t incarnation;
    uint32_t group;
    uint32_t epoch;
    uint32_t node;
    uint32_t cold_starts;
};

static struct flight *flight_new(struct map_asker *asker, const struct place *place)
{
    struct list *link = list_pop_front(&asker->free_flights);
    struct flight *flight = link ? list_entry(link, struct flight, link) : NULL;
    if (flight)
        asker->free_flight_count--;
    else
        flight = mem_alloc(sizeof *flight);
    memset(flight, 0, sizeof *flight);
    flight->asker = asker;
    flight->group = place->group;
    flight->node = place->node;
    flight->incarnation = place->incarnation;
    waitq_init(&flight->wait);
    list_push_back(&asker->flights, &flight->link);
    return flight;
}

static void flight_free(struct flight *flight)
{
    struct map_asker *asker = flight->asker;
    assert(flight->done && waitq_empty(&flight->wait));
    list_remove(&flight->link);
    if (asker->free_flight_count >= FREE_FLIGHTS_MAX) {
        mem_free(flight);
        return;
    }
    asker->free_flight_count++;
    list_push_front(&asker->free_flights, &flight->link);
}

static void flight_landed(struct rpc_async *async)
{
    struct flight *flight = container_of(async, struct flight, async);
    assert(!flight->done);
    flight->done = true;
    if (flight->abandoned) {
        rpc_call_fini(&async->call);
        flight_free(flight);
        return;
    }
    waitq_wake_all(&flight->wait);
}

static bool flight_hopeless(const struct flight *flight)
{
    const struct map_view *view = map_client_view(flight->asker->map);
    assert(view);
    const struct map_group *group = map_view_group(view, flight->group);
    const struct map_node *node = map_view_node(view, flight->node);
    return !group || group->primary != flight->node || !node ||
           node->incarnation != flight->incarnation;
}

/* A new map is here: attempts that wait for somebody who is no longer in charge are given up. */
static may_yield void follow_fiber(void *arg)
{
    struct map_asker *asker = arg;
    uint64_t version = 0;
    for (;;) {
        if (map_client_wait_newer(asker->map, version, 0) < 0)
            continue; /* no deadline: this is not how it ends */
        version = map_client_view(asker->map)->header->version;
        map_asker_look(asker);
    }
}

void map_asker_start(struct map_asker *asker, struct rpc *rpc, struct map_client *map)
{
    *asker = (struct map_asker){.rpc = rpc, .map = map};
    list_init(&asker->flights);
    list_init(&asker->free_flights);
    fiber_spawn("map-ask", follow_fiber, asker);
}

void map_asker_look(struct map_asker *asker)
{
    struct flight *flight;
    list_for_each (flight, &asker->flights, link)
        waitq_wake_all(&flight->wait);
}

static bool is_dropped(const struct map_ask *ask)
{
    return ask->dropped && *ask->dropped && !PLANT(CLIENT_DROPPED_SENT);
}

int map_wait_object(struct map_client *map, struct file_id file, uint32_t index,
                    uint64_t deadline_ns, uint32_t *ret_group)
{
    for (;;) {
        const struct map_view *view = map_client_view(map);
        const struct map_group *group = view ? map_view_of_object(view, file, index) : NULL;
        if (group) {
            *ret_group = group->id;
            return 0;
        }
        int result = map_client_wait_newer(map, view ? view->header->version : 0, deadline_ns);
        if (result < 0)
            return result;
    }
}

static const struct map_group *group_of(const struct map_view *view, const struct map_ask *ask)
{
    switch (ask->route) {
    case MAP_ROUTE_GROUP:
        return map_view_group(view, ask->group);
    case MAP_ROUTE_INO:
        return map_view_of_ino(view, ask->ino);
    case MAP_ROUTE_OBJECT:
        return map_view_of_object(view, ask->file, ask->index);
    }
    WRONG("route");
}

/* 0, -ERR_STALE_MAP: no map yet, or nobody leads the group now. map_version is set anyhow. */
static int place_find(struct map_client *map, const struct map_ask *ask, struct place *ret)
{
    const struct map_view *view = map_client_view(map);
    ret->map_version = view ? view->header->version : 0;
    const struct map_group *group = view ? group_of(view, ask) : NULL;
    const struct map_node *node = group ? map_view_node(view, group->primary) : NULL;
    if (!node)
        return -ERR_STALE_MAP;
    ret->group = group->id;
    ret->epoch = group->epoch;
    ret->node = node->id;
    ret->incarnation = node->incarnation;
    ret->cold_starts = group->cold_starts;
    map_node_addr(node, &ret->addr);
    return 0;
}

/* A5. An attempt that was sent at these times has ended, and may have arrived. */
static void note_doubt(struct map_ask *ask, uint64_t sent_ns, uint64_t sent_wall_ns)
{
    const int status = ask->rpc.status;
    const bool is_heard = ask->rpc.reply && status < 0 && status != -ERR_NO_LEASE &&
                          error_retry_class(status) != RETRY_REMAP;
    if (ask->doubt_ns != 0 && !is_heard)
        return;
    ask->doubt_ns = sent_ns;
    ask->doubt_wall_ns = sent_wall_ns;
}

/* A5 */
static void judge_doubt(struct map_ask *ask)
{
    if (ask->doubt_ns == 0)
        return;
    ask->forgotten |= env_now_ns() >= ask->doubt_ns + MAP_ASK_MEMORY_NS ||
                      env_wall_ns() >= ask->doubt_wall_ns + MAP_ASK_MEMORY_NS;
    if (ask->forgotten && ask->retry_flags)
        *ask->retry_flags |= ask->forgotten_flag;
}

/* One message. The status; ask->rpc has the reply if there was one. */
static may_yield int send(struct map_asker *asker, struct map_ask *ask, const struct place *place)
{
    const uint64_t sent_ns = env_now_ns(), try_ns = sent_ns + MAP_ASK_TRY_NS;
    const uint64_t sent_wall_ns = env_wall_ns();
    struct flight *flight = flight_new(asker, place);
    flight->async.done = flight_landed;
    flight->async.call = (struct rpc_call){
        .type = ask->type,
        .group = place->group,
        .epoch = place->epoch,
        .body = ask->body,
        .tail = {ask->tail[0], ask->tail[1]},
        .payload = ask->payload,
        .room = ask->room,
        .deadline_ns = ask->deadline_ns ? MIN(try_ns, ask->deadline_ns) : try_ns,
        .arriving_ns = ask->payload.bytes == 0 ? throttle_arriving_ns(&ask->pass) : NULL,
    };
    rpc_send(asker->rpc, &place->addr, &flight->async);
    while (!flight->done) {
        (void)waitq_wait(&flight->wait, 0); /* the call has a deadline of its own */
        if (!flight->done && (flight_hopeless(flight) || is_dropped(ask))) {
            flight->abandoned = true;
            rpc_withdraw(&flight->async);
            list_remove(&flight->link);
            note_doubt(ask, sent_ns, sent_wall_ns);
            return -ERR_STALE_MAP;
        }
    }
    ask->rpc = flight->async.call;
    if (!rpc_was_unsent(&flight->async))
        note_doubt(ask, sent_ns, sent_wall_ns);
    flight_free(flight);
    return ask->rpc.status;
}

/* One attempt. True: the request has ended with *ret_status. */
static may_yield bool attempt(struct map_asker *asker, struct map_ask *ask,
                              const struct place *place, int *ret_status)
{
    bool here = ask->local && place->node == rpc_identity(asker->rpc)->node;
    if (ask->attempts++ > 0 && ask->retry_flags && !PLANT(CLIENT_RETRY_UNMARKED))
        *ask->retry_flags |= ask->retry_flag;
    if (ask->age_ns)
        *ask->age_ns = env_now_ns() - ask->happened_ns + 1;
    int status = here ? ask->local(ask) : send(asker, ask, place);
    *ret_status = status;
    if (status >= 0 || (here || ask->rpc.reply))
        return status >= 0 || status == ask->final || error_retry_class(status) == RETRY_NEVER;
    return status == -ERR_WRONG_VERSION || status == -ERR_WRONG_CLUSTER ||
           status == -EKEYREJECTED; /* A2 */
}

/* Before the next attempt: tell who should know, and wait, but not beyond a newer map. */
static may_yield void pause_before_retry(struct map_client *map, const struct place *place,
                                         int status, uint64_t until_ns)
{
    if (error_retry_class(status) == RETRY_LATER) {
        fiber_sleep_until(until_ns);
        return;
    }
    if (status == -ERR_CONN_REFUSED) /* A4 */
        map_client_suspect(map, place->node, place->incarnation);
    const struct map_view *view = map_client_view(map);
    if (view && view->header->version > place->map_version)
        return; /* what we tried was known to be old by now */
    map_client_poke(map);
    const int result = map_client_wait_newer(map, place->map_version, until_ns);
    if (result < 0 && result != -ERR_TIMED_OUT)
        fiber_sleep_until(until_ns); /* all seeds have refused us, so it has not waited */
}

/* A6 */
static void put_off(struct map_ask *ask, uint64_t by_ns)
{
    ask->deadline_ns += by_ns;
    if (ask->outer_ns)
        *ask->outer_ns = MAX(*ask->outer_ns, ask->deadline_ns);
}

/* A6. False: the deadline has passed. */
static may_yield bool await_throttle(struct map_ask *ask)
{
    const uint64_t excused_ns = throttle_wait(&ask->pass, ask->deadline_ns);
    if (ask->deadline_ns == 0)
        return true;
    put_off(ask, excused_ns);
    ask->last_error = -ERR_TIMED_OUT;
    return env_now_ns() < ask->deadline_ns;
}

/* A6. An attempt has failed. began_ns: of the request. */
static void excuse_attempt(struct map_ask *ask, uint64_t began_ns)
{
    ask->rpc.queued &= env_now_ns() < began_ns + DRAIN_NS; /* the throttle excuses others by it */
    if (ask->pass.throttle && ask->rpc.queued && ask->deadline_ns)
        put_off(ask, env_now_ns() - ask->pass.since_ns);
}

static may_yield int ask_until_final(struct map_asker *asker, struct map_ask *ask)
{
    const uint64_t began_ns = env_now_ns();
    uint64_t backoff_ns = MAP_ASK_BACKOFF_MIN_NS;
    ask->attempts = 0;
    for (;;) {
        struct place place = {0};
        ask->rpc = (struct rpc_call){0};
        judge_doubt(ask);
        if (is_dropped(ask))
            return -ERR_CANCELED;
        int status = place_find(asker->map, ask, &place);
        bool revoked = ask->leans_on && ask->leans_on < map_client_void_version(asker->map);
        if (revoked && !PLANT(CLIENT_REVOKED_REPEATED))
            return -ERR_REVOKED; /* nothing yields from here until the message has its version */
        if (status == 0 && ask->pass.throttle && !throttle_enter(&ask->pass, place.group)) {
            if (!await_throttle(ask))
                return -ERR_TIMED_OUT;
            continue;
        }
        if (status == 0 && attempt(asker, ask, &place, &status)) {
            ask->answered_by_group = place.group;
            ask->answered_by_epoch = place.epoch;
            ask->answered_by_node = place.node;
            ask->cold_starts = place.cold_starts;
            return status;
        }
        excuse_attempt(ask, began_ns);
        map_ask_fini(ask);
        uint64_t now_ns = env_now_ns();
        if (ask->deadline_ns && now_ns >= ask->deadline_ns) {
            ask->last_error = status;
            return -ERR_TIMED_OUT;
        }
        uint64_t until_ns = now_ns + backoff_ns;
        pause_before_retry(asker->map, &place, status,
                           ask->deadline_ns ? MIN(until_ns, ask->deadline_ns) : until_ns);
        backoff_ns = MIN(backoff_ns * 2, MAP_ASK_BACKOFF_MAX_NS);
    }
}

int map_ask(struct map_asker *asker, struct map_ask *ask)
{
    const int result = ask_until_final(asker, ask);
    if (result < 0)
        throttle_leave(&ask->pass, &ask->rpc);
    return result;
}

void map_ask_fini(struct map_ask *ask)
{
    throttle_leave(&ask->pass, &ask->rpc);
    rpc_call_fini(&ask->rpc);
}
