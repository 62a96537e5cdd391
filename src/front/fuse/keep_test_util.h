/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_KEEP_TEST_UTIL_H
#define CFS_FRONT_FUSE_KEEP_TEST_UTIL_H

/* A kernel and some programs in a test's memory, and daemons that the test kills. */

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/log.h"
#include "base/mem.h"
#include "client/fake_server_test.h"
#include "front/fuse/keep.h"
#include "front/fuse/kill_test_util.h"

/* ---- the kernel ------------------------------------------------------------------------------ */

enum { PROGRAMS = 6, LONG_BYTES = 9000 };

/* A program has one request at a time. */
struct program {
    uint8_t request[16 << 10];
    uint32_t bytes;
    uint64_t unique;
    bool sent; /* a daemon has read it, and it has no answer */
    bool over;
    bool may_fail;
    uint32_t round;
    uint64_t ino;
    uint64_t fh;
    /* Look at the answer, and put the next request. */
    void (*next)(struct program *program, const void *answer, uint32_t bytes);
};

static bool crashed; /* the last daemon */
static struct {
    struct program programs[PROGRAMS];
    uint64_t unique;
    int error;       /* of the last answer */
    uint32_t thread; /* that asks */
    bool deaf;       /* answers do not get here: the daemon is held just before it sends one */
    bool locked;     /* a rename has locked the directories, so no name is forgotten */
    struct fuse_open_out opened; /* the last answer, if it was to an OPEN */
    struct waitq readers;        /* they do not poll: the tests of timeouts simulate an hour */
} kernel;

struct part {
    const void *data;
    size_t bytes;
};

static void wake_readers(void *arg)
{
    waitq_wake_all(&kernel.readers);
}

static void ask(struct program *program, uint32_t opcode, uint64_t ino, struct part in,
                struct part rest)
{
    struct fuse_in_header head = {
        .len = (uint32_t)(sizeof head + in.bytes + rest.bytes),
        .opcode = opcode,
        .unique = kernel.unique += 2,
        .nodeid = ino,
        .uid = 1000,
        .gid = 1000,
        .pid = kernel.thread,
    };
    struct writer writer;
    writer_init(&writer, program->request, sizeof program->request);
    writer_put(&writer, &head, sizeof head);
    writer_put(&writer, in.data, in.bytes);
    writer_put(&writer, rest.data, rest.bytes);
    CHECK(writer_ok(&writer));
    program->bytes = head.len;
    program->unique = head.unique;
    program->sent = false;
    reactor_spawn(sim_node_reactor(fake.client_node), "kernel", wake_readers, NULL);
}

/* Each moment at which a daemon may die is one at which its fiber waits. */
static may_yield void moment(void)
{
    fiber_sleep(sim_random_u64(fake.sim) % 20 * NS_PER_US);
}

static may_yield int64_t kernel_read(struct fuse_device *self, void *data, size_t bytes)
{
    for (;;) {
        for (uint32_t i = 0; i < PROGRAMS; i++) {
            struct program *program = &kernel.programs[i];
            if (program->over || program->sent)
                continue;
            CHECK(program->bytes <= bytes);
            memcpy(data, program->request, program->bytes);
            program->sent = true;
            int64_t count = program->bytes;
            moment();
            return count;
        }
        (void)waitq_wait(&kernel.readers, UINT64_MAX);
    }
}

static may_yield int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts,
                                       int count)
{
    uint8_t answer[512];
    struct writer writer;
    struct fuse_out_header head;
    if (!parts[count - 1].iov_base && parts[count - 1].iov_len > 0)
        return -EFAULT; /* a notice that only brings a size */
    writer_init(&writer, answer, sizeof answer);
    for (int i = 0; i < count; i++)
        writer_put(&writer, parts[i].iov_base, parts[i].iov_len);
    CHECK(writer_ok(&writer));
    memcpy(&head, answer, sizeof head);
    const bool needs_root = head.unique == 0 && head.error == FUSE_NOTIFY_INVAL_ENTRY &&
                            *(const uint64_t *)parts[1].iov_base == FUSE_ROOT_ID;
    while (head.unique == 0 ? kernel.locked && needs_root : kernel.deaf)
        fiber_sleep(NS_PER_MS);
    if (head.unique == 0) /* it has no pages */
        return head.error == FUSE_NOTIFY_RETRIEVE ? -ENOENT : (int64_t)head.len;
    for (uint32_t i = 0; i < PROGRAMS; i++) {
        struct program *program = &kernel.programs[i];
        if (program->over || !program->sent ||
            program->unique != (head.unique & ~(uint64_t)FUSE_INTERRUPT_BIT))
            continue;
        if (head.unique & FUSE_INTERRUPT_BIT)
            return head.len;
        kernel.error = head.error;
        CHECK(head.error == 0 || program->may_fail);
        program->next(program, answer + sizeof head, head.len - (uint32_t)sizeof head);
        moment();
        return head.len;
    }
    return -ENOENT;
}

static bool kernel_gone(struct fuse_device *self)
{
    return false;
}

static struct fuse_device device = {
    .read = kernel_read,
    .writev = kernel_writev,
    .notify = kernel_writev,
    .gone = kernel_gone,
};

/* ---- daemons --------------------------------------------------------------------------------- */

static struct fuse_front front;
static struct fuse_keep *keep;
static int memory_fd;

static may_yield void daemon_fiber(void *arg)
{
    const struct fuse_keep_fds fds = {.memory = memory_fd, .keeper = -1, .crashed = crashed};
    struct fuse_options options = {.mountpoint = "/mnt"};
    struct mem_heap *heap = mem_heap_set(NULL); /* messages that are under way outlive the node */
    CHECK(fuse_keep_open(&fds, &keep) == 0);
    mem_heap_set(heap);
    fuse_keep_client(keep)->secret = 77;
    const struct client_options client_options = {.believe_ns = NS_PER_S,
                                                  .kept = fuse_keep_client(keep)};
    options.keep = keep;
    fuse_front_init(&front, fake_client(&client_options), &options);
    front.devices[0] = &device;
    if (fuse_keep_client(keep)->life > 1)
        fuse_keep_resume(&front);
    fuse_channel_start(&front, &device);
}

static void kill_daemon(void)
{
    kill_and_start(keep, daemon_fiber);
    waitq_init(&kernel.readers);
}

static bool all_over(void *context)
{
    bool over = true;
    for (uint32_t i = 0; i < PROGRAMS; i++)
        over = over && kernel.programs[i].over;
    return over;
}

static void world_start(uint64_t seed)
{
    fake_start(seed);
    fake.free_bytes = seed % 2 ? 1ull << 40 : 0; /* 0: writes wait for servers (client/behind.c) */
    memset(&kernel, 0, sizeof kernel);
    waitq_init(&kernel.readers);
    memory_fd = memfd_create("keep-test", MFD_CLOEXEC);
    assert_true(memory_fd >= 0);
    reactor_spawn(sim_node_reactor(fake.client_node), "daemon", daemon_fiber, NULL);
}

static void world_end(void)
{
    fake_free();
    munmap(keep->memory, sizeof *keep->memory);
    close(memory_fd);
}

/* ---- one program ----------------------------------------------------------------------------- */

/* CREATE was answered. */
static void learn_file(struct program *program, const void *answer)
{
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } created;
    memcpy(&created, answer, sizeof created);
    program->ino = created.entry.nodeid;
    program->fh = created.open.fh;
}

static void create(struct program *program, const char *name, uint32_t flags)
{
    const struct fuse_create_in in = {.flags = flags | O_CREAT | O_EXCL | O_RDWR,
                                      .mode = S_IFREG | 0644};
    ask(program, FUSE_CREATE, CFS_ROOT_INO, (struct part){&in, sizeof in}, (struct part){name, 4});
}

static void end_program(struct program *program, const void *answer, uint32_t bytes)
{
    if (bytes == sizeof kernel.opened)
        memcpy(&kernel.opened, answer, bytes);
    program->over = true;
}

static void end_with_file(struct program *program, const void *answer, uint32_t bytes)
{
    learn_file(program, answer);
    program->over = true;
}

/* Returns at the moment of the answer, or after so long. True: it has come. */
static bool call(uint32_t opcode, struct part in, struct part rest, uint64_t within_ns)
{
    struct program *program = &kernel.programs[0];
    ask(program, opcode, program->ino, in, rest);
    program->over = false;
    (void)sim_run_until(fake.sim, all_over, NULL, sim_now_ns(fake.sim) + within_ns);
    return program->over;
}

/* Returns its handle, at the moment at which a write has its answer. */
static uint64_t start_with_file(uint64_t seed)
{
    static const uint8_t line[LONG_BYTES];
    struct program *program = &kernel.programs[0];
    log_set_level(LOG_ERROR);
    world_start(seed);
    for (uint32_t i = 0; i < PROGRAMS; i++)
        kernel.programs[i] =
            (struct program){.over = i > 0, .may_fail = true, .next = end_with_file};
    create(program, "one", 0);
    sim_run_for(fake.sim, 10 * NS_PER_MS);
    program->next = end_program;
    const struct fuse_write_in in = {.fh = program->fh, .size = sizeof line};
    assert_true(
        call(FUSE_WRITE, (struct part){&in, sizeof in}, (struct part){line, in.size}, NS_PER_S));
    return program->fh;
}

#endif
