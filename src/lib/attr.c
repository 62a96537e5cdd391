/* SPDX-License-Identifier: MIT */
/* Attributes, extended attributes, and the figures of the file system. */
#include "lib/lib_internal.h"

#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "client/client_quota.h"

enum { FIND_TRIES = 8 };

static may_yield int find(struct cfs *fs, const struct client_cred *cred,
                          const struct lib_call *call, struct wire_attr *ret_attr)
{
    struct lib_file *file;
    int result = -ESTALE; /* a directory on the way has gone: the path may lead elsewhere now */
    for (uint32_t i = 0; call->path && i < FIND_TRIES && result == -ESTALE; i++)
        result = client_find(fs->client, cred, call->path, !(call->flags & CFS_NOFOLLOW), ret_attr);
    if (call->path)
        return result;
    result = lib_file_get(fs, call->fd, LIB_ANY, &file);
    if (result < 0)
        return result;
    result = client_file_getattr(file->file, &fs->cred, ret_attr);
    lib_file_put(file);
    return result;
}

int lib_find(struct cfs *fs, const struct lib_call *call, struct wire_attr *ret_attr)
{
    return find(fs, &fs->cred, call, ret_attr);
}

/* For verbs with a path, whose only flag is CFS_NOFOLLOW. */
static int run_on_path(struct cfs *fs, const char *path, int flags, struct lib_call *call)
{
    if (!path || (flags & ~CFS_NOFOLLOW))
        return -EINVAL;
    call->path = path;
    call->flags = (uint64_t)flags;
    return (int)lib_run(fs, call);
}

/* ---- stat ------------------------------------------------------------------------------------ */

int lib_stat_of(struct cfs *fs, struct wire_attr *attr, struct cfs_stat *ret_stat)
{
    int result = client_count_blocks(fs->client, attr);
    if (result < 0)
        return result;
    *ret_stat = (struct cfs_stat){
        .ino = attr->ino & INT64_MAX, /* as a mount shows it */
        .size = attr->size,
        .blocks = attr->blocks,
        .rdev = attr->rdev,
        .mode = attr->mode,
        .nlink = attr->nlink,
        .uid = attr->uid,
        .gid = attr->gid,
        .atime = file_time_split(attr->atime),
        .mtime = file_time_split(attr->mtime),
        .ctime = file_time_split(attr->ctime),
        .btime = file_time_split(attr->btime),
    };
    return 0;
}

int64_t lib_serve_stat(struct cfs *fs, struct lib_call *call)
{
    const struct client_cred cred = lib_looker(fs, false);
    struct wire_attr attr;
    int result = call->out ? find(fs, &cred, call, &attr) : -EINVAL;
    return result < 0 ? result : lib_stat_of(fs, &attr, call->out);
}

int cfs_stat(struct cfs *fs, const char *path, struct cfs_stat *ret_stat)
{
    return run_on_path(fs, path, 0, &(struct lib_call){.serve = lib_serve_stat, .out = ret_stat});
}

int cfs_lstat(struct cfs *fs, const char *path, struct cfs_stat *ret_stat)
{
    struct lib_call call = {.serve = lib_serve_stat, .out = ret_stat};
    return run_on_path(fs, path, CFS_NOFOLLOW, &call);
}

int cfs_fstat(struct cfs *fs, int fd, struct cfs_stat *ret_stat)
{
    return (int)lib_run(fs, &(struct lib_call){.serve = lib_serve_stat, .fd = fd, .out = ret_stat});
}

static may_yield int64_t serve_statfs(struct cfs *fs, struct lib_call *call)
{
    struct wire_attr attr;
    struct wire_statfs statfs;
    int result = call->out ? lib_find(fs, call, &attr) : -EINVAL;
    if (result == 0)
        result = client_statfs(fs->client, &statfs);
    if (result < 0)
        return result;
    uint64_t inodes = client_count_inodes(fs->client);
    client_statfs_limit(fs->client, &fs->cred, attr.ino, &statfs, &inodes);
    *(struct cfs_statfs *)call->out = (struct cfs_statfs){
        .bytes = statfs.size_bytes,
        .free_bytes = statfs.free_bytes,
        .inodes = MAX(statfs.inodes_max, inodes),
        .free_inodes = statfs.inodes_max - MIN(statfs.inodes_max, inodes),
    };
    return 0;
}

int cfs_statfs(struct cfs *fs, const char *path, struct cfs_statfs *ret_statfs)
{
    return run_on_path(fs, path, 0, &(struct lib_call){.serve = serve_statfs, .out = ret_statfs});
}

/* ---- changes --------------------------------------------------------------------------------- */

static may_yield int64_t serve_setattr(struct cfs *fs, struct lib_call *call)
{
    const struct client_setattr *set = call->in;
    struct wire_attr attr;
    int result = lib_find(fs, call, &attr);
    if (result < 0 || set->valid == 0)
        return result;
    return client_setattr(fs->client, &fs->cred, attr.ino, set, &attr);
}

static int set_by_path(struct cfs *fs, const char *path, int flags, struct client_setattr set)
{
    return run_on_path(fs, path, flags, &(struct lib_call){.serve = serve_setattr, .in = &set});
}

static int set_by_fd(struct cfs *fs, int fd, struct client_setattr set)
{
    return (int)lib_run(fs, &(struct lib_call){.serve = serve_setattr, .fd = fd, .in = &set});
}

static struct client_setattr mode_of(uint32_t mode)
{
    return (struct client_setattr){.valid = META_SET_MODE, .mode = mode & 07777};
}

int cfs_chmod(struct cfs *fs, const char *path, uint32_t mode)
{
    return set_by_path(fs, path, 0, mode_of(mode));
}

int cfs_fchmod(struct cfs *fs, int fd, uint32_t mode)
{
    return set_by_fd(fs, fd, mode_of(mode));
}

static struct client_setattr owner_of(uint32_t uid, uint32_t gid)
{
    return (struct client_setattr){
        .valid = (uid != UINT32_MAX ? META_SET_UID : 0) | (gid != UINT32_MAX ? META_SET_GID : 0),
        .uid = uid,
        .gid = gid,
    };
}

int cfs_chown(struct cfs *fs, const char *path, uint32_t uid, uint32_t gid, int flags)
{
    return set_by_path(fs, path, flags, owner_of(uid, gid));
}

int cfs_fchown(struct cfs *fs, int fd, uint32_t uid, uint32_t gid)
{
    return set_by_fd(fs, fd, owner_of(uid, gid));
}

/* False: a time is malformed. */
static bool times_read(const struct timespec *times, struct client_setattr *set)
{
    static const uint32_t now[] = {META_SET_ATIME_NOW, META_SET_MTIME_NOW};
    static const uint32_t given[] = {META_SET_ATIME, META_SET_MTIME};
    struct file_time *const places[] = {&set->atime, &set->mtime};
    for (uint32_t i = 0; i < ARRAY_COUNT(places); i++) {
        const long ns = times ? times[i].tv_nsec : UTIME_NOW;
        if (ns == UTIME_NOW) {
            set->valid |= now[i];
        } else if (ns >= 0 && ns < (long)NS_PER_S) {
            set->valid |= given[i];
            *places[i] = file_time_of(times[i]);
        } else if (ns != UTIME_OMIT) {
            return false;
        }
    }
    return true;
}

int cfs_utimens(struct cfs *fs, const char *path, const struct timespec *times, int flags)
{
    struct client_setattr set = {0};
    return times_read(times, &set) ? set_by_path(fs, path, flags, set) : -EINVAL;
}

int cfs_futimens(struct cfs *fs, int fd, const struct timespec *times)
{
    struct client_setattr set = {0};
    return times_read(times, &set) ? set_by_fd(fs, fd, set) : -EINVAL;
}

/* ---- extended attributes --------------------------------------------------------------------- */

/* A name that is too long stays so. */
static struct slice name_of(const struct lib_call *call)
{
    return slice_of(call->name, strnlen(call->name, META_XATTR_NAME_MAX + 1));
}

/* Without a name: the list. */
static may_yield int64_t serve_getxattr(struct cfs *fs, struct lib_call *call)
{
    struct client_bytes out = {call->out, (uint32_t)MIN(call->bytes, (uint64_t)INT32_MAX), 0};
    struct wire_attr attr;
    int result = call->bytes > 0 && !call->out ? -EINVAL : lib_find(fs, call, &attr);
    if (result < 0)
        return result;
    result = call->name ? client_getxattr(fs->client, &fs->cred, attr.ino, name_of(call), &out)
                        : client_list_visible(fs->client, &fs->cred, attr.ino, &out);
    return result < 0 ? result : (int64_t)out.bytes;
}

int cfs_getxattr(struct cfs *fs, const char *path, const char *name, void *value, size_t room,
                 int flags)
{
    struct lib_call call = {.serve = serve_getxattr, .name = name, .out = value, .bytes = room};
    return name ? run_on_path(fs, path, flags, &call) : -EINVAL;
}

int cfs_listxattr(struct cfs *fs, const char *path, char *names, size_t room, int flags)
{
    struct lib_call call = {.serve = serve_getxattr, .out = names, .bytes = room};
    return run_on_path(fs, path, flags, &call);
}

static may_yield int64_t serve_setxattr(struct cfs *fs, struct lib_call *call)
{
    struct wire_attr attr;
    int result = lib_find(fs, call, &attr);
    if (result < 0)
        return result;
    return client_setxattr(fs->client, &fs->cred, attr.ino, name_of(call),
                           slice_of(call->in, call->bytes), call->mode);
}

int cfs_setxattr(struct cfs *fs, const char *path, const char *name, const void *value,
                 size_t bytes, int flags)
{
    struct lib_call call = {.serve = serve_setxattr,
                            .name = name,
                            .in = value,
                            .bytes = bytes,
                            .mode = (flags & XATTR_CREATE ? META_XATTR_CREATE : 0) |
                                    (flags & XATTR_REPLACE ? META_XATTR_REPLACE : 0)};
    if (!name || (bytes > 0 && !value))
        return -EINVAL;
    if (bytes > META_XATTR_VALUE_MAX)
        return -E2BIG;
    return run_on_path(fs, path, flags & ~(XATTR_CREATE | XATTR_REPLACE), &call);
}

static may_yield int64_t serve_removexattr(struct cfs *fs, struct lib_call *call)
{
    struct wire_attr attr;
    int result = lib_find(fs, call, &attr);
    return result < 0 ? result : client_removexattr(fs->client, &fs->cred, attr.ino, name_of(call));
}

int cfs_removexattr(struct cfs *fs, const char *path, const char *name, int flags)
{
    struct lib_call call = {.serve = serve_removexattr, .name = name};
    return name ? run_on_path(fs, path, flags, &call) : -EINVAL;
}
