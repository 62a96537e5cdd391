/* SPDX-License-Identifier: MIT */
/* Goal: what holds until a removal or a rename has ended does so however long its thread stands
 * still (ending.c). A visit brings the count of links only if the kernel may lack it (links.c).
 * Method: requests as bytes, with a relaxed client on fake servers behind them. The device has a
 * notification about a name wait while the test says that the directory is locked. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <stdio.h>
#include <sys/stat.h>

#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

enum { DIR = CFS_ROOT_INO, CALLER = 1 << 30, OTHER };

static struct {
    struct fuse_front front;
    struct fuse_device device;
    struct waitq unlocked;
    bool is_locked;
    uint32_t probes, visits, brought;
    uint64_t forgotten, unique;
    struct fuse_entry_out entry; /* of the last answer that has one */
} test;

static int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    if (head->unique != 0) {
        CHECK(head->error == 0);
        if (count == 2 && parts[1].iov_len == sizeof test.entry)
            memcpy(&test.entry, parts[1].iov_base, sizeof test.entry);
    } else if (head->error == FUSE_NOTIFY_INVAL_INODE) {
        memcpy(&test.forgotten, parts[1].iov_base, sizeof test.forgotten);
    } else if (head->error == FUSE_NOTIFY_INVAL_ENTRY) {
        test.probes++;
        while (test.is_locked)
            (void)waitq_wait(&test.unlocked, 0);
    }
    return head->len;
}

static void serve(uint32_t thread, uint32_t opcode, uint64_t node, struct slice fixed,
                  const char *name)
{
    const struct fuse_in_header head = {
        .opcode = opcode, .unique = test.unique += 2, .nodeid = node, .pid = thread};
    struct fuse_request request = test_request(&test.front, &test.device);
    CHECK(test_serve(&request, head, fixed, slice_of(name, strlen(name) + 1), NULL));
}

static int64_t kernel_visit(struct fuse_device *self, const struct fuse_errand *errand)
{
    serve(0, FUSE_LOOKUP, errand->handle, (struct slice){0}, ".");
    test.visits++;
    test.brought = test.entry.attr.nlink;
    return -1;
}

static void begin(void)
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options mount = {.mountpoint = "/mnt"};
    struct client_options relaxed = options;
    relaxed.believe_ns = NS_PER_S; /* the fake servers give no leases */
    memset(&test, 0, sizeof test);
    test.device = (struct fuse_device){
        .writev = kernel_writev, .notify = kernel_writev, .visit = kernel_visit};
    waitq_init(&test.unlocked);
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&test.front, fake_client(&relaxed), &mount);
    test.front.devices[0] = &test.device;
    fiber_sleep(NS_PER_S); /* empty rows have the time 0 */
}

static void unlock(void)
{
    test.is_locked = false;
    waitq_wake_all(&test.unlocked);
    fiber_sleep(NS_PER_MS);
}

/* True: the kernel may keep the name. */
static bool look_up(const char *name)
{
    fiber_sleep(NS_PER_MS); /* C2 in changed.c */
    test.forgotten = 0;
    serve(OTHER, FUSE_LOOKUP, DIR, (struct slice){0}, name);
    return test.entry.entry_valid > 0 || test.entry.entry_valid_nsec > 0;
}

static uint64_t make(const char *name)
{
    CHECK(client_release(create(test.front.client, name)) == 0 && look_up(name));
    return test.entry.nodeid;
}

static void link_here(uint64_t ino, const char *name)
{
    const struct fuse_link_in in = {.oldnodeid = ino};
    serve(CALLER, FUSE_LINK, DIR, slice_of(&in, sizeof in), name);
}

static void unlink_here(const char *name)
{
    serve(CALLER, FUSE_UNLINK, DIR, (struct slice){0}, name);
}

static void rename_here(uint32_t thread, const char *from, const char *to)
{
    struct {
        struct fuse_rename_in in;
        char from[16];
    } call = {.in.newdir = DIR};
    strcpy(call.from, from);
    serve(thread, FUSE_RENAME, DIR, slice_of(&call, sizeof call.in + strlen(from) + 1), to);
}

static void others_rename(const char *from, const char *to)
{
    CHECK(client_rename(test.front.client, &fake_cred, &(struct client_place){DIR, text(from)},
                        &(struct client_place){DIR, text(to)}, 0) == 0);
}

/* The mount does not know the file by the name that goes. */
static void late_unlink_body(void)
{
    begin();
    const uint64_t ino = make("kept");
    link_here(ino, "lost");
    test.is_locked = true;
    unlink_here("lost");
    fiber_sleep(10 * NS_PER_S);
    CHECK(look_up("kept") && test.forgotten == ino);
    unlock();
    CHECK(look_up("kept") && test.forgotten == 0 && test.probes == 1 && test.visits == 0);
}

/* The last daemon's tables are gone, and so are its timers. */
static void next_daemon_body(void)
{
    begin();
    const uint64_t ino = make("kept");
    link_here(ino, "lost");
    test.is_locked = true;
    unlink_here("lost");
    test.front.leaves = true;
    fiber_sleep(NS_PER_S);
    test.front.leaves = false;
    fuse_endings_init(&test.front.endings);
    fuse_endings_resume(&test.front);
    fiber_sleep(10 * NS_PER_S);
    CHECK(look_up("kept") && test.forgotten == ino);
    unlock();
    CHECK(look_up("kept") && test.forgotten == 0 && test.probes == 1);
    CHECK(test.front.options.keep->memory->doubts[0].dir == 0);
}

static void answers_are_dropped_until_the_end(void **state)
{
    fake_play(25, next_daemon_body);
    fake_play(25, late_unlink_body);
}

static void late_rename_body(void)
{
    begin();
    make("old");
    test.is_locked = true;
    rename_here(CALLER, "old", "new");
    others_rename("new", "old");
    fiber_sleep(10 * NS_PER_S);
    CHECK(!look_up("old"));
    unlock();
    CHECK(!look_up("old")); /* X2 */
    fiber_sleep(META_LEASE_NS);
    CHECK(look_up("old") && test.probes == 1);
}

static void other_renames_body(void)
{
    char name[16] = "0", next[16];
    begin();
    make("old");
    make(name);
    rename_here(CALLER, "old", "new");
    const uint64_t row = fuse_hash_place(&(struct client_place){DIR, text("old")}) % FUSE_WAITED;
    uint32_t number = 0;
    do
        snprintf(next, sizeof next, "%u", ++number);
    while (fuse_hash_place(&(struct client_place){DIR, text(next)}) % FUSE_WAITED != row);
    others_rename(name, next);
    rename_here(OTHER, next, name);
    others_rename("new", "old");
    CHECK(!look_up("old"));
}

static void old_name_has_no_time_until_the_end(void **state)
{
    fake_play(25, late_rename_body);
    fake_play(25, other_renames_body);
}

static void busy_body(void)
{
    begin();
    const uint64_t ino = make("a");
    for (uint32_t i = 0; i < 100; i++) {
        link_here(ino, "b");
        unlink_here("b");
    }
    for (uint32_t i = 0; i < 100; i++) {
        rename_here(CALLER, "a", "c");
        rename_here(OTHER, "c", "a");
    }
    CHECK(test.front.endings.by_key[FUSE_LEAVES_NAME].count <= 3);
    fiber_sleep(3 * META_LEASE_NS);
    CHECK(test.probes == 1 && test.visits == 0); /* for the last call */
    CHECK(test.front.endings.by_key[FUSE_LEAVES_NAME].count == 0 && test.front.links.count == 0);
}

static void busy_programs_pay_nothing(void **state)
{
    fake_play(25, busy_body);
}

static void missed_body(void)
{
    struct wire_attr attr;
    begin();
    const uint64_t ino = make("kept");
    CHECK(client_link(test.front.client, &fake_cred, ino,
                      &(struct client_place){DIR, text("added")}, &attr) == 0);
    CHECK(look_up("added") && test.entry.attr.nlink == 2); /* the kernel may drop that */
    unlink_here("added");
    CHECK(test.visits == 1 && test.brought == 2);
    unlink_here("kept");
    CHECK(test.visits == 1);
}

static void name_of_another_mount_needs_a_visit(void **state)
{
    fake_play(25, missed_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(answers_are_dropped_until_the_end),
                                       cmocka_unit_test(old_name_has_no_time_until_the_end),
                                       cmocka_unit_test(busy_programs_pay_nothing),
                                       cmocka_unit_test(name_of_another_mount_needs_a_visit)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
