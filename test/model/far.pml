/* Far packs: equal bytes of two groups are kept once (src/data/far.c, which has F1 to F4).
 *
 * Modelled. Two groups, each with a file of one block, which users make, delete, and make anew with
 * other bytes. The block is a shared one. Its group packs it: into cells, or into a far pack, whose
 * bytes the other group holds for it. Both may do so at the same time. What the index says of the
 * other group may be wrong at any time. So a group asks for a hold whenever it likes.
 * Faults. Requests to the other group are late by any time, and may come twice. A group's members
 * lose all power: what was not flushed is lost, and so is what was under way, but for requests. A
 * new epoch begins.
 * Left out. Cells, and P1 to P5 themselves: they are in pack.pml. Members that are scanned.
 *
 * Properties.
 *  A. The other group has the bytes of a far pack, in cells.                  (Watch)
 *  B. In the end there is no far pack and no hold that nobody needs.          (Watch)
 *
 * PACKS (far ones of each group), EPOCHS, POWER (losses of it), REPEATS (of requests): how many.
 *  right: PACKS=2
 *  right: PACKS=1 EPOCHS=1 REPEATS=1
 *  right: PACKS=1 POWER=1
 *  wrong: BUG_HELD_UNPACKED
 *  wrong: BUG_FAR_AFTER_CELLS
 *  wrong: BUG_NOT_COMPARED
 *  wrong: BUG_HELD_LATER
 *  wrong: BUG_ROW_UNFLUSHED POWER=1
 *  wrong: BUG_HOLD_UNFLUSHED POWER=1
 *  wrong: BUG_DROPPED_UNFLUSHED POWER=1
 *  wrong: BUG_GOES_UNUSED
 *  wrong: BUG_NEVER_ASKED EPOCHS=1 */
#ifndef PACKS
#define PACKS 1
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
byte epochs = EPOCHS, power = POWER, repeats = REPEATS;

/* ---- the groups' logs ------------------------------------------------------------------------ */

#define OWN 1      /* the members have the block */
#define CELLS 2    /* it is in a pack */
#define FAR 3      /* it is in a far pack */
typedef Rows {
    byte place;    /* of the block; 0: there is none */
    byte bytes;    /* of the block */
    bit file;      /* the file refers to it */
    byte held;     /* far packs of the other group for which it is held: a bit for each */
    byte pack;     /* the far pack that has it */
    byte rows;     /* far packs: a bit for each */
    byte packs     /* that were ever made: their numbers */
};
Rows now[2], disk[2];
bit dirty[2];      /* they differ, and power may be lost. Who needs a flush waits for !dirty. */
byte written[2];   /* so many files were made, and each has other bytes */

inline set_rows(to, by)
{
    to.place = by.place; to.bytes = by.bytes; to.file = by.file; to.held = by.held;
    to.pack = by.pack; to.rows = by.rows; to.packs = by.packs
}
inline logged(g) { dirty[g] = power > 0 }
#define has(set, p) (((set) >> (p)) & 1)
#define is_live(g, p) (now[g].place == FAR && now[g].pack == (p))

/* A block that nobody refers to is gone. */
inline let_go(g)
{
    if
    :: !now[g].file && !now[g].held -> now[g].place = 0; now[g].bytes = 0; now[g].pack = 0
    :: else
    fi;
    logged(g)
}

/* ---- requests -------------------------------------------------------------------------------- */

typedef Asked {    /* by one group of the other one */
    byte hold;     /* for these far packs: a bit for each; under way */
    byte bytes[3]; /* that they have, by pack */
    byte drop;     /* the same: not needed any more */
    byte goes      /* the holder has asked, and the answer is under way: these are not needed */
};
Asked asked[2];

mtype = { IDLE, LOGGED, SENT, CHECKED, HELD, KEPT, DROPPED };
typedef Work {     /* of the primary's fiber, which makes far packs and gives them back */
    mtype step = IDLE;
    byte pack;
    byte bytes
};
Work work[2];
inline end_work(g) { work[g].step = IDLE; work[g].pack = 0; work[g].bytes = 0 }

#ifdef BUG_FAR_AFTER_CELLS
#define may_be_far(g) (now[g].place == OWN || now[g].place == CELLS)
#else
#define may_be_far(g) (now[g].place == OWN) /* F1 */
#endif
#ifdef BUG_HELD_UNPACKED
#define may_be_held(g) (now[g].place != 0)
#else
#define may_be_held(g) (now[g].place == CELLS) /* F1 */
#endif
#ifdef BUG_NOT_COMPARED
#define is_same(g, wanted) true
#else
#define is_same(g, wanted) (now[g].bytes == (wanted)) /* F3 */
#endif
#ifdef BUG_ROW_UNFLUSHED
#define may_ask(g) true
#else
#define may_ask(g) (!dirty[g]) /* P1 */
#endif
#ifdef BUG_HOLD_UNFLUSHED
#define is_kept(g) true
#else
#define is_kept(g) (!dirty[g]) /* F4 */
#endif
#ifdef BUG_DROPPED_UNFLUSHED
#define may_drop(g) true
#else
#define may_drop(g) (!dirty[g]) /* P3 */
#endif
#ifdef BUG_GOES_UNUSED
#define is_needed(g, p) is_live(g, p)
#else
#define is_needed(g, p) has(now[g].rows, p) /* also while it is made */
#endif

/* ---- a group that has far packs -------------------------------------------------------------- */

inline give_back(g, p)
{
    work[g].step = DROPPED; work[g].pack = p; asked[g].drop = asked[g].drop | (1 << p)
}

#define g _pid
#define other (1 - _pid)
active [2] proctype Maker()
{
end:
    do
    :: atomic { work[g].step == IDLE && now[g].place == OWN -> now[g].place = CELLS; logged(g) }
    :: atomic { work[g].step == IDLE && may_be_far(g) && now[g].packs < PACKS ->
        now[g].packs++; now[g].rows = now[g].rows | (1 << now[g].packs); logged(g);
        work[g].step = LOGGED; work[g].pack = now[g].packs; work[g].bytes = now[g].bytes }
    :: atomic { work[g].step == LOGGED && may_ask(g) -> work[g].step = SENT;
        asked[g].bytes[work[g].pack] = work[g].bytes;
        asked[g].hold = asked[g].hold | (1 << work[g].pack) }
    :: atomic { work[g].step == HELD && is_kept(other) -> work[g].step = KEPT } /* the answer */
    :: atomic { work[g].step == KEPT -> /* FILL */
        if
        :: may_be_far(g) && now[g].bytes == work[g].bytes ->
            now[g].place = FAR; now[g].pack = work[g].pack; logged(g)
        :: else /* it has gone */
        fi;
        end_work(g) }
    :: atomic { work[g].step == SENT || work[g].step == CHECKED -> end_work(g) } /* no answer */
    :: atomic { work[g].step == IDLE && has(now[g].rows, 1) && !is_live(g, 1) && may_drop(g) ->
        give_back(g, 1) }
#if PACKS > 1
    :: atomic { work[g].step == IDLE && has(now[g].rows, 2) && !is_live(g, 2) && may_drop(g) ->
        give_back(g, 2) }
#endif
    od
}
#undef g
#undef other

/* ---- a group that holds ---------------------------------------------------------------------- */

#define g (_pid - 2)
#define from (3 - _pid)
inline answer_hold(p)
{
    if
    :: may_be_held(g) && is_same(g, asked[from].bytes[p]) ->
#ifdef BUG_HELD_LATER
        if
        :: work[from].step == SENT && work[from].pack == p -> work[from].step = CHECKED
        :: else
        fi
#else
        now[g].held = now[g].held | (1 << p); logged(g); /* F2 */
        if
        :: work[from].step == SENT && work[from].pack == p -> work[from].step = HELD
        :: else
        fi
#endif
    :: else
    fi;
    if :: repeats > 0 -> repeats-- :: asked[from].hold = asked[from].hold & ~(1 << p) fi
}
inline answer_drop(p)
{
    now[g].held = now[g].held & ~(1 << p); let_go(g);
    if
    :: work[from].step == DROPPED && work[from].pack == p ->
        now[from].rows = now[from].rows & ~(1 << p); logged(from); end_work(from)
    :: else
    fi;
    if :: repeats > 0 -> repeats-- :: asked[from].drop = asked[from].drop & ~(1 << p) fi
}
#define may_go(p) (has(now[g].held, p) && !has(asked[from].goes, p) && !is_needed(from, p) && \
    !dirty[from])
inline obey(p)
{
    asked[from].goes = asked[from].goes & ~(1 << p);
    now[g].held = now[g].held & ~(1 << p); let_go(g)
}

active [2] proctype Holder()
{
end:
    do
    :: atomic { has(asked[from].hold, 1) -> answer_hold(1) }
    :: atomic { has(asked[from].drop, 1) -> answer_drop(1) }
    :: atomic { has(asked[from].goes, 1) -> obey(1) }
#ifndef BUG_NEVER_ASKED
    :: atomic { may_go(1) -> asked[from].goes = asked[from].goes | 2 }
#endif
#if PACKS > 1
    :: atomic { has(asked[from].hold, 2) -> answer_hold(2) }
    :: atomic { has(asked[from].drop, 2) -> answer_drop(2) }
    :: atomic { has(asked[from].goes, 2) -> obey(2) }
    :: atomic { may_go(2) -> asked[from].goes = asked[from].goes | 4 }
#endif
#ifdef BUG_HELD_LATER
    :: atomic { work[from].step == CHECKED -> now[g].held = now[g].held | (1 << work[from].pack);
        logged(g); work[from].step = HELD }
#endif
    od
}
#undef g
#undef from

/* ---- users and faults ------------------------------------------------------------------------ */

#define g (_pid - 4)
active [2] proctype User()
{
end:
    do
    :: atomic { !now[g].place && written[g] < 2 -> written[g]++;
        now[g].place = OWN; now[g].bytes = written[g]; now[g].file = 1; logged(g) }
    :: atomic { now[g].file -> now[g].file = 0; let_go(g) }
    :: break
    od
}
#undef g

inline fail(g)
{
    power--; set_rows(now[g], disk[g]); dirty[g] = 0; end_work(g);
    if
    :: work[1 - g].step == HELD -> end_work(1 - g) /* no answer will come */
    :: else
    fi
}
active proctype Faults()
{
end:
    do
    :: atomic { dirty[0] -> set_rows(disk[0], now[0]); dirty[0] = 0 } /* a flush, for whomever */
    :: atomic { dirty[1] -> set_rows(disk[1], now[1]); dirty[1] = 0 }
    :: atomic { epochs > 0 -> epochs--; if :: end_work(0) :: end_work(1) fi }
    :: atomic { power > 0 -> if :: fail(0) :: fail(1) fi }
    od
}

#define is_there(g) (now[g].place != FAR || (now[1 - g].place == CELLS && \
    now[1 - g].bytes == now[g].bytes && has(now[1 - g].held, now[g].pack)))
#define is_used(g, p) (!has(now[g].rows, p) || is_live(g, p))
#define is_owed(g, p) (!has(now[g].held, p) || has(now[1 - g].rows, p))

active proctype Watch()
{
    if
    :: !is_there(0) || !is_there(1) -> assert(false) /* A */
    :: timeout -> /* B */
        assert(is_used(0, 1) && is_used(0, 2) && is_used(1, 1) && is_used(1, 2));
        assert(is_owed(0, 1) && is_owed(0, 2) && is_owed(1, 1) && is_owed(1, 2))
    fi
}
