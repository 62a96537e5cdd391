/* SPDX-License-Identifier: MIT */
/* A connection carries one request, and no body is ever read. So only the first line and Host have
 * a meaning, and no two readers can disagree about where a request ends. */
#include "front/http/request.h"

#include <errno.h>
#include <strings.h>

static struct slice behind(struct slice text, size_t bytes)
{
    return slice_of((const char *)text.data + bytes, text.bytes - bytes);
}

/* Take what stands before the next mark, and the mark. All of it, if there is no mark. */
static struct slice take_until(struct slice *text, char mark)
{
    const char *end = memchr(text->data, mark, text->bytes);
    const struct slice taken = end ? slice_of(text->data, end - (const char *)text->data) : *text;
    *text = behind(*text, taken.bytes + (end != NULL));
    return taken;
}

/* Take the word if the text begins with it, in any case. */
static bool take_word(struct slice *text, const char *word)
{
    const size_t bytes = strlen(word);
    if (text->bytes < bytes || strncasecmp(text->data, word, bytes) != 0)
        return false;
    *text = behind(*text, bytes);
    return true;
}

/* Take the bytes at the start that are of the set. */
static void take_all(struct slice *text, const char *set)
{
    while (text->bytes > 0 && memchr(set, *(const char *)text->data, strlen(set)))
        *text = behind(*text, 1);
}

static bool is(struct slice text, const char *word)
{
    return slice_equal(text, slice_of(word, strlen(word)));
}

/* No name server can give out these names: a browser takes digits and dots for an address. */
static bool is_loopback(struct slice host)
{
    take_all(&host, " \t");
    if (take_word(&host, "127."))
        take_all(&host, "0123456789.");
    else if (!take_word(&host, "localhost") && !take_word(&host, "[::1]"))
        return false;
    if (take_word(&host, ":"))
        take_all(&host, "0123456789");
    take_all(&host, " \t\r");
    return host.bytes == 0;
}

int web_request_parse(struct slice head, struct web_request *ret_request)
{
    const char *end = memmem(head.data, head.bytes, "\r\n\r\n", 4);
    if (!end)
        return -EAGAIN;
    head = slice_of(head.data, end - (const char *)head.data + 2);
    struct slice first = take_until(&head, '\n');
    const struct slice method = take_until(&first, ' ');
    struct slice target = take_until(&first, ' ');
    if (!is(first, "HTTP/1.1\r") && !is(first, "HTTP/1.0\r"))
        return -EPROTO;
    if (!is(method, "GET") && !is(method, "HEAD"))
        return -EOPNOTSUPP;
    struct web_request request = {.path = take_until(&target, '?'),
                                  .head_only = is(method, "HEAD")};
    uint32_t hosts = 0;
    while (head.bytes > 0) {
        struct slice line = take_until(&head, '\n');
        if (!take_word(&line, "host:"))
            continue;
        hosts++;
        request.names_loopback = is_loopback(line);
    }
    if (hosts > 1)
        return -EPROTO;
    *ret_request = request;
    return 0;
}
