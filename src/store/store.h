/* SPDX-License-Identifier: MIT */
#ifndef CFS_STORE_STORE_H
#define CFS_STORE_STORE_H

/* The local store: one per device, owned by one reactor. It holds everything that a node stores.
 *
 * The store has one ordered table of (key, value), data extents that values refer to, and a journal
 * that makes changes of both atomic. There are two kinds of change:
 *
 *   store_commit      a batch of puts, deletes and extent accounting: local changes (Raft log,
 *                     cleaner moves). Journaled as it is.
 *   store_log_append  a replicated record, kept prepared until its group has decided;
 *   store_apply       then applies it: the batch goes into the table, and the journal only gets a
 *                     mark "record seq of that group is applied", because recovery finds the
 *                     record in the journal and computes the same batch again (replay callbacks).
 *
 * Keys: at most STORE_KEY_MAX bytes, compared bytewise; the first 4 are the big-endian group id
 * (0: the node's own), the 5th the table. Values: at most STORE_VALUE_MAX bytes. */

#include "base/buf.h"
#include "base/bytes.h"
#include "env/env.h"
#include "format/format.h"

enum {
    STORE_KEY_MAX = 320,
    STORE_VALUE_MAX = 6 << 10,
    STORE_SEGMENT_BYTES = 64 << 20, /* less on small disks */
    STORE_BLOCK_BYTES = 4096,
    STORE_EXTENT_BLOCKS_MAX = 64, /* 256 KiB */
    STORE_GROUP_LOCAL = 0,        /* group id of node-local keys */
    STORE_TABLE_RESERVED = 0xf0,  /* local tables from here up belong to the store itself */
};

struct store;

/* A run of blocks on the device: block number (byte offset / 4096) and count.
 *
 * Block 0 means *promised* blocks: room for data that come later. They have no place on the device
 * yet, so they cannot be read. In a batch they are added and deleted like other extents, and they
 * count as used. Data may then be written with STORE_REPLACES, and take their place. */
struct store_extent {
    uint64_t block;
    uint32_t blocks;
    uint32_t zero;
};

/* ---- format, open ------------------------------------------------------------------------ */

struct store_identity {
    struct format_uuid cluster;
    struct format_uuid store;
    uint32_t node;
    /* The part of its device that the store is in; slice_bytes 0: all of it. */
    uint32_t slice; /* from 0, at slice * slice_bytes */
    uint32_t slice_count;
    uint64_t slice_bytes;
};

/* Write an empty store. Refuses (-EEXIST) a device whose first blocks are not all zero, unless
 * force is set. A crash meanwhile leaves the device's old store, or none. -ENOSPC: smaller than 8
 * segments. */
may_yield must_check int store_format(struct disk *disk, const struct store_identity *identity,
                                      bool force);
/* Only the first part of that: no store is on the device any more. */
may_yield must_check int store_erase(struct disk *disk, bool force);

/* A log record: found again at recovery, or handed to store_log_append. */
struct store_log_record {
    uint32_t group;
    uint32_t epoch;                     /* in which the record was made */
    uint64_t seq;                       /* within the group, dense from 1 */
    struct slice payload;               /* the group's business */
    const struct store_extent *extents; /* data it brought along, already written */
    uint32_t extent_count;
};

/* How the log's owner takes part in recovery and checkpoints. context is options.context. */
struct store_log_ops {
    /* Recovery: a record was prepared. A later record of the same (group, seq) replaces it. */
    void (*replay_record)(void *context, const struct store_log_record *record);
    /* Recovery: records of the group after seq were dropped (store_log_truncate). */
    void (*replay_truncate)(void *context, uint32_t group, uint64_t seq);
    /* Recovery: the record was applied at this point. Compute its batch as at run time and call
     * store_apply. May read the store, may yield. Errors stop recovery. */
    may_yield int (*replay_apply)(void *context, uint32_t group, uint64_t seq);
    /* Checkpoint: append every record that is prepared and not yet applied again with
     * store_log_append, since the journal before this point is about to be dropped. Must not yield.
     */
    void (*relog)(void *context);
    /* After a damaged journal: commit what must outlast the evidence (R5). May be NULL. */
    may_yield int (*note_damage)(void *context);
};

struct store_options {
    uint64_t memory_bytes; /* budget: node cache + memtables + staging; at least 16 MiB */
    const struct store_log_ops *log_ops;
    void *context;
    uint64_t flush_interval_ns; /* background flush while dirty; 0: 100 ms */
    bool read_only;             /* the device is not written: see store_open */
};

/* Recover and open. ret_store is set before the replay callbacks run, so that they can use it.
 * -ERR_NOT_FORMATTED (all zero, or no superblock), -ERR_WRONG_VERSION, -ERR_CORRUPT_DISK (no valid
 * superblock slot, or tree root unreadable: the log says which), -EIO.
 * A damaged journal (a bad entry before the last known flush) does not fail the open. Everything
 * after the damage is ignored, and store_health().journal_damaged is set. The node must then rejoin
 * its groups by a full scan.
 * read_only: nothing is ever written. The journal is replayed into memory (at most 256 MiB, as much
 * as lies between two checkpoints). store_commit and store_apply then change memory alone. Log
 * records, extents and waits for the device are not allowed (asserted). */
may_yield must_check int store_open(struct disk *disk, const struct store_options *options,
                                    struct store **ret_store);
/* Read the identity without opening. Errors as store_open. */
may_yield must_check int store_identify(struct disk *disk, struct store_identity *ret_identity);
const struct store_identity *store_identity(const struct store *store);
/* Flush and checkpoint (orderly stop), unless read_only. Closing frees, too: no reader is left. */
may_yield must_check int store_stop(struct store *store);
may_yield must_check int store_close(struct store *store);

/* ---- reading ----------------------------------------------------------------------------- */

/* The value of key into value (capacity bytes). Returns its length, -ENOENT, -ERANGE (capacity too
 * small), -ERR_CORRUPT_DISK (both copies of a tree node bad), -EIO. Yields only on a cache miss. */
may_yield int store_get(struct store *store, struct slice key, void *value, uint32_t capacity);

/* Walk keys in order. The walk may or may not see changes made meanwhile, but it returns every key
 * that is there all the time exactly once. */
struct store_iter;
struct store_iter *store_iter_new(struct store *store);
void store_iter_free(struct store_iter *iter);
/* Position at the first key >= from. */
void store_iter_seek(struct store_iter *iter, struct slice from);
/* The next pair with key < end (end.bytes 0: no end). 1: there is one (slices valid until the next
 * call on iter), 0: none, or an error as store_get. */
may_yield int store_iter_next(struct store_iter *iter, struct slice end, struct slice *ret_key,
                              struct slice *ret_value);

/* ---- changing ---------------------------------------------------------------------------- */

/* A set of changes that is applied as a whole. Grows in memory; reuse it with store_batch_reset. */
struct store_batch {
    uint8_t *bytes; /* the journal's form of the changes */
    uint32_t used;
    uint32_t room;
    uint32_t count;
    int64_t extent_bytes; /* added less deleted: how the changes affect the space of data */
};
void store_batch_init(struct store_batch *batch);
void store_batch_fini(struct store_batch *batch);
void store_batch_reset(struct store_batch *batch);
void store_batch_put(struct store_batch *batch, struct slice key, struct slice value);
void store_batch_del(struct store_batch *batch, struct slice key); /* of no key: fine */
/* The value under owner_key now refers to the extent / no longer does. The extent came from
 * store_extent_write (or a log record). Live space is counted in blocks, add +, del -, in the order
 * given. To drop a part of an extent: del all of it (as it was added), then add each part that
 * stays, both in one batch. (A del finds its backpointer by the extent's first block.) */
void store_batch_extent_add(struct store_batch *batch, struct store_extent extent,
                            struct slice owner_key);
void store_batch_extent_del(struct store_batch *batch, struct store_extent extent);

/* Walk a batch's puts and dels in order, for callers that mirror them (extent accounting is
 * skipped). bytes: store_batch.bytes/used, or a received copy of them; *cursor starts at 0. 1: a
 * change (ret_value.data NULL: a delete), 0: end, -ERR_CORRUPT_WIRE: malformed. */
must_check int store_batch_next(struct slice bytes, uint32_t *cursor, struct slice *ret_key,
                                struct slice *ret_value);
/* Append the changes in bytes (the same form, from a peer). All of them are checked first, key and
 * value limits included. -ERR_CORRUPT_WIRE: nothing was appended. Extent records are refused. */
must_check int store_batch_append_bytes(struct store_batch *batch, struct slice bytes);

/* What the work that follows does to the space in use. */
enum store_use {
    STORE_GROWS,    /* new data, or rows */
    STORE_REPLACES, /* as many blocks of data or promised room are deleted as are written */
    STORE_FREES,    /* a delete, a truncate: the reserve may be used */
};
/* Back-pressure: call it before work that will write. Waits while memtables or staging are full.
 * bytes: data about to be written with store_extent_write (0: metadata only). -ERR_NO_SPACE: the
 * store is full for new data. Only STORE_GROWS is refused like that, and STORE_REPLACES if the
 * store is a file that cannot grow. -ERR_BUSY (STORE_REPLACES): the cleaner is slow, call again. */
may_yield must_check int store_reserve(struct store *store, uint64_t bytes, enum store_use use);

/* Apply a local batch now and journal it. Never fails, never yields. Returns the journal position
 * (LSN) for the store_wait_ functions. */
uint64_t store_commit(struct store *store, const struct store_batch *batch);

/* Journal a prepared record. Its extents stay pinned until the record is applied, truncated or
 * replaced. Never yields. Returns the LSN. */
uint64_t store_log_append(struct store *store, const struct store_log_record *record);
/* Forget prepared records of the group with seq' > seq. */
uint64_t store_log_truncate(struct store *store, uint32_t group, uint64_t seq);
/* Apply the batch of the group's record seq, and journal only a mark. Used both at run time and
 * from replay_apply. Never yields. */
uint64_t store_apply(struct store *store, uint32_t group, uint64_t seq,
                     const struct store_batch *batch);

/* Suspend until everything up to lsn has been handed to the device (written: survives the death of
 * the process) or flushed (durable: survives power loss). 0, or -ERR_FENCED when the device failed:
 * the store is read-only from then on, and the node must leave its groups. */
may_yield must_check int store_wait_written(struct store *store, uint64_t lsn);
may_yield must_check int store_wait_durable(struct store *store, uint64_t lsn);
/* Instead of a waiting fiber: fn runs on the reactor, outside fibers, once lsn is written. */
struct store_waiter {
    struct list link;
    uint64_t lsn;
    void (*fn)(struct store_waiter *waiter, int result);
};
void store_notify_written(struct store *store, struct store_waiter *waiter, uint64_t lsn);

/* ---- data extents ------------------------------------------------------------------------ */

/* Write blocks of data to an open data segment. data: blocks * 4 KiB; the buffer is referenced
 * until written, and not copied if it is block-aligned. The extent can be read at once. Returns
 * without waiting for the device: journal entries that refer to the extent are written after it. At
 * most STORE_EXTENT_BLOCKS_MAX blocks. 0, -ERR_NO_SPACE, -ERR_FENCED. */
must_check int store_extent_write(struct store *store, struct buf_slice data, uint32_t blocks,
                                  struct store_extent *ret_extent);
/* The same for data that will not change soon. */
must_check int store_extent_write_cold(struct store *store, struct buf_slice data, uint32_t blocks,
                                       struct store_extent *ret_extent);
/* Tell the store that no record will name a new extent: its blocks are free at once. Does nothing
 * for other extents. */
void store_extent_drop(struct store *store, struct store_extent extent);
/* The same for all extents that the batch adds, because the batch will not be committed. */
void store_batch_drop_extents(struct store *store, const struct store_batch *batch);
/* Read blocks [first, first + count) of the extent. The caller checks its CRCs. If one is wrong,
 * the extent may have been moved or freed since the caller looked its address up. So look it up
 * again; only if the address is unchanged, the extent is damaged. 0, -EIO. data aligned to 4096
 * saves a copy. Extents that follow one another on the device may be read as one. */
may_yield must_check int store_extent_read(struct store *store, struct store_extent extent,
                                           uint32_t first, uint32_t count, void *data);
/* The cleaner calls this when it moves an extent, to let the owner replace the address in its
 * value. The owner verifies the CRC of data (a mismatch: report damage, return -ERR_CORRUPT_DATA)
 * and checks that the value under owner_key still refers to from. If so, it adds put /
 * extent_add(to) / extent_del(from) to batch. -ENOENT: no longer referred to. Must not yield after
 * it has read the value. One owner for all groups; set before any extent exists. */
typedef may_yield int (*store_move_fn)(void *context, struct slice owner_key,
                                       struct store_extent from, struct store_extent to,
                                       const void *data, struct store_batch *batch);
void store_set_mover(struct store *store, store_move_fn move, void *context);

/* ---- space and health -------------------------------------------------------------------- */

struct store_space {
    uint64_t size_bytes;
    uint64_t used_bytes; /* live data and rows; not the journal and other reserves */
    uint64_t free_bytes; /* for new data, reserve excluded */
    uint64_t data_bytes; /* live data and promised room: what extent_add has counted */
};
void store_space(const struct store *store, struct store_space *ret_space);

struct store_health {
    bool journal_damaged;
    bool fenced;
    uint64_t node_repairs;    /* tree nodes whose bad copy was rewritten from the good one */
    uint64_t node_losses;     /* tree nodes with no good copy */
    uint64_t super_repairs;   /* copies of superblock and cipher header that were bad */
    uint64_t journal_repairs; /* times that the journal was bad, and a checkpoint made up for it */
    uint64_t journal_bytes;   /* written since open */
    uint64_t data_bytes;
    uint64_t node_bytes;
    uint64_t cleaned_bytes; /* moved by the cleaner */
    uint64_t flushes;       /* of the journal, those that came with a write included */
    uint64_t checkpoints;
    uint64_t memory_bytes; /* in use by cache, memtables, staging */
};
void store_health(const struct store *store, struct store_health *ret_health);

/* Read all live data on the device, paced by rate_bytes_per_s (0: no limit). Bad copies of
 * superblocks, journal and tree nodes are repaired (store_health counts them). fn gets every extent
 * in physical order (other bytes if unreadable). It checks that the owner still refers to it, and
 * the checksums. It returns 0 or STORE_SCRUB_HOLD to go on, or an error to stop. After an error, a
 * close or a crash, the next scrub goes on shortly before that place, unless the store is
 * read-only. 0, also during store_close; -ERR_BUSY: one is running; errors of store_get and fn. */
enum { STORE_SCRUB_HOLD = 1 }; /* a crash would lose damage found so far (SC6 in scrub.c) */
typedef may_yield int (*store_scrub_fn)(void *context, struct slice owner_key,
                                        struct store_extent extent, const void *data);
may_yield must_check int store_scrub(struct store *store, uint64_t rate_bytes_per_s,
                                     store_scrub_fn fn, void *context);
/* Would the next scrub continue an earlier one that was stopped? */
may_yield bool store_scrub_interrupted(struct store *store);
/* How many bytes the running scrub has read, and the total. Total 0: none runs. */
void store_scrub_progress(const struct store *store, uint64_t *ret_done, uint64_t *ret_total);
/* Verify structure: tree order, checksums of all nodes, live counts against backpointers,
 * backpointers inside segments. 0 or -ERR_CORRUPT_DISK, first findings in the log. */
may_yield must_check int store_check(struct store *store);
/* The same; fn gets each finding: what is wrong, and where on the device. If the store changes
 * meanwhile, parts are checked again, so a finding may be reported several times. */
typedef void (*store_finding_fn)(void *context, const char *what, const char *where);
may_yield must_check int store_check_report(struct store *store, store_finding_fn fn,
                                            void *context);

/* Print the device's content as text: the superblocks; of an open store, its journal and segments;
 * and with rows, its whole table. Errors of reading. */
typedef void (*store_line_fn)(void *context, const char *text);
may_yield must_check int store_dump_super(struct disk *disk, store_line_fn fn, void *context);
may_yield must_check int store_dump(struct store *store, bool rows, store_line_fn fn,
                                    void *context);

#endif
