/* SPDX-License-Identifier: MIT */
/* The mover: files of a metadata group get as many copies as their volumes are to have.
 *
 * While the map names a volume whose number has changed (map_volume.since), each group of metadata
 * goes through its inodes, and has those moved that are not where they should be (relocate.c). Then
 * it tells the map leader, again and again, until the map says that all are done.
 *
 * A request that began by an older map may still make a file in the old place. So what is told is a
 * walk that found nothing, and that began LATE_NS after the map had come (W4 in
 * map/machine_volume.c). The rows that it saw are on media by then, since nobody looks again.
 *
 * One file moves at a time in each process, so that programs notice little. A mount that is silent
 * for a moment keeps its write lease: the file moves later, for SPARE_NS. Its delegated directories
 * are not spared. A new primary begins anew.
 *
 * A file that fails keeps no other waiting. Half a copy cannot be given back, since programs write
 * to it. So files that seem too large for the room that is left move last: the others may make room
 * for them. They are tried in the end, because they may be mostly holes.
 *
 * A file that is half moved needs the groups of both numbers. So no move begins while one of the
 * new groups is away, and of the files that seem too large only one is left without room. */
#include "meta/relocate.h"

#include <sys/stat.h>

#include "base/log.h"
#include "group/job.h"
#include "meta/op.h"

enum { BATCH = 256 };
#define LATE_NS  (META_OP_PATIENCE_NS + NS_PER_S)
#define PAUSE_NS (2 * NS_PER_S)
#define SPARE_NS (30 * NS_PER_S) /* for so long, silent mounts are not fenced for a move */

struct walk {
    uint64_t from;  /* the inode with which it goes on; 0: that was all */
    bool takes_all; /* also files that seem too large */
    bool passed;    /* over such a file */
    bool is_full;   /* one that was tried has found no room */
    int64_t moved;  /* files */
    int error;      /* of the last file that failed */
};

struct found {
    uint64_t ino;
    uint32_t volume;
    bool begun; /* its move */
    bool fits;
};

/* The newest map by which files have to move; 0: none. */
static uint64_t newest_change(const struct meta_service *service)
{
    const struct map_view *view = map_client_view(service->map);
    uint64_t newest = 0;
    for (uint32_t i = 0; view && i < view->header->volume_count; i++)
        newest = MAX(newest, view->volumes[i].since);
    return newest;
}

static bool is_off(const struct meta_group *mg, const struct disk_inode *row)
{
    const struct file_place wanted = relocate_new(mg->service, row->volume);
    return S_ISREG(row->mode) &&
           (row->place.copies != wanted.copies || row->place.before != wanted.before);
}

/* Of all targets that may be members of groups, as of some seconds ago. */
static uint64_t room_bytes(const struct meta_service *service)
{
    const struct map_view *view = map_client_view(service->map);
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        if (node->state == MAP_NODE_UP && node->intent == MAP_NODE_KEEP && !node->dense)
            bytes += group_host_free_bytes(service->host, node);
    }
    return bytes;
}

static bool fits(const struct meta_group *mg, const struct disk_inode *row, uint64_t room)
{
    const uint32_t copies = relocate_new(mg->service, row->volume).copies;
    return MAX(row->size, row->promised) <= room / MAX(copies, 1u);
}

/* The next files that have to move. */
static may_yield int find_some(struct meta_group *mg, struct walk *walk, struct found found[BATCH])
{
    const uint64_t room = room_bytes(mg->service);
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key key_from, end;
    struct slice key, value;
    struct disk_inode row;
    uint64_t seen_seq = 0;
    int count = 0, result;
    key_of_ino(&key_from, mg->id, META_TABLE_INODE, walk->from);
    key_table_only(&end, mg->id, META_TABLE_INODE + 1);
    group_iter_seek(iter, key_slice(&key_from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0) {
        if (value.bytes != sizeof row)
            continue; /* fsck tells */
        memcpy(&row, value.data, sizeof row);
        walk->from = key_ino(key) + 1;
        if (!is_off(mg, &row))
            continue;
        const struct found file = {key_ino(key), row.volume, row.place.copies != row.place.before,
                                   fits(mg, &row, room)};
        if (walk->takes_all || file.fits)
            found[count++] = file;
        else
            walk->passed = true;
        if (count == BATCH)
            break;
    }
    group_iter_free(iter);
    if (result == 0)
        walk->from = 0;
    return result < 0 ? result : count;
}

/* 1: it has moved; 0: there was nothing to do, since it is being deleted, say; or an error. */
static may_yield int move_file(struct meta_group *mg, uint64_t ino, bool spares)
{
    static const struct meta_verb verb = {.type = RPC_RELOCATE, .change = op_relocate};
    const struct group_host *host = mg->service->host;
    struct wire_meta_rep rep = {0};
    int result = 0, steps = 0;
    while (result == 0 && !rep.eof && !mg->dead) {
        fiber_mutex_lock(&mg->service->move_mutex);
        const bool may = group_job_may(host, MAP_JOB_COPIES);
        if (may)
            result = meta_serve_self(mg, &verb, ino, spares, &rep);
        fiber_mutex_unlock(&mg->service->move_mutex);
        steps += may && !rep.eof;
        if (!may) {
            const uint64_t wait_ns = group_job_wait_ns(host, MAP_JOB_COPIES);
            fiber_sleep(wait_ns ? MIN(wait_ns, PAUSE_NS) : PAUSE_NS);
        }
    }
    return result < 0 ? result : steps > 0;
}

static bool may_begin(const struct meta_group *mg, const struct walk *walk,
                      const struct found *file)
{
    const struct map_view *view = map_client_view(mg->service->map);
    const struct map_class *to =
        map_view_class(view, relocate_new(mg->service, file->volume).copies);
    for (uint32_t i = to->first; i < to->first + to->count; i++) {
        if (view->groups[i].primary == 0)
            return false;
    }
    return file->fits || !walk->is_full;
}

/* Errors of the group; those of files are in the walk. */
static may_yield int walk_once(struct meta_group *mg, struct walk *walk, bool spares)
{
    struct found found[BATCH];
    while (walk->from != 0 && !mg->dead) {
        int count = find_some(mg, walk, found);
        if (count < 0)
            return count;
        for (int i = 0; i < count; i++) {
            const bool may = found[i].begun || may_begin(mg, walk, &found[i]);
            int result = may ? move_file(mg, found[i].ino, spares) : -ERR_BUSY;
            walk->is_full |= result == -ERR_NO_SPACE && !found[i].fits;
            walk->error = result < 0 ? result : walk->error;
            walk->moved += MAX(result, 0);
        }
    }
    return 0;
}

/* Walk until all files were tried. How many the last walk has moved, or an error: -ERR_BUSY if a
 * file's writer is silent, say. */
static may_yield int64_t move_all(struct meta_group *mg, bool spares)
{
    struct walk walk = {0};
    int result;
    do {
        walk = (struct walk){.from = 1, .takes_all = walk.passed && walk.moved == 0};
        result = walk_once(mg, &walk, spares);
    } while (result == 0 && walk.passed);
    return result < 0 ? result : walk.error < 0 ? walk.error : walk.moved;
}

static may_yield void mover_fiber(void *arg)
{
    struct meta_group *mg = arg;
    uint64_t seen_ns = 0, wanted = 0, version = 0, newest;
    while (!mg->dead && (newest = newest_change(mg->service)) != 0) {
        if (wanted != newest) {
            wanted = newest;
            seen_ns = env_now_ns();
        }
        uint64_t begun_ns = env_now_ns();
        uint64_t by = map_client_view(mg->service->map)->header->version;
        int64_t moved = version >= wanted ? 0 : move_all(mg, begun_ns < seen_ns + SPARE_NS);
        if (moved < 0)
            log_info("meta-move", "group=%u error=%s effect=\"tried again later\"", mg->id,
                     error_name((int)moved));
        if (moved == 0 && begun_ns >= seen_ns + LATE_NS && !mg->dead && group_flush(mg->group) == 0)
            version = MAX(version, by);
        if (version >= wanted && !mg->dead)
            map_client_tell_moved(mg->service->map, mg->id, version);
        if (moved <= 0)
            fiber_sleep(PAUSE_NS);
    }
    mg->moving = false;
    meta_group_put(mg);
}

void meta_mover_kick(struct meta_group *mg)
{
    if (mg->moving || mg->dead || newest_change(mg->service) == 0)
        return;
    mg->moving = true;
    meta_group_get(mg);
    fiber_spawn("meta-mover", mover_fiber, mg);
}
