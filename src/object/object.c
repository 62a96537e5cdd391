/* SPDX-License-Identifier: MIT */
/* The S3 client: one loop that all requests go through.
 *
 * Problem. A store is far away, shared and run by others. It fails, throttles, moves buckets and
 * has its own clock. The caller wants one result by a deadline, and a text for the operator.
 *
 * Picture:
 *
 *     hash the body -> verb -> credentials -> limits -> sign, send -> accept -> result
 *                                   ^                        |
 *                                   +-- at once: redirect, clock, expired role
 *                                   +-- after a pause: away, throttled, nonsense
 *
 * O1. Every request is idempotent. A repeated PUT has the same bytes and a new signature.
 * O2. A success has been checked against its request: a GET has exactly the range that was asked.
 * O3. Only the store's own "NoSuchKey" is -ENOENT. The 404 of a proxy is not (law 10).
 * O4. A call repeats without a pause only a few times (refusal.c). Pauses double up to a bound, and
 *     each is random, so that the nodes of a cluster do not return together.
 * O5. The client has no fiber and no timer of its own. An idle client costs nothing.
 * O6. The store's texts reach people only as visible ASCII, and headers only after a check.
 *
 * OBJECT_LATE_NS is an assumption. Stores refuse a signature that is 15 minutes old. The rest of
 * the hour is for a store that has accepted a request and is slow to apply it.
 *
 * Not here: multipart uploads, versions, the creation of buckets. */
#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"
#include "object/object_internal.h"

#define PAUSE_FIRST_NS     (50 * NS_PER_MS)
#define PAUSE_THROTTLED_NS (500 * NS_PER_MS)
#define PAUSE_MAX_NS       (10 * NS_PER_S)

int object_open(const struct object_config *config, struct object_client **ret_client)
{
    struct object_place home;
    if (object_config_check(config) || !object_place_parse(config->endpoint, &home))
        return -EINVAL;
    snprintf(home.region, sizeof home.region, "%s",
             config->region[0] ? config->region : "us-east-1");
    struct object_client *client = mem_zalloc(sizeof *client);
    client->config = *config;
    client->home = client->place = home;
    client->http = http_new();
    list_init(&client->queue);
    waitq_init(&client->pausing);
    waitq_init(&client->role_renewed);
    *ret_client = client;
    return 0;
}

void object_cancel(struct object_client *client)
{
    client->canceled = true;
    http_cancel(client->http);
    waitq_wake_all(&client->pausing);
    object_limit_wake(client);
}

void object_close(struct object_client *client)
{
    if (!client)
        return;
    assert(client->call_count == 0);
    http_free(client->http);
    mem_free(client);
}

const struct object_counters *object_counters(const struct object_client *client)
{
    return &client->counters;
}

int object_fail(struct object_call *call, int error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(call->why, sizeof call->why, format, arguments);
    va_end(arguments);
    return error;
}

static void count(const struct object_call *call, int result)
{
    struct object_counters *counters = &call->client->counters;
    if (result >= 0 || result == -ENOENT || result == -ESTALE) {
        counters->failures_in_a_row = 0;
        return;
    }
    counters->failures++;
    counters->failures_in_a_row++;
    counters->last_error = result;
    counters->last_error_wall_ns = env_wall_ns();
    snprintf(counters->last_text, sizeof counters->last_text, "%.6s %s/%.80s: %.240s",
             call->order->method, call->client->config.bucket,
             call->order->key ? call->order->key : "", call->why);
    for (char *c = counters->last_text; *c; c++) { /* O6 */
        if (*c < ' ' || *c > '~')
            *c = '?';
    }
}

/* sent: the result of object_send. */
static int judge(struct object_call *call, int sent)
{
    const struct http_answer *answer = &call->answer;
    if (sent == -EMSGSIZE)
        return object_fail(call, -EBADMSG, "the store sends more than was asked for");
    if (sent == -EKEYREJECTED || sent == -ELIBACC)
        return object_fail(call, sent, "%s", answer->why);
    if (sent == -ERR_CONN_REFUSED) { /* the target of a redirect may be gone for good */
        call->client->place = call->client->home;
        call->redirect_count = 0;
    }
    if (sent < 0)
        return object_fail(call, -EHOSTDOWN, "%s", answer->why);
    if (answer->status / 100 != 2 && !(answer->status == 416 && call->order->ranged))
        return object_refusal(call);
    int result = call->order->accept(call->order, answer);
    if (result < 0)
        return object_fail(call, result,
                           "the answer (status %u, %u bytes) does not fit the request",
                           answer->status, answer->body_bytes);
    return result;
}

static may_yield int attempt(struct object_call *call)
{
    int result = object_role_renew(call);
    if (result == 0)
        result = object_limit_enter(call);
    if (result < 0)
        return result;
    call->client->counters.requests++;
    result = object_send(call);
    object_limit_leave(call, result);
    return judge(call, result);
}

static bool may_pass(int error)
{
    return error == -EHOSTDOWN || error == -EBUSY || error == -EBADMSG || error == -ENOKEY;
}

static may_yield int repeat(struct object_call *call)
{
    struct object_client *client = call->client;
    uint64_t deadline_ns = call->order->deadline_ns, pause_ns = PAUSE_FIRST_NS;
    int error = 0;
    do {
        int result = attempt(call);
        if (client->canceled)
            break;
        if (result == -EAGAIN)
            continue;
        if (error && may_pass(result) && env_now_ns() >= deadline_ns)
            break; /* the deadline cut this attempt short: the one before says more */
        count(call, result);
        if (!may_pass(result))
            return result;
        error = result;
        if (error != -EBUSY && call->order->repeated) /* what is throttled has no effect */
            *call->order->repeated = true;
        if (error == -EBUSY)
            pause_ns = MAX(pause_ns, PAUSE_THROTTLED_NS);
        uint64_t until_ns = env_now_ns() + pause_ns / 2 + env_entropy_u64() % (pause_ns / 2);
        (void)waitq_wait(&client->pausing, MIN(until_ns, deadline_ns)); /* woken: canceled */
        pause_ns = MIN(2 * pause_ns, PAUSE_MAX_NS);
    } while (!error || env_now_ns() < deadline_ns);
    return client->canceled ? -ERR_CANCELED : error;
}

may_yield int object_run(struct object_client *client, const struct object_order *order)
{
    assert(order->deadline_ns != 0);
    assert(order->body.bytes <= OBJECT_BODY_MAX && order->room_bytes <= OBJECT_BODY_MAX);
    if (order->key && (!order->key[0] || strlen(order->key) > OBJECT_KEY_MAX))
        return -EINVAL;
    struct object_call *call = mem_zalloc(sizeof *call);
    call->client = client;
    call->order = order;
    waitq_init(&call->turn);
    client->call_count++;
    sign_hash_body(&order->body, call->body_hash);
    int result = repeat(call);
    client->call_count--;
    mem_free(call);
    return result;
}
