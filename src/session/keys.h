/* SPDX-License-Identifier: MIT */
#ifndef CFS_SESSION_KEYS_H
#define CFS_SESSION_KEYS_H

/* The keys by which this user reaches his clusters (env/key.h):
 *
 *     $XDG_STATE_HOME/claudefs/keys/CLUSTER.key, or ~/.claudefs/keys/CLUSTER.key
 *     /etc/claudefs/keys/CLUSTER.key               of the machine
 *
 * or only the file that CLAUDEFS_KEY names. Nobody else may read such a file. */

#include "base/defs.h"
#include "env/key.h"

#define KEYS_SUFFIX      ".key"
#define KEYS_MACHINE_TOP "/etc/claudefs"
#define KEYS_MACHINE     KEYS_MACHINE_TOP "/keys"

/* The files in the folder of an NFS gateway, all secret: the key for the volume in which gateways
 * note their clients, that of each export by its name, and a line with the cluster's addresses. */
#define KEYS_NFS_MACHINE   KEYS_MACHINE_TOP "/nfs"
#define KEYS_GATEWAY       "gateway.key"
#define KEYS_EXPORT_SUFFIX ".export"
#define KEYS_CLUSTER       "cluster"

/* That folder, as a text of text_format: KEYS_NFS_MACHINE for root, else "nfs" beside his keys. */
const char *keys_nfs_folder(void);
/* The folder of this user's keys, as a text of text_format. */
const char *keys_folder(void);
/* Read a secret file. -EACCES: others can read it, too; -errno; -EINVAL: it is too long. */
must_check int keys_read(const char *path, char *text, size_t bytes);
/* From now on, the calling thread uses only this file. path is borrowed for so long. */
void keys_choose(const char *path);
/* Have the running reactor use this user's keys. -ENOKEY: there is none. */
must_check int keys_use(void);
/* Write the certificates that servers have renewed since into the keys' files, where that is
 * possible. It blocks the reactor. */
void keys_keep_renewed(void);
/* Cut the text of a key behind its secret. What is left stays when the certificate is renewed. */
void keys_cut_to_secret(char *text);
/* A secret that follows from this user's keys, so each of his processes gets the same for one
 * purpose. It tells nothing of the keys. Never 0. Call it on a reactor. */
uint64_t keys_secret(uint64_t purpose);
/* What to tell somebody whose key is missing, or is refused. */
const char *keys_advice(void);

/* The key that a process hands to its successor, because the file may go. */
struct keys_held {
    char text[KEY_TEXT_MAX]; /* "": none yet */
    char path[1020];         /* of its file; "": that is too long */
    uint32_t uid;            /* who had that file at first */
};
/* Call it before keys_use. If held has a key, the calling thread looks only at that key's file. It
 * takes a key of the same cluster from there, or else the held one. The file must be root's, the
 * caller's or its first owner's. held is borrowed for good. */
void keys_hold(struct keys_held *held);
/* Call it once after keys_use. It sets held to the key that connections to this cluster show. */
void keys_settle(const struct format_uuid *cluster);

#endif
