/* SPDX-License-Identifier: MIT */
/* Stamps: which of two changes came later, wherever they were made.
 *
 * Problem. Servers have clocks that differ by some ms. If one makes a file and another one
 * renames it, the second change may have the earlier time. Sites that are joined later have to
 * know better.
 *
 * Way. A hybrid logical clock. Each message says what its sender's clock shows, and the receiver's
 * clock is never behind that. So who does something after he has heard of something else gives it a
 * later stamp. Where nobody hears of anybody, the stamp is the time.
 *
 * server A, 10:00:00.500   makes a file: .500 --> mount --> server B, 10:00:00.200   renames
 * it: .501
 *
 * Rows of names and inodes carry the stamp of the transaction that wrote them last
 * (meta_append_after). It is given when all participants have prepared, so it is later than
 * what any of them knew, and all of them write the same one.
 *
 * Invariants.
 * S1. Stamps of one process grow, and so do those of one row.
 * S2. A mount makes no stamps. It passes on the newest one that it has heard, but none that others
 *     are far behind.
 * S3. A clock that is more than STAMP_AHEAD_NS ahead of ours does not count, and status names its
 *     server. Nor does our own newest stamp, if our clock was set back by more: then order may be
 *     lost once. The clocks that servers go by differ by less (map/clock.c).
 *
 * Not here. The times that users see on files. They would follow the fastest clock, and make(1)
 * warns of files from the future. */
#include "net/stamp.h"

#include "base/plant.h"

#define STAMP_AHEAD_NS (500 * NS_PER_MS)
#define STAMP_MOUNT_NS (450 * NS_PER_MS) /* or a mount could have servers refuse each other */

uint64_t stamp_now(struct stamp_clock *clock, uint64_t wall_ns)
{
    if (wall_ns != 0 && clock->newest > wall_ns + 2 * STAMP_AHEAD_NS)
        clock->newest = 0; /* S3 */
    clock->newest = MAX(clock->newest, wall_ns);
    return clock->newest;
}

uint64_t stamp_make(struct stamp_clock *clock, uint64_t wall_ns)
{
    uint64_t before = clock->newest, now = stamp_now(clock, wall_ns);
    clock->newest = now + (now == before);
    return clock->newest;
}

bool stamp_hear(struct stamp_clock *clock, uint64_t stamp, uint64_t wall_ns, bool node)
{
    if (wall_ns != 0 && stamp > wall_ns + (node ? STAMP_AHEAD_NS : STAMP_MOUNT_NS))
        return false;
    if (wall_ns == 0 && clock->newest > stamp + STAMP_AHEAD_NS)
        clock->newest = stamp; /* one of the two servers is wrong, and servers refuse such stamps */
    if (!PLANT(NET_STAMP_UNHEARD))
        clock->newest = MAX(clock->newest, stamp);
    return true;
}
