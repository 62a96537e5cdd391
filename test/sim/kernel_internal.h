/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_KERNEL_INTERNAL_H
#define CFS_TEST_SIM_KERNEL_INTERNAL_H

/* Between kernel.c, kernel_pages.c and kernel_mount.c. */

#include "kernel.h"
#include "kernel_device.h"

enum { INODE_BUCKETS = 256 };

struct lock {
    uint32_t shared;
    uint32_t waiting; /* to have it alone */
    bool alone;
    uint64_t last;   /* who want it alone have it one after the other: Linux gives a lock to who */
    uint64_t served; /* has waited for 4 ms */
    struct waitq wait;
};

struct inode {
    struct list link; /* in kernel->inodes */
    uint64_t ino;
    struct lock lock;
    struct fuse_attr attr;
    uint64_t until_ns; /* the attributes count */
    uint64_t version;
    uint64_t size;      /* what reads and mappings go by; attr has what stat(2) was told */
    uint64_t least;     /* of kernel_expect_size */
    uint64_t writes_to; /* the end of a write through pages that is under way; or 0 */
    uint32_t seeker;    /* the thread that has the lock for an lseek; or 0 */
    bool resizes;       /* a call is changing the size: answers to questions are dropped */
    bool truncates;     /* no writeback is sent */
    uint32_t sending;   /* writebacks */
    struct page *pages[KERNEL_PAGES]; /* NULL: not there */
    struct list writers;              /* struct kernel_file, open for writing */
};

struct kernel {
    struct kernel_device device;
    struct fuse_front *front; /* of the daemon, */
    struct fuse_keep *keep;   /* and its memory */
    int kept_fd;              /* the file of that memory, if there is a keeper; or -1 */
    bool is_recent;
    bool was_short;
    struct list inodes[INODE_BUCKETS];
    struct list dentries;
    struct list pages; /* also dropped ones that somebody still uses */
    struct list files;
    uint64_t version; /* N3: counts what was learned and forgotten */
    uint64_t last_serial;
    uint64_t last_handle;
    uint32_t last_thread;
    struct keep_memory **memories; /* of all daemons that there were */
    uint32_t memory_count;
    uint64_t drop_stall_ns;
    uint64_t store_stall_ns;
    uint64_t call_stall_ns;
    uint64_t visit_stall_ns;
};

may_yield void lock_take(struct lock *lock, bool alone);
void lock_give(struct lock *lock);
/* NULL: the kernel does not know it. */
struct inode *inode_find(struct kernel *kernel, uint64_t ino);
struct inode *inode_take(struct kernel *kernel, uint64_t ino);
/* by: the cause, for the log. */
void inode_resize(struct kernel *kernel, struct inode *inode, uint64_t size, const char *by);
/* Forget its attributes, and answers about them that are under way. */
void inode_outdate(struct kernel *kernel, uint64_t ino);
/* Ask for its attributes if their time is over. 0 or -errno. */
may_yield int inode_refresh(struct kernel *kernel, uint64_t ino, const struct fuse_getattr_in *in,
                            struct fuse_attr *ret_attr);
/* Set the device's hooks for names, attributes and visits. */
void names_serve(struct kernel_device *device);
/* All names and inodes. */
void names_free(struct kernel *kernel);

/* Drop the pages that have bytes of from..to. */
may_yield void pages_drop(struct kernel *kernel, struct inode *inode, uint64_t from, uint64_t to);
/* Zero from..to in the pages. Those that lie within it are thrown away, also dirty ones. */
may_yield void pages_zero(struct kernel *kernel, struct inode *inode, uint64_t from, uint64_t to);
/* A visit has changed the size, and has yet to zero the last page. */
may_yield void pages_visitor_stalls(const struct kernel *kernel);
/* Set the device's hooks for pages. */
void pages_serve(struct kernel_device *device);
/* All pages and open files. */
void pages_free(struct kernel *kernel);

#endif
