/* SPDX-License-Identifier: MIT */
/* Notifications for which the kernel waits, from a process of their own.
 *
 * Problem. When the kernel is to drop pages, it waits for those that are locked, and such a page
 * may wait for an answer of ours. If the daemon is killed meanwhile, it cannot end: a thread of it
 * is in the kernel, and nobody answers. Its keeper would wait for ever.
 *
 * Way. The daemon starts a *notifier* and sends it these messages. The notifier writes them to the
 * device, each by a thread of the kernel, and says how that ended. If the daemon dies, the notifier
 * ends when the next daemon has answered what the kernel waits for. The notifier also makes the
 * system calls of visits (visitor.c), which wait for the daemon in the same way. It keeps a place
 * of the mount for them (place.c).
 *
 * A store sets the file's size first, and then waits for its page. The daemon has to know when the
 * size is there (sizes.c). So a thread of our own writes a store, and we say when it is asleep.
 *
 * Crash. The notifier dies: the daemon crashes at once, too. It could not have pages dropped any
 * more. The next daemon has a new notifier, and drops them all. The daemon dies: the notifier goes
 * on until it has noted the end of the calls that the next one waits for (stragglers.c).
 *
 * Limits. If there is no next daemon, it may stay until the connection is aborted (umount -f).
 * Without /proc, nobody sees that a store is asleep. One that sleeps for another reason, such as
 * memory that was swapped out, has no size set yet. */
#include "front/fuse/keep.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "env/blocking.h"
#include "env/linux.h"
#include "front/fuse/aside.h"
#include "front/fuse/place.h"
#include "front/fuse/visitor.h"

enum {
    MESSAGE_BYTES = FUSE_STORE_BYTES + 64, /* or a name; and some numbers */
    THREADS_MAX = 256,                     /* for visits, and as many for stores */
};
#define WATCH_MIN_NS (200 * NS_PER_US)
#define WATCH_MAX_NS (100 * NS_PER_MS)

enum deed {
    WRITES, /* data, to the device */
    STORES, /* the same; an answer with EINPROGRESS may come before the last one */
    VISITS, /* data has a struct errand */
    PLACES, /* once; the answer comes when the place is made */
    DEEDS
};

/* The texts travel beside the errand. An empty one stands for NULL. */
struct errand {
    struct fuse_errand errand;
    char lobby[NAME_MAX + 1];
    char name[NAME_MAX + 1];
    char attribute[NAME_MAX + 1];
};

struct message {
    uint64_t id;
    int64_t result; /* in the answer */
    uint32_t bytes;
    uint32_t missing; /* bytes after them that cannot be read */
    uint32_t device_number;
    enum deed deed;
    uint8_t data[MESSAGE_BYTES];
};

/* ---- the notifier ------------------------------------------------------------------------ */

/* The calls that are noted in the kept memory. */
struct noted {
    struct fuse_calls *calls;
    uint64_t life;
    uint32_t count;
    struct waitq ended;
};

struct job {
    struct noted *noted;
    struct fuse_call *row; /* NULL: its call is not noted */
    int socket;
    int device;
    struct fuse_place place;
    struct blocking *threads[DEEDS]; /* NULL: none was needed yet */
    uint32_t thread;                 /* that writes the store; it sets that itself */
    bool done;
    struct waitq wait;
    struct message message;
};

/* Errors of fuse_call_begin. */
static int note_call(struct job *job)
{
    const struct message *message = &job->message;
    struct fuse_call call = {.life = job->noted->life, .effect = FUSE_CHANGES_PAGES};
    struct fuse_errand errand;
    memcpy(&errand, message->data, sizeof errand);
    if (message->deed == VISITS && errand.brings_size)
        call.ino = errand.node;
    else if (message->deed == WRITES || message->deed == STORES)
        call = fuse_call_of(call.life, slice_of(message->data, message->bytes));
    const int result = fuse_call_begin(job->noted->calls, call, &job->row);
    job->noted->count += job->row != NULL;
    return result;
}

static void note_end(struct job *job)
{
    job->noted->count -= job->row != NULL;
    fuse_call_end(&job->row, job->noted->life);
    waitq_wake_all(&job->noted->ended);
}

static int64_t do_visit(void *arg)
{
    const struct job *job = arg;
    struct errand sent;
    /* No signal ends a wait for the inode's lock. If this thread had the device then, a mount whose
     * processes are all dead would live on, and who has the lock would wait for it for ever. */
    (void)close_range((unsigned)job->device, (unsigned)job->device, CLOSE_RANGE_UNSHARE);
    memcpy(&sent, job->message.data, sizeof sent);
    sent.errand.lobby = sent.lobby;
    sent.errand.name = *sent.name ? sent.name : NULL;
    sent.errand.attribute = *sent.attribute ? sent.attribute : NULL;
    /* -1 would mean an error */
    return fuse_visitor_run(&sent.errand, &job->place, job->message.device_number) + 1;
}

static may_yield void send_result(struct job *job, int64_t result)
{
    struct message message = {.id = job->message.id, .result = result};
    const struct iovec part = {&message, offsetof(struct message, data)};
    note_end(job);
    (void)linux_fd_writev(job->socket, &part, 1); /* nobody may be there any more */
}

/* Returns how many parts it has. */
static int parts_of(struct message *message, struct iovec ret_parts[2])
{
    ret_parts[0] = (struct iovec){message->data, message->bytes};
    ret_parts[1] = (struct iovec){NULL, message->missing};
    return message->missing ? 2 : 1;
}

static int64_t do_store(void *arg)
{
    struct job *job = arg;
    struct iovec parts[2];
    const int count = parts_of(&job->message, parts);
    __atomic_store_n(&job->thread, (uint32_t)gettid(), __ATOMIC_RELEASE);
    return writev(job->device, parts, count);
}

static bool is_asleep(const struct job *job)
{
    char text[FUSE_CALLER_TEXT];
    const uint32_t thread = __atomic_load_n(&job->thread, __ATOMIC_ACQUIRE);
    return thread != 0 && fuse_thread_read(thread, "status", text) && strstr(text, "\nState:\tD");
}

static may_yield void store_fiber(void *arg)
{
    struct job *job = arg;
    job->message.result = blocking_call(job->threads[STORES], do_store, job);
    job->done = true;
    waitq_wake_all(&job->wait);
}

static may_yield int64_t watch_store(struct job *job)
{
    uint64_t pause_ns = WATCH_MIN_NS;
    waitq_init(&job->wait);
    fiber_spawn("fuse-store", store_fiber, job);
    while (!job->done && !is_asleep(job)) {
        (void)waitq_wait(&job->wait, env_now_ns() + pause_ns);
        pause_ns = MIN(2 * pause_ns, WATCH_MAX_NS);
    }
    if (!job->done)
        send_result(job, -EINPROGRESS);
    while (!job->done)
        (void)waitq_wait(&job->wait, 0);
    return job->message.result;
}

static int64_t do_make_place(void *arg)
{
    struct job *job = arg;
    return fuse_place_make(&job->place, job->message.device_number);
}

static int64_t do_keep_place(void *arg)
{
    const struct job *job = arg;
    fuse_place_keep(&job->place, job->message.device_number);
    return 0;
}

static may_yield void tend_place(struct job *job)
{
    struct blocking *thread = job->threads[PLACES];
    const bool is_made = thread && blocking_call(thread, do_make_place, job) > 0;
    send_result(job, is_made);
    if (is_made)
        (void)blocking_call(thread, do_keep_place, job);
}

static may_yield void job_fiber(void *arg)
{
    struct job *job = arg;
    struct iovec parts[2];
    const int count = parts_of(&job->message, parts);
    const enum deed deed = job->message.deed;
    if (note_call(job) < 0)
        send_result(job, -ESRCH);
    else if (deed == VISITS)
        send_result(job, job->threads[deed] ? blocking_call(job->threads[deed], do_visit, job) : 0);
    else if (deed == PLACES)
        tend_place(job);
    else if (job->threads[deed])
        send_result(job, watch_store(job));
    else
        send_result(job, linux_fd_writev_apart(job->device, parts, count));
    mem_free(job);
}

/* The daemon has ended. */
static may_yield void await_noted(struct noted *noted)
{
    const uint64_t end_ns = env_now_ns() + FUSE_STRAGGLE_NS;
    while (noted->count > 0 && waitq_wait(&noted->ended, end_ns) == 0)
        continue;
}

static may_yield void notifier_fiber(void *arg)
{
    struct job *origin = arg;
    for (;;) {
        struct job *job = mem_alloc(sizeof *job);
        *job = *origin;
        if (linux_fd_read(job->socket, &job->message, sizeof job->message) <= 0) {
            await_noted(origin->noted);
            _exit(0);
        }
        const enum deed deed = job->message.deed;
        if (deed != WRITES && !origin->threads[deed] &&
            blocking_new(1, THREADS_MAX, &origin->threads[deed]) == 0)
            job->threads[deed] = origin->threads[deed];
        fiber_spawn("fuse-notify", job_fiber, job);
    }
}

[[noreturn]] static void notifier_run(struct fuse_calls *calls, uint64_t life, int socket,
                                      const char *mountpoint)
{
    char kind;
    struct reactor *reactor;
    struct noted noted = {.calls = calls, .life = life};
    struct job origin = {.noted = &noted, .socket = STDERR_FILENO + 1};
    waitq_init(&noted.ended);
    (void)signal(SIGHUP, SIG_IGN); /* the daemon sends all that it has then, and needs us */
    if (socket != origin.socket)
        dup2(socket, origin.socket);
    closefrom(origin.socket + 1); /* others wait for their end */
    origin.device = fuse_receive_fd(origin.socket, 0, &kind);
    if (origin.device < 0 || fcntl(origin.socket, F_SETFL, O_NONBLOCK) < 0 ||
        fuse_place_init(&origin.place, mountpoint, origin.device) < 0 ||
        linux_reactor_new(&reactor) < 0)
        _exit(1);
    reactor_spawn(reactor, "fuse-notifier", notifier_fiber, &origin);
    _exit(linux_reactor_run(reactor) < 0);
}

int fuse_notifier_start(const struct fuse_keep *keep, const char *mountpoint, int *ret_pid)
{
    const uint64_t life = keep->memory->client.life;
    int sockets[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) < 0)
        return -errno;
    pid_t pid = fork();
    if (pid == 0)
        notifier_run(&keep->memory->calls, life, sockets[1], mountpoint);
    close(sockets[1]);
    *ret_pid = pid;
    if (pid > 0 && fcntl(sockets[0], F_SETFL, O_NONBLOCK) == 0)
        return sockets[0];
    int error = -errno;
    close(sockets[0]);
    return error;
}

/* ---- the daemon -------------------------------------------------------------------------- */

struct notice {
    struct list link; /* in notifier->notices */
    uint64_t id;
    int64_t result;
    bool done;
    struct waitq wait;
    fuse_sized_fn sized; /* of a store */
    void *context;
};

static void notice_end(struct notice *notice, int64_t result)
{
    notice->result = result;
    notice->done = true;
    list_remove(&notice->link);
    waitq_wake_all(&notice->wait);
}

/* result: of a call on the socket. No recall may be answered after the notifier's death. */
static void check_alive(int64_t result)
{
    if (result != 0 && result != -EPIPE && result != -ECONNRESET)
        return;
    log_error("fuse-end", "why=\"its notifier has died\" effect=\"left to the next daemon\"");
    abort(); /* a crash: the keeper goes back from a new version that does this */
}

static may_yield void answers_fiber(void *arg)
{
    struct fuse_notifier *notifier = arg;
    struct message answer;
    struct notice *notice, *after;
    int64_t got;
    while ((got = linux_fd_read(notifier->socket, &answer, sizeof answer)) > 0) {
        list_for_each_safe (notice, after, &notifier->notices, link) {
            if (notice->id == answer.id && notice->sized && answer.result == -EINPROGRESS)
                notice->sized(notice->context);
            else if (notice->id == answer.id)
                notice_end(notice, answer.result);
        }
    }
    check_alive(got);
    notifier->over = true;
    list_for_each_safe (notice, after, &notifier->notices, link)
        notice_end(notice, -EIO);
}

void fuse_notifier_open(struct fuse_notifier *notifier, int socket, int pid, int device)
{
    *notifier = (struct fuse_notifier){.socket = socket, .pid = pid};
    list_init(&notifier->notices);
    fuse_send_fd(socket, 'd', device);
    fiber_spawn("fuse-notices", answers_fiber, notifier);
}

/* Signal 0 is not sent. This needs no /proc. */
bool fuse_notifier_has_thread(const struct fuse_notifier *notifier, uint32_t thread)
{
    return tgkill(notifier->pid, (pid_t)thread, 0) == 0;
}

static may_yield int64_t ask(struct fuse_notifier *notifier, enum deed deed,
                             const struct iovec *parts, int count, struct notice notice)
{
    struct message message = {
        .id = ++notifier->ids, .device_number = notifier->device_number, .deed = deed};
    struct writer writer;
    notice.id = message.id;
    writer_init(&writer, message.data, sizeof message.data);
    for (int i = 0; i < count; i++) {
        if (parts[i].iov_base)
            writer_put(&writer, parts[i].iov_base, parts[i].iov_len);
        else
            message.missing += (uint32_t)parts[i].iov_len;
    }
    assert(writer_ok(&writer));
    message.bytes = (uint32_t)writer_bytes(&writer);
    if (notifier->over)
        return -EIO;
    waitq_init(&notice.wait);
    list_push_back(&notifier->notices, &notice.link);
    const struct iovec whole = {&message, offsetof(struct message, data) + message.bytes};
    int64_t sent = linux_fd_writev(notifier->socket, &whole, 1);
    check_alive(sent);
    if (sent < 0 && !notice.done)
        notice_end(&notice, sent);
    while (!notice.done)
        (void)waitq_wait(&notice.wait, 0);
    return notice.result;
}

int64_t fuse_notifier_write(struct fuse_notifier *notifier, const struct iovec *parts, int count)
{
    return ask(notifier, WRITES, parts, count, (struct notice){0});
}

int64_t fuse_notifier_store(struct fuse_notifier *notifier, const struct iovec *parts, int count,
                            fuse_sized_fn sized, void *context)
{
    return ask(notifier, STORES, parts, count, (struct notice){.sized = sized, .context = context});
}

bool fuse_notifier_place(struct fuse_notifier *notifier)
{
    notifier->has_place = ask(notifier, PLACES, NULL, 0, (struct notice){0}) > 0;
    return notifier->has_place;
}

int64_t fuse_notifier_visit(struct fuse_notifier *notifier, const struct fuse_errand *errand)
{
    struct errand sent = {.errand = *errand};
    snprintf(sent.lobby, sizeof sent.lobby, "%s", errand->lobby);
    snprintf(sent.name, sizeof sent.name, "%s", errand->name ? errand->name : "");
    snprintf(sent.attribute, sizeof sent.attribute, "%s",
             errand->attribute ? errand->attribute : "");
    /* Its requests tell how far it has come. */
    return ask(notifier, VISITS, &(struct iovec){&sent, sizeof sent}, 1, (struct notice){0}) - 1;
}
