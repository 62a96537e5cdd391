/* SPDX-License-Identifier: MIT */
/* Limits of bandwidth and requests.
 *
 * Requests start in the order of their arrival. Each books the time that its bytes need at the
 * allowed rate, and the next starts when that time is over. env/http.h holds each request to the
 * same rate, so a large body is no burst. An idle client saves up no credit.
 *
 * A small request waits for the booked time of a large one. Reads that somebody waits for should
 * have a client of their own. */
#include "object/object_internal.h"

static uint64_t duration_ns(uint64_t amount, uint64_t per_s)
{
    return per_s ? amount * NS_PER_S / per_s : 0;
}

void object_limit_wake(struct object_client *client)
{
    if (!list_empty(&client->queue))
        waitq_wake_one(&list_first(&client->queue, struct object_call, link)->turn);
}

void object_set_limits(struct object_client *client, const struct object_limits *limits)
{
    if (memcmp(limits, &client->config.limits, sizeof *limits) == 0)
        return;
    client->config.limits = *limits;
    client->requests_free_ns = client->bytes_free_ns = 0;
    object_limit_wake(client);
}

/* When the call may start. UINT64_MAX: that depends on other calls. */
static uint64_t turn_ns(const struct object_call *call)
{
    const struct object_client *client = call->client;
    uint32_t parallel_max = client->config.limits.parallel_max;
    if (client->queue.next != &call->link ||
        (parallel_max && client->in_flight_count >= parallel_max))
        return UINT64_MAX;
    return MAX(client->requests_free_ns, client->bytes_free_ns);
}

may_yield int object_limit_enter(struct object_call *call)
{
    struct object_client *client = call->client;
    const struct object_order *order = call->order;
    list_push_back(&client->queue, &call->link);
    while (!client->canceled && env_now_ns() < MIN(turn_ns(call), order->deadline_ns))
        (void)waitq_wait(&call->turn, MIN(turn_ns(call), order->deadline_ns));
    uint64_t now_ns = env_now_ns();
    bool admitted = turn_ns(call) <= now_ns;
    list_remove(&call->link);
    object_limit_wake(client);
    if (client->canceled)
        return -ERR_CANCELED;
    if (!admitted)
        return object_fail(call, -EBUSY, "our limits of bandwidth and requests left no time");
    const struct object_limits *limits = &client->config.limits;
    client->in_flight_count++;
    client->requests_free_ns = now_ns + duration_ns(1, limits->requests_per_s);
    client->bytes_free_ns =
        now_ns + duration_ns(order->body.bytes + order->room_bytes, limits->bytes_per_s);
    client->booker = call;
    return 0;
}

void object_limit_leave(struct object_call *call, int result)
{
    struct object_client *client = call->client;
    const struct object_order *order = call->order;
    if (client->booker == call) { /* give back the time of bytes that never moved */
        uint64_t unused = (order->room ? order->room_bytes - call->answer.body_bytes : 0) +
                          (result == -ERR_CONN_REFUSED ? order->body.bytes : 0);
        client->bytes_free_ns -=
            MIN(client->bytes_free_ns, duration_ns(unused, client->config.limits.bytes_per_s));
        client->booker = NULL;
    }
    client->in_flight_count--;
    object_limit_wake(client);
}
