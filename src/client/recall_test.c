/* SPDX-License-Identifier: MIT */
/* The fake servers recall nothing by themselves. A test does it in their name. */
#include "client/client_internal.h"
#include "client/fake_server_test.h"

void fake_recall_writer(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_get(client_inode_find(client, ino));
    int result;
    do
        result = held_recall(inode, &(struct wire_recall_req){.flags = RECALL_WRITER});
    while (result == -ERR_BUSY);
    CHECK(result == 0);
    client_inode_put(inode);
}
