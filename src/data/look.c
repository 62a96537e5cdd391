/* SPDX-License-Identifier: MIT */
/* From positions to rows: every walk over extent rows that is not part of apply. */
#include "data/past.h"

#include "base/mem.h"
#include "format/disk_pack.h"

struct data_io *data_io_take(struct data_service *service)
{
    struct data_io *io = service->spare_io ? service->spare_io : mem_alloc(sizeof *io);
    service->spare_io = NULL;
    io->snapshot = 0;
    io->names_row = false;
    io->looked = false;
    io->came_ns = env_now_ns();
    return io;
}

void data_io_age(struct data_io *io, uint64_t age_ns)
{
    io->came_ns -= MIN(age_ns, io->came_ns);
}

void data_io_give(struct data_service *service, struct data_io *io)
{
    if (service->spare_io)
        mem_free(io);
    else
        service->spare_io = io;
}

struct store_iter *data_iter_take(struct data_service *service, struct store *store)
{
    assert(!service->store || service->store == store); /* one store in a service's life */
    if (service->spare_iter_count == 0)
        return store_iter_new(store);
    return service->spare_iters[--service->spare_iter_count];
}

void data_iter_give(struct data_service *service, struct store_iter *iter)
{
    if (service->spare_iter_count == ARRAY_COUNT(service->spare_iters)) {
        store_iter_free(iter);
        return;
    }
    store_iter_seek(iter, (struct slice){0}); /* lets go of what it holds */
    service->spare_iters[service->spare_iter_count++] = iter;
}

uint32_t data_io_used(const struct data_io *io)
{
    if (io->run_count == 0)
        return 0;
    const struct data_run *last = &io->runs[io->run_count - 1];
    assert(last->first + last->extent.blocks <= io->blocks);
    return last->first + last->extent.blocks;
}

void data_run_add(struct data_io *io, uint32_t at, uint32_t count, uint64_t block)
{
    struct data_run *last = io->run_count ? &io->runs[io->run_count - 1] : NULL;
    const bool shared = block & DATA_SHARED;
    if (last && last->first + last->extent.blocks == at &&
        last->extent.block + (shared ? 0 : last->extent.blocks) == block &&
        (shared || last->extent.blocks + count <= STORE_EXTENT_BLOCKS_MAX))
        last->extent.blocks += count; /* one read instead of two */
    else
        io->runs[io->run_count++] = (struct data_run){.first = at, .extent = {block, count, 0}};
}

/* The same for blocks in a pack. Frames that are not compressed follow one another there, so that
 * several are read as one. */
static void packed_run_add(struct data_io *io, uint32_t at, const struct data_row *part)
{
    const uint32_t bytes = part->extent.blocks * DATA_BLOCK_BYTES;
    struct data_run *last = io->run_count ? &io->runs[io->run_count - 1] : NULL;
    struct data_run run = {at, 0, part->extent, part->packed};
    if (run.packed.method == PACK_RAW) {
        run.packed.offset += run.packed.skip * (uint32_t)DATA_BLOCK_BYTES;
        run.packed.bytes = bytes;
        run.packed.skip = 0;
    }
    if (last && run.packed.method == PACK_RAW && last->packed.method == PACK_RAW &&
        last->extent.block == run.extent.block && last->first + last->extent.blocks == at &&
        last->packed.offset + last->packed.bytes == run.packed.offset) {
        last->extent.blocks += run.extent.blocks;
        last->packed.bytes += bytes;
    } else {
        io->runs[io->run_count++] = run;
    }
}

/* Add the part [first, end) of the row, which lies in io's range. */
static void range_add(struct data_io *io, const struct data_row *row, uint64_t first, uint64_t end)
{
    const struct data_row part = data_row_part(row, first, end);
    const uint32_t at = (uint32_t)(first - io->first), count = part.extent.blocks;
    if (part.crcs)
        memcpy(&io->crcs[at], part.crcs, 4 * (size_t)count);
    if (data_row_pack(&part))
        packed_run_add(io, at, &part);
    else
        data_run_add(io, at, count, part.extent.block);
}

/* One walk over rows of a file, for the blocks [from, stop) of io's range. 1: it showed a row for
 * every block; 0: there are holes. */
static may_yield int range_walk(struct store_iter *iter, struct data_io *io, struct file_id file,
                                uint64_t begin, uint64_t stop)
{
    struct data_key from = data_key_make(io->group, file, begin);
    struct data_key end = data_key_end(io->group, file);
    struct slice key;
    struct data_row row;
    uint64_t at = begin;
    bool has_holes = false;
    store_iter_seek(iter, data_key_slice(&from));
    while (at < stop) {
        int result = data_row_next(iter, &end, &key, &row);
        if (result <= 0)
            return result;
        if (row.first >= stop)
            return 0;
        uint64_t first = MAX(row.first, begin);
        if (first < at) /* it overlaps the last one: the two were read at different moments */
            return -ERR_CORRUPT_DISK;
        has_holes |= first > at;
        at = MIN(row.end, stop);
        if (row.extent.block != 0)
            range_add(io, &row, first, at);
    }
    return !has_holes;
}

/* Put the places of shared blocks where io's runs only name them. 0: some are gone, since the rows
 * that named them are. */
static may_yield int find_shared(struct store_iter *iter, struct data_io *io)
{
    const uint32_t count = io->run_count;
    bool shared = false;
    for (uint32_t i = 0; i < count; i++)
        shared |= (io->runs[i].extent.block & DATA_SHARED) != 0;
    if (!shared)
        return 1;
    struct data_run *runs = mem_alloc(count * sizeof *runs);
    int result = 1;
    memcpy(runs, io->runs, count * sizeof *runs);
    io->run_count = 0;
    for (uint32_t i = 0; i < count && result == 1; i++) {
        const struct store_extent extent = runs[i].extent;
        const uint64_t first = io->first + runs[i].first;
        if (extent.block & DATA_SHARED)
            result = range_walk(iter, io, data_shared_file(extent.block & ~DATA_SHARED), first,
                                first + extent.blocks);
        else
            io->runs[io->run_count++] = runs[i];
    }
    mem_free(runs);
    return result;
}

int data_look_range(struct data_service *service, struct data_io *io)
{
    const struct data_group *dg = data_group_of(service, io->group);
    assert(io->blocks > 0 && io->blocks <= DATA_WRITE_BLOCKS_MAX);
    assert(io->first + io->blocks <= DATA_POSITION_END);
    struct store_iter *iter = data_iter_take(service, service->store);
    uint64_t changes;
    int result, found;
    do {
        changes = dg->changes; /* D4 */
        io->run_count = 0;
        result = io->snapshot ? data_past_range(service, io)
                              : range_walk(iter, io, io->file, io->first, io->first + io->blocks);
        found = result < 0 ? result : find_shared(iter, io);
    } while ((result != 1 || found != 1) && changes != dg->changes);
    data_iter_give(service, iter);
    return found == 0 ? -ERR_CORRUPT_DISK : MIN(found, 0);
}

int data_found_set(struct data_found *found, struct slice key, struct slice value)
{
    if (!data_key_is(key) || value.bytes > sizeof found->value)
        return -ERR_CORRUPT_DISK;
    memcpy(found->key.bytes, key.data, sizeof found->key.bytes);
    memcpy(found->value, value.data, value.bytes);
    found->value_bytes = value.bytes;
    return data_row_parse(data_key_slice(&found->key), slice_of(found->value, value.bytes),
                          &found->row);
}

int data_look_row(struct data_service *service, uint32_t group, struct file_id file,
                  uint64_t position, struct data_found *found)
{
    const struct data_group *dg = data_group_of(service, group);
    struct data_key from = data_key_make(group, file, position);
    struct data_key end = data_key_end(group, file);
    struct store_iter *iter = data_iter_take(service, service->store);
    struct slice key, value;
    uint64_t changes;
    int result;
    do {
        changes = dg->changes; /* D4 */
        store_iter_seek(iter, data_key_slice(&from));
        result = store_iter_next(iter, data_key_slice(&end), &key, &value);
        if (result == 1) {
            result = data_found_set(found, key, value);
            if (result == 0)
                result = found->row.first <= position && found->row.extent.block != 0;
        }
    } while (result != 1 && changes != dg->changes);
    data_iter_give(service, iter);
    return result;
}

int data_look_stable(struct data_service *service, struct slice key, struct data_found *found)
{
    struct data_group *dg = data_group_of(service, data_key_group(key));
    uint8_t value[DATA_VALUE_BYTES_MAX];
    uint64_t changes;
    int bytes;
    do {
        while (dg->holds > 0)
            (void)waitq_wait(&dg->idle, 0); /* those who hold only read: they end */
        changes = dg->changes + dg->moves;
        bytes = store_get(service->store, key, value, sizeof value);
    } while (dg->holds > 0 || changes != dg->changes + dg->moves); /* D3 */
    if (bytes == -ENOENT)
        return 0;
    if (bytes < 0)
        return bytes == -ERANGE ? -ERR_CORRUPT_DISK : bytes;
    int result = data_found_set(found, key, slice_of(value, (size_t)bytes));
    return result < 0 ? result : 1;
}

/* One walk of data_look_full. What a snapshot sees, or another file may share, makes no room for
 * what replaces it. */
static may_yield int full_walk(struct store_iter *iter, const struct data_change *change,
                               uint64_t first, uint64_t end)
{
    struct data_key from = data_key_make(change->dg->id, change->file, first);
    struct data_key bound = data_key_end(change->dg->id, change->file);
    uint32_t newest = snapshots_newest(&change->dg->snapshots, change->file.volume);
    struct slice key;
    struct data_row row;
    uint64_t at = first;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while (at < end && (result = data_row_next(iter, &bound, &key, &row)) != 0) {
        if (result < 0)
            return result;
        if (row.first > at || data_row_shared(&row) || (row.extent.block != 0 && row.born < newest))
            return 0;
        at = row.end;
    }
    return at >= end;
}

int data_look_full(const struct data_change *change, uint64_t first, uint64_t end)
{
    struct data_service *service = change->service;
    const struct data_group *dg = change->dg;
    struct store_iter *iter = data_iter_take(service, service->store);
    uint64_t changes;
    int result;
    do {
        changes = dg->changes; /* D4 */
        result = full_walk(iter, change, first, end);
    } while (result != 1 && changes != dg->changes);
    data_iter_give(service, iter);
    return result;
}

/* One walk of data_look_cut. */
static may_yield int cut_walk(struct store_iter *iter, const struct data_io *io, uint64_t end,
                              uint32_t rows_max, uint64_t *reached)
{
    struct data_key from = data_key_make(io->group, io->file, io->first);
    struct data_key bound = data_key_end(io->group, io->file);
    struct slice key;
    uint32_t rows = 0;
    *reached = end;
    store_iter_seek(iter, data_key_slice(&from));
    for (;;) {
        struct data_row row;
        int result = data_row_next(iter, &bound, &key, &row);
        if (result < 0)
            return result;
        if (result == 0)
            return (int)rows;
        if (row.first >= end)
            return (int)rows;
        if (rows >= rows_max) {
            *reached = row.first;
            return (int)rows;
        }
        rows += data_row_weight(&row);
    }
}

int data_look_cut(struct data_service *service, const struct data_io *io, uint64_t end,
                  uint32_t rows_max, uint64_t *ret_end)
{
    const struct data_group *dg = data_group_of(service, io->group);
    struct store_iter *iter = data_iter_take(service, service->store);
    uint64_t changes, reached;
    int result;
    assert(io->first < end && rows_max > 0);
    do {
        changes = dg->changes;
        result = cut_walk(iter, io, end, rows_max, &reached);
        /* D4: rows that reach in from outside the range may be split meanwhile. */
    } while (result <= 0 && changes != dg->changes);
    data_iter_give(service, iter);
    if (result >= 0)
        *ret_end = reached;
    return result;
}

int data_look_files(struct data_service *service, struct data_key *from, struct file_id *files,
                    uint32_t max)
{
    const uint32_t group = data_key_group(data_key_slice(from));
    const struct data_key holds =
        data_key_make(group, (struct file_id){.volume = DATA_VOLUME_HOLDS}, 0);
    const struct file_id last = {.ino = UINT64_MAX, .volume = DATA_VOLUME_SHARED - 1};
    const bool are_holds = memcmp(from, &holds, sizeof holds) >= 0;
    struct data_key end = are_holds ? data_key_end(group, last) : holds;
    struct store_iter *iter = data_iter_take(service, service->store);
    struct slice key, value;
    uint32_t count = 0;
    int result = 0;
    while (count < max) {
        store_iter_seek(iter, data_key_slice(from));
        result = store_iter_next(iter, data_key_slice(&end), &key, &value);
        if (result <= 0)
            break;
        files[count] = data_key_file(key);
        *from = data_key_end(group, files[count++]);
    }
    data_iter_give(service, iter);
    return result < 0 ? result : (int)count;
}

/* Add a row's blocks. 1; 0: there is no room for them. */
static int map_add(struct wire_obj_run *runs, int *count, uint64_t first, uint64_t end)
{
    struct wire_obj_run *last = *count ? &runs[*count - 1] : NULL;
    if (last && first <= last->first + last->blocks) {
        last->blocks = MAX(end, last->first + last->blocks) - last->first;
        return 1;
    }
    if (*count == OBJ_RUNS_MAX)
        return 0;
    runs[(*count)++] = (struct wire_obj_run){first, end - first};
    return 1;
}

/* As store_iter_next over the rows of io's file that end behind `at`, without a false hole (D4). */
static may_yield int next_behind(const struct data_group *dg, struct store_iter *iter,
                                 const struct data_io *io, uint64_t at, struct data_row *row)
{
    const struct data_key end = data_key_end(io->group, io->file);
    struct slice key, value;
    for (;;) {
        const uint64_t changes = dg->changes;
        const int result = store_iter_next(iter, data_key_slice(&end), &key, &value);
        if (result == 1 && data_row_parse(key, value, row) < 0)
            return -ERR_CORRUPT_DISK;
        if (result < 0 || changes == dg->changes || (result == 1 && row->first <= at))
            return result;
        const struct data_key from = data_key_make(io->group, io->file, at);
        store_iter_seek(iter, data_key_slice(&from));
    }
}

/* Rows may be split or joined during the walk (D4): what they say of blocks that it has passed does
 * not count again. */
int data_look_map(struct data_service *service, const struct data_io *io, uint64_t stop,
                  uint32_t flags, struct wire_obj_run *runs)
{
    struct data_key from = data_key_make(io->group, io->file, io->first);
    const struct data_group *dg = data_group_of(service, io->group);
    struct store_iter *iter = data_iter_take(service, service->store);
    struct data_row row;
    uint64_t at = io->first, blocks = 0;
    const bool count = flags & OBJ_COUNT;
    int found = 0, result = 0, room = 1;
    store_iter_seek(iter, data_key_slice(&from));
    while (room && at < stop && (result = next_behind(dg, iter, io, at, &row)) > 0) {
        uint64_t first = MAX(row.first, at);
        row.end = MIN(row.end, stop);
        if (row.first >= stop)
            break;
        if (first >= row.end)
            continue;
        at = row.end;
        blocks += row.end - first;
        bool tells = !count && (row.extent.block != 0 || (flags & OBJ_ROOM));
        room = !tells || map_add(runs, &found, first, row.end);
    }
    data_iter_give(service, iter);
    if (result < 0)
        return result;
    if (count)
        runs[found++] = (struct wire_obj_run){io->first, blocks};
    return found;
}
