/* SPDX-License-Identifier: MIT */
/* Jobs: the operator's hold on background work (ADR-0043).
 *
 * Problem. Rebuilds, moves, packing, scrubs and uploads compete with programs, and with repairs of
 * hardware. The operator has to stop or slow them for a while, on all servers, and also on those
 * that restart meanwhile.
 *
 * Way. The map has a row for each kind of work. Whoever does such work asks before each step, and
 * charges its bytes afterwards. A job has no state beyond that: all this work finds out from the
 * map and the rows what is left to do.
 *
 *     kind        a pause holds back                        the rate spaces
 *     rebuild,    new members of groups (map/plan_step.c),  chunks of a scan (scan.c),
 *     rebalance   and packs whose cells go to other hosts   and those packs (data/pack_keep.c)
 *     pack        the next pack (data/pack_keep.c)          the same
 *     scrub       the next extent (data/scrub.c)            its reads
 *     tier        the next upload or eviction (data/tier.c) nothing: buckets have limits
 *     copies      a file's next objects (meta/mover.c)      the same
 *
 * Invariants.
 * J1. Work stops only between two steps. It then holds no lock, no iterator and no buffer, and is
 *     in a state that a crash could have left, too. So a scan that has begun is not paused.
 * J2. Nobody waits for one kind in a fiber that also does another kind.
 * J3. Repairs of damaged blocks and cells, and catching up from the log, are not jobs. They are
 *     never held back.
 * J4. A step is charged when it is done. So the rate holds on average, and one step may exceed it.
 *
 * Limits. A scan sends a chunk every 3 s whatever the rate, or its member would give up. The
 * scrub stops only when it has come to file data. */
#include "group/job.h"

#include "group/group_internal.h"

#define CREDIT_NS   NS_PER_S         /* a step's own time counts, up to this */
#define DEBT_MAX_NS (120 * NS_PER_S) /* scans go on while there is debt */

/* Work waits for the first map, since that may say that it is paused. */
struct map_job group_job_wanted(const struct group_host *host, enum map_job_kind kind)
{
    const struct map_view *view = host->map ? map_client_view(host->map) : NULL;
    return view ? view->header->jobs[kind] : (struct map_job){.paused = 1};
}

uint64_t group_job_wait_ns(const struct group_host *host, enum map_job_kind kind)
{
    const struct group_job *job = &host->jobs[kind];
    if (job->mib_per_s != group_job_wanted(host, kind).mib_per_s)
        return 0;
    return job->due_ns - MIN(job->due_ns, env_now_ns());
}

void group_job_charge(struct group_host *host, enum map_job_kind kind, uint64_t bytes)
{
    struct group_job *job = &host->jobs[kind];
    const uint32_t mib_per_s = group_job_wanted(host, kind).mib_per_s;
    const uint64_t now_ns = env_now_ns();
    job->done_bytes += bytes;
    if (job->mib_per_s != mib_per_s)
        job->due_ns = 0;
    job->mib_per_s = mib_per_s;
    if (mib_per_s == 0)
        return;
    const uint64_t from_ns = MAX(job->due_ns, now_ns - MIN(now_ns, CREDIT_NS));
    const uint64_t cost_ns = MIN(bytes, 16 * GIB) * NS_PER_S / (mib_per_s * MIB); /* no overflow */
    job->due_ns = MIN(from_ns + cost_ns, now_ns + DEBT_MAX_NS);
}

uint64_t group_job_done_bytes(const struct group_host *host, enum map_job_kind kind)
{
    return host->jobs[kind].done_bytes;
}

bool group_job_skips(struct group_host *host, uint32_t id)
{
    const struct group *group = group_find(host, id);
    return group && !group->valid;
}
