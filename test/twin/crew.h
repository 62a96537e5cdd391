/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_TWIN_CREW_H
#define CFS_TEST_TWIN_CREW_H

/* Processes that work on one file for a moment, all at once, through two mounts. Their roles,
 * mounts, flags and pauses are drawn at random. Races decide, so no seed repeats a run. */

#include <limits.h>
#include <stdatomic.h>

#include "base/defs.h"
#include "base/random.h"

enum { CREW_MOUNTS = 2, CREW_MIN = 3, CREW_MAX = 7 };

/* In memory that the crew shares. */
struct crew {
    atomic_ullong calls;
    atomic_bool failed;
    uint32_t count;
    uint64_t end_us;
    char paths[CREW_MOUNTS][PATH_MAX];
};

struct worker {
    struct crew *crew;
    void *file; /* shared, too: what the test knows of the file */
    struct random random;
    const struct role *role;
    uint32_t number;
    uint32_t mount;
    int flags;
    uint32_t calls_per_open; /* on average */
    uint32_t pause_us;       /* at most */
    int fd;
};

struct role {
    const char *name;
    void (*call)(struct worker *worker);
    int other_flags; /* than O_RDWR */
};

struct crew_test {
    const char *name;
    size_t file_bytes;
    /* The file is new and open, and worker->file is all zero. */
    void (*begin)(struct worker *maker);
    /* Sets the role, and flags of open beside the mode. */
    void (*draw)(struct worker *worker);
    /* The crew has ended. The file is open for reading. */
    void (*judge)(struct worker *judge);
};
/* usage: NAME SECONDS DIRECTORY DIRECTORY. A local directory, named twice, passes. */
int crew_main(int argc, char **argv, const struct crew_test *test);

uint64_t crew_now_us(void);
uint32_t crew_below(struct worker *worker, uint64_t bound);
void crew_fail(const struct worker *worker, const char *what, int64_t number);
/* Returns the result of a system call. If that has failed, so does the process. */
int64_t crew_must(const struct worker *worker, int64_t result);
/* Copies from or to a mapping. False: SIGBUS. */
bool crew_copy(void *to, const void *from, size_t bytes);

#endif
