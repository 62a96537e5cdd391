/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_TRACE_PATHS_H
#define CFS_CMD_TRACE_PATHS_H

/* Which traced requests are about a file or a tree, and by which path (theory in trace_paths.c). */

#include "base/bytes.h"
#include "format/wire_trace.h"

enum { TRACE_INODES_MAX = 1 << 16, TRACE_PATH_MAX = 4096 };

/* The names are borrowed. */
struct trace_event {
    struct wire_trace_event head;
    struct slice name;
    struct slice name2;
};

struct trace_paths;

/* How to ask the cluster about inodes that no event has named. */
struct trace_source {
    /* The directory of an inode. Any error means that it is not known. */
    may_yield int (*parent)(void *context, uint64_t ino, uint64_t *ret_dir);
    /* Call trace_paths_listed for the names in a directory. It may leave some out. */
    may_yield void (*list)(void *context, struct trace_paths *paths, uint64_t dir);
    void *context;
};

/* What is traced. The texts are borrowed for as long as the paths live. */
struct trace_top {
    uint64_t ino;
    bool is_dir;
    uint64_t dir; /* in which it has that name; 0: it is the root */
    struct slice name;
    const char *shown; /* its path, as the user has written it */
};

struct trace_paths *trace_paths_new(const struct trace_top *top, const struct trace_source *source);
void trace_paths_free(struct trace_paths *paths);
/* False: there is no room for more names. */
bool trace_paths_listed(struct trace_paths *paths, uint64_t dir, struct slice name, uint64_t ino);

/* "" stands for no path, or for one outside of what is traced. A name that is not known is written
 * "<inode N>", and "..." stands for the middle of a path that is too long. */
struct trace_named {
    char path[TRACE_PATH_MAX];
    char other[TRACE_PATH_MAX]; /* RENAME: the new name. LINK, OBJ_COPY: the source */
};
enum trace_place {
    TRACE_OUTSIDE,
    TRACE_INSIDE,
    TRACE_UNKNOWN, /* its inode was gone before anybody had named it */
};
/* Call trace_paths_preview for all events of a batch. Then call trace_paths_follow for each, oldest
 * first. ret_named counts only with TRACE_INSIDE. */
void trace_paths_preview(struct trace_paths *paths, const struct trace_event *event);
may_yield enum trace_place trace_paths_follow(struct trace_paths *paths,
                                              const struct trace_event *event,
                                              struct trace_named *ret_named);
/* How many inodes are remembered. */
uint64_t trace_paths_count(const struct trace_paths *paths);

#endif
