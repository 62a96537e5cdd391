/* SPDX-License-Identifier: MIT */
/* Seeds of the target request for messages that need a secret, a tail, or others before them. */
#include "data/cap.h"
#include "format/wire_hold.h"
#include "format/wire_net.h"
#include "format/wire_quota.h"
#include "format/wire_txn.h"
#include "map/admin.h"
#include "request.h"
#include "site/site_internal.h"

static const struct slice nothing;

static void put_step(uint8_t type)
{
    request_put((struct shot){.type = type}, NULL, nothing);
}

static void ask(uint8_t type, uint8_t group, const void *fixed, struct slice tail)
{
    request_put((struct shot){.type = type, .group = group}, fixed, tail);
    put_step(SHOT_WAIT);
}

/* The second request is that of somebody who has missed the answer. */
static void make_new_node(const struct places *places)
{
    struct wire_node_add_req add = {
        .secret = map_invitation(SIM_AUTHORITY, 1, 0, places->wall_ns),
        .reactors = 2,
        .node = {.invitation = 1, .size_bytes = 1024 * MIB, .name = "new", .rack = "left"}};
    struct net_addrs addrs;
    const int result = net_addrs_parse("10.0.0.2:7000", &addrs);
    assert(result == 0);
    map_node_set_addrs(&add.node, &addrs);
    ask(RPC_NODE_ADD, 0, &add, nothing);
    ask(RPC_NODE_ADD, 0, &add, nothing);
    request_finish_served("new-node");
}

/* A turn in which the other site wants the file. */
static void put_turn(const struct places *places, uint64_t term)
{
    const struct slice wants = slice_of(&places->file, sizeof places->file);
    const struct wire_site_turn turn = {
        .term = term, .number = 1, .bytes = wants.bytes, .want_count = 1};
    uint8_t frames[sizeof(struct wire_site_frame) + sizeof places->file];
    struct writer writer;
    writer_init(&writer, frames, sizeof frames);
    frame_put(NULL, &writer, wants, turn.seed);
    request_put((struct shot){RPC_SITE_TURN, 0, sizeof frames}, &turn,
                slice_of(frames, sizeof frames));
    put_step(SHOT_WAIT);
}

static void make_new_site(const struct places *places)
{
    const struct wire_site_join_req join = {.cluster = {{2}}, .secret = {INVITED_SECRET}};
    const struct wire_site_read_req read = {.ino = places->file, .size = STAGE_SMALL};
    put_step(SHOT_INVITE);
    ask(RPC_SITE_JOIN, 0, &join, nothing);
    ask(RPC_SITE_TURN, 0, &(struct wire_site_turn){.term = 1}, nothing);
    put_step(SHOT_PAUSE); /* the feeds are seeded */
    ask(RPC_SITE_TURN, 0, &(struct wire_site_turn){.term = 2}, nothing);
    ask(RPC_SITE_WAIT, 0, &(struct wire_site_wait_req){.term = 2}, nothing);
    put_turn(places, 2);
    ask(RPC_SITE_READ, 0, &read, nothing);
    ask(RPC_SITE_LAG, 0, &(struct wire_site_lag_req){0}, nothing);
    ask(RPC_SITE_STATE, 0, &(struct wire_site_state_req){0}, nothing);
    request_finish_served("new-site");
}

static void make_cell(const struct places *places)
{
    static const uint8_t crc_and_block[sizeof(uint32_t) + DATA_BLOCK_BYTES];
    const struct wire_cell_req cell = {.id = {.pack = 1, .group = places->data_group_id},
                                       .blocks = 1};
    const struct cell_sought sought = {.id = cell.id, .blocks = 1};
    const struct cell_held held = {.pack = 1};
    struct wire_cell_read_req read = {
        .session = rpc_session_of(STAGE_SESSION),
        .lead = {.cell = cell.id, .target = places->node, .blocks = 1}};
    struct siphash_key secret;
    cap_secret(SIM_AUTHORITY, &secret);
    read.lead.mac =
        cap_lead(&secret, &(struct cap_holder){read.session, places->mount_key}, &read.lead);
    request_put((struct shot){RPC_CELL_PUT, 0, DATA_BLOCK_BYTES}, &cell,
                slice_of(crc_and_block, sizeof crc_and_block));
    put_step(SHOT_WAIT);
    ask(RPC_CELL_GET, 0, &cell, nothing);
    ask(RPC_CELL_READ, 0, &read, nothing);
    ask(RPC_CELL_LOOK, 0, &(struct wire_cell_look_req){0}, slice_of(&sought, sizeof sought));
    ask(RPC_CELLS, places->data_group, &(struct wire_cells_req){.target = places->node},
        slice_of(&held, sizeof held));
    ask(RPC_CELL_DROP, 0, &cell, nothing);
    request_finish_served("cell");
}

static void make_peers(const struct places *places)
{
    const struct wire_hold_req hold = {.pack = 1, .blocks = 1, .group = places->data_group_id};
    const struct hold_wanted wanted = {.pack = 1, .shared = 1, .blocks = 1};
    const struct print prints[] = {{.print = 5, .shared = 1, .group = hold.group, .blocks = 1},
                                   {.print = 5, .group = hold.group}};
    const struct wire_quota_tell_req tell = {.since = 1, .number = 1};
    const struct wire_txn_status_req status = {.txn = {places->root_group_id, 1, 1}};
    ask(RPC_HOLD_PUT, places->data_group, &hold, slice_of(&wanted, sizeof wanted));
    ask(RPC_HOLD_DROP, places->data_group, &hold, nothing);
    ask(RPC_PRINTS, 0, &(struct wire_prints_req){0}, slice_of(prints, sizeof prints));
    ask(RPC_QUOTA_TELL, places->root_group, &tell, nothing);
    ask(RPC_TXN_STATUS, places->root_group, &status, nothing);
    request_finish_served("peers");
}

static void make_announce(void)
{
    static const char text[] = "import --delete /from cfs:/to";
    ask(RPC_ANNOUNCE, 0, &(struct wire_announce_req){0}, slice_of(text, strlen(text)));
    request_finish_served("announce");
}

void request_make_scenes(const struct places *places)
{
    make_announce();
    make_peers(places);
    make_cell(places);
    make_new_node(places);
    make_new_site(places);
}
