/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_PROGRAM_LOG_H
#define CFS_CMD_PROGRAM_LOG_H

#include "base/log.h"

/* Log lines of this thread go to standard error with a UTC time; CFS_LOG=debug shows all.
 * Lines are dropped while a pipe, a socket or a terminal takes none; a later line counts them. */
void program_log_start(void);
/* The same for a mount, which may have /dev/null as its log. Lines up to this level then go to the
 * system's log, if that takes them at once. */
void program_log_start_mount(enum log_level level);

#endif
