/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_NOISE_H
#define CFS_TEST_SIM_NOISE_H

/* Bytes of numbered files that cannot be compressed, and cost little to make and to compare. Each
 * file begins one word later in the same random bytes, so no two blocks are equal. */

#include "client/client.h"

enum { NOISE_FILES_MAX = 512, NOISE_BYTES_MAX = 1 << 20 };

/* The first bytes of the file, in a buffer that is the caller's. */
struct buf *noise_new(uint32_t file, uint32_t bytes);
/* Is data exactly these bytes? */
bool noise_is(const struct client_data *data, uint32_t file, uint32_t bytes);

#endif
