/* SPDX-License-Identifier: MIT */
/* The system calls of a visit: how a thread of the notifier gets to an inode.
 *
 * Problem. A visit (visit.c) needs a path to the mount. We must keep none, because that would keep
 * the mount busy. The mount may have been moved, covered, made read-only or detached.
 *
 * Way. The visitor takes the first of three ways that is open.
 *
 *     way          needs                                   reaches
 *     handle       CAP_DAC_READ_SEARCH, and a mount of     any inode
 *                  any directory
 *     descriptor   the right to read a writer's /proc      his file, but not for a look
 *     name         a mount of the root, and its lock       any regular file
 *
 * A lock and a SETATTR need a writable mount. A writer's descriptor always has one.
 * The search for it takes long if he has many. So the name comes after his first FEW_DESCRIPTORS.
 * Only a visit for the lock goes on after that, because it is not repeated meanwhile (V2).
 *
 * Invariants.
 * P1. No other file system gets a handle. It might take the node for an address.
 * P2. The search for a descriptor touches no other file of the writer. Its file system may hang.
 *     Nor does it read the fdinfo of what has no path. That of an epoll is long, and needs a lock.
 * P3. The thread keeps nothing of the mount after the errand.
 * P4. A writer's descriptor comes before other places than the mount's own. A visit keeps its
 *     place busy, and only that of the writer is busy anyway.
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
#include <sys/xattr.h>
#include <unistd.h>

#include "env/small_file.h"
#include "front/fuse/fuse_internal.h"

enum { FEW_DESCRIPTORS = 256 };

struct visitor {
    const struct fuse_errand *errand;
    const char *mountpoint;
    uint32_t device_number;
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

/* ---- by a handle ----------------------------------------------------------------------------- */

/* As open(2). The thread is in a directory of the mount. */
static int open_node(uint64_t node)
{
    enum { FILEID_INO64_GEN = 0x81 }; /* fuse_encode_fh of Linux */
    alignas(struct file_handle) uint8_t room[sizeof(struct file_handle) + 3 * sizeof(uint32_t)];
    const uint32_t words[3] = {(uint32_t)(node >> 32), (uint32_t)node, 0};
    const struct file_handle head = {.handle_bytes = sizeof words, .handle_type = FILEID_INO64_GEN};
    memcpy(room, &head, sizeof head);
    memcpy(room + sizeof head, words, sizeof words);
    return open_by_handle_at(AT_FDCWD, (void *)room, O_PATH | O_CLOEXEC);
}

/* Make the place the working directory of this thread alone. A handle takes no descriptor with
 * O_PATH, and any other open would cost requests and show in inotify. */
static bool enter(const char *place, uint32_t device_number)
{
    const int fd = open(place, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return false;
    const bool is_in = fuse_lies_on(fd, device_number) && /* P1 */
                       unshare(CLONE_FS) == 0 && fchdir(fd) == 0;
    close(fd);
    return is_in;
}

static bool by_handle(void *context, const char *place)
{
    struct visitor *visitor = context;
    const struct fuse_errand *errand = visitor->errand;
    const bool opens = errand->attribute || errand->peeks || errand->sets;
    if (!enter(place, visitor->device_number))
        return false;
    const int fd = open_node(opens ? errand->node : errand->handle);
    visitor->done = fd < 0 && errno == ESTALE && !opens; /* so a look ends */
    if (chdir("/") < 0)
        _exit(1); /* P3 */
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
static bool by_name(void *context, const char *place)
{
    struct visitor *visitor = context;
    const struct fuse_errand *errand = visitor->errand;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", place, errand->name);
    if (errand->attribute) {
        visitor->done = lremovexattr(path, errand->attribute) == 0 || errno == EOPNOTSUPP;
        return visitor->done;
    }
    const int fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    return fd >= 0 && call_at(visitor, fd);
}

int64_t fuse_visitor_run(const struct fuse_errand *errand, const char *mountpoint,
                         uint32_t device_number)
{
    struct visitor visitor = {
        .errand = errand, .mountpoint = mountpoint, .device_number = device_number, .size = -1};
    const bool has_tried_handle = by_handle(&visitor, mountpoint);
    if (!visitor.done && errand->writer)
        by_descriptor(&visitor, FEW_DESCRIPTORS);
    if (!visitor.done && !has_tried_handle) /* P4 */
        fuse_each_place(device_number, FUSE_ALL_PLACES, by_handle, &visitor);
    if (!visitor.done && errand->name && !by_name(&visitor, mountpoint))
        fuse_each_place(device_number, FUSE_ROOT_PLACES, by_name, &visitor);
    if (!visitor.done && errand->writer && errand->attribute)
        by_descriptor(&visitor, UINT32_MAX);
    return visitor.size;
}
