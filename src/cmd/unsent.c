/* SPDX-License-Identifier: MIT */
/* claudefs unsent.
 *
 * Problem. A keeper may stay after its mount has ended (U7 in keeper.c). Then there is no mount to
 * ask. Perhaps no daemon can start, or the keeper is stopped. An operator and a shutdown must learn
 * all the same what is not sent.
 *
 * Way. Each keeper has a *note*, which is a small memory file. Commands find it in /proc. They then
 * count in the keeper's memory, by the function with which the keeper decides to stay.
 *
 *     /proc/PID/fd/N --> note: path, stays, M
 *     /proc/PID/fd/M --> the mount's memory --> fuse_deputy_unsent
 *
 * Invariants.
 * N1. Linux decides who may look: the keeper's user, and root.
 * N2. Any user can run a program that plays a keeper. It counts only if it has the lock of its
 *     note, and if the note's owner is its real user. So he can lie only in his own name, which is
 *     shown. A signal goes only to a process of his. Half of the list is kept for the caller's.
 * N3. Only memory files are opened, since another file could keep us waiting. Nothing that is read
 *     from them is used as an index or a size.
 *
 * Limits. Keepers of another pid namespace are seen only from above. The count is not atomic, so
 * that of a mount whose programs write is only a rough one. What lies in a cache_dir is not
 * counted. */
#include "cmd/unsent.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/mem.h"
#include "cmd/mount_point.h"
#include "cmd/report.h"
#include "env/small_file.h"
#include "front/fuse/deputy.h"

#define PROGRAM   "claudefs"
#define NOTE_NAME "claudefs-keeper"

enum { LOOK_MS = 200, QUIT_MS = 10000, PROC_PATH_BYTES = 64, KEEPERS_MAX = 1024 };

/* Commands of later versions read it, so it may only grow at its end. */
struct note {
    int32_t memory_fd;
    uint8_t stays;
    uint8_t unused[3];
    char path[PATH_MAX];
};

/* ---- in the keeper --------------------------------------------------------------------------- */

int unsent_note_open(const char *path, int memory_fd)
{
    struct note note = {.memory_fd = memory_fd};
    snprintf(note.path, sizeof note.path, "%s", path);
    (void)prctl(PR_SET_NAME, PROGRAM); /* a link may have given it another one */
    const int fd = memfd_create(NOTE_NAME, MFD_CLOEXEC);
    if (fd < 0)
        return -errno;
    if (write(fd, &note, sizeof note) < 0 ||
        fcntl(fd, F_SETLK, &(struct flock){.l_type = F_WRLCK}) < 0) { /* N2; no child gets it */
        const int error = errno;
        close(fd);
        return -error;
    }
    return fd;
}

void unsent_note_stays(int note_fd)
{
    (void)!pwrite(note_fd, &(uint8_t){1}, 1, offsetof(struct note, stays)); /* its page is there */
}

void unsent_print(struct kept_unsent unsent, char text[MOUNT_UNSENT_TEXT])
{
    mount_unsent_print(unsent, text);
    if (!text[0] && unsent.times)
        snprintf(text, MOUNT_UNSENT_TEXT, "times of modification");
}

/* ---- finding keepers ------------------------------------------------------------------------- */

struct search {
    uint64_t memory_mount; /* of all memory files */
    uint64_t table;        /* ours */
    struct fuse_keep_fds fds;
    struct fuse_deputy *deputy;
    struct unsent_keeper *keepers;
};

/* A number for the mount table of a process. */
static uint64_t table_of(int pid)
{
    char path[PROC_PATH_BYTES];
    struct stat status;
    snprintf(path, sizeof path, "/proc/%d/ns/mnt", pid);
    return stat(path, &status) == 0 ? status.st_ino : 0;
}

static uint64_t mount_of(int fd)
{
    char path[PROC_PATH_BYTES];
    snprintf(path, sizeof path, "/proc/self/fdinfo/%d", fd);
    return small_file_field(path, "mnt_id:", 10, UINT64_MAX);
}

/* N3. A memory file that the process has under this number, or -1. */
static int memory_open(const struct search *search, int pid, int number)
{
    char path[PROC_PATH_BYTES];
    snprintf(path, sizeof path, "/proc/%d/fd/%d", pid, number);
    const int handle = open(path, O_PATH | O_CLOEXEC);
    if (handle < 0)
        return -1;
    snprintf(path, sizeof path, "/proc/self/fd/%d", handle);
    const int fd = mount_of(handle) == search->memory_mount
                       ? open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC) /* he may have a lease */
                       : -1;
    close(handle);
    return fd;
}

/* The number under which the process has a note, or -1. */
static int note_find(int pid)
{
    static const char name[] = "/memfd:" NOTE_NAME " (deleted)";
    char path[PROC_PATH_BYTES], link[sizeof name];
    snprintf(path, sizeof path, "/proc/%d/comm", pid);
    if (!small_file_line(path, link, sizeof link) || strcmp(link, PROGRAM) != 0)
        return -1;
    snprintf(path, sizeof path, "/proc/%d/fd", pid);
    DIR *dir = opendir(path); /* N1 */
    int number = -1;
    for (const struct dirent *entry; dir && number < 0 && (entry = readdir(dir));) {
        if (readlinkat(dirfd(dir), entry->d_name, link, sizeof link) == sizeof name - 1 &&
            memcmp(link, name, sizeof name - 1) == 0)
            number = (int)strtol(entry->d_name, NULL, 10);
    }
    if (dir)
        closedir(dir);
    return number;
}

/* N2. False: the process is no keeper. */
static bool note_read(const struct search *search, int pid, int number, struct note *ret_note,
                      uint32_t *ret_user)
{
    char path[PROC_PATH_BYTES];
    struct flock lock = {.l_type = F_RDLCK};
    struct stat status;
    const int fd = memory_open(search, pid, number);
    if (fd < 0)
        return false;
    snprintf(path, sizeof path, "/proc/%d/status", pid);
    const bool is_keeper = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK &&
                           lock.l_pid == pid && fstat(fd, &status) == 0 &&
                           status.st_uid == small_file_field(path, "Uid:", 10, UINT64_MAX) &&
                           read(fd, ret_note, sizeof *ret_note) == sizeof *ret_note;
    close(fd);
    if (!is_keeper)
        return false;
    ret_note->path[sizeof ret_note->path - 1] = '\0';
    *ret_user = status.st_uid;
    return true;
}

/* False: it is no keeper, or one that need not be listed. */
static bool look_at(struct search *search, int pid, struct unsent_keeper *keeper)
{
    struct note note;
    const int number = note_find(pid);
    if (number < 0)
        return false;
    process_look(pid, &keeper->process); /* first: its number may pass to another process */
    if (!note_read(search, pid, number, &note, &keeper->user))
        return false;
    search->fds.memory = memory_open(search, pid, note.memory_fd);
    if (search->fds.memory < 0)
        return false;
    const struct kept_unsent unsent = fuse_deputy_unsent(search->deputy);
    const bool is_new = lseek(search->fds.memory, 0, SEEK_END) == 0;
    close(search->fds.memory);
    keeper->stays = note.stays;
    keeper->is_here = table_of(pid) == search->table;
    memcpy(keeper->path, note.path, sizeof note.path);
    if (unsent.any && unsent.bytes == 0 && !unsent.steps) { /* the memory has another layout */
        strcpy(keeper->unsent, "writes that this version cannot count");
        return note.stays || (!is_new && keeper->is_here && !mount_present(note.path));
    }
    unsent_print(unsent, keeper->unsent);
    if (note.stays && !keeper->unsent[0])
        strcpy(keeper->unsent, "its last requests");
    return keeper->unsent[0];
}

uint32_t unsent_list(const struct unsent_keeper **ret_keepers)
{
    static struct search search; /* what it points to lives as long as the program */
    if (!search.deputy) {
        const int fd = memfd_create("claudefs-probe", MFD_CLOEXEC);
        search.memory_mount = mount_of(fd);
        close(fd);
        search.table = table_of(getpid());
        search.deputy = fuse_deputy_new(&search.fds);
        search.keepers = mem_alloc(KEEPERS_MAX * sizeof *search.keepers);
    }
    DIR *dir = opendir("/proc");
    uint32_t count = 0;
    for (const struct dirent *entry; dir && count < KEEPERS_MAX && (entry = readdir(dir));) {
        const int pid = (int)strtol(entry->d_name, NULL, 10);
        struct unsent_keeper *keeper = &search.keepers[count];
        if (pid > 0 && look_at(&search, pid, keeper))
            count += count < KEEPERS_MAX / 2 || keeper->user == geteuid(); /* N2 */
    }
    if (dir)
        closedir(dir);
    *ret_keepers = search.keepers;
    return count;
}

const char *unsent_text(const struct unsent_keeper *keeper)
{
    const char *whose = keeper->user == geteuid() ? "" : report_text("user %u: ", keeper->user);
    const char *path = report_safe(keeper->path);
    return keeper->stays ? report_text("%s%s has ended, and its keeper %d stays for %s", whose,
                                       path, keeper->process.pid, keeper->unsent)
                         : report_text("%s%s, with the keeper %d, has yet to send %s", whose, path,
                                       keeper->process.pid, keeper->unsent);
}

const char *unsent_fix(const struct unsent_keeper *keeper)
{
    return report_text("let it reach its servers, and claudefs unsent --wait 5m; "
                       "kill -QUIT %d loses the writes",
                       keeper->process.pid);
}

/* ---- the command ----------------------------------------------------------------------------- */

static void print_all(const struct unsent_keeper *keepers, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        printf("%s\n", unsent_text(&keepers[i]));
        if (keepers[i].stays)
            printf("  fix     %s\n", unsent_fix(&keepers[i]));
    }
    fflush(stdout);
}

static void give_up(const struct unsent_keeper *keepers, uint32_t count)
{
    const uint64_t until_ms = process_now_ms() + QUIT_MS;
    for (uint32_t i = 0; i < count; i++) {
        const bool quits = keepers[i].stays && process_signal(&keepers[i].process, SIGQUIT) == 0;
        printf("%s%s\n", quits ? "given up: " : "", unsent_text(&keepers[i]));
    }
    for (uint32_t i = 0; i < count; i++) { /* so that their last lines find the journal */
        if (keepers[i].stays)
            (void)process_wait_gone(&keepers[i].process,
                                    until_ms - MIN(until_ms, process_now_ms()));
    }
}

int command_unsent(const struct command_line *line)
{
    const struct unsent_keeper *keepers;
    const char *time = command_value(line, "wait");
    uint64_t wait_ns = 0;
    if (time && !command_parse_time(time, &wait_ns))
        return command_refuse_option("wait", time, "write it as 500ms, 10s or 2m");
    if (access("/proc/self/fdinfo", F_OK) < 0)
        return report_error(
            EX_UNAVAILABLE,
            &(struct report){.what = "cannot look for keepers",
                             .why = "/proc is missing, or does not show this process",
                             .fix = "mount -t proc proc /proc"});
    const uint64_t until_ms = process_now_ms() + wait_ns / NS_PER_MS;
    uint32_t count = unsent_list(&keepers);
    for (uint32_t i = 0; i < count && wait_ns > 0; i++)
        fprintf(stderr, "waiting: %s\n", unsent_text(&keepers[i]));
    while (count > 0 && process_now_ms() < until_ms) {
        process_sleep_ms(LOOK_MS);
        count = unsent_list(&keepers);
    }
    if (count == 0) {
        printf("no mount of this %s has writes to send\n", geteuid() == 0 ? "machine" : "user");
        return EX_OK;
    }
    if (command_flag(line, "give-up"))
        give_up(keepers, count);
    else
        print_all(keepers, count);
    return EX_TEMPFAIL;
}
