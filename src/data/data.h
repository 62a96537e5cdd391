/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_DATA_H
#define CFS_DATA_DATA_H

/* The object service: file data on data groups. Content of groups of kind MAP_GROUP_DATA; serves
 * the OBJ_ RPCs of format/wire_data.h. */

#include "format/wire_data.h"
#include "format/wire_status.h"
#include "group/group.h"
#include "net/rpc.h"

struct data_service;

struct data_counters {
    uint64_t checksum_errors;      /* blocks that failed on read */
    uint64_t repairs;              /* of these, rewritten from another member */
    uint64_t losses;               /* no member had a good copy */
    uint64_t scrubbed_bytes;       /* read and verified by scrubs */
    uint64_t scrubs;               /* completed */
    uint64_t scrub_found;          /* extents that scrubs found damaged */
    uint64_t streamed_bytes;       /* of writes that went into packs at once, */
    uint64_t streamed_equal_bytes; /* and of those that others had already */
    uint64_t bundled_bytes;        /* of these, compressed by their clients */
    uint64_t helped_bytes;         /* that other targets have compressed for this one */
    uint64_t helped_parities;      /* packs for which they made the parity, */
    uint64_t helped_blobs;         /* and which they encrypted and uploaded */
};

/* Create the service before the group host (which takes the ops). data_service_start binds it to
 * the host and registers RPCs. */
struct data_service *data_service_new(void);
extern const struct group_content_ops data_content_ops; /* context: the data_service */
void data_service_start(struct data_service *service, struct rpc *rpc, struct group_host *host,
                        struct map_client *map);
void data_service_counters(const struct data_service *service, struct data_counters *ret_counters);
/* Name an inode in log lines ("path or ino"); set by node once meta can answer. May be NULL. */
typedef may_yield void (*data_name_fn)(void *context, uint64_t ino, char *text, uint32_t bytes);
void data_service_set_namer(struct data_service *service, data_name_fn fn, void *context);
/* Whose capabilities count (data/cap.h). Call before data_service_start. */
struct siphash_key;
void data_service_set_secret(struct data_service *service, const struct siphash_key *secret);
/* The cluster's authority opens the secrets of buckets. Borrowed. Call before
 * data_service_start. */
void data_service_set_authority(struct data_service *service, const char *authority);
/* Set how scrubs run by themselves: at most rate_bytes_per_s (0: never), every_ns after the end of
 * the last one. Call before data_service_start. */
void data_service_set_scrub(struct data_service *service, uint64_t rate_bytes_per_s,
                            uint64_t every_ns);
/* The node's memory: packs are smaller if it has little. Call before data_service_start. */
void data_service_set_memory(struct data_service *service, uint64_t bytes);
/* Packs of the groups that this target leads. */
struct data_packs {
    uint64_t packs;
    uint64_t packed_bytes;    /* of files, and */
    uint64_t cell_bytes;      /* what they take in packs, with parity */
    uint64_t far_bytes;       /* of packed_bytes: those that other groups have anyway */
    uint64_t missing;         /* cells that are damaged, or whose hosts are away */
    uint32_t uncounted;       /* groups whose packs this target has not looked at yet */
    uint32_t homeless;        /* of the missing cells: too few hosts are up for them, */
    uint32_t hosts_needed;    /* of which so many would do */
    uint64_t pack_left_bytes; /* of files, that are to come into packs, or into others */
    uint64_t mend_left_bytes; /* of cells that are to be made elsewhere or anew */
    uint64_t pack_rate;       /* bytes per second, of the whole target */
    uint64_t mend_rate;
};
void data_service_packs(const struct data_service *service, struct data_packs *ret_packs);
/* Those that cannot be read until more hosts are back (theory in away.c). */
struct data_away {
    uint64_t packs;
    uint64_t bytes; /* of files, in them */
    uint32_t file_count;
    struct wire_status_file files[STATUS_FILES_MAX]; /* some of these files */
};
const struct data_away *data_service_away(const struct data_service *service);
/* Blobs of the groups that this target leads (theory in tier.c). */
void data_service_tier(const struct data_service *service, struct wire_status_tier *ret_status);
/* How servers reach a bucket, without its limits. */
struct object_config;
void data_bucket_config(const struct map_bucket_place *place,
                        const struct map_bucket_secrets *secrets, struct object_config *ret_config);
/* The other way round, with the limits. All other fields stay. */
void data_bucket_from_config(const struct object_config *config, struct map_bucket_place *place,
                             struct map_bucket_secrets *secrets);
/* Cells that this target still has to give away, since it is drained. 0 also if it is to stay. */
uint64_t data_service_cells_left(const struct data_service *service);
/* By a map of that version or a later one, was no cell of the group's packs missing? Also true if
 * the only ones are of packs with more cells than the cluster has nodes. */
bool data_packs_kept(const struct data_service *service, uint32_t group, uint64_t version);
/* Read and verify everything on this node's device, in physical order, at most rate_bytes_per_s (0:
 * no limit), and repair what is damaged. Scrubs also run by themselves; this call starts one now.
 * 0, -ERR_BUSY (one is at work), or an error of the store. */
may_yield must_check int data_service_scrub(struct data_service *service,
                                            uint64_t rate_bytes_per_s);

/* ---- for callers on a node that is not a client (meta: truncate, spill, delete) ------------- */

/* Who changes a file's data, as the primary of its inode. Servers of data refuse a request whose
 * number is below one that they know for the file (cut.c). */
struct data_order {
    uint64_t number;   /* as in wire_data.h; 0: none */
    const bool *ended; /* NULL, or: once it is true, nothing more is sent */
};

struct data_request {
    enum rpc_type type; /* OBJ_WRITE, OBJ_PUNCH, OBJ_ALLOCATE, OBJ_COPY, OBJ_SYNC, OBJ_TRUNCATE */
    uint32_t index;
    struct file_id file;
    uint32_t offset;
    uint32_t bytes;
    struct file_id from;    /* OBJ_COPY: the same place of that file; holes stay holes, */
    uint32_t from_snapshot; /* as it sees them; 0: as they are */
    bool old;               /* OBJ_COPY: with OBJ_OLD */
    struct data_order order;
    bool durable; /* when the call returns 0 */
};
/* One OBJ_ call to the group of the object, with routing by the map, retried until deadline_ns.
 * payload may be empty; for OBJ_WRITE it has request.bytes, and the CRCs are computed here.
 * 0, -ERR_TIMED_OUT, or the primary's final answer (-ERR_NO_SPACE, -ERR_CORRUPT_DATA, -EINVAL).
 * -ERR_BUSY: a later order was there, of the inode's next primary, or of the caller's own from
 * before the object's slot went to this group. The caller's client has to ask again. */
may_yield must_check int data_call(struct map_asker *asker, const struct data_request *request,
                                   struct buf_slice payload, uint64_t deadline_ns);
/* The blocks of one object from a block of the file on, promised ones too, as OBJ_MAP tells them
 * (there may be more behind OBJ_RUNS_MAX runs). Returns how many runs. Errors as data_call. */
may_yield must_check int data_map_object(struct map_asker *asker, struct file_id file,
                                         uint64_t from, uint64_t deadline_ns,
                                         struct wire_obj_run runs[OBJ_RUNS_MAX]);
/* The first object of the file, from index on, that has any blocks; UINT32_MAX: there is none. */
may_yield must_check int data_next_object(struct map_asker *asker, struct file_id file,
                                          uint32_t index, uint64_t deadline_ns,
                                          uint32_t *ret_index);
/* Remove the data of a file from from_offset on, in all data groups that hold some. size: its size
 * so far, which bounds the work: objects that begin at or behind it are skipped. The block of
 * from_offset is zeroed from there on. After an error a part may be removed: call again. order
 * (wire_data.h) is greater than that of any earlier call for the inode, 0 if nothing will ever be
 * written there again. Errors as data_call. */
struct data_truncation {
    struct file_id file;
    uint64_t from_offset;
    uint64_t size;
    struct data_order order;
    uint64_t change; /* of the inode, after it */
    uint64_t room;   /* what lies before this offset becomes zeroes, and keeps its room */
    bool durable;    /* when the call returns 0 */
    bool hurries;    /* -EAGAIN at once if one of the groups has no primary */
};
may_yield must_check int data_truncate_file(struct map_asker *asker,
                                            const struct data_truncation *truncation,
                                            uint64_t deadline_ns);

#endif
