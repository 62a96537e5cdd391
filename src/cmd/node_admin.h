/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_NODE_ADMIN_H
#define CFS_CMD_NODE_ADMIN_H

/* claudefs node: nodes that come and go. */

#include "cmd/command.h"
#include "cmd/join.h"

int command_node_list(const struct command_line *line);
int command_node_add(const struct command_line *line);
int command_node_drain(const struct command_line *line);
int command_node_remove(const struct command_line *line);

/* A token for one new server. *ret_node: the number that it gets, unless another one joins first.
 * The exit code, after a report. */
must_check int node_invite(const struct session_seeds *seeds, struct join_token *ret_token,
                           uint32_t *ret_node);

/* The place of a dead device, or of a further one. */
struct node_vacancy {
    struct join_token token;
    const char *addrs; /* lives as long as the program */
    uint32_t host;
    bool dense;
};
/* Invite a successor for the device that has this address. The exit code, after a report if there
 * is no such device, if it is up, or if packed files need it. accept_loss: those with one
 * copy may. */
must_check int node_invite_successor(const struct session_seeds *seeds, const struct net_addr *addr,
                                     bool accept_loss, struct node_vacancy *ret_vacancy);

/* A token for one more device of the node with these addresses. The vacancy has the addresses of
 * the node with the next port that is free; NULL if none is. The exit code. */
must_check int node_invite_device(const char *addrs, struct node_vacancy *ret_vacancy);

/* What a cluster says of one of its servers. */
struct node_standing {
    struct format_uuid cluster;
    uint32_t host;         /* 0: it has been removed */
    uint32_t other_hosts;  /* how many there are */
    bool further;          /* what was asked about is not the first device of its host */
    bool needed;           /* it is not drained */
    const char *neighbour; /* the name of another one on this machine, or NULL */
};
/* Ask the cluster at addrs about a target. 0: the one that has the first of these addresses.
 * cluster: only its servers count; NULL: any. The exit code. */
must_check int node_ask_standing(const char *addrs, const struct format_uuid *cluster,
                                 uint32_t target, struct node_standing *ret_standing);
/* As claudefs node drain --undo, for each node and device whose drain is not complete. The exit
 * code, and how many these were. */
must_check int node_undo_drains(const struct command_line *line, uint32_t *ret_count);
/* As claudefs node remove. The exit code. */
must_check int node_remove(const char *addrs, const struct node_standing *standing);

#endif
