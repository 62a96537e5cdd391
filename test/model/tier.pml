/* The tier: one pack and its blob (src/data/tier.c, which has B1 to B6).
 *
 * Modelled. The pack's row in the group's log, its cells, and the names of its attempts in the
 * bucket. Each of two nodes may be primary, and has a worker that uploads, evicts, recalls and
 * deletes. The keeper buries the pack after its user has deleted the file.
 * Faults. A PUT fails and arrives later, perhaps damaged. A PUT is acknowledged and stores wrong
 * bytes. A probe says that a good blob is missing. The order to drop cells comes late. A new epoch
 * begins, and the old worker goes on. The members lose all power, and with it what was not flushed.
 * Left out. Clocks: quiet_s has passed when no PUT is under way. A store that damages a blob after
 * its last answer.
 *
 * Properties.
 *  A. A pack in use has its cells, or its row names a good blob.
 *  B. The bucket has nothing of a pack that has no row.
 *
 *  right: EPOCHS=2 POWER=1
 *  wrong: BUG_INTENT_UNFLUSHED POWER=1
 *  wrong: BUG_PUT_OF_UNUSED
 *  wrong: BUG_NAME_KEPT EPOCHS=1
 *  wrong: BUG_NOT_READ_BACK
 *  wrong: BUG_REPEATED_PUT_COUNTS
 *  wrong: BUG_EVICTED_UNFLUSHED POWER=1
 *  wrong: BUG_LATE_PUT_FORGOTTEN */
#ifndef EPOCHS
#define EPOCHS 0
#endif
#ifndef POWER
#define POWER 0
#endif
#define NAMES    2
#define NO_EPOCH 255

mtype = { GONE, FLASH, EVICTED, DEAD };
typedef Row {
    bit live = 1;
    mtype state = FLASH;
    byte sent, kept, began /* the epoch of `sent` */
};
Row now, disk;
bit dirty; /* they differ. A flush is a wait for !dirty. */
byte epoch, epochs = EPOCHS, power = POWER;
bit lead;

bit cells = 1, dropping;
byte there, good, late; /* a bit for each name */
byte putting;           /* workers between their intent and the end of their PUT */

inline copy(to, from)
{
    to.live = from.live; to.state = from.state;
    to.sent = from.sent; to.kept = from.kept; to.began = from.began; dirty = 0
}
/* A BLOB record has no effect on a row that is gone. */
inline set_state(to) { now.state = (now.state == GONE -> GONE : to); dirty = 1 }
#define leads (lead == _pid)
#define still (mine == epoch)

#ifdef BUG_INTENT_UNFLUSHED
#define intent_flushed true
#else
#define intent_flushed (!dirty) /* B1 */
#endif
#ifdef BUG_PUT_OF_UNUSED
#define in_use true
#else
#define in_use now.live /* B1 */
#endif
#ifdef BUG_NAME_KEPT
#define new_name (now.sent == now.kept)
#else
#define new_name (now.sent == now.kept || now.began != epoch) /* B2 */
#endif
#ifdef BUG_NOT_READ_BACK
#define verified true
#else
#define verified ((good >> name) & 1) /* B3 */
#endif
#ifdef BUG_REPEATED_PUT_COUNTS
#define single true
#else
#define single (!tried) /* B6 */
#endif
#ifdef BUG_EVICTED_UNFLUSHED
#define evict_flushed true
#else
#define evict_flushed (!dirty) /* B3 */
#endif
#ifdef BUG_LATE_PUT_FORGOTTEN
#define quiet true
#else
#define quiet (!late && !putting) /* B4 */
#endif

active [2] proctype Worker()
{
    byte mine, name;
    bit tried;
idle:
    atomic { mine = 0; name = 0; tried = 0 }
end:
    if
    :: atomic { leads && now.live && now.state == FLASH && now.sent + new_name <= NAMES ->
            mine = epoch; name = now.sent + new_name;
            tried = now.sent != now.kept && now.began == epoch }
        atomic { if :: still -> now.sent = name; now.began = epoch; set_state(FLASH) :: else fi }
        atomic { intent_flushed -> if :: still && in_use -> putting++ :: else -> goto idle fi }
        atomic { putting--;
            if
            :: there = there | (1 << name); good = good | (1 << name)
            :: there = there | (1 << name); good = good & ~(1 << name)
            :: late = late | (1 << name); goto idle
            fi }
        if :: verified :: else -> goto idle fi;
        atomic {
            if
            :: single
            :: else -> there = there & ~(1 << name); good = good & there;
                now.began = (still -> NO_EPOCH : now.began); dirty = 1; goto idle
            fi }
        atomic { if :: still -> now.kept = name; set_state(FLASH) :: else fi }
    :: atomic { leads && now.live && now.state == FLASH && now.kept -> mine = epoch }
        atomic { if :: still -> set_state(EVICTED) :: else fi }
        atomic { evict_flushed -> dropping = dropping || still }
    :: atomic { leads && now.live && now.state == EVICTED -> mine = epoch }
        cells = 1;
        atomic { if :: still -> set_state(FLASH) :: else fi }
    :: atomic { leads && now.state == DEAD && quiet -> mine = epoch; name = now.sent }
        atomic { there = there & ~((2 << name) - 1); good = good & there }
        atomic { if :: still -> set_state(GONE) :: else fi }
    fi;
    goto idle
}

/* It logs the row as it has read it. */
active proctype Keeper()
{
    byte mine, sent;
end:
    do
    :: atomic { !now.live && (now.state == FLASH || now.state == EVICTED) ->
            mine = epoch; sent = now.sent }
        atomic { !dirty -> dropping = dropping || still }
        atomic {
            if :: still -> now.sent = sent; set_state((sent -> DEAD : GONE)) :: else fi;
            mine = 0; sent = 0 }
    od
}

active proctype World()
{
end:
    do
    :: atomic { now.live -> now.live = 0; dirty = 1 }
    :: atomic { dirty -> copy(disk, now) }
    :: atomic { dropping -> dropping = 0; cells = 0 }
    :: atomic { late -> there = there | late; good = good | late; late = 0 }
    :: atomic { late -> there = there | late; good = good & ~late; late = 0 }
    :: atomic { epochs > 0 -> epochs--; epoch++; lead = 1 - lead }
    :: atomic { power > 0 -> power--; epoch++; copy(now, disk) }
    od
}

active proctype Watch()
{
end:
    if
    :: now.live && !(cells && now.state == FLASH) && !((good >> now.kept) & 1) ->
        assert(false) /* A */
    :: now.state == GONE && there -> assert(false) /* B */
    fi
}
