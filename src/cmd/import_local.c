/* SPDX-License-Identifier: MIT */
/* claudefs import: a local directory as the source. It may be a mount of any file system.
 *
 * Each name is opened once, with O_PATH and O_NOFOLLOW. Attributes and bytes all come through that
 * descriptor. So a user who swaps a name during the import cannot get a stranger's bytes under his
 * own owner (M4), and no device or FIFO is ever opened. The calls run on threads (blocking.h). */
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/mem.h"
#include "cmd/demo_dir.h"
#include "cmd/import_source.h"
#include "cmd/mount_show.h"
#include "env/blocking.h"

#define TICK_NS (20 * NS_PER_MS) /* Linux's clock for file times moves at least so often */

enum { LIST_BYTES = 64 << 10, FD_PATH_MAX = 32 };

struct local {
    struct import_source base;
    struct file_job *job;
    const char *path;
    struct blocking *threads;
};

static struct local *local_of(struct import_source *source)
{
    return container_of(source, struct local, base);
}

/* ---- on the threads ------------------------------------------------------------------------- */

struct call {
    struct import_item *item;
    const char *name;
    void *data;
    uint32_t bytes;
    uint64_t offset;
    int whence;
};

static const char *fd_path(int fd, char path[FD_PATH_MAX])
{
    snprintf(path, FD_PATH_MAX, "/proc/self/fd/%d", fd);
    return path;
}

static int64_t do_open(void *arg)
{
    const struct call *call = arg;
    struct import_item *item = call->item;
    item->fd = item->parent ? openat(item->parent->fd, call->name, O_PATH | O_NOFOLLOW | O_CLOEXEC)
                            : open(call->name, O_PATH | O_DIRECTORY | O_CLOEXEC);
    return item->fd < 0 ? -1 : fstat(item->fd, call->data);
}

/* Exchange the descriptor for one that can read. */
static int64_t do_reopen(void *arg)
{
    struct import_item *item = ((struct call *)arg)->item;
    char path[FD_PATH_MAX];
    int fd = open(fd_path(item->fd, path), O_RDONLY | O_NOATIME | O_CLOEXEC);
    if (fd < 0 && errno == EPERM) /* O_NOATIME is for the owner */
        fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -1;
    close(item->fd);
    item->fd = fd;
    return 0;
}

static int64_t do_close(void *arg)
{
    return close(((struct call *)arg)->item->fd);
}

static int64_t do_list(void *arg)
{
    const struct call *call = arg;
    return getdents64(call->item->fd, call->data, call->bytes);
}

static int64_t do_read(void *arg)
{
    const struct call *call = arg;
    if (S_ISLNK(call->item->attr.mode))
        return readlinkat(call->item->fd, "", call->data, call->bytes);
    ssize_t done = 0, got = 1;
    for (; done < call->bytes && got > 0; done += got)
        got = pread(call->item->fd, (char *)call->data + done, call->bytes - (size_t)done,
                    (off_t)call->offset + done);
    return got < 0 ? -1 : done;
}

static int64_t do_seek(void *arg)
{
    const struct call *call = arg;
    return lseek(call->item->fd, (off_t)call->offset, call->whence);
}

static int64_t do_xattr(void *arg)
{
    const struct call *call = arg;
    char path[FD_PATH_MAX];
    if (call->name)
        return getxattr(fd_path(call->item->fd, path), call->name, call->data, call->bytes);
    ssize_t bytes = listxattr(fd_path(call->item->fd, path), call->data, call->bytes);
    return bytes < 0 && errno == EOPNOTSUPP ? 0 : bytes;
}

/* ---- on the reactor ------------------------------------------------------------------------- */

static may_yield int run(struct import_source *source, int64_t (*fn)(void *arg), struct call call)
{
    int result = (int)blocking_call(local_of(source)->threads, fn, &call);
    if (result < 0)
        call.item->why = error_text(result);
    return (result == -ENOENT || result == -ENODATA) && call.item->parent ? -ESTALE : result;
}

/* Only root gives files away. Set-id bits must not pass to other ids. */
static void take_over(const struct client_cred *cred, struct wire_attr *attr)
{
    bool is_member = attr->gid == cred->gid;
    for (uint32_t i = 0; i < cred->group_count; i++)
        is_member |= attr->gid == cred->groups[i];
    if (attr->uid != cred->uid)
        attr->mode &= ~(uint32_t)(S_ISUID | S_ISGID);
    if (!is_member) {
        attr->mode &= ~(uint32_t)S_ISGID;
        attr->gid = cred->gid;
    }
    attr->uid = cred->uid;
}

/* An import from its own cluster could feed itself for ever, or delete its source. */
static bool is_own_cluster(const struct local *local, const struct import_item *dir)
{
    char ours[37];
    uuid_print(&map_client_view(client_map(local->job->client))->header->cluster, ours);
    return mount_claims_cluster(report_text("%s%s", local->path, dir->path), ours);
}

static may_yield int local_open(struct import_source *source, struct import_item *item)
{
    const struct local *local = local_of(source);
    struct stat status;
    const char *name = item->parent ? item->name->text : local->path;
    int result = run(source, do_open, (struct call){.item = item, .name = name, .data = &status});
    if (result < 0)
        return result;
    item->attr = file_attr_of(&status);
    item->device = status.st_dev;
    item->sparse = status.st_blocks < status.st_size / S_BLKSIZE;
    if (local->job->cred.uid != 0)
        take_over(&local->job->cred, &item->attr);
    bool is_mount =
        S_ISDIR(status.st_mode) && (!item->parent || item->parent->device != item->device);
    if (is_mount && is_own_cluster(local, item)) {
        item->why = "it lies in this cluster; claudefs cp copies within a cluster";
        return -EINVAL;
    }
    return 0;
}

static may_yield void local_close(struct import_source *source, struct import_item *item)
{
    (void)run(source, do_close, (struct call){.item = item}); /* only read */
}

static may_yield int local_list(struct import_source *source, struct import_item *dir,
                                struct import_names *names)
{
    const struct call call = {.item = dir, .data = mem_alloc(LIST_BYTES), .bytes = LIST_BYTES};
    int result = run(source, do_reopen, call);
    while (result >= 0 && (result = run(source, do_list, call)) > 0) {
        for (int at = 0; at < result;) {
            const struct dirent64 *entry = (void *)((char *)call.data + at);
            if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
                (void)import_names_add(names, entry->d_name);
            at += entry->d_reclen;
        }
    }
    mem_free(call.data);
    return result;
}

/* A write within the same tick as the last one leaves the time as it is. So a fresh file is read
 * only after that tick (M3). Lustre and BeeGFS count in whole seconds. */
static may_yield int local_prepare(struct import_source *source, struct import_item *item)
{
    uint64_t changed_ns = item->attr.mtime.ns, now_ns = file_time_at(env_wall_ns()).ns;
    uint64_t tick_ns = TICK_NS + (changed_ns % NS_PER_S ? 0 : NS_PER_S);
    if (changed_ns > now_ns - tick_ns && changed_ns < now_ns + tick_ns)
        fiber_sleep(changed_ns + tick_ns - now_ns);
    return run(source, do_reopen, (struct call){.item = item});
}

static may_yield int local_read(struct import_source *source, struct import_item *item,
                                uint64_t offset, void *data, uint32_t bytes)
{
    return run(source, do_read,
               (struct call){.item = item, .offset = offset, .data = data, .bytes = bytes});
}

static may_yield int64_t local_seek(struct import_source *source, struct import_item *item,
                                    uint64_t offset, int whence)
{
    struct call call = {.item = item, .offset = offset, .whence = whence};
    return blocking_call(local_of(source)->threads, do_seek, &call);
}

/* In the order in which they are set: an ACL may take away the right to set the others. */
enum xattr_kind { XATTR_PLAIN, XATTR_ACL, XATTR_DROPPED };

static bool begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static enum xattr_kind kind_of(const struct local *local, const char *name)
{
    if (begins(name, "trusted.") || begins(name, "security."))
        return local->job->cred.uid == 0 ? XATTR_PLAIN : XATTR_DROPPED;
    if (begins(name, "system.posix_acl_"))
        return XATTR_ACL;
    return begins(name, "user.") ? XATTR_PLAIN : XATTR_DROPPED;
}

static void select_xattrs(struct local *local, struct client_bytes *names)
{
    char *all = memcpy(mem_alloc(names->bytes), names->data, names->bytes), *end = names->data;
    for (enum xattr_kind kind = XATTR_PLAIN; kind <= XATTR_DROPPED; kind++) {
        for (const char *name = all; name < all + names->bytes; name += strlen(name) + 1) {
            if (kind_of(local, name) != kind)
                continue;
            if (kind != XATTR_DROPPED)
                end = stpcpy(end, name) + 1;
            else if (!local->base.dropped)
                local->base.dropped = report_text("%s", name);
        }
    }
    names->bytes = (uint32_t)(end - (char *)names->data);
    mem_free(all);
}

static may_yield int local_xattr(struct import_source *source, struct import_item *item,
                                 const char *name, struct client_bytes *value)
{
    int result =
        run(source, do_xattr,
            (struct call){.item = item, .name = name, .data = value->data, .bytes = value->room});
    if (result < 0)
        return result;
    value->bytes = (uint32_t)result;
    if (!name)
        select_xattrs(local_of(source), value);
    return 0;
}

static void local_free(struct import_source *source)
{
    blocking_free(local_of(source)->threads);
    mem_free(local_of(source));
}

int import_local_new(struct file_job *job, const char *path, uint32_t jobs,
                     struct import_source **ret_source)
{
    struct blocking *threads;
    int result = blocking_new(jobs, jobs, &threads);
    if (result < 0)
        return report_error(EX_OSERR, &(struct report){.what = "cannot start the import's threads",
                                                       .why = error_text(result),
                                                       .effect = "nothing was done",
                                                       .fix = "give a smaller --jobs"});
    struct local *local = mem_alloc(sizeof *local);
    *local = (struct local){.job = job, .path = path, .threads = threads};
    local->base = (struct import_source){
        .open = local_open,
        .list = local_list,
        .read = local_read,
        .free = local_free,
        .is_posix = true,
        .close = local_close,
        .prepare = local_prepare,
        .seek = local_seek,
        .xattr = local_xattr,
    };
    *ret_source = &local->base;
    return EX_OK;
}
