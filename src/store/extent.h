/* SPDX-License-Identifier: MIT */
#ifndef CFS_STORE_EXTENT_H
#define CFS_STORE_EXTENT_H

/* Data extents; see extent.c. Included by store_internal.h. */

/* What will die at different times is in different segments: what users write, and what the cleaner
 * has moved or will probably not change soon. */
enum extent_stream { STREAM_USER, STREAM_COLD, STREAM_COUNT };

/* One device write of data: staged (being gathered), or in flight. */
struct extent_write {
    struct list link; /* extents.writes, in order of seq */
    struct disk_io io;
    struct store *store;
    struct buf *buf;
    enum extent_stream stream;
    uint64_t seq;
    uint64_t block;
    uint32_t blocks;
    bool submitted; /* io is ready; the device has it unless it is held */
    bool held;      /* behind extents.filling */
    bool done;
};

/* An extent that no record refers to yet. */
struct extent_fresh {
    struct htable_node hash; /* by block */
    struct list link;        /* by age */
    uint64_t block;
    uint32_t blocks;
    uint32_t crc;
    uint64_t data_seq;
    uint64_t born_ns;
};

struct extents {
    struct list writes;
    uint64_t next_seq;  /* of the next write */
    uint64_t done_seq;  /* all writes up to it are complete */
    uint64_t in_flight; /* bytes staged or in flight */
    struct extent_write *staged[STREAM_COUNT];
    uint32_t segment[STREAM_COUNT]; /* open data segments */
    struct fill fill;               /* of STREAM_USER */
    struct extent_write *filling;   /* in flight with zeroes, which later writes wait for (F2) */
    struct htable fresh;
    struct list fresh_by_age;
    struct list spare_writes; /* for the next ones: no malloc while data flow */
    struct list spare_fresh;
};

void extents_init(struct store *store);
void extents_fini(struct store *store);
/* Submit what is staged. */
void extents_push(struct store *store);
/* urgency: of a new segment, if there is no room in the open one. */
must_check int extents_write(struct store *store, enum extent_stream stream,
                             enum segment_urgency urgency, struct buf_slice data, uint32_t blocks,
                             struct store_extent *ret_extent);
/* Read all of an extent. If that fails, data gets bytes whose checksum the owner will find
 * wrong. */
may_yield void extent_read_for_owner(struct store *store, struct store_extent extent, void *data);
struct extent_fresh *fresh_find(struct store *store, struct store_extent extent);
void fresh_drop(struct store *store, struct extent_fresh *fresh);
/* Forget extents that nobody claimed in time. */
void fresh_expire(struct store *store);

/* Close the users' open segment if it may have no place for so many blocks more. The cleaner can
 * then gain its dead blocks. */
void extents_make_way(struct store *store, uint64_t blocks);

#endif
