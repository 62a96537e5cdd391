/* SPDX-License-Identifier: MIT */
/* Goal: verbs do what POSIX says, with no more requests than needed.
 * Method: a client over the simulator against fake servers that count (failures:
 * client_failure_test.c). */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "base/crc32c.h"
#include "client/client_adapter.h"
#include "client/client_internal.h"
#include "client/client_test_util.h"
#include "format/split.h"

/* ---- splitting --------------------------------------------------------------------------- */

static void split_covers_ranges(void **state)
{
    struct random random;
    random_init(&random, 1);
    for (uint32_t round = 0; round < 20000; round++) {
        uint64_t offset = random_below(&random, 64 * MIB);
        uint32_t bytes = 1 + (uint32_t)random_below(&random, CLIENT_IO_MAX);
        struct split_piece pieces[SPLIT_PIECES_MAX];
        uint32_t count = split_range(offset, bytes, pieces);
        uint64_t at = offset;
        for (uint32_t i = 0; i < count; i++) {
            const struct split_piece *piece = &pieces[i];
            struct split_piece aligned = split_align(piece);
            assert_int_equal(piece->file_offset, at);
            assert_int_equal((uint64_t)piece->index * OBJECT_BYTES + piece->offset, at);
            assert_true(piece->bytes > 0 && piece->bytes <= DATA_IO_MAX);
            assert_true(piece->offset + piece->bytes <= OBJECT_BYTES);
            assert_true(aligned.offset <= piece->offset && aligned.bytes <= DATA_IO_MAX);
            assert_true(aligned.offset % 4096 == 0 && aligned.bytes % 4096 == 0);
            assert_true(aligned.offset + aligned.bytes >= piece->offset + piece->bytes);
            at += piece->bytes;
        }
        assert_int_equal(at, offset + bytes);
    }
}

static void split_checksums_fragments(void **state)
{
    static uint8_t bytes[3 * 4096];
    uint32_t crcs[SPLIT_CRCS_MAX];
    for (uint32_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (uint8_t)(i * 7);
    assert_int_equal(split_checksums(4000, bytes, 200, crcs), 2);
    assert_int_equal(crcs[0], crc32c(0, bytes, 96));
    assert_int_equal(crcs[1], crc32c(0, bytes + 96, 104));
    assert_int_equal(split_checksums(8192, bytes, 4096, crcs), 1);
    assert_int_equal(split_checksums(1, bytes, 3 * 4096, crcs), 4);
}

/* ---- small files ------------------------------------------------------------------------- */

static void small_file_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "small");
    CHECK(write_at(file, 0, "hello", 5) == 0);
    CHECK(fake.calls[RPC_INLINE_WRITE] == 1 && fake.calls[RPC_GROW] == 0);
    CHECK(read_is(file, 0, 4096, "hello", 5));
    CHECK(read_is(file, 3, 4096, "lo", 2));
    CHECK(read_is(file, 5, 10, "", 0));
    uint64_t ino = client_file_ino(file);
    CHECK(client_release(file) == 0);
    CHECK(fake.opens == 1 && fake.calls[RPC_RELEASE] == 0);
    fiber_sleep(RELEASED_NS);
    CHECK(fake.opens == 0);
    /* open and read: one request */
    uint32_t before = fake.calls[RPC_INLINE_READ];
    CHECK(client_open(client, &fake_cred, ino, &file) == 0);
    CHECK(read_is(file, 0, 4096, "hello", 5));
    CHECK(fake.calls[RPC_INLINE_READ] == before && fake.calls[RPC_GETATTR] == 0);
    /* beyond attr_ttl it is asked again */
    fiber_sleep(2 * NS_PER_S);
    memcpy(fake.data[ino], "HELLO", 5);
    CHECK(read_is(file, 0, 4096, "HELLO", 5));
    CHECK(fake.calls[RPC_INLINE_READ] == before + 1);
    CHECK(client_release(file) == 0);
    CHECK(fake.calls[RPC_OBJ_READ] == 0 && fake.calls[RPC_OBJ_WRITE] == 0);
}

static void small_file(void **state)
{
    fake_play(1, small_file_body);
}

static void spill_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    uint8_t bytes[6000];
    for (uint32_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (uint8_t)(i * 13 + 1);
    CHECK(write_at(file, 0, bytes, 3000) == 0);
    CHECK(write_at(file, 3000, bytes + 3000, 3000) == 0); /* across the border: GROW first */
    CHECK(fake.calls[RPC_GROW] >= 1 && fake.calls[RPC_OBJ_WRITE] == 1);
    CHECK(read_is(file, 0, 10000, bytes, 6000));
    CHECK(fake.wrong_crcs == 0);
    /* another client moved the file out while we believed it inline */
    struct client_file *other = create(client, "g");
    CHECK(write_at(other, 0, bytes, 10) == 0);
    struct wire_attr *attr = &fake.inodes[client_file_ino(other)];
    attr->flags = 0;
    attr->change++;
    CHECK(write_at(other, 10, bytes + 10, 100) == 0);
    CHECK(read_is(other, 0, 1000, bytes, 110));
    attr->size = 0; /* and here, read */
    CHECK(client_release(file) == 0 && client_release(other) == 0);
}

static void spill(void **state)
{
    fake_play(2, spill_body);
}

static void append_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "log");
    uint64_t ino = client_file_ino(file);
    static uint8_t bytes[20000];
    struct buf *buf = buf_new(1000);
    for (uint32_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (uint8_t)(i / 1000 + 1);
    for (uint32_t i = 0; i < 20; i++) {
        if (i % 4 == 3) {              /* another client was faster: we do not know the end */
            fiber_sleep(2 * NS_PER_S); /* our write lease is over */
            memset(fake.data[ino] + fake.inodes[ino].size, (int)i + 1, 1000);
            fake.inodes[ino].size += 1000;
            fake.inodes[ino].change++;
            if (fake.inodes[ino].size > META_INLINE_MAX)
                fake.inodes[ino].flags = 0;
            continue;
        }
        memset(buf->data, (int)i + 1, 1000);
        CHECK(client_append(file, (struct buf_slice){buf, 0, 1000}, false) == 0);
    }
    fiber_sleep(2 * NS_PER_S);
    CHECK(read_is(file, 0, 30000, bytes, sizeof bytes));
    /* one request for the write lease, one for size and time: an fsync has nothing to add */
    uint32_t grows = fake.calls[RPC_GROW];
    CHECK(client_append(file, (struct buf_slice){buf, 0, 1000}, false) == 0);
    CHECK(client_fsync(file) == 0);
    CHECK(fake.calls[RPC_GROW] == grows + 2);
    /* the lease is kept for the next appends */
    CHECK(client_append(file, (struct buf_slice){buf, 0, 1000}, true) == 0);
    CHECK(client_append(file, (struct buf_slice){buf, 0, 1000}, false) == 0);
    CHECK(fake.calls[RPC_GROW] == grows + 4);
    /* they go behind what we have written in another way */
    CHECK(write_at(file, 23000, bytes, 500) == 0);
    CHECK(client_append(file, (struct buf_slice){buf, 0, 1000}, false) == 0);
    CHECK(fake.inodes[ino].size == 24500);
    CHECK(read_is(file, 23000, 500, bytes, 500));
    buf_put(buf);
    CHECK(client_release(file) == 0);
}

static void append(void **state)
{
    fake_play(13, append_body);
}

/* ---- a truncation between the parts of a write --------------------------------------------- */

/* The new size is refused, because the data may have been cut: all of it is written again. */
static void overtaken_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "overtaken");
    struct wire_attr *inode = &fake.inodes[client_file_ino(file)];
    uint8_t *model = mem_zalloc(CLIENT_IO_MAX);
    memset(model, 7, CLIENT_IO_MAX);
    CHECK(write_at(file, 0, model, 100000) == 0);
    uint64_t writes = fake.calls[RPC_OBJ_WRITE];
    fake.faults[RPC_GROW] = (struct fake_fault){0, 1, -ERR_TRUNCATED, false};
    CHECK(write_at(file, OBJECT_BYTES - 8192, model, 16384) == 0);
    CHECK(fake.calls[RPC_OBJ_WRITE] == writes + 4 && inode->size == OBJECT_BYTES + 8192);
    CHECK(read_is(file, OBJECT_BYTES - 8192, 16384, model, 16384));
    /* an append, too: the end may be another one */
    writes = fake.calls[RPC_OBJ_WRITE];
    fake.faults[RPC_GROW] = (struct fake_fault){0, 1, -ERR_TRUNCATED, false};
    struct buf *buf = buf_new(4096);
    memset(buf->data, 7, 4096);
    CHECK(client_append(file, (struct buf_slice){buf, 0, 4096}, false) == 0);
    buf_put(buf);
    CHECK(fake.calls[RPC_OBJ_WRITE] == writes + 2 && inode->size == OBJECT_BYTES + 12288);
    CHECK(read_is(file, OBJECT_BYTES + 8192, 4096, model, 4096));
    CHECK(client_release(file) == 0);
    mem_free(model);
}

/* A write below the end came before the truncation of another client, who may have seen it. It does
 * not come again. That holds also if this client has truncated the file before it opened it. */
static void cut_before_open_body(void)
{
    static const uint8_t bytes[8192] = {7};
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = sizeof bytes};
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "cut");
    const uint64_t ino = client_file_ino(file);
    struct wire_attr attr;
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0 && client_fsync(file) == 0);
    CHECK(client_release(file) == 0);
    fiber_sleep(5 * NS_PER_S); /* the client forgets the inode */
    CHECK(client_setattr(client, &fake_cred, ino, &set, &attr) == 0);
    CHECK(client_open(client, &fake_cred, ino, &file) == 0);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    const uint64_t writes = fake.calls[RPC_OBJ_WRITE];
    client_flush_ahead(client, NS_PER_S); /* each write tells its time */
    fake.faults[RPC_GROW] = (struct fake_fault){0, 1, -ERR_TRUNCATED, false};
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    CHECK(fake.faults[RPC_GROW].count == 0 && fake.calls[RPC_OBJ_WRITE] == writes + 1);
    CHECK(client_release(file) == 0);
}

static void cut_before_open(void **state)
{
    fake_play(1, cut_before_open_body);
}

static void overtaken(void **state)
{
    fake_play(14, overtaken_body);
}

/* ---- holes -------------------------------------------------------------------------------- */

/* Another client has made the file longer: its bytes are punched as well. */
static void punch_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "punched");
    uint64_t ino = client_file_ino(file);
    static uint8_t bytes[100000];
    memset(bytes, 7, sizeof bytes);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    memset(fake.data[ino] + sizeof bytes, 8, sizeof bytes);
    fake.inodes[ino].size = 2 * sizeof bytes;
    fake.inodes[ino].change++;
    CHECK(client_fallocate(file, 3, 0, 2 * sizeof bytes) == 0); /* PUNCH_HOLE | KEEP_SIZE */
    CHECK(fake.data[ino][0] == 0 && fake.data[ino][2 * sizeof bytes - 1] == 0);
    CHECK(client_release(file) == 0);
}

static void punch(void **state)
{
    fake_play(18, punch_body);
}

/* ---- copies ------------------------------------------------------------------------------- */

/* Servers copy what is in objects, and no byte comes here. */
static void copy_large(struct client_file *from, struct client_file *to)
{
    const uint32_t size = 5 * MIB + 7;
    const uint8_t *old = fake.data[client_file_ino(from)], *new = fake.data[client_file_ino(to)];
    uint32_t reads = fake.calls[RPC_OBJ_READ], writes = fake.calls[RPC_OBJ_WRITE];
    CHECK(client_copy(from, 0, to, 100, GIB) == (int)size);
    CHECK(fake.calls[RPC_OBJ_COPY] == 2); /* the target's objects */
    CHECK(memcmp(old, new + 100, size) == 0);
    CHECK(fake.inodes[client_file_ino(to)].size == size + 100);
    CHECK(client_copy(from, size - 10, to, 0, 100) == 10);
    CHECK(memcmp(old + size - 10, new, 10) == 0);
    CHECK(fake.inodes[client_file_ino(to)].size == size + 100);
    CHECK(client_copy(from, size, to, 0, 100) == 0);
    CHECK(client_copy(from, 0, to, UINT64_MAX - 5, 100) == -EFBIG);

    /* another client has truncated the file just before */
    fake.inodes[client_file_ino(from)].size = MIB;
    fake.inodes[client_file_ino(from)].change++;
    fake.faults[RPC_OBJ_COPY] = (struct fake_fault){0, 1, -ERR_TRUNCATED, false};
    CHECK(client_copy(from, 0, to, 0, GIB) == MIB);
    fake.faults[RPC_OBJ_COPY] = (struct fake_fault){0, 1, -ENOSPC, false};
    CHECK(client_copy(from, 0, to, 0, GIB) == -ENOSPC);
    uint32_t grows = fake.calls[RPC_GROW]; /* one more has bytes behind the end removed */
    fake.faults[RPC_OBJ_COPY].count = 1;
    CHECK(client_copy(from, 0, to, 6 * MIB, GIB) == -ENOSPC);
    CHECK(fake.calls[RPC_GROW] == grows + 1);
    CHECK(fake.calls[RPC_OBJ_READ] == reads && fake.calls[RPC_OBJ_WRITE] == writes);

    /* the servers do not reach each other */
    memset(fake.data[client_file_ino(to)], 0, MIB);
    fake.faults[RPC_OBJ_COPY] = (struct fake_fault){0, 1, -ERR_CONN_LOST, false};
    CHECK(client_copy(from, 0, to, 0, GIB) == MIB);
    CHECK(memcmp(old, new, MIB) == 0);
    CHECK(fake.calls[RPC_OBJ_WRITE] == writes + 1);
}

static void copy_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *from = create(client, "from"), *to = create(client, "to");
    struct client_file *small = create(client, "small");
    static uint8_t bytes[CLIENT_IO_MAX];
    for (uint32_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (uint8_t)(i * 7 + (i >> 12));
    CHECK(write_at(from, 0, bytes, sizeof bytes) == 0);
    CHECK(write_at(from, sizeof bytes, bytes, MIB + 7) == 0);
    CHECK(write_at(to, 0, "small", 5) == 0);
    copy_large(from, to);

    /* what is in the metadata, or fits there */
    CHECK(client_copy(from, 9, small, 0, 100) == 100);
    CHECK(read_is(small, 0, 4096, bytes + 9, 100));
    CHECK(client_copy(small, 90, to, 6000, 100) == 10);
    CHECK(read_is(to, 6000, 10, bytes + 99, 10));
    CHECK(client_copy(small, 100, to, 0, 100) == 0);
    CHECK(client_release(from) == 0 && client_release(to) == 0 && client_release(small) == 0);
}

static void copy(void **state)
{
    fake_play(19, copy_body);
}

/* ---- who reads while it grows --------------------------------------------------------------- */

struct growth {
    const struct wire_attr *inode;
    uint64_t size;
    uint8_t fill;
    bool done;
    uint32_t holes; /* the file was longer than what was in it */
};

static void growth_fiber(void *arg)
{
    struct growth *growth = arg;
    while (!growth->done) {
        uint64_t size = growth->inode->size;
        if (size > growth->size && fake.data[growth->inode->ino][size - 1] != growth->fill)
            growth->holes++;
        fiber_sleep(NS_PER_US);
    }
}

/* A new size is never told before the bytes are there, whatever way they go. */
static void bytes_before_size_body(void)
{
    struct client *client = fake_client(&options);
    static uint8_t bytes[100000];
    memset(bytes, 7, sizeof bytes);
    for (uint32_t i = 0; i < 3; i++) {
        char name[2] = {(char)('a' + i)};
        struct client_file *file = create(client, name);
        struct growth growth = {.inode = &fake.inodes[client_file_ino(file)], .fill = 7};
        fiber_spawn("growth", growth_fiber, &growth);
        if (i > 0)
            CHECK(write_at(file, 0, bytes, i == 1 ? 100 : 6000) == 0);
        CHECK(write_at(file, i * 100, bytes, sizeof bytes) == 0);
        struct buf *buf = buf_new(sizeof bytes);
        memcpy(buf->data, bytes, sizeof bytes);
        CHECK(client_append(file, (struct buf_slice){buf, 0, sizeof bytes}, false) == 0);
        buf_put(buf);
        CHECK(growth.inode->size == 2 * sizeof bytes + i * 100 && growth.holes == 0);
        growth.done = true;
        fiber_sleep(NS_PER_MS);
        CHECK(client_release(file) == 0);
    }
}

static void bytes_before_size(void **state)
{
    fake_play(17, bytes_before_size_body);
}

/* ---- large files ------------------------------------------------------------------------- */

static void large_file_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "large");
    uint8_t *model = mem_zalloc(FAKE_DATA_BYTES);
    struct random random;
    uint64_t size = 0;
    random_init(&random, 3);
    for (uint32_t round = 0; round < 60; round++) {
        uint64_t offset = random_below(&random, FAKE_DATA_BYTES - CLIENT_IO_MAX);
        uint32_t bytes = 1 + (uint32_t)random_below(&random, round % 3 ? 50000 : CLIENT_IO_MAX);
        if (random_chance(&random, 1, 2)) {
            for (uint32_t i = 0; i < bytes; i++)
                model[offset + i] = (uint8_t)(round + i * 31);
            CHECK(write_at(file, offset, model + offset, bytes) == 0);
            size = MAX(size, offset + bytes);
        } else {
            uint32_t expect = offset < size ? (uint32_t)MIN((uint64_t)bytes, size - offset) : 0;
            CHECK(read_is(file, offset, bytes, model + offset, expect));
        }
    }
    CHECK(fake.wrong_crcs == 0);
    CHECK(fake.inodes[client_file_ino(file)].size == size);
    /* fsync asks both data groups and the inode's */
    CHECK(client_fsync(file) == 0);
    CHECK(fake.calls[RPC_OBJ_SYNC] == 2 && fake.calls[RPC_SYNC] == 1);
    CHECK(client_fsync(file) == 0);
    CHECK(fake.calls[RPC_OBJ_SYNC] == 2 && fake.calls[RPC_SYNC] == 2);
    /* fdatasync does not send the time of a write that leaves the size as it is */
    CHECK(write_at(file, 0, model, 1) == 0);
    uint32_t grows = fake.calls[RPC_GROW];
    CHECK(client_fdatasync(file) == 0);
    CHECK(fake.calls[RPC_GROW] == grows && fake.calls[RPC_OBJ_SYNC] == 3);
    CHECK(client_fsync(file) == 0 && fake.calls[RPC_GROW] == grows + 1);
    CHECK(client_fallocate(file, 0, 0, 1) == 0);
    CHECK(client_fallocate(file, 3, 100, 5 * MIB) == 0); /* PUNCH_HOLE | KEEP_SIZE */
    memset(model + 100, 0, 5 * MIB);
    CHECK(read_is(file, 0, CLIENT_IO_MAX, model, CLIENT_IO_MAX));
    CHECK(client_fallocate(file, 8, 0, 100) == -EOPNOTSUPP); /* COLLAPSE_RANGE */
    CHECK(client_release(file) == 0);
    mem_free(model);
}

static void large_file(void **state)
{
    fake_play(3, large_file_body);
}

/* Does a listing of the root have the attributes of its only name? */
static bool listed_with_attr(struct client *client)
{
    struct client_readdir what = {.dir = CFS_ROOT_INO, .bytes = 1000, .want_attr = true};
    struct client_dir_page page;
    struct client_dirent entry = {0};
    CHECK(client_readdir(client, &fake_cred, &what, &page) == 0);
    CHECK(client_dir_next(&page, &entry) == 1);
    client_dir_page_fini(&page);
    return entry.attr_valid;
}

static void lazy_mtime_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    static uint8_t bytes[10000];
    memset(bytes, 7, sizeof bytes);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    uint32_t grows = fake.calls[RPC_GROW];
    for (uint32_t i = 0; i < 20; i++)
        CHECK(write_at(file, 100, bytes, 100) == 0);
    CHECK(fake.calls[RPC_GROW] == grows); /* overwrites alone ask for nothing ... */
    CHECK(!listed_with_attr(client));     /* (so a listing has an old time) */
    struct wire_attr attr;
    uint32_t getattrs = fake.calls[RPC_GETATTR];
    CHECK(client_getattr(client, &fake_cred, client_file_ino(file), &attr) == 0);
    CHECK(client_getattr(client, &fake_cred, client_file_ino(file), &attr) == 0);
    CHECK(fake.calls[RPC_GETATTR] == getattrs);
    CHECK(attr.mtime.ns > fake.inodes[attr.ino].mtime.ns && fake.calls[RPC_GROW] == grows);
    fiber_sleep(NS_PER_S + 100 * NS_PER_MS); /* ... until a second has passed */
    CHECK(fake.calls[RPC_GROW] == grows + 1);
    CHECK(attr.mtime.ns == fake.inodes[attr.ino].mtime.ns);
    fiber_sleep(2 * NS_PER_S);
    /* Another client cut the file: the lazy time does not bring the size back, a late write does.
     */
    CHECK(write_at(file, 0, bytes, 100) == 0);
    uint64_t ino = client_file_ino(file);
    CHECK(fake.calls[RPC_GROW] == grows + 2); /* the size was old by now: asked along */
    CHECK(write_at(file, 0, bytes, 100) == 0);
    fake.inodes[ino].size = 0;
    fake.inodes[ino].change++;
    CHECK(client_release(file) == 0);
    CHECK(fake.inodes[ino].size == 0);
    fiber_sleep(2 * NS_PER_S);
    CHECK(listed_with_attr(client));
}

static may_yield void send_late_fiber(void *arg)
{
    CHECK(client_inode_send_late(arg) == 0);
}

/* A write comes while an earlier time is on its way. Servers drop its time unless it has known of
 * that change (op_set_mtime_late). */
static void later_mtime_body(void)
{
    static const uint8_t bytes[10000];
    struct client_file *file = create(fake_client(&options), "f");
    struct client_inode *inode = file->inode;
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0 && write_at(file, 0, bytes, 100) == 0);
    const uint64_t change = fake.inodes[inode->ino].change;
    fiber_spawn("late", send_late_fiber, inode);
    fiber_sleep(NS_PER_US);
    client_inode_lazy_mtime(inode, client_now(inode->client));
    fiber_sleep(10 * NS_PER_MS);
    CHECK(fake.inodes[inode->ino].change > change && inode->mtime_lazy.ns != 0);
    CHECK(inode->mtime_change == fake.inodes[inode->ino].change);
    CHECK(client_release(file) == 0);
}

static void lazy_mtime(void **state)
{
    fake_play(4, lazy_mtime_body);
    fake_play(4, later_mtime_body);
}

static may_yield void release_fiber(void *arg)
{
    CHECK(client_release(arg) == 0);
}

/* close(2) does not wait until a server has the time of the last write. What a program asks right
 * after it has that time all the same. */
static void closed_time_body(void)
{
    static const uint8_t bytes[10000];
    struct client *client = fake_client(&options);
    const struct client_place place = {CFS_ROOT_INO, slice_of("f", 1)};
    struct client_file *file = create(client, "f");
    uint64_t ino = client_file_ino(file);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    for (uint32_t round = 0; round < 40; round++) {
        struct wire_attr attr, named;
        uint64_t before_ns = fake.inodes[ino].mtime.ns;
        CHECK(write_at(file, 0, bytes, 100) == 0);
        fiber_spawn("release", release_fiber, file);
        fiber_sleep(round * 10 * NS_PER_US); /* the request is on its way, was served, is over */
        if (round % 2) {
            CHECK(client_lookup(client, &fake_cred, place.dir, place.name, &named) == 0);
            CHECK(client_getattr(client, &fake_cred, ino, &attr) == 0);
        } else {
            CHECK(client_getattr(client, &fake_cred, ino, &attr) == 0);
            CHECK(client_lookup(client, &fake_cred, place.dir, place.name, &named) == 0);
        }
        CHECK(attr.mtime.ns > before_ns && named.mtime.ns == attr.mtime.ns);
        fiber_sleep(NS_PER_S);
        CHECK(fake.inodes[ino].mtime.ns == attr.mtime.ns);
        CHECK(client_open(client, &fake_cred, ino, &file) == 0);
    }
    CHECK(client_release(file) == 0);
}

static void closed_time(void **state)
{
    fake_play(4, closed_time_body);
}

/* Only a read that is news changes the time of access: it is shown at once, and told late, with
 * closed files. */
static void access_time_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    struct wire_attr first, attr;
    uint64_t ino = client_file_ino(file);
    CHECK(write_at(file, 0, "old", 3) == 0);
    CHECK(read_is(file, 0, 3, "old", 3));
    CHECK(client_getattr(client, &fake_cred, ino, &first) == 0);
    CHECK(first.atime.ns > first.mtime.ns && fake.inodes[ino].atime.ns < first.atime.ns);
    uint32_t calls = fake.calls[RPC_RELEASE];
    fiber_sleep(NS_PER_S + 100 * NS_PER_MS);
    CHECK(fake.inodes[ino].atime.ns == first.atime.ns && fake.calls[RPC_RELEASE] == calls + 1);
    for (uint32_t i = 0; i < 3; i++)
        CHECK(read_is(file, 0, 3, "old", 3));
    CHECK(client_getattr(client, &fake_cred, ino, &attr) == 0);
    CHECK(attr.atime.ns == first.atime.ns);
    CHECK(write_at(file, 0, "new", 3) == 0);
    client_file_quiet(file, true);
    CHECK(read_is(file, 0, 3, "new", 3));
    CHECK(client_getattr(client, &fake_cred, ino, &attr) == 0);
    CHECK(attr.atime.ns == first.atime.ns);
    CHECK(client_release(file) == 0);
}

static void access_time(void **state)
{
    fake_play(13, access_time_body);
}

/* The answer to a change in a directory tells of the directory, too. */
static void dir_attr_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    struct wire_attr attr;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    CHECK(attr.change == fake.inodes[CFS_ROOT_INO].change && fake.calls[RPC_GETATTR] == 0);
    /* a change that does not tell: what was known is out of date at once */
    CHECK(client_unlink(client, &fake_cred, CFS_ROOT_INO, text("f")) == 0);
    fake.inodes[CFS_ROOT_INO].change++;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    CHECK(attr.change == fake.inodes[CFS_ROOT_INO].change && fake.calls[RPC_GETATTR] == 1);
    /* another client changes it: seen after a tenth of attr_ttl */
    struct client_place place = {CFS_ROOT_INO, text("g")};
    CHECK(client_mknod(client, &fake_cred, &place, S_IFIFO | 0644, 0, &attr) == 0);
    fake.inodes[CFS_ROOT_INO].change++;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    CHECK(attr.change + 1 == fake.inodes[CFS_ROOT_INO].change);
    fiber_sleep(options.believe_ns / 10);
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    CHECK(attr.change == fake.inodes[CFS_ROOT_INO].change && fake.calls[RPC_GETATTR] == 2);
    CHECK(client_release(file) == 0);
}

static void dir_attr(void **state)
{
    fake_play(8, dir_attr_body);
}

/* ---- names ------------------------------------------------------------------------------- */

static void names_body(void)
{
    struct client *client = fake_client(&options);
    struct client_place dir = {CFS_ROOT_INO, text("d")};
    struct wire_attr attr, found;
    CHECK(client_mknod(client, &fake_cred, &dir, S_IFDIR | 0755, 0, &attr) == 0);
    struct client_place place = {attr.ino, text("file")};
    CHECK(client_mknod(client, &fake_cred, &place, S_IFREG | 0600, 0, &attr) == 0);
    struct client_place link = {CFS_ROOT_INO, text("link")};
    CHECK(client_symlink(client, &fake_cred, &link, text("d/./file"), &found) == 0);
    CHECK(client_walk(client, &fake_cred, "/d/../link", true, &found) == 0);
    CHECK(found.ino == attr.ino);
    CHECK(client_walk(client, &fake_cred, "//link", false, &found) == 0);
    CHECK(S_ISLNK(found.mode));
    CHECK(client_walk(client, &fake_cred, "/d/file/x", true, &found) == -ENOTDIR);
    CHECK(client_walk(client, &fake_cred, "/none", true, &found) == -ENOENT);
    struct client_place loop = {CFS_ROOT_INO, text("loop")};
    CHECK(client_symlink(client, &fake_cred, &loop, text("/loop"), &found) == 0);
    CHECK(client_walk(client, &fake_cred, "/loop/x", true, &found) == -ELOOP);
    uint64_t parent;
    struct slice name;
    CHECK(client_walk_parent(client, &fake_cred, "/d/new/", &parent, &name) == 0);
    CHECK(parent == place.dir && slice_equal(name, text("new")));
    CHECK(client_walk_parent(client, &fake_cred, "/", &parent, &name) == -EINVAL);
    CHECK(client_lookup(client, &fake_cred, 1, text("a/b"), &found) == -EINVAL);
    char target[META_SYMLINK_MAX + 1];
    uint32_t bytes;
    CHECK(client_readlink(client, &fake_cred, found.ino, target, &bytes) == 0);
    CHECK(strcmp(target, "/loop") == 0 && bytes == 5);
}

static void names(void **state)
{
    fake_play(10, names_body);
}

static void readdir_body(void)
{
    struct client *client = fake_client(&options);
    for (uint32_t i = 0; i < 40; i++) {
        char name[16] = {'n', (char)('a' + i / 26), (char)('a' + i % 26)};
        struct client_place place = {CFS_ROOT_INO, text(name)};
        struct wire_attr attr;
        CHECK(client_mknod(client, &fake_cred, &place, S_IFIFO | 0600, 0, &attr) == 0);
    }
    uint32_t seen = 0, pages = 0;
    struct client_readdir what = {.dir = CFS_ROOT_INO, .bytes = 1000, .want_attr = true};
    bool eof = false;
    while (!eof) {
        struct client_dir_page page;
        struct client_dirent entry;
        CHECK(client_readdir(client, &fake_cred, &what, &page) == 0);
        while (client_dir_next(&page, &entry) > 0) {
            CHECK(entry.attr_valid && entry.attr.ino == entry.ino && entry.name.bytes == 3);
            seen++;
        }
        pages++;
        what.cookie = page.cookie;
        eof = page.eof;
        client_dir_page_fini(&page);
    }
    CHECK(seen == 40 && pages > 4);
}

static void readdir_pages(void **state)
{
    fake_play(11, readdir_body);
}

static void attributes_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    uint64_t ino = client_file_ino(file);
    struct wire_attr attr;
    struct client_setattr set = {.valid = META_SET_MODE, .mode = 06755};
    CHECK(client_setattr(client, &fake_cred, ino, &set, &attr) == 0);
    CHECK(attr.mode == (S_IFREG | 06755));
    set = (struct client_setattr){.valid = META_SET_UID, .uid = 5};
    CHECK(client_setattr(client, &fake_cred, ino, &set, &attr) == 0);
    CHECK(attr.mode == (S_IFREG | 0755) && attr.uid == 5); /* a new owner: no set-id bits */
    set = (struct client_setattr){
        .valid = META_SET_SIZE | META_SET_MTIME, .size = 9999, .mtime = {42}};
    CHECK(client_setattr(client, &fake_cred, ino, &set, &attr) == 0);
    CHECK(attr.size == 9999 && attr.mtime.ns == 42);
    struct client_data data;
    CHECK(client_read(file, 0, 20000, &data) == 0 && data.bytes == 9999);
    client_data_fini(&data);
    CHECK(client_setxattr(client, &fake_cred, ino, text("user.a"), text("value"), 0) == 0);
    char room[16];
    struct client_bytes bytes = {room, 3, 0};
    CHECK(client_getxattr(client, &fake_cred, ino, text("user.a"), &bytes) == -ERANGE);
    bytes.room = 0;
    CHECK(client_getxattr(client, &fake_cred, ino, text("user.a"), &bytes) == 0);
    CHECK(bytes.bytes == 5);
    bytes.room = sizeof room;
    CHECK(client_listxattr(client, &fake_cred, ino, &bytes) == 0 && bytes.bytes == 7);
    CHECK(client_removexattr(client, &fake_cred, ino, text("user.a")) == 0);
    CHECK(client_getxattr(client, &fake_cred, ino, text("user.a"), &bytes) == -ENODATA);
    CHECK(client_release(file) == 0);
}

static void attributes(void **state)
{
    fake_play(12, attributes_body);
}

/* ---- changes that servers have forgotten ---------------------------------------------------- */

/* I10 in client.c. The machine sleeps twice for 40 minutes while a mkdir has no answer. */
static bool server_forgets;

static void suspend_fiber(void *arg)
{
    for (uint32_t i = 0; i < 2; i++) {
        fiber_sleep(NS_PER_S);
        sim_node_jump_wall(fake.client_node, 2400 * (int64_t)NS_PER_S);
    }
    for (uint32_t i = 0; server_forgets && i < ARRAY_COUNT(fake.slots); i++)
        fake.slots[i].seq = 0;
}

static int mkdir_across_sleep(struct client *client, const char *name, bool forgets)
{
    const struct client_place place = {CFS_ROOT_INO, text(name)};
    struct wire_attr attr;
    server_forgets = forgets;
    fake.faults[RPC_MKDIR] = (struct fake_fault){0, 100, -ERR_NO_LEASE, true};
    fiber_spawn("suspend", suspend_fiber, NULL);
    return client_mknod(client, &fake_cred, &place, S_IFDIR | 0755, 0, &attr);
}

static void forgotten_body(void)
{
    struct client *client = fake_client(&(struct client_options){.hard = true});
    const struct client_place place = {CFS_ROOT_INO, text("refused")};
    struct wire_attr attr;
    CHECK(mkdir_across_sleep(client, "known", false) == 0);
    CHECK(mkdir_across_sleep(client, "forgotten", true) == -EIO);
    /* A primary that goes on refusing forgets nothing. */
    fake.faults[RPC_MKDIR] = (struct fake_fault){0, 100, -ERR_NO_QUORUM, false};
    fiber_spawn("suspend", suspend_fiber, NULL);
    CHECK(client_mknod(client, &fake_cred, &place, S_IFDIR | 0755, 0, &attr) == 0);
}

static void true_root_body(void)
{
    struct client *client = fake_client(&(struct client_options){.true_root = true});
    struct wire_attr attr;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    fake.faults[RPC_GETATTR] = (struct fake_fault){0, UINT32_MAX, -ERR_NO_QUORUM, false};
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == -EIO);
}

static void forgotten(void **state)
{
    fake_start(5);
    fake_run(forgotten_body);
    fake_run(true_root_body);
    fake_free();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(split_covers_ranges),
        cmocka_unit_test(split_checksums_fragments),
        cmocka_unit_test(small_file),
        cmocka_unit_test(spill),
        cmocka_unit_test(append),
        cmocka_unit_test(overtaken),
        cmocka_unit_test(cut_before_open),
        cmocka_unit_test(bytes_before_size),
        cmocka_unit_test(punch),
        cmocka_unit_test(copy),
        cmocka_unit_test(large_file),
        cmocka_unit_test(lazy_mtime),
        cmocka_unit_test(closed_time),
        cmocka_unit_test(access_time),
        cmocka_unit_test(dir_attr),
        cmocka_unit_test(names),
        cmocka_unit_test(readdir_pages),
        cmocka_unit_test(attributes),
        cmocka_unit_test(forgotten),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
