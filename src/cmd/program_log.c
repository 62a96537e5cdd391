/* SPDX-License-Identifier: MIT */
#include "cmd/program_log.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/log.h"

enum { ROOM_WAIT_MS = 100 };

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
    static const int priorities[] = {
        [LOG_ERROR] = 3, [LOG_WARN] = 4, [LOG_INFO] = 6, [LOG_DEBUG] = 7};
    if (has_room())
        fprintf(stderr, "<%d>%s\n", priorities[level], line);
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
