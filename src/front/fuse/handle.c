/* SPDX-License-Identifier: MIT */
/* A handle is a row's index and its generation. So a closed one never names another file. */
#include "front/fuse/handle.h"

#include "base/assert.h"
#include "base/mem.h"
#include "front/fuse/keep.h"

uint64_t fuse_handle_add(struct fuse_handles *handles, struct client_file *file)
{
    if (!handles->free) {
        uint32_t room = MAX(handles->room * 2, 64u);
        handles->rows = mem_realloc(handles->rows, room * sizeof handles->rows[0]);
        for (uint32_t i = handles->room; i < room; i++) {
            handles->rows[i] = (struct fuse_handle){.next_free = handles->free};
            handles->free = i + 1;
        }
        handles->room = room;
    }
    uint32_t index = handles->free - 1;
    struct fuse_handle *row = &handles->rows[index];
    assert(!row->file);
    handles->free = row->next_free;
    row->file = file;
    row->is_sized = false;
    row->questions = 0;
    row->opened_ns = env_now_ns();
    row->generation++;
    return (uint64_t)row->generation << 32 | index;
}

struct fuse_handle *fuse_handle_row(const struct fuse_handles *handles, uint64_t fh)
{
    uint32_t index = (uint32_t)fh;
    if (index >= handles->room)
        return NULL;
    struct fuse_handle *row = &handles->rows[index];
    return row->file && row->generation == fh >> 32 ? row : NULL;
}

struct client_file *fuse_handle_find(const struct fuse_handles *handles, uint64_t fh)
{
    struct fuse_handle *row = fuse_handle_row(handles, fh);
    return row ? row->file : NULL;
}

struct client_file *fuse_handle_remove(struct fuse_handles *handles, uint64_t fh)
{
    struct fuse_handle *row = fuse_handle_row(handles, fh);
    if (!row)
        return NULL;
    struct client_file *file = row->file;
    fuse_keep_close(handles->keep, (uint32_t)fh);
    row->file = NULL;
    row->next_free = handles->free;
    handles->free = (uint32_t)fh + 1;
    return file;
}
