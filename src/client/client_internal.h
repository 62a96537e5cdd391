/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_INTERNAL_H
#define CFS_CLIENT_CLIENT_INTERNAL_H

#include "client/accessed.h"
#include "client/ahead.h"
#include "client/behind.h"
#include "client/cache.h"
#include "client/client_adapter.h"
#include "client/client_pass.h"
#include "client/data_io.h"
#include "client/delegated.h"
#include "client/dirty.h"
#include "client/dropped.h"
#include "client/file_lock.h"
#include "client/held.h"
#include "client/kept_calls.h"
#include "client/known.h"
#include "client/lazy.h"
#include "client/meta_call.h"
#include "client/past.h"
#include "client/pins.h"
#include "client/relaxed.h"
#include "client/shards.h"
#include "client/slot.h"
#include "client/release.h"
#include "env/gather.h"

enum {
    CLIENT_SYMLINKS_MAX = 40,
    CLIENT_LOOKUP_TRIES = 4, /* of a name that is being replaced */
    CLIENT_DIR_ATTRS = 256,  /* and states that adapters got: */
    CLIENT_STATES = 4096,
    CLIENT_RECALLS = 4096,
};
#define CLIENT_BACKOFF_MIN_NS NS_PER_MS
#define CLIENT_BACKOFF_MAX_NS (50 * NS_PER_MS)
#define CLIENT_LAZY_NS        NS_PER_S          /* a modification time is sent this late at most */
#define CLIENT_ROOT_NS        NS_PER_S          /* how long df waits for news of the root, */
#define CLIENT_STATFS_NS      (250 * NS_PER_MS) /* of space, */
#define CLIENT_SILENT_NS      (50 * NS_PER_MS)  /* and of both if no server answers */
#define CLIENT_OPTIONAL_NS    (250 * NS_PER_MS)
#define CLIENT_DUTY_NS        (30 * NS_PER_S)

struct client {
    struct rpc *rpc;
    struct map_client *map;
    struct map_asker asker;
    struct client_options options;
    uint64_t session;
    struct client_slots slots;
    struct throttle reading, writing;
    struct htable inodes; /* struct client_inode by inode number */
    struct client_lazy lazy;
    struct list changed; /* inodes with changes that may not be durable, open or closed */
    struct list lost;    /* closed inodes with changes that may have been lost */
    uint32_t lingering_count;
    uint32_t lost_count;
    struct waitq linger_wait; /* the fiber that asks for flushes */
    struct waitq linger_room;
    struct list files;     /* all struct client_file */
    struct list droppable; /* struct client_change */
    struct waitq dropped_ended;
    uint64_t denied_ns[CLIENT_RECALLS]; /* when client_check_use has last said no, by inode */
    struct client_closed closed;
    struct client_accesses accesses;
    struct client_pasts pasts;
    struct client_shards shards;
    struct client_recent *recent; /* relaxed.c; or NULL */
    struct client_pins *pins;     /* pins.c; or NULL */
    struct cache_log *cache;      /* or NULL */
    struct client_ahead *ahead;   /* ahead.c; or NULL */
    uint64_t flushed_until_ns;    /* nothing is kept back before that: a snapshot is taken */
    struct client_locks locks;
    uint64_t open_ids;      /* chosen for registrations: a repeated OPEN is the same one */
    struct waitq lost_wait; /* the reassert fiber */
    uint32_t teller_count;  /* fibers that register open files again */
    uint8_t group_tellers[MAP_GROUPS_MAX + 1]; /* of them, by group */
    struct buf *zeroes;                        /* DATA_IO_MAX of them */
    uint64_t changes;                          /* acknowledged, ever */
    struct client_inode *before; /* has the changes of an earlier process (kept.c); or NULL */
    struct client_flushed flushed[MAP_GROUPS_MAX + 1]; /* by group */
    struct client_unsynced unsynced;
    struct client_dir_attr dir_attrs[CLIENT_DIR_ATTRS];
    uint64_t links_changed_ns;               /* the last link, unlink or rename of ours ended */
    struct client_state told[CLIENT_STATES]; /* the attributes that an adapter was told last */
    struct htable paged;                     /* the pages that it may have (known_pages.c) */
    struct client_recall recalled[CLIENT_RECALLS];
    struct client_own own[CLIENT_RECALLS]; /* by inode: our changing requests */
    uint32_t changing[CLIENT_RECALLS];     /* by inode: changes of attributes under way */
    uint64_t told_ns[CLIENT_RECALLS]; /* by inode: when a server had a time that was kept back */
    uint64_t fenced_ns;               /* what was asked for until then is void */
    struct behind_room behind_room;
    bool restores_files;         /* client_files_restored has yet to come */
    struct delegated *delegated; /* NULL: it takes no directories */
    bool ends;                   /* whatever is open: write leases are given back */
    int64_t clock_ns;            /* how much servers' clocks are ahead of ours */
    client_forget_fn forget;
    client_latched_fn latched;
    client_closes_fn closes;
    void *forget_context;
    struct wire_statfs statfs;
    bool statfs_valid;
    uint64_t inode_counts[MAP_GROUPS_MAX + 1]; /* by group, as last heard */
    uint64_t lessors[MAP_GROUPS_MAX + 1];      /* by group: an inode, if it may have given leases */
    uint64_t root_ino;
    struct wire_attr root; /* as last heard; ino 0: never */
    bool silent;           /* the root, or a program, has had no answer, and nobody has since */
    uint64_t replies;      /* calls that were answered, */
    uint64_t replied_ns;   /* and when the last one was */
    uint32_t asking;       /* calls that are under way */
    uint64_t map_ns;       /* when the newest map came */
    uint64_t map_version;  /* of that map */
    uint64_t tier_ns;      /* when a server last said that a call has to wait for the tier */
    struct client_stats stats;
    client_void_fn pass_void; /* NULL: nobody makes passes */
    void *pass_context;
};

/* ---- calls (call.c) ------------------------------------------------------------------------ */
/* The deadline of a request that begins now; 0: none. */
uint64_t client_deadline_ns(const struct client *client, uint64_t now_ns);
/* Has the deadline passed, or does nobody want the result of this fiber any more? */
bool client_patience_over(uint64_t deadline_ns);
/* This fiber's caller has waited until his deadline. */
void client_note_in_vain(void);
/* The same if he has waited for servers since began_ns. replies: what client->replies was then. */
void client_waited_in_vain(struct client *client, uint64_t replies, uint64_t began_ns);
/* Wait for the queue, or for a moment. False at once if the caller's patience is over. */
may_yield bool client_wait(struct waitq *wait, uint64_t deadline_ns);
/* Lock the mutex in any case. -EIO: that has taken all of the caller's time. Call it within
 * client_verb_begin, so that the caller has only the rest of that time afterwards. */
may_yield must_check int client_queue(const struct client *client, struct fiber_mutex *mutex);
/* As client_deadline_ns, for what keeps open files and locks alive: no program waits for it, and
 * giving up would lose them though the servers still have our session. */
uint64_t client_duty_end_ns(const struct client *client);
/* map_ask for a client, which counts the call and sets its own deadline unless the request has one.
 * Returns >= 0 or the callee's final error; -EIO after the deadline. Call map_ask_fini in any
 * case. */
may_yield must_check int client_call(struct client *client, struct map_ask *ask);
/* The same for a request whose outcome the client has to know. If it is dropped on its way, it is
 * sent with ask_flag among its retry_flags (dropped.c). -ERR_CANCELED: it has not happened. */
may_yield must_check int client_call_change(struct client *client, struct map_ask *ask,
                                            uint32_t ask_flag);
must_check int client_call_forgotten(const struct map_ask *ask); /* logs I10 of client.c: -EIO */
/* As client_call, if the caller does without an answer. A timeout is not counted or logged. */
may_yield must_check int client_call_optional(struct client *client, struct map_ask *ask);

/* ---- inodes, open or changed (inode.c) ------------------------------------------------------- */

struct client_inode {
    struct htable_node node;  /* in client->inodes */
    struct list changed_link; /* in client->changed, or, if it is lost, in client->lost */
    struct client *client;
    uint64_t ino;
    uint64_t server_ino; /* the same, unless a snapshot sees it (past.c) */
    uint32_t refs;       /* files, and fibers at work */
    uint32_t files;
    uint32_t news;           /* counts changes of attr that may be of others */
    uint32_t writing_files;  /* of them, those open for writing, */
    uint32_t mixed_files;    /* and those that an adapter has open for reading and writing */
    uint32_t no_times_files; /* of those for writing: client_file_no_times */
    uint32_t viewing_files;  /* that programs can map, and cannot store into; also for direct I/O */
    uint32_t running_files;  /* open with META_EXECS */
    uint32_t busy_files;     /* open with META_WRITES and META_BY_PROGRAM */
    uint32_t opens_to_write, opens_to_run; /* under way */
    struct client_heard heard;
    struct client_held held;
    struct client_behind behind;
    uint32_t small_writes;         /* since it was opened */
    uint32_t unsure;               /* writes without an answer; mtime_lazy stays until told */
    uint32_t cuts;                 /* truncations by this client that have begun, or ended */
    uint64_t object_changes;       /* requests that may have changed an object */
    uint32_t uses[CLIENT_USES];    /* of them, as adapters say */
    struct wire_cap reads, writes; /* of the last files that were opened for that */
    struct wire_attr attr;
    uint64_t attr_at_ns;            /* when attr was the truth, */
    uint32_t attr_life;             /* and in which life of its group's memory (dirty.c) */
    uint64_t unwatched_ns;          /* when an open was sent that got ATTR_UNWATCHED */
    struct fiber_mutex meta_lock;   /* one setattr or truncate at a time */
    struct fiber_mutex late_lock;   /* one request with a lazy time; a recall may wait for it */
    struct fiber_mutex writer_lock; /* one request for the write lease, or that ends it: the server
                                       hears of them in order */
    struct file_time mtime_lazy;    /* to be sent; 0: none */
    uint64_t mtime_at_ns;           /* when that was, by env_now_ns, */
    uint64_t mtime_change;          /* and attr.change then */
    struct inode_lazy lazy;
    uint8_t *inline_data; /* META_INLINE_MAX bytes; NULL: not cached */
    uint64_t inline_at_ns;
    uint64_t inline_change; /* attr.change the bytes belong to */
    uint32_t inline_bytes;
    struct fiber_mutex append_lock;
    struct client_dirty *dirty;
    uint32_t dirty_count;
    uint32_t dirty_room;
    bool lingers;  /* closed, and dirty */
    bool restored; /* open since an earlier process: who knows what an adapter has of it? */
    struct list unregistered; /* such files (V5 in delegated.c) */
    uint64_t lease_step;      /* the step that took its write lease, */
    bool unplaced;            /* whose answer says what attr.place is */
    bool unwritten;           /* nobody had the write lease when attr was the truth */
    bool lost;
    bool passed; /* there may be a pass for it (pass.c) */
};

struct client_inode *client_inode_find(struct client *client, uint64_t ino);
/* Take a reference to the inode's entry. A new entry has no attributes yet. */
struct client_inode *client_inode_take(struct client *client, uint64_t ino);
struct client_inode *client_inode_get(struct client_inode *inode);
void client_inode_put(struct client_inode *inode);
/* Free an entry that has no references. */
void client_inode_free(struct client_inode *inode);
/* The inode's group, as the newest map has it; NULL: no map has come yet. */
const struct map_group *client_inode_home(const struct client_inode *inode);
may_yield must_check int client_inode_refresh(struct client_inode *inode);
static inline struct file_id client_inode_object(const struct client_inode *inode, uint32_t index)
{
    struct file_id file = attr_object(&inode->attr, index);
    file.ino = inode->server_ino;
    return file;
}
static inline bool client_inode_inline(const struct client_inode *inode)
{
    return inode->attr.flags & ATTR_INLINE;
}
void client_inode_lazy_mtime(struct client_inode *inode, struct file_time mtime);
/* Have everything sent that is kept back: bytes, and the modification time. */
may_yield must_check int client_inode_flush(struct client_inode *inode);
/* The same without the bytes that wait. */
may_yield must_check int client_inode_send_late(struct client_inode *inode);
/* Does a program have it open for writing, or wait bytes of one here that closes it? */
bool client_inode_is_written(const struct client_inode *inode);
/* Ask for the write lease, and to write up to end, or 0; and give it back, with the lazy time. */
may_yield must_check int client_inode_ask_writer(struct client_inode *inode, bool alone, uint64_t);
may_yield must_check int client_inode_end_writer(struct client_inode *inode);
/* GROW, with size and flags as in wire_meta.h. begun: of the write that it tells of, or NULL. */
may_yield must_check int client_inode_grow(struct client_inode *inode, uint64_t size,
                                           const struct client_end *begun, uint32_t flags);
/* The server has this modification time, or a later one. sent: the one in the request, or 0. */
void client_inode_told(struct client_inode *inode, struct file_time mtime, struct file_time sent);
/* The present time by the clock of servers. */
struct file_time client_now(const struct client *client);
/* When that time was, by env_now_ns. Only its distance from now means something. */
uint64_t client_when_ns(const struct client *client, struct file_time then);
/* Serve a server's RECALL. */
may_yield void client_serve_recall(void *context, struct rpc_request *request);

/* ---- open files (op_open.c) ------------------------------------------------------------------ */

uint32_t client_access(const struct client_cred *cred); /* what an open asks for, as flags */

struct client_file {
    struct list link;              /* in client->files */
    struct list unregistered_link; /* in inode->unregistered, or in none */
    struct client *client;
    struct client_inode *inode;
    uint64_t open_id;
    uint32_t access;           /* META_READS, ... */
    struct client_opened *row; /* client_file_keep; or NULL */
    struct wire_cap cap;
    uint32_t group;    /* where the open is registered, */
    uint32_t epoch;    /* when, */
    uint32_t primary;  /* and with whom */
    uint32_t waiters;  /* for pages (H13 in held_pages.c), or for its registration */
    bool unregistered; /* the image has opened it (delegated.c), */
    bool inherited;    /* that of an earlier process, which may have registered it later */
    bool reasserting;
    bool awaited;     /* its release waits for those who hold it: no teller takes it */
    bool closing;     /* no new use; registered until its writes have ended */
    bool name_leased; /* by the request that made it */
    bool quiet;       /* O_NOATIME */
    bool no_times;
    uint64_t stale_ns;
    uint64_t drops_ns; /* when its open was to drop old pages (K10 in known.c); 0: it was not */
    enum client_use use;
    bool lost;                 /* the connection broke: register again */
    uint32_t errors_heard;     /* of client_behind.errors, */
    uint32_t writes_heard;     /* and those that need fail no more write */
    struct locker_name locker; /* the last one that has asked by this file */
};
/* answer: of the request that opened it. */
struct client_file *client_file_new(struct client_inode *inode, const struct meta_call *answer);
/* The same answer, of a CREATE. -ETXTBSY: another client has been let to run the file meanwhile. */
may_yield must_check int client_file_confirm(struct client_file *file,
                                             const struct client_cred *cred,
                                             const struct meta_call *answer);
/* Answer RECALL_IF_RUNS or RECALL_IF_WRITES. It waits for opens that are under way, and for closes
 * that the adapter has not heard of. */
may_yield int client_check_use(struct client *client, const struct wire_recall_req *req);
/* Register the files that the image has opened and no longer answers for: those of an inode, or
 * with ino 0 of the group. False: the caller's patience has ended. */
may_yield bool client_files_hand_over(struct client *client, uint32_t group, uint64_t ino,
                                      uint64_t deadline_ns);
/* The image of an earlier process has opened the file. */
void client_file_inherit(struct client_file *file);
/* Register open files again after a new epoch or a broken connection, as fibers are free. */
void client_reassert(struct client *client);

#endif
