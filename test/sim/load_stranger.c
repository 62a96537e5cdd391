/* SPDX-License-Identifier: MIT */
/* A client that breaks the rules, because any program that can reach a port can send any message.
 *
 * Problem. Clients of ours send what the servers expect. Servers must stand everything else: no
 * message may stop a process, spoil a group, keep a fiber busy for ever, or show in files that it
 * does not name.
 *
 * Picture. Each step opens a connection of its own to some node, says HELLO (or not), and sends a
 * few messages. Most are well formed, with fields at their borders or such that do not belong
 * together: data requests to groups of metadata and the reverse, inode 0, sizes without measure,
 * objects behind all, sessions that never said HELLO, what only nodes may say.
 * Some are broken: random bodies, bodies that are cut, wrong checksums and versions.
 *
 * Judge. The other loads go on and are judged as ever. An assertion that fails, or a loop without
 * an end, is a failed run (run.c). In the end all copies are in sync, every group answers, and the
 * disks are checked.
 *
 * Fairness. He has a node's key, as all have here, and can speak for any session. So valid
 * changes name only what was made for this load, and sessions of nobody; and the orders of
 * administrators are not given. A truncation with a number that no primary will reach keeps the
 * servers from moving his file (Q4 in meta/relocate.c). Only a node can send one. So for regular
 * files his numbers stay below those of the first epoch.
 *
 * Not here: bytes that are no frames, and frames that never end (env/linux_test.c). */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "data/cap.h"
#include "format/wire_net.h"
#include "meta/key.h"
#include "store/store.h"
#include "world.h"

enum { SHOTS_MAX = 6, TAIL_MAX = 2048, PIECE_MAX = 64 << 10, SERVE_TRIES = 100, PLACES_MAX = 100 };
#define CONNECT_NS (500 * NS_PER_MS)
#define LISTEN_NS  (30 * NS_PER_MS)
#define SERVE_NS   (100 * NS_PER_MS)

struct own {
    uint64_t dir; /* and what is in it: his */
    uint64_t file;
    uint64_t large;  /* not inline */
    uint64_t orders; /* numbers that grow */
};

struct line {
    struct conn *conn;
    uint32_t answers;
    bool over;
};

struct shot {
    struct wire_header header;
    uint8_t body[WIRE_FIXED_MAX + TAIL_MAX];
    struct buf_slice payload;
};

static const uint8_t meta_types[] = {
    RPC_LOOKUP,      RPC_GETATTR,      RPC_SETATTR,   RPC_CREATE,      RPC_MKNOD,
    RPC_MKDIR,       RPC_SYMLINK,      RPC_READLINK,  RPC_LINK,        RPC_UNLINK,
    RPC_RMDIR,       RPC_RENAME,       RPC_OPEN,      RPC_RELEASE,     RPC_READDIR,
    RPC_GETXATTR,    RPC_SETXATTR,     RPC_LISTXATTR, RPC_REMOVEXATTR, RPC_STATFS,
    RPC_INLINE_READ, RPC_INLINE_WRITE, RPC_GROW,      RPC_SYNC,        RPC_TRUNCATE};
static const uint8_t data_types[] = {RPC_OBJ_READ,     RPC_OBJ_WRITE,    RPC_OBJ_WRITE,
                                     RPC_OBJ_TRUNCATE, RPC_OBJ_TRUNCATE, RPC_OBJ_PUNCH,
                                     RPC_OBJ_SYNC,     RPC_OBJ_FETCH,    RPC_OBJ_COPY};
/* Between nodes, and what anybody may ask of the map. */
static const uint8_t other_types[] = {
    RPC_PING,         RPC_RAFT,        RPC_MAP_GET,   RPC_NODE_BEAT, RPC_NODE_SUSPECT,
    RPC_GROUP_CHANGE, RPC_STATUS,      RPC_PREPARE,   RPC_RECONCILE, RPC_CATCH_UP,
    RPC_INSTALL,      RPC_GROUP_FLUSH, RPC_TXN_STATUS};
static const uint8_t txn_types[] = {RPC_TXN_LOCK, RPC_TXN_PREPARE, RPC_TXN_FINISH};

static uint64_t some_number(struct world *world)
{
    static const uint64_t borders[] = {0,       1,       4095,       4096,       4097,
                                       1 << 20, 4 << 20, UINT32_MAX, 1ull << 44, UINT64_MAX};
    uint32_t which = world_below(world, ARRAY_COUNT(borders) + 3);
    return which < ARRAY_COUNT(borders) ? borders[which] : world_below(world, 1 << 24);
}

static uint64_t some_order(struct world *world, uint64_t ino)
{
    struct own *own = world->own[LOAD_STRANGER];
    const uint64_t order = world_below(world, 4) ? ++own->orders : some_number(world);
    return ino == own->file || ino == own->large ? MIN(order, (uint64_t)UINT32_MAX) : order;
}

/* Only his own, or none. */
static uint64_t some_ino(struct world *world)
{
    const struct own *own = world->own[LOAD_STRANGER];
    const uint64_t inos[] = {0, own->dir, own->file, own->file, own->large, own->large};
    return inos[world_below(world, ARRAY_COUNT(inos))];
}

/* None of a client's: who uses up its numbers takes its next request for done. */
static uint64_t some_session(struct world *world)
{
    return world_below(world, 4) ? world_below(world, 8) : UINT64_MAX;
}

/* ---- messages ------------------------------------------------------------------------------- */

static uint32_t meta_body(struct world *world, struct shot *shot)
{
    struct own *own = world->own[LOAD_STRANGER];
    uint32_t names = world_below(world, 4), bytes = 1 + world_below(world, 20);
    struct wire_meta_req req = {
        .body.fixed_bytes = sizeof req,
        .session = some_session(world),
        .slot_seq = world_below(world, 8) ? ++own->orders : some_number(world),
        .slot = world_below(world, 8) ? world_below(world, META_SLOTS_PER_SESSION)
                                      : (uint32_t)some_number(world),
        .flags = world_below(world, 4096),
        .ino = some_ino(world),
        .ino2 = some_ino(world),
        .offset = some_number(world),
        .size = some_number(world),
        .open_id = some_number(world),
        .mtime = {some_number(world)},
        .valid = world_below(world, 512),
        .mode = world_below(world, 2) ? S_IFREG | 0644 : (uint32_t)some_number(world),
        .name_bytes = names || world_below(world, 8) ? (uint16_t)(names ? bytes : 0)
                                                     : (uint16_t)some_number(world),
        .name2_bytes = names > 1 ? (uint16_t)bytes : 0,
        .value_bytes = names > 2 ? (uint16_t)bytes : 0,
        .group_count = world_below(world, 8) ? 0 : (uint8_t)some_number(world),
        .shard = world->scenario.loads >> LOAD_SPLIT & 1 && world_below(world, 4) == 0
                     ? (uint8_t)some_number(world)
                     : 0,
    };
    memcpy(shot->body, &req, sizeof req);
    memset(shot->body + sizeof req, 'a' + (int)world_below(world, 3), bytes * names);
    return (uint32_t)sizeof req + bytes * names;
}

/* Payload and checksums fit, most of the time. */
static uint32_t data_body(struct world *world, struct shot *shot)
{
    uint32_t blocks = 1 + world_below(world, PIECE_MAX / DATA_BLOCK_BYTES);
    uint32_t bytes = blocks * DATA_BLOCK_BYTES;
    const uint64_t session = some_session(world);
    const struct file_id file = {.ino = some_ino(world)}, from = {.ino = some_ino(world)};
    struct siphash_key secret;
    cap_secret(SIM_AUTHORITY, &secret);
    struct wire_obj_req req = {
        .body.fixed_bytes = sizeof req,
        .session = session,
        .from = from,
        .from_offset = some_number(world),
        .slot = some_number(world),
        .slot_seq = some_number(world),
        .file = file,
        .index = world_below(world, 2) ? world_below(world, 3) : (uint32_t)some_number(world),
        .offset = world_below(world, 2) ? 0 : (uint32_t)some_number(world),
        .bytes = world_below(world, 4) ? bytes : (uint32_t)some_number(world),
        .flags = world_below(world, 8),
        .order = some_order(world, file.ino),
        .change = some_number(world),
        .cap = cap_make(&secret, session, file, CAP_READS | CAP_WRITES),
        .from_cap = cap_make(&secret, session, from, CAP_READS),
    };
    if (!world_below(world, 4))
        req.file.volume = world_below(world, 4); /* for which he has no capability */
    memcpy(shot->body, &req, sizeof req);
    if (shot->header.type != RPC_OBJ_WRITE && world_below(world, 4))
        return sizeof req;
    shot->payload = (struct buf_slice){buf_new(bytes), 0, bytes};
    memset(shot->payload.buf->data, 's', bytes);
    uint32_t crc = crc32c(0, shot->payload.buf->data, DATA_BLOCK_BYTES);
    for (uint32_t i = 0; i < blocks; i++)
        memcpy(shot->body + sizeof req + i * sizeof crc, &crc, sizeof crc);
    return (uint32_t)(sizeof req + blocks * sizeof crc);
}

/* Part of a transaction that nobody coordinates: it locks his directory's row, and writes one there
 * that is none. */
static uint32_t txn_body(struct world *world, const struct map_group *group, struct shot *shot)
{
    const struct own *own = world->own[LOAD_STRANGER];
    const struct wire_txn_id txn = {group->id, group->epoch, 1 + world_below(world, 3)};
    const struct wire_txn_lock_req lock = {
        .body.fixed_bytes = sizeof lock, .txn = txn, .key_count = 1, .wait_ms = 10};
    const struct wire_txn_prepare_req prepare = {.body.fixed_bytes = sizeof prepare, .txn = txn};
    const struct wire_txn_finish_req finish = {
        .body.fixed_bytes = sizeof finish, .txn = txn, .commit = world_below(world, 4) > 0};
    struct meta_key key;
    struct store_batch batch;
    uint32_t bytes = sizeof lock + sizeof(uint16_t);
    key_of_ino(&key, group->id, META_TABLE_INODE, own->dir);
    if (shot->header.type == RPC_TXN_FINISH) {
        memcpy(shot->body, &finish, sizeof finish);
        return sizeof finish;
    }
    if (shot->header.type == RPC_TXN_LOCK) {
        const uint16_t key_bytes = (uint16_t)key.bytes;
        memcpy(shot->body, &lock, sizeof lock);
        memcpy(shot->body + sizeof lock, &key_bytes, sizeof key_bytes);
        memcpy(shot->body + bytes, key.data, key.bytes);
        return bytes + key.bytes;
    }
    store_batch_init(&batch);
    store_batch_put(&batch, key_slice(&key), slice_of("no row", 6));
    memcpy(shot->body, &prepare, sizeof prepare);
    memcpy(shot->body + sizeof prepare, batch.bytes, batch.used);
    bytes = (uint32_t)sizeof prepare + batch.used;
    store_batch_fini(&batch);
    return bytes;
}

static uint32_t random_body(struct world *world, struct shot *shot)
{
    const struct rpc_row *row = rpc_row(shot->header.type);
    uint32_t bytes = row->request_bytes + world_below(world, 64);
    bool small = world_below(world, 2);
    for (uint32_t i = 0; i < bytes; i++)
        shot->body[i] = small && world_below(world, 8) ? 0 : (uint8_t)world_below(world, 256);
    const struct wire_body body = {.fixed_bytes = row->request_bytes};
    memcpy(shot->body, &body, sizeof body);
    return bytes;
}

/* Mostly the group that the connection was made for. */
static void address(struct world *world, const struct map_view *view, uint32_t target,
                    struct wire_header *header)
{
    uint32_t count = view->header->group_count;
    const struct map_group *group =
        &view->groups[world_below(world, 4) ? target : world_below(world, count)];
    header->group = world_below(world, 16) ? group->id : (uint32_t)some_number(world);
    header->epoch = world_below(world, 16) ? group->epoch : (uint32_t)some_number(world);
}

/* An object that belongs there, most of the time. */
static void place_object(struct world *world, const struct map_view *view, struct shot *shot)
{
    struct wire_obj_req req;
    memcpy(&req, shot->body, sizeof req);
    if (!world_below(world, 4))
        return;
    req.index = 0;
    while (req.index < PLACES_MAX &&
           map_view_of_object(view, req.file, req.index)->id != shot->header.group)
        req.index++;
    memcpy(shot->body, &req, sizeof req);
}

/* Of an administrator. Another request's body may be a valid one, and remove a volume, say. Those
 * in a session go to groups, and are left to the rules of fairness above. */
static bool is_order(uint16_t type)
{
    const struct rpc_row *row = rpc_row(type);
    return type == RPC_NODE_ADD || (row->role == KEY_ADMIN && !row->in_session);
}

/* Something about the frame is wrong. */
static void spoil(struct world *world, struct shot *shot)
{
    struct wire_header *header = &shot->header;
    switch (world_below(world, 6)) {
    case 0:
        header->head_crc ^= 1;
        break;
    case 1:
        header->type = (uint16_t)world_below(world, 200);
        if (is_order(header->type))
            header->type = RPC_PING;
        break;
    case 2:
        header->level = (uint16_t)world_below(world, 4);
        break;
    case 3:
        header->flags = (uint32_t)some_number(world);
        break;
    case 4:
        header->body_bytes = world_below(world, header->body_bytes + 1);
        break;
    default:
        shot->body[0] = (uint8_t)world_below(world, 256);
        shot->body[1] = (uint8_t)world_below(world, 3);
        break;
    }
}

static void make_shot(struct world *world, const struct map_view *view, uint32_t target,
                      struct shot *shot)
{
    static const struct {
        const uint8_t *types;
        uint32_t count;
    } kinds[] = {{meta_types, ARRAY_COUNT(meta_types)},
                 {data_types, ARRAY_COUNT(data_types)},
                 {txn_types, ARRAY_COUNT(txn_types)},
                 {other_types, ARRAY_COUNT(other_types)}};
    uint32_t kind = MIN(world_below(world, 12) / 4, 2u);
    kind += kind == 2 && world_below(world, 2);
    shot->payload = (struct buf_slice){0};
    shot->header = (struct wire_header){
        .type = kinds[kind].types[world_below(world, kinds[kind].count)], .request_id = 1};
    address(world, view, target, &shot->header);
    if (kind == 0) {
        shot->header.body_bytes = meta_body(world, shot);
    } else if (kind == 1) {
        shot->header.body_bytes = data_body(world, shot);
        place_object(world, view, shot);
    } else {
        shot->header.body_bytes =
            kind == 2 ? txn_body(world, &view->groups[target], shot) : random_body(world, shot);
    }
    shot->header.payload_bytes = shot->payload.bytes;
    bool spoils = world_below(world, 8) == 0;
    if (spoils && world_below(world, 2))
        spoil(world, shot);
    wire_header_seal(&shot->header, shot->body);
    if (spoils)
        spoil(world, shot);
}

/* ---- connections ---------------------------------------------------------------------------- */

static void answered(struct conn *conn, void *context, struct msg *msg)
{
    struct line *line = context;
    (void)conn;
    line->answers++;
    msg_free(msg);
}

static void closed(struct conn *conn, void *context, int error)
{
    struct line *line = context;
    (void)conn;
    (void)error;
    line->over = true;
}

static void send_shot(struct line *line, struct shot *shot)
{
    uint32_t bytes = (uint32_t)sizeof shot->header + shot->header.body_bytes;
    uint8_t *head = mem_alloc(bytes);
    memcpy(head, &shot->header, sizeof shot->header);
    memcpy(head + sizeof shot->header, shot->body, shot->header.body_bytes);
    conn_send(line->conn, head, bytes, shot->payload);
    mem_free(head);
}

static void say_hello(struct world *world, struct line *line, struct shot *shot)
{
    const struct wire_hello_req hello = {
        .body.fixed_bytes = sizeof hello,
        .cluster = world->cluster.header.cluster,
        .level = FORMAT_LEVEL_NEWEST,
        .incarnation = 1,
        .session = env_entropy_u64() | 1,
    };
    shot->payload = (struct buf_slice){0};
    shot->header = (struct wire_header){.type = RPC_HELLO, .body_bytes = sizeof hello};
    memcpy(shot->body, &hello, sizeof hello);
    wire_header_seal(&shot->header, shot->body);
    send_shot(line, shot);
}

/* A group, by index, and the node to talk to: its primary, or any. */
static uint32_t choose_target(struct world *world, const struct map_view *view,
                              const struct map_node **ret_node)
{
    const struct own *own = world->own[LOAD_STRANGER];
    const struct map_group *home = map_view_of_ino(view, own->dir);
    uint32_t target = world_below(world, 3) ? world_below(world, view->header->group_count)
                                            : (uint32_t)(home - view->groups);
    const struct map_node *primary = map_view_node(view, view->groups[target].primary);
    *ret_node = primary && world_below(world, 8)
                    ? primary
                    : &view->nodes[world_below(world, view->header->node_count)];
    return target;
}

static void step(struct world_client *client)
{
    static const struct conn_ops ops = {.message = answered, .closed = closed};
    struct world *world = client->world;
    struct line line = {0};
    struct net_addr addr;
    const struct map_node *node;
    if (!map_client_view(client->map))
        return;
    uint32_t target = choose_target(world, map_client_view(client->map), &node), id = node->id;
    map_node_addr(node, &addr);
    if (net_connect(&addr, env_now_ns() + CONNECT_NS, &ops, &line, &line.conn) < 0)
        return;
    struct shot *shot = mem_zalloc(sizeof *shot);
    if (world_below(world, 16))
        say_hello(world, &line, shot);
    for (uint32_t left = 1 + world_below(world, SHOTS_MAX); left > 0 && !line.over; left--) {
        make_shot(world, map_client_view(client->map), target, shot);
        const struct wire_header *header = &shot->header;
        world_tell(world, "stranger%u to node %u: type %u, group %u, epoch %u, %u + %u bytes",
                   client->index, id, header->type, header->group, header->epoch,
                   header->body_bytes, header->payload_bytes);
        send_shot(&line, shot);
        buf_put(shot->payload.buf);
        fiber_sleep(world_between(world, 0, NS_PER_MS));
    }
    mem_free(shot);
    fiber_sleep(world_between(world, 0, LISTEN_NS));
    if (!line.over)
        conn_close(line.conn);
}

/* ---- before and after ----------------------------------------------------------------------- */

static void setup(struct world *world)
{
    static const char *const names[] = {"stranger", "his", "large"};
    struct own *own = world->own[LOAD_STRANGER] = calloc(1, sizeof *own);
    uint64_t *const inos[] = {&own->dir, &own->file, &own->large};
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = 3 * OBJECT_BYTES};
    struct wire_attr attr = {0};
    int result = 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(names) && result == 0; i++) {
        const struct client_place place = {i ? own->dir : CFS_ROOT_INO,
                                           slice_of(names[i], strlen(names[i]))};
        result = client_mknod(world->client, &world_root, &place,
                              i ? S_IFREG | 0644 : S_IFDIR | 0755, 0, &attr);
        *inos[i] = attr.ino;
    }
    if (result == 0)
        result = client_setattr(world->client, &world_root, own->large, &set, &attr);
    if (result < 0)
        world_fail(world, "making files for a stranger: %s", error_name(result));
}

/* Does the group make durable what it has? */
static int ask_group(struct world *world, struct rpc *rpc, uint32_t index)
{
    const struct map_view *view = map_client_view(world->map);
    const struct map_group *group = &view->groups[index];
    const struct map_node *node = map_view_node(view, group->primary);
    const struct wire_meta_req meta = {.flags = META_CRED_CHECKED, .ino = CFS_ROOT_INO};
    const struct wire_obj_req data = {.file.ino = CFS_ROOT_INO};
    bool is_meta = group->kind == MAP_GROUP_META;
    struct rpc_call call = {
        .type = is_meta ? RPC_STATFS : RPC_OBJ_SYNC,
        .group = group->id,
        .epoch = group->epoch,
        .body = is_meta ? (const void *)&meta : &data,
        .deadline_ns = env_now_ns() + NS_PER_S,
    };
    struct net_addr addr;
    if (!node)
        return -ERR_NOT_PRIMARY;
    map_node_addr(node, &addr);
    int result = rpc_call(rpc, &addr, &call);
    rpc_call_fini(&call);
    return result;
}

static void finish(struct world *world)
{
    const struct rpc_identity identity = {
        .cluster = world->cluster.header.cluster, .incarnation = 1, .session = 1};
    struct rpc *rpc = rpc_new(&identity); /* for the rest of the run */
    rpc_set_map_version(rpc, map_client_view(world->map)->header->version);
    for (uint32_t i = 0; i < map_client_view(world->map)->header->group_count; i++) {
        int result = -ERR_NOT_PRIMARY;
        for (uint32_t tries = 0; tries < SERVE_TRIES && result < 0; tries++) {
            result = ask_group(world, rpc, i);
            if (result < 0)
                fiber_sleep(SERVE_NS);
        }
        if (result < 0)
            world_fail(world, "group %u does not serve any more: %s",
                       map_client_view(world->map)->groups[i].id, error_name(result));
    }
}

const struct load load_stranger = {"stranger", setup, step, finish, NULL};
