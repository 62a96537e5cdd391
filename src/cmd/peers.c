/* SPDX-License-Identifier: MIT */
/* The other servers of this machine's cluster.
 *
 * Problem. An operator goes to the machine whose server has died. Commands there know the address
 * of that server, and it does not answer.
 *
 * Way. DIR/peers has addresses of other servers. `join` notes those of its token. Each later
 * command asks the own server for the map, and renews the note. If the own server is silent, the
 * command asks the noted ones. The server itself keeps no note: a service may not write to DIR.
 *
 * Invariants.
 *  P1 A map counts only if it is of the cluster in DIR/store-id. A noted machine may have joined
 *     another cluster since, and the user may have a key for that one, too.
 *
 * Limits. The note is as old as the last command that the owner of DIR has run on this machine.
 *
 * Not here: the note that a mount keeps (mount_servers.h). */
#include "cmd/peers.h"

#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/report.h"
#include "cmd/serve.h"
#include "cmd/status_internal.h"
#include "env/linux.h"
#include "map/address.h"
#include "map/map.h"
#include "session/text_file.h"

enum rank { RANK_VOTER, RANK_UP, RANK_DOUBTFUL, RANK_NONE };

struct search {
    struct format_uuid cluster;
    struct session_seeds own, noted;
    struct session_seeds answering; /* of the noted ones, if no own one answers */
    struct session_seeds current;   /* the peers by a map */
};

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

static void add_once(struct session_seeds *seeds, const struct net_addr *addr)
{
    for (uint32_t i = 0; i < seeds->count; i++) {
        if (memcmp(&seeds->addrs[i], addr, sizeof *addr) == 0)
            return;
    }
    if (seeds->count < PEERS_MAX)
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
                add_once(seeds, &addrs.at[link]);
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

/* ---- the note of a server's machine ---------------------------------------------------------- */

void peers_note(const char *dir, const struct session_seeds *peers)
{
    dir = dir ? dir : serve_default_dir();
    const char *before = serve_noted(dir, "peers");
    char text[PEERS_TEXT_MAX];
    peers_print(peers, text);
    if (peers->count == 0 || (before && strcmp(text, before) == 0))
        return;
    struct stat status;
    const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return;
    if (fstat(fd, &status) == 0 && linux_file_is_own(&status, S_IWGRP | S_IWOTH) &&
        flock(fd, LOCK_EX | LOCK_NB) == 0) /* after a failure, the next command tries again */
        (void)!text_file_write(report_text("%s/peers", dir), report_text("%s\n", text), 0644);
    close(fd);
}

/* Adds those to answering that have a map of our cluster (P1). */
static may_yield void ask(struct search *search, struct rpc *rpc, const struct session_seeds *seeds,
                          struct session_seeds *answering)
{
    const struct wire_map_get_req request = {.version = 0};
    struct status_question questions[SESSION_SEEDS_MAX];
    for (uint32_t i = 0; i < seeds->count; i++)
        questions[i] = (struct status_question){.addr = seeds->addrs[i],
                                                .call = {.type = RPC_MAP_GET, .body = &request}};
    status_ask_all(rpc, questions, seeds->count);
    for (uint32_t i = 0; i < seeds->count; i++) {
        struct wire_map_get_rep reply;
        struct map_view *map = status_answer_map(&questions[i], &reply);
        if (map && memcmp(&map->header->cluster, &search->cluster, sizeof search->cluster) == 0) {
            const struct map_node *own =
                map_node_at(map->nodes, map->header->node_count, &search->own.addrs[0]);
            peers_add(map, own ? own->host : 0, &search->current);
            answering->addrs[answering->count++] = seeds->addrs[i];
        }
        if (map)
            map_view_put(map);
        rpc_call_fini(&questions[i].call);
    }
}

static may_yield int search_fiber(void *context)
{
    struct search *search = context;
    struct session_seeds own_answering = {0};
    struct rpc *rpc;
    const int result = session_rpc(0, &rpc);
    if (result < 0)
        return result;
    rpc_set_cluster(rpc, &search->cluster); /* else the first answer would choose it */
    ask(search, rpc, &search->own, &own_answering);
    if (own_answering.count == 0)
        ask(search, rpc, &search->noted, &search->answering);
    return 0;
}

/* The command itself reports a bad address, or a missing key. */
const char *peers_locate(const char *dir)
{
    dir = dir ? dir : serve_default_dir();
    const char *own = serve_addresses(dir), *why;
    struct search search = {0};
    struct format_uuid store;
    if (!own || !serve_noted_store(dir, &search.cluster, &store) ||
        session_parse_seeds(own, &search.own, &why) < 0)
        return own;
    (void)!session_parse_seeds(serve_noted(dir, "peers"), &search.noted, &why); /* else none */
    if (session_run("peers", search_fiber, &search) < 0)
        return own;
    peers_note(dir, &search.current);
    if (search.answering.count == 0)
        return own;
    char others[PEERS_TEXT_MAX];
    peers_print(&search.answering, others);
    return report_text("%s", others);
}
