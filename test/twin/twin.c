/* SPDX-License-Identifier: MIT */
/* Do several mounts of one file system behave as one local file system?
 *
 * Problem. Mounts keep what they know: names, attributes, pages. What one of them has changed, all
 * others must see at once. Nobody can write down all the cases where that may go wrong.
 *
 * Way. Processes do random operations on one directory, each through a mount of its own choice.
 *
 *   sequential (sequence.c)                         concurrent (concurrent.c)
 *   one operation at a time, by any worker,         all workers at once; each operation with its
 *   on its mount and then in a *model*: a           beginning, end and answer. Afterwards a search
 *   directory in a tmpfs of this machine.           (test/sim/linear.c) looks for an order that
 *   The two answers must be equal.                  explains all answers.
 *
 *  T1. An answer is compared at once and without tolerance: nobody waits for a change to arrive.
 *  T2. The same seed and options give the same sequential operations.
 *
 * Not compared, since POSIX or Linux leaves it open:
 *  - atime, ctime; the order of readdir; blocks; the size of directories; the order of xattr names
 *  - an mtime of now, closer than 10 s. But programs set old times, so whether it moved is seen.
 *  - mtime of a file that was ever stored to through a mapping
 *  - bytes of a mapping behind the end of the file
 *  - errno EACCES or EAGAIN of a lock in the way, and who holds it
 *  - a flock whose kind changes while it is held; locks on directories
 *  - a read that overlaps a write: each 8 bytes are old or new
 * Errors are compared exactly: all file systems of Linux agree on them, since the kernel decides.
 *
 * Limits. All mounts are on this machine. All changes are made by one user. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <getopt.h>
#include <linux/magic.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "calls.h"

enum { EXIT_DIFFERS = 1, EXIT_USAGE = 64, EXIT_INPUT = 66, SHOWN = 20 };

static const struct {
    const char *name, *help;
} features[] = {
#define X(symbol, name, help) {name, help},
    FEATURES(X)
#undef X
};

static const char *const plants[PLANTS_COUNT] = {
    [PLANT_NONE] = "none",     [PLANT_STALE] = "stale", [PLANT_APPEND] = "append",
    [PLANT_CREATE] = "create", [PLANT_LIST] = "list",
};

/* ---- shared helpers ---- */

static volatile sig_atomic_t stopped;

static void on_stop(int signo)
{
    stopped = signo;
}

uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

bool over(const struct twin *twin)
{
    return stopped || (twin->ops_max && twin->ops >= twin->ops_max) ||
           (twin->deadline_ns && now_ns() >= twin->deadline_ns);
}

uint32_t mount_of(const struct twin *twin, uint32_t worker)
{
    return worker * twin->mounts_count / twin->workers;
}

bool ready(int fd, int timeout_ms)
{
    struct pollfd waits = {.fd = fd, .events = POLLIN};
    int result;
    do
        result = poll(&waits, 1, timeout_ms);
    while (result < 0 && errno == EINTR);
    return result == 1;
}

void difference(const struct twin *twin, const char *format, ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (twin->shared->differences++ < SHOWN)
        printf("difference: %s\n", text);
    fflush(stdout);
}

void *share(size_t bytes)
{
    void *at = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (at == MAP_FAILED) {
        perror("twin: mmap");
        exit(71);
    }
    return at;
}

/* ---- directories ---- */

void directory_path(const struct twin *twin, uint32_t mount, char path[static PATH_BYTES])
{
    const char *top = mount < twin->mounts_count ? twin->mounts[mount] : twin->model;
    if (mount < twin->mounts_count && has(twin, FEATURE_TOP))
        snprintf(path, PATH_BYTES, "%s/.", top); /* nobody can remove it by this name */
    else
        snprintf(path, PATH_BYTES, "%s/twin-%d-%u", top, (int)twin->pid, twin->directories);
}

static bool is_empty(const char *path)
{
    DIR *dir = opendir(path);
    if (!dir)
        return false;
    uint32_t entries = 0;
    while (readdir(dir))
        entries++;
    closedir(dir);
    return entries == 2;
}

/* Make an empty directory look like a new one. As mkdir(2). */
static int renew(const char *path, mode_t mode)
{
    char names[1024];
    ssize_t bytes = listxattr(path, names, sizeof names);
    for (ssize_t at = 0; at < bytes; at += (ssize_t)strlen(names + at) + 1)
        (void)removexattr(path, names + at);
    return chmod(path, mode) < 0 ? -1 : utimensat(AT_FDCWD, path, NULL, 0);
}

void directory_make(struct twin *twin)
{
    char path[PATH_BYTES];
    twin->directories++;
    for (uint32_t mount = 0; mount <= twin->mounts_count; mount += twin->mounts_count) {
        directory_path(twin, mount, path);
        if ((mount == 0 && has(twin, FEATURE_TOP) ? renew : mkdir)(path, 0755) < 0) {
            fprintf(stderr, "twin: cannot begin in %s: %s\n", path, strerror(errno));
            exit(EXIT_INPUT);
        }
    }
}

static int remove_one(const char *path, const struct stat *stat, int type, struct FTW *ftw)
{
    return remove(path);
}

void directory_remove(struct twin *twin)
{
    char path[PATH_BYTES];
    for (uint32_t mount = 0; mount <= twin->mounts_count; mount++) {
        directory_path(twin, mount, path);
        (void)nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS);
    }
    directory_path(twin, 0, path);
    if (has(twin, FEATURE_TOP) ? !is_empty(path) : access(path, F_OK) == 0)
        difference(twin, "%s cannot be removed", path);
}

/* Do all paths lead to one directory? Can this machine do what is asked? */
static void look_around(struct twin *twin)
{
    char path[PATH_BYTES], file[PATH_BYTES + 8];
    struct stat first, other;
    struct statfs model;
    if (statfs(twin->model, &model) < 0 || model.f_type != TMPFS_MAGIC) {
        fprintf(stderr, "twin: %s is not in a tmpfs, as the model must be (--model)\n",
                twin->model);
        exit(EXIT_INPUT);
    }
    for (uint32_t mount = 0; has(twin, FEATURE_TOP) && mount < twin->mounts_count; mount++) {
        if (!is_empty(twin->mounts[mount])) {
            fprintf(stderr, "twin: %s is no empty directory, and 'top' would remove all in it\n",
                    twin->mounts[mount]);
            exit(EXIT_INPUT);
        }
    }
    directory_make(twin);
    directory_path(twin, 0, path);
    (void)stat(path, &first);
    for (uint32_t mount = 1; mount < twin->mounts_count; mount++) {
        directory_path(twin, mount, path);
        if (stat(path, &other) < 0 || other.st_ino != first.st_ino) {
            fprintf(stderr, "twin: %s and %s are different directories\n", twin->mounts[0],
                    twin->mounts[mount]);
            directory_remove(twin);
            exit(EXIT_INPUT);
        }
    }
    snprintf(file, sizeof file, "%s/file", path);
    int fd = open(file, O_RDWR | O_CREAT | O_DIRECT, 0600);
    if (fd < 0 && errno == EINVAL && has(twin, FEATURE_DIRECT)) {
        printf("without direct: this file system has no O_DIRECT\n");
        twin->features &= ~(1u << FEATURE_DIRECT);
    }
    close(fd);
    directory_path(twin, twin->mounts_count, path);
    if (geteuid() != 0)
        twin->features &= ~(1u << FEATURE_OWNERS);
    if (has(twin, FEATURE_XATTRS) && setxattr(path, "user.a", "", 0, 0) < 0) {
        printf("without xattrs: the model has none (a tmpfs has them since Linux 6.6)\n");
        twin->features &= ~(1u << FEATURE_XATTRS);
    }
    directory_remove(twin);
}

/* ---- arguments ---- */

static void usage(void)
{
    printf(
        "usage: ./dev twin [OPTIONS] [DIRECTORY...]\n"
        "\n"
        "Do random operations through several mounts of one file system and compare each answer\n"
        "with a local file system. DIRECTORY: one directory, by each mount. Ends with\n"
        "\"N operations, N differences\".\n"
        "\n"
        "  --minutes M    for so long (1, if there is no --ops)\n"
        "  --ops N        N operations one after the other, then stop\n"
        "  --seed S       the same operations again\n"
        "  --workers N    processes (4)\n"
        "  --with LIST    more of the features below, or all\n"
        "  --without LIST\n"
        "  --model DIR    a directory in a tmpfs (/dev/shm)\n"
        "  --plant FAULT  play a fault of a mount: stale, append, create, list; it must be found\n"
        "\n"
        "features (not on unless asked for: bare, blind, paths, locks, top):\n");
    for (uint32_t i = 0; i < FEATURES_COUNT; i++)
        printf("  %-14s %s\n", features[i].name, features[i].help);
}

[[noreturn]] static void refuse(const char *what, const char *value)
{
    fprintf(stderr, "twin: %s '%s' (--help explains)\n", what, value);
    exit(EXIT_USAGE);
}

static uint32_t features_of(char *list)
{
    uint32_t bits = 0;
    for (char *name = strtok(list, ","); name; name = strtok(NULL, ",")) {
        uint32_t i = 0;
        while (i < FEATURES_COUNT && strcmp(name, features[i].name) != 0)
            i++;
        if (i == FEATURES_COUNT && strcmp(name, "all") != 0)
            refuse("no feature is called", name);
        bits |= i == FEATURES_COUNT ? (1u << FEATURES_COUNT) - 1 : 1u << i;
    }
    return bits;
}

static enum plant plant_of(const char *name)
{
    for (uint32_t i = 0; i < PLANTS_COUNT; i++)
        if (strcmp(name, plants[i]) == 0)
            return i;
    refuse("no fault is called", name);
}

static double number_of(const char *text, double most)
{
    char *end;
    double value = strtod(text, &end);
    if (*end || end == text || value < 0 || value > most)
        refuse("not a possible number:", text);
    return value;
}

static void parse(struct twin *twin, int argc, char **argv)
{
    static const struct option options[] = {
        {"minutes", 1, NULL, 'm'}, {"ops", 1, NULL, 'o'},   {"seed", 1, NULL, 's'},
        {"workers", 1, NULL, 'w'}, {"with", 1, NULL, '+'},  {"without", 1, NULL, '-'},
        {"model", 1, NULL, 'd'},   {"plant", 1, NULL, 'p'}, {"help", 0, NULL, 'h'},
        {NULL, 0, NULL, 0},
    };
    double minutes = 0;
    for (int option; (option = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        switch (option) {
        case 'm':
            minutes = number_of(optarg, 1e6);
            break;
        case 'o':
            twin->ops_max = (uint64_t)number_of(optarg, 1e15);
            break;
        case 's':
            twin->seed = strtoull(optarg, NULL, 10);
            break;
        case 'w':
            twin->workers = (uint32_t)number_of(optarg, WORKERS_MAX);
            break;
        case '+':
            twin->features |= features_of(optarg);
            break;
        case '-':
            twin->features &= ~features_of(optarg);
            break;
        case 'd':
            twin->model = optarg;
            break;
        case 'p':
            twin->plant = plant_of(optarg);
            break;
        case 'h':
            usage();
            exit(0);
        default:
            exit(EXIT_USAGE);
        }
    }
    for (; optind < argc && twin->mounts_count < MOUNTS_MAX; optind++)
        twin->mounts[twin->mounts_count++] = argv[optind];
    if (twin->mounts_count == 0 || optind < argc || twin->workers < twin->mounts_count)
        refuse("a number of directories that is not 1 to 8, or above --workers:", "");
    if (!twin->ops_max && minutes == 0)
        minutes = 1;
    if (minutes > 0)
        twin->deadline_ns = now_ns() + (uint64_t)(minutes * 60 * (double)NS_PER_S);
}

int main(int argc, char **argv)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    struct twin twin = {
        .model = "/dev/shm",
        .workers = 4,
        .seed = hash_u64((uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec) % 1000000000,
        .features = ((1u << FEATURES_COUNT) - 1) & ~(1u << FEATURE_BARE) & ~(1u << FEATURE_LOCKS) &
                    ~(1u << FEATURE_BLIND) & ~(1u << FEATURE_PATHS) & ~(1u << FEATURE_TOP),
    };
    parse(&twin, argc, argv);
    twin.pid = getpid();
    umask(022);
    twin.shared = share(sizeof *twin.shared);
    signal(SIGINT, on_stop);
    signal(SIGTERM, on_stop);
    calls_init();
    look_around(&twin);
    printf("seed %llu, %u workers on %u mounts\n", (unsigned long long)twin.seed, twin.workers,
           twin.mounts_count);
    fflush(stdout);
    for (uint64_t seed = twin.seed; !over(&twin) && !twin.shared->differences; seed++) {
        if (has(&twin, FEATURE_SEQUENTIAL))
            sequence_round(&twin, seed);
        if (has(&twin, FEATURE_CONCURRENT) && !over(&twin) && !twin.shared->differences)
            concurrent_round(&twin, seed);
    }
    uint64_t ops = sequence_counts(&twin) + concurrent_counts(&twin);
    uint64_t differences = twin.shared->differences;
    printf("\n%llu operations, %llu differences\n", (unsigned long long)ops,
           (unsigned long long)differences);
    if (twin.plant != PLANT_NONE)
        printf("the planted fault was %sfound\n", differences ? "" : "not ");
    return (differences == 0) == (twin.plant == PLANT_NONE) ? 0 : EXIT_DIFFERS;
}
