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
 *
 * Crash. The table lies in the kept memory.
 *
 * Limits. fgetxattr(2) asks for no attributes, so it may give an old ACL. */
#include "front/fuse/acls.h"

#include "base/hash.h"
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
    if (front->options.keep->memory->acls.turns == 0)
        return false; /* a look would take memory for the table */
    const struct fuse_acl *row = row_of(front, attr->ino);
    return row->ino == attr->ino && (row->given || (row->asked & attr->flags)) &&
           attr->change != row->change &&
           attr->change != client_told_change(front->client, attr->ino);
}

bool fuse_forget_old_acl(struct fuse_request *request, const struct wire_attr *attr)
{
    return fuse_acl_is_old(request->front, attr) &&
           forget(request, row_of(request->front, attr->ino));
}
