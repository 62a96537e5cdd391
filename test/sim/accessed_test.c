/* SPDX-License-Identifier: MIT */
/* Goal: when a read has ended, all clients see its time of access. A reader whom nobody watches
 * sends no request for that (meta/accessed.c).
 * Method: one client reads a file, a directory or a link, in each state of its leases. Another one
 * looks right afterwards, in each way. It has looked before, too, or has not. Then both read at
 * once, one of them dies, and directories are split. The reader's process is replaced, and so is
 * the primary. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "cluster.h"
#include "env/gather.h"

enum kind { SMALL, LARGE, OPEN_LONG, WRITTEN, WRITTEN_CLOSED, DELEGATED, DIRECTORY, LINK, KINDS };
enum look { GETATTR, LOOKUP, LISTING, CHMOD, LOOKS };
enum { LARGE_BYTES = 3 * META_INLINE_MAX, STEPS = 20 };
#define IDLE_NS (4 * NS_PER_S) /* then nobody has a lease or a delegation, and nothing rests */

struct run {
    struct cluster cluster;
    struct client *reader;
    struct client *other;
    struct client_place place;
    uint64_t ino;
    struct client_file *files[2]; /* of the reader and the other one, or NULL */
    struct sim_node *far;         /* a host of the reader alone */
    struct client_kept *kept;
    enum kind kind;
    uint32_t primary; /* of the inode; from 0 */
    uint32_t count;
    bool splits; /* each directory with a name does */
    char name[16];
    bool done;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};
static const struct client_cred reads = {.checked = true, .access = META_READS};
static const struct client_cred holds = {.checked = true, .access = META_STAYS};

static may_yield int write_bytes(struct client_file *file, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 'x', bytes);
    const int result = client_write(file, 0, (struct buf_slice){buf, 0, bytes});
    buf_put(buf);
    return result;
}

static may_yield int read_byte(struct client_file *file)
{
    struct client_data data = {0};
    const int result = client_read(file, 0, 1, &data);
    client_data_fini(&data);
    return result;
}

static may_yield void close_file(struct run *run, uint32_t index)
{
    if (run->files[index])
        CHECK(client_release(run->files[index]));
    run->files[index] = NULL;
}

static void next_name(struct run *run)
{
    run->place.name =
        slice_of(run->name, snprintf(run->name, sizeof run->name, "%u", ++run->count));
}

/* In a directory of its own. Files that are WRITTEN or DELEGATED stay open. */
static may_yield void make(struct run *run, enum kind kind)
{
    struct wire_attr attr = {0};
    run->place.dir = CFS_ROOT_INO;
    next_name(run);
    CHECK(client_mknod(run->reader, &root, &run->place, S_IFDIR | 0755, 0, &attr));
    run->place.dir = attr.ino;
    if (kind != DELEGATED)
        fiber_sleep(IDLE_NS);
    for (uint32_t i = 0; i < STEPS && kind == DELEGATED; i++) {
        CHECK(client_mknod(run->reader, &root, &run->place, S_IFIFO | 0644, 0, &attr));
        next_name(run);
    }
    if (kind == DIRECTORY)
        CHECK(client_mknod(run->reader, &root, &run->place, S_IFDIR | 0755, 0, &attr));
    else if (kind == LINK)
        CHECK(client_symlink(run->reader, &root, &run->place, slice_of("t", 1), &attr));
    else
        CHECK(client_create(run->reader, &root, &run->place, 0644, true, &run->files[0]));
    run->ino = run->files[0] ? client_file_ino(run->files[0]) : attr.ino;
    if (run->splits) {
        for (uint32_t i = 1; i <= 4; i++) {
            const struct client_place below = {run->ino, {"name", i}};
            CHECK(client_mknod(run->other, &root, &below, S_IFIFO | 0644, 0, &attr));
        }
        fiber_sleep(IDLE_NS);
        CHECK(client_getattr_plain(run->reader, &(struct client_cred){.passes = true}, run->ino,
                                   &attr));
        EXPECT(attr.flags & ATTR_SPLIT);
    }
    if (run->files[0])
        CHECK(write_bytes(run->files[0], kind == SMALL ? 1 : LARGE_BYTES));
    if (kind == WRITTEN || kind == WRITTEN_CLOSED || kind == DELEGATED)
        return;
    close_file(run, 0);
    fiber_sleep(IDLE_NS);
}

/* Returns the attributes of the run's inode, if the page has them. */
static may_yield struct wire_attr list(struct run *run, struct client *client, uint64_t dir)
{
    const struct client_readdir what = {
        .dir = dir, .bytes = CLIENT_DIR_PAGE_BYTES, .want_attr = true};
    struct client_dir_page page = {0};
    struct client_dirent entry;
    struct wire_attr attr = {0};
    CHECK(client_readdir(client, &root, &what, &page));
    while (!run->failed && client_dir_next(&page, &entry) > 0)
        attr = entry.ino == run->ino && entry.attr_valid ? entry.attr : attr;
    client_dir_page_fini(&page);
    return attr;
}

static may_yield void read_it(struct run *run, enum kind kind)
{
    char target[META_SYMLINK_MAX + 1];
    uint32_t bytes;
    if (kind == DIRECTORY)
        (void)list(run, run->reader, run->ino);
    if (kind == LINK)
        CHECK(client_readlink(run->reader, &root, run->ino, target, &bytes));
    if (kind == DIRECTORY || kind == LINK)
        return;
    if (!run->files[0])
        CHECK(client_open(run->reader, &reads, run->ino, &run->files[0]));
    if (!run->failed)
        CHECK(read_byte(run->files[0]));
    if (kind != WRITTEN)
        close_file(run, 0);
}

static may_yield struct wire_attr look_at(struct run *run, enum look look)
{
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0700};
    struct wire_attr attr = {0};
    if (look == LISTING)
        attr = list(run, run->other, run->place.dir);
    if (look == GETATTR)
        CHECK(client_getattr(run->other, &root, run->ino, &attr));
    else if (look == CHMOD)
        CHECK(client_setattr(run->other, &root, run->ino, &set, &attr));
    else if (attr.ino == 0)
        CHECK(client_lookup(run->other, &root, run->place.dir, run->place.name, &attr));
    return attr;
}

static uint64_t calls_of(const struct client *client)
{
    struct client_stats stats;
    client_stats(client, &stats);
    return stats.calls;
}

/* A client keeps the attributes of its open files. */
static may_yield void scene(struct run *run, enum kind kind, enum look look, bool watched)
{
    struct wire_attr own = {0};
    make(run, kind);
    if (kind == OPEN_LONG) {
        CHECK(client_open(run->reader, &reads, run->ino, &run->files[0]));
        fiber_sleep(IDLE_NS);
    }
    if (watched)
        (void)look_at(run, LISTING);
    if (watched && kind < DIRECTORY)
        CHECK(client_open(run->other, &holds, run->ino, &run->files[1]));
    const uint64_t before = calls_of(run->reader);
    read_it(run, kind);
    if (!watched && !run->splits && (kind == SMALL || kind >= DIRECTORY))
        EXPECT(calls_of(run->reader) == before + 1);
    const struct wire_attr seen = look_at(run, look);
    CHECK(client_getattr(run->reader, &root, run->ino, &own));
    EXPECT(own.atime.ns > own.btime.ns && seen.atime.ns == own.atime.ns);
    close_file(run, 0);
    close_file(run, 1);
    if (run->failed)
        printf("kind %d, look %d, %s\n", kind, look, watched ? "watched" : "alone");
}

static may_yield int read_file(void *context, uint32_t index)
{
    return read_byte(((struct run *)context)->files[index]);
}

/* Each has to answer a recall while its own read waits. One time stands. */
static may_yield void together(struct run *run)
{
    struct wire_attr own = {0};
    make(run, SMALL);
    CHECK(client_open(run->reader, &reads, run->ino, &run->files[0]));
    CHECK(client_open(run->other, &reads, run->ino, &run->files[1]));
    if (run->failed)
        return;
    const uint64_t began_ns = env_now_ns();
    CHECK(gather_each(2, (struct gather_width){"reader", 2}, read_file, run));
    EXPECT(env_now_ns() < began_ns + 50 * NS_PER_MS);
    CHECK(client_getattr(run->reader, &root, run->ino, &own));
    const struct wire_attr seen = look_at(run, GETATTR);
    EXPECT(own.atime.ns > own.mtime.ns && seen.atime.ns == own.atime.ns);
    EXPECT(seen.flags & ATTR_LEASED); /* it does not rest */
    close_file(run, 0);
    close_file(run, 1);
}

/* The other client sets the time: while the reader has a lease, and when that has ended. */
static may_yield void set_later(struct run *run, uint64_t pause_ns, bool changes)
{
    const struct client_setattr mode = {.valid = META_SET_MODE, .mode = 0600};
    const struct client_setattr old = {.valid = META_SET_ATIME, .atime = {1}};
    struct wire_attr attr = {0};
    make(run, SMALL);
    read_it(run, SMALL);
    if (changes)
        CHECK(client_setattr(run->reader, &root, run->ino, &mode, &attr));
    EXPECT(!changes || attr.atime.ns > attr.mtime.ns);
    fiber_sleep(pause_ns);
    CHECK(client_setattr(run->other, &root, run->ino, &old, &attr));
    CHECK(client_getattr(run->reader, &root, run->ino, &attr));
    EXPECT(attr.atime.ns == 1);
}

/* Each read counts, and only the first one waits. */
static may_yield void from_the_future(struct run *run)
{
    const struct client_setattr set = {.valid = META_SET_MTIME,
                                       .mtime = file_time_at(env_wall_ns() + 3600 * NS_PER_S)};
    struct wire_attr attr;
    make(run, SMALL);
    CHECK(client_setattr(run->other, &root, run->ino, &set, &attr));
    CHECK(client_open(run->reader, &reads, run->ino, &run->files[0]));
    read_it(run, WRITTEN);
    const uint64_t before = calls_of(run->reader);
    for (uint32_t i = 0; i < 10; i++) {
        fiber_sleep(NS_PER_MS);
        read_it(run, WRITTEN);
    }
    EXPECT(calls_of(run->reader) == before);
    close_file(run, 0);
}

static void scenes_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    run->reader =
        cluster_client_as(&run->cluster, &(struct client_options){.delegates = true}, &map);
    run->other = cluster_client(&run->cluster, &map);
    for (uint32_t i = 0; i < 2 * KINDS * LOOKS && !run->failed; i++) {
        const enum kind kind = i / 2 % KINDS;
        const enum look look = i / 2 / KINDS;
        if (kind != LINK || look != CHMOD)
            scene(run, kind, look, i % 2);
    }
    together(run);
    for (uint32_t i = 0; i < 4; i++)
        set_later(run, i % 2 * (3 * META_LEASE_NS / 2), i / 2);
    from_the_future(run);
    run->done = true;
}

static void split_fiber(void *arg)
{
    struct run *run = arg;
    run->splits = true;
    for (uint32_t i = 0; i < 2 * LOOKS && !run->failed; i++)
        scene(run, DIRECTORY, i / 2, i % 2);
    run->done = true;
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    make(run, SMALL);
    run->done = true;
}

static void dying_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    struct client_file *file;
    struct wire_attr attr;
    CHECK(client_getattr(client, &root, run->ino, &attr));
    fiber_sleep(100 * NS_PER_MS); /* the group's rows name it */
    CHECK(client_open(client, &reads, run->ino, &file));
    run->done = true;
}

/* The dead client may have read. It is waited for once. */
static void survivor_fiber(void *arg)
{
    struct run *run = arg;
    const uint64_t began_ns = env_now_ns();
    read_it(run, SMALL);
    const struct wire_attr seen = look_at(run, GETATTR);
    EXPECT(seen.atime.ns > seen.mtime.ns && env_now_ns() < began_ns + 3 * META_LEASE_NS / 2);
    run->done = true;
}

/* ---- the time is still on its way ------------------------------------------------------------ */

static void process_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    const struct client_options options = {.delegates = true, .kept = run->kept, .true_root = true};
    run->kept->life++;
    run->files[0] = NULL;
    run->reader = cluster_client_as(&run->cluster, &options, &map);
    client_files_restored(run->reader);
    run->done = true;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    cluster_await_sync(&run->cluster, run->reader->map);
    make(run, run->kind);
    read_it(run, run->kind);
    const struct map_group *group = map_view_of_ino(map_client_view(run->reader->map), run->ino);
    run->primary = cluster_index_of(&run->cluster, group->primary);
    run->done = true;
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    const struct wire_attr seen = look_at(run, GETATTR);
    EXPECT(seen.atime.ns > seen.btime.ns);
    run->done = true;
}

static void killed(struct run *run, struct sim_node *host, enum kind kind)
{
    run->kind = kind;
    RUN_ON(run->far, read_fiber);
    sim_node_crash(run->far);
    sim_node_restart(run->far);
    RUN_ON(run->far, process_fiber);
    RUN_ON(host, look_fiber);
    sim_run_for(run->cluster.sim, IDLE_NS);
}

static void heal_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(META_LEASE_NS / 4);
    cluster_cut_off(&run->cluster, run->far, false);
}

/* If the primary crashes, the reader is slow to hear of that. If it hangs, the time goes to it. */
static void new_primary(struct run *run, struct sim_node *host, bool hangs)
{
    run->kind = SMALL;
    RUN_ON(run->far, read_fiber);
    if (hangs) {
        cluster_power_off(&run->cluster, run->primary);
    } else {
        cluster_cut_off(&run->cluster, run->far, true);
        cluster_crash(&run->cluster, run->primary);
        reactor_spawn(sim_node_reactor(host), "heal", heal_fiber, run);
    }
    RUN_ON(host, look_fiber);
    cluster_restart(&run->cluster, run->primary);
}

static void on_its_way(struct run *run, struct sim_node *host)
{
    run->far = cluster_host(&run->cluster, 3);
    run->kept = cluster_kept_new(4711);
    RUN_ON(run->far, process_fiber);
    for (enum kind kind = 0; kind < KINDS; kind++)
        killed(run, host, kind);
    for (uint32_t i = 0; i < 4; i++)
        new_primary(run, host, i % 2);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, 3, 2);
    struct sim_node *host = cluster_host(&run->cluster, 1), *dying = cluster_host(&run->cluster, 2);
    RUN_ON(host, scenes_fiber);
    RUN_ON(host, make_fiber);
    RUN_ON(dying, dying_fiber);
    sim_node_crash(dying);
    RUN_ON(host, survivor_fiber);
    static const struct split_rules always = {.large = 1, .hot = UINT32_MAX, .batch = 4};
    cluster_set_split_rules(&run->cluster, &always);
    RUN_ON(host, split_fiber);
    run->splits = false;
    static const struct split_rules never = {.large = UINT32_MAX, .hot = UINT32_MAX, .batch = 4};
    cluster_set_split_rules(&run->cluster, &never);
    on_its_way(run, host);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    cluster_kept_free(run->kept);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
