/* SPDX-License-Identifier: MIT */
/* Goal: only the applier applies, and one that has lost its place leaves nothing behind. Method:
 * the test's own clients claim the feeds of a site. Virtual time; arguments: seeds. */
#include <sys/stat.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "client/client_feed.h"
#include "client/client_volume.h"
#include "data/cap.h"
#include "env/key.h"
#include "map/placement.h"
#include "map/site.h"
#include "pair.h"
#include "site/site_internal.h"

#define ADMIN_NS (60 * NS_PER_S)

/* Only the applier applies, and only the other site takes turns. */
static may_yield void nobody_else_speaks(struct pair *pair)
{
    const struct wire_site_turn turn = {.term = 1000};
    const struct wire_feed_step step = {0};
    struct client_feed_call plain = {
        .type = RPC_FEED_STEP, .req.ino = CFS_ROOT_INO, .value = slice_of(&step, sizeof step)};
    struct rpc_call call = {
        .type = RPC_SITE_TURN, .body = &turn, .deadline_ns = env_now_ns() + ADMIN_NS};
    struct net_addr addr;
    PAIR_EXPECT(pair, client_feed_call(pair->sites[0]->mounts[0], &plain) == -EPERM);
    plain.req.flags = META_APPLIES;
    PAIR_EXPECT(pair, client_feed_call(pair->sites[0]->mounts[0], &plain) == -ERR_NOT_APPLIER);
    for (uint32_t site = 0; site < 2; site++) {
        map_node_addr(&pair->sites[site]->cluster->map_nodes[0], &addr);
        PAIR_EXPECT(pair, rpc_call(client_asker(pair->sites[site]->mounts[0])->rpc, &addr, &call) ==
                              -EPERM);
        rpc_call_fini(&call);
    }
}

/* A client that becomes the applier of site 1. */
static may_yield struct client *usurp(struct pair *pair, uint64_t term)
{
    const struct client_options options = {.hard = true, .brief = true, .applies = true};
    struct map_client *map;
    struct client *client = cluster_client_as(pair->sites[1]->cluster, &options, &map);
    PAIR_CHECK(pair, map_client_wait_newer(map, 0, env_now_ns() + ADMIN_NS));
    for (uint32_t i = 0; i < map_client_view(map)->header->meta_groups; i++) {
        const struct map_view *view = map_client_view(map);
        struct client_feed_call call = {
            .type = RPC_FEED_CLAIM,
            .group = view->groups[i].id,
            .req = {.size = term, .mode = 1, .change = view->site->since}};
        PAIR_EXPECT(pair, client_feed_call(client, &call) == 0 && call.rep.eof);
        mem_free(call.tail);
    }
    return client;
}

/* An applier loses its place between the bytes of a write and their size. It still answers a
 * recall. The offline check finds the bytes if nobody has cut them. */
static may_yield void a_former_applier_leaves_nothing(struct pair *pair)
{
    static const uint8_t bytes[64 << 10] = {1};
    const struct wire_feed_step step = {.does = FEED_MAKES, .inode.mode = S_IFREG | 0644};
    const struct client_feed_call make = {.type = RPC_FEED_STEP,
                                          .req.ino = site_own_ino(1, false),
                                          .value = slice_of(&step, sizeof step)};
    const struct slice all = slice_of(bytes, sizeof bytes);
    struct client_file *file;
    struct wire_attr attr;
    pair_cut_both(pair, true);
    if (!PAIR_CHECK(pair, client_feed_make(usurp(pair, 1000), &make, &file)))
        return;
    PAIR_CHECK(pair, pair_write(file, 0, all, false));
    PAIR_CHECK(pair, client_fsync(file));
    (void)usurp(pair, 1001);
    PAIR_EXPECT(pair, pair_write(file, 3 * OBJECT_BYTES, all, false) < 0 || client_fsync(file) < 0);
    PAIR_CHECK(pair, client_getattr(pair->sites[1]->mounts[0], &pair_root, make.req.ino, &attr));
    PAIR_EXPECT(pair, attr.size == sizeof bytes);
    (void)client_release(file); /* it is refused everything but that */
    pair_cut_both(pair, false);
}

/* Both sites get an empty file. Then the line is cut. */
static may_yield bool share_and_cut(struct pair *pair, const struct client_place *place,
                                    struct wire_attr *ret_attr)
{
    if (!PAIR_CHECK(pair, client_mknod(pair->sites[0]->mounts[0], &pair_root, place, S_IFREG | 0777,
                                       0, ret_attr)))
        return false;
    pair_hold(pair, NS_PER_S); /* the mount has sent its steps */
    pair_settle(pair);
    pair_cut_both(pair, true);
    return true;
}

/* F3 of meta/feed.c. A program writes between the applier's look and its next request. At first it
 * still has the file open. */
static may_yield void no_capability_for_unsent_bytes(struct pair *pair)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of("tool", 4)};
    const struct slice name = slice_of(META_CAPABILITY, strlen(META_CAPABILITY));
    static const uint32_t net_raw[5] = {0x2000001, 1 << 13}; /* struct vfs_cap_data */
    const struct slice value = slice_of(net_raw, sizeof net_raw);
    struct client_file *file;
    struct wire_attr attr;
    if (!share_and_cut(pair, &place, &attr))
        return;
    struct client *applier = usurp(pair, 2000);
    if (!PAIR_CHECK(pair, client_open(pair->sites[1]->mounts[0], &pair_root, attr.ino, &file)))
        return;
    PAIR_CHECK(pair, pair_write(file, 2 * META_INLINE_MAX, slice_of("x", 1), false));
    PAIR_EXPECT(pair,
                client_setxattr(applier, &site_root, attr.ino, name, value, 0) == -ERR_CHANGED);
    PAIR_CHECK(pair, client_release(file));
    PAIR_EXPECT(pair,
                client_setxattr(applier, &site_root, attr.ino, name, value, 0) == -ERR_CHANGED);
    pair_cut_both(pair, false);
}

/* The file's row names the applier as its writer, though that has nothing open. */
static may_yield void leave_lease(struct pair *pair, struct client *applier, struct wire_attr *attr)
{
    struct client_feed_call grow = {.type = RPC_GROW,
                                    .req = {.ino = attr->ino, .flags = META_WRITER | META_ALONE}};
    PAIR_CHECK(pair, client_feed_call(applier, &grow));
    PAIR_EXPECT(pair, grow.rep.attr.flags & ATTR_WRITER);
    *attr = grow.rep.attr;
    mem_free(grow.tail);
}

/* A loss of all power can undo the end of the applier's write lease. The file can still get bytes,
 * and be replaced. */
static may_yield void its_own_lease_refuses_nothing(struct pair *pair)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of("leased", 6)};
    struct wire_attr attr;
    if (!share_and_cut(pair, &place, &attr))
        return;
    struct client *applier = usurp(pair, 3000);
    struct wire_feed_step step = {.sets = FEED_BIT(FEED_DATA)};
    struct client_feed_call call = {
        .type = RPC_FEED_STEP, .req.ino = attr.ino, .value = slice_of(&step, sizeof step)};
    leave_lease(pair, applier, &attr);
    PAIR_EXPECT(pair, attr.flags & ATTR_INLINE);
    PAIR_CHECK(pair, client_feed_call(applier, &call));
    leave_lease(pair, applier, &attr);
    step = (struct wire_feed_step){.does = FEED_MAKES | FEED_ADDS,
                                   .inode.mode = S_IFREG | 0644,
                                   .to_dir = place.dir,
                                   .occupant = attr.ino,
                                   .its_change = attr.change,
                                   .its_mark = FEED_NOW};
    call.req = (struct wire_meta_req){.ino = site_own_ino(2, false)};
    call.name2 = place.name;
    PAIR_CHECK(pair, client_feed_call(applier, &call));
    PAIR_CHECK(pair, client_walk(pair->sites[1]->mounts[0], &pair_root, "/leased", false, &attr));
    PAIR_EXPECT(pair, attr.ino == site_own_ino(2, false));
    pair_cut_both(pair, false);
}

/* A program moves a file away and back between the applier's look and its step. */
static may_yield void a_name_with_a_new_mark_stays(struct pair *pair)
{
    const struct client_place places[] = {{CFS_ROOT_INO, slice_of("here", 4)},
                                          {CFS_ROOT_INO, slice_of("away", 4)}};
    const struct wire_feed_step step = {.does = FEED_REMOVES, .from_dir = CFS_ROOT_INO, .nlink = 1};
    struct client *mount = pair->sites[1]->mounts[0];
    struct wire_attr attr;
    if (!share_and_cut(pair, &places[0], &attr))
        return;
    for (uint32_t i = 0; i < 2; i++) {
        PAIR_CHECK(pair, client_rename(mount, &pair_root, &places[i], &places[1 - i], 0));
        PAIR_CHECK(pair, client_sync_inode(mount, CFS_ROOT_INO));
    }
    struct client_feed_call call = {.type = RPC_FEED_STEP,
                                    .req.ino = attr.ino,
                                    .name = places[0].name,
                                    .value = slice_of(&step, sizeof step)};
    PAIR_EXPECT(pair, client_feed_call(usurp(pair, 4000), &call) == -ERR_CHANGED);
    pair_cut_both(pair, false);
}

static void set_clocks(struct pair *pair, int64_t jump_ns)
{
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        sim_node_jump_wall(pair->sites[1]->cluster->members[i].sim_node, jump_ns);
}

/* A file is made, deleted, and made again after all clocks were set back. */
static may_yield void change_numbers_never_go_back(struct pair *pair)
{
    const int64_t hour_ns = 3600 * (int64_t)NS_PER_S;
    const struct wire_feed_step step = {.does = FEED_MAKES, .inode.mode = S_IFREG | 0644};
    const struct client_feed_call make = {.type = RPC_FEED_STEP,
                                          .req.ino = site_own_ino(3, false),
                                          .value = slice_of(&step, sizeof step)};
    struct wire_attr attrs[2] = {0};
    struct client_file *file;
    pair_cut_both(pair, true);
    for (uint32_t i = 0; i < 2; i++) {
        set_clocks(pair, i == 0 ? hour_ns : -hour_ns);
        pair_hold(pair, 15 * NS_PER_S); /* servers agree on the time, and the orphan goes */
        if (!PAIR_CHECK(pair, client_feed_make(usurp(pair, 5000 + 100 * i), &make, &file)))
            return;
        client_file_attr(file, &attrs[i]);
        PAIR_CHECK(pair, client_release(file));
    }
    PAIR_EXPECT(pair, attrs[1].ctime.ns < attrs[0].ctime.ns && attrs[1].change > attrs[0].change);
    pair_cut_both(pair, false);
}

/* The applier makes an inode, or removes it if mode is 0. It tries again while the row of a removed
 * one is in its way. */
static may_yield void apply(struct pair *pair, struct client *applier,
                            const struct client_place *place, uint64_t ino, uint32_t mode)
{
    const struct wire_feed_step make = {
        .does = FEED_MAKES | FEED_ADDS, .inode.mode = mode, .to_dir = place->dir};
    const struct wire_feed_step remove = {.does = FEED_REMOVES, .from_dir = place->dir, .nlink = 1};
    struct client_feed_call call = {.type = RPC_FEED_STEP,
                                    .req.ino = ino,
                                    .value = slice_of(mode ? &make : &remove, sizeof make)};
    *(mode ? &call.name2 : &call.name) = place->name;
    int result = client_feed_call(applier, &call);
    for (uint32_t i = 0; i < 100 && result == -ERR_CHANGED; i++) {
        pair_hold(pair, 100 * NS_PER_MS);
        result = client_feed_call(applier, &call);
    }
    PAIR_CHECK(pair, result);
}

/* Z4 of meta/below.c. A directory is emptied, removed and brought back at once. Each server in turn
 * has a clock that is an hour ahead. The offline check finds a sum that got old news. */
static may_yield void no_old_news_reach_a_new_directory(struct pair *pair)
{
    const int64_t hour_ns = 3600 * (int64_t)NS_PER_S;
    pair_cut_both(pair, true);
    struct client *applier = usurp(pair, 4500);
    for (uint32_t i = 0; i < PAIR_NODES; i++) {
        struct sim_node *node = pair->sites[1]->cluster->members[i].sim_node;
        const uint64_t dir_ino = site_own_ino(4 + i, true), file_ino = site_own_ino(8 + i, false);
        const struct client_place dir = {CFS_ROOT_INO, slice_of("back", 2 + i)};
        const struct client_place file = {dir_ino, slice_of("f", 1)};
        sim_node_jump_wall(node, hour_ns);
        apply(pair, applier, &dir, dir_ino, S_IFDIR | 0755);
        apply(pair, applier, &file, file_ino, S_IFREG | 0644);
        pair_hold(pair, 15 * NS_PER_S); /* the directory hears of the file */
        apply(pair, applier, &file, file_ino, 0);
        apply(pair, applier, &dir, dir_ino, 0);
        apply(pair, applier, &dir, dir_ino, S_IFDIR | 0755);
        sim_node_jump_wall(node, -hour_ns);
    }
    pair_cut_both(pair, false);
}

/* A write that goes past the client, with a key that is no node's. */
static may_yield int write_raw(struct pair *pair, struct cluster *cluster)
{
    char authority[KEY_TEXT_MAX], key[KEY_TEXT_MAX];
    const struct file_id file = {.ino = 12345};
    struct siphash_key secret;
    struct map_client *map;
    cluster_authority(cluster, authority);
    cap_secret(authority, &secret);
    PAIR_CHECK(pair, key_new(authority, KEY_ADMIN, key));
    PAIR_CHECK(pair, net_use_keys((const char *[]){key}, 1));
    struct client *client = cluster_client(cluster, &map);
    PAIR_CHECK(pair, map_client_wait_newer(map, 0, env_now_ns() + ADMIN_NS));
    struct buf *block = buf_new(DATA_BLOCK_BYTES);
    memset(block->data, 1, DATA_BLOCK_BYTES);
    const uint32_t crc = crc32c(0, block->data, DATA_BLOCK_BYTES);
    const struct wire_obj_req write = {
        .file = file, .bytes = DATA_BLOCK_BYTES, .cap = cap_make(&secret, 0, file, CAP_WRITES)};
    struct map_ask ask = {.type = RPC_OBJ_WRITE,
                          .route = MAP_ROUTE_GROUP,
                          .group = map_view_of_object(map_client_view(map), file, 0)->id,
                          .body = &write,
                          .tail = {slice_of(&crc, sizeof crc)},
                          .payload = {block, 0, DATA_BLOCK_BYTES},
                          .deadline_ns = env_now_ns() + ADMIN_NS};
    const int result = map_ask(client_asker(client), &ask);
    map_ask_fini(&ask);
    buf_put(block);
    return result;
}

/* It leaves the test without a node's key. */
static may_yield void servers_of_data_refuse_programs(struct pair *pair)
{
    PAIR_CHECK(pair, site_set_volume(pair->sites[0]->mounts[0], 0, MAP_VOLUME_SEND, MAP_SEND_IN,
                                     env_now_ns() + ADMIN_NS));
    pair_hold(pair, 2 * NS_PER_S); /* all servers have the map */
    PAIR_EXPECT(pair, write_raw(pair, pair->sites[0]->cluster) == -EROFS);
}

static may_yield void run_fiber(void *arg)
{
    struct pair *pair = arg;
    pair_connect(pair);
    pair_join(pair, 0);
    pair_settle(pair);
    nobody_else_speaks(pair);
    a_former_applier_leaves_nothing(pair);
    no_capability_for_unsent_bytes(pair);
    its_own_lease_refuses_nothing(pair);
    a_name_with_a_new_mark_stays(pair);
    no_old_news_reach_a_new_directory(pair);
    change_numbers_never_go_back(pair);
    pair_settle(pair);
    servers_of_data_refuse_programs(pair);
    pair_hold(pair, 15 * NS_PER_S); /* orphans go */
    pair->done = true;
}

int main(int argc, char **argv)
{
    static struct pair pair;
    return pair_test_main(argc, argv, 1, &pair, run_fiber);
}
