/* SPDX-License-Identifier: MIT */
#ifndef CFS_NODE_NODE_H
#define CFS_NODE_NODE_H

/* One node of the map, that is one target: wires store, map, groups, meta and data of one reactor
 * together. Runs in any env, so that a whole cluster fits in one process. A process with several
 * reactors runs several, each in its slice of the device. */

#include "env/env.h"
#include "env/key.h"
#include "format/map_format.h"

struct disk;
struct node;
struct site_report;
struct store_identity;

/* The part of a device that a node is in: part index of count, each of so many bytes. bytes 0: it
 * has the whole device. */
struct node_slice {
    uint32_t index;
    uint32_t count;
    uint64_t bytes;
};

/* disk_open of a device that exists. Its last user may just have been killed, and Linux keeps the
 * lock until his last transfers have ended. So this waits for the lock: 5 s, or 2 s with
 * DISK_READ_ONLY, by which commands look at devices that may well be in use. */
may_yield must_check int node_disk_open(const char *path, uint32_t flags, struct disk **ret_disk);
/* Open and lock a device, and read what it was formatted for (whose slice_count says how many parts
 * there are). Waits for a predecessor that is just ending. flags: as disk_open. Errors of disk_open
 * and store_identify. */
may_yield must_check int node_device_open(const char *path, uint32_t flags, struct disk **ret_disk,
                                          struct store_identity *ret_identity);

/* The configuration of a new device. The device then holds all that a node needs to start. */
struct node_format_options {
    const char *disk_path;
    uint64_t size_bytes;     /* of a disk file to make; ignored for what exists */
    struct node_slice slice; /* of a device that the caller has open */
    uint32_t reactors;       /* for node_format_device: so many slices, with the ids from node on */
    bool force;              /* overwrite what is on the device */
    uint32_t node;           /* our id */
    uint32_t meta_groups;
    uint32_t data_groups;
    struct map_header
        header; /* cluster, copies, min_in_sync, inline_bytes_max; level, or 0 for env_level */
    const struct map_node *nodes; /* all initial nodes, ascending ids */
    uint32_t node_count;
    const char *authority;          /* of the cluster (env/key.h) */
    const char *key;                /* of this node; NULL: it is made by the authority */
    bool encrypt;                   /* the device; not asked for a slice */
    struct backup_restore *restore; /* NULL, or the cut that the cluster begins with */
};

/* Prepare a device. Errors of disk_open, store_format, store_open and backup_restore_store. */
may_yield must_check int node_format(const struct node_format_options *options);
/* The same, for all its reactors. */
may_yield must_check int node_format_device(const struct node_format_options *options);

/* A further node for a cluster that runs. */
struct node_join_options {
    const char *disk_path;
    uint64_t size_bytes; /* of a disk file to make; of what exists: as it is */
    bool force;
    bool encrypt; /* the device, also if the cluster was made without */
    struct format_uuid cluster;
    uint64_t invitation;            /* its number (it is good for one call that registers), */
    uint64_t secret;                /* its secret, */
    uint8_t print[KEY_PRINT_BYTES]; /* and the cluster's authority, by which we know the cluster */
    const struct net_addr *seeds;   /* of some of its nodes */
    uint32_t seed_count;
    struct net_addrs addrs; /* that the new node will serve at */
    const char *name;       /* "": made from its id */
    const char *rack;       /* failure domain; "": its own */
    uint32_t host;          /* whose further device it is, as in the map; 0: a node of its own */
    uint32_t reactors; /* that it wants, at the ports from addrs on; it may get fewer. 0: one */
    bool dense;        /* as in struct map_node */
    bool replace;      /* that host's dead device, which has these addresses */
    bool accept_loss;  /* as in struct wire_node_add_req */
    uint64_t deadline_ns;
    char *ret_authority; /* KEY_TEXT_MAX bytes for the cluster's; or NULL */
};

/* Register with the cluster and prepare the device for the id that it gives. node_start comes next.
 * Errors: -ERR_TIMED_OUT (no leader answers), -EACCES (wrong secret), -EALREADY (another node has
 * joined by it), -EADDRINUSE (another node has this address), -ENOSPC (the cluster has no more
 * ids), -EINVAL (no such host), -EBUSY (the device to replace is up), -ERR_NO_QUORUM (a group waits
 * for that device), -ERR_GIVEN_UP (it needs accept_loss), -ERR_WRONG_CLUSTER, and those of
 * node_format: after those, the cluster waits for this node. Try again with a new invitation, or
 * remove it by its id. */
may_yield must_check int node_join(const struct node_join_options *options, uint32_t *ret_node);

/* What an administrator has done to the cluster, or somebody was refused (audit.c). */
struct node_act {
    uint32_t node;      /* that has answered */
    const char *act;    /* "connect", "untold", or the name of a request */
    const char *about;  /* "": it does not say */
    const char *role;   /* of his key, */
    uint64_t key;       /* its number (0: none), */
    const char *name;   /* and its name ("": it has none) */
    const char *from;   /* HOST:PORT */
    const char *result; /* "done", or an error's name */
    uint32_t untold;    /* of the act "untold": how many lines were left out */
};

struct node_options {
    const char *disk_path;
    const char *release;     /* of the program, for status; may be NULL */
    uint64_t memory_bytes;   /* budget of this node; 0: NODE_MEMORY_DEFAULT */
    uint64_t descriptors;    /* its share of those of the process; 0: any number */
    struct node_slice slice; /* of a device that the caller has open and so has locked */
    uint32_t host;           /* that it has to be of, by its configuration; 0: any */
    uint64_t incarnation;    /* of the process, the same for all its nodes; 0: a new one */
    uint64_t scrub_rate;     /* bytes per second; 0: no scrubs by themselves */
    uint64_t scrub_every_ns; /* from the end of one to the start of the next */
    bool accept_map_loss;    /* its vote counts even after damage to its journal (map/unsure.h) */
    /* The disk is open. No thread has been started, and nobody can connect yet. An error ends the
     * start. May be NULL. */
    int (*opened)(void);
    /* This incarnation must not go on. why: -ERR_NO_LEASE: it was silent too long and has been
     * declared dead; it has to be started anew. -ERR_FENCED: its device failed; the process has to
     * end, so that its groups move to others. -ERR_CORRUPT_DISK: rows cannot be read from its
     * device; the same, and a new start would not help. -ENOENT: the cluster has removed this node:
     * the process has to end. -ERR_WRONG_VERSION: the cluster is at a format level that this
     * program does not know: the same. Called once, from a fiber; has been logged. */
    void (*fenced)(void *context, int why);
    /* From the reactor; not from a fiber. Texts are good until it returns. NULL: nobody asks. */
    void (*acted)(void *context, const struct node_act *act);
    /* As in struct site_options. NULL: nobody asks. */
    void (*conflict)(void *context, const char *hook, const char *volume,
                     const struct site_report *report);
    void *context;
};
#define NODE_MEMORY_DEFAULT (256 * MIB)
#define NODE_MEMORY_MIN     (32 * MIB)

/* Recover the store and join the cluster. Returns once the node listens; the map decides whether it
 * serves. Each failure has been logged with what to do. Errors of disk_open, store_open,
 * rpc_listen; -ERR_NOT_FORMATTED also if the device lacks the node's configuration. */
may_yield must_check int node_start(const struct node_options *options, struct node **ret_node);
/* Have other nodes take over the lead of the map and of this node's groups, so that clients do not
 * wait while the store closes. Takes 1.5 s at most. The node serves no more: node_stop is next. */
may_yield void node_hand_over(struct node *node);
/* Flush and close the store: an orderly end. The node must not be used afterwards. */
may_yield must_check int node_stop(struct node *node);
uint32_t node_id(const struct node *node);

/* What the process needs to ask for the status of its own cluster. */
enum { NODE_PLACE_SEEDS_MAX = 20 };
struct node_place {
    struct format_uuid cluster;
    char name[MAP_NAME_BYTES];
    bool keeps_map;                              /* a target of this process is a voter */
    struct net_addr seeds[NODE_PLACE_SEEDS_MAX]; /* its own address, then those of voters */
    uint32_t seed_count;
};
/* Reads memory only, so it may be called after node_stop, too. */
void node_place(const struct node *node, struct node_place *ret_place);
/* STATUS says from now on that the process serves its page there. */
void node_set_page_port(struct node *node, uint16_t port);

#endif
