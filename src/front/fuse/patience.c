/* SPDX-License-Identifier: MIT */
/* How long programs wait for servers that do not answer.
 *
 * Problem. A program has a right to an answer within io_timeout. But the kernel may make several
 * requests for one call, one after the other: it reads a page of a mapping three times before it
 * gives up, and a program that changes names waits for the others in that directory. Each of these
 * requests would wait anew. And a program that was killed does not end before its request does.
 *
 * Way. Requests that follow a vain one at once, of the same thread or for the same inode, have
 * waited with it: the time counts from the first of them. The time of a program that is to end is
 * over.
 *
 *     request -> in vain? -> noted by thread and by inode -> next one within AFTER_NS: since then
 *     INTERRUPT -> its signals: killed? -> answered, and dropped
 *                               a signal that asks for the end? -> the same, later
 *
 * Invariants.
 * W1. However long others have waited, a request has LEAST_NS: servers may be back. But these times
 *     add up for programs in a queue of the kernel. So it has none while no leader of the map
 *     answers.
 * W2. A change that was dropped may have happened (client/dropped.c). The kernel has heard an
 *     error, so it forgets what it knows of the inode once the outcome is known.
 * W3. Requests that are answered soon are not disturbed by signals (I5 in fuse.c).
 * W4. The reactor reads "stat" and "syscall" only of a thread that cannot be in the middle of an
 *     exec (aside.c). "status" takes no lock.
 * W5. The kernel has only FUSE_BACKGROUND_MAX reads of pages, writebacks and RELEASEs under way.
 *     Others wait there, and we do not know since when. If all these seats were taken and no
 *     server answers, the next ones have waited with the vain ones. A write(2) is never held back.
 *     A writeback that gets a seat before any was vain has waited with the writes of its file.
 * W6. A call may wait for several locks of the kernel, and so for any other call. So while no
 *     leader answers, all requests end with the oldest one, or with a vain one that they follow.
 *     Only the time since the leader's last answer counts, and only that of this daemon. Reads and
 *     writebacks of pages are left out: bytes or programs would be lost sooner.
 * W7. A program that tries again and again looks like a queue. So a vain wait counts only until
 *     servers are back, and for one more io_timeout at most. For pages that time is HELD_NS:
 *     a failed writeback loses bytes, and a failed read may end its program.
 *
 * Limits. Tables of fixed size: who is displaced waits anew. Signals of programs that the mount's
 * process cannot see (another world of process numbers) are looked at as harmless ones.
 *
 * Not here. Requests that began to wait under an earlier daemon (silence.c). */
#include "front/fuse/patience.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/small_file.h"
#include "env/stop.h"
#include "front/fuse/aside.h"
#include "front/fuse/keep.h"
#include "front/fuse/silence.h"
#include "map/map.h"

#define AFTER_NS  (200 * NS_PER_MS)
#define HELD_NS   NS_PER_S
#define LEAST_NS  (50 * NS_PER_MS)
#define ASLEEP_NS (10 * NS_PER_MS) /* on a busy machine; all pauses are twice that */

enum { KERNEL = 1 };             /* who has waited, in a row of the whole mount */
enum { EXIT_BY_SIGNAL = 0x400 }; /* PF_SIGNALED of the kernel, shown since Linux 2.6 */

/* ---- time ------------------------------------------------------------------------------------ */

static struct fuse_waited *row_of(struct fuse_waited *table, uint64_t who)
{
    return &table[hash_u64(who) % FUSE_WAITED];
}

/* Since when has he waited, if the request is his? The time for which he has waited counts until
 * more_ns after io_timeout (W7). */
static uint64_t since_ns(const struct fuse_request *request, const struct fuse_waited *row,
                         uint64_t who, uint64_t more_ns)
{
    struct client *client = request->front->client;
    const uint64_t now_ns = request->begun_ns;
    const bool follows = who && row->who == who && now_ns < row->until_ns + AFTER_NS;
    const bool lasts = row->since_ns >= map_client_back_ns(client_map(client)) &&
                       now_ns < row->since_ns + client_options_of(client)->io_timeout_ns + more_ns;
    return follows && lasts && !PLANT(FUSE_WAITS_ANEW) ? row->since_ns : now_ns;
}

bool fuse_may_be_background(const struct fuse_request *request)
{
    const uint32_t opcode = request->head.opcode;
    return opcode == FUSE_READ || opcode == FUSE_WRITE || fuse_is_release(opcode);
}

bool fuse_is_of_df(const struct fuse_request *request)
{
    const uint32_t opcode = request->head.opcode;
    return opcode == FUSE_STATFS || ((opcode == FUSE_GETATTR || opcode == FUSE_STATX) &&
                                     request->head.nodeid == client_root(request->front->client));
}

bool fuse_is_cut_off(const struct fuse_front *front)
{
    return map_client_cut_off_ns(client_map(front->client)) < UINT64_MAX;
}

/* W1 */
static uint64_t least_end_ns(const struct fuse_front *front)
{
    return env_now_ns() + (fuse_is_cut_off(front) ? 0 : LEAST_NS);
}

static bool has_pages(const struct fuse_request *request)
{
    return request->head.opcode == FUSE_READ || request->writes_back;
}

/* W6. Since when do programs wait? The request is among the patients. */
static uint64_t outage_ns(const struct fuse_request *request)
{
    const struct fuse_front *front = request->front;
    const struct fuse_request *oldest = list_first(&front->patients, struct fuse_request, patient);
    const uint64_t vain_ns =
        since_ns(request, &front->outage, KERNEL, client_options_of(front->client)->io_timeout_ns);
    const uint64_t least_ns =
        MAX(map_client_cut_off_ns(client_map(front->client)), front->resumed_ns);
    return MAX(MIN(oldest->since_ns, vain_ns), least_ns);
}

/* W5. Since when has an earlier write of the file waited, with no answer to anybody? */
static uint64_t earlier_write_ns(const struct fuse_request *request)
{
    const struct fuse_front *front = request->front;
    const struct fuse_request *other;
    list_for_each (other, &front->backgrounds, background) {
        if (other->head.opcode == FUSE_WRITE && other->head.nodeid == request->head.nodeid &&
            other->since_ns > client_heard_ns(front->client))
            return other->since_ns;
    }
    return request->begun_ns;
}

/* When did the first of the requests come with which this one has waited? */
static uint64_t first_ns(const struct fuse_request *request)
{
    const struct fuse_front *front = request->front;
    struct client *client = front->client;
    struct fuse_waits *waits = front->waits;
    const uint64_t thread = request->head.pid, inode = request->head.nodeid;
    const uint64_t timeout_ns = client_options_of(client)->io_timeout_ns;
    const bool writes_back = request->writes_back;
    const uint64_t more_ns = has_pages(request) ? HELD_NS : timeout_ns;
    uint64_t own_ns = MIN(since_ns(request, row_of(waits->threads, thread), thread, timeout_ns),
                          since_ns(request, row_of(waits->inodes, inode), inode, more_ns));
    if (writes_back && front->background_count >= FUSE_BACKGROUND_MAX)
        own_ns = MIN(own_ns, earlier_write_ns(request));
    const bool may_be_held = /* W5 */
        fuse_may_be_background(request) && (request->head.opcode != FUSE_WRITE || writes_back);
    if (!may_be_held || (!client_is_silent(client) && map_client_view(client_map(client))))
        return own_ns;
    return MIN(own_ns,
               since_ns(request, &waits->background, KERNEL, writes_back ? HELD_NS : timeout_ns));
}

void fuse_patience_begin(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    const struct client_options *options = client_options_of(front->client);
    struct keep_request *kept = request->answer ? fuse_keep_row(request->buf) : NULL;
    request->since_ns = kept && kept->since_ns ? kept->since_ns : first_ns(request);
    if (kept) {
        kept->since_ns = request->since_ns;
        request->patience.until_ns = kept->until_ns;
    }
    list_push_back(&front->patients, &request->patient);
    if (fuse_is_of_df(request))
        fuse_silence_before_df(front);
    const bool is_earlier = request->since_ns < front->resumed_ns && !options->hard;
    uint64_t until_ns =
        is_earlier ? fuse_silence_await(request) : request->since_ns + options->io_timeout_ns;
    if (fuse_is_cut_off(front) && !has_pages(request))
        until_ns = MIN(until_ns, outage_ns(request) + options->io_timeout_ns);
    /* A wait for a lock drops it when a server has answered. */
    request->patience.until_ns =
        options->hard ? 0 : MAX(env_after_stop(until_ns), least_end_ns(front));
    client_patience_use(&request->patience);
}

/* W2 */
static may_yield void forget_changed(struct fuse_request *request)
{
    struct fuse_copy_file_range_in copy;
    struct fuse_drop drop;
    const uint32_t opcode = request->head.opcode;
    uint64_t ino = request->head.nodeid;
    if (opcode == FUSE_COPY_FILE_RANGE && request->head.len >= sizeof request->head + sizeof copy) {
        memcpy(&copy, request->buf->data + sizeof request->head, sizeof copy);
        ino = copy.nodeid_out;
    }
    fuse_drop_begins(request->front, &drop, ino);
    fuse_forget_pages(request, ino, 0, 0);
    fuse_drop_ends(request->front, &drop);
}

void fuse_patience_end(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    client_patience_use(NULL);
    if (request->patience.dropped && fuse_request_changes(request) &&
        fuse_row(request->head.opcode)->shows)
        forget_changed(request);
    const uint64_t until_ns = request->patience.until_ns;
    const bool is_over = client_is_due(until_ns) && fuse_is_cut_off(front);
    if (is_over)
        front->outage = (struct fuse_waited){KERNEL, outage_ns(request), env_now_ns()};
    list_remove(&request->patient);
    if (!request->patience.in_vain && !is_over) /* not each wait of the client says so */
        return;
    uint64_t thread = request->head.pid, inode = request->head.nodeid, now_ns = env_now_ns();
    *row_of(front->waits->threads, thread) =
        (struct fuse_waited){thread, request->since_ns, now_ns};
    if (request->head.opcode != FUSE_FLUSH && request->head.opcode != FUSE_RELEASE) /* no queue */
        *row_of(front->waits->inodes, inode) =
            (struct fuse_waited){inode, request->since_ns, now_ns};
    if (fuse_may_be_background(request) && front->background_count >= FUSE_BACKGROUND_MAX)
        front->waits->background = (struct fuse_waited){KERNEL, request->since_ns, now_ns};
}

void fuse_patience_ends(struct fuse_request *request)
{
    request->patience.until_ns = least_end_ns(request->front);
}

/* ---- signals --------------------------------------------------------------------------------- */

enum { GROUPS_MAX = 65536, GROUP_BYTES = 11 }; /* as Linux allows; ten digits and a blank */

char *fuse_caller_whole_status(const struct fuse_request *request)
{
    enum { BYTES = GROUPS_MAX * GROUP_BYTES + FUSE_CALLER_TEXT };
    char path[SMALL_FILE_THREAD_PATH], *text = mem_alloc(BYTES);
    if (small_file_read(small_file_of_thread(request->head.pid, "status", path), text, BYTES) > 0)
        return text;
    mem_free(text);
    return NULL;
}

/* A long row of groups must not push those of signals and capabilities out of the text. */
bool fuse_caller_status(const struct fuse_request *request, char text[FUSE_CALLER_TEXT])
{
    enum { KEPT_BYTES = (META_GROUPS_MAX + 1) * GROUP_BYTES };
    if (!fuse_thread_read(request->head.pid, "status", text))
        return false;
    if (strstr(text, "\nCapBnd:"))
        return true;
    char *whole = fuse_caller_whole_status(request);
    if (!whole)
        return false;
    const char *row = strstr(whole, "\nGroups:"), *end = row ? strchr(row + 1, '\n') : NULL;
    const char *cut = end && end - row > KEPT_BYTES ? memrchr(row, ' ', KEPT_BYTES) : end;
    if (cut)
        snprintf(text, FUSE_CALLER_TEXT, "%.*s%s", (int)(cut - whole), whole, end);
    mem_free(whole);
    return true;
}

uint32_t fuse_status_id(const char *text, const char *row)
{
    uint32_t id = FUSE_ID_UNKNOWN;
    const char *line = strstr(text, row);
    if (line) /* the last of four is for files */
        (void)sscanf(line + strlen(row), "%*u %*u %*u %u", &id);
    return id;
}

uint32_t fuse_caller_uid(const struct fuse_request *request)
{
    char text[FUSE_CALLER_TEXT];
    if (request->head.uid != FUSE_ID_UNKNOWN || !fuse_caller_status(request, text))
        return request->head.uid;
    return fuse_status_id(text, "\nUid:");
}

uint32_t fuse_caller_groups(const struct fuse_request *request, uint32_t groups[META_GROUPS_MAX])
{
    char text[FUSE_CALLER_TEXT];
    const char *line = fuse_caller_status(request, text) ? strstr(text, "\nGroups:") : NULL;
    uint32_t count = 0;
    char *end;
    for (line = line ? line + strlen("\nGroups:") : NULL; line && count < META_GROUPS_MAX;
         line = end) {
        while (*line == ' ' || *line == '\t')
            line++;
        groups[count] = (uint32_t)strtoul(line, &end, 10);
        if (end == line || *line == '\n')
            break;
        count++;
    }
    return count;
}

uint64_t fuse_status_mask(const char *text, const char *name)
{
    const char *line = strstr(text, name);
    while (line && (line == text || line[-1] != '\n')) /* the thread's name may hold anything */
        line = strstr(line + 1, name);
    return line ? strtoull(line + strlen(name), NULL, 16) : 0;
}

static uint64_t bit(int signo)
{
    return 1ULL << (signo - 1);
}

enum fuse_wish fuse_caller_wish(const struct fuse_request *request)
{
    char text[FUSE_CALLER_TEXT];
    const uint64_t end = bit(SIGINT) | bit(SIGTERM) | bit(SIGHUP) | bit(SIGQUIT);
    const uint64_t quiet = bit(SIGSTOP) | bit(SIGTSTP) | bit(SIGTTIN) | bit(SIGTTOU) |
                           bit(SIGCONT) | bit(SIGCHLD) | bit(SIGURG) | bit(SIGWINCH);
    if (!fuse_caller_status(request, text))
        return FUSE_STAYS;
    uint64_t own = fuse_status_mask(text, "SigPnd:");
    if (own & bit(SIGKILL)) /* the kernel makes one of each signal that ends a program */
        return FUSE_KILLED;
    uint64_t seen = (own | fuse_status_mask(text, "ShdPnd:")) & ~fuse_status_mask(text, "SigBlk:") &
                    ~fuse_status_mask(text, "SigIgn:");
    seen &= ~quiet | fuse_status_mask(text, "SigCgt:");
    if (seen == 0)
        return FUSE_UNAWARE;
    return seen & end ? FUSE_WANTS_END : FUSE_STAYS;
}

bool fuse_caller_exits(const struct fuse_request *request)
{
    char text[FUSE_CALLER_TEXT];
    unsigned flags = 0;
    /* W4: an exec closes files, too. But only a thread that ends has no memory by then. */
    if (!fuse_caller_status(request, text) || !strstr(text, "\nThreads:") ||
        strstr(text, "\nVmSize:") || !fuse_thread_read(request->head.pid, "stat", text))
        return false;
    const char *rest = strrchr(text, ')'); /* the name before it may hold anything */
    return rest && sscanf(rest, ") %*c %*d %*d %*d %*d %*d %u", &flags) == 1 &&
           (flags & EXIT_BY_SIGNAL);
}

/* W4. A thread that has its answer is at another call, or another thread has its number by now. */
static may_yield bool call_read_once(const struct fuse_request *request, bool runs_on,
                                     char text[FUSE_CALLER_TEXT])
{
    if (request->replied)
        return false;
    if ((runs_on || request->again) && request->device->aside)
        return fuse_aside_read(request->device->aside, request->head.pid, "syscall", text);
    return fuse_thread_read(request->head.pid, "syscall", text);
}

/* The thread's system call. The kernel shows it only of a thread that sleeps, and this one may have
 * made its request a moment ago. One that does not wait for us (asynchronous I/O) may run on. */
static may_yield bool call_read(const struct fuse_request *request, bool runs_on,
                                char text[FUSE_CALLER_TEXT])
{
    for (uint64_t pause_ns = 20 * NS_PER_US;; pause_ns *= 2) {
        if (!call_read_once(request, runs_on, text))
            return false;
        if (strncmp(text, "running", 7) != 0 || pause_ns > ASLEEP_NS)
            return true;
        fiber_sleep(pause_ns);
    }
}

long fuse_caller_call(const struct fuse_request *request)
{
    char text[FUSE_CALLER_TEXT], *end;
    if (!call_read(request, false, text))
        return -1;
    long number = strtol(text, &end, 10);
    return end == text ? -1 : number;
}

static bool is_among(long number, const long *calls, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (number == calls[i])
            return true;
    }
    return false;
}

bool fuse_caller_may_chown(const struct fuse_request *request)
{
    static const long calls[] = {
#ifdef SYS_chown
        SYS_chown,
        SYS_lchown,
#endif
        SYS_fchown,
        SYS_fchownat,
#ifdef __x86_64__
        /* Those of i386. No 64-bit call with such a number sends a SETATTR. */
        212, /* chown32 */
        198, /* lchown32 */
        207, /* fchown32 */
        298, /* fchownat */
#endif
    };
    const long number = fuse_caller_call(request);
    return number < 0 || is_among(number, calls, ARRAY_COUNT(calls));
}

bool fuse_caller_may_remove_xattr(const struct fuse_request *request)
{
    enum { REMOVEXATTRAT = 466 }; /* of Linux 6.13, on all machines */
    static const long calls[] = {SYS_removexattr, SYS_lremovexattr, SYS_fremovexattr,
                                 REMOVEXATTRAT};
    const long number = fuse_caller_call(request);
    return number < 0 || is_among(number, calls, ARRAY_COUNT(calls));
}

/* The caller asks for a lock. So the call is fcntl or fcntl64, whatever its number. */
bool fuse_caller_waits_for_ofd(const struct fuse_request *request)
{
    char text[FUSE_CALLER_TEXT];
    unsigned command;
    return call_read(request, false, text) && sscanf(text, "%*d %*x %x", &command) == 1 &&
           command == F_OFD_SETLKW;
}

/* Calls that ask for attributes by no open file, and have no lock then. */
static bool only_looks(long number)
{
    static const long calls[] = {
#ifdef SYS_stat /* not on machines that are younger than the others */
        SYS_stat,       SYS_lstat,    SYS_open,     SYS_access,
#endif
#ifdef SYS_newfstatat
        SYS_newfstatat,
#endif
#ifdef SYS_openat2
        SYS_openat2,
#endif
#ifdef SYS_faccessat2
        SYS_faccessat2,
#endif
        SYS_fstat,      SYS_statx,    SYS_openat,   SYS_faccessat, SYS_execve,
        SYS_execveat,   SYS_truncate, SYS_getxattr, SYS_lgetxattr, SYS_fgetxattr,
    };
    return is_among(number, calls, ARRAY_COUNT(calls));
}

/* Those that have the inode's. chown and removexattr are left out: in 32-bit programs, their
 * numbers are those of truncate and fstat. */
static bool looks_locked(long number)
{
    static const long calls[] = {
#ifdef SYS_chmod
        SYS_chmod,    SYS_lchown,
#endif
        SYS_fchmod,   SYS_fchmodat,  SYS_fchown,    SYS_fchownat,     SYS_utimensat,
        SYS_setxattr, SYS_lsetxattr, SYS_fsetxattr, SYS_lremovexattr, SYS_fremovexattr,
    };
    return is_among(number, calls, ARRAY_COUNT(calls));
}

static bool is_link(long number)
{
    static const long calls[] = {
#ifdef SYS_link
        SYS_link,
#endif
        SYS_linkat,
    };
    return is_among(number, calls, ARRAY_COUNT(calls));
}

/* Of the calls that name an open file, only lseek has the lock. The thread waits for our answer, so
 * it goes to sleep sooner or later. */
enum fuse_lock_state fuse_thread_has_lock(const struct fuse_request *request, bool by_file)
{
    enum { LSEEK_32 = 19, LLSEEK_32 = 140, X32_CALLS = 1 << 30 }; /* of 32-bit programs */
    char text[FUSE_CALLER_TEXT];
    long number;
    unsigned long third;
    bool seen;
    do {
        seen = call_read(request, false, text);
    } while (seen && strncmp(text, "running", 7) == 0 && !request->again);
    if (!seen || sscanf(text, "%ld %*x %*x %lx", &number, &third) != 2 || number < 0)
        return FUSE_MAY_HAVE_LOCK;
    if (!by_file)
        return only_looks(number)     ? FUSE_HAS_NO_LOCK
               : looks_locked(number) ? FUSE_HAS_LOCK
               : is_link(number)      ? FUSE_HAS_DIR_LOCK
                                      : FUSE_MAY_HAVE_LOCK;
    if (number == SYS_lseek)
        return FUSE_HAS_LOCK;
    const bool may_seek =
        (number == LSEEK_32 && third == SEEK_END) || number == LLSEEK_32 || number >= X32_CALLS;
    return may_seek ? FUSE_MAY_HAVE_LOCK : FUSE_HAS_NO_LOCK;
}

enum fuse_lock_state fuse_caller_lock(const struct fuse_request *request, bool by_file)
{
    const struct fuse_device *device = request->device;
    return device->has_lock ? device->has_lock(request, by_file) : FUSE_MAY_HAVE_LOCK;
}

struct fuse_write_call fuse_caller_write(const struct fuse_request *request, bool runs_on)
{
    char text[FUSE_CALLER_TEXT];
    long number;
    unsigned long count, offset;
    unsigned flags;
    if (!call_read(request, runs_on, text) ||
        sscanf(text, "%ld %*x %*x %lx %lx %*x %x", &number, &count, &offset, &flags) != 4)
        return (struct fuse_write_call){0};
    if (number == SYS_write)
        return (struct fuse_write_call){.buffers = 1, .bytes = count};
    if (number == SYS_pwrite64)
        return (struct fuse_write_call){.buffers = 1, .bytes = count, .end = offset + count};
    if (number != SYS_writev && number != SYS_pwritev && number != SYS_pwritev2)
        return (struct fuse_write_call){0};
    return (struct fuse_write_call){.flags = number == SYS_pwritev2 ? (int)flags : 0,
                                    .buffers = (uint32_t)count};
}

bool fuse_thread_renames(const struct fuse_request *request)
{
    static const long renames[] = {
#ifdef SYS_rename /* not on machines that are younger than the others */
        SYS_rename,
#endif
#ifdef __x86_64__ /* the numbers that 32-bit programs use; of calls without names in others */
        38,           302,           353,
#endif
        SYS_renameat, SYS_renameat2, SYS_io_uring_enter,
    };
    long number = fuse_caller_call(request);
    for (uint32_t i = 0; i < ARRAY_COUNT(renames); i++) {
        if (number == renames[i])
            return true;
    }
    return number < 0;
}

bool fuse_thread_replaces_none(const struct fuse_request *request)
{
    char text[FUSE_CALLER_TEXT];
    long number;
    unsigned long flags;
    return call_read(request, false, text) &&
           sscanf(text, "%ld %*x %*x %*x %*x %lx", &number, &flags) == 2 &&
           number == SYS_renameat2 && (flags & RENAME_NOREPLACE);
}

static bool is_adding(long number)
{
    static const long calls[] = {
#ifdef SYS_mkdir /* not on machines that are younger than the others */
        SYS_mkdir,   SYS_mknod,   SYS_link,   SYS_symlink,
#endif
        SYS_mkdirat, SYS_mknodat, SYS_linkat, SYS_symlinkat,
    };
    return is_among(number, calls, ARRAY_COUNT(calls));
}

bool fuse_thread_adds_name(const struct fuse_request *request)
{
    return is_adding(fuse_caller_call(request));
}

/* A 32-bit program has other numbers. Those of its stat(2) are not among these. */
bool fuse_thread_changes_name(const struct fuse_request *request)
{
    static const long calls[] = {
#ifdef SYS_open
        SYS_open,   SYS_creat,    SYS_unlink,   SYS_rmdir,     SYS_rename,
#endif
        SYS_openat, SYS_unlinkat, SYS_renameat, SYS_renameat2,
    };
    const long number = fuse_caller_call(request);
    return is_adding(number) || is_among(number, calls, ARRAY_COUNT(calls));
}
