/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_SMALL_FILE_H
#define CFS_ENV_SMALL_FILE_H

/* Small local files, such as those of /proc and /sys. These calls block. They need no reactor and
 * no heap, so any thread may make them. */

#include "base/defs.h"

/* The beginning of the file, by one read, and a zero behind it. Returns its bytes, which are fewer
 * than room. A file that cannot be read counts as empty. */
size_t small_file_read(const char *path, char *text, size_t room);
/* The first line, without its newline. False: it is empty. */
bool small_file_line(const char *path, char *line, size_t room);
/* The decimal number with which the file begins, or else absent. */
uint64_t small_file_number(const char *path, uint64_t absent);
/* The number behind name, in the first line that begins with name, or else absent. Only the first
 * KiB of the file is searched. */
uint64_t small_file_field(const char *path, const char *name, int base, uint64_t absent);
enum { SMALL_FILE_THREAD_PATH = 64 };
/* Write the path of a thread's file in /proc, and return it. It is empty, and so leads to no file,
 * if /proc is of another pid namespace: the same number is another thread's there. */
const char *small_file_of_thread(uint32_t thread, const char *name,
                                 char path[SMALL_FILE_THREAD_PATH]);
/* Make the name of a new file durable, by an fsync of its directory. 0 or -errno. */
must_check int small_file_sync_name(const char *path);

#endif
