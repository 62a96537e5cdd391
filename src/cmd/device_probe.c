/* SPDX-License-Identifier: MIT */
/* Finding out what is on a device before it is overwritten.
 *
 * Three questions: is it in use (the mount table; the kernel, which refuses an exclusive open of
 * what is mounted, swapped on, or part of a RAID or LVM set; our own lock), what is on it (libblkid
 * knows the signatures of file systems, partition tables, RAID and LVM; our own superblock), and is
 * it empty. An NVMe character device has a block device beside it, which is asked in its place. */
#include "cmd/device_probe.h"

#include <blkid/blkid.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/zero.h"
#include "cmd/demo_dir.h"
#include "cmd/report.h"
#include "cmd/session.h"
#include "env/disk_cipher.h"
#include "env/linux.h"
#include "env/mount_table.h"
#include "node/node.h"

enum { LOOK_BYTES = 1 << 20, LOOKS = 16 };

/* The block device that stands for path: itself, or that of an NVMe character device. */
static void block_path(const char *path, char text[PROBE_TEXT_MAX])
{
    const char *base = strrchr(path, '/');
    base = base ? base + 1 : path;
    struct stat info;
    bool nvme = stat(path, &info) == 0 && S_ISCHR(info.st_mode) && strncmp(base, "ng", 2) == 0;
    if (nvme)
        snprintf(text, PROBE_TEXT_MAX, "%.*snvme%s", (int)(base - path), path, base + 2);
    else
        snprintf(text, PROBE_TEXT_MAX, "%s", path);
}

/* The search calls no stat on a mount point, since a mount may hang. btrfs shows a device number of
 * its own, so the source of a mount is compared, too. */
static void find_mount(const char *path, char text[PROBE_TEXT_MAX])
{
    struct stat device, other;
    if (stat(path, &device) < 0 || !S_ISBLK(device.st_mode))
        return;
    struct mount_table table;
    struct mount_row row;
    mount_table_open(&table);
    while (!text[0] && mount_table_next(&table, &row)) {
        if (makedev(row.major, row.minor) == device.st_rdev ||
            (strncmp(row.source, "/dev/", strlen("/dev/")) == 0 && stat(row.source, &other) == 0 &&
             S_ISBLK(other.st_mode) && other.st_rdev == device.st_rdev))
            snprintf(text, PROBE_TEXT_MAX, "mounted at %.100s", report_safe(row.place));
    }
    mount_table_close(&table);
}

static void find_user(const char *path, char text[PROBE_TEXT_MAX])
{
    char block[PROBE_TEXT_MAX];
    struct stat info;
    block_path(path, block);
    find_mount(block, text);
    if (text[0] || stat(block, &info) < 0 || !S_ISBLK(info.st_mode))
        return;
    int fd = open(block, O_RDONLY | O_EXCL | O_CLOEXEC);
    if (fd >= 0)
        close(fd);
    else if (errno == EBUSY)
        snprintf(
            text, PROBE_TEXT_MAX,
            "in use (a partition of it is mounted, or it is swap, or part of RAID or LVM, or a "
            "server runs on it)");
}

static void find_signature(const char *path, char text[PROBE_TEXT_MAX])
{
    char block[PROBE_TEXT_MAX];
    const char *name = NULL, *usage = NULL;
    block_path(path, block);
    blkid_probe probe = blkid_new_probe_from_filename(block);
    if (!probe)
        return;
    blkid_probe_enable_superblocks(probe, 1);
    blkid_probe_set_superblocks_flags(probe, BLKID_SUBLKS_TYPE | BLKID_SUBLKS_USAGE);
    blkid_probe_enable_partitions(probe, 1);
    if (blkid_do_safeprobe(probe) == -2)
        snprintf(text, PROBE_TEXT_MAX, "several signatures at once");
    else if (blkid_probe_lookup_value(probe, "TYPE", &name, NULL) == 0)
        snprintf(text, PROBE_TEXT_MAX, "%.40s%s", name,
                 blkid_probe_lookup_value(probe, "USAGE", &usage, NULL) == 0 &&
                         strcmp(usage, "filesystem") == 0
                     ? " file system"
                     : "");
    else if (blkid_probe_lookup_value(probe, "PTTYPE", &name, NULL) == 0)
        snprintf(text, PROBE_TEXT_MAX, "partition table (%.40s)", name);
    blkid_free_probe(probe);
}

/* Not every format has a signature that is known. So this looks at several places, the end among
 * them; of zones, which are written from their beginning, only at the first. */
static may_yield int look_for_data(struct disk *disk, bool *ret_empty)
{
    const struct disk_info *info = disk_info(disk);
    uint64_t bytes = MIN(info->size_bytes, (uint64_t)LOOK_BYTES);
    uint64_t last = info->size_bytes - bytes;
    uint32_t looks = bytes == 0 ? 0 : info->zone_bytes ? 1 : LOOKS;
    uint8_t *look = mem_alloc_aligned(LOOK_BYTES, DISK_BLOCK_BYTES);
    int result = 0;
    *ret_empty = true;
    for (uint32_t i = 0; i < looks && result == 0 && *ret_empty; i++) {
        result = disk_read(disk, round_down(i * last / (LOOKS - 1), DISK_BLOCK_BYTES), look, bytes);
        *ret_empty = result == 0 && is_all_zero(look, bytes);
    }
    mem_free(look);
    return result;
}

/* A regular file tells where its holes are, so all the rest is read. */
static may_yield int look_through_file(const char *path, struct disk *disk, bool *ret_empty)
{
    const uint64_t size_bytes = disk_info(disk)->size_bytes;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    uint8_t *look = mem_alloc_aligned(LOOK_BYTES, DISK_BLOCK_BYTES);
    int result = 0;
    *ret_empty = true;
    for (uint64_t at = 0; at < size_bytes && *ret_empty; at += LOOK_BYTES) {
        const off_t data = lseek(fd, (off_t)at, SEEK_DATA);
        if (data < 0 ? errno == ENXIO : (uint64_t)data >= size_bytes)
            break;
        at = data < 0 ? at : round_down((uint64_t)data, DISK_BLOCK_BYTES);
        const uint64_t bytes = MIN(size_bytes - at, (uint64_t)LOOK_BYTES);
        result = disk_read(disk, at, look, bytes);
        *ret_empty = result == 0 && is_all_zero(look, bytes);
    }
    mem_free(look);
    close(fd);
    return result;
}

void device_probe(const char *path, struct device_probe *ret_probe)
{
    struct disk *disk;
    *ret_probe = (struct device_probe){0};
    find_user(path, ret_probe->user);
    ret_probe->result = disk_open(path, 0, DISK_READ_ONLY, &disk);
    if (ret_probe->result < 0) {
        if (ret_probe->result == -EBUSY && !ret_probe->user[0])
            snprintf(ret_probe->user, PROBE_TEXT_MAX, "in use: a server runs on it");
        return;
    }
    ret_probe->info = *disk_info(disk);
    find_signature(path, ret_probe->signature);
    struct stat info;
    const bool is_file =
        stat(path, &info) == 0 && S_ISREG(info.st_mode) && !ret_probe->info.zone_bytes;
    ret_probe->result = is_file ? look_through_file(path, disk, &ret_probe->empty)
                                : look_for_data(disk, &ret_probe->empty);
    ret_probe->encrypted = disk_cipher_look(disk, &ret_probe->identity.cluster) > 0;
    int identified = disk_cipher_open(disk);
    if (identified == 0)
        identified = store_identify(disk, &ret_probe->identity);
    ret_probe->ours = identified == 0;
    ret_probe->unread = identified == -ERR_WRONG_VERSION;
    if (ret_probe->unread)
        snprintf(ret_probe->signature, PROBE_TEXT_MAX, "store of another version of ClaudeFS");
    disk_close(disk);
}

struct probing {
    const char *path;
    struct device_probe *probe;
    bool waits; /* for the lock of a server that has just ended */
};

static may_yield int probe_fiber(void *context)
{
    const struct probing *probing = context;
    struct disk *disk;
    if (probing->waits && node_disk_open(probing->path, DISK_READ_ONLY, &disk) == 0)
        disk_close(disk);
    device_probe(probing->path, probing->probe);
    return 0;
}

static void probe_run(struct probing *probing)
{
    log_set_level(LOG_ERROR); /* that there is no store is no news here */
    int result = session_run("device-probe", probe_fiber, probing);
    if (result < 0)
        *probing->probe = (struct device_probe){.result = result};
}

void device_probe_now(const char *path, struct device_probe *ret_probe)
{
    probe_run(&(struct probing){path, ret_probe, false});
}

void device_probe_patiently(const char *path, struct device_probe *ret_probe)
{
    probe_run(&(struct probing){path, ret_probe, true});
}

bool device_is_blank(const char *path)
{
    struct device_probe probe;
    device_probe_now(path, &probe);
    return probe.result == 0 && probe.empty && !probe.ours && !probe.signature[0] &&
           !probe.user[0] && probe.info.size_bytes >= DEVICE_BYTES_MIN;
}

bool device_is_zoned(const char *path)
{
    struct device_probe probe;
    device_probe_now(path, &probe);
    return probe.result == 0 && probe.info.zone_bytes > 0;
}

/* ---- refuse --------------------------------------------------------------------------------- */

static bool object(struct report *report, const char *why, const char *fix)
{
    *report = (struct report){.why = why, .fix = fix};
    return true;
}

static bool content_objects(const char *path, bool force, uint64_t size_bytes,
                            struct report *ret_report)
{
    struct stat info;
    struct device_probe probe;
    bool exists = stat(path, &info) == 0;
    if (!exists && strncmp(path, "/dev/", 5) == 0 && strncmp(path, "/dev/shm/", 9) != 0)
        return object(ret_report, "there is no such disk, and a file there would lie in memory",
                      "claudefs device list shows the disks");
    if (exists && S_ISDIR(info.st_mode))
        return object(ret_report, "it is a directory",
                      "name a disk or a file; init and join take a directory as --dir DIR");
    if (!exists || (S_ISREG(info.st_mode) && info.st_size == 0)) {
        if (size_bytes > 0)
            return false; /* to be made */
        return object(ret_report, exists ? "the file is empty" : "there is no such disk or file",
                      "name a disk, or add --size SIZE to make a file of that size");
    }
    device_probe_patiently(path, &probe);
    if (probe.user[0])
        return object(ret_report, report_text("it is %s", probe.user),
                      "choose another disk, or stop its use; --force does not help here");
    if (probe.result == 0 && probe.info.size_bytes < DEVICE_BYTES_MIN)
        return object(ret_report, report_text("it has %s", report_bytes(probe.info.size_bytes)),
                      report_text("a store needs %s at least", report_bytes(DEVICE_BYTES_MIN)));
    if (force || probe.result < 0)
        return false;
    if (probe.ours || probe.encrypted) {
        char cluster[37];
        uuid_print(&probe.identity.cluster, cluster);
        return object(
            ret_report,
            probe.ours ? report_text("it holds the store of node %u of cluster %s",
                                     probe.identity.node, cluster)
                       : report_text("it holds an encrypted store of cluster %s", cluster),
            report_text("if that cluster still has the server, start it: claudefsd --disk %s; "
                        "if it is really to be overwritten, add --force",
                        path));
    }
    if (probe.signature[0])
        return object(ret_report, report_text("it holds something: %s", probe.signature),
                      "if it is really to be overwritten, add --force");
    if (!probe.empty)
        return object(ret_report, "it is not all zeroes: there may be something on it",
                      "look at it; if it is to be overwritten, add --force");
    return false;
}

bool device_objects(const char *path, bool force, uint64_t size_bytes, struct report *ret_report)
{
    struct stat info;
    if (content_objects(path, force, size_bytes, ret_report))
        return true;
    /* This is for the advice. disk_open decides, by the file that it has opened. */
    if (stat(path, &info) < 0 || !S_ISREG(info.st_mode) || linux_file_is_own(&info, 077))
        return false;
    return object(ret_report, "the file is not yours alone: others could read all files and keys",
                  "remove it, and add --size SIZE to have it made; or, if nobody has it open, "
                  "make it yours and chmod 600 it");
}

int device_refuse(const char *path, bool force, uint64_t size_bytes)
{
    struct report report;
    if (!device_objects(path, force, size_bytes, &report))
        return EX_OK;
    report.what = "will not format";
    report.where = path;
    report.effect = "nothing was written";
    return report_error(EX_DATAERR, &report);
}
