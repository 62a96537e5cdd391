/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_PEER_H
#define CFS_META_PEER_H

/* Messages of a coordinator to the primaries of other groups, and of a participant to the
 * coordinator's group: by RPC, or by a plain call if the primary is this node. The map routes them,
 * and they are repeated until the deadline. */

#include "meta/meta_internal.h"

/* Bytes that a call brought home. */
struct peer_bytes {
    uint8_t *data;
    uint32_t bytes;
    uint32_t room;
};
void peer_bytes_fini(struct peer_bytes *bytes);
void *peer_bytes_add(struct peer_bytes *bytes, uint32_t count);

/* As in wire_txn.h. */
struct peer_locker {
    struct wire_txn_id txn;
    uint64_t session;
    bool goes_on;
};
/* Lock one key and read it; locker NULL: only read. Length or -ENOENT. -ERR_TXN_ABORTED. */
may_yield must_check int peer_lock_get(struct meta_service *service,
                                       const struct peer_locker *locker, struct slice key,
                                       void *value, uint32_t capacity);
/* Lock the keys of changes (as in struct store_batch) in a group that takes part in txn, if all are
 * free now. 0, -ERR_TXN_ABORTED. */
may_yield must_check int peer_lock_all(struct meta_service *service, const struct wire_txn_id *txn,
                                       uint32_t group, struct slice changes);
/* As in wire_txn.h. */
struct peer_prepare {
    struct slice changes;
    uint64_t session;
    bool flush;
    bool keeps;
};
may_yield must_check int peer_prepare(struct meta_service *service, uint32_t group,
                                      const struct wire_txn_id *txn,
                                      const struct peer_prepare *what, uint32_t *ret_order_epoch);
struct peer_finish {
    bool commit;
    bool flush;
    uint32_t order_epoch; /* of the decision */
    uint64_t stamp;       /* for the rows */
};
/* -ERR_UNORDERED: the decision has to be durable first. */
may_yield must_check int peer_finish(struct meta_service *service, uint32_t group,
                                     const struct wire_txn_id *txn, const struct peer_finish *how,
                                     uint32_t *ret_order_epoch);
may_yield must_check int peer_status(struct meta_service *service, const struct wire_txn_id *txn,
                                     struct txn_outcome *ret_outcome);

#endif
