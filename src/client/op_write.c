/* SPDX-License-Identifier: MIT */
/* write: into the inode while the file is small, else pieces of objects in parallel, and then the
 * new size (I5 to I8 in client.c). */
#include "client/held_internal.h"

#include <fcntl.h>
#include <string.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/plant.h"

enum { GAP_TRIES = 4, SMALL_TRIES = 4 }; /* each further one follows another cold start */

int client_write_inline(struct client_inode *inode, uint64_t offset, struct slice data,
                        const struct client_end *end, uint32_t flags)
{
    struct file_time late = inode->mtime_lazy; /* of bytes that were taken over */
    assert(offset + data.bytes <= META_INLINE_MAX);
    struct meta_call meta = {
        .type = RPC_INLINE_WRITE,
        .req = {.ino = inode->ino,
                .offset = offset,
                .change = end ? end->change : 0,
                .mtime = end ? client_inode_seen(inode, end) : (struct file_time){0},
                .flags = flags | (end ? META_UNCHANGED : 0)},
        .value = data,
        .leans_on = end ? end->version : 0,
        .kept = end ? end->kept : NULL,
    };
    struct wire_attr attr;
    inode->behind.told_mtime = meta.req.mtime;
    inode->behind.told_end = MAX(inode->attr.size, offset + data.bytes);
    int result = meta_call_attr(inode->client, NULL, &meta, &attr);
    if (result == 0)
        client_inode_told(inode, late, meta.req.mtime);
    return result;
}

/* ---- objects ----------------------------------------------------------------------------- */

/* Servers that have their part know of no failure elsewhere. What they have put behind the end of
 * the file would show if it grew, and would stay if it were deleted. Without an answer (-EIO) no
 * cut could end, so the primary is only told (client_inode_failed). */
void client_cut_strays(struct client_inode *inode, uint64_t stop, int error)
{
    const bool answered = error != -EIO && error != -ERR_REVOKED;
    struct client_patience *dropped = client_tidying_begins();
    if (answered && stop > inode->attr.size && client_inode_grow(inode, 0, NULL, META_STRAYS) < 0)
        log_warn("client-strays", "ino=%llx size=%llu effect=\"bytes may be left behind the end\"",
                 (unsigned long long)inode->ino, (unsigned long long)inode->attr.size);
    client_tidying_ends(dropped);
}

int client_clear_gap(struct client_inode *inode)
{
    int result = inode->unsure > 0 ? client_inode_send_late(inode) : 0;
    for (uint32_t i = 0; result == 0 && (inode->attr.flags & ATTR_STRAYS); i++) {
        struct meta_call meta = {.type = RPC_GROW, .req = {.ino = inode->ino, .flags = META_GAP}};
        struct wire_attr attr;
        if (PLANT(CLIENT_GAP_UNTOLD))
            break;
        result = i < GAP_TRIES ? meta_call_attr(inode->client, NULL, &meta, &attr) : -EIO;
    }
    return result;
}

/* A write to objects, one attempt. */
struct write {
    struct client_inode *inode;
    struct buf_slice data;
    uint64_t offset;
    struct client_end begun;
    void *work; /* of the fiber that writes */
    uint32_t count;
    struct split_piece pieces[SPLIT_PIECES_MAX];
};

static may_yield int write_piece(void *context, uint32_t index)
{
    const struct write *write = context;
    const struct split_piece *piece = &write->pieces[index];
    const struct buf_slice data = {
        .buf = write->data.buf,
        .offset = write->data.offset + (uint32_t)(piece->file_offset - write->offset),
        .bytes = piece->bytes,
    };
    fiber_set_work(write->work);
    return client_write_piece(write->inode, piece, data, &write->begun);
}

static may_yield int write_pieces(void *context, const struct client_end *begun)
{
    struct write *write = context;
    write->begun = *begun;
    const struct gather_width width = {"client-write", SPLIT_PIECES_MAX};
    write->count = split_range(write->offset, write->data.bytes, write->pieces);
    return gather_each(write->count, width, write_piece, write);
}

int client_write_bytes(struct client_inode *inode, uint64_t offset, struct buf_slice data,
                       const struct client_end *held)
{
    struct write write = {.inode = inode, .data = data, .offset = offset};
    return write_pieces(&write, held);
}

/* May the file have been truncated during a write that began then? Others need the write lease for
 * that, which we had, unless we were fenced; this client does not (I8). */
static bool may_be_cut(const struct client_inode *inode, uint64_t begun_ns)
{
    const struct client *client = inode->client;
    return !PLANT(CLIENT_CUT_UNASKED) &&
           (client->fenced_ns >= begun_ns || known_is_recalled(client, inode->ino, begun_ns, 0));
}

/* Has the inode's group had a cold start since the write began? */
static bool is_outlived(const struct client_inode *inode, const struct client_end *begun)
{
    return known_outlived(inode) || inode->attr_life != begun->life;
}

static may_yield int put_and_tell(struct client_inode *inode, const struct client_put *put,
                                  const struct client_end *end)
{
    uint64_t stop = put->stop, begun_ns = env_now_ns();
    uint64_t now = end ? end->change : inode->attr.change;
    /* An append of an earlier process begins anew, perhaps at another end (op_append.c). */
    uint64_t change = end ? now : kept_write_change(inode->ino, now);
    const struct client_end begun = {.change = change,
                                     .version = end ? end->version : 0,
                                     .life = end ? end->life : inode->attr_life};
    bool grows = stop > inode->attr.size || !held_size(inode); /* I6 */
    grows = grows && !PLANT(CLIENT_SIZE_UNSENT);
    /* What an earlier process has put behind the end may be cut, though the file is longer now. */
    const bool grew = kept_write_grew(stop > inode->attr.size);
    bool was_inside = stop <= inode->attr.size && !(grew && change != now);
    uint32_t holes = put->sparse || put->offset > inode->attr.size ? META_HOLES : 0;
    bool is_news = put->sparse && !(inode->attr.flags & ATTR_SPARSE);
    uint32_t renewals = inode->held.renewals, cuts = inode->cuts;
    int result = end ? 0 : held_take_room(inode, stop);
    if (result == 0 && grows && PLANT(CLIENT_SIZE_FIRST))
        result = client_inode_grow(inode, stop, &begun, 0);
    if (result == 0)
        result = put->fn(put->context, &begun);
    if (result < 0)
        return result;
    bool tells = grows || is_news || change != now || is_outlived(inode, &begun);
    bool keeps_time = env_now_ns() >= inode->client->flushed_until_ns;
    if (!tells && keeps_time && !may_be_cut(inode, begun_ns)) {
        relaxed_written(inode, client_now(inode->client), was_inside);
        return 0;
    }
    uint32_t flags = META_WRITTEN | holes | (was_inside ? META_INSIDE : 0);
    result = end ? client_inode_tell(inode, stop, end, META_UNCHANGED | flags)
                 : client_inode_grow(inode, stop, &begun, flags);
    /* All was written below the end, with the lease that we had: before others truncated the file.
     * They may have seen it, so it must not come again. Of a truncation of ours nobody knows that
     * (I8); one under way has an odd number. */
    if (result == -ERR_TRUNCATED && !tells && renewals == inode->held.renewals &&
        cuts == inode->cuts && cuts % 2 == 0 && !is_outlived(inode, &begun))
        result = client_inode_refresh(inode);
    return result;
}

int client_put_objects(struct client_inode *inode, const struct client_put *put,
                       const struct client_end *end)
{
    const uint64_t size = inode->attr.size;
    if (!end && client_inode_inline(inode) && size > 0)
        return -ERR_TRUNCATED; /* I5: we have learnt that while we waited for the lease */
    const bool gap = put->offset > size || (put->sparse && put->stop > size);
    int result = gap ? client_clear_gap(inode) : 0;
    if (result < 0)
        return result;
    const uint64_t changes = inode->object_changes;
    result = put_and_tell(inode, put, end);
    client_inode_failed(inode, changes, result);
    /* X3 in dropped.c. A quota may refuse the size when the bytes are there. */
    if ((result == -ERR_CANCELED || result == -EDQUOT) && changes != inode->object_changes)
        client_cut_strays(inode, put->stop, result);
    return result;
}

static may_yield int write_objects(struct client_inode *inode, uint64_t offset,
                                   struct buf_slice data, const struct client_end *end)
{
    struct write write = {.inode = inode, .data = data, .offset = offset, .work = fiber_work()};
    const struct client_put put = {
        .offset = offset, .stop = offset + data.bytes, .fn = write_pieces, .context = &write};
    const int result = client_put_objects(inode, &put, end);
    if ((result == -ERR_NO_SPACE && write.count > 1) || result == -ERR_NOT_APPLIER)
        client_cut_strays(inode, put.stop, result);
    return result;
}

static may_yield int write_with_lease(struct client_inode *inode, uint64_t offset,
                                      struct buf_slice data, const struct client_end *end)
{
    if (end) /* the caller uses it */
        return write_objects(inode, offset, data, end);
    int result = held_take_writer(inode, inode->mixed_files > 0);
    if (result < 0)
        return result;
    result = write_objects(inode, offset, data, NULL);
    held_give(inode);
    return result;
}

/* ---- write ------------------------------------------------------------------------------- */

/* Write into the inode if the bytes fit there. 1: they do not fit, and the metadata no longer has
 * bytes that would hide objects (I5). */
static may_yield int write_small(struct client_inode *inode, uint64_t offset, struct buf_slice data,
                                 const struct client_end *end)
{
    for (uint32_t i = 0; i < SMALL_TRIES; i++) {
        if (!client_inode_inline(inode) && !kept_was(RPC_INLINE_WRITE, inode->ino, 0))
            return 1;
        if (offset + data.bytes > META_INLINE_MAX) {
            int moved = inode->attr.size > 0 ? client_inode_grow(inode, 0, NULL, META_MOVE_OUT) : 0;
            return moved < 0 ? moved : 1;
        }
        struct slice bytes = slice_of(buf_slice_data(&data), data.bytes);
        int result = client_write_inline(inode, offset, bytes, end, 0);
        if (result != -ERR_NOT_INLINE)
            return result;
        result = client_inode_refresh(inode);
        if (result < 0)
            return result;
    }
    return -ERR_CORRUPT_WIRE; /* the server contradicts itself */
}

int client_write_inode(struct client_inode *inode, uint64_t offset, struct buf_slice data,
                       const struct client_end *end)
{
    for (;;) {
        int result = known_outlived(inode) ? client_inode_refresh(inode) : 0;
        if (result == 0)
            result = write_small(inode, offset, data, end);
        if (result == 1)
            result = write_with_lease(inode, offset, data, end);
        if (result == -ERR_TRUNCATED) { /* begin anew, and an append at the new end */
            int renewed = client_inode_refresh(inode);
            if (renewed < 0 || end)
                return renewed < 0 ? renewed : result;
        } else if (result < 0 ||
                   !known_outlived(inode)) { /* else: objects that nobody looks at (I5) */
            return result;
        }
    }
}

/* The first small write after an open goes to the inode's primary at once: for most files there is
 * no second one, and a lease costs two requests. But if programs can map the file, the kernel would
 * have to drop the page after such a write, and would drop an answer about the size with it. What
 * is then stored behind the old size is lost. In a delegated directory the lease costs nothing. */
static bool wants_lease(struct client_inode *inode, uint64_t end)
{
    bool is_small = client_inode_inline(inode) && end <= META_INLINE_MAX;
    return !is_small || inode->mixed_files > 0 || inode->small_writes++ > 0 ||
           delegated_is_ours(inode->client, inode->ino);
}

static may_yield int write_behind(struct client_inode *inode, uint64_t offset,
                                  struct buf_slice data)
{
    if (behind_take(inode, offset, data))
        return 0;
    if (wants_lease(inode, offset + data.bytes)) {
        int result = held_take_writer(inode, inode->mixed_files > 0);
        if (result < 0)
            return result;
        result = held_take_room(inode, offset + data.bytes);
        bool taken = result == 0 && behind_take(inode, offset, data);
        held_give(inode);
        if (taken || result < 0)
            return result;
    }
    int result = behind_settle(inode);
    return result < 0 ? result : client_write_inode(inode, offset, data, NULL);
}

bool client_must_append(const struct client_file *file)
{
    return (file->access & META_APPENDS) && (file->inode->attr.flags & ATTR_APPEND_ONLY);
}

/* How the bytes get into the inode. */
typedef may_yield int (*write_fn)(struct client_inode *inode, uint64_t offset,
                                  struct buf_slice data);

/* part: NULL if the write belongs to no call in parts. */
static may_yield int write_file(struct client_file *file, uint64_t offset, struct buf_slice data,
                                const struct client_part *part, write_fn fn)
{
    if (data.bytes > CLIENT_IO_MAX)
        return -EINVAL;
    if (offset > META_FILE_SIZE_MAX || data.bytes > META_FILE_SIZE_MAX - offset)
        return -EFBIG;
    if (data.bytes == 0)
        return 0;
    struct client_inode *inode = client_inode_get(file->inode);
    struct held_write write;
    struct client_change change;
    held_write_begins(inode, &write, offset, data.bytes);
    int result = client_write_begin(&change, inode);
    if (result == 0)
        result = client_must_append(file) ? -EPERM : loss_tell_write(file);
    if (result == 0 && part && fn == write_behind)
        result = part_order(file, offset, data.bytes, part);
    if (result == 0)
        result = fn(inode, offset, data);
    if (part && result != 1)
        part_done(file, &write, result == 0 && part_goes_on(inode, part));
    client_change_end(&change);
    held_write_ends(inode, &write);
    if (result == 0)
        inode->client->stats.write_bytes += data.bytes;
    client_inode_put(inode);
    return result;
}

int client_write(struct client_file *file, uint64_t offset, struct buf_slice data)
{
    return write_file(file, offset, data, NULL, write_behind);
}

int client_write_part(struct client_file *file, uint64_t offset, struct buf_slice data,
                      const struct client_part *part)
{
    return write_file(file, offset, data, part, write_behind);
}

static may_yield int write_alone(struct client_inode *inode, uint64_t offset, struct buf_slice data)
{
    const bool asks = !held_alone(inode) && delegated_is_ours(inode->client, inode->ino);
    const int result = asks ? held_take_writer(inode, true) : 0;
    if (result < 0)
        return result;
    const bool taken = known_told(inode) && behind_take_once(inode, offset, data);
    if (asks)
        held_give(inode);
    return taken ? 0 : 1;
}

int client_write_alone(struct client_file *file, uint64_t offset, struct buf_slice data,
                       const struct client_part *part)
{
    return write_file(file, offset, data, part, write_alone);
}
