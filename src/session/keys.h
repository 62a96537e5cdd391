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

#define KEYS_SUFFIX      ".key"
#define KEYS_MACHINE_TOP "/etc/claudefs"
#define KEYS_MACHINE     KEYS_MACHINE_TOP "/keys"

/* The folder of this user's keys, as a text of text_format. */
const char *keys_folder(void);
/* Read a secret file. -EACCES: others can read it, too; -errno; -EINVAL: it is too long. */
must_check int keys_read(const char *path, char *text, size_t bytes);
/* From now on, the calling thread uses only this file. path is borrowed for so long. */
void keys_choose(const char *path);
/* Have the running reactor use this user's keys. -ENOKEY: there is none. */
must_check int keys_use(void);
/* What to tell somebody whose key is missing, or is refused. */
const char *keys_advice(void);

#endif
