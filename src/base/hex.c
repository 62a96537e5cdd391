/* SPDX-License-Identifier: MIT */
#include "base/hex.h"

#include <stdlib.h>
#include <string.h>

static const char digits[] = "0123456789abcdefABCDEF";

char *hex_print(const void *data, size_t bytes, char *text)
{
    const uint8_t *from = data;
    for (size_t i = 0; i < bytes; i++) {
        *text++ = digits[from[i] >> 4];
        *text++ = digits[from[i] & 15];
    }
    *text = '\0';
    return text;
}

bool hex_parse(const char *text, size_t bytes, void *ret_data)
{
    uint8_t *to = ret_data;
    if (strspn(text, digits) < 2 * bytes)
        return false;
    for (size_t i = 0; i < bytes; i++, text += 2)
        to[i] = (uint8_t)strtoul((char[]){text[0], text[1], '\0'}, NULL, 16);
    return true;
}
