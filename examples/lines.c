/* SPDX-License-Identifier: MIT */
/* Count the lines of a large file. One thread has 16 reads under way, by a ring.
 *
 *     cc lines.c -o lines $(pkg-config --cflags --libs claudefs)
 *     ./lines PATH [CLUSTER] */
#include <claudefs.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DEPTH = 16, BLOCK = 1 << 20 };

static char blocks[DEPTH][BLOCK];

static int64_t must(int64_t result, const char *what)
{
    if (result >= 0)
        return result;
    fprintf(stderr, "lines: cannot %s: %s\n", what, strerror((int)-result));
    exit(1);
}

/* Read the next block of the file into blocks[index]. */
static void read_next(struct cfs_ring *ring, struct cfs_request *request, uint64_t index)
{
    request->tag = index;
    request->data = blocks[index];
    must(cfs_ring_submit(ring, request, 1), "submit");
    request->offset += BLOCK;
}

int main(int argc, char **argv)
{
    struct cfs *fs;
    struct cfs_ring *ring;
    if (argc < 2) {
        fprintf(stderr, "usage: lines PATH [CLUSTER]\n");
        return 64;
    }
    if (cfs_connect(argv[2], NULL, &fs) < 0) {
        fprintf(stderr, "lines: %s\n", cfs_connect_error());
        return 1;
    }
    must(cfs_ring_new(fs, DEPTH, 0, &ring), "make a ring");
    struct cfs_request request = {
        .op = CFS_OP_READ,
        .fd = (int)must(cfs_open(fs, argv[1], O_RDONLY, 0), "open the file"),
        .bytes = BLOCK,
        .buffer = (uint32_t)must(cfs_ring_register(ring, blocks, sizeof blocks, 0), "register"),
    };
    for (uint64_t i = 0; i < DEPTH; i++)
        read_next(ring, &request, i);

    unsigned long long lines = 0;
    struct cfs_completion done[DEPTH];
    int64_t count; /* 0: no request is under way any more */
    while ((count = must(cfs_ring_reap(ring, done, DEPTH, 1, -1), "reap")) > 0) {
        for (int64_t i = 0; i < count; i++) {
            const int64_t bytes = must(done[i].result, "read");
            for (int64_t at = 0; at < bytes; at++)
                lines += blocks[done[i].tag][at] == '\n';
            if (bytes == BLOCK)
                read_next(ring, &request, done[i].tag);
        }
    }
    printf("%llu\n", lines);
    must(cfs_ring_free(ring), "free the ring");
    return (int)must(cfs_disconnect(fs), "disconnect");
}
