/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_DEVICE_H
#define CFS_FRONT_FUSE_DEVICE_H

/* The ways to the kernel. */

#include <sys/uio.h>

#include "base/list.h"
#include "env/env.h"

enum { FUSE_STORE_BYTES = 4096 }; /* of a file, in one notification */

/* No program means this time. A SETATTR with it sets nothing, also in the next daemon. */
#define FUSE_VISIT_TIME_S 0x5649534954696d65ll

/* What the notifier does for a visit (visit.c). */
struct fuse_errand {
    uint64_t node;         /* of the inode */
    uint64_t handle;       /* a node that does not exist: its "." leads there */
    const char *lobby;     /* the name of a directory in the root */
    const char *name;      /* this name in it leads to the inode, too; NULL: no name does */
    const char *attribute; /* to be removed; NULL: a lookup is all */
    uint64_t shown_ino;    /* the file's number, as programs see it */
    uint32_t writer;       /* a thread that may have the file open for writing; 0: none */
    bool brings_size;      /* its lookup may change the size of a regular file */
    bool peeks;            /* at the size that the kernel has, without a question to us */
    bool sets;             /* FUSE_VISIT_TIME_S as the time of access */
    bool only_enters;      /* the lobby */
};

/* The kernel has taken the size of a store, and waits for the page. */
typedef void (*fuse_sized_fn)(void *context);

/* The way to a process that writes notifications (notifier.c). */
struct fuse_notifier {
    int socket;
    int pid;
    uint32_t device_number; /* of the mount; 0: not known */
    uint64_t ids;
    bool over;
    bool has_place; /* it has made one */
    struct list notices;
};
/* Give it the mount's device. */
void fuse_notifier_open(struct fuse_notifier *notifier, int socket, int pid, int device);
/* writev to the device. */
may_yield int64_t fuse_notifier_write(struct fuse_notifier *notifier, const struct iovec *parts,
                                      int count);
/* struct fuse_device.store. */
may_yield int64_t fuse_notifier_store(struct fuse_notifier *notifier, const struct iovec *parts,
                                      int count, fuse_sized_fn sized, void *context);
/* Have it make its own place of the mount (place.c). Call it once, when device_number is known.
 * False: it has none. */
may_yield bool fuse_notifier_place(struct fuse_notifier *notifier);
/* struct fuse_device.visit. */
may_yield int64_t fuse_notifier_visit(struct fuse_notifier *notifier,
                                      const struct fuse_errand *errand);
/* Is that a thread of the notifier? The number is one of our pid namespace, or 0. */
bool fuse_notifier_has_thread(const struct fuse_notifier *notifier, uint32_t thread);

struct fuse_aside;
struct fuse_request;
/* Has a call the lock of the inode whose attributes it asks for? */
enum fuse_lock_state {
    FUSE_HAS_LOCK,
    FUSE_HAS_NO_LOCK,
    FUSE_HAS_DIR_LOCK, /* only that of a directory, which may be the root: it is link(2) */
    FUSE_MAY_HAVE_LOCK,
};

/* Device access, so that tests can feed bytes and look at replies. */
struct fuse_device {
    may_yield int64_t (*read)(struct fuse_device *device, void *data, size_t bytes);
    may_yield int64_t (*writev)(struct fuse_device *device, const struct iovec *parts, int count);
    /* The same for messages that make the kernel wait for pages, and so perhaps for a READ that we
     * have to answer: the thread goes on meanwhile. */
    /* A part without an address stands for bytes that cannot be read. */
    may_yield int64_t (*notify)(struct fuse_device *device, const struct iovec *parts, int count);
    /* The same for FUSE_NOTIFY_STORE. If it has to wait for its page, sized is called once before
     * the return. May be NULL: notify does it, and never waits for a page. */
    may_yield int64_t (*store)(struct fuse_device *device, const struct iovec *parts, int count,
                               fuse_sized_fn sized, void *context);
    /* Is the mount over? */
    may_yield bool (*gone)(struct fuse_device *device);
    /* Have all requests been read that the kernel had for us at the call? May be NULL: yes. */
    may_yield bool (*is_empty)(struct fuse_device *device);
    /* Is the calling thread at a rename? True also if nobody knows. May be NULL: nobody does. */
    may_yield bool (*renames)(const struct fuse_request *request);
    /* Is it surely at one with RENAME_NOREPLACE? May be NULL: nobody knows. */
    may_yield bool (*replaces_none)(const struct fuse_request *request);
    /* Is it surely at a call that makes or takes a name? May be NULL: nobody knows. */
    may_yield bool (*changes_name)(const struct fuse_request *request);
    /* The same for calls that fail if the name is there: mkdir, mknod, symlink, link. */
    may_yield bool (*adds_name)(const struct fuse_request *request);
    /* by_file: the kernel has named an open file. May be NULL: nobody knows. */
    may_yield enum fuse_lock_state (*has_lock)(const struct fuse_request *request, bool by_file);
    /* Do that as a program does. Returns when it has ended in any way: the size that it has peeked
     * at, or a negative number. May be NULL: nobody can. */
    may_yield int64_t (*visit)(struct fuse_device *device, const struct fuse_errand *errand);
    /* Is the calling thread one that makes visits? May be NULL: visits ask for no attributes. */
    bool (*is_visitor)(const struct fuse_request *request);
    int fd;
    uint32_t channel; /* its number */
    struct fuse_notifier *notifier;
    struct fuse_aside *aside; /* NULL: no read of /proc blocks */
    /* Wait until there is something to read. NULL: a read that finds nothing costs nothing. */
    may_yield void (*await)(struct fuse_device *device);
    /* May this request stay without an answer for long? NULL: all may. */
    bool (*may_wait)(struct fuse_device *device, uint64_t unique);
};

#endif
