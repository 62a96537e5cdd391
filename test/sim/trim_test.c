/* SPDX-License-Identifier: MIT */
/* Goal: a write and a truncation at the same time leave a file as one of the two orders would (I8
 * in client/client.c). Method: a file with a 1 MiB range in two objects; the writer writes the
 * range, and at some moment of that the file is truncated: by the same client, by the same while
 * the primary of the second object dies, or by another one while the writer is cut off, so that
 * it is fenced. The file then grows, and the range must be the write as the truncation left
 * it, or all of the write, but not if that had ended when the truncation began. Every other seed
 * has small disks, where writes wait for their answers (client/behind.c). Virtual time; arguments:
 * seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/random.h"
#include "cluster_fsck.h"

enum { NODES = 3, ROUNDS = 24, RANGE = 1 << 20, FROM = OBJECT_BYTES - RANGE / 2 };
#define FILE_BYTES       (2ull * OBJECT_BYTES)
#define SMALL_DISK_BYTES (288ull << 20)
#define PATIENCE_NS      (120 * NS_PER_S)
#define QUIET_NS         (5 * NS_PER_S) /* nothing is left to be sent after that */

enum way { BY_ITSELF, AT_A_DEATH, FENCED, WAYS };

/* A client on a host of its own. */
struct side {
    struct run *run;
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    struct client_file *file;
    bool done;
};

struct run {
    struct cluster cluster;
    struct side writer;
    struct side other;
    struct random random;
    uint64_t ino;
    uint64_t cut;     /* where the file is truncated, */
    uint64_t wait_ns; /* and how long after the write has begun */
    uint32_t round;
    uint32_t orders[2]; /* rounds that ended with: the truncation last, the write last */
    bool written;       /* the program was told so */
    bool follows;       /* the truncation began after that */
    bool cut_done;
    bool lost; /* the writer was told so */
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

static may_yield int write_bytes(struct side *side, uint64_t from, uint32_t bytes, uint8_t fill)
{
    struct buf *buf = buf_new(bytes);
    memset(buf->data, fill, bytes);
    int result = client_write(side->file, from, (struct buf_slice){buf, 0, bytes});
    buf_put(buf);
    return result;
}

static void connect_fiber(void *arg)
{
    struct side *side = arg;
    side->client = cluster_client(&side->run->cluster, &side->map);
    side->done = true;
}

/* A new file, with something to be cut or not, and the write lease. */
static void make_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct wire_attr attr = {0};
    char name[16];
    int bytes = snprintf(name, sizeof name, "file%u", run->round);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, (uint64_t)bytes)};
    CHECK(client_mknod(side->client, &root, &place, S_IFREG | 0644, 0, &attr));
    CHECK(client_open(side->client, &root, attr.ino, &side->file));
    if (!run->failed) {
        CHECK(client_fallocate(side->file, 0, 0, FILE_BYTES));
        bool full = random_chance(&run->random, 1, 2);
        CHECK(write_bytes(side, full ? FROM : 0, full ? RANGE : DATA_BLOCK_BYTES, 'o'));
    }
    run->ino = attr.ino;
    side->done = true;
}

static void write_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    CHECK(write_bytes(side, FROM, RANGE, 'w'));
    run->written = true;
    run->lost = client_fsync(side->file) == -EIO; /* the write waited here when we were fenced */
    side->done = true;
}

static void cut_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = run->cut};
    struct wire_attr attr;
    fiber_sleep(run->wait_ns);
    run->follows = run->written;
    CHECK(client_setattr(side->client, &root, run->ino, &set, &attr));
    run->cut_done = true;
}

/* What the range must be from the truncation on, if it came last or first. */
static void judge(struct run *run, const uint8_t *bytes)
{
    uint64_t kept = MIN(MAX(run->cut, (uint64_t)FROM) - FROM, (uint64_t)RANGE);
    uint64_t written = 0, zeroes = 0;
    while (written < RANGE && bytes[written] == 'w')
        written++;
    while (written + zeroes < RANGE && bytes[written + zeroes] == 0)
        zeroes++;
    if (run->lost && run->round % WAYS == FENCED)
        return;
    if (written + zeroes == RANGE && (written == kept || (written == RANGE && !run->follows))) {
        run->orders[written == RANGE]++;
        return;
    }
    printf("round %u: truncated to %llu of the range, which has %llu bytes of the write, then %llu "
           "zeroes, then %02x\n",
           run->round, (unsigned long long)kept, (unsigned long long)written,
           (unsigned long long)zeroes, written + zeroes < RANGE ? bytes[written + zeroes] : 0);
    run->failed = "judge";
}

static void look_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct client_data data = {0};
    CHECK(client_open(side->client, &root, run->ino, &side->file));
    if (!run->failed) {
        CHECK(client_fallocate(side->file, 0, 0, FILE_BYTES));
        CHECK(client_read(side->file, FROM, RANGE, &data));
    }
    if (!run->failed) {
        uint8_t *bytes = calloc(1, RANGE);
        assert(data.bytes == RANGE);
        client_data_copy(&data, bytes);
        judge(run, bytes);
        free(bytes);
    }
    client_data_fini(&data);
    const struct client_setattr nothing = {.valid = META_SET_SIZE}; /* there is no room for all */
    struct wire_attr attr;
    if (side->file)
        CHECK(client_setattr(side->client, &root, run->ino, &nothing, &attr));
    if (side->file)
        CHECK(client_release(side->file));
    side->done = true;
}

static void release_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    CHECK(client_release(side->file));
    side->done = true;
}

static bool perform(struct side *side, fiber_fn fn)
{
    struct run *run = side->run;
    side->done = false;
    return cluster_run_fiber(&run->cluster, side->host, fn, side, &side->done) && !run->failed;
}

static bool is_whole(void *context)
{
    const struct run *run = context;
    return cluster_is_whole(&run->cluster, run->other.map);
}

static bool is_cut(void *context)
{
    return ((const struct run *)context)->cut_done;
}

static bool is_over(void *context)
{
    const struct run *run = context;
    return run->cut_done && run->writer.done;
}

static bool wait_for(struct run *run, bool (*is)(void *context))
{
    struct sim *sim = run->cluster.sim;
    return sim_run_until(sim, is, run, sim_now_ns(sim) + PATIENCE_NS) && !run->failed;
}

/* Index of the node that is the primary of the file's second object. */
static uint32_t primary_of(const struct run *run)
{
    const struct map_group *group =
        map_view_of_object(map_client_view(run->other.map), (struct file_id){.ino = run->ino}, 1);
    return cluster_index_of(&run->cluster, group->primary);
}

/* Most are short: the write takes some 100 us. */
static uint64_t moment_ns(struct run *run)
{
    return random_below(&run->random, 16ull << random_below(&run->random, 8)) * NS_PER_US;
}

static bool play(struct run *run, enum way way)
{
    struct sim *sim = run->cluster.sim;
    struct side *cutter = way == FENCED ? &run->other : &run->writer;
    if (!wait_for(run, is_whole) || !perform(&run->writer, make_fiber))
        return false;
    uint32_t primary = primary_of(run);
    run->cut = random_below(&run->random, (FROM + RANGE) / DATA_BLOCK_BYTES) * DATA_BLOCK_BYTES;
    if (random_chance(&run->random, 2, 3))
        run->cut = FROM + random_below(&run->random, RANGE);
    run->wait_ns = moment_ns(run);
    run->cut_done = run->written = run->writer.done = false;
    if (way == FENCED) /* the second part of the write is under way until the end */
        sim_partition(run->cluster.members[primary].sim_node, run->writer.host, true);
    reactor_spawn(sim_node_reactor(run->writer.host), "write", write_fiber, &run->writer);
    reactor_spawn(sim_node_reactor(cutter->host), "cut", cut_fiber, cutter);
    sim_run_for(sim, moment_ns(run));
    if (way == AT_A_DEATH)
        cluster_crash(&run->cluster, primary);
    if (way == FENCED) {
        cluster_cut_off(&run->cluster, run->writer.host, true);
        bool cut = wait_for(run, is_cut);
        cluster_cut_off(&run->cluster, run->writer.host, false);
        if (!cut)
            return false;
    }
    bool over = wait_for(run, is_over);
    if (way == AT_A_DEATH)
        cluster_restart(&run->cluster, primary);
    return over && perform(&run->other, look_fiber) && perform(&run->writer, release_fiber);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    if (seed % 2)
        cluster_start(&run->cluster, seed, NODES, 2);
    else
        cluster_start_sized(&run->cluster, seed, NODES, 2, SMALL_DISK_BYTES);
    struct sim *sim = run->cluster.sim;
    run->writer = (struct side){.run = run, .host = sim_node_new(sim, "10.0.0.100")};
    run->other = (struct side){.run = run, .host = sim_node_new(sim, "10.0.0.101")};
    bool passed = perform(&run->writer, connect_fiber) && perform(&run->other, connect_fiber);
    for (; passed && run->round < ROUNDS; run->round++)
        passed = play(run, run->round % WAYS);
    struct fsck_counts found = {0};
    sim_run_for(sim, QUIET_NS);
    passed = passed && wait_for(run, is_whole) && cluster_fsck(&run->cluster, true, &found) == 0;
    printf("%s seed %llu rounds %u (%u, %u) %s %d, virtual %.1f s\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, run->round, run->orders[0], run->orders[1],
           run->failed ? run->failed : "", run->error, (double)sim_now_ns(sim) / 1e9);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
