/* SPDX-License-Identifier: MIT */
#include "cmd/program_log.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum { ROOM_WAIT_MS = 100, SYSLOG_DAEMON = 3 << 3, SYSLOG_BYTES = 2048 };

/* Of syslog(3). */
static const int priorities[] = {[LOG_ERROR] = 3, [LOG_WARN] = 4, [LOG_INFO] = 6, [LOG_DEBUG] = 7};

/* A reader of the log who stands still must not hold up a server, a mount or its keeper. */
static bool has_room(void)
{
    static thread_local uint64_t dropped;
    struct pollfd log = {.fd = STDERR_FILENO, .events = POLLOUT};
    if (poll(&log, 1, dropped ? 0 : ROOM_WAIT_MS) == 0) {
        dropped++;
        return false;
    }
    const uint64_t lines = dropped;
    dropped = 0;
    if (lines == 0)
        return true;
    log_warn("log-dropped", "lines=%llu why=\"the log took no more\"", (unsigned long long)lines);
    return has_room();
}

static void log_line(void *context, enum log_level level, const char *line)
{
    struct timespec now;
    struct tm utc;
    char text[32];
    (void)context;
    (void)level;
    if (!has_room())
        return;
    clock_gettime(CLOCK_REALTIME, &now);
    gmtime_r(&now.tv_sec, &utc);
    strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &utc);
    fprintf(stderr, "%s.%03ldZ %s\n", text, now.tv_nsec / 1000000, line);
}

/* The journal has its own times, and reads a priority of syslog(3) in front. */
static void journal_line(void *context, enum log_level level, const char *line)
{
    if (has_room())
        fprintf(stderr, "<%d>%s\n", priorities[level], line);
}

/* syslog(3) would wait for a reader who stands still. */
static void system_line(void *context, enum log_level level, const char *line)
{
    static const struct sockaddr_un address = {AF_UNIX, "/dev/log"};
    char text[SYSLOG_BYTES];
    snprintf(text, sizeof text, "<%d>claudefs[%d]: %s", SYSLOG_DAEMON + priorities[level], getpid(),
             line);
    const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return;
    (void)sendto(fd, text, strlen(text), 0, (const struct sockaddr *)&address,
                 sizeof address); /* the machine may have no such log */
    close(fd);
}

/* Children inherit JOURNAL_STREAM, also those whose standard error is a file. */
static bool logs_to_journal(void)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat status;
    char own[48];
    if (!stream || fstat(STDERR_FILENO, &status) < 0)
        return false;
    snprintf(own, sizeof own, "%llu:%llu", (unsigned long long)status.st_dev,
             (unsigned long long)status.st_ino);
    return strcmp(stream, own) == 0;
}

void program_log_start(void)
{
    const char *level = getenv("CFS_LOG");
    log_set_sink(logs_to_journal() ? journal_line : log_line, NULL);
    log_set_level(level && strcmp(level, "debug") == 0 ? LOG_DEBUG : LOG_INFO);
}

void program_log_start_mount(enum log_level level)
{
    struct stat log;
    program_log_start();
    if (fstat(STDERR_FILENO, &log) < 0 || !S_ISCHR(log.st_mode) || log.st_rdev != makedev(1, 3))
        return;
    log_set_sink(system_line, NULL);
    log_set_level(level);
}
