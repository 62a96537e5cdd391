/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_STREAM_H
#define CFS_DATA_STREAM_H

/* Large streams go into packs at once (theory in stream.c). */

#include "data/write.h"
#include "pack/bundle.h"

/* Put a write into a pack, if it is part of a stream, and wait until its record has been applied.
 * The change holds the lock. put: verified. sent: the same blocks as the client has compressed
 * them, or zeroed. Both are borrowed until return.
 * 1: done; 0: nothing has changed, and the caller writes copies; errors of the store and the
 * group. */
may_yield must_check int data_stream_write(struct data_change *change, const struct data_put *put,
                                           const struct bundle *sent);
/* How the client of this request is asked to compress its next pieces; PACK_RAW: not at all. */
enum pack_method data_stream_wish(const struct data_service *service,
                                  const struct rpc_request *request);
/* Packs with this number or a greater one may be in the making, now or later (T2). */
uint64_t data_stream_horizon(const struct data_group *dg, const struct group *group);

#endif
