/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_DATA_INTERNAL_H
#define CFS_DATA_DATA_INTERNAL_H

/* What the modules of the object service share. Theory in service.c. */

#include "base/htable.h"
#include "data/cap.h"
#include "data/data.h"
#include "data/extent.h"
#include "data/keeping.h"
#include "data/lock.h"
#include "data/snapshots.h"

/* This layer's state for one replica of a data group. Never freed. */
struct data_group {
    struct htable_node node; /* in data_service.groups, by id */
    uint32_t id;
    uint32_t holds;             /* apply or a scan is between its look at rows and its batch (D3) */
    uint64_t changes;           /* batches that changed rows, ever (D4) */
    uint64_t moves;             /* local commits that gave a row another place (D3) */
    struct waitq idle;          /* holds went to 0 */
    struct htable locks;        /* struct data_lock_queue by inode */
    struct htable callers;      /* while primary: sessions that have rows (replay.c) */
    struct snapshots snapshots; /* while primary: all that the group knows */
    struct snapshot_hold hold;  /* changes wait */
    uint64_t losses_seen;       /* of metadata, when lost files were last looked for (lost.c) */
    struct data_keeping keeping; /* while primary: its packs */
    bool sweeping, sweeps_again; /* a fiber removes what no snapshot sees; and there is more */
};

enum { DATA_REPAIR_QUEUE_MAX = 256, DATA_LOST_MEMORY = 64, DATA_CUTS_MAX = 16384 };

struct data_service {
    struct rpc *rpc;
    struct group_host *host;
    struct map_asker asker;
    struct store *store;
    struct data_counters counters;
    struct siphash_key secret;
    data_name_fn name_fn;
    void *name_context;
    struct htable groups;
    struct data_io *spare_io;          /* one kept for the next request */
    struct store_iter *spare_iters[2]; /* a walk may run inside another one */
    uint32_t spare_iter_count;
    uint32_t zero_crc; /* of a block of zeroes */
    struct htable cuts;
    struct list cuts_by_age; /* the oldest first */
    uint32_t cut_count;
    struct fiber_mutex allocate_mutex;
    struct fiber_mutex repair_mutex;
    struct data_key queue[DATA_REPAIR_QUEUE_MAX]; /* rows that somebody found damaged */
    uint32_t queue_count;
    struct waitq queue_filled;
    uint64_t lost[DATA_LOST_MEMORY]; /* hashes of rows whose loss has been reported */
    uint32_t lost_next;
    uint64_t memory_bytes;     /* of the node */
    struct squeezer *squeezer; /* made on first use */
    struct buf *pack_room;     /* of the pack in the making (packer.c), or NULL */
    bool packs;                /* there may be some */
    uint64_t used_ns;          /* when a mount has asked for something last */
    uint64_t streams_ns;       /* no stream is packed at once before (stream.c) */
    uint64_t helpers_ns;       /* no other target is asked for help before (job.c) */
    uint32_t parity_jobs;      /* that this target does for others now */
    struct data_wishes wishes;
    struct data_pace packs_made;         /* bytes of files, */
    struct data_pace cells_made;         /* and of cells that were made anew */
    uint64_t down_ns[MAP_NODES_MAX + 1]; /* targets: since when; 0: they are up */
    uint64_t room[MAP_NODES_MAX + 1];    /* of targets: as last told (cell_place.c) */
    uint16_t better[MAP_NODES_MAX + 1];  /* who is to have a target's cells; 0: itself */
    uint64_t scrub_rate;                 /* bytes per second; 0: never by itself */
    uint64_t scrub_every_ns;
    struct map_job scrub_wanted; /* when the running scrub began */
    struct cells *cells;         /* cell.h */
    struct print_claim *claims;  /* prints.c */
    struct data_away away;
    struct data_tier *tier;
    const char *authority;
};

struct data_group *data_group_find(const struct data_service *service, uint32_t id); /* or NULL */
/* Made on first use. */
struct data_group *data_group_of(struct data_service *service, uint32_t id);
void data_group_hold(struct data_group *dg);
void data_group_release(struct data_group *dg);

/* ---- look.c: rows of positions -----------------------------------------------------------------
 * All of these see applied state, as it was at one moment of the call (D4). Errors:
 * -ERR_CORRUPT_DISK (a row or tree node is malformed), -EIO. */

/* A run of a look-up's blocks that lies in one piece on the device. */
struct data_run {
    uint32_t first;                 /* index within the look-up */
    int result;                     /* of reading it */
    struct store_extent extent;     /* with DATA_PACKED, `block` is the number of a pack, */
    struct disk_data_packed packed; /* and this the place in it */
};

/* One range of blocks of an object: where they are, what they should contain, and the bytes. */
struct data_io {
    uint32_t group;
    uint32_t blocks; /* <= DATA_WRITE_BLOCKS_MAX */
    struct file_id file;
    uint64_t first;    /* position */
    uint32_t snapshot; /* as it sees them; 0: as they are */
    bool names_row;    /* snapshot is the `ended` of a row (N5 in past.c) */
    bool looked;       /* runs and crcs are filled: data_read need not look first */
    uint64_t came_ns;  /* when the request came that needs them (T1 in fetch.c) */
    uint8_t *data;     /* blocks * 4 KiB, block-aligned; the caller's */
    uint32_t run_count;
    uint32_t bad_count;
    struct data_run runs[DATA_WRITE_BLOCKS_MAX]; /* ascending; between them are holes */
    uint32_t crcs[DATA_WRITE_BLOCKS_MAX];
    bool bad[DATA_WRITE_BLOCKS_MAX];
};
/* It names no snapshot, and its request has come just now; all else is to be set. */
struct data_io *data_io_take(struct data_service *service);
/* Another server asks, for a request that came there so long ago. */
void data_io_age(struct data_io *io, uint64_t age_ns);
void data_io_give(struct data_service *service, struct data_io *io);
/* Blocks up to the end of the last run: what is behind them was never written. */
uint32_t data_io_used(const struct data_io *io);

/* Take an iterator of the service's store, which the service does not know while it recovers. */
struct store_iter *data_iter_take(struct data_service *service, struct store *store);
void data_iter_give(struct data_service *service, struct store_iter *iter);

/* Add a run of io's blocks, from `at` on. block: as in struct disk_data_extent. */
void data_run_add(struct data_io *io, uint32_t at, uint32_t count, uint64_t block);
/* Fill runs and crcs for the range that io names. */
may_yield must_check int data_look_range(struct data_service *service, struct data_io *io);

/* One row, copied. */
struct data_found {
    struct data_key key;
    struct data_row row; /* its crcs lie in value */
    uint32_t value_bytes;
    uint8_t value[DATA_VALUE_BYTES_MAX];
};
/* -ERR_CORRUPT_DISK */
must_check int data_found_set(struct data_found *found, struct slice key, struct slice value);
/* The row that has the data of a position. 1, or 0: it has none. */
may_yield must_check int data_look_row(struct data_service *service, uint32_t group,
                                       struct file_id file, uint64_t position,
                                       struct data_found *found);
/* Get the row under key. It does not change before the caller yields, because no apply runs in the
 * group. 1, or 0: there is none. */
may_yield must_check int data_look_stable(struct data_service *service, struct slice key,
                                          struct data_found *found);
/* Find the end of a cut that begins at first and meets at most rows_max rows: *ret_end, at most
 * end. Returns the number of rows. */
may_yield must_check int data_look_cut(struct data_service *service, const struct data_io *io,
                                       uint64_t end, uint32_t rows_max, uint64_t *ret_end);

/* The next files, at most max, of which a group has data: from *from on, which goes behind them.
 * Returns how many; 0: there are no more. From a hold on (hold.c), holds. */
may_yield must_check int data_look_files(struct data_service *service, struct data_key *from,
                                         struct file_id *files, uint32_t max);

/* The inode's blocks from a position on and below stop, as OBJ_MAP has them. Returns the number of
 * runs, at most OBJ_RUNS_MAX. While others write, each block is told as it was at some moment. */
may_yield must_check int data_look_map(struct data_service *service, const struct data_io *io,
                                       uint64_t stop, uint32_t flags, struct wire_obj_run *runs);

/* ---- read.c: bytes of positions ------------------------------------------------------------- */

/* Look up and read io's range; holes become zeroes; every block is verified. Blocks that could not
 * be read right are marked in bad and counted. 0, or an error of the look-up. */
may_yield must_check int data_read_applied(struct data_service *service, struct data_io *io);
/* The same, with damage repaired from other members. -ERR_CORRUPT_DATA: some block is lost. */
may_yield must_check int data_read(struct data_service *service, struct data_io *io);

/* ---- repair.c -------------------------------------------------------------------------------- */

/* Repair the row that covers io's block index with other members' copies, and fill in its part of
 * io's range. 0; -ERR_CORRUPT_DATA: that block is lost; errors of a look-up. */
may_yield must_check int data_repair_block(struct data_service *service, struct data_io *io,
                                           uint32_t index);
/* Queue the row for repair. Never yields. A full queue drops the row, which will be found again. */
void data_repair_queue(struct data_service *service, struct slice key);
may_yield void data_repair_fiber(void *arg);
/* scrub.c, lost.c, away.c */
may_yield void data_scrub_fiber(void *arg);
may_yield void data_lost_fiber(void *arg);
may_yield void data_away_fiber(void *arg);

/* ---- other members of data_content_ops ------------------------------------------------------- */

may_yield int data_apply(void *context, struct group *group, const struct store_log_record *record,
                         struct store_batch *batch);
void data_hold(void *context, struct group *group, bool on);

/* ---- append.c, write.c, cut.c: changes by the primary ---------------------------------------- */

/* A request that changes an object, on its way. */
struct data_change {
    enum store_use use; /* of the data that it writes */
    bool cold;          /* they will not change */
    struct data_service *service;
    struct group *group;
    struct data_group *dg;
    uint32_t epoch; /* when the rows were read: what was read holds only in it (D2) */
    struct file_id file;
    struct map_sender sender;         /* of the request */
    uint64_t came_ns;                 /* when it came */
    uint64_t truncated;               /* as in struct disk_data_record */
    bool is_old;                      /* OBJ_OLD */
    uint32_t ended;                   /* as in struct disk_data_record */
    struct disk_data_request request; /* progress: what was done of it before */
    struct snapshot_id source;        /* whose data it shares (share.c); number 0: none */
    uint64_t end; /* a plain record is only good behind this one; 0: behind any */
    struct data_lock lock;
    uint64_t seq; /* of the last plain record */
};
/* Find the serving group, lock the positions, read what earlier copies of the request have done. 0:
 * call data_change_end later; 1: the request has been done; -ERR_CANCELED: a later one has; errors
 * of the group and the store. */
may_yield must_check int data_change_begin(struct data_service *service,
                                           const struct rpc_request *request, uint64_t first,
                                           uint64_t end, struct data_change *change);
/* A change that the primary makes by itself, by what it has read in that epoch. It has no lock. */
struct data_change data_change_own(struct data_service *service, struct group *group,
                                   uint32_t epoch);
void data_change_end(struct data_change *change);
/* Has every block of a range that the change has locked a row, with data or promised? 1 or 0. */
may_yield must_check int data_look_full(const struct data_change *change, uint64_t first,
                                        uint64_t end);
may_yield must_check int data_check_room(const struct data_change *change, uint64_t first,
                                         uint64_t end); /* allocate.c */
/* Write the data to the store, after store_reserve. Returns the number of extents. -ERR_BUSY:
 * others were faster, and there will be room. */
must_check int data_place_extents(const struct data_change *change, struct buf_slice data,
                                  struct store_extent extents[GROUP_EXTENTS_MAX]);
/* Log the blocks as the new content from position first on, and wait until the record has been
 * applied. data: whole blocks. progress: how much of the request is done with that (R1). */
may_yield must_check int data_append_write(struct data_change *change, uint64_t first,
                                           struct buf_slice data, const uint32_t *crcs,
                                           uint64_t progress);
/* The same for a record without data: CUT, CLEAR, ALLOCATE. */
may_yield must_check int data_append_range(struct data_change *change, enum disk_data_kind kind,
                                           uint64_t first, uint64_t end, uint64_t progress);
/* Log a record without data; payload begins with a struct disk_data_record. -ESTALE: the snapshot
 * change->source is not there any more, or the log has another end than change->end. */
may_yield must_check int data_append_plain(struct data_change *change, uint8_t *payload,
                                           size_t bytes);
/* Log in that epoch (0: any) that these rows go: FORGET, if they have not changed, or PURGE. */
may_yield must_check int data_append_rows(struct data_service *service, uint32_t group,
                                          uint32_t epoch, enum disk_data_kind kind,
                                          struct slice rows, uint32_t count);
/* A truncation begins, or its record is applied: remember which change of the inode it is. */
void data_cut_note(struct data_service *service, uint32_t group, struct file_id file,
                   uint64_t change);
/* Has a truncation of the inode begun here since its change was as in body, of a read? */
bool data_is_cut(const struct data_service *service, uint32_t group,
                 const struct wire_obj_req *body);
bool data_cut_is_later(const struct data_change *change); /* than this change by a server */

/* ---- replay.c: at most once ------------------------------------------------------------------ */

/* Set the progress of change->request to what its earlier copies have done. The change holds its
 * lock. 1: all of it; 0: not all; -ERR_CANCELED: the slot has moved on; errors of store_get. */
may_yield must_check int data_replay_look(struct data_change *change, bool retry);
/* Apply: the row of a record's request. */
void data_replay_put(struct data_service *service, uint32_t group,
                     const struct disk_data_request *request, struct store_batch *batch);
/* Apply: a FORGET record. -ERR_CORRUPT_WIRE or errors of store_get. */
may_yield must_check int data_replay_forget(struct store *store, uint32_t group,
                                            const struct data_record *data,
                                            struct store_batch *batch);
/* The replica is primary no more. */
void data_replay_ceased(struct data_group *dg);
/* Forgets requests of sessions that are silent. */
may_yield void data_replay_fiber(void *arg);

/* door.c: could a file have caused the request? 0 or -EINVAL; -ERR_NOT_PRIMARY: no map yet. */
must_check int data_check_request(const struct data_service *service,
                                  const struct rpc_request *request);
/* May who asks do that with the file (cap.c)? */
bool data_may_ask(const struct data_service *service, const struct rpc_request *request);
/* 0; -EPERM: the file's volume is retained (map/retain.c); -ERR_GIVEN_UP (map/loss.h). */
must_check int data_check_volume(const struct data_service *service,
                                 const struct rpc_request *request);
/* Answer a request that changed an object, or should have. */
void data_reply_changed(struct data_service *service, struct rpc_request *request, int result);
may_yield void data_serve_write(struct data_service *service, struct rpc_request *request);
may_yield void data_serve_copy(struct data_service *service, struct rpc_request *request);
may_yield void data_serve_allocate(struct data_service *service, struct rpc_request *request);
may_yield void data_serve_truncate(struct data_service *service, struct rpc_request *request);
may_yield void data_serve_where(struct data_service *service, struct rpc_request *request);
may_yield void data_serve_punch(struct data_service *service, struct rpc_request *request);

#endif
