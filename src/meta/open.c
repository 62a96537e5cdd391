/* SPDX-License-Identifier: MIT */
#include "meta/open.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "meta/orphan.h"
#include "meta/range_row.h"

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

struct meta_open {
    struct htable_node node; /* in mg->opens, by inode */
    struct list link;        /* in session->opens */
    struct meta_group *mg;
    struct meta_session *session;
    uint64_t ino;
    uint64_t id;
    uint32_t claims;   /* requests that have registered it, and have not failed */
    uint32_t access;   /* META_READS, META_WRITES, META_EXECS, META_PAGES: */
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

static void open_free(struct meta_open *open)
{
    list_remove(&open->link);
    htable_remove(&open->mg->opens, &open->node);
    mem_free(open);
}

static void session_expired(struct timer *timer)
{
    struct meta_session *session = container_of(timer, struct meta_session, timer);
    struct list *link;
    uint32_t count = 0;
    while ((link = list_pop_front(&session->opens))) {
        struct meta_open *open = list_entry(link, struct meta_open, link);
        struct meta_group *mg = open->mg;
        const uint64_t ino = open->ino;
        open_free(open);
        orphan_closed(mg, ino);
        range_session_ended(mg, session->id);
        count++;
    }
    if (count > 0)
        log_info("meta-session-gone", "session=%llx open_files=%u", (unsigned long long)session->id,
                 count);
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

static struct meta_open *open_find(const struct meta_group *mg, uint64_t session, uint64_t ino,
                                   uint64_t open_id)
{
    struct htable_node *node;
    for (node = htable_first(&mg->opens, hash_u64(ino)); node; node = htable_next(node)) {
        struct meta_open *open = container_of(node, struct meta_open, node);
        if (open->ino == ino && open->id == open_id && open->session->id == session)
            return open;
    }
    return NULL;
}

uint64_t meta_open_add(struct meta_group *mg, const struct meta_opening *opening)
{
    uint64_t ino = opening->ino;
    assert(!mg->dead);
    struct meta_open *open = opening->id ? open_find(mg, opening->session, ino, opening->id) : NULL;
    if (open) {
        open->claims += open->claims < UINT32_MAX;
        open->access |= opening->access;
        if (opening->access & META_PAGES)
            open->pages_ns = env_now_ns();
        return open->id;
    }
    open = mem_zalloc(sizeof *open);
    open->mg = mg;
    open->session = session_take(mg->service, opening->session);
    open->ino = ino;
    open->id = opening->id ? opening->id : random_u64(&mg->random) | 1;
    open->claims = 1;
    open->access = opening->access;
    open->pages_ns = env_now_ns();
    list_push_back(&open->session->opens, &open->link);
    htable_insert(&mg->opens, &open->node, hash_u64(ino));
    return open->id;
}

/* A mount's kernel keeps its pages for as long as any program has the file open. */
static void pass_pages_on(const struct meta_open *open)
{
    struct htable_node *node = htable_first(&open->mg->opens, hash_u64(open->ino));
    for (; node && (open->access & META_PAGES); node = htable_next(node)) {
        struct meta_open *heir = container_of(node, struct meta_open, node);
        if (heir == open || heir->ino != open->ino || heir->session != open->session)
            continue;
        heir->access |= META_PAGES;
        heir->pages_ns = MAX(heir->pages_ns, open->pages_ns);
        return;
    }
}

void meta_open_remove(struct meta_group *mg, uint64_t session, uint64_t ino, uint64_t open_id)
{
    struct meta_open *open = open_find(mg, session, ino, open_id);
    if (!open)
        return;
    struct meta_session *owner = open->session;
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
    struct htable_node *node;
    for (node = htable_first(&mg->opens, hash_u64(ino)); node; node = htable_next(node)) {
        if (container_of(node, struct meta_open, node)->ino == ino)
            return true;
    }
    return false;
}

bool meta_open_by(const struct meta_group *mg, uint64_t ino, uint64_t session, uint32_t access)
{
    struct htable_node *node;
    for (node = htable_first(&mg->opens, hash_u64(ino)); node; node = htable_next(node)) {
        const struct meta_open *open = container_of(node, struct meta_open, node);
        if (open->ino == ino && open->session->id == session && (open->access & access) == access)
            return true;
    }
    return false;
}

bool meta_open_elsewhere(const struct meta_group *mg, uint64_t ino, uint64_t session)
{
    struct htable_node *node;
    if (env_now_ns() < meta_grace_end_ns(mg))
        return true; /* not all have been told yet */
    for (node = htable_first(&mg->opens, hash_u64(ino)); node; node = htable_next(node)) {
        const struct meta_open *open = container_of(node, struct meta_open, node);
        if (open->ino == ino && open->session->id != session)
            return true;
    }
    return false;
}

uint32_t meta_open_sessions(const struct meta_group *mg, uint64_t ino, uint64_t but,
                            uint32_t access, uint64_t *ret_sessions, uint32_t room)
{
    struct htable_node *node = htable_first(&mg->opens, hash_u64(ino));
    uint32_t count = 0;
    for (; node && count < room; node = htable_next(node)) {
        const struct meta_open *open = container_of(node, struct meta_open, node);
        uint64_t id = open->session->id;
        bool known = id == but || open->ino != ino || (open->access & access) != access;
        for (uint32_t i = 0; i < count && !known; i++)
            known = ret_sessions[i] == id;
        if (!known)
            ret_sessions[count++] = id;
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
    struct htable_node *node;
    for (node = htable_first(&mg->opens, hash_u64(ino)); node; node = htable_next(node)) {
        struct meta_open *open = container_of(node, struct meta_open, node);
        if (open->ino == ino && open->session->id == session && open->pages_ns < before_ns)
            open->access &= ~(uint32_t)META_PAGES;
    }
}

void meta_open_forget(struct meta_group *mg)
{
    struct htable_node *node;
    assert(mg->dead);
    while ((node = htable_any(&mg->opens))) {
        struct meta_open *open = container_of(node, struct meta_open, node);
        struct meta_session *session = open->session;
        open_free(open);
        session_free_unused(session);
    }
}
