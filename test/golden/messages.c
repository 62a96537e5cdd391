/* SPDX-License-Identifier: MIT */
/* The golden messages: taken from the wire while the golden disks were made. */
#include <stdio.h>
#include <stdlib.h>

#include "env/reactor_internal.h"
#include "format/wire_group.h"
#include "format/wire_map.h"
#include "golden.h"
#include "group/log.h"
#include "map/address.h"
#include "meta/key.h"
#include "raft/raft.h"

enum { PAYLOAD_KEPT_MAX = 64 << 10, PREPARES = 24, ASKED_MIN = 4 };
#define ANSWER_NS (5 * NS_PER_S)

/* ---- keeping ---- */

/* The backend's functions get no context. */
static struct {
    struct run *run;
    bool (*keeps)(const struct wire_header *header);
    const struct env_backend *real;
    struct env_backend backend;
    uint64_t awaited[RPC_TYPE_MAX + 1]; /* 1 + the id of the request whose answer is to be kept */
    uint32_t kept[RPC_TYPE_MAX + 1];
} tap;

static bool only_reads(uint32_t type)
{
    return type == RPC_LOOKUP || type == RPC_GETATTR || type == RPC_READLINK ||
           type == RPC_GETXATTR || type == RPC_WALK;
}

bool messages_is_sample(const struct wire_header *header)
{
    const uint32_t type = header->type;
    const bool of_reader = only_reads(type) || type == RPC_HELLO || type == RPC_MAP_GET;
    if (header->payload_bytes > PAYLOAD_KEPT_MAX || (of_reader && !tap.run->reader))
        return false;
    if (header->flags & WIRE_REPLY) {
        const bool awaited = tap.awaited[type] == 1 + header->request_id;
        tap.awaited[type] = awaited ? 0 : tap.awaited[type];
        return awaited;
    }
    if (of_reader && reactor_self() != sim_node_reactor(tap.run->reader))
        return false;
    const bool records =
        header->body_bytes > sizeof(struct wire_prepare_req) + sizeof(struct wire_group_record);
    if (type == RPC_PREPARE ? !records || tap.kept[type] == PREPARES : tap.kept[type] > 0)
        return false;
    tap.kept[type]++;
    tap.awaited[type] = 1 + header->request_id;
    return true;
}

static void send_and_keep(struct conn *conn, const void *head, uint32_t head_bytes,
                          const struct buf_slice *payload)
{
    struct wire_header header;
    memcpy(&header, head, sizeof header);
    if (tap.keeps(&header))
        archive_add(&tap.run->messages, header.type, slice_of(head, head_bytes),
                    slice_of(payload->bytes ? buf_slice_data(payload) : NULL, payload->bytes));
    tap.real->conn_send(conn, head, head_bytes, payload);
}

void messages_tap(struct run *run, struct sim_node *node,
                  bool (*keeps)(const struct wire_header *header))
{
    struct reactor *reactor = sim_node_reactor(node);
    if (tap.run != run)
        memset(&tap, 0, sizeof tap);
    tap.run = run;
    tap.keeps = keeps;
    tap.real = reactor->backend;
    tap.backend = *reactor->backend;
    tap.backend.conn_send = send_and_keep;
    reactor->backend = &tap.backend;
}

/* ---- decoding ---- */

static void split_body(struct run *run, struct message *message)
{
    const struct rpc_row *row = rpc_row(message->header.type);
    const uint8_t *body = message->body.data;
    struct wire_body begin = {0};
    if (message->body.bytes > 0)
        memcpy(&begin, body, sizeof begin);
    EXPECT(row->name && begin.fixed_bytes <= message->body.bytes);
    EXPECT(begin.fixed_bytes <=
           (message->header.flags & WIRE_REPLY ? row->reply_bytes : row->request_bytes));
    if (run->failed)
        return;
    memcpy(message->fixed, body, begin.fixed_bytes);
    message->tail = slice_of(body + begin.fixed_bytes, message->body.bytes - begin.fixed_bytes);
}

bool messages_next(struct run *run, size_t *cursor, struct message *ret_message)
{
    uint64_t type;
    struct slice piece;
    struct wire_header *header = &ret_message->header;
    if (run->failed || !archive_next(&run->messages, cursor, &type, &piece))
        return false;
    *ret_message = (struct message){0};
    memcpy(header, piece.data, sizeof *header);
    const uint8_t *body = (const uint8_t *)piece.data + sizeof *header;
    CHECK(wire_header_check(header));
    EXPECT(header->type == type && header->level <= run->level);
    EXPECT(piece.bytes == sizeof *header + header->body_bytes + header->payload_bytes);
    if (run->failed)
        return false;
    CHECK(wire_header_check_crc(header, body));
    ret_message->body = slice_of(body, header->body_bytes);
    ret_message->payload = slice_of(body + header->body_bytes, header->payload_bytes);
    split_body(run, ret_message);
    return !run->failed;
}

/* Returns how many of its records were sparse. */
static uint32_t check_prepare(struct run *run, const struct message *message, uint8_t *room)
{
    struct wire_prepare_req prepare;
    struct reader reader;
    uint32_t sparse = 0;
    memcpy(&prepare, message->fixed, sizeof prepare);
    reader_init(&reader, message->tail.data, message->tail.bytes);
    for (uint32_t i = 0; i < prepare.record_count && !run->failed; i++) {
        struct wire_group_record row;
        struct slice key, value;
        reader_copy(&reader, &row, sizeof row);
        struct record_form form = {
            row.kind,
            slice_of(reader_take(&reader, round_up(row.payload_bytes, 8)), row.payload_bytes)};
        (void)reader_take(&reader, round_up(row.extent_count * sizeof(uint32_t), 8));
        EXPECT(reader_ok(&reader));
        if (run->failed)
            break;
        sparse += form.kind == DISK_GROUP_SPARSE_BATCH;
        record_form_plain(&form, room);
        EXPECT(form.kind >= GROUP_RECORD_BATCH && form.kind <= GROUP_RECORD_NOOP);
        int more = form.kind == GROUP_RECORD_BATCH;
        for (uint32_t at = 0; more > 0;) {
            CHECK(more = store_batch_next(form.payload, &at, &key, &value));
            EXPECT(more <= 0 || meta_row_is_valid(key, value));
        }
    }
    EXPECT(reader_left(&reader) == 0);
    return sparse;
}

static void decode_all(struct run *run)
{
    struct message message;
    uint8_t *room = malloc(GROUP_PAYLOAD_MAX);
    uint32_t sparse = 0, maps = 0, rafts = 0;
    for (size_t cursor = 0; messages_next(run, &cursor, &message);) {
        const bool is_reply = message.header.flags & WIRE_REPLY;
        struct wire_map_get_rep got;
        struct raft_message raft;
        struct map_view *view = NULL;
        memcpy(&got, message.fixed, sizeof got);
        if (message.header.type == RPC_PREPARE && !is_reply)
            sparse += check_prepare(run, &message, room);
        if (message.header.type == RPC_RAFT && !is_reply && ++rafts)
            CHECK(raft_decode(message.tail.data, message.tail.bytes, &raft));
        if (message.header.type == RPC_MAP_GET && message.payload.bytes && !got.delta && ++maps)
            CHECK(map_view_new(message.payload.data, message.payload.bytes, &view));
        EXPECT(!view || view->header->level == run->level);
        map_view_put(view);
    }
    EXPECT(maps > 0 && rafts > 0 && sparse > 0);
    free(room);
}

/* ---- asking again ---- */

static void take_answer(struct conn *conn, void *context, struct msg *msg)
{
    struct msg **place = context;
    if (msg->header->type != RPC_HELLO && !*place)
        *place = msg;
    else
        msg_free(msg);
}

static void closed(struct conn *conn, void *context, int error)
{
    WRONG("a server has ended the connection of a golden client");
}

/* As it was, but by today's map. */
static void send_again(struct run *run, struct conn *conn, const struct message *message)
{
    const struct map_view *view = map_client_view(run->map);
    struct wire_header *header = malloc(sizeof *header + message->body.bytes);
    *header = message->header;
    header->map_version = view->header->version;
    header->epoch = header->group ? map_view_group(view, header->group)->epoch : 0;
    memcpy(header + 1, message->body.data, message->body.bytes);
    wire_header_seal_at(header, header + 1, header->level);
    conn_send(conn, header, (uint32_t)sizeof *header + header->body_bytes, (struct buf_slice){0});
    free(header);
}

static bool find(struct run *run, uint32_t type, uint32_t flags, struct message *ret_message)
{
    for (size_t cursor = 0; messages_next(run, &cursor, ret_message);) {
        if (ret_message->header.type == type && ret_message->header.flags == flags)
            return true;
    }
    return false;
}

static void compare(struct run *run, const struct message *golden, const struct msg *msg)
{
    struct message today = {.header = *msg->header, .body = slice_of(msg->body, msg->body_bytes)};
    struct wire_meta_rep was, is;
    split_body(run, &today);
    memcpy(&was, golden->fixed, sizeof was);
    memcpy(&is, today.fixed, sizeof is);
    CHECK(today.header.status);
    EXPECT(today.header.level == golden->header.level && is.attr_valid == was.attr_valid);
    EXPECT(is.attr.ino == was.attr.ino && is.attr.mode == was.attr.mode);
    EXPECT(is.attr.size == was.attr.size && is.attr.mtime.ns == was.attr.mtime.ns);
    EXPECT(today.tail.bytes == golden->tail.bytes);
    if (golden->header.type != RPC_WALK) /* its tail has leases */
        EXPECT(slice_equal(today.tail, golden->tail));
}

static may_yield void ask_again(struct run *run, const struct message *hello,
                                const struct message *request, const struct message *reply)
{
    static const struct conn_ops ops = {.message = take_answer, .closed = closed};
    const struct map_view *view = map_client_view(run->map);
    const uint64_t end_ns = env_now_ns() + ANSWER_NS;
    struct msg *answer = NULL;
    struct conn *conn;
    struct net_addr addr;
    map_node_addr(map_view_node(view, map_view_group(view, request->header.group)->primary), &addr);
    CHECK(net_connect(&addr, end_ns, &ops, &answer, &conn));
    if (run->failed)
        return;
    send_again(run, conn, hello);
    send_again(run, conn, request);
    while (!answer && env_now_ns() < end_ns)
        fiber_sleep(NS_PER_MS);
    conn_close(conn);
    EXPECT(answer);
    if (answer) {
        compare(run, reply, answer);
        msg_free(answer);
    }
}

void messages_check(struct run *run)
{
    struct message hello, request, reply;
    uint32_t asked = 0;
    decode_all(run);
    EXPECT(find(run, RPC_HELLO, 0, &hello));
    for (uint32_t type = 0; type <= RPC_TYPE_MAX && !run->failed; type++) {
        if (!only_reads(type) || !find(run, type, 0, &request) ||
            !find(run, type, WIRE_REPLY, &reply))
            continue;
        ask_again(run, &hello, &request, &reply);
        if (run->failed)
            printf("the golden request %s\n", rpc_row(type)->name);
        asked++;
    }
    EXPECT(asked >= ASKED_MIN);
}
