/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MONITOR_H
#define CFS_CMD_MONITOR_H

/* What servers and mounts show by HTTP: /metrics, and on servers the page (theory in monitor.c). */

#include "cmd/command.h"
#include "env/net_addr.h"

/* Where to serve. All zero: at a free port of 127.0.0.1. */
struct monitor_place {
    bool off;
    struct net_addr addr;
};
/* "off", "PORT" (of 127.0.0.1), or "HOST:PORT". */
must_check bool monitor_place_parse(const char *text, struct monitor_place *ret_place);

struct monitor_options {
    struct monitor_place page;    /* the page and /metrics; always on 127.0.0.1 */
    struct monitor_place metrics; /* /metrics alone; never chosen by itself */
};
/* --page and --metrics. False after having told the user what is wrong. */
must_check bool monitor_options(const struct command_line *line,
                                struct monitor_options *ret_options);

/* All serve on the running reactor until the process ends, and borrow their arguments for so long.
 * They cannot fail: if a port is taken, they log it and try again from time to time.
 *
 * node: the first target of the process, which runs on this reactor. */
struct node;
void monitor_server(struct node *node, uint32_t reactors, const struct monitor_options *options);
/* A process with one reactor, whose samples all have this label. */
struct writer;
struct monitor_source {
    const char *label;
    const char *value;
    void (*put)(const void *context, struct writer *samples);
    const void *context;
};
struct monitor *monitor_process(const struct monitor_source *source,
                                const struct monitor_place *place);
struct fuse_keep;
struct monitor *monitor_mount(const struct fuse_keep *keep, const char *path,
                              const struct monitor_place *place);
/* "http://127.0.0.1:17500/metrics"; "" while nothing is served. */
const char *monitor_url(const struct monitor *monitor);

#endif
