/* SPDX-License-Identifier: MIT */
/* The daemon's side of the fast path (the program's is src/preload).
 *
 * Problem. A system call costs more than the copy of a page, and a request that wakes the daemon
 * costs a hundred times that. Programs want answers in their own process. They must see all that
 * the kernel would show them, and nothing that it would not.
 *
 * Way. The daemon shares three kinds of memory (format/share.h):
 *
 *     the board    one for the mount     version words of inodes       anybody reads
 *     a window     one for a hot file    its size, and pages of it     who has it open reads
 *     a ring       one for a handle      reads and writes, with data   who has that handle writes
 *
 * A program asks for them by an ioctl on its descriptor. So the kernel says what he has open, and
 * the memory goes when the handle does. The same kind of ioctl is the ring's doorbell. So waiting,
 * signals and the next daemon are as for any request, and a program needs no descriptor of ours.
 *
 * A program that asks often for one path has it *watched*: the daemon gets leases on all of it, and
 * names the words that cover it. The program then keeps the kernel's answer while these stay.
 *
 * Invariants.
 * Q1. A word grows before a request of this mount changes its inode, and before a recall is
 *     answered. Nothing is promised while such a request is under way.
 * Q2. Each promise ends with its lease, so a daemon that stands still leaves nothing true.
 * Q3. Each promise ends with its daemon, before the next one can begin: Linux marks the board.
 * Q4. Whatever the daemon refuses, the kernel does. So errors are always the kernel's.
 * Q5. Memory goes only to a socket of the user who asks. The socket's name proves nothing: anybody
 *     reads it in /proc, and may take it here if the program is in another network namespace.
 *
 * Limits. Inodes that share a word end each other's promises. Everybody sees words grow. */
#include "front/fuse/share.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "front/fuse/patience.h"
#include "front/fuse/root.h"

/* The kernel does not say which inode loses a name. This word stands for all of them. */
enum { NAMES_WORD = 0 };
enum { CHANGES = 1, WRITES = 2, READS = 4 };

struct fuse_share *share_new(struct fuse_front *front)
{
    struct fuse_share *share = mem_zalloc(sizeof *share);
    share->front = front;
    htable_init(&share->windows);
    htable_init(&share->rings);
    list_init(&share->by_use);
    list_init(&share->polled);
    return share;
}

/* ---- what changes ---------------------------------------------------------------------------- */

uint32_t share_word(uint64_t ino)
{
    return 1 + (uint32_t)(hash_u64(ino) % (SHARE_WORDS - 1));
}

void share_bump(struct fuse_share *share, uint32_t word)
{
    if (share->board)
        __atomic_add_fetch(&share->board->words[word], 1, __ATOMIC_SEQ_CST);
}

static void count(struct fuse_share *share, const struct share_touch *touch, int more)
{
    struct share_busy *busy = &share->busy[touch->word];
    busy->changes = (uint16_t)(busy->changes + more);
    busy->writes = (uint16_t)(busy->writes + (touch->kinds & WRITES ? more : 0));
    busy->reads = (uint16_t)(busy->reads + (touch->kinds & READS ? more : 0));
}

/* ino 0: NAMES_WORD. */
static void touch(struct fuse_request *request, uint64_t ino, uint32_t kinds)
{
    struct fuse_share *share = request->front->share;
    struct share_touches *touches = request->touches;
    struct window *window = ino ? window_find(share, ino) : NULL;
    assert(touches->count < SHARE_TOUCHES_MAX);
    struct share_touch *new = &touches->all[touches->count++];
    *new = (struct share_touch){ino ? share_word(ino) : NAMES_WORD, kinds};
    count(share, new, 1);
    share_bump(share, new->word);
    if (window && (kinds & READS))
        window_kernel_gets_pages(window);
    if (window && (kinds & WRITES))
        window_close(window, true);
}

void share_writes(struct fuse_request *request, uint64_t ino)
{
    touch(request, ino, WRITES);
}

/* A write that is not direct leaves its pages in the kernel, as a read does. Only writes tell of
 * flags that came after the open, by fcntl or by a remount. */
static uint32_t kinds_of_write(const struct fuse_request *request, const struct fuse_write_in *in)
{
    struct fuse_handle *row = fuse_handle_row(&request->front->handles, in->fh);
    if (row && (in->flags & (O_DSYNC | O_APPEND)))
        row->writes_plainly = false;
    return WRITES | (row && row->direct && !(in->write_flags & FUSE_WRITE_CACHE) ? 0 : READS);
}

void share_begin(struct fuse_request *request, struct share_touches *ret_touches)
{
    const uint64_t ino = request->head.nodeid;
    const uint32_t opcode = request->head.opcode;
    struct reader args = request->args;
    union {
        uint64_t other; /* RENAME and LINK begin with it */
        struct fuse_write_in write;
        struct fuse_copy_file_range_in copy;
    } in = {0};
    ret_touches->count = 0;
    request->touches = ret_touches;
    reader_copy(&args, &in, (uint32_t)MIN(reader_left(&args), sizeof in));
    if (opcode == FUSE_WRITE)
        touch(request, ino, kinds_of_write(request, &in.write));
    else if (opcode == FUSE_READ)
        touch(request, ino, READS);
    else if (opcode == FUSE_SETATTR || opcode == FUSE_FALLOCATE)
        touch(request, ino, WRITES);
    else if (fuse_row(opcode)->shows)
        touch(request, ino, CHANGES);
    const bool renames = opcode == FUSE_RENAME || opcode == FUSE_RENAME2;
    if (renames || opcode == FUSE_LINK)
        touch(request, fuse_ino_of(request->front, in.other), CHANGES);
    if (renames || opcode == FUSE_UNLINK || opcode == FUSE_RMDIR)
        touch(request, 0, CHANGES);
    if (opcode == FUSE_COPY_FILE_RANGE)
        touch(request, in.copy.nodeid_out, WRITES);
}

void share_end(struct fuse_request *request)
{
    for (uint32_t i = 0; i < request->touches->count; i++)
        count(request->front->share, &request->touches->all[i], -1);
    request->touches = NULL;
}

void share_recall(struct fuse_share *share, uint64_t ino)
{
    struct window *window = window_find(share, ino);
    share_bump(share, share_word(ino));
    if (window)
        window_close(window, false);
}

void share_opened(struct fuse_share *share, const struct client_file *file)
{
    struct window *window = window_find(share, client_file_ino(file));
    if (window && !window->is_alone && client_file_is_mixed(file))
        window_close(window, true); /* W3 */
    else if (window && client_options_of(share->front->client)->believe_ns)
        window_close(window, false); /* nobody recalls, and an open sees what was closed */
}

/* ---- memory ---------------------------------------------------------------------------------- */

/* A file that nobody may open cannot be opened again for writing, by way of /proc. */
static int for_readers(int fd)
{
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    const int reader = open(path, O_RDONLY | O_CLOEXEC);
    if (reader >= 0 && fchmod(fd, 0) == 0)
        return reader;
    if (reader >= 0)
        close(reader);
    return -1;
}

/* The seals keep a program from taking pages away under us. */
void *share_map(const char *name, uint64_t bytes, bool programs_write, int *ret_fd)
{
    const int fd = memfd_create(name, MFD_CLOEXEC | MFD_ALLOW_SEALING);
    void *memory = MAP_FAILED;
    if (fd >= 0 && ftruncate(fd, (off_t)bytes) == 0 &&
        fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) == 0)
        memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, fd, 0);
    *ret_fd = memory == MAP_FAILED ? -1 : programs_write ? fd : for_readers(fd);
    if (*ret_fd < 0)
        log_debug("fuse-share", "what=%s error=%s effect=\"the kernel serves the program\"", name,
                  error_name(-errno));
    if (*ret_fd < 0 && memory != MAP_FAILED)
        munmap(memory, bytes);
    if (fd >= 0 && fd != *ret_fd)
        close(fd);
    return *ret_fd < 0 ? NULL : memory;
}

/* Q3. This thread has no robust mutex of the C library, whose list ours replaces. */
static int make_board(struct fuse_share *share)
{
    struct share_board *board = share_map("claudefs-board", sizeof *board, false, &share->board_fd);
    if (!board)
        return -ENOMEM;
    share->robust_entry.next = &share->robust.list;
    share->robust = (struct robust_list_head){
        .list = {&share->robust_entry},
        .futex_offset = (long)((uintptr_t)&board->owner - (uintptr_t)&share->robust_entry)};
    if (syscall(SYS_set_robust_list, &share->robust, sizeof share->robust) < 0) {
        munmap(board, sizeof *board);
        close(share->board_fd);
        return -ENOMEM;
    }
    board->owner = (uint32_t)syscall(SYS_gettid);
    share->board = board;
    share->board_id = env_entropy_u64() | 1;
    return 0;
}

/* Q5. A connection to the program's socket, or -errno. */
static int connect_to(uint64_t name, uint32_t uid)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    const int bytes =
        snprintf(to.sun_path + 1, sizeof to.sun_path - 1, SHARE_SOCKET, (unsigned long long)name);
    const socklen_t to_bytes = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + bytes);
    struct ucred peer;
    socklen_t peer_bytes = sizeof peer;
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return -errno;
    if (connect(fd, (const struct sockaddr *)&to, to_bytes) == 0 &&
        getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &peer_bytes) == 0 && peer.uid == uid)
        return fd;
    close(fd);
    return -EPERM;
}

static int send_fds(int to, uint64_t proof, const int *fds, uint32_t count)
{
    union {
        struct cmsghdr head;
        char bytes[CMSG_SPACE(3 * sizeof *fds)];
    } control = {.head = {.cmsg_len = CMSG_LEN(count * sizeof *fds),
                          .cmsg_level = SOL_SOCKET,
                          .cmsg_type = SCM_RIGHTS}};
    const struct msghdr message = {.msg_iov = &(struct iovec){&proof, sizeof proof},
                                   .msg_iovlen = 1,
                                   .msg_control = &control,
                                   .msg_controllen = CMSG_SPACE(count * sizeof *fds)};
    memcpy(CMSG_DATA(&control.head), fds, count * sizeof *fds);
    return sendmsg(to, &message, MSG_NOSIGNAL) < 0 ? -errno : 0;
}

static int attach_to(struct fuse_request *request, uint64_t fh, struct share_attach *attach)
{
    struct fuse_share *share = request->front->share;
    int fds[3] = {share->board_fd, -1, -1};
    const uint32_t uid = fuse_caller_uid(request);
    const int to = connect_to(attach->socket, uid);
    if (to < 0)
        return to;
    attach->page_count = 0;
    int result = attach->wants_file ? ring_attach(share, fh, uid, attach, fds + 1) : 0;
    attach->proof = env_entropy_u64();
    attach->board = share->board_id;
    attach->now_ns = env_now_ns();
    if (result == 0)
        result = send_fds(to, attach->proof, fds, 1 + (fds[1] >= 0) + (fds[2] >= 0));
    close(to);
    return result;
}

/* ---- watches --------------------------------------------------------------------------------- */

static int add_mark(const struct fuse_share *share, struct share_watch *watch, uint32_t word)
{
    if (watch->mark_count == SHARE_MARKS_MAX || share->busy[word].changes > 0) /* Q1 */
        return -ESTALE;
    watch->marks[watch->mark_count++] = (struct share_mark){word, share->board->words[word]};
    return 0;
}

static void keep_for(struct share_watch *watch, uint64_t duration_ns)
{
    watch->until_ns = MIN(watch->until_ns, duration_ns ? env_now_ns() + duration_ns : 0);
}

/* Servers judge whether he may search the directories. Returns how many names there were. */
static may_yield int walk(struct fuse_request *request, struct share_watch *watch,
                          struct wire_attr *ret_attr)
{
    struct client *client = request->front->client;
    const struct client_cred cred = {.uid = fuse_caller_uid(request),
                                     .gid = request->head.gid,
                                     .groups = request->groups,
                                     .group_count = fuse_caller_groups(request, request->groups)};
    uint64_t ino = request->head.nodeid, asked_ns = env_now_ns();
    int result = 0, names = 0;
    for (const char *at = watch->path; result == 0 && *(at += strspn(at, "/"));) {
        const struct slice name = slice_of(at, strcspn(at, "/"));
        at += name.bytes;
        if (slice_equal(name, slice_of(".", 1)))
            continue;
        asked_ns = env_now_ns();
        result = slice_equal(name, slice_of("..", 2))
                     ? -ESTALE
                     : add_mark(request->front->share, watch, share_word(ino));
        if (result == 0)
            result = client_lookup(client, &cred, ino, name, ret_attr);
        if (result == 0)
            keep_for(watch, client_keep_name_ns(client, ino, ret_attr, asked_ns));
        ino = ret_attr->ino;
        names++;
    }
    if (result == 0 && names == 0)
        result = client_getattr(client, &cred, ino, ret_attr);
    if (result == 0)
        result = add_mark(request->front->share, watch, share_word(ret_attr->ino));
    if (result == 0)
        keep_for(watch, client_keep_attr_ns(client, ret_attr, asked_ns));
    return result < 0 ? result : names;
}

/* A file that is being written gets new times without a request. */
static may_yield int watch_path(struct fuse_request *request, struct share_watch *watch)
{
    struct fuse_share *share = request->front->share;
    struct wire_attr attr = {0};
    watch->path[SHARE_PATH_MAX - 1] = 0;
    watch->mark_count = 0;
    watch->until_ns = UINT64_MAX;
    int result = walk(request, watch, &attr);
    if (result == 0 || (result > 0 && !S_ISDIR(attr.mode) && attr.nlink > 1))
        result = add_mark(share, watch, NAMES_WORD);
    if (result >= 0)
        result = client_count_blocks(request->front->client, &attr);
    if (result < 0 || watch->until_ns == 0 || (attr.flags & (ATTR_WRITER | ATTR_WRITERS)))
        return -ESTALE; /* and no hint why: he may have tried a name that is not his to know */
    const struct file_time times[] = {attr.atime, attr.mtime, attr.ctime};
    for (uint32_t i = 0; i < ARRAY_COUNT(times); i++) {
        watch->seconds[i] = file_time_split(times[i]).tv_sec;
        watch->nanoseconds[i] = (uint32_t)file_time_split(times[i]).tv_nsec;
    }
    watch->board = share->board_id;
    watch->ino = fuse_shown_ino(request->front, attr.ino);
    watch->size = attr.size;
    watch->blocks = attr.blocks;
    watch->mode = attr.mode;
    watch->nlink = attr.nlink;
    return 0;
}

/* ---- ioctls ---------------------------------------------------------------------------------- */

int share_ioctl(struct fuse_request *request, const struct fuse_ioctl_in *in)
{
    struct fuse_share *share = request->front->share;
    struct {
        struct fuse_ioctl_out head;
        union {
            uint64_t magic;
            struct share_attach attach;
            struct share_wait wait;
            struct share_watch watch;
        };
    } out = {0};
    const bool waits = in->cmd == SHARE_WAIT;
    if ((!waits && in->cmd != SHARE_ATTACH && in->cmd != SHARE_WATCH) ||
        request->front->options.share_bytes == 0)
        return -ENOTTY;
    int result = fuse_take(request, &out.magic, _IOC_SIZE(in->cmd));
    if (result == 0 && !waits && out.magic != SHARE_MAGIC)
        return -ENOTTY;
    if (result == 0 && !share->board)
        result = make_board(share);
    if (result == 0)
        result = waits                     ? ring_wait(request, in->fh, &out.wait)
                 : in->cmd == SHARE_ATTACH ? attach_to(request, in->fh, &out.attach)
                                           : watch_path(request, &out.watch);
    out.magic = ~SHARE_MAGIC; /* another file system would not answer so */
    return result < 0 ? result
                      : fuse_reply(request, &out,
                                   (uint32_t)sizeof out.head + (waits ? 0 : _IOC_SIZE(in->cmd)));
}
