/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_GUEST_H
#define CFS_ENV_GUEST_H

/* A reactor in somebody else's program: that program goes on after the reactor's end, and may fork.
 * A guest makes connections; it has no listeners, disks or signals. */

#include "env/linux.h"

/* Let OpenSSL register its handler of exit. Handlers that are registered later run before it frees
 * what reactors use. False: it has done that already, because the process is ending. */
must_check bool guest_process_begin(void);
/* As linux_reactor_new, but the limits of the process stay as they are. */
must_check int guest_reactor_new(struct reactor **ret_reactor);
/* End all connections that this reactor has made or is making, and refuse new ones. Their owners
 * hear of it as of any loss. Takes a second at most. Call it before linux_reactor_stop. */
may_yield void guest_hang_up(void);
/* Wait until no other thread works for this reactor. Until the caller yields, none will: so none
 * holds a lock of OpenSSL, and the process may fork. */
may_yield void guest_await_helpers(void);
/* Call after linux_reactor_free. OpenSSL forgets the calling thread now, and not at its end. It
 * takes a lock for that, which the child of a fork must not find taken. */
void guest_thread_end(void);
/* In the child of a fork: close its copies of the reactor's descriptors. The parent's connections
 * are not disturbed. The reactor's thread stood still during the fork. Async-signal-safe. */
void guest_disown(struct reactor *reactor);

#endif
