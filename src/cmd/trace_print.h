/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_TRACE_PRINT_H
#define CFS_CMD_TRACE_PRINT_H

/* The lines of claudefs trace, on standard output. Clients choose names, so no control character of
 * theirs reaches the terminal. These functions keep no memory. */

#include "cmd/trace_paths.h"

void trace_print_head(bool json);
/* mount: its name; NULL: it is not known. */
void trace_print_event(bool json, const struct trace_event *event, const struct trace_named *named,
                       const char *mount);
/* Say that the trace lacks something. Text goes to standard error. count 0: nobody knows how many
 * requests are missing. */
void trace_print_gap(bool json, uint64_t count, const char *why);

#endif
