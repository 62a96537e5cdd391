/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DEVICE_WATCH_H
#define CFS_CMD_DEVICE_WATCH_H

/* Notices that a server's device has gone away, also while nothing is written to it. */

#include "base/defs.h"

/* Watch the device or file at path, from a fiber of the running reactor. gone is called once. why:
 * a sentence for the log. path is only borrowed for the call. 0 or -errno. */
must_check int device_watch(const char *path, void (*gone)(void *context, const char *why),
                            void *context);

#endif
