/* SPDX-License-Identifier: MIT */
#ifndef CFS_SESSION_TEXT_FILE_H
#define CFS_SESSION_TEXT_FILE_H

#include "base/defs.h"

/* Make or replace the file at path, durably. A reader or a crash sees the old text or the new one.
 * The file gets exactly this mode. One writer at a time. 0 or -errno. */
must_check int text_file_write(const char *path, const char *text, uint32_t mode);
/* The same, and the file gets the mode, the owner and the group of like. */
struct stat;
must_check int text_file_write_like(const char *path, const char *text, const struct stat *like);

#endif
