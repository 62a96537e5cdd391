/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_META_INTERNAL_H
#define CFS_META_META_INTERNAL_H

/* State of the service and of a group that it serves. */

#include "base/htable.h"
#include "base/list.h"
#include "base/random.h"
#include "base/siphash.h"
#include "data/data.h"
#include "data/snapshots.h"
#include "meta/claim.h"
#include "meta/key.h"
#include "meta/lease.h"
#include "meta/meta.h"
#include "meta/pins.h"
#include "meta/splitter.h"
#include "meta/usage.h"

enum {
    META_LOCK_QUEUES = 64,
    META_INO_RESERVE = 1 << 24, /* file inode numbers reserved by one row */
    META_INO_FIRST = 16,
    META_LEAVERS = 1024,
    META_RECALLED_DIRS = 4096,
};
#define META_OP_PATIENCE_NS    (9 * NS_PER_S) /* then -ERR_BUSY: the client asks again */
#define META_LOCK_PATIENCE_NS  (200 * NS_PER_MS)
#define META_PEER_LOCK_WAIT_MS 150
#define META_PEER_PATIENCE_NS  (3 * NS_PER_S)
#define META_PART_LOCK_TTL_NS  (6 * NS_PER_S)  /* locks of a silent coordinator */
#define META_PART_DOUBT_NS     (1 * NS_PER_S)  /* prepared and not told: ask */
#define META_REOPEN_GRACE_NS   (10 * NS_PER_S) /* as long as a session lives without connections */
#define META_SESSION_GRACE_NS  (10 * NS_PER_S)
#define META_DATA_PATIENCE_NS  (8 * NS_PER_S)
#define META_REPLAY_TTL_NS     (3600 * NS_PER_S) /* a session silent for so long repeats nothing */
#define LEASE_MARGIN_NS        (150 * NS_PER_MS) /* a lease ends earlier on its holder's clock */
#define LEASE_REST_NS          (2 * NS_PER_S)

/* A session that lost its last connection to this process. Another one may displace it. */
struct meta_leaver {
    uint64_t session;
    uint64_t at_ns;
};

/* A session that this process has granted no write lease and no directory since a time. */
struct meta_fenced {
    uint64_t session;
    uint64_t since_ns;
    bool settled; /* a fence is, that was asked for after that time */
};

struct meta_service {
    struct rpc *rpc;
    struct group_host *host;
    struct map_client *map;
    struct map_asker asker;
    struct siphash_key secret; /* signs capabilities */
    struct htable sessions;    /* struct meta_session */
    struct leases leases;      /* of all groups */
    struct meta_pins pins;
    struct walk_guess *guesses; /* op_walk.c; or NULL */
    struct open_dir *open_dirs; /* ancestor.c; or NULL */
    struct meta_leaver leavers[META_LEAVERS];
    struct meta_fenced fenced[META_LEAVERS];
    uint64_t recalled_dirs[META_RECALLED_DIRS]; /* by hash: not delegated before that time */
    struct fiber_mutex move_mutex;              /* one file moves at a time */
    uint64_t flushed_until_ns; /* clients keep nothing back before that (snapshot.c) */
    uint32_t trashes;          /* groups with something in the trash, perhaps */
    uint64_t feed_news;        /* counts what comes into the feeds of all groups (feed.c), */
    struct waitq feed_wait;    /* and has grown */
    struct fiber_mutex snapshot_mutex; /* one snapshot is taken or removed at a time */
    struct fiber_mutex lock_slices;    /* H6 in range_held.c */
    struct split_rules split_rules;
    struct shard_routes routes; /* for the second name of a rename (shard.c) */
};

/* Of a group (delegation.c). */
struct delegations {
    struct htable dirs;
    struct htable delegates;
    struct list inherited;     /* delegates of the last primary */
    uint64_t ends;             /* counts those that have ended */
    struct waitq ended;        /* a delegation has, or a recall */
    struct fiber_mutex naming; /* rows of delegates are written one after the other */
};

/* A group while it is served here: from the serving hook to ceased. A fiber with a reference may
 * still use it after that; dead is set then. */
struct meta_group {
    struct meta_service *service;
    struct group *group;
    uint32_t id;
    uint32_t refs;
    bool dead;
    bool loaded; /* snapshots, usage and prepared locks are in memory: transactions may begin */
    bool root_missing;
    uint64_t gone_change; /* the highest change number of an inode that this primary has deleted */

    struct htable locks; /* struct meta_lock */
    uint32_t prepared_count;
    struct waitq lock_queues[META_LOCK_QUEUES];

    uint64_t txn_number;
    uint64_t order;      /* the last one of meta_next_order */
    bool asks_epoch;     /* a fiber does, since the orders of this one run out */
    struct list running; /* struct meta_txn that have participants and are not decided */
    struct htable parts; /* struct meta_part: our share in others' transactions */
    struct list settled; /* struct meta_decided whose row is to be removed */
    uint32_t settled_count;
    bool forgetting; /* a fiber removes some of them */
    bool moving;     /* a fiber has files moved (mover.c) */

    struct snapshots snapshots; /* that the group knows (past.c) */
    struct snapshot_hold hold;  /* changes wait (take.c), */
    uint32_t changing;          /* and so many have begun before */
    struct waitq changed;       /* one of them has ended */
    struct snapshot_id taken;   /* the one that is being taken from here; 0: none */
    struct waitq schedule_wait; /* a schedule has changed (schedule.c) */
    bool schedule_changed;
    bool scheduling;    /* a fiber looks after schedules */
    bool tidying;       /* a fiber has groups forget others (snapshot.c), */
    bool tidies_again;  /* and there are more */
    bool sweeping_past; /* a fiber removes what no snapshot sees, */
    bool sweeps_again;  /* and there is more */

    struct fiber_mutex clone_mutex; /* inodes of clones are made one after the other (clone.c) */
    struct list fillings;           /* struct clone_filling */
    uint32_t clones_gone;           /* so many have been removed, and left nothing here */
    bool tidying_clones;            /* a fiber looks after that */
    struct waitq filled;            /* one of them is done */

    struct splitter splitter;

    bool sweeping_trash; /* a fiber looks after what was removed (trash.c), */
    bool trash_is_new;   /* and there may be something that it has not seen */

    struct disk_applier applier; /* who brings the changes of the other site (feed.c) */
    uint64_t looked_stamp;       /* it has not seen inodes that were made later */
    uint64_t feed_news;          /* of the service, when the feed grew last */
    uint64_t feed_grown;         /* rows since the last sweep, */
    uint64_t feed_swept;         /* which read so many */
    bool sweeping_feed;

    uint64_t since_ns;                  /* served here */
    struct htable lessees;              /* struct meta_lessee (stranger.c) */
    uint64_t strangers_ns;              /* until then, another primary's leases may go on: */
    uint32_t strangers;                 /* those of so many sessions, */
    uint64_t stranger;                  /* of which this is one */
    bool strangers_told;                /* of their reads (accessed.c) */
    struct fiber_mutex strangers_mutex; /* held while they are asked for that */
    struct random random;
    struct usages usages;   /* what there is after the last record (usage.c), */
    struct dues dues;       /* what directories have not heard of (below.c) */
    bool telling;           /* a fiber tells them */
    bool has_limits;        /* some account has (quota.c) */
    struct htable accounts; /* and who may have how much of it (quota.c) */
    struct htable pots;
    uint64_t ino_next;
    uint64_t ino_limit;
    struct fiber_mutex ino_mutex;

    struct delegations delegations;
    struct list recalls;          /* of leases, under way (recall.c) */
    struct list rivals;           /* changes that wait for leases (rival.c), */
    struct waitq rival_gone;      /* and one has ended */
    struct list notings;          /* reads that wait for their time of access (accessed.c), */
    struct waitq noted;           /* and one has it */
    struct htable opened;         /* inodes that are open (open.c), */
    struct htable openers;        /* by which sessions, */
    struct htable opens;          /* and how */
    struct siphash_key open_key;  /* for the hashes of the last two */
    struct htable writer_recalls; /* struct writer_recall */
    struct claims claims;         /* of those who share write leases */
    struct htable replays;        /* struct meta_replay */
    struct htable callers;        /* struct meta_caller */
    uint64_t returns; /* counts sessions that asked again after they had counted as silent */
    struct timer purge_timer;
    struct range_waits waits; /* for file locks (range_row.c) */
    struct list wakers;       /* struct waker, in a round of these */
    struct timer late_timer;  /* armed while some of these are called */
    uint32_t getlocks;        /* under way (L10 in range_row.c) */
    int64_t lock_debt;        /* L11 */
    struct htable absent;     /* sessions that have ended, and whose locks last */
    struct timer absent_timer;
    bool sweeping; /* a fiber removes those that are left */
    bool sweep_wanted;
    struct list orphans;         /* struct meta_orphan */
    struct list open_orphans;    /* those that the reaper has found open */
    struct list untold_orphans;  /* those of which mounts are about to hear (pins.c) */
    struct htable orphan_inodes; /* all by inode number */
    uint64_t orphan_rounds;      /* in which deletions were marked durably (orphan.c) */
    struct fiber_mutex orphan_mutex;
    uint32_t reapers;        /* fibers at work */
    uint64_t grace_until_ns; /* see meta_grace_end_ns */
};

struct meta_group *meta_group_get(struct meta_group *mg);
void meta_group_put(struct meta_group *mg);

/* Numbers truncations and the steward's messages in the order in which they begin. A later primary
 * has a greater epoch. What a former primary still begins has the lowest orders. An epoch has 2^32
 * of them. When half are used, the group gets a new epoch. */
uint64_t meta_next_order(struct meta_group *mg);
/* The same for a change of data. The caller keeps its reference to mg until that has ended. */
struct data_order meta_data_order(struct meta_group *mg);

/* The group that serves an inode. -ERR_STALE_MAP: no map yet. */
must_check int meta_group_of_ino(const struct meta_service *service, uint64_t ino,
                                 uint32_t *ret_group);

/* The present life of that group: its number of cold starts. */
uint32_t meta_life(const struct meta_service *service, uint64_t ino);

/* Say in the row's flags who may change it now: DISK_INODE_NOTED. applies: the applier reads it. */
void meta_note_fixed(const struct meta_service *service, bool applies, struct disk_inode *row);

/* The state of a group that is served here. Errors as group_find_serving. */
must_check int meta_find_serving(struct meta_service *service, uint32_t group, uint32_t epoch,
                                 bool for_write, struct meta_group **ret_mg);

/* Append changes to the group's log, waiting for room if need be. Fails with -ERR_NOT_PRIMARY if
 * the group has ceased since mg was made, so that no change depends on rows read before. Does not
 * yield between its last check and the append. 0 or as group_append. */
may_yield must_check int meta_append(struct meta_group *mg, struct store_batch *batch,
                                     uint64_t *ret_seq);

/* How a transaction ended. */
struct txn_outcome {
    enum wire_txn_outcome outcome;
    uint64_t stamp; /* if it is committed */
};

/* Names another group on whose committed changes ours depend. epoch: the order_epoch of its
 * primary's answer (wire_txn.h). */
struct meta_order {
    uint32_t group;
    uint32_t epoch;
};
/* By what a transaction has chosen its marks (feed.c). */
struct feed_terms {
    uint64_t applier; /* the session, if it is the applier's; else 0 */
    uint64_t since;   /* of the map's site */
};
struct meta_record {
    struct store_batch *batch;       /* snapshots may have its rows say when they were born */
    const struct meta_order *orders; /* what it depends on */
    uint32_t order_count;
    const struct lease_change *change; /* what it changes for holders of leases; or NULL */
    const struct map_sender *sender;   /* of the request that asks for it; NULL: none does */
    bool limited;                      /* -EDQUOT if it exceeds a limit (quota.c), */
    bool forced;                       /* unless root wants it so */
    const struct below_news *told;     /* what it tells a directory (below.c); or NULL */
    const struct feed_terms *terms;    /* or NULL */
    uint64_t stamp;                    /* for its rows; 0: make one */
    bool is_old; /* its rows count as old as their volume (K3 of clone.c): no snapshot loses any */
};
/* As meta_append, for changes that depend on what other groups committed, that others may remember,
 * or that a client has asked for. -ERR_UNORDERED: after a power loss of the whole cluster these
 * changes might survive without the others, so the other group has to flush first. -ERR_LEASED:
 * leases have to be recalled first (recall_leases). -ERR_STALE_MAP: the client was fenced. */
may_yield must_check int meta_append_after(struct meta_group *mg, const struct meta_record *record,
                                           uint64_t *ret_seq);
/* Get the order_epoch for another group whose changes depend on what this group has committed so
 * far. If flush is set, or if the journals do not keep the order, this makes all of it durable, and
 * *ret_epoch is 0. */
may_yield must_check int meta_order_of(struct meta_group *mg, bool flush, uint32_t *ret_epoch);

/* Wait until record seq has committed. -ERR_NOT_PRIMARY: the group has ceased since mg was made,
 * and the record may be lost. Other errors as group_wait. */
may_yield must_check int meta_wait(struct meta_group *mg, uint64_t seq);

/* serving.c: hooks of struct group_content_ops. */
/* Until this time, clients may have files open that they could not register yet: this node has only
 * begun to serve the group, or it was cut off, perhaps from clients, too. */
uint64_t meta_grace_end_ns(const struct meta_group *mg);
may_yield int meta_serving(void *context, struct group *group);
void meta_ceased(void *context, struct group *group);
/* Make the root directory if it is missing and this group owns it. */
may_yield must_check int meta_root_make(struct meta_group *mg);
/* Get a number for a new file in slot, or a guess for a new directory (to be checked). slot: the
 * parent's; first: the parent has no other subdirectory. */
may_yield must_check int meta_ino_new(struct meta_group *mg, uint32_t slot, uint64_t *ret_ino);
/* Get so many numbers in a row, without a slot. The first one is a multiple of count. */
may_yield must_check int meta_ino_range(struct meta_group *mg, uint32_t count, uint64_t *ret_first);
uint64_t meta_ino_guess_dir(struct meta_group *mg, uint32_t slot, bool first);

/* dispatch.c */
void meta_register_verbs(struct meta_service *service);
/* participant.c */
void meta_register_participant(struct meta_service *service);

#endif
