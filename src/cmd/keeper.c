/* SPDX-License-Identifier: MIT */
/* The keeper of a mount.
 *
 * Problem. The kernel keeps a FUSE mount for as long as somebody has its device open. If the
 * process that serves it dies, all programs on the mount fail, and for ever.
 *
 * Way. The process that `claudefs mount` starts is the keeper. It holds the device and two memory
 * files. It starts the daemon, which serves, and sleeps until the daemon has ended.
 *
 *     keeper --starts--> daemon --devices, "ready"--> (socket, read when the daemon has ended)
 *        |<-- unmounted with all sent, or it could not mount: the keeper ends with its exit code
 *        |<-- killed, crashed, ended for another one (SIGUSR2), or could not go on: start the next
 *
 * The daemon leaves in the memory files what the next one needs: its work (front/fuse/keep.c), its
 * key, and where the servers are (mount_servers.h).
 *
 * Invariants.
 * U1. The next daemon starts when the last one has ended, threads included. So one daemon at a
 *     time writes the memory.
 * U2. The keeper can run daemons of later versions. It looks into the memory only if that has the
 *     layout of its own version, as the first daemon has made it.
 *     It starts the program that lies under its own path now. A new program is on trial until one
 *     of its daemons has lived for TRIAL_MS. It fails if it ends with an error, does not serve
 *     within START_MS, stops answering pings, or crashes twice. The keeper then runs the last
 *     program that has passed. At first that is its own, which may later be too old for the
 *     servers. If that cannot start either, the new one is tried again. A new program must belong
 *     to root, to us, or to the owner of the last one.
 * U3. Signals that come while no daemon listens wait for the next one: they stay blocked in it
 *     until it takes them. If a daemon was to end the mount, so is the next one.
 * U4. No file is served between two daemons. So the keeper and a starting daemon must not look
 *     into the mount. The keeper removes the mount's directories from the search paths of the
 *     environment. It looks for no new program if the mount hides the program's path.
 * U5. The keeper tries to start a daemon for as long as the mount lives. A start *fails* if there
 *     is no process for it, or if the daemon serves for less than SHORT_LIFE_MS, or not at all.
 *     A start that hangs is ended. The keeper pauses longer after each failure.
 * U6. Programs wait for a daemon as they wait for servers: for io_timeout, or for ever with the
 *     option hard. That time counts from the end of the last daemon that has not failed. Then the
 *     keeper answers their calls with EIO, until a daemon serves (front/fuse/deputy.c).
 * U7. The memory has bytes that programs were told are written. After an unmount or SIGTERM, a
 *     daemon has its last flush, or the keeper tries for END_MS to start one. If the memory still
 *     has something for servers, the keeper *stays*. Its daemons then wait for servers for ever.
 *     Only SIGQUIT makes it give that up. The log says how much it is. The keeper does not stay for
 *     what lies in a cache_dir, since the next mount needs that directory, and sends it.
 *     SIGINT and SIGHUP mean the same as SIGTERM. unsent.c lists keepers, also for a shutdown.
 * U8. A keeper that stays must not keep programs waiting where nobody will answer. So it *lets go*
 *     of the device when a daemon has ended the mount, or has died with the option fuse_uring
 *     (front/fuse/queues.c). Linux then fails all calls. That needs no rights, and no unmount.
 *
 * Crash cases. The keeper is killed: the daemon sends what it keeps back, and ends, too. Without a
 * keeper, the next crash would lose that. Programs then get ENOTCONN until `claudefs mount` is
 * called for the same place; they do not write into the directory below.
 *
 * Limits. A daemon that has begun to serve and then hangs is noticed only on trial, and only if its
 * reactor stands still. Kill any other one. */
#include "cmd/keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/log.h"
#include "cmd/mount_point.h"
#include "cmd/mount_show.h"
#include "cmd/process.h"
#include "cmd/program_log.h"
#include "cmd/report.h"
#include "cmd/unsent.h"
#include "env/linux.h"
#include "front/fuse/deputy.h"

enum : uint64_t {
    SHORT_LIFE_MS = 500,
    START_MS = 5000,       /* a mount that is silent for twice as long loses its locks */
    SLOW_START_MS = 30000, /* of a proven program, unless programs wait for it */
    DEPUTY_MS = 1000,      /* without a daemon; then the keeper reads the kernel's requests */
    DEPUTY_STEP_MS = 50,
    END_MS = 3000, /* with a pause, less than the next mount waits for a cache_dir */
    PING_MS = 1000,
    TRIAL_MS = 600000,
    PAUSE_MIN_MS = 10,
    PAUSE_MAX_MS = 1000,
};
enum { PINGS_MAX = 7 }; /* without an answer; a count, because the keeper may be frozen, too */
enum { FDS_TEXT_BYTES = 256 };

struct keeper {
    pid_t pid; /* its own */
    const struct mount_serve *serve;
    const char *program;
    struct fuse_keep_fds fds; /* those that daemons get */
    int socket;               /* the keeper's end */
    int servers_fd;
    int note_fd;  /* for claudefs unsent */
    int ended_fd; /* stands for a device whose mount has ended (U8) */
    sigset_t signals;
    int signals_fd; /* can be read while one of them waits */
    struct fuse_deputy *deputy;
    bool ready;           /* the mount is in use */
    bool gone_back;       /* the program under our path cannot go on */
    bool is_hidden;       /* that path leads into the mount */
    bool is_to_end;       /* a signal has asked for the unmount */
    bool may_lose;        /* that signal was SIGQUIT */
    bool stays;           /* U7 */
    bool has_refused;     /* U6 */
    uint64_t patience_ms; /* U6 */
    uint64_t away_ms;     /* how long programs have been without a daemon */
    uint32_t failures;    /* in a row */
    uint64_t end_ms; /* when it stops trying for a mount that is ending; UINT64_MAX: it is not */
    uint32_t trial_crashes;
    int proven_fd; /* the last program that has passed its trial */
};

/* Of one daemon. */
struct life {
    int trial_fd;   /* its program, if that is on trial; else -1 */
    bool served;    /* it has said that it is ready */
    bool hung;      /* the keeper has killed it */
    bool answers;   /* it has answered a ping; older versions never do */
    uint32_t pings; /* since its last answer */
    int status;     /* as of waitpid(2) */
    uint64_t ms;
    uint64_t start_ms; /* the part of that in which programs have waited for it */
};

/* ---- descriptors as text --------------------------------------------------------------------- */

static void fds_print(const struct fuse_keep_fds *fds, char text[FDS_TEXT_BYTES])
{
    int used = snprintf(text, FDS_TEXT_BYTES, "%d,%d,%d", fds->crashed, fds->memory, fds->keeper);
    for (uint32_t i = 0; i < fds->device_count; i++)
        used += snprintf(text + used, FDS_TEXT_BYTES - (size_t)used, ",%d", fds->devices[i]);
}

int keeper_parse(const char *text, struct fuse_keep_fds *ret_fds)
{
    int numbers[3 + FUSE_DEVICES_MAX]; /* as printed */
    uint32_t count = 0;
    for (const char *at = text; count < ARRAY_COUNT(numbers); at++) {
        char *end;
        numbers[count++] = (int)strtol(at, &end, 10);
        if (end == at)
            return -EINVAL;
        at = end;
        if (*at == '\0')
            break;
    }
    for (uint32_t i = 1; i < count; i++) {
        if (numbers[i] <= STDERR_FILENO || fcntl(numbers[i], F_SETFD, FD_CLOEXEC) < 0)
            return -EINVAL;
    }
    if (count < 3)
        return -EINVAL;
    *ret_fds = (struct fuse_keep_fds){.crashed = numbers[0],
                                      .memory = numbers[1],
                                      .keeper = numbers[2],
                                      .device_count = count - 3};
    memcpy(ret_fds->devices, numbers + 3, (count - 3) * sizeof numbers[0]);
    return 0;
}

int keeper_fd(const char *text)
{
    const int fd = text ? (int)strtol(text, NULL, 10) : -1;
    return fd > STDERR_FILENO && fcntl(fd, F_SETFD, FD_CLOEXEC) == 0 ? fd : -1;
}

/* ---- the daemon's life ----------------------------------------------------------------------- */

/* Then its device number may be another mount's. */
static bool is_unmounted(const struct keeper *keeper)
{
    return keeper->fds.device_count == 0 || fuse_device_has_ended(keeper->fds.devices[0]);
}

/* U7. Only what is not sent is left of the mount. */
static bool only_sends(const struct keeper *keeper)
{
    return keeper->stays && !keeper->may_lose && is_unmounted(keeper);
}

/* Adds the option to argv if there is such a descriptor. Returns the new count. */
static uint32_t pass_fd(const char **argv, uint32_t count, const char *option, int fd)
{
    if (fd < 0)
        return count;
    fcntl(fd, F_SETFD, 0);
    argv[count] = option;
    argv[count + 1] = report_text("%d", fd);
    return count + 2;
}

[[noreturn]] static void become_daemon(const struct keeper *keeper, int program_fd)
{
    const struct mount_serve *serve = keeper->serve;
    char fds[FDS_TEXT_BYTES];
    sigset_t child;
    const char *argv[23] = {keeper->program, "mount", "--foreground", "--keeper", fds};
    uint32_t count = 5;
    fds_print(&keeper->fds, fds);
    count = pass_fd(argv, count, "--servers-fd", keeper->servers_fd);
    count = pass_fd(argv, count, "--ready-fd", serve->ready_fd);
    count = pass_fd(argv, count, "--cache-fd", serve->cache.dir);
    count = pass_fd(argv, count, "--kept-fd", serve->cache.kept);
    if (keeper->stays)
        argv[count++] = "--keeper-stays";
    argv[count++] = "--source";
    argv[count++] = serve->source;
    if (serve->options) {
        argv[count++] = "-o";
        argv[count++] = serve->options;
    }
    argv[count++] = "--";
    argv[count++] = serve->addresses;
    argv[count++] = serve->path;
    fcntl(keeper->fds.memory, F_SETFD, 0);
    fcntl(keeper->fds.keeper, F_SETFD, 0);
    for (uint32_t i = 0; i < keeper->fds.device_count; i++)
        fcntl(keeper->fds.devices[i], F_SETFD, 0);
    prctl(PR_SET_PDEATHSIG, MOUNT_ALONE_SIGNAL);
    if (getppid() != keeper->pid)
        _exit(EX_SOFTWARE); /* it has been killed already */
    sigemptyset(&child);
    sigaddset(&child, SIGCHLD);
    sigprocmask(SIG_UNBLOCK, &child, NULL);
    if (keeper->is_to_end && !only_sends(keeper))
        (void)raise(SIGTERM); /* U3 */
    int result = process_exec_fd(program_fd, argv);
    log_error("keeper-start", "program=%s why=\"%s\"", keeper->program, strerror(-result));
    _exit(EX_OSERR);
}

static bool refuses(const struct keeper *keeper)
{
    return keeper->away_ms >= keeper->patience_ms || keeper->stays;
}

/* U6. Act for the daemon, and wait for a moment. */
static void deputize(struct keeper *keeper, uint64_t ms)
{
    const uint64_t begun_ms = process_now_ms();
    if (refuses(keeper) && !keeper->has_refused && !keeper->stays)
        log_error("keeper-refuse", "path=%s effect=\"calls fail until a daemon starts\"",
                  keeper->serve->path);
    keeper->has_refused = refuses(keeper);
    const bool reads = (keeper->away_ms >= DEPUTY_MS || refuses(keeper)) &&
                       fuse_deputy_act(keeper->deputy, linux_now_ns(), keeper->away_ms * NS_PER_MS,
                                       refuses(keeper));
    struct pollfd events[] = {{.fd = keeper->signals_fd, .events = POLLIN},
                              {.fd = keeper->socket, .events = POLLIN},
                              {.fd = reads ? keeper->fds.devices[0] : -1, .events = POLLIN}};
    (void)poll(events, ARRAY_COUNT(events), (int)MIN(ms, DEPUTY_STEP_MS)); /* the caller looks */
    keeper->away_ms += MIN(process_now_ms() - begun_ms, DEPUTY_MS); /* it may have been frozen */
}

/* Wait for ms at most, or for ever. is_away: no daemon serves. Returns the number of a signal, or
 * -1 if none has come. */
static int await_signal(struct keeper *keeper, uint64_t ms, bool is_away)
{
    if (is_away) {
        deputize(keeper, ms);
        ms = 0;
    }
    const struct timespec duration = {(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};
    int signo = sigtimedwait(&keeper->signals, NULL, ms == UINT64_MAX ? NULL : &duration);
    keeper->may_lose |= signo == SIGQUIT;
    signo = signo == SIGQUIT || signo == SIGHUP ? SIGTERM : signo;
    keeper->is_to_end |= signo == SIGTERM || signo == SIGINT;
    return signo;
}

/* Call it each PING_MS of a trial. It kills a daemon that hangs. */
static void ping(struct keeper *keeper, int pid, struct life *life)
{
    life->hung = life->served ? life->answers && life->pings >= PINGS_MAX : life->ms >= START_MS;
    life->pings++;
    kill(pid, life->hung ? SIGKILL : MOUNT_PING_SIGNAL);
}

/* The last answer of a daemon must not count for the next one. */
static void drop_answer(void)
{
    sigset_t answer;
    sigemptyset(&answer);
    sigaddset(&answer, MOUNT_PING_SIGNAL);
    (void)sigtimedwait(&answer, NULL, &(struct timespec){0}); /* there may be none */
}

static bool is_ending(const struct keeper *keeper)
{
    return keeper->is_to_end || is_unmounted(keeper);
}

/* Kills the daemon if it hangs. Returns at which age to look again, or UINT64_MAX. */
static uint64_t look(struct keeper *keeper, int pid, struct life *life)
{
    if (life->hung || !keeper->ready)
        return UINT64_MAX;
    if (life->trial_fd >= 0 && life->ms < TRIAL_MS) {
        ping(keeper, pid, life);
        return life->ms + PING_MS;
    }
    if (life->served)
        return UINT64_MAX;
    if (life->ms < START_MS)
        return START_MS;
    const bool is_urgent = is_ending(keeper)
                               ? !keeper->stays || keeper->may_lose
                               : !refuses(keeper) && life->ms >= keeper->patience_ms / 2;
    life->hung = is_urgent || life->ms >= SLOW_START_MS;
    if (life->hung)
        kill(pid, SIGKILL);
    return life->ms + PING_MS;
}

/* Until the daemon has ended. Signals are passed on. */
static void watch(struct keeper *keeper, int pid, struct life *life)
{
    const uint64_t begun_ms = process_now_ms();
    for (uint64_t look_ms = 0;;) {
        if (life->ms >= look_ms)
            look_ms = look(keeper, pid, life);
        const bool is_away = keeper->ready && !life->served;
        const int signo =
            await_signal(keeper, look_ms < UINT64_MAX ? look_ms - life->ms : look_ms, is_away);
        life->ms = process_now_ms() - begun_ms;
        if (is_away)
            life->start_ms = life->ms;
        fuse_keep_hear(keeper->socket, &keeper->fds, &life->served);
        if (waitpid(pid, &life->status, WNOHANG) == pid)
            break;
        if (signo == MOUNT_PING_SIGNAL) {
            life->answers = true;
            life->pings = 0;
        } else if (signo > 0 && signo != SIGCHLD) {
            kill(pid, signo);
        }
    }
    drop_answer();
    fuse_keep_hear(keeper->socket, &keeper->fds, &life->served);
    keeper->ready |= life->served;
}

/* U8. No daemon runs. A notifier that is stuck has the device, too; only root can help that. */
static void let_go(const struct keeper *keeper)
{
    const bool is_mounted = !is_unmounted(keeper);
    if (is_mounted)
        fuse_front_abort(keeper->serve->path, keeper->fds.device_number);
    if (is_mounted && keeper->is_to_end)
        (void)!fuse_front_unmount(keeper->serve->path, keeper->fds.device_number);
    for (uint32_t i = 0; i < keeper->fds.device_count; i++)
        (void)dup3(keeper->ended_fd, keeper->fds.devices[i], O_CLOEXEC); /* both are open */
}

/* Wait before the next start. An end that is asked for needs no daemon. */
static void pause_ms(struct keeper *keeper, uint64_t ms)
{
    const uint64_t end_ms = process_now_ms() + ms;
    for (uint64_t now_ms = end_ms - ms; await_signal(keeper, end_ms - now_ms, true) < 0;) {
        now_ms = process_now_ms();
        if (now_ms >= end_ms)
            break;
    }
    if (keeper->is_to_end && !is_unmounted(keeper))
        (void)!fuse_front_unmount(keeper->serve->path, keeper->fds.device_number);
}

/* By force: what a daemon has read is answered with an error then. The mount may have moved, and
 * another one may lie on it. */
static int end_mount(const struct keeper *keeper, enum mount_end how)
{
    char place[PATH_MAX];
    if (is_unmounted(keeper))
        return 0;
    if (!keeper->ready)
        return mount_end(keeper->serve->path, how);
    const int fd = fuse_device_open(keeper->fds.device_number, keeper->serve->path, place);
    if (fd < 0)
        return fd == -EINVAL ? 0 : fd;
    close(fd);
    return mount_end(place, how);
}

/* U7. No daemon has sealed them (D3 in mount_cache.c). */
static void tell_cached(const struct keeper *keeper)
{
    char unsent[MOUNT_UNSENT_TEXT] = "";
    const struct mount_cache_fds cache = keeper->serve->cache;
    const size_t at = mount_cache_kept_at(cache);
    if (at != 0)
        unsent_print(fuse_deputy_unsent_in(keeper->deputy, cache.kept, at), unsent);
    if (unsent[0])
        log_error("mount-unsent",
                  "path=%s unsent=\"%s\" effect=\"the next mount with this cache_dir sends them; "
                  "a restart of the machine may lose them\"",
                  keeper->serve->path, unsent);
}

static int give_up(const struct keeper *keeper, const char *why)
{
    char unsent[MOUNT_UNSENT_TEXT] = "";
    const int result = end_mount(keeper, MOUNT_END_FORCE);
    if (keeper->ready)
        unsent_print(fuse_deputy_unsent(keeper->deputy), unsent);
    if (unsent[0])
        log_error("mount-lost", "path=%s lost=\"%s\" why=\"no daemon has sent them\"",
                  keeper->serve->path, unsent);
    if (keeper->ready)
        tell_cached(keeper);
    log_error("keeper-end", "path=%s why=\"%s\" unmount=%s effect=\"files there cannot be used\"",
              keeper->serve->path, why, result < 0 ? error_name(result) : "done");
    return EX_SOFTWARE;
}

/* The installed program, if the next daemon runs it on trial. Else -1. */
static int trial_begin(const struct keeper *keeper)
{
    struct stat proven, installed;
    if (!keeper->ready || keeper->gone_back || keeper->is_hidden)
        return -1;
    const int fd = open(keeper->program, O_PATH | O_CLOEXEC);
    if (fd < 0)
        return -1;
    if (fstat(keeper->proven_fd, &proven) == 0 && fstat(fd, &installed) == 0 &&
        (proven.st_ino != installed.st_ino || proven.st_dev != installed.st_dev)) {
        const uid_t owner = installed.st_uid;
        if (owner == 0 || owner == geteuid() || owner == proven.st_uid)
            return fd;
        log_warn(
            "keeper-version",
            "program=%s why=\"it is user %u's\" effect=\"the mount stays with its old version\"",
            keeper->program, owner);
    }
    close(fd);
    return -1;
}

/* U2. Why the program has failed, or NULL. It takes life->trial_fd. */
static const char *trial_end(struct keeper *keeper, const struct life *life)
{
    if (life->served && !life->hung && life->ms >= TRIAL_MS) {
        close(keeper->proven_fd);
        keeper->proven_fd = life->trial_fd;
        keeper->trial_crashes = 0;
        return NULL;
    }
    close(life->trial_fd);
    if (life->hung)
        return life->served ? "it has stood still" : "it has not begun to serve in time";
    if (WIFEXITED(life->status)) {
        const int code = WEXITSTATUS(life->status);
        return code == EX_OK || code == EX_TEMPFAIL ? NULL : "it has ended with an error";
    }
    keeper->trial_crashes += WTERMSIG(life->status) != SIGKILL;
    return keeper->trial_crashes >= 2 ? "it has crashed twice" : NULL;
}

static void try_anew(struct keeper *keeper)
{
    keeper->gone_back = false;
    keeper->trial_crashes = 0;
}

/* U7. Of a mount that has had its last tries. */
static bool must_stay(struct keeper *keeper)
{
    char unsent[MOUNT_UNSENT_TEXT];
    unsent_print(fuse_deputy_unsent(keeper->deputy), unsent);
    if (keeper->may_lose || !unsent[0])
        return false;
    if (!keeper->stays)
        log_warn("keeper-unsent",
                 "path=%s unsent=\"%s\" effect=\"the keeper stays until a daemon sends them\" "
                 "fix=\"let it start one that reaches servers; kill -QUIT %d loses them\"",
                 keeper->serve->path, unsent, keeper->pid);
    keeper->stays = true;
    unsent_note_stays(keeper->note_fd);
    return true;
}

/* U8. Call it before each start. */
static void end_if_unanswered(struct keeper *keeper)
{
    if (is_unmounted(keeper) || fuse_deputy_can_act(keeper->deputy))
        return;
    log_error("fuse-uring", "mountpoint=%s why=\"its process has died\" effect=\"the mount ends\"",
              keeper->serve->path);
    let_go(keeper);
    (void)must_stay(keeper); /* nobody has asked for this end */
}

/* U5. A start that began ms ago has failed. Returns an exit code, or -1: start the next one. */
static int fail(struct keeper *keeper, uint64_t ms)
{
    const uint64_t now_ms = process_now_ms();
    const bool is_first = keeper->failures++ == 0;
    if (is_ending(keeper) && keeper->end_ms == UINT64_MAX)
        keeper->end_ms = now_ms - ms + END_MS;
    if (now_ms >= keeper->end_ms && !must_stay(keeper))
        return give_up(keeper, "no daemon goes on");
    pause_ms(keeper,
             is_first || ms >= START_MS ? 0 : MIN(keeper->away_ms + PAUSE_MIN_MS, PAUSE_MAX_MS));
    return -1;
}

static int fail_to_start(struct keeper *keeper, const char *why, uint64_t ms)
{
    if (!keeper->ready)
        return give_up(keeper, why);
    log_warn("keeper-start", "path=%s why=\"%s\" effect=\"it is tried again\"", keeper->serve->path,
             why);
    try_anew(keeper); /* U2: the new program is not to blame */
    return fail(keeper, ms);
}

/* The daemon has ended. Returns an exit code, or -1: start the next one. */
static int judge(struct keeper *keeper, const struct life *life)
{
    const int status = life->status, code = WIFEXITED(status) ? WEXITSTATUS(status) : -1;
    const bool is_short = !life->served || life->ms - life->start_ms < SHORT_LIFE_MS;
    const char *why = life->trial_fd >= 0 ? trial_end(keeper, life) : NULL;
    if (!is_short) {
        keeper->failures = 0;
        keeper->away_ms = 0;
    }
    if (why) {
        log_warn("keeper-version",
                 "program=%s why=\"%s\" effect=\"the mount stays with its old version\"",
                 keeper->program, why);
        keeper->gone_back = true;
        return -1;
    }
    if (life->hung && code != EX_OK)
        return fail_to_start(keeper, "the daemon has not begun to serve in time", life->ms);
    if (code > 0 && code != EX_TEMPFAIL && keeper->ready && !life->served)
        return fail_to_start(keeper, "the daemon has ended with an error", life->ms);
    if (code >= 0 && code != EX_TEMPFAIL)
        return code;
    if (!keeper->ready)
        return give_up(keeper, "the daemon died before the mount was ready");
    if (code == EX_TEMPFAIL && keeper->may_lose)
        return give_up(keeper, "SIGQUIT");
    if (code == EX_TEMPFAIL && (keeper->stays || (is_ending(keeper) && must_stay(keeper))))
        let_go(keeper);
    if (code == EX_TEMPFAIL) {
        try_anew(keeper); /* perhaps there is another program by now */
        keeper->fds.crashed = false;
        return -1;
    }
    keeper->fds.crashed = WTERMSIG(status) != SIGKILL;
    log_warn("keeper-restart", "path=%s signal=%d life_ms=%llu effect=\"the next daemon goes on\"",
             keeper->serve->path, WTERMSIG(status), (unsigned long long)life->ms);
    return is_short ? fail(keeper, life->ms) : -1;
}

/* U4. The variable is a list of paths, with colons between them. */
static void drop_hidden(const char *name, const char *place)
{
    const char *value = getenv(name), *kept = NULL;
    bool drops = false;
    for (const char *at = value; at; at = *at ? at + 1 : NULL) {
        const char *path = report_text("%.*s", (int)strcspn(at, ":"), at);
        at += strlen(path);
        if (path[0] == '/' && mount_would_hide(place, path))
            drops = true;
        else
            kept = kept ? report_text("%s:%s", kept, path) : path;
    }
    if (drops && kept && *kept)
        setenv(name, kept, 1);
    else if (drops)
        unsetenv(name);
}

/* Call it before the mount is made. These are what the loader, libc and our libraries look for. */
static void avoid_the_mount(struct keeper *keeper)
{
    static const char *const names[] = {"LD_LIBRARY_PATH",
                                        "LD_PRELOAD",
                                        "LD_AUDIT",
                                        "PATH",
                                        "TZ",
                                        "TZDIR",
                                        "LOCPATH",
                                        "GCONV_PATH",
                                        "OPENSSL_CONF",
                                        "OPENSSL_MODULES",
                                        "OPENSSL_ENGINES",
                                        "SSL_CERT_FILE",
                                        "SSL_CERT_DIR",
                                        "FI_PROVIDER_PATH"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++)
        drop_hidden(names[i], keeper->serve->path);
    keeper->is_hidden = mount_would_hide(keeper->serve->path, keeper->program);
}

static int keeper_open(struct keeper *keeper)
{
    int sockets[2], ends[2];
    char dir[1024];
    int result = process_program_dir(dir, sizeof dir);
    if (result < 0)
        return result;
    keeper->program = report_text("%s/claudefs", dir);
    avoid_the_mount(keeper);
    keeper->fds.memory = memfd_create("claudefs-mount", MFD_CLOEXEC);
    keeper->servers_fd = memfd_create("claudefs-servers", MFD_CLOEXEC);
    keeper->proven_fd = open("/proc/self/exe", O_PATH | O_CLOEXEC);
    if (keeper->proven_fd < 0 || keeper->fds.memory < 0 || keeper->servers_fd < 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) < 0 ||
        pipe2(ends, O_CLOEXEC) < 0)
        return -errno;
    keeper->note_fd = unsent_note_open(keeper->serve->path, keeper->fds.memory);
    if (keeper->note_fd < 0)
        return keeper->note_fd;
    close(ends[0]);
    keeper->ended_fd = ends[1]; /* fuse_device_has_ended says so of it */
    keeper->socket = sockets[0];
    keeper->fds.keeper = sockets[1];
    (void)signal(SIGPIPE, SIG_IGN); /* a log that takes no more must not end the mount */
    (void)signal(SIGXFSZ, SIG_IGN);
    sigemptyset(&keeper->signals);
    sigaddset(&keeper->signals, SIGCHLD);
    sigaddset(&keeper->signals, SIGTERM);
    sigaddset(&keeper->signals, SIGINT);
    sigaddset(&keeper->signals, SIGQUIT);
    if (signal(SIGHUP, SIG_DFL) != SIG_IGN) /* systemd ends a login by SIGTERM and this */
        sigaddset(&keeper->signals, SIGHUP);
    else
        (void)signal(SIGHUP, SIG_IGN); /* nohup */
    sigaddset(&keeper->signals, SIGUSR2);
    sigaddset(&keeper->signals, MOUNT_PING_SIGNAL);
    keeper->deputy = fuse_deputy_new(&keeper->fds);
    keeper->signals_fd = signalfd(-1, &keeper->signals, SFD_CLOEXEC);
    if (keeper->signals_fd < 0)
        return -errno;
    return sigprocmask(SIG_BLOCK, &keeper->signals, NULL) < 0 ? -errno : 0; /* U3 */
}

static const char *no_process_text(int error)
{
    return error == -EAGAIN ? "no further process is allowed" : error_text(error);
}

int keeper_run(const struct mount_serve *serve, uint64_t patience_ms)
{
    struct mount_serve own = *serve;
    struct keeper keeper = {
        .pid = getpid(), .serve = &own, .end_ms = UINT64_MAX, .patience_ms = patience_ms};
    program_log_start_mount(LOG_WARN);
    const int result = keeper_open(&keeper);
    int exit_code = result < 0 ? give_up(&keeper, error_text(result)) : -1;
    while (exit_code < 0) {
        end_if_unanswered(&keeper);
        struct life life = {.trial_fd = trial_begin(&keeper)};
        fflush(NULL);
        const int pid = fork(), error = -errno;
        if (pid == 0)
            become_daemon(&keeper, life.trial_fd >= 0 ? life.trial_fd : keeper.proven_fd);
        if (own.ready_fd >= 0)
            close(own.ready_fd); /* who waits there must see the daemon's end */
        own.ready_fd = -1;
        if (pid > 0)
            watch(&keeper, pid, &life);
        else if (life.trial_fd >= 0)
            close(life.trial_fd);
        exit_code =
            pid > 0 ? judge(&keeper, &life) : fail_to_start(&keeper, no_process_text(error), 0);
    }
    if (keeper.ready && keeper.is_to_end && geteuid() != 0) /* he needs a process to unmount */
        (void)end_mount(&keeper, MOUNT_END_LAST); /* the log has told of the earlier tries */
    return exit_code;
}
