/* SPDX-License-Identifier: MIT */
#include "decoder.h"

#include "stage.h"

enum { DISK_BYTES = 8 << 20, INPUT_BYTES = 60000 };

struct machine *decoder_machine;

static void drop(struct buf *buf)
{
    mem_free(buf->data);
    mem_free(buf);
}

/* The clients of a world never end, so their buffers have to go with it. */
static struct buf *buf_of_stage(uint32_t size)
{
    struct mem_heap *heap = mem_heap_set(stage->buffers);
    struct buf *buf = mem_alloc(sizeof *buf);
    *buf = (struct buf){.size = size, .bytes = size, .refs = 1, .drop = drop};
    buf->data = mem_alloc_aligned(size, BUF_ALIGN);
    mem_heap_set(heap);
    return buf;
}

/* A buffer of the pool has room to spare, and outlives the machine. */
INSTEAD_OF(buf_new);
struct buf *__wrap_buf_new(uint32_t size)
{
    if (stage && size == DATA_IO_MAX)
        return buf_of_stage(size);
    if (!decoder_machine)
        return __real_buf_new(size);
    assert(size <= BUF_SIZE_MAX);
    struct buf *buf = mem_alloc(sizeof *buf);
    *buf = (struct buf){.size = size, .bytes = size, .refs = 1, .drop = drop};
    buf->data = size % BUF_ALIGN ? mem_alloc(size) : mem_alloc_aligned(size, BUF_ALIGN);
    return buf;
}

struct buf *decoder_copy(struct slice bytes)
{
    struct buf *buf = buf_new(bytes.bytes);
    if (bytes.bytes > 0)
        memcpy(buf->data, bytes.data, bytes.bytes);
    return buf;
}

void decoder_use(const void *data, size_t bytes)
{
    buf_put(decoder_copy(slice_of(data, bytes)));
}

struct job {
    const struct decoder *row;
    struct reader input;
    struct writer *made; /* NULL: it runs the input */
    bool accepted;
};

static void job_fiber(void *arg)
{
    struct job *job = arg;
    if (job->made)
        job->row->make(job->made);
    else
        job->accepted = job->row->run(&job->input);
}

static void perform(struct job *job)
{
    static uint8_t empty[DISK_BYTES];
    static struct machine *machine;
    if (!machine) {
        machine = machine_new(DISK_BYTES, 0);
        machine_restart(machine, 1);
    }
    decoder_machine = machine;
    const bool ended = machine_run(machine, job_fiber, job);
    assert(ended);
    machine_restart(machine, 1);
    machine_restore(machine, empty);
    decoder_machine = NULL;
}

void decoder_run(const struct decoder *table, size_t count, struct slice input)
{
    struct job job = {0};
    reader_init(&job.input, input.data, input.bytes);
    job.row = &table[decoder_byte(&job.input) % count];
    perform(&job);
}

void decoder_make(const struct decoder *table, size_t count)
{
    static uint8_t room[INPUT_BYTES];
    for (uint8_t i = 0; i < count; i++) {
        struct job job = {.row = &table[i]};
        struct writer made;
        writer_init(&made, room, sizeof room);
        writer_put(&made, &i, 1);
        perform(&(struct job){.row = job.row, .made = &made});
        assert(writer_ok(&made));
        fuzz_keep(job.row->name, room, writer_bytes(&made));
        reader_init(&job.input, room + 1, writer_bytes(&made) - 1);
        perform(&job);
        assert(job.accepted);
    }
}
