/* SPDX-License-Identifier: MIT */
/* Pages from before an open.
 *
 * Problem. The kernel keeps the pages of a closed file, and nobody recalls them. If the file has
 * changed, the answer to the next open has the kernel drop them. But the thread that has asked does
 * that, at any time after the answer. A second program may open the file meanwhile, and read them.
 *
 * Way. Further opens drop the pages, too, until one drop has surely ended. It has if a READ comes,
 * because its open has returned. It has also if all files were closed.
 *
 * Limits. Opens keep pages again after DROPPED_NS. Else a program that only holds a file open would
 * cost all others their pages. Another file may displace a row, and the next daemon has none. */
#include "front/fuse/reopen.h"

#include "base/hash.h"

#define DROPPED_NS NS_PER_S

static struct fuse_reopened *row_of(struct fuse_front *front, uint64_t ino)
{
    return &front->reopened[hash_u64(ino) % FUSE_WAITED];
}

bool fuse_reopen_keeps(struct fuse_front *front, struct client_file *file)
{
    const uint64_t ino = client_file_ino(file);
    const bool is_same = client_pages_same(file);
    struct fuse_reopened *row = row_of(front, ino);
    if (!is_same)
        *row = (struct fuse_reopened){ino, env_now_ns() + DROPPED_NS};
    else if (row->ino == ino && client_file_only(file))
        row->until_ns = 0;
    return row->ino != ino || env_now_ns() >= row->until_ns;
}

void fuse_reopen_read(struct fuse_front *front, uint64_t ino)
{
    struct fuse_reopened *row = row_of(front, ino);
    if (row->ino == ino)
        row->until_ns = 0;
}
