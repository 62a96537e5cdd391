/* SPDX-License-Identifier: MIT */
#ifndef CFS_BACKUP_BACKUP_INTERNAL_H
#define CFS_BACKUP_BACKUP_INTERNAL_H

#include "backup/backup.h"
#include "base/htable.h"

#define BACKUP_ANSWER_NS (3 * NS_PER_S) /* for so long a request waits for its work */

/* A cluster's part of a bucket. One fiber uses it. All zero: closed. */
struct folder {
    struct object_client *client;
    struct squeezer *squeezer;
    uint8_t key[MAP_BLOB_KEY_BYTES];
    uint64_t nonce; /* of the bucket's row in the map */
};

struct backup {
    struct backup_options options;
    struct chain *chain; /* that this target writes, or NULL */
    struct waitq moved;  /* the chain or the coordinator has got on, or has something to do */
    /* While this target coordinates: */
    struct folder folder;
    struct backup_root *root; /* as in the bucket; NULL: not read yet */
    uint32_t bucket;          /* 0: it does not */
    uint64_t began;           /* stamps: since when, */
    uint64_t tried;           /* a cut that no root can be newer than, */
    uint64_t asked;           /* and when an administrator last asked for a cut */
    int error;                /* of the last round */
    bool deposed;             /* since `began`: another one may have written a root */
};

/* ---- folder.c: sealed objects. All may return the errors of object/object.h.
 * ------------------ */

struct folder_name {
    char text[80];
};
must_check int folder_open(struct folder *folder, const struct map_bucket_place *place,
                           const struct map_bucket_secrets *secrets);
/* The same for a bucket of the map, unless it is open with the newest credentials. -ERR_NO_BUCKET:
 * this target's map does not have it. */
must_check int folder_open_bucket(struct folder *folder, const struct backup *backup,
                                  uint32_t bucket);
void folder_close(struct folder *folder);
struct folder_name folder_root(const struct folder *folder, uint64_t number);
struct folder_name folder_claim(const struct folder *folder, uint32_t restores);
struct folder_name folder_segment(const struct folder *folder, uint64_t chain, uint32_t index);
/* Store 1 to BACKUP_CONTENT_MAX bytes, and read them back. Other content under the same name needs
 * another nonce. -ERR_CORRUPT_DATA: the store returns something else. */
may_yield must_check int folder_put(struct folder *folder, const struct folder_name *name,
                                    uint64_t nonce, struct slice content);
/* Returns the content's length; the caller frees *ret_content. -ENOENT and -ERR_CORRUPT_DATA come
 * only after several tries. -ERR_WRONG_VERSION. */
may_yield must_check int folder_get(struct folder *folder, const struct folder_name *name,
                                    uint8_t **ret_content);
/* Does the store say that it has the object? 1 or 0. */
may_yield must_check int folder_has(struct folder *folder, const struct folder_name *name);
/* Delete all segments of a chain, also those that no cut has counted. */
may_yield must_check int folder_delete_chain(struct folder *folder,
                                             const struct disk_backup_chain *chain);

/* ---- root.c ---------------------------------------------------------------------------------- */

struct backup_root {
    struct disk_backup_root head;
    struct disk_backup_chain *chains; /* room for BACKUP_CHAINS_MAX */
    /* If it has a cut: */
    struct map_view *map;
    struct disk_backup_group *groups; /* by index in the map */
    struct map_bucket_secrets secrets[MAP_BUCKETS_MAX];
};
/* The newest root; an empty one if there is none. The caller's. */
may_yield must_check int root_read(struct folder *folder, struct backup_root **ret_root);
/* Write it to the next slot, with a new number. now: a stamp. Errors of folder_put. */
may_yield must_check int root_write(struct folder *folder, struct backup_root *root, uint64_t now);
void root_free(struct backup_root *root); /* NULL is fine */

/* ---- chain.c --------------------------------------------------------------------------------- */

/* For group_host_watch. */
void chain_watch(void *context, uint32_t group, const struct store_batch *batch);
may_yield void chain_serve(void *context, struct rpc_request *request);
/* The S3 client of this target's chain, or NULL. It is valid until the caller yields. */
const struct object_client *chain_client(const struct backup *backup);

/* ---- paths.c --------------------------------------------------------------------------------- */

/* Call restore->incomplete for all files that lack data. The store has all groups. Errors of the
 * store. */
may_yield must_check int paths_tell_incomplete(const struct backup_restore *restore,
                                               struct store *store);

#endif
