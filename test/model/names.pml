/* Leases on names (src/meta/lease.c, recall.c, op_rename.c, src/front/fuse/notify.c, moved.c,
 * valid.c).
 *
 * Modelled. Two mounts, and up to four names in two directories of one group. At first both
 * kernels keep all names that are there. A and B each make, remove or move a name, and B may do so
 * again (CHANGES). A kernel locks the directories for that. Another thread of A looks names up
 * (LOOKUPS). It locks the directory, too, unless the kernel has the name and only checks it. A
 * kernel forgets a name only while nobody has that lock. A call that is refused begins anew, once.
 * Faults. Every message may be late by any time, and may overtake any other.
 * Time. A tick ends each lease that was asked for before it, and each wait for a mount (TICKS). A
 * directory rests while names in it are recalled. It may rest at any other time.
 * Rules. A lease on a directory covers each name for itself, and no kernel keeps that a name is
 * absent. These two, E2, E5, E6, C6 of changed.c and Q2 of valid.c keep P1. E3 and the refusal of
 * a crossed change keep P2.
 *
 * Left out.
 *  - Attributes, E1, E4, E7 to E9, E11, most of K6, and new primaries. They are in lease.pml.
 *    A recall of attributes also lets a name expire (front/fuse/names.c), and P1 has to hold
 *    without that.
 *  - Directories in two groups (participant.c). No group sees that such recalls cross.
 *  - give_way in moved.c. It waits for 20 ms at most, so it only makes it rare that second tries
 *    meet. The rest of that file is about inodes that a kernel finds by two names.
 *  - Exchanges, links, listings, delegations, and FUSE_FEATURE_EPOCH.
 *  - Two changes of one mount at once. Its next call also waits until its recalls have ended.
 *
 * Properties.
 *  P1 A name that a kernel uses is true. A mount's own change counts from its answer.  (Watch)
 *  P2 Each call ends without a tick, unless two second tries wait for each other.      (End)
 *
 *  right: PRESENT=3 CHANGES=2
 *  right: NAMES=3 CHANGES=2
 *  right: NAMES=3 LOOKUPS=1 TICKS=1
 *  right: NAMES=4 PRESENT=7
 *  wrong: BUG_ABSENCE_KEPT LOOKUPS=1
 *  wrong: BUG_TARGET_UNTOLD PRESENT=3
 *  wrong: BUG_TOLD_OF_DIRECTORY PRESENT=3 CHANGES=2
 *  wrong: BUG_FORGETS_LATER
 *  wrong: BUG_LEASE_LEFT_BEHIND NAMES=3
 *  wrong: BUG_NO_KEEP_IN_A_REST NAMES=3
 *  wrong: BUG_NO_KEEP_IN_ONE_DIRECTORY PRESENT=3 CHANGES=2
 *  wrong: BUG_KEPT_NAME_UNSEEN NAMES=3 CHANGES=2
 *  wrong: BUG_LEAVING_NAME_KEPT LOOKUPS=1 TICKS=1
 *  wrong: BUG_MOVED_NAME_UNNOTED
 *  wrong: BUG_WAITS_LOCKED
 *  wrong: BUG_CROSSING_UNSEEN
 *  wrong: BUG_EARLIER_GOES_ON PRESENT=3
 *
 * The code itself breaks P2 in one case (docs/limits.md). The last line plants nothing.
 * Two renames have locked the same two directories, and each waits for a name in another one
 * of them. crosses compares only the directories of recalled names. The lines above excuse that.
 *  wrong: NAMES=4 PRESENT=5 OPPOSITE=1 */
#ifndef NAMES
#define NAMES 2 /* 0 and 1 are in one directory, 2 and 3 in the other */
#endif
#ifndef PRESENT
#define PRESENT 1 /* the set of those that are there at first */
#endif
#ifndef CHANGES
#define CHANGES 1 /* of B */
#endif
#ifndef LOOKUPS
#define LOOKUPS 0
#endif
#ifndef TICKS
#define TICKS 0
#endif
#ifndef OPPOSITE
#define OPPOSITE 0
#endif

/* A set has a bit for each name. A directory is the set of its names. */
#define NONE           4 /* no name: the source of a create, the target of an unlink */
#define BIT(n)         (1 << (n) & 15)
#define DIRS(set)      (((set) & 3 -> 3 : 0) | ((set) & 12 -> 12 : 0))
#define DIR(n)         (3 << ((n) & 2))
#define has(set, n)    (((set) & BIT(n)) != 0)
#define add(set, more) set = set | (more)
#define take(set, out) set = set & ~(out)

#define A 0
#define B 1

mtype = { IDLE, LOCKS, ASKED, BEGUN, WAITS, REFUSED, FAILED, ANSWERED };

/* The primary. */
byte row[NONE + 1];     /* the inode of each name; 0: none */
byte inodes = NAMES;    /* that were made */
byte held[2];           /* by mount: lease_held */
byte untold[2];         /* by mount: lease_holders */
byte rows_locked[2];    /* by mount: directories that its transaction has */

/* A recall goes to the other mount. Each try of a mount has one. */
typedef Recall {
    byte names;         /* 0: it has ended */
    byte left;          /* names whose turn has not come */
    byte awaited;       /* the one that the mount is to forget now */
    byte granted        /* names whose lease is younger than the recall (E5) */
};
Recall recalls[4];
#define RECALL(m) recalls[2 * (m) + second[m]]
#define RECALLED  (recalls[0].names | recalls[1].names | recalls[2].names | recalls[3].names)

/* The kernels. */
typedef Kernel {
    byte entry[NONE + 1]; /* the inode that it has for each name; 0: none */
    byte valid;           /* names that it uses without a question */
    byte noted;           /* names for which its mount has a row (valid.c) */
    byte locked           /* directories, by its change */
};
Kernel kernel[2];

/* The change of each mount. */
mtype state[2] = IDLE;
bit second[2];          /* the try; a first one has META_YIELDS */
byte from[2] = NONE, to[2] = NONE;
byte leased;            /* a bit for each mount: its create has a lease, and no tick has come */
#define OWN(m) (BIT(from[m]) | BIT(to[m]))

/* The lookup of A. */
byte looks_in;          /* the directory that it has locked */
byte looks_at = NONE;   /* where its entry is by now */
bit look_leased;
byte look_asks;         /* its name, from the server's answer to the mount's */
byte gone;              /* old names of A's renames, until a tick */

bit has_begun;
hidden byte i, items;

/* ---- the primary ---- */

#define outdate(recall, set) add(recall.granted, (set) & recall.names)
#define cover(m, set) add(held[m], set); add(untold[m], set); \
                      outdate(recalls[2 - 2 * m], set); outdate(recalls[3 - 2 * m], set)

/* lease_grant */
inline grant(m, n, ret) {
    if
    :: !(RECALLED & DIR(n)) -> cover(m, DIR(n)); ret = 1
    :: ret = 0
    fi
}

#define ME    _pid
#define OTHER (1 - _pid)
#ifdef BUG_TARGET_UNTOLD
#define ITEMS BIT(from[ME])
#else
#define ITEMS (BIT(from[ME]) | (row[to[ME]] -> BIT(to[ME]) : 0)) /* note_name */
#endif
#ifdef BUG_CROSSING_UNSEEN
#define CROSSES(recall) false
#else
#define CROSSES(recall) (items & DIRS(recall.names) & held[OTHER])
#endif
#if defined(BUG_LEASE_LEFT_BEHIND)
#define KEEPS false
#elif defined(BUG_NO_KEEP_IN_A_REST)
#define KEEPS (has(held[ME], from[ME]) && got)
#elif defined(BUG_NO_KEEP_IN_ONE_DIRECTORY)
#define KEEPS (has(held[ME], from[ME]) && DIR(from[ME]) != DIR(to[ME]))
#else
#define KEEPS has(held[ME], from[ME]) /* keep_names in op_rename.c */
#endif

inline recall_leases() {
    if
    :: !second[ME] && (CROSSES(recalls[2 * OTHER]) || CROSSES(recalls[2 * OTHER + 1])) ->
        state[ME] = REFUSED
    :: else ->
#ifndef BUG_EARLIER_GOES_ON
        if
        :: state[OTHER] == WAITS && !second[OTHER] && CROSSES(recalls[2 * OTHER]) ->
            state[OTHER] = REFUSED
        :: else
        fi;
#endif
        RECALL(ME).names = items; RECALL(ME).left = items; state[ME] = WAITS
    fi
}

/* txn_commit, and the rest of attempt in op.c */
inline commit() {
    if
    :: items & untold[OTHER] -> recall_leases() /* E2 */
    :: else ->
        if
        :: from[ME] == NONE -> inodes++; row[to[ME]] = inodes; made = inodes
        :: else -> row[to[ME]] = row[from[ME]]; row[from[ME]] = 0; row[NONE] = 0
        fi;
#ifdef BUG_KEPT_NAME_UNSEEN
        if :: keeps -> cover(ME, BIT(to[ME])); take(held[ME], BIT(to[ME])) :: else fi;
#else
        if :: keeps -> cover(ME, BIT(to[ME])) :: else fi; /* E6 */
#endif
        state[ME] = ANSWERED
    fi;
    keeps = 0;
#ifdef BUG_WAITS_LOCKED
    rows_locked[ME] = (state[ME] == WAITS -> rows_locked[ME] : 0)
#else
    rows_locked[ME] = 0 /* E3 */
#endif
}

/* ---- the kernels ---- */

inline forget(m, n) {
    kernel[m].entry[n] = 0; take(kernel[m].valid, BIT(n));
    if :: m == A && looks_at == n && !looks_in -> looks_at = NONE :: else fi
}

#define note(m, n, is_valid) add(kernel[m].noted, ((is_valid) -> BIT(n) : 0))

inline learn(m, n, inode, is_leased) {
    kernel[m].entry[n] = inode; take(kernel[m].valid, BIT(n));
#ifdef BUG_ABSENCE_KEPT
    if :: is_leased -> add(kernel[m].valid, BIT(n)) :: else fi
#else
    if :: is_leased && inode -> add(kernel[m].valid, BIT(n)) :: else fi
#endif
}

/* The entry keeps its time, and a thread that checks it goes on with it. */
inline move() {
    if :: ME == A && LOOKUPS && to[ME] != NONE -> add(gone, BIT(from[ME])) :: else fi;
    forget(ME, to[ME]);
    kernel[ME].entry[to[ME]] = kernel[ME].entry[from[ME]];
    if :: has(kernel[ME].valid, from[ME]) -> add(kernel[ME].valid, BIT(to[ME])) :: else fi;
    if :: ME == A && looks_at == from[ME] && !looks_in -> looks_at = to[ME] :: else fi;
    forget(ME, from[ME]); kernel[ME].entry[NONE] = 0
}

inline choose(n) {
    if :: n = 0 :: n = 1 :: NAMES > 2 -> n = 2 :: NAMES > 3 -> n = 3 :: n = NONE fi
}

inline end_call() {
    state[ME] = IDLE; kernel[ME].locked = 0; second[ME] = 0; from[ME] = NONE; to[ME] = NONE;
    take(leased, 1 << ME); made = 0
}

#define IS_BUSY(m, set) ((kernel[m].locked | (m == A -> looks_in : 0)) & (set))

/* ---- changes ---- */

active [2] proctype Change()
{
    byte changes = (ME == B -> CHANGES : 1), made;
    bit got, keeps;
    has_begun;
end:
    do
    :: atomic { state[ME] == IDLE && changes > 0 &&
                !recalls[2 * ME].names && !recalls[2 * ME + 1].names ->
        changes--; choose(from[ME]); choose(to[ME]);
        state[ME] = (from[ME] == to[ME] -> FAILED : LOCKS) }

    /* The kernel looks the old name up. No recall gets past its lock, so that is one step. */
    :: atomic { state[ME] == LOCKS && !(ME == A && (looks_in & OWN(ME))) ->
        kernel[ME].locked = DIRS(OWN(ME));
        if
        :: from[ME] != NONE && !has(kernel[ME].valid, from[ME]) ->
            if :: kernel[ME].entry[from[ME]] != row[from[ME]] -> forget(ME, from[ME]) :: else fi;
            grant(ME, from[ME], got); note(ME, from[ME], got);
            learn(ME, from[ME], row[from[ME]], got); got = 0
        :: else
        fi;
#ifndef BUG_MOVED_NAME_UNNOTED
        note(ME, to[ME], has(kernel[ME].noted, from[ME])); /* Q2 */
#endif
        state[ME] = (from[ME] == NONE || kernel[ME].entry[from[ME]] -> ASKED : FAILED) }

    /* The verb. Each attempt takes a lease for its answer. */
    :: atomic { state[ME] == ASKED && !(rows_locked[OTHER] & OWN(ME)) ->
        if
        :: (from[ME] == NONE -> row[to[ME]] : !row[from[ME]]) ->
            state[ME] = FAILED; rows_locked[ME] = 0
        :: else ->
            rows_locked[ME] = DIRS(OWN(ME));
#ifdef BUG_NO_KEEP_IN_A_REST
            grant(ME, to[ME], got);
#endif
            keeps = KEEPS;
            if
            :: from[ME] == NONE -> grant(ME, to[ME], got); add(leased, got << ME)
            :: else -> grant(ME, from[ME], got)
            fi;
            got = 0;
            state[ME] = BEGUN
        fi }
    :: d_step { state[ME] == BEGUN -> items = ITEMS; commit() }
    :: d_step { state[ME] == WAITS && !RECALL(ME).names -> state[ME] = ASKED }

    /* The kernel gets the answer. */
    :: d_step { state[ME] == REFUSED -> second[ME] = 1; state[ME] = LOCKS; kernel[ME].locked = 0 }
    :: d_step { state[ME] == ANSWERED || state[ME] == FAILED ->
        if
        :: state[ME] == FAILED
        :: state[ME] == ANSWERED && from[ME] == NONE ->
            note(ME, to[ME], leased >> ME & 1);
            forget(ME, to[ME]); learn(ME, to[ME], made, leased >> ME & 1)
        :: else -> move()
        fi;
        end_call() }
    od
}

/* ---- recall_all, and fuse_serve_forget ---- */

#define THIS   recalls[_pid - 2]
#define FIRST(set) ((set) & -(set))
#define NAME_OF(bit) (bit == 1 -> 0 : (bit == 2 -> 1 : (bit == 4 -> 2 : 3)))

active [4] proctype Recalls()
{
    bit holder = _pid < 4; /* of the recalls of A, that is B */
end:
    do
    :: d_step { THIS.left && !THIS.awaited ->
        THIS.awaited = FIRST(THIS.left) & untold[holder]; take(THIS.left, FIRST(THIS.left)) }
    :: d_step { THIS.awaited & ~kernel[holder].noted -> /* the kernel is not told; K6 */
        if :: DIRS(THIS.awaited) & BIT(to[holder]) -> take(leased, 1 << holder) :: else fi;
        if :: holder == A && (DIRS(THIS.awaited) & look_asks) -> look_leased = 0 :: else fi;
        THIS.awaited = 0 }
    :: d_step { (THIS.awaited & kernel[holder].noted) && !IS_BUSY(holder, THIS.awaited) ->
        i = NAME_OF(THIS.awaited); forget(holder, i); THIS.awaited = 0 }
#ifdef BUG_FORGETS_LATER
    :: d_step { THIS.awaited && IS_BUSY(holder, THIS.awaited) -> THIS.awaited = 0 }
#endif
    :: d_step { THIS.names && !THIS.left && !THIS.awaited -> /* lease_told */
#ifdef BUG_TOLD_OF_DIRECTORY
        take(untold[holder], DIRS(THIS.names & ~THIS.granted));
#else
        take(untold[holder], THIS.names & ~THIS.granted);
#endif
        THIS.names = 0; THIS.granted = 0 }
    od
}

/* ---- another thread of A ---- */

/* C6. A mount hears of its rename before the server does. It forgets it a lease after the
 * kernel has moved the entry (front/fuse/ending.c). */
#ifdef BUG_LEAVING_NAME_KEPT
#define IS_LEAVING false
#else
#define IS_LEAVING (has(gone, name) || \
                    (from[A] == name && to[A] != NONE && state[A] != LOCKS && state[A] != IDLE))
#endif

active proctype Look()
{
    byte lookups = LOOKUPS, name = NONE, inode;
    mtype look = IDLE;
    has_begun;
end:
    do
    :: atomic { look == IDLE && lookups > 0 -> lookups--; choose(name);
        if
        :: name == NONE || has(kernel[A].valid, name) ||
           (!kernel[A].entry[name] && has(kernel[A].locked, name)) -> name = NONE
        :: else ->
            looks_in = (kernel[A].entry[name] -> 0 : DIR(name)); looks_at = name; look = ASKED
        fi }
    :: atomic { look == ASKED ->
        grant(A, name, look_leased); inode = row[name]; look_asks = BIT(name); look = BEGUN }
    :: d_step { look == BEGUN -> /* the mount answers its kernel */
        look_leased = look_leased && !IS_LEAVING; note(A, name, look_leased);
        look_asks = 0; name = NONE; look = ANSWERED }
    :: d_step { look == ANSWERED ->
        if
        :: looks_at == NONE
        :: looks_at != NONE && (looks_in || kernel[A].entry[looks_at] == inode) ->
            learn(A, looks_at, inode, look_leased)
        :: else -> i = looks_at; forget(A, i)
        fi;
        looks_in = 0; looks_at = NONE; look_leased = 0; inode = 0; look = IDLE }
    od
}

/* ---- time ---- */

inline tick() {
    leased = 0; look_leased = 0; gone = 0;
    for (i : A .. B) { held[i] = 0; untold[i] = 0; kernel[i].valid = 0; kernel[i].noted = 0 }
    for (i : 0 .. 3) { recalls[i].awaited = 0; recalls[i].granted = 0 }
    skip
}

active proctype World()
{
    byte ticks = TICKS;
    d_step {
        for (i : 0 .. NAMES - 1) {
            row[i] = (has(PRESENT, i) -> i + 1 : 0);
            learn(A, i, row[i], row[i]); learn(B, i, row[i], row[i])
        }
        kernel[A].noted = PRESENT; kernel[B].noted = PRESENT;
        cover(A, DIRS(PRESENT)); cover(B, DIRS(PRESENT)); has_begun = 1
    }
end:
    do
    :: d_step { ticks > 0 -> ticks--; tick() }
    od
}

/* ---- properties ---- */

#define USED(m)      (kernel[m].valid & ~(state[m] == ANSWERED -> OWN(m) : 0))
#define IS_OLD(m, n) (has(USED(m), n) && kernel[m].entry[n] != row[n])
#define HAS_OLD(m)   (IS_OLD(m, 0) || IS_OLD(m, 1) || IS_OLD(m, 2) || IS_OLD(m, 3))
#define P1           (!HAS_OLD(A) && !HAS_OLD(B))

#define IS_OPPOSITE  (!OPPOSITE && !(DIRS(RECALL(A).awaited) & RECALL(B).awaited))
#define P2 (state[A] == WAITS && state[B] == WAITS && ((second[A] && second[B]) || IS_OPPOSITE))

active proctype Watch() { end: atomic { !P1 -> assert(P1) } }

active proctype End()
{
end:
    do
    :: atomic { timeout && (state[A] != IDLE || state[B] != IDLE) -> d_step { assert(P2); tick() } }
    od
}
