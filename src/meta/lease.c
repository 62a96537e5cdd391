/* SPDX-License-Identifier: MIT */
/* Leases on what clients were told.
 *
 * Problem. A mount asks for the same names and attributes again and again, and its kernel keeps
 * them. What it keeps must be true as long as it is used: a change by another mount has to be seen
 * by the next call of any program, not a second later.
 *
 * Way. Each answer about an inode is also a *lease*: for META_LEASE_NS, counted from when it asked,
 * the client may use the answer without asking again. The server remembers to whom it gave leases,
 * and tells them before it lets anybody else change the inode.
 *
 *     GETATTR by B --lease_grant--> B may keep the attributes
 *     CHMOD by A -> before the record is appended: lease_holders = {B}
 *                -> no lock is held: "recall" to B, B forgets and answers --lease_told-->
 *                -> run again: lease_holders = {}, append
 *
 * A lease on a directory covers its attributes and, each for itself, the names that the client was
 * told. So a recall names what changes, and the lease stays for the rest. A name that is new needs
 * no recall: clients do not keep that a name is absent.
 *
 * Invariants.
 * E1. A lease is granted before the rows are read. So a change that the answer does not show finds
 *     the lease.
 * E2. A change is appended in the same turn in which lease_holders found nobody.
 * E3. Nobody waits for a recall while he holds a lock. The client may have to end requests of its
 *     own first: its kernel forgets a name only when nobody is at work in that directory, and such
 *     a request may wait for the lock.
 * E4. A holder that does not answer is waited out: its lease ends by its own clock, and here
 *     LEASE_MARGIN_NS later. Only the pages of a file that it has mapped live longer.
 * E5. Rows say when they were granted, and items when their holders were told. A lease that was
 *     granted after that counts again.
 * E6. A kernel that moves a name keeps it for as long as it might have kept the old one. So whoever
 *     may use the old name gets a lease on the new one with the move, even if that directory rests.
 *     It is on this name alone: a lease on the directory would have all its names recalled again.
 *     A mount lets its kernel use no later lease on the old name (C6 in front/fuse/changed.c).
 * E7. No rest ends early. Each attempt of a change takes leases for its answer. Without the rest,
 *     two changes in one directory would wait out each other's new leases for ever.
 * E8. Who was told is not told again, also if he recalls the same item meanwhile. Otherwise two
 *     changes of one inode would recall each other's old leases in turns, until those end.
 * E9. A session that ends in order says so, and what it was granted until then counts no more.
 *     Otherwise the next program would wait for a second to change what the last one has seen.
 * E10. A key for one volume gets no lease outside of it, not even for a moment: a recall tells
 *     names, and is waited for. So the row is read once more, before the grant (op_may_watch).
 *     Nor does a key that renumbers get one on or below a closed directory (ancestor.c).
 * E11. All requests of a session share its lease on an inode. One that finds a writer drops the
 *     lease, perhaps while another one waits for the row. So that one looks whether it is there.
 *
 * An inode that one client changes while others look at it gets no leases for LEASE_REST_NS
 * (*rest*). Everybody asks the server then, which costs less than recalls for each change. Only who
 * has the write lease alone still gets one: the changes are his own.
 *
 * The order of these steps is explored by test/model/lease.pml. names.pml has the names, E3 and E6.
 * No model has E10.
 *
 * Crash cases. Leases are in memory. A new primary does not know those of the last one, so it
 * waits until they have all ended before anybody else changes what they may cover (stranger.c).
 *
 * Limits. A lease costs 64 bytes for a second, so does what was told. A rest does for two,
 * and a session that has left or lost its connection for one. */
#include "meta/lease.h"

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/meta_internal.h"

struct lease {
    struct htable_node node; /* in leases->rows */
    struct list link;        /* in leases->by_age */
    uint64_t key;            /* of an inode its number; of a name (E6) name_key */
    uint64_t session;
    uint64_t granted_ns;
    uint64_t reads_ns; /* until then, it may have reads to tell of */
};

/* All holders of an item but one were told at that time that it changes. */
struct lease_told {
    struct htable_node node; /* in leases->told */
    struct list link;        /* in leases->told_by_age */
    uint64_t at_ns;
    uint64_t but;
    uint64_t but_ns; /* when that one was told last; 0: never */
};

/* Something holds for a key until a time. A mark is freed only after those that were set before. */
struct lease_mark {
    struct htable_node node; /* in marks->rows */
    struct list link;        /* in marks->by_age */
    uint64_t key;
    uint64_t until_ns;
};

static void marks_init(struct lease_marks *marks)
{
    htable_init(&marks->rows);
    list_init(&marks->by_age);
}

/* Forget the oldest mark if it has ended by then. Returns whether there was such a one. */
static bool marks_drop(struct lease_marks *marks, uint64_t now_ns)
{
    if (list_empty(&marks->by_age))
        return false;
    struct lease_mark *oldest = list_first(&marks->by_age, struct lease_mark, link);
    if (now_ns < oldest->until_ns)
        return false;
    list_remove(&oldest->link);
    htable_remove(&marks->rows, &oldest->node);
    mem_free(oldest);
    return true;
}

static void marks_fini(struct lease_marks *marks)
{
    while (marks_drop(marks, UINT64_MAX))
        continue;
    htable_fini(&marks->rows);
}

static struct lease_mark *marks_find(const struct lease_marks *marks, uint64_t key)
{
    struct htable_node *node = htable_first(&marks->rows, hash_u64(key));
    return node ? container_of(node, struct lease_mark, node) : NULL;
}

/* 0: there is no mark. */
static uint64_t marks_until_ns(const struct lease_marks *marks, uint64_t key)
{
    const struct lease_mark *mark = marks_find(marks, key);
    return mark ? mark->until_ns : 0;
}

static void marks_set(struct lease_marks *marks, uint64_t key, uint64_t until_ns)
{
    struct lease_mark *mark = marks_find(marks, key);
    if (mark) {
        list_remove(&mark->link);
    } else {
        mark = mem_zalloc(sizeof *mark);
        mark->key = key;
        htable_insert(&marks->rows, &mark->node, hash_u64(key));
    }
    mark->until_ns = until_ns;
    list_push_back(&marks->by_age, &mark->link);
}

void leases_init(struct leases *leases)
{
    *leases = (struct leases){0};
    htable_init(&leases->rows);
    list_init(&leases->by_age);
    htable_init(&leases->told);
    list_init(&leases->told_by_age);
    marks_init(&leases->rests);
    marks_init(&leases->left);
    marks_init(&leases->away);
}

static void told_free(struct leases *leases, struct lease_told *told)
{
    list_remove(&told->link);
    htable_remove(&leases->told, &told->node);
    mem_free(told);
}

static void lease_free(struct leases *leases, struct lease *lease)
{
    list_remove(&lease->link);
    htable_remove(&leases->rows, &lease->node);
    mem_free(lease);
}

void leases_fini(struct leases *leases)
{
    while (!list_empty(&leases->by_age))
        lease_free(leases, list_first(&leases->by_age, struct lease, link));
    while (!list_empty(&leases->told_by_age))
        told_free(leases, list_first(&leases->told_by_age, struct lease_told, link));
    marks_fini(&leases->rests);
    marks_fini(&leases->left);
    marks_fini(&leases->away);
    htable_fini(&leases->rows);
    htable_fini(&leases->told);
}

/* Of a lease that is granted now. */
#define TERM_NS (META_LEASE_NS + LEASE_MARGIN_NS)

static uint64_t end_ns(const struct lease *lease)
{
    return lease->granted_ns + TERM_NS;
}

static struct lease *find(const struct leases *leases, uint64_t key, uint64_t session)
{
    struct htable_node *node;
    for (node = htable_first(&leases->rows, hash_u64(key)); node; node = htable_next(node)) {
        struct lease *lease = container_of(node, struct lease, node);
        if (lease->key == key && lease->session == session)
            return lease;
    }
    return NULL;
}

/* Equal to another key once in a very long time: then too many are told. */
static uint64_t name_key(const struct lease_item *item)
{
    return hash_bytes(item->name.data, item->name.bytes, item->ino);
}

/* All leases last equally long, so the oldest ones end first; what was told before the oldest one
 * was granted matters to nobody. Two at a time keep up with one that comes. */
static void drop_ended(struct leases *leases, uint64_t now_ns)
{
    for (uint32_t i = 0; i < 2 && !list_empty(&leases->by_age); i++) {
        struct lease *oldest = list_first(&leases->by_age, struct lease, link);
        if (now_ns < end_ns(oldest))
            break;
        lease_free(leases, oldest);
    }
    for (uint32_t i = 0; i < 2 && !list_empty(&leases->told_by_age); i++) {
        struct lease_told *oldest = list_first(&leases->told_by_age, struct lease_told, link);
        if (now_ns < oldest->at_ns + TERM_NS)
            break;
        told_free(leases, oldest);
    }
    for (uint32_t i = 0; i < 2; i++) {
        (void)marks_drop(&leases->rests, now_ns);
        (void)marks_drop(&leases->left, now_ns);
        (void)marks_drop(&leases->away, now_ns);
    }
}

/* E9 */
static bool counts(const struct leases *leases, const struct lease *lease, uint64_t now_ns)
{
    return now_ns < end_ns(lease) && end_ns(lease) > marks_until_ns(&leases->left, lease->session);
}

bool lease_rests(const struct leases *leases, uint64_t ino, uint64_t now_ns)
{
    return now_ns < marks_until_ns(&leases->rests, ino);
}

static void keep(struct leases *leases, uint64_t key, uint64_t session, uint64_t now_ns)
{
    struct lease *lease = find(leases, key, session);
    if (lease) {
        list_remove(&lease->link);
    } else {
        lease = mem_zalloc(sizeof *lease);
        lease->key = key;
        lease->session = session;
        htable_insert(&leases->rows, &lease->node, hash_u64(key));
    }
    lease->granted_ns = now_ns;
    list_push_back(&leases->by_age, &lease->link);
}

bool lease_grant(struct leases *leases, uint64_t ino, uint64_t session, uint64_t now_ns)
{
    assert(ino != 0 && session != 0);
    drop_ended(leases, now_ns);
    if (lease_rests(leases, ino, now_ns))
        return false;
    keep(leases, ino, session, now_ns);
    return true;
}

void lease_keep(struct leases *leases, const struct lease_item *item, uint64_t session,
                uint64_t now_ns)
{
    drop_ended(leases, now_ns);
    keep(leases, item->name.bytes > 0 ? name_key(item) : item->ino, session, now_ns);
}

static bool held(const struct leases *leases, uint64_t key, uint64_t session, uint64_t now_ns)
{
    const struct lease *lease = find(leases, key, session);
    return lease && counts(leases, lease, now_ns);
}

bool lease_held(const struct leases *leases, const struct lease_item *item, uint64_t session,
                uint64_t now_ns)
{
    return held(leases, item->ino, session, now_ns) ||
           (item->name.bytes > 0 && held(leases, name_key(item), session, now_ns));
}

void lease_drop(struct leases *leases, uint64_t ino, uint64_t session)
{
    struct lease *lease = find(leases, ino, session);
    if (lease)
        lease_free(leases, lease);
}

static uint64_t item_hash(const struct lease_item *item)
{
    return item->name.bytes ? name_key(item) : hash_u64(item->ino) + item->is_read;
}

static uint64_t told_ns(const struct lease_told *told, uint64_t session)
{
    return session == told->but ? told->but_ns : told->at_ns;
}

/* E5 */
static bool knows(const struct lease *lease, const struct lease_told *told)
{
    return told && lease->granted_ns < told_ns(told, lease->session);
}

struct holders {
    struct lease_holder *all;
    uint32_t count;
    uint32_t room;
    uint64_t but;
    uint64_t now_ns;
    const struct lease_told *told; /* or NULL */
};

static bool has_holder(const struct holders *holders, uint64_t session)
{
    for (uint32_t i = 0; i < holders->count; i++) {
        if (holders->all[i].session == session)
            return true;
    }
    return false;
}

static void add_holders(const struct leases *leases, uint64_t key, struct holders *holders)
{
    struct htable_node *node = htable_first(&leases->rows, hash_u64(key));
    for (; node && holders->count < holders->room; node = htable_next(node)) {
        const struct lease *lease = container_of(node, struct lease, node);
        if (lease->key == key && lease->session != holders->but &&
            counts(leases, lease, holders->now_ns) && !knows(lease, holders->told) &&
            !has_holder(holders, lease->session))
            holders->all[holders->count++] = (struct lease_holder){lease->session, end_ns(lease)};
    }
}

uint32_t lease_holders(const struct leases *leases, const struct lease_item *item, uint64_t but,
                       uint64_t now_ns, struct lease_holder *holders, uint32_t room)
{
    struct htable_node *told = htable_first(&leases->told, item_hash(item));
    struct holders found = {
        .all = holders,
        .room = room,
        .but = but,
        .now_ns = now_ns,
        .told = told ? container_of(told, struct lease_told, node) : NULL,
    };
    add_holders(leases, item->ino, &found);
    if (item->name.bytes > 0)
        add_holders(leases, name_key(item), &found);
    return found.count;
}

bool lease_held_elsewhere(const struct leases *leases, const struct lease_item *item, uint64_t but,
                          uint64_t now_ns)
{
    struct lease_holder one;
    struct holders found = {.all = &one, .room = 1, .but = but, .now_ns = now_ns};
    add_holders(leases, item->name.bytes > 0 ? name_key(item) : item->ino, &found);
    return found.count > 0;
}

bool lease_unwatch(struct leases *leases, uint64_t ino, uint64_t session, uint64_t now_ns)
{
    const struct lease_item item = {.ino = ino};
    if (!held(leases, ino, session, now_ns) ||
        (lease_held_elsewhere(leases, &item, session, now_ns) && !PLANT(META_WATCHER_UNSEEN)))
        return false;
    keep(leases, ino, session, now_ns);
    find(leases, ino, session)->reads_ns = now_ns + TERM_NS;
    return true;
}

bool lease_reader(const struct leases *leases, uint64_t ino, uint64_t but, uint64_t now_ns,
                  struct lease_holder *ret_reader)
{
    struct htable_node *node;
    for (node = htable_first(&leases->rows, hash_u64(ino)); node; node = htable_next(node)) {
        const struct lease *lease = container_of(node, struct lease, node);
        if (lease->key == ino && lease->session != but && now_ns < lease->reads_ns &&
            counts(leases, lease, now_ns)) {
            *ret_reader = (struct lease_holder){lease->session, lease->reads_ns};
            return true;
        }
    }
    return false;
}

void lease_reader_told(struct leases *leases, uint64_t ino, const struct lease_holder *reader)
{
    struct lease *lease = find(leases, ino, reader->session);
    if (lease && lease->reads_ns == reader->until_ns)
        lease->reads_ns = 0;
}

void lease_rest(struct leases *leases, uint64_t ino, uint64_t now_ns)
{
    drop_ended(leases, now_ns);
    marks_set(&leases->rests, ino, now_ns + LEASE_REST_NS);
}

void lease_leave(struct leases *leases, uint64_t session, uint64_t now_ns)
{
    drop_ended(leases, now_ns);
    marks_set(&leases->left, session, now_ns + TERM_NS);
}

void lease_away(struct leases *leases, uint64_t session, uint64_t now_ns)
{
    drop_ended(leases, now_ns);
    marks_set(&leases->away, session, now_ns + TERM_NS);
}

uint64_t lease_away_end_ns(const struct leases *leases, uint64_t session)
{
    return marks_until_ns(&leases->away, session);
}

void lease_told(struct leases *leases, const struct lease_item *item, uint64_t but,
                uint64_t began_ns)
{
    uint64_t hash = item_hash(item);
    struct htable_node *node = htable_first(&leases->told, hash);
    struct lease_told *told = mem_zalloc(sizeof *told);
    if (node) {
        struct lease_told *before = container_of(node, struct lease_told, node);
        told->but_ns = told_ns(before, but); /* E8 */
        told_free(leases, before);
    }
    told->at_ns = began_ns;
    told->but = but;
    htable_insert(&leases->told, &told->node, hash);
    list_push_back(&leases->told_by_age, &told->link);
}
