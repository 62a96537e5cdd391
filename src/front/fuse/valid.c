/* SPDX-License-Identifier: MIT */
/* Which names the kernel may use without a question.
 *
 * Problem. All ranks of a job remove the same tree. Each mount lists a directory, and so leases
 * all of its names. Each removal then waits until the other kernels have forgotten the name. But
 * these have the directory locked for removals of their own. A call can give way once (moved.c).
 * With three mounts, two second tries meet in nearly each directory, and wait for the lease's end.
 *
 * Way. A kernel need not forget a name that is valid for no time. So we note which names it got
 * for longer, and tell it of no other, as if the lease had ended. A mount that had to give way is
 * *wary* for WARY_NS: its listings give no valid names, and the refused thread gets none at all.
 * So such a job stands still only at first.
 *
 * Invariants.
 * Q1. If the kernel may use a name without a question, its row is younger than two leases. The
 *     second one is for a thread that takes its answer late.
 * Q2. Linux gives the time of a renamed name to the new one. So that gets a row before servers
 *     hear of the rename. The old name gets no more time from then on (C6 in changed.c).
 * Q3. Linux moves a directory's entry to any new name that it hears of (d_splice_alias). A late
 *     thread may then give it the time of the old name. So such a name gets a row in any case.
 * Q4. A wary listing brings no directories. No recall would wait for it, so it could move one back.
 *
 * Crash. The next daemon takes all names for valid at first.
 *
 * Limits. Names that share a row count as one. While a mount is wary, each use of a listed name
 * costs a LOOKUP. So does each part of that thread's paths. */
#include "front/fuse/valid.h"

#include <sys/stat.h>

#include "front/fuse/root.h"

#define WARY_NS (5 * NS_PER_S)

static uint32_t row_of(const struct client_place *place)
{
    return fuse_hash_place(place) % FUSE_VALID_ROWS;
}

uint64_t fuse_keep_name_ns(const struct fuse_request *request, struct slice name,
                           const struct wire_attr *attr, uint64_t attr_ns)
{
    struct fuse_front *front = request->front;
    const struct client_place place = {request->head.nodeid, name};
    if (name.bytes == 0 || request->node != place.dir) /* D1 in inodes.c */
        return 0;
    if (request->looked_up != 0 && fuse_is_ending(request, FUSE_LEAVES_NAME, request->looked_up))
        return 0; /* C6 in changed.c */
    if (fuse_valid_is_wary(front) &&
        (request->head.opcode == FUSE_READDIRPLUS || request->head.pid == front->valid.thread))
        return 0;
    uint64_t keep_ns = client_keep_name_ns(front->client, place.dir, attr, request->begun_ns);
    if (!S_ISDIR(attr->mode))
        keep_ns = MIN(keep_ns, attr_ns); /* names.c */
    if (keep_ns > 0)
        front->valid.given_ns[row_of(&place)] = env_now_ns();
    return keep_ns;
}

void fuse_valid_moves(struct fuse_front *front, const struct client_place *from,
                      const struct client_place *to)
{
    uint64_t *given_ns = front->valid.given_ns;
    given_ns[row_of(to)] = MAX(given_ns[row_of(to)], given_ns[row_of(from)]);
}

void fuse_valid_dir_moves(struct fuse_front *front, const struct client_place *there)
{
    const struct client_place place = {fuse_ino_of(front, there->dir), there->name};
    front->valid.given_ns[row_of(&place)] = env_now_ns();
}

bool fuse_valid_is_wary(const struct fuse_front *front)
{
    return env_now_ns() < front->valid.wary_ns;
}

bool fuse_may_be_valid(const struct fuse_front *front, const struct client_place *place)
{
    const uint64_t given_ns = MAX(front->valid.given_ns[row_of(place)], front->resumed_ns);
    return given_ns != 0 && env_now_ns() < given_ns + 2 * client_keep_max_ns(front->client);
}

void fuse_valid_crossed(const struct fuse_request *request)
{
    request->front->valid.wary_ns = env_now_ns() + WARY_NS;
    request->front->valid.thread = request->head.pid;
}
