/* SPDX-License-Identifier: MIT */
/* Merging the offers of one turn (rules and invariants in site.c).
 *
 * Offers come in no useful order: a file before its directory, a directory before the removal of
 * its entries. So the merge makes passes over those that are blocked, many at once. If a pass
 * changes nothing, a *hard* one follows: one offer at a time, which may move others out of its way.
 * What is left then stays in the other site's feed, and comes again.
 *
 * One offer: look at our inode, make one step, and look again.
 *
 *     drop our marks that it has receipts for
 *     it is gone there    its names go (merge_name.c)
 *     it is gone here     make it: bytes first, then the name
 *     else                bytes, attributes, the border of a volume, names
 *
 * Set-id bits and capabilities are *privileges*. A write takes them away, so they must never meet
 * bytes that their giver has not seen. The site that has written takes the rights without them,
 * which is a change of its own. The other site takes the bytes only after that. Their privileges
 * also wait for their bytes: until these are here, the part gets no receipt. If our own privileges
 * keep the bytes out, we take the part without theirs meanwhile. */
#include "site/merge.h"

#include <stdlib.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"

enum { PASSES_MAX = 256, CHANGED_MAX = 4, LOOKS_MAX = 2 * OFFER_LINKS_MAX + 64 };
enum { PLAIN_PARTS = FEED_BIT(FEED_RIGHTS) | FEED_BIT(FEED_TIMES) | FEED_BIT(FEED_FLAGS) };

static int entry_order(const void *a, const void *b)
{
    const uint64_t left = ((const struct entry *)a)->theirs->head.ino;
    const uint64_t right = ((const struct entry *)b)->theirs->head.ino;
    return left < right ? -1 : left > right;
}

static struct entry *find_entry(const struct batch *batch, uint64_t ino)
{
    const struct offer offer = {.head.ino = ino};
    const struct entry key = {.theirs = &offer};
    return bsearch(&key, batch->entries, batch->count, sizeof key, entry_order);
}

const struct entry *merge_need(struct merge *merge, uint64_t ino)
{
    struct entry *entry = find_entry(merge->batch, ino);
    if (entry) {
        entry->is_needed = true;
    } else {
        ino_set_add(&merge->site->wants, ino);
        ino_set_add(&merge->site->wants, merge->theirs->head.ino);
        merge->batch->wants = true;
    }
    return entry;
}

bool merge_is_later(const struct merge *merge, uint64_t ours, uint64_t theirs)
{
    return ours != theirs ? ours > theirs : site_view(merge->site)->site->settings.key == 0;
}

static bool has_receipt(const struct step *step, const struct offer_link *link)
{
    for (uint32_t i = 0; i < step->head.note_count; i++) {
        const struct step_note *note = &step->notes[i];
        if (note->head.act == FEED_RECEIVE && note->head.dir == link->dir &&
            slice_equal(note->name, link->name))
            return true;
    }
    return false;
}

static bool leaves_nothing(const struct merge *merge, const struct step *step)
{
    const struct offer *theirs = merge->theirs;
    struct offer after = merge->ours;
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        if (step->head.receives & FEED_BIT(part))
            after.head.receipts[part] = step->head.inode.receipts[part];
    }
    for (uint32_t i = 0; i < theirs->head.link_count; i++) {
        if (offer_link_is_new(&theirs->links[i], &after) && !has_receipt(step, &theirs->links[i]))
            return false;
    }
    return offer_new_parts(theirs, &after) == 0;
}

int merge_run(struct merge *merge, const struct step *step)
{
    int result = step_run(merge->site, step);
    if (result < 0)
        return result;
    merge->batch->progress = true;
    merge->stepped = step == &merge->step;
    const bool is_last = merge->stepped && !merge->is_old && (merge->entry->verdict & SITE_TAKEN);
    return is_last && leaves_nothing(merge, step) ? MERGE_OVER : MERGE_AGAIN;
}

int merge_make_room(struct merge *merge)
{
    if (merge->step.head.note_count < FEED_NOTES_MAX)
        return 0;
    merge->is_old = true;
    const int result = merge_run(merge, &merge->step);
    step_init(&merge->step, &merge->ours);
    return MIN(result, 0);
}

/* ---- receipts -------------------------------------------------------------------------------- */

static may_yield int drop_seen(struct merge *merge)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    struct step *step = &merge->step;
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        if (ours->head.marks[part] != 0 && ours->head.marks[part] == theirs->head.receipts[part])
            step->head.drops |= FEED_BIT(part);
    }
    for (uint32_t i = 0; i < ours->head.link_count; i++) {
        const struct offer_link *link = &ours->links[i];
        if (link->mark == 0 || offer_link_is_new(link, theirs))
            continue;
        const int result = merge_make_room(merge);
        if (result < 0)
            return result;
        step_note(step, FEED_DROP, link, link->mark);
    }
    const bool was_leased = (ours->head.state & (FEED_LEASED | FEED_BUSY)) == FEED_LEASED;
    if (step->head.drops || step->head.note_count || was_leased) {
        step->head.does = FEED_DURABLE;                          /* S4 */
        merge->entry->verdict |= merge->is_old ? 0 : SITE_TAKEN; /* or the next look does */
        int result = merge_run(merge, step);
        if (result < 0)
            merge->entry->verdict = 0;
        return result;
    }
    if (offer_has_receipts(theirs) && !(merge->entry->verdict & SITE_TAKEN)) {
        struct offer flushed; /* the marks have gone before, or newer ones have their place */
        int result = site_look_for(merge->site, theirs, LOOK_DURABLE, &flushed);
        if (result < 0)
            return result;
        result = offer_digest(&flushed) == offer_digest(ours) ? 0 : -ERR_CHANGED;
        offer_fini(&flushed);
        if (result < 0)
            return result;
    }
    merge->entry->verdict |= SITE_TAKEN;
    return MERGE_NEXT;
}

/* Our mark goes, so that the applier may change the part by other verbs (F3 of meta/feed.c). */
static may_yield int drop_own(struct merge *merge, uint32_t parts)
{
    struct step step;
    step_init(&step, &merge->ours);
    step.head.expects = step.head.drops = parts;
    return merge_run(merge, &step);
}

/* ---- privileges ------------------------------------------------------------------------------ */

static const struct slice capability = {META_CAPABILITY, sizeof META_CAPABILITY - 1};

static uint32_t set_id_bits(uint32_t mode)
{
    return mode & (S_ISUID | (mode & S_IXGRP ? S_ISGID : 0));
}

/* The parts that give it some. */
static uint32_t privileged_parts(const struct offer *offer)
{
    if (!S_ISREG(offer->head.mode))
        return 0;
    return (set_id_bits(offer->head.mode) ? FEED_BIT(FEED_RIGHTS) : 0) |
           (offer_has_xattr(offer->xattrs, capability, NULL) ? FEED_BIT(FEED_XATTRS) : 0);
}

static uint32_t marked_parts(const struct offer *offer)
{
    return offer_new_parts(offer, &(struct offer){0});
}

static bool are_privileges_settled(const struct merge *merge)
{
    return !(privileged_parts(&merge->ours) &
             (marked_parts(&merge->ours) | offer_new_parts(merge->theirs, &merge->ours)));
}

/* Has that part privileges for bytes that are not here after the step? */
static bool awaits_bytes(const struct merge *merge, enum feed_part part)
{
    const struct wire_feed_step *head = &merge->step.head;
    const uint64_t mark = merge->theirs->head.marks[FEED_DATA];
    return (privileged_parts(merge->theirs) & FEED_BIT(part)) && mark != 0 &&
           mark != head->inode.receipts[FEED_DATA] && merge->ours.head.marks[FEED_DATA] == 0;
}

/* The step is to take that part, which has privileges. 1: without them. */
static may_yield int check_privileges(struct merge *merge, enum feed_part part)
{
    struct wire_feed_step *head = &merge->step.head;
    const uint64_t mark = merge->theirs->head.marks[part];
    struct conflict conflict = {SITE_CONFLICT_PRIVILEGE, &merge->ours, mark, .keeps = false};
    const bool is_early = awaits_bytes(merge, part);
    head->expects |= FEED_BIT(FEED_DATA);
    if (merge->ours.head.marks[FEED_DATA] == 0 && !is_early)
        return 0;
    if (part == FEED_RIGHTS)
        head->inode.mode &= ~set_id_bits(head->inode.mode);
    if (is_early)
        return 1;
    head->fills |= FEED_BIT(part);
    head->stamp = MAX(head->stamp, mark + 1);
    const int result = conflict_report(merge->site, &conflict);
    return result < 0 ? result : 1;
}

/* ---- bytes ----------------------------------------------------------------------------------- */

/* Bytes that the offer carries, for a file that has objects here. */
static may_yield int put_bytes(struct merge *merge)
{
    const struct slice data = merge->theirs->data;
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = data.bytes};
    struct client *client = merge->site->client;
    struct client_file *file;
    struct wire_attr attr;
    int result = client_open(client, &site_root, merge->ours.head.ino, &file);
    if (result < 0)
        return result == -ESTALE ? -ERR_CHANGED : result;
    if (data.bytes > 0) {
        struct buf *buf = buf_new(data.bytes);
        memcpy(buf->data, data.data, data.bytes);
        result = client_write(file, 0, (struct buf_slice){buf, 0, data.bytes});
        buf_put(buf);
    }
    if (result >= 0)
        result = client_setattr(client, &site_root, merge->ours.head.ino, &set, &attr);
    if (result == 0)
        result = client_fsync(file);
    const int closed = client_release(file);
    return result < 0 ? result : closed;
}

static may_yield int get_fetch(struct merge *merge, struct fetch **ret_fetch)
{
    int result = fetch_get(merge->site, merge->theirs, &merge->ours, ret_fetch);
    if (result == -EXDEV) /* their volume is not here yet */
        return merge_need(merge, merge->theirs->head.root), MERGE_BLOCKED;
    merge->entry->fetches = result == 0 && !*ret_fetch;
    return merge->entry->fetches ? MERGE_WAITS : result;
}

/* A name that we have taken may be the last one there. The other site has to hear of that while it
 * still has the mark of its write, or it would let the file go. */
static bool must_tell_first(const struct merge *merge)
{
    const struct offer *ours = &merge->ours;
    return offer_names_stamp(ours) != 0 && !offer_new_name(ours, merge->theirs) &&
           !offer_new_name(merge->theirs, ours);
}

/* S6: our bytes lose, if they are other ones. */
static may_yield int lose_bytes(struct merge *merge)
{
    const uint64_t mark = merge->ours.head.marks[FEED_DATA];
    if (mark == 0)
        return 0;
    int result = PLANT(SITE_LOSER_DROPPED)
                     ? 0
                     : conflict_lose(merge->site, &merge->ours, SITE_CONFLICT_WRITE, mark);
    return result < 0 ? result : drop_own(merge, FEED_BIT(FEED_DATA));
}

static may_yield int merge_fetched(struct merge *merge)
{
    struct fetch *fetch;
    int result = get_fetch(merge, &fetch);
    if (result != 0)
        return result;
    if (fetch_differs(fetch) && (result = lose_bytes(merge)) == 0)
        result = fetch_commit(fetch);
    if (result != 0)
        return result == -ESTALE ? -ERR_CHANGED : result;
    step_receive(&merge->step, FEED_DATA, fetch_mark(fetch));
    merge->entry->has_bytes = fetch_covers(fetch, merge->theirs);
    result = merge_run(merge, &merge->step);
    fetch_drop(merge->site, merge->ours.head.ino);
    return result;
}

static may_yield int merge_bytes(struct merge *merge)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    const uint64_t mark = theirs->head.marks[FEED_DATA], own = ours->head.marks[FEED_DATA];
    struct step *step = &merge->step;
    if (!S_ISREG(ours->head.mode) || offer_same(ours, theirs, FEED_DATA)) {
        step_receive(step, FEED_DATA, mark);
        return MERGE_NEXT;
    }
    if (merge->entry->has_bytes || (own != 0 && merge_is_later(merge, own, mark)) ||
        !are_privileges_settled(merge)) {
        merge->waits = true;
        return MERGE_NEXT;
    }
    if (must_tell_first(merge) || (ours->head.state & FEED_BUSY))
        return MERGE_WAITS;
    if (!(theirs->head.state & FEED_CARRIED)) {
        int result = merge_fetched(merge);
        return result == MERGE_WAITS && PLANT(SITE_NAME_FIRST) ? merge->waits = true,
                                                                 MERGE_NEXT : result;
    }
    int result = lose_bytes(merge);
    if (result != 0)
        return result;
    step_receive(step, FEED_DATA, mark);
    if (ours->head.flags & ATTR_INLINE) {
        step->head.expects |= FEED_BIT(FEED_DATA);
        step->head.sets |= FEED_BIT(FEED_DATA);
        return MERGE_NEXT;
    }
    result = put_bytes(merge);
    return result < 0 ? result : merge_run(merge, step);
}

/* ---- attributes ------------------------------------------------------------------------------ */

static may_yield int lose_part(struct merge *merge, enum feed_part part)
{
    static const enum site_conflict kinds[FEED_PARTS] = {[FEED_RIGHTS] = SITE_CONFLICT_RIGHTS,
                                                         [FEED_TIMES] = SITE_CONFLICT_TIMES,
                                                         [FEED_XATTRS] = SITE_CONFLICT_XATTRS,
                                                         [FEED_FLAGS] = SITE_CONFLICT_FLAGS,
                                                         [FEED_BORDER] = SITE_CONFLICT_SETTINGS};
    const struct wire_feed_inode *ours = &merge->ours.head;
    /* Times that follow from other changes are nobody's wish. */
    if (part == FEED_TIMES && !(ours->state & merge->theirs->head.state & FEED_TIMES_SET))
        return 0;
    return conflict_lose(merge->site, &merge->ours, kinds[part], ours->marks[part]);
}

/* Does a step alone not do? */
static bool needs_verbs(const struct merge *merge, enum feed_part part)
{
    const uint32_t acls =
        (merge->ours.head.flags | merge->theirs->head.flags) & (ATTR_ACL | ATTR_ACL_NEW);
    return !(FEED_BIT(part) & PLAIN_PARTS) || (part == FEED_RIGHTS && acls);
}

/* What the step cannot do for a part. */
static may_yield int take_part(struct merge *merge, enum feed_part part)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    const bool is_privileged = privileged_parts(theirs) & FEED_BIT(part);
    if (is_privileged && part == FEED_XATTRS && merge->step.head.sets)
        return merge_run(merge, &merge->step); /* bytes and rights come before a capability */
    int result = is_privileged ? check_privileges(merge, part) : 0;
    if (result < 0 || !needs_verbs(merge, part))
        return MIN(result, 0);
    const struct site_xattrs change = {part, ours->xattrs, theirs->xattrs,
                                       result == 1 ? capability : (struct slice){0}};
    return site_set_xattrs(merge->site, ours->head.ino, &change);
}

static may_yield int merge_part(struct merge *merge, enum feed_part part)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    const uint64_t own = ours->head.marks[part];
    struct step *step = &merge->step;
    const bool is_early = awaits_bytes(merge, part);
    int result = 0;
    if (!offer_same(ours, theirs, part)) {
        if ((own != 0 && merge_is_later(merge, own, theirs->head.marks[part])) ||
            (is_early && !(privileged_parts(ours) & FEED_BIT(part)))) {
            merge->waits = true;
            return MERGE_NEXT;
        }
        if (own != 0 && (result = lose_part(merge, part)) == 0 && needs_verbs(merge, part))
            return drop_own(merge, FEED_BIT(part));
        if (result == 0)
            result = part == FEED_BORDER ? merge_border(merge) : take_part(merge, part);
        if (result == -EBUSY && part == FEED_BORDER) {
            step->head.fills |= FEED_BIT(part);
            step->head.stamp = theirs->head.marks[part] + 1;
        } else if (result != 0) {
            return result;
        }
        step->head.sets |= FEED_BIT(part) & PLAIN_PARTS;
        step->head.expects |= FEED_BIT(part) & PLAIN_PARTS;
        step->head.drops |= FEED_BIT(part);
        if (is_early)
            return merge_run(merge, step);
    }
    step_receive(step, part, theirs->head.marks[part]);
    return MERGE_NEXT;
}

static may_yield int merge_parts(struct merge *merge)
{
    const uint32_t parts = offer_new_parts(merge->theirs, &merge->ours);
    int result = MERGE_NEXT;
    bool is_full = false;
    step_values(&merge->step, merge->theirs);
    for (uint32_t part = 0; part < FEED_PARTS && result == MERGE_NEXT; part++) {
        const struct wire_feed_step before = merge->step.head;
        if (parts & FEED_BIT(part))
            result = part == FEED_DATA ? merge_bytes(merge) : merge_part(merge, part);
        if (result == -ENOSPC && part == FEED_RIGHTS) { /* their attributes may make room */
            merge->step.head = before;
            is_full = true;
            result = MERGE_NEXT;
        }
    }
    if (result == MERGE_NEXT && merge->step.head.receives)
        return merge_run(merge, &merge->step);
    return result == MERGE_NEXT && is_full ? -ENOSPC : result;
}

/* ---- an inode that is not here --------------------------------------------------------------- */

/* What a step can give it. The rest follows as for an inode that lives. */
static void step_whole(struct merge *merge, uint64_t data_mark)
{
    const struct wire_feed_inode *theirs = &merge->theirs->head;
    struct wire_feed_step *head = &merge->step.head;
    const uint32_t xattrs = (theirs->state | merge->ours.head.state) & FEED_HAS_XATTRS;
    uint32_t parts = FEED_WHOLE & ~(xattrs ? FEED_BIT(FEED_XATTRS) : 0);
    head->does |= merge->ours.head.mode == 0 ? FEED_MAKES : 0;
    head->sets |= PLAIN_PARTS;
    head->expects = head->sets | FEED_BIT(FEED_DATA);
    if (needs_verbs(merge, FEED_RIGHTS)) {
        parts &= ~FEED_BIT(FEED_RIGHTS);
        head->inode.mode &= ~(uint32_t)(S_IRWXG | S_IRWXO); /* until its list is there */
    }
    step_receive(&merge->step, FEED_DATA, data_mark);
    if (awaits_bytes(merge, FEED_RIGHTS)) {
        parts &= ~FEED_BIT(FEED_RIGHTS);
        head->inode.mode &= ~set_id_bits(theirs->mode);
    }
    for (uint32_t part = FEED_DATA + 1; part < FEED_PARTS; part++)
        step_receive(&merge->step, part, parts & FEED_BIT(part) ? theirs->marks[part] : 0);
}

static may_yield int make_named(struct merge *merge, const struct offer_link *add)
{
    const struct wire_feed_inode *ours = &merge->ours.head, *theirs = &merge->theirs->head;
    struct fetch *fetch = NULL;
    int result = 0;
    if (theirs->state & FEED_CARRIED) { /* it may have been larger (G1 of fetch.c) */
        fetch_drop(merge->site, theirs->ino);
        if (fetch_exists(merge->site, theirs->ino))
            return MERGE_WAITS;
    }
    step_values(&merge->step, merge->theirs);
    if (S_ISREG(theirs->mode) && !(theirs->state & FEED_CARRIED)) {
        result = get_fetch(merge, &fetch);
        if (result == MERGE_WAITS && PLANT(SITE_NAME_FIRST) && ours->mode != 0)
            result = 0;
    } else if (S_ISREG(theirs->mode) && ours->mode != 0 && !(ours->flags & ATTR_INLINE)) {
        result = put_bytes(merge);
    } else {
        merge->step.head.sets = FEED_BIT(FEED_DATA);
    }
    if (result != 0)
        return result;
    step_whole(merge, fetch                   ? fetch_mark(fetch)
                      : merge->entry->fetches ? 0
                                              : theirs->marks[FEED_DATA]);
    result = merge_place(merge, add);
    if (result == MERGE_OVER && ino_site(theirs->ino) == INO_SITE_REPORT)
        conflict_heard(merge->site, merge->theirs);
    return result;
}

/* A removed inode comes back with other bytes. Their capability follows, if they have one. */
static may_yield int disarm(struct merge *merge)
{
    const int result =
        client_removexattr(merge->site->client, &site_root, merge->ours.head.ino, capability);
    return result == -ENODATA || result == -ESTALE ? -ERR_CHANGED
           : result < 0                            ? result
                                                   : MERGE_AGAIN;
}

static may_yield int merge_missing(struct merge *merge)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    const struct offer_link *add = offer_new_name(theirs, ours);
    struct client_file *open = NULL;
    /* If we have removed it, the other site says whether it stays. */
    if (!add || offer_names_stamp(ours) != 0 || (ours->head.state & (FEED_GOING | FEED_BUSY)))
        return MERGE_WAITS;
    if ((marked_parts(theirs) & FEED_WHOLE) != FEED_WHOLE) {
        merge->entry->verdict |= SITE_WHOLE;
        return MERGE_WAITS;
    }
    if (marked_parts(ours) != 0)
        return drop_own(merge, marked_parts(ours));
    int result = ours->head.mode == 0 ||
                         (ours->head.state & FEED_NAMELESS && !(theirs->head.state & FEED_CARRIED))
                     ? 0
                     : client_open(merge->site->client, &site_keeper, ours->head.ino, &open);
    if (result < 0)
        return result == -ESTALE ? -ERR_CHANGED : result;
    result = ours->head.flags & ATTR_CAPABLE ? disarm(merge) : make_named(merge, add);
    if (open)
        (void)client_release(open); /* nothing was written by it */
    return result;
}

/* ---- one offer ------------------------------------------------------------------------------- */

/* Is our inode of that number another one? Then this site was not empty when it joined. */
static bool is_other(const struct wire_feed_inode *ours, const struct wire_feed_inode *theirs)
{
    if (ours->mode == 0 || theirs->mode == 0 || ours->ino == CFS_ROOT_INO)
        return false;
    return (ours->mode & S_IFMT) != (theirs->mode & S_IFMT) ||
           (ours->btime.ns != theirs->btime.ns && ino_site(ours->ino) < INO_SITE_REPORT);
}

static may_yield int merge_once(struct merge *merge)
{
    const struct offer *ours = &merge->ours, *theirs = merge->theirs;
    step_init(&merge->step, ours);
    int result = site_clear_parking(merge->site, ours);
    if (result == MERGE_NEXT)
        result = merge_unpark(merge);
    if (!offer_lives(ours) && ours->head.marks[FEED_DATA] != 0) /* it may be open, and written */
        fetch_drop(merge->site, ours->head.ino);
    if (result == MERGE_NEXT)
        result = drop_seen(merge);
    if (result != MERGE_NEXT)
        return result;
    if (!offer_has_news(theirs, ours))
        return MERGE_OVER;
    if (is_other(&ours->head, &theirs->head))
        return -ENOTUNIQ;
    /* A border of this very turn may have made the volume one that is sent. */
    if ((ours->head.state & FEED_UNSEEDED) ||
        (ours->head.mode != 0 && (ours->head.state & FEED_NOT_SENT)))
        return MERGE_WAITS;
    if (offer_lives(theirs) && !offer_lives(ours))
        return merge_missing(merge);
    result = offer_lives(theirs) ? merge_parts(merge) : MERGE_NEXT;
    if (result == MERGE_NEXT)
        result = merge_names(merge);
    return result == MERGE_NEXT ? MERGE_WAITS : result;
}

static uint32_t look_flags(const struct offer *theirs)
{
    const uint32_t parts = offer_lives(theirs) ? marked_parts(theirs) : 0;
    const uint32_t data = FEED_BIT(FEED_DATA);
    const bool has_names = offer_names_stamp(theirs) != 0;
    const bool recalls = has_names || (parts & (data | privileged_parts(theirs)));
    const bool may_unite = has_names && (theirs->head.ino & META_INO_DIR); /* lists decide that */
    const bool lists = parts & (data | FEED_BIT(FEED_RIGHTS) | FEED_BIT(FEED_XATTRS));
    return (recalls ? LOOK_RECALLS : 0) | (lists || may_unite ? LOOK_XATTRS : 0);
}

static may_yield int merge_entry(struct batch *batch, struct entry *entry)
{
    struct merge *merge = mem_alloc(sizeof *merge);
    const uint64_t ino = entry->theirs->head.ino;
    int result = MERGE_AGAIN;
    for (uint32_t looks = 0, changed = 0; result == MERGE_AGAIN; looks++) {
        *merge = (struct merge){batch->site, batch, entry, entry->theirs, .waits = false};
        result = site_look_for(batch->site, entry->theirs, look_flags(entry->theirs), &merge->ours);
        if (result == 0)
            result = merge_once(merge);
        offer_fini(&merge->ours);
        if (result == -ERR_CHANGED)
            result = ++changed < CHANGED_MAX ? MERGE_AGAIN : MERGE_WAITS;
        if (result == MERGE_AGAIN && looks == LOOKS_MAX)
            result = MERGE_WAITS;
    }
    mem_free(merge);
    log_debug("site-offer", "ino=%llx hard=%d result=%d", (unsigned long long)ino, batch->hard,
              result);
    if (result == MERGE_OVER || !offer_lives(entry->theirs))
        fetch_drop(batch->site, ino);
    if (result == MERGE_OVER) {
        entry->verdict |= SITE_DONE;
        batch->site->stats.merged++;
    }
    if (result != -ERR_NOT_APPLIER && (result < 0 || result == MERGE_OVER))
        site_note_stuck(batch->site, ino, MIN(result, 0));
    entry->state = result < 0 ? MERGE_WAITS : (enum merge_result)result;
    return result == -ERR_NOT_APPLIER ? result : 0;
}

/* ---- all of them ----------------------------------------------------------------------------- */

/* Its directory is new, too, and is still to be merged. */
static bool is_too_early(const struct batch *batch, const struct entry *entry)
{
    const struct offer_link *add = offer_new_name(entry->theirs, &(struct offer){0});
    const struct entry *dir = add ? find_entry(batch, add->dir) : NULL;
    return dir && dir->state <= MERGE_BLOCKED && dir->theirs->head.marks[FEED_DATA] != 0 &&
           (entry->theirs->head.state & FEED_CARRIED);
}

static may_yield int try_entry(void *context, uint32_t index)
{
    struct batch *batch = context;
    struct entry *entry = &batch->entries[index];
    if (entry->state > MERGE_BLOCKED || (!batch->hard && is_too_early(batch, entry)))
        return 0;
    return merge_entry(batch, entry);
}

static bool is_blocked(const struct batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        if (batch->entries[i].state <= MERGE_BLOCKED)
            return true;
    }
    return false;
}

static may_yield int make_passes(struct batch *batch)
{
    int result = 0;
    for (uint32_t pass = 0; result == 0 && pass < PASSES_MAX && is_blocked(batch); pass++) {
        const struct gather_width width = {"site-merge", batch->hard ? 1 : SITE_WIDTH};
        batch->progress = false;
        result = gather_each(batch->count, width, try_entry, batch);
        if (batch->hard && !batch->progress)
            break;
        batch->hard = !batch->progress;
    }
    return result;
}

int site_merge(struct site *site, const struct offers *offers, uint8_t *ret_verdicts)
{
    struct batch batch = {site, mem_zalloc((offers->count + 1) * sizeof(struct entry)),
                          offers->count, .hard = false};
    int result = 0;
    for (uint32_t i = 0; i < batch.count; i++)
        batch.entries[i].theirs = &offers->all[i];
    qsort(batch.entries, batch.count, sizeof *batch.entries, entry_order);
    for (uint32_t i = 1; i < batch.count; i++) {
        if (entry_order(&batch.entries[i - 1], &batch.entries[i]) == 0)
            result = -ERR_CORRUPT_WIRE;
    }
    if (result == 0)
        result = make_passes(&batch);
    for (uint32_t i = 0; i < batch.count; i++) {
        const struct entry *entry = &batch.entries[i];
        ret_verdicts[entry->theirs - offers->all] = entry->verdict;
        if (batch.wants &&
            (entry->is_needed || entry->state <= MERGE_BLOCKED)) /* so that all meet in one turn */
            ino_set_add(&site->wants, entry->theirs->head.ino);
    }
    mem_free(batch.entries);
    return result;
}
