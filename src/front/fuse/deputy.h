/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_DEPUTY_H
#define CFS_FRONT_FUSE_DEPUTY_H

/* What a keeper does for its mount while no daemon serves (theory in deputy.c). It needs no
 * reactor, and no memory but that of fuse_deputy_new. */

#include "client/kept.h"
#include "front/fuse/fuse.h"

struct fuse_deputy;
/* fds: the keeper's. They must live as long as the process, as the result does. */
struct fuse_deputy *fuse_deputy_new(const struct fuse_keep_fds *fds);
/* Can it answer for this mount? Not if the kernel's requests go to queues (queues.c). */
bool fuse_deputy_can_act(const struct fuse_deputy *deputy);
/* Take what the kernel asks, and answer what cannot wait. refuses: nothing can wait any longer.
 * now_ns: by the clock of daemons. away_ns: how long no daemon has served.
 * It does nothing while a daemon has claimed the memory.
 * True: call it as soon as the first device can be read. In any case, call it again in a moment. */
bool fuse_deputy_act(struct fuse_deputy *deputy, uint64_t now_ns, uint64_t away_ns, bool refuses);
/* What the keeper's memory has for servers. Of a memory that cannot be read, it says `any`. */
struct kept_unsent fuse_deputy_unsent(struct fuse_deputy *deputy);
/* The same for a struct client_kept that lies at this offset of a file. */
struct kept_unsent fuse_deputy_unsent_in(struct fuse_deputy *deputy, int fd, size_t at);

#endif
