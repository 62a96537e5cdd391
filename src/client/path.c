/* SPDX-License-Identifier: MIT */
/* Paths for callers that have no kernel to walk them.
 *
 * Several plain names in a row go to one server as a WALK, which finds them all (meta/op_walk.c).
 * This file keeps the rules: dots, symbolic links, snapshots. Where a WALK ends early or gets no
 * answer, the remaining names are looked up one by one. */
#include "client/path.h"

#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "client/client_internal.h"
#include "format/wire_names.h"

enum { PATH_BYTES_MAX = 4096, DEPTH_MAX = 256, PATH_PAGE_BYTES = 64 << 10 };
#define LEAP_NS (2 * NS_PER_S) /* a failover takes less */

/* A walk in progress: the directories entered so far (for ".."), and the text still to go. */
struct walk {
    struct client *client;
    const struct client_cred *cred;
    struct wire_attr stack[DEPTH_MAX]; /* stack[depth - 1] is where we are */
    uint32_t depth;
    uint32_t links;
    bool whole[DEPTH_MAX]; /* by depth: all attributes are there, not only inode and kind */
    bool is_whole_path;    /* else it leads to a parent, whose attributes are not wanted */
    bool plods;            /* no more WALK */
    struct wire_walked found[META_WALK_MAX]; /* by the last WALK */
    uint32_t found_count;
    uint32_t found_used;
    struct wire_attr found_attr;   /* of the last of them; ino 0: none */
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

/* ---- many names at once ---------------------------------------------------------------------- */

static bool is_plain(struct slice name)
{
    return name_check(name) == 0 && !slice_equal(name, slice_of(".", 1)) &&
           !slice_equal(name, slice_of("..", 2)) &&
           !slice_equal(name, slice_of(META_SNAPSHOTS_NAME, strlen(META_SNAPSHOTS_NAME)));
}

/* An inode of the group that is to walk. Paths into one directory go to the same one, since it
 * remembers the way. Others go elsewhere, or the root's server would walk for everybody. */
static uint64_t walker_of(struct client *client, uint64_t dir, struct slice way)
{
    const struct map_view *view = map_client_view(client->map);
    const uint64_t ino = hash_bytes(way.data, way.bytes, dir) >> 1 | 1;
    return view && map_view_of_ino(view, ino)->primary ? ino : dir;
}

static void take_found(struct walk *walk, const struct meta_call *meta, uint32_t asked)
{
    const uint32_t count = MIN(meta->tail.bytes / (uint32_t)sizeof walk->found[0], asked);
    if (count == 0)
        return;
    memcpy(walk->found, meta->tail.data, count * sizeof walk->found[0]);
    for (uint32_t i = 0; i < count; i++) {
        if (walk->found[i].ino == 0 || client_is_past(walk->found[i].ino))
            return;
    }
    const struct wire_attr *attr = &meta->rep.attr;
    walk->found_count = count;
    if (meta->rep.attr_valid && attr->ino == walk->found[count - 1].ino && attr_plausible(attr) &&
        !known_is_old(walk->client, attr, meta->asked_ns)) {
        walk->found_attr = *attr;
        client_access_show(walk->client, &walk->found_attr);
    }
}

/* Have a server find the plain names with which rest begins. 0, or the error of one of them. */
static may_yield int leap(struct walk *walk, uint64_t dir, const char *rest)
{
    struct client *client = walk->client;
    struct writer names;
    uint32_t count = 0;
    size_t before_last = 0;
    writer_init(&names, walk->target, sizeof walk->target);
    while (*rest && count < META_WALK_MAX) {
        const struct slice name = slice_of(rest, strcspn(rest, "/"));
        if (!is_plain(name) || name.bytes >= writer_left(&names))
            break;
        before_last = writer_bytes(&names);
        writer_put(&names, name.data, name.bytes);
        writer_put(&names, "/", 1);
        count++;
        rest += name.bytes + strspn(rest + name.bytes, "/");
    }
    walk->found_count = walk->found_used = 0;
    walk->found_attr.ino = 0;
    if (count < 2)
        return 0;
    const bool wants_attr = walk->is_whole_path && !*rest;
    const struct slice way =
        slice_of(walk->target, wants_attr ? before_last : writer_bytes(&names));
    struct meta_call meta = {
        .type = RPC_WALK,
        .req = {.ino = walker_of(client, dir, way),
                .ino2 = dir,
                .flags = wants_attr ? META_WANT_ATTR : 0},
        .value = slice_of(walk->target, writer_bytes(&names)),
        .optional = true,
        .deadline_ns = env_now_ns() + MIN(LEAP_NS, client->options.io_timeout_ns / 4),
    };
    const int result = meta_call(client, walk->cred, &meta);
    if (result == 0)
        take_found(walk, &meta, count);
    meta_call_fini(&meta);
    const uint32_t found = walk->found_count;
    walk->plods = found == 0 || (found < count && S_ISDIR(walk->found[found - 1].mode));
    return result == -ENOENT || result == -EACCES ? result : 0;
}

/* What the next name leads to. name points into walk->rest. */
static may_yield int find(struct walk *walk, uint64_t dir, struct slice name,
                          struct wire_attr *ret_attr, bool *ret_whole)
{
    if (walk->found_used == walk->found_count && !walk->plods && !client_is_past(dir)) {
        const int result = leap(walk, dir, name.data);
        if (result < 0)
            return result;
    }
    *ret_whole = true;
    if (walk->found_used == walk->found_count)
        return relaxed_lookup(walk->client, walk->cred, dir, name, ret_attr);
    const struct wire_walked *found = &walk->found[walk->found_used++];
    *ret_whole = walk->found_used == walk->found_count && walk->found_attr.ino != 0;
    *ret_attr =
        *ret_whole ? walk->found_attr : (struct wire_attr){.ino = found->ino, .mode = found->mode};
    return 0;
}

/* ---- the rules ------------------------------------------------------------------------------- */

static may_yield int rights_of(struct client *client, const struct client_cred *cred, uint64_t ino,
                               struct wire_attr *ret_attr)
{
    struct client_cred passing = *cred;
    passing.passes = true;
    return cred->stale_ns ? relaxed_getattr(client, cred, ino, ret_attr)
                          : client_getattr(client, &passing, ino, ret_attr);
}

/* A walk may know only number and kind of the two. So their owners are asked for. */
int path_may_follow(struct client *client, const struct client_cred *cred, uint64_t dir,
                    uint64_t link)
{
    struct wire_attr of_dir, of_link;
    int result = rights_of(client, cred, dir, &of_dir);
    if (result < 0 || (of_dir.mode & (S_ISVTX | S_IWOTH)) != (S_ISVTX | S_IWOTH))
        return result;
    result = rights_of(client, cred, link, &of_link);
    if (result < 0)
        return result;
    return of_link.uid == cred->uid || of_link.uid == of_dir.uid ? 0 : -EACCES;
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
    bool whole;
    int result = find(walk, here->ino, name, &attr, &whole);
    if (result < 0)
        return result;
    bool last = after[strspn(after, "/")] == 0;
    if (S_ISLNK(attr.mode) && (!last || follow)) {
        *ret_restart = true;
        walk->found_used = walk->found_count;
        if (last && walk->is_whole_path)
            result = path_may_follow(walk->client, walk->cred, here->ino, attr.ino);
        return result < 0 ? result : put_link_in_front(walk, after, &attr);
    }
    if (walk->depth == DEPTH_MAX)
        return -ENAMETOOLONG;
    walk->whole[walk->depth] = whole;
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
    const bool is_shard = (last->flags & ATTR_SPLIT) && !(cred && cred->passes);
    walk->cred = cred;
    if (result == 0 && walk->is_whole_path && (is_shard || !walk->whole[walk->depth - 1]))
        result = client_getattr(walk->client, walk->cred, last->ino, last);
    return result;
}

static void walk_begin(struct walk *walk, const char *path, bool plods)
{
    memcpy(walk->rest, path, strlen(path) + 1);
    walk->stack[0] = (struct wire_attr){.ino = walk->client->root_ino, .mode = S_IFDIR};
    walk->whole[0] = false;
    walk->depth = 1;
    walk->links = 0;
    walk->plods = plods;
    walk->found_count = walk->found_used = 0;
}

/* Without is_whole_path, only inode and kind are sure to be there. */
static may_yield int walk_path(struct client *client, const struct client_cred *cred,
                               const char *path, bool follow, bool is_whole_path,
                               struct wire_attr *ret_attr)
{
    if (strlen(path) >= PATH_BYTES_MAX)
        return -ENAMETOOLONG;
    const bool stale = cred && cred->stale_ns;   /* relaxed.c remembers each name */
    struct walk *walk = mem_alloc(sizeof *walk); /* too large for a stack, and slow to clear */
    walk->client = client;
    walk->cred = cred;
    walk->is_whole_path = is_whole_path;
    walk_begin(walk, path, stale);
    int result = stale ? walk_stale(walk, follow) : walk_exact(walk, follow);
    if (result == -ESTALE && !stale) { /* it was removed since: what does the name say now? */
        walk_begin(walk, path, true);
        result = walk_exact(walk, follow);
    }
    if (result == 0)
        *ret_attr = walk->stack[walk->depth - 1];
    mem_free(walk);
    return result;
}

int client_walk(struct client *client, const struct client_cred *cred, const char *path,
                bool follow, struct wire_attr *ret_attr)
{
    return walk_path(client, cred, path, follow, true, ret_attr);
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
    int result = walk_path(client, &passing, parent, true, false, &attr);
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
