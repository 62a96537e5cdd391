/* SPDX-License-Identifier: MIT */
/* WALK: a path in one request (ADR-0056).
 *
 * Problem. The directories of a path lie in different groups, and a name can only be looked up
 * when the inode of its directory is known. A client pays for that with round trips, and one that
 * has just started knows nothing.
 *
 * Way. Any server walks for it. It asks the group of each directory for one *step*. It remembers
 * where names of directories have led, for whichever client. Along these *guesses* it asks for all
 * steps at once, in one *round*. The steps count up to the first guess that was wrong, and the next
 * round begins there.
 *
 *     client --WALK a/b/c/f--> server --+-- (root, a) --> group 3     A, as guessed
 *                                       +-- (A, b) -----> group 7     B, as guessed
 *                                       +-- (B, c) -----> group 1     C2: not C
 *                                       +-- (C, f) -----> group 4     does not count
 *                                       then (C2, f)
 *
 * Invariants.
 * W1. No guess reaches a client. Each step is read and judged anew, with the caller's user and the
 *     volume of its key.
 * W2. The steps of a round are read in any order, but those of a path must be true one after the
 *     other. So a guess is right only if its *proof* is the same: the stamp of the name's row, and
 *     what says who may search the directory. Then the name has led there since before the round.
 * W3. An error ends the walk only if a lookup would say the same. After any other one the client
 *     gets the steps so far, and goes on by itself.
 *
 * Limits. GUESSES, by hash. A path that nobody has walked here takes a round for each name. */
#include <sys/stat.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"
#include "format/wire_names.h"
#include "meta/op.h"

enum { GUESSES = 16384, STEPS_MAX = META_WALK_MAX + 1 };
#define WALK_NS NS_PER_S

struct walk_guess {
    uint64_t key; /* of directory and name */
    uint64_t ino;
    uint64_t proof;
};

/* ---- one step, at the directory's server ----------------------------------------------------- */

may_yield int op_walk_step(struct meta_op *op)
{
    struct disk_dentry dentry = {.ino = op->req->ino};
    struct disk_inode dir;
    op->rights.volume = op->req->volume;
    if (op->name.bytes > 0) {
        int result = op_check_name(op->name);
        if (result == 0)
            result = op_find_name(op, &dentry);
        if (result == 0)
            result = op_peek_inode(op, op->req->ino, &dir);
        if (result < 0)
            return result;
        const uint64_t proof[] = {dentry.stamp, dir.mode, dir.uid, dir.gid,
                                  dir.flags & ATTR_ACL ? dir.change : 0};
        op->rep.cookie = hash_bytes(proof, sizeof proof, 0);
    }
    op->rep.attr = (struct wire_attr){.ino = dentry.ino, .mode = dentry.mode};
    if (op->req->flags & META_WANT_ATTR)
        op->rep.attr_valid = op_attr_at_hand(op, dentry.ino, &op->rep.attr);
    return 0;
}

/* ---- the server that walks ------------------------------------------------------------------- */

struct step {
    const struct meta_op *op; /* the WALK */
    struct slice name;        /* none: the attributes of what the path leads to */
    bool wants_attr;
    uint64_t dir;
    struct walk_guess guess; /* by which the next step of the round is asked for */
    struct wire_meta_req req;
    struct map_ask ask;
    struct wire_meta_rep rep;
    int result;
};

struct walk {
    uint64_t deadline_ns;
    uint32_t count;
    uint32_t done;
    struct step steps[STEPS_MAX];
};

static may_yield int step_here(struct map_ask *ask)
{
    struct step *step = container_of(ask, struct step, ask);
    struct meta_op op = {
        .service = step->op->service,
        .req = &step->req,
        .sender = {.is_server = true},
        .name = step->name,
        .cred = step->op->cred,
        .deadline_ns = ask->deadline_ns,
    };
    uint32_t group;
    int result = meta_group_of_ino(op.service, step->dir, &group);
    if (result == 0)
        result = meta_find_serving(op.service, group, 0, false, &op.mg);
    if (result < 0)
        return result;
    op.now = file_time_at(group_wall_ns(op.mg->group));
    result = op_walk_step(&op);
    const int waited = meta_wait(op.mg, op.seen_seq); /* M4 */
    meta_group_put(op.mg);
    step->rep = op.rep;
    return waited < 0 ? waited : result;
}

/* The user has the numbers of the cluster by now, and a node's key does not change them. */
static may_yield int step_ask(void *context, uint32_t index)
{
    struct walk *walk = context;
    struct step *step = &walk->steps[walk->done + index];
    const struct meta_cred *cred = &step->op->cred;
    step->req = (struct wire_meta_req){
        .flags = (cred->checked ? META_CRED_CHECKED : 0) | (step->wants_attr ? META_WANT_ATTR : 0),
        .ino = step->dir,
        .uid = cred->uid,
        .gid = cred->gid,
        .name_bytes = (uint16_t)step->name.bytes,
        .group_count = (uint8_t)cred->group_count,
        .volume = step->op->rights.volume,
    };
    step->ask = (struct map_ask){
        .type = RPC_WALK_STEP,
        .route = MAP_ROUTE_INO,
        .ino = step->dir,
        .body = &step->req,
        .tail = {step->name, slice_of(cred->groups, cred->group_count * sizeof cred->groups[0])},
        .deadline_ns = walk->deadline_ns,
        .local = step_here,
    };
    step->result = map_ask(&step->op->service->asker, &step->ask);
    if (step->result == 0 && step->ask.rpc.reply &&
        !rpc_reply_body(&step->ask.rpc, &step->rep, sizeof step->rep, NULL))
        step->result = -ERR_CORRUPT_WIRE;
    map_ask_fini(&step->ask);
    return 0;
}

static uint64_t key_of(const struct step *step)
{
    return hash_bytes(step->name.data, step->name.bytes, step->dir) | 1;
}

static struct walk_guess *guess_of(const struct step *step)
{
    return &step->op->service->guesses[(key_of(step) >> 1) % GUESSES];
}

/* How many steps can be asked for at once, from the next one on. */
static uint32_t plan_round(struct walk *walk)
{
    uint32_t last = walk->done;
    for (; last + 1 < walk->count; last++) {
        struct step *step = &walk->steps[last];
        step->guess = *guess_of(step);
        if (step->guess.key != key_of(step))
            break;
        walk->steps[last + 1].dir = step->guess.ino;
    }
    return last + 1 - walk->done;
}

static void learn(const struct step *step)
{
    struct walk_guess *guess = guess_of(step);
    if (step->result == 0 && S_ISDIR(step->rep.attr.mode))
        *guess = (struct walk_guess){key_of(step), step->rep.attr.ino, step->rep.cookie};
    else if (guess->key == key_of(step) && (step->result == 0 || step->result == -ENOENT))
        guess->key = 0;
}

/* Put the steps that count into the answer. 1: there is another round; 0, or an error (W3). */
static int take_round(struct meta_op *op, struct walk *walk, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct step *step = &walk->steps[walk->done++];
        const struct wire_attr *attr = &step->rep.attr;
        const struct wire_walked found = {.ino = attr->ino, .mode = attr->mode & S_IFMT};
        const bool has_name = step->name.bytes > 0;
        if (has_name)
            learn(step);
        if (step->result != 0)
            return has_name && (step->result == -ENOENT || step->result == -EACCES) ? step->result
                                                                                    : 0;
        if (has_name)
            memcpy(peer_bytes_add(&op->tail, sizeof found), &found, sizeof found);
        if (step->rep.attr_valid) {
            op->rep.attr = *attr;
            op->rep.attr_valid = 1;
        }
        if (step->rep.attr_valid || walk->done == walk->count)
            return 0;
        struct step *next = &walk->steps[walk->done];
        if (!S_ISDIR(attr->mode) && next->name.bytes > 0)
            return 0;
        next->dir = attr->ino;
        if ((attr->ino != step->guess.ino || step->rep.cookie != step->guess.proof) &&
            !PLANT(META_WALK_GUESSED))
            break; /* W2 */
    }
    return 1;
}

static int take_names(const struct meta_op *op, struct walk *walk)
{
    const bool wants_attr = op->req->flags & META_WANT_ATTR;
    const char *at = op->value.data;
    for (size_t left = op->value.bytes; left > 0;) {
        const char *slash = memchr(at, '/', left);
        const struct slice name = slice_of(at, slash ? (size_t)(slash - at) : 0);
        if (walk->count == META_WALK_MAX || op_check_name(name) < 0)
            return -EINVAL;
        at += name.bytes + 1;
        left -= name.bytes + 1;
        walk->steps[walk->count++] =
            (struct step){.op = op, .name = name, .wants_attr = wants_attr && left == 0};
    }
    if (walk->count == 0 || op->req->ino2 == 0 || op->req->snapshot)
        return -EINVAL;
    if (wants_attr)
        walk->steps[walk->count++] = (struct step){.op = op, .name = {"", 0}, .wants_attr = true};
    walk->steps[0].dir = op->req->ino2;
    return 0;
}

may_yield int op_walk(struct meta_op *op)
{
    struct walk *walk = mem_alloc(sizeof *walk);
    walk->deadline_ns = env_now_ns() + WALK_NS;
    walk->count = walk->done = 0;
    if (!op->service->guesses)
        op->service->guesses = mem_zalloc(GUESSES * sizeof op->service->guesses[0]);
    int result = take_names(op, walk);
    op->misnamed = result < 0;
    for (bool goes_on = result == 0; goes_on; goes_on = result > 0) {
        const uint32_t count = plan_round(walk);
        (void)gather_each(count, (struct gather_width){"meta-walk", STEPS_MAX}, step_ask,
                          walk); /* each step has its result */
        result = take_round(op, walk, count);
    }
    mem_free(walk);
    return result;
}
