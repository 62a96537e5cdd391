/* SPDX-License-Identifier: MIT */
/* Waits for servers that last longer than a daemon.
 *
 * Problem. If servers are gone, a call has to end after io_timeout, however often the daemon
 * is replaced. But the age of a request does not prove that servers are gone. The last daemon may
 * have been stopped. And the next one needs time to connect, and to register its files.
 *
 * Way. The kept memory says since when each request has waited (patience.c). It also has the
 * *silence*: the time in which running daemons have asked servers and had no answer. The next
 * daemon holds an old request back until it has a map. The map proves that a server answers. The
 * request's group may still be silent. So a running daemon notes each deadline every STEP_NS.
 *
 *     old request --> a map comes ---------------> it is served until its deadline
 *                 `-> none, and its time is over --> it is served, and fails as after any timeout
 *
 * Invariants.
 * S1. If a server answers the daemon, an old request keeps its deadline, and has CONNECT_NS from
 *     the map. A *gap* is a time in which no daemon ran. It does not count if the deadline falls
 *     into the gap, or into the next REACH_NS. That is the rule for a stop, too (env/stop.h).
 * S2. An old request ends only after a silence of REACH_NS, or of io_timeout if that is less. The
 *     silence begins anew after a time in which no daemon has asked.
 * S3. Each daemon has CONNECT_NS to get a map. That is less than a short life (cmd/keeper.c), so
 *     daemons that die one after the other cannot keep a call for ever.
 * S4. A RELEASE has io_timeout from each daemon's start. No program waits for it.
 * S5. A wait for a lock counts only from the start of the silence. So does a writeback: its bytes
 *     are lost only where one daemon would have lost them, too. With a map, a writeback has
 *     io_timeout from this daemon's start. So has a wait for a lock that a server has answered.
 * S6. A request is young if it has most of its time left. It just keeps that time, and is not held
 *     back. So new requests do not overtake it in a replacement under load.
 * S7. df and walks through the root get the last answers after a second (client/op_lookup.c). That
 *     second begins anew with a daemon only if the silence is shorter.
 * S8. A FLUSH is not held back. Its unlock goes on after the answer, if servers are silent.
 *
 * Limits. A request that the kernel has while no daemon reads counts from when it is read. A daemon
 * that dies while it writes a row may leave a wrong time there. S3 holds even then. */
#include "front/fuse/silence.h"
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

#include "base/errors.h"
#include "env/stop.h"
#include "map/map.h"

#define STEP_NS     (100 * NS_PER_MS)
#define GAP_NS      NS_PER_S /* a new daemon asks sooner than that after the last one */
#define CONNECT_NS  (250 * NS_PER_MS)
#define REACH_NS    (4 * NS_PER_S) /* to ask as many seeds as a mount has (map/map_client.c) */
#define DF_NS       NS_PER_S
#define HANDOVER_NS (3 * NS_PER_S) /* a daemon that leaves reads no requests for two of these */

enum { YOUNG_PARTS = 8 }; /* of io_timeout */

/* ---- the silence ----------------------------------------------------------------------------- */

/* Returns since when it lasts. asks: the daemon is waiting for a server now. */
static uint64_t silence_note(struct fuse_front *front, bool asks)
{
    struct fuse_waited *silence = &front->waits->silence;
    const uint64_t now_ns = env_now_ns();
    if (silence->until_ns == 0 || now_ns >= silence->until_ns + GAP_NS)
        silence->since_ns = now_ns; /* S2 */
    silence->since_ns = MAX(silence->since_ns, client_heard_ns(front->client));
    if (asks)
        silence->until_ns = now_ns;
    return silence->since_ns;
}

/* S4, S7 */
static bool waits_anew(const struct fuse_request *request)
{
    return fuse_is_release(request->head.opcode) || fuse_is_of_df(request);
}

/* A deadline moves while its call waits for the tier, and after a stop. */
static void note_deadlines(struct fuse_front *front)
{
    const struct fuse_request *request;
    list_for_each (request, &front->patients, patient) {
        if (request->answer && !request->writes_back && !waits_anew(request))
            fuse_keep_row(request->buf)->until_ns = env_after_stop(request->patience.until_ns);
    }
    front->waits->ran_ns = env_now_ns();
}

static void watch_due(struct timer *timer)
{
    struct fuse_front *front = container_of(timer, struct fuse_front, silence_watch);
    (void)silence_note(front, client_is_asking(front->client));
    note_deadlines(front);
    if (front->serving > 0 || front->lock_waits > 0)
        fuse_silence_watch(front);
}

void fuse_silence_init(struct fuse_front *front)
{
    timer_init(&front->silence_watch, watch_due);
}

void fuse_silence_watch(struct fuse_front *front)
{
    if (front->silence_watch.heap_index == 0)
        timer_arm(&front->silence_watch, env_now_ns() + STEP_NS);
}

/* ---- the next daemon ------------------------------------------------------------------------- */

/* The request that follows a vain one may have been waiting in the kernel for this daemon. */
static void bridge(struct fuse_waited *row, uint64_t now_ns)
{
    if (row->who != 0 && now_ns < row->until_ns + HANDOVER_NS)
        row->until_ns = now_ns;
}

/* S1. The gap began at from_ns. */
static uint64_t after_gap(const struct fuse_front *front, uint64_t from_ns, uint64_t until_ns)
{
    const bool moves = from_ns < until_ns && until_ns < front->resumed_ns + REACH_NS;
    return moves ? front->resumed_ns + (until_ns - from_ns) : until_ns;
}

void fuse_silence_resume(struct fuse_front *front)
{
    struct keep_request *rows = front->options.keep->memory->requests;
    front->resumed_ns = env_now_ns();
    for (struct keep_request *row = rows; row < rows + KEEP_REQUESTS; row++) {
        if (row->state == KEEP_REQUEST && row->until_ns != 0)
            row->until_ns = after_gap(front, front->waits->ran_ns, row->until_ns);
    }
    front->waits->ran_ns = front->resumed_ns;
    for (uint32_t i = 0; i < FUSE_WAITED; i++) {
        bridge(&front->waits->threads[i], front->resumed_ns);
        bridge(&front->waits->inodes[i], front->resumed_ns);
    }
    bridge(&front->waits->background, front->resumed_ns);
}

void fuse_silence_before_df(struct fuse_front *front)
{
    struct map_client *map = client_map(front->client);
    if (front->resumed_ns == 0 || map_client_view(map) ||
        env_now_ns() < silence_note(front, false) + DF_NS)
        return;
    if (map_client_wait_newer(map, 0, front->resumed_ns + CONNECT_NS) == -ERR_TIMED_OUT)
        client_fall_silent(front->client); /* S7, S3 */
}

/* S1, S5. The deadline of an old request if a server answers. */
static uint64_t deadline_ns(const struct fuse_request *request, bool locks, uint64_t timeout_ns)
{
    const struct fuse_front *front = request->front;
    const uint64_t until_ns = request->since_ns + timeout_ns;
    if (request->patience.until_ns != 0)
        return request->patience.until_ns; /* as noted */
    if (locks || request->writes_back)
        return front->resumed_ns + timeout_ns;
    const bool follows_vain = request->since_ns < request->begun_ns;
    return follows_vain ? until_ns : after_gap(front, request->since_ns, until_ns);
}

uint64_t fuse_silence_await(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    struct map_client *map = client_map(front->client);
    const uint64_t timeout_ns = client_options_of(front->client)->io_timeout_ns;
    const uint64_t until_ns = request->since_ns + timeout_ns;
    const bool locks = fuse_row(request->head.opcode)->kind == FUSE_WAITS;
    const uint64_t proof_ns =
        locks || request->writes_back ? timeout_ns : MIN(REACH_NS, timeout_ns); /* S5, S2 */
    uint64_t map_ns = front->resumed_ns;
    if (waits_anew(request))
        return front->resumed_ns + timeout_ns;
    if (!locks && front->resumed_ns < request->since_ns + timeout_ns / YOUNG_PARTS)
        return until_ns; /* S6 */
    if (request->head.opcode == FUSE_FLUSH)
        return MAX(deadline_ns(request, locks, timeout_ns), map_ns + CONNECT_NS); /* S8 */
    while (!map_client_view(map) && !request->patience.dropped) {
        const uint64_t silent_ns = silence_note(front, true), now_ns = env_now_ns();
        const uint64_t over_ns = MAX(until_ns, silent_ns + proof_ns);
        const uint64_t end_ns = MAX(over_ns, front->resumed_ns + CONNECT_NS); /* S3 */
        if (now_ns >= end_ns)
            return until_ns;
        const int result = map_client_wait_newer(map, 0, MIN(end_ns, now_ns + STEP_NS));
        map_ns = env_now_ns();
        if (result != -ERR_TIMED_OUT)
            break; /* a refusal of our key is an answer, too */
    }
    return MAX(deadline_ns(request, locks, timeout_ns), map_ns + CONNECT_NS);
}
