/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_TXN_H
#define CFS_FORMAT_WIRE_TXN_H

#include "format/rpc.h"

/* Transactions between groups: messages of the coordinator's primary to the participants'. */

struct wire_txn_id {
    uint32_t group; /* the coordinator's group */
    uint32_t epoch; /* in which the coordinator began */
    uint64_t number;
};
FORMAT_SIZE(struct wire_txn_id, 16);

/* TXN_LOCK: lock keys for the transaction and read them. Tail: key_count * (u16 length, key). Reply
 * tail: key_count * (u32 length or 0xffffffff for none, value). -ERR_BUSY: the locks were not free
 * before the deadline; the coordinator aborts and starts over. With txn.number 0 the request only
 * reads what is committed and takes no locks. */
struct wire_txn_lock_req {
    struct wire_body body;
    struct wire_txn_id txn;
    uint32_t key_count;
    uint32_t wait_ms;
    uint64_t session; /* whose change it is: delegations are recalled; 0: none is */
    uint64_t goes_on; /* 1: it has locks here. -ERR_TXN_ABORTED: they were lost */
};
FORMAT_SIZE(struct wire_txn_lock_req, 48);
struct wire_txn_lock_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_txn_lock_rep, 8);

/* TXN_PREPARE: log the changes (tail: as in struct store_batch) under the locks taken before.
 * order_epoch, here and below: 0 if the change is durable on the members' devices. Otherwise it is
 * committed but not yet durable, and the members' journals keep it in order with later changes as
 * long as the group that names it is in this epoch. flush: make the change durable first. */
struct wire_txn_prepare_req {
    struct wire_body body;
    struct wire_txn_id txn;
    uint32_t flush;
    uint32_t keeps;   /* the session goes on using the names that it moves */
    uint64_t session; /* whose request it is: others' leases are recalled; 0: nobody's */
};
FORMAT_SIZE(struct wire_txn_prepare_req, 40);
struct wire_txn_prepare_rep {
    struct wire_body body;
    uint32_t order_epoch;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_txn_prepare_rep, 16);

/* TXN_FINISH: commit or abort what was prepared, and release the locks. Idempotent. order_epoch is
 * that of the decision. -ERR_UNORDERED: the coordinator must make the decision durable first. */
struct wire_txn_finish_req {
    struct wire_body body;
    struct wire_txn_id txn;
    uint32_t commit;
    uint32_t order_epoch;
    uint32_t flush;
    uint32_t zero;
    uint64_t stamp; /* for the rows */
};
FORMAT_SIZE(struct wire_txn_finish_req, 48);
struct wire_txn_finish_rep {
    struct wire_body body;
    uint32_t order_epoch;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_txn_finish_rep, 16);

enum wire_txn_outcome {
    TXN_ABORTED = 0, /* or never begun, or forgotten because all know that it was committed */
    TXN_COMMITTED = 1,
    TXN_RUNNING = 2, /* not decided yet: ask again later */
};

/* TXN_STATUS: a participant in doubt asks for the outcome. A decision is durable before it is told.
 */
struct wire_txn_status_req {
    struct wire_body body;
    struct wire_txn_id txn;
};
FORMAT_SIZE(struct wire_txn_status_req, 24);
struct wire_txn_status_rep {
    struct wire_body body;
    uint32_t outcome; /* enum wire_txn_outcome */
    uint32_t zero;
    uint64_t stamp; /* as in TXN_FINISH, once it is committed */
};
FORMAT_SIZE(struct wire_txn_status_rep, 24);

#endif
