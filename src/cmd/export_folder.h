/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_EXPORT_FOLDER_H
#define CFS_CMD_EXPORT_FOLDER_H

/* The folder with the keys of an NFS gateway (session/keys.h names its files). Texts live as long
 * as the program. */

#include <glob.h>

#include "cmd/command.h"
#include "map/map.h"
#include "session/keys.h"
#include "session/session.h"

/* The name of the key in KEYS_GATEWAY, and the volume that it is limited to. */
#define EXPORT_GATEWAYS_KEY    "nfs-gateways"
#define EXPORT_GATEWAYS_VOLUME "/.gateways"

/* What --keys names, or the default. */
const char *export_folder_of(const struct command_line *line);
/* Where the key of that export is, or EXPORT_GATEWAYS_KEY. */
const char *export_folder_path(const char *folder, const char *name);

enum export_file {
    EXPORT_FILE_GOOD, /* it has the key that has this name in the map */
    EXPORT_FILE_MISSING,
    EXPORT_FILE_OPEN,    /* others can read it, or we cannot */
    EXPORT_FILE_DAMAGED, /* it has no key */
    EXPORT_FILE_FOREIGN, /* its key is of another cluster */
    EXPORT_FILE_OLD,     /* its key was taken back, or is another one of this cluster */
};
/* How is it with that file? On a reactor. */
enum export_file export_folder_judge(const struct map_view *view, const char *folder,
                                     const char *name);
/* What is wrong, to follow the file's name: "is missing". */
const char *export_file_text(enum export_file file);
/* The paths of the files that are ours. End *ret_found with globfree. */
void export_folder_list(const char *folder, glob_t *ret_found);
/* Make or replace a secret file in it, for the folder's owner: a gateway may run as that user. 0 or
 * -errno. */
must_check int export_folder_write(const char *folder, const char *path, const char *text);

/* Make the folder if it is not there, and see that we can write to it. 0 or -errno. */
must_check int export_folder_make(const char *folder);
/* Write KEYS_CLUSTER, unless it is there. found: by what the caller has found the cluster. A name
 * is kept; else the file gets addresses of several servers. 0 or -errno. */
must_check int export_folder_note_cluster(const struct map_view *view, const char *folder,
                                          const struct session_seeds *found);
/* The directory of the gateway's note of servers (session/peers.h). It is the folder, except for
 * the service, which may not write there. */
const char *export_folder_notes(const char *folder);
/* The seeds of the line in KEYS_CLUSTER, and the noted ones. Returns as session_parse_seeds, but
 * the note alone is enough. */
must_check int export_folder_seeds(const char *folder, const char *line,
                                   struct session_seeds *ret_seeds, const char **ret_why);

#endif
