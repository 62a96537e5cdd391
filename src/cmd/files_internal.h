/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_FILES_INTERNAL_H
#define CFS_CMD_FILES_INTERNAL_H

#include "client/client.h"
#include "cmd/files.h"
#include "cmd/session.h"

/* Where the user has the cluster mounted, if he names files as they are there (file_path.c). */
struct file_mount {
    const char *place;   /* NULL: he names them as the cluster does */
    const char *path;    /* what is mounted there: "", or the path of a directory in the cluster, */
    uint64_t ino;        /* and its inode */
    const char *cluster; /* an id, as text */
    const char *addresses; /* of its servers */
    const char *argument;  /* by which the mount was found, */
    const char *below;     /* and what it names from the place on */
};

/* A file command under way, in a fiber, with a client. */
struct file_job {
    const struct command_line *line;
    struct file_mount mount;
    struct session_seeds seeds;
    struct client *client;
    struct client_cred cred;
    uint32_t groups[META_GROUPS_MAX];
    may_yield int (*run)(struct file_job *job); /* returns an exit code */
    int exit_code;
};

/* Connect and run; returns the exit code. */
int file_job_run(const struct command_line *line, may_yield int (*run)(struct file_job *job));
/* The same for a command whose arguments are paths in the cluster, or on a mount of it. */
int file_path_run(const struct command_line *line, may_yield int (*run)(struct file_job *job));
/* The same as file_job_run for each argument by itself; the exit code is that of the first
 * failure. */
may_yield int file_job_each(struct file_job *job,
                            may_yield int (*each)(struct file_job *job, const char *path));

enum { FILE_OPEN_TRIES = 16 }; /* of a name whose file is replaced meanwhile */
/* Open what path names for reading. -EISDIR, -ESTALE (it is replaced faster than that), ... */
may_yield must_check int file_open(struct file_job *job, const char *path,
                                   struct client_file **ret_file);

/* The path of "cfs:/path"; NULL for a local path. */
const char *file_remote(const char *argument);
/* An argument that is a path in the cluster, "/path" or "cfs:/path", or one on the mount: as the
 * cluster has it, with single slashes. */
const char *file_path(const struct file_job *job, const char *argument);
const char *file_first_path(const struct file_job *job);
/* The same path as the user would write it. */
const char *file_shown(const struct file_job *job, const char *path);
/* Does the path lie on a mount? If not, ret_mount->place is NULL. An exit code, after a report. */
must_check int file_find_mount(const char *argument, struct file_mount *ret_mount);
/* Once there is a client: find job->mount.path. An exit code, after a report. */
may_yield must_check int file_enter_mount(struct file_job *job);
/* As file_remote, where a local path is a mistake: NULL after a report. */
const char *file_require_remote(const char *argument);
/* "DIR/NAME" with one slash. */
const char *file_join(const char *dir, const char *name);
/* The last component; "" for the root. */
const char *file_base(const char *path);
bool file_ends_with_slash(const char *path);
/* Why something at that path of the cluster, or in its directory, was refused. */
may_yield const char *file_why(struct file_job *job, const char *path, int result);
/* Report a failed operation: "cannot VERB PATH", and return its exit code. */
may_yield int file_failed(struct file_job *job, const char *verb, const char *path, int result);
/* Make all that the command has changed durable, before it says "done". path: for reports. An exit
 * code, after a report. */
may_yield must_check int file_job_sync(struct file_job *job, const char *path);
/* Is the inode the directory of a volume? */
bool file_begins_volume(const struct file_job *job, uint64_t ino);

/* Remove a directory with all that it holds, but no volume; path: for reports. forces: also what
 * chattr has made immutable. An exit code, after a report. */
may_yield int file_remove_tree(struct file_job *job, const struct client_place *place,
                               const char *path, uint64_t ino, bool forces);

/* Remove all that the directory ino holds, also what is immutable, but no volume. An exit code,
 * after a report. */
may_yield int file_remove_below(struct file_job *job, const char *path, uint64_t ino);

/* The attributes of a local file. */
struct stat;
struct wire_attr file_attr_of(const struct stat *status);

/* A line that shows how far a copy is, if standard error is a terminal. */
struct file_progress {
    uint64_t files, bytes; /* the caller counts them */
    uint64_t begin_ms, shown_ms;
    bool show;
};
void file_progress_init(struct file_progress *progress);
/* Call it as often as you like. last: end the line. */
void file_progress_show(struct file_progress *progress, bool last);

/* All entries of a directory: names are sorted, memory belongs to the list. */
struct file_names {
    char **names;
    uint32_t count;
    uint32_t room;
};
may_yield must_check int file_list(struct file_job *job, uint64_t dir, struct file_names *ret_list);
void file_names_add(struct file_names *list, const char *name, size_t bytes);
void file_names_sort(struct file_names *list);
void file_names_fini(struct file_names *list);

#endif
