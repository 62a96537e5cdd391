/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DEMO_DIR_H
#define CFS_CMD_DEMO_DIR_H

/* What commands say about the directory of a demo cluster. */

#include "session/demo_dir.h"

/* The directory of a demo or a server must be the caller's, and only he may write to it. Another
 * user could put a disk, a process id or links there. 0, or the exit code after a report. */
must_check int demo_dir_require_own(const char *path);
/* demo_dir_load and demo_dir_require_own, with an error report; 0 or the exit code. dir as given by
 * the user. */
must_check int demo_dir_require(const char *dir, struct demo *ret_demo);
/* What to type for a command on this demo: "demo start 2" with the tool's path and --dir as far as
 * they are needed. A text that lives as long as the program. */
const char *demo_command(const struct demo *demo, const char *words);

#endif
