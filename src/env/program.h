/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_PROGRAM_H
#define CFS_ENV_PROGRAM_H

/* Our programs exit while threads may be in a handshake. OpenSSL's exit handler would free what
 * these use, so this turns it off. Call it before any use of keys. The library waits for its
 * threads instead (guest.h).
 *
 * It also has the process end if OpenSSL lacks memory, as it does for its own (base/mem.h). Each
 * handshake would fail otherwise, and a mount would take the servers for silent. */
void env_program_begin(void);

#endif
