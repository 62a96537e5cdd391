/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_NOTIFY_H
#define CFS_FRONT_FUSE_NOTIFY_H

/* What the kernel is to forget (theory in notify.c). */

#include "client/client.h"

struct fuse_front;
struct fuse_passage;
struct fuse_request;

/* Have the kernel ask for the attributes of an inode when it needs them next. */
may_yield void fuse_forget_attr(struct fuse_request *request, uint64_t ino);
/* The same. False: the kernel does not have the inode. */
may_yield bool fuse_has_inode(struct fuse_request *request, uint64_t ino);
/* The same, for its ACLs. If it lacks the inode, no answer counts as dropped. */
may_yield bool fuse_forget_acls(struct fuse_request *request, uint64_t ino);
/* Have the kernel drop the pages of a range, bytes 0: from there on, and wait until it has. Not for
 * the writer of such a page, which may be locked until its answer comes. */
may_yield void fuse_forget_pages(struct fuse_request *request, uint64_t ino, uint64_t from,
                                 uint32_t bytes);
/* The same two without a request, and for all pages. 0 or the device's error. */
may_yield void fuse_drop_attr(struct fuse_front *front, uint64_t ino);
may_yield must_check int fuse_drop_pages(struct fuse_front *front, uint64_t ino);
/* The same for the pages that have bytes of from..to; from < to. */
may_yield void fuse_drop_range(struct fuse_front *front, uint64_t ino, uint64_t from, uint64_t to);
/* A request with locked pages may wait for a lease now. Drops go around it while it is parked. */
void fuse_read_parks(struct fuse_front *front, struct fuse_passage *read);
/* Drop all pages, without fuse_push_size. Answers about the inode wait meanwhile. */
may_yield void fuse_clear_pages(struct fuse_request *request, uint64_t ino);
/* Is that under way? */
bool fuse_is_clearing(const struct fuse_front *front, uint64_t ino);
/* Drop all pages of the file that the request opens. */
may_yield void fuse_drop_for_open(struct fuse_request *request);
/* Wait until no other open of that file does so. */
may_yield void fuse_await_open_drops(struct fuse_request *request);
/* Tell the kernel that the file has so many bytes at least, and wait until it knows. size > 0.
 * False: it does not have the inode, or has not said so in time. */
may_yield bool fuse_send_size(struct fuse_front *front, uint64_t ino, uint64_t size);
/* Wait until no store of a greater size is on its way to the kernel. */
may_yield void fuse_await_stores(struct fuse_front *front, uint64_t ino, uint64_t size);
/* Wait for all stores of the file that are on their way now. False: there was none. */
may_yield bool fuse_await_sent_stores(struct fuse_front *front, uint64_t ino);
/* Does the kernel have the inode? Unlike fuse_has_inode, this leaves its attributes valid. */
may_yield bool fuse_knows_inode(struct fuse_front *front, uint64_t ino);
/* Have it drop those of the inodes that nobody uses, with their names and pages. */
may_yield void fuse_prune(struct fuse_front *front, const uint64_t *inos, uint32_t count);
/* Has the kernel the page at this offset, valid and within its size? That waits for no lock. */
may_yield bool fuse_has_page(struct fuse_request *request, uint64_t ino, uint64_t offset);
/* Wait until nobody has that page of the request's file locked. False: the kernel has waited for it
 * for wait_ns. The page lies within the kernel's size. */
may_yield bool fuse_await_page(struct fuse_request *request, uint64_t offset, uint64_t wait_ns);
/* Put bytes of the request's file into the kernel's pages. Its size grows to their end. Not for a
 * page that is locked until the request's answer. */
may_yield void fuse_store_bytes(struct fuse_request *request, uint64_t offset, struct slice bytes);
/* For an answer to a change of an inode that the kernel knows: it must not keep these attributes.
 * It would, even if a notification has come since they were sent. */
static inline void fuse_use_once(struct wire_attr *attr)
{
    attr->flags &= ~(uint32_t)ATTR_LEASED;
}
/* When the kernel was last told a name of the inode, or of another one with its place. */
uint64_t *fuse_named_ns(struct fuse_front *front, uint64_t ino);
/* Have the kernel forget a name, or with FUSE_EXPIRE_ONLY ask before it uses it. It waits until
 * nobody changes names in the directory. The caller puts the notice in the end. */
struct fuse_notice;
struct fuse_notice *fuse_forget_name(struct fuse_front *front, uint64_t dir, struct slice name,
                                     uint32_t flags);
/* The same for the directory of that node, which is gone: the kernel takes it for removed. */
struct fuse_notice *fuse_delete_name(struct fuse_front *front, const struct client_place *place,
                                     uint64_t node);
/* Was the kernel seen to have the name, by the deadline? Only if front->expires. */
may_yield bool fuse_has_name(struct fuse_front *front, const struct client_place *place,
                             uint64_t deadline_ns);
/* Has it forgotten the name, by the deadline? */
may_yield bool fuse_notice_await(struct fuse_notice *notice, uint64_t deadline_ns);
struct fuse_notice *fuse_notice_get(struct fuse_notice *notice);
void fuse_notice_put(struct fuse_notice *notice);
/* While the kernel drops pages of an inode. */
struct fuse_drop {
    struct list link; /* in front->drops */
    uint64_t ino;
    enum fuse_drop_kind {
        FUSE_DROP_PLAIN = 1 << 0, /* unless the caller sets another one */
        FUSE_DROP_BY_VISIT = 1 << 1,
        FUSE_DROP_CLEARS = 1 << 2,
        FUSE_DROP_FOR_OPEN = 1 << 3,
    } kind;
};
void fuse_drop_begins(struct fuse_front *front, struct fuse_drop *drop, uint64_t ino);
void fuse_drop_ends(struct fuse_front *front, struct fuse_drop *drop);
/* Wait until the kernel has dropped what it is dropping of the inode. */
may_yield void fuse_await_drops(struct fuse_front *front, uint64_t ino);
/* The same for the request of a visit, which does not wait for itself. */
may_yield void fuse_visit_awaits_drops(struct fuse_front *front, uint64_t ino);
/* For client_on_forget; context: the front. */
may_yield void fuse_serve_forget(void *context, uint64_t ino, struct slice name, bool pages);

#endif
