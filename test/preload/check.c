/* SPDX-License-Identifier: MIT */
/* Calls under `claudefs run`, each compared with what is so.
 *
 *     preload_check matrix MOUNTED LOCAL    each way to read or write, across each event
 *     preload_check changes MOUNTED OTHER   each change through OTHER is seen by the next call
 *     preload_check race MOUNTED OTHER      the same for threads that never stop reading
 *     preload_check follow FILE             for each line of input, print the file's first word
 *     preload_check loader                  no first call goes to the loader
 *     preload_check socket FILE             a socket gets the number of a file, unseen
 *     preload_check rotate MOUNTED LOCAL    another file gets the number during a write
 *     preload_check confine PROGRAM...      run it under a filter that kills for socket(2)
 *     preload_check contain PROGRAM...      run it under a filter that allows everything */
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <mntent.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

enum { FILE_BYTES = 300000, IO_MAX = 70000, WAYS = 5, EVENTS = 13, THREADS = 4 };
static char doing[64];

#define TRUE(condition)                                                                            \
    ((condition)                                                                                   \
         ? (void)0                                                                                 \
         : (fprintf(stderr, "line %d, %s: %s (%m)\n", __LINE__, doing, #condition), exit(1)))

static int make(int dir, const char *name, int flags, unsigned seed)
{
    static char bytes[FILE_BYTES];
    for (size_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (char)rand_r(&seed);
    int fd = openat(dir, name, O_WRONLY | O_CREAT | O_TRUNC, 0644);
    TRUE(write(fd, bytes, sizeof bytes) == sizeof bytes && close(fd) == 0);
    TRUE((fd = openat(dir, name, flags)) >= 0);
    return fd;
}

/* ---- the matrix ------------------------------------------------------------------------------ */

/* A sum of all that the call gives. */
static unsigned long call(int fd, int way, unsigned seed)
{
    static thread_local char data[IO_MAX];
    const size_t bytes = 1 + (size_t)rand_r(&seed) % (seed % 8 ? 5000 : IO_MAX);
    const off_t offset = rand_r(&seed) % (FILE_BYTES + 9000);
    struct stat stat = {0};
    memset(data, (int)seed, bytes);
    errno = 0;
    const ssize_t result = way == 0   ? read(fd, data, bytes)
                           : way == 1 ? pread(fd, data, bytes, offset)
                           : way == 2 ? write(fd, data, bytes)
                           : way == 3 ? pwrite(fd, data, bytes, offset)
                                      : readv(fd, &(struct iovec){data, bytes}, 1);
    unsigned long sum = (unsigned long)result * 1000 + (unsigned long)errno;
    for (size_t i = 0; i < bytes; i++)
        sum = sum * 31 + (unsigned char)data[i];
    (void)fstat(fd, &stat);
    return (sum * 31 + (unsigned long)stat.st_size) * 31 + (unsigned long)lseek(fd, 0, SEEK_CUR);
}

static void *read_some(void *fd)
{
    char data[1000];
    for (int i = 0; i < 10; i++)
        (void)!read((int)(long)fd, data, sizeof data);
    return NULL;
}

static void in_child(int fd, int how)
{
    static char program[] = "head", count[] = "-c777";
    char *const argv[] = {program, count, NULL};
    int status;
    const pid_t pid = how == 2 ? vfork() : fork();
    if (pid == 0 && how == 0)
        _exit(read_some((void *)(long)fd) != NULL);
    if (pid == 0) {
        const int null = open("/dev/null", O_WRONLY);
        if (dup2(fd, 0) == 0 && dup2(null, 1) == 1 && dup2(null, 2) == 2 && close(fd) == 0)
            execvp(program, argv);
        _exit(99);
    }
    TRUE(waitpid(pid, &status, 0) == pid && WIFEXITED(status) && WEXITSTATUS(status) != 99);
}

/* Events from 8 on give the same number to another file. */
static void happen(int fd, int event, int dir, int flags)
{
    pthread_t threads[THREADS];
    char data[100], buffer[1024];
    const int other = event >= 8 ? make(dir, "other", flags, 5) : dup(fd);
    FILE *stream = event == 5 ? fdopen(other, "r") : NULL;
    TRUE(!stream || setvbuf(stream, buffer, _IOFBF, sizeof buffer) == 0); /* not by st_blksize */
    if (event < 3)
        in_child(fd, event);
    if (event == 3)
        (void)!read(other, data, sizeof data), (void)!syscall(SYS_read, fd, data, sizeof data);
    for (int i = 0; event == 4 && i < THREADS; i++)
        TRUE(pthread_create(&threads[i], NULL, read_some, (void *)(long)fd) == 0);
    for (int i = 0; event == 4 && i < THREADS; i++)
        TRUE(pthread_join(threads[i], NULL) == 0);
    if (stream)
        (void)!fread(data, 1, sizeof data, stream), (void)fclose(stream);
    TRUE(event != 6 || fcntl(other, F_SETFL, O_APPEND) == 0);
    if (event == 7)
        (void)!ftruncate(other, 10000);
    TRUE(event != 8 || dup2(other, fd) == fd);
    TRUE(event != 9 || close(fd) == 0);
    TRUE(event != 10 || fclose(fdopen(fd, flags == O_WRONLY ? "w" : "r")) == 0);
    TRUE(event != 11 || syscall(SYS_close, fd) == 0);
    TRUE(event != 12 || close_range((unsigned)fd, (unsigned)fd, 0) == 0);
    TRUE(event < 9 || fcntl(other, F_DUPFD, fd) == fd);
    TRUE(stream || close(other) == 0);
}

static unsigned long play(int dir, int flags, int event)
{
    unsigned long sum = 0;
    const int fd = make(dir, "file", flags, 1);
    for (unsigned i = 0; i < 12 * WAYS; i++) {
        if (i == 6 * WAYS)
            happen(fd, event, dir, flags);
        sum = sum * 31 + call(fd, (int)(i % WAYS), i * 77 + (unsigned)event);
    }
    const int reader = openat(dir, event < 8 ? "file" : "other", O_RDONLY);
    for (unsigned i = 0; i < 70; i++)
        sum = sum * 31 + call(reader, 0, i);
    TRUE(close(fd) == 0 && close(reader) == 0);
    return sum;
}

static void matrix(int mounted, int local)
{
    for (int flags = O_RDONLY; flags <= O_RDWR; flags++) {
        for (int event = 0; event < EVENTS; event++) {
            snprintf(doing, sizeof doing, "access %d, event %d", flags, event);
            TRUE(play(mounted, flags, event) == play(local, flags, event));
        }
    }
}

/* ---- what others do -------------------------------------------------------------------------- */

static long word_at(int fd, off_t offset)
{
    long word = 0;
    TRUE(pread(fd, &word, sizeof word, offset) >= 0);
    return word;
}

static void change_bytes(int other, int how, long word)
{
    const int fd = openat(other, "d/f", how == 1 ? O_RDWR : O_WRONLY | (how == 4 ? O_TRUNC : 0));
    long *mapped = how == 1 ? mmap(NULL, 8192, PROT_WRITE, MAP_SHARED, fd, 0) : NULL;
    TRUE(fd >= 0 && mapped != MAP_FAILED);
    if (mapped)
        mapped[4096 / sizeof word] = word; /* it stays mapped, and is not synced */
    TRUE(how != 0 || pwrite(fd, &word, sizeof word, 4096) == sizeof word);
    TRUE(how != 2 || fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 4096, 8) == 0);
    TRUE(how != 3 || ftruncate(fd, 100) == 0);
    TRUE(close(fd) == 0);
}

/* What the kernel says is asked for last: its request would end a promise that is wrong. */
static void compare(int dir, const char *path)
{
    struct stat ours = {0}, its = {0};
    const int flags = *path ? 0 : AT_EMPTY_PATH, result = fstatat(dir, path, &ours, flags);
    TRUE(result == syscall(SYS_newfstatat, dir, path, &its, flags));
    ours.st_atim = its.st_atim; /* the reads of other mounts show when a lease ends */
    TRUE(result < 0 || memcmp(&ours, &its, sizeof its) == 0);
}

static void change_name(int other, int how)
{
    TRUE(how != 5 || fchmodat(other, "d/f", 0600, 0) == 0);
    TRUE(how != 6 || utimensat(other, "d/f", (struct timespec[]){{1, 0}, {2, 0}}, 0) == 0);
    TRUE(how != 7 || linkat(other, "d/f", other, "g", 0) == 0);
    TRUE(how != 8 || unlinkat(other, "g", 0) == 0);
    TRUE(how != 9 || renameat(other, "d", other, "e") == 0);
    TRUE(how != 10 || unlinkat(other, "d/f", 0) == 0);
}

static void changes(int mounted, int other)
{
    for (int how = 0; how <= 10; how++) {
        snprintf(doing, sizeof doing, "change %d", how);
        (void)mkdirat(mounted, "d", 0755);
        if (how != 8)
            (void)unlinkat(mounted, "d/f", 0);
        const int fd =
            how == 8 ? openat(mounted, "d/f", O_RDONLY) : make(mounted, "d/f", O_RDONLY, 1);
        for (int i = 0; i < 20; i++) {
            TRUE(word_at(fd, 4096) != 0);
            compare(mounted, "d/f");
            compare(fd, "");
        }
        how < 5 ? change_bytes(other, how, 4711) : change_name(other, how);
        TRUE(how >= 5 || word_at(fd, 4096) == (how < 2 ? 4711 : 0));
        compare(fd, "");
        compare(mounted, "d/f");
        TRUE(close(fd) == 0);
    }
}

static atomic_long written;

static void *follow_words(void *fd)
{
    for (long least; (least = written) >= 0; usleep(50))
        TRUE(word_at((int)(long)fd, 8192) >= least);
    return NULL;
}

static void race(int mounted, int other)
{
    pthread_t threads[2];
    const int fd = make(mounted, "race", O_RDONLY, 1), writer = openat(other, "race", O_WRONLY);
    for (long word = 0; word < 100; word++) {
        TRUE(pwrite(writer, &word, sizeof word, 8192) == sizeof word);
        written = word;
        for (int i = 0; word == 0 && i < 2; i++)
            TRUE(pthread_create(&threads[i], NULL, follow_words, (void *)(long)fd) == 0);
        for (int i = 0; i < 5; i++)
            TRUE(word_at(fd, 8192) == word);
    }
    written = -1;
    for (int i = 0; i < 2; i++)
        TRUE(pthread_join(threads[i], NULL) == 0);
}

static void follow(const char *path)
{
    const int fd = open(path, O_RDONLY);
    for (char line[16]; fgets(line, sizeof line, stdin); fflush(stdout)) {
        for (int i = 0; i < 3; i++)
            printf("%ld%c", word_at(fd, 0), i < 2 ? ' ' : '\n');
    }
}

/* ---- what the program does to itself --------------------------------------------------------- */

/* dlsym waits for a thread that is in dlopen. That it was called shows: it erases the error. */
static void loader(void)
{
    TRUE(!dlopen("/no/such/library", RTLD_NOW));
    TRUE(syscall(SYS_getpid) > 0 && seteuid(geteuid()) == 0 && closedir(opendir("/")) == 0);
    TRUE(fclose(freopen("/dev/null", "r", fopen("/dev/null", "r"))) == 0);
    TRUE(endmntent(setmntent("/dev/null", "r")) == 1 && pclose(popen(":", "r")) == 0);
    closefrom(1000);
    TRUE(dlerror());
}

static void become_socket(const char *path)
{
    long (*unseen)(long, ...) =
        (long (*)(long, ...))dlsym(dlopen("libc.so.6", RTLD_NOW), "syscall");
    const int fd = make(AT_FDCWD, path, O_RDWR, 1);
    int pair[2];
    char byte;
    TRUE(socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0 && read(fd, &byte, 1) == 1);
    TRUE(unseen(SYS_dup3, pair[0], fd, 0) == fd);
    TRUE(write(fd, "a", 1) == 1 && read(pair[1], &byte, 1) == 1 && byte == 'a');
    TRUE(write(pair[1], "b", 1) == 1 && read(fd, &byte, 1) == 1 && byte == 'b');
}

/* A write copies its bytes when it has taken its range. A fault stops it there. */
static struct {
    char *page;
    int fd, next;
    bool by_thread, closes;
    atomic_int thread; /* its number */
    atomic_bool is_stopped, is_done;
} rotation;

static void *replace(void *unused)
{
    rotation.thread = gettid();
    while (!rotation.is_stopped)
        sched_yield();
    TRUE(!rotation.closes || close(rotation.fd) == 0);
    TRUE(rotation.closes ? fcntl(rotation.next, F_DUPFD, rotation.fd) == rotation.fd
                         : dup2(rotation.next, rotation.fd) == rotation.fd);
    rotation.is_done = true;
    return NULL;
}

static bool is_napping(int thread)
{
    char text[64] = "";
    snprintf(text, sizeof text, "/proc/self/task/%d/syscall", thread);
    const int fd = open(text, O_RDONLY);
    const bool naps = fd >= 0 && read(fd, text, 8) > 0 && atoi(text) == SYS_nanosleep;
    (void)close(fd);
    return naps;
}

static void on_fault(int number)
{
    TRUE(mprotect(rotation.page, 4096, PROT_READ) == 0);
    rotation.is_stopped = true;
    if (!rotation.by_thread)
        replace(NULL);
    while (!rotation.is_done && !is_napping(rotation.thread))
        sched_yield();
}

static void rotate_once(int mounted, int next_dir, bool by_thread)
{
    pthread_t thread;
    struct stat old, next;
    const int fd = make(mounted, "old", O_WRONLY, 1), kept = dup(fd);
    rotation.page = mmap(NULL, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    rotation.fd = fd;
    rotation.next = openat(next_dir, "next", O_WRONLY | O_CREAT | O_TRUNC, 0644);
    rotation.by_thread = by_thread;
    rotation.is_stopped = rotation.is_done = false;
    TRUE(lseek(fd, 0, SEEK_END) == FILE_BYTES && signal(SIGSEGV, on_fault) != SIG_ERR);
    TRUE(!by_thread || pthread_create(&thread, NULL, replace, NULL) == 0);
    TRUE(write(fd, rotation.page, 100) == 100);
    TRUE(!by_thread || pthread_join(thread, NULL) == 0);
    TRUE(fstat(kept, &old) == 0 && fstat(fd, &next) == 0);
    TRUE(old.st_size + next.st_size == FILE_BYTES + 100 && lseek(fd, 0, SEEK_CUR) == next.st_size);
    TRUE(!by_thread || lseek(kept, 0, SEEK_CUR) == old.st_size);
    TRUE(close(fd) == 0 && close(kept) == 0 && close(rotation.next) == 0);
}

static void rotate(int mounted, int local)
{
    for (int i = 0; i < 8; i++) {
        snprintf(doing, sizeof doing, "rotation %d", i);
        rotation.closes = i & 4;
        rotate_once(mounted, i & 1 ? local : mounted, i & 2);
    }
}

static void run_filtered(unsigned for_socket, char **argv)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_socket, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, for_socket),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog filter = {sizeof code / sizeof *code, code};
    TRUE(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
    TRUE(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0 && execvp(*argv, argv) == 0);
}

int main(int argc, char **argv)
{
    TRUE(argc >= 2);
    if (strcmp(argv[1], "confine") == 0)
        run_filtered(SECCOMP_RET_KILL_PROCESS, argv + 2);
    if (strcmp(argv[1], "contain") == 0)
        run_filtered(SECCOMP_RET_ALLOW, argv + 2);
    if (argc == 2)
        return loader(), 0;
    if (argc == 3)
        return (*argv[1] == 'f' ? follow : become_socket)(argv[2]), 0;
    TRUE(argc == 4);
    const int one = open(argv[2], O_RDONLY), other = open(argv[3], O_RDONLY);
    TRUE(one >= 0 && other >= 0);
    if (strcmp(argv[1], "rotate") == 0)
        return rotate(one, other), 0;
    (*argv[1] == 'm' ? matrix : *argv[1] == 'c' ? changes : race)(one, other);
    return 0;
}
