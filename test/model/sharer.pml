/* Shared write leases (L3 and L5 to L9 of src/meta/writer.c, src/meta/sharer.c). writer.pml has the
 * lease of one mount.
 *
 * Modelled. Three mounts ask for pages, for a shared write lease, or for the lease alone. A write
 * leaves strays until its mount has told the size. A recall ends in three steps: the cut, the record
 * that removes the rows of sharers, and the record of the inode's row. A mount that wants a shared
 * lease alone is not recalled: it takes the lease over.
 * Faults. An answer may be late by any time, and a recall may overtake it. A mount may be silent.
 * The primary changes between any two steps, and the next one has the rows.
 * Time. A tick ends each write lease that a mount had asked for before it.
 * Left out. Pages are recalled in one step, and the next primary knows who has them (writer.pml).
 * The fence (fence.pml). L4 and L8, and a lease that is prolonged beside a recall: held.pml has
 * them for a lease that is not shared. Cold starts. Claims (src/meta/claim.c).
 *
 * Properties.
 *  P1 While a mount writes, no other one has pages.                              (write)
 *  P2 While a mount writes, no other one has the lease alone.                    (write)
 *  P3 A row without a writer hides no strays.                                    (Primary)
 *  P4 If a mount has had the last grant, nobody else has written since.          (grant)
 *
 *  right: ASKS=5
 *  right: MOVES=2
 *  wrong: BUG_TAKER_UNNAMED MOVES=1
 *  wrong: BUG_JOINS_DURING_RECALL
 *  wrong: BUG_SHARER_UNNAMED
 *  wrong: BUG_UNNAMED_BEFORE_CUT MOVES=1
 *  wrong: BUG_JOIN_LEAVES_PAGES
 *  wrong: BUG_TAKER_LEAVES_PAGES
 *  wrong: BUG_SHARED_GRANT_UNCOUNTED */
#ifndef ASKS
#define ASKS 4
#endif
#ifndef MOVES
#define MOVES 0
#endif

#define MOUNTS  3
#define NOBODY  MOUNTS
#define WRITERS (MOUNTS + 1)
#define BIT(m)  (1 << (m))
#define OTHERS(set, m) ((set) & ~BIT(m))

mtype = { NONE, PAGES, SHARED, ALONE, ASKS_ALL, CUTS, UNNAMES, RECORDS };

/* The rows. Each set has a bit for each mount. */
byte writer = NOBODY;
byte grants;
byte named;

/* The primary's recall. */
mtype recall = NONE;
byte owed;         /* the set that has not answered */
byte taker = NOBODY;
bit silent;
byte moves = MOVES;

/* The mounts. */
mtype lease[MOUNTS] = NONE, asked[MOUNTS] = NONE, answer[MOUNTS] = NONE;
byte last_grant[MOUNTS], answer_grant[MOUNTS];
byte pages, strays;
byte overwritten;  /* the set after whose last grant another mount has written */
byte asks = ASKS;

/* H3 and H4 in client/held.c: a late answer grants nothing. */
inline lapse(who) {
    lease[who] = NONE;
    if :: answer[who] != PAGES -> answer[who] = NONE; answer_grant[who] = 0 :: else fi
}

inline drop_pages_of(who) {
    pages = pages & ~BIT(who);
    if :: answer[who] == PAGES -> answer[who] = NONE :: else fi
}

#define KEEPS(m)       ((pages & BIT(m)) || answer[m] == PAGES)
#define OTHER(m, step) (((m) + (step)) % MOUNTS)

/* L1 */
inline recall_pages(but) { drop_pages_of(OTHER(but, 1)); drop_pages_of(OTHER(but, 2)) }

inline recall_ends() { recall = NONE; owed = 0; taker = NOBODY; silent = 0 }

#ifdef BUG_TAKER_LEAVES_PAGES
#define NO_OTHER_KEEPS true
#else
#define NO_OTHER_KEEPS (!KEEPS(OTHER(_pid, 1)) && !KEEPS(OTHER(_pid, 2))) /* L7 */
#endif

/* find_writers */
inline recall_begins() {
    if
    :: writer == WRITERS && asked[_pid] == ALONE && NO_OTHER_KEEPS -> taker = _pid
    :: skip /* as for a key that may not write */
    fi;
    owed = OTHERS((writer == WRITERS -> named : BIT(writer)), taker);
    recall = ASKS_ALL
}

/* writer_grant */
inline grant() {
    if
    :: writer == NOBODY ->
        if
        :: asked[_pid] == ALONE && grants != 0 && last_grant[_pid] == grants ->
            assert(!(overwritten & BIT(_pid))); /* P4 */
            writer = _pid
        :: asked[_pid] != ALONE || grants == 0 || last_grant[_pid] != grants -> grants++; writer = _pid
        :: asked[_pid] == SHARED ->
#ifndef BUG_SHARED_GRANT_UNCOUNTED
            grants++; /* L9 */
#endif
            writer = WRITERS
        fi;
        recall_pages(_pid)
    :: else
    fi;
    if
    :: writer == WRITERS && !(named & BIT(_pid)) ->
#ifndef BUG_JOIN_LEAVES_PAGES
        recall_pages(_pid); /* L7 */
#endif
#ifndef BUG_SHARER_UNNAMED
        named = named | BIT(_pid); /* L5 */
#endif
        skip
    :: else
    fi;
    if
    :: writer == WRITERS -> answer[_pid] = SHARED
    :: else -> answer[_pid] = ALONE; answer_grant[_pid] = grants
    fi;
    asked[_pid] = NONE
}

inline write() {
    assert(!OTHERS(pages, _pid)); /* P1 */
    assert(lease[OTHER(_pid, 1)] != ALONE && lease[OTHER(_pid, 2)] != ALONE); /* P2 */
    strays = strays | BIT(_pid);
    overwritten = overwritten | OTHERS(BIT(MOUNTS) - 1, _pid)
}

#define MAY (writer == NOBODY || writer == _pid || (writer == WRITERS && asked[_pid] == SHARED))
#ifdef BUG_JOINS_DURING_RECALL
#define NO_RECALL true
#else
#define NO_RECALL (recall == NONE) /* L3 */
#endif

/* A mount, and the fiber that serves its request. */
active [MOUNTS] proctype Mount()
{
end:
    do
    :: atomic { asked[_pid] == NONE && answer[_pid] == NONE && asks > 0 -> asks--;
        if :: asked[_pid] = PAGES :: asked[_pid] = SHARED :: asked[_pid] = ALONE fi }
    :: atomic { asked[_pid] == PAGES && MAY -> asked[_pid] = NONE; answer[_pid] = PAGES }
    :: atomic { (asked[_pid] == SHARED || asked[_pid] == ALONE) && MAY && NO_RECALL -> grant() }
    :: atomic { asked[_pid] != NONE && !MAY && recall == NONE -> recall_begins() } /* L2 */
    :: atomic { answer[_pid] != NONE ->
        if
        :: answer[_pid] == PAGES -> pages = pages | BIT(_pid)
        :: answer[_pid] == SHARED -> lease[_pid] = SHARED
        :: answer[_pid] == ALONE -> lease[_pid] = ALONE;
            last_grant[_pid] = answer_grant[_pid]; overwritten = OTHERS(overwritten, _pid)
        fi;
        answer[_pid] = NONE; answer_grant[_pid] = 0 }
    :: atomic { lease[_pid] != NONE -> write() }
    :: atomic { owed & BIT(_pid) -> /* H2 in client/held_recall.c */
        lapse(_pid); strays = OTHERS(strays, _pid); owed = OTHERS(owed, _pid) }
    :: atomic { lease[_pid] == SHARED && asked[_pid] == NONE && answer[_pid] == NONE -> /* the last close */
        lease[_pid] = NONE; strays = OTHERS(strays, _pid); named = OTHERS(named, _pid) }
    od
}

inline tick() { lapse(0); lapse(1); lapse(2) }

/* A cut also removes the taker's strays. It hears of that, and writes again (Y2 in stray.c). */
inline cut() { strays = (silent -> 0 : strays) }

#ifdef BUG_TAKER_UNNAMED
inline unname() { named = 0 }
#else
inline unname() { named = named & BIT(taker) }
#endif

active proctype Primary()
{
end:
    do
    :: atomic { tick() }
    :: atomic { recall == ASKS_ALL && owed -> tick(); owed = 0; silent = 1 }
    :: atomic { recall == ASKS_ALL && !owed -> recall = CUTS }
#ifdef BUG_UNNAMED_BEFORE_CUT
    :: atomic { recall == CUTS -> unname(); recall = UNNAMES }
    :: atomic { recall == UNNAMES -> cut(); recall = RECORDS }
#else
    :: atomic { recall == CUTS -> cut(); recall = UNNAMES } /* hand_over */
    :: atomic { recall == UNNAMES -> unname(); recall = RECORDS } /* L6 */
#endif
    :: atomic { recall == RECORDS ->
        writer = taker; named = 0; grants = grants + (taker != NOBODY);
        assert(writer != NOBODY || !strays); /* P3 */
        recall_ends() }
    :: atomic { moves > 0 -> moves--; recall_ends() }
    od
}
