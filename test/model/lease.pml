/* Leases on what mounts were told (src/meta/lease.c, src/client/known.c).
 *
 * Modelled. Mount A asks for the attributes of an inode, and may use the answer for as long as its
 * lease lasts. Mount B changes the inode. The primary recalls A's lease, or waits it out.
 * Faults. Every message may be late by any time, and a recall may overtake an answer. A may stop
 * anywhere, for any time or for good. The inode's primary changes, and the next one knows of no
 * lease.
 * Time. A TICK ends each lease that A had asked for before it, and each wait of the server that had
 * begun before it: that is what the length of a lease and its margin are for.
 * Left out. Write leases (writer.pml), and the fence of a mount that does not answer (fence.pml).
 * Two primaries at once. Leases on names, which are the same for each name.
 *
 * Properties.
 *  P1 Once B's change has been answered, A does not use what was before it.  (current)
 *  P2 However a run ends, B's change has been answered.                      (End)
 *
 *  right: MOVES=1
 *  right: ASKS=4 MOVES=2
 *  wrong: BUG_LEASE_FROM_ANSWER
 *  wrong: BUG_READ_BEFORE_GRANT
 *  wrong: BUG_CHANGE_IN_A_LATER_TURN
 *  wrong: BUG_OVERTAKEN_ANSWER_BELIEVED
 *  wrong: BUG_TOLD_BEFORE_FORGOTTEN
 *  wrong: BUG_TOLD_ENDS_LATER_LEASE
 *  wrong: BUG_STRANGERS_IGNORED MOVES=1 */
#ifndef ASKS
#define ASKS 3
#endif
#ifndef MOVES
#define MOVES 0
#endif

mtype = { IDLE, ASKED, BEGUN, ANSWERED };

/* The inode, and its primary. */
bit changed;       /* by B, who has his answer */
byte lease;        /* A's: the number of its grant; 0: none */
byte grants;       /* ever */
bit strangers;     /* leases of the last primary may not have ended yet */
bit found_nobody;
byte moves = MOVES;

/* A question of A and a recall, each with its answer. */
mtype question = IDLE, recall = IDLE;
bit answer_is_old;
byte recalled;     /* the grant that the recall ends */

/* A */
bit valid, next;   /* by A's clock: what it was told, and what it has asked for */
bit is_old;        /* what it was told is from before the change */
bit overtaken;     /* a recall came after the question */
bit forgets;
byte asks = ASKS;

inline current() { assert(!(changed && valid && is_old)) } /* P1 */

active proctype Primary()
{
end:
    do
#ifdef BUG_READ_BEFORE_GRANT
    :: atomic { question == ASKED -> answer_is_old = !changed; question = BEGUN }
    :: atomic { question == BEGUN -> grants++; lease = grants; question = ANSWERED }
#else
    :: atomic { question == ASKED -> grants++; lease = grants; question = BEGUN } /* E1 */
    :: atomic { question == BEGUN -> answer_is_old = !changed; question = ANSWERED }
#endif
    :: atomic { !changed && lease && recall == IDLE -> recalled = lease; recall = ASKED }
#ifdef BUG_TOLD_ENDS_LATER_LEASE
    :: atomic { recall == ANSWERED -> recall = IDLE; lease = 0 }
#else
    :: atomic { recall == ANSWERED -> recall = IDLE; /* E5 */
        if :: lease == recalled -> lease = 0 :: else fi }
#endif
#ifdef BUG_CHANGE_IN_A_LATER_TURN
    :: atomic { !changed && !lease && !strangers -> found_nobody = 1 }
    :: atomic { !changed && found_nobody -> changed = 1; current() }
#else
    :: atomic { !changed && !lease && !strangers -> changed = 1; current() } /* E2 */
#endif
    :: atomic { moves > 0 -> moves--; lease = 0; recall = IDLE; found_nobody = 0; /* the next one */
#ifndef BUG_STRANGERS_IGNORED
        strangers = 1;
#endif
        if :: question == BEGUN -> question = ASKED :: else fi }
    :: atomic { valid || next || lease || strangers -> /* TICK, E4 */
        valid = 0; next = 0; lease = 0; strangers = 0 }
    od
}

active proctype A()
{
end:
    do
    :: atomic { question == IDLE && asks > 0 -> asks--; question = ASKED; next = 1; overtaken = 0 }
    :: atomic { question == ANSWERED -> question = IDLE;
#ifndef BUG_OVERTAKEN_ANSWER_BELIEVED
        if :: overtaken -> next = 0 :: else fi;
#endif
#ifdef BUG_LEASE_FROM_ANSWER
        next = 1;
#endif
        valid = next; is_old = answer_is_old; next = 0; current() }
#ifdef BUG_TOLD_BEFORE_FORGOTTEN
    :: atomic { recall == ASKED -> overtaken = 1; forgets = 1; recall = ANSWERED }
    :: atomic { forgets -> forgets = 0; valid = 0 }
#else
    :: atomic { recall == ASKED -> overtaken = 1; valid = 0; recall = ANSWERED }
#endif
    :: break /* silent for good */
    od
}

active proctype End() { timeout -> assert(changed) } /* P2 */
