/* SPDX-License-Identifier: MIT */
/* Cells: parts of packs that this node keeps for groups of data.
 *
 * Problem. The primary of a group cuts a pack into cells, some with data and some with parity, and
 * gives each to a target of another host. So a target keeps blocks for groups of which it is no
 * member. No log leads to them, and no other node has the same bytes.
 *
 * Picture.
 *     primary --CELL_PUT--> blocks to the store, then rows, durable --> answer
 *     reader ---CELL_GET--> rows -> device -> checksums --> answer
 *     primary --CELL_DROP-> rows go
 *     this node --CELLS---> primary: which of these may go? these are damaged     (cell_ask.c)
 *     primary -CELL_LOOK--> rows -> which of these are here?                          (seek.c)
 *
 * A cell is a file in a group that does not exist, DATA_GROUP_CELLS. Its volume is the group that
 * the pack belongs to, its inode names pack and cell, and positions count the cell's blocks. So it
 * has extent rows like other files, and cleaner, scrub and fsck need to know nothing of it.
 *
 * Invariants.
 * C1. Rows of cells change by the same code as those of groups (data_record_effect), one change
 *     after the other. So D1, D3 and D4 of service.c hold for them.
 * C2. A cell is acknowledged when it is durable. What it makes up for may be deleted then, and no
 *     log could bring it back.
 * C3. The bytes of a cell do not change while anybody refers to them. So a CELL_PUT may come twice
 *     or late.
 * C4. A damaged cell stays until the primary puts it anew, made from the other cells.
 *
 * C5. A primary may say that a cell may go, and then have it made here again. So its answer counts
 *     only if nothing was put to the cell since it was asked. While the cell is being deleted,
 *     nothing is put there.
 * C6. A drained target that has said it has no cell may be removed at any time. A primary may still
 *     have the map from before the drain. So that target takes no cell any more.
 *
 * Crash cases. A put that was cut short, or a drop that was not durable: some of the cell is there.
 * Nobody refers to it, and the primary says so when it is asked. A group that has lost its memory
 * may use a pack's number again: a put replaces what older cells of that name have there.
 *
 * Not here. Which packs there are, and where their cells lie: that is the group's business. */
#include "data/cell.h"

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/direct.h"
#include "data/job.h"
#include "data/share.h"

enum { CELL_BITS = 6, ROWS_MAX = 256 /* that go in one batch */, RESERVE_BYTES = 16 << 20 };

struct file_id cell_file(const struct cell_id *id)
{
    assert(id->cell < 1 << CELL_BITS && id->pack < 1ull << (64 - CELL_BITS));
    return (struct file_id){.ino = id->pack << CELL_BITS | id->cell, .volume = id->group};
}

struct cell_id cell_of_file(struct file_id file)
{
    return (struct cell_id){.pack = file.ino >> CELL_BITS,
                            .group = file.volume,
                            .cell = file.ino & ((1 << CELL_BITS) - 1)};
}

static bool names_cell(const struct cell_id *id)
{
    return id->group != STORE_GROUP_LOCAL && id->group != DATA_GROUP_CELLS &&
           id->cell < 1 << CELL_BITS && id->pack < 1ull << (64 - CELL_BITS);
}

bool cell_names_blocks(const struct wire_cell_req *cell)
{
    return names_cell(&cell->id) && cell->blocks > 0 &&
           cell->blocks <= DATA_IO_MAX / DATA_BLOCK_BYTES && cell->first < CELL_BLOCKS_MAX &&
           cell->blocks <= CELL_BLOCKS_MAX - cell->first;
}

bool cell_is_intact(const void *data, const void *crcs, uint32_t blocks)
{
    const struct data_row row = {.extent.blocks = blocks, .crcs = crcs};
    return data_row_bad_blocks(&row, data) == 0;
}

/* ---- damage ---------------------------------------------------------------------------------- */

struct cell_damage *cell_damage_find(struct cells *cells, struct file_id file)
{
    for (uint32_t i = 0; i < cells->damaged_count; i++) {
        struct cell_damage *damage = &cells->damaged[i];
        if (damage->file.ino == file.ino && damage->file.volume == file.volume)
            return damage;
    }
    return NULL;
}

static struct cell_damage *damage_told(struct cells *cells)
{
    for (uint32_t i = 0; i < cells->damaged_count; i++) {
        if (cells->damaged[i].told)
            return &cells->damaged[i];
    }
    return NULL;
}

bool cell_damage_is_full(const struct data_service *service)
{
    return service->cells->damaged_count == CELLS_DAMAGED_MAX && !damage_told(service->cells);
}

/* Room for one more, if need be that of one which the primary knows. NULL: there is none, and the
 * cell will be found again. */
static struct cell_damage *damage_new(struct cells *cells)
{
    if (cells->damaged_count < CELLS_DAMAGED_MAX)
        return &cells->damaged[cells->damaged_count++];
    return damage_told(cells);
}

void cell_damaged(struct data_service *service, struct slice key)
{
    struct cells *cells = service->cells;
    const struct file_id file = data_key_file(key);
    assert(data_key_group(key) == DATA_GROUP_CELLS);
    struct cell_damage *damage = cell_damage_find(cells, file);
    if (!damage) {
        damage = damage_new(cells);
        service->counters.checksum_errors += damage != NULL;
    }
    if (!damage)
        return;
    *damage = (struct cell_damage){.file = file};
    waitq_wake_all(&cells->found);
}

/* The cell was put anew, or is not needed any more. */
static void forget_damage(struct data_service *service, struct file_id file)
{
    struct cells *cells = service->cells;
    struct cell_damage *damage = cell_damage_find(cells, file);
    if (!damage)
        return;
    *damage = cells->damaged[--cells->damaged_count];
    service->counters.repairs++;
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* Do what the record would do if a log had it. */
static may_yield int change_rows(struct data_service *service,
                                 const struct store_log_record *record,
                                 const struct data_record *data, uint64_t *ret_lsn)
{
    struct store_batch batch;
    assert(record->group == DATA_GROUP_CELLS);
    store_batch_init(&batch);
    fiber_mutex_lock(&service->cells->mutex); /* C1 */
    int result = data_record_effect(service, service->store, record, data, &batch);
    if (result == 0)
        *ret_lsn = store_commit(service->store, &batch);
    fiber_mutex_unlock(&service->cells->mutex);
    store_batch_fini(&batch);
    return result;
}

/* On a full cluster, packs are what makes room: they take less than the copies that they replace.
 * So cells may use half of what users leave to members for records (I10 in group/host.c). */
static bool has_room(const struct store *store, uint64_t bytes)
{
    struct store_space space;
    store_space(store, &space);
    return space.free_bytes >= bytes + RESERVE_BYTES * (PLANT(DATA_CELLS_SHUT_OUT) ? 2u : 1u);
}

/* Wait for room. Blocks that the cell has make room for what replaces them, so that a damaged cell
 * can be put anew in a full store. */
static may_yield int await_space(struct data_change *change, uint64_t first, uint64_t end)
{
    struct store *store = change->service->store;
    const uint64_t bytes = (end - first) * DATA_BLOCK_BYTES;
    int result = -ERR_NO_SPACE;
    if (has_room(store, bytes))
        result = store_reserve(store, bytes, STORE_GROWS);
    if (result != -ERR_NO_SPACE)
        return result;
    int full = data_look_full(change, first, end);
    if (full <= 0)
        return full < 0 ? full : result;
    change->use = STORE_REPLACES;
    return store_reserve(store, bytes, STORE_REPLACES);
}

uint32_t *cell_puts(struct cells *cells, struct file_id file)
{
    return &cells->puts[hash_u64(file.ino ^ hash_u64(file.volume)) % CELLS_PUTS];
}

static may_yield int keep(struct data_service *service, const struct wire_cell_req *cell,
                          struct buf_slice data, const void *crcs)
{
    const uint64_t end = cell->first + cell->blocks;
    struct data_change change = {.service = service,
                                 .dg = data_group_of(service, DATA_GROUP_CELLS),
                                 .file = cell_file(&cell->id),
                                 .use = STORE_GROWS,
                                 .cold = true};
    struct store_extent extents[GROUP_EXTENTS_MAX];
    uint64_t lsn;
    assert(cell_names_blocks(cell) && data.bytes == cell->blocks * DATA_BLOCK_BYTES);
    assert(cell->first % DATA_EXTENT_BLOCKS_MAX == 0); /* no row crosses the border of an object */
    const struct file_id *leaving = &service->cells->leaving;
    ++*cell_puts(service->cells, change.file); /* C5 */
    if (leaving->ino == change.file.ino && leaving->volume == change.file.volume)
        return -ERR_BUSY;
    int result = await_space(&change, cell->first, end);
    if (result == 0)
        result = data_place_extents(&change, data, extents);
    if (result < 0)
        return result;
    const struct store_log_record record = {
        .group = DATA_GROUP_CELLS, .extents = extents, .extent_count = (uint32_t)result};
    const struct data_record what = {.head = {.kind = DISK_DATA_WRITE,
                                              .blocks = cell->blocks,
                                              .file = change.file,
                                              .first = cell->first,
                                              .end = end},
                                     .tail = crcs};
    result = change_rows(service, &record, &what, &lsn);
    for (uint32_t i = 0; i < record.extent_count && result < 0; i++)
        store_extent_drop(service->store, extents[i]);
    if (result == 0 && !PLANT(DATA_CELL_VOLATILE))
        result = store_wait_durable(service->store, lsn); /* C2 */
    if (result == 0)
        forget_damage(service, change.file);
    return result;
}

int cell_keep(struct data_service *service, const struct wire_cell_req *cell, struct buf_slice data,
              const void *crcs)
{
    struct cells *cells = service->cells;
    if (cell_target_has_left(service) && !PLANT(DATA_CELL_AFTER_DRAIN))
        return -ERR_BUSY;                               /* C6 */
    cells->counted = cells->counted && cells->left > 0; /* the drain was undone */
    cells->puts_begun++;
    const int result = keep(service, cell, data, crcs);
    cells->puts_ended++;
    return result;
}

int cell_read(struct data_service *service, const struct wire_cell_req *cell, struct data_io *io)
{
    uint32_t found = 0;
    assert(cell_names_blocks(cell));
    io->group = DATA_GROUP_CELLS;
    io->file = cell_file(&cell->id);
    io->first = cell->first;
    io->blocks = cell->blocks;
    int result = data_read_applied(service, io);
    if (result < 0)
        return result;
    for (uint32_t i = 0; i < io->run_count; i++)
        found += io->runs[i].extent.blocks;
    if (found < io->blocks)
        return -ENOENT;
    if (io->bad_count == 0)
        return 0;
    const struct data_key key = data_key_make(io->group, io->file, io->first);
    cell_damaged(service, data_key_slice(&key));
    return -ERR_CORRUPT_DATA;
}

int cell_delete(struct data_service *service, struct file_id file)
{
    const struct store_log_record record = {.group = DATA_GROUP_CELLS};
    struct data_record what = {.head = {.kind = DISK_DATA_CUT, .file = file}};
    struct data_io *io = data_io_take(service);
    uint64_t lsn; /* nobody waits for it: see the crash cases */
    int result = 0;
    io->group = DATA_GROUP_CELLS;
    io->file = file;
    for (io->first = 0; result == 0 && io->first < CELL_BLOCKS_MAX; io->first = what.head.end) {
        what.head.first = io->first;
        result = store_reserve(service->store, 0, STORE_FREES);
        if (result == 0)
            result = data_look_cut(service, io, CELL_BLOCKS_MAX, ROWS_MAX, &what.head.end);
        if (result > 0)
            result = change_rows(service, &record, &what, &lsn);
    }
    data_io_give(service, io);
    if (result == 0)
        forget_damage(service, file);
    return result;
}

int cell_is_whole(struct data_service *service, const struct cell_sought *sought)
{
    const struct data_change cell = {.service = service,
                                     .dg = data_group_of(service, DATA_GROUP_CELLS),
                                     .file = cell_file(&sought->id)};
    int result = data_look_full(&cell, 0, sought->blocks);
    return result == -ERR_CORRUPT_DISK ? 0 : result; /* nobody can read it any more */
}

/* ---- requests -------------------------------------------------------------------------------- */

static void reply(struct rpc_request *request, int result)
{
    const struct wire_cell_rep body = {0};
    rpc_reply(request, result, result < 0 ? NULL : &body, (struct slice){0}, (struct buf_slice){0});
}

static may_yield void serve_put(void *context, struct rpc_request *request)
{
    const struct wire_cell_req *cell = request->body;
    const struct buf_slice *data = &request->payload;
    if (!cell_names_blocks(cell) || cell->first % DATA_EXTENT_BLOCKS_MAX != 0 ||
        data->bytes != cell->blocks * DATA_BLOCK_BYTES ||
        request->tail.bytes != cell->blocks * sizeof(uint32_t))
        reply(request, -EINVAL);
    else if (!cell_is_intact(buf_slice_data(data), request->tail.data, cell->blocks))
        reply(request, -ERR_CORRUPT_DATA);
    else
        reply(request, cell_keep(context, cell, *data, request->tail.data));
}

void cell_serve_read(struct data_service *service, struct rpc_request *request,
                     const struct wire_cell_req *cell)
{
    const struct wire_cell_rep body = {0};
    if (!cell_names_blocks(cell)) {
        reply(request, -EINVAL);
        return;
    }
    struct buf *buf = buf_new(cell->blocks * DATA_BLOCK_BYTES);
    struct data_io *io = data_io_take(service);
    io->data = buf->data;
    int result = cell_read(service, cell, io);
    if (result < 0)
        reply(request, result);
    else
        rpc_reply(request, 0, &body, slice_of(io->crcs, io->blocks * sizeof io->crcs[0]),
                  (struct buf_slice){buf, 0, buf->bytes});
    data_io_give(service, io);
    buf_put(buf);
}

static may_yield void serve_get(void *context, struct rpc_request *request)
{
    cell_serve_read(context, request, request->body);
}

static may_yield void serve_drop(void *context, struct rpc_request *request)
{
    const struct wire_cell_req *cell = request->body;
    reply(request, names_cell(&cell->id) ? cell_delete(context, cell_file(&cell->id)) : -EINVAL);
}

static may_yield int look_at_cells(struct data_service *service, struct slice tail,
                                   uint8_t there[CELLS_ASKED_MAX], uint32_t *ret_count)
{
    const uint32_t count = tail.bytes / sizeof(struct cell_sought);
    int result = 0;
    if (tail.bytes % sizeof(struct cell_sought) || count > CELLS_ASKED_MAX)
        return -ERR_CORRUPT_WIRE;
    for (uint32_t i = 0; i < count && result >= 0; i++) {
        struct cell_sought sought;
        memcpy(&sought, (const uint8_t *)tail.data + i * sizeof sought, sizeof sought);
        if (!names_cell(&sought.id) || sought.blocks > CELL_BLOCKS_MAX)
            return -EINVAL;
        result = cell_is_whole(service, &sought);
        there[i] = result == 1;
    }
    *ret_count = count;
    return MIN(result, 0);
}

static may_yield void serve_look(void *context, struct rpc_request *request)
{
    const struct wire_cell_look_rep body = {0};
    uint8_t there[CELLS_ASKED_MAX];
    uint32_t count = 0;
    int result = look_at_cells(context, request->tail, there, &count);
    rpc_reply(request, result, result < 0 ? NULL : &body, slice_of(there, count),
              (struct buf_slice){0});
}

void cell_start(struct data_service *service)
{
    struct cells *cells = mem_zalloc(sizeof *cells);
    fiber_mutex_init(&cells->mutex);
    fiber_mutex_init(&cells->asking);
    fiber_mutex_init(&cells->gentle);
    waitq_init(&cells->found);
    service->cells = cells;
    rpc_register(service->rpc, RPC_CELL_PUT, serve_put, service);
    rpc_register(service->rpc, RPC_CELL_GET, serve_get, service);
    rpc_register(service->rpc, RPC_CELL_DROP, serve_drop, service);
    rpc_register(service->rpc, RPC_CELL_READ, data_serve_cell_read, service);
    rpc_register(service->rpc, RPC_CELL_LOOK, serve_look, service);
    rpc_register(service->rpc, RPC_JOB, data_serve_job, service);
    fiber_spawn("data-cells", cell_ask_fiber, service);
    fiber_spawn("data-cells-leave", cell_leave_fiber, service);
    fiber_spawn("data-cells-seek", cell_seek_fiber, service);
}
