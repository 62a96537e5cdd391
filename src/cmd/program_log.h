/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_PROGRAM_LOG_H
#define CFS_CMD_PROGRAM_LOG_H

/* Log lines of this thread go to standard error with a UTC time; CFS_LOG=debug shows all.
 * Lines are dropped while a pipe, a socket or a terminal takes none; a later line counts them. */
void program_log_start(void);

#endif
