/* A mount's side of a write lease that it has alone (src/client/held*.c), and the waits around its
 * recall (L3, L4 and L8 of src/meta/writer.c). writer.pml has the sizes that are kept back.
 *
 * Modelled. Mount A has a process for each of its fibers. A fiber runs until it waits. A's kernel
 * has one page. A READ locks the page, and a drop waits for that lock. A drop has a dirty page
 * written back, and that waits for a truncation. Mount B wants the lease alone, and answers each
 * recall. Both mounts have the file open for reading and writing. With OPENS=1, A begins with a
 * reader, and opens the file for both later.
 * Faults. Every message may be late by any time, and may overtake any other. The inode changes
 * beside the lease (TOUCHES). A is fenced for another file (FENCES). The primary does not hear A's
 * answer in time (SILENCES).
 * Time. A tick ends each lease that A had asked for before it. The end of the primary's patience
 * ends those that it has named before (L10). No other timeout of about a
 * second is modelled. So a stall that the code ends by such a timeout is a deadlock here.
 * Left out. Shared leases, B's pages, leases on attributes, closes, a new primary, a new process
 * (H20, H21), bytes that wait in behind.c, two recalls of pages at once (H17). Pages beside fences
 * (H23). The deadline of a drain of pages. A CREATE that finds the file. A drop goes around a
 * READ that waits for the lease (front/fuse/notify.c), but not around a WRITE that has its page
 * locked. So the model's READ is awaited, and stands for both. Calls in parts (H29 to H31). L8 for
 * appenders, and for those who only look at the inode.
 * Rules. H27 keeps P1, and so do H4 and L10 if A is silent. H26 keeps P2 and P3. L8 keeps P4. H16,
 * H25 and L4 keep P5. No property here needs the exception in L8 for who hurries, so it has no
 * planted mistake. It kept P5 while a recall of pages waited for writes, and none does now.
 *
 * Properties.
 *  P1 While B has the lease, A does not believe that it has it.               (Watch)
 *  P2 While B has the lease, A's kernel has no page, and so no unsent store.  (Watch)
 *  P3 A mount whose messages arrive in time is not fenced.                    (Primary)
 *  P4 A does not get the lease back before B, unless it hurries.              (grant_to_a)
 *  P5 However a run ends, each call and each request has been answered.       (End)
 *
 * While A serves a recall, its lease has no end (has_writer). It then only writes through, which a
 * fence stops. So after a fence P1 is about held_alone, by which A keeps bytes and sizes back.
 *
 *  right: WRITES=2 TAKES=2 TOUCHES=1 FENCES=1
 *  right: WRITES=2 TAKES=2 SILENCES=1
 *  right: RESTORED=1 WRITES=2 TAKES=2 TOUCHES=1
 *  right: OPENS=1 READS=2
 *  right: READS=2 STORES=2 TAKES=2
 *  wrong: BUG_STILL_GRANTS WRITES=1 TOUCHES=1
 *  wrong: BUG_LEASE_FROM_ANSWER WRITES=1 SILENCES=1
 *  wrong: BUG_NEVER_CROSSED WRITES=1 FENCES=1
 *  wrong: BUG_HOLDER_OVERTAKES WRITES=2
 *  wrong: BUG_MIXES_WITHOUT_LEASE OPENS=1 READS=1
 *  wrong: BUG_DROP_SILENT READS=1 STORES=1
 *  wrong: BUG_DROP_UNCOUNTED READS=2
 *  wrong: BUG_PROLONGED_UNAWAITED WRITES=1 SILENCES=1
 *  wrong: BUG_SHED_OUTLASTS_LEASE OPENS=1 READS=1
 *  wrong: BUG_STILL_AFTER_END RESTORED=1 WRITES=2 */
#ifndef RESTORED
#define RESTORED 0 /* A is a new process (H12) */
#endif
#ifndef WRITES
#define WRITES 0
#endif
#ifndef READS
#define READS 0
#endif
#ifndef STORES
#define STORES 0
#endif
#ifndef OPENS
#define OPENS 0
#endif
#ifndef TAKES
#define TAKES 1 /* how often B asks for the lease */
#endif
#ifndef TOUCHES
#define TOUCHES 0
#endif
#ifndef FENCES
#define FENCES 0
#endif
#ifndef SILENCES
#define SILENCES 0
#endif
#ifndef TICKS
#define TICKS 1
#endif
#ifndef BUSIES
#define BUSIES 1 /* how often A says "busy"; after that, it waits as long as it takes */
#endif
#if READS && (FENCES || SILENCES)
#error "H23 is not modelled"
#endif

mtype = { NONE, A, B, ASKED, WAITS, BEGUN, ANSWERED, CROSSED, BUSY, OLD, NEW };
mtype = { LOCKED, CLEAN, DIRTY, TURN, DROP, DRAIN, FLUSH };

#define MAX(x, y) ((x) > (y) -> (x) : (y))

/* The inode's row, and its primary. */
mtype writer = NONE;
byte change = 1;
mtype recall = NONE;      /* of the write lease: WAITS for A, or ANSWERED */
byte recall_change;
bit abandoned;            /* nobody waits for the answer to of_lease */
mtype starter = NONE;     /* whose request has begun it */
mtype first = NONE, second = NONE; /* the rivals (meta/op.c) */
bit registered = 1;       /* A may have pages */
bit renewed;              /* it has said so again since their recall began */
mtype b = NONE;           /* B's request: ASKED, WAITS for a lease, or has BEGUN to recall pages */
bit b_has_recalled;       /* P4 */
bit taken_in_silence;     /* A was fenced for this file, and has not heard of it */

/* Messages. A term has ended (NONE), or is one that the primary waits out (OLD), or not yet (NEW). */
typedef Question {
    mtype state = NONE;
    mtype term = NONE;
    bit still, yields;
    bit overtaken, given_up, voided; /* since it was asked */
    bit names_a;
    byte answer;          /* the change number */
};
Question for_lease, for_pages;
mtype of_lease = NONE, of_pages = NONE; /* the recalls */
byte of_lease_change, of_pages_change;
bit fence;                /* on its way to A */

/* A. The names are those of the code. */
bit alone, pages = OPENS, mixed = !OPENS;
mtype term = NONE;
byte known, recalled;     /* change numbers */
byte users, lent, recalls, drains, ends;
bit agains;
bit refused;              /* a fence has come since the write has got its lease */
mtype serving = NONE;     /* where the recall of the lease waits: TURN, DROP, DRAIN or FLUSH */

/* A's kernel, and the drops that are under way. */
mtype page = NONE;
bit truncates = STORES > 0;
mtype drop_for_writer = NONE; /* WAITS for the page, or is ANSWERED by the kernel */
bit drop_for_pages, sheds;
byte drops_of_reads;

byte writes = WRITES, reads = READS, opens = OPENS; /* that have not ended */
byte takes = TAKES, stores = STORES, touches = TOUCHES, fences = FENCES, silences = SILENCES;
byte ticks = TICKS, busies = BUSIES;
byte restored = 2 * RESTORED; /* it counts down with each lease that is given up */

#define HAS_WRITER (alone && (recalls > 0 || term != NONE)) /* H4 */
#define HELD_ALONE (recalls == 0 && HAS_WRITER)
#define PAGES_LAST (recalls == 0 && (HAS_WRITER || (!alone && pages && !mixed)))
#define DROPS      (drop_for_writer == WAITS || drop_for_pages || sheds || drops_of_reads > 0)

/* held_hurry_flags */
#define LEASE_RECALLED (serving == DROP || serving == DRAIN || serving == FLUSH || \
                        drop_for_writer != NONE)
#define MUST_HURRY (alone || restored > 0 || (recalls > 0 && agains))
#define YIELDS     (MUST_HURRY || users > 0 || of_pages == BEGUN)
#ifdef BUG_STILL_AFTER_END
#define STILL MUST_HURRY
#else
#define STILL (MUST_HURRY && (alone || LEASE_RECALLED || restored == 2)) /* H27 */
#endif
#ifdef BUG_SHED_OUTLASTS_LEASE
#define AWAITS_SHED false
#else
#define AWAITS_SHED (sheds && alone) /* H16 */
#endif
#ifdef BUG_DROP_SILENT
#define DROP_HAS_DEADLINE false
#else
#define DROP_HAS_DEADLINE true /* H26 */
#endif
#ifdef BUG_DROP_UNCOUNTED
#define DROP_COUNTS 0
#else
#define DROP_COUNTS 1 /* as a recall that is being served (H26) */
#endif

#define mark(q, what) q.what = (q.state != NONE)
#define replace(it, from, to) it = (it == from -> to : it)

inline age_terms(from, to) {
    replace(term, from, to); replace(for_lease.term, from, to); replace(for_pages.term, from, to)
}

/* ---- the primary ---- */

inline rival_waits(who) {
    if :: first == NONE -> first = who :: first != NONE && first != who -> second = who :: else fi
}

inline rival_ends(who) {
    if :: first == who -> first = second; second = NONE :: else -> replace(second, who, NONE) fi
}

inline reply(q) {
    q.names_a = (writer == A); q.answer = change; q.state = ANSWERED;
#ifndef BUG_PROLONGED_UNAWAITED
    if :: q.names_a && recall != NONE -> replace(q.term, NEW, OLD) :: else fi /* L10 */
#endif
}

/* writer_recall. B answers by itself. */
inline join_recall(who) {
    if
    :: recall == NONE && writer == A -> starter = who; recall = WAITS; recall_change = change
    :: recall == NONE && writer == B -> starter = who; recall = ANSWERED
    :: else
    fi
}

inline go_on(request, who) {
    if :: request == WAITS -> request = ASKED; rival_waits(who) :: else fi
}

#define HURRIES (for_lease.still || for_lease.yields)
#if defined(BUG_HOLDER_OVERTAKES)
#define A_IS_EARLY false
#else
#define A_IS_EARLY (writer == NONE && first == B && !HURRIES) /* L8 */
#endif
/* L3 */
#define A_MUST_WAIT (writer == B || (recall != NONE && !(for_lease.still && recall == WAITS)))

inline grant_to_a() {
    if
    :: writer == NONE -> assert(!b_has_recalled || HURRIES); /* P4 */
        writer = A; change++
    :: else
    fi;
    rival_ends(A); reply(for_lease)
}

/* recall_writers has a mount fenced that does not answer for a term. */
inline give_up_on_a() {
    recall = ANSWERED; abandoned = 1; fence = 1; taken_in_silence = 1; age_terms(OLD, NONE)
}

active proctype Primary()
{
    do
    /* A's questions. Servers refuse them until A has heard of its fence. */
    :: d_step { for_lease.state == ASKED && !fence && A_MUST_WAIT ->
        join_recall(A); for_lease.state = WAITS }
    :: d_step { for_lease.state == ASKED && !fence && !A_MUST_WAIT && !A_IS_EARLY -> grant_to_a() }
#ifndef BUG_NEVER_CROSSED
    :: d_step { for_lease.state == WAITS && for_lease.yields && recall == WAITS -> /* L4 */
        rival_ends(A); for_lease.state = CROSSED }
#endif
#if OPENS
    :: d_step { for_pages.state == ASKED -> registered = 1; renewed = 1; for_pages.state = BEGUN }
    :: d_step { for_pages.state == BEGUN ->
        if
        :: writer == B -> join_recall(A); for_pages.state = WAITS
        :: else -> reply(for_pages)
        fi }
#endif

    /* B's request. It becomes a rival only after it has waited once (change_on). */
    :: d_step { b == NONE && writer != B && takes > 0 -> takes--; b = ASKED }
    :: d_step { b == ASKED && (writer == A || recall != NONE) -> join_recall(B); b = WAITS }
    :: d_step { b == ASKED && writer == NONE && recall == NONE && first == NONE ->
        first = B } /* it has waited for a lease on the attributes */
    :: d_step { b == ASKED && writer == NONE && recall == NONE && first != A -> /* L8 */
        if
        :: registered -> b = BEGUN; renewed = 0; of_pages = ASKED; of_pages_change = change
        :: else -> writer = B; change++; b = NONE; b_has_recalled = 0; rival_ends(B)
        fi }
    :: d_step { of_pages == ANSWERED ->
        of_pages = NONE; registered = renewed; b = ASKED; rival_waits(B) }

    /* The recall of the lease. It is sent again after "busy". */
    :: d_step { recall == WAITS && of_lease == NONE ->
        of_lease = ASKED; of_lease_change = recall_change; age_terms(NEW, OLD) }
    :: d_step { of_lease == BUSY || of_lease == ANSWERED ->
        if :: of_lease == ANSWERED && !abandoned -> recall = ANSWERED :: else fi;
        of_lease = NONE; of_lease_change = 0; abandoned = 0 }
    :: d_step { recall == WAITS && of_lease != NONE && silences > 0 -> silences--; give_up_on_a() }
    :: d_step { serving == DROP && page == DIRTY && truncates -> /* the truncation takes a term */
        assert(DROP_HAS_DEADLINE) } /* P3 */
    :: d_step { recall == ANSWERED -> /* hand_over */
        b_has_recalled = (writer == A); writer = NONE; recall = NONE; recall_change = 0;
        if :: starter == B -> go_on(b, B) :: else fi;
        go_on(for_lease.state, A); go_on(b, B);
        replace(for_pages.state, WAITS, BEGUN); starter = NONE }

    :: d_step { touches > 0 && writer == A -> touches--; change++ }
    :: d_step { fences > 0 && !fence -> fences--; fence = 1 }
    :: d_step { ticks > 0 -> ticks--; age_terms(NEW, NONE); age_terms(OLD, NONE) }
    :: d_step { touches + fences + silences + ticks + busies > 0 -> /* they might end a deadlock */
        touches = 0; fences = 0; silences = 0; ticks = 0; busies = 0 }
    od
}

/* ---- A asks ---- */

inline known_recalled(at) {
    recalled = MAX(recalled, at); mark(for_lease, overtaken); mark(for_pages, overtaken)
}

#ifdef BUG_STILL_GRANTS
#define IS_GIVEN_UP(q) false
#else
#define IS_GIVEN_UP(q) (q.still && q.given_up) /* H27 */
#endif
#define IS_OVERTAKEN(q) ((q.overtaken && q.answer <= recalled) || q.voided) /* H3 */

/* known_learn_inode and held_learn */
inline learn(q, may_grant) {
    if
    :: q.answer < known || IS_OVERTAKEN(q) || ends > 0 || IS_GIVEN_UP(q) -> skip
    :: !alone && !may_grant -> skip /* H6 */
    :: else ->
#ifdef BUG_LEASE_FROM_ANSWER
        term = NEW;
#else
        term = q.term; /* H4 */
#endif
        alone = q.names_a
    fi;
    known = MAX(known, q.answer)
}

inline forget(q) {
    q.state = NONE; q.term = NONE; q.still = 0; q.yields = 0;
    q.overtaken = 0; q.given_up = 0; q.voided = 0; q.names_a = 0; q.answer = 0
}

/* client_inode_ask_writer. After a refusal, it leaves out the tries that would be refused again. */
inline ask_writer() {
    d_step { for_lease.state == NONE -> /* writer_lock */
        for_lease.state = ASKED; for_lease.term = NEW;
        for_lease.still = STILL; for_lease.yields = YIELDS };
    if
    :: d_step { for_lease.state == ANSWERED -> learn(for_lease, true); forget(for_lease) }
    :: d_step { for_lease.state == CROSSED -> forget(for_lease) };
        recall != WAITS || STILL || !YIELDS
    fi
}

inline get_writer() {
    do
    :: HAS_WRITER -> break
    :: else -> ask_writer(); agains || HAS_WRITER || drains == 0
    od
}

/* held_take_writer */
inline take_writer() { (recalls > 0 && mixed && HAS_WRITER) || drains == 0; get_writer(); users++ }

#if WRITES
/* A program writes. Its question for room stands for each request whose answer names A. */
active proctype Write()
{
    do
    :: atomic { writes > 0 -> take_writer(); refused = 0 };
        if :: atomic { alone -> ask_writer() } :: skip fi; /* held_take_room */
        do
        :: atomic { !fence && refused -> /* held_again */
            agains = 1; get_writer(); agains = 0; refused = 0 }
        :: atomic { !fence && !refused -> users--; writes--; break }
        od
    od
}

/* held_void */
active proctype Void()
{
    do
    :: d_step { fence ->
        fence = 0; taken_in_silence = 0; alone = 0; refused = 1; mark(for_lease, voided) }
    od
}
#endif

/* ---- A's pages ---- */

#if READS
/* fuse_op_read, with held_take_pages and pages_end */
active proctype Read()
{
    do
    :: d_step { reads > 0 && page == NONE -> page = LOCKED }
        atomic {
            do
            :: ends == 0 -> /* H8 */
                if
                :: (mixed -> HAS_WRITER : recalls > 0 || PAGES_LAST) -> users++; lent++; break
                :: else ->
                    if
                    :: mixed -> ask_writer()
                    :: else -> /* ask_for_pages */
                        if
                        :: for_pages.state == NONE -> for_pages.state = ASKED; for_pages.term = NEW
                        :: else
                        fi;
                        for_pages.state == NONE || recalls > 0 /* H13 */
                    fi
                fi
            od }
        d_step { page = CLEAN; reads--;
            if :: PAGES_LAST -> users--; lent-- :: else -> drops_of_reads++ fi }
    od
}

#define DROPPABLE (page == NONE || page == CLEAN)

active proctype Kernel()
{
    do
    :: d_step { page == CLEAN && reads > 0 -> page = NONE } /* it needs the memory */
    :: d_step { drop_for_writer == WAITS && DROPPABLE -> page = NONE; drop_for_writer = ANSWERED }
    :: d_step { drop_for_writer == ANSWERED -> /* recall_drop_fiber */
        drop_for_writer = NONE; recalls = recalls - DROP_COUNTS }
    :: d_step { drops_of_reads > 0 && DROPPABLE -> page = NONE; drops_of_reads--; users--; lent-- }
#if OPENS
    :: d_step { drop_for_pages && DROPPABLE -> page = NONE; drop_for_pages = 0 }
    :: d_step { sheds && DROPPABLE -> page = NONE; sheds = 0 }
    :: d_step { for_pages.state == ANSWERED -> learn(for_pages, false); /* pages_ask_fiber */
        pages = pages || !for_pages.overtaken; forget(for_pages) }
#endif
    :: d_step { page == CLEAN && mixed && stores > 0 -> stores--; page = DIRTY }
    :: d_step { truncates -> truncates = 0 }
    od
}
#endif

#if STORES
active proctype Writeback()
{
    do
    :: atomic { page == DIRTY && DROPS && !truncates -> take_writer() }
        d_step { page = CLEAN; users-- }
    od
}
#endif

#if OPENS
/* fuse_op_open: client_file_will_mix, then held_mixes */
active proctype Open()
{
    byte tries;
    atomic {
#ifndef BUG_MIXES_WITHOUT_LEASE
        do
        :: tries < 3 && (pages || recalls > 0 || lent > 0) && !HELD_ALONE -> /* H25 */
            tries++; take_writer(); users--
        :: else -> break
        od;
#endif
        mixed = 1; sheds = pages; pages = 0; opens--; tries = 0 }
}
#endif

/* ---- A serves recalls (held_recall) ---- */

active proctype RecallOfPages()
{
    do
    :: atomic { of_pages == ASKED -> of_pages = BEGUN; known_recalled(of_pages_change); recalls++;
        drop_for_pages = pages && !mixed; !drop_for_pages;
        drains++; lent == 0 && !sheds; /* H16 */
        pages = 0; ends++ }
        d_step { ends--; known_recalled(of_pages_change); recalls--; drains--;
            of_pages = ANSWERED; of_pages_change = 0 }
    od
}

active proctype RecallOfLease()
{
    do
    :: d_step { of_lease == ASKED ->
        of_lease = BEGUN; serving = TURN }
    :: d_step { serving == TURN -> known_recalled(of_lease_change); recalls++;
        if
        :: READS && alone && (mixed || !pages) -> serving = DROP; /* has_pages */
            if
            :: drop_for_writer == NONE -> drop_for_writer = WAITS; recalls = recalls + DROP_COUNTS
            :: else
            fi
        :: else -> serving = DRAIN; drains++
        fi }
    :: d_step { serving == DROP && drop_for_writer == NONE -> serving = DRAIN; drains++ }
    :: d_step { serving == DROP && drop_for_writer != NONE && DROP_HAS_DEADLINE && busies > 0 ->
        busies--; serving = NONE; recalls--; of_lease = BUSY }
    :: d_step { serving == DRAIN && (users > 0 || AWAITS_SHED) && busies > 0 ->
        busies--; serving = NONE; recalls--; drains--; of_lease = BUSY }
    :: d_step { serving == DRAIN && users == (mixed && !alone -> lent : 0) && !AWAITS_SHED ->
        serving = FLUSH; pages = pages && !mixed; alone = 0; term = NONE; ends++ } /* give_up */
    :: d_step { serving == FLUSH -> ends--; mark(for_lease, given_up); restored = MAX(restored, 1) - 1;
        known_recalled(known);
        serving = NONE; recalls--; drains--; of_lease = ANSWERED }
    od
}

/* ---- properties ---- */

active proctype Watch()
{
    if
    :: atomic { writer == B && (taken_in_silence -> HELD_ALONE : HAS_WRITER) ->
        assert(!HAS_WRITER) } /* P1 */
    :: atomic { writer == B && (page == CLEAN || page == DIRTY) -> assert(page == NONE) } /* P2 */
    fi
}

#define ALL_ANSWERED (writes + opens == 0 && page != LOCKED && !DROPS && \
                      b == NONE && recall == NONE)

active proctype End() { do :: timeout -> assert(ALL_ANSWERED) od } /* P5 */
