/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_BACKUP_H
#define CFS_FORMAT_WIRE_BACKUP_H

#include "format/disk_backup.h"
#include "format/rpc.h"

/* BACKUP_PART: the coordinator asks a target to write this chain, and to upload all that the cut
 * needs. The reply's payload is struct disk_backup_group[], for the groups that the chain has
 * whole. -ERR_BUSY: ask again; -ESTALE: the target needs a new chain. */
struct wire_backup_part_req {
    struct wire_body body;
    struct disk_backup_chain chain;
    uint64_t cut;   /* 0: only get ready for one */
    uint64_t floor; /* as in the newest root */
    uint32_t bucket;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_backup_part_req, 72);
struct wire_backup_part_rep {
    struct wire_body body;
    uint64_t map_version;
    uint32_t segments;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_backup_part_rep, 24);

/* BACKUP_NOW: an administrator asks the primary of the first group for a cut after `asked`. It
 * answers within some seconds, done or not. While the bucket fails, the reply's tail is its last
 * error, as text. -ENOENT: no bucket takes backups. */
struct wire_backup_now_req {
    struct wire_body body;
    uint64_t asked; /* 0: now; later as in the first reply */
};
FORMAT_SIZE(struct wire_backup_now_req, 16);
struct wire_backup_now_rep {
    struct wire_body body;
    uint64_t asked;
    uint64_t cut;  /* the newest one in the bucket */
    int32_t error; /* of the last attempt; 0: none */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_backup_now_rep, 32);

#endif
