/* SPDX-License-Identifier: MIT */
/* Goal: readers hear of a truncation that may have cut data, until it has ended. They hear of no
 * other (meta/op_truncate.c).
 * Method: five scenes. In two, a truncation fails after its cut, and another change passes it. In
 * two, a young primary gets a truncation that waits for a recall. In one, it gets a truncation of
 * a user who may not write. Virtual time; arguments: seeds. */
#include <fcntl.h>
#include <stdlib.h>

#include "client/client_internal.h"
#include "client/client_posix.h"
#include "cluster.h"
#include "data/data.h"
#include "forger.h"
#include "meta/meta_internal.h"
#include "node/node_internal.h"
#include "plain_file.h"

enum { NODES = 3, BYTES = 80 * DATA_BLOCK_BYTES, MIDDLE = BYTES / 2, LEFT = 5000 };
enum { STRANGER = 1000 };           /* a user, and his group */
#define MOMENT_NS (200 * NS_PER_MS) /* far less than a lease */

/* A client on a host of its own. */
struct side {
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    struct client_file *file;
};

struct run {
    struct cluster cluster;
    struct side writer;
    struct side reader;
    struct meta_service *primary; /* of the file */
    struct client_setattr set;    /* the writer's next change */
    uint32_t flags;               /* of the truncation that waits */
    bool is_told;                 /* the last answer had ATTR_CUTTING */
    bool has_ended;               /* the read or the truncation that runs beside the scene */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void make_fiber(void *arg)
{
    struct run *run = arg;
    struct side *side = &run->writer;
    side->client = cluster_client(&run->cluster, &side->map);
    CHECK(plain_file_make(side->client, 0, BYTES));
    CHECK(client_open_path(side->client, &root, "/file0", O_RDWR, 0, &side->file));
    run->done = true;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct side *side = &run->reader;
    side->client = cluster_client(&run->cluster, &side->map);
    CHECK(client_open_path(side->client, &root, "/file0", O_RDONLY, 0, &side->file));
    CHECK(plain_file_check(side->client, 0, BYTES));
    run->done = true;
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    struct forger forger = forger_new(run->writer.map);
    const struct wire_meta_req req = {.ino = client_file_ino(run->writer.file)};
    CHECK(forger_say(&forger, RPC_GETATTR, req));
    run->is_told = forger.rep.attr.flags & ATTR_CUTTING;
    run->done = true;
}

static bool is_told(struct run *run)
{
    RUN_ON(run->writer.host, look_fiber);
    return run->is_told;
}

static bool ends_in(struct run *run, uint64_t limit_ns)
{
    return cluster_run_until_set(run->cluster.sim, &run->has_ended, limit_ns);
}

/* ---- a change passes a truncation that has failed -------------------------------------------- */

/* All that op_resize does before the record. */
static void fail_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_inode *inode = run->reader.file->inode;
    const struct data_truncation truncation = {
        .file = client_inode_object(inode, 0), .from_offset = LEFT, .size = BYTES};
    const struct lease_cut cut = {inode->ino, run->writer.file->inode->attr.change, LEFT};
    lease_cut_begins(&run->primary->leases, &cut, env_now_ns());
    CHECK(data_truncate_file(&run->primary->asker, &truncation, env_now_ns() + NS_PER_S));
    run->done = true;
}

static void set_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    CHECK(client_setattr(run->writer.client, &root, client_file_ino(run->writer.file), &run->set,
                         &attr));
    run->done = true;
}

static void set(struct run *run, struct client_setattr change)
{
    run->set = change;
    RUN_ON(run->writer.host, set_fiber);
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    struct client_data data = {0};
    CHECK(client_read(run->reader.file, 0, BYTES, &data));
    EXPECT(data.bytes == LEFT);
    client_data_fini(&data);
    run->has_ended = true;
}

static void scene_of_a_failure(struct run *run, struct client_setattr passing)
{
    const uint32_t node = client_inode_home(run->reader.file->inode)->primary;
    const struct cluster_member *member =
        &run->cluster.members[cluster_index_of(&run->cluster, node)];
    run->primary = member->node->meta;
    /* The field truncated is the change number after this. */
    set(run, (struct client_setattr){.valid = META_SET_SIZE, .size = BYTES - 1});
    EXPECT(!is_told(run));
    RUN_ON(member->sim_node, fail_fiber);
    EXPECT(is_told(run));
    set(run, passing);
    reactor_spawn(sim_node_reactor(run->reader.host), "read", read_fiber, run);
    EXPECT(!ends_in(run, NS_PER_S));
    set(run, (struct client_setattr){.valid = META_SET_SIZE, .size = LEFT});
    EXPECT(ends_in(run, 2 * NS_PER_S));
    EXPECT(!is_told(run));
}

/* ---- a young primary ------------------------------------------------------------------------- */

static void truncate_fiber(void *arg)
{
    struct run *run = arg;
    struct forger forger = forger_new(run->writer.map);
    const struct wire_meta_req req = {
        .ino = client_file_ino(run->writer.file), .size = LEFT, .flags = run->flags};
    forger.slot_seq = 1;
    CHECK(forger_say(&forger, RPC_TRUNCATE, req));
    run->has_ended = true;
}

/* The reader has a lease, and does not answer. */
static void scene_of_a_recall(struct run *run, uint32_t flags)
{
    run->flags = flags;
    cluster_cut_off(&run->cluster, run->reader.host, true);
    reactor_spawn(sim_node_reactor(run->writer.host), "truncate", truncate_fiber, run);
    EXPECT(!ends_in(run, MOMENT_NS));
    EXPECT(is_told(run) == (flags == META_RETRY));
    EXPECT(!run->has_ended);
    EXPECT(ends_in(run, 5 * NS_PER_S));
    EXPECT(!is_told(run));
}

/* Who may not write must not make readers wait. */
static void stranger_fiber(void *arg)
{
    struct run *run = arg;
    struct forger forger = forger_new(run->writer.map);
    const struct wire_meta_req req = {.ino = client_file_ino(run->writer.file),
                                      .size = LEFT,
                                      .uid = STRANGER,
                                      .gid = STRANGER,
                                      .flags = META_RETRY | META_WRITES};
    forger.slot_seq = 1;
    EXPECT(forger_say(&forger, RPC_TRUNCATE, req) == -EACCES);
    run->done = true;
}

static void scene_of_a_stranger(struct run *run)
{
    RUN_ON(run->writer.host, stranger_fiber);
    EXPECT(!is_told(run));
}

enum scene { MODE_PASSES, SIZE_PASSES, REPEATED, FIRST, REFUSED, SCENES };

static bool play(uint64_t seed, enum scene scene)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->writer.host = cluster_host(&run->cluster, 1);
    run->reader.host = cluster_host(&run->cluster, 2);
    RUN_ON(run->writer.host, make_fiber);
    RUN_ON(run->reader.host, open_fiber);
    if (!run->failed && scene == MODE_PASSES)
        scene_of_a_failure(run, (struct client_setattr){.valid = META_SET_MODE, .mode = 0600});
    else if (!run->failed && scene == SIZE_PASSES)
        scene_of_a_failure(run, (struct client_setattr){.valid = META_SET_SIZE, .size = MIDDLE});
    else if (!run->failed && scene == REFUSED)
        scene_of_a_stranger(run);
    else if (!run->failed)
        scene_of_a_recall(run, scene == REPEATED ? META_RETRY : 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    bool passed = true;
    for (enum scene scene = 0; scene < SCENES; scene++)
        passed = play(seed, scene) && passed;
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}
