/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_TAIL_H
#define CFS_FRONT_FUSE_TAIL_H

/* Bytes of other mounts that the kernel may zero in its pages (theory in tail.c). */

#include "client/client_adapter.h"

struct fuse_front;
struct fuse_passage;
struct fuse_read_in;
struct fuse_request;
struct fuse_visit;
struct fuse_write_in;

/* Do programs write the file through pages, or may a call still set its size (T7)? */
bool fuse_tail_has_writers(struct fuse_front *front, uint64_t ino);
/* Is that so, and may the kernel's size lack bytes of others? */
bool fuse_tail_at_risk(struct fuse_front *front, uint64_t ino);
/* Do programs write it so, and is this size greater than the kernel's? Or may it be smaller? */
bool fuse_tail_grows(struct fuse_front *front, const struct wire_attr *attr);
bool fuse_tail_shrinks(struct fuse_front *front, const struct wire_attr *attr);
/* Either: the kernel must not take these attributes from an answer about a name. */
bool fuse_tail_withholds(struct fuse_front *front, const struct wire_attr *attr);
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

/* When a program's write through pages comes. Returns from where on the kernel may have zeroed true
 * bytes; UINT64_MAX: nowhere. */
uint64_t fuse_tail_zeroed(struct fuse_front *front, uint64_t ino);
/* After the client has taken or refused the bytes, and before the answer. from: that place. */
may_yield void fuse_tail_mend(struct fuse_request *request, const struct fuse_write_in *in,
                              uint64_t from);

/* T9. Serve a writeback: as client_write. And before the answer to a READ. */
may_yield must_check int fuse_tail_write_back(struct fuse_request *request,
                                              struct client_file *file, uint64_t offset,
                                              struct buf_slice data);
void fuse_tail_read(struct fuse_request *request, const struct fuse_read_in *in);

/* Before a truncation to that size. 0, or errors of client_getattr. If it has begun the passage,
 * the caller drops the pages after any answer, and then ends it. */
may_yield must_check int fuse_tail_before_cut(struct fuse_request *request, uint64_t size,
                                              struct fuse_passage *tail);
/* Before its answer. True: the kernel will not drop its pages; the caller does, after it. */
may_yield must_check bool fuse_tail_after_cut(struct fuse_request *request,
                                              const struct wire_attr *attr);
/* Before the answer to another verb that may make the kernel's file longer, to this size.
 * zeroed_to: the kernel would zero from its own size to there. */
may_yield void fuse_tail_secure(struct fuse_request *request, const struct wire_attr *attr,
                                uint64_t zeroed_to);
/* Before the answer to an FSYNC (T8). */
may_yield void fuse_tail_synced(struct fuse_request *request, const struct client_file *file);

#endif
