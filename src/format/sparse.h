/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_SPARSE_H
#define CFS_FORMAT_SPARSE_H

/* Bytes without their zeroes. A field of a row is zero unless the row's file uses that feature.
 * This form leaves such fields out, at a small part of the cost of compression. The store's tree,
 * the journal and the records between servers have rows in this form.
 *
 * The bytes are cut into words of 4, the size of the smallest such field. The form is a series of
 * runs. Each stands for 7 words, and the last one for all bytes that are left.
 * | size | field |
 * | 1 | a bit for each of 7 words, the lowest first: it is zero. Bit 7: another run follows |
 * | the rest | the run's bytes, without these words | */

#include "base/bytes.h"

/* Write the form of plain to out, which has room for plain.bytes. Returns its length, or 0 if it
 * would not be shorter. */
uint32_t sparse_encode(struct slice plain, uint8_t *out);
/* How many bytes the form stands for. -ERR_CORRUPT_WIRE: it is none. */
must_check int sparse_plain_bytes(struct slice form);
/* The way back, into room bytes at out. Returns the length, -ERANGE or -ERR_CORRUPT_WIRE. An error
 * leaves out as it was. */
must_check int sparse_decode(struct slice form, uint8_t *out, uint32_t room);

#endif
