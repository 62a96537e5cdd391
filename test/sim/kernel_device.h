/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_KERNEL_DEVICE_H
#define CFS_TEST_SIM_KERNEL_DEVICE_H

/* /dev/fuse of a simulated kernel: requests to the daemon, answers and notifications from it. */

#include "env/sim.h"
#include "front/fuse/fuse_internal.h"
#include "front/fuse/stragglers.h"

enum { KERNEL_THREADS = 1 << 29 }; /* their numbers begin here, so /proc has none of them */
enum { KERNEL_MESSAGE_BYTES = 2 * 4096 + 256 };

struct kernel_device {
    struct fuse_device base;
    struct sim_node *programs;
    struct sim_node *daemon;
    struct list messages; /* struct message, not freed yet */
    struct list unread;   /* those that the daemon has not read */
    struct waitq reader;  /* of the daemon */
    uint64_t last_unique;
    uint64_t notices;         /* that the daemon has sent */
    struct fuse_calls *calls; /* as the notifier sees them; NULL: there is no keeper */
    uint64_t life;            /* of the present daemon */
    int (*forget_attr)(void *context, uint64_t ino);
    may_yield int (*forget_name)(void *context, uint64_t dir, struct slice name);
    may_yield int (*forget_pages)(void *context, const struct fuse_notify_inval_inode_out *what);
    /* A store sets the size, and then takes its page. 1: that is locked. 0, or -errno. */
    may_yield int (*store_size)(void *context, const struct fuse_notify_store_out *what);
    /* bytes NULL: they cannot be read. */
    may_yield int (*store)(void *context, const struct fuse_notify_store_out *what,
                           const uint8_t *bytes);
    bool (*has_page)(void *context, uint64_t ino, uint64_t offset);
    bool (*seeks)(void *context, uint64_t ino, uint32_t thread);
    /* As struct fuse_device.visit. Both end with a 0, or the attribute is empty. Returns the
     * size that the kernel has afterwards, or -1. */
    may_yield int (*visit)(void *context, struct slice name, struct slice attribute);
    /* By a handle: a look at that node, or else a lock or a peek at the inode. Returns as above. */
    may_yield void (*visit_node)(void *context, uint64_t node);
    may_yield int (*visit_inode)(void *context, uint64_t ino, struct slice attribute);
    bool has_handles; /* for all visits, as with CAP_DAC_READ_SEARCH */
    void *context;
};

void kernel_device_init(struct kernel_device *device, struct sim_node *programs,
                        struct sim_node *daemon);
/* Nobody is at work with it any more, or all have died. */
void kernel_device_fini(struct kernel_device *device);

/* The daemon has died. Its notifications and visits go on, and nobody waits for them. */
void kernel_device_orphan(struct kernel_device *device);

/* A line of the log, with the programs' node and the caller's clock. CFS_LOG=debug shows it. */
void kernel_trace(const struct kernel_device *device, uint64_t ino, const char *format, ...)
    printf_like(3, 4);

struct kernel_question {
    uint32_t opcode;
    uint64_t nodeid;
    struct slice parts[3];
};
/* Ask the daemon. Bytes of the answer, at most room, or -errno. fiber_work is the odd number
 * (uint32_t) of the thread that asks; NULL: each question comes from a thread of its own. */
may_yield int kernel_ask(struct kernel_device *device, const struct kernel_question *question,
                         void *answer, uint32_t room);
/* The thread stands still for a moment; longer if the host is busy. */
may_yield void kernel_dawdle(void);
/* For a fiber of the daemon: a program calls this with the device's context. Waits for its end. */
typedef void (*kernel_call_fn)(void *context, uint64_t node);
may_yield void kernel_call(struct kernel_device *device, kernel_call_fn call, uint64_t node);

#endif
