/* SPDX-License-Identifier: MIT */
/* When modification times that are kept back go out.
 *
 * Problem. A time goes out after CLIENT_LAZY_NS, and after the bytes that were written before. Its
 * group may be silent, and so may a group of those bytes. Other times must not wait for that.
 *
 * Way. A group whose inodes are due has a *sender*: a fiber that sends one time after the other. An
 * inode whose bytes are on their way gets a fiber that waits for them. Then it queues again.
 *
 * Invariants.
 * Z1. A time is lost if its request gets no answer. A group has one sender, so a silence costs it
 *     one time in each io_timeout.
 * Z2. There is a fiber for each group and each kept run at most.
 * Z3. Nobody walks a queue. So times that wait cost no CPU time, however many they are.
 *
 * Not here. The request, and who else sends the time (inode.c). */
#include "client/client_internal.h"

#include "base/log.h"
#include "base/mem.h"

#define LOOK_NS (100 * NS_PER_MS) /* a first map may come while times are due */

struct lazy_sender {
    struct client *client;
    uint32_t group;
    struct list queue;
};

void lazy_init(struct client_lazy *lazy)
{
    list_init(&lazy->inodes);
    list_init(&lazy->young);
    waitq_init(&lazy->wait);
}

void lazy_send_later(struct client_inode *inode)
{
    struct client_lazy *lazy = &inode->client->lazy;
    if (!list_empty(&inode->lazy.link))
        return;
    if (list_empty(&lazy->young))
        waitq_wake_all(&lazy->wait);
    inode->lazy.due_ns = env_now_ns() + CLIENT_LAZY_NS;
    inode->lazy.has_waited = false;
    list_push_back(&lazy->inodes, &inode->lazy.link);
    list_push_back(&lazy->young, &inode->lazy.turn);
}

static may_yield void bytes_fiber(void *arg)
{
    struct client_inode *inode = arg;
    struct client_lazy *lazy = &inode->client->lazy;
    const int result = behind_settle(inode);
    (void)result; /* ship.c logs what is lost */
    inode->lazy.has_waited = true;
    list_push_front(&lazy->young, &inode->lazy.turn); /* it is overdue */
    waitq_wake_all(&lazy->wait);
    client_inode_put(inode);
}

static may_yield void send(struct client_inode *inode)
{
    list_remove(&inode->lazy.link);
    const int result = client_inode_send_late(client_inode_get(inode));
    if (result < 0 && result != -ENOENT && result != -ESTALE)
        log_warn("client-mtime", "ino=%llx error=%s effect=\"modification time not updated\"",
                 (unsigned long long)inode->ino, error_name(result));
    client_inode_put(inode);
}

static may_yield void sender_fiber(void *arg)
{
    struct lazy_sender *sender = arg;
    while (!list_empty(&sender->queue)) {
        struct client_inode *inode = list_first(&sender->queue, struct client_inode, lazy.turn);
        list_remove(&inode->lazy.turn);
        if (!inode->lazy.has_waited && inode->behind.settled < inode->behind.taken)
            fiber_spawn("client-lazy-bytes", bytes_fiber, client_inode_get(inode));
        else
            send(inode);
    }
    sender->client->lazy.senders[sender->group] = NULL;
    mem_free(sender);
}

static struct lazy_sender *sender_of(struct client *client, uint32_t group)
{
    if (client->lazy.senders[group])
        return client->lazy.senders[group];
    struct lazy_sender *sender = mem_alloc(sizeof *sender);
    *sender = (struct lazy_sender){.client = client, .group = group};
    list_init(&sender->queue);
    client->lazy.senders[group] = sender;
    fiber_spawn("client-lazy-send", sender_fiber, sender);
    return sender;
}

/* Hand what is due to senders. Returns when to look again; 0: not before a wake. */
static uint64_t hand_out(struct client *client)
{
    const uint64_t now_ns = env_now_ns();
    struct list *young = &client->lazy.young;
    while (!list_empty(young)) {
        struct client_inode *inode = list_first(young, struct client_inode, lazy.turn);
        if (now_ns < inode->lazy.due_ns)
            return inode->lazy.due_ns;
        const struct map_group *home = client_inode_home(inode);
        if (!home)
            return now_ns + LOOK_NS;
        list_remove(&inode->lazy.turn);
        list_push_back(&sender_of(client, home->id)->queue, &inode->lazy.turn);
    }
    return 0;
}

void lazy_fiber(void *arg)
{
    struct client *client = arg;
    for (;;)
        (void)waitq_wait(&client->lazy.wait, hand_out(client));
}
