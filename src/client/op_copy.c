/* SPDX-License-Identifier: MIT */
/* copy: bytes go from server to server (data/copy.c), in both files without their kernel's pages.
 *
 * First the source's attributes are asked for, unless we have a lease on them. So everything that
 * was written before is on the servers, also by other mounts (L1 in meta/writer.c). What others
 * write from then on may be in the copy, or not. The source's write lease is not taken: two mounts
 * that copy the same two files in opposite directions would wait for each other.
 *
 * To the target this is a write: with its write lease, and the new size after the bytes.
 *
 * A copy from one place to the same place of another file shares its blocks, if the objects of both
 * are in the same groups (data/share.c). So an empty file that gets many bytes like that, as
 * from cp, is first told to have its objects where those of the source are.
 *
 * Small files have their bytes in the metadata. They, and what fits there, go through the client.
 * So do a few MiB if the servers do not reach each other, or while the source gets another
 * number of copies.
 *
 * Limits. One call copies up to the end of COPY_OBJECTS objects, so that signals are heard, and so
 * that the next process finds all that was done (kept.c). */
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/plant.h"

enum { COPY_OBJECTS = 6 };
/* What says where the objects are comes before all of them. It may happen again. */
static_assert(COPY_OBJECTS + 2 <= KEPT_CALLS, "beside them, what moves small bytes out and GROW");
#define SHARE_BYTES_MIN (256ull << 10) /* less is copied in the time of one more question */

struct copy {
    struct client_file *from_file;
    struct client_inode *from;
    struct client_inode *to;
    uint64_t from_offset;
    uint64_t offset;
    uint64_t stop; /* in the target */
    /* of one attempt: */
    struct file_id file; /* the source, all of whose objects are in one class of groups */
    uint64_t change;     /* the source's, to which its size and place belong */
    uint64_t map;        /* its primaries know of all truncations since; 0: not to be compared */
    bool cut;            /* the source may have been truncated since */
    struct client_end begun;
    void *work; /* of the fiber that copies */
    struct split_piece pieces[COPY_OBJECTS];
};

static may_yield int copy_piece(void *context, uint32_t index)
{
    const struct copy *copy = context;
    const struct split_piece *piece = &copy->pieces[index];
    const struct client_origin from = {
        .file = copy->file,
        .cap = copy->from->reads,
        .offset = copy->from_offset + (piece->file_offset - copy->offset),
        .change = copy->change,
        .map = copy->map,
        .sparse = copy->from->attr.flags & ATTR_SPARSE,
    };
    fiber_set_work(copy->work);
    return client_copy_piece(copy->to, piece, &from, &copy->begun);
}

/* One request for each object. */
static may_yield int copy_pieces(void *context, const struct client_end *begun)
{
    struct copy *copy = context;
    uint32_t count = 0;
    for (uint64_t at = copy->offset, next; at < copy->stop; at = next) {
        next = MIN(round_down(at, (uint64_t)OBJECT_BYTES) + OBJECT_BYTES, copy->stop);
        assert(count < COPY_OBJECTS);
        copy->pieces[count++] = (struct split_piece){
            .file_offset = at,
            .index = (uint32_t)(at / OBJECT_BYTES),
            .offset = (uint32_t)(at % OBJECT_BYTES),
            .bytes = (uint32_t)(next - at),
        };
    }
    copy->begun = *begun;
    copy->work = fiber_work();
    const struct gather_width width = {"client-copy", COPY_OBJECTS};
    int result = gather_each(count, width, copy_piece, copy);
    copy->cut = result == -ERR_TRUNCATED;
    if (result < 0 && result != -ERR_CANCELED) /* client_put_objects sees to that one */
        client_cut_strays(copy->to, copy->stop, result);
    return result;
}

static may_yield int copy_objects(struct copy *copy)
{
    struct client_inode *to = copy->to;
    const struct client_put put = {
        .offset = copy->offset,
        .stop = copy->stop,
        .sparse = copy->from->attr.flags & ATTR_SPARSE,
        .fn = copy_pieces,
        .context = copy,
    };
    int result = known_outlived(to) ? client_inode_refresh(to) : 0;
    if (result == 0 && client_inode_inline(to) && to->attr.size > 0)
        result = client_inode_grow(to, 0, NULL, META_MOVE_OUT); /* I5 */
    if (result == 0)
        result = held_take_writer(to, to->mixed_files > 0);
    if (result < 0)
        return result;
    result = client_put_objects(to, &put, NULL);
    held_give(to);
    return result;
}

/* Copy through the client, some of it at least. Returns how many bytes. */
static may_yield int copy_by_hand(struct copy *copy)
{
    struct client_data data;
    uint64_t bytes = MIN(copy->stop - copy->offset, (uint64_t)CLIENT_IO_MAX);
    int result = client_read(copy->from_file, copy->from_offset, (uint32_t)bytes, &data);
    if (result < 0)
        return result;
    const uint32_t count = data.bytes;
    if (count > 0) {
        const struct buf_slice out = {buf_new(count), 0, count};
        client_data_copy(&data, out.buf->data);
        result = client_write_inode(copy->to, copy->offset, out, NULL);
        buf_put(out.buf);
    }
    client_data_fini(&data);
    return result < 0 ? result : (int)count;
}

/* Do servers know where the source's bytes are? They know nothing of its place. */
static bool is_in_one_class(const struct client_inode *from)
{
    return from->attr.place.copies == from->attr.place.before;
}

/* For client_below_end. Returns how many bytes. Begins anew as client_write_inode does. */
static may_yield int copy_below(void *context, uint64_t end, uint64_t change)
{
    struct copy *copy = context;
    copy->stop = copy->offset + (end - copy->from_offset);
    copy->change = change;
    copy->file = client_inode_object(copy->from, 0);
    copy->map =
        change == 0 || client_is_past(copy->from->ino) ? 0 : copy->from->client->map_version;
    if (copy->map != 0 && !known_size_in_map(copy->from))
        return -ERR_TRUNCATED;
    if (!is_in_one_class(copy->from) && !PLANT(CLIENT_COPY_HALF_MOVED))
        return copy_by_hand(copy);
    for (;;) {
        copy->cut = false;
        int result = copy_objects(copy);
        if (result == -ERR_CONN_LOST)
            return copy_by_hand(copy);
        if (result == -ERR_TRUNCATED && !copy->cut)
            result = client_inode_refresh(copy->to);
        else if (result == 0 && !known_outlived(copy->to))
            return (int)(copy->stop - copy->offset);
        if (result < 0)
            return result;
    }
}

/* Can the target share blocks with the source, if its objects are put where those are? The server
 * looks whether it has none yet. */
static bool may_spread(const struct copy *copy)
{
    const struct wire_attr *from = &copy->from->attr, *to = &copy->to->attr;
    return copy->offset == copy->from_offset && copy->stop - copy->offset >= SHARE_BYTES_MIN &&
           from->size >= SHARE_BYTES_MIN && to->size == 0 && to->place.spread == 0 &&
           is_in_one_class(copy->from) && to->place.copies == from->place.copies &&
           copy->to->server_ino != copy->from->server_ino;
}

static may_yield int spread(const struct copy *copy)
{
    struct meta_call meta = {
        .type = RPC_GROW,
        .req = {.ino = copy->to->ino,
                .ino2 = file_spread(copy->from->server_ino, &copy->from->attr.place),
                .flags = META_SPREAD},
    };
    struct wire_attr attr;
    return meta_call_attr(copy->to->client, NULL, &meta, &attr);
}

static may_yield int copy_range(struct copy *copy)
{
    int result = known_size(copy->from) ? 0 : client_inode_refresh(copy->from);
    if (result == 0 && known_outlived(copy->to))
        result = client_inode_refresh(copy->to);
    if (result < 0)
        return result;
    if (client_inode_inline(copy->from) ||
        (client_inode_inline(copy->to) && copy->stop <= META_INLINE_MAX))
        return copy_by_hand(copy);
    if (may_spread(copy))
        result = spread(copy);
    if (result < 0)
        return result;
    uint64_t end = copy->from_offset + (copy->stop - copy->offset);
    result = client_below_end(copy->from, copy->from_offset, end, copy_below, copy);
    return result == 0 && client_inode_inline(copy->from) ? copy_by_hand(copy) : result; /* I5 */
}

int client_copy(struct client_file *from, uint64_t from_offset, struct client_file *to,
                uint64_t offset, uint64_t bytes)
{
    if (bytes == 0 || from_offset >= META_FILE_SIZE_MAX)
        return 0;
    if (offset >= META_FILE_SIZE_MAX)
        return -EFBIG;
    uint64_t limit = round_down(offset, (uint64_t)OBJECT_BYTES) + COPY_OBJECTS * OBJECT_BYTES;
    limit = MIN(limit, META_FILE_SIZE_MAX);
    struct copy copy = {
        .from_file = from,
        .from = client_inode_get(from->inode),
        .to = client_inode_get(to->inode),
        .from_offset = from_offset,
        .offset = offset,
        .stop = offset + MIN(bytes, limit - offset),
    };
    const bool quiet = from->quiet; /* the file may be closed meanwhile */
    struct client_change change;
    int result = client_change_begin(&change, to->client, copy.to->ino, 0);
    if (result == 0)
        result = client_must_append(to) ? -EPERM : loss_tell_write(to);
    if (result == 0)
        result = behind_settle(copy.from);
    int stopped = behind_stop(copy.to);
    if (result == 0)
        result = stopped;
    if (result == 0)
        result = copy_range(&copy);
    behind_go(copy.to);
    client_change_end(&change);
    if (result > 0 && !quiet) {
        const struct wire_attr attr = copy.from->attr;
        client_accessed(copy.from->client, &attr, copy.from->unwatched_ns);
    }
    client_inode_put(copy.to);
    client_inode_put(copy.from);
    return result;
}
