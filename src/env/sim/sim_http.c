/* SPDX-License-Identifier: MIT */
/* HTTP in the simulator (env/sim_http.h). The server decides the whole outcome at the moment of the
 * request. Then the caller only sleeps, so a crash of its node leaves nothing behind. */
#include "env/sim_http.h"

#include "env/sim/sim_internal.h"

struct sim_http {
    struct http base;
    struct waitq sleepers;
    bool canceled;
};

void sim_http_add(struct sim *sim, struct sim_http_server *server)
{
    list_push_back(&sim->http_servers, &server->link);
}

void sim_http_remove(struct sim_http_server *server)
{
    list_remove(&server->link);
}

struct http *sim_http_new(void)
{
    struct sim_http *pool = mem_zalloc(sizeof *pool);
    waitq_init(&pool->sleepers);
    return &pool->base;
}

void sim_http_cancel(struct http *http)
{
    struct sim_http *pool = container_of(http, struct sim_http, base);
    pool->canceled = true;
    waitq_wake_all(&pool->sleepers);
}

void sim_http_free(struct http *http)
{
    mem_free(container_of(http, struct sim_http, base));
}

static struct sim_http_server *server_of(struct sim *sim, const char *url)
{
    const char *host = strstr(url, "://");
    assert(host);
    host += strlen("://");
    struct slice wanted = slice_of(host, strcspn(host, "/?"));
    struct sim_http_server *server;
    list_for_each (server, &sim->http_servers, link) {
        if (!server->host || slice_equal(wanted, slice_of(server->host, strlen(server->host))))
            return server;
    }
    return NULL;
}

may_yield int sim_http_perform(struct http *http, const struct http_request *request,
                               struct http_answer *answer)
{
    struct sim_http *pool = container_of(http, struct sim_http, base);
    if (pool->canceled)
        return -ERR_CANCELED;
    struct sim_http_server *server = server_of(sim_node_of(reactor_self())->sim, request->url);
    struct sim_http_outcome outcome = {-ERR_CONN_REFUSED, NS_PER_MS};
    if (server) {
        struct mem_heap *heap = mem_heap_set(NULL);
        outcome = server->serve(server, request, answer);
        (void)mem_heap_set(heap); /* the default one, known */
    }
    uint64_t bytes = (uint64_t)request->body.bytes + answer->body_bytes;
    if (outcome.result == 0 && request->bytes_per_s)
        outcome.delay_ns = MAX(outcome.delay_ns, bytes * NS_PER_S / request->bytes_per_s);
    uint64_t due_ns = env_now_ns() + outcome.delay_ns;
    while (!pool->canceled && waitq_wait(&pool->sleepers, MIN(due_ns, request->deadline_ns)) == 0)
        continue;
    if (pool->canceled)
        return -ERR_CANCELED;
    return due_ns > request->deadline_ns ? -ERR_TIMED_OUT : outcome.result;
}
