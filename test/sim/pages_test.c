/* SPDX-License-Identifier: MIT */
/* Goal: the bytes that programs get from their kernels' pages are true, to the moment.
 * Method: three mounts with simulated kernels (kernel_pages.c). First in turns: a daemon is
 * stopped, the file is written elsewhere, and a read waits. Then programs on all mounts use a few
 * cells at the border of two pages, and each cell's history has to be linearizable. In one round
 * they also load and store through mappings. In another one daemons are stopped and cut off.
 *
 * Linux shows a write's bytes in its page before it tells the daemon, and a writeback may bring
 * them a second time (docs/limits.md). So a read is not judged if its own mount writes that cell
 * meanwhile, and beside mappings two changes of one cell do not overlap. A silent mount keeps back
 * what was not synced, so there a write counts until its fsync has ended. Virtual time; arguments:
 * seeds. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/random.h"
#include "cell.h"
#include "client/client_internal.h"
#include "cluster.h"
#include "kernel.h"
#include "linear.h"

enum { SEEDS = 3, NODES = 3, MOUNTS = 3, PROGRAMS = 3 * MOUNTS, CALLS = 400, REOPEN_ONE_IN = 30 };
enum { CELLS = 4, FIRST = KERNEL_PAGE_BYTES - CELLS / 2 * CELL_BYTES };
enum { NO_PROCESS = 1 << 30 }; /* numbers of threads: the daemon finds none of them in /proc */
#define EFFORT    10000000
#define REST_NS   (5 * NS_PER_S)
#define MOMENT_NS (50 * NS_PER_MS)
#define SILENT_NS (4 * NS_PER_S) /* at most; longer than any lease */

/* APART: no file is open for both reading and writing. */
enum round { APART, PLAIN, MAPPED, SILENCED, ROUNDS };

struct event {
    uint64_t begin;
    uint64_t end;
    uint32_t stamp;
    uint32_t mount;
    bool changes;
    bool judged;
};

struct cell {
    struct event events[PROGRAMS * CALLS];
    uint32_t count;
    uint32_t changers;
    uint32_t writers[MOUNTS];
    uint64_t written[MOUNTS]; /* the moment at which the last write has ended */
};

struct program {
    struct run *run;
    uint32_t mount;
    uint32_t thread;
    uint32_t flags;
    struct kernel_file *file;
    uint32_t stamp;  /* in turns: to write, or that it has read */
    bool maps;       /* in turns: it reads through a mapping */
    bool far;        /* in turns: it writes into the other page */
    bool opens_only; /* in turns */
    bool done;
};

struct run {
    struct cluster cluster;
    struct random random;
    struct map_client *map; /* of the last mount */
    struct sim_node *daemons[MOUNTS];
    struct sim_node *hosts[MOUNTS]; /* of programs */
    struct kernel *kernels[MOUNTS];
    struct client *clients[MOUNTS];
    struct program programs[PROGRAMS];
    struct cell cells[CELLS];
    enum round round;
    uint64_t ino;
    uint64_t moment;
    uint32_t last_stamp;
    uint32_t files;
    uint32_t judged;
    uint32_t unjudged;
    const char *failed;
    int error;
};

static uint32_t below(struct run *run, uint64_t bound)
{
    return (uint32_t)(random_u64(&run->random) % bound);
}

static void expect(struct run *run, bool is_so, const char *what)
{
    if (!is_so && !run->failed)
        run->failed = what;
}

static void begin(struct program *program, fiber_fn fn)
{
    program->done = false;
    reactor_spawn(sim_node_reactor(program->run->hosts[program->mount]), "program", fn, program);
}

static void perform(struct program *program, fiber_fn fn)
{
    struct run *run = program->run;
    program->done = false;
    expect(
        run,
        cluster_run_fiber(&run->cluster, run->hosts[program->mount], fn, program, &program->done),
        "a call has no end");
}

static uint64_t offset_of(uint32_t cell)
{
    return FIRST + cell * CELL_BYTES;
}

/* A new file of zeroes. */
static void make_fiber(void *arg)
{
    static const uint8_t zeroes[KERNEL_PAGES * KERNEL_PAGE_BYTES];
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const char name = (char)('a' + run->files++);
    const struct client_place place = {CFS_ROOT_INO, slice_of(&name, 1)};
    fiber_set_work(&program->thread);
    CHECK(kernel_make(kernel, &place, S_IFREG | 0644, &run->ino));
    CHECK(kernel_open(kernel, run->ino, O_WRONLY, &program->file));
    if (!run->failed) {
        CHECK(kernel_write(program->file, 0, slice_of(zeroes, sizeof zeroes)));
        CHECK(kernel_fsync(program->file));
        CHECK(kernel_close(program->file));
    }
    program->file = NULL;
    program->done = true;
}

/* ---- in turns ------------------------------------------------------------------------------- */

/* Write the first cell, or with stamp 0 read it. */
static void turn_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    uint8_t bytes[CELL_BYTES];
    fiber_set_work(&program->thread);
    cell_fill(bytes, program->stamp, 0);
    if (!program->file)
        CHECK(kernel_open(run->kernels[program->mount], run->ino, program->flags, &program->file));
    const bool goes_on = !run->failed && !program->opens_only;
    if (goes_on && program->maps)
        CHECK(kernel_load(program->file, FIRST, bytes, sizeof bytes));
    else if (goes_on)
        CHECK(program->stamp ? kernel_write(program->file, offset_of(program->far ? CELLS - 1 : 0),
                                            slice_of(bytes, sizeof bytes))
                             : kernel_read(program->file, FIRST, bytes, sizeof bytes));
    program->stamp = cell_stamp(bytes, 0);
    program->done = true;
}

static void stopped(struct run *run, uint32_t flags)
{
    struct program *reader = &run->programs[0], *writer = &run->programs[1];
    perform(writer, make_fiber);
    sim_run_for(run->cluster.sim, REST_NS);
    reader->file = NULL;
    reader->flags = flags;
    reader->stamp = 0;
    perform(reader, turn_fiber);
    perform(reader, turn_fiber); /* the first one has taken a lease for its page */
    sim_pause(run->daemons[reader->mount], true);
    if (flags == O_RDONLY)
        perform(reader, turn_fiber); /* the kernel goes on by itself */
    writer->flags = O_WRONLY;
    writer->stamp = 1;
    perform(writer, turn_fiber);
    begin(reader, turn_fiber);
    sim_run_for(run->cluster.sim, REST_NS);
    expect(run, !reader->done, "a read does not wait for its stopped daemon");
    sim_pause(run->daemons[reader->mount], false);
    sim_run_for(run->cluster.sim, REST_NS);
    expect(run, reader->done && reader->stamp == 1, "a mount that was stopped reads old bytes");
}

static void close_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

/* The program that has fetched a page closes the file. Another one still has it mapped. */
static void left_behind(struct run *run)
{
    struct program *stays = &run->programs[0], *leaves = &run->programs[MOUNTS];
    struct program *writer = &run->programs[1];
    perform(writer, make_fiber);
    stays->file = leaves->file = NULL;
    stays->flags = leaves->flags = O_RDONLY;
    stays->maps = leaves->maps = true;
    perform(stays, turn_fiber);
    writer->stamp = 1;
    perform(writer, turn_fiber);
    perform(leaves, turn_fiber);
    perform(leaves, close_fiber);
    sim_run_for(run->cluster.sim, REST_NS);
    writer->stamp = 2;
    perform(writer, turn_fiber);
    perform(stays, turn_fiber);
    expect(run, stays->stamp == 2, "a mapping keeps old bytes after another program's close");
}

/* A mapping gets its page while its own mount has the write lease. Then the writer closes. */
static void writer_leaves(struct run *run)
{
    struct program *reader = &run->programs[0], *leaves = &run->programs[MOUNTS];
    struct program *writer = &run->programs[1];
    perform(writer, make_fiber);
    reader->file = leaves->file = NULL;
    leaves->flags = O_WRONLY;
    leaves->maps = false;
    perform(reader, turn_fiber);
    writer->stamp = 1;
    perform(writer, turn_fiber);
    perform(writer, close_fiber);
    sim_run_for(run->cluster.sim, REST_NS);
    leaves->stamp = 2;
    perform(leaves, turn_fiber);
    perform(reader, turn_fiber);
    perform(leaves, close_fiber);
    sim_run_for(run->cluster.sim, REST_NS);
    writer->file = NULL;
    writer->stamp = 3;
    perform(writer, turn_fiber);
    perform(reader, turn_fiber);
    expect(run, reader->stamp == 3, "a mapping keeps old bytes after a writer's close");
}

/* On the daemon: as recalls of another inode do that has the same row (K6 in client/known.c). */
static void overtake_fiber(void *arg)
{
    struct program *program = arg;
    while (!program->done) {
        known_recalled(program->run->clients[program->mount], program->run->ino, 0);
        fiber_sleep(20 * NS_PER_US);
    }
}

/* The kernel has a page from earlier opens, and a recall overtakes the next one. */
static void overtaken_open(struct run *run)
{
    struct program *reader = &run->programs[0], *writer = &run->programs[1];
    perform(writer, make_fiber);
    for (uint32_t i = 0; i < 2; i++) { /* the first read sets the time of access */
        reader->file = NULL;
        perform(reader, turn_fiber);
        perform(reader, close_fiber);
        sim_run_for(run->cluster.sim, REST_NS);
    }
    reader->file = NULL;
    reader->opens_only = true;
    begin(reader, turn_fiber);
    reactor_spawn(sim_node_reactor(run->daemons[reader->mount]), "overtake", overtake_fiber,
                  reader);
    sim_run_for(run->cluster.sim, MOMENT_NS);
    reader->opens_only = false;
    perform(reader, turn_fiber);
    writer->stamp = 1;
    perform(writer, turn_fiber);
    perform(reader, turn_fiber);
    expect(run, reader->stamp == 1, "a mapping keeps old bytes after an overtaken open");
}

/* A program opens a mapped file for reading and writing, and its kernel is slow to drop pages. */
static void mixed(struct run *run)
{
    struct program *reader = &run->programs[0], *opener = &run->programs[MOUNTS];
    struct program *writer = &run->programs[1];
    perform(writer, make_fiber);
    sim_run_for(run->cluster.sim, REST_NS);
    reader->file = opener->file = NULL;
    reader->flags = O_RDONLY;
    opener->flags = O_RDWR;
    reader->maps = opener->maps = true;
    perform(reader, turn_fiber);
    kernel_stall_calls(run->kernels[opener->mount], 2 * REST_NS);
    begin(opener, turn_fiber);
    sim_run_for(run->cluster.sim, REST_NS);
    kernel_stall_calls(run->kernels[opener->mount], 0);
    writer->stamp = 1;
    perform(writer, turn_fiber);
    perform(reader, turn_fiber);
    expect(run, !opener->done && reader->stamp == 1, "a mapping keeps old bytes during an open");
    sim_run_for(run->cluster.sim, 2 * REST_NS);
}

/* A direct write waits for a stopped mount, which has a page. Meanwhile a program on the writer's
 * mount opens the file, and maps it. */
static void late_reader(struct run *run)
{
    struct program *reader = &run->programs[0], *writer = &run->programs[MOUNTS];
    struct program *stopped = &run->programs[1];
    perform(writer, make_fiber);
    sim_run_for(run->cluster.sim, REST_NS);
    reader->file = stopped->file = NULL;
    reader->flags = stopped->flags = O_RDONLY;
    reader->maps = stopped->maps = true;
    writer->flags = O_WRONLY;
    writer->maps = false;
    perform(stopped, turn_fiber);
    sim_run_for(run->cluster.sim, MOMENT_NS); /* it tells of its read */
    sim_pause(run->daemons[stopped->mount], true);
    writer->stamp = 1;
    begin(writer, turn_fiber);
    sim_run_for(run->cluster.sim, MOMENT_NS);
    begin(reader, turn_fiber);
    sim_run_for(run->cluster.sim, MOMENT_NS);
    expect(run, !writer->done && reader->done, "a reader does not come while the write waits");
    sim_pause(run->daemons[stopped->mount], false);
    sim_run_for(run->cluster.sim, REST_NS);
    perform(reader, turn_fiber);
    expect(run, writer->done && reader->stamp == 1, "who came during a write keeps old bytes");
    stopped->maps = false;
}

/* A mount with a mapped page is the first to share the write lease. Another one wants it alone. */
static void shared_first(struct run *run)
{
    struct program *reader = &run->programs[0], *sharer = &run->programs[MOUNTS];
    struct program *earlier = &run->programs[1], *later = &run->programs[2];
    perform(earlier, make_fiber);
    reader->file = sharer->file = later->file = NULL;
    reader->flags = O_RDONLY;
    sharer->flags = earlier->flags = O_WRONLY;
    later->flags = O_RDWR;
    reader->maps = true;
    sharer->maps = false;
    later->stamp = 0;
    perform(later, turn_fiber); /* an open would recall the lease */
    earlier->stamp = sharer->stamp = 1;
    perform(sharer, turn_fiber); /* an open would drop the page */
    perform(earlier, turn_fiber);
    perform(reader, turn_fiber); /* it recalls the lease, so the next writers share it */
    sharer->far = true;
    sharer->stamp = 2;
    perform(sharer, turn_fiber);
    sharer->far = false;
    later->stamp = 3;
    perform(later, turn_fiber);
    perform(reader, turn_fiber);
    expect(run, reader->stamp == 3, "a mapping keeps old bytes after a shared write lease");
}

/* The primary that knows of a mapped page dies. */
static void taken_over(struct run *run)
{
    struct program *reader = &run->programs[0], *writer = &run->programs[1];
    perform(writer, make_fiber);
    reader->file = NULL;
    reader->flags = O_RDONLY;
    reader->maps = true;
    perform(reader, turn_fiber);
    const uint32_t primary = map_view_of_ino(map_client_view(run->map), run->ino)->primary - 1;
    cluster_crash(&run->cluster, primary);
    sim_run_for(run->cluster.sim, REST_NS);
    cluster_restart(&run->cluster, primary);
    sim_run_for(run->cluster.sim, 4 * REST_NS);
    writer->stamp = 1;
    perform(writer, turn_fiber);
    perform(reader, turn_fiber);
    expect(run, reader->stamp == 1, "a mapping keeps old bytes after the death of a primary");
}

/* ---- all at once ---------------------------------------------------------------------------- */

static struct event *event_begin(const struct program *program, uint32_t index, uint32_t stamp)
{
    struct cell *cell = &program->run->cells[index];
    assert(cell->count < ARRAY_COUNT(cell->events));
    cell->events[cell->count] = (struct event){.begin = ++program->run->moment,
                                               .end = LINEAR_NEVER,
                                               .stamp = stamp,
                                               .mount = program->mount,
                                               .changes = stamp != 0,
                                               .judged = stamp != 0};
    return &cell->events[cell->count++];
}

static may_yield void look(struct program *program, uint32_t index, bool maps)
{
    struct run *run = program->run;
    const struct cell *cell = &run->cells[index];
    struct event *event = event_begin(program, index, 0);
    uint8_t bytes[CELL_BYTES];
    const int result =
        (maps ? kernel_load : kernel_read)(program->file, offset_of(index), bytes, sizeof bytes);
    CHECK(result);
    event->end = ++run->moment;
    event->stamp = result == 0 ? cell_stamp(bytes, index) : 0;
    event->judged = result == 0 && cell->writers[program->mount] == 0 &&
                    cell->written[program->mount] < event->begin;
}

static may_yield void change(struct program *program, uint32_t first, uint32_t count, bool maps)
{
    struct run *run = program->run;
    struct event *events[CELLS];
    uint8_t bytes[CELLS * CELL_BYTES];
    for (uint32_t i = first; i < first + count && run->round == MAPPED; i++) {
        if (run->cells[i].changers > 0)
            return;
    }
    const uint32_t stamp = ++run->last_stamp;
    for (uint32_t i = 0; i < count; i++) {
        cell_fill(bytes + i * CELL_BYTES, stamp, first + i);
        events[i] = event_begin(program, first + i, stamp);
        run->cells[first + i].changers++;
        run->cells[first + i].writers[program->mount] += !maps;
    }
    int result = (maps ? kernel_store : kernel_write)(program->file, offset_of(first),
                                                      slice_of(bytes, count * CELL_BYTES));
    if (result == 0 && run->round == SILENCED)
        result = kernel_fsync(program->file);
    CHECK(run->round == SILENCED && result == -EIO ? 0 : result);
    for (uint32_t i = 0; i < count; i++) {
        struct cell *cell = &run->cells[first + i];
        events[i]->end = result == 0 ? ++run->moment : LINEAR_NEVER;
        cell->changers--;
        cell->writers[program->mount] -= !maps;
        if (!maps)
            cell->written[program->mount] = ++run->moment;
    }
}

static may_yield void call(struct program *program)
{
    struct run *run = program->run;
    const uint32_t cell = below(run, CELLS);
    const bool maps = run->round == MAPPED && program->flags != O_WRONLY && below(run, 2);
    struct fuse_attr attr;
    if (below(run, 8) == 0) /* stat(2) tells the times of own writes, so pages are dropped */
        CHECK(kernel_getattr(run->kernels[program->mount], run->ino, &attr));
    if (program->flags == O_RDONLY || (program->flags == O_RDWR && below(run, 2)))
        look(program, cell, maps);
    else if (run->round == MAPPED && below(run, 20) == 0)
        CHECK(kernel_fsync(program->file));
    else
        change(program, cell, maps ? 1 : 1 + below(run, CELLS - cell), maps);
}

static void program_fiber(void *arg)
{
    static const uint32_t modes[] = {O_RDWR, O_RDWR, O_RDWR, O_RDONLY, O_RDONLY, O_WRONLY};
    struct program *program = arg;
    struct run *run = program->run;
    fiber_set_work(&program->thread);
    for (uint32_t calls = 0; calls < CALLS && !run->failed;) {
        program->flags = run->round != APART ? modes[below(run, ARRAY_COUNT(modes))]
                         : below(run, 2)     ? O_RDONLY
                                             : O_WRONLY;
        CHECK(kernel_open(run->kernels[program->mount], run->ino, program->flags, &program->file));
        const uint64_t think_ns = (run->round == SILENCED ? 400 : 20) * NS_PER_US << below(run, 10);
        while (!run->failed && calls++ < CALLS && below(run, REOPEN_ONE_IN) > 0) {
            fiber_sleep(below(run, think_ns));
            call(program);
        }
        const int result = run->failed ? 0 : kernel_close(program->file);
        CHECK(run->round == SILENCED && result == -EIO ? 0 : result);
    }
    program->done = true;
}

static bool all_done(void *arg)
{
    const struct run *run = arg;
    for (uint32_t i = 0; i < PROGRAMS; i++) {
        if (!run->programs[i].done)
            return false;
    }
    return true;
}

static void silence(struct run *run, uint32_t mount, bool stops, bool on)
{
    if (stops)
        sim_pause(run->daemons[mount], on);
    else
        cluster_cut_off(&run->cluster, run->daemons[mount], on);
}

static bool step(const void *context, void *state, const void *op)
{
    const struct event *event = op;
    uint32_t *stamp = state;
    if (event->changes)
        *stamp = event->stamp;
    return *stamp == event->stamp;
}

static void print_around(const struct linear_op *ops, uint32_t count, uint32_t stuck)
{
    for (uint32_t i = stuck - MIN(stuck, 16u); i < MIN(stuck + 6, count); i++) {
        const struct event *event = ops[i].op;
        printf("%c %llu..%lld mount %u %s %u\n", i == stuck ? '>' : ' ',
               (unsigned long long)event->begin, (long long)event->end, event->mount,
               event->changes ? "puts" : "gets", event->stamp);
    }
}

static void judge(struct run *run, const struct cell *cell)
{
    const struct linear_model model = {sizeof(uint32_t), step, NULL};
    struct linear_op *ops = calloc(cell->count + 1, sizeof *ops);
    uint32_t count = 0, stamp = CELL_ZERO, stuck = 0;
    for (const struct event *event = cell->events; event < cell->events + cell->count; event++) {
        if (event->judged)
            ops[count++] = (struct linear_op){event->begin, event->end, event, !event->changes};
    }
    const enum linear_result result = linear_check(&model, ops, count, &stamp, EFFORT, &stuck);
    if (result == LINEAR_NO)
        print_around(ops, count, stuck);
    expect(run, result != LINEAR_NO, "a mount has read what was not so");
    expect(run, result != LINEAR_UNDECIDED, "a history is too hard to judge");
    run->judged += count;
    run->unjudged += cell->count - count;
    free(ops);
}

static void at_once(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    const uint64_t end_ns = sim_now_ns(sim) + 600 * NS_PER_S;
    perform(&run->programs[0], make_fiber);
    memset(run->cells, 0, sizeof run->cells);
    for (uint32_t i = 0; i < PROGRAMS; i++)
        begin(&run->programs[i], program_fiber);
    while (!sim_run_until(sim, all_done, run, sim_now_ns(sim) + SILENT_NS) &&
           sim_now_ns(sim) < end_ns) {
        const uint32_t mount = below(run, MOUNTS), stops = below(run, 3);
        if (run->round != SILENCED)
            continue;
        silence(run, mount, stops, true);
        sim_run_for(sim, below(run, SILENT_NS));
        silence(run, mount, stops, false);
    }
    expect(run, all_done(run), "a program has no end");
    for (uint32_t i = 0; i < CELLS && !run->failed; i++)
        judge(run, &run->cells[i]);
}

static void mount_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    run->clients[program->mount] = cluster_client(&run->cluster, &run->map);
    kernel_mount(run->kernels[program->mount], run->clients[program->mount]);
    program->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    char ip[16];
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, NODES, 2);
    for (uint32_t i = 0; i < PROGRAMS; i++)
        run->programs[i] =
            (struct program){.run = run, .mount = i % MOUNTS, .thread = NO_PROCESS + 2 * i};
    for (uint32_t i = 0; i < MOUNTS; i++) {
        (void)snprintf(ip, sizeof ip, "10.0.3.%u", i + 1);
        run->daemons[i] = sim_node_new(run->cluster.sim, ip);
        (void)snprintf(ip, sizeof ip, "10.0.4.%u", i + 1);
        run->hosts[i] = sim_node_new(run->cluster.sim, ip);
        run->kernels[i] = kernel_new(run->hosts[i], run->daemons[i]);
        (void)cluster_run_fiber(&run->cluster, run->daemons[i], mount_fiber, &run->programs[i],
                                &run->programs[i].done);
    }
    stopped(run, O_RDONLY);
    stopped(run, O_RDWR);
    left_behind(run);
    writer_leaves(run);
    overtaken_open(run);
    mixed(run);
    late_reader(run);
    shared_first(run);
    taken_over(run);
    while (run->round < ROUNDS && !run->failed) {
        at_once(run);
        run->round += !run->failed;
    }
    const bool passed = !run->failed;
    if (passed)
        printf("ok seed %llu, %u reads and changes judged, %u reads not\n",
               (unsigned long long)seed, run->judged, run->unjudged);
    else
        printf("FAILED seed %llu, round %d: %s (%d)\n", (unsigned long long)seed, run->round,
               run->failed, run->error);
    cluster_free(&run->cluster);
    for (uint32_t i = 0; i < MOUNTS; i++)
        kernel_free(run->kernels[i]);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, SEEDS, run_seed);
}
