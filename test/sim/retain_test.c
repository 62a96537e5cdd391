/* SPDX-License-Identifier: MIT */
/* Goal: nothing in a volume changes before its date, also if the clock of one server is a year
 * ahead, and if a client does not obey. Then it does.
 * Method: each of three servers in turn has the wrong clock, the map's leader among them. Until the
 * date comes, which is moved once, a client makes names, and a stranger writes to the objects of a
 * file with a capability that he got before. Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/crc32c.h"
#include "cluster.h"
#include "data/cap.h"
#include "format/wire_data.h"
#include "map/admin.h"
#include "client/client_volume.h"
#include "net/rpc.h"
#include "new_volume.h"

enum { NODES = 3, COPIES = 2, STAYS_S = 20, LATER_S = 10, LATE_S = 5, STRANGER = 666 };
#define PATIENCE_NS (20 * NS_PER_S)
#define YEAR_NS     (366 * 86400 * (int64_t)NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct rpc *rpc; /* of the stranger */
    struct buf *block;
    struct wire_attr file;
    uint64_t dir;
    uint32_t volume;
    uint32_t made;
    uint32_t refused;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static uint64_t now_s(void)
{
    return env_wall_ns() / NS_PER_S;
}

static may_yield int make(struct run *run, struct wire_attr *ret_attr)
{
    char name[16];
    int bytes = snprintf(name, sizeof name, "f%u", run->made++);
    const struct client_place place = {run->dir, slice_of(name, (size_t)bytes)};
    return client_mknod(run->client, &root, &place, S_IFREG | 0644, 0, ret_attr);
}

/* Past the client, to the server that has the file's first object. */
static may_yield int write_raw(struct run *run)
{
    const struct map_view *view = map_client_view(run->map);
    const struct file_id file = {.ino = run->file.ino, .volume = run->volume};
    const struct map_group *group = map_view_of_object(view, file, 0);
    const struct map_node *node = map_view_node(view, group->primary);
    const uint32_t crc = crc32c(0, run->block->data, DATA_BLOCK_BYTES);
    struct siphash_key secret;
    struct net_addr addr;
    cap_secret(SIM_AUTHORITY, &secret);
    const struct wire_obj_req write = {
        .file = file,
        .bytes = DATA_BLOCK_BYTES,
        .cap = cap_make(&secret, 0, file, CAP_READS | CAP_WRITES),
    };
    struct rpc_call call = {
        .type = RPC_OBJ_WRITE,
        .group = group->id,
        .epoch = group->epoch,
        .body = &write,
        .tail = {slice_of(&crc, sizeof crc)},
        .payload = {run->block, 0, DATA_BLOCK_BYTES},
        .deadline_ns = env_now_ns() + 2 * NS_PER_S,
    };
    if (!node)
        return -ERR_NOT_PRIMARY;
    map_node_addr(node, &addr);
    int result = rpc_call(run->rpc, &addr, &call);
    rpc_call_fini(&call);
    return result;
}

static may_yield int set_date(struct run *run, uint64_t until_s)
{
    return map_client_set_volume(run->map, run->volume, MAP_VOLUME_RETAIN, until_s,
                                 env_now_ns() + PATIENCE_NS);
}

static may_yield void begin(struct run *run)
{
    const struct rpc_identity identity = {
        .cluster = run->cluster.header.cluster, .incarnation = 1, .session = STRANGER};
    const struct client_place place = {CFS_ROOT_INO, slice_of("records", 7)};
    struct wire_attr dir;
    run->rpc = rpc_new(&identity);
    run->block = buf_new(DATA_BLOCK_BYTES);
    memset(run->block->data, 'x', DATA_BLOCK_BYTES);
    run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    CHECK(new_volume(run->client, &place, 0755, &dir));
    run->dir = dir.ino;
    run->volume = map_view_volume_at(map_client_view(run->map), dir.ino)->id;
    CHECK(make(run, &run->file));
    CHECK(write_raw(run));
}

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    begin(run);
    uint64_t until_s = now_s() + STAYS_S;
    CHECK(set_date(run, until_s));
    CHECK(set_date(run, until_s - 1) == -EPERM ? 0 : -EBADMSG);
    CHECK(set_date(run, 0) == -EPERM ? 0 : -EBADMSG);
    for (bool later = false; !run->failed;) {
        int made = make(run, &attr), written = write_raw(run);
        if (now_s() < until_s) {
            CHECK(made == -EPERM ? 0 : -EBADMSG);
            CHECK(written < 0 ? 0 : -EBADMSG); /* or the group has moved */
            run->refused += written == -EPERM;
        } else if (made == 0) {
            break;
        }
        CHECK(now_s() < until_s + LATE_S ? 0 : -ERR_TIMED_OUT);
        if (!later && now_s() + LATER_S > until_s) {
            later = true;
            until_s += LATER_S;
            CHECK(set_date(run, until_s));
        }
        fiber_sleep(200 * NS_PER_MS);
    }
    CHECK(run->refused > 0 ? 0 : -EBADMSG);
    CHECK(write_raw(run));
    buf_put(run->block);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    sim_node_jump_wall(run->cluster.members[seed % NODES].sim_node, YEAR_NS);
    if (!cluster_run_fiber(&run->cluster, run->host, run_fiber, run, &run->done) && !run->failed)
        run->failed = "does not come to an end";
    printf("%s seed %llu refused %u writes%s%s %s\n", run->failed ? "FAILED" : "ok",
           (unsigned long long)seed, run->refused, run->failed ? ": " : "",
           run->failed ? run->failed : "", run->failed ? error_name(run->error) : "");
    bool passed = !run->failed;
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, NODES, run_seed);
}
