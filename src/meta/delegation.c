/* SPDX-License-Identifier: MIT */
/* Delegations: write leases on directories.
 *
 * Problem. A program that unpacks a tree makes thousands of small changes, one after the other. A
 * request and a record for each cost several times what the kernel's way to the mount costs.
 *
 * Way. A directory in which one mount works is *delegated* to it. The delegation covers the
 * directory's attributes, its names, and the files whose parent it is. The mount answers programs
 * by itself (client/delegated.c), and sends the verbs later, many in one record (op_batch.c).
 * Whoever else reads or locks a covered row has the delegation recalled first.
 *
 *     (none) --DELEGATE, or MKDIR in a batch--> held --DELEGATIONS--> (none)
 *                                                | somebody looks: RECALL_DIRECTORY
 *                                                | the mount sends its steps, registers its open
 *                                                | files, and gives the directory back
 *                                                `-- it is silent: fence it --> it has none at all
 *
 * Invariants.
 * G1. Whoever uses a row for somebody else looks for a delegation after he has read or locked the
 *     row. A reader then waits, and reads again if one has ended while he read.
 *     A transaction aborts, since a batch may need its locks.
 * G2. A delegation is in the table before its holder is told anything. He is told only of inodes
 *     that nobody has locked, leased or opened by then. So a batch recalls nothing, and waits for
 *     no client.
 * G3. The holder answers by itself for DELEGATION_CONFIRMED_NS from a question whose answer has
 *     confirmed his delegations. None confirms them while a recall is under way.
 * G4. The table is in memory. A row names each session that has something in it, and has committed
 *     before the first grant. A new primary recalls all that these sessions have before it serves
 *     anybody else. Rows of sessions that change nothing go after a while. So an old row confirms
 *     nothing, and is written anew when the holder asks.
 * G5. What the holder's kernel still keeps becomes ordinary leases (lease.c) when he gives the
 *     directory back. So a recall has the kernel forget nothing.
 * G6. A holder sends his steps before a request that concerns them. But he does not know which
 *     directory a name stands for in a directory that is not his. So his own change recalls each
 *     directory that it locks, except the one that it names first.
 * G7. A request may come twice, the second time late. So grants and returns carry the mount's
 *     clock, and a return ends only what was asked for before it.
 * G8. Two requests of a mount may ask for one directory, and one of them may fail after the other
 *     one has told the mount. So a request takes back only a grant that is its own alone.
 *
 * Crash cases. The primary dies: G4. The mount is silent: it is fenced, and others go on without
 * its last steps. If it comes back, each of these is served like an ordinary request, provided that
 * names and files are still as it had found them.
 *
 * Limits. DELEGATIONS_MAX for a session in a group. A directory that was recalled is not delegated
 * for REST_NS. The delegations of a dead mount stay until somebody looks at one of them.
 *
 * Not here. Which directories can be delegated: op_delegate.c. */
#include "meta/delegation.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/open.h"
#include "meta/recall.h"
#include "meta/replay.h"
#include "meta/stranger.h"

enum { DELEGATIONS_MAX = 1 << 16 };
#define REST_NS   (2 * NS_PER_S)
#define EXCUSE_NS (10 * NS_PER_S)

/* A session that has delegations in a group. */
struct delegate {
    struct htable_node node; /* in delegations.delegates */
    struct list link;        /* in delegations.inherited, if it may have any directory (G4) */
    struct list dirs;        /* struct delegation */
    uint64_t session;
    uint64_t named_ns; /* when its row was written; 0: it has none */
    uint64_t fit_ns;   /* when there was room for it last */
    uint64_t asked;    /* its latest request for a directory (G7) */
    uint32_t count;    /* of dirs */
    uint32_t askers;   /* who wait for its row */
    uint32_t recalls;  /* under way, */
    bool recalls_all;  /* and one of them for all that it has */
    bool holds;        /* its session, so that a flush reaches it (W5 of snapshot.c) */
};

struct delegation {
    struct htable_node node; /* in delegations.dirs */
    struct list link;        /* in delegate.dirs */
    struct delegate *delegate;
    uint64_t dir;
    uint64_t asked;
    const void *only_of; /* the request that has made it, if no other one has asked since (G8) */
    bool recalled;
};

/* ---- the table ------------------------------------------------------------------------------- */

static struct delegation *find(const struct meta_group *mg, uint64_t dir)
{
    struct htable_node *node = htable_first(&mg->delegations.dirs, hash_u64(dir));
    return node ? container_of(node, struct delegation, node) : NULL;
}

static struct delegate *delegate_find(const struct meta_group *mg, uint64_t session)
{
    struct htable_node *node = htable_first(&mg->delegations.delegates, hash_u64(session));
    return node ? container_of(node, struct delegate, node) : NULL;
}

static struct delegate *delegate_take(struct meta_group *mg, uint64_t session)
{
    struct delegate *delegate = delegate_find(mg, session);
    if (delegate)
        return delegate;
    delegate = mem_zalloc(sizeof *delegate);
    delegate->session = session;
    list_init(&delegate->link);
    list_init(&delegate->dirs);
    htable_insert(&mg->delegations.delegates, &delegate->node, hash_u64(session));
    return delegate;
}

static void delegate_free(struct meta_group *mg, struct delegate *delegate)
{
    if (delegate->holds)
        meta_session_release(mg->service, delegate->session);
    htable_remove(&mg->delegations.delegates, &delegate->node);
    mem_free(delegate);
}

static bool is_inherited(const struct delegate *delegate)
{
    return !list_empty(&delegate->link);
}

static int add(struct meta_group *mg, struct delegate *delegate, uint64_t dir)
{
    if (delegate->count == DELEGATIONS_MAX)
        return -EDQUOT;
    struct delegation *delegation = mem_zalloc(sizeof *delegation);
    delegation->delegate = delegate;
    delegation->dir = dir;
    delegation->asked = delegate->asked;
    delegate->count++;
    list_push_back(&delegate->dirs, &delegation->link);
    htable_insert(&mg->delegations.dirs, &delegation->node, hash_u64(dir));
    return 0;
}

static void drop(struct meta_group *mg, struct delegation *delegation)
{
    assert(delegation->delegate->count > 0);
    delegation->delegate->count--;
    list_remove(&delegation->link);
    htable_remove(&mg->delegations.dirs, &delegation->node);
    mem_free(delegation);
}

/* The session no longer has dir; 0: none at all. */
static void delegation_end(struct meta_group *mg, uint64_t session, uint64_t dir)
{
    struct delegate *delegate = delegate_find(mg, session);
    struct delegation *delegation = find(mg, dir);
    if (delegation && delegation->delegate == delegate)
        drop(mg, delegation);
    while (delegate && dir == 0 && !list_empty(&delegate->dirs))
        drop(mg, list_first(&delegate->dirs, struct delegation, link));
    if (delegate && dir == 0)
        list_remove(&delegate->link);
    mg->delegations.ends += delegate != NULL;
    waitq_wake_all(&mg->delegations.ended);
}

void delegation_return(struct meta_group *mg, uint64_t session, uint64_t dir, uint64_t asked)
{
    const struct delegate *delegate = delegate_find(mg, session);
    const struct delegation *delegation = find(mg, dir);
    const uint64_t granted = delegation             ? delegation->asked
                             : delegate && dir == 0 ? delegate->asked
                                                    : 0;
    if (granted <= asked || PLANT(META_RETURN_LATE))
        delegation_end(mg, session, dir);
}

void delegations_init(struct meta_group *mg)
{
    htable_init(&mg->delegations.dirs);
    htable_init(&mg->delegations.delegates);
    list_init(&mg->delegations.inherited);
    waitq_init(&mg->delegations.ended);
    fiber_mutex_init(&mg->delegations.naming);
}

void delegations_fini(struct meta_group *mg)
{
    struct htable_node *node;
    while ((node = htable_any(&mg->delegations.delegates))) {
        struct delegate *delegate = container_of(node, struct delegate, node);
        delegation_end(mg, delegate->session, 0);
        delegate_free(mg, delegate);
    }
    htable_fini(&mg->delegations.delegates);
    htable_fini(&mg->delegations.dirs);
}

void delegation_inherit(struct meta_group *mg, uint64_t session)
{
    struct delegate *delegate = delegate_take(mg, session);
    delegate->named_ns = delegate->fit_ns = env_now_ns();
    if (!PLANT(META_DELEGATES_FORGOTTEN))
        list_push_back(&mg->delegations.inherited, &delegate->link);
}

/* ---- rows (G4) ------------------------------------------------------------------------------- */

static bool needs_row(const struct delegate *delegate)
{
    return delegate->count > 0 || delegate->askers > 0 || delegate->recalls > 0 ||
           is_inherited(delegate);
}

/* The rows of a session that has been silent for long are gone (replay.c). */
static bool has_row(const struct delegate *delegate)
{
    return delegate->named_ns != 0 && env_now_ns() < delegate->named_ns + META_REPLAY_TTL_NS / 2;
}

static may_yield int name(struct meta_group *mg, struct delegate *delegate)
{
    int result = 0;
    if (has_row(delegate))
        return 0;
    delegate->askers++;
    fiber_mutex_lock(&mg->delegations.naming);
    if (!has_row(delegate)) {
        meta_replay_touch(mg, delegate->session);
        result = stranger_write_row(mg, delegate->session, META_DELEGATE_SLOT, true);
        delegate->named_ns = result == 0 ? env_now_ns() : 0;
    }
    fiber_mutex_unlock(&mg->delegations.naming);
    delegate->askers--;
    return result;
}

int delegation_keep(struct meta_group *mg, uint64_t session)
{
    struct delegate *delegate = delegate_find(mg, session);
    return delegate && delegate->count > 0 ? name(mg, delegate) : 0;
}

void delegation_settle(struct meta_group *mg, uint64_t session)
{
    struct delegate *delegate = delegate_find(mg, session);
    if (!delegate || needs_row(delegate))
        return;
    fiber_mutex_lock(&mg->delegations.naming);
    delegate = delegate_find(mg, session);
    if (delegate && !needs_row(delegate)) {
        delegate_free(mg, delegate);
        const int result = stranger_write_row(mg, session, META_DELEGATE_SLOT, false);
        if (result < 0) /* the next primary asks the session in vain */
            log_debug("meta-lessee", "group=%u error=%s", mg->id, error_name(result));
    }
    fiber_mutex_unlock(&mg->delegations.naming);
}

/* ---- grants ---------------------------------------------------------------------------------- */

static uint64_t *rest_of(struct meta_group *mg, uint64_t dir)
{
    return &mg->service->recalled_dirs[hash_u64(dir) % META_RECALLED_DIRS];
}

static bool can_grant(struct meta_group *mg, uint64_t session, uint64_t dir)
{
    const struct delegation *delegation = find(mg, dir);
    if (!list_empty(&mg->delegations.inherited) || env_now_ns() < *rest_of(mg, dir))
        return false;
    return !delegation || (delegation->delegate->session == session && !delegation->recalled);
}

int delegation_begin(struct meta_group *mg, const struct wire_meta_req *req, uint64_t dir)
{
    const uint64_t session = req->session;
    if (!can_grant(mg, session, dir))
        return -EAGAIN;
    struct delegate *delegate = delegate_take(mg, session);
    if (!delegate->holds)
        meta_session_hold(mg->service, session);
    delegate->holds = true;
    const int result = name(mg, delegate);
    if (result < 0)
        return result;
    if (!can_grant(mg, session, dir) || delegate->recalls > 0)
        return -EAGAIN;
    recall_unfence(mg->service, session);
    delegate->fit_ns = env_now_ns();
    delegate->asked = MAX(delegate->asked, req->change);
    const bool had = delegation_exists(mg, dir);
    if (!had && add(mg, delegate, dir) < 0)
        return -EAGAIN;
    struct delegation *delegation = find(mg, dir);
    delegation->asked = delegate->asked;
    delegation->only_of = had ? NULL : req;
    return 0;
}

void delegation_undo(struct meta_group *mg, const struct wire_meta_req *req, uint64_t dir)
{
    const struct delegation *delegation = find(mg, dir);
    if (delegation && (delegation->only_of == req || PLANT(META_GRANT_UNDONE)))
        delegation_end(mg, req->session, dir);
}

int delegation_extend(struct meta_group *mg, uint64_t session, uint64_t dir)
{
    struct delegate *delegate = delegate_find(mg, session);
    if (!delegate || find(mg, dir) || PLANT(META_DELEGATION_UNBORN))
        return 0; /* it has just been fenced; or the batch runs again */
    return add(mg, delegate, dir);
}

bool delegation_exists(const struct meta_group *mg, uint64_t dir)
{
    return find(mg, dir) != NULL;
}

bool delegation_is_held(const struct meta_group *mg, uint64_t session, uint64_t dir)
{
    const struct delegation *delegation = find(mg, dir);
    if (delegation)
        return delegation->delegate->session == session;
    const struct delegate *delegate = delegate_find(mg, session);
    return delegate && is_inherited(delegate);
}

enum wire_delegation_state delegation_state(const struct meta_group *mg, uint64_t session)
{
    const struct delegate *delegate = delegate_find(mg, session);
    if (!delegate || delegate->count == 0 || is_inherited(delegate))
        return DELEGATIONS_NONE;
    const bool stands = delegate->recalls == 0 && has_row(delegate); /* G3, G4 */
    return stands ? DELEGATIONS_CONFIRMED : DELEGATIONS_RECALLED;
}

bool delegation_excuses(struct meta_group *mg, uint64_t session, bool fits)
{
    struct delegate *delegate = delegate_find(mg, session);
    if (delegate && fits)
        delegate->fit_ns = env_now_ns();
    return delegate && env_now_ns() < delegate->fit_ns + EXCUSE_NS;
}

/* ---- recalls --------------------------------------------------------------------------------- */

struct dir_recall {
    struct meta_group *mg;
    struct delegate *delegate;
    uint64_t dir; /* 0: all that it has of the last primary */
};

static may_yield void recall_fiber(void *arg)
{
    const struct dir_recall recall = *(const struct dir_recall *)arg;
    struct meta_group *mg = recall.mg;
    struct delegate *delegate = recall.delegate;
    const uint64_t session = delegate->session;
    uint64_t sessions[] = {session};
    struct recall_asked asked = {.sessions = sessions, .count = 1, .delegated_in = mg->id};
    const struct lease_item item = {.ino = recall.dir};
    mem_free(arg);
    const int silent = recall_writers(mg, &item, &asked, env_now_ns() + META_OP_PATIENCE_NS);
    if (silent > 0)
        fiber_sleep(DELEGATION_CONFIRMED_NS); /* G3: it has handed leases on for so long */
    struct delegation *delegation = find(mg, recall.dir);
    const bool stands =
        recall.dir == 0 ? is_inherited(delegate)
                        : delegation && delegation->delegate == delegate && delegation->recalled;
    if (silent > 0 || (silent == 0 && stands))
        delegation_end(mg, session, silent > 0 ? 0 : recall.dir);
    else if (stands && delegation)
        delegation->recalled = false; /* who still waits begins another one */
    if (recall.dir == 0)
        delegate->recalls_all = false;
    else
        *rest_of(mg, recall.dir) = env_now_ns() + REST_NS;
    delegate->recalls--;
    waitq_wake_all(&mg->delegations.ended);
    delegation_settle(mg, session);
    meta_group_put(mg);
}

static void recall(struct meta_group *mg, struct delegate *delegate, uint64_t dir)
{
    struct dir_recall *begun = mem_alloc(sizeof *begun);
    *begun = (struct dir_recall){meta_group_get(mg), delegate, dir};
    delegate->recalls++;
    fiber_spawn("meta-delegation", recall_fiber, begun);
}

uint64_t delegation_dir_of(uint64_t ino, const struct disk_inode *row)
{
    if (S_ISDIR(row->mode))
        return ino;
    return row->nlink > 0 && !PLANT(META_DELEGATED_FILE_SEEN) ? row->parent : 0;
}

/* G6 */
static bool stands_against(const struct delegate *delegate, const struct delegation_asker *asker,
                           uint64_t dir)
{
    return delegate->session != asker->session || (asker->changes && dir != asker->dir);
}

bool delegation_hides(const struct meta_group *mg, const struct delegation_asker *asker,
                      uint64_t dir)
{
    const struct delegate *delegate;
    if (asker->session == 0 || dir == 0)
        return false;
    list_for_each (delegate, &mg->delegations.inherited, link) {
        if (stands_against(delegate, asker, dir))
            return true;
    }
    const struct delegation *delegation = find(mg, dir);
    return delegation && stands_against(delegation->delegate, asker, dir);
}

int delegation_check(struct meta_group *mg, const struct delegation_asker *asker, uint64_t dir)
{
    struct delegate *delegate;
    if (!delegation_hides(mg, asker, dir))
        return 0;
    list_for_each (delegate, &mg->delegations.inherited, link) {
        if (!delegate->recalls_all && stands_against(delegate, asker, dir)) {
            delegate->recalls_all = true;
            recall(mg, delegate, 0);
        }
    }
    struct delegation *delegation = find(mg, dir);
    if (delegation && !delegation->recalled && stands_against(delegation->delegate, asker, dir)) {
        delegation->recalled = true;
        *rest_of(mg, dir) = env_now_ns() + REST_NS;
        recall(mg, delegation->delegate, dir);
    }
    return -ERR_TXN_ABORTED;
}

int delegation_await(struct meta_group *mg, const struct delegation_asker *asker, uint64_t dir,
                     uint64_t deadline_ns)
{
    int waited = 0;
    while (!mg->dead && delegation_check(mg, asker, dir) < 0) {
        if (waitq_wait(&mg->delegations.ended, deadline_ns) < 0)
            return -ERR_BUSY;
        waited = 1;
    }
    return mg->dead ? -ERR_NOT_PRIMARY : waited;
}
