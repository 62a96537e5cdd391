/* SPDX-License-Identifier: MIT */
#include "archive.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zstd.h>

enum { FILE_BYTES_MAX = 1 << 20, PLAIN_BYTES_MAX = 64 << 20, ZSTD_LEVEL = 15 };

void archive_add(struct archive *archive, uint64_t number, struct slice head, struct slice tail)
{
    const uint64_t label[2] = {number, (uint64_t)head.bytes + tail.bytes};
    const size_t bytes = sizeof label + round_up(label[1], 8);
    archive->bytes = realloc(archive->bytes, archive->used + bytes);
    struct writer writer;
    writer_init(&writer, memset(archive->bytes + archive->used, 0, bytes), bytes);
    writer_put(&writer, label, sizeof label);
    writer_put(&writer, head.data, head.bytes);
    writer_put(&writer, tail.data, tail.bytes);
    archive->used += bytes;
}

bool archive_next(const struct archive *archive, size_t *cursor, uint64_t *ret_number,
                  struct slice *ret_piece)
{
    uint64_t label[2];
    if (*cursor >= archive->used)
        return false;
    memcpy(label, archive->bytes + *cursor, sizeof label);
    *ret_number = label[0];
    *ret_piece = slice_of(archive->bytes + *cursor + sizeof label, label[1]);
    *cursor += sizeof label + round_up(label[1], 8);
    return true;
}

bool archive_save(const struct archive *archive, const char *path, bool replaces)
{
    void *packed = malloc(FILE_BYTES_MAX);
    size_t bytes = ZSTD_compress(packed, FILE_BYTES_MAX, archive->bytes, archive->used, ZSTD_LEVEL);
    FILE *file = ZSTD_isError(bytes) ? NULL : fopen(path, replaces ? "wb" : "wbx");
    bool saved = file && fwrite(packed, 1, bytes, file) == bytes;
    saved = file && fclose(file) == 0 && saved;
    free(packed);
    if (saved)
        printf("%s: %zu bytes\n", path, bytes);
    else
        printf("%s: cannot be written, or is too large\n", path);
    return saved;
}

bool archive_load(const char *path, struct archive *ret_archive)
{
    FILE *file = fopen(path, "rb");
    if (!file) {
        printf("%s is missing: git has it; ./dev golden makes that of a new level\n", path);
        return false;
    }
    void *packed = malloc(FILE_BYTES_MAX);
    const size_t bytes = fread(packed, 1, FILE_BYTES_MAX, file);
    fclose(file);
    ret_archive->bytes = malloc(PLAIN_BYTES_MAX);
    ret_archive->used = ZSTD_decompress(ret_archive->bytes, PLAIN_BYTES_MAX, packed, bytes);
    free(packed);
    if (ZSTD_isError(ret_archive->used))
        printf("%s is damaged\n", path);
    return !ZSTD_isError(ret_archive->used);
}
