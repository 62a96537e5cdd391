/* SPDX-License-Identifier: MIT */
/* Closed files, reported to the servers many at once.
 *
 * Problem. Each close ends a registration at the inode's primary (op_open.c). No program waits for
 * that, but a request for each close would cost two wake-ups, as much as a lookup.
 *
 * Way. The client collects closes for CLIENT_RELEASE_NS, and then sends each group one RELEASE with
 * all of its closes. Before an unlink or rename that removes a name, the client sends the closes of
 * that group at once, on the same connection: the server then finds the file closed, and frees it
 * without making it an orphan first.
 *
 * Times of access go the same way (accessed.c).
 *
 * Invariants.
 * R1. A registration of a closed file is in closed[], in a flight, or released. A flight that fails
 *     is sent again: a RELEASE may come twice, which is harmless.
 * R2. No close waits. If closed[] is full, its rows become flights. A silent group opens no files,
 *     so its flights have no more rows than it had open files. Times of access wait for room.
 * R3. While closed[] has rows, or a flight has failed, the timer is armed.
 * R4. Times of access wait for the steps that an earlier process has left in their group (steps.c).
 *     The server may lack the inode before.
 *
 * Failures. The primary is gone: the client sends again every CLIENT_RELEASE_NS, to the primary
 * that the map then names. The client dies, or gives up: the registrations end with its session. */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"

enum {
    RELEASE_ROWS_MAX = CLIENT_CLOSED_MAX / 4, /* in one request */
    AGAIN_MAX = 16,                           /* failed flights that are sent at once */
};
#define CLIENT_RELEASE_NS  (20 * NS_PER_MS)
#define RELEASE_TIMEOUT_NS (10 * NS_PER_S)

struct flight {
    struct rpc_async async;
    struct list link;    /* in closed->failed, while it is not in the air */
    struct list reading; /* in closed->reading, if it has times of access */
    struct client *client;
    uint32_t count;
    struct wire_release rows[RELEASE_ROWS_MAX];
};

static void arm(struct client_closed *closed)
{
    if ((closed->count > 0 || !list_empty(&closed->failed)) && closed->timer.heap_index == 0)
        timer_arm(&closed->timer, env_now_ns() + CLIENT_RELEASE_NS);
}

static void flight_failed(struct flight *flight)
{
    list_push_back(&flight->client->closed.failed, &flight->link);
    arm(&flight->client->closed); /* R3 */
}

static void flight_landed(struct rpc_async *async)
{
    struct flight *flight = container_of(async, struct flight, async);
    struct client_closed *closed = &flight->client->closed;
    bool again = async->call.status < 0 && error_retry_class(async->call.status) != RETRY_NEVER;
    rpc_call_fini(&async->call);
    if (again) {
        flight_failed(flight);
        return;
    }
    for (uint32_t i = 0; i < flight->count; i++) {
        if (flight->rows[i].open_id == 0)
            client_access_told(flight->client, &flight->rows[i]);
    }
    closed->flying -= flight->count;
    list_remove(&flight->reading);
    mem_free(flight);
    waitq_wake_all(&closed->landed);
}

static void flight_send(struct flight *flight)
{
    struct client *client = flight->client;
    const struct map_view *view = map_client_view(client->map);
    const struct map_group *group = view ? map_view_of_ino(view, flight->rows[0].ino) : NULL;
    const struct map_node *node = group ? map_view_node(view, group->primary) : NULL;
    if (!node || (!list_empty(&flight->reading) && delegated_has_left(client, group->id))) {
        flight_failed(flight);
        return;
    }
    struct wire_meta_req req = {
        .session = client->session,
        .flags = META_CRED_CHECKED,
        .ino = flight->rows[0].ino,
        .value_bytes = (uint32_t)(flight->count * sizeof flight->rows[0]),
    };
    flight->async = (struct rpc_async){
        .done = flight_landed,
        .call = {.type = RPC_RELEASE,
                 .group = group->id,
                 .epoch = group->epoch,
                 .body = &req,
                 .tail = {slice_of(flight->rows, req.value_bytes)},
                 .deadline_ns = env_now_ns() + RELEASE_TIMEOUT_NS},
    };
    struct net_addr addr;
    map_node_addr(node, &addr);
    client->stats.calls++;
    rpc_send(client->rpc, &addr, &flight->async);
}

/* NULL: there is no map yet. */
static const struct map_group *group_of(const struct client *client, uint64_t ino)
{
    const struct map_view *view = map_client_view(client->map);
    return view ? map_view_of_ino(view, ino) : NULL;
}

/* Rows of the inode's group leave closed[] in one flight. Without a map, only its own rows do. */
void client_closed_send(struct client *client, uint64_t ino)
{
    struct client_closed *closed = &client->closed;
    const struct map_group *group = group_of(client, ino);
    struct flight *flight = NULL;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < closed->count; i++) {
        const uint64_t other = closed->rows[i].ino;
        const bool fits = group ? group_of(client, other) == group : other == ino;
        if (!fits || (flight && flight->count == RELEASE_ROWS_MAX)) {
            closed->rows[kept++] = closed->rows[i];
            continue;
        }
        if (!flight) {
            flight = mem_alloc(sizeof *flight);
            flight->client = client;
            flight->count = 0;
            list_init(&flight->reading);
        }
        if (closed->rows[i].open_id == 0 && list_empty(&flight->reading))
            list_push_back(&closed->reading, &flight->reading);
        flight->rows[flight->count++] = closed->rows[i];
    }
    closed->flying += closed->count - kept;
    closed->count = kept;
    if (flight)
        flight_send(flight);
}

static void send_rows(struct client *client)
{
    struct client_closed *closed = &client->closed;
    while (closed->count > 0)
        client_closed_send(client, closed->rows[closed->count - 1].ino);
}

static void timer_due(struct timer *timer)
{
    struct client *client = container_of(timer, struct client, closed.timer);
    struct client_closed *closed = &client->closed;
    const struct list *last = closed->failed.prev;
    struct list *link = NULL;
    for (uint32_t i = 0; i < AGAIN_MAX && link != last && !list_empty(&closed->failed); i++) {
        link = list_pop_front(&closed->failed);
        flight_send(list_entry(link, struct flight, link));
    }
    if (map_client_view(client->map)) /* else nobody knows which rows go together */
        send_rows(client);
    arm(closed);
}

void client_closed_init(struct client *client)
{
    list_init(&client->closed.failed);
    list_init(&client->closed.reading);
    timer_init(&client->closed.timer, timer_due);
    waitq_init(&client->closed.landed);
}

bool client_closed_has_room(const struct client *client)
{
    return client->closed.count + client->closed.flying < CLIENT_CLOSED_MAX;
}

bool client_closed_put(struct client *client, const struct wire_release *row)
{
    struct client_closed *closed = &client->closed;
    if (!client_closed_has_room(client))
        return false;
    closed->rows[closed->count++] = *row;
    arm(closed);
    return true;
}

void client_closed_force(struct client *client, const struct wire_release *row)
{
    struct client_closed *closed = &client->closed;
    if (closed->count == CLIENT_CLOSED_MAX) /* R2 */
        send_rows(client);
    closed->rows[closed->count++] = *row;
    arm(closed);
}

void client_closed_add(struct client *client, uint64_t ino, uint64_t open_id)
{
    if (!client_is_past(ino)) /* else no server knows of it */
        client_closed_force(client, &(struct wire_release){.ino = ino, .open_id = open_id});
}

void client_closed_drain(struct client *client, uint64_t deadline_ns)
{
    struct client_closed *closed = &client->closed;
    if (map_client_view(client->map))
        send_rows(client);
    while (closed->count + closed->flying > 0 && env_now_ns() < deadline_ns) /* R3 sends again */
        (void)waitq_wait(&closed->landed, deadline_ns);
}

struct wanted {
    const struct client *client;
    uint64_t ino;
    bool of_group;
};

static bool has_read(const struct wanted *wanted, const struct wire_release *rows, uint32_t count)
{
    const struct map_group *group = wanted->of_group ? group_of(wanted->client, wanted->ino) : NULL;
    for (uint32_t i = 0; i < count; i++) {
        if (rows[i].open_id == 0 &&
            (group ? group_of(wanted->client, rows[i].ino) == group : rows[i].ino == wanted->ino))
            return true;
    }
    return false;
}

static bool is_flying(const struct wanted *wanted)
{
    const struct flight *flight;
    list_for_each (flight, &wanted->client->closed.reading, reading) {
        if (has_read(wanted, flight->rows, flight->count))
            return true;
    }
    return false;
}

bool client_closed_await_reads(struct client *client, uint64_t ino, bool of_group,
                               uint64_t deadline_ns)
{
    struct client_closed *closed = &client->closed;
    const struct wanted wanted = {client, ino, of_group};
    while (has_read(&wanted, closed->rows, closed->count))
        client_closed_send(client, ino);
    while (is_flying(&wanted) && waitq_wait(&closed->landed, deadline_ns) == 0)
        continue;
    return !is_flying(&wanted);
}
