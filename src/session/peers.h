/* SPDX-License-Identifier: MIT */
#ifndef CFS_SESSION_PEERS_H
#define CFS_SESSION_PEERS_H

/* Addresses by which a cluster can be found later, when some servers are down (theory in
 * peers.c). */

#include "session/session.h"

enum { PEERS_MAX = 16, PEERS_TEXT_MAX = PEERS_MAX * NET_ADDR_TEXT_MAX };

/* Add addresses from the map that seeds lacks, until it has PEERS_MAX. The most promising come
 * first. but_host: a node to leave out, or 0. */
struct map_view;
void peers_add(const struct map_view *map, uint32_t but_host, struct session_seeds *seeds);
/* The first PEERS_MAX, with commas between them. */
void peers_print(const struct session_seeds *seeds, char text[PEERS_TEXT_MAX]);

/* Keeps the note of a process up to date. */
struct peers_watch {
    struct session_seeds seeds; /* with which the process begins */
    void (*note)(void *context, const struct session_seeds *now);
    void *context;
    struct map_client *map; /* private */
};
/* Call note with each map, for as long as the caller's reactor runs. watch lives as long. */
void peers_watch_start(struct peers_watch *watch, struct map_client *map);
/* Where to ask now, the most promising first. */
void peers_now(const struct peers_watch *watch, struct session_seeds *ret_seeds);

/* The file in a directory that has such addresses, and its modes. */
#define PEERS_FILE "peers"
enum { PEERS_SERVER_MODE = 0644, PEERS_GATEWAY_MODE = 0600 };
/* Write it. Nothing happens if dir is not the caller's, or if the note cannot be written. It blocks
 * the reactor. */
void peers_note(const char *dir, const struct session_seeds *peers, uint32_t mode);
/* Add its addresses to seeds as spares, as far as there is room. */
void peers_recall(const char *dir, struct session_seeds *seeds);

/* seeds has the addresses of the server in dir. Add its peers, and its cluster. dir is borrowed;
 * NULL: where init puts it. */
void peers_of_server(const char *dir, struct session_seeds *seeds);
/* These seeds have led to this map. If they are of a server, its note is renewed. */
void peers_renew(const struct session_seeds *seeds, const struct map_view *map);

#endif
