/* SPDX-License-Identifier: MIT */
/* Verbs on attributes, extended attributes, and the file system as a whole. */
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

#include <linux/capability.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>

#include "base/mem.h"
#include "client/client_quota.h"
#include "format/metric.h"
#include "front/fuse/shown_ino.h"
#include "front/fuse/metrics.h"
#include "front/fuse/owner.h"
#include "front/fuse/tail.h"
#include "front/fuse/visit.h"

/* by_file: Linux names the open file if it wants the size for itself (a read, lseek), not for
 * stat(2). It drops the file's pages if it sees a new time. Those that it has written through are
 * right. */
static may_yield int ask_once(struct fuse_request *request, bool by_file,
                              struct wire_attr *ret_attr)
{
    struct client *client = request->front->client;
    int result = client_getattr(client, &request->cred, request->head.nodeid, ret_attr);
    if (result == 0 && by_file)
        client_hide_own_writes(client, ret_attr);
    else if (result == 0)
        result = client_count_blocks(client, ret_attr);
    return result;
}

/* Returns when no pages are being dropped. The kernel may have heard of a newer size meanwhile
 * (G2 in sizes.c). So the caller must not wait before it tells the size. */
static may_yield int ask_attr(struct fuse_request *request, bool by_file,
                              struct wire_attr *ret_attr)
{
    enum { ASK_TRIES = 4 }; /* the size may change for ever */
    struct fuse_front *front = request->front;
    for (uint32_t tries = 1;; tries++) {
        const uint64_t before = fuse_kernel_size(front, request->head.nodeid);
        const int result = ask_once(request, by_file, ret_attr);
        if (result < 0)
            return result;
        if (fuse_is_losing_name(request, ret_attr))
            fuse_forget_attr(request, ret_attr->ino);
        if (!by_file && S_ISREG(ret_attr->mode))
            fuse_times_show(request, ret_attr);
        fuse_await_drops(front, ret_attr->ino);
        const uint64_t now = fuse_kernel_size(front, request->head.nodeid);
        const bool is_old =
            now < before ? ret_attr->size > now : now > before && ret_attr->size < now;
        if (!is_old || tries == ASK_TRIES)
            break;
    }
    fuse_renew_size(front, ret_attr);
    return 0;
}

static may_yield void tell_attr(struct fuse_request *request, bool by_file,
                                const struct wire_attr *attr)
{
    if (!S_ISREG(attr->mode))
        fuse_rights_bring(request, attr);
    else if (by_file)
        (void)fuse_tell_size(request, attr); /* no check of rights asks so */
    else
        fuse_tell_size_and_rights(request, attr);
    fuse_growth_show(request, attr->size);
}

/* T1 and T6 in tail.c. Who had the lock before may have changed the file, and others may cut it
 * again during a visit. 1: give the lock back, and begin anew. If the kernel has lost the lobby
 * (V5 in visit.c), the visit may wait for an unlink in the root, and that for our lock.
 * A visit brings no size beyond the row's (G4 in sizes.c). So the size is told as a growth first,
 * and then as a cut. */
static may_yield int tell_guarded(struct fuse_request *request, bool by_file, bool may_give_way,
                                  struct wire_attr *ret_attr)
{
    const uint64_t end_ns = request->patience.until_ns;
    int result = ask_attr(request, by_file, ret_attr);
    while (result == 0 && fuse_tail_shrinks(request->front, ret_attr)) {
        if (fuse_tail_grows(request->front, ret_attr))
            (void)fuse_tell_size(request, ret_attr); /* tell_attr sees to the rights */
        const int visited = fuse_bring_cut(request->front, ret_attr->ino);
        if (end_ns && env_now_ns() >= end_ns)
            return -EIO;
        if (visited == -ERR_TIMED_OUT && may_give_way)
            return 1;
        result = ask_attr(request, by_file, ret_attr);
        if (visited < 0)
            break;
    }
    if (result == 0)
        tell_attr(request, by_file, ret_attr);
    return result;
}

/* T10 in tail.c */
static may_yield int get_attr_for_link(struct fuse_request *request, struct wire_attr *ret_attr)
{
    const int result = ask_attr(request, false, ret_attr);
    if (result < 0)
        return result;
    if (fuse_tail_withholds(request->front, ret_attr))
        fuse_forget_attr(request, ret_attr->ino); /* so the kernel drops the answer */
    else
        (void)fuse_tell_size(request, ret_attr); /* no visit can bring rights */
    return 0;
}

static may_yield int get_attr_guarded(struct fuse_request *request, bool by_file, bool new_rights,
                                      struct wire_attr *ret_attr)
{
    struct fuse_guard guard;
    int result;
    do {
        result = fuse_tail_guard(request, by_file, new_rights, &guard);
        if (result < 0)
            return result == -EDEADLK ? get_attr_for_link(request, ret_attr) : result;
        result = tell_guarded(request, by_file, guard.visit != NULL, ret_attr);
        fuse_tail_unguard(request, &guard);
    } while (result == 1);
    return result;
}

static may_yield int get_attr(struct fuse_request *request, bool by_file,
                              struct wire_attr *ret_attr)
{
    int result = ask_attr(request, by_file, ret_attr);
    if (result == 0 && !by_file && fuse_sure_settles(request, request->node, ret_attr))
        result = ask_attr(request, by_file, ret_attr);
    const struct wire_attr *remains = result == -ESTALE ? fuse_inode_remains(request) : NULL;
    if (remains) {
        *ret_attr = *remains;
        return 0;
    }
    if (result < 0)
        return result;
    struct fuse_front *front = request->front;
    const bool new_rights = !by_file && fuse_rights_at_risk(front, ret_attr);
    if (new_rights || fuse_tail_shrinks(front, ret_attr) ||
        fuse_tail_awaits_call(request, ret_attr) ||
        (fuse_tail_at_risk(front, ret_attr->ino) && fuse_tail_grows(front, ret_attr)))
        return get_attr_guarded(request, by_file, new_rights, ret_attr);
    tell_attr(request, by_file, ret_attr);
    return 0;
}

int fuse_bring_size(struct fuse_request *request)
{
    struct wire_attr attr;
    return get_attr(request, true, &attr);
}

static may_yield int get_attr_by_file(struct fuse_request *request, uint64_t fh,
                                      struct wire_attr *ret_attr)
{
    for (;;) {
        int result = get_attr(request, true, ret_attr);
        if (result == 0)
            result = fuse_finds_cut(request, fh) ? 1 : fuse_tell_cut(request);
        if (result <= 0)
            return result;
        if (request->replied || client_is_due(request->patience.until_ns))
            return -EIO;
    }
}

/* The kernel asks for a directory's rights before each change in it, as it does for stat(2). */
static may_yield bool needs_rights_only(const struct fuse_request *request)
{
    struct fuse_device *device = request->device;
    return client_has_echo(request->front->client, request->head.nodeid) && device->changes_name &&
           device->changes_name(request);
}

int fuse_op_getattr(struct fuse_request *request)
{
    struct fuse_getattr_in in;
    struct wire_attr attr;
    struct fuse_attr_out out;
    request->cred.echoes = needs_rights_only(request);
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = in.getattr_flags & FUSE_GETATTR_FH ? get_attr_by_file(request, in.fh, &attr)
                                                    : get_attr(request, false, &attr);
    if (result < 0)
        return result;
    fuse_attr_out_encode(request, &attr, &out);
    fuse_told(request, &attr);
    return fuse_reply(request, &out, sizeof out);
}

static struct fuse_sx_time time_of(struct file_time time)
{
    struct timespec parts = file_time_split(time);
    return (struct fuse_sx_time){parts.tv_sec, (uint32_t)parts.tv_nsec, 0};
}

/* Linux asks this way if somebody wants to know when a file was made. */
int fuse_op_statx(struct fuse_request *request)
{
    struct fuse_statx_in in;
    struct wire_attr attr;
    struct fuse_attr_out known;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = get_attr(request, false, &attr);
    if (result < 0)
        return result;
    fuse_attr_out_encode(request, &attr, &known);
    fuse_told(request, &attr);
    const struct fuse_statx_out out = {
        .attr_valid = known.attr_valid,
        .attr_valid_nsec = known.attr_valid_nsec,
        .stat =
            {
                .mask = STATX_BASIC_STATS | STATX_BTIME,
                .blksize = known.attr.blksize,
                .nlink = attr.nlink,
                .uid = attr.uid,
                .gid = attr.gid,
                .mode = (uint16_t)attr.mode,
                .ino = known.attr.ino,
                .size = attr.size,
                .blocks = attr.blocks,
                .atime = time_of(attr.atime),
                .btime = time_of(attr.btime),
                .ctime = time_of(attr.ctime),
                .mtime = time_of(attr.mtime),
                .rdev_major = major(attr.rdev),
                .rdev_minor = minor(attr.rdev),
            },
    };
    return fuse_reply(request, &out, sizeof out);
}

static void setattr_decode(const struct fuse_setattr_in *in, struct client_setattr *ret_set)
{
    struct client_setattr set = {
        .mode = in->mode & 07777,
        .uid = in->uid,
        .gid = in->gid,
        .size = in->size,
        .atime = file_time_of((struct timespec){(time_t)in->atime, in->atimensec}),
        .mtime = file_time_of((struct timespec){(time_t)in->mtime, in->mtimensec}),
    };
    if (in->valid & FATTR_MODE)
        set.valid |= META_SET_MODE;
    if (in->valid & FATTR_UID)
        set.valid |= META_SET_UID;
    if (in->valid & FATTR_GID)
        set.valid |= META_SET_GID;
    if (in->valid & FATTR_SIZE)
        set.valid |= META_SET_SIZE;
    if (in->valid & FATTR_ATIME_NOW)
        set.valid |= META_SET_ATIME_NOW;
    else if ((in->valid & FATTR_ATIME) && in->atime != FUSE_VISIT_TIME_S)
        set.valid |= META_SET_ATIME;
    if (in->valid & FATTR_MTIME_NOW)
        set.valid |= META_SET_MTIME_NOW;
    else if (in->valid & FATTR_MTIME)
        set.valid |= META_SET_MTIME;
    *ret_set = set;
}

/* chown(2) of nobody to nobody takes away set-id bits, and is a change. The kernel then sends a
 * request that sets nothing (fuse_setattr). It sends the same for others who may not, and before a
 * write that takes privileges away: they change nothing. */
static may_yield void take_empty_chown(const struct fuse_request *request,
                                       struct client_setattr *set)
{
    struct wire_attr attr;
    const uint32_t uid = fuse_caller_uid(request);
    if (!fuse_caller_may_chown(request) ||
        client_getattr(request->front->client, &request->cred, request->head.nodeid, &attr) < 0 ||
        (uid != 0 && uid != attr.uid))
        return;
    fuse_caller_disarms(request, set);
    set->valid |= attr.flags & ATTR_FIXED ? 0 : CLIENT_TOUCH;
}

/* truncate(2) is judged like an open. Only a second try may reach a file without a name: that of
 * the first may have been old. O_TRUNC looks the same (again.c). With O_RDONLY, its open was not
 * judged for writing. */
static may_yield void take_truncate(struct fuse_request *request, const struct fuse_setattr_in *in)
{
    const uint32_t writes = META_WRITES | META_BY_PROGRAM;
    struct fuse_judged judged = {0};
    const struct client_file *file = in->size == 0 ? fuse_opener_take(request, &judged) : NULL;
    const bool may_write = file && (client_file_access(file) & writes) == writes;
    const bool opened = file && fuse_caller_call(request) != SYS_truncate;
    if (opened && may_write)
        return;
    const bool is_meant = opened ||
                          fuse_features_use(&request->front->features, FUSE_FEATURE_PINS) ||
                          (fuse_is_second_try(request) &&
                           client_is_open(request->front->client, request->head.nodeid));
    request->cred.access = writes | (is_meant ? META_STAYS : 0);
    fuse_sure_opens(request);
    fuse_owner_opens(request, opened ? judged : fuse_judged_of(request));
}

static may_yield int set_attr(struct fuse_request *request, const struct client_setattr *set,
                              struct wire_attr *ret_attr)
{
    struct client *client = request->front->client;
    const uint64_t ino = request->head.nodeid;
    const uint32_t capability = set->valid & (META_SET_UID | META_SET_GID) ? CAP_CHOWN : CAP_FOWNER;
    int result = set->valid & META_SET_SIZE ? 0 : fuse_owner_claim_set(request, set);
    if (result < 0)
        return result;
    result = fuse_owner_opened(request, client_setattr(client, &request->cred, ino, set, ret_attr));
    if (result == 0 && (set->valid & META_SET_SIZE))
        return fuse_drop_capability(request, ret_attr);
    if (fuse_owner_stands_in(request, result, capability))
        result = client_setattr(client, &request->cred, ino, set, ret_attr);
    return result;
}

/* Only this mount still has a removed inode. */
static int set_remains(const struct fuse_request *request, const struct client_setattr *set,
                       struct wire_attr *ret_attr)
{
    const struct file_time now = file_time_at(env_wall_ns());
    struct wire_attr *attr = fuse_inode_remains(request);
    if (!attr || (set->valid & META_SET_SIZE))
        return -ESTALE;
    attr->mode = set->valid & META_SET_MODE ? (attr->mode & S_IFMT) | set->mode : attr->mode;
    attr->uid = set->valid & META_SET_UID ? set->uid : attr->uid;
    attr->gid = set->valid & META_SET_GID ? set->gid : attr->gid;
    if (set->valid & (META_SET_ATIME | META_SET_ATIME_NOW))
        attr->atime = set->valid & META_SET_ATIME ? set->atime : now;
    if (set->valid & (META_SET_MTIME | META_SET_MTIME_NOW))
        attr->mtime = set->valid & META_SET_MTIME ? set->mtime : now;
    attr->ctime = now;
    *ret_attr = *attr;
    return 0;
}

/* valid: what was set. It begins the drop if the pages have to go after the answer. The kernel may
 * have another answer already, and keeps the size that it was told then. */
static may_yield int reply_set(struct fuse_request *request, bool cuts, uint32_t valid,
                               struct wire_attr *attr, struct fuse_drop *drop)
{
    struct fuse_front *front = request->front;
    struct fuse_attr_out out;
    const int drops = cuts ? fuse_tail_after_cut(request, attr, drop) : 0;
    if (drops < 0)
        return drops;
    if (!cuts)
        fuse_tail_secure(request, attr, 0);
    const uint64_t told = fuse_kernel_size(front, attr->ino);
    fuse_use_once(attr);
    fuse_rights_set(request, valid, attr);
    fuse_note_size(front, attr);
    fuse_attr_out_encode(request, attr, &out);
    if (drops && list_empty(&drop->link))
        fuse_drop_begins(front, drop, attr->ino);
    const int result = request->replied ? -ERR_CANCELED : fuse_reply(request, &out, sizeof out);
    if (result < 0)
        fuse_note_end(front, attr->ino, told);
    return result;
}

/* Questions wait until the pages are gone. mark: from before the answer. */
static may_yield int drop_after_answer(struct fuse_request *request, int result,
                                       struct fuse_drop *drop, uint64_t mark)
{
    if (!request->replied)
        result = fuse_reply_error(request, result);
    fuse_forget_pages(request, drop->ino, 0, 0);
    fuse_tail_dropped(request->front, drop->ino, mark);
    fuse_drop_ends(request->front, drop);
    return result;
}

int fuse_op_setattr(struct fuse_request *request)
{
    struct fuse_setattr_in in;
    struct client_setattr set;
    struct fuse_setter setter;
    struct fuse_drop drop;
    struct wire_attr attr;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    fuse_latch_passed(request, request->head.nodeid);
    setattr_decode(&in, &set);
    if (in.valid & FATTR_KILL_SUIDGID)
        fuse_caller_disarms(request, &set);
    if (!(in.valid & ~(FATTR_FH | FATTR_LOCKOWNER)))
        take_empty_chown(request, &set);
    if ((in.valid & FATTR_SIZE) && !(in.valid & FATTR_FH))
        take_truncate(request, &in);
    /* A later writeback of what was stored into a mapping would set the time again. */
    if ((set.valid & (META_SET_MTIME | META_SET_SIZE)) == META_SET_MTIME &&
        client_stores_alone(request->front->client, request->head.nodeid))
        fuse_forget_pages(request, request->head.nodeid, 0, 0);
    list_init(&drop.link);
    fuse_setter_begins(request->front, &setter, request->head.nodeid);
    result = in.valid & FATTR_SIZE ? fuse_tail_before_cut(request, &drop) : 0;
    fuse_forget_attr(request, request->head.nodeid); /* other mounts may see the new ones first */
    if (result == 0)
        result = set_attr(request, &set, &attr);
    fuse_again_end(request);
    if (result == -ESTALE)
        result = set_remains(request, &set, &attr);
    const uint64_t mark = fuse_tail_mark(request->front);
    if (result == 0 && !request->replied) /* W2 in patience.c */
        result = reply_set(request, in.valid & FATTR_SIZE, set.valid, &attr, &drop);
    fuse_setter_ends(&setter);
    return list_empty(&drop.link) ? result : drop_after_answer(request, result, &drop, mark);
}

static struct fuse_statfs_out figures_of(const struct wire_statfs *statfs, uint64_t inodes)
{
    return (struct fuse_statfs_out){
        .blocks = statfs->size_bytes / 4096,
        .bfree = statfs->free_bytes / 4096,
        .bavail = statfs->free_bytes / 4096,
        .files = MAX(statfs->inodes_max, inodes),
        .ffree = statfs->inodes_max - MIN(statfs->inodes_max, inodes),
        .bsize = 4096,
        .frsize = 4096,
        .namelen = META_NAME_MAX,
    };
}

int fuse_op_statfs(struct fuse_request *request)
{
    struct wire_statfs statfs;
    int result = client_statfs(request->front->client, &statfs);
    if (result < 0)
        return result;
    uint64_t inodes = client_count_inodes(request->front->client);
    client_statfs_limit(request->front->client, &request->cred, request->head.nodeid, &statfs,
                        &inodes);
    const struct fuse_statfs_out out = figures_of(&statfs, inodes);
    if (request->head.nodeid == client_root(request->front->client))
        request->front->options.keep->memory->root.figures = out;
    return fuse_reply(request, &out, sizeof out);
}

void fuse_keep_root(struct fuse_keep *keep, const struct wire_attr *attr,
                    const struct wire_statfs *statfs)
{
    struct keep_root *root = &keep->memory->root;
    if (root->figures.bsize == 0)
        root->figures = figures_of(statfs, statfs->inodes);
    if (root->attr.mode != 0 || !keep->front)
        return;
    fuse_attr_encode(attr, &root->attr);
    root->attr.ino = fuse_shown_ino(keep->front, attr->ino);
}

/* ---- extended attributes ----------------------------------------------------------------- */

static bool begins_with(struct slice name, const char *prefix)
{
    size_t bytes = strlen(prefix);
    return name.bytes >= bytes && memcmp(name.data, prefix, bytes) == 0;
}

static bool equals(struct slice name, const char *other)
{
    return slice_equal(name, slice_of(other, strlen(other)));
}

/* How the inode's attributes say that it has such a thing (ATTR_ACL...); 0: they do not. The kernel
 * and programs ask for these again and again. */
static uint32_t flag_of(struct slice name)
{
    if (equals(name, META_ACL_ACCESS))
        return ATTR_ACL;
    if (equals(name, META_ACL_DEFAULT))
        return ATTR_ACL_NEW;
    if (equals(name, META_CAPABILITY))
        return ATTR_CAPABLE;
    return begins_with(name, "security.") ? ATTR_LABELS : 0;
}

/* 0: a name that servers keep. */
static int xattr_check(struct slice name)
{
    if (equals(name, "user.") || equals(name, "trusted.") || equals(name, "security."))
        return -EINVAL;
    bool known = begins_with(name, "user.") || begins_with(name, "trusted.") || flag_of(name);
    return known ? 0 : -EOPNOTSUPP;
}

/* xattr_check, to change it. The inode comes before the name. */
static may_yield int xattr_check_change(const struct fuse_request *request, struct slice name)
{
    struct wire_attr attr;
    int result = xattr_check(name);
    if (result < 0 &&
        client_getattr(request->front->client, &request->cred, request->head.nodeid, &attr) == 0 &&
        (attr.flags & ATTR_FIXED))
        return -EPERM;
    return result;
}

static may_yield int reply_bytes(struct fuse_request *request, uint32_t asked,
                                 const struct client_bytes *out)
{
    if (asked > 0)
        return fuse_reply(request, out->data, out->bytes);
    struct fuse_getxattr_out length = {.size = out->bytes};
    return fuse_reply(request, &length, sizeof length);
}

static may_yield int reply_description(struct fuse_request *request, uint32_t asked)
{
    const struct fuse_options *options = &request->front->options;
    struct fuse_load load;
    char text[FUSE_DESCRIPTION_MAX] = "";
    if (!options->describe)
        return -EOPNOTSUPP;
    fuse_load_of(request->front, request, &load);
    options->describe(options->context, &load, text);
    const struct client_bytes out = {text, sizeof text, (uint32_t)strlen(text)};
    return asked && asked < out.bytes ? -ERANGE : reply_bytes(request, asked, &out);
}

static may_yield int reply_samples(struct fuse_request *request, uint32_t asked)
{
    struct writer samples;
    writer_init(&samples, mem_alloc(METRIC_SAMPLES_BYTES_MAX), METRIC_SAMPLES_BYTES_MAX);
    fuse_metrics_for(request->front->options.keep, request, &samples);
    const struct client_bytes out = {samples.start, METRIC_SAMPLES_BYTES_MAX,
                                     (uint32_t)writer_bytes(&samples)};
    int result = asked && asked < out.bytes ? -ERANGE : reply_bytes(request, asked, &out);
    mem_free(samples.start);
    return result;
}

int fuse_op_getxattr(struct fuse_request *request)
{
    struct fuse_getxattr_in in;
    struct slice name;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = fuse_take_name(request, &name);
    if (result < 0)
        return result;
    if (name.bytes == strlen(FUSE_DESCRIPTION) && begins_with(name, FUSE_DESCRIPTION))
        return reply_description(request, in.size);
    if (name.bytes == strlen(FUSE_SAMPLES) && begins_with(name, FUSE_SAMPLES))
        return reply_samples(request, in.size);
    result = begins_with(name, META_BELOW) ? 0 : xattr_check(name);
    if (result < 0)
        return result;
    const uint64_t turn = fuse_acl_asked(request, flag_of(name));
    if (flag_of(name) &&
        client_lacks(request->front->client, request->head.nodeid, flag_of(name))) {
        fuse_acl_absent(request, turn);
        return -ENODATA;
    }
    uint32_t room = MIN(in.size, (uint32_t)META_XATTR_VALUE_MAX);
    struct client_bytes out = {mem_alloc(room), room, 0};
    result =
        client_getxattr(request->front->client, &request->cred, request->head.nodeid, name, &out);
    if (result == -ENODATA)
        fuse_acl_absent(request, turn);
    if (result == 0)
        result = reply_bytes(request, in.size, &out);
    mem_free(out.data);
    return result;
}

/* Is the caller root, and not one whose CAP_SYS_ADMIN was taken (as in containers)? */
static bool is_admin(const struct fuse_request *request)
{
    char text[FUSE_CALLER_TEXT];
    return fuse_caller_uid(request) == 0 && fuse_caller_status(request, text) &&
           (fuse_status_mask(text, "CapEff:") >> CAP_SYS_ADMIN & 1);
}

/* Names trusted.* exist for administrators only. The kernel looks after reads and changes, and
 * leaves the list to file systems. */
static void drop_trusted(const struct fuse_request *request, struct client_bytes *list)
{
    uint32_t kept = 0, bytes = 0;
    int admin = -1; /* not looked at */
    for (uint32_t at = 0; at < list->bytes; at += bytes) {
        const char *name = (const char *)list->data + at;
        bytes = (uint32_t)strnlen(name, list->bytes - at - 1) + 1;
        if (begins_with(slice_of(name, bytes), "trusted.")) {
            if (admin < 0)
                admin = is_admin(request);
            if (!admin)
                continue;
        }
        memmove((char *)list->data + kept, name, bytes);
        kept += bytes;
    }
    list->bytes = kept;
}

int fuse_op_listxattr(struct fuse_request *request)
{
    struct fuse_getxattr_in in;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    struct client_bytes out = {mem_alloc(META_XATTR_NAMES_MAX), META_XATTR_NAMES_MAX, 0};
    result = client_listxattr(request->front->client, &request->cred, request->head.nodeid, &out);
    if (result == 0) {
        drop_trusted(request, &out);
        result = in.size && out.bytes > in.size ? -ERANGE : reply_bytes(request, in.size, &out);
    }
    mem_free(out.data);
    return result;
}

static may_yield int reply_changed(struct fuse_request *request, int result)
{
    if (result < 0)
        return result;
    fuse_changed(request, request->head.nodeid);
    return fuse_reply(request, NULL, 0);
}

/* value: NULL to remove it. Only the owner may change an ACL, or a sticky directory. */
static may_yield int change_xattr(struct fuse_request *request, struct slice name,
                                  const struct slice *value, uint32_t flags)
{
    struct client *client = request->front->client;
    const uint64_t ino = request->head.nodeid;
    int result = xattr_check_change(request, name);
    if (result == 0)
        result = fuse_owner_claim_xattr(request, flag_of(name), !value);
    if (result < 0)
        return result;
    for (uint32_t tries = 0; tries < 2; tries++) {
        result = value ? client_setxattr(client, &request->cred, ino, name, *value, flags)
                       : client_removexattr(client, &request->cred, ino, name);
        if (!fuse_owner_stands_in(request, result, CAP_FOWNER))
            break;
    }
    /* Linux removes capabilities before a write. Another mount's writer may have been first. */
    if (result == -ENODATA && !value && flag_of(name) == ATTR_CAPABLE &&
        !fuse_caller_may_remove_xattr(request))
        result = 0;
    return reply_changed(request, result);
}

int fuse_op_setxattr(struct fuse_request *request)
{
    struct fuse_setxattr_in in = {0};
    struct slice name;
    bool is_short = request->front->options.keep->memory->short_setxattr;
    int result = fuse_take(request, &in, is_short ? FUSE_SETXATTR_SHORT_BYTES : sizeof in);
    if (result == 0)
        result = fuse_take_name(request, &name);
    if (result < 0)
        return result;
    const void *value = reader_take(&request->args, in.size);
    if (!value && in.size)
        return -EPROTO;
    uint32_t flags = 0;
    if (in.flags & XATTR_CREATE)
        flags |= META_XATTR_CREATE;
    if (in.flags & XATTR_REPLACE)
        flags |= META_XATTR_REPLACE;
    if (in.setxattr_flags & 1)
        flags |= META_KILL_SGID;
    const struct slice bytes = slice_of(value, in.size);
    return change_xattr(request, name, &bytes, flags);
}

int fuse_op_removexattr(struct fuse_request *request)
{
    struct slice name;
    int result = fuse_take_name(request, &name);
    if (result < 0)
        return result;
    /* It may be of a dead daemon's visit (N3 in stragglers.c). */
    fuse_stragglers_await(request->front, request->head.nodeid, FUSE_CHANGES_PAGES);
    struct fuse_visit *visit = fuse_visit_of(request, name);
    return visit ? fuse_visit_stay(request, visit) : change_xattr(request, name, NULL, 0);
}
