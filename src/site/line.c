/* SPDX-License-Identifier: MIT */
/* The line between two sites, and the turns on it.
 *
 * The site that has joined calls the other one. So only the inviting site needs an open port, and
 * any of its nodes will do. The caller is the primary of the first group. It has SITE_LANES
 * connections: one for the turns, and the others for bytes, both ways. TCP fills a long line better
 * with several, and a turn does not wait behind a large file.
 *
 * An *attempt* lasts until anything fails:
 *
 *     term 0     do both sites want to? Which terms do they know?
 *     turn 0     both claim a higher term in all their groups
 *     turn 1...  verdicts, wants and offers, there and back; in between, SITE_WAIT
 *
 * A caller that rests, or has failed over, goes on with term 0. So the other site knows why.
 *
 * Nothing is repeated within an attempt. The next one finds in the feeds what is left (S3). */
#include "base/log.h"
#include "base/mem.h"
#include "map/rights.h"
#include "site/heard.h"
#include "site/site_internal.h"

#define HELLO_NS (10 * NS_PER_S)
#define TURN_NS  (300 * NS_PER_S) /* a dead connection ends sooner */
#define WAIT_NS  (8 * NS_PER_S)
#define HEARD_NS (45 * NS_PER_S)
#define PACE_NS  (50 * NS_PER_MS) /* from turn to turn at least: more changes share a flush */
#define RETRY_NS NS_PER_S
#define LAG_NS   (1500 * NS_PER_MS)

static const struct map_site_settings *settings_of(const struct site *site)
{
    return &map_client_view(site->options.map)->site->settings;
}

bool line_is_heard(const struct site *site)
{
    return site->line.heard_ns != 0 && env_now_ns() < site->line.heard_ns + HEARD_NS;
}

/* Returns when the bytes are paid for. */
static uint64_t charge(struct site *site, uint32_t bytes, bool received)
{
    const uint64_t rate = settings_of(site)->bytes_per_s;
    uint64_t *paced_ns = &site->line.paced_ns[received];
    *(received ? &site->stats.received_bytes : &site->stats.sent_bytes) += bytes;
    *paced_ns = rate ? MAX(*paced_ns, env_now_ns()) + bytes * NS_PER_S / rate : 0;
    return *paced_ns;
}

void line_pace(struct site *site, uint32_t bytes, bool received)
{
    const uint64_t until_ns = charge(site, bytes, received);
    if (until_ns > env_now_ns())
        fiber_sleep_until(until_ns);
}

/* A turn does not wait for the files that are under way. These wait for it. */
static may_yield void pace_turn(struct site *site, uint32_t bytes, bool received)
{
    const uint64_t rate = settings_of(site)->bytes_per_s;
    if (charge(site, bytes, received) != 0)
        fiber_sleep(bytes * NS_PER_S / rate);
}

int line_call(struct site *site, struct rpc_call *call)
{
    struct line *line = &site->line;
    const bool reads = call->type == RPC_SITE_READ;
    const uint32_t lane = reads ? 1 + line->next_lane++ % (SITE_LANES - 1) : 0;
    if (!line_is_heard(site) || (reads && (site_rest(site) != SITE_RUNS || line->error != 0)))
        return -ENOTCONN;
    int result = line->dials && settings_of(site)->addr_count > 0
                     ? rpc_call(line->lanes[lane], &line->addr, call)
                     : rpc_call_session(site->options.rpc, line->sessions[lane], call);
    if (call->reply)
        line->heard_ns = env_now_ns();
    return result;
}

/* ---- messages -------------------------------------------------------------------------------- */

/* A turn, as it is sent. */
struct message {
    struct wire_site_turn head;
    struct buf_slice payload;
    uint8_t verdicts[SITE_OFFERS_MAX];
    struct ino_set wants; /* of the other site */
};

static may_yield void pack(struct site *site, const struct offers *offers, struct message *message)
{
    struct wire_site_turn *head = &message->head;
    const uint32_t verdict_bytes = (uint32_t)round_up(head->verdict_count, 8);
    struct writer content, frames;
    head->want_count = site->wants.count;
    head->offer_count = offers->count;
    head->seed = env_entropy_u64();
    head->bytes = head->want_count * 8 + verdict_bytes;
    for (uint32_t i = 0; i < offers->count; i++)
        head->bytes += offer_bytes(&offers->all[i]);
    if (head->bytes == 0)
        return;
    uint8_t *bytes = mem_alloc(head->bytes);
    writer_init(&content, bytes, head->bytes);
    writer_put(&content, site->wants.all, head->want_count * 8);
    site->wants.count = 0;
    writer_put(&content, message->verdicts, verdict_bytes);
    for (uint32_t i = 0; i < offers->count; i++)
        offer_put(&offers->all[i], &content);
    struct buf *buf = buf_new(head->bytes + (uint32_t)(div_up(head->bytes, SITE_PIECE_BYTES) *
                                                       sizeof(struct wire_site_frame)));
    writer_init(&frames, buf->data, buf->bytes);
    for (uint32_t at = 0; at < head->bytes; at += SITE_PIECE_BYTES) {
        frame_put(site->squeezer, &frames,
                  slice_of(bytes + at, MIN(head->bytes - at, (uint32_t)SITE_PIECE_BYTES)),
                  head->seed);
        fiber_yield();
    }
    mem_free(bytes);
    message->payload = (struct buf_slice){buf, 0, (uint32_t)writer_bytes(&frames)};
}

/* Collect our offers, and make the message. Its verdicts and the other site's wants are there. */
static may_yield int speak(struct site *site, struct message *message)
{
    const struct offers *offers;
    int result = collector_collect(site, &message->wants, &offers);
    if (result < 0)
        return result;
    pack(site, offers, message);
    const uint64_t due_ns = collector_due_ns(site);
    message->head.more = due_ns != 0 && due_ns <= env_now_ns();
    pace_turn(site, message->payload.bytes, false);
    return 0;
}

/* Take the other site's turn. Ours gets the verdicts, and its wants. */
static may_yield int hear(struct site *site, const struct wire_site_turn *head,
                          struct slice payload, struct message *ours)
{
    struct heard_turn turn;
    pace_turn(site, payload.bytes, true);
    int result = heard_turn(site->squeezer, head, payload, &turn, &ours->wants);
    for (uint32_t i = 0; i < turn.offers.count; i++)
        offer_renumber(&turn.offers.all[i], settings_of(site)->ids, true);
    if (result == 0)
        result = collector_judged(site, turn.verdicts);
    mem_free(turn.content);
    if (result == 0)
        result = site_merge(site, &turn.offers, ours->verdicts);
    ours->head.verdict_count = turn.offers.count;
    offers_fini(&turn.offers);
    fetcher_tidy(site);
    return result;
}

/* Turn 0, on either site. */
static may_yield int begin(struct site *site, uint64_t term)
{
    site_await_client(site);
    int result = site_claim(site, term);
    if (result < 0)
        return result;
    collector_reset(site);
    collector_watch(site);
    site->line.number = 1;
    if (site_rest(site) == SITE_SEEDS)
        seed_start(site);
    return 0;
}

/* A seeding begins with a turn 0. */
static enum wire_site_rest rest_before_term(const struct site *site)
{
    const enum wire_site_rest rest = site_rest(site);
    return rest == SITE_SEEDS && !site->seeds ? SITE_RUNS : rest;
}

/* Wait until we have something for a turn, at most until then. */
static may_yield bool await_news(struct site *site, uint64_t term, uint64_t until_ns)
{
    for (;;) {
        const uint64_t due_ns = collector_due_ns(site), now_ns = env_now_ns();
        if ((due_ns != 0 && due_ns <= now_ns) || site->wants.count > 0 || site->term != term ||
            site_rest(site) != SITE_RUNS || site->line.peer_news || site->line.broken)
            return true;
        if (now_ns >= until_ns)
            return false;
        (void)waitq_wait(&site->news, due_ns ? MIN(due_ns, until_ns) : until_ns);
    }
}

/* ---- the site that is called ----------------------------------------------------------------- */

static may_yield int take_turn(struct site *site, const struct rpc_request *request,
                               struct message *ours)
{
    const struct wire_site_turn *theirs = request->body;
    const struct buf_slice *payload = &request->payload;
    if (theirs->number == 0)
        return theirs->term > site->known_term ? begin(site, theirs->term) : -ERR_NOT_APPLIER;
    if (theirs->term != site->term || theirs->number != site->line.number++)
        return -ERR_NOT_APPLIER;
    collector_watch(site);
    int result = hear(
        site, theirs,
        slice_of(payload->buf ? payload->buf->data + payload->offset : NULL, payload->bytes), ours);
    return result < 0 ? result : speak(site, ours);
}

static may_yield void serve_turn(struct site *site, struct rpc_request *request)
{
    const struct wire_site_turn *theirs = request->body;
    struct message *ours = mem_zalloc(sizeof *ours);
    struct line *line = &site->line;
    int result = 0;
    memcpy(line->sessions, theirs->lanes, sizeof line->sessions);
    line->peer_rest = theirs->rest < SITE_RESTS ? theirs->rest : SITE_PAUSED;
    ours->head.rest = theirs->number == 0 ? rest_before_term(site) : site_rest(site);
    if (theirs->term != 0 && !ours->head.rest && !theirs->rest) {
        const bool is_free = fiber_mutex_try(&site->turn_mutex); /* S2 */
        result = is_free ? take_turn(site, request, ours) : -ERR_BUSY;
        if (is_free)
            fiber_mutex_unlock(&site->turn_mutex);
    }
    line->error = result;
    line->heard_ns = env_now_ns();
    ours->head.term = site->known_term;
    rpc_reply(request, result, &ours->head, (struct slice){0}, ours->payload);
    buf_put(ours->payload.buf);
    mem_free(ours);
}

static may_yield void serve_wait(struct site *site, struct rpc_request *request)
{
    const struct wire_site_wait_req *req = request->body;
    const struct wire_site_wait_rep rep = {0};
    int result = 0;
    if (req->term == 0) {
        fiber_sleep(WAIT_NS);
    } else if (req->term != site->term) {
        result = -ERR_NOT_APPLIER;
    } else {
        collector_watch(site);
        result = await_news(site, req->term, env_now_ns() + WAIT_NS);
    }
    rpc_reply(request, result, &rep, (struct slice){0}, (struct buf_slice){0});
}

/* ---- either site ----------------------------------------------------------------------------- */

static may_yield void serve_lag(struct site *site, struct rpc_request *request)
{
    struct site_state state;
    if (!map_lease_valid(site->options.lease)) { /* this node answers, but its site cannot work */
        rpc_reply_status(request, -ERR_NO_LEASE);
        return;
    }
    site_await_client(site);
    int result = site_sum_feeds(site->client, env_now_ns() + LAG_NS, &state);
    const struct wire_site_lag_rep rep = {.partial = state.out.partial};
    rpc_reply(request, result, &rep,
              slice_of(state.out.sums, state.out.count * sizeof *state.out.sums),
              (struct buf_slice){0});
    site_state_fini(&state);
}

/* Who calls us shows the key for mounting that SITE_JOIN has given him. Over a lane of ours, the
 * other end has shown a node's key of the other site (I3 in env/conn.c). */
static may_yield void serve_line(void *service, struct rpc_request *request)
{
    struct site *site = service;
    const struct map_view *view = map_client_view(site->options.map);
    const bool is_called = request->rpc == site->options.rpc;
    const uint32_t type = request->header->type;
    if (!view || (is_called &&
                  (request->caller.key == 0 || request->caller.key != view->site->settings.key))) {
        rpc_refuse(request, -EPERM);
        return;
    }
    site->line.heard_ns = env_now_ns();
    if (type == RPC_SITE_TURN &&
        site_end_invitation(site->options.map, env_now_ns() + SITE_ADMIN_NS) < 0)
        rpc_reply_status(request, -ERR_BUSY);
    else if (type == RPC_SITE_TURN)
        serve_turn(site, request);
    else if (type == RPC_SITE_WAIT)
        serve_wait(site, request);
    else if (type == RPC_SITE_LAG)
        serve_lag(site, request);
    else if (site->term != 0 && site_rest(site) == SITE_RUNS)
        site_serve_read(site, request);
    else
        rpc_reply_status(request, -ENOTCONN);
}

static may_yield int ask_lag(struct site *site)
{
    const struct wire_site_lag_req req = {0};
    struct rpc_call call = {
        .type = RPC_SITE_LAG, .body = &req, .deadline_ns = env_now_ns() + LAG_NS};
    struct wire_site_lag_rep rep;
    struct site_lag lag = {0};
    struct slice sums;
    const uint64_t asked_ns = env_now_ns();
    int result = line_call(site, &call);
    if (result == 0)
        result = rpc_reply_body(&call, &rep, sizeof rep, &sums) ? site_lag_add(&lag, sums)
                                                                : -ERR_CORRUPT_WIRE;
    if (result == 0) {
        if (!site->line.dials)
            site->line.round_ns = env_now_ns() - asked_ns;
        lag.partial = rep.partial;
        mem_free(site->line.lag.sums);
        site->line.lag = lag;
        site->line.lag_ns = env_now_ns();
    }
    rpc_call_fini(&call);
    return result;
}

static may_yield void serve_state(void *service, struct rpc_request *request)
{
    struct site *site = service;
    const struct line *line = &site->line;
    if (!map_client_view(site->options.map)) {
        rpc_reply_status(request, -ERR_BUSY);
        return;
    }
    const int result = ask_lag(site);
    const uint64_t now_ns = env_now_ns();
    /* The question may wait behind a large turn. */
    const bool is_up =
        result == 0 || (result == -ERR_TIMED_OUT && now_ns < line->heard_ns + WAIT_NS + LAG_NS);
    const struct wire_site_state_rep rep = {
        .silent_ns = line->heard_ns ? now_ns - line->heard_ns : UINT64_MAX,
        .lag_age_ns = line->lag_ns ? now_ns - line->lag_ns : UINT64_MAX,
        .round_ns = line->round_ns,
        .sent_bytes = site->stats.sent_bytes,
        .received_bytes = site->stats.received_bytes,
        .stuck_ino = site->stuck_ino,
        .stuck_error = site->stuck_error,
        .line_error = line->error || is_up ? line->error : -ENOTCONN,
        .rest = site_rest(site),
        .peer_rest = line->peer_rest,
        .partial = line->lag.partial,
        .fetches = fetcher_count(site),
    };
    const bool sees_all =
        map_view_rights(map_client_view(site->options.map), &request->caller)->volume == 0;
    rpc_reply(request, 0, &rep,
              slice_of(line->lag.sums, sees_all ? line->lag.count * sizeof *line->lag.sums : 0),
              (struct buf_slice){0});
}

/* ---- the site that calls --------------------------------------------------------------------- */

static bool may_dial(const struct site *site)
{
    const struct map_view *view = map_client_view(site->options.map);
    return map_view_has_site(view) && view->site->settings.addr_count > 0 &&
           view->groups[0].primary == rpc_identity(site->options.rpc)->node;
}

struct waiter {
    struct site *site;
    uint64_t term;
    uint32_t lane;
};

static bool attempt_runs(const struct waiter *waiter)
{
    return waiter->site->term == waiter->term && !waiter->site->line.broken;
}

static may_yield void wait_fiber(void *arg)
{
    struct waiter *waiter = arg;
    struct site *site = waiter->site;
    struct line *line = &site->line;
    const struct wire_site_wait_req req = {.term = waiter->lane == 0 ? waiter->term : 0};
    while (attempt_runs(waiter)) {
        if (waiter->lane == 0 && line->peer_news) {
            (void)waitq_wait(&site->news, 0); /* the next turn ends, or the attempt */
            continue;
        }
        struct rpc_call call = {
            .type = RPC_SITE_WAIT, .body = &req, .deadline_ns = env_now_ns() + TURN_NS};
        const int result = rpc_call(line->lanes[waiter->lane], &line->addr, &call);
        rpc_call_fini(&call);
        if (result >= 0)
            line->heard_ns = env_now_ns();
        if (!attempt_runs(waiter) || result == 0)
            continue;
        line->broken = MIN(result, 0);
        line->peer_news = true;
        waitq_wake_all(&site->news);
    }
    mem_free(waiter);
}

static void cut_lanes(struct line *line)
{
    for (uint32_t i = 0; i < SITE_LANES && line->lanes[i]; i++)
        rpc_cut(line->lanes[i], &line->addr);
}

/* MPTCP does not give a silent connection up as soon as TCP does. */
static void guard_fired(struct timer *timer)
{
    struct line *line = container_of(timer, struct line, guard);
    if (env_now_ns() >= line->heard_ns + HEARD_NS)
        cut_lanes(line);
    else
        timer_arm(timer, line->heard_ns + HEARD_NS);
}

/* 0; 1: one of the sites rests. The caller ends the call. */
static may_yield int call_turn(struct site *site, struct message *ours, struct rpc_call *call,
                               struct wire_site_turn *ret_theirs)
{
    struct line *line = &site->line;
    for (uint32_t i = 0; i < SITE_LANES; i++)
        ours->head.lanes[i] = rpc_identity(line->lanes[i])->session;
    *call = (struct rpc_call){.type = RPC_SITE_TURN,
                              .body = &ours->head,
                              .payload = ours->payload,
                              .deadline_ns = env_now_ns() + (ours->head.number ? TURN_NS
                                                             : ours->head.term ? HEARD_NS
                                                                               : HELLO_NS)};
    int result = rpc_call(line->lanes[0], &line->addr, call);
    buf_put(ours->payload.buf);
    ours->payload = (struct buf_slice){0};
    if (!rpc_reply_body(call, ret_theirs, sizeof *ret_theirs, NULL))
        return result < 0 ? result : -ERR_CORRUPT_WIRE;
    line->heard_ns = env_now_ns();
    if (ret_theirs->rest >= SITE_RESTS || ret_theirs->term > INT64_MAX)
        return -ERR_CORRUPT_WIRE;
    site->known_term = MAX(site->known_term, ret_theirs->term);
    line->peer_rest = ret_theirs->rest;
    return result < 0 ? result : ours->head.rest || ret_theirs->rest;
}

static may_yield int open_attempt(struct site *site, struct message *ours)
{
    struct wire_site_turn theirs;
    struct rpc_call call;
    ours->head.rest = rest_before_term(site);
    int result = call_turn(site, ours, &call, &theirs);
    rpc_call_fini(&call);
    if (result != 0)
        return result;
    const uint64_t asked_ns = env_now_ns();
    result = call_turn(site, ours, &call, &theirs); /* now that there is a connection */
    rpc_call_fini(&call);
    site->line.round_ns = env_now_ns() - asked_ns;
    ours->head.term = site->known_term + 1;
    if (result == 0)
        result = begin(site, ours->head.term);
    if (result != 0)
        return result;
    result = call_turn(site, ours, &call, &theirs);
    rpc_call_fini(&call);
    return result;
}

static may_yield int take_turns(struct site *site, struct message *ours)
{
    struct line *line = &site->line;
    const uint64_t term = ours->head.term;
    int result = 0;
    while (result == 0 && may_dial(site) && !line->broken) {
        const uint64_t began_ns = env_now_ns();
        struct wire_site_turn theirs = {0};
        struct rpc_call call = {0};
        if (site_rest(site) != SITE_RUNS)
            return 1;
        ours->head.number = line->number++;
        collector_watch(site);
        result = speak(site, ours);
        if (result == 0)
            result = call_turn(site, ours, &call, &theirs);
        line->peer_news = false;
        waitq_wake_all(&site->news);
        const struct buf *payload = result == 0 ? call.reply->payload : NULL;
        if (result == 0)
            result = hear(
                site, &theirs,
                slice_of(payload ? payload->data : NULL, payload ? call.reply->payload_bytes : 0),
                ours);
        rpc_call_fini(&call);
        fiber_sleep_until(began_ns + PACE_NS);
        while (result == 0 && !theirs.more && theirs.offer_count + theirs.want_count == 0 &&
               may_dial(site) && !await_news(site, term, env_now_ns() + WAIT_NS))
            collector_watch(site);
    }
    return result != 0 ? result : line->broken;
}

static int use_key(struct site *site)
{
    const struct map_site *row = map_client_view(site->options.map)->site;
    struct line *line = &site->line;
    struct net_dial dial = {.far = true};
    char key[KEY_TEXT_MAX];
    if (line->key_nonce == row->nonce && line->lanes[0])
        return 0;
    int result =
        map_site_open(row, site->options.authority, key) ? net_key_get(key, &dial.key) : -ENOKEY;
    for (uint32_t i = 0; i < SITE_LANES && result == 0; i++) {
        const struct rpc_identity identity = {
            .cluster = row->settings.peer, .secret = env_entropy_u64() | 1, .dial = dial};
        if (line->lanes[i]) {
            rpc_set_cluster(line->lanes[i], &identity.cluster);
            rpc_set_key(line->lanes[i], dial.key);
            rpc_cut(line->lanes[i], &line->addr);
            continue;
        }
        line->lanes[i] = rpc_new(&identity);
        rpc_register(line->lanes[i], RPC_SITE_READ, serve_line, site);
        rpc_register(line->lanes[i], RPC_SITE_LAG, serve_line, site);
    }
    line->key_nonce = result == 0 ? row->nonce : 0;
    return result;
}

/* Returns as call_turn. */
static may_yield int attempt(struct site *site, struct message *ours)
{
    const struct map_site_settings *settings = settings_of(site);
    const struct map_site_addr *addr =
        &settings->addrs[site->line.next_addr % settings->addr_count];
    struct line *line = &site->line;
    int result = use_key(site);
    if (result < 0)
        return result;
    memcpy(line->addr.ip, addr->ip, sizeof addr->ip);
    line->addr.port = addr->port;
    line->broken = 0;
    result = open_attempt(site, ours);
    if (result != 0)
        return result;
    if (line->error != 0)
        log_info("site-up", "term=%llu round_ms=%llu", (unsigned long long)site->term,
                 (unsigned long long)(line->round_ns / NS_PER_MS));
    line->error = 0;
    for (uint32_t lane = 0; lane < SITE_LANES; lane++) {
        struct waiter *waiter = mem_alloc(sizeof *waiter);
        *waiter = (struct waiter){site, site->term, lane};
        fiber_spawn("site-wait", wait_fiber, waiter);
    }
    timer_arm(&line->guard, env_now_ns() + HEARD_NS);
    result = take_turns(site, ours);
    timer_cancel(&line->guard);
    return result;
}

static may_yield void dial_fiber(void *arg)
{
    struct site *site = arg;
    struct line *line = &site->line;
    struct message *ours = mem_alloc(sizeof *ours);
    while (may_dial(site)) {
        const uint64_t began_ns = env_now_ns();
        memset(ours, 0, sizeof *ours);
        const int result = attempt(site, ours);
        buf_put(ours->payload.buf);
        line->broken = -ENOTCONN;
        waitq_wake_all(&site->news);
        if (result < 0 && result != line->error && result != -ERR_NOT_APPLIER && may_dial(site) &&
            site_rest(site) != SITE_ALONE)
            log_warn("site-line",
                     "error=%s why=\"%s\" effect=\"changes wait on both sites\" "
                     "fix=\"claudefs site status\"",
                     error_name(result), error_text(result));
        line->error = MIN(result, 0);
        if (result < 0 && result != -ERR_NOT_APPLIER && result != -ERR_BUSY) {
            cut_lanes(line);
            line->next_addr++;
        }
        const uint64_t again_ns = began_ns + (result == -ERR_NOT_APPLIER ? PACE_NS : RETRY_NS);
        while (may_dial(site) && env_now_ns() < again_ns)
            (void)waitq_wait(&site->news, again_ns);
    }
    mem_free(ours);
    line->error = -ENOTCONN;
    line->broken = 0;
    line->peer_news = line->dials = false;
    site->term = 0;
}

void line_map_changed(struct site *site)
{
    if (site->client)
        collector_watch(site);
    if (site->line.dials && settings_of(site)->addr_count == 0)
        cut_lanes(&site->line); /* their site is no longer ours, and a new one may call at once */
    if (site->line.dials || !may_dial(site))
        return;
    site->line.dials = true;
    fiber_spawn("site-dial", dial_fiber, site);
}

void line_start(struct site *site)
{
    site->line.error = -ENOTCONN;
    timer_init(&site->line.guard, guard_fired);
    rpc_register(site->options.rpc, RPC_SITE_STATE, serve_state, site);
    for (uint32_t type = RPC_SITE_TURN; type <= RPC_SITE_LAG; type++)
        rpc_register(site->options.rpc, type, serve_line, site);
}
