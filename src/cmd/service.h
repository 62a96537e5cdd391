/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SERVICE_H
#define CFS_CMD_SERVICE_H

/* Servers as services of systemd (ADR-0041). The server in the directory dir is an instance of
 * dist/systemd/claudefsd@.service. dir is absolute. Texts live as long as the program. */

#include "base/defs.h"

/* Can this server be a service? systemd must run, root must ask, and this program must be an
 * installed one. Says on standard error if only a path is in the way. */
bool service_is_possible(const char *dir, const char *disk);
/* Has service_start made a service of it? */
bool service_exists(const char *dir);
/* Does that service run? */
bool service_runs(const char *dir);
/* "claudefsd@var-lib-claudefs" */
const char *service_name(const char *dir);
/* Where that service writes its audit lines. */
const char *service_audit_path(const char *dir);

/* Start the server now and at each boot; returns when it serves. disk: a name that holds after a
 * boot. EX_OK, or an exit code after a report. */
must_check int service_start(const char *dir, const char *disk);
/* Stop it, and remove all that service_start and the service have made. The same results. */
must_check int service_remove(const char *dir);

/* The NFS gateway: dist/systemd/claudefs-nfs.service. */
#define SERVICE_NFS "claudefs-nfs"
/* Does systemd run, and have that unit? */
bool service_nfs_is_installed(void);
/* Does it run, or start at boot? */
bool service_nfs_is_used(void);
/* Stop it, and do not start it at boot. EX_OK, or an exit code after a report. */
must_check int service_nfs_remove(void);

/* Let the next shutdown wait for keepers: dist/systemd/claudefs-unsent.service. Each boot starts
 * that unit, but there may have been none since the installation. */
void service_unsent_start(void);

/* Have systemd, if it runs, read /etc/fstab again. gone: NULL, or a mount point whose line has
 * been removed. */
void service_fstab_changed(const char *gone);
/* A path as part of a unit's name, as by systemd-escape --path. */
const char *service_escape(const char *path);

#endif
