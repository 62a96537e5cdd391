/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DIR_NAMES_H
#define CFS_CMD_DIR_NAMES_H

/* Lists of names with the inodes that they mean, as servers number them: a file and what it was in
 * a snapshot have the same. */

#include "cmd/files_internal.h"

struct name {
    char *text;
    uint64_t ino;
    bool is_dir;
};
struct names {
    struct name *all;
    uint32_t count, room;
};

/* text belongs to the list from now on. */
void names_add(struct names *names, char *text, uint64_t ino, bool is_dir);
void names_fini(struct names *names);
int names_by_text(const void *a, const void *b);
int names_by_ino(const void *a, const void *b); /* and then by text */
void names_sort(struct names *names, int (*order)(const void *, const void *));
/* The names in a directory, sorted by text. 0, or an error of client_readdir: the list is empty. */
may_yield must_check int names_list(struct file_job *job, uint64_t dir, struct names *ret_names);

#endif
