/* Times of access (src/meta/accessed.c, src/client/accessed.c).
 *
 * Modelled. Three mounts open one file, read it, and look at its attributes. The row says whether
 * it has been read. A mount for which the file is unwatched tells of its read later. Any other read
 * waits until the row has it, and others have forgotten the old time.
 * Faults. An answer may be late by any time, and a recall may overtake it. So may a late read.
 * Time. A lease ends only when its mount has told of its reads (K9 in src/client/known.c).
 * Left out. Changes of the file, write leases and delegations. A new primary (U6). A silent mount:
 * its time may come late.
 *
 * Properties.
 *  P1 Who looks after a read has ended sees its time.                            (look, ask)
 *  P2 Nobody waits for ever.                                                     (end states)
 *
 *  right: CALLS=4
 *  wrong: BUG_READER_UNASKED
 *  wrong: BUG_WATCHER_UNSEEN
 *  wrong: BUG_READ_UNTOLD
 *  wrong: BUG_ANSWERS_EARLY
 *  wrong: BUG_RECALL_OVERTAKES
 *  wrong: BUG_GRANT_FORGOTTEN */
#ifndef CALLS
#define CALLS 4
#endif

#define MOUNTS 3
#define NOBODY MOUNTS
#define BIT(m) (1 << (m))
#define OTHERS(set) ((set) & ~BIT(_pid))

/* The primary. Each set has a bit for each mount. */
bit row;           /* it has the time of a read */
byte leases, told; /* told: of a read, and no lease was granted since */
byte reader = NOBODY, grants;
bit noting;

/* The mounts. */
byte keeps, has_time; /* attributes, and the time of a read in them */
byte unwatched, overtaken;
byte shows, untold;   /* a read of their own */
byte calls = CALLS;
bit has_ended;        /* a read has */

/* Q1 */
inline recall(who) {
    atomic {
        keeps = keeps & ~BIT(who);
        unwatched = unwatched & ~BIT(who);
#ifndef BUG_RECALL_OVERTAKES
        overtaken = overtaken | BIT(who)
#endif
    };
#ifndef BUG_ANSWERS_EARLY
    !(untold & BIT(who));
#endif
}

/* U2 */
inline collect() {
    recall(other);
    atomic {
#ifdef BUG_GRANT_FORGOTTEN
        reader = NOBODY;
#else
        if :: grants == seen -> reader = NOBODY :: else fi;
#endif
        time = row; other = 0; seen = 0
    }
}

#ifdef BUG_WATCHER_UNSEEN
#define IS_ALONE true
#else
#define IS_ALONE (OTHERS(leases) == 0) /* U1 */
#endif

inline ask(opens) {
    atomic { must = has_ended; overtaken = overtaken & ~BIT(_pid) };
    atomic { /* E1 in src/meta/lease.c; U3. A file that rests gets no lease. */
        if
        :: !noting -> leased = 1; leases = leases | BIT(_pid); told = told & ~BIT(_pid)
        :: leased = 0
        fi
    };
    if
#ifndef BUG_READER_UNASKED
    :: atomic { !row && reader != NOBODY && reader != _pid -> other = reader; seen = grants };
       collect()
    :: atomic { row || reader == NOBODY || reader == _pid -> time = row }
#else
    :: time = row
#endif
    fi;
    atomic {
        granted = opens && leased && !time && IS_ALONE;
        if :: granted -> reader = _pid; grants++ :: else fi
    };
    atomic { /* the answer arrives */
        assert(!must || time || (shows & BIT(_pid)));
        if
        :: leased && !(overtaken & BIT(_pid)) ->
           keeps = keeps | BIT(_pid);
           has_time = has_time & ~BIT(_pid) | time << _pid;
           unwatched = unwatched | granted << _pid
        :: else
        fi;
        must = 0; leased = 0; granted = 0
    }
}

inline tell() {
    atomic { !noting -> noting = 1 };
#ifndef BUG_READ_UNTOLD
    do
    :: atomic { row || OTHERS(leases & ~told) == 0 -> row = 1; break }
    :: atomic {
           !row && OTHERS(leases & ~told) != 0 ->
           other = (OTHERS(leases & ~told) & 1 -> 0 : (OTHERS(leases & ~told) & 2 -> 1 : 2))
       };
       recall(other);
       atomic { told = told | BIT(other); other = 0 }
    od;
#else
    row = 1;
#endif
    noting = 0
}

inline read() {
    if
    :: atomic { time || (shows & BIT(_pid)) -> has_ended = 1 }
    :: atomic {
           !time && !(shows & BIT(_pid)) && (unwatched & BIT(_pid)) ->
           shows = shows | BIT(_pid); untold = untold | BIT(_pid); has_ended = 1
       }
    :: atomic { !time && !(shows & BIT(_pid)) && !(unwatched & BIT(_pid)) };
       tell();
       atomic { shows = shows | BIT(_pid); has_ended = 1 } /* Q2 */
    fi
}

active [MOUNTS] proctype Mount() {
    bit must, leased, granted, time;
    byte other, seen;
end:
    do
    :: atomic { calls > 0 -> calls-- }; ask(0); time = 0
    :: atomic { calls > 0 -> calls-- }; ask(1); if :: read() :: skip fi; time = 0
    :: atomic { calls > 0 && (keeps & BIT(_pid)) -> calls--; time = has_time >> _pid & 1 };
       read(); time = 0
    :: atomic { /* look */
           calls > 0 && (keeps & BIT(_pid)) ->
           calls--; assert(!has_ended || ((has_time | shows) & BIT(_pid)))
       }
    :: atomic { /* its lease ends */
           (leases & BIT(_pid)) && !(untold & BIT(_pid)) ->
           leases = OTHERS(leases); keeps = OTHERS(keeps); unwatched = OTHERS(unwatched);
           if :: reader == _pid -> reader = NOBODY :: else fi
       }
    od
}

/* A late read recalls nothing (U2). */
active proctype Release() {
end:
    do
    :: atomic { untold & 1 -> row = 1; untold = untold & ~1 }
    :: atomic { untold & 2 -> row = 1; untold = untold & ~2 }
    :: atomic { untold & 4 -> row = 1; untold = untold & ~4 }
    od
}
