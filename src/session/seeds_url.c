/* SPDX-License-Identifier: MIT */
/* The list of servers at an https address. */
#include "base/mem.h"
#include "session/text.h"
#include "session/seeds.h"
#include "session/session.h"
#include "env/guest.h"
#include "env/http.h"

struct fetch {
    struct http_request request;
    struct http_answer answer;
};

static may_yield int perform(void *context)
{
    struct fetch *fetch = context;
    struct http *http = http_new();
    fetch->request.deadline_ns = env_now_ns() + SEEDS_PAGE_SECONDS * NS_PER_S;
    int result = http_perform(http, &fetch->request, &fetch->answer);
    http_free(http);
    return result;
}

/* NULL, or why there is no page. */
static const char *judge(const char *url, int result, const struct http_answer *answer)
{
    if (result == -EMSGSIZE)
        return text_format("%s has %d KiB or more: not a list of servers", url,
                           SEEDS_PAGE_MAX >> 10);
    if (result < 0)
        return text_format("%s: %s", url, answer->why[0] ? answer->why : error_text(result));
    if (answer->status != 200)
        return text_format("%s: the web server answers %u", url, answer->status);
    return NULL;
}

char *seeds_fetch(const char *url, const char **ret_why)
{
    char *text = mem_zalloc(SEEDS_PAGE_MAX);
    struct fetch *fetch = mem_zalloc(sizeof *fetch);
    fetch->request = (struct http_request){
        .method = "GET", .url = url, .headers = "", .room = text, .room_bytes = SEEDS_PAGE_MAX - 1};
    struct reactor *reactor;
    int result = guest_reactor_new(&reactor);
    if (result == 0)
        result = session_run_on(reactor, "seeds", perform, fetch);
    const char *why = judge(url, result, &fetch->answer);
    mem_free(fetch);
    if (!why)
        return text;
    mem_free(text);
    *ret_why = why;
    return NULL;
}
