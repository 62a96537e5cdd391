/* SPDX-License-Identifier: MIT */
/* The fixed scenes of sizes_test.c. In each, one thread stands still at the worst moment. */
#include <fcntl.h>

#include "sizes_run.h"

#define STEP_NS (400 * NS_PER_MS)

/* A call that adds room stands still after its answer. Another mount writes into that room, and a
 * second program here stores into the page. */
static void late_adder_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const bool adds = program == &run->programs[0], stores = program == &run->programs[MOUNTS];
    const bool writes = program == &run->programs[1], leased = run->files % 4 < 2;
    fiber_set_work(&program->thread);
    CHECK(kernel_open(kernel, run->file.ino, program->mount ? O_WRONLY : O_RDWR, &program->file));
    const uint64_t began_ns = env_now_ns();
    for (uint32_t step = 1; step <= 6 && !run->failed; step++) {
        fiber_sleep_until(began_ns + step * STEP_NS);
        if (step == 1 ? stores : writes && (step == 4 || (step == 2 && !leased)))
            sizes_extend(program);
        if (step == 5 && stores)
            sizes_change(program, true);
        if (step == 3 && adds) {
            kernel_stall_calls(kernel, 4 * STEP_NS);
            sizes_add_room(program, run->files % 2);
            kernel_stall_calls(kernel, 0);
        }
    }
    fiber_sleep_until(began_ns + 10 * STEP_NS);
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

/* A call that makes a hole stands still after its answer. Another mount writes into the hole, and a
 * second program here reads it all the time. */
static void late_puncher_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const bool punches = program == &run->programs[0], writes = program == &run->programs[1];
    const uint32_t flags = writes           ? O_WRONLY
                           : !punches       ? O_RDONLY
                           : run->files % 2 ? O_WRONLY
                                            : O_RDWR;
    fiber_set_work(&program->thread);
    CHECK(kernel_open(kernel, run->file.ino, flags, &program->file));
    const uint64_t began_ns = env_now_ns();
    program->own = punches ? (run->files % 4 < 2 ? 1 : CELLS - 1) : 0;
    if (punches) {
        sizes_change(program, false);
        fiber_sleep_until(began_ns + STEP_NS);
        kernel_stall_calls(kernel, 4 * STEP_NS);
        CHECK(kernel_punch(program->file, 0, CELL_BYTES));
        kernel_stall_calls(kernel, 0);
    } else if (writes) {
        fiber_sleep_until(began_ns + 2 * STEP_NS);
        sizes_change(program, false);
    }
    while (flags == O_RDONLY && !run->failed && env_now_ns() < began_ns + 8 * STEP_NS) {
        sizes_look(program, 0, false);
        fiber_sleep(STEP_NS / 4);
    }
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

/* A whole page needs no READ, which would tell the kernel the size. */
static may_yield void change_first_page(struct program *program)
{
    struct run *run = program->run;
    const uint32_t stamp = ++run->last_stamp;
    uint8_t bytes[KERNEL_PAGE_BYTES];
    for (uint32_t i = 0; i < sizeof bytes / CELL_BYTES; i++) {
        run->file.cells[i].begun = run->file.cells[i].ended = stamp;
        cell_fill(bytes + i * CELL_BYTES, stamp, i);
    }
    CHECK(kernel_write(program->file, 0, slice_of(bytes, sizeof bytes)));
}

/* T6. Another mount cuts the file. A writer here knows nothing of that, and stands still when he
 * has copied his bytes. Then a second program here asks for the size. */
static void late_writer_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const bool writes = program == &run->programs[0], cuts = program == &run->programs[1];
    struct fuse_attr attr;
    fiber_set_work(&program->thread);
    CHECK(kernel_open(kernel, run->file.ino, O_RDWR, &program->file));
    const uint64_t began_ns = env_now_ns();
    if (writes) {
        CHECK(kernel_truncate(program->file, CELLS * CELL_BYTES));
        fiber_sleep_until(began_ns + 2 * STEP_NS);
        kernel_stall_calls(kernel, 2 * STEP_NS);
        change_first_page(program);
        kernel_stall_calls(kernel, 0);
    } else if (cuts) {
        fiber_sleep_until(began_ns + STEP_NS);
        CHECK(kernel_truncate(program->file, CELL_BYTES));
    } else if (program == &run->programs[MOUNTS]) {
        fiber_sleep_until(began_ns + 3 * STEP_NS);
        CHECK(kernel_getattr(kernel, run->file.ino, &attr));
    }
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

/* H26 in client/held_recall.c. A program has stored into a mapping, and another mount reads. The
 * drop that writes the page back takes longer than servers wait for a silent mount. */
static void late_drop_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const bool stores = program == &run->programs[0], reads = program == &run->programs[1];
    const uint64_t began_ns = env_now_ns();
    fiber_set_work(&program->thread);
    CHECK(kernel_open(kernel, run->file.ino, stores ? O_RDWR : O_RDONLY, &program->file));
    fiber_sleep_until(began_ns + (stores ? 1 : 2) * STEP_NS);
    if (stores) {
        program->own = 0;
        sizes_change(program, false);
        sizes_change(program, true);
        kernel_stall_drops(kernel, 6 * STEP_NS);
        fiber_sleep_until(began_ns + 7 * STEP_NS); /* a fence would bring another drop */
        kernel_stall_drops(kernel, 0);
    } else if (reads) {
        sizes_look(program, 0, false);
    }
    fiber_sleep_until(began_ns + 10 * STEP_NS);
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

/* T9. A truncation adds room, and the kernel hears of that late. Another mount writes there.
 * A second program here reads the page, stores into it, and has it written back. */
static void late_size_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const bool adds = program == &run->programs[0], stores = program == &run->programs[MOUNTS];
    const bool writes = program == &run->programs[1];
    fiber_set_work(&program->thread);
    CHECK(kernel_open(kernel, run->file.ino, program->mount ? O_WRONLY : O_RDWR, &program->file));
    const uint64_t began_ns = env_now_ns();
    for (uint32_t step = 1; step <= 6 && !run->failed; step++) {
        fiber_sleep_until(began_ns + step * STEP_NS / 2);
        if (step == 1 ? stores : writes && (step == 2 || step == 5))
            sizes_extend(program);
        if (step == 3 && adds)
            CHECK(kernel_getattr(kernel, run->file.ino, &(struct fuse_attr){0}));
        if (step == 4 && adds) {
            kernel_stall_stores(kernel, 2 * STEP_NS);
            sizes_add_room(program, true);
            kernel_stall_stores(kernel, 0);
        }
        if (step == 6 && stores) {
            sizes_change(program, true);
            CHECK(kernel_write_back(program->file));
        }
    }
    fiber_sleep_until(began_ns + 10 * STEP_NS);
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

/* The daemon has made a hole, and dies before the kernel has dropped its page. A second program has
 * stored beside the hole. So the next daemon gets a writeback with the old bytes. */
static void lost_hole_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const bool punches = program == &run->programs[0], stores = program == &run->programs[MOUNTS];
    const uint64_t began_ns = env_now_ns();
    fiber_set_work(&program->thread);
    CHECK(kernel_open(kernel, run->file.ino, program->mount ? O_RDONLY : O_RDWR, &program->file));
    if (punches || stores) {
        sizes_extend(program);
        fiber_sleep_until(began_ns + (punches ? 1 : 2) * STEP_NS);
    }
    if (punches) {
        sizes_change(program, true); /* so the kernel has the page */
        kernel_stall_drops(kernel, STEP_NS + START_NS / 2);
        sizes_punch(program);
    } else if (stores) {
        sizes_change(program, true);
        kernel_stall_drops(kernel, 0);
        sizes_kill_daemon(run, program->mount);
    }
    fiber_sleep_until(began_ns + 5 * STEP_NS);
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

/* N3 in front/fuse/stragglers.c. A visit brings another mount's cut, and stands still before it
 * zeroes the last page. Its daemon dies. A writer copies bytes there, and stands still, too. */
static void late_visit_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const bool writes = program == &run->programs[0], asks = program == &run->programs[MOUNTS];
    const uint64_t began_ns = env_now_ns();
    fiber_set_work(&program->thread);
    CHECK(kernel_open(kernel, run->file.ino, program->mount ? O_WRONLY : O_RDWR, &program->file));
    for (uint32_t i = 0; writes && i < 3; i++)
        sizes_extend(program);
    fiber_sleep_until(began_ns + 2 * STEP_NS);
    if (program == &run->programs[1])
        sizes_cut(program, 1);
    fiber_sleep_until(began_ns + 3 * STEP_NS);
    if (asks) {
        kernel_stall_visits(kernel, 2 * STEP_NS);
        CHECK(kernel_getattr(kernel, run->file.ino, &(struct fuse_attr){0}));
    } else if (writes) {
        fiber_sleep(STEP_NS / 2);
        kernel_stall_visits(kernel, 0);
        sizes_kill_daemon(run, program->mount);
        fiber_sleep(STEP_NS / 2);
        kernel_stall_calls(kernel, 2 * STEP_NS);
        change_first_page(program);
        kernel_stall_calls(kernel, 0);
    }
    fiber_sleep_until(began_ns + 8 * STEP_NS);
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

/* The same for a store of a write's bytes. A next daemon makes one for its first write. It dies,
 * too. The program then stores other bytes there. */
static void late_bytes_fiber(void *arg)
{
    struct program *program = arg;
    struct run *run = program->run;
    struct kernel *kernel = run->kernels[program->mount];
    const bool writes = program == &run->programs[0], kills = program == &run->programs[MOUNTS];
    const uint64_t began_ns = env_now_ns();
    fiber_set_work(&program->thread);
    CHECK(kernel_open(kernel, run->file.ino, program->mount ? O_RDONLY : O_RDWR, &program->file));
    if (writes) {
        change_first_page(program);
        fiber_sleep_until(began_ns + STEP_NS);
        sizes_kill_daemon(run, program->mount);
        kernel_stall_stores(kernel, 2 * STEP_NS);
        change_first_page(program);
        program->own = 0;
        fiber_sleep(STEP_NS / 2); /* the next daemon drops all pages first */
        sizes_change(program, true);
    } else if (kills) {
        fiber_sleep_until(began_ns + 2 * STEP_NS);
        kernel_stall_stores(kernel, 0);
        sizes_kill_daemon(run, program->mount);
    }
    fiber_sleep_until(began_ns + 6 * STEP_NS);
    CHECK(run->failed ? 0 : kernel_close(program->file));
    program->done = true;
}

fiber_fn sizes_scene(uint32_t number)
{
    static const fiber_fn scenes[] = {
        /* By either call, with the write lease and without. */
        [1] = late_adder_fiber,
        late_adder_fiber,
        late_adder_fiber,
        late_adder_fiber,
        /* By either open, in the inode and in an object. */
        [5] = late_puncher_fiber,
        late_puncher_fiber,
        late_puncher_fiber,
        late_puncher_fiber,
        [9] = late_writer_fiber,
        [SCENES] = late_drop_fiber,
        [OLD_FILES + 1] = late_size_fiber,
        [CALM_FILES + 1] = lost_hole_fiber,
        [CALM_FILES + 2] = late_visit_fiber,
        [CALM_FILES + KILL_SCENES] = late_bytes_fiber,
    };
    return number < ARRAY_COUNT(scenes) ? scenes[number] : NULL;
}
