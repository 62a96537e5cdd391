/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_RIGHTS_H
#define CFS_MAP_RIGHTS_H

/* What a key allows (theory in rights.c). */

#include "map/map.h"

/* May who has this key send requests of this type now? RPC_HELLO: may he connect? view NULL: there
 * is no map yet. 0; -EKEYREJECTED: it was taken back, or has ended; -EROFS: it only reads;
 * -ERR_BUSY: a newer map has it. */
must_check int map_view_admit(const struct map_view *view, const struct rpc_caller *caller,
                              uint32_t type, uint64_t wall_ns);
/* Does the map that this member of the map group has agreed to say -EKEYREJECTED? It may be ahead
 * of the one that its node follows. */
bool map_server_rejects(const struct map_server *server, const struct rpc_caller *caller,
                        uint64_t wall_ns);
/* The greatest number of a key for mounting, also of one that was taken back. 0: there is none. */
uint64_t map_view_newest_mount_key(const struct map_view *view);
/* The rights of a caller who was admitted. Borrowed as the view. */
const struct map_rights *map_view_rights(const struct map_view *view,
                                         const struct rpc_caller *caller);
/* Those of this client, if it wants to know before it is refused. */
const struct map_rights *map_client_rights(const struct map_client *client);
/* Has each number one translation at most, either way? ranges: MAP_ID_RANGES_MAX of them. */
bool map_id_ranges_valid(const struct map_id_range *ranges);
/* Can a key with this role have them? */
bool map_rights_valid(const struct map_rights *rights, uint32_t role);

/* Is the key no export, or one that gateways can serve? Its name ends with a zero byte. */
bool map_export_valid(const struct map_key *key);
/* Letters, digits, '_', and behind the first one also '.' and '-'; fewer than MAP_NAME_BYTES. */
bool map_export_name_valid(const char *name);
/* Is the address in one of its networks? The port does not count. */
bool map_export_admits(const struct map_export *export, const struct net_addr *addr);
/* The network of that size which has the address. prefix: at most 128. */
struct map_net map_net_of(const uint8_t ip[16], uint32_t prefix);

/* Is there such a volume for him? */
static inline bool map_rights_see(const struct map_rights *rights, const struct map_view *view,
                                  uint32_t volume)
{
    return rights->volume == 0 || map_view_volume_inside(view, volume, rights->volume);
}

/* Has the key with that number the role gateway? That is a key for mounting which the map lists as
 * an export. view may be NULL. */
bool map_view_is_gateway(const struct map_view *view, uint64_t number);
/* Is he somebody else here than on his own machine? Then what was checked there does not count. */
bool map_rights_renumber(const struct map_rights *rights);
/* Keep rpc away from the servers whose keys are revoked (net/revoked.h). */
void map_view_tell_revoked(const struct map_view *view, struct rpc *rpc);
/* Whom a capability names: the session, with the users that it may be (B2 in data/cap.c). */
uint64_t map_rights_holder(const struct map_rights *rights, uint64_t session);
enum { MAP_ID_NONE = UINT32_MAX, MAP_ID_OVERFLOW = 65534 };
/* Who somebody is in the cluster, by his number in the mount. MAP_ID_NONE: nobody there. */
uint32_t map_rights_id_in(const struct map_rights *rights, enum map_id_kind kind, uint32_t id);
/* The other way. MAP_ID_OVERFLOW: the mount has no number for him. */
uint32_t map_rights_id_out(const struct map_rights *rights, enum map_id_kind kind, uint32_t id);
/* Who a client becomes that tries all to be `id` of the cluster: that one if the key lets it, else
 * another one that it can be. */
uint32_t map_rights_pose(const struct map_rights *rights, enum map_id_kind kind, uint32_t id);

/* A number of the other site in this cluster (inward), or the other way. No two numbers become
 * one: those whose place a range takes get those that it leaves free. All others stay. */
uint32_t map_ids_cross(const struct map_id_range *ranges, enum map_id_kind kind, uint32_t id,
                       bool inward);

#endif
