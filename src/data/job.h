/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_JOB_H
#define CFS_DATA_JOB_H

/* Compression, parity and encryption are done where there is time (theory in job.c). */

#include "data/packed.h"
#include "pack/bundle.h"

/* Make a bundle of the blocks, here or on an idle node. It cannot fail. blocks: as for bundle_init;
 * a message that was given up may keep a reference. The caller calls bundle_fini. */
may_yield void data_job_bundle(struct data_service *service, enum pack_method method,
                               struct buf_slice blocks, struct bundle *ret_bundle);
/* Would this target rather leave such work to others now? */
bool data_job_is_burden(enum pack_method method);

/* A target that has time for a job on so many bytes. 0: the caller is to do it. */
may_yield uint32_t data_job_helper(struct data_service *service, uint32_t bytes);
/* Have the helper do JOB_PARITY or JOB_BLOB. False: the caller is to do it. The helper may have
 * done a part then, or may still be at work. */
may_yield bool data_job_give(struct data_service *service, uint32_t helper, enum job_kind kind,
                             const struct data_pack *pack);

may_yield void data_serve_job(void *context, struct rpc_request *request);

#endif
