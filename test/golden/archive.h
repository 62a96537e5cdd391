/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_GOLDEN_ARCHIVE_H
#define CFS_TEST_GOLDEN_ARCHIVE_H

/* A file of numbered pieces of bytes, compressed by zstd. Its form must never change. */

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

/* Each piece: u64 number, u64 length, its bytes padded to 8. The memory is that of malloc(3). */
struct archive {
    uint8_t *bytes;
    size_t used;
};

/* A piece of head and tail together. */
void archive_add(struct archive *archive, uint64_t number, struct slice head, struct slice tail);
/* *cursor starts at 0. False: there are no more. */
bool archive_next(const struct archive *archive, size_t *cursor, uint64_t *ret_number,
                  struct slice *ret_piece);
/* False after a line that says why. replaces: the file may exist. */
bool archive_save(const struct archive *archive, const char *path, bool replaces);
bool archive_load(const char *path, struct archive *ret_archive);

#endif
