/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_TIER_INTERNAL_H
#define CFS_DATA_TIER_INTERNAL_H

/* What the modules of the tier share (theory in tier.c). */

#include "data/packer.h"
#include "data/tier.h"
#include "data/tier_queue.h"
#include "map/bucket.h"

enum tier_job { TIER_UPLOAD, TIER_EVICT, TIER_RECALL, TIER_COLLECT, TIER_DELETE, TIER_JOBS };
#define TIER_NO_JOB TIER_JOBS
enum { TIER_WORKERS = 8, TIER_HEATS = 1024 };
enum { TIER_GETS_MAX = 64 }; /* at once for programs, of one target at one bucket */

/* The blobs of a bucket as they will be after the rewrites that are decided. */
struct tier_garbage {
    uint64_t bytes;
    uint64_t dead_bytes;
};

/* This target's work for one bucket. Never freed. */
struct tier_bucket {
    struct data_service *service;
    struct tier_queue queues[TIER_JOBS];
    uint32_t turn;       /* of the queues */
    struct waitq work;   /* there are new entries */
    struct waitq memory; /* held_bytes has shrunk */
    uint64_t held_bytes; /* of packs in the workers' memory */
    struct tier_garbage garbage;
    bool collects;
};

/* How much was read from a blob lately. */
struct tier_heat {
    uint64_t pack;
    uint32_t group;
    uint64_t bytes;
    uint64_t until_ns;
};

/* A blob that was found missing or damaged. Its row still names it, since the store may err. */
struct tier_bad {
    uint64_t pack;
    uint32_t group;
    uint32_t attempt;
};

/* The ranges of one bucket's blobs that programs wait for (fetch.c). */
struct tier_fetches {
    struct list list; /* the oldest first */
    uint64_t bytes;   /* of memory */
    struct waitq room;
};

struct data_tier {
    struct tier_bucket *buckets[MAP_BUCKETS_MAX + 1]; /* by number */
    struct blob_link *links[MAP_BUCKETS_MAX + 1];     /* blob.c */
    struct tier_fetches fetches[MAP_BUCKETS_MAX + 1];
    struct list workers;
    struct waitq wake;       /* of the fiber that looks at the packs */
    bool poked;              /* it is to look though no row has changed */
    struct tier_heat *heats; /* TIER_HEATS; made on first use */
    struct tier_bad *bad;    /* the same */
    /* Flash (tier_policy.c): */
    bool hurry;
    double usable;        /* the share of a device that data can fill */
    uint64_t room_bytes;  /* of all targets, as last told */
    uint64_t room_ns;     /* when that was */
    uint64_t freed_bytes; /* by this target since then */
    uint64_t flash_packs; /* that can leave one day */
    uint64_t least_bytes; /* the room of the fullest fast target */
    uint64_t evicted_ns;  /* when a pack last left flash */
    uint64_t stalled_ns;  /* since when writers wait without an eviction; 0: they do not */
    /* Backups (backup/backup.c): */
    uint64_t floor_s; /* K3; 0: not known yet */
    uint64_t cut_ns;  /* K4: a cut is being made until then */
    /* For status: */
    struct wire_status_tier counted;
    struct data_pace uploaded;
    uint64_t error_wall_ns; /* of an error that the S3 client cannot see */
    char error[sizeof((struct wire_status_tier *)0)->error];
};

static inline uint64_t tier_now_s(const struct group *group)
{
    return group_wall_ns(group) / NS_PER_S;
}

/* ---- tier.c ---------------------------------------------------------------------------------- */

/* Have the packs looked at soon. */
void tier_poke(struct data_tier *tier);

/* ---- tier_policy.c: decisions, without I/O --------------------------------------------------- */

/* Take note of how full the targets are. */
void tier_measure(struct data_service *service);

/* May this cluster only read the bucket? */
bool tier_is_borrowed(const struct data_service *service, uint32_t bucket);

struct tier_plan {
    enum tier_job job;
    uint32_t bucket;
    uint64_t rank;
    uint64_t due_s; /* of the job, or of the next one if there is none now; 0: unknown */
};
/* What is to be done with the pack now. */
struct tier_plan tier_decide(const struct data_service *service, const struct data_pack *pack,
                             uint64_t now_s);
/* Can the pack come back to flash? 0, -ERR_NO_SPACE, -EHOSTDOWN: too few hosts are up. */
must_check int tier_may_recall(const struct data_service *service,
                               const struct disk_data_pack *row);
/* The bytes of a pack that no file refers to. */
uint64_t tier_dead_bytes(const struct disk_data_pack *row);
/* Set the bucket's garbage, and start or stop its collector. */
void tier_set_garbage(struct tier_bucket *bucket, struct tier_garbage garbage);
/* Count bytes that were read from the pack's blob. */
void tier_heat_add(struct data_tier *tier, const struct data_pack *pack, uint32_t bytes);
void tier_heat_forget(struct data_tier *tier, const struct data_pack *pack);
/* The pack's blob is missing or damaged. Have it uploaded again, if flash has the pack. */
void tier_note_bad(struct data_tier *tier, const struct data_pack *pack);

/* ---- tier_job.c ------------------------------------------------------------------------------ */

/* Read the pack's row, and do the job if it is still due. 1: done; 0: it is not due. Errors of the
 * store, the group, cells and blobs. */
may_yield must_check int tier_work(struct tier_bucket *bucket, enum tier_job job,
                                   const struct tier_entry *entry);

/* ---- tier_admin.c ---------------------------------------------------------------------------- */

may_yield void tier_serve_check(void *context, struct rpc_request *request);
may_yield void tier_serve_warm(void *context, struct rpc_request *request);

/* ---- blob.c. Errors: -ERR_NO_BUCKET: the store fails or refuses; -ERR_CORRUPT_DATA: it has no
 * such blob, or other bytes. ------------------------------------------------------------------ */

void blob_name(const struct data_service *service, const struct data_pack *pack, uint32_t attempt,
               char ret_name[BLOB_NAME_BYTES]);
/* How long the transfer of a whole pack may take. */
uint64_t blob_patience_ns(const struct disk_data_pack *row);
/* Read the pack from its cells, store it as attempt `sent`, and read it back. No PUT is sent after
 * the deadline. tried: the name may have had a PUT before. -EALREADY: the store works, but this
 * name must not count (B6). Also the errors of data_pack_read. */
may_yield must_check int blob_put(struct data_service *service, const struct data_pack *pack,
                                  bool tried, uint64_t deadline_ns);
/* Read the bytes [from, to) of attempt `kept`, for a program. -ERR_CORRUPT_DISK: it has no such
 * bytes. */
may_yield must_check int blob_read(struct data_service *service, const struct data_pack *pack,
                                   uint32_t from, uint32_t to, uint8_t *data);
/* Read all blocks of the pack from attempt `kept`. */
may_yield must_check int blob_get(struct data_service *service, const struct data_pack *pack,
                                  uint8_t *data);
/* Read and verify the last piece of attempt `kept`. */
may_yield must_check int blob_probe(struct data_service *service, const struct data_pack *pack);
/* Delete all attempts. */
may_yield must_check int blob_delete(struct data_service *service, const struct data_pack *pack);
/* Fill in error, error_age_s and failing. */
void blob_status(const struct data_tier *tier, struct wire_status_tier *status);

#endif
