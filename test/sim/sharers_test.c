/* SPDX-License-Identifier: MIT */
/* Goal: a new primary knows who shares the write lease of a file (L5 in meta/writer.c).
 * Method: two mounts write to one file in turns until they share the lease. One of them loses all
 * connections while it may still have a write under way, and the primary of the inode dies. A third
 * mount cuts the file. When it has been told that this is done, the silent mount must have been
 * fenced, or its write could come later. A mount that shared the lease, and has closed the file and
 * gone before, is asked by nobody.
 * In another scene a client that may not write asks for the shared lease alone, and claims bytes.
 * In a third one a sharer has answered a recall, and asks whether he still has the lease, while the
 * recall waits for another one. In a fourth one a holder hears no recall, prolongs his lease, and
 * is cut off. In a fifth one he cuts the file while a reader waits for him.
 * Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/errors.h"
#include "client/client_internal.h"
#include "cluster.h"
#include "env/key.h"
#include "forger.h"
#include "map/admin.h"
#include "map/rights.h"

enum { NODES = 4, COPIES = 2, SHARERS = 3, TURNS = 30, BLOCK = 4096 };
#define REST_NS     (5 * NS_PER_MS)
#define PATIENCE_NS (10 * NS_PER_S)
#define ANSWER_NS   (100 * NS_PER_MS)

struct mount {
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct client_file *file;
};

struct run {
    struct cluster cluster;
    struct mount mounts[SHARERS]; /* the first makes the file, and later cuts it */
    struct mount *now;            /* who acts */
    uint32_t turns;
    uint32_t primary; /* of the inode; from 0 */
    char key[KEY_TEXT_MAX];
    bool looked;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    mount->client = cluster_client(&run->cluster, &mount->map);
    if (mount == &run->mounts[0])
        CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, true, &mount->file));
    else
        CHECK(
            client_open(mount->client, &root, client_file_ino(run->mounts[0].file), &mount->file));
    run->done = true;
}

static void write_fiber(void *arg)
{
    struct run *run = arg;
    struct buf *buf = buf_new(BLOCK);
    memset(buf->data, 'a', BLOCK);
    CHECK(client_write(run->now->file, (uint64_t)run->turns++ * BLOCK,
                       (struct buf_slice){buf, 0, BLOCK}));
    buf_put(buf);
    fiber_sleep(REST_NS);
    run->done = true;
}

static void close_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(client_release(run->now->file));
    fiber_sleep(NS_PER_S); /* what a close leaves behind has been sent */
    run->done = true;
}

static void cut_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = BLOCK};
    CHECK(client_setattr(run->now->client, &root, client_file_ino(run->now->file), &set, &attr));
    run->done = true;
}

static void step(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->now = &run->mounts[mount];
    RUN_ON(run->now->host, fn);
}

static bool is_fenced(const struct run *run, uint32_t mount)
{
    const struct map_view *view = map_client_view(run->mounts[0].map);
    for (uint32_t i = 0; i < view->header->fence_count; i++) {
        if (view->fences[i].session == run->mounts[mount].client->session)
            return true;
    }
    return false;
}

static void share(struct run *run)
{
    for (uint32_t i = 0; i < SHARERS; i++)
        step(run, i, open_fiber);
    while (run->turns < TURNS && !run->failed)
        step(run, run->turns % SHARERS, write_fiber);
    for (uint32_t i = 0; i < SHARERS && !run->failed; i++)
        CHECK(run->mounts[i].file->inode->held.writer == CLIENT_SHARES_WRITES ? 0 : -EBADMSG);
}

static void play_new_primary(struct run *run)
{
    run->primary = client_inode_home(run->mounts[0].file->inode)->primary - 1;
    sim_isolate(run->mounts[1].host, true);
    sim_isolate(run->mounts[2].host, true);
    cluster_crash(&run->cluster, run->primary);
    step(run, 0, cut_fiber);
    CHECK(run->failed || is_fenced(run, 1) ? 0 : -EPERM);
    CHECK(run->failed || !is_fenced(run, 2) ? 0 : -EPERM);
}

/* ---- a client that may not write ------------------------------------------------------------- */

static void key_fiber(void *arg)
{
    struct run *run = arg;
    struct map_key key = {.role = KEY_MOUNT,
                          .rights = {.squash = MAP_SQUASH_ALL, .squash_uid = 7, .squash_gid = 7},
                          .name = "guest"};
    CHECK(map_client_add_key(run->now->map, &key, env_now_ns() + PATIENCE_NS, run->key));
    fiber_sleep(NS_PER_S); /* all servers know it */
    run->done = true;
}

static void guest_fiber(void *arg)
{
    struct run *run = arg;
    const char *key = run->key;
    struct map_client *map;
    CHECK(net_use_keys(&key, 1));
    (void)cluster_client(&run->cluster, &map);
    CHECK(map_client_wait_newer(map, 0, env_now_ns() + PATIENCE_NS));
    struct forger forger = forger_new(map);
    struct wire_meta_req req = {.flags = META_WRITER | META_ALONE,
                                .ino = client_file_ino(run->mounts[0].file)};
    const struct wire_meta_req claim = {
        .flags = META_WRITER, .ino = req.ino, .size = 1, .claim = 1};
    EXPECT(forger_say(&forger, RPC_GETATTR, claim) == -EACCES);
    EXPECT(forger_say(&forger, RPC_GROW, req) == -EACCES);
    req.flags = 0;
    CHECK(forger_say(&forger, RPC_GETATTR, req));
    EXPECT(!(forger.rep.attr.flags & ATTR_WRITER));
    run->done = true;
}

static void play_guest(struct run *run)
{
    step(run, 0, key_fiber);
    RUN_ON(sim_node_new(run->cluster.sim, "10.0.0.103"), guest_fiber);
}

/* ---- a sharer that has answered -------------------------------------------------------------- */

static void look_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    const uint64_t ino = client_file_ino(run->mounts[0].file);
    CHECK(client_getattr(run->mounts[2].client, &root, ino, &attr));
    run->looked = true;
}

/* As a process asks that has taken the place of another one (H12 in client/held.c). Whatever it is
 * granted, the row must say so when the recall is over. */
static void ask_fiber(void *arg)
{
    struct run *run = arg;
    struct client_inode *inode = run->now->file->inode;
    EXPECT(inode->held.writer == CLIENT_READS_ONLY && !run->looked);
    inode->restored = true;
    CHECK(client_inode_ask_writer(inode, false, 0));
    while (!run->looked)
        fiber_sleep(REST_NS);
    const bool believes = inode->held.writer != CLIENT_READS_ONLY;
    struct meta_call meta = {.type = RPC_GROW, .req.ino = inode->ino};
    CHECK(meta_call_plain(run->now->client, NULL, &meta));
    EXPECT(!believes || (meta.rep.attr.flags & (ATTR_WRITER | ATTR_WRITERS)));
    run->done = true;
}

static void wake_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(2 * ANSWER_NS);
    sim_pause(run->mounts[1].host, false);
}

static void play_answered(struct run *run)
{
    sim_pause(run->mounts[1].host, true);
    reactor_spawn(sim_node_reactor(run->mounts[2].host), "look", look_fiber, run);
    reactor_spawn(sim_node_reactor(run->mounts[2].host), "wake", wake_fiber, run);
    sim_run_for(run->cluster.sim, ANSWER_NS);
    step(run, 0, ask_fiber);
}

/* ---- a holder that hears no recall (L10) ----------------------------------------------------- */

static void serve_late(void *context, struct rpc_request *request)
{
    fiber_sleep(PATIENCE_NS);
    client_serve_recall(context, request);
}

static void hold_deafly(struct run *run)
{
    struct client *client = run->now->client;
    CHECK(client_inode_ask_writer(run->now->file->inode, true, 0));
    rpc_unregister(client->rpc, RPC_RECALL);
    rpc_register(client->rpc, RPC_RECALL, serve_late, client);
}

static void prolong_fiber(void *arg)
{
    struct run *run = arg;
    struct client_inode *inode = run->now->file->inode;
    hold_deafly(run);
    reactor_spawn(sim_node_reactor(run->mounts[2].host), "look", look_fiber, run);
    fiber_sleep(META_LEASE_NS - ANSWER_NS);
    CHECK(client_inode_ask_writer(inode, true, 0));
    sim_isolate(run->now->host, true);
    EXPECT(held_alone(inode) && !run->looked);
    while (!run->looked)
        fiber_sleep(REST_NS);
    EXPECT(!held_alone(inode));
    run->done = true;
}

static void play_prolonged(struct run *run)
{
    step(run, 0, prolong_fiber);
}

/* ---- a reader that waits for the holder (L1) ------------------------------------------------- */

static void ask_pages_fiber(void *arg)
{
    struct run *run = arg;
    struct meta_call meta = {.type = RPC_OPEN,
                             .req = {.ino = client_file_ino(run->mounts[0].file),
                                     .flags = META_OPEN | META_READS | META_PAGES,
                                     .open_id = UINT32_MAX}};
    CHECK(meta_call_plain(run->mounts[2].client, &root, &meta));
}

/* The reader's kernel may have a page locked for that question, and could not drop it. */
static void cut_beside_fiber(void *arg)
{
    struct run *run = arg;
    hold_deafly(run);
    reactor_spawn(sim_node_reactor(run->mounts[2].host), "pages", ask_pages_fiber, run);
    fiber_sleep(ANSWER_NS);
    const uint64_t recalls = run->mounts[2].client->stats.recalls;
    cut_fiber(run);
    EXPECT(run->mounts[2].client->stats.recalls == recalls);
}

static void play_waiting_reader(struct run *run)
{
    step(run, 0, cut_beside_fiber);
}

static bool play(uint64_t seed, void (*scene)(struct run *run))
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    struct sim *sim = run->cluster.sim;
    static const char *const hosts[SHARERS] = {"10.0.0.100", "10.0.0.101", "10.0.0.102"};
    for (uint32_t i = 0; i < SHARERS; i++)
        run->mounts[i].host = sim_node_new(sim, hosts[i]);
    share(run);
    step(run, 2, close_fiber);
    if (!run->failed)
        scene(run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    bool passed = play(seed, play_new_primary);
    passed = play(seed, play_guest) && passed;
    passed = play(seed, play_prolonged) && passed;
    passed = play(seed, play_waiting_reader) && passed;
    return play(seed, play_answered) && passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
