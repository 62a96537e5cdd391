/* SPDX-License-Identifier: MIT */
/* Goal: a clone begins as its snapshot, and from then on neither of the two sees what the other one
 * does.
 * Method: a volume and its clones, also clones of clones, are changed at random through two mounts.
 * Before each step the text of each volume is known (tree.h). After changes in one of them, another
 * one has to have the text that it had. Snapshots are taken of all, some of clones that nobody has
 * looked into. They, and what is cloned from them, have to have the text of that moment. Now and
 * then a node dies; in the end all lose their power, and the offline check finds nothing wrong.
 * In a cluster of its own, a clone and its clone are filled at the same time. In others, a clone
 * and the removal of its snapshot meet, a server has an old map, or an answer is lost.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/errors.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "map/admin.h"
#include "tree.h"
#include "new_volume.h"

enum { NODES = 4, MOUNTS = 2, VOLUMES = 6, SNAPSHOTS = 10, STEPS = 24, CHANGES = 12 };
enum { MANY = 1000 }; /* names: several pages */
enum { ROUNDS = 30, GOING_ROUNDS = 12 };
#define PATIENCE_NS (20 * NS_PER_S)
#define ROUND_NS    (20 * NS_PER_US)
#define DEAF_NS     (300 * NS_PER_MS)

struct mount {
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
};

struct shot {
    uint32_t volume; /* that it is of */
    bool there;
    bool cloned;
    char text[TREE_TEXT_BYTES];
};

struct run {
    struct cluster cluster;
    struct random random;
    struct mount mounts[MOUNTS];
    struct mount *now;
    struct tree tree;
    uint32_t volume_count;
    uint64_t volumes[VOLUMES];
    struct shot shots[SNAPSHOTS];
    char texts[2][TREE_TEXT_BYTES];
    uint32_t changes;
    uint32_t compared;
    const char *failed;
    int error;
    bool is_deaf;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const char *const hosts[MOUNTS] = {"10.0.0.100", "10.0.0.101"};

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->random, bound);
}

static may_yield void write_down(struct run *run, uint64_t dir, char *text)
{
    struct tree *tree = &run->tree;
    tree->client = run->now->client;
    tree_write_down(tree, dir, text);
    if (tree->failed && !run->failed) {
        run->failed = tree->failed;
        run->error = tree->error;
    }
}

static void expect(struct run *run, const char *what, const char *is, const char *was)
{
    uint32_t at = 0;
    run->compared++;
    if (run->failed || strcmp(is, was) == 0)
        return;
    while (is[at] == was[at])
        at++;
    at -= MIN(at, 60u);
    printf("%s:\n  was ...%.200s\n  is  ...%.200s\n", what, was + at, is + at);
    CHECK(-EBADMSG);
}

static struct slice name_of(const char *prefix, uint32_t number, char name[16])
{
    int bytes = snprintf(name, 16, "%s%u", prefix, number);
    return slice_of(name, (size_t)bytes);
}

static may_yield uint64_t find(struct run *run, const char *path)
{
    struct wire_attr attr = {0};
    CHECK(client_walk(run->now->client, &root, path, true, &attr));
    return attr.ino;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    struct wire_attr attr = {0};
    const struct client_place place = {CFS_ROOT_INO, slice_of("v0", 2)};
    mount->client = cluster_client(&run->cluster, &mount->map);
    if (run->volume_count == 0) {
        CHECK(new_volume(mount->client, &place, 0755, &attr));
        run->volumes[run->volume_count++] = attr.ino;
    }
    run->done = true;
}

/* Change one volume; another one stays as it is. */
static may_yield void change_one(struct run *run)
{
    uint32_t one = below(run, run->volume_count), other = below(run, run->volume_count);
    uint32_t count = below(run, CHANGES);
    bool looks = other != one && below(run, 2);
    if (looks)
        write_down(run, run->volumes[other], run->texts[0]);
    run->tree.dir = run->volumes[one];
    run->tree.client = run->now->client;
    for (uint32_t i = 0; i < count && !run->failed; i++) {
        int result = tree_change(&run->tree);
        CHECK(tree_is_fine(result) ? 0 : result);
        run->changes++;
    }
    if (looks)
        write_down(run, run->volumes[other], run->texts[1]);
    if (looks)
        expect(run, "a volume has changed with another one", run->texts[1], run->texts[0]);
}

static may_yield void take(struct run *run, uint32_t number)
{
    struct shot *shot = &run->shots[number];
    char name[16];
    uint32_t silent;
    shot->volume = below(run, run->volume_count);
    const struct client_place place = {run->volumes[shot->volume], name_of("s", number, name)};
    bool first = below(run, 2); /* else nobody may have looked into it when the snapshot is taken */
    if (first)
        write_down(run, place.dir, shot->text);
    CHECK(client_snapshot(run->now->client, &root, &place, true, &silent));
    if (!first)
        write_down(run, place.dir, shot->text);
    shot->there = true;
}

static may_yield uint64_t shot_dir(struct run *run, uint32_t number)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/v%u/.snapshots/s%u", run->shots[number].volume, number);
    return find(run, path);
}

/* A snapshot of a clone that nobody has looked into: its text is that of the origin. Then a part of
 * the clone goes. */
static may_yield void take_unseen(struct run *run, uint32_t volume, const char *text)
{
    struct shot *shot = NULL;
    char name[16];
    uint32_t silent, number = 0;
    while (number < SNAPSHOTS && run->shots[number].there)
        number++;
    if (number == SNAPSHOTS)
        return;
    const struct client_place place = {run->volumes[volume], name_of("s", number, name)};
    CHECK(client_snapshot(run->now->client, &root, &place, true, &silent));
    shot = &run->shots[number];
    shot->volume = volume;
    shot->there = true;
    shot->cloned = false;
    memcpy(shot->text, text, sizeof shot->text);
    for (uint32_t i = 3; i < 7; i++) { /* files of tree.c */
        int result = client_unlink(run->now->client, &root, place.dir, name_of("f", i, name));
        CHECK(tree_is_fine(result) ? 0 : result);
    }
    if (run->failed)
        return;
    write_down(run, shot_dir(run, number), run->texts[0]);
    expect(run, "a snapshot of a clone has changed", run->texts[0], shot->text);
}

static may_yield void clone(struct run *run, uint32_t number)
{
    struct client *client = run->now->client;
    char name[16];
    const struct client_place place = {CFS_ROOT_INO, name_of("v", run->volume_count, name)};
    struct wire_attr attr = {0};
    uint64_t dir = shot_dir(run, number);
    CHECK(client_mknod(client, &root, &place, S_IFDIR | 0755, 0, &attr));
    CHECK(client_clone(client, &root, &attr, dir, env_now_ns() + PATIENCE_NS));
    if (run->failed)
        return;
    run->volumes[run->volume_count++] = attr.ino;
    run->shots[number].cloned = true;
    uint32_t what = below(run, 3);
    if (what == 0)
        return; /* it is looked at later, or never */
    if (what == 1) {
        take_unseen(run, run->volume_count - 1, run->shots[number].text);
        return;
    }
    write_down(run, attr.ino, run->texts[0]);
    expect(run, "a clone is not what the snapshot is", run->texts[0], run->shots[number].text);
}

static void step_fiber(void *arg)
{
    struct run *run = arg;
    uint32_t number = below(run, SNAPSHOTS);
    change_one(run);
    if (!run->failed && !run->shots[number].there) {
        take(run, number);
    } else if (!run->failed) {
        write_down(run, shot_dir(run, number), run->texts[0]);
        expect(run, "a snapshot has changed", run->texts[0], run->shots[number].text);
        if (run->volume_count < VOLUMES - 1 && below(run, 2) && !run->failed)
            clone(run, number);
    }
    run->done = true;
}

static may_yield void remove_tree(struct run *run, uint64_t dir)
{
    struct client *client = run->now->client;
    struct client_readdir what = {.dir = dir, .bytes = 4096};
    struct client_dir_page page;
    struct client_dirent entry;
    int more = 1;
    while (!run->failed && more > 0) { /* from the start: each turn takes some */
        CHECK(client_readdir(client, &root, &what, &page));
        uint32_t count = 0;
        while (!run->failed && (more = client_dir_next(&page, &entry)) > 0) {
            bool is_dir = S_ISDIR(entry.mode);
            if (is_dir)
                remove_tree(run, entry.ino);
            CHECK(is_dir ? client_rmdir(client, &root, dir, entry.name)
                         : client_unlink(client, &root, dir, entry.name));
            count++;
        }
        CHECK(more);
        more = count > 0;
        client_dir_page_fini(&page);
    }
}

/* The clones go, the youngest first, with their snapshots. */
static void remove_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    char name[16];
    uint32_t silent;
    while (run->volume_count > 1 && !run->failed) {
        const uint32_t last = --run->volume_count;
        const uint64_t dir = run->volumes[last];
        for (uint32_t i = 0; i < SNAPSHOTS && !run->failed; i++) {
            const struct client_place place = {dir, name_of("s", i, name)};
            if (run->shots[i].there && run->shots[i].volume == last)
                CHECK(client_snapshot(mount->client, &root, &place, false, &silent));
        }
        remove_tree(run, dir);
        int result = -EBUSY;
        for (uint32_t i = 0; i < 100 && result == -EBUSY; i++) { /* snapshots go by and by */
            result = client_set_volume(mount->client, &root, dir, false);
            fiber_sleep(100 * NS_PER_MS);
        }
        CHECK(result);
        const struct map_volume *volume = map_view_volume_at(map_client_view(mount->map), dir);
        CHECK(volume ? 0 : -EBADMSG);
        if (!run->failed)
            CHECK(map_client_remove_volume(mount->map, volume->id, env_now_ns() + PATIENCE_NS));
    }
    run->done = true;
}

/* A snapshot that a clone began with stays. */
static void end_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    uint32_t silent;
    for (uint32_t i = 0; i < SNAPSHOTS && !run->failed; i++) {
        const struct shot *shot = &run->shots[i];
        const struct client_place place = {run->volumes[shot->volume], name_of("s", i, name)};
        if (!shot->there)
            continue;
        int result = client_snapshot(run->now->client, &root, &place, false, &silent);
        CHECK(result == (shot->cloned ? -EBUSY : 0) ? 0 : -EBADMSG);
        run->shots[i].there = shot->cloned;
    }
    run->done = true;
}

static void step(struct run *run, fiber_fn fn)
{
    run->now = &run->mounts[below(run, MOUNTS)];
    RUN_ON(run->now->host, fn);
}

/* A node dies while the step goes on, and comes back. */
static void step_with_death(struct run *run, uint32_t index)
{
    struct cluster *cluster = &run->cluster;
    cluster_crash(cluster, index);
    step(run, step_fiber);
    cluster_restart(cluster, index);
    sim_run_for(cluster->sim, 10 * NS_PER_S);
}

/* One more clone is looked into, and at once nobody has power any more. */
static void last_fiber(void *arg)
{
    struct run *run = arg;
    uint32_t number = 0;
    while (number < SNAPSHOTS && !run->shots[number].there)
        number++;
    if (number < SNAPSHOTS && !run->failed)
        clone(run, number);
    if (!run->failed)
        write_down(run, run->volumes[run->volume_count - 1], run->texts[0]);
    CHECK(client_sync_inode(run->now->client, run->volumes[run->volume_count - 1]));
    run->done = true;
}

static void lose_all_power(struct run *run)
{
    cluster_power_cycle(&run->cluster);
    sim_run_for(run->cluster.sim, 30 * NS_PER_S);
}

/* ---- two fills at once ----------------------------------------------------------------------- */

/* Volume 1 of volume 0, and so on. beside: NULL, or what runs while the clone is made. */
static may_yield void clone_last(struct run *run, fiber_fn beside)
{
    struct client *client = run->now->client;
    const uint32_t last = run->volume_count - 1;
    struct wire_attr attr = {0};
    char name[16];
    uint32_t silent;
    struct client_place place = {run->volumes[last], name_of("s", last, name)};
    CHECK(client_snapshot(client, &root, &place, true, &silent));
    run->shots[last].volume = last;
    place = (struct client_place){CFS_ROOT_INO, name_of("v", last + 1, name)};
    CHECK(client_mknod(client, &root, &place, S_IFDIR | 0755, 0, &attr));
    const uint64_t origin = shot_dir(run, last);
    if (beside)
        fiber_spawn("beside", beside, run);
    CHECK(client_clone(client, &root, &attr, origin, env_now_ns() + PATIENCE_NS));
    run->volumes[run->volume_count++] = attr.ino;
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    (void)find(run, "/v1/x/f0");
    run->compared++;
}

/* The second clone needs the directory x of the first one, while that is locked for its fill. */
static void twice_fiber(void *arg)
{
    struct run *run = arg;
    struct client_place place = {run->volumes[0], slice_of("x", 1)};
    struct wire_attr attr = {0};
    char name[16];
    CHECK(client_mknod(run->now->client, &root, &place, S_IFDIR | 0755, 0, &attr));
    place.dir = attr.ino;
    for (uint32_t i = 0; i < MANY; i++) {
        place.name = name_of("f", i, name);
        CHECK(client_mknod(run->now->client, &root, &place, S_IFREG | 0644, 0, &attr));
    }
    clone_last(run, NULL);
    (void)find(run, "/v1/x");
    clone_last(run, NULL);
    const uint64_t begun_ns = env_now_ns();
    fiber_spawn("look", look_fiber, run);
    (void)find(run, "/v2/x");
    while (run->compared == 0)
        fiber_sleep(NS_PER_MS);
    EXPECT(env_now_ns() - begun_ns < 2 * NS_PER_S);
    (void)find(run, "/v2/x/f0");
    run->done = true;
}

/* ---- a server with an old map ---------------------------------------------------------------- */

static struct sim_node *server_of(struct run *run, uint32_t id)
{
    return run->cluster.members[cluster_index_of(&run->cluster, id)].sim_node;
}

static struct sim_node *leader_of(struct run *run)
{
    const struct map_view *view = map_client_view(run->now->map);
    struct net_addr leader, addr;
    EXPECT(map_client_leader(run->now->map, &leader));
    uint32_t i = 0;
    do
        map_node_addr(&view->nodes[i], &addr);
    while (memcmp(&addr, &leader, sizeof addr) != 0 && ++i < NODES);
    assert(i < NODES);
    return server_of(run, view->nodes[i].id);
}

/* The primary of the newest volume hears nothing from the map's leader, for less than its lease. */
static void deaf_fiber(void *arg)
{
    struct run *run = arg;
    const struct map_view *view = map_client_view(run->now->map);
    struct sim_node *leader = leader_of(run);
    struct sim_node *deaf =
        server_of(run, map_view_of_ino(view, run->volumes[run->volume_count - 1])->primary);
    if (deaf == leader)
        return;
    sim_partition_one_way(leader, deaf, true);
    run->is_deaf = true;
    fiber_sleep(DEAF_NS);
    run->is_deaf = false;
    sim_partition_one_way(leader, deaf, false);
}

/* W7 of map/machine_volume.c */
static void old_map_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    uint32_t silent;
    while (run->volume_count < VOLUMES && !run->failed) {
        const uint32_t last = run->volume_count - 1;
        const struct client_place place = {run->volumes[last], name_of("s", last, name)};
        clone_last(run, deaf_fiber);
        EXPECT(client_snapshot(run->now->client, &root, &place, false, &silent) == -EBUSY);
        const struct map_volume plain = {.root = run->volumes[last + 1]};
        EXPECT(map_client_add_volume(run->now->map, &plain, env_now_ns() + PATIENCE_NS) == -EEXIST);
        fiber_sleep(2 * NS_PER_S);
        fiber_spawn("beside", deaf_fiber, run);
        CHECK(map_client_set_volume(run->now->map, 0, MAP_VOLUME_TRASH, 100 + last,
                                    env_now_ns() + PATIENCE_NS));
        EXPECT(!run->is_deaf);
        fiber_sleep(2 * NS_PER_S);
    }
    run->done = true;
}

static void heal_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(DEAF_NS);
    for (uint32_t i = 0; i < NODES; i++) {
        for (uint32_t j = 0; j < i; j++)
            sim_partition(run->cluster.members[i].sim_node, run->cluster.members[j].sim_node,
                          false);
    }
}

/* K8 of meta/clone.c. The primary of the new directory has not heard of the removal yet. */
static void going_fiber(void *arg)
{
    struct run *run = arg;
    struct client *client = run->now->client;
    uint64_t parent = CFS_ROOT_INO;
    for (uint32_t i = 0; i < GOING_ROUNDS && !run->failed; i++) {
        const struct client_place shot = {run->volumes[0], slice_of("s0", 2)};
        char name[16];
        const struct client_place place = {parent, name_of("c", i, name)};
        struct wire_attr dir = {0};
        uint32_t silent;
        CHECK(client_snapshot(client, &root, &shot, true, &silent));
        CHECK(client_mknod(client, &root, &place, S_IFDIR | 0755, 0, &dir));
        const uint64_t origin = shot_dir(run, 0);
        const struct map_view *view = map_client_view(run->now->map);
        struct sim_node *lists = server_of(run, map_view_of_ino(view, shot.dir)->primary);
        struct sim_node *clones = server_of(run, map_view_of_ino(view, dir.ino)->primary);
        if (lists != clones)
            sim_partition(lists, clones, true);
        fiber_spawn("heal", heal_fiber, run);
        CHECK(client_snapshot(client, &root, &shot, false, &silent));
        fiber_sleep(DEAF_NS / 4);
        const int result = client_clone(client, &root, &dir, origin, env_now_ns() + PATIENCE_NS);
        EXPECT(result == -ESTALE);
        EXPECT(!map_view_volume_at(map_client_view(run->now->map), dir.ino));
        parent = dir.ino;
        fiber_sleep(2 * NS_PER_S);
    }
    run->done = true;
}

/* ---- a removal whose answer is lost ---------------------------------------------------------- */

static void remove_again_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {run->volumes[0], slice_of("s0", 2)};
    uint32_t silent;
    CHECK(client_snapshot(run->mounts[0].client, &root, &place, false, &silent));
    run->changes++;
}

/* The first mount hears nothing for a while, from a moment that is later in each round. In one of
 * them, the second mount finds the name free meanwhile. Its new snapshot has to stay. */
static void lost_answer_fiber(void *arg)
{
    struct run *run = arg;
    struct client *second = run->mounts[1].client;
    const struct client_place place = {find(run, "/v0"), slice_of("s0", 2)};
    struct sim_node *server =
        server_of(run, map_view_of_ino(map_client_view(run->now->map), place.dir)->primary);
    uint32_t silent;
    bool is_new = false;
    for (uint32_t round = 0; round < ROUNDS && !is_new && !run->failed; round++) {
        CHECK(client_snapshot(second, &root, &place, true, &silent));
        reactor_spawn(sim_node_reactor(run->mounts[0].host), "remove", remove_again_fiber, run);
        fiber_sleep(round * ROUND_NS);
        sim_partition_one_way(server, run->mounts[0].host, true);
        fiber_sleep(DEAF_NS);
        is_new = client_snapshot(second, &root, &place, true, &silent) == 0;
        EXPECT(run->changes == round);
        fiber_sleep(is_new ? PATIENCE_NS : 0); /* it gives its connection up */
        sim_partition_one_way(server, run->mounts[0].host, false);
        while (run->changes == round)
            fiber_sleep(NS_PER_MS);
    }
    EXPECT(is_new);
    (void)find(run, "/v0/.snapshots/s0");
    run->done = true;
}

static bool play(uint64_t seed, fiber_fn scene)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    cluster_start(&run->cluster, seed, NODES, 2);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->now = &run->mounts[i];
        run->now->host = sim_node_new(run->cluster.sim, hosts[i]);
        RUN_ON(run->now->host, open_fiber);
    }
    RUN_ON(run->now->host, scene);
    sim_run_for(run->cluster.sim, 15 * NS_PER_S);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    static const fiber_fn scenes[] = {going_fiber, twice_fiber, old_map_fiber, lost_answer_fiber};
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    random_init(&run->random, seed);
    run->tree.random = &run->random;
    cluster_start(&run->cluster, seed, NODES, 2);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i].host = sim_node_new(run->cluster.sim, hosts[i]);
        run->now = &run->mounts[i];
        run->done = false;
        CHECK(cluster_run_fiber(&run->cluster, run->now->host, open_fiber, run, &run->done)
                  ? 0
                  : -ERR_TIMED_OUT);
    }
    for (uint32_t i = 0; i < STEPS && !run->failed; i++) {
        if (i % 8 == 7)
            step_with_death(run, below(run, NODES));
        else
            step(run, step_fiber);
    }
    step(run, seed % 2 ? end_fiber : last_fiber);
    if (seed % 2 == 0)
        lose_all_power(run);
    else
        step(run, remove_fiber);
    sim_run_for(run->cluster.sim, 15 * NS_PER_S);
    if (!run->failed && cluster_fsck(&run->cluster, true, &counts) > 0)
        run->failed = "the offline check finds something";
    if (!run->failed && seed % 2 && counts.cloned > 0)
        run->failed = "something is left of clones";
    printf("%u volumes, %u changes, %u times compared\n", run->volume_count, run->changes,
           run->compared);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed && play(seed, scenes[seed % ARRAY_COUNT(scenes)]);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
