/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SUPERVISOR_H
#define CFS_CMD_SUPERVISOR_H

/* What a server does for the service manager that has started it, by the protocol of sd_notify(3).
 * Without such a manager, these do nothing. */

#include "base/defs.h"

/* Does a service manager listen? It then also starts the server again after a failure. */
bool supervisor_present(void);
/* Send lines such as "READY=1". Never blocks; a failure is logged. */
void supervisor_tell(const char *lines);
/* How often the manager is to get "WATCHDOG=1". 0: it does not watch. */
uint64_t supervisor_period_ns(void);
/* The calling thread gives up CAP_DAC_OVERRIDE, which the unit lends it to open the disk and its
 * key. Threads that it starts later lack it, too. Root keeps it. 0 or -errno. */
must_check int supervisor_return_rights(void);

#endif
