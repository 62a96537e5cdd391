/* Backups: cuts, roots, and the blobs that they need (src/backup/backup.c, which has K1 to K6).
 *
 * Modelled. Two groups. A change of the second one depends on a change of the first one. One old
 * file, which is rewritten from its blob into another one. The coordinator makes rounds.
 * Faults. The scan of a group takes long. The newest root is destroyed. The cluster is lost at any
 * moment.
 * Left out. Clocks: one counter gives all stamps. Chains (K5), and a second coordinator.
 *
 * Properties, for the newest root and for the one before.
 *  A. It does not have the second change without the first one.
 *  B. The bucket has the blob that it names for the old file.
 *
 *  right: ROUNDS=4
 *  wrong: BUG_CUT_RAGGED
 *  wrong: BUG_SCAN_LATE
 *  wrong: BUG_REWRITE_UNSEEN
 *  wrong: BUG_FLOOR_EARLY */
#ifndef ROUNDS
#define ROUNDS 3
#endif
#define NEVER 255
#define STAMP(x) atomic { clock++; x = clock }

byte clock;
byte changed[2] = NEVER; /* stamps: of each group's change, */
byte scanned = NEVER;    /* of the end of the first group's scan, */
byte moved = NEVER;      /* of the rewrite, */
byte saved = NEVER;      /* and of its upload */
byte floor;
bool old_blob = true;

typedef root { byte cut; bool has[2]; bool names_new; bool new_kept }
root roots[2];

active proctype user() { STAMP(changed[0]); STAMP(changed[1]) }
active proctype scan() { STAMP(scanned) }
active proctype packer() { STAMP(moved); STAMP(saved) }
active proctype deleter() { end: atomic { moved < floor -> old_blob = false } }

#ifdef BUG_CUT_RAGGED
#define UP_TO clock
#else
#define UP_TO cut
#endif

active proctype coordinator()
{
    byte round, cut, slot;
    bool first, second, counts;
    for (round : 1 .. ROUNDS) {
        STAMP(cut);
        atomic { /* the first target answers */
            first = changed[0] <= UP_TO && scanned <= cut;
            counts = true;
#ifndef BUG_SCAN_LATE
            counts = scanned <= cut; /* K2 */
#endif
        }
        atomic { /* the second one */
            second = changed[1] <= UP_TO;
#ifndef BUG_REWRITE_UNSEEN
            counts = counts && (moved == NEVER || saved <= cut); /* K4 */
#endif
        }
        if
        :: counts ->
            atomic {
                roots[slot].cut = cut;
                roots[slot].has[0] = first;
                roots[slot].has[1] = second;
                roots[slot].names_new = moved <= cut;
                roots[slot].new_kept = saved <= cut;
                slot = 1 - slot
            }
#ifdef BUG_FLOOR_EARLY
            floor = cut
#else
            floor = roots[slot].cut /* K3 */
#endif
        :: else
        fi
    }
}

active [2] proctype restore()
{
#define R roots[_pid % 2]
    atomic {
        assert(!R.has[1] || R.has[0]);                              /* A */
        assert(R.cut == 0 || (R.names_new -> R.new_kept : old_blob)) /* B */
    }
}
