/* SPDX-License-Identifier: MIT */
/* What a site offers in its turn.
 *
 * Each group has a cursor that goes round its feed. A turn takes the inodes that the other site
 * wants, then the next ones of the groups that have news. It adds what these need on the other
 * site: their new directories, and the heirs of the names that they have lost.
 *
 * Wants may fill a turn, because offers that need each other have to meet. But the next turn then
 * takes fewer of them, so they do not starve the feeds. What is left out comes by its feed.
 *
 * Offers get their bytes in the order in which they were asked for. A cursor goes back to the first
 * inode that has found no room. So large offers delay what is behind them, but do not starve it.
 *
 * The feeds alone say what is left to do. A memo only saves work: an offer that has not changed is
 * not made again at once, and a file that is being written is left alone for a while. */
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "site/site_internal.h"

enum {
    LISTED_MAX = SITE_OFFERS_MAX / 2, /* the rest is for what they need */
    WANTS_FEW = SITE_OFFERS_MAX / 2,  /* these leave room for the feeds */
    MEMOS = 1 << 14,
    BYTES_MAX = SITE_TURN_BYTES_MAX - SITE_WANTS_MAX * 8 - SITE_OFFERS_MAX,
    WANTS_FEW_BYTES = BYTES_MAX / 4, /* these leave room for the largest offer */
    BUSY_BYTES_PER_S = 200 << 20,    /* the two sites compare a file at about this rate */
    TRIES_MAX = 6,
};
#define AGAIN_NS (200 * NS_PER_MS) /* doubles with each try */
#define DONE_NS  (5 * NS_PER_S)    /* its receipts come before that */
#define BUSY_NS  (30 * NS_PER_S)   /* at most for the size of a file: it may be holes */

struct memo {
    uint64_t ino;
    uint64_t digest;   /* of its last offer, */
    uint64_t until_ns; /* which is not made again before that */
    uint64_t busy_ns;  /* its write lease is not recalled before that; 0: it had none */
    uint32_t tries;
};

struct feed {
    uint64_t cursor;
    uint64_t due_ns; /* the next round begins then; 0: when there is news */
};

struct collector {
    struct feed *feeds; /* by the index of their groups */
    uint32_t feed_count;
    uint32_t next_feed;
    uint32_t wants_max; /* that the next turn takes */
    struct offers sent;
    bool watched[MAP_NODES_MAX + 1];
    struct memo memos[MEMOS];
    struct memo spare; /* for an inode whose place another one keeps; it lasts until the next one */
};

void offers_fini(struct offers *offers)
{
    for (uint32_t i = 0; i < offers->count; i++)
        offer_fini(&offers->all[i]);
    mem_free(offers->all);
    *offers = (struct offers){0};
}

void collector_init(struct site *site)
{
    site->collector = mem_zalloc(sizeof *site->collector);
    site->collector->feed_count = map_client_view(site->options.map)->header->meta_groups;
    site->collector->feeds = mem_zalloc(site->collector->feed_count * sizeof(struct feed));
}

static void make_due(struct feed *feed, uint64_t at_ns)
{
    feed->due_ns = feed->due_ns ? MIN(feed->due_ns, at_ns) : at_ns;
}

static uint32_t feed_index(const struct site *site, uint64_t ino)
{
    const struct map_view *view = site_view(site);
    return (uint32_t)(map_view_of_ino(view, ino) - view->groups);
}

static void look_again(struct site *site, uint64_t ino, uint64_t at_ns)
{
    make_due(&site->collector->feeds[feed_index(site, ino)], at_ns);
}

void collector_reset(struct site *site)
{
    struct collector *collector = site->collector;
    memset(collector->memos, 0, sizeof collector->memos);
    offers_fini(&collector->sent);
    collector->wants_max = SITE_WANTS_MAX;
    for (uint32_t i = 0; i < collector->feed_count; i++)
        make_due(&collector->feeds[i], env_now_ns());
}

uint64_t collector_due_ns(const struct site *site)
{
    struct feed first = {0};
    for (uint32_t i = 0; i < site->collector->feed_count; i++) {
        const struct feed *feed = &site->collector->feeds[i];
        if (feed->cursor != 0 || feed->due_ns != 0)
            make_due(&first, feed->cursor ? env_now_ns() : feed->due_ns);
    }
    return first.due_ns;
}

/* ---- news ------------------------------------------------------------------------------------ */

struct watch {
    struct site *site;
    uint32_t node;
};

/* A group of metadata that the node leads, or 0. */
static uint32_t group_of_node(const struct site *site, uint32_t node)
{
    const struct map_view *view = map_client_view(site->options.map);
    for (uint32_t i = 0; i < view->header->meta_groups; i++) {
        if (view->groups[i].primary == node)
            return view->groups[i].id;
    }
    return 0;
}

static may_yield void watch_fiber(void *arg)
{
    struct watch *watch = arg;
    struct site *site = watch->site;
    struct client_feed_call call = {.type = RPC_FEED_WAIT};
    while (site->term != 0 && line_is_heard(site) &&
           (call.group = group_of_node(site, watch->node)) != 0) {
        const int result = client_feed_call(site->client, &call);
        const struct map_view *view = site_view(site);
        const uint32_t count = result == 0 ? call.rep.tail_bytes / sizeof(uint32_t) : 0;
        for (uint32_t i = 0; i < count; i++) {
            const struct map_group *group =
                map_view_group(view, ((uint32_t *)(void *)call.tail)[i]);
            if (group && group->kind == MAP_GROUP_META)
                make_due(&site->collector->feeds[group - view->groups], env_now_ns());
        }
        mem_free(call.tail);
        call.req.change = result == 0 ? call.rep.cookie : 0;
        if (count > 0)
            waitq_wake_all(&site->news);
        fiber_sleep(result == 0 ? AGAIN_NS / 10 : AGAIN_NS); /* one answer for many changes */
    }
    site->collector->watched[watch->node] = false;
    mem_free(watch);
}

void collector_watch(struct site *site)
{
    const struct map_view *view = map_client_view(site->options.map);
    for (uint32_t i = 0; site->term != 0 && i < view->header->meta_groups; i++) {
        const uint32_t node = view->groups[i].primary;
        if (node == 0 || site->collector->watched[node])
            continue;
        site->collector->watched[node] = true;
        struct watch *watch = mem_alloc(sizeof *watch);
        *watch = (struct watch){site, node};
        fiber_spawn("site-watch", watch_fiber, watch);
    }
}

/* ---- rows that need not travel --------------------------------------------------------------- */

/* Let its marks go, or its receipts, or both. Each step also folds the rows into the ledger. */
static may_yield int let_go(struct site *site, const struct offer *offer, bool marks, bool receipts)
{
    struct step step;
    uint32_t at = 0;
    int result;
    do {
        step_init(&step, offer);
        step.head.drops = marks ? FEED_BIT(FEED_PARTS) - 1 : 0;
        step.head.forgets = receipts ? FEED_BIT(FEED_PARTS) - 1 : 0;
        for (; at < offer->head.link_count && step.head.note_count + 2 <= FEED_NOTES_MAX; at++) {
            const struct offer_link *link = &offer->links[at];
            if (marks && link->mark)
                step_note(&step, FEED_DROP, link, link->mark);
            if (receipts && link->receipt)
                step_note(&step, FEED_FORGET, link, link->receipt);
        }
        result = step_run(site, &step);
    } while (result == 0 && at < offer->head.link_count);
    return result;
}

/* ---- one turn -------------------------------------------------------------------------------- */

enum why {
    WHY_LISTED,
    WHY_WANTED, /* by the other site, or as an heir: it is offered whatever it has */
    WHY_PARENT, /* it is offered if its name has a mark */
};

struct turn {
    struct site *site;
    struct ino_set inos; /* that were asked for, */
    uint8_t whys[SITE_WANTS_MAX];
    uint32_t first; /* and from where on they are read now */
    uint32_t bytes;
    struct offer offers[SITE_WANTS_MAX]; /* of each; head.ino 0: it has none */
};

static void ask_for(struct turn *turn, uint64_t ino, enum why why)
{
    const uint32_t count = turn->inos.count;
    ino_set_add(&turn->inos, ino);
    if (turn->inos.count == count)
        return;
    turn->whys[count] = (uint8_t)why;
    turn->offers[count] = (struct offer){0};
}

/* A file that waits for its recall keeps its place. Else two of them would push each other out, and
 * wait anew for ever. The one that comes second has no memory, and is recalled at once. */
static struct memo *memo_of(const struct site *site, uint64_t ino)
{
    struct memo *memo = &site->collector->memos[hash_u64(ino) % MEMOS];
    if (memo->ino == ino)
        return memo;
    if (memo->busy_ns != 0 && env_now_ns() < memo->busy_ns + BUSY_NS) {
        site->collector->spare = (struct memo){.ino = ino, .busy_ns = env_now_ns()};
        return &site->collector->spare;
    }
    *memo = (struct memo){.ino = ino};
    return memo;
}

/* A version ends when its writer closes the file. To recall the lease costs him time, so that is
 * done only if he keeps it. True: do it now. */
static bool may_recall(struct site *site, const struct offer *offer)
{
    struct memo *memo = memo_of(site, offer->head.ino);
    const uint64_t now_ns = env_now_ns(); /* after memo_of, so that a spare memo is due */
    const uint64_t pass_ns = offer->head.size / (BUSY_BYTES_PER_S / 1000) * NS_PER_MS;
    if (memo->busy_ns == 0)
        memo->busy_ns = now_ns + (AGAIN_NS << memo->tries) + MIN(pass_ns, BUSY_NS);
    if (now_ns < memo->busy_ns) {
        look_again(site, offer->head.ino, memo->busy_ns);
        return false;
    }
    memo->busy_ns = 0;
    memo->tries = offer_has_marks(offer) ? 0 : MIN(memo->tries + 1, (uint32_t)TRIES_MAX);
    return true;
}

static bool is_offered(struct site *site, const struct offer *offer, enum why why)
{
    if (why == WHY_WANTED)
        return true;
    if (why == WHY_PARENT)
        return offer_new_name(offer, &(struct offer){0}) != NULL;
    if (!offer_has_marks(offer) && !offer_has_receipts(offer))
        return false;
    const struct memo *memo = memo_of(site, offer->head.ino);
    if (memo->digest != offer_digest(offer) || env_now_ns() >= memo->until_ns)
        return true;
    look_again(site, offer->head.ino, memo->until_ns);
    return false;
}

static uint32_t xattrs_flag(const struct wire_feed_inode *head)
{
    const bool has_marks = head->marks[FEED_RIGHTS] || head->marks[FEED_XATTRS];
    return has_marks && (head->state & FEED_HAS_XATTRS) ? LOOK_XATTRS : 0;
}

/* 1: the offer is to be made. */
static may_yield int read_offer(struct site *site, uint64_t ino, enum why why, struct offer *offer)
{
    uint32_t flags = LOOK_DURABLE; /* S4 */
    int result = site_look(site, ino, flags, offer);
    if (result < 0)
        return result;
    const struct wire_feed_inode *head = &offer->head;
    if ((head->state & FEED_BUSY) && why == WHY_LISTED && !may_recall(site, offer))
        return 0;
    flags |= head->state & FEED_BUSY ? LOOK_RECALLS : 0;
    /* Each look may find new marks. One without its attributes would say that there are none. */
    for (uint32_t had = LOOK_DURABLE; result == 0 && (flags |= xattrs_flag(head)) != had;
         had = flags) {
        offer_fini(offer);
        result = site_look(site, ino, flags, offer);
    }
    if (result == 0)
        result = site_clear_parking(site, offer);
    if (result < 0)
        return result;
    if (head->state & FEED_NOT_SENT) {
        if (head->link_count > OFFER_LINKS_MAX) /* the look may have left some out */
            look_again(site, ino, env_now_ns());
        return let_go(site, offer, true, true);
    }
    if (PLANT(SITE_TOMBSTONE_EARLY) && !offer_lives(offer))
        result = let_go(site, offer, true, false);
    if ((head->state & FEED_LEASED) && !offer_has_marks(offer))
        result = let_go(site, offer, false, false);
    if (head->state & FEED_BUSY)
        look_again(site, ino, env_now_ns() + AGAIN_NS);
    return result < 0 ? result : is_offered(site, offer, why);
}

/* Ask for what the other site needs beside it. */
static may_yield int complete(struct turn *turn, struct offer *offer)
{
    offer_cut_links(offer);
    for (uint32_t i = 0; i < offer->head.link_count; i++) {
        struct offer_link *link = &offer->links[i];
        int result =
            link->flags & FEED_REPLACED ? site_find(turn->site, link_place(link), &link->heir) : 0;
        if (result < 0)
            return result;
        if (link->heir != 0)
            ask_for(turn, link->heir, WHY_WANTED);
        if (link->flags & FEED_PRESENT)
            ask_for(turn, link->dir, WHY_PARENT);
    }
    if (offer->head.marks[FEED_DATA] == 0 || !offer_lives(offer)) {
        offer->head.state &= ~(uint32_t)FEED_CARRIED;
        offer->data.bytes = 0;
    }
    offer_renumber(offer, site_view(turn->site)->site->settings.ids, false);
    return 0;
}

static may_yield int collect_one(void *context, uint32_t index)
{
    struct turn *turn = context;
    const uint64_t ino = turn->inos.all[turn->first + index];
    struct offer offer = {0};
    if (turn->bytes > BYTES_MAX)
        return 0; /* those before it have taken all room */
    int result = read_offer(turn->site, ino, turn->whys[turn->first + index], &offer);
    const bool offers = result == 1 && (result = complete(turn, &offer)) == 0;
    if (result == 0 && !(offer.head.state & FEED_BUSY) && turn->site->stuck_error == -ERR_TIMED_OUT)
        site_note_stuck(turn->site, ino, 0); /* the mount has let go */
    if (offers) {
        turn->bytes += offer_bytes(&offer);
        turn->offers[turn->first + index] = offer;
        return 0;
    }
    offer_fini(&offer);
    if (result < 0)
        look_again(turn->site, ino, env_now_ns() + (result == -ERR_CHANGED ? 0 : DONE_NS));
    if (result < 0 && result != -ERR_CHANGED && result != -ERR_NOT_APPLIER)
        site_note_stuck(turn->site, ino, result);
    return result == -ERR_NOT_APPLIER ? result : 0;
}

static may_yield int list_feed(struct turn *turn, uint32_t index)
{
    struct site *site = turn->site;
    struct feed *feed = &site->collector->feeds[index];
    struct client_feed_call call = {.type = RPC_FEED_LIST,
                                    .group = site_view(site)->groups[index].id,
                                    .req = {.offset = feed->cursor}};
    if (feed->cursor == 0)
        feed->due_ns = 0; /* what comes from now on is news */
    int result = client_feed_call(site->client, &call);
    const uint64_t *inos = (const uint64_t *)(const void *)call.tail;
    const uint32_t count = result == 0 ? call.rep.tail_bytes / sizeof *inos : 0;
    uint32_t taken = 0;
    for (; taken < count && turn->inos.count < LISTED_MAX + turn->first; taken++)
        ask_for(turn, inos[taken], WHY_LISTED);
    if (result == 0)
        feed->cursor = taken < count ? inos[taken] : call.rep.eof ? 0 : call.rep.cookie;
    mem_free(call.tail);
    return result;
}

static may_yield int list_feeds(struct turn *turn)
{
    struct collector *collector = turn->site->collector;
    const uint64_t now_ns = env_now_ns();
    int result = 0;
    turn->first = MIN(turn->inos.count, SITE_OFFERS_MAX / 4u);
    for (uint32_t i = 0; i < collector->feed_count && result == 0; i++) {
        const struct feed *feed = &collector->feeds[collector->next_feed];
        if (turn->inos.count >= LISTED_MAX + turn->first)
            break;
        if (feed->cursor != 0 || (feed->due_ns != 0 && feed->due_ns <= now_ns))
            result = list_feed(turn, collector->next_feed);
        collector->next_feed = (collector->next_feed + 1) % collector->feed_count;
    }
    turn->first = 0;
    return result;
}

/* The inodes from `end` on have found no room. The next turn begins behind the last feed that has
 * had some, or else with the first one that has had none. */
static void go_back(struct turn *turn, uint32_t end)
{
    struct site *site = turn->site;
    struct collector *collector = site->collector;
    uint32_t want_bytes = 0;
    for (uint32_t i = turn->inos.count; i-- > end;) {
        if (turn->whys[i] == WHY_LISTED) {
            collector->next_feed = feed_index(site, turn->inos.all[i]);
            collector->feeds[collector->next_feed].cursor = turn->inos.all[i];
        }
    }
    for (uint32_t i = 0; i < end; i++) {
        if (turn->whys[i] == WHY_LISTED)
            collector->next_feed =
                (feed_index(site, turn->inos.all[i]) + 1) % collector->feed_count;
        else if (turn->offers[i].head.ino != 0)
            want_bytes += offer_bytes(&turn->offers[i]);
    }
    if (want_bytes > WANTS_FEW_BYTES)
        collector->wants_max = 0;
}

/* Move the offers that have room to `sent`. Returns the index of the first one that has none. */
static uint32_t take_fitting(const struct turn *turn, struct offers *sent)
{
    uint32_t bytes = 0;
    for (uint32_t i = 0; i < turn->inos.count; i++) {
        if (turn->offers[i].head.ino == 0)
            continue;
        bytes += offer_bytes(&turn->offers[i]);
        if (bytes > BYTES_MAX)
            return i;
        sent->all[sent->count++] = turn->offers[i];
    }
    return turn->inos.count;
}

int collector_collect(struct site *site, const struct ino_set *wants,
                      const struct offers **ret_offers)
{
    struct collector *collector = site->collector;
    struct offers *sent = &collector->sent;
    const uint32_t wanted = MIN(wants->count, collector->wants_max);
    struct turn *turn = mem_alloc(sizeof *turn); /* ask_for clears what is used of it */
    turn->site = site;
    turn->inos.count = turn->first = turn->bytes = 0;
    offers_fini(sent);
    sent->all = mem_alloc(SITE_OFFERS_MAX * sizeof *sent->all);
    for (uint32_t i = 0; i < wanted; i++)
        ask_for(turn, wants->all[i], WHY_WANTED);
    collector->wants_max = wanted > WANTS_FEW ? WANTS_FEW : SITE_WANTS_MAX;
    int result = list_feeds(turn);
    const uint32_t listed_end = turn->inos.count;
    while (result == 0 && turn->first < turn->inos.count) {
        const uint32_t end = turn->inos.count;
        const struct gather_width width = {"site-collect", SITE_WIDTH};
        result = gather_each(end - turn->first, width, collect_one, turn);
        turn->first = end;
    }
    const uint32_t fitting = take_fitting(turn, sent);
    if (fitting < listed_end)
        go_back(turn, fitting);
    for (uint32_t i = fitting; i < turn->inos.count; i++) {
        look_again(site, turn->inos.all[i], env_now_ns());
        offer_fini(&turn->offers[i]);
    }
    mem_free(turn);
    *ret_offers = sent;
    return result;
}

/* ---- verdicts -------------------------------------------------------------------------------- */

struct judging {
    struct site *site;
    const uint8_t *verdicts;
};

static may_yield int judge_one(void *context, uint32_t index)
{
    const struct judging *judging = context;
    struct site *site = judging->site;
    const struct offer *offer = &site->collector->sent.all[index];
    const uint8_t verdict = judging->verdicts[index];
    struct memo *memo = memo_of(site, offer->head.ino);
    const uint64_t digest = offer_digest(offer);
    int result = 0;
    if (offer_has_marks(offer) || offer_has_receipts(offer)) {
        memo->tries = memo->digest == digest ? MIN(memo->tries + 1, (uint32_t)TRIES_MAX) : 0;
        memo->digest = digest;
        memo->until_ns = env_now_ns() + (verdict & SITE_DONE ? DONE_NS : AGAIN_NS << memo->tries);
        if (offer_has_marks(offer) || !(verdict & SITE_TAKEN))
            look_again(site, offer->head.ino, memo->until_ns);
    }
    if ((verdict & SITE_TAKEN) && offer_has_receipts(offer))
        result = let_go(site, offer, false, true);
    if (result == 0 && (verdict & SITE_WHOLE)) {
        struct step step;
        step_init(&step, offer);
        step.head.fills = FEED_BIT(FEED_PARTS) - 1;
        result = step_run(site, &step);
    }
    return result == -ERR_NOT_APPLIER ? result : 0; /* else it is offered again */
}

int collector_judged(struct site *site, struct slice verdicts)
{
    struct offers *sent = &site->collector->sent;
    struct judging judging = {site, verdicts.data};
    const struct gather_width width = {"site-judged", SITE_WIDTH};
    int result = verdicts.bytes == sent->count
                     ? gather_each(sent->count, width, judge_one, &judging)
                     : -ERR_CORRUPT_WIRE;
    offers_fini(sent);
    return result;
}
