/* SPDX-License-Identifier: MIT */
/* The disks of a killed cluster with a split directory, two clones, and files whose blocks
 * dedup=on shares. A survey of the rows shows that these are there, for the maker and for the
 * check. The check then reads and changes them all. In the end the directory is joined, the clones
 * are filled, and the shared blocks are given back. Each survey includes fsck.
 *
 *     /split           has NAMES names, in the groups of several shards
 *     /origin          is a volume. Its files have changed since its snapshot "base"
 *     /used            is a clone of that. "read" and "written" are filled; "unread", "dir" are not
 *     /unseen          is a clone that nobody has looked into
 *     /equal           is a volume with dedup=on. "copy-N" has the blocks of "first-N" */
#include <stdio.h>

#include "../sim/cluster_fsck.h"
#include "../sim/new_volume.h"
#include "../sim/pair.h"
#include "golden.h"
#include "meta/key.h"
#include "node/node_internal.h"

enum { NAMES = 60, NAMES_MORE = 20, DIR_EACH = 10, NAME_BYTES = 32 };
enum { FILE_BYTES = 70000, EQUAL_BYTES = 256 << 10, TRIES = 20 };
/* Variants of tree_letters. */
enum { READ, WRITTEN, UNREAD, DEEP, IN_ORIGIN, IN_CLONE, EQUAL_1, EQUAL_2, IN_CHECK };
#define PACK_NS (40 * NS_PER_S)

static const struct split_rules rules_keep = {.large = UINT64_MAX, .hot = UINT32_MAX, .batch = 8};
static const struct split_rules rules_split = {.large = NAMES / 2, .hot = UINT32_MAX, .batch = 8};
static const struct split_rules rules_join = {
    .large = UINT64_MAX, .hot = UINT32_MAX, .small = UINT64_MAX, .batch = 8};

/* ---- surveys ---- */

struct survey {
    struct fsck_counts counts;
    uint32_t shallow_files;
    uint32_t shards; /* that have names, */
    uint64_t names;  /* and how many */
};

static may_yield void survey_group(struct run *run, struct store *store, uint32_t group)
{
    struct survey *survey = run->own;
    struct store_iter *iter = store_iter_new(store);
    struct meta_key from, end;
    struct slice key, value;
    int more;
    key_table_only(&from, group, META_TABLE_INODE);
    key_table_only(&end, group, META_TABLE_DENTRY);
    store_iter_seek(iter, key_slice(&from));
    while ((more = store_iter_next(iter, key_slice(&end), &key, &value)) > 0) {
        struct disk_inode row = {0};
        memcpy(&row, value.data, MIN(value.bytes, sizeof row));
        survey->shallow_files += S_ISREG(row.mode) && (row.flags & DISK_INODE_SHALLOW);
        survey->shards += inode_is_split(&row) && row.entries > 0;
        survey->names += inode_is_split(&row) ? row.entries : 0;
    }
    CHECK(more);
    store_iter_free(iter);
}

/* Runs on each node, and reads the groups that the node leads. */
static may_yield void survey_fiber(void *arg)
{
    struct run *run = arg;
    const struct cluster_member *member = run->cluster.members;
    while (sim_node_reactor(member->sim_node) != reactor_self())
        member++;
    for (uint32_t i = 0; i < map_client_view(member->node->map)->header->group_count; i++) {
        const struct map_group group = map_client_view(member->node->map)->groups[i];
        if (group.kind == MAP_GROUP_META && group.primary == member->id)
            survey_group(run, member->node->store, group.id);
    }
    run->done = true;
}

static struct survey take_survey(struct run *run)
{
    struct survey survey = {0};
    sim_run_for(run->cluster.sim, REST_NS);
    run->own = &survey;
    for (uint32_t i = 0; i < NODES; i++)
        RUN_ON(run->cluster.members[i].sim_node, survey_fiber);
    run->own = NULL;
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &survey.counts) == 0);
    return survey;
}

static bool has_features(struct run *run)
{
    const struct survey found = take_survey(run);
    EXPECT(found.counts.split_dirs == 1 && found.shards == NODES && found.names == NAMES);
    EXPECT(found.counts.shallow_dirs == 2 && found.shallow_files == 1);
    EXPECT(found.counts.far_bytes == 2 * EQUAL_BYTES);
    return !run->failed;
}

static bool has_no_features(struct run *run)
{
    const struct survey found = take_survey(run);
    EXPECT(found.counts.split_dirs == 0 && found.shards == 0);
    EXPECT(found.counts.shallow_dirs == 0 && found.shallow_files == 0);
    EXPECT(found.counts.packs == 0);
    return !run->failed;
}

/* ---- the split directory ---- */

/* Name n is "/split/n". Each DIR_EACH-th is a directory. Each other one holds its own path. */
static const char *path_of(uint32_t number, char path[NAME_BYTES])
{
    (void)snprintf(path, NAME_BYTES, "/split/%u", number);
    return path;
}

static may_yield void add_names(struct run *run, uint32_t first, uint32_t end)
{
    char path[NAME_BYTES];
    for (uint32_t i = first; i < end; i++) {
        const struct client_place place = tree_place(run, run->client, path_of(i, path));
        if (i % DIR_EACH == 0)
            (void)tree_make_dir(run, place.dir, place.name.data);
        else
            tree_write(run, run->client, path, text(path));
    }
}

static may_yield void remove_names(struct run *run, uint32_t end)
{
    char path[NAME_BYTES];
    for (uint32_t i = 0; i < end; i++) {
        const struct client_place place = tree_place(run, run->client, path_of(i, path));
        CHECK((i % DIR_EACH == 0 ? client_rmdir : client_unlink)(run->client, &pair_root, place.dir,
                                                                 place.name));
    }
}

/* Does a listing show so many names? */
static may_yield bool lists(struct run *run, const char *path, uint32_t count)
{
    struct client_readdir what = {.dir = tree_find(run, run->client, path), .bytes = 1024};
    uint32_t listed = 0;
    for (bool eof = false; !eof && !run->failed;) {
        struct client_dir_page page;
        struct client_dirent entry;
        CHECK(client_readdir(run->client, &pair_root, &what, &page));
        if (run->failed)
            break;
        for (; client_dir_next(&page, &entry) > 0; listed++)
            what.cookie = entry.cookie;
        eof = page.eof;
        client_dir_page_fini(&page);
    }
    return listed == count;
}

/* first and end: multiples of DIR_EACH. */
static may_yield void check_names(struct run *run, uint32_t first, uint32_t end)
{
    char path[NAME_BYTES];
    struct wire_attr attr = {0};
    EXPECT(lists(run, "/split", end - first));
    CHECK(client_getattr(run->client, &pair_root, tree_find(run, run->client, "/split"), &attr));
    EXPECT(attr.nlink == 2 + (end - first) / DIR_EACH);
    for (uint32_t i = first; i < end; i++) {
        (void)path_of(i, path);
        EXPECT(i % DIR_EACH == 0 ? lists(run, path, 0) : tree_has(run->client, path, text(path)));
    }
}

/* ---- files ---- */

static may_yield void put(struct run *run, const char *path, uint32_t bytes, uint32_t variant)
{
    tree_write(run, run->client, path, tree_letters(bytes, variant));
}

static may_yield bool has(struct run *run, const char *path, uint32_t bytes, uint32_t variant)
{
    return tree_has(run->client, path, tree_letters(bytes, variant));
}

/* The group that has the first object of a file. */
static may_yield uint32_t group_of(struct run *run, const char *path)
{
    struct wire_attr attr = {0};
    CHECK(client_walk(run->client, &pair_root, path, false, &attr));
    const struct map_group *group =
        run->failed ? NULL
                    : map_view_of_object(map_client_view(run->map), attr_object(&attr, 0), 0);
    return group ? group->id : 0;
}

/* ---- making ---- */

static may_yield struct wire_attr make_volume(struct run *run, const char *name)
{
    const struct client_place place = {CFS_ROOT_INO, text(name)};
    struct wire_attr attr = {0};
    CHECK(new_volume(run->client, &place, 0755, &attr));
    CHECK(client_getattr(run->client, &pair_root, attr.ino, &attr));
    return attr;
}

/* The copy lies in another group than the first file, so one group holds blocks for another. */
static may_yield void put_copy(struct run *run, const char *path, const char *first,
                               uint32_t variant)
{
    put(run, path, EQUAL_BYTES, variant);
    for (uint32_t i = 0; !run->failed && group_of(run, path) == group_of(run, first); i++) {
        EXPECT(i < TRIES);
        tree_remove(run, run->client, path);
        put(run, path, EQUAL_BYTES, variant);
    }
}

static may_yield void make_equals(struct run *run)
{
    const uint32_t volume = make_volume(run, "equal").volume;
    tree_set(run, volume, MAP_VOLUME_DEDUP, 1 + MAP_DEDUP_ON);
    tree_set(run, volume, MAP_VOLUME_PACK_AFTER, 1);
    put(run, "/equal/first-1", EQUAL_BYTES, EQUAL_1);
    put(run, "/equal/first-2", EQUAL_BYTES, EQUAL_2);
    fiber_sleep(PACK_NS);
    put_copy(run, "/equal/copy-1", "/equal/first-1", EQUAL_1);
    put_copy(run, "/equal/copy-2", "/equal/first-2", EQUAL_2);
    fiber_sleep(PACK_NS);
}

static may_yield void make_clone(struct run *run, const char *name)
{
    struct wire_attr attr = {0};
    const uint64_t base = tree_find(run, run->client, "/origin/.snapshots/base");
    CHECK(client_getattr(run->client, &pair_root, tree_make_dir(run, CFS_ROOT_INO, name), &attr));
    CHECK(client_clone(run->client, &pair_root, &attr, base, env_now_ns() + WHOLE_NS));
}

static may_yield void make_clones(struct run *run)
{
    struct wire_attr attr;
    uint32_t silent;
    const struct client_place base = {make_volume(run, "origin").ino, text("base")};
    const struct client_place link = {tree_make_dir(run, base.dir, "dir"), text("link")};
    put(run, "/origin/read", FILE_BYTES, READ);
    put(run, "/origin/written", FILE_BYTES, WRITTEN);
    put(run, "/origin/unread", FILE_BYTES, UNREAD);
    put(run, "/origin/dir/deep", FILE_BYTES, DEEP);
    CHECK(client_link(run->client, &pair_root, tree_find(run, run->client, "/origin/written"),
                      &link, &attr));
    CHECK(client_snapshot(run->client, &pair_root, &base, true, &silent));
    make_clone(run, "used");
    make_clone(run, "unseen");
    EXPECT(has(run, "/used/read", FILE_BYTES, READ));
    put(run, "/used/written", FILE_BYTES, IN_CLONE);
    put(run, "/origin/unread", FILE_BYTES, IN_ORIGIN);
    tree_remove(run, run->client, "/origin/dir/deep");
}

static may_yield void make_fiber(void *arg)
{
    struct run *run = arg;
    run_connect(run);
    make_equals(run);
    make_clones(run);
    (void)tree_make_dir(run, CFS_ROOT_INO, "split");
    add_names(run, 0, NAMES);
    client_flush_all(run->client);
    fiber_sleep(REST_NS);
    client_leave(run->client);
    run->done = true;
}

bool features_make(struct run *run)
{
    run_start(run, MAKE_SEED);
    cluster_set_split_rules(&run->cluster, &rules_split);
    return run_passes(run, run_host(run), make_fiber) && has_features(run) &&
           run_save_disks(run, &run->cluster, "features");
}

/* ---- checking ---- */

static may_yield void connect_fiber(void *arg)
{
    struct run *run = arg;
    run_connect(run);
    EXPECT(run->failed || map_client_view(run->map)->header->level == run->level);
    run->done = true;
}

/* Servers give back what was removed. A new client has nothing in its cache. */
static may_yield void start_afresh(struct run *run)
{
    client_flush_all(run->client);
    fiber_sleep(PACK_NS);
    run_connect(run);
}

static may_yield void check_split(struct run *run)
{
    check_names(run, 0, NAMES);
    remove_names(run, NAMES_MORE);
    add_names(run, NAMES, NAMES + NAMES_MORE);
    check_names(run, NAMES_MORE, NAMES + NAMES_MORE);
    cluster_set_split_rules(&run->cluster, &rules_join);
    (void)lists(run, "/split", NAMES); /* this starts the join */
    start_afresh(run);
    check_names(run, NAMES_MORE, NAMES + NAMES_MORE);
}

static may_yield void check_clones(struct run *run)
{
    EXPECT(lists(run, "/used", 4) && lists(run, "/used/dir", 2) && lists(run, "/unseen", 4));
    EXPECT(has(run, "/used/read", FILE_BYTES, READ));
    EXPECT(has(run, "/used/unread", FILE_BYTES, UNREAD));
    EXPECT(has(run, "/used/dir/deep", FILE_BYTES, DEEP));
    /* A row of CLONED leads the second name to the inode that the clone has. */
    EXPECT(has(run, "/used/dir/link", FILE_BYTES, IN_CLONE));
    put(run, "/used/read", FILE_BYTES, IN_CHECK);
    tree_remove(run, run->client, "/used/unread");
    tree_remove(run, run->client, "/origin/written");
    start_afresh(run);
    EXPECT(has(run, "/used/read", FILE_BYTES, IN_CHECK));
    EXPECT(has(run, "/used/written", FILE_BYTES, IN_CLONE));
    EXPECT(has(run, "/origin/read", FILE_BYTES, READ));
    EXPECT(has(run, "/origin/unread", FILE_BYTES, IN_ORIGIN));
    EXPECT(has(run, "/unseen/read", FILE_BYTES, READ));
    EXPECT(has(run, "/unseen/written", FILE_BYTES, WRITTEN));
    EXPECT(has(run, "/unseen/unread", FILE_BYTES, UNREAD));
    EXPECT(has(run, "/unseen/dir/deep", FILE_BYTES, DEEP));
}

/* One pair loses the file that had the blocks first. In the other pair, the copy changes. */
static may_yield void check_equals(struct run *run)
{
    EXPECT(has(run, "/equal/first-1", EQUAL_BYTES, EQUAL_1));
    EXPECT(has(run, "/equal/copy-2", EQUAL_BYTES, EQUAL_2));
    EXPECT(group_of(run, "/equal/first-1") != group_of(run, "/equal/copy-1"));
    tree_remove(run, run->client, "/equal/first-1");
    put(run, "/equal/copy-2", EQUAL_BYTES, IN_CHECK);
    start_afresh(run);
    EXPECT(has(run, "/equal/copy-1", EQUAL_BYTES, EQUAL_1));
    EXPECT(has(run, "/equal/first-2", EQUAL_BYTES, EQUAL_2));
    EXPECT(has(run, "/equal/copy-2", EQUAL_BYTES, IN_CHECK));
    tree_remove(run, run->client, "/equal/copy-1");
    tree_remove(run, run->client, "/equal/first-2");
    tree_remove(run, run->client, "/equal/copy-2");
    start_afresh(run);
}

static may_yield void check_fiber(void *arg)
{
    struct run *run = arg;
    check_split(run);
    check_clones(run);
    check_equals(run);
    run->done = true;
}

bool features_check(struct run *run)
{
    run_start(run, CHECK_SEED);
    cluster_set_split_rules(&run->cluster, &rules_keep); /* the product joins a small directory */
    if (!run_load_disks(run, &run->cluster, "features"))
        return false;
    struct sim_node *host = run_host(run);
    return run_passes(run, host, connect_fiber) && has_features(run) &&
           run_passes(run, host, check_fiber) && has_no_features(run);
}
