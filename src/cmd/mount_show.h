/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MOUNT_SHOW_H
#define CFS_CMD_MOUNT_SHOW_H

/* claudefs mount --show: the mount's process writes the text, the command fetches and prints it. */

#include "client/client.h"
#include "client/kept.h"
#include "cmd/mount_serve.h"
#include "front/fuse/fuse.h"
#include "session/session.h"

/* What the mount has yet to send, in words; "" if there is nothing. */
enum { MOUNT_UNSENT_TEXT = 80 };
void mount_unsent_print(struct kept_unsent unsent, char text[MOUNT_UNSENT_TEXT]);

/* Write what is in force: less than FUSE_DESCRIPTION_MAX bytes, ended by a zero. known: the
 * servers that commands are to ask. */
void mount_describe(const struct mount_serve *serve, const struct session_seeds *known,
                    const struct client *client, const struct fuse_load *load,
                    const char *metrics_url, char *text);
/* Append a line for each feature of FUSE. */
void mount_describe_features(const struct fuse_features *features, char *text);

/* What commands have to know of the mount in which path lies. Texts live as long as the program. */
struct mount_told {
    const char *place;     /* of the mount that has answered, */
    const char *below;     /* and the path from there on */
    const char *cluster;   /* its id, as text, */
    const char *given;     /* the addresses that it was mounted by, */
    const char *addresses; /* those of its servers now, */
    uint64_t ino;          /* and the inode at the place of the mount */
    int pid;               /* that serves it */
    const char *unsent;    /* what its end would lose; "": nothing */
    const char *text;      /* all that claudefs mount --show prints */
};
/* 0; -EXDEV: neither root nor this user has made the mount; or as mount_ask. */
must_check int mount_hear(const char *path, struct mount_told *ret_told);
/* Does the mount in which path lies say that it is of this cluster? That may be a lie. */
bool mount_claims_cluster(const char *path, const char *cluster);
/* Does this result of mount_hear say that a mount is there, and that it cannot be used? */
bool mount_is_unheard(int result);
/* Report such a result, which is why `what` failed. An exit code. */
int mount_unheard(const char *what, const char *path, int result);

/* Print that of the mount in which path lies, or a report. Returns an exit code, within some
 * seconds in any case. */
int mount_show(const char *path);

#endif
