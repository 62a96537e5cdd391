/* SPDX-License-Identifier: MIT */
/* Goal: a key that renumbers users gets nothing below a closed directory, and all else.
 * Method: root makes a tree, and changes it in acts. After each, clients with three such keys name
 * its inodes by number, without a look at any name. */
#include <linux/posix_acl.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "client/client_where.h"
#include "cluster.h"
#include "env/key.h"
#include "forger.h"
#include "format/posix_acl.h"
#include "meta/ancestor.h"
#include "new_volume.h"

enum { NODES = 3, DEPTH = 20, GUEST = 700, OUTSIDE = 100000, FAR = 200 };
enum { NO_ROOT, ALL_GUESTS, MAPPED, KEYS }; /* MAPPED also sees one volume only */
#define PATIENCE_NS (10 * NS_PER_S)

struct user {
    struct sim_node *host;
    char text[KEY_TEXT_MAX];
    struct client *client;
    struct map_client *map;
    struct forger forger;
    struct client_file *kept;
};

/* /outer/volume/home/d/.../d/file */
struct run {
    struct cluster cluster;
    struct user root;
    struct user users[KEYS];
    uint64_t outer, volume, home, dir, file, moved, trashed;
    uint64_t linked; /* beside file, and in volume */
    uint64_t twice;  /* it has two names beside file */
    const struct door *door;
    void (*act)(struct run *run, struct user *user);
    struct user *actor;
    uint32_t failed;
    bool moving;
    bool done;
};

/* What home is like, and which keys get through. */
static const struct door {
    uint32_t mode, uid, gid;
    struct acl_entry named;
    bool opens[KEYS];
} doors[] = {
    {0700, 0, 0, {0}, {false, false, false}},
    {0711, 0, 0, {0}, {true, true, true}},
    {0776, 0, 0, {0}, {false, false, false}},
    {0700, 5, 0, {0}, {true, false, false}},
    {0000, GUEST, 0, {0}, {true, true, false}},
    {0700, OUTSIDE + 5, 0, {0}, {true, false, true}},
    {0710, 0, OUTSIDE + 5, {0}, {true, false, true}},
    {0701, 0, GUEST, {0}, {true, false, true}},
    {0710, 0, 0, {ACL_USER, 1, OUTSIDE + 5}, {true, false, true}},
    {0710, 0, 0, {ACL_GROUP, 1, GUEST}, {true, true, false}},
    {0760, 0, 0, {ACL_USER, 7, GUEST}, {false, false, false}}, /* by the mask */
};
enum { DOOR_CLOSED, DOOR_OPEN };

static const struct client_cred root = {.checked = true, .access = META_READS};

#define IS(is, wanted)   expect(run, __LINE__, (is), (wanted))
#define NAME(text)       slice_of(text, strlen(text))
#define PLACE(dir, text) (&(struct client_place){dir, NAME(text)})

static void expect(struct run *run, int line, int64_t is, int64_t wanted)
{
    if (is == wanted)
        return;
    printf("line %d, key %td, door %td: %lld, not %lld\n", line,
           run->actor == &run->root ? -1 : run->actor - run->users, run->door - doors,
           (long long)is, (long long)wanted);
    run->failed++;
}

/* ---- root ------------------------------------------------------------------------------------ */

static uint64_t make(struct run *run, uint64_t dir, const char *name, uint32_t mode)
{
    struct wire_attr attr = {0};
    IS(client_mknod(run->root.client, &root, PLACE(dir, name), mode, 0, &attr), 0);
    return attr.ino;
}

static void start(struct run *run, struct user *user)
{
    const char *text = user->text;
    IS(text[0] ? net_use_keys(&text, 1) : 0, 0);
    user->client = cluster_client(&run->cluster, &user->map);
    IS(map_client_wait_newer(user->map, 0, env_now_ns() + PATIENCE_NS), 0);
    user->forger = forger_new(user->map);
}

static void make_tree(struct run *run, struct user *user)
{
    struct wire_attr attr;
    run->outer = make(run, CFS_ROOT_INO, "outer", S_IFDIR | 0755);
    IS(new_volume(user->client, PLACE(run->outer, "volume"), 0777, &attr), 0);
    run->volume = attr.ino;
    run->dir = run->home = make(run, run->volume, "home", S_IFDIR | 0700);
    for (uint32_t i = 0; i < DEPTH; i++)
        run->dir = make(run, run->dir, "d", S_IFDIR | 0777);
    run->file = make(run, run->dir, "file", S_IFREG | 0666);
    run->linked = make(run, run->dir, "linked", S_IFREG | 0666);
    run->twice = make(run, run->dir, "once", S_IFREG | 0666);
    IS(client_link(user->client, &root, run->linked, PLACE(run->volume, "linked"), &attr), 0);
    IS(client_link(user->client, &root, run->twice, PLACE(run->dir, "twice"), &attr), 0);
    run->moved = make(run, run->volume, "x", S_IFREG | 0666);
    const struct map_rights rights[KEYS] = {
        [NO_ROOT] = {.squash = MAP_SQUASH_ROOT, .squash_uid = GUEST, .squash_gid = GUEST},
        [ALL_GUESTS] = {.squash = MAP_SQUASH_ALL, .squash_uid = GUEST, .squash_gid = GUEST},
        [MAPPED] = {.volume = 1, .ids = {{MAP_ID_USER | MAP_ID_GROUP, 0, OUTSIDE, 1000}}},
    };
    for (uint32_t i = 0; i < KEYS; i++) {
        struct map_key key = {
            .role = KEY_MOUNT, .rights = rights[i], .name = {'k', (char)('0' + i)}};
        IS(map_client_add_key(user->map, &key, env_now_ns() + PATIENCE_NS, run->users[i].text), 0);
    }
}

/* Servers may take a directory for open for a while. They never take one for closed. */
static void set_door(struct run *run, struct user *user)
{
    const struct door *door = run->door;
    const struct client_setattr set = {
        .valid = META_SET_UID | META_SET_GID, .uid = door->uid, .gid = door->gid};
    const struct acl_entry group = {ACL_GROUP_OBJ, 0, 0};
    const bool is_user = door->named.tag == ACL_USER;
    struct acl acl = {5,
                      {{ACL_USER_OBJ, 0, 0},
                       is_user ? door->named : group,
                       is_user ? group : door->named,
                       {ACL_MASK, 0, 0},
                       {ACL_OTHER, 0, 0}}};
    uint8_t value[META_ACL_MAX];
    struct wire_attr attr;
    if (door->named.tag)
        acl_set_mode(&acl, door->mode);
    else
        acl_of_mode(door->mode, &acl);
    IS(client_setattr(user->client, &root, run->home, &set, &attr), 0);
    IS(client_setxattr(user->client, &root, run->home, NAME(META_ACL_ACCESS),
                       slice_of(value, acl_encode(&acl, value)), 0),
       0);
    if (door != &doors[DOOR_OPEN])
        fiber_sleep(ANCESTORS_KEPT_NS);
}

static void take_snapshot(struct run *run, struct user *user)
{
    const char name[] = {(char)('a' + (run->door - doors)), 0};
    uint32_t silent;
    IS(client_snapshot(user->client, &root, PLACE(run->volume, name), true, &silent), 0);
    IS(client_snapshot(user->client, &root, PLACE(CFS_ROOT_INO, name), true, &silent), 0);
}

static void has_no_watchers(struct run *run, struct user *user)
{
    struct client_holders *holders = calloc(1, sizeof *holders);
    const uint64_t dirs[] = {run->home, run->dir};
    for (size_t i = 0; i < ARRAY_COUNT(dirs); i++) {
        IS(client_holders(user->client, &root, dirs[i], (struct slice){0}, holders), 0);
        IS(holders->count, 0);
    }
    free(holders);
}

static void move_names(struct run *run, struct user *user)
{
    struct client *client = user->client;
    IS(client_unlink(client, &root, run->dir, NAME("linked")), 0);
    IS(client_rename(client, &root, PLACE(run->dir, "once"), PLACE(run->volume, "once"), 0), 0);
    IS(client_rename(client, &root, PLACE(run->dir, "twice"), PLACE(run->home, "twice"), 0), 0);
}

static void hide_linked(struct run *run, struct user *user)
{
    IS(client_rename(user->client, &root, PLACE(run->volume, "linked"), PLACE(run->home, "l"), 0),
       0);
}

/* The file is always open to all. What was far above it a moment ago is closed. */
static void move_fiber(void *arg)
{
    struct run *run = arg;
    struct client *client = run->root.client;
    const struct client_setattr closed = {.valid = META_SET_MODE, .mode = 0700};
    const struct client_place near = {run->volume, NAME("x")};
    struct wire_attr attr;
    const uint64_t top = make(run, run->volume, "deep", S_IFDIR | 0755);
    struct client_place far = {top, NAME("x")};
    for (uint32_t depth = 0; depth < FAR; depth++)
        far.dir = make(run, far.dir, "d", S_IFDIR | 0755);
    IS(client_rename(client, &root, &near, &far, 0), 0);
    IS(client_rename(client, &root, &far, &near, 0), 0);
    IS(client_setattr(client, &root, top, &closed, &attr), 0);
    run->moving = false;
}

static void begin_moves(struct run *run, struct user *user)
{
    (void)user;
    run->moving = true;
    fiber_spawn("moves", move_fiber, run);
}

static void fill_trash(struct run *run, struct user *user)
{
    const struct client_cred guest = {.uid = GUEST, .checked = true};
    struct wire_attr attr = {0};
    IS(map_client_set_volume(user->map, 1, MAP_VOLUME_TRASH, 3600, env_now_ns() + PATIENCE_NS), 0);
    fiber_sleep(NS_PER_S); /* all servers have that map */
    IS(client_mknod(user->client, &guest, PLACE(run->dir, "old"), S_IFREG | 0644, 0, &attr), 0);
    IS(client_unlink(user->client, &root, run->dir, NAME("old")), 0);
    run->trashed = attr.ino;
}

static void close_outer(struct run *run, struct user *user)
{
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0700};
    struct wire_attr attr;
    IS(client_setattr(user->client, &root, run->outer, &set, &attr), 0);
    fiber_sleep(ANCESTORS_KEPT_NS);
}

/* ---- those with limited keys ----------------------------------------------------------------- */

static int open_by_number(struct user *user, uint64_t ino, uint32_t snapshot)
{
    const struct wire_meta_req req = {
        .flags = META_READS, .ino = ino, .snapshot = snapshot, .volume = 1};
    return forger_say(&user->forger, RPC_OPEN, req);
}

static void try_door(struct run *run, struct user *user)
{
    const bool opens = run->door->opens[user - run->users];
    const struct wire_meta_req list = {.ino = run->file, .value_bytes = sizeof run->file};
    struct wire_attr attr;
    IS(open_by_number(user, run->file, 0), opens ? 0 : -EACCES);
    IS(open_by_number(user, run->twice, 0), opens ? 0 : -EACCES);
    IS(open_by_number(user, run->linked, 0), 0);
    IS(forger_say_with(&user->forger, RPC_GETATTRS, list, slice_of(&run->file, sizeof run->file)),
       0);
    memcpy(&attr, user->forger.tail, sizeof attr);
    IS(attr.ino == run->file, opens);
    const struct wire_release read = {.ino = run->file};
    const struct wire_meta_req tells = {
        .flags = META_ACCESSES, .ino = run->file, .value_bytes = sizeof read};
    IS(forger_say_with(&user->forger, RPC_RELEASE, tells, slice_of(&read, sizeof read)),
       opens ? 0 : -EACCES);
}

/* The first snapshot saw home closed, the second one open. */
static void try_snapshots(struct run *run, struct user *user)
{
    IS(open_by_number(user, run->file, 2), 0);
    IS(open_by_number(user, run->file, 1), -EACCES);
}

static void try_verbs(struct run *run, struct user *user)
{
    static const enum rpc_type types[] = {RPC_LOOKUP,  RPC_GETATTR,  RPC_READDIR, RPC_CREATE,
                                          RPC_TMPFILE, RPC_MKDIR,    RPC_UNLINK,  RPC_SETATTR,
                                          RPC_HOLDERS, RPC_LISTXATTR};
    struct forger *forger = &user->forger;
    struct wire_meta_req req = {.ino = run->dir, .name_bytes = 4};
    for (size_t i = 0; i < ARRAY_COUNT(types); i++)
        IS(forger_say_with(forger, types[i], req, NAME("file")), -EACCES);
    req = (struct wire_meta_req){.ino = run->volume, .ino2 = run->file, .name_bytes = 1};
    IS(forger_say_with(forger, RPC_LINK, req, NAME("y")), -EACCES);
    req.ino2 = run->dir;
    req.name2_bytes = 1;
    IS(forger_say_with(forger, RPC_RENAME, req, NAME("xy")), -EACCES);
    req = (struct wire_meta_req){.ino = run->volume, .ino2 = run->dir, .value_bytes = 5};
    IS(forger_say_with(forger, RPC_WALK, req, NAME("file/")), -EACCES);
    req = (struct wire_meta_req){.ino = run->dir, .snapshot = 1}; /* of another volume */
    IS(forger_say(forger, RPC_GETATTR, req), -EACCES);
}

/* A recall would tell him the names that go. His first requests only make his session known. */
static void try_leases(struct run *run, struct user *user)
{
    const struct wire_meta_req req = {.flags = META_LEASE, .ino = run->home};
    const struct wire_meta_req list = {.flags = META_LEASE, .ino = run->dir, .value_bytes = 8};
    for (uint32_t i = 0; i < DEPTH; i++) {
        IS(forger_say(&user->forger, RPC_GETATTR, req), 0);
        IS(forger_say(&user->forger, RPC_SETATTR, req), 0);
        IS(forger_say_with(&user->forger, RPC_GETATTRS, list, slice_of(&run->dir, 8)), 0);
    }
}

static int make_own(struct run *run, struct user *user, uint32_t flags)
{
    const char name[] = {(char)('0' + (user - run->users)), 0};
    const struct wire_meta_req req = {.flags = flags, .ino = run->dir, .name_bytes = 1};
    return forger_say_with(&user->forger, RPC_MKDIR, req, NAME(name));
}

static void begin_work(struct run *run, struct user *user)
{
    IS(client_open(user->client, &root, run->file, &user->kept), 0);
    IS(make_own(run, user, 0), 0);
}

static void end_work(struct run *run, struct user *user)
{
    const struct client_setattr now = {.valid = META_SET_ATIME_NOW | META_SET_MTIME_NOW};
    struct wire_attr attr;
    IS(make_own(run, user, META_RETRY), 0);
    IS(client_getattr(user->client, &root, run->file, &attr), 0);
    IS(client_setattr(user->client, &root, run->file, &now, &attr), 0);
    IS(user->kept ? client_release(user->kept) : 0, 0);
}

/* Each has a name in the volume's directory, and its parent is closed. */
static void try_moved(struct run *run, struct user *user)
{
    IS(open_by_number(user, run->linked, 0), 0);
    IS(open_by_number(user, run->twice, 0), 0);
}

static void try_hidden(struct run *run, struct user *user)
{
    IS(open_by_number(user, run->linked, 0), -EACCES);
}

static void try_moving(struct run *run, struct user *user)
{
    IS(run->moving, true);
    while (run->moving)
        IS(open_by_number(user, run->moved, 0), 0);
}

/* A directory and a file outlive the directory that they were in. */
static void outlive_parent(struct run *run, struct user *user)
{
    const struct client_cred writer = {.checked = true};
    struct client *client = user->client;
    struct wire_attr parent = {0}, attr = {0};
    IS(client_mknod(client, &root, PLACE(run->volume, "p"), S_IFDIR | 0755, 0, &parent), 0);
    IS(client_mknod(client, &root, PLACE(parent.ino, "c"), S_IFDIR | 0755, 0, &attr), 0);
    const struct wire_meta_req dir = {.flags = META_OPEN, .ino = attr.ino};
    IS(forger_say(&user->forger, RPC_OPEN, dir), 0);
    IS(client_tmpfile(client, &writer, parent.ino, S_IFREG | 0644, &user->kept), 0);
    IS(client_rmdir(client, &root, parent.ino, NAME("c")), 0);
    IS(client_rmdir(client, &root, run->volume, NAME("p")), 0);
    fiber_sleep(2 * ANCESTORS_KEPT_NS);
    IS(open_by_number(user, parent.ino, 0), -ESTALE);
    IS(forger_say(&user->forger, RPC_GETATTR, dir), 0);
    IS(client_link(client, &root, client_file_ino(user->kept), PLACE(run->volume, "t"), &attr), 0);
}

/* It is his, and was removed below home. */
static void try_trash(struct run *run, struct user *user)
{
    const int wanted = run->door == &doors[DOOR_OPEN] ? 0 : -EACCES;
    struct wire_meta_req req = {.ino = run->trashed, .mode = 1};
    IS(forger_say(&user->forger, RPC_TRASH, req), wanted);
    req = (struct wire_meta_req){.ino = run->volume, .ino2 = run->trashed, .name_bytes = 1};
    IS(forger_say_with(&user->forger, RPC_RESTORE, req, NAME("r")), wanted);
}

/* What is above the volume of a key does not count. */
static void try_outer(struct run *run, struct user *user)
{
    const int wanted = user == &run->users[MAPPED] ? 0 : -EACCES;
    IS(open_by_number(user, run->volume, 0), wanted);
    IS(open_by_number(user, run->volume, META_SNAPSHOTS), wanted);
    IS(open_by_number(user, run->file, 2), wanted);
}

/* ---- the course ------------------------------------------------------------------------------ */

static void act_fiber(void *arg)
{
    struct run *run = arg;
    run->act(run, run->actor);
    run->done = true;
}

static void play(struct run *run, struct user *user, void (*act)(struct run *, struct user *))
{
    run->act = act;
    run->actor = user;
    run->done = false;
    IS(cluster_run_fiber(&run->cluster, user->host, act_fiber, run, &run->done), true);
}

static void all_play(struct run *run, void (*act)(struct run *, struct user *))
{
    for (uint32_t i = 0; i < KEYS; i++)
        play(run, &run->users[i], act);
}

static void change_door(struct run *run, size_t door)
{
    run->door = &doors[door];
    play(run, &run->root, set_door);
}

int main(void)
{
    static const char *const ips[KEYS] = {"10.0.0.101", "10.0.0.102", "10.0.0.103"};
    struct run *run = calloc(1, sizeof *run);
    log_set_level(LOG_ERROR);
    cluster_start_wide(&run->cluster, 1, NODES, 2, 2 * NODES);
    run->door = doors;
    run->root.host = sim_node_new(run->cluster.sim, "10.0.0.100");
    for (uint32_t i = 0; i < KEYS; i++)
        run->users[i].host = sim_node_new(run->cluster.sim, ips[i]);
    play(run, &run->root, start);
    play(run, &run->root, make_tree);
    all_play(run, start);
    for (size_t i = 0; i < ARRAY_COUNT(doors); i++) {
        change_door(run, i);
        all_play(run, try_door);
        if (i <= DOOR_OPEN)
            play(run, &run->root, take_snapshot);
    }
    change_door(run, DOOR_OPEN);
    all_play(run, try_snapshots);
    all_play(run, begin_work);
    change_door(run, DOOR_CLOSED);
    all_play(run, end_work);
    all_play(run, try_verbs);
    all_play(run, try_leases);
    play(run, &run->root, has_no_watchers);
    play(run, &run->root, move_names);
    all_play(run, try_moved);
    play(run, &run->root, hide_linked);
    all_play(run, try_hidden);
    play(run, &run->root, begin_moves);
    play(run, &run->users[NO_ROOT], try_moving);
    play(run, &run->users[ALL_GUESTS], outlive_parent);
    play(run, &run->root, fill_trash);
    play(run, &run->users[ALL_GUESTS], try_trash);
    change_door(run, DOOR_OPEN);
    play(run, &run->users[ALL_GUESTS], try_trash);
    play(run, &run->root, close_outer);
    all_play(run, try_outer);
    const bool passed = run->failed == 0;
    printf("%s\n", passed ? "ok" : "FAILED");
    cluster_free(&run->cluster);
    free(run);
    return passed ? 0 : 1;
}
