/* SPDX-License-Identifier: MIT */
#include "cmd/mount_servers.h"

#include <unistd.h>

#include "cmd/peers.h"
#include "map/address.h"
#include "map/map.h"

_Static_assert(PEERS_TEXT_MAX <= 4096, "a kill does not tear a write within one page");

int mount_servers_init(struct mount_servers *servers, int fd, const char *addresses,
                       const char **ret_why)
{
    char text[PEERS_TEXT_MAX] = "";
    const char *why;
    *servers = (struct mount_servers){.fd = fd};
    if (pread(fd, text, sizeof text - 1, 0) <= 0 ||
        session_parse_seeds(text, &servers->seeds, &why) < 0)
        return session_parse_seeds(addresses, &servers->seeds, ret_why);
    servers->seeds.text = addresses;
    return 0;
}

/* The first seeds stay in front while they are up: a firewall may hide other servers. */
void mount_servers_now(const struct mount_servers *servers, struct session_seeds *ret_seeds)
{
    const struct map_view *view = map_client_view(servers->map);
    *ret_seeds = servers->seeds;
    if (!view)
        return;
    ret_seeds->count = 0;
    for (uint32_t i = 0; i < servers->seeds.count && ret_seeds->count < PEERS_MAX / 2; i++) {
        const struct net_addr *addr = &servers->seeds.addrs[i];
        const struct map_node *node = map_node_at(view->nodes, view->header->node_count, addr);
        if (node && node->state == MAP_NODE_UP)
            ret_seeds->addrs[ret_seeds->count++] = *addr;
    }
    peers_add(view, 0, ret_seeds);
}

static may_yield void follow_fiber(void *arg)
{
    const struct mount_servers *servers = arg;
    for (uint64_t version = 0; map_client_wait_newer(servers->map, version, 0) == 0;) {
        struct session_seeds seeds;
        char text[PEERS_TEXT_MAX] = "";
        version = map_client_view(servers->map)->header->version;
        mount_servers_now(servers, &seeds);
        peers_print(&seeds, text);
        (void)!pwrite(servers->fd, text, sizeof text, 0); /* else the older note stays */
    }
}

void mount_servers_follow(struct mount_servers *servers, struct map_client *map)
{
    servers->map = map;
    fiber_spawn("mount-servers", follow_fiber, servers);
}
