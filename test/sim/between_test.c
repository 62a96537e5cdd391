/* SPDX-License-Identifier: MIT */
/* Goal: a mount that has lost a write lease does not go on as if it had it, also if none of its
 * requests was refused.
 * Method: scenes in which a fence or a cold start comes between two requests of a mount. Another
 * mount uses the file meanwhile. Virtual time; arguments: seeds. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "client/client_posix.h"
#include "cluster.h"

enum { NODES = 3, SMALL = 100, RECORD = 8192, LARGE = KEPT_LARGE_BYTES + RECORD };
#define PATIENCE_NS (60 * NS_PER_S)

/* A client on a host of its own. */
struct side {
    struct run *run;
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    struct client_file *file;
    uint64_t fenced_ns; /* before the scene */
    bool has_pages;     /* its kernel */
    bool done;
};

struct run {
    struct cluster cluster;
    struct side writer;
    struct side other;
    uint32_t files;
    uint64_t appended[UINT8_MAX + 1]; /* bytes, by their value */
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

static bool is_done(void *context)
{
    return ((const struct side *)context)->done;
}

static void begin(struct side *side, fiber_fn fn)
{
    side->done = false;
    if (!side->run->failed)
        reactor_spawn(sim_node_reactor(side->host), "scene", fn, side);
}

static void await(struct side *side, bool (*happened)(void *side))
{
    struct run *run = side->run;
    struct sim *sim = run->cluster.sim;
    EXPECT(run->failed || sim_run_until(sim, happened, side, sim_now_ns(sim) + PATIENCE_NS));
}

static void perform(struct side *side, fiber_fn fn)
{
    begin(side, fn);
    await(side, is_done);
}

static void make_deaf(struct side *side)
{
    for (uint32_t i = 0; i < NODES; i++)
        sim_partition_one_way(side->run->cluster.members[i].sim_node, side->host, true);
}

static bool knows_of_fence(void *context)
{
    const struct side *side = context;
    return side->client->fenced_ns != side->fenced_ns;
}

/* The mount hears of its fence first, and from the file's primary after that. */
static void come_back(struct side *side)
{
    struct cluster *cluster = &side->run->cluster;
    if (side->run->failed)
        return;
    const uint32_t last = cluster_index_of(cluster, client_inode_home(side->file->inode)->primary);
    for (uint32_t i = 0; i < NODES; i++)
        sim_partition_one_way(cluster->members[i].sim_node, side->host, i == last);
    await(side, knows_of_fence);
    sim_partition_one_way(cluster->members[last].sim_node, side->host, false);
}

static void forget(void *context, uint64_t ino, struct slice name, bool pages)
{
    struct side *side = context;
    side->has_pages &= !pages;
}

static void connect_fiber(void *arg)
{
    struct side *side = arg;
    side->client = cluster_client(&side->run->cluster, &side->map);
    client_on_forget(side->client, forget, side);
    side->done = true;
}

static void open_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    char name[16];
    const int bytes = snprintf(name, sizeof name, "file%u", run->files);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, (uint64_t)bytes)};
    CHECK(side->file ? client_release(side->file) : 0);
    CHECK(client_create(side->client, &root, &place, S_IFREG | 0644, false, &side->file));
    side->fenced_ns = side->client->fenced_ns;
    side->done = true;
}

static void next_file(struct run *run)
{
    run->files++;
    memset(run->appended, 0, sizeof run->appended);
    perform(&run->writer, open_fiber);
    perform(&run->other, open_fiber);
}

static may_yield void append(struct side *side, uint8_t value, uint32_t bytes)
{
    struct run *run = side->run;
    const struct buf_slice data = {buf_new(bytes), 0, bytes};
    memset(data.buf->data, value, bytes);
    CHECK(client_append(side->file, data, false));
    run->appended[value] += bytes;
    buf_put(data.buf);
}

static void record_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    append(side, 'r', RECORD);
    CHECK(client_fsync(side->file));
    side->done = true;
}

/* ---- an append waits for earlier ones -------------------------------------------------------- */

static void small_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    append(side, 's', SMALL);
    CHECK(client_fsync(side->file));
    side->done = true;
}

/* The first one is kept back. The second one is too large for that, and waits for it. */
static void two_appends_fiber(void *arg)
{
    struct side *side = arg;
    append(side, 's', SMALL);
    append(side, 'l', LARGE);
    side->done = true;
}

static void count_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct client_data data = {0};
    CHECK(client_read(side->file, 0, CLIENT_IO_MAX, &data));
    uint8_t *bytes = malloc(CLIENT_IO_MAX);
    client_data_copy(&data, bytes);
    for (uint32_t i = 0; i < data.bytes; i++)
        run->appended[bytes[i]]--;
    for (uint32_t i = 0; i <= UINT8_MAX; i++)
        EXPECT(run->appended[i] == 0);
    free(bytes);
    client_data_fini(&data);
    side->done = true;
}

/* The first append has happened before the fence, so nothing is refused. Its answer has the old
 * size. */
static void scene_of_an_append(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    next_file(run);
    perform(&run->writer, small_fiber);
    perform(&run->writer, small_fiber); /* now it knows that there is room */
    make_deaf(&run->writer);
    begin(&run->writer, two_appends_fiber);
    sim_run_for(sim, 100 * NS_PER_MS);
    perform(&run->other, record_fiber);
    come_back(&run->writer);
    await(&run->writer, is_done);
    perform(&run->other, count_fiber);
}

/* ---- a hole waits for the size --------------------------------------------------------------- */

static void punch_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    CHECK(client_fallocate(side->file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, SMALL));
    side->done = true;
}

static void take_pages_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct client_inode *pages = NULL;
    CHECK(client_pages_take(side->file, 0, RECORD, &pages));
    EXPECT(client_pages_last(pages));
    client_pages_give(pages);
    side->has_pages = true;
    side->done = true;
}

static bool uses_lease(void *context)
{
    return ((const struct side *)context)->file->inode->held.users > 0;
}

/* The fence comes while the writer has the lease, and asks for the size. That request is simply
 * repeated. */
static void scene_of_a_hole(struct run *run)
{
    next_file(run);
    perform(&run->writer, record_fiber);
    perform(&run->writer, punch_fiber); /* the first hole is told at once, later ones are not */
    begin(&run->writer, punch_fiber);
    await(&run->writer, uses_lease);
    make_deaf(&run->writer);
    perform(&run->other, take_pages_fiber);
    come_back(&run->writer);
    await(&run->writer, is_done);
    EXPECT(run->failed || !held_pages_last(run->other.file->inode));
}

/* ---- a cold start loses the lease ------------------------------------------------------------ */

/* A kernel reads pages of a file that is open for reading and writing. */
static void map_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct wire_attr attr;
    client_file_use(side->file, CLIENT_USE_WRITE);
    take_pages_fiber(side);
    side->done = false;
    CHECK(client_getattr(side->client, &root, client_file_ino(side->file), &attr));
    (void)client_told(side->client, &attr, env_now_ns());
    side->done = true;
}

/* It reads other pages. Then it asks for the time, by which it judges those that it has. */
static void judge_pages_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct wire_attr attr = {0};
    take_pages_fiber(side);
    side->done = false;
    CHECK(client_getattr(side->client, &root, client_file_ino(side->file), &attr));
    const struct file_time mtime = attr.mtime;
    client_hide_own_writes(side->client, &attr);
    EXPECT(attr.mtime.ns == mtime.ns);
    side->done = true;
}

/* Nobody recalls the lost lease, and nobody fences its holder. */
static void scene_of_a_cold_start(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    next_file(run);
    perform(&run->other, record_fiber);
    perform(&run->other, open_fiber);
    sim_run_for(sim, 3 * NS_PER_S);
    cluster_set_flushes(&run->cluster, NS_PER_S);
    perform(&run->writer, map_fiber);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_power_off(&run->cluster, i);
    cluster_set_flushes(&run->cluster, NS_PER_MS);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_restart(&run->cluster, i);
    sim_run_for(sim, 15 * NS_PER_S);
    perform(&run->other, record_fiber);
    EXPECT(!run->writer.has_pages);
    perform(&run->writer, judge_pages_fiber);
}

/* The recall is lost with the connection. A program that only uses its mapping asks nothing. */
static void scene_of_a_mapping(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    next_file(run);
    perform(&run->other, record_fiber);
    perform(&run->writer, map_fiber);
    sim_isolate(run->writer.host, true);
    for (uint32_t i = 0; i < NODES; i++)
        sim_reset_conns(run->cluster.members[i].sim_node, run->writer.host);
    perform(&run->other, record_fiber);
    sim_isolate(run->writer.host, false);
    await(&run->writer, knows_of_fence);
    sim_run_for(sim, 10 * NS_PER_S);
    EXPECT(!run->writer.has_pages);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    struct sim *sim = run->cluster.sim;
    run->writer = (struct side){.run = run, .host = sim_node_new(sim, "10.0.0.100")};
    run->other = (struct side){.run = run, .host = sim_node_new(sim, "10.0.0.101")};
    perform(&run->writer, connect_fiber);
    perform(&run->other, connect_fiber);
    scene_of_an_append(run);
    scene_of_a_hole(run);
    scene_of_a_mapping(run);
    scene_of_a_cold_start(run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
