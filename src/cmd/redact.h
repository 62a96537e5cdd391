/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_REDACT_H
#define CFS_CMD_REDACT_H

/* Takes secrets out of a text that is to leave the machine (theory in redact.c). */

#include "base/defs.h"

/* Overwrite with '*' whatever looks like a key, a token or a password. The text keeps its length,
 * its lines and its quotes. text: any bytes. */
void redact(char *text, size_t bytes);

#endif
