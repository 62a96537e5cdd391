/* SPDX-License-Identifier: MIT */
/* Names and attributes. Servers judge the caller, so nothing here is sent as checked.
 *
 * A server recalls no lease from the client that makes a change. So each change here first recalls
 * the delegations of this gateway. */
#include "front/nfs/node.h"

#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "client/client_posix.h"
#include "client/client_quota.h"
#include "client/past.h"
#include "front/nfs/delegation.h"

enum { MAJOR_MAX = 0xfff, MINOR_MAX = 0xfffff, PAGE_BYTES_MIN = 2048, PAGE_BYTES_MAX = 32 << 10 };

uint32_t nfs_status(int result)
{
    static const uint16_t rows[][2] = {
        {EPERM, 1},      {ENOENT, 2},     {ENXIO, 6},   {EACCES, 13},      {EEXIST, 17},
        {EXDEV, 18},     {ENOTDIR, 20},   {EISDIR, 21}, {EINVAL, 22},      {EFBIG, 27},
        {E2BIG, 27},     {ENOSPC, 28},    {EROFS, 30},  {EMLINK, 31},      {ENAMETOOLONG, 63},
        {ENOTEMPTY, 66}, {EDQUOT, 69},    {ESTALE, 70}, {EBADF, 10001},    {EOPNOTSUPP, 10004},
        {EAGAIN, 10008}, {ENFILE, 10008}, {EBUSY, 13},  {EKEYREJECTED, 13}};
    enum { STATUS_IO = 5 };
    if (result >= 0)
        return result;
    for (uint32_t i = 0; i < ARRAY_COUNT(rows); i++) {
        if (rows[i][0] == error_to_errno(result))
            return rows[i][1];
    }
    return STATUS_IO;
}

static const uint32_t types[] = {0, S_IFREG, S_IFDIR, S_IFBLK, S_IFCHR, S_IFLNK, S_IFSOCK, S_IFIFO};

uint32_t nfs_type(uint32_t mode)
{
    uint32_t type = ARRAY_COUNT(types) - 1;
    while (type > 1 && types[type] != (mode & S_IFMT))
        type--;
    return type;
}

uint32_t nfs_type_mode(uint32_t type)
{
    return type < ARRAY_COUNT(types) ? types[type] : 0;
}

/* ---- attributes ------------------------------------------------------------------------------ */

/* A list of snapshots has the times of its volume's directory, which a snapshot does not change.
 * Clients would keep its names for ever, so it is always new. */
static may_yield int complete(struct client *client, struct wire_attr *attr)
{
    struct past_id id;
    if (client_past_find(client, attr->ino, &id) && id.snapshot == META_SNAPSHOTS)
        attr->mtime = attr->ctime = file_time_at(env_wall_ns());
    return client_count_blocks(client, attr);
}

int nfs_node_getattr(struct nfs_call *call, const struct nfs_node *node, struct wire_attr *ret_attr)
{
    struct client *client = node->export->client;
    const int result = client_getattr(client, &call->cred, node->ino, ret_attr);
    return result < 0 ? result : complete(client, ret_attr);
}

int nfs_node_lookup(struct nfs_call *call, const struct nfs_node *dir, struct slice name,
                    struct wire_attr *ret_attr)
{
    struct client *client = dir->export->client;
    int result;
    if (slice_equal(name, slice_of_text(".")) ||
        (slice_equal(name, slice_of_text("..")) && dir->ino == client_root(client))) {
        result = nfs_node_getattr(call, dir, ret_attr);
        return result == 0 && !S_ISDIR(ret_attr->mode) ? -ENOTDIR : result;
    }
    result = client_lookup(client, &call->cred, dir->ino, name, ret_attr);
    if (result == 0 && export_hides(dir->export, ret_attr->ino))
        result = -ENOENT;
    return result < 0 ? result : complete(client, ret_attr);
}

int nfs_node_access(struct nfs_call *call, const struct nfs_node *node,
                    const struct wire_attr *attr, uint32_t *ret_access)
{
    const bool is_dir = S_ISDIR(attr->mode);
    uint32_t may = 0, access = 0;
    const int result = client_may(node->export->client, &call->cred, attr, &may);
    if (may & R_OK)
        access |= ACCESS_READ | ACCESS_XATTR_READ | ACCESS_XATTR_LIST;
    if (may & W_OK)
        access |= ACCESS_MODIFY | ACCESS_EXTEND | ACCESS_XATTR_WRITE | (is_dir ? ACCESS_DELETE : 0);
    if (may & X_OK)
        access |= is_dir ? ACCESS_LOOKUP : ACCESS_EXECUTE;
    *ret_access = access;
    return result;
}

/* Durable when it returns. After a loss a client sends its writes again, but no truncation. */
static may_yield int set_size(struct nfs_call *call, const struct nfs_node *node,
                              struct nfs_file *file, uint64_t size)
{
    const uint64_t verifier = call->gateway->verifier;
    int result = file ? 0 : nfs_file_borrow(call, node, NFS_WRITES, &file);
    if (result < 0)
        return result;
    result = nfs_file_disarm(call, file);
    if (result == 0)
        result = client_truncate(file->open, &call->cred, size);
    if (result == 0 && nfs_file_settle(call, file, verifier) < 0)
        result = -EAGAIN; /* the error may be that of an earlier write, such as ENOSPC */
    nfs_file_put(file);
    return result;
}

int nfs_node_setattr(struct nfs_call *call, const struct nfs_node *node, struct nfs_file *file,
                     const struct client_setattr *set, struct wire_attr *ret_attr)
{
    struct client_setattr rest = *set;
    rest.valid &= ~(uint32_t)META_SET_SIZE;
    int result = set->valid ? delegations_break(call->gateway, node->ino) : 0;
    if (result == 0 && (set->valid & META_SET_SIZE)) {
        result = set_size(call, node, file ? nfs_file_get(file) : NULL, set->size);
        rest.valid &= ~(uint32_t)META_SET_MTIME_NOW; /* that is done, also for who is no owner */
    }
    if (result < 0)
        return result;
    return rest.valid
               ? client_setattr(node->export->client, &call->cred, node->ino, &rest, ret_attr)
               : nfs_node_getattr(call, node, ret_attr);
}

int nfs_node_space(struct nfs_call *call, const struct nfs_node *node, struct nfs_space *ret_space)
{
    struct client *client = node->export->client;
    struct wire_statfs statfs;
    const int result = client_statfs(client, &statfs);
    if (result < 0)
        return result == -EIO ? -EAGAIN : result; /* it has waited only for a second */
    uint64_t inodes = client_count_inodes(client);
    client_statfs_limit(client, &call->cred, node->ino, &statfs, &inodes);
    const uint64_t files = MAX(statfs.inodes_max, inodes);
    *ret_space = (struct nfs_space){statfs.size_bytes, statfs.free_bytes, files, files - inodes};
    return 0;
}

/* ---- changes of names ------------------------------------------------------------------------ */

int change_begin(struct nfs_call *call, const struct nfs_node *dir, struct nfs_change *change)
{
    const int result = nfs_node_getattr(call, dir, &change->before);
    return result == 0 && !S_ISDIR(change->before.mode) ? -ENOTDIR : result;
}

/* A client that hears of an atomic change keeps what it knows of the directory's other names. */
void change_end(struct nfs_call *call, const struct nfs_node *dir, struct nfs_change *change)
{
    if (nfs_node_getattr(call, dir, &change->after) < 0)
        change->after = (struct wire_attr){0};
    change->atomic = change->after.change == change->before.change + 1;
}

/* A client that has had no reply must find its own file. The verifier is kept in its times, which
 * the client sets afterwards. */
static struct file_time half_of(uint64_t verifier, uint32_t shift)
{
    return file_time_of((struct timespec){.tv_sec = (time_t)((verifier >> shift) & INT32_MAX)});
}

static may_yield int find_existing(struct nfs_call *call, const struct nfs_node *dir,
                                   struct nfs_making *making)
{
    const struct wire_attr *attr = &making->attr;
    const int result = nfs_node_lookup(call, dir, making->name, &making->attr);
    if (result < 0)
        return result == -ENOENT ? -EAGAIN : result; /* it has gone since */
    making->existed = !making->exclusive;
    if (!making->exclusive)
        return 0;
    return S_ISREG(attr->mode) && attr->size == 0 &&
                   attr->mtime.ns == half_of(making->verifier, 0).ns &&
                   attr->atime.ns == half_of(making->verifier, 32).ns
               ? 0
               : -EEXIST;
}

static may_yield int make(struct nfs_call *call, const struct nfs_node *dir,
                          struct nfs_making *making, uint32_t mode)
{
    struct client *client = dir->export->client;
    const struct client_place place = {dir->ino, making->name};
    if (making->major > MAJOR_MAX || making->minor > MINOR_MAX)
        return -EINVAL;
    if (making->type == S_IFLNK && making->target.bytes > 0 &&
        memchr(making->target.data, 0, making->target.bytes))
        return -EINVAL;
    if (making->type == S_IFLNK)
        return client_symlink(client, &call->cred, &place, making->target, &making->attr);
    if (making->type != S_IFREG)
        return client_mknod(client, &call->cred, &place, making->type | mode,
                            (uint32_t)makedev(making->major, making->minor), &making->attr);
    const int result =
        nfs_file_create(call, dir, making->name, mode, !making->wants_file, &making->file);
    if (result == 0)
        client_file_attr(making->file->open, &making->attr);
    return result;
}

/* What a new inode does not have yet. */
static struct client_setattr still_to_set(const struct nfs_making *making)
{
    struct client_setattr set = making->set;
    set.valid &= ~(uint32_t)(META_SET_MODE | META_SET_ATIME_NOW | META_SET_MTIME_NOW);
    if (set.size == 0 || making->type != S_IFREG)
        set.valid &= ~(uint32_t)META_SET_SIZE;
    if (set.uid == making->attr.uid)
        set.valid &= ~(uint32_t)META_SET_UID;
    if (set.gid == making->attr.gid)
        set.valid &= ~(uint32_t)META_SET_GID;
    if (making->exclusive) {
        set.valid |= META_SET_ATIME | META_SET_MTIME;
        set.mtime = half_of(making->verifier, 0);
        set.atime = half_of(making->verifier, 32);
    }
    return set;
}

static bool is_dots(struct slice name)
{
    return slice_equal(name, slice_of_text(".")) || slice_equal(name, slice_of_text(".."));
}

int nfs_node_make(struct nfs_call *call, const struct nfs_node *dir, struct nfs_making *making)
{
    const uint32_t closed = making->type == S_IFDIR ? 0700 : 0600;
    const uint32_t mode = making->set.valid & META_SET_MODE ? making->set.mode : closed;
    if (is_dots(making->name))
        return -EEXIST;
    int result = make(call, dir, making, mode);
    /* Who may not write the directory may still open a file that is there. */
    if ((result == -EEXIST || result == -EACCES || result == -EROFS) &&
        (making->may_exist || making->exclusive)) {
        const int found = find_existing(call, dir, making);
        return found == -EAGAIN && result != -EEXIST ? result : found;
    }
    const struct client_setattr set = still_to_set(making);
    if (result == 0 && set.valid)
        result = nfs_node_setattr(call, &(struct nfs_node){dir->export, making->attr.ino},
                                  making->file, &set, &making->attr);
    if (result < 0 || !making->wants_file) {
        nfs_file_put(making->file);
        making->file = NULL;
    }
    return result;
}

/* The name is about to go. Asks nobody if it cannot matter. ret_ino: 0, or whose name it is. */
static may_yield int name_goes(struct nfs_call *call, const struct nfs_node *dir, struct slice name,
                               uint64_t *ret_ino)
{
    struct wire_attr attr;
    *ret_ino = 0;
    if (is_dots(name))
        return -EINVAL;
    if ((dir->ino != CFS_ROOT_INO && !files_any(call->gateway) &&
         !delegations_any(call->gateway)) ||
        client_lookup(dir->export->client, &call->cred, dir->ino, name, &attr) < 0)
        return 0;
    *ret_ino = attr.ino;
    return export_hides(dir->export, attr.ino) ? -EACCES
                                               : delegations_break(call->gateway, attr.ino);
}

int nfs_node_remove(struct nfs_call *call, const struct nfs_node *dir, struct slice name,
                    uint32_t type)
{
    struct client *client = dir->export->client;
    uint64_t ino;
    int result = name_goes(call, dir, name, &ino);
    if (result < 0)
        return result;
    if (type != S_IFDIR)
        result = client_unlink(client, &call->cred, dir->ino, name);
    if (type == S_IFDIR || (type == 0 && result == -EISDIR))
        result = client_rmdir(client, &call->cred, dir->ino, name);
    files_drop(call->gateway, ino);
    return result;
}

int nfs_node_rename(struct nfs_call *call, const struct nfs_node *from, struct slice from_name,
                    const struct nfs_node *to, struct slice to_name)
{
    uint64_t moved, replaced = 0;
    int result = from->export == to->export ? name_goes(call, from, from_name, &moved) : -EXDEV;
    if (result == 0)
        result = name_goes(call, to, to_name, &replaced);
    if (result == 0)
        result = client_rename(to->export->client, &call->cred,
                               &(struct client_place){from->ino, from_name},
                               &(struct client_place){to->ino, to_name}, 0);
    files_drop(call->gateway, replaced);
    return result;
}

int nfs_node_link(struct nfs_call *call, const struct nfs_node *node, const struct nfs_node *dir,
                  struct slice name, struct wire_attr *ret_attr)
{
    int result = node->export == dir->export ? delegations_break(call->gateway, node->ino) : -EXDEV;
    if (result == 0 && is_dots(name))
        result = -EEXIST;
    return result < 0 ? result
                      : client_link(dir->export->client, &call->cred, node->ino,
                                    &(struct client_place){dir->ino, name}, ret_attr);
}

/* ---- listings -------------------------------------------------------------------------------- */

int listing_put(struct nfs_call *call, struct nfs_listing *listing, const struct nfs_node *node,
                const struct client_dirent *entry)
{
    const uint32_t at = call_tell(call);
    const int result = listing->put(call, listing, node, entry);
    listing->full = result == 0 && (call->overflowed || call_tell(call) > listing->end_at);
    if (result != 0 || listing->full)
        call_rewind(call, at);
    else
        listing->count++;
    return result;
}

static may_yield int list_page(struct nfs_call *call, const struct nfs_node *dir,
                               struct nfs_listing *listing, struct client_dir_page *page)
{
    struct client_dirent entry;
    int result = 0;
    while (result == 0 && !listing->full && (result = client_dir_next(page, &entry)) == 1) {
        const struct nfs_node node = {dir->export, entry.ino};
        result = export_hides(dir->export, entry.ino) ? -ESTALE : 0;
        if (result == 0 && listing->wants_attr && !entry.attr_valid)
            result = nfs_node_getattr(call, &node, &entry.attr);
        entry.cookie += NFS_COOKIE_DOTS;
        if (result == 0)
            result = listing_put(call, listing, &node, &entry);
        if (result == -ESTALE) /* it has gone since */
            result = 0;
    }
    return result;
}

int nfs_node_list(struct nfs_call *call, const struct nfs_node *dir, struct nfs_listing *listing)
{
    struct client_readdir what = {.dir = dir->ino, .want_attr = listing->wants_attr};
    struct client_dir_page page = {
        .cookie = listing->cookie > NFS_COOKIE_DOTS ? listing->cookie - NFS_COOKIE_DOTS : 0};
    int result = 0;
    while (result == 0 && !listing->full && !page.eof) {
        const uint32_t room = listing->end_at - MIN(listing->end_at, call_tell(call));
        what.cookie = page.cookie;
        what.bytes = MIN(room + room / 2 + PAGE_BYTES_MIN, (uint32_t)PAGE_BYTES_MAX);
        result = client_readdir(dir->export->client, &call->cred, &what, &page);
        if (result < 0)
            return result;
        result = list_page(call, dir, listing, &page);
        client_dir_page_fini(&page);
    }
    return result;
}
