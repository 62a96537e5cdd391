/* SPDX-License-Identifier: MIT */
/* The steward of a limit: the group of the volume's directory, which shares out what there may be
 * (theory in quota.c). */
#include "meta/quota.h"

#include "base/hash.h"
#include "base/mem.h"
#include "env/gather.h"

enum { TELL_WIDTH = 32 };
#define TELL_NS  (2 * NS_PER_S)
#define PAUSE_NS (20 * NS_PER_MS)  /* between two rounds, when there was nothing left */
#define HOPE_NS  (2 * NS_PER_S)    /* for deleted files to go */
#define LULL_NS  (200 * NS_PER_MS) /* so long after a refusal, another shortage begins */

/* What is left of a limit. */
struct pot {
    struct htable_node node; /* in mg->pots */
    struct quota_id whose;
    struct fiber_mutex mutex;
    struct quota_amount most; /* the limit, */
    struct quota_amount left; /* and what no group has */
    uint64_t since;
    uint64_t asked_ns;   /* when all groups were asked last */
    bool known;          /* left is */
    bool empty;          /* it did not do then, */
    bool leaves;         /* and deleted files were about to go */
    uint64_t began_ns;   /* when that began */
    uint64_t short_ns;   /* since when it has not done; 0: it does */
    uint64_t refused_ns; /* when somebody was refused last; 0: nobody was */
};

void steward_fini(struct meta_group *mg)
{
    struct htable_node *node;
    while ((node = htable_walk(&mg->pots, NULL))) {
        htable_remove(&mg->pots, node);
        mem_free(container_of(node, struct pot, node));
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
    uint32_t count;
    uint32_t groups[MAP_GROUPS_MAX];
};

static may_yield int tell_group(void *context, uint32_t index)
{
    struct round *round = context;
    struct wire_quota_tell_rep reply;
    struct map_ask ask = {
        .type = RPC_QUOTA_TELL,
        .route = MAP_ROUTE_GROUP,
        .group = round->groups[index],
        .body = &round->body,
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
    return 0;
}

/* Have all groups give back what they do not use. */
static may_yield int collect(struct meta_group *mg, struct pot *pot)
{
    const struct gather_width width = {"meta-quota", TELL_WIDTH};
    if (pot->empty) /* who tries again and again costs little */
        fiber_sleep_until(pot->asked_ns + PAUSE_NS);
    pot->began_ns = env_now_ns();
    const struct map_view *view = map_client_view(mg->service->map);
    struct round *round = mem_zalloc(sizeof *round);
    round->service = mg->service;
    round->body = (struct wire_quota_tell_req){.whose = pot->whose,
                                               .since = pot->since,
                                               .number = meta_next_order(mg),
                                               .lacks = pot->empty};
    round->deadline_ns = env_now_ns() + TELL_NS;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        if (view->groups[i].kind == MAP_GROUP_META)
            round->groups[round->count++] = view->groups[i].id;
    }
    int result = gather_each(round->count, width, tell_group, round);
    pot->asked_ns = env_now_ns();
    pot->known = result == 0;
    pot->leaves = round->leaves;
    pot->left = (struct quota_amount){quota_rest(pot->most.bytes, round->sum.bytes),
                                      quota_rest(pot->most.inodes, round->sum.inodes)};
    mem_free(round);
    return result < 0 ? -ERR_BUSY : 0;
}

/* Take what is needed, or more as long as there is plenty. */
static uint64_t take(uint64_t *left, uint64_t need, uint32_t groups)
{
    if (*left == QUOTA_NO_LIMIT)
        return *left;
    const uint64_t share = MAX(need, *left / (2 * groups));
    *left -= MIN(*left, share);
    return share;
}

static bool has_enough(const struct pot *pot, const struct quota_amount *need)
{
    return need->bytes <= pot->left.bytes && need->inodes <= pot->left.inodes;
}

/* Deleted files count until their data are gone, and the trash gives way. So who removes something
 * and writes at once is not refused, but asks again for a moment (-ERR_CANCELED). */
static int refuse(const struct meta_group *mg, struct pot *pot)
{
    const struct map_view *view = map_client_view(mg->service->map);
    const struct map_volume *volume = map_view_volume(view, pot->whose.volume);
    const uint64_t now_ns = env_now_ns();
    if (pot->short_ns == 0)
        pot->short_ns = now_ns;
    const bool gives = volume && volume->trash_s > 0 && volume->retain_s == 0;
    const bool hopes = pot->leaves || gives;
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
    } else if (!asked && (!pot->known || !has_enough(pot, need))) {
        result = collect(mg, pot);
        asked = true;
    }
    if (asked)
        need = &req->whole; /* the asker has given back, too */
    if (result == 0 && !none && !pot->known)
        result = -ERR_BUSY; /* the round has failed, or was by older limits */
    if (result < 0 || mg->dead)
        return mg->dead ? -ERR_NOT_PRIMARY : result;
    pot->empty = !has_enough(pot, need);
    if (pot->empty && !req->forced)
        return refuse(mg, pot);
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
