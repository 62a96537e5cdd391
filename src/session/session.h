/* SPDX-License-Identifier: MIT */
#ifndef CFS_SESSION_SESSION_H
#define CFS_SESSION_SESSION_H

/* From the name of a cluster to a client of it. */

#include "env/env.h"
#include "format/format.h"

enum { SESSION_PORT_USUAL = 7400 }; /* the first that a server tries */

/* Run fn in a fiber of a new reactor, and free the reactor. Returns what fn returns, or the error
 * with which the reactor failed. */
must_check int session_run_on(struct reactor *reactor, const char *name,
                              may_yield int (*fn)(void *context), void *context);

struct demo;
/* The addresses of the demo or the server in dir. dir NULL: the demo of this user, or else the
 * server of this machine. ret_demo is set if it is a demo. -ENOENT: there is neither; other errors
 * as demo_dir_load. */
must_check int session_locate(const char *dir, struct demo *ret_demo, const char **ret_addresses,
                              const char **ret_why);

enum { SESSION_SEEDS_MAX = 32 };

struct session_seeds {
    struct net_addr addrs[SESSION_SEEDS_MAX];
    uint32_t count;
    uint32_t spare_count;       /* the last ones, from a note (peers.h); they are asked last */
    const char *text;           /* as given */
    const char *mounted_by;     /* what the mount was given that has told them, or NULL */
    struct format_uuid cluster; /* only its servers count; all zero: any */
    const char *server_dir;     /* whose note the first map renews, or NULL */
};
/* "HOST:PORT,NAME,https://HOST/PATH"; HOST is an address or a name. NAME alone has SRV records
 * _claudefs._tcp. At the https address is a list of HOST:PORT. Looking them up may block, for
 * SEEDS_PAGE_SECONDS at most. 0, or -EINVAL, and ret_why says what is wrong. */
must_check int session_parse_seeds(const char *text, struct session_seeds *ret_seeds,
                                   const char **ret_why);
#define SESSION_SEEDS_FIX                                                                          \
    "write HOST:PORT[,HOST:PORT...], a name with SRV records, or the https address of a list"

struct client;
struct client_options;
struct map_client;
struct rpc;
/* For a client's connections from the running reactor, with the keys of this user. -ENOKEY: he has
 * none. It has a new session. seeds may be NULL. */
must_check int session_rpc(const struct session_seeds *seeds, struct rpc **ret_rpc);
/* Follow the map by such an rpc, and wait for the first one. name, timeout_ns and errors are those
 * of session_client. */
may_yield must_check int session_follow(const struct session_seeds *seeds, struct rpc *rpc,
                                        const char *name, uint64_t timeout_ns,
                                        struct map_client **ret_map);
/* A client of the cluster on the running reactor, connected: the map is there. name: for status,
 * borrowed for as long as the client lives.
 * -ERR_TIMED_OUT: no node answered within timeout_ns. With 0 it does not wait: requests do.
 * It then speaks only to the cluster of options->kept. */
may_yield must_check int session_client(const struct session_seeds *seeds, const char *name,
                                        uint64_t timeout_ns, const struct client_options *options,
                                        struct client **ret_client);
/* The same with this key (its text, which is copied) and no other. Clients with different keys can
 * live on one reactor. The map has the key then, so client_rights and client_root are true.
 * timeout_ns is not 0, and options->kept is NULL. -EINVAL: it is no key; -EKEYREJECTED: it does not
 * count, or is of another cluster; -ERR_TIMED_OUT. Repeating a call that failed takes no more
 * memory. A client whose key has ceased to count asks for a map every 10 s. */
may_yield must_check int session_client_as(const struct session_seeds *seeds, const char *key,
                                           const char *name, uint64_t timeout_ns,
                                           const struct client_options *options,
                                           struct client **ret_client);
/* Why the cluster cannot be reached, after an error of session_client. A constant text. */
const char *session_why(int result);
/* Is the key to blame for that error? Then keys_advice says what to do. */
bool session_lacks_key(int result);

#endif
