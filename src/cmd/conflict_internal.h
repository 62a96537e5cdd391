/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_CONFLICT_INTERNAL_H
#define CFS_CMD_CONFLICT_INTERNAL_H

/* Conflicts as they lie in the tree (theory in conflict.c). */

#include "cmd/files_internal.h"
#include "site/report.h"

/* Beside a report: the winner's attributes, while restore sets those of the loser. */
#define CONFLICT_SAVED_SUFFIX ".saved"

struct conflict {
    struct site_report report;
    char id[SITE_ID_BYTES];
    uint64_t root;      /* the directory of its volume, */
    const char *volume; /* and that one's path */
    uint64_t top;       /* VOLUME/.conflicts */
    uint64_t day;       /* VOLUME/.conflicts/DATE */
    const char *date;
    uint64_t ino; /* of the report */
};

/* The conflict of that id. The job acts as root from now on. An exit code, after a report. */
may_yield must_check int conflict_find(struct file_job *job, const char *id,
                                       struct conflict *ret_conflict);
/* The path of what has won, and of what is kept. They may have any bytes. */
const char *conflict_path(const struct conflict *conflict);
const char *conflict_kept_path(const struct conflict *conflict);
/* The places of the two. These follow no symbolic link. The last name need not be there.
 * -ENOENT, -ENOTDIR: a directory on the way is missing, or is something else. */
may_yield must_check int conflict_place(struct file_job *job, const struct conflict *conflict,
                                        struct client_place *ret_place);
may_yield must_check int conflict_kept_place(struct file_job *job, const struct conflict *conflict,
                                             struct client_place *ret_place);
/* May this site change the conflict's volume? An exit code, after a report. */
must_check int conflict_check_writable(struct file_job *job, const struct conflict *conflict,
                                       const char *what);
/* Report an error of the cluster. fix may be NULL. The exit code. */
may_yield int conflict_failed(struct file_job *job, const char *what, const char *path, int result,
                              const char *fix);

#endif
