/* SPDX-License-Identifier: MIT */
/* Which rights the kernel has judged by, on a mount with the option idmap.
 *
 * Problem. Linux does not name the caller on such a mount, and we cannot always find out who he is
 * (idmap.c). The kernel knows him, but may judge by an owner that another mount has replaced.
 *
 * Way. A table has a row for each node of the kernel, with the rights that it was told last. A node
 * is *sure* if the kernel can have no other owner or group. The kernel's word then counts, and the
 * request is made in that owner's name. An overlay needs that on any kernel: it copies a file up
 * with rights that /proc does not show.
 *
 *     no row --first answer--> sure --an answer with another owner--> in doubt
 *                               ^------------an answer to SETATTR---------'
 *
 * A LOOKUP that would leave a node in doubt waits for a visit, which is a SETATTR that sets nothing
 * (visit.c). So the new owner's call finds the node sure. A GETATTR does the same. But its thread
 * may have the inode's lock, so it waits only for a new owner or a sticky directory.
 *
 * Opens. Servers judge an open by the caller if the rights are new (again.c), and here he is
 * nobody. An overlay makes no second try. So the kernel's word counts if the mode is sure, too.
 *
 * Sticky directories. A removal does not say which inode the kernel has judged. The thread's own
 * LOOKUP does. If the thread has made none, owner.c has the kernel try again, and it then does.
 *
 * Invariants.
 * U1. A row lasts while the kernel has the node, or may still take an answer about it. So it counts
 *     answers before they are sent. A count may be too high, but never too low.
 * U2. An answer with other rights begins a doubt, before the kernel has it.
 * U3. Only an answer to SETATTR ends a doubt. Linux never drops its attributes, and judges no
 *     change of them meanwhile. A program can make it drop any other answer.
 * U4. A LOOKUP counts for a removal only if the node was sure then, and if the kernel has got no
 *     other inode by that name since.
 * U5. A request that has had its answer has lost the lock. No node is sure for it.
 *
 * Crash. The rows lie in the kept memory. The last daemon may have counted a FORGET, so the next
 * one does not (U1). It knows no thread's LOOKUP. Rows beyond KEEP_SURES end with their daemon.
 * The next one then doubts each node that has no row.
 *
 * Limits. A visit needs root's rights, and a file that is not immutable. A new inode of the kernel
 * is root's until it takes an answer. Linux judges a link and new capabilities before it takes the
 * lock, so a SETATTR may come in between. Threads outside of the mount's pid namespace count as
 * one. An ACL is never sure. */
#include "front/fuse/sure.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/mem.h"
#include "front/fuse/keep.h"
#include "front/fuse/visit.h"
#include "map/rights.h"

#define SETTLE_NS  (500 * NS_PER_MS) /* the visit may wait for the asker */
#define REVISIT_NS (10 * NS_PER_S)   /* after one that has failed */

enum { HAS_ACL = 1 << 16, NAMES = 4096 };

/* What a LOOKUP has found, while that counts (U4). */
struct found {
    uint64_t place; /* its hash */
    uint64_t turn;  /* 0: none */
    uint64_t dir;   /* the node */
    uint64_t ino;
    uint32_t uid;
};

struct finder {
    uint32_t thread;
    uint64_t turn;
};

struct fuse_sure_names {
    uint64_t turns;
    struct found found[NAMES];    /* by place */
    struct finder finders[NAMES]; /* by place and thread */
};

/* ---- rows ------------------------------------------------------------------------------------ */

static struct fuse_sure *row_find(const struct fuse_front *front, uint64_t node)
{
    struct htable_node *found = htable_first(&front->sures.by_node, node);
    return found ? container_of(found, struct fuse_sure, by_node) : NULL;
}

static void row_give(struct fuse_front *front, struct fuse_sure *row)
{
    __atomic_store_n(&row->node, 0, __ATOMIC_RELEASE);
    row->next_free = front->sures.free;
    front->sures.free = row;
}

static struct fuse_sure *row_take(struct fuse_front *front)
{
    struct keep_memory *memory = front->options.keep->memory;
    struct fuse_sure *row = front->sures.free;
    if (row) {
        front->sures.free = row->next_free;
        return row;
    }
    if (memory->sures_top < KEEP_SURES)
        return &memory->sures[memory->sures_top++];
    memory->sures_overflow = true;
    return mem_alloc(sizeof *row);
}

static uint32_t mode_of(const struct wire_attr *attr)
{
    return attr->mode | (attr->flags & ATTR_ACL ? HAS_ACL : 0);
}

static struct fuse_sure *row_new(struct fuse_front *front, uint64_t node,
                                 const struct wire_attr *attr, bool doubts)
{
    struct fuse_sure *row = row_take(front);
    *row = (struct fuse_sure){.uid = attr->uid,
                              .gid = attr->gid,
                              .mode = mode_of(attr),
                              .doubts_owner = doubts,
                              .doubts_mode = doubts};
    __atomic_store_n(&row->node, node, __ATOMIC_RELEASE);
    htable_insert(&front->sures.by_node, &row->by_node, node);
    return row;
}

static bool has_owner(const struct fuse_sure *row, const struct wire_attr *attr)
{
    return row->uid == attr->uid && row->gid == attr->gid;
}

static bool has_rights(const struct fuse_sure *row, const struct wire_attr *attr)
{
    return has_owner(row, attr) && row->mode == mode_of(attr);
}

/* U2 */
static void row_note(struct fuse_sure *row, const struct wire_attr *attr)
{
    if (has_rights(row, attr))
        return;
    row->doubts_owner |= !has_owner(row, attr);
    row->doubts_mode = true;
    __atomic_thread_fence(__ATOMIC_RELEASE); /* M3 in keep.c */
    row->uid = attr->uid;
    row->gid = attr->gid;
    row->mode = mode_of(attr);
    row->visit_ns = 0;
}

void fuse_sures_init(struct fuse_front *front)
{
    front->sures = (struct fuse_sures){0};
    htable_init(&front->sures.by_node);
    if (!front->options.idmap)
        return;
    struct keep_memory *memory = front->options.keep->memory;
    front->sures.names = mem_zalloc(sizeof *front->sures.names);
    front->sures.lacks_rows = memory->sures_overflow;
    for (uint32_t i = memory->sures_top; i-- > 0;) {
        struct fuse_sure *row = &memory->sures[i];
        row->visit_ns = 0;
        if (row->node != 0)
            htable_insert(&front->sures.by_node, &row->by_node, row->node);
        else
            row_give(front, row);
    }
}

bool fuse_is_sure(const struct fuse_request *request, uint64_t node, const struct wire_attr *attr)
{
    const struct fuse_sure *row = row_find(request->front, node);
    return row && !row->doubts_owner && has_owner(row, attr) && !request->replied; /* U5 */
}

bool fuse_is_sure_of_mode(const struct fuse_request *request, uint64_t node,
                          const struct wire_attr *attr)
{
    const struct fuse_sure *row = row_find(request->front, node);
    return fuse_is_sure(request, node, attr) && !row->doubts_mode && has_rights(row, attr);
}

void fuse_sure_opens(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    struct wire_attr attr;
    if (!row_find(front, request->node) || map_rights_renumber(client_rights(front->client)) ||
        client_getattr(front->client, &request->cred, request->head.nodeid, &attr) < 0 ||
        !fuse_is_sure(request, request->node, &attr))
        return;
    if ((attr.nlink == 0 && row_find(front, request->node)->is_own) ||
        (fuse_is_sure_of_mode(request, request->node, &attr) && !(attr.flags & ATTR_ACL)))
        request->cred.uid = 0;
}

/* ---- names ----------------------------------------------------------------------------------- */

static struct finder *finder_of(const struct fuse_request *request, uint64_t place)
{
    return &request->front->sures.names->finders[hash_u64(place + request->head.pid) % NAMES];
}

/* U4 */
static void note_found(const struct fuse_request *request, const struct fuse_sure *row,
                       uint64_t ino)
{
    struct fuse_sure_names *names = request->front->sures.names;
    struct found *found = &names->found[request->looked_up % NAMES];
    if (row->doubts_owner) {
        found->turn = 0;
        return;
    }
    if (found->turn == 0 || found->place != request->looked_up || found->dir != request->node ||
        found->ino != ino || found->uid != row->uid)
        *found = (struct found){request->looked_up, ++names->turns, request->node, ino, row->uid};
    *finder_of(request, found->place) = (struct finder){request->head.pid, found->turn};
}

void fuse_sure_name_leads(struct fuse_front *front, const struct client_place *place, uint64_t ino)
{
    if (!front->options.idmap)
        return;
    const uint64_t hash = fuse_hash_place(place);
    struct found *found = &front->sures.names->found[hash % NAMES];
    if (found->place == hash && found->ino != ino)
        found->turn = 0;
}

bool fuse_is_sure_of_name(const struct fuse_request *request, const struct client_place *place,
                          const struct wire_attr *dir, const struct wire_attr *attr)
{
    const struct fuse_front *front = request->front;
    if (!front->options.idmap)
        return false;
    const uint64_t hash = fuse_hash_place(place);
    const struct found *found = &front->sures.names->found[hash % NAMES];
    const struct finder *finder = finder_of(request, hash);
    return found->turn != 0 && finder->turn == found->turn && finder->thread == request->head.pid &&
           found->place == hash && found->ino == attr->ino && found->uid == attr->uid &&
           fuse_is_sure_of_mode(request, found->dir, dir);
}

/* ---- answers --------------------------------------------------------------------------------- */

void fuse_sure_told(const struct fuse_request *request, uint64_t node, const struct wire_attr *attr,
                    uint64_t lookups)
{
    struct fuse_front *front = request->front;
    if (!front->options.idmap)
        return;
    const bool is_made = request->head.uid == attr->uid; /* CREATE may find another one's file */
    struct fuse_sure *row = row_find(front, node);
    if (!row) {
        row = row_new(front, node, attr, front->sures.lacks_rows && !is_made);
        row->is_own = is_made;
    }
    row->lookups += lookups; /* U1 */
    row_note(row, attr);
    if (request->head.opcode == FUSE_SETATTR && !request->replied) { /* U3 */
        __atomic_thread_fence(__ATOMIC_RELEASE);
        row->doubts_owner = row->doubts_mode = false;
        row->is_own = true;
    }
    if (request->looked_up != 0)
        note_found(request, row, attr->ino);
}

void fuse_sure_forget(struct fuse_front *front, uint64_t node, uint64_t lookups)
{
    struct fuse_sure *row = row_find(front, node);
    if (!row || node == client_root(front->client)) /* the kernel keeps the root */
        return;
    row->lookups -= MIN(row->lookups, lookups);
    if (row->lookups > 0)
        return;
    htable_remove(&front->sures.by_node, &row->by_node);
    row_give(front, row);
}

/* ---- visits ---------------------------------------------------------------------------------- */

static bool wants_visit(const struct fuse_front *front, uint64_t node, const struct wire_attr *attr)
{
    const struct fuse_sure *row = row_find(front, node);
    if (!row)
        return front->sures.lacks_rows;
    return !has_rights(row, attr) ||
           (row->doubts_mode && (row->visit_ns == 0 || env_now_ns() > row->visit_ns + REVISIT_NS));
}

bool fuse_sure_wants_visit(const struct fuse_front *front, const struct wire_attr *attr)
{
    return wants_visit(front, attr->ino, attr);
}

void fuse_sure_settle_later(struct fuse_front *front, uint64_t node, const struct wire_attr *attr)
{
    if (!wants_visit(front, node, attr))
        return;
    struct fuse_sure *row = row_find(front, node);
    row = row ? row : row_new(front, node, attr, true);
    row_note(row, attr);
    row->visit_ns = env_now_ns();
    fuse_visit_set(front, node);
}

/* The notifier's way leads through the root. So a GETATTR waits only for a visit of its own. */
bool fuse_sure_settles(const struct fuse_request *request, uint64_t node,
                       const struct wire_attr *attr)
{
    struct fuse_front *front = request->front;
    if (!front->options.idmap)
        return false;
    const bool wants = wants_visit(front, node, attr);
    if (request->head.opcode != FUSE_LOOKUP &&
        (!wants || (fuse_is_sure(request, node, attr) && !(attr->mode & S_ISVTX))))
        return false;
    /* For a handle of a directory that it lacks, Linux would look up all of its path. */
    if (wants && (!S_ISDIR(attr->mode) || fuse_knows_inode(front, node)))
        fuse_sure_settle_later(front, node, attr);
    return fuse_visit_await_set(front, node, env_now_ns() + SETTLE_NS);
}
