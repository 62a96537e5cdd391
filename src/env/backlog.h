/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_BACKLOG_H
#define CFS_ENV_BACKLOG_H

/* A server and clients may share a reactor. These tell their queued bytes apart (conn.c). */

#include "env/env.h"

/* A client of this reactor has made the connection. Call it once at most. */
void conn_set_client(struct conn *conn);
/* As net_backlog, without the connections of conn_set_client. */
uint64_t net_server_backlog(void);

#endif
