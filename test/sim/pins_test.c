/* SPDX-License-Identifier: MIT */
/* Goal: a pinner hears of an inode before it is deleted, and what it pins stays. All else goes, and
 * soon (meta/pins.c).
 * Method: scenes, each on a cluster of its own. A command makes and removes inodes. Two mounts have
 * an adapter that counts what it is told, and pins what the scene wants. In the end the offline
 * check counts inodes and orphans, and compares the usage. The random part is in pins_storm.c.
 * Virtual time; arguments: seeds. */
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "client/client_quota.h"
#include "client/client_volume.h"
#include "map/admin.h"
#include "pins_run.h"
#include "pins_storm.h"
#include "place.h"

/* ---- what is told ---------------------------------------------------------------------------- */

static void kinds(struct run *run)
{
    begin_all(run);
    make_kinds(run, CFS_ROOT_INO);
    run->items[0].wanted[1] = run->items[1].wanted[1] = true;
    remove_all(run);
    await_unpinned(run, SOON_NS);
    for (const struct item *item = first(run); item < end(run); item++) { /* N5 */
        const struct client_setattr set = {.valid = META_SET_MTIME_NOW};
        struct wire_attr attr;
        EXPECT(client_getattr(run->client, &root, item->ino, &attr) == -ESTALE);
        EXPECT(client_setattr(run->client, &root, item->ino, &set, &attr) == -ESTALE);
    }
    see_out(run);
    expect_told(run, 0, 1);
    expect_told(run, 1, 1);
}

/* A rename replaces one, from a directory of another group perhaps. One has a second name. */
static void other_ways(struct run *run)
{
    const struct client_place second = place_in_root("second");
    struct wire_attr attr;
    begin_all(run);
    const struct item *dir = make(run, CFS_ROOT_INO, DIRECTORY);
    struct item *mover = make(run, dir->ino, SMALL), *victim = make(run, CFS_ROOT_INO, SMALL);
    const struct client_place from = place_in(dir->ino, mover->name);
    const struct client_place to = place_in_root(victim->name);
    mover->wanted[0] = victim->wanted[1] = true;
    CHECK(client_link(run->client, &root, mover->ino, &second, &attr));
    CHECK(client_rename(run->client, &root, &from, &to, 0));
    CHECK(client_unlink(run->client, &root, to.dir, to.name));
    remove_by(run, run->client, dir);
    AWAIT(is_gone(run, dir) && victim->told[1] == 1, SOON_NS);
    EXPECT(mover->told[0] == 0);
    CHECK(client_unlink(run->client, &root, second.dir, second.name));
    see_out(run);
    expect_told(run, 0, 1);
}

static void open_ones(struct run *run)
{
    struct client_file *files[3] = {0};
    begin_all(run);
    for (uint32_t i = 0; i < 2; i++)
        CHECK(client_open(run->client, &root, make(run, CFS_ROOT_INO, SMALL + i)->ino, &files[i]));
    remove_all(run);
    CHECK(client_tmpfile(run->client, &root, CFS_ROOT_INO, S_IFREG | 0644, &files[2]));
    if (run->failed)
        return;
    item_known(run, item_add(run, 0, LARGE), client_file_ino(files[2]));
    fill(run, run->client, client_file_ino(files[2]), LARGE_BYTES); /* it was small at first */
    fiber_sleep(3 * TERM_NS);
    expect_told(run, 0, 0);
    for (uint32_t i = 0; i < 3; i++) {
        run->items[i].wanted[0] = true;
        CHECK(client_release(files[i]));
    }
    see_out(run);
    expect_told(run, 0, 1);
}

static void name_first(struct mount *mount)
{
    struct run *run = mount->run;
    const struct client_place place = place_in_root(first(run)->name);
    struct wire_attr attr;
    CHECK(client_link(mount->client, &root, first(run)->ino, &place, &attr));
}

/* A file without a name gets one while a round tells of it, and loses it again. The second mount
 * has answered before, and has got the inode since. */
static void named_again(struct run *run)
{
    struct client_file *file = NULL;
    begin_all(run);
    CHECK(client_tmpfile(run->client, &root, CFS_ROOT_INO, S_IFREG | 0644, &file));
    if (run->failed)
        return;
    struct item *item = item_add(run, CFS_ROOT_INO, EMPTY);
    item_known(run, item, client_file_ino(file));
    run->mounts[0].dawdles = true;
    CHECK(client_release(file));
    AWAIT(item->told[1] == 1, SOON_NS);
    on(run, 1, name_first);
    item->wanted[1] = true;
    remove_all(run);
    fiber_sleep(10 * TICK_NS);
    run->mounts[0].dawdles = false;
    see_out(run);
}

static void work_alone(struct mount *mount)
{
    struct run *run = mount->run;
    const struct item *dir = make_by(run, mount->client, CFS_ROOT_INO, DIRECTORY, 0);
    uint32_t local = 0;
    for (uint32_t i = 0; i < 20 * KINDS; i++) {
        struct item *item = make_by(run, mount->client, dir->ino, i % KINDS, 0);
        item->wanted[0] = i % 2;
        local += delegated_is_ours(mount->client, item->ino);
        remove_by(run, mount->client, item);
    }
    remove_by(run, mount->client, dir);
    EXPECT(local > 0);
}

/* Servers hear of an inode and of its removal in one batch. */
static void delegated(struct run *run)
{
    run->mounts[0].options.delegates = true;
    begin_all(run);
    on(run, 0, work_alone);
    see_out(run);
    expect_told(run, 0, 1);
}

/* ---- keys ------------------------------------------------------------------------------------ */

static void give_key(struct run *run, struct mount *mount, uint32_t volume)
{
    const struct map_key key = {.role = KEY_MOUNT, .name = "tenant", .rights.volume = volume};
    CHECK(map_client_add_key(run->map, &key, env_now_ns() + PATIENCE_NS, mount->key));
    fiber_sleep(NS_PER_S); /* all servers have that map */
}

static void tenant(struct run *run)
{
    uint32_t id;
    const uint64_t own = make_volume(run, "own", &id),
                   other = make_volume(run, "other", &(uint32_t){0});
    give_key(run, &run->mounts[0], id);
    begin_all(run);
    make_kinds(run, own);
    remove_all(run);
    see_out(run);
    expect_told(run, 0, 1);
    const uint32_t messages = run->mounts[0].messages;
    for (uint32_t silent = 0; silent < 2; silent++) {
        run->first = run->count;
        sim_pause(run->mounts[0].host, silent);
        for (uint32_t i = 0; i < 2 * KINDS; i++)
            (void)make(run, i % 2 ? other : CFS_ROOT_INO, i / 2);
        remove_all(run);
        await_unpinned(run, SOON_NS);
        expect_told(run, 1, 1);
    }
    sim_pause(run->mounts[0].host, false);
    fiber_sleep(SOON_NS);
    EXPECT(run->mounts[0].messages == messages);
}

/* N3, N4. Each round has orphans of a silent tenant, too. */
static void silent_tenant(struct run *run)
{
    uint32_t id;
    const uint64_t own = make_volume(run, "own", &id);
    const uint64_t dirs[2] = {own, make(run, CFS_ROOT_INO, DIRECTORY)->ino};
    give_key(run, &run->mounts[0], id);
    begin_all(run);
    sim_pause(run->mounts[0].host, true);
    for (uint32_t i = 0; i < 3 * KINDS; i++) {
        const struct item *items[] = {make(run, dirs[0], DIRECTORY), make(run, dirs[0], DIRECTORY),
                                      make(run, dirs[1], DIRECTORY)}; /* they are in all groups */
        for (uint32_t j = 0; j < ARRAY_COUNT(items); j++)
            remove_by(run, run->client, items[j]);
        AWAIT(is_gone(run, items[2]), SOON_NS);
        EXPECT(!is_gone(run, items[1]));
    }
    remove_by(run, run->client, first(run));
    await_unpinned(run, TERM_NS + SOON_NS);
    sim_pause(run->mounts[0].host, false);
}

static uint64_t calls_of(const struct mount *mount)
{
    struct rpc_stats stats;
    rpc_stats(mount->client->rpc, &stats);
    return stats.calls;
}

/* Its mount hears no more, is not waited for, and does not ask without a pause. */
static void revoked(struct run *run)
{
    struct key_owner owner = {0};
    give_key(run, &run->mounts[0], 0);
    begin_all(run);
    CHECK(key_read(run->mounts[0].key, &owner));
    CHECK(map_client_revoke_key(run->map, owner.number, env_now_ns() + PATIENCE_NS));
    fiber_sleep(3 * TERM_NS);
    const uint64_t calls = calls_of(&run->mounts[0]);
    fiber_sleep(NS_PER_S);
    EXPECT(calls_of(&run->mounts[0]) - calls < 100);
    (void)make(run, CFS_ROOT_INO, EMPTY);
    remove_all(run);
    await_unpinned(run, SOON_NS);
    expect_told(run, 0, 0);
}

/* ---- mounts that are away -------------------------------------------------------------------- */

static void reset_all(struct run *run)
{
    for (uint32_t i = 0; i < NODES; i++)
        sim_reset_conns(run->mounts[0].host, run->cluster.members[i].sim_node);
}

/* Its connections break before a round, and then in one. */
static void cut(struct run *run)
{
    struct mount *mount = &run->mounts[0];
    begin_all(run);
    make_kinds(run, CFS_ROOT_INO);
    cluster_cut_off(&run->cluster, mount->host, true);
    reset_all(run);
    remove_all(run);
    fiber_sleep(SOON_NS);
    EXPECT(mount->messages == 0 && run->mounts[1].messages > 0);
    cluster_cut_off(&run->cluster, mount->host, false);
    see_out(run);

    run->first = run->count;
    make(run, CFS_ROOT_INO, SMALL)->wanted[0] = mount->dawdles = true;
    mount->messages = 0;
    remove_all(run);
    AWAIT(mount->messages == 1, SOON_NS);
    reset_all(run);
    AWAIT(mount->messages == 2, SOON_NS);
    mount->dawdles = false;
    see_out(run);
}

/* Servers have forgotten it by the time it is back. */
static void cut_for_long(struct run *run)
{
    on(run, 0, begin);
    cluster_cut_off(&run->cluster, run->mounts[0].host, true);
    reset_all(run);
    fiber_sleep(GRACE_NS);
    remove_by(run, run->client, make(run, CFS_ROOT_INO, EMPTY));
    EXPECT(is_gone(run, &run->items[run->first++])); /* with its name: there is no pinner */
    cluster_cut_off(&run->cluster, run->mounts[0].host, false);
    fiber_sleep(3 * NS_PER_S);
    on(run, 1, begin);
    make_kinds(run, CFS_ROOT_INO);
    remove_all(run);
    see_out(run);
}

static void look_all_up(struct mount *mount)
{
    struct run *run = mount->run;
    for (struct item *item = first(run); item < end(run); item++) {
        const struct slice name = place_in_root(item->name).name;
        CHECK(client_lookup(mount->client, &root, item->dir, name, &(struct wire_attr){0}));
    }
}

/* N8 */
static void new_mount(struct run *run)
{
    make_kinds(run, CFS_ROOT_INO);
    run->mounts[0].stumbles = true;
    on(run, 0, begin);
    on(run, 0, look_all_up);
    remove_all(run);
    see_out(run);
}

/* A kernel gives its programs a directory without asking, if it may keep the name. */
static void make_dirs(struct mount *mount)
{
    struct run *run = mount->run;
    for (uint32_t i = 0; i < 12; i++) {
        struct item *item = item_add(run, CFS_ROOT_INO, DIRECTORY);
        const struct client_place place = place_in_root(item->name);
        struct wire_attr attr = {0};
        CHECK(client_mknod(mount->client, &root, &place, S_IFDIR | 0755, 0, &attr));
        item_known(run, item, attr.ino);
        item->wanted[0] = attr.flags & ATTR_NAME_LEASED;
    }
}

/* N8. Other servers than the one that is asked get these. */
static void new_mount_makes(struct run *run)
{
    run->mounts[0].stumbles = true;
    on(run, 0, begin);
    on(run, 0, make_dirs);
    remove_all(run);
    see_out(run);
}

/* Its process dies in a round. The next one has no adapter at first. */
static void replaced(struct run *run)
{
    struct mount *mount = &run->mounts[0];
    mount->options.kept = cluster_kept_new(4711);
    mount->options.true_root = true;
    begin_all(run);
    make_kinds(run, CFS_ROOT_INO);
    mount->dawdles = true;
    remove_all(run);
    AWAIT(mount->messages > 0, SOON_NS);
    sim_node_crash(mount->host);
    fiber_sleep(SOON_NS);
    sim_node_restart(mount->host);
    mount->dawdles = false;
    mount->late_ns = SOON_NS;
    on(run, 0, begin);
    see_out(run);
}

static uint64_t removal_ns(struct run *run)
{
    const struct item *item = make(run, CFS_ROOT_INO, EMPTY);
    const uint64_t begun_ns = env_now_ns();
    remove_by(run, run->client, item);
    AWAIT(is_gone(run, item), 3 * TERM_NS);
    return env_now_ns() - begun_ns;
}

static void leave(struct mount *mount)
{
    client_leave(mount->client);
}

static void silent(struct run *run)
{
    begin_all(run);
    sim_pause(run->mounts[1].host, true);
    for (uint32_t i = 0; i < 2; i++) {
        const uint64_t ns = removal_ns(run);
        EXPECT(ns >= META_LEASE_NS && ns < TERM_NS + SOON_NS);
    }
    sim_node_crash(run->mounts[1].host);
    EXPECT(removal_ns(run) < TERM_NS + SOON_NS);
    fiber_sleep(SOON_NS);
    EXPECT(removal_ns(run) < SOON_NS);
    expect_told(run, 0, 1);
    on(run, 0, leave);
    reset_all(run); /* it does not come back for that */
    fiber_sleep(SOON_NS);
    sim_pause(run->mounts[0].host, true);
    struct item *last = make(run, CFS_ROOT_INO, EMPTY);
    remove_by(run, run->client, last);
    EXPECT(is_gone(run, last));
}

/* ---- servers that go ------------------------------------------------------------------------- */

static void harm(struct run *run)
{
    const uint32_t node = primary(run);
    const enum fault fault = run->scene->fault;
    if (fault == HAND_OVER)
        pins_hand_over(&run->cluster, node);
    if (fault == POWER_LOSS)
        cluster_power_off(&run->cluster, node);
    else
        cluster_crash(&run->cluster, node);
    run->mounts[0].dawdles = run->mounts[1].dawdles = false;
    if (fault != RESTART)
        fiber_sleep(GRACE_NS + META_SESSION_GRACE_NS);
    cluster_restart(&run->cluster, node);
    cluster_await_sync(&run->cluster, run->map);
}

/* One inode is pinned by then, a round tells of a second one, and the others wait for theirs. */
static void server_goes(struct run *run)
{
    begin_all(run);
    struct item *pinned = make(run, CFS_ROOT_INO, LARGE), *told = make(run, CFS_ROOT_INO, SMALL);
    pinned->wanted[0] = told->wanted[0] = true;
    make_kinds(run, CFS_ROOT_INO);
    remove_by(run, run->client, pinned);
    AWAIT(pinned->pins[0] != NULL, SOON_NS);
    fiber_sleep(SOON_NS);
    run->mounts[0].dawdles = true;
    remove_by(run, run->client, told);
    AWAIT(run->mounts[0].messages == 2, SOON_NS);
    run->first = 2;
    remove_all(run);
    run->first = 0;
    harm(run);
    see_out(run);

    run->first = run->count; /* whoever leads now knows the pinners */
    make_kinds(run, CFS_ROOT_INO);
    remove_all(run);
    see_out(run);
}

static void isolate_servers(struct run *run, bool isolated)
{
    for (uint32_t i = 0; i < NODES; i++)
        sim_isolate(run->cluster.members[i].sim_node, isolated);
}

/* Afterwards nothing is cut off. Primaries stay, and have a new grace. */
static void outage(struct run *run, uint64_t ns)
{
    isolate_servers(run, true);
    fiber_sleep(ns);
    isolate_servers(run, false);
    cluster_cut_off(&run->cluster, run->mounts[0].host, false);
}

/* The whole network fails as a round begins. The primary stays, and has to tell them again. It
 * notices by its lease, so that happens at several moments between two heartbeats. */
static void network_fails(struct run *run)
{
    begin_all(run);
    for (uint32_t turn = 0; turn < 6; turn++) {
        run->first = run->count;
        make(run, CFS_ROOT_INO, SMALL)->wanted[0] = true;
        fiber_sleep(sim_random_u64(run->cluster.sim) % NS_PER_S);
        cluster_cut_off(&run->cluster, run->mounts[0].host, true);
        remove_all(run);
        outage(run, GRACE_NS);
        see_out(run);
    }
}

/* N6. The primary is cut off in a round, and mostly keeps its lease. The mount needs less than a
 * term after that. */
static void short_outage(struct run *run)
{
    struct mount *mount = &run->mounts[0];
    begin_all(run);
    for (uint32_t turn = 0; turn < 4; turn++) {
        struct sim_node *server = run->cluster.members[primary(run)].sim_node;
        run->first = run->count;
        make(run, CFS_ROOT_INO, SMALL)->wanted[0] = mount->dawdles = true;
        fiber_sleep(sim_random_u64(run->cluster.sim) % NS_PER_S);
        mount->messages = 0;
        remove_all(run);
        AWAIT(mount->messages > 0, SOON_NS);
        sim_isolate(server, true);
        fiber_sleep(TERM_NS / 2);
        sim_isolate(server, false);
        fiber_sleep(TERM_NS - SOON_NS);
        mount->dawdles = false;
        see_out(run);
    }
}

/* N7. An inode is pinned. Then the network fails for longer than a session lasts, and the mount
 * comes back last. Its requests race with its PINNER, so that happens several times. */
static void pinned_outage(struct run *run)
{
    begin_all(run);
    for (uint32_t turn = 0; turn < 6; turn++) {
        run->first = run->count;
        struct item *item = make(run, CFS_ROOT_INO, SMALL);
        item->wanted[0] = true;
        remove_all(run);
        AWAIT(item->pins[0] != NULL, SOON_NS);
        fiber_sleep(SOON_NS + sim_random_u64(run->cluster.sim) % NS_PER_S);
        cluster_cut_off(&run->cluster, run->mounts[0].host, true);
        isolate_servers(run, true);
        fiber_sleep(GRACE_NS + NS_PER_S + sim_random_u64(run->cluster.sim) % NS_PER_S);
        isolate_servers(run, false);
        cluster_cut_off(&run->cluster, run->mounts[0].host, true);
        fiber_sleep(2 * TERM_NS);
        cluster_cut_off(&run->cluster, run->mounts[0].host, false);
        if (turn % 2)
            on(run, 0, use);
        fiber_sleep(GRACE_NS);
        see_out(run);
    }
}

/* All are removed in the grace of their primary, so they are told at once. */
static void many(struct run *run)
{
    begin_all(run);
    for (uint32_t i = 0; i < MANY; i++) {
        const uint32_t uid = i < MANY / 8 ? i % OWNERS : 0;
        make_by(run, run->client, CFS_ROOT_INO, i % 64 ? EMPTY : SYMLINK, uid)->wanted[0] =
            i % 500 == 0;
    }
    outage(run, TERM_NS);
    remove_all(run);
    EXPECT(run->mounts[0].messages == 0);
    see_out(run);
    expect_told(run, 0, 1);
    EXPECT(run->mounts[0].longest == REMOVED_INOS_MAX);
}

/* ---- other features -------------------------------------------------------------------------- */

static bool is_split(struct run *run, uint64_t dir)
{
    const struct client_cred passer = {.checked = true, .passes = true};
    struct wire_attr attr = {0};
    CHECK(client_getattr(run->client, &passer, dir, &attr));
    return attr.flags & ATTR_SPLIT;
}

static void split(struct run *run)
{
    static const struct split_rules rules = {
        .large = 16, .hot = UINT32_MAX, .calm_ns = 3600 * NS_PER_S, .batch = 8};
    cluster_set_split_rules(&run->cluster, &rules);
    begin_all(run);
    struct item *dirs[2] = {make(run, CFS_ROOT_INO, DIRECTORY), make(run, CFS_ROOT_INO, DIRECTORY)};
    run->first = 2;
    for (uint32_t i = 0; i < 120; i++)
        make(run, dirs[i % 2]->ino, EMPTY)->wanted[1] = i % 7 == 0;
    AWAIT(is_split(run, dirs[0]->ino) && is_split(run, dirs[1]->ino), PATIENCE_NS);
    remove_all(run);
    run->first = 0;
    dirs[0]->wanted[0] = true;
    remove_by(run, run->client, dirs[0]);
    remove_by(run, run->client, dirs[1]);
    see_out(run);
    expect_told(run, 0, 1);
}

static void trash(struct run *run)
{
    uint32_t id;
    const uint64_t dir = make_volume(run, "volume", &id);
    CHECK(map_client_set_volume(run->map, id, MAP_VOLUME_TRASH, 3600, env_now_ns() + PATIENCE_NS));
    fiber_sleep(NS_PER_S); /* all servers have that map */
    begin_all(run);
    make_kinds(run, dir);
    remove_all(run);
    fiber_sleep(3 * TERM_NS);
    EXPECT(run->items[2 * SMALL].told[0] == 0);
    CHECK(map_client_set_volume(run->map, id, MAP_VOLUME_TRASH, 0, env_now_ns() + PATIENCE_NS));
    AWAIT(run->items[2 * SMALL].told[0] == 1, 10 * PATIENCE_NS);
    see_out(run);
    expect_told(run, 0, 1);
}

static uint64_t find(struct run *run, uint64_t dir, const char *name)
{
    struct wire_attr attr = {0};
    CHECK(client_lookup(run->client, &root, dir, place_in(dir, name).name, &attr));
    return attr.ino;
}

/* The inodes of a volume go, and then those of its clone. The snapshot keeps its own. */
static void cloned(struct run *run)
{
    const struct client_place shot = place_in(make_volume(run, "volume", &(uint32_t){0}), "shot");
    const struct client_place place = place_in_root("clone");
    struct wire_attr clone = {0};
    uint32_t silent_count;
    begin_all(run);
    make_kinds(run, shot.dir);
    CHECK(client_snapshot(run->client, &root, &shot, true, &silent_count));
    const uint64_t past = find(run, find(run, shot.dir, ".snapshots"), "shot");
    CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &clone));
    CHECK(client_clone(run->client, &root, &clone, past, env_now_ns() + PATIENCE_NS));
    run->stay++;
    remove_all(run);
    see_out(run);
    run->first = run->count;
    for (uint32_t i = 0; i < run->first; i++) {
        struct item *item = item_add(run, clone.ino, run->items[i].kind);
        memcpy(item->name, run->items[i].name, sizeof item->name);
        item_known(run, item, find(run, clone.ino, item->name));
        item->wanted[0] = i % 2;
    }
    remove_all(run);
    see_out(run);
    run->first = 0;
    expect_told(run, 0, 1);
    for (struct item *item = first(run); item < end(run); item++)
        (void)find(run, past, item->name);
}

/* One record would delete files of many directories, and save all their bytes for a snapshot. */
static void bulky(struct run *run)
{
    enum { DIRS = 100, FILES = 600 };
    const struct client_place shot = place_in_root("shot");
    uint32_t silent_count;
    begin_all(run);
    for (uint32_t i = 0; i < DIRS; i++)
        (void)make(run, CFS_ROOT_INO, DIRECTORY);
    for (uint32_t i = 0; i < FILES; i++) {
        const uint64_t dir = i % 2 ? CFS_ROOT_INO : run->items[i / 2 % DIRS].ino;
        fill(run, run->client, make(run, dir, EMPTY)->ino, META_INLINE_MAX);
    }
    client_flush_all(run->client);
    CHECK(client_snapshot(run->client, &root, &shot, true, &silent_count));
    outage(run, TERM_NS);
    for (uint32_t i = run->count; i-- > 0;)
        remove_by(run, run->client, &run->items[i]);
    see_out(run);
    expect_told(run, 0, 1);
}

/* What was just removed does not count, also while a silent mount holds up its round. */
static void quota(struct run *run)
{
    const struct quota_amount most = {QUOTA_NO_LIMIT, 4};
    struct quota_id whose = {.kind = QUOTA_VOLUME};
    struct wire_attr attr;
    const uint64_t dir = make_volume(run, "volume", &whose.volume);
    const struct client_place more = place_in(dir, "more");
    CHECK(client_quota_set(run->client, &root, &whose, &most));
    CHECK(map_client_set_volume(run->map, whose.volume, MAP_VOLUME_LIMITS, 1,
                                env_now_ns() + PATIENCE_NS));
    fiber_sleep(NS_PER_S); /* all servers have that map */
    begin_all(run);
    for (uint32_t i = 1; i < most.inodes; i++)
        (void)make(run, dir, EMPTY);
    for (uint32_t i = 0; i < 12; i++) {
        EXPECT(client_mknod(run->client, &root, &more, S_IFREG, 0, &attr) == -EDQUOT);
        sim_pause(run->mounts[1].host, i >= 8);
        remove_by(run, run->client, &run->items[run->first++]);
        (void)make(run, dir, i % 2 ? EMPTY : DIRECTORY);
    }
    sim_pause(run->mounts[1].host, false);
    remove_all(run);
    see_out(run);
}

/* ---- all ------------------------------------------------------------------------------------- */

static const struct scene scenes[] = {
    {.name = "kinds", .play = kinds},
    {.name = "other ways", .play = other_ways},
    {.name = "open ones", .play = open_ones},
    {.name = "named again", .play = named_again},
    {.name = "delegated", .play = delegated},
    {.name = "tenant", .play = tenant},
    {.name = "silent tenant", .play = silent_tenant},
    {.name = "revoked", .play = revoked},
    {.name = "cut", .play = cut},
    {.name = "cut for long", .play = cut_for_long},
    {.name = "new mount", .play = new_mount},
    {.name = "new mount makes", .play = new_mount_makes},
    {.name = "replaced", .play = replaced},
    {.name = "silent", .play = silent},
    {.name = "crash", .play = server_goes, .fault = CRASH},
    {.name = "power loss", .play = server_goes, .fault = POWER_LOSS},
    {.name = "restart", .play = server_goes, .fault = RESTART},
    {.name = "handover", .play = server_goes, .fault = HAND_OVER},
    {.name = "network fails", .play = network_fails},
    {.name = "short outage", .play = short_outage},
    {.name = "pinned outage", .play = pinned_outage},
    {.name = "split", .play = split},
    {.name = "trash", .play = trash},
    {.name = "cloned", .play = cloned},
    {.name = "bulky", .play = bulky},
    {.name = "quota", .play = quota},
    {.name = "many", .play = many},
};

static bool run_seed(uint64_t seed, bool asked)
{
    const char *only = getenv("CFS_SCENE");
    bool passed = true;
    (void)asked;
    for (uint32_t i = 0; i < ARRAY_COUNT(scenes); i++) {
        if (!only || strcmp(only, scenes[i].name) == 0)
            passed &= play(seed, &scenes[i]);
    }
    return ((only && strcmp(only, "storm") != 0) || pins_storm(seed)) && passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
