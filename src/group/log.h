/* SPDX-License-Identifier: MIT */
#ifndef CFS_GROUP_LOG_H
#define CFS_GROUP_LOG_H

/* The log of a replica, in memory. */

#include "format/disk_group.h"
#include "group/group.h"

/* One log record in memory: in the window while prepared, then in the cache for catch-up. */
struct group_record {
    uint64_t seq;
    uint32_t epoch;
    uint32_t kind;
    uint32_t refs;
    uint32_t payload_bytes;
    uint32_t extent_count;
    struct store_extent extents[GROUP_EXTENTS_MAX];
    struct buf_slice data; /* bytes of the extents; buf NULL after recovery */
    uint8_t disk[];        /* struct disk_group_record, then the payload */
};
static inline struct slice record_payload(const struct group_record *record)
{
    return slice_of(record->disk + sizeof(struct disk_group_record), record->payload_bytes);
}

/* Records [first, last] in memory, by seq. */
struct group_log {
    struct group_record **ring;
    uint64_t room; /* power of two */
    uint64_t first_seq;
    uint64_t last_seq; /* first_seq - 1 if empty */
    uint64_t bytes;
    uint64_t spare_bytes; /* the rest of the buffers in which their data lie */
};
void log_init(struct group_log *log, uint64_t after_seq);
struct group_record *log_at(const struct group_log *log, uint64_t seq); /* NULL if not held */
void log_push(struct group_log *log, struct group_record *record);      /* takes it; seq = last+1 */
void log_truncate(struct group_log *log, uint64_t seq);                 /* drop those > seq */
/* Drop records < before_seq, oldest first, until bytes_max is kept. */
void log_trim(struct group_log *log, uint64_t before_seq, uint64_t bytes_max);
void log_reset(struct group_log *log, uint64_t after_seq);
struct group_record *record_new(enum map_group_kind group_kind, uint32_t kind,
                                struct slice payload);
void record_put(struct group_record *record);
uint64_t record_bytes(const struct group_record *record);

/* A record as it leaves the process, or as it has come. */
struct record_form {
    uint32_t kind;
    struct slice payload;
};
/* The shortest form. It may lie in room, of record->payload_bytes. */
struct record_form record_form_of(const struct group_record *record, uint8_t *room);
/* Make a form plain, in room, of GROUP_PAYLOAD_MAX. One that this program cannot read stays as it
 * is, so its kind is none of enum group_record_kind. */
void record_form_plain(struct record_form *form, uint8_t *room);

#endif
