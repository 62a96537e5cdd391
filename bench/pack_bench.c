/* SPDX-License-Identifier: MIT */
/* What one core does with cold data: pack_bench [FILE...].
 *
 * Parity and lost cells of a pack of 64 MiB, and the frames of a file there and back. Without a
 * FILE, this program is the file. One line of JSON per row: GB of data a second of CPU time.
 *
 * Several FILEs fill one pack instead, to show what dictionaries save. A group has a random
 * choice of a tree's files: pack_bench $(find /usr/include -type f -size +4k | shuf -n 2000) */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/mem.h"
#include "base/random.h"
#include "pack/code.h"
#include "pack/alike.h"

enum {
    PACK_BYTES = 64 << 20,
    STEP_BYTES = 64 << 10, /* of each cell at a time */
    FRAME_BYTES = 32 << 10,
    BLOCK_BYTES = 4096,
    GATHER_BYTES = 16 << 20,
    PARITY = 2,
    ROUNDS = 8,
};

static double cpu_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void row(const char *name, double bytes, double seconds)
{
    printf("{\"row\": \"%s\", \"gb_per_s\": %.2f}\n", name, bytes / seconds / 1e9);
    (void)fflush(stdout);
}

/* ---- cells ----------------------------------------------------------------------------------- */

static void measure_cells(uint8_t *pack, uint32_t data_cells, uint64_t have, uint64_t want,
                          const char *what)
{
    uint32_t cell_bytes = (uint32_t)round_down(PACK_BYTES / data_cells, STEP_BYTES);
    uint8_t *cells[CODE_CELLS_MAX];
    struct code code;
    char name[64];
    for (uint32_t c = 0; c < data_cells + PARITY; c++)
        cells[c] = pack + (size_t)c * cell_bytes;
    double start = cpu_s();
    for (uint32_t i = 0; i < ROUNDS; i++) {
        code_init(&code, data_cells, have, want);
        for (uint32_t from = 0; from < cell_bytes; from += STEP_BYTES)
            code_make(&code, cells, from, STEP_BYTES);
    }
    (void)snprintf(name, sizeof name, "%u+%u %s", data_cells, PARITY, what);
    row(name, (double)ROUNDS * cell_bytes * data_cells, cpu_s() - start);
}

static void measure_code(void)
{
    static const uint32_t shapes[] = {4, 8};
    size_t bytes = (size_t)PACK_BYTES / 4 * (4 + PARITY);
    uint8_t *pack = mem_alloc_aligned(bytes, 4096);
    struct random random;
    random_init(&random, 1);
    for (size_t i = 0; i < bytes; i += 8) {
        uint64_t word = random_u64(&random);
        memcpy(pack + i, &word, sizeof word);
    }
    for (size_t i = 0; i < ARRAY_COUNT(shapes); i++) {
        uint32_t k = shapes[i];
        measure_cells(pack, k, code_cells(0, k), code_cells(k, PARITY), "parity");
        measure_cells(pack, k, code_cells(1, k), 1, "one lost cell");
    }
    mem_free(pack);
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* Reads the file's beginning, up to a pack. Returns its length in whole frames. */
static uint32_t load(const char *path, uint8_t *out)
{
    FILE *file = fopen(path, "r");
    size_t bytes = file ? fread(out, 1, PACK_BYTES, file) : 0;
    if (bytes < FRAME_BYTES) {
        fprintf(stderr, "pack_bench: %s: cannot read %u bytes of it; name a longer file\n", path,
                FRAME_BYTES);
        exit(1);
    }
    (void)fclose(file);
    return (uint32_t)bytes / FRAME_BYTES;
}

static void measure_method(const uint8_t *data, uint32_t frames, enum pack_method method,
                           const char *name)
{
    struct squeezer *squeezer = squeezer_new();
    uint8_t squeezed[FRAME_BYTES], back[FRAME_BYTES];
    double in_s = 0, out_s = 0, paid = 0, left = 0;
    char text[64];
    for (uint32_t i = 0; i < PACK_BYTES / FRAME_BYTES; i++) {
        struct slice frame = slice_of(data + (size_t)(i % frames) * FRAME_BYTES, FRAME_BYTES);
        double start = cpu_s();
        uint32_t bytes = squeeze(squeezer, method, frame, squeezed, FRAME_BYTES);
        double between = cpu_s();
        in_s += between - start;
        left += bytes ? bytes : FRAME_BYTES;
        if (bytes == 0)
            continue;
        int result = unsqueeze(squeezer, method, slice_of(squeezed, bytes), back, FRAME_BYTES);
        out_s += cpu_s() - between;
        assert(result == 0);
        paid += (double)FRAME_BYTES;
    }
    (void)snprintf(text, sizeof text, "%s, to %.0f%%", name, 100 * left / (double)PACK_BYTES);
    row(text, PACK_BYTES, in_s);
    (void)snprintf(text, sizeof text, "%s, back", name);
    if (paid > 0)
        row(text, paid, out_s);
    squeezer_free(squeezer);
}

static void measure_samples(const uint8_t *data, uint32_t frames)
{
    uint32_t run = MIN(frames * FRAME_BYTES, 256u << 10), pays = 0;
    double start = cpu_s();
    for (uint32_t i = 0; i < 1000; i++)
        pays += squeeze_may_pay(slice_of(data, run));
    row(pays ? "samples: may pay" : "samples: does not pay", 1000.0 * run, cpu_s() - start);
}

/* ---- dictionaries ---------------------------------------------------------------------------- */

/* Add the file's frames to the pack, until `room` bytes are read. Returns how many were. */
static uint32_t add_file(struct alike_pack *pack, struct squeezer *squeezer, const char *path,
                         uint32_t room)
{
    FILE *file = fopen(path, "r");
    uint32_t done = 0;
    if (!file) {
        perror(path);
        exit(1);
    }
    while (done + FRAME_BYTES <= room) {
        uint8_t plain[FRAME_BYTES] = {0}, *out = pack->data + pack->bytes;
        const size_t got = fread(plain, 1, sizeof plain, file);
        const uint32_t bytes = (uint32_t)round_up(got, BLOCK_BYTES);
        if (bytes == 0)
            break;
        const uint32_t left = squeeze(squeezer, PACK_ZSTD, slice_of(plain, bytes), out, bytes);
        if (left == 0)
            memcpy(out, plain, bytes);
        pack->frames[pack->count++].packed =
            (struct disk_data_packed){.offset = pack->bytes,
                                      .bytes = left ? left : bytes,
                                      .blocks = (uint8_t)(bytes / BLOCK_BYTES),
                                      .method = left ? PACK_ZSTD : PACK_RAW};
        pack->bytes += left ? left : bytes;
        done += bytes;
    }
    (void)fclose(file);
    return done;
}

static void measure_back(const struct alike_pack *pack, struct squeezer *squeezer, uint32_t bytes)
{
    uint8_t plain[FRAME_BYTES];
    uint32_t followers = 0;
    char text[64];
    double start = cpu_s();
    for (uint32_t i = 0; i < pack->count; i++) {
        const struct disk_data_packed *packed = &pack->frames[i].packed;
        int result =
            unsqueeze_run(squeezer, packed, pack->data + packed->offset, packed->blocks, plain);
        assert(result == 0);
        followers += packed->base_back != 0;
    }
    (void)snprintf(text, sizeof text, "pack, back, %u%% with a dictionary",
                   100 * followers / pack->count);
    row(text, bytes, cpu_s() - start);
}

static void measure_alike(uint8_t *data, char **paths)
{
    static struct disk_data_frame frames[GATHER_BYTES / BLOCK_BYTES];
    static const uint32_t volumes[ARRAY_COUNT(frames)];
    struct alike_pack pack = {.data = data, .frames = frames, .volumes = volumes};
    struct squeezer *squeezer = squeezer_new();
    uint32_t bytes = 0;
    char text[64];
    double start = cpu_s();
    for (; *paths; paths++)
        bytes +=
            add_file(&pack, squeezer, *paths, MIN(GATHER_BYTES - bytes, (uint32_t)OBJECT_BYTES));
    if (bytes == 0) {
        fprintf(stderr, "pack_bench: all files are empty; name others\n");
        exit(1);
    }
    (void)snprintf(text, sizeof text, "pack, zstd, to %.1f%%", 100.0 * pack.bytes / bytes);
    row(text, bytes, cpu_s() - start);
    measure_back(&pack, squeezer, bytes);
    start = cpu_s();
    struct alike *alike = alike_new(&pack);
    while (alike_step(alike, squeezer))
        continue;
    alike_free(alike);
    (void)snprintf(text, sizeof text, "pack, dictionaries, to %.1f%%", 100.0 * pack.bytes / bytes);
    row(text, bytes, cpu_s() - start);
    measure_back(&pack, squeezer, bytes);
    squeezer_free(squeezer);
}

int main(int argc, char **argv)
{
    uint8_t *data = mem_alloc(PACK_BYTES);
    struct random random;
    if (argc > 2) {
        measure_alike(data, argv + 1);
        mem_free(data);
        return 0;
    }
    measure_code();
    uint32_t frames = load(argc > 1 ? argv[1] : "/proc/self/exe", data);
    measure_method(data, frames, PACK_LZ4, "lz4");
    measure_method(data, frames, PACK_ZSTD, "zstd");
    measure_samples(data, frames);
    random_init(&random, 1);
    for (uint32_t i = 0; i < 256 << 10; i++)
        data[i] = (uint8_t)random_u64(&random);
    measure_samples(data, (256 << 10) / FRAME_BYTES);
    mem_free(data);
    return 0;
}
