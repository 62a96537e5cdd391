/* SPDX-License-Identifier: MIT */
/* The steward of a limit: the group of the volume's directory, which shares out what there may be
 * (theory in quota.c). */
#include "meta/quota.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/mem.h"
#include "env/gather.h"
#include "meta/trash.h"

enum { TELL_WIDTH = 32, SPARE_PARTS = 64 /* of a limit: the trash gives one ahead at most */ };
#define TELL_NS  (2 * NS_PER_S)
#define PAUSE_NS (20 * NS_PER_MS)  /* between two rounds, when there was nothing left */
#define HOPE_NS  (2 * NS_PER_S)    /* for deleted files to go */
#define LULL_NS  (200 * NS_PER_MS) /* so long after a refusal, another shortage begins */

/* What the trash of a group has of an owner. */
struct offer {
    uint32_t group;
    uint32_t oldest_s;
    struct quota_amount has;
    struct quota_amount share; /* that it is to give up */
};

/* What the last round has said about the trash, and what was asked of it since. */
struct offers {
    struct offer *all;
    uint32_t count;
    bool gives;
    struct quota_amount wanted;
};

/* What is left of a limit. */
struct pot {
    struct htable_node node; /* in mg->pots */
    struct quota_id whose;
    struct fiber_mutex mutex;
    struct quota_amount most; /* the limit, */
    struct quota_amount left; /* and what no group has */
    struct quota_amount over; /* or what they have beyond it */
    uint64_t since;
    uint64_t asked_ns;   /* when all groups were asked last */
    bool known;          /* left is */
    bool empty;          /* it did not do then, */
    bool leaves;         /* and deleted files were about to go */
    uint64_t began_ns;   /* when that began */
    uint64_t short_ns;   /* since when it has not done; 0: it does */
    uint64_t refused_ns; /* when somebody was refused last; 0: nobody was */
    struct offers offers;
    struct quota_amount given; /* by the trash without a long pause, */
    uint64_t given_ns;         /* until then */
};

void steward_fini(struct meta_group *mg)
{
    struct htable_node *node;
    while ((node = htable_any(&mg->pots))) {
        htable_remove(&mg->pots, node);
        struct pot *pot = container_of(node, struct pot, node);
        mem_free(pot->offers.all);
        mem_free(pot);
    }
    htable_fini(&mg->pots);
}

static struct pot *pot_take(struct meta_group *mg, const struct quota_id *whose)
{
    struct htable_node *node;
    for (node = htable_first(&mg->pots, hash_bytes(whose, sizeof *whose, 0)); node;
         node = htable_next(node)) {
        struct pot *pot = container_of(node, struct pot, node);
        if (memcmp(&pot->whose, whose, sizeof *whose) == 0)
            return pot;
    }
    struct pot *pot = mem_zalloc(sizeof *pot);
    pot->whose = *whose;
    fiber_mutex_init(&pot->mutex);
    htable_insert(&mg->pots, &pot->node, hash_bytes(whose, sizeof *whose, 0));
    return pot;
}

/* A message to all groups. */
struct round {
    struct meta_service *service;
    struct wire_quota_tell_req body;
    uint64_t deadline_ns;
    struct quota_amount sum;
    bool leaves;
    const struct offers *shares; /* NULL: the trash gives nothing */
    struct offers offers;        /* in the answers */
    uint32_t count;
    uint32_t groups[MAP_GROUPS_MAX];
};

static struct wire_quota_tell_req body_for(const struct round *round, uint32_t group)
{
    struct wire_quota_tell_req body = round->body;
    for (uint32_t i = 0; round->shares && i < round->shares->count; i++) {
        if (round->shares->all[i].group == group)
            body.share = round->shares->all[i].share;
    }
    body.lacks = body.share.bytes > 0 || body.share.inodes > 0;
    return body;
}

static void note_offer(struct round *round, uint32_t group, const struct wire_quota_tell_rep *reply)
{
    struct offers *offers = &round->offers;
    offers->gives |= reply->gives != 0;
    if (reply->offer.inodes == 0)
        return;
    if (!offers->all)
        offers->all = mem_alloc(round->count * sizeof offers->all[0]);
    offers->all[offers->count++] =
        (struct offer){.group = group, .oldest_s = reply->oldest_s, .has = reply->offer};
}

static may_yield int tell_group(void *context, uint32_t index)
{
    struct round *round = context;
    const struct wire_quota_tell_req body = body_for(round, round->groups[index]);
    struct wire_quota_tell_rep reply;
    struct map_ask ask = {
        .type = RPC_QUOTA_TELL,
        .route = MAP_ROUTE_GROUP,
        .group = round->groups[index],
        .body = &body,
        .deadline_ns = round->deadline_ns,
    };
    int result = map_ask(&round->service->asker, &ask);
    if (result >= 0 && !rpc_reply_body(&ask.rpc, &reply, sizeof reply, NULL))
        result = -ERR_CORRUPT_WIRE;
    map_ask_fini(&ask);
    if (result < 0)
        return result;
    round->sum.bytes += reply.has.bytes;
    round->sum.inodes += reply.has.inodes;
    round->leaves |= reply.leaves != 0;
    note_offer(round, ask.group, &reply);
    return 0;
}

static struct round *round_new(struct meta_group *mg, const struct pot *pot)
{
    const struct map_view *view = map_client_view(mg->service->map);
    struct round *round = mem_zalloc(sizeof *round);
    round->service = mg->service;
    round->body = (struct wire_quota_tell_req){
        .whose = pot->whose, .since = pot->since, .number = meta_next_order(mg)};
    round->deadline_ns = env_now_ns() + TELL_NS;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        if (view->groups[i].kind == MAP_GROUP_META)
            round->groups[round->count++] = view->groups[i].id;
    }
    return round;
}

static may_yield int round_run(struct round *round)
{
    const struct gather_width width = {"meta-quota", TELL_WIDTH};
    return gather_each(round->count, width, tell_group, round);
}

/* What there is more in a than in b. */
static struct quota_amount beyond(const struct quota_amount *a, const struct quota_amount *b)
{
    return (struct quota_amount){quota_rest(a->bytes, b->bytes), quota_rest(a->inodes, b->inodes)};
}

/* Have all groups give back what they do not use. */
static may_yield int collect(struct meta_group *mg, struct pot *pot)
{
    if (pot->empty) /* who tries again and again costs little */
        fiber_sleep_until(pot->asked_ns + PAUSE_NS);
    pot->began_ns = env_now_ns();
    struct round *round = round_new(mg, pot);
    int result = round_run(round);
    pot->asked_ns = env_now_ns();
    pot->known = result == 0;
    pot->leaves = round->leaves;
    pot->left = beyond(&pot->most, &round->sum);
    pot->over = beyond(&round->sum, &pot->most);
    mem_free(pot->offers.all);
    pot->offers = round->offers;
    mem_free(round);
    return result < 0 ? -ERR_BUSY : 0;
}

/* ---- room from the trash (Q6) ---------------------------------------------------------------- */

static int by_age(const void *a, const void *b)
{
    const struct offer *left = a, *right = b;
    if (left->oldest_s != right->oldest_s)
        return left->oldest_s < right->oldest_s ? -1 : 1;
    return left->group < right->group ? -1 : left->group > right->group;
}

/* The groups with the oldest files give what is wanted. False: all have less than is missing. */
static bool share_out(struct offers *offers, struct quota_amount missing,
                      struct quota_amount wanted)
{
    if (offers->count > 0)
        qsort(offers->all, offers->count, sizeof offers->all[0], by_age);
    for (uint32_t i = 0; i < offers->count; i++) {
        struct offer *offer = &offers->all[i];
        offer->share = (struct quota_amount){MIN(offer->has.bytes, wanted.bytes),
                                             MIN(offer->has.inodes, wanted.inodes)};
        wanted = beyond(&wanted, &offer->has);
        missing = beyond(&missing, &offer->has);
    }
    return missing.bytes == 0 && missing.inodes == 0;
}

static uint64_t missing_of(uint64_t need, uint64_t left, uint64_t over)
{
    return need > left ? need - left + over : 0;
}

/* Who keeps coming back gets twice as much each time, so he does not wait for each file. */
static uint64_t wanted_of(uint64_t missing, uint64_t given, uint64_t most)
{
    return missing > 0 ? missing + MIN(given, most / SPARE_PARTS) : 0;
}

/* The last round has not left enough. Have the trash give way, or look whether it can. */
static may_yield void make_room(struct meta_group *mg, struct pot *pot,
                                const struct quota_amount *need)
{
    struct offers *offers = &pot->offers;
    if (offers->gives || !trash_gives_way(mg, pot->whose.volume))
        return;
    if (env_now_ns() > pot->given_ns + HOPE_NS)
        pot->given = (struct quota_amount){0};
    const struct quota_amount missing = {
        missing_of(need->bytes, pot->left.bytes, pot->over.bytes),
        missing_of(need->inodes, pot->left.inodes, pot->over.inodes)};
    const struct quota_amount wanted = {
        wanted_of(missing.bytes, pot->given.bytes, pot->most.bytes),
        wanted_of(missing.inodes, pot->given.inodes, pot->most.inodes)};
    offers->gives = share_out(offers, missing, wanted);
    if (!offers->gives && quota_covers(&offers->wanted, &wanted))
        return; /* they look already */
    if (offers->gives) {
        pot->given.bytes += wanted.bytes;
        pot->given.inodes += wanted.inodes;
        pot->given_ns = env_now_ns();
    }
    offers->wanted = (struct quota_amount){MAX(offers->wanted.bytes, wanted.bytes),
                                           MAX(offers->wanted.inodes, wanted.inodes)};
    struct round *round = round_new(mg, pot);
    round->body.wanted = offers->wanted;
    round->shares = offers->gives ? offers : NULL;
    (void)round_run(round); /* he asks again */
    mem_free(round->offers.all);
    mem_free(round);
}

/* ---- allowances ------------------------------------------------------------------------------ */

/* Take what is needed, or more as long as there is plenty. */
static uint64_t take(uint64_t *left, uint64_t need, uint32_t groups)
{
    if (*left == QUOTA_NO_LIMIT)
        return *left;
    const uint64_t share = MAX(need, *left / (2 * groups));
    *left -= MIN(*left, share);
    return share;
}

/* Deleted files count until their data are gone, and the trash gives way. So who removes something
 * and writes at once is not refused, but asks again for a moment (-ERR_CANCELED). */
static int refuse(const struct meta_group *mg, struct pot *pot)
{
    const uint64_t now_ns = env_now_ns();
    if (pot->short_ns == 0)
        pot->short_ns = now_ns;
    const bool hopes = pot->leaves || trash_gives_way(mg, pot->whose.volume);
    if (hopes && now_ns < pot->short_ns + HOPE_NS)
        return -ERR_CANCELED;
    pot->refused_ns = now_ns;
    return -EDQUOT;
}

/* Under the pot's mutex. One round answers all who came before it began. */
static may_yield int give(struct meta_group *mg, struct pot *pot,
                          const struct wire_quota_ask_req *req, uint64_t came_ns,
                          struct wire_quota_ask_rep *reply)
{
    const struct quota_amount *need = &req->need;
    struct quota_amount most;
    int result = limit_find(mg, &pot->whose, &most);
    if (result < 0)
        return result;
    if (!req->forced && (req->whole.bytes > most.bytes || req->whole.inodes > most.inodes))
        return -EDQUOT; /* no trash makes room for that */
    if (pot->refused_ns && env_now_ns() > pot->refused_ns + LULL_NS) {
        pot->refused_ns = pot->short_ns = 0;
        pot->empty = false;
    }
    if (pot->since < req->since || memcmp(&pot->most, &most, sizeof most) != 0) {
        pot->since = MAX(pot->since, req->since);
        pot->most = most;
        pot->known = pot->empty = false;
    }
    const bool none = most.bytes == QUOTA_NO_LIMIT && most.inodes == QUOTA_NO_LIMIT;
    bool asked = !none && pot->began_ns > came_ns;
    if (none) {
        pot->left = most;
    } else if (!asked && (!pot->known || !quota_covers(&pot->left, need))) {
        result = collect(mg, pot);
        asked = true;
    }
    if (asked)
        need = &req->whole; /* the asker has given back, too */
    if (result == 0 && !none && !pot->known)
        result = -ERR_BUSY; /* the round has failed, or was by older limits */
    if (result < 0 || mg->dead)
        return mg->dead ? -ERR_NOT_PRIMARY : result;
    pot->empty = !quota_covers(&pot->left, need);
    if (pot->empty && !req->forced) {
        make_room(mg, pot, need);
        return mg->dead ? -ERR_NOT_PRIMARY : refuse(mg, pot);
    }
    pot->short_ns = 0;
    const uint32_t groups = map_client_view(mg->service->map)->header->meta_groups;
    reply->number = meta_next_order(mg);
    reply->more = (struct quota_amount){take(&pot->left.bytes, need->bytes, groups),
                                        take(&pot->left.inodes, need->inodes, groups)};
    return 0;
}

may_yield void quota_serve_ask(void *context, struct rpc_request *request)
{
    const struct wire_quota_ask_req *body = request->body;
    struct wire_quota_ask_rep reply = {0};
    struct meta_group *mg;
    int result =
        meta_find_serving(context, request->header->group, request->header->epoch, true, &mg);
    if (result == 0) {
        result = body->whose.kind < QUOTA_KINDS ? 0 : -ERR_CORRUPT_WIRE;
        if (result == 0) {
            struct pot *pot = pot_take(mg, &body->whose);
            const uint64_t came_ns = env_now_ns();
            fiber_mutex_lock(&pot->mutex);
            result = mg->dead ? -ERR_NOT_PRIMARY : give(mg, pot, body, came_ns, &reply);
            fiber_mutex_unlock(&pot->mutex);
        }
        meta_group_put(mg);
    }
    rpc_reply(request, result, result < 0 ? NULL : &reply, (struct slice){0},
              (struct buf_slice){0});
}
