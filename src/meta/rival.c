/* SPDX-License-Identifier: MIT */
/* Requests that wait for the leases of one inode, in the order of their coming. */
#include "meta/rival.h"

#define RIVAL_NS (500 * NS_PER_MS)

void rival_waits(struct meta_group *mg, struct rival *rival)
{
    if (list_empty(&rival->link) && !mg->dead)
        list_push_back(&mg->rivals, &rival->link);
}

void rival_ends(struct meta_group *mg, struct rival *rival)
{
    if (list_empty(&rival->link))
        return;
    list_remove(&rival->link);
    waitq_wake_all(&mg->rival_gone);
}

static bool has_rival(const struct meta_op *op)
{
    const struct rival *rival;
    list_for_each (rival, &op->mg->rivals, link) {
        if (rival->changes && rival->ino == op->req->ino && rival->session != op->req->session)
            return true;
    }
    return false;
}

bool op_is_overtaking(const struct meta_op *op)
{
    const struct rival *rival, *next = NULL;
    list_for_each (rival, &op->mg->rivals, link) {
        if (rival->ino == op->req->ino && (!next || (rival->looks && !next->looks)))
            next = rival;
    }
    return next && next->session != op->req->session;
}

void op_await_rivals(struct meta_op *op)
{
    uint64_t until_ns = env_now_ns() + RIVAL_NS;
    while (!op->mg->dead && has_rival(op) && env_now_ns() < until_ns)
        (void)waitq_wait(&op->mg->rival_gone, until_ns);
}

/* L8 in writer.c. A pause would leave the lease unused when the request's turn has come. */
void rival_await_turn(struct meta_op *op, uint64_t until_ns)
{
    while (!op->mg->dead && op_is_overtaking(op) && waitq_wait(&op->mg->rival_gone, until_ns) == 0)
        continue;
}
