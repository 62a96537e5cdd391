/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_SPARSE_H
#define CFS_FORMAT_SPARSE_H

/* Bytes without their zeroes. Rows have fields that only some features use, and those are zero in
 * most rows. This form leaves them out, at a small part of the cost of compression.
 *
 * The bytes are cut into words of 8, and the last word is filled up with zeroes.
 * | size | field |
 * | 4 | the number of bytes |
 * | 1 for 8 words | a bit for each word, the lowest first: 1 if the word is not zero |
 * | 8 each | those words | */

#include "base/bytes.h"

/* Write the form of plain to out, which has room for plain.bytes. Returns its length, or 0 if it
 * would not be shorter. */
uint32_t sparse_encode(struct slice plain, uint8_t *out);
/* The way back. out has room bytes, a multiple of 8. Returns the length, or -ERR_CORRUPT_WIRE. */
must_check int sparse_decode(struct slice form, uint8_t *out, uint32_t room);

#endif
