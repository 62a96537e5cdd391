/* SPDX-License-Identifier: MIT */
/* append: the bytes go to the end of the file, wherever other clients have moved it, in one piece
 * (I9 in client.c). With the write lease alone, the end that we know is the end.
 *
 * A program's write may come in parts. If another part may follow, a recall of the lease waits, so
 * that no other client writes in between (part.c). */
#include "client/held_internal.h"

#include "base/assert.h"

static may_yield int append_inode(struct client_file *file, struct buf_slice data, bool more)
{
    struct client_inode *inode = file->inode;
    int result = held_take_writer(inode, true);
    if (result < 0)
        return result;
    if (more)
        held_set_part(inode, file); /* H30 in held.c */
    result = held_take_room(inode, MAX(inode->attr.size, inode->behind.end) + data.bytes);
    if (result < 0) {
        held_give(inode);
        return result;
    }
    if (behind_take(inode, BEHIND_AT_END, data)) {
        held_give(inode);
        return 0;
    }
    result = behind_settle(inode);
    const struct client_end end = {
        .change = inode->attr.change, .life = inode->attr_life, .version = inode->held.version};
    if (result == 0 && inode->held.writer != CLIENT_WRITES_ALONE)
        result = -ERR_REVOKED; /* it has ended while we waited, so the size may be old */
    else if (data.bytes > META_FILE_SIZE_MAX - inode->attr.size)
        result = -EFBIG;
    else if (result == 0)
        result = client_write_inode(inode, inode->attr.size, data, &end);
    held_give(inode);
    return result;
}

int client_append(struct client_file *file, struct buf_slice data, bool more)
{
    if (data.bytes > CLIENT_IO_MAX)
        return -EINVAL;
    if (data.bytes == 0)
        return 0;
    struct client_inode *inode = client_inode_get(file->inode);
    struct held_write write;
    struct client_change change;
    struct client_verb verb;
    client_verb_begin(&verb, inode->client);
    inode->held.has_appended = true;
    held_write_begins(inode, &write, inode->attr.size, UINT32_MAX);
    kept_wait_turn(inode);
    const int queued = client_queue(inode->client, &inode->append_lock);
    int result = client_change_begin(&change, inode->client, inode->ino, 0);
    if (result == 0)
        result = kept_appended() ? 1 : loss_tell_write(file);
    if (result == 0)
        result = kept_written(inode); /* by an earlier process, perhaps */
    if (result == 0)
        result = queued;
    if (result == 0) {
        do /* again, if the lease was taken from us meanwhile: the end may be another one */
            result = append_inode(file, data, more);
        while (result == -ERR_REVOKED || result == -ERR_TRUNCATED);
    }
    part_done(file, &write, more && result >= 0);
    client_change_end(&change);
    fiber_mutex_unlock(&inode->append_lock);
    held_write_ends(inode, &write);
    client_verb_end(&verb);
    result = MIN(result, 0);
    if (result == 0)
        inode->client->stats.write_bytes += data.bytes;
    client_inode_put(inode);
    return result;
}
