/* SPDX-License-Identifier: MIT */
/* The bytes of a new pack become cells on k + m hosts (P1 and P2 in packed.c).
 *
 * Parity is made in steps, and each step is sent before the next one is made. So parity needs
 * little memory, and is sent while the processor's cache still has it. A busy primary puts only
 * the data cells, and leaves the parity to a helper (job.c). */
#include "data/packer.h"

#include "base/mem.h"
#include "base/plant.h"
#include "data/job.h"
#include "env/gather.h"
#include "pack/code.h"

enum { PARITY_BYTES = 256 << 10 /* that are made before others may run */, CELL_FIBERS = 12 };
/* A helper holds so much of each cell, for so many packs. */
enum { FETCH_BYTES = DATA_EXTENT_BLOCKS_MAX * DATA_BLOCK_BYTES, JOBS_MAX = 2 };

/* The same range of all cells. */
struct step {
    struct data_service *service;
    uint32_t group;
    const struct data_stripe *stripe; /* a helper's has no room */
    uint32_t first;                   /* of the cells that are put */
    uint32_t at;
    uint32_t bytes;
    struct buf *parts[PACK_CELLS_MAX]; /* of the cells that the room does not have */
};

static struct buf_slice part_of(const struct step *step, uint32_t cell)
{
    const struct disk_data_pack *row = &step->stripe->row;
    if (step->parts[cell])
        return (struct buf_slice){step->parts[cell], 0, step->bytes};
    return (struct buf_slice){step->stripe->room, cell * data_pack_cell_bytes(row) + step->at,
                              step->bytes};
}

static may_yield void make_parity(const struct step *step, const struct code *code)
{
    const struct disk_data_pack *row = &step->stripe->row;
    uint8_t *cells[PACK_CELLS_MAX];
    for (uint32_t c = 0; c < data_pack_cells(row); c++) {
        const struct buf_slice part = part_of(step, c);
        cells[c] = buf_slice_data(&part);
    }
    for (uint32_t at = 0; at < step->bytes; at += PARITY_BYTES) {
        code_make(code, cells, at, MIN(step->bytes - at, (uint32_t)PARITY_BYTES));
        fiber_yield();
    }
    if (PLANT(DATA_PARITY_WRONG))
        memset(cells[row->data], 0, step->bytes);
}

static may_yield int get_part(void *context, uint32_t cell)
{
    const struct step *step = context;
    const struct cell_id id = {step->stripe->number, step->group, cell};
    return cell_get(step->service, step->stripe->row.targets[cell], &id,
                    step->at / DATA_BLOCK_BYTES, step->bytes / DATA_BLOCK_BYTES,
                    step->parts[cell]->data);
}

static may_yield int put_part(void *context, uint32_t index)
{
    const struct step *step = context;
    const struct data_stripe *stripe = step->stripe;
    const uint32_t cell = step->first + index;
    const struct cell_id id = {stripe->number, step->group, cell};
    const struct buf_slice part = part_of(step, cell);
    const bool known = stripe->crcs && cell < stripe->row.data && stripe->row.method == PACK_RAW;
    return cell_put(step->service, stripe->row.targets[cell], &id, step->at / DATA_BLOCK_BYTES,
                    part, known ? &stripe->crcs[part.offset / DATA_BLOCK_BYTES] : NULL);
}

/* Put the cells [first, end): those with data, those with parity, or all. */
static may_yield int put_cells(struct data_service *service, uint32_t group,
                               const struct data_stripe *stripe, uint32_t first, uint32_t end)
{
    const uint32_t k = stripe->row.data, in_room = stripe->room ? k : 0;
    const uint32_t cell_bytes = data_pack_cell_bytes(&stripe->row);
    const struct gather_width width = {"data-cells", CELL_FIBERS};
    struct step step = {.service = service, .group = group, .stripe = stripe, .first = first};
    struct code *code = mem_alloc(sizeof *code);
    int result = 0;
    code_init(code, k, code_cells(0, k), code_cells(k, stripe->row.parity));
    for (; step.at < cell_bytes && result == 0; step.at += step.bytes) {
        step.bytes = MIN(cell_bytes - step.at, stripe->room ? (uint32_t)DATA_IO_MAX : FETCH_BYTES);
        for (uint32_t c = in_room; c < end; c++)
            step.parts[c] = buf_new(step.bytes);
        if (!stripe->room)
            result = gather_each(k, width, get_part, &step);
        if (result == 0 && end > k)
            make_parity(&step, code);
        if (result == 0)
            result = gather_each(end - first, width, put_part, &step);
        for (uint32_t c = in_room; c < end; c++)
            buf_put(step.parts[c]);
    }
    mem_free(code);
    return result;
}

/* A helper fetches one cell from the primary, which saves m cells then. With k = 1 there is nothing
 * to compute. */
static bool help_pays(const struct disk_data_pack *row)
{
    return row->data > 1 && row->parity > 1;
}

int data_stripe_put(const struct data_change *change, const struct data_stripe *stripe)
{
    struct data_service *service = change->service;
    const struct data_pack pack = {stripe->number, change->dg->id, stripe->row};
    const uint32_t k = pack.row.data, cells = data_pack_cells(&pack.row);
    const uint32_t helper =
        help_pays(&pack.row) && !stripe->awaited ? data_job_helper(service, pack.row.bytes) : 0;
    if (!helper)
        return put_cells(service, pack.group, stripe, 0, cells);
    int result = put_cells(service, pack.group, stripe, 0, k);
    if (result < 0 || data_job_give(service, helper, JOB_PARITY, &pack))
        return result;
    return put_cells(service, pack.group, stripe, k, cells);
}

int data_stripe_help(struct data_service *service, const struct data_pack *pack)
{
    const struct data_stripe stripe = {.row = pack->row, .number = pack->number};
    if (!help_pays(&pack->row))
        return -EINVAL;
    if (service->parity_jobs == JOBS_MAX)
        return -ERR_BUSY;
    service->parity_jobs++;
    int result =
        put_cells(service, pack->group, &stripe, pack->row.data, data_pack_cells(&pack->row));
    service->parity_jobs--;
    return result;
}

/* Fill the last cells with zeroes. */
static void pad(const struct data_service *service, struct data_stripe *stripe)
{
    const uint32_t used = stripe->row.bytes;
    const uint32_t all = stripe->row.data * data_pack_cell_bytes(&stripe->row);
    assert(all <= stripe->room->size);
    memset(stripe->room->data + used, 0, all - used);
    for (uint32_t i = used / DATA_BLOCK_BYTES; i < all / DATA_BLOCK_BYTES; i++)
        stripe->crcs[i] = service->zero_crc;
}

int data_stripe_place(const struct data_service *service, struct disk_data_pack *row)
{
    const uint32_t cells = data_pack_cells(row), home = data_cell_home(service);
    const uint64_t others = code_cells(home != 0, cells - (home != 0));
    row->targets[0] = (uint16_t)home;
    const uint64_t placed = data_pack_choose(map_client_view(service->asker.map), service->room,
                                             env_entropy_u64(), row->targets, cells, others);
    return placed == others ? 0 : -ERR_NO_SPACE; /* status tells that there are too few hosts */
}

int data_stripe_write(struct data_change *change, struct data_stripe *stripe)
{
    int result = data_pack_append(change, 0, &stripe->row);
    if (result == 0 && !PLANT(DATA_PACK_INTENT_LOST))
        result = group_flush(change->group); /* P1 */
    if (result < 0)
        return result;
    stripe->number = change->seq;
    pad(change->service, stripe);
    result = data_stripe_put(change, stripe);
    if (result == -ERR_NO_SPACE && stripe->row.blob.state != BLOB_NONE) /* writers wait for room */
        data_stripe_drop(change->service,
                         &(struct data_pack){stripe->number, change->dg->id, stripe->row});
    return result;
}

struct drop {
    struct data_service *service;
    const struct data_pack *pack;
};

static may_yield int drop_cell(void *context, uint32_t cell)
{
    const struct drop *drop = context;
    const struct cell_id id = {drop->pack->number, drop->pack->group, cell};
    (void)!cell_drop(drop->service, drop->pack->row.targets[cell], &id);
    return 0;
}

void data_stripe_drop(struct data_service *service, const struct data_pack *pack)
{
    (void)gather_each(data_pack_cells(&pack->row), (struct gather_width){"data-drop", CELL_FIBERS},
                      drop_cell, &(struct drop){service, pack});
}

static void free_room(struct buf *room)
{
    mem_free(room->data);
    mem_free(room);
}

struct buf *data_stripe_room(uint32_t bytes)
{
    struct buf *room = mem_alloc(sizeof *room);
    *room = (struct buf){.data = mem_alloc_aligned(bytes, BUF_ALIGN),
                         .size = bytes,
                         .bytes = bytes,
                         .refs = 1,
                         .drop = free_room};
    return room;
}
