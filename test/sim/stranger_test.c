/* SPDX-License-Identifier: MIT */
/* Goal: random messages from an unknown client neither end nor hang a server. Method: somebody who
 * says he is a client sends messages of every type to every server, addressed to real groups in
 * their epochs, with bodies that are too short, too long or random. After each type a file is
 * written and flushed. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/log.h"
#include "base/random.h"
#include "cluster.h"
#include "format/wire_net.h"
#include "net/rpc.h"

enum { MESSAGES = 60, FILE_BYTES = 100 << 10, ROOM = 300, PAYLOAD_MAX = 8192 };

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct random random;
    int result;
    uint32_t lost; /* connections that servers closed */
    bool done;
};

static const struct client_cred root = {.checked = true};

static void answer(struct conn *conn, void *context, struct msg *msg)
{
    msg_free(msg);
}

static void closed(struct conn *conn, void *context, int error)
{
    struct conn **place = context;
    *place = NULL;
}

static const struct conn_ops ops = {.message = answer, .closed = closed};

static void send(struct conn *conn, struct wire_header *header, const void *body)
{
    uint8_t head[sizeof *header + WIRE_FIXED_MAX + ROOM];
    struct buf_slice payload = {.bytes = header->payload_bytes};
    if (payload.bytes) {
        payload.buf = buf_new(payload.bytes);
        memset(payload.buf->data, 'x', payload.bytes);
    }
    wire_header_seal(header, body);
    memcpy(head, header, sizeof *header);
    memcpy(head + sizeof *header, body, header->body_bytes);
    conn_send(conn, head, (uint32_t)sizeof *header + header->body_bytes, payload);
    buf_put(payload.buf);
}

static void greet(struct conn *conn)
{
    const struct wire_hello_req hello = {
        .body.fixed_bytes = sizeof hello, .level = FORMAT_LEVEL_NEWEST, .session = 666};
    struct wire_header header = {.type = RPC_HELLO, .body_bytes = sizeof hello};
    send(conn, &header, &hello);
}

/* Any, of the kind that serves such requests. */
static const struct map_group *random_group(struct run *run, uint32_t type)
{
    const struct map_view *view = map_client_view(run->map);
    const struct map_group *group;
    uint32_t kind = type >= RPC_OBJ_READ ? MAP_GROUP_DATA : MAP_GROUP_META;
    do
        group = &view->groups[random_below(&run->random, view->header->group_count)];
    while (group->kind != kind);
    return group;
}

/* Short, or with a length that lies, or sound in form and random in content. */
static void send_nonsense(struct run *run, struct conn *conn, uint32_t type)
{
    struct random *random = &run->random;
    const struct map_group *group = random_group(run, type);
    uint32_t fixed = rpc_row(type)->request_bytes;
    uint8_t body[WIRE_FIXED_MAX + ROOM];
    bool zeroes = random_chance(random, 1, 2);
    for (uint32_t i = 0; i < sizeof body; i++)
        body[i] = zeroes && random_chance(random, 7, 8) ? 0 : (uint8_t)random_u64(random);
    struct wire_body begin = {.fixed_bytes = (uint16_t)fixed};
    if (random_chance(random, 1, 3))
        begin.fixed_bytes = (uint16_t)random_below(random, sizeof body);
    memcpy(body, &begin, sizeof begin);
    struct wire_header header = {
        .type = (uint16_t)type,
        .group = group->id,
        .epoch = group->epoch,
        .request_id = random_u64(random),
        .body_bytes = (uint32_t)(random_chance(random, 1, 2) ? fixed + random_below(random, ROOM)
                                                             : random_below(random, fixed)),
        .payload_bytes =
            random_chance(random, 1, 2) ? 0 : (uint32_t)random_below(random, PAYLOAD_MAX),
    };
    send(conn, &header, body);
}

static void strange(struct run *run, uint32_t index, uint32_t type)
{
    struct conn *conn = NULL;
    struct net_addr addr;
    map_node_addr(&run->cluster.map_nodes[index], &addr);
    for (uint32_t i = 0; i < MESSAGES; i++) {
        if (!conn && net_connect(&addr, env_now_ns() + NS_PER_S, &ops, &conn, &conn) == 0)
            greet(conn);
        if (conn)
            send_nonsense(run, conn, type);
        else
            run->lost++;
        fiber_sleep(NS_PER_MS);
    }
    if (conn)
        conn_close(conn);
}

static int write_file(struct run *run, const char *name, struct client_file **ret_file)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    int result = client_create(run->client, &root, &place, S_IFREG | 0644, true, ret_file);
    if (result < 0)
        return result;
    struct buf *buf = buf_new(FILE_BYTES);
    memset(buf->data, 'a', FILE_BYTES);
    result = client_write(*ret_file, 0, (struct buf_slice){buf, 0, FILE_BYTES});
    buf_put(buf);
    return result < 0 ? result : client_fsync(*ret_file);
}

static void run_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *other;
    run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++) {
        if (rpc_row(type)->mode == RPC_MODE_NONE)
            continue;
        for (uint32_t i = 0; i < run->cluster.node_count; i++)
            strange(run, i, type);
        char name[16];
        (void)snprintf(name, sizeof name, "after%u", type);
        int result = write_file(run, name, &other);
        if (result == 0)
            result = client_release(other);
        if (result < 0)
            printf("after %s: %s\n", rpc_row(type)->name, error_name(result));
        run->result = run->result < 0 ? run->result : result;
    }
    run->done = true;
}

int main(void)
{
    log_set_level(getenv("CFS_LOG") ? LOG_DEBUG : LOG_ERROR);
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, 1);
    cluster_start(&run->cluster, 1, 3, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    bool ended = cluster_run_fiber(&run->cluster, run->host, run_fiber, run, &run->done);
    printf("%s: %s, %u not connected\n", ended && run->result == 0 ? "ok" : "FAILED",
           error_name(run->result), run->lost);
    return ended && run->result == 0 ? 0 : 1;
}
