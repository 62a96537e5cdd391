/* SPDX-License-Identifier: MIT */
/* Paths for callers that have no kernel to walk them. */
#include "client/client_internal.h"

#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/mem.h"

enum { PATH_BYTES_MAX = 4096, DEPTH_MAX = 256, PATH_PAGE_BYTES = 64 << 10 };

/* A walk in progress: the directories entered so far (for ".."), and the text still to go. */
struct walk {
    struct client *client;
    const struct client_cred *cred;
    struct wire_attr stack[DEPTH_MAX]; /* stack[depth - 1] is where we are */
    uint32_t depth;
    uint32_t links;
    char rest[2 * PATH_BYTES_MAX]; /* symbolic links are put in front */
    char target[META_SYMLINK_MAX + 1];
};

static may_yield int put_link_in_front(struct walk *walk, const char *after,
                                       const struct wire_attr *link)
{
    uint32_t bytes;
    if (++walk->links > CLIENT_SYMLINKS_MAX)
        return -ELOOP;
    int result = client_readlink(walk->client, walk->cred, link->ino, walk->target, &bytes);
    if (result < 0)
        return result;
    size_t after_bytes = strlen(after) + 1;
    if (bytes + 1 + after_bytes > sizeof walk->rest)
        return -ENAMETOOLONG;
    memmove(walk->rest + bytes + 1, after, after_bytes);
    memcpy(walk->rest, walk->target, bytes);
    walk->rest[bytes] = '/';
    if (walk->target[0] == '/')
        walk->depth = 1;
    return 0;
}

/* One component. *ret_restart: a link was put in front, start over with walk->rest. */
static may_yield int step(struct walk *walk, struct slice name, const char *after, bool follow,
                          bool *ret_restart)
{
    struct wire_attr *here = &walk->stack[walk->depth - 1];
    if (!S_ISDIR(here->mode))
        return -ENOTDIR;
    if (name.bytes == 1 && memcmp(name.data, ".", 1) == 0)
        return 0;
    if (name.bytes == 2 && memcmp(name.data, "..", 2) == 0) {
        walk->depth = MAX(walk->depth, 2u) - 1;
        return 0;
    }
    struct wire_attr attr;
    int result = relaxed_lookup(walk->client, walk->cred, here->ino, name, &attr);
    if (result < 0)
        return result;
    bool last = after[strspn(after, "/")] == 0;
    if (S_ISLNK(attr.mode) && (!last || follow)) {
        *ret_restart = true;
        return put_link_in_front(walk, after, &attr);
    }
    if (walk->depth == DEPTH_MAX)
        return -ENAMETOOLONG;
    walk->stack[walk->depth++] = attr;
    return 0;
}

static may_yield int walk_run(struct walk *walk, bool follow)
{
    const char *cursor = walk->rest;
    for (;;) {
        cursor += strspn(cursor, "/");
        if (!*cursor)
            return 0;
        struct slice name = slice_of(cursor, strcspn(cursor, "/"));
        bool restart = false;
        int result = step(walk, name, cursor + name.bytes, follow, &restart);
        if (result < 0)
            return result;
        cursor = restart ? walk->rest : cursor + name.bytes;
    }
}

/* Remembered names say only what kind of thing they lead to. So the attributes come last. */
static may_yield int walk_stale(struct walk *walk, bool follow)
{
    int result = walk_run(walk, follow);
    struct wire_attr *last = &walk->stack[walk->depth - 1];
    if (result == 0)
        result = relaxed_getattr(walk->client, walk->cred, last->ino, last);
    if (result == -ESTALE)
        relaxed_forget(walk->client);
    return result;
}

/* The shards of a split directory on the way are not asked for its times. */
static may_yield int walk_exact(struct walk *walk, bool follow)
{
    const struct client_cred *cred = walk->cred;
    struct client_cred passing = cred ? *cred : (struct client_cred){.checked = true};
    passing.passes = true;
    walk->cred = &passing;
    int result = walk_run(walk, follow);
    struct wire_attr *last = &walk->stack[walk->depth - 1];
    walk->cred = cred;
    if (result == 0 && (last->flags & ATTR_SPLIT) && !(cred && cred->passes))
        result = client_getattr(walk->client, cred, last->ino, last);
    if (result == 0 && walk->depth == 1) /* only then the root's attributes are needed */
        result = client_getattr(walk->client, walk->cred, walk->client->root_ino, &walk->stack[0]);
    return result;
}

int client_walk(struct client *client, const struct client_cred *cred, const char *path,
                bool follow, struct wire_attr *ret_attr)
{
    size_t bytes = strlen(path) + 1;
    if (bytes > PATH_BYTES_MAX)
        return -ENAMETOOLONG;
    struct walk *walk = mem_alloc(sizeof *walk); /* too large for a stack, and slow to clear */
    walk->client = client;
    walk->cred = cred;
    memcpy(walk->rest, path, bytes);
    walk->stack[0] = (struct wire_attr){.ino = client->root_ino, .mode = S_IFDIR};
    walk->depth = 1;
    walk->links = 0;
    int result = cred && cred->stale_ns ? walk_stale(walk, follow) : walk_exact(walk, follow);
    if (result == 0)
        *ret_attr = walk->stack[walk->depth - 1];
    mem_free(walk);
    return result;
}

int client_walk_parent(struct client *client, const struct client_cred *cred, const char *path,
                       uint64_t *ret_dir, struct slice *ret_name)
{
    size_t end = strlen(path);
    if (end >= PATH_BYTES_MAX)
        return -ENAMETOOLONG;
    while (end > 0 && path[end - 1] == '/')
        end--;
    size_t start = end;
    while (start > 0 && path[start - 1] != '/')
        start--;
    struct slice name = slice_of(path + start, end - start);
    if (name.bytes == 0 || slice_equal(name, slice_of(".", 1)) ||
        slice_equal(name, slice_of("..", 2)))
        return -EINVAL;
    char *parent = mem_alloc(start + 1);
    memcpy(parent, path, start);
    parent[start] = 0;
    struct client_cred passing = cred ? *cred : (struct client_cred){.checked = true};
    struct wire_attr attr;
    passing.passes = passing.stale_ns == 0; /* else the attributes are remembered */
    int result = client_walk(client, &passing, parent, true, &attr);
    mem_free(parent);
    if (result == 0 && !S_ISDIR(attr.mode))
        result = -ENOTDIR;
    if (result < 0)
        return result;
    *ret_dir = attr.ino;
    *ret_name = name;
    return 0;
}

/* ---- the way back ---------------------------------------------------------------------------- */

/* Put a slash and the name that ino has in dir in front of the path, which begins at *at. */
static may_yield int put_name(struct client *client, const struct client_cred *cred, uint64_t dir,
                              uint64_t ino, char *path, uint32_t *at)
{
    struct client_readdir what = {.dir = dir, .bytes = PATH_PAGE_BYTES};
    struct client_dir_page page = {0};
    struct client_dirent entry;
    int result = 0;
    bool found = false;
    while (result == 0 && !found && !page.eof) {
        result = client_readdir(client, cred, &what, &page);
        if (result < 0)
            return result;
        while ((result = client_dir_next(&page, &entry)) == 1 && !found) {
            found = entry.ino == ino;
            if (!found)
                continue;
            if (entry.name.bytes + 1 > *at) {
                result = -ENAMETOOLONG;
                break;
            }
            *at -= entry.name.bytes + 1;
            path[*at] = '/';
            memcpy(path + *at + 1, entry.name.data, entry.name.bytes);
        }
        what.cookie = page.cookie;
        client_dir_page_fini(&page);
    }
    return result < 0 ? result : found ? 0 : -ENOENT;
}

int client_path(struct client *client, const struct client_cred *cred, uint64_t dir, char *path,
                uint32_t room)
{
    uint32_t at = room - 1;
    assert(room > 1);
    path[at] = 0;
    for (uint32_t depth = 0; dir != client->root_ino; depth++) {
        struct wire_attr parent;
        int result = depth == DEPTH_MAX
                         ? -ENAMETOOLONG
                         : client_lookup(client, cred, dir, slice_of("..", 2), &parent);
        if (result == 0)
            result = put_name(client, cred, parent.ino, dir, path, &at);
        if (result < 0)
            return result;
        dir = parent.ino;
    }
    if (at == room - 1)
        path[--at] = '/';
    memmove(path, path + at, room - at);
    return 0;
}
