/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_NUMA_H
#define CFS_ENV_NUMA_H

/* Where threads run, and so where their buffers lie (theory in linux/linux_numa.c). Nothing here
 * fails: a thread that cannot be bound runs where it did. */

#include <sched.h>

#include "base/defs.h"

#define NUMA_SYSFS "/sys"
enum { NUMA_NODES_MAX = 64 };

/* The nodes on which a process may run. */
struct numa_map {
    cpu_set_t allowed;
    uint32_t count; /* 0: the kernel tells of none */
    uint32_t ids[NUMA_NODES_MAX];
    cpu_set_t cores[NUMA_NODES_MAX]; /* of the allowed ones; never empty */
};

/* As the calling thread is allowed. sysfs: NUMA_SYSFS, but for tests. */
void numa_map_read(const char *sysfs, struct numa_map *ret_map);
/* The node of the device at path, or of the one under that file; -1: it is not known. */
int numa_node_of_device(const char *sysfs, const char *path);
/* Keep the calling thread on a node: it is reactor `index` of `count` for a device on device_node.
 * Returns the node; -1: the thread is not bound. */
int numa_bind_reactor(const struct numa_map *map, int device_node, uint32_t index, uint32_t count);
/* Let the calling thread run on all allowed cores again. A new program would inherit its bounds. */
void numa_unbind(const struct numa_map *map);

/* The core on which the caller runs at this moment; 0 if the kernel does not tell. */
uint32_t numa_core_now(void);
/* Keep the calling thread on this core. */
void numa_bind_core(uint32_t core);
/* Are both cores on one node? Also true if that is not known. */
bool numa_are_near(const struct numa_map *map, uint32_t core, uint32_t other);

#endif
