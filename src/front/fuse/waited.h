/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_WAITED_H
#define CFS_FRONT_FUSE_WAITED_H

/* What is known of waits for servers (patience.c, silence.c). */

#include <stdint.h>

enum { FUSE_WAITED = 1024 };

/* A thread or an inode whose last request got no answer from servers. */
struct fuse_waited {
    uint64_t who;
    uint64_t since_ns; /* when the waiting began, */
    uint64_t until_ns; /* and ended */
};

/* Who has waited in vain. The next daemon goes on with it (silence.c). */
struct fuse_waits {
    struct fuse_waited threads[FUSE_WAITED];
    struct fuse_waited inodes[FUSE_WAITED];
    struct fuse_waited background; /* W5 in patience.c */
    struct fuse_waited silence;    /* of all servers; who is 0 */
    uint64_t ran_ns;               /* when a daemon last noted the deadlines of its requests */
};

#endif
