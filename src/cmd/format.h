/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_FORMAT_H
#define CFS_CMD_FORMAT_H

#include "base/defs.h"
#include "cmd/command.h"
#include "env/key.h"
#include "format/disk_node.h"
#include "format/format.h"
#include "format/map_format.h"

/* What a new cluster is made of. */
struct cluster_plan {
    struct format_uuid cluster;
    char authority[KEY_TEXT_MAX]; /* of it (env/key.h) */
    uint32_t copies_wanted;
    uint32_t copies;     /* that its hosts can keep at the start */
    uint32_t reactors;   /* of each host: so many nodes of the map */
    uint32_t host_count; /* what people call nodes */
    uint32_t node_count;
    bool readable_data;             /* on the network */
    bool encrypted_disks;           /* also of nodes that join later */
    bool dense;                     /* what is added next has dense devices */
    const char *rack;               /* and stands there; NULL or "": not said */
    uint32_t grow_to;               /* hosts that the cluster is to have one day; 0: not said */
    struct backup_restore *restore; /* NULL, or the cut that it begins with */
    struct map_node nodes[DISK_NODE_CONFIG_NODES_MAX];
};

/* Add a host, named nodeN; numbers count from 1. addrs: "HOST:PORT,HOST:PORT" of its first reactor;
 * the ports of the others follow. -EINVAL: address; -E2BIG: too many. */
must_check int cluster_plan_add(struct cluster_plan *plan, const char *addrs, uint64_t size_bytes);
/* How many reactors a node is to have by default: one for each of its cores, eight at most, as far
 * as each gets 4 GiB of the disk and the plan holds them. disk_bytes 0: not known. */
uint32_t cluster_default_reactors(uint32_t cores, uint32_t host_count, uint64_t disk_bytes);
/* The memory budget of a server by default. It is enough for its reactors to start. */
uint64_t cluster_default_memory(uint32_t reactors, uint64_t disk_bytes, uint64_t machine_bytes);
/* Decide what follows from the number of nodes: voters. */
void cluster_plan_finish(struct cluster_plan *plan);

#define CLUSTER_SLICE_MIN (1 * GIB) /* of less, the store's reserves are too large a part */

struct cluster_disk {
    const char *path;
    uint64_t size_bytes; /* of a file to make */
    bool force;
};
/* Size of the disk as it is, or of the file that will be made; 0: not known. */
uint64_t cluster_disk_bytes(const struct cluster_disk *disk);
/* cluster_default_reactors, for a disk of this machine. Zones are not shared out. */
uint32_t cluster_reactors_here(const struct cluster_disk *disk, uint32_t host_count);
/* Format the disk of one host of the plan. 0 or a negative error (-ENOSPC: too small for the number
 * of reactors); runs a reactor of its own. */
must_check int cluster_format_disk(const struct cluster_plan *plan, uint32_t host,
                                   const struct cluster_disk *disk);
/* Why that has failed. restore: the plan's. */
const char *cluster_format_why(const struct backup_restore *restore, int result);
/* claudefs key authority FILE: what the nodes of a new cluster are formatted by. The exit code. */
int command_key_authority(const struct command_line *line);
/* Format by the options of a command, after a look at what is on the disk. The exit code. */
int cluster_format_command(const struct command_line *line, const char *disk_path);
/* A new cluster: its id and authority, and a key by which this user administers it (keys.h). 0 or a
 * negative error. */
must_check int cluster_plan_begin(struct cluster_plan *plan);
/* The same by an authority that was made before. -EINVAL: the text is none. */
must_check int cluster_plan_take(struct cluster_plan *plan, const char *authority);

#endif
