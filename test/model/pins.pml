/* Pins: a removed inode stays while a program has it (src/meta/pins.c and orphan.c,
 * src/client/pins.c, src/front/fuse/pins.c).
 *
 * Modelled. One inode loses its last name. Programs of the mounts look it up, have it without an
 * open file, and let it go. A kernel forgets it only when it is pruned. The reaper tells the
 * pinners in a round. A mount registers a pin, and releases it. Another client has the file open
 * (OPENS). The first PINNER of the mounts is still on its way (NEW_MOUNT).
 * Faults. Every message may be late by any time, and may overtake any other. A kernel may not get
 * the answer to a LOOKUP. A connection breaks (BREAKS). A daemon is replaced (RESTARTS). A mount
 * dies (DEATHS). The next primary knows no pinner and no pin (MOVES). The primary is cut off, and
 * comes back (CUTS).
 * Time. Three waits have an end: a round's term, the grace of a session, and that of a primary. A
 * mount is *silent* once it has missed one of them (SILENCES). A round or a session does not make
 * it so if the primary has been cut off and knows that. A cut counts from when it has made a gap
 * between heartbeats. Until then messages are late. A primary's grace outlasts a round. A mount's
 * wait for a LOOKUP may end at any time.
 * Rules. N1, N6, N7, N8, I1, I2 and the grace of a primary keep P1. I3 and the sweep keep P2.
 *
 * Left out.
 *  - Other inodes and volumes (N3, N4). An orphan waits only for its own round.
 *  - Directories, watches and overlays (I4, I5). They are about what a kernel can prune.
 *  - An orphan that gets a name. Its next removal is like the first one, with a new ticket.
 *  - The steps of a deletion (O2 of orphan.c). ESTALE begins with the first one.
 *  - Leases on names (names.pml). No program gets the inode by a cached name after the removal.
 *  - Two pins of one mount. They have the same fate, so a second notice shares the first one's pin.
 *  - The orderly end of a mount. It has no programs then, and only spares the waits for a dead one.
 *  - io_timeout. It is much longer than the three waits, so a request is sent until it arrives.
 *  - A second OPEN after a failed try to connect. It only gives a refused pin another chance.
 *
 * Properties.
 *  P1 The inode is not gone while a program has it, unless its mount was silent.  (Watch)
 *  P2 However a run ends, the inode is gone, and no living mount has a pin.       (End)
 *
 *  right: MOUNTS=2 OPENS=1 MOVES=1
 *  right: MOUNTS=2 SILENCES=1 BREAKS=1 DEATHS=1
 *  right: LOOKUPS=2 BREAKS=1 RESTARTS=1 MOVES=1 CUTS=1
 *  right: SILENCES=1 OPENS=1 BREAKS=1 RESTARTS=1 DEATHS=1 MOVES=2 CUTS=1
 *  right: NEW_MOUNT=1 BREAKS=1 RESTARTS=1 MOVES=1 CUTS=1
 *  wrong: BUG_SMALL_UNTOLD
 *  wrong: BUG_CLOSED_UNTOLD OPENS=1
 *  wrong: BUG_FIRST_ANSWER_ENDS_ROUND MOUNTS=2
 *  wrong: BUG_ANSWERS_BEFORE_OPEN
 *  wrong: BUG_PASSED_LOOKUP_COUNTS
 *  wrong: BUG_FOUND_UNPINNED
 *  wrong: BUG_PINNER_ONCE BREAKS=1
 *  wrong: BUG_KERNEL_UNASKED RESTARTS=1
 *  wrong: BUG_NO_GRACE MOVES=1
 *  wrong: BUG_EPOCH_UNSEEN MOVES=1
 *  wrong: BUG_TERM_ENDS_IN_CUT CUTS=1
 *  wrong: BUG_TOLD_THOUGH_CUT_OFF CUTS=1
 *  wrong: BUG_PINNER_FORGOTTEN CUTS=1
 *  wrong: BUG_PRUNED_ONCE
 *  wrong: BUG_COUNT_KEEPS_PIN
 *  wrong: BUG_DEAD_KEEPS_PIN DEATHS=1
 *  wrong: BUG_LOOKUP_UNMARKED NEW_MOUNT=1 */
#ifndef MOUNTS
#define MOUNTS 1
#endif
#ifndef LOOKUPS
#define LOOKUPS 1 /* of each mount */
#endif
#ifndef OPENS
#define OPENS 0
#endif
#ifndef SILENCES
#define SILENCES 0
#endif
#ifndef BREAKS
#define BREAKS 0
#endif
#ifndef RESTARTS
#define RESTARTS 0
#endif
#ifndef DEATHS
#define DEATHS 0
#endif
#ifndef MOVES
#define MOVES 0
#endif
#ifndef CUTS
#define CUTS 0
#endif
#ifndef NEW_MOUNT
#define NEW_MOUNT 0
#endif

mtype = { NONE, NAMED, ORPHAN, GONE, DUE, BEGUN, PRUNED, ANSWERED, FOUND };

/* A set has a bit for each mount. A mount has the number of its process. */
#define ALL         ((1 << MOUNTS) - 1)
#define ME          (1 << _pid)
#define has(set)    (((set) & ME) != 0)
#define add(set)    set = set | ME
#define remove(set) set = set & ~ME

/* The inode, and its primary. */
mtype inode = NAMED;
bit opened = OPENS;
bit in_round, has_ticket, told;
bit grace;            /* meta_grace_end_ns has not come */
byte pinners = (NEW_MOUNT -> 0 : ALL);
byte registered;      /* the mount's pin is */
byte released;        /* an earlier pin is, and its RELEASE is on its way */
byte notices;         /* that are not over */
byte delivered;       /* notices that the mount serves */

/* The network. */
byte connected = ALL;
byte outdated;        /* the mount's map names the last primary */
bit cut;

/* The mounts. */
byte must_say = (NEW_MOUNT -> ALL : 0); /* PINNER is on its way */
byte must_open;                         /* so is the OPEN of the pin */
byte pins, used, dead, silent;

byte breaks = BREAKS, restarts = RESTARTS, deaths = DEATHS, moves = MOVES, cuts = CUTS;

#define REACHES (has(connected) && !has(outdated) && !cut)
#define IS_OPEN (opened || registered || released) /* meta_open_any */

/* ---- a mount, and what the primary does for it ---- */

#ifdef BUG_KERNEL_UNASKED
#define IS_KNOWN (count > 0)
#else
#define IS_KNOWN (count > 0 || (resumed && cached > 0)) /* keep_known, I1 */
#endif
#ifdef BUG_PASSED_LOOKUP_COUNTS
#define IS_PASSED false
#else
#define IS_PASSED passed /* I2 */
#endif
#ifdef BUG_FOUND_UNPINNED
#define IS_FOUND false
#else
#define IS_FOUND (lookup == FOUND) /* I2 */
#endif
#ifdef BUG_ANSWERS_BEFORE_OPEN
#define AWAITS_OPEN false
#else
#define AWAITS_OPEN has(must_open) /* pin_one */
#endif
#ifdef BUG_COUNT_KEEPS_PIN
#define IS_NEEDED (cached > 0 || count > 0 || IS_FOUND)
#else
#define IS_NEEDED (cached > 0 || IS_FOUND) /* I3 */
#endif
#ifdef BUG_DEAD_KEEPS_PIN
#define EXPIRES 0
#else
#define EXPIRES (registered | released)
#endif
#ifdef BUG_PINNER_FORGOTTEN
#define EXCUSED false
#else
#define EXCUSED (cut && grace) /* N7. A mount that stays away after the cut is silent. */
#endif
#define MAY_MISS (SILENCES || has(dead))
#ifdef BUG_TERM_ENDS_IN_CUT
#define TERM_ENDS (cut || MAY_MISS)
#else
#define TERM_ENDS (!cut && MAY_MISS) /* N6 */
#endif

inline prune() { if :: !has(used) -> forgets = forgets + cached; cached = 0 :: else fi }

inline notice_end() {
#ifdef BUG_FIRST_ANSWER_ENDS_ROUND
    notices = 0; delivered = 0
#else
    remove(notices); remove(delivered)
#endif
}

/* pins_tell_again and client_reassert */
inline say_again() { add(must_say); must_open = must_open | (pins & ME) }

inline lose_connection() {
#ifdef BUG_PINNER_ONCE
    notice_end();
#endif
    remove(connected); remove(delivered); say_again();
    if :: lookup == ANSWERED -> lookup = DUE :: else fi
}

active [MOUNTS] proctype Mount()
{
    mtype lookup = NONE, serving = NONE;
    byte lookups = LOOKUPS;
    byte cached, forgets; /* the kernel's lookups, and those of a FORGET on its way */
    byte count;           /* the daemon's */
    bit resumed;
    bit passed, found;    /* the LOOKUP is; and it had found the inode by then */
end:
    do
    /* Programs, and the kernel. */
    :: d_step { lookups > 0 && lookup == NONE && inode == NAMED -> lookups--; lookup = DUE }
    :: d_step { lookup == DUE && REACHES -> lookup = (inode == NAMED -> ANSWERED : NONE);
#ifndef BUG_LOOKUP_UNMARKED
        add(pinners) /* N8 */
#endif
        }
    :: d_step { lookup == ANSWERED -> lookup = (IS_PASSED -> DUE : FOUND); passed = 0 }
    :: d_step { lookup == FOUND -> lookup = NONE; count++; cached++; add(used) }
    :: d_step { lookup == FOUND -> lookup = NONE; count++ } /* the answer gets lost */
    :: d_step { has(used) -> remove(used) }
    :: d_step { forgets > 0 -> count = (count > forgets -> count - forgets : 0); forgets = 0 }

    /* serve_removed */
    :: d_step { has(notices) && serving == NONE && REACHES -> add(delivered); serving = BEGUN }
    :: d_step { serving == BEGUN ->
        passed = (lookup == DUE || lookup == ANSWERED); found = IS_FOUND; /* pass_finders */
        if :: IS_KNOWN -> prune() :: else fi;
        serving = PRUNED }
    :: d_step { serving == PRUNED ->
        if :: IS_KNOWN || found -> add(pins); add(must_open) :: else fi;
        found = 0; serving = ANSWERED }
    :: d_step { serving == ANSWERED && !AWAITS_OPEN && (REACHES || !has(delivered)) ->
        if :: has(delivered) -> notice_end() :: else fi;
        serving = NONE }

    /* sweep */
#ifndef BUG_PRUNED_ONCE
    :: d_step { has(pins) && cached > 0 && !has(used) -> prune() }
#endif
    :: d_step { has(pins) && !IS_NEEDED && !has(must_open) ->
        remove(pins); released = released | (registered & ME); remove(registered) }

    /* Requests arrive. After ESTALE, an OPEN is not sent again before the next say_again. */
    :: d_step { has(must_say) && REACHES -> remove(must_say); add(pinners) }
    :: d_step { has(must_open) && REACHES -> remove(must_open);
        if
        :: inode == GONE || (has_ticket && !has(pinners)) -> remove(registered) /* N5 */
        :: else -> add(registered)
        fi }
    :: d_step { has(released) && REACHES -> remove(released) }

    /* The round gives up (is_awaited). */
    :: d_step { has(notices) && !has(pinners) && !has(delivered) -> notice_end() }
    :: d_step { has(notices) && (grace || TERM_ENDS) ->
        if :: !grace && !cut -> add(silent) :: else fi;
        notice_end() }

    /* session_expired, and away_too_long. A cut counts as the mount's absence for the first. */
    :: d_step { !has(connected) && has(EXPIRES) && (grace || (!cut && MAY_MISS)) ->
        if :: !grace -> add(silent) :: else fi;
        remove(registered); remove(released) }
    :: d_step { !has(connected) && has(pinners) && !EXCUSED && (cut -> grace : MAY_MISS) ->
        if :: !cut -> add(silent) :: else fi;
        remove(pinners) }

    /* Faults, and their ends. */
    :: d_step { has(connected) && (cut || breaks > 0) -> breaks = breaks - !cut; lose_connection() }
    :: d_step { restarts > 0 && !has(dead) -> restarts--; lose_connection(); /* pins have handles */
        if :: lookup == FOUND -> lookup = DUE :: else fi;
        serving = NONE; count = 0; passed = 0; found = 0; resumed = 1 }
    :: d_step { deaths > 0 && !has(dead) -> deaths--; add(dead); remove(used); remove(pins);
        lose_connection(); remove(must_open);
        lookup = NONE; serving = NONE; lookups = 0; cached = 0; forgets = 0; count = 0 }
    :: d_step { !has(connected) && !has(dead) && !cut -> add(connected) }
    :: d_step { has(outdated) -> remove(outdated);
#ifndef BUG_EPOCH_UNSEEN
        say_again()
#endif
        }
    od
}

/* ---- the primary ---- */

#ifdef BUG_SMALL_UNTOLD
#define MAY_BE_USED (grace || IS_OPEN)
#else
#define MAY_BE_USED (grace || IS_OPEN || pinners) /* N1 */
#endif

/* Living mounts that have not told this primary all that it needs. */
#define LATE ((outdated | (must_say & ~pinners) | (must_open & ~registered)) & ~dead)

active proctype Primary()
{
end:
    do
    :: d_step { inode == NAMED && !cut -> inode = (MAY_BE_USED -> ORPHAN : GONE) } /* orphan_add */
    :: d_step { opened -> opened = 0;
#ifdef BUG_CLOSED_UNTOLD
        told = (inode == ORPHAN)
#endif
        }
    :: d_step { inode == ORPHAN && !grace && !in_round && !IS_OPEN -> /* take_on */
        if
        :: told || !pinners -> inode = GONE
        :: else -> in_round = 1; has_ticket = 1; notices = pinners
        fi }
    :: d_step { in_round && !notices -> in_round = 0; /* orphan_told */
#ifdef BUG_TOLD_THOUGH_CUT_OFF
        told = 1
#else
        told = !grace /* N6 */
#endif
        }
    :: d_step { grace && !cut && !in_round && (SILENCES || !LATE) ->
        grace = 0; silent = silent | LATE }

    :: d_step { cuts > 0 && !cut -> cuts--; cut = 1 }
    :: d_step { cut && !grace -> grace = 1 } /* its lease runs out */
    :: d_step { cut -> cut = 0 }
    :: d_step { moves > 0 -> moves--; outdated = ALL; cut = 0;
        pinners = 0; registered = 0; released = 0; notices = 0; delivered = 0;
        in_round = 0; has_ticket = 0; told = 0;
#ifndef BUG_NO_GRACE
        grace = 1
#endif
        }
    od
}

/* ---- properties ---- */

#define P1 (inode != GONE || (used & ~silent) == 0)
#define P2 (inode == GONE && pins == 0)

active proctype Watch() { end: atomic { !P1 -> assert(P1) } }

active proctype End() { timeout -> assert(P2) }
