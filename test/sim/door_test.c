/* SPDX-License-Identifier: MIT */
/* Goal: no message of a client that breaks the rules ends a server, halts a group, or changes the
 * data of others. Method: a session that begins with a normal HELLO sends requests for data to
 * groups of metadata, requests for metadata to groups of data, truncations of inode 0, fields that
 * only servers may use, and thousands of requests with likely and unlikely numbers of every type;
 * then a client works as always. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/crc32c.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/random.h"
#include "cluster.h"
#include "cluster_fsck.h"
#include "data/cap.h"
#include "format/disk_data.h"
#include "format/disk_meta.h"
#include "format/wire_data.h"
#include "format/wire_meta.h"
#include "net/rpc.h"

enum {
    NODES = 3,
    COPIES = 2,
    NOISE = 10000,
    SESSION = 666,
    BYTES = 75 * DATA_BLOCK_BYTES,
    SPREADS = 1000
};

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct rpc *rpc;
    struct client *client;
    struct map_client *map;
    struct random random;
    uint32_t refused; /* requests that got an answer, and that was no */
    const char *failed;
    bool done;
};

static const struct client_cred root = {.checked = true};

/* ---- the stranger ---------------------------------------------------------------------------- */

struct message {
    enum rpc_type type;
    const struct map_group *group;
    const void *body;
    struct slice tail;
    struct buf_slice payload;
};

static int send(struct run *run, const struct message *message)
{
    const struct map_view *view = map_client_view(run->map);
    const struct map_node *node = map_view_node(view, message->group->primary);
    if (!node)
        return -ERR_NOT_PRIMARY;
    struct rpc_call call = {
        .type = message->type,
        .group = message->group->id,
        .epoch = message->group->epoch,
        .body = message->body,
        .tail = {message->tail},
        .payload = message->payload,
        .deadline_ns = env_now_ns() + 2 * NS_PER_S,
    };
    struct net_addr addr;
    map_node_addr(node, &addr);
    int result = rpc_call(run->rpc, &addr, &call);
    rpc_call_fini(&call);
    run->refused += result < 0 && result != -ERR_TIMED_OUT && result != -ERR_CONN_LOST;
    return result;
}

/* As if a server had opened the file for him. */
static struct wire_cap opened(struct file_id file)
{
    struct siphash_key secret;
    cap_secret(SIM_AUTHORITY, &secret);
    return cap_make(&secret, 0, file, CAP_READS | CAP_WRITES);
}

/* One block for an inode: to groups of metadata, and of inode 0 to groups of data. */
static void wrong_data(struct run *run, struct buf *block)
{
    const struct map_view *view = map_client_view(run->map);
    uint32_t crc = crc32c(0, block->data, DATA_BLOCK_BYTES);
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        bool meta = view->groups[i].kind == MAP_GROUP_META;
        const struct file_id file = {.ino = meta ? 4242 : 0};
        const struct wire_obj_req write = {
            .file = file, .bytes = DATA_BLOCK_BYTES, .cap = opened(file)};
        const struct message message = {RPC_OBJ_WRITE,
                                        &view->groups[i],
                                        &write,
                                        slice_of(&crc, sizeof crc),
                                        {block, 0, DATA_BLOCK_BYTES}};
        if (send(run, &message) != -EINVAL)
            run->failed = "a write that means nothing is not refused";
        for (uint32_t order = 1; order <= 3; order++) {
            const struct wire_obj_req cut = {.file = file, .order = order, .cap = opened(file)};
            if (send(run, &(struct message){.type = RPC_OBJ_TRUNCATE,
                                            .group = &view->groups[i],
                                            .body = &cut}) != -EINVAL)
                run->failed = "a truncation that means nothing is not refused";
        }
        const struct wire_meta_req getattr = {.session = SESSION, .ino = CFS_ROOT_INO};
        if (!meta && send(run, &(struct message){.type = RPC_GETATTR,
                                                 .group = &view->groups[i],
                                                 .body = &getattr}) != -EINVAL)
            run->failed = "a group of data takes a request for metadata";
    }
}

/* A file's data to groups that are not in charge of it, and behind the end of any file. */
static void misplaced_data(struct run *run, struct buf *block)
{
    const struct map_view *view = map_client_view(run->map);
    const struct file_id file = {.ino = 4242};
    uint32_t crc = crc32c(0, block->data, DATA_BLOCK_BYTES);
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        for (uint32_t j = 0; j < 4; j++) {
            const struct wire_obj_req write = {.file = file,
                                               .index = j < 3 ? j : DATA_OBJECTS_MAX + i,
                                               .bytes = DATA_BLOCK_BYTES,
                                               .cap = opened(file)};
            const struct message message = {RPC_OBJ_WRITE,
                                            &view->groups[i],
                                            &write,
                                            slice_of(&crc, sizeof crc),
                                            {block, 0, DATA_BLOCK_BYTES}};
            bool belongs =
                j < 3 && map_view_of_object(view, write.file, write.index) == &view->groups[i];
            if (send(run, &message) != (belongs ? 0 : -EINVAL))
                run->failed = "a group does not keep to its own objects";
        }
        struct wire_obj_req write = {.file = file, .bytes = DATA_BLOCK_BYTES, .cap = opened(file)};
        while (map_view_of_object(view, write.file, 0) != &view->groups[i] &&
               write.file.spread < SPREADS)
            write.file.spread++;
        const struct message elsewhere = {RPC_OBJ_WRITE,
                                          &view->groups[i],
                                          &write,
                                          slice_of(&crc, sizeof crc),
                                          {block, 0, DATA_BLOCK_BYTES}};
        if (write.file.spread % SPREADS && send(run, &elsewhere) != -EACCES)
            run->failed = "a client says himself where a file's objects are";
    }
}

static int send_for(struct run *run, enum rpc_type type, const struct wire_obj_req *req)
{
    const struct map_group *group =
        map_view_of_object(map_client_view(run->map), req->file, req->index);
    return send(run, &(struct message){.type = type, .group = group, .body = req});
}

/* He has opened the file, and asks for more than that allows. */
static void beyond_his_rights(struct run *run)
{
    const struct file_id file = {.ino = 4242};
    const struct wire_obj_req usual = {
        .file = file, .bytes = DATA_BLOCK_BYTES, .cap = opened(file)};
    struct wire_obj_req req = usual;
    struct siphash_key secret;
    if (send_for(run, RPC_OBJ_PUNCH, &req) != 0 || send_for(run, RPC_OBJ_MAP, &req) != 0)
        run->failed = "a request that is right is refused";
    req.slot = UINT64_MAX;
    if (send_for(run, RPC_OBJ_PUNCH, &req) != -EACCES)
        run->failed = "a client uses the slot of a server";
    req = usual;
    req.cap.snapshot = 1;
    cap_secret(SIM_AUTHORITY, &secret);
    cap_sign(&secret, 0, file, &req.cap);
    if (send_for(run, RPC_OBJ_MAP, &req) != -EACCES)
        run->failed = "the capability of a snapshot shows the holes of today";
    for (uint32_t i = 0; i < 3; i++) {
        req = (struct wire_obj_req){.file = file,
                                    .flags = OBJ_COUNT,
                                    .offset = i == 1 ? DATA_BLOCK_BYTES : 0,
                                    .room = i == 2 ? 1 : DATA_OBJECT_BLOCKS};
        if (send_for(run, RPC_OBJ_MAP, &req) != (i ? -EACCES : 0))
            run->failed = "single blocks are counted without a capability";
    }
    req = usual;
    req.from = (struct file_id){.ino = 4243, .copies = MAP_COPIES_MAX};
    req.from_cap = opened(req.from);
    if (send_for(run, RPC_OBJ_COPY, &req) != -ERR_NOT_PRIMARY)
        run->failed = "a copy holds its locks while it waits for groups that are not there";
}

/* A number as it might stand in a message: small, a size, a border, or any. */
static uint64_t number(struct run *run)
{
    static const uint64_t likely[] = {0, 1, 2, 3, 4096, 1 << 20, 4 << 20, UINT32_MAX, UINT64_MAX};
    if (random_chance(&run->random, 3, 4))
        return likely[random_below(&run->random, ARRAY_COUNT(likely))];
    return random_u64(&run->random) >> random_below(&run->random, 64);
}

static void noise(struct run *run, struct buf *block)
{
    static const enum rpc_type types[] = {
        RPC_PREPARE,     RPC_RECONCILE,  RPC_CATCH_UP,     RPC_INSTALL,
        RPC_GROUP_FLUSH, RPC_GROUP_SKIP, RPC_OBJ_FETCH,    RPC_TXN_LOCK,
        RPC_TXN_PREPARE, RPC_TXN_FINISH, RPC_TXN_STATUS,   RPC_OBJ_READ,
        RPC_OBJ_WRITE,   RPC_OBJ_PUNCH,  RPC_OBJ_TRUNCATE, RPC_OBJ_COPY,
    };
    const struct map_view *view = map_client_view(run->map);
    uint64_t body[WIRE_FIXED_MAX / 8] = {0}, tail[16];
    for (uint32_t i = 1; i < ARRAY_COUNT(body); i++) {
        body[i] = random_chance(&run->random, 1, 2) ? number(run)
                                                    : number(run) << 32 | (uint32_t)number(run);
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(tail); i++)
        tail[i] = number(run);
    const struct map_group *group =
        &view->groups[random_below(&run->random, view->header->group_count)];
    const struct message message = {
        .type = types[random_below(&run->random, ARRAY_COUNT(types))],
        .group = group,
        .body = body,
        .tail = slice_of(tail, random_below(&run->random, sizeof tail + 1)),
        .payload = {block, 0, random_chance(&run->random, 1, 2) ? DATA_BLOCK_BYTES : 0},
    };
    (void)send(run, &message); /* any answer will do */
}

/* ---- the client ------------------------------------------------------------------------------ */

static int file_write(struct run *run, const char *name, struct buf *buf)
{
    struct client_file *file;
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    int result = client_create(run->client, &root, &place, S_IFREG | 0644, true, &file);
    if (result < 0)
        return result;
    result = client_write(file, 0, (struct buf_slice){buf, 0, BYTES});
    if (result >= 0)
        result = client_fsync(file);
    int closed = client_release(file);
    return result < 0 ? result : closed;
}

static void run_fiber(void *arg)
{
    struct run *run = arg;
    const struct rpc_identity identity = {
        .cluster = run->cluster.header.cluster, .incarnation = 1, .session = SESSION};
    struct buf *buf = buf_new(BYTES);
    memset(buf->data, 'x', BYTES);
    run->rpc = rpc_new(&identity);
    run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    if (file_write(run, "before", buf) < 0)
        run->failed = "cannot write before";
    wrong_data(run, buf);
    misplaced_data(run, buf);
    beyond_his_rights(run);
    for (uint32_t i = 0; i < NOISE; i++)
        noise(run, buf);
    if (file_write(run, "after", buf) < 0)
        run->failed = "cannot write after";
    if (!cluster_all_in_sync(&run->cluster, run->map))
        run->failed = "a copy is out of its group";
    buf_put(buf);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    if (!cluster_run_fiber(&run->cluster, run->host, run_fiber, run, &run->done))
        run->failed = "does not come to an end";
    printf("%s seed %llu refused %u%s%s\n", run->failed ? "FAILED" : "ok", (unsigned long long)seed,
           run->refused, run->failed ? ": " : "", run->failed ? run->failed : "");
    bool passed = !run->failed;
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 3, run_seed);
}
