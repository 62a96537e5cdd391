/* SPDX-License-Identifier: MIT */
/* Where a file has data, and how much room they take.
 *
 * Problem. A file may be longer than what was written to it. du, cp and tar want to know by how
 * much, and where. The inode's server does not know: clients write to objects without it.
 *
 * Way. A file that may have holes says so (ATTR_SPARSE): once somebody has made it longer without
 * writing, written behind its end, punched a hole, or asked for room. Of such a file, all groups
 * that may have a part are asked what they have. Of others nobody is asked: their blocks follow
 * from the size. But the flag comes from mounts, which may lie. So who looks for data in a large
 * file asks in any case: else two sites would compare terabytes of zeroes.
 *
 * Promised blocks (op_fallocate.c) count as room, and are holes for those who look for data.
 *
 * Limits. In snapshots, holes are not told from data. One request to each of these groups for each
 * question: nothing is kept, since a write into a hole tells nobody. What is stored into a mapping
 * counts when the kernel has written it. */
#include "client/client_internal.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/mem.h"

enum { WIDTH = 32, BLOCKS = OBJECT_BYTES / DATA_BLOCK_BYTES };
#define NOWHERE        UINT64_MAX
#define BELIEVED_BYTES (1024 * MIB)

/* What one group has of the file, from a position on. */
struct part {
    uint32_t group;
    uint64_t from; /* position */
    uint64_t stop; /* a moving file: what the group has from here on does not count; 0: all does */
    uint32_t count;
    struct wire_obj_run runs[OBJ_RUNS_MAX];
};

struct map {
    struct client *client;
    struct wire_attr attr; /* of the file */
    struct wire_cap cap;   /* not for OBJ_COUNT */
    uint64_t from;         /* position */
    uint32_t flags;
    uint32_t count;
    struct part *parts;
};

static int map_take(struct part *part, const struct rpc_call *rpc)
{
    struct wire_obj_rep rep;
    struct slice runs;
    if (!rpc_reply_body(rpc, &rep, sizeof rep, &runs) || rep.bytes > runs.bytes ||
        rep.bytes > sizeof part->runs || rep.bytes % sizeof part->runs[0])
        return -ERR_CORRUPT_WIRE;
    memcpy(part->runs, runs.data, rep.bytes);
    part->count = rep.bytes / (uint32_t)sizeof part->runs[0];
    return 0;
}

static may_yield int map_ask_part(void *context, uint32_t index)
{
    const struct map *map = context;
    struct part *part = &map->parts[index];
    struct wire_obj_req req = {
        .session = map->client->session,
        .file = attr_object(&map->attr, 0),
        .index = (uint32_t)(part->from / BLOCKS),
        .offset = (uint32_t)(part->from % BLOCKS) * DATA_BLOCK_BYTES,
        .flags = map->flags,
        .room = part->stop,
        .cap = map->cap,
    };
    struct map_ask call = {
        .type = RPC_OBJ_MAP,
        .route = MAP_ROUTE_GROUP,
        .group = part->group,
        .body = &req,
    };
    int result = client_call(map->client, &call);
    if (result >= 0)
        result = map_take(part, &call.rpc);
    map_ask_fini(&call);
    return result;
}

/* The first object that a group has of the file is the one with this index. */
static void part_init(struct part *part, const struct map *map, uint32_t group, uint64_t index)
{
    const struct file_place *place = &map->attr.place;
    bool has_moved = place->copies != place->before && index < place->moved;
    part->group = group;
    part->from = MAX(map->from, index * BLOCKS);
    part->stop = has_moved && place->moved != UINT32_MAX ? (uint64_t)place->moved * BLOCKS : 0;
}

/* Add the groups of the objects [from, to), which are all of one class. A file may have millions of
 * them, so this ends when it has met each group of that class. seen: by a group's index. */
static void parts_add(struct map *map, const struct map_view *view, bool *seen, uint64_t from,
                      uint64_t to)
{
    const struct file_id file = attr_object(&map->attr, (uint32_t)from);
    const struct map_class *class = map_view_class(view, file.copies);
    uint32_t left = 0;
    for (uint32_t i = 0; i < class->count; i++)
        left += !seen[class->first + i];
    for (uint64_t i = from; i < to && left > 0; i++) {
        const struct map_group *group = map_view_of_object(view, file, (uint32_t)i);
        if (seen[group - view->groups])
            continue;
        seen[group - view->groups] = true;
        left--;
        part_init(&map->parts[map->count++], map, group->id, i);
    }
}

/* Ask all groups that may have a part of the blocks [from, end). End with mem_free(parts). */
static may_yield int map_read(struct map *map, uint64_t end)
{
    const struct file_id both[] = {attr_object(&map->attr, 0), attr_object(&map->attr, UINT32_MAX)};
    uint64_t deadline_ns = client_deadline_ns(map->client, env_now_ns());
    uint32_t ignored;
    for (uint32_t i = 0; i < 2; i++) {
        int result = map_wait_object(map->client->map, both[i], 0, deadline_ns, &ignored);
        if (result < 0)
            return -EIO;
    }
    const struct map_view *view = map_client_view(map->client->map);
    const uint64_t from = map->from / BLOCKS, to = div_up(end, BLOCKS);
    const uint64_t moved = MIN((uint64_t)map->attr.place.moved, to);
    bool *seen = mem_zalloc(view->header->group_count);
    map->parts =
        mem_alloc((view->header->group_count - view->header->meta_groups) * sizeof map->parts[0]);
    map->count = 0;
    parts_add(map, view, seen, from, moved);
    parts_add(map, view, seen, MAX(from, moved), to);
    mem_free(seen);
    const struct gather_width width = {"client-holes", WIDTH};
    return gather_each(map->count, width, map_ask_part, map);
}

/* ---- how much -------------------------------------------------------------------------------- */

int client_count_blocks(struct client *client, struct wire_attr *attr)
{
    if (!(attr->flags & ATTR_SPARSE) || (attr->flags & ATTR_INLINE) || !S_ISREG(attr->mode) ||
        client_is_past(attr->ino))
        return 0;
    struct map map = {.client = client, .attr = *attr, .flags = OBJ_COUNT};
    struct client_inode *inode = client_inode_take(client, attr->ino);
    int result = behind_settle(inode);
    if (result == 0)
        result = map_read(&map, attr->blocks / (DATA_BLOCK_BYTES / 512));
    uint64_t blocks = 0;
    for (uint32_t i = 0; result == 0 && i < map.count; i++)
        blocks += map.parts[i].count ? map.parts[i].runs[0].blocks : 0;
    if (result == 0)
        attr->blocks = blocks * (DATA_BLOCK_BYTES / 512);
    mem_free(map.parts);
    client_inode_put(inode);
    return result;
}

/* ---- where ----------------------------------------------------------------------------------- */

/* The first position from `at` on that is data. NOWHERE: none. */
static uint64_t next_data(const struct map *map, uint64_t at)
{
    uint64_t found = NOWHERE;
    for (uint32_t i = 0; i < map->count; i++) {
        const struct part *part = &map->parts[i];
        for (uint32_t run = 0; run < part->count; run++) {
            if (part->runs[run].first + part->runs[run].blocks <= at)
                continue;
            found = MIN(found, MAX(part->runs[run].first, at));
            break;
        }
    }
    return found;
}

/* The end of the run that covers the position; the position itself: none does. */
static uint64_t run_end(const struct map *map, uint64_t at)
{
    for (uint32_t i = 0; i < map->count; i++) {
        const struct part *part = &map->parts[i];
        for (uint32_t run = 0; run < part->count; run++) {
            const struct wire_obj_run *found = &part->runs[run];
            if (found->first <= at && at < found->first + found->blocks)
                return found->first + found->blocks;
        }
    }
    return at;
}

/* Behind this position, a group may have more than it has told. */
static uint64_t known_until(const struct map *map)
{
    uint64_t until = NOWHERE;
    for (uint32_t i = 0; i < map->count; i++) {
        const struct part *part = &map->parts[i];
        if (part->count == OBJ_RUNS_MAX)
            until =
                MIN(until, part->runs[part->count - 1].first + part->runs[part->count - 1].blocks);
    }
    return until;
}

/* Positions up to end. *ret_at: end if there is none. */
static may_yield int find(struct client_inode *inode, uint64_t end, bool hole, uint64_t *ret_at)
{
    uint64_t at = *ret_at;
    bool again = true;
    while (again) {
        struct map map = {.client = inode->client,
                          .attr = inode->attr,
                          .cap = inode->reads.mac ? inode->reads : inode->writes,
                          .from = at};
        int result = map_read(&map, end);
        if (result == 0)
            result = client_inode_refresh(inode);
        bool moved = memcmp(&map.attr.place, &inode->attr.place, sizeof map.attr.place) != 0;
        if (result < 0 || moved)
            mem_free(map.parts);
        if (result < 0)
            return result;
        if (moved)
            continue; /* what groups said may have been about copies that are no more */
        uint64_t until = known_until(&map);
        if (hole) {
            uint64_t next;
            while (at < MIN(end, until) && (next = run_end(&map, at)) > at)
                at = next;
        } else {
            at = MIN(next_data(&map, at), end);
        }
        again = hole && at < end && at >= until;
        mem_free(map.parts);
    }
    *ret_at = MIN(at, end);
    return 0;
}

int client_seek(struct client_file *file, uint64_t offset, bool hole, uint64_t *ret_offset)
{
    struct client_inode *inode = client_inode_get(file->inode);
    int result = behind_settle(inode);
    if (result == 0)
        result = client_inode_refresh(inode);
    uint64_t size = inode->attr.size, at = offset / DATA_BLOCK_BYTES;
    uint64_t end = div_up(size, DATA_BLOCK_BYTES);
    const bool doubts = !hole && size > BELIEVED_BYTES;
    bool is_sparse = ((inode->attr.flags & ATTR_SPARSE) || doubts) && !client_inode_inline(inode) &&
                     !client_is_past(inode->ino);
    if (result == 0 && offset >= size)
        result = -ENXIO;
    if (result == 0 && is_sparse)
        result = find(inode, end, hole, &at);
    else if (result == 0 && hole)
        at = end;
    if (result == 0 && at == end && !hole)
        result = -ENXIO;
    if (result == 0)
        *ret_offset = MIN(MAX(at * DATA_BLOCK_BYTES, offset), size);
    client_inode_put(inode);
    return result;
}
