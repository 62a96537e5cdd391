/* SPDX-License-Identifier: MIT */
/* No client waits long for anything while all that happens is the loss of one node after another.
 *
 * That everything is well in the end does not show how long a single operation was held up. As long
 * as one node at a time dies, falls silent, comes, goes or loses its connections, an operation may
 * wait for the detection (1.5 s of lease, and an election if the node led the map), the takeover
 * and the repetition, and for nothing else, however long the node stays away. The takeover has a
 * wait of 1.15 s for the leases of the last primary. One may meet two losses in a row: 2.85 s, and
 * 4.05 s with an election. A further loss during a takeover may add that much again. A client that
 * is cut off from one node finds another way within 4 s, and that may come on top. Damage that
 * slows things down, several victims at once and blackouts are *rough*: what overlaps them, or the
 * time until all is whole again, is not judged. On full disks writers also wait for the cleaner: 3
 * s for each request of an operation, and then they are told that there is no room. */
#include "stalls.h"

#include "base/assert.h"
#include "world.h"

#define STALL_MAX_NS      (7 * NS_PER_S)
#define STALL_CUT_MAX_NS  (10 * NS_PER_S)    /* where clients are cut off as well */
#define STALL_FURTHER_NS  (4050 * NS_PER_MS) /* for each loss after the second */
#define STALL_FULL_MAX_NS (12 * NS_PER_S)
/* Writes wait while the trash makes room. After a server's death, nothing is deleted for 10 s. */
#define STALL_TRASH_MAX_NS (30 * NS_PER_S)
/* Each further death that an operation meets brings 10 s more, and so does the server's return. */
#define STALL_TRASH_DEATH_NS (20 * NS_PER_S)
/* Who takes a snapshot waits for mounts that are silent, and for a second attempt. */
#define STALL_SNAPSHOT_MAX_NS (25 * NS_PER_S)

static const uint32_t losses = 1u << FAULT_CRASH | 1u << FAULT_POWER | 1u << FAULT_PAUSE |
                               1u << FAULT_CUT | 1u << FAULT_RESET | 1u << FAULT_CLIENT |
                               1u << FAULT_JOIN | 1u << FAULT_DRAIN | 1u << FAULT_LOST |
                               1u << FAULT_CUT_CLIENT | 1u << FAULT_PROGRAM;

bool stalls_is_loss(enum fault_kind kind)
{
    assert(kind < FAULT_KINDS);
    return losses & (1u << kind);
}

void stalls_rough(struct stalls *stalls, bool on)
{
    assert(!on || !stalls->rough);
    stalls->rough = on;
    stalls->roughs += on;
    if (on)
        return;
    stalls->healed = stalls->deaths;
    stalls->ended = stalls->begun;
}

void stalls_after_bucket(struct world *world)
{
    world->stalls.calm_ns = world_now_ns(world) + BUCKET_AFTER_NS;
}

/* The first site's damage may be a slow network, which both share. */
struct stalls_op stalls_begin(const struct world *world)
{
    const struct stalls *own = &world->stalls;
    const struct stalls *first = world->cluster.site ? &world->other->stalls : own;
    return (struct stalls_op){world_now_ns(world), own->roughs + first->roughs,
                              own->rough || first->rough || world_now_ns(world) < own->calm_ns,
                              own->healed, own->ended};
}

void stalls_end(struct world *world, const struct stalls_op *op, uint32_t client, uint32_t load,
                const char *what)
{
    struct stalls *stalls = &world->stalls;
    uint64_t took_ns = world_now_ns(world) - op->begin_ns;
    if (op->rough || stalls_begin(world).roughs != op->roughs)
        return;
    bool cut = world->scenario.faults & (1u << FAULT_CUT_CLIENT);
    uint64_t most_ns = cut ? STALL_CUT_MAX_NS : STALL_MAX_NS;
    most_ns += (MAX(stalls->begun - op->ended, 2u) - 2) * STALL_FURTHER_NS;
    const uint32_t further_deaths = MAX(stalls->deaths - op->healed, 1u) - 1;
    if (world->scenario.small)
        most_ns = world->scenario.loads & (1u << LOAD_TRASH)
                      ? STALL_TRASH_MAX_NS + further_deaths * STALL_TRASH_DEATH_NS
                      : STALL_FULL_MAX_NS;
    if (load == LOAD_SNAPSHOTS)
        most_ns = MAX(most_ns, STALL_SNAPSHOT_MAX_NS);
    stalls->longest_ns = MAX(stalls->longest_ns, took_ns);
    if (took_ns > most_ns)
        world_fail(world,
                   "client%u %s: an operation of %.2f s, in which no more than single nodes "
                   "were lost",
                   client, what, (double)took_ns / 1e9);
}
