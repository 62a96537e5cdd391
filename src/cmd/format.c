/* SPDX-License-Identifier: MIT */
/* Making the disks of a new cluster: every node is told all nodes, so the first start needs no
 * further word from anyone. */
#include "cmd/format.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "backup/backup.h"
#include "base/assert.h"
#include "cmd/device_probe.h"
#include "cmd/keys.h"
#include "cmd/session.h"
#include "env/disk_cipher.h"
#include "env/linux.h"
#include "format/wire_meta.h"
#include "map/map.h"
#include "node/node.h"
#include "store/store.h"

#define SLICE_DEFAULT_BYTES (4 * GIB)

enum {
    VOTERS_MAX = 3,
    REACTORS_USUAL_MAX = 8, /* so that 64 nodes take half of the cluster's ids */
};

static int begin_fiber(void *context)
{
    struct cluster_plan *plan = context;
    uint64_t words[2] = {env_entropy_u64(), env_entropy_u64()};
    char key[KEY_TEXT_MAX];
    memcpy(&plan->cluster, words, sizeof plan->cluster);
    int result = key_new_authority(&plan->cluster, plan->authority);
    if (result == 0)
        result = key_new(plan->authority, KEY_ADMIN, key);
    return result < 0 ? result : keys_keep(&plan->cluster, key);
}

int cluster_plan_begin(struct cluster_plan *plan)
{
    if (plan->restore)
        plan->encrypted_disks |= plan->restore->header->encrypted_disks;
    return session_run("begin", begin_fiber, plan);
}

static int take_fiber(void *context)
{
    struct cluster_plan *plan = context;
    struct key_owner owner;
    int result = key_read(plan->authority, &owner);
    if (result == 0 && owner.role != KEY_STRANGER)
        result = -EINVAL;
    if (result == 0)
        plan->cluster = owner.cluster;
    return result;
}

int cluster_plan_take(struct cluster_plan *plan, const char *authority)
{
    (void)snprintf(plan->authority, sizeof plan->authority, "%s", authority);
    return session_run("take", take_fiber, plan);
}

int cluster_plan_add(struct cluster_plan *plan, const char *addrs, uint64_t size_bytes)
{
    struct net_addrs at;
    assert(plan->reactors > 0);
    if (plan->node_count + plan->reactors > ARRAY_COUNT(plan->nodes))
        return -E2BIG;
    int result = net_addrs_parse(addrs, &at);
    if (result < 0)
        return result;
    if (at.at[0].port > UINT16_MAX - (plan->reactors - 1))
        return -EINVAL;
    plan->host_count++;
    for (uint32_t i = 0; i < plan->reactors; i++) {
        struct map_node *node = &plan->nodes[plan->node_count++];
        *node = (struct map_node){
            .id = plan->node_count,
            .host = plan->host_count,
            .target = (uint16_t)i,
            .state = MAP_NODE_NEW,
            .size_bytes = size_bytes / plan->reactors,
            .dense = plan->dense,
        };
        snprintf(node->rack, sizeof node->rack, "%s", plan->rack ? plan->rack : "");
        map_node_set_addrs(node, &at);
        node->port = (uint16_t)(node->port + i);
        snprintf(node->name, sizeof node->name, "node%u", plan->host_count);
    }
    return 0;
}

uint32_t cluster_default_reactors(uint32_t cores, uint32_t host_count, uint64_t disk_bytes)
{
    uint64_t most =
        MIN(DISK_NODE_CONFIG_NODES_MAX / MAX(host_count, 1u), (uint32_t)REACTORS_USUAL_MAX);
    if (disk_bytes > 0)
        most = MIN(most, disk_bytes / SLICE_DEFAULT_BYTES);
    return (uint32_t)MAX(MIN((uint64_t)cores, most), 1ull);
}

uint32_t cluster_reactors_here(const struct cluster_disk *disk, uint32_t host_count)
{
    if (device_is_zoned(disk->path))
        return 1;
    return cluster_default_reactors(linux_core_count(), host_count, cluster_disk_bytes(disk));
}

/* With 1 GiB, a reactor makes packs of the largest size. */
uint64_t cluster_default_memory(uint32_t reactors, uint64_t disk_bytes, uint64_t machine_bytes)
{
    enum { DISK_SHARE = 128, MACHINE_SHARE = 8 };
    const uint64_t least = MAX(NODE_MEMORY_DEFAULT, reactors * NODE_MEMORY_MIN);
    const uint64_t most = MIN(reactors * GIB, machine_bytes / MACHINE_SHARE);
    const uint64_t wanted = MIN(disk_bytes / DISK_SHARE, most);
    return MAX(wanted, least);
}

void cluster_plan_finish(struct cluster_plan *plan)
{
    assert(plan->host_count > 0);
    uint32_t voters = plan->host_count >= VOTERS_MAX ? VOTERS_MAX : 1;
    for (uint32_t i = 0; i < plan->node_count; i++) {
        struct map_node *node = &plan->nodes[i];
        node->voter = node->target == 0 && node->host <= voters; /* a process has one vote */
    }
    plan->copies = MIN(plan->copies_wanted, plan->host_count);
}

uint64_t cluster_disk_bytes(const struct cluster_disk *disk)
{
    struct stat stat_now;
    uint64_t bytes = disk->size_bytes;
    if (stat(disk->path, &stat_now) < 0)
        return bytes;
    if (S_ISREG(stat_now.st_mode) && stat_now.st_size > 0)
        return (uint64_t)stat_now.st_size;
    if (S_ISBLK(stat_now.st_mode)) {
        int fd = open(disk->path, O_RDONLY | O_CLOEXEC);
        if (fd < 0 || ioctl(fd, BLKGETSIZE64, &bytes) < 0)
            bytes = 0;
        if (fd >= 0)
            close(fd);
    }
    return bytes;
}

/* ---- formatting ------------------------------------------------------------------------------ */

/* What its store or stores will have. */
static uint64_t usable_bytes(const struct cluster_plan *plan, const struct cluster_disk *disk)
{
    struct stat there;
    uint64_t bytes = cluster_disk_bytes(disk);
    bool made = stat(disk->path, &there) < 0 || (S_ISREG(there.st_mode) && there.st_size == 0);
    if (made || !plan->encrypted_disks) /* a file is made larger */
        return bytes;
    return bytes - MIN(bytes, (uint64_t)DISK_CIPHER_AREA);
}

const char *cluster_format_why(const struct backup_restore *restore, int result)
{
    if (restore && result == -ERR_NO_SPACE)
        return "the first reactor's part of the disk is too small for all metadata";
    return restore && restore->why[0] ? restore->why : error_text(result);
}

static may_yield int format_fiber(void *options)
{
    return node_format_device(options);
}

int cluster_format_disk(const struct cluster_plan *plan, uint32_t host,
                        const struct cluster_disk *disk)
{
    struct node_format_options options = {
        .reactors = plan->reactors,
        .disk_path = disk->path,
        .size_bytes = disk->size_bytes,
        .force = disk->force,
        .node = (host - 1) * plan->reactors + 1,
        .header =
            {
                .cluster = plan->cluster,
                .copies = plan->copies,
                .copies_wanted = plan->copies_wanted,
                .min_in_sync = 1,
                .inline_bytes_max = META_INLINE_MAX,
                .readable_data = plan->readable_data,
                .encrypted_disks = plan->encrypted_disks,
            },
        .nodes = plan->nodes,
        .node_count = plan->node_count,
        .authority = plan->authority,
        .restore = plan->restore,
        .encrypt = plan->encrypted_disks,
    };
    assert(host >= 1 && host <= plan->host_count);
    uint64_t bytes = usable_bytes(plan, disk);
    if (plan->reactors > 1 && bytes > 0 && bytes / plan->reactors < CLUSTER_SLICE_MIN)
        return -ENOSPC; /* before a file is made */
    map_group_counts(plan->host_count, plan->grow_to, plan->reactors, &options.meta_groups,
                     &options.data_groups);
    return session_run("format", format_fiber, &options);
}
