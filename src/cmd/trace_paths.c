/* SPDX-License-Identifier: MIT */
/* Paths for traced requests.
 *
 * Problem. A request names an inode, or a name in a directory. No server knows whether that lies
 * below the traced directory: the directories above it are in other groups, and servers of data
 * know none at all.
 *
 * Way. The tracer remembers the directory and the name of each inode that it has met. Most of that
 * comes from the events, because a mount looks a name up before it uses the inode. For any other
 * inode the tracer asks for the directory, and so on upwards. Names cost more, since the directory
 * has to be listed. So it looks for them only inside the traced tree.
 *
 * Invariants.
 * P1. An inode keeps its last name when that name is removed. A program may still write to it.
 * P2. A rename does not say which inode has moved. If we know the name, we move that inode. If not,
 *     it may be any nameless one of that directory, so we ask for their directories again.
 * P3. The clocks of servers differ, so a write may seem older than the creation of its file. The
 *     preview therefore learns the names of a whole batch first.
 * P4. When TRACE_INODES_MAX inodes are known, all are forgotten. One event may add two chains of
 *     DEPTH_MAX before that.
 *
 * Limits. A file with several names goes by the one that was used last. The cluster tells where an
 * inode is now, which is a moment later than the event. */
#include "cmd/trace_paths.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"
#include "base/htable.h"
#include "base/mem.h"
#include "format/wire_meta.h"

enum { DEPTH_MAX = 1024 };

struct inode {
    struct htable_node by_ino;
    struct htable_node by_name; /* while has_name */
    uint64_t ino;
    struct inode *dir; /* NULL: not known */
    char *name;        /* NULL: not known */
    uint32_t name_bytes;
    uint32_t moves;     /* of a directory: how many inodes have left it that we cannot tell (P2) */
    uint32_t dir_moves; /* dir->moves when we asked */
    bool has_name;      /* the name means this inode now */
    bool gone;          /* we have asked for its directory in vain */
    bool listed;
};

struct trace_paths {
    struct trace_top top;
    struct trace_source source;
    struct htable inodes;
    struct htable names;
    struct inode *chain[DEPTH_MAX]; /* of climb: from an inode up to the top, without the top */
    uint32_t depth;
};

/* ---- what is remembered ---------------------------------------------------------------------- */

struct trace_paths *trace_paths_new(const struct trace_top *top, const struct trace_source *source)
{
    struct trace_paths *paths = mem_zalloc(sizeof *paths);
    paths->top = *top;
    paths->source = *source;
    htable_init(&paths->inodes);
    htable_init(&paths->names);
    return paths;
}

static void forget_all(struct trace_paths *paths)
{
    for (struct htable_node *node = htable_walk(&paths->inodes, NULL), *next; node; node = next) {
        struct inode *inode = container_of(node, struct inode, by_ino);
        next = htable_walk(&paths->inodes, node);
        mem_free(inode->name);
        mem_free(inode);
    }
    htable_fini(&paths->inodes);
    htable_fini(&paths->names);
    htable_init(&paths->inodes);
    htable_init(&paths->names);
}

void trace_paths_free(struct trace_paths *paths)
{
    forget_all(paths);
    mem_free(paths);
}

uint64_t trace_paths_count(const struct trace_paths *paths)
{
    return paths->inodes.count;
}

static struct inode *inode_of(struct trace_paths *paths, uint64_t ino)
{
    struct htable_node *node = htable_first(&paths->inodes, hash_u64(ino));
    if (node)
        return container_of(node, struct inode, by_ino);
    struct inode *inode = mem_zalloc(sizeof *inode);
    inode->ino = ino;
    htable_insert(&paths->inodes, &inode->by_ino, hash_u64(ino));
    return inode;
}

static bool is_same(struct slice name, const void *other, size_t bytes)
{
    return name.bytes == bytes && bytes > 0 && memcmp(name.data, other, bytes) == 0;
}

static void drop_name(struct trace_paths *paths, struct inode *inode)
{
    if (inode->has_name)
        htable_remove(&paths->names, &inode->by_name);
    inode->has_name = false;
}

/* The name means nothing from now on (P1). Returns the inode that it meant, or NULL. */
static struct inode *take_name(struct trace_paths *paths, uint64_t dir, struct slice name)
{
    for (struct htable_node *node =
             htable_first(&paths->names, hash_bytes(name.data, name.bytes, dir));
         node; node = htable_next(node)) {
        struct inode *inode = container_of(node, struct inode, by_name);
        if (inode->dir->ino == dir && is_same(name, inode->name, inode->name_bytes)) {
            drop_name(paths, inode);
            return inode;
        }
    }
    return NULL;
}

static void set_place(struct trace_paths *paths, struct inode *inode, uint64_t dir,
                      struct slice name)
{
    drop_name(paths, inode);
    inode->dir = inode_of(paths, dir);
    inode->name = memcpy(mem_realloc(inode->name, name.bytes), name.data, name.bytes);
    inode->name_bytes = (uint32_t)name.bytes;
}

static void give_name(struct trace_paths *paths, struct inode *inode, uint64_t dir,
                      struct slice name)
{
    (void)take_name(paths, dir, name);
    set_place(paths, inode, dir, name);
    htable_insert(&paths->names, &inode->by_name, hash_bytes(name.data, name.bytes, dir));
    inode->has_name = true;
}

/* What events have said stays: the listing is newer than the event that is being named. */
bool trace_paths_listed(struct trace_paths *paths, uint64_t dir, struct slice name, uint64_t ino)
{
    if (paths->inodes.count >= TRACE_INODES_MAX)
        return false;
    struct inode *inode = inode_of(paths, ino);
    if (!inode->name && name.bytes > 0)
        give_name(paths, inode, dir, name);
    return true;
}

/* ---- what events teach ----------------------------------------------------------------------- */

static bool names_entry(const struct trace_event *event)
{
    return event->name.bytes > 0 && !(event->head.flags & TRACE_XATTR) &&
           event->head.type != RPC_SNAPSHOT && !is_same(event->name, "..", 2);
}

static bool teaches(const struct trace_event *event)
{
    return event->head.status >= 0 && event->head.snapshot == 0 && names_entry(event);
}

void trace_paths_preview(struct trace_paths *paths, const struct trace_event *event)
{
    if (!teaches(event) || event->head.found == 0 || paths->inodes.count >= TRACE_INODES_MAX)
        return;
    struct inode *inode = inode_of(paths, event->head.found);
    if (!inode->name)
        set_place(paths, inode, event->head.ino, event->name);
}

static void move(struct trace_paths *paths, struct inode *inode, uint64_t from, uint64_t to,
                 struct slice name)
{
    if (inode)
        give_name(paths, inode, to, name);
    if (inode || from == to)
        return;
    inode_of(paths, from)->moves++; /* P2 */
    inode_of(paths, to)->listed = false;
}

static void learn(struct trace_paths *paths, const struct trace_event *event)
{
    const struct wire_trace_event *head = &event->head;
    if (!teaches(event))
        return;
    if (head->type == RPC_RENAME && event->name2.bytes > 0) {
        struct inode *one = take_name(paths, head->ino, event->name);
        struct inode *other = take_name(paths, head->ino2, event->name2);
        move(paths, one, head->ino, head->ino2, event->name2);
        if (head->flags & TRACE_EXCHANGE)
            move(paths, other, head->ino2, head->ino, event->name);
    } else if (head->type == RPC_UNLINK || head->type == RPC_RMDIR) {
        (void)take_name(paths, head->ino, event->name);
    } else if (head->found != 0) {
        give_name(paths, inode_of(paths, head->found), head->ino, event->name);
    }
}

/* ---- paths ----------------------------------------------------------------------------------- */

static may_yield void find_dir(struct trace_paths *paths, struct inode *inode)
{
    uint64_t dir = 0;
    if (inode->name || inode->gone || (inode->dir && inode->dir->moves == inode->dir_moves))
        return;
    inode->gone = paths->source.parent(paths->source.context, inode->ino, &dir) < 0 || dir == 0;
    if (inode->gone)
        return;
    inode->dir = inode_of(paths, dir);
    inode->dir_moves = inode->dir->moves;
}

/* Sets paths->chain. */
static may_yield enum trace_place climb(struct trace_paths *paths, uint64_t ino)
{
    for (paths->depth = 0; ino != paths->top.ino; paths->depth++) {
        if (ino == CFS_ROOT_INO || !paths->top.is_dir)
            return TRACE_OUTSIDE;
        struct inode *inode = inode_of(paths, ino);
        find_dir(paths, inode);
        if (!inode->dir || paths->depth == DEPTH_MAX)
            return TRACE_UNKNOWN;
        paths->chain[paths->depth] = inode;
        ino = inode->dir->ino;
    }
    return TRACE_INSIDE;
}

/* keep: bytes that have to stay free behind it. False: there is no room. */
static bool add_name(char path[TRACE_PATH_MAX], struct slice name, size_t keep)
{
    size_t at = strlen(path);
    at -= at > 0 && path[at - 1] == '/';
    if (at + 1 + name.bytes + keep >= TRACE_PATH_MAX)
        return false;
    (void)snprintf(path + at, TRACE_PATH_MAX - at, "/%.*s", (int)name.bytes,
                   (const char *)name.data);
    return true;
}

static may_yield bool add_inode(struct trace_paths *paths, const struct inode *inode,
                                char path[TRACE_PATH_MAX], size_t keep)
{
    char number[32];
    if (!inode->name && !inode->dir->listed) {
        inode->dir->listed = true;
        paths->source.list(paths->source.context, paths, inode->dir->ino);
    }
    if (inode->name)
        return add_name(path, slice_of(inode->name, inode->name_bytes), keep);
    const int bytes = snprintf(number, sizeof number, "<inode %" PRIu64 ">", inode->ino);
    return add_name(path, slice_of(number, (size_t)bytes), keep);
}

/* The path of a name in a directory. With an empty name, that of the inode itself. */
static may_yield enum trace_place path_of(struct trace_paths *paths, uint64_t ino,
                                          struct slice name, char path[TRACE_PATH_MAX])
{
    enum { END_BYTES = 2 * (META_NAME_MAX + 1) + 4 }; /* "/..." and two names */
    const struct trace_top *top = &paths->top;
    const bool is_top = ino == top->dir && is_same(name, top->name.data, top->name.bytes);
    const enum trace_place place = climb(paths, is_top ? top->ino : ino);
    path[0] = '\0';
    if (place != TRACE_INSIDE)
        return place;
    (void)snprintf(path, TRACE_PATH_MAX - END_BYTES, "%s", top->shown);
    bool whole = true;
    for (uint32_t i = paths->depth; whole && i > 1; i--)
        whole = add_inode(paths, paths->chain[i - 1], path, END_BYTES);
    if (!whole)
        (void)add_name(path, slice_of("...", 3), 0);
    if (paths->depth > 0)
        (void)add_inode(paths, paths->chain[0], path, 0);
    if (name.bytes > 0 && !is_top)
        (void)add_name(path, name, 0);
    return place;
}

enum trace_place trace_paths_follow(struct trace_paths *paths, const struct trace_event *event,
                                    struct trace_named *ret_named)
{
    const struct wire_trace_event *head = &event->head;
    const struct slice none = {0};
    enum trace_place other = TRACE_OUTSIDE;
    if (paths->inodes.count >= TRACE_INODES_MAX)
        forget_all(paths); /* P4 */
    enum trace_place place =
        path_of(paths, head->ino, names_entry(event) ? event->name : none, ret_named->path);
    ret_named->other[0] = '\0';
    if (head->ino2 != 0)
        other = path_of(paths, head->ino2, event->name2, ret_named->other);
    if (place != TRACE_INSIDE && other != TRACE_INSIDE && head->found == paths->top.ino)
        place = path_of(paths, head->found, none, ret_named->path); /* by another name */
    learn(paths, event);
    if (place == TRACE_INSIDE || other == TRACE_INSIDE)
        return TRACE_INSIDE;
    return place == TRACE_UNKNOWN ? place : other;
}
