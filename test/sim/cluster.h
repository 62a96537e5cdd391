/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_CLUSTER_H
#define CFS_TEST_SIM_CLUSTER_H

/* A whole cluster, and a client, in one simulated world. */

#include "base/errors.h"
#include "client/client.h"
#include "env/sim.h"
#include "meta/splitter.h"
#include "node/node.h"

enum { CLUSTER_NODES_MAX = 64 };
#define CLUSTER_TTL_NS NS_PER_S /* of attributes, for a mount */

struct cluster;
struct object_sim;

struct cluster_member {
    struct cluster *cluster;
    struct sim_node *sim_node;
    uint32_t id;
    char disk[32];
    struct node *node; /* NULL until started; dangling after a crash */
    int result;
    int fenced; /* why the process has to end, if it has */
    bool done;
    uint64_t incarnation; /* of the process, if it has several targets; 0: its own */
    bool joins;           /* its device is not formatted yet: it asks the cluster for an id */
    bool removed;         /* for good */
    uint32_t beside;      /* the host whose further device it is; 0: one of its own */
    bool dense;           /* its device */
    bool previous;        /* its next process plays the version before (env/level.h) */
    bool scrub_due;       /* when its process started, as after damage to the journal */
};

struct cluster {
    struct sim *sim;
    struct sim_node *inspector; /* made by cluster_fsck */
    uint32_t site;              /* clusters of one world have different ones */
    uint32_t node_count;
    uint32_t targets; /* of each host: members that live and die together */
    bool linked;      /* every node has a second link, and an address there: net 1 of env/sim.h */
    bool previous;    /* it was made by the version before, and new nodes come with that */
    uint32_t starts;
    struct cluster_member members[CLUSTER_NODES_MAX];
    struct map_node map_nodes[CLUSTER_NODES_MAX];
    struct map_header header;
    bool accepts_map_loss; /* nodes start with --accept-map-loss */
    bool moves_may_wait;   /* it is whole though files have yet to get other copies */
    const struct backup_restore *restore;  /* NULL, or where the first nodes get their rows */
    const struct split_rules *split_rules; /* NULL: those of the product */
    uint32_t meta_groups;                  /* 0: a few */
    uint64_t disk_bytes;
    uint64_t memory_bytes; /* of a node; taken when it starts */
};

/* Format and start node_count nodes with copies copies of everything, or with as many as there are
 * nodes until more are added. One seed in four has encrypted disks. Asserts on failure. */
void cluster_start(struct cluster *cluster, uint64_t seed, uint32_t node_count, uint32_t copies);
/* The same on disks of that size. */
void cluster_start_sized(struct cluster *cluster, uint64_t seed, uint32_t node_count,
                         uint32_t copies, uint64_t disk_bytes);
/* The same by the version before. disk_bytes 0: as usual. */
void cluster_start_previous(struct cluster *cluster, uint64_t seed, uint32_t node_count,
                            uint32_t copies, uint64_t disk_bytes);
/* The same with so many groups of metadata. */
void cluster_start_wide(struct cluster *cluster, uint64_t seed, uint32_t node_count,
                        uint32_t copies, uint32_t meta_groups);
/* The same with a second link for each node. */
void cluster_start_linked(struct cluster *cluster, uint64_t seed, uint32_t node_count,
                          uint32_t copies);
/* The same with several targets a host: members index * targets and those that follow. What is done
 * to one of them by the functions below is done to all. */
void cluster_start_hosts(struct cluster *cluster, uint64_t seed, uint32_t hosts, uint32_t targets,
                         uint32_t copies);
/* The same in a world that has a bucket with a backup. The cluster takes the world. */
void cluster_start_restored(struct cluster *cluster, struct sim *sim, uint32_t node_count,
                            const struct backup_restore *restore);
/* The same at another site (from 1) of a world. The first cluster keeps the world. */
void cluster_start_beside(struct cluster *cluster, struct sim *sim, uint32_t site,
                          uint32_t node_count, uint32_t copies, bool previous);
/* A host at its site, outside of fibers. number: from 1. */
struct sim_node *cluster_host(struct cluster *cluster, uint32_t number);
/* The authority by which hosts get keys for it. */
void cluster_authority(const struct cluster *cluster, char text[KEY_TEXT_MAX]);
/* Give the calling host a key for it. Hosts have one for site 0 from the start. */
void cluster_use_key(const struct cluster *cluster);
/* For all nodes, which must be up, and for those that start later. rules outlives the cluster. */
void cluster_set_split_rules(struct cluster *cluster, const struct split_rules *rules);
void cluster_free(struct cluster *cluster);
/* Kill a node's process; take its host's power; start a dead one again. index from 0. */
void cluster_crash(struct cluster *cluster, uint32_t index);
void cluster_power_off(struct cluster *cluster, uint32_t index);
void cluster_restart(struct cluster *cluster, uint32_t index);
/* All nodes lose power, and start again at once. Each host must have one target. */
void cluster_power_cycle(struct cluster *cluster);
/* Cut or heal the ways between the host and all nodes. */
void cluster_cut_off(struct cluster *cluster, struct sim_node *host, bool on);
/* Of a million reads of a row, so many wait on each node, as with a cold cache. */
void cluster_set_misses(struct cluster *cluster, uint32_t ppm);
/* Each flush of each node's disk takes that long. */
void cluster_set_flushes(struct cluster *cluster, uint64_t flush_ns);

/* Nodes that come and go for good. Start a further node, which registers itself: its index, from
 * outside fibers. members[index].done and .result == 0: it runs, and .id is its id. */
uint32_t cluster_add_node(struct cluster *cluster);
/* The same for a dense device, on the host of that member, or on one of its own (UINT32_MAX). It
 * dies and starts by itself. */
uint32_t cluster_add_dense(struct cluster *cluster, uint32_t beside);
/* From a fiber of a client: move everything off a node; take a drained or dead one out (a dead
 * one's copies are then made elsewhere at once). Returns as map_client_change_node. */
may_yield must_check int cluster_drain(struct cluster *cluster, struct map_client *map,
                                       uint32_t index);
may_yield must_check int cluster_remove(struct cluster *cluster, struct map_client *map,
                                        uint32_t index);
/* The index of the member with that id, which must be there. */
uint32_t cluster_index_of(const struct cluster *cluster, uint32_t id);
/* All disks become full, or have room again. A second passes. */
void cluster_set_full(struct cluster *cluster, bool is_full);
/* Does nothing depend on the node any more? */
bool cluster_is_drained(const struct cluster *cluster, struct map_client *map, uint32_t index);
/* Is it out of the map? */
bool cluster_is_removed(const struct cluster *cluster, struct map_client *map, uint32_t index);

/* A client on a host of its own; call from a fiber of that host. */
may_yield struct client *cluster_client(struct cluster *cluster, struct map_client **ret_map);
may_yield struct client *cluster_client_as(struct cluster *cluster,
                                           const struct client_options *options,
                                           struct map_client **ret_map);
/* Make the store the bucket "cold". Returns as map_client_add_bucket. */
may_yield must_check int cluster_add_bucket(struct map_client *map, struct object_sim *store,
                                            uint64_t deadline_ns);
/* Memory for client_options.kept, which outlives the host. Each process raises its life first. */
struct client_kept *cluster_kept_new(uint64_t secret);
void cluster_kept_free(struct client_kept *kept);
/* Do packs lack cells for which no host is left? They may then bear no further loss. It is also
 * true while that may be so, and the primaries have not looked yet. */
bool cluster_lacks_hosts(const struct cluster *cluster, struct map_client *map);
/* The newest map knows every node that was not removed in its present life, and all copies are in
 * sync: the next death is not a second one. */
bool cluster_is_whole(const struct cluster *cluster, struct map_client *map);
/* Has a node yet to end a scrub that was due at its start, or to get rid of the bad cells found? */
bool cluster_owes_scrub(const struct cluster *cluster);
/* Every group of the newest map has a primary and copies members in sync. */
bool cluster_all_in_sync(const struct cluster *cluster, struct map_client *map);
/* All of that, no member too many, no node with more than its share of replicas (give or take one
 * per kind), and none on nodes that are to go. */
bool cluster_is_balanced(const struct cluster *cluster, struct map_client *map);
/* Sleep until cluster_all_in_sync holds. */
may_yield void cluster_await_sync(const struct cluster *cluster, struct map_client *map);
/* Have the files of any volume yet to get other copies? */
bool cluster_has_moves(const struct map_view *view);
/* Does this client take the node with that id for the leader of the map? */
bool cluster_is_leader(struct map_client *map, uint32_t id);

/* Run the world until *flag. False: limit_ns have passed first. Call from outside fibers. */
bool cluster_run_until_set(struct sim *sim, bool *flag, uint64_t limit_ns);
/* Run fn(arg) in a fiber of host, and the world, until *done. False: it is not within ten virtual
 * minutes. Call from outside fibers. */
bool cluster_run_fiber(struct cluster *cluster, struct sim_node *host, fiber_fn fn, void *arg,
                       bool *done);

/* In a fiber of a test, which calls itself run and has the members failed and error: keep what went
 * wrong first. */
#define CHECK(expression)                                                                          \
    do {                                                                                           \
        int check_result_ = (expression);                                                          \
        if (check_result_ < 0 && !run->failed) {                                                   \
            run->failed = #expression;                                                             \
            run->error = check_result_;                                                            \
        }                                                                                          \
    } while (0)
#define EXPECT(condition) CHECK((condition) ? 0 : -EBADMSG)

/* Outside the fibers of such a test: unless it has failed, run fn(run) on host, until run->done. */
#define RUN_ON(host, fn)                                                                           \
    CHECK(run->failed || cluster_run_fiber(&run->cluster, host, fn, run, &run->done)               \
              ? 0                                                                                  \
              : -ERR_TIMED_OUT)

/* Print how a seed has ended, and free the cluster. failed, error: what CHECK has kept.
 * True: the seed has passed. */
bool cluster_test_end(struct cluster *cluster, uint64_t seed, const char *failed, int error);

/* main() of a test: run the seeds named on the command line (asked), else 1 to usual. The exit
 * code. CFS_LOG in the environment: the nodes' logs, too. CFS_FIRST_HALF: only the seeds that the
 * build with sanitizers leaves out, and at least one. */
int cluster_test_main(int argc, char **argv, uint64_t usual,
                      bool (*run_seed)(uint64_t seed, bool asked));

#endif
