/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_TIER_H
#define CFS_DATA_TIER_H

/* What the rest of this layer asks of the tier (theory in tier.c). Only data_blob_read waits for a
 * bucket. */

#include "data/packed.h"

/* Register the requests of format/wire_tier.h. Work begins when the map has a bucket. */
void data_tier_start(struct data_service *service);

/* Are files with this policy to be packed at once, because flash is nearly full? */
bool data_tier_hurries(const struct data_service *service, const struct map_pack_policy *policy);
/* The size of a new pack, as far as flash has room for its cells. */
uint64_t data_tier_pack_bytes(const struct data_service *service);
/* The tier's part of the row of a new pack. */
struct disk_blob data_tier_new_blob(const struct group *group,
                                    const struct map_pack_policy *policy);
/* Does a pack with this blob suit the policy? If not, its blocks belong in a new pack. */
bool data_tier_suits(const struct data_service *service, const struct disk_blob *blob,
                     const struct map_pack_policy *policy);
/* May blocks leave a pack that has a blob? Not while a cut is being made. */
bool data_tier_may_rewrite(const struct data_service *service);
/* In a hurry, or if the cluster has too few hosts, reduce the policy's cells to the hosts that are
 * up. */
void data_tier_narrow(const struct data_service *service, struct map_pack_policy *policy);
/* Queue the blobs of an unused pack for deletion. Errors of the store and the group. */
may_yield must_check int data_tier_bury(struct data_change *change, struct data_pack *pack);
/* Should a write to this volume wait, because the tier needs the last room for its packs? */
bool data_tier_needs_room(const struct data_service *service, uint32_t volume);
/* A write to this volume has found no room. Should the writer wait for the tier? */
bool data_tier_makes_room(struct data_service *service, uint32_t volume);

/* Read the bytes [from, to) of a pack from its verified blob, for a request that came at came_ns
 * (fetch.c). -ERR_NO_BUCKET: the bytes are not here yet, and the request is to be repeated;
 * -ERR_CORRUPT_DATA: the blob is missing or damaged; -ERR_CORRUPT_DISK: it has no such bytes. */
may_yield must_check int data_blob_read(struct data_service *service, const struct data_pack *pack,
                                        uint32_t from, uint32_t to, uint64_t came_ns, void *data);

/* JOB_BLOB. -EINVAL; -ERR_BUSY: there is no memory, or this target's map does not allow it yet;
 * -ERR_TIMED_OUT: the job comes too late; the errors of cells and blobs. */
may_yield must_check int data_tier_help(struct data_service *service, const struct data_pack *pack);

#endif
