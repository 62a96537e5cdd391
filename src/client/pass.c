/* SPDX-License-Identifier: MIT */
/* Reads by other reactors.
 *
 * Problem. A client lives on one reactor, because leases, kept bytes and locks belong to one
 * session. That reactor opens and checks every byte that is read, and so limits all threads.
 *
 * Way. Most reads need little of the client: the file's size, its capability, and the map. While
 * these cannot change unnoticed, the client copies them into a *pass*. A *lane* on another reactor
 * reads by the pass, over connections of its own (net/lane.h). It keeps nothing, so nobody has to
 * recall anything from it. It repeats nothing, either: all that is unusual goes to the client.
 *
 * P1. A pass is made only if read_inode would go to the objects at once. It ends with the lease on
 *     the attributes (K2 in known.c).
 * P2. It is void before a recall of the inode is answered, when other attributes are learnt, when
 *     the file is opened for writing here, and with each new map.
 * P3. The file is not open for writing here. So no bytes wait in the client (behind.c).
 *
 * Not here. Threads, and who has which pass: lib/lanes.c. */
#include "client/client_internal.h"

#include <string.h>

#include "base/mem.h"
#include "map/address.h"
#include "net/lane.h"

#define LANE_TRY_NS NS_PER_S

void client_on_pass_void(struct client *client, client_void_fn fn, void *context)
{
    client->pass_void = fn;
    client->pass_context = context;
}

void client_passes_void(struct client *client, uint64_t ino)
{
    if (!client->pass_void)
        return;
    struct client_inode *inode = client_inode_find(client, ino);
    if (ino == 0 || (inode && inode->passed))
        client->pass_void(client->pass_context, ino);
    if (inode)
        inode->passed = false;
}

bool client_pass_make(struct client_file *file, struct client_pass *ret_pass)
{
    struct client_inode *inode = file->inode;
    struct map_view *view = map_client_view(file->client->map);
    assert(file->client->pass_void);
    if (!view || client_inode_inline(inode) || !known_size(inode) ||               /* P1 */
        client_inode_is_written(inode) || inode->held.writer != CLIENT_READS_ONLY) /* P3 */
        return false;
    if (!known_size_in_map(inode))
        return false; /* a new primary may have missed a truncation (read_below in op_read.c) */
    inode->passed = true;
    *ret_pass = (struct client_pass){.until_ns = known_size_until_ns(inode),
                                     .attr = inode->attr,
                                     .server_ino = inode->server_ino,
                                     .cap = inode->reads,
                                     .view = map_view_get(view)};
    return true;
}

void client_pass_fini(struct client_pass *pass)
{
    if (pass->view)
        map_view_put(pass->view);
    pass->view = NULL;
}

/* ---- lanes ----------------------------------------------------------------------------------- */

struct client_lane {
    struct rpc *rpc; /* NULL: it has not read yet */
    uint64_t secret;
    uint64_t session;
    struct buf *zeroes;
    struct client_stats stats;
};

struct lane_read {
    struct client_lane *lane;
    const struct client_pass *pass;
};

struct client_lane *client_lane_new(uint64_t secret)
{
    struct client_lane *lane = mem_alloc(sizeof *lane);
    *lane = (struct client_lane){
        .secret = secret, .session = rpc_session_of(secret), .zeroes = buf_new(DATA_IO_MAX)};
    memset(lane->zeroes->data, 0, DATA_IO_MAX);
    return lane;
}

static may_yield int read_piece(void *context, const struct split_piece *piece, uint64_t change,
                                void *place, struct buf_slice *ret_payload)
{
    const struct lane_read *read = context;
    struct client_lane *lane = read->lane;
    const struct client_pass *pass = read->pass;
    const struct client_reader reader = {lane->rpc, pass->view, lane->session, &lane->stats};
    struct wire_obj_req req = {.session = lane->session,
                               .file = attr_object(&pass->attr, piece->index),
                               .index = piece->index,
                               .offset = piece->offset,
                               .bytes = piece->bytes,
                               .change = change,
                               .flags = OBJ_DIRECT,
                               .cap = pass->cap};
    struct net_addr addr;
    req.file.ino = pass->server_ino;
    const struct map_group *group = map_view_of_object(pass->view, req.file, piece->index);
    const struct map_node *node = group ? map_view_node(pass->view, group->primary) : NULL;
    if (!node)
        return -ERR_STALE_MAP;
    struct rpc_call call = {.type = RPC_OBJ_READ,
                            .group = group->id,
                            .epoch = group->epoch,
                            .body = &req,
                            .deadline_ns = env_now_ns() + LANE_TRY_NS};
    map_node_addr(node, &addr);
    rpc_set_map_version(lane->rpc, pass->view->header->version);
    int result = rpc_call(lane->rpc, &addr, &call);
    if (result == -ERR_TIMED_OUT)
        rpc_cut(lane->rpc, &addr); /* no map tells a lane that a server is dead */
    if (result >= 0)
        result = client_read_take(&reader, pass->attr.ino, piece, &call, ret_payload);
    rpc_call_fini(&call);
    return result == CLIENT_READ_MISLED ? -ERR_STALE_MAP : result;
}

int client_lane_read(struct client_lane *lane, const struct client_pass *pass, uint64_t offset,
                     uint32_t bytes, struct client_data *ret_data)
{
    struct lane_read read = {lane, pass};
    struct client_data data = {0};
    struct client_objects objects = {read_piece, &read, lane->zeroes, offset, &data, NULL};
    assert(bytes <= CLIENT_IO_MAX);
    if (!lane->rpc)
        lane->rpc = rpc_new_lane(&pass->view->header->cluster, lane->secret);
    const uint64_t end = MIN(offset + bytes, pass->attr.size);
    int result = end > offset ? client_read_objects(&objects, end, pass->attr.change) : 0;
    if (result == 0)
        *ret_data = data;
    return result;
}
