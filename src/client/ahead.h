/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_AHEAD_H
#define CFS_CLIENT_AHEAD_H

/* Names that are asked for before a program wants them (theory in ahead.c). */

#include "format/wire_meta.h"

struct client;
struct client_cred;
struct client_place;

/* Answer a LOOKUP from what was read ahead, now or earlier. False: ask a server. */
may_yield bool ahead_find(struct client *client, const struct client_cred *cred,
                          const struct client_place *place, struct wire_attr *ret_attr);
/* A server had to be asked, and has found the name. */
void ahead_missed(struct client *client, const struct client_cred *cred,
                  const struct client_place *place, const struct wire_attr *attr);
/* The attributes of many inodes, with one request to each group, all at once. ino is 0 in those
 * that a server would have had to wait for, or whose server is silent. */
may_yield void client_attrs_at_hand(struct client *client, const uint64_t *inos, uint32_t count,
                                    struct wire_attr *ret_attrs);

#endif
