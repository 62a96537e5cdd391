/* SPDX-License-Identifier: MIT */
/* HTTP: what both implementations share (env/http.h). */
#include "env/http.h"

#include <stdio.h>

#include "env/reactor_internal.h"

struct http *http_new(void)
{
    return reactor_self()->backend->http_new();
}

void http_cancel(struct http *http)
{
    reactor_self()->backend->http_cancel(http);
}

void http_free(struct http *http)
{
    assert(http->running_count == 0);
    reactor_self()->backend->http_free(http);
}

may_yield int http_perform(struct http *http, const struct http_request *request,
                           struct http_answer *answer)
{
    assert(request->deadline_ns != 0);
    answer->status = answer->body_bytes = 0;
    answer->headers[0] = answer->error_body[0] = answer->why[0] = '\0';
    http->running_count++;
    int result = reactor_self()->backend->http_perform(http, request, answer);
    http->running_count--;
    if (result < 0 && !answer->why[0])
        snprintf(answer->why, sizeof answer->why, "%s", error_text(result));
    return result;
}

bool http_header(const char *headers, const char *name, char *ret_value, size_t value_max)
{
    size_t name_bytes = strlen(name);
    for (const char *line = headers, *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
        if (strncasecmp(line, name, name_bytes) != 0 || line[name_bytes] != ':')
            continue;
        const char *value = line + name_bytes + 1;
        value += strspn(value, " \t");
        while (end > value && strchr(" \t\r", end[-1]))
            end--;
        size_t bytes = (size_t)(end - value);
        if (bytes >= value_max)
            return false;
        memcpy(ret_value, value, bytes);
        ret_value[bytes] = '\0';
        return true;
    }
    return false;
}
