/* SPDX-License-Identifier: MIT */
/* Does each call twice, on the mount and in the model, and compares the answers. */
#include "worker.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/hash.h"

enum {
    SLACK_S = 10, /* between the clocks and the calls of the two sides */
    REMEMBERED = 64,
};

struct answer {
    int64_t result;
    int error;
};

/* What the planted fault answers from. */
struct remembered {
    uint64_t at_ns;
    struct answer answer;
    bool has_stat;
    struct stat stat;
};

struct pair {
    const struct twin *twin;
    char mount_top[PATH_BYTES];
    char model_top[PATH_BYTES];
    struct side mount;
    struct side model;
    struct file *files;
    time_t begin; /* of the worker: older times were set by a program */
    struct remembered remembered[REMEMBERED];
};

static struct file *file_find(struct file *files, uint64_t model_ino)
{
    uint64_t at = hash_u64(model_ino) % FILES_MAX;
    while (files[at].model_ino && files[at].model_ino != model_ino)
        at = (at + 1) % FILES_MAX;
    files[at].model_ino = model_ino;
    return &files[at];
}

static void side_init(struct side *side, const struct twin *twin)
{
    side->data = aligned_alloc(4096, DATA_BYTES);
    side->sync = !has(twin, FEATURE_BARE);
    side->blind = has(twin, FEATURE_BLIND);
    for (uint32_t i = 0; i < SLOTS; i++)
        side->fds[i] = -1;
}

/* What the call is about, asked of the model alone. */
static bool model_stat(const struct side *model, const struct call *call, struct stat *ret_stat)
{
    uint32_t takes = operations[call->kind].takes;
    if (takes & TAKES_MAPPING)
        return model->mappings[call->slot].at &&
               fstat(model->mappings[call->slot].fd, ret_stat) == 0;
    if (takes & TAKES_FD)
        return fstat(model->fds[call->slot], ret_stat) == 0;
    const char *name = takes & TAKES_NAME ? model->name : model->other;
    return stat(name, ret_stat) == 0 || lstat(name, ret_stat) == 0;
}

static struct answer answer_of(struct side *side, const struct call *call)
{
    side->data_bytes = 0;
    side->has_stat = false;
    int64_t result = operations[call->kind].run(side, call);
    return (struct answer){.result = result, .error = result < 0 ? errno : 0};
}

/* PLANT_STALE: attributes may be a second old. */
static struct answer answer_stale(struct pair *pair, const struct call *call)
{
    struct side *mount = &pair->mount;
    uint64_t key = hash_bytes(call->name, strlen(call->name), call->choice);
    struct remembered *old = &pair->remembered[key % REMEMBERED];
    if (old->at_ns + NS_PER_S < now_ns()) {
        old->answer = answer_of(mount, call);
        old->has_stat = mount->has_stat;
        old->stat = mount->stat;
        old->at_ns = now_ns();
    }
    mount->data_bytes = 0;
    mount->has_stat = old->has_stat;
    mount->stat = old->stat;
    return old->answer;
}

/* ---- comparison ---- */

printf_like(2, 3) static bool differs(struct reply *reply, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(reply->text, sizeof reply->text, format, args);
    va_end(args);
    reply->differs = true;
    return true;
}

static const char *result_text(struct answer answer, char text[static 24])
{
    if (answer.error)
        return strerrorname_np(answer.error);
    snprintf(text, 24, "%lld", (long long)answer.result);
    return text;
}

static void printable(const uint8_t *data, uint32_t bytes, char text[static 33])
{
    uint32_t i = 0;
    for (; i < MIN(bytes, 32u); i++)
        text[i] = data[i] >= ' ' && data[i] < 127 ? (char)data[i] : '.';
    text[i] = 0;
}

static bool data_differs(const struct pair *pair, struct reply *reply)
{
    const struct side *mount = &pair->mount, *model = &pair->model;
    uint32_t at = 0;
    while (at < model->data_bytes && mount->data[at] == model->data[at])
        at++;
    if (at == model->data_bytes)
        return false;
    uint32_t last = model->data_bytes;
    while (mount->data[last - 1] == model->data[last - 1])
        last--;
    char expected[33], came[33];
    printable(model->data + at, model->data_bytes - at, expected);
    printable(mount->data + at, mount->data_bytes - at, came);
    return differs(reply, "bytes %u to %u of the answer: expected \"%s\", came \"%s\"", at,
                   last - 1, expected, came);
}

static bool number_differs(struct reply *reply, const char *what, uint64_t expected, uint64_t came)
{
    return expected != came && differs(reply, "%s: expected %llu, came %llu", what,
                                       (unsigned long long)expected, (unsigned long long)came);
}

static bool time_differs(const struct pair *pair, struct reply *reply)
{
    struct timespec expected = pair->model.stat.st_mtim, came = pair->mount.stat.st_mtim;
    if (expected.tv_sec < pair->begin - SLACK_S) {
        if (expected.tv_sec == came.tv_sec && expected.tv_nsec == came.tv_nsec)
            return false;
    } else if (llabs(expected.tv_sec - came.tv_sec) <= SLACK_S) {
        return false;
    }
    return differs(reply, "mtime: expected %lld.%09ld, came %lld.%09ld", (long long)expected.tv_sec,
                   expected.tv_nsec, (long long)came.tv_sec, came.tv_nsec);
}

static bool stat_differs(const struct pair *pair, struct file *file, struct reply *reply)
{
    const struct stat *expected = &pair->model.stat, *came = &pair->mount.stat;
    bool directory = S_ISDIR(expected->st_mode);
    if (!file->ino)
        file->ino = came->st_ino;
    if (number_differs(reply, "inode number", file->ino, came->st_ino) ||
        number_differs(reply, "mode", expected->st_mode, came->st_mode))
        return true;
    if (!(directory && came->st_nlink == 1) && /* 1: not counted, as on btrfs */
        number_differs(reply, "links", expected->st_nlink, came->st_nlink))
        return true;
    if (!directory && number_differs(reply, "size", expected->st_size, came->st_size))
        return true;
    return has(pair->twin, FEATURE_TIMES) && !file->stored && time_differs(pair, reply);
}

static void compare(struct pair *pair, struct answer model, struct answer mount,
                    struct reply *reply)
{
    char expected[24], came[24];
    if (model.result != mount.result || model.error != mount.error)
        differs(reply, "expected %s, came %s", result_text(model, expected),
                result_text(mount, came));
    else if (!data_differs(pair, reply) && pair->model.has_stat)
        stat_differs(pair, file_find(pair->files, pair->model.stat.st_ino), reply);
}

/* ---- the process ---- */

/* Make of a call one whose result is defined. False: there is none.
 *  - Only bytes inside the file have a value in a mapping.
 *  - O_DIRECT wants whole blocks. So a copy there may fail at the end of the file.
 *  - truncate(2) to the present size may move mtime or not, and so may a hole behind the end.
 *  - A directory's position is known to its file system alone. */
static bool define(const struct pair *pair, struct call *call, const struct stat *stat)
{
    uint32_t takes = operations[call->kind].takes;
    if (takes & TAKES_MAPPING) {
        if (!pair->mount.mappings[call->slot].at)
            return false;
        uint64_t size = MIN((uint64_t)stat->st_size, (uint64_t)MAPPING_BYTES);
        call->offset = MIN(call->offset, size);
        call->length = (uint32_t)MIN(call->length, size - call->offset);
    }
    if (strcmp(operations[call->kind].name, "truncate") == 0)
        call->offset += call->offset == (uint64_t)stat->st_size;
    if (!(takes & TAKES_FD))
        return true;
    if (S_ISDIR(stat->st_mode) && stat->st_nlink == 0 && !has(pair->twin, FEATURE_GONE))
        return false;
    int flags = fcntl(pair->mount.fds[call->slot], F_GETFL);
    bool direct = flags >= 0 && (flags & O_DIRECT);
    if (direct && strcmp(operations[call->kind].name, "copy_file_range") == 0)
        return false;
    if (direct) {
        call->offset = round_up(call->offset, 4096);
        call->length = (uint32_t)round_up(call->length, 4096);
    }
    if (strcmp(operations[call->kind].name, "fallocate") == 0 &&
        call->offset >= (uint64_t)stat->st_size)
        return false;
    if (!(takes & TAKES_PLACE) || flags < 0)
        return true;
    bool appends = (flags & O_APPEND) && strcmp(operations[call->kind].name, "write") != 0;
    return !direct && !S_ISDIR(stat->st_mode) && (!appends || has(pair->twin, FEATURE_POSITION));
}

static void perform(struct pair *pair, struct call call, struct reply *reply)
{
    const struct operation *op = &operations[call.kind];
    snprintf(pair->mount.name, FULL_BYTES, "%s/%s", pair->mount_top, call.name);
    snprintf(pair->mount.other, FULL_BYTES, "%s/%s", pair->mount_top, call.other);
    snprintf(pair->model.name, FULL_BYTES, "%s/%s", pair->model_top, call.name);
    snprintf(pair->model.other, FULL_BYTES, "%s/%s", pair->model_top, call.other);

    struct stat stat = {0};
    bool exists = model_stat(&pair->model, &call, &stat);
    if (!define(pair, &call, &stat))
        return;
    bool stale = pair->twin->plant == PLANT_STALE && strcmp(op->name, "stat") == 0;
    struct answer mount = stale ? answer_stale(pair, &call) : answer_of(&pair->mount, &call);
    struct answer model = answer_of(&pair->model, &call);
    if (!exists)
        exists = model_stat(&pair->model, &call, &stat);
    if (exists && strcmp(op->name, "store") == 0)
        file_find(pair->files, stat.st_ino)->stored = true;
    compare(pair, model, mount, reply);
    reply->result = mount.result;
    reply->error = mount.error;
    reply->file = exists ? stat.st_ino : 0;
}

[[noreturn]] static void serve(struct pair *pair, int socket)
{
    struct call call;
    while (recv(socket, &call, sizeof call, 0) == sizeof call) {
        struct reply reply = {0};
        perform(pair, call, &reply);
        reply.open = pair->model.fds[call.slot] >= 0;
        reply.mapped = pair->model.mappings[call.slot].at != NULL;
        if (send(socket, &reply, sizeof reply, 0) != sizeof reply)
            break;
    }
    _exit(0);
}

struct worker worker_start(const struct twin *twin, uint32_t number, struct file *files)
{
    int sockets[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) < 0) {
        perror("twin: socketpair");
        exit(71);
    }
    struct worker worker = {.pid = fork(), .socket = sockets[0]};
    if (worker.pid == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        close(sockets[0]);
        struct pair *pair = calloc(1, sizeof *pair);
        pair->twin = twin;
        pair->files = files;
        pair->begin = time(NULL);
        directory_path(twin, mount_of(twin, number), pair->mount_top);
        directory_path(twin, twin->mounts_count, pair->model_top);
        side_init(&pair->mount, twin);
        side_init(&pair->model, twin);
        pair->model.flags_ignored = O_DIRECT; /* a tmpfs has it since Linux 6.6 */
        serve(pair, sockets[1]);
    }
    close(sockets[1]);
    return worker;
}

void worker_end(struct worker *worker)
{
    kill(worker->pid, SIGKILL);
    waitpid(worker->pid, NULL, 0);
    close(worker->socket);
}
