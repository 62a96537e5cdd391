/* SPDX-License-Identifier: MIT */
/* HTTP by libcurl's multi interface, inside the reactor.
 *
 * Problem. libcurl opens and closes its own sockets, and it needs a deep stack. The reactor must
 * neither block in it nor wake up for it while no request runs.
 *
 * Picture:
 *
 *     fiber: http_perform -> waiting --+
 *     libcurl's timer -----------------+--> pump -> libcurl -> running -> done: wake the fiber
 *     sockets -> epoll -> one poll ----+
 *
 * H1. Transfers run only in pump. That is a callback, so it has the thread's stack.
 * H2. The engine polls one epoll descriptor, never a socket. So libcurl may close a socket at any
 *     time.
 * H3. The poll and the timers exist only during http_perform. So an idle pool costs nothing, and
 *     http_free waits for nothing.
 *
 * The first request loads the library. It brings 27 others, which would cost each command 20 ms and
 * each server 5 MB.
 *
 * Limits. The reactor stands still while the library is loaded, and while a pool's first https
 * connection reads the authorities. libcurl resolves names on a thread of its own. Before 7.87 it
 * waits for that thread when a request ends early, and each connection reads the authorities. */
#include <curl/curl.h>
#include <dlfcn.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "env/http.h"
#include "env/linux/linux_internal.h"

#define LIBRARY "libcurl.so.4"

enum {
    STEP_BYTES = 256 << 10, /* of one read or write of a socket */
    EVENTS_MAX = 16,        /* sockets served in one turn */
    IDLE_CONNECTIONS_MAX = 64,
    EXPECT_BYTES_MIN = 1 << 20, /* the server may refuse such a body before it is sent */
};

/* ---- the library: one for the process, constant once it is loaded --------------------------- */

struct libcurl {
    CURLcode (*global_init)(long flags);
    CURL *(*easy_init)(void);
    CURLcode (*easy_setopt)(CURL *easy, CURLoption option, ...);
    CURLcode (*easy_getinfo)(CURL *easy, CURLINFO info, ...);
    void (*easy_cleanup)(CURL *easy);
    struct curl_slist *(*slist_append)(struct curl_slist *list, const char *text);
    void (*slist_free_all)(struct curl_slist *list);
    CURLM *(*multi_init)(void);
    CURLMcode (*multi_setopt)(CURLM *multi, CURLMoption option, ...);
    CURLMcode (*multi_add_handle)(CURLM *multi, CURL *easy);
    CURLMcode (*multi_remove_handle)(CURLM *multi, CURL *easy);
    CURLMcode (*multi_socket_action)(CURLM *multi, curl_socket_t fd, int ready, int *ret_running);
    CURLMsg *(*multi_info_read)(CURLM *multi, int *ret_left);
    CURLMcode (*multi_cleanup)(CURLM *multi);
};
static const struct libcurl *curl; /* NULL: not loaded */

/* The cast lets the compiler compare the field with the library's header. */
#define FIND(name) (found.name = (typeof(&curl_##name))dlsym(library, "curl_" #name))

static void load(void)
{
    static struct libcurl found;
    void *library = dlopen(LIBRARY, RTLD_NOW);
    bool whole = library && FIND(global_init) && FIND(easy_init) && FIND(easy_setopt) &&
                 FIND(easy_getinfo) && FIND(easy_cleanup) && FIND(slist_append) &&
                 FIND(slist_free_all) && FIND(multi_init) && FIND(multi_setopt) &&
                 FIND(multi_add_handle) && FIND(multi_remove_handle) && FIND(multi_socket_action) &&
                 FIND(multi_info_read) && FIND(multi_cleanup);
    curl = whole ? &found : NULL;
    if (curl && curl->global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
        curl = NULL;
}

/* ---- one transfer --------------------------------------------------------------------------- */

/* It lies on the stack of its fiber. */
struct transfer {
    struct list link; /* in the pool's waiting or running; in neither: done */
    const struct http_request *request;
    struct http_answer *answer;
    CURL *easy;
    struct curl_slist *headers;
    size_t sent_bytes, header_bytes, error_bytes;
    struct waitq done;
    int result;
};

static size_t give_body(char *data, size_t size, size_t count, void *context)
{
    struct transfer *transfer = context;
    struct slice body = transfer->request->body;
    size_t bytes = MIN(size * count, body.bytes - transfer->sent_bytes);
    if (bytes)
        memcpy(data, (const char *)body.data + transfer->sent_bytes, bytes);
    transfer->sent_bytes += bytes;
    return bytes;
}

/* libcurl starts again if the server has closed a connection of the pool. */
static int rewind_body(void *context, curl_off_t offset, int origin)
{
    struct transfer *transfer = context;
    if (offset != 0 || origin != SEEK_SET)
        return CURL_SEEKFUNC_CANTSEEK;
    transfer->sent_bytes = 0;
    return CURL_SEEKFUNC_OK;
}

static size_t take_header(char *data, size_t size, size_t count, void *context)
{
    struct transfer *transfer = context;
    struct http_answer *answer = transfer->answer;
    size_t bytes = size * count;
    long status = 0;
    (void)curl->easy_getinfo(transfer->easy, CURLINFO_RESPONSE_CODE, &status);
    if (status != answer->status)
        transfer->header_bytes = 0; /* those were a proxy's, or of "100 Continue" */
    answer->status = (uint32_t)status;
    if (transfer->header_bytes + bytes < HTTP_HEADERS_MAX) {
        memcpy(answer->headers + transfer->header_bytes, data, bytes);
        transfer->header_bytes += bytes;
    }
    answer->headers[transfer->header_bytes] = '\0';
    return bytes;
}

static size_t take_body(char *data, size_t size, size_t count, void *context)
{
    struct transfer *transfer = context;
    struct http_answer *answer = transfer->answer;
    size_t bytes = size * count;
    if (answer->status / 100 != 2) {
        size_t kept = MIN(bytes, HTTP_ERROR_BODY_MAX - 1 - transfer->error_bytes);
        memcpy(answer->error_body + transfer->error_bytes, data, kept);
        transfer->error_bytes += kept;
        answer->error_body[transfer->error_bytes] = '\0';
        return bytes;
    }
    if (bytes == 0 || bytes > transfer->request->room_bytes - answer->body_bytes)
        return 0; /* too few: CURLE_WRITE_ERROR */
    memcpy((char *)transfer->request->room + answer->body_bytes, data, bytes);
    answer->body_bytes += (uint32_t)bytes;
    return bytes;
}

static struct curl_slist *header_list(const struct http_request *request)
{
    struct curl_slist *list = curl->slist_append(
        NULL, request->body.bytes < EXPECT_BYTES_MIN ? "Expect:" : "Expect: 100-continue");
    char *lines = mem_strdup(request->headers), *rest = lines, *line;
    while (list && (line = strsep(&rest, "\n")) != NULL && line[0])
        list = curl->slist_append(list, line);
    assert(list); /* out of memory, as in base/mem.h */
    mem_free(lines);
    return list;
}

/* An option fails only if the library is too old for it. Then its default applies. */
#define SET(option, value) (void)curl->easy_setopt(transfer->easy, CURLOPT_##option, value)

static void set_connection(struct transfer *transfer)
{
    const char *authorities = getenv("CURL_CA_BUNDLE");
    if (!authorities)
        authorities = getenv("SSL_CERT_FILE");
    if (authorities)
        SET(CAINFO, authorities);
#if CURL_AT_LEAST_VERSION(7, 87, 0)
    if (!authorities)
        (void)curl->easy_getinfo(transfer->easy, CURLINFO_CAINFO, &authorities);
    SET(QUICK_EXIT, 1L); /* never wait for the resolver's thread */
#endif
    if (authorities)
        SET(CAPATH, NULL); /* libcurl caches a file of authorities only if it has no folder */
    if (transfer->request->no_proxy)
        SET(PROXY, "");
    SET(NOSIGNAL, 1L);
    SET(HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    SET(CONNECTTIMEOUT, (long)HTTP_CONNECT_S);
    SET(LOW_SPEED_LIMIT, 1L);
    SET(LOW_SPEED_TIME, (long)HTTP_STALL_S);
    SET(BUFFERSIZE, (long)STEP_BYTES);
    SET(UPLOAD_BUFFERSIZE, (long)STEP_BYTES);
}

static void set_request(struct transfer *transfer)
{
    static_assert(HTTP_WHY_MAX >= CURL_ERROR_SIZE, "libcurl writes there");
    const struct http_request *request = transfer->request;
    uint64_t now_ns = env_now_ns();
    uint64_t left_ms = (MAX(request->deadline_ns, now_ns) - now_ns) / NS_PER_MS;
    transfer->headers = header_list(request);
    SET(PRIVATE, transfer);
    SET(ERRORBUFFER, transfer->answer->why);
    SET(URL, request->url);
    SET(PATH_AS_IS, 1L);
    SET(CUSTOMREQUEST, request->method);
    SET(USERAGENT, "claudefs");
    SET(HTTPHEADER, transfer->headers);
    SET(TIMEOUT_MS, (long)MIN(left_ms + 2, (uint64_t)INT32_MAX)); /* both sides round down */
    SET(MAX_SEND_SPEED_LARGE, (curl_off_t)request->bytes_per_s);
    SET(MAX_RECV_SPEED_LARGE, (curl_off_t)request->bytes_per_s);
    SET(HEADERFUNCTION, take_header);
    SET(HEADERDATA, transfer);
    SET(WRITEFUNCTION, take_body);
    SET(WRITEDATA, transfer);
    if (strcmp(request->method, "PUT") != 0)
        return;
    SET(UPLOAD, 1L);
    SET(INFILESIZE_LARGE, (curl_off_t)request->body.bytes);
    SET(READFUNCTION, give_body);
    SET(READDATA, transfer);
    SET(SEEKFUNCTION, rewind_body);
    SET(SEEKDATA, transfer);
}

static int result_of(CURLcode code)
{
    switch ((int)code) {
    case CURLE_OK:
        return 0;
    case CURLE_COULDNT_RESOLVE_PROXY:
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_COULDNT_CONNECT:
        return -ERR_CONN_REFUSED;
    case CURLE_OPERATION_TIMEDOUT:
        return -ERR_TIMED_OUT;
    case CURLE_WRITE_ERROR:
        return -EMSGSIZE;
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CACERT_BADFILE:
        return -EKEYREJECTED;
    default:
        return -ERR_CONN_LOST;
    }
}

/* ---- the pool ------------------------------------------------------------------------------- */

struct linux_http {
    struct http base;
    CURLM *multi; /* NULL until the first request */
    int epoll_fd; /* valid with multi */
    struct list waiting, running;
    struct turn_hook kick;
    struct timer timer; /* libcurl's */
    struct linux_op poll;
    struct waitq poll_ended;
    bool polling;
    bool canceled;
};

static int watch_socket(CURL *easy, curl_socket_t fd, int what, void *context, void *unused)
{
    struct linux_http *pool = context;
    struct epoll_event event = {
        .events = (what & CURL_POLL_IN ? EPOLLIN : 0) | (what & CURL_POLL_OUT ? EPOLLOUT : 0),
        .data.fd = fd,
    };
    /* If the kernel has no memory for the watch, the transfer ends by its time limit. */
    if (what == CURL_POLL_REMOVE)
        (void)epoll_ctl(pool->epoll_fd, EPOLL_CTL_DEL, fd, NULL);
    else if (epoll_ctl(pool->epoll_fd, EPOLL_CTL_MOD, fd, &event) < 0)
        (void)epoll_ctl(pool->epoll_fd, EPOLL_CTL_ADD, fd, &event);
    return 0;
}

static int set_timer(CURLM *multi, long wait_ms, void *context)
{
    struct linux_http *pool = context;
    if (wait_ms < 0)
        timer_cancel(&pool->timer);
    else
        timer_arm(&pool->timer, env_now_ns() + (uint64_t)wait_ms * NS_PER_MS + 1);
    return 0;
}

static int open_multi(struct linux_http *pool, char why[HTTP_WHY_MAX])
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    if (pthread_once(&once, load) != 0 || !curl) {
        snprintf(why, HTTP_WHY_MAX, "this needs " LIBRARY ", which is not installed");
        return -ELIBACC;
    }
    pool->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    pool->multi = pool->epoll_fd < 0 ? NULL : curl->multi_init();
    if (!pool->multi) {
        snprintf(why, HTTP_WHY_MAX, "%s", error_text(-errno));
        if (pool->epoll_fd >= 0)
            close(pool->epoll_fd);
        return -ERR_CONN_REFUSED;
    }
    (void)curl->multi_setopt(pool->multi, CURLMOPT_SOCKETFUNCTION, watch_socket);
    (void)curl->multi_setopt(pool->multi, CURLMOPT_SOCKETDATA, pool);
    (void)curl->multi_setopt(pool->multi, CURLMOPT_TIMERFUNCTION, set_timer);
    (void)curl->multi_setopt(pool->multi, CURLMOPT_TIMERDATA, pool);
    (void)curl->multi_setopt(pool->multi, CURLMOPT_MAXCONNECTS, (long)IDLE_CONNECTIONS_MAX);
    return 0;
}

static void finish(struct linux_http *pool, struct transfer *transfer, int result)
{
    if (transfer->easy) {
        (void)curl->multi_remove_handle(pool->multi, transfer->easy);
        curl->easy_cleanup(transfer->easy);
        curl->slist_free_all(transfer->headers);
    }
    transfer->result = result;
    list_remove(&transfer->link);
    waitq_wake_one(&transfer->done);
}

static int start(struct linux_http *pool, struct transfer *transfer)
{
    int result = pool->multi ? 0 : open_multi(pool, transfer->answer->why);
    if (result < 0)
        return result;
    transfer->easy = curl->easy_init();
    assert(transfer->easy); /* out of memory */
    set_connection(transfer);
    set_request(transfer);
    list_remove(&transfer->link);
    list_push_back(&pool->running, &transfer->link);
    return curl->multi_add_handle(pool->multi, transfer->easy) == CURLM_OK ? 0 : -ERR_CONN_REFUSED;
}

/* Let libcurl serve the sockets that are ready and the timers that are due. It reports failures
 * with the transfers. */
static void advance(struct linux_http *pool)
{
    struct epoll_event events[EVENTS_MAX];
    int count = epoll_wait(pool->epoll_fd, events, EVENTS_MAX, 0), left;
    for (int i = 0; i < count; i++) {
        int ready = (events[i].events & ~(uint32_t)EPOLLOUT ? CURL_CSELECT_IN : 0) |
                    (events[i].events & EPOLLOUT ? CURL_CSELECT_OUT : 0);
        (void)curl->multi_socket_action(pool->multi, events[i].data.fd, ready, &left);
    }
    (void)curl->multi_socket_action(pool->multi, CURL_SOCKET_TIMEOUT, 0, &left);
    for (CURLMsg *ended; (ended = curl->multi_info_read(pool->multi, &left)) != NULL;) {
        void *transfer = NULL;
        (void)curl->easy_getinfo(ended->easy_handle, CURLINFO_PRIVATE, &transfer);
        finish(pool, transfer, result_of(ended->data.result));
    }
}

static void pump(struct linux_http *pool)
{
    while (!list_empty(&pool->waiting)) {
        struct transfer *transfer = list_first(&pool->waiting, struct transfer, link);
        int result = pool->canceled ? -ERR_CANCELED : start(pool, transfer);
        if (result < 0)
            finish(pool, transfer, result);
    }
    while (pool->canceled && !list_empty(&pool->running))
        finish(pool, list_first(&pool->running, struct transfer, link), -ERR_CANCELED);
    if (!list_empty(&pool->running))
        advance(pool);
    if (!list_empty(&pool->running) && !pool->polling) {
        pool->polling = true;
        struct linux_reactor *reactor = linux_of(reactor_self());
        reactor->engine->poll(reactor, &pool->poll, pool->epoll_fd, POLLIN);
    }
}

static void kicked(struct turn_hook *hook)
{
    pump(container_of(hook, struct linux_http, kick));
}

static void timer_due(struct timer *timer)
{
    turn_hook_schedule(&container_of(timer, struct linux_http, timer)->kick);
}

static void polled(struct linux_op *op, int result, uint32_t flags)
{
    struct linux_http *pool = container_of(op, struct linux_http, poll);
    pool->polling = false;
    waitq_wake_all(&pool->poll_ended);
    turn_hook_schedule(&pool->kick);
}

struct http *linux_http_new(void)
{
    struct linux_http *pool = mem_zalloc(sizeof *pool);
    list_init(&pool->waiting);
    list_init(&pool->running);
    turn_hook_init(&pool->kick, kicked);
    timer_init(&pool->timer, timer_due);
    waitq_init(&pool->poll_ended);
    pool->poll.complete = polled;
    return &pool->base;
}

void linux_http_cancel(struct http *http)
{
    struct linux_http *pool = container_of(http, struct linux_http, base);
    pool->canceled = true;
    turn_hook_schedule(&pool->kick);
}

void linux_http_free(struct http *http)
{
    struct linux_http *pool = container_of(http, struct linux_http, base);
    assert(!pool->polling);
    if (pool->multi) {
        (void)curl->multi_cleanup(pool->multi);
        close(pool->epoll_fd);
    }
    timer_cancel(&pool->timer);
    list_remove(&pool->kick.link);
    mem_free(pool);
}

may_yield int linux_http_perform(struct http *http, const struct http_request *request,
                                 struct http_answer *answer)
{
    struct linux_http *pool = container_of(http, struct linux_http, base);
    struct transfer transfer = {.request = request, .answer = answer};
    waitq_init(&transfer.done);
    list_push_back(&pool->waiting, &transfer.link);
    turn_hook_schedule(&pool->kick);
    while (!list_empty(&transfer.link))
        (void)waitq_wait(&transfer.done, 0);              /* libcurl keeps the deadline */
    while (pool->polling && list_empty(&pool->running)) { /* H3 */
        struct linux_reactor *reactor = linux_of(reactor_self());
        reactor->engine->cancel(reactor, &pool->poll);
        (void)waitq_wait(&pool->poll_ended, 0);
    }
    return transfer.result;
}
