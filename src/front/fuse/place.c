/* SPDX-License-Identifier: MIT */
/* A place of the mount that only the notifier has.
 *
 * Problem. A visit (visitor.c) needs a path to the mount. The places of users serve badly. A visit
 * keeps one busy, so that umount(8) fails. They may be read-only, covered or detached, or lie only
 * in containers.
 *
 * Way. The notifier mounts the file system once more, and attaches that mount nowhere.
 *
 *     way                                        needs
 *     a copy of a place                          CAP_SYS_ADMIN, and a path to the root
 *     the device, mounted again                  CAP_SYS_ADMIN, and Linux 5.15
 *     a child's copy in a user namespace         the right to make one, and such a path
 *
 * We keep the lobby there, too (V5 in visit.c). Visits begin in it, and need no rights of the root.
 *
 * Any mount keeps the file system alive. So we watch the table of mounts, and give our place up
 * with the last other one. Programs may still use the file system then. Each visit makes a place
 * for itself from then on, of the device.
 *
 * Invariants.
 * Q1. A place outlives the last other one only for a moment, or for a visit. So no descriptor of it
 *     gets into a table that another thread may copy.
 * Q2. Between visits, the place lies in a socket. So fuser(1) and lsof(8) do not show the notifier
 *     as a user of the mount, and `fuser -k` does not kill it.
 * Q3. Only a thread that makes a place has the device. Others may wait for ever (notifier.c).
 *
 * Crash. The place ends with the notifier. The next one makes its own.
 *
 * Limits. To mount the device waits while sync(2) works on the mount. No signal ends that wait, and
 * the thread has the device meanwhile. That is why a copy comes first, and why we keep a place. */
#include "front/fuse/place.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/mount.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "env/mount_ids.h"
#include "front/fuse/fuse_internal.h"

/* Between two looks at the table of mounts. It may have thousands of rows, and change often. */
enum { PAUSE_MS = 50 };

/* ---- shelves (Q2) ---------------------------------------------------------------------------- */

static int shelf_init(struct fuse_shelf *shelf)
{
    return socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, shelf->ends) < 0 ? -errno : 0;
}

/* Closes fd. False: that is negative, or the shelf has not taken it. */
static bool shelf_put(const struct fuse_shelf *shelf, int fd)
{
    if (fd < 0)
        return false;
    const bool is_put = fuse_send_fd(shelf->ends[0], 'p', fd) == 0;
    close(fd);
    return is_put;
}

static bool shelf_has(const struct fuse_shelf *shelf)
{
    char kind;
    return recv(shelf->ends[1], &kind, 1, MSG_PEEK | MSG_DONTWAIT) > 0;
}

/* A copy of the descriptor, or -errno. */
static int shelf_copy(const struct fuse_shelf *shelf)
{
    char kind;
    return fuse_receive_fd(shelf->ends[1], MSG_PEEK | MSG_DONTWAIT, &kind);
}

/* Empty it for good (Q1). Linux closes a descriptor for which the reader has no room. */
static void shelf_clear(const struct fuse_shelf *shelf)
{
    char kind;
    (void)shutdown(shelf->ends[0], SHUT_WR);
    while (recv(shelf->ends[1], &kind, 1, MSG_DONTWAIT) > 0)
        continue;
}

int fuse_place_init(struct fuse_place *place, const char *mountpoint, int device)
{
    *place = (struct fuse_place){.mountpoint = mountpoint, .device = device};
    int result = shelf_init(&place->root);
    if (result == 0)
        result = shelf_init(&place->lobby);
    return result < 0 ? result : shelf_init(&place->users);
}

/* ---- the three ways -------------------------------------------------------------------------- */

/* Returns the root, or -errno. Without further options, Linux cannot make a new
 * file system of the device. glibc 2.34 has none of these calls. */
static int mount_again(int device)
{
    const unsigned flags = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC;
    char number[16];
    int root = -1;
    snprintf(number, sizeof number, "%d", device);
    const int context = (int)syscall(SYS_fsopen, "fuse", FSOPEN_CLOEXEC);
    if (context >= 0 && syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "fd", number, 0) == 0 &&
        syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0)
        root = (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, flags);
    const int result = root < 0 ? -errno : root;
    if (context >= 0)
        close(context);
    return result;
}

/* As open_tree(2). No later mount spreads into the copy. It is writable if Linux allows that. */
static int copy_of(int dir, const char *path)
{
    const struct mount_attr alone = {.propagation = MS_PRIVATE};
    const struct mount_attr writable = {.attr_clr = MOUNT_ATTR_RDONLY};
    const int copy =
        (int)syscall(SYS_open_tree, dir, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH);
    if (copy >= 0) {
        (void)syscall(SYS_mount_setattr, copy, "", AT_EMPTY_PATH, &alone, sizeof alone);
        (void)syscall(SYS_mount_setattr, copy, "", AT_EMPTY_PATH, &writable, sizeof writable);
    }
    return copy;
}

/* In the child of a process with threads, so it makes only system calls. */
static bool copy_in_namespace(const struct fuse_place *place, uint32_t number, const char *path)
{
    if (unshare(CLONE_NEWUSER | CLONE_NEWNS) < 0)
        return false;
    const int root = copy_of(AT_FDCWD, path);
    if (root < 0 || !fuse_lies_on(root, number))
        return false;
    (void)shelf_put(&place->users, open("/proc/self/ns/user", O_RDONLY));
    return shelf_put(&place->root, root);
}

static bool copy_in_child(const struct fuse_place *place, uint32_t number, const char *path)
{
    const pid_t child = _Fork();
    if (child == 0)
        _exit(!copy_in_namespace(place, number, path));
    if (child > 0)
        (void)TEMP_FAILURE_RETRY(waitpid(child, NULL, 0));
    return shelf_has(&place->root);
}

bool fuse_place_make(struct fuse_place *place, uint32_t number)
{
    char path[PATH_MAX];
    bool is_made = false;
    if (close_range(UINT_MAX, UINT_MAX, CLOSE_RANGE_UNSHARE) < 0) /* Q1 */
        return false;
    const int other = fuse_device_open(number, place->mountpoint, path);
    if (other >= 0) {
        place->other_id = mount_unique_id(other);
        is_made = shelf_put(&place->root, copy_of(other, ""));
        close(other);
    }
    is_made = is_made || shelf_put(&place->root, mount_again(place->device));
    close(place->device); /* Q3 */
    return is_made || (other >= 0 && copy_in_child(place, number, path));
}

/* ---- its life -------------------------------------------------------------------------------- */

static bool note_place(void *context, const char *)
{
    return *(bool *)context = true;
}

static bool has_other_place(const struct fuse_place *place, uint32_t number)
{
    bool found = mount_is_attached(place->other_id);
    if (!found)
        fuse_each_place(number, FUSE_ALL_PLACES, note_place, &found);
    return found;
}

/* As open(2). It goes by a copy of /proc if it can, so that /proc is not kept busy. */
static int open_table(void)
{
    const int proc = copy_of(AT_FDCWD, "/proc");
    if (proc < 0)
        return open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    const int table = openat(proc, "self/mountinfo", O_RDONLY | O_CLOEXEC);
    close(proc);
    return table;
}

/* The table tells of each change since it was opened, or last polled. */
void fuse_place_keep(const struct fuse_place *place, uint32_t number)
{
    struct pollfd table = {.fd = open_table(), .events = POLLPRI};
    while (table.fd >= 0 && has_other_place(place, number)) {
        (void)poll(NULL, 0, PAUSE_MS);
        (void)poll(&table, 1, -1);
    }
    if (table.fd >= 0)
        close(table.fd);
    shelf_clear(&place->root);
    shelf_clear(&place->lobby);
    shelf_clear(&place->users);
}

/* Q1. The root lies there only while somebody will give it up. */
void fuse_place_keep_lobby(const struct fuse_place *place, int lobby)
{
    if (shelf_has(&place->root))
        (void)shelf_put(&place->lobby, lobby);
    else if (lobby >= 0)
        close(lobby);
}

int fuse_place_open(const struct fuse_place *place, bool *ret_is_lobby)
{
    const int lobby = shelf_copy(&place->lobby);
    *ret_is_lobby = lobby >= 0;
    const int kept = lobby >= 0 ? lobby : shelf_copy(&place->root);
    if (kept >= 0)
        return kept;
    const int process = (int)syscall(SYS_pidfd_open, getpid(), 0);
    if (process < 0)
        return -errno;
    const int device = (int)syscall(SYS_pidfd_getfd, process, place->device, 0); /* Q3 */
    const int result = device < 0 ? -errno : mount_again(device);
    if (device >= 0)
        close(device);
    close(process);
    return result;
}

int fuse_place_open_users(const struct fuse_place *place)
{
    return shelf_copy(&place->users);
}
