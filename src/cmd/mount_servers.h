/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MOUNT_SERVERS_H
#define CFS_CMD_MOUNT_SERVERS_H

/* A mount's note of its servers. A mount may outlive the servers that it was given, and their name.
 * So each daemon writes addresses from its map into a memory file of the keeper, and the next
 * daemon begins with these. The note is a text, which all versions can read.
 *
 * A mount may also outlive the file of its key. So the second page of the memory file has that key.
 * No process maps the file, so a core dump of the keeper lacks it. */

#include "session/keys.h"
#include "session/peers.h"

struct mount_servers {
    int fd;                   /* of the note, or -1 */
    struct peers_watch watch; /* the daemon starts it when it has a client */
    struct keys_held key;
};

/* Take the seeds from the note in fd, or else from the given addresses, which are borrowed.
 * The calling thread holds the noted key (keys_hold). 0, or -EINVAL and a reason. */
must_check int mount_servers_init(struct mount_servers *servers, int fd, const char *addresses,
                                  const char **ret_why);
/* Note the key by which session_client has reached this cluster. It replaces an earlier one only
 * when the watch gets a map. If the mount at place is to hide the key's file, later daemons do not
 * look for that: they would wait for themselves. place is NULL if the mount exists already. */
void mount_servers_note_key(struct mount_servers *servers, const struct format_uuid *cluster,
                            const char *place);

#endif
