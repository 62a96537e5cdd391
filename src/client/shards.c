/* SPDX-License-Identifier: MIT */
/* Split directories (meta/shard.c): where a name is, and what stat shows.
 *
 * Problem. A request about a name has to find its shard without a question to shard 0. And times,
 * link count and change number are sums over all shards. A kernel asks for them before each create,
 * because it needs the mode.
 *
 * Way. The client remembers the border that it heard last, and learns from -ERR_ELSEWHERE. For
 * attributes it asks all shards at once. Each gives a lease of its own, so the sum is leased if all
 * are. The answer to a change of ours has the new values of its shard, so the sum stays usable. All
 * this happens below meta_call: no caller sees the attributes of one shard, unless he asks for
 * that (client_cred.passes).
 *
 * While other mounts change the directory, too, there are no leases. A question to each shard for
 * each create would then cost more than the split gains. So a change of ours *echoes*: for a tenth
 * of a lease, the last sum and our changes are used without a lease. The rights are always true.
 * For SHARD_ECHO_NS they are those in the answer to the change (S5 of meta/shard.c). Later one
 * shard is asked. So slow servers get one request more, not one for each shard. An echo is only for
 * callers who say that no program sees it (client_cred.echoes).
 *
 * Invariants.
 * X1. A request that a shard has refused has changed nothing. It keeps its slot only if the next
 *     shard is in the same group.
 * X2. A sum that is used has all changes of ours that have ended.
 * X3. An echo has no lease, so a kernel asks again before it shows times to a program.
 *
 * Limits. The shards are not asked at one moment: a sum may have one of two changes that ran
 * meanwhile. */
#include "client/client_internal.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"

enum { ASK_WIDTH = 16, BOUNCES_FAST = 4, BOUNCES_MAX = 1000, TO_PASS_ON = 10 /* K3 of known.c */ };

void shards_init(struct client_shards *shards)
{
    waitq_init(&shards->round_ended);
}

/* ---- where a name is ------------------------------------------------------------------------- */

static bool has_file_name(enum rpc_type type)
{
    static const uint8_t verb_flags[RPC_TYPE_MAX + 1] = {
#define META_VERB(NAME, name, number, does, flags) [number] = (flags),
#include "format/verb_table.h"
#undef META_VERB
    };
    return ((verb_flags[type] & META_VERB_NAME) && type != RPC_SNAPSHOT) || type == RPC_HOLDERS;
}

uint8_t shards_route(const struct client *client, uint64_t dir, const struct meta_call *meta)
{
    const struct shard_map *home = shard_routes_find(&client->shards.routes, dir);
    if (!home || meta->type == RPC_GETATTR)
        return meta->type == RPC_GETATTR ? meta->req.shard : 0;
    if (meta->type == RPC_READDIR)
        return (uint8_t)shard_of(home, shard_place(meta->req.offset));
    if (!has_file_name(meta->type) || meta->name.bytes == 0)
        return 0;
    return (uint8_t)shard_of(home, shard_place(name_hash(meta->name)));
}

static may_yield bool goes_on(uint32_t tries, uint64_t deadline_ns)
{
    if (tries >= BOUNCES_FAST) /* the border moves faster than we ask */
        fiber_sleep(CLIENT_BACKOFF_MIN_NS);
    return tries < BOUNCES_MAX && !client_patience_over(deadline_ns);
}

bool shards_bounced(struct client *client, uint64_t dir, const struct meta_call *meta,
                    uint32_t bounces)
{
    struct wire_meta_rep rep;
    (void)rpc_reply_body(&meta->call.rpc, &rep, sizeof rep, NULL); /* else zeroes: ask shard 0 */
    const struct shard_map map = shard_map_of(&rep);
    shard_routes_learn(&client->shards.routes, dir, &map);
    return goes_on(bounces, meta->call.deadline_ns);
}

/* ---- attributes ------------------------------------------------------------------------------ */

static uint32_t index_of(uint64_t ino)
{
    return hash_u64(ino) % CLIENT_SPLIT_DIRS;
}

static void forget(struct client *client, uint64_t ino)
{
    struct client_split_dir *dir = &client->shards.dirs[index_of(ino)];
    if (dir->ino == ino)
        dir->void_ns = env_now_ns();
}

void shards_forget_others(struct client *client, uint64_t dir)
{
    for (uint32_t i = 0; i < CLIENT_SPLIT_DIRS; i++) {
        if (client->shards.dirs[i].ino != dir)
            client->shards.dirs[i].void_ns = env_now_ns();
    }
}

/* Answers may overtake each other. A shard that was made anew counts its changes from 0. */
static void learn(struct client_shard *shard, const struct wire_attr *attr, uint64_t asked_ns)
{
    if (shard->heard_ns < asked_ns || shard->sum.change <= attr->change)
        *shard = (struct client_shard){shard_sum_of(attr), env_now_ns()};
}

static bool has_set(const struct wire_attr *attr, const struct shard_set *set)
{
    return (attr->flags & ATTR_SPLIT) && memcmp(&attr->place, set, sizeof *set) == 0;
}

static bool same_rights(const struct wire_attr *a, const struct wire_attr *b)
{
    return a->mode == b->mode && a->uid == b->uid && a->gid == b->gid &&
           ((a->flags ^ b->flags) & ATTR_LASTING & ~(uint32_t)ATTR_SPLIT) == 0;
}

void shards_changed(struct client *client, const struct meta_call *meta,
                    const struct wire_attr *attr)
{
    struct client_split_dir *dir = &client->shards.dirs[index_of(meta->req.ino)];
    if (meta->req.ino2) /* also the same directory: its other shard is not in the answer */
        forget(client, meta->req.ino2);
    if (dir->ino != meta->req.ino || PLANT(CLIENT_SHARD_OWN_LOST))
        return;
    const uint32_t index = shard_index(&dir->set, meta->req.shard);
    if (!attr || !has_set(attr, &dir->set) || index >= SHARDS_MAX ||
        !same_rights(attr, &dir->attr)) {
        forget(client, meta->req.ino);
        return;
    }
    learn(&dir->shards[index], attr, meta->asked_ns); /* X2 */
    dir->echo_ns = MAX(dir->echo_ns, meta->asked_ns);
    dir->echo_shard = meta->req.shard;
}

static void show(const struct client_shard *shards, uint32_t count, struct wire_attr *attr)
{
    struct shard_sum sum = {.nlink = 2};
    for (uint32_t i = 0; i < count; i++)
        shard_add(&sum, &shards[i].sum);
    attr->change = sum.change;
    attr->mtime = sum.mtime;
    attr->ctime = sum.ctime;
    attr->nlink = sum.nlink;
    attr->place = (struct file_place){0};
    attr->flags &= ~(uint32_t)ATTR_SPLIT;
}

static bool echoes(const struct client_split_dir *dir, uint64_t for_ns)
{
    return dir->echo_ns != 0 && env_now_ns() < dir->echo_ns + for_ns;
}

static bool takes_echo(const struct client_cred *cred)
{
    return cred && (cred->echoes || PLANT(CLIENT_ECHO_TO_ALL));
}

bool client_has_echo(const struct client *client, uint64_t ino)
{
    const struct client_split_dir *dir = &client->shards.dirs[index_of(ino)];
    return dir->ino == ino && echoes(dir, META_LEASE_NS);
}

uint8_t shards_near(const struct client *client, const struct client_cred *cred, uint64_t ino)
{
    const bool is_near = takes_echo(cred) && client_has_echo(client, ino);
    return is_near ? (uint8_t)client->shards.dirs[index_of(ino)].echo_shard : 0;
}

/* heard: NULL, or what a shard has answered the caller. since_ns: he has waited since then, so a
 * sum that was asked for later is good without a lease. */
static bool use_sum(const struct client *client, const struct client_cred *cred, uint64_t ino,
                    const struct wire_attr *heard, uint64_t since_ns, struct wire_attr *ret_attr)
{
    const struct client_split_dir *dir = &client->shards.dirs[index_of(ino)];
    const uint64_t age_ns = env_now_ns() - dir->asked_ns;
    if (dir->ino != ino || dir->asked_ns <= dir->void_ns ||
        (heard && (!has_set(heard, &dir->set) || !same_rights(heard, &dir->attr))))
        return false;
    const bool is_new = age_ns < client_keep_max_ns(client) / TO_PASS_ON;
    const bool leased = is_new && (dir->attr.flags & ATTR_LEASED) &&
                        !known_is_recalled(client, ino, dir->asked_ns, 0);
    const bool is_echo = takes_echo(cred) &&
                         (is_new || (dir->rounds > 0 && age_ns < META_LEASE_NS)) &&
                         echoes(dir, heard ? META_LEASE_NS / TO_PASS_ON : SHARD_ECHO_NS);
    if (!leased && !is_echo && dir->asked_ns <= since_ns && !(is_new && client->options.believe_ns))
        return false;
    *ret_attr = dir->attr;
    show(dir->shards, shard_count(&dir->set), ret_attr);
    if (!leased)
        ret_attr->flags &= ~(uint32_t)ATTR_LEASED; /* for this use only */
    return true;
}

bool shards_known(const struct client *client, const struct client_cred *cred, uint64_t ino,
                  struct wire_attr *ret_attr)
{
    return use_sum(client, cred, ino, NULL, UINT64_MAX, ret_attr);
}

struct round {
    struct client *client;
    const struct client_cred *cred;
    void *work; /* of the fiber that waits for it */
    uint64_t ino;
    uint64_t deadline_ns;
    struct shard_set set;
    uint32_t count;
    struct wire_attr attrs[SHARDS_MAX];
};

static may_yield int ask_shard(void *context, uint32_t index)
{
    struct round *round = context;
    struct meta_call meta = {
        .type = RPC_GETATTR,
        .req = {.ino = round->ino, .shard = (uint8_t)shard_number(&round->set, index)},
        .deadline_ns = round->deadline_ns};
    fiber_set_work(round->work);
    int result = meta_call_shard(round->client, NULL, &meta);
    meta_call_fini(&meta);
    if (result == 0 &&
        (!meta.rep.attr_valid || meta.rep.attr.ino != round->ino || !S_ISDIR(meta.rep.attr.mode)))
        result = -ERR_CORRUPT_WIRE;
    round->attrs[index] = meta.rep.attr;
    return result;
}

/* A cold start of a shard's group takes changes back, and the sum with them. K1 of known.c knows
 * only of the cold starts of shard 0. */
static void learn_round(const struct round *round, struct client_split_dir *dir, uint64_t asked_ns)
{
    struct client_inode *inode = client_inode_find(round->client, round->ino);
    for (uint32_t i = 0; i < round->count; i++) {
        const uint64_t before = dir->shards[i].sum.change;
        learn(&dir->shards[i], &round->attrs[i], asked_ns);
        if (inode && dir->shards[i].sum.change < before)
            inode->attr.change = 0;
    }
}

/* Ask all shards, and keep the sum. -ERR_ELSEWHERE: the directory has others now, or none. */
static may_yield int ask_all(struct round *round, struct wire_attr *ret_attr)
{
    struct client_split_dir *dir = &round->client->shards.dirs[index_of(round->ino)];
    const struct gather_width width = {"client-shards", ASK_WIDTH};
    const uint64_t asked_ns = env_now_ns();
    struct client_shard shards[SHARDS_MAX];
    if (dir->ino != round->ino || !has_set(ret_attr, &dir->set)) /* now it hears of changes */
        *dir = (struct client_split_dir){.ino = round->ino,
                                         .attr = *ret_attr,
                                         .void_ns = asked_ns - 1,
                                         .rounds = dir->rounds,
                                         .set = round->set};
    dir->rounds++;
    int result = gather_each(round->count, width, ask_shard, round);
    dir->rounds--;
    waitq_wake_all(&round->client->shards.round_ended); /* they run when the sum is kept */
    if (result < 0)
        return result;
    struct wire_attr attr = round->attrs[0];
    for (uint32_t i = 0; i < round->count; i++) {
        if (!has_set(&round->attrs[i], &round->set))
            return -ERR_ELSEWHERE;
        if (!(round->attrs[i].flags & ATTR_LEASED) && !PLANT(CLIENT_SHARD_UNLEASED))
            attr.flags &= ~(uint32_t)ATTR_LEASED;
        shards[i].sum = shard_sum_of(&round->attrs[i]);
    }
    if (dir->ino == round->ino && has_set(&attr, &dir->set) && dir->asked_ns < asked_ns) {
        learn_round(round, dir, asked_ns);
        if (!same_rights(&attr, &dir->attr))
            dir->echo_ns = 0;
        dir->attr = attr;
        dir->asked_ns = asked_ns;
    }
    show(shards, round->count, &attr);
    *ret_attr = attr;
    return 0;
}

/* Those who come while the shards are being asked share the next round. */
static may_yield bool await_sum(const struct round *round, struct wire_attr *attr)
{
    struct client *client = round->client;
    const struct client_split_dir *dir = &client->shards.dirs[index_of(attr->ino)];
    const uint64_t since_ns = env_now_ns();
    while (!use_sum(client, round->cred, attr->ino, attr, since_ns, attr)) {
        if (dir->ino != attr->ino || dir->rounds == 0 || client_patience_over(round->deadline_ns) ||
            waitq_wait(&client->shards.round_ended, since_ns + META_LEASE_NS) < 0)
            return false;
    }
    return true;
}

int shards_sum(struct client *client, const struct client_cred *cred, uint64_t deadline_ns,
               struct wire_attr *attr)
{
    const uint32_t name_leased = attr->flags & ATTR_NAME_LEASED;
    struct round *round = mem_alloc(sizeof *round);
    int result = 0;
    *round = (struct round){.client = client,
                            .cred = cred,
                            .work = fiber_work(),
                            .ino = attr->ino,
                            .deadline_ns = deadline_ns};
    for (uint32_t tries = 0; result == 0 && (attr->flags & ATTR_SPLIT); tries++) {
        if (await_sum(round, attr))
            break;
        round->set = shard_set_of(attr);
        round->count = shard_count(&round->set);
        const bool is_sound = (round->set.bits[0] & 1) && round->count <= SHARDS_MAX;
        result = is_sound ? ask_all(round, attr) : -ERR_CORRUPT_WIRE;
        if (result != -ERR_ELSEWHERE)
            continue;
        result = goes_on(tries, deadline_ns) ? ask_shard(round, 0) : -EIO;
        *attr = round->attrs[0];
    }
    attr->flags = (attr->flags & ~(uint32_t)ATTR_NAME_LEASED) | name_leased;
    mem_free(round);
    return result;
}
