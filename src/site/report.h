/* SPDX-License-Identifier: MIT */
#ifndef CFS_SITE_REPORT_H
#define CFS_SITE_REPORT_H

/* The report of a conflict: a small text file beside the loser. Pure.
 *
 *     VOLUME/.conflicts/2026-12-25/0a1b2c3d4e5f.txt          the report
 *     VOLUME/.conflicts/2026-12-25/0a1b2c3d4e5f/path/of/it   the loser, if something is kept */

#include "base/bytes.h"

#define SITE_CONFLICTS_NAME ".conflicts"
#define SITE_REPORT_SUFFIX  ".txt"

/* What is kept of the loser. */
enum site_kept {
    SITE_KEPT_NOTHING,    /* the report says all */
    SITE_KEPT_ITSELF,     /* the file or directory, or a copy of the file */
    SITE_KEPT_ATTRIBUTES, /* an empty file that has them */
};

/* X(NAME, word, what is kept, what has happened) */
#define SITE_CONFLICT_KINDS(X)                                                                     \
    X(WRITE, "write", ITSELF, "Both sites wrote the file. The later version stays.")               \
    X(CREATE, "create", ITSELF, "Both sites gave this name to something. The later one has it.")   \
    X(REPLACE, "replace", ITSELF, "One site changed it, and the other one replaced it.")           \
    X(UNLINK, "unlink", NOTHING, "One site removed it, and the other one changed it. It stays.")   \
    X(RMDIR, "rmdir", NOTHING,                                                                     \
      "One site removed the directory, and the other one filled it. It stays.")                    \
    X(RENAME, "rename", NOTHING,                                                                   \
      "Both sites moved it. It is not here, but where the later one put it.")                      \
    X(CYCLE, "cycle", NOTHING,                                                                     \
      "Each site moved a directory into the other's. This move was undone.")                       \
    X(VOLUME, "volume", ITSELF,                                                                    \
      "One site made it in a directory that the other one made a volume.")                         \
    X(SETTINGS, "settings", NOTHING, "Both sites changed the volume. The later settings stay.")    \
    X(RIGHTS, "rights", ATTRIBUTES, "Both sites set mode, owner or ACL. The later ones stay.")     \
    X(PRIVILEGE, "privilege", NOTHING,                                                             \
      "One site gave it set-id bits or capabilities, and the other one wrote it. It has none.")    \
    X(TIMES, "times", ATTRIBUTES, "Both sites set the times. The later ones stay.")                \
    X(XATTRS, "xattrs", ATTRIBUTES, "Both sites set extended attributes. The later ones stay.")    \
    X(FLAGS, "flags", NOTHING, "Both sites set flags or the project. The later ones stay.")

enum site_conflict {
#define X(NAME, word, kept, what) SITE_CONFLICT_##NAME,
    SITE_CONFLICT_KINDS(X)
#undef X
        SITE_CONFLICTS
};
struct site_conflict_row {
    const char *word;
    enum site_kept kept;
    const char *what;
};
const struct site_conflict_row *site_conflict_row(enum site_conflict kind);

enum {
    SITE_PATH_MAX = 1024, /* a longer path begins with "/...", and has its end */
    SITE_REPORT_MAX = 4096,
    SITE_ID_BYTES = 13,   /* as text, with the zero byte */
    SITE_DATE_BYTES = 11, /* the same */
};

struct site_report {
    uint64_t id;
    uint64_t stamp; /* of the change that has lost: ns since 1970 */
    uint64_t ino;   /* which it has changed */
    enum site_conflict kind;
    uint32_t site;            /* the number of the site that has made the report */
    char path[SITE_PATH_MAX]; /* in the volume; begins with a slash */
};

/* Returns the length of the text, which has no zero byte. */
uint32_t site_report_print(const struct site_report *report, char text[SITE_REPORT_MAX]);
/* text may be any bytes. 0, -EINVAL. The path has no empty component, no "." and no "..". */
must_check int site_report_parse(struct slice text, struct site_report *ret_report);
/* The names in VOLUME/.conflicts/DATE/ID. */
void site_report_date(const struct site_report *report, char date[SITE_DATE_BYTES]);
void site_report_id(const struct site_report *report, char id[SITE_ID_BYTES]);

#endif
