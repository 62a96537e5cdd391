/* SPDX-License-Identifier: MIT */
/* Servers as services.
 *
 * Problem. A server has to come back after a boot or a crash, and should not run as root.
 *
 * Picture. The installed template has all that is the same for every server. One drop-in has what
 * differs: the disk, and the hole for it in the sandbox.
 *
 *     lib/systemd/system/claudefsd@.service
 *     /etc/systemd/system/claudefsd@var-lib-claudefs.service.d/disk.conf
 *
 * Invariants.
 *  S1 A server is a service if and only if its disk.conf exists.
 *  S2 A unit file gets only paths of plain characters. Each setting has its own rules of quoting.
 *
 * Not here: what the server says to systemd (supervisor.c). */
#include "cmd/service.h"

#include <ctype.h>
#include <errno.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "cmd/demo_nodes.h"
#include "cmd/device_find.h"
#include "cmd/device_probe.h"
#include "cmd/process.h"
#include "cmd/report.h"
#include "session/text_file.h"

#define LOGS "/var/log/claudefs"

enum { INSTANCE_BYTES_MAX = 200 }; /* a unit's name has 255 at most */

/* ---- names ----------------------------------------------------------------------------------- */

const char *service_escape(const char *path)
{
    const char *text = "";
    for (const char *at = path + strspn(path, "/"); *at; at++) {
        if (*at == '/' && (at[1] == '/' || at[1] == '\0'))
            continue;
        if (*at == '/')
            text = report_text("%s-", text);
        else if (isalnum((uint8_t)*at) || *at == '_' || *at == ':' || (*at == '.' && text[0]))
            text = report_text("%s%c", text, *at);
        else
            text = report_text("%s\\x%02x", text, (uint8_t)*at);
    }
    return text[0] ? text : "-";
}

/* All ways to write a directory lead to one service. */
static const char *instance(const char *dir)
{
    char *real = realpath(dir, NULL);
    const char *text = service_escape(real ? real : dir);
    free(real);
    return text;
}

const char *service_name(const char *dir)
{
    return report_text("claudefsd@%s", instance(dir));
}

const char *service_audit_path(const char *dir)
{
    return report_text(LOGS "/%s.audit", instance(dir));
}

static const char *unit_name(const char *dir)
{
    return report_text("%s.service", service_name(dir));
}

static const char *drop_in_folder(const char *dir)
{
    return report_text("/etc/systemd/system/%s.d", unit_name(dir));
}

static const char *drop_in_path(const char *dir)
{
    return report_text("%s/disk.conf", drop_in_folder(dir));
}

/* ---- what there is --------------------------------------------------------------------------- */

static bool systemd_runs(void)
{
    return access("/run/systemd/system", F_OK) == 0; /* sd_booted(3) */
}

/* unit may be NULL. */
static bool systemctl(const char *verb, const char *unit)
{
    const char *const argv[] = {"systemctl", "--quiet", verb, "--", unit, NULL};
    return process_run(argv) == 0;
}

/* A program in a build tree must not start the installed server, which is another version. */
static bool is_installed(const char *unit)
{
    char dir[1024];
    if (process_program_dir(dir, sizeof dir) < 0 ||
        (strcmp(dir, "/usr/bin") != 0 && strcmp(dir, "/usr/local/bin") != 0))
        return false;
    return access(report_text("%s/../lib/systemd/system/%s", dir, unit), F_OK) == 0;
}

static bool is_plain(const char *path)
{
    while (isalnum((uint8_t)*path) || (*path && strchr("/._-:+=@,", *path)))
        path++;
    return *path == '\0';
}

bool service_is_possible(const char *dir, const char *disk)
{
    if (geteuid() != 0 || !systemd_runs() || !is_installed("claudefsd@.service"))
        return false;
    const char *why = NULL;
    if (getenv("XDG_STATE_HOME"))
        why = "XDG_STATE_HOME is set, and a service would not find keys there";
    else if (!is_plain(disk)) /* S2 */
        why = "the path of its disk has a blank or another special character";
    else if (strlen(instance(dir)) > INSTANCE_BYTES_MAX)
        why = "the path of its directory is too long";
    if (why)
        fprintf(stderr, "claudefs: this server will not start at boot: %s\n", why);
    return !why;
}

bool service_exists(const char *dir)
{
    return access(drop_in_path(dir), F_OK) == 0; /* S1 */
}

bool service_runs(const char *dir)
{
    return service_exists(dir) && systemd_runs() && systemctl("is-active", unit_name(dir));
}

/* ---- start and end --------------------------------------------------------------------------- */

static const char *drop_in_text(const char *disk)
{
    struct stat status = {0};
    const char *needs = "", *rights = report_text("DeviceAllow=%s rw\n", disk);
    (void)stat(disk, &status); /* if it is gone, the server says so */
    if (S_ISREG(status.st_mode)) {
        needs = report_text("RequiresMountsFor=%s\n", disk);
        rights = report_text("ReadWritePaths=%s\n", disk);
    } else if (S_ISCHR(status.st_mode) || device_is_zoned(device_real_name(disk))) {
        rights = "# Linux 6.1 asks this of each NVMe passthrough command.\n"
                 "AmbientCapabilities=CAP_SYS_ADMIN\n"
                 "CapabilityBoundingSet=CAP_SYS_ADMIN\n"
                 "DevicePolicy=auto\n";
    }
    /* Only udev tells systemd that a device has come. */
    if (S_ISBLK(status.st_mode) && access("/run/udev/control", F_OK) == 0)
        needs = report_text("Wants=%s.device\nAfter=%s.device\n", service_escape(disk),
                            service_escape(disk));
    return report_text("# claudefs has written this file. For your own settings: systemctl edit\n"
                       "[Unit]\n%s\n[Service]\nEnvironment=DISK=%s\n%s",
                       needs, disk, rights);
}

static int failed(const char *dir, const char *what, const char *why)
{
    return report_error(
        EX_UNAVAILABLE,
        &(struct report){.what = what,
                         .where = service_name(dir),
                         .why = why,
                         .fix = report_text("read journalctl -u '%s'", service_name(dir))});
}

int service_start(const char *dir, const char *disk)
{
    static const char *const make_user[] = {"systemd-sysusers", "claudefs.conf", NULL};
    if (!getpwnam("claudefs") && process_run(make_user) != 0) /* meson install makes none */
        return failed(dir, "the server does not start", "its user, claudefs, cannot be made");
    int result = demo_make_dirs(drop_in_folder(dir));
    if (result == 0)
        result = text_file_write(drop_in_path(dir), drop_in_text(disk), 0644);
    if (result < 0)
        return report_error(EX_CANTCREAT, &(struct report){.what = "cannot make the service",
                                                           .where = drop_in_path(dir),
                                                           .why = error_text(result),
                                                           .effect = "nothing was started"});
    const char *unit = unit_name(dir);
    if (systemctl("is-failed", unit)) /* an earlier disk may have used up the limit of starts */
        (void)systemctl("reset-failed", unit);
    if (systemctl("enable", unit) && systemctl("restart", unit)) /* enable reads the drop-in */
        return EX_OK;
    return failed(dir, "the server does not start", "its service has failed");
}

int service_remove(const char *dir)
{
    const char *unit = unit_name(dir);
    if (systemd_runs() && !systemctl("stop", unit) && service_runs(dir))
        return failed(dir, "cannot stop the server", "systemctl stop has failed");
    if (systemd_runs() && systemctl("is-failed", unit))
        (void)systemctl("reset-failed", unit);
    /* By name: systemctl disable needs the template, whose package may have gone. */
    (void)unlink(report_text("/etc/systemd/system/multi-user.target.wants/%s", unit));
    (void)unlink(service_audit_path(dir));
    (void)rmdir(LOGS); /* if it was the last one */
    if (unlink(drop_in_path(dir)) < 0 && errno != ENOENT)
        return failed(dir, "cannot remove the service", strerror(errno));
    (void)rmdir(drop_in_folder(dir)); /* an operator's own settings stay */
    if (systemd_runs())
        (void)systemctl("daemon-reload", NULL);
    return EX_OK;
}

void service_fstab_changed(const char *gone)
{
    if (!systemd_runs())
        return;
    const char *automount = gone ? report_text("%s.automount", service_escape(gone)) : NULL;
    if (automount && systemctl("is-active", automount))
        (void)systemctl("stop", automount); /* systemctl says what fails */
    (void)systemctl("daemon-reload", NULL);
}

void service_unsent_start(void)
{
    static const char unit[] = "claudefs-unsent.service";
    static const char *const argv[] = {"systemctl", "--quiet", "--no-block", "start", unit, NULL};
    if (geteuid() == 0 && systemd_runs() && is_installed(unit) && !systemctl("is-active", unit))
        (void)!process_run(argv); /* systemctl says what fails */
}

/* ---- the NFS gateway ------------------------------------------------------------------------- */

#define NFS_UNIT    SERVICE_NFS ".service"
#define NFS_AT_BOOT "/etc/systemd/system/multi-user.target.wants/" NFS_UNIT

bool service_nfs_is_installed(void)
{
    return systemd_runs() && (access("/lib/systemd/system/" NFS_UNIT, F_OK) == 0 ||
                              access("/usr/local/lib/systemd/system/" NFS_UNIT, F_OK) == 0);
}

bool service_nfs_is_used(void)
{
    struct stat link;
    return lstat(NFS_AT_BOOT, &link) == 0 || (systemd_runs() && systemctl("is-active", NFS_UNIT));
}

int service_nfs_remove(void)
{
    if (systemd_runs() && !systemctl("stop", NFS_UNIT) && systemctl("is-active", NFS_UNIT))
        return report_error(EX_UNAVAILABLE,
                            &(struct report){.what = "cannot stop the NFS gateway",
                                             .fix = "systemctl status " SERVICE_NFS});
    if (systemd_runs() && systemctl("is-failed", NFS_UNIT))
        (void)systemctl("reset-failed", NFS_UNIT);
    if (unlink(NFS_AT_BOOT) == 0 && systemd_runs()) /* by name, as in service_remove */
        (void)systemctl("daemon-reload", NULL);
    return EX_OK;
}
