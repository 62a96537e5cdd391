/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_STATUS_H
#define CFS_FORMAT_WIRE_STATUS_H

#include "format/map_job.h"
#include "format/rpc.h"
#include "format/wire_fabric.h"

/* STATUS: a node answers for itself; the asker puts the status of the cluster together. Payload of
 * the reply: struct wire_status_group[group_count]. Tail: struct
 * wire_status_file[STATUS_FILES_MAX], struct wire_status_tier, then struct
 * wire_status_client[client_count], then samples (format/metric.h) if they were asked for. */
enum { STATUS_FILES_MAX = 4 };
struct wire_status_req {
    struct wire_body body;
    uint32_t samples; /* 1: they are wanted */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_status_req, 16);
struct wire_status_rep {
    struct wire_body body;
    uint64_t map_version;
    uint64_t incarnation;
    uint64_t used_bytes;
    uint64_t size_bytes;
    uint64_t memory_bytes;
    uint64_t uptime_ms;
    uint32_t node;
    uint32_t pid;
    uint32_t lease_valid;
    uint32_t is_leader;
    uint32_t group_count;
    uint32_t client_count;
    uint64_t data_errors;  /* blocks that failed their checksum since start */
    uint64_t data_repairs; /* of these, rewritten from another copy */
    uint64_t node_errors;  /* metadata found bad: tree nodes, superblocks, journal */
    uint64_t node_repairs; /* of these, written anew from the good copy */
    uint64_t data_losses;  /* blocks with no good copy */
    uint64_t wire_refused; /* messages refused as malformed or not allowed */
    uint64_t scrub_done_bytes;
    uint64_t scrub_total_bytes; /* of the scrub that runs; 0: none */
    uint64_t scrub_rate;        /* bytes/s */
    uint64_t scrub_found;       /* damaged extents found by scrubs since start */
    uint64_t scrubs;            /* completed since start */
    /* Written to the device since start: */
    uint64_t written_data;  /* by users and peers */
    uint64_t written_moved; /* by the cleaner */
    uint64_t written_meta;  /* journal and tree */
    uint32_t groups_crc;    /* CRC-32C of the payload */
    uint32_t encrypted;     /* 1: all that is on the device */
    uint64_t free_bytes;    /* what users can still write */
    int64_t clock_ahead_ms; /* of the other servers, if that is too much; else 0 */
    /* Packs of the groups that this node leads: */
    uint64_t packs;
    uint64_t packed_bytes;    /* of files, and */
    uint64_t cell_bytes;      /* what they take on all nodes */
    uint64_t cells_missing;   /* damaged, or on nodes that are away */
    uint64_t packs_away;      /* cannot be read until more nodes are back */
    uint64_t away_bytes;      /* of files, in these */
    uint64_t cells_left;      /* on this node, which is drained */
    uint32_t file_count;      /* named in the tail, of those in packs_away */
    uint32_t packs_uncounted; /* groups whose packs the numbers lack: it leads them since now */
    uint64_t pack_left_bytes; /* of files, that are to come into packs, or into others */
    uint64_t pack_rate;       /* bytes/s */
    uint64_t mend_left_bytes; /* of cells that are to be made elsewhere or anew */
    uint64_t mend_rate;
    uint32_t cells_homeless; /* of the missing ones: too few nodes are up for them, */
    uint32_t hosts_needed;   /* of which so many would do */
    uint64_t far_bytes; /* of packed_bytes: equal ones are packed elsewhere, and these are not */
    uint32_t page_port; /* where the process serves HTTP, on 127.0.0.1 of its machine; 0: nowhere */
    uint32_t sample_bytes;
    uint64_t wall_ns;             /* by the machine's own clock */
    uint64_t job_bytes[MAP_JOBS]; /* done since start */
    struct wire_fabric_status fabric;
    char release[16]; /* of its program: "1.0.2" */
};
FORMAT_SIZE(struct wire_status_rep, 456);

enum wire_status_group_state {
    STATUS_GROUP_SERVING = 0,
    STATUS_GROUP_RECOVERING = 1,
    STATUS_GROUP_CATCHING_UP = 2,
    STATUS_GROUP_HALTED = 3, /* cannot apply record halted_seq */
};
struct wire_status_group {
    uint32_t group;
    uint32_t epoch;
    uint32_t role;  /* 0 member, 1 primary */
    uint32_t state; /* enum wire_status_group_state */
    uint64_t bytes; /* stored in this replica */
    uint64_t catch_up_done_bytes;
    uint64_t catch_up_total_bytes;
    uint64_t catch_up_rate; /* bytes/s */
    uint64_t halted_seq;
    int32_t halted_error;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_status_group, 64);

/* A path, or as much of it as there is room for. */
struct wire_status_file {
    char name[128];
};

/* The tier, for the groups that this node leads. Bytes are those of packs, without redundancy. */
struct wire_status_tier {
    uint64_t blobs;
    uint64_t blob_bytes;
    uint64_t evicted_bytes; /* of blob_bytes: not on flash */
    uint64_t dead_bytes;    /* of blob_bytes: no file refers to them */
    uint64_t queue_bytes;   /* due for upload */
    uint64_t oldest_s;      /* how long the oldest of these has been due */
    uint64_t deletes;       /* blobs that wait for their deletion */
    uint64_t upload_rate;   /* bytes/s */
    uint64_t error_age_s;
    uint64_t lost_bytes;    /* of files, which a restore has found in no blob */
    uint64_t backup_age_ms; /* of the newest cut; 0: none, or this target does not coordinate */
    int32_t backup_error;   /* why the next one is overdue; 0: it is not */
    uint32_t zero;
    uint32_t failing;      /* 1: a bucket fails now */
    uint32_t writers_wait; /* 1: flash is full */
    char error[448];       /* the last one; empty: there was none */
};
FORMAT_SIZE(struct wire_status_tier, 552);

struct wire_status_client {
    uint64_t session;
    uint32_t idle_ms;
    uint32_t level; /* the newest format level that its program knows */
    char name[64];
};
FORMAT_SIZE(struct wire_status_client, 80);

#endif
