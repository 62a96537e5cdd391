/* SPDX-License-Identifier: MIT */
/* Goal: what was done because of a record of another group still makes sense after all nodes have
 * lost their power.
 * Method: the two halves of a cluster have groups of their own. In each scene one half flushes, or
 * the map is changed. The power goes before the other half flushes by itself. Disks may keep what
 * was not flushed, so a scene has several rounds. The offline check ends each scene.
 * Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>

#include "client/dirty.h"
#include "place.h"
#include "cluster_fsck.h"
#include "new_volume.h"

enum { NODES = 6, COPIES = 2, META_GROUPS = 16, ROUNDS = 4, FILE_BYTES = 64 << 10, TRIES = 2000 };
#define FLUSHED_NS  NS_PER_S /* all that was written is on media then */
#define PATIENCE_NS (20 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct client *client;
    struct map_client *map;
    may_yield void (*scene)(struct run *run);
    uint32_t names;
    struct wire_attr clone; /* its directory, */
    uint64_t origin;        /* and that of its snapshot */
    bool cloning;
    const char *failed;
    int error;
    bool done;
};

struct new_dir {
    uint64_t ino;
    uint64_t dir;
    char text[16];
};

static const struct client_cred root = {.checked = true};
static const struct client_cred reader = {.checked = true, .access = META_READS};

static const struct map_group *group_of(const struct run *run, uint64_t ino)
{
    return map_view_of_ino(map_client_view(run->map), ino);
}

static uint32_t common_nodes(const struct map_group *a, const struct map_group *b)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < a->member_count; i++)
        count += map_group_member_state(b, a->members[i].node) != 0;
    return count;
}

enum where {
    WITH_ROOT,  /* on the nodes that have the root */
    APART,      /* on none of them */
    BESIDE_MAP, /* on no node that keeps the map: its changes flush the disks there */
};

static bool lies(const struct run *run, uint64_t ino, enum where where)
{
    const struct map_group *group = group_of(run, ino);
    uint32_t voters = 0;
    if (where != BESIDE_MAP)
        return common_nodes(group, group_of(run, CFS_ROOT_INO)) == (where == APART ? 0 : COPIES);
    for (uint32_t i = 0; i < group->member_count; i++)
        voters += map_view_node(map_client_view(run->map), group->members[i].node)->voter != 0;
    return voters == 0;
}

static may_yield struct new_dir make_dir(struct run *run, uint64_t dir, enum where where)
{
    struct new_dir made = {.dir = dir};
    struct wire_attr attr = {0};
    for (uint32_t i = 0; i < TRIES && !run->failed; i++) {
        (void)snprintf(made.text, sizeof made.text, "d%u", run->names++);
        const struct client_place place = place_in(dir, made.text);
        CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &attr));
        made.ino = attr.ino;
        if (lies(run, attr.ino, where))
            return made;
    }
    CHECK(-ENOENT);
    return made;
}

static may_yield void await_whole(struct run *run)
{
    const uint64_t end_ns = env_now_ns() + 3 * PATIENCE_NS;
    while (!cluster_is_whole(&run->cluster, run->map) && env_now_ns() < end_ns)
        fiber_sleep(50 * NS_PER_MS);
    EXPECT(cluster_is_whole(&run->cluster, run->map));
}

static may_yield void black_out(struct run *run)
{
    cluster_power_cycle(&run->cluster);
    await_whole(run);
}

static may_yield void flush_group(struct run *run, uint32_t group)
{
    uint32_t cold_starts;
    CHECK(client_sync_group(run->client, group, &cold_starts));
}

static may_yield void write_file(struct run *run, struct client_file *file, uint32_t bytes,
                                 char with)
{
    struct buf *buf = buf_new(bytes);
    memset(buf->data, with, bytes);
    CHECK(client_write(file, 0, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
}

/* Make the file, or overwrite its first bytes. */
static may_yield uint64_t put(struct run *run, uint64_t dir, uint32_t number, uint32_t bytes,
                              char with)
{
    struct client_file *file;
    char text[16];
    (void)snprintf(text, sizeof text, "f%u", number);
    const struct client_place place = place_in(dir, text);
    CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, false, &file));
    if (run->failed)
        return 0;
    const uint64_t ino = client_file_ino(file);
    write_file(run, file, bytes, with);
    CHECK(client_release(file));
    return ino;
}

static may_yield uint64_t make_volume(struct run *run, const char *text)
{
    const struct client_place place = place_in(CFS_ROOT_INO, text);
    struct wire_attr attr = {0};
    CHECK(new_volume(run->client, &place, 0755, &attr));
    return attr.ino;
}

static may_yield int snapshot(struct run *run, uint64_t dir, bool take)
{
    const struct client_place place = place_in(dir, "s");
    uint32_t silent;
    return client_snapshot(run->client, &root, &place, take, &silent);
}

static may_yield struct wire_attr attr_of(struct run *run, uint64_t ino)
{
    struct wire_attr attr = {0};
    CHECK(client_getattr(run->client, &root, ino, &attr));
    return attr;
}

/* ---- moves of directories -------------------------------------------------------------------- */

static may_yield void move(struct run *run, const struct new_dir *what, uint64_t dir)
{
    const struct client_place from = place_in(what->dir, what->text);
    const struct client_place to = place_in(dir, what->text);
    CHECK(client_rename(run->client, &root, &from, &to, 0));
}

/* outer/upper/from/lower/inner. One half moves lower out of upper, and then the other half moves
 * upper into inner. With the second move alone, upper is below itself. */
static may_yield void two_moves_make_no_cycle(struct run *run)
{
    const struct new_dir to = make_dir(run, CFS_ROOT_INO, WITH_ROOT);
    const struct new_dir outer = make_dir(run, CFS_ROOT_INO, APART);
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        const struct new_dir upper = make_dir(run, outer.ino, APART);
        const struct new_dir from = make_dir(run, upper.ino, WITH_ROOT);
        const struct new_dir lower = make_dir(run, from.ino, WITH_ROOT);
        const struct new_dir inner = make_dir(run, lower.ino, APART);
        struct wire_attr attr;
        fiber_sleep(FLUSHED_NS);
        move(run, &lower, to.ino);
        move(run, &upper, inner.ino);
        flush_group(run, group_of(run, outer.ino)->id);
        black_out(run);
        CHECK(client_lookup(run->client, &root, to.ino, place_in(0, lower.text).name, &attr));
    }
}

static may_yield void remove_dir(struct run *run, const struct new_dir *what)
{
    CHECK(client_rmdir(run->client, &root, what->dir, place_in(0, what->text).name));
}

/* The other half has news for a directory, finds it gone, and drops them. It tells news a second
 * after its first change. The offline check compares the sums. */
static may_yield void a_directory_that_comes_back_hears_its_news(struct run *run)
{
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        const struct new_dir upper = make_dir(run, CFS_ROOT_INO, WITH_ROOT);
        const uint32_t first = run->names;
        const struct new_dir lower = make_dir(run, upper.ino, APART);
        for (uint32_t name = first; name + 1 < run->names; name++) {
            struct new_dir other = {.dir = upper.ino};
            (void)snprintf(other.text, sizeof other.text, "d%u", name);
            remove_dir(run, &other);
        }
        fiber_sleep(10 * NS_PER_S);              /* all news are told */
        (void)put(run, CFS_ROOT_INO, i, 1, 'a'); /* the client flushes a second later */
        fiber_sleep(NS_PER_S / 4);
        const uint64_t tells_ns = env_now_ns() + NS_PER_S;
        (void)put(run, lower.ino, 0, 1, 'a');
        fiber_sleep(NS_PER_S / 2);
        CHECK(client_unlink(run->client, &root, lower.ino, slice_of("f0", 2)));
        remove_dir(run, &lower);
        fiber_sleep(tells_ns - 5 * NS_PER_MS - env_now_ns());
        remove_dir(run, &upper);
        fiber_sleep(15 * NS_PER_MS);
        flush_group(run, group_of(run, lower.ino)->id);
        black_out(run);
    }
}

/* ---- snapshots ------------------------------------------------------------------------------- */

/* The offline check counts what is kept. */
static may_yield void a_removed_snapshot_keeps_nothing(struct run *run)
{
    const uint64_t dir = make_volume(run, "v");
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        for (uint32_t file = 0; file < 16; file++)
            (void)put(run, dir, file, FILE_BYTES, 'a');
        CHECK(snapshot(run, dir, true));
        for (uint32_t file = 0; file < 16; file++)
            (void)put(run, dir, file, FILE_BYTES, 'b');
        fiber_sleep(FLUSHED_NS);
        CHECK(snapshot(run, dir, false));
        fiber_sleep(30 * NS_PER_MS); /* the list has no row any more */
        black_out(run);
    }
}

/* ---- volumes --------------------------------------------------------------------------------- */

static may_yield void a_new_volume_stays(struct run *run)
{
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        char text[16];
        (void)snprintf(text, sizeof text, "v%u", i);
        const uint64_t dir = make_volume(run, text);
        black_out(run);
        const struct map_volume *volume = map_view_volume_at(map_client_view(run->map), dir);
        const uint32_t id = volume ? volume->id : 0;
        EXPECT(id != 0 && attr_of(run, dir).volume == id);
    }
}

static may_yield void make_origin(struct run *run, uint32_t files)
{
    const uint64_t dir = make_volume(run, "v");
    struct wire_attr attr = {0};
    for (uint32_t file = 0; file < files; file++)
        (void)put(run, dir, file, FILE_BYTES, 'a');
    CHECK(snapshot(run, dir, true));
    CHECK(client_walk(run->client, &root, "/v/.snapshots/s", true, &attr));
    run->origin = attr.ino;
}

static may_yield int clone_origin(struct run *run)
{
    return client_clone(run->client, &root, &run->clone, run->origin, env_now_ns() + PATIENCE_NS);
}

static may_yield void clone_fiber(void *arg)
{
    struct run *run = arg;
    (void)clone_origin(run);
    run->cloning = false;
}

/* A volume is removed by its directory. Without one, a clone would keep its snapshot for ever. The
 * power goes when the map has the volume, and in later rounds before the map is asked. */
static may_yield void a_volume_of_the_map_has_its_directory(struct run *run)
{
    make_origin(run, 1);
    const uint64_t dir = make_dir(run, CFS_ROOT_INO, BESIDE_MAP).ino;
    for (uint32_t i = 0; i < 2 * ROUNDS && !run->failed; i++) {
        run->clone = attr_of(run, make_dir(run, dir, BESIDE_MAP).ino);
        if (i >= ROUNDS)
            black_out(run);
        run->cloning = true;
        fiber_spawn("clone", clone_fiber, run);
        while (run->cloning && !map_view_volume_at(map_client_view(run->map), run->clone.ino))
            fiber_sleep(50 * NS_PER_US);
        if (i < ROUNDS)
            black_out(run);
        while (run->cloning)
            fiber_sleep(NS_PER_MS);
        if (map_view_volume_at(map_client_view(run->map), run->clone.ino))
            (void)attr_of(run, run->clone.ino);
    }
}

/* ---- clones ---------------------------------------------------------------------------------- */

static may_yield char first_byte(struct run *run, uint64_t ino)
{
    struct client_file *file;
    struct client_data data;
    char byte = 0;
    CHECK(client_open(run->client, &reader, ino, &file));
    if (run->failed)
        return 0;
    CHECK(client_read(file, 0, 1, &data));
    if (!run->failed) {
        client_data_copy(&data, &byte);
        client_data_fini(&data);
    }
    CHECK(client_release(file));
    return byte;
}

/* The files of the clone whose data are in the other half than their inodes. Returns how many. */
static may_yield uint32_t find_apart(struct run *run, struct wire_attr found[ROUNDS],
                                     uint32_t groups[ROUNDS])
{
    uint32_t count = 0;
    for (uint32_t file = 0; file < 48 && count < ROUNDS && !run->failed; file++) {
        struct wire_attr *attr = &found[count];
        char text[16];
        (void)snprintf(text, sizeof text, "f%u", file);
        CHECK(client_lookup(run->client, &root, run->clone.ino, place_in(0, text).name, attr));
        const struct map_group *data = map_view_of_object(
            map_client_view(run->map), file_object(attr->ino, attr->volume, &attr->place, 0), 0);
        groups[count] = data->id;
        count += common_nodes(data, group_of(run, attr->ino)) == 0;
    }
    return count;
}

/* A write goes to a file that was filled a moment ago, and a snapshot of the clone sees what it
 * replaces. A second fill would give that snapshot the same blocks twice. */
static may_yield void a_file_is_filled_once(struct run *run)
{
    struct wire_attr files[ROUNDS];
    uint32_t groups[ROUNDS];
    make_origin(run, 48);
    run->clone = attr_of(run, make_dir(run, CFS_ROOT_INO, WITH_ROOT).ino);
    CHECK(clone_origin(run));
    const uint32_t count = find_apart(run, files, groups);
    CHECK(snapshot(run, run->clone.ino, true));
    for (uint32_t i = 0; i < 2 * count && !run->failed; i++) {
        struct client_file *file;
        fiber_sleep(FLUSHED_NS);
        CHECK(client_open(run->client, &root, files[i / 2].ino, &file));
        if (run->failed)
            return;
        write_file(run, file, DATA_BLOCK_BYTES, 'b');
        (void)client_release(file); /* it may tell of the cold start */
        flush_group(run, groups[i / 2]);
        if (i % 2 == 0)
            black_out(run);
    }
    EXPECT(count > 0 && first_byte(run, files[0].ino) == 'b');
    CHECK(snapshot(run, run->clone.ino, false));
}

/* ---- other numbers of copies ----------------------------------------------------------------- */

static may_yield void order_copies(struct run *run, enum map_job_order order)
{
    CHECK(map_client_order_job(run->map, MAP_JOB_COPIES, order, 0, env_now_ns() + PATIENCE_NS));
}

/* Nobody looks at the files again when the map says that all have moved. */
static may_yield void moved_files_stay_moved(struct run *run)
{
    const uint64_t ino = put(run, make_dir(run, CFS_ROOT_INO, BESIDE_MAP).ino, 0, 100, 'a');
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        const uint32_t copies = 1 + i % 2;
        order_copies(run, MAP_JOB_PAUSE);
        CHECK(map_client_set_volume(run->map, 0, MAP_VOLUME_REDUNDANCY,
                                    map_redundancy(1, copies - 1), env_now_ns() + PATIENCE_NS));
        fiber_sleep(PATIENCE_NS); /* the other groups have told the map */
        order_copies(run, MAP_JOB_RESUME);
        while (!run->failed && map_view_volume(map_client_view(run->map), 0)->since != 0)
            fiber_sleep(NS_PER_MS);
        black_out(run);
        const struct file_place place = attr_of(run, ino).place;
        EXPECT(place.copies == copies && place.before == copies);
    }
}

/* ---- retention ------------------------------------------------------------------------------- */

/* Nobody could write the files again before the date. */
static may_yield void a_retained_volume_keeps_its_files(struct run *run)
{
    const uint64_t until_s = env_wall_ns() / NS_PER_S + 86400;
    uint64_t inos[16];
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        char text[16];
        uint32_t silent;
        (void)snprintf(text, sizeof text, "v%u", i);
        const uint64_t dir = make_volume(run, text);
        for (uint32_t file = 0; file < ARRAY_COUNT(inos); file++)
            inos[file] = put(run, dir, file, FILE_BYTES, 'a');
        CHECK(client_retain(run->client, &root, dir, until_s, &silent));
        black_out(run);
        for (uint32_t file = 0; file < ARRAY_COUNT(inos); file++)
            EXPECT(first_byte(run, inos[file]) == 'a');
    }
}

/* ---- the run --------------------------------------------------------------------------------- */

static const struct scene {
    const char *name;
    may_yield void (*fn)(struct run *run);
} scenes[] = {
    {"two moves", two_moves_make_no_cycle},
    {"news for a directory", a_directory_that_comes_back_hears_its_news},
    {"a removed snapshot", a_removed_snapshot_keeps_nothing},
    {"a new volume", a_new_volume_stays},
    {"the directory of a volume", a_volume_of_the_map_has_its_directory},
    {"a filled file", a_file_is_filled_once},
    {"moved files", moved_files_stay_moved},
    {"a retained volume", a_retained_volume_keeps_its_files},
};

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_options options = {.brief = true};
    run->client = cluster_client_as(&run->cluster, &options, &run->map);
    await_whole(run);
    run->scene(run);
    run->done = true;
}

static bool play(uint64_t seed, const struct scene *scene)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    run->scene = scene->fn;
    cluster_start_wide(&run->cluster, seed, NODES, COPIES, META_GROUPS);
    RUN_ON(sim_node_new(run->cluster.sim, "10.0.0.100"), run_fiber);
    sim_run_for(run->cluster.sim, 15 * NS_PER_S);
    const uint32_t wrong = cluster_fsck(&run->cluster, true, &counts);
    EXPECT(wrong == 0);
    EXPECT(counts.past_rows == 0 && counts.past_bytes == 0);
    printf("%s: ", scene->name);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    bool passed = true;
    (void)asked;
    for (uint32_t i = 0; i < ARRAY_COUNT(scenes); i++)
        passed &= play(seed, &scenes[i]);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
