/* SPDX-License-Identifier: MIT */
/* Jams: a peer takes requests more slowly than they time out.
 *
 * Problem. A request in the queue of a connection cannot be taken back: parts of it may be
 * encrypted or sent. If it times out there, its caller repeats it. The repetition queues behind it,
 * and times out, too. So the queue would grow without a bound, and hold only what nobody waits for.
 *
 * Way. A call that times out while the queue is long begins a *jam*. During a jam, new calls keep
 * their requests, as they do while a connection is being made. A call that ends there frees its
 * request. The jam is over when nearly all has left that was queued at its beginning.
 *
 *     free --a call times out, and JAM_BYTES are queued--> jam --they have left--> free
 *
 * Invariants.
 * J1. The requests in a queue are JAM_BYTES, and what was awaited at one moment, at most.
 * J2. Requests leave in the order of their calls (I6 in rpc.c). Replies may overtake them.
 * J3. Replies do not prolong a jam. So a request waits only for what was before it in the queue.
 * J4. A connection on which no call times out is never held up.
 *
 * Not here. How many calls are awaited: their callers. Replies that are not read: rpc_door.c. */
#include "net/rpc_internal.h"

#include "base/plant.h"

static void jam_ends(struct timer *timer)
{
    struct rpc_conn *rconn = container_of(timer, struct rpc_conn, jam.timer);
    rconn->jam.until_bytes = 0;
    rpc_calls_send(rconn);
}

void rpc_jam_init(struct rpc_conn *rconn)
{
    timer_init(&rconn->jam.timer, jam_ends);
}

void rpc_jam_fini(struct rpc_conn *rconn)
{
    timer_cancel(&rconn->jam.timer);
}

void rpc_jam_begin(struct rpc_conn *rconn)
{
    const uint64_t queued = rconn->conn ? conn_backlog(rconn->conn) : 0;
    if (rconn->jam.until_bytes == 0 && queued > JAM_BYTES && !PLANT(NET_REPEATS_PILE_UP))
        rconn->jam.until_bytes = conn_sent_bytes(rconn->conn) + queued - JAM_BYTES;
}

void rpc_jam_sent(struct rpc_conn *rconn)
{
    struct rpc_jam *jam = &rconn->jam;
    if (jam->until_bytes != 0 && conn_sent_bytes(rconn->conn) >= jam->until_bytes)
        timer_arm(&jam->timer, env_now_ns()); /* the caller must not send */
}
