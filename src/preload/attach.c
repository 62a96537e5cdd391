/* SPDX-License-Identifier: MIT */
/* Which descriptors the daemon knows of, and the memory that it has given for them.
 *
 * A descriptor is only counted at first. After HOT_CALLS reads and writes its file system is asked,
 * once. So it does not matter who has opened it, and a short process asks nothing.
 *
 * Invariants.
 * A1. A file is in a row only while the descriptor means what it did when the daemon was asked. The
 *     row's generation grows before and after each call that may change that.
 * A2. Memory is unmapped by the last user. Boards stay, since watches point to them.
 * A3. A read or write makes several system calls, and all must reach one file. So close and
 *     dup2 wait for those under way, and nothing is attached meanwhile. A signal handler cannot
 *     wait for its own thread. That call finds its file replaced, and goes to the kernel. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/un.h>
#include <time.h>

#include "preload/preload.h"

enum { FDS = 1 << 16, FILES = 256, BOARDS = 64, HOT_CALLS = 256, ASKED = HOT_CALLS + 1 };
#define REPLACE_WAIT_NS (10 * NS_PER_S) /* a call that was left by longjmp never ends */
#define REPLACE_NAP_NS  (50 * NS_PER_US)

static struct row {
    struct file *_Atomic file;
    atomic_uint generation; /* of a row below `top` */
    atomic_uint calls;
    atomic_uint replacers; /* A3 */
} rows[FDS];
static atomic_uint top;
static struct file files[FILES];
static atomic_uint file_count; /* the others were never used */
static struct {
    atomic_ulong id; /* written last */
    const struct share_board *board;
} boards[BOARDS];
static atomic_uint board_count;

/* ---- asking ---------------------------------------------------------------------------------- */

enum { BOARD, RING, WINDOW, MEMORIES };

static long open_socket(uint64_t *ret_name)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const size_t fixed = strcspn(SHARE_SOCKET, "%");
    if (preload_call(SYS_getrandom, (long)ret_name, sizeof *ret_name, 1) != sizeof *ret_name)
        return -EAGAIN;
    memcpy(address.sun_path + 1, SHARE_SOCKET, fixed);
    for (uint32_t i = 0; i < 16; i++) /* snprintf is not for signal handlers */
        address.sun_path[1 + fixed + i] = "0123456789abcdef"[*ret_name >> (60 - 4 * i) & 15];
    const long fd =
        preload_call(SYS_socket, AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK);
    const long bytes = (long)(offsetof(struct sockaddr_un, sun_path) + 1 + fixed + 16);
    if (fd < 0 || (preload_call(SYS_bind, fd, (long)&address, bytes) == 0 &&
                   preload_call(SYS_listen, fd, 1) == 0))
        return fd;
    (void)preload_call(SYS_close, fd);
    return -EADDRINUSE;
}

static void close_all(int fds[MEMORIES])
{
    for (uint32_t i = 0; i < MEMORIES; i++) {
        if (fds[i] >= 0)
            (void)preload_call(SYS_close, fds[i]);
        fds[i] = -1;
    }
}

/* Anybody may connect to the socket. Only the daemon knows the proof. */
static bool receive(long socket, uint64_t proof, int fds[MEMORIES])
{
    uint64_t heard = 0;
    union {
        struct cmsghdr head;
        char bytes[CMSG_SPACE(MEMORIES * sizeof *fds)];
    } control = {0};
    struct msghdr message = {.msg_iov = &(struct iovec){&heard, sizeof heard},
                             .msg_iovlen = 1,
                             .msg_control = &control,
                             .msg_controllen = CMSG_LEN(MEMORIES * sizeof *fds)};
    const long from = preload_call(SYS_accept4, socket, 0, 0, SOCK_CLOEXEC);
    if (from < 0)
        return false;
    const long bytes =
        preload_call(SYS_recvmsg, from, (long)&message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    (void)preload_call(SYS_close, from);
    if (bytes >= 0 && message.msg_controllen >= CMSG_LEN(0) && control.head.cmsg_type == SCM_RIGHTS)
        memcpy(fds, CMSG_DATA(&control.head), control.head.cmsg_len - CMSG_LEN(0));
    return bytes == sizeof heard && heard == proof && !(message.msg_flags & MSG_CTRUNC);
}

/* The caller closes fds in any case. A daemon in another namespace of time is of no use. */
static bool ask(int fd, struct share_attach *attach, int fds[MEMORIES])
{
    const uint64_t asked_ns = preload_now_ns();
    const long socket = open_socket(&attach->socket);
    if (socket < 0)
        return false;
    attach->magic = SHARE_MAGIC;
    const bool is_good = preload_call(SYS_ioctl, fd, SHARE_ATTACH, (long)attach) == 0 &&
                         attach->magic == ~SHARE_MAGIC && receive(socket, attach->proof, fds) &&
                         attach->now_ns >= asked_ns && attach->now_ns <= preload_now_ns();
    (void)preload_call(SYS_close, socket);
    return is_good;
}

/* Whoever mounts may be a user. His file must not end under us. */
static void *map(int fd, uint64_t bytes, int rights)
{
    struct stat stat;
    const long seals = preload_call(SYS_fcntl, fd, F_GET_SEALS);
    if (seals < 0 || !(seals & F_SEAL_SHRINK) || preload_call(SYS_fstat, fd, (long)&stat) < 0 ||
        (uint64_t)stat.st_size < bytes)
        return NULL;
    const long at = preload_call(SYS_mmap, 0, (long)bytes, rights, MAP_SHARED | MAP_NORESERVE, fd);
    if (at < 0)
        return NULL;
    (void)preload_call(SYS_madvise, at, (long)bytes, MADV_DONTDUMP);
    return (void *)at;
}

static const struct share_board *find_board(uint64_t id)
{
    for (uint32_t i = 0; i < MIN(atomic_load(&board_count), (unsigned)BOARDS); i++) {
        if (boards[i].id == id && id != 0)
            return boards[i].board;
    }
    return NULL;
}

static const struct share_board *take_board(uint64_t id, int fd)
{
    const struct share_board *board = find_board(id);
    if (board || board_count >= BOARDS || !(board = map(fd, sizeof *board, PROT_READ)))
        return board;
    const uint32_t index = board_count++;
    if (index < BOARDS) {
        boards[index].board = board;
        boards[index].id = id;
    }
    return board;
}

const struct share_board *board_get(uint64_t id, int fd)
{
    const struct share_board *board = find_board(id);
    struct share_attach attach = {0};
    int fds[MEMORIES] = {-1, -1, -1};
    if (!board && ask(fd, &attach, fds) && attach.board == id)
        board = take_board(id, fds[BOARD]);
    close_all(fds);
    return board;
}

/* ---- files ----------------------------------------------------------------------------------- */

void file_put(struct file *file)
{
    if (!file || atomic_fetch_sub_explicit(&file->refs, 1, memory_order_acq_rel) != 1)
        return;
    if (file->ring)
        (void)preload_call(SYS_munmap, (long)file->ring, sizeof *file->ring);
    if (file->window)
        (void)preload_call(SYS_munmap, (long)file->window,
                           (long)share_window_bytes(file->page_count));
    file->is_used = false;
}

static struct file *file_new(void)
{
    for (struct file *file = files; file < files + FILES; file++) {
        if (atomic_exchange(&file->is_used, true))
            continue;
        const size_t keep = offsetof(struct file, board); /* others may look at refs */
        memset((char *)file + keep, 0, sizeof *file - keep);
        file->fd = -1;
        for (unsigned seen = file_count; files + seen <= file;)
            atomic_compare_exchange_weak(&file_count, &seen, (unsigned)(file - files) + 1);
        file->refs = 1;
        return file;
    }
    return NULL;
}

static bool is_limited(int what)
{
    struct rlimit limit;
    return preload_call(SYS_prlimit64, 0, what, 0, (long)&limit) < 0 ||
           limit.rlim_cur != RLIM_INFINITY;
}

/* File systems on a device are never ours. Windows would use up a limit of addresses. */
static struct file *attach(int fd)
{
    struct share_attach answer = {.wants_file = 1};
    int fds[MEMORIES] = {-1, -1, -1};
    struct stat stat;
    const long flags = preload_call(SYS_fcntl, fd, F_GETFL);
    if (flags < 0 || (flags & O_PATH) || preload_call(SYS_fstat, fd, (long)&stat) < 0 ||
        !S_ISREG(stat.st_mode) || major(stat.st_dev) != 0 || is_limited(RLIMIT_AS))
        return NULL;
    struct file *file = ask(fd, &answer, fds) ? file_new() : NULL;
    if (file) {
        const uint32_t count = file->page_count = answer.page_count;
        file->board = take_board(answer.board, fds[BOARD]);
        file->ring = map(fds[RING], sizeof *file->ring, PROT_READ | PROT_WRITE);
        if (count > 0 && (count & (count - 1)) == 0)
            file->window = map(fds[WINDOW], share_window_bytes(count), PROT_READ);
        file->ring_id = answer.ring;
        file->is_direct = flags & O_DIRECT;
        file->may_write = (flags & O_ACCMODE) != O_RDONLY &&
                          !(flags & (O_APPEND | O_DSYNC | O_DIRECT)) && !is_limited(RLIMIT_FSIZE);
        file->top = (uint64_t)preload_call(SYS_lseek, fd, 0, SEEK_CUR);
    }
    close_all(fds);
    if (!file || (file->board && file->ring))
        return file;
    file_put(file);
    return NULL;
}

/* ---- descriptors ----------------------------------------------------------------------------- */

uint32_t file_generation(int fd)
{
    if (fd < 0 || fd >= FDS)
        return 0;
    for (unsigned seen = top; seen <= (unsigned)fd;)
        atomic_compare_exchange_weak(&top, &seen, (unsigned)fd + 1);
    return 2 * rows[fd].generation + 1;
}

void files_forget(unsigned first, unsigned last)
{
    for (unsigned fd = first; fd <= last && fd < top; fd++) {
        rows[fd].generation++;
        file_put(atomic_exchange(&rows[fd].file, NULL));
        rows[fd].calls = 0;
    }
}

/* A3. The child of a vfork has descriptors of its own, but sees the files of its parent. */
static bool is_in_use(const struct file *file, int fd)
{
    return file->refs > 0 && file->fd == fd && preload_may_attach();
}

void file_replace_begin(int fd)
{
    const struct timespec nap = {.tv_nsec = REPLACE_NAP_NS};
    if (fd < 0 || fd >= FDS)
        return;
    rows[fd].replacers++;
    files_forget((unsigned)fd, (unsigned)fd);
    for (uint32_t i = 0; i < file_count && !preload_in_call; i++) {
        const uint64_t until_ns = is_in_use(&files[i], fd) ? preload_now_ns() + REPLACE_WAIT_NS : 0;
        while (is_in_use(&files[i], fd) && preload_now_ns() < until_ns)
            (void)preload_call(SYS_nanosleep, (long)&nap);
    }
}

void file_replace_end(int fd, bool is_done)
{
    if (fd < 0 || fd >= FDS)
        return;
    for (uint32_t i = 0; i < file_count && is_done; i++) {
        int same = fd;
        if (is_in_use(&files[i], fd))
            atomic_compare_exchange_strong(&files[i].fd, &same, -1);
    }
    files_forget((unsigned)fd, (unsigned)fd);
    rows[fd].replacers--;
}

void files_disown(void)
{
    for (struct file *file = files; file < files + file_count; file++) {
        const int fd = file->fd;
        if (fd < 0 || file->refs == (rows[fd].file == file ? 1 : 0))
            continue;
        file->fd = -1;
        files_forget((unsigned)fd, (unsigned)fd);
    }
}

static struct file *file_find(int fd)
{
    struct file *file = fd >= 0 && fd < FDS ? rows[fd].file : NULL;
    unsigned refs = file ? atomic_load_explicit(&file->refs, memory_order_relaxed) : 0;
    while (refs > 0 && !atomic_compare_exchange_weak(&file->refs, &refs, refs + 1))
        continue;
    if (refs == 0 || (rows[fd].file == file && file->generation == file_generation(fd)))
        return refs ? file : NULL;
    file_put(file);
    return NULL;
}

struct file *file_get(int fd)
{
    struct file *file = file_find(fd), *none = NULL;
    if (file || fd < 0 || fd >= FDS)
        return file;
    struct row *row = &rows[fd];
    unsigned calls = atomic_load_explicit(&row->calls, memory_order_relaxed);
    if (calls == ASKED)
        return NULL;
    const uint32_t generation = file_generation(fd);
    const bool is_hot = calls == HOT_CALLS || preload.is_eager;
    if (is_hot && (row->replacers > 0 || !preload_may_attach()))
        return NULL;
    if (!atomic_compare_exchange_strong(&row->calls, &calls, is_hot ? ASKED : calls + 1) ||
        !is_hot || !(file = attach(fd)))
        return NULL;
    file->generation = generation;
    file->fd = fd;
    if (!atomic_compare_exchange_strong(&row->file, &none, file))
        file_put(file);
    if (file_generation(fd) != generation) /* A1 */
        files_forget((unsigned)fd, (unsigned)fd);
    return file_find(fd);
}
