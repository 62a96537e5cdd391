/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_SENDER_H
#define CFS_MAP_SENDER_H

/* What a map refuses, whatever the sender's rights are. */

#include "net/rpc.h"

struct map_view;

/* Who sent a request, and by which map he acted (theory in fence.c). */
struct map_sender {
    uint64_t session; /* of a client */
    uint64_t map_version;
    bool is_server; /* never refused */
    bool changes;   /* what users see of this volume */
    uint32_t volume;
};
static inline struct map_sender map_sender_of(const struct rpc_request *request)
{
    return (struct map_sender){
        .session = request->peer_session,
        .map_version = request->header->map_version,
        .is_server = request->peer_node != 0,
    };
}
/* Does this map refuse what the sender asked for by his? */
bool map_view_refuses(const struct map_view *view, const struct map_sender *sender);
/* Is any client fenced by this map that was not by that version? */
bool map_view_fenced_since(const struct map_view *view, uint64_t version);
/* Has the volume a date before which nothing in it changes (retain.c)? */
bool map_view_retains(const struct map_view *view, uint32_t volume);
bool map_view_retains_any(const struct map_view *view);

#endif
