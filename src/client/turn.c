/* SPDX-License-Identifier: MIT */
/* Turns: how long a mount keeps a write lease that others wait for.
 *
 * Problem. Where a file is open for reading and writing, each read and write needs the write lease
 * alone (held.c). The ranks of a parallel program open their common file so. If each recall is
 * served at once, the lease moves for each call. A move costs two records of a log and all pages of
 * the file, which is a hundred times the call.
 *
 * Way. A mount postpones the recall while its programs go on with the file. Nobody tells us whether
 * they will: they may just as well wait for the program that wants the lease. So we wait for their
 * next call, but only for a part of what is at stake: of the time that the lease took to come, or
 * of the time for which they have used it since.
 *
 *     asked          begun         used      end
 *       |-- waited --|x  x x   x  x|-- idle --|        x: a read or write ends
 *
 * Invariants.
 * U1. The idle times of a round add up to a third of the round, or to half of its use.
 * U2. The turns of all rivals add up to ROUND_NS at most. A turn counts from the grant, so a lease
 *     that is older than that is given back at once.
 * U3. Only those wait for a turn who get one, too: the server names no rivals in a recall for
 *     somebody who only looks at the file, reads it or writes it (meta/writer.c).
 * U4. Programs that wait for each other after each call lose next to nothing. If a recall has
 *     waited in vain, the next ones do not wait: 1, 3, 7, then PAUSE_MAX of them. That does not
 *     hold for a mount that has waited long itself, or it would make one call in each round.
 *
 * Limits. Reads of the kernel's pages and stores into them are not seen, so they prolong no turn.
 * Who only looks waits for the end of one turn, if a rival has asked before him. */
#include "client/turn.h"

#include "base/assert.h"

enum { PAUSE_MAX = 15 };
#define ROUND_NS (250 * NS_PER_MS)
#define LONG_NS  (ROUND_NS / 8)

void turn_begin(struct client_turn *turn, uint64_t asked_ns, uint64_t now_ns)
{
    turn->begun_ns = turn->used_ns = now_ns;
    turn->waited_ns = now_ns - asked_ns;
    turn->calls = 0;
}

void turn_use(struct client_turn *turn, uint64_t now_ns)
{
    turn->used_ns = now_ns;
    turn->calls++;
}

void turn_busy(struct client_turn *turn, uint64_t now_ns)
{
    turn->used_ns = now_ns;
}

bool turn_recalled(struct client_turn *turn)
{
    turn->unasked = MAX(turn->calls, (uint64_t)1); /* who has asked for it uses it once anyway */
    if (turn->skips == 0 || turn->waited_ns >= LONG_NS)
        return true;
    turn->skips--; /* U4 */
    return false;
}

uint64_t turn_end_ns(const struct client_turn *turn, uint32_t rivals)
{
    assert(rivals > 0);
    const uint64_t idle_ns =
        MAX(turn->waited_ns / 3 / rivals, (turn->used_ns - turn->begun_ns) / 2); /* U1 */
    return MIN(turn->used_ns + idle_ns, turn->begun_ns + ROUND_NS / rivals);     /* U2 */
}

void turn_ended(struct client_turn *turn)
{
    const bool in_vain = turn->calls <= turn->unasked;
    turn->pause = in_vain ? MIN(2 * turn->pause + 1, (uint32_t)PAUSE_MAX) : 0;
    turn->skips = turn->pause;
}
