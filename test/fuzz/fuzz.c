/* SPDX-License-Identifier: MIT */
/* What all targets share, and the way in for libFuzzer: fuzz TARGET [OPTION...] CORPUS.
 *
 * Checksums are no obstacle for whoever makes bytes on purpose, but they would keep a fuzzer from
 * everything behind them. So in these programs every checksum is 0 (the linker puts
 * __wrap_crc32c in the place of crc32c). */
#include "base/random.h"
#include "fuzz.h"

#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc32c.h"
#include "base/log.h"

static const struct fuzz_target *chosen;
static const char *keep_in;

#define X(name) {#name, fuzz_##name, fuzz_##name##_make},
const struct fuzz_target fuzz_targets[] = {FUZZ_TARGETS(X){0}};
#undef X

const struct fuzz_target *fuzz_find(const char *name)
{
    for (const struct fuzz_target *target = fuzz_targets; target->name; target++) {
        if (strcmp(target->name, name) == 0)
            return target;
    }
    return NULL;
}

static void say_nothing(void *context, enum log_level level, const char *line)
{
}

void fuzz_init(void)
{
    if (getenv("CFS_LOG"))
        log_set_level(LOG_DEBUG);
    else
        log_set_sink(say_nothing, NULL); /* lines are made all the same */
}

void fuzz_keep_in(const char *directory)
{
    keep_in = directory;
}

void fuzz_keep(const char *name, const void *data, size_t bytes)
{
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/%s", keep_in, name);
    FILE *file = fopen(path, "w");
    if (!file || fwrite(data, 1, bytes, file) != bytes || fclose(file) != 0) {
        perror(path);
        exit(1);
    }
}

/* ---- in the place of others ----------------------------------------------------------------- */

uint32_t __wrap_crc32c(uint32_t seed, const void *bytes, size_t count);
uint32_t __wrap_crc32c(uint32_t seed, const void *bytes, size_t count)
{
    return 0;
}

/* No question leaves this machine. */
int __real_getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                       struct addrinfo **ret_found);
int __wrap_getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                       struct addrinfo **ret_found);
int __wrap_getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                       struct addrinfo **ret_found)
{
    struct addrinfo local = *hints;
    local.ai_flags |= AI_NUMERICHOST | AI_NUMERICSERV;
    return __real_getaddrinfo(node, service, &local, ret_found);
}

/* ---- libFuzzer ------------------------------------------------------------------------------ */

int LLVMFuzzerInitialize(int *argc, char ***argv);
int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    fuzz_init();
    chosen = *argc > 1 ? fuzz_find((*argv)[1]) : NULL;
    if (!chosen) {
        fprintf(stderr, "usage: fuzz TARGET [OPTION OF LIBFUZZER...] [CORPUS]\n");
        exit(64);
    }
    memmove(*argv + 1, *argv + 2, (size_t)(*argc - 1) * sizeof **argv); /* with the NULL behind */
    --*argc;
    return 0;
}

/* Set one aligned field of one part to a number at the edge of its range. */
static void set_edge(struct random *random, uint8_t *data, size_t bytes)
{
    enum { HEAD = 4 }; /* of struct shot and struct lie */
    const uint32_t width = 2u << random_below(random, 3);
    const uint64_t top = 1ull << (8 * width - 1);
    const uint64_t edges[] = {
        0, 1, top - 1, top, UINT64_MAX - 1, UINT64_MAX, top >> random_below(random, 8 * width)};
    struct slice part, taken = {0};
    struct reader reader;
    reader_init(&reader, data, bytes);
    for (uint32_t count = 0; fuzz_next(&reader, &part);) {
        if (part.bytes >= HEAD + width && random_below(random, ++count) == 0)
            taken = part;
    }
    if (taken.bytes == 0)
        return;
    const size_t at = (size_t)((const uint8_t *)taken.data - data) + HEAD +
                      width * random_below(random, (taken.bytes - HEAD) / width);
    memcpy(data + at, &edges[random_below(random, ARRAY_COUNT(edges))], width);
}

/* A world takes long, and most of libFuzzer's own mutations shift all parts behind them. */
__attribute__((weak)) size_t LLVMFuzzerMutate(uint8_t *data, size_t bytes, size_t room);
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t bytes, size_t room, unsigned seed);
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t bytes, size_t room, unsigned seed)
{
    struct random random;
    random_init(&random, seed);
    if ((chosen->run != fuzz_request && chosen->run != fuzz_reply) || random_chance(&random, 1, 5))
        return LLVMFuzzerMutate(data, bytes, room);
    for (uint64_t left = 1 + random_below(&random, 3); left > 0; left--)
        set_edge(&random, data, bytes);
    return bytes;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t bytes);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t bytes)
{
    chosen->run(slice_of(data, bytes));
    return 0;
}
