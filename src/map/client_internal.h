/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_CLIENT_INTERNAL_H
#define CFS_MAP_CLIENT_INTERNAL_H

#include "format/wire_map.h"
#include "map/map_internal.h"

enum {
    CLIENT_SEEDS_MAX = 98,
    CLIENT_SUSPECTS_MAX = 16,
    CLIENT_NAME_BYTES = 64,
};

struct map_client {
    struct rpc *rpc;
    struct net_addr seeds[CLIENT_SEEDS_MAX];
    uint32_t seed_count;
    uint32_t spare_count; /* the last of the seeds */
    uint32_t seeking;     /* questions of seek that are under way */
    uint32_t next_candidate;
    char name[CLIENT_NAME_BYTES];

    uint64_t key; /* the number of ours */
    /* The member of the map group that runs here, if one does: it knows nodes before we do. */
    const struct map_server *member;
    const struct map_node *(*member_node_at)(const struct map_server *member,
                                             const struct net_addr *addr);
    struct map_view *view;
    struct waitq newer; /* view has changed */
    may_yield void (*changed)(void *context, struct map_view *view);
    void *context;
    uint64_t notified_version; /* changed has returned for it */
    map_fenced_fn fenced;
    void *fenced_context;
    uint64_t void_version; /* what was granted by an older map is void */

    bool leader_known;
    uint32_t leader_node;
    struct net_addr leader;
    struct waitq leader_news;
    struct net_addr failed_leader; /* until then, only it can say that it still leads */
    uint64_t failed_until_ns;

    bool poking;
    bool wants_whole;    /* a delta did not fit */
    uint32_t failures;   /* polls in a row that brought nothing */
    int refusal;         /* why servers that were asked last do not want us; 0: they do */
    uint32_t rejections; /* polls in a row whose key did not count */
    uint32_t suspects;   /* reports under way */
    uint64_t led_ns;     /* when the leader last answered a question for the map */
    bool missed;         /* such a question has failed since */
    uint64_t back_ns;    /* when it was last cut off */

    uint64_t beat_ns;     /* of a server: when its last heartbeat was acknowledged */
    uint64_t in_touch_ns; /* when the last gap between those ended */
};

/* Wait until another leader is known, or there is other news for him, or the deadline. */
may_yield void map_client_wait_leader(struct map_client *client, uint64_t deadline_ns);
void map_client_news_for_leader(struct map_client *client);
/* view is about to take the place of the client's: does it fence this process? (fence.c) */
void map_client_look_for_fence(struct map_client *client, const struct map_view *view);
/* The process at addr did not answer as the leader. */
void map_client_leader_failed(struct map_client *client, const struct net_addr *addr);

/* Tell the rpc of other ways to servers (way.c). */
void map_client_guide(struct map_client *client);

/* Answer a MAP_GET from what this client follows. */
may_yield void map_client_serve_get(struct map_client *client, struct rpc_request *request);
/* Answer a NODE_ADD with -ERR_NOT_LEADER, and with where the leader is. */
void map_client_refer(const struct map_client *client, struct rpc_request *request);
/* Make one call to the leader. 0, the leader's answer, or -ERR_NOT_LEADER: no node answered as the
 * leader. */
may_yield int map_client_call_leader(struct map_client *client, struct rpc_call *call);

#endif
