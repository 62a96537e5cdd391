/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_FUZZ_DECODER_H
#define CFS_TEST_FUZZ_DECODER_H

/* Targets that are a table of decoders. The first byte of an input chooses the row, so new rows go
 * to the end. Both functions of a row run in a fiber of a fresh machine with an empty disk. All its
 * memory is freed afterwards. */

#include "../crash/machine.h"
#include "fuzz.h"

struct decoder {
    const char *name;
    bool (*run)(struct reader *input);  /* true: something was accepted */
    void (*make)(struct writer *input); /* a true input */
};

void decoder_run(const struct decoder *table, size_t count, struct slice input);
/* Keep the true input of each row. It must be accepted. */
void decoder_make(const struct decoder *table, size_t count);

extern struct machine *decoder_machine; /* NULL: another target runs */

/* A copy without a byte to spare, so that ASan sees an overrun. */
struct buf *decoder_copy(struct slice bytes);
/* Read all of it, for the same reason. */
void decoder_use(const void *data, size_t bytes);

static inline uint8_t decoder_byte(struct reader *input)
{
    const uint8_t *byte = reader_take(input, 1);
    return byte ? *byte : 0;
}
static inline struct slice decoder_rest(const struct reader *input)
{
    return slice_of(input->cursor, reader_left(input));
}

/* Rows of spoken that have files of their own. */
bool spoken_fabric(struct reader *input);
void spoken_fabric_make_server(struct writer *input);
void spoken_fabric_make_client(struct writer *input);
bool spoken_fabric_terms(struct reader *input);
void spoken_fabric_make_terms(struct writer *input);
bool spoken_kerberos(struct reader *input);
void spoken_kerberos_make(struct writer *input);

#endif
