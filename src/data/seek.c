/* SPDX-License-Identifier: MIT */
/* Cells that a live host has lost.
 *
 * Problem. A device may lose rows, or come back empty. The cells that were there are gone then, and
 * their host does not know that it ever had them. A reader would notice, one day. Until then the
 * pack survives fewer losses than it should.
 *
 * Way. Each primary asks the hosts whether they have the cells of its groups: once a day, and soon
 * after their process was started anew, since a device changes only then. A host answers from its
 * rows, which are a thousandth of the bytes. What is missing is made anew like damaged cells.
 *
 *     rounds      which hosts are due -> packs of all groups, in order -> questions, by host
 *     a host      asked in this process --a day, or it has another process--> due
 *
 * A host stays due if it did not answer, or if more is missing than can be noted at a time
 * (data_pack_damaged). Status counts those cells, too.
 *
 * Not here. Bytes that have changed: the scrub of their host finds them. */
#include <stdlib.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/packed.h"

#define FIRST_NS (60 * NS_PER_S)
#define LOOK_NS  (30 * NS_PER_S)
#define DAY_NS   (86400 * NS_PER_S)
#define REST_NS  (5 * NS_PER_MS) /* after each question: programs come first */
enum { SOUGHT_MAX = 8192, IDLE_SHARE = 10 };

struct sought {
    struct cell_sought cell;
    uint32_t target;
};

struct seek_host {
    uint64_t incarnation; /* of the process that was asked last, */
    uint64_t asked_ns;    /* and when that was */
    bool due;             /* in this round */
    bool stays_due;
    bool silent; /* in this round */
};

struct seek {
    struct data_service *service;
    struct seek_host hosts[MAP_NODES_MAX + 1]; /* by target */
    struct sought *sought;                     /* to be asked for next */
    uint32_t count;
    uint32_t missing; /* in this round */
    uint32_t unnoted; /* of these */
};

/* ---- questions ------------------------------------------------------------------------------- */

static int by_target(const void *a, const void *b)
{
    const struct sought *left = a, *right = b;
    return left->target < right->target ? -1 : left->target > right->target;
}

/* The pack may have gone meanwhile, or the cell may have moved. */
static may_yield int note_missing(struct seek *seek, const struct sought *sought)
{
    const struct cell_id *id = &sought->cell.id;
    struct disk_data_pack pack;
    int result = data_pack_look(seek->service, id->group, id->pack, &pack);
    if (result <= 0)
        return result;
    if (pack.live == 0 || id->cell >= data_pack_cells(&pack) ||
        pack.targets[id->cell] != sought->target || PLANT(DATA_CELLS_UNSOUGHT))
        return 0;
    seek->missing++;
    if (data_pack_damaged(data_group_of(seek->service, id->group), id->pack, id->cell))
        return 0;
    seek->hosts[sought->target].stays_due = true;
    seek->unnoted++;
    seek->service->cells->unnoted = MAX(seek->service->cells->unnoted, seek->unnoted);
    return 0;
}

/* Cells of one target. */
static may_yield int ask(struct seek *seek, const struct sought *sought, uint32_t count)
{
    struct cell_sought cells[CELLS_ASKED_MAX];
    uint8_t there[CELLS_ASKED_MAX];
    assert(count > 0 && count <= CELLS_ASKED_MAX);
    for (uint32_t i = 0; i < count; i++)
        cells[i] = sought[i].cell;
    int result = cell_look(seek->service, sought->target, cells, count, there);
    for (uint32_t i = 0; i < count && result >= 0; i++) {
        if (!there[i])
            result = note_missing(seek, &sought[i]);
    }
    return result;
}

/* Ask for all that was gathered. */
static may_yield void ask_all(struct seek *seek)
{
    struct sought *sought = seek->sought;
    qsort(sought, seek->count, sizeof sought[0], by_target);
    for (uint32_t i = 0, end; i < seek->count; i = end) {
        struct seek_host *host = &seek->hosts[sought[i].target];
        for (end = i + 1; end < seek->count && end < i + CELLS_ASKED_MAX &&
                          sought[end].target == sought[i].target;)
            end++;
        if (host->silent)
            continue;
        host->silent = ask(seek, sought + i, end - i) < 0;
        host->stays_due |= host->silent;
        fiber_sleep(REST_NS);
    }
    seek->count = 0;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

/* Gather cells of the group's packs behind *from that lie on hosts that are due. 1: there are more;
 * 0: there are not. */
static may_yield int gather(struct seek *seek, uint32_t group, struct data_key *from)
{
    const struct data_key end = data_pack_key(group, UINT64_MAX);
    struct store_iter *iter = data_iter_take(seek->service, seek->service->store);
    struct disk_data_pack pack;
    struct slice key, value;
    uint64_t number;
    int result = 1;
    store_iter_seek(iter, data_key_slice(from));
    while (seek->count + PACK_CELLS_MAX <= SOUGHT_MAX &&
           (result = store_iter_next(iter, data_key_slice(&end), &key, &value)) == 1) {
        if (data_pack_parse(key, value, &number, &pack) < 0 || pack.live == 0) /* P2 in packed.c */
            continue;
        *from = data_pack_key(group, number + 1);
        for (uint32_t c = 0; c < data_pack_cells(&pack); c++) {
            if (seek->hosts[pack.targets[c]].due)
                seek->sought[seek->count++] = (struct sought){
                    {{number, group, c}, data_pack_cell_bytes(&pack) / DATA_BLOCK_BYTES, 0},
                    pack.targets[c]};
        }
    }
    data_iter_give(seek->service, iter);
    return result;
}

static may_yield int look_at_groups(struct seek *seek)
{
    struct data_service *service = seek->service;
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&service->groups, &count);
    int result = 0;
    for (uint64_t i = 0; i < count && result >= 0; i++) {
        const uint32_t id = container_of(nodes[i], struct data_group, node)->id;
        struct data_key from = data_pack_key(id, 0);
        struct group *group;
        do {
            if (group_find_serving(service->host, MAP_GROUP_DATA, id, 0, false, &group) < 0)
                break;
            result = gather(seek, id, &from);
            if (result == 1)
                ask_all(seek);
        } while (result == 1);
    }
    mem_free(nodes);
    if (result == 0)
        ask_all(seek);
    return result;
}

/* Which hosts are to be asked now? */
static bool any_due(struct seek *seek, const struct map_view *view)
{
    bool any = false;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        struct seek_host *host = &seek->hosts[node->id];
        host->stays_due = host->silent = false;
        host->due = node->state == MAP_NODE_UP && (host->incarnation != node->incarnation ||
                                                   env_now_ns() >= host->asked_ns + DAY_NS);
        any |= host->due;
    }
    return any;
}

static may_yield void look(struct seek *seek)
{
    struct map_view *view = map_view_get(map_client_view(seek->service->asker.map));
    seek->sought = mem_alloc(SOUGHT_MAX * sizeof seek->sought[0]);
    seek->count = seek->missing = 0; /* a round that has failed leaves some */
    int result = look_at_groups(seek);
    for (uint32_t i = 0; i < view->header->node_count && result >= 0; i++) {
        const struct map_node *node = &view->nodes[i];
        struct seek_host *host = &seek->hosts[node->id];
        if (host->due && !host->stays_due)
            *host = (struct seek_host){.incarnation = node->incarnation, .asked_ns = env_now_ns()};
    }
    if (seek->missing > 0)
        log_warn("data-cells-missing",
                 "cells=%u why=\"their servers do not have them\" effect=\"they are made anew\"",
                 seek->missing);
    mem_free(seek->sought);
    map_view_put(view);
}

void cell_seek_fiber(void *arg)
{
    struct seek *seek = mem_zalloc(sizeof *seek);
    uint64_t pause_ns = FIRST_NS;
    seek->service = arg;
    for (;;) {
        fiber_sleep(pause_ns);
        const uint64_t began_ns = env_now_ns();
        const struct map_view *view = map_client_view(seek->service->asker.map);
        seek->unnoted = 0;
        if (seek->service->packs && view && any_due(seek, view))
            look(seek);
        seek->service->cells->unnoted = seek->unnoted;
        pause_ns = MAX(LOOK_NS, (env_now_ns() - began_ns) * IDLE_SHARE);
    }
}
