/* SPDX-License-Identifier: MIT */
/* What the kernel does for a mount, for callers that have no kernel.
 *
 * Problem. Servers know inodes and names. POSIX speaks of paths, and has rules for their ends: a
 * slash, a dot, a symbolic link that leads nowhere. An open has rules for each flag.
 *
 * Way. path.c walks. This file applies the rules around the walk, with the errors of Linux.
 *
 * P1. The caller's permissions are judged by servers. Only what follows from an open that they have
 *     allowed is sent as checked: the truncation of the open file, and the loss of its privileges.
 * P2. A walk and the request after it are not one step. If the inode has gone in between, an open
 *     walks again.
 * P3. An open that may change something uses no stale name: it would change the wrong file.
 * P4. A write takes privileges away, also those that another client has just given. Servers recall
 *     the write lease for such a gift, so the next change of bytes brings the news. That is why the
 *     file is disarmed before a change, and again after it. */
#include "client/client_posix.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "client/client_internal.h"
#include "client/path.h"
#include "map/rights.h"

enum { PATH_BYTES_MAX = 4096, OPEN_TRIES = 64 };

/* ---- paths ----------------------------------------------------------------------------------- */

static bool ends_with_slash(const char *path)
{
    return path[0] && path[strlen(path) - 1] == '/';
}

int client_find(struct client *client, const struct client_cred *cred, const char *path,
                bool follow, struct wire_attr *ret_attr)
{
    const bool slash = ends_with_slash(path);
    struct wire_attr attr;
    int result = path[0] ? client_walk(client, cred, path, follow || slash, &attr) : -ENOENT;
    if (result == 0 && slash && !S_ISDIR(attr.mode))
        result = -ENOTDIR;
    if (result == 0)
        *ret_attr = attr;
    return result;
}

/* The error for a path that exists, and ends in no name: it is the root, "." or "..". */
static int without_name(const char *path, enum client_aim aim)
{
    size_t end = strlen(path);
    while (end > 0 && path[end - 1] == '/')
        end--;
    if (aim == CLIENT_MAKE || aim == CLIENT_MAKE_DIR)
        return -EEXIST;
    if (aim == CLIENT_UNLINK)
        return -EISDIR;
    if (aim == CLIENT_RENAME || end == 0)
        return -EBUSY;
    return end > 1 && path[end - 2] == '.' ? -ENOTEMPTY : -EINVAL;
}

int client_find_place(struct client *client, const struct client_cred *cred, const char *path,
                      enum client_aim aim, struct client_place *ret_place)
{
    struct client_place place;
    struct wire_attr attr;
    int result = client_walk_parent(client, cred, path, &place.dir, &place.name);
    if (result == -EINVAL) {
        result = client_find(client, cred, path, true, &attr);
        return result < 0 ? result : without_name(path, aim);
    }
    if (result == 0 && ends_with_slash(path) && (aim == CLIENT_MAKE || aim == CLIENT_UNLINK)) {
        result = client_lookup(client, cred, place.dir, place.name, &attr);
        if (result == 0)
            result = aim == CLIENT_MAKE ? -EEXIST : S_ISDIR(attr.mode) ? -EISDIR : -ENOTDIR;
    }
    if (result == 0)
        *ret_place = place;
    return result;
}

int client_made(struct client *client, const struct client_cred *cred,
                const struct client_place *place, int result)
{
    struct wire_attr attr;
    if (result != -EROFS && result != -ERR_NO_SPACE)
        return result;
    return client_lookup(client, cred, place->dir, place->name, &attr) == 0 ? -EEXIST : result;
}

int client_rename_paths(struct client *client, const struct client_cred *cred, const char *from,
                        const char *to, uint32_t flags)
{
    struct client_place old, new;
    struct wire_attr attr;
    int result = client_find_place(client, cred, from, CLIENT_RENAME, &old);
    if (result == 0)
        result = client_find_place(client, cred, to, CLIENT_RENAME, &new);
    if (result == 0 && (ends_with_slash(from) || ends_with_slash(to))) {
        result = client_lookup(client, cred, old.dir, old.name, &attr);
        if (result == 0 && !S_ISDIR(attr.mode))
            result = -ENOTDIR;
    }
    return result < 0 ? result : client_rename(client, cred, &old, &new, flags);
}

/* ---- changes of bytes ------------------------------------------------------------------------ */

static bool is_outsider(const void *caller, uint32_t gid)
{
    const struct client_cred *cred = caller;
    for (uint32_t i = 0; i < cred->group_count; i++) {
        if (cred->groups[i] == gid)
            return false;
    }
    return cred->gid != gid;
}

int client_disarm(struct client *client, const struct client_cred *cred,
                  const struct wire_attr *attr)
{
    const struct client_setattr set = {
        .valid = CLIENT_KILL_PRIV, .is_outsider = is_outsider, .caller = cred};
    const struct client_cred writer = {
        .uid = cred->uid, .gid = cred->gid, .checked = true}; /* P1 */
    struct wire_attr after;
    int result = 0;
    if (client_mode_disarmed(&set, attr) != attr->mode &&
        map_rights_id_in(client_rights(client), MAP_ID_USER, cred->uid) != 0)
        result = client_setattr(client, &writer, attr->ino, &set, &after);
    if (result == 0 && (attr->flags & ATTR_CAPABLE))
        result = client_removexattr(client, &writer, attr->ino,
                                    slice_of(META_CAPABILITY, strlen(META_CAPABILITY)));
    return result == -ENODATA ? 0 : result;
}

int client_truncate(struct client_file *file, const struct client_cred *cred, uint64_t size)
{
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = size};
    const struct client_cred writer = {
        .uid = cred->uid, .gid = cred->gid, .checked = true}; /* P1 */
    struct wire_attr attr;
    client_file_attr(file, &attr);
    int result = size > META_FILE_SIZE_MAX ? -EFBIG : client_disarm(file->client, cred, &attr);
    if (result == 0)
        result = client_setattr(file->client, &writer, attr.ino, &set, &attr);
    return result < 0 ? result : client_disarm(file->client, cred, &attr); /* P4 */
}

/* ---- open ------------------------------------------------------------------------------------ */

struct opening {
    struct client *client;
    struct client_cred cred;
    int flags;
    uint32_t mode;
    bool made; /* by this open, unless another client has won a race */
    char path[PATH_BYTES_MAX];
    char target[META_SYMLINK_MAX + 1];
};

/* May a thing of this kind be opened so? */
static int check_kind(const struct opening *open, const struct wire_attr *attr)
{
    if (S_ISDIR(attr->mode))
        return (open->cred.access & META_WRITES) || (open->flags & O_CREAT) ? -EISDIR : 0;
    if (open->flags & O_DIRECTORY)
        return -ENOTDIR;
    if (S_ISLNK(attr->mode))
        return -ELOOP;
    return S_ISREG(attr->mode) ? 0 : -ENXIO;
}

static may_yield int open_found(struct opening *open, const struct wire_attr *attr,
                                struct client_file **ret_file)
{
    int result = check_kind(open, attr);
    return result < 0 ? result : client_open(open->client, &open->cred, attr->ino, ret_file);
}

/* Replace the last name of the path by what the link of that name says. -ESTALE: walk again. */
static may_yield int follow_link(struct opening *open, const struct client_place *place,
                                 uint64_t link)
{
    uint32_t bytes;
    int result = path_may_follow(open->client, &open->cred, place->dir, link);
    if (result == 0)
        result = client_readlink(open->client, &open->cred, link, open->target, &bytes);
    if (result < 0)
        return result;
    size_t at = open->target[0] == '/' ? 0 : (size_t)((const char *)place->name.data - open->path);
    if (at + bytes >= sizeof open->path)
        return -ENAMETOOLONG;
    memcpy(open->path + at, open->target, bytes + 1);
    return -ESTALE;
}

/* With O_CREAT. The name is looked up first: who may not write the directory may still open a file
 * that is there. *links counts the symbolic links that were followed. */
static may_yield int open_or_make(struct opening *open, uint32_t *links,
                                  struct client_file **ret_file)
{
    const bool excl = open->flags & O_EXCL;
    struct client_place place;
    struct wire_attr attr;
    int result = client_find_place(open->client, &open->cred, open->path, CLIENT_MAKE_DIR, &place);
    if ((result == -EEXIST && !excl) || (result == 0 && ends_with_slash(open->path)))
        return -EISDIR;
    if (result < 0)
        return result;
    result =
        excl ? -ENOENT : client_lookup(open->client, &open->cred, place.dir, place.name, &attr);
    if (result == -ENOENT) {
        result = client_create(open->client, &open->cred, &place, S_IFREG | (open->mode & 07777),
                               excl, ret_file);
        open->made = result == 0;
        return excl ? client_made(open->client, &open->cred, &place, result) : result;
    }
    if (result == 0 && S_ISLNK(attr.mode) && !(open->flags & O_NOFOLLOW))
        return ++*links > CLIENT_SYMLINKS_MAX ? -ELOOP : follow_link(open, &place, attr.ino);
    return result < 0 ? result : open_found(open, &attr, ret_file);
}

static may_yield int open_any(struct opening *open, struct client_file **ret_file)
{
    const bool follow = !(open->flags & O_NOFOLLOW);
    uint32_t links = 0;
    int result = -ESTALE;
    for (uint32_t i = 0; i < OPEN_TRIES && result == -ESTALE; i++) { /* P2 */
        struct wire_attr attr;
        if (open->flags & O_CREAT) {
            result = open_or_make(open, &links, ret_file);
            continue;
        }
        result = client_find(open->client, &open->cred, open->path, follow, &attr);
        if (result == 0)
            result = open_found(open, &attr, ret_file);
        if (result == -ESTALE && open->cred.stale_ns)
            relaxed_forget(open->client);
    }
    return result;
}

/* What the flags ask for once the file is open. */
static may_yield int open_finish(const struct opening *open, struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    int result = check_kind(open, &attr); /* an older server's CREATE opens pipes, too */
    if (result < 0)
        return result;
    if ((open->flags & O_NOATIME) && open->cred.uid != 0 && open->cred.uid != attr.uid)
        return -EPERM;
    if (open->flags & O_NOATIME)
        client_file_quiet(file, true);
    const bool is_new = open->made && attr.size == 0;
    return (open->flags & O_TRUNC) && !is_new ? client_truncate(file, &open->cred, 0) : 0;
}

int client_open_path(struct client *client, const struct client_cred *cred, const char *path,
                     int flags, uint32_t mode, struct client_file **ret_file)
{
    const int access = flags & O_ACCMODE;
    if (access == O_ACCMODE || ((flags & O_CREAT) && (flags & O_DIRECTORY)))
        return -EINVAL;
    if (strlen(path) >= PATH_BYTES_MAX)
        return -ENAMETOOLONG;
    struct opening *open = mem_alloc(sizeof *open);
    *open = (struct opening){.client = client, .cred = *cred, .flags = flags, .mode = mode};
    open->cred.access =
        (access != O_WRONLY ? META_READS : 0) |
        (access != O_RDONLY || (flags & O_TRUNC) ? META_WRITES | META_BY_PROGRAM : 0) |
        (flags & O_APPEND ? META_APPENDS : 0);
    if ((open->cred.access & META_WRITES) || (flags & O_CREAT))
        open->cred.stale_ns = 0;                               /* P3 */
    (void)snprintf(open->path, sizeof open->path, "%s", path); /* it fits */
    struct client_file *file = NULL;
    int result = open_any(open, &file);
    if (result == 0)
        result = open_finish(open, file);
    if (result == 0)
        *ret_file = file;
    else if (file)
        (void)client_release(file); /* nothing was written */
    mem_free(open);
    return result;
}

/* ---- extended attributes --------------------------------------------------------------------- */

int client_list_visible(struct client *client, const struct client_cred *cred, uint64_t ino,
                        struct client_bytes *names)
{
    static const char hidden[] = "trusted.";
    char *text = mem_alloc(META_XATTR_NAMES_MAX);
    struct client_bytes all = {text, META_XATTR_NAMES_MAX, 0};
    uint32_t kept = 0, bytes = 0;
    int result = client_listxattr(client, cred, ino, &all);
    for (uint32_t at = 0; result == 0 && at < all.bytes; at += bytes) {
        bytes = (uint32_t)strnlen(text + at, all.bytes - at - 1) + 1;
        if (cred->uid != 0 && bytes >= sizeof hidden && !memcmp(text + at, hidden, strlen(hidden)))
            continue;
        memmove(text + kept, text + at, bytes);
        kept += bytes;
    }
    if (result == 0 && names->room > 0 && kept > names->room)
        result = -ERANGE;
    if (result == 0 && names->room > 0)
        memcpy(names->data, text, kept);
    if (result == 0)
        names->bytes = kept;
    mem_free(text);
    return result;
}
