/* SPDX-License-Identifier: MIT */
/* Times of access.
 *
 * Problem. A read changes the time of access of what is read. It must not cost a request for that,
 * nor take leases from others.
 *
 * Way. As with relatime on a local file system, a read counts only if nobody has read since the
 * last change, or for a day (wire_read_counts). Such a read is noted here, and this client shows
 * its time at once. LATE_NS later it leaves with the closed files (release.c), so that files that
 * are written and read in turn cost a request a second. The server changes the row without a word
 * to others: who has attributes sees the new time when its lease ends.
 *
 * A time that a program sets stands against all reads that came before. So a read says which change
 * of the inode its reader knew, and the server drops it if the time was set later (op_release).
 *
 * Failures. The process dies: the times of the last second are lost. More than CLIENT_CLOSED_MAX
 * reads are on their way: those of others are lost.
 *
 * Limits. If another client sets the time within SHOWN_NS after a read here, this one shows the
 * time of the read for so long. */
#include "client/client_internal.h"

#include <sys/stat.h>

#include "base/assert.h"
#include "base/hash.h"

#define LATE_NS  NS_PER_S
#define SHOWN_NS (3 * NS_PER_S) /* by then the server has it */
#define FULL_NS  (20 * NS_PER_MS)

static struct client_access *row_of(struct client *client, uint64_t ino)
{
    return &client->accesses.rows[hash_u64(ino) % CLIENT_ACCESSES];
}

static void arm(struct client_accesses *accesses, uint64_t not_before_ns)
{
    if (list_empty(&accesses->unsent) || accesses->timer.heap_index != 0)
        return;
    const struct client_access *first = list_first(&accesses->unsent, struct client_access, link);
    timer_arm(&accesses->timer, MAX(first->due_ns, not_before_ns));
}

/* False: there is no room. */
static bool send(struct client *client, struct client_access *row)
{
    const struct wire_release read = {.ino = row->ino, .change = row->change, .atime = row->atime};
    if (!client_closed_put(client, &read))
        return false;
    list_remove(&row->link);
    return true;
}

static void timer_due(struct timer *timer)
{
    struct client *client = container_of(timer, struct client, accesses.timer);
    struct client_accesses *accesses = &client->accesses;
    uint64_t now_ns = env_now_ns();
    while (!list_empty(&accesses->unsent)) {
        struct client_access *row = list_first(&accesses->unsent, struct client_access, link);
        if (row->due_ns > now_ns || !send(client, row))
            break;
    }
    arm(accesses, now_ns + FULL_NS);
}

void client_accesses_init(struct client *client)
{
    list_init(&client->accesses.unsent);
    timer_init(&client->accesses.timer, timer_due);
    for (uint32_t i = 0; i < CLIENT_ACCESSES; i++)
        list_init(&client->accesses.rows[i].link);
}

void client_accesses_send(struct client *client)
{
    struct list *unsent = &client->accesses.unsent;
    while (!list_empty(unsent) && send(client, list_first(unsent, struct client_access, link)))
        continue;
}

bool client_access_counts(struct client *client, const struct wire_attr *attr)
{
    const struct client_options *options = &client->options;
    struct wire_attr shown = *attr;
    client_access_show(client, &shown);
    return !options->noatime && !client_is_past(attr->ino) && !client_is_fixed(client, attr) &&
           !client_rights(client)->read_only && !(options->nodiratime && S_ISDIR(attr->mode)) &&
           wire_read_counts(&shown, client_now(client));
}

void client_accessed(struct client *client, const struct wire_attr *attr)
{
    struct client_access *row = row_of(client, attr->ino);
    if (!client_access_counts(client, attr))
        return;
    if (row->ino != attr->ino && !list_empty(&row->link) && !send(client, row))
        list_remove(&row->link); /* lost */
    /* By our clock the read may seem to come before the change that it has seen. */
    row->atime.ns = MAX(client_now(client).ns, attr->ctime.ns + 1);
    delegated_accessed(client, attr->ino, row->atime);
    row->change = attr->change;
    row->ino = attr->ino;
    if (!list_empty(&row->link))
        return; /* the server hears of the last read */
    row->due_ns = env_now_ns() + LATE_NS;
    list_push_back(&client->accesses.unsent, &row->link);
    arm(&client->accesses, 0);
}

void client_access_show(struct client *client, struct wire_attr *attr)
{
    const struct client_access *row = row_of(client, attr->ino);
    if (row->ino == attr->ino && row->atime.ns > attr->atime.ns &&
        row->atime.ns + SHOWN_NS > client_now(client).ns)
        attr->atime = row->atime;
}

void client_access_forget(struct client *client, uint64_t ino)
{
    struct client_access *row = row_of(client, ino);
    if (row->ino != ino)
        return;
    list_remove(&row->link);
    row->ino = 0;
}
