/* SPDX-License-Identifier: MIT */
/* Targets token, report and key: texts that people give to commands. */
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "cmd/demo_dir.h"
#include "cmd/join.h"
#include "cmd/keeper.h"
#include "cmd/mount_options.h"
#include "cmd/report.h"
#include "cmd/site_token.h"
#include "session/seeds.h"
#include "env/linux.h"
#include "env/linux/linux_internal.h"
#include "fuzz.h"
#include "site/report.h"

static char *text_of(struct slice input)
{
    char *text = malloc(input.bytes + 1u); /* of its exact size, for ASan */
    memcpy(text, input.data, input.bytes);
    text[input.bytes] = '\0';
    return text;
}

/* ---- token ---------------------------------------------------------------------------------- */

static int parse_token(const char *text, struct join_token *token)
{
    const char *why;
    const int result = join_token_parse(text, token);
    return result < 0 ? result : session_parse_seeds(token->seeds.text, &token->seeds, &why);
}

static bool same(const struct join_token *one, const struct join_token *other)
{
    return memcmp(&one->cluster, &other->cluster, sizeof one->cluster) == 0 &&
           one->secret == other->secret && memcmp(one->print, other->print, sizeof one->print) == 0;
}

/* The whole input. It is the answer if the text before its first zero byte is a name. If that is an
 * https address, the list there is what follows. */
static struct slice dns_answer;

int __wrap_res_search(const char *name, int class, int type, uint8_t *answer, int bytes);
int __wrap_res_search(const char *name, int class, int type, uint8_t *answer, int bytes)
{
    memcpy(answer, dns_answer.data, MIN(dns_answer.bytes, (size_t)bytes));
    return (int)dns_answer.bytes; /* also if it is longer, as the library does */
}

char *__wrap_seeds_fetch(const char *url, const char **ret_why);
char *__wrap_seeds_fetch(const char *url, const char **ret_why)
{
    size_t at = strnlen((const char *)dns_answer.data, dns_answer.bytes);
    if (at == dns_answer.bytes) {
        *ret_why = "nothing is there";
        return NULL;
    }
    char *page = mem_alloc(dns_answer.bytes - at); /* without that zero, and with one at its end */
    memcpy(page, dns_answer.data + at + 1, dns_answer.bytes - at - 1);
    page[dns_answer.bytes - at - 1] = '\0';
    return page;
}

/* A token has one spelling. */
static void try_site_token(const char *text)
{
    struct site_invitation invitation;
    char again[SITE_TOKEN_MAX];
    const char *addresses;
    if (site_token_parse(text, &invitation, &addresses) < 0)
        return;
    site_token_print(&invitation, again);
    assert(addresses == text + strlen(again) + 1 && memcmp(text, again, strlen(again)) == 0);
}

void fuzz_token(struct slice input)
{
    dns_answer = input;
    char *text = text_of(input), again[JOIN_TOKEN_MAX];
    struct join_token token, other;
    struct session_seeds seeds;
    struct mount_options options;
    struct format_uuid uuid;
    struct fuse_keep_fds fds;
    const char *why = NULL;
    if (parse_token(text, &token) == 0) {
        join_token_print(&token, again);
        int result = parse_token(again, &other);
        assert(result == 0 && same(&token, &other));
    }
    if (session_parse_seeds(text, &seeds, &why) == 0)
        assert(seeds.count <= SESSION_SEEDS_MAX);
    if (mount_options_parse(text, &options, &why) < 0)
        assert(why);
    try_site_token(text);
    (void)!uuid_parse(text, &uuid);
    (void)!keeper_parse(text, &fds);
    free(text);
}

void fuzz_token_make(void)
{
    /* The name "ab", and one SRV record: 1.2.3.4, port 7400. */
    static const uint8_t answer[] = {'a', 'b', 0x84, 0, 0,   0, 0,   1, 0,   0,  0,   0, 0,
                                     0,   33,  0,    1, 0,   0, 0,   9, 0,   15, 0,   0, 0,
                                     0,   28,  232,  1, '1', 1, '2', 1, '3', 1,  '4', 0};
    static const char list[] = "127.0.0.1:7400,[::1]:7401",
                      page[] =
                          "https://a\0# ours\n1.2.3.4:7400, [::1]:7401\n\n5.6.7.8:7400 # new\n",
                      options[] = "ro,coherence=lazy:5s,hard";
    char text[JOIN_TOKEN_MAX];
    const char *why;
    struct join_token token = {
        .number = 0x5678, .secret = 0x1234, .cluster.bytes = {1, 2, 3}, .print = {4, 5, 6}};
    int result = session_parse_seeds(list, &token.seeds, &why);
    assert(result == 0);
    join_token_print(&token, text);
    fuzz_keep("token", text, strlen(text));
    site_token_print(&(struct site_invitation){{{1, 2, 3}}, {4, 5}, {6, 7}, 8, 0}, text);
    const char *site = report_text("%s@%s", text, list);
    fuzz_keep("site", site, strlen(site));
    fuzz_keep("addresses", list, strlen(list));
    fuzz_keep("service", answer, sizeof answer);
    fuzz_keep("page", page, sizeof page - 1);
    fuzz_keep("options", options, strlen(options));
}

/* ---- report --------------------------------------------------------------------------------- */

void fuzz_report(struct slice input)
{
    struct site_report report, again;
    char text[SITE_REPORT_MAX], date[SITE_DATE_BYTES];
    if (site_report_parse(input, &report) < 0)
        return;
    site_report_date(&report, date);
    assert(strlen(date) == SITE_DATE_BYTES - 1);
    const char *closed = report_text("%s/", report.path);
    assert(closed[0] == '/' && !strstr(closed, "/../") && !strstr(closed, "/./"));
    assert(!report.path[1] || !strstr(closed, "//"));
    for (const char *at = report_safe(report.path); *at; at++)
        assert((uint8_t)*at >= ' ' && *at != 0x7f);
    int result = site_report_parse(slice_of(text, site_report_print(&report, text)), &again);
    assert(result == 0 && again.kind == report.kind && again.stamp == report.stamp &&
           again.ino == report.ino && strcmp(again.path, report.path) == 0);
}

void fuzz_report_make(void)
{
    struct site_report report = {.id = 0x0a1b2c3d4e5f,
                                 .stamp = 1798000000 * NS_PER_S,
                                 .ino = 77,
                                 .kind = SITE_CONFLICT_WRITE,
                                 .site = 1,
                                 .path = "/a/.b/..c/\n\033\303\244\342\200\256"};
    char text[SITE_REPORT_MAX];
    fuzz_keep("write", text, site_report_print(&report, text));
}

/* ---- key ------------------------------------------------------------------------------------ */

void fuzz_key(struct slice input)
{
    char *text = text_of(input);
    struct key_owner owner = {0};
    uint8_t print[KEY_PRINT_BYTES];
    if (linux_key_look(text, &owner, print) == 0)
        assert(owner.role <= KEY_NODE);
    X509 *renewed = linux_cert_read(text);
    if (renewed && linux_key_owner(renewed, &owner))
        assert(owner.ends_s > 0);
    X509_free(renewed);
    free(text);
}

static void make_fiber(void *arg)
{
    const struct format_uuid cluster = {{1, 2, 3}};
    char authority[KEY_TEXT_MAX], text[KEY_TEXT_MAX];
    uint8_t print[KEY_PRINT_BYTES];
    int result = key_new_authority(&cluster, authority);
    assert(result == 0);
    result = key_new(authority, KEY_MOUNT, text);
    assert(result == 0);
    fuzz_keep("mount", text, strlen(text));
    result = key_print(authority, print);
    assert(result == 0);
    key_stranger(&cluster, print, text);
    fuzz_keep("stranger", text, strlen(text));
    linux_reactor_stop(reactor_self());
}

void fuzz_key_make(void)
{
    struct reactor *reactor;
    int result = linux_reactor_new(&reactor);
    assert(result == 0);
    reactor_spawn(reactor, "keys", make_fiber, NULL);
    result = linux_reactor_run(reactor);
    assert(result == 0);
    linux_reactor_free(reactor);
}
