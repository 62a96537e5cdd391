/* SPDX-License-Identifier: MIT */
/* claudefs snapshot clone (theory in meta/clone.c).
 *
 * Invariant. The clone's directory is closed to others from before it has names until it has the
 * rights of its origin. A command that is cut short leaves it closed. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/errors.h"
#include "client/client_volume.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"
#include "cmd/snapshot_admin.h"
#include "cmd/volume_admin.h"

#define ORDER_TIMEOUT_NS (15 * NS_PER_S)
enum { NAMES_BYTES = META_XATTR_NAMES_MAX, VALUE_BYTES = META_XATTR_VALUE_MAX };

/* One extended attribute; it may be gone. */
static may_yield int copy_xattr(struct file_job *job, uint64_t from, uint64_t to, const char *name)
{
    static char bytes[VALUE_BYTES];
    struct client_bytes value = {bytes, sizeof bytes, 0};
    const struct slice slice = slice_of(name, strlen(name));
    int result = client_getxattr(job->client, &job->cred, from, slice, &value);
    if (result == 0)
        result =
            client_setxattr(job->client, &job->cred, to, slice, slice_of(bytes, value.bytes), 0);
    return result == -ENODATA ? 0 : result;
}

/* The directory may have inherited a list that the origin lacks. */
static may_yield int copy_acl(struct file_job *job, const struct wire_attr *from, uint64_t to,
                              uint32_t flag, const char *name)
{
    if (from->flags & flag)
        return copy_xattr(job, from->ino, to, name);
    int result = client_removexattr(job->client, &job->cred, to, slice_of(name, strlen(name)));
    return result == -ENODATA ? 0 : result;
}

static may_yield int set_rights(struct file_job *job, uint64_t ino, uint32_t uid, uint32_t gid,
                                uint32_t mode)
{
    struct wire_attr attr;
    const struct client_setattr set = {.valid = META_SET_MODE | META_SET_UID | META_SET_GID,
                                       .mode = mode & 07777,
                                       .uid = uid,
                                       .gid = gid};
    return client_setattr(job->client, &job->cred, ino, &set, &attr);
}

/* What else is true of the volume's directory. Its names come by themselves. */
static may_yield int copy_attributes(struct file_job *job, uint64_t to,
                                     const struct wire_attr *from)
{
    static char bytes[NAMES_BYTES];
    struct client_bytes names = {bytes, sizeof bytes, 0};
    struct wire_attr attr;
    const struct client_setattr set = {
        .valid = META_SET_MODE | META_SET_ATIME | META_SET_MTIME,
        .mode = from->mode & 07777,
        .atime = from->atime,
        .mtime = from->mtime,
    };
    /* Owner and group come first: an ACL opens the directory to them. */
    int result = set_rights(job, to, from->uid, from->gid, S_IRWXU);
    if (result == 0)
        result = client_listxattr(job->client, &job->cred, from->ino, &names);
    for (uint32_t at = 0; at < names.bytes && result == 0; at += (uint32_t)strlen(bytes + at) + 1)
        result = copy_xattr(job, from->ino, to, bytes + at);
    if (result == 0)
        result = copy_acl(job, from, to, ATTR_ACL_NEW, META_ACL_DEFAULT);
    if (result == 0)
        result = copy_acl(job, from, to, ATTR_ACL, META_ACL_ACCESS);
    return result < 0 ? result : client_setattr(job->client, &job->cred, to, &set, &attr);
}

/* Close the empty directory, and make it a clone. */
static may_yield int clone_closed(struct file_job *job, const struct wire_attr *to, uint64_t origin)
{
    int result = set_rights(job, to->ino, job->cred.uid, to->gid, S_IRWXU);
    if (result < 0)
        return result;
    result = client_clone(job->client, &job->cred, to, origin, env_now_ns() + ORDER_TIMEOUT_NS);
    const int error = error_to_errno(result);
    /* These are refusals. After another error the clone may be there. */
    if (error == EINVAL || error == EPERM || error == EACCES || error == EEXIST || error == ESTALE)
        (void)set_rights(job, to->ino, to->uid, to->gid, to->mode); /* else it stays closed */
    return result;
}

static may_yield int act_clone(struct file_job *job)
{
    const char *path = file_first_path(job), *name = job->line->arguments[1];
    const char *target = file_path(job, job->line->arguments[2]);
    const char *list = file_join(path, META_SNAPSHOTS_NAME), *origin = file_join(list, name);
    struct wire_attr from, to;
    int result = client_walk(job->client, &job->cred, origin, true, &from);
    if (result < 0)
        return snapshot_failed(job, "cannot clone the snapshot", origin, result);
    uint64_t made = 0;
    result = volume_make_dir(job, target, S_IRWXU, &to, &made);
    if (result == 0)
        result = clone_closed(job, &to, from.ino);
    if (result == 0)
        result = copy_attributes(job, to.ino, &from);
    if (result < 0)
        return volume_failed(job, "cannot make a clone", target, made, result);
    const int exit_code = file_job_sync(job, target);
    if (exit_code != EX_OK)
        return exit_code;
    printf("%s is a clone of %s. The snapshot stays for as long as the clone does\n",
           file_shown(job, target), file_shown(job, origin));
    return EX_OK;
}

int command_snapshot_clone(const struct command_line *line)
{
    return file_path_run(line, act_clone);
}
