/* SPDX-License-Identifier: MIT */
/* Write-behind (behind.c) over servers that count what they are asked: what travels, what a program
 * sees meanwhile, what waits, and who is told of a loss. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <fcntl.h>

#include "client/client_internal.h"
#include "client/client_test_util.h"

enum { OLD_BYTES = 64 << 10, SMALL = 1000 };
#define SHIPPED_NS (3 * BEHIND_SHIP_NS) /* what was taken is on the servers by then */

static uint8_t old[OLD_BYTES], new[OLD_BYTES];

static void run(void (*body)(void))
{
    memset(old, 'o', sizeof old);
    for (uint32_t i = 0; i < sizeof new; i++)
        new[i] = (uint8_t)(i * 7 + i / 251);
    fake_start(31);
    fake.free_bytes = 1ull << 40;
    fake_run(body);
    fake_free();
}

/* A file of OLD_BYTES in objects, and a client that knows how much room there is, and has the write
 * lease. */
static struct client_file *prepare(struct client *client, const char *name)
{
    struct client_file *file = create(client, name);
    for (uint32_t i = 0; i < 2; i++) {
        CHECK(write_at(file, 0, old, sizeof old) == 0);
        CHECK(client_fsync(file) == 0);
    }
    return file;
}

static uint32_t requests(void)
{
    uint32_t sum = 0;
    for (uint32_t i = 0; i <= RPC_TYPE_MAX; i++)
        sum += i == RPC_STATFS ? 0 : fake.calls[i];
    return sum;
}

static const uint8_t *server_bytes(const struct client_file *file)
{
    return fake.data[client_file_ino(file)];
}

/* Write something that the client takes over. */
static void take(struct client_file *file, uint64_t offset, const void *bytes, uint32_t count)
{
    uint32_t asked = requests();
    CHECK(write_at(file, offset, bytes, count) == 0);
    CHECK(requests() == asked);
}

static int append(struct client_file *file, const void *bytes, uint32_t count)
{
    struct buf *buf = buf_new(count);
    memcpy(buf->data, bytes, count);
    int result = client_append(file, (struct buf_slice){buf, 0, count}, false);
    buf_put(buf);
    return result;
}

/* ---- what travels, and what is seen ---------------------------------------------------------- */

static void gather_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "gather");
    struct wire_attr before, attr;
    client_file_attr(file, &before);
    fiber_sleep(NS_PER_MS);
    uint32_t asked = requests(), writes = fake.calls[RPC_OBJ_WRITE];
    for (uint32_t i = 0; i < 50; i++)
        take(file, OLD_BYTES + i * SMALL, new + i * SMALL, SMALL);
    client_file_attr(file, &attr);
    CHECK(attr.size == OLD_BYTES + 50 * SMALL && attr.mtime.ns > before.mtime.ns);
    CHECK(attr.blocks * 512 >= attr.size);
    CHECK(client_getattr(client, &fake_cred, client_file_ino(file), &attr) == 0);
    CHECK(attr.size == OLD_BYTES + 50 * SMALL && attr.mtime.ns > before.mtime.ns);
    CHECK(requests() == asked && fake.inodes[attr.ino].size == OLD_BYTES);
    uint64_t mtime_ns = attr.mtime.ns;
    fiber_sleep(SHIPPED_NS);
    CHECK(fake.calls[RPC_OBJ_WRITE] == writes + 1 && fake.changes[0].bytes == 50 * SMALL);
    CHECK(fake.wrong_crcs == 0 && memcmp(server_bytes(file) + OLD_BYTES, new, 50 * SMALL) == 0);
    CHECK(fake.inodes[attr.ino].size == attr.size && fake.inodes[attr.ino].mtime.ns == mtime_ns);
    CHECK(client_release(file) == 0);
}

static void small_writes_travel_as_one(void **state)
{
    run(gather_body);
}

/* A file that outgrows its inode: its size is told once, and its time is what programs saw. */
static void grow_body(void)
{
    struct client *client = fake_client(&options);
    CHECK(client_release(prepare(client, "before")) == 0);
    struct client_file *file = create(client, "grow");
    struct wire_attr attr;
    CHECK(write_at(file, 0, new, 100) == 0); /* into the inode */
    uint32_t sizes = fake.calls[RPC_GROW];
    CHECK(write_at(file, 100, new + 100, OLD_BYTES - 100) == 0);
    client_file_attr(file, &attr);
    fiber_sleep(SHIPPED_NS);
    CHECK(fake.calls[RPC_GROW] <= sizes + 3); /* for the lease, to move out, and the size */
    CHECK(fake.inodes[attr.ino].mtime.ns == attr.mtime.ns && attr.size == OLD_BYTES);
    CHECK(fake.inodes[attr.ino].size == OLD_BYTES);
    CHECK(memcmp(server_bytes(file), new, OLD_BYTES) == 0);
    CHECK(client_release(file) == 0);
}

static void growing_file_keeps_its_time(void **state)
{
    run(grow_body);
}

/* Bytes that do not touch each other travel one after another if the file is small. */
static void apart_body(void)
{
    struct client *client = fake_client(&options);
    CHECK(client_release(prepare(client, "before")) == 0);
    struct client_file *file = create(client, "apart");
    struct wire_attr attr;
    for (uint32_t i = 0; i < 3; i++) {
        CHECK(write_at(file, 0, new, 100) == 0);
        CHECK(client_fsync(file) == 0);
    }
    uint32_t writes = fake.calls[RPC_INLINE_WRITE];
    take(file, 0, new, 100);
    take(file, 1000, new + 1000, 100);
    client_file_attr(file, &attr);
    fiber_sleep(SHIPPED_NS);
    CHECK(fake.calls[RPC_INLINE_WRITE] == writes + 2);
    CHECK(fake.inodes[attr.ino].mtime.ns == attr.mtime.ns);
    CHECK(client_release(file) == 0);
}

static void each_part_has_the_time(void **state)
{
    run(apart_body);
}

/* ---- what waits for them --------------------------------------------------------------------- */

static void read_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "read");
    take(file, 8192, new, SMALL);
    uint32_t writes = fake.calls[RPC_OBJ_WRITE];
    CHECK(read_is(file, 16384, SMALL, old, SMALL)); /* other bytes */
    CHECK(fake.calls[RPC_OBJ_WRITE] == writes);
    CHECK(read_is(file, 8192, SMALL, new, SMALL));
    CHECK(fake.calls[RPC_OBJ_WRITE] == writes + 1);
    take(file, OLD_BYTES, new, SMALL); /* behind the end that servers know */
    CHECK(read_is(file, OLD_BYTES, 2 * SMALL, new, SMALL));
    CHECK(client_release(file) == 0);
}

static void read_waits_for_the_same_bytes(void **state)
{
    run(read_body);
}

static void order_body(void)
{
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = 8192 + 10};
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "order");
    struct wire_attr attr;
    take(file, 8192, new, SMALL);
    CHECK(client_setattr(client, &fake_cred, client_file_ino(file), &cut, &attr) == 0);
    CHECK(attr.size == cut.size);
    fiber_sleep(SHIPPED_NS);
    CHECK(fake.inodes[client_file_ino(file)].size == cut.size);
    CHECK(memcmp(server_bytes(file) + 8192, new, 10) == 0 && server_bytes(file)[8192 + 10] == 0);

    take(file, 4096, new, SMALL);
    CHECK(client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 4096, 500) == 0);
    fiber_sleep(SHIPPED_NS);
    CHECK(server_bytes(file)[4096] == 0 && server_bytes(file)[4096 + 499] == 0);
    CHECK(memcmp(server_bytes(file) + 4096 + 500, new + 500, SMALL - 500) == 0);

    take(file, 0, new, SMALL);
    uint32_t flushes = fake.calls[RPC_OBJ_SYNC];
    CHECK(client_fsync(file) == 0);
    CHECK(memcmp(server_bytes(file), new, SMALL) == 0 && fake.calls[RPC_OBJ_SYNC] > flushes);
    CHECK(client_release(file) == 0);
}

static void truncations_holes_and_fsyncs_wait(void **state)
{
    run(order_body);
}

static void closed_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "closed");
    uint64_t ino = client_file_ino(file);
    take(file, OLD_BYTES, new, SMALL);
    CHECK(client_release(file) == 0);
    CHECK(fake.inodes[ino].size == OLD_BYTES + SMALL);
    CHECK(memcmp(fake.data[ino] + OLD_BYTES, new, SMALL) == 0);
    CHECK(client_open(client, &fake_cred, ino, &file) == 0);
    CHECK(read_is(file, OLD_BYTES, 2 * SMALL, new, SMALL));
    CHECK(client_release(file) == 0);
}

static void release_fiber(void *arg)
{
    CHECK(client_release(arg) == 0);
}

/* A program that has closed a file sees all of it in a listing, also if the server knows the first
 * part already, and the time of the last one. */
static void listed_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "listed");
    struct client_readdir what = {.dir = CFS_ROOT_INO, .bytes = 1000, .want_attr = true};
    struct client_dir_page page;
    struct client_dirent entry = {0};
    struct client_inode *inode = client_inode_get(file->inode);
    uint64_t ino = client_file_ino(file);
    uint32_t writes = fake.calls[RPC_OBJ_WRITE];
    take(file, OLD_BYTES, new, SMALL);
    behind_hurry(inode);
    while (fake.calls[RPC_OBJ_WRITE] == writes)
        fiber_yield();
    CHECK(write_at(file, OLD_BYTES + SMALL, new, SMALL) == 0);
    fiber_spawn("test-release", release_fiber, file);
    while (inode->mtime_lazy.ns != 0)
        fiber_sleep(NS_PER_US);
    CHECK(fake.inodes[ino].size == OLD_BYTES + SMALL);
    CHECK(client_readdir(client, &fake_cred, &what, &page) == 0);
    CHECK(client_dir_next(&page, &entry) == 1);
    CHECK(!entry.attr_valid || entry.attr.size == OLD_BYTES + 2 * SMALL);
    client_dir_page_fini(&page);
    fiber_sleep(SHIPPED_NS);
    client_inode_put(inode);
}

static void listing_knows_what_is_on_its_way(void **state)
{
    run(listed_body);
}

static void closed_file_keeps_its_bytes(void **state)
{
    run(closed_body);
}

static void new_primary_fiber(void *arg)
{
    fiber_sleep(20 * NS_PER_MS);
    fake_set_primary(FAKE_META_GROUP, 2);
}

/* The new primary has to reach the mount, to recall the write lease. */
static void closing_body(void)
{
    struct client_file *file = prepare(fake_client(&options), "closing");
    take(file, 0, new, SMALL);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = 10, .error = -ERR_BUSY};
    fiber_spawn("controller", new_primary_fiber, NULL);
    CHECK(fake.calls[RPC_OPEN] == 0);
    CHECK(client_release(file) == 0);
    CHECK(fake.calls[RPC_OPEN] == 1);
}

static void file_is_registered_until_its_writes_end(void **state)
{
    run(closing_body);
}

struct second {
    struct client *client;
    uint64_t ino;
    bool ends;
};

static void second_fiber(void *arg)
{
    struct second *second = arg;
    struct client_file *file;
    fiber_sleep(NS_PER_MS);
    CHECK(client_open(second->client, &fake_cred, second->ino, &file) == 0);
    CHECK(append(file, new + SMALL, SMALL) == 0);
    CHECK(client_release(file) == 0);
    second->ends = true;
}

/* The first program's close waits for its bytes. Meanwhile the second one opens, writes, and
 * closes. */
static void between_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "between");
    struct second second = {.client = client, .ino = client_file_ino(file)};
    const struct wire_attr *attr = &fake.inodes[second.ino];
    take(file, OLD_BYTES, new, SMALL);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = 10, .error = -ERR_BUSY};
    fiber_spawn("second", second_fiber, &second);
    CHECK(client_release(file) == 0);
    CHECK(!second.ends && attr->size == OLD_BYTES + SMALL && (attr->flags & ATTR_WRITER));
    while (!second.ends)
        fiber_sleep(NS_PER_MS);
    CHECK(attr->size == OLD_BYTES + 2 * SMALL && !(attr->flags & ATTR_WRITER));
}

static void close_keeps_the_lease_of_later_bytes(void **state)
{
    run(between_body);
}

/* ---- several writes to one place ------------------------------------------------------------- */

static void overlap_body(void)
{
    static uint8_t model[OLD_BYTES];
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "overlap");
    struct random random;
    random_init(&random, 5);
    memcpy(model, old, sizeof model);
    for (uint32_t i = 0; i < 2000; i++) {
        uint32_t bytes = 1 + (uint32_t)random_below(&random, i % 8 ? 300 : 20000);
        uint32_t offset = (uint32_t)random_below(&random, sizeof model - bytes);
        const uint8_t *from = new + random_below(&random, sizeof new - bytes);
        CHECK(write_at(file, offset, from, bytes) == 0);
        memcpy(model + offset, from, bytes);
        if (random_chance(&random, 1, 20))
            fiber_sleep(random_below(&random, 2 * BEHIND_SHIP_NS));
        if (random_chance(&random, 1, 50))
            CHECK(read_is(file, 0, sizeof model, model, sizeof model));
    }
    CHECK(client_fsync(file) == 0);
    CHECK(memcmp(server_bytes(file), model, sizeof model) == 0);
    CHECK(client_release(file) == 0);
}

static void overlapping_writes_keep_their_order(void **state)
{
    run(overlap_body);
}

static void append_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "append");
    take(file, OLD_BYTES + 100, new, SMALL);
    uint32_t asked = requests();
    CHECK(append(file, new + SMALL, SMALL) == 0);
    CHECK(append(file, new + 2 * SMALL, SMALL) == 0);
    CHECK(requests() == asked);
    CHECK(client_fsync(file) == 0);
    CHECK(fake.inodes[client_file_ino(file)].size == OLD_BYTES + 100 + 3 * SMALL);
    CHECK(memcmp(server_bytes(file) + OLD_BYTES + 100, new, 3 * SMALL) == 0);
    CHECK(client_release(file) == 0);
}

static void appends_go_behind_what_is_on_its_way(void **state)
{
    run(append_body);
}

/* ---- losses ---------------------------------------------------------------------------------- */

/* Bytes that the client has taken over, and a server refuses. */
static void lose(struct client_file *file, int error)
{
    take(file, 0, new, SMALL);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = 1, .error = error};
    fiber_sleep(SHIPPED_NS);
    CHECK(fake.faults[RPC_OBJ_WRITE].count == 0);
}

static void loss_body(void)
{
    static const int errors[] = {-ERR_NO_SPACE, -EIO};
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "loss"), *others[2], *late;
    for (uint32_t i = 0; i < ARRAY_COUNT(others); i++)
        CHECK(client_open(client, &fake_cred, client_file_ino(file), &others[i]) == 0);
    for (uint32_t i = 0; i < ARRAY_COUNT(errors); i++) {
        lose(file, errors[i]);
        CHECK(client_open(client, &fake_cred, client_file_ino(file), &late) == 0);
        CHECK(write_at(file, 0, old, SMALL) == errors[i]);
        CHECK(client_fsync(others[0]) == errors[i]);
        CHECK(client_file_error(others[1]) == errors[i]);
        CHECK(write_at(file, 0, old, SMALL) == 0); /* the rest of a write that Linux made short */
        CHECK(client_fsync(file) == errors[i]);
        CHECK(client_fsync(file) == 0 && write_at(others[0], 0, old, SMALL) == 0);
        CHECK(client_file_error(others[1]) == 0 && client_fsync(others[1]) == 0);
        CHECK(client_fsync(late) == 0); /* it was opened after the loss */
        CHECK(client_release(late) == 0);
        fiber_sleep(2 * NS_PER_S);
        CHECK(write_at(file, 0, old, SMALL) == 0); /* the client asks how much room there is */
        CHECK(client_fsync(file) == 0);
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(others); i++)
        CHECK(client_release(others[i]) == 0);
    const uint64_t ino = client_file_ino(file);
    lose(file, -EIO);
    CHECK(client_file_error(file) == -EIO && client_release(file) == 0); /* a close at exit */
    fiber_sleep(5 * NS_PER_S);
    CHECK(client_open(client, &fake_cred, ino, &late) == 0);
    CHECK(client_fsync(late) == -EIO && client_fsync(late) == 0);
    CHECK(client_release(late) == 0);
}

static void loss_is_told_once_to_each_file(void **state)
{
    run(loss_body);
}

/* ---- room ------------------------------------------------------------------------------------ */

struct writer_fiber {
    struct client_file *file;
    uint32_t bytes, step, count;
    uint32_t done;
    int result;
    struct client_patience *patience; /* NULL: it is not killed */
};

static void write_fiber(void *arg)
{
    struct writer_fiber *writer = arg;
    for (uint32_t i = 0; i < writer->count; i++) {
        int result = write_at(writer->file, (uint64_t)i * writer->step, new + i, writer->bytes);
        writer->result = MIN(writer->result, result);
        writer->done++;
    }
}

/* Writes that do not follow each other, while servers are too busy for them. */
static void crowd(struct client_file *file, uint32_t bytes, uint32_t room)
{
    struct writer_fiber writer = {file, bytes, 2 * bytes, 2 * room, 0, 0, NULL};
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    fiber_spawn("write", write_fiber, &writer);
    fiber_sleep(NS_PER_S);
    CHECK(writer.done >= room / 2 && writer.done <= room && writer.result == 0);
    fake.faults[RPC_OBJ_WRITE].count = 0;
    while (writer.done < writer.count)
        fiber_sleep(NS_PER_MS);
    CHECK(writer.result == 0 && client_fsync(file) == 0);
    for (uint32_t i = 0; i < writer.count; i++)
        CHECK(memcmp(server_bytes(file) + (uint64_t)i * writer.step, new + i, bytes) == 0);
}

/* Many runs do not wait until others have joined them. */
static void scattered_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "scattered");
    uint32_t writes = fake.calls[RPC_OBJ_WRITE];
    for (uint32_t i = 0; i < 40; i++)
        take(file, i * 1000, new, 100);
    fiber_sleep(BEHIND_SHIP_NS / 2);
    CHECK(fake.calls[RPC_OBJ_WRITE] >= writes + 32);
    CHECK(client_release(file) == 0);
}

static void many_runs_are_sent_early(void **state)
{
    run(scattered_body);
}

/* Whoever waits for room is killed: it ends. */
static void killed_fiber(void *arg)
{
    struct writer_fiber *writer = arg;
    struct client_work work;
    client_work_begin(&work, writer->file->client, NULL);
    client_patience_use(writer->patience);
    write_fiber(writer);
    client_work_end(&work);
}

static void killed_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "killed");
    struct client_patience patience;
    struct writer_fiber writer = {.file = file, .bytes = 100, .step = 200, .count = 200};
    client_patience_init(&patience);
    writer.patience = &patience;
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    fiber_spawn("write", killed_fiber, &writer);
    fiber_sleep(500 * NS_PER_MS);
    CHECK(writer.done < writer.count && writer.result == 0);
    client_patience_drop(client, &patience);
    fiber_sleep(2 * BEHIND_SHIP_NS);
    CHECK(writer.done == writer.count && writer.result == -EIO);
    fake.faults[RPC_OBJ_WRITE].count = 0;
    CHECK(client_release(file) == 0);
}

static void killed_writer_does_not_wait_for_room(void **state)
{
    run(killed_body);
}

static void border_fiber(void *file)
{
    take(file, KEPT_LARGE_BYTES - 50, new, 100);
}

/* A write across the end of a large run needs two small ones, and only one is free. */
static void crowd_border(struct client_file *file)
{
    struct stock *small = client_runs_stock(file->inode->client, false);
    uint32_t others[KEPT_SMALL_RUNS], count = 0;
    while (small->count > 1)
        others[count++] = stock_take(small);
    fiber_spawn("write", border_fiber, file);
    fiber_sleep(BEHIND_SHIP_NS / 2);
    while (count > 0)
        stock_put(small, others[--count]);
    fiber_sleep(SHIPPED_NS);
    CHECK(memcmp(server_bytes(file) + KEPT_LARGE_BYTES - 50, new, 100) == 0);
}

static void room_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "room");
    crowd_border(file);
    crowd(file, KEPT_SMALL_BYTES + 1, KEPT_LARGE_RUNS); /* the client's room, */
    crowd(file, 100, 128); /* and a file's: so many runs are sent, and as many follow */
    CHECK(client_release(file) == 0);
}

static void writers_wait_for_room(void **state)
{
    run(room_body);
}

static void scarce_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "scarce");
    take(file, 0, new, SMALL);
    fake.free_bytes = MIB;
    fiber_sleep(2 * NS_PER_S);
    CHECK(write_at(file, 0, new, SMALL) == 0); /* asks how much there is */
    CHECK(client_fsync(file) == 0);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = 1, .error = -ENOSPC};
    CHECK(write_at(file, 0, new, SMALL) == -ENOSPC);
    CHECK(client_fsync(file) == 0);
    CHECK(client_release(file) == 0);
}

static void writes_to_a_full_disk_fail_at_once(void **state)
{
    run(scarce_body);
}

/* H14 in held_pages.c. A read has the page locked, and waits for the lease that is recalled. */
static void unleased_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "unleased");
    const struct wire_recall_req recall = {.ino = client_file_ino(file), .flags = RECALL_WRITER};
    client_file_use(file, CLIENT_USE_WRITE);
    struct client_inode *pages = client_pages_use(file);
    CHECK(held_recall(file->inode, &recall) == -ERR_BUSY); /* with the lease, the read is served */
    client_pages_give(pages);
    CHECK(held_recall(file->inode, &recall) == 0);
    pages = client_pages_use(file);
    const uint64_t began_ns = env_now_ns();
    CHECK(!client_pages_last(pages) && held_recall(file->inode, &recall) == 0);
    CHECK(env_now_ns() < began_ns + 10 * NS_PER_MS);
    client_pages_give(pages);
    CHECK(client_release(file) == 0);
}

static void recall_does_not_wait_for_a_write_without_the_lease(void **state)
{
    run(unleased_body);
}

/* H18 in held_recall.c. The drop of an earlier read waits for such a page, too. */
static void dropping_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "dropping");
    const struct wire_recall_req recall = {.ino = client_file_ino(file), .flags = RECALL_WRITER};
    file->inode->held.writer = CLIENT_SHARES_WRITES;
    struct client_inode *pages = client_pages_use(file);
    CHECK(held_recall(file->inode, &recall) == -ERR_BUSY);
    client_file_use(file, CLIENT_USE_WRITE);
    CHECK(held_recall(file->inode, &recall) == 0);
    client_pages_give(pages);
    CHECK(client_release(file) == 0);
}

static void recall_does_not_wait_for_a_drop_that_needs_the_lease(void **state)
{
    run(dropping_body);
}

/* Else the adapter would ask /proc for each later write whether it is an append. */
static void first_write_body(void)
{
    struct client *client = fake_client(&options);
    CHECK(client_release(prepare(client, "room")) == 0);
    struct client_file *file = create(client, "first");
    (void)client_told(client, &file->inode->attr, env_now_ns());
    CHECK(write_at(file, 0, new, SMALL) == 0 && !held_writes(file->inode));
    CHECK(known_told(file->inode));
    CHECK(client_release(file) == 0);
}

static void adapter_knows_its_first_small_write(void **state)
{
    run(first_write_body);
}

struct slow_drop {
    uint32_t begun;
    uint32_t answered;
    bool may_end;
    struct client_inode *inode;
};

/* The first drop takes a moment, the second one until the test says so. */
static may_yield void drop_slowly(void *context, uint64_t ino, struct slice name, bool pages)
{
    struct slow_drop *drop = context;
    const bool second = ++drop->begun == 2;
    do
        fiber_sleep(NS_PER_MS);
    while (second && !drop->may_end);
}

static may_yield void pages_recall_fiber(void *arg)
{
    struct slow_drop *drop = arg;
    const struct wire_recall_req recall = {.flags = RECALL_PAGES};
    CHECK(held_recall(drop->inode, &recall) == 0);
    drop->answered++;
}

/* H17 in held_recall.c. Who has sent the first recall would write while a read gets the old
 * bytes. */
static void two_recalls_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "recalled");
    struct slow_drop drop = {.inode = file->inode};
    struct client_inode *pages;
    const struct wire_recall_req recall = {.flags = RECALL_WRITER};
    CHECK(held_recall(file->inode, &recall) == 0);
    file->inode->held.pages = true;
    client_on_forget(client, drop_slowly, &drop);
    fiber_spawn("recall", pages_recall_fiber, &drop);
    fiber_spawn("recall", pages_recall_fiber, &drop);
    fiber_sleep(CLIENT_PAGES_NS / 4);
    CHECK(client_pages_take(file, 0, 1, &pages) == 0 && !client_pages_last(pages));
    client_pages_give(pages);
    fiber_sleep(CLIENT_PAGES_NS / 4);
    CHECK(drop.begun == 2 && drop.answered == 0);
    drop.may_end = true;
    fiber_sleep(CLIENT_PAGES_NS / 4);
    CHECK(drop.answered == 2);
    CHECK(client_release(file) == 0);
}

static void no_recall_is_answered_while_reads_are_served(void **state)
{
    run(two_recalls_body);
}

static may_yield void forget_nothing(void *context, uint64_t ino, struct slice name, bool pages)
{
}

static may_yield void close_fiber(void *file)
{
    CHECK(client_release(file) == 0);
}

static struct client_file *open_for(struct client *client, uint64_t ino, uint32_t access)
{
    struct client_cred cred = fake_cred;
    struct client_file *file;
    cred.access = access;
    CHECK(client_open(client, &cred, ino, &file) == 0);
    return file;
}

/* H19 in held_open.c */
static void reopened_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *first = prepare(client, "reopened");
    struct client_file *next = open_for(client, client_file_ino(first), META_READS | META_WRITES);
    struct client_file *reader = open_for(client, client_file_ino(first), META_READS);
    client_on_forget(client, forget_nothing, NULL);
    client_file_use(reader, CLIENT_USE_READ);
    client_file_use(first, CLIENT_USE_WRITE);
    take(first, 0, new, SMALL);
    fiber_spawn("close", close_fiber, first);
    fiber_sleep(1);
    CHECK(!client_is_mixed(client, client_file_ino(next)) && held_alone(next->inode));
    client_file_use(next, CLIENT_USE_WRITE);
    fiber_sleep(SHIPPED_NS);
    CHECK(client->stats.open_files == 2 && held_alone(next->inode));
    CHECK(client_release(next) == 0 && client_release(reader) == 0);
}

static void close_leaves_the_lease_to_the_next_open(void **state)
{
    run(reopened_body);
}

static may_yield void overtaking_fiber(void *arg)
{
    const struct client_inode *inode = arg;
    known_recalled(inode->client, inode->ino, inode->attr.change - 1);
}

/* The server takes back pages when all have answered its recall: also those of a later answer. */
static void overtaken_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = prepare(client, "overtaken");
    client_on_forget(client, forget_nothing, NULL);
    CHECK(file->inode->attr.change > 1);
    fiber_spawn("recall", overtaking_fiber, file->inode);
    struct client_file *late = open_for(client, client_file_ino(file), META_READS);
    CHECK(!file->inode->held.pages);
    struct client_file *timely = open_for(client, client_file_ino(file), META_READS);
    CHECK(file->inode->held.pages);
    CHECK(client_release(late) == 0 && client_release(timely) == 0 && client_release(file) == 0);
}

static void overtaken_answer_grants_no_pages(void **state)
{
    run(overtaken_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(small_writes_travel_as_one),
        cmocka_unit_test(growing_file_keeps_its_time),
        cmocka_unit_test(each_part_has_the_time),
        cmocka_unit_test(read_waits_for_the_same_bytes),
        cmocka_unit_test(truncations_holes_and_fsyncs_wait),
        cmocka_unit_test(closed_file_keeps_its_bytes),
        cmocka_unit_test(listing_knows_what_is_on_its_way),
        cmocka_unit_test(file_is_registered_until_its_writes_end),
        cmocka_unit_test(close_keeps_the_lease_of_later_bytes),
        cmocka_unit_test(overlapping_writes_keep_their_order),
        cmocka_unit_test(appends_go_behind_what_is_on_its_way),
        cmocka_unit_test(loss_is_told_once_to_each_file),
        cmocka_unit_test(writers_wait_for_room),
        cmocka_unit_test(many_runs_are_sent_early),
        cmocka_unit_test(killed_writer_does_not_wait_for_room),
        cmocka_unit_test(writes_to_a_full_disk_fail_at_once),
        cmocka_unit_test(recall_does_not_wait_for_a_write_without_the_lease),
        cmocka_unit_test(recall_does_not_wait_for_a_drop_that_needs_the_lease),
        cmocka_unit_test(adapter_knows_its_first_small_write),
        cmocka_unit_test(no_recall_is_answered_while_reads_are_served),
        cmocka_unit_test(close_leaves_the_lease_to_the_next_open),
        cmocka_unit_test(overtaken_answer_grants_no_pages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
