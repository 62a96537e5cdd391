/* SPDX-License-Identifier: MIT */
#ifndef CFS_GROUP_GROUP_INTERNAL_H
#define CFS_GROUP_GROUP_INTERNAL_H

#include "base/htable.h"
#include "format/disk_group.h"
#include "format/wire_group.h"
#include "format/wire_map.h"
#include "group/group.h"
#include "group/job.h"
#include "group/log.h"
#include "group/overlay.h"

enum {
    GROUP_WINDOW_RECORDS_MAX = 1024,   /* prepared, not yet applied */
    GROUP_WINDOW_BYTES_MAX = 64 << 20, /* of their data */
    GROUP_PREPARES_IN_FLIGHT_MAX = 16, /* messages to one member of one group */
    GROUP_PREPARE_TAIL_MAX = 96 << 10,
    GROUP_LOG_BYTES_MIN = 64 << 10, /* kept for catch-up in any case */
    GROUP_INSTALL_TAIL_MAX = 64 << 10,
    GROUP_INSTALL_DATA_MAX = 1 << 20,
    GROUP_HELD_MAX = 4096,                 /* rows of a RECONCILE reply */
    GROUP_JOIN_LAG_BYTES_MAX = 128 << 20,  /* log kept for a joining member; then it starts over */
    GROUP_MEMBER_RESERVE_BYTES = 32 << 20, /* a member with less room takes no new data */
};
#define GROUP_PREPARE_TIMEOUT_NS (2500 * NS_PER_MS)
#define GROUP_SILENCE_NS         (2 * NS_PER_S) /* a member this long without progress is dropped */
#define GROUP_RETRY_NS           (20 * NS_PER_MS)
#define GROUP_FULL_RETRY_NS      (200 * NS_PER_MS) /* of a member that had no place */
#define GROUP_COMMIT_PUSH_NS     (50 * NS_PER_MS)
#define GROUP_SPACE_NEWS_NS      (100 * NS_PER_MS) /* how long "full" is believed */
#define GROUP_REFUSED_NS         (2 * NS_PER_S)    /* for so long it counts */
#define GROUP_SPACE_ASK_NS       (1 * NS_PER_S)

/* ---- replica -------------------------------------------------------------------------------- */

enum group_role {
    ROLE_NONE,       /* not a member (any more) */
    ROLE_MEMBER,     /* in sync, follows the primary */
    ROLE_JOINING,    /* catching up */
    ROLE_RECOVERING, /* primary of this epoch, makes members equal first */
    ROLE_PRIMARY,    /* serves */
};

/* What this node knows of another node, from the messages of all groups. With many groups, the last
 * answer in one group may be too old to show that the device is full. */
struct peer {
    struct htable_node node;
    uint32_t id;
    uint64_t incarnation;
    uint64_t free_bytes; /* on its device, as last told; UINT64_MAX: not yet */
    uint64_t told_ns;
    struct waitq news;
};

/* What the primary knows of another member. */
struct member {
    struct group *group;
    struct peer *peer;
    uint32_t node;
    uint32_t state; /* enum map_member_state */
    struct net_addr addr;
    uint64_t incarnation;
    uint64_t held_seq; /* acknowledged */
    uint64_t sent_seq;
    uint64_t asked_seq; /* the newest it was ever sent, in this epoch */
    uint64_t commit_sent_seq;
    uint64_t progress_ns; /* when it last acknowledged, or had nothing to */
    uint64_t retry_ns;    /* no sending before */
    uint32_t in_flight;
    bool reconciled; /* its log is a prefix of ours: may be sent to */
    bool counted;    /* commits wait for it */
    bool flushed;    /* so do fsyncs: in sync, or its disk has been seen to work */
    bool promoting;
    bool dropping;
    uint32_t scan; /* number of the scan under way, 0: none; another number ends its fiber */
};

struct group {
    struct htable_node node;
    struct group_host *host;
    uint32_t id;
    enum map_group_kind kind;
    uint32_t epoch;
    uint32_t primary; /* in this epoch; 0: none */
    enum group_role role;
    bool valid;
    bool valid_unflushed;      /* of a new group: the device does not have that yet */
    bool scanning;             /* receiving INSTALLs */
    bool has_turn;             /* for a scan (join.c) */
    bool applying;             /* the apply fiber runs */
    bool joining_runs;         /* the join fiber runs */
    bool halt_runs;            /* the halt fiber runs */
    uint32_t serving_epoch;    /* for which the content's serving hook runs, and may append; or 0 */
    uint64_t halted_seq;       /* the record that could not be applied (halt.c); 0: none */
    int halted_error;          /* why */
    uint64_t skip_seq;         /* to be left out when the next epoch begins */
    uint32_t recover_epoch;    /* of the newest recover_fiber */
    uint32_t reconciled_epoch; /* member: in which a primary last told where the log ends */
    uint32_t unsteady_epoch;   /* primary: in which it last asked for another in-sync set */
    uint64_t install_ns;       /* scanning: when the last INSTALL came */
    uint32_t scan_number;
    uint32_t reign;      /* counts how often this replica ceased to be primary */
    uint32_t jump_count; /* scans begun here, ever: a chunk of an earlier one is void */
    uint64_t applied_seq;
    uint32_t applied_epoch;
    uint64_t commit_seq;
    uint64_t apply_limit; /* scanning: records above wait for their chunk */
    uint64_t written_seq; /* lone member: records handed to the device */
    uint64_t durable_seq; /* on all in-sync members' media, as far as known */
    uint32_t early_epoch; /* in which the early round of flush.c has begun; 0: none runs */
    uint64_t last_lsn;
    uint64_t window_bytes;
    struct group_log log;
    struct overlay overlay;
    struct disk_group_epoch history[DISK_GROUP_HISTORY_MAX];
    uint32_t history_count;
    struct member members[MAP_MEMBERS_MAX]; /* others than us */
    uint32_t member_count;
    uint32_t in_sync_count;      /* with us */
    struct list applied_waiters; /* of group_await_applied, by the record that they wait for */
    struct waitq room_waitq;
    struct waitq state_waitq; /* commit, role or epoch changed */
    struct fiber_mutex flush_mutex;
    struct fiber_mutex install_mutex; /* one chunk of a scan at a time */
    uint32_t install_next_bytes;      /* scanning: where the next chunk begins */
    uint8_t install_next[STORE_KEY_MAX + 1];
    struct turn_hook send_hook;
    struct timer send_timer;
    struct store_waiter written;
    bool written_armed;
    uint64_t written_target;
    void *user;
    int64_t bytes; /* of data extents, as applied */
    uint64_t catch_up_done_bytes;
    uint64_t catch_up_total_bytes; /* as the primary said when the scan began */
    uint64_t catch_up_since_ns;
};

/* Scans that this node receives (join.c). */
struct scan_turns {
    uint32_t taken;
    struct waitq waitq;
};

struct group_host {
    struct group_host_options options;
    struct rpc *rpc;
    struct map_client *map;
    struct map_lease *lease;
    uint64_t refused_ns;  /* the last request for which there was no room */
    group_watch_fn watch; /* or NULL */
    void *watch_context;
    struct htable groups;
    uint32_t group_count;
    struct htable peers; /* struct peer; never freed, as the groups */
    uint32_t min_in_sync;
    struct group_job jobs[MAP_JOBS];
    struct scan_turns scan_turns[2];         /* of metadata, and of data */
    uint32_t scan_chunks_more;               /* scan.c */
    uint8_t scratch[GROUP_PREPARE_TAIL_MAX]; /* for a PREPARE or a record; not held over yields */
};

static inline struct store *host_store(const struct group_host *host)
{
    return *host->options.store;
}
static inline const struct group_content_ops *group_ops(const struct group *group)
{
    return group->host->options.content[group->kind];
}
static inline void *group_context(const struct group *group)
{
    return group->host->options.content_context[group->kind];
}
static inline uint64_t group_last(const struct group *group)
{
    return group->log.last_seq;
}

/* host.c */
struct group *group_new(struct group_host *host, uint32_t id);
bool group_is_primary(const struct group *group); /* recovering or serving */
/* The peer entry of a node, shared by all groups here. It starts empty for a new process of the
 * node. */
struct peer *peer_of(struct group_host *host, uint32_t node, uint64_t incarnation);
void group_check(const struct group *group); /* asserts the invariants */

/* state.c: rows of GROUP_TABLE_STATE */
may_yield int group_state_load(struct group *group);
void group_state_applied(struct group *group, struct store_batch *batch, uint64_t seq,
                         uint32_t epoch);
void group_state_set_valid(struct group *group, bool valid);
/* Start over after seq, as a scan does: everything held is void. */
void group_state_jump(struct group *group, uint64_t seq, uint32_t epoch);
/* A chunk of a scan changes what is stored, though not the position. */
void group_state_installed(struct group *group, struct store_batch *batch);
/* Whether our history says that record seq was made in epoch. */
bool group_history_has(const struct group *group, uint64_t seq, uint32_t epoch);

/* access.c */
void group_log_add(struct group *group, struct group_record *record); /* takes it */
/* Only the journal gets it. Uses the host's scratch. */
void group_journal(struct group *group, const struct group_record *record);
/* Forget prepared records > seq, in the store too. */
void group_log_cut(struct group *group, uint64_t seq);

/* replicate.c: primary to members */
void group_send_soon(struct group *group);
void group_send_now(struct group *group);
/* Send a PREPARE only to get its answer. */
void member_ask(struct member *member);
/* Ask the map to remove the member. group_leave_out also waits for the map's answer. */
void member_drop(struct member *member);
may_yield void group_leave_out(struct group *group, uint32_t node);
void group_commit_advance(struct group *group);
void group_send_init(struct group *group);
/* The oldest record that some member may still have to be sent. */
uint64_t group_needed_seq(struct group *group);

/* apply.c */
may_yield int group_replay_apply(void *context, uint32_t group, uint64_t seq);
/* Apply all records held, in memory: of a store opened to be read only. Errors of the content. */
may_yield must_check int group_apply_held(struct group *group);
void group_apply_kick(struct group *group);
/* Wait until record seq is applied, or until group_wake_applied says that the role has changed. */
may_yield void group_await_applied(struct group *group, uint64_t seq);
/* Wake those who wait for records up to seq; UINT64_MAX: all. */
void group_wake_applied(struct group *group, uint64_t seq);

/* check.c: may the record enter the group's log? Of extents only the number of blocks counts. 0 or
 * -ERR_CORRUPT_WIRE. */
must_check int group_check_record(const struct group *group, enum group_record_kind kind,
                                  const struct store_log_record *record);

/* halt.c: the next record cannot be applied, because of error. */
void group_halt(struct group *group, int error);
/* What could not be applied is gone. */
void group_unhalt(struct group *group);
/* The epoch has just changed: do what the operator has asked for. */
void group_skip_in_new_epoch(struct group *group);

/* configure.c: the replica is serving primary no more. */
void group_stop_serving(struct group *group);
void group_configure(struct group *group, const struct map_group *map_group, struct map_view *view);
/* Run fn in a fiber, but not if the epoch changes before that runs: another node may have the
 * member's place in members[] then. fn looks at the epoch again whenever it has waited. */
typedef may_yield void (*member_fn)(struct member *member);
void member_spawn(const char *name, member_fn fn, struct member *member);
/* order.c: from now on in this epoch the map may name other members. */
void group_order_ends(struct group *group);
/* flush.c: the whole log, durable on all members but one (0: all). -ERR_TIMED_OUT: a disk hangs. */
may_yield must_check int group_flush_log(struct group *group, uint32_t but);
/* recover.c, join.c, scan.c, flush.c, member.c */
may_yield void recover_fiber(void *arg);
void group_reconcile_strangers(struct group *group);
/* Ask a member what it holds; the records it names are left out. Errors of the call. */
may_yield must_check int group_ask_reconcile(struct group *group, const struct member *member,
                                             struct wire_reconcile_rep *ret_reply);
/* An in-sync member asks the primary to be taken out and copied anew (join.c). */
may_yield void group_ask_copy(struct group *group);
may_yield void join_fiber(void *arg);
/* The group has a new epoch: it may not want its turn for a scan any more. */
void group_wake_turns(struct group *group);
may_yield void leave_fiber(void *arg); /* leave.c */
/* A range of keys whose rows are being deleted: from here on there may be some. */
struct group_wipe {
    struct slice to;
    uint32_t from_bytes;
    uint8_t from[STORE_KEY_MAX + 1];
};
void group_wipe_init(struct group_wipe *wipe, struct slice from, struct slice to);
/* Delete the next rows of the content in the range, and their extents; none, if the epoch changes
 * meanwhile. 1: there may be more; 0: none left; -ERR_FENCED or errors of store_get. */
may_yield must_check int group_wipe_some(struct group *group, struct group_wipe *wipe);
void member_promote(struct member *member);
void member_scan_start(struct member *member);
/* Tables of the content, [first, end): what a scan copies, and who leaves deletes. */
enum { SCAN_FIRST_TABLE = 0x10, SCAN_END_TABLE = 0xf0 };
/* Bounds of INSTALL's tail (scan.c writes, install.c reads). */
struct install_pair {
    uint16_t key_bytes;
    uint16_t value_bytes;
    uint32_t data_bytes;
};
void serve_prepare(void *service, struct rpc_request *request);
void serve_reconcile(void *service, struct rpc_request *request);
void serve_catch_up(void *service, struct rpc_request *request);
may_yield void serve_install(void *service, struct rpc_request *request);
may_yield void serve_group_flush(void *service, struct rpc_request *request);
may_yield void serve_group_skip(void *service, struct rpc_request *request);
/* The replica addressed by a request, if the epochs agree; else answers it and gives NULL. */
struct group *request_group(struct group_host *host, struct rpc_request *request);
/* The same for what only the group's primary may ask. */
struct group *request_of_primary(struct group_host *host, struct rpc_request *request);

#endif
