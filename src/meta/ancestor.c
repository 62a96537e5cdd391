/* SPDX-License-Identifier: MIT */
/* A key that renumbers users gets nothing below a closed directory (ADR-0072).
 *
 * Problem. A home of mode 0700 protects the files of mode 0644 in it. But requests name inodes by
 * number, and numbers are easy to guess. A client of one's own need not look up any name.
 *
 * Way. The server goes up from the inode to the root of the key's volume. It asks the group of each
 * directory whether that is *closed*: none of the key's users may search it. One user would not do,
 * since a client may name another one in each request. The server remembers the directories from
 * which it got to the root, so most requests ask nobody.
 *
 *     OPEN f --> server of f: parent B --ANCESTOR B--> open, parent A --ANCESTOR A--> closed
 *
 * From the root of a snapshot the way leads to the volume's directory as it is now.
 *
 * Invariants.
 * C1. All names of an inode lie in its parent, unless it has DISK_INODE_LINKED. fsck checks that.
 * C2. A capability shows that the session got to the file once. So an open file stays usable.
 * C3. Only open directories are remembered, for ANCESTORS_KEPT_NS after the oldest look on their
 *     way. So a chmod lets a key in at once, and shuts it out after that time.
 * C4. Directories may move during a climb. So a refusal counts once two climbs took the same way.
 * C5. A repeated change gets its first answer, and is not judged again.
 *
 * Crash. Nothing is lost: the next server climbs again.
 *
 * Limits. No row lists the directories of a file with DISK_INODE_LINKED, so only its own mode
 * protects it. A program whose working directory lies below a closed one gets EACCES. A request
 * waits while the group of a directory above is away. */
#include "meta/ancestor.h"

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/shard.h"

enum { OPEN_DIRS = 8192, NOTED_MAX = 16 }; /* of a server; of one climb */
#define OPTIONAL_NS NS_PER_S               /* of a request's time, for all that it can do without */

/* An inode as a snapshot sees it, or as it is. ino 0: there is nothing above. */
struct version {
    uint64_t ino;
    struct snapshot_id as_of;
};

/* The key may search the directory, and all above it. */
struct open_dir {
    uint64_t key;
    struct version dir;
    uint64_t until_ns;
};

struct climber {
    struct meta_op *op;
    uint64_t deadline_ns;
    uint64_t way; /* a hash of the directories that were asked (C4) */
};

/* ---- parents (C1) ---------------------------------------------------------------------------- */

void inode_move_to(struct disk_inode *row, uint64_t dir)
{
    if (S_ISDIR(row->mode) || row->nlink <= 1)
        row->flags &= ~DISK_INODE_LINKED;
    else if (row->parent != dir)
        row->flags |= DISK_INODE_LINKED;
    row->parent = dir;
}

void inode_link_in(struct disk_inode *row, uint64_t dir)
{
    if (row->nlink == 0)
        inode_move_to(row, dir);
    else if (row->parent != dir)
        row->flags |= DISK_INODE_LINKED;
    row->nlink = S_ISDIR(row->mode) ? 2 : row->nlink + 1;
}

/* Its bytes are coming from the other site, and it may get a name anywhere (site/fetch.c). */
static bool is_staged(const struct disk_inode *row)
{
    return row->parent == 0;
}

/* What has to be searched to find an inode of the request's snapshot. */
static struct version above(const struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    const struct wire_meta_req *req = op->req;
    const struct map_volume *begins = map_view_volume_at(map_client_view(op->service->map), ino);
    const bool is_top = ino == CFS_ROOT_INO || (begins && begins->id == op->rights.volume);
    if (row->flags & DISK_INODE_LINKED)
        return (struct version){0};
    if (!req->snapshot || (op->past.foreign && !begins))
        return (struct version){.ino = is_top ? 0 : row->parent};
    if (row->volume != req->volume)
        return (struct version){0}; /* it shows as an empty directory (V4 of past.c) */
    if (ino == row->parent || (begins && begins->id == req->volume))
        return (struct version){.ino = ino};
    return (struct version){row->parent, {req->volume, req->snapshot}};
}

/* ---- one step -------------------------------------------------------------------------------- */

may_yield int op_ancestor(struct meta_op *op)
{
    const uint64_t ino = op->req->ino;
    struct disk_inode row;
    if (op->value.bytes != sizeof op->rights)
        return -ERR_CORRUPT_WIRE;
    memcpy(&op->rights, op->value.data, sizeof op->rights);
    int result = op_peek_inode(op, ino, &row);
    if (result == 0 && op->req->mode)
        result = op_key_searches(op, ino, &row);
    if (result < 0 || is_staged(&row))
        return result < 0 ? result : -EACCES;
    const struct version next = above(op, ino, &row);
    op->rep.cookie = next.ino;
    op->rep.eof = next.as_of.number == 0;
    return 0;
}

/* Replace *at by what is above it. searches: -EACCES if it is closed. */
static may_yield int step_up(const struct climber *climber, bool searches, struct version *at)
{
    const struct meta_op *op = climber->op;
    const struct wire_meta_req req = {.ino = at->ino,
                                      .mode = searches,
                                      .value_bytes = sizeof op->rights,
                                      .snapshot = at->as_of.number,
                                      .volume = at->as_of.volume};
    struct map_ask call = {.type = RPC_ANCESTOR,
                           .tail = {slice_of(&op->rights, sizeof op->rights)},
                           .deadline_ns = climber->deadline_ns};
    struct wire_meta_rep rep;
    struct slice tail;
    const int result = shard_ask(op->service, &req, &call, &rep, &tail);
    map_ask_fini(&call);
    if (result == 0)
        *at = (struct version){rep.cookie, rep.eof ? (struct snapshot_id){0} : at->as_of};
    return result == -ERR_TIMED_OUT ? -ERR_BUSY : result;
}

/* ---- climbs ---------------------------------------------------------------------------------- */

static struct open_dir *place_of(const struct meta_op *op, const struct version *dir)
{
    struct meta_service *service = op->service;
    if (!service->open_dirs)
        service->open_dirs = mem_zalloc(OPEN_DIRS * sizeof service->open_dirs[0]);
    return &service->open_dirs[hash_bytes(dir, sizeof *dir, op->request->caller.key) % OPEN_DIRS];
}

/* Are this directory and all above it open? */
static may_yield int climb(struct climber *climber, struct version at)
{
    const struct meta_op *op = climber->op;
    const uint64_t key = op->request->caller.key;
    uint64_t until_ns = env_now_ns() + ANCESTORS_KEPT_NS;
    struct version passed[NOTED_MAX];
    uint32_t depth = 0;
    for (; at.ino != 0; depth++) {
        const struct open_dir *known = place_of(op, &at);
        if (known->key == key && memcmp(&known->dir, &at, sizeof at) == 0 &&
            env_now_ns() < known->until_ns) {
            until_ns = MIN(until_ns, known->until_ns); /* C3 */
            break;
        }
        if (depth < NOTED_MAX)
            passed[depth] = at;
        climber->way = hash_u64(climber->way ^ at.ino);
        const int result = depth < META_DEPTH_MAX ? step_up(climber, true, &at) : -ENAMETOOLONG;
        if (result < 0)
            return result;
    }
    for (uint32_t i = 0; i < depth && i < NOTED_MAX; i++)
        *place_of(op, &passed[i]) = (struct open_dir){key, passed[i], until_ns};
    return 0;
}

static may_yield int climb_from(struct climber *climber, uint64_t ino, const struct disk_inode *row)
{
    if (op_check_use(climber->op, ino, row, 0) == 0) /* C2 */
        return 0;
    const int result = is_staged(row) ? -EACCES : climb(climber, above(climber->op, ino, row));
    const bool is_removed_dir = S_ISDIR(row->mode) && row->nlink == 0; /* and so empty */
    return result == -ESTALE && is_removed_dir ? 0 : result;
}

bool ancestors_are_open(struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    struct climber climber = {op, op->deadline_ns - META_OP_PATIENCE_NS + OPTIONAL_NS, 0};
    return !map_rights_renumber(&op->rights) || climb_from(&climber, ino, row) == 0;
}

int ancestors_check_trashed(struct meta_op *op, uint64_t dir)
{
    struct climber climber = {op, op->deadline_ns, 0};
    const int result =
        map_rights_renumber(&op->rights) ? climb(&climber, (struct version){.ino = dir}) : 0;
    return result == -ESTALE ? 0 : result;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Some verbs only end what has begun, or need a capability anyway. */
static bool needs_open_way(const struct meta_verb *verb, const struct wire_meta_req *req)
{
    const bool ends = verb->type == RPC_RELEASE && !(req->flags & META_ACCESSES);
    return !(verb->flags & META_VERB_ANY_INO) && !ends && verb->type != RPC_SYNC &&
           verb->type != RPC_LOCK;
}

/* dir: the row of the request's first inode. Both are of one volume, or the verb refuses. */
static may_yield int climb_from_second(struct climber *climber, enum rpc_type type,
                                       const struct disk_inode *dir)
{
    struct version at = {.ino = climber->op->req->ino2};
    if (type == RPC_RENAME || type == RPC_WALK)
        return climb(climber, at);
    if (at.ino == 0 || (type != RPC_LINK && type != RPC_RESTORE) ||
        op_check_use(climber->op, at.ino, dir, 0) == 0)
        return 0;
    int result = step_up(climber, false, &at);
    if (result < 0)
        return result;
    result = climb(climber, at);
    return result == -ESTALE && type == RPC_RESTORE ? 0 : result; /* the trash has let that go */
}

static may_yield int climb_from_both(struct climber *climber, const struct meta_verb *verb)
{
    const struct wire_meta_req *req = climber->op->req;
    struct disk_inode row = {0};
    if (!needs_open_way(verb, req))
        return climb_from_second(climber, verb->type, &row);
    if (req->snapshot == META_SNAPSHOTS)
        return climb(climber, (struct version){.ino = req->ino});
    int result = op_peek_inode(climber->op, req->ino, &row);
    if (result == 0)
        result = climb_from(climber, req->ino, &row);
    return result < 0 ? result : climb_from_second(climber, verb->type, &row);
}

int ancestors_check(struct meta_op *op, const struct meta_verb *verb)
{
    if (!map_rights_renumber(&op->rights) || PLANT(META_ANCESTORS_UNSEEN))
        return 0;
    for (uint64_t last_way = 0; env_now_ns() < op->deadline_ns;) {
        struct climber climber = {op, op->deadline_ns, 0};
        const int result = climb_from_both(&climber, verb);
        if (op->mg->dead)
            return -ERR_NOT_PRIMARY;
        if ((result != -EACCES && result != -ESTALE) || climber.way == last_way ||
            PLANT(META_CLIMBS_ONCE)) /* C4 */
            return result;
        last_way = climber.way;
    }
    return -ERR_BUSY;
}
