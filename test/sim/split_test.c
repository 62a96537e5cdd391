/* SPDX-License-Identifier: MIT */
/* Goal: programs cannot tell that a directory is split, or is being split or joined.
 * Method: the test says when servers split and join, by their rules. A model says which names there
 * are. One story goes through all that touches names: listings, times, rights, leases, snapshots,
 * clones, the trash, sums, removal. Then a node is killed at one moment after the other of a split
 * and of a join, while two mounts work in the directory. Last, a second site comes to a directory
 * that is split. The offline check ends each part. Virtual time; arguments: seeds. */
#include <errno.h>
#include <fcntl.h>
#include <linux/posix_acl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "place.h"
#include "client/client_posix.h"
#include "client/client_trash.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "format/posix_acl.h"
#include "map/admin.h"
#include "pair.h"

enum { NAMES = 160, MANY = 120, FEW = 12, DIR_EACH = 10, WORKERS = 2, USER = 77 };
enum { DEATHS = 40, DEATHS_ASKED = 150 };
#define PATIENCE_NS (30 * NS_PER_S)

static const struct split_rules rules_keep = {.large = UINT64_MAX, .hot = UINT32_MAX, .batch = 4};
static const struct split_rules rules_split = {.large = 1, .hot = UINT32_MAX, .batch = 4};
static const struct split_rules rules_join = {
    .large = UINT64_MAX, .hot = UINT32_MAX, .small = UINT64_MAX, .batch = 4};

/* Name n is "n". Each DIR_EACH-th is a directory. */
struct model {
    uint64_t inos[NAMES]; /* 0: it is not there */
};

struct run {
    struct pair pair; /* the first site is the cluster */
    struct cluster *cluster;
    struct client *one, *other, *kernel, *command;
    uint64_t volume;
    uint64_t dir;
    struct model now;
    bool told[NAMES]; /* other has been told to forget the name */
    uint32_t deaths;
    uint32_t workers;
    uint32_t busy; /* of them */
    bool works;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};
static const struct client_cred user = {.uid = USER, .gid = USER};

/* ---- names ----------------------------------------------------------------------------------- */

static struct client_place place_of(uint64_t dir, uint32_t number, char name[16])
{
    return (struct client_place){dir, slice_of(name, (size_t)snprintf(name, 16, "%u", number))};
}

static uint32_t number_of(struct slice name)
{
    uint32_t number = 0;
    for (uint32_t i = 0; i < name.bytes; i++)
        number = 10 * number + (uint32_t)(((const char *)name.data)[i] - '0');
    return MIN(number, NAMES - 1u);
}

static may_yield struct wire_attr stat_of(struct run *run, struct client *client, uint64_t ino)
{
    struct wire_attr attr = {0};
    CHECK(client_getattr(client, &root, ino, &attr));
    return attr;
}

static may_yield uint64_t find(struct run *run, const char *path)
{
    struct wire_attr attr = {0};
    CHECK(client_walk(run->one, &root, path, true, &attr));
    return attr.ino;
}

static may_yield uint64_t make_dir(struct run *run, uint64_t in, const char *name)
{
    const struct client_place place = place_in(in, name);
    struct wire_attr attr = {0};
    CHECK(client_mknod(run->command, &root, &place, S_IFDIR | 0777, 0, &attr));
    return attr.ino;
}

/* Make the name, or remove it. */
static may_yield void flip(struct run *run, struct client *client, uint32_t number)
{
    char name[16];
    const struct client_place place = place_of(run->dir, number, name);
    const bool is_dir = number % DIR_EACH == 0;
    struct wire_attr attr = {0};
    if (run->now.inos[number] == 0)
        CHECK(client_mknod(client, &root, &place, (is_dir ? S_IFDIR : S_IFREG) | 0755, 0, &attr));
    else if (is_dir)
        CHECK(client_rmdir(client, &root, place.dir, place.name));
    else
        CHECK(client_unlink(client, &root, place.dir, place.name));
    run->now.inos[number] = attr.ino;
}

static may_yield void flip_all(struct run *run, uint32_t first, uint32_t end)
{
    for (uint32_t i = first; i < end; i++)
        flip(run, run->command, i);
}

/* Count up to so many entries, from *cookie on. */
static may_yield void list(struct run *run, uint64_t dir, uint64_t *cookie, uint32_t most,
                           uint32_t seen[NAMES])
{
    for (bool eof = false; !eof && most > 0 && !run->failed;) {
        const struct client_readdir what = {
            .dir = dir, .cookie = *cookie, .bytes = 1024, .want_attr = true};
        struct client_dir_page page;
        struct client_dirent entry;
        CHECK(client_readdir(run->command, &user, &what, &page));
        if (run->failed)
            return;
        for (; most > 0 && client_dir_next(&page, &entry) > 0; most--) {
            seen[number_of(entry.name)]++;
            *cookie = entry.cookie;
        }
        eof = page.eof;
        client_dir_page_fini(&page);
    }
}

static may_yield void compare(struct run *run, uint64_t dir, const struct model *model)
{
    uint32_t seen[NAMES] = {0}, nlink = 2;
    uint64_t cookie = 0;
    for (uint32_t i = 0; i < NAMES; i += DIR_EACH)
        nlink += model->inos[i] != 0;
    EXPECT(stat_of(run, run->command, dir).nlink == nlink);
    list(run, dir, &cookie, UINT32_MAX, seen);
    for (uint32_t i = 0; i < NAMES; i++) {
        char name[16];
        struct wire_attr attr = {0};
        int result = client_lookup(run->command, &user, dir, place_of(dir, i, name).name, &attr);
        EXPECT(seen[i] == (model->inos[i] != 0) && result == (seen[i] ? 0 : -ENOENT));
        EXPECT(dir != run->dir || attr.ino == model->inos[i]);
    }
}

/* ---- splitting and joining ------------------------------------------------------------------- */

/* What shard 0 says. The question also starts what is left to do. */
static may_yield struct shard_map map_of(struct run *run)
{
    const struct wire_meta_req req = {.session = client_session(run->command),
                                      .flags = META_CRED_CHECKED,
                                      .ino = run->dir,
                                      .offset = INT64_MAX};
    struct map_ask ask = {
        .type = RPC_READDIR, .route = MAP_ROUTE_INO, .ino = run->dir, .body = &req};
    struct wire_meta_rep rep;
    int result = client_call(run->command, &ask);
    EXPECT(rpc_reply_body(&ask.rpc, &rep, sizeof rep, NULL));
    map_ask_fini(&ask);
    if (result == -ERR_ELSEWHERE)
        return shard_map_of(&rep);
    CHECK(result);
    return (struct shard_map){.split = {SHARD_PLACES, 0, rep.attr.flags & ATTR_SPLIT ? 1 : 0, 0}};
}

static bool is_spread(struct dir_split split)
{
    return split.shards > 1 && split.border == shard_start(split.shards, 1);
}

static may_yield void await(struct run *run, bool splits)
{
    const uint64_t end_ns = env_now_ns() + PATIENCE_NS;
    while (!run->failed) {
        const struct dir_split split = map_of(run).split;
        if (splits ? is_spread(split) : split.shards == 0)
            return;
        EXPECT(env_now_ns() < end_ns);
        fiber_sleep(2 * NS_PER_MS);
    }
}

static may_yield void begin(struct run *run, bool splits)
{
    cluster_set_split_rules(run->cluster, splits ? &rules_split : &rules_join);
    if (!splits) {
        (void)map_of(run);
        return;
    }
    flip(run, run->command, NAMES - 1);
    flip(run, run->command, NAMES - 1);
}

static may_yield void reshape(struct run *run, bool splits)
{
    begin(run, splits);
    await(run, splits);
    cluster_set_split_rules(run->cluster, &rules_keep);
}

/* ---- the story ------------------------------------------------------------------------------- */

static may_yield void list_across(struct run *run)
{
    uint32_t seen[NAMES] = {0};
    uint64_t cookie = 0;
    for (uint32_t i = 0; i < 4; i++) {
        list(run, run->dir, &cookie, MANY / 5, seen);
        reshape(run, i % 2 == 0);
    }
    list(run, run->dir, &cookie, UINT32_MAX, seen);
    for (uint32_t i = 0; i < NAMES; i++)
        EXPECT(seen[i] == (run->now.inos[i] != 0));
}

static void forget(void *context, uint64_t ino, struct slice name, bool pages)
{
    struct run *run = context;
    if (ino == run->dir && name.bytes > 0)
        run->told[number_of(name)] = true;
}

/* A name is leased in one shard, and removed in another. Its holder has to hear of that. */
static may_yield void lease_across(struct run *run, bool splits)
{
    uint64_t until_ns[FEW + 1];
    uint32_t leased = 0;
    (void)stat_of(run, run->other, run->dir); /* each group has heard of the holder */
    fiber_sleep(4 * META_LEASE_NS);
    for (uint32_t i = 1; i <= FEW; i++) {
        char name[16];
        struct wire_attr attr = {0};
        const uint64_t asked_ns = env_now_ns();
        CHECK(client_lookup(run->other, &root, run->dir, place_of(0, i, name).name, &attr));
        until_ns[i] = env_now_ns() + client_keep_name_ns(run->other, run->dir, &attr, asked_ns);
        leased += until_ns[i] > env_now_ns();
        run->told[i] = false;
    }
    EXPECT(leased == FEW);
    reshape(run, splits);
    for (uint32_t i = 1; i <= FEW; i++) {
        flip(run, run->one, i);
        EXPECT(run->told[i] || env_now_ns() >= until_ns[i]);
        flip(run, run->one, i);
    }
}

static may_yield uint64_t calls_of(struct run *run, const char *path, struct wire_attr *ret_attr)
{
    struct client_stats before, after;
    client_stats(run->command, &before);
    CHECK(client_walk(run->command, &root, path, true, ret_attr));
    client_stats(run->command, &after);
    return after.calls - before.calls;
}

/* A path through the directory costs no question to each shard. One that ends there does. */
static may_yield void walks(struct run *run)
{
    struct wire_attr attr = {0};
    const uint64_t through = calls_of(run, "/v/d/..", &attr);
    EXPECT(calls_of(run, "/v/d", &attr) > through + 1 && attr.nlink == 2 + MANY / DIR_EACH);
}

/* Each change shows at once, to who made it and to who has leases. */
static may_yield void times(struct run *run)
{
    const struct client_setattr set = {.valid = META_SET_MTIME, .mtime = {4000000000 * NS_PER_S}};
    struct wire_attr before, after = {0};
    CHECK(client_setattr(run->one, &root, run->dir, &set, &after));
    EXPECT(after.mtime.ns == set.mtime.ns && after.nlink == 2 + MANY / DIR_EACH);
    EXPECT(stat_of(run, run->other, run->dir).mtime.ns == set.mtime.ns);
    for (uint32_t i = 0; i < 2 * FEW; i++) {
        struct client *looker = i < FEW ? run->one : run->other;
        flip(run, run->one, MANY + i % FEW);
        fiber_sleep(4 * META_LEASE_NS);
        before = stat_of(run, looker, run->dir);
        flip(run, run->one, MANY + i % FEW);
        after = stat_of(run, looker, run->dir);
        EXPECT(after.change > before.change && after.ctime.ns > before.ctime.ns &&
               after.mtime.ns == after.ctime.ns);
        /* The shard that has just recalled a lease gives none now. */
        flip(run, run->one, MANY + i % FEW);
        EXPECT(stat_of(run, looker, run->dir).change > after.change);
        flip(run, run->one, MANY + i % FEW);
    }
}

static may_yield void set_mode(struct run *run, uint32_t mode, uint32_t gid)
{
    const struct client_setattr set = {META_SET_MODE | META_SET_GID, .mode = mode, .gid = gid};
    CHECK(client_setattr(run->one, &root, run->dir, &set, &(struct wire_attr){0}));
}

static may_yield void set_acl(struct run *run, const char *which, uint32_t mode)
{
    uint8_t value[META_ACL_MAX];
    struct acl acl;
    acl_of_mode(mode, &acl);
    memmove(&acl.entries[2], &acl.entries[1], sizeof acl.entries[0]);
    acl.entries[1] = (struct acl_entry){ACL_USER, 7, USER};
    acl.entries[3] = (struct acl_entry){ACL_MASK, 7, UINT32_MAX};
    acl.entries[4] = (struct acl_entry){ACL_OTHER, mode & 7, UINT32_MAX};
    acl.count = 5;
    CHECK(client_setxattr(run->one, &root, run->dir, place_in(0, which).name,
                          slice_of(value, acl_encode(&acl, value)), 0));
}

/* Names in all shards. */
static may_yield void user_makes(struct run *run, int wanted, uint32_t gid, uint32_t flags)
{
    for (uint32_t i = MANY; i < MANY + FEW; i++) {
        char name[16];
        const struct client_place place = place_of(run->dir, i, name);
        struct wire_attr attr = {0};
        EXPECT(client_mknod(run->one, &user, &place, S_IFREG | 0644, 0, &attr) == wanted);
        EXPECT(wanted < 0 || (attr.gid == gid && (attr.flags & ATTR_ACL) == flags));
        if (wanted == 0)
            CHECK(client_unlink(run->one, &user, place.dir, place.name));
    }
}

static may_yield void rights(struct run *run)
{
    const struct client_cred creates = {.checked = true, .echoes = true};
    struct wire_attr attr = {0};
    for (uint32_t i = 0; i < FEW; i++) { /* an echo does not outlast a chmod */
        (void)stat_of(run, run->kernel, run->dir);
        flip(run, run->kernel, MANY + 1);
        set_mode(run, 0700 + i, 0);
        CHECK(client_getattr(run->kernel, &creates, run->dir, &attr));
        EXPECT((attr.mode & 0777) == 0700 + i);
    }
    for (uint32_t i = 0; i < FEW; i++) { /* and stat gets none */
        flip(run, run->kernel, MANY + 1);
        (void)stat_of(run, run->kernel, run->dir);
        flip(run, run->kernel, MANY + 1);
        flip(run, run->one, MANY + 2);
        attr = stat_of(run, run->kernel, run->dir);
        EXPECT(attr.change == stat_of(run, run->command, run->dir).change);
    }
    set_mode(run, 0755, 0);
    user_makes(run, -EACCES, 0, 0);
    set_mode(run, 02777, 5);
    user_makes(run, 0, 5, 0);
    set_mode(run, 0700, 0);
    set_acl(run, META_ACL_ACCESS, 0700); /* from now on the user needs it */
    set_acl(run, META_ACL_DEFAULT, 0755);
    user_makes(run, 0, USER, ATTR_ACL);
}

static may_yield void renames(struct run *run)
{
    for (uint32_t i = 0; i < MANY; i += 7) {
        char name[16], to_name[16];
        const uint32_t to = i + 2 * DIR_EACH, flags = i % 2 && to < MANY ? META_RENAME_EXCHANGE : 0;
        const struct client_place from = place_of(run->dir, i, name);
        const struct client_place place = place_of(run->dir, to, to_name);
        const uint64_t was = run->now.inos[to];
        CHECK(client_rename(run->one, &root, &from, &place, flags));
        run->now.inos[to] = run->now.inos[i];
        run->now.inos[i] = flags ? was : 0;
    }
    const struct client_place here = place_in(run->volume, "d"), there = place_in(run->volume, "e");
    CHECK(client_rename(run->one, &root, &here, &there, 0));
    CHECK(client_rename(run->one, &root, &there, &here, 0));
    compare(run, run->dir, &run->now);
}

static may_yield void take(struct run *run, const char *name, struct model *ret_model)
{
    const struct client_place place = place_in(run->volume, name);
    CHECK(client_snapshot(run->command, &root, &place, true, &(uint32_t){0}));
    *ret_model = run->now;
}

/* A name whose share is not that of shard 0. */
static uint32_t far_name(uint32_t from)
{
    char name[16];
    while (from % DIR_EACH == 0 ||
           shard_place(name_hash(place_of(0, from, name).name)) < SHARD_PLACES / 2)
        from++;
    return from;
}

static may_yield void snapshots(struct run *run)
{
    struct model spread, joined, again;
    struct client_changes changes;
    struct wire_attr clone = {0};
    bool listed = false;
    take(run, "spread", &spread);
    const struct wire_attr then = stat_of(run, run->command, run->dir);
    flip(run, run->command, far_name(MANY));
    CHECK(client_changed(run->one, find(run, "/v/.snapshots/spread"), run->volume, &changes));
    for (uint32_t i = 0; i < changes.count; i++)
        listed |=
            changes.all[i].ino == run->dir && changes.all[i].flags == (CHANGED_WAS | CHANGED_IS);
    client_changes_fini(&changes);
    EXPECT(listed);
    flip_all(run, 0, FEW);
    reshape(run, false);
    take(run, "joined", &joined);
    flip_all(run, FEW / 2, 2 * FEW);
    reshape(run, true);
    take(run, "again", &again);
    flip_all(run, FEW, 3 * FEW);
    clone = stat_of(run, run->command, make_dir(run, CFS_ROOT_INO, "c"));
    CHECK(client_clone(run->one, &root, &clone, find(run, "/v/.snapshots/spread"),
                       env_now_ns() + PATIENCE_NS));
    EXPECT(stat_of(run, run->one, find(run, "/c/d")).mtime.ns == then.mtime.ns);
    compare(run, find(run, "/c/d"), &spread);
    run->command = run->one; /* which knows the numbers of the past */
    CHECK(client_removexattr(run->one, &root, run->dir, place_in(0, META_ACL_ACCESS).name));
    set_mode(run, 0777, 0);
    compare(run, find(run, "/v/.snapshots/spread/d"), &spread);
    compare(run, find(run, "/v/.snapshots/joined/d"), &joined);
    compare(run, find(run, "/v/.snapshots/again/d"), &again);
    compare(run, run->dir, &run->now);
}

static may_yield void sums_and_removal(struct run *run)
{
    const uint32_t last = far_name(1);
    const struct client_place empty = place_in(run->volume, "e"), full = place_in(run->volume, "d");
    char text[24] = {0}, name[16];
    struct client_bytes value = {text, sizeof text - 1, 0};
    uint32_t files = 0;
    for (uint32_t i = 0; i < NAMES; i++)
        files += run->now.inos[i] != 0 && i % DIR_EACH != 0;
    fiber_sleep(5 * NS_PER_S);
    CHECK(client_getxattr(run->one, &root, run->dir, place_in(0, META_BELOW "files").name, &value));
    EXPECT(strtoul(text, NULL, 10) == files);
    CHECK(map_client_set_volume(client_map(run->one), stat_of(run, run->one, run->dir).volume,
                                MAP_VOLUME_TRASH, 3600, env_now_ns() + PATIENCE_NS));
    fiber_sleep(NS_PER_S); /* all servers have that map */
    if (run->now.inos[last] == 0)
        flip(run, run->one, last);
    const struct client_trash_id id = {.ino = run->now.inos[last]};
    for (uint32_t i = 0; i < NAMES; i++) {
        if (run->now.inos[i] != 0)
            flip(run, run->one, i);
    }
    const struct client_place place = place_of(run->dir, last, name);
    CHECK(client_restore(run->one, &root, &id, &place, &(struct wire_attr){0}));
    (void)make_dir(run, run->volume, "e");
    EXPECT(is_spread(map_of(run).split));
    EXPECT(client_rmdir(run->one, &root, full.dir, full.name) == -ENOTEMPTY);
    EXPECT(client_rename(run->one, &root, &empty, &full, 0) == -ENOTEMPTY);
    CHECK(client_unlink(run->one, &root, place.dir, place.name));
    CHECK(client_rmdir(run->one, &root, full.dir, full.name));
    EXPECT(client_mknod(run->other, &root, &place, S_IFREG, 0, &(struct wire_attr){0}) == -ENOENT);
}

static may_yield void connect_all(struct run *run)
{
    struct map_client *map;
    pair_connect(&run->pair);
    run->cluster = run->pair.all[0].cluster;
    run->one = run->pair.all[0].mounts[0];
    run->other = run->pair.all[0].mounts[1];
    run->kernel = cluster_client(run->cluster, &map);
    run->command = cluster_client_as(run->cluster, &(struct client_options){.brief = true}, &map);
    client_on_forget(run->other, forget, run);
}

static void end(struct run *run)
{
    if (run->failed)
        pair_fail(&run->pair, "%s: %s", run->failed, error_name(run->error));
    run->pair.done = true;
}

/* A program has the directory open, so its client has an old sum with a high change number. */
static may_yield void paths_beside_an_open(struct run *run)
{
    struct map_client *map;
    struct client *client =
        cluster_client_as(run->cluster, &(struct client_options){.brief = true}, &map);
    struct client_file *open = NULL;
    struct wire_attr attr = {0};
    client_set_root(client, run->volume);
    CHECK(client_open_path(client, &root, "d", O_RDONLY | O_DIRECTORY, 0, &open));
    for (uint32_t i = 0; i < 4 && !run->failed; i++) {
        flip(run, run->command, i / 2 * DIR_EACH);
        CHECK(client_find(client, &root, "d", true, &attr));
        EXPECT(attr.nlink == stat_of(run, run->command, run->dir).nlink);
    }
    CHECK(open ? client_release(open) : 0);
}

static void story_fiber(void *arg)
{
    struct run *run = arg;
    connect_all(run);
    run->volume = make_dir(run, CFS_ROOT_INO, "v");
    CHECK(map_client_add_volume(client_map(run->one), &(struct map_volume){.root = run->volume},
                                env_now_ns() + PATIENCE_NS));
    CHECK(client_set_volume(run->one, &root, run->volume, true));
    run->dir = make_dir(run, run->volume, "d");
    flip_all(run, 0, MANY);
    list_across(run);
    lease_across(run, true);
    lease_across(run, false);
    reshape(run, true);
    compare(run, run->dir, &run->now);
    walks(run);
    paths_beside_an_open(run);
    times(run);
    rights(run);
    renames(run);
    snapshots(run);
    sums_and_removal(run);
    fiber_sleep(5 * NS_PER_S); /* sums come to rest */
    end(run);
}

/* ---- deaths ---------------------------------------------------------------------------------- */

static void worker_fiber(void *arg)
{
    struct run *run = arg;
    const uint32_t first = FEW + FEW * run->workers++;
    struct map_client *map;
    struct client *client =
        cluster_client_as(run->cluster, &(struct client_options){.brief = true}, &map);
    while (!run->failed && !run->pair.done) {
        const uint32_t number = first + (uint32_t)random_below(&run->pair.random, FEW);
        char name[16];
        struct wire_attr attr = {0};
        if (run->works) {
            run->busy++;
            flip(run, client, number);
            CHECK(client_lookup(client, &root, run->dir, place_of(0, number - first, name).name,
                                &attr));
            run->busy--;
        }
        fiber_sleep(run->works ? NS_PER_MS : 20 * NS_PER_MS);
    }
}

/* Returns how long it took. after_ns UINT64_MAX: nobody dies. */
static may_yield uint64_t reshape_through(struct run *run, bool splits, uint64_t after_ns)
{
    const uint32_t victim = (uint32_t)random_below(&run->pair.random, run->cluster->node_count);
    fiber_sleep(2 * NS_PER_S); /* nobody waits for leases, and this is not a second death */
    run->works = true;
    fiber_sleep(20 * NS_PER_MS);
    const uint64_t began_ns = env_now_ns();
    cluster_set_split_rules(run->cluster, splits ? &rules_split : &rules_join);
    if (after_ns != UINT64_MAX) {
        fiber_sleep(after_ns);
        cluster_crash(run->cluster, victim);
        cluster_restart(run->cluster, victim);
    }
    await(run, splits);
    const uint64_t took_ns = env_now_ns() - began_ns;
    run->works = false;
    while (run->busy > 0 || !cluster_is_whole(run->cluster, client_map(run->command)))
        fiber_sleep(20 * NS_PER_MS);
    cluster_set_split_rules(run->cluster, &rules_keep);
    compare(run, run->dir, &run->now);
    return took_ns;
}

static void deaths_fiber(void *arg)
{
    struct run *run = arg;
    connect_all(run);
    run->dir = make_dir(run, CFS_ROOT_INO, "d");
    flip_all(run, 0, FEW);
    for (uint32_t i = 0; i < WORKERS; i++)
        fiber_spawn("worker", worker_fiber, run);
    const uint64_t split_ns = reshape_through(run, true, UINT64_MAX);
    const uint64_t join_ns = reshape_through(run, false, UINT64_MAX);
    printf("a split takes %.1f ms, a join %.1f ms; %u deaths in each\n", (double)split_ns / 1e6,
           (double)join_ns / 1e6, run->deaths);
    for (uint32_t i = 0; i < run->deaths && !run->failed; i++) {
        (void)reshape_through(run, true, split_ns * i / run->deaths);
        (void)reshape_through(run, false, join_ns * i / run->deaths);
    }
    (void)reshape_through(run, true, UINT64_MAX); /* for the offline check */
    fiber_sleep(15 * NS_PER_S);
    end(run);
}

/* ---- two sites ------------------------------------------------------------------------------- */

static void sites_fiber(void *arg)
{
    struct run *run = arg;
    connect_all(run);
    run->dir = make_dir(run, CFS_ROOT_INO, "d");
    flip_all(run, 0, MANY);
    reshape(run, true);
    pair_join(&run->pair, 0);
    cluster_set_split_rules(run->cluster, &rules_split);
    flip_all(run, MANY - FEW, MANY + FEW);
    await(run, false);
    flip_all(run, 0, FEW);
    pair_settle(&run->pair);
    EXPECT(map_of(run).split.shards == 0);
    pair_compare(&run->pair);
    end(run);
}

static bool run_part(uint64_t seed, uint32_t sites, uint32_t deaths, fiber_fn fn)
{
    struct run *run = calloc(1, sizeof *run);
    run->deaths = deaths;
    const bool passed = pair_run(&run->pair, seed, sites, fn);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    return run_part(seed, 1, 0, story_fiber) &&
           run_part(seed, 1, asked ? DEATHS_ASKED : DEATHS, deaths_fiber) &&
           run_part(seed, 2, 0, sites_fiber);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}
