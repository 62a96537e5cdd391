/* SPDX-License-Identifier: MIT */
/* From positions to verified bytes.
 *
 * Nothing keeps a row's blocks in place while they are read: a newer write may free them, the
 * cleaner may move them, and something else may be written there. The checksum, which comes from
 * the row together with the address, shows that. So after a mismatch the row is looked up again.
 * Only a block that is wrong twice at the same address is damaged. */
#include "data/packed.h"

#include "base/crc32c.h"
#include "base/plant.h"
#include "env/gather.h"

enum { READ_FIBERS_MAX = 8 }; /* device reads in flight for one request */

struct run_reads {
    struct store *store;
    struct data_io *io;
};

static may_yield int read_run(void *context, uint32_t index)
{
    struct run_reads *reads = context;
    struct data_run *run = &reads->io->runs[index];
    if (run->extent.block & DATA_PACKED)
        return 0; /* data_packed_read */
    run->result = store_extent_read(reads->store, run->extent, 0, run->extent.blocks,
                                    reads->io->data + (size_t)run->first * DATA_BLOCK_BYTES);
    return 0; /* the others are read in any case */
}

static may_yield void read_runs(struct data_service *service, struct data_io *io)
{
    struct run_reads reads = {service->store, io};
    const struct gather_width width = {"data-read", READ_FIBERS_MAX};
    (void)gather_each(io->run_count, width, read_run, &reads); /* each run has its result */
    data_packed_read(service, io);
}

static void fill_hole(struct data_service *service, struct data_io *io, uint32_t from, uint32_t to)
{
    assert(from <= to && to <= io->blocks);
    memset(io->data + (size_t)from * DATA_BLOCK_BYTES, 0, (size_t)(to - from) * DATA_BLOCK_BYTES);
    for (uint32_t i = from; i < to; i++) {
        io->crcs[i] = service->zero_crc;
        io->bad[i] = false;
    }
}

static void verify_runs(struct data_service *service, struct data_io *io)
{
    uint32_t at = 0;
    io->bad_count = 0;
    for (uint32_t r = 0; r < io->run_count; r++) {
        const struct data_run *run = &io->runs[r];
        fill_hole(service, io, at, run->first);
        at = run->first + run->extent.blocks;
        for (uint32_t i = run->first; i < at; i++) {
            const uint8_t *block = io->data + (size_t)i * DATA_BLOCK_BYTES;
            bool match =
                PLANT(DATA_READ_UNCHECKED) || crc32c(0, block, DATA_BLOCK_BYTES) == io->crcs[i];
            io->bad[i] = run->result < 0 || !match;
            io->bad_count += io->bad[i];
        }
    }
    fill_hole(service, io, at, io->blocks);
}

/* No member has another copy of what is in packs. */
static int packed_error(const struct data_io *io)
{
    for (uint32_t i = 0; i < io->run_count; i++) {
        const struct data_run *run = &io->runs[i];
        for (uint32_t k = 0; k < run->extent.blocks && (run->extent.block & DATA_PACKED); k++) {
            if (io->bad[run->first + k])
                return run->result < 0 ? run->result : -ERR_CORRUPT_DATA;
        }
    }
    return 0;
}

int data_read_applied(struct data_service *service, struct data_io *io)
{
    assert((uintptr_t)io->data % BUF_ALIGN == 0);
    for (uint32_t attempt = 0;; attempt++) {
        int result = io->looked ? 0 : data_look_range(service, io);
        io->looked = false;
        if (result < 0)
            return result;
        read_runs(service, io);
        verify_runs(service, io);
        if (io->bad_count == 0 || attempt == 1 || PLANT(DATA_PACK_GONE_READ) ||
            packed_error(io) == -ERR_NO_BUCKET)
            return 0;
    }
}

int data_read(struct data_service *service, struct data_io *io)
{
    int result = data_read_applied(service, io);
    if (result < 0 || io->bad_count == 0)
        return result;
    result = packed_error(io);
    if (result < 0)
        return result;
    for (uint32_t i = 0; i < io->blocks; i++) {
        if (!io->bad[i])
            continue;
        result = data_repair_block(service, io, i);
        if (result < 0)
            return result;
    }
    return 0;
}
