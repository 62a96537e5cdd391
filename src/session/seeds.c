/* SPDX-License-Identifier: MIT */
#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <errno.h>
#include <netdb.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#undef MIN /* of sys/param.h, which nameser.h includes */
#undef MAX

#include "base/mem.h"
#include "session/text.h"
#include "session/seeds.h"
#include "session/session.h"

#define SOURCE_PREFIX "claudefs:"

enum { SEED_TEXT_MAX = 1024, ANSWER_MAX = 8192 }; /* an address; records */

/* All addresses of a name, as far as there is room. 0 or -EINVAL. */
static int resolve(const char *host, uint16_t port, struct session_seeds *seeds)
{
    const struct addrinfo wanted = {
        .ai_family = AF_INET6, .ai_socktype = SOCK_STREAM, .ai_flags = AI_V4MAPPED | AI_ALL};
    struct addrinfo *found;
    if (getaddrinfo(host, NULL, &wanted, &found) != 0)
        return -EINVAL;
    for (struct addrinfo *row = found; row && seeds->count < SESSION_SEEDS_MAX;
         row = row->ai_next) {
        const struct sockaddr_in6 *addr = (const void *)row->ai_addr;
        struct net_addr *seed = &seeds->addrs[seeds->count++];
        *seed = (struct net_addr){.port = port};
        memcpy(seed->ip, &addr->sin6_addr, sizeof seed->ip);
    }
    freeaddrinfo(found);
    return 0;
}

/* Is it HOST:PORT? */
static bool is_pair(const char *text)
{
    const char *colon = strrchr(text, ':');
    char *end;
    if (!colon || colon == text || colon[1] < '0' || colon[1] > '9')
        return false;
    unsigned long port = strtoul(colon + 1, &end, 10);
    return *end == '\0' && port <= UINT16_MAX;
}

/* text is_pair. It is changed. */
static int resolve_pair(char *text, struct session_seeds *seeds)
{
    if (seeds->count < SESSION_SEEDS_MAX &&
        net_addr_parse(text, &seeds->addrs[seeds->count]) == 0) {
        seeds->count++;
        return 0;
    }
    char *colon = strrchr(text, ':');
    *colon = '\0';
    return resolve(text, (uint16_t)strtoul(colon + 1, NULL, 10), seeds);
}

/* A name alone stands for the servers that its SRV records list (RFC 2782). Clients look for the
 * best by themselves, so priority and weight say nothing to them. 0 or -EINVAL. */
static int resolve_service(const char *name, struct session_seeds *seeds)
{
    uint8_t answer[ANSWER_MAX];
    char service[SEED_TEXT_MAX + 16], host[NS_MAXDNAME];
    ns_msg records;
    ns_rr row;
    (void)snprintf(service, sizeof service, "_claudefs._tcp.%s", name);
    int bytes = res_search(service, ns_c_in, ns_t_srv, answer, sizeof answer);
    if (bytes < 0 || ns_initparse(answer, MIN(bytes, (int)sizeof answer), &records) < 0)
        return -EINVAL;
    uint32_t before = seeds->count;
    for (int i = 0; i < ns_msg_count(records, ns_s_an); i++) {
        if (ns_parserr(&records, ns_s_an, i, &row) < 0 || ns_rr_type(row) != ns_t_srv ||
            ns_rr_rdlen(row) <= 6) /* priority, weight, port, name */
            continue;
        const uint8_t *data = ns_rr_rdata(row);
        if (dn_expand(ns_msg_base(records), ns_msg_end(records), data + 6, host, sizeof host) >= 0)
            (void)resolve(host, (uint16_t)ns_get16(data + 4), seeds); /* others may do */
    }
    return seeds->count > before ? 0 : -EINVAL;
}

/* The list at an https address: HOST:PORT, one a line or with commas between them; what follows a #
 * is a comment. A name that is unknown is left out, since others may do. */
static const char *resolve_page(const char *url, struct session_seeds *seeds)
{
    const char *why = NULL;
    char *text = seeds_fetch(url, &why), *line, *rest = text, *addr, *others;
    uint32_t before = seeds->count;
    while (!why && (line = strsep(&rest, "\n")) != NULL) {
        line[strcspn(line, "#")] = '\0';
        for (addr = strtok_r(line, ", \t\r", &others); addr && !why;
             addr = strtok_r(NULL, ", \t\r", &others)) {
            if (is_pair(addr))
                (void)resolve_pair(addr, seeds);
            else
                why = text_format("%s lists \"%.40s\", which is not HOST:PORT", url, addr);
        }
    }
    mem_free(text);
    if (!why && seeds->count == before)
        why = text_format("%s lists no server that is known here", url);
    return why;
}

/* One of the addresses that were given: NULL, or why it names no server. */
static const char *resolve_any(char *addr, struct session_seeds *seeds)
{
    if (strncmp(addr, "https://", 8) == 0)
        return resolve_page(addr, seeds);
    if (strstr(addr, "://"))
        return "a list of servers is taken from https only";
    struct in_addr number;
    if (inet_pton(AF_INET, addr, &number) == 1 && resolve(addr, SESSION_PORT_USUAL, seeds) == 0)
        return NULL;
    if (!strchr(addr, ':') && resolve_service(addr, seeds) < 0)
        return text_format("\"%s\" has no port, and no SRV records _claudefs._tcp; try %s:%d", addr,
                           addr, SESSION_PORT_USUAL);
    if (!strchr(addr, ':'))
        return NULL;
    if (!is_pair(addr))
        return text_format("\"%s\" is not HOST:PORT", addr);
    return resolve_pair(addr, seeds) == 0 ? NULL : text_format("the host %s is unknown", addr);
}

int session_parse_seeds(const char *text, struct session_seeds *ret_seeds, const char **ret_why)
{
    if (text && strncmp(text, SOURCE_PREFIX, strlen(SOURCE_PREFIX)) == 0)
        text += strlen(SOURCE_PREFIX); /* as df shows it */
    struct session_seeds seeds = {.text = text};
    for (const char *at = text; at; at = strchr(at, ',')) {
        char addr[SEED_TEXT_MAX];
        if (*at == ',')
            at++;
        size_t bytes = strcspn(at, ",");
        if (bytes >= sizeof addr || seeds.count == SESSION_SEEDS_MAX) {
            *ret_why = "an address is too long, or there are too many";
            return -EINVAL;
        }
        memcpy(addr, at, bytes);
        addr[bytes] = '\0';
        const char *why = resolve_any(addr, &seeds);
        if (why) {
            *ret_why = why;
            return -EINVAL;
        }
    }
    *ret_seeds = seeds;
    return 0;
}
