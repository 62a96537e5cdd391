/* SPDX-License-Identifier: MIT */
/* FILES: which of these files are not there (theory in data/lost.c)? */
#include "meta/lost.h"

#include "format/wire_files.h"
#include "meta/relocate.h"

/* Seconds since the file was changed, by the clock that stamps changes. */
static uint32_t rest_of(const struct meta_group *mg, const struct disk_inode *row)
{
    const uint64_t now = file_time_at(group_wall_ns(mg->group)).ns;
    return now > row->ctime.ns ? (uint32_t)((now - row->ctime.ns) / NS_PER_S) : 0;
}

/* 1: the inode was not there, and its data are deleted; 0: it is there. */
static may_yield int delete_if_lost(struct meta_group *mg, const struct file_id *file,
                                    uint32_t *ret_rest)
{
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    uint32_t group;
    int result = meta_group_of_ino(mg->service, file->ino, &group);
    if (result < 0 || group != mg->id)
        return result < 0 ? result : -ERR_STALE_MAP;
    key_of_ino(&key, mg->id, META_TABLE_INODE, file->ino);
    result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
    *ret_rest = result >= 0 ? rest_of(mg, &row) : 0;
    if (result != -ENOENT)
        return MIN(result, 0);
    result = meta_wait(mg, seen_seq); /* it may be a deletion that is under way */
    if (result == 0)
        result = relocate_delete(mg->service, *file, NULL, META_FILE_SIZE_MAX);
    return result < 0 ? result : 1;
}

void lost_serve(void *context, struct rpc_request *request)
{
    struct meta_service *service = context;
    struct wire_files_rep reply = {0};
    const uint64_t bytes = request->tail.bytes;
    uint32_t rests[FILES_ASKED_MAX];
    struct file_id file;
    struct meta_group *mg;
    int result =
        bytes % sizeof file || bytes > FILES_ASKED_MAX * sizeof file ? -ERR_CORRUPT_WIRE : 0;
    if (result == 0)
        result = meta_find_serving(service, request->header->group, 0, true, &mg);
    if (result < 0) {
        rpc_reply_status(request, result);
        return;
    }
    for (uint64_t at = 0; at < bytes && result >= 0; at += sizeof file) {
        memcpy(&file, (const uint8_t *)request->tail.data + at, sizeof file);
        result = delete_if_lost(mg, &file, &rests[at / sizeof file]);
        reply.lost += result == 1;
    }
    meta_group_put(mg);
    rpc_reply(request, MIN(result, 0), result < 0 ? NULL : &reply,
              slice_of(rests, bytes / sizeof file * sizeof rests[0]), (struct buf_slice){0});
}
