/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_ADMIN_H
#define CFS_MAP_ADMIN_H

/* An operator's requests to the map leader. All: -EPERM: our key is not an admin's;
 * -ERR_TIMED_OUT. */

#include "map/map.h"

/* Ask the leader for an invitation for a new node. */
struct wire_node_invite_rep;
may_yield must_check int map_client_invite(struct map_client *client, uint64_t deadline_ns,
                                           struct wire_node_invite_rep *ret_invitation);
/* Have the leader give out a key with a role and a name, and put its text into text. -EEXIST: a key
 * that counts has this name; -ENOSPC, -EINVAL. */
may_yield must_check int map_client_add_key(struct map_client *client, const struct map_key *key,
                                            uint64_t deadline_ns, char text[KEY_TEXT_MAX]);
/* Have the leader write text to its audit log, in our name. Any key may. A long text is cut. */
may_yield must_check int map_client_announce(struct map_client *client, const char *text,
                                             uint64_t deadline_ns);
/* The number of our own key, once there is a map. It asks nobody. */
uint64_t map_client_own_key(const struct map_client *client);
/* The key with this number is not to count any more. Servers refuse it as soon as they see the new
 * map. -ENOSPC. */
may_yield must_check int map_client_revoke_key(struct map_client *client, uint64_t number,
                                               uint64_t deadline_ns);
/* Have the leader note a volume for a directory, which lies in the volume parent. If there is one,
 * that is it. All servers have it afterwards, as they have a setting (W7 in machine_volume.c).
 * -ENOENT: no such parent; -EEXIST: the one that is there has another origin; -ENOSPC. */
may_yield must_check int map_client_add_volume(struct map_client *client,
                                               const struct map_volume *volume,
                                               uint64_t deadline_ns);
/* So far ahead a date of retention may be, in s: nobody can take back a slip of the pen. */
#define MAP_RETAIN_MAX_S (30 * 366 * 86400ull)
/* Change one setting of a volume; value as in struct map_volume. Files get another number of copies
 * by and by (map_volume.since). -ENOENT, -EINVAL, -ERR_NO_QUORUM: too few hosts, or the cluster
 * has too few copies (map_redundancy_hosts, map_redundancy_copies). -ERR_GIVEN_UP: a volume
 * would get one copy that is older than a loss (map_view_lost_below). */
may_yield must_check int map_client_set_volume(struct map_client *client, uint32_t volume,
                                               enum map_volume_setting setting, uint64_t value,
                                               uint64_t deadline_ns);
/* Have it forget the directory of a volume. -ENOENT, -EINVAL (volume 0). */
may_yield must_check int map_client_remove_volume(struct map_client *client, uint32_t volume,
                                                  uint64_t deadline_ns);
/* Add a bucket, or change the credentials and limits of a known one. secrets->blob_key is ignored.
 * secrets NULL: they stay.
 * -EEXIST: the name stands for another place; -ENOSPC: the map has MAP_BUCKETS_MAX; -EINVAL. */
may_yield must_check int map_client_add_bucket(struct map_client *client,
                                               const struct map_bucket_place *place,
                                               const struct map_bucket_secrets *secrets,
                                               uint64_t deadline_ns);
/* The key that encrypts the bucket's blobs. -ENOENT. */
may_yield must_check int map_client_bucket_key(struct map_client *client, uint32_t bucket,
                                               uint64_t deadline_ns,
                                               uint8_t ret_key[MAP_BLOB_KEY_BYTES]);
/* Change what the map says of the other site. settings->version: as the caller has read them. key:
 * NULL, or the text of our key at the other site. -ESTALE: somebody has changed them since;
 * -EINVAL. */
may_yield must_check int map_client_set_site(struct map_client *client,
                                             const struct map_site_settings *settings,
                                             const char *key, uint64_t deadline_ns);
/* Give the cluster so many copies of everything; they are made in the background. -EINVAL: it has
 * more, or that is above MAP_COPIES_MAX; -ERR_NO_QUORUM: fewer hosts are up. */
may_yield must_check int map_client_raise_copies(struct map_client *client, uint32_t copies,
                                                 uint64_t deadline_ns);
/* Raise the cluster's format level by one, to this one, for good. 0 also if it is there.
 * -ERR_WRONG_VERSION: a target holds it back (map_node_holds_back); -EINVAL: not the next one. */
may_yield must_check int map_client_finalize(struct map_client *client, uint32_t level,
                                             uint64_t deadline_ns);
/* Is the target in the way of that? */
bool map_node_holds_back(const struct map_node *node, uint32_t level);
/* Pause, resume, cancel or limit a kind of background work. mib_per_s: for MAP_JOB_RATE; 0: no
 * limit. -EINVAL: the kind does not take that order (map_job_takes). */
may_yield must_check int map_client_order_job(struct map_client *client, enum map_job_kind kind,
                                              enum map_job_order order, uint32_t mib_per_s,
                                              uint64_t deadline_ns);
/* Tell the leader what the operator wants of a node's host, or of this device of it alone. Returns
 * once the newest map here shows it. 0, -ENOENT (no such node), -EINVAL (alone: it is no further
 * device), -EBUSY (MAP_NODE_REMOVE: it is up, and was not drained), -ERR_NO_QUORUM
 * (MAP_NODE_REMOVE: a group may have its only copy there, and waits for it). */
may_yield must_check int map_client_change_node(struct map_client *client, uint32_t node,
                                                enum map_node_intent intent, bool alone,
                                                uint64_t deadline_ns);

#endif
