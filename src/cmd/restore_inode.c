/* SPDX-License-Identifier: MIT */
/* Files are compared piece by piece, and what differs is copied between servers. So programs that
 * have the file open see only what really changes, equal bytes take no space in later
 * snapshots, and holes stay holes: a new file is one hole at first, and zeroes are equal to
 * that. */
#include "cmd/restore_inode.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/errors.h"
#include "base/mem.h"

enum { PIECE_BYTES = 1 << 20, BLOCK_BYTES = 4096, NAMES_ROOM = 64 << 10, VALUE_ROOM = 64 << 10 };

/* Can restore_inode make one out of the other? 1, or 0: it is of another kind. */
static may_yield int fits(struct file_job *job, uint64_t past, uint64_t ino)
{
    char was_target[META_SYMLINK_MAX + 1], target[META_SYMLINK_MAX + 1];
    struct wire_attr was, is;
    uint32_t was_bytes, bytes;
    int result = client_getattr(job->client, &job->cred, past, &was);
    if (result == 0)
        result = client_getattr(job->client, &job->cred, ino, &is);
    if (result < 0 || (was.mode & S_IFMT) != (is.mode & S_IFMT) || was.rdev != is.rdev)
        return result;
    if (!S_ISLNK(was.mode))
        return 1;
    result = client_readlink(job->client, &job->cred, past, was_target, &was_bytes);
    if (result == 0)
        result = client_readlink(job->client, &job->cred, ino, target, &bytes);
    return result < 0 ? result : strcmp(was_target, target) == 0;
}

int restore_make(struct file_job *job, uint64_t past, const struct client_place *place,
                 uint64_t *ret_ino)
{
    char target[META_SYMLINK_MAX + 1];
    struct wire_attr was, attr;
    uint32_t bytes;
    int result = client_getattr(job->client, &job->cred, past, &was);
    if (result == 0 && S_ISLNK(was.mode)) {
        result = client_readlink(job->client, &job->cred, past, target, &bytes);
        if (result == 0)
            result = client_symlink(job->client, &job->cred, place, slice_of(target, bytes), &attr);
    } else if (result == 0) {
        result = client_mknod(job->client, &job->cred, place, (was.mode & S_IFMT) | 0700, was.rdev,
                              &attr);
    }
    if (result == 0)
        *ret_ino = attr.ino;
    return result;
}

/* ---- bytes ----------------------------------------------------------------------------------- */

struct pair {
    struct client_file *past;
    struct client_file *file;
    uint8_t *was; /* PIECE_BYTES each */
    uint8_t *is;
};

static may_yield int read_piece(struct client_file *file, uint64_t offset, uint32_t bytes,
                                uint8_t *out)
{
    struct client_data data;
    int result = client_read(file, offset, bytes, &data);
    if (result < 0)
        return result;
    bool whole = data.bytes == bytes;
    if (whole)
        client_data_copy(&data, out);
    client_data_fini(&data);
    return whole ? 0 : -ESTALE; /* somebody has cut it meanwhile */
}

static may_yield int copy_range(const struct pair *pair, uint64_t offset, uint64_t end)
{
    while (offset < end) {
        int copied = client_copy(pair->past, offset, pair->file, offset, end - offset);
        if (copied <= 0)
            return copied < 0 ? copied : -ESTALE;
        offset += (uint64_t)copied;
    }
    return 0;
}

/* Read a piece of both files. 1: they are the same there; 0 */
static may_yield int compare_piece(const struct pair *pair, uint64_t offset, uint32_t bytes)
{
    int result = read_piece(pair->past, offset, bytes, pair->was);
    if (result == 0)
        result = read_piece(pair->file, offset, bytes, pair->is);
    return result < 0 ? result : memcmp(pair->was, pair->is, bytes) == 0;
}

/* 1: something was copied. */
static may_yield int copy_piece(const struct pair *pair, uint64_t offset, uint32_t bytes)
{
    uint32_t at = 0, end = bytes;
    int result = compare_piece(pair, offset, bytes);
    if (result != 0)
        return MIN(result, 0);
    while (memcmp(pair->was + at, pair->is + at, MIN((uint32_t)BLOCK_BYTES, bytes - at)) == 0)
        at += BLOCK_BYTES;
    for (uint32_t last = (bytes - 1) / BLOCK_BYTES * BLOCK_BYTES;
         memcmp(pair->was + last, pair->is + last, end - last) == 0; last -= BLOCK_BYTES)
        end = last;
    result = copy_range(pair, offset + at, offset + end);
    return result < 0 ? result : 1;
}

static may_yield int same_bytes(struct file_job *job, uint64_t past, uint64_t ino, uint64_t size)
{
    struct client_cred reads = job->cred;
    struct pair pair = {0};
    int same = 1;
    reads.access = META_READS;
    int result = client_open(job->client, &reads, past, &pair.past);
    if (result == 0)
        result = client_open(job->client, &reads, ino, &pair.file);
    pair.was = mem_alloc(PIECE_BYTES);
    pair.is = mem_alloc(PIECE_BYTES);
    for (uint64_t at = 0; at < size && result == 0 && same == 1; at += PIECE_BYTES)
        same = compare_piece(&pair, at, (uint32_t)MIN(size - at, (uint64_t)PIECE_BYTES));
    mem_free(pair.was);
    mem_free(pair.is);
    if (pair.past)
        (void)client_release(pair.past); /* both were only read */
    if (pair.file)
        (void)client_release(pair.file);
    return result < 0 ? result : same;
}

static may_yield int copy_bytes(struct file_job *job, const struct wire_attr *was,
                                const struct wire_attr *is, struct pair *pair)
{
    int changed = was->size != is->size, result = 0;
    if (changed) {
        const struct client_setattr set = {.valid = META_SET_SIZE, .size = was->size};
        struct wire_attr attr;
        result = client_setattr(job->client, &job->cred, is->ino, &set, &attr);
    }
    pair->was = mem_alloc(PIECE_BYTES);
    pair->is = mem_alloc(PIECE_BYTES);
    for (uint64_t at = 0; at < was->size && result >= 0; at += PIECE_BYTES) {
        result = copy_piece(pair, at, (uint32_t)MIN(was->size - at, (uint64_t)PIECE_BYTES));
        changed |= result > 0;
    }
    mem_free(pair->was);
    mem_free(pair->is);
    return result < 0 ? result : changed;
}

/* Its owner may have taken the right to write from himself. The mode is set later. */
static may_yield int open_to_write(struct file_job *job, uint64_t ino,
                                   struct client_file **ret_file)
{
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0600};
    struct client_cred cred = job->cred;
    struct wire_attr attr;
    cred.access = META_READS | META_WRITES | META_BY_PROGRAM;
    int result = client_open(job->client, &cred, ino, ret_file);
    if (result != -EACCES)
        return result;
    result = client_setattr(job->client, &job->cred, ino, &set, &attr);
    return result < 0 ? result : client_open(job->client, &cred, ino, ret_file);
}

/* A program runs the file. That is no error if it has the old bytes. Else it gets back its mode,
 * which may have been changed for the restore. */
static may_yield int leave_running(struct file_job *job, const struct wire_attr *was,
                                   const struct wire_attr *is)
{
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = is->mode & 07777};
    struct wire_attr attr;
    int result = was->size == is->size ? same_bytes(job, was->ino, is->ino, was->size) : 0;
    if (result != 0)
        return MIN(result, 0);
    result = client_setattr(job->client, &job->cred, is->ino, &set, &attr);
    return result < 0 ? result : -ETXTBSY;
}

static may_yield int restore_bytes(struct file_job *job, const struct wire_attr *was,
                                   const struct wire_attr *is)
{
    struct client_cred reads = job->cred;
    struct pair pair;
    reads.access = META_READS;
    if (was->size == 0 && is->size == 0)
        return 0;
    int result = client_open(job->client, &reads, was->ino, &pair.past);
    if (result < 0)
        return result;
    result = open_to_write(job, is->ino, &pair.file);
    if (result == 0) {
        result = copy_bytes(job, was, is, &pair);
        int closed = client_release(pair.file);
        result = result < 0 || closed == 0 ? result : closed;
    }
    (void)client_release(pair.past); /* only read */
    return result == -ETXTBSY ? leave_running(job, was, is) : result;
}

/* ---- extended attributes, lists among them --------------------------------------------------- */

struct xattrs {
    char *names; /* each with its zero byte */
    uint32_t bytes;
};

struct inode_xattrs {
    struct restore_xattrs base;
    struct file_job *job;
    uint64_t ino;
};

static may_yield int get_xattr(struct restore_xattrs *base, const char *name,
                               struct client_bytes *value)
{
    const struct inode_xattrs *of = container_of(base, struct inode_xattrs, base);
    if (!name)
        return client_listxattr(of->job->client, &of->job->cred, of->ino, value);
    return client_getxattr(of->job->client, &of->job->cred, of->ino, slice_of(name, strlen(name)),
                           value);
}

/* Those of an inode of the cluster, until the end of the block. */
#define XATTRS_OF(job, ino) (&(struct inode_xattrs){{get_xattr}, job, ino}.base)

static may_yield int list_xattrs(struct restore_xattrs *from, struct xattrs *ret_xattrs)
{
    struct client_bytes names = {.data = mem_alloc(NAMES_ROOM), .room = NAMES_ROOM};
    int result = from->get(from, NULL, &names);
    *ret_xattrs = (struct xattrs){names.data, result < 0 ? 0 : names.bytes};
    return result;
}

static bool has_name(const struct xattrs *xattrs, const char *name)
{
    for (uint32_t at = 0; at < xattrs->bytes; at += (uint32_t)strlen(xattrs->names + at) + 1) {
        if (strcmp(xattrs->names + at, name) == 0)
            return true;
    }
    return false;
}

/* Has the attribute the same value in both? 1; 0: was has that of past. was: VALUE_ROOM */
static may_yield int compare_value(struct file_job *job, struct restore_xattrs *past, uint64_t ino,
                                   const char *name, struct client_bytes *was)
{
    struct client_bytes is = {.data = mem_alloc(VALUE_ROOM), .room = VALUE_ROOM};
    bool same = false;
    int result = past->get(past, name, was);
    if (result == 0) {
        result = get_xattr(XATTRS_OF(job, ino), name, &is);
        same = result == 0 && was->bytes == is.bytes && memcmp(was->data, is.data, is.bytes) == 0;
        result = result == -ENODATA ? 0 : result;
    }
    mem_free(is.data);
    return result < 0 ? result : same;
}

/* 1: it was another value. */
static may_yield int restore_value(struct file_job *job, struct restore_xattrs *past, uint64_t ino,
                                   const char *name)
{
    const struct slice key = slice_of(name, strlen(name));
    struct client_bytes was = {.data = mem_alloc(VALUE_ROOM), .room = VALUE_ROOM};
    int result = compare_value(job, past, ino, name, &was), changed = result == 0;
    if (changed)
        result =
            client_setxattr(job->client, &job->cred, ino, key, slice_of(was.data, was.bytes), 0);
    mem_free(was.data);
    return result < 0 ? result : changed;
}

static may_yield int restore_xattrs(struct file_job *job, struct restore_xattrs *past, uint64_t ino)
{
    struct xattrs was = {0}, is = {0};
    int changed = 0, result = list_xattrs(past, &was);
    if (result == 0)
        result = list_xattrs(XATTRS_OF(job, ino), &is);
    for (uint32_t at = 0; at < is.bytes && result >= 0;) {
        const char *name = is.names + at;
        at += (uint32_t)strlen(name) + 1;
        if (has_name(&was, name))
            continue;
        result = client_removexattr(job->client, &job->cred, ino, slice_of(name, strlen(name)));
        changed = 1;
    }
    for (uint32_t at = 0; at < was.bytes && result >= 0;) {
        result = restore_value(job, past, ino, was.names + at);
        at += (uint32_t)strlen(was.names + at) + 1;
        changed |= result > 0;
    }
    mem_free(was.names);
    mem_free(is.names);
    return result < 0 ? result : changed;
}

/* ---- attributes ------------------------------------------------------------------------------ */

/* What of valid differs is set. 1: something was. */
static may_yield int restore_attr(struct file_job *job, const struct wire_attr *was, uint64_t ino,
                                  uint32_t valid)
{
    struct wire_attr is;
    struct client_setattr set = {
        .mode = was->mode & 07777,
        .uid = was->uid,
        .gid = was->gid,
        .atime = was->atime,
        .mtime = was->mtime,
    };
    int result = client_getattr(job->client, &job->cred, ino, &is);
    if (result < 0)
        return result;
    set.valid |= was->uid != is.uid ? META_SET_UID : 0;
    set.valid |= was->gid != is.gid ? META_SET_GID : 0;
    set.valid |= was->mode != is.mode && !S_ISLNK(is.mode) ? META_SET_MODE : 0;
    set.valid |= was->mtime.ns != is.mtime.ns ? META_SET_MTIME | META_SET_ATIME : 0;
    set.valid &= valid;
    if (set.valid == 0)
        return 0;
    result = client_setattr(job->client, &job->cred, ino, &set, &is);
    return result < 0 ? result : 1;
}

int restore_attributes(struct file_job *job, const struct wire_attr *was,
                       struct restore_xattrs *xattrs, uint64_t ino)
{
    /* A new owner takes set-id bits and capabilities away, and a list changes the mode. */
    int result = restore_attr(job, was, ino, META_SET_UID | META_SET_GID), changed = result > 0;
    if (result >= 0)
        result = restore_xattrs(job, xattrs, ino);
    changed |= result > 0;
    if (result >= 0)
        result = restore_attr(job, was, ino, META_SET_MODE | META_SET_MTIME | META_SET_ATIME);
    return result < 0 ? result : changed | result;
}

int restore_loosen(struct file_job *job, uint64_t ino)
{
    struct wire_attr attr;
    int result = client_getattr(job->client, &job->cred, ino, &attr);
    if (result < 0 || !(attr.flags & ATTR_FIXED))
        return result;
    result = client_protect(job->client, &job->cred, ino, 0);
    return result < 0 ? result : 1;
}

/* May others do something else with the file now than then? 1; 0 */
static may_yield int other_rights(struct file_job *job, uint64_t past, const struct wire_attr *was,
                                  const struct wire_attr *is)
{
    static const struct slice name = {META_ACL_ACCESS, sizeof META_ACL_ACCESS - 1};
    uint8_t lists[2][META_ACL_MAX];
    struct client_bytes then = {lists[0], META_ACL_MAX, 0}, now = {lists[1], META_ACL_MAX, 0};
    if (was->mode != is->mode || was->uid != is->uid || was->gid != is->gid ||
        ((was->flags ^ is->flags) & ATTR_ACL))
        return 1;
    if (!(was->flags & ATTR_ACL))
        return 0;
    int result = client_getxattr(job->client, &job->cred, past, name, &then);
    if (result == 0)
        result = client_getxattr(job->client, &job->cred, is->ino, name, &now);
    if (result < 0)
        return result;
    return then.bytes != now.bytes || memcmp(lists[0], lists[1], now.bytes) != 0;
}

int restore_may_stand(struct file_job *job, uint64_t past, const struct wire_attr *is)
{
    struct wire_attr was;
    int result = fits(job, past, is->ino);
    if (result != 1 || (is->uid == job->cred.uid && !(is->mode & 077))) /* as by restore_make */
        return result;
    result = client_getattr(job->client, &job->cred, past, &was);
    if (result == 0)
        result = other_rights(job, past, &was, is);
    return result < 0 ? result : !result;
}

int restore_inode(struct file_job *job, uint64_t past, uint64_t ino)
{
    struct wire_attr was, is;
    int changed = 0;
    int result = client_getattr(job->client, &job->cred, past, &was);
    if (result == 0)
        result = client_getattr(job->client, &job->cred, ino, &is);
    if (result < 0)
        return result;
    const uint32_t fixed = was.flags & ATTR_FIXED;
    if (is.flags & ATTR_FIXED)
        result = client_protect(job->client, &job->cred, ino, 0);
    int rights = result == 0 && S_ISREG(was.mode) ? other_rights(job, past, &was, &is) : 0;
    if (rights < 0)
        result = rights;
    if (rights > 0) { /* nobody reads old bytes by new rights */
        const struct client_setattr closed = {.valid = META_SET_MODE, .mode = 0600};
        struct wire_attr attr;
        result = client_setattr(job->client, &job->cred, ino, &closed, &attr);
    }
    if (result == 0 && S_ISREG(was.mode))
        changed = result = restore_bytes(job, &was, &is);
    if (result >= 0)
        result = restore_attributes(job, &was, XATTRS_OF(job, past), ino);
    changed |= result > 0 || rights > 0 || fixed != (is.flags & ATTR_FIXED);
    if (result >= 0 && fixed)
        result = client_protect(job->client, &job->cred, ino, fixed);
    return result < 0 ? result : changed;
}

/* ---- comparing ------------------------------------------------------------------------------- */

static may_yield int same_xattrs(struct file_job *job, uint64_t past, uint64_t ino)
{
    struct client_bytes value = {.data = mem_alloc(VALUE_ROOM), .room = VALUE_ROOM};
    struct xattrs was = {0}, is = {0};
    int result = list_xattrs(XATTRS_OF(job, past), &was), same = 1;
    if (result == 0)
        result = list_xattrs(XATTRS_OF(job, ino), &is);
    if (result == 0 && was.bytes != is.bytes)
        same = 0;
    for (uint32_t at = 0; at < was.bytes && result == 0 && same == 1;) {
        const char *name = was.names + at;
        at += (uint32_t)strlen(name) + 1;
        same =
            has_name(&is, name) ? compare_value(job, XATTRS_OF(job, past), ino, name, &value) : 0;
    }
    mem_free(was.names);
    mem_free(is.names);
    mem_free(value.data);
    return result < 0 ? result : same;
}

int restore_is_same(struct file_job *job, uint64_t past, uint64_t ino, bool bytes)
{
    struct wire_attr was, is;
    int result = client_getattr(job->client, &job->cred, past, &was);
    if (result == 0)
        result = client_getattr(job->client, &job->cred, ino, &is);
    if (result < 0)
        return result;
    if (was.mode != is.mode || was.uid != is.uid || was.gid != is.gid ||
        ((was.flags ^ is.flags) & ATTR_FIXED) ||
        (!S_ISDIR(was.mode) && (was.size != is.size || was.mtime.ns != is.mtime.ns)))
        return 0;
    result = fits(job, past, ino);
    if (result == 1)
        result = same_xattrs(job, past, ino);
    if (result == 1 && bytes && S_ISREG(was.mode))
        result = same_bytes(job, past, ino, was.size);
    return result;
}
