/* SPDX-License-Identifier: MIT */
/* Goal: a new copy of a group has the promised blocks of the others (data_keep in data/move.c).
 * Method: a node is drained at a low rate. Between two chunks of the scan, a program punches the
 * blocks before the border, and allocates across it. Even seeds punch behind the border, too,
 * so that the primary's row also reaches across it. Then the disks must be clean. Virtual time;
 * arguments: seeds. */
#include <linux/falloc.h>
#include <sys/stat.h>

#include "cluster_fsck.h"
#include "data/extent.h"
#include "group/group_internal.h"
#include "map/admin.h"
#include "node/node_internal.h"

enum { NODES = 3, COPIES = 2, BLOCK = 4096, CHUNK = GROUP_INSTALL_DATA_MAX, CHUNKS = 4 };
#define POLL_NS (10 * NS_PER_MS)

struct run {
    struct cluster cluster;
    struct map_client *map;
    uint32_t hole; /* bytes behind the border */
    const char *failed;
    int error;
    bool done;
};

/* The node's replica of the only group that has data, or NULL. */
static const struct group *filled_group(const struct run *run, uint32_t node)
{
    const struct map_view *view = map_client_view(run->map);
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct group *group =
            group_find(run->cluster.members[node].node->host, view->groups[i].id);
        if (group && group->bytes >= CHUNK)
            return group;
    }
    return NULL;
}

static may_yield void fill(struct run *run, struct client_file *file)
{
    struct buf *buf = buf_new(CHUNK);
    memset(buf->data, 'x', buf->bytes);
    for (uint32_t i = 0; i < CHUNKS; i++)
        CHECK(client_write(file, i * CHUNK, (struct buf_slice){buf, 0, buf->bytes}));
    CHECK(client_fdatasync(file));
    buf_put(buf);
}

static uint64_t border_of(const struct group *copy)
{
    return (data_key_last(slice_of(copy->install_next, DATA_KEY_BYTES)) + 1) * BLOCK;
}

static may_yield void allocate_across(struct run *run, struct client_file *file,
                                      const struct group *copy)
{
    fiber_sleep(20 * POLL_NS); /* the rate lets the first chunks go together */
    const uint64_t border = border_of(copy), first = border - 4 * BLOCK;
    CHECK(client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, first,
                           4 * BLOCK + run->hole));
    CHECK(client_fallocate(file, 0, first, 8 * BLOCK));
    EXPECT(border < CHUNKS * CHUNK && border_of(copy) == border);
}

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_cred root = {.checked = true};
    const struct client_place place = {CFS_ROOT_INO, slice_of("f", 1)};
    struct client *client = cluster_client(&run->cluster, &run->map);
    struct client_file *file = NULL;
    CHECK(client_create(client, &root, &place, S_IFREG | 0600, true, &file));
    if (file)
        fill(run, file);
    CHECK(map_client_order_job(run->map, MAP_JOB_REBALANCE, MAP_JOB_RATE, 1,
                               env_now_ns() + 30 * NS_PER_S));
    fiber_sleep(NS_PER_S); /* both copies have applied it, and know the rate */
    uint32_t joins = 0;
    while (joins < NODES - 1 && filled_group(run, joins))
        joins++;
    const uint32_t drained = (joins + 1) % NODES;
    CHECK(cluster_drain(&run->cluster, run->map, drained));
    while (!run->failed && !filled_group(run, joins))
        fiber_sleep(POLL_NS);
    if (!run->failed)
        allocate_across(run, file, filled_group(run, joins));
    while (!run->failed && !cluster_is_drained(&run->cluster, run->map, drained))
        fiber_sleep(POLL_NS);
    CHECK(file ? client_release(file) : 0);
    fiber_sleep(5 * NS_PER_S); /* all is on the disks */
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static struct run one;
    struct run *run = &one;
    struct fsck_counts counts = {0};
    (void)asked;
    *run = (struct run){.hole = seed % 2 == 0 ? 2 * BLOCK : 0};
    cluster_start(&run->cluster, seed, NODES, COPIES);
    RUN_ON(sim_node_new(run->cluster.sim, "10.0.0.100"), run_fiber);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0);
    return cluster_test_end(&run->cluster, seed, run->failed, run->error);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
