/* SPDX-License-Identifier: MIT */
#include "cmd/mount_servers.h"

#include <sys/stat.h>
#include <unistd.h>

#include "map/address.h"
#include "map/map.h"
#include "session/peers.h"

enum { KEY_OFFSET = 4096 };
_Static_assert(PEERS_TEXT_MAX <= 4096 && sizeof(struct keys_held) == 4096,
               "a kill does not tear a write within one page");

int mount_servers_init(struct mount_servers *servers, int fd, const char *addresses,
                       const char **ret_why)
{
    char text[PEERS_TEXT_MAX] = "";
    const char *why;
    *servers = (struct mount_servers){.fd = fd};
    (void)!pread(fd, &servers->key, sizeof servers->key, KEY_OFFSET); /* else there is none */
    keys_hold(&servers->key);
    if (pread(fd, text, sizeof text - 1, 0) <= 0 ||
        session_parse_seeds(text, &servers->seeds, &why) < 0)
        return session_parse_seeds(addresses, &servers->seeds, ret_why);
    servers->seeds.text = addresses;
    servers->seeds.spare_count = servers->seeds.count - 1; /* the best ones are in front */
    return 0;
}

void mount_servers_note_key(struct mount_servers *servers, const struct format_uuid *cluster)
{
    keys_settle(cluster);
    if (fchmod(servers->fd, 0600) == 0) /* after a failure, the next daemon needs the file */
        (void)!pwrite(servers->fd, &servers->key, sizeof servers->key, KEY_OFFSET);
}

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
void mount_servers_now(const struct mount_servers *servers, struct session_seeds *ret_seeds)
{
    const struct map_view *view = map_client_view(servers->map);
    *ret_seeds = servers->seeds;
    if (!view)
        return;
    struct session_seeds up = *ret_seeds;
    keep_those_up(view, &up, PEERS_MAX / 2);
    peers_add(view, 0, &up);
    keep_those_up(view, &up, PEERS_MAX);
    if (up.count > 0)
        *ret_seeds = up;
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
