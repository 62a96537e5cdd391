/* SPDX-License-Identifier: MIT */
/* When modification times that are kept back go out.
 *
 * Problem. A time goes out after CLIENT_LAZY_NS, and after the bytes that were written before. Its
 * group may be silent, and so may a group of those bytes. Other times must not wait for that.
 *
 * Way. A group whose inodes are due has a *sender*: a fiber that sends one time after the other. An
 * inode whose bytes are on their way gets a fiber that waits for them. Senders pass it meanwhile.
 *
 * Invariants.
 * Z1. A time is lost if its request gets no answer. A group has one sender, so a silence costs it
 *     one time in each io_timeout.
 * Z2. There is a fiber for each group and each kept run at most.
 *
 * Not here. The request, and who else sends the time (inode.c). */
#include "client/client_internal.h"

#include "base/log.h"
#include "base/mem.h"

#define LOOK_NS (100 * NS_PER_MS) /* a first map may come while times are due */

struct sender {
    struct client *client;
    uint32_t group;
};

void lazy_init(struct client_lazy *lazy)
{
    list_init(&lazy->inodes);
    waitq_init(&lazy->wait);
}

void lazy_send_later(struct client_inode *inode)
{
    struct client_lazy *lazy = &inode->client->lazy;
    if (!list_empty(&inode->lazy.link))
        return;
    if (list_empty(&lazy->inodes))
        waitq_wake_all(&lazy->wait);
    inode->lazy.due_ns = env_now_ns() + CLIENT_LAZY_NS;
    inode->lazy.bytes = LAZY_BYTES_UNSEEN;
    list_push_back(&lazy->inodes, &inode->lazy.link);
}

static may_yield void bytes_fiber(void *arg)
{
    struct client_inode *inode = arg;
    const int result = behind_settle(inode);
    (void)result; /* ship.c logs what is lost */
    inode->lazy.bytes = LAZY_BYTES_SETTLED;
    waitq_wake_all(&inode->client->lazy.wait);
    client_inode_put(inode);
}

/* The inode is due. Returns its group; 0: its time cannot go out yet. */
static uint32_t ready_group(struct client_inode *inode)
{
    if (inode->lazy.bytes == LAZY_BYTES_UNSEEN && inode->behind.settled < inode->behind.taken) {
        inode->lazy.bytes = LAZY_BYTES_AWAITED;
        fiber_spawn("client-lazy-bytes", bytes_fiber, client_inode_get(inode));
    }
    const struct map_group *home = client_inode_home(inode);
    return home && inode->lazy.bytes != LAZY_BYTES_AWAITED ? home->id : 0;
}

static struct client_inode *next_of(const struct sender *sender)
{
    const uint64_t now_ns = env_now_ns();
    struct client_inode *inode;
    list_for_each (inode, &sender->client->lazy.inodes, lazy.link) {
        if (now_ns < inode->lazy.due_ns)
            break;
        if (ready_group(inode) == sender->group)
            return inode;
    }
    return NULL;
}

static may_yield void sender_fiber(void *arg)
{
    struct sender *sender = arg;
    for (struct client_inode *inode; (inode = next_of(sender)) != NULL;) {
        list_remove(&inode->lazy.link);
        const int result = client_inode_send_late(client_inode_get(inode));
        if (result < 0 && result != -ENOENT && result != -ESTALE)
            log_warn("client-mtime", "ino=%llx error=%s effect=\"modification time not updated\"",
                     (unsigned long long)inode->ino, error_name(result));
        client_inode_put(inode);
    }
    sender->client->lazy.has_sender[sender->group] = false;
    mem_free(sender);
}

/* Give each group that needs one a sender. Returns when to look again; 0: not before a wake. */
static uint64_t start_senders(struct client *client)
{
    const uint64_t now_ns = env_now_ns();
    struct client_inode *inode;
    uint64_t again_ns = 0;
    list_for_each (inode, &client->lazy.inodes, lazy.link) {
        if (now_ns < inode->lazy.due_ns)
            return again_ns ? MIN(again_ns, inode->lazy.due_ns) : inode->lazy.due_ns;
        again_ns = now_ns + LOOK_NS;
        const uint32_t group = ready_group(inode);
        if (group == 0 || client->lazy.has_sender[group])
            continue;
        struct sender *sender = mem_alloc(sizeof *sender);
        *sender = (struct sender){client, group};
        client->lazy.has_sender[group] = true;
        fiber_spawn("client-lazy-send", sender_fiber, sender);
    }
    return again_ns;
}

void lazy_fiber(void *arg)
{
    struct client *client = arg;
    for (;;)
        (void)waitq_wait(&client->lazy.wait, start_senders(client));
}
