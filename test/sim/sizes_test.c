/* SPDX-License-Identifier: MIT */
/* Goal: while several mounts make one file longer, no kernel puts zeroes over the bytes of another
 * mount, and nobody finds the file shorter than it is (front/fuse/tail.c).
 * Method: three mounts with simulated kernels (kernel_pages.c). Programs take the next cell of a
 * file and write it, so they leave gaps for each other. They store into their last cell through a
 * mapping, add room by ftruncate and fallocate, make holes, and cut off the last cells. Only its
 * owner changes a cell, so a reader knows the oldest stamp that it may get. At the end the file is
 * read anew. A program asks for the size before it loads through a mapping (docs/limits.md). The
 * first files have a fixed scene (sizes_scenes.c). Later ones also get direct reads, appends, loads
 * just after an open, and calls whose answers have a size. Some are logs, to which all append at
 * once. No kernel may fall below a size that it has told. Daemons are killed beside the last files.
 * Virtual time; arguments: seeds. CFS_LOG=debug shows each call, and what the kernels do. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/log.h"
#include "sizes_run.h"

enum { SEEDS = 4, NODES = 3, FILES = CALM_FILES + KILL_SCENES + 9 };
enum { NEAR = 4, CUTS = 8 };
enum { LOG_STAMP = 1 };           /* all cells of a log are the same */
enum { NO_PROCESS = 1 << 30 };    /* numbers of threads: the daemon finds none of them in /proc */
#define STUCK_NS (4 * NS_PER_S)   /* below ENDED_NS of latch.c */
#define SHORT_NS (50 * NS_PER_MS) /* short_read.c may give up then */
#define PAUSE_NS (15 * NS_PER_MS)
#define KILL_NS  (400 * NS_PER_MS) /* between two kills, at most */

static uint32_t below(struct run *run, uint64_t bound)
{
    return (uint32_t)(random_u64(&run->random) % bound);
}

static void expect(struct run *run, bool is_so, const char *what)
{
    if (!is_so && !run->failed)
        run->failed = what;
}

/* ---- calls ---------------------------------------------------------------------------------- */

static char file_name(uint32_t number)
{
    return (char)('a' + number);
}

static bool is_recent(const struct run *run)
{
    return run->files > OLD_FILES;
}

static bool has_kills(const struct run *run)
{
    return run->files > CALM_FILES + KILL_SCENES;
}

static may_yield void reopen(struct program *program)
{
    struct run *run = program->run;
    CHECK(kernel_close(program->file));
    CHECK(kernel_open(run->kernels[program->mount], run->file.ino, program->flags, &program->file));
}

void sizes_look(struct program *program, uint32_t index, bool maps)
{
    struct run *run = program->run;
    const struct cell *cell = &run->file.cells[index];
    const uint32_t oldest = cell->ended, cuts = cell->cuts, gaps = run->file.gaps;
    const bool is_whole = oldest != CELL_ZERO && cuts % 2 == 0 && run->file.fallocates == 0;
    uint8_t bytes[CELL_BYTES];
    struct fuse_attr attr;
    if (oldest == CELL_ZERO && cuts == 0)
        return;
    if (maps && is_recent(run) && below(run, 4) == 0)
        reopen(program);
    else if (maps)
        CHECK(kernel_getattr(run->kernels[program->mount], run->file.ino, &attr));
    const uint64_t began_ns = env_now_ns();
    const int result =
        (maps ? kernel_load : kernel_read)(program->file, index * CELL_BYTES, bytes, sizeof bytes);
    log_debug("look", "thread=%x at=%u maps=%d result=%d stamp=%u oldest=%u", program->thread,
              index * CELL_BYTES, maps, result, result ? 0 : cell_stamp(bytes, index), oldest);
    expect(run,
           maps || result < 0 || !is_whole || gaps != run->file.gaps ||
               env_now_ns() >= began_ns + SHORT_NS || cell_stamp(bytes, index) != CELL_ZERO,
           "a read beside a cut has got zeroes");
    if (cuts % 2 || cuts != cell->cuts || (result == -ENODATA && oldest == CELL_ZERO))
        return;
    if (result == -ENODATA && !run->failed)
        printf("mount %u has no cell %u for a %s\n", program->mount, index, maps ? "load" : "read");
    expect(run, result != -ENODATA, "a file ends before bytes that were written");
    CHECK(result);
    const uint32_t stamp = result == 0 ? cell_stamp(bytes, index) : oldest;
    const bool was_so =
        stamp >= oldest && stamp <= cell->begun && (stamp == CELL_ZERO || stamp > cell->gone);
    if (!was_so && !run->failed)
        printf("mount %u gets %u from cell %u, not %u\n", program->mount, stamp, index, oldest);
    expect(run, was_so, "a mount has read what was not so");
    run->reads++;
}

/* By way of a file of its own. Errors of kernel_copy. */
static may_yield int copy_cell(struct program *program, uint64_t offset, struct slice bytes)
{
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const char name = (char)('A' + (program - run->programs));
    const struct client_place place = {run->links, slice_of(&name, 1)};
    struct kernel_file *source;
    int result =
        program->source ? 0 : kernel_make(kernel, &place, S_IFREG | 0644, &program->source);
    if (result == 0)
        result = kernel_open(kernel, program->source, O_RDWR, &source);
    if (result < 0)
        return result;
    CHECK(kernel_write(source, 0, bytes));
    result = kernel_copy(source, program->file, offset, bytes.bytes);
    CHECK(kernel_close(source));
    return result;
}

static may_yield int write_cell(struct program *program, uint64_t offset, struct slice bytes)
{
    const bool copies =
        program->run->file.copies && !(program->flags & O_APPEND) && below(program->run, 2);
    const int result = copies ? copy_cell(program, offset, bytes) : -EOPNOTSUPP;
    return result == -EOPNOTSUPP ? kernel_write(program->file, offset, bytes) : result;
}

void sizes_change(struct program *program, bool maps)
{
    struct run *run = program->run;
    struct cell *cell = &run->file.cells[program->own];
    uint8_t bytes[CELL_BYTES];
    cell->begun = ++run->last_stamp;
    cell_fill(bytes, cell->begun, program->own);
    log_debug("change", "thread=%x at=%u maps=%d stamp=%u", program->thread,
              program->own * CELL_BYTES, maps, cell->begun);
    const uint64_t offset = (uint64_t)program->own * CELL_BYTES;
    CHECK(maps ? kernel_store(program->file, offset, slice_of(bytes, sizeof bytes))
               : write_cell(program, offset, slice_of(bytes, sizeof bytes)));
    cell->ended = cell->begun;
}

void sizes_punch(struct program *program)
{
    struct run *run = program->run;
    struct cell *cell = &run->file.cells[program->own];
    const uint64_t offset = (uint64_t)program->own * CELL_BYTES;
    program->own = NONE;
    run->file.gaps++;
    cell->cuts++;
    cell->begun++;
    log_debug("punch", "thread=%x at=%u", program->thread, (uint32_t)offset);
    CHECK(kernel_punch(program->file, offset, CELL_BYTES));
    *cell = (struct cell){.gone = run->last_stamp, .cuts = cell->cuts + 1};
}

void sizes_extend(struct program *program)
{
    struct run *run = program->run;
    struct file *file = &run->file;
    const bool appends = program->flags & O_APPEND;
    const bool is_at_rest = !file->truncates && file->extends + file->fallocates == 0;
    if (appends ? !is_at_rest || file->next < file->reach || file->has_more
                : file->truncates && file->next == file->reach)
        return;
    file->gaps++;
    program->own = file->next++;
    file->reach = MAX(file->reach, file->next);
    file->extends++;
    file->truncates |= appends; /* nobody else moves the end meanwhile */
    sizes_change(program, false);
    file->truncates &= !appends;
    file->extends--;
    if (appends) /* the kernel has counted from the end that it knew */
        CHECK(kernel_getattr(run->kernels[program->mount], file->ino, &(struct fuse_attr){0}));
}

static may_yield void set_size(struct program *program, uint32_t cells)
{
    struct run *run = program->run;
    CHECK(program->file ? kernel_truncate(program->file, cells * CELL_BYTES)
                        : kernel_truncate_path(run->kernels[program->mount], run->file.ino,
                                               cells * CELL_BYTES));
}

void sizes_add_room(struct program *program, bool truncates)
{
    struct run *run = program->run;
    struct file *file = &run->file;
    const uint32_t more = 1 + below(run, 2 * NEAR);
    if (file->truncates || file->reach > file->next + NEAR)
        return;
    file->reach = MIN(file->reach + more, (uint32_t)CELLS);
    run->additions++;
    file->gaps++;
    if (!truncates) {
        file->fallocates++;
        CHECK(kernel_fallocate(program->file, file->reach * CELL_BYTES));
        file->fallocates--;
        return;
    }
    file->truncates = true;
    set_size(program, file->reach);
    file->truncates = false;
}

static void cut_begins(struct run *run)
{
    for (uint32_t i = 0; i < MOUNTS; i++)
        kernel_expect_size(run->kernels[i], run->file.ino, 0);
    run->file.cuts--;
    run->file.truncates = true;
}

void sizes_cut(struct program *program, uint32_t kept)
{
    struct run *run = program->run;
    struct file *file = &run->file;
    const uint32_t end = file->next;
    for (uint32_t i = 0; i < PROGRAMS; i++)
        run->programs[i].own = run->programs[i].own < kept ? run->programs[i].own : NONE;
    for (uint32_t i = kept; i < end; i++)
        file->cells[i].cuts++;
    cut_begins(run);
    file->has_more = file->fallocates > 0;
    file->reach = file->next = kept;
    set_size(program, kept);
    for (uint32_t i = kept; i < end; i++)
        file->cells[i] = (struct cell){.gone = run->last_stamp, .cuts = file->cells[i].cuts + 1};
    file->truncates = false;
    run->cuts++;
}

static may_yield void cut(struct program *program)
{
    const struct file *file = &program->run->file;
    uint32_t kept = file->next;
    if (file->truncates || file->cuts == 0)
        return;
    for (uint32_t most = below(program->run, 2 * NEAR); most > 0 && kept > 0; most--)
        kept -= file->cells[kept - 1].begun == file->cells[kept - 1].ended;
    sizes_cut(program, kept);
}

/* The file has so many cells for sure. */
static uint32_t sure_end(const struct file *file)
{
    if (file->is_log)
        return file->logged;
    uint32_t end = file->next;
    while (end > 0 && (file->cells[end - 1].ended == CELL_ZERO || file->cells[end - 1].cuts % 2))
        end--;
    return end;
}

/* By lseek or by stat. A size is judged if no cut has run beside the call. */
static may_yield void measure(struct program *program, bool seeks)
{
    struct run *run = program->run;
    const struct file *file = &run->file;
    const uint32_t cuts = file->cuts, least = sure_end(file);
    const bool is_cut = file->truncates;
    struct fuse_attr attr = {0};
    const int result = seeks ? kernel_seek_end(program->file)
                             : kernel_getattr(run->kernels[program->mount], file->ino, &attr);
    const uint32_t size = seeks ? (uint32_t)result : (uint32_t)attr.size;
    log_debug("size", "thread=%x seeks=%d size=%u least=%u most=%u", program->thread, seeks, size,
              least * CELL_BYTES, file->reach * CELL_BYTES);
    CHECK(result);
    if (is_cut || cuts != file->cuts)
        return;
    expect(run, size >= least * CELL_BYTES, "a size is from before a write");
    expect(run, size <= file->reach * CELL_BYTES || file->has_more, "a size is from before a cut");
    if (size > 0 && !file->has_more && program->file)
        kernel_expect_size(run->kernels[program->mount], file->ino, size);
}

static void pass_over(void *context, struct slice name, uint64_t ino)
{
}

/* Their answers have the file's size, too. */
static may_yield void use_names(struct program *program)
{
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const char own = (char)('a' + (program - run->programs)), name = file_name(run->files - 1);
    const struct client_place link = {run->links, slice_of(&own, 1)};
    switch (below(run, 4)) {
    case 0:
        CHECK(kernel_lookup(kernel, &(struct client_place){CFS_ROOT_INO, slice_of(&name, 1)},
                            &(uint64_t){0}));
        break;
    case 1:
        CHECK(kernel_list(kernel, below(run, 2) ? CFS_ROOT_INO : run->links, pass_over, NULL));
        break;
    case 2:
        CHECK(kernel_setattr(kernel, run->file.ino, below(run, 2) ? 0644 : 0664, 1));
        break;
    default:
        CHECK(program->is_linked ? kernel_unlink(kernel, &link)
                                 : kernel_link(kernel, run->file.ino, &link));
        program->is_linked = !program->is_linked;
    }
}

/* As tail -f does. The bytes are not judged. */
static may_yield void read_at_end(struct program *program)
{
    struct run *run = program->run;
    const uint32_t end = run->file.is_log ? run->file.logged : run->file.next;
    const uint32_t index = MIN(MAX(end, 1u) - below(run, 2), CELLS - 1u);
    const uint32_t offset = index * CELL_BYTES,
                   count = KERNEL_PAGE_BYTES - offset % KERNEL_PAGE_BYTES;
    uint8_t bytes[KERNEL_PAGE_BYTES];
    const int result = below(run, 2) ? kernel_read(program->file, offset, bytes, count)
                                     : kernel_load(program->file, offset, bytes, CELL_BYTES);
    CHECK(result == -ENODATA ? 0 : result);
}

static may_yield void call_aside(struct program *program)
{
    struct run *run = program->run;
    const uint32_t choice = below(run, (program->flags & O_ACCMODE) == O_WRONLY ? 6 : 8);
    if (choice < 2)
        CHECK(choice ? kernel_fsync(program->file) : kernel_write_back(program->file));
    else if (choice < 4)
        measure(program, choice % 2);
    else if (choice < 6)
        use_names(program);
    else
        read_at_end(program);
}

static may_yield void call(struct program *program)
{
    struct run *run = program->run;
    const uint32_t next = run->file.next, back = 1 + below(run, 2 * NEAR), choice = below(run, 8);
    const uint32_t mode = program->flags & O_ACCMODE;
    const bool writes = mode != O_RDONLY;
    if (writes && choice == 0)
        sizes_extend(program);
    else if (writes && choice == 1 && run->file.cuts > 0 && below(run, 4) == 0)
        cut(program);
    else if (writes && choice == 1 && run->file.adds)
        sizes_add_room(program, below(run, 2));
    else if (writes && choice == 2 && run->files % 2 && program->own != NONE && below(run, 4) == 0)
        sizes_punch(program);
    else if (mode == O_RDWR && choice < 5 && program->own != NONE)
        sizes_change(program, true);
    else if (mode != O_WRONLY && next >= back)
        sizes_look(program, next - back, below(run, 2));
}

/* ---- logs ----------------------------------------------------------------------------------- */

static may_yield void log_append(struct program *program)
{
    struct run *run = program->run;
    struct file *file = &run->file;
    const uint32_t cuts = file->cuts;
    const bool is_cut = file->truncates;
    uint8_t bytes[CELL_BYTES];
    cell_fill(bytes, LOG_STAMP, 0);
    run->last_stamp++;
    file->next++;
    file->reach++;
    file->extends++;
    log_debug("change", "thread=%x appends", program->thread);
    CHECK(kernel_write(program->file, 0, slice_of(bytes, sizeof bytes)));
    file->extends--;
    file->logged += !is_cut && cuts == file->cuts;
}

static may_yield void log_cut(struct program *program)
{
    struct run *run = program->run;
    struct file *file = &run->file;
    cut_begins(run);
    file->logged -= MIN(file->logged, below(run, 2 * NEAR));
    const uint32_t kept = file->logged, ended = file->next - file->extends;
    set_size(program, kept);
    file->reach = kept + file->next - ended;
    file->truncates = false;
    run->cuts++;
}

/* A mapping gets a cell that fstat has told of. It stores the same bytes. */
static may_yield void log_look(struct program *program, uint32_t index, bool maps)
{
    struct run *run = program->run;
    const struct file *file = &run->file;
    const uint32_t cuts = file->cuts, logged = file->logged;
    const bool is_cut = file->truncates;
    struct fuse_attr attr = {.size = UINT64_MAX};
    uint8_t bytes[CELL_BYTES];
    if (maps)
        CHECK(kernel_getattr(run->kernels[program->mount], file->ino, &attr));
    if (index >= MIN(attr.size / CELL_BYTES, (uint64_t)CELLS))
        return;
    int result =
        (maps ? kernel_load : kernel_read)(program->file, index * CELL_BYTES, bytes, sizeof bytes);
    log_debug("look", "thread=%x at=%u maps=%d result=%d stamp=%u", program->thread,
              index * CELL_BYTES, maps, result, result ? 0 : cell_stamp(bytes, 0));
    if (!is_cut && cuts == file->cuts) {
        expect(run, result == 0 || (!maps && index >= logged), "a log ends too early");
        expect(run, result < 0 || cell_stamp(bytes, 0) == LOG_STAMP, "a log has zeroes");
        run->reads++;
    }
    cell_fill(bytes, LOG_STAMP, 0);
    if (result == 0 && maps && (program->flags & O_ACCMODE) == O_RDWR)
        result = kernel_store(program->file, index * CELL_BYTES, slice_of(bytes, sizeof bytes));
    CHECK(result == -ENODATA ? 0 : result);
}

static may_yield void log_call(struct program *program)
{
    struct run *run = program->run;
    const uint32_t choice = below(run, 16), mode = program->flags & O_ACCMODE;
    if (mode != O_RDONLY && choice == 0 && run->file.cuts > 0 && !run->file.truncates)
        log_cut(program);
    else if (mode != O_RDONLY && choice < 4 && (program->flags & O_APPEND))
        log_append(program);
    else if (mode != O_WRONLY && choice < 7)
        read_at_end(program);
    else if (mode != O_WRONLY && choice < 12)
        log_look(program, run->file.logged + 1 - MIN(run->file.logged, below(run, NEAR)),
                 below(run, 2));
    else
        measure(program, choice == 15);
}

/* ---- daemons -------------------------------------------------------------------------------- */

static void daemon_fiber(void *arg)
{
    struct program *program = arg; /* the mount's first one */
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    struct map_client *map;
    const bool resumes = run->is_replaced[program->mount];
    if (resumes)
        fiber_sleep(has_kills(run) ? below(run, START_NS) : START_NS);
    const struct client_options options = {.kept = kernel_keep(kernel)};
    struct client *client = cluster_client_as(&run->cluster, &options, &map);
    run->clients[program->mount] = client;
    run->is_replaced[program->mount] = false;
    if (resumes) {
        kernel_resume(kernel, client);
        return;
    }
    client_files_restored(client);
    kernel_mount(kernel, client);
    program->done = true;
}

void sizes_kill_daemon(struct run *run, uint32_t mount)
{
    if (run->is_replaced[mount])
        return;
    log_debug("kill", "node=%u", sim_node_number(run->hosts[mount]));
    run->is_replaced[mount] = true;
    run->kills++;
    kernel_kill_daemon(run->kernels[mount]);
    reactor_spawn(sim_node_reactor(run->daemons[mount]), "daemon", daemon_fiber,
                  &run->programs[mount]);
}

static void killer_fiber(void *arg)
{
    struct run *run = arg;
    const uint32_t files = run->files;
    for (;;) {
        fiber_sleep(below(run, KILL_NS));
        if (run->files != files || run->file.next == CELLS)
            return;
        sizes_kill_daemon(run, below(run, MOUNTS));
    }
}

/* A busy host. Servers wait longer than this for a mount. */
static void pauser_fiber(void *arg)
{
    struct run *run = arg;
    for (const uint32_t files = run->files; run->files == files && run->file.next < CELLS;) {
        struct sim_node *daemon = run->daemons[below(run, MOUNTS)];
        sim_pause(daemon, true);
        fiber_sleep(below(run, PAUSE_NS));
        sim_pause(daemon, false);
        fiber_sleep(below(run, 2 * PAUSE_NS));
    }
}

/* One server at a time. */
static void striker_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    (void)cluster_client(&run->cluster, &map);
    for (;;) {
        fiber_sleep(below(run, KILL_NS));
        if (!run->is_stormy || run->file.next == CELLS)
            continue;
        const uint32_t server = below(run, NODES);
        log_debug("kill", "server=%u", server);
        run->is_struck = true;
        run->failovers++;
        cluster_crash(&run->cluster, server);
        fiber_sleep(below(run, 2) ? 0 : below(run, 2 * NS_PER_S));
        cluster_restart(&run->cluster, server);
        while (!cluster_is_whole(&run->cluster, map))
            fiber_sleep(START_NS);
        run->is_struck = false;
    }
}

/* ---- programs ------------------------------------------------------------------------------- */

static void crowd_out(struct program *program)
{
    struct run *run = program->run;
    if (below(run, 2))
        kernel_reclaim(program->file);
    else if (!run->is_replaced[program->mount])
        kernel_displace(run->kernels[program->mount], run->file.ino);
}

static may_yield void call_by_path(struct program *program)
{
    struct run *run = program->run;
    const uint32_t choice = below(run, 16);
    if (choice == 0 && run->file.cuts > 0 && !run->file.truncates)
        (run->file.is_log ? log_cut : cut)(program);
    else if (choice == 1 && run->file.adds && !run->file.is_log)
        sizes_add_room(program, true);
    else if (choice < 8)
        use_names(program);
    else
        measure(program, false);
}

static void program_fiber(void *arg)
{
    static const uint32_t modes[] = {O_RDWR, O_RDWR, O_RDONLY, O_WRONLY};
    static const uint32_t extras[] = {0, 0, O_DIRECT, O_APPEND};
    struct program *program = arg;
    struct run *run = program->run;
    const bool mixes = (run->files + program->mount) % 4 != 0; /* else none on this mount does */
    fiber_set_work(&program->thread);
    program->own = NONE;
    while (run->file.next < CELLS && !run->failed) {
        program->flags = modes[mixes ? below(run, 4) : 2 + below(run, 2)];
        program->flags |= is_recent(run) ? extras[below(run, 4)] : 0;
        program->flags |= run->file.is_log && below(run, 3) == 0 ? O_APPEND : 0;
        CHECK(kernel_open(run->kernels[program->mount], run->file.ino, program->flags,
                          &program->file));
        const uint64_t think_ns = 200 * NS_PER_US << below(run, 8);
        while (!run->failed && run->file.next < CELLS && below(run, run->file.calls_per_open) > 0) {
            const uint64_t began_ns = env_now_ns();
            if (is_recent(run) && below(run, 4) == 0)
                call_aside(program);
            else
                (run->file.is_log ? log_call : call)(program);
            expect(run, !kernel_was_short(run->kernels[program->mount]),
                   "a mapping has ended before a size that a program was told");
            if (!has_kills(run) && run->failovers == 0) /* kills may keep a latch until its end */
                run->longest_ns = MAX(run->longest_ns, env_now_ns() - began_ns);
            if (run->file.is_crowded && below(run, 4) == 0)
                crowd_out(program);
            fiber_sleep(below(run, think_ns));
        }
        CHECK(run->failed ? 0 : kernel_close(program->file));
        program->file = NULL;
        while (is_recent(run) && run->files % 2 && !run->failed && below(run, 2)) {
            call_by_path(program);
            fiber_sleep(below(run, 4 * think_ns));
        }
    }
    program->done = true;
}

static void make_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    const char name = file_name(run->files++);
    const struct client_place place = {CFS_ROOT_INO, slice_of(&name, 1)};
    const bool varies = is_recent(run) && !sizes_scene(run->files);
    for (uint32_t i = 0; i < MOUNTS && varies; i++)
        kernel_use_handles(run->kernels[i], below(run, 2));
    run->file = (struct file){.is_log = varies && run->files % 4 == 3,
                              .copies = varies && below(run, 3) == 0,
                              .is_crowded = varies && below(run, 3) == 0,
                              .adds = run->files <= SCENES || run->files % 3 != 0,
                              .cuts = run->files % 5 < 2 ? CUTS << below(run, 3) : 0,
                              .calls_per_open = below(run, 3) ? 20 : 3};
    CHECK(kernel_make(run->kernels[program->mount], &place, S_IFREG | 0644, &run->file.ino));
    if (run->files == OLD_FILES + 1)
        CHECK(kernel_make(run->kernels[program->mount],
                          &(struct client_place){CFS_ROOT_INO, slice_of("links", 5)},
                          S_IFDIR | 0755, &run->links));
    program->done = true;
}

static void verify_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    CHECK(kernel_open(run->kernels[program->mount], run->file.ino, O_RDONLY, &program->file));
    for (uint32_t index = 0; index < CELLS && !run->failed; index++)
        (run->file.is_log ? log_look : sizes_look)(program, index, false);
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

static bool all_done(void *arg)
{
    const struct run *run = arg;
    for (uint32_t i = 0; i < PROGRAMS; i++) {
        if (!run->programs[i].done)
            return run->failed;
    }
    return true;
}

/* The first programs run it at once, each on the node of its mount. */
static void perform(struct run *run, uint32_t count, struct sim_node **nodes, fiber_fn fn)
{
    struct sim *sim = run->cluster.sim;
    for (uint32_t i = 0; i < count && !run->failed; i++) {
        run->programs[i].done = false;
        reactor_spawn(sim_node_reactor(nodes[i % MOUNTS]), "program", fn, &run->programs[i]);
    }
    expect(run, sim_run_until(sim, all_done, run, sim_now_ns(sim) + 120 * NS_PER_S),
           "a program has no end");
}

/* A late answer of a server lets later requests overtake its own. */
static void set_network(struct run *run, bool is_slow)
{
    struct sim_net_config net = *sim_net_config(run->cluster.sim);
    net.slow_ppm = is_slow ? 100000 : 0;
    net.slow_ns = 10 * NS_PER_MS;
    sim_net_configure(run->cluster.sim, &net);
}

static uint32_t late_recalls(const struct run *run)
{
    struct client_stats stats;
    uint64_t count = 0;
    for (uint32_t i = 0; i < MOUNTS; i++) {
        client_stats(run->clients[i], &stats);
        count += stats.late_recalls;
    }
    return (uint32_t)count;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    uint32_t late = 0;
    char ip[16];
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, NODES, 2);
    for (uint32_t i = 0; i < PROGRAMS; i++)
        run->programs[i] = (struct program){
            .run = run, .mount = i % MOUNTS, .thread = NO_PROCESS + 2 * i, .done = true};
    for (uint32_t i = 0; i < MOUNTS; i++) {
        (void)snprintf(ip, sizeof ip, "10.0.3.%u", i + 1);
        run->daemons[i] = sim_node_new(run->cluster.sim, ip);
        (void)snprintf(ip, sizeof ip, "10.0.4.%u", i + 1);
        run->hosts[i] = sim_node_new(run->cluster.sim, ip);
        run->kernels[i] = kernel_new(run->hosts[i], run->daemons[i]);
    }
    perform(run, MOUNTS, run->daemons, daemon_fiber);
    reactor_spawn(sim_node_reactor(sim_node_new(run->cluster.sim, "10.0.5.1")), "striker",
                  striker_fiber, run);
    while (run->files < FILES && !run->failed) {
        for (uint32_t i = 0; i < MOUNTS && run->files == OLD_FILES; i++)
            kernel_be_recent(run->kernels[i]);
        perform(run, 1, run->hosts, make_fiber);
        if (has_kills(run))
            reactor_spawn(sim_node_reactor(run->hosts[0]), "killer", killer_fiber, run);
        const fiber_fn scene = sizes_scene(run->files);
        run->is_stormy = !scene && run->files > CALM_FILES && below(run, 3) == 0;
        if (!scene && is_recent(run) && !has_kills(run) && below(run, 3) == 0)
            reactor_spawn(sim_node_reactor(run->hosts[0]), "pauser", pauser_fiber, run);
        set_network(run, !scene && is_recent(run) && below(run, 2));
        perform(run, scene ? MOUNTS + 1 : PROGRAMS, run->hosts, scene ? scene : program_fiber);
        perform(run, MOUNTS, run->hosts, verify_fiber);
        late = run->files <= CALM_FILES ? late_recalls(run) : late;
    }
    expect(run, run->longest_ns < STUCK_NS, "a call and a recall have waited for each other");
    /* One seed in some hundred has such a recall (docs/limits.md). The usual ones have none. */
    expect(run, run->failed || asked || late == 0, "a recall of pages was late");
    const bool passed = !run->failed;
    if (passed)
        printf("ok seed %llu, %u changes, %u calls that add room, %u cuts, %u reads judged, %u "
               "late recalls, longest call %u ms, %u kills\n",
               (unsigned long long)seed, run->last_stamp, run->additions, run->cuts, run->reads,
               late, (uint32_t)(run->longest_ns / NS_PER_MS), run->kills);
    else
        printf("FAILED seed %llu, file %u%s: %s (%d)\n", (unsigned long long)seed, run->files,
               run->file.adds ? " with added room" : "", run->failed, run->error);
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
