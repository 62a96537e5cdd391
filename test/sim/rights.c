/* SPDX-License-Identifier: MIT */
/* The rules of POSIX for owners, groups and modes, as a sequential model.
 *
 * An answer is right if there is an order of all operations in which the rules give it (linear.h).
 * So a right that was taken away before an open began is gone for it, on every client; and of two
 * users who race, the one who loses is judged by the file of the other.
 *
 * The model has names and what each stands for. What was made by a request without an answer has an
 * inode number that nobody knows (UNKNOWN) until somebody sees it under its name. What has no name
 * any more may be there or not, so nothing is said of it. Answers ESTALE and ENOENT to calls by
 * inode are right only then. A change of rights by a number that the model lacks may have met an
 * UNKNOWN file. The rights of such a file are not judged any more. */
#include "rights.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/defs.h"
#include "base/errors.h"

enum { STEPS_MAX = 200000, UNKNOWN = 1 /* the root's number: never a file's */ };

const struct rights_user rights_users[RIGHTS_USERS] = {
    {0, 0, 0}, {1000, 100, 200}, {1001, 101, 200}, {1002, 102, 0}};

static const char *const verbs[] = {"create",   "unlink", "rename", "open",  "truncate",
                                    "setxattr", "chmod",  "chgrp",  "chown", "stat"};

struct node {
    uint64_t ino; /* 0: the name is free */
    uint32_t uid;
    uint32_t gid;
    uint32_t mode;
    uint32_t is_unsure; /* of these three. No bool: states are compared by their bytes */
};

struct state {
    struct node names[RIGHTS_NAMES];
};

void rights_fini(struct rights_history *history)
{
    free(history->ops);
}

uint32_t rights_begin(struct rights_history *history, const struct rights_op *op, uint64_t now_ns)
{
    if (history->count == history->room) {
        history->room = history->room ? history->room * 2 : 256;
        history->ops = realloc(history->ops, history->room * sizeof *history->ops);
    }
    struct rights_op *mine = &history->ops[history->count];
    *mine = *op;
    mine->begin = ++history->clock;
    mine->end = LINEAR_NEVER;
    mine->begin_ns = now_ns;
    mine->result = -EIO;
    return history->count++;
}

void rights_end(struct rights_history *history, uint32_t op, int result, uint64_t now_ns)
{
    struct rights_op *mine = &history->ops[op];
    mine->result = result;
    if (result == -EIO)
        return; /* it may have happened, or may yet */
    mine->end = ++history->clock;
    mine->end_ns = now_ns;
}

void rights_forget(struct rights_history *history, uint32_t op)
{
    history->ops[op].begin = LINEAR_NEVER;
}

/* ---- rules ---------------------------------------------------------------------------------- */

static bool in_group(uint32_t user, uint32_t gid)
{
    return rights_users[user].gid == gid ||
           (rights_users[user].group && rights_users[user].group == gid);
}

bool rights_may_open(uint32_t user, uint32_t uid, uint32_t gid, uint32_t mode)
{
    uint32_t shift = rights_users[user].uid == uid ? 6 : in_group(user, gid) ? 3 : 0;
    return user == 0 || (mode >> shift & 6) == 6;
}

static bool may_write(uint32_t user, const struct node *node)
{
    uint32_t shift = rights_users[user].uid == node->uid ? 6 : in_group(user, node->gid) ? 3 : 0;
    return user == 0 || (node->mode >> shift & 2);
}

static bool owns(uint32_t user, const struct node *node)
{
    return user == 0 || rights_users[user].uid == node->uid;
}

/* Is it the answer? One that nobody got is. */
static bool answers(const struct rights_op *op, int result)
{
    return op->end == LINEAR_NEVER || op->result == result;
}

static bool create(const struct rights_op *op, struct node *node)
{
    bool unanswered = op->end == LINEAR_NEVER;
    if (node->ino == 0) {
        const struct rights_user *user = &rights_users[op->user];
        *node = (struct node){unanswered ? UNKNOWN : op->ino, user->uid, user->gid, op->mode, 0};
        return answers(op, 0);
    }
    if (unanswered)
        return true;
    if (node->is_unsure ? op->result == -EACCES
                        : !rights_may_open(op->user, node->uid, node->gid, node->mode))
        return op->result == -EACCES;
    if (op->result == 0 && node->ino == UNKNOWN)
        node->ino = op->ino;
    return op->result == 0 && node->ino == op->ino;
}

static bool may_take(const struct rights_op *op, const struct node *node)
{
    return node->is_unsure ? op->result != -EPERM : owns(op->user, node);
}

static bool take_away(const struct rights_op *op, struct state *state)
{
    struct node *node = &state->names[op->name], *to = &state->names[op->name2];
    bool renames = op->verb == RIGHTS_RENAME;
    if (node->ino == 0)
        return answers(op, -ENOENT);
    if (!may_take(op, node) || (renames && to->ino && to != node && !may_take(op, to)))
        return answers(op, -EPERM);
    const struct node moved = *node;
    *node = (struct node){0};
    if (renames)
        *to = moved;
    return answers(op, 0);
}

/* What it is called now; NULL: nothing that we know. */
static struct node *find(const struct rights_op *op, struct state *state)
{
    for (uint32_t i = 0; i < RIGHTS_NAMES; i++) {
        if (state->names[i].ino == op->ino)
            return &state->names[i];
    }
    return NULL;
}

static bool change(const struct rights_op *op, struct node *node)
{
    if (op->verb == RIGHTS_CHGRP) {
        if (!owns(op->user, node) ||
            (op->user && op->id != node->gid && !in_group(op->user, op->id)))
            return answers(op, -EPERM);
        node->gid = op->id;
    } else if (op->verb == RIGHTS_CHOWN) {
        if (op->user && (!owns(op->user, node) || op->id != node->uid))
            return answers(op, -EPERM);
        node->uid = op->id;
    } else {
        if (!owns(op->user, node))
            return answers(op, -EPERM);
        node->mode = op->mode;
    }
    return answers(op, 0);
}

static void doubt_unknown(const struct rights_op *op, struct state *state)
{
    const bool changes =
        op->verb == RIGHTS_CHMOD || op->verb == RIGHTS_CHGRP || op->verb == RIGHTS_CHOWN;
    for (uint32_t i = 0; i < RIGHTS_NAMES && changes && answers(op, 0); i++)
        state->names[i].is_unsure |= state->names[i].ino == UNKNOWN;
}

static bool step(const void *context, void *state_, const void *op_)
{
    const struct rights_op *op = op_;
    struct state *state = state_;
    (void)context;
    if (op->verb == RIGHTS_CREATE)
        return create(op, &state->names[op->name]);
    if (op->verb == RIGHTS_UNLINK || op->verb == RIGHTS_RENAME)
        return take_away(op, state);
    struct node *node = find(op, state);
    if (!node) { /* it has no name, or one that we do not know it by */
        doubt_unknown(op, state);
        return true;
    }
    if (op->result == -ESTALE || op->result == -ENOENT)
        return false;
    if (node->is_unsure)
        return true;
    switch ((enum rights_verb)op->verb) {
    case RIGHTS_OPEN:
        return answers(op,
                       rights_may_open(op->user, node->uid, node->gid, node->mode) ? 0 : -EACCES);
    case RIGHTS_TRUNCATE:
    case RIGHTS_SETXATTR:
        return answers(op, may_write(op->user, node) ? 0 : -EACCES);
    case RIGHTS_STAT:
        return answers(op, 0) && (op->end == LINEAR_NEVER || op->mode == node->mode);
    case RIGHTS_CHMOD:
    case RIGHTS_CHGRP:
    case RIGHTS_CHOWN:
        return change(op, node);
    case RIGHTS_CREATE:
    case RIGHTS_UNLINK:
    case RIGHTS_RENAME:
        break;
    }
    WRONG("verb");
}

/* ---- verdict -------------------------------------------------------------------------------- */

static void print(const struct rights_op *op)
{
    printf("  %10.6f-", (double)op->begin_ns / 1e9);
    if (op->end == LINEAR_NEVER)
        printf("%-10s", "never");
    else
        printf("%-10.6f", (double)op->end_ns / 1e9);
    printf(" client%u uid %u%s %s", op->client, rights_users[op->user].uid,
           op->kernel ? " (kernel)" : "", verbs[op->verb]);
    if (op->verb <= RIGHTS_RENAME)
        printf(" name %u", op->name);
    if (op->verb == RIGHTS_RENAME)
        printf(" to %u", op->name2);
    if (op->verb == RIGHTS_CREATE || op->verb == RIGHTS_CHMOD || op->verb == RIGHTS_STAT)
        printf(" mode %o", op->mode);
    if (op->verb == RIGHTS_CHGRP || op->verb == RIGHTS_CHOWN)
        printf(" id %u", op->id);
    printf(" inode %llx: %s\n", (unsigned long long)op->ino, error_name(op->result));
}

static bool only_looks(const struct rights_op *op)
{
    return op->verb == RIGHTS_OPEN || op->verb == RIGHTS_STAT || op->verb == RIGHTS_TRUNCATE ||
           op->verb == RIGHTS_SETXATTR;
}

enum linear_result rights_check(const struct rights_history *history)
{
    const struct linear_model model = {sizeof(struct state), step, NULL};
    struct linear_op *ops = calloc(history->count + 1, sizeof *ops);
    struct state state = {0};
    uint32_t count = 0, stuck = 0;
    for (uint32_t i = 0; i < history->count; i++) {
        const struct rights_op *op = &history->ops[i];
        if (op->begin != LINEAR_NEVER)
            ops[count++] = (struct linear_op){op->begin, op->end, op, only_looks(op)};
    }
    enum linear_result result = linear_check(&model, ops, count, &state, STEPS_MAX, &stuck);
    if (result == LINEAR_NO) {
        printf("rights: no order of the operations explains this answer:\n");
        print(ops[stuck].op);
        for (uint32_t i = 0; i < RIGHTS_NAMES; i++)
            printf("  the model has name %u: inode %llx, uid %u, gid %u, mode %o\n", i,
                   (unsigned long long)state.names[i].ino, state.names[i].uid, state.names[i].gid,
                   state.names[i].mode);
        printf("rights: what was answered before:\n");
        for (uint32_t i = stuck > 30 ? stuck - 30 : 0; i < count && ops[i].begin < ops[stuck].end;
             i++)
            print(ops[i].op);
    }
    free(ops);
    return result;
}
