/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_SNAPSHOT_H
#define CFS_META_SNAPSHOT_H

#include "meta/op.h"

struct snapshot_row;

struct snapshot_wish {
    uint32_t volume; /* whose directory is in the group */
    struct slice name;
    uint64_t token;       /* who asks again has the same */
    uint32_t period;      /* enum disk_period; 0: somebody asked for it */
    uint64_t deadline_ns; /* begin no other attempt later than FLUSH needs before it */
};
struct snapshot_taken {
    uint32_t number;
    uint32_t silent; /* mounts that did not answer */
    bool was_there;  /* the request is a repetition, and silent is not known */
};
/* -EEXIST, -EAGAIN: servers did not answer in time, -ENOSPC: the volume has had too many. */
may_yield must_check int snapshot_take(struct meta_group *mg, const struct snapshot_wish *wish,
                                       struct snapshot_taken *ret_taken);
/* Nobody finds it any more; the groups forget it in the background. Under snapshot_mutex. */
may_yield must_check int snapshot_remove(struct meta_group *mg, const struct snapshot_row *found);
/* Ask the group with the list whether the snapshot is in it. -ESTALE: it is not, or is being
 * removed. Errors of map_ask. */
may_yield must_check int snapshot_confirm(struct meta_service *service, struct snapshot_id id);

/* The verb, if the request means the list of a volume's snapshots (META_SNAPSHOTS): a directory
 * with a name for each. Errors as of such a directory. */
may_yield must_check int snapshot_read_list(struct meta_op *op, enum rpc_type type);

/* The answer has attributes as a snapshot sees them: the volume's directory was born when that was
 * taken. */
may_yield must_check int snapshot_date(struct meta_op *op);
/* Have groups forget snapshots that are no more, in the background, until all have. */
void snapshot_tidy(struct meta_group *mg);

#endif
