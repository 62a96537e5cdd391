/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_HEAP_WATCH_H
#define CFS_CMD_HEAP_WATCH_H

/* Has the C library give freed memory back to the kernel. */

#include "base/defs.h"

/* Do so from now on, in a fiber of the running reactor, for all threads of the process. Without
 * /proc it does not notice growth, and goes by the time alone. */
void heap_watch(void);

#endif
