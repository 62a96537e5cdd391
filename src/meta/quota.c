/* SPDX-License-Identifier: MIT */
/* Quotas.
 *
 * Problem. A volume, a user, a group or a project may have a limit for bytes and for inodes. All
 * groups of metadata make inodes and let files grow, and none of them knows what the others have.
 * Who exceeds a limit has to hear it from the call that does, also if his mount buffers writes.
 *
 * Way. The group of the volume's directory keeps the limits, and is their *steward*. It gives each
 * group an *allowance*: what it may have at most. All allowances together never exceed the limit. A
 * group counts what it has (usage.c), so it only has to ask when that is not enough. When the
 * steward has no more to give, it has all groups give back what they do not use, and looks again.
 *
 *     create, growth --has + more <= allowance--> done
 *         `--QUOTA_ASK--> steward --there is some left--> a greater allowance
 *                            `--QUOTA_TELL--> all groups: allowance = what you have --> again, or
 *                                                                                       EDQUOT
 *
 * The map says since when a volume has the limits that it has (map_volume.limits). Without limits,
 * nobody asks anybody.
 *
 * Mounts write to objects without asking, and tell sizes later. So where there are limits, the row
 * of a file says how far its writers may write (disk_inode.ahead), and the file counts as if it
 * were that long while somebody has its write lease. A mount that wants to go further asks before
 * it takes the program's bytes. Near a limit, servers grant no more than was asked for.
 *
 * Invariants.
 * Q1. What the groups have, and what the steward has left, is no more than the limit together, once
 *     the steward has asked all groups for the first time.
 * Q2. Answers of the steward have numbers. A group that has given back its allowance ignores older
 *     ones, also those of an earlier primary of the steward's group.
 * Q3. To give back is always safe. So a QUOTA_TELL may come late, or twice. The trash heeds only
 *     one that is newer than all before.
 * Q4. Only what makes somebody have more is ever refused.
 * Q5. Who has more than his limit, because it was lowered or because root gave him something, gets
 *     nothing back when he removes a part. So after a QUOTA_TELL, an allowance shrinks with what
 *     there is, until the steward gives something again.
 * Q6. The trash gives way only if it has all that is missing, and only when what it gave before is
 *     deleted. It gives what is missing, and a little more to who keeps coming back.
 * Q7. A limit is on media before its change is answered, and so before the map tells of it.
 *
 * Deleted files count until their data are gone. So while there are any, or a trash that can give
 * way, the steward has who lacks something ask again for two seconds before he is refused
 * (steward.c, trash_yield).
 *
 * Who is limited. A file counts for its owner and its group, whoever writes to it, as in XFS. User,
 * group and project 0 have no limits. Root may give a file to somebody who has no room for it.
 *
 * Crash cases. Allowances are in memory. A new primary of a group has none beyond what its rows
 * say, and asks. A new steward asks all groups before it gives anything.
 *
 * Limits. A limit can be exceeded by what root gives away, and by what is written while it is being
 * set. While a group has no primary, others get nothing new. What writers may use without asking
 * counts until they close the file, also if somebody else needs it. */
#include "meta/quota.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/orphan.h"
#include "meta/trash.h"

#define ASK_NS     (3 * NS_PER_S)
#define WINDOW_MIN (1ull << 20) /* of a file, for its writers */
#define WINDOW_MAX (64ull << 20)

/* What somebody has in this group, and may have. */
struct account {
    struct htable_node node; /* in mg->accounts */
    struct quota_id whose;
    struct disk_usage has;
    struct quota_amount promised; /* to transactions under way */
    struct quota_amount most;     /* the allowance, */
    uint64_t since;               /* by these limits (map_volume.limits); 0: none is known */
    uint64_t number;              /* of the last QUOTA_TELL (Q2) */
    bool bytes_end, inodes_end;   /* nothing was given since: perhaps there is too much (Q5) */
    struct trash_yielding yielding;
};

/* ---- accounts -------------------------------------------------------------------------------- */

static struct quota_id id_of(const struct usage_owner *owner, uint32_t kind)
{
    const uint32_t ids[QUOTA_KINDS] = {0, owner->uid, owner->gid, owner->project};
    return (struct quota_id){.volume = owner->volume, .kind = kind, .id = ids[kind]};
}

bool quota_counts_for(const struct usage_owner *owner, const struct quota_id *whose)
{
    return owner->volume == whose->volume && id_of(owner, whose->kind).id == whose->id;
}

static uint64_t hash_of(const struct quota_id *whose)
{
    return hash_bytes(whose, sizeof *whose, 0);
}

static struct account *account_find(const struct meta_group *mg, const struct quota_id *whose)
{
    struct htable_node *node;
    for (node = htable_first(&mg->accounts, hash_of(whose)); node; node = htable_next(node)) {
        struct account *account = container_of(node, struct account, node);
        if (memcmp(&account->whose, whose, sizeof *whose) == 0)
            return account;
    }
    return NULL;
}

static struct account *account_take(struct meta_group *mg, const struct quota_id *whose)
{
    struct account *account = account_find(mg, whose);
    if (account)
        return account;
    account = mem_zalloc(sizeof *account);
    account->whose = *whose;
    htable_insert(&mg->accounts, &account->node, hash_of(whose));
    return account;
}

/* If it says nothing. */
static void account_drop(struct meta_group *mg, struct account *account)
{
    if (account->has.inodes > 0 || account->promised.inodes > 0 || account->since > 0)
        return;
    htable_remove(&mg->accounts, &account->node);
    mem_free(account);
}

static struct quota_amount counted(const struct account *account)
{
    return (struct quota_amount){account->has.bytes + account->promised.bytes,
                                 account->has.inodes + account->promised.inodes};
}

/* Q5 */
static void account_shrink(struct account *account)
{
    const struct quota_amount has = counted(account);
    if (account->bytes_end)
        account->most.bytes = MIN(account->most.bytes, has.bytes);
    if (account->inodes_end)
        account->most.inodes = MIN(account->most.inodes, has.inodes);
}

void quota_count(struct meta_group *mg, const struct usage_owner *owner,
                 const struct disk_usage *more)
{
    for (uint32_t kind = 0; kind < QUOTA_KINDS; kind++) {
        const struct quota_id whose = id_of(owner, kind);
        struct account *account = account_take(mg, &whose);
        account->has.bytes += more->bytes;
        account->has.inodes += more->inodes;
        account->has.dirs += more->dirs;
        account_shrink(account);
        account_drop(mg, account);
    }
}

struct disk_usage quota_has(const struct meta_group *mg, const struct quota_id *whose)
{
    const struct account *account = account_find(mg, whose);
    return account ? account->has : (struct disk_usage){0};
}

static int by_id(const void *a, const void *b)
{
    const struct wire_usage *left = a, *right = b;
    return left->id < right->id ? -1 : left->id > right->id;
}

uint32_t quota_list(const struct meta_group *mg, const struct quota_id *from, uint32_t max,
                    struct wire_usage *ret_rows)
{
    struct wire_usage *all = mem_alloc((mg->accounts.count + 1) * sizeof *all);
    struct htable_node *node = NULL;
    uint32_t count = 0;
    while ((node = htable_walk(&mg->accounts, node))) {
        const struct account *account = container_of(node, struct account, node);
        const struct disk_usage *has = &account->has;
        if (account->whose.volume == from->volume && account->whose.kind == from->kind &&
            account->whose.id >= from->id && has->inodes > 0)
            all[count++] = (struct wire_usage){
                .id = account->whose.id, .has = {has->bytes, has->inodes}, .dirs = has->dirs};
    }
    qsort(all, count, sizeof *all, by_id);
    count = MIN(count, max);
    memcpy(ret_rows, all, count * sizeof *all);
    mem_free(all);
    return count;
}

void quota_init(struct meta_group *mg)
{
    htable_init(&mg->accounts);
    htable_init(&mg->pots);
}

void quota_fini(struct meta_group *mg)
{
    struct htable_node *node;
    while ((node = htable_any(&mg->accounts))) {
        htable_remove(&mg->accounts, node);
        mem_free(container_of(node, struct account, node));
    }
    htable_fini(&mg->accounts);
    steward_fini(mg);
}

/* ---- allowances ------------------------------------------------------------------------------ */

static uint64_t limits_of(const struct meta_group *mg, uint32_t volume)
{
    const struct map_volume *row = map_view_volume(map_client_view(mg->service->map), volume);
    return row ? row->limits : 0;
}

/* All that it has is allowed, and nothing else. */
static void account_close(struct meta_group *mg, struct account *account, uint64_t since)
{
    account->since = MAX(account->since, since);
    account->most = counted(account);
    account->bytes_end = account->inodes_end = true;
    mg->has_limits = true;
}

/* The account that limits whose belongs to now; NULL: there are no limits. */
static struct account *limited(struct meta_group *mg, const struct quota_id *whose)
{
    const uint64_t limits = limits_of(mg, whose->volume);
    if (whose->kind != QUOTA_VOLUME && whose->id == 0)
        return NULL;
    struct account *account = limits ? account_take(mg, whose) : account_find(mg, whose);
    if (account && account->since < limits)
        account_close(mg, account, limits);
    return account && account->since > 0 ? account : NULL;
}

/* How much is lacking if so much more is wanted. A loss is a great number. */
static uint64_t lack(uint64_t has, uint64_t more, uint64_t most)
{
    const uint64_t then = has + more;
    return (int64_t)more > 0 && then > most ? then - most : 0;
}

bool quota_allows(struct meta_group *mg, const struct usage_change *change,
                  struct quota_lack *ret_lack)
{
    for (uint32_t i = 0; i < change->count * QUOTA_KINDS; i++) {
        const uint32_t kind = i % QUOTA_KINDS;
        const struct usage_owner *owner = &change->rows[i / QUOTA_KINDS].owner;
        const struct quota_id whose = id_of(owner, kind);
        struct quota_amount more = {0};
        if (!mg->has_limits && limits_of(mg, owner->volume) == 0)
            continue;
        for (uint32_t j = 0; j < change->count; j++) { /* a file may only change its owner */
            const struct quota_id other = id_of(&change->rows[j].owner, kind);
            const bool same = memcmp(&whose, &other, sizeof whose) == 0;
            more.bytes += same ? change->rows[j].more.bytes : 0;
            more.inodes += same ? change->rows[j].more.inodes : 0;
        }
        if ((int64_t)more.bytes <= 0 && (int64_t)more.inodes <= 0) /* Q4 */
            continue;
        const struct account *account = limited(mg, &whose);
        if (!account)
            continue;
        const struct quota_amount has = counted(account);
        ret_lack->whose = whose;
        ret_lack->need = (struct quota_amount){lack(has.bytes, more.bytes, account->most.bytes),
                                               lack(has.inodes, more.inodes, account->most.inodes)};
        ret_lack->whole = (struct quota_amount){lack(0, more.bytes, 0), lack(0, more.inodes, 0)};
        if (ret_lack->need.bytes > 0 || ret_lack->need.inodes > 0)
            return false;
    }
    return true;
}

void quota_promise(struct meta_group *mg, const struct usage_change *change, bool begins)
{
    for (uint32_t i = 0; i < change->count * QUOTA_KINDS; i++) {
        const struct disk_usage *more = &change->rows[i / QUOTA_KINDS].more;
        const struct quota_id whose = id_of(&change->rows[i / QUOTA_KINDS].owner, i % QUOTA_KINDS);
        const uint64_t sign = begins ? 1 : UINT64_MAX;
        if ((int64_t)more->inodes < 0 || (int64_t)more->bytes < 0)
            continue;
        struct account *account = account_take(mg, &whose);
        account->promised.bytes += sign * more->bytes;
        account->promised.inodes += sign * more->inodes;
        account_shrink(account);
        account_drop(mg, account);
    }
}

static uint64_t raise(uint64_t most, uint64_t more)
{
    return more > QUOTA_NO_LIMIT - most ? QUOTA_NO_LIMIT : most + more;
}

int quota_ask(struct meta_group *mg, const struct quota_lack *lack)
{
    struct map_view *view = map_view_get(map_client_view(mg->service->map));
    const struct map_volume *volume = map_view_volume(view, lack->whose.volume);
    struct account *account = account_find(mg, &lack->whose);
    struct wire_quota_ask_rep answer = {.number = UINT64_MAX,
                                        .more = {QUOTA_NO_LIMIT, QUOTA_NO_LIMIT}};
    const struct wire_quota_ask_req body = {
        .whose = lack->whose,
        .since = account->since,
        .need = lack->need,
        .whole = lack->whole,
        .forced = lack->forced,
    };
    struct map_ask ask = {
        .type = RPC_QUOTA_ASK,
        .route = MAP_ROUTE_INO,
        .ino = volume ? volume->root : 0,
        .body = &body,
        .deadline_ns = env_now_ns() + ASK_NS,
    };
    int result = 0;
    if (ask.ino != 0) { /* else the volume was removed, and deleted files are open */
        result = map_ask(&mg->service->asker, &ask);
        if (result >= 0 && !rpc_reply_body(&ask.rpc, &answer, sizeof answer, NULL))
            result = -ERR_CORRUPT_WIRE;
        map_ask_fini(&ask);
    }
    map_view_put(view);
    if (mg->dead)
        return -ERR_NOT_PRIMARY;
    if (result < 0)
        return result == -EDQUOT ? result : -ERR_BUSY;
    account = account_find(mg, &lack->whose); /* it stays, since it has limits */
    if (answer.number > account->number && account->since == body.since) { /* Q2 */
        account->most.bytes = raise(account->most.bytes, answer.more.bytes);
        account->most.inodes = raise(account->most.inodes, answer.more.inodes);
        account->bytes_end &= lack->forced || answer.more.bytes == 0;
        account->inodes_end &= lack->forced || answer.more.inodes == 0;
    }
    return 0;
}

int quota_admit(struct meta_group *mg, const struct usage_change *change)
{
    struct quota_lack lack = {0};
    int result = 0;
    while (result == 0 && !quota_allows(mg, change, &lack))
        result = quota_ask(mg, &lack);
    return result;
}

void quota_serve_tell(void *context, struct rpc_request *request)
{
    const struct wire_quota_tell_req *body = request->body;
    struct wire_quota_tell_rep reply = {0};
    struct meta_group *mg;
    int result =
        meta_find_serving(context, request->header->group, request->header->epoch, true, &mg);
    if (result == 0 && (body->whose.kind >= QUOTA_KINDS || body->since == 0))
        result = -ERR_CORRUPT_WIRE;
    if (result < 0) {
        rpc_reply_status(request, result);
        return;
    }
    if (body->since > map_client_view(mg->service->map)->header->version) {
        /* Limits of a map that may never come would bind the account for ever. */
        map_client_poke(mg->service->map);
        meta_group_put(mg);
        rpc_reply_status(request, -ERR_BUSY);
        return;
    }
    struct account *account = account_take(mg, &body->whose);
    account_close(mg, account, body->since); /* Q3 */
    if (body->number > account->number)      /* Q3 */
        trash_yield(mg, &account->yielding, body);
    account->number = MAX(account->number, body->number);
    reply.has = account->most;
    trash_offer(&account->yielding, &reply);
    reply.leaves = orphan_may_leave(mg, &body->whose);
    meta_group_put(mg);
    rpc_reply(request, 0, &reply, (struct slice){0}, (struct buf_slice){0});
}

/* ---- writers --------------------------------------------------------------------------------- */

/* How much more a file may get without a question: a part of what is allowed here anyway. */
static uint64_t window_of(struct meta_group *mg, const struct disk_inode *row)
{
    const struct usage_owner owner = {row->volume, row->uid, row->gid, row->project};
    uint64_t window = MIN(MAX(row->size, WINDOW_MIN), WINDOW_MAX);
    for (uint32_t kind = 0; kind < QUOTA_KINDS; kind++) {
        const struct quota_id whose = id_of(&owner, kind);
        const struct account *account = limited(mg, &whose);
        if (account)
            window = MIN(window, quota_rest(account->most.bytes, counted(account).bytes) / 4);
    }
    return window;
}

void quota_let_write(struct meta_op *op, struct txn_inode *inode)
{
    struct disk_inode *row = &inode->row;
    const uint64_t asked = op->req->flags & META_AHEAD ? MIN(op->req->size, META_FILE_SIZE_MAX) : 0;
    const bool grows = asked > 0 || op->req->size > 0 || row->size == 0;
    if (row->writer == 0)
        inode->dirty |= row->ahead > 0; /* the commit takes it back */
    if (row->writer == 0 || (asked == 0 && limits_of(op->mg, row->volume) == 0))
        return;
    const uint64_t window = op->tight || !grows ? 0 : window_of(op->mg, row);
    const uint64_t end = MAX(row->size, asked) + window;
    op->windows |= window > 0;
    if (end <= row->ahead)
        return; /* what was granted once is, until the lease ends */
    row->ahead = end;
    inode->dirty = true;
}
