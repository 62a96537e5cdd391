/* SPDX-License-Identifier: MIT */
/* HOLDERS: who has leases on an inode, or has it open.
 *
 * Every other verb that reads an inode recalls its write lease first (L2 in writer.c), LOOKUP too.
 * This one would then never see a writer. So it resolves the last name itself, and tells no
 * attribute that a writer may keep back. */
#include "base/mem.h"
#include "format/wire_where.h"
#include "meta/op.h"
#include "meta/open.h"

struct holders {
    struct wire_holder all[HOLDERS_MAX];
    uint32_t count;
    struct lease_holder leased[HOLDERS_MAX];
    uint64_t sessions[HOLDERS_MAX];
};

static void add(struct holders *holders, uint64_t session, uint32_t flag)
{
    uint32_t i = 0;
    while (i < holders->count && holders->all[i].session != session)
        i++;
    if (i == HOLDERS_MAX)
        return;
    holders->count = MAX(holders->count, i + 1);
    holders->all[i].session = session;
    holders->all[i].flags |= flag;
}

static void add_openers(struct meta_op *op, uint64_t ino, uint32_t access, struct holders *holders)
{
    const uint32_t count =
        meta_open_sessions(op->mg, ino, op->req->session, access, holders->sessions, HOLDERS_MAX);
    for (uint32_t i = 0; i < count; i++)
        add(holders, holders->sessions[i], access == META_WRITES ? HOLDER_WRITES : HOLDER_READS);
}

/* Writers come first, so that a crowd of readers does not displace them. */
static void tell_holders(struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    struct holders *holders = mem_zalloc(sizeof *holders);
    if (row->writer != 0 && row->writer != META_WRITERS)
        add(holders, row->writer, HOLDER_WRITE_LEASE);
    add_openers(op, ino, META_WRITES, holders);
    add_openers(op, ino, META_READS, holders);
    add_openers(op, ino, META_EXECS, holders);
    const uint32_t count =
        lease_holders(&op->service->leases, &(struct lease_item){.ino = ino}, op->req->session,
                      env_now_ns(), holders->leased, HOLDERS_MAX);
    for (uint32_t i = 0; i < count; i++)
        add(holders, holders->leased[i].session, HOLDER_READ_LEASE);
    const uint32_t bytes = holders->count * (uint32_t)sizeof holders->all[0];
    if (bytes > 0)
        memcpy(peer_bytes_add(&op->tail, bytes), holders->all, bytes);
    op->rep.attr.flags = row->writer == META_WRITERS ? ATTR_WRITERS : 0;
    op->rep.open_id = row->parent;
    op->rep.eof = 1;
    mem_free(holders);
}

may_yield int op_holders(struct meta_op *op)
{
    struct disk_dentry dentry = {.ino = op->req->ino};
    struct disk_inode row;
    uint32_t group;
    int result = op->name.bytes > 0 ? op_find_name(op, &dentry) : 0;
    if (result == 0)
        result = meta_group_of_ino(op->service, dentry.ino, &group);
    if (result < 0)
        return result;
    op->rep.attr.ino = dentry.ino;
    if (group != op->mg->id)
        return 0;
    result = op_peek_inode(op, dentry.ino, &row);
    if (result == 0)
        result = op_judge(op, dentry.ino, &row, CRED_READ);
    if (result == 0)
        tell_holders(op, dentry.ino, &row);
    return result;
}
