/* SPDX-License-Identifier: MIT */
/* The bytes of files in NFS 4. Copies go from server to server, and share blocks where they can
 * (client/op_copy.c). */
#include <linux/falloc.h>

#include "client/client_lock.h"
#include "client/client_posix.h"
#include "front/nfs/v4.h"

enum { SEEK4_HOLE = 1, CLONE_BLOCK = 4096 };
#define COPY_NS (5 * NS_PER_S) /* then a COPY says how far it has come */

static bool is_special(const struct stateid4 *id)
{
    return (id->seqid == 0 && id->gateway == 0 && id->number == 0) ||
           (id->seqid == UINT32_MAX && id->gateway == UINT32_MAX && id->number == UINT64_MAX);
}

/* Without an open of his own, the caller is judged as in NFS 3. */
static may_yield int borrow(struct nfs_call *call, const struct nfs_node *node, uint32_t access,
                            struct nfs_file **ret_file)
{
    struct wire_attr attr;
    int result = nfs_node_getattr(call, node, &attr);
    if (result == 0)
        result = v4_check_regular(call, &attr);
    return result != 0 ? result : nfs_file_borrow(call, node, access, ret_file);
}

int v4_file_at(struct nfs_call *call, const struct v4_place *place, const struct stateid4 *id,
               uint32_t access, struct nfs_file **ret_file)
{
    const struct nfs_share wanted = {.ino = place->node.ino, .access = access};
    struct v4_state *state;
    if (is_special(id))
        return share_is_denied(call->gateway, &wanted, NULL)
                   ? V4_LOCKED
                   : borrow(call, &place->node, access, ret_file);
    int result = v4_state_at(call, place, id, V4_OPEN | V4_LOCK | V4_DELEGATION, &state);
    if (result == 0)
        result = v4_check_seqid(call, state, id);
    if (result != 0)
        return result;
    if (state->kind == V4_LOCK && client_lock_lost(state->file->open))
        return -EIO; /* the call may get another file than the one that has locked */
    const struct v4_state *open = state->kind == V4_LOCK ? state->open : state;
    struct nfs_file *file = access == NFS_WRITES ? open->writer : open->file;
    if (!file && access == NFS_WRITES)
        return V4_OPENMODE;
    if (!file || file->uid != call->cred.uid)
        return nfs_file_borrow(call, &place->node, access, ret_file);
    *ret_file = nfs_file_get(file);
    return 0;
}

int v4_op_read(struct nfs_call *call, const void *in)
{
    const struct read4 *args = in;
    struct nfs_file *file;
    struct client_data data;
    bool eof;
    int result = v4_file_at(call, &call->compound->current, &args->stateid, NFS_READS, &file);
    if (result != 0)
        return result;
    result = nfs_file_read(file, args->offset, args->count, &data, &eof);
    if (result == 0) {
        call_put_u32(call, eof);
        call_put_data(call, &data);
        client_data_fini(&data);
    }
    nfs_file_put(file);
    return result;
}

int v4_op_write(struct nfs_call *call, const void *in)
{
    const struct write4 *args = in;
    struct write4_res res = {args->data.bytes, args->stable ? NFS_FILE_SYNC : NFS_UNSTABLE,
                             call->gateway->verifier};
    struct nfs_file *file;
    int result = v4_file_at(call, &call->compound->current, &args->stateid, NFS_WRITES, &file);
    if (result != 0)
        return result;
    result = nfs_file_write(call, file, args->offset, args->data, args->stable);
    call->compound->has_written |= result == 0;
    nfs_file_put(file);
    call_put(call, write4_res, &res);
    return result;
}

int v4_op_commit(struct nfs_call *call, const void *in)
{
    const struct commit4 *args = in;
    const struct nfs_node *node = &call->compound->current.node;
    struct wire_attr attr;
    int result =
        args->count > UINT64_MAX - args->offset ? -EINVAL : nfs_node_getattr(call, node, &attr);
    if (result == 0)
        result = v4_check_regular(call, &attr);
    if (result == 0)
        result = nfs_file_commit(call, node);
    call_put_u64(call, call->gateway->verifier);
    return result;
}

static may_yield int allocate(struct nfs_call *call, const struct range4 *args, uint32_t mode)
{
    const uint64_t verifier = call->gateway->verifier;
    struct nfs_file *file;
    if (args->bytes == 0 || args->bytes > UINT64_MAX - args->offset)
        return -EINVAL;
    int result = v4_file_at(call, &call->compound->current, &args->stateid, NFS_WRITES, &file);
    if (result != 0)
        return result;
    result = nfs_file_disarm(call, file);
    if (result == 0)
        result = client_fallocate(file->open, mode, args->offset, args->bytes);
    if (result == 0)
        result = nfs_file_disarm(call, file); /* P4 in client/posix.c */
    if (result == 0)
        result = nfs_file_settle(call, file, verifier);
    nfs_file_put(file);
    return result;
}

int v4_op_allocate(struct nfs_call *call, const void *in)
{
    return allocate(call, in, 0);
}

int v4_op_deallocate(struct nfs_call *call, const void *in)
{
    return allocate(call, in, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE);
}

int v4_op_seek(struct nfs_call *call, const void *in)
{
    const struct seek4 *args = in;
    struct seek4_res res = {0};
    struct nfs_file *file;
    struct wire_attr attr;
    if (args->what > SEEK4_HOLE)
        return V4_UNION_NOTSUPP;
    int result = v4_file_at(call, &call->compound->current, &args->stateid, NFS_READS, &file);
    if (result != 0)
        return result;
    result = client_seek(file->open, args->offset, args->what == SEEK4_HOLE, &res.offset);
    client_file_attr(file->open, &attr);
    nfs_file_put(file);
    res.eof = res.offset >= attr.size;
    call_put(call, seek4_res, &res);
    return result;
}

/* ---- copies ---------------------------------------------------------------------------------- */

/* A length of 0 reaches to the end. */
static may_yield int check_range(struct nfs_call *call, const struct clone4 *what,
                                 struct nfs_file *from, bool is_clone, uint64_t *ret_bytes)
{
    struct wire_attr attr;
    const int result = client_file_getattr(from->open, &call->cred, &attr);
    if (result < 0 || what->from_offset > attr.size)
        return result < 0 ? result : -EINVAL;
    const uint64_t left = attr.size - what->from_offset, bytes = what->bytes ? what->bytes : left;
    *ret_bytes = MIN(bytes, left);
    if (is_clone && (bytes > left || what->from_offset % CLONE_BLOCK ||
                     what->offset % CLONE_BLOCK || (bytes < left && bytes % CLONE_BLOCK)))
        return -EINVAL;
    if (what->offset > META_FILE_SIZE_MAX - *ret_bytes)
        return -EFBIG;
    const bool overlaps = what->offset < what->from_offset + *ret_bytes &&
                          what->from_offset < what->offset + *ret_bytes;
    return overlaps && from->node.ino == call->compound->current.node.ino ? -EINVAL : 0;
}

/* Durable when it returns. A clone is whole, or fails. */
static may_yield int copy(struct nfs_call *call, const struct clone4 *what, bool is_clone,
                          uint64_t *ret_done)
{
    const struct compound *compound = call->compound;
    const uint64_t end_ns = env_now_ns() + COPY_NS, verifier = call->gateway->verifier;
    struct nfs_file *from = NULL, *to = NULL;
    uint64_t bytes = 0, done = 0;
    int result = v4_file_at(call, &compound->saved, &what->from, NFS_READS, &from);
    if (result == 0)
        result = v4_file_at(call, &compound->current, &what->to, NFS_WRITES, &to);
    if (result == 0)
        result = check_range(call, what, from, is_clone, &bytes);
    if (result == 0)
        result = nfs_file_disarm(call, to);
    while (result == 0 && done < bytes && (is_clone || done == 0 || env_now_ns() < end_ns)) {
        result = nfs_file_hear(to);
        if (result < 0)
            break;
        const int copied = client_copy(from->open, what->from_offset + done, to->open,
                                       what->offset + done, bytes - done);
        result = MIN(copied, 0);
        if (copied <= 0)
            break;
        done += (uint32_t)copied;
    }
    const int disarmed = done > 0 ? nfs_file_disarm(call, to) : 0; /* P4 in client/posix.c */
    result = result != 0 ? result : disarmed;
    if (result == 0 && is_clone && done < bytes)
        result = -EINVAL; /* as if the source had been truncated before */
    if (result == 0)
        result = nfs_file_settle(call, to, verifier);
    nfs_file_put(from);
    nfs_file_put(to);
    *ret_done = done;
    return result;
}

int v4_op_copy(struct nfs_call *call, const void *in)
{
    const struct copy4 *args = in;
    struct copy4_res res = {.stable = NFS_FILE_SYNC, .consecutive = true, .synchronous = true};
    const int result = args->source_count ? V4_NOTSUPP : copy(call, &args->what, false, &res.bytes);
    res.verifier = call->gateway->verifier;
    call_put(call, copy4_res, &res);
    return result;
}

int v4_op_clone(struct nfs_call *call, const void *in)
{
    uint64_t done;
    return copy(call, in, true, &done);
}
