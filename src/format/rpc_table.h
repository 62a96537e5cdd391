/* SPDX-License-Identifier: MIT */
/* The only list of RPCs. No include guard: X-macro.
 *
 * X(NAME, name, number, mode)
 * The request body is struct wire_<name>_req and the reply body struct wire_<name>_rep, each
 * followed by a variable tail. mode: FIBER   the handler runs in a fiber of its own and may yield
 *                                    URGENT  the same, before all other fibers: what keeps a lease
 *                                    INLINE  the handler runs in arrival order, must not yield
 * Numbers are on the wire: append only, never reuse. */

/* net: first message of every connection */
X(HELLO, hello, 1, INLINE)
X(PING, ping, 2, INLINE)
X(RELAY, relay, 3, INLINE)
X(TRACE, trace, 4, INLINE) /* administrator to each target */
X(FABRIC, fabric, 5, FIBER)
X(FABRIC_NOTE, fabric_note, 6, INLINE) /* only env sees it */
X(TOP, top, 9, FIBER)                  /* administrator to each target */

/* raft and map group */
X(RAFT, raft, 10, INLINE)
X(MAP_GET, map_get, 11, FIBER)
X(NODE_BEAT, node_beat, 12, URGENT)
X(NODE_SUSPECT, node_suspect, 13, FIBER)
X(GROUP_CHANGE, group_change, 14, FIBER)
X(STATUS, status, 15, FIBER)
X(NODE_ADD, node_add, 16, FIBER)
X(NODE_CHANGE, node_change, 17, FIBER)
X(MOUNT_FENCE, mount_fence, 18, FIBER)
X(NODE_INVITE, node_invite, 19, FIBER)

/* group replication: member to member */
X(PREPARE, prepare, 20, INLINE)
X(RECONCILE, reconcile, 21, FIBER)
X(CATCH_UP, catch_up, 22, FIBER)
X(INSTALL, install, 23, FIBER)
X(GROUP_FLUSH, group_flush, 24, FIBER)
X(OBJ_FETCH, obj_fetch, 25, FIBER)
X(GROUP_SKIP, group_skip, 26, FIBER)

/* keys: administrator to map leader */
X(KEY_ADD, key_add, 27, FIBER)
X(KEY_REVOKE, key_revoke, 28, FIBER)

/* volumes: administrator to map leader */
X(VOLUME_ADD, volume_add, 29, FIBER)
X(VOLUME_REMOVE, volume_remove, 30, FIBER)
X(VOLUME_SET, volume_set, 31, FIBER)
X(VOLUMES_MOVED, volumes_moved, 32, FIBER) /* of nodes */

/* the tier: administrator to map leader, and to data primary */
X(BUCKET_ADD, bucket_add, 33, FIBER)
X(BUCKET_KEY, bucket_key, 34, FIBER)
X(TIER_CHECK, tier_check, 35, FIBER)
X(TIER_WARM, tier_warm, 36, FIBER)
X(BACKUP_NOW, backup_now, 37, FIBER) /* to the primary of the first group */

/* the cluster's copies: administrator to map leader */
X(COPIES_RAISE, copies_raise, 39, FIBER)

/* background work: administrator to map leader */
X(JOB_ORDER, job_order, 8, FIBER)

/* the end of an upgrade: administrator to map leader */
X(FINALIZE, finalize, 7, FIBER)

/* a line for the audit log: a command to any node */
X(ANNOUNCE, announce, 131, INLINE)

/* metadata: client to primary */
#define META_VERB(NAME, name, number, does, flags) X(NAME, name, number, FIBER)
#include "format/verb_table.h"
#undef META_VERB

/* primary to client, over the client's connection */
X(RECALL, recall, 75, FIBER)
X(LOCK_CALL, lock_call, 76, FIBER)
X(REMOVED, removed, 133, FIBER)
/* client to each primary of metadata */
X(PINNER, pinner, 132, INLINE)

/* transactions across groups: coordinator primary to participant primary */
X(TXN_LOCK, txn_lock, 80, FIBER)
X(TXN_PREPARE, txn_prepare, 81, FIBER)
X(TXN_FINISH, txn_finish, 82, FIBER)
X(TXN_STATUS, txn_status, 83, FIBER)

/* snapshots: who takes one to the primary of each group, of metadata and of data */
X(SNAPSHOT_META, snapshot_meta, 84, FIBER)
X(SNAPSHOT_DATA, snapshot_data, 85, FIBER)
/* data primary to the primary of inodes */
X(FILES, files, 86, FIBER)
/* quotas: among the primaries of metadata */
X(QUOTA_ASK, quota_ask, 87, FIBER)
X(QUOTA_TELL, quota_tell, 88, FIBER)
/* cells of packs: data primary to the target that has one, and back */
X(CELL_PUT, cell_put, 89, FIBER)
X(CELL_GET, cell_get, 90, FIBER)
X(CELL_DROP, cell_drop, 91, FIBER)
X(CELLS, cells, 92, FIBER)
/* far packs: data primary to data primary, and to the target that keeps a print */
X(HOLD_PUT, hold_put, 93, FIBER)
X(HOLD_GET, hold_get, 94, FIBER)
X(HOLD_DROP, hold_drop, 95, FIBER)
X(PRINTS, prints, 96, FIBER)
X(CELL_LOOK, cell_look, 97, FIBER)
/* a busy data primary to any target */
X(JOB, job, 98, FIBER)
/* the coordinator of backups to each target */
X(BACKUP_PART, backup_part, 99, FIBER)

/* data: client (or meta primary) to data primary */
X(OBJ_READ, obj_read, 100, FIBER)
X(OBJ_WRITE, obj_write, 101, FIBER)
X(OBJ_TRUNCATE, obj_truncate, 102, FIBER)
X(OBJ_PUNCH, obj_punch, 103, FIBER)
X(OBJ_SYNC, obj_sync, 104, FIBER)
X(OBJ_MAP, obj_map, 105, FIBER)
X(OBJ_COPY, obj_copy, 106, FIBER)
X(OBJ_ALLOCATE, obj_allocate, 107, FIBER)
X(CELL_READ, cell_read, 108, FIBER) /* to the target that has a cell */
X(OBJ_WHERE, obj_where, 109, FIBER)

/* two sites: administrator to map leader; anybody to a node; site to site */
X(SITE_SET, site_set, 38, FIBER)
X(SITE_STATE, site_state, 121, FIBER)
X(SITE_JOIN, site_join, 122, FIBER)
X(SITE_TURN, site_turn, 123, FIBER)
X(SITE_WAIT, site_wait, 124, FIBER)
X(SITE_READ, site_read, 125, FIBER)
X(SITE_LAG, site_lag, 126, FIBER)
