/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_JOIN_H
#define CFS_CMD_JOIN_H

/* A further node for a cluster that runs: one token says all it needs to know. */

#include "cmd/session.h"
#include "env/key.h"
#include "format/format.h"

enum { JOIN_TOKEN_MAX = 1024, JOIN_PORT_FIRST = SESSION_PORT_USUAL };

/* "cfs1.CLUSTER.SECRET.PRINT.ADDR,ADDR": cluster id, secret, the fingerprint of its authority, and
 * some of its addresses. With "@NAME" behind it, the servers of that name are asked instead. */
struct join_token {
    struct format_uuid cluster;
    uint64_t number; /* of the invitation, */
    uint64_t secret; /* and what is good for one node and some minutes */
    uint8_t print[KEY_PRINT_BYTES];
    struct session_seeds seeds;
};
void join_token_print(const struct join_token *token, char text[JOIN_TOKEN_MAX]);
/* "@NAME" if cluster, which may be NULL, is a name that is fit to be pasted elsewhere; else "". */
const char *join_token_suffix(const char *cluster);
/* All but the seeds, of which it only borrows the text. 0 or -EINVAL. */
must_check int join_token_parse(const char *text, struct join_token *ret_token);
/* From a word of the command line (command_take_secret). EX_OK, or an exit code after a report. */
must_check int join_token_take(const char *word, struct join_token *ret_token);

struct join_disk {
    const char *path;
    uint64_t size_bytes; /* of a file to make */
    bool force;
    bool encrypt;      /* also if the cluster was made without */
    const char *addrs; /* HOST:PORT,... to serve at; NULL: where the cluster reaches this machine */
    const char *name;  /* "": made from the id */
    const char *rack;  /* "": a failure domain of its own */
    uint32_t host;     /* the node whose further disk it is; 0: a new node */
    uint32_t reactors; /* that are wanted; 0: by cores and size. There may be fewer in the end */
    bool dense;        /* as in struct map_node */
    bool replace;      /* that node's dead disk, which has these addresses */
    bool accept_loss;  /* of what only that has of volumes with one copy */
};
/* The value of --class. False after having told the user what is wrong with it. */
must_check bool join_class(const struct command_line *line, bool *ret_dense);
/* The same for --rack; "" if it is not given. */
must_check bool join_rack(const struct command_line *line, const char **ret_rack);
/* Register with the cluster and format the disk; runs a reactor of its own. EX_OK and the node's
 * id, or an exit code after a report. */
must_check int join_cluster(const struct join_token *token, const struct join_disk *disk,
                            uint32_t *ret_node);
/* The address from which this machine speaks to seed, or to the world if that is NULL, with a free
 * port. 0 or -errno. */
must_check int join_own_addr(const struct net_addr *seed, struct net_addr *ret_addr);
/* Can a server listen there? 0 or -errno. */
must_check int join_addr_try(const struct net_addr *addr);
/* Is the disk already a node of the token's cluster? */
must_check bool join_is_done(const struct join_token *token, const char *path);

#endif
