/* Packs: data that rest, in cells on other hosts (src/data/packed.c, which has P1 to P5).
 *
 * Modelled. One group, with a file of one block. Its user overwrites it, deletes it, and makes a
 * copy, which refers to the same shared block. Each of two nodes may be primary, and has a fiber
 * that makes packs, moves cells and gives packs back. A pack has one cell here, and that may be any
 * of its k + m: if each cell that a row names is there, any m hosts may be lost. A lost host is
 * silent for any time. Its cell is made from the others on another host, and it comes back.
 * Faults. Requests to hosts and answers to theirs are late by any time, and a request may come
 * twice. A new epoch begins, and what was under way goes on. The members lose all power: what was
 * not flushed is lost, and record numbers are given again. Other nodes and requests live on.
 * Left out. Damaged cells. Blocks on the members' devices. Members that are scanned. Two primaries
 * that serve at once. Snapshots: they refer to shared blocks as copies do.
 *
 * Properties.
 *  A. What a row refers to is there, also after a loss of power.             (Watch)
 *  B. Who reads finds what was written, and nothing older.                   (Watch, Reader)
 *  C. In the end there is no pack and no cell that nobody refers to.         (Watch)
 *
 * PACKS, COPIES (of the file), MOVES (of cells), EPOCHS, POWER (losses of it), REPEATS (of
 * requests), READS: how many.
 *  right: MOVES=2 EPOCHS=2 REPEATS=1
 *  right: MOVES=1 EPOCHS=1 REPEATS=1 POWER=1
 *  right: PACKS=2 COPIES=1 MOVES=1 READS=1
 *  wrong: BUG_NOT_FROZEN
 *  wrong: BUG_COPY_NOT_COUNTED COPIES=1
 *  wrong: BUG_ROW_UNFLUSHED POWER=1
 *  wrong: BUG_LOGGED_BEFORE_KEPT
 *  wrong: BUG_FILLED_IN_LATER_EPOCH EPOCHS=2
 *  wrong: BUG_DROPPED_WHILE_MADE
 *  wrong: BUG_DROPPED_UNFLUSHED POWER=1
 *  wrong: BUG_READER_GIVES_UP READS=1
 *  wrong: BUG_MOVED_IN_LATER_EPOCH MOVES=1 EPOCHS=2
 *  wrong: BUG_DROPPED_AFTER_MOVE MOVES=2
 *  wrong: BUG_GOES_WHILE_MOVED MOVES=1
 *  wrong: BUG_GOES_UNFLUSHED MOVES=1 POWER=1
 *  wrong: BUG_GOES_LATE MOVES=2 */
#ifndef PACKS
#define PACKS 1
#endif
#ifndef COPIES
#define COPIES 0
#endif
#ifndef MOVES
#define MOVES 0
#endif
#ifndef EPOCHS
#define EPOCHS 0
#endif
#ifndef POWER
#define POWER 0
#endif
#ifndef REPEATS
#define REPEATS 0
#endif
#ifndef READS
#define READS 0
#endif
byte copies = COPIES, moves = MOVES, epochs = EPOCHS, power = POWER, repeats = REPEATS;

/* ---- the group's log ------------------------------------------------------------------------- */

#define OWN 1      /* the file has a block of its own */
#define SHARED 2   /* it refers to the shared one */
typedef Rows {
    byte file;     /* 0: there is none */
    byte written;  /* the bytes that its user wrote */
    byte copy;     /* those that the copy has to have; 0: there is none */
    byte shared;   /* the bytes of the shared block; 0: there is none */
    byte pack;     /* in which it is; 0: it is on the members' devices */
    byte host[3];  /* by pack: who has the cell; 0: there is no such pack */
    byte packs     /* that were ever made: their numbers */
};
Rows now, disk;    /* all that was logged, and what of it was flushed */
bit dirty;         /* they differ, and power may be lost. Who needs a flush waits for !dirty. */

inline set_rows(to, from)
{
    to.file = from.file; to.written = from.written; to.copy = from.copy;
    to.shared = from.shared; to.pack = from.pack;
    to.host[1] = from.host[1]; to.host[2] = from.host[2]; to.packs = from.packs;
    dirty = 0
}
inline logged() { dirty = power > 0 }
#define is_live(p) (now.shared && now.pack == p)

/* ---- cells ----------------------------------------------------------------------------------- */

typedef Cell {
    byte has;      /* bytes; 0: it is not there */
    byte coming;   /* PUTs under way: a bit for each content */
    bit dropped;   /* a DROP is under way */
    bit goes       /* the host has asked, and the answer is under way: delete it */
};
Cell cell[4];      /* of pack 1 on hosts 1 and 2, then of pack 2 */
#define at(host, pack) (2 * (pack) + (host) - 3)
#define host_of(c) (1 + (c) % 2)
#define pack_of(c) (1 + (c) / 2)

/* ---- primaries ------------------------------------------------------------------------------- */

mtype = { IDLE, LOGGED, SENT, KEPT };
typedef Work {     /* of a node's fiber */
    mtype step = IDLE;
    bit moves;     /* a cell that there was; else the pack is new */
    bit old;       /* it has begun in an earlier epoch */
    byte pack;
    byte host;     /* gets the cell */
    byte bytes
};
Work work[2];
bit lead;          /* the primary */

#define may_begin(n) (lead == n && work[n].step == IDLE)
#define may_log(n) (lead == n && !work[n].old)
#ifdef BUG_LOGGED_BEFORE_KEPT
#define is_kept(n) (work[n].step == SENT || work[n].step == KEPT)
#else
#define is_kept(n) (work[n].step == KEPT) /* P2, P5 */
#endif
#ifdef BUG_FILLED_IN_LATER_EPOCH
#define may_fill(n) (lead == n)
#else
#define may_fill(n) may_log(n) /* P2 */
#endif
#ifdef BUG_MOVED_IN_LATER_EPOCH
#define may_move(n) (lead == n)
#else
#define may_move(n) may_log(n) /* P5 */
#endif
#ifdef BUG_ROW_UNFLUSHED
#define may_put(n) true
#else
#define may_put(n) (may_log(n) && !dirty) /* P1 */
#endif
#ifdef BUG_DROPPED_WHILE_MADE
#define may_drop(n) (lead == n && !dirty)
#elif defined(BUG_DROPPED_UNFLUSHED)
#define may_drop(n) may_begin(n)
#else
#define may_drop(n) (may_begin(n) && !dirty) /* P3; one fiber does all */
#endif
#ifdef BUG_NOT_FROZEN
#define resting (now.shared -> now.shared : now.written)
#else
#define resting now.shared
#endif

inline end_work(n)
{
    work[n].step = IDLE; work[n].moves = 0; work[n].old = 0;
    work[n].pack = 0; work[n].host = 0; work[n].bytes = 0
}

inline put_cell(n)
{
    work[n].step = SENT;
    cell[at(work[n].host, work[n].pack)].coming =
        cell[at(work[n].host, work[n].pack)].coming | (1 << work[n].bytes)
}

inline begin_pack(n)
{
    now.packs++; now.host[now.packs] = 1; logged();
    work[n].step = LOGGED; work[n].pack = now.packs; work[n].host = 1; work[n].bytes = resting
}

inline fill(n)
{
    if
    :: now.shared == work[n].bytes -> now.pack = work[n].pack; logged()
#ifdef BUG_NOT_FROZEN
    :: !now.shared && now.file -> now.file = SHARED; logged();
        now.shared = work[n].bytes; now.pack = work[n].pack
#endif
    :: else /* it has gone */
    fi
}

inline begin_move(n)
{
    moves--; work[n].moves = 1; work[n].pack = now.pack; work[n].bytes = now.shared;
    work[n].host = 3 - now.host[now.pack]; put_cell(n)
}

inline move(n)
{
    if
    :: now.host[work[n].pack] -> now.host[work[n].pack] = work[n].host; logged();
#ifdef BUG_DROPPED_AFTER_MOVE
        cell[at(3 - work[n].host, work[n].pack)].dropped = 1
#endif
    :: else
    fi
}

inline drop(p)
{
    cell[at(now.host[p], p)].dropped = 1; now.host[p] = 0; logged()
}

#define n _pid
active [2] proctype Node()
{
end:
    do
    :: atomic { may_begin(n) && resting && now.packs < PACKS -> begin_pack(n) }
    :: atomic { work[n].step == LOGGED && may_put(n) -> put_cell(n) }
    :: atomic { may_begin(n) && moves > 0 && now.pack -> begin_move(n) }
    :: atomic { may_drop(n) && now.host[1] && !is_live(1) -> drop(1) }
#if PACKS > 1
    :: atomic { may_drop(n) && now.host[2] && !is_live(2) -> drop(2) }
#endif
    :: atomic { work[n].step != IDLE ->
        if
        :: is_kept(n) && !work[n].moves && may_fill(n) -> fill(n)
        :: is_kept(n) && work[n].moves && may_move(n) -> move(n)
        :: skip /* it has failed */
        fi;
        end_work(n) }
    od
}
#undef n

/* ---- hosts ----------------------------------------------------------------------------------- */

#define c (_pid - 2)
#define comes(b) ((cell[c].coming >> b) & 1)
inline tell(n, b)
{
    if
    :: work[n].step == SENT && at(work[n].host, work[n].pack) == c && work[n].bytes == b ->
        work[n].step = KEPT
    :: else
    fi
}
inline keep(b)
{
    cell[c].has = b; tell(0, b); tell(1, b);
#ifndef BUG_GOES_LATE
    cell[c].goes = 0; /* that answer was about what was here before */
#endif
    if :: repeats > 0 -> repeats-- :: cell[c].coming = cell[c].coming & ~(1 << b) fi
}

#define is_elsewhere (now.host[pack_of(c)] != host_of(c))
#define is_moved (work[lead].moves && !work[lead].old && work[lead].pack == pack_of(c))
#ifdef BUG_GOES_WHILE_MOVED
#define may_go (is_elsewhere && !dirty)
#elif defined(BUG_GOES_UNFLUSHED)
#define may_go (is_elsewhere && !is_moved)
#else
#define may_go (is_elsewhere && !is_moved && !dirty) /* P5 */
#endif

active [2 * PACKS] proctype Host() /* as far as one cell goes */
{
end:
    do
    :: atomic { comes(1) -> keep(1) }
    :: atomic { comes(2) -> keep(2) }
    :: atomic { cell[c].dropped -> cell[c].has = 0;
        if :: repeats > 0 -> repeats-- :: cell[c].dropped = 0 fi }
    :: atomic { cell[c].has && !cell[c].goes && may_go -> cell[c].goes = 1 } /* it asks */
    :: atomic { cell[c].goes -> cell[c].goes = 0; cell[c].has = 0 }
    od
}
#undef c

/* ---- users ----------------------------------------------------------------------------------- */

/* The file refers to the shared block no longer. */
inline leave()
{
    if
#ifdef BUG_COPY_NOT_COUNTED
    :: now.file == SHARED -> now.shared = 0; now.pack = 0
#else
    :: now.file == SHARED && !now.copy -> now.shared = 0; now.pack = 0
#endif
    :: else
    fi
}

active proctype User()
{
    byte written = 1;
    atomic { now.file = OWN; now.written = 1; logged() }
end:
    do
    :: atomic { now.file && written < 2 -> written++;
        leave(); now.file = OWN; now.written = written; logged() }
    :: atomic { now.file -> leave(); now.file = 0; now.written = 0; logged() }
    :: atomic { now.file == OWN && !now.shared -> /* FREEZE: the file rests */
        now.file = SHARED; now.shared = now.written; logged() }
    :: atomic { now.file == SHARED && copies > 0 -> copies--; now.copy = now.written; logged() }
    :: atomic { now.copy -> now.copy = 0; logged();
        if :: now.file != SHARED -> now.shared = 0; now.pack = 0 :: else fi }
    :: break
    od
}

#if READS
active proctype Reader()
{
    byte pack, host, bytes, reads = READS;
end:
    do
    :: atomic { !pack && reads > 0 && now.pack ->
        reads--; pack = now.pack; host = now.host[pack]; bytes = now.shared }
    :: atomic { pack && cell[at(host, pack)].has ->
        assert(cell[at(host, pack)].has == bytes); /* B */
        pack = 0; host = 0; bytes = 0 }
    :: atomic { pack && !cell[at(host, pack)].has ->
#ifdef BUG_READER_GIVES_UP
        assert(false);
#else
        assert(now.pack != pack || now.host[pack] != host); /* P4: it helps to look again */
#endif
        pack = 0; host = 0; bytes = 0 }
    od
}
#endif

/* ---- faults ---------------------------------------------------------------------------------- */

inline outlive(n) { work[n].old = work[n].step != IDLE }
inline forget_disk()
{
    disk.file = 0; disk.written = 0; disk.copy = 0; disk.shared = 0; disk.pack = 0;
    disk.host[1] = 0; disk.host[2] = 0; disk.packs = 0
}

active proctype Faults()
{
end:
    do
    :: atomic { dirty -> set_rows(disk, now) } /* a flush, for whomever */
    :: atomic { epochs > 0 -> epochs--; outlive(0); outlive(1);
        if :: lead = 1 - lead :: skip fi }
    :: atomic { power > 0 -> power--; set_rows(now, disk);
        end_work(lead); outlive(1 - lead); /* which may be no member any more */
        if :: power == 0 -> forget_disk() :: else fi }
    od
}

#define is_there (!now.pack || (now.host[now.pack] && \
    cell[at(now.host[now.pack], now.pack)].has == now.shared))
#define is_right ((now.file != SHARED || now.shared == now.written) && \
    (!now.copy || now.shared == now.copy))
#define is_used(c) (!cell[c].has || now.host[pack_of(c)] == host_of(c))

active proctype Watch()
{
    if
    :: !is_there || !is_right -> assert(false) /* A, B */
    :: timeout -> /* C */
        assert((!now.host[1] || is_live(1)) && (!now.host[2] || is_live(2)));
        assert(is_used(0) && is_used(1) && is_used(2) && is_used(3))
    fi
}
