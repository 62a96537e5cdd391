/* SPDX-License-Identifier: MIT */
/* The disks of a simulated cluster that was killed, and messages from its wire. Half of the files
 * are in the stores' trees, and half in their journals. A cluster is started on these disks. It
 * must show the files, answer the messages as before, take a finalize and new files, and pass
 * fsck. */
#include "../sim/plain_file.h"
#include "env/level.h"
#include "golden.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "store/store_internal.h"

/* Plain files beside those of tree.c, and their sizes. */
enum { PACKED = 1, MIRRORED = 3, NEW_FILE = 9 };
enum { PACKED_BYTES = 300000, MIRRORED_BYTES = 70000, NEW_BYTES = 20000 };

static may_yield void check_files(struct run *run, struct client *client)
{
    tree_check(run, client);
    CHECK(plain_file_check(client, PACKED, PACKED_BYTES));
    CHECK(plain_file_check(client, MIRRORED, MIRRORED_BYTES));
}

/* ---- making ---- */

static may_yield void early_fiber(void *arg)
{
    struct run *run = arg;
    run_connect(run);
    CHECK(plain_file_make(run->client, PACKED, PACKED_BYTES));
    tree_make_early(run);
    run->done = true;
}

static may_yield void checkpoint_fiber_of(void *arg)
{
    struct run *run = arg;
    uint64_t packs = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        struct cluster_member *member = &run->cluster.members[i];
        struct data_packs own;
        data_service_packs(member->node->data, &own);
        packs += own.packs;
        if (reactor_self() == sim_node_reactor(member->sim_node))
            CHECK(checkpoint_now(member->node->store));
    }
    EXPECT(packs > 0);
    run->done = true;
}

static may_yield void late_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(plain_file_make(run->client, MIRRORED, MIRRORED_BYTES));
    tree_make_late(run);
    client_leave(run->client);
    run->done = true;
}

static may_yield void reader_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    check_files(run,
                cluster_client_as(&run->cluster,
                                  &(struct client_options){.brief = true, .noatime = true}, &map));
    fiber_sleep(REST_NS);
    run->done = true;
}

bool disks_make(struct run *run)
{
    struct cluster *cluster = &run->cluster;
    run_start(run, MAKE_SEED);
    struct sim_node *hosts[] = {cluster_host(cluster, 2), cluster_host(cluster, 3)};
    for (uint32_t i = 0; i < ARRAY_COUNT(hosts); i++) {
        reactor_play_previous(sim_node_reactor(hosts[i]), run->previous);
        messages_tap(run, hosts[i], messages_is_sample);
    }
    for (uint32_t i = 0; i < NODES; i++)
        messages_tap(run, cluster->members[i].sim_node, messages_is_sample);
    bool made = run_passes(run, hosts[0], early_fiber);
    for (uint32_t i = 0; i < NODES; i++)
        made = made && run_passes(run, cluster->members[i].sim_node, checkpoint_fiber_of);
    made = made && run_passes(run, hosts[0], late_fiber);
    run->reader = hosts[1];
    return made && run_passes(run, run->reader, reader_fiber) &&
           run_save_disks(run, cluster, "disks") && run_save(run, "messages", &run->messages);
}

/* ---- checking ---- */

static may_yield void check_fiber(void *arg)
{
    struct run *run = arg;
    run_connect(run);
    if (!run->failed) {
        EXPECT(map_client_view(run->map)->header->level == run->level);
        check_files(run, run->client);
        messages_check(run);
        handle_check(run);
        CHECK(map_client_finalize(run->map, FORMAT_LEVEL_NEWEST, env_now_ns() + WHOLE_NS));
        CHECK(plain_file_make(run->client, NEW_FILE, NEW_BYTES));
        CHECK(plain_file_check(run->client, NEW_FILE, NEW_BYTES));
        client_flush_all(run->client);
        fiber_sleep(REST_NS);
    }
    run->done = true;
}

bool disks_check(struct run *run)
{
    run_start(run, CHECK_SEED);
    return run_load(run, "messages", &run->messages) &&
           run_load_disks(run, &run->cluster, "disks") &&
           run_passes(run, run_host(run), check_fiber) && run_fsck(&run->cluster);
}
