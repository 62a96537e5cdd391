/* SPDX-License-Identifier: MIT */
/* Goal: appended records that a program was told are written are in the file once, whole and in
 * order, although the mount was fenced while they were on their way (client/behind.c).
 * Method: a writer appends records and is cut off at some moment, is frozen, or does not hear
 * the servers any more; another mount appends a record, for which the writer is fenced; the
 * writer comes back and syncs. What could not be written is told, and may be missing.
 * In other rounds the writer names the place of each record. If the other mount then only reads the
 * file and changes its mode, nothing may be lost. If it writes over the newest record, that stays.
 * In the last rounds the writer's process dies before it hears that its records are in the file,
 * or that it has the lease again after a fence. Then answers come late, and then chance mixes all.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/random.h"
#include "client/client_internal.h"
#include "cluster_fsck.h"

enum {
    NODES = 3,
    ROUNDS = 24,
    DEATHS = 4,
    LATE_ANSWERS = 3,
    MIXES = 8,
    MIX_EVENTS = 8,
    RECORDS = 30,
    BEFORE = 3,
    STRANGER = 1000
};
#define PATIENCE_NS (120 * NS_PER_S)
#define LONG_CUT_NS (8 * NS_PER_S)

/* What the other mount does. */
enum deed { APPENDS, LOOKS, OVERWRITES };

/* A client on a host of its own. */
struct side {
    struct run *run;
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    struct client_kept *kept; /* NULL: its process does not die */
    struct client_file *file;
    bool done;
};

struct run {
    struct cluster cluster;
    struct side writer;
    struct side other;
    struct random random;
    uint64_t ino;
    uint32_t round;
    enum deed deed;
    uint32_t overwritten;      /* the number of that record */
    uint32_t bytes;            /* of a record */
    uint64_t pause_ns;         /* between two of them, at most */
    bool written[RECORDS + 1]; /* the program was told so */
    bool lost;                 /* or that something was lost */
    uint32_t losses;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

/* A record is its number, again and again. */
static may_yield int append(struct side *side, uint32_t number)
{
    const struct run *run = side->run;
    const uint32_t bytes = run->bytes, place = number == STRANGER ? run->overwritten : number;
    struct buf *buf = buf_new(bytes);
    for (uint32_t at = 0; at < bytes; at += sizeof number)
        memcpy(buf->data + at, &number, sizeof number);
    const struct buf_slice record = {buf, 0, bytes};
    int result = run->deed == APPENDS
                     ? client_append(side->file, record, false)
                     : client_write(side->file, (uint64_t)(place - 1) * bytes, record);
    buf_put(buf);
    return result;
}

static void connect_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    const struct client_options options = {.kept = side->kept};
    if (side->kept)
        side->kept->life++;
    side->client = cluster_client_as(&run->cluster, &options, &side->map);
    client_files_restored(side->client);
    CHECK(map_client_wait_newer(side->map, 0, 0));
    side->done = true;
}

static void make_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    char name[16];
    int bytes = snprintf(name, sizeof name, "file%u", run->round);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, (uint64_t)bytes)};
    CHECK(client_create(side->client, &root, &place, S_IFREG | 0644, true, &side->file));
    for (uint32_t i = 1; i <= BEFORE && !run->failed; i++) {
        CHECK(append(side, i));
        run->written[i] = true;
    }
    if (!run->failed)
        run->ino = client_file_ino(side->file);
    side->done = true;
}

static void note(struct run *run, int result)
{
    run->lost |= result == -EIO;
    CHECK(result == -EIO ? 0 : result);
}

static void write_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    for (uint32_t i = BEFORE + 1; i <= RECORDS; i++) {
        int result = append(side, i);
        run->written[i] = result == 0;
        note(run, result);
        fiber_sleep(random_below(&run->random, run->pause_ns));
    }
    note(run, client_fsync(side->file));
    note(run, client_release(side->file));
    side->done = true;
}

static may_yield void look(struct side *side)
{
    struct run *run = side->run;
    struct client_data data = {0};
    struct wire_attr attr;
    const struct client_setattr mode = {.valid = META_SET_MODE, .mode = 0600};
    CHECK(client_read(side->file, 0, run->bytes, &data));
    client_data_fini(&data);
    CHECK(client_setattr(side->client, &root, run->ino, &mode, &attr));
}

static void stranger_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    for (uint32_t i = 1; i <= RECORDS; i++)
        run->overwritten = run->written[i] ? i : run->overwritten;
    CHECK(client_open(side->client, &root, run->ino, &side->file));
    if (!run->failed && run->deed == LOOKS)
        look(side);
    else if (!run->failed)
        CHECK(append(side, STRANGER));
    side->done = true;
}

/* The number of the record at offset; 0: the file ends there. */
static may_yield uint32_t read_record(struct side *side, uint64_t offset)
{
    struct run *run = side->run;
    struct client_data data = {0};
    uint32_t number = 0, other;
    CHECK(client_read(side->file, offset, run->bytes, &data));
    CHECK(data.bytes == 0 || data.bytes == run->bytes ? 0 : -EBADMSG);
    if (data.bytes == run->bytes) {
        uint8_t *bytes = calloc(1, run->bytes);
        client_data_copy(&data, bytes);
        memcpy(&number, bytes, sizeof number);
        for (uint32_t at = 0; at < run->bytes; at += sizeof number) {
            memcpy(&other, bytes + at, sizeof other);
            CHECK(other == number && number != 0 ? 0 : -EBADMSG);
        }
        free(bytes);
    }
    client_data_fini(&data);
    return number;
}

static may_yield void judge_places(struct side *side)
{
    struct run *run = side->run;
    CHECK(run->deed == LOOKS && run->lost ? -EIO : 0);
    for (uint32_t i = 1; i <= RECORDS && !run->failed; i++) {
        const bool strange = run->deed == OVERWRITES && i == run->overwritten;
        if (strange || !run->lost)
            CHECK(read_record(side, (uint64_t)(i - 1) * run->bytes) == (strange ? STRANGER : i)
                      ? 0
                      : -ENODATA);
    }
}

static may_yield void judge_order(struct side *side)
{
    struct run *run = side->run;
    uint32_t number, last = 0, strangers = 0;
    bool there[RECORDS + 1] = {0};
    for (uint64_t at = 0; (number = read_record(side, at)) != 0 && !run->failed; at += run->bytes) {
        strangers += number == STRANGER;
        if (number == STRANGER)
            continue;
        if (number <= last || number > RECORDS) {
            printf("round %u: record %u follows %u\n", run->round, number, last);
            CHECK(-EBADMSG);
            break;
        }
        there[number] = true;
        last = number;
    }
    CHECK(strangers == 1 ? 0 : -ENOENT);
    for (uint32_t i = 1; i <= RECORDS; i++)
        CHECK(there[i] || !run->written[i] || run->lost ? 0 : -ENODATA);
}

static void judge_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    if (run->deed == APPENDS)
        judge_order(side);
    else
        judge_places(side);
    run->losses += run->lost;
    CHECK(client_release(side->file));
    side->done = true;
}

static bool perform(struct side *side, fiber_fn fn)
{
    struct run *run = side->run;
    side->done = false;
    return cluster_run_fiber(&run->cluster, side->host, fn, side, &side->done) && !run->failed;
}

enum cut { CUT_OFF, DEAF, FROZEN, CUTS };

static void cut_off(struct run *run, enum cut cut)
{
    if (cut == FROZEN)
        sim_pause(run->writer.host, true);
    for (uint32_t i = 0; i < NODES; i++) {
        struct sim_node *node = run->cluster.members[i].sim_node;
        if (cut == DEAF)
            sim_partition_one_way(node, run->writer.host, true);
        else if (cut == CUT_OFF)
            sim_partition(node, run->writer.host, true);
    }
}

static void heal(struct run *run)
{
    cluster_cut_off(&run->cluster, run->writer.host, false);
}

static bool play(struct run *run)
{
    static const uint32_t sizes[] = {100, 1000, 20000, 300000};
    struct sim *sim = run->cluster.sim;
    memset(run->written, 0, sizeof run->written);
    run->lost = false;
    run->deed = run->round < 16 ? APPENDS : run->round < 20 ? LOOKS : OVERWRITES;
    run->bytes = sizes[run->round % ARRAY_COUNT(sizes)];
    run->pause_ns = 1 + random_below(&run->random, 10 * NS_PER_MS);
    if (!perform(&run->writer, make_fiber))
        return false;
    run->writer.done = false;
    reactor_spawn(sim_node_reactor(run->writer.host), "write", write_fiber, &run->writer);
    sim_run_for(sim, random_below(&run->random, 200 * NS_PER_MS));
    cut_off(run, (enum cut)random_below(&run->random, CUTS));
    bool strange = perform(&run->other, stranger_fiber);
    if (random_chance(&run->random, 1, 2)) /* the writer breaks its connections and asks anew */
        sim_run_for(sim, random_below(&run->random, LONG_CUT_NS));
    heal(run);
    sim_pause(run->writer.host, false);
    return strange && cluster_run_until_set(sim, &run->writer.done, PATIENCE_NS) && !run->failed &&
           perform(&run->other, judge_fiber);
}

static void last_record_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    CHECK(client_fsync(side->file));
    CHECK(append(side, BEFORE + 1));
    run->written[BEFORE + 1] = true;
    side->done = true;
}

/* A new file with records of that size. Those that fn appends are still kept back. */
static bool begin_file(struct run *run, uint32_t bytes, fiber_fn fn)
{
    memset(run->written, 0, sizeof run->written);
    run->lost = false;
    run->deed = APPENDS;
    run->bytes = bytes;
    return perform(&run->writer, make_fiber) && perform(&run->writer, fn);
}

static void kill_writer(struct run *run)
{
    sim_node_crash(run->writer.host);
    sim_node_restart(run->writer.host);
    heal(run);
}

static bool die_in_commit(struct run *run)
{
    const uint32_t home = map_view_of_ino(map_client_view(run->other.map), run->ino)->primary;
    for (uint32_t i = 0; i < NODES; i++) { /* other servers may still answer for the bytes */
        if (run->cluster.members[i].id == home)
            sim_partition_one_way(run->cluster.members[i].sim_node, run->writer.host, true);
    }
    sim_run_for(run->cluster.sim, 200 * NS_PER_MS);
    kill_writer(run);
    return perform(&run->other, stranger_fiber);
}

static bool asks_again(void *context)
{
    const struct run *run = context;
    const struct client_inode *inode = client_inode_find(run->writer.client, run->ino);
    return inode && inode->held.agains > 0 && inode->behind.fenced &&
           map_client_view(run->writer.map)->header->version >=
               map_client_view(run->other.map)->header->version;
}

static bool die_in_grant(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    cut_off(run, CUT_OFF);
    if (!perform(&run->other, stranger_fiber))
        return false;
    heal(run);
    EXPECT(sim_run_until(sim, asks_again, run, sim_now_ns(sim) + PATIENCE_NS));
    cut_off(run, DEAF);
    sim_run_for(sim, 200 * NS_PER_MS);
    kill_writer(run);
    return !run->failed;
}

static bool play_death(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    if (!begin_file(run, run->round % 2 ? 100 : 20000, last_record_fiber))
        return false;
    const bool died = run->round < ROUNDS + DEATHS / 2 ? die_in_commit(run) : die_in_grant(run);
    if (!died || !perform(&run->writer, connect_fiber))
        return false;
    sim_run_for(sim, 5 * NS_PER_S);
    return perform(&run->other, judge_fiber);
}

static void stat_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct wire_attr attr;
    CHECK(client_getattr_plain(side->client, &root, run->ino, &attr));
    side->done = true;
}

static void close_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    CHECK(client_fsync(side->file));
    CHECK(client_release(side->file));
    side->done = true;
}

/* The writer learns the stranger's size before it hears that its own bytes were written. */
static bool play_late_answer(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    if (!begin_file(run, 20000, last_record_fiber))
        return false;
    cut_off(run, DEAF);
    sim_run_for(sim, 200 * NS_PER_MS);
    if (!perform(&run->other, stranger_fiber))
        return false;
    const uint32_t home = map_view_of_ino(map_client_view(run->other.map), run->ino)->primary;
    for (uint32_t i = 0; i < NODES; i++) {
        if (run->cluster.members[i].id == home)
            sim_partition(run->cluster.members[i].sim_node, run->writer.host, false);
    }
    if (!perform(&run->writer, stat_fiber))
        return false;
    heal(run);
    return perform(&run->writer, close_fiber) && perform(&run->other, judge_fiber);
}

/* From 0.1 ms to 3 s, and each order of magnitude as often. */
static uint64_t any_time_ns(struct run *run)
{
    return random_below(&run->random, 100 * NS_PER_US << random_below(&run->random, 16));
}

static void few_records_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    for (uint32_t i = 1, count = 1 + (uint32_t)random_below(&run->random, 4); i <= count; i++) {
        CHECK(append(side, BEFORE + i));
        run->written[BEFORE + i] = true;
        fiber_sleep(i < count ? random_below(&run->random, BEHIND_SHIP_NS) : 0);
    }
    side->done = true;
}

static void begin(struct side *side, fiber_fn fn)
{
    side->done = false;
    reactor_spawn(sim_node_reactor(side->host), "mix", fn, side);
}

/* True: the writer's process was replaced. */
static bool strike(struct run *run)
{
    struct sim_node *node = run->cluster.members[random_below(&run->random, NODES)].sim_node;
    switch (random_below(&run->random, 6)) {
    case 0:
        cut_off(run, random_chance(&run->random, 1, 2) ? DEAF : CUT_OFF);
        return false;
    case 1:
        sim_partition_one_way(node, run->writer.host, true);
        return false;
    case 2:
        sim_partition(node, run->writer.host, false);
        return false;
    case 3:
        heal(run);
        return false;
    default:
        sim_node_crash(run->writer.host);
        sim_node_restart(run->writer.host);
        begin(&run->writer, connect_fiber);
        return true;
    }
}

/* No fault lasts as long as io_timeout, so nothing may be lost. */
static bool play_mix(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    const uint64_t strange_at = random_below(&run->random, MIX_EVENTS / 2);
    bool replaced = false;
    if (!begin_file(run, run->round % 2 ? 100 : 20000, few_records_fiber))
        return false;
    cut_off(run, random_chance(&run->random, 1, 2) ? DEAF : CUT_OFF);
    for (uint32_t i = 0; i < MIX_EVENTS; i++) {
        if (i == strange_at)
            begin(&run->other, stranger_fiber);
        if (i == strange_at && random_chance(&run->random, 1, 2))
            (void)cluster_run_until_set(sim, &run->other.done, LONG_CUT_NS);
        sim_run_for(sim, any_time_ns(run));
        replaced |= strike(run);
    }
    heal(run);
    sim_run_for(sim, 20 * NS_PER_S);
    EXPECT(run->writer.done && run->other.done);
    return !run->failed && (replaced || perform(&run->writer, close_fiber)) &&
           perform(&run->other, judge_fiber);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, NODES, 2);
    struct sim *sim = run->cluster.sim;
    run->writer = (struct side){.run = run, .host = sim_node_new(sim, "10.0.0.100")};
    run->writer.kept = cluster_kept_new(random_u64(&run->random));
    run->other = (struct side){.run = run, .host = sim_node_new(sim, "10.0.0.101")};
    bool passed = perform(&run->writer, connect_fiber) && perform(&run->other, connect_fiber);
    for (; passed && run->round < ROUNDS + DEATHS; run->round++)
        passed = run->round < ROUNDS ? play(run) : play_death(run);
    for (; passed && run->round < ROUNDS + DEATHS + LATE_ANSWERS; run->round++)
        passed = play_late_answer(run);
    for (uint32_t i = 0; passed && i < MIXES; i++, run->round++)
        passed = play_mix(run);
    printf("%s seed %llu rounds %u, %u with losses, %s %s, virtual %.1f s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, run->round, run->losses,
           run->failed ? run->failed : "", run->failed ? error_name(run->error) : "",
           (double)sim_now_ns(sim) / 1e9);
    cluster_free(&run->cluster);
    cluster_kept_free(run->writer.kept);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
