/* SPDX-License-Identifier: MIT */
#include "pins_run.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "client/client_internal.h"
#include "cluster_fsck.h"
#include "new_volume.h"
#include "pins_storm.h"
#include "place.h"

/* ---- mounts ---------------------------------------------------------------------------------- */

static struct item **row_of(struct run *run, uint64_t ino)
{
    uint64_t at = hash_u64(ino);
    while (run->rows[at % ROWS] && run->rows[at % ROWS]->ino != ino)
        at++;
    return &run->rows[at % ROWS];
}

static void removed(void *context, struct slice inos)
{
    struct mount *mount = context;
    struct run *run = mount->run;
    const uint32_t count = (uint32_t)(inos.bytes / sizeof(uint64_t)), m = mount->index;
    mount->messages++;
    mount->longest = MAX(mount->longest, count);
    while (mount->dawdles)
        fiber_sleep(TICK_NS);
    for (uint32_t i = 0; i < count; i++) {
        uint64_t ino;
        memcpy(&ino, (const uint8_t *)inos.data + i * sizeof ino, sizeof ino);
        struct item *item = *row_of(run, ino);
        if (!item)
            continue;
        item->told[m]++;
        if (item->wanted[m] && !item->pins[m])
            item->pins[m] = client_pin(mount->client, ino);
        if (item->wanted[m])
            CHECK(client_file_register(item->pins[m]));
    }
}

static void task_fiber(void *arg)
{
    struct mount *mount = arg;
    mount->task(mount);
    mount->task = NULL;
}

void on(struct run *run, uint32_t index, void (*task)(struct mount *mount))
{
    struct mount *mount = &run->mounts[index];
    if (run->failed)
        return;
    mount->task = task;
    reactor_spawn(sim_node_reactor(mount->host), "task", task_fiber, mount);
    while (mount->task)
        fiber_sleep(TICK_NS);
}

/* The mount has yet to notice that its connections are broken. */
static void stumble(struct mount *mount)
{
    (void)client_count_inodes(mount->client); /* it asks all primaries */
    for (uint32_t i = 0; i < NODES; i++)
        sim_reset_conns(mount->host, mount->run->cluster.members[i].sim_node);
}

void begin(struct mount *mount)
{
    struct run *run = mount->run;
    struct map_client *map;
    if (mount->key[0])
        CHECK(net_use_keys(&(const char *){mount->key}, 1));
    if (mount->options.kept)
        mount->options.kept->life++;
    mount->client = cluster_client_as(&run->cluster, &mount->options, &map);
    CHECK(map_client_wait_newer(map, 0, env_now_ns() + PATIENCE_NS));
    if (mount->late_ns) { /* so that servers reach it before it has an adapter */
        struct wire_attr attr;
        CHECK(client_getattr(mount->client, &root, CFS_ROOT_INO, &attr));
        fiber_sleep(mount->late_ns);
    }
    if (mount->stumbles)
        stumble(mount);
    client_on_removed(mount->client, removed, mount);
    fiber_sleep(10 * TICK_NS); /* nobody can wait for PINNER */
}

void begin_all(struct run *run)
{
    for (uint32_t i = 0; i < MOUNTS; i++)
        on(run, i, begin);
}

static void expect_bytes(struct mount *mount, const struct item *item, uint32_t bytes)
{
    const struct client_cred reader = {.checked = true, .access = META_READS};
    struct run *run = mount->run;
    struct client_file *file = NULL;
    struct client_data data = {0};
    CHECK(client_open(mount->client, &reader, item->ino, &file));
    if (!file)
        return;
    CHECK(client_read(file, 0, LARGE_BYTES, &data));
    uint8_t *copy = calloc(1, LARGE_BYTES);
    client_data_copy(&data, copy);
    EXPECT(data.bytes == bytes && copy[0] == 'p' && memcmp(copy, copy + 1, bytes - 1) == 0);
    free(copy);
    client_data_fini(&data);
    CHECK(client_release(file));
}

void use(struct mount *mount)
{
    struct run *run = mount->run;
    char text[META_SYMLINK_MAX + 1];
    struct client_bytes value = {text, sizeof text, 0};
    for (struct item *item = first(run); item < end(run); item++) {
        struct wire_attr attr = {0};
        if (!item->wanted[mount->index])
            continue;
        EXPECT(item->pins[mount->index] != NULL);
        CHECK(client_getattr(mount->client, &root, item->ino, &attr));
        EXPECT(attr.nlink == 0);
        if (item->kind == SMALL || item->kind == LARGE)
            expect_bytes(mount, item, item->kind == SMALL ? SMALL_BYTES : LARGE_BYTES);
        if (item->kind == SYMLINK)
            CHECK(client_readlink(mount->client, &root, item->ino, text, &value.bytes));
        if (item->kind == LABELED)
            CHECK(client_getxattr(mount->client, &root, item->ino, slice_of("user.a", 6), &value));
    }
}

static void let_go(struct mount *mount)
{
    struct run *run = mount->run;
    for (struct item *item = first(run); item < end(run); item++) {
        struct client_file *pin = item->pins[mount->index];
        item->wanted[mount->index] = false;
        item->pins[mount->index] = NULL;
        if (pin)
            CHECK(client_release(pin));
    }
}

/* ---- the command ----------------------------------------------------------------------------- */

struct item *item_add(struct run *run, uint64_t dir, enum kind kind)
{
    struct item *item = &run->items[run->count];
    *item = (struct item){.dir = dir, .kind = kind};
    (void)snprintf(item->name, sizeof item->name, "i%u", run->count++);
    return item;
}

void item_known(struct run *run, struct item *item, uint64_t ino)
{
    item->ino = ino;
    *row_of(run, ino) = item;
}

void fill(struct run *run, struct client *client, uint64_t ino, uint32_t bytes)
{
    struct client_file *file = NULL;
    CHECK(client_open(client, &root, ino, &file));
    if (!file)
        return;
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 'p', bytes);
    CHECK(client_write(file, 0, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
    CHECK(client_release(file));
}

struct item *make_by(struct run *run, struct client *client, uint64_t dir, enum kind kind,
                     uint32_t uid)
{
    const struct client_cred cred = {.uid = uid, .gid = uid, .checked = true};
    const uint32_t type = kind == FIFO ? S_IFIFO : kind == DIRECTORY ? S_IFDIR : S_IFREG;
    struct item *item = item_add(run, dir, kind);
    const struct client_place place = place_in(dir, item->name);
    struct wire_attr attr = {0};
    if (kind == SYMLINK)
        CHECK(client_symlink(client, &cred, &place, slice_of("target", 6), &attr));
    else
        CHECK(client_mknod(client, &cred, &place, type | 0755, 0, &attr));
    item_known(run, item, attr.ino);
    if (kind == SMALL || kind == LARGE)
        fill(run, client, attr.ino, kind == SMALL ? SMALL_BYTES : LARGE_BYTES);
    if (kind == LABELED)
        CHECK(client_setxattr(client, &root, attr.ino, slice_of("user.a", 6), slice_of("b", 1), 0));
    return item;
}

struct item *make(struct run *run, uint64_t dir, enum kind kind)
{
    return make_by(run, run->client, dir, kind, 0);
}

void make_kinds(struct run *run, uint64_t dir)
{
    for (uint32_t i = 0; i < 2 * KINDS; i++)
        make(run, dir, i / 2)->wanted[0] = i % 2;
    client_flush_all(run->client);
}

void remove_by(struct run *run, struct client *client, const struct item *item)
{
    const struct slice name = place_in(item->dir, item->name).name;
    CHECK(item->kind == DIRECTORY ? client_rmdir(client, &root, item->dir, name)
                                  : client_unlink(client, &root, item->dir, name));
}

void remove_all(struct run *run)
{
    for (struct item *item = first(run); item < end(run); item++)
        remove_by(run, run->client, item);
}

/* The command is no pinner, so it asks as the applier does (N5 in meta/pins.c). */
bool is_gone(struct run *run, const struct item *item)
{
    struct meta_call meta = {.type = RPC_GETATTR, .req = {.ino = item->ino, .flags = META_APPLIES}};
    const int result = meta_call_plain(run->client, &root, &meta);
    CHECK(result == -ESTALE ? 0 : result);
    return result == -ESTALE;
}

static bool is_pinned(const struct item *item)
{
    return item->wanted[0] || item->wanted[1];
}

void await_unpinned(struct run *run, uint64_t within_ns)
{
    for (struct item *item = first(run); item < end(run); item++) {
        if (!is_pinned(item))
            AWAIT(is_gone(run, item), within_ns);
    }
}

void expect_told(struct run *run, uint32_t index, uint32_t times)
{
    for (struct item *item = first(run); item < end(run); item++)
        EXPECT(item->told[index] == times);
}

void see_out(struct run *run)
{
    await_unpinned(run, PATIENCE_NS);
    fiber_sleep(GRACE_NS);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        for (struct item *item = first(run); item < end(run); item++)
            EXPECT(!item->wanted[i] || !is_gone(run, item));
        on(run, i, use);
        on(run, i, let_go);
    }
    await_unpinned(run, GRACE_NS);
}

uint64_t make_volume(struct run *run, const char *name, uint32_t *ret_id)
{
    const struct client_place place = place_in_root(name);
    struct wire_attr attr = {0};
    CHECK(new_volume(run->client, &place, 0777, &attr));
    AWAIT(map_view_volume_at(map_client_view(run->map), attr.ino) != NULL, PATIENCE_NS);
    *ret_id = run->failed ? 0 : map_view_volume_at(map_client_view(run->map), attr.ino)->id;
    run->stay++;
    return attr.ino;
}

uint32_t primary(struct run *run)
{
    const struct map_group *group = map_view_of_ino(map_client_view(run->map), CFS_ROOT_INO);
    return cluster_index_of(&run->cluster, group->primary);
}

/* ---- a scene --------------------------------------------------------------------------------- */

static void scene_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_options options = {.brief = true, .hard = true};
    run->client = cluster_client_as(&run->cluster, &options, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    fiber_sleep(GRACE_NS);
    run->scene->play(run);
    fiber_sleep(PINS_QUIET_NS);
    run->done = true;
}

bool play(uint64_t seed, const struct scene *scene)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    run->scene = scene;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = cluster_host(&run->cluster, 2);
    for (uint32_t i = 0; i < MOUNTS; i++)
        run->mounts[i] =
            (struct mount){.run = run, .index = i, .host = cluster_host(&run->cluster, 3 + i)};
    RUN_ON(run->host, scene_fiber);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0);
    EXPECT(counts.orphans == 0 && counts.inodes == 1 + run->stay);
    printf("%s: ", scene->name);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    if (run->mounts[0].options.kept)
        cluster_kept_free(run->mounts[0].options.kept);
    free(run);
    return passed;
}
