/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_CHANGED_H
#define CFS_FRONT_FUSE_CHANGED_H

/* Changes of this mount that a late answer could hide (theory in changed.c). */

#include "client/client.h"

#define ANSWER_LATE_NS (20 * NS_PER_MS) /* the thread that has asked takes its answer by then */

struct fuse_ending;
struct fuse_front;
struct fuse_request;

struct fuse_changed {
    uint64_t ino;    /* the last inode of this row that was changed or forgotten */
    uint64_t ns;     /* of the last change in this row */
    uint32_t thread; /* who was given its attributes since; 0: nobody; UINT32_MAX: several */
    bool dropped;    /* the kernel was told to drop answers about it since */
};

/* Of all inodes with one hash. */
struct fuse_given {
    uint64_t ns;            /* when attributes were given last that the kernel may keep, */
    uint32_t thread;        /* and to whom within ANSWER_LATE_NS before; UINT32_MAX: several */
    uint64_t ino;           /* whose it may still keep; 0: nobody's; UINT64_MAX: several */
    uint64_t read_ns;       /* when a read has last moved a time of access */
    struct file_time ctime; /* in the oldest one that the kernel may take; 0: there is none */
};

/* A request that changes the bytes of a file (C5). It lies in its handler's memory.
 * It is no passage of through.c. Copies, direct appends and new room have no passage. A write under
 * our own lease has one, and needs no edit. */
struct fuse_edit {
    struct list link; /* in front->edits */
    uint64_t ino;
};
/* Before the client is called, and when it has returned. */
may_yield void fuse_edit_begins(struct fuse_request *request, struct fuse_edit *edit, uint64_t ino);
static inline void fuse_edit_ends(struct fuse_edit *edit)
{
    list_remove(&edit->link);
}

/* The kernel is about to drop all answers about the inode that are under way. */
void fuse_answers_dropped(struct fuse_front *front, uint64_t ino);
/* Before the answer to a rename of this inode, or to a change of its extended attributes. */
may_yield void fuse_changed(struct fuse_request *request, uint64_t ino);
/* Before the answer to a read of the request's inode. before: client_access_time when it began. */
may_yield void fuse_was_read(struct fuse_request *request, struct file_time before);
/* Before the answer to a change of this name. node: by which the kernel has named the directory. */
may_yield void fuse_name_changed(struct fuse_request *request, uint64_t node,
                                 const struct client_place *place);
/* Before the verb of a rename (C6). The places have the inodes of their directories. The caller
 * passes the result to fuse_ending_follows. */
struct fuse_ending *fuse_leaving_begins(const struct fuse_request *request,
                                        const struct client_place *from,
                                        const struct client_place *to);
/* The request is answered with these attributes. Returns how long the kernel may keep them. */
uint64_t fuse_keep_attr_ns(const struct fuse_request *request, const struct wire_attr *attr);

/* Before a question is answered with these attributes of a regular file (C4). */
may_yield void fuse_times_show(struct fuse_request *request, const struct wire_attr *attr);

#endif
