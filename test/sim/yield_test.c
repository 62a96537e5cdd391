/* SPDX-License-Identifier: MIT */
/* Goal: who has reached a limit gets room from the trash, and the trash loses no more than that.
 * A deleted file that another user has open does not make him wait.
 * Method: each scene has a cluster of its own, and a volume with a limit. Files have no data: they
 * count as far as they reach. Virtual time; arguments: seeds, which take the scenes in turn. */
#include <stdio.h>
#include <stdlib.h>

#include "client/client_quota.h"
#include "client/client_trash.h"
#include "cluster.h"
#include "new_volume.h"

enum { NODES = 3, VOLUME = 1, DIRS = 8, FILES = 200, FILE_BYTES = 64 << 10, STAYS_S = 86400 };
enum { ANNA = 7, BERT = 8, CROWD = 4200 };
#define PATIENCE_NS (20 * NS_PER_S)
#define SETTLE_NS   (15 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint64_t dirs[DIRS];
    uint32_t names;
    uint64_t oldest;          /* in the trash */
    struct client_file *open; /* and deleted */
    uint32_t helpers;         /* fibers beside that of the scene */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static struct client_cred cred_of(uint32_t uid)
{
    return (struct client_cred){.uid = uid, .gid = uid, .checked = true};
}

static struct client_place new_place(struct run *run, char name[16])
{
    const int bytes = snprintf(name, 16, "f%u", run->names);
    return (struct client_place){run->dirs[run->names++ % DIRS], slice_of(name, (size_t)bytes)};
}

static may_yield int grow(struct run *run, uint64_t ino, uint64_t bytes)
{
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = bytes};
    struct wire_attr attr;
    return client_setattr(run->client, &root, ino, &set, &attr);
}

static may_yield uint64_t make(struct run *run, uint32_t uid, uint64_t bytes, bool stays)
{
    const struct client_cred cred = cred_of(uid);
    struct wire_attr attr = {0};
    char name[16];
    const struct client_place place = new_place(run, name);
    CHECK(client_mknod(run->client, &cred, &place, S_IFREG | 0644, 0, &attr));
    if (bytes > 0)
        CHECK(grow(run, attr.ino, bytes));
    if (!stays)
        CHECK(client_unlink(run->client, &cred, place.dir, place.name));
    return attr.ino;
}

static may_yield void set(struct run *run, enum map_volume_setting what, uint64_t value)
{
    CHECK(map_client_set_volume(run->map, VOLUME, what, value, env_now_ns() + PATIENCE_NS));
    fiber_sleep(NS_PER_S); /* all servers hear of it */
}

static may_yield void limit(struct run *run, enum quota_kind kind, uint32_t id, uint64_t bytes)
{
    const struct quota_id whose = {VOLUME, kind, id, 0};
    const struct quota_amount most = {bytes, QUOTA_NO_LIMIT};
    CHECK(client_quota_set(run->client, &root, &whose, &most));
    set(run, MAP_VOLUME_LIMITS, 1);
}

/* How many files the trash has when all has come to rest. */
static may_yield uint32_t count_trash(struct run *run, bool *ret_has_oldest)
{
    struct client_trash_place place = {0};
    struct client_trash_page page;
    struct client_trashed entry;
    uint32_t count = 0;
    *ret_has_oldest = false;
    fiber_sleep(SETTLE_NS);
    while (client_trash_list(run->client, &root, &place, &page) == 1) {
        for (; client_trash_next(&page, &entry) == 1; count++)
            *ret_has_oldest |= entry.id.ino == run->oldest;
        client_trash_page_fini(&page);
    }
    printf("%u files in the trash\n", count);
    return count;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place top = {CFS_ROOT_INO, slice_of("v", 1)};
    struct wire_attr volume = {0}, attr = {0};
    run->client = cluster_client(&run->cluster, &run->map);
    CHECK(new_volume(run->client, &top, 0777, &volume));
    for (uint32_t i = 0; i < DIRS; i++) {
        const char name = (char)('a' + i);
        const struct client_place place = {volume.ino, slice_of(&name, 1)};
        CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0777, 0, &attr));
        run->dirs[i] = attr.ino;
    }
    set(run, MAP_VOLUME_TRASH, STAYS_S);
    fiber_sleep(SETTLE_NS);
    run->done = true;
}

/* Half of the volume's limit is in Anna's trash, and Bert's file has the other half. */
static void fill_fiber(void *arg)
{
    struct run *run = arg;
    run->oldest = make(run, ANNA, FILE_BYTES, false);
    fiber_sleep(5 * NS_PER_S);
    for (uint32_t i = 1; i < FILES; i++)
        (void)make(run, ANNA, FILE_BYTES, false);
    (void)make(run, BERT, FILES * FILE_BYTES, true);
    limit(run, QUOTA_VOLUME, 0, 2 * FILES * FILE_BYTES);
    run->done = true;
}

/* ---- scenes ---------------------------------------------------------------------------------- */

/* A block is missing. Servers that have just started delete nothing for some seconds. */
static void little_fiber(void *arg)
{
    struct run *run = arg;
    const uint64_t ino = make(run, BERT, 0, true), end_ns = env_now_ns() + PATIENCE_NS;
    bool has_oldest;
    int result;
    do
        result = grow(run, ino, 4096);
    while (result == -EDQUOT && env_now_ns() < end_ns);
    CHECK(result);
    EXPECT(count_trash(run, &has_oldest) == FILES - 1 && !has_oldest);
    run->done = true;
}

/* The whole trash is not enough for one block more than it has. For as much as it has, it is. */
static void much_fiber(void *arg)
{
    struct run *run = arg;
    const uint64_t ino = make(run, BERT, 0, true);
    bool has_oldest;
    EXPECT(grow(run, ino, FILES * FILE_BYTES + 4096) == -EDQUOT);
    EXPECT(count_trash(run, &has_oldest) == FILES);
    CHECK(grow(run, ino, FILES * FILE_BYTES));
    run->done = true;
}

/* A program that goes on does not wait for each file. */
static void steady_fiber(void *arg)
{
    struct run *run = arg;
    const uint64_t ino = make(run, BERT, 0, true), begun_ns = env_now_ns();
    bool has_oldest;
    for (uint32_t i = 1; i <= FILES / 2; i++)
        CHECK(grow(run, ino, i * FILE_BYTES));
    printf("%.2f s\n", (double)(env_now_ns() - begun_ns) / NS_PER_S);
    EXPECT(env_now_ns() - begun_ns < 3 * NS_PER_S);
    EXPECT(count_trash(run, &has_oldest) >= FILES / 2 - FILES / 16);
    run->done = true;
}

static may_yield void await_helpers(struct run *run)
{
    while (run->helpers > 0)
        fiber_sleep(10 * NS_PER_MS);
    run->done = true;
}

static void bert_fiber(void *arg)
{
    struct run *run = arg;
    (void)make(run, BERT, FILE_BYTES, true);
    run->helpers--;
}

/* Two users lack room at once. Their files lie behind many others in the trash of one group. */
static void two_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < CROWD; i++)
        (void)make(run, 0, 0, false);
    fiber_sleep(2 * NS_PER_S);
    (void)make(run, ANNA, FILE_BYTES, false);
    (void)make(run, BERT, FILE_BYTES, false);
    limit(run, QUOTA_USER, QUOTA_ALL, FILE_BYTES);
    run->helpers++;
    fiber_spawn("bert", bert_fiber, run);
    (void)make(run, ANNA, FILE_BYTES, true);
    await_helpers(run);
}

static void close_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(300 * NS_PER_MS);
    CHECK(client_release(run->open));
    run->helpers--;
}

/* Anna has a deleted file open. Bert is refused at once. Anna is not, since a kernel tells late
 * that a file was closed. */
static void deleted_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_cred anna = cred_of(ANNA);
    char name[16];
    set(run, MAP_VOLUME_TRASH, 0);
    CHECK(client_open(run->client, &anna, make(run, ANNA, FILE_BYTES, true), &run->open));
    run->names--; /* the same name again */
    const struct client_place was = new_place(run, name);
    CHECK(client_unlink(run->client, &anna, was.dir, was.name));
    (void)make(run, BERT, FILE_BYTES, true);
    limit(run, QUOTA_USER, QUOTA_ALL, FILE_BYTES);
    const uint64_t ino = make(run, BERT, 0, true), begun_ns = env_now_ns();
    EXPECT(grow(run, ino, FILE_BYTES) == -EDQUOT);
    EXPECT(env_now_ns() - begun_ns < NS_PER_S / 2);
    if (!run->failed) {
        run->helpers++;
        fiber_spawn("close", close_fiber, run);
        (void)make(run, ANNA, FILE_BYTES, true);
    }
    await_helpers(run);
}

static const struct scene {
    fiber_fn fn;
    uint32_t groups; /* of metadata */
    bool filled;
    bool restarts;
} scenes[] = {
    {little_fiber, 4, true, false}, {little_fiber, 4, true, true}, {much_fiber, 4, true, false},
    {steady_fiber, 4, true, false}, {two_fiber, 1, false, false},  {deleted_fiber, 4, false, false},
};

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    const struct scene *scene = &scenes[(seed - 1) % ARRAY_COUNT(scenes)];
    struct run *run = calloc(1, sizeof *run);
    cluster_start_wide(&run->cluster, seed, NODES, 2, scene->groups);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    RUN_ON(run->host, open_fiber);
    if (scene->filled)
        RUN_ON(run->host, fill_fiber);
    sim_run_for(run->cluster.sim, SETTLE_NS);
    for (uint32_t i = 0; scene->restarts && i < NODES; i++)
        cluster_crash(&run->cluster, i);
    for (uint32_t i = 0; scene->restarts && i < NODES; i++)
        cluster_restart(&run->cluster, i);
    RUN_ON(run->host, scene->fn);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, ARRAY_COUNT(scenes), run_seed);
}
