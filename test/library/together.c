/* SPDX-License-Identifier: MIT */
/* Who else is there: threads, a mount, another user, and servers that die. */
#include "check.h"

#include <grp.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/xattr.h>

/* ---- threads beside a mount ------------------------------------------------------------------ */

enum { THREADS = 8, ROUNDS = 25, PART = 5000 }; /* parts share pages and blocks */

static int shared, shared_mounted, journal, journal_mounted;

/* What one side has written, the other reads at once. */
static void *take_turns(void *arg)
{
    const uint32_t me = *(uint32_t *)arg;
    const off_t at = (off_t)me * PART;
    uint8_t wrote[PART], got[PART];
    char name[32], moved[32];
    struct cfs_stat seen;
    struct stat seen_mounted;
    (void)snprintf(name, sizeof name, "name-%u", me);
    (void)snprintf(moved, sizeof moved, "moved-%u", me);
    for (uint32_t round = 0; round < ROUNDS; round++) {
        const uint32_t record[2] = {me, round};
        const bool library = (round + me) % 2;
        fill(wrote, PART, me * ROUNDS + round);
        IS(library ? cfs_pwrite(fs, shared, wrote, PART, at)
                   : pwrite(shared_mounted, wrote, PART, at),
           PART);
        IS(library ? pread(shared_mounted, got, PART, at) : cfs_pread(fs, shared, got, PART, at),
           PART);
        IS(memcmp(got, wrote, PART), 0);
        IS(library ? cfs_write(fs, journal, record, 8) : write(journal_mounted, record, 8), 8);
        put_file(name, "text", 0600 + round % 8);
        OK(stat(name, &seen_mounted));
        TRUE(seen_mounted.st_size == 4 && seen_mounted.st_mode % 8 == round % 8);
        OK(rename(name, moved));
        IS(cfs_stat(fs, name, &seen), -ENOENT);
        OK(cfs_unlink(fs, moved));
        IS(stat(moved, &seen_mounted), -1);
    }
    return NULL;
}

void case_threads(void)
{
    pthread_t threads[THREADS];
    uint32_t numbers[THREADS], next[THREADS] = {0}, record[2];
    shared = OK(cfs_open(fs, "shared", O_RDWR | O_CREAT, 0644));
    journal = OK(cfs_open(fs, "journal", O_RDWR | O_CREAT | O_APPEND, 0644));
    shared_mounted = OK(open("shared", O_RDWR));
    journal_mounted = OK(open("journal", O_WRONLY | O_APPEND));
    for (uint32_t i = 0; i < THREADS; i++) {
        numbers[i] = i;
        IS(pthread_create(&threads[i], NULL, take_turns, &numbers[i]), 0);
    }
    for (uint32_t i = 0; i < THREADS; i++)
        IS(pthread_join(threads[i], NULL), 0);
    OK(cfs_lseek(fs, journal, 0, SEEK_SET));
    for (uint32_t i = 0; i < THREADS * ROUNDS; i++) {
        IS(cfs_read(fs, journal, record, 8), 8);
        TRUE(record[0] < THREADS && record[1] == next[record[0]]++);
    }
    IS(cfs_read(fs, journal, record, 8), 0);
}

static void *extend(void *arg)
{
    const uint32_t me = *(uint32_t *)arg;
    const off_t at = (off_t)me * PART;
    uint8_t wrote[PART], got[PART];
    fill(wrote, PART, me);
    IS(me % 2 ? cfs_pwrite(fs, shared, wrote, PART, at) : pwrite(shared_mounted, wrote, PART, at),
       PART);
    IS(me % 2 ? pread(shared_mounted, got, PART, at) : cfs_pread(fs, shared, got, PART, at), PART);
    IS(memcmp(got, wrote, PART), 0);
    return NULL;
}

/* Both sides make a file longer at once. The kernel drops answers about its size while it writes
 * (front/fuse/sizes.c). */
void case_growth(void)
{
    enum { GROWN_FILES = 40 };
    pthread_t threads[THREADS];
    uint32_t numbers[THREADS];
    for (uint32_t round = 0; round < GROWN_FILES; round++) {
        char name[32];
        (void)snprintf(name, sizeof name, "grown-%u", round);
        shared = OK(cfs_open(fs, name, O_RDWR | O_CREAT, 0644));
        shared_mounted = OK(open(name, O_RDWR));
        for (uint32_t i = 0; i < THREADS; i++) {
            numbers[i] = i;
            IS(pthread_create(&threads[i], NULL, extend, &numbers[i]), 0);
        }
        for (uint32_t i = 0; i < THREADS; i++)
            IS(pthread_join(threads[i], NULL), 0);
        OK(cfs_close(fs, shared));
        OK(close(shared_mounted));
    }
}

/* ---- calls in parts -------------------------------------------------------------------------- */

enum { CALLERS = 4, LARGE = 2 * CFS_IO_MAX + 1000 };

struct caller {
    pthread_t thread;
    uint8_t *bytes;
    size_t count;
    int fd;
    bool reads;
    bool at_offset;
    int64_t result;
};

static pthread_barrier_t start;

static void *call_once(void *arg)
{
    struct caller *me = arg;
    (void)pthread_barrier_wait(&start);
    me->result = me->reads       ? cfs_read(fs, me->fd, me->bytes, me->count)
                 : me->at_offset ? cfs_pwrite(fs, me->fd, me->bytes, me->count, 0)
                                 : cfs_write(fs, me->fd, me->bytes, me->count);
    return NULL;
}

static void call_together(struct caller callers[CALLERS])
{
    IS(pthread_barrier_init(&start, NULL, CALLERS), 0);
    for (uint32_t i = 0; i < CALLERS; i++)
        IS(pthread_create(&callers[i].thread, NULL, call_once, &callers[i]), 0);
    for (uint32_t i = 0; i < CALLERS; i++)
        IS(pthread_join(callers[i].thread, NULL), 0);
    IS(pthread_barrier_destroy(&start), 0);
}

static bool is_whole(const uint8_t *bytes)
{
    return memcmp(bytes, bytes + 1, LARGE - 1) == 0;
}

/* Each thread writes one record. Two of them share a descriptor, and without O_APPEND all do. Then
 * all read one record by the same descriptor. */
static void write_records(const char *name, int appends)
{
    static uint8_t bytes[CALLERS][LARGE];
    struct caller callers[CALLERS];
    const int fd = OK(cfs_open(fs, name, O_RDWR | O_CREAT | appends, 0644));
    for (uint32_t i = 0; i < CALLERS; i++) {
        memset(bytes[i], (int)i + 1, LARGE);
        callers[i] = (struct caller){.bytes = bytes[i], .count = LARGE, .fd = fd};
        callers[i].at_offset = appends && i == 3;
        if (appends && i >= 2)
            callers[i].fd = OK(cfs_open(fs, name, O_WRONLY | O_APPEND, 0));
    }
    call_together(callers);
    for (uint32_t i = 0; i < CALLERS; i++) {
        IS(callers[i].result, LARGE);
        IS(cfs_pread(fs, fd, bytes[i], LARGE, (int64_t)i * LARGE), LARGE);
        TRUE(is_whole(bytes[i]));
        callers[i].fd = fd;
        callers[i].reads = true;
    }
    OK(cfs_lseek(fs, fd, 0, SEEK_SET));
    call_together(callers);
    for (uint32_t i = 0; i < CALLERS; i++)
        TRUE(callers[i].result == LARGE && is_whole(bytes[i]));
}

static double seconds(void)
{
    struct timespec now;
    OK(clock_gettime(CLOCK_MONOTONIC, &now));
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static struct {
    uint8_t *page;
    int fd, other;
    bool closes;
    double waited;
} fault;

static void append_in_handler(int signo)
{
    (void)signo;
    if (fault.closes)
        OK(cfs_close(fs, fault.fd));
    const double begin = seconds();
    IS(cfs_write(fs, fault.other, "x", 1), 1);
    fault.waited = seconds() - begin;
    OK(mprotect(fault.page, 1, PROT_READ));
}

/* The thread appends again between two parts of its own call. Returns how long that has waited. */
static double stand_still(bool closes)
{
    uint8_t *bytes = mmap(NULL, LARGE, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    TRUE(bytes != MAP_FAILED);
    OK(sigaction(SIGSEGV, &(struct sigaction){.sa_handler = append_in_handler}, NULL));
    fault.page = bytes + CFS_IO_MAX;
    fault.closes = closes;
    fault.fd = OK(cfs_open(fs, "appended", O_WRONLY | O_APPEND, 0));
    fault.other = OK(cfs_open(fs, "appended", O_WRONLY | O_APPEND, 0));
    OK(mprotect(fault.page, 1, PROT_NONE));
    IS(cfs_write(fs, fault.fd, bytes, LARGE), closes ? CFS_IO_MAX : LARGE);
    TRUE(signal(SIGSEGV, SIG_DFL) != SIG_ERR);
    return fault.waited;
}

/* lib/turn.c */
void case_large(void)
{
    write_records("appended", O_APPEND);
    write_records("written", 0);
    TRUE(stand_still(true) < 4);
    TRUE(stand_still(false) > 4); /* T2 */
}

/* The buffer is a mapping of the same file. Its fault recalls the library's lease (B3 in
 * lib/bridge.c). A reactor that took the fault would be fenced, and lose the first write. */
void case_mapped(void)
{
    enum { HALF = 1 << 16 };
    static uint8_t wrote[HALF], got[HALF];
    int fd = OK(cfs_open(fs, "file", O_RDWR | O_CREAT, 0644));
    OK(cfs_ftruncate(fs, fd, 2 * HALF));
    uint8_t *map =
        mmap(NULL, 2 * HALF, PROT_READ | PROT_WRITE, MAP_SHARED, OK(open("file", O_RDWR)), 0);
    TRUE(map != MAP_FAILED);
    for (uint64_t round = 0; round < 2; round++) {
        fill(wrote, HALF, round);
        IS(cfs_pwrite(fs, fd, wrote, HALF, 0), HALF);
        IS(round ? cfs_pwrite(fs, fd, map, HALF, HALF) : cfs_pread(fs, fd, map + HALF, HALF, 0),
           HALF);
        IS(cfs_pread(fs, fd, got, HALF, HALF), HALF);
        IS(memcmp(got, wrote, HALF), 0);
    }
}

/* ---- locks ----------------------------------------------------------------------------------- */

struct locker {
    pthread_t thread;
    struct cfs *fs;
    int fd;
    int result;
};

static void *lock_all(void *arg)
{
    struct locker *locker = arg;
    locker->result = cfs_setlock(locker->fs, locker->fd, &(struct cfs_lock){.type = F_WRLCK}, -1);
    return NULL;
}

/* The wait for 100 ms lets the thread begin its own. Tests hold also if it has not. */
static void begin_waiting(struct locker *locker, int fd)
{
    *locker = (struct locker){.fs = fs, .fd = fd};
    IS(pthread_create(&locker->thread, NULL, lock_all, locker), 0);
    IS(cfs_setlock(fs, fd, &(struct cfs_lock){.type = F_WRLCK}, 100), -EAGAIN);
}

void case_locks(void)
{
    struct cfs_lock asked = {.type = F_RDLCK};
    struct flock range = {.l_type = F_WRLCK, .l_start = 10, .l_len = 5};
    struct locker locker;
    int fd = OK(cfs_open(fs, "file", O_RDWR | O_CREAT, 0644));
    int second = OK(cfs_open(fs, "file", O_RDWR, 0)), mounted = OK(open("file", O_RDWR));
    OK(fcntl(mounted, F_SETLK, &range));
    OK(cfs_getlock(fs, fd, &asked));
    TRUE(asked.type == F_WRLCK && asked.offset == 10 && asked.bytes == 5);
    IS(cfs_setlock(fs, fd, &(struct cfs_lock){F_RDLCK, 0, 14, 1}, 0), -EAGAIN);
    OK(cfs_setlock(fs, fd, &(struct cfs_lock){F_RDLCK, 0, 15, 1}, 0));

    begin_waiting(&locker, second);
    OK(cfs_close(fs, second));
    IS(pthread_join(locker.thread, NULL), 0);
    TRUE(locker.result == -EINTR || locker.result == -EBADF);

    begin_waiting(&locker, fd);
    range.l_type = F_UNLCK;
    OK(fcntl(mounted, F_SETLK, &range));
    IS(pthread_join(locker.thread, NULL), 0);
    IS(locker.result, 0);
    range.l_type = F_RDLCK;
    TRUE(fcntl(mounted, F_SETLK, &range) < 0 && errno == EAGAIN);
    OK(cfs_setlock(fs, fd, &(struct cfs_lock){.type = F_WRLCK, .flags = CFS_LOCK_FLOCK}, 0));
    TRUE(flock(mounted, LOCK_SH | LOCK_NB) < 0 && errno == EAGAIN);
    OK(cfs_disconnect(fs)); /* both are free when it returns */
    fs = NULL;
    OK(fcntl(mounted, F_SETLK, &range));
    OK(flock(mounted, LOCK_EX | LOCK_NB));
}

/* ---- another user ---------------------------------------------------------------------------- */

enum { GUEST = 4321, TEAM = 4400 };

static void guest_is_refused(struct cfs *guest)
{
    struct cfs_stat stat;
    char names[64];
    IS(cfs_open(guest, "secret", O_RDONLY, 0), -EACCES);
    IS(cfs_open(guest, "public", O_WRONLY | O_CREAT, 0), -EACCES);
    IS(cfs_open(guest, "public", O_RDONLY | O_TRUNC, 0), -EACCES);
    IS(cfs_open(guest, "public", O_RDONLY | O_NOATIME, 0), -EPERM);
    IS(cfs_open(guest, "new", O_WRONLY | O_CREAT, 0666), -EACCES);
    IS(cfs_stat(guest, "closed/file", &stat), -EACCES);
    IS(cfs_opendir(guest, "closed"), -EACCES);
    IS(cfs_mkdir(guest, "new", 0777), -EACCES);
    IS(cfs_symlink(guest, "x", "new"), -EACCES);
    IS(cfs_link(guest, "public", "new"), -EACCES);
    IS(cfs_unlink(guest, "public"), -EACCES);
    IS(cfs_rmdir(guest, "closed"), -EACCES);
    IS(cfs_rename(guest, "public", "tmp/mine", 0), -EACCES);
    IS(cfs_unlink(guest, "tmp/of-root"), -EPERM);
    IS(cfs_chmod(guest, "secret", 0666), -EPERM);
    IS(cfs_chown(guest, "secret", GUEST, GUEST, 0), -EPERM);
    IS(cfs_utimens(guest, "public", NULL, 0), -EACCES);
    IS(cfs_setxattr(guest, "public", "user.a", "", 0, 0), -EACCES);
    IS(cfs_listxattr(guest, "public", names, sizeof names, 0), 0);
    IS(cfs_listxattr(fs, "public", names, sizeof names, 0), sizeof "trusted.a");
    OK(cfs_stat(guest, "public", &stat));
    IS(stat.size, 4);
}

/* Needs root. */
void case_users(void)
{
    const uint32_t groups[] = {TEAM};
    struct cfs_stat stat;
    put_file("secret", "text", 0600);
    put_file("public", "text", 0644);
    put_file("team", "text", 0660);
    put_file("program", "text", 06777);
    OK(cfs_chown(fs, "team", (uint32_t)-1, TEAM, 0));
    OK(cfs_setxattr(fs, "public", "trusted.a", "", 0, 0));
    OK(cfs_mkdir(fs, "closed", 0700));
    OK(cfs_mkdir(fs, "tmp", 0));
    OK(cfs_chmod(fs, "tmp", 01777));
    put_file("tmp/of-root", "", 0666);
    struct cfs *guest = connect_with((struct cfs_options){
        .flags = CFS_AS_USER, .uid = GUEST, .gid = GUEST, .groups = groups, .group_count = 1});
    guest_is_refused(guest);
    OK(cfs_open(guest, "team", O_RDWR | O_CREAT, 0));
    IS(cfs_write(guest, OK(cfs_open(guest, "program", O_WRONLY, 0)), "x", 1), 1);
    OK(cfs_stat(fs, "program", &stat));
    IS(stat.mode, S_IFREG | 0777);
    int fd = OK(cfs_open(guest, "tmp/mine", O_WRONLY | O_CREAT | O_TRUNC, 0444));
    OK(cfs_ftruncate(guest, fd, 10)); /* the open counts, not the mode */
    OK(cfs_fchown(guest, fd, (uint32_t)-1, TEAM));
    OK(cfs_stat(fs, "tmp/mine", &stat));
    TRUE(stat.uid == GUEST && stat.gid == TEAM && stat.size == 10);
    IS(cfs_fsync(fs, fd), -EBADF); /* it is of another connection */
    OK(cfs_disconnect(guest));

    pid_t pid = OK(fork()); /* a real user, who cannot read root's key */
    if (pid == 0) {
        TRUE(setgroups(0, NULL) == 0 && setgid(GUEST) == 0 && setuid(GUEST) == 0);
        IS(cfs_stat(fs, "public", &stat), -ENOKEY);
        TRUE(strstr(cfs_connect_error(), "you have no key"));
        _exit(0);
    }
    reap_child(pid);
}

/* ---- servers die ----------------------------------------------------------------------------- */

static atomic_bool stop;
static atomic_int blocks, lines;

static void count_line(void *context, int priority, const char *line)
{
    IS(cfs_fsync(*(struct cfs **)context, 0), -EDEADLK);
    lines += priority == 4 && strstr(line, "client-timeout");
}

/* The test's runner does it, and answers. */
static void ask_runner(const char *what)
{
    TRUE(puts(what) >= 0 && fflush(stdout) == 0);
    IS(getchar(), '\n');
}

enum { BLOCK = 1 << 16, FILES = 16 };

static void *keep_writing(void *arg)
{
    static uint8_t data[BLOCK];
    const int *fds = arg;
    for (int last = 2 * FILES; last > 0; last -= stop, blocks++) {
        fill(data, BLOCK, (uint64_t)blocks);
        IS(cfs_pwrite(fs, fds[blocks % FILES], data, BLOCK, blocks / FILES % 8 * BLOCK), BLOCK);
        OK(cfs_fsync(fs, fds[blocks % FILES]));
    }
    return NULL;
}

/* 128 requests run at a time. One timeout after the other, these would take 19 s. */
static void queue_in_vain(struct cfs *hasty)
{
    enum { QUEUED = 64 * 128 };
    static struct cfs_completion done[QUEUED];
    struct cfs_stat stat;
    struct cfs_ring *ring;
    const struct cfs_request request = {CFS_OP_STAT, .path = root, .data = &stat};
    const double begin = seconds();
    OK(cfs_ring_new(hasty, QUEUED, 0, &ring));
    for (int i = 0; i < QUEUED; i++)
        IS(cfs_ring_submit(ring, &request, 1), 1);
    IS(cfs_ring_reap(ring, done, QUEUED, QUEUED, -1), QUEUED);
    TRUE(seconds() - begin < 19);
    for (int i = 0; i < QUEUED; i++)
        IS(done[i].result, -EIO);
    OK(cfs_ring_free(ring));
}

/* T3 in lib/turn.c. One timeout after the other, these would take four of them. */
static void append_in_vain(int fd, double timeout)
{
    struct caller callers[CALLERS];
    uint8_t byte = 0;
    for (uint32_t i = 0; i < CALLERS; i++)
        callers[i] = (struct caller){.bytes = &byte, .count = 1, .fd = fd};
    const double begin = seconds();
    call_together(callers);
    TRUE(seconds() - begin < 3 * timeout);
    for (uint32_t i = 0; i < CALLERS; i++)
        IS(callers[i].result, -EIO);
}

void case_failure(void)
{
    static uint8_t wanted[BLOCK], got[BLOCK];
    static struct cfs *hasty;
    struct cfs_stat stat;
    pthread_t thread;
    int fds[FILES];
    for (int i = 0; i < FILES; i++)
        fds[i] = OK(cfs_open(fs, (char[]){(char)('a' + i), 0}, O_RDWR | O_CREAT, 0644));
    IS(pthread_create(&thread, NULL, keep_writing, fds), 0);
    ask_runner("kill one");
    stop = true;
    IS(pthread_join(thread, NULL), 0);
    for (int i = blocks - 1; i >= 0 && i >= blocks - 8 * FILES; i--) {
        fill(wanted, BLOCK, (uint64_t)i);
        IS(cfs_pread(fs, fds[i % FILES], got, BLOCK, i / FILES % 8 * BLOCK), BLOCK);
        IS(memcmp(got, wanted, BLOCK), 0);
    }
    OK(cfs_disconnect(fs));
    /* The root's group may have a new primary, too. In its first second, a lookup may wait. */
    OK(cfs_disconnect(connect_with((struct cfs_options){0})));
    fs = connect_with((struct cfs_options){.io_timeout_ms = 1000});
    const int log = OK(cfs_open(fs, "a", O_WRONLY | O_APPEND, 0));

    const struct cfs_options options = {
        .size = sizeof options, .io_timeout_ms = 300, .log = count_line, .log_context = &hasty};
    hasty = (struct cfs *)&hasty; /* lines may come before it is set */
    OK(cfs_connect(cluster, &options, &hasty));
    ask_runner("kill all");
    IS(cfs_stat(hasty, root, &stat), -EIO);
    TRUE(lines > 0);
    queue_in_vain(hasty);
    OK(cfs_disconnect(hasty));
    append_in_vain(log, 1);
    _exit(0); /* an orderly end would wait for servers */
}
