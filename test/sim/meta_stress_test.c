/* SPDX-License-Identifier: MIT */
/* Goal: many clients in the same few directories, while directories move and nodes die, leave a
 * consistent tree, and no client gets an error that POSIX does not name. Method: several hosts with
 * several fibers each run random verbs; contested names are counted (made minus removed is what is
 * there); files that were removed while open are read until closed; in the end all rows are
 * compared (cluster_fsck). Or: all nodes lose power at once; what was not synced may be lost then,
 * but never half of a change. Arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/random.h"
#include "cluster_fsck.h"

enum { HOSTS = 3, FIBERS = 4, STEPS = 250, NAMES = 5, CONTESTED = 3, DEPTH = 4, POWER_LOSSES = 4 };
#define RESET_MAX_NS (30 * NS_PER_MS)

enum faults { FAULTS_NONE, FAULTS_CRASHES, FAULTS_POWER };

struct run;
struct worker {
    struct run *run;
    struct random random;
    struct client *client;
    int made[CONTESTED]; /* minus removed */
    uint32_t id;
    uint32_t steps;
    uint32_t ok; /* verbs that succeeded */
};
struct host {
    struct run *run;
    struct sim_node *sim_node;
    struct map_client *map;
    struct worker workers[FIBERS];
};
struct run {
    struct cluster cluster;
    struct host hosts[HOSTS];
    uint64_t seed;
    uint32_t workers_done;
    uint32_t crashed;
    enum faults faults;
    bool failed;
    int there[CONTESTED]; /* at the end */
    bool checked;
    struct fsck_counts found;
};

static const struct client_cred root = {.checked = true};

static uint32_t below(struct worker *worker, uint32_t bound)
{
    return (uint32_t)random_below(&worker->random, bound);
}

static void outcome(struct worker *worker, const char *verb, int result)
{
    static const int named[] = {0,       -ENOENT,    -EEXIST, -ENOTDIR, -EISDIR,
                                -EINVAL, -ENOTEMPTY, -ESTALE, -EPERM,   -ENODATA};
    for (size_t i = 0; i < ARRAY_COUNT(named); i++) {
        if (result == named[i]) {
            worker->ok += result == 0;
            return;
        }
    }
    if (worker->run->faults == FAULTS_POWER)
        return;
    printf("seed %llu worker %u step %u: %s: %s\n", (unsigned long long)worker->run->seed,
           worker->id, worker->steps, verb, error_name(result));
    worker->run->failed = true;
}

static struct slice some_name(struct worker *worker, char room[8])
{
    (void)snprintf(room, 8, "n%u", below(worker, NAMES));
    return slice_of(room, strlen(room));
}

/* Walk down from the root at random. */
static uint64_t some_dir(struct worker *worker)
{
    uint64_t dir = CFS_ROOT_INO;
    for (uint32_t i = below(worker, DEPTH); i > 0; i--) {
        char room[8];
        struct wire_attr attr;
        int result = client_lookup(worker->client, &root, dir, some_name(worker, room), &attr);
        if (result < 0 || !S_ISDIR(attr.mode))
            break;
        dir = attr.ino;
    }
    return dir;
}

static void make(struct worker *worker)
{
    char room[8];
    struct wire_attr attr;
    const struct client_place place = {some_dir(worker), some_name(worker, room)};
    uint32_t type = below(worker, 2) ? S_IFDIR : S_IFREG;
    outcome(worker, "mknod", client_mknod(worker->client, &root, &place, type | 0755, 0, &attr));
}

static void take_away(struct worker *worker)
{
    char room[8];
    uint64_t dir = some_dir(worker);
    struct slice name = some_name(worker, room);
    outcome(worker, "unlink", client_unlink(worker->client, &root, dir, name));
    if (below(worker, 2))
        outcome(worker, "rmdir", client_rmdir(worker->client, &root, dir, name));
}

static void rename_some(struct worker *worker)
{
    static const uint32_t flags[] = {0, 0, META_RENAME_NOREPLACE, META_RENAME_EXCHANGE};
    char room[8], room2[8];
    const struct client_place from = {some_dir(worker), some_name(worker, room)};
    const struct client_place to = {some_dir(worker), some_name(worker, room2)};
    outcome(
        worker, "rename",
        client_rename(worker->client, &root, &from, &to, flags[below(worker, ARRAY_COUNT(flags))]));
}

static void link_some(struct worker *worker)
{
    char room[8], room2[8];
    struct wire_attr attr;
    uint64_t dir = some_dir(worker);
    const struct client_place to = {some_dir(worker), some_name(worker, room2)};
    int result = client_lookup(worker->client, &root, dir, some_name(worker, room), &attr);
    outcome(worker, "lookup", result);
    if (result == 0)
        outcome(worker, "link", client_link(worker->client, &root, attr.ino, &to, &attr));
}

/* Make, write, remove, and read what is still open. */
static void use_removed(struct worker *worker)
{
    char name[24];
    struct client_file *file;
    struct client_data data;
    uint32_t bytes = below(worker, 2) ? 100 : 9000;
    (void)snprintf(name, sizeof name, "own%u", worker->id);
    const struct client_place place = {some_dir(worker), slice_of(name, strlen(name))};
    int result = client_create(worker->client, &root, &place, S_IFREG | 0600, true, &file);
    outcome(worker, "create", result);
    if (result < 0)
        return;
    struct buf *buf = buf_new(bytes);
    memset(buf->data, (int)worker->id + 1, bytes);
    result = client_write(file, 0, (struct buf_slice){buf, 0, bytes});
    outcome(worker, "write", result);
    int removed = client_unlink(worker->client, &root, place.dir, place.name);
    outcome(worker, "unlink own", removed);
    fiber_sleep(random_below(&worker->random, 50 * NS_PER_MS));
    if (result == 0)
        result = client_read(file, 0, bytes, &data);
    outcome(worker, "read own", result);
    if (result == 0) {
        uint8_t *got = mem_zalloc(bytes);
        client_data_copy(&data, got);
        if (worker->run->faults != FAULTS_POWER &&
            (data.bytes != bytes || memcmp(got, buf->data, bytes) != 0)) {
            printf("seed %llu worker %u: an open file without a name has lost its data\n",
                   (unsigned long long)worker->run->seed, worker->id);
            worker->run->failed = true;
        }
        mem_free(got);
        client_data_fini(&data);
    } else if (worker->run->faults != FAULTS_POWER) {
        worker->run->failed = true;
    }
    buf_put(buf);
    outcome(worker, "release", client_release(file));
}

/* Names in the root that only these verbs touch. */
static void contest(struct worker *worker)
{
    char name[8];
    struct wire_attr attr;
    uint32_t which = below(worker, CONTESTED);
    (void)snprintf(name, sizeof name, "c%u", which);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    int result;
    if (below(worker, 2)) {
        result = client_mknod(worker->client, &root, &place, S_IFDIR | 0755, 0, &attr);
        worker->made[which] += result == 0;
    } else {
        result = client_rmdir(worker->client, &root, place.dir, place.name);
        worker->made[which] -= result == 0;
    }
    outcome(worker, "contest", result);
}

static void work(void *arg)
{
    static void (*const steps[])(struct worker *worker) = {
        make, make, make, take_away, rename_some, rename_some, link_some, use_removed, contest};
    struct worker *worker = arg;
    for (; worker->steps < STEPS && !worker->run->failed; worker->steps++) {
        steps[below(worker, ARRAY_COUNT(steps))](worker);
        if (worker->run->faults)
            fiber_sleep(random_below(&worker->random, 60 * NS_PER_MS));
    }
    worker->run->workers_done++;
}

static void host_main(void *arg)
{
    struct host *host = arg;
    struct client *client = cluster_client(&host->run->cluster, &host->map);
    cluster_await_sync(&host->run->cluster, host->map);
    for (uint32_t i = 0; i < FIBERS; i++) {
        host->workers[i].client = client;
        fiber_spawn("work", work, &host->workers[i]);
    }
}

static void check_contested(void *arg)
{
    struct run *run = arg;
    struct client *client = run->hosts[0].workers[0].client;
    for (uint32_t i = 0; i < CONTESTED; i++) {
        char name[8];
        struct wire_attr attr;
        (void)snprintf(name, sizeof name, "c%u", i);
        int result =
            client_lookup(client, &root, CFS_ROOT_INO, slice_of(name, strlen(name)), &attr);
        run->there[i] = result == 0 ? 1 : result == -ENOENT ? 0 : result;
    }
    run->checked = true;
}

static bool is_done(void *context)
{
    return ((struct run *)context)->workers_done == HOSTS * FIBERS;
}
static bool is_checked(void *context)
{
    return ((struct run *)context)->checked;
}

static void pass_time(struct run *run, uint64_t duration_ns)
{
    struct sim *sim = run->cluster.sim;
    uint64_t end_ns = sim_now_ns(sim) + duration_ns;
    while (!is_done(run) && sim_now_ns(sim) < end_ns) {
        sim_run_until(sim, is_done, run, sim_now_ns(sim) + sim_random_u64(sim) % RESET_MAX_NS);
        uint32_t index = (uint32_t)(sim_random_u64(sim) % run->cluster.node_count);
        uint32_t other = (uint32_t)(sim_random_u64(sim) % (HOSTS + run->cluster.node_count));
        if (other != HOSTS + index)
            sim_reset_conns(run->cluster.members[index].sim_node,
                            other < HOSTS ? run->hosts[other].sim_node
                                          : run->cluster.members[other - HOSTS].sim_node);
    }
}

static void lose_power(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    sim_run_until(sim, is_done, run, sim_now_ns(sim) + sim_random_u64(sim) % NS_PER_S);
    for (uint32_t i = 0; i < run->cluster.node_count; i++)
        sim_node_power_off(run->cluster.members[i].sim_node);
    run->crashed++;
    sim_run_for(sim, 100 * NS_PER_MS);
    for (uint32_t i = 0; i < run->cluster.node_count; i++)
        cluster_restart(&run->cluster, i);
    sim_run_until(sim, is_done, run, sim_now_ns(sim) + 4 * NS_PER_S);
}

static void run_faults(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    sim_run_until(sim, is_done, run, sim_now_ns(sim) + 1 * NS_PER_S);
    while (run->faults == FAULTS_CRASHES && !is_done(run) && run->crashed < 200) {
        uint32_t index = (uint32_t)(sim_random_u64(sim) % run->cluster.node_count);
        cluster_crash(&run->cluster, index);
        run->crashed++;
        pass_time(run, sim_random_u64(sim) % (2 * NS_PER_S));
        cluster_restart(&run->cluster, index);
        while (!is_done(run) && !cluster_is_whole(&run->cluster, run->hosts[0].map))
            pass_time(run, 100 * NS_PER_MS);
        pass_time(run, sim_random_u64(sim) % NS_PER_S);
    }
    for (uint32_t i = 0; run->faults == FAULTS_POWER && i < POWER_LOSSES; i++)
        lose_power(run);
    sim_run_until(sim, is_done, run, sim_now_ns(sim) + 300 * NS_PER_S);
}

static uint32_t check_end(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    sim_run_for(sim, 75 * NS_PER_S); /* beyond the reaper's grace, and data/lost.c */
    reactor_spawn(sim_node_reactor(run->hosts[0].sim_node), "check", check_contested, run);
    sim_run_until(sim, is_checked, run, sim_now_ns(sim) + 90 * NS_PER_S);
    uint32_t wrong = run->checked ? 0 : 1;
    for (uint32_t i = 0; i < CONTESTED; i++) {
        int made = 0;
        for (uint32_t j = 0; j < HOSTS * FIBERS; j++)
            made += run->hosts[j / FIBERS].workers[j % FIBERS].made[i];
        if (made != run->there[i] && run->faults != FAULTS_POWER) {
            printf("contested name %u: made minus removed %d, there %d\n", i, made, run->there[i]);
            wrong++;
        }
    }
    wrong += cluster_fsck(&run->cluster, true, &run->found);
    return wrong;
}

static void start(struct run *run)
{
    cluster_start(&run->cluster, run->seed, 3, 2);
    for (uint32_t i = 0; i < HOSTS; i++) {
        struct host *host = &run->hosts[i];
        char ip[24];
        (void)snprintf(ip, sizeof ip, "10.0.0.%u", 100 + i);
        host->run = run;
        host->sim_node = sim_node_new(run->cluster.sim, ip);
        for (uint32_t j = 0; j < FIBERS; j++) {
            struct worker *worker = &host->workers[j];
            worker->run = run;
            worker->id = i * FIBERS + j;
            random_init(&worker->random, run->seed * 1000 + worker->id);
        }
        reactor_spawn(sim_node_reactor(host->sim_node), "host", host_main, host);
    }
}

static bool run_seed(uint64_t seed, enum faults faults)
{
    struct run *run = calloc(1, sizeof *run);
    run->seed = seed;
    run->faults = faults;
    start(run);
    run_faults(run);
    uint64_t took_ns = sim_now_ns(run->cluster.sim);
    bool done = is_done(run);
    uint32_t wrong = done ? check_end(run) : 0, ok = 0;
    for (uint32_t i = 0; i < HOSTS * FIBERS; i++)
        ok += run->hosts[i / FIBERS].workers[i % FIBERS].ok;
    bool passed = done && !run->failed && wrong == 0 && run->found.orphans == 0;
    printf("%s seed %llu faults %u crashes %u done %u ok %u inodes %llu names %llu orphans %llu "
           "open %llu, "
           "virtual %.1f s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, faults, run->crashed,
           run->workers_done, ok, (unsigned long long)run->found.inodes,
           (unsigned long long)run->found.names, (unsigned long long)run->found.orphans,
           (unsigned long long)(run->found.prepared + run->found.decided), (double)took_ns / 1e9);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

static bool one_seed(uint64_t seed, bool asked)
{
    bool passed = true;
    if (!asked)
        return run_seed(seed, (enum faults)(seed % 3));
    for (enum faults faults = FAULTS_NONE; faults <= FAULTS_POWER; faults++)
        passed &= run_seed(seed, faults);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 6, one_seed);
}
