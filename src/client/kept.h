/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_KEPT_H
#define CFS_CLIENT_KEPT_H

/* What a client leaves to the next process that continues its session (theory in kept.c). The
 * structs here lie in memory that outlives the process. */

#include "base/defs.h"
#include "format/map_format.h"
#include "format/range_lock.h"
#include "format/wire_data.h"
#include "format/wire_delegation.h"

struct client;
struct client_file;
struct client_inode;
struct client_patience;
struct stock;

enum { KEPT_CALLS = 8 };

enum kept_state {
    KEPT_NONE,
    KEPT_SENT, /* it may have happened */
    KEPT_ANSWERED,
    KEPT_STEP, /* answered, if its step is valid (steps.c) */
};

/* A changing request to a server. */
struct kept_call {
    uint32_t state; /* enum kept_state, written last */
    uint32_t type;  /* enum rpc_type */
    int32_t status;
    uint32_t group; /* who answered, */
    uint32_t epoch; /* when, */
    uint32_t cold_starts;
    union {
        uint32_t slot_group; /* of KEPT_SENT metadata: in which it has its slot */
        uint64_t step;       /* its number, of KEPT_STEP */
    };
    union {
        struct wire_meta_req meta;
        struct wire_obj_req obj;
    } req;
    struct wire_meta_rep rep; /* not of changes to objects */
};

/* What the client did for one request of an adapter. */
struct kept_work {
    uint32_t count;      /* of calls */
    uint32_t grew;       /* a write has reached behind the end of its file */
    uint64_t open_id;    /* of the first file that it opened; 0: none */
    uint64_t append_ino; /* an append that was taken over (behind.c): */
    uint64_t append_at;
    uint32_t append_bytes;
    uint32_t append_state; /* enum kept_state, written last */
    struct kept_call calls[KEPT_CALLS];
};

/* Changes in a group that may not be durable. */
struct kept_dirty {
    uint64_t last; /* the newest one's number (client.changes); 0: there are none */
    struct log_position end;
    uint32_t life;
    uint32_t zero;
};

/* A modification time that is to be sent. */
struct kept_mtime {
    uint64_t ino; /* written last; 0: none */
    struct file_time mtime;
    uint64_t at_ns;  /* by env_now_ns; 0: not known */
    uint64_t change; /* of the inode then */
    uint32_t unsure; /* as in struct client_inode */
};
enum { KEPT_MTIMES = 4096, KEPT_MTIME_WAYS = 16 /* rows that an inode may get */ };

/* A read of which no server knows yet (accessed.c). */
struct kept_read {
    uint64_t ino; /* written last; 0: none */
    uint64_t change;
    struct file_time atime;
};
enum { KEPT_READ_SETS = 512, KEPT_READ_WAYS = 8 };

/* What an owner of locks on a file has (theory in locker.c). */
enum { KEPT_FEW = 4 };
struct kept_locker {
    uint64_t ino; /* written last; 0: free */
    uint64_t owner;
    uint64_t open_id; /* of the file by which he asked last */
    uint32_t flock;
    uint32_t pid;
    uint32_t lost;      /* he has not what he believes to have */
    uint32_t ending;    /* all his locks are being given back */
    uint32_t next_free; /* as in client_locks.free */
    uint32_t list;      /* in client_kept.lists: index + 1, or 0 */
    uint32_t now;       /* which of each pair is true; written last */
    uint32_t counts[2]; /* of his ranges. More than KEPT_FEW are in his list. */
    struct range_lock few[2][KEPT_FEW];
    uint64_t told[2];      /* the digest that a server has told (O5); or 0 */
    struct kept_call call; /* the last LOCK */
};
struct kept_list {
    uint32_t next_free; /* as in client_locks.free_list */
    struct range_lock many[2][RANGE_LOCKS_MAX];
};
enum { KEPT_LOCKERS = 1 << 18, KEPT_LISTS = 32768 }; /* a mount is to fit into ulimit -v of 2 GiB */

/* Bytes that a program was told are written, and that are not on the servers yet (behind.c). */
struct kept_run {
    uint64_t ino;     /* written last; 0: none */
    uint64_t order;   /* a greater one was begun later */
    uint64_t offset;  /* in the file */
    uint64_t version; /* map version by which the client had the write lease, */
    uint64_t change;  /* and the inode's change number then; 0: not known */
    struct file_time mtime;
    struct wire_cap cap; /* the next mount has no open file for them */
    uint32_t bytes;
    uint32_t appended; /* they came to where the file ended */
};
enum {
    KEPT_LARGE_RUNS = 64, /* with room for so much: */
    KEPT_LARGE_BYTES = 1 << 20,
    KEPT_SMALL_RUNS = 512,
    KEPT_SMALL_BYTES = 8 << 10,
    KEPT_RUNS = KEPT_LARGE_RUNS + KEPT_SMALL_RUNS,
};
struct kept_behind {
    struct kept_run runs[KEPT_RUNS]; /* large ones first */
    /* By run: the request that puts it and the earlier runs of its inode into the file. */
    struct kept_call commits[KEPT_RUNS];
    alignas(4096) uint8_t large[KEPT_LARGE_RUNS][KEPT_LARGE_BYTES];
    uint8_t small[KEPT_SMALL_RUNS][KEPT_SMALL_BYTES];
};

/* Steps in delegated directories that servers do not have yet (steps.c). */
struct kept_batch {
    uint32_t group; /* written last; 0: none */
    uint32_t sent;  /* of bytes */
    uint32_t flying;
    uint32_t used;
    uint32_t before; /* what used was before its last step */
    uint32_t zero;
    uint64_t first; /* numbers of its steps */
    uint64_t last;
    struct kept_call call;
    uint8_t bytes[BATCH_BYTES_MAX];
};
enum { KEPT_BATCHES = 32 };
enum { KEPT_REFUSED = 4 * KEPT_BATCHES * BATCH_STEPS_MAX }; /* more than one fence can lose */
/* An adapter was given an answer about an inode of a delegation (delegation.c). */
struct kept_told {
    uint64_t ino;
    uint32_t tick; /* when */
    uint32_t group;
};
enum { KEPT_TOLD = 1 << 16 };
struct kept_steps {
    uint64_t count;                      /* of steps, ever */
    uint64_t groups[MAP_GROUPS_MAX + 1]; /* an inode of each in which we may have directories */
    struct kept_batch batches[KEPT_BATCHES];
    uint64_t refusals; /* ever */
    uint64_t
        refused[KEPT_REFUSED]; /* a ring of inodes whose next fsync tells of a lost step; or 0 */
    uint64_t told_count;       /* ever */
    struct kept_told told[KEPT_TOLD]; /* a ring */
};

/* A lost write that is still to be told (loss.c). */
struct kept_loss {
    uint64_t ino; /* written last; 0: none */
    int32_t error;
    uint16_t untold;  /* by a file that is open for writing */
    uint16_t unheard; /* by any fsync */
};
enum { KEPT_LOSSES = 1 << 17 }; /* half of them may be of closed files (dirty.c) */

/* The last answers to what df asks for (op_lookup.c). */
struct kept_df {
    uint32_t has_root; /* each is 0 while its answer is written */
    uint32_t has_statfs;
    struct wire_attr root;
    struct wire_statfs statfs;
};

/* All zero: a new session. */
struct client_kept {
    uint64_t secret; /* of the session */
    struct format_uuid cluster;
    uint64_t root;      /* client_root; 0: that of the cluster */
    uint64_t life;      /* how many processes have had it, this one included */
    uint32_t dirty_top; /* the greatest group that was ever dirty */
    uint32_t mtime_any;
    uint32_t lockers_top;   /* no row beyond was ever used */
    uint32_t lists_top;     /* the same */
    uint32_t losses_top;    /* the same */
    uint32_t loss_unsynced; /* no syncfs has told of the last loss */
    uint32_t volume;        /* that the key sees, */
    uint64_t holder;        /* and map_rights_holder of its rights */
    struct kept_df df;
    struct kept_mtime mtimes[KEPT_MTIMES];                  /* by hash of the inode */
    struct kept_read reads[KEPT_READ_SETS][KEPT_READ_WAYS]; /* the same */
    struct kept_dirty dirty[MAP_GROUPS_MAX + 1];            /* by group */
    struct kept_loss losses[KEPT_LOSSES];
    struct kept_locker lockers[KEPT_LOCKERS];
    struct kept_list lists[KEPT_LISTS];
    struct kept_steps steps;
    struct kept_behind behind;
};

/* What programs were told is done, and servers may not have. */
struct kept_unsent {
    bool any;       /* of the next two */
    uint64_t bytes; /* of writes */
    bool steps;     /* there are changes in delegated directories */
    bool times;     /* of modification */
};
struct kept_unsent kept_unsent(const struct client_kept *kept);
/* The same in parts, for a process that has not mapped the memory. */
void kept_unsent_add_runs(struct kept_unsent *unsent, const struct kept_run runs[KEPT_RUNS]);
void kept_unsent_add_batch(struct kept_unsent *unsent, const struct kept_batch *batch);
void kept_unsent_add_times(struct kept_unsent *unsent, const struct kept_mtime rows[KEPT_MTIMES]);
/* The inode's row; else a free one; else that of another inode. */
struct kept_mtime *kept_mtime_row(struct client_kept *kept, uint64_t ino);
/* Is there any of that, times included? */
bool kept_has_unsent(const struct client_kept *kept);
/* Another mount is to continue the session, perhaps after a restart of the machine. It calls
 * client_files_restored, without any file. */
void kept_inherit(struct client_kept *kept);

/* That of client_options; or NULL. */
const struct client_kept *client_kept(const struct client *client);
/* Which of kept_behind.large, or .small, are free. Their owner may take the pages of those. */
struct stock *client_runs_stock(struct client *client, bool large);

/* Work on one request of an adapter, in this process. */
struct client_work {
    struct client *client;
    struct kept_work *kept; /* NULL: nothing is left to the next process */
    struct client_patience *patience;
    uint32_t used; /* a bit for each kept call that belongs to this process by now */
    bool opened;
};

/* The calling fiber begins with a request of the adapter. kept: emptied by kept_work_clear, or as
 * an earlier process left it, after client_work_reserve: then what happened does not happen
 * again. */
void client_work_begin(struct client_work *work, struct client *client, struct kept_work *kept);
void client_work_end(struct client_work *work);
/* Has an earlier process sent such a call for the calling fiber's request? */
bool client_work_has_sent(enum rpc_type type, uint64_t ino);
/* Call it for all requests that an earlier process has left, before any is begun. */
void client_work_reserve(struct client *client, struct kept_work *kept);
/* The request has failed, and an earlier process may not have tidied up after its writes. */
void client_work_failed(struct client *client, const struct kept_work *kept);
void kept_work_clear(struct kept_work *kept);

/* An open file, as its server knows it. */
struct client_opened {
    uint64_t ino;
    uint64_t open_id;
    uint32_t access; /* META_READS, ... */
    uint32_t use;    /* enum client_use */
    struct wire_cap cap;
    uint32_t volume;
    uint32_t quiet;    /* client_file_quiet */
    uint32_t in_parts; /* not 0: another part of a call may follow (H30 in held.c) */
    uint32_t caller;   /* of that call (client_part_by) */
};
enum { KEPT_PARTS_APPENDED = 1, KEPT_PARTS_WRITTEN = 2 }; /* in_parts, by client_has_appended */
void client_file_opened(const struct client_file *file, struct client_opened *ret_opened);
/* The next process will restore the file from this row. The client keeps its last two fields. */
void client_file_keep(struct client_file *file, struct client_opened *row);
/* The file that an earlier process had open. It is registered again soon. */
struct client_file *client_file_restore(struct client *client, const struct client_opened *opened);
/* The owner has closed the file. client_files_restored gives his locks back, as client_unlock. */
void client_owner_closed(struct client *client, uint64_t ino, uint64_t owner);
/* All files that are still open are restored. Locks of others are given back. */
void client_files_restored(struct client *client);
/* The adapter has dropped all pages of an inode that it had since an earlier process. */
void client_pages_dropped(struct client *client, uint64_t ino);
/* The same for all restored files. Until then, their requests for the write lease go before those
 * of other mounts (H12 in held.c). */
void client_all_pages_dropped(struct client *client);
/* Make sure that the attributes of the file are known. Only a restored one needs it. Errors as
 * client_getattr. */
may_yield must_check int client_file_ready(struct client_file *file);
/* The files that servers may have registered for a request, and that are not open here. Returns
 * their count. Only ino and open_id are set. */
uint32_t client_work_strays(struct client *client, const struct kept_work *kept,
                            struct client_opened ret_opened[KEPT_CALLS]);
/* An earlier process has closed this file, and may not have told the server. */
void client_file_forget(struct client *client, const struct client_opened *opened);
/* For the rpc of this process (P4). kept NULL, or without a secret: a new session. */
struct rpc_identity client_identity(const struct client_kept *kept);

#endif
