/* SPDX-License-Identifier: MIT */
#include "cmd/join.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/hex.h"
#include "base/log.h"
#include "cmd/demo_dir.h"
#include "cmd/format.h"
#include "cmd/keys.h"
#include "cmd/report.h"
#include "node/node.h"
#include "store/store.h"

enum { PORT_COUNT = 100, JOIN_TIMEOUT_S = 30 };

static const char prefix[] = "cfs1.";

void join_token_print(const struct join_token *token, char text[JOIN_TOKEN_MAX])
{
    char hex[33], print[2 * KEY_PRINT_BYTES + 1];
    hex_print(token->cluster.bytes, sizeof token->cluster.bytes, hex);
    hex_print(token->print, sizeof token->print, print);
    int used = snprintf(text, JOIN_TOKEN_MAX, "%s%s.%016" PRIx64 "%016" PRIx64 ".%s.", prefix, hex,
                        token->number, token->secret, print);
    for (uint32_t i = 0; i < token->seeds.count; i++) {
        char addr[NET_ADDR_TEXT_MAX];
        net_addr_print(&token->seeds.addrs[i], addr);
        if (used + (int)strlen(addr) + 2 > JOIN_TOKEN_MAX)
            break;
        used +=
            snprintf(text + used, JOIN_TOKEN_MAX - (size_t)used, "%s%s", i > 0 ? "," : "", addr);
    }
}

const char *join_token_suffix(const char *cluster)
{
    if (!cluster || strpbrk(cluster, "@,") || !report_is_word(cluster)) /* @: a password */
        return "";
    const bool is_address = strchr(cluster, ':') || !cluster[strspn(cluster, "0123456789.")];
    return !is_address || strncmp(cluster, "https://", 8) == 0 ? report_text("@%s", cluster) : "";
}

int join_token_parse(const char *text, struct join_token *ret_token)
{
    struct join_token token = {0};
    if (strncmp(text, prefix, strlen(prefix)) != 0)
        return -EINVAL;
    text += strlen(prefix);
    const char *secret = strchr(text, '.');
    const char *print = secret ? strchr(secret + 1, '.') : NULL;
    const char *seeds = print ? strchr(print + 1, '.') : NULL;
    if (!seeds || secret - text != 32 || print - secret != 33 ||
        seeds - print != 2 * KEY_PRINT_BYTES + 1 ||
        uuid_parse(report_text("%.32s", text), &token.cluster) < 0)
        return -EINVAL;
    char *middle, *end;
    token.number = strtoull(report_text("%.16s", secret + 1), &middle, 16);
    token.secret = strtoull(secret + 17, &end, 16);
    if (!hex_parse(print + 1, sizeof token.print, token.print))
        return -EINVAL;
    if (*middle != '\0' || end != print || token.number == 0)
        return -EINVAL;
    const char *name = seeds + strcspn(seeds, "@/"); /* an @ inside a URL does not count */
    token.seeds.text = *name == '@' ? name + 1 : seeds + 1;
    *ret_token = token;
    return 0;
}

int join_token_take(const char *word, struct join_token *ret_token)
{
    struct join_token token;
    if (join_token_parse(command_take_secret(word), &token) < 0)
        return report_error(
            EX_USAGE,
            &(struct report){
                .what = "this is no token",
                .why = "a server needs one to join; a name or an address alone lets nobody in",
                .effect = "nothing was changed",
                .fix = "claudefs node add, on the cluster, prints one. To join by a name or an "
                       "address, write TOKEN@NAME"});
    int exit_code = session_seeds_at(token.seeds.text, &token.seeds);
    if (exit_code == EX_OK)
        *ret_token = token;
    return exit_code;
}

/* ---- where to serve -------------------------------------------------------------------------- */

int join_addr_try(const struct net_addr *addr)
{
    struct sockaddr_in6 name = {.sin6_family = AF_INET6, .sin6_port = htons(addr->port)};
    memcpy(&name.sin6_addr, addr->ip, sizeof name.sin6_addr);
    int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    const int one = 1; /* as the server does: connections of a dead one linger at its port */
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    int result = bind(fd, (struct sockaddr *)&name, sizeof name) < 0 ? -errno : 0;
    close(fd);
    return result;
}

int join_own_addr(const struct net_addr *seed, struct net_addr *ret_addr)
{
    struct net_addr far;
    int known = seed ? 0 : net_addr_parse("192.0.2.1:9", &far); /* of nobody (RFC 5737) */
    if (!seed && known == 0)
        seed = &far;
    struct sockaddr_in6 name = {.sin6_family = AF_INET6, .sin6_port = htons(seed->port)};
    socklen_t bytes = sizeof name;
    memcpy(&name.sin6_addr, seed->ip, sizeof name.sin6_addr);
    int fd = socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    int result = 0;
    if (connect(fd, (struct sockaddr *)&name, sizeof name) < 0 ||
        getsockname(fd, (struct sockaddr *)&name, &bytes) < 0)
        result = -errno;
    close(fd);
    if (result < 0)
        return result;
    memcpy(ret_addr->ip, &name.sin6_addr, sizeof ret_addr->ip);
    for (uint32_t i = 0; i < PORT_COUNT; i++) {
        ret_addr->port = (uint16_t)(JOIN_PORT_FIRST + i);
        if (join_addr_try(ret_addr) == 0)
            return 0;
    }
    return -EADDRINUSE;
}

bool join_class(const struct command_line *line, bool *ret_dense)
{
    const char *text = command_value(line, "class");
    *ret_dense = text && strcmp(text, "dense") == 0;
    if (!text || *ret_dense || strcmp(text, "fast") == 0)
        return true;
    (void)report_error(EX_USAGE, &(struct report){.what = "there is no such class of disks",
                                                  .where = text,
                                                  .effect = "nothing was changed",
                                                  .fix = "--class fast, or --class dense"});
    return false;
}

bool join_rack(const struct command_line *line, const char **ret_rack)
{
    const char *text = command_value(line, "rack");
    size_t bytes = 0;
    *ret_rack = text = text ? text : "";
    while (text[bytes] > ' ' && text[bytes] <= '~')
        bytes++;
    if (text[bytes] == '\0' && bytes < MAP_NAME_BYTES)
        return true;
    (void)report_error(
        EX_USAGE,
        &(struct report){.what = "this is no name for a rack",
                         .where = text,
                         .effect = "nothing was changed",
                         .fix = report_text("use up to %d ASCII characters, without spaces",
                                            MAP_NAME_BYTES - 1)});
    return false;
}

/* ---- joining --------------------------------------------------------------------------------- */

struct joining {
    struct node_join_options options;
    uint32_t node;
    char authority[KEY_TEXT_MAX];
};

/* Who has a server of the cluster may do everything there. So he gets a key, as after init. */
static void own_key(const struct joining *joining)
{
    char key[KEY_TEXT_MAX];
    const struct format_uuid *cluster = &joining->options.cluster;
    if (access(keys_path(cluster), F_OK) == 0)
        return;
    int result = key_new(joining->authority, KEY_ADMIN, key);
    if (result == 0)
        result = keys_keep(cluster, key);
    if (result < 0)
        log_warn("join-key",
                 "file=%s error=\"%s\" effect=\"you cannot mount or administer from here\"",
                 keys_path(cluster), error_text(result));
}

static may_yield int join_fiber(void *context)
{
    struct joining *joining = context;
    joining->options.deadline_ns = env_now_ns() + JOIN_TIMEOUT_S * NS_PER_S;
    joining->options.ret_authority = joining->authority;
    int result = node_join(&joining->options, &joining->node);
    if (result == 0)
        own_key(joining);
    return result;
}

static int not_joined(const struct join_token *token, const struct join_disk *disk,
                      const char *addrs, int result)
{
    struct report report = {.what = "cannot join the cluster",
                            .where = token->seeds.text,
                            .why = error_text(result),
                            .effect = "the disk was left as it is"};
    if (result == -ERR_TIMED_OUT) {
        report.why = "no server answers there, or the map leader does not";
        report.fix = "is the cluster up? claudefs status --cluster ADDR; then try again";
    } else if (result == -EACCES) {
        report.why = "the token is too old, or of another cluster, or older than a key revoke";
        report.fix = "make a new token: claudefs node add";
    } else if (result == -ERR_WRONG_VERSION) {
        report.why = "the cluster, or what is on the disk, is of another version of ClaudeFS";
        report.fix = "install the version that its servers run: claudefs upgrade status";
        return report_error(EX_CONFIG, &report);
    } else if (result == -EALREADY) {
        report.why = "the token has been used, by an earlier try or by somebody else";
        report.fix = "make a new token: claudefs node add. The audit log says who has used it";
    } else if (result == -EKEYREJECTED) {
        report.why = "who answers there is not the cluster of the token";
        report.fix = "make a new token: claudefs node add";
    } else if (result == -EADDRINUSE) {
        report.why = report_text("another server of the cluster has an address of %s", addrs);
        report.fix = "choose a free port with --listen HOST:PORT. If this machine takes the place "
                     "of that server, remove that one afterwards (claudefs node remove)";
        return report_error(EX_USAGE, &report);
    } else if (result == -EBUSY && disk->replace) {
        report.why = "the old disk is up, or the new one is in use";
        report.fix = "see: claudefs status";
    } else if (result == -ERR_NO_QUORUM && disk->replace) {
        report.why = "a group without a primary waits for what only the old disk may hold";
        report.fix = "bring it back, or start the other servers that are down";
    } else if (result == -ERR_GIVEN_UP) {
        report.what = "cannot replace the disk without a loss";
        report.why =
            "it has the only copy of a group for volumes with redundancy=mirror:1. Such "
            "groups outlast their volumes: claudefs volume ls shows whether such a volume is left";
        report.fix = "bring it back; or add --accept-loss: then their files that had data there "
                     "give EIO for good. So do packed files that have no parity left";
        return report_error(EX_DATAERR, &report);
    } else if (result == -EEXIST) {
        report.where = disk->path;
        report.why = "there is a store on it";
        report.fix = "look at it; --force overwrites it";
    } else if (result == -EINVAL && disk->host != 0) {
        report.why = report_text("the cluster has no node %u", disk->host);
        report.fix = "claudefs node list shows all";
    } else if (result == -ENOSPC) {
        report.why = "the disk is too small or full, or the cluster has given out all node ids";
    }
    return report_error(report_exit_code(result), &report);
}

/* As far as they find free ports and enough room. */
static uint32_t reactors_wanted(const struct join_disk *disk, struct net_addr addr)
{
    const struct cluster_disk whole = {.path = disk->path, .size_bytes = disk->size_bytes};
    const uint64_t wanted = disk->reactors ? disk->reactors : cluster_reactors_here(&whole, 1);
    const uint64_t most = MIN(wanted, cluster_disk_bytes(&whole) / CLUSTER_SLICE_MIN);
    uint32_t count = 1;
    while (count < most && ++addr.port != 0 && join_addr_try(&addr) == 0)
        count++;
    return count;
}

int join_cluster(const struct join_token *token, const struct join_disk *disk, uint32_t *ret_node)
{
    struct joining joining = {.options = {.disk_path = disk->path,
                                          .size_bytes = disk->size_bytes,
                                          .force = disk->force,
                                          .encrypt = disk->encrypt,
                                          .cluster = token->cluster,
                                          .invitation = token->number,
                                          .secret = token->secret,
                                          .seeds = token->seeds.addrs,
                                          .seed_count = token->seeds.count,
                                          .name = disk->name,
                                          .rack = disk->rack,
                                          .host = disk->host,
                                          .dense = disk->dense,
                                          .replace = disk->replace,
                                          .accept_loss = disk->accept_loss}};
    memcpy(joining.options.print, token->print, sizeof token->print);
    struct net_addrs *own = &joining.options.addrs;
    int result = disk->addrs ? net_addrs_parse(disk->addrs, own)
                             : join_own_addr(&token->seeds.addrs[0], &own->at[0]);
    if (result < 0)
        return report_error(EX_USAGE,
                            &(struct report){.what = "cannot tell at which address to serve",
                                             .where = disk->addrs,
                                             .why = error_text(result),
                                             .effect = "nothing was written",
                                             .fix = "name it with --listen HOST:PORT"});
    own->count = MAX(own->count, 1u);
    joining.options.reactors = reactors_wanted(disk, own->at[0]);
    char addrs[NET_ADDRS_TEXT_MAX];
    net_addrs_print(own, addrs);
    struct stat before;
    const bool is_new = lstat(disk->path, &before) < 0 && errno == ENOENT;
    result = session_run("join", join_fiber, &joining);
    if (result < 0 && is_new && result != -EBUSY && result != -EEXIST) /* else: of another join */
        (void)unlink(disk->path);                                      /* if it was made at all */
    if (result < 0)
        return not_joined(token, disk, addrs, result);
    *ret_node = joining.node;
    return EX_OK;
}

/* ---- joined already? ------------------------------------------------------------------------- */

struct look {
    const struct join_token *token;
    const char *path;
};

static may_yield int look_fiber(void *context)
{
    const struct look *look = context;
    struct disk *disk;
    struct store_identity identity;
    int result = node_disk_open(look->path, 0, &disk);
    if (result < 0)
        return result;
    result = disk_cipher_open(disk);
    if (result == 0)
        result = store_identify(disk, &identity);
    disk_close(disk);
    if (result < 0)
        return result;
    return memcmp(&identity.cluster, &look->token->cluster, sizeof identity.cluster) == 0
               ? 0
               : -ERR_WRONG_CLUSTER;
}

bool join_is_done(const struct join_token *token, const char *path)
{
    struct look look = {token, path};
    return session_run("look", look_fiber, &look) == 0;
}
