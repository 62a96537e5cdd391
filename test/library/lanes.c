/* SPDX-License-Identifier: MIT */
/* Threads read by lanes (src/lib/lanes.c), while the file changes and the program forks. */
#include "check.h"

#include <glob.h>
#include <stdatomic.h>

enum { READERS = 3, BYTES = 1 << 16, TAIL = 100 };

static uint8_t wrote[BYTES];
static atomic_bool stop;
static int fd;

static void *keep_reading(void *arg)
{
    uint8_t got[5000];
    for (size_t at = 0; !stop; at = (at + 4099) % (BYTES - sizeof got)) {
        IS(cfs_pread(fs, fd, got, sizeof got, (int64_t)at), sizeof got);
        IS(memcmp(got, wrote + at, sizeof got), 0);
    }
    return NULL;
}

/* How often the threads of lanes have gone to sleep, or have left their core while they polled. */
static long lane_sleeps(void)
{
    glob_t found;
    long sum = 0;
    IS(glob("/proc/self/task/*/status", 0, NULL, &found), 0);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        char text[8192] = "";
        const int file = open(found.gl_pathv[i], O_RDONLY);
        const bool is_lane = read(file, text, sizeof text - 1) > 0 && strstr(text, "\tclaudefs/");
        for (const char *at = text; is_lane && (at = strstr(at, "_ctxt_switches:")) != NULL; at++)
            sum += strtol(strchr(at, ':') + 1, NULL, 10);
        close(file);
    }
    globfree(&found);
    return sum;
}

static void await_lane_reads(void)
{
    const long wanted = lane_sleeps() + 100;
    for (int i = 0; i < 60000 && lane_sleeps() < wanted; i++)
        usleep(1000);
    TRUE(lane_sleeps() >= wanted);
}

void case_lanes(void)
{
    pthread_t threads[READERS];
    uint8_t got[2 * TAIL];
    fill(wrote, BYTES, 1);
    const int mounted = OK(open("file", O_WRONLY | O_CREAT, 0644));
    IS(write(mounted, wrote, BYTES), BYTES);
    fd = OK(cfs_open(fs, "file", O_RDONLY, 0));
    for (int i = 0; i < READERS; i++)
        IS(pthread_create(&threads[i], NULL, keep_reading, NULL), 0);
    for (int turn = 0; turn < 2; turn++) { /* a mount makes it longer, and then this connection */
        const int end = BYTES + turn * TAIL;
        await_lane_reads();
        const int own = turn ? OK(cfs_open(fs, "file", O_WRONLY, 0)) : 0;
        IS(turn ? cfs_pwrite(fs, own, wrote, TAIL, end) : pwrite(mounted, wrote, TAIL, end), TAIL);
        IS(cfs_pread(fs, fd, got, sizeof got, end), TAIL);
        IS(memcmp(got, wrote, TAIL), 0);
        OK(turn ? cfs_close(fs, own) : close(mounted));
    }
    await_lane_reads();
    const pid_t pid = OK(fork());
    if (pid == 0)
        _exit(cfs_pread(fs, fd, got, 1, 0) != -EBADF || cfs_disconnect(fs) != 0);
    reap_child(pid);
    stop = true;
    for (int i = 0; i < READERS; i++)
        IS(pthread_join(threads[i], NULL), 0);
    OK(cfs_close(fs, fd));
    IS(cfs_pread(fs, fd, got, 1, 0), -EBADF);
    bool rests = false;
    for (int i = 0; i < 20 && !rests; i++) { /* each may still poll, or get its fabric */
        const long sleeps = lane_sleeps();
        usleep(300000); /* the time that is measured */
        rests = lane_sleeps() - sleeps <= 4;
    }
    TRUE(rests);
}
