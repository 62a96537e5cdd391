/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_META_H
#define CFS_META_META_H

/* The namespace service. Content of groups of kind MAP_GROUP_META; serves the verbs of
 * format/wire_meta.h and the TXN_ RPCs. */

#include "group/group.h"
#include "net/rpc.h"

struct meta_service;

struct meta_service *meta_service_new(void);
/* By which it signs capabilities (data/cap.h). Call before meta_service_start. */
struct siphash_key;
void meta_service_set_secret(struct meta_service *service, const struct siphash_key *secret);
extern const struct group_content_ops meta_content_ops; /* context: the meta_service */
void meta_service_start(struct meta_service *service, struct rpc *rpc, struct group_host *host,
                        struct map_client *map);
/* Feed each new map, after group_host_map_changed. */
void meta_map_changed(struct meta_service *service, const struct map_view *view);
/* May a group that this node leads have something in the trash? */
bool meta_has_trash(const struct meta_service *service);
/* A session's last connection has closed (rpc_on_session_closed). */
void meta_session_closed(struct meta_service *service, uint64_t session);
/* For data_service_set_namer. */
may_yield void meta_name_inode(void *service, uint64_t ino, char *text, uint32_t bytes);

#endif
