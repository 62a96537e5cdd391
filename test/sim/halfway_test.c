/* SPDX-License-Identifier: MIT */
/* Goal: a copy of a file has its bytes, though the file is getting another number of copies
 * (client/op_copy.c). Method: a lazy mount has the file open. Then the file begins to move, at a
 * low rate. The mount learns of that while it copies a part that has not moved. Virtual time;
 * arguments: seeds. */
#include <sys/stat.h>

#include "cluster.h"
#include "map/admin.h"

enum { NODES = 3, COPIES = 2, OBJECTS = 6, BYTES = 64 << 10 };
#define PATIENCE_NS (60 * NS_PER_S)

static const struct client_cred root = {.checked = true};

struct run {
    struct cluster cluster;
    const char *failed;
    int error;
    bool done;
};

static may_yield struct client_file *make(struct run *run, struct client *client, const char *name)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    struct client_file *file = NULL;
    CHECK(client_create(client, &root, &place, S_IFREG | 0600, true, &file));
    return file;
}

static may_yield void fill(struct run *run, struct client_file *file)
{
    struct buf *buf = buf_new(BYTES);
    memset(buf->data, 'x', BYTES);
    for (uint64_t i = 0; i < OBJECTS; i++)
        CHECK(client_write(file, i * OBJECT_BYTES, (struct buf_slice){buf, 0, BYTES}));
    CHECK(client_fsync(file));
    buf_put(buf);
}

static may_yield void move_half(struct run *run, uint64_t ino)
{
    const struct client_options options = {.brief = true};
    const uint64_t end_ns = env_now_ns() + PATIENCE_NS;
    struct map_client *map;
    struct client *client = cluster_client_as(&run->cluster, &options, &map);
    struct wire_attr attr = {0};
    CHECK(map_client_order_job(map, MAP_JOB_COPIES, MAP_JOB_RATE, 1, end_ns));
    CHECK(map_client_set_volume(map, 0, MAP_VOLUME_REDUNDANCY, map_redundancy(1, 2), end_ns));
    while (!run->failed && attr.place.moved == 0 && env_now_ns() < end_ns) {
        fiber_sleep(100 * NS_PER_MS);
        CHECK(client_getattr(client, &root, ino, &attr));
    }
    EXPECT(attr.place.moved > 0 && attr.place.moved < OBJECTS);
}

static may_yield void copy_last(struct run *run, struct client_file *from, struct client_file *to)
{
    static uint8_t bytes[BYTES]; /* too large for a fiber */
    struct client_data data;
    EXPECT(client_copy(from, (OBJECTS - 1) * OBJECT_BYTES, to, 0, BYTES) == BYTES);
    CHECK(run->failed ? 0 : client_read(to, 0, BYTES, &data));
    if (run->failed)
        return;
    EXPECT(data.bytes == BYTES);
    client_data_copy(&data, bytes);
    client_data_fini(&data);
    EXPECT(bytes[0] == 'x' && bytes[BYTES - 1] == 'x');
}

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_options lazy = {.believe_ns = 2 * PATIENCE_NS};
    struct map_client *map;
    struct client *client = cluster_client_as(&run->cluster, &lazy, &map);
    struct client_file *from = make(run, client, "from"), *to = NULL;
    if (from)
        fill(run, from);
    if (!run->failed)
        move_half(run, client_file_ino(from));
    if (!run->failed && (to = make(run, client, "to")))
        copy_last(run, from, to);
    CHECK(from ? client_release(from) : 0);
    CHECK(to ? client_release(to) : 0);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static struct run one;
    struct run *run = &one;
    (void)asked;
    *run = (struct run){0};
    cluster_start(&run->cluster, seed, NODES, COPIES);
    RUN_ON(sim_node_new(run->cluster.sim, "10.0.0.100"), run_fiber);
    return cluster_test_end(&run->cluster, seed, run->failed, run->error);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}
