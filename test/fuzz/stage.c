/* SPDX-License-Identifier: MIT */
#include "stage.h"

#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "map/admin.h"
#include "node/node_internal.h"

enum { SPEAKER = 101 };
#define PATIENCE_NS (5 * NS_PER_S)

struct stage *stage;
const struct client_cred stage_root = {.checked = true};

/* ---- connections ---------------------------------------------------------------------------- */

/* All that goes over a connection comes here: the linker puts this in the place of conn_send. */
void __real_conn_send(struct conn *conn, const void *head, uint32_t head_bytes,
                      struct buf_slice payload);
void __wrap_conn_send(struct conn *conn, const void *head, uint32_t head_bytes,
                      struct buf_slice payload);
void __wrap_conn_send(struct conn *conn, const void *head, uint32_t head_bytes,
                      struct buf_slice payload)
{
    if (!stage || !stage->sends || !stage->sends(conn, head, payload))
        __real_conn_send(conn, head, head_bytes, payload);
}

void stage_send(struct conn *conn, struct wire_header *header, const void *body,
                struct buf_slice payload)
{
    struct wire_header *head = mem_alloc(sizeof *head + header->body_bytes);
    wire_header_seal(header, body);
    *head = *header;
    memcpy(head + 1, body, header->body_bytes);
    __real_conn_send(conn, head, (uint32_t)sizeof *head + header->body_bytes, payload);
    mem_free(head);
}

bool stage_hears(const struct conn *conn)
{
    struct net_addr to;
    conn_peer_addr(conn, &to);
    return to.ip[sizeof to.ip - 1] == SPEAKER;
}

/* ---- clients -------------------------------------------------------------------------------- */

static struct client *client_start(uint64_t session, uint64_t io_timeout_ns,
                                   struct map_client **ret_map)
{
    const bool proves = session > UINT32_MAX;
    const struct rpc_identity identity = {.cluster = stage->cluster.header.cluster,
                                          .incarnation = 1,
                                          .session = session,
                                          .secret = proves ? STAGE_SESSION : 0};
    const struct client_options options = {.io_timeout_ns = io_timeout_ns,
                                           .delegates = stage->delegates};
    struct net_addr seed;
    struct rpc *rpc = rpc_new(&identity);
    map_node_addr(&stage->cluster.map_nodes[0], &seed);
    *ret_map = map_client_start(rpc, &seed, 1, NULL, NULL);
    return client_new(rpc, *ret_map, &options);
}

struct client *stage_client(uint64_t session, uint64_t io_timeout_ns)
{
    struct map_client *map;
    return client_start(session, io_timeout_ns, &map);
}

void stage_use_key(const char *text)
{
    const int result = net_use_keys(&text, 1);
    assert(result == 0);
}

struct client_place stage_place(uint64_t dir, const char *name)
{
    return (struct client_place){dir, slice_of(name, strlen(name))};
}

int stage_write(struct client *client, uint64_t dir, const char *name, uint32_t bytes)
{
    const struct client_place place = stage_place(dir, name);
    struct client_file *file;
    struct client_data data;
    int result = client_create(client, &stage_root, &place, S_IFREG | 0644, false, &file);
    if (result < 0)
        return result;
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 'a', bytes);
    result = client_write(file, 0, (struct buf_slice){buf, 0, bytes});
    buf_put(buf);
    if (result >= 0)
        result = client_fsync(file);
    if (client_read(file, 0, bytes, &data) >= 0)
        client_data_fini(&data);
    int released = client_release(file);
    return result < 0 ? result : released;
}

/* ---- the world ------------------------------------------------------------------------------ */

static void acted(void *context, const struct node_act *act)
{
    log_debug("fuzz-audit", "act=%s about=%s result=%s", act->act, act->about, act->result);
    assert(strlen(act->about) < AUDIT_ABOUT_MAX);
    stage->audited++;
}

/* Only a node with an audit log puts requests into words. */
INSTEAD_OF(node_start);
int __wrap_node_start(const struct node_options *options, struct node **ret_node)
{
    struct node_options audited = *options;
    audited.acted = stage ? acted : options->acted;
    return __real_node_start(&audited, ret_node);
}

static void observe_fiber(void *arg)
{
    stage->client = client_start(STAGE_SESSION + 1, PATIENCE_NS, &stage->map);
    while (!cluster_all_in_sync(&stage->cluster, stage->map))
        fiber_sleep(10 * NS_PER_MS);
    int result = stage_write(stage->client, CFS_ROOT_INO, "before", STAGE_SMALL);
    assert(result >= 0);
    const struct map_key key = {.role = KEY_MOUNT,
                                .name = "speaker",
                                .rights.ids = {{MAP_ID_USER | MAP_ID_GROUP, 0, 0, 1 << 20}}};
    const struct map_key plain = {.role = KEY_MOUNT, .name = "speaker"};
    result = map_client_add_key(stage->map, stage->plain_key ? &plain : &key,
                                env_now_ns() + PATIENCE_NS, stage->mount_key);
    assert(result == 0);
    stage->done = true;
}

static void speak_fiber(void *arg)
{
    stage->speaks = true;
    stage->speak();
    stage->done = true;
}

static void look_fiber(void *arg)
{
    stage->serves = stage_write(stage->client, CFS_ROOT_INO, "after", STAGE_LARGE) >= 0;
    stage->done = true;
}

static void run(struct sim_node *host, fiber_fn fn)
{
    bool ended = cluster_run_fiber(&stage->cluster, host, fn, NULL, &stage->done);
    assert(ended);
}

void stage_run(void (*speak)(void))
{
    stage->speak = speak;
    run(stage->speaker, speak_fiber);
}

void stage_play(struct stage *new)
{
    stage = new;
    stage->buffers = mem_heap_new(true);
    cluster_start(&stage->cluster, 1, MAX(stage->nodes, 1u), MAX(stage->copies, 1u));
    stage->observer = sim_node_new(stage->cluster.sim, "10.0.0.100");
    stage->speaker = sim_node_new(stage->cluster.sim, "10.0.0.101");
    run(stage->observer, observe_fiber);
    run(stage->speaker, speak_fiber);
    if (stage->direct)
        stage->direct();
    if (!stage->trusted) {
        run(stage->observer, look_fiber);
        assert(stage->serves);
    }
    cluster_free(&stage->cluster);
    mem_heap_destroy(stage->buffers);
    stage = NULL;
}
