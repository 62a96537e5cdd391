/* SPDX-License-Identifier: MIT */
/* The process behind a mount: one reactor with a client and the FUSE front on it. */
#include "cmd/keys.h"
#include "cmd/mount_serve.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/log.h"
#include "client/client.h"
#include "client/kept.h"
#include "cmd/heap_watch.h"
#include "cmd/mount_cache.h"
#include "cmd/mount_options.h"
#include "cmd/mount_servers.h"
#include "cmd/mount_show.h"
#include "cmd/process.h"
#include "cmd/program_log.h"
#include "cmd/report.h"
#include "cmd/session.h"
#include "env/linux.h"
#include "front/fuse/fuse.h"

#define CONNECT_TIMEOUT_NS (10 * NS_PER_S)
#define STOP_NS            (2 * NS_PER_S)
#define KEY_LOOK_NS        (200 * NS_PER_MS)

enum { LOST_FILES_MAX = 100 }; /* that the log names */

struct serving {
    const struct mount_serve *serve;
    struct mount_options options;
    struct mount_servers servers;
    struct fuse_keep *keep;
    struct client_kept *kept;
    struct client *client;
    struct monitor *monitor;
    struct reactor *reactor;
    int notifier;
    int notifier_pid;
    int ready_fd;
    bool leaving;  /* a signal has asked for the end */
    bool is_alone; /* the keeper has been killed */
};

static void ready(void *context)
{
    struct serving *serving = context;
    log_info("mount-ready", "path=%s", serving->serve->path);
    process_ready_say(serving->ready_fd, "ok");
    serving->ready_fd = -1;
}

static void describe(void *context, const struct fuse_load *load, char *text)
{
    const struct serving *serving = context;
    struct session_seeds known;
    peers_now(&serving->servers.watch, &known);
    mount_describe(serving->serve, &known, serving->client, load, monitor_url(serving->monitor),
                   text);
    mount_describe_features(fuse_keep_features(serving->keep), text);
}

/* Whoever stops a mount waits for its end: programs that still use it lose it. */
static may_yield void stop_fiber(void *arg)
{
    const struct serving *serving = arg;
    fiber_sleep(STOP_NS); /* the process ends before that if nobody uses the mount */
    client_flush_all(serving->client);
    log_warn("mount-stop", "path=%s effect=\"files that are open there fail\"",
             serving->serve->path);
    linux_reactor_stop(serving->reactor);
}

/* SIGTERM and SIGINT unmount; what is open stays usable for STOP_NS. */
static void on_signal(void *context, int signo)
{
    struct serving *serving = context;
    int result = fuse_front_unmount(serving->serve->path, fuse_keep_device(serving->keep));
    log_info("mount-signal", "signal=%d path=%s unmount=%s", signo, serving->serve->path,
             result == 0 ? "done" : error_name(result));
    if (!serving->client)
        linux_reactor_stop(serving->reactor); /* it looks for servers, and serves nobody yet */
    else if (!serving->leaving)
        reactor_spawn(serving->reactor, "mount-stop", stop_fiber, serving);
    serving->leaving = true;
}

/* SIGUSR2: the next daemon is to go on, which may be of a newer version. */
static void on_replace(void *context, int signo)
{
    struct serving *serving = context;
    log_info("mount-signal", "signal=%d path=%s effect=\"another daemon goes on\"", signo,
             serving->serve->path);
    fuse_keep_leave(serving->keep);
}

static may_yield void alone_fiber(void *arg)
{
    const struct serving *serving = arg;
    if (serving->client)
        client_flush_all(serving->client);
    linux_reactor_stop(serving->reactor);
}

/* It has made the socket. */
static bool has_keeper(const struct mount_serve *serve)
{
    struct ucred maker;
    socklen_t bytes = sizeof maker;
    return getsockopt(serve->fds.keeper, SOL_SOCKET, SO_PEERCRED, &maker, &bytes) == 0 &&
           maker.pid == getppid();
}

/* The keeper has been killed (keeper.c). The place stays a mount, so that nobody writes into the
 * directory below. */
static void on_alone(void *context, int signo)
{
    struct serving *serving = context;
    if (has_keeper(serving->serve))
        return; /* a hangup goes to all processes, and the keeper knows what to do */
    log_warn("mount-signal",
             "signal=%d path=%s why=\"its keeper was killed\" effect=\"the mount ends\" "
             "fix=\"mount there again\"",
             signo, serving->serve->path);
    if (!serving->leaving)
        reactor_spawn(serving->reactor, "mount-alone", alone_fiber, serving);
    serving->is_alone = true;
    serving->leaving = true;
}

static void on_ping(void *context, int signo)
{
    (void)context;
    (void)kill(getppid(), signo); /* the keeper may have gone */
}

/* "HOST:PATH", for status. */
static const char *mount_name(const char *path)
{
    char host[65] = "";
    (void)gethostname(host, sizeof host - 1); /* an unknown host has no name */
    return report_text("%s:%s", host, path);
}

/* So that df and umount have an answer even if all servers or daemons fail before they ask. */
static may_yield void figures_fiber(void *arg)
{
    const struct serving *serving = arg;
    struct client *client = serving->client;
    struct wire_statfs statfs;
    struct wire_attr attr;
    if (client_statfs(client, &statfs) < 0 ||
        client_getattr(client, NULL, client_root(client), &attr) < 0)
        log_debug("mount-figures", "effect=\"df has none before servers answer\"");
    else
        fuse_keep_root(serving->keep, &attr, &statfs);
}

/* The keeper stays although servers answer. Another key can still send the writes. */
static may_yield void refusal_fiber(void *arg)
{
    const struct serving *serving = arg;
    int refusal;
    while ((refusal = map_client_refusal(client_map(serving->client))) == 0)
        fiber_sleep(KEY_LOOK_NS);
    log_error("keeper-refused",
              "path=%s why=\"%s\" effect=\"the keeper stays, and sends nothing\" fix=\"put a valid "
              "key into the mount's key file, then kill -USR2 %d; kill -QUIT loses the writes\"",
              serving->serve->path, session_why(refusal), getppid());
}

static void watchers_start(struct serving *serving)
{
    const bool stays = serving->serve->keeper_stays;
    serving->options.metrics.off |= stays; /* the next mount needs the port */
    serving->monitor =
        monitor_mount(serving->keep, serving->serve->path, &serving->options.metrics);
    if (stays)
        fiber_spawn("mount-refusal", refusal_fiber, serving);
    else
        fiber_spawn("mount-figures", figures_fiber, serving);
    heap_watch();
}

/* A later process finds it in what this one keeps. */
static may_yield int find_root(const struct serving *serving, struct client *client)
{
    const struct client_cred cred = {.checked = true};
    const char *path = serving->options.root;
    struct wire_attr attr;
    if (!path || fuse_keep_serves(serving->keep))
        return 0;
    int result = client_walk(client, &cred, path, true, &attr);
    if (result == 0 && !S_ISDIR(attr.mode))
        result = -ENOTDIR;
    if (result == 0)
        client_set_root(client, attr.ino);
    return result;
}

static may_yield int serve_fiber(void *context)
{
    struct serving *serving = context;
    struct client *client;
    const struct client_options client_options = {
        .io_timeout_ns = serving->options.io_timeout_ns,
        .hard = serving->options.hard || serving->serve->keeper_stays,
        .outlasts = serving->serve->keeper_stays,
        .believe_ns = serving->options.believe_ns,
        .delegates = !serving->options.no_delegate &&
                     !(serving->options.flags & (MS_RDONLY | MS_SYNCHRONOUS | MS_DIRSYNC)),
        .noatime = serving->options.flags & (MS_NOATIME | MS_RDONLY),
        .nodiratime = serving->options.flags & MS_NODIRATIME,
        .no_times = serving->options.no_times,
        .kept = serving->kept,
        .cache = serving->options.cache_dir ? mount_cache_disk(serving->options.cache_bytes) : NULL,
    };
    struct fuse_options fuse_options = {
        .mountpoint = serving->serve->path,
        .source = serving->serve->source,
        .flags = serving->options.flags,
        .inode32 = serving->options.inode32,
        .stays = serving->options.own_core,
        .sends_all = serving->serve->keeper_stays,
        .private = serving->options.private_mount,
        .idmap = serving->options.idmap,
        .switched = serving->options.switched,
        .channels = serving->options.channels,
        .share_bytes = serving->options.share_bytes,
        .keep = serving->keep,
        .notifier = serving->notifier,
        .notifier_pid = serving->notifier_pid,
        .ready = ready,
        .describe = describe,
        .context = serving,
    };
    serving->reactor = reactor_self();
    fabric_start(FABRIC_MOUNT);
    /* Who goes on with a mount serves at once: programs may unmount while servers are away. */
    uint64_t timeout_ns = fuse_keep_serves(serving->keep) ? 0 : CONNECT_TIMEOUT_NS;
    int result = linux_reactor_on_signal(reactor_self(), SIGTERM, on_signal, serving);
    if (result == 0)
        result = linux_reactor_on_signal(reactor_self(), SIGINT, on_signal, serving);
    if (result == 0)
        result = linux_reactor_on_signal(reactor_self(), SIGUSR2, on_replace, serving);
    if (result == 0)
        result = linux_reactor_on_signal(reactor_self(), MOUNT_ALONE_SIGNAL, on_alone, serving);
    if (result == 0)
        result = linux_reactor_on_signal(reactor_self(), MOUNT_PING_SIGNAL, on_ping, NULL);
    if (result == 0)
        result = session_client(&serving->servers.watch.seeds, mount_name(serving->serve->path),
                                timeout_ns, &client_options, &client);
    if (result == 0 && !fuse_keep_serves(serving->keep))
        client_files_restored(client); /* of an earlier mount, none is open */
    if (result == 0)
        result = find_root(serving, client);
    if (result < 0)
        return result;
    serving->client = client;
    mount_servers_note_key(&serving->servers, &serving->kept->cluster,
                           fuse_keep_serves(serving->keep) ? NULL : serving->serve->path);
    peers_watch_start(&serving->servers.watch, client_map(client));
    if (client_rights(client)->read_only)
        fuse_options.flags |= MS_RDONLY; /* programs hear of it at once, as of any such mount */
    watchers_start(serving);
    return fuse_front_run(client, &fuse_options);
}

static void tell_loss(const struct serving *serving)
{
    char unsent[MOUNT_UNSENT_TEXT];
    mount_unsent_print(kept_unsent(serving->kept), unsent);
    if (unsent[0] && !mount_cache_keeps())
        log_error("mount-lost", "path=%s lost=\"%s\" why=\"no server has taken them in time\"",
                  serving->serve->path, unsent);
}

/* A line for each file whose loss no fsync has told, also in an earlier daemon. Their number. */
static uint32_t tell_files(const struct serving *serving)
{
    const struct client_kept *kept = serving->kept;
    uint32_t count = 0;
    for (const struct kept_loss *row = kept->losses; row < kept->losses + kept->losses_top; row++) {
        if (row->ino != 0 && row->unheard && count++ < LOST_FILES_MAX)
            log_error("mount-lost",
                      "path=%s lost=\"the last changes of a file\" error=%s "
                      "fix=\"mount again; find -inum %llu names the file\"",
                      serving->serve->path, error_name(row->error), (unsigned long long)row->ino);
    }
    return count;
}

/* No program is left that could hear of a loss. */
static void tell_end(const struct serving *serving, bool is_last)
{
    struct client_stats stats;
    client_stats(serving->client, &stats);
    const bool has_stayed =
        is_last && serving->serve->keeper_stays && !kept_has_unsent(serving->kept);
    const uint32_t files = has_stayed || stats.late_losses > 0 ? tell_files(serving) : 0;
    if (files > 0 || stats.late_losses > 0)
        log_error("mount-lost",
                  "path=%s lost=\"some writes or names\" files=%u why=\"servers have refused "
                  "them, or another mount was first; see the lines above\"",
                  serving->serve->path, files);
    else if (has_stayed)
        log_info("keeper-sent", "path=%s effect=\"nothing is left to send, and the keeper ends\"",
                 serving->serve->path);
}

static const char *why_not(int result)
{
    if (result == -ERR_TIMED_OUT)
        return "no server answers; claudefs doctor --cluster ADDR says why";
    if (result == -ENOKEY)
        return report_text("you have no key for it: %s", keys_advice());
    if (result == -EKEYREJECTED)
        return report_text(KEYS_REJECTED ": %s", keys_advice());
    if (result == -ENOENT || result == -ENOTDIR)
        return "the cluster has no such directory (root=PATH)";
    if (result == -ERR_WRONG_CLUSTER)
        return "cache_dir has writes for another cluster, or that this key may not send: mount "
               "once with their cluster and key, or remove its file `kept`, which loses them";
    if (result == -ENODEV)
        return "there is no /dev/fuse (modprobe fuse; in a container, pass it in)";
    if (result == -EACCES || result == -EPERM)
        return "/dev/fuse or the mount point is not for this user";
    if (result == -ENOMEM)
        return "it gets no memory; a mount needs 2 GiB of address space (ulimit -v)";
    if (result == -EFBIG)
        return "a mount needs a memory file of 1.7 GiB, most of it holes (ulimit -f)";
    if (result == -EIO)
        return "fusermount3 refused; its reason is in the log";
    return error_text(result);
}

int mount_serve(const struct mount_serve *serve)
{
    struct serving serving = {.serve = serve, .ready_fd = serve->ready_fd};
    const char *why = NULL;
    int result = mount_servers_init(&serving.servers, serve->servers_fd, serve->addresses, &why);
    if (result == 0)
        result = mount_options_parse(serve->options, &serving.options, &why);
    if (result == 0 && serving.options.key_path)
        setenv("CLAUDEFS_KEY", serving.options.key_path, 1);
    program_log_start_mount(serve->keeper_stays ? LOG_INFO : LOG_WARN);
    signal(SIGPIPE, SIG_IGN);
    linux_thread_wake_soon();
    if (result == 0)
        result = fuse_keep_open(&serve->fds, &serving.keep);
    if (result == -ERR_WRONG_VERSION)
        return EX_CONFIG;
    if (result == 0)
        result = serving.notifier =
            fuse_notifier_start(serving.keep, serve->path, &serving.notifier_pid);
    if (result >= 0)
        serving.kept = fuse_keep_client(serving.keep);
    if (result >= 0 && serving.options.cache_dir) {
        why = mount_cache_open(serving.options.cache_dir, serve->cache,
                               fuse_keep_serves(serving.keep), &serving.kept);
        result = why ? -EIO : 0;
    }
    if (result >= 0)
        result = session_run("mount", serve_fiber, &serving);
    if (serving.client)
        tell_end(&serving, result == 0);
    if (result == 0 && !mount_cache_keeps() && !serving.is_alone && kept_has_unsent(serving.kept))
        result = 1; /* U7 in keeper.c */
    if (result == 0)
        tell_loss(&serving);
    if (result <= 0)
        mount_cache_close(result < 0 && serving.keep && fuse_keep_serves(serving.keep));
    if (result >= 0)
        return result == 0 ? EX_OK : EX_TEMPFAIL;
    if (!why)
        why = why_not(result);
    if (serve->fds.device_count > 0) { /* the mount lives on, and its keeper tries again */
        log_error("keeper-start", "path=%s why=\"%s\"", serve->path, why);
        return EX_UNAVAILABLE;
    }
    process_ready_say(serving.ready_fd, why);
    return report_error(
        EX_UNAVAILABLE,
        &(struct report){.what = "cannot mount",
                         .where = report_text("%s at %s", serve->addresses, serve->path),
                         .why = why,
                         .effect = "nothing is mounted there",
                         .fix = "see the lines above; is the cluster up?"});
}
