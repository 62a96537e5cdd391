/* SPDX-License-Identifier: MIT */
#ifndef CFS_BACKUP_BACKUP_H
#define CFS_BACKUP_BACKUP_H

/* All metadata goes to a bucket every few minutes, and a new cluster can be made from it (theory in
 * backup.c). */

#include "data/data.h"
#include "format/wire_backup.h"
#include "map/bucket.h"
#include "object/object.h"

/* ---- on every target ------------------------------------------------------------------------- */

struct backup;
struct backup_options { /* all is borrowed for the life of the process */
    struct rpc *rpc;
    struct map_client *map;
    struct group_host *host;
    struct data_service *data;
    const char *authority;
    uint64_t memory_bytes; /* of the node */
};
/* Register the requests of format/wire_backup.h. Work begins when a bucket takes backups. */
struct backup *backup_start(const struct backup_options *options);
/* Fill in the fields of the backup, if this target coordinates it. */
void backup_status(const struct backup *backup, struct wire_status_tier *status);

/* As an administrator: ask for a cut now. *state: zero at first. Call it again until state->cut has
 * reached state->asked. why: NULL, or gets the error of a bucket that fails, else "".
 * -ENOENT: no bucket takes backups; errors of map_ask. */
may_yield must_check int backup_ask_now(struct map_asker *asker, struct wire_backup_now_rep *state,
                                        char why[OBJECT_TEXT_MAX]);

/* ---- restore --------------------------------------------------------------------------------- */

/* One restore. It keeps nothing of a reactor between calls. */
struct backup_restore {
    /* Set by the caller; the rest is zero at first: */
    struct map_bucket_place place;     /* where the backup is: endpoint, bucket, region, style */
    struct map_bucket_secrets secrets; /* with the operator's key */
    bool claims;                       /* the new cluster may write to its buckets at once */
    /* A file lacks data that had not reached a bucket. Called for each of its names. */
    void (*incomplete)(void *context, const char *path);
    void *context;
    /* Set by backup_restore_find: */
    uint64_t cut_ns;                 /* the time of the state, since 1970 */
    const struct map_header *header; /* of the cluster that was lost */
    char why[OBJECT_TEXT_MAX];       /* after an error: what the store said; may be empty */
    /* Private: */
    struct backup_root *root;
};

/* Find the newest cut. -ENOENT: the bucket has none for this key; -ERR_WRONG_VERSION; errors of
 * object/object.h. */
may_yield must_check int backup_restore_find(struct backup_restore *restore);
/* Fill the newly formatted store of one of the new cluster's first nodes. Call it for each of them.
 * The first one gets all rows; the others get their share when the cluster runs.
 * -ERR_CORRUPT_DATA: a part of the backup is missing or damaged; -ERR_NO_SPACE; errors of the store
 * and of object/object.h. The store is of no use after an error. */
may_yield must_check int backup_restore_store(struct backup_restore *restore, struct store *store,
                                              const struct map_server_options *node);
void backup_restore_fini(struct backup_restore *restore);

#endif
