/* SPDX-License-Identifier: MIT */
/* Where a file has data: questions of servers that are no clients. Promised blocks count, too. */
#include "base/errors.h"
#include "base/mem.h"
#include "data/data.h"
#include "env/gather.h"
#include "format/disk_data.h"

enum { ASK_WIDTH = 32 };

struct search {
    struct map_asker *asker;
    struct file_id file;
    uint64_t from; /* block of the file, */
    uint64_t stop; /* and the first that does not count; 0: all do */
    uint64_t deadline_ns;
    uint32_t *groups;
    uint64_t *found; /* by group: the first block, UINT64_MAX: none */
};

/* Runs that one group has; returns how many. */
static may_yield int ask_group(const struct search *search, uint32_t group,
                               struct wire_obj_run runs[OBJ_RUNS_MAX])
{
    const struct wire_obj_req body = {
        .file = search->file,
        .index = (uint32_t)(search->from / DATA_OBJECT_BLOCKS),
        .offset = (uint32_t)(search->from % DATA_OBJECT_BLOCKS) * DATA_BLOCK_BYTES,
        .flags = OBJ_ROOM,
        .room = search->stop,
    };
    struct map_ask ask = {
        .type = RPC_OBJ_MAP,
        .route = MAP_ROUTE_GROUP,
        .group = group,
        .body = &body,
        .deadline_ns = search->deadline_ns,
    };
    struct wire_obj_rep reply;
    struct slice tail;
    int result = map_ask(search->asker, &ask);
    if (result >= 0) {
        bool whole = rpc_reply_body(&ask.rpc, &reply, sizeof reply, &tail) &&
                     reply.bytes <= tail.bytes && reply.bytes % sizeof runs[0] == 0 &&
                     reply.bytes <= OBJ_RUNS_MAX * sizeof runs[0];
        result = whole ? (int)(reply.bytes / sizeof runs[0]) : -ERR_CORRUPT_WIRE;
    }
    if (result > 0)
        memcpy(runs, tail.data, reply.bytes);
    map_ask_fini(&ask);
    return result;
}

int data_map_object(struct map_asker *asker, struct file_id file, uint64_t from,
                    uint64_t deadline_ns, struct wire_obj_run runs[OBJ_RUNS_MAX])
{
    uint32_t group, index = (uint32_t)(from / DATA_OBJECT_BLOCKS);
    const struct search search = {.asker = asker,
                                  .file = file,
                                  .from = from,
                                  .stop = (index + 1ull) * DATA_OBJECT_BLOCKS,
                                  .deadline_ns = deadline_ns};
    int result = map_wait_object(asker->map, file, index, deadline_ns, &group);
    return result < 0 ? result : ask_group(&search, group, runs);
}

static may_yield int find_in_group(void *context, uint32_t index)
{
    const struct search *search = context;
    struct wire_obj_run runs[OBJ_RUNS_MAX];
    int result = ask_group(search, search->groups[index], runs);
    search->found[index] = result > 0 ? runs[0].first : UINT64_MAX;
    return MIN(result, 0);
}

int data_next_object(struct map_asker *asker, struct file_id file, uint32_t index,
                     uint64_t deadline_ns, uint32_t *ret_index)
{
    struct wire_obj_run runs[OBJ_RUNS_MAX];
    uint64_t from = (uint64_t)index * DATA_OBJECT_BLOCKS, first = UINT64_MAX;
    int result = data_map_object(asker, file, from, deadline_ns, runs);
    *ret_index = index;
    if (result != 0)
        return MIN(result, 0); /* there it is, as in most files */
    const struct map_view *view = map_client_view(asker->map);
    const struct map_class class = *map_view_class(view, file.copies);
    struct search search = {.asker = asker,
                            .file = file,
                            .from = from,
                            .deadline_ns = deadline_ns,
                            .groups = mem_alloc(class.count * sizeof search.groups[0]),
                            .found = mem_alloc(class.count * sizeof search.found[0])};
    for (uint32_t i = 0; i < class.count; i++)
        search.groups[i] = view->groups[class.first + i].id;
    result = gather_each(class.count, (struct gather_width){"data-find", ASK_WIDTH}, find_in_group,
                         &search);
    for (uint32_t i = 0; i < class.count && result == 0; i++)
        first = MIN(first, search.found[i]);
    mem_free(search.groups);
    mem_free(search.found);
    *ret_index = first == UINT64_MAX ? UINT32_MAX : (uint32_t)(first / DATA_OBJECT_BLOCKS);
    return result;
}
