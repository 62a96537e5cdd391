/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_PROGRAM_H
#define CFS_ENV_PROGRAM_H

/* Our programs exit while threads may be in a handshake. OpenSSL's exit handler would free what
 * these use, so this turns it off. Call it before any use of keys. The library waits for its
 * threads instead (guest.h). */
void env_program_begin(void);

#endif
