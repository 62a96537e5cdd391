/* SPDX-License-Identifier: MIT */
#include "cmd/mount_servers.h"

#include <sys/stat.h>
#include <unistd.h>

#include "cmd/mount_point.h"

enum { KEY_OFFSET = 4096 };
static_assert(PEERS_TEXT_MAX <= 4096 && sizeof(struct keys_held) == 4096,
              "a kill does not tear a write within one page");

static void write_key(const struct mount_servers *servers)
{
    if (fchmod(servers->fd, 0600) == 0) /* after a failure, the next daemon needs the file */
        (void)!pwrite(servers->fd, &servers->key, sizeof servers->key, KEY_OFFSET);
}

/* A map has come, so a server has accepted the key. */
static void note(void *context, const struct session_seeds *now)
{
    const struct mount_servers *servers = context;
    char text[PEERS_TEXT_MAX] = "";
    peers_print(now, text);
    (void)!pwrite(servers->fd, text, sizeof text, 0); /* else the older note stays */
    write_key(servers);
}

int mount_servers_init(struct mount_servers *servers, int fd, const char *addresses,
                       const char **ret_why)
{
    char text[PEERS_TEXT_MAX] = "";
    struct session_seeds *seeds = &servers->watch.seeds;
    const char *why;
    *servers = (struct mount_servers){.fd = fd, .watch = {.note = note, .context = servers}};
    (void)!pread(fd, &servers->key, sizeof servers->key, KEY_OFFSET); /* else there is none */
    keys_hold(&servers->key);
    if (pread(fd, text, sizeof text - 1, 0) <= 0 || session_parse_seeds(text, seeds, &why) < 0)
        return session_parse_seeds(addresses, seeds, ret_why);
    seeds->text = addresses;
    seeds->spare_count = seeds->count - 1; /* the best ones are in front */
    return 0;
}

void mount_servers_note_key(struct mount_servers *servers, const struct format_uuid *cluster,
                            const char *place)
{
    const bool is_first = !servers->key.text[0];
    keys_settle(cluster);
    if (place && mount_would_hide(place, servers->key.path))
        servers->key.path[0] = '\0';
    if (is_first)
        write_key(servers);
}
