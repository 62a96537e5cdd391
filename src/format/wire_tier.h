/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_TIER_H
#define CFS_FORMAT_WIRE_TIER_H

#include "format/disk_blob.h"
#include "format/wire_data.h"

/* An administrator's requests to the primary of a data group (data/tier_admin.c). */

/* TIER_CHECK: probe the blobs of the next few packs. The reply's tail is struct wire_bad_blob[].
 * -ERR_NO_BUCKET. */
struct wire_tier_check_req {
    struct wire_body body;
    uint64_t from; /* the number of a pack */
};
FORMAT_SIZE(struct wire_tier_check_req, 16);
struct wire_tier_check_rep {
    struct wire_body body;
    uint64_t next; /* `from` of the next request; 0: the group has no more blobs */
    uint64_t blobs;
    uint64_t bytes;
};
FORMAT_SIZE(struct wire_tier_check_rep, 32);
struct wire_bad_blob {
    char name[BLOB_NAME_BYTES];
    uint32_t bucket;
    uint32_t lost_bytes; /* of files; 0: flash still has the pack */
};
FORMAT_SIZE(struct wire_bad_blob, 120);

/* TIER_WARM: begin to recall the packs of one object. While the bucket fails, the reply's tail is
 * its last error, as text. -ERR_NO_SPACE: flash is too full. */
struct wire_tier_warm_req {
    struct wire_body body;
    struct file_id file;
    uint32_t index;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_tier_warm_req, 48);
struct wire_tier_warm_rep {
    struct wire_body body;
    uint64_t cold_bytes; /* of the object, which are not on flash yet */
};
FORMAT_SIZE(struct wire_tier_warm_rep, 16);

#endif
