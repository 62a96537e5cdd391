/* SPDX-License-Identifier: MIT */
/* The ioctls of chattr(1) and lsattr(1). Of all flags of inodes, servers keep immutable and
 * append-only, and the project by which quotas count. The kernel opens the file for each of
 * these calls (fuse_fileattr_set); nothing is read by that. It has checked that the caller owns
 * it and has CAP_LINUX_IMMUTABLE. */
#include "front/fuse/patience.h"

#include <linux/fs.h>
#include <sys/stat.h>

#include "client/client_quota.h"
#include "front/fuse/latch.h"
#include "front/fuse/share.h"

/* The same in the two languages of the kernel. */
static const struct {
    uint32_t ours;  /* ATTR_FIXED */
    uint32_t flag;  /* FS_IOC_GETFLAGS */
    uint32_t xflag; /* FS_IOC_FSGETXATTR */
} kinds[] = {
    {ATTR_IMMUTABLE, FS_IMMUTABLE_FL, FS_XFLAG_IMMUTABLE},
    {ATTR_APPEND_ONLY, FS_APPEND_FL, FS_XFLAG_APPEND},
};

static may_yield int get(struct fuse_request *request, const struct fuse_ioctl_in *in)
{
    struct {
        struct fuse_ioctl_out head;
        union {
            uint32_t flags;
            struct fsxattr extended;
        };
    } out = {0};
    struct wire_attr attr;
    bool extended = in->cmd == FS_IOC_FSGETXATTR;
    uint32_t bytes = extended ? sizeof out.extended : sizeof out.flags;
    int result =
        client_getattr(request->front->client, &request->cred, request->head.nodeid, &attr);
    if (result < 0)
        return result;
    if (in->out_size != bytes)
        return -EINVAL;
    for (uint32_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        if (!(attr.flags & kinds[i].ours))
            continue;
        if (extended)
            out.extended.fsx_xflags |= kinds[i].xflag;
        else
            out.flags |= kinds[i].flag;
    }
    if (extended)
        result = client_project(request->front->client, &request->cred, request->head.nodeid,
                                &out.extended.fsx_projid);
    if (result < 0)
        return result;
    if (extended && out.extended.fsx_projid && S_ISDIR(attr.mode))
        out.extended.fsx_xflags |= FS_XFLAG_PROJINHERIT;
    return fuse_reply(request, &out, (uint32_t)sizeof out.head + bytes);
}

/* chattr writes back the project that it has read. Directories always hand theirs on. */
static may_yield int set_project(struct fuse_request *request, uint32_t project)
{
    struct client *client = request->front->client;
    uint32_t now;
    int result = client_project(client, &request->cred, request->head.nodeid, &now);
    if (result < 0 || now == project)
        return result;
    return client_set_project(client, &request->cred, request->head.nodeid, project);
}

static may_yield int set(struct fuse_request *request, const struct fuse_ioctl_in *in)
{
    const struct fuse_ioctl_out out = {0};
    struct fsxattr extended = {0};
    uint32_t flags = 0, ours = 0;
    bool is_extended = in->cmd == FS_IOC_FSSETXATTR;
    int result = is_extended ? fuse_take(request, &extended, sizeof extended)
                             : fuse_take(request, &flags, sizeof flags);
    if (result < 0)
        return result;
    if (is_extended)
        flags = extended.fsx_xflags & ~(uint32_t)FS_XFLAG_PROJINHERIT;
    for (uint32_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        uint32_t theirs = is_extended ? kinds[i].xflag : kinds[i].flag;
        ours |= flags & theirs ? kinds[i].ours : 0;
        flags &= ~theirs;
    }
    if (flags || extended.fsx_extsize || extended.fsx_cowextsize)
        return -EOPNOTSUPP;
    request->cred.uid = fuse_caller_uid(request);
    fuse_latch_passed(request, request->head.nodeid); /* this call has the inode's lock */
    share_writes(request, request->head.nodeid);
    result = is_extended ? set_project(request, extended.fsx_projid) : 0;
    if (result == 0)
        result = client_protect(request->front->client, &request->cred, request->head.nodeid, ours);
    if (result < 0)
        return result;
    fuse_forget_attr(request,
                     request->head.nodeid); /* the kernel does not know that ctime is new */
    return fuse_reply(request, &out, sizeof out);
}

int fuse_op_ioctl(struct fuse_request *request)
{
    struct fuse_ioctl_in in;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    if (in.cmd == FS_IOC_GETFLAGS || in.cmd == FS_IOC_FSGETXATTR)
        return get(request, &in);
    if (in.cmd == FS_IOC_SETFLAGS || in.cmd == FS_IOC_FSSETXATTR)
        return set(request, &in);
    return share_ioctl(request, &in);
}
