/* SPDX-License-Identifier: MIT */
/* Goal: a daemon may die at any instruction, and the next one answers all that the kernel waits
 * for, and does nothing twice.
 * Method: a kernel and some programs in the test's memory, and daemons that are killed at random
 * moments of virtual time, also right behind a read of the device and right behind an answer. The
 * memory itself is looked at after each instruction of a child process (ptrace). */
#include <sys/stat.h>

#include "client/step_test.h"
#include "front/fuse/keep_test_util.h"

enum { ROUNDS = 240, KILLS = 200, LINE_BYTES = 100 };

/* ---- programs: none of these requests may fail ----------------------------------------------- */

static void make_and_remove(struct program *program, const void *answer, uint32_t bytes)
{
    const struct fuse_mkdir_in in = {.mode = 0755};
    program->over = program->round == ROUNDS;
    if (program->round++ % 2 == 0)
        ask(program, FUSE_MKDIR, CFS_ROOT_INO, (struct part){&in, sizeof in},
            (struct part){"d", 2});
    else
        ask(program, FUSE_RMDIR, CFS_ROOT_INO, (struct part){0}, (struct part){"d", 2});
}

static void rename_around(struct program *program, const void *answer, uint32_t bytes)
{
    const struct fuse_mknod_in node = {.mode = S_IFIFO | 0600};
    const struct fuse_rename_in in = {.newdir = CFS_ROOT_INO};
    uint32_t round = program->round++;
    program->over = round == ROUNDS;
    if (round == 0)
        ask(program, FUSE_MKNOD, CFS_ROOT_INO, (struct part){&node, sizeof node},
            (struct part){"x", 2});
    else
        ask(program, FUSE_RENAME, CFS_ROOT_INO, (struct part){&in, sizeof in},
            (struct part){round % 2 ? "x\0y" : "y\0x", 4});
}

static uint32_t line_bytes(uint32_t round)
{
    return round % 8 == 7 ? LONG_BYTES : LINE_BYTES;
}

static void append(struct program *program, const void *answer, uint32_t bytes)
{
    static uint8_t line[LONG_BYTES];
    uint32_t round = program->round++;
    if (round == 0) {
        create(program, "log", O_APPEND);
        return;
    }
    if (round == 1)
        learn_file(program, answer);
    program->over = round == ROUNDS;
    memset(line, (int)round, sizeof line);
    const struct fuse_write_in in = {
        .fh = program->fh, .size = line_bytes(round), .flags = O_APPEND | O_WRONLY};
    ask(program, FUSE_WRITE, program->ino, (struct part){&in, sizeof in},
        (struct part){line, in.size});
}

static void check_log(const struct program *program)
{
    const uint8_t *at = fake.data[program->ino];
    for (uint32_t round = 1; round < ROUNDS; round++) {
        for (uint32_t i = 0; i < line_bytes(round); i++)
            CHECK(*at++ == round);
    }
    CHECK(fake.inodes[program->ino].size == (uint64_t)(at - fake.data[program->ino]));
}

/* Opens and closes a file that stays open in another handle. */
static void open_and_close(struct program *program, const void *answer, uint32_t bytes)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    struct fuse_open_out opened;
    uint32_t round = program->round++;
    if (round == 0) {
        create(program, "one", 0);
        return;
    }
    if (round == 1)
        learn_file(program, answer);
    program->over = round == ROUNDS + 1;
    if (round % 2 == 1) {
        ask(program, FUSE_OPEN, program->ino, (struct part){&open, sizeof open}, (struct part){0});
        return;
    }
    memcpy(&opened, answer, sizeof opened);
    CHECK(opened.fh != program->fh);
    const struct fuse_release_in release = {.fh = opened.fh};
    ask(program, FUSE_RELEASE, program->ino, (struct part){&release, sizeof release},
        (struct part){0});
}

/* Writes at a place and reads it, through one handle all the time. */
static void write_and_read(struct program *program, const void *answer, uint32_t bytes)
{
    uint32_t round = program->round++;
    uint64_t offset = round / 2 * 1000;
    uint32_t value = round / 2;
    if (round == 0) {
        create(program, "two", 0);
        return;
    }
    if (round == 1)
        learn_file(program, answer);
    if (round > 1 && round % 2 == 0 && round > 2) /* the answer to the READ before */
        CHECK(bytes == sizeof value);
    program->over = round == ROUNDS;
    const struct fuse_write_in write = {.fh = program->fh, .offset = offset, .size = sizeof value};
    const struct fuse_read_in read = {
        .fh = program->fh, .offset = offset - 1000, .size = sizeof value};
    if (round % 2 == 0 || round == 1)
        ask(program, FUSE_WRITE, program->ino, (struct part){&write, sizeof write},
            (struct part){&value, sizeof value});
    else
        ask(program, FUSE_READ, program->ino, (struct part){&read, sizeof read}, (struct part){0});
}

/* Has two ranges of a file locked in turn, and sometimes both. The servers say EIO if the daemon
 * does not know which. */
static void lock_and_unlock(struct program *program, const void *answer, uint32_t bytes)
{
    uint32_t round = program->round++;
    if (round == 0) {
        create(program, "lck", 0);
        return;
    }
    if (round == 1)
        learn_file(program, answer);
    program->over = round == ROUNDS;
    if (round == ROUNDS - 1) { /* a close ends all */
        const struct fuse_flush_in flush = {.fh = program->fh, .lock_owner = 1};
        ask(program, FUSE_FLUSH, program->ino, (struct part){&flush, sizeof flush},
            (struct part){0});
        return;
    }
    const uint64_t first = round / 2 % 2 * 10;
    const struct fuse_lk_in in = {
        .fh = program->fh,
        .owner = 1,
        .lk = {first, first + 9, round % 4 < 3 ? F_WRLCK : F_UNLCK, 1},
    };
    ask(program, round % 3 ? FUSE_SETLK : FUSE_SETLKW, program->ino, (struct part){&in, sizeof in},
        (struct part){0});
}

/* ---- daemons --------------------------------------------------------------------------------- */

static void check_end_body(void)
{
    CHECK(all_over(NULL)); /* every request was answered */
    check_log(&kernel.programs[2]);
    fiber_sleep(100 * NS_PER_MS);
    CHECK(fake.opens == 4 && fake.locks[1].count == 0); /* log, one, two, lck */
    CHECK(fake.applied[RPC_MKDIR] == ROUNDS / 2 && fake.applied[RPC_RENAME] == ROUNDS - 1);
}

static void storm(void **state)
{
    static void (*const programs[PROGRAMS])(struct program *, const void *, uint32_t) = {
        make_and_remove, rename_around, append, open_and_close, write_and_read, lock_and_unlock};
    log_set_level(LOG_ERROR);
    for (uint64_t seed = 1; seed <= 2; seed++) { /* writes wait for servers, or do not */
        world_start(seed);
        for (uint32_t i = 0; i < PROGRAMS; i++) {
            kernel.programs[i].next = programs[i];
            programs[i](&kernel.programs[i], NULL, 0);
        }
        sim_run_for(fake.sim, NS_PER_US);
        for (uint32_t i = 0; i < KILLS && !all_over(NULL); i++) {
            sim_run_for(fake.sim, NS_PER_US + sim_random_u64(fake.sim) % NS_PER_MS);
            kill_daemon();
            sim_run_for(fake.sim, NS_PER_US);
        }
        (void)sim_run_until(fake.sim, all_over, NULL, sim_now_ns(fake.sim) + 30 * NS_PER_S);
        fake_run(check_end_body);
        world_end();
    }
    log_set_level(LOG_INFO);
}

/* A request that makes each daemon crash is given up, and others are served. */
static void fatal_request(void **state)
{
    const struct fuse_mkdir_in in = {.mode = 0755};
    log_set_level(LOG_ERROR);
    world_start(1);
    for (uint32_t i = 0; i < PROGRAMS; i++)
        kernel.programs[i] = (struct program){.over = i > 0, .may_fail = true, .next = end_program};
    sim_pause(fake.server[0], true); /* it will not be answered by a server */
    ask(&kernel.programs[0], FUSE_MKDIR, CFS_ROOT_INO, (struct part){&in, sizeof in},
        (struct part){"d", 2});
    crashed = true;
    for (uint32_t i = 0; i < KEEP_CRASHES_MAX; i++) {
        sim_run_for(fake.sim, 10 * NS_PER_MS);
        assert_false(all_over(NULL));
        kill_daemon();
    }
    sim_run_for(fake.sim, 10 * NS_PER_MS);
    assert_true(all_over(NULL) && kernel.error == -EIO);
    crashed = false;
    world_end();
    log_set_level(LOG_INFO);
}

static void wait_for_lock(struct program *program, const void *answer, uint32_t bytes)
{
    if (program->round++ == 0) {
        learn_file(program, answer);
        program->may_fail = true;
        fake.locked = true;
        const struct fuse_lk_in in = {.fh = program->fh, .owner = 1, .lk = {0, 9, F_WRLCK, 1}};
        ask(program, FUSE_SETLKW, program->ino, (struct part){&in, sizeof in}, (struct part){0});
        return;
    }
    program->over = true;
}

/* Who waits for a lock can be interrupted, whichever daemon has read the request, and whichever has
 * read the interrupt. */
static void interrupted_wait(void **state)
{
    struct program *waiter = &kernel.programs[0], *signal = &kernel.programs[1];
    log_set_level(LOG_ERROR);
    for (uint64_t seed = 1; seed <= 20; seed++) {
        world_start(seed);
        for (uint32_t i = 0; i < PROGRAMS; i++)
            kernel.programs[i] = (struct program){.over = i > 0, .next = wait_for_lock};
        create(waiter, "lck", 0);
        sim_run_for(fake.sim, 10 * NS_PER_MS);
        if (seed % 2) { /* the next daemon has no answer yet when the interrupt comes */
            sim_pause(fake.server[0], true);
            kill_daemon();
        }
        sim_run_for(fake.sim, 10 * NS_PER_MS);
        assert_true(waiter->sent && !waiter->over);
        const struct fuse_interrupt_in in = {.unique = waiter->unique};
        ask(signal, FUSE_INTERRUPT, 0, (struct part){&in, sizeof in}, (struct part){0});
        signal->over = false;
        while (!signal->sent)
            sim_run_for(fake.sim, NS_PER_US);
        sim_run_for(fake.sim, seed * NS_PER_US);
        kill_daemon();
        sim_pause(fake.server[0], false);
        sim_run_for(fake.sim, 10 * NS_PER_MS);
        assert_true(waiter->over && kernel.error == -EINTR);
        world_end();
    }
    log_set_level(LOG_INFO);
}

/* ---- requests that the kernel has done with -------------------------------------------------- */

/* It could land behind the program's next write. */
static void answered_write(void **state)
{
    for (uint64_t seed = 1; seed <= 3; seed += 2) {
        (void)start_with_file(seed);
        kill_daemon();
        sim_run_for(fake.sim, NS_PER_S);
        struct client_stats stats;
        client_stats(front.client, &stats);
        assert_int_equal(stats.write_bytes, 0);
        assert_int_equal(fake.inodes[kernel.programs[0].ino].size, LONG_BYTES);
        world_end();
    }
}

/* The next daemon does not read again. That would be slow, and need the file after its close. */
static void close_after_answered_read(void **state)
{
    const struct fuse_read_in read = {.fh = start_with_file(2), .size = 10};
    const struct fuse_release_in release = {.fh = read.fh};
    assert_true(call(FUSE_READ, (struct part){&read, sizeof read}, (struct part){0}, NS_PER_S));
    fake.faults[RPC_OBJ_READ] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    kill_daemon();
    assert_true(
        call(FUSE_RELEASE, (struct part){&release, sizeof release}, (struct part){0}, NS_PER_S));
    sim_run_for(fake.sim, NS_PER_S);
    assert_true(all_over(NULL) && fake.opens == 0);
    world_end();
}

/* The kernel never repeats a RELEASE. */
static void close_without_attributes(void **state)
{
    const struct fuse_release_in release = {.fh = start_with_file(2)};
    sim_run_for(fake.sim, 5 * NS_PER_S);
    fake.faults[RPC_GETATTR] = (struct fake_fault){.count = UINT32_MAX, .error = -EIO};
    kill_daemon();
    assert_true(
        call(FUSE_RELEASE, (struct part){&release, sizeof release}, (struct part){0}, NS_PER_S));
    sim_run_for(fake.sim, NS_PER_S);
    assert_int_equal(fake.opens, 0);
    world_end();
}

/* ---- each instruction ------------------------------------------------------------------------ */

enum { FIRST_HANDLE = 63 };

/* What the child has come to. It says so in shared memory, before the step begins. */
enum phase {
    NOTHING,
    READ, /* the kernel has handed over a request, and waits for its answer */
    ANSWERED,
    OPENED, /* the kernel may know the handle */
    CLOSED, /* it is gone, and the server may not know */
};

static const struct client_opened opened = {.ino = 5, .open_id = 12, .access = META_READS};
static volatile uint32_t *phase;
static uint32_t request_bytes, steps;
static struct client_file *file;

static bool is_request(uint32_t number)
{
    const struct keep_memory *memory = keep->memory;
    const uint8_t *bytes = keep->bufs[number].data;
    struct fuse_in_header head;
    if (!fuse_keep_holds(memory, number))
        return false;
    memcpy(&head, bytes, sizeof head);
    CHECK(head.len == request_bytes && head.unique == 8 && bytes[request_bytes - 1] == 0x5a);
    CHECK(memory->requests[number].state == KEEP_READING ||
          memory->requests[number].bytes == request_bytes);
    return true;
}

static void look_at_requests(void)
{
    bool there = is_request(0) || is_request(KEEP_LARGE_COUNT);
    CHECK(there || *phase != READ);
}

static void look_at_files(void)
{
    const struct keep_memory *memory = keep->memory;
    const struct keep_file *row = &memory->files[FIRST_HANDLE];
    bool is_closed = memory->closed_count == 1;
    CHECK(!row->is_open || memcmp(&row->opened, &opened, sizeof opened) == 0);
    CHECK(!is_closed || memcmp(&memory->closed[0], &opened, sizeof opened) == 0);
    CHECK(row->is_open || is_closed || *phase < OPENED);
    CHECK(!row->is_open || memory->files_top > FIRST_HANDLE);
}

static void take_request(void)
{
    struct fuse_in_header head = {.len = request_bytes, .unique = 8};
    struct buf *buf = fuse_keep_expect(keep, 0);
    /* The kernel does this, and nobody sees a part of it. */
    memset(buf->data + sizeof head, 0x5a, request_bytes - sizeof head);
    memcpy(buf->data + sizeof head.len, (uint8_t *)&head + sizeof head.len,
           sizeof head - sizeof head.len);
    __atomic_store_n((uint32_t *)(void *)buf->data, head.len, __ATOMIC_RELEASE);
    __atomic_thread_fence(__ATOMIC_RELEASE);
    *phase = READ;
    struct buf *own = fuse_keep_take(keep, &buf, request_bytes);
    *phase = ANSWERED;
    fuse_keep_answered(own);
    buf_put(own);
}

static void open_and_close_file(void)
{
    struct fuse_request request = {.front = &front};
    const struct fuse_open_out open = {.fh = fuse_handle_add(&front.handles, file)};
    fuse_keep_file(&request.front->handles, request.head.unique, &open);
    *phase = OPENED;
    (void)fuse_handle_remove(&front.handles, open.fh);
    *phase = CLOSED;
}

static void step_with(void (*child)(void), void (*look)(void))
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    CHECK(fuse_keep_open(&fds, &keep) == 0);
    front.handles.keep = keep;
    *phase = NOTHING;
    steps = step_through(child, look);
    munmap(keep->memory, sizeof *keep->memory);
}

static void each_instruction_body(void)
{
    const struct client_options options = {.believe_ns = NS_PER_S};
    file = client_file_restore(fake_client(&options), &opened);
    request_bytes = 100;
    step_with(take_request, look_at_requests);
    request_bytes = KEEP_SMALL_BYTES + 1;
    step_with(take_request, look_at_requests);
    step_with(open_and_close_file, look_at_files);
}

static void each_instruction(void **state)
{
    phase = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    fake_start(1);
    fake.free_bytes = 1ull << 40;
    fake_run(each_instruction_body);
    fake_free();
    if (steps == 0)
        skip(); /* there is no ptrace here */
    assert_true(steps > 50);
}

/* A daemon of another version leaves the memory as it is. */
static void other_version(void **state)
{
    const uint64_t layout = keep_layout() + 8;
    const struct fuse_keep_fds fds = {.memory = memfd_create("keep-test", 0), .keeper = -1};
    struct fuse_keep *none = NULL;
    struct stat status;
    assert_int_equal(pwrite(fds.memory, &layout, sizeof layout, 0), sizeof layout);
    assert_int_equal(fuse_keep_open(&fds, &none), -ERR_WRONG_VERSION);
    assert_int_equal(fstat(fds.memory, &status), 0);
    assert_true(!none && status.st_size == sizeof layout);
    close(fds.memory);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_instruction),
        cmocka_unit_test(other_version),
        cmocka_unit_test(storm),
        cmocka_unit_test(fatal_request),
        cmocka_unit_test(interrupted_wait),
        cmocka_unit_test(answered_write),
        cmocka_unit_test(close_after_answered_read),
        cmocka_unit_test(close_without_attributes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
