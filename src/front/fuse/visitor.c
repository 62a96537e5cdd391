/* SPDX-License-Identifier: MIT */
/* The system calls of a visit: how a thread of the notifier gets to an inode.
 *
 * Problem. A visit (visit.c) has to get to an inode without its names. Handles need rights.
 *
 * Way. The visitor takes the first of three ways that is open.
 *
 *     way          needs                                   reaches
 *     handle       CAP_DAC_READ_SEARCH, and a place of     any inode
 *                  any directory
 *     descriptor   the right to read a writer's /proc      his file, but not for a look
 *     name         a place of the root, for the lobby      any regular file
 *
 * The place is the notifier's own (place.c). If it has none, the visitor tries those of users.
 * Since Linux 6.10, a process in the user namespace of that place may open the handles of
 * directories. Linux looks at the type only after the lookup, so that is enough for any look.
 * A lock and a SETATTR need a writable mount. A writer's descriptor always has one.
 * The search for it takes long if he has many. So the name comes after his first FEW_DESCRIPTORS.
 * Only a visit for the lock goes on after that, because it is not repeated meanwhile (V2).
 *
 * Invariants.
 * P1. No other file system gets a handle. It might take the node for an address.
 * P2. The search for a descriptor touches no other file of the writer. Its file system may hang.
 *     Nor does it read the fdinfo of what has no path. That of an epoll is long, and needs a lock.
 * P3. The thread keeps nothing of the mount after the errand.
 * P4. A writer's descriptor comes before the places of users, but for the first one. A visit keeps
 *     its place busy, and only that of the writer is busy anyway.
 * P5. If a look goes by a handle, no other visit needs the lock of the root. The daemon relies on
 *     that (sizes.c). So a look without CAP_DAC_READ_SEARCH goes so only from the kept lobby.
 *
 * Limits. Linux shows the inode in fdinfo since 5.14. A writer who swaps descriptors during the
 * search gets round P2. */
#include "front/fuse/visitor.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "env/small_file.h"
#include "front/fuse/fuse_internal.h"

enum { FEW_DESCRIPTORS = 256 };

struct visitor {
    const struct fuse_errand *errand;
    const struct fuse_place *place;
    int own;       /* a directory of the notifier's own place; negative: it has none */
    bool is_lobby; /* that one; else it is the root */
    bool is_own;   /* the thread goes from there now */
    uint32_t device_number;
    bool (*way)(struct visitor *visitor); /* false: another place might do better */
    bool done;
    int64_t size; /* negative: it has not peeked */
};

/* Do the errand on a descriptor with O_PATH, and close that. False: another mount might do better.
 * The daemon refuses the attribute with EOPNOTSUPP. */
static bool call_at(struct visitor *visitor, int fd)
{
    const struct fuse_errand *errand = visitor->errand;
    const struct timespec times[2] = {{.tv_sec = FUSE_VISIT_TIME_S}, {.tv_nsec = UTIME_OMIT}};
    struct statx status;
    char path[64];
    int error = 0;
    snprintf(path, sizeof path, "/proc/thread-self/fd/%d", fd); /* removexattr takes no O_PATH */
    if (errand->sets && utimensat(fd, "", times, AT_EMPTY_PATH) < 0)
        error = errno;
    if (errand->attribute && removexattr(path, errand->attribute) < 0 && errno != EOPNOTSUPP)
        error = errno;
    if (errand->peeks &&
        statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &status) == 0)
        visitor->size = (int64_t)status.stx_size;
    close(fd);
    visitor->done = error == 0;
    return error != EROFS;
}

/* ---- places ---------------------------------------------------------------------------------- */

/* Go the way, with the directory as the working directory of this thread alone. A handle takes no
 * descriptor with O_PATH, and any other open would cost requests and show in inotify. */
static bool go_from(struct visitor *visitor, int dir)
{
    if (!fuse_lies_on(dir, visitor->device_number) || /* P1 */
        unshare(CLONE_FS) < 0 || fchdir(dir) < 0)
        return false;
    const bool is_over = visitor->way(visitor);
    if (chdir("/") < 0)
        _exit(1); /* P3 */
    return is_over;
}

static bool go_from_path(void *context, const char *path)
{
    const int dir = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0)
        return false;
    const bool is_over = go_from(context, dir);
    close(dir);
    return is_over;
}

static bool go_from_first(struct visitor *visitor)
{
    visitor->is_own = visitor->own >= 0;
    const bool is_over = visitor->is_own ? go_from(visitor, visitor->own)
                                         : go_from_path(visitor, visitor->place->mountpoint);
    visitor->is_own = false;
    return is_over;
}

static bool is_in_kept_lobby(const struct visitor *visitor)
{
    return visitor->is_own && visitor->is_lobby;
}

static bool into_lobby(struct visitor *visitor)
{
    if (is_in_kept_lobby(visitor))
        return true;
    if (chdir(visitor->errand->lobby) < 0)
        return false;
    if (visitor->is_own)
        fuse_place_keep_lobby(visitor->place, open(".", O_PATH | O_CLOEXEC));
    return true;
}

static void go_from_others(struct visitor *visitor, enum fuse_places places)
{
    fuse_each_place(visitor->device_number, places, go_from_path, visitor);
}

/* ---- by a handle ----------------------------------------------------------------------------- */

/* As open(2). */
static int open_node(uint64_t node, int flags)
{
    enum { FILEID_INO64_GEN = 0x81 }; /* fuse_encode_fh of Linux */
    alignas(struct file_handle) uint8_t room[sizeof(struct file_handle) + 3 * sizeof(uint32_t)];
    const uint32_t words[3] = {(uint32_t)(node >> 32), (uint32_t)node, 0};
    const struct file_handle head = {.handle_bytes = sizeof words, .handle_type = FILEID_INO64_GEN};
    memcpy(room, &head, sizeof head);
    memcpy(room + sizeof head, words, sizeof words);
    return open_by_handle_at(AT_FDCWD, (void *)room, O_PATH | O_CLOEXEC | flags);
}

/* A look ends with ESTALE. */
static bool looks(uint64_t handle, int flags)
{
    return open_node(handle, flags) < 0 && errno == ESTALE;
}

/* No process with threads may enter a user namespace. */
static bool looks_in_child(const struct visitor *visitor)
{
    int status = 1;
    const int users = fuse_place_open_users(visitor->place);
    if (users < 0)
        return false;
    const pid_t child = _Fork();
    if (child == 0)
        _exit(setns(users, CLONE_NEWUSER) < 0 || !looks(visitor->errand->handle, O_DIRECTORY));
    if (child > 0)
        (void)TEMP_FAILURE_RETRY(waitpid(child, &status, 0));
    close(users);
    return status == 0;
}

static bool look_by_handle(const struct visitor *visitor)
{
    if (!is_in_kept_lobby(visitor)) /* P5 */
        return looks(visitor->errand->handle, 0);
    return looks(visitor->errand->handle, O_DIRECTORY) ||
           (errno == EPERM && looks_in_child(visitor));
}

static bool by_handle(struct visitor *visitor)
{
    const struct fuse_errand *errand = visitor->errand;
    if (!errand->attribute && !errand->peeks && !errand->sets) {
        visitor->done = look_by_handle(visitor);
        return true;
    }
    const int fd = open_node(errand->node, 0);
    return fd < 0 || call_at(visitor, fd);
}

/* ---- by a descriptor ------------------------------------------------------------------------- */

/* process: its directory in /proc. number: of the descriptor. */
static void try_descriptor(struct visitor *visitor, const char *process, const char *number)
{
    char path[PATH_MAX], info[PATH_MAX], first;
    snprintf(path, sizeof path, "%s/fd/%s", process, number);
    snprintf(info, sizeof info, "%s/fdinfo/%s", process, number);
    if ((readlink(path, &first, 1) == 1 && first != '/') || /* P2 */
        small_file_field(info, "ino:", 10, 0) != visitor->errand->shown_ino ||
        (small_file_field(info, "flags:", 8, O_RDONLY) & O_ACCMODE) == O_RDONLY)
        return;
    const int fd = open(path, O_PATH | O_CLOEXEC);
    if (fd >= 0 && fuse_lies_on(fd, visitor->device_number))
        (void)call_at(visitor, fd);
    else if (fd >= 0)
        close(fd);
}

static void by_descriptor(struct visitor *visitor, uint32_t count)
{
    char process[SMALL_FILE_THREAD_PATH], path[SMALL_FILE_THREAD_PATH];
    DIR *dir = opendir(small_file_of_thread(visitor->errand->writer, "fd", path));
    if (!dir)
        return;
    small_file_of_thread(visitor->errand->writer, ".", process);
    for (const struct dirent *entry; !visitor->done && count > 0 && (entry = readdir(dir));) {
        if (entry->d_name[0] == '.')
            continue;
        try_descriptor(visitor, process, entry->d_name);
        count--;
    }
    closedir(dir);
}

/* ---- by a name ------------------------------------------------------------------------------- */

/* A lock goes without /proc here. */
static bool by_name(struct visitor *visitor)
{
    const struct fuse_errand *errand = visitor->errand;
    if (!into_lobby(visitor))
        return false;
    if (errand->attribute) {
        visitor->done = lremovexattr(errand->name, errand->attribute) == 0 || errno == EOPNOTSUPP;
        return visitor->done;
    }
    const int fd = open(errand->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    return fd >= 0 && call_at(visitor, fd);
}

static void try_ways(struct visitor *visitor)
{
    const struct fuse_errand *errand = visitor->errand;
    visitor->way = by_handle;
    const bool has_tried_handle = go_from_first(visitor);
    if (!visitor->done && errand->writer)
        by_descriptor(visitor, FEW_DESCRIPTORS);
    if (!visitor->done && !has_tried_handle) /* P4 */
        go_from_others(visitor, FUSE_ALL_PLACES);
    visitor->way = by_name;
    if (!visitor->done && errand->name && !go_from_first(visitor))
        go_from_others(visitor, FUSE_ROOT_PLACES);
    if (!visitor->done && errand->writer && errand->attribute)
        by_descriptor(visitor, UINT32_MAX);
}

int64_t fuse_visitor_run(const struct fuse_errand *errand, const struct fuse_place *place,
                         uint32_t device_number)
{
    struct visitor visitor = {.errand = errand,
                              .place = place,
                              .device_number = device_number,
                              .way = into_lobby,
                              .size = -1};
    visitor.own = fuse_place_open(place, &visitor.is_lobby);
    if (!errand->only_enters)
        try_ways(&visitor);
    else if (visitor.own >= 0)
        (void)go_from_first(&visitor);
    if (visitor.own >= 0)
        close(visitor.own);
    return visitor.size;
}
