/* SPDX-License-Identifier: MIT */
/* fallocate: room for later, holes, zeroes.
 *
 * Data groups promise room, block by block (data/allocate.c). The metadata promise none, so a small
 * file moves to objects first. Room may lie behind the end of the file. So the inode's server notes
 * how far it reaches before there is any (META_ROOM), and a truncation or the file's end finds it.
 *
 * If one group has no room, the call fails, and what others have promised stays, as on ext4, until
 * the range is punched or the file is truncated. */
#include "client/client_internal.h"

#include <fcntl.h>

#include "base/plant.h"
#include "client/client_posix.h"
#include "client/may.h"

enum { ALLOCATE_WIDTH = 8 }; /* objects at a time */
enum { PUNCH_TRIES = 4 };    /* each further one follows another cold start */

/* ---- holes and zeroes ------------------------------------------------------------------------ */

static may_yield int punch_inline(struct client_inode *inode, uint64_t offset, uint64_t end)
{
    static const uint8_t zeroes[META_INLINE_MAX];
    uint64_t stop = MIN(end, (uint64_t)META_INLINE_MAX);
    if (!client_inode_inline(inode))
        return -ERR_NOT_INLINE;
    if (offset >= stop)
        return 0;
    return client_write_inline(inode, offset, slice_of(zeroes, stop - offset), NULL,
                               META_KEEP_SIZE);
}

/* The part of [offset, end) that lies in the object of offset. */
static struct split_piece first_piece(uint64_t offset, uint64_t end)
{
    uint64_t stop = MIN(round_down(offset, OBJECT_BYTES) + OBJECT_BYTES, end);
    return (struct split_piece){
        .file_offset = offset,
        .index = (uint32_t)(offset / OBJECT_BYTES),
        .offset = (uint32_t)(offset % OBJECT_BYTES),
        .bytes = (uint32_t)(stop - offset),
    };
}

/* 1: nothing was done, because the file is inline again (I5 in client.c). */
static may_yield int punch_objects(struct client_inode *inode, uint64_t offset, uint64_t end,
                                   bool keeps_room)
{
    /* Nothing is cut behind the end of the file, so the size must be the present one. */
    int result = PLANT(CLIENT_PUNCH_OLD) ? 0 : client_inode_refresh(inode);
    if (result == 0 && client_inode_inline(inode))
        return 1;
    end = MIN(end, inode->attr.size);
    const uint64_t changes = inode->object_changes;
    while (result == 0 && offset < end) {
        const struct split_piece piece = first_piece(offset, end);
        result = client_punch_piece(inode, &piece, keeps_room);
        offset += piece.bytes;
    }
    client_inode_failed(inode, changes, result);
    struct client_patience *dropped = client_tidying_begins();
    if (result == 0 && !(inode->attr.flags & ATTR_SPARSE))
        result = client_inode_grow(inode, 0, NULL, META_HOLES);
    else if (result == 0)
        client_inode_lazy_mtime(inode, client_now(inode->client));
    client_tidying_ends(dropped);
    return result;
}

static may_yield int punch_once(struct client_inode *inode, uint64_t offset, uint64_t end,
                                bool keeps_room)
{
    int result = PLANT(CLIENT_PUNCH_OLD) ? 0 : client_inode_refresh(inode);
    if (result == 0 &&
        ((inode->attr.flags & ATTR_FIXED) || client_is_fixed(inode->client, &inode->attr)))
        result = -EPERM;
    const bool latches = inode->client->latched && !PLANT(CLIENT_HOLE_UNLATCHED);
    if (result < 0)
        return result;
    /* A write into the inode recalls a shared lease. That recall would wait for us. */
    result = latches ? -ERR_NOT_INLINE : punch_inline(inode, offset, end);
    if (result != -ERR_NOT_INLINE)
        return result;
    result = held_take_writer(inode, latches);
    if (result < 0)
        return result;
    result = latches ? punch_inline(inode, offset, end) : -ERR_NOT_INLINE;
    if (result == -ERR_NOT_INLINE)
        result = punch_objects(inode, offset, end, keeps_room);
    inode->held.latched = inode->held.latched || (latches && result == 0);
    held_give(inode);
    return result;
}

static may_yield int punch(struct client_inode *inode, uint64_t offset, uint64_t end,
                           bool keeps_room)
{
    for (uint32_t i = 0; i < PUNCH_TRIES; i++) {
        int result = punch_once(inode, offset, end, keeps_room);
        if (result <= 0)
            return result;
    }
    return -ERR_CORRUPT_WIRE; /* the server contradicts itself */
}

/* ---- room ------------------------------------------------------------------------------------ */

/* A request that cannot succeed promises nothing. All that the file has may lie in the range. */
static may_yield int check_room(struct client_inode *inode, uint64_t bytes)
{
    struct wire_statfs statfs;
    struct wire_attr attr = inode->attr;
    int result = client_statfs(inode->client, &statfs);
    if (result < 0 || bytes <= statfs.free_bytes)
        return result;
    result = client_count_blocks(inode->client, &attr);
    if (result < 0)
        return result;
    return bytes - MIN(bytes, attr.blocks * 512) > statfs.free_bytes ? -ENOSPC : 0;
}

struct allocation {
    struct client_inode *inode;
    uint64_t offset;
    uint64_t end;
};

static may_yield int allocate_object(void *context, uint32_t index)
{
    const struct allocation *all = context;
    uint64_t object = round_down(all->offset, OBJECT_BYTES) + (uint64_t)index * OBJECT_BYTES;
    const struct split_piece piece = first_piece(MAX(all->offset, object), all->end);
    return client_allocate_piece(all->inode, &piece);
}

/* The write lease keeps truncations away. */
static may_yield int allocate_objects(struct client_inode *inode, uint64_t offset, uint64_t end)
{
    const struct gather_width width = {"client-allocate", ALLOCATE_WIDTH};
    struct allocation all = {inode, offset, end};
    uint64_t count = div_up(end, OBJECT_BYTES) - offset / OBJECT_BYTES;
    int result = held_take_writer(inode, false);
    if (result < 0)
        return result;
    result = client_inode_grow(inode, end, NULL, META_ROOM);
    if (result == 0)
        result = gather_each((uint32_t)count, width, allocate_object, &all);
    held_give(inode);
    return result;
}

/* only_room: no later step sets the times. They move even if the room was there, as on ext4. */
static may_yield int allocate(struct client_inode *inode, uint64_t offset, uint64_t end,
                              bool only_room)
{
    int result = client_inode_refresh(inode);
    if (result == 0 && client_is_fixed(inode->client, &inode->attr))
        result = -EPERM;
    bool has_holes = (inode->attr.flags & ATTR_SPARSE) || client_inode_inline(inode);
    if (result < 0)
        return result;
    if (!has_holes && end <= inode->attr.size)
        return only_room ? client_inode_grow(inode, 0, NULL, 0) : 0;
    result = check_room(inode, end - offset);
    return result < 0 ? result : allocate_objects(inode, offset, end);
}

/* ---- fallocate ------------------------------------------------------------------------------- */

bool client_fallocate_knows(uint32_t mode)
{
    const uint32_t kind = mode & ~(uint32_t)FALLOC_FL_KEEP_SIZE;
    return kind == 0 || kind == FALLOC_FL_ZERO_RANGE ||
           mode == (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE);
}

static may_yield int change_room(struct client_inode *inode, uint32_t mode, uint64_t offset,
                                 uint64_t end)
{
    bool keeps_size = mode & FALLOC_FL_KEEP_SIZE;
    uint32_t kind = mode & ~(uint32_t)FALLOC_FL_KEEP_SIZE;
    if (!client_fallocate_knows(mode))
        return -EOPNOTSUPP;
    if (kind == FALLOC_FL_PUNCH_HOLE)
        return punch(inode, offset, end, false);
    int result = allocate(inode, offset, end, mode == FALLOC_FL_KEEP_SIZE);
    if (result == 0 && kind == FALLOC_FL_ZERO_RANGE)
        result = punch(inode, offset, end, true);
    return result < 0 || keeps_size ? result : client_inode_grow(inode, end, NULL, 0);
}

int client_fallocate(struct client_file *file, uint32_t mode, uint64_t offset, uint64_t bytes)
{
    if (bytes == 0)
        return -EINVAL;
    if (offset > META_FILE_SIZE_MAX || bytes > META_FILE_SIZE_MAX - offset)
        return -EFBIG;
    struct client_inode *inode = client_inode_get(file->inode);
    struct client_change change;
    int result = behind_stop(inode);
    if (result == 0 && inode->unsure > 0) /* it may leave a gap */
        result = client_inode_send_late(inode);
    const int begun = client_change_begin(&change, inode->client, inode->ino, 0);
    if (result == 0)
        result = begun < 0 ? begun : change_room(inode, mode, offset, offset + bytes);
    client_change_end(&change);
    behind_go(inode);
    client_inode_put(inode);
    return result;
}
