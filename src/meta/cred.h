/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_CRED_H
#define CFS_META_CRED_H

/* Who asks, and what POSIX lets them do. With META_CRED_CHECKED the kernel has checked permissions
 * already, and every check here passes, but for those of as_owner. The rules for ids and modes of
 * new inodes apply in any case. */

#include "base/defs.h"
#include "format/disk_meta.h"

enum cred_want {
    CRED_EXEC = 1, /* for a directory: look up names */
    CRED_WRITE = 2,
    CRED_READ = 4,
};

struct meta_cred {
    uint32_t uid;
    uint32_t gid;
    uint32_t groups[META_GROUPS_MAX];
    uint32_t group_count;
    bool checked;
    /* Beside checked: the kernel may have gone by a former owner or group. So uid has to be the
     * owner, and an inode gets the set-group-id bit only if gid is its group. */
    bool as_owner;
};

/* Check uid, gid and groups against the mode, also if the kernel has checked permissions. Who must
 * obey access control lists calls op_judge. 0 or -EACCES. */
int cred_judge(const struct meta_cred *cred, const struct disk_inode *inode, uint32_t want);
/* May a name of victim be removed from dir, where he may write? Checks the sticky bit, and what
 * chattr(1) has set. 0, -EPERM. */
int cred_delete(const struct meta_cred *cred, const struct disk_inode *dir,
                const struct disk_inode *victim);
/* Owner or root. */
bool cred_owns(const struct meta_cred *cred, const struct disk_inode *inode);
bool cred_in_group(const struct meta_cred *cred, uint32_t gid);
/* Owner, group and permissions of something new in dir. */
void cred_inherit(const struct meta_cred *cred, const struct disk_inode *dir, uint32_t mode,
                  struct disk_inode *inode);

#endif
