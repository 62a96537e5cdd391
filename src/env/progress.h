/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_PROGRESS_H
#define CFS_ENV_PROGRESS_H

/* Tells a slow peer from one that stands still, and a busy process from a dead link (conn.c). */

#include "env/env.h"

struct conn_progress {
    bool unfinished; /* the peer has not sent the rest of a message, or has not taken all of ours */
    bool receiving;  /* the first of these, by TCP */
    uint64_t bytes;  /* that have gone over it, both ways, as confirmed by the peer's host */
    uint64_t received_bytes; /* those that have come by TCP, also as parts of a message */
    /* 0 if the peer's host has confirmed all that it was sent; else the time since it said
     * anything. The host answers by itself, also while the process there is busy or stopped. */
    uint64_t silent_ns;
};
void conn_progress(struct conn *conn, struct conn_progress *ret_progress);

#endif
