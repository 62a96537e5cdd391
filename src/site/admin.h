/* SPDX-License-Identifier: MIT */
#ifndef CFS_SITE_ADMIN_H
#define CFS_SITE_ADMIN_H

/* What administrators do with two sites. All functions: -EPERM: our key is no administrator's;
 * -ERR_TIMED_OUT. Limits, schedule, pause, numbers of users and the hook are plain settings:
 * map_client_set_site. */

#include "client/client.h"
#include "format/wire_site.h"

#define SITE_INVITED_NS (3600 * NS_PER_S)
#define SITE_ADMIN_NS   (10 * NS_PER_S) /* for a change of the map */

struct site_invitation {
    struct format_uuid cluster;
    uint64_t secret[2];
    uint8_t print[KEY_PRINT_BYTES]; /* of the cluster's authority */
    uint32_t after;                 /* as in wire_site_join_req */
    uint64_t asker; /* not in the token: who joins sets a secret, the same each time that he asks */
};
/* Let one other cluster join, within SITE_INVITED_NS. After a failover, it takes the place of the
 * site that is gone (X4 of map/site.c). -EEXIST: there is another site;
 * -ENOSPC: there have been too many. */
may_yield must_check int site_invite(struct map_client *map, uint64_t deadline_ns,
                                     struct site_invitation *ret_invitation);
/* The site that has joined cannot do so again (X5 in map/site.c). As map_client_set_site. */
may_yield must_check int site_end_invitation(struct map_client *map, uint64_t deadline_ns);
/* Make the client's cluster the other site of the one that has invited it, and which is reached at
 * these addresses (1 to MAP_SITE_ADDRS_MAX). May be repeated by the same asker.
 * -ENOTEMPTY: this cluster has files; -EEXIST: it has another site; -EINVAL: it has made the
 * invitation itself; -EACCES: the invitation is wrong or too old; -EALREADY: it was used;
 * -EKEYREJECTED: another cluster is at that address; -ENOSPC; errors of connecting. */
may_yield must_check int site_join(struct client *client, const struct site_invitation *invitation,
                                   const struct net_addr *addrs, uint32_t addr_count,
                                   uint64_t deadline_ns);
/* MAP_SITE_ALONE: the other site is gone; all volumes may be changed here. MAP_SITE_PAIRED: it is
 * back after all. MAP_SITE_NONE: forget it; its key does not count any more, and changes are not
 * noted. -ENOENT: there is no other site. */
may_yield must_check int site_set_state(struct client *client, enum map_site_state state,
                                        uint64_t deadline_ns);
/* Change MAP_VOLUME_SEND on this site only. Mounts first send what they may not send afterwards.
 * Errors as below. */
may_yield must_check int site_set_send_here(struct client *client, uint32_t volume,
                                            enum map_send send, uint64_t deadline_ns);
/* Change MAP_VOLUME_SEND or MAP_VOLUME_LOCKS of a volume, on both sites. -EINVAL: volume 0 is
 * always sent; errors of map_client_set_volume. */
may_yield must_check int site_set_volume(struct client *client, uint32_t volume,
                                         enum map_volume_setting setting, uint32_t value,
                                         uint64_t deadline_ns);

/* What one site lacks of the other, by volume. */
struct site_lag {
    struct wire_feed_sum *sums; /* ascending by root */
    uint32_t count;
    bool partial; /* there is more than could be counted */
};
struct site_state {
    struct site_lag out;
    struct site_lag in; /* as of line.lag_age_ns ago */
    uint64_t conflicts; /* reports that nobody has dropped */
    uint32_t node;      /* that has the line, or had it last; 0: none has had it */
    /* If that node does not answer: line_error says why, and the other site has never spoken. */
    struct wire_site_state_rep line;
};
/* For anybody who may ask for the status; a key for one volume sees only that in `out`. It reads
 * all feeds. End ret_state with site_state_fini in any case. -EIO: a group did not answer in
 * time. */
may_yield must_check int site_ask_state(struct client *client, uint64_t deadline_ns,
                                        struct site_state *ret_state);
void site_state_fini(struct site_state *state);

/* A name of something that the other site may lack. */
struct site_unsent {
    uint64_t ino;
    const char *path; /* any bytes; NULL: it cannot be told */
    bool is_removed;  /* the inode has lost this name; else it is new or changed */
};
/* Call fn for each, by directories. It takes memory for all of them. Errors of the client. */
may_yield must_check int site_list_unsent(struct client *client,
                                          void (*fn)(void *context, const struct site_unsent *),
                                          void *context);
/* One path of an inode. -ENOENT: none was found; -ENAMETOOLONG; errors of the client. */
may_yield must_check int site_path_of(struct client *client, uint64_t ino, char *path,
                                      uint32_t room);

/* Only `out`, `conflicts` and `node` of site_ask_state. */
may_yield must_check int site_sum_feeds(struct client *client, uint64_t deadline_ns,
                                        struct site_state *ret_state);
/* Add struct wire_feed_sum[] from the wire. 0, -ERR_CORRUPT_WIRE. */
must_check int site_lag_add(struct site_lag *lag, struct slice sums);
/* Why nothing travels at that time, as far as this site's map says. */
enum wire_site_rest site_rest_at(const struct map_view *view, uint64_t wall_ns);

#endif
