/* SPDX-License-Identifier: MIT */
/* claudefs mount and umount: a background process that serves the kernel, and its end. */
#include "cmd/mount.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#include "cmd/demo_dir.h"
#include "cmd/keeper.h"
#include "cmd/mount_cache.h"
#include "cmd/mount_options.h"
#include "cmd/mount_point.h"
#include "cmd/mount_serve.h"
#include "cmd/mount_show.h"
#include "cmd/process.h"
#include "cmd/report.h"
#include "cmd/service.h"

enum { READY_TIMEOUT_MS = 20000 };

/* ---- start ---------------------------------------------------------------------------------- */

static const char *mount_source(const struct mount_start *start)
{
    return start->source ? start->source : report_text("claudefs:%s", start->addresses);
}

enum { SEND_WAIT_MS = 3000, SEND_PAUSE_US = 20000 };

static int not_mounted(const struct mount_start *start, const char *why)
{
    return report_error(EX_UNAVAILABLE,
                        &(struct report){.what = "cannot mount",
                                         .where = start->path,
                                         .why = why,
                                         .effect = "nothing is mounted there",
                                         .fix = start->log_path
                                                    ? report_text("read %s", start->log_path)
                                                    : "--log PATH says more (fstab: log=PATH)"});
}

/* Dead mounts below a new one would come back with its end. */
static int make_way(const char *path)
{
    int result = mount_clear(path);
    if (result < 0)
        return report_error(
            EX_NOPERM, &(struct report){.what = "cannot mount",
                                        .where = path,
                                        .why = "a dead mount of another user is there: its process "
                                               "has ended",
                                        .effect = "nothing was changed",
                                        .fix = report_text("sudo umount -l %s", path)});
    if (mount_present(path))
        return report_error(EX_UNAVAILABLE,
                            &(struct report){.what = "cannot mount",
                                             .where = path,
                                             .why = "a ClaudeFS is mounted there already",
                                             .effect = "nothing was changed",
                                             .fix = report_text("claudefs umount %s", path)});
    return EX_OK;
}

static int spawn(const struct mount_start *start, struct process_ready *ready)
{
    char dir[1024], whole[DEMO_PATH_MAX];
    const char *key = getenv("CLAUDEFS_KEY");
    if (key && key[0] && demo_dir_resolve(key, whole) == 0)
        setenv("CLAUDEFS_KEY", whole, 1); /* the mount's processes work in "/" */
    int result = process_program_dir(dir, sizeof dir);
    if (result == 0)
        result = process_ready_open(ready);
    if (result < 0)
        return result;
    const char *argv[] = {report_text("%s/claudefs", dir),
                          "mount",
                          "--foreground",
                          "--ready-fd",
                          report_text("%d", ready->write_fd),
                          "--source",
                          mount_source(start),
                          start->addresses,
                          start->path,
                          start->options ? "-o" : NULL,
                          start->options,
                          NULL};
    const struct process_spawn spawn = {
        .argv = argv,
        .log_path = start->log_path ? start->log_path : "/dev/null",
        .ready_write_fd = ready->write_fd,
        .same_group = mount_is_awaited(start->path),
    };
    int pid = process_spawn(&spawn);
    if (pid >= 0 && start->pid_path)
        result = process_write(start->pid_path, pid);
    if (pid < 0)
        return pid;
    return result == -ESRCH ? 0 : result; /* an early end shows on the pipe */
}

static int parse_options(const char *list, const char *path, struct mount_options *ret_options)
{
    const char *why;
    if (mount_options_parse(list, ret_options, &why) == 0)
        return EX_OK;
    return report_error(EX_USAGE, &(struct report){.what = "cannot mount",
                                                   .where = path,
                                                   .why = why,
                                                   .fix = "claudefs mount --help lists them"});
}

/* Is there an address such as https://user:password@host/ in the text? */
static bool has_login(const char *text)
{
    for (const char *at = text; (at = strstr(at, "://"));) {
        at += strlen("://");
        if (at[strcspn(at, "@/")] == '@')
            return true;
    }
    return false;
}

/* All users see both texts: in the mount table, in the list of processes, and by --show. */
static int refuse_login(const char *addresses, const char *source, const char *path)
{
    if (!has_login(addresses) && !has_login(source))
        return EX_OK;
    return report_error(
        EX_USAGE,
        &(struct report){.what = "cannot mount",
                         .where = path,
                         .why = "the address has a user or a password, and all users could read it",
                         .effect = "nothing was mounted",
                         .fix = "serve the list without a login, or name servers as HOST:PORT"});
}

int mount_start(const struct mount_start *given)
{
    struct mount_start start = *given;
    struct mount_options options;
    struct process_ready ready;
    char text[256];
    int exit_code = refuse_login(start.addresses, mount_source(&start), start.path);
    if (exit_code == EX_OK)
        exit_code = parse_options(start.options, start.path, &options);
    if (exit_code != EX_OK)
        return exit_code;
    if (!start.log_path)
        start.log_path = options.log_path;
    exit_code = make_way(start.path);
    if (exit_code != EX_OK)
        return exit_code;
    int result = spawn(&start, &ready);
    if (result < 0)
        return not_mounted(&start, strerror(-result));
    if (!process_ready_wait(&ready, READY_TIMEOUT_MS, text, sizeof text))
        return not_mounted(&start, "its process ended, or did not get ready in time");
    if (strcmp(text, "ok") != 0)
        return not_mounted(&start, text);
    if (!mount_present(start.path))
        return not_mounted(&start, "its process serves a mount that cannot be seen from here");
    if (!mount_is_awaited(start.path)) /* systemctl might look there, and wait for us */
        service_unsent_start();
    return EX_OK;
}

/* ---- commands ------------------------------------------------------------------------------- */

/* An absolute path without links, as the kernel lists it. NULL after a report. */
static const char *absolute(const char *given)
{
    int bytes = (int)strlen(given);
    while (bytes > 1 && given[bytes - 1] == '/') /* realpath would ask the mount for its root */
        bytes--;
    const char *path = report_text("%.*s", bytes, given);
    if (mount_present(path)) /* as given: a dead mount cannot be looked at */
        return path;
    char *resolved = realpath(path, NULL);
    if (resolved)
        return resolved;           /* lives as long as the program */
    (void)report_error(EX_NOINPUT, /* the caller says so by NULL */
                       &(struct report){.what = "no such mount point",
                                        .where = path,
                                        .why = strerror(errno),
                                        .fix = "make the directory first"});
    return NULL;
}

/* This process is the keeper. */
static int keep(struct mount_serve *serve)
{
    struct mount_options options;
    int exit_code = refuse_login(serve->addresses, serve->source, serve->path);
    if (exit_code == EX_OK)
        exit_code = parse_options(serve->options, serve->path, &options);
    if (exit_code == EX_OK)
        exit_code = make_way(serve->path);
    if (exit_code != EX_OK)
        return exit_code;
    const char *why =
        options.cache_dir ? mount_cache_claim(options.cache_dir, serve->path, &serve->cache) : NULL;
    const uint64_t timeout_ns =
        options.io_timeout_ns ? options.io_timeout_ns : CLIENT_IO_TIMEOUT_NS;
    if (!why)
        return keeper_run(serve, options.hard ? UINT64_MAX : timeout_ns / NS_PER_MS);
    process_ready_say(serve->ready_fd, why);
    return report_error(EX_CANTCREAT, &(struct report){.what = "cannot mount",
                                                       .where = serve->path,
                                                       .why = why,
                                                       .effect = "nothing is mounted there"});
}

int command_mount(const struct command_line *line)
{
    const char *shown = command_value(line, "show");
    if (shown && line->count == 0)
        return mount_show(shown);
    if (shown || line->count < 2)
        return report_error(EX_USAGE,
                            &(struct report){.what = shown ? "--show stands alone, with a path"
                                                           : "an argument is missing: ADDR or PATH",
                                             .effect = "nothing was done",
                                             .fix = "claudefs mount --help says more"});
    const bool fstab = command_flag(line, "fstab");
    if (fstab && (command_flag(line, "foreground") || command_value(line, "source")))
        return report_error(
            EX_USAGE,
            &(struct report){.what = "--fstab goes with neither --foreground nor --source",
                             .effect = "nothing was done"});
    const char *keeper = command_value(line, "keeper");
    if (!keeper && access("/proc/self/exe", F_OK) < 0)
        return report_error(
            EX_UNAVAILABLE,
            &(struct report){.what = "cannot mount",
                             .where = line->arguments[1],
                             .why = "/proc is missing, or does not show this process",
                             .effect = "nothing was done",
                             .fix = "mount -t proc proc /proc"});
    /* A daemon takes its keeper's path as it is. The mount may have moved since. */
    const char *path = fstab || keeper ? line->arguments[1] : absolute(line->arguments[1]);
    if (!path)
        return EX_NOINPUT;
    const char *source = command_value(line, "source");
    if (command_flag(line, "foreground")) {
        struct mount_serve serve = {
            .addresses = line->arguments[0],
            .source = source ? source : report_text("claudefs:%s", line->arguments[0]),
            .path = path,
            .options = command_value(line, "options"),
            .ready_fd = process_ready_fd(command_value(line, "ready-fd")),
            .servers_fd = keeper_fd(command_value(line, "servers-fd")),
            .keeper_stays = keeper && command_flag(line, "keeper-stays"),
            .cache = {keeper_fd(command_value(line, "cache-fd")),
                      keeper_fd(command_value(line, "kept-fd"))},
        };
        if (keeper)
            return keeper_parse(keeper, &serve.fds) == 0 ? mount_serve(&serve) : EX_USAGE;
        return keep(&serve);
    }
    const struct mount_start start = {
        .addresses = line->arguments[0],
        .source = source,
        .path = path,
        .options = command_value(line, "options"),
        .log_path = command_value(line, "log"),
        .pid_path = command_value(line, "pid-file"),
    };
    return fstab ? mount_start_for_good(&start) : mount_start(&start);
}

const char *mount_await_sent(const char *path)
{
    const uint64_t until_ms = process_now_ms() + SEND_WAIT_MS;
    struct mount_told told;
    int result;
    while ((result = mount_hear(path, &told)) == 0 && told.unsent[0] && process_now_ms() < until_ms)
        usleep(SEND_PAUSE_US);
    if (result == -ETIMEDOUT)
        return "its process does not answer, and may have writes to send";
    return result == 0 && told.unsent[0] ? report_text("servers have not got %s", told.unsent)
                                         : NULL;
}

int command_umount(const struct command_line *line)
{
    const char *path = absolute(line->arguments[0]);
    if (!path)
        return EX_NOINPUT;
    const bool force = command_flag(line, "force");
    const char *why = force || !mount_present(path) ? NULL : mount_await_sent(path);
    if (why)
        return report_error(
            EX_TEMPFAIL,
            &(struct report){.what = "cannot unmount",
                             .where = path,
                             .why = why,
                             .effect = "nothing was changed",
                             .fix = "try again when servers answer and no program writes; with "
                                    "--force, the keeper stays to send them (claudefs unsent)"});
    int result = mount_end(path, force ? MOUNT_END_FORCE : MOUNT_END_ORDERLY);
    if (result == 0)
        return EX_OK;
    return report_error(
        result == -EPERM ? EX_NOPERM : EX_UNAVAILABLE,
        &(struct report){.what = "cannot unmount",
                         .where = path,
                         .why = result == -EINVAL  ? "no ClaudeFS is mounted there"
                                : result == -EBUSY ? "files are open there, it is somebody's "
                                                     "working directory, or has another mount on it"
                                : result == -EPERM ? "only root, or who has mounted it, may do "
                                                     "that. A user needs fusermount3 for it"
                                                   : strerror(-result),
                         .effect = "nothing was changed",
                         .fix = result == -EBUSY ? "end those programs (fuser -vm PATH), or --force"
                                                 : NULL});
}
