/* SPDX-License-Identifier: MIT */
#ifndef CFS_SITE_SITE_H
#define CFS_SITE_SITE_H

/* A node's share in keeping two sites equal (theory in site.c). It costs nothing until the cluster
 * has another site, and this node has the line to it. */

#include "map/map.h"
#include "site/report.h"

struct site;

struct site_options {
    struct rpc *rpc; /* the node's, as is map; both outlive the service */
    struct map_client *map;
    struct map_lease *lease;
    const char *authority;
    uint64_t memory_bytes; /* of the node */
    /* A conflict has happened, here or on the other site. hook: the program that the administrator
     * has named, or "". volume: the path of the volume. All is borrowed. Must not wait. May be
     * NULL. */
    void (*conflict)(void *context, const char *hook, const char *volume,
                     const struct site_report *report);
    void *context;
};

/* Register the SITE_ requests. Call it before the node listens. */
struct site *site_start(const struct site_options *options);
/* The node has a new map. */
void site_map_changed(struct site *site);

struct site_stats {
    uint64_t sent_bytes; /* on the line, since the start */
    uint64_t received_bytes;
    uint64_t merged;    /* offers */
    uint64_t conflicts; /* that were reported here, or whose reports have come */
};
const struct site_stats *site_stats(const struct site *site);

#endif
