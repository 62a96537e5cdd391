/* SPDX-License-Identifier: MIT */
/* The doctor's checks of this machine (theory in doctor.c). */
#include <errno.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/errors.h"
#include "cmd/device_probe.h"
#include "cmd/doctor_internal.h"
#include "cmd/mount_point.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "cmd/unsent.h"
#include "cmd/serve.h"
#include "env/small_file.h"

#define FUSE_DEVICE  "/dev/fuse"
#define FIX_CLOCK    "on the machine whose clock is wrong: timedatectl set-ntp true"
#define CLOCK_OFF_NS (250 * NS_PER_MS) /* as among servers (map/clock.c) */
#define ROOM_MIN     (1 * GIB)         /* beside a disk that is a sparse file */

/* ---- kernel --------------------------------------------------------------------------------- */

/* How bad is a lack that only servers mind? */
static enum status_health for_servers(const struct doctor *doctor)
{
    return doctor->machine.server_count > 0 ? STATUS_ERROR : STATUS_WARN;
}

void doctor_check_kernel(struct doctor *doctor)
{
    enum { CLIENT_MIN = 5014, SERVER_MIN = 6001 }; /* 1000 times the first number, and the second */
    struct utsname name = {0};
    char *end;
    (void)uname(&name); /* fails only for a bad address */
    const unsigned long major = strtoul(name.release, &end, 10);
    const unsigned long minor = *end == '.' ? strtoul(end + 1, NULL, 10) : 0;
    const unsigned long version = 1000 * major + minor;
    const char *fix = "install Linux 6.1 or newer";
    doctor_begin(doctor, "kernel");
    if (version < CLIENT_MIN)
        doctor_find(doctor, STATUS_ERROR, report_text("Linux %s is too old", name.release), fix);
    else if (version < SERVER_MIN)
        doctor_find(doctor, for_servers(doctor),
                    report_text("Linux %s can mount, but is too old for a server", name.release),
                    fix);
    doctor_end(doctor, report_text("Linux %s on %s", name.release, name.machine));
}

static const char *io_uring_fix(int error)
{
    if (error == ENOMEM)
        return "raise the limit of locked memory: ulimit -l unlimited, LimitMEMLOCK=infinity";
    if (error == EMFILE)
        return "raise the limit of open files: ulimit -n";
    if (small_file_number("/proc/sys/kernel/io_uring_disabled", 0) != 0)
        return "sysctl -w kernel.io_uring_disabled=0, and the same in /etc/sysctl.d";
    if (prctl(PR_GET_SECCOMP) > 0)
        return "let the seccomp profile of this container or service allow io_uring_setup, "
               "io_uring_enter and io_uring_register";
    return "use a kernel with CONFIG_IO_URING, and let SELinux or AppArmor allow it";
}

void doctor_check_io_uring(struct doctor *doctor)
{
    struct io_uring_params params = {0};
    const int ring = (int)syscall(SYS_io_uring_setup, 8, &params), error = errno;
    doctor_begin(doctor, "io-uring");
    if (ring >= 0)
        close(ring);
    else
        doctor_find(
            doctor, for_servers(doctor),
            report_text("the kernel refuses io_uring, so no server can run: %s", error_text(error)),
            io_uring_fix(error));
    doctor_end(doctor, "works");
}

/* ---- FUSE ----------------------------------------------------------------------------------- */

static bool is_in_path(const char *program)
{
    const char *path = getenv("PATH");
    for (const char *at = path ? path : "/bin:/usr/bin"; *at; at += strspn(at, ":")) {
        const int bytes = (int)strcspn(at, ":");
        if (access(report_text("%.*s/%s", bytes, at, program), X_OK) == 0)
            return true;
        at += bytes;
    }
    return false;
}

static void check_mount(struct doctor *doctor, const char *place)
{
    struct mount_told told;
    const int result = mount_hear(place, &told); /* the mount of another user may refuse us */
    const char *shown = report_safe(place);
    if (result == -ENOTCONN || result == -ECONNABORTED)
        doctor_find(doctor, STATUS_ERROR, report_text("%s is dead: its process has ended", shown),
                    report_text("mount it again, or claudefs umount %s", shown));
    if (result == -ETIMEDOUT)
        doctor_find(doctor, STATUS_ERROR, report_text("%s does not answer", shown),
                    "if ps -C claudefs -o pid,stat,args shows a T, send that process SIGCONT");
}

static void check_keepers(struct doctor *doctor)
{
    const struct unsent_keeper *keepers;
    const uint32_t count = unsent_list(&keepers);
    for (const struct unsent_keeper *keeper = keepers; keeper < keepers + count; keeper++) {
        if (keeper->stays && keeper->is_here)
            doctor_find(doctor, STATUS_WARN, unsent_text(keeper), unsent_fix(keeper));
    }
}

void doctor_check_fuse(struct doctor *doctor)
{
    const struct machine *machine = &doctor->machine;
    /* A server need not mount. */
    const enum status_health level = machine->server_count ? STATUS_WARN : STATUS_ERROR;
    const int fd = open(FUSE_DEVICE, O_RDWR | O_CLOEXEC), error = errno;
    doctor_begin(doctor, "fuse");
    if (fd >= 0)
        close(fd);
    else
        doctor_find(doctor, level,
                    report_text("no mounts: cannot open " FUSE_DEVICE ": %s", error_text(error)),
                    error == EACCES ? "chmod 666 " FUSE_DEVICE
                                    : "modprobe fuse; for a container: --device " FUSE_DEVICE);
    if (geteuid() != 0 && !is_in_path("fusermount3"))
        doctor_find(doctor, level, "only root can mount: fusermount3 is missing",
                    "install the package fuse3");
    for (uint32_t i = 0; i < machine->mount_count; i++)
        check_mount(doctor, machine->mounts[i]);
    check_keepers(doctor);
    doctor_end(doctor, report_text(FUSE_DEVICE " opens; mounts: %u", machine->mount_count));
}

/* ---- limits --------------------------------------------------------------------------------- */

static const struct limit {
    int resource;
    bool raised; /* a reactor raises the soft limit to the hard one */
    rlim_t least;
    const char *what;
    const char *fix;
} limits[] = {
    {RLIMIT_NOFILE, true, 4096, "open files, and each connection takes one",
     "ulimit -n 524288 as root, or LimitNOFILE=524288 in the service"},
    {RLIMIT_FSIZE, false, RLIM_INFINITY, "bytes in a file, also in a log or a disk's file",
     "ulimit -f unlimited, or LimitFSIZE=infinity in the service"},
    {RLIMIT_AS, false, RLIM_INFINITY, "bytes of address space, and each fiber reserves some",
     "ulimit -v unlimited, or LimitAS=infinity in the service"},
};

/* pid 0: this process. Those of other users cannot be asked. */
static void check_limits_of(struct doctor *doctor, int pid, const char *who)
{
    for (const struct limit *limit = limits; limit < limits + ARRAY_COUNT(limits); limit++) {
        struct rlimit has;
        if (prlimit(pid, limit->resource, NULL, &has) < 0)
            continue;
        const rlim_t value = limit->raised ? has.rlim_max : has.rlim_cur;
        if (value < limit->least)
            doctor_find(doctor, STATUS_WARN,
                        report_text("%s may have only %llu %s", who, (unsigned long long)value,
                                    limit->what),
                        pid ? report_text("%s; then restart it", limit->fix) : limit->fix);
    }
}

void doctor_check_limits(struct doctor *doctor)
{
    doctor_begin(doctor, "limits");
    check_limits_of(doctor, 0, "a program that is started from here");
    for (uint32_t i = 0; i < doctor->machine.server_count; i++) {
        const struct machine_server *server = &doctor->machine.servers[i];
        if (server->process.state != PROCESS_GONE)
            check_limits_of(doctor, server->process.pid, server->name);
    }
    doctor_end(doctor, "open files, file size and address space suffice");
}

/* ---- clocks --------------------------------------------------------------------------------- */

/* The server has read its clock at some moment while we asked. Only what lies outside that time
 * counts, so a slow answer is not taken for a wrong clock (H4). */
static void compare_clock(struct doctor *doctor, const struct status_node *node, uint64_t wall_ns)
{
    const bool ahead = wall_ns > doctor->answered_ns;
    const uint64_t off_ns =
        ahead ? wall_ns - doctor->answered_ns : doctor->asked_ns - MIN(wall_ns, doctor->asked_ns);
    if (off_ns > CLOCK_OFF_NS)
        doctor_find(doctor, STATUS_WARN,
                    report_text("the clock of %s is %s %s this machine's", node->name,
                                report_duration(off_ns / NS_PER_MS), ahead ? "ahead of" : "behind"),
                    FIX_CLOCK);
}

void doctor_check_clocks(struct doctor *doctor)
{
    const struct status_view *view = doctor->view;
    struct timex discipline = {0};
    uint32_t compared = 0;
    doctor_begin(doctor, "clocks");
    for (uint32_t i = 0; view && i < view->node_count; i++) {
        if (view->nodes[i].reply.wall_ns == 0)
            continue;
        compare_clock(doctor, &view->nodes[i], view->nodes[i].reply.wall_ns);
        compared++;
    }
    /* The nodes of a demo have one clock. A service may be forbidden to ask. */
    if (doctor->machine.demo.node_count == 0 && adjtimex(&discipline) == TIME_ERROR)
        doctor_find(doctor, STATUS_WARN, "no time service keeps this machine's clock right",
                    "timedatectl set-ntp true, or install chrony");
    doctor_end(doctor, compared ? report_text("agree with this machine's; servers: %u", compared)
                                : "no server to compare with");
}

/* ---- devices -------------------------------------------------------------------------------- */

/* A disk that is a file is sparse, and takes its room as it is written. */
static void check_disk_file(struct doctor *doctor, const char *path, const struct stat *file)
{
    struct statfs around;
    if (statfs(path, &around) < 0)
        return;
    const uint64_t size = (uint64_t)file->st_size, has = (uint64_t)file->st_blocks * 512;
    const uint64_t lacks = size - MIN(has, size);
    const uint64_t room = (uint64_t)around.f_bavail * (uint64_t)around.f_bsize;
    if (room < MIN(lacks, ROOM_MIN))
        doctor_find(doctor, STATUS_WARN,
                    report_text("%s may grow by %s, and its file system has only %s left", path,
                                report_bytes(lacks), report_bytes(room)),
                    "make room there: the server takes no new data when it is full");
    if (around.f_type == TMPFS_MAGIC && doctor->machine.demo.node_count == 0)
        doctor_find(doctor, STATUS_WARN,
                    report_text("%s is in memory (tmpfs), and will not survive a reboot", path),
                    "join with a disk, then drain and remove this server");
}

static bool is_removed(const struct doctor *doctor, const struct machine_server *server)
{
    const struct status_view *view = doctor->view;
    const char *first = report_text("%.*s", (int)strcspn(server->addrs, ","), server->addrs);
    struct format_uuid cluster, store;
    bool removed = view && view->has_map && view->leader &&
                   serve_noted_store(server->dir, &cluster, &store) &&
                   memcmp(&cluster, &view->map.cluster, sizeof cluster) == 0;
    for (uint32_t i = 0; removed && i < view->target_count; i++)
        removed = strcmp(view->targets[i].addr, first) != 0;
    return removed;
}

static const char *answering_address(const struct doctor *doctor)
{
    for (uint32_t i = 0; i < doctor->view->node_count; i++) {
        if (strcmp(doctor->view->nodes[i].state, "up") == 0)
            return doctor->view->nodes[i].addr;
    }
    return doctor->machine.addresses;
}

static void check_server(struct doctor *doctor, const struct machine_server *server)
{
    struct stat disk;
    if (server->process.state == PROCESS_GONE && is_removed(doctor, server)) {
        doctor_find(
            doctor, STATUS_WARN, report_text("%s is not in the cluster", server->name),
            report_text("if it was removed, erase it: claudefs uninstall --dir %s --cluster %s",
                        server->dir, answering_address(doctor)));
        return;
    }
    if (server->process.state == PROCESS_GONE)
        doctor_find(doctor, STATUS_ERROR, report_text("%s does not run", server->name),
                    report_text("read the end of %s/log; then: %s", server->dir, server->start));
    if (server->process.state == PROCESS_STOPPED)
        doctor_find(doctor, STATUS_ERROR, report_text("%s was stopped by a signal", server->name),
                    report_text("kill -CONT %d", server->process.pid));
    if (!server->disk)
        return;
    const int error = stat(server->disk, &disk) < 0 ? errno : 0;
    if (error == 0 && S_ISREG(disk.st_mode))
        check_disk_file(doctor, server->disk, &disk);
    if (error != 0 && error != EACCES)
        doctor_find(doctor, STATUS_ERROR,
                    report_text("%s, the disk of %s, is gone: %s", server->disk, server->name,
                                error_text(error)),
                    "look in dmesg; if it does not come back: claudefs node drain, node remove");
}

static void check_candidate(struct doctor *doctor, const char *path)
{
    struct report objection;
    if (access(path, R_OK | W_OK) < 0)
        doctor_find(doctor, STATUS_ERROR, report_text("%s: %s", path, error_text(errno)),
                    "run this as root; claudefs device list shows the disks");
    else if (device_objects(path, false, 0, &objection))
        doctor_find(doctor, STATUS_ERROR, report_text("%s: %s", path, objection.why),
                    objection.fix);
    else if (!device_is_blank(path))
        doctor_find(doctor, STATUS_ERROR, report_text("%s cannot be read as a disk", path),
                    report_text("claudefs device info %s says why", path));
}

void doctor_check_devices(struct doctor *doctor, char *const *candidates, int candidate_count)
{
    const struct machine *machine = &doctor->machine;
    doctor_begin(doctor, "devices");
    for (uint32_t i = 0; i < machine->server_count; i++)
        check_server(doctor, &machine->servers[i]);
    for (int i = 0; i < candidate_count; i++)
        check_candidate(doctor, candidates[i]);
    doctor_end(doctor, machine->server_count || candidate_count
                           ? report_text("in use here: %u; fit for a new server: %d",
                                         machine->server_count, candidate_count)
                           : "no server here; claudefs doctor DEVICE checks one for init or join");
}
