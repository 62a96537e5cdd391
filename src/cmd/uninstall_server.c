/* SPDX-License-Identifier: MIT */
#include "cmd/uninstall_server.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "cmd/device_probe.h"
#include "cmd/demo_dir.h"
#include "cmd/process.h"
#include "cmd/report.h"
#include "cmd/serve.h"
#include "cmd/service.h"
#include "env/disk_cipher.h"
#include "node/node.h"
#include "session/peers.h"

enum { STOP_TIMEOUT_MS = 60000 };

/* ---- look ------------------------------------------------------------------------------------ */

static const char *disk_of(const char *dir)
{
    const char *disk = realpath(report_text("%s/device", dir), NULL); /* lives on */
    return disk ? disk : realpath(report_text("%s/disk", dir), NULL);
}

/* Other directories have entries of such names, too: /dev has disk and log. */
static bool is_of_server(const char *dir, const char *disk)
{
    const char *address = serve_address(dir);
    struct net_addrs addrs;
    struct format_uuid cluster, store;
    struct device_probe probe = {0};
    if ((address && net_addrs_parse(address, &addrs) == 0) || service_exists(dir) ||
        serve_noted_store(dir, &cluster, &store))
        return true;
    if (disk)
        device_probe_now(disk, &probe);
    return probe.ours || probe.unread || probe.encrypted || probe.result == -EBUSY;
}

/* X3. store: NULL if the disk's key is missing. */
static bool is_as_noted(const char *dir, const struct format_uuid *cluster,
                        const struct format_uuid *store)
{
    struct format_uuid noted_cluster, noted_store;
    return !serve_noted_store(dir, &noted_cluster, &noted_store) ||
           (memcmp(cluster, &noted_cluster, sizeof *cluster) == 0 &&
            (!store || memcmp(store, &noted_store, sizeof *store) == 0));
}

static bool is_own(const char *dir, const struct device_probe *probe)
{
    return (probe->ours || probe->encrypted) &&
           is_as_noted(dir, &probe->identity.cluster, probe->ours ? &probe->identity.store : NULL);
}

static void add_device(struct leaver *leaver, const char *dir)
{
    const char *disk = disk_of(dir);
    if (!is_of_server(dir, disk))
        return;
    leaver->devices[leaver->device_count].dir = report_text("%s", dir);
    leaver->devices[leaver->device_count++].disk = disk;
}

static bool runs(const char *dir)
{
    struct process process;
    process_read(report_text("%s/pid", dir), &process);
    return process.state != PROCESS_GONE || service_runs(dir);
}

/* X3. cluster: NULL if it is not known. */
static void spare_foreign_disks(struct leaver *leaver, const struct format_uuid *cluster)
{
    for (uint32_t i = 0; i < leaver->device_count; i++) {
        struct device_probe probe;
        if (!leaver->devices[i].disk || runs(leaver->devices[i].dir))
            continue;
        device_probe_patiently(leaver->devices[i].disk, &probe);
        if (probe.result == -EBUSY) /* started by hand, maybe; the erasure will refuse it */
            continue;
        if (!is_own(leaver->devices[i].dir, &probe) ||
            (cluster && memcmp(cluster, &probe.identity.cluster, sizeof *cluster) != 0))
            leaver->devices[i].disk = NULL;
    }
}

/* A device that is served is known by its address; one that is not, by its disk. Returns where its
 * cluster has answered, or NULL. */
static const char *ask_about(const struct leaver *leaver, uint32_t index, const char *addresses,
                             struct device_probe *probe, struct node_standing *standing)
{
    const char *dir = leaver->devices[index].dir, *disk = leaver->devices[index].disk;
    const char *own = serve_address(dir);
    *probe = (struct device_probe){.result = -ENOENT};
    if (disk)
        (runs(dir) ? device_probe_now : device_probe_patiently)(disk, probe);
    probe->ours = probe->ours && is_own(dir, probe);
    if (probe->result == -EBUSY && own)
        return node_ask_standing(own, NULL, 0, standing) == EX_OK ? own : NULL;
    const bool answers = probe->ours && addresses &&
                         node_ask_standing(addresses, &probe->identity.cluster,
                                           probe->identity.node, standing) == EX_OK;
    return answers ? addresses : NULL;
}

static void ask(struct leaver *leaver, const char *addresses)
{
    struct device_probe probe;
    leaver->addresses = ask_about(leaver, 0, addresses, &probe, &leaver->standing);
    spare_foreign_disks(leaver, leaver->addresses ? &leaver->standing.cluster
                                : probe.ours      ? &probe.identity.cluster
                                                  : NULL);
}

/* The map has forgotten the first device. If that was replaced in another directory, its server
 * lives on, and so do the further devices here. */
static void judge_further(struct leaver *leaver)
{
    for (uint32_t i = 1; i < leaver->device_count && !leaver->loss; i++) {
        struct device_probe probe;
        struct node_standing standing;
        if (!leaver->devices[i].disk ||
            (ask_about(leaver, i, leaver->addresses, &probe, &standing) && standing.host == 0))
            continue;
        leaver->loss = report_text("its cluster may still need %s", leaver->devices[i].disk);
        leaver->fix = "drain and remove that disk by its address (claudefs status)";
    }
}

/* X1 */
static void judge(struct leaver *leaver)
{
    const struct node_standing *standing = &leaver->standing;
    if (!leaver->addresses) {
        leaver->loss = "its cluster cannot be asked, and may need what it has";
        leaver->fix = "start the server, or name another one of its cluster: --cluster HOST:PORT";
    } else if (standing->host != 0 && standing->other_hosts == 0) {
        leaver->loss = "it is the last server of its cluster, so all files would be lost";
        leaver->fix = "copy them elsewhere";
    } else if (standing->needed) {
        leaver->loss = "it has copies that its cluster needs, and some may be the only ones";
        leaver->fix = report_text("claudefs node drain %u --wait", standing->host);
    } else if (standing->host == 0) {
        judge_further(leaver);
    }
}

/* It would pass for a foreign disk, and stay with the cluster's authority on it. EX_OK, or the exit
 * code after a report. */
static int refuse_other_version(const char *dir, const char *disk)
{
    struct device_probe probe = {0};
    if (disk && !runs(dir))
        device_probe_patiently(disk, &probe);
    if (!probe.unread)
        return EX_OK;
    return report_error(EX_CONFIG,
                        &(struct report){.what = "cannot uninstall this server",
                                         .where = disk,
                                         .why = "its disk has the formats of another version",
                                         .effect = "nothing was changed",
                                         .fix = "install the version that it ran last, and repeat "
                                                "the command"});
}

int leaver_look(const char *dir, const char *addresses, struct leaver *leaver)
{
    add_device(leaver, dir);
    if (leaver->device_count == 0)
        return EX_OK;
    for (uint32_t name = 2; name <= SERVE_DEVICES_MAX; name++) /* also half-made ones */
        add_device(leaver, report_text("%s/device%u", dir, name));
    for (uint32_t i = 0; i < leaver->device_count; i++) { /* they name processes and disks */
        int exit_code = demo_dir_require_own(leaver->devices[i].dir);
        if (exit_code == EX_OK)
            exit_code = refuse_other_version(leaver->devices[i].dir, leaver->devices[i].disk);
        if (exit_code != EX_OK)
            return exit_code;
    }
    ask(leaver, addresses || runs(dir) ? addresses : serve_noted(dir, PEERS_FILE));
    if (leaver->addresses && leaver->standing.further)
        return report_error(
            EX_USAGE,
            &(struct report){
                .what = "this is a further disk of a server",
                .where = dir,
                .effect = "nothing was changed",
                .fix = "name the server's directory; or claudefs node drain HOST:PORT --wait, "
                       "claudefs node remove HOST:PORT, and this again with --cluster"});
    judge(leaver);
    return EX_OK;
}

/* ---- remove ---------------------------------------------------------------------------------- */

static int left_over(const char *what, const char *where, int result)
{
    return report_error(report_exit_code(result),
                        &(struct report){.what = what,
                                         .where = where,
                                         .why = result == -EBUSY ? "a claudefsd still runs on it"
                                                                 : error_text(result),
                                         .effect = "the rest of the server stays",
                                         .fix = "see to that, and repeat the command"});
}

static int stop(const char *dir)
{
    struct process process;
    if (service_exists(dir))
        return service_remove(dir);
    process_read(report_text("%s/pid", dir), &process);
    (void)process_signal(&process, SIGKILL); /* nothing of it need be flushed; it may be gone */
    return process_wait_gone(&process, STOP_TIMEOUT_MS)
               ? EX_OK
               : left_over("cannot stop the server", dir, -ETIMEDOUT);
}

static may_yield int erase_device(struct disk *disk, bool encrypted)
{
    int result = store_erase(disk, true);
    if (result == 0 && encrypted)
        result = disk_cipher_erase(disk);
    if (result == 0 && disk_discard(disk, 0, disk_info(disk)->size_bytes) == 0)
        result = disk_flush(disk);
    return result;
}

struct erasure {
    const char *dir;
    const char *disk;
};

/* 1: it holds no store of this server. One that was in use could not be looked at before (X3). */
static may_yield int erase_fiber(void *context)
{
    const struct erasure *erasure = context;
    const char *path = erasure->disk;
    struct store_identity identity;
    struct format_uuid cluster;
    struct stat status;
    struct disk *disk;
    bool ours = node_device_open(path, 0, &disk, &identity) == 0; /* waits for a server that ends */
    if (ours)
        disk_close(disk);
    int result = disk_open(path, 0, 0, &disk);
    if (result < 0)
        return result;
    bool encrypted = disk_cipher_look(disk, &cluster) > 0;
    bool own = ours ? is_as_noted(erasure->dir, &identity.cluster, &identity.store)
                    : encrypted && is_as_noted(erasure->dir, &cluster, NULL);
    if (!own)
        result = 1;
    else if (stat(path, &status) == 0 && S_ISREG(status.st_mode))
        result = unlink(path) < 0 ? -errno : 0;
    else
        result = erase_device(disk, encrypted);
    disk_close(disk);
    return result;
}

static int erase(const char *dir, const char *disk)
{
    int result = session_run("erase", erase_fiber, &(struct erasure){dir, disk});
    if (result < 0)
        return left_over("cannot erase the disk", disk, result);
    if (result > 0)
        printf("%s stays as it is: no store of this server can be found on it\n", disk);
    else if (access(disk, F_OK) == 0 && !device_is_blank(disk))
        printf("%s has no store any more, but it cannot discard: old blocks stay until they are "
               "overwritten\n",
               disk);
    return EX_OK;
}

/* By name: other files stay. The address goes last, since it marks the directory as a server's. */
static void remove_files(const char *dir)
{
    static const char *const names[] = {"device",   "log",   "pid",        "audit",  "path",
                                        "store-id", "peers", "peers.part", "address"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++)
        (void)unlink(report_text("%s/%s", dir, names[i])); /* not all are there */
    if (rmdir(dir) < 0 && errno != ENOENT)
        printf("%s stays: %s\n", dir, strerror(errno));
}

int leaver_remove(const struct leaver *leaver)
{
    int exit_code = EX_OK;
    if (leaver->addresses && leaver->standing.host != 0 && !leaver->loss)
        exit_code = node_remove(leaver->addresses, &leaver->standing); /* X2 */
    for (uint32_t i = 0; i < leaver->device_count && exit_code == EX_OK; i++)
        exit_code = stop(leaver->devices[i].dir);
    for (uint32_t i = leaver->device_count; i-- > 0 && exit_code == EX_OK;) {
        if (leaver->devices[i].disk)
            exit_code = erase(leaver->devices[i].dir, leaver->devices[i].disk);
        if (exit_code == EX_OK)
            remove_files(leaver->devices[i].dir);
    }
    return exit_code;
}
