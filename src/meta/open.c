/* SPDX-License-Identifier: MIT */
/* Open files.
 *
 * Each rank of a large job opens the same file. So an open, a close and a question about a session
 * must not look at the other opens of the inode.
 *
 *     inode --> an *opener* for each session --> its opens
 *
 * Each of the three is found by a hash. The first two count the kinds of access below them. */
#include "meta/open.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "meta/orphan.h"
#include "meta/range_row.h"

enum { EXPIRED_AT_ONCE = 8192 }; /* opens; the next ones go a millisecond later */

/* A session that has something open here, or delegated directories. */
struct meta_session {
    struct htable_node node; /* in service->sessions */
    struct meta_service *service;
    uint64_t id;
    struct list opens;
    struct timer timer; /* armed while it has no connection, */
    bool expired;       /* and it has fired */
    uint32_t holds;     /* meta_session_hold */
};

static const uint32_t kinds[] = {META_READS, META_WRITES,     META_EXECS,    META_APPENDS,
                                 META_PAGES, META_BY_PROGRAM, META_UNWRITTEN};

/* How many opens have each of the kinds. */
struct tally {
    uint32_t counts[ARRAY_COUNT(kinds)];
};

struct opened {
    struct htable_node node; /* in mg->opened, by inode */
    struct list openers;
    struct tally tally;
};

struct opener {
    struct htable_node node; /* in mg->openers, by inode and session */
    struct list link;        /* in opened->openers */
    struct list opens;
    struct meta_group *mg;
    struct opened *opened;
    struct meta_session *session;
    uint64_t ino;
    struct tally tally;
};

struct meta_open {
    struct htable_node node; /* in mg->opens, by inode, session and id */
    struct list link;        /* in session->opens */
    struct list sibling;     /* in opener->opens */
    struct opener *opener;
    uint64_t id;
    uint32_t claims;   /* requests that have registered it, and have not failed */
    uint32_t access;   /* of kinds; META_PAGES: */
    uint64_t pages_ns; /* as of when */
};

static struct meta_session *session_find(const struct meta_service *service, uint64_t id)
{
    struct htable_node *node = htable_first(&service->sessions, hash_u64(id));
    return node ? container_of(node, struct meta_session, node) : NULL;
}

static void session_free_unused(struct meta_session *session)
{
    if (!list_empty(&session->opens) || session->holds > 0)
        return;
    timer_cancel(&session->timer);
    htable_remove(&session->service->sessions, &session->node);
    mem_free(session);
}

static void set_access(struct meta_open *open, uint32_t access)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        const uint32_t more = (uint32_t)(!!(access & kinds[i]) - !!(open->access & kinds[i]));
        open->opener->tally.counts[i] += more;
        open->opener->opened->tally.counts[i] += more;
    }
    open->access = access;
}

static void open_free(struct meta_open *open)
{
    struct opener *opener = open->opener;
    struct opened *opened = opener->opened;
    struct meta_group *mg = opener->mg;
    set_access(open, 0);
    list_remove(&open->link);
    list_remove(&open->sibling);
    htable_remove(&mg->opens, &open->node);
    mem_free(open);
    if (!list_empty(&opener->opens))
        return;
    list_remove(&opener->link);
    htable_remove(&mg->openers, &opener->node);
    mem_free(opener);
    if (!list_empty(&opened->openers))
        return;
    htable_remove(&mg->opened, &opened->node);
    mem_free(opened);
}

static void session_expired(struct timer *timer)
{
    struct meta_session *session = container_of(timer, struct meta_session, timer);
    struct list *link;
    uint32_t count = 0;
    while (count < EXPIRED_AT_ONCE && (link = list_pop_front(&session->opens))) {
        struct meta_open *open = list_entry(link, struct meta_open, link);
        struct meta_group *mg = open->opener->mg;
        const uint64_t ino = open->opener->ino;
        open_free(open);
        orphan_closed(mg, ino);
        range_session_ended(mg, session->id);
        count++;
    }
    if (count > 0)
        log_info("meta-session-gone", "session=%llx open_files=%u", (unsigned long long)session->id,
                 count);
    if (!list_empty(&session->opens)) { /* if it comes back now, it registers all files again */
        timer_arm(timer, env_now_ns() + NS_PER_MS);
        return;
    }
    session->expired = true;
    session_free_unused(session);
}

static struct meta_session *session_take(struct meta_service *service, uint64_t id)
{
    struct meta_session *session = session_find(service, id);
    if (session)
        return session;
    session = mem_zalloc(sizeof *session);
    session->service = service;
    session->id = id;
    list_init(&session->opens);
    timer_init(&session->timer, session_expired);
    htable_insert(&service->sessions, &session->node, hash_u64(id));
    return session;
}

void meta_session_hold(struct meta_service *service, uint64_t id)
{
    const bool is_new = !session_find(service, id);
    session_take(service, id)->holds++;
    if (is_new && !rpc_has_session(service->rpc, id)) /* it has gone while its request waited */
        meta_session_closed(service, id);
}

void meta_session_release(struct meta_service *service, uint64_t id)
{
    struct meta_session *session = session_find(service, id);
    assert(session && session->holds > 0);
    session->holds--;
    session_free_unused(session);
}

void meta_session_touch(struct meta_service *service, uint64_t id)
{
    struct meta_session *session = session_find(service, id);
    if (!session)
        return;
    timer_cancel(&session->timer);
    session->expired = false;
}

uint32_t meta_sessions(const struct meta_service *service, uint64_t *ret_sessions, uint32_t room)
{
    uint32_t count = 0;
    struct htable_node *node;
    for (node = htable_walk(&service->sessions, NULL); node;
         node = htable_walk(&service->sessions, node)) {
        const struct meta_session *session = container_of(node, struct meta_session, node);
        if (session->expired)
            continue;
        if (count < room)
            ret_sessions[count] = session->id;
        count++;
    }
    return count;
}

bool meta_session_here(const struct meta_service *service, uint64_t id)
{
    const struct meta_session *session = session_find(service, id);
    return session && session->timer.heap_index == 0 && !session->expired;
}

void meta_session_closed(struct meta_service *service, uint64_t id)
{
    service->leavers[hash_u64(id) % META_LEAVERS] = (struct meta_leaver){id, env_now_ns()};
    lease_away(&service->leases, id, env_now_ns());
    pins_session_closed(service, id);
    struct meta_session *session = session_find(service, id);
    if (session)
        timer_arm(&session->timer, env_now_ns() + META_SESSION_GRACE_NS);
}

/* Clients choose the numbers, and must not be able to make long chains. */
static uint64_t hash_of(const struct meta_group *mg, uint64_t ino, uint64_t session, uint64_t id)
{
    const uint64_t words[] = {ino, session, id};
    return siphash(&mg->open_key, words, ARRAY_COUNT(words));
}

static struct opened *opened_find(const struct meta_group *mg, uint64_t ino)
{
    struct htable_node *node = htable_first(&mg->opened, ino);
    return node ? container_of(node, struct opened, node) : NULL;
}

static struct opener *opener_find(const struct meta_group *mg, uint64_t ino, uint64_t session)
{
    struct htable_node *node = htable_first(&mg->openers, hash_of(mg, ino, session, 0));
    for (; node; node = htable_next(node)) {
        struct opener *opener = container_of(node, struct opener, node);
        if (opener->ino == ino && opener->session->id == session)
            return opener;
    }
    return NULL;
}

static struct opener *opener_take(struct meta_group *mg, uint64_t ino, uint64_t session)
{
    struct opener *opener = opener_find(mg, ino, session);
    if (opener)
        return opener;
    struct opened *opened = opened_find(mg, ino);
    if (!opened) {
        opened = mem_zalloc(sizeof *opened);
        list_init(&opened->openers);
        htable_insert(&mg->opened, &opened->node, ino);
    }
    opener = mem_alloc(sizeof *opener);
    *opener = (struct opener){
        .mg = mg, .opened = opened, .session = session_take(mg->service, session), .ino = ino};
    list_init(&opener->opens);
    list_push_front(&opened->openers, &opener->link);
    htable_insert(&mg->openers, &opener->node, hash_of(mg, ino, session, 0));
    return opener;
}

static struct meta_open *open_find(const struct meta_group *mg, uint64_t session, uint64_t ino,
                                   uint64_t open_id)
{
    struct htable_node *node = htable_first(&mg->opens, hash_of(mg, ino, session, open_id));
    for (; node; node = htable_next(node)) {
        struct meta_open *open = container_of(node, struct meta_open, node);
        if (open->id == open_id && open->opener->ino == ino && open->opener->session->id == session)
            return open;
    }
    return NULL;
}

uint64_t meta_open_add(struct meta_group *mg, const struct meta_opening *opening)
{
    const uint64_t ino = opening->ino, session = opening->session;
    assert(!mg->dead);
    struct meta_open *open = opening->id ? open_find(mg, session, ino, opening->id) : NULL;
    if (!open) {
        open = mem_zalloc(sizeof *open);
        open->opener = opener_take(mg, ino, session);
        open->id = opening->id ? opening->id : random_u64(&mg->random) | 1;
        open->pages_ns = env_now_ns();
        list_push_back(&open->opener->session->opens, &open->link);
        list_push_front(&open->opener->opens, &open->sibling);
        htable_insert(&mg->opens, &open->node, hash_of(mg, ino, session, open->id));
    }
    open->claims += open->claims < UINT32_MAX;
    set_access(open, open->access | opening->access);
    if (opening->access & META_PAGES)
        open->pages_ns = env_now_ns();
    return open->id;
}

/* A mount's kernel keeps its pages for as long as any program has the file open. */
static void pass_pages_on(const struct meta_open *open)
{
    struct meta_open *heir;
    if (!(open->access & META_PAGES))
        return;
    list_for_each (heir, &open->opener->opens, sibling) {
        if (heir == open)
            continue;
        set_access(heir, heir->access | META_PAGES);
        heir->pages_ns = MAX(heir->pages_ns, open->pages_ns);
        return;
    }
}

void meta_open_remove(struct meta_group *mg, uint64_t session, uint64_t ino, uint64_t open_id)
{
    struct meta_open *open = open_find(mg, session, ino, open_id);
    if (!open)
        return;
    struct meta_session *owner = open->opener->session;
    pass_pages_on(open);
    open_free(open);
    session_free_unused(owner);
    orphan_closed(mg, ino);
}

void meta_open_withdraw(struct meta_group *mg, uint64_t session, uint64_t ino, uint64_t open_id)
{
    struct meta_open *open = open_find(mg, session, ino, open_id);
    if (open && --open->claims == 0)
        meta_open_remove(mg, session, ino, open_id);
}

bool meta_open_stands(const struct meta_group *mg, uint64_t session, uint64_t ino, uint64_t open_id)
{
    return open_find(mg, session, ino, open_id) != NULL;
}

bool meta_open_any(const struct meta_group *mg, uint64_t ino)
{
    return opened_find(mg, ino) != NULL;
}

/* False: no open has all of the access, apart from those that `but` counts. but may be NULL. */
static bool may_have(const struct tally *tally, const struct opener *but, uint32_t access)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        if ((access & kinds[i]) && tally->counts[i] == (but ? but->tally.counts[i] : 0))
            return false;
    }
    return true;
}

static bool opener_has(const struct opener *opener, uint32_t access)
{
    const struct meta_open *open;
    if (!may_have(&opener->tally, NULL, access))
        return false;
    list_for_each (open, &opener->opens, sibling) {
        if ((open->access & access) == access)
            return true;
    }
    return false;
}

bool meta_open_by(const struct meta_group *mg, uint64_t ino, uint64_t session, uint32_t access)
{
    const struct opener *opener = opener_find(mg, ino, session);
    return opener && opener_has(opener, access);
}

bool meta_open_elsewhere(const struct meta_group *mg, uint64_t ino, uint64_t session)
{
    uint64_t other;
    return env_now_ns() < meta_grace_end_ns(mg) || /* not all have been told yet */
           meta_open_sessions(mg, ino, session, 0, &other, 1) > 0;
}

uint32_t meta_open_sessions(const struct meta_group *mg, uint64_t ino, uint64_t but,
                            uint32_t access, uint64_t *ret_sessions, uint32_t room)
{
    const struct opened *opened = opened_find(mg, ino);
    const struct opener *opener;
    uint32_t count = 0;
    if (!opened || !may_have(&opened->tally, opener_find(mg, ino, but), access))
        return 0;
    list_for_each (opener, &opened->openers, link) {
        if (count == room)
            break;
        if (opener->session->id != but && opener_has(opener, access))
            ret_sessions[count++] = opener->session->id;
    }
    return count;
}

bool meta_open_has_pages(struct meta_group *mg, uint64_t session, uint64_t ino, uint64_t open_id)
{
    const struct meta_open *open = open_find(mg, session, ino, open_id);
    return !open || (open->access & META_PAGES); /* gone: it is not to be had */
}

void meta_open_pages_gone(struct meta_group *mg, uint64_t ino, uint64_t session, uint64_t before_ns)
{
    const struct opener *opener = opener_find(mg, ino, session);
    struct meta_open *open;
    if (!opener)
        return;
    list_for_each (open, &opener->opens, sibling) {
        if (open->pages_ns < before_ns)
            set_access(open, open->access & ~(uint32_t)META_PAGES);
    }
}

void meta_open_forget(struct meta_group *mg)
{
    struct htable_node *node;
    assert(mg->dead);
    while ((node = htable_any(&mg->opens))) {
        struct meta_open *open = container_of(node, struct meta_open, node);
        struct meta_session *session = open->opener->session;
        open_free(open);
        session_free_unused(session);
    }
}
