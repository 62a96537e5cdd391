/* Two sites that keep the same tree (src/site/site.c, which has S1 to S9; src/meta/feed.c).
 *
 * Modelled. Both sites begin with the directories A and B and the file F. Users write, remove,
 * create, rename, link and exchange, between any two steps. Marks and receipts, for parts and for
 * links. A sender reads any of its inodes, each at a moment of its own. The receiver merges them as
 * merge.c, merge_name.c and merge_tree.c do. Most functions have the names of those there.
 * Faults. An attempt dies after any step, and either site begins the next one. A site loses all
 * that it has not flushed. One clock is far ahead.
 * Left out. Values of other parts than the data. Files whose bytes are fetched, write leases,
 * volumes and the seed. A user's change between a look and its step. Groups of a site that flush at
 * different times. Reports and copies of losers are sets; they travel as other files do.
 *
 * Properties.
 *  A. Each site is a tree at all times: no cycle, no name twice, nothing that cannot be reached.
 *  B. An inode gets a name only with the data that it had then, or newer ones (S7).
 *  C. While users change one site only, the name of a file that they replace is never absent.
 *  D. Whenever users stop, further turns empty both feeds,                             (settle)
 *  E. and then the trees are equal, and nothing is parked,
 *  F. and each write is in the tree or in the conflicts, unless a user has seen it and ended it.
 *  G. Two concurrent changes get the reports that the table names. Changes of one site get none.
 *
 * OPS: how many changes users make. DOES, PLACES: their verbs, and the names that they use.
 * NEWS: how many inodes they make. POWER: losses of it. SKEW: also with a clock that is ahead.
 * WALKS: do not explore all states, but take so many random ways. Most mistakes of the rules for
 * names need four changes or more, and only walks get that far.
 * A walk that fails prints its steps. In the other runs, TELL=1 does that for `./pan -r`.
 *  right: OPS=2 DOES=DIR_VERBS PLACES=PA,PB,IN_A,IN_B NEWS=0
 *  right: OPS=2 DOES=FILE_VERBS PLACES=PF,PX SKEW=1
 *  right: OPS=3 PLACES=PF NEWS=1 POWER=1
 *  right: OPS=2 WALKS=30000
 *  right: OPS=6 WALKS=60000 POWER=1
 *  right: OPS=6 WALKS=60000 DOES=DIR_VERBS PLACES=PA,PX,IN_A,IN_B,IN_B2,IN_NEW B_AT=IN_A
 *  wrong: BUG_TOMBSTONE_EARLY PLACES=PF
 *  wrong: BUG_STAMP_BACK PLACES=PF
 *  wrong: BUG_LOSER_DROPPED PLACES=PF
 *  wrong: BUG_NAME_FIRST PLACES=PX
 *  wrong: BUG_SENT_UNSAFE PLACES=PF POWER=1
 *  wrong: BUG_BOTH_MERGE PLACES=PF,PX DOES=DIR_VERBS NEWS=0 SKEW=1 */
#ifndef OPS
#define OPS 2
#endif
#ifndef DOES
#define DOES ALL_VERBS
#endif
#ifndef PLACES
#define PLACES PA, PB, PF, PX, IN_A, IN_A2, IN_B, IN_NEW, PARKED
#endif
#ifndef NEWS
#define NEWS (OPS < 3 ? OPS : 3)
#endif
#ifndef B_AT
#define B_AT PB
#endif
#ifndef F_AT
#define F_AT PF
#endif
#ifndef POWER
#define POWER 0
#endif
#ifndef SKEW
#define SKEW 0
#endif
#ifndef WALKS
#define WALKS 0
#endif
#ifndef TELL
#define TELL 0
#endif
#ifdef BUG_BOTH_MERGE /* the receiver collects before it merges, against S2 */
#define CROSSING 1
#else
#define CROSSING 0
#endif
#define LINKS (WALKS ? 12 : OPS + 3) /* of an inode, at most */

c_decl {
\#include <stdint.h>
typedef uint8_t u8;
enum { ROOT, A, B, F, NEW, INODES = NEW + NEWS, KEPT = INODES }; /* KEPT: /.conflicts */
enum { PRESENT = 1, REPLACED = 2, REPAIR = 4 };                  /* of a link's mark */
enum { DATA, REST, PARTS }; /* REST: all parts that a write does not mark */
struct link { u8 place, mark, receipt, has : 1, flags : 3, heir : 4; };
struct inode { u8 data, stamp, mark[PARTS], receipt[PARTS]; struct link link[LINKS]; };
struct site {
    struct inode inode[INODES];
    uint64_t reports;     /* a set of hashes */
    uint16_t kept;        /* a set of writes: those in copies under /.conflicts */
    uint16_t wrote,
        over; /* only to check: writes of its users, and those that they did away with */
};
struct turn {
    struct inode offer[INODES];
    u8 offered, tried, blocked, taken, whole; /* sets of inodes */
    u8 sender, merging, hard, progress;
};
struct world {
    struct site site[2], safe[POWER ? 2 : 0];
    struct turn turn, crossing[CROSSING];
    u8 dirs, clock, ahead, made, writes, ops, power, found;
    u8 users, met,
        vacated; /* only to check: who has acted; after a merge?; has F's name been free? */
    struct change { u8 verb, ino, to, old; } change[2];
};
}
#if !WALKS
c_state "struct world w" "Global"
#endif

/* ---- trees and feeds ------------------------------------------------------------------------- */

c_code {
enum { FINE, NO_TREE, NO_DATA, ABSENT, STUCK, DIFFER, LOST, REPORTS, TOO_SMALL };
enum { TICK = 4, TICKS = 26, AHEAD = TICK * TICKS }; /* AHEAD: the clock of site 0, if it is */
enum { PARKING = 4, NAMES }; /* each inode has its own parking name, and its own names in KEPT */
\#define BIT(n) (1ull << (n))
\#define EACH(l, r) for (struct link *l = (r)->link; l < (r)->link + LINKS && l->place; l++)
\#define AT(dir, name) ((dir) * NAMES + (name) + 1)
\#define SAY(text...) (tells ? printf(text) : 0)
\#define SHOW(place) dir_of(place), name_of(place)
static int tells = TELL;
static struct world *W;

static int dir_of(int place) { return place > AT(KEPT, 0) ? KEPT : (place - 1) / NAMES; }
static int name_of(int place) { return place - AT(dir_of(place), 0); }
static int parking(int place) { return dir_of(place) == KEPT ? place : AT(dir_of(place), PARKING); }
static int is_dir(int ino) { return W->dirs >> ino & 1; }
static void fail(int found) { W->found = W->found ? W->found : found; }

static int stamp_of(const struct site *s) {
    if (W->clock == TICKS - 1) fail(STUCK); /* repairs without end */
    else W->clock++;
    return W->clock * TICK + (s == W->site ? W->ahead : 0);
}

static struct link peek(struct inode *r, int place) {
    EACH(l, r) if (l->place == place) return *l;
    return (struct link){0};
}

static struct link *link_at(struct inode *r, int place) {
    struct link *l = r->link;
    while (l < r->link + LINKS - 1 && l->place && l->place != place) l++;
    if (l->place && l->place != place) fail(TOO_SMALL);
    l->place = place;
    return l;
}

static void tidy(struct inode *r) { /* so that equal inodes have equal bytes */
    struct link all[LINKS] = {0};
    int count = 0, at;
    EACH(l, r) {
        if (!l->has && !l->mark && !l->receipt) continue;
        if (!l->mark) l->flags = 0;
        for (at = count++; at > 0 && all[at - 1].place > l->place; at--) all[at] = all[at - 1];
        all[at] = *l;
    }
    memcpy(r->link, all, sizeof all);
}

static int nlink(struct inode *r) {
    int count = 0;
    EACH(l, r) count += l->has;
    return count;
}

static int place_of(struct inode *r) {
    EACH(l, r) if (l->has) return l->place;
    return 0;
}

static int lives(struct site *s, int ino) {
    return ino == ROOT || ino == KEPT || place_of(&s->inode[ino]);
}

static int find(struct site *s, int place,
                int ino) { /* what the name means. ino: whose it may be */
    if (ino && place == parking(place)) return peek(&s->inode[ino], place).has ? ino : 0;
    for (int i = A; i < INODES; i++)
        if (peek(&s->inode[i], place).has) return i;
    return 0;
}

static int is_empty(struct site *s, int dir) {
    for (int i = A; i < INODES; i++)
        EACH(l, &s->inode[i]) if (l->has && dir_of(l->place) == dir) return 0;
    return 1;
}

static int parent(struct site *s, int dir) { return dir_of(place_of(&s->inode[dir])); }

static int below(struct site *s, int dir, int ino) { /* is dir the inode, or below it? */
    for (int depth = 0; depth < INODES && dir != ROOT && dir != KEPT; depth++, dir = parent(s, dir))
        if (dir == ino) return 1;
    return 0;
}

static int has_feed(struct inode *r) {
    int any = r->mark[DATA] | r->mark[REST] | r->receipt[DATA] | r->receipt[REST];
    EACH(l, r) any |= l->mark | l->receipt;
    return any != 0;
}

/* A change of this site: the inode gets or loses a name, with a mark. */
static void mark_link(struct site *s, int ino, int place, int flags, int stamp) {
    struct link *l = link_at(&s->inode[ino], place);
    l->has = flags & PRESENT, l->flags = flags, l->mark = stamp;
}
}

/* ---- users ----------------------------------------------------------------------------------- */

c_code {
enum { WRITE, REMOVE, CREATE, MKDIR, RENAME, LINK, EXCHANGE, VERBS };
enum { ALL_VERBS = (1 << VERBS) - 1, DIR_VERBS = 1 << REMOVE | 1 << MKDIR | 1 << RENAME };
enum { FILE_VERBS = ALL_VERBS & ~(1 << MKDIR) };
enum {
    PA = AT(ROOT, 0),
    PB,
    PF,
    PX,
    IN_A = AT(A, 0),
    IN_B = AT(B, 0),
    IN_NEW = AT(NEW, 0),
    IN_NEXT = AT(NEW + 1, 0)
};
enum { IN_A2 = IN_A + 1, IN_B2 = IN_B + 1, PARKED = AT(ROOT, PARKING) };
static const u8 places[] = {PLACES};
enum { SPOTS = sizeof places, ACTS = VERBS * SPOTS * SPOTS };

static void write_file(struct site *s, struct inode *r, int stamp) {
    s->over |= BIT(r->data);
    r->data = ++W->writes;
    s->wrote |= BIT(r->data);
#ifdef BUG_STAMP_BACK
    if (r->mark[DATA]) return;
#endif
    r->mark[DATA] = stamp;
}

static void unname(struct site *s, int ino, int place, int flags, int stamp) {
    s->over |= BIT(s->inode[ino].data);
    mark_link(s, ino, place, flags, stamp);
}

/* One system call: one transaction, one stamp. 0: POSIX forbids it, and nothing has changed. */
static int act(int me, int code) {
    struct site *s = &W->site[me];
    const int verb = code % VERBS, from = places[code / VERBS % SPOTS],
              to = places[code / VERBS / SPOTS];
    const int old = find(s, to, 0), makes = verb == CREATE || verb == MKDIR;
    const int ino = makes ? NEW + W->made : find(s, from, 0);
    if (!(BIT(verb) & (DOES)) || (verb >= RENAME) != (from != to) || !ino || ino == INODES)
        return 0;
    if ((dir_of(to) != ROOT && !is_dir(dir_of(to))) || !lives(s, dir_of(to))) return 0;
    if (((verb == WRITE || verb == LINK) && is_dir(ino)) || ((makes || verb == LINK) && old))
        return 0;
    if (verb >= RENAME && (old == ino || below(s, dir_of(to), ino))) return 0;
    if ((to == parking(to) && verb > REMOVE) || (from == parking(from) && verb == EXCHANGE))
        return 0;
    if (verb == REMOVE && !is_empty(s, ino)) return 0;
    if (verb == RENAME && old && (is_dir(old) != is_dir(ino) || !is_empty(s, old))) return 0;
    if (verb == EXCHANGE && (!old || from > to || below(s, dir_of(from), old))) return 0;
    const int stamp = stamp_of(s);
    SAY("user %d at %d: %s inode %d, %d/%d to %d/%d\n", me, stamp,
        (const char *[]){"write", "remove", "create", "mkdir", "rename", "link", "exchange"}[verb],
        ino, SHOW(from), SHOW(to));
    if (makes) {
        W->made++, W->dirs |= (verb == MKDIR) << ino;
        s->inode[ino].mark[DATA] = s->inode[ino].mark[REST] = stamp;
    }
    if (verb == WRITE || verb == CREATE) write_file(s, &s->inode[ino], stamp);
    if (verb == REMOVE) unname(s, ino, from, 0, stamp);
    if (verb == RENAME && old) unname(s, old, to, REPLACED, stamp);
    if (verb == RENAME || verb == EXCHANGE)
        mark_link(s, ino, from, verb == EXCHANGE ? REPLACED : 0, stamp);
    if (verb == EXCHANGE)
        mark_link(s, old, to, REPLACED, stamp), mark_link(s, old, from, PRESENT, stamp);
    if (verb >= CREATE) mark_link(s, ino, to, PRESENT, stamp);
    if (verb == REMOVE || verb == RENAME) W->vacated |= from == F_AT;
    if (verb == EXCHANGE)
        W->vacated |= (from == F_AT || to == F_AT) && (is_dir(ino) || is_dir(old));
    s->inode[ino].stamp = stamp;
    if (OPS == 2) W->change[me] = (struct change){verb, ino, to, verb >= RENAME ? old : 0};
    return 1;
}
}

/* ---- one transaction of the applier (meta/op_feed_step.c) ------------------------------------ */

c_code {
enum { NEXT, AGAIN, BLOCKED, WAITS, OVER }; /* enum merge_result */
enum { E_CHANGED = -9, E_NOENT, E_EXIST, E_INVAL, E_NOTEMPTY };
enum { K_WRITE, K_CREATE, K_RENAME, K_UNLINK, K_REPLACE, K_CYCLE }; /* enum site_conflict */
enum { NO_RECEIPT = -1 };
struct step {
    int ino, from, to, own, makes, fills, stamp, occupant, its_mark, claims, drops, count;
    struct link receives[LINKS];
};
static struct site *S; /* the receiver */
static struct turn *T;
static int needed; /* offers, in this turn */

static void fill(struct site *s, struct inode *r, int stamp) {
    if (!stamp && !r->stamp) r->stamp = stamp_of(s);
    for (int part = 0; part < PARTS && nlink(r); part++)
        if (!r->mark[part]) r->mark[part] = stamp ? stamp : r->stamp;
}

static int check_step(const struct step *t) {
    struct inode *r = &S->inode[t->ino];
    if (t->from && !peek(r, t->from).has) return E_CHANGED;
    if (!t->to) return t->from && !is_empty(S, t->ino) ? E_NOTEMPTY : 0;
    if (!lives(S, dir_of(t->to))) return E_NOENT;
    if (find(S, t->to, t->ino) != t->occupant) return E_EXIST;
    if (is_dir(t->ino) && nlink(r) && !t->from) return E_CHANGED;
    if (t->from && below(S, dir_of(t->to), t->ino)) return E_INVAL;
    return t->occupant && !is_empty(S, t->occupant) ? E_NOTEMPTY : 0;
}

static int run_step(const struct step *t) {
    struct inode *r = &S->inode[t->ino], *o = &T->offer[t->ino];
    const int refused = check_step(t);
    if (refused) return refused;
    const int now = t->own || (t->occupant && !t->its_mark) ? stamp_of(S) : 0;
    SAY("  inode %d:%s", t->ino, t->makes ? " is made" : t->claims ? " is claimed" : "");
    if (t->from) SAY(" loses %d/%d", SHOW(t->from));
    if (t->to) SAY(" gets %d/%d", SHOW(t->to));
    if (t->occupant) SAY(" from inode %d", t->occupant);
    SAY("%s%s, %d receipts\n", t->own ? ", as a repair" : "", t->fills ? ", whole" : "", t->count);
    for (int i = 0; i < t->count; i++)
        link_at(r, t->receives[i].place)->receipt = t->receives[i].mark;
    EACH(l, r) if (t->drops && (l->place == t->from || l->place == t->to)) l->mark = 0;
    if (t->claims) mark_link(S, t->ino, t->claims, PRESENT | REPAIR, t->stamp);
    if (t->makes) r->data = o->data, memcpy(r->receipt, o->mark, PARTS);
#ifdef BUG_NAME_FIRST
    if (t->makes) r->data = r->receipt[DATA] = 0;
#endif
    if (t->occupant) {
        struct link *l = link_at(&S->inode[t->occupant], t->to);
        l->has = S->inode[t->occupant].stamp = 0;
        if (!t->its_mark) mark_link(S, t->occupant, t->to, REPLACED | REPAIR, now);
        if (t->its_mark > 0) l->receipt = t->its_mark;
    }
    if (t->to) link_at(r, t->to)->has = 1, r->stamp = 0;
    if (t->from) link_at(r, t->from)->has = r->stamp = 0;
    if (t->own && t->to) mark_link(S, t->ino, t->to, PRESENT | REPAIR, t->stamp ? t->stamp : now);
    if (t->own && t->from) mark_link(S, t->ino, t->from, REPAIR, now);
    if (t->fills) fill(S, r, t->stamp);
    if (t->to && !t->own && t->to != parking(t->to) && r->data != o->data && !r->mark[DATA])
        fail(NO_DATA);
    T->progress = 1;
    return AGAIN;
}

static void receive(struct step *t, const struct link *l) { t->receives[t->count++] = *l; }
static int as_changed(int result) { return result < 0 ? E_CHANGED : result; }

/* Returns where the loser is kept. */
static int report(int kind, int ino, int stamp) {
    SAY("  report: inode %d, stamp %d, kind %d\n", ino, stamp, kind);
    S->reports |= BIT((stamp + 17 * ino + 29 * kind) % 61);
    return AT(KEPT, stamp);
}

static int is_new(const struct link *l, struct inode *other) {
    return l->mark && l->mark != peek(other, l->place).receipt;
}

static struct link *new_name(struct inode *r, struct inode *other) {
    EACH(l, r) if ((l->flags & PRESENT) && is_new(l, other)) return l;
    return NULL;
}

static int new_part(int ino, int part) {
    return T->offer[ino].mark[part] && T->offer[ino].mark[part] != S->inode[ino].receipt[part];
}

static int names_stamp(struct inode *r) {
    int stamp = 0;
    EACH(l, r) stamp = l->mark > stamp ? l->mark : stamp;
    return stamp;
}

static int has_marks(struct inode *r) { return names_stamp(r) || r->mark[DATA] || r->mark[REST]; }

static int is_later(int ours, int theirs) { return ours != theirs ? ours > theirs : S == W->site; }

static int need(int ino, int by) { /* is its offer in this turn? */
    if (ino == ROOT || ino == KEPT) return 1;
    needed |= BIT(ino) | BIT(by);
    return T->offered >> ino & 1;
}

\#define OURS(ino) (&S->inode[ino])
\#define THEIRS(ino) (&T->offer[ino])
\#define OWN_NAME(ino) new_name(OURS(ino), THEIRS(ino))
\#define NEW_NAME(ino) new_name(THEIRS(ino), OURS(ino))

static int both_moved(int ino) {
    const struct link *own = OWN_NAME(ino), *add = NEW_NAME(ino);
    return nlink(OURS(ino)) == 1 && nlink(THEIRS(ino)) == 1 && own && add &&
           own->place != add->place;
}

static int loses_move(int ino) {
    return both_moved(ino) && !is_later(OWN_NAME(ino)->mark, NEW_NAME(ino)->mark);
}
}

/* ---- the names of several inodes (site/merge_tree.c) ----------------------------------------- */

c_code {
static int evict(int ino, int at, int kind, int stamp) {
    const int kept = report(kind, ino, stamp);
    return as_changed(run_step(
        &(struct step){.ino = ino, .from = at, .to = find(S, kept, ino) ? 0 : kept, .own = 1}));
}

static int move_entries(int from, int to) { /* one of them */
    for (int i = A; i < INODES; i++) {
        EACH(l, OURS(i)) {
            if (!l->has || dir_of(l->place) != from) continue;
            if (l->place == parking(l->place) && (!need(i, from) || has_marks(THEIRS(i)))) continue;
            const struct step t = {.ino = i,
                                   .from = l->place,
                                   .to = AT(to, name_of(l->place)),
                                   .own = 1,
                                   .stamp = l->mark ? l->mark + 1 : 0};
            const int result = run_step(&t);
            if (result != E_EXIST && result != E_INVAL) return as_changed(result);
            return evict(i, t.from, K_CREATE, t.stamp ? t.stamp : stamp_of(S));
        }
    }
    return is_empty(S, from) ? AGAIN : BLOCKED;
}

static struct link *find_own(int dir) {
    for (int i = A; i < INODES; i++)
        EACH(l, OURS(i))
            if (l->has && dir_of(l->place) == dir && need(i, dir) && (l->flags & PRESENT) &&
                is_new(l, THEIRS(i)) && !loses_move(i))
                return l;
    return NULL;
}

static int keep(struct step *t, const struct link *gone, int at, int stamp, int reports) {
    const int heir = at != gone->place ? find(S, gone->place, t->ino) : 0;
    if (!heir && reports) report(K_UNLINK, t->ino, gone->mark);
    t->fills = 1, t->stamp = (stamp > gone->receipt ? stamp : gone->receipt) + 1;
    receive(t, gone);
    if (heir && is_dir(t->ino) && is_dir(heir)) return move_entries(t->ino, heir);
    if (at == gone->place) t->claims = at;
    else t->from = at, t->to = heir ? report(K_REPLACE, t->ino, stamp) : gone->place, t->own = 1;
    return as_changed(run_step(t));
}

static const struct link *
origin(int ino) { /* the first name that it has lost in another directory */
    const struct link *first = NULL;
    EACH(l, OURS(ino))
        if (l->mark && dir_of(l->place) != parent(S, ino) &&
            l->place != AT(dir_of(l->place), PARKING) && (!first || l->mark < first->mark))
            first = l;
    return first;
}

static int undo_move(int ino) {
    const struct link *own = OWN_NAME(ino), *first = own->flags & REPAIR ? NULL : origin(ino);
    report(K_CYCLE, ino, own->mark);
    if (first && run_step(&(struct step){
                     .ino = ino, .from = own->place, .to = first->place, .own = 1}) == AGAIN)
        return AGAIN;
    return evict(ino, own->place, K_CYCLE, own->mark);
}

static int cycle(int ino, const struct link *add) {
    int latest = 0, stamp = 0, blocked = 0;
    for (int dir = dir_of(add->place); dir != ino; dir = parent(S, dir)) {
        const int offered = need(dir, ino);
        const struct link *own = offered ? OWN_NAME(dir) : NULL;
        blocked |= !offered || (own ? loses_move(dir) : NEW_NAME(dir) != NULL);
        if (own && own->mark > stamp) stamp = own->mark, latest = dir;
    }
    return blocked ? BLOCKED : stamp && is_later(stamp, add->mark) ? undo_move(latest) : WAITS;
}

static int replace(struct step *t, const struct link *add, int old, int mark) {
    t->occupant = old, t->its_mark = mark;
    const int result = run_step(t);
    return result == E_INVAL ? cycle(t->ino, add) : as_changed(result);
}

static int move_aside(int old, int from, int to, int own) {
    return as_changed(
        run_step(&(struct step){.ino = old, .from = is_dir(old) ? from : 0, .to = to, .own = own}));
}

static int unite(struct step *t, const struct link *add, int old) {
    if (!lives(S, t->ino))
        return t->to = parking(add->place), t->count = t->drops = 0, as_changed(run_step(t));
    return is_empty(S, old) ? replace(t, add, old, 0) : move_entries(old, t->ino);
}

static int contest(struct step *t, const struct link *add, int old, int stamp) {
    if (loses_move(old)) {
        if (!T->hard || !(T->blocked >> old & 1)) return BLOCKED;
    } else if (is_later(stamp, add->mark)) {
        return WAITS;
    }
    if (!T->hard) return BLOCKED;
    const int is_fresh = !lives(S, t->ino) || t->from == parking(add->place);
    if (is_fresh && is_dir(old) && is_dir(t->ino) && !NEW_NAME(old)) return unite(t, add, old);
    const int kept = report(K_CREATE, old, stamp);
    if (!find(S, kept, old)) return move_aside(old, add->place, kept, 1);
    t->occupant = old;
    const int result = run_step(t);
    return result == E_INVAL ? evict(old, add->place, K_CREATE, stamp) : as_changed(result);
}

static int must_stay(int old) {
    const int written = is_dir(old) ? 0 : OURS(old)->mark[DATA];
    if (nlink(OURS(old)) > 1) return 0;
    return NEW_NAME(old) || (written && written != THEIRS(old)->receipt[DATA]) || !is_empty(S, old);
}

static int succeed(struct step *t, const struct link *add, int old, int mark) {
    if (must_stay(old))
        return T->hard ? move_aside(old, add->place, parking(add->place), 0) : BLOCKED;
    return replace(t, add, old, find(S, parking(add->place), old) ? NO_RECEIPT : mark);
}

static int occupied(struct step *t, const struct link *add) {
    const int old = find(S, add->place, t->ino);
    if (old == t->ino) return run_step(&(struct step){.ino = old, .count = 1, .receives = {*add}});
    if (!need(old, t->ino)) return BLOCKED;
    const struct link own = peek(OURS(old), add->place), theirs = peek(THEIRS(old), add->place);
    if (theirs.flags & PRESENT) return WAITS;
    if ((own.flags & PRESENT) && is_new(&own, THEIRS(old))) return contest(t, add, old, own.mark);
    return is_new(&theirs, OURS(old)) ? succeed(t, add, old, theirs.mark) : WAITS;
}
}

/* ---- the names of one inode (site/merge_name.c) ---------------------------------------------- */

c_code {
struct going { const struct link *link; int at, is_last, blocked; };

static int place(struct step *t, const struct link *add) {
    t->to = add->place, t->drops = 1;
    receive(t, add);
    const int result = run_step(t);
    if (result == E_EXIST) return occupied(t, add);
    if (result == E_INVAL) return T->hard ? cycle(t->ino, add) : BLOCKED;
    return result == E_NOENT ? need(dir_of(add->place), t->ino), BLOCKED : result;
}

static int awaits_heir(int ino, const struct link *l) {
    if (!l->heir || l->heir == ino || OWN_NAME(ino)) return 0;
    if (!need(l->heir, ino)) return 1;
    EACH(own, OURS(l->heir)) if (is_new(own, THEIRS(l->heir))) return 0;
    return 1;
}

static struct going find_going(int ino, int moves) {
    int blocked = 0;
    EACH(l, THEIRS(ino)) {
        if ((l->flags & PRESENT) || !is_new(l, OURS(ino))) continue;
        const int named = peek(OURS(ino), l->place).has && !peek(OURS(ino), l->place).mark;
        const int parked = l->place != parking(l->place) && peek(OURS(ino), parking(l->place)).has;
        if (!named && !parked) continue;
        if ((!parked || (named && !moves)) && !(moves && is_dir(ino)) && awaits_heir(ino, l))
            blocked = 1;
        else
            return (struct going){l, parked ? parking(l->place) : l->place, !parked || !named,
                                  blocked};
    }
    return (struct going){.blocked = blocked};
}

static int receive_parts(int ino) { /* of what is gone there */
    int any = 0;
    for (int part = 0; part < PARTS && !nlink(THEIRS(ino)); part++)
        if (new_part(ino, part)) OURS(ino)->receipt[part] = THEIRS(ino)->mark[part], any = 1;
    return any;
}

static void take_going(struct step *t, const struct going *going) {
    t->from = going->at;
    if (going->is_last) receive(t, going->link);
}

static int remove_name(struct step *t, const struct going *going) {
    struct inode *r = OURS(t->ino);
    if (nlink(r) == 1 && !is_dir(t->ino) && r->mark[DATA])
        return keep(t, going->link, going->at, r->mark[DATA], 1);
    if (!is_empty(S, t->ino)) {
        const struct link *own = T->hard ? find_own(t->ino) : NULL;
        return own ? keep(t, going->link, going->at, own->mark, !(own->flags & REPAIR)) : BLOCKED;
    }
    if (nlink(r) == 1) receive_parts(t->ino);
    take_going(t, going);
    return run_step(t);
}

static const struct link *find_add(int ino, int after) {
    EACH(l, THEIRS(ino))
        if (l->place > after && (l->flags & PRESENT) && is_new(l, OURS(ino)) &&
            !(peek(OURS(ino), l->place).flags & PRESENT))
            return l;
    return NULL;
}

static int add_name(struct step *t, const struct link *add, const struct going *going) {
    if (going->link) take_going(t, going);
    else if (find(S, add->place, t->ino) == t->ino) return receive(t, add), run_step(t);
    else if (find(S, parking(add->place), t->ino)) t->from = parking(add->place);
    else if (is_dir(t->ino)) return WAITS;
    return place(t, add);
}

static int receive_links(struct step *t, int contested) {
    EACH(l, THEIRS(t->ino))
        if (is_new(l, OURS(t->ino)) &&
            (!contested || (peek(OURS(t->ino), l->place).flags & ~l->flags & PRESENT)))
            receive(t, l);
    return (!contested && receive_parts(t->ino)) || t->count ? run_step(t) : NEXT;
}

static int merge_names(int ino) {
    const struct link *own = OWN_NAME(ino), *add = find_add(ino, 0);
    struct step t = {.ino = ino};
    if (!lives(S, ino)) return receive_links(&t, 0);
    if (both_moved(ino)) {
        if (!loses_move(ino)) return WAITS;
        report(K_RENAME, ino, own->mark);
        return t.from = own->place, place(&t, NEW_NAME(ino));
    }
    if (!nlink(THEIRS(ino)) && own) { /* outlive */
        t.fills = 1, t.stamp = own->mark;
        if (!(own->flags & REPAIR) && names_stamp(THEIRS(ino)))
            report(K_UNLINK, ino, names_stamp(THEIRS(ino)));
    }
    const int result = receive_links(&t, 1);
    if (result != NEXT) return result;
    const struct going going = find_going(ino, add != NULL);
    for (int blocked = 0; add;) { /* a name that cannot come yet does not hold up the others */
        const int added = add_name(&(struct step){.ino = ino}, add, &going);
        if (added != BLOCKED && added != WAITS) return added;
        blocked |= added == BLOCKED;
        if (!(add = find_add(ino, add->place))) return blocked ? BLOCKED : WAITS;
    }
    if (going.link) return remove_name(&t, &going);
    return going.blocked ? BLOCKED : receive_links(&t, 0);
}
}

/* ---- one look at one offer (site/merge.c) ---------------------------------------------------- */

c_code {
static int drop_seen(int ino) {
    struct inode *r = OURS(ino), *o = THEIRS(ino);
    int any = 0;
    for (int part = 0; part < PARTS; part++)
        if (r->mark[part] && r->mark[part] == o->receipt[part]) r->mark[part] = 0, any = 1;
    EACH(l, r) if (l->mark && !is_new(l, o)) l->mark = 0, any = 1;
    T->taken |= BIT(ino), T->progress |= any;
    return any;
}

static int merge_parts(int ino) {
    struct inode *r = OURS(ino), *o = THEIRS(ino);
    int takes = new_part(ino, DATA);
    if (takes && r->data != o->data) {
        if (r->mark[DATA] && is_later(r->mark[DATA], o->mark[DATA])) {
            takes = 0;
        } else if (names_stamp(r) && !OWN_NAME(ino) && !NEW_NAME(ino)) {
            return WAITS; /* must_tell_first */
        } else if (r->mark[DATA]) {
            report(K_WRITE, ino, r->mark[DATA]);
#ifndef BUG_LOSER_DROPPED
            S->kept |= BIT(r->data);
#endif
            r->mark[DATA] = 0;
            return run_step(&(struct step){.ino = ino});
        }
    }
    if (!takes && !new_part(ino, REST)) return NEXT;
    if (takes)
        r->stamp = r->data == o->data ? r->stamp : 0, r->data = o->data,
        r->receipt[DATA] = o->mark[DATA];
    if (new_part(ino, REST)) r->receipt[REST] = o->mark[REST];
    SAY("  inode %d: parts\n", ino);
    return T->progress = AGAIN;
}

static int merge_missing(int ino) {
    struct inode *r = OURS(ino), *o = THEIRS(ino);
    if (!NEW_NAME(ino) || names_stamp(r)) return WAITS;
    if (!o->mark[DATA] || !o->mark[REST]) return T->whole |= BIT(ino), WAITS;
    if (r->mark[DATA] || r->mark[REST]) return memset(r->mark, 0, PARTS), T->progress = AGAIN;
    return place(&(struct step){.ino = ino, .makes = 1}, NEW_NAME(ino));
}

static int unpark(int ino) { /* a second name that no link stands for any more */
    EACH(l, THEIRS(ino)) {
        const struct link parked = peek(OURS(ino), parking(l->place));
        int stays = nlink(OURS(ino)) < 2 || !parked.has || parked.mark || dir_of(l->place) == KEPT;
        EACH(gone, THEIRS(ino))
            stays |= parking(gone->place) == parked.place && !(gone->flags & PRESENT) &&
                     is_new(gone, OURS(ino)) && !peek(OURS(ino), gone->place).mark;
        if (!stays) return run_step(&(struct step){.ino = ino, .from = parked.place});
    }
    return NEXT;
}

static int merge_once(int ino) {
    int news = new_part(ino, DATA) || new_part(ino, REST), result = NEXT;
    if (unpark(ino) || drop_seen(ino)) return AGAIN;
    EACH(l, THEIRS(ino)) news |= is_new(l, OURS(ino));
    if (!news) return OVER;
    if (nlink(THEIRS(ino))) result = lives(S, ino) ? merge_parts(ino) : merge_missing(ino);
    if (result == NEXT) result = merge_names(ino);
    return result <= NEXT ? WAITS : result;
}
}

/* ---- turns (site/collect.c, site/line.c) ----------------------------------------------------- */

c_code {
static void flush(int me) { if (POWER) W->safe[me] = W->site[me]; }

static void collect(struct turn *turn, int me, int ino) {
    struct site *s = &W->site[me];
    struct inode *o = &turn->offer[ino];
    SAY("site %d offers inode %d\n", me, ino);
    *o = s->inode[ino], o->stamp = 0;
    EACH(l, o) l->heir = l->flags & REPLACED ? find(s, l->place, ino) : 0;
    turn->sender = me, turn->offered |= BIT(ino), turn->blocked |= BIT(ino);
#ifdef BUG_TOMBSTONE_EARLY
    EACH(l, &s->inode[ino]) if (!nlink(o)) l->mark = 0;
#endif
#ifndef BUG_SENT_UNSAFE
    flush(me);
#endif
}

static int is_due(int ino) { return (W->turn.blocked & ~W->turn.tried) >> ino & 1; }

/* One look at one offer, in the passes of merge.c. */
static void look(int ino) {
    T = &W->turn, S = &W->site[!T->sender];
    if (!T->merging) SAY("site %d merges\n", !T->sender);
    for (int i = A; CROSSING && !T->merging && i < INODES; i++)
        if (has_feed(OURS(i))) collect(W->crossing, !T->sender, i);
    const int result = merge_once(ino);
    for (int i = A; i < INODES; i++) tidy(OURS(i));
    T->merging = 1;
    W->met |= W->users != 3;
    if (result == AGAIN) return;
    if (result == BLOCKED) T->tried |= BIT(ino);
    else T->blocked &= ~BIT(ino);
    if (T->blocked & ~T->tried) return;
    if (T->hard && !T->progress) return; /* the last pass is over */
    T->hard = T->blocked && !T->progress, T->tried = T->progress = 0;
}

static void end_turn(void) {
    memset(&W->turn, 0, sizeof W->turn), memset(W->crossing, 0, sizeof W->crossing);
}

static void verdict(void) {
    struct site *s = &W->site[W->turn.sender];
    SAY("site %d gets the verdict\n", W->turn.sender);
    flush(!W->turn.sender); /* S4 */
    for (int i = A; i < INODES; i++) {
        struct inode *o = &W->turn.offer[i], *r = &s->inode[i];
        if (!(W->turn.taken >> i & 1)) continue;
        for (int part = 0; part < PARTS; part++)
            if (r->receipt[part] == o->receipt[part]) r->receipt[part] = 0;
        EACH(l, r) if (l->receipt == peek(o, l->place).receipt) l->receipt = 0;
        if (W->turn.whole >> i & 1) SAY("  inode %d is to be whole\n", i), fill(s, r, 0);
        tidy(r);
    }
    const struct turn next = CROSSING ? W->crossing[0] : (struct turn){0};
    end_turn();
    W->turn = next;
}

static void start(int ahead) {
    const int first[] = {[A] = PA, [B] = B_AT, [F] = F_AT};
    memset(W, 0, sizeof *W);
    for (int i = A; i <= F; i++) link_at(&W->site[0].inode[i], first[i])->has = 1;
    W->site[0].inode[F].data = W->writes = 1, W->site[0].wrote = BIT(1);
    W->site[1] = W->site[0];
    W->dirs = BIT(A) | BIT(B), W->ahead = ahead, W->ops = OPS, W->power = POWER;
    flush(0), flush(1);
}
}

/* ---- properties ------------------------------------------------------------------------------ */

c_code {
enum { TURNS_MAX = 60, LOOKS_MAX = 500 };

static void check_tree(struct site *s) {
    for (int i = A; i < INODES; i++) {
        if (is_dir(i) && nlink(&s->inode[i]) > 1) fail(NO_TREE);
        EACH(l, &s->inode[i]) {
            const int dir = dir_of(l->place);
            if (l->has && (!lives(s, dir) || below(s, dir, i) || find(s, l->place, i) != i))
                fail(NO_TREE);
        }
    }
    if (W->users != 3 && !W->vacated && !find(s, F_AT, 0)) fail(ABSENT);
}

/* How many reports do two concurrent changes get (docs/sites.md)? -1: the table does not say. */
static int reports_of(struct change x, struct change y) {
    if (x.verb > y.verb) return reports_of(y, x);
    if (y.verb > RENAME || x.old || y.old) return -1;
    if (x.ino == y.ino && y.verb == RENAME)
        return x.verb == REMOVE || (x.verb == RENAME && x.to != y.to);
    if (x.ino == y.ino) return x.verb == WRITE;
    if (x.verb < CREATE) return x.verb == REMOVE && y.verb >= CREATE && dir_of(y.to) == x.ino;
    if (x.to == y.to)
        return !is_dir(x.ino) || !is_dir(y.ino) || x.verb == RENAME ? 1 : y.verb == MKDIR ? 0 : -1;
    return dir_of(x.to) == y.ino && dir_of(y.to) == x.ino;
}

/* Users stop, and the sites take turns with their whole feeds and what is wanted. */
static void settle(void) {
    for (int turn = 0, wanted[2] = {0}; !W->found; turn++) {
        const int me = turn & 1;
        int any = 0;
        for (int i = A; i < INODES; i++)
            any |= has_feed(&W->site[0].inode[i]) | has_feed(&W->site[1].inode[i]);
        if (!any) return;
        if (turn == TURNS_MAX) fail(STUCK);
        for (int i = A; i < INODES; i++)
            if (has_feed(&W->site[me].inode[i]) || (wanted[me] >> i & 1)) collect(&W->turn, me, i);
        needed = 0;
        for (int i = 0, looks = 0; !W->found && (W->turn.blocked & ~W->turn.tried);
             i = (i + 1) % INODES)
            while (!W->found && is_due(i))
                look(i), check_tree(S), fail(++looks == LOOKS_MAX ? STUCK : FINE);
        wanted[me] = needed & ~W->turn.offered ? needed | W->turn.blocked : 0;
        memset(W->crossing, 0, sizeof W->crossing);
        verdict();
    }
}

static void check_end(void) {
    struct site *s = W->site;
    int there = s[0].kept | s[1].kept | s[0].over | s[1].over;
    const int reports = __builtin_popcountll(s[0].reports | s[1].reports);
    for (int i = A; i < INODES; i++) {
        struct inode *r = &s[0].inode[i], *q = &s[1].inode[i];
        if (memcmp(r->link, q->link, sizeof r->link) || (nlink(r) && r->data != q->data))
            fail(DIFFER);
        EACH(l, r)
            if (l->place == AT(dir_of(l->place), PARKING) && dir_of(l->place) != KEPT) fail(DIFFER);
        there |= nlink(r) ? BIT(r->data) : 0;
    }
    if ((s[0].wrote | s[1].wrote) & ~there) fail(LOST);
    const int due = W->users != 3         ? 0
                    : OPS == 2 && !W->met ? reports_of(W->change[0], W->change[1])
                                          : -1;
    if (due >= 0 && reports != due) fail(REPORTS);
}

static void judge(void) {
    struct world *real = W, copy;
    for (int i = A; i < INODES; i++) tidy(&W->site[0].inode[i]), tidy(&W->site[1].inode[i]);
    check_tree(W->site), check_tree(W->site + 1);
    if (W->turn.offered || W->found) return;
    const int told = tells;
    copy = *real, W = &copy, tells = 0;
    settle(), check_end();
    if (copy.found && told == 1)
        copy = *real, tells = 1, SAY("users stop\n"), settle(), check_end();
    real->found = copy.found, W = real, tells = told;
}
}

/* ---- all that can happen --------------------------------------------------------------------- */

c_code {
enum {
    COLLECT = 2 * ACTS,
    LOOK = COLLECT + 2 * INODES,
    VERDICT = LOOK + INODES,
    DIE,
    DARK,
    MOVES = DARK + 2
};

/* Make one move. 0: it is not possible, and nothing has changed. */
static int move(int code) {
    struct turn *turn = &W->turn;
    if (code < COLLECT) {
        if (!W->ops || !act(code & 1, code / 2)) return 0;
        W->ops--, W->users |= BIT(code & 1);
    } else if (code < LOOK) {
        const int me = (code - COLLECT) & 1, ino = (code - COLLECT) / 2;
        if (turn->merging || (turn->offered >> ino & 1) || (turn->offered && me != turn->sender))
            return 0;
        if (!has_feed(&W->site[me].inode[ino]) &&
            !(turn->offered && has_feed(&W->site[!me].inode[ino])))
            return 0;
        collect(turn, me, ino);
    } else if (code < VERDICT) {
        if (!is_due(code - LOOK)) return 0;
        look(code - LOOK);
    } else if (code < DARK) {
        if (!turn->merging) return 0;
        if (code == VERDICT) verdict();
        else SAY("the attempt dies\n"), end_turn();
    } else {
        if (!W->power) return 0;
        SAY("site %d loses power\n", code - DARK);
        W->power--, W->met = 1, W->site[code - DARK] = W->safe[code - DARK];
        end_turn();
    }
    return 1;
}

/* The next move from `code` on that is possible, or -1. */
static int next_move(const struct world *w, int code) {
    struct world copy = *w;
    const int told = tells;
    for (W = &copy, tells = 0; code < MOVES && !move(code);) code++;
    tells = told;
    return code < MOVES ? code : -1;
}

static int draw(uint64_t *seed, int count) {
    *seed = *seed * 6364136223846793005u + 1442695040888963407u;
    return (*seed >> 33) % count;
}

static int draw_change(uint64_t *seed, int sites) { /* each verb has its chance, and renames more */
    for (int tries = 0, verb = 0; tries < 300; tries++) {
        if (tries % 30 == 0) verb = draw(seed, VERBS + 2), verb = verb < VERBS ? verb : RENAME;
        const int code = draw(seed, SPOTS * SPOTS) * VERBS + verb;
        if (move(2 * code + draw(seed, sites))) return 1;
    }
    return 0;
}

static int walk(uint64_t seed) {
    start(draw(&seed, 4) ? 0 : AHEAD);
    const int haste = 1 + draw(&seed, 5), sites = draw(&seed, 6) ? 2 : 1;
    for (int moves = 0; moves < 150 && !W->found && (W->ops || draw(&seed, 12)); moves++) {
        int moved = W->ops && draw(&seed, 8) < haste && draw_change(&seed, sites);
        for (int tries = 0; tries < 30 && !moved; tries++) {
            const int code = COLLECT + draw(&seed, MOVES - COLLECT);
            moved = (code < VERDICT || !(W->turn.blocked & ~W->turn.tried) || !draw(&seed, 4)) &&
                    move(code);
        }
        if (moved) judge();
    }
    if (!W->found) end_turn(), judge();
    return W->found;
}

static int take_walks(void) { /* tells the first one that fails */
    static struct world world;
    W = &world, tells = 0;
    for (uint64_t seed = 1; seed <= WALKS; seed++)
        if (walk(seed << 20)) return tells = 1, walk(seed << 20);
    return FINE;
}
}

short code; /* -1: no move is left */
byte found;

inline check() {
    assert(found != 1); /* A */
    assert(found != 2); /* B */
    assert(found != 3); /* C */
    assert(found != 4); /* D */
    assert(found != 5); /* E */
    assert(found != 6); /* F */
    assert(found != 7); /* G */
    assert(found != 8)  /* LINKS is too small */
}

active proctype sites() {
#if WALKS
    c_code { now.found = take_walks(); };
    check()
#else
    if
    :: c_code { W = &now.w; start(0); }
    :: SKEW -> c_code { W = &now.w; start(AHEAD); }
    fi;
    do
    :: atomic {
        c_code { now.code = next_move(&now.w, 0); };
        do
        :: code >= 0 -> c_code { now.code = next_move(&now.w, now.code + 1); }
        :: code >= 0 -> break
        :: else -> c_code { memset(&now.w, 0, sizeof now.w); }; goto end
        od;
        c_code { W = &now.w; move(now.code); judge(); now.found = W->found; now.code = 0; };
        check()
       }
    od;
end:
    skip
#endif
}
