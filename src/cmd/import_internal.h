/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_IMPORT_INTERNAL_H
#define CFS_CMD_IMPORT_INTERNAL_H

#include "base/htable.h"
#include "cmd/import_source.h"

struct import {
    struct file_job *job;
    struct import_source *source;
    const char *target; /* its path in the cluster */
    uint32_t jobs;
    bool deletes;
    bool stopped;           /* after an error that the next file would have too */
    struct htable reported; /* hashes of the paths whose failure was reported */
    /* Of the running pass: */
    struct list stack;   /* directories with names that no worker has taken, the newest first */
    uint32_t busy_count; /* workers that may add to it */
    struct waitq idle;
    uint32_t piece_count; /* buffers in use, at most jobs */
    struct waitq piece_freed;
    struct htable links; /* files with names that are still to come */
    struct file_progress progress;
    uint64_t seen_count, change_count, failure_count, extra_count;
    char *changed_path; /* the latest, or NULL */
    int exit_code;
};

struct import_dir {
    struct import_item item;
    struct import_dir *parent;
    struct list link;          /* in import->stack */
    struct import_names names; /* sorted */
    size_t next_index;
    size_t pending_count; /* names that are not finished */
    uint32_t depth;
    struct wire_attr copy; /* in the cluster */
    bool changed;
};

/* import_file.c. All return 1 if they have changed something, 0 if not, or an error of the source
 * or of the client. */
/* Bring the copy of an open item up to date. The item is no directory. */
may_yield must_check int import_file(struct import *import, struct import_dir *dir,
                                     struct import_item *item);
/* Give ino the item's owner, mode, times and extended attributes. */
may_yield must_check int import_attributes(struct import *import, struct import_item *item,
                                           uint64_t ino);
/* Remove a name from the copy of dir, with all below it. */
may_yield must_check int import_remove(struct import *import, struct import_dir *dir,
                                       const char *name);
/* Call it before the copy of dir is changed: its mode may forbid that. Returns 0 or an error. */
may_yield must_check int import_unlock(struct import *import, struct import_dir *dir);

#endif
