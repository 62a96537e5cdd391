/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SESSION_H
#define CFS_CMD_SESSION_H

/* How a command speaks to a cluster: a reactor for its time, and on it, if wanted, a client. */

#include "base/defs.h"
#include "cmd/command.h"
#include "session/session.h"

/* Run fn in a fiber of a reactor made for it; returns what fn returns. */
must_check int session_run(const char *name, may_yield int (*fn)(void *context), void *context);

/* Which cluster a command is about: --cluster ADDR,..., or --dir DIR of a demo or of a server, or
 * else the demo of this user, or the server of this machine, or else that of the mount that the
 * working directory lies on. EX_OK or an exit code after a report.
 * ret_demo has no nodes if it is not a demo. */
must_check int session_find(const struct command_line *line, struct demo *ret_demo,
                            struct session_seeds *ret_seeds);
/* The same, without the demo. */
must_check int session_find_seeds(const struct command_line *line, struct session_seeds *ret_seeds);
/* Those of a text that names them. */
must_check int session_seeds_at(const char *addresses, struct session_seeds *ret_seeds);
/* Report why the cluster cannot be reached, after an error of session_run or session_client. An
 * exit code. */
int session_refused(const struct session_seeds *seeds, int result);

/* The rows that go with it. */
#define SESSION_OPTIONS                                                                            \
    {"dir", 0, "DIR", "the cluster of the demo or server in DIR (default: what there is)"},        \
        {"cluster", 0, "ADDR,...", "any cluster, by addresses of some of its servers"}

/* Run act in a fiber with the map of the cluster, for an administrator's orders. The exit code,
 * after a report if the cluster cannot be reached. */
struct map_client;
must_check int session_map(const struct session_seeds *seeds,
                           may_yield int (*act)(void *context, struct map_client *map),
                           void *context);
/* Wait for an election. Without a leader, the map has dead servers up. EX_OK, or EX_TEMPFAIL after
 * a report. The client's view may change meanwhile. */
may_yield must_check int session_need_leader(struct map_client *map);
/* Put the command, its flags and its arguments into the audit log. It is for commands that servers
 * cannot tell from other work. It warns if that fails. */
may_yield void session_announce(struct map_client *map, const struct command_line *line);
/* The same, outside a reactor. */
void session_announce_at(const char *addresses, const struct command_line *line);

#endif
