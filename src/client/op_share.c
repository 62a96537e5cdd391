/* SPDX-License-Identifier: MIT */
/* For an adapter that lets programs read and write past its kernel (front/fuse/share.c). */
#include "base/hash.h"
#include "client/client_internal.h"
#include "client/client_lock.h"

uint32_t client_file_access(const struct client_file *file)
{
    return file->access;
}

bool client_file_is_mixed(const struct client_file *file)
{
    return file->inode->mixed_files > 0;
}

static uint64_t keep_ns(const struct client_inode *inode)
{
    return known_outlived(inode)
               ? 0
               : client_keep_attr_ns(inode->client, &inode->attr, inode->attr_at_ns);
}

int client_file_lease(struct client_file *file, struct client_lease *ret_lease)
{
    struct client_inode *inode = file->inode;
    struct wire_attr attr;
    int result = keep_ns(inode) == 0 ? client_inode_refresh(inode) : 0;
    if (result < 0)
        return result;
    const uint64_t now_ns = env_now_ns(), left_ns = keep_ns(inode);
    attr = inode->attr;
    behind_show(inode, &attr);
    *ret_lease = (struct client_lease){attr.size, left_ns ? now_ns + left_ns : 0, inode->news};
    return 0;
}

int client_file_await_alone(struct client_file *file)
{
    struct client_inode *inode = file->inode;
    if (!held_alone(inode)) {
        int result = held_take_writer(inode, inode->mixed_files > 0);
        if (result < 0)
            return result;
        held_give(inode);
    }
    return behind_await_room(inode) ? 0 : -EAGAIN;
}

bool client_write_aside(struct client_file *file, uint64_t offset, struct buf_slice data)
{
    struct client_inode *inode = file->inode;
    struct client_state *told = &file->client->told[hash_u64(inode->ino) % CLIENT_STATES];
    if (file->writes_heard != inode->behind.errors || client_must_append(file) ||
        !behind_take(inode, offset, data))
        return false;
    if (told->ino == inode->ino)
        told->change = 0; /* the adapter does not know where the file ends (K5) */
    file->client->stats.write_bytes += data.bytes;
    turn_use(&inode->held.turn, env_now_ns());
    return true;
}
