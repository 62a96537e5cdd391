/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SESSION_H
#define CFS_CMD_SESSION_H

/* How a command speaks to a cluster: a reactor for its time, and on it, if wanted, a client. */

#include "base/defs.h"
#include "cmd/command.h"
#include "env/env.h"

/* Run fn in a fiber of a reactor made for it; returns what fn returns. */
must_check int session_run(const char *name, may_yield int (*fn)(void *context), void *context);

enum { SESSION_SEEDS_MAX = 32 };

struct session_seeds {
    struct net_addr addrs[SESSION_SEEDS_MAX];
    uint32_t count;
    const char *text; /* as given */
};
/* "HOST:PORT,NAME,https://HOST/PATH"; HOST is an address or a name. NAME alone has SRV records
 * _claudefs._tcp. At the https address is a list of HOST:PORT. Looking them up may block, for
 * SEEDS_PAGE_SECONDS at most. 0, or -EINVAL, and ret_why says what is wrong. */
must_check int session_parse_seeds(const char *text, struct session_seeds *ret_seeds,
                                   const char **ret_why);
#define SESSION_SEEDS_FIX                                                                          \
    "write HOST:PORT[,HOST:PORT...], a name with SRV records, or the https address of a list"
struct demo;
/* Which cluster a command is about: --cluster ADDR,..., or --dir DIR of a demo or of a server, or
 * else the demo of this user, or the server of this machine, or else that of the mount that the
 * working directory lies on. EX_OK or an exit code after a report.
 * ret_demo has no nodes if it is not a demo. */
must_check int session_addresses(const struct command_line *line, struct demo *ret_demo,
                                 const char **ret_addresses);
/* The same, as addresses. */
must_check int session_find_seeds(const struct command_line *line, struct session_seeds *ret_seeds);
/* Those of a text that names them. */
must_check int session_seeds_at(const char *addresses, struct session_seeds *ret_seeds);
/* Report why the cluster cannot be reached, after an error of session_run or session_client. An
 * exit code. */
int session_refused(const struct session_seeds *seeds, int result);

/* The rows that go with it. */
#define SESSION_OPTIONS                                                                            \
    {"dir", 0, "DIR", "the cluster of the demo or server in DIR (default: what there is)"},        \
    {                                                                                              \
        "cluster", 0, "ADDR,...", "any cluster, by addresses of some of its nodes"                 \
    }

struct client;
struct client_options;
struct rpc;
/* For a client's connections from the running reactor, with the keys of this user. -ENOKEY: he has
 * none. session 0: a new one. */
must_check int session_rpc(uint64_t session, struct rpc **ret_rpc);
/* Run act in a fiber with the map of the cluster, for an administrator's orders. The exit code,
 * after a report if the cluster cannot be reached. */
struct map_client;
must_check int session_map(const struct session_seeds *seeds,
                           may_yield int (*act)(void *context, struct map_client *map),
                           void *context);
/* A client of the cluster on the running reactor, connected: the map is there. name: for status,
 * borrowed for as long as the client lives.
 * -ERR_TIMED_OUT: no node answered within timeout_ns. With 0 it does not wait: requests do. */
may_yield must_check int session_client(const struct session_seeds *seeds, const char *name,
                                        uint64_t timeout_ns, const struct client_options *options,
                                        struct client **ret_client);

#endif
