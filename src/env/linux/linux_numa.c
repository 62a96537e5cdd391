/* SPDX-License-Identifier: MIT */
/* Buffers stay on their NUMA node.
 *
 * Problem. A reactor keeps its buffers for good, and registered ones cannot move. If the scheduler
 * moves the thread to another node, each byte crosses the link between the nodes from then on.
 *
 * Way. Linux puts a page on the node of the thread that touches it first, and a buffer never leaves
 * its thread (base/buf.c). So it is enough to keep the thread on one node. Among the cores of that
 * node the scheduler still chooses. The reactors of a server take the nodes in turn, and the first
 * one takes that of the device.
 *
 * N1. No thread gets a core that the process was not allowed. Policies for memory stay as they are.
 *     So taskset, numactl and cpusets have the last word.
 * N2. With one node nothing is bound. Nor is a single reactor whose device is on no known node: all
 *     such servers of a machine would choose the same one. */
#include "env/numa.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "env/small_file.h"

enum { LIST_BYTES = 8192 };

/* A file such as "0-3,8". The set is empty if there is none. */
static void list_read(const char *path, cpu_set_t *ret_set)
{
    char line[LIST_BYTES], *at = line;
    CPU_ZERO(ret_set);
    if (!small_file_line(path, line, sizeof line))
        return;
    while (*at >= '0' && *at <= '9') {
        const unsigned long first = strtoul(at, &at, 10);
        const unsigned long last = *at == '-' ? strtoul(at + 1, &at, 10) : first;
        for (unsigned long i = first; i <= last && i < CPU_SETSIZE; i++)
            CPU_SET(i, ret_set);
        at += *at == ',';
    }
}

void numa_map_read(const char *sysfs, struct numa_map *map)
{
    char path[PATH_MAX];
    cpu_set_t nodes;
    map->count = 0;
    if (sched_getaffinity(0, sizeof map->allowed, &map->allowed) < 0)
        return;
    (void)snprintf(path, sizeof path, "%s/devices/system/node/online", sysfs);
    list_read(path, &nodes);
    for (uint32_t id = 0; id < CPU_SETSIZE && map->count < NUMA_NODES_MAX; id++) {
        cpu_set_t *cores = &map->cores[map->count];
        if (!CPU_ISSET(id, &nodes))
            continue;
        (void)snprintf(path, sizeof path, "%s/devices/system/node/node%u/cpulist", sysfs, id);
        list_read(path, cores);
        CPU_AND(cores, cores, &map->allowed); /* N1 */
        if (CPU_COUNT(cores) > 0)
            map->ids[map->count++] = id;
    }
}

/* The bus has the number, some folders above the disk. */
int numa_node_of_device(const char *sysfs, const char *path)
{
    char name[PATH_MAX + 16], folder[PATH_MAX], line[16];
    struct stat file;
    if (stat(path, &file) < 0)
        return -1;
    const dev_t device = S_ISREG(file.st_mode) ? file.st_dev : file.st_rdev;
    (void)snprintf(name, sizeof name, "%s/dev/%s/%u:%u", sysfs,
                   S_ISCHR(file.st_mode) ? "char" : "block", major(device), minor(device));
    if (!realpath(name, folder))
        return -1;
    for (char *slash; (slash = strrchr(folder, '/')) != NULL; *slash = '\0') {
        (void)snprintf(name, sizeof name, "%s/numa_node", folder);
        if (small_file_line(name, line, sizeof line))
            return (int)strtol(line, NULL, 10);
    }
    return -1;
}

int numa_bind_reactor(const struct numa_map *map, int device_node, uint32_t index, uint32_t count)
{
    uint32_t first = 0;
    while (first < map->count && (int)map->ids[first] != device_node)
        first++;
    if (map->count < 2 || (count < 2 && first == map->count))
        return -1; /* N2 */
    const uint32_t at = (first + index) % map->count;
    return sched_setaffinity(0, sizeof map->cores[at], &map->cores[at]) < 0 ? -1
                                                                            : (int)map->ids[at];
}

void numa_unbind(const struct numa_map *map)
{
    if (map->count >= 2)
        (void)sched_setaffinity(0, sizeof map->allowed, &map->allowed);
}

uint32_t numa_core_now(void)
{
    const int core = sched_getcpu();
    return core < 0 ? 0 : (uint32_t)core;
}

void numa_bind_core(uint32_t core)
{
    cpu_set_t set;
    CPU_ZERO(&set);
    CPU_SET(core, &set);
    (void)sched_setaffinity(0, sizeof set, &set);
}

bool numa_are_near(const struct numa_map *map, uint32_t core, uint32_t other)
{
    for (uint32_t i = 0; i < map->count; i++) {
        if (CPU_ISSET(core, &map->cores[i]))
            return CPU_ISSET(other, &map->cores[i]);
    }
    return true;
}
