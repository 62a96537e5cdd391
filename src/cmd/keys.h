/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_KEYS_H
#define CFS_CMD_KEYS_H

/* Keeps and removes the keys of this user (session/keys.h says where). On servers, the key of a
 * cluster's encrypted disks is beside them, CLUSTER.disks: beside the machine's, if root runs the
 * server and XDG_STATE_HOME is not set. */

#include "base/defs.h"
#include "env/disk_cipher.h"
#include "format/format.h"
#include "session/keys.h"

/* Make a file for a secret text; what is there is replaced. 0 or -errno. */
must_check int keys_write(const char *path, const char *text);

/* Keep a key of the cluster for this user, or remove it. 0 or -errno. */
must_check int keys_keep(const struct format_uuid *cluster, const char *text);
void keys_forget(const struct format_uuid *cluster);
/* Where it is kept. A text that lives as long as the program. */
const char *keys_path(const struct format_uuid *cluster);
/* The files with this user's keys of clusters; for root, the machine's too. Their number. */
enum { KEYS_LISTED_MAX = 128 };
uint32_t keys_list(const char *ret_paths[KEYS_LISTED_MAX]);
/* Remove their folders, if these are empty. One that stays, or NULL. */
const char *keys_remove_folders(void);
/* For reactors that open disks. */
extern const struct disk_keyring keys_of_disks;
/* The file with the disk key of a cluster that this user has made or joined; NULL: there is none.
 */
const char *keys_disk_path(const struct format_uuid *cluster);
#define KEYS_DISK_ADVICE "nobody can read it without %s. Keep a copy elsewhere"
#define KEYS_REJECTED    "your key was revoked, has expired, or is from before a restore"

#endif
