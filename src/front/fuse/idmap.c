/* SPDX-License-Identifier: MIT */
/* Who calls, on a mount with the option idmap.
 *
 * Problem. owner.c has to know whether the caller is an inode's owner. But such a mount can be
 * mounted again with other numbers. Linux then names the caller only when he makes something, and
 * never says by which mount he has come.
 *
 * Way. /proc tells who he is. statmount(2) tells how the mounts in his namespace show the owner.
 * He is the owner if one of them says so, or if the numbers are equal.
 *
 *     stored 1001 --> a mount's range (1000, 101000, 10) --> shown 101001 = the caller?
 *
 * That takes a system call for each mount, so a table saves it for most calls. A node is *sure* if
 * the kernel cannot have another owner or group of it than the table has. The kernel's word then
 * counts. An overlay needs that: it copies a file up with rights that /proc does not show.
 *
 * Servers judge an open by the caller if the rights are new (again.c), and here he is nobody. An
 * overlay makes no second try. So the kernel's word counts for an open, too, if the mode is sure.
 *
 * Invariants.
 * U1. Only two answers make a node sure: the one that makes it, and one to SETATTR. Linux never
 *     drops their attributes, and judges no change of the inode meanwhile.
 * U2. Any answer with another owner or group ends that, before the kernel has it.
 * U3. A caller cannot hide to be believed. If he has had his answer, he may be gone from /proc.
 *     He then is nobody.
 *
 * Crash. The next daemon has no sure node. An overlay's copy that is under way then gets EPERM.
 *
 * Limits. Only root can make such a mount, so all of them count, also one that the caller cannot
 * reach. One that is detached does not count. Before Linux 6.15 nothing tells the ranges. An ACL
 * is never sure. */
#include "front/fuse/idmap.h"

#include "base/mem.h"
#include "env/mount_ids.h"
#include "front/fuse/aside.h"
#include "front/fuse/patience.h"
#include "map/rights.h"

struct fuse_idmap {
    uint32_t thread;
    uint32_t device;
    int result;
    struct mount_ranges ids[2]; /* by enum fuse_id_kind */
};

struct sure {
    struct htable_node by_node; /* in front->sure_owners */
    uint32_t uid;
    uint32_t gid;
    uint32_t mode; /* 0: that is not sure */
};

/* ---- numbers --------------------------------------------------------------------------------- */

static int64_t on_helper(void *arg)
{
    struct fuse_idmap *map = arg;
    map->result = mount_ids_read(map->thread, map->device, map->ids, map->ids + FUSE_GROUP);
    return 0;
}

static may_yield struct fuse_idmap *map_new(struct fuse_request *request)
{
    struct fuse_idmap *map = mem_alloc(sizeof *map);
    map->thread = request->head.pid;
    map->device = request->front->notifier.device_number;
    map->result = map->device ? 0 : -EOPNOTSUPP;
    map->ids[FUSE_USER].count = map->ids[FUSE_GROUP].count = 0;
    if (map->result == 0 && request->device->aside)
        fuse_aside_call(request->device->aside, on_helper, map);
    return map;
}

bool fuse_idmap_learn(struct fuse_request *request)
{
    if (!request->front->options.idmap)
        return true;
    char text[FUSE_CALLER_TEXT];
    const uint32_t uid =
        fuse_caller_status(request, text) ? fuse_status_id(text, "\nUid:") : FUSE_ID_UNKNOWN;
    if (uid == 0 || uid == FUSE_ID_UNKNOWN)
        return request->replied; /* U3 */
    if (!request->idmap)
        request->idmap = map_new(request);
    return request->idmap->result != -EOPNOTSUPP || request->replied;
}

static bool walk(const struct fuse_request *request, enum fuse_id_kind kind, bool to_shown,
                 uint32_t *at, uint32_t *id)
{
    const struct mount_ranges *ids = request->idmap ? &request->idmap->ids[kind] : NULL;
    if (*at == 0) {
        *at = 1;
        return true;
    }
    while (ids && *at <= ids->count) {
        const struct mount_range *range = &ids->ranges[(*at)++ - 1];
        const uint32_t first = to_shown ? range->stored : range->shown;
        if (*id >= first && *id - first < range->count) {
            *id = (to_shown ? range->shown : range->stored) + (*id - first);
            return true;
        }
    }
    return false;
}

bool fuse_idmap_shown(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t stored,
                      uint32_t *at, uint32_t *ret_shown)
{
    *ret_shown = stored;
    return walk(request, kind, true, at, ret_shown);
}

bool fuse_idmap_stored(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t shown,
                       uint32_t *at, uint32_t *ret_stored)
{
    *ret_stored = shown;
    return walk(request, kind, false, at, ret_stored);
}

/* ---- sure nodes ------------------------------------------------------------------------------ */

static struct sure *sure_find(const struct fuse_front *front, uint64_t node)
{
    struct htable_node *found = htable_first(&front->sure_owners, node);
    return found ? container_of(found, struct sure, by_node) : NULL;
}

bool fuse_idmap_is_sure(const struct fuse_front *front, uint64_t node, const struct wire_attr *attr)
{
    const struct sure *sure = sure_find(front, node);
    return sure && sure->uid == attr->uid && sure->gid == attr->gid;
}

void fuse_idmap_forget(struct fuse_front *front, uint64_t node)
{
    struct sure *sure = sure_find(front, node);
    if (!sure)
        return;
    htable_remove(&front->sure_owners, &sure->by_node);
    mem_free(sure);
}

void fuse_idmap_told(const struct fuse_request *request, uint64_t node,
                     const struct wire_attr *attr)
{
    struct fuse_front *front = request->front;
    if (!front->options.idmap)
        return;
    if (!fuse_idmap_is_sure(front, node, attr))
        fuse_idmap_forget(front, node); /* U2 */
    struct sure *sure = sure_find(front, node);
    const bool is_made = request->head.uid == attr->uid; /* CREATE may find another one's file */
    if (request->replied || !(is_made || request->head.opcode == FUSE_SETATTR)) { /* U1 */
        if (sure && sure->mode != attr->mode)
            sure->mode = 0;
        return;
    }
    if (!sure) {
        sure = mem_alloc(sizeof *sure);
        *sure = (struct sure){.uid = attr->uid, .gid = attr->gid};
        htable_insert(&front->sure_owners, &sure->by_node, node);
    }
    sure->mode = attr->mode;
}

bool fuse_idmap_has_mode(const struct fuse_front *front, uint64_t node,
                         const struct wire_attr *attr)
{
    const struct sure *sure = sure_find(front, node);
    return sure && sure->mode == attr->mode;
}

void fuse_idmap_opens(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    struct wire_attr attr;
    if (!sure_find(front, request->node) || map_rights_renumber(client_rights(front->client)) ||
        client_getattr(front->client, &request->cred, request->head.nodeid, &attr) < 0 ||
        !fuse_idmap_is_sure(front, request->node, &attr))
        return;
    if (attr.nlink == 0 ||
        (fuse_idmap_has_mode(front, request->node, &attr) && !(attr.flags & ATTR_ACL)))
        request->cred.uid = 0;
}
