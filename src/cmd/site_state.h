/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SITE_STATE_H
#define CFS_CMD_SITE_STATE_H

/* The state of two sites for people: what claudefs status, site status and the metrics share. */

#include "site/admin.h"

struct json_t;

enum site_line {
    SITE_LINE_NONE, /* there is no other site, or nobody has asked */
    SITE_LINE_UP,
    SITE_LINE_DOWN,
    SITE_LINE_UNKNOWN, /* this site's own servers did not answer */
    SITE_LINE_PAUSED,
    SITE_LINE_CLOSED,
    SITE_LINE_SEEDS,
    SITE_LINE_ALONE,
};

/* What waits to travel one way. */
struct site_way {
    uint64_t bytes;
    uint64_t inodes;
    uint64_t ns; /* for which the oldest change has waited */
    bool known;  /* else there may be more */
};

/* It has no pointers. All zero: there is no other site. */
struct site_summary {
    enum site_line line;
    bool there;  /* the other site is the reason for that state */
    bool silent; /* this site's own servers did not answer, whatever `line` says */
    struct site_way out;
    struct site_way in;
    uint64_t conflicts;
    uint64_t wall_ns;
    struct wire_site_state_rep rep;
    struct map_site_settings settings;
};

/* Ask the cluster, which may have no other site. It cannot fail: silence is a state. End ret_state
 * with site_state_fini. */
may_yield void site_summary_ask(struct client *client, uint64_t deadline_ns,
                                struct site_summary *ret_summary, struct site_state *ret_state);
/* The share of one volume in a way. root: its directory. */
struct site_way site_way_of(const struct site_summary *summary, const struct site_way *whole,
                            const struct site_lag *lag, uint64_t root);

/* Has the other site answered just now? */
bool site_summary_is_heard(const struct site_summary *summary);
/* "line up", "paused by the other site". */
const char *site_line_text(const struct site_summary *summary);
/* "0 B", "1.5 MiB, 3.0 s", "unknown". */
const char *site_way_text(const struct site_way *way);
/* Lines for standard output. */
void site_settings_print(const struct map_site_settings *settings);
/* The caller owns these. The summary has no path, and is null without another site. */
struct json_t *site_way_json(const struct site_way *way);
struct json_t *site_summary_json(const struct site_summary *summary);
struct json_t *site_settings_json(const struct map_site_settings *settings);

#endif
