/* SPDX-License-Identifier: MIT */
/* Rings: more requests than fibers, with and without registered memory, and bad ones. */
#include "check.h"

#include <poll.h>

enum { ENTRIES = 300, BLOCK = 8192 };

static uint8_t wrote[ENTRIES][BLOCK], got[ENTRIES][BLOCK];
static struct cfs_ring *ring;

static bool is_readable(int timeout_ms)
{
    return OK(poll(&(struct pollfd){.fd = OK(cfs_ring_fd(ring)), .events = POLLIN}, 1, timeout_ms));
}

static int64_t one(struct cfs_request request)
{
    struct cfs_completion done;
    request.tag = 77;
    IS(cfs_ring_submit(ring, &request, 1), 1);
    TRUE(is_readable(120000));
    IS(cfs_ring_reap(ring, &done, 1, 0, 0), 1);
    TRUE(!is_readable(0) && done.tag == 77);
    return done.result;
}

/* All blocks at once. Every other one names the registered buffer. */
static void all(uint32_t op, int fd, uint8_t (*blocks)[BLOCK])
{
    static struct cfs_request requests[ENTRIES + 1];
    static struct cfs_completion done[ENTRIES];
    bool seen[ENTRIES] = {0};
    int buffer = OK(cfs_ring_register(ring, blocks, sizeof wrote, 0));
    for (int i = 0; i < ENTRIES; i++)
        requests[i] = (struct cfs_request){.op = op,
                                           .fd = fd,
                                           .tag = (uint64_t)i,
                                           .data = blocks[i],
                                           .bytes = BLOCK,
                                           .offset = (int64_t)i * BLOCK,
                                           .buffer = i % 2 ? (uint32_t)buffer : 0};
    IS(cfs_ring_submit(ring, requests, ENTRIES + 1), ENTRIES);
    IS(cfs_ring_submit(ring, requests, 1), -EAGAIN);
    IS(cfs_ring_unregister(ring, buffer), -EBUSY);
    IS(cfs_ring_reap(ring, done, ENTRIES, ENTRIES, -1), ENTRIES);
    for (int i = 0; i < ENTRIES; i++) {
        IS(done[i].result, BLOCK);
        TRUE(done[i].tag < ENTRIES && !seen[done[i].tag]);
        seen[done[i].tag] = true;
    }
    OK(cfs_ring_unregister(ring, buffer));
    IS(cfs_ring_unregister(ring, buffer), -EINVAL);
}

static void bad_requests(int fd)
{
    const uint32_t buffer = (uint32_t)OK(cfs_ring_register(ring, got[1], BLOCK, 0));
    const struct cfs_request good = {CFS_OP_WRITE, fd, .data = got[1], .bytes = 2,
                                     .buffer = buffer};
    struct cfs_request bad[] = {good, good, good, good, good, good, good, good, good};
    static const int errors[] = {-EFAULT, -EFAULT, -EINVAL,     -EINVAL, -EINVAL,
                                 -EINVAL, -EBADF,  -EOPNOTSUPP, -EINVAL};
    bad[0].data = got[0];
    bad[1].data = got[1] + BLOCK - 1;
    bad[2].buffer = 1000;
    bad[3].offset = INT64_MIN;
    bad[4].bytes = CFS_IO_MAX + 1;
    bad[5].reserved[1] = 1;
    bad[6].fd = 0;
    bad[7].op = 1000;
    bad[8].op = CFS_OP_STAT;
    for (size_t i = 0; i < COUNT(bad); i++)
        IS(one(bad[i]), errors[i]);
    IS(cfs_ring_submit(NULL, &good, 1), -EINVAL);
    IS(cfs_ring_submit(ring, NULL, 1), -EINVAL);
    IS(cfs_ring_reap(ring, NULL, 1, 1, 0), -EINVAL);
    IS(cfs_ring_register(ring, got, SIZE_MAX, 0), -EINVAL);
    IS(cfs_ring_new(fs, 0, 0, &ring), -EINVAL);
}

void case_ring(void)
{
    struct cfs_stat stat;
    struct cfs_completion done;
    OK(cfs_ring_new(fs, ENTRIES, 0, &ring));
    IS(cfs_ring_reap(ring, &done, 1, 1, -1), 0); /* nothing could end that wait */
    int fd = OK(one((struct cfs_request){CFS_OP_OPEN, .path = "file", .flags = O_RDWR | O_CREAT,
                                         .mode = 0600}));
    fill(wrote, sizeof wrote, 2);
    all(CFS_OP_WRITE, fd, wrote);
    IS(one((struct cfs_request){CFS_OP_FSYNC, fd, .tag = 0}), 0);
    int mounted = OK(open("file", O_RDWR));
    IS(read(mounted, got, sizeof got), sizeof got);
    IS(memcmp(got, wrote, sizeof got), 0);
    fill(wrote, sizeof wrote, 3);
    IS(pwrite(mounted, wrote, sizeof wrote, 0), sizeof wrote);
    all(CFS_OP_READ, fd, got);
    IS(memcmp(got, wrote, sizeof got), 0);
    IS(one((struct cfs_request){CFS_OP_STAT, .path = "file", .data = &stat}), 0);
    IS(stat.size, sizeof wrote);
    bad_requests(fd);
    IS(one((struct cfs_request){CFS_OP_CLOSE, fd, .tag = 0}), 0);
    IS(one((struct cfs_request){CFS_OP_FSTAT, fd, .data = &stat}), -EBADF);

    const struct cfs_request left = {CFS_OP_READ, OK(cfs_open(fs, "file", O_RDONLY, 0)),
                                     .data = got, .bytes = sizeof got};
    IS(cfs_ring_submit(ring, &left, 1), 1);
    IS(cfs_disconnect(fs), -EBUSY);
    OK(cfs_ring_free(ring));
}
