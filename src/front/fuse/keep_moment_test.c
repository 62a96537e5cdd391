/* SPDX-License-Identifier: MIT */
/* Goal: a program does not notice if the daemon dies between two steps of its request.
 * Method: one program on the kernel of keep_test_util.h. Its request is held at the step, and the
 * daemon is killed there. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>

#include "front/fuse/keep_test_util.h"

#define PART(thing) ((struct part){&(thing), sizeof(thing)})
#define NONE        ((struct part){0})
#define SOON_NS     (10 * NS_PER_MS)

static struct program *const program = &kernel.programs[0];

/* The result of the request that is under way, at the moment of its answer. */
static int await(void)
{
    assert_true(sim_run_until(fake.sim, all_over, NULL, sim_now_ns(fake.sim) + 10 * NS_PER_S));
    return kernel.error;
}

static int result_of(uint32_t opcode, struct part in, struct part rest)
{
    (void)call(opcode, in, rest, 0);
    return await();
}

/* ---- errors ---------------------------------------------------------------------------------- */

/* A close has heard of a lost write, and waits for its locks to end. */
static void error_of_close(void **state)
{
    static const uint8_t line[LONG_BYTES];
    const uint64_t fh = start_with_file(1);
    const struct fuse_lk_in lock = {.fh = fh, .owner = 1, .lk = {0, 9, F_WRLCK, 1}};
    const struct fuse_write_in write = {.fh = fh, .size = sizeof line};
    const struct fuse_flush_in flush = {.fh = fh, .lock_owner = 1};
    sim_run_for(fake.sim, NS_PER_S);
    assert_int_equal(result_of(FUSE_SETLK, PART(lock), NONE), 0);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = 1, .error = -ENOSPC};
    assert_int_equal(result_of(FUSE_WRITE, PART(write), PART(line)), 0);
    sim_run_for(fake.sim, NS_PER_S);
    sim_pause(fake.server[0], true);
    assert_false(call(FUSE_FLUSH, PART(flush), NONE, SOON_NS));
    kill_daemon();
    sim_pause(fake.server[0], false);
    assert_int_equal(await(), -ENOSPC);
    assert_int_equal(result_of(FUSE_FLUSH, PART(flush), NONE), 0);
    world_end();
}

/* ---- appends --------------------------------------------------------------------------------- */

/* A process of which /proc says that it is at a write with RWF_APPEND. Its pipe is full. */
static pid_t start_appender(void)
{
    static char page[4096];
    char path[64];
    int ends[2];
    long number = -1;
    assert_int_equal(pipe(ends), 0);
    for (int room = fcntl(ends[1], F_GETPIPE_SZ); room > 0; room -= (int)sizeof page)
        assert_int_equal(write(ends[1], page, sizeof page), sizeof page);
    const pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        _exit(pwritev2(ends[1], &(struct iovec){page, sizeof page}, 1, -1, RWF_APPEND) < 0);
    }
    close(ends[0]);
    close(ends[1]);
    snprintf(path, sizeof path, "/proc/%d/syscall", child);
    while (number != SYS_pwritev2) {
        char text[32] = "";
        const int fd = open(path, O_RDONLY);
        if (fd < 0 || read(fd, text, sizeof text - 1) < 0 || waitpid(child, NULL, WNOHANG) != 0)
            skip(); /* it is not shown here */
        close(fd);
        number = strtol(text, NULL, 10);
    }
    return child;
}

/* The end that the kernel knows is the true one, so the bytes are taken without a look at /proc.
 * Then the write waits for its fsync. */
static void append_by_flag(void **state)
{
    static const uint8_t line[100];
    const pid_t child = start_appender();
    const struct fuse_release_in release = {.fh = start_with_file(1)};
    const struct fuse_open_in open = {.flags = O_WRONLY | O_DSYNC};
    const struct fuse_getattr_in look = {0};
    assert_int_equal(result_of(FUSE_RELEASE, PART(release), NONE), 0);
    assert_int_equal(result_of(FUSE_OPEN, PART(open), NONE), 0);
    struct fuse_write_in in = {.fh = kernel.opened.fh, .size = sizeof line, .flags = open.flags};
    assert_int_equal(result_of(FUSE_WRITE, PART(in), PART(line)), 0); /* for the lease */
    assert_int_equal(result_of(FUSE_GETATTR, PART(look), NONE), 0);
    in.offset = LONG_BYTES;
    kernel.thread = (uint32_t)child;
    sim_pause(fake.server[0], true);
    assert_false(call(FUSE_WRITE, PART(in), PART(line), SOON_NS));
    kill_daemon();
    sim_pause(fake.server[0], false);
    assert_int_equal(await(), 0);
    kill(child, SIGKILL);
    assert_int_equal(waitpid(child, NULL, 0), child);
    assert_int_equal(fake.inodes[program->ino].size, LONG_BYTES + sizeof line);
    world_end();
}

/* Set the memory back to the moment at which the first of a write's two runs has its bytes. */
static void tear_write(void)
{
    struct keep_memory *memory = keep->memory;
    uint32_t torn = 0;
    for (uint32_t i = 0; i < KEPT_RUNS; i++) {
        struct kept_run *run = &memory->client.behind.runs[i];
        if (run->ino != 0 && run->offset == KEPT_LARGE_BYTES) {
            run->ino = 0;
            torn++;
        }
    }
    assert_int_equal(torn, 1);
    for (uint32_t i = 0; i < KEEP_REQUESTS; i++) {
        if (memory->requests[i].state != KEEP_REQUEST)
            continue;
        memory->requests[i].answer = 0;
        if (memory->works[i].append_state == KEPT_ANSWERED)
            memory->works[i].append_state = KEPT_SENT;
    }
}

static void tear_at_end(uint32_t flags, bool has_run)
{
    enum { AT = KEPT_LARGE_BYTES - 5000 };
    static uint8_t first[1000], second[LONG_BYTES];
    memset(first, 1, sizeof first);
    memset(second, 2, sizeof second);
    struct fuse_write_in in = {.fh = start_with_file(1), .offset = AT, .size = sizeof first};
    const struct fuse_fsync_in sync = {.fh = in.fh};
    const struct fuse_getattr_in look = {0};
    sim_run_for(fake.sim, SOON_NS);
    assert_int_equal(result_of(FUSE_WRITE, PART(in), PART(first)), 0);
    if (!has_run)
        assert_int_equal(result_of(FUSE_FSYNC, PART(sync), NONE), 0);
    assert_int_equal(result_of(FUSE_GETATTR, PART(look), NONE), 0);
    in = (struct fuse_write_in){
        .fh = in.fh, .offset = AT + sizeof first, .size = sizeof second, .flags = flags};
    sim_run_for(fake.sim, 50 * NS_PER_US);
    kernel.deaf = true;
    assert_false(call(FUSE_WRITE, PART(in), PART(second), 100 * NS_PER_US));
    tear_write();
    kill_daemon();
    kernel.deaf = false;
    assert_int_equal(await(), 0);
    assert_int_equal(result_of(FUSE_FSYNC, PART(sync), NONE), 0);
    assert_int_equal(fake.inodes[program->ino].size, in.offset + in.size);
    assert_memory_equal(fake.data[program->ino] + AT, first, sizeof first);
    assert_memory_equal(fake.data[program->ino] + in.offset, second, sizeof second);
    world_end();
}

static void torn_append(void **state)
{
    for (uint32_t i = 0; i < 4; i++)
        tear_at_end(i & 1 ? O_APPEND : 0, i & 2);
}

/* ---- renames --------------------------------------------------------------------------------- */

static int ask_name(const char *name, uint64_t within_ns)
{
    const uint64_t ino = program->ino;
    program->ino = CFS_ROOT_INO;
    const bool answered = call(FUSE_LOOKUP, NONE, (struct part){name, 4}, within_ns);
    program->ino = ino;
    return answered ? kernel.error : 1;
}

static void others_move_file(void)
{
    assert_int_equal(fake.names[0].ino, program->ino);
    memcpy(fake.names[0].text, "two", 3);
}

/* The kernel has found the file by its old name, and another mount moves it. If the kernel now gets
 * the same file by the new name, its rename succeeds. */
static void start_rename(void)
{
    (void)start_with_file(2);
    kernel.thread = 7;
    kernel.locked = true;
    assert_int_equal(ask_name("one", NS_PER_S), 0);
    others_move_file();
}

/* The first daemon has answered, and has not freed the request's buffer. */
static void rename_after_answer(void **state)
{
    start_rename();
    kill_daemon();
    sim_run_for(fake.sim, SOON_NS);
    assert_int_equal(ask_name("two", NS_PER_S), -ESTALE);
    world_end();
}

/* The daemon dies while it asks for the new name, or the old one, or waits for the kernel, or has
 * answered. The kernel repeats its LOOKUP if it had the name before. */
static void rename_at_second_name(void **state)
{
    for (uint64_t ns = 20 * NS_PER_US; ns < 2 * SOON_NS; ns += ns / 2) {
        start_rename();
        sim_run_for(fake.sim, 2 * NS_PER_S);
        (void)ask_name("two", ns);
        kill_daemon();
        assert_int_equal(await(), -ESTALE);
        (void)ask_name("two", NS_PER_MS);
        kill_daemon();
        assert_int_equal(await(), -ESTALE);
        kernel.locked = false; /* it was no rename, and this is the second try of a stat */
        assert_int_equal(ask_name("two", NS_PER_S), 0);
        world_end();
    }
}

/* ---- files that no program has --------------------------------------------------------------- */

static bool is_opened_twice(void *context)
{
    return fake.opens == 2;
}

/* Only the first handle is left. */
static void end_with_one_open(void)
{
    memset(fake.faults, 0, sizeof fake.faults);
    sim_run_for(fake.sim, 3 * NS_PER_S);
    assert_int_equal(fake.opens, 1);
    world_end();
}

/* The thread's next LOOKUP holds its file open (again.c). */
static void start_second_try(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    (void)start_with_file(2);
    fake.faults[RPC_OPEN] = (struct fake_fault){.count = 1, .error = -ESTALE};
    assert_int_equal(result_of(FUSE_OPEN, PART(open), NONE), -ESTALE);
}

static void hold_has_ended(void **state)
{
    start_second_try();
    assert_int_equal(ask_name("one", NS_PER_S), 0);
    sim_run_for(fake.sim, NS_PER_S + SOON_NS);
    assert_int_equal(fake.opens, 2);
    kill_daemon();
    end_with_one_open();
}

static void hold_is_displaced(void **state)
{
    start_second_try();
    assert_int_equal(ask_name("one", NS_PER_S), 0);
    assert_int_equal(ask_name("one", NS_PER_S), 0);
    assert_int_equal(fake.opens, 3);
    kill_daemon();
    end_with_one_open();
}

/* The next daemon finds no file to hold. */
static void hold_is_begun(void **state)
{
    start_second_try();
    (void)ask_name("one", 0);
    assert_true(sim_run_until(fake.sim, is_opened_twice, NULL, sim_now_ns(fake.sim) + NS_PER_S));
    kill_daemon();
    others_move_file();
    assert_int_equal(await(), -ENOENT);
    end_with_one_open();
}

/* A CREATE has found the file, and cannot truncate it. */
static void open_has_failed(void **state)
{
    const struct fuse_create_in create = {.flags = O_RDWR | O_CREAT | O_TRUNC, .mode = 0644};
    for (uint64_t ns = 0; ns <= NS_PER_MS; ns += NS_PER_MS) {
        (void)start_with_file(2);
        fake.faults[RPC_TRUNCATE] = (struct fake_fault){.count = 1, .error = -ENOSPC};
        const uint64_t ino = program->ino;
        program->ino = CFS_ROOT_INO;
        assert_int_equal(result_of(FUSE_CREATE, PART(create), (struct part){"one", 4}), -ENOSPC);
        program->ino = ino;
        sim_run_for(fake.sim, ns);
        kill_daemon();
        end_with_one_open();
    }
}

/* Returns the answer, at its moment. */
static int interrupt_program(void)
{
    struct program *signal = &kernel.programs[1];
    const struct fuse_interrupt_in in = {.unique = program->unique};
    ask(signal, FUSE_INTERRUPT, 0, PART(in), NONE);
    signal->over = false;
    sim_run_for(fake.sim, SOON_NS);
    signal->over = true;
    return await();
}

/* The server has the file open, and its answers get lost. */
static void open_is_interrupted(void **state)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    (void)start_with_file(2);
    fake.faults[RPC_OPEN] =
        (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY, .after = true};
    assert_false(call(FUSE_OPEN, PART(open), NONE, SOON_NS));
    assert_int_equal(interrupt_program(), -EINTR);
    kill_daemon();
    end_with_one_open();
}

/* The file has its handle, and the next daemon waits for the attributes. It may die, too. */
static void handle_is_not_wanted(void **state)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    for (uint32_t dies = 0; dies < 2; dies++) {
        (void)start_with_file(2);
        sim_run_for(fake.sim, NS_PER_S);
        kernel.deaf = true;
        assert_false(call(FUSE_OPEN, PART(open), NONE, SOON_NS));
        fake.faults[RPC_GETATTR] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
        kill_daemon();
        kernel.deaf = false;
        assert_int_equal(interrupt_program(), -EINTR);
        if (dies)
            kill_daemon();
        end_with_one_open();
    }
}

/* The next daemon opens the file under the number that the first one has used. */
static void open_stays(void **state)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    const struct fuse_release_in release = {.fh = start_with_file(2)};
    (void)call(FUSE_OPEN, PART(open), NONE, 0);
    assert_true(sim_run_until(fake.sim, is_opened_twice, NULL, sim_now_ns(fake.sim) + NS_PER_S));
    kill_daemon();
    assert_int_equal(await(), 0);
    kill_daemon();
    assert_int_equal(result_of(FUSE_RELEASE, PART(release), NONE), 0);
    end_with_one_open();
}

/* ---- requests that have failed --------------------------------------------------------------- */

/* A process of which /proc says that a signal asks for its end. */
static pid_t start_ending(void)
{
    const pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        _exit(raise(SIGSTOP));
    }
    assert_int_equal(waitpid(child, NULL, WUNTRACED), child);
    kill(child, SIGTERM);
    return child;
}

/* The bytes are behind the end, and the program is gone. The daemon dies before it has cut them. */
static void write_is_interrupted(void **state)
{
    static const uint8_t line[100] = {1};
    const pid_t child = start_ending();
    const struct fuse_write_in in = {
        .fh = start_with_file(2), .offset = LONG_BYTES, .size = sizeof line};
    kernel.thread = (uint32_t)child;
    fake.faults[RPC_GROW] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    assert_false(call(FUSE_WRITE, PART(in), PART(line), SOON_NS));
    assert_int_equal(interrupt_program(), -EIO);
    kill(child, SIGKILL);
    assert_int_equal(waitpid(child, NULL, 0), child);
    kill_daemon();
    memset(fake.faults, 0, sizeof fake.faults);
    sim_run_for(fake.sim, 3 * NS_PER_S);
    assert_true(fake.data[program->ino][LONG_BYTES] == 1 &&
                fake.inodes[program->ino].size == LONG_BYTES);
    assert_int_equal(fake.unsures, 1);
    world_end();
}

/* A close waits for the attributes of its file, while daemons crash for another reason. */
static void crash_with_close(uint32_t opcode, struct part in)
{
    fake.faults[RPC_GETATTR] = fake.faults[RPC_OPEN] =
        (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    kill_daemon();
    assert_false(call(opcode, in, NONE, SOON_NS));
    crashed = true;
    for (uint32_t i = 0; i < KEEP_CRASHES_MAX; i++) {
        kill_daemon();
        sim_run_for(fake.sim, SOON_NS);
    }
    crashed = false;
    assert_true(program->over && kernel.error == -EIO);
    memset(fake.faults, 0, sizeof fake.faults);
    sim_run_for(fake.sim, 3 * NS_PER_S);
}

static void closes_outlive_crashes(void **state)
{
    const uint64_t fh = start_with_file(1);
    const struct fuse_flush_in flush = {.fh = fh, .lock_owner = 1};
    const struct fuse_release_in release = {.fh = fh};
    for (uint64_t owner = 1; owner <= 2; owner++) {
        const struct fuse_lk_in lock = {.fh = fh, .owner = owner, .lk = {owner, owner, F_RDLCK, 1}};
        assert_int_equal(result_of(FUSE_SETLK, PART(lock), NONE), 0);
    }
    sim_run_for(fake.sim, 2 * NS_PER_S);
    crash_with_close(FUSE_FLUSH, PART(flush));
    assert_true(fake.locks[1].count == 0 && fake.locks[2].count == 1 && fake.opens == 1);
    crash_with_close(FUSE_RELEASE, PART(release));
    assert_true(fake.locks[2].count == 0 && fake.opens == 0);
    world_end();
}

/* ---- idle memory ----------------------------------------------------------------------------- */

static bool has_page(void *memory)
{
    unsigned char is_there;
    assert_int_equal(mincore(memory, 1, &is_there), 0);
    return is_there & 1;
}

/* As if its time had passed. */
static void age(void)
{
    const struct fuse_getattr_in look = {0};
    keep->aged_ns = sim_now_ns(fake.sim) - KEEP_UNUSED_NS;
    assert_int_equal(result_of(FUSE_GETATTR, PART(look), NONE), 0);
}

/* Free runs give their pages back, also those of an earlier daemon. */
static void idle_runs(void **state)
{
    static uint8_t line[LONG_BYTES], word[10];
    memset(line, 1, sizeof line);
    const struct fuse_fsync_in sync = {.fh = start_with_file(1)};
    const struct fuse_write_in large = {.fh = sync.fh, .size = sizeof line};
    const struct fuse_write_in small = {.fh = sync.fh, .offset = 20, .size = sizeof word};
    for (uint32_t kills = 0; kills < 2; kills++) {
        assert_int_equal(result_of(FUSE_WRITE, PART(small), PART(word)), 0);
        sim_run_for(fake.sim, SOON_NS); /* it hears that servers have room */
        assert_int_equal(result_of(FUSE_WRITE, PART(small), PART(word)), 0);
        assert_int_equal(result_of(FUSE_FSYNC, PART(sync), NONE), 0);
        assert_int_equal(result_of(FUSE_WRITE, PART(large), PART(line)), 0);
        assert_int_equal(result_of(FUSE_FSYNC, PART(sync), NONE), 0);
        assert_memory_equal(fake.data[program->ino], line, sizeof line);
        if (kills > 0)
            kill_daemon();
        sim_run_for(fake.sim, SOON_NS);
        struct kept_behind *behind = &keep->memory->client.behind;
        age();
        assert_true(has_page(behind->large[0]) && has_page(behind->small[0]));
        age();
        assert_false(has_page(behind->large[0]) || has_page(behind->small[0]));
    }
    world_end();
}

/* ---- silent servers (silence.c) -------------------------------------------------------------- */

#define TIMEOUT_NS (60 * NS_PER_S)
#define LATE_NS    (400 * NS_PER_MS)

static const struct fuse_mkdir_in new_dir = {.mode = 0755};
static const struct part new_name = {"dir", 4};

static void servers_pause(bool paused)
{
    sim_pause(fake.server[0], paused);
    sim_pause(fake.server[1], paused);
    fake.mapless = fake.mapless && paused;
}

/* The next daemon has no map until servers_pause(false). */
static void replace(void)
{
    fake.mapless = true;
    kill_daemon();
}

static bool is_answered_within(uint64_t time_ns)
{
    (void)sim_run_until(fake.sim, all_over, NULL, sim_now_ns(fake.sim) + time_ns);
    return program->over;
}

/* Returns the file's handle. */
static uint64_t start_without_servers(void)
{
    const uint64_t fh = start_with_file(1);
    kernel.thread = 1u << 30; /* /proc has no such thread */
    sim_run_for(fake.sim, 5 * NS_PER_S);
    servers_pause(true);
    return fh;
}

static bool make_dir(uint64_t within_ns)
{
    program->ino = CFS_ROOT_INO;
    return call(FUSE_MKDIR, PART(new_dir), new_name, within_ns);
}

/* A request has just been made. It ends after io_timeout, though daemons live only for life_ns. */
static void fails_in_time(uint64_t life_ns)
{
    const uint64_t end_ns = sim_now_ns(fake.sim) + TIMEOUT_NS;
    while (!is_answered_within(life_ns) && sim_now_ns(fake.sim) < end_ns + LATE_NS)
        replace();
    assert_in_range(sim_now_ns(fake.sim), end_ns, end_ns + LATE_NS - 1);
    assert_int_equal(kernel.error, -EIO);
}

static void time_counts_on(void **state)
{
    static const uint64_t lives_ms[] = {700, 25000, 59900};
    for (uint32_t i = 0; i < 2 * ARRAY_COUNT(lives_ms); i++) {
        const struct fuse_lk_in lock = {
            .fh = start_without_servers(), .owner = 1, .lk = {0, 9, F_WRLCK, 1}};
        assert_false(i % 2 ? call(FUSE_SETLKW, PART(lock), NONE, 0) : make_dir(0));
        fails_in_time(lives_ms[i / 2] * NS_PER_MS);
        world_end();
    }
}

/* Each daemon gets a map, and only the group is silent. The call's next request ends, too. */
static void time_counts_on_for_a_group(void **state)
{
    static const uint64_t lives_ms[] = {3000, 25000, 59900};
    for (uint32_t i = 0; i < 2 * ARRAY_COUNT(lives_ms); i++) {
        const struct fuse_lk_in lock = {
            .fh = start_without_servers(), .owner = 1, .lk = {0, 9, F_WRLCK, 1}};
        const uint64_t end_ns = sim_now_ns(fake.sim) + TIMEOUT_NS;
        assert_false(i % 2 ? call(FUSE_SETLKW, PART(lock), NONE, 0) : make_dir(0));
        while (!is_answered_within(lives_ms[i / 2] * NS_PER_MS) &&
               sim_now_ns(fake.sim) < end_ns + LATE_NS)
            kill_daemon();
        assert_in_range(sim_now_ns(fake.sim), end_ns, end_ns + LATE_NS - 1);
        assert_int_equal(kernel.error, -EIO);
        assert_true(make_dir(LATE_NS));
        world_end();
    }
}

/* The kernel's next request for the same call comes while no daemon reads. Another daemon dies. */
static void time_counts_for_follower(void **state)
{
    (void)start_without_servers();
    assert_true(make_dir(TIMEOUT_NS + LATE_NS));
    sim_pause(fake.client_node, true);
    assert_false(make_dir(500 * NS_PER_MS));
    replace();
    assert_false(is_answered_within(SOON_NS));
    memset(keep->memory->waits.threads, 0, sizeof keep->memory->waits.threads); /* displaced */
    memset(keep->memory->waits.inodes, 0, sizeof keep->memory->waits.inodes);
    replace();
    assert_true(is_answered_within(LATE_NS));
    assert_int_equal(kernel.error, -EIO);
    world_end();
}

/* The daemon was stopped for too long. The next one needs seconds for its map, and more for the
 * request. If it gets no map, the request ends. */
static void stopped_daemon(void **state)
{
    for (uint32_t reached = 0; reached < 2; reached++) {
        (void)start_without_servers();
        assert_false(make_dir(10 * NS_PER_S));
        sim_pause(fake.client_node, true);
        sim_run_for(fake.sim, 2 * TIMEOUT_NS);
        replace();
        assert_false(is_answered_within(3500 * NS_PER_MS));
        fake.mapless = !reached;
        assert_int_equal(is_answered_within(TIMEOUT_NS / 2), !reached);
        assert_true(reached || kernel.error == -EIO);
        servers_pause(false);
        assert_int_equal(await(), reached ? 0 : -EIO);
        world_end();
    }
}

/* Servers come back while the daemon is replaced, at the last moment of a request. */
static void servers_return(void **state)
{
    (void)start_without_servers();
    assert_false(make_dir(TIMEOUT_NS - SOON_NS));
    replace();
    assert_false(is_answered_within(200 * NS_PER_MS));
    servers_pause(false);
    assert_int_equal(await(), 0);
    world_end();
}

static const uint8_t stored_page[4096] = "stored";

static void begin_writeback(void)
{
    const struct fuse_write_in in = {
        .fh = start_without_servers(), .size = sizeof stored_page, .write_flags = FUSE_WRITE_CACHE};
    assert_false(call(FUSE_WRITE, PART(in), PART(stored_page), 0));
}

static void writeback_time_counts_on(void **state)
{
    begin_writeback();
    fails_in_time(25 * NS_PER_S);
    world_end();
}

/* The time in which the daemon was stopped costs no bytes. */
static void writeback_needs_silence(void **state)
{
    begin_writeback();
    assert_false(is_answered_within(10 * NS_PER_S));
    sim_pause(fake.client_node, true);
    sim_run_for(fake.sim, 2 * TIMEOUT_NS);
    replace();
    assert_false(is_answered_within(TIMEOUT_NS - 5 * NS_PER_S));
    servers_pause(false);
    assert_int_equal(await(), 0);
    sim_run_for(fake.sim, NS_PER_S);
    assert_memory_equal(fake.data[program->ino], stored_page, sizeof stored_page);
    world_end();
}

/* Servers may have been asked for all that time. Yet a replacement must not cost bytes. */
static void writeback_waits_anew_for_a_group(void **state)
{
    begin_writeback();
    assert_false(is_answered_within(TIMEOUT_NS - SOON_NS));
    kill_daemon();
    assert_false(is_answered_within(TIMEOUT_NS / 2));
    servers_pause(false);
    assert_int_equal(await(), 0);
    world_end();
}

/* A program has waited for another one for long. Neither that time counts, nor a silence that has
 * ended. */
static void lock_wait_is_no_silence(void **state)
{
    const struct fuse_lk_in lock = {.fh = start_with_file(1), .owner = 1, .lk = {0, 9, F_WRLCK, 1}};
    fake.locked = true;
    assert_false(call(FUSE_SETLKW, PART(lock), NONE, 2 * TIMEOUT_NS));
    servers_pause(true);
    assert_false(is_answered_within(TIMEOUT_NS / 2));
    servers_pause(false);
    assert_false(is_answered_within(LATE_NS));
    servers_pause(true);
    replace();
    assert_false(is_answered_within(TIMEOUT_NS - 5 * NS_PER_S));
    assert_true(is_answered_within(5 * NS_PER_S + LATE_NS));
    world_end();
}

static void tier_wait_is_no_silence(void **state)
{
    (void)start_with_file(1);
    fake.faults[RPC_MKDIR] = (struct fake_fault){0, UINT32_MAX, -ERR_FLASH_FULL, false};
    assert_false(make_dir(2 * TIMEOUT_NS));
    kill_daemon();
    assert_false(is_answered_within(2 * TIMEOUT_NS));
    fake.faults[RPC_MKDIR].count = 0;
    assert_int_equal(await(), 0);
    world_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(error_of_close),
        cmocka_unit_test(append_by_flag),
        cmocka_unit_test(torn_append),
        cmocka_unit_test(rename_after_answer),
        cmocka_unit_test(rename_at_second_name),
        cmocka_unit_test(hold_has_ended),
        cmocka_unit_test(hold_is_displaced),
        cmocka_unit_test(hold_is_begun),
        cmocka_unit_test(open_has_failed),
        cmocka_unit_test(open_is_interrupted),
        cmocka_unit_test(handle_is_not_wanted),
        cmocka_unit_test(open_stays),
        cmocka_unit_test(write_is_interrupted),
        cmocka_unit_test(closes_outlive_crashes),
        cmocka_unit_test(idle_runs),
        cmocka_unit_test(time_counts_on),
        cmocka_unit_test(time_counts_on_for_a_group),
        cmocka_unit_test(time_counts_for_follower),
        cmocka_unit_test(stopped_daemon),
        cmocka_unit_test(servers_return),
        cmocka_unit_test(writeback_time_counts_on),
        cmocka_unit_test(writeback_needs_silence),
        cmocka_unit_test(writeback_waits_anew_for_a_group),
        cmocka_unit_test(tier_wait_is_no_silence),
        cmocka_unit_test(lock_wait_is_no_silence),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
