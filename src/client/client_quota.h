/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_QUOTA_H
#define CFS_CLIENT_CLIENT_QUOTA_H

/* What volumes, users, groups and projects have, and may have (theory in meta/quota.c). */

#include "client/client.h"
#include "format/wire_quota.h"

/* Everybody of a kind who has something in a volume, or a limit; ascending ids. */
struct client_quota {
    uint32_t id; /* QUOTA_ALL: the limit of all who have none of their own */
    bool is_set; /* most was set for him */
    struct quota_amount has;
    uint64_t dirs;            /* of has.inodes */
    struct quota_amount most; /* QUOTA_NO_LIMIT: anything */
};
struct client_quotas {
    struct client_quota *all;
    uint32_t count;
    uint32_t room;
};
/* whose->id is ignored. Others see only what is theirs, unless they are root. End ret_quotas in any
 * case with client_quotas_fini. -EINVAL: there is no such volume. */
may_yield must_check int client_quota_list(struct client *client, const struct client_cred *cred,
                                           const struct quota_id *whose,
                                           struct client_quotas *ret_quotas);
void client_quotas_fini(struct client_quotas *quotas);

/* One of them. deadline_ns: 0: that of all calls. -EPERM: he is somebody else. */
may_yield must_check int client_quota_get(struct client *client, const struct client_cred *cred,
                                          const struct quota_id *whose, uint64_t deadline_ns,
                                          struct client_quota *ret_quota);
/* Set a limit; NULL: there is none for him alone. It holds once the map says that limits have
 * changed (MAP_VOLUME_LIMITS). Both need the key of an administrator: -EPERM. */
may_yield must_check int client_quota_set(struct client *client, const struct client_cred *cred,
                                          const struct quota_id *whose,
                                          const struct quota_amount *most);

/* The project that an inode is of; 0: none. */
may_yield must_check int client_project(struct client *client, const struct client_cred *cred,
                                        uint64_t ino, uint32_t *ret_project);
/* Only root: -EPERM. What is made in a directory from now on is of its project. */
may_yield must_check int client_set_project(struct client *client, const struct client_cred *cred,
                                            uint64_t ino, uint32_t project);

/* statfs for a file: where its volume or its project has a limit, that is the size. inodes: those
 * that there are; the same for them. */
may_yield void client_statfs_limit(struct client *client, const struct client_cred *cred,
                                   uint64_t ino, struct wire_statfs *statfs, uint64_t *inodes);

#endif
