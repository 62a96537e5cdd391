/* SPDX-License-Identifier: MIT */
/* Goal: the kernel's bytes are understood, ours are what the kernel expects, and malformed ones
 * are refused.
 * Method: requests and replies as bytes, with a client on fake servers behind them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/random.h"
#include "client/fake_server_test.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

/* ---- a device that remembers what was written to it ---------------------------------------- */

struct test_device {
    struct fuse_device device;
    uint8_t reply[2 << 20];
    size_t reply_bytes;
    uint32_t replies;
    uint32_t notes; /* messages that answer nothing */
    int64_t result;
};

static struct test_device device;
static struct fuse_front front;

static int64_t test_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    if (head.unique == 0) {
        device.notes++;
        return head.len;
    }
    device.replies++;
    device.reply_bytes = 0;
    for (int i = 0; i < count; i++) {
        assert(device.reply_bytes + parts[i].iov_len <= sizeof device.reply);
        if (parts[i].iov_len)
            memcpy(device.reply + device.reply_bytes, parts[i].iov_base, parts[i].iov_len);
        device.reply_bytes += parts[i].iov_len;
    }
    return device.result ? device.result : (int64_t)device.reply_bytes;
}

static void test_describe(void *context, const struct fuse_load *load, char *text)
{
    (void)snprintf(text, FUSE_DESCRIPTION_MAX, "%u at all", load->requests);
}

static void front_start(void)
{
    const struct client_options options = {.believe_ns = 1500 * NS_PER_MS};
    memset(&device, 0, sizeof device); /* a literal would not fit on the fiber's stack */
    device.device.writev = device.device.notify = test_writev;
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options fuse_options = {.mountpoint = "/mnt", .describe = test_describe};
    CHECK(fuse_keep_open(&fds, &fuse_options.keep) == 0);
    fuse_front_init(&front, fake_client(&options), &fuse_options);
    front.devices[0] = &device.device;
}

/* ---- requests ------------------------------------------------------------------------------ */

struct call {
    uint32_t opcode;
    uint64_t nodeid;
    struct slice parts[3];
};

static void serve_bytes(const void *bytes, uint32_t count)
{
    struct fuse_request request = test_request(&front, &device.device);
    struct buf *buf = buf_new(count);
    memcpy(buf->data, bytes, count);
    device.replies = 0;
    device.reply_bytes = 0;
    (void)test_serve_buf(&request, buf, count, NULL); /* callers count the replies */
}

/* The error of the reply (0 or -errno); 1: no reply. */
static int serve(const struct call *call)
{
    static uint8_t bytes[FUSE_READ_BUFFER];
    struct writer writer;
    struct fuse_in_header head = {
        .opcode = call->opcode,
        .unique = 99,
        .nodeid = call->nodeid,
        .uid = 1000,
        .gid = 1000,
    };
    writer_init(&writer, bytes, sizeof bytes);
    writer_put(&writer, &head, sizeof head);
    for (uint32_t i = 0; i < ARRAY_COUNT(call->parts); i++)
        writer_put(&writer, call->parts[i].data, call->parts[i].bytes);
    head.len = (uint32_t)writer_bytes(&writer);
    memcpy(bytes, &head, sizeof head);
    serve_bytes(bytes, head.len);
    if (device.replies == 0)
        return 1;
    struct fuse_out_header out;
    memcpy(&out, device.reply, sizeof out);
    CHECK(device.replies == 1 && out.len == device.reply_bytes && out.unique == 99);
    CHECK(out.error == 0 || device.reply_bytes == sizeof out);
    return out.error;
}

#define OF(value) slice_of(&(value), sizeof(value))

static struct slice string(const char *text)
{
    return slice_of(text, strlen(text) + 1);
}

static void reply_copy(void *out, size_t bytes)
{
    CHECK(device.reply_bytes == sizeof(struct fuse_out_header) + bytes);
    memcpy(out, device.reply + sizeof(struct fuse_out_header), bytes);
}

/* ---- layout ---------------------------------------------------------------------------------- */

static void attr_layout_body(void)
{
    front_start();
    struct wire_attr attr = {.ino = 0x0102030405060708,
                             .size = 9,
                             .blocks = 8,
                             .mode = 0100644,
                             .nlink = 2,
                             .uid = 3,
                             .gid = 4,
                             .rdev = 5,
                             .atime = file_time_of((struct timespec){-1, 999999999}),
                             .mtime = file_time_at(1000000007),
                             .ctime = file_time_at(0)};
    struct fuse_entry_out entry;
    struct fuse_request request = {.front = &front, .begun_ns = env_now_ns()};
    fuse_entry_encode(&request, slice_of("a", 1), &attr, &entry);
    const uint8_t expect[] = {
        8,    7,    6,    5,    4,    3,    2,    1,    0, 0, 0, 0,
        0,    0,    0,    0, /* node id, generation */
        1,    0,    0,    0,    0,    0,    0,    0,    1, 0, 0, 0,
        0,    0,    0,    0, /* nine tenths of 1.5 s for the name and for attributes: */
        0x80, 0x93, 0xdc, 0x14, 0x80, 0x93, 0xdc, 0x14, /* 350000000 ns each */
        8,    7,    6,    5,    4,    3,    2,    1,    9, 0, 0, 0,
        0,    0,    0,    0,                            /* ino, size */
        8,    0,    0,    0,    0,    0,    0,    0,    /* blocks */
        0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, /* atime: -1 s ... */
        1,    0,    0,    0,    0,    0,    0,    0,    0, 0, 0, 0,
        0,    0,    0,    0,                                        /* mtime, ctime */
        0xff, 0xc9, 0x9a, 0x3b, 7,    0,    0,    0,    0, 0, 0, 0, /* ... and 999999999 ns; 7; 0 */
        0xa4, 0x81, 0,    0,    2,    0,    0,    0,    3, 0, 0, 0, /* mode, nlink, uid */
        4,    0,    0,    0,    5,    0,    0,    0,    0, 0, 2, 0,
        0,    0,    0,    0, /* gid, rdev, 128 KiB, flags */
    };
    CHECK(sizeof expect == sizeof entry && memcmp(expect, &entry, sizeof entry) == 0);
}

static void init_body(void)
{
    front_start();
    struct fuse_init_in in = {7, 45, 131072, 0xffffffff};
    uint8_t rest[48] = {FUSE_DIRECT_IO_ALLOW_MMAP}; /* flags2, and what newer kernels send along */
    CHECK(serve(&(struct call){FUSE_INIT, 0, {OF(in), OF(rest)}}) == 0);
    struct fuse_init_out out;
    reply_copy(&out, sizeof out);
    CHECK(out.major == 7 && out.minor == 38 && out.max_write == 1 << 20 && out.max_pages == 256);
    CHECK(out.flags & FUSE_HANDLE_KILLPRIV_V2 && !(out.flags & FUSE_ATOMIC_O_TRUNC));
    CHECK(!(out.flags & 1u << 16)); /* writeback cache */
    CHECK(out.flags & FUSE_POSIX_ACL && out.flags & FUSE_DONT_MASK);
    CHECK(out.flags & FUSE_POSIX_LOCKS && out.flags & FUSE_FLOCK_LOCKS);
    CHECK(front.started && front.direct_maps && out.flags2 == FUSE_DIRECT_IO_ALLOW_MMAP);
    in.flags = 0;
    CHECK(serve(&(struct call){FUSE_INIT, 0, {OF(in)}}) == 0);
    reply_copy(&out, sizeof out);
    CHECK(out.flags == 0); /* so SETXATTR comes in its short form */
    CHECK(serve(&(struct call){FUSE_SETXATTR, 1, {OF((uint64_t){0}), string("user.k")}}) == 0);
    in.minor = 30;
    CHECK(serve(&(struct call){FUSE_INIT, 0, {OF(in)}}) == -EPROTO && front.result == -EPROTO);
}

/* ---- a file's life --------------------------------------------------------------------------- */

struct created {
    struct fuse_entry_out entry;
    struct fuse_open_out open;
};

static struct created create(const char *name)
{
    struct created created = {0};
    struct fuse_create_in in = {.flags = O_CREAT | O_RDWR, .mode = S_IFREG | 0644};
    CHECK(serve(&(struct call){FUSE_CREATE, 1, {OF(in), string(name)}}) == 0);
    reply_copy(&created, sizeof created);
    return created;
}

static int write_file(const struct created *file, uint64_t offset, const void *bytes, uint32_t size)
{
    struct fuse_write_in in = {.fh = file->open.fh, .offset = offset, .size = size};
    return serve(&(struct call){FUSE_WRITE, file->entry.nodeid, {OF(in), slice_of(bytes, size)}});
}

static bool read_file(const struct created *file, uint64_t offset, uint32_t size,
                      const void *expect, size_t expect_bytes)
{
    struct fuse_read_in in = {.fh = file->open.fh, .offset = offset, .size = size};
    if (serve(&(struct call){FUSE_READ, file->entry.nodeid, {OF(in)}}) != 0)
        return false;
    return device.reply_bytes == 16 + expect_bytes &&
           memcmp(device.reply + 16, expect, expect_bytes) == 0;
}

/* Closes are told together, some milliseconds later. */
static bool opens_are_none(void)
{
    fiber_sleep(30 * NS_PER_MS);
    return fake.opens == 0;
}

static int release(const struct created *file)
{
    struct fuse_release_in in = {.fh = file->open.fh};
    return serve(&(struct call){FUSE_RELEASE, file->entry.nodeid, {OF(in)}});
}

static const struct fuse_setattr_in cut = {.valid = FATTR_SIZE};

static void file_body(void)
{
    static uint8_t bytes[FUSE_IO_MAX];
    front_start();
    for (uint32_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (uint8_t)(i * 11 + (i >> 9));
    struct created file = create("file");
    CHECK(file.entry.nodeid == file.entry.attr.ino && file.entry.attr.mode == (S_IFREG | 0644));
    CHECK(write_file(&file, 0, "abc", 3) == 0);
    struct fuse_write_out wrote;
    reply_copy(&wrote, sizeof wrote);
    CHECK(wrote.size == 3);
    CHECK(read_file(&file, 0, 4096, "abc", 3));
    CHECK(write_file(&file, 100, bytes, sizeof bytes) == 0);
    CHECK(read_file(&file, 100, sizeof bytes, bytes, sizeof bytes));
    CHECK(fake.wrong_crcs == 0);
    struct fuse_flush_in flush = {.fh = file.open.fh};
    CHECK(serve(&(struct call){FUSE_FLUSH, file.entry.nodeid, {OF(flush)}}) == 0);
    struct fuse_fsync_in fsync = {.fh = file.open.fh};
    CHECK(serve(&(struct call){FUSE_FSYNC, file.entry.nodeid, {OF(fsync)}}) == 0);
    CHECK(fake.calls[RPC_SYNC] == 1 && fake.calls[RPC_OBJ_SYNC] > 0);
    struct fuse_fallocate_in space = {.fh = file.open.fh, .offset = 0, .length = 2 * MIB};
    CHECK(serve(&(struct call){FUSE_FALLOCATE, file.entry.nodeid, {OF(space)}}) == -ENOSPC);
    fake.free_bytes = 10 * MIB;
    CHECK(serve(&(struct call){FUSE_FALLOCATE, file.entry.nodeid, {OF(space)}}) == 0);
    CHECK(fake.inodes[file.entry.nodeid].size == 2 * MIB);
    space.mode = 8; /* collapse */
    CHECK(serve(&(struct call){FUSE_FALLOCATE, file.entry.nodeid, {OF(space)}}) == -EOPNOTSUPP);
    /* O_TRUNC comes after the open; the kernel drops the pages by itself */
    struct fuse_open_in open = {.flags = O_RDWR};
    struct fuse_open_out opened;
    CHECK(serve(&(struct call){FUSE_OPEN, file.entry.nodeid, {OF(open)}}) == 0);
    reply_copy(&opened, sizeof opened);
    CHECK(serve(&(struct call){FUSE_SETATTR, file.entry.nodeid, {OF(cut)}}) == 0);
    CHECK(fake.inodes[file.entry.nodeid].size == 0);
    open.flags = O_RDONLY;
    struct fuse_open_out again;
    CHECK(serve(&(struct call){FUSE_OPEN, file.entry.nodeid, {OF(open)}}) == 0);
    reply_copy(&again, sizeof again);
    CHECK(again.open_flags & FOPEN_KEEP_CACHE);
    CHECK(opened.fh != file.open.fh && fake.opens == 3);
    /* another client changed it: the kernel's attributes and pages are old; then not again */
    fake.inodes[file.entry.nodeid].change += 2; /* it took the write lease first */
    fake.inodes[file.entry.nodeid].flags &= ~(uint32_t)ATTR_WRITER;
    uint32_t notes = device.notes;
    struct created third = file, fourth = file;
    CHECK(serve(&(struct call){FUSE_OPEN, file.entry.nodeid, {OF(open)}}) == 0);
    reply_copy(&third.open, sizeof third.open);
    CHECK(device.notes == notes + 1 && !(third.open.open_flags & FOPEN_KEEP_CACHE));
    CHECK(serve(&(struct call){FUSE_OPEN, file.entry.nodeid, {OF(open)}}) == 0);
    reply_copy(&fourth.open, sizeof fourth.open);
    CHECK(device.notes == notes + 1);
    /* it is open for writing, too, and we do not have the write lease (H7 in client/held_open.c) */
    CHECK(!(fourth.open.open_flags & FOPEN_KEEP_CACHE));
    CHECK(release(&third) == 0 && release(&fourth) == 0);
    CHECK(release(&file) == 0);
    CHECK(release(&file) == -EBADF); /* a handle is valid once */
    CHECK(!read_file(&file, 0, 10, "", 0));
    file.open = opened;
    CHECK(read_file(&file, 0, 10, "", 0));
    CHECK(release(&file) == 0);
    file.open = again;
    CHECK(release(&file) == 0 && opens_are_none());
    /* the caller was killed before the answer: not an open file for ever */
    device.result = -ENOENT;
    CHECK(serve(&(struct call){FUSE_OPEN, file.entry.nodeid, {OF(open)}}) == 0);
    CHECK(opens_are_none());
    device.result = 0;
    /* replaced by another client: look the name up again */
    fake.inodes[file.entry.nodeid].nlink = 0;
    CHECK(serve(&(struct call){FUSE_OPEN, file.entry.nodeid, {OF(open)}}) == -ESTALE);
    CHECK(opens_are_none());
}

/* O_DSYNC is up to the kernel, but not of direct I/O, as with O_APPEND. */
static void synced_body(void)
{
    front_start();
    struct created file = create("file");
    struct fuse_write_in write = {.fh = file.open.fh, .size = 3, .flags = O_DSYNC};
    const struct call synced = {FUSE_WRITE, file.entry.nodeid, {OF(write), slice_of("end", 3)}};
    CHECK(serve(&synced) == 0 && fake.calls[RPC_SYNC] == 0);
    struct fuse_open_in open = {.flags = O_WRONLY | O_APPEND};
    struct fuse_open_out opened;
    CHECK(serve(&(struct call){FUSE_OPEN, file.entry.nodeid, {OF(open)}}) == 0);
    reply_copy(&opened, sizeof opened);
    write.fh = opened.fh;
    CHECK(serve(&synced) == 0 && fake.calls[RPC_SYNC] == 1);
}

static void copied_body(void)
{
    static uint8_t bytes[6000];
    front_start();
    memset(bytes, 7, sizeof bytes);
    struct created from = create("from"), to = create("to");
    CHECK(write_file(&from, 0, bytes, sizeof bytes) == 0);
    fake.inodes[to.entry.nodeid].mode |= S_ISUID;
    struct fuse_open_in open = {.flags = O_WRONLY | O_DSYNC};
    struct fuse_open_out opened;
    CHECK(serve(&(struct call){FUSE_OPEN, to.entry.nodeid, {OF(open)}}) == 0);
    reply_copy(&opened, sizeof opened);
    struct fuse_copy_file_range_in in = {.fh_in = from.open.fh,
                                         .off_in = 10,
                                         .nodeid_out = to.entry.nodeid,
                                         .fh_out = to.open.fh,
                                         .len = UINT64_MAX};
    const struct call copy = {FUSE_COPY_FILE_RANGE, from.entry.nodeid, {OF(in)}};
    CHECK(serve(&copy) == 0 && fake.calls[RPC_SYNC] == 0);
    struct fuse_write_out wrote;
    reply_copy(&wrote, sizeof wrote);
    CHECK(wrote.size == sizeof bytes - 10 && fake.calls[RPC_OBJ_COPY] == 1);
    CHECK(read_file(&to, 0, 10000, bytes, sizeof bytes - 10));
    CHECK(!(fake.inodes[to.entry.nodeid].mode & S_ISUID));
    in.fh_out = opened.fh;
    CHECK(serve(&copy) == 0 && fake.calls[RPC_SYNC] == 1);
    in.nodeid_out = from.entry.nodeid;
    CHECK(serve(&copy) == -EBADF);
}

static void names_body(void)
{
    front_start();
    struct fuse_mkdir_in dir = {.mode = 0755};
    CHECK(serve(&(struct call){FUSE_MKDIR, 1, {OF(dir), string("d")}}) == 0);
    struct fuse_entry_out entry, found;
    reply_copy(&entry, sizeof entry);
    CHECK(S_ISDIR(entry.attr.mode));
    CHECK(serve(&(struct call){FUSE_MKDIR, 1, {OF(dir), string("d")}}) == -EEXIST);
    CHECK(serve(&(struct call){FUSE_LOOKUP, 1, {string("d")}}) == 0);
    reply_copy(&found, sizeof found);
    CHECK(found.nodeid == entry.nodeid);
    CHECK(serve(&(struct call){FUSE_LOOKUP, entry.nodeid, {string(".")}}) == 0);
    CHECK(serve(&(struct call){FUSE_LOOKUP, 1, {string("none")}}) == -ENOENT);
    struct fuse_mknod_in node = {.mode = S_IFIFO | 0600};
    CHECK(serve(&(struct call){FUSE_MKNOD, 1, {OF(node), string("p")}}) == 0);
    CHECK(serve(&(struct call){FUSE_SYMLINK, 1, {string("s"), string("to/where")}}) == 0);
    reply_copy(&entry, sizeof entry);
    CHECK(serve(&(struct call){FUSE_READLINK, entry.nodeid, {{0}}}) == 0);
    CHECK(device.reply_bytes == 24 && memcmp(device.reply + 16, "to/where", 8) == 0);
    struct fuse_link_in link = {.oldnodeid = entry.nodeid};
    CHECK(serve(&(struct call){FUSE_LINK, 1, {OF(link), string("s2")}}) == 0);
    struct fuse_rename2_in move = {.newdir = found.nodeid, .flags = 1};
    CHECK(serve(&(struct call){FUSE_RENAME2, 1, {OF(move), string("s2"), string("p")}}) == 0);
    CHECK(serve(&(struct call){FUSE_RENAME2, 1, {OF(move), string("s"), string("p")}}) == -EEXIST);
    move.flags = 8;
    CHECK(serve(&(struct call){FUSE_RENAME2, 1, {OF(move), string("s"), string("p")}}) == -EINVAL);
    struct fuse_rename_in old = {.newdir = 1};
    CHECK(serve(&(struct call){FUSE_RENAME, 1, {OF(old), string("s"), string("t")}}) == 0);
    CHECK(serve(&(struct call){FUSE_UNLINK, 1, {string("t")}}) == 0);
    CHECK(serve(&(struct call){FUSE_UNLINK, 1, {string("t")}}) == -ENOENT);
    CHECK(serve(&(struct call){FUSE_RMDIR, 1, {string("d")}}) == 0);
}

static void set_large_xattr(uint64_t ino)
{
    static uint8_t large[META_XATTR_VALUE_MAX + 1];
    memset(large, 'l', sizeof large);
    struct fuse_setxattr_in setx = {.size = META_XATTR_VALUE_MAX};
    const struct fuse_getxattr_in getx = {.size = META_XATTR_VALUE_MAX};
    struct call set_large = {
        FUSE_SETXATTR, ino, {OF(setx), string("user.k"), slice_of(large, setx.size)}};
    CHECK(serve(&set_large) == 0);
    CHECK(serve(&(struct call){FUSE_GETXATTR, ino, {OF(getx), string("user.k")}}) == 0);
    CHECK(device.reply_bytes == 16 + META_XATTR_VALUE_MAX &&
          memcmp(device.reply + 16, large, META_XATTR_VALUE_MAX) == 0);
    set_large.parts[2].bytes = ++setx.size;
    CHECK(serve(&set_large) == -E2BIG);
}

static void attributes_body(void)
{
    front_start();
    struct created file = create("f");
    uint64_t ino = file.entry.nodeid;
    struct fuse_setattr_in set = {
        .valid = FATTR_MODE | FATTR_MTIME, .mode = S_IFREG | 04711, .mtime = 12, .mtimensec = 34};
    struct fuse_attr_out out;
    CHECK(serve(&(struct call){FUSE_SETATTR, ino, {OF(set)}}) == 0);
    reply_copy(&out, sizeof out);
    CHECK(out.attr.mode == (S_IFREG | 04711) && out.attr.mtime == 12 && out.attr.mtimensec == 34);
    struct fuse_write_in write = {
        .fh = file.open.fh, .size = 1, .write_flags = FUSE_WRITE_KILL_SUIDGID};
    CHECK(serve(&(struct call){FUSE_WRITE, ino, {OF(write), slice_of("x", 1)}}) == 0);
    struct fuse_getattr_in get = {0};
    CHECK(serve(&(struct call){FUSE_GETATTR, ino, {OF(get)}}) == 0);
    reply_copy(&out, sizeof out);
    CHECK(out.attr.mode == (S_IFREG | 0711) && out.attr.size == 1 && out.attr_valid == 1);
    set = (struct fuse_setattr_in){.valid = FATTR_MTIME, .mtime = 10413792000, .mtimensec = 5};
    CHECK(serve(&(struct call){FUSE_SETATTR, ino, {OF(set)}}) == 0); /* in 2300 */
    reply_copy(&out, sizeof out);
    CHECK(out.attr.mtime == 10413792000 && out.attr.mtimensec == 5);
    set.mtime = 32503680000; /* 3000 */
    CHECK(serve(&(struct call){FUSE_SETATTR, ino, {OF(set)}}) == 0);
    reply_copy(&out, sizeof out);
    CHECK(out.attr.mtime == FILE_TIME_LAST_S && out.attr.mtimensec == 0);
    set.mtime = (uint64_t)-99999999999; /* before 1901 */
    CHECK(serve(&(struct call){FUSE_SETATTR, ino, {OF(set)}}) == 0);
    reply_copy(&out, sizeof out);
    CHECK((int64_t)out.attr.mtime == FILE_TIME_FIRST_S && out.attr.mtimensec == 0);
    struct fuse_setxattr_in setx = {.size = 3};
    CHECK(serve(&(struct call){
              FUSE_SETXATTR, ino, {OF(setx), string("user.k"), slice_of("val", 3)}}) == 0);
    struct fuse_getxattr_in getx = {.size = 0};
    CHECK(serve(&(struct call){FUSE_GETXATTR, ino, {OF(getx), string("user.k")}}) == 0);
    struct fuse_getxattr_out length;
    reply_copy(&length, sizeof length);
    CHECK(length.size == 3);
    getx.size = 100;
    CHECK(serve(&(struct call){FUSE_GETXATTR, ino, {OF(getx), string("user.k")}}) == 0);
    CHECK(device.reply_bytes == 19 && memcmp(device.reply + 16, "val", 3) == 0);
    getx.size = 2;
    CHECK(serve(&(struct call){FUSE_GETXATTR, ino, {OF(getx), string("user.k")}}) == -ERANGE);
    set_large_xattr(ino);
    uint32_t asked = fake.calls[RPC_GETXATTR];
    CHECK(serve(&(struct call){FUSE_GETXATTR, ino, {OF(getx), string("security.capability")}}) ==
          -ENODATA);
    CHECK(serve(&(struct call){
              FUSE_GETXATTR, ino, {OF(getx), string("system.posix_acl_access")}}) == -ENODATA);
    getx.size = FUSE_DESCRIPTION_MAX;
    CHECK(serve(&(struct call){FUSE_GETXATTR, ino, {OF(getx), string(FUSE_DESCRIPTION)}}) == 0);
    CHECK(device.reply_bytes == 16 + 8 && memcmp(device.reply + 16, "0 at all", 8) == 0);
    getx.size = 7;
    CHECK(serve(&(struct call){FUSE_GETXATTR, ino, {OF(getx), string(FUSE_DESCRIPTION)}}) ==
          -ERANGE);
    CHECK(fake.calls[RPC_GETXATTR] == asked);
    /* trusted names are not for users */
    getx.size = 0;
    CHECK(serve(&(struct call){FUSE_LISTXATTR, ino, {OF(getx)}}) == 0);
    reply_copy(&length, sizeof length);
    CHECK(length.size == sizeof "user.k");
    memcpy(fake.xattr_name, "trusted.k", sizeof "trusted.k");
    CHECK(serve(&(struct call){FUSE_LISTXATTR, ino, {OF(getx)}}) == 0);
    reply_copy(&length, sizeof length);
    CHECK(length.size == 0);
    CHECK(serve(&(struct call){FUSE_STATFS, 1, {{0}}}) == 0);
    struct fuse_statfs_out statfs;
    reply_copy(&statfs, sizeof statfs);
    CHECK(statfs.blocks == GIB / 4096 && statfs.namelen == 255 && statfs.bsize == 4096);
    CHECK(release(&file) == 0);
}

static int serve_ioctl(uint64_t ino, uint32_t cmd, uint32_t out_size, struct slice value)
{
    const struct fuse_ioctl_in in = {.cmd = cmd, .in_size = value.bytes, .out_size = out_size};
    return serve(&(struct call){FUSE_IOCTL, ino, {OF(in), value}});
}

/* As the kernel asks for chattr(1) and lsattr(1), and as it does not. */
static void flags_body(void)
{
    front_start();
    struct created file = create("f");
    uint64_t ino = file.entry.nodeid;
    uint32_t flags = FS_IMMUTABLE_FL;
    struct fsxattr extended = {.fsx_xflags = FS_XFLAG_APPEND, .fsx_projid = 7};
    CHECK(serve_ioctl(ino, FS_IOC_SETFLAGS, 0, OF(flags)) == 0);
    CHECK(serve_ioctl(ino, FS_IOC_GETFLAGS, 4, (struct slice){0}) == 0);
    CHECK(device.reply_bytes == 16 + 16 + 4 && device.reply[32] == FS_IMMUTABLE_FL);
    CHECK(serve_ioctl(ino, FS_IOC_FSSETXATTR, 0, OF(extended)) == 0);
    CHECK(serve_ioctl(ino, FS_IOC_FSGETXATTR, sizeof extended, (struct slice){0}) == 0);
    CHECK(device.reply[32] == FS_XFLAG_APPEND && device.reply[32 + 12] == 7);
    CHECK(serve_ioctl(ino, FS_IOC_GETFLAGS, 5, (struct slice){0}) == -EINVAL);
    CHECK(serve_ioctl(ino, FS_IOC_SETFLAGS, 0, slice_of(&flags, 3)) == -EPROTO);
    flags = FS_COMPR_FL | FS_IMMUTABLE_FL;
    CHECK(serve_ioctl(ino, FS_IOC_SETFLAGS, 0, OF(flags)) == -EOPNOTSUPP);
    extended.fsx_extsize = 1;
    CHECK(serve_ioctl(ino, FS_IOC_FSSETXATTR, 0, OF(extended)) == -EOPNOTSUPP);
    CHECK(serve_ioctl(ino, 0x5401 /* TCGETS */, 0, (struct slice){0}) == -ENOTTY);
    CHECK(release(&file) == 0);
}

/* ---- directories ----------------------------------------------------------------------------- */

static void directory_body(void)
{
    front_start();
    for (uint32_t i = 0; i < 50; i++) {
        char name[8] = {'e', (char)('0' + i / 10), (char)('0' + i % 10)};
        struct fuse_mknod_in node = {.mode = S_IFSOCK | 0600};
        CHECK(serve(&(struct call){FUSE_MKNOD, 1, {OF(node), string(name)}}) == 0);
    }
    for (uint32_t plus = 0; plus < 2; plus++) {
        struct fuse_read_in in = {.size = 700};
        uint32_t seen = 0, dots = 0;
        for (;;) {
            CHECK(serve(&(struct call){plus ? FUSE_READDIRPLUS : FUSE_READDIR, 1, {OF(in)}}) == 0);
            if (device.reply_bytes == 16)
                break;
            CHECK(device.reply_bytes <= 16 + 700);
            struct reader reader;
            reader_init(&reader, device.reply + 16, device.reply_bytes - 16);
            while (reader_left(&reader) > 0) {
                struct fuse_entry_out entry = {0};
                struct fuse_dirent dirent;
                if (plus)
                    reader_copy(&reader, &entry, sizeof entry);
                reader_copy(&reader, &dirent, sizeof dirent);
                const char *name = reader_take(&reader, round_up(dirent.namelen, 8));
                CHECK(reader_ok(&reader) && dirent.off > in.offset);
                in.offset = dirent.off;
                bool dot = name[0] == '.';
                CHECK(dot || dirent.type == S_IFSOCK >> 12);
                CHECK(!plus || (dot ? entry.nodeid == 0 : entry.nodeid == dirent.ino));
                dots += dot;
                seen++;
            }
        }
        CHECK(seen == 52 && dots == 2);
    }
    struct fuse_read_in tiny = {.size = 20};
    CHECK(serve(&(struct call){FUSE_READDIR, 1, {OF(tiny)}}) == -EINVAL);
    struct fuse_open_in open = {0};
    struct fuse_open_out opened;
    CHECK(serve(&(struct call){FUSE_OPENDIR, 1, {OF(open)}}) == 0);
    reply_copy(&opened, sizeof opened);
    /* the end costs no request, once */
    struct fuse_read_in whole = {.fh = opened.fh, .size = 64 << 10};
    uint32_t asked = fake.calls[RPC_READDIR];
    CHECK(serve(&(struct call){FUSE_READDIRPLUS, 1, {OF(whole)}}) == 0 && device.reply_bytes > 16);
    whole.offset = front.dir_rests[opened.fh % FUSE_DIR_RESTS].offset;
    CHECK(serve(&(struct call){FUSE_READDIRPLUS, 1, {OF(whole)}}) == 0 && device.reply_bytes == 16);
    CHECK(fake.calls[RPC_READDIR] == asked + 1);
    CHECK(serve(&(struct call){FUSE_READDIRPLUS, 1, {OF(whole)}}) == 0 && device.reply_bytes == 16);
    CHECK(fake.calls[RPC_READDIR] == asked + 2);
    struct fuse_fsync_in fsync = {0};
    CHECK(serve(&(struct call){FUSE_FSYNCDIR, 1, {OF(fsync)}}) == 0 && fake.calls[RPC_SYNC] == 1);
}

/* ---- a mount full of requests ---------------------------------------------------------------- */

enum { CROWD = FUSE_BULK_MAX + 200 };

static struct {
    uint32_t read;           /* requests, then as many interrupts */
    uint32_t replies[CROWD]; /* by request */
    int errors[CROWD];
    uint32_t interrupted;
    bool over;
} crowd;

/* As the kernel: what programs ask, then that they no longer want to know. */
static int64_t crowd_read(struct fuse_device *self, void *data, size_t bytes)
{
    struct fuse_interrupt_in gone = {.unique = 2 * (crowd.read % CROWD) + 2};
    struct fuse_in_header head = {.len = sizeof head, .unique = gone.unique, .nodeid = 1};
    struct writer writer;
    while (crowd.read == 2 * CROWD && !crowd.over)
        fiber_sleep(10 * NS_PER_MS);
    if (crowd.over)
        return -ENODEV;
    writer_init(&writer, data, bytes);
    if (crowd.read++ >= CROWD) {
        head.opcode = FUSE_INTERRUPT;
        head.len += sizeof gone;
        writer_put(&writer, &head, sizeof head);
        writer_put(&writer, &gone, sizeof gone);
        return head.len;
    }
    const struct fuse_getattr_in get = {0};
    const struct fuse_mkdir_in dir = {.mode = 0755};
    bool changes = crowd.read == 1 || crowd.read == CROWD; /* the first and the last */
    head.opcode = changes ? FUSE_MKDIR : FUSE_GETATTR;
    head.len += (uint32_t)(changes ? sizeof dir + 2 : sizeof get);
    writer_put(&writer, &head, sizeof head);
    writer_put(&writer, changes ? (const void *)&dir : &get, changes ? sizeof dir : sizeof get);
    if (changes)
        writer_put(&writer, crowd.read == 1 ? "a" : "b", 2);
    return head.len;
}

static int64_t crowd_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    uint32_t index = (uint32_t)(head.unique / 2 - 1);
    if (index >= CROWD)
        return head.len; /* a notification */
    crowd.replies[index]++;
    crowd.errors[index] = head.error;
    crowd.interrupted += head.error == -EINTR;
    return head.len;
}

static bool crowd_gone(struct fuse_device *self)
{
    return crowd.over;
}

static void full_body(void)
{
    struct fuse_device crowded = {.read = crowd_read, .writev = crowd_writev, .gone = crowd_gone};
    memset(&crowd, 0, sizeof crowd);
    front_start();
    sim_pause(fake.server[0], true);
    sim_pause(fake.server[1], true);
    fuse_channel_start(&front, &crowded);
    fiber_sleep(4 * NS_PER_S);
    CHECK(crowd.interrupted == 0); /* servers may be about to answer */
    fiber_sleep(2 * NS_PER_S);
    /* all but those that may have changed something */
    CHECK(crowd.interrupted == CROWD - 2 && crowd.replies[0] + crowd.replies[CROWD - 1] == 0);
    sim_pause(fake.server[0], false);
    sim_pause(fake.server[1], false);
    while (front.serving > 0)
        (void)waitq_wait(&front.idle, 0);
    for (uint32_t i = 0; i < CROWD; i++)
        CHECK(crowd.replies[i] == 1 && crowd.errors[i] == (i == 0 || i == CROWD - 1 ? 0 : -EINTR));
    CHECK(fake.applied[RPC_MKDIR] == 2);
    CHECK(front.options.keep->small.count == KEEP_SMALL_COUNT);
    crowd.over = true;
    while (front.readers > 0)
        (void)waitq_wait(&front.idle, 0);
}

/* A name is replaced before each open of it: the second try succeeds all the same. */
static void second_try_body(void)
{
    front_start();
    struct created first = create("a"), second = create("b");
    struct fuse_open_in open = {.flags = O_RDONLY};
    CHECK(release(&first) == 0 && release(&second) == 0 && opens_are_none());
    CHECK(serve(&(struct call){FUSE_LOOKUP, CFS_ROOT_INO, {string("b")}}) == 0);
    CHECK(front.hold_count == 0);
    fake.inodes[first.entry.nodeid].nlink = 0;
    CHECK(serve(&(struct call){FUSE_OPEN, first.entry.nodeid, {OF(open)}}) == -ESTALE);
    CHECK(opens_are_none());
    for (uint32_t i = 0; i < 2; i++) { /* the kernel may ask twice */
        CHECK(serve(&(struct call){FUSE_LOOKUP, CFS_ROOT_INO, {string("b")}}) == 0);
        fiber_sleep(30 * NS_PER_MS);
        CHECK(front.hold_count == 1 && fake.opens == 1);
    }
    fake.inodes[second.entry.nodeid].nlink = 0;
    CHECK(serve(&(struct call){FUSE_OPEN, second.entry.nodeid, {OF(open)}}) == 0);
    reply_copy(&second.open, sizeof second.open);
    CHECK(release(&second) == 0 && opens_are_none() && front.hold_count == 0);
    /* nobody opens it: it is not held for ever */
    CHECK(serve(&(struct call){FUSE_OPEN, first.entry.nodeid, {OF(open)}}) == -ESTALE);
    CHECK(serve(&(struct call){FUSE_LOOKUP, CFS_ROOT_INO, {string("b")}}) == 0);
    CHECK(front.hold_count == 1);
    fiber_sleep(2 * NS_PER_S);
    CHECK(front.hold_count == 0 && opens_are_none());
}

/* ---- silent servers -------------------------------------------------------------------------- */

/* One call of a program may be several requests: together they wait io_timeout. */
static void silent_body(void)
{
    front_start();
    struct created file = create("f");
    struct fuse_getattr_in in = {0};
    const struct call call = {FUSE_GETATTR, file.entry.nodeid, {OF(in)}};
    fiber_sleep(2 * NS_PER_S);
    fake.faults[RPC_GETATTR] = (struct fake_fault){0, 1u << 30, -ERR_NO_QUORUM, false};
    uint64_t start_ns = env_now_ns();
    CHECK(serve(&call) == -EIO);
    uint64_t took_ns = env_now_ns() - start_ns;
    CHECK(took_ns >= 60 * NS_PER_S && took_ns < 61 * NS_PER_S);
    for (uint32_t i = 0; i < 3; i++)
        CHECK(serve(&call) == -EIO);
    CHECK(env_now_ns() - start_ns < 61 * NS_PER_S);
    fiber_sleep(NS_PER_S); /* whoever comes later has not waited */
    start_ns = env_now_ns();
    CHECK(serve(&call) == -EIO && env_now_ns() - start_ns >= 60 * NS_PER_S);
    while (env_now_ns() < start_ns + 120 * NS_PER_S) /* who tries again and again waits anew */
        CHECK(serve(&call) == -EIO);
    start_ns = env_now_ns();
    CHECK(serve(&call) == -EIO && env_now_ns() - start_ns >= 60 * NS_PER_S);
    fake.faults[RPC_GETATTR].count = 0;
    CHECK(serve(&call) == 0 && release(&file) == 0);
}

/* ---- malformed ------------------------------------------------------------------------------- */

static void malformed_body(void)
{
    front_start();
    log_set_level(LOG_ERROR);
    struct fuse_in_header head = {.len = 40, .opcode = FUSE_LOOKUP, .unique = 1, .nodeid = 1};
    serve_bytes(&head, 39);
    CHECK(device.replies == 0);
    head.len = 41; /* not what was read */
    serve_bytes(&head, 40);
    CHECK(device.replies == 0);
    head.len = 40;
    head.total_extlen = 1; /* longer than the request */
    serve_bytes(&head, 40);
    CHECK(device.replies == 0);
    CHECK(serve(&(struct call){FUSE_LOOKUP, 1, {slice_of("abc", 3)}}) == -EPROTO); /* no zero */
    CHECK(serve(&(struct call){FUSE_RENAME, 1, {slice_of("abc", 3)}}) == -EPROTO);
    struct fuse_write_in write = {.fh = 0, .size = 100};
    CHECK(serve(&(struct call){FUSE_WRITE, 1, {OF(write)}}) == -EBADF);
    struct created file = create("f");
    write.fh = file.open.fh;
    CHECK(serve(&(struct call){FUSE_WRITE, file.entry.nodeid, {OF(write)}}) == -EPROTO);
    CHECK(serve(&(struct call){FUSE_WRITE, 1, {OF(write)}}) == -EBADF); /* of another node */
    CHECK(serve(&(struct call){34 /* ACCESS */, 1, {{0}}}) == -ENOSYS);
    CHECK(serve(&(struct call){53 /* COPY_FILE_RANGE_64 */, 1, {{0}}}) == -ENOSYS);
    CHECK(serve(&(struct call){4096 /* CUSE_INIT */, 1, {{0}}}) == -ENOSYS);
    CHECK(serve(&(struct call){FUSE_FORGET, 1, {{0}}}) == 1); /* no reply */
    CHECK(serve(&(struct call){FUSE_BATCH_FORGET, 1, {{0}}}) == 1);
    CHECK(serve(&(struct call){FUSE_INTERRUPT, 1, {{0}}}) == 1);
    struct random random;
    random_init(&random, 7);
    for (uint32_t round = 0; round < 3000; round++) { /* anything but a crash */
        uint8_t bytes[200];
        for (uint32_t i = 0; i < sizeof bytes; i++)
            bytes[i] = (uint8_t)random_u64(&random);
        head = (struct fuse_in_header){
            .len = 40 + (uint32_t)random_below(&random, 100),
            .opcode = (uint32_t)random_below(&random, 64),
            .unique = 1,
            .nodeid = random_below(&random, 3),
        };
        if (head.opcode == FUSE_MKNOD || head.opcode == FUSE_CREATE ||
            head.opcode == FUSE_SYMLINK || head.opcode == FUSE_MKDIR || head.opcode == FUSE_SETATTR)
            continue; /* the fake would run full */
        memcpy(bytes, &head, sizeof head);
        serve_bytes(bytes, head.len);
        CHECK(device.replies <= 1);
    }
    log_set_level(LOG_INFO);
}

#define TEST(name)                                                                                 \
    static void name(void **state)                                                                 \
    {                                                                                              \
        fake_play(20, name##_body);                                                                \
    }
TEST(attr_layout)
TEST(init)
TEST(file)
TEST(synced)
TEST(copied)
TEST(second_try)
TEST(names)
TEST(attributes)
TEST(flags)
TEST(directory)
TEST(full)
TEST(malformed)
TEST(silent)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(attr_layout), cmocka_unit_test(init),       cmocka_unit_test(file),
        cmocka_unit_test(synced),      cmocka_unit_test(names),      cmocka_unit_test(attributes),
        cmocka_unit_test(directory),   cmocka_unit_test(full),       cmocka_unit_test(malformed),
        cmocka_unit_test(copied),      cmocka_unit_test(second_try), cmocka_unit_test(silent),
        cmocka_unit_test(flags),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
