/* SPDX-License-Identifier: MIT */
/* Goal: sites and clients of two versions work together (V6 in map/level.c), and a site's level is
 * its own. Method: one site is of the old version, and one of the new version at the new level. The
 * old one is upgraded node by node, and finalized. At each step, files are written on both sites,
 * and the trees must become equal. An old mount of the new site has its leases recalled, and must
 * get no message that it cannot read. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <sys/stat.h>

#include "client/client_volume.h"
#include "env/level.h"
#include "map/admin.h"
#include "net/rpc.h"
#include "node/node_internal.h"
#include "pair.h"
#include "store/level.h"

#define WHOLE_NS (60 * NS_PER_S)

struct test {
    struct pair pair;
    struct client *old_mount; /* of the new site */
    uint32_t files;
};

static may_yield void write_file(struct test *test, struct client *writer, struct client *reader)
{
    struct pair *pair = &test->pair;
    struct client_file *file;
    struct wire_attr attr = {0};
    char name[16];
    const int bytes = snprintf(name, sizeof name, "file%u", test->files++);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, (size_t)bytes)};
    if (!PAIR_CHECK(pair, client_create(writer, &pair_root, &place, S_IFREG | 0644, true, &file)))
        return;
    PAIR_CHECK(pair, pair_write(file, 1 << 20, place.name, false));
    PAIR_CHECK(pair,
               client_getattr(reader, &pair_root, client_file_ino(file), &attr)); /* a recall */
    if (attr.size != (1u << 20) + place.name.bytes)
        pair_fail(pair, "%s has %llu bytes", name, (unsigned long long)attr.size);
    PAIR_CHECK(pair, client_release(file));
}

static may_yield void work(struct test *test, uint32_t first_level)
{
    struct pair *pair = &test->pair;
    write_file(test, pair->sites[0]->mounts[0], pair->sites[0]->mounts[1]);
    write_file(test, test->old_mount, pair->sites[1]->mounts[0]);
    pair_settle(pair);
    pair_compare(pair);
    for (uint32_t i = 0; i < 2 * PAIR_NODES && !pair->failed; i++) {
        const struct node *node = pair->all[i / PAIR_NODES].cluster->members[i % PAIR_NODES].node;
        if (store_level(node->store) != (i < PAIR_NODES ? first_level : FORMAT_LEVEL_NEWEST))
            pair_fail(pair, "store %u is at level %u", i, store_level(node->store));
    }
}

static may_yield void upgrade_node(struct pair *pair, uint32_t index)
{
    struct pair_site *site = pair->sites[0];
    const uint64_t end_ns = env_now_ns() + WHOLE_NS;
    site->cluster->members[index].previous = false;
    cluster_crash(site->cluster, index);
    do
        pair_hold(pair, NS_PER_S);
    while (!cluster_is_whole(site->cluster, client_map(site->mounts[0])) && env_now_ns() < end_ns);
}

static may_yield void test_fiber(void *arg)
{
    struct test *test = arg;
    struct pair *pair = &test->pair;
    struct map_client *map;
    struct rpc_stats stats;
    pair_connect(pair);
    reactor_play_previous(reactor_self(), true); /* a client keeps what it was made with */
    test->old_mount = cluster_client(pair->sites[1]->cluster, &map);
    reactor_play_previous(reactor_self(), false);
    pair_join(pair, (uint32_t)(pair->seed % 2));
    map = client_map(pair->sites[0]->mounts[0]);
    for (uint32_t i = 0; i < PAIR_NODES && !pair->failed; i++) {
        work(test, FORMAT_LEVEL_OLDEST);
        if (map_client_finalize(map, FORMAT_LEVEL_NEWEST, env_now_ns() + WHOLE_NS) !=
            -ERR_WRONG_VERSION)
            pair_fail(pair, "finalize is not refused");
        upgrade_node(pair, i);
    }
    work(test, FORMAT_LEVEL_OLDEST);
    PAIR_CHECK(pair, map_client_finalize(map, FORMAT_LEVEL_NEWEST, env_now_ns() + WHOLE_NS));
    work(test, FORMAT_LEVEL_NEWEST);
    rpc_stats(client_asker(test->old_mount)->rpc, &stats);
    if (stats.refused > 0 || stats.requests == 0)
        pair_fail(pair, "the old mount has served %llu requests, and refused %llu",
                  (unsigned long long)stats.requests, (unsigned long long)stats.refused);
    pair->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static struct test test;
    test.files = 0;
    return pair_run_mixed(&test.pair, seed, test_fiber);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
