/* SPDX-License-Identifier: MIT */
/* Goal: changes of several groups need no flush where all members are the same. They are still
 * complete after all nodes lose power, also where the members differ, nodes come back late, or a
 * member was joining or leaving. Method: files and directories are moved between directories,
 * others made and removed, until the power goes at a random moment. Then each file is where it was
 * put at some time since it was last synced, what was made and synced can be reached, and all rows
 * fit together. And: so many new directories, counted flushes; a group that takes no writes when
 * its decisions are to be forgotten, counted rows. Arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "place.h"
#include "base/random.h"
#include "cluster_fsck.h"
#include "group/group_internal.h"
#include "meta/meta_internal.h"
#include "node/node_internal.h"

enum {
    ROUNDS = 5,
    DIRS = 8,
    WORKERS = 8,
    PLACES_MAX = 4096, /* of one file between two losses of power */
    KEPT_MAX = 64,
    COUNTED_DIRS = 100,
    DECISIONS = 32, /* so many are forgotten at a time */
    REFUSALS_MAX = 50,
};
#define WORK_MAX_NS    (400 * NS_PER_MS)
#define LATE_MAX_NS    (8 * NS_PER_S) /* some are waited for, some not */
#define DURABLE_NS     (1 * NS_PER_S) /* all that was done is on media then */
#define QUIET_NS       (45 * NS_PER_S)
#define RECOVER_MAX_NS (120 * NS_PER_S)

struct shape {
    const char *name;
    uint32_t hosts;
    uint32_t targets;
    uint32_t copies;
};
static const struct shape shapes[] = {
    {"3 nodes", 3, 1, 3}, {"5 nodes", 5, 1, 3}, {"3 hosts with 2 targets", 3, 2, 3}};

/* A worker has a file and a directory of its own, which it moves about. */
struct moved {
    char name[8];
    uint64_t ino;
    uint32_t places[PLACES_MAX]; /* indexes of directories, oldest first */
    uint32_t count;
    uint32_t synced; /* places before this one are past */
};

struct worker {
    struct run *run;
    struct random random;
    uint32_t id;
    struct moved moved[2];
};

struct run {
    struct cluster cluster;
    const struct shape *shape;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct random random;
    uint64_t dirs[DIRS];
    struct worker workers[WORKERS];
    uint32_t kept_dir[KEPT_MAX]; /* "keptN" with a directory and a synced file in it */
    uint32_t kept_count;
    uint32_t kept_asked;
    uint32_t working;
    uint32_t changes;
    uint32_t wrong;
    bool stop;
    bool done;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

static uint32_t below(struct random *random, uint32_t bound)
{
    return (uint32_t)random_below(random, bound);
}

/* ---- work ------------------------------------------------------------------------------------ */

static void move(struct worker *worker, struct moved *moved)
{
    struct run *run = worker->run;
    uint32_t from = moved->places[moved->count - 1], to = below(&worker->random, DIRS);
    if (from == to || moved->count == PLACES_MAX)
        return;
    const struct client_place old = place_in(run->dirs[from], moved->name);
    const struct client_place new = place_in(run->dirs[to], moved->name);
    moved->places[moved->count++] = to; /* from now on it may be there */
    int result = client_rename(run->client, &root, &old, &new, 0);
    run->changes += result == 0;
    if (result == 0 && below(&worker->random, 4) == 0) {
        uint32_t count = moved->count;
        if (client_sync_inode(run->client, moved->ino) == 0 && !run->stop)
            moved->synced = count - 1;
    }
}

static void make_and_remove(struct worker *worker)
{
    struct run *run = worker->run;
    struct wire_attr attr;
    char name[16];
    (void)snprintf(name, sizeof name, "gone%u", worker->id);
    const struct client_place at = place_in(run->dirs[below(&worker->random, DIRS)], name);
    int result = client_mknod(run->client, &root, &at, S_IFDIR | 0755, 0, &attr);
    if (result == 0)
        result = client_rmdir(run->client, &root, at.dir, at.name);
    run->changes += result == 0;
}

/* A file, two directories down, synced alone: then the way to it is, too. */
static void keep(struct worker *worker)
{
    struct run *run = worker->run;
    struct wire_attr attr;
    char name[16];
    if (run->kept_asked == KEPT_MAX)
        return;
    uint32_t dir = below(&worker->random, DIRS);
    (void)snprintf(name, sizeof name, "kept%u", run->kept_asked++);
    const struct client_place top = place_in(run->dirs[dir], name);
    int result = client_mknod(run->client, &root, &top, S_IFDIR | 0755, 0, &attr);
    const struct client_place middle = place_in(attr.ino, "dir");
    if (result == 0)
        result = client_mknod(run->client, &root, &middle, S_IFDIR | 0755, 0, &attr);
    const struct client_place file = place_in(attr.ino, "file");
    if (result == 0)
        result = client_mknod(run->client, &root, &file, S_IFREG | 0644, 0, &attr);
    if (result == 0)
        result = client_sync_inode(run->client, attr.ino);
    if (result == 0 && !run->stop)
        run->kept_dir[run->kept_count++] = (uint32_t)atoi(name + 4) * DIRS + dir;
}

static void work(void *arg)
{
    struct worker *worker = arg;
    struct run *run = worker->run;
    while (!run->stop) {
        uint32_t choice = below(&worker->random, 16);
        if (choice < 12)
            move(worker, &worker->moved[choice % 2]);
        else if (choice < 15)
            make_and_remove(worker);
        else
            keep(worker);
    }
    run->working--;
}

/* ---- before and after ------------------------------------------------------------------------ */

static void rest(struct run *run)
{
    uint64_t end_ns = env_now_ns() + RECOVER_MAX_NS;
    while (!cluster_is_whole(&run->cluster, run->map) && env_now_ns() < end_ns)
        fiber_sleep(20 * NS_PER_MS);
    CHECK(cluster_is_whole(&run->cluster, run->map) ? 0 : -ETIME);
}

static void prepare(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    run->client = cluster_client(&run->cluster, &run->map);
    rest(run);
    for (uint32_t i = 0; i < DIRS; i++) {
        char name[8];
        (void)snprintf(name, sizeof name, "dir%u", i);
        const struct client_place at = place_in(CFS_ROOT_INO, name);
        CHECK(client_mknod(run->client, &root, &at, S_IFDIR | 0755, 0, &attr));
        run->dirs[i] = attr.ino;
    }
    for (uint32_t i = 0; i < 2 * WORKERS; i++) {
        struct moved *moved = &run->workers[i / 2].moved[i % 2];
        (void)snprintf(moved->name, sizeof moved->name, i % 2 ? "sub%u" : "file%u", i / 2);
        const struct client_place at = place_in(run->dirs[i % DIRS], moved->name);
        uint32_t mode = i % 2 ? S_IFDIR | 0755 : S_IFREG | 0644;
        CHECK(client_mknod(run->client, &root, &at, mode, 0, &attr));
        moved->ino = attr.ino;
        moved->places[0] = i % DIRS;
        moved->count = 1;
    }
    fiber_sleep(DURABLE_NS);
    run->done = true;
}

static void complain(struct run *run, const char *what, const char *name)
{
    printf("%s: %s %s\n", run->shape->name, name, what);
    run->wrong++;
}

/* It has one place, which is not older than the last sync. */
static void find(struct run *run, struct moved *moved)
{
    uint32_t found = DIRS, count = 0;
    struct wire_attr attr;
    for (uint32_t i = 0; i < DIRS; i++) {
        const struct client_place at = place_in(run->dirs[i], moved->name);
        int result = client_lookup(run->client, &root, at.dir, at.name, &attr);
        CHECK(result == -ENOENT ? 0 : result);
        if (result == 0 && attr.ino == moved->ino) {
            found = i;
            count++;
        }
    }
    uint32_t at = moved->synced;
    while (at < moved->count && moved->places[at] != found)
        at++;
    if (count != 1)
        complain(run, count == 0 ? "is lost" : "is in several places", moved->name);
    else if (at == moved->count)
        complain(run, "is where it was before it was synced", moved->name);
    moved->places[0] = found;
    moved->count = 1;
    moved->synced = 0;
}

static void find_kept(struct run *run, uint32_t kept)
{
    char name[16];
    struct wire_attr attr;
    (void)snprintf(name, sizeof name, "kept%u", kept / DIRS);
    const struct client_place top = place_in(run->dirs[kept % DIRS], name);
    int result = client_lookup(run->client, &root, top.dir, top.name, &attr);
    const struct client_place middle = place_in(attr.ino, "dir");
    if (result == 0)
        result = client_lookup(run->client, &root, middle.dir, middle.name, &attr);
    const struct client_place file = place_in(attr.ino, "file");
    if (result == 0)
        result = client_lookup(run->client, &root, file.dir, file.name, &attr);
    if (result < 0)
        complain(run, "had a synced file", name);
}

static void look(void *arg)
{
    struct run *run = arg;
    while (run->working > 0) /* who was at work when the power went ends that first */
        fiber_sleep(10 * NS_PER_MS);
    rest(run);
    for (uint32_t i = 0; i < 2 * WORKERS; i++)
        find(run, &run->workers[i / 2].moved[i % 2]);
    for (uint32_t i = 0; i < run->kept_count; i++)
        find_kept(run, run->kept_dir[i]);
    fiber_sleep(DURABLE_NS);
    run->done = true;
}

/* ---- losing power ---------------------------------------------------------------------------- */

/* Hosts that come back later than the others: fewer than there are copies, and not two of those
 * that have the map. */
static uint32_t choose_late(struct run *run)
{
    uint32_t late = 0, voters = 0;
    for (uint32_t i = below(&run->random, run->shape->copies); i > 0; i--) {
        uint32_t host = below(&run->random, run->shape->hosts);
        bool votes = host < 3 && !(late & 1u << host);
        if (votes && voters++ > 0)
            continue;
        late |= 1u << host;
    }
    return late;
}

static void round_of(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    const struct shape *shape = run->shape;
    run->stop = false;
    run->working = WORKERS;
    for (uint32_t i = 0; i < WORKERS; i++)
        reactor_spawn(sim_node_reactor(run->host), "work", work, &run->workers[i]);
    if (below(&run->random, 2)) { /* members are being taken in again */
        uint32_t host = below(&run->random, shape->hosts) * shape->targets;
        cluster_crash(&run->cluster, host);
        sim_run_for(sim, random_below(&run->random, 100 * NS_PER_MS));
        cluster_restart(&run->cluster, host);
    }
    sim_run_for(sim, random_below(&run->random, WORK_MAX_NS));
    uint32_t late = choose_late(run);
    run->stop = true;
    for (uint32_t i = 0; i < shape->hosts; i++)
        cluster_power_off(&run->cluster, i * shape->targets);
    for (uint32_t i = 0; i < shape->hosts; i++) {
        if (!(late & 1u << i))
            cluster_restart(&run->cluster, i * shape->targets);
    }
    sim_run_for(sim, late ? random_below(&run->random, LATE_MAX_NS) : 0);
    for (uint32_t i = 0; i < shape->hosts; i++) {
        if (late & 1u << i)
            cluster_restart(&run->cluster, i * shape->targets);
    }
}

static struct run *run_new(uint64_t seed, const struct shape *shape)
{
    struct run *run = calloc(1, sizeof *run);
    run->shape = shape;
    random_init(&run->random, seed);
    for (uint32_t i = 0; i < WORKERS; i++) {
        run->workers[i].run = run;
        run->workers[i].id = i;
        random_init(&run->workers[i].random, seed * WORKERS + i);
    }
    cluster_start_hosts(&run->cluster, seed, shape->hosts, shape->targets, shape->copies);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    return run;
}

static bool lose_power(uint64_t seed, const struct shape *shape)
{
    struct run *run = run_new(seed, shape);
    struct fsck_counts found = {0};
    bool done = cluster_run_fiber(&run->cluster, run->host, prepare, run, &run->done);
    uint32_t rounds = 0;
    for (; done && rounds < ROUNDS && !run->failed && run->wrong == 0; rounds++) {
        round_of(run);
        done = cluster_run_fiber(&run->cluster, run->host, look, run, &run->done);
    }
    if (done) {
        sim_run_for(run->cluster.sim, QUIET_NS);
        run->wrong += cluster_fsck(&run->cluster, true, &found);
    }
    bool passed = done && !run->failed && run->wrong == 0 && found.orphans == 0;
    printf("%s seed %llu, %s: %u losses, %u changes, %u of %u kept%s%s %s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, shape->name, rounds, run->changes,
           run->kept_count, run->kept_asked, run->failed ? ", " : "",
           run->failed ? run->failed : "", run->error ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

/* ---- flushes --------------------------------------------------------------------------------- */

static void make_many(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    for (uint32_t i = 0; i < COUNTED_DIRS; i++) {
        char name[8];
        (void)snprintf(name, sizeof name, "new%u", i);
        const struct client_place at = place_in(run->dirs[i % DIRS], name);
        CHECK(client_mknod(run->client, &root, &at, S_IFDIR | 0755, 0, &attr));
    }
    run->done = true;
}

static uint64_t flushes(const struct run *run)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < run->cluster.node_count; i++) {
        struct store_health health;
        store_health(run->cluster.members[i].node->store, &health);
        count += health.flushes;
    }
    return count;
}

/* A store flushes by itself now and then: that is all there may be. */
static bool count_flushes(uint64_t seed)
{
    struct run *run = run_new(seed, &shapes[0]);
    bool done = cluster_run_fiber(&run->cluster, run->host, prepare, run, &run->done);
    uint64_t before = flushes(run), begin_ns = sim_now_ns(run->cluster.sim);
    done = done && cluster_run_fiber(&run->cluster, run->host, make_many, run, &run->done);
    uint64_t took_ns = sim_now_ns(run->cluster.sim) - begin_ns;
    uint64_t own = run->cluster.node_count * (2 + took_ns / (100 * NS_PER_MS));
    uint64_t count = flushes(run) - before;
    bool passed = done && !run->failed && count <= own;
    printf("%s seed %llu: %u directories in %.1f ms, %llu flushes, at most %llu by themselves\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, (uint32_t)COUNTED_DIRS,
           (double)took_ns / 1e6, (unsigned long long)count, (unsigned long long)own);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

/* ---- forgetting decisions -------------------------------------------------------------------- */

/* A group at its primary. */
static struct meta_group *served(const struct run *run, const struct map_group *group)
{
    return group_user(group_find(run->cluster.members[group->primary - 1].node->host, group->id));
}

/* The one that coordinates what is done in the root. */
static struct meta_group *root_group(const struct run *run)
{
    return served(run, map_view_of_ino(map_client_view(run->map), CFS_ROOT_INO));
}

static bool has_many(void *context)
{
    return root_group(context)->settled_count == DECISIONS - 1;
}

static bool has_too_many(void *context)
{
    const struct meta_group *mg = root_group(context);
    return mg->settled_count >= DECISIONS && !mg->forgetting;
}

static void make_in_root(void *arg)
{
    struct worker *worker = arg;
    struct run *run = worker->run;
    struct wire_attr attr;
    for (uint32_t i = 0; !run->stop && !run->failed; i++) {
        char name[24];
        (void)snprintf(name, sizeof name, "w%u-%u", worker->id, i);
        const struct client_place at = place_in(CFS_ROOT_INO, name);
        CHECK(client_mknod(run->client, &root, &at, S_IFDIR | 0755, 0, &attr));
    }
    run->working--;
}

static void end_work(void *arg)
{
    struct run *run = arg;
    run->stop = true;
    while (run->working > 0)
        fiber_sleep(NS_PER_MS);
    fiber_sleep(DURABLE_NS);
    run->done = true;
}

/* Let the log refuse what comes when decisions are to be forgotten: -ERR_NO_QUORUM. If none was
 * under way just then, none is told in that time: again. */
static bool refuse(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    for (uint32_t i = 0; i < REFUSALS_MAX; i++) {
        if (!sim_run_until(sim, has_many, run, sim_now_ns(sim) + 10 * NS_PER_S))
            return false;
        uint32_t primary = map_view_of_ino(map_client_view(run->map), CFS_ROOT_INO)->primary;
        struct group_host *host = run->cluster.members[primary - 1].node->host;
        host->min_in_sync = run->cluster.node_count + 1;
        bool refused = sim_run_until(sim, has_too_many, run, sim_now_ns(sim) + 10 * NS_PER_MS);
        host->min_in_sync = 1;
        if (refused)
            return true;
        sim_run_for(sim, 100 * NS_PER_MS); /* clients ask again */
    }
    return false;
}

static uint64_t remembered(const struct run *run)
{
    const struct map_view *view = map_client_view(run->map);
    uint64_t count = 0;
    for (uint32_t i = 0; i < view->header->meta_groups; i++)
        count += served(run, &view->groups[i])->settled_count;
    return count;
}

/* Rows whose removal the log refuses are not forgotten: the same primary removes them later. */
static bool forget_later(uint64_t seed)
{
    struct run *run = run_new(seed, &shapes[0]);
    struct fsck_counts found = {0};
    uint64_t known = 0;
    bool done = cluster_run_fiber(&run->cluster, run->host, prepare, run, &run->done);
    run->working = WORKERS;
    for (uint32_t i = 0; i < WORKERS; i++)
        reactor_spawn(sim_node_reactor(run->host), "make", make_in_root, &run->workers[i]);
    done = done && refuse(run);
    sim_run_for(run->cluster.sim, 100 * NS_PER_MS);
    done = done && cluster_run_fiber(&run->cluster, run->host, end_work, run, &run->done);
    if (done) {
        known = remembered(run);
        run->wrong = cluster_fsck(&run->cluster, true, &found);
    }
    bool passed = done && !run->failed && run->wrong == 0 && found.decided == known;
    printf("%s seed %llu: %llu decisions left, %llu of them known\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, (unsigned long long)found.decided, (unsigned long long)known);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

static bool one_seed(uint64_t seed, bool asked)
{
    bool passed = true;
    if (asked || seed == 1) {
        passed &= count_flushes(seed);
        passed &= forget_later(seed);
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(shapes); i++)
        passed &= lose_power(seed, &shapes[i]);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 3, one_seed);
}
