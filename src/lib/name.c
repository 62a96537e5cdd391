/* SPDX-License-Identifier: MIT */
/* Verbs on names, and listings. A directory's position is the servers' cookie. */
#include "lib/lib_internal.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "env/gather.h"

/* ---- listings -------------------------------------------------------------------------------- */

enum {
    LISTING_MAX = 512, /* entries of one call */
    ENTRY_BYTES = sizeof(struct wire_dirent) + sizeof(struct wire_attr) + 32, /* on the wire */
    ASKERS = 16,
};

struct listing {
    struct cfs *fs;
    struct cfs_dirent *out;
    bool searches; /* the user may: else he gets names, numbers and kinds, as of readdir(3) */
    struct client_dirent entries[LISTING_MAX];
};

/* An entry that has been removed since the page was made gets no name. One whose attributes cannot
 * be had comes without them: it must not hide the entries behind it. */
static may_yield int entry_fill(void *context, uint32_t index)
{
    struct listing *listing = context;
    struct cfs *fs = listing->fs;
    struct client_dirent *entry = &listing->entries[index];
    struct cfs_dirent *out = &listing->out[index];
    struct wire_attr bare = {.ino = entry->ino, .mode = entry->mode};
    int result = entry->attr_valid || !listing->searches
                     ? 0
                     : client_getattr(fs->client, &fs->cred, entry->ino, &entry->attr);
    if (result == 0)
        result = lib_stat_of(fs, listing->searches ? &entry->attr : &bare, &out->stat);
    if (result == -EIO || result == -ERR_GIVEN_UP)
        result = lib_stat_of(fs, &bare, &out->stat);
    const uint32_t bytes = result == 0 ? entry->name.bytes : 0;
    memcpy(out->name, entry->name.data, bytes);
    out->name[bytes] = '\0';
    out->next = (int64_t)entry->cookie;
    return result == -ESTALE ? 0 : result;
}

/* List one page from *position on, and move that. Returns the number of entries. */
static may_yield int list_page(struct listing *listing, uint64_t dir, uint32_t room,
                               uint64_t *position, bool *ret_end)
{
    struct cfs *fs = listing->fs;
    const struct client_readdir what = {.dir = dir,
                                        .cookie = *position,
                                        .bytes = room * ENTRY_BYTES + META_NAME_MAX,
                                        .want_attr = true};
    struct client_dir_page page;
    uint32_t count = 0, kept = 0;
    int result = client_readdir(fs->client, &fs->cred, &what, &page);
    if (result < 0)
        return result;
    while (count < room && (result = client_dir_next(&page, &listing->entries[count])) > 0)
        count++;
    if (result >= 0)
        result = gather_each(count, (struct gather_width){"lib-list", ASKERS}, entry_fill, listing);
    client_dir_page_fini(&page);
    if (result < 0)
        return result;
    *ret_end = count < room && (page.eof || page.cookie == *position);
    *position = count > 0 ? listing->entries[count - 1].cookie : *ret_end ? *position : page.cookie;
    for (uint32_t i = 0; i < count; i++) {
        if (listing->out[i].name[0])
            memmove(&listing->out[kept++], &listing->out[i], sizeof listing->out[i]);
    }
    return (int)kept;
}

static may_yield int64_t serve_readdir(struct cfs *fs, struct lib_call *call)
{
    struct lib_file *file;
    struct wire_attr attr;
    uint32_t may = 0;
    bool end = false;
    int result = lib_file_get(fs, call->fd, LIB_ANY, &file);
    if (result < 0)
        return result;
    struct listing *listing = mem_alloc(sizeof *listing);
    listing->fs = fs;
    listing->out = call->out;
    struct lib_turns turns;
    lib_turns_take(&turns, file, call, LIB_TURN_POSITION);
    client_file_attr(file->file, &attr);
    result = file->is_dir ? client_may(fs->client, &fs->cred, &attr, &may) : -ENOTDIR;
    listing->searches = may & X_OK;
    while (result == 0 && !end)
        result = list_page(listing, client_file_ino(file->file), (uint32_t)call->bytes,
                           &file->position, &end);
    lib_turns_give(&turns, file, call, result);
    mem_free(listing);
    lib_file_put(file);
    return result;
}

int cfs_opendir(struct cfs *fs, const char *path)
{
    return cfs_open(fs, path, O_RDONLY | O_DIRECTORY, 0);
}

int cfs_readdir(struct cfs *fs, int fd, struct cfs_dirent *entries, int count)
{
    struct lib_call call = {.serve = serve_readdir,
                            .fd = fd,
                            .out = entries,
                            .bytes = (uint64_t)MIN(count, (int)LISTING_MAX)};
    return entries && count > 0 ? (int)lib_run(fs, &call) : -EINVAL;
}

/* ---- names ----------------------------------------------------------------------------------- */

static may_yield int64_t serve_mkdir(struct cfs *fs, struct lib_call *call)
{
    struct client_place place;
    struct wire_attr attr;
    int result = client_find_place(fs->client, &fs->cred, call->path, CLIENT_MAKE_DIR, &place);
    if (result < 0)
        return result;
    result = client_mknod(fs->client, &fs->cred, &place, S_IFDIR | (call->mode & 01777), 0, &attr);
    return client_made(fs->client, &fs->cred, &place, result);
}

int cfs_mkdir(struct cfs *fs, const char *path, uint32_t mode)
{
    struct lib_call call = {.serve = serve_mkdir, .path = path, .mode = mode};
    return path ? (int)lib_run(fs, &call) : -EINVAL;
}

static may_yield int64_t serve_rmdir(struct cfs *fs, struct lib_call *call)
{
    struct client_place place;
    int result = client_find_place(fs->client, &fs->cred, call->path, CLIENT_RMDIR, &place);
    return result < 0 ? result : client_rmdir(fs->client, &fs->cred, place.dir, place.name);
}

int cfs_rmdir(struct cfs *fs, const char *path)
{
    struct lib_call call = {.serve = serve_rmdir, .path = path};
    return path ? (int)lib_run(fs, &call) : -EINVAL;
}

static may_yield int64_t serve_unlink(struct cfs *fs, struct lib_call *call)
{
    struct client_place place;
    int result = client_find_place(fs->client, &fs->cred, call->path, CLIENT_UNLINK, &place);
    return result < 0 ? result : client_unlink(fs->client, &fs->cred, place.dir, place.name);
}

int cfs_unlink(struct cfs *fs, const char *path)
{
    struct lib_call call = {.serve = serve_unlink, .path = path};
    return path ? (int)lib_run(fs, &call) : -EINVAL;
}

static may_yield int64_t serve_rename(struct cfs *fs, struct lib_call *call)
{
    return client_rename_paths(fs->client, &fs->cred, call->path, call->name, call->mode);
}

int cfs_rename(struct cfs *fs, const char *from, const char *to, unsigned flags)
{
    struct lib_call call = {.serve = serve_rename,
                            .path = from,
                            .name = to,
                            .mode = flags == RENAME_NOREPLACE  ? META_RENAME_NOREPLACE
                                    : flags == RENAME_EXCHANGE ? META_RENAME_EXCHANGE
                                                               : 0};
    return from && to && (flags == 0 || call.mode != 0) ? (int)lib_run(fs, &call) : -EINVAL;
}

static may_yield int64_t serve_link(struct cfs *fs, struct lib_call *call)
{
    struct client_place place;
    struct wire_attr attr;
    int result = lib_find(fs, call, &attr);
    if (result == 0)
        result = client_find_place(fs->client, &fs->cred, call->name, CLIENT_MAKE, &place);
    if (result < 0)
        return result;
    result = client_link(fs->client, &fs->cred, attr.ino, &place, &attr);
    return client_made(fs->client, &fs->cred, &place, result);
}

int cfs_link(struct cfs *fs, const char *from, const char *to)
{
    struct lib_call call = {.serve = serve_link, .path = from, .name = to, .flags = CFS_NOFOLLOW};
    return from && to ? (int)lib_run(fs, &call) : -EINVAL;
}

static may_yield int64_t serve_symlink(struct cfs *fs, struct lib_call *call)
{
    const struct slice target = slice_of(call->name, strnlen(call->name, META_SYMLINK_MAX + 1));
    struct client_place place;
    struct wire_attr attr;
    int result = client_find_place(fs->client, &fs->cred, call->path, CLIENT_MAKE, &place);
    if (result < 0)
        return result;
    result = client_symlink(fs->client, &fs->cred, &place, target, &attr);
    return client_made(fs->client, &fs->cred, &place, result);
}

int cfs_symlink(struct cfs *fs, const char *target, const char *path)
{
    struct lib_call call = {.serve = serve_symlink, .path = path, .name = target};
    return target && path ? (int)lib_run(fs, &call) : -EINVAL;
}

static may_yield int64_t serve_readlink(struct cfs *fs, struct lib_call *call)
{
    char target[META_SYMLINK_MAX + 1];
    struct wire_attr attr;
    uint32_t bytes;
    int result = lib_find(fs, call, &attr);
    if (result == 0)
        result = client_readlink(fs->client, &fs->cred, attr.ino, target, &bytes);
    if (result < 0)
        return result;
    if (bytes >= call->bytes)
        return -ERANGE;
    memcpy(call->out, target, bytes + 1);
    return bytes;
}

int cfs_readlink(struct cfs *fs, const char *path, char *target, size_t room)
{
    struct lib_call call = {
        .serve = serve_readlink, .path = path, .flags = CFS_NOFOLLOW, .out = target, .bytes = room};
    return path && target ? (int)lib_run(fs, &call) : -EINVAL;
}
