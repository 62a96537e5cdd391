/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_VOLUME_H
#define CFS_CLIENT_CLIENT_VOLUME_H

/* Volumes and their snapshots, for administrators. */

#include "client/client.h"
#include "format/wire_snapshot.h"

/* Have the map name a volume for a directory, once that is on media. -ESTALE: it is gone; errors of
 * client_sync_inode and map_client_add_volume. */
may_yield must_check int client_add_volume(struct client *client, const struct client_cred *cred,
                                           const struct map_volume *volume, uint64_t deadline_ns);
/* An empty directory begins the volume that the map names for it, or is of its parent's again.
 * -ENOTEMPTY, -ENOTDIR, -EPERM: the key is no administrator's. */
may_yield must_check int client_set_volume(struct client *client, const struct client_cred *cred,
                                           uint64_t ino, bool begins);

/* An empty directory begins a volume that is a clone: origin is the directory of another volume as
 * a snapshot sees it. Names and bytes come when somebody looks. -EINVAL: origin is no such
 * directory;
 * -ESTALE: the snapshot is not there any more; -ENOTEMPTY, -ENOSPC: too many volumes; -EPERM. */
may_yield must_check int client_clone(struct client *client, const struct client_cred *cred,
                                      const struct wire_attr *dir, uint64_t origin,
                                      uint64_t deadline_ns);

#define CLIENT_SILENT_UNKNOWN UINT32_MAX /* the first answer was lost */

/* Take a snapshot of the volume that begins at the directory, or remove the one of that name. Its
 * files are in dir/.snapshots/name. *ret_silent: how many mounts did not say in time that they have
 * sent what they kept back, or CLIENT_SILENT_UNKNOWN. -EEXIST, -ENOENT, -EINVAL: no volume begins
 * there; -EAGAIN: servers did not answer in time; -EPERM: the key is no administrator's. */
may_yield must_check int client_snapshot(struct client *client, const struct client_cred *cred,
                                         const struct client_place *place, bool take,
                                         uint32_t *ret_silent);

/* Have all mounts send what they keep back, and keep nothing back for SNAPSHOT_FLUSHED_NS. ino: a
 * directory at which a volume begins. *ret_silent, errors: as client_snapshot. */
may_yield must_check int client_flush_mounts(struct client *client, const struct client_cred *cred,
                                             uint64_t ino, uint32_t *ret_silent);

/* Give a date to the volume that begins at ino (map/retain.c). *ret_silent: as client_snapshot.
 * Errors of that and of map_client_set_volume. -ERR_TIMED_OUT: it may have the date; call again. */
may_yield must_check int client_retain(struct client *client, const struct client_cred *cred,
                                       uint64_t ino, uint64_t until_s, uint32_t *ret_silent);

/* How many snapshots the volume that begins at ino keeps of each period. set: those that it is to
 * keep from now on; NULL: leave that. -EINVAL: no volume begins there; -EPERM. */
may_yield must_check int client_schedule(struct client *client, const struct client_cred *cred,
                                         uint64_t ino, const struct wire_schedule *set,
                                         struct wire_schedule *ret_schedule);

/* Which inodes have changed between two snapshots of a volume. An inode may be there several times.
 * Those that were made since are not: their directory is. */
struct client_changes {
    struct wire_changed *all;
    uint32_t count;
    uint32_t room;
};
/* older: the volume's directory in a snapshot; newer: that in a later one, or as it is now. End
 * ret_changes in any case with client_changes_fini. -EINVAL: they are not of one volume, or the
 * first one is the newer one; -ESTALE. */
may_yield must_check int client_changed(struct client *client, uint64_t older, uint64_t newer,
                                        struct client_changes *ret_changes);
void client_changes_fini(struct client_changes *changes);
/* syncfs(2). When it returns 0, all changes that this client had made before the call are durable.
 * -EIO: one was lost, and no earlier call has said so; errors of client_sync_inode. */
may_yield must_check int client_sync_all(struct client *client);
/* For an administrator's other requests to primaries. It lives as long as the client. */
struct map_asker *client_asker(struct client *client);

#endif
