/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_PEERS_H
#define CFS_CMD_PEERS_H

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

/* The rest is for commands on a server's machine, outside a reactor. dir is the server's directory;
 * NULL: where init puts it. */

/* Note these addresses of other servers. Nothing happens if dir is not the caller's, or if the note
 * cannot be written. */
void peers_note(const char *dir, const struct session_seeds *peers);
/* The addresses to ask, with commas between them: those of the server, or those of
 * others if only these answer. It waits two seconds at most. The text lives as long as the program.
 * NULL: dir has no server. */
const char *peers_locate(const char *dir);

#endif
