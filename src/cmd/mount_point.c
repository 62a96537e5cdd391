/* SPDX-License-Identifier: MIT */
#include "cmd/mount_point.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <mntent.h>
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
#include "front/fuse/fuse.h"

enum {
    LAYERS_MAX = 64, /* mounts on top of each other that are looked at */
    ASK_TIMEOUT_MS = 5000,
};

/* Octal escapes of /proc/self/mounts. */
static void unescape(char *text)
{
    char *out = text;
    for (const char *in = text; *in; out++) {
        if (*in == '\\' && strlen(in) >= 4) {
            const char digits[4] = {in[1], in[2], in[3], '\0'};
            *out = (char)strtoul(digits, NULL, 8);
            in += 4;
        } else {
            *out = *in++;
        }
    }
    *out = '\0';
}

/* Do the options of a mount say that a user other than root and us has made it? The kernel writes
 * them. That user chooses the other fields of the mount table. */
static bool names_other_user(const char *options)
{
    static const char name[] = ",user_id=";
    const char *user = options ? strstr(options, name) : NULL;
    const unsigned long uid = user ? strtoul(user + strlen(name), NULL, 10) : 0;
    return uid != 0 && uid != geteuid();
}

/* A line of the mount table. */
struct row {
    char *line; /* the caller frees it after the last one */
    size_t room;
    const char *place;
    bool ours;    /* a ClaudeFS is there */
    bool foreign; /* another user's FUSE mount, of any type */
};

/* False: the end. */
static bool next_mount(FILE *table, struct row *row)
{
    while (getline(&row->line, &row->room, table) > 0) {
        char *place = strchr(row->line, ' ');
        char *type = place ? strchr(place + 1, ' ') : NULL;
        if (!type)
            continue;
        *type++ = '\0';
        unescape(place + 1);
        row->place = place + 1;
        row->ours = strncmp(type, "fuse.claudefs ", 14) == 0;
        row->foreign = names_other_user(strchr(type, ' '));
        return true;
    }
    return false;
}

bool mount_present(const char *path)
{
    struct row row = {0};
    bool present = false;
    FILE *table = fopen("/proc/self/mounts", "re");
    if (!table)
        return false;
    while (!present && next_mount(table, &row))
        present = row.ours && strcmp(row.place, path) == 0;
    free(row.line);
    fclose(table);
    return present;
}

uint32_t mount_list(const char *ret_places[MOUNTS_MAX])
{
    const char *own = report_text("user_id=%u", geteuid());
    const struct mntent *entry;
    uint32_t count = 0;
    FILE *table = setmntent("/proc/self/mounts", "re");
    while (table && count < MOUNTS_MAX && (entry = getmntent(table))) {
        if (strcmp(entry->mnt_type, "fuse.claudefs") != 0 ||
            (geteuid() != 0 && !hasmntopt(entry, own)))
            continue;
        memmove(ret_places + 1, ret_places, count++ * sizeof *ret_places);
        ret_places[0] = report_text("%s", entry->mnt_dir);
    }
    if (table)
        endmntent(table);
    return count;
}

/* ---- asking its process --------------------------------------------------------------------- */

static bool lies_in(const char *path, const char *place)
{
    size_t bytes = strcmp(place, "/") == 0 ? 0 : strlen(place);
    return strncmp(path, place, bytes) == 0 && (path[bytes] == '/' || path[bytes] == '\0');
}

bool mount_is_awaited(const char *path)
{
    const char *own = report_text("pgrp=%d", getpgrp());
    const struct mntent *entry;
    bool awaited = false;
    FILE *table = setmntent("/proc/self/mounts", "re");
    while (table && !awaited && (entry = getmntent(table)))
        awaited = strcmp(entry->mnt_type, "autofs") == 0 && hasmntopt(entry, own) &&
                  lies_in(path, entry->mnt_dir);
    if (table)
        endmntent(table);
    return awaited;
}

/* The place of the mount that a path without links lies in. False: that is no ClaudeFS.
 * or_foreign: another user's mount counts, too. He may have put it there to hide a ClaudeFS. */
static bool mount_around(const char *path, bool or_foreign, char ret_place[PATH_MAX])
{
    struct row row = {0};
    bool found = false;
    size_t longest = 0;
    FILE *table = fopen("/proc/self/mounts", "re");
    if (!table)
        return false;
    while (next_mount(table, &row)) {
        size_t bytes = strlen(row.place);
        if (!lies_in(path, row.place) || bytes < longest || bytes >= PATH_MAX)
            continue; /* of mounts at one place, the last one lies on top */
        longest = bytes;
        found = row.ours || (or_foreign && row.foreign);
        memcpy(ret_place, row.place, bytes + 1);
    }
    free(row.line);
    fclose(table);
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

/* The first line of a file that begins so; NULL if there is none. The caller frees it. */
static char *line_of(const char *path, const char *begin)
{
    char *line = NULL;
    size_t room = 0;
    bool found = false;
    FILE *file = fopen(path, "re");
    while (file && !found && getline(&line, &room, file) > 0)
        found = strncmp(line, begin, strlen(begin)) == 0;
    if (file)
        (void)fclose(file);
    if (found)
        return line;
    free(line);
    return NULL;
}

/* Has a user other than root and us made the mount that fd lies in? The descriptor decides, and not
 * a path: he can mount over a place at any moment, and with any type. */
static bool is_foreign(int fd)
{
    static const char id_name[] = "mnt_id:";
    char *id = line_of(report_text("/proc/self/fdinfo/%d", fd), id_name);
    char *row = id ? line_of("/proc/self/mountinfo",
                             report_text("%lu ", strtoul(id + strlen(id_name), NULL, 10)))
                   : NULL;
    const bool foreign = !row || names_other_user(strrchr(row, ' '));
    free(id);
    free(row);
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
    result = bytes < 0 ? -errno : 0;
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
    const char *const argv[] = {"fusermount3", "-q", how == MOUNT_END_FORCE ? "-uz" : "-u", path,
                                NULL};
    int result = process_run(argv);
    return result <= 0 ? result : result == 127 ? -EPERM : -EBUSY;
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
    int flags = UMOUNT_NOFOLLOW | (how == MOUNT_END_FORCE ? MNT_FORCE : 0);
    if (umount2(path, flags) == 0)
        return 0;
    if (how == MOUNT_END_FORCE && umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0)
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
