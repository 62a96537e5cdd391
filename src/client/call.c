/* SPDX-License-Identifier: MIT */
/* Requests of a client: map/ask.c, for as long as the caller has patience. An adapter says how long
 * that is, for the fiber that serves one call of a program; else it is io_timeout. Fibers that do
 * part of that call take the patience over. Verbs that queue for a file get a patience if they have
 * none, because each of their requests would else wait anew. */
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/plant.h"
#include "env/stop.h"

/* A server that waits for the tier (data/tier.c) is alive, and a store's outage often lasts for
 * minutes. So such a call waits TIER_TIMEOUTS times as long as one that reaches no server. */
enum { TIER_TIMEOUTS = 5 };
#define WANTED_NS     (100 * NS_PER_MS) /* then a wait looks whether it is still wanted */
#define TIER_PAUSE_NS (200 * NS_PER_MS)

static int give_up(struct client *client, const struct map_ask *ask, int last)
{
    client->stats.timeouts++;
    if (ask->type == RPC_FEED_SUM || ask->type == RPC_STATFS)
        return -EIO; /* these go to all groups at once, and their callers do without */
    log_warn("client-timeout", "request=%s ino=%llx last=%s why=\"%s\" effect=\"no answer\"",
             rpc_row(ask->type)->name, (unsigned long long)ask->ino, error_name(last),
             error_text(last));
    return -EIO;
}

int client_call_forgotten(const struct map_ask *ask)
{
    log_warn("client-timeout",
             "request=%s ino=%llx why=\"no answer for so long that servers may have forgotten it\" "
             "effect=\"it is not repeated, and may have happened\"",
             rpc_row(ask->type)->name,
             (unsigned long long)(ask->route == MAP_ROUTE_OBJECT ? ask->file.ino : ask->ino));
    return -EIO;
}

struct client_patience *client_patience_now(void)
{
    const struct client_work *work = fiber_work();
    return work ? work->patience : NULL;
}

void client_patience_use(struct client_patience *patience)
{
    struct client_work *work = fiber_work();
    assert(work);
    work->patience = patience;
}

void client_verb_begin(struct client_verb *verb, struct client *client)
{
    verb->outer = fiber_work();
    if (client_patience_now())
        return;
    client_patience_init(&verb->patience);
    verb->patience.until_ns = client_deadline_ns(client, env_now_ns());
    if (!verb->outer)
        client_work_begin(&verb->work, client, NULL);
    client_patience_use(&verb->patience);
}

void client_verb_end(struct client_verb *verb)
{
    if (client_patience_now() != &verb->patience)
        return;
    client_patience_use(NULL);
    if (!verb->outer)
        client_work_end(&verb->work);
}

void client_patience_drop(struct client *client, struct client_patience *patience)
{
    patience->dropped = true;
    map_asker_look(&client->asker);
}

struct client_patience *client_tidying_begins(void)
{
    struct client_patience *patience = client_patience_now();
    if (!patience || !patience->dropped)
        return NULL;
    client_patience_use(NULL);
    return patience;
}

void client_tidying_ends(struct client_patience *dropped)
{
    if (dropped)
        client_patience_use(dropped);
}

uint64_t client_deadline_ns(const struct client *client, uint64_t now_ns)
{
    const struct client_patience *patience = client_patience_now();
    uint64_t until_ns = patience ? env_after_stop(patience->until_ns) : 0;
    if (client->options.hard || client->options.outlasts)
        return until_ns;
    uint64_t deadline_ns = now_ns + client->options.io_timeout_ns;
    return until_ns ? MIN(deadline_ns, until_ns) : deadline_ns;
}

bool client_is_due(uint64_t deadline_ns)
{
    return deadline_ns != 0 && env_now_ns() >= deadline_ns &&
           env_now_ns() >= env_after_stop(deadline_ns);
}

bool client_patience_over(uint64_t deadline_ns)
{
    const struct client_patience *patience = client_patience_now();
    return client_is_due(deadline_ns) || (patience && patience->dropped);
}

void client_note_in_vain(void)
{
    if (client_patience_now())
        client_patience_now()->in_vain = true;
}

void client_waited_in_vain(struct client *client, uint64_t replies, uint64_t began_ns)
{
    if (!client_patience_now())
        return;
    client_note_in_vain();
    client->silent |= client->replies == replies && env_now_ns() >= began_ns + CLIENT_ROOT_NS;
}

static uint64_t next_look_ns(uint64_t deadline_ns)
{
    const uint64_t look_ns = env_now_ns() + WANTED_NS;
    return deadline_ns ? MIN(env_after_stop(deadline_ns), look_ns) : look_ns;
}

bool client_wait(struct waitq *wait, uint64_t deadline_ns)
{
    if (client_patience_over(deadline_ns)) {
        if (client_is_due(deadline_ns))
            client_note_in_vain();
        return false;
    }
    (void)waitq_wait(wait, next_look_ns(deadline_ns));
    return true;
}

uint64_t client_duty_end_ns(const struct client *client)
{
    uint64_t now_ns = env_now_ns(), deadline_ns = client_deadline_ns(client, now_ns);
    return deadline_ns ? MAX(deadline_ns, now_ns + CLIENT_DUTY_NS) : 0;
}

static bool waits_for_tier(const struct client *client)
{
    return client->tier_ns != 0 && env_now_ns() < client->tier_ns + MAP_ASK_TRY_NS;
}

void client_patience_extend(uint64_t by_ns, uint64_t *deadline_ns)
{
    struct client_patience *patience = client_patience_now();
    if (*deadline_ns == 0)
        return;
    *deadline_ns += by_ns;
    if (patience && patience->until_ns != 0)
        patience->until_ns = MAX(patience->until_ns, *deadline_ns);
}

void client_patience_excuse(const struct client *client, uint64_t since_ns, uint64_t *deadline_ns)
{
    if (waits_for_tier(client))
        client_patience_extend(env_now_ns() - since_ns, deadline_ns);
}

int client_queue(const struct client *client, struct fiber_mutex *mutex)
{
    if (fiber_mutex_try(mutex))
        return 0;
    const uint64_t began_ns = env_now_ns();
    uint64_t deadline_ns = client_deadline_ns(client, began_ns);
    fiber_mutex_lock(mutex);
    client_patience_excuse(client, began_ns, &deadline_ns);
    if (!client_is_due(deadline_ns))
        return 0;
    client_note_in_vain();
    return -EIO;
}

static void mark_retry(const struct map_ask *ask)
{
    if (ask->retry_flags)
        *ask->retry_flags |= ask->retry_flag;
}

/* Does it carry what programs were told is written, and could none of them hear of a failure? */
static bool must_arrive(const struct client *client, const struct map_ask *ask)
{
    return client->options.outlasts && !client_patience_now() &&
           (ask->type == RPC_OBJ_WRITE || ask->type == RPC_INLINE_WRITE || ask->type == RPC_GROW);
}

/* map_ask, repeated if the process was stopped at its deadline, or has begun to end before it.
 * Earlier attempts may have arrived, so they go on counting. */
static may_yield int ask_awake(struct client *client, struct map_ask *ask)
{
    for (uint32_t attempts = 0;; attempts = ask->attempts) {
        ask->deadline_ns = env_after_stop(ask->deadline_ns);
        if (attempts > 0)
            mark_retry(ask);
        const int result = map_ask(&client->asker, ask);
        ask->attempts += attempts;
        if (result == -ERR_TIMED_OUT && must_arrive(client, ask))
            ask->deadline_ns = 0;
        if (result != -ERR_TIMED_OUT || client_is_due(ask->deadline_ns))
            return result;
    }
}

/* The same, repeated while the answer is that the tier needs time. */
static may_yield int ask_patiently(struct client *client, struct map_ask *ask)
{
    const uint64_t began_ns = env_now_ns();
    const uint64_t time_ns = ask->deadline_ns - MIN(ask->deadline_ns, began_ns);
    const uint64_t end_ns = ask->deadline_ns ? began_ns + TIER_TIMEOUTS * time_ns : UINT64_MAX;
    for (;;) {
        const uint64_t asked_ns = env_now_ns();
        int result = ask_awake(client, ask);
        if (result != -ERR_FLASH_FULL && result != -ERR_NO_BUCKET)
            return result;
        const bool over = env_now_ns() >= end_ns;
        if (over || !waits_for_tier(client))
            log_warn("client-tier",
                     "request=%s why=\"%s\" effect=\"%s\" fix=\"see claudefs status\"",
                     rpc_row(ask->type)->name, error_text(result),
                     over ? "the call fails" : "programs wait");
        client->tier_ns = env_now_ns();
        if (over)
            client_note_in_vain();
        if (over)
            return result == -ERR_FLASH_FULL ? -ERR_NO_SPACE : -EIO;
        map_ask_fini(ask);
        fiber_sleep(TIER_PAUSE_NS);
        client_patience_excuse(client, asked_ns, &ask->deadline_ns);
        mark_retry(ask);
    }
}

enum call_kind { CALL_PLAIN, CALL_OPTIONAL, CALL_UNDROPPED };

/* Without a reply. Else a server has said so. */
static bool was_dropped(const struct map_ask *ask, int result)
{
    return result == -ERR_CANCELED && !ask->rpc.reply;
}

static may_yield int call(struct client *client, struct map_ask *ask, enum call_kind kind)
{
    struct client_patience *patience = client_patience_now();
    if (!ask->deadline_ns)
        ask->deadline_ns = client_deadline_ns(client, env_now_ns());
    ask->dropped = patience && kind != CALL_UNDROPPED ? &patience->dropped : NULL;
    ask->outer_ns = patience && patience->until_ns != 0 ? &patience->until_ns : NULL;
    const uint64_t replies = client->replies, began_ns = env_now_ns();
    client->asking++;
    int result = ask_patiently(client, ask);
    client->asking--;
    client->stats.calls += ask->attempts;
    client->stats.repeats += MAX(ask->attempts, 1u) - 1;
    if (ask->rpc.reply) {
        client->replies++;
        client->replied_ns = env_now_ns();
        client->silent = false;
    }
    if (result == -ERR_TIMED_OUT && kind == CALL_OPTIONAL)
        return -EIO;
    if (result == -ERR_TIMED_OUT)
        client_waited_in_vain(client, replies, began_ns);
    return result == -ERR_TIMED_OUT ? give_up(client, ask, ask->last_error) : result;
}

int client_await_home(struct client *client, const struct map_ask *ask)
{
    const uint64_t replies = client->replies, began_ns = env_now_ns();
    client->asking++;
    while (!map_client_view(client->map) && !client_patience_over(ask->deadline_ns)) {
        const uint64_t until_ns = next_look_ns(ask->deadline_ns);
        map_client_poke(client->map);
        if (map_client_wait_newer(client->map, 0, until_ns) < 0)
            fiber_sleep_until(until_ns); /* it has not waited if all seeds have refused us */
    }
    client->asking--;
    const struct map_view *view = map_client_view(client->map);
    if (view)
        return (int)map_view_of_ino(view, ask->ino)->id;
    if (!client_is_due(ask->deadline_ns))
        return -ERR_CANCELED;
    client_waited_in_vain(client, replies, began_ns);
    return give_up(client, ask, -ERR_STALE_MAP);
}

bool client_is_asking(const struct client *client)
{
    return client->asking > 0;
}

uint64_t client_heard_ns(const struct client *client)
{
    return MAX(client->replied_ns, client->tier_ns);
}

int client_call(struct client *client, struct map_ask *ask)
{
    const int result = call(client, ask, CALL_PLAIN);
    return was_dropped(ask, result) ? -EIO : result;
}

int client_call_optional(struct client *client, struct map_ask *ask)
{
    const int result = call(client, ask, CALL_OPTIONAL);
    return was_dropped(ask, result) ? -EIO : result;
}

int client_call_change(struct client *client, struct map_ask *ask, uint32_t ask_flag)
{
    int result = call(client, ask, CALL_PLAIN);
    const uint32_t attempts = ask->attempts;
    const bool sent = attempts > 0 || (*ask->retry_flags & ask->retry_flag);
    if (!was_dropped(ask, result) || !sent || PLANT(CLIENT_DROPPED_UNASKED))
        return result;
    *ask->retry_flags |= ask->retry_flag | ask_flag;
    result = call(client, ask, CALL_UNDROPPED);
    ask->attempts += attempts;
    return result;
}
