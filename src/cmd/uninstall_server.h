/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_UNINSTALL_SERVER_H
#define CFS_CMD_UNINSTALL_SERVER_H

/* The part of claudefs uninstall that is about a server (theory: uninstall.c). */

#include "cmd/node_admin.h"
#include "session/serve_dir.h"

/* A server of this machine that is to go. */
struct leaver {
    struct {
        const char *dir;
        const char *disk; /* NULL: it has none, or none that holds a store of this server */
    } devices[SERVE_DEVICES_MAX];
    uint32_t device_count; /* 0: there is no server */
    const char *addresses; /* at which its cluster has told the standing; NULL: it has not */
    struct node_standing standing;
    const char *loss; /* what its end would cost; NULL: nothing */
    const char *fix;  /* how to avoid that */
};

/* Look at the server in dir, and ask its cluster. Removes nothing. addresses: of the cluster, or
 * NULL. EX_OK, or an exit code after a report. */
must_check int leaver_look(const char *dir, const char *addresses, struct leaver *leaver);
/* Take it out of its cluster if that loses nothing, stop it, erase its disks, and remove its files.
 * The same results. */
must_check int leaver_remove(const struct leaver *leaver);

#endif
