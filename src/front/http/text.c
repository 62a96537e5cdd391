/* SPDX-License-Identifier: MIT */
#include "front/http/text.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"

/* Room for so many more bytes, and a zero. */
static void reserve(struct text *text, size_t bytes)
{
    if (text->bytes + bytes < text->room)
        return;
    text->room = 2 * (text->bytes + bytes + 1);
    text->data = mem_realloc(text->data, text->room);
}

void text_append(struct text *text, const void *data, size_t bytes)
{
    reserve(text, bytes);
    memcpy(text->data + text->bytes, data, bytes);
    text->bytes += bytes;
    text->data[text->bytes] = '\0';
}

void text_print(struct text *text, const char *format, ...)
{
    size_t needed = 0;
    do { /* twice at most */
        va_list args;
        reserve(text, needed);
        va_start(args, format);
        int bytes = vsnprintf(text->data + text->bytes, text->room - text->bytes, format, args);
        va_end(args);
        assert(bytes >= 0);
        needed = (size_t)bytes;
    } while (text->bytes + needed >= text->room);
    text->bytes += needed;
}

void text_fini(struct text *text)
{
    mem_free(text->data);
    *text = (struct text){0};
}
