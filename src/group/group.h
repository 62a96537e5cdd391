/* SPDX-License-Identifier: MIT */
#ifndef CFS_GROUP_GROUP_H
#define CFS_GROUP_GROUP_H

/* Replicated groups: primary-backup (PacificA) between the members that the map names.
 *
 * group_host  all replicas on this node; created before the store is opened, because recovery
 *             hands the log back to it
 * group       one replica; the content (meta, data) works with it only while it is the serving
 *             primary
 *
 * A record is either a *batch* of puts and deletes (meta), mirrored in the overlay until applied,
 * so that the primary executes against applied + prepared state; or *content* (data), opaque here,
 * turned into a batch by the content's apply. */

#include "base/bytes.h"
#include "env/env.h"
#include "map/map.h"
#include "store/store.h"

struct group;
struct group_host;

enum group_record_kind {
    GROUP_RECORD_BATCH = 1,   /* payload: changes as in struct store_batch, keys of this group */
    GROUP_RECORD_CONTENT = 2, /* payload: the content's own, with data extents */
    GROUP_RECORD_NOOP = 3,    /* made by a new primary; empty */
    /* 5 is DISK_GROUP_SPARSE_BATCH */
};

enum { GROUP_EXTENTS_MAX = 16, GROUP_PAYLOAD_MAX = 80 << 10 };

/* Local tables of every group's key space (5th key byte); meta and data use 0x10 to 0xef. */
enum {
    GROUP_TABLE_STATE = 0x01, /* applied seq, epoch history, validity: not part of scans */
};

/* What a kind of content (meta or data) provides. All run on the reactor. */
struct group_content_ops {
    /* Could every member apply this row or record, as far as one can see without the table? A row
     * of a BATCH record (value data NULL: deleted); a CONTENT record, of whose extents only the
     * number of blocks is known. Asked before the record enters a log. NULL: yes. */
    bool (*check_row)(struct slice key, struct slice value);
    bool (*check_content)(const struct store_log_record *record);
    /* A CONTENT record, to be turned into changes. Deterministic given the store. May read the
     * store and yield; records of one group come one at a time, in order. 0, or an error: the
     * replica halts before the record (halt.c). */
    may_yield int (*apply)(void *context, struct group *group,
                           const struct store_log_record *record, struct store_batch *batch);
    /* This replica became the serving primary / ceased to be. serving runs in a fiber before the
     * first request is let in (in-memory state such as locks of prepared transactions is rebuilt
     * here). It is called again after an error, and never while it runs. ceased also follows a
     * serving whose epoch has ended meanwhile, whatever that returned. ceased must not yield. */
    may_yield int (*serving)(void *context, struct group *group);
    void (*ceased)(void *context, struct group *group);
    /* The extent that a value refers to, which may be promised blocks (store.h); false if it holds
     * none. And the same value with its data elsewhere. For scans between members. */
    bool (*extent_of)(void *context, struct slice key, struct slice value,
                      struct store_extent *ret_extent);
    void (*rebase)(void *context, struct slice key, void *value, uint32_t value_bytes,
                   struct store_extent extent);
    /* The data of a value that was just read (extent.blocks * 4 KiB into data), verified, and
     * repaired if need be; blocks that are lost stay wrong, so that readers notice. For scans; NULL
     * if the content has no data. 0 or an error of the store. */
    may_yield int (*read)(void *context, struct slice key, struct slice value, void *data);
    /* The next three are for rows that reach over the places of others; else all are NULL.
     * Does this row tell of anything that the row with the lower key `last` tells of? For scans,
     * which read the two at different times. */
    bool (*reaches_back)(void *context, struct slice last, struct slice key, struct slice value);
    /* A scan has brought all rows up to the key `last`. Let no row behind it reach back over what
     * they tell of. */
    may_yield int (*trim)(void *context, struct group *group, struct slice last,
                          struct store_batch *batch);
    /* The rows behind `last` are to be replaced. The first new one is key and value, or has an
     * empty key. Keep what only an old one tells of the places up to `last`. */
    may_yield int (*keep)(void *context, struct group *group, struct slice last, struct slice key,
                          struct slice value, struct store_batch *batch);
    /* While on, the content must not move data of the group by local commits, because a scan or a
     * wipe changes the table. Nests; NULL if the content never does. */
    void (*hold)(void *context, struct group *group, bool on);
};

struct group_host_options {
    uint32_t node;
    struct store **store;      /* where store_open will put the store */
    uint64_t log_memory_bytes; /* applied records kept for catch-up, all groups together */
    const struct group_content_ops *content[3]; /* by enum map_group_kind */
    void *content_context[3];
};

struct group_host *group_host_new(struct rpc *rpc, const struct group_host_options *options);
/* For struct store_options; context is the host. */
extern const struct store_log_ops group_host_log_ops;
/* After store_open: load replica states. Then, with map and lease at hand, start serving. */
may_yield must_check int group_host_load(struct group_host *host);
void group_host_start(struct group_host *host, struct map_client *map, struct map_lease *lease);
/* Wait until every record that this node had appended as a primary has been applied here, or is for
 * another primary to judge. For map_lease_ops. */
may_yield void group_host_settle(struct group_host *host);
/* Feed each new map (struct map_client's changed callback). */
void group_host_map_changed(struct group_host *host, struct map_view *view);
/* For map_lease_ops. */
uint32_t group_host_reports(struct group_host *host, struct map_replica_report *reports,
                            uint32_t max);
/* For STATUS. */
struct wire_status_group;
uint32_t group_host_status(struct group_host *host, struct wire_status_group *rows, uint32_t max);
/* Append samples (format/metric.h) of its groups. */
void group_host_metrics(struct group_host *host, struct writer *samples);
struct store *group_host_store(struct group_host *host);
/* A request finds no room. True: the trash is making some, so the client has to ask again
 * (-ERR_BUSY). */
bool group_host_makes_room(struct group_host *host);
/* Was there such a request a moment ago? For map_lease_ops. */
bool group_host_refuses(const struct group_host *host);
/* Has a server of the cluster little room left? */
bool group_room_is_short(const struct group *group);
/* The room for new data on a target, as map_lease_free_bytes. */
uint64_t group_host_free_bytes(const struct group_host *host, const struct map_node *node);
/* The number of bytes that users can still write to a store that holds replicas. */
uint64_t group_free_bytes(const struct store *store);

/* ---- for backups (backup/backup.c) ----------------------------------------------------------- */

/* fn gets the changes of each record as it is applied, and NULL when this node ceases to be the
 * group's primary. It must not yield. One for each host. */
typedef void (*group_watch_fn)(void *context, uint32_t group, const struct store_batch *batch);
void group_host_watch(struct group_host *host, group_watch_fn fn, void *context);
/* The store has a group's rows from a backup, and no host. Where its log ended: errors of
 * store_get. Then make it a complete replica without data, whose log goes on behind `end`. */
may_yield must_check int group_restored_end(struct store *store, uint32_t group,
                                            struct log_position *ret_end);
void group_restored_begin(struct store *store, uint32_t group, struct log_position end);

/* ---- for content, on the primary ----------------------------------------------------------- */

/* The replica, if it is the serving primary in that epoch (0: any) with a valid lease. kind: what
 * the caller serves. A request that names a group of the other kind gets -EINVAL: its records would
 * mean nothing there. -ERR_NOT_PRIMARY, -ERR_WRONG_EPOCH, -ERR_RECOVERING, -ERR_NO_LEASE,
 * -ERR_NO_QUORUM (fewer in sync than min_in_sync; writes only). The pointer stays valid for ever
 * (replicas are never freed); but the replica may cease to serve at any yield: appends and waits
 * then fail. */
must_check int group_find_serving(struct group_host *host, enum map_group_kind kind, uint32_t group,
                                  uint32_t epoch, bool for_write, struct group **ret_group);
/* May the sender's request still be carried out? 0 or -ERR_STALE_MAP. Content asks when a request
 * has come; group_append asks again. */
must_check int group_admit(const struct group_host *host, const struct map_sender *sender);
/* When this node got its lease back after it had run out; 0: it never has; UINT64_MAX: it has none
 * now. */
uint64_t group_regained_ns(const struct group_host *host);
/* Wall-clock time for what users get to see (map_lease_wall_ns). */
uint64_t group_wall_ns(const struct group *group);
uint32_t group_id(const struct group *group);
enum map_group_kind group_kind(const struct group *group);
uint32_t group_epoch(const struct group *group);
/* The store that holds the replica. Also valid inside apply while the store recovers. */
struct store *group_store(const struct group *group);
void *group_user(const struct group *group); /* the content's per-group state */
void group_set_user(struct group *group, void *user);

/* Read applied + prepared state. *seen_seq grows to the newest record that the answer depends on:
 * before replying, group_wait for it. Keys carry the group prefix. Returns and errors as
 * store_get. The call may wait for the disk, but the row is the present one when it returns.
 * Bytes of value that the result does not count may have changed, also after an error.
 * -ERR_NOT_PRIMARY: the content's state (group_user) has gone during that wait. */
may_yield int group_get(struct group *group, struct slice key, void *value, uint32_t capacity,
                        uint64_t *seen_seq);
struct group_iter;
struct group_iter *group_iter_new(struct group *group);
void group_iter_free(struct group_iter *iter);
void group_iter_seek(struct group_iter *iter, struct slice from);
/* As store_iter_next, with the promise and the error of group_get. */
may_yield int group_iter_next(struct group_iter *iter, struct slice end, struct slice *ret_key,
                              struct slice *ret_value, uint64_t *seen_seq);

/* Append a record to the log and send it to the members (gathered per turn). Never yields.
 * payload and extents are copied; data: the bytes of the extents, in order, for the members
 * (referenced until sent).
 * 0 and the record's seq, or -ERR_NOT_PRIMARY / -ERR_NO_LEASE / -ERR_NO_QUORUM / -ERR_BUSY (the
 * window of prepared records is full: group_wait_room first) / -ERR_NO_SPACE (data, and a member
 * has no room: group_wait_space first) / -ERR_CORRUPT_WIRE (nobody could apply it) / -ERR_STALE_MAP
 * (the sender may have been fenced). */
struct group_append {
    enum group_record_kind kind;
    struct slice payload;
    const struct store_extent *extents;
    uint32_t extent_count;
    struct buf_slice data;
    bool
        replaces; /* as many blocks as there are in the extents, on every member (STORE_REPLACES) */
    const struct map_sender *sender; /* of the request that asks for it; NULL: none does */
};
must_check int group_append(struct group *group, const struct group_append *append,
                            uint64_t *ret_seq);
may_yield must_check int group_wait_room(struct group *group);
/* Call before an append that frees no space. Checks that all members' devices have room for new
 * data, or at least for rows. Asks the members that had none last time. 0, -ERR_NO_SPACE,
 * -ERR_NOT_PRIMARY. */
may_yield must_check int group_wait_space(struct group *group, bool data);
/* Wait until record seq has been committed and applied here. -ERR_NOT_PRIMARY: this replica was
 * deposed meanwhile; the record may or may not survive. */
may_yield must_check int group_wait(struct group *group, uint64_t seq);
/* Make everything appended so far durable on all in-sync members (fsync). */
may_yield must_check int group_flush(struct group *group);
/* A group_flush is about to follow what was just appended: begin its work now. Only advice. */
void group_flush_early(struct group *group);
/* The position of the last record in the log. No acknowledged change lies behind it. */
struct log_position group_end(const struct group *group);

/* Order between groups without a flush (theory in order.c). group_order_epoch: a primary gives this
 * number to another group's primary. It promises that all that its group has committed so far
 * precedes later records in every member's journal; 0: that needs a flush. group_order_holds: the
 * other primary checks the promise, and appends the dependent record without a yield in between.
 * group_order_likely: the promise will probably hold. */
uint32_t group_order_epoch(const struct group *group);
bool group_order_likely(const struct group *group, uint32_t other);
bool group_order_holds(const struct group *group, uint32_t other, uint32_t other_epoch);
/* Other in-sync members, to fetch good copies from. Returns the count. */
uint32_t group_peers(const struct group *group, struct net_addr *peers, uint32_t max);
/* Is the group in charge of that object of a file? 0 or -EINVAL; -ERR_NOT_PRIMARY: no map yet. */
must_check int group_check_object(const struct group_host *host, uint32_t group,
                                  struct file_id file, uint32_t index);
/* Any replica on this node (serving or not), or NULL: member-to-member reads. */
struct group *group_find(struct group_host *host, uint32_t group);

#endif
