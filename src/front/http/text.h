/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_HTTP_TEXT_H
#define CFS_FRONT_HTTP_TEXT_H

/* A text that grows: the body of an answer. All zero is an empty one. */

#include "base/defs.h"

struct text {
    char *data; /* a zero follows the bytes; NULL while there are none */
    size_t bytes;
    size_t room;
};

void text_append(struct text *text, const void *data, size_t bytes);
void text_print(struct text *text, const char *format, ...) printf_like(2, 3);
void text_fini(struct text *text);

#endif
