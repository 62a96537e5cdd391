/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_MAP_H
#define CFS_MAP_MAP_H

/* The cluster map (nodes, groups, slots), and the services around it.
 *
 * map_view      an immutable, validated map, shared by reference
 * map_client    keeps the newest map here (nodes and clients alike), by long poll
 * map_server    a member of the map group: Raft, the controller when it leads
 * map_lease     this node's lease from the leader */

#include "env/key.h"
#include "format/map_format.h"
#include "map/address.h"
#include "map/ask.h"
#include "map/sender.h"
#include "net/rpc.h"

/* ---- view -------------------------------------------------------------------------------- */

struct map_view {
    const struct map_header *header;
    const struct map_node *nodes;   /* header->node_count, ascending ids */
    const struct map_group *groups; /* header->group_count, ascending ids */
    const uint32_t *meta_slots;     /* MAP_META_SLOTS group ids */
    const struct map_site *site;
    const struct map_volume *volumes; /* header->volume_count, ascending ids */
    const struct map_key *keys;       /* header->key_count, ascending numbers */
    const struct map_bucket *buckets; /* header->bucket_count */
    const struct map_fence *fences;   /* header->fence_count, ascending sessions */
    uint32_t refs;
    uint32_t bytes;
    uint32_t hosts; /* map_view_hosts, also with those that are down */
    uint32_t hosts_up;
};

/* Validate bytes (lengths, crc, ids in order, references) and copy them. 0, -ERR_CORRUPT_WIRE. */
must_check int map_view_new(const void *bytes, uint32_t count, struct map_view **ret_view);
struct map_view *map_view_get(struct map_view *view);
void map_view_put(struct map_view *view);
const struct map_node *map_view_node(const struct map_view *view, uint32_t node);    /* or NULL */
const struct map_group *map_view_group(const struct map_view *view, uint32_t group); /* or NULL */
/* How many members groups are to have, by the copies that their rows name. A class that no volume
 * uses any more needs no more of them than the cluster's own. */
void map_view_copies(const struct map_view *view, uint32_t ret_wanted[MAP_COPIES_MAX + 1]);
/* The most of these, among the classes that have groups. */
uint32_t map_view_copies_most(const struct map_view *view);
const struct map_group *map_view_of_ino(const struct map_view *view, uint64_t ino);
/* NULL: no group of this map has files with so many copies; a newer map tells. */
const struct map_group *map_view_of_object(const struct map_view *view, struct file_id file,
                                           uint32_t index);
/* The groups for files with so many copies, as an inode's row names them. */
const struct map_class *map_view_class(const struct map_view *view, uint32_t copies);
const struct map_volume *map_view_volume(const struct map_view *view, uint32_t id); /* or NULL */
/* The volume whose directory that is; NULL: it has none. */
const struct map_volume *map_view_volume_at(const struct map_view *view, uint64_t root);
/* How many copies the data of its files are to have; 0: as many as the cluster's. */
uint32_t map_view_volume_copies(const struct map_view *view, uint32_t volume);
/* What becomes of its files when they have not changed for after_s. */
struct map_pack_policy {
    uint32_t k, m; /* cells of data and of parity; 1 and 0 if there is to be one copy */
    uint32_t after_s;
    uint32_t squeeze, cools; /* enum map_squeeze, and 0; for MAP_SQUEEZE_AUTO: lz4, and 1 */
    uint32_t dedup;          /* enum map_dedup */
    uint32_t by_hosts;       /* 1: nobody has chosen k and m; they follow from copies and hosts */
    uint32_t tier;           /* the volume's id + 1 if it has a bucket: its packs are its own */
};
/* False: its files are not packed, and all but after_s says how they would be. */
bool map_view_volume_packs(const struct map_view *view, uint32_t volume,
                           struct map_pack_policy *ret_policy);
/* Hosts that are to be kept: those that are up, or also those that are down for now. */
uint32_t map_view_hosts(const struct map_view *view, bool with_down);
/* Is the volume the other one, or inside it? */
bool map_view_volume_inside(const struct map_view *view, uint32_t volume, uint32_t other);
const struct map_key *map_view_key(const struct map_view *view, uint64_t number); /* or NULL */
/* True if the node, or its whole host, is to be drained or removed, and nothing depends on it. */
bool map_node_is_drained(const struct map_view *view, uint32_t node);
uint32_t map_group_in_sync_count(const struct map_group *group);
/* State of node in group, or 0 if it is no member. */
uint32_t map_group_member_state(const struct map_group *group, uint32_t node);

/* ---- client ------------------------------------------------------------------------------ */

struct map_client;
/* Start following the map from any of the seeds. changed (may be NULL) runs in a fiber after each
 * new map; view is borrowed. */
struct map_client *map_client_start(struct rpc *rpc, const struct net_addr *seeds,
                                    uint32_t seed_count,
                                    may_yield void (*changed)(void *context, struct map_view *view),
                                    void *context);
/* Set the name under which status lists this client. Borrowed. */
void map_client_set_name(struct map_client *client, const char *name);
/* The newest map, borrowed until the caller yields; NULL before the first. */
struct map_view *map_client_view(struct map_client *client);
/* Wait for a map newer than version. 0 or -ERR_TIMED_OUT; before the first map, and with a
 * deadline, also -ENOKEY, -EKEYREJECTED or -EPERM: no server wants us. */
may_yield must_check int map_client_wait_newer(struct map_client *client, uint64_t version,
                                               uint64_t deadline_ns);
/* Why no server wants us now, as map_client_wait_newer says it; or 0. */
int map_client_refusal(const struct map_client *client);
/* The client is *cut off* if a question for the map has failed, and no leader has answered for
 * longer than a poll takes. Then no server keeps its lease, or none is reached. The client goes on
 * asking, so this ends by itself. Returns when a leader last answered (0: never), or UINT64_MAX if
 * the client is not cut off. */
uint64_t map_client_cut_off_ns(const struct map_client *client);
/* When that last ended; 0: never. */
uint64_t map_client_back_ns(const struct map_client *client);
/* Say that our map may be old (a request was refused): asks for a newer one at once. */
void map_client_poke(struct map_client *client);
/* Report that nothing listens at a node's address any more; the leader checks and acts. */
void map_client_suspect(struct map_client *client, uint32_t node, uint64_t incarnation);
/* Ask the leader for a change of a group, compare-and-swap on epoch. 0, -ERR_CAS_FAILED,
 * -ERR_TIMED_OUT. */
enum group_change_op {
    GROUP_CHANGE_IN_SYNC = 1, /* a joining member has caught up, and flushed that */
    GROUP_CHANGE_DROP = 2,    /* a member does not answer: no longer in sync */
    GROUP_CHANGE_LEAD = 3,    /* an in-sync member becomes primary; if it is already: a new epoch */
};
may_yield must_check int map_client_change_group(struct map_client *client, uint32_t group,
                                                 uint32_t epoch, enum group_change_op op,
                                                 uint32_t node, uint64_t deadline_ns);
/* For servers: tell the leader, once, that all files of a metadata group go by this map. */
may_yield void map_client_tell_moved(struct map_client *client, uint32_t group, uint64_t version);
/* For servers: have a client fenced. 0: nothing that it has sent before this call can take effect
 * any more, on any server, however late it arrives. It may live, and repeat its requests by the new
 * map. -ERR_TIMED_OUT: unknown; call again. */
may_yield must_check int map_client_fence(struct map_client *client, uint64_t session,
                                          uint64_t deadline_ns);
/* For servers: may the sender's request take effect? 0, or -ERR_STALE_MAP: not before he has a
 * newer map. Ask in the turn in which it does. */
must_check int map_client_admit(struct map_client *client, const struct map_sender *sender);
/* For clients: call fenced when servers may have fenced us: all that they had granted us is void.
 * Until it returns, our requests go by the older map, and servers refuse them. Set it before the
 * first map. */
typedef may_yield void (*map_fenced_fn)(void *context);
void map_client_on_fenced(struct map_client *client, map_fenced_fn fenced, void *context);
/* What was asked for by an older map than this is void. To name what is asked for now, keep
 * map_client_acting_version from before the first attempt. */
uint64_t map_client_void_version(const struct map_client *client);
/* The version that this process acts by: its hooks have returned for it. */
uint64_t map_client_acting_version(const struct map_client *client);
/* Answer MAP_GET from this client's map: for nodes that are not of the map group. */
void map_client_relay(struct map_client *client);
/* Address of the current map leader as far as known. False if unknown. */
bool map_client_leader(struct map_client *client, struct net_addr *ret_addr);

/* ---- node side: heartbeat and lease -------------------------------------------------------- */

#define MAP_LEASE_NS (1500 * NS_PER_MS) /* other time-outs are in map_internal.h */

/* What a node knows of its replica of a group. It tells the leader now and then. */
struct map_replica_report {
    uint32_t group;
    uint32_t valid;      /* 0: incomplete copy (was joining, or damaged): cannot lead */
    uint32_t last_epoch; /* epoch and seq of the newest record held */
    uint32_t mib;        /* of data */
    uint64_t last_seq;
};

struct wire_node_beat_req;
struct map_lease_ops {
    /* Fill reports of all replicas on this node; returns the count (<= max). */
    uint32_t (*replicas)(void *context, struct map_replica_report *reports, uint32_t max);
    /* Fill free_bytes, size_bytes and trash of a heartbeat. */
    void (*usage)(void *context, struct wire_node_beat_req *beat);
    /* Wait until all that this node has begun for clients before this call has ended (F3 in
     * fence.c). */
    may_yield void (*settle)(void *context);
};

struct map_lease;
/* Start the heartbeat of this node. */
struct map_lease *map_lease_start(struct rpc *rpc, struct map_client *client, uint32_t node,
                                  const struct map_lease_ops *ops, void *context);
/* May this node act (serve reads, acknowledge)? False once the lease has run out on our clock. */
bool map_lease_valid(const struct map_lease *lease);
/* When it runs out, on our clock (0: never had one). */
uint64_t map_lease_until_ns(const struct map_lease *lease);
/* When it became valid again after it had run out the last time; 0: it never has. */
uint64_t map_lease_regained_ns(const struct map_lease *lease);
/* Wall-clock time, ns since 1970, for times that users see. It is that of most servers if our clock
 * is wrong. clock_ahead: how much our clock is ahead of theirs, if that is too much; else 0. */
uint64_t map_lease_wall_ns(const struct map_lease *lease);
int64_t map_lease_clock_ahead_ns(const struct map_lease *lease);
uint32_t map_lease_room(const struct map_lease *lease); /* enum map_room, by the last beat */
/* The target's room for new data, as of some seconds ago; if it is not known, its size. */
uint64_t map_lease_free_bytes(const struct map_lease *lease, const struct map_node *node);
/* The leader has declared this incarnation dead: the process must restart to take part again. */
bool map_lease_fenced(const struct map_lease *lease);
/* The cluster has no such node any more: the process must end. */
bool map_lease_removed(const struct map_lease *lease);

/* ---- server ------------------------------------------------------------------------------ */

/* How many groups a new cluster gets. They are enough to grow sixteenfold with the nodes' loads
 * within 10 % of each other, and to let many nodes take part when one is replaced (docs/adr/0012).
 * hosts: how many the cluster starts with; hosts_later: how many it will have one day, if that is
 * more than sixteen times as many, else 0; reactors: of each. */
void map_group_counts(uint32_t hosts, uint32_t hosts_later, uint32_t reactors,
                      uint32_t *ret_meta_groups, uint32_t *ret_data_groups);

struct store;
struct map_server;

struct map_server_options {
    uint32_t node;                   /* our id */
    const struct map_header *header; /* initial settings: cluster, copies, ... (first start) */
    const struct map_node *nodes;    /* all initial nodes (first start) */
    uint32_t node_count;
    uint32_t meta_groups; /* how many groups to make at first start */
    uint32_t data_groups;
    const char *authority; /* of the cluster (env/key.h), for new nodes; outlives the server */
};

/* Start this node's member of the map group, as one that takes part; registers its RPCs. The Raft
 * state lives in store (group 0). On first start, voters are the nodes with MAP_VOTER_FULL. */
may_yield must_check int map_server_start(struct rpc *rpc, struct store *store,
                                          const struct map_server_options *options,
                                          struct map_server **ret_server);
/* The secret of the invitation with that number. It is good in the minute of that time, and in the
 * ten before and after. revoked: so many keys that are not for mounting. */
uint64_t map_invitation(const char *authority, uint64_t number, uint32_t revoked, uint64_t wall_ns);
/* Has a member of the map group ever used this store? */
may_yield must_check bool map_server_is_stored(struct store *store);
/* Tell it the newest map of its node, which has that node. Returns whether it is a member (S5 in
 * server.c). A member takes part and looks after lost peers; others only answer. */
bool map_server_hear_map(struct map_server *server, const struct map_view *view);
/* Set another source of maps, for a server that is no member. client must outlive the server. */
void map_server_follow(struct map_server *server, struct map_client *client);
bool map_server_is_leader(const struct map_server *server);

/* The map that a member of the map group has stored, for tools that read the store of a stopped
 * node. Of several, the one with the highest (term, index) is the newest. view: NULL if it has
 * none; the caller owns a reference (map_view_put). node: its id. -ERR_CORRUPT_DISK and as
 * store_get. */
struct map_stored {
    uint64_t term;
    uint64_t index;
    struct map_view *view;
};
may_yield must_check int map_stored_load(struct store *store, uint32_t node,
                                         struct map_stored *ret_stored);
/* Clients that asked for the map lately, for STATUS. Returns the count (<= max). */
struct wire_status_client;
uint32_t map_server_clients(const struct map_server *server, struct wire_status_client *rows,
                            uint32_t max);

#endif
