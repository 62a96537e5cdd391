/* SPDX-License-Identifier: MIT */
/* Who asks, and what he may do with the bytes of a file, under a key that renumbers users (squash,
 * ids: theory in map/rights.c).
 *
 * Rows have the numbers of the cluster, requests and answers those of the mount. In between they
 * are translated here, and in op_acl.c for access control lists.
 *
 * Under such a key, nothing counts that the mount's kernel has checked: it knows its own root, and
 * no nobody. So the server judges each request. Requests for bytes come without a user. They show
 * the capability that the session got when it opened the file, and was judged (data/cap.c). */
#include "base/plant.h"
#include "data/cap.h"
#include "meta/op.h"

void op_take_caller(struct meta_op *op)
{
    const struct wire_meta_req *req = op->req;
    const struct map_rights *rights = &op->rights;
    struct meta_cred *cred = &op->cred;
    cred->uid = map_rights_id_in(rights, MAP_ID_USER, req->uid);
    cred->gid = map_rights_id_in(rights, MAP_ID_GROUP, req->gid);
    cred->checked = (req->flags & META_CRED_CHECKED) &&
                    (!map_rights_renumber(rights) || PLANT(META_KERNEL_BELIEVED));
    cred->as_owner = cred->checked && (req->flags & META_AS_OWNER);
    for (uint32_t i = 0; i < cred->group_count; i++)
        cred->groups[i] = map_rights_id_in(rights, MAP_ID_GROUP, cred->groups[i]);
    op->new_uid = map_rights_id_in(rights, MAP_ID_USER, req->uid2);
    op->new_gid = map_rights_id_in(rights, MAP_ID_GROUP, req->gid2);
}

void op_show_owner(const struct meta_op *op, struct wire_attr *attr)
{
    attr->uid = map_rights_id_out(&op->rights, MAP_ID_USER, attr->uid);
    attr->gid = map_rights_id_out(&op->rights, MAP_ID_GROUP, attr->gid);
}

int op_check_use(const struct meta_op *op, uint64_t ino, const struct disk_inode *row,
                 uint32_t right)
{
    const struct file_id file = {.ino = ino, .volume = row->volume};
    const struct wire_cap *cap = &op->req->cap;
    if (!map_rights_renumber(&op->rights))
        return 0;
    const uint64_t holder = map_rights_holder(&op->rights, op->req->session);
    return cap->snapshot == op->req->snapshot &&
                   cap_allows(&op->service->secret, holder, &file, cap, right)
               ? 0
               : -EACCES;
}

int op_check_volume(struct meta_op *op, uint32_t volume)
{
    if (map_rights_see(&op->rights, map_client_view(op->service->map), volume))
        return 0;
    op->foreign = true;
    return -EACCES;
}

/* Programs earn the same errors through honest mounts: by a file's mode, by a rename into itself,
 * by a file that is too large. Those are no refusals. */
bool op_is_refused(const struct meta_op *op, int error)
{
    if (op->request->caller.role == KEY_NODE)
        return false;
    switch (error) {
    case -EACCES:
        return op->foreign;
    case -EPERM:
        return op->applies || op->request->header->type == RPC_LOCK; /* op_admit, op_lock */
    case -EFBIG:
        return op->req->size > INT64_MAX || op->req->offset > INT64_MAX; /* beyond any off_t */
    case -EINVAL:
        return op->misnamed || !op->mg; /* the group is of another kind */
    default:
        return op->misnamed;
    }
}
