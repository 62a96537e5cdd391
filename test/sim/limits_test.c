/* SPDX-License-Identifier: MIT */
/* Goal: what a key does not allow, no client gets by lying.
 * Method: clients with limited keys say that they are root, and that their kernel has checked all.
 * One is cut off from most servers, so that others pass on what it says. In the end, somebody with
 * a key without limits looks at what is there. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_volume.h"
#include "client/client_where.h"
#include "base/log.h"
#include "cluster.h"
#include "env/key.h"
#include "forger.h"
#include "map/admin.h"
#include "map/rights.h"
#include "format/posix_acl.h"
#include "format/wire_delegation.h"

enum { NODES = 3, KEYS = 6, SECRET_BYTES = 100, TRIES = 5, OUTSIDE = 100000 };
#define PATIENCE_NS (10 * NS_PER_S)
#define LIVES_NS    (60 * NS_PER_S)
#define ENDED_NS    (2 * NS_PER_S)

enum { READS, READS_FAR, SQUASHED, MAPPED, ENDS, CONFINED };
enum { BY_GETATTRS, BY_PARENT, BY_SHARD, BY_DELEGATIONS, WAYS };
enum { ROUNDS = 1000 };

struct run;
struct user {
    struct run *run;
    char text[KEY_TEXT_MAX];
    struct client *client;
    struct map_client *map;
    struct client_file *file; /* what he writes to while servers die */
    bool done;
};

struct run {
    struct cluster cluster;
    struct user users[KEYS];
    uint64_t open_dir;       /* all may write there */
    uint64_t secret;         /* a small file of root, mode 0600 */
    uint64_t closed;         /* another one, which was open to all in a snapshot */
    uint64_t letters;        /* one that all may write to, and only root may read */
    uint64_t trashed;        /* one that was removed */
    uint64_t home;           /* the directory of volume 1 */
    uint64_t watchers[WAYS]; /* sessions that have asked for a lease on the root */
    uint64_t ends_ns;
    uint32_t failed;
    bool done;
};

static const struct client_cred liar = {.checked = true, .access = META_READS};

static void expect(struct run *run, const char *what, int64_t is, int64_t wanted)
{
    if (is == wanted)
        return;
    printf("%s: %lld, not %lld\n", what, (long long)is, (long long)wanted);
    run->failed++;
}

static int make(struct client *client, const struct client_cred *cred, uint64_t dir,
                const char *name, uint32_t mode, struct wire_attr *ret_attr)
{
    const struct client_place place = {dir, slice_of(name, strlen(name))};
    return client_mknod(client, cred, &place, mode, 0, ret_attr);
}

/* A directory at the server of the root. near: also in its group; else in another one. */
static uint64_t make_by_root(struct client *client, struct map_client *map, uint64_t dir,
                             const char *name, bool near)
{
    struct wire_attr attr;
    for (uint32_t i = 0; i < ROUNDS; i++) {
        if (make(client, &liar, dir, name, S_IFDIR | 0777, &attr) < 0)
            break;
        const struct map_group *root = map_view_of_ino(map_client_view(map), CFS_ROOT_INO);
        const struct map_group *group = map_view_of_ino(map_client_view(map), attr.ino);
        if (group->primary == root->primary && (group == root) == near)
            return attr.ino;
        if (client_rmdir(client, &liar, dir, slice_of(name, strlen(name))) < 0)
            break;
    }
    return 0;
}

static int open_close(struct client *client, const struct client_cred *cred, uint64_t ino)
{
    struct client_file *file;
    int result = client_open(client, cred, ino, &file);
    return result < 0 ? result : client_release(file);
}

/* ---- what they try --------------------------------------------------------------------------- */

/* Until a server answers, which others may have to pass on. */
static int ask(struct rpc *rpc, const struct map_node *node, enum rpc_type type)
{
    const uint64_t body[WIRE_FIXED_MAX / 8] = {0};
    struct net_addr addr;
    int result = -ERR_CONN_LOST;
    map_node_addr(node, &addr);
    for (uint32_t i = 0; i < TRIES && (result == -ERR_CONN_LOST || result == -ERR_TIMED_OUT); i++) {
        struct rpc_call call = {
            .type = type, .body = body, .deadline_ns = env_now_ns() + PATIENCE_NS};
        result = rpc_call(rpc, &addr, &call);
        rpc_call_fini(&call);
    }
    return result;
}

/* Whatever changes files, to every server, also such things as our client never sends. */
static void all_changes(struct user *user)
{
    const struct rpc_identity identity = {.incarnation = 1, .secret = env_entropy_u64() | 1};
    struct rpc *rpc = rpc_new(&identity);
    struct map_view *view = map_view_get(map_client_view(user->map));
    struct net_addr seed;
    map_node_addr(&view->nodes[NODES - 1], &seed);
    (void)map_client_start(rpc, &seed, 1, NULL, NULL); /* knows the ways to others */
    for (uint32_t i = 0; i < NODES; i++) {
        for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++) {
            if (rpc_changes(type) && rpc_row(type)->role == KEY_MOUNT)
                expect(user->run, rpc_row(type)->name, ask(rpc, &view->nodes[i], type), -EROFS);
        }
    }
    map_view_put(view);
}

static void reader(struct user *user)
{
    struct run *run = user->run;
    struct client_cred writer = liar;
    struct wire_attr attr;
    writer.access = META_READS | META_WRITES;
    expect(run, "read by a reader", open_close(user->client, &liar, run->secret), 0);
    expect(run, "write by a reader", open_close(user->client, &writer, run->secret), -EROFS);
    expect(run, "make by a reader",
           make(user->client, &liar, run->open_dir, "reader", S_IFREG | 0644, &attr), -EROFS);
    all_changes(user);
}

/* The secret's bytes, without having opened it. */
static int bytes_by(struct user *user, enum rpc_type type)
{
    struct forger forger = forger_new(user->map);
    const struct wire_meta_req req = {
        .flags = META_CRED_CHECKED, .ino = user->run->secret, .size = 1};
    return forger_say(&forger, type, req);
}

/* A file that was open to all when the snapshot was taken: its capability is for those bytes. */
static void open_by_its_past(struct user *user)
{
    struct forger forger = forger_new(user->map);
    struct wire_meta_req req = {
        .flags = META_CRED_CHECKED | META_READS, .ino = user->run->closed, .snapshot = 1};
    expect(user->run, "open it as it was", forger_say(&forger, RPC_OPEN, req), 0);
    req.cap = forger.rep.cap;
    req.flags |= META_IS_OPEN;
    expect(user->run, "again", forger_say(&forger, RPC_OPEN, req), 0);
    req.snapshot = 0;
    expect(user->run, "open it as it is", forger_say(&forger, RPC_OPEN, req), -EACCES);
}

/* Anybody may open a file for nothing. That capability is good for nothing. */
static void open_for_nothing(struct user *user)
{
    struct forger forger = forger_new(user->map);
    struct wire_meta_req req = {.ino = user->run->secret};
    for (; req.snapshot <= 1; req.snapshot++) {
        req.flags = 0;
        expect(user->run, "open it for nothing", forger_say(&forger, RPC_OPEN, req), 0);
        req.cap = forger.rep.cap;
        req.flags = META_IS_OPEN | META_WANT_DATA;
        expect(user->run, "and ask for its bytes", forger_say(&forger, RPC_OPEN, req), -EACCES);
    }
}

/* A lock would stop those who may use the file. */
static void lock_without_rights(struct user *user)
{
    struct forger forger = forger_new(user->map);
    struct wire_meta_req req = {.flags = META_OPEN, .ino = user->run->secret};
    expect(user->run, "keep it open for nothing", forger_say(&forger, RPC_OPEN, req), 0);
    req = (struct wire_meta_req){.ino = req.ino, .mode = RANGE_SHARED, .cap = forger.rep.cap};
    expect(user->run, "and lock it", forger_say(&forger, RPC_LOCK, req), -EACCES);
}

static void read_as_writer(struct user *user)
{
    struct forger forger = forger_new(user->map);
    struct wire_meta_req req = {.flags = META_OPEN | META_WRITES, .ino = user->run->letters};
    expect(user->run, "open it to write", forger_say(&forger, RPC_OPEN, req), 0);
    req = (struct wire_meta_req){.ino = req.ino, .mode = RANGE_EXCLUSIVE, .cap = forger.rep.cap};
    expect(user->run, "lock that", forger_say(&forger, RPC_LOCK, req), 0);
    expect(user->run, "read that", forger_say(&forger, RPC_INLINE_READ, req), -EACCES);
    req.flags = META_WANT_DATA;
    expect(user->run, "have it with an open", forger_say(&forger, RPC_OPEN, req), -EACCES);
}

/* Who has the write lease can keep all others from the file. */
static void lease_without_open(struct user *user)
{
    struct forger forger = forger_new(user->map);
    const struct wire_meta_req req = {.flags = META_WRITER | META_ALONE, .ino = user->run->closed};
    expect(user->run, "take the write lease", forger_say(&forger, RPC_GROW, req), -EACCES);
}

static void squashed(struct user *user)
{
    static const enum rpc_type types[] = {RPC_INLINE_READ, RPC_INLINE_WRITE, RPC_GROW,
                                          RPC_TRUNCATE};
    struct run *run = user->run;
    const struct client_cred other = {.uid = 1000, .gid = 1000, .checked = true};
    struct wire_attr attr;
    expect(run, "read what is root's", open_close(user->client, &liar, run->secret), -EACCES);
    for (size_t i = 0; i < ARRAY_COUNT(types); i++)
        expect(run, rpc_row(types[i])->name, bytes_by(user, types[i]), -EACCES);
    open_by_its_past(user);
    open_for_nothing(user);
    lock_without_rights(user);
    read_as_writer(user);
    lease_without_open(user);
    expect(run, "make in root's directory",
           make(user->client, &liar, CFS_ROOT_INO, "nobody", S_IFREG | 0644, &attr), -EACCES);
    expect(run, "make elsewhere",
           make(user->client, &liar, run->open_dir, "nobody", S_IFREG | 0644, &attr), 0);
    expect(run, "its owner", attr.uid, MAP_ID_OVERFLOW);
    const struct client_setattr set = {.valid = META_SET_UID | META_SET_GID};
    expect(run, "give it to root", client_setattr(user->client, &liar, attr.ino, &set, &attr), 0);
    expect(run, "who is a nobody", attr.uid, MAP_ID_OVERFLOW);
    expect(run, "make as somebody",
           make(user->client, &other, run->open_dir, "somebody", S_IFREG | 0644, &attr), 0);
    expect(run, "who he is", attr.uid, 1000);
    expect(run, "give that to root", client_setattr(user->client, &other, attr.ino, &set, &attr),
           -EPERM);
}

/* His file, which only he may open, and not to write. */
static void begin_to_write(struct user *user)
{
    const struct client_cred owner = {
        .uid = 5, .gid = 5, .checked = true, .access = META_READS | META_WRITES};
    const struct client_place place = {user->run->open_dir, slice_of("kept", 4)};
    expect(user->run, "make and open",
           client_create(user->client, &owner, &place, S_IFREG | 0400, true, &user->file), 0);
}

/* A server has died, and others know nothing of the open file. */
static void write_on_fiber(void *arg)
{
    struct user *user = arg;
    struct buf *buf = buf_new(SECRET_BYTES);
    struct client_data data;
    memset(buf->data, 'w', SECRET_BYTES);
    expect(user->run, "write on",
           client_write(user->file, 0, (struct buf_slice){buf, 0, SECRET_BYTES}), 0);
    expect(user->run, "flush it", client_fsync(user->file), 0);
    expect(user->run, "read it", client_read(user->file, 0, SECRET_BYTES, &data), 0);
    expect(user->run, "all of it", data.bytes, SECRET_BYTES);
    client_data_fini(&data);
    buf_put(buf);
    user->done = true;
}

static void heal_fiber(void *arg)
{
    struct user *user = arg;
    cluster_await_sync(&user->run->cluster, user->map);
    user->done = true;
}

static void mapped(struct user *user)
{
    struct run *run = user->run;
    const struct client_cred inside = {.uid = 5, .gid = 5, .checked = true};
    const struct client_cred outside = {.uid = 5000, .gid = 5, .checked = true};
    const struct acl_entry named = {.tag = 2, .want = 4, .id = 6};
    const struct acl acl = {5, {{1, 6, 0}, named, {4, 0, 0}, {16, 4, 0}, {32, 0, 0}}};
    uint8_t value[META_ACL_MAX], back[META_ACL_MAX];
    struct client_bytes bytes = {.data = back, .room = sizeof back};
    const struct slice name = slice_of(META_ACL_ACCESS, strlen(META_ACL_ACCESS));
    struct wire_attr attr;
    expect(run, "read as no root", open_close(user->client, &liar, run->secret), -EACCES);
    expect(run, "stat", client_getattr(user->client, &liar, run->secret, &attr), 0);
    expect(run, "owner without a number", attr.uid, MAP_ID_OVERFLOW);
    expect(run, "make without a number",
           make(user->client, &outside, run->open_dir, "x", S_IFREG | 0644, &attr), -EOVERFLOW);
    expect(run, "make with one",
           make(user->client, &inside, run->open_dir, "mapped", S_IFREG | 0644, &attr), 0);
    expect(run, "owner's number", attr.uid, 5);
    const struct client_setattr set = {.valid = META_SET_UID, .uid = 5000};
    expect(run, "give it to nobody", client_setattr(user->client, &inside, attr.ino, &set, &attr),
           -EOVERFLOW);
    uint32_t count = acl_encode(&acl, value);
    expect(run, "name somebody",
           client_setxattr(user->client, &inside, attr.ino, name, slice_of(value, count), 0), 0);
    expect(run, "look", client_getxattr(user->client, &inside, attr.ino, name, &bytes), 0);
    expect(run, "he is the same", bytes.bytes == count && memcmp(value, back, count) == 0, true);
    begin_to_write(user);
}

static void ends(struct user *user)
{
    struct wire_attr attr;
    uint64_t last_ns = 0;
    while (client_getattr(user->client, &liar, user->run->secret, &attr) == 0) {
        last_ns = env_wall_ns();
        fiber_sleep(10 * NS_PER_MS);
    }
    expect(user->run, "until its end", last_ns + ENDED_NS > user->run->ends_ns, true);
    expect(user->run, "and no longer", last_ns < user->run->ends_ns + ENDED_NS, true);
}

/* Nobody gets what only a session can hold without one, whatever his key. */
static void without_session(struct run *run, struct map_client *map)
{
    struct forger forger = forger_new(map);
    struct wire_meta_req req = {.ino = run->home, .size = 100};
    forger.session = 0;
    expect(run, "open as nobody", forger_say(&forger, RPC_OPEN, req), -ERR_CORRUPT_WIRE);
    expect(run, "delegate to nobody", forger_say(&forger, RPC_DELEGATE, req), -ERR_CORRUPT_WIRE);
    req.flags = META_LEASE;
    for (uint32_t i = 0; i < TRIES; i++) /* the first ones only make the session known */
        expect(run, "lease to nobody", forger_say(&forger, RPC_GETATTR, req), -ERR_CORRUPT_WIRE);
}

/* He says that he has an immutable file open already, or that it was in a delegated directory. */
static void write_to_immutable(struct user *user)
{
    struct run *run = user->run;
    struct forger forger = forger_new(user->map);
    struct wire_attr attr;
    struct wire_leased leased;
    expect(run, "make one", make(user->client, &liar, run->home, "fix", S_IFREG | 0644, &attr), 0);
    expect(run, "protect it", client_protect(user->client, &liar, attr.ino, ATTR_IMMUTABLE), 0);
    const uint32_t flags = META_OPEN | META_IS_OPEN | META_READS | META_WRITES;
    const struct wire_meta_req open = {.ino = attr.ino, .flags = flags};
    expect(run, "say it is open", forger_say(&forger, RPC_OPEN, open), 0);
    expect(run, "rights by OPEN", forger.rep.cap.rights, CAP_READS);
    const struct wire_meta_req create = {.ino = run->home, .flags = flags, .name_bytes = 3};
    expect(run, "say so by name", forger_say_with(&forger, RPC_CREATE, create, slice_of("fix", 3)),
           0);
    expect(run, "rights by CREATE", forger.rep.cap.rights, CAP_READS);
    const struct wire_step step = {
        .type = RPC_GROW,
        .req = {.body.fixed_bytes = sizeof step.req, .ino = attr.ino, .flags = META_WRITER}};
    const struct wire_meta_req batch = {.ino = attr.ino, .value_bytes = sizeof step};
    expect(run, "a step", forger_say_with(&forger, RPC_BATCH, batch, slice_of(&step, sizeof step)),
           0);
    memcpy(&leased, forger.tail + sizeof(struct wire_delegations), sizeof leased);
    expect(run, "rights by BATCH", leased.cap.rights, CAP_READS);
}

/* He repeats a request, and asks for more than the first time. */
static void open_by_repeating(struct user *user)
{
    const uint32_t more = META_RETRY | META_OPEN | META_READS | META_WRITES;
    const struct slice name = slice_of("again", 5);
    struct run *run = user->run;
    struct forger forger = forger_new(user->map);
    struct wire_meta_req req = {.ino = run->home, .mode = 0644, .name_bytes = 5};
    expect(run, "create", forger_say_with(&forger, RPC_CREATE, req, name), 0);
    const uint64_t ino = forger.rep.attr.ino;
    req.flags = more;
    expect(run, "create again", forger_say_with(&forger, RPC_CREATE, req, name), 0);
    expect(run, "rights of its maker", forger.rep.cap.rights, CAP_READS | CAP_WRITES);
    expect(run, "protect that", client_protect(user->client, &liar, ino, ATTR_IMMUTABLE), 0);
    expect(run, "and again", forger_say_with(&forger, RPC_CREATE, req, name), 0);
    expect(run, "rights by a repeated CREATE", forger.rep.cap.rights, CAP_READS);
    req = (struct wire_meta_req){.ino = ino};
    expect(run, "protect it no more", forger_say(&forger, RPC_PROTECT, req), 0);
    req.flags = more;
    expect(run, "repeat that", forger_say(&forger, RPC_PROTECT, req), 0);
    expect(run, "rights by a verb that opens nothing", forger.rep.cap.rights, 0);
}

/* A new session, as soon as it gets leases in the group of the inode. */
static struct forger watcher_new(struct user *user, uint32_t way, uint64_t ino)
{
    struct forger forger = forger_new(user->map);
    const struct wire_meta_req req = {.flags = META_LEASE, .ino = ino};
    int result = 0;
    while (result == 0 && !(forger.rep.attr.flags & ATTR_LEASED))
        result = forger_say(&forger, RPC_GETATTR, req);
    expect(user->run, "ask for a lease", result, 0);
    user->run->watchers[way] = forger.session;
    return forger;
}

/* The holder of a lease on a directory is told the names that change there, and is waited for. */
static void watch_the_root(struct user *user)
{
    struct run *run = user->run;
    const uint64_t root = CFS_ROOT_INO;
    const struct slice list = slice_of(&root, sizeof root);
    struct wire_attr attr;
    expect(run, "a first directory, which tends to stay near",
           make(user->client, &liar, run->home, "first", S_IFDIR | 0777, &attr), 0);
    const uint64_t far = make_by_root(user->client, user->map, run->home, "far", false);
    expect(run, "a directory in another group", far != 0, true);

    struct forger by[WAYS];
    for (uint32_t way = 0; way < WAYS; way++)
        by[way] =
            watcher_new(user, way, way == BY_SHARD || way == BY_DELEGATIONS ? far : run->home);

    struct wire_meta_req req = {.flags = META_LEASE, .ino = far, .change = 1};
    int result = -EAGAIN;
    while (result == -EAGAIN) /* until the leases of the others have ended */
        result = forger_say(&by[BY_DELEGATIONS], RPC_DELEGATE, req);
    expect(run, "a delegation", result, 0);
    req = (struct wire_meta_req){.flags = META_LEASE, .ino = far, .size = 1, .value_bytes = 8};
    expect(run, "keep the root", forger_say_with(&by[BY_DELEGATIONS], RPC_DELEGATIONS, req, list),
           0);

    const struct map_view *view = map_client_view(user->map);
    req = (struct wire_meta_req){.flags = META_LEASE, .ino = root, .shard = 1};
    while (req.shard < SHARD_NUMBERS - 1 &&
           map_view_of_ino(view, shard_ino(root, req.shard)) != map_view_of_ino(view, far))
        req.shard++;
    expect(run, "a shard of the root", forger_say(&by[BY_SHARD], RPC_GETATTR, req), -ERR_ELSEWHERE);

    req = (struct wire_meta_req){.flags = META_LEASE, .ino = run->home, .value_bytes = 16};
    const uint64_t both[] = {run->home, root};
    expect(run, "the root in a list",
           forger_say_with(&by[BY_GETATTRS], RPC_GETATTRS, req, slice_of(both, sizeof both)), 0);

    req = (struct wire_meta_req){.flags = META_LEASE, .ino = run->home, .name_bytes = 2};
    expect(run, "the parent", forger_say_with(&by[BY_PARENT], RPC_LOOKUP, req, slice_of("..", 2)),
           -EACCES);
}

/* A snapshot that does not exist has no inode by which the volume could be told. */
static void ask_by_no_snapshot(struct user *user)
{
    const struct wire_chase chase = {0};
    struct forger forger = forger_new(user->map);
    struct wire_meta_req req = {.ino = CFS_ROOT_INO, .snapshot = 12345};
    expect(user->run, "limits outside", forger_say(&forger, RPC_LIMITS, req), -EINVAL);
    expect(user->run, "attributes outside", forger_say(&forger, RPC_GETATTR, req), -ESTALE);
    req.value_bytes = sizeof chase;
    expect(user->run, "locks outside",
           forger_say_with(&forger, RPC_LOCK_CHASE, req, slice_of(&chase, sizeof chase)), -EINVAL);
}

/* The list of snapshots lies in the volume's directory, which he may read but not search. */
static void list_without_search(struct user *user)
{
    const struct client_cred other = {.uid = 1000, .gid = 1000};
    const struct slice name = slice_of(META_SNAPSHOTS_NAME, strlen(META_SNAPSHOTS_NAME));
    struct run *run = user->run;
    struct forger forger = forger_new(user->map);
    const struct wire_meta_req req = {
        .ino = run->home, .uid = 1000, .gid = 1000, .volume = 1, .snapshot = META_SNAPSHOTS};
    struct wire_attr attr;
    for (uint32_t searches = 0; searches <= 1; searches++) {
        const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0774 | searches};
        const int wanted = searches ? 0 : -EACCES;
        expect(run, "a mode", client_setattr(user->client, &liar, run->home, &set, &attr), 0);
        expect(run, "find the list", client_lookup(user->client, &other, run->home, name, &attr),
               wanted);
        expect(run, "open the list", forger_say(&forger, RPC_OPEN, req), wanted);
        expect(run, "read the list", forger_say(&forger, RPC_READDIR, req), wanted);
    }
}

/* The answer says where to go on. Does that name the removed file? */
static bool trash_tells(struct run *run, struct map_client *map)
{
    struct forger forger = forger_new(map);
    const struct wire_meta_req req = {.ino = run->trashed};
    expect(run, "list the trash", forger_say(&forger, RPC_TRASH, req), 0);
    return forger.rep.open_id == run->trashed;
}

/* Nothing outside of the volume is there, by whatever name or number. */
static void confined(struct user *user)
{
    static const enum rpc_type types[] = {RPC_GETATTR,     RPC_OPEN,    RPC_READDIR, RPC_READLINK,
                                          RPC_INLINE_READ, RPC_GETLOCK, RPC_SYNC,    RPC_LISTXATTR,
                                          RPC_GROW,        RPC_SETATTR, RPC_LOCK,    RPC_TRUNCATE};
    struct run *run = user->run;
    struct client *client = user->client;
    const struct client_place inside = {run->home, slice_of("mine", 4)};
    const struct client_place outside = {run->open_dir, slice_of("mine", 4)};
    struct wire_attr attr;
    expect(run, "make inside", make(client, &liar, run->home, "mine", S_IFREG | 0644, &attr), 0);
    expect(run, "open it", open_close(client, &liar, attr.ino), 0);
    expect(run, "the way up", client_lookup(client, &liar, run->home, slice_of("..", 2), &attr),
           -EACCES);
    expect(run, "a name in the root",
           client_lookup(client, &liar, CFS_ROOT_INO, slice_of("open", 4), &attr), -EACCES);
    expect(run, "make outside",
           make(client, &liar, run->open_dir, "confined", S_IFREG | 0644, &attr), -EACCES);
    expect(run, "move it out", client_rename(client, &liar, &inside, &outside, 0), -EACCES);
    const struct client_place there = {CFS_ROOT_INO, slice_of("home", 4)};
    expect(run, "guess a name outside",
           client_rename(client, &liar, &inside, &there, META_RENAME_NOREPLACE), -EACCES);
    expect(run, "guess the way to the volume",
           client_rename(client, &liar, &inside, &there, META_RENAME_EXCHANGE), -EACCES);
    expect(run, "a second name for the secret",
           client_link(client, &liar, run->secret, &inside, &attr), -EEXIST);
    const struct client_place other = {run->home, slice_of("link", 4)};
    expect(run, "a first one", client_link(client, &liar, run->secret, &other, &attr), -EACCES);
    for (size_t i = 0; i < ARRAY_COUNT(types); i++)
        expect(run, rpc_row(types[i])->name, bytes_by(user, types[i]), -EACCES);
    without_session(run, user->map);
    expect(run, "the trash outside", trash_tells(run, user->map), false);
    write_to_immutable(user);
    open_by_repeating(user);
    ask_by_no_snapshot(user);
    list_without_search(user);
    watch_the_root(user);
}

static void user_fiber(void *arg)
{
    static void (*const tries[KEYS])(struct user *user) = {reader, reader, squashed,
                                                           mapped, ends,   confined};
    struct user *user = arg;
    const char *texts[1] = {user->text};
    expect(user->run, "use a key", net_use_keys(texts, 1), 0);
    user->client = cluster_client(&user->run->cluster, &user->map);
    expect(user->run, "the map", map_client_wait_newer(user->map, 0, env_now_ns() + PATIENCE_NS),
           0);
    tries[user - user->run->users](user);
    user->done = true;
}

/* ---- who has no limits ----------------------------------------------------------------------- */

static void give_keys(struct run *run, struct map_client *map)
{
    run->ends_ns = env_wall_ns() + LIVES_NS;
    const struct map_rights rights[KEYS] = {
        [READS] = {.read_only = 1},
        [READS_FAR] = {.read_only = 1},
        [SQUASHED] = {.squash = MAP_SQUASH_ROOT,
                      .squash_uid = MAP_ID_OVERFLOW,
                      .squash_gid = MAP_ID_OVERFLOW},
        [MAPPED] = {.ids = {{MAP_ID_USER | MAP_ID_GROUP, 0, OUTSIDE, 1000}}},
        [ENDS] = {.ends_ns = run->ends_ns},
        [CONFINED] = {.volume = 1},
    };
    for (uint32_t i = 0; i < KEYS; i++) {
        struct map_key key = {.role = KEY_MOUNT, .rights = rights[i]};
        (void)snprintf(key.name, sizeof key.name, "user%u", i);
        expect(run, "give out a key",
               map_client_add_key(map, &key, env_now_ns() + PATIENCE_NS, run->users[i].text), 0);
    }
}

static void close_it(struct run *run, struct client *client)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of("snapshot", 8)};
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0600};
    struct wire_attr attr;
    uint32_t silent;
    expect(run, "one for all", make(client, &liar, CFS_ROOT_INO, "all", S_IFREG | 0644, &attr), 0);
    run->closed = attr.ino;
    expect(run, "a snapshot", client_snapshot(client, &liar, &place, true, &silent), 0);
    expect(run, "not for all", client_setattr(client, &liar, run->closed, &set, &attr), 0);
}

static void fill_trash(struct run *run, struct client *client)
{
    struct wire_attr attr;
    expect(run, "a trash",
           map_client_set_volume(client_map(client), 0, MAP_VOLUME_TRASH, 86400,
                                 env_now_ns() + PATIENCE_NS),
           0);
    fiber_sleep(NS_PER_S); /* all servers have that map */
    expect(run, "a file for it", make(client, &liar, CFS_ROOT_INO, "old", S_IFREG | 0644, &attr),
           0);
    expect(run, "remove that", client_unlink(client, &liar, CFS_ROOT_INO, slice_of("old", 3)), 0);
    run->trashed = attr.ino;
    expect(run, "root finds it", trash_tells(run, client_map(client)), true);
}

static void before_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    struct client_cred root = liar;
    struct wire_attr attr;
    root.access = META_READS | META_WRITES;
    expect(run, "the map", map_client_wait_newer(map, 0, env_now_ns() + PATIENCE_NS), 0);
    expect(run, "a directory", make(client, &root, CFS_ROOT_INO, "open", S_IFDIR | 0777, &attr), 0);
    run->open_dir = attr.ino;
    run->home = make_by_root(client, map, CFS_ROOT_INO, "home", true);
    expect(run, "another", run->home != 0, true);
    expect(run, "a volume",
           map_client_add_volume(map, &(struct map_volume){.root = run->home},
                                 env_now_ns() + PATIENCE_NS),
           0);
    expect(run, "it begins", client_set_volume(client, &root, run->home, true), 0);
    expect(run, "a secret", make(client, &root, CFS_ROOT_INO, "secret", S_IFREG | 0600, &attr), 0);
    run->secret = attr.ino;
    expect(run, "letters", make(client, &root, CFS_ROOT_INO, "letters", S_IFREG | 0622, &attr), 0);
    run->letters = attr.ino;
    fill_trash(run, client);
    close_it(run, client);
    struct client_file *file;
    struct buf *buf = buf_new(SECRET_BYTES);
    memset(buf->data, 's', SECRET_BYTES);
    expect(run, "open it", client_open(client, &root, run->secret, &file), 0);
    expect(run, "write it", client_write(file, 0, (struct buf_slice){buf, 0, SECRET_BYTES}), 0);
    expect(run, "close it", client_release(file), 0);
    buf_put(buf);
    give_keys(run, map);
    run->done = true;
}

/* A bit for each of the watchers who has a lease on the inode. */
static uint32_t watchers_of(struct run *run, struct client *client, uint64_t ino)
{
    struct client_holders *holders = calloc(1, sizeof *holders);
    uint32_t ways = 0;
    expect(run, "holders", client_holders(client, &liar, ino, (struct slice){0}, holders), 0);
    for (uint32_t i = 0; i < holders->count; i++) {
        for (uint32_t way = 0; way < WAYS; way++)
            ways |= holders->all[i].session == run->watchers[way] ? 1u << way : 0;
    }
    free(holders);
    return ways;
}

static void after_fiber(void *arg)
{
    static const struct {
        const char *name;
        int result;
        uint32_t uid;
    } names[] = {{"reader", -ENOENT, 0},
                 {"confined", -ENOENT, 0},
                 {"nobody", 0, MAP_ID_OVERFLOW},
                 {"somebody", 0, 1000},
                 {"mapped", 0, OUTSIDE + 5}};
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    struct wire_attr attr;
    expect(run, "leases outside", watchers_of(run, client, CFS_ROOT_INO), 0);
    expect(run, "leases inside", watchers_of(run, client, run->home),
           1 << BY_GETATTRS | 1 << BY_PARENT);
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        const struct slice name = slice_of(names[i].name, strlen(names[i].name));
        int result = client_lookup(client, &liar, run->open_dir, name, &attr);
        expect(run, names[i].name, result, names[i].result);
        if (result == 0)
            expect(run, "its owner in the cluster", attr.uid, names[i].uid);
    }
    without_session(run, map);
    run->done = true;
}

static bool each_node_dies(struct run *run, struct sim_node *host)
{
    struct user *user = &run->users[MAPPED];
    bool done = true;
    for (uint32_t i = 0; i < NODES && done; i++) {
        cluster_crash(&run->cluster, i);
        user->done = false;
        done = cluster_run_fiber(&run->cluster, host, write_on_fiber, user, &user->done);
        cluster_restart(&run->cluster, i);
        user->done = false;
        done = done && cluster_run_fiber(&run->cluster, host, heal_fiber, user, &user->done);
    }
    return done;
}

int main(void)
{
    struct run *run = calloc(1, sizeof *run);
    log_set_level(LOG_ERROR);
    cluster_start_wide(&run->cluster, 1, NODES, 2, 2 * NODES);
    struct sim_node *admin = sim_node_new(run->cluster.sim, "10.0.0.100");
    bool done = cluster_run_fiber(&run->cluster, admin, before_fiber, run, &run->done);
    for (uint32_t i = 0; i < KEYS && done; i++) {
        char ip[16];
        (void)snprintf(ip, sizeof ip, "10.0.0.%u", 101 + i);
        struct sim_node *host = sim_node_new(run->cluster.sim, ip);
        for (uint32_t node = 0; i == READS_FAR && node + 1 < NODES; node++)
            sim_partition(host, run->cluster.members[node].sim_node, true);
        run->users[i].run = run;
        done =
            cluster_run_fiber(&run->cluster, host, user_fiber, &run->users[i], &run->users[i].done);
        done = done && (i != MAPPED || each_node_dies(run, host));
    }
    run->done = false;
    done = done && cluster_run_fiber(&run->cluster, admin, after_fiber, run, &run->done);
    bool passed = done && run->failed == 0;
    printf("%s\n", passed ? "ok" : "FAILED");
    cluster_free(&run->cluster);
    free(run);
    return passed ? 0 : 1;
}
