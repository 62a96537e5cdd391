/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_STATUS_INTERNAL_H
#define CFS_CMD_STATUS_INTERNAL_H

#include "cmd/demo_dir.h"
#include "cmd/session.h"
#include "cmd/site_state.h"
#include "cmd/status.h"
#include "format/wire_map.h"
#include "format/wire_status.h"
#include "net/rpc.h"

struct json_t;

enum { STATUS_NODES_MAX = MAP_NODES_MAX, STATUS_REASONS_MAX = 16, STATUS_ROWS_MAX = 1024 };

/* One reactor of a node: what the map calls a node. */
struct status_target {
    uint32_t id;
    uint32_t host; /* 0: its device has been replaced, so it is no part of a node */
    char addr[NET_ADDR_TEXT_MAX];
    const char *state; /* as below */
    bool answered;
    bool up; /* the map says so */
    bool voter;
    bool leaving;    /* as the operator wants */
    bool dense;      /* for packed files alone */
    uint32_t level;  /* as in struct map_node */
    bool holds_back; /* the next format level */
    uint32_t groups;
    uint32_t primaries;
    struct wire_status_rep reply; /* only size_bytes if it did not answer */
    struct slice samples;         /* if they were asked for; they lie in the answers */
};

/* What people call a node: a process, all its targets together. */
struct status_node {
    uint32_t id; /* host */
    char name[MAP_NAME_BYTES];
    char rack[MAP_NAME_BYTES]; /* "": not said */
    char addr[NET_ADDR_TEXT_MAX];
    char other_addr[NET_ADDR_TEXT_MAX]; /* "": it has none */
    /* That of the worst: up, joining, new, drains, drained, silent, down, removed. */
    const char *state;
    const char *note; /* NULL, or what to do about its state, */
    const char *fix;  /* and NULL, or the command that the note leads to */
    bool answered;    /* one of them did */
    bool voter;
    bool leaving;
    struct wire_status_rep reply; /* sums; zero if none answered */
};

struct status_job {
    uint32_t node; /* host that catches up */
    struct wire_status_group group;
};

/* A copy of a group that cannot apply its next record. */
struct status_halt {
    uint32_t node; /* host */
    struct wire_status_group group;
};

struct status_protect {
    uint64_t full_bytes;
    uint64_t degraded_bytes;
    uint64_t lost_bytes;
    uint32_t full_groups;
    uint32_t degraded_groups;
    uint32_t lost_groups;
};

/* Files that rested for a while, on all nodes. */
struct status_packs {
    uint64_t packs;
    uint64_t packed_bytes; /* of files, and */
    uint64_t cell_bytes;   /* what they take on disks */
    uint64_t equal_bytes;  /* of packed_bytes: they take nothing, since others are the same */
    uint64_t missing;      /* cells, */
    uint64_t homeless;     /* and those of them for which too few nodes are up: */
    uint32_t hosts_needed; /* so many would do */
    uint64_t uncounted;    /* groups whose packs these numbers lack: new primaries look soon */
    uint64_t away;         /* packs that cannot be read now */
    uint64_t away_bytes;   /* of files, in these */
    const char *files[16]; /* some of these */
    uint32_t file_count;
};

/* All that is known at one moment. */
struct status_view {
    const char *addresses;
    bool nameless; /* anybody may see it: it has no paths, and no texts of a bucket's errors */
    bool has_map;
    struct map_header map;
    uint32_t leader;    /* host */
    uint32_t voters;    /* targets, */
    uint32_t voters_up; /* and those of them that serve */
    uint32_t wanted_copies;
    struct status_node nodes[STATUS_NODES_MAX];
    uint32_t node_count;
    struct status_target targets[STATUS_NODES_MAX];
    uint32_t target_count;
    struct status_job jobs[STATUS_ROWS_MAX];
    uint32_t job_count;
    struct status_halt halts[STATUS_ROWS_MAX];
    uint32_t halt_count;
    struct wire_status_client clients[STATUS_ROWS_MAX];
    uint32_t client_count;
    struct status_protect protect;
    struct status_packs packs;
    struct wire_status_tier tier; /* of all targets, with the newest error */
    struct site_summary site;
    enum status_health health;
    const char *reasons[STATUS_REASONS_MAX];
    const char *codes[STATUS_REASONS_MAX]; /* of the reasons */
    enum status_health levels[STATUS_REASONS_MAX];
    uint32_t reason_count;
};

/* One question to one address. */
struct status_question {
    struct net_addr addr;
    struct rpc_call call; /* the asker ends it with rpc_call_fini */
    int result;
};
/* Ask all at once. A call without a deadline gets one of less than a second. */
may_yield void status_ask_all(struct rpc *rpc, struct status_question *all, uint32_t count);
/* The answer to a question of type STATUS. The slices lie in the call. False: there is none. */
must_check bool status_answer(const struct status_question *question,
                              struct wire_status_rep *ret_reply, struct slice *ret_tail,
                              struct slice *ret_samples);

/* What a cluster has said, before anything is made of it. */
struct status_answers {
    const struct session_seeds *seeds; /* borrowed */
    bool samples;                      /* in: ask for them, too */
    bool nameless;                     /* in: as in the view */
    bool patient; /* in: wait for slow nodes, and say so on stderr. Not for what repeats itself */
    int refused;  /* why our key does not count; else 0 */
    struct map_view *map;            /* NULL: no seed has one */
    uint32_t leader;                 /* target */
    struct status_question *targets; /* in the map's order */
    /* in: where the client is kept that asks about the other site. It is made when there is one,
     * and lives as long as the reactor. NULL: do not ask. */
    struct client **client;
    struct site_summary site;
};
/* The two halves of status_gather. One ask at a time may use an rpc. The judgement does not yield,
 * so a caller can have its texts (report_text) made on a heap of its own. */
may_yield void status_ask(struct rpc *rpc, struct status_answers *answers);
void status_judge(const struct status_answers *answers, struct status_view *ret_view);
void status_answers_fini(struct status_answers *answers);

/* Ask all nodes. Always fills ret_view; a cluster that does not answer is a status too.
 * client: as in struct status_answers. */
may_yield void status_gather(const struct session_seeds *seeds, struct client **client,
                             struct status_view *ret_view);
/* code: a literal, with a row in explain_table.h. */
void status_add_reason(struct status_view *view, enum status_health health, const char *code,
                       const char *text);
/* Count the voters among the targets, and say if the map has no leader. */
void status_leader_judge(struct status_view *view);
/* Take what a target says of packs. tail: of its answer, from the start. */
void status_packs_add(struct status_view *view, const struct status_target *target,
                      struct reader *tail);
void status_packs_judge(struct status_view *view);
/* The same for the tier, whose part of the tail follows. */
void status_tier_add(struct status_view *view, struct reader *tail);
struct map_view;
void status_tier_judge(struct status_view *view, const struct map_view *map);
void status_tier_print(const struct status_view *view);
struct json_t *status_tier_json(const struct status_view *view);
/* The same for the other site, which is asked for by itself, once answers has a map. */
may_yield void status_site_ask(struct rpc *rpc, struct status_answers *answers);
void status_site_judge(struct status_view *view);
void status_site_print(const struct status_view *view);
void status_site_metrics(const struct status_view *view, struct writer *samples);
/* Lines only if a client has asked for a fabric. */
void status_fabric_print(const struct status_view *view);
struct json_t *status_fabric_json(const struct status_view *view);
/* What a line about a job begins with. *any: there was one before. */
const char *status_job_head(bool *any);
/* What is being done about packs: lines of the text, and elements of the list of jobs. */
void status_packs_print_jobs(const struct status_view *view, bool *any);
void status_packs_json_jobs(const struct status_view *view, struct json_t *list);
/* Name the device of a node that is not up, and how to replace it. */
void status_device_judge(struct status_view *view, struct status_node *node);
/* Add what the server in dir knows of its devices. NULL: the server of this machine. */
void status_device_add_server(struct status_view *view, const char *dir);
/* The address of a target's page, on its machine. NULL: it has none. */
const char *status_page_url(const struct wire_status_rep *reply);
/* The line that names a page: one of this machine, if there is one. */
void status_page_print(const struct status_view *view);
/* Append the samples of the cluster (format/metric.h). */
void status_metrics(const struct status_view *view, struct writer *samples);
/* Add what the pid files of a demo know. */
void status_add_demo(struct status_view *view, const struct demo *demo);
void status_print_text(const struct status_view *view);
void status_print_json(const struct status_view *view);
/* What that prints. The caller owns it. */
struct json_t *status_json(const struct status_view *view);

#endif
