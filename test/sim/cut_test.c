/* SPDX-License-Identifier: MIT */
/* Goal: cuts of the network cost time, and nothing else.
 *
 * Servers are cut off from everybody, one after the other, for some seconds. The next one goes
 * before the last one's copies are in sync again, so groups start anew from what one member had on
 * its disk. A client writes to files that stay open: each fsync says 0, since what the servers had
 * is still there, and the last bytes written are read back.
 *
 * A client is cut off from one server that all others reach, for longer than a session lasts. It
 * goes on within seconds, through another server, and then as quickly as ever; files that it has
 * open and that have no name stay. That also holds if one of the other servers is cut off from the
 * same one, and if the client is cut off from its relay, too. Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "cluster.h"

enum { NODES = 3, FILES = 12, CUTS = 16, BYTES = 3 * 4096 };
#define WRITE_PAUSE_NS (20 * NS_PER_MS)
#define CUT_MIN_NS     (1 * NS_PER_S)
#define CUT_MAX_NS     (5 * NS_PER_S)
#define GAP_MAX_NS     (400 * NS_PER_MS)
#define AFTER_NS       (30 * NS_PER_S)
#define SESSION_NS     (30 * NS_PER_S) /* a server forgets a session after 10 s */
#define HEALED_NS      (10 * NS_PER_S) /* the direct way is used again */
#define GOES_ON_NS     (8 * NS_PER_S)
#define QUICK_NS       (500 * NS_PER_MS)

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct client_file *files[FILES];
    uint8_t stamps[FILES]; /* what each was filled with last */
    uint32_t fsyncs;
    uint32_t cold_starts;
    uint64_t longest_ns; /* to go on after a cut */
    uint64_t later_ns;   /* the longest operation behind that */
    bool ready;          /* the files are there */
    bool over;           /* the cuts */
    bool done;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

static int write_file(struct run *run, uint32_t file)
{
    struct buf *buf = buf_new(BYTES);
    memset(buf->data, ++run->stamps[file], BYTES);
    int result = client_write(run->files[file], 0, (struct buf_slice){buf, 0, BYTES});
    buf_put(buf);
    return result;
}

static int check_file(struct run *run, uint32_t file)
{
    uint8_t bytes[BYTES];
    struct client_data data = {0};
    int result = client_read(run->files[file], 0, BYTES, &data);
    if (result == 0 && data.bytes != BYTES)
        result = -EBADMSG;
    if (result == 0)
        client_data_copy(&data, bytes);
    for (uint32_t i = 0; i < BYTES && result == 0; i++)
        result = bytes[i] == run->stamps[file] ? 0 : -EBADMSG;
    client_data_fini(&data);
    return result;
}

static void load_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    for (uint32_t i = 0; i < FILES; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "file%u", i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &run->files[i]));
        CHECK(write_file(run, i));
    }
    run->ready = true;
    /* The first half is written all the time, the other half never again. */
    for (uint32_t i = 0; !run->over && !run->failed; i++) {
        uint32_t file = i % (FILES / 2);
        CHECK(write_file(run, file));
        if (i % 7 == 0) {
            CHECK(client_fsync(run->files[file]));
            run->fsyncs++;
        }
        fiber_sleep(WRITE_PAUSE_NS);
    }
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        CHECK(client_fsync(run->files[i]));
        CHECK(check_file(run, i));
        CHECK(client_release(run->files[i]));
    }
    const struct map_view *view = map_client_view(run->map);
    for (uint32_t i = 0; i < view->header->group_count; i++)
        run->cold_starts += view->groups[i].cold_starts;
    run->done = true;
}

/* What a supervisor does. */
static void revive(struct run *run)
{
    for (uint32_t i = 0; i < NODES; i++) {
        if (!run->cluster.members[i].fenced)
            continue;
        cluster_crash(&run->cluster, i);
        cluster_restart(&run->cluster, i);
    }
}

static void run_for(struct run *run, uint64_t duration_ns)
{
    for (uint64_t ns = 0; ns < duration_ns; ns += 50 * NS_PER_MS) {
        revive(run);
        sim_run_for(run->cluster.sim, 50 * NS_PER_MS);
    }
}

static void cut_servers(struct run *run, struct random *random)
{
    for (uint32_t i = 0; i < CUTS && !run->failed; i++) {
        struct sim_node *victim = run->cluster.members[i % NODES].sim_node;
        sim_isolate(victim, true);
        run_for(run, CUT_MIN_NS + random_below(random, CUT_MAX_NS - CUT_MIN_NS));
        sim_isolate(victim, false);
        run_for(run, random_below(random, GAP_MAX_NS));
    }
}

static bool servers_are_cut_off(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    struct random random;
    random_init(&random, seed);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    reactor_spawn(sim_node_reactor(run->host), "load", load_fiber, run);
    while (!run->ready && !run->failed)
        run_for(run, NS_PER_S);
    cut_servers(run, &random);
    run->over = true;
    for (uint32_t i = 0; i < 4 && !run->done && !run->failed; i++)
        run_for(run, AFTER_NS);
    bool passed = run->done && !run->failed && run->cold_starts > 0;
    printf("%s seed %llu servers: %u fsyncs, groups started anew %u times, %s%s%s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, run->fsyncs, run->cold_starts,
           run->failed ? run->failed : "nothing failed", run->failed ? ": " : "",
           run->failed ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

/* ---- a client and one server ----------------------------------------------------------------- */

/* Some of each file on every server: names in the directory, inodes, objects. */
static void touch_all(struct run *run, uint64_t *ret_longest_ns)
{
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        uint64_t begin_ns = env_now_ns();
        CHECK(write_file(run, i));
        CHECK(client_fsync(run->files[i]));
        CHECK(check_file(run, i));
        *ret_longest_ns = MAX(*ret_longest_ns, env_now_ns() - begin_ns);
    }
}

/* The server that the client asks first may be unable to pass its messages on. The first server
 * leads the map, and would declare dead whom it does not hear. */
static void cut_relays(struct run *run)
{
    uint64_t longest_ns = 0;
    for (uint32_t cut = 0; cut < 4 && !run->failed; cut++) {
        struct sim_node *server = run->cluster.members[1 + cut % 2].sim_node;
        struct sim_node *relay = run->cluster.members[2 - cut % 2].sim_node;
        sim_partition(relay, server, true);
        touch_all(run, &longest_ns); /* groups leave one of the two out */
        sim_partition(run->host, server, true);
        touch_all(run, &longest_ns);
        sim_partition(run->host, server, false);
        sim_partition(relay, server, false);
        fiber_sleep(HEALED_NS);
    }
    CHECK(longest_ns < GOES_ON_NS ? 0 : -ETIME);
}

/* One of the two other servers is the relay. The client loses each of them in turn. */
static void cut_used_relays(struct run *run)
{
    uint64_t longest_ns = 0;
    sim_partition(run->host, run->cluster.members[0].sim_node, true);
    for (uint32_t i = 1; i < NODES && !run->failed; i++) {
        touch_all(run, &run->longest_ns);
        sim_partition(run->host, run->cluster.members[i].sim_node, true);
        touch_all(run, &longest_ns);
        sim_partition(run->host, run->cluster.members[i].sim_node, false);
        fiber_sleep(HEALED_NS);
    }
    const uint64_t silence_ns = sim_net_config(run->cluster.sim)->silence_timeout_ns;
    printf("%llu ms to find another relay\n", (unsigned long long)(longest_ns / NS_PER_MS));
    CHECK(longest_ns < silence_ns + GOES_ON_NS ? 0 : -ETIME);
}

static void client_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        char name[16];
        struct wire_attr dir;
        (void)snprintf(name, sizeof name, "d%u", i);
        struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
        CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &dir));
        place.dir = dir.ino;
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &run->files[i]));
        CHECK(client_unlink(run->client, &root, place.dir, place.name));
    }
    for (uint32_t cut = 0; cut < 2 * NODES && !run->failed; cut++) {
        struct sim_node *server = run->cluster.members[cut % NODES].sim_node;
        if (cut < NODES)
            sim_partition(run->host, server, true);
        else
            sim_partition_one_way(cut % 2 ? run->host : server, cut % 2 ? server : run->host, true);
        touch_all(run, &run->longest_ns);
        fiber_sleep(SESSION_NS);
        touch_all(run, &run->later_ns);
        sim_partition(run->host, server, false);
        fiber_sleep(HEALED_NS);
        touch_all(run, &run->later_ns);
    }
    cut_relays(run);
    cut_used_relays(run);
    run->done = true;
}

static bool client_is_cut_off(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    bool done = cluster_run_fiber(&run->cluster, run->host, client_fiber, run, &run->done);
    bool passed = done && !run->failed && run->longest_ns > NS_PER_S &&
                  run->longest_ns < GOES_ON_NS && run->later_ns < QUICK_NS;
    printf("%s seed %llu client: %llu ms to find another way, then %llu ms at most, %s%s%s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed,
           (unsigned long long)(run->longest_ns / NS_PER_MS),
           (unsigned long long)(run->later_ns / NS_PER_MS),
           run->failed ? run->failed : "nothing failed", run->failed ? ": " : "",
           run->failed ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    bool servers = servers_are_cut_off(seed);
    return client_is_cut_off(seed) && servers;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
