/* Leases on what mounts were told (src/meta/lease.c and recall.c, src/client/known.c).
 *
 * Modelled. One inode, and three mounts. A and B ask for its attributes, A with two questions at
 * once. B and C change it, and each attempt takes a lease for its answer. B's read sets the time of
 * access (READS). A's kernel ignores the recall for a read (NOATIME). C's change shows before it is
 * appended, as a RELOCATE with a session would (SHOWS). Another mount has the write lease at first,
 * and gives it up (WRITER).
 * Faults. Every message may be late by any time, and may overtake any other. A stops answering, or
 * ends in order (ENDS). The primary changes, and the next one knows of no lease (MOVES).
 * Time. A tick ends each lease that was asked for before it, and each wait of the primary that had
 * begun before it. The length of a lease and its margin are for that. A rest may end at any time.
 * Rules. E1, E2, E4, E5, E9, E11, K6 and U4 of accessed.c keep P1. U3 and the recall for a read
 * keep P2. E4 keeps P3. E7, E8 and U3 keep P4.
 *
 * Left out.
 *  - Names, E3, E6 and crossed recalls. They are in names.pml.
 *  - Locks of rows. They only forbid some of the orders that are explored here.
 *  - E10. It refuses leases for the sake of secrecy, and a refusal cannot break a property.
 *  - lease_away. A recall of a lease waits for the lease's own end. That mark bounds only the waits
 *    for pages and write leases. Those are in held.pml, writer.pml and fence.pml.
 *  - Unwatched inodes (accessed.pml), and lease_keep for a writer or after a delegation.
 *  - S1 and S2 of stranger.c. They spare a new primary its wait, and this one always waits.
 *  - K1, K4 and the later change number of K6. The first two show a mount its own changes. Here it
 *    forgets all with the answer to one. The third is only for write leases (held.pml).
 *  - Steps of relocate.c that leave old attributes in use. Those of mover.c have no session, and
 *    recall nothing. A new primary does not repeat a file's last step, nor its recall. Readers rely
 *    on Q3 of relocate.c then, not on P1.
 *  - Two primaries at once. A node's own lease excludes that (src/map/map_lease.c).
 *
 * Properties.
 *  P1 Once a change has been answered, no mount uses what was before it.            (Watch)
 *  P2 Once a read has been answered, only a mount with NOATIME uses the old time.   (Watch)
 *  P3 However a run ends, each change and each read has been answered.              (End)
 *  P4 A request recalls once at each primary, unless a rest ends under it.          (begin_recall)
 *
 *  right: CHANGES=2 ASKS=2
 *  right: READS=1 NOATIME=1 ASKS=2
 *  right: READS=1 ASKS=1 MOVES=1
 *  right: SHOWS=1 ASKS=2 MOVES=2
 *  right: WRITER=1 ENDS=1 ASKS=2
 *  wrong: BUG_LEASE_FROM_ANSWER
 *  wrong: BUG_READ_BEFORE_GRANT
 *  wrong: BUG_CHANGE_IN_A_LATER_TURN
 *  wrong: BUG_OVERTAKEN_ANSWER_BELIEVED
 *  wrong: BUG_TOLD_BEFORE_FORGOTTEN
 *  wrong: BUG_TOLD_ENDS_LATER_LEASE
 *  wrong: BUG_STRANGERS_IGNORED MOVES=1
 *  wrong: BUG_READ_TELLS_OF_CHANGE READS=1 NOATIME=1
 *  wrong: BUG_READ_UNTOLD READS=1
 *  wrong: BUG_GRANT_DURING_READ READS=1 CHANGES=0
 *  wrong: BUG_NO_REST
 *  wrong: BUG_CHANGER_TOLD_AGAIN CHANGES=2
 *  wrong: BUG_CHANGER_COUNTS_AS_TOLD CHANGES=2
 *  wrong: BUG_SHOWN_UNTOLD SHOWS=1
 *  wrong: BUG_DROP_UNSEEN WRITER=1
 *  wrong: BUG_SILENT_AWAITED ENDS=1
 *  wrong: BUG_LEAVES_IN_USE ENDS=1 */
#ifndef ASKS
#define ASKS 2
#endif
#ifndef CHANGES
#define CHANGES 1 /* C's, and then B's */
#endif
#ifndef READS
#define READS 0
#endif
#ifndef NOATIME
#define NOATIME 0
#endif
#ifndef SHOWS
#define SHOWS 0
#endif
#ifndef WRITER
#define WRITER 0
#endif
#ifndef ENDS
#define ENDS 0
#endif
#ifndef MOVES
#define MOVES 0
#endif

/* A set has a bit for each mount, or one for each request. */
#define A 0
#define B 1
#define C 2
#define BIT(n)         (1 << (n))
#define has(set, n)    ((set) >> (n) & 1)
#define add(set, n)    set = set | BIT(n)
#define remove(set, n) set = set & ~BIT(n)

/* A request has the number of its process: C's change, B's change, B's read, then questions. */
#define READ           2
#define RECALLS        3
#define REQUESTS       6
#define ME             (_pid == 0 -> C : (_pid == 3 || _pid == 4 -> A : B))
#define REQUESTS_OF(m) (m == C -> BIT(0) : (m == A -> BIT(3) | BIT(4) : BIT(1) | BIT(2) | BIT(5)))

mtype = { IDLE, ASKED, BEGUN, DUE, WAITS, ANSWERED, DONE };
typedef Attr { byte change; bit time };
#define copy(to, from) to.change = from.change; to.time = from.time
#define clear(it)      it.change = 0; it.time = 0

/* The inode, and its primary. */
Attr row;
bit writer = WRITER;
byte leases;           /* mounts */
byte told[2];          /* mounts whose lease is older than lease_told; by is_read */
byte before[RECALLS];  /* mounts whose lease is older than the recall */
byte awaited[RECALLS]; /* mounts to which the recall is on its way */
bit rests, noting;
bit strangers;         /* leases of the last primary may not have ended yet */

/* Requests, and their answers. */
mtype state[REQUESTS] = IDLE;
Attr answer[REQUESTS];
byte leased;           /* requests that have got a lease */
byte appended;         /* requests that recall after their change (shows) */
byte usable;           /* requests after which neither a tick nor a recall has come (K6) */

/* The mounts. */
byte keeps;            /* mounts that use what they were told */
Attr kept[3];
mtype a = IDLE;        /* ASKED: A says that it leaves; DONE: it is silent, or has left */

Attr known;            /* P1, P2: what has been answered */
byte has_recalled;     /* P4: requests */
bit stalled;           /* P4: a rest has ended under a request */
byte asks = ASKS, moves = MOVES;
hidden byte i;

/* ---- the primary ---- */

#ifdef BUG_READ_TELLS_OF_CHANGE
#define TOLD told[0]
#else
#define TOLD told[_pid == READ] /* item_hash */
#endif
#define HOLDERS (leases & ~TOLD & ~BIT(ME)) /* lease_holders */
#ifdef BUG_READ_UNTOLD
#define IS_DUE (_pid != READ && (HOLDERS || strangers))
#else
#define IS_DUE (HOLDERS || strangers) /* recall_due */
#endif
#ifdef BUG_CHANGE_IN_A_LATER_TURN
#define APPENDS_LATER true
#else
#define APPENDS_LATER (SHOWS && ME == C) /* E2 */
#endif

/* The row of the mount goes, or gets a new time (E5). */
inline end_lease(m) {
    remove(leases, m); remove(told[0], m); remove(told[1], m);
    for (i : 0 .. RECALLS - 1) { remove(before[i], m) }
}

/* may_lease and lease_grant */
inline grant() {
    if :: !rests && !noting -> end_lease(ME); add(leases, ME); add(leased, _pid) :: else fi
}

inline append() {
    if :: _pid == READ -> row.time = 1; noting = 0 :: else -> row.change++ fi;
    copy(answer[_pid], row); remove(has_recalled, _pid)
}

/* recall_all, until it waits */
inline begin_recall() {
    assert(stalled || !has(has_recalled, _pid)); /* P4 */
    add(has_recalled, _pid);
#ifndef BUG_NO_REST
    rests = rests || _pid != READ; /* E7, U3 */
#endif
    before[_pid] = leases; awaited[_pid] = HOLDERS
}

inline lease_told() {
#if defined(BUG_TOLD_ENDS_LATER_LEASE)
    TOLD = (leases & ~BIT(ME)) | (TOLD & BIT(ME));
#elif defined(BUG_CHANGER_TOLD_AGAIN)
    TOLD = before[_pid] & ~BIT(ME);
#elif defined(BUG_CHANGER_COUNTS_AS_TOLD)
    TOLD = before[_pid];
#else
    TOLD = (before[_pid] & ~BIT(ME)) | (TOLD & BIT(ME)); /* E5, E8 */
#endif
    before[_pid] = 0
}

inline forget_leases() {
    leases = 0; told[0] = 0; told[1] = 0;
    for (i : 0 .. RECALLS - 1) { before[i] = 0 }
}

/* ---- the mounts ---- */

inline forget(m) { remove(keeps, m); clear(kept[m]) }

inline send() { state[_pid] = ASKED; add(usable, _pid) }

inline learn() {
    if :: has(usable & leased, _pid) -> add(keeps, ME); copy(kept[ME], answer[_pid]) :: else fi;
    remove(usable, _pid); remove(leased, _pid); clear(answer[_pid])
}

/* client_serve_recall */
inline serve_recall(m) {
#ifndef BUG_OVERTAKEN_ANSWER_BELIEVED
    usable = usable & ~REQUESTS_OF(m); /* K6 */
#endif
#ifndef BUG_TOLD_BEFORE_FORGOTTEN /* it forgets with the next tick then */
    if :: _pid == READ && m == A && NOATIME :: else -> forget(m) fi;
#endif
    remove(awaited[_pid], m)
}

/* ---- requests ---- */

/* attempt in op.c, and the one in accessed.c */
active [RECALLS] proctype Change()
{
end:
    do
    :: d_step { state[_pid] == IDLE && (_pid == READ -> READS : _pid < CHANGES) -> send() }
    :: d_step { state[_pid] == ASKED && !writer ->
        remove(leased, _pid);
        if
        :: _pid != READ -> grant()
#ifndef BUG_GRANT_DURING_READ
        :: _pid == READ -> noting = 1 /* U3 */
#endif
        :: else
        fi;
        if
        :: IS_DUE -> state[_pid] = DUE
        :: !IS_DUE && APPENDS_LATER -> rests = rests || SHOWS; state[_pid] = BEGUN
        :: else -> append(); state[_pid] = ANSWERED
        fi }
    :: d_step { state[_pid] == BEGUN -> append();
        if
#ifndef BUG_SHOWN_UNTOLD
        :: SHOWS && IS_DUE -> add(appended, _pid); state[_pid] = DUE
#endif
        :: else -> state[_pid] = ANSWERED
        fi }
    :: d_step { state[_pid] == DUE -> begin_recall(); state[_pid] = WAITS }
    :: d_step { has(awaited[_pid], A) && a == IDLE -> serve_recall(A) }
    :: d_step { has(awaited[_pid], B) -> serve_recall(B) }
    :: d_step { has(awaited[_pid], C) -> serve_recall(C) }
    :: d_step { state[_pid] == WAITS && !awaited[_pid] && !strangers -> lease_told();
        state[_pid] = (has(appended, _pid) -> ANSWERED : ASKED); remove(appended, _pid) }
    :: d_step { state[_pid] == ANSWERED -> state[_pid] = DONE; remove(has_recalled, _pid);
        if
        :: _pid == READ -> known.time = 1
        :: _pid != READ && answer[_pid].change > known.change -> known.change = answer[_pid].change
        :: else
        fi;
        forget(ME); learn(); usable = usable & ~REQUESTS_OF(ME) }
    od
}

/* read_unwritten in op.c. A row is the present one when group_get returns. */
active [REQUESTS - RECALLS] proctype Ask()
{
end:
    do
    :: d_step { state[_pid] == IDLE && asks > 0 && (ME != A || a == IDLE) -> asks--; send() }
#ifdef BUG_READ_BEFORE_GRANT
    :: d_step { state[_pid] == ASKED -> copy(answer[_pid], row); state[_pid] = BEGUN }
    :: d_step { state[_pid] == BEGUN -> grant(); state[_pid] = ANSWERED }
#else
    :: d_step { state[_pid] == ASKED -> grant(); state[_pid] = BEGUN } /* E1 */
    :: d_step { state[_pid] == BEGUN && writer -> /* lease_drop */
        end_lease(ME); remove(leased, _pid); state[_pid] = WAITS }
    :: d_step { (state[_pid] == BEGUN || state[_pid] == WAITS) && !writer ->
#ifndef BUG_DROP_UNSEEN
        if :: !has(leases, ME) -> remove(leased, _pid) :: else fi; /* E11 */
#endif
        copy(answer[_pid], row); state[_pid] = ANSWERED }
#endif
    :: d_step { state[_pid] == ANSWERED -> learn(); state[_pid] = IDLE }
    od
}

/* ---- time, and faults ---- */

#ifdef BUG_SILENT_AWAITED
#define WAITS_OUT false
#else
#define WAITS_OUT (awaited[0] || awaited[1] || awaited[READ]) /* E4 */
#endif

active proctype World()
{
end:
    do
    :: d_step { keeps || leases || strangers || WAITS_OUT -> /* a tick */
#ifndef BUG_LEASE_FROM_ANSWER
        usable = 0;
#endif
        forget(A); forget(B); forget(C); forget_leases(); strangers = 0;
        for (i : 0 .. RECALLS - 1) { awaited[i] = (WAITS_OUT -> 0 : awaited[i]) } }
    :: d_step { rests -> rests = 0;
        stalled = stalled || (has_recalled & ~BIT(READ)) || state[0] == BEGUN }
    :: d_step { writer -> writer = 0 }
    :: d_step { moves > 0 -> moves--; /* each request without an answer is sent again */
        forget_leases(); rests = 0; noting = 0; appended = 0; has_recalled = 0; stalled = 0;
#ifndef BUG_STRANGERS_IGNORED
        strangers = 1;
#endif
        for (i : 0 .. RECALLS - 1) { awaited[i] = 0 }
        for (i : 0 .. REQUESTS - 1) {
            if
            :: state[i] == BEGUN || state[i] == DUE || state[i] == WAITS ->
                state[i] = ASKED; remove(leased, i); clear(answer[i])
            :: else
            fi
        }
        skip }
    :: d_step { ENDS && a == IDLE -> a = DONE }
    :: d_step { ENDS && a == IDLE -> a = ASKED; /* client_leave */
#ifndef BUG_LEAVES_IN_USE
        forget(A); usable = usable & ~REQUESTS_OF(A)
#endif
        }
    :: d_step { a == ASKED -> end_lease(A); a = DONE } /* E9 */
    od
}

/* ---- properties ---- */

#define USES_OLD(m, what) (has(keeps, m) && kept[m].what < known.what)
#define P1 (!USES_OLD(A, change) && !USES_OLD(B, change) && !USES_OLD(C, change))
#define P2 ((NOATIME || !USES_OLD(A, time)) && !USES_OLD(B, time) && !USES_OLD(C, time))
#define P3 (known.change >= CHANGES && known.time == READS)

active proctype Watch()
{
end:
    if
    :: atomic { !P1 -> assert(P1) }
    :: atomic { !P2 -> assert(P2) }
    fi
}

active proctype End() { timeout -> assert(P3) }
