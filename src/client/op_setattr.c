/* SPDX-License-Identifier: MIT */
/* Attributes set by the user, and the file's size.
 *
 * One call may ask for several things; the size goes first, in a request of its own, because it may
 * fail (-ENOSPC, -EFBIG), and because the times of the same call must be set after it. */
#include "client/client_internal.h"

#include <sys/stat.h>

#include "base/assert.h"
#include "client/may.h"
#include "format/set_id.h"

enum {
    SET_PLAIN = META_SET_MODE | META_SET_UID | META_SET_GID | META_SET_ATIME | META_SET_MTIME |
                META_SET_ATIME_NOW | META_SET_MTIME_NOW,
};

static may_yield int set_size(struct client *client, const struct client_cred *cred, uint64_t ino,
                              uint64_t size, struct wire_attr *ret_attr)
{
    struct meta_call meta = {.type = RPC_TRUNCATE, .req = {.ino = ino, .size = size}};
    if (cred && (!cred->checked || cred->access)) {
        meta.req.flags =
            META_WRITES | (cred->access & (META_BY_OWNER | META_BY_PROGRAM | META_STAYS));
        meta.req.age_ns = cred->judged_age_ns;
    }
    /* One entry counts both the beginning and the end, also if nobody has the file open yet. */
    struct client_inode *inode = client_inode_take(client, ino);
    inode->cuts++;
    int result = meta_call_attr(client, cred, &meta, ret_attr);
    inode->cuts++;
    client_inode_put(inode);
    return result;
}

static may_yield int set_plain(struct client *client, const struct client_cred *cred, uint64_t ino,
                               const struct client_setattr *set, struct wire_attr *ret_attr)
{
    struct meta_call meta = {
        .type = RPC_SETATTR,
        .req =
            {
                .ino = ino,
                .flags =
                    client_owner_flag(cred) | (set->valid & CLIENT_KILL_PRIV ? META_DISARMS : 0),
                .valid = set->valid & SET_PLAIN,
                .mode = set->mode,
                .uid2 = set->uid,
                .gid2 = set->gid,
                .atime = set->atime,
                .mtime = set->mtime,
            },
    };
    return meta_call_attr(client, cred, &meta, ret_attr);
}

uint32_t client_mode_disarmed(const struct client_setattr *set, const struct wire_attr *attr)
{
    const uint32_t mode = wire_mode_unprivileged(attr->mode);
    const bool loses =
        (mode & S_ISGID) && set->is_outsider && set->is_outsider(set->caller, attr->gid);
    return loses ? mode & ~(uint32_t)S_ISGID : mode;
}

/* Add the mode change that a write by somebody without privilege brings with it. */
static may_yield int add_kill_priv(struct client *client, uint64_t ino, struct client_setattr *set)
{
    struct wire_attr attr;
    int result = client_getattr_plain(client, NULL, ino, &attr);
    if (result < 0 || S_ISDIR(attr.mode))
        return result;
    const uint32_t mode = client_mode_disarmed(set, &attr);
    if (mode != attr.mode) {
        set->valid |= META_SET_MODE;
        set->mode = mode & 07777;
    }
    return 0;
}

static may_yield int setattr_locked(struct client *client, const struct client_cred *cred,
                                    uint64_t ino, struct client_setattr *set,
                                    struct wire_attr *ret_attr)
{
    if (set->valid & META_SET_MODE)
        set->valid &= ~(uint32_t)CLIENT_KILL_PRIV;
    int result = set->valid & CLIENT_KILL_PRIV ? add_kill_priv(client, ino, set) : 0;
    if (result == 0 && (set->valid & META_SET_SIZE))
        result = set_size(client, cred, ino, set->size, ret_attr);
    if (result == 0 && (set->valid & (SET_PLAIN | CLIENT_TOUCH)))
        result = set_plain(client, cred, ino, set, ret_attr);
    if (result == 0 && !(set->valid & (SET_PLAIN | CLIENT_TOUCH | META_SET_SIZE)))
        result = client_getattr_plain(client, cred, ino, ret_attr);
    if (result == 0 && client_is_fixed(client, ret_attr))
        result = -EPERM; /* the server was not asked for a change */
    return result;
}

static may_yield int set_all(struct client *client, const struct client_cred *cred, uint64_t ino,
                             const struct client_setattr *set, struct wire_attr *ret_attr)
{
    struct client_setattr wanted = *set;
    struct wire_attr attr;
    struct client_inode *inode = client_inode_find(client, ino);
    if (!inode) {
        int result = setattr_locked(client, cred, ino, &wanted, &attr);
        if (result == 0)
            *ret_attr = attr;
        return result;
    }
    client_inode_get(inode);
    int result = behind_stop(inode);
    if (result == 0)
        result = client_inode_flush(inode); /* I7 */
    const int queued = client_queue(client, &inode->meta_lock);
    if (result == 0)
        result = queued;
    if (result == 0 && (wanted.valid & (META_SET_MTIME | META_SET_MTIME_NOW)) && inode->unsure == 0)
        inode->mtime_lazy.ns = 0; /* what the user says now counts */
    kept_mtime_sent(inode);
    if (result == 0)
        result = setattr_locked(client, cred, ino, &wanted, &attr);
    fiber_mutex_unlock(&inode->meta_lock);
    behind_go(inode);
    client_inode_put(inode);
    if (result == 0)
        *ret_attr = attr;
    return result;
}

int client_setattr(struct client *client, const struct client_cred *cred, uint64_t ino,
                   const struct client_setattr *set, struct wire_attr *ret_attr)
{
    struct client_change change;
    struct client_verb verb;
    client_verb_begin(&verb, client);
    int result = client_change_begin(&change, client, ino, 0);
    known_change_begins(client, ino);
    if (set->valid & (META_SET_ATIME | META_SET_ATIME_NOW))
        client_access_forget(client, ino);
    if (result == 0)
        result = set_all(client, cred, ino, set, ret_attr);
    known_change_ends(client, ino);
    client_change_end(&change);
    client_verb_end(&verb);
    return result;
}

int client_protect(struct client *client, const struct client_cred *cred, uint64_t ino,
                   uint32_t flags)
{
    struct meta_call meta = {.type = RPC_PROTECT, .req = {.ino = ino, .mode = flags}};
    return meta_call_change(client, cred, &meta);
}
