/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_RESTORE_INTERNAL_H
#define CFS_CMD_RESTORE_INTERNAL_H

/* A restore under way (theory in snapshot_restore.c). */

#include "base/htable.h"
#include "client/past.h"
#include "cmd/dir_names.h"

enum { PATH_ROOM = 4096 };
enum { RESTORE_WIDTH = 16, RESTORE_NAME = 48 };

/* An inode that has changed, or is in the tree that is walked. */
struct inode {
    struct htable_node node; /* in restore.table */
    uint64_t ino;
    uint64_t now;     /* the inode that it is again; 0: none yet */
    uint64_t dir;     /* where a directory that is to move has its name, */
    const char *name; /* which is this */
    bool was;         /* it is in the snapshot, */
    bool is;          /* and still there */
    bool is_dir;
    bool changed;
    bool made;  /* here */
    bool taken; /* it stands for one that is gone */
};

/* A name that is to go, or is missing. */
struct entry {
    uint64_t dir; /* as it is now */
    const char *name;
    uint64_t ino;
    bool is_dir;
    bool done;
};
struct entries {
    struct entry *all;
    uint32_t count, room;
};

/* Memory of names and inodes lives as long as the program. */
struct restore {
    struct file_job *job;
    const char *path;
    const char *snapshot;
    uint64_t volume;     /* its directory */
    struct past_id past; /* that in the snapshot */
    bool whole;          /* all of the volume: what is not in the table has not changed */
    struct htable table;
    struct inode **inodes;
    uint32_t count, room;
    struct entries extra, missing;
    struct entries instead; /* directories that have taken the place (dir) of others (ino) */
    uint64_t holder;        /* of a part: the directory that has its name */
    uint64_t yard;
    struct wire_attr around; /* the volume's directory, before it got the yard */
    char yard_name[RESTORE_NAME];
    uint32_t made, moved, changed;
    bool links;         /* the second turn of place_files */
    bool begun;         /* something may have changed */
    bool stopped;       /* the user wants it to end */
    const char *border; /* after -EBUSY: the name in the way, where a volume begins */
    const char *below;  /* the path in the volume, "" for all of it */
    const char *root;   /* and that of the volume */
};

/* What is known of an inode; NULL: nothing. */
struct inode *restore_find(const struct restore *restore, uint64_t ino);
/* Note it. */
struct inode *restore_learn(struct restore *restore, uint64_t ino, bool is_dir);
void restore_add(struct entries *entries, uint64_t dir, const struct name *name);
/* Its number for this client, as the snapshot sees it. */
uint64_t restore_past(const struct restore *restore, uint64_t ino);

/* Note all inodes below a directory, in the snapshot or now. */
may_yield must_check int restore_walk(struct restore *restore, uint64_t top, bool past);
/* A name in dir means another inode now. It may stand for the old one; else it is to go. -EBUSY: a
 * volume has that name, restore->border. */
may_yield must_check int restore_match(struct restore *restore, uint64_t dir,
                                       const struct name *then, const struct name *now);
/* Find all names that are to go, or are missing. -EBUSY: as above. */
may_yield must_check int restore_compare(struct restore *restore);

#endif
