/* SPDX-License-Identifier: MIT */
/* Goal: a removed inode is registered before the server has its answer, if a program has it. The
 * registration ends when the kernel has forgotten the inode (I1 to I5 in pins.c).
 * Method: a daemon on fake servers, which send it REMOVED. Its device models which nodes a kernel
 * has, and what keeps them: programs, watches, and cached names. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/log.h"
#include "base/mem.h"
#include "client/fake_server_test.h"
#include "format/wire_recall.h"
#include "front/fuse/keep.h"
#include "front/fuse/kill_test_util.h"
#include "front/fuse/visit.h"

enum { QUEUE = 64, REQUEST_BYTES = 256, MINOR_PRUNE = 45, SECRET = 77 };
#define STEP_NS  (20 * NS_PER_US)
#define SOON_NS  (100 * NS_PER_MS)
#define SWEPT_NS (2 * NS_PER_S + SOON_NS) /* two sweeps, and servers have heard of it */
#define LOST_NS  (10 * NS_PER_S)

struct node {
    uint64_t lookups; /* 0: the kernel does not have it */
    bool used;        /* by a program */
    bool watched;
    bool has_names;   /* of a directory: absent ones are cached */
    bool is_unlinked; /* a look has shown that */
    uint32_t prunes;
    uint32_t peeks;
};

static struct {
    struct node nodes[FAKE_INODES + 1];
    uint8_t queue[QUEUE][REQUEST_BYTES];
    uint32_t queued, read;
    uint64_t unique;
    uint64_t awaited; /* the request that has no answer yet */
    uint64_t node;    /* of the last answer; 0: none */
    int error;
    bool gives; /* that answer will be an entry, */
    bool uses;  /* which a program keeps, */
    bool loses; /* or which gets lost */
    bool peeks_hang;
    bool looks_hang;
    uint32_t questions; /* whether it has a node */
} kernel;

static struct {
    uint64_t inos[4];
    uint32_t count;
    bool answered;
    int status;
    uint32_t opens; /* at that moment */
} notice;

static struct fuse_front front;
static struct fuse_keep *keep;
static int memory_fd;

/* ---- the kernel ------------------------------------------------------------------------------ */

static void put(uint32_t opcode, uint64_t node, struct slice fixed, const char *name)
{
    const size_t name_bytes = name ? strlen(name) + 1 : 0;
    const struct fuse_in_header head = {.len = (uint32_t)(sizeof head + fixed.bytes + name_bytes),
                                        .opcode = opcode,
                                        .unique = kernel.unique += 2,
                                        .nodeid = node};
    struct writer writer;
    assert(kernel.queued - kernel.read < QUEUE);
    writer_init(&writer, kernel.queue[kernel.queued++ % QUEUE], REQUEST_BYTES);
    writer_put(&writer, &head, sizeof head);
    writer_put(&writer, fixed.data, fixed.bytes);
    writer_put(&writer, name, name_bytes);
}

static may_yield int64_t kernel_read(struct fuse_device *self, void *data, size_t bytes)
{
    struct fuse_in_header head;
    while (kernel.read == kernel.queued)
        fiber_sleep(NS_PER_MS);
    memcpy(&head, kernel.queue[kernel.read % QUEUE], sizeof head);
    memcpy(data, kernel.queue[kernel.read++ % QUEUE], head.len);
    return head.len;
}

static void drop_if_unused(uint64_t ino)
{
    struct node *node = &kernel.nodes[ino];
    if (node->lookups == 0 || node->used || node->watched || node->has_names)
        return;
    put(FUSE_FORGET, ino, slice_of(&node->lookups, sizeof node->lookups), NULL);
    node->lookups = 0;
}

static int64_t take_notice(const struct fuse_out_header *head, const struct iovec *parts)
{
    const uint64_t *words = parts[1].iov_base; /* the first one is a node in most of them */
    if (head->error == FUSE_NOTIFY_STORE) {
        kernel.questions++;
        return kernel.nodes[words[0]].lookups > 0 ? (int64_t)head->len : -ENOENT;
    }
    if (head->error == FUSE_NOTIFY_PRUNE) {
        const struct fuse_notify_prune_out *what = parts[1].iov_base;
        const uint64_t *inos = parts[2].iov_base;
        CHECK(what->count * sizeof *inos == parts[2].iov_len);
        for (uint32_t i = 0; i < what->count; i++) {
            kernel.nodes[inos[i]].prunes++;
            drop_if_unused(inos[i]);
        }
    } else if (head->error == FUSE_NOTIFY_DELETE) {
        CHECK(words[0] == CFS_ROOT_INO && strcmp(parts[2].iov_base, "dir") == 0);
        kernel.nodes[words[1]].has_names = false;
        drop_if_unused(words[1]);
    } else if (head->error == FUSE_NOTIFY_INVAL_ENTRY && strcmp(parts[2].iov_base, "absent") == 0) {
        while (kernel.awaited != 0) /* the LOOKUP has the directory's lock */
            fiber_sleep(STEP_NS);
        kernel.nodes[words[0]].has_names = false;
    }
    return head->len;
}

static may_yield int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts,
                                       int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    if (head->unique == 0)
        return take_notice(head, parts);
    CHECK(head->unique == kernel.awaited);
    kernel.awaited = 0;
    kernel.error = head->error;
    kernel.node = kernel.gives && head->error == 0 ? *(const uint64_t *)parts[1].iov_base : 0;
    if (kernel.loses)
        return -ENOENT;
    kernel.nodes[kernel.node].lookups++;
    kernel.nodes[kernel.node].used |= kernel.uses;
    return head->len;
}

static void begin_call(uint32_t opcode, uint64_t node, struct slice fixed, const char *name)
{
    put(opcode, node, fixed, name);
    kernel.awaited = kernel.unique;
    kernel.gives = opcode != FUSE_INIT;
}

/* Only a peek makes a name, and drops it. */
static may_yield int64_t kernel_visit(struct fuse_device *self, const struct fuse_errand *errand)
{
    struct node *node = &kernel.nodes[errand->node];
    if (errand->peeks) {
        node->peeks++;
        while (kernel.peeks_hang)
            fiber_sleep(NS_PER_MS);
        node->watched &= !node->is_unlinked;
        return 0;
    }
    if (kernel.looks_hang) {
        kernel.looks_hang = false;
        fiber_sleep(2 * VISIT_NS);
        return -1;
    }
    begin_call(FUSE_LOOKUP, errand->handle, (struct slice){0}, ".");
    while (kernel.awaited != 0)
        fiber_sleep(STEP_NS);
    node->is_unlinked = kernel.node == errand->node;
    return 0;
}

static bool kernel_gone(struct fuse_device *self)
{
    return false;
}

static struct fuse_device device = {.read = kernel_read,
                                    .writev = kernel_writev,
                                    .notify = kernel_writev,
                                    .visit = kernel_visit,
                                    .gone = kernel_gone};

static bool is_answered(void *context)
{
    return kernel.awaited == 0;
}

static void run_until(bool (*done)(void *context))
{
    assert_true(sim_run_until(fake.sim, done, NULL, sim_now_ns(fake.sim) + NS_PER_S));
}

/* Returns the node of the answer. */
static uint64_t call(uint32_t opcode, uint64_t node, struct slice fixed, const char *name)
{
    begin_call(opcode, node, fixed, name);
    run_until(is_answered);
    return kernel.node;
}

static uint64_t make_file(const char *name)
{
    const struct fuse_mknod_in in = {.mode = S_IFREG | 0644};
    assert_int_not_equal(call(FUSE_MKNOD, CFS_ROOT_INO, slice_of(&in, sizeof in), name), 0);
    return kernel.node;
}

static uint64_t make_dir(void)
{
    const struct fuse_mkdir_in in = {.mode = 0755};
    assert_int_not_equal(call(FUSE_MKDIR, CFS_ROOT_INO, slice_of(&in, sizeof in), "dir"), 0);
    return kernel.node;
}

static void look_in_vain(uint64_t dir)
{
    kernel.nodes[dir].has_names = true;
    assert_int_equal(call(FUSE_LOOKUP, dir, (struct slice){0}, "absent"), 0);
}

/* A file that servers have, and neither the kernel nor the client. */
static uint64_t make_unknown(const char *name)
{
    const uint64_t ino = make_file(name);
    drop_if_unused(ino);
    sim_run_for(fake.sim, 2 * META_LEASE_NS);
    return ino;
}

/* ---- daemons and servers --------------------------------------------------------------------- */

static may_yield void daemon_fiber(void *arg)
{
    const struct fuse_keep_fds fds = {.memory = memory_fd, .keeper = -1};
    struct fuse_options options = {.mountpoint = "/mnt"};
    struct mem_heap *heap = mem_heap_set(NULL); /* messages that are under way outlive the node */
    CHECK(fuse_keep_open(&fds, &keep) == 0);
    mem_heap_set(heap);
    fuse_keep_client(keep)->secret = SECRET;
    options.keep = keep;
    fuse_front_init(&front, fake_client(&(struct client_options){.kept = fuse_keep_client(keep)}),
                    &options);
    front.devices[0] = &device;
    if (fuse_keep_client(keep)->life > 1) { /* as front_resume does */
        front.features = keep->memory->features;
        fuse_keep_resume(&front);
        fuse_pins_start(&front);
    }
    fuse_channel_start(&front, &device);
}

static void replace_daemon(void)
{
    kill_and_start(keep, daemon_fiber);
    fake.mapless = true; /* as any new process */
    sim_run_for(fake.sim, NS_PER_MS);
    fake.mapless = false;
    sim_run_for(fake.sim, SOON_NS);
}

static void start_with(uint32_t minor)
{
    const struct fuse_init_in in = {FUSE_MAJOR, minor, 0, 0};
    fake_start(1);
    memset(&kernel, 0, sizeof kernel);
    memory_fd = memfd_create("pins-test", MFD_CLOEXEC);
    reactor_spawn(sim_node_reactor(fake.client_node), "daemon", daemon_fiber, NULL);
    (void)call(FUSE_INIT, 0, slice_of(&in, sizeof in), NULL);
    sim_run_for(fake.sim, SOON_NS);
}

static int start(void **state)
{
    start_with(MINOR_PRUNE);
    return 0;
}

static void nothing(void)
{
}

static int finish(void **state)
{
    fake_run(nothing); /* it tells what has failed in fibers */
    fake_free();
    munmap(keep->memory, sizeof *keep->memory);
    return close(memory_fd);
}

static may_yield void notice_fiber(void *arg)
{
    const struct wire_removed_req req = {0};
    struct rpc_call call = {.type = RPC_REMOVED,
                            .body = &req,
                            .tail = {slice_of(notice.inos, notice.count * sizeof notice.inos[0])},
                            .deadline_ns = env_now_ns() + META_LEASE_NS};
    notice.status = rpc_call_session(fake.rpcs[0], rpc_session_of(SECRET), &call);
    rpc_call_fini(&call);
    notice.opens = fake.opens;
    notice.answered = true;
}

static void begin_notice(const uint64_t *inos, uint32_t count)
{
    memcpy(notice.inos, inos, count * sizeof *inos);
    notice.count = count;
    notice.answered = false;
    reactor_spawn(sim_node_reactor(fake.server[0]), "notice", notice_fiber, NULL);
}

static bool is_noticed(void *context)
{
    return notice.answered;
}

/* Returns how many inodes were registered when the server got its answer. */
static uint32_t end_notice(void)
{
    run_until(is_noticed);
    assert_int_equal(notice.status, 0);
    return notice.opens;
}

static uint32_t tell(uint64_t ino)
{
    fake.inodes[ino].nlink = 0;
    begin_notice(&ino, 1);
    return end_notice();
}

static void expect_pins_after(uint64_t ns, uint32_t count)
{
    sim_run_for(fake.sim, ns);
    assert_int_equal(fake.opens, count);
}

/* ---- scenes ---------------------------------------------------------------------------------- */

/* I1 */
static void only_what_is_used_is_pinned(void **state)
{
    const uint64_t inos[3] = {make_unknown("unknown"), make_file("cached"), make_file("used")};
    kernel.nodes[inos[2]].used = true;
    begin_notice(inos, 3);
    assert_int_equal(end_notice(), 1);
    assert_true(kernel.nodes[inos[0]].prunes == 0 && kernel.nodes[inos[1]].lookups == 0);
    assert_int_equal(kernel.questions, 0);
    assert_true(client_is_open(front.client, inos[2]));
    expect_pins_after(3 * LOST_NS, 1);
    assert_in_range(kernel.nodes[inos[2]].prunes, 25, 45); /* once a second, after the first */
    kernel.nodes[inos[2]].used = false;
    expect_pins_after(SWEPT_NS, 0);
    assert_int_equal(front.pins.counts.count + front.pins.by_ino.count, 0);

    const uint64_t later = make_file("later"); /* the sweeper has ended, and begins again */
    kernel.nodes[later].used = true;
    assert_int_equal(tell(later), 1);
    kernel.nodes[later].used = false;
    expect_pins_after(2 * SOON_NS, 0);
}

/* I1. The FORGET of a first life of the node comes behind the answer that begins a second one. */
static void late_forget_leaves_a_count(void **state)
{
    const uint64_t ino = make_file("file"), one = 1;
    kernel.nodes[ino].lookups = 0;
    kernel.uses = true;
    assert_int_equal(call(FUSE_LOOKUP, CFS_ROOT_INO, (struct slice){0}, "file"), ino);
    put(FUSE_FORGET, ino, slice_of(&one, sizeof one), NULL);
    sim_run_for(fake.sim, SOON_NS);
    assert_int_equal(tell(ino), 1);
}

/* I2 */
static void lookup_under_way_ends_first(void **state)
{
    const uint64_t ino = make_unknown("file");
    fake.faults[RPC_LOOKUP] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    kernel.uses = true;
    begin_call(FUSE_LOOKUP, CFS_ROOT_INO, (struct slice){0}, "file");
    sim_run_for(fake.sim, 5 * NS_PER_MS);
    begin_notice(&ino, 1);
    sim_run_for(fake.sim, 30 * NS_PER_MS);
    fake.faults[RPC_LOOKUP].count = 0;
    assert_int_equal(end_notice(), 1);
    assert_int_equal(kernel.node, ino);
}

/* I2. The server does not wait in vain for a LOOKUP that hangs. */
static void lookup_that_hangs_is_passed(void **state)
{
    const uint64_t ino = make_file("file");
    kernel.nodes[ino].used = true;
    fake.faults[RPC_LOOKUP] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    begin_call(FUSE_LOOKUP, CFS_ROOT_INO, (struct slice){0}, "other");
    sim_run_for(fake.sim, 5 * NS_PER_MS);
    assert_int_equal(tell(ino), 1);
    assert_int_not_equal(kernel.awaited, 0);
}

/* I2. The first answer is from before the removal. */
static void passed_lookup_begins_anew(void **state)
{
    const uint64_t ino = make_unknown("file");
    fake.faults[RPC_LOOKUP] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    begin_call(FUSE_LOOKUP, CFS_ROOT_INO, (struct slice){0}, "file");
    sim_run_for(fake.sim, 5 * NS_PER_MS);
    begin_notice(&ino, 1);
    assert_int_equal(end_notice(), 0);
    fake.faults[RPC_LOOKUP] = (struct fake_fault){.skip = 1, .count = 1, .error = -ENOENT};
    run_until(is_answered);
    assert_int_equal(kernel.error, -ENOENT);
}

/* I2. It has found the inode, and waits until the kernel has dropped old pages. */
static void passed_lookup_pins_what_it_has(void **state)
{
    const uint64_t ino = make_unknown("file");
    static struct fuse_drop drop;
    fuse_drop_begins(&front, &drop, ino);
    kernel.uses = true;
    begin_call(FUSE_LOOKUP, CFS_ROOT_INO, (struct slice){0}, "file");
    sim_run_for(fake.sim, 5 * NS_PER_MS);
    assert_int_equal(tell(ino), 1);
    expect_pins_after(SOON_NS, 1);
    assert_int_not_equal(kernel.awaited, 0);
    fuse_drop_ends(&front, &drop);
    expect_pins_after(SWEPT_NS, 1);
    assert_int_equal(kernel.node, ino);
}

/* I3 */
static void lost_answer_pins_for_a_while(void **state)
{
    kernel.loses = true;
    assert_int_equal(tell(make_file("file")), 1);
    expect_pins_after(LOST_NS / 2, 1);
    expect_pins_after(LOST_NS / 2 + SWEPT_NS, 0);
}

/* I4 */
static void cached_names_keep_no_directory(void **state)
{
    const uint64_t dir = make_dir();
    look_in_vain(dir);
    assert_int_equal(tell(dir), 1);
    expect_pins_after(2 * SOON_NS, 0);
    assert_int_equal(kernel.nodes[dir].lookups, 0);
}

/* I4 */
static void later_names_keep_no_directory(void **state)
{
    const uint64_t dir = make_dir();
    kernel.nodes[dir].used = true;
    assert_int_equal(tell(dir), 1);
    look_in_vain(dir);
    expect_pins_after(SWEPT_NS, 1);
    kernel.nodes[dir].used = false;
    expect_pins_after(SWEPT_NS, 0);
}

/* I5 */
static void watch_keeps_no_file(void **state)
{
    const uint64_t watched = make_file("watched"), used = make_file("used");
    kernel.nodes[watched].watched = kernel.nodes[used].used = true;
    assert_int_equal(tell(watched), 1);
    assert_int_equal(tell(used), 2);
    expect_pins_after(2 * SOON_NS, 2);
    assert_int_equal(kernel.nodes[watched].peeks, 0); /* most pins end without a visit */
    expect_pins_after(2 * SWEPT_NS, 1);
    assert_true(kernel.nodes[watched].peeks == 1 && kernel.nodes[used].peeks == 1);
}

/* I5 */
static void watch_keeps_no_directory(void **state)
{
    const uint64_t dir = make_dir();
    kernel.nodes[dir].watched = true;
    assert_int_equal(tell(dir), 1);
    expect_pins_after(SWEPT_NS, 0);
}

/* I5 */
static void slow_visit_holds_up_no_sweep(void **state)
{
    const uint64_t watched = make_file("watched"), used = make_file("used");
    kernel.nodes[watched].watched = kernel.nodes[used].used = kernel.peeks_hang = true;
    assert_int_equal(tell(watched), 1);
    assert_int_equal(tell(used), 2);
    expect_pins_after(6 * SOON_NS, 2);
    assert_int_equal(kernel.nodes[watched].peeks, 1);
    kernel.nodes[used].used = false;
    expect_pins_after(8 * SOON_NS, 1);
    kernel.peeks_hang = false;
    expect_pins_after(SWEPT_NS, 0);
}

/* I5 */
static void late_visit_is_repeated(void **state)
{
    const uint64_t watched = make_file("watched");
    kernel.nodes[watched].watched = kernel.looks_hang = true;
    assert_int_equal(tell(watched), 1);
    expect_pins_after(VISIT_NS, 1);
    assert_false(kernel.looks_hang);
    expect_pins_after(2 * SWEPT_NS, 0);
}

/* The server has not waited for us. */
static void late_pin_ends(void **state)
{
    const uint64_t ino = make_file("file");
    kernel.nodes[ino].used = true;
    sim_run_for(fake.sim, 2 * META_LEASE_NS);
    fake.inodes[ino].ino = 0;
    assert_int_equal(tell(ino), 0);
    sim_run_for(fake.sim, SOON_NS);
    assert_false(client_is_open(front.client, ino));
}

/* I1 */
static void next_daemon_asks_the_kernel(void **state)
{
    const uint64_t inos[3] = {make_unknown("unknown"), make_file("cached"), make_file("used")};
    kernel.nodes[inos[2]].used = true;
    assert_true(fuse_pins_all_forgotten(&front, inos[0]));
    assert_false(fuse_pins_all_forgotten(&front, inos[2]));
    replace_daemon();
    assert_false(fuse_pins_all_forgotten(&front, inos[2])); /* though it has no count of it */
    assert_int_equal(fake.pinners[0], 2);
    begin_notice(inos, 3);
    assert_int_equal(end_notice(), 1);
    assert_true(client_is_open(front.client, inos[2]) && kernel.nodes[inos[1]].lookups == 0);
}

static void next_daemon_goes_on_with_pins(void **state)
{
    const uint64_t ino = make_file("file");
    kernel.nodes[ino].used = true;
    assert_int_equal(tell(ino), 1);
    for (uint32_t i = 0; i < 2; i++) {
        memset(fake.open_ids, 0, sizeof fake.open_ids); /* it has to register it again */
        fake.opens = 0;
        replace_daemon();
        expect_pins_after(LOST_NS + SWEPT_NS, 1);
    }
    assert_int_equal(tell(ino), 2); /* as if the answer had died with a daemon */
    kernel.nodes[ino].used = false;
    expect_pins_after(SWEPT_NS, 0);
    replace_daemon();
    assert_false(client_is_open(front.client, ino));
}

static void old_kernel_makes_no_pinner(void **state)
{
    start_with(MINOR_PRUNE - 1);
    (void)make_file("file");
    assert_int_equal(fake.pinners[0] + front.pins.counts.count, 0);
}

static void second_group_joins(void)
{
    fake.groups[FAKE_DATA_GROUP_A - 1].kind = MAP_GROUP_META;
    fake_set_primary(FAKE_DATA_GROUP_A, 1);
}

static void second_group_leaves(void)
{
    fake.groups[FAKE_META_GROUP - 1].epoch += fake.groups[FAKE_DATA_GROUP_A - 1].epoch;
    fake_set_primary(FAKE_DATA_GROUP_A, 2);
}

/* A server restarts unnoticed, and gets one of its two groups back. The new epoch of that one is
 * the sum of the two old ones (client/pins.c). */
static void new_epochs_are_told(void **state)
{
    fake_run(second_group_joins);
    sim_run_for(fake.sim, SOON_NS);
    assert_true(fake.pinners[0] == 2 && fake.pinners[1] == 0);
    fake_run(second_group_leaves);
    sim_run_for(fake.sim, SOON_NS);
    assert_true(fake.pinners[0] == 3 && fake.pinners[1] == 1);
}

#define SCENE(name) cmocka_unit_test_setup_teardown(name, start, finish)

int main(void)
{
    const struct CMUnitTest tests[] = {
        SCENE(only_what_is_used_is_pinned),
        SCENE(late_forget_leaves_a_count),
        SCENE(lookup_under_way_ends_first),
        SCENE(lookup_that_hangs_is_passed),
        SCENE(passed_lookup_begins_anew),
        SCENE(passed_lookup_pins_what_it_has),
        SCENE(lost_answer_pins_for_a_while),
        SCENE(cached_names_keep_no_directory),
        SCENE(later_names_keep_no_directory),
        SCENE(watch_keeps_no_file),
        SCENE(watch_keeps_no_directory),
        SCENE(slow_visit_holds_up_no_sweep),
        SCENE(late_visit_is_repeated),
        SCENE(late_pin_ends),
        SCENE(next_daemon_asks_the_kernel),
        SCENE(next_daemon_goes_on_with_pins),
        SCENE(new_epochs_are_told),
        cmocka_unit_test_teardown(old_kernel_makes_no_pinner, finish),
    };
    log_set_level(LOG_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
