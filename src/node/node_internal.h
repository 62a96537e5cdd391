/* SPDX-License-Identifier: MIT */
#ifndef CFS_NODE_NODE_INTERNAL_H
#define CFS_NODE_NODE_INTERNAL_H

#include "backup/backup.h"
#include "data/data.h"
#include "env/disk_cipher.h"
#include "env/key.h"
#include "format/disk_node.h"
#include "group/group.h"
#include "map/map.h"
#include "meta/meta.h"
#include "net/rpc.h"
#include "node/node.h"
#include "site/site.h"
#include "store/store.h"

enum { NODE_KEYS_MAX = 2 * KEY_TEXT_MAX };
static_assert((int)NODE_KEYS_MAX <= (int)STORE_VALUE_MAX, "both keys fit into a row");

/* audit.c */
enum { AUDIT_BUDGETS = 64 };
struct audit_budget {
    struct rpc_caller whose;
    uint32_t step;     /* the type of request that it is for; 0: refusals and failures */
    uint32_t untold;   /* lines left out since the last count was written */
    uint64_t whole_ns; /* from then on nothing of it is spent */
};
struct node_audit {
    struct audit_budget budgets[AUDIT_BUDGETS];
    struct timer timer;
    bool owes; /* a count is to be written, and the timer is armed */
};

struct node_renewal {
    struct key_owner own;
    struct timer timer;
    uint64_t next_ns; /* no caller gets a certificate before */
    char text[KEY_TEXT_MAX];
};

struct node {
    struct node_options options;
    struct disk_node_config config;
    struct map_node nodes[DISK_NODE_CONFIG_NODES_MAX];
    char keys[NODE_KEYS_MAX + 1]; /* the node's, and behind it, */
    const char *authority;        /* the cluster's */
    struct rpc_identity identity;
    uint64_t started_ns;
    uint16_t page_port; /* for STATUS */
    struct disk *disk;
    struct store *store;
    struct rpc *rpc;
    struct group_host *host;
    struct data_service *data;
    struct meta_service *meta;
    struct backup *backup;
    struct site *site;
    struct map_server *map_server; /* NULL: was never a member of the map group */
    bool is_member;
    bool leaves;            /* it has handed over */
    uint32_t unknown_level; /* of the cluster, if that is beyond this program; else 0 */
    struct map_client *map;
    struct map_lease *lease;
    struct timer gate_timer;
    uint64_t keys_digest; /* of those in the newest map, and which of them are refused */
    struct node_renewal renewal;
    struct node_audit audit;
    uint32_t kept_seed_count;
    struct disk_node_seed kept_seeds[DISK_NODE_SEEDS_MAX]; /* as stored */
    struct waitq beats;                                    /* woken at each heartbeat */
    bool probing[MAP_NODES_MAX + 1];                       /* a probe of that node is under way */
};

/* Open a node's disk read only: its store as recovery finds it (in memory), its groups, its
 * configuration. No service runs. memory_bytes as for a node, at least NODE_MEMORY_MIN. Errors of
 * disk_open (-EBUSY: a node runs on it) and store_open; -ERR_NOT_FORMATTED. */
may_yield must_check int node_look(const struct node_options *options, struct node **ret_node);

/* Where to look for the cluster: members of the map group as last seen, then the nodes that the
 * device was formatted with. Returns the count. */
enum { NODE_SEEDS_MAX = NET_ADDRS_MAX * DISK_NODE_CONFIG_NODES_MAX + DISK_NODE_SEEDS_MAX };
may_yield uint32_t node_seeds_load(struct node *node, struct net_addr seeds[NODE_SEEDS_MAX]);
/* Keep the addresses of the present members, if they have changed. */
void node_seeds_save(struct node *node, const struct map_view *view);

/* Ask the map whose requests are served. Call it before the node listens. */
void node_gate_start(struct node *node);
/* There is a new map: close connections whose keys do not count any more. */
void node_gate_review(struct node *node);
/* Renew the node's certificate, and those of callers, when they are due. -EINVAL: it has no key. */
must_check int node_renewal_start(struct node *node);

/* Tell options.acted of what is done to the cluster. Call it before the node listens. */
void node_audit_start(struct node *node);
/* Tell now how many lines were left out. */
void node_audit_flush(struct node *node);
/* Say what an act is about. view may be NULL. */
enum { AUDIT_ABOUT_MAX = 640 };
void node_audit_about(const struct rpc_act *act, const struct map_view *view,
                      char ret_text[AUDIT_ABOUT_MAX]);

/* Register the STATUS RPC. */
void node_status_start(struct node *node);
/* Append the samples of this target (format/metric.h). status and tier: as STATUS has them now. */
struct wire_status_rep;
struct wire_status_tier;
void node_metrics(struct node *node, const struct wire_status_rep *status,
                  const struct wire_status_tier *tier, struct writer *samples);

/* The rows that node_format writes. */
struct slice node_config_key(void);
struct slice node_keys_key(void);

#endif
