/* SPDX-License-Identifier: MIT */
/* Upgrades: the format level of a cluster.
 *
 * Problem. Programs are replaced one machine at a time while the cluster serves, and the operator
 * may want the old ones back. So two versions work together, and the new one must leave nothing on
 * a disk that the old one cannot read. Yet formats have to change.
 *
 * Picture. A program knows two levels (format/level.h). The map names the one that is written.
 *
 *     programs    old old old    new old old    new new new               new new new
 *     level            1      <->     1      <->     1      --finalize-->      2
 *
 * Invariants.
 *  V1 Nobody writes or sends what a level adds before it has heard that the cluster is there.
 *  V2 The level rises by one, in one command, and never falls. The command does nothing unless the
 *     map shows every target up with a program that knows the level. After it, no process with an
 *     older program is entered as up. So such a process never has a lease at that level.
 *  V3 A server hears the level from the map, and from each message of a node (net/level.h). So it
 *     knows the level before it takes anything of that level, however old its map is.
 *  V4 When a server hears a level, it journals that at once (store/level.h). So a disk that has
 *     anything of a level says so, and an older program does not open it.
 *  V5 A server whose program is older than the level ends. The others refuse its HELLO and tell it
 *     the level. If it is a voter, it applies no command after the one that has raised the level.
 *  V6 Clients of the level before are served on: they have no disks of the cluster. Each gets only
 *     what its program knows (I7 in net/rpc.c). The other site is such a client, so sites upgrade
 *     and finalize independently.
 *
 * Crash cases. A server that is stopped during finalize has a disk of the level before. The new
 * program opens it and hears the level. The old one opens it too, and ends by V5.
 *
 * Limits. A version cannot be skipped. Clients that are two levels behind a server's program are
 * refused. */
#include "base/errors.h"
#include "base/plant.h"
#include "map/admin.h"
#include "map/map_internal.h"

bool map_node_holds_back(const struct map_node *node, uint32_t level)
{
    return node->intent != MAP_NODE_REMOVE && (node->state != MAP_NODE_UP || node->level < level);
}

int machine_may_finalize(const struct map_view *view, uint32_t level)
{
    if (level != view->header->level + 1)
        return -EINVAL;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        if (map_node_holds_back(&view->nodes[i], level) && !PLANT(LEVEL_FINALIZE_EARLY))
            return -ERR_WRONG_VERSION;
    }
    return 0;
}

int machine_finalize(struct map_draft *draft, uint32_t level)
{
    if (machine_may_finalize(draft->view, level) < 0)
        return -ERR_CAS_FAILED;
    draft->header->level = level;
    return 0;
}
