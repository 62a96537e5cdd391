/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_QUOTA_H
#define CFS_META_QUOTA_H

/* Limits of what volumes, users, groups and projects may have (theory in quota.c). */

#include "meta/op.h"
#include "meta/usage.h"

void quota_init(struct meta_group *mg);
void quota_fini(struct meta_group *mg);

/* Do the inodes of this owner count for him? */
bool quota_counts_for(const struct usage_owner *owner, const struct quota_id *whose);
/* An owner has so much more in the group (usage.c). */
void quota_count(struct meta_group *mg, const struct usage_owner *owner,
                 const struct disk_usage *more);
/* What somebody has in the group. */
struct disk_usage quota_has(const struct meta_group *mg, const struct quota_id *whose);

/* May the group make this change now? If not, *ret_lack says who needs more, and how much. Does not
 * yield. */
struct quota_lack {
    struct quota_id whose;
    struct quota_amount need;  /* beyond the allowance, */
    struct quota_amount whole; /* and beyond what there is */
    bool forced;               /* the caller sets it: the change happens in any case */
};
must_check bool quota_allows(struct meta_group *mg, const struct usage_change *change,
                             struct quota_lack *ret_lack);
/* Get more for the group, so that the change may be allowed. -EDQUOT; -ERR_BUSY: servers that have
 * to be asked do not answer; -ERR_NOT_PRIMARY. */
may_yield must_check int quota_ask(struct meta_group *mg, const struct quota_lack *lack);
/* Both until the change is allowed. */
may_yield must_check int quota_admit(struct meta_group *mg, const struct usage_change *change);

/* A transaction may make this change, which was allowed. Until it does, or ends, what it adds
 * counts as if it were there. */
void quota_promise(struct meta_group *mg, const struct usage_change *change, bool begins);

/* Say how far the writers of a file may write without asking. The request may say how far they are
 * about to (META_AHEAD). */
void quota_let_write(struct meta_op *op, struct txn_inode *inode);

/* The accounts of a kind that have something, from an id on, ascending. Returns how many. */
uint32_t quota_list(const struct meta_group *mg, const struct quota_id *from, uint32_t max,
                    struct wire_usage *ret_rows);
/* What somebody may have: by a limit of his own, or by that for all of his kind. The volume's
 * directory is in this group. 0 or errors of group_get. */
may_yield must_check int limit_find(struct meta_group *mg, const struct quota_id *whose,
                                    struct quota_amount *ret_most);

/* steward.c: forget all. */
void steward_fini(struct meta_group *mg);
/* What is left of a limit, which may be none. */
static inline uint64_t quota_rest(uint64_t most, uint64_t has)
{
    return most == QUOTA_NO_LIMIT ? most : most - MIN(most, has);
}

static inline bool quota_covers(const struct quota_amount *there, const struct quota_amount *need)
{
    return need->bytes <= there->bytes && need->inodes <= there->inodes;
}

/* QUOTA_ASK and QUOTA_TELL; context is the service. */
may_yield void quota_serve_ask(void *context, struct rpc_request *request);
void quota_serve_tell(void *context, struct rpc_request *request);

#endif
