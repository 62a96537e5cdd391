/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_SIZES_H
#define CFS_FRONT_FUSE_SIZES_H

/* What the kernel knows of the sizes of files (theory in sizes.c). */

#include "client/client_adapter.h"

struct fuse_front;
struct fuse_request;

/* The kernel's size is to grow, and may not have done so yet (G5 in sizes.c). */
struct fuse_growth {
    uint64_t from;
    uint64_t to;     /* 0: it is not */
    uint32_t thread; /* whose write it is; 0: nobody's, or not known */
};

/* The size of a file that the kernel was told last. */
struct fuse_size {
    uint64_t ino;
    uint64_t size;
    uint64_t serial;    /* front->sizes_set when it was last set; 0: free */
    uint64_t grown_ns;  /* when an answer that it may drop made the file longer; 0: none did */
    uint64_t rights;    /* a hash of the mode and the owners that it surely has; 0: not known */
    uint64_t visited;   /* the same hash, of the last visit */
    uint64_t rights_ns; /* when an answer has brought them that a recall must not overtake; or 0 */
    struct fuse_growth growth;
    uint32_t lowered; /* how often the size has become smaller */
    bool cut;         /* the kernel may still take the file for longer */
    bool unseen;      /* no visit or write has shown that it has the smaller size (short_read.c) */
    bool missed;      /* it may have dropped the answer that made the file longer */
    bool is_sure;     /* a cut before the row was made cannot have been missed (G7) */
    bool set;         /* by an answer that the kernel takes in any case, and at any later time */
};

/* The answer to a request has a file's size, and the kernel takes it in any case. */
may_yield void fuse_note_size(struct fuse_front *front, const struct wire_attr *attr);
/* The kernel takes a file to reach this far at least: it has written there, or made the file. */
void fuse_note_end(struct fuse_front *front, uint64_t ino, uint64_t end);
/* The same for a write(2). */
void fuse_note_written(struct fuse_front *front, uint64_t ino, uint64_t end);
/* A listing has these attributes of a file that is not open. The kernel may drop them. */
void fuse_note_listed(struct fuse_front *front, const struct wire_attr *attr);
/* The size that the kernel has, or is being told. 0 also if that is not known. */
uint64_t fuse_kernel_size(struct fuse_front *front, uint64_t ino);
/* The same, without a growth that is under way. */
uint64_t fuse_sure_size(struct fuse_front *front, uint64_t ino);
/* Has the file a row? */
bool fuse_has_size(struct fuse_front *front, uint64_t ino);
/* For a call that has the inode's lock, and no page's: a visit makes the row, if one is
 * possible. -EIO: it does not come. */
may_yield must_check int fuse_learn_size(struct fuse_request *request);
/* Was the last size that of fuse_note_size? The thread that has asked may still set it. */
bool fuse_size_is_set(struct fuse_front *front, uint64_t ino);
/* A READ of pages has found the end of the file here. The kernel may take that for its size. */
may_yield void fuse_note_short(struct fuse_front *front, const struct client_file *file,
                               uint64_t end);
/* May the kernel's size be greater than that? */
bool fuse_may_be_longer(struct fuse_front *front, uint64_t ino, uint64_t end);
/* A visit has found that size in the kernel. */
void fuse_note_seen(struct fuse_front *front, uint64_t ino, uint64_t seen);
/* Tell the kernel that the file has the size of attr at least, which is not 0. drops: all pages go
 * first. */
may_yield void fuse_store_size(struct fuse_request *request, const struct wire_attr *attr,
                               bool drops);
/* The client has the bytes of a write(2) that ends here. True: the kernel's size will grow. */
bool fuse_growth_begins(const struct fuse_request *request, uint64_t end);
/* The answer shows that the request's file reaches this far (G5). */
may_yield void fuse_growth_show(const struct fuse_request *request, uint64_t end);
/* The kernel is about to forget the file's attributes, and so to drop an answer that is under way.
 * Tell it the size of that answer. */
may_yield void fuse_push_size(struct fuse_front *front, uint64_t ino);
/* Wait until the kernel has the greater sizes that it is being told. A new writer has to: they may
 * come without the inode's lock (G3). */
may_yield void fuse_await_growth(struct fuse_front *front, uint64_t ino);
/* After a wait with these attributes, and before they are told (G9). */
void fuse_renew_size(struct fuse_front *front, struct wire_attr *attr);
/* The answer to a question has a file's size. The kernel drops such an answer if it had to forget
 * something meanwhile, or if a program writes. So it is told a greater size in another way.
 * True: it may drop the answer, for any of these reasons. */
may_yield bool fuse_tell_size(struct fuse_request *request, const struct wire_attr *attr);
/* Does the kernel perhaps lack these rights, while a write may make it drop any answer? */
bool fuse_rights_at_risk(struct fuse_front *front, const struct wire_attr *attr);
/* fuse_tell_size, if the kernel may have asked to check rights. It is told new ones in another way,
 * too. */
may_yield void fuse_tell_size_and_rights(struct fuse_request *request,
                                         const struct wire_attr *attr);
/* Before a recall has the kernel forget the file. */
may_yield void fuse_await_new_rights(struct fuse_front *front, uint64_t ino);
/* Before the answer to a question by an open file. True: the kernel may lack a cut from before the
 * row (G7), so the caller asks anew. */
may_yield must_check bool fuse_finds_cut(struct fuse_request *request, uint64_t fh);
/* After that. If an lseek asks, and the kernel may have missed that the file was cut, it is told
 * the size in another way. 1: that has failed, so the caller asks anew. -EIO: no visit can come. */
may_yield must_check int fuse_tell_cut(struct fuse_request *request);
/* May the kernel take the file for longer than this? */
bool fuse_is_cut(struct fuse_front *front, const struct wire_attr *attr);
/* While the inode is locked, a visit tells the kernel the size. Answers about the inode wait for
 * it. 0; -ERR_TIMED_OUT after a second; -EOPNOTSUPP: no visit is possible. */
may_yield int fuse_bring_cut(struct fuse_front *front, uint64_t ino);
/* A visit is to be answered with these. Their size may be lowered. */
may_yield void fuse_note_visit(struct fuse_front *front, struct wire_attr *attr);
/* The file was opened. told: the kernel was given its present attributes. */
may_yield void fuse_note_open(struct fuse_front *front, const struct client_file *file, bool told);

#endif
