/* SPDX-License-Identifier: MIT */
/* Goal: what was removed stays for its time, can be restored as it was, and then goes for good.
 * Method, first part: two mounts make, remove, replace and restore files and directories in a
 * volume with a trash, while servers die. A list says what was removed when. The trash has to show
 * exactly that: nothing is missing before its time, and nothing is there long after. What is
 * restored has its old bytes. A reader that has a removed file open reads on. Then a file loses its
 * three names, and gets them back in any order.
 * Second part: files are written and removed until that is more than the disks hold. No write
 * fails, and what was removed last is still there.
 * In the end the trash is switched off, and the offline check finds live files only. Virtual time;
 * arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/errors.h"
#include "base/random.h"
#include "client/client_trash.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "map/admin.h"
#include "new_volume.h"

enum {
    NODES = 4,
    MOUNTS = 2,
    NAMES = 6, /* of files; and as many of directories */
    ROUNDS = 12,
    CHANGES = 25, /* in each */
    REMOVED_MAX = 4096,
    STAYS_S = 60,
    PIECE = 4 << 20,
    FILE_PIECES = 4,
    LINKS = 3, /* of one file */
};
#define PATIENCE_NS (20 * NS_PER_S)
#define LATE_NS     (40 * NS_PER_S) /* a server may have died, and its next one waits for mounts */
#define DISK_BYTES  (512 * MIB)

/* What the trash has to have. */
struct removed {
    uint64_t ino;
    uint64_t dir;
    uint64_t at_ns;
    uint8_t stamp;
    uint32_t name;
    bool is_dir;
    bool seen;
};

struct mount {
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
};

struct run {
    struct cluster cluster;
    struct random random;
    struct mount mounts[MOUNTS];
    struct mount *now;
    uint64_t volume;
    uint64_t dirs[NAMES]; /* below it; 0: not there */
    struct removed removed[REMOVED_MAX];
    uint32_t removed_count;
    uint8_t stamps[NAMES + 1]
                  [NAMES]; /* of the files in each directory and in the volume; 0: none */
    uint64_t inos[NAMES + 1][NAMES];
    uint8_t stamp;
    struct client_file *open; /* a file that may have been removed since */
    uint8_t open_stamp;
    struct client_trash_id links[LINKS]; /* as listed last, by name */
    uint32_t link_count;
    uint32_t restored;
    uint32_t expired;
    uint32_t written; /* pieces, in the second part */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const struct client_cred stranger = {.uid = 77, .gid = 77};

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->random, bound);
}

static struct slice name_of(bool is_dir, uint32_t number, char name[16])
{
    int bytes = snprintf(name, 16, "%c%u", is_dir ? 'd' : 'f', number);
    return slice_of(name, (size_t)bytes);
}

static uint64_t dir_ino(const struct run *run, uint32_t dir)
{
    return dir == NAMES ? run->volume : run->dirs[dir];
}

/* ---- files ----------------------------------------------------------------------------------- */

/* Some are in the metadata, some in objects. */
static uint32_t size_of(uint8_t stamp)
{
    return stamp % 3 == 0 ? 100000 : 10 + stamp;
}

static may_yield void check_bytes(struct run *run, struct client_file *file, uint8_t stamp)
{
    static uint8_t bytes[100000];
    struct client_data data = {0};
    int result = client_read(file, 0, sizeof bytes, &data);
    CHECK(result);
    if (result < 0)
        return;
    CHECK(data.bytes == size_of(stamp) ? 0 : -EBADMSG);
    client_data_copy(&data, bytes);
    for (uint32_t i = 0; i < data.bytes && !run->failed; i++)
        CHECK(bytes[i] == stamp ? 0 : -EBADMSG);
    client_data_fini(&data);
}

static may_yield void make_file(struct run *run, uint32_t dir, uint32_t name)
{
    char text[16];
    const struct client_place place = {dir_ino(run, dir), name_of(false, name, text)};
    struct client_file *file;
    run->stamp = (uint8_t)(run->stamp % 250 + 1);
    int result = client_create(run->now->client, &root, &place, S_IFREG | 0644, true, &file);
    CHECK(result);
    if (result < 0)
        return;
    struct buf *buf = buf_new(size_of(run->stamp));
    memset(buf->data, run->stamp, size_of(run->stamp));
    CHECK(client_write(file, 0, (struct buf_slice){buf, 0, size_of(run->stamp)}));
    buf_put(buf);
    run->stamps[dir][name] = run->stamp;
    run->inos[dir][name] = client_file_ino(file);
    CHECK(client_release(file));
}

static void note_removed(struct run *run, const struct removed *removed)
{
    assert(run->removed_count < REMOVED_MAX);
    run->removed[run->removed_count] = *removed;
    run->removed[run->removed_count++].at_ns = sim_now_ns(run->cluster.sim);
}

static void note_file(struct run *run, uint32_t dir, uint32_t name)
{
    note_removed(run, &(struct removed){.ino = run->inos[dir][name],
                                        .dir = dir_ino(run, dir),
                                        .stamp = run->stamps[dir][name],
                                        .name = name});
    run->stamps[dir][name] = 0;
}

/* Over another one, or away. */
static may_yield void remove_file(struct run *run, uint32_t dir, uint32_t name)
{
    char text[16], other_text[16];
    const struct client_place place = {dir_ino(run, dir), name_of(false, name, text)};
    uint32_t other = below(run, NAMES);
    const struct client_place from = {place.dir, name_of(false, other, other_text)};
    if (other == name || !run->stamps[dir][other]) {
        CHECK(client_unlink(run->now->client, &root, place.dir, place.name));
        note_file(run, dir, name);
        return;
    }
    CHECK(client_rename(run->now->client, &root, &from, &place, 0));
    note_file(run, dir, name);
    run->stamps[dir][name] = run->stamps[dir][other];
    run->inos[dir][name] = run->inos[dir][other];
    run->stamps[dir][other] = 0;
}

static may_yield void change_dir(struct run *run, uint32_t dir)
{
    char text[16];
    const struct client_place place = {run->volume, name_of(true, dir, text)};
    struct wire_attr attr;
    if (!run->dirs[dir]) {
        CHECK(client_mknod(run->now->client, &root, &place, S_IFDIR | 0755, 0, &attr));
        run->dirs[dir] = attr.ino;
        return;
    }
    for (uint32_t i = 0; i < NAMES && !run->failed; i++) {
        if (run->stamps[dir][i]) {
            CHECK(client_unlink(run->now->client, &root, run->dirs[dir], name_of(false, i, text)));
            note_file(run, dir, i);
        }
    }
    CHECK(client_rmdir(run->now->client, &root, place.dir, name_of(true, dir, text)));
    note_removed(run, &(struct removed){
                          .ino = run->dirs[dir], .dir = run->volume, .name = dir, .is_dir = true});
    run->dirs[dir] = 0;
}

/* ---- restoring ------------------------------------------------------------------------------- */

/* Which directory of now is that? NAMES + 1: none. */
static uint32_t dir_of(const struct run *run, uint64_t ino)
{
    for (uint32_t i = 0; i <= NAMES; i++) {
        if (dir_ino(run, i) == ino)
            return i;
    }
    return NAMES + 1;
}

static may_yield void look_at_file(struct run *run, uint64_t ino, uint8_t stamp)
{
    const struct client_cred reads = {.checked = true, .access = META_READS};
    struct client_file *file;
    int result = client_open(run->now->client, &reads, ino, &file);
    CHECK(result);
    if (result < 0)
        return;
    check_bytes(run, file, stamp);
    CHECK(client_release(file));
}

static may_yield void restore_some(struct run *run)
{
    if (run->removed_count == 0)
        return;
    uint32_t index = below(run, run->removed_count);
    const struct removed removed = run->removed[index];
    uint32_t dir = dir_of(run, removed.dir);
    char text[16];
    const struct client_place place = {removed.dir, name_of(removed.is_dir, removed.name, text)};
    const struct client_trash_id id = {.ino = removed.ino};
    uint64_t age_ns = sim_now_ns(run->cluster.sim) - removed.at_ns;
    struct wire_attr attr;
    if (age_ns > (STAYS_S - 10) * NS_PER_S)
        return; /* it may be gone, or not */
    int wanted = dir > NAMES                      ? -ENOENT
                 : removed.is_dir                 ? (run->dirs[removed.name] ? -EEXIST : 0)
                 : run->stamps[dir][removed.name] ? -EEXIST
                                                  : 0;
    if (wanted == 0)
        CHECK(client_restore(run->now->client, &stranger, &id, &place, &attr) < 0 ? 0 : -EBADMSG);
    int result = client_restore(run->now->client, &root, &id, &place, &attr);
    CHECK(result == wanted ? 0 : result < 0 ? result : -EBADMSG);
    if (result < 0 || run->failed)
        return;
    CHECK(client_lookup(run->now->client, &root, place.dir, place.name, &attr));
    CHECK(attr.ino == removed.ino && attr.nlink == (removed.is_dir ? 2 : 1) ? 0 : -EBADMSG);
    if (removed.is_dir) {
        run->dirs[removed.name] = removed.ino;
    } else {
        look_at_file(run, removed.ino, removed.stamp);
        run->stamps[dir][removed.name] = removed.stamp;
        run->inos[dir][removed.name] = removed.ino;
    }
    run->removed[index] = run->removed[--run->removed_count];
    run->restored++;
}

/* ---- the list -------------------------------------------------------------------------------- */

static void see(struct run *run, const struct client_trashed *entry)
{
    char text[16];
    for (uint32_t i = 0; i < run->removed_count; i++) {
        struct removed *removed = &run->removed[i];
        if (removed->ino != entry->id.ino)
            continue;
        bool fits = removed->dir == entry->dir && removed->is_dir == S_ISDIR(entry->mode) &&
                    slice_equal(entry->name, name_of(removed->is_dir, removed->name, text)) &&
                    entry->size == (removed->is_dir ? 0 : size_of(removed->stamp));
        CHECK(fits && !removed->seen ? 0 : -EBADMSG);
        removed->seen = true;
        return;
    }
    CHECK(-ENOENT); /* nobody has removed it */
}

/* Files of others are not shown. */
static void see_foreign(struct run *run, const struct client_trashed *entry)
{
    (void)entry;
    CHECK(-EACCES);
}

static may_yield void list(struct run *run, const struct client_cred *cred,
                           void (*fn)(struct run *, const struct client_trashed *))
{
    struct client_trash_place place = {0};
    struct client_trash_page page;
    struct client_trashed entry;
    int more;
    while ((more = client_trash_list(run->now->client, cred, &place, &page)) == 1) {
        while ((more = client_trash_next(&page, &entry)) == 1)
            fn(run, &entry);
        CHECK(more);
        client_trash_page_fini(&page);
    }
    CHECK(more);
}

static void list_fiber(void *arg)
{
    struct run *run = arg;
    uint64_t begun_ns = sim_now_ns(run->cluster.sim);
    list(run, &root, see);
    list(run, &stranger, see_foreign);
    uint64_t now_ns = sim_now_ns(run->cluster.sim);
    for (uint32_t i = 0; i < run->removed_count && !run->failed;) {
        struct removed *removed = &run->removed[i];
        bool early = now_ns < removed->at_ns + STAYS_S * NS_PER_S;
        bool late = begun_ns > removed->at_ns + STAYS_S * NS_PER_S + LATE_NS;
        CHECK(!removed->seen && early ? -ENOENT : 0);
        CHECK(removed->seen && late ? -EEXIST : 0);
        bool gone = !removed->seen;
        removed->seen = false;
        run->expired += gone;
        if (gone)
            *removed = run->removed[--run->removed_count];
        else
            i++;
    }
    run->done = true;
}

/* ---- first part ------------------------------------------------------------------------------ */

static void open_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("v", 1)};
    struct mount *mount = run->now;
    struct wire_attr attr = {0};
    mount->client = cluster_client(&run->cluster, &mount->map);
    if (mount == run->mounts) {
        uint64_t until_ns = env_now_ns() + PATIENCE_NS;
        CHECK(new_volume(mount->client, &place, 0755, &attr));
        CHECK(map_client_set_volume(mount->map, 1, MAP_VOLUME_TRASH, STAYS_S, until_ns));
        run->volume = attr.ino;
    }
    run->done = true;
}

/* A program has a file open, removed or not, and reads on. */
static may_yield void read_on(struct run *run, uint32_t dir, uint32_t name)
{
    const struct client_cred reads = {.checked = true, .access = META_READS};
    if (run->now != run->mounts) /* it is open there */
        return;
    if (run->open) {
        check_bytes(run, run->open, run->open_stamp);
        CHECK(client_release(run->open));
        run->open = NULL;
    } else if (run->stamps[dir][name]) {
        CHECK(client_open(run->now->client, &reads, run->inos[dir][name], &run->open));
        run->open_stamp = run->stamps[dir][name];
    }
}

static void change_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < CHANGES && !run->failed; i++) {
        uint32_t dir = below(run, NAMES + 1), name = below(run, NAMES), what = below(run, 10);
        if (what == 0)
            change_dir(run, name);
        else if (what < 4)
            restore_some(run);
        else if (!dir_ino(run, dir))
            continue;
        else if (what == 4)
            read_on(run, dir, name);
        else if (run->stamps[dir][name])
            remove_file(run, dir, name);
        else
            make_file(run, dir, name);
    }
    run->done = true;
}

static void close_fiber(void *arg)
{
    struct run *run = arg;
    if (run->open)
        read_on(run, 0, 0);
    run->done = true;
}

static void step(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->now = &run->mounts[mount];
    RUN_ON(run->now->host, fn);
}

static void live_and_die(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        uint32_t victim = below(run, NODES);
        step(run, below(run, MOUNTS), change_fiber);
        if (i % 4 == 1)
            cluster_crash(&run->cluster, victim);
        step(run, below(run, MOUNTS), change_fiber);
        step(run, below(run, MOUNTS), list_fiber);
        sim_run_for(sim, below(run, 20) * NS_PER_S);
        if (i % 4 == 1)
            cluster_restart(&run->cluster, victim);
    }
}

/* ---- files with several names ---------------------------------------------------------------- */

static void see_linked(struct run *run, const struct client_trashed *entry)
{
    const char *name = entry->name.data;
    if (name[0] != 'l')
        return;
    CHECK(entry->dir == run->volume && name[1] < '0' + LINKS ? 0 : -EBADMSG);
    run->links[(name[1] - '0') % LINKS] = entry->id;
    run->link_count++;
}

static may_yield void list_linked(struct run *run, uint32_t wanted)
{
    run->link_count = 0;
    list(run, &root, see_linked);
    CHECK(run->link_count == wanted ? 0 : -EBADMSG);
}

/* All names go, and come back in another order; whichever is the first brings the file. */
static may_yield void lose_links(struct run *run, uint32_t first)
{
    struct wire_attr attr = {0};
    for (uint32_t i = 0; i < LINKS; i++)
        CHECK(client_unlink(run->now->client, &root, run->volume,
                            slice_of((const char *[]){"l0", "l1", "l2"}[i], 2)));
    list_linked(run, LINKS);
    for (uint32_t i = 0; i < LINKS && !run->failed; i++) {
        const uint32_t next = (first + i) % LINKS;
        const char name[] = {'l', (char)('0' + next)};
        const struct client_place place = {run->volume, slice_of(name, 2)};
        CHECK(client_restore(run->now->client, &root, &run->links[next], &place, &attr));
        CHECK(attr.nlink == i + 1 ? 0 : -EMLINK);
        list_linked(run, LINKS - 1 - i);
    }
}

static void links_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place first = {run->volume, slice_of("l0", 2)};
    const struct client_place second = {run->volume, slice_of("l1", 2)};
    const struct client_place third = {run->volume, slice_of("l2", 2)};
    struct client *client = run->now->client;
    struct wire_attr attr = {0};
    CHECK(client_mknod(client, &root, &first, S_IFREG | 0644, 0, &attr));
    CHECK(client_link(client, &root, attr.ino, &second, &attr));
    CHECK(client_link(client, &root, attr.ino, &third, &attr));
    for (uint32_t i = 0; i < LINKS && !run->failed; i++)
        lose_links(run, i);
    CHECK(client_unlink(client, &root, run->volume, first.name)); /* this row outlives the file */
    CHECK(client_unlink(client, &root, run->volume, second.name));
    CHECK(client_unlink(client, &root, run->volume, third.name));
    run->done = true;
}

/* ---- second part ----------------------------------------------------------------------------- */

/* Almost twice as much as there is room for, in files that are removed at once. */
static void churn_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {run->volume, slice_of("large", 5)};
    struct buf *buf = buf_new(PIECE);
    memset(buf->data, 'x', PIECE);
    while ((uint64_t)run->written * PIECE < NODES * DISK_BYTES / 2 && !run->failed) {
        struct client_file *file;
        CHECK(client_create(run->now->client, &root, &place, S_IFREG | 0644, true, &file));
        for (uint64_t i = 0; i < FILE_PIECES && !run->failed; i++) {
            CHECK(client_write(file, i * PIECE, (struct buf_slice){buf, 0, PIECE}));
            run->written++;
        }
        if (run->failed)
            break;
        CHECK(client_release(file));
        CHECK(client_unlink(run->now->client, &root, place.dir, place.name));
        fiber_sleep(100 * NS_PER_MS);
    }
    buf_put(buf);
    run->done = true;
}

static void count_large(struct run *run, const struct client_trashed *entry)
{
    run->removed_count += entry->size == FILE_PIECES * PIECE;
}

static void end_fiber(void *arg)
{
    struct run *run = arg;
    run->removed_count = 0;
    list(run, &root, count_large);
    CHECK(run->removed_count >= 8 ? 0 : -ENOENT); /* no more is given up than necessary */
    CHECK(map_client_set_volume(run->now->map, 1, MAP_VOLUME_TRASH, 0, env_now_ns() + PATIENCE_NS));
    run->done = true;
}

/* ---- the run --------------------------------------------------------------------------------- */

static void check_disks(struct run *run)
{
    struct fsck_counts counts;
    uint64_t inodes = 2, names = 1; /* the root and the volume */
    for (uint32_t i = 0; i <= NAMES; i++) {
        names += i < NAMES && run->dirs[i];
        for (uint32_t j = 0; j < NAMES; j++)
            names += run->stamps[i][j] != 0;
    }
    inodes += names - 1;
    if (run->failed)
        return;
    if (cluster_fsck(&run->cluster, true, &counts) > 0)
        run->failed = "the offline check finds something";
    else if (counts.trashed > 0 || counts.orphans > 0)
        run->failed = "something is left of what was removed";
    else if (counts.inodes != inodes || counts.names != names)
        run->failed = "not all that is there has a name";
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    static const char *const hosts[] = {"10.0.0.100", "10.0.0.101"};
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    cluster_start_sized(&run->cluster, seed, NODES, 2, DISK_BYTES);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i].host = sim_node_new(run->cluster.sim, hosts[i]);
        step(run, i, open_fiber);
    }
    live_and_die(run);
    step(run, 0, close_fiber);
    step(run, 1, links_fiber);
    sim_run_for(run->cluster.sim, 20 * NS_PER_S);
    if (seed % 4 == 1) {
        step(run, 0, churn_fiber);
        step(run, 1, end_fiber);
    } else {
        sim_run_for(run->cluster.sim, STAYS_S * NS_PER_S);
    }
    sim_run_for(run->cluster.sim, LATE_NS);
    check_disks(run);
    printf("%u restored, %u expired, %u pieces written\n", run->restored, run->expired,
           run->written);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
