/* SPDX-License-Identifier: MIT */
/* What the names of several inodes make of each other. Each site's tree is sound at all times.
 *
 * Their name is taken here. The occupant's offer tells why:
 *
 *     we have given it that name    a conflict. If ours is the earlier one, it goes to the
 *                                   conflicts; of two new directories, its entries go to theirs
 *     it has lost the name there    it is replaced, in one step. If it must not end here, or not
 *                                   yet, it is *parked*: it waits as .site-NUMBER until its own
 *                                   offer is merged. That ends every ring of renames. A user's
 *                                   file of that name is renamed first
 *
 * Their rename makes a cycle here. Their other renames on the way come first. If the cycle is still
 * there, each site has a part in it. The latest rename is undone, by the site that has made it.
 *
 * Their directory is gone here. The other site finds our tombstone, and keeps the directory (N3).
 *
 * What a site finds out about another inode counts only with that inode's offer from the same turn.
 * Without it, a mark of ours may be one whose receipt is on its way. */
#include "base/mem.h"
#include "format/posix_acl.h"
#include "site/merge.h"

enum { PAGE_BYTES = 4 << 10, OWN_LOOKS_MAX = 64, DEPTH_MAX = 4096 };

/* A move that this site makes (S8). */
static void step_move(struct step *step, const struct offer *ours, struct client_place from,
                      struct client_place to, uint32_t volume)
{
    step_init(step, ours);
    step_remove(step, from);
    step_add(step, to, volume);
    step->head.does |= FEED_OWN;
}

static int as_changed(int result)
{
    const bool raced = result == -EEXIST || result == -ENOENT || result == -ESTALE ||
                       result == -ENOTEMPTY || result == -EINVAL || result == -EBUSY;
    return raced ? -ERR_CHANGED : result;
}

/* ---- losers ---------------------------------------------------------------------------------- */

int merge_evict(struct merge *merge, uint64_t ino, struct client_place at, enum site_conflict kind,
                uint64_t stamp)
{
    struct offer ours;
    struct step step;
    uint64_t kept;
    int result = site_look(merge->site, ino, 0, &ours);
    if (result < 0)
        return result;
    struct conflict conflict = {kind, &ours, stamp, at, .keeps = true};
    result = offer_lives(&ours) ? conflict_report(merge->site, &conflict) : -ERR_CHANGED;
    if (result == 0)
        result = site_find(merge->site, conflict.kept, &kept);
    if (result == 0) {
        step_move(&step, &ours, at, conflict.kept, conflict.volume);
        step.head.does &= kept == ino ? ~(uint32_t)FEED_ADDS : UINT32_MAX; /* an attempt has died */
        result = merge_run(merge, &step);
    }
    offer_fini(&ours);
    return as_changed(result);
}

/* The entry keeps the stamp of its name, for the day when the other site has that name, too. */
static may_yield int move_entry(struct merge *merge, uint64_t from,
                                const struct client_dirent *entry, uint64_t to, uint32_t volume)
{
    const struct client_place at = {from, entry->name};
    struct offer ours;
    struct step step;
    int result = site_look(merge->site, entry->ino, 0, &ours);
    if (result < 0)
        return result;
    step_move(&step, &ours, at, (struct client_place){to, entry->name}, volume);
    step.head.stamp = offer_link(&ours, from, entry->name)->mark;
    step.head.stamp += step.head.stamp != 0; /* it may have been there before, by that stamp */
    result = merge_run(merge, &step);
    offer_fini(&ours);
    if (result == -EEXIST || result == -EINVAL)
        result = merge_evict(merge, entry->ino, at, SITE_CONFLICT_CREATE,
                             step.head.stamp ? step.head.stamp : site_wall_ns(merge->site));
    return as_changed(result);
}

/* One page of them. One that is parked leaves by its own offer. */
static may_yield int move_entries(struct merge *merge, uint64_t from, uint64_t to, uint32_t volume)
{
    const struct client_readdir what = {.dir = from, .bytes = PAGE_BYTES};
    struct client_dir_page page;
    struct client_dirent entry;
    const struct entry *offered;
    int result = client_readdir(merge->site->client, &site_root, &what, &page);
    if (result < 0)
        return as_changed(result);
    bool moved = false;
    while (result >= 0 && (result = client_dir_next(&page, &entry)) == 1) {
        char room[PARKING_BYTES];
        if (slice_equal(entry.name, merge_parking(from, entry.ino, room).name) &&
            (!(offered = merge_need(merge, entry.ino)) || offer_has_marks(offered->theirs)))
            continue;
        result = move_entry(merge, from, &entry, to, volume);
        moved = true;
    }
    client_dir_page_fini(&page);
    return result < 0 ? result : moved ? MERGE_AGAIN : MERGE_BLOCKED;
}

/* ---- an inode that stays --------------------------------------------------------------------- */

static may_yield int look_at_entry(struct merge *merge, uint64_t dir,
                                   const struct client_dirent *entry, struct own_entry *own)
{
    const struct entry *offered = merge_need(merge, entry->ino);
    struct offer ours;
    int result = offered ? site_look(merge->site, entry->ino, 0, &ours) : 1;
    if (result != 0)
        return MIN(result, 0);
    const struct offer_link *link = offer_link(&ours, dir, entry->name);
    if ((link->flags & FEED_PRESENT) && offer_link_is_new(link, offered->theirs) &&
        !merge_loses_move(merge, &ours, offered->theirs)) {
        *own = (struct own_entry){
            entry->ino, link->mark, link->flags & FEED_REPAIR, entry->name.bytes, {0}};
        memcpy(own->name, entry->name.data, entry->name.bytes);
    }
    offer_fini(&ours);
    return 0;
}

/* The first entries are enough: the others come to the front when these have gone. */
int merge_find_own(struct merge *merge, uint64_t dir, struct own_entry *ret_own)
{
    const struct client_readdir what = {.dir = dir, .bytes = PAGE_BYTES};
    struct client_dir_page page;
    struct client_dirent entry;
    *ret_own = (struct own_entry){0};
    int result = client_readdir(merge->site->client, &site_root, &what, &page);
    if (result < 0)
        return as_changed(result);
    for (uint32_t i = 0; result == 0 && i < OWN_LOOKS_MAX && ret_own->ino == 0 &&
                         (result = client_dir_next(&page, &entry)) == 1;
         i++)
        result = look_at_entry(merge, dir, &entry, ret_own);
    client_dir_page_fini(&page);
    return result;
}

/* Empty if the inode has no access control list. */
static struct slice acl_of(const struct offer *offer)
{
    struct slice name, value;
    struct reader list;
    reader_init(&list, offer->xattrs.data, offer->xattrs.bytes);
    while (offer_next_xattr(&list, &name, &value)) {
        if (slice_equal(name, slice_of(META_ACL_ACCESS, strlen(META_ACL_ACCESS))))
            return value;
    }
    return (struct slice){0};
}

/* The mode of a directory with a list does not say who may enter. So the other one needs the same
 * list and group, and an owner who may do all here. That owner counts as one of the group. */
static bool is_as_closed(const struct offer *dir, const struct offer *other)
{
    const struct acl_case who = {.uid = other->head.uid,
                                 .gid = other->head.gid,
                                 .owner = dir->head.uid,
                                 .owner_group = dir->head.gid};
    struct acl acl;
    return who.gid == who.owner_group && acl_decode(acl_of(dir), &acl) == 0 &&
           slice_equal(acl_of(dir), acl_of(other)) &&
           (who.uid == who.owner || acl_judge(&acl, &who, S_IRWXO) == 0);
}

/* Would the entries of a closed directory be open to somebody else in the other one? Both offers
 * have their extended attributes. */
static bool would_expose(const struct offer *closed, const struct offer *heir)
{
    const struct wire_feed_inode *dir = &closed->head, *other = &heir->head;
    const uint32_t open = S_IROTH | S_IXOTH;
    const bool is_shared = dir->gid == other->gid && (dir->mode & S_IRWXG) == S_IRWXG;
    if (dir->flags & ATTR_ACL)
        return !is_as_closed(closed, heir);
    if ((dir->mode & open) == open)
        return false;
    return (dir->uid != other->uid && !is_shared) || (other->mode & ~dir->mode & 077) ||
           (dir->gid != other->gid && (other->mode & S_IRWXG)) || (other->flags & ATTR_ACL);
}

static may_yield int may_inherit(struct merge *merge, uint64_t heir)
{
    struct offer its;
    int result = site_look(merge->site, heir, LOOK_XATTRS, &its);
    if (result < 0)
        return result;
    result = !would_expose(&merge->ours, &its);
    offer_fini(&its);
    return result;
}

/* It is parked, and something else has its name. A directory leaves its entries to that. */
static may_yield int keep_replaced(struct merge *merge, const struct offer_link *gone,
                                   struct client_place at, uint64_t heir, uint64_t stamp)
{
    const struct offer *ours = &merge->ours;
    struct conflict conflict = {SITE_CONFLICT_REPLACE, ours, stamp, link_place(gone),
                                .keeps = true};
    int result = site_volume_at(merge->site, ours->head.root, &conflict.volume);
    if (result == 0 && offer_is_dir(ours) && !ours->head.begins && (heir & META_INO_DIR) &&
        !map_view_volume_at(site_view(merge->site), heir) &&
        (result = may_inherit(merge, heir)) == 1)
        return move_entries(merge, ours->head.ino, heir, conflict.volume);
    if (result == 0)
        result = conflict_report(merge->site, &conflict);
    if (result < 0)
        return result;
    step_remove(&merge->step, at);
    step_add(&merge->step, conflict.kept, conflict.volume);
    merge->step.head.does |= FEED_OWN;
    return as_changed(merge_run(merge, &merge->step));
}

int merge_keep(struct merge *merge, const struct offer_link *gone, struct client_place at,
               uint64_t stamp, bool reports)
{
    const struct offer *ours = &merge->ours;
    const bool is_parked = !slice_equal(at.name, gone->name);
    const enum site_conflict kind = offer_is_dir(ours) ? SITE_CONFLICT_RMDIR : SITE_CONFLICT_UNLINK;
    struct conflict conflict = {kind, ours, gone->mark, link_place(gone), .keeps = false};
    struct step *step = &merge->step;
    uint64_t heir = 0;
    int result = is_parked ? site_find(merge->site, link_place(gone), &heir) : 0;
    if (result == 0)
        result = site_volume_at(merge->site, ours->head.root, &conflict.volume);
    if (result == 0 && heir == 0 && reports)
        result = conflict_report(merge->site, &conflict);
    if (result < 0)
        return result;
    step->head.fills = FEED_BIT(FEED_PARTS) - 1;
    step->head.stamp = MAX(stamp, gone->receipt) + 1; /* the other site has no receipt for it */
    step_note(step, FEED_RECEIVE, gone, gone->mark);
    if (heir != 0)
        return keep_replaced(merge, gone, at, heir, stamp);
    if (is_parked) {
        step_remove(step, at);
        step_add(step, link_place(gone), conflict.volume);
        step->head.does |= FEED_OWN;
    } else {
        step_note(step, FEED_CLAIM, gone, step->head.stamp);
    }
    return as_changed(merge_run(merge, step));
}

/* ---- a name that is taken -------------------------------------------------------------------- */

struct occupant {
    const struct entry *entry;
    struct offer ours;
    const struct offer_link *add; /* that wants its name */
    char room[PARKING_BYTES];
    struct client_place parking;
};

/* mark: theirs, for the name that the occupant loses; or as struct wire_feed_step says. -EINVAL: it
 * would make a cycle. */
static may_yield int replace(struct merge *merge, const struct occupant *occupant, uint64_t mark)
{
    struct wire_feed_step *head = &merge->step.head;
    head->occupant = occupant->ours.head.ino;
    head->its_change = occupant->ours.head.change;
    head->its_mark = mark;
    int result = merge_run(merge, &merge->step);
    return result == -EINVAL ? result : as_changed(result);
}

/* Run a step that adds a name. If that is the inode's parking place, another inode has to leave. */
static may_yield int run_parking(struct merge *merge, const struct step *step)
{
    char room[PARKING_BYTES];
    const struct client_place parking = merge_parking(step->head.to_dir, step->ino, room);
    uint64_t other;
    int result = merge_run(merge, step);
    if (result != -EEXIST || !slice_equal(step->to, parking.name))
        return as_changed(result);
    result = site_find(merge->site, parking, &other);
    if (result == 0 && other != 0 && other != step->ino)
        result = conflict_push_aside(merge->site, parking, other, step->head.volume);
    return result < 0 ? as_changed(result) : -ERR_CHANGED;
}

/* A file gets a second name there, so that its first one is never absent. */
static may_yield int move_aside(struct merge *merge, const struct occupant *occupant,
                                struct client_place to, uint32_t does)
{
    struct step step;
    step_init(&step, &occupant->ours);
    step_add(&step, to, merge->step.head.volume);
    if (offer_is_dir(&occupant->ours))
        step_remove(&step, link_place(occupant->add));
    step.head.does |= does;
    return run_parking(merge, &step);
}

static may_yield int evict_occupant(struct merge *merge, const struct occupant *occupant,
                                    uint64_t stamp)
{
    struct conflict conflict = {SITE_CONFLICT_CREATE, &occupant->ours, stamp,
                                link_place(occupant->add), .keeps = true};
    uint64_t kept;
    int result = conflict_report(merge->site, &conflict);
    if (result == 0)
        result = site_find(merge->site, conflict.kept, &kept);
    if (result < 0)
        return result;
    if (kept != occupant->ours.head.ino)
        return move_aside(merge, occupant, conflict.kept, FEED_OWN);
    result = replace(merge, occupant, 0);
    return result == -EINVAL ? merge_evict(merge, kept, conflict.place, conflict.kind, stamp)
                             : result;
}

/* Theirs is made at its parking place, gets our entries, and then takes the name. */
static may_yield int unite(struct merge *merge, const struct occupant *occupant, uint64_t stamp)
{
    const struct wire_feed_inode *loser = &occupant->ours.head, *winner = &merge->theirs->head;
    struct step *step = &merge->step;
    char room[PARKING_BYTES];
    if (!offer_lives(&merge->ours)) {
        step_add(step, merge_parking(occupant->add->dir, winner->ino, room), step->head.volume);
        step->head.note_count = 0;
        return run_parking(merge, step);
    }
    if (loser->size > 0)
        return move_entries(merge, loser->ino, winner->ino, step->head.volume);
    const bool differs = !offer_same(&occupant->ours, &merge->ours, FEED_RIGHTS);
    int result =
        differs ? conflict_lose(merge->site, &occupant->ours, SITE_CONFLICT_RIGHTS, stamp) : 0;
    return result < 0 ? result : replace(merge, occupant, 0);
}

static may_yield int contest(struct merge *merge, const struct occupant *occupant, uint64_t stamp)
{
    const struct offer *its = &occupant->ours;
    const struct slice from = merge->step.from;
    char room[PARKING_BYTES];
    if (merge_loses_move(merge, its, occupant->entry->theirs)) { /* it is to leave in any case */
        if (!merge->batch->hard || occupant->entry->state > MERGE_BLOCKED)
            return MERGE_BLOCKED;
    } else if (merge_is_later(merge, stamp, occupant->add->mark)) {
        return MERGE_WAITS;
    }
    if (!merge->batch->hard)
        return MERGE_BLOCKED;
    const bool is_new = !offer_lives(&merge->ours) ||
                        (merge->step.head.from_dir == occupant->add->dir &&
                         slice_equal(from, merge_parking(0, merge->ours.head.ino, room).name));
    /* Once it is here, their offer may come without its lists. */
    const struct offer *winner = offer_lives(&merge->ours) ? &merge->ours : merge->theirs;
    if (is_new && offer_is_dir(its) && offer_is_dir(merge->theirs) && !its->head.begins &&
        !merge->theirs->head.begins && !offer_new_name(occupant->entry->theirs, its) &&
        !would_expose(its, winner))
        return unite(merge, occupant, stamp);
    return evict_occupant(merge, occupant, stamp);
}

/* Would it lose more than a name? */
static bool must_stay(const struct occupant *occupant)
{
    const struct offer *ours = &occupant->ours, *theirs = occupant->entry->theirs;
    const uint64_t written = S_ISREG(ours->head.mode) ? ours->head.marks[FEED_DATA] : 0;
    if (offer_names(ours) > 1)
        return false;
    return offer_new_name(theirs, ours) || (theirs->head.state & FEED_MORE_LINKS) ||
           (written != 0 && written != theirs->head.receipts[FEED_DATA]) || ours->head.begins ||
           (offer_is_dir(ours) && ours->head.size > 0);
}

static may_yield int succeed(struct merge *merge, const struct occupant *occupant, uint64_t mark)
{
    uint64_t parked = 0;
    if (must_stay(occupant)) {
        if (occupant->entry->fetches)
            return MERGE_WAITS;
        return merge->batch->hard ? move_aside(merge, occupant, occupant->parking, 0)
                                  : MERGE_BLOCKED;
    }
    int result =
        offer_names(&occupant->ours) > 1 ? site_find(merge->site, occupant->parking, &parked) : 0;
    return result < 0 ? result : replace(merge, occupant, parked ? FEED_NOW : mark); /* N5 */
}

int merge_occupied(struct merge *merge, const struct offer_link *add)
{
    struct occupant occupant = {.add = add};
    uint64_t ino;
    int result = site_find(merge->site, link_place(add), &ino);
    if (result < 0 || ino == 0)
        return result < 0 ? result : -ERR_CHANGED;
    if (ino == merge->ours.head.ino) { /* it has the name; the one that was to go is next */
        step_init(&merge->step, &merge->ours);
        step_note(&merge->step, FEED_RECEIVE, add, add->mark);
        return merge_run(merge, &merge->step);
    }
    occupant.entry = merge_need(merge, ino);
    const uint32_t flags = LOOK_RECALLS | (ino & META_INO_DIR ? LOOK_XATTRS : 0);
    result = occupant.entry ? site_look(merge->site, ino, flags, &occupant.ours) : MERGE_BLOCKED;
    if (result != 0)
        return result;
    const struct offer *its = occupant.entry->theirs;
    const struct offer_link *own = offer_link(&occupant.ours, add->dir, add->name);
    const struct offer_link *theirs = offer_link(its, add->dir, add->name);
    occupant.parking = merge_parking(add->dir, ino, occupant.room);
    if (theirs->flags & FEED_PRESENT)
        result = MERGE_WAITS; /* the two offers are of different moments */
    else if ((own->flags & FEED_PRESENT) && offer_link_is_new(own, its))
        result = contest(merge, &occupant, own->mark);
    else if (offer_link_is_new(theirs, &occupant.ours))
        result = succeed(merge, &occupant, theirs->mark);
    else
        result = MERGE_WAITS;
    offer_fini(&occupant.ours);
    return result == -EINVAL ? merge_cycle(merge, add) : result;
}

/* ---- cycles ---------------------------------------------------------------------------------- */

/* Back to the first name that it has lost in another directory, if that can be; else to the
 * conflicts. A repair is not undone: it could go to and fro for ever. */
static may_yield int undo_move(struct merge *merge, const struct offer *ours)
{
    const struct offer_link *own = offer_new_name(ours, &(struct offer){0}), *first = NULL;
    struct conflict conflict = {SITE_CONFLICT_CYCLE, ours, own->mark, link_place(own),
                                .keeps = false};
    char room[PARKING_BYTES];
    const struct slice parking = merge_parking(0, ours->head.ino, room).name;
    struct step step;
    for (uint32_t i = 0; i < ours->head.link_count && !(own->flags & FEED_REPAIR); i++) {
        const struct offer_link *link = &ours->links[i];
        if (link->dir != own->dir && link->mark != 0 && !slice_equal(link->name, parking) &&
            (!first || link->mark < first->mark))
            first = link;
    }
    int result = conflict_report(merge->site, &conflict);
    if (result < 0)
        return result;
    if (first) {
        step_move(&step, ours, link_place(own), link_place(first), conflict.volume);
        result = as_changed(merge_run(merge, &step));
    }
    if (first && result != -ERR_CHANGED && result != -EXDEV)
        return result;
    return merge_evict(merge, ours->head.ino, link_place(own), SITE_CONFLICT_CYCLE, own->mark);
}

struct chain {
    struct offer latest; /* the directory on it that we have moved last */
    uint64_t stamp;      /* of that; 0: there is none */
    bool blocked;        /* one of them is still to move, or has no offer here */
};

/* Returns with *dir set to its parent. */
static may_yield int climb(struct merge *merge, uint64_t *dir, struct chain *chain)
{
    const struct entry *entry = merge_need(merge, *dir);
    struct offer ours;
    int result = site_look(merge->site, *dir, 0, &ours);
    if (result < 0)
        return result;
    const struct offer_link *own = entry ? offer_new_name(&ours, entry->theirs) : NULL;
    chain->blocked |= !entry || (own ? merge_loses_move(merge, &ours, entry->theirs)
                                     : offer_new_name(entry->theirs, &ours) != NULL);
    *dir = ours.head.parent;
    if (!offer_lives(&ours) || ours.head.ino == CFS_ROOT_INO)
        result = -ERR_CHANGED;
    if (result == 0 && own && own->mark > chain->stamp) {
        chain->stamp = own->mark;
        offer_fini(&chain->latest);
        chain->latest = ours;
    } else {
        offer_fini(&ours);
    }
    return result;
}

int merge_cycle(struct merge *merge, const struct offer_link *add)
{
    struct chain chain = {0};
    uint64_t dir = add->dir;
    int result = 0;
    for (uint32_t depth = 0; result == 0 && dir != merge->ours.head.ino; depth++)
        result = depth < DEPTH_MAX ? climb(merge, &dir, &chain) : -ELOOP;
    if (result == 0 && chain.blocked)
        result = MERGE_BLOCKED;
    else if (result == 0 && chain.stamp != 0 && merge_is_later(merge, chain.stamp, add->mark))
        result = undo_move(merge, &chain.latest);
    offer_fini(&chain.latest);
    return result == 0 ? MERGE_WAITS : result;
}
