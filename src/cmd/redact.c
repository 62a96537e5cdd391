/* SPDX-License-Identifier: MIT */
/* Secrets in texts.
 *
 * ClaudeFS logs no secret. But a command line may have a token, an address may have a password, and
 * people redirect all sorts of things into a log. So this knows each form that a secret has here:
 *
 *     keys, authorities             PEM: from -----BEGIN to -----END, or lines of base64 alone
 *     keys of disks and of blobs    64 hex digits
 *     tokens for a join             cfs1.CLUSTER.SECRET...: 32 hex digits each
 *     credentials of S3 stores      the value behind a name such as aws_secret_access_key
 *     addresses                     USER:PASSWORD@ and ?QUERY in a URL
 *
 * Too much is better than too little: a file whose name is a hash loses its name.
 *
 * Limits. A password without a name and without a form looks like any word, and stays. */
#include "cmd/redact.h"

#include <ctype.h>
#include <string.h>

enum { HEX_MIN = 32, BASE64_MIN = 40 };

static const char *const secret_names[] = {"secret",     "password",   "token",
                                           "access_key", "credential", "signature"};

static bool is_hex(char c)
{
    return isxdigit((unsigned char)c);
}

static bool is_base64(char c)
{
    return isalnum((unsigned char)c) || c == '+' || c == '/' || c == '=';
}

static bool is_in_name(char c)
{
    return isalnum((unsigned char)c) || c == '_' || c == '-';
}

static bool is_in_word(char c)
{
    return !isspace((unsigned char)c) && c != '"' && c != '\\';
}

static bool is_between_name_and_value(char c)
{
    return c == ' ' || c == '=' || c == ':' || c == '"' || c == '\\';
}

/* The end of the run of such characters that begins at `at`. */
static char *skip(char *at, const char *end, bool (*belongs)(char c))
{
    while (at < end && belongs(*at))
        at++;
    return at;
}

static bool begins(const char *at, const char *end, const char *word)
{
    return (size_t)(end - at) >= strlen(word) && strncasecmp(at, word, strlen(word)) == 0;
}

static char *hide(char *at, char *end)
{
    for (; at < end; at++)
        *at = *at == '\n' || *at == '"' ? *at : '*';
    return end;
}

/* Each of these looks at what begins at `at`, and returns where to go on. */

static char *hide_pem(char *at, char *end)
{
    if (!begins(at, end, "-----BEGIN"))
        return at + 1;
    char *last = memmem(at, (size_t)(end - at), "-----END", strlen("-----END"));
    return hide(at, last ? last : end);
}

/* What is left of a PEM block whose beginning was cut off. */
static char *hide_base64_line(char *at, char *end)
{
    char *stop = skip(at, end, is_base64), *line_end = memchr(at, '\n', (size_t)(end - at));
    if (stop - at >= BASE64_MIN && (stop == end || stop == line_end))
        hide(at, stop);
    return line_end ? line_end + 1 : end;
}

static char *hide_hex(char *at, char *end)
{
    char *stop = skip(at, end, is_hex);
    return stop - at >= HEX_MIN ? hide(at, stop) : stop + (stop == at);
}

static char *hide_in_url(char *at, char *end)
{
    if (!begins(at, end, "://"))
        return at + 1;
    char *host = at + strlen("://"), *stop = skip(host, end, is_in_word);
    char *user_end = memrchr(host, '@', (size_t)(stop - host));
    char *query = memchr(host, '?', (size_t)(stop - host));
    if (user_end)
        hide(host, user_end);
    if (query)
        hide(query + 1, stop);
    return stop;
}

static char *hide_value(char *at, char *end)
{
    char *name_end = skip(at, end, is_in_name);
    bool secret = false;
    for (char *part = at; part < name_end && !secret; part++) {
        for (size_t i = 0; i < ARRAY_COUNT(secret_names); i++)
            secret |= begins(part, name_end, secret_names[i]);
    }
    if (!secret)
        return name_end + (name_end == at);
    char *value = skip(name_end, end, is_between_name_and_value);
    const size_t between = (size_t)(value - name_end);
    if (!memchr(name_end, '=', between) && !memchr(name_end, ':', between))
        return value; /* a word in a sentence */
    return hide(value, skip(value, end, is_in_word));
}

void redact(char *text, size_t bytes)
{
    static char *(*const rules[])(char *at, char *end) = {hide_pem, hide_base64_line, hide_hex,
                                                          hide_in_url, hide_value};
    for (size_t i = 0; i < ARRAY_COUNT(rules); i++) {
        for (char *at = text; at < text + bytes;)
            at = rules[i](at, text + bytes);
    }
}
