/* SPDX-License-Identifier: MIT */
/* The ACLs that the kernel keeps.
 *
 * Problem. Linux keeps an ACL, or that there is none, beyond the lease. It forgets that when it
 * asks for the attributes, or checks a name that it has. But an answer about a new name makes the
 * attributes valid again, and leaves the old ACL (fuse_iget).
 *
 * Way. A table has the inodes for whose ACLs the kernel has asked. If these may have changed, a
 * LOOKUP has the kernel forget them first. A listing gives the name without attributes then.
 *
 * Invariants.
 * A1. The kernel keeps ACLs only of inodes that have a row. So it forgets them before the row goes.
 *     That also keeps it from storing an answer that is under way (__get_acl).
 * A2. A row says that an ACL was given from the question on, until the answer is known.
 * A3. fgetxattr(2) asks for no attributes. So the kernel forgets the ACLs of an open file or
 *     directory before its lease ends. Until then a change is recalled.
 *
 * Crash. The table lies in the kept memory. The next daemon has the ACLs of open inodes forgotten.
 *
 * Limits. While the daemon stands still, fgetxattr may give an old ACL. So may getxattr of
 * /proc/self/fd/N, if that descriptor has O_PATH: no request tells of it. */
#include "front/fuse/acls.h"

#include "base/hash.h"
#include "base/mem.h"
#include "client/past.h"
#include "front/fuse/keep.h"

enum { WAYS = 8 };

/* The row of the inode, or the one that it would get. */
static struct fuse_acl *row_of(const struct fuse_front *front, uint64_t ino)
{
    struct fuse_acls *acls = &front->options.keep->memory->acls;
    struct fuse_acl *rows = &acls->rows[round_down(hash_u64(ino) % FUSE_ACLS, WAYS)];
    struct fuse_acl *oldest = rows;
    for (struct fuse_acl *row = rows; row < rows + WAYS; row++) {
        if (row->ino == ino)
            return row;
        if (row->turn < oldest->turn)
            oldest = row;
    }
    return oldest;
}

/* A1. The row stays if the kernel asks again meanwhile. True: the kernel has the inode. */
static may_yield bool forget(struct fuse_request *request, struct fuse_acl *row)
{
    const uint64_t turn = row->turn;
    const bool has = fuse_forget_acls(request, row->ino);
    if (row->turn == turn)
        *row = (struct fuse_acl){0};
    return has;
}

/* ---- open inodes (A3) ------------------------------------------------------------------------ */

struct watch {
    struct htable_node node; /* in front->acl_watches, by inode */
    struct timer timer;
    struct fuse_front *front;
    uint64_t ino;
};

static bool has_row(const struct fuse_front *front, uint64_t ino)
{
    return front->options.keep->memory->acls.turns != 0 && /* a look would take memory */
           row_of(front, ino)->ino == ino;
}

/* The row stays, so the next open watches again. It may not be freed here: see A2. */
static may_yield void lapse_fiber(void *arg)
{
    struct watch *watch = arg;
    fuse_rights_await(watch->front, watch->ino);
    fuse_drop_attr(watch->front, watch->ino);
    mem_free(watch);
}

static void watch_due(struct timer *timer)
{
    struct watch *watch = container_of(timer, struct watch, timer);
    struct fuse_front *front = watch->front;
    const bool matters = client_is_open(front->client, watch->ino) && has_row(front, watch->ino);
    const uint64_t left_ns = client_keep_left_ns(front->client, watch->ino);
    if (matters && left_ns > 0) {
        timer_arm(timer, env_now_ns() + left_ns);
        return;
    }
    htable_remove(&front->acl_watches, &watch->node);
    if (matters)
        fiber_spawn("fuse-acl", lapse_fiber, watch);
    else
        mem_free(watch);
}

static struct watch *watch_of(struct fuse_front *front, uint64_t ino)
{
    struct htable_node *node = htable_first(&front->acl_watches, hash_u64(ino));
    if (node)
        return container_of(node, struct watch, node);
    struct watch *watch = mem_alloc(sizeof *watch);
    *watch = (struct watch){.front = front, .ino = ino};
    htable_insert(&front->acl_watches, &watch->node, hash_u64(ino));
    timer_init(&watch->timer, watch_due);
    return watch;
}

/* A watch that runs may go by a lease that was recalled since. */
void fuse_acl_watch(struct fuse_front *front, uint64_t ino)
{
    struct client *client = front->client;
    if (!has_row(front, ino) || !client_is_open(client, ino) || client_is_past(ino) ||
        client_options_of(client)->believe_ns)
        return;
    timer_arm(&watch_of(front, ino)->timer, env_now_ns() + client_keep_left_ns(client, ino));
}

/* ---- questions and answers ------------------------------------------------------------------- */

uint64_t fuse_acl_asked(struct fuse_request *request, uint32_t flag)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    struct fuse_acl *row;
    if (!(flag & (ATTR_ACL | ATTR_ACL_NEW)) || request->node != ino) /* D1 in inodes.c */
        return 0;
    while ((row = row_of(front, ino))->ino != ino && row->ino != 0)
        (void)forget(request, row); /* the kernel need not have that inode */
    row->change = client_told_change(front->client, ino);
    row->turn = ++front->options.keep->memory->acls.turns;
    row->first_turn = row->ino ? row->first_turn : row->turn;
    row->asked |= flag;
    row->given++; /* A2 */
    __atomic_store_n(&row->ino, ino, __ATOMIC_RELEASE);
    fuse_acl_watch(front, ino);
    return row->turn;
}

void fuse_acl_absent(const struct fuse_request *request, uint64_t turn)
{
    struct fuse_acl *row = turn ? row_of(request->front, request->node) : NULL;
    if (row && row->ino == request->node && row->first_turn <= turn)
        row->given--;
}

bool fuse_acl_is_old(const struct fuse_front *front, const struct wire_attr *attr)
{
    if (!has_row(front, attr->ino))
        return false;
    const struct fuse_acl *row = row_of(front, attr->ino);
    return (row->given || (row->asked & attr->flags)) && attr->change != row->change &&
           attr->change != client_told_change(front->client, attr->ino);
}

bool fuse_forget_old_acl(struct fuse_request *request, const struct wire_attr *attr)
{
    return fuse_acl_is_old(request->front, attr) &&
           forget(request, row_of(request->front, attr->ino));
}
