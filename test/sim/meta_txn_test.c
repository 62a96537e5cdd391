/* SPDX-License-Identifier: MIT */
/* Goal: a change that concerns two groups happens once and as a whole, and soon, whichever node
 * dies or falls silent at whichever moment of it. Method: verbs between directories of different
 * groups, one at a time; for each, one node is killed or stopped after so many microseconds, swept
 * over the whole length of the transaction; the verb has to succeed before its client would notice
 * more than a stall, the names have to be what it makes of them, and in the end all rows are
 * compared. In one sweep the next primary waits for each row, while maps go on coming. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "place.h"
#include "cluster_fsck.h"
#include "map/admin.h"

enum { DIRS = 4, SWEEP_US = 2600 };
/* A dead process is known by its connections, a silent one by its lease (1.5 s, and an election if
 * it led the map). */
#define DEAD_STALL_MAX_NS   (1500 * NS_PER_MS)
#define SILENT_STALL_MAX_NS (4000 * NS_PER_MS)

enum verb {
    VERB_RENAME_FILE,
    VERB_RENAME_DIR,
    VERB_LINK,
    VERB_UNLINK,
    VERB_MKDIR,
    VERB_RMDIR,
    VERBS
};
static const char *const verb_names[] = {"rename", "rename a directory", "link", "unlink", "mkdir",
                                         "rmdir"};

enum death { DEATH_SUDDEN, DEATH_SILENT, DEATH_COLD };
static const char *const death_names[] = {"dead", "silent", "cold"};

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint64_t dirs[DIRS];
    uint64_t file;
    uint64_t dir;
    uint32_t file_at; /* index of the directory that has it */
    uint32_t dir_at;
    enum verb verb;
    uint32_t wrong;
    uint64_t longest_ns; /* from the disturbance to the verb's end */
    bool done;
};

static const struct client_cred root = {.checked = true};

static void is(struct run *run, const char *what, int want, int got)
{
    if (want == got)
        return;
    printf("%s: %s: %s, not %s\n", verb_names[run->verb], what, error_name(got), error_name(want));
    run->wrong++;
}

/* Is name in the directory, and is it ino? */
static void check_name(struct run *run, uint64_t dir, const char *name, uint64_t ino)
{
    struct wire_attr attr = {0};
    int got = client_lookup(run->client, &root, dir, slice_of(name, strlen(name)), &attr);
    is(run, name, ino ? 0 : -ENOENT, got);
    if (got == 0 && ino && attr.ino != ino) {
        printf("%s: %s is another inode\n", verb_names[run->verb], name);
        run->wrong++;
    }
}

static void rename_between(struct run *run, const char *name, uint32_t *at, uint64_t ino)
{
    uint32_t to_index = (*at + 1) % DIRS;
    const struct client_place from = place_in(run->dirs[*at], name);
    const struct client_place to = place_in(run->dirs[to_index], name);
    is(run, "result", 0, client_rename(run->client, &root, &from, &to, 0));
    check_name(run, run->dirs[*at], name, 0);
    check_name(run, run->dirs[to_index], name, ino);
    *at = to_index;
}

static void run_verb(struct run *run)
{
    uint64_t other = run->dirs[(run->file_at + 1) % DIRS];
    const struct client_place link = place_in(other, "link"), dir = place_in(run->dirs[0], "made");
    struct wire_attr attr = {0};
    switch (run->verb) {
    case VERB_RENAME_FILE:
        rename_between(run, "file", &run->file_at, run->file);
        break;
    case VERB_RENAME_DIR:
        rename_between(run, "dir", &run->dir_at, run->dir);
        break;
    case VERB_LINK:
        is(run, "result", 0, client_link(run->client, &root, run->file, &link, &attr));
        check_name(run, other, "link", run->file);
        break;
    case VERB_UNLINK:
        is(run, "result", 0, client_unlink(run->client, &root, link.dir, link.name));
        check_name(run, other, "link", 0);
        break;
    case VERB_MKDIR:
        is(run, "result", 0, client_mknod(run->client, &root, &dir, S_IFDIR | 0755, 0, &attr));
        check_name(run, dir.dir, "made", attr.ino);
        break;
    case VERB_RMDIR:
        is(run, "result", 0, client_rmdir(run->client, &root, dir.dir, dir.name));
        check_name(run, dir.dir, "made", 0);
        break;
    case VERBS:
        break;
    }
}

static void verb_fiber(void *arg)
{
    struct run *run = arg;
    run_verb(run);
    run->done = true;
}

static void prepare_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    for (uint32_t i = 0; i < DIRS; i++) {
        char name[8];
        (void)snprintf(name, sizeof name, "d%u", i);
        const struct client_place at = place_in(CFS_ROOT_INO, name);
        is(run, name, 0, client_mknod(run->client, &root, &at, S_IFDIR | 0755, 0, &attr));
        run->dirs[i] = attr.ino;
    }
    const struct client_place file = place_in(run->dirs[0], "file"),
                              dir = place_in(run->dirs[0], "dir");
    is(run, "file", 0, client_mknod(run->client, &root, &file, S_IFREG | 0644, 0, &attr));
    run->file = attr.ino;
    is(run, "dir", 0, client_mknod(run->client, &root, &dir, S_IFDIR | 0755, 0, &attr));
    run->dir = attr.ino;
    run->done = true;
}

static void sync_fiber(void *arg)
{
    struct run *run = arg;
    while (!cluster_is_whole(&run->cluster, run->map))
        fiber_sleep(20 * NS_PER_MS);
    run->done = true;
}

static bool finish(struct run *run, fiber_fn fn, uint64_t limit_ns)
{
    struct sim *sim = run->cluster.sim;
    if (fn) {
        run->done = false;
        reactor_spawn(sim_node_reactor(run->host), "test", fn, run);
    }
    return cluster_run_until_set(sim, &run->done, limit_ns);
}

/* One map follows the other until the verb has ended. A leader's death may refuse some. */
static void maps_fiber(void *arg)
{
    struct run *run = arg;
    for (uint64_t i = 0; !run->done; i++) {
        const uint64_t end_ns = env_now_ns() + 100 * NS_PER_MS;
        if (map_client_set_volume(run->map, 0, MAP_VOLUME_DEDUP, i % 2, end_ns) < 0)
            fiber_sleep(NS_PER_MS);
    }
}

/* One verb, one death. The victim of a cold one is back at once. */
static bool step(struct run *run, uint32_t victim, uint64_t after_ns, enum death death)
{
    const bool silent = death == DEATH_SILENT;
    struct sim *sim = run->cluster.sim;
    /* All get a lease from the present leader. Else this death would be the second of two. */
    sim_run_for(sim, 400 * NS_PER_MS);
    run->done = false;
    reactor_spawn(sim_node_reactor(run->host), "verb", verb_fiber, run);
    sim_run_for(sim, after_ns);
    if (silent)
        sim_pause(run->cluster.members[victim].sim_node, true);
    else
        cluster_crash(&run->cluster, victim);
    if (death == DEATH_COLD) {
        cluster_set_misses(&run->cluster, 1000000);
        reactor_spawn(sim_node_reactor(run->host), "maps", maps_fiber, run);
        cluster_restart(&run->cluster, victim);
    }
    uint64_t begin_ns = sim_now_ns(sim);
    bool done = finish(run, NULL, 60 * NS_PER_S);
    uint64_t stall_ns = sim_now_ns(sim) - begin_ns;
    run->longest_ns = MAX(run->longest_ns, stall_ns);
    if (stall_ns > (silent ? SILENT_STALL_MAX_NS : DEAD_STALL_MAX_NS)) {
        printf("%s: %s node%u after %llu us: stalled for %.2f s\n", verb_names[run->verb],
               death_names[death], victim + 1, (unsigned long long)(after_ns / NS_PER_US),
               (double)stall_ns / 1e9);
        run->wrong++;
    }
    if (silent)
        cluster_crash(&run->cluster, victim);
    if (death == DEATH_COLD)
        cluster_set_misses(&run->cluster, 0);
    else
        cluster_restart(&run->cluster, victim);
    return done && finish(run, sync_fiber, 60 * NS_PER_S) && run->wrong == 0;
}

static bool sweep(uint64_t seed, uint64_t step_ns, enum death death)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts found = {0};
    cluster_start(&run->cluster, seed, 3, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    bool passed = finish(run, prepare_fiber, 60 * NS_PER_S);
    uint32_t steps = 0;
    for (uint64_t after_ns = 0; passed && after_ns < SWEEP_US * NS_PER_US; after_ns += step_ns) {
        for (run->verb = 0; passed && run->verb < VERBS; run->verb++, steps++)
            passed = step(run, steps % run->cluster.node_count, after_ns, death);
        steps++; /* the next round has other victims */
    }
    sim_run_for(run->cluster.sim, 45 * NS_PER_S);
    uint32_t complaints = passed ? cluster_fsck(&run->cluster, true, &found) : 0;
    passed = passed && complaints == 0 && found.orphans == 0;
    printf("%s seed %llu %s steps %u longest stall %.2f s inodes %llu orphans %llu, "
           "virtual %.1f s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, death_names[death], steps,
           (double)run->longest_ns / 1e9, (unsigned long long)found.inodes,
           (unsigned long long)found.orphans, (double)sim_now_ns(run->cluster.sim) / 1e9);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

static bool one_seed(uint64_t seed, bool asked)
{
    const enum death death = (enum death)((seed + 2) % ARRAY_COUNT(death_names));
    static const uint64_t steps_us[] = {97, 103, 331};
    return sweep(seed, (asked ? 37 : steps_us[death]) * NS_PER_US, death);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, ARRAY_COUNT(death_names), one_seed);
}
