/* SPDX-License-Identifier: MIT */
/* The program that hears of conflicts.
 *
 * Problem. A reactor must not wait, and even the start of a program can hang: its file may lie on a
 * mount of this very cluster. A line that was cut for a week brings thousands of conflicts at once.
 * Any user chooses the paths in reports.
 *
 * Picture.   reactors --calls, in a socket pair--> one thread --spawn, wait--> the program
 *
 * Invariants.
 * H1. A reactor only sends. The socket's buffer is the queue. A call that finds it full is dropped:
 *     the report is a file, and loses nothing by that.
 * H2. One program runs at a time, in the order of the calls. At the limit, its process group is
 *     killed. The thread waits for each program, so none stays a zombie.
 * H3. The program gets no arguments, and no shell sees a path. It inherits no descriptor but the
 *     log, no signal mask, and no variable of the server.
 * H4. The thread begins with the first call.
 *
 * Limits. Calls that wait when the server ends are lost. A program that runs then is left alone. */
#include "cmd/hook.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "cmd/program_log.h"
#include "env/linux.h"
#include "format/map_site.h"

enum { VOLUME_ROOM = 4096, VARIABLE_ROOM = VOLUME_ROOM + SITE_PATH_MAX + 32 };

struct hook {
    int send_fd;
    int take_fd;
    int limit_ms;
    /* Any thread sets these. Neither guards other memory. */
    atomic_bool started;
    atomic_bool dropping; /* the last call was dropped, and the log says so */
};

/* The message ends with the zero byte of volume. */
struct call {
    struct site_report report;
    char program[MAP_SITE_HOOK_BYTES];
    char volume[VOLUME_ROOM];
};

/* ---- on the hook's thread -------------------------------------------------------------------- */

/* A pipe that has the report, or -errno. */
static int open_report(const struct site_report *report)
{
    char text[SITE_REPORT_MAX];
    int ends[2];
    static_assert(SITE_REPORT_MAX <= 4096, "an empty pipe takes it at once");
    if (pipe2(ends, O_CLOEXEC) < 0)
        return -errno;
    int result = write(ends[1], text, site_report_print(report, text)) < 0 ? -errno : ends[0];
    close(ends[1]);
    if (result < 0)
        close(ends[0]);
    return result;
}

/* Its pid, or -errno. H3 */
static int spawn(char *program, char **variables, int input_fd)
{
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    pid_t pid = 0;
    sigemptyset(&none);
    sigfillset(&all);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setsigdefault(&attributes, &all);
    posix_spawnattr_setflags(&attributes,
                             POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
    posix_spawn_file_actions_init(&files);
    int error = posix_spawn_file_actions_adddup2(&files, input_fd, STDIN_FILENO);
    if (error == 0)
        error = posix_spawn_file_actions_adddup2(&files, STDERR_FILENO, STDOUT_FILENO);
    if (error == 0)
        error = posix_spawn_file_actions_addclosefrom_np(&files, STDERR_FILENO + 1);
    if (error == 0)
        error =
            posix_spawn(&pid, program, &files, &attributes, (char *[]){program, NULL}, variables);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    return error ? -error : pid;
}

static int start(struct call *call, const char *id)
{
    char search[] = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    char own[4][VARIABLE_ROOM];
    const char *volume = call->volume, *path = call->report.path;
    snprintf(own[0], sizeof own[0], "CLAUDEFS_CONFLICT=%s", id);
    snprintf(own[1], sizeof own[1], "CLAUDEFS_KIND=%s", site_conflict_row(call->report.kind)->word);
    snprintf(own[2], sizeof own[2], "CLAUDEFS_VOLUME=%s", volume);
    snprintf(own[3], sizeof own[3], "CLAUDEFS_PATH=%s%s", strcmp(volume, "/") == 0 ? "" : volume,
             path);
    int input_fd = open_report(&call->report);
    if (input_fd < 0)
        return input_fd;
    int pid =
        spawn(call->program, (char *[]){search, own[0], own[1], own[2], own[3], NULL}, input_fd);
    close(input_fd);
    return pid;
}

/* H2. NULL, or why the program has failed. */
static const char *await(const struct hook *hook, int pid)
{
    struct pollfd end = {.fd = (int)syscall(SYS_pidfd_open, pid, 0), .events = POLLIN};
    const char *why = end.fd < 0 ? strerror(errno) : NULL;
    int status = 0, ready = 0;
    while (!why && (ready = poll(&end, 1, hook->limit_ms)) < 0 && errno == EINTR)
        continue;
    if (ready <= 0) {
        why = why ? why : "it ran for too long, and was killed";
        kill(-pid, SIGKILL);
    }
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        continue;
    if (end.fd >= 0)
        close(end.fd);
    if (why || status == 0)
        return why;
    return WIFEXITED(status) ? "its exit code was not 0" : "a signal has ended it";
}

static void log_failure(const char *id, const char *why)
{
    log_warn("conflict-hook",
             "conflict=%s why=\"%s\" effect=\"nobody may have heard of this conflict\" "
             "fix=\"claudefs conflict ls shows all; claudefs site status names the program\"",
             id, why);
}

static void hook_main(void *arg)
{
    const struct hook *hook = arg;
    struct call call;
    program_log_start();
    for (;;) {
        char id[SITE_ID_BYTES];
        if (recv(hook->take_fd, &call, sizeof call, 0) < 0) {
            assert(errno == EINTR);
            continue;
        }
        site_report_id(&call.report, id);
        int pid = start(&call, id);
        const char *why = pid < 0 ? strerror(-pid) : await(hook, pid);
        if (why)
            log_failure(id, why);
    }
}

/* ---- on any thread --------------------------------------------------------------------------- */

int hook_new(int limit_ms, struct hook **ret_hook)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0)
        return -errno;
    struct hook *hook = mem_zalloc(sizeof *hook);
    hook->send_fd = ends[0];
    hook->take_fd = ends[1];
    hook->limit_ms = limit_ms;
    *ret_hook = hook;
    return 0;
}

void hook_call(struct hook *hook, const char *program, const char *volume,
               const struct site_report *report)
{
    struct call call = {.report = *report};
    struct linux_thread *thread;
    char id[SITE_ID_BYTES];
    site_report_id(report, id);
    int result = atomic_exchange(&hook->started, true) /* H4 */
                     ? 0
                     : linux_thread_start("conflict hook", hook_main, hook, &thread);
    if (result < 0) {
        hook->started = false;
        log_failure(id, strerror(-result));
        return;
    }
    snprintf(call.program, sizeof call.program, "%s", program);
    snprintf(call.volume, sizeof call.volume, "%s", volume);
    const size_t bytes = offsetof(struct call, volume) + strlen(call.volume) + 1;
    const bool dropped =
        send(hook->send_fd, &call, bytes, MSG_DONTWAIT | MSG_NOSIGNAL) < 0; /* H1 */
    if (!atomic_exchange(&hook->dropping, dropped) && dropped)
        log_failure(id, "too many calls wait for the program; further ones are dropped, too");
}
