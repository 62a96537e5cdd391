/* SPDX-License-Identifier: MIT */
/* Who polls, when, and for how long (other theory in fabric_link.c).
 *
 * Problem. A fabric wakes nobody: shm has no descriptor, and tcp moves data only inside our calls.
 * Polling costs a core. Sleeping costs up to 80 us for each message.
 *
 *     asleep --traffic: dense, or the peer is awake--> awake --quiet for poll_ns--> asleep
 *
 * P1. A client wakes up when STREAK messages have come or gone within poll_ns of each other. With
 *     a window open they may be WINDOW_POLLS times as far apart. A server wakes up with a message
 *     from a client that is awake. Each change is told by TLS.
 * P2. Frames go only between two ends that are awake. Other messages go by TLS, which wakes the
 *     receiver as always. So sparse traffic costs what it costs without a fabric.
 * P3. A link that is awake is polled in each turn, and the reactor does not sleep. A turn without
 *     work offers the processor to other threads. If they keep it for CROWDED_NS, the machine is
 *     too busy for polling: all links go to sleep, for CALM_TIMES as long as that took.
 * P4. A link that is asleep is polled only while a frame or RMA is under way. The pauses grow with
 *     the wait, up to PAUSE_MAX_NS. If nothing moves for STUCK_NS, the link breaks. A client that
 *     only waits for a reply has the deadline of its call for that.
 * P5. With nothing under way, the timer is not armed.
 * P6. A client that has just sent a frame may keep the processor for a moment (fabric_hold.h). */
#include "env/fabric/fabric_internal.h"

#include <sched.h>

#define POLL_NS      (200 * NS_PER_US)
#define CROWDED_NS   (2 * NS_PER_MS)
#define CALM_MAX_NS  NS_PER_S
#define PAUSE_MIN_NS (20 * NS_PER_US)
#define PAUSE_MAX_NS NS_PER_MS
#define STUCK_NS     (10 * NS_PER_S)
enum {
    STREAK = 8,
    CALM_TIMES = 8,
    WINDOW_POLLS = 5, /* times poll_ns while a window is open: 1 MiB takes longer than one */
    PAUSE_SHARE = 4,  /* a pause is this part of the wait so far */
};

static void timer_soon(struct fabric *fabric)
{
    if (!fabric->timer.heap_index || !fabric->reactor->spins)
        timer_arm(&fabric->timer, env_now_ns() + 1);
}

void poll_link(struct fabric_link *link)
{
    link->active_ns = env_now_ns();
    if (list_empty(&link->poll_link))
        list_push_back(&link->fabric->polled, &link->poll_link);
    timer_soon(link->fabric);
}

static bool has_windows(const struct fabric_link *link)
{
    return link->window_count > 0 || link->fetch.state != WINDOW_FREE;
}

/* After so long without a message, the link is quiet. */
static uint64_t patience_ns(const struct fabric_link *link)
{
    return link->fabric->poll_ns * (has_windows(link) ? WINDOW_POLLS : 1);
}

/* P1 */
static void traffic(struct fabric_link *link)
{
    struct fabric *fabric = link->fabric;
    const uint64_t now_ns = env_now_ns();
    if (now_ns - fabric->heard_ns < patience_ns(link))
        fabric->streak += fabric->streak < STREAK;
    else
        fabric->streak -= MIN(fabric->streak, 2u); /* a slow reply is no end of the work */
    fabric->heard_ns = link->active_ns = now_ns;
    const bool wanted = link->serves ? link->peer_awake : fabric->streak == STREAK;
    if (link->awake || !wanted || now_ns < fabric->calm_ns || fabric->poll_ns == 0)
        return;
    link->awake = true;
    link_tell_state(link);
    poll_link(link);
}

void poll_sends(struct fabric_link *link)
{
    traffic(link);
    if (!link->serves && link->awake && link->peer_awake) /* P6 */
        hold_ask(&link->fabric->hold, link->active_ns);
}

void poll_hears(struct fabric_link *link)
{
    traffic(link);
    hold_hear(&link->fabric->hold);
}

/* When is the link to be polled again? 0: in the next turn. UINT64_MAX: never. */
static uint64_t pause_of(struct fabric_link *link, uint64_t now_ns)
{
    const struct fabric *fabric = link->fabric;
    const uint64_t quiet_ns = now_ns - MIN(link->active_ns, now_ns);
    const bool has_duty = link_has_duty(link);
    const bool is_awaited = has_duty || (has_windows(link) && !link->serves);
    if ((link->awake || is_awaited) && now_ns >= fabric->calm_ns && quiet_ns < patience_ns(link))
        return 0; /* P3 */
    if (link->awake) {
        link->awake = false;
        link_tell_state(link);
    }
    if (has_duty && quiet_ns >= STUCK_NS) /* P4 */
        link_break(link, -ERR_CONN_LOST);
    if (!is_awaited)
        return UINT64_MAX;
    return MIN(MAX(quiet_ns / PAUSE_SHARE, PAUSE_MIN_NS), PAUSE_MAX_NS);
}

/* P3 */
static void offer_processor(struct fabric *fabric, uint64_t now_ns)
{
    if (reactor_runnable(&fabric->reactor->base) || !list_empty(&fabric->reactor->senders))
        return;
    (void)sched_yield(); /* it cannot fail */
    const uint64_t lost_ns = env_now_ns() - now_ns;
    if (lost_ns >= CROWDED_NS && !fabric->insists)
        fabric->calm_ns = now_ns + MIN(lost_ns * (1 + CALM_TIMES), lost_ns + CALM_MAX_NS);
}

static bool look(const struct fabric *fabric, bool goes_on)
{
    return fabric->looker.look && fabric->looker.look(fabric->looker.context, goes_on);
}

/* Owners may end any link meanwhile, but only a turn hook takes it from the list. */
static void poll_all(struct timer *timer)
{
    struct fabric *fabric = container_of(timer, struct fabric, timer);
    struct fabric_link *link, *after;
    bool worked = false;
    list_for_each (link, &fabric->polled, poll_link) {
        if (!link_poll(link))
            continue;
        worked = true;
        link->active_ns = env_now_ns();
        if (link->error) /* that may have taken long, and the next one may, too */
            break;
    }
    const uint64_t now_ns = env_now_ns();
    uint64_t pause_ns = UINT64_MAX;
    list_for_each_safe (link, after, &fabric->polled, poll_link) {
        const uint64_t own_ns = link->port ? pause_of(link, now_ns) : UINT64_MAX;
        if (own_ns == UINT64_MAX)
            list_remove(&link->poll_link); /* P5 */
        pause_ns = MIN(pause_ns, own_ns);
    }
    if (fabric->reactor->spins || pause_ns == 0)
        worked |= look(fabric, pause_ns == 0);
    fabric->reactor->spins = pause_ns == 0;
    if (fabric->reactor->spins && !worked && !hold_goes_on(&fabric->hold, now_ns))
        offer_processor(fabric, now_ns);
    if (pause_ns != UINT64_MAX)
        timer_arm(timer, now_ns + pause_ns + 1);
}

void poll_init(struct fabric *fabric)
{
    list_init(&fabric->polled);
    timer_init(&fabric->timer, poll_all);
    fabric->poll_ns = POLL_NS;
}

void fabric_set_looker(const struct fabric_looker *looker)
{
    fabric_self()->looker = *looker;
}
