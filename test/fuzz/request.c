/* SPDX-License-Identifier: MIT */
/* Target request: messages to a server from somebody who has a key, but not our program.
 *
 * The input is a list of messages (struct shot, body, payload). The table of RPCs says which
 * key may send them; the map says to which groups they can go. */
#include "format/wire_net.h"
#include "stage.h"

enum { SHOTS_MAX = 64, PART_MAX = 16 << 10 };
#define LISTEN_NS  (20 * NS_PER_MS)
#define CONNECT_NS (5 * NS_PER_S)

struct shot {
    uint8_t type;
    uint8_t group; /* its place in the map */
    uint16_t payload_bytes;
};

static struct conn *lines[KEY_NODE + 1]; /* by role */

/* ---- shots  ------------------------------------------------------------------------ */

static void answered(struct conn *conn, void *context, struct msg *msg)
{
    msg_free(msg);
}

static void closed(struct conn *conn, void *context, int error)
{
    struct conn **line = context;
    *line = NULL;
}

static void hang_up(enum key_role role)
{
    if (lines[role])
        conn_close(lines[role]);
    lines[role] = NULL;
}

/* A connection by a key of that role. */
static may_yield struct conn *connect_as(enum key_role role)
{
    static const struct conn_ops ops = {.message = answered, .closed = closed};
    char text[KEY_TEXT_MAX];
    const char *texts[] = {text};
    const uint8_t print[KEY_PRINT_BYTES] = {0};
    struct net_addr addr;
    int result = 0;
    if (role == KEY_STRANGER)
        key_stranger(&stage->cluster.header.cluster, print, text);
    else if (role == KEY_MOUNT)
        memcpy(text, stage->mount_key, sizeof text);
    else
        result = key_new(SIM_AUTHORITY, role, text);
    assert(result == 0);
    result = net_use_keys(texts, 1);
    assert(result == 0);
    map_node_addr(&stage->cluster.map_nodes[0], &addr);
    result = net_connect(&addr, env_now_ns() + CONNECT_NS, &ops, &lines[role], &lines[role]);
    return result < 0 ? NULL : lines[role];
}

/* The connection for a message. Some types begin one, and are the first thing that is said. */
static may_yield struct conn *line_for(uint32_t type)
{
    const struct wire_hello_req hello = {.body.fixed_bytes = sizeof hello,
                                         .session = rpc_session_of(STAGE_SESSION),
                                         .secret = STAGE_SESSION};
    struct wire_header header = {.type = RPC_HELLO, .body_bytes = sizeof hello};
    bool begins = type == RPC_HELLO || type == RPC_RELAY;
    enum key_role role = begins ? KEY_MOUNT : rpc_row(type)->role;
    if (begins)
        hang_up(role);
    if (lines[role])
        return lines[role];
    struct conn *line = connect_as(role);
    if (line && !begins)
        stage_send(line, &header, &hello, (struct buf_slice){0});
    return line;
}

static may_yield void shoot(struct slice part)
{
    struct reader at;
    struct shot shot;
    reader_init(&at, part.data, part.bytes);
    reader_copy(&at, &shot, sizeof shot);
    struct conn *line = reader_ok(&at) ? line_for(shot.type) : NULL;
    if (!line)
        return;
    const struct map_view *view = map_client_view(stage->map); /* lent until the next wait */
    uint32_t payload_bytes = MIN((uint32_t)shot.payload_bytes, (uint32_t)reader_left(&at));
    const struct map_group *group = &view->groups[shot.group % view->header->group_count];
    struct wire_header header = {.type = shot.type,
                                 .request_id = 1,
                                 .map_version = view->header->version,
                                 .group = group->id,
                                 .epoch = group->epoch,
                                 .body_bytes = (uint32_t)reader_left(&at) - payload_bytes,
                                 .payload_bytes = payload_bytes};
    struct buf_slice payload = {.bytes = payload_bytes};
    if (payload_bytes) {
        payload.buf = buf_new(payload_bytes);
        memcpy(payload.buf->data, at.cursor + header.body_bytes, payload_bytes);
    }
    stage_send(line, &header, at.cursor, payload);
    buf_put(payload.buf);
    stage->trusted |= rpc_row(shot.type)->role > KEY_MOUNT;
}

static void speak(void)
{
    struct reader reader;
    struct slice part;
    reader_init(&reader, stage->input.data, stage->input.bytes);
    for (uint32_t i = 0; i < SHOTS_MAX && fuzz_next(&reader, &part); i++) {
        shoot(part);
        fiber_sleep(NS_PER_MS);
    }
    fiber_sleep(LISTEN_NS);
    for (enum key_role role = KEY_STRANGER; role <= KEY_NODE; role++)
        hang_up(role);
}

void fuzz_request(struct slice input)
{
    struct stage new = {.input = input, .speak = speak};
    stage_play(&new);
}

/* ---- true messages -------------------------------------------------------------------------- */

static struct writer messages;

static void work(void)
{
    stage_work(stage_client(rpc_session_of(STAGE_SESSION), CONNECT_NS));
}

static bool record(struct conn *conn, const struct wire_header *header, struct buf_slice payload)
{
    uint8_t part[PART_MAX];
    struct shot shot = {.type = (uint8_t)header->type, .payload_bytes = (uint16_t)payload.bytes};
    size_t bytes = sizeof shot + header->body_bytes + payload.bytes;
    if (reactor_self() != sim_node_reactor(stage->speaker) || header->type == RPC_HELLO ||
        bytes > sizeof part)
        return false;
    const struct map_view *view = map_client_view(stage->map);
    while (header->group && shot.group + 1u < view->header->group_count &&
           view->groups[shot.group].id != header->group)
        shot.group++;
    memcpy(part, &shot, sizeof shot);
    memcpy(part + sizeof shot, header + 1, header->body_bytes);
    if (payload.bytes)
        memcpy(part + sizeof shot + header->body_bytes, buf_slice_data(&payload), payload.bytes);
    fuzz_put(&messages, part, bytes);
    return false;
}

/* The shortest message of every type that needs a key of this role. */
static void make_types(enum key_role role, const char *name)
{
    uint8_t part[sizeof(struct shot) + WIRE_FIXED_MAX];
    writer_init(&messages, messages.start, STAGE_INPUT);
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++) {
        const struct rpc_row *row = rpc_row(type);
        const struct shot shot = {.type = (uint8_t)type};
        const struct wire_body body = {.fixed_bytes = row->request_bytes};
        if (row->mode == RPC_MODE_NONE || row->role != role)
            continue;
        memset(part, 0, sizeof part);
        memcpy(part, &shot, sizeof shot);
        memcpy(part + sizeof shot, &body, sizeof body);
        fuzz_put(&messages, part, sizeof shot + row->request_bytes);
    }
    fuzz_keep(name, messages.start, writer_bytes(&messages));
}

void fuzz_request_make(void)
{
    static uint8_t input[STAGE_INPUT];
    struct stage new = {.speak = work, .sends = record};
    writer_init(&messages, input, sizeof input);
    stage_play(&new);
    assert(writer_ok(&messages));
    fuzz_keep("work", input, writer_bytes(&messages));
    make_types(KEY_STRANGER, "stranger");
    make_types(KEY_MOUNT, "mount");
    make_types(KEY_ADMIN, "admin");
    make_types(KEY_NODE, "node");
}
