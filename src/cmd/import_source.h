/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_IMPORT_SOURCE_H
#define CFS_CMD_IMPORT_SOURCE_H

/* What `claudefs import` reads: a local directory or a bucket, both seen as a tree. */

#include "cmd/files_internal.h"
#include "cmd/report.h"

/* A name in a directory of the source. All but the text is known only in a bucket. */
struct import_name {
    char *text; /* any bytes: import.c checks them */
    char *etag;
    uint64_t size_bytes;
    int64_t modified_s;
    bool is_dir;
    bool has_nul; /* the text is only the start of the name */
};
struct import_names {
    struct import_name *all;
    size_t count, room;
};
/* Copies text. The entry is valid until the next call. The list frees its etag. */
struct import_name *import_names_add(struct import_names *names, const char *text);

/* A file or directory of the source. */
struct import_item {
    const struct import_item *parent; /* NULL: the top */
    const struct import_name *name;   /* NULL: the top */
    char *path;                       /* "" or "/a/b", from the top */
    /* Set by open: */
    struct wire_attr attr; /* as the copy shall have them */
    uint64_t device;
    bool sparse;
    int fd;
    const char *why; /* set with every error that is not the cluster's */
    const char *fix; /* advice for that error, or NULL */
};

/* Functions return a negative error, else 0 or a count. -ESTALE: the item has changed or gone. */
struct import_source {
    /* The parent is open. */
    may_yield int (*open)(struct import_source *source, struct import_item *item);
    may_yield int (*list)(struct import_source *source, struct import_item *dir,
                          struct import_names *names);
    /* Read up to `bytes` of a file or of a symbolic link; fewer only at its end. */
    may_yield int (*read)(struct import_source *source, struct import_item *item, uint64_t offset,
                          void *data, uint32_t bytes);
    void (*free)(struct import_source *source);

    /* Only a file system has the following. It has owners, modes and links too. */
    bool is_posix;
    may_yield void (*close)(struct import_source *source, struct import_item *item);
    /* Call it before a regular file is read. */
    may_yield int (*prepare)(struct import_source *source, struct import_item *item);
    /* As lseek(2) with SEEK_DATA or SEEK_HOLE. */
    may_yield int64_t (*seek)(struct import_source *source, struct import_item *item,
                              uint64_t offset, int whence);
    /* The value of an extended attribute. name NULL: the names of those that can be kept. */
    may_yield int (*xattr)(struct import_source *source, struct import_item *item, const char *name,
                           struct client_bytes *value);

    bool is_down;        /* further requests would fail too */
    const char *dropped; /* the first extended attribute that cannot be kept, or NULL */
};

/* Both return EX_OK, or an exit code after a report. */
must_check int import_local_new(struct file_job *job, const char *path, uint32_t jobs,
                                struct import_source **ret_source);
/* path: "BUCKET" or "BUCKET/PREFIX". */
must_check int import_bucket_new(struct file_job *job, const char *path, uint32_t jobs,
                                 struct import_source **ret_source);

#endif
