/* SPDX-License-Identifier: MIT */
#include "cmd/mount_point.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cmd/process.h"
#include "cmd/report.h"
#include "env/mount_table.h"
#include "env/small_file.h"
#include "front/fuse/fuse.h"

enum {
    LAYERS_MAX = 64, /* mounts on top of each other that are looked at */
    ASK_TIMEOUT_MS = 5000,
};

static bool is_claudefs(const struct mount_row *row)
{
    return strcmp(row->type, "fuse.claudefs") == 0;
}

/* Do the options of a mount say that a user other than root and us has made it? The kernel writes
 * them. That user chooses the other fields of the mount table. */
static bool names_other_user(const struct mount_row *row)
{
    const int64_t uid = mount_row_number(row, "user_id");
    return uid > 0 && uid != geteuid();
}

bool mount_would_hide(const char *place, const char *path)
{
    char real[PATH_MAX];
    for (int end = 1; path[end - 1]; end++) {
        if ((path[end] == '/' || path[end] == '\0') &&
            realpath(report_text("%.*s", end, path), real) && path_lies_in(real, place))
            return true;
    }
    return false;
}

bool mount_present(const char *path)
{
    struct mount_table table;
    struct mount_row row;
    bool present = false;
    mount_table_open(&table);
    while (!present && mount_table_next(&table, &row))
        present = is_claudefs(&row) && strcmp(row.place, path) == 0;
    mount_table_close(&table);
    return present;
}

uint32_t mount_list(const char *ret_places[MOUNTS_MAX])
{
    struct mount_table table;
    struct mount_row row;
    uint32_t count = 0;
    mount_table_open(&table);
    while (count < MOUNTS_MAX && mount_table_next(&table, &row)) {
        if (!is_claudefs(&row) ||
            (geteuid() != 0 && mount_row_number(&row, "user_id") != geteuid()))
            continue;
        memmove(ret_places + 1, ret_places, count++ * sizeof *ret_places);
        ret_places[0] = report_text("%s", row.place);
    }
    mount_table_close(&table);
    return count;
}

/* ---- asking its process --------------------------------------------------------------------- */

bool path_lies_in(const char *path, const char *place)
{
    size_t bytes = strcmp(place, "/") == 0 ? 0 : strlen(place);
    return strncmp(path, place, bytes) == 0 && (path[bytes] == '/' || path[bytes] == '\0');
}

bool mount_is_awaited(const char *path)
{
    struct mount_table table;
    struct mount_row row;
    bool awaited = false;
    mount_table_open(&table);
    while (!awaited && mount_table_next(&table, &row))
        awaited = strcmp(row.type, "autofs") == 0 && mount_row_number(&row, "pgrp") == getpgrp() &&
                  path_lies_in(path, row.place);
    mount_table_close(&table);
    return awaited;
}

/* Is the mount on top at this place of our user's making? */
static bool is_ours(const char *path)
{
    struct mount_table table;
    struct mount_row row;
    bool ours = false;
    mount_table_open(&table);
    while (mount_table_next(&table, &row))
        ours = strcmp(row.place, path) == 0 ? mount_row_number(&row, "user_id") == getuid() : ours;
    mount_table_close(&table);
    return ours;
}

/* The place of the mount that a path without links lies in. False: that is no ClaudeFS.
 * or_foreign: another user's mount counts, too. He may have put it there to hide a ClaudeFS. */
static bool mount_around(const char *path, bool or_foreign, char ret_place[PATH_MAX])
{
    struct mount_table table;
    struct mount_row row;
    bool found = false;
    size_t longest = 0;
    mount_table_open(&table);
    while (mount_table_next(&table, &row)) {
        size_t bytes = strlen(row.place);
        if (!path_lies_in(path, row.place) || bytes < longest || bytes >= PATH_MAX)
            continue; /* of mounts at one place, the last one lies on top */
        longest = bytes;
        found = is_claudefs(&row) || (or_foreign && names_other_user(&row));
        memcpy(ret_place, row.place, bytes + 1);
    }
    mount_table_close(&table);
    return found;
}

/* real, which lies in the mount at ret_at->place, and what follows it. */
static int note_below(struct mount_at *at, const char *real, const char *rest)
{
    const char *inside = real + (strcmp(at->place, "/") == 0 ? 0 : strlen(at->place));
    inside += strspn(inside, "/");
    rest += strspn(rest, "/");
    int bytes =
        snprintf(at->below, sizeof at->below, "%s%s%s", inside, *inside && *rest ? "/" : "", rest);
    return bytes < (int)sizeof at->below ? 0 : -ENAMETOOLONG;
}

/* Follow path until it enters a ClaudeFS, and no further: servers would have to look names up. */
int mount_find(const char *path, struct mount_at *ret_at)
{
    char part[PATH_MAX], real[PATH_MAX];
    size_t bytes = 0;
    if (strlen(path) >= sizeof part)
        return -ENAMETOOLONG;
    if (path[0] == '\0')
        return -ENOENT;
    if (mount_present(path)) { /* as given: one may lie in another */
        memcpy(ret_at->place, path, strlen(path) + 1);
        return note_below(ret_at, path, "");
    }
    bool from_here = path[0] != '/';
    for (const char *up = path; (up = strstr(up, "..")); up += 2) {
        if ((up > path && up[-1] != '/') || (up[2] != '\0' && up[2] != '/'))
            continue;                /* it is part of a name */
        bytes = (size_t)(up - path); /* what comes before may lead in and out again */
        from_here = false;
    }
    if (from_here && getcwd(real, sizeof real) && mount_around(real, true, ret_at->place))
        return note_below(ret_at, real, path);
    while (path[bytes] != '\0') {
        bytes += strspn(path + bytes, "/");
        bytes += strcspn(path + bytes, "/");
        memcpy(part, path, bytes);
        part[bytes] = '\0';
        if (!realpath(part, real))
            return -errno;
        if (mount_around(real, true, ret_at->place))
            return note_below(ret_at, real, path + bytes);
    }
    return -EINVAL;
}

/* Has a user other than root and us made the mount that fd lies in? The descriptor decides, and not
 * a path: he can mount over a place at any moment, and with any type. */
static bool is_foreign(int fd)
{
    const uint64_t id =
        small_file_field(report_text("/proc/self/fdinfo/%d", fd), "mnt_id:", 10, UINT64_MAX);
    struct mount_table table;
    struct mount_row row;
    bool foreign = true;
    mount_table_open(&table);
    while (mount_table_next(&table, &row)) {
        if (row.id == id)
            foreign = names_other_user(&row);
    }
    mount_table_close(&table);
    return foreign;
}

/* Takes as long as the mount's process likes. */
static int ask(const char *path, char *text, size_t text_bytes, struct mount_asked *asked)
{
    int result = mount_find(path, &asked->at);
    if (result < 0)
        return result;
    const int fd = open(asked->at.place, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    asked->is_foreign = fd < 0 || is_foreign(fd); /* his mount may bar the way */
    if (fd < 0)
        return -errno;
    ssize_t bytes =
        getxattr(report_text("/proc/self/fd/%d", fd), FUSE_DESCRIPTION, text, text_bytes - 1);
    result = bytes >= 0 ? 0 : errno == EIO ? -ETIMEDOUT : -errno; /* EIO is the keeper's */
    close(fd);
    text[MAX(bytes, (ssize_t)0)] = '\0';
    return result;
}

/* In a process of its own, which shares the memory of asked. */
static int ask_apart(const char *path, char *text, size_t text_bytes, struct mount_asked *asked)
{
    struct process_ready answer;
    int result = process_ready_open(&answer);
    if (result < 0)
        return result;
    fflush(NULL);
    int pid = fork();
    if (pid < 0) {
        close(answer.read_fd);
        close(answer.write_fd);
        return -errno;
    }
    if (pid == 0) { /* the kernel lets nobody go who waits for a process that is stopped */
        result = ask(path, text, text_bytes, asked);
        process_ready_say(answer.write_fd, result < 0 ? report_text("%d", result) : text);
        _exit(0);
    }
    bool answered = process_ready_wait(&answer, ASK_TIMEOUT_MS, text, text_bytes);
    kill(pid, SIGKILL);
    (void)waitpid(pid, NULL, answered ? 0 : WNOHANG);
    if (!answered)
        return -ETIMEDOUT;
    return text[0] == '-' ? (int)strtol(text, NULL, 10) : 0;
}

int mount_ask(const char *path, char *text, size_t text_bytes, struct mount_asked *asked)
{
    struct mount_asked *shared =
        mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    *asked = (struct mount_asked){0};
    if (shared == MAP_FAILED)
        return -errno;
    int result = ask_apart(path, text, text_bytes, shared);
    *asked = *shared;
    munmap(shared, sizeof *shared);
    return result;
}

enum mount_state mount_look(const char *path)
{
    char text[FUSE_DESCRIPTION_MAX];
    struct mount_asked asked;
    if (!mount_present(path))
        return MOUNT_NONE;
    int result = mount_ask(path, text, sizeof text, &asked);
    return result == -ENOTCONN || result == -ECONNABORTED ? MOUNT_DEAD : MOUNT_ALIVE;
}

/* ---- its end -------------------------------------------------------------------------------- */

static int run_fusermount(const char *path, enum mount_end how)
{
    const char *const argv[] = {"fusermount3", "-q", how == MOUNT_END_ORDERLY ? "-u" : "-uz", path,
                                NULL};
    int result = process_run(argv);
    if (result == -EAGAIN && how == MOUNT_END_LAST)
        return process_become(argv);
    return result <= 0 ? result : result == 127 || !is_ours(path) ? -EPERM : -EBUSY;
}

int mount_end(const char *path, enum mount_end how)
{
    char top[PATH_MAX];
    if (!mount_present(path))
        return -EINVAL;
    if (!mount_around(path, false, top)) /* the kernel would unmount what lies on top */
        return -EBUSY;
    if (geteuid() != 0)
        return run_fusermount(path, how);
    int flags = UMOUNT_NOFOLLOW | (how == MOUNT_END_ORDERLY ? 0 : MNT_FORCE);
    if (umount2(path, flags) == 0)
        return 0;
    if (how != MOUNT_END_ORDERLY && umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0)
        return 0;
    return -errno;
}

int mount_clear(const char *path)
{
    for (int i = 0; i < LAYERS_MAX && mount_look(path) == MOUNT_DEAD; i++) {
        int result = geteuid() != 0 ? run_fusermount(path, MOUNT_END_FORCE)
                     : umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) < 0 ? -errno
                                                                       : 0;
        if (result < 0)
            return result;
    }
    return 0;
}
