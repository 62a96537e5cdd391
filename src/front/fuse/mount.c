/* SPDX-License-Identifier: MIT */
/* Mounting: mount(2) for root, fusermount3 for others; and the way back. */
#include "front/fuse/fuse_internal.h"

#include <fcntl.h>
#include <limits.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/log.h"
#include "env/linux.h"
#include "env/mount_table.h"
#include "env/small_file.h"

#define FUSE_DEVICE "/dev/fuse"
#define HELPER      "fusermount3"

enum { OPTIONS_BYTES = 4096 }; /* the kernel takes no more */

static const char *source_of(const struct fuse_options *options)
{
    return options->source ? options->source : "claudefs";
}

static int device_open(void)
{
    int fd = open(FUSE_DEVICE, O_RDWR | O_CLOEXEC | O_NONBLOCK);
    if (fd >= 0)
        return fd;
    int error = -errno;
    log_error("fuse-device",
              "path=%s error=%s hint=\"modprobe fuse; in a container, pass /dev/fuse in\"",
              FUSE_DEVICE, error_name(error));
    return error == -ENOENT ? -ENODEV : error;
}

static int mount_directly(const struct fuse_options *options, int *ret_fd)
{
    char text[OPTIONS_BYTES];
    int fd = device_open();
    if (fd < 0)
        return fd;
    int bytes =
        snprintf(text, sizeof text,
                 "fd=%d,rootmode=40000,user_id=%u,group_id=%u,default_permissions%s,"
                 "max_read=%d",
                 fd, getuid(), getgid(), options->private ? "" : ",allow_other", FUSE_IO_MAX);
    assert(bytes > 0 && (size_t)bytes < sizeof text);
    if (mount(source_of(options), options->mountpoint, "fuse.claudefs", options->flags, text) < 0) {
        int error = -errno;
        close(fd);
        return error;
    }
    *ret_fd = fd;
    return 0;
}

int fuse_receive_fd(int socket, int flags, char *ret_kind)
{
    char kind;
    struct iovec part = {&kind, 1};
    union {
        struct cmsghdr align;
        char bytes[CMSG_SPACE(sizeof(int))];
    } control;
    struct msghdr message = {
        .msg_iov = &part,
        .msg_iovlen = 1,
        .msg_control = &control,
        .msg_controllen = sizeof control,
    };
    ssize_t count;
    do {
        count = recvmsg(socket, &message, MSG_CMSG_CLOEXEC | flags);
    } while (count < 0 && errno == EINTR);
    if (count <= 0)
        return -EIO;
    *ret_kind = kind;
    struct cmsghdr *head = CMSG_FIRSTHDR(&message);
    if (!head || head->cmsg_type != SCM_RIGHTS || head->cmsg_len != CMSG_LEN(sizeof(int)))
        return -EIO;
    int fd;
    memcpy(&fd, CMSG_DATA(head), sizeof fd);
    if (fcntl(fd, F_SETFL, O_NONBLOCK) < 0 && errno != EBADF) { /* as with O_PATH */
        int error = -errno;
        close(fd);
        return error;
    }
    return fd;
}

static int run_helper(char *const arguments[], char *const environment[], pid_t *ret_pid)
{
    int error = posix_spawnp(ret_pid, HELPER, NULL, NULL, arguments, environment);
    if (error)
        log_error("fuse-mount", "helper=" HELPER " error=%s hint=\"%s\"", error_name(-error),
                  error == EAGAIN || error == ENOMEM ? "end some of this user's processes"
                                                     : "install fuse3, or mount as root");
    return -error;
}

/* The helper's list of options. In a source, commas and backslashes are escaped: without that a
 * second address would be an option. 0 or -ENAMETOOLONG. */
static int helper_options(const struct fuse_options *options, bool private,
                          char text[OPTIONS_BYTES])
{
    static const struct {
        unsigned long flag;
        const char *text;
    } flags[] = {{MS_RDONLY, ",ro"},
                 {MS_NOEXEC, ",noexec"},
                 {MS_SYNCHRONOUS, ",sync"},
                 {MS_DIRSYNC, ",dirsync"},
                 {MS_NOATIME, ",noatime"}};
    struct writer writer;
    writer_init(&writer, text, OPTIONS_BYTES);
    writer_put(&writer, "fsname=", 7);
    for (const char *at = source_of(options); *at; at++) {
        if (*at == ',' || *at == '\\')
            writer_put(&writer, "\\", 1);
        writer_put(&writer, at, 1);
    }
    char rest[128];
    int bytes = snprintf(rest, sizeof rest, ",subtype=claudefs,default_permissions,max_read=%d%s",
                         FUSE_IO_MAX, private ? "" : ",allow_other");
    writer_put(&writer, rest, (size_t)bytes);
    for (size_t i = 0; i < ARRAY_COUNT(flags); i++) {
        if (options->flags & flags[i].flag)
            writer_put(&writer, flags[i].text, strlen(flags[i].text));
    }
    writer_put(&writer, "", 1);
    return writer_ok(&writer) ? 0 : -ENAMETOOLONG;
}

static int mount_by_helper(const struct fuse_options *options, bool private, int *ret_fd)
{
    int sockets[2];
    char text[OPTIONS_BYTES], channel[32], kind;
    pid_t pid;
    int result = helper_options(options, private, text);
    if (result < 0)
        return result;
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, sockets) < 0)
        return -errno;
    if (fcntl(sockets[0], F_SETFD, FD_CLOEXEC) < 0) {
        int error = -errno;
        close(sockets[0]);
        close(sockets[1]);
        return error;
    }
    snprintf(channel, sizeof channel, "_FUSE_COMMFD=%d", sockets[1]);
    char *path = getenv("PATH");
    char path_text[1024];
    snprintf(path_text, sizeof path_text, "PATH=%s", path ? path : "/usr/bin:/bin");
    char helper[] = HELPER, option[] = "-o", separator[] = "--";
    char mountpoint[4096];
    snprintf(mountpoint, sizeof mountpoint, "%s", options->mountpoint);
    char *arguments[] = {helper, option, text, separator, mountpoint, NULL};
    char *environment[] = {channel, path_text, NULL};
    result = run_helper(arguments, environment, &pid);
    close(sockets[1]);
    if (result == 0) {
        result = fuse_receive_fd(sockets[0], 0, &kind);
        int status;
        while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
            ;
    }
    close(sockets[0]);
    if (result < 0)
        return result;
    *ret_fd = result;
    return 0;
}

/* The helper opens the device with the user's rights, and says only that it failed. */
static int device_check(void)
{
    if (access(FUSE_DEVICE, R_OK | W_OK) == 0)
        return 0;
    int error = -errno;
    log_error("fuse-device", "path=%s error=%s hint=\"modprobe fuse; chmod 666 " FUSE_DEVICE "\"",
              FUSE_DEVICE, error_name(error));
    return error == -ENOENT ? -ENODEV : error;
}

int fuse_mount(const struct fuse_options *options, int *ret_fd)
{
    bool direct = geteuid() == 0;
    int result = direct ? mount_directly(options, ret_fd) : device_check();
    if (result == 0 && !direct)
        result = mount_by_helper(options, options->private, ret_fd);
    if (result == -EIO && !direct && !options->private) {
        result = mount_by_helper(options, true, ret_fd);
        if (result == 0)
            log_warn("fuse-mount",
                     "mountpoint=%s effect=\"only this user may look into it\" "
                     "hint=\"user_allow_other in /etc/fuse.conf\"",
                     options->mountpoint);
    }
    if (result < 0)
        log_error("fuse-mount", "mountpoint=%s by=%s error=%s effect=\"not mounted\"",
                  options->mountpoint, direct ? "mount" : HELPER, error_name(result));
    return result;
}

static bool is_claudefs(const struct mount_row *row, enum fuse_places places)
{
    return strcmp(row->type, "fuse.claudefs") == 0 &&
           (places == FUSE_ALL_PLACES || strcmp(row->root, "/") == 0);
}

uint32_t fuse_device_number(const char *mountpoint)
{
    struct mount_table table;
    struct mount_row row;
    uint32_t device = 0;
    mount_table_open(&table);
    while (mount_table_next(&table, &row)) {
        if (is_claudefs(&row, FUSE_ROOT_PLACES) && strcmp(row.place, mountpoint) == 0)
            device = row.minor; /* the last one lies on top */
    }
    mount_table_close(&table);
    return device;
}

void fuse_each_place(uint32_t device, enum fuse_places places,
                     bool (*fn)(void *context, const char *place), void *context)
{
    struct mount_table table;
    struct mount_row row;
    bool done = false;
    mount_table_open(&table);
    while (!done && mount_table_next(&table, &row))
        done = is_claudefs(&row, places) && row.minor == device && fn(context, row.place);
    mount_table_close(&table);
}

int fuse_readahead_set(uint32_t device)
{
    char path[96], value[16];
    snprintf(path, sizeof path, "/sys/class/bdi/0:%u/read_ahead_kb", device);
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    int bytes = snprintf(value, sizeof value, "%d", FUSE_IO_MAX / 1024);
    ssize_t count = write(fd, value, (size_t)bytes);
    const int result = count < 0 ? -errno : 0;
    close(fd);
    return result;
}

/* The last number in a file of /proc or /sys, such as "256" or "0-63". -1: there is none. */
static long last_number(const char *path)
{
    char line[256];
    const size_t end = small_file_line(path, line, sizeof line) ? strlen(line) : 0;
    size_t at = end;
    while (at > 0 && line[at - 1] >= '0' && line[at - 1] <= '9')
        at--;
    return at < end ? strtol(line + at, NULL, 10) : -1;
}

void fuse_machine_look(struct fuse_machine *ret_machine)
{
    const long pages = last_number("/proc/sys/fs/fuse/max_pages_limit"); /* since Linux 6.13 */
    const long last_core = last_number("/sys/devices/system/cpu/possible");
    *ret_machine = (struct fuse_machine){
        .pages_max = pages > 0 ? (uint32_t)pages : FUSE_PAGES_MAX,
        .queue_count = linux_reactor_why_epoll(reactor_self()) ? 0 : (uint32_t)(last_core + 1),
    };
}

int fuse_device_clone(int fd)
{
    int clone = open(FUSE_DEVICE, O_RDWR | O_CLOEXEC | O_NONBLOCK);
    if (clone < 0)
        return -errno;
    uint32_t source = (uint32_t)fd;
    if (ioctl(clone, FUSE_DEV_IOC_CLONE, &source) < 0) {
        int error = -errno;
        close(clone);
        return error;
    }
    return clone;
}

bool fuse_lies_on(int fd, uint32_t device)
{
    struct statx status;
    return statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &status) == 0 &&
           status.stx_dev_major == 0 && status.stx_dev_minor == device;
}

struct search {
    const char *mountpoint;
    char *place; /* that one, or else the first one; empty: there is none */
};

static bool note_place(void *context, const char *place)
{
    struct search *search = context;
    const bool has_stayed = strcmp(place, search->mountpoint) == 0;
    if (has_stayed || !*search->place)
        snprintf(search->place, PATH_MAX, "%s", place);
    return has_stayed;
}

int fuse_device_open(uint32_t device, const char *mountpoint, char ret_place[PATH_MAX])
{
    ret_place[0] = '\0';
    fuse_each_place(device, FUSE_ROOT_PLACES, note_place, &(struct search){mountpoint, ret_place});
    if (ret_place[0] == '\0')
        return -EINVAL;
    const int fd = open(ret_place, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    if (fuse_lies_on(fd, device))
        return fd;
    close(fd);
    return -EBUSY;
}

/* Root goes by the descriptor: a user may own a directory on the way, and put a link there. The
 * helper takes only a mount of its caller. Neither looks at what we would have to serve. */
static int detach(int fd, char *place)
{
    char own[32], path_text[] = "PATH=/usr/local/bin:/usr/bin:/bin";
    char helper[] = HELPER, options[] = "-uz", separator[] = "--";
    char *arguments[] = {helper, options, separator, place, NULL};
    char *environment[] = {path_text, NULL};
    pid_t pid;
    if (geteuid() != 0)
        return run_helper(arguments, environment, &pid); /* reaped with the process */
    snprintf(own, sizeof own, "/proc/self/fd/%d", fd);
    return umount2(own, MNT_DETACH) < 0 ? -errno : 0;
}

int fuse_front_unmount(const char *mountpoint, uint32_t device)
{
    char place[PATH_MAX];
    const int fd = fuse_device_open(device, mountpoint, place);
    if (fd < 0)
        return fd;
    const int result = detach(fd, place);
    close(fd);
    return result;
}

/* A forced unmount aborts first. Then it fails, because our descriptor keeps the mount busy. */
void fuse_front_abort(const char *mountpoint, uint32_t device)
{
    char place[PATH_MAX];
    const int fd = fuse_device_open(device, mountpoint, place);
    if (fd < 0)
        return;
    snprintf(place, sizeof place, "/proc/self/fd/%d", fd);
    (void)umount2(place, MNT_FORCE);
    close(fd);
}
