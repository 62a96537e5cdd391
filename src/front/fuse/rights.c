/* SPDX-License-Identifier: MIT */
/* New rights of directories, links and special files.
 *
 * Problem. Linux asks for old attributes before it checks rights, but only once (fuse_permission).
 * It drops the answer if it had a notification since it asked, or has taken another answer
 * (fuse_change_attributes). It then checks by what it has. After another mount's chmod, that may
 * be the old mode. The other answer may be one from before the chmod: nothing recalls attributes
 * that are valid for no time. We see neither coming.
 *
 * Way. If the rights are new, two visits bring them (visit.c), and the question waits. The kernel
 * may drop the first one for a late answer. In either case it takes no older answer after that. So
 * only a notification can cost it the second one, which is then repeated.
 *
 * Invariants.
 * R1. A question is answered when the kernel has rights that are not older than the question.
 * R2. The notifier's own question does not wait. Each visit begins in a directory.
 * R3. Notifications leave the kernel time to take new rights. Mounts without visits have only that.
 *
 * Limits. Without visits, one check may go by the old rights. So may one of an inode that has no
 * row (inodes.c).
 *
 * Not here. The rights of regular files (sizes.c). */
#include "front/fuse/rights.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "front/fuse/keep.h"
#include "front/fuse/visit.h"

/* NULL: nothing is known. Good until the next yield. */
static struct fuse_rights *rights_of(const struct fuse_front *front, uint64_t node)
{
    if (node == client_root(front->client))
        return &front->options.keep->memory->root_rights;
    struct fuse_inode *row = fuse_inode_find(front, node);
    return row && !S_ISREG(row->attr.mode) ? &row->rights : NULL;
}

void fuse_rights_note(struct fuse_front *front, uint64_t node, const struct wire_attr *attr)
{
    struct fuse_rights *rights = rights_of(front, node);
    if (!rights ||
        (rights->mode == attr->mode && rights->uid == attr->uid && rights->gid == attr->gid))
        return;
    const bool had_others = rights->mode != 0;
    *rights = (struct fuse_rights){attr->mode, attr->uid, attr->gid, .needs_visit = had_others,
                                   .new_ns = had_others ? env_now_ns() : 0};
}

/* The kernel takes the answer in any case, and before that call ends. */
void fuse_rights_set(const struct fuse_request *request, uint32_t valid,
                     const struct wire_attr *attr)
{
    struct fuse_rights *rights = rights_of(request->front, request->node);
    if (!rights || rights->mode == 0)
        return;
    rights->mode = valid & META_SET_MODE ? attr->mode : rights->mode;
    rights->uid = valid & META_SET_UID ? attr->uid : rights->uid;
    rights->gid = valid & META_SET_GID ? attr->gid : rights->gid;
}

/* Errors of fuse_visit_dir. */
static may_yield int visit_twice(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    const uint64_t *forgot_ns = &front->forgot_ns[hash_u64(request->head.nodeid) % FUSE_NAMED];
    const uint64_t end_ns = env_now_ns() + VISIT_NS;
    int result = fuse_visit_dir(front, request->node, end_ns);
    while (result == 0) {
        const uint64_t began_ns = env_now_ns();
        result = fuse_visit_dir(front, request->node, end_ns);
        if (*forgot_ns < began_ns)
            break;
    }
    return result;
}

void fuse_rights_bring(struct fuse_request *request, const struct wire_attr *attr)
{
    fuse_rights_note(request->front, request->node, attr);
    struct fuse_rights *rights = rights_of(request->front, request->node);
    if (!rights || !rights->needs_visit || fuse_visit_enters(request)) /* R2 */
        return;
    const uint64_t new_ns = rights->new_ns;
    const int result = visit_twice(request);
    rights = rights_of(request->front, request->node);
    if (!rights || rights->new_ns != new_ns || result == -ERR_TIMED_OUT)
        return;
    rights->needs_visit = false; /* also if there can be none */
    if (result == 0)
        rights->new_ns = 0;
}

void fuse_rights_await(const struct fuse_front *front, uint64_t ino)
{
    const struct fuse_rights *rights = rights_of(front, ino);
    if (rights && rights->new_ns != 0 && env_now_ns() < rights->new_ns + ANSWER_LATE_NS)
        fiber_sleep(rights->new_ns + ANSWER_LATE_NS - env_now_ns());
}
