/* SPDX-License-Identifier: MIT */
/* The directories that the kernel has.
 *
 * Problem. A kernel has a directory in one place only. It may fail to follow if another mount has
 * moved the directory (moved.c), so we have to know that place. And programs go on with a directory
 * that was removed: it is their working directory, or they have just come by. Servers know nothing
 * of it any more, and say ESTALE. A local file system shows an empty directory without links.
 *
 * Way. A table has a row for each directory, from the first answer about it until the kernel has
 * forgotten it. The row has the place, and the last attributes.
 *
 * A *stand-in* is a second node for a directory. The kernel takes it for a new one, and so has
 * nothing to move. Requests about it are served as if they named the directory.
 *
 * Invariants.
 * D1. The kernel keeps nothing of a stand-in, nor of the names in it. No notification reaches them.
 * D2. A change of names in a stand-in is told to the kernel like one by another mount (changed.c).
 * D3. A row that is not unsure has the directory in which the kernel has it.
 * D4. A relaxed mount says ESTALE of a removed directory. Its kernel may have come by an old name.
 *
 * Crash. The next daemon knows only the directories that are looked up again.
 *
 * Limits. A row takes some 250 bytes. The kernel itself has four times as much for a directory. */
#include "front/fuse/dirs.h"

#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "base/plant.h"
#include "client/past.h"
#include "front/fuse/fuse_internal.h"

#define STAND_INS 0xffffffff00000000ull /* among the hashes that snapshots have for numbers */

enum { DEPTH_MAX = 4096 }; /* unsure rows may make a circle */

struct fuse_dir *fuse_dir_find(const struct fuse_front *front, uint64_t node)
{
    struct htable_node *found = htable_first(&front->dirs.by_node, node);
    return found ? container_of(found, struct fuse_dir, by_node) : NULL;
}

struct fuse_dir *fuse_dir_at(const struct fuse_front *front, const struct client_place *place)
{
    struct htable_node *found = htable_first(&front->dirs.by_place, fuse_hash_place(place));
    for (; found; found = htable_next(found)) {
        struct fuse_dir *dir = container_of(found, struct fuse_dir, by_place);
        if (dir->place.dir == place->dir && slice_equal(dir->place.name, place->name))
            return dir;
    }
    return NULL;
}

/* ---- places ---------------------------------------------------------------------------------- */

static void unplace(struct fuse_front *front, struct fuse_dir *dir)
{
    if (!dir || !dir->placed)
        return;
    htable_remove(&front->dirs.by_place, &dir->by_place);
    dir->placed = false;
}

static void free_name(struct fuse_dir *dir)
{
    mem_free((void *)(uintptr_t)dir->place.name.data);
}

static void put_at(struct fuse_front *front, struct fuse_dir *dir, const struct client_place *place)
{
    struct fuse_dir *there = fuse_dir_at(front, place);
    dir->expired = false;
    if (there == dir)
        return;
    unplace(front, there);
    unplace(front, dir);
    void *name = mem_alloc(place->name.bytes);
    memcpy(name, place->name.data, place->name.bytes);
    free_name(dir);
    dir->place = (struct client_place){place->dir, slice_of(name, place->name.bytes)};
    dir->placed = true;
    htable_insert(&front->dirs.by_place, &dir->by_place, fuse_hash_place(place));
}

static struct fuse_dir *dir_new(struct fuse_front *front, uint64_t node,
                                const struct wire_attr *attr)
{
    struct fuse_dir *dir = mem_alloc(sizeof *dir);
    *dir = (struct fuse_dir){.attr = *attr};
    htable_insert(&front->dirs.by_node, &dir->by_node, node);
    return dir;
}

void fuse_dir_note(struct fuse_front *front, const struct client_place *place,
                   const struct wire_attr *attr)
{
    struct fuse_dir *dir = fuse_dir_find(front, attr->ino);
    dir = dir ? dir : dir_new(front, attr->ino, attr);
    dir->unsure = false;
    put_at(front, dir, place);
}

void fuse_dirs_moved(struct fuse_front *front, const struct client_place *from,
                     const struct client_place *to, bool exchanged)
{
    struct fuse_dir *moved = fuse_dir_at(front, from), *other = fuse_dir_at(front, to);
    unplace(front, other);
    if (moved)
        put_at(front, moved, to);
    if (other && exchanged)
        put_at(front, other, from);
}

void fuse_dir_gone(struct fuse_front *front, const struct client_place *place)
{
    unplace(front, fuse_dir_at(front, place));
}

bool fuse_dir_is_elsewhere(const struct fuse_front *front, uint64_t node, uint64_t parent)
{
    const struct fuse_dir *dir = fuse_dir_find(front, node);
    return dir && (dir->unsure || dir->place.dir != parent);
}

bool fuse_dir_is_above(const struct fuse_front *front, uint64_t node, uint64_t below)
{
    for (uint32_t depth = 0; depth < DEPTH_MAX && below != node; depth++) {
        const struct fuse_dir *dir = fuse_dir_find(front, below);
        if (!dir)
            return false;
        below = dir->place.dir;
    }
    return below == node;
}

/* ---- lives ----------------------------------------------------------------------------------- */

void fuse_dir_told(struct fuse_front *front, uint64_t node, const struct wire_attr *attr,
                   uint64_t lookups)
{
    struct fuse_dir *dir = S_ISDIR(attr->mode) ? fuse_dir_find(front, node) : NULL;
    if (!dir)
        return;
    dir->attr = *attr;
    dir->lookups += lookups;
}

void fuse_dir_forget(struct fuse_front *front, uint64_t node, uint64_t lookups)
{
    struct fuse_dir *dir = fuse_dir_find(front, node);
    if (!dir)
        return;
    dir->lookups -= MIN(dir->lookups, lookups);
    if (dir->lookups > 0)
        return;
    unplace(front, dir);
    htable_remove(&front->dirs.by_node, &dir->by_node);
    free_name(dir);
    mem_free(dir);
}

uint64_t fuse_stand_in(struct fuse_front *front, const struct client_place *place,
                       const struct wire_attr *attr)
{
    if (front->dirs.stand_ins == 0) /* the kernel may have those of an earlier daemon */
        front->dirs.stand_ins = (uint32_t)env_entropy_u64();
    const uint64_t node = STAND_INS | front->dirs.stand_ins++;
    put_at(front, dir_new(front, node, attr), place);
    return node;
}

bool fuse_is_stand_in(const struct fuse_front *front, uint64_t node)
{
    const struct fuse_dir *dir = node >= STAND_INS ? fuse_dir_find(front, node) : NULL;
    return dir && dir->attr.ino != node;
}

/* ---- removed directories --------------------------------------------------------------------- */

static struct fuse_dir *removable(const struct fuse_request *request)
{
    const bool stale = client_options_of(request->front->client)->believe_ns || /* D4 */
                       client_is_past(request->head.nodeid) || PLANT(FUSE_REMOVED_STALE);
    return stale ? NULL : fuse_dir_find(request->front, request->node);
}

struct wire_attr *fuse_dir_remains(const struct fuse_request *request)
{
    struct fuse_dir *dir = removable(request);
    if (!dir)
        return NULL;
    dir->attr.nlink = 0;
    dir->attr.flags = 0;
    return &dir->attr;
}

int fuse_dir_error(struct fuse_request *request)
{
    struct client *client = request->front->client;
    const uint32_t opcode = request->head.opcode;
    struct wire_attr attr;
    if (opcode == FUSE_RENAME || opcode == FUSE_RENAME2 || opcode == FUSE_LINK)
        return client_options_of(client)->believe_ns ? -ESTALE
                                                     : -ENOENT; /* it may be the other inode */
    if (!removable(request) ||
        client_getattr(client, &request->cred, request->head.nodeid, &attr) != -ESTALE)
        return -ESTALE;
    return opcode == FUSE_GETXATTR || opcode == FUSE_REMOVEXATTR ? -ENODATA : -ENOENT;
}
