/* SPDX-License-Identifier: MIT */
#include "cmd/mount_show.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#include "client/kept.h"
#include "cmd/demo_dir.h"
#include "cmd/key_rights.h"
#include "cmd/mount_point.h"
#include "cmd/report.h"
#include "env/linux.h"
#include "session/peers.h"

/* Lines that commands read, too. */
#define CLUSTER   "cluster"
#define ADDRESSES "servers"
#define GIVEN     "given"
#define INODE     "inode"
#define PROCESS   "process"
#define UNSENT    "unsent"

/* ---- in the mount's process ----------------------------------------------------------------- */

/* Append a line. What does not fit is cut off. A value cannot begin another line: commands believe
 * them. */
static void printf_like(3, 4) add(char *text, const char *name, const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;
    used += (size_t)snprintf(text + used, FUSE_DESCRIPTION_MAX - used, "%-11s ", name);
    if (used >= FUSE_DESCRIPTION_MAX - 1)
        return;
    va_start(args, format);
    (void)vsnprintf(text + used, FUSE_DESCRIPTION_MAX - 1 - used, format, args);
    va_end(args);
    report_tame(text + used);
    used = strlen(text);
    memcpy(text + used, "\n", 2);
}

static double seconds(uint64_t ns)
{
    return (double)ns / (double)NS_PER_S;
}

static void add_options(char *text, const struct client_options *options)
{
    if (options->believe_ns)
        add(text, "coherence", "names and attributes may be %g s old; an open sees what was closed",
            seconds(options->believe_ns));
    else
        add(text, "coherence", "strong: what one mount has changed, all others see at once");
    if (options->no_times)
        add(text, "times", "of the overwrites since others have looked, only the first sets them");
    if (options->hard)
        add(text, "io_timeout", "none (hard): calls that reach no server wait for ever");
    else
        add(text, "io_timeout", "%g s: then calls that reach no server fail with EIO",
            seconds(options->io_timeout_ns));
}

void mount_unsent_print(struct kept_unsent unsent, char text[MOUNT_UNSENT_TEXT])
{
    text[0] = '\0';
    if (unsent.any)
        snprintf(text, MOUNT_UNSENT_TEXT, "%llu bytes of writes%s",
                 (unsigned long long)unsent.bytes,
                 unsent.steps ? ", and new or changed files" : "");
}

static void add_unsent(char *text, const struct client *client)
{
    char unsent[MOUNT_UNSENT_TEXT];
    mount_unsent_print(kept_unsent(client_kept(client)), unsent);
    if (unsent[0] && mount_cache_keeps())
        add(text, "cache_dir", "has %s that are not sent", unsent);
    else if (unsent[0])
        add(text, UNSENT, "%s", unsent);
}

void mount_describe(const struct mount_serve *serve, const struct session_seeds *known,
                    const struct client *client, const struct fuse_load *load,
                    const char *metrics_url, char *text)
{
    struct client_stats stats;
    char limits[KEY_RIGHTS_TEXT], cluster[37] = "", addresses[PEERS_TEXT_MAX];
    const struct map_view *view = map_client_view(client_map(client));
    client_stats(client, &stats);
    if (view)
        uuid_print(&view->header->cluster, cluster);
    text[0] = '\0';
    add(text, "mounted at", "%s", serve->path);
    add(text, CLUSTER, "%s", cluster);
    add(text, GIVEN, "%s", serve->addresses);
    peers_print(known, addresses);
    add(text, ADDRESSES, "%s", addresses);
    add(text, INODE, "%llu", (unsigned long long)load->ino);
    add_options(text, client_options_of(client));
    add(text, "options", "%s", serve->options ? serve->options : "none were given");
    key_rights_print(client_rights(client), limits);
    add(text, "key", "%s",
        !view       ? "no server has accepted it from this process"
        : limits[0] ? limits
                    : "without limits");
    add(text, PROCESS, "%d, kept by %d", getpid(), getppid());
    const char *why_epoll = linux_reactor_why_epoll(reactor_self());
    add(text, "engine", "%s%s", why_epoll ? "epoll: " : "io_uring", why_epoll ? why_epoll : "");
    add(text, "visits", "%s",
        load->has_own_place ? "by a place of its own"
                            : "by the places of users, which is less coherent");
    add(text, "session", "%llu", (unsigned long long)client_session(client));
    add(text, "metrics", "%s", metrics_url[0] ? metrics_url : "are not served");
    add(text, "open files", "%u", stats.open_files);
    add_unsent(text, client);
    if (load->requests > 0)
        add(text, "waiting", "%u calls of programs, the first for %.1f s", load->requests,
            seconds(load->oldest_ns));
    else
        add(text, "waiting", "no call of a program");
    add(text, "requests", "%llu to servers, %llu of them repeated; %llu calls timed out",
        (unsigned long long)stats.calls, (unsigned long long)stats.repeats,
        (unsigned long long)stats.timeouts);
}

void mount_describe_features(const struct fuse_features *features, char *text)
{
    static const char *const prices[FUSE_FEATURES] = {
        [FUSE_FEATURE_EPOCH] = "what is mounted inside this mount may get unmounted",
        [FUSE_FEATURE_QUEUES] = "the mount ends if its process dies",
    };
    static const char *const needs[FUSE_FEATURES] = {
        [FUSE_FEATURE_QUEUES] = " (it needs fuse.enable_uring=1, and io_uring)",
        [FUSE_FEATURE_SYNCFS] = " (it needs FUSE 7.47, and root): only fsync makes writes durable",
    };
    for (enum fuse_feature feature = 0; feature < FUSE_FEATURES; feature++) {
        const char *name = fuse_feature_name(feature);
        if (!(features->offered & fuse_feature_bit(feature)))
            add(text, "fuse", "%s: not available%s", name,
                needs[feature] ? needs[feature] : " in this kernel");
        else if (!fuse_features_use(features, feature))
            add(text, "fuse", "%s: off", name);
        else if (feature == FUSE_FEATURE_LARGE_REQUESTS)
            add(text, "fuse", "%s: on, %u KiB", name, features->io_bytes >> 10);
        else if (prices[feature])
            add(text, "fuse", "%s: on, %s", name, prices[feature]);
        else
            add(text, "fuse", "%s: on", name);
    }
}

/* ---- in the command ------------------------------------------------------------------------- */

/* The value of a line of the text; "" if there is none. */
static const char *value_of(const char *text, const char *name)
{
    const size_t bytes = strlen(name);
    for (const char *line = text, *end; (end = strchr(line, '\n')); line = end + 1) {
        if (strncmp(line, name, bytes) != 0 || line[bytes] != ' ')
            continue;
        const char *value = line + bytes + strspn(line + bytes, " ");
        return report_text("%.*s", (int)(end - value), value);
    }
    return "";
}

static bool is_silent(int result)
{
    return result == -ENOTCONN || result == -ECONNABORTED || result == -ETIMEDOUT;
}

int mount_hear(const char *path, struct mount_told *ret_told)
{
    char text[FUSE_DESCRIPTION_MAX];
    struct mount_asked asked;
    int result = mount_ask(path, text, sizeof text, &asked);
    if (asked.is_foreign && !is_silent(result)) /* its errors may be lies, too */
        return -EXDEV;
    if (result < 0)
        return result;
    ret_told->place = report_text("%s", asked.at.place);
    ret_told->below = report_text("%s", asked.at.below);
    ret_told->cluster = value_of(text, CLUSTER);
    ret_told->given = value_of(text, GIVEN);
    ret_told->addresses = value_of(text, ADDRESSES);
    ret_told->ino = strtoull(value_of(text, INODE), NULL, 10);
    ret_told->pid = (int)strtol(value_of(text, PROCESS), NULL, 10);
    ret_told->unsent = value_of(text, UNSENT);
    ret_told->text = report_text("%s", text);
    return 0;
}

bool mount_claims_cluster(const char *path, const char *cluster)
{
    char text[FUSE_DESCRIPTION_MAX];
    struct mount_asked asked;
    return mount_ask(path, text, sizeof text, &asked) == 0 &&
           strcmp(value_of(text, CLUSTER), cluster) == 0;
}

bool mount_is_unheard(int result)
{
    return result == -EXDEV || is_silent(result);
}

int mount_unheard(const char *what, const char *path, int result)
{
    const bool hangs = result == -ETIMEDOUT;
    if (result == -EXDEV)
        return report_error(
            EX_NOPERM,
            &(struct report){.what = what,
                             .where = report_safe(path),
                             .why = "another user has made this mount, so it could say anything",
                             .effect = "nothing was done",
                             .fix = "run this as that user; or, for a path in the cluster, write "
                                    "cfs:/PATH"});
    return report_error(
        EX_UNAVAILABLE,
        &(struct report){
            .what = what,
            .where = path,
            .why = hangs ? "the process of this mount does not answer"
                         : "the process of this mount has ended",
            .fix = hangs ? "is it stopped, or can it not start? ps -C claudefs -o pid,stat,args"
                         : "mount it again: claudefs mount removes what is left of it"});
}

int mount_show(const char *path)
{
    static const char what[] = "cannot say what is in force";
    char text[FUSE_DESCRIPTION_MAX];
    struct mount_asked asked;
    int result = mount_ask(path, text, sizeof text, &asked);
    if (result == 0) {
        char *rest = text; /* another user's program may have written it */
        for (const char *line; (line = strsep(&rest, "\n"));)
            printf("%s%s", report_safe(line), rest ? "\n" : "");
        return EX_OK;
    }
    if (is_silent(result))
        return mount_unheard(what, path, result);
    const bool other = result == -EINVAL;
    return report_error(
        other ? EX_NOINPUT : report_exit_code(result),
        &(struct report){.what = what,
                         .where = path,
                         .why = other ? "it is not on ClaudeFS" : strerror(-result),
                         .fix = other ? "findmnt -t fuse.claudefs lists the mounts" : NULL});
}
