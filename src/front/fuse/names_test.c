/* SPDX-License-Identifier: MIT */
/* Goal: when attributes are recalled, the kernel is told to ask before it uses the inode's name. A
 * directory that another mount has moved or removed gives no program ESTALE.
 * Method: requests as bytes, with a client on fake servers behind them, and a device that notes
 * which names it is told. It never lets go of a directory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

enum { THREAD = 1 << 30 };

static struct {
    struct fuse_front front;
    struct fuse_device device;
    struct fuse_notify_inval_entry_out told;
    char told_name[META_NAME_MAX + 1];
    uint64_t forgotten; /* the last inode that the kernel was to forget */
    uint64_t unique;
    uint32_t thread; /* from THREAD on */
    struct kept_work *work;
    int error;
    union {
        struct fuse_entry_out entry;
        struct fuse_attr_out attr;
        char target[META_SYMLINK_MAX];
    } reply;
    size_t reply_bytes;
} test;

static int64_t test_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    if (head.unique != 0) {
        test.error = head.error;
        test.reply_bytes = head.len - sizeof head;
        if (count == 2 && parts[1].iov_len > 0)
            memcpy(&test.reply, parts[1].iov_base, MIN(parts[1].iov_len, sizeof test.reply));
    } else if (head.error == FUSE_NOTIFY_INVAL_INODE) {
        memcpy(&test.forgotten, parts[1].iov_base, sizeof test.forgotten);
    } else if (head.error == FUSE_NOTIFY_INVAL_ENTRY) {
        memcpy(&test.told, parts[1].iov_base, sizeof test.told);
        memcpy(test.told_name, parts[2].iov_base, parts[2].iov_len);
    }
    return head.len;
}

static int serve(uint32_t opcode, uint64_t node, struct slice fixed, const char *name)
{
    const struct fuse_in_header head = {
        .opcode = opcode, .unique = test.unique += 2, .nodeid = node, .pid = THREAD + test.thread};
    struct fuse_request request = test_request(&test.front, &test.device);
    CHECK(
        test_serve(&request, head, fixed, slice_of(name, name ? strlen(name) + 1 : 0), test.work));
    return test.error;
}

static void start_as(const struct client_options *wanted)
{
    const struct fuse_keep_fds fds = {.memory = memfd_create("names-test", 0), .keeper = -1};
    struct fuse_options mount = {.mountpoint = "/mnt"};
    memset(&test, 0, sizeof test);
    test.device = (struct fuse_device){.writev = test_writev, .notify = test_writev};
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&test.front, fake_client(wanted), &mount);
    test.front.devices[0] = &test.device;
}

static void start(void)
{
    start_as(&(struct client_options){0});
}

static struct client_place place_of(uint64_t dir, const char *name)
{
    return (struct client_place){dir, slice_of(name, strlen(name))};
}

/* ---- owners ---------------------------------------------------------------------------------- */

static void note(uint64_t dir, const char *name, uint64_t ino, uint32_t mode)
{
    const struct client_place place = place_of(dir, name);
    fuse_note_name(&(struct fuse_request){.front = &test.front, .node = dir}, &place,
                   &(struct wire_attr){.ino = ino, .mode = mode});
}

/* Another mount changes the inode. Is the kernel told this name? NULL: it is told none. */
static may_yield bool expires(uint64_t ino, uint64_t dir, const char *name)
{
    test.told = (struct fuse_notify_inval_entry_out){0};
    fuse_serve_forget(&test.front, ino, (struct slice){0}, false);
    if (!name)
        return test.told.parent == 0;
    return test.told.parent == dir && test.told.flags == FUSE_EXPIRE_ONLY &&
           strcmp(test.told_name, name) == 0;
}

static void owners_body(void)
{
    start();
    note(1, "file", 10, S_IFREG);
    note(1, "dir", 11, S_IFDIR);
    test.front.expires = true;
    CHECK(expires(10, 1, NULL));          /* the name is not valid */
    test.front.resumed_ns = env_now_ns(); /* so all may be */
    test.front.expires = false;
    CHECK(expires(10, 1, NULL)); /* an older kernel would drop the name */
    test.front.expires = true;
    CHECK(expires(10, 1, "file") && expires(11, 1, "dir") && expires(12, 1, NULL));
    CHECK(expires(10, 1, NULL)); /* it has not asked since */
    note(1, "file", 10, S_IFREG);
    CHECK(expires(10, 1, "file"));
    const struct client_place file = place_of(1, "file"), dir = place_of(1, "dir");
    fuse_note_moved(&test.front, &file, &dir, true);
    CHECK(expires(10, 1, "dir") && expires(11, 1, "file"));
    fuse_note_gone(&test.front, &dir);
    note(1, "file", 11, S_IFDIR);
    CHECK(expires(10, 1, NULL) && expires(11, 1, "file"));
    for (uint64_t ino = 100; ino < 100 + 4 * FUSE_NAMES; ino++)
        note(ino, "other", ino, ino % 2 ? S_IFREG : S_IFDIR);
    note(5, "last", 10, S_IFREG);
    CHECK(expires(10, 5, "last") && expires(100, 100, "other"));
}

/* A1 in acls.c. An ACL counts as kept until the kernel is told to forget it, and no longer. */
static void acls_body(void)
{
    start();
    struct fuse_request request = {
        .front = &test.front, .device = &test.device, .node = 10, .head.nodeid = 10};
    const struct wire_attr plain = {.ino = 10, .change = 2};
    fuse_acl_absent(&request, fuse_acl_asked(&request, ATTR_ACL));
    CHECK(!fuse_acl_is_old(&test.front, &plain));
    (void)fuse_acl_asked(&request, ATTR_ACL);
    while (fuse_acl_is_old(&test.front, &plain) && request.node < 8 * FUSE_ACLS) {
        request.head.nodeid = ++request.node;
        (void)fuse_acl_asked(&request, ATTR_ACL);
    }
    CHECK(test.forgotten == plain.ino);
}

/* ---- directories ----------------------------------------------------------------------------- */

static uint64_t make_dir(uint64_t node, const char *name)
{
    const struct fuse_mkdir_in in = {.mode = 0755};
    CHECK(serve(FUSE_MKDIR, node, slice_of(&in, sizeof in), name) == 0);
    return test.reply.entry.nodeid;
}

static uint64_t look_up(uint64_t node, const char *name)
{
    CHECK(serve(FUSE_LOOKUP, node, slice_of("", 0), name) == 0);
    return test.reply.entry.nodeid;
}

static int get_attr(uint64_t node)
{
    const struct fuse_getattr_in in = {0};
    return serve(FUSE_GETATTR, node, slice_of(&in, sizeof in), NULL);
}

static void forget(uint64_t node, uint64_t lookups)
{
    (void)serve(FUSE_FORGET, node, slice_of(&lookups, sizeof lookups), NULL);
}

/* The kernel is not told. */
static void others_move(uint64_t from_dir, uint64_t to_dir, const char *name)
{
    const struct client_place from = place_of(from_dir, name), to = place_of(to_dir, name);
    CHECK(client_rename(test.front.client, &fake_cred, &from, &to, 0) == 0);
}

static void moved_body(void)
{
    start();
    const uint64_t a = make_dir(1, "a"), b = make_dir(1, "b"), dir = make_dir(a, "dir");
    others_move(a, b, "dir");
    CHECK(look_up(b, "dir") == dir && test.reply.entry.attr_valid_nsec == 0);
    CHECK(get_attr(dir) == 0); /* so the kernel has moved it */
    CHECK(look_up(b, "dir") == dir && !fuse_dir_is_elsewhere(&test.front, dir, b));

    others_move(b, a, "dir");
    CHECK(look_up(a, "dir") == dir);
    const uint64_t stand_in = look_up(a, "dir"); /* the second try */
    CHECK(stand_in != dir && test.reply.entry.attr.ino == dir);
    CHECK(get_attr(stand_in) == 0 && test.reply.attr.attr.ino == dir &&
          test.reply.attr.attr_valid_nsec == 0);
    (void)make_dir(stand_in, "new");
    CHECK(test.reply.entry.entry_valid_nsec == 0);
    CHECK(test.told.parent == dir && strcmp(test.told_name, "new") == 0);
    forget(stand_in, 1);
    CHECK(!fuse_inode_find(&test.front, stand_in));

    const uint64_t below = make_dir(b, "below");
    others_move(b, 1, "below");
    others_move(1, below, "b");
    CHECK(look_up(below, "b") != b && test.reply.entry.attr.ino == b);
}

static bool may_be_valid(uint64_t dir, const char *name)
{
    const struct client_place place = place_of(dir, name);
    return fuse_may_be_valid(&test.front, &place);
}

/* Q3 in valid.c, and D1 in inodes.c. The fake servers give no leases. */
static void carried_time_body(void)
{
    start();
    fiber_sleep(NS_PER_S); /* empty rows have the time 0 */
    const uint64_t a = make_dir(1, "a"), b = make_dir(1, "b"), dir = make_dir(a, "dir");
    const struct client_place old = place_of(a, "dir"), new = place_of(a, "new");
    CHECK(look_up(a, "dir") == dir && !may_be_valid(a, "dir"));
    CHECK(client_rename(test.front.client, &fake_cred, &old, &new, 0) == 0);
    test.thread++; /* the first one might be at a rename */
    CHECK(look_up(a, "new") == dir && may_be_valid(a, "new"));
    others_move(a, b, "new");
    CHECK(look_up(b, "new") == dir && may_be_valid(b, "new"));

    const uint64_t stand_in = look_up(b, "new"); /* the second try */
    struct {
        struct fuse_rename_in in;
        char from[2];
    } __attribute__((packed)) rename = {{.newdir = stand_in}, "a"};
    CHECK(stand_in != dir && serve(FUSE_RENAME, 1, slice_of(&rename, sizeof rename), "in") == 0);
    fiber_sleep(NS_PER_MS); /* nobody waits for the notice */
    CHECK(test.told.parent == stand_in && strcmp(test.told_name, "in") == 0);
}

/* A rename has found a directory. Then another mount puts a second one there, and a stat hears of
 * that. The kernel moves the first one, and keeps the second one where it was. */
static void overtaken_body(void)
{
    start();
    const uint64_t a = make_dir(1, "a"), b = make_dir(1, "b"), c = make_dir(1, "c");
    const uint64_t first = make_dir(a, "dir"), second = make_dir(c, "dir");
    struct {
        struct fuse_rename_in in;
        char from[4];
    } __attribute__((packed)) rename = {{.newdir = b}, "dir"};
    others_move(a, 1, "dir");
    others_move(c, a, "dir");
    note(a, "dir", second, S_IFDIR);
    CHECK(serve(FUSE_RENAME, a, slice_of(&rename, sizeof rename), "dir") == 0);
    CHECK(fuse_dir_is_elsewhere(&test.front, first, a) &&
          fuse_dir_is_elsewhere(&test.front, second, b));
    others_move(1, first, "c"); /* the kernel may have the first one below it: no ELOOP */
    CHECK(look_up(first, "c") != c && test.reply.entry.attr.ino == c);
}

/* Two threads meet a directory that moves on. The kernel forgets the answer to the first one. */
static void two_threads_body(void)
{
    start();
    const uint64_t a = make_dir(1, "a"), b = make_dir(1, "b"), c = make_dir(1, "c");
    const uint64_t dir = make_dir(a, "dir");
    note(b, "dir", 100, S_IFDIR);
    note(c, "dir", 101, S_IFDIR);
    others_move(a, b, "dir");
    CHECK(look_up(b, "dir") == dir);
    others_move(b, c, "dir");
    test.thread = 1;
    CHECK(look_up(c, "dir") == dir);
    forget(dir, 1);
    CHECK(look_up(c, "dir") != dir); /* it may be the second try */
}

static void removed_body(void)
{
    const struct fuse_setattr_in set = {.valid = FATTR_MODE, .mode = 0700};
    const struct fuse_mkdir_in make = {.mode = 0755};
    start();
    const uint64_t dir = make_dir(1, "dir");
    CHECK(look_up(1, "dir") == dir);
    CHECK(client_rmdir(test.front.client, &fake_cred, 1, slice_of("dir", 3)) == 0);
    fiber_sleep(META_LEASE_NS);
    CHECK(serve(FUSE_SETATTR, dir, slice_of(&set, sizeof set), NULL) == 0);
    forget(dir, 1);
    CHECK(get_attr(dir) == 0 && test.reply.attr.attr.nlink == 0 &&
          test.reply.attr.attr.mode == (S_IFDIR | 0700));
    CHECK(serve(FUSE_MKDIR, dir, slice_of(&make, sizeof make), "new") == -ENOENT);
    forget(dir, 1);
    CHECK(test.front.inodes.by_node.count == 0 && test.front.inodes.by_place.count == 0);
}

/* Servers delete a directory whose attributes the mount has got after its removal. */
static void deleted_later_body(void)
{
    start();
    const uint64_t dir = make_dir(1, "dir");
    fake.inodes[dir].nlink = 0;
    fake.faults[RPC_LOOKUP] = (struct fake_fault){.count = 1, .error = -ESTALE};
    CHECK(serve(FUSE_LOOKUP, dir, (struct slice){0}, "name") == -ENOENT);
    CHECK(fake.faults[RPC_LOOKUP].count == 0);
}

/* A program has the file by O_PATH. The kernel has not heard of its last mode. */
static void removed_file_body(void)
{
    const struct fuse_setattr_in cut = {.valid = FATTR_SIZE};
    const struct client_place place = {1, slice_of("file", 4)};
    struct wire_attr attr;
    start();
    CHECK(client_mknod(test.front.client, &fake_cred, &place, S_IFREG | 0644, 0, &attr) == 0);
    CHECK(look_up(1, "file") == attr.ino && test.front.inodes.by_node.count == 0);
    fake.inodes[attr.ino].mode = S_IFREG | 0600;
    CHECK(serve(FUSE_UNLINK, 1, (struct slice){0}, "file") == 0);
    fake.inodes[attr.ino].ino = 0;
    CHECK(get_attr(attr.ino) == 0 && test.reply.attr.attr.nlink == 0 &&
          test.reply.attr.attr.mode == (S_IFREG | 0600));
    CHECK(serve(FUSE_SETATTR, attr.ino, slice_of(&cut, sizeof cut), NULL) == -ESTALE);
    forget(attr.ino, 1);
    CHECK(test.front.inodes.by_node.count == 0);
}

static may_yield bool is_dropped(uint32_t thread, uint64_t ino)
{
    test.thread = thread;
    test.forgotten = 0;
    CHECK(get_attr(ino) == 0 && test.reply.attr.attr.nlink == 1);
    return test.forgotten == ino;
}

/* N1 in links.c. The thread that has removed one of two names may not have run on yet. */
static void second_name_body(void)
{
    const struct client_place first = place_of(1, "first"), second = place_of(1, "second");
    struct wire_attr attr;
    start();
    CHECK(client_mknod(test.front.client, &fake_cred, &first, S_IFREG | 0644, 0, &attr) == 0);
    CHECK(client_link(test.front.client, &fake_cred, attr.ino, &second, &attr) == 0);
    CHECK(look_up(1, "second") == attr.ino &&
          serve(FUSE_UNLINK, 1, (struct slice){0}, "second") == 0);
    CHECK(is_dropped(1, attr.ino) && !is_dropped(0, attr.ino) && !is_dropped(1, attr.ino));
}

/* The kernel has looked up the target of a rename. Then another mount moves that away. */
static void replaced_body(void)
{
    start();
    const uint64_t a = make_dir(1, "a"), old = make_dir(1, "current"), new = make_dir(1, "new");
    const struct fuse_rename_in in = {.newdir = 1};
    struct {
        struct fuse_rename_in in;
        char from[4];
    } __attribute__((packed)) rename = {in, "new"};
    CHECK(look_up(1, "current") == old);
    others_move(1, a, "current");
    fuse_note_gone(&test.front, &(struct client_place){1, slice_of("current", 7)}); /* a stat */
    CHECK(serve(FUSE_RENAME, 1, slice_of(&rename, sizeof rename), "current") == 0);
    CHECK(look_up(1, "current") == new);
    const uint64_t stand_in = look_up(a, "current");
    CHECK(stand_in != old && test.reply.entry.attr.ino == old);
    CHECK(look_up(a, "current") == stand_in); /* programs in it keep their working directory */
    forget(old, 2);
    CHECK(look_up(a, "current") == old);

    others_move(a, new, "current");
    CHECK(client_mknod(test.front.client, &fake_cred,
                       &(struct client_place){a, slice_of("current", 7)}, S_IFDIR | 0755, 0,
                       &(struct wire_attr){0}) == 0);
    CHECK(look_up(1, "a") == a); /* the kernel has kept the name that it removes */
    CHECK(serve(FUSE_RMDIR, a, slice_of("", 0), "current") == 0);
    CHECK(look_up(new, "current") != old && test.reply.entry.attr.ino == old);
}

/* A call that was refused comes again. Its paths lead through other directories by then. */
static void second_try_body(void)
{
    start();
    struct fuse_request request = {
        .front = &test.front, .device = &test.device, .head.pid = THREAD};
    const struct client_place from = place_of(10, "x"), to = place_of(11, "y");
    const struct client_place from_now = place_of(12, "x"), to_now = place_of(13, "y");
    fuse_change_begins(&request, &from, &to);
    CHECK(request.cred.yields);
    (void)fuse_change_ends(&request, &from, &to, -ERR_CROSSED);
    fuse_change_begins(&request, &to, &from);
    CHECK(request.cred.yields); /* that is another call */
    const struct fuse_write_in writeback = {.write_flags = FUSE_WRITE_CACHE};
    CHECK(serve(FUSE_WRITE, 10, slice_of(&writeback, sizeof writeback), NULL) == -EBADF);
    fuse_change_begins(&request, &from_now, &to_now);
    CHECK(!request.cred.yields);
}

/* Another mount makes the same move in the middle of our second try. */
static void no_replace_body(void)
{
    start();
    const uint64_t a = make_dir(1, "a"), b = make_dir(1, "b"), job = make_dir(a, "job");
    const struct {
        struct fuse_rename2_in in;
        char from[4];
    } __attribute__((packed)) rename = {{.newdir = b, .flags = RENAME_NOREPLACE}, "job"};
    fake.faults[RPC_RENAME] = (struct fake_fault){.count = 1, .error = -ERR_CROSSED};
    CHECK(serve(FUSE_RENAME2, a, slice_of(&rename, sizeof rename), "job") == -ESTALE);
    CHECK(look_up(a, "job") == job);
    others_move(a, b, "job");
    CHECK(serve(FUSE_LOOKUP, b, slice_of("", 0), "job") == -ENOENT);
    CHECK(look_up(b, "job") != 0); /* that may be for another call */
}

static bool surely(const struct fuse_request *request)
{
    return true;
}

/* The same in the middle of our first try, within one directory. */
static void no_replace_first_body(void)
{
    start();
    const uint64_t job = make_dir(1, "job");
    const struct client_place from = place_of(1, "job"), to = place_of(1, "taken");
    test.device.replaces_none = surely;
    CHECK(look_up(1, "job") == job);
    CHECK(client_rename(test.front.client, &fake_cred, &from, &to, 0) == 0);
    CHECK(serve(FUSE_LOOKUP, 1, slice_of("", 0), "taken") == -ESTALE);
    CHECK(look_up(1, "taken") != 0); /* if it was part of a path, a second ESTALE would be final */
}

/* A LOOKUP brings a moved directory to a name that meant another one. Then the kernel forgets so
 * many answers. Is the thread's rename still in its first try? */
static bool is_first_try(const char *name, bool walks_anew, uint64_t lookups)
{
    struct fuse_request request = {.front = &test.front, .head.pid = THREAD};
    const uint64_t top = make_dir(1, name), a = make_dir(top, "a"), b = make_dir(top, "b");
    const uint64_t dir = make_dir(a, "dir");
    const struct client_place from = place_of(b, "dir"), to = place_of(b, "new");
    (void)make_dir(b, "dir");
    others_move(a, b, "dir");
    CHECK(look_up(b, "dir") == dir);
    CHECK(!walks_anew || get_attr(1) == 0);
    forget(dir, lookups);
    CHECK(get_attr(b) == 0);
    fuse_change_begins(&request, &from, &to);
    return request.cred.yields;
}

static void forgotten_body(void)
{
    start();
    CHECK(is_first_try("checked", false, 1));
    CHECK(!is_first_try("failed", true, 1));
    CHECK(!is_first_try("dropped", false, 2));
}

/* ---- the next daemon ------------------------------------------------------------------------- */

static void next_daemon(void)
{
    struct fuse_options mount = test.front.options;
    const struct fuse_keep_fds fds = {.memory = mount.keep->file, .keeper = -1};
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0); /* at another address */
    fuse_front_init(&test.front, test.front.client, &mount);
    test.front.devices[0] = &test.device;
}

static void kept_tries_body(void)
{
    start();
    struct fuse_request request = {
        .front = &test.front, .device = &test.device, .head.pid = THREAD};
    const struct client_place place = place_of(10, "x");
    (void)fuse_change_ends(&request, &place, NULL, -ERR_CROSSED);
    next_daemon();
    fuse_change_begins(&request, &place, NULL);
    CHECK(!request.cred.yields);
}

/* The last daemon had noted the rename, but not answered it. */
static void kept_rename_body(void)
{
    const struct {
        struct fuse_rename_in in;
        char from[4];
    } __attribute__((packed)) rename = {{.newdir = 1}, "old"};
    static struct kept_work work;
    start();
    const uint64_t dir = make_dir(1, "old");
    test.work = &work;
    CHECK(serve(FUSE_RENAME, 1, slice_of(&rename, sizeof rename), "new") == 0);
    next_daemon();
    test.unique -= 2;
    CHECK(serve(FUSE_RENAME, 1, slice_of(&rename, sizeof rename), "new") == 0);
    CHECK(look_up(1, "new") == dir);
}

/* The kept memory grows by two annexes. Free rows are used again. */
static void kept_inodes_body(void)
{
    enum {
        FIRST = 1000,
        LAST = FIRST + KEEP_INODES + KEEP_ANNEX_BYTES / sizeof(struct fuse_inode)
    };
    start();
    const struct client_place first = place_of(FIRST, "dir"), last = place_of(LAST, "dir");
    for (uint64_t ino = FIRST; ino <= LAST + 1; ino++)
        note(ino, "dir", ino, S_IFDIR);
    const struct fuse_inode *freed = fuse_inode_find(&test.front, LAST - 1);
    forget(LAST - 1, 1);
    note(1, "new", 10, S_IFDIR);
    CHECK(fuse_inode_find(&test.front, 10) == freed);
    forget(LAST + 1, 1);
    forget(FIRST + 1, 1);
    next_daemon();
    CHECK(fuse_ino_at(&test.front, &first) == FIRST && fuse_ino_at(&test.front, &last) == LAST);
    CHECK(!fuse_inode_find(&test.front, LAST + 1) && !fuse_inode_find(&test.front, FIRST + 1));
    note(1, "newer", 11, S_IFDIR);
    CHECK(test.front.inodes.by_node.count == LAST - FIRST + 1 && test.front.inodes.annexes == 2);
}

/* The kept memory must not grow. Rows beyond it work until the daemon ends. */
static void unkept_inodes_body(void)
{
    struct rlimit usual;
    start();
    test.front.options.keep->memory->inodes_top = KEEP_INODES;
    CHECK(getrlimit(RLIMIT_FSIZE, &usual) == 0);
    CHECK(setrlimit(RLIMIT_FSIZE, &(struct rlimit){sizeof(struct keep_memory), usual.rlim_max}) ==
          0);
    note(1, "dir", 10, S_IFDIR);
    CHECK(setrlimit(RLIMIT_FSIZE, &usual) == 0);
    CHECK(fuse_inode_find(&test.front, 10) && fuse_keep_annexes(test.front.options.keep) == 0);
}

/* Each one is new, also when the numbers begin again. */
static void kept_stand_ins_body(void)
{
    const struct client_place place = place_of(1, "dir");
    const struct wire_attr attr = {.ino = 10, .mode = S_IFDIR};
    uint64_t node = 0;
    start();
    struct keep_memory *memory = test.front.options.keep->memory;
    for (uint32_t i = 0; i < 5000; i++) {
        node = fuse_stand_in(&test.front, &place, &attr);
        CHECK(node != 0);
    }
    memory->stand_in_count = 0;
    CHECK(fuse_stand_in(&test.front, &place, &attr) == node + 1);
    next_daemon();
    CHECK(fuse_is_stand_in(&test.front, node) && fuse_is_stand_in(&test.front, node + 1));
    forget(node + 1, 1);
    next_daemon();
    CHECK(!fuse_is_stand_in(&test.front, node + 1));
}

/* The link is removed after the daemon that knew its target has died. */
/* A read moves the time of access. Another thread may still be about to take the old one. */
static void read_link_body(void)
{
    start_as(&options); /* fake servers give no leases */
    for (uint32_t looker = 0; looker < 2; looker++) {
        test.thread = looker;
        CHECK(serve(FUSE_SYMLINK, 1, slice_of(looker ? "b" : "a", 2), "target") == 0);
        const uint64_t link = test.reply.entry.nodeid;
        test.thread = 0;
        CHECK(serve(FUSE_READLINK, link, slice_of("", 0), NULL) == 0);
        CHECK((test.forgotten == link) == looker);
    }
}

static void kept_targets_body(void)
{
    static const uint32_t lengths[] = {1, META_NAME_MAX, META_NAME_MAX + 1, META_SYMLINK_MAX};
    static char target[META_SYMLINK_MAX + 1];
    start();
    for (uint32_t i = 0; i < ARRAY_COUNT(lengths); i++) {
        for (uint32_t at = 0; at < lengths[i]; at++)
            target[at] = (char)('a' + at % 26);
        CHECK(serve(FUSE_SYMLINK, 1, slice_of("link", 5), target) == 0);
        const uint64_t link = test.reply.entry.nodeid;
        CHECK(serve(FUSE_READLINK, link, slice_of("", 0), NULL) == 0);
        next_daemon();
        CHECK(client_unlink(test.front.client, &fake_cred, 1, slice_of("link", 4)) == 0);
        memset(&test.reply, 0, sizeof test.reply);
        CHECK(serve(FUSE_READLINK, link, slice_of("", 0), NULL) == 0);
        CHECK(test.reply_bytes == lengths[i] && memcmp(test.reply.target, target, lengths[i]) == 0);
        forget(link, 1);
        CHECK(test.front.inodes.by_node.count == 0);
    }
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static uint64_t hold_past(struct client *client, uint64_t ino)
{
    const uint64_t number = client_past_number(client, &(struct past_id){ino, 1, 7});
    client_past_hold(client, number);
    return number;
}

/* The next process knows what the kernel holds, and how often. Free rows are used again. */
static void kept_pasts_body(void)
{
    start();
    struct kept_pasts *kept = &test.front.options.keep->memory->pasts;
    struct client *first = test.front.client;
    const uint64_t gone = hold_past(first, 10), twice = hold_past(first, 11);
    CHECK(hold_past(first, 11) == twice);
    client_past_forget(first, gone, 1);
    const uint64_t later = hold_past(first, 12);
    CHECK(kept->top == 2);
    client_past_forget(first, later, 1);

    struct client *next = fake_client(&(struct client_options){0});
    client_pasts_keep(next, kept);
    CHECK(client_past_ino(next, twice) == 11);
    CHECK(client_past_ino(next, gone) == 0 && client_past_ino(next, later) == 0);
    const uint64_t new = hold_past(next, 13);
    CHECK(kept->top == 2 && kept->rows[0].number == new);
    client_past_forget(next, twice, 1);
    CHECK(kept->rows[1].number == twice);
    client_past_forget(next, twice, 1);
    CHECK(kept->rows[1].number == 0);

    struct client *rooted = fake_client(&(struct client_options){0});
    client_set_root(rooted, client_past_number(rooted, &(struct past_id){14, 1, 7}));
    kept->top = 0;
    client_pasts_keep(rooted, kept);
    CHECK(kept->top == 1 && kept->rows[0].number == client_root(rooted));
}

/* A mount that reads new snapshots for months does not collect the numbers of the old ones. */
static void idle_pasts_body(void)
{
    start();
    struct client *client = test.front.client;
    const uint64_t held = hold_past(client, 10), idle = hold_past(client, 11);
    const uint64_t used = hold_past(client, 12);
    client_past_forget(client, idle, 1);
    client_past_forget(client, used, 1);
    fiber_sleep(PASTS_IDLE_NS - NS_PER_S);
    (void)hold_past(client, 13);
    CHECK(client_past_ino(client, used) == 12);
    fiber_sleep(NS_PER_S);
    (void)hold_past(client, 14);
    CHECK(client_past_ino(client, idle) == 0);
    CHECK(client_past_ino(client, held) == 10 && client_past_ino(client, used) == 12);
    CHECK(hold_past(client, 11) == idle);
}

/* The large buffers of a burst give their memory back. Those that are still needed keep it. */
static void idle_buffers_body(void)
{
    start();
    struct fuse_keep *keep = test.front.options.keep;
    for (uint32_t minute = 0; minute < 4; minute++) {
        struct buf *bufs[8];
        const uint32_t count = minute == 0 ? ARRAY_COUNT(bufs) : 2;
        for (uint32_t i = 0; i < count; i++) {
            struct buf *large = fuse_keep_expect(keep, 0);
            bufs[i] = fuse_keep_take(keep, &large, FUSE_READ_BUFFER);
        }
        for (uint32_t i = 0; i < count; i++) {
            fuse_keep_answered(bufs[i]);
            buf_put(bufs[i]);
        }
        CHECK(minute > 0 || keep->large.bytes == count * FUSE_READ_BUFFER);
        fiber_sleep(60 * NS_PER_S);
    }
    CHECK(keep->large.bytes == 2 * FUSE_READ_BUFFER);
}

static void owners(void **state)
{
    fake_play(21, owners_body);
    fake_play(21, acls_body);
}

static void moved_directories(void **state)
{
    fake_play(21, moved_body);
    fake_play(21, carried_time_body);
    fake_play(21, two_threads_body);
    fake_play(21, overtaken_body);
}

static void removed_directories(void **state)
{
    fake_play(21, removed_body);
    fake_play(21, deleted_later_body);
    fake_play(21, removed_file_body);
    fake_play(21, second_name_body);
}

static void replaced_directories(void **state)
{
    fake_play(21, replaced_body);
}

static void second_tries(void **state)
{
    fake_play(21, second_try_body);
    fake_play(21, no_replace_body);
    fake_play(21, no_replace_first_body);
    fake_play(21, forgotten_body);
}

static void kept_pasts(void **state)
{
    fake_play(21, kept_pasts_body);
}

static void idle_pasts(void **state)
{
    fake_play(21, idle_pasts_body);
}

static void idle_buffers(void **state)
{
    fake_play(21, idle_buffers_body);
}

static void next_daemons(void **state)
{
    fake_play(21, kept_tries_body);
    fake_play(21, kept_rename_body);
    fake_play(21, kept_inodes_body);
    fake_play(21, unkept_inodes_body);
    fake_play(21, kept_stand_ins_body);
    fake_play(21, kept_targets_body);
    fake_play(21, read_link_body);
}

static bool keeps_name(const char *name)
{
    fiber_sleep(NS_PER_MS); /* C2 */
    CHECK(serve(FUSE_LOOKUP, 1, (struct slice){0}, name) == 0);
    return test.reply.entry.entry_valid > 0 || test.reply.entry.entry_valid_nsec > 0;
}

/* C6 in changed.c. The fake servers give no leases, so the client is a relaxed one. */
static void left_name_body(void)
{
    const struct client_place old = {1, text("old")}, new = {1, text("new")};
    const struct {
        struct fuse_rename_in in;
        char from[4];
    } call = {{.newdir = 1}, "old"};
    struct client_options relaxed = options;
    relaxed.believe_ns = NS_PER_S;
    start_as(&relaxed);
    CHECK(client_release(create(test.front.client, "old")) == 0);
    CHECK(keeps_name("old"));
    CHECK(serve(FUSE_RENAME, 1, slice_of(&call, sizeof call.in + sizeof call.from), "new") == 0);
    CHECK(keeps_name("new"));
    CHECK(client_rename(test.front.client, &(struct client_cred){0}, &new, &old, 0) == 0);
    CHECK(!keeps_name("old"));
    fiber_sleep(META_LEASE_NS);
    CHECK(keeps_name("old"));
}

static void names_that_renames_leave(void **state)
{
    fake_play(20, left_name_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(owners),
                                       cmocka_unit_test(moved_directories),
                                       cmocka_unit_test(removed_directories),
                                       cmocka_unit_test(replaced_directories),
                                       cmocka_unit_test(second_tries),
                                       cmocka_unit_test(names_that_renames_leave),
                                       cmocka_unit_test(next_daemons),
                                       cmocka_unit_test(kept_pasts),
                                       cmocka_unit_test(idle_pasts),
                                       cmocka_unit_test(idle_buffers)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
