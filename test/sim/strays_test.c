/* SPDX-License-Identifier: MIT */
/* Goal: bytes whose size a cold start has lost never show in a gap, and cutting them takes no other
 * bytes along (meta/stray.c).
 * Method: files whose data are on none of the nodes that have their inodes. They grow, the groups
 * of data flush, and the power goes before the group of the inodes does. Then each file grows in
 * another way. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "place.h"
#include "client/client_internal.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "data/data_internal.h"
#include "meta/meta_internal.h"
#include "new_volume.h"
#include "node/node_internal.h"

enum { NODES = 4, COPIES = 2, FILES = 48, TRIES = 1000, ATTEMPTS = 8, RETRY_SEEDS = 1000000 };
enum { LARGE = 10000, SMALL = 3000, STRAYS = 20000, GROWN = 40000, FEW = 100, TURNS = 30 };
/* Only BEHIND answers writes before it sends them. */
enum { PLAIN, OTHER, DOOMED, FAILS, BEHIND, MOUNTS };
#define FLUSHED_NS (2 * NS_PER_S)
#define SENT_NS    (20 * NS_PER_MS)

struct mount {
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct client_file *file; /* that it has open from one step to the next */
    bool done;                /* with its write */
};

struct file {
    uint64_t ino;
    uint32_t size; /* that was durable */
    uint64_t far;  /* where further strays lie: in another object */
    bool used;
};

struct run {
    struct cluster cluster;
    struct mount mounts[MOUNTS];
    struct mount *now;
    struct file files[FILES];
    struct file *file;  /* of the scene */
    uint64_t volume;    /* its directory */
    uint64_t offset;    /* of the next write */
    uint32_t primary;   /* of the inodes; from 0 */
    uint64_t cuts;      /* that the file's primary of data knew of before the scene */
    bool restores_time; /* of modification, after the truncation */
    bool lucky;         /* too few sizes were lost */
    const char *scene;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

/* ---- bytes ----------------------------------------------------------------------------------- */

static may_yield int put_behind(struct client_file *open, uint64_t offset, struct buf_slice data)
{
    struct client *client = open->inode->client;
    while (!behind_is_plenty(client) || env_now_ns() < client->flushed_until_ns)
        fiber_sleep(NS_PER_MS);
    const int result = client_write(open, offset, data);
    return result == 0 && open->inode->behind.end == 0 ? -EALREADY : result;
}

static may_yield int put(struct client_file *open, uint64_t offset, uint32_t bytes, char letter)
{
    const struct buf_slice data = {buf_new(bytes), 0, bytes};
    memset(data.buf->data, letter, bytes);
    const int result = open->inode->client->options.delegates
                           ? put_behind(open, offset, data)
                           : client_write_inode(open->inode, offset, data, NULL);
    buf_put(data.buf);
    return result;
}

static may_yield int expect(struct client_file *open, uint64_t offset, uint64_t end, char letter)
{
    struct client_data data;
    char bytes[GROWN];
    assert(offset <= end && end - offset <= sizeof bytes);
    int result = client_read(open, offset, (uint32_t)(end - offset), &data);
    if (result < 0)
        return result;
    client_data_copy(&data, bytes);
    result = data.bytes == end - offset ? 0 : -ENODATA;
    for (uint32_t i = 0; i < data.bytes && result == 0; i++)
        result = bytes[i] == letter ? 0 : -EBADMSG;
    client_data_fini(&data);
    return result;
}

static may_yield int resize(struct client *client, struct client_file *open, uint64_t size)
{
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = size};
    struct wire_attr attr;
    return client_setattr(client, &root, client_file_ino(open), &set, &attr);
}

/* ---- files that lose their sizes ------------------------------------------------------------- */

static const struct map_group *data_group(const struct run *run, uint64_t ino, uint64_t offset)
{
    const struct file_id id = {.ino = ino};
    return map_view_of_object(map_client_view(run->mounts[PLAIN].map), id,
                              (uint32_t)(offset / OBJECT_BYTES));
}

static bool is_apart(const struct run *run, uint64_t ino, uint64_t offset)
{
    const struct map_group *data = data_group(run, ino, offset);
    const struct map_group *home = map_view_of_ino(map_client_view(run->mounts[PLAIN].map), ino);
    for (uint32_t i = 0; i < data->member_count; i++) {
        if (map_group_member_state(home, data->members[i].node) == MAP_MEMBER_IN_SYNC)
            return false;
    }
    return true;
}

static may_yield void rest(struct run *run)
{
    const uint64_t end_ns = env_now_ns() + 60 * NS_PER_S;
    while (!cluster_is_whole(&run->cluster, run->now->map) && env_now_ns() < end_ns)
        fiber_sleep(50 * NS_PER_MS);
    CHECK(cluster_is_whole(&run->cluster, run->now->map) ? 0 : -ETIME);
    fiber_sleep(FLUSHED_NS);
    run->primary = map_view_of_ino(map_client_view(run->now->map), run->volume)->primary - 1u;
}

static void rest_fiber(void *arg)
{
    struct run *run = arg;
    rest(run);
    run->done = true;
}

static void mount_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_options options = {.delegates = run->now == &run->mounts[BEHIND]};
    run->now->client = cluster_client_as(&run->cluster, &options, &run->now->map);
    run->done = true;
}

static void make_fiber(void *arg)
{
    static const uint32_t sizes[] = {LARGE, LARGE, SMALL, 0};
    struct run *run = arg;
    struct wire_attr dir = {0};
    const struct client_place volume = place_in(CFS_ROOT_INO, "volume");
    uint32_t count = 0;
    CHECK(new_volume(run->now->client, &volume, 0755, &dir));
    run->volume = dir.ino;
    rest(run);
    for (uint32_t i = 0; i < TRIES && count < FILES && !run->failed; i++) {
        char name[16];
        struct client_file *open;
        (void)snprintf(name, sizeof name, "%u", count);
        const struct client_place place = place_in(dir.ino, name);
        CHECK(client_create(run->now->client, &root, &place, S_IFREG | 0644, true, &open));
        if (run->failed)
            break;
        struct file file = {.ino = client_file_ino(open), .size = sizes[count % 4]};
        const bool fits = is_apart(run, file.ino, 0);
        for (file.far = OBJECT_BYTES; fits && !is_apart(run, file.ino, file.far);)
            file.far += OBJECT_BYTES;
        CHECK(fits && file.size > 0 ? put(open, 0, file.size, 'o') : 0);
        CHECK(fits ? 0 : client_unlink(run->now->client, &root, dir.ino, place.name));
        CHECK(client_release(open));
        run->files[count] = file;
        count += fits;
    }
    run->lucky = count < FILES;
    rest(run);
    run->done = true;
}

/* The last file stays open. */
static void grow_fiber(void *arg)
{
    struct run *run = arg;
    struct client *client = run->now->client;
    uint32_t life;
    for (struct file *file = run->files; file < run->files + FILES && !run->failed; file++) {
        if (run->now->file)
            CHECK(client_release(run->now->file));
        CHECK(client_open(client, &root, file->ino, &run->now->file));
        if (run->failed)
            break;
        CHECK(put(run->now->file, file->size, STRAYS, 's'));
        CHECK(put(run->now->file, file->far, STRAYS, 's'));
    }
    for (const struct file *file = run->files; file < run->files + FILES; file++) {
        CHECK(client_sync_group(client, data_group(run, file->ino, 0)->id, &life));
        CHECK(client_sync_group(client, data_group(run, file->ino, file->far)->id, &life));
    }
    run->done = true;
}

static void step(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->now = &run->mounts[mount];
    if (!run->failed && !run->lucky)
        CHECK(cluster_run_fiber(&run->cluster, run->now->host, fn, run, &run->done) ? 0 : -ETIME);
}

/* run->file becomes one that has fallen back to this size. The last one is left out. */
static may_yield bool take_file(struct run *run, uint32_t size)
{
    for (uint32_t i = FILES - 1; i-- > 0 && !run->failed;) {
        struct wire_attr attr = {0};
        run->file = &run->files[i];
        if (run->file->used || run->file->size != size)
            continue;
        run->file->used = true;
        CHECK(client_getattr(run->now->client, &root, run->file->ino, &attr));
        if (attr.size == size)
            return true;
    }
    run->lucky = !run->failed;
    return false;
}

/* ---- ways to grow: each makes run->file reach beyond its far strays -------------------------- */

static uint64_t far_end(const struct run *run)
{
    return run->file->far + GROWN;
}

static may_yield int by_truncation(struct run *run, struct client_file *open)
{
    return resize(run->now->client, open, far_end(run));
}

static may_yield int by_fallocate(struct run *run, struct client_file *open)
{
    return client_fallocate(open, 0, far_end(run) - FEW, FEW);
}

static may_yield int by_write(struct run *run, struct client_file *open)
{
    CHECK(put(open, far_end(run), FEW, 'n'));
    CHECK(client_fsync(open));
    return expect(open, far_end(run), far_end(run) + FEW, 'n');
}

static may_yield int by_copy(struct run *run, struct client_file *open)
{
    return client_copy(open, 0, open, far_end(run), FEW);
}

/* The append has nothing cut. */
static may_yield int by_append_first(struct run *run, struct client_file *open)
{
    CHECK(put(open, run->file->size, FEW, 'o'));
    CHECK(client_fsync(open));
    CHECK(open->inode->attr.flags & ATTR_STRAYS ? 0 : -EALREADY);
    run->file->size += FEW;
    return by_write(run, open);
}

static may_yield int by_shrinking_first(struct run *run, struct client_file *open)
{
    run->file->size -= FEW;
    CHECK(resize(run->now->client, open, run->file->size));
    return by_truncation(run, open);
}

static const struct way {
    const char *name;
    uint32_t mount;
    uint32_t size;
    may_yield int (*grow)(struct run *run, struct client_file *open);
} ways[] = {
    {"truncation", PLAIN, LARGE, by_truncation},
    {"truncation of a small file", PLAIN, SMALL, by_truncation},
    {"truncation of an empty file", PLAIN, 0, by_truncation},
    {"truncation down and up", PLAIN, LARGE, by_shrinking_first},
    {"fallocate", PLAIN, LARGE, by_fallocate},
    {"fallocate of a small file", PLAIN, SMALL, by_fallocate},
    {"write", PLAIN, LARGE, by_write},
    {"write to a small file", PLAIN, SMALL, by_write},
    {"write to an empty file", PLAIN, 0, by_write},
    {"copy", PLAIN, LARGE, by_copy},
    {"append and write", PLAIN, LARGE, by_append_first},
    {"write-behind", BEHIND, LARGE, by_write},
    {"write-behind to a small file", BEHIND, SMALL, by_write},
    {"write-behind to an empty file", BEHIND, 0, by_write},
    {"append and write-behind", BEHIND, LARGE, by_append_first},
};

static may_yield void grow_and_check(struct run *run, uint64_t ino, const struct way *way)
{
    struct client_file *open;
    if (run->failed)
        return;
    run->scene = way->name;
    CHECK(client_open(run->now->client, &root, ino, &open));
    if (run->failed)
        return;
    CHECK(way->grow(run, open));
    CHECK(expect(open, 0, run->file->size, 'o'));
    CHECK(expect(open, run->file->size, GROWN, 0));
    CHECK(expect(open, run->file->far, far_end(run), 0));
    CHECK(open->inode->attr.flags & ATTR_STRAYS ? -EAGAIN : 0); /* one cut is enough */
    CHECK(client_release(open));
}

static void ways_fiber(void *arg)
{
    struct run *run = arg;
    for (const struct way *way = ways; way < ways + ARRAY_COUNT(ways); way++) {
        if (run->now == &run->mounts[way->mount] && take_file(run, way->size))
            grow_and_check(run, run->file->ino, way);
    }
    run->done = true;
}

/* The mount gives itself the lease, and knows the file only from the directory's image. */
static void delegated_fiber(void *arg)
{
    static const struct way way = {"write in a delegated directory", BEHIND, LARGE, by_write};
    struct run *run = arg;
    struct client *client = run->now->client;
    run->scene = way.name;
    if (take_file(run, LARGE)) {
        fiber_sleep(META_REOPEN_GRACE_NS); /* the primary knows that nobody has it open */
        for (uint32_t i = 0; i < TRIES && !delegated_is_ours(client, run->file->ino); i++) {
            const struct client_place place = place_in(run->volume, "other");
            struct wire_attr attr;
            CHECK(client_mknod(client, &root, &place, S_IFREG | 0644, 0, &attr));
            CHECK(client_unlink(client, &root, place.dir, place.name));
        }
        CHECK(delegated_is_ours(client, run->file->ino) ? 0 : -EPERM);
        grow_and_check(run, run->file->ino, &way);
    }
    run->done = true;
}

/* A clone gets the file's last block as it is. */
static void clone_fiber(void *arg)
{
    static const struct way way = {"truncation in a clone", PLAIN, LARGE, by_truncation};
    struct run *run = arg;
    struct client *client = run->now->client;
    const struct client_place shot = place_in(run->volume, "shot");
    const struct client_place list = place_in(run->volume, META_SNAPSHOTS_NAME);
    const struct client_place place = place_in(CFS_ROOT_INO, "clone");
    struct wire_attr dir = {0}, attr = {0};
    uint32_t silent;
    char name[16];
    if (take_file(run, LARGE)) {
        (void)snprintf(name, sizeof name, "%u", (uint32_t)(run->file - run->files));
        CHECK(client_snapshot(client, &root, &shot, true, &silent));
        CHECK(client_lookup(client, &root, list.dir, list.name, &attr));
        CHECK(client_lookup(client, &root, attr.ino, shot.name, &attr));
        CHECK(client_mknod(client, &root, &place, S_IFDIR | 0755, 0, &dir));
        CHECK(client_clone(client, &root, &dir, attr.ino, env_now_ns() + 20 * NS_PER_S));
        CHECK(client_lookup(client, &root, dir.ino, slice_of(name, strlen(name)), &attr));
        grow_and_check(run, attr.ino, &way);
    }
    run->done = true;
}

/* ---- writes that are under way --------------------------------------------------------------- */

static void open_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(client_open(run->now->client, &root, run->file->ino, &run->now->file));
    run->done = true;
}

static void write_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    mount->done = false;
    run->done = true; /* it goes on beside the next steps */
    CHECK(put(mount->file, run->offset, FEW, 'n'));
    mount->done = true;
}

static void begin_write(struct run *run, uint32_t mount, uint64_t offset)
{
    run->offset = offset;
    step(run, mount, write_fiber);
}

static void await_write(struct run *run, uint32_t mount)
{
    struct sim *sim = run->cluster.sim;
    if (!run->failed && !run->lucky)
        CHECK(cluster_run_until_set(sim, &run->mounts[mount].done, 60 * NS_PER_S) ? 0 : -ETIME);
}

static void part(struct run *run, uint32_t mount, uint32_t node, bool on)
{
    sim_partition(run->mounts[mount].host, run->cluster.members[node].sim_node, on);
}

/* Y4. The last file has lost its size if one before it has. */
static void outlived_fiber(void *arg)
{
    struct run *run = arg;
    const struct file *file = &run->files[FILES - 1];
    if (take_file(run, 0)) {
        CHECK(expect(run->now->file, 0, STRAYS, 0));
        CHECK(expect(run->now->file, file->far, file->far + STRAYS, 0));
        CHECK(expect(run->now->file, run->offset, run->offset + FEW, 'n'));
    }
    (void)client_release(run->now->file); /* it may tell of the loss */
    run->done = true;
}

static void lose_sizes(struct run *run)
{
    const struct file *last = &run->files[FILES - 1];
    run->scene = "write across the cold start";
    step(run, PLAIN, make_fiber);
    step(run, DOOMED, grow_fiber);
    cluster_power_cycle(&run->cluster);
    begin_write(run, DOOMED, last->far + STRAYS); /* at the end that it knows */
    await_write(run, DOOMED);
    step(run, PLAIN, rest_fiber);
    step(run, DOOMED, outlived_fiber);
}

static void take_fiber(void *arg)
{
    struct run *run = arg;
    (void)take_file(run, LARGE);
    run->done = true;
}

/* How many files the primary of run->file's first object has cut. */
static uint64_t count_cuts(const struct run *run)
{
    const uint32_t node = data_group(run, run->file->ino, 0)->primary - 1u;
    return run->cluster.members[node].node->data->cut_count;
}

static bool is_cut(void *context)
{
    const struct run *run = context;
    return count_cuts(run) > run->cuts;
}

static void appended_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(client_fsync(run->now->file));
    CHECK(expect(run->now->file, LARGE, LARGE + FEW, 'n'));
    CHECK(client_release(run->now->file));
    run->done = true;
}

static void failed_fiber(void *arg)
{
    struct run *run = arg;
    run->done = true;
    client_cut_strays(run->now->file->inode, GROWN, -ERR_NO_SPACE);
}

/* Y2, Y3. Two mounts share the lease. One appends, and its size is held up. The other one wants a
 * gap, or has failed to write. It dies with the primary when the append has been cut. */
static void break_cut(struct run *run, uint32_t doomed)
{
    struct sim *sim = run->cluster.sim;
    if (run->failed || run->lucky)
        return;
    run->scene = "append beside a cut that fails";
    step(run, PLAIN, take_fiber);
    step(run, OTHER, open_fiber);
    step(run, doomed, open_fiber);
    sim_run_for(sim, 2 * META_LEASE_NS); /* else a cut would wait for a recall of attributes */
    for (uint32_t i = 0; i < TURNS; i++) {
        begin_write(run, i % 2 ? OTHER : doomed, 0);
        await_write(run, i % 2 ? OTHER : doomed);
    }
    if (run->failed || run->lucky)
        return;
    CHECK(run->mounts[OTHER].file->inode->held.writer == CLIENT_SHARES_WRITES ? 0 : -EBUSY);
    part(run, OTHER, run->primary, true);
    begin_write(run, OTHER, LARGE);
    sim_run_for(sim, SENT_NS);
    run->cuts = count_cuts(run);
    if (doomed == FAILS)
        step(run, doomed, failed_fiber);
    else
        begin_write(run, doomed, GROWN);
    CHECK(sim_run_until(sim, is_cut, run, sim_now_ns(sim) + NS_PER_S) ? 0 : -ETIME);
    cluster_crash(&run->cluster, run->primary);
    sim_node_crash(run->mounts[doomed].host);
    part(run, OTHER, run->primary, false);
    cluster_restart(&run->cluster, run->primary);
    await_write(run, OTHER);
    step(run, OTHER, appended_fiber);
    step(run, PLAIN, rest_fiber);
}

static void synced_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(client_fsync(run->now->file));
    CHECK(expect(run->now->file, run->offset, run->offset + FEW, 'n'));
    run->done = true;
}

/* Y4 must cost no bytes: a mount has answered a write whose size is on its way, and a cold start
 * loses nothing. */
static void lose_nothing(struct run *run)
{
    run->scene = "write-behind across a cold start without loss";
    step(run, PLAIN, take_fiber);
    step(run, BEHIND, open_fiber);
    begin_write(run, BEHIND, LARGE);
    await_write(run, BEHIND);
    step(run, BEHIND, synced_fiber);
    part(run, BEHIND, run->primary, true);
    begin_write(run, BEHIND, LARGE + FEW);
    sim_run_for(run->cluster.sim, FLUSHED_NS / 4);
    CHECK(run->lucky || run->mounts[BEHIND].done ? 0 : -EBUSY);
    cluster_power_cycle(&run->cluster);
    part(run, BEHIND, run->primary, false);
    step(run, BEHIND, synced_fiber);
    step(run, PLAIN, rest_fiber);
}

static void shrink_fiber(void *arg)
{
    struct run *run = arg;
    struct client_setattr set = {.valid = META_SET_MTIME};
    struct wire_attr attr;
    client_file_attr(run->now->file, &attr);
    set.mtime = attr.mtime;
    CHECK(resize(run->now->client, run->now->file, FEW));
    if (run->restores_time)
        CHECK(client_setattr(run->now->client, &root, attr.ino, &set, &attr));
    CHECK(client_fsync(run->now->file));
    run->done = true;
}

static void too_late_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    const int synced = client_fsync(run->now->file);
    CHECK(client_getattr(run->now->client, &root, run->file->ino, &attr));
    CHECK(attr.size == FEW && synced == -EIO ? 0 : -EBADMSG);
    CHECK(client_release(run->now->file));
    run->done = true;
}

/* A cold start takes a grant back, and a truncation gets its change number. The write that the
 * holder has kept back must not come after that (is_as_left in client/ship.c). */
static void lose_grant(struct run *run, bool restores_time)
{
    run->restores_time = restores_time;
    run->scene = "write-behind and a truncation across a cold start";
    step(run, PLAIN, take_fiber);
    step(run, BEHIND, open_fiber);
    begin_write(run, BEHIND, GROWN);
    await_write(run, BEHIND);
    sim_pause(run->mounts[BEHIND].host, true);
    cluster_power_cycle(&run->cluster);
    step(run, OTHER, open_fiber);
    step(run, OTHER, shrink_fiber);
    sim_pause(run->mounts[BEHIND].host, false);
    step(run, BEHIND, too_late_fiber);
    sim_run_for(run->cluster.sim, META_REOPEN_GRACE_NS); /* the offline check needs idle groups */
    step(run, PLAIN, rest_fiber);
}

/* ---- the run --------------------------------------------------------------------------------- */

/* A hostile mount asks for a cut and for growth in one request. */
static void hostile_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *open;
    run->scene = "a cut with growth";
    CHECK(client_open(run->now->client, &root, run->files[0].ino, &open));
    if (!run->failed) {
        const int longer = client_inode_grow(open->inode, META_FILE_SIZE_MAX, NULL, META_STRAYS);
        const int gap = client_inode_grow(open->inode, 0, NULL, META_STRAYS | META_GAP);
        CHECK(longer == -EINVAL && gap == -EINVAL ? 0 : -EBADMSG);
        CHECK(client_release(open));
    }
    run->done = true;
}

static void play(struct run *run)
{
    struct fsck_counts counts;
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i].host = cluster_host(&run->cluster, i + 1);
        step(run, i, mount_fiber);
    }
    lose_sizes(run);
    step(run, PLAIN, ways_fiber);
    step(run, BEHIND, ways_fiber);
    step(run, BEHIND, delegated_fiber);
    step(run, PLAIN, clone_fiber);
    step(run, PLAIN, hostile_fiber);
    break_cut(run, DOOMED);
    break_cut(run, FAILS);
    if (!run->failed && !run->lucky)
        lose_nothing(run);
    if (!run->failed && !run->lucky)
        lose_grant(run, false);
    if (!run->failed && !run->lucky)
        lose_grant(run, true);
    if (!run->failed && !run->lucky)
        CHECK(cluster_fsck(&run->cluster, true, &counts) == 0 ? 0 : -EUCLEAN);
}

static bool run_seed(uint64_t seed, bool asked)
{
    bool lucky = true, good = false;
    (void)asked;
    for (uint32_t i = 0; i < ATTEMPTS && lucky; i++) { /* disks may keep all by luck */
        struct run *run = calloc(1, sizeof *run);
        cluster_start(&run->cluster, seed + (uint64_t)i * RETRY_SEEDS, NODES, COPIES);
        play(run);
        lucky = run->lucky && !run->failed;
        good = !run->lucky && !run->failed;
        if (run->failed)
            printf("seed %llu, %s: FAILED %s: %s\n", (unsigned long long)seed, run->scene,
                   run->failed, error_name(run->error));
        else
            printf("seed %llu: %s\n", (unsigned long long)seed, good ? "good" : "too little lost");
        cluster_free(&run->cluster);
        free(run);
    }
    return good;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
