/* SPDX-License-Identifier: MIT */
/* By which names the kernel knows inodes.
 *
 * Problem. Who may call chmod, chown and utimes, or take a name out of a sticky directory, depends
 * on the owner. The kernel goes by the last owner that it heard of (setattr_prepare,
 * __check_sticky), even if it was told that the attributes are out of date. If another mount has
 * changed the owner, the new one would get EPERM.
 *
 * Way. We remember the last name of each inode that the kernel got. A LOOKUP brings attributes. So
 * when the attributes are recalled, the name expires too, and the kernel asks before it uses it.
 * A file's name is never valid for longer than its attributes (valid.c).
 *
 * Limits. Of a file with several names only the last one expires; the others do when their lease
 * ends. So does the name of a directory whose attributes were not leased. The table of files has
 * a fixed size: what was displaced is not known. Directories are in inodes.c. */
#include "front/fuse/names.h"

#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "front/fuse/root.h"

#define EXPIRE_NS (5 * NS_PER_MS) /* it waits for who changes names in the directory */

uint64_t fuse_hash_place(const struct client_place *place)
{
    return place ? hash_bytes(place->name.data, place->name.bytes, place->dir) : 0;
}

void fuse_looked_set(struct fuse_looked *row, const struct client_place *place, uint64_t ino)
{
    row->ino = ino;
    row->dir = place->dir;
    row->bytes = (uint32_t)place->name.bytes;
    row->expired = false;
    memcpy(row->name, place->name.data, place->name.bytes);
}

bool fuse_looked_is(const struct fuse_looked *row, const struct client_place *place)
{
    return row->dir == place->dir && slice_equal(slice_of(row->name, row->bytes), place->name);
}

/* ---- files ------------------------------------------------------------------------------- */

static struct fuse_looked *find(struct fuse_names *names, uint64_t ino)
{
    uint64_t first = round_down(hash_u64(ino) % FUSE_NAMES, FUSE_NAME_WAYS);
    for (uint64_t i = first; i < first + FUSE_NAME_WAYS; i++) {
        if (names->rows[i].ino == ino)
            return &names->rows[i];
    }
    return NULL;
}

static void note(struct fuse_names *names, const struct client_place *place, uint64_t ino)
{
    struct fuse_looked *row = find(names, ino);
    if (!row) {
        uint64_t first = round_down(hash_u64(ino) % FUSE_NAMES, FUSE_NAME_WAYS);
        row = &names->rows[first + names->turn++ % FUSE_NAME_WAYS];
    }
    fuse_looked_set(row, place, ino);
    names->at[fuse_hash_place(place) % FUSE_NAMES] = (uint16_t)(row - names->rows);
}

/* NULL: nothing is known to be there. */
static struct fuse_looked *find_at(struct fuse_names *names, const struct client_place *place)
{
    struct fuse_looked *row = &names->rows[names->at[fuse_hash_place(place) % FUSE_NAMES]];
    return row->ino && fuse_looked_is(row, place) ? row : NULL;
}

static void forget(struct fuse_looked *row)
{
    if (row)
        row->ino = 0;
}

/* ---- files and directories --------------------------------------------------------------- */

void fuse_note_name(const struct fuse_request *request, const struct client_place *place,
                    const struct wire_attr *attr)
{
    struct fuse_front *front = request->front;
    const struct client_place there = {request->node, place->name};
    fuse_sure_name_leads(front, &(struct client_place){request->head.nodeid, place->name},
                         attr->ino);
    if (S_ISDIR(attr->mode)) {
        forget(find_at(&front->files, &there));
        fuse_dir_note(front, &there, attr);
    } else {
        fuse_dir_gone(front, &there);
        note(&front->files, &there, attr->ino);
    }
}

void fuse_note_moved(struct fuse_front *front, const struct client_place *from,
                     const struct client_place *to, bool exchanged)
{
    struct fuse_looked *moved = find_at(&front->files, from), *other = find_at(&front->files, to);
    const uint64_t moved_ino = moved ? moved->ino : 0, other_ino = other ? other->ino : 0;
    forget(other);
    if (moved_ino)
        note(&front->files, to, moved_ino);
    if (other_ino && exchanged)
        note(&front->files, from, other_ino);
    fuse_dirs_moved(front, from, to, exchanged);
}

void fuse_note_gone(struct fuse_front *front, const struct client_place *place)
{
    fuse_dir_gone(front, place);
    forget(find_at(&front->files, place));
}

uint64_t fuse_ino_at(struct fuse_front *front, const struct client_place *place)
{
    const struct fuse_looked *file = find_at(&front->files, place);
    const struct fuse_inode *dir = fuse_dir_at(front, place);
    return file ? file->ino : dir ? dir->attr.ino : 0;
}

void fuse_expire_name(struct fuse_front *front, uint64_t ino)
{
    struct fuse_inode *row = fuse_inode_find(front, ino);
    struct fuse_inode *dir = row && S_ISDIR(row->attr.mode) ? row : NULL;
    struct fuse_looked *file = dir ? NULL : find(&front->files, ino);
    bool *expired = dir && dir->placed ? &dir->expired : file ? &file->expired : NULL;
    if (!expired || *expired || !front->expires)
        return;
    const struct client_place place =
        dir ? dir->place : (struct client_place){file->dir, slice_of(file->name, file->bytes)};
    if (!fuse_may_be_valid(front,
                           &(struct client_place){fuse_ino_of(front, place.dir), place.name}))
        return;
    *expired = true;
    struct fuse_notice *notice = fuse_forget_name(front, place.dir, place.name, FUSE_EXPIRE_ONLY);
    (void)fuse_notice_await(notice, env_now_ns() + EXPIRE_NS);
    fuse_notice_put(notice);
}
