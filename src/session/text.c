/* SPDX-License-Identifier: MIT */
#include "session/text.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"

const char *text_format(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    va_list again;
    va_copy(again, args);
    char probe[1];
    int bytes = vsnprintf(probe, sizeof probe, format, args); /* only measures */
    va_end(args);
    char *text = mem_alloc((size_t)bytes + 1);
    (void)vsnprintf(text, (size_t)bytes + 1, format, again); /* measured above */
    va_end(again);
    return text;
}
