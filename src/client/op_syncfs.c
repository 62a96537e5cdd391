/* SPDX-License-Identifier: MIT */
/* syncfs: send all that the client keeps back, and have each group flush that has a change of it.
 * It waits only for what was there when it began, so writers cannot hold it up. */
#include "client/client_internal.h"

#include "base/mem.h"
#include "base/plant.h"
#include "client/client_volume.h"

enum { SENDERS = 32 };

struct sending {
    struct client_work work; /* has no kept record: that has room for only KEPT_CALLS calls */
    struct client_inode **inodes;
    uint32_t count;
};

static bool keeps_back(const struct client_inode *inode)
{
    return inode->behind.settled < inode->behind.taken || inode->mtime_lazy.ns != 0;
}

static may_yield int send_inode(void *context, uint32_t index)
{
    struct sending *sending = context;
    fiber_set_work(&sending->work);
    const int result = client_inode_flush(sending->inodes[index]);
    return result == -ENOENT || result == -ESTALE ? 0 : result; /* the file has gone */
}

static may_yield int send_inodes(struct client *client)
{
    void *own_work = fiber_work();
    struct sending sending = {.work = {.client = client, .patience = client_patience_now()}};
    sending.inodes = mem_alloc((client->inodes.count + 1) * sizeof *sending.inodes);
    for (struct htable_node *node = htable_walk(&client->inodes, NULL); node;
         node = htable_walk(&client->inodes, node)) {
        struct client_inode *inode = container_of(node, struct client_inode, node);
        if (!keeps_back(inode))
            continue;
        sending.inodes[sending.count++] = client_inode_get(inode);
        behind_hurry(inode);
    }
    const int result = gather_each(sending.count, (struct gather_width){"client-sync", SENDERS},
                                   send_inode, &sending);
    fiber_set_work(own_work);
    for (uint32_t i = 0; i < sending.count; i++)
        client_inode_put(sending.inodes[i]);
    mem_free(sending.inodes);
    return result;
}

int client_sync_all(struct client *client)
{
    const uint64_t told = client->unsynced.told; /* calls at the same time all tell */
    int result = PLANT(CLIENT_SYNCFS_UNSENT) ? 0 : send_inodes(client);
    if (result == 0 && !delegated_flush(client, client_deadline_ns(client, env_now_ns())))
        result = -EIO;
    if (result == 0)
        result = client_dirty_flush(client);
    if (result < 0 || client_patience_over(0)) /* a loss is for the next call then */
        return result < 0 ? result : -EIO;
    return loss_tell_all(client, told);
}
