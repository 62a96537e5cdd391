/* SPDX-License-Identifier: MIT */
/* The names of one inode.
 *
 * Each name is merged by itself: the inode gets those that it has got there, and loses those that
 * it has lost there. One that comes and one that goes are a rename, in one step. Then:
 *
 * N1. An inode that has one name on both sites, and that both have moved, is where the later move
 *     has put it.
 * N2. If one site has a name that the other one has taken away, it stays.
 * N3. The last name stays if the other site has not seen a write here, or an entry of the
 *     directory. The site that has the inode decides that. The other one waits.
 * N4. A name that was replaced there is replaced here, by the step of its heir. So it is never
 *     absent. But if we have changed the names of either, the heir may never come: nobody waits.
 * N5. A link stands for its name, or for the inode's parking place in that directory
 *     (merge_tree.c). It gets its receipt when the inode has neither.
 * N6. A link that needs nothing gets its receipt last. Until then it tells what the other site has
 *     done.
 * N7. A look reads all links. So one look serves many steps of a file that has many names, and a
 *     turn makes NAME_STEPS_MAX of them at most: all other inodes wait for the turn's end.
 * N8. A parking name has no mark. If a program gives an inode its own parking name, only the mark
 *     tells the two apart. So that name is pushed aside before the inode is offered or merged. */
#include <stdio.h>

#include "site/merge.h"

enum { NAME_STEPS_MAX = 512, FEW_LINKS = FEED_NOTES_MAX };

struct client_place merge_parking(uint64_t dir, uint64_t ino, char room[PARKING_BYTES])
{
    const int bytes = snprintf(room, PARKING_BYTES, ".site-%llx", (unsigned long long)ino);
    return (struct client_place){dir, slice_of(room, (size_t)bytes)};
}

/* N8. A loser in the conflicts keeps the name that its report says. */
static bool looks_parked(const struct offer *ours, const struct offer_link *link)
{
    char room[PARKING_BYTES];
    return (link->flags & FEED_PRESENT) && ino_site(link->dir) != INO_SITE_KEPT &&
           slice_equal(link->name, merge_parking(0, ours->head.ino, room).name);
}

static may_yield int push_own(struct site *site, const struct offer *ours,
                              const struct offer_link *link)
{
    struct step step;
    uint32_t volume;
    uint64_t ino;
    int result = site_find(site, link_place(link), &ino);
    if (result < 0)
        return result;
    if (ino != ours->head.ino) { /* a mark without its name would keep the inode back for ever */
        step_init(&step, ours);
        step_note(&step, FEED_DROP, link, link->mark);
        return step_run(site, &step);
    }
    result = site_volume_at(site, ours->head.root, &volume);
    return result < 0 ? result : conflict_push_aside(site, link_place(link), ino, volume);
}

int site_clear_parking(struct site *site, const struct offer *ours)
{
    for (uint32_t i = 0; i < ours->head.link_count && !(ours->head.state & FEED_NOT_SENT); i++) {
        if (!looks_parked(ours, &ours->links[i]))
            continue;
        const int result = push_own(site, ours, &ours->links[i]);
        return result < 0 ? result : -ERR_CHANGED;
    }
    return 0;
}

/* As site_find. -ERR_CHANGED: a program has given the inode that name since the look (N8). */
static may_yield int find_parked(struct merge *merge, struct client_place parking,
                                 uint64_t *ret_ino)
{
    struct offer now;
    int result = site_find(merge->site, parking, ret_ino);
    if (result < 0 || *ret_ino != merge->ours.head.ino)
        return result;
    result = site_look(merge->site, *ret_ino, 0, &now);
    if (result < 0)
        return result;
    result = looks_parked(&now, offer_link(&now, parking.dir, parking.name)) ? -ERR_CHANGED : 0;
    offer_fini(&now);
    return result;
}

static bool is_same_place(const struct offer_link *a, const struct offer_link *b)
{
    return a->dir == b->dir && slice_equal(a->name, b->name);
}

static bool both_moved(const struct offer *ours, const struct offer *theirs)
{
    const struct offer_link *own = offer_new_name(ours, theirs),
                            *add = offer_new_name(theirs, ours);
    return offer_names(ours) == 1 && offer_names(theirs) == 1 && own && add &&
           !is_same_place(own, add);
}

bool merge_loses_move(const struct merge *merge, const struct offer *ours,
                      const struct offer *theirs)
{
    return both_moved(ours, theirs) && !merge_is_later(merge, offer_new_name(ours, theirs)->mark,
                                                       offer_new_name(theirs, ours)->mark);
}

int merge_place(struct merge *merge, const struct offer_link *add)
{
    const struct offer_link *own = offer_link(&merge->ours, add->dir, add->name);
    struct step *step = &merge->step;
    uint32_t volume;
    if (site_volume_at(merge->site, merge->theirs->head.root, &volume) < 0)
        return merge_need(merge, merge->theirs->head.root), MERGE_BLOCKED;
    step_add(step, link_place(add), volume);
    if (own->mark != 0) /* N2 */
        step_note(step, FEED_DROP, own, own->mark);
    step_note(step, FEED_RECEIVE, add, add->mark);
    int result = merge_run(merge, step);
    if (result == -EEXIST)
        return merge_occupied(merge, add);
    if (result == -EINVAL)
        return merge->batch->hard ? merge_cycle(merge, add) : MERGE_BLOCKED;
    if (result == -ENOENT || result == -ESTALE || result == -EXDEV)
        return merge_need(merge, add->dir), MERGE_BLOCKED;
    return result;
}

/* N1 */
static may_yield int follow_move(struct merge *merge)
{
    const struct offer_link *own = offer_new_name(&merge->ours, merge->theirs);
    struct conflict conflict = {SITE_CONFLICT_RENAME, &merge->ours, own->mark, link_place(own),
                                .keeps = false};
    int result = conflict_report(merge->site, &conflict);
    if (result < 0)
        return result;
    step_remove(&merge->step, link_place(own));
    step_note(&merge->step, FEED_DROP, own, own->mark);
    return merge_place(merge, offer_new_name(merge->theirs, &merge->ours));
}

/* ---- which name goes? ------------------------------------------------------------------------ */

/* A name that the inode has here, and has lost there. */
struct going {
    const struct offer_link *link; /* NULL: there is none */
    struct client_place at;
    bool is_last;      /* of the link's places: it gets its receipt */
    bool blocked;      /* another one waits for its heir */
    uint64_t unparked; /* a directory in which the inode is not parked, or 0 */
    char room[META_NAME_MAX];
};

/* N4. 1: leave the name to the heir. */
static may_yield int awaits_heir(struct merge *merge, const struct offer_link *link)
{
    struct offer ours;
    if (link->heir == 0 || link->heir == merge->ours.head.ino ||
        offer_new_name(&merge->ours, merge->theirs))
        return 0;
    const struct entry *heir = merge_need(merge, link->heir);
    int result = heir ? site_look(merge->site, link->heir, 0, &ours) : 1;
    if (result != 0)
        return result;
    result = 1;
    for (uint32_t i = 0; i < ours.head.link_count; i++)
        result &= !offer_link_is_new(&ours.links[i], heir->theirs);
    offer_fini(&ours);
    return result;
}

static may_yield int try_going(struct merge *merge, const struct offer_link *link, bool moves,
                               struct going *going)
{
    const uint64_t ino = merge->ours.head.ino;
    const struct client_place parking = merge_parking(link->dir, ino, going->room);
    uint64_t named, parked = 0;
    int result = site_find(merge->site, link_place(link), &named);
    if (offer_link(&merge->ours, link->dir, link->name)->mark != 0) /* N2 */
        named = 0;
    if (result == 0 && link->dir != going->unparked &&
        (named != ino || offer_names(&merge->ours) > 1)) { /* N5 */
        result = find_parked(merge, parking, &parked);
        going->unparked = parked == ino ? 0 : link->dir;
    }
    if (result < 0 || (named != ino && parked != ino))
        return result;
    /* A directory cannot have two names, so it cannot wait. */
    if ((parked != ino || (named == ino && !moves)) && !(moves && offer_is_dir(&merge->ours)))
        result = awaits_heir(merge, link);
    going->blocked |= result == 1;
    if (result != 0)
        return MIN(result, 0);
    going->link = link;
    going->at = parked == ino ? parking : link_place(link);
    going->is_last = parked != ino || named != ino;
    return 0;
}

/* From that one of their links on. */
static may_yield int find_going(struct merge *merge, uint32_t first, bool moves,
                                struct going *going)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    int result = 0;
    for (uint32_t i = first; i < theirs->head.link_count && result == 0 && !going->link; i++) {
        const struct offer_link *link = &theirs->links[i];
        if (!(link->flags & FEED_PRESENT) && offer_link_is_new(link, ours))
            result = try_going(merge, link, moves, going);
    }
    return result;
}

/* Is a name still to go, from a parking place, too? first: their first link in its directory. */
static bool has_going(const struct merge *merge, const struct offer_link *first)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    for (const struct offer_link *link = first;
         link < theirs->links + theirs->head.link_count && link->dir == first->dir; link++) {
        if (!(link->flags & FEED_PRESENT) && offer_link_is_new(link, ours) &&
            offer_link(ours, link->dir, link->name)->mark == 0)
            return true;
    }
    return false;
}

/* A program here has changed the name for which it was parked. */
int merge_unpark(struct merge *merge)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    char room[PARKING_BYTES];
    struct step step;
    for (uint32_t i = 0; offer_names(ours) > 1 && i < theirs->head.link_count; i++) {
        const uint64_t dir = theirs->links[i].dir;
        const struct client_place parking = merge_parking(dir, ours->head.ino, room);
        uint64_t parked;
        if ((i > 0 && theirs->links[i - 1].dir == dir) || has_going(merge, &theirs->links[i]) ||
            offer_link(ours, dir, parking.name)->mark != 0)
            continue;
        int result = find_parked(merge, parking, &parked);
        if (result < 0)
            return result;
        if (parked != ours->head.ino)
            continue;
        step_init(&step, ours);
        step_remove(&step, parking);
        return merge_run(merge, &step);
    }
    return MERGE_NEXT;
}

/* ---- a name goes ----------------------------------------------------------------------------- */

static void receive_parts(struct merge *merge)
{
    const uint32_t parts =
        offer_lives(merge->theirs) ? 0 : offer_new_parts(merge->theirs, &merge->ours);
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        if (parts & FEED_BIT(part))
            step_receive(&merge->step, part, merge->theirs->head.marks[part]);
    }
}

static void take_going(struct merge *merge, const struct going *going)
{
    step_remove(&merge->step, going->at);
    if (going->is_last)
        step_note(&merge->step, FEED_RECEIVE, going->link, going->link->mark);
}

/* N3. MERGE_NEXT: the last name may go. */
static may_yield int check_last(struct merge *merge, const struct going *going)
{
    const struct wire_feed_inode *ours = &merge->ours.head;
    const uint64_t border = ours->marks[FEED_BORDER];
    struct own_entry own = {0};
    if ((offer_lives(merge->theirs) && (merge->theirs->head.state & FEED_MORE_LINKS)) ||
        (ours->state & FEED_BUSY))
        return MERGE_WAITS;
    if (S_ISREG(ours->mode) && ours->marks[FEED_DATA] != 0)
        return merge_keep(merge, going->link, going->at, ours->marks[FEED_DATA], true);
    if (ours->begins) {
        int result = border ? -EBUSY : merge_border(merge);
        if (result == -EBUSY)
            return merge_keep(merge, going->link, going->at, MAX(border, going->link->mark), true);
        return result == MERGE_NEXT ? MERGE_AGAIN : result;
    }
    if (!S_ISDIR(ours->mode) || ours->size == 0)
        return MERGE_NEXT;
    int result = merge->batch->hard ? merge_find_own(merge, ours->ino, &own) : 0;
    if (result < 0 || own.ino == 0)
        return result < 0 ? result : MERGE_BLOCKED;
    return merge_keep(merge, going->link, going->at, own.stamp, !own.is_repair);
}

static may_yield int remove_name(struct merge *merge, const struct going *going)
{
    if (offer_names(&merge->ours) == 1) {
        int result = check_last(merge, going);
        if (result != MERGE_NEXT)
            return result;
        merge->step.head.expects = FEED_BIT(FEED_DATA);
        receive_parts(merge);
    }
    take_going(merge, going);
    int result = merge_run(merge, &merge->step);
    return result == -ENOTEMPTY || result == -EBUSY || result == -ENOENT ? -ERR_CHANGED : result;
}

/* ---- a name comes ---------------------------------------------------------------------------- */

/* The next one, from that link on, that it has got there and lacks here. */
static const struct offer_link *find_add(const struct merge *merge, const struct offer_link *link)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    for (; link < theirs->links + theirs->head.link_count; link++) {
        if ((link->flags & FEED_PRESENT) && offer_link_is_new(link, ours) &&
            !(offer_link(ours, link->dir, link->name)->flags & FEED_PRESENT))
            return link;
    }
    return NULL;
}

static may_yield int add_name(struct merge *merge, const struct offer_link *add,
                              struct going *going)
{
    const uint64_t ino = merge->ours.head.ino;
    uint64_t found = 0;
    int result = 0;
    if (!going->link) { /* it may have the name, or wait for it */
        going->at = merge_parking(add->dir, ino, going->room);
        result = site_find(merge->site, link_place(add), &found);
        if (result == 0 && found == ino) {
            step_note(&merge->step, FEED_RECEIVE, add, add->mark);
            return merge_run(merge, &merge->step);
        }
        if (result == 0)
            result = find_parked(merge, going->at, &found);
    }
    if (result < 0)
        return result;
    if (going->link)
        take_going(merge, going);
    else if (found == ino)
        step_remove(&merge->step, going->at);
    else if (offer_is_dir(&merge->ours))
        return MERGE_WAITS;
    return merge_place(merge, add);
}

/* The other site may wait for a conflict at one name, while another one waits for that site. *add
 * becomes the link that was tried last. */
static may_yield int add_any(struct merge *merge, const struct offer_link **add,
                             struct going *going)
{
    int worst = MERGE_WAITS;
    for (; *add; *add = find_add(merge, *add + 1)) {
        step_init(&merge->step, &merge->ours);
        const int result = add_name(merge, *add, going);
        if (result != MERGE_BLOCKED && result != MERGE_WAITS)
            return result;
        worst = MIN(worst, result);
    }
    return worst;
}

/* ---- all names ------------------------------------------------------------------------------- */

enum which_links { LINKS_ALL, LINKS_CONTESTED /* N2 */, LINKS_LOST };

/* Receipts for links that need nothing. */
static may_yield int receive_links(struct merge *merge, enum which_links which)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    struct step *step = &merge->step;
    for (uint32_t i = 0; i < theirs->head.link_count; i++) {
        const struct offer_link *link = &theirs->links[i];
        const uint32_t own = offer_link(ours, link->dir, link->name)->flags;
        if (!offer_link_is_new(link, ours) ||
            (which != LINKS_ALL && (link->flags & FEED_PRESENT)) ||
            (which == LINKS_CONTESTED && !(own & FEED_PRESENT)))
            continue;
        const int result = merge_make_room(merge);
        if (result < 0)
            return result;
        step_note(step, FEED_RECEIVE, link, link->mark);
    }
    if (which == LINKS_ALL)
        receive_parts(merge);
    return step->head.note_count || step->head.receives ? merge_run(merge, step) : MERGE_NEXT;
}

/* It is gone there, and has a name here that the other site has not seen. */
static may_yield int outlive(struct merge *merge, const struct offer_link *own)
{
    const enum site_conflict kind =
        offer_is_dir(&merge->ours) ? SITE_CONFLICT_RMDIR : SITE_CONFLICT_UNLINK;
    struct conflict conflict = {kind, &merge->ours, offer_names_stamp(merge->theirs),
                                link_place(own), .keeps = false};
    merge->step.head.fills = FEED_BIT(FEED_PARTS) - 1;
    merge->step.head.stamp = own->mark;
    return own->flags & FEED_REPAIR || conflict.stamp == 0
               ? 0
               : conflict_report(merge->site, &conflict);
}

/* N7. merge->step has run, for add, for going, or for both. Make the next ones without a look.
 * Whatever is not that plain is left to the next look: the last name, and the receipts of N6. */
static may_yield int step_on(struct merge *merge, const struct offer_link *add, struct going *going)
{
    const struct offer *theirs = merge->theirs;
    int result = MERGE_AGAIN;
    merge->is_old = true;
    while (result == MERGE_AGAIN && merge->stepped) {
        const uint32_t does = merge->step.head.does;
        const uint32_t first =
            going->link ? (uint32_t)(going->link - theirs->links) : theirs->head.link_count;
        if (++merge->entry->name_steps >= NAME_STEPS_MAX)
            return MERGE_WAITS;
        merge->ours.head.nlink += (does & FEED_ADDS) != 0;
        merge->ours.head.nlink -= (does & FEED_REMOVES) != 0;
        merge->stepped = false;
        step_init(&merge->step, &merge->ours);
        *going = (struct going){0};
        const bool adds = add != NULL;
        add = adds ? find_add(merge, add + 1) : NULL;
        if (adds ? !add : offer_names(&merge->ours) <= 1)
            break;
        result = find_going(merge, first, adds, going);
        if (result == 0 && (add || going->link))
            result = add ? add_any(merge, &add, going) : remove_name(merge, going);
    }
    return result < 0 ? result : MERGE_AGAIN;
}

static may_yield int change_names(struct merge *merge)
{
    const struct offer *theirs = merge->theirs;
    const struct offer_link *add = find_add(merge, theirs->links);
    const bool is_many = theirs->head.link_count > FEW_LINKS && !offer_is_dir(&merge->ours) &&
                         (add || offer_names(&merge->ours) > 1);
    struct going going = {0};
    int result = find_going(merge, 0, add != NULL, &going);
    if (result != 0)
        return result;
    if (!add && !going.link)
        return going.blocked ? MERGE_BLOCKED : receive_links(merge, LINKS_ALL); /* N6 */
    /* The name that a directory has here may be among those that had no room in the offer. */
    if (offer_is_dir(&merge->ours) && !going.link && (theirs->head.state & FEED_MORE_LINKS) &&
        (result = receive_links(merge, LINKS_LOST)) != MERGE_NEXT)
        return result;
    result = add ? add_any(merge, &add, &going) : remove_name(merge, &going);
    return is_many && result == MERGE_AGAIN ? step_on(merge, add, &going) : result;
}

int merge_names(struct merge *merge)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    const struct offer_link *own = offer_new_name(ours, theirs);
    step_init(&merge->step, ours);
    if (!offer_lives(ours))
        return receive_links(merge, LINKS_ALL);
    if (both_moved(ours, theirs))
        return merge_loses_move(merge, ours, theirs) ? follow_move(merge) : MERGE_WAITS;
    int result = !offer_lives(theirs) && own ? outlive(merge, own) : 0;
    if (result == 0)
        result = receive_links(merge, LINKS_CONTESTED);
    return result == MERGE_NEXT ? change_names(merge) : result;
}
