/* A write lease beside leases on attributes (src/meta/writer.c, read_unwritten in src/meta/op.c,
 * src/client/held.c). lease.pml has the leases on attributes alone.
 *
 * Modelled. Mount B appends to a file under the write lease, and keeps the size back. Mount A asks
 * for the size by two requests at once, which share its lease. A request may wait for the row.
 * Faults. Every message may be late by any time, and a recall may overtake an answer. Each mount
 * may stop anywhere. The primary changes: the next one has the row, and knows of no lease of A.
 * Time. A TICK ends each lease that a mount had asked for before it. Then the primary may take the
 * write lease from a holder who has not answered. What he had kept back does not count any more.
 * Left out. The fence that stops such a holder's late writes (fence.pml). Shared write leases
 * (sharer.pml). L4 and L8 of writer.c, and a holder who prolongs his lease (held.pml). One who
 * gives it up by himself, or has a lease on the attributes, too. Changes of A's own: it believes
 * their answers after a recall, if they know of a later change (K6). A wait between the read of the
 * row and the look of E11.
 *
 * Properties.
 *  P1 A does not use a size that is below what B's program was told.          (current)
 *  P2 An answer to A has all that B's program was told before the question.   (A)
 *  P3 However a run ends, each request has been answered.                     (End)
 *
 *  right: WRITES=2 GRANTS=3
 *  right: ASKS=3
 *  right: MOVES=1
 *  wrong: BUG_GRANT_WITHOUT_RECALL
 *  wrong: BUG_WRITER_UNASKED
 *  wrong: BUG_GRANT_DURING_RECALL
 *  wrong: BUG_DROPPED_LEASE_GRANTED
 *  wrong: BUG_OVERTAKEN_GRANT_BELIEVED
 *  wrong: BUG_SIZE_NOT_SENT
 *  wrong: BUG_WRITES_AFTER_TERM
 *  wrong: BUG_STRANGERS_IGNORED MOVES=1 */
#ifndef ASKS
#define ASKS 2
#endif
#ifndef GRANTS
#define GRANTS 2
#endif
#ifndef WRITES
#define WRITES 1
#endif
#ifndef MOVES
#define MOVES 0
#endif

mtype = { IDLE, ASKED, BEGUN, WAITS, ANSWERED };

/* The inode's row, and its primary. */
byte size;
bit writer;
byte change;       /* counts the grants of the write lease */
bit lease;         /* A's */
bit renewed;       /* it was granted again after its recall began (E5) */
bit strangers;     /* leases of the last primary may not have ended yet */
byte moves = MOVES;

typedef Request {
    mtype state = IDLE;
    bit leased;
    byte answer;
    byte at_least; /* P2 */
    bit in_time;   /* by A's clock, and no recall came after it */
};
Request request[2];
mtype grant = IDLE, recall_of_a = IDLE, recall_of_b = IDLE;
byte granted, recalled; /* the change that the grant has, and the one that the recall of B has */

/* A */
bit valid;
byte known;
byte asks = ASKS;

/* B */
byte written;      /* what its program was told */
bit holds, grant_in_time;
byte overtaken;    /* the change of a recall that came after its question; 0: none */
byte grants = GRANTS, writes = WRITES;

inline current() { assert(!valid || known >= written) } /* P1 */

inline forget(r) { r.leased = 0; r.answer = 0; r.at_least = 0; r.in_time = 0 }

inline again(r, from) { if :: r.state == from -> r.state = ASKED; r.leased = 0 :: else fi }

inline go_on(r) { if :: r.state == WAITS -> r.state = BEGUN :: else fi }

inline taken_back() { writer = 0; recall_of_b = IDLE; recalled = 0; go_on(request[0]); go_on(request[1]) }

inline lose(r) { if :: r.at_least > size -> r.at_least = size :: else fi }

inline tick() {
    valid = 0; request[0].in_time = 0; request[1].in_time = 0; lease = 0; strangers = 0;
#ifndef BUG_WRITES_AFTER_TERM
    holds = 0;
#endif
    grant_in_time = 0
}

#define r request[_pid]

/* The first two processes: the fibers that serve A's requests. */
active [2] proctype Fiber()
{
end:
    do
    :: atomic { r.state == ASKED -> r.state = BEGUN;
        if
        :: lease = 1; renewed = 1; r.leased = 1 /* E1 */
        :: skip                                 /* the inode rests */
        fi }
    :: atomic { r.state == BEGUN -> /* the row has come */
#ifndef BUG_DROPPED_LEASE_GRANTED
        r.leased = r.leased && lease; /* E11 */
#endif
        if
#ifndef BUG_WRITER_UNASKED
        :: writer -> lease = 0; r.leased = 0; r.state = WAITS; /* L2 */
            if :: recall_of_b == IDLE -> recall_of_b = ASKED; recalled = change :: else fi
#endif
        :: else -> r.answer = size; r.state = ANSWERED
        fi }
    :: atomic { r.state == IDLE && asks > 0 -> /* A asks */
        asks--; r.state = ASKED; r.in_time = 1; r.at_least = written }
    :: atomic { r.state == ANSWERED -> /* A hears */
        assert(r.answer >= r.at_least); /* P2 */
        if :: r.leased && r.in_time -> valid = 1; known = r.answer; current() :: else fi;
        r.state = IDLE; forget(r) }
    od
}

#ifdef BUG_GRANT_WITHOUT_RECALL
#define NO_READER true
#else
#define NO_READER (!lease && !strangers) /* L1 */
#endif
#ifdef BUG_GRANT_DURING_RECALL
#define NO_RECALL true
#else
#define NO_RECALL (recall_of_b == IDLE) /* L3 */
#endif

active proctype Primary()
{
end:
    do
    :: atomic { grant == ASKED && !writer && lease && recall_of_a == IDLE -> recall_of_a = ASKED; renewed = 0 }
    :: atomic { recall_of_a == ANSWERED -> recall_of_a = IDLE; lease = lease && renewed }
    :: atomic { grant == ASKED && NO_RECALL && (writer || NO_READER) ->
        change = change + !writer; writer = 1; granted = change; grant = ANSWERED }
    :: atomic { recall_of_b == ANSWERED -> taken_back() }
    :: atomic { moves > 0 -> moves--; lease = 0; recall_of_a = IDLE; recall_of_b = IDLE; recalled = 0; /* the next one */
#ifndef BUG_STRANGERS_IGNORED
        strangers = 1;
#endif
        again(request[0], BEGUN); again(request[0], WAITS); again(request[1], BEGUN); again(request[1], WAITS) }
    :: atomic { valid || lease || strangers || holds || grant_in_time -> tick() }
    :: atomic { recall_of_b == ASKED -> tick(); /* B is silent */
        written = size; lose(request[0]); lose(request[1]); taken_back() }
    od
}

active proctype A()
{
end:
    do
    :: atomic { recall_of_a == ASKED -> /* K6 */
        valid = 0; request[0].in_time = 0; request[1].in_time = 0; recall_of_a = ANSWERED }
    :: break /* silent for good */
    od
}

active proctype B()
{
end:
    do
    :: atomic { grant == IDLE && !holds && grants > 0 -> grants--; grant = ASKED; grant_in_time = 1 }
    :: atomic { grant == ANSWERED ->
#ifdef BUG_OVERTAKEN_GRANT_BELIEVED
        holds = grant_in_time;
#else
        holds = grant_in_time && granted > overtaken; /* H3 */
#endif
        grant = IDLE; grant_in_time = 0; granted = 0; overtaken = 0 }
    :: atomic { holds && writes > 0 -> writes--; written++; current() }
    :: atomic { recall_of_b == ASKED -> holds = 0;
        if :: grant != IDLE -> overtaken = recalled :: else fi;
#ifndef BUG_SIZE_NOT_SENT
        size = written;
#endif
        recall_of_b = ANSWERED }
    :: break /* silent for good */
    od
}

active proctype End()
{
    timeout -> assert(request[0].state == IDLE && request[1].state == IDLE && grant != ASKED) /* P3 */
}
