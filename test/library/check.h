/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_LIBRARY_CHECK_H
#define CFS_TEST_LIBRARY_CHECK_H

#include <claudefs.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Each case has a directory of its own in the cluster. It is the root of `fs`, and the working
 * directory, on a mount. So a relative path means the same file for the library and the kernel. */
extern struct cfs *fs;
extern const char *cluster;
extern const char *root;
extern const char *scratch; /* a local directory */

/* These end the process if the result is another. OK wants no error, and returns the result. */
void check_equal(int64_t got, int64_t wanted, const char *text, const char *file, int line);
int check_good(int64_t got, const char *text, const char *file, int line);
#define IS(call, wanted) check_equal((int64_t)(call), (int64_t)(wanted), #call, __FILE__, __LINE__)
#define OK(call)         check_good(call, #call, __FILE__, __LINE__)
#define TRUE(condition)  check_equal(!!(condition), 1, #condition, __FILE__, __LINE__)
#define COUNT(array)     (sizeof(array) / sizeof((array)[0]))

/* Another connection with the same root. */
struct cfs *connect_with(struct cfs_options options);
/* Bytes that differ with the seed and with their place. */
void fill(void *data, size_t bytes, uint64_t seed);
void put_file(const char *path, const char *text, uint32_t mode);
/* The child has exited with 0. */
void reap_child(pid_t pid);

void case_paths(void);
void case_files(void);
void case_attributes(void);
void case_listing(void);
void case_arguments(void);
void case_extremes(void);
void case_ring(void);
void case_threads(void);
void case_growth(void);
void case_large(void);
void case_lanes(void);
void case_mapped(void);
void case_locks(void);
void case_users(void);
void case_failure(void);
void case_guest(void);
void case_fork(void);
void case_exit(void);
void case_ends(void);
void case_first(void);
void case_search(void);
void case_symlinks(void);
void case_privileges(void);

#endif
