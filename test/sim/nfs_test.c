/* SPDX-License-Identifier: MIT */
/* Goal: a gateway for NFS answers truly when the cluster waits, fails or changes during a call.
 * Method: calls go to nfs_answer, and a mount works beside the gateway. Each scene has a cluster of
 * its own, and says what it shows. Virtual time; arguments: seeds, which choose the scene. */
#include <linux/posix_acl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cluster.h"
#include "place.h"
#include "format/posix_acl.h"
#include "front/nfs/nfs3.h"
#include "front/nfs/roster.h"
#include "front/nfs/v4.h"
#include "map/admin.h"

enum { NODES = 3, COPIES = 2, BLOCK = 4096, OBJECTS = 120, SLOTS = 4, ANNA = 1001, OPENS = 500 };
enum { V3_SETATTR = 2, V3_ACCESS = 4, V3_CREATE = 8, V3_FSSTAT = 18, V3_COMMIT = 21 };
enum { OP_OPEN = 18, OP_PUTFH = 22, OP_SAVEFH = 32, OP_EXCHANGE_ID = 42, OP_CREATE_SESSION = 43 };
enum { OP_SEQUENCE = 53, OP_RECLAIM_COMPLETE = 58, OP_CLONE = 71, NO_DELEGATION = 0x400 };
enum { UNANSWERED = -1, CREATES = 100 };

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *mount;
    struct map_client *map;
    uint64_t roster; /* its directory */
    uint64_t key;
    char secret[KEY_TEXT_MAX];
    struct nfs_gateway *gateway;
    struct nfs_export *export;
    uint32_t xid;
    struct sessionid4 session;
    uint32_t sequences[SLOTS];
    uint64_t from, to; /* files */
    int status;        /* of the call in the background */
    bool stops;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root;

/* ---- calls ----------------------------------------------------------------------------------- */

struct message {
    uint32_t room[256];
    XDR xdr; /* for the call, and then for its results */
};

static void put_item(struct message *message, struct xdr_item item)
{
    const bool fits = xdr_item(&message->xdr, item);
    assert(fits);
}
#define PUT(message, type, ...) put_item(message, XDR_ITEM(type, &(type){__VA_ARGS__}))
#define GET(message, type, ...) EXPECT(xdr_item(&(message)->xdr, XDR_ITEM(type, __VA_ARGS__)))

static void begin(struct run *run, struct message *message, uint32_t version, uint32_t procedure,
                  uint32_t uid)
{
    uint32_t room[8];
    const struct onc_auth cred = {
        ONC_SYS,
        xdr_write(room, sizeof room, XDR_ITEM(onc_sys, &(onc_sys){.uid = uid, .gid = uid}))};
    xdrmem_create(&message->xdr, (char *)message->room, sizeof message->room, XDR_ENCODE);
    PUT(message, onc_call, ++run->xid, ONC_CALL, ONC_VERSION, ONC_NFS, version, procedure, cred);
    PUT(message, onc_auth, 0);
}

static void put_handle(struct run *run, struct message *message, uint64_t ino)
{
    struct nfs_handle room;
    struct slice handle = handle_make(&(struct nfs_node){run->export, ino}, &room);
    put_item(message, XDR_ITEM(slice, &handle));
}

/* Returns the status. */
static may_yield int ask(struct run *run, struct message *message)
{
    const struct net_addr peer = {.ip = {[10] = 0xff, 0xff, 10, 0, 0, 7}, .port = 700};
    struct buf *request = buf_new(xdr_getpos(&message->xdr));
    struct onc_accepted head = {0};
    uint32_t status = 0;
    memcpy(request->data, message->room, request->bytes);
    const struct buf_slice reply = nfs_answer(run->gateway, &peer, request);
    assert(reply.buf && reply.bytes <= sizeof message->room);
    memcpy(message->room, reply.buf->data, reply.bytes);
    xdr_read(&message->xdr, slice_of(message->room + 1, reply.bytes - NFS_MARK_BYTES));
    GET(message, onc_accepted, &head);
    GET(message, uint32_t, &status);
    buf_put(reply.buf);
    buf_put(request);
    return (int)status;
}

static void begin_3(struct run *run, struct message *message, uint32_t procedure, uint32_t uid,
                    uint64_t ino)
{
    begin(run, message, 3, procedure, uid);
    put_handle(run, message, ino);
}

static may_yield int commit(struct run *run, uint64_t ino)
{
    struct message message;
    begin_3(run, &message, V3_COMMIT, 0, ino);
    PUT(&message, uint64_t, 0);
    PUT(&message, uint32_t, 0);
    return ask(run, &message);
}

static void begin_4(struct run *run, struct message *message, uint32_t count, uint32_t op)
{
    begin(run, message, 4, 1, 0);
    PUT(message, compound4, .minor = 2, .count = count);
    PUT(message, uint32_t, op);
}

/* count further operations follow. */
static void begin_in_slot(struct run *run, struct message *message, uint32_t slot, uint32_t count)
{
    begin_4(run, message, 1 + count, OP_SEQUENCE);
    PUT(message, sequence4, .slot = {run->session, ++run->sequences[slot], slot, slot});
}

static void put_place(struct run *run, struct message *message, uint64_t ino)
{
    PUT(message, uint32_t, OP_PUTFH);
    put_handle(run, message, ino);
}

/* The results of the only operation come next. */
static may_yield void ask_alone(struct run *run, struct message *message)
{
    struct slice tag;
    uint32_t count;
    EXPECT(ask(run, message) == V4_OK);
    GET(message, slice, &tag);
    GET(message, uint32_t, &count);
    GET(message, op4_res, &(op4_res){0});
}

static may_yield void make_session(struct run *run)
{
    const struct channel4 channel = {0, NFS_IO_MAX, NFS_IO_MAX, BLOCK, 16, SLOTS, NULL};
    struct exchange4_res client = {0};
    struct create_session4_res made = {0};
    struct message message;
    begin_4(run, &message, 1, OP_EXCHANGE_ID);
    PUT(&message, exchange4, .verifier = 1, .name = slice_of_text("machine"));
    PUT(&message, makers4, NULL);
    ask_alone(run, &message);
    GET(&message, exchange4_res, &client);
    begin_4(run, &message, 1, OP_CREATE_SESSION);
    PUT(&message, create_session4, .client = client.client, .sequence = client.sequence,
        .fore = channel, .back = channel);
    ask_alone(run, &message);
    GET(&message, create_session4_res, &made);
    run->session = made.session;
    memset(run->sequences, 0, sizeof run->sequences);
}

static may_yield int complete_reclaims(struct run *run)
{
    struct message message;
    begin_in_slot(run, &message, 0, 1);
    PUT(&message, uint32_t, OP_RECLAIM_COMPLETE);
    PUT(&message, uint32_t, false);
    return ask(run, &message);
}

/* Each slot has an owner of its own. how: NULL, or how it is made. */
static may_yield int open_name(struct run *run, uint32_t slot, const char *name, uint32_t deny,
                               struct create_how4 *how)
{
    struct message message;
    begin_in_slot(run, &message, slot, 2);
    put_place(run, &message, CFS_ROOT_INO);
    PUT(&message, uint32_t, OP_OPEN);
    PUT(&message, open4, .access = NFS_READS | NO_DELEGATION, .deny = deny,
        .owner.name = slice_of(&slot, sizeof slot), .create = how,
        .claim = {CLAIM4_NAME, {.name = slice_of_text(name)}});
    return ask(run, &message);
}

/* ---- the stage ------------------------------------------------------------------------------- */

static may_yield struct client *hard_client(struct run *run)
{
    struct map_client *map;
    struct client *client = cluster_client_as(
        &run->cluster, &(struct client_options){.hard = true, .true_root = true}, &map);
    while (!map_client_view(map) || !map_view_key(map_client_view(map), run->key))
        fiber_sleep(NS_PER_MS);
    return client;
}

/* It takes the place of an earlier one. */
static may_yield void start_gateway(struct run *run)
{
    const struct nfs_options options = {.roster = hard_client(run), .lease_ns = NFS_LEASE_NS};
    client_set_root(options.roster, run->roster);
    run->gateway = nfs_new(&options);
    nfs_add_export(run->gateway, run->key, run->secret, hard_client(run));
    run->export = list_first(&run->gateway->exports, struct nfs_export, link);
    make_session(run);
}

static may_yield void prepare(void *arg)
{
    struct run *run = arg;
    const struct client_place roster = place_in_root("gateways");
    struct map_key key = {
        .role = KEY_MOUNT, .name = "e", .export = {.flags = MAP_EXPORT_SYS, .net_count = 1}};
    struct key_owner owner = {0};
    struct wire_attr attr = {0};
    run->mount = cluster_client(&run->cluster, &run->map);
    while (!cluster_is_whole(&run->cluster, run->map))
        fiber_sleep(50 * NS_PER_MS);
    CHECK(client_mknod(run->mount, &root, &roster, S_IFDIR | 0700, 0, &attr));
    CHECK(map_client_add_key(run->map, &key, env_now_ns() + 5 * NS_PER_S, run->secret));
    CHECK(key_read(run->secret, &owner));
    run->roster = attr.ino;
    run->key = owner.number;
    start_gateway(run);
    EXPECT(complete_reclaims(run) == V4_OK);
    run->done = true;
}

static may_yield uint64_t make_file(struct run *run, const char *name)
{
    const struct client_place place = place_in_root(name);
    struct wire_attr attr = {0};
    CHECK(client_mknod(run->mount, &root, &place, S_IFREG | 0666, 0, &attr));
    return attr.ino;
}

static void in_background(struct run *run, fiber_fn fn)
{
    run->status = UNANSWERED;
    reactor_spawn(sim_node_reactor(run->host), "call", fn, run);
}

static may_yield void await_answer(void *arg)
{
    struct run *run = arg;
    while (run->status == UNANSWERED)
        fiber_sleep(NS_PER_MS);
    run->done = true;
}

static void cut_power(struct run *run, uint64_t ns)
{
    for (uint32_t i = 0; i < NODES; i++)
        cluster_power_off(&run->cluster, i);
    sim_run_for(run->cluster.sim, ns);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_restart(&run->cluster, i);
}

/* ---- bytes ----------------------------------------------------------------------------------- */

/* Each object of the source has one block, so a clone takes many steps. */
static may_yield void make_source(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    struct buf *block = buf_new(BLOCK);
    memset(block->data, 'x', BLOCK);
    run->from = make_file(run, "from");
    run->to = make_file(run, "to");
    const int opened = client_open(run->mount, &root, run->from, &file);
    assert(opened == 0);
    for (uint64_t i = 0; i < OBJECTS; i++)
        CHECK(client_write(file, i * OBJECT_BYTES, (struct buf_slice){block, 0, BLOCK}));
    CHECK(client_fsync(file));
    CHECK(client_release(file));
    CHECK(client_sync_inode(run->mount, run->to));
    buf_put(block);
    run->done = true;
}

static may_yield void clone_all(void *arg)
{
    struct run *run = arg;
    struct message message;
    begin_in_slot(run, &message, 1, 4);
    put_place(run, &message, run->from);
    PUT(&message, uint32_t, OP_SAVEFH);
    put_place(run, &message, run->to);
    PUT(&message, uint32_t, OP_CLONE);
    PUT(&message, clone4, .bytes = (OBJECTS - 1ull) * OBJECT_BYTES + BLOCK);
    run->status = ask(run, &message);
}

static may_yield void await_objects(struct run *run, uint64_t count)
{
    struct wire_attr attr = {0};
    while (attr.size < count * OBJECT_BYTES && run->status == UNANSWERED) {
        fiber_sleep(NS_PER_MS / 10);
        CHECK(client_getattr(run->export->client, &root, run->to, &attr));
    }
    EXPECT(run->status == UNANSWERED);
}

static may_yield void commit_early(void *arg)
{
    struct run *run = arg;
    await_objects(run, 1);
    EXPECT(commit(run, run->to) == 0);
    await_objects(run, OBJECTS / 2);
    run->done = true;
}

static may_yield void commit_late(void *arg)
{
    struct run *run = arg;
    (void)commit(run, run->to); /* it fails if it is the first to hear of a loss */
    run->done = true;
}

static may_yield void check_clone(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    const int opened = client_open(run->mount, &root, run->to, &file);
    assert(opened == 0);
    for (uint64_t i = 0; i < OBJECTS && run->status == V4_OK && !run->failed; i++) {
        struct client_data data = {0};
        char byte = 0;
        CHECK(client_read(file, i * OBJECT_BYTES, 1, &data));
        client_data_copy(&data, &byte);
        client_data_fini(&data);
        EXPECT(byte == 'x');
    }
    CHECK(client_release(file));
    run->done = true;
}

/* O2 in file.c. One COMMIT comes during a CLONE. A second one hears what a cold start has lost. */
static void clone_is_lost(struct run *run)
{
    RUN_ON(run->host, make_source);
    in_background(run, clone_all);
    RUN_ON(run->host, commit_early);
    cut_power(run, NS_PER_S);
    RUN_ON(run->host, commit_late);
    RUN_ON(run->host, await_answer);
    RUN_ON(run->host, check_clone);
}

static may_yield void truncate_source(void *arg)
{
    struct run *run = arg;
    struct message message;
    begin_3(run, &message, V3_SETATTR, 0, run->from);
    PUT(&message, set3, .size = &(uint64_t){0});
    PUT(&message, uint32_t, false);
    EXPECT(ask(run, &message) == 0);
    run->done = true;
}

static may_yield void check_empty(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    CHECK(client_getattr(run->mount, &root, run->from, &attr));
    EXPECT(attr.size == 0);
    run->done = true;
}

/* A truncation that was answered outlives a cold start. No client would repeat it. */
static void truncation_lasts(struct run *run)
{
    RUN_ON(run->host, make_source);
    RUN_ON(run->host, truncate_source);
    cut_power(run, NS_PER_S);
    RUN_ON(run->host, check_empty);
}

static may_yield void cut_source(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    await_objects(run, 1);
    CHECK(client_setattr(run->mount, &root, run->from,
                         &(struct client_setattr){.valid = META_SET_SIZE}, &attr));
    run->done = true;
}

/* The source is truncated during a CLONE. */
static void clone_is_short(struct run *run)
{
    RUN_ON(run->host, make_source);
    in_background(run, clone_all);
    RUN_ON(run->host, cut_source);
    RUN_ON(run->host, await_answer);
    RUN_ON(run->host, check_clone);
}

/* ---- the roster ------------------------------------------------------------------------------ */

static may_yield struct roster_entry entry_of(struct run *run)
{
    struct roster_entry entry = {0};
    CHECK(roster_read(run->gateway, (struct roster_key){ROSTER_V4, run->session.name}, &entry));
    return entry;
}

static may_yield void freeze_entry(struct run *run, bool frozen)
{
    char name[32];
    struct wire_attr attr = {0};
    snprintf(name, sizeof name, "%c-%016llx", ROSTER_V4, (unsigned long long)run->session.name);
    CHECK(client_lookup(run->mount, &root, run->roster, slice_of_text(name), &attr));
    CHECK(client_protect(run->mount, &root, attr.ino, frozen ? ATTR_IMMUTABLE : 0));
}

static may_yield void deny_twice(void *arg)
{
    struct run *run = arg;
    struct create_how4 guarded = {.mode = CREATE4_GUARDED};
    freeze_entry(run, true);
    EXPECT(open_name(run, 0, "new", NFS_WRITES, &guarded) == V4_DELAY);
    freeze_entry(run, false);
    EXPECT(open_name(run, 0, "new", NFS_WRITES, &guarded) == V4_OK);
    EXPECT(entry_of(run).flags & ROSTER_DENIES);
    run->done = true;
}

/* R1 in roster.c. The entry cannot be written at first. The repeated OPEN writes it, and finds no
 * file of its first try. */
static void denier_is_entered(struct run *run)
{
    RUN_ON(run->host, deny_twice);
}

static may_yield void complete_twice(void *arg)
{
    struct run *run = arg;
    start_gateway(run);
    EXPECT(entry_of(run).former != 0);
    freeze_entry(run, true);
    EXPECT(complete_reclaims(run) == V4_DELAY);
    freeze_entry(run, false);
    EXPECT(complete_reclaims(run) == V4_OK);
    EXPECT(entry_of(run).former == 0);
    run->done = true;
}

/* The same for RECLAIM_COMPLETE. Else the grace period would await the client to its end. */
static void return_is_entered(struct run *run)
{
    RUN_ON(run->host, complete_twice);
}

/* The client has a share reservation at a gateway that dies. Its heir cannot list the roster. */
static may_yield void mourn_blindly(void *arg)
{
    struct run *run = arg;
    make_file(run, "file");
    EXPECT(open_name(run, 0, "file", NFS_WRITES, NULL) == V4_OK);
    const struct roster_entry entry = entry_of(run);
    struct client *client = hard_client(run);
    struct nfs_gateway *heir =
        nfs_new(&(struct nfs_options){.roster = client, .lease_ns = NFS_LEASE_NS});
    client_set_root(client, make_file(run, "no directory"));
    roster_mourn(heir, entry.gateway, &entry.way.local);
    fiber_sleep(NS_PER_S);
    EXPECT(roster_awaits_denier(heir));
    client_set_root(client, run->roster);
    fiber_sleep(NS_PER_S);
    EXPECT(roster_awaited(heir) == 1 && roster_awaits_denier(heir));
    roster_remove(run->gateway, (struct roster_key){ROSTER_V4, run->session.name});
    fiber_sleep(NS_PER_S);
    EXPECT(roster_awaited(heir) == 0 && !roster_awaits_denier(heir));
    run->done = true;
}

/* R4 in roster.c. A grace period goes on while its looks fail, and ends when nobody is left. */
static void grace_outlasts_errors(struct run *run)
{
    RUN_ON(run->host, mourn_blindly);
}

/* ---- the root of an export ------------------------------------------------------------------- */

static may_yield void ask_access(void *arg)
{
    struct run *run = arg;
    struct message message;
    struct attr3 attr;
    struct access3_res res = {.attr = &attr};
    begin_3(run, &message, V3_ACCESS, ANNA, CFS_ROOT_INO);
    PUT(&message, uint32_t, ACCESS_READ);
    const int status = ask(run, &message);
    GET(&message, access3_res, &res);
    EXPECT(status == 0 && res.access == ACCESS_READ);
    run->status = status;
}

static may_yield void admit_anna(void *arg)
{
    struct run *run = arg;
    const struct acl acl = {5,
                            {{ACL_USER_OBJ, 7, UINT32_MAX},
                             {ACL_USER, 5, ANNA},
                             {ACL_GROUP_OBJ, 0, UINT32_MAX},
                             {ACL_MASK, 5, UINT32_MAX},
                             {ACL_OTHER, 0, UINT32_MAX}}};
    char room[META_ACL_MAX];
    CHECK(client_setxattr(run->mount, &root, CFS_ROOT_INO, slice_of_text(META_ACL_ACCESS),
                          slice_of(room, acl_encode(&acl, room)), 0));
    CHECK(client_sync_inode(run->mount, CFS_ROOT_INO));
    ask_access(run);
    fiber_sleep(2 * META_LEASE_NS);
    run->done = true;
}

/* W3 in nfs.c. The root's ACL counts for a call that comes while no server answers. */
static void root_waits(struct run *run)
{
    RUN_ON(run->host, admit_anna);
    in_background(run, ask_access);
    cut_power(run, 3 * NS_PER_S);
    RUN_ON(run->host, await_answer);
}

static may_yield void ask_space(void *arg)
{
    struct run *run = arg;
    struct message message;
    begin_3(run, &message, V3_FSSTAT, 0, CFS_ROOT_INO);
    run->status = ask(run, &message);
}

static may_yield void look_at_root(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    fiber_sleep(2 * META_LEASE_NS); /* now it rests, and is leased */
    CHECK(client_getattr(run->export->client, &root, CFS_ROOT_INO, &attr));
    run->done = true;
}

/* The first df comes while no server answers. */
static void space_waits(struct run *run)
{
    RUN_ON(run->host, look_at_root);
    in_background(run, ask_space);
    cut_power(run, 3 * NS_PER_S);
    RUN_ON(run->host, await_answer);
    EXPECT(run->status == 0 || run->status == V4_DELAY);
}

/* ---- names that get other files -------------------------------------------------------------- */

static may_yield void replace_often(void *arg)
{
    struct run *run = arg;
    const struct client_place from = place_in_root("next"), to = place_in_root("file");
    while (!run->stops) {
        make_file(run, "next");
        CHECK(client_rename(run->mount, &root, &from, &to, 0));
        fiber_sleep(env_entropy_u64() % (2 * NS_PER_MS));
    }
    run->status = 0;
}

static may_yield void open_often(void *arg)
{
    struct run *run = arg;
    make_file(run, "file");
    run->status = UNANSWERED;
    fiber_spawn("replace", replace_often, run);
    for (uint32_t i = 0; i < OPENS; i++) {
        int status = V4_DELAY;
        while (status == V4_DELAY)
            status = open_name(run, 0, "file", 0, NULL);
        EXPECT(status == V4_OK);
    }
    run->stops = true;
    run->done = true;
}

/* A mount replaces a file by rename, again and again. Its name always opens. */
static void name_stays(struct run *run)
{
    RUN_ON(run->host, open_often);
    RUN_ON(run->host, await_answer);
}

static may_yield void create_often(void *arg)
{
    struct run *run = arg;
    make_file(run, "file");
    run->status = UNANSWERED;
    fiber_spawn("replace", replace_often, run);
    for (uint32_t i = 0; i < CREATES; i++) {
        struct message message;
        begin_3(run, &message, V3_CREATE, 0, CFS_ROOT_INO);
        put_item(&message, XDR_ITEM(slice, &(struct slice){"file", 4}));
        PUT(&message, uint32_t, CREATE3_UNCHECKED);
        PUT(&message, set3, .size = &(uint64_t){0});
        const int status = ask(run, &message);
        EXPECT(status == 0 || status == V4_DELAY);
    }
    run->stops = true;
    run->done = true;
}

/* The same for a CREATE of NFS 3 that truncates. STALE would be said of the directory. */
static void name_is_truncated(struct run *run)
{
    RUN_ON(run->host, create_often);
    RUN_ON(run->host, await_answer);
}

static void (*const scenes[])(struct run *run) = {
    clone_is_lost,     truncation_lasts,  clone_is_short, root_waits,        space_waits,
    denier_is_entered, return_is_entered, name_stays,     name_is_truncated, grace_outlasts_errors,
};

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = cluster_host(&run->cluster, 1);
    RUN_ON(run->host, prepare);
    if (!run->failed)
        scenes[(seed - 1) % ARRAY_COUNT(scenes)](run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, ARRAY_COUNT(scenes), run_seed);
}
