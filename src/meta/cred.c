/* SPDX-License-Identifier: MIT */
#include "meta/cred.h"

#include <errno.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "format/set_id.h"

bool cred_in_group(const struct meta_cred *cred, uint32_t gid)
{
    if (cred->gid == gid)
        return true;
    for (uint32_t i = 0; i < cred->group_count; i++) {
        if (cred->groups[i] == gid)
            return true;
    }
    return false;
}

bool cred_owns(const struct meta_cred *cred, const struct disk_inode *inode)
{
    return (cred->checked && !cred->as_owner) || cred->uid == 0 || cred->uid == inode->uid;
}

int cred_judge(const struct meta_cred *cred, const struct disk_inode *inode, uint32_t want)
{
    assert((want & ~7u) == 0);
    if (cred->uid == 0) /* may all, but execute only what somebody may execute */
        return S_ISDIR(inode->mode) || !(want & CRED_EXEC) || (inode->mode & 0111) ? 0 : -EACCES;
    uint32_t bits = inode->mode;
    if (cred->uid == inode->uid)
        bits >>= 6;
    else if (cred_in_group(cred, inode->gid))
        bits >>= 3;
    return (bits & want) == want ? 0 : -EACCES;
}

int cred_delete(const struct meta_cred *cred, const struct disk_inode *dir,
                const struct disk_inode *victim)
{
    if ((dir->flags & ATTR_APPEND_ONLY) || (victim->flags & (ATTR_FIXED | DISK_INODE_RETAINED)))
        return -EPERM;
    if ((dir->mode & S_ISVTX) && !cred_owns(cred, dir) && !cred_owns(cred, victim))
        return -EPERM;
    return 0;
}

void cred_inherit(const struct meta_cred *cred, const struct disk_inode *dir, uint32_t mode,
                  struct disk_inode *inode)
{
    assert((mode & S_IFMT) != 0);
    inode->uid = cred->uid;
    inode->gid = cred->gid;
    inode->mode = mode & (S_IFMT | 07777);
    if (dir->mode & S_ISGID) { /* the group is the directory's, and so on below it */
        inode->gid = dir->gid;
        if (S_ISDIR(mode))
            inode->mode |= S_ISGID;
        else if (wire_mode_lends_group(mode) && cred->uid != 0 && !cred_in_group(cred, dir->gid))
            inode->mode &= ~(uint32_t)S_ISGID;
    }
}
