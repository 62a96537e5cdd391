/* SPDX-License-Identifier: MIT */
/* Times of access (meta/accessed.c has the server's side).
 *
 * Problem. A read changes the time of access of what is read. Other mounts have to see that at
 * once, and yet most reads must not cost a request for it.
 *
 * Way. As with relatime on a local file system, a read counts only if nobody has read since the
 * last change, or for a day (wire_read_counts). This client shows its time at once. When the server
 * hears of it depends on who can see the inode without asking us:
 *
 *     the inode is                      the time leaves
 *     unwatched (K9 in known.c)         with the next closes (release.c)
 *     written by us, or delegated       after LATE_NS: files are written and read in turn
 *     seen without leases (relaxed)     after LATE_NS
 *     read before, mtime in the future  after LATE_NS: each read of it counts
 *     anything else                     now, and the read waits
 *
 * Invariants.
 * Q1. The server has the time before we answer a recall of the inode, or give up its write lease or
 *     its delegation.
 * Q2. A read that waits is shown only afterwards. So a second one here waits, too.
 * Q3. A read says which change of the inode its reader knew (U5 in meta/accessed.c).
 * Q4. Our time is not shown after a change by another client: that may have set it.
 * Q5. A read that does not wait is in the kept memory (kept.c) until the server has it. One that
 *     finds no place there waits.
 *
 * Failures. The process dies: the next one sends the times. Servers do not answer within TELL_NS,
 * or FLUSH_NS for Q1: the time comes late.
 *
 * Limits. If another client sets the time within SHOWN_NS after a read here, a relaxed client shows
 * the time of the read for so long. So may one that goes on changing names, and has no lease. */
#include "client/client_internal.h"

#include <sys/stat.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/plant.h"
#include "client/may.h"
#include "format/relatime.h"

#define LATE_NS  NS_PER_S
#define SHOWN_NS (3 * NS_PER_S)      /* by then the server has it */
#define TELL_NS  (3 * META_LEASE_NS) /* another client may have to be waited out */
#define FLUSH_NS (META_LEASE_NS / 4)
#define FULL_NS  (20 * NS_PER_MS)

static struct client_access *row_of(struct client *client, uint64_t ino)
{
    return &client->accesses.rows[hash_u64(ino) % CLIENT_ACCESSES];
}

/* The kept row of the inode, or a free one. NULL: there is neither. */
static struct kept_read *kept_row_of(struct client *client, uint64_t ino)
{
    struct client_kept *kept = client->options.kept;
    struct kept_read *set = kept ? kept->reads[hash_u64(ino) % KEPT_READ_SETS] : NULL, *free = NULL;
    for (uint32_t i = 0; set && i < KEPT_READ_WAYS; i++) {
        if (set[i].ino == ino)
            return &set[i];
        if (!free && set[i].ino == 0)
            free = &set[i];
    }
    return free;
}

/* Q5. False: there is no place. A death between the stores leaves the read to the next process. */
static bool keep(struct client *client, const struct wire_release *read)
{
    struct kept_read *row = kept_row_of(client, read->ino);
    if (!row)
        return !client->options.kept;
    row->atime = read->atime;
    row->change = read->change;
    __atomic_store_n(&row->ino, read->ino, __ATOMIC_RELEASE);
    return true;
}

void client_access_told(struct client *client, const struct wire_release *read)
{
    struct kept_read *row = kept_row_of(client, read->ino);
    if (row && row->ino == read->ino && row->atime.ns <= read->atime.ns)
        __atomic_store_n(&row->ino, 0, __ATOMIC_RELEASE);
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

void client_accesses_restore(struct client *client)
{
    const struct client_kept *kept = client->options.kept;
    for (uint32_t i = 0; kept && kept->life > 1 && i < KEPT_READ_SETS * KEPT_READ_WAYS; i++) {
        const struct kept_read read = kept->reads[i / KEPT_READ_WAYS][i % KEPT_READ_WAYS];
        if (read.ino == 0)
            continue;
        struct client_access *row = row_of(client, read.ino);
        row->ino = read.ino;
        row->change = read.change;
        row->atime = read.atime;
        client_closed_force(client, &(struct wire_release){read.ino, 0, read.change, read.atime});
    }
}

bool client_accesses_send(struct client *client)
{
    struct client_access *row, *next;
    list_for_each_safe (row, next, &client->accesses.unsent, link) {
        if (!delegated_is_unsent(client, row->ino) && !send(client, row))
            return false;
    }
    return true;
}

void client_ignore_reads(struct client *client)
{
    client->accesses.unwanted = true;
}

uint32_t client_access_flag(const struct client *client)
{
    return client->options.noatime ? 0 : META_ACCESSES;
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

/* Note the read in its row. Another inode's read is sent first. False: that one cannot be sent. */
static bool show(struct client *client, const struct wire_release *read)
{
    struct client_access *row = row_of(client, read->ino);
    if (row->ino != read->ino && !list_empty(&row->link) &&
        (delegated_is_unsent(client, row->ino) || !send(client, row)))
        return false;
    row->ino = read->ino;
    row->change = read->change;
    row->atime = read->atime;
    delegated_accessed(client, read->ino, read->atime);
    return true;
}

static void send_late(struct client *client, struct client_access *row)
{
    if (!list_empty(&row->link))
        return; /* the server hears of the last read */
    row->due_ns = env_now_ns() + LATE_NS;
    list_push_back(&client->accesses.unsent, &row->link);
    arm(&client->accesses, 0);
}

/* Q2. An earlier read of another client may have set the time. If the server keeps the old one, as
 * on a full store, ours is shown: else each read would ask again. */
static may_yield void tell(struct client *client, struct wire_release read, struct file_time old)
{
    struct meta_call meta = {
        .type = RPC_RELEASE,
        .req = {.ino = read.ino, .flags = META_ACCESSES},
        .value = slice_of(&read, sizeof read),
        .optional = true,
        .deadline_ns = env_now_ns() + TELL_NS,
    };
    const bool told = meta_call_plain(client, NULL, &meta) == 0;
    if (told && meta.rep.attr.atime.ns > old.ns)
        read.atime = meta.rep.attr.atime;
    const bool shown = show(client, &read);
    if (!shown)
        known_recalled(client, read.ino, 0); /* so the next use asks */
    if (told || !shown) {
        client_access_told(client, &read);
        return;
    }
    (void)keep(client, &read); /* it has waited as long as it may */
    send_late(client, row_of(client, read.ino));
}

/* Does the server ask us before anybody else sees the inode, for as long as we like? */
static bool is_ours(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return (inode && held_writes(inode)) || delegated_is_ours(client, ino);
}

void client_accessed(struct client *client, const struct wire_attr *attr, uint64_t unwatched_ns)
{
    if (!client_access_counts(client, attr))
        return;
    /* By our clock the read may seem to come before the change that it has seen. */
    const struct wire_release read = {.ino = attr->ino,
                                      .change = attr->change,
                                      .atime = {MAX(client_now(client).ns, attr->ctime.ns + 1)}};
    struct client_access *row = row_of(client, read.ino);
    struct wire_attr shown = *attr;
    client_access_show(client, &shown);
    const bool may_be_late = client->options.believe_ns || client->options.brief ||
                             is_ours(client, read.ino) || !wire_read_is_first(&shown, read.atime);
    const bool is_unwatched = unwatched_ns > client->accesses.recalled_ns &&
                              known_is_unwatched(client, read.ino, unwatched_ns);
    if (may_be_late && keep(client, &read) && show(client, &read))
        send_late(client, row);
    else if (!is_unwatched || !client_closed_has_room(client) || !keep(client, &read) ||
             !show(client, &read) || !send(client, row))
        tell(client, read, attr->atime);
}

void client_accessed_by(struct client *client, const struct meta_call *meta)
{
    const struct wire_attr *attr = &meta->rep.attr;
    client_accessed(client, attr, attr->flags & ATTR_UNWATCHED ? meta->asked_ns : 0);
}

/* Q1. A row that finds no room waits for that. False: the time is over. */
static may_yield bool flush(struct client *client, uint64_t ino, bool of_group)
{
    const uint64_t end_ns = env_now_ns() + FLUSH_NS;
    struct client_access *row = row_of(client, ino);
    bool is_left;
    if (PLANT(CLIENT_READS_KEPT))
        return true;
    do {
        is_left = of_group ? !client_accesses_send(client)
                           : row->ino == ino && !list_empty(&row->link) && !send(client, row);
        if (is_left)
            client_closed_drain(client, MIN(env_now_ns() + FULL_NS, end_ns));
    } while (is_left && env_now_ns() < end_ns);
    return client_closed_await_reads(client, ino, of_group, end_ns) && !is_left;
}

void client_access_flush(struct client *client, uint64_t ino)
{
    if (!delegated_is_ours(client, ino) && !delegated_is_unsent(client, ino))
        (void)flush(client, ino, false);
}

void client_access_flush_group(struct client *client, uint64_t ino)
{
    (void)flush(client, ino, true);
}

bool client_access_group_recalled(struct client *client, uint64_t ino)
{
    client->accesses.recalled_ns = env_now_ns();
    return flush(client, ino, true);
}

/* Q4. Could the server have made this change before it had our read? */
static bool may_lack(const struct client *client, const struct client_access *row,
                     const struct wire_attr *attr)
{
    const uint64_t since_ns = env_now_ns() - MIN(env_now_ns(), META_LEASE_NS);
    return attr->change <= row->change || client->options.believe_ns || !list_empty(&row->link) ||
           known_touched(client, attr->ino, since_ns) || client->links_changed_ns >= since_ns;
}

void client_access_show(struct client *client, struct wire_attr *attr)
{
    const struct client_access *row = row_of(client, attr->ino);
    if (row->ino == attr->ino && row->atime.ns > attr->atime.ns &&
        row->atime.ns + SHOWN_NS > client_now(client).ns && may_lack(client, row, attr))
        attr->atime = row->atime;
}

void client_access_recalled(struct client *client, uint64_t ino, bool changes)
{
    const struct client_access *row = row_of(client, ino);
    const struct file_time atime = row->atime;
    client_access_flush(client, ino);
    if (!changes || row->ino != ino || row->atime.ns != atime.ns || !list_empty(&row->link))
        return;
    client_access_forget(client, ino);
    known_recalled(client, ino, 0); /* an answer of this moment may lack it */
}

struct file_time client_access_time(struct client *client, uint64_t ino)
{
    const struct client_access *row = row_of(client, ino);
    return row->ino == ino ? row->atime : (struct file_time){0};
}

void client_access_forget(struct client *client, uint64_t ino)
{
    struct client_access *row = row_of(client, ino);
    if (row->ino != ino)
        return;
    if (!list_empty(&row->link))
        client_access_told(client, &(struct wire_release){.ino = ino, .atime = row->atime});
    list_remove(&row->link);
    row->ino = 0;
}
