/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_TWIN_TWIN_H
#define CFS_TEST_TWIN_TWIN_H

/* What the parts of the tester share; twin.c has the theory. */

#include <stdatomic.h>
#include <sys/types.h>

#include "base/defs.h"
#include "base/random.h"

enum {
    WORKERS_MAX = 16,
    MOUNTS_MAX = 8,
    PATH_BYTES = 256,
    KINDS_MAX = 64,
};

/* What --with and --without switch. */
#define FEATURES(X)                                                                                \
    X(SEQUENTIAL, "sequential", "one operation at a time")                                         \
    X(CONCURRENT, "concurrent", "operations at the same time")                                     \
    X(DATA, "data", "read, write, truncate")                                                       \
    X(APPEND, "append", "O_APPEND")                                                                \
    X(DIRECT, "direct", "O_DIRECT")                                                                \
    X(HOLES, "holes", "fallocate")                                                                 \
    X(COPIES, "copies", "copy_file_range")                                                         \
    X(MAPS, "maps", "shared mappings; each store is followed by msync")                            \
    X(BARE, "bare", "stores that no msync follows")                                                \
    X(BLIND, "blind", "mapped bytes of a file, before anybody asks for its new size")              \
    X(NAMES, "names", "create, remove, rename, directories")                                       \
    X(LINKS, "links", "hard and symbolic links")                                                   \
    X(LISTS, "lists", "readdir")                                                                   \
    X(STATS, "stats", "size, mode, link count, inode number")                                      \
    X(TIMES, "times", "mtime")                                                                     \
    X(XATTRS, "xattrs", "extended attributes")                                                     \
    X(OWNERS, "owners", "chown, ACLs, and what another user may do; needs root")                   \
    X(POSITION, "position", "where a descriptor stands after an append")                           \
    X(RESERVE, "reserve", "fallocate with FALLOC_FL_KEEP_SIZE alone")                              \
    X(GONE, "gone", "directories that are removed while they are open")                            \
    X(PATHS, "paths", "O_PATH, and opening again through /proc, also after a removal")             \
    X(LOCKS, "locks", "flock and fcntl locks")                                                     \
    X(TOP, "top", "work in DIRECTORY itself, which must be empty: for a mount's root")

enum feature {
#define X(name, text, help) FEATURE_##name,
    FEATURES(X)
#undef X
        FEATURES_COUNT
};

/* Faults of a mount that the tester plays itself, to show that it finds them. */
enum plant { PLANT_NONE, PLANT_STALE, PLANT_APPEND, PLANT_CREATE, PLANT_LIST, PLANTS_COUNT };

/* In memory that all processes share. */
struct shared {
    _Atomic uint64_t differences;
    _Atomic uint64_t moment; /* grows with each beginning and end of a concurrent operation */
    _Atomic uint64_t sequential[KINDS_MAX]; /* operations done, by kind */
    _Atomic uint64_t concurrent[KINDS_MAX];
};

struct twin {
    const char *mounts[MOUNTS_MAX]; /* paths to one directory */
    uint32_t mounts_count;
    const char *model; /* a directory in a tmpfs */
    uint32_t workers;
    uint32_t features; /* bits: 1 << enum feature */
    enum plant plant;
    uint64_t seed;
    uint64_t ops;         /* sequential ones, done */
    uint64_t ops_max;     /* 0: no limit */
    uint64_t deadline_ns; /* 0: none */
    pid_t pid;            /* of the coordinator */
    uint32_t directories; /* made so far: each round has its own */
    struct shared *shared;
};

static inline bool has(const struct twin *twin, enum feature feature)
{
    return twin->features >> feature & 1;
}

/* CLOCK_MONOTONIC */
uint64_t now_ns(void);
/* Time or operations are used up, or the user wants an end. */
bool over(const struct twin *twin);
/* The mount that a worker uses: the first ones use the first mount, and so on. */
uint32_t mount_of(const struct twin *twin, uint32_t worker);
/* Wait until fd can be read or nobody writes to it any more. False: not within so many ms. */
bool ready(int fd, int timeout_ms);
/* Count a difference and print a line about it. */
void difference(const struct twin *twin, const char *format, ...) printf_like(2, 3);
/* Zeroed memory that processes forked later share. Never freed before munmap(2). */
void *share(size_t bytes);
/* A new directory for a round, on the mounts and in the model. Ends the program if that fails. */
void directory_make(struct twin *twin);
/* Path of the round's directory through a mount, or (mount == mounts_count) in the model. */
void directory_path(const struct twin *twin, uint32_t mount, char path[static PATH_BYTES]);
void directory_remove(struct twin *twin);

/* One operation after the other, each compared with the model at once (sequence.c). */
void sequence_round(struct twin *twin, uint64_t seed);
/* Workers at the same time; what they saw is judged afterwards (concurrent.c). */
void concurrent_round(struct twin *twin, uint64_t seed);
/* Print the operations done, by kind. Returns their sum. */
uint64_t sequence_counts(const struct twin *twin);
uint64_t concurrent_counts(const struct twin *twin);

#endif
