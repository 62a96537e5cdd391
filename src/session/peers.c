/* SPDX-License-Identifier: MIT */
/* The other servers of this machine's cluster.
 *
 * Problem. An operator goes to the machine whose server has died. Commands there know the address
 * of that server, and it does not answer.
 *
 * Way. DIR/peers has addresses of other servers. `join` notes those of its token. Each later
 * command, and the library, asks them after the own server, and renews the note from its first map.
 * The server itself keeps no note: a service may not write to DIR.
 *
 * A mount or a gateway may outlive all servers that it was given. It renews its note with each map.
 *
 * Invariants.
 *  P1 A map counts only if it is of the cluster in DIR/store-id. A noted machine may have joined
 *     another cluster since, and the user may have a key for that one, too.
 *
 * Limits. A server's note is as old as the last command that the owner of DIR has run there.
 *
 * Not here: where a mount keeps its note (cmd/mount_servers.h). */
#include "session/peers.h"

#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "env/linux.h"
#include "map/address.h"
#include "map/map.h"
#include "session/serve_dir.h"
#include "session/text.h"
#include "session/text_file.h"

enum rank { RANK_VOTER, RANK_UP, RANK_DOUBTFUL, RANK_NONE };

/* ---- lists ----------------------------------------------------------------------------------- */

/* Voters come first: one of them lives in a cluster that works. */
static enum rank rank_of(const struct map_node *node)
{
    const bool votes = node->voter == MAP_VOTER_FULL;
    if (node->intent == MAP_NODE_REMOVE || (!votes && node->target != 0))
        return RANK_NONE;
    if (node->state != MAP_NODE_UP || node->intent != MAP_NODE_KEEP)
        return RANK_DOUBTFUL;
    return votes ? RANK_VOTER : RANK_UP;
}

static void add_once(struct session_seeds *seeds, const struct net_addr *addr, uint32_t count_max)
{
    for (uint32_t i = 0; i < seeds->count; i++) {
        if (memcmp(&seeds->addrs[i], addr, sizeof *addr) == 0)
            return;
    }
    if (seeds->count < count_max)
        seeds->addrs[seeds->count++] = *addr;
}

void peers_add(const struct map_view *map, uint32_t but_host, struct session_seeds *seeds)
{
    for (enum rank rank = RANK_VOTER; rank < RANK_NONE; rank++) {
        for (uint32_t i = 0; i < map->header->node_count && seeds->count < PEERS_MAX; i++) {
            struct net_addrs addrs;
            if (rank_of(&map->nodes[i]) != rank || map->nodes[i].host == but_host)
                continue;
            map_node_addrs(&map->nodes[i], &addrs);
            for (uint32_t link = 0; link < addrs.count; link++)
                add_once(seeds, &addrs.at[link], PEERS_MAX);
        }
    }
}

void peers_print(const struct session_seeds *seeds, char text[PEERS_TEXT_MAX])
{
    *text = '\0';
    for (uint32_t i = 0; i < MIN(seeds->count, (uint32_t)PEERS_MAX); i++) {
        if (i > 0)
            *text++ = ',';
        net_addr_print(&seeds->addrs[i], text);
        text += strlen(text);
    }
}

/* ---- a process that lives long --------------------------------------------------------------- */

static void keep_those_up(const struct map_view *view, struct session_seeds *seeds,
                          uint32_t count_max)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < seeds->count && count < count_max; i++) {
        const struct map_node *node =
            map_node_at(view->nodes, view->header->node_count, &seeds->addrs[i]);
        if (node && node->state == MAP_NODE_UP)
            seeds->addrs[count++] = seeds->addrs[i];
    }
    seeds->count = count;
    seeds->spare_count = 0;
}

/* The first seeds stay in front. A server that is down may be of another cluster by now. */
void peers_now(const struct peers_watch *watch, struct session_seeds *ret_seeds)
{
    const struct map_view *view = map_client_view(watch->map);
    *ret_seeds = watch->seeds;
    if (!view)
        return;
    struct session_seeds up = *ret_seeds;
    keep_those_up(view, &up, PEERS_MAX / 2);
    peers_add(view, 0, &up);
    keep_those_up(view, &up, PEERS_MAX);
    if (up.count > 0)
        *ret_seeds = up;
}

static may_yield void watch_fiber(void *arg)
{
    const struct peers_watch *watch = arg;
    for (uint64_t version = 0; map_client_wait_newer(watch->map, version, 0) == 0;) {
        struct session_seeds seeds;
        version = map_client_view(watch->map)->header->version;
        peers_now(watch, &seeds);
        watch->note(watch->context, &seeds);
    }
}

void peers_watch_start(struct peers_watch *watch, struct map_client *map)
{
    watch->map = map;
    fiber_spawn("peers-watch", watch_fiber, watch);
}

/* ---- the note -------------------------------------------------------------------------------- */

static void write_note(const char *dir, const char *text, uint32_t mode)
{
    struct stat status;
    const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return;
    if (fstat(fd, &status) == 0 && linux_file_is_own(&status, S_IWGRP | S_IWOTH) &&
        flock(fd, LOCK_EX | LOCK_NB) == 0) { /* after a failure, the next caller tries again */
        (void)!text_file_write(text_format("%s/" PEERS_FILE, dir), text_format("%s\n", text), mode);
        (void)flock(fd, LOCK_UN); /* the library's program may have forked meanwhile */
    }
    close(fd);
}

void peers_note(const char *dir, const struct session_seeds *peers, uint32_t mode)
{
    struct mem_heap *texts = mem_heap_new(true), *usual = mem_heap_set(texts);
    const char *before = serve_noted(dir, PEERS_FILE);
    char text[PEERS_TEXT_MAX];
    peers_print(peers, text);
    if (strcmp(text, before ? before : "") != 0)
        write_note(dir, text, mode);
    mem_heap_set(usual);
    mem_heap_destroy(texts);
}

void peers_recall(const char *dir, struct session_seeds *seeds)
{
    const uint32_t given = seeds->count;
    struct session_seeds noted;
    const char *why;
    if (session_parse_seeds(serve_noted(dir, PEERS_FILE), &noted, &why) < 0)
        return;
    for (uint32_t i = 0; i < noted.count; i++)
        add_once(seeds, &noted.addrs[i], SESSION_SEEDS_MAX);
    seeds->spare_count = given > 0 ? seeds->count - given : 0;
}

void peers_of_server(const char *dir, struct session_seeds *seeds)
{
    struct format_uuid cluster, store;
    dir = dir ? dir : serve_default_dir();
    if (!serve_noted_store(dir, &cluster, &store))
        return;
    seeds->cluster = cluster; /* P1 */
    seeds->server_dir = dir;
    peers_recall(dir, seeds);
}

void peers_renew(const struct session_seeds *seeds, const struct map_view *map)
{
    if (!seeds->server_dir)
        return;
    const struct map_node *own = map_node_at(map->nodes, map->header->node_count, &seeds->addrs[0]);
    struct session_seeds peers = {0};
    peers_add(map, own ? own->host : 0, &peers);
    peers_note(seeds->server_dir, &peers, PEERS_SERVER_MODE);
}
