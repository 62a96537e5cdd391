/* SPDX-License-Identifier: MIT */
#ifndef CFS_BASE_HEX_H
#define CFS_BASE_HEX_H

/* Bytes as text, with two hexadecimal digits for each. */

#include "base/defs.h"

/* Writes 2 * bytes digits in lower case, and a zero. Returns the place of that zero. */
char *hex_print(const void *data, size_t bytes, char *text);
/* Reads 2 * bytes digits of either case, and ignores what follows them. False: text has fewer. */
must_check bool hex_parse(const char *text, size_t bytes, void *ret_data);

#endif
