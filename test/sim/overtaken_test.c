/* SPDX-License-Identifier: MIT */
/* Goal: a read or a copy that a truncation has overtaken gets no zeroes, though no data server
 * remembers the truncation (data/cut.c).
 * Method: one mount knows a file's size, and another one cuts the file. The seed chooses a scene
 * and a verb. Virtual time; arguments: seeds. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/crc32c.h"
#include "client/client_internal.h"
#include "client/client_posix.h"
#include "cluster.h"
#include "data/data_internal.h"
#include "node/node_internal.h"
#include "plain_file.h"

enum { NODES = 3, BYTES = 80 * DATA_BLOCK_BYTES, LEFT = 5000 };
#define FLUSH_NS (400 * NS_PER_MS)

enum scene {
    ON_ITS_WAY, /* the verb waits while the file is cut and new nodes take all groups */
    BELIEVED,   /* it begins after that, in a mount that still believes the old size */
    UNFINISHED, /* it begins while the cut waits for a flush, and servers have forgotten the cut */
    UNCUT,      /* as the first, but nothing is cut: a copy stays one request */
    SCENES
};
enum verb { READ, COPY, SHARE, VERBS };

struct run {
    struct cluster cluster;
    struct client *writer;
    struct map_client *map;     /* the writer's */
    struct client_file *file;   /* the reader's */
    struct client_file *target; /* of its copies: it has the same bytes, and must keep them */
    uint64_t ino;
    enum scene scene;
    enum verb verb;
    uint32_t crc; /* of the target */
    bool has_read;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void make_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    run->writer = cluster_client(&run->cluster, &run->map);
    CHECK(plain_file_make(run->writer, 0, BYTES));
    CHECK(client_lookup(run->writer, &root, CFS_ROOT_INO, slice_of("file0", 5), &attr));
    run->ino = attr.ino;
    fiber_sleep(10 * NS_PER_S); /* then the file has no writer, and the reader gets a lease */
    run->done = true;
}

static void on_void(void *context, uint64_t ino)
{
}

static bool gets_pass(const struct run *run)
{
    struct client_pass pass = {0};
    const bool made = client_pass_make(run->file, &pass);
    client_pass_fini(&pass);
    return made;
}

/* Blocks are shared only between the same places of two files. */
static uint64_t target_offset(const struct run *run)
{
    return run->verb == SHARE ? 0 : DATA_BLOCK_BYTES;
}

static may_yield int copy(const struct run *run)
{
    return client_copy(run->file, 0, run->target, target_offset(run), BYTES);
}

static may_yield uint32_t target_crc(struct run *run)
{
    struct client_data data = {0};
    uint32_t crc = 0;
    CHECK(client_read(run->target, target_offset(run), BYTES, &data));
    for (uint32_t i = 0; i < data.part_count; i++)
        crc = crc32c(crc, buf_slice_data(&data.parts[i]), data.parts[i].bytes);
    client_data_fini(&data);
    return crc;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    const struct client_options options = {
        .hard = true, .believe_ns = run->scene == BELIEVED ? 600 * NS_PER_S : 0};
    struct client *reader = cluster_client_as(&run->cluster, &options, &map);
    CHECK(client_open_path(reader, &root, "/file0", O_RDONLY, 0, &run->file));
    CHECK(plain_file_check(reader, 0, BYTES));
    const struct client_place place = {CFS_ROOT_INO, slice_of("target", 6)};
    CHECK(client_create(reader, &root, &place, S_IFREG | 0644, true, &run->target));
    client_on_pass_void(reader, on_void, NULL);
    if (!run->failed) {
        EXPECT(copy(run) == BYTES);
        run->crc = target_crc(run);
        EXPECT(gets_pass(run));
    }
    run->done = true;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    struct client_data data = {0};
    const uint32_t left = run->scene == UNCUT ? BYTES : LEFT;
    const uint64_t changes = run->target->inode->object_changes;
    if (run->verb == READ) {
        EXPECT(run->scene != BELIEVED || (known_size(run->file->inode) && !gets_pass(run)));
        CHECK(client_read(run->file, 0, BYTES, &data));
        EXPECT(data.bytes == left);
        EXPECT(run->scene != BELIEVED || gets_pass(run));
    } else {
        EXPECT(copy(run) == (int)left);
        EXPECT(run->scene != UNCUT || run->target->inode->object_changes == changes + 1);
        EXPECT(target_crc(run) == run->crc);
    }
    client_data_fini(&data);
    run->has_read = true;
}

static void cut_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = LEFT};
    struct wire_attr attr;
    CHECK(client_setattr(run->writer, &root, run->ino, &set, &attr));
    run->done = true;
}

static void drain_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(5 * NS_PER_S); /* the new nodes join */
    for (uint32_t i = 0; i < NODES; i++) {
        CHECK(cluster_drain(&run->cluster, run->map, i));
        while (!run->failed && !cluster_is_drained(&run->cluster, run->map, i))
            fiber_sleep(NS_PER_S);
    }
    run->done = true;
}

static void play_moved(struct run *run, struct sim_node *writer, struct sim_node *reader)
{
    if (run->scene != BELIEVED) {
        cluster_cut_off(&run->cluster, reader, true);
        reactor_spawn(sim_node_reactor(reader), "read", read_fiber, run);
    }
    if (run->scene != UNCUT)
        RUN_ON(writer, cut_fiber);
    for (uint32_t i = 0; i < NODES; i++)
        (void)cluster_add_node(&run->cluster);
    RUN_ON(writer, drain_fiber);
    cluster_cut_off(&run->cluster, reader, false);
    if (!run->failed && run->scene == BELIEVED)
        reactor_spawn(sim_node_reactor(reader), "read", read_fiber, run);
}

/* Truncations of other files displace all that the server knows. */
static void forget_fiber(void *service)
{
    for (uint32_t i = 1; i <= DATA_CUTS_MAX; i++)
        data_cut_note(service, 0, (struct file_id){.ino = i}, 1);
}

static void play_unfinished(struct run *run, struct sim_node *writer, struct sim_node *reader)
{
    struct sim *sim = run->cluster.sim;
    const struct cluster_member *members = run->cluster.members;
    for (uint32_t i = 0; i < NODES; i++) {
        struct sim_disk_config config = *sim_disk_config(sim, members[i].disk);
        config.flush_min_ns = config.flush_max_ns = FLUSH_NS;
        sim_disk_configure(sim, members[i].disk, &config);
    }
    run->done = false;
    reactor_spawn(sim_node_reactor(writer), "cut", cut_fiber, run);
    sim_run_for(sim, FLUSH_NS / 4);
    for (uint32_t i = 0; i < NODES; i++)
        reactor_spawn(sim_node_reactor(members[i].sim_node), "forget", forget_fiber,
                      members[i].node->data);
    sim_run_for(sim, NS_PER_MS);
    EXPECT(!run->done);
    reactor_spawn(sim_node_reactor(reader), "read", read_fiber, run);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    run->scene = (enum scene)(seed % SCENES);
    run->verb = (enum verb)(seed / SCENES % VERBS);
    cluster_start(&run->cluster, seed, NODES, 2);
    struct sim_node *writer = cluster_host(&run->cluster, 1);
    struct sim_node *reader = cluster_host(&run->cluster, 2);
    RUN_ON(writer, make_fiber);
    RUN_ON(reader, open_fiber);
    if (!run->failed)
        (run->scene == UNFINISHED ? play_unfinished : play_moved)(run, writer, reader);
    sim_run_for(run->cluster.sim, 30 * NS_PER_S);
    EXPECT(run->has_read);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, SCENES * (int)VERBS, run_seed);
}
