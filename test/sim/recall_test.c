/* SPDX-License-Identifier: MIT */
/* Goal: an open sees what another mount has closed just before, though close(2) does not wait for
 * the servers; and mounts that append and write to one file do not write over each other's bytes.
 * Method: one mount has read a file; another one overwrites some of it, and its program goes on as
 * soon as the write is answered. The next open on the first mount must find the file changed, or
 * the mount would keep its old pages. Then one mount appends, and keeps its turn, while the other
 * one makes the file longer. At last it pauses for seconds between two parts of an append, while
 * the other one appends. Arguments: seeds (default: one). */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "cluster.h"

enum { ROUNDS = 20, FILE_BYTES = 200000 };

struct run {
    struct cluster cluster;
    struct client *writer;
    struct client *reader;
    struct client_file *file; /* the writer's */
    uint64_t ino;
    uint64_t change; /* as the reader saw it last */
    uint32_t stale;
    uint32_t pieces;
    uint32_t wrong; /* of them */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static int write_some(struct run *run, uint64_t offset, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    memset(buf->data, (int)run->change, bytes);
    int result = client_write(run->file, offset, (struct buf_slice){buf, 0, bytes});
    buf_put(buf);
    return result;
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    run->writer = cluster_client(&run->cluster, &map);
    CHECK(client_create(run->writer, &root, &place, S_IFREG | 0644, true, &run->file));
    if (!run->failed) {
        run->ino = client_file_ino(run->file);
        CHECK(write_some(run, 0, FILE_BYTES));
    }
    run->done = true;
}

static void overwrite_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(write_some(run, 1000, 100));
    run->done = true;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client_file *file;
    struct wire_attr attr = {0};
    if (!run->reader)
        run->reader = cluster_client(&run->cluster, &map);
    CHECK(client_open(run->reader, &root, run->ino, &file));
    if (!run->failed) {
        client_file_attr(file, &attr);
        CHECK(client_release(file));
    }
    run->stale += attr.change == run->change;
    run->change = attr.change;
    run->done = true;
}

/* Pieces behind the first bytes, written in turns. */
enum { PIECE = 5000, PIECES = 12 };

static void piece_fill(uint8_t *bytes, uint32_t number)
{
    memset(bytes, (int)number + 1, PIECE);
}

static void append_piece(struct run *run, struct client_file *file, uint32_t number, bool more)
{
    struct buf *buf = buf_new(PIECE);
    piece_fill(buf->data, number);
    CHECK(client_append(file, (struct buf_slice){buf, 0, PIECE}, more));
    buf_put(buf);
}

static void append_fiber(void *arg)
{
    struct run *run = arg;
    append_piece(run, run->file, run->pieces++, false);
    run->done = true;
}

/* The other mount goes on after the first part. */
static void two_parts_fiber(void *arg)
{
    struct run *run = arg;
    const uint32_t first = run->pieces;
    run->pieces += 2;
    append_piece(run, run->file, first, true);
    run->done = true;
    fiber_sleep(3 * NS_PER_S);
    append_piece(run, run->file, first + 1, false);
}

static void rival_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    CHECK(client_open(run->reader, &root, run->ino, &file));
    if (!run->failed) {
        append_piece(run, file, run->pieces++, false);
        CHECK(client_release(file));
    }
    run->done = true;
}

static void grow_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    struct buf *buf = buf_new(PIECE);
    uint64_t end = FILE_BYTES + (uint64_t)run->pieces * PIECE;
    piece_fill(buf->data, run->pieces++);
    CHECK(client_open(run->reader, &root, run->ino, &file));
    if (!run->failed) {
        CHECK(client_write(file, end, (struct buf_slice){buf, 0, PIECE}));
        CHECK(client_release(file));
    }
    buf_put(buf);
    run->done = true;
}

static void compare_fiber(void *arg)
{
    struct run *run = arg;
    struct client_data data = {0};
    uint8_t right[PIECE], seen[PIECE];
    for (uint32_t i = 0; i < run->pieces && !run->failed; i++) {
        piece_fill(right, i);
        CHECK(client_read(run->file, FILE_BYTES + (uint64_t)i * PIECE, PIECE, &data));
        if (run->failed)
            break;
        bool whole = data.bytes == PIECE;
        if (whole)
            client_data_copy(&data, seen);
        run->wrong += !whole || memcmp(seen, right, PIECE) != 0;
        client_data_fini(&data);
    }
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, 3, 2);
    struct sim *sim = run->cluster.sim;
    struct sim_node *writer = sim_node_new(sim, "10.0.0.100");
    struct sim_node *reader = sim_node_new(sim, "10.0.0.101");
    bool passed = cluster_run_fiber(&run->cluster, writer, make_fiber, run, &run->done);
    sim_run_for(sim, 15 * NS_PER_S); /* the primary knows all open files by now */
    for (uint32_t i = 0; i < ROUNDS && passed && !run->failed; i++)
        passed = cluster_run_fiber(&run->cluster, reader, open_fiber, run, &run->done) &&
                 cluster_run_fiber(&run->cluster, writer, overwrite_fiber, run, &run->done);
    while (run->pieces < PIECES && passed && !run->failed)
        passed = cluster_run_fiber(&run->cluster, writer, append_fiber, run, &run->done) &&
                 cluster_run_fiber(&run->cluster, reader, grow_fiber, run, &run->done);
    passed = passed && cluster_run_fiber(&run->cluster, writer, two_parts_fiber, run, &run->done) &&
             cluster_run_fiber(&run->cluster, reader, rival_fiber, run, &run->done);
    sim_run_for(sim, 4 * NS_PER_S); /* the writer has the file open, and may believe an old size */
    passed = passed && cluster_run_fiber(&run->cluster, writer, compare_fiber, run, &run->done);
    passed = passed && !run->failed && run->stale == 0 && run->wrong == 0;
    printf("%s seed %llu stale %u of %u, wrong %u of %u, %s %d\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, run->stale, ROUNDS, run->wrong, run->pieces,
           run->failed ? run->failed : "no error", run->error);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}
