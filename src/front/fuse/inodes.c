/* SPDX-License-Identifier: MIT */
/* The inodes that the kernel has, but for regular files with a name.
 *
 * Problem. A kernel has a directory in one place only. It may fail to follow if another mount has
 * moved the directory (moved.c), so we have to know that place. And programs go on with inodes that
 * were removed: a working directory, an open pipe, a link that they have just come by. Without a
 * pin (pins.c), servers say ESTALE. A local file system shows an inode without links.
 *
 * Way. A table has a row for each such inode, from the first answer about it until the kernel has
 * forgotten it. The row has the last attributes, the place of a directory, and the target of a link
 * that was read. A target lies where a directory has its name. If it is longer, it goes on in rows
 * that the kernel does not know, and place.dir is the node of the next one.
 *
 * A regular file gets a row only when this mount removes it, or closes it after its removal. The
 * kernel forgets it at once, unless a program has it by O_PATH. Its bytes are not kept.
 *
 * A *stand-in* is a second node for a directory. The kernel takes it for a new one, and so has
 * nothing to move. Requests about it are served as if they named the directory.
 *
 * No server tells a mount that a snapshot was removed. The kernel would keep all that it has seen
 * of it until memory is short, and so would the mount. So for each snapshot that the kernel gets,
 * we ask whether two older ones of that volume are still there. It forgets those that are not.
 *
 * Invariants.
 * D1. The kernel keeps nothing of a stand-in, nor of the names in it. No recall reaches them.
 * D2. A change of names in a stand-in is told to the kernel like one by another mount (changed.c).
 * D3. A row that is not unsure has the directory in which the kernel has it.
 * D4. A relaxed mount says ESTALE of a removed inode. Its kernel may have come by an old name.
 * D5. Nobody counts the answers about a regular file. Its row goes with the next FORGET, so it has
 *     one only if the kernel has the file.
 * D6. A rename moves the entry that its thread has found. Another thread may have been told since
 *     that the name leads elsewhere, or nowhere. So if a place has had several directories that
 *     the kernel still has, each of them is unsure afterwards.
 *
 * Crash. All rows lie in the kept memory, which grows for them (keep.c). An answer that the next
 * daemon repeats may count twice, and the row stays. So do the rows of half a target.
 *
 * Limits. A row takes some 500 bytes. The kernel itself has twice as much for an inode. Free rows
 * are used again, but their memory stays until the mount ends. If the system does not let the kept
 * memory grow, further rows end with the daemon. The kernel takes a stand-in for another directory
 * also for flock and inotify. */
#include "front/fuse/inodes.h"

#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "base/plant.h"
#include "client/past.h"
#include "front/fuse/keep.h"

#define STAND_INS 0xffffffff00000000ull /* among the hashes that snapshots have for numbers */

enum { DEPTH_MAX = 4096 }; /* unsure rows may make a circle */
enum { CHECKS_PER_SNAPSHOT = 2 };
enum { ANNEX_ROWS = KEEP_ANNEX_BYTES / sizeof(struct fuse_inode) };

struct fuse_inode *fuse_inode_find(const struct fuse_front *front, uint64_t node)
{
    struct htable_node *found = htable_first(&front->inodes.by_node, node);
    return found ? container_of(found, struct fuse_inode, by_node) : NULL;
}

/* The next directory that is at the place, or was there last. after: NULL for the first. */
static struct fuse_inode *next_at(const struct fuse_front *front, const struct client_place *place,
                                  struct fuse_inode *after)
{
    struct htable_node *found = after
                                    ? htable_next(&after->by_place)
                                    : htable_first(&front->inodes.by_place, fuse_hash_place(place));
    for (; found; found = htable_next(found)) {
        struct fuse_inode *dir = container_of(found, struct fuse_inode, by_place);
        if (dir->place.dir == place->dir && slice_equal(dir->place.name, place->name))
            return dir;
    }
    return NULL;
}

struct fuse_inode *fuse_dir_at(const struct fuse_front *front, const struct client_place *place)
{
    struct fuse_inode *dir = next_at(front, place, NULL);
    while (dir && !dir->placed)
        dir = next_at(front, place, dir);
    return dir;
}

/* ---- places ---------------------------------------------------------------------------------- */

static bool lists_snapshots(const struct fuse_front *front, uint64_t dir)
{
    struct past_id id;
    return client_is_past(dir) && client_past_find(front->client, dir, &id) &&
           id.snapshot == META_SNAPSHOTS;
}

static bool has_place(const struct fuse_inode *row)
{
    return S_ISDIR(row->attr.mode) && row->place.name.bytes > 0;
}

static void place_insert(struct fuse_front *front, struct fuse_inode *dir)
{
    htable_insert(&front->inodes.by_place, &dir->by_place, fuse_hash_place(&dir->place));
    list_init(&dir->link);
    if (dir->placed && lists_snapshots(front, dir->place.dir)) {
        list_push_back(&front->inodes.snapshots, &dir->link);
        front->inodes.checks_due += CHECKS_PER_SNAPSHOT;
    }
}

static void unplace(struct fuse_inode *dir)
{
    if (!dir || !dir->placed)
        return;
    list_remove(&dir->link);
    dir->placed = false;
}

static void place_remove(struct fuse_front *front, struct fuse_inode *row)
{
    unplace(row);
    if (has_place(row))
        htable_remove(&front->inodes.by_place, &row->by_place);
}

static void put_at(struct fuse_front *front, struct fuse_inode *dir,
                   const struct client_place *place)
{
    struct fuse_inode *there = fuse_dir_at(front, place);
    dir->expired = false;
    if (there == dir)
        return;
    unplace(there);
    place_remove(front, dir);
    dir->place.dir = place->dir;
    assert(place->name.bytes <= sizeof dir->name); /* a server has found or made it */
    dir->place.name =
        slice_of(memmove(dir->name, place->name.data, place->name.bytes), place->name.bytes);
    dir->placed = true;
    place_insert(front, dir);
}

static void row_give(struct fuse_front *front, struct fuse_inode *row)
{
    __atomic_store_n(&row->is_used, 0, __ATOMIC_RELEASE);
    list_push_front(&front->inodes.free, &row->link);
}

static void row_resume(struct fuse_front *front, struct fuse_inode *row)
{
    row->place.name.data = row->name;
    row->expired = false; /* the kernel may not have been told */
    row->placed = row->placed && !fuse_dir_at(front, &row->place);
    htable_insert(&front->inodes.by_node, &row->by_node, row->node);
    if (has_place(row))
        place_insert(front, row);
}

static void rows_adopt(struct fuse_front *front, struct fuse_inode *rows, uint32_t count)
{
    for (uint32_t i = count; i-- > 0;) {
        if (rows[i].is_used)
            row_resume(front, &rows[i]);
        else
            row_give(front, &rows[i]);
    }
}

static void annex_adopt(struct fuse_front *front)
{
    struct fuse_inode *rows = fuse_keep_annex(front->options.keep, front->inodes.annexes++);
    rows_adopt(front, rows ? rows : mem_zalloc(KEEP_ANNEX_BYTES), ANNEX_ROWS);
}

static struct fuse_inode *row_take(struct fuse_front *front)
{
    struct keep_memory *memory = front->options.keep->memory;
    if (list_empty(&front->inodes.free) && memory->inodes_top < KEEP_INODES)
        return &memory->inodes[memory->inodes_top++];
    if (list_empty(&front->inodes.free))
        annex_adopt(front);
    return list_entry(list_pop_front(&front->inodes.free), struct fuse_inode, link);
}

static struct fuse_inode *row_new(struct fuse_front *front, uint64_t node,
                                  const struct wire_attr *attr)
{
    struct fuse_inode *dir = row_take(front);
    *dir = (struct fuse_inode){.node = node, .attr = *attr};
    __atomic_store_n(&dir->is_used, 1, __ATOMIC_RELEASE);
    htable_insert(&front->inodes.by_node, &dir->by_node, node);
    return dir;
}

static void row_free(struct fuse_front *front, struct fuse_inode *row)
{
    place_remove(front, row);
    htable_remove(&front->inodes.by_node, &row->by_node);
    row_give(front, row);
}

/* A number that is no inode's. */
static uint64_t node_new(struct fuse_front *front)
{
    uint64_t node;
    do
        node = STAND_INS | front->options.keep->memory->stand_in_count++;
    while (fuse_inode_find(front, node));
    return node;
}

void fuse_dir_note(struct fuse_front *front, const struct client_place *place,
                   const struct wire_attr *attr)
{
    struct fuse_inode *dir = fuse_inode_find(front, attr->ino);
    if (dir && (dir->unsure || dir != fuse_dir_at(front, place)))
        fuse_valid_dir_moves(front, place);
    dir = dir ? dir : row_new(front, attr->ino, attr);
    dir->unsure = false;
    put_at(front, dir, place);
}

/* D6. The kernel moves what it had at the place to another directory. */
static void doubt(struct fuse_front *front, const struct client_place *place)
{
    struct fuse_inode *last = fuse_dir_at(front, place), *dir = NULL;
    while ((dir = next_at(front, place, dir)) != NULL) {
        if (dir->placed || dir->dead || PLANT(FUSE_MOVE_UNDOUBTED))
            continue;
        dir->unsure = true;
        if (last)
            last->unsure = true;
    }
}

void fuse_dirs_moved(struct fuse_front *front, const struct client_place *from,
                     const struct client_place *to, bool exchanged)
{
    struct fuse_inode *moved = fuse_dir_at(front, from), *other = fuse_dir_at(front, to);
    if (from->dir != to->dir)
        doubt(front, from);
    if (from->dir != to->dir && exchanged)
        doubt(front, to);
    unplace(other);
    if (moved)
        put_at(front, moved, to);
    if (other && exchanged)
        put_at(front, other, from);
}

void fuse_dir_gone(struct fuse_front *front, const struct client_place *place)
{
    unplace(fuse_dir_at(front, place));
}

bool fuse_dir_is_elsewhere(const struct fuse_front *front, uint64_t node, uint64_t parent)
{
    const struct fuse_inode *dir = fuse_inode_find(front, node);
    return dir && (dir->unsure || dir->dead || dir->place.dir != parent);
}

bool fuse_dir_is_above(const struct fuse_front *front, uint64_t node, uint64_t below, bool perhaps)
{
    for (uint32_t depth = 0; depth < DEPTH_MAX && below != node; depth++) {
        const struct fuse_inode *dir = fuse_inode_find(front, below);
        if (!dir || (perhaps && dir->unsure))
            return dir != NULL;
        below = dir->place.dir;
    }
    return below == node;
}

/* ---- targets of links ------------------------------------------------------------------------ */

static bool has_piece(const struct fuse_inode *row)
{
    return row && S_ISLNK(row->attr.mode) && row->place.name.bytes > 0;
}

static struct fuse_inode *next_piece(const struct fuse_front *front, const struct fuse_inode *row)
{
    return has_piece(row) ? fuse_inode_find(front, row->place.dir) : NULL;
}

static void target_drop(struct fuse_front *front, struct fuse_inode *row)
{
    struct fuse_inode *piece = next_piece(front, row), *next;
    if (has_piece(row))
        __atomic_store_n(&row->place.name.bytes, 0, __ATOMIC_RELEASE);
    for (; piece; piece = next) {
        next = next_piece(front, piece);
        row_free(front, piece);
    }
}

static void piece_set(struct fuse_inode *row, const char *text, uint32_t bytes, uint64_t next)
{
    row->place.name.data = memcpy(row->name, text, bytes);
    row->place.dir = next;
    __atomic_store_n(&row->place.name.bytes, bytes, __ATOMIC_RELEASE);
}

uint32_t fuse_link_target(const struct fuse_front *front, uint64_t node,
                          char target[META_SYMLINK_MAX])
{
    const struct fuse_inode *row = fuse_inode_find(front, node);
    struct writer writer;
    writer_init(&writer, target, META_SYMLINK_MAX);
    for (; has_piece(row) && writer_ok(&writer); row = next_piece(front, row)) {
        writer_put(&writer, row->name, row->place.name.bytes);
        if (row->place.dir == 0 && writer_ok(&writer))
            return (uint32_t)writer_bytes(&writer);
    }
    return 0;
}

/* The first piece is written last. So the next daemon finds all of the target, or nothing. */
void fuse_link_note(struct fuse_front *front, const struct wire_attr *attr, struct slice target)
{
    char known[META_SYMLINK_MAX];
    const char *text = target.data;
    struct fuse_inode *row = fuse_inode_find(front, attr->ino);
    row = row ? row : row_new(front, attr->ino, attr);
    if (!S_ISLNK(row->attr.mode) ||
        slice_equal(slice_of(known, fuse_link_target(front, attr->ino, known)), target))
        return;
    target_drop(front, row);
    uint64_t next = 0;
    uint32_t left = target.bytes;
    for (; left > META_NAME_MAX; left -= META_NAME_MAX) {
        const struct wire_attr piece = {.ino = node_new(front), .mode = S_IFLNK};
        piece_set(row_new(front, piece.ino, &piece), text + left - META_NAME_MAX, META_NAME_MAX,
                  next);
        next = piece.ino;
    }
    piece_set(row, text, left, next);
}

/* ---- lives ----------------------------------------------------------------------------------- */

void fuse_inode_told(struct fuse_front *front, uint64_t node, const struct wire_attr *attr,
                     uint64_t lookups)
{
    struct fuse_inode *row = fuse_inode_find(front, node);
    if (S_ISREG(attr->mode)) {
        if (row && attr->nlink > 0) /* it is back from the trash */
            row_free(front, row);
        else if (row)
            row->attr = *attr;
        return;
    }
    if (!row && lookups > 0 && !S_ISDIR(attr->mode)) /* a directory comes with its place */
        row = row_new(front, node, attr);
    fuse_rights_note(front, node, attr);
    if (!row)
        return;
    row->attr = *attr;
    row->lookups += lookups;
}

void fuse_inode_forget(struct fuse_front *front, uint64_t node, uint64_t lookups)
{
    struct fuse_inode *row = fuse_inode_find(front, node);
    if (!row)
        return;
    row->lookups -= MIN(row->lookups, lookups);
    if (row->lookups > 0)
        return;
    target_drop(front, row);
    row_free(front, row);
}

void fuse_inodes_init(struct fuse_front *front)
{
    struct fuse_keep *keep = front->options.keep;
    htable_init(&front->inodes.by_node);
    htable_init(&front->inodes.by_place);
    list_init(&front->inodes.free);
    list_init(&front->inodes.snapshots);
    front->inodes.annexes = front->inodes.checks_due = 0;
    for (uint32_t count = fuse_keep_annexes(keep); count > 0; count--)
        annex_adopt(front);
    rows_adopt(front, keep->memory->inodes, keep->memory->inodes_top);
}

/* ---- stand-ins ------------------------------------------------------------------------------- */

uint64_t fuse_stand_in(struct fuse_front *front, const struct client_place *place,
                       const struct wire_attr *attr)
{
    const uint64_t node = node_new(front);
    put_at(front, row_new(front, node, attr), place);
    return node;
}

uint64_t fuse_stand_in_at(const struct fuse_front *front, const struct client_place *place,
                          uint64_t ino)
{
    const struct fuse_inode *dir = fuse_dir_at(front, place);
    return dir && dir->attr.ino == ino && !dir->dead ? dir->node : 0;
}

bool fuse_is_stand_in(const struct fuse_front *front, uint64_t node)
{
    const struct fuse_inode *dir = node >= STAND_INS ? fuse_inode_find(front, node) : NULL;
    return dir && dir->attr.ino != node;
}

/* ---- removed snapshots ----------------------------------------------------------------------- */

/* The snapshot beside this place whose turn it is. NULL: the kernel has none. */
static const struct fuse_inode *next_snapshot(struct fuse_front *front,
                                              const struct client_place *place)
{
    struct fuse_inode *row;
    list_for_each (row, &front->inodes.snapshots, link) {
        if (row->place.dir == place->dir && !slice_equal(row->place.name, place->name)) {
            list_remove(&row->link);
            list_push_back(&front->inodes.snapshots, &row->link);
            return row;
        }
    }
    return NULL;
}

void fuse_check_snapshots(struct fuse_request *request, const struct client_place *place)
{
    struct fuse_front *front = request->front;
    if (!lists_snapshots(front, place->dir))
        return;
    for (uint32_t i = 0; i < CHECKS_PER_SNAPSHOT && front->inodes.checks_due > 0; i++) {
        const struct fuse_inode *row = next_snapshot(front, place);
        if (!row)
            return;
        front->inodes.checks_due--;
        struct fuse_looked old;
        struct wire_attr attr;
        fuse_looked_set(&old, &row->place, row->node);
        const struct slice name = slice_of(old.name, old.bytes);
        const int result = client_lookup(front->client, &request->cred, old.dir, name, &attr);
        if (result == -ENOENT) /* the kernel does it after this request, so nobody waits here */
            fuse_notice_put(fuse_forget_name(front, old.dir, name, 0));
        else if (result < 0)
            return;
    }
}

/* ---- removed inodes -------------------------------------------------------------------------- */

/* D5. The row comes first: the kernel may forget the file while it is asked. */
static may_yield void keep_file(struct fuse_request *request, const struct wire_attr *attr,
                                bool is_sure)
{
    struct fuse_front *front = request->front;
    if (client_options_of(front->client)->believe_ns || PLANT(FUSE_REMOVED_FILE_STALE)) /* D4 */
        return;
    (void)row_new(front, attr->ino, attr);
    if ((!is_sure || request->replied) && !fuse_has_inode(request, attr->ino))
        fuse_inode_forget(front, attr->ino, 0);
}

void fuse_inode_removed(struct fuse_request *request, const struct client_place *place)
{
    const struct wire_attr *attr = &request->remains;
    if (attr->nlink > 0)
        return;
    struct fuse_inode *row = attr->ino ? fuse_inode_find(request->front, attr->ino) : NULL;
    if (row)
        row->attr = *attr;
    else if (S_ISREG(attr->mode))
        keep_file(request, attr, fuse_ino_at(request->front, place) == attr->ino);
}

void fuse_inode_closed(struct fuse_request *request, const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    struct fuse_inode *row = fuse_inode_find(request->front, attr.ino);
    if (row)
        client_show(request->front->client, &row->attr);
    else if (attr.nlink == 0 && S_ISREG(attr.mode))
        keep_file(request, &attr, false);
}

static struct fuse_inode *removable(const struct fuse_request *request)
{
    const bool stale = client_options_of(request->front->client)->believe_ns || /* D4 */
                       client_is_past(request->head.nodeid) || PLANT(FUSE_REMOVED_STALE);
    struct fuse_inode *row = stale ? NULL : fuse_inode_find(request->front, request->node);
    /* A file in use was lost while its mount was cut off. The kernel would go on with its pages. */
    for (enum client_use use = CLIENT_USE_READ; row && use < CLIENT_USES; use++) {
        if (client_uses(request->front->client, row->node, use) > 0)
            return NULL;
    }
    return row;
}

struct wire_attr *fuse_inode_remains(const struct fuse_request *request)
{
    struct fuse_inode *dir = removable(request);
    if (!dir)
        return NULL;
    dir->attr.nlink = 0;
    dir->attr.flags = 0;
    return &dir->attr;
}

int fuse_inode_error(struct fuse_request *request)
{
    struct client *client = request->front->client;
    const uint32_t opcode = request->head.opcode;
    struct wire_attr attr;
    if (opcode == FUSE_RENAME || opcode == FUSE_RENAME2 || opcode == FUSE_LINK)
        return client_options_of(client)->believe_ns ? -ESTALE
                                                     : -ENOENT; /* it may be the other inode */
    const struct fuse_inode *row = removable(request);
    const bool is_dir = row && S_ISDIR(row->attr.mode);
    const bool lacks = opcode == FUSE_GETXATTR || opcode == FUSE_REMOVEXATTR;
    if (!row || !(is_dir || lacks))
        return -ESTALE;
    /* The client may still know it from when it had no name, and was open. */
    const int result = client_getattr(client, &request->cred, request->head.nodeid, &attr);
    if (result != -ESTALE && (result < 0 || attr.nlink > 0))
        return -ESTALE;
    return lacks ? -ENODATA : -ENOENT;
}
