/* SPDX-License-Identifier: MIT */
/* Goal: a lasting lock outlives its session for META_LOCK_LASTS_NS and no longer, and only its
 * owner with the same key takes it over (L5 to L7 in meta/range_row.c).
 * Method: three gateways have one key, and a stranger has another. They die, are cut off and
 * reclaim, while the file's primary dies and a mount tries to get the locks. Virtual time;
 * arguments: seeds (default: 1 and 2). */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_lock.h"
#include "cluster_fsck.h"
#include "env/key.h"
#include "map/admin.h"

enum { NODES = 3, OWNER = 7 };
enum who { MOUNT, FIRST, SECOND, THIRD, STRANGER, HOSTS };
enum verb { LOCKS, RECLAIMS, LOCKS_BRIEFLY, WAITS, LOOKS, CLOSES };
#define PATIENCE_NS (10 * NS_PER_S)
#define ENDED_NS    (20 * NS_PER_S) /* by then a silent session has ended */

struct run {
    struct cluster cluster;
    struct sim_node *hosts[HOSTS];
    struct client_file *files[HOSTS];
    struct map_client *map; /* the mount's */
    char keys[2][KEY_TEXT_MAX];
    enum who who; /* asks now */
    enum verb verb;
    uint64_t owner;
    struct range_lock range;
    int answer;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void open_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    const char *text = run->keys[run->who == STRANGER];
    struct map_client *map;
    if (run->who != MOUNT)
        CHECK(net_use_keys(&text, 1));
    struct client *client = cluster_client(&run->cluster, &map);
    CHECK(client_create(client, &root, &place, S_IFREG | 0666, false, &run->files[run->who]));
    for (uint32_t i = 0; run->who == MOUNT && i < ARRAY_COUNT(run->keys); i++) {
        const struct map_key key = {.role = KEY_MOUNT,
                                    .name = {(char)('a' + i)},
                                    .export = {.flags = MAP_EXPORT_SYS, .net_count = 1}};
        CHECK(map_client_add_key(map, &key, env_now_ns() + PATIENCE_NS, run->keys[i]));
        run->map = map;
    }
    run->done = true;
}

static void ask_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file = run->files[run->who];
    struct client_patience patience;
    struct client_lock lock = {.owner = run->owner,
                               .lasts = run->who != MOUNT && run->verb != LOCKS_BRIEFLY,
                               .reclaims = run->verb == RECLAIMS,
                               .range = run->range};
    client_patience_init(&patience);
    run->answer = 0;
    if (run->verb == CLOSES)
        client_unlock(file, run->owner);
    else if (run->verb != LOOKS)
        run->answer = client_lock(file, &lock, run->verb == WAITS ? &patience : NULL);
    else if ((run->answer = client_getlock(file, &lock)) == 0)
        run->answer = (int)lock.range.mode;
    run->done = true;
}

static struct range_lock range(uint64_t first, uint64_t last, enum range_mode mode)
{
    return (struct range_lock){.first = first, .last = last, .mode = mode};
}
#define ALONE(first, last)  range(first, last, RANGE_EXCLUSIVE)
#define SHARED(first, last) range(first, last, RANGE_SHARED)
#define FREE(first, last)   range(first, last, RANGE_FREE)

static int ask(struct run *run, enum who who, enum verb verb, uint64_t owner,
               struct range_lock what)
{
    run->who = who;
    run->verb = verb;
    run->owner = owner;
    run->range = what;
    return cluster_run_fiber(&run->cluster, run->hosts[who], ask_fiber, run, &run->done)
               ? run->answer
               : -ERR_TIMED_OUT;
}

/* Nothing is done after the first failure. */
#define IS(wanted, expression)                                                                     \
    do {                                                                                           \
        if (!run->failed && (run->error = (expression)) != (wanted))                               \
            run->failed = #expression " is not " #wanted;                                          \
    } while (0)

static void pass(struct run *run, uint64_t duration_ns)
{
    sim_run_for(run->cluster.sim, duration_ns);
}

/* The mount waits for the range. Does it get it so long after since_ns, or a little later? */
static bool comes_after(struct run *run, struct range_lock what, uint64_t since_ns)
{
    const int result = ask(run, MOUNT, WAITS, 1, what);
    const uint64_t took_ns = sim_now_ns(run->cluster.sim) - since_ns;
    return result == 0 && took_ns >= META_LOCK_LASTS_NS && took_ns < META_LOCK_LASTS_NS + ENDED_NS;
}

static void holder_dies(struct run *run)
{
    IS(0, ask(run, FIRST, LOCKS, OWNER, ALONE(0, 99)));
    IS(0, ask(run, FIRST, LOCKS, OWNER, SHARED(100, 199)));
    IS(-EINVAL, ask(run, FIRST, LOCKS_BRIEFLY, OWNER, ALONE(200, 299)));
    IS(0, ask(run, FIRST, LOCKS_BRIEFLY, OWNER + 1, ALONE(200, 299)));
    sim_node_crash(run->hosts[FIRST]);
    pass(run, ENDED_NS);
    IS(0, ask(run, MOUNT, LOCKS, 1, ALONE(200, 299)));
    IS(-EAGAIN, ask(run, MOUNT, LOCKS, OWNER, SHARED(99, 99)));
    IS(RANGE_EXCLUSIVE, ask(run, STRANGER, LOOKS, OWNER, SHARED(0, 0)));
    IS(-ENOENT, ask(run, STRANGER, RECLAIMS, OWNER, ALONE(0, 99)));
    IS(-ENOENT, ask(run, STRANGER, RECLAIMS, OWNER, SHARED(100, 199)));
    IS(-EAGAIN, ask(run, STRANGER, LOCKS, OWNER, ALONE(0, 99)));
    IS(0, ask(run, STRANGER, LOCKS, OWNER, FREE(0, 999)));
    IS(-ENOENT, ask(run, SECOND, RECLAIMS, OWNER + 2, ALONE(0, 99)));
    IS(-EAGAIN, ask(run, SECOND, LOCKS_BRIEFLY, OWNER, ALONE(0, 99)));
    IS(RANGE_FREE, ask(run, SECOND, LOOKS, OWNER, ALONE(0, 199)));
}

static void primary_dies(struct run *run)
{
    const uint64_t ino = client_file_ino(run->files[MOUNT]),
                   since_ns = sim_now_ns(run->cluster.sim);
    const uint32_t primary = map_view_of_ino(map_client_view(run->map), ino)->primary - 1;
    cluster_crash(&run->cluster, primary);
    pass(run, ENDED_NS);
    cluster_restart(&run->cluster, primary);
    IS(-EAGAIN, ask(run, MOUNT, LOCKS, 1, SHARED(0, 0)));
    IS(-ENOENT, ask(run, SECOND, RECLAIMS, OWNER, ALONE(0, 100)));    /* one byte is only shared */
    IS(-ENOENT, ask(run, SECOND, RECLAIMS, OWNER, SHARED(500, 500))); /* nobody has it */
    IS(0, ask(run, SECOND, RECLAIMS, OWNER, ALONE(10, 19)));
    IS(0, ask(run, SECOND, RECLAIMS, OWNER, ALONE(10, 19)));
    IS(0, ask(run, SECOND, RECLAIMS, OWNER, ALONE(0, 49))); /* from both sessions */
    IS(0, ask(run, SECOND, LOCKS, OWNER, FREE(100, 149)));
    IS(0, ask(run, MOUNT, LOCKS, 1, ALONE(100, 149)));
    IS(0, ask(run, SECOND, LOCKS, OWNER, SHARED(90, 99)));
    IS(0, ask(run, MOUNT, LOCKS, 1, SHARED(90, 99)));
    IS(-EAGAIN, ask(run, MOUNT, LOCKS, 1, SHARED(50, 50)));
    /* The group may go back to its first primary, which counts anew. */
    IS(0, ask(run, MOUNT, WAITS, 1, ALONE(50, 89)));
    IS(true, sim_now_ns(run->cluster.sim) >= since_ns + META_LOCK_LASTS_NS);
    IS(-ENOENT, ask(run, SECOND, RECLAIMS, OWNER, SHARED(150, 199)));
    IS(-EAGAIN, ask(run, MOUNT, LOCKS, 1, SHARED(49, 49)));
}

static void owner_moves(struct run *run)
{
    IS(0, ask(run, THIRD, RECLAIMS, OWNER, ALONE(0, 49)));
    IS(-EIO, ask(run, SECOND, LOCKS, OWNER, FREE(0, 49)));
    IS(0, ask(run, SECOND, CLOSES, OWNER, FREE(0, 0)));
    IS(-EAGAIN, ask(run, MOUNT, LOCKS, 1, SHARED(0, 0))); /* L7 */
    IS(0, ask(run, MOUNT, LOCKS, 1, ALONE(90, 99)));
}

/* Its time counts from its death, not from when it was cut off before. */
static void holder_comes_back(struct run *run)
{
    sim_isolate(run->hosts[THIRD], true);
    pass(run, 2 * ENDED_NS);
    sim_isolate(run->hosts[THIRD], false);
    pass(run, ENDED_NS);
    IS(0, ask(run, THIRD, LOCKS, OWNER, ALONE(1000, 1999))); /* it has lost nothing */
    sim_node_crash(run->hosts[THIRD]);
    const uint64_t since_ns = sim_now_ns(run->cluster.sim);
    IS(0, ask(run, SECOND, RECLAIMS, OWNER, ALONE(1000, 1499)));
    IS(true, comes_after(run, ALONE(0, 49), since_ns));
    IS(-EAGAIN, ask(run, MOUNT, LOCKS, 1, ALONE(1000, 1999)));
}

static bool run_seed(uint64_t seed, bool asked)
{
    static void (*const parts[])(struct run *run) = {holder_dies, primary_dies, owner_moves,
                                                     holder_comes_back};
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts found;
    (void)asked;
    cluster_start(&run->cluster, seed, NODES, 2);
    for (run->who = MOUNT; run->who < HOSTS; run->who++) {
        run->hosts[run->who] = cluster_host(&run->cluster, 1 + run->who);
        IS(true,
           cluster_run_fiber(&run->cluster, run->hosts[run->who], open_fiber, run, &run->done));
    }
    for (size_t i = 0; i < ARRAY_COUNT(parts) && !run->failed; i++)
        parts[i](run);
    IS(true, cluster_fsck(&run->cluster, true, &found) == 0);
    const bool passed = !run->failed;
    printf("%s seed %llu, virtual %.0f s\n", passed ? "ok" : "FAILED", (unsigned long long)seed,
           (double)sim_now_ns(run->cluster.sim) / 1e9);
    if (!passed)
        printf("%s, but %d\n", run->failed, run->error);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
