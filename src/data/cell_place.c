/* SPDX-License-Identifier: MIT */
/* Where cells lie.
 *
 * Problem. A server may have devices of two kinds. What is packed has rested, so it belongs on
 * dense ones, and leaves the fast ones to groups (map/placement.c). Devices differ in size, come
 * later, and get full.
 *
 * Each cell of a pack is on another host. There it is on the best of the host's devices: a dense
 * one with room, else a fast one, else a dense one that is nearly full. Hosts, and devices of the
 * same rank, are chosen at random by the room that they have left. So a new device takes most of
 * the new cells, and all get full at the same time, whatever their sizes are.
 *
 * The first cell is on the server of the primary, where those who read ask for it.
 *
 * CP1. Full dense devices do not keep packs from being made: these go to fast ones. They take less
 *      room there than the copies that they replace.
 * CP2. A cell on a fast device moves to a dense one of its host as soon as that has room. This is
 *      twice the room that CP1 asks for, so that no cell moves to and fro.
 * CP3. A device that is nearly full is chosen only if no other host is left. So room counts for
 *      more than a rack of its own.
 *
 * Limits. What is known of room is some seconds old. If a cell finds none, its pack is made anew
 * later. A cell that shares a rack because of CP3 stays there. */
#include "base/mem.h"
#include "base/plant.h"
#include "data/packer.h"
#include "map/placement.h"

#define ROOM_BYTES (64 * MIB) /* several cells may be on their way to the same device */
enum { ROOMY_PART = 8 /* of a target, which is free */ };

static bool takes(const struct map_node *node)
{
    return node->state == MAP_NODE_UP && node->intent == MAP_NODE_KEEP;
}

static uint64_t room_of(const uint64_t *room, const struct map_node *node)
{
    return room ? room[node->id] : node->size_bytes;
}

/* How good a place it is, among the devices of its host. 0: it is none. */
static uint32_t rank(const uint64_t *room, const struct map_node *node)
{
    if (!takes(node))
        return 0;
    return !node->dense ? 2 : room_of(room, node) >= ROOM_BYTES ? 3 : 1; /* CP1 */
}

uint64_t data_pack_choose(const struct map_view *view, const uint64_t *room, uint64_t key,
                          uint16_t *targets, uint32_t count, uint64_t missing)
{
    const uint32_t node_count = view->header->node_count;
    struct placement_node *nodes = mem_alloc(node_count * sizeof *nodes);
    struct placement_node *roomy = mem_alloc(node_count * sizeof *roomy);
    uint32_t taken[PACK_CELLS_MAX], taken_count = 0;
    uint8_t best[MAP_NODES_MAX + 1] = {0}; /* by host */
    uint64_t placed = 0;
    for (uint32_t i = 0; i < node_count; i++)
        best[view->nodes[i].host] =
            (uint8_t)MAX(best[view->nodes[i].host], rank(room, &view->nodes[i]));
    for (uint32_t i = 0; i < node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        const uint32_t here = rank(room, node);
        const uint64_t weight = 1 + room_of(room, node) / MIB;
        placement_node_init(&nodes[i], node, here > 0 && here == best[node->host] ? weight : 0);
        roomy[i] = nodes[i];
        if (room_of(room, node) < ROOM_BYTES)
            roomy[i].weight = 0;
        for (uint32_t c = 0; c < count; c++) {
            if (!(missing >> c & 1) && targets[c] == node->id)
                taken[taken_count++] = i;
        }
    }
    for (uint32_t c = 0; c < count; c++) {
        if (!(missing >> c & 1))
            continue;
        int32_t chosen = placement_choose(roomy, node_count, key, taken, taken_count);
        if (chosen < 0) /* CP3 */
            chosen = placement_choose(nodes, node_count, key, taken, taken_count);
        if (chosen < 0 || nodes[chosen].weight == 0)
            break;
        placed |= 1ull << c;
        targets[c] = (uint16_t)nodes[chosen].node;
        taken[taken_count++] = (uint32_t)chosen;
    }
    mem_free(roomy);
    mem_free(nodes);
    return placed;
}

void data_cells_look(struct data_service *service)
{
    const struct map_view *view = map_client_view(service->asker.map);
    uint16_t dense[MAP_NODES_MAX + 1] = {0}; /* by host: its dense device with the most room */
    uint64_t most[MAP_NODES_MAX + 1] = {0};
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        const uint64_t room = group_host_free_bytes(service->host, node);
        service->room[node->id] = room;
        if (!node->dense || !takes(node) || room < 2 * ROOM_BYTES || room <= most[node->host] ||
            PLANT(DATA_CELLS_STAY))
            continue;
        most[node->host] = room;
        dense[node->host] = (uint16_t)node->id;
    }
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        service->better[node->id] = node->dense || !takes(node) ? 0 : dense[node->host]; /* CP2 */
    }
}

/* A target with little room gives all away: it would have to wait for the room that packs make. */
uint32_t data_cell_home(const struct data_service *service)
{
    const uint32_t here = rpc_identity(service->rpc)->node;
    const struct map_node *node = map_view_node(map_client_view(service->asker.map), here);
    if (!node || !takes(node))
        return 0;
    if (service->better[here])
        return service->better[here];
    return group_free_bytes(service->store) >= node->size_bytes / ROOMY_PART ? here : 0;
}
