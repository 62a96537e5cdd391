/* SPDX-License-Identifier: MIT */
#ifndef CFS_SESSION_TEXT_H
#define CFS_SESSION_TEXT_H

#include "base/defs.h"

/* A formatted text that nobody frees: it lives as long as the heap of the calling thread. */
const char *text_format(const char *format, ...) printf_like(1, 2);

#endif
