/* SPDX-License-Identifier: MIT */
/* Goal: what a mount shows is true, to the moment, also while its daemon is stopped.
 * Method: two mounts with simulated kernels act in turns: one has looked at a name or a file, the
 * other one changes it, and the first one looks again. Then three hosts whose programs change and
 * look at the same few names all the time, with damage that leases have to bear. Virtual time;
 * arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cluster.h"
#include "place.h"
#include "kernel.h"
#include "run.h"

enum { SEEDS = 8, MOUNTS = 2, NODES = 3, ROUNDS = 20, CLAIMS = 40, TAKEOVERS = 3 };
#define REST_NS       (5 * NS_PER_S) /* then leases are given again */
#define CLAIM_STEP_NS (20 * NS_PER_US)
#define REPAIR_NS     (20 * NS_PER_S) /* a node is back, and all copies are in sync */

struct run {
    struct cluster cluster;
    struct sim_node *daemons[MOUNTS];
    struct sim_node *programs[MOUNTS];
    struct kernel *kernels[MOUNTS];
    struct map_client *map; /* of the last mount */
    uint64_t dirs[2];
    uint32_t claims; /* so far: each has names of its own */
    const char *failed;
    int error;
    bool done;
};

/* One system call, by a program of its own. */
struct call {
    struct run *run;
    struct kernel *kernel;
    int (*act)(struct kernel *kernel, struct call *call);
    struct client_place place;
    struct client_place to;
    uint64_t ino;
    uint32_t mode;
    uint32_t links;
    int result;
};

static int look(struct kernel *kernel, struct call *call)
{
    return kernel_lookup(kernel, &call->place, &call->ino);
}

static int make(struct kernel *kernel, struct call *call)
{
    return kernel_make(kernel, &call->place, call->mode, &call->ino);
}

static int move(struct kernel *kernel, struct call *call)
{
    return kernel_rename(kernel, &call->place, &call->to, 0);
}

static int take_away(struct kernel *kernel, struct call *call)
{
    return kernel_unlink(kernel, &call->place);
}

static int set_mode(struct kernel *kernel, struct call *call)
{
    return kernel_setattr(kernel, call->ino, call->mode, 1);
}

static int get_mode(struct kernel *kernel, struct call *call)
{
    struct fuse_attr attr = {0};
    int result = kernel_getattr(kernel, call->ino, &attr);
    call->mode = attr.mode;
    call->links = attr.nlink;
    return result;
}

/* A file that has gone has no links. */
static int count_links(struct kernel *kernel, struct call *call)
{
    const int result = get_mode(kernel, call);
    return result == -ESTALE || result == -ENOENT ? 0 : result;
}

static int check_mode(struct kernel *kernel, struct call *call)
{
    return kernel_checked_mode(kernel, call->ino, &call->mode);
}

static void call_fiber(void *arg)
{
    struct call *call = arg;
    call->result = call->act(call->kernel, call);
    call->run->done = true;
}

/* The call as it came back. Only a LOOKUP may find nothing. */
static struct call on(struct run *run, uint32_t mount,
                      int (*act)(struct kernel *kernel, struct call *call), struct call call)
{
    call.run = run;
    call.kernel = run->kernels[mount];
    call.act = act;
    if (!cluster_run_fiber(&run->cluster, run->programs[mount], call_fiber, &call, &run->done))
        call.result = -ETIMEDOUT;
    if (call.result != -ENOENT || act != look)
        CHECK(call.result);
    return call;
}

static void expect(struct run *run, bool is_so, const char *what)
{
    if (!is_so && !run->failed)
        run->failed = what;
}

static void wait_ns(struct run *run, uint64_t duration_ns)
{
    sim_run_for(run->cluster.sim, duration_ns);
}

/* ---- in turns ------------------------------------------------------------------------------- */

static void removed(struct run *run)
{
    char name[8];
    for (uint32_t i = 0; i < ROUNDS; i++) {
        (void)snprintf(name, sizeof name, "r%u", i);
        const struct call file = {.place = place_in(run->dirs[0], name), .mode = S_IFREG | 0644};
        (void)on(run, 0, make, file);
        wait_ns(run, REST_NS);
        const struct call found = on(run, 0, look, file);
        (void)on(run, 1, take_away, file);
        expect(run, on(run, 0, count_links, found).links == 0, "a removed file still has a link");
        expect(run, on(run, 0, look, file).result == -ENOENT, "a removed name is still there");
    }
}

/* One mount moves a name that it knows, and the other one replaces it. */
static void replaced(struct run *run)
{
    const struct call old = {.place = place_in(run->dirs[0], "old"), .mode = S_IFREG | 0644};
    const struct call new = {.place = place_in(run->dirs[1], "new"), .mode = S_IFREG | 0644};
    const struct call both = {.place = place_in(run->dirs[1], "both")};
    (void)on(run, 0, make, old);
    uint64_t ino = on(run, 1, make, new).ino;
    wait_ns(run, REST_NS);
    (void)on(run, 0, look, old);
    (void)on(run, 0, move, (struct call){.place = old.place, .to = both.place});
    (void)on(run, 1, move, (struct call){.place = new.place, .to = both.place});
    expect(run, on(run, 0, look, both).ino == ino, "a moved name hides the one that replaced it");
}

struct claim {
    struct call call;
    uint64_t pause_ns;
    uint64_t took_ns;
    int result;
    bool done;
};

static void claim_fiber(void *arg)
{
    struct claim *claim = arg;
    fiber_sleep(claim->pause_ns);
    const uint64_t began_ns = env_now_ns();
    claim->result = claim->call.act(claim->call.kernel, &claim->call);
    claim->took_ns = env_now_ns() - began_ns;
    claim->done = true;
}

/* Both mounts move a file or a directory to the same new name: one of them has it then. */
static void claimed(struct run *run, uint32_t type, uint64_t to_dir)
{
    char names[2][16];
    for (uint32_t i = 0; i < CLAIMS && !run->failed; i++) {
        struct claim claims[MOUNTS];
        (void)snprintf(names[0], sizeof names[0], "j%u", run->claims);
        (void)snprintf(names[1], sizeof names[1], "k%u", run->claims++);
        const struct call file = {.place = place_in(run->dirs[0], names[0]), .mode = type | 0755};
        (void)on(run, i % MOUNTS, make, file);
        for (uint32_t k = 0; k < MOUNTS; k++) {
            claims[k] = (struct claim){.pause_ns = k * i * CLAIM_STEP_NS};
            claims[k].call = (struct call){.kernel = run->kernels[k],
                                           .act = move,
                                           .place = file.place,
                                           .to = place_in(to_dir, names[1])};
            reactor_spawn(sim_node_reactor(run->programs[k]), "claim", claim_fiber, &claims[k]);
        }
        wait_ns(run, REST_NS);
        uint32_t winners = 0;
        for (uint32_t k = 0; k < MOUNTS; k++) {
            expect(run, claims[k].done, "a claim has no end");
            expect(run, claims[k].result == 0 || claims[k].result == -ENOENT, "a claim failed");
            winners += claims[k].result == 0;
        }
        expect(run, winners == 1, "not one mount has the file that both have moved");
    }
}

/* Each mount removes a name that the other one knows. Its kernel holds the directory meanwhile, and
 * so cannot forget the other name. One begins anew, so neither waits until a lease ends
 * (meta/recall.c). They still do if both second tries lock the directory before their kernels have
 * forgotten, as in one round of ten here (docs/limits.md). */
static void crossed(struct run *run)
{
    char names[MOUNTS][8];
    uint32_t stalls = 0;
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        struct claim claims[MOUNTS];
        for (uint32_t k = 0; k < MOUNTS; k++) {
            (void)snprintf(names[k], sizeof names[k], "x%u", k);
            claims[k] = (struct claim){.pause_ns = k * i * CLAIM_STEP_NS};
            claims[k].call = (struct call){.kernel = run->kernels[k],
                                           .act = take_away,
                                           .place = place_in(run->dirs[0], names[k]),
                                           .mode = S_IFREG | 0644};
            (void)on(run, k, make, claims[k].call);
        }
        wait_ns(run, REST_NS);
        for (uint32_t k = 0; k < MOUNTS; k++)
            (void)on(run, 1 - k, look, claims[k].call);
        for (uint32_t k = 0; k < MOUNTS; k++)
            reactor_spawn(sim_node_reactor(run->programs[k]), "claim", claim_fiber, &claims[k]);
        wait_ns(run, REST_NS);
        for (uint32_t k = 0; k < MOUNTS; k++)
            expect(run, claims[k].done && claims[k].result == 0, "a name is not removed");
        stalls += MAX(claims[0].took_ns, claims[1].took_ns) > META_LEASE_NS / 2;
    }
    expect(run, stalls <= ROUNDS / 2, "two removals wait for each other");
}

/* A program has the attributes of a directory, and stands still before the kernel takes them.
 * Another one on the same mount makes a directory there. */
static void overtaken(struct run *run)
{
    const struct call dir = {.kernel = run->kernels[0], .act = get_mode, .ino = run->dirs[0]};
    for (uint32_t i = 0; i < 2; i++) {
        struct claim late = {.call = dir};
        wait_ns(run, REST_NS);
        kernel_stall_calls(run->kernels[0], META_LEASE_NS / 4);
        reactor_spawn(sim_node_reactor(run->programs[0]), "claim", claim_fiber, &late);
        wait_ns(run, META_LEASE_NS / 8);
        kernel_stall_calls(run->kernels[0], 0);
        (void)on(
            run, 0, make,
            (struct call){.place = place_in(dir.ino, i ? "d1" : "d0"), .mode = S_IFDIR | 0755});
        wait_ns(run, META_LEASE_NS / 4);
        expect(run, late.done && on(run, 0, get_mode, dir).links == late.call.links + 1,
               "a late answer hides a new directory");
    }
}

/* A program begins, and will stand still for so long before the kernel takes its answer. */
static void begin_stalled(struct run *run, struct claim *claim, uint64_t stall_ns)
{
    kernel_stall_calls(run->kernels[0], stall_ns);
    reactor_spawn(sim_node_reactor(run->programs[0]), "claim", claim_fiber, claim);
    wait_ns(run, META_LEASE_NS / 8);
    kernel_stall_calls(run->kernels[0], 0);
}

/* The other mount changes the mode of a directory. The kernel drops the answer to the next check
 * of rights: for a late answer from before, or for the notification of a new name. */
static void closed(struct run *run, uint64_t ino)
{
    const struct call dir = {.kernel = run->kernels[0], .act = check_mode, .ino = ino};
    for (uint32_t by_name = 0; by_name < 2; by_name++) {
        struct claim late = {.call = dir}, check = {.call = dir};
        const uint32_t mode = S_IFDIR | (0700 + by_name);
        (void)on(run, 0, get_mode, dir);
        (void)on(run, 1, set_mode, (struct call){.ino = ino, .mode = 0755}); /* then no lease */
        (void)on(run, 0, get_mode, dir);
        if (!by_name)
            begin_stalled(run, &late, META_LEASE_NS / 2);
        (void)on(run, 1, set_mode, (struct call){.ino = ino, .mode = mode});
        if (by_name)
            wait_ns(run, REST_NS); /* only an answer with a lease is worth a notification */
        begin_stalled(run, &check, META_LEASE_NS / 2);
        if (by_name)
            (void)on(run, 0, make,
                     (struct call){.place = place_in(ino, "new"), .mode = S_IFREG | 0644});
        wait_ns(run, REST_NS);
        expect(run, check.done && check.call.mode == mode,
               by_name ? "a new name brings old rights back"
                       : "a late answer brings old rights back");
    }
}

/* The primary that gave the lease has died when the file is changed. */
static void taken_over(struct run *run)
{
    struct call file = {.place = place_in(run->dirs[0], "file"), .mode = S_IFREG | 0600};
    file.ino = on(run, 0, make, file).ino;
    for (uint32_t i = 0; i < TAKEOVERS && !run->failed; i++) {
        wait_ns(run, REST_NS);
        (void)on(run, 0, get_mode, file);
        uint32_t primary = map_view_of_ino(map_client_view(run->map), file.ino)->primary - 1;
        cluster_crash(&run->cluster, primary);
        file.mode = S_IFREG | (0601 + i);
        (void)on(run, 1, set_mode, file);
        expect(run, on(run, 0, get_mode, file).mode == file.mode, "a changed mode is not seen");
        cluster_restart(&run->cluster, primary);
        wait_ns(run, REPAIR_NS);
    }
}

/* The daemon that has the lease is stopped. */
static void stopped(struct run *run)
{
    struct call file = {.place = place_in(run->dirs[1], "file"), .mode = S_IFREG | 0600};
    file.ino = on(run, 0, make, file).ino;
    wait_ns(run, REST_NS);
    (void)on(run, 0, get_mode, file);
    sim_pause(run->daemons[0], true);
    expect(run, on(run, 0, get_mode, file).mode == file.mode, "a kernel has forgotten a mode");
    file.mode = S_IFREG | 0640;
    (void)on(run, 1, set_mode, file);
    sim_pause(run->daemons[0], false);
    expect(run, on(run, 0, get_mode, file).mode == file.mode, "a stopped mount shows an old mode");
}

struct mounting {
    struct run *run;
    uint32_t index;
};

static void mount_fiber(void *arg)
{
    const struct mounting *mounting = arg;
    struct run *run = mounting->run;
    kernel_mount(run->kernels[mounting->index], cluster_client(&run->cluster, &run->map));
    run->done = true;
}

static bool in_turns(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    char ip[16];
    cluster_start(&run->cluster, seed, NODES, 2);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        struct mounting mounting = {run, i};
        (void)snprintf(ip, sizeof ip, "10.0.3.%u", i + 1);
        run->daemons[i] = sim_node_new(run->cluster.sim, ip);
        (void)snprintf(ip, sizeof ip, "10.0.4.%u", i + 1);
        run->programs[i] = sim_node_new(run->cluster.sim, ip);
        run->kernels[i] = kernel_new(run->programs[i], run->daemons[i]);
        (void)cluster_run_fiber(&run->cluster, run->daemons[i], mount_fiber, &mounting, &run->done);
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(run->dirs); i++) {
        const struct call dir = {.place = place_in(CFS_ROOT_INO, i ? "a" : "b"),
                                 .mode = S_IFDIR | 0755};
        run->dirs[i] = on(run, 0, make, dir).ino;
    }
    removed(run);
    replaced(run);
    claimed(run, S_IFREG, run->dirs[1]);
    claimed(run, S_IFDIR, run->dirs[0]);
    claimed(run, S_IFDIR, run->dirs[1]);
    crossed(run);
    overtaken(run);
    closed(run, run->dirs[0]);
    closed(run, CFS_ROOT_INO);
    stopped(run);
    taken_over(run);
    bool passed = !run->failed;
    if (!passed)
        printf("seed %llu: %s (%d)\n", (unsigned long long)seed, run->failed, run->error);
    cluster_free(&run->cluster);
    for (uint32_t i = 0; i < MOUNTS; i++)
        kernel_free(run->kernels[i]);
    free(run);
    return passed;
}

/* ---- all at once ---------------------------------------------------------------------------- */

static bool at_once(uint64_t seed)
{
    const struct scenario scenario = {
        .seed = seed,
        .nodes = NODES,
        .copies = 2,
        .clients = 3,
        .faults = 1u << FAULT_FREEZE | 1u << FAULT_CRASH | 1u << FAULT_CUT_CLIENT,
        .loads = 1u << LOAD_MOUNTS,
        .ops = 2000,
        .episodes = 5,
        .think_ns = NS_PER_MS << (3 + seed % 3),
    };
    struct world_result result;
    (void)run_scenario(&scenario, getenv("CFS_LOG") ? RUN_TRACE : 0, &result);
    return !result.failed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    bool passed = in_turns(seed) && at_once(seed);
    printf("%s seed %llu\n", passed ? "ok" : "FAILED", (unsigned long long)seed);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, SEEDS, run_seed);
}
