/* SPDX-License-Identifier: MIT */
/* What travels between two sites, how much of it, and when. All cases use one pair. */
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "place.h"
#include "client/client_feed.h"
#include "client/client_volume.h"
#include "map/admin.h"
#include "map/site.h"
#include "node/node_internal.h"
#include "pair.h"
#include "site/site_internal.h"

enum { FILE_BYTES = 8 << 20, LINKS = 600, RENAMES = 500, CHURN = 12000 };
enum { BURSTS = 10, BURST = 40 };
#define ADMIN_NS (60 * NS_PER_S)

static struct client *mount_of(const struct pair *pair, uint32_t site)
{
    return pair->sites[site]->mounts[0];
}

/* What site 0 has sent. */
static uint64_t sent_bytes(const struct pair *pair)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        bytes += site_stats(pair->sites[0]->cluster->members[i].node->site)->sent_bytes;
    return bytes;
}

/* What the applier of site 1 has asked its own cluster. */
static uint64_t applier_calls(const struct pair *pair)
{
    uint64_t calls = 0;
    for (uint32_t i = 0; i < PAIR_NODES; i++) {
        const struct site *site = pair->sites[1]->cluster->members[i].node->site;
        struct client_stats stats = {0};
        if (site->client)
            client_stats(site->client, &stats);
        calls += stats.calls;
    }
    return calls;
}

/* How much site 0 sends until all is equal. */
static may_yield uint64_t settle(struct pair *pair, uint64_t before)
{
    pair_settle(pair);
    return sent_bytes(pair) - before;
}

/* On site 0. Returns its number. */
static may_yield uint64_t put(struct pair *pair, const char *name, uint64_t offset, uint32_t bytes,
                              bool is_random)
{
    const struct client_place place = place_in_root(name);
    uint64_t *words = malloc(MIB);
    struct client_file *file;
    if (!PAIR_CHECK(pair, client_create(mount_of(pair, 0), &pair_root, &place, 0644, false, &file)))
        exit(1);
    const uint64_t ino = client_file_ino(file);
    for (uint32_t at = 0; at < bytes; at += MIB) {
        for (uint32_t i = 0; i < MIB / 8; i++)
            words[i] = is_random ? random_u64(&pair->random) : i / 64 + 1;
        PAIR_CHECK(pair,
                   pair_write(file, offset + at, slice_of(words, MIN(bytes - at, MIB)), false));
    }
    PAIR_CHECK(pair, client_fsync(file));
    PAIR_CHECK(pair, client_release(file));
    free(words);
    return ino;
}

static may_yield uint64_t size_there(struct pair *pair, const char *path)
{
    struct wire_attr attr;
    return client_walk(mount_of(pair, 1), &pair_root, path, false, &attr) < 0 ? 0 : attr.size;
}

static may_yield void remove_file(struct pair *pair, const char *name)
{
    PAIR_CHECK(
        pair, client_unlink(mount_of(pair, 0), &pair_root, CFS_ROOT_INO, place_in_root(name).name));
}

static may_yield void set(struct pair *pair, uint32_t site, const struct map_site_settings *wanted)
{
    struct map_client *map = client_map(mount_of(pair, site));
    struct map_site_settings settings = *wanted;
    settings.version = map_client_view(map)->site->settings.version;
    PAIR_CHECK(pair, map_client_set_site(map, &settings, NULL, env_now_ns() + ADMIN_NS));
    pair_hold(pair, 2 * NS_PER_S);
}

static struct map_site_settings settings_of(const struct pair *pair, uint32_t site)
{
    return map_client_view(client_map(mount_of(pair, site)))->site->settings;
}

/* ---- cases ----------------------------------------------------------------------------------- */

static may_yield void bytes_travel_once(struct pair *pair)
{
    const struct client_place from = place_in_root("big"), to = place_in_root("moved");
    uint64_t before = sent_bytes(pair);
    (void)put(pair, "big", 0, FILE_BYTES, true);
    while (sent_bytes(pair) < before + FILE_BYTES / 2)
        fiber_sleep(NS_PER_MS);
    fiber_sleep(150 * NS_PER_MS); /* that half has come */
    pair_cut_both(pair, true);
    pair_hold(pair, 300 * NS_PER_S);
    pair_cut_both(pair, false);
    PAIR_EXPECT(pair, settle(pair, before) <= FILE_BYTES * 3 / 2 + 64 * KIB);
    before = sent_bytes(pair);
    (void)put(pair, "big", 5 * MIB + 100, 10, true);
    PAIR_CHECK(pair, client_rename(mount_of(pair, 0), &pair_root, &from, &to, 0));
    PAIR_EXPECT(pair, settle(pair, before) < 70 * KIB);
    before = sent_bytes(pair);
    (void)put(pair, "text", 0, FILE_BYTES, false);
    PAIR_EXPECT(pair, settle(pair, before) < FILE_BYTES / 10);
    pair_compare(pair);
    remove_file(pair, "text");
    remove_file(pair, "moved");
}

/* So many empty files, whose names are numbers. Returns the inode of the last one. */
static may_yield uint64_t make_files(struct pair *pair, uint32_t site, uint64_t dir, uint32_t first,
                                     uint32_t count)
{
    struct wire_attr attr = {0};
    char name[16];
    for (uint32_t i = first; i < first + count; i++) {
        const struct client_place place = {dir, slice_of(name, (uint32_t)sprintf(name, "%u", i))};
        PAIR_CHECK(
            pair, client_mknod(mount_of(pair, site), &pair_root, &place, S_IFREG | 0644, 0, &attr));
    }
    return attr.ino;
}

static may_yield void remove_files(struct pair *pair, uint32_t site, uint64_t dir, uint32_t count)
{
    char name[16];
    for (uint32_t i = 0; i < count; i++)
        PAIR_CHECK(pair, client_unlink(mount_of(pair, site), &pair_root, dir,
                                       slice_of(name, (uint32_t)sprintf(name, "%u", i))));
}

/* Its mount has had numbers for new inodes when the cluster was alone. */
static may_yield void join_after_work(struct pair *pair)
{
    pair_hold(pair, 3 * NS_PER_S);
    (void)make_files(pair, 1, CFS_ROOT_INO, 0, BURST);
    remove_files(pair, 1, CFS_ROOT_INO, BURST);
    pair_join(pair, 0);
    pair_settle(pair);
    pair_hold(pair, 3 * NS_PER_S); /* the root is delegated again */
    PAIR_EXPECT(pair, ino_site(make_files(pair, 1, CFS_ROOT_INO, 0, BURST)) ==
                          settings_of(pair, 1).number);
    remove_files(pair, 1, CFS_ROOT_INO, BURST);
}

/* F7 of meta/feed.c */
static may_yield void only_changes_recall(struct pair *pair)
{
    const struct client_place place = place_in_root("work");
    struct client_stats before, after;
    struct wire_attr dir, attr;
    PAIR_CHECK(pair, client_mknod(mount_of(pair, 0), &pair_root, &place, S_IFDIR | 0755, 0, &dir));
    client_stats(mount_of(pair, 0), &before);
    for (uint32_t i = 0; i < BURSTS; i++) {
        (void)make_files(pair, 0, dir.ino, i * BURST, BURST);
        pair_hold(pair, 200 * NS_PER_MS);
    }
    client_stats(mount_of(pair, 0), &after);
    PAIR_EXPECT(pair, after.calls - before.calls < BURSTS * BURST / 4);
    const uint64_t ino = make_files(pair, 1, dir.ino, BURSTS * BURST, 1);
    int result = -ENOENT;
    for (uint32_t i = 0; i < 100 && result == -ENOENT; i++) { /* the mount goes on working there */
        (void)make_files(pair, 0, dir.ino, BURSTS * BURST + 1, 1);
        PAIR_CHECK(pair, client_unlink(mount_of(pair, 0), &pair_root, dir.ino, slice_of("401", 3)));
        pair_hold(pair, 20 * NS_PER_MS);
        result = client_lookup(mount_of(pair, 0), &pair_root, dir.ino, slice_of("400", 3), &attr);
    }
    PAIR_EXPECT(pair, result == 0 && attr.ino == ino);
    pair_settle(pair);
    pair_compare(pair);
    remove_files(pair, 0, dir.ino, BURSTS * BURST + 1);
    PAIR_CHECK(pair, client_rmdir(mount_of(pair, 0), &pair_root, place.dir, place.name));
}

static may_yield void holes_stay_holes(struct pair *pair)
{
    const uint64_t far = 1ull << 40, began_ns = env_now_ns();
    struct client_file *file;
    uint64_t found = 0;
    const uint64_t ino = put(pair, "sparse", far, 4096, true);
    pair_settle(pair);
    PAIR_EXPECT(pair, size_there(pair, "/sparse") == far + 4096 &&
                          env_now_ns() < began_ns + 10 * NS_PER_S);
    if (PAIR_CHECK(pair, client_open(mount_of(pair, 1), &pair_root, ino, &file))) {
        PAIR_EXPECT(pair, client_seek(file, 0, false, &found) == 0 && found == far);
        PAIR_CHECK(pair, client_release(file));
    }
    remove_file(pair, "sparse");
}

/* Its length says nothing of how long the sites take to compare it. */
static may_yield void a_vast_file_stays_open(struct pair *pair)
{
    const uint64_t far = META_FILE_SIZE_MAX / 2;
    const uint64_t ino = put(pair, "image", far, 4096, true);
    struct client_file *file;
    pair_settle(pair);
    if (!PAIR_CHECK(pair, client_open(mount_of(pair, 0), &pair_root, ino, &file)))
        return;
    const uint64_t began_ns = env_now_ns();
    PAIR_CHECK(pair, pair_write(file, 0, slice_of("x", 1), true));
    pair_settle(pair);
    PAIR_EXPECT(pair, size_there(pair, "/image") == far + 4097);
    PAIR_EXPECT(pair, env_now_ns() < began_ns + 40 * NS_PER_S);
    PAIR_CHECK(pair, client_release(file));
    remove_file(pair, "image");
}

/* Of all nodes together. */
static uint64_t heap_bytes(void)
{
    const struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
}

static may_yield bool has_same_bytes(struct pair *pair, uint64_t ino, uint64_t offset)
{
    uint8_t bytes[2][8192];
    for (uint32_t site = 0; site < 2; site++) {
        struct client_file *file;
        if (!PAIR_CHECK(pair, client_open(mount_of(pair, site), &site_reader, ino, &file)))
            return false;
        PAIR_CHECK(pair, site_read(file, offset, sizeof bytes[site], bytes[site]));
        PAIR_CHECK(pair, client_release(file));
    }
    return memcmp(bytes[0], bytes[1], sizeof bytes[0]) == 0;
}

/* The file is on both sites, so its changes are staged. That takes little memory. */
static may_yield void a_file_grows_to_the_limit(struct pair *pair)
{
    const uint64_t places[] = {META_FILE_SIZE_MAX - 8192, 256 * MIB - 4096, 1ull << 40, 0};
    const uint64_t ino = put(pair, "vast", 0, 100 << 10, true);
    uint64_t most = 0;
    pair_settle(pair);
    const uint64_t before = heap_bytes();
    for (uint32_t i = 0; i < ARRAY_COUNT(places); i++)
        (void)put(pair, "vast", places[i], 8192, true);
    for (uint32_t i = 0; i < 10000 && size_there(pair, "/vast") != META_FILE_SIZE_MAX; i++) {
        most = MAX(most, heap_bytes());
        fiber_sleep(2 * NS_PER_MS);
    }
    pair_settle(pair);
    PAIR_EXPECT(pair, size_there(pair, "/vast") == META_FILE_SIZE_MAX && most < before + 24 * MIB);
    for (uint32_t i = 0; i < ARRAY_COUNT(places); i++)
        PAIR_EXPECT(pair, has_same_bytes(pair, ino, places[i]));
    remove_file(pair, "vast");
}

static may_yield int set_xattr(struct pair *pair, uint64_t ino, const char *name, uint32_t bytes)
{
    static const uint8_t value[META_XATTR_VALUE_MAX];
    return client_setxattr(mount_of(pair, 0), &pair_root, ino, slice_of(name, strlen(name)),
                           slice_of(value, bytes), 0);
}

/* The inode is full. One attribute shrinks and another one grows, in either order. */
static may_yield void attributes_trade_room(struct pair *pair)
{
    static const char *const names[] = {"user.a", "user.z"};
    const uint64_t ino = put(pair, "full", 0, 1, true);
    char name[16];
    uint32_t count = 0;
    PAIR_CHECK(pair, set_xattr(pair, ino, names[0], 1));
    PAIR_CHECK(pair, set_xattr(pair, ino, names[1], META_XATTR_VALUE_MAX));
    do
        snprintf(name, sizeof name, "user.m%u", count++);
    while (set_xattr(pair, ino, name, 1) == 0);
    for (uint32_t grows = 0; grows < 2; grows++) {
        struct client_bytes value = {malloc(META_XATTR_VALUE_MAX), META_XATTR_VALUE_MAX, 0};
        pair_settle(pair);
        pair_cut_both(pair, true);
        PAIR_CHECK(pair, set_xattr(pair, ino, names[!grows], 1));
        PAIR_CHECK(pair, set_xattr(pair, ino, names[grows], META_XATTR_VALUE_MAX));
        pair_cut_both(pair, false);
        pair_settle(pair);
        PAIR_CHECK(pair, client_getxattr(mount_of(pair, 1), &pair_root, ino,
                                         slice_of(names[grows], 6), &value));
        PAIR_EXPECT(pair, value.bytes == META_XATTR_VALUE_MAX);
        free(value.data);
    }
    remove_file(pair, "full");
}

static may_yield uint64_t make_dir(struct pair *pair, const char *name)
{
    const struct client_place place = place_in_root(name);
    struct wire_attr attr = {0};
    PAIR_CHECK(pair, client_mknod(mount_of(pair, 0), &pair_root, &place, S_IFDIR | 0755, 0, &attr));
    return attr.ino;
}

static may_yield void set_send(struct pair *pair, uint32_t site, uint64_t root, enum map_send send)
{
    struct client *client = mount_of(pair, site);
    const struct map_volume *volume = map_view_volume_at(map_client_view(client_map(client)), root);
    PAIR_CHECK(pair, volume ? site_set_volume(client, volume->id, MAP_VOLUME_SEND, send,
                                              env_now_ns() + ADMIN_NS)
                            : -ENOENT);
    pair_hold(pair, 2 * NS_PER_S);
    pair_settle(pair);
}

static may_yield void append(struct pair *pair, uint32_t site, uint64_t dir, const char *name)
{
    const struct client_place place = {dir, slice_of(name, strlen(name))};
    struct client_file *file;
    if (!PAIR_CHECK(pair,
                    client_create(mount_of(pair, site), &pair_root, &place, 0644, false, &file)))
        return;
    PAIR_CHECK(pair, pair_write(file, 0, slice_of("x", 1), true));
    PAIR_CHECK(pair, client_release(file));
}

/* One site writes while the volume is off, and the other one switches it on. */
static may_yield void nothing_is_lost_while_off(struct pair *pair)
{
    const struct map_volume volume = {.root = make_dir(pair, "v")};
    struct client *client = mount_of(pair, 0);
    PAIR_CHECK(pair, map_client_add_volume(client_map(client), &volume, env_now_ns() + ADMIN_NS));
    PAIR_CHECK(pair, client_set_volume(client, &pair_root, volume.root, true));
    for (uint32_t writer = 0; writer < 2; writer++) {
        char path[] = "/v/f0";
        for (path[4] = '0'; writer == 0 && path[4] < '8'; path[4]++)
            append(pair, 0, volume.root, path + 3);
        pair_settle(pair);
        set_send(pair, 0, volume.root, MAP_SEND_OFF);
        for (path[4] = '0'; path[4] < '8'; path[4]++)
            append(pair, writer, volume.root, path + 3);
        set_send(pair, !writer, volume.root, MAP_SEND_BOTH);
        for (path[4] = '0'; path[4] < '8'; path[4]++)
            PAIR_EXPECT(pair, size_there(pair, path) == 2 + writer);
    }
    pair_compare(pair);
}

/* A new directory that is delegated to the mount of site 0. It has BURST files. */
static may_yield uint64_t make_delegated(struct pair *pair, const char *name)
{
    const uint64_t dir = make_dir(pair, name);
    pair_settle(pair);
    pair_hold(pair, 3 * NS_PER_S); /* no recall is recent */
    (void)make_files(pair, 0, dir, 0, BURST);
    return dir;
}

/* The mount of site 0 keeps that directory, unless it is recalled. */
static may_yield void work_in(struct pair *pair, uint64_t dir, uint64_t duration_ns)
{
    for (const uint64_t end_ns = env_now_ns() + duration_ns; env_now_ns() < end_ns;) {
        (void)make_files(pair, 0, dir, 999, 1);
        PAIR_CHECK(pair, client_unlink(mount_of(pair, 0), &pair_root, dir, slice_of("999", 3)));
        pair_hold(pair, 100 * NS_PER_MS);
    }
}

/* Another mount takes a snapshot, and finds that path in it. */
static may_yield void expect_in_snapshot(struct pair *pair, const char *path)
{
    const struct client_place place = place_in_root("s");
    struct client *other = pair->sites[0]->mounts[1];
    struct wire_attr attr;
    uint32_t silent;
    PAIR_CHECK(pair, client_snapshot(other, &pair_root, &place, true, &silent));
    PAIR_EXPECT(pair, client_walk(other, &pair_root, path, false, &attr) == 0);
    PAIR_CHECK(pair, client_snapshot(other, &pair_root, &place, false, &silent));
}

/* W5 of meta/snapshot.c. It comes first: the mount has not opened a file yet. Then it closes its
 * only one while it has a directory. */
static may_yield void a_snapshot_has_all_steps(struct pair *pair)
{
    struct client_file *file = NULL;
    (void)make_delegated(pair, "shot");
    expect_in_snapshot(pair, "/" META_SNAPSHOTS_NAME "/s/shot/39");
    const uint64_t dir = make_dir(pair, "closed");
    pair_settle(pair);
    const uint64_t ino = make_files(pair, 0, dir, 100, 1);
    pair_settle(pair);
    PAIR_CHECK(pair, client_open(mount_of(pair, 0), &pair_root, ino, &file));
    pair_hold(pair, 2 * SNAPSHOT_FLUSHED_NS);
    work_in(pair, dir, 3 * NS_PER_S);
    if (file)
        PAIR_CHECK(pair, client_release(file));
    work_in(pair, dir, NS_PER_S);
    (void)make_files(pair, 0, dir, 0, BURST);
    expect_in_snapshot(pair, "/" META_SNAPSHOTS_NAME "/s/closed/39");
}

/* As git and maildirs do it. The delegation does not cover the file then (Z4 of meta/below.c). */
static may_yield void a_file_loses_its_first_name(struct pair *pair)
{
    const struct client_setattr closed = {.valid = META_SET_MODE, .mode = 0600};
    const struct client_setattr owner = {.valid = META_SET_UID, .uid = 7};
    struct client *client = mount_of(pair, 0);
    struct wire_attr attr;
    const uint64_t dir = make_delegated(pair, "maildir");
    const struct client_place second = {dir, slice_of("second", 6)};
    const uint64_t ino = make_files(pair, 0, dir, 100, 1);
    PAIR_CHECK(pair, client_link(client, &pair_root, ino, &second, &attr));
    PAIR_CHECK(pair, client_unlink(client, &pair_root, dir, slice_of("100", 3)));
    work_in(pair, dir, 2 * NS_PER_S);
    PAIR_CHECK(pair, client_setattr(mount_of(pair, 1), &pair_root, ino, &closed, &attr));
    work_in(pair, dir, 2 * NS_PER_S);
    PAIR_CHECK(pair, client_setattr(client, &pair_root, ino, &owner, &attr));
    PAIR_EXPECT(pair, attr.mode == (S_IFREG | 0600));
    pair_hold(pair, NS_PER_S);
    pair_settle(pair);
    PAIR_EXPECT(pair,
                client_getattr(mount_of(pair, 1), &pair_root, ino, &attr) == 0 && attr.uid == 7);
}

static may_yield uint64_t count_conflicts(struct pair *pair)
{
    struct site_state state;
    PAIR_CHECK(pair, site_ask_state(mount_of(pair, 0), env_now_ns() + ADMIN_NS, &state));
    const uint64_t count = state.conflicts;
    site_state_fini(&state);
    return count;
}

/* One batch gives a file two names, so these have the same stamp. Both lose. */
static may_yield void each_lost_name_has_a_report(struct pair *pair)
{
    const uint64_t before = count_conflicts(pair);
    struct wire_attr attr;
    const uint64_t dir = make_delegated(pair, "twins"), ino = make_files(pair, 0, dir, BURST, 1);
    const struct client_place places[] = {{dir, slice_of("100", 3)}, {dir, slice_of("101", 3)}};
    pair_cut_both(pair, true);
    for (uint32_t i = 0; i < ARRAY_COUNT(places); i++)
        PAIR_CHECK(pair, client_link(mount_of(pair, 0), &pair_root, ino, &places[i], &attr));
    pair_hold(pair, 2 * NS_PER_S);
    (void)make_files(pair, 1, dir, 100, ARRAY_COUNT(places));
    pair_cut_both(pair, false);
    pair_settle(pair);
    PAIR_EXPECT(pair, count_conflicts(pair) == before + ARRAY_COUNT(places));
    pair_compare(pair);
}

struct filling {
    struct pair *pair;
    uint64_t dir;
    uint32_t count; /* of the files of which it was told that they are made */
    bool is_over;
};

/* Make files on site 1 until that is refused. */
static may_yield void fill_fiber(void *arg)
{
    struct filling *filling = arg;
    struct wire_attr attr;
    char name[16];
    for (int result = 0; result == 0; fiber_sleep(2 * NS_PER_MS)) {
        const struct client_place place = {
            filling->dir, slice_of(name, (uint32_t)sprintf(name, "%u", filling->count))};
        result =
            client_mknod(mount_of(filling->pair, 1), &pair_root, &place, S_IFREG | 0644, 0, &attr);
        filling->count += result == 0;
    }
    filling->is_over = true;
}

/* Site 1 may not change the volume any more: site 0 says so, or a failover ends. */
static may_yield void steps_outlast_a_turn_to_one_way(struct pair *pair)
{
    const struct map_volume volume = {.root = make_dir(pair, "oneway")};
    struct client *client = mount_of(pair, 0), *other = mount_of(pair, 1);
    struct filling filling = {pair, volume.root, .count = 0};
    struct wire_attr attr;
    char path[32];
    PAIR_CHECK(pair, map_client_add_volume(client_map(client), &volume, env_now_ns() + ADMIN_NS));
    PAIR_CHECK(pair, client_set_volume(client, &pair_root, volume.root, true));
    for (uint32_t resumes = 0; resumes < 2 && !pair->failed; resumes++) {
        pair_settle(pair);
        if (resumes)
            PAIR_CHECK(pair, site_set_state(other, MAP_SITE_ALONE, env_now_ns() + ADMIN_NS));
        pair_hold(pair, 10 * NS_PER_S); /* no recall or flush is recent */
        filling.is_over = false;
        fiber_spawn("fill", fill_fiber, &filling);
        pair_hold(pair, 100 * NS_PER_MS);
        if (resumes)
            PAIR_CHECK(pair, site_set_state(other, MAP_SITE_PAIRED, env_now_ns() + ADMIN_NS));
        else
            set_send(pair, 0, volume.root, MAP_SEND_OUT);
        while (!filling.is_over)
            pair_hold(pair, NS_PER_S);
        pair_settle(pair);
        snprintf(path, sizeof path, "/oneway/%u", filling.count - 1);
        PAIR_EXPECT(pair, client_walk(client, &pair_root, path, false, &attr) == 0);
    }
}

/* Its writer never closes it. */
static may_yield void a_log_follows(struct pair *pair)
{
    const struct client_place place = place_in_root("log");
    static const char line[1000] = "something has happened";
    struct client_file *file;
    if (!PAIR_CHECK(pair, client_create(mount_of(pair, 0), &pair_root, &place, 0644, true, &file)))
        return;
    for (uint32_t i = 1; i <= 600; i++) {
        PAIR_CHECK(pair, pair_write(file, 0, slice_of(line, sizeof line), true));
        fiber_sleep(20 * NS_PER_MS);
        if (i % 200 == 0)
            PAIR_EXPECT(pair, size_there(pair, "/log") >= (i - 150) * sizeof line);
    }
    pair_settle(pair);
    pair_compare(pair);
    PAIR_CHECK(pair, client_release(file));
}

static may_yield void a_small_change_is_there_soon(struct pair *pair)
{
    pair_hold(pair, 30 * NS_PER_S);
    const uint64_t began_ns = env_now_ns();
    (void)put(pair, "small", 0, 100, true);
    while (size_there(pair, "/small") != 100 && env_now_ns() < began_ns + NS_PER_S)
        fiber_sleep(10 * NS_PER_MS);
    PAIR_EXPECT(pair, env_now_ns() < began_ns + 500 * NS_PER_MS);
}

static void configure_disks(struct pair *pair, const struct sim_disk_config *config)
{
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        sim_disk_configure(pair->sim, pair->sites[0]->cluster->members[i].disk, config);
}

/* S4 of site/site.c. A flush takes longer than the way to the other site. */
static may_yield void nothing_leaves_before_its_flush(struct pair *pair)
{
    const struct sim_disk_config usual =
        *sim_disk_config(pair->sim, pair->sites[0]->cluster->members[0].disk);
    const struct client_place place = place_in_root("unflushed");
    struct sim_disk_config slow = usual;
    struct wire_attr attr;
    slow.flush_min_ns = slow.flush_max_ns = NS_PER_S;
    pair_hold(pair, 30 * NS_PER_S);
    configure_disks(pair, &slow);
    PAIR_CHECK(pair, client_mknod(mount_of(pair, 0), &pair_root, &place, S_IFIFO | 0644, 0, &attr));
    const uint64_t began_ns = env_now_ns();
    while (client_walk(mount_of(pair, 1), &pair_root, "/unflushed", false, &attr) < 0 &&
           env_now_ns() < began_ns + ADMIN_NS)
        fiber_sleep(10 * NS_PER_MS);
    PAIR_EXPECT(pair, env_now_ns() >= began_ns + slow.flush_min_ns / 2);
    PAIR_EXPECT(pair, env_now_ns() < began_ns + ADMIN_NS);
    configure_disks(pair, &usual);
}

/* How many requests site 1 needs for what has waited. */
static may_yield uint64_t heal(struct pair *pair)
{
    const uint64_t before = applier_calls(pair);
    pair_cut_both(pair, false);
    pair_settle(pair);
    return applier_calls(pair) - before;
}

/* N7 of site/merge_name.c. Each name is in a directory of its own, as after cp -al. */
static may_yield void many_names(struct pair *pair)
{
    const struct slice first = slice_of("a", 1), second = slice_of("b", 1);
    const uint64_t ino = put(pair, "linked", 0, 10, true);
    struct client *client = mount_of(pair, 0);
    uint64_t dirs[LINKS];
    struct wire_attr attr;
    char name[16];
    for (uint32_t i = 0; i < LINKS; i++) {
        snprintf(name, sizeof name, "l%u", i);
        dirs[i] = make_dir(pair, name);
    }
    pair_settle(pair);
    for (uint32_t round = 0; round < 3; round++) {
        const uint32_t nlink = round < 2 ? LINKS + 1 : 1;
        pair_cut_both(pair, true);
        for (uint32_t i = 0; i < LINKS; i++) {
            const struct client_place from = {dirs[i], first}, to = {dirs[i], second};
            PAIR_CHECK(pair, round == 0   ? client_link(client, &pair_root, ino, &from, &attr)
                             : round == 1 ? client_rename(client, &pair_root, &from, &to, 0)
                                          : client_unlink(client, &pair_root, dirs[i], second));
        }
        PAIR_EXPECT(pair, heal(pair) < 30 * LINKS);
        PAIR_EXPECT(pair, client_getattr(mount_of(pair, 1), &pair_root, ino, &attr) == 0 &&
                              attr.nlink == nlink);
        PAIR_EXPECT(pair, size_there(pair, "/l7/a") == (round == 0 ? 10 : 0) &&
                              size_there(pair, "/l7/b") == (round == 1 ? 10 : 0));
    }
    pair_compare(pair);
}

/* The directory has had more names than an offer holds, and the first one sorts last. */
static may_yield void many_renames(struct pair *pair)
{
    for (uint32_t is_dir = 0; is_dir < 2; is_dir++) {
        const uint32_t count = is_dir ? OFFER_LINKS_MAX + 10 : RENAMES;
        char names[2][16] = {"z"};
        (void)(is_dir ? make_dir(pair, "z") : put(pair, "z", 0, 10, true));
        pair_settle(pair);
        pair_cut_both(pair, true);
        for (uint32_t i = 0; i < count; i++) {
            snprintf(names[!(i % 2)], sizeof names[0], "r%u-%u", is_dir, i);
            const struct client_place from = place_in_root(names[i % 2]),
                                      to = place_in_root(names[!(i % 2)]);
            PAIR_CHECK(pair, client_rename(mount_of(pair, 0), &pair_root, &from, &to, 0));
        }
        PAIR_EXPECT(pair, heal(pair) < 5 * count);
    }
    pair_compare(pair);
}

static void note_unsent(void *context, const struct site_unsent *unsent)
{
    sprintf(strchr(context, 0), "%c%s ", unsent->is_removed ? '-' : '+', unsent->path);
}

static may_yield void the_unsent_have_paths(struct pair *pair)
{
    static const char *const wanted[] = {"+/u/kept ", "+/u/new ", "-/gone "};
    const uint64_t dir = make_dir(pair, "u");
    char text[256] = "";
    size_t bytes = 0;
    append(pair, 0, dir, "kept");
    append(pair, 0, dir, "same");
    append(pair, 0, CFS_ROOT_INO, "gone");
    pair_settle(pair);
    pair_cut_both(pair, true);
    append(pair, 0, dir, "kept");
    append(pair, 0, dir, "new");
    remove_file(pair, "gone");
    pair_hold(pair, NS_PER_S); /* the mount has sent its steps */
    PAIR_CHECK(pair, site_list_unsent(mount_of(pair, 0), note_unsent, text));
    for (uint32_t i = 0; i < ARRAY_COUNT(wanted); bytes += strlen(wanted[i++]))
        PAIR_EXPECT(pair, strstr(text, wanted[i]));
    PAIR_EXPECT(pair, strlen(text) == bytes);
    pair_cut_both(pair, false);
}

/* F6 of meta/feed.c */
static may_yield void churn_leaves_no_feed(struct pair *pair)
{
    const struct client_place place = place_in_root("tmp");
    struct site_state state;
    struct wire_attr attr;
    pair_cut_both(pair, true);
    for (uint32_t i = 0; i < CHURN; i++) {
        PAIR_CHECK(pair,
                   client_mknod(mount_of(pair, 0), &pair_root, &place, S_IFREG | 0644, 0, &attr));
        remove_file(pair, "tmp");
    }
    pair_hold(pair, 10 * NS_PER_S);
    PAIR_CHECK(pair, site_ask_state(mount_of(pair, 0), env_now_ns() + ADMIN_NS, &state));
    PAIR_EXPECT(pair, state.out.count == 1 && state.out.sums[0].inodes < CHURN / 4 &&
                          state.line.line_error != 0);
    site_state_fini(&state);
    pair_cut_both(pair, false);
    pair_settle(pair);
}

static may_yield void the_administrator_says_when(struct pair *pair)
{
    const uint16_t minute = (uint16_t)(env_wall_ns() / (60 * NS_PER_S) % MAP_SITE_DAY_MINUTES);
    for (uint32_t site = 0; site < 2; site++) {
        const struct map_site_settings usual = settings_of(pair, site);
        struct map_site_settings slow = usual, closed = usual;
        slow.bytes_per_s = 512 * KIB;
        set(pair, site, &slow);
        uint64_t began_ns = env_now_ns();
        (void)put(pair, "paced", 0, FILE_BYTES / 2, true);
        pair_settle(pair);
        PAIR_EXPECT(pair, env_now_ns() > began_ns + 8 * NS_PER_S &&
                              env_now_ns() < began_ns + 12 * NS_PER_S);
        closed.from_minute = (uint16_t)((minute + 60) % MAP_SITE_DAY_MINUTES);
        closed.to_minute = (uint16_t)((minute + 120) % MAP_SITE_DAY_MINUTES);
        set(pair, site, &closed);
        remove_file(pair, "paced");
        pair_hold(pair, 20 * NS_PER_S);
        PAIR_EXPECT(pair, size_there(pair, "/paced") > 0);
        set(pair, site, &usual);
        pair_settle(pair);
        PAIR_EXPECT(pair, size_there(pair, "/paced") == 0);
    }
}

/* User 7 there is user 1007 here, and the other way round; also in an access control list. */
static may_yield void owners_have_other_numbers(struct pair *pair)
{
    const struct slice name = slice_of(META_ACL_ACCESS, strlen(META_ACL_ACCESS));
    const uint32_t acl[] = {2,       0x60001,    UINT32_MAX, 0x40002,    7,       0x20002,   500,
                            0x00004, UINT32_MAX, 0x60010,    UINT32_MAX, 0x00020, UINT32_MAX};
    const struct client_setattr owner = {.valid = META_SET_UID, .uid = 7};
    struct map_site_settings settings = settings_of(pair, 1);
    uint32_t there[ARRAY_COUNT(acl)] = {0};
    struct wire_attr attr;
    settings.ids[0] = (struct map_id_range){MAP_ID_USER, 5, 1005, 10};
    set(pair, 1, &settings);
    pair_cut_both(pair, true);
    const uint64_t ino = put(pair, "owned", 0, 10, true);
    PAIR_CHECK(pair, client_setattr(mount_of(pair, 0), &pair_root, ino, &owner, &attr));
    PAIR_CHECK(pair, client_setxattr(mount_of(pair, 0), &pair_root, ino, name,
                                     slice_of(acl, sizeof acl), 0));
    pair_cut_both(pair, false);
    pair_settle(pair);
    PAIR_EXPECT(pair, client_getattr(mount_of(pair, 1), &pair_root, ino, &attr) == 0 &&
                          attr.uid == 1007 && attr.mode == (S_IFREG | 0660));
    PAIR_CHECK(pair, client_getxattr(mount_of(pair, 1), &pair_root, ino, name,
                                     &(struct client_bytes){there, sizeof there, 0}));
    PAIR_EXPECT(pair, there[4] == 500 && there[5] == 0x40002 && there[6] == 1007);
    const struct client_setattr displaced = {.valid = META_SET_UID, .uid = 1007};
    PAIR_CHECK(pair, client_setattr(mount_of(pair, 0), &pair_root, ino, &displaced, &attr));
    pair_settle(pair);
    PAIR_EXPECT(pair,
                client_getattr(mount_of(pair, 1), &pair_root, ino, &attr) == 0 && attr.uid == 7);
    remove_file(pair, "owned");
}

static may_yield void run_fiber(void *arg)
{
    static may_yield void (*const cases[])(struct pair *) = {a_snapshot_has_all_steps,
                                                             nothing_leaves_before_its_flush,
                                                             bytes_travel_once,
                                                             holes_stay_holes,
                                                             a_vast_file_stays_open,
                                                             a_log_follows,
                                                             a_small_change_is_there_soon,
                                                             a_file_grows_to_the_limit,
                                                             attributes_trade_room,
                                                             nothing_is_lost_while_off,
                                                             the_unsent_have_paths,
                                                             churn_leaves_no_feed,
                                                             only_changes_recall,
                                                             a_file_loses_its_first_name,
                                                             each_lost_name_has_a_report,
                                                             steps_outlast_a_turn_to_one_way,
                                                             the_administrator_says_when,
                                                             owners_have_other_numbers,
                                                             many_renames,
                                                             many_names};
    struct pair *pair = arg;
    pair_connect(pair);
    join_after_work(pair);
    for (uint32_t i = 0; i < ARRAY_COUNT(cases) && !pair->failed; i++) {
        pair_settle(pair);
        cases[i](pair);
    }
    pair_hold(pair, 15 * NS_PER_S); /* orphans go */
    pair->done = true;
}

int main(int argc, char **argv)
{
    static struct pair pair;
    return pair_test_main(argc, argv, 1, &pair, run_fiber);
}
