/* SPDX-License-Identifier: MIT */
/* Mounts make, replace and remove a few names, and take hold of what they find there, as O_PATH
 * does. Their adapters pin what they hold. Meanwhile one server after the other goes and comes, and
 * connections break. What a mount holds must be there. In the end no inode must be left. */
#include "pins_storm.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "client/pins.h"
#include "cluster_fsck.h"
#include "place.h"

enum { NODES = 4, COPIES = 2, MOUNTS = 3, DIRS = 3, NAMES = 4, HOLDS = 8, FAULTS = 6 };
enum { LARGE_BYTES = 70 << 10 };
#define THINK_NS  (60 * NS_PER_MS)
#define CALM_NS   (14 * NS_PER_S) /* at most; some outlast the grace of a new primary */
#define LOOKUP_NS (500 * NS_PER_MS)
#define END_NS    (30 * NS_PER_S)

struct hold {
    uint64_t ino; /* 0: none */
    uint64_t size;
    struct client_file *pin;
};

struct mount {
    struct run *run;
    struct sim_node *host;
    struct client *client;
    struct hold holds[HOLDS];
    uint32_t adapters; /* at work */
    bool looks;        /* I2 of front/fuse/pins.c */
};

struct run {
    struct cluster cluster;
    struct random random;
    struct mount mounts[MOUNTS];
    uint64_t dirs[DIRS];
    uint32_t working; /* mounts */
    uint32_t used;    /* pinned inodes */
    bool stops;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const char *const names[NAMES] = {"a", "b", "c", "dir"};

static uint64_t below(struct run *run, uint64_t bound)
{
    return random_below(&run->random, bound);
}

/* ---- mounts ---------------------------------------------------------------------------------- */

static void removed(void *context, struct slice inos)
{
    struct mount *mount = context;
    struct run *run = mount->run;
    struct client_file *pins[HOLDS] = {0};
    for (const uint64_t end_ns = env_now_ns() + LOOKUP_NS; mount->looks && env_now_ns() < end_ns;)
        fiber_sleep(NS_PER_MS);
    mount->adapters++;
    for (size_t at = 0; at < inos.bytes; at += sizeof(uint64_t)) {
        for (uint32_t i = 0; i < HOLDS; i++) {
            struct hold *hold = &mount->holds[i];
            if (memcmp((const uint8_t *)inos.data + at, &hold->ino, sizeof hold->ino) != 0)
                continue;
            pins[i] = hold->pin = hold->pin ? hold->pin : client_pin(mount->client, hold->ino);
        }
    }
    for (uint32_t i = 0; i < HOLDS; i++)
        CHECK(pins[i] ? client_file_register(pins[i]) : 0);
    mount->adapters--;
}

static void use(struct mount *mount, const struct hold *hold)
{
    const struct client_cred reader = {.checked = true, .access = META_READS};
    struct run *run = mount->run;
    struct client_file *file = NULL;
    struct client_data data = {0};
    struct wire_attr attr = {0};
    CHECK(client_getattr(mount->client, &root, hold->ino, &attr));
    run->used += hold->pin != NULL;
    if (S_ISREG(attr.mode))
        CHECK(client_open(mount->client, &reader, hold->ino, &file));
    if (!file)
        return;
    CHECK(client_read(file, 0, LARGE_BYTES, &data));
    EXPECT(data.bytes >= hold->size);
    for (uint32_t i = 0; i < data.part_count; i++)
        EXPECT(*(const uint8_t *)buf_slice_data(&data.parts[i]) == 'p');
    client_data_fini(&data);
    CHECK(client_release(file));
}

static void let_go(struct mount *mount, struct hold *hold)
{
    struct run *run = mount->run;
    if (hold->ino)
        use(mount, hold);
    while (mount->adapters > 0)
        fiber_sleep(NS_PER_MS);
    struct client_file *pin = hold->pin;
    *hold = (struct hold){0};
    CHECK(pin ? client_release(pin) : 0);
}

static void take(struct mount *mount, struct hold *hold, const struct client_place *place)
{
    struct run *run = mount->run;
    struct wire_attr attr;
    let_go(mount, hold);
    mount->looks = true;
    const int result = client_lookup(mount->client, &root, place->dir, place->name, &attr);
    mount->looks = false;
    CHECK(result == -ENOENT ? 0 : result);
    if (result == 0)
        *hold = (struct hold){.ino = attr.ino, .size = S_ISREG(attr.mode) ? attr.size : 0};
}

static int make_file(struct mount *mount, const struct client_place *place)
{
    static const uint32_t sizes[] = {0, 100, 100, LARGE_BYTES};
    struct run *run = mount->run;
    const uint32_t bytes = sizes[below(run, ARRAY_COUNT(sizes))];
    struct client_file *file;
    const int result = client_create(mount->client, &root, place, S_IFREG | 0644, true, &file);
    if (result < 0)
        return result;
    struct buf *buf = buf_new(LARGE_BYTES);
    memset(buf->data, 'p', bytes);
    CHECK(bytes ? client_write(file, 0, (struct buf_slice){buf, 0, bytes}) : 0);
    buf_put(buf);
    return client_release(file);
}

static int remove_name(struct client *client, const struct client_place *place, bool is_dir)
{
    return is_dir ? client_rmdir(client, &root, place->dir, place->name)
                  : client_unlink(client, &root, place->dir, place->name);
}

static void step(struct mount *mount)
{
    struct run *run = mount->run;
    const uint64_t name = below(run, NAMES), what = below(run, 8);
    const struct client_place place = place_in(run->dirs[below(run, DIRS)], names[name]);
    const struct client_place to = place_in(run->dirs[below(run, DIRS)], names[name]);
    /* The first ones change often, the last ones are held for long. */
    struct hold *hold = &mount->holds[below(run, below(run, 20) ? HOLDS / 2 : HOLDS)];
    const bool is_dir = name == NAMES - 1;
    struct wire_attr attr;
    int result = 0;
    if (what < 3 && is_dir)
        result = client_mknod(mount->client, &root, &place, S_IFDIR | 0755, 0, &attr);
    else if (what < 3)
        result = make_file(mount, &place);
    else if (what < 5)
        result = remove_name(mount->client, &place, is_dir);
    else if (what == 5)
        result = client_rename(mount->client, &root, &place, &to, 0);
    else if (what == 6)
        take(mount, hold, &place);
    else if (hold->ino)
        use(mount, hold);
    CHECK(result == -ENOENT || result == -EEXIST ? 0 : result);
}

static void mount_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct client_options options = {.hard = true, .delegates = below(run, 2)};
    struct map_client *map;
    mount->client = cluster_client_as(&run->cluster, &options, &map);
    client_on_removed(mount->client, removed, mount);
    while (!run->stops && !run->failed) {
        fiber_sleep(below(run, THINK_NS));
        step(mount);
    }
    for (uint32_t i = 0; i < HOLDS; i++)
        let_go(mount, &mount->holds[i]);
    run->working--;
}

/* ---- damage ---------------------------------------------------------------------------------- */

static void hand_over_fiber(void *arg)
{
    struct cluster_member *member = arg;
    node_hand_over(member->node);
    member->done = true;
}

void pins_hand_over(struct cluster *cluster, uint32_t index)
{
    struct cluster_member *member = &cluster->members[index];
    member->done = false;
    reactor_spawn(sim_node_reactor(member->sim_node), "hand-over", hand_over_fiber, member);
    while (!member->done)
        fiber_sleep(NS_PER_MS);
}

static void harm(struct run *run, struct map_client *map)
{
    const uint32_t node = (uint32_t)below(run, NODES);
    const uint64_t how = below(run, 4);
    if (how == 0) {
        for (uint32_t i = 0; i < 20; i++, fiber_sleep(below(run, 2 * THINK_NS)))
            sim_reset_conns(run->mounts[below(run, MOUNTS)].host,
                            run->cluster.members[below(run, NODES)].sim_node);
        return;
    }
    if (how == 1)
        pins_hand_over(&run->cluster, node);
    if (how == 2)
        cluster_power_off(&run->cluster, node);
    else
        cluster_crash(&run->cluster, node);
    fiber_sleep(below(run, 2) ? 0 : below(run, CALM_NS));
    cluster_restart(&run->cluster, node);
    while (!cluster_is_whole(&run->cluster, map))
        fiber_sleep(THINK_NS);
}

static void storm_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client_as(&run->cluster, &(struct client_options){0}, &map);
    cluster_await_sync(&run->cluster, map);
    for (uint32_t i = 0; i < DIRS; i++) {
        const struct client_place place = place_in_root(names[i]);
        struct wire_attr attr = {0};
        CHECK(client_mknod(client, &root, &place, S_IFDIR | 0755, 0, &attr));
        run->dirs[i] = attr.ino;
    }
    for (; run->working < MOUNTS; run->working++) {
        struct mount *mount = &run->mounts[run->working];
        reactor_spawn(sim_node_reactor(mount->host), "mount", mount_fiber, mount);
    }
    for (uint32_t i = 0; i < FAULTS && !run->failed; i++) {
        fiber_sleep(below(run, CALM_NS));
        harm(run, map);
    }
    fiber_sleep(CALM_NS);
    for (run->stops = true; run->working > 0;)
        fiber_sleep(THINK_NS);
    for (uint32_t i = 0; i < DIRS * NAMES; i++) {
        const struct client_place place = place_in(run->dirs[i / NAMES], names[i % NAMES]);
        const int result = remove_name(client, &place, i % NAMES == NAMES - 1);
        CHECK(result == -ENOENT ? 0 : result);
    }
    fiber_sleep(END_NS);
    run->done = true;
}

bool pins_storm(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    for (uint32_t i = 0; i < MOUNTS; i++)
        run->mounts[i] = (struct mount){.run = run, .host = cluster_host(&run->cluster, 3 + i)};
    struct sim_node *host = cluster_host(&run->cluster, 2);
    RUN_ON(host, storm_fiber);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0);
    EXPECT(counts.orphans == 0 && counts.inodes == 1 + DIRS && counts.data_bytes == 0);
    EXPECT(run->used > 0);
    printf("storm, %u uses of pins: ", run->used);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}
