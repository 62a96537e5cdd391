/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_TAIL_H
#define CFS_FRONT_FUSE_TAIL_H

/* Bytes of other mounts that the kernel may zero in its pages (theory in tail.c). */

#include "client/client_adapter.h"

struct fuse_drop;
struct fuse_front;
struct fuse_request;
struct fuse_visit;
struct fuse_write_in;

enum { FUSE_SPARES = 1 << 15 }; /* more than there are requests */

/* T9, in the kept memory. */
struct fuse_spares {
    uint64_t count; /* of all that have begun */
    uint64_t top;   /* all rows from here on are free */
    struct fuse_spare {
        uint64_t ino; /* 0: free; written last */
        uint64_t from;
        uint64_t to;
        uint64_t number;    /* the count when it began */
        uint64_t is_inside; /* the kernel's size has grown over these bytes */
    } rows[FUSE_SPARES];
};

/* T7. A call that has the inode's lock, and whose answer sets the kernel's size. It lies in its
 * handler's memory, from before the client is called until fuse_note_size. */
struct fuse_setter {
    struct list link; /* in front->setters */
    uint64_t ino;
};
void fuse_setter_begins(struct fuse_front *front, struct fuse_setter *setter, uint64_t ino);
static inline void fuse_setter_ends(struct fuse_setter *setter)
{
    list_remove(&setter->link);
}

/* Do programs write the file through pages, or may a call still set its size (T7)? */
bool fuse_tail_has_writers(struct fuse_front *front, uint64_t ino);
/* Is that so, and may the kernel's size lack bytes of others? */
bool fuse_tail_at_risk(struct fuse_front *front, uint64_t ino);
/* Do programs write it so, and is this size greater than the kernel's? Or may it be smaller? */
bool fuse_tail_grows(struct fuse_front *front, const struct wire_attr *attr);
bool fuse_tail_shrinks(struct fuse_front *front, const struct wire_attr *attr);
/* T7, T12. May a call still undo that size in the kernel, or have yet to add its room? */
bool fuse_tail_awaits_call(const struct fuse_request *request, const struct wire_attr *attr);
/* It grows or shrinks: the kernel must not take these attributes from an answer about a name. */
bool fuse_tail_withholds(struct fuse_front *front, const struct wire_attr *attr);
/* The same for the answer to a visit. is_locked: writers are kept out. */
bool fuse_tail_holds_back(struct fuse_front *front, const struct wire_attr *attr, bool is_locked);
/* These keep writers out around the answer to a GETATTR or STATX. by_file: as for
 * fuse_tell_size. The file may change meanwhile. -EIO: a writer has stood still for io_timeout.
 * -EDEADLK: the visit may wait for the asker, who needs no size (T10). It is given more time if the
 * kernel may lack new rights. */
struct fuse_guard {
    struct fuse_visit *visit; /* NULL: none has the lock */
    uint64_t late_from;       /* T5; UINT64_MAX: writers are kept out */
};
may_yield must_check int fuse_tail_guard(struct fuse_request *request, bool by_file,
                                         bool new_rights, struct fuse_guard *ret_guard);
may_yield void fuse_tail_unguard(struct fuse_request *request, const struct fuse_guard *guard);

/* T8. Before a write that goes around the pages. */
may_yield void fuse_tail_before_direct(struct fuse_request *request);
/* When a program's write through pages comes. Returns from where on the kernel may have zeroed true
 * bytes; UINT64_MAX: nowhere. */
uint64_t fuse_tail_zeroed(struct fuse_front *front, uint64_t ino);
/* After the client has taken or refused the bytes, and before the answer. from: that place. */
may_yield void fuse_tail_mend(struct fuse_request *request, const struct fuse_write_in *in,
                              uint64_t from);

/* T9. Serve a writeback: as client_write. */
may_yield must_check int fuse_tail_write_back(struct fuse_request *request,
                                              struct client_file *file, uint64_t offset,
                                              struct buf_slice data);
/* A READ or a program's WRITE brings these bytes into pages. */
void fuse_tail_filled(const struct fuse_request *request, uint64_t offset, uint32_t bytes);
/* The kernel has dropped all pages of the file since the mark was taken; ino 0: of all files. */
uint64_t fuse_tail_mark(const struct fuse_front *front);
void fuse_tail_dropped(const struct fuse_front *front, uint64_t ino, uint64_t mark);

/* Before a truncation. 0, -ENOMEM, -EIO, or errors of client_getattr. If it has begun the drop, the
 * caller drops the pages after any answer, and then ends it. */
may_yield must_check int fuse_tail_before_cut(struct fuse_request *request, struct fuse_drop *drop);
/* Before its answer. 1: the kernel will not drop its pages; the caller does, after it. Else 0,
 * -ENOMEM or -EIO. It may begin the drop, too. */
may_yield must_check int fuse_tail_after_cut(struct fuse_request *request,
                                             const struct wire_attr *attr, struct fuse_drop *drop);
/* Before the answer to another verb that may make the kernel's file longer, to this size.
 * zeroed_to: the kernel would zero from its own size to there. */
may_yield void fuse_tail_secure(struct fuse_request *request, const struct wire_attr *attr,
                                uint64_t zeroed_to);
/* Before the answer to an FSYNC (T8). */
may_yield void fuse_tail_synced(struct fuse_request *request, const struct client_file *file);

#endif
