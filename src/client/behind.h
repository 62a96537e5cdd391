/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_BEHIND_H
#define CFS_CLIENT_BEHIND_H

/* Write-behind: writes that a program was told are done, and that are on their way (theory in
 * behind.c). */

#include "base/stock.h"
#include "client/kept.h"
#include "env/env.h"

#define BEHIND_SHIP_NS (100 * NS_PER_MS) /* bytes wait for others for so long at most */

struct client;
struct client_file;
struct client_inode;

/* Bytes that follow each other in a file. */
struct behind_run {
    struct list link; /* in client_behind.runs or .batch; or in no list */
    struct kept_run *kept;
    struct kept_call *commit; /* in kept_behind.commits; NULL: nothing outlives this process */
    struct buf *buf;
    struct buf own; /* buf, if the bytes outlive this process */
    struct client *client;
    uint64_t since_ns; /* when its first byte came */
};

/* What a client has room for. */
struct behind_room {
    struct behind_run runs[KEPT_RUNS];
    struct kept_run *kept;
    struct stock large, small;
    struct waitq wait;         /* for more */
    struct squeezer *squeezer; /* for streams; made on first use */
    uint64_t order;
    uint64_t moved_ns;   /* when a run was last taken, sent or given back */
    uint64_t sent_ns;    /* when servers have last got bytes of one */
    uint64_t bytes;      /* in all runs */
    uint64_t asked_ns;   /* when we asked how much the servers have left; 0: never */
    uint64_t free_bytes; /* what they said */
    uint32_t loss_next;  /* no earlier one of client_kept.losses is free */
    bool asking;
    bool scarce; /* too little: each write has to hear whether there is room for it */
};

/* Of an inode. */
struct client_behind {
    struct list runs;       /* to be sent; no two of them overlap */
    struct list batch;      /* being sent */
    uint32_t count;         /* of runs, */
    uint32_t bytes;         /* and in them */
    uint64_t end;           /* of the last byte in both lists; 0: they are empty */
    uint64_t since_ns;      /* when the first of runs came */
    uint64_t sent_ns;       /* when servers have last got some of its bytes */
    uint64_t wished_ns;     /* until when servers would like pieces compressed */
    uint64_t taken;         /* writes, ever, */
    uint64_t placed;        /* those of them whose bytes are sent, but perhaps not their size, */
    uint64_t settled;       /* and those that are sent, or lost */
    uint32_t syncs;         /* fsyncs that wait for that */
    uint32_t stops;         /* nothing is taken meanwhile */
    uint64_t change;        /* the inode's when we had the write lease alone last */
    struct file_time mtime; /* its times then, */
    struct file_time ctime;
    uint64_t size;               /* and its size */
    uint32_t grants;             /* the count of the lease's grants then; 0: not known, */
    uint32_t life;               /* and the life of the inode's group */
    uint32_t grants_now;         /* the same count in the newest answer that gave us the lease */
    struct file_time own_mtime;  /* of the last write that was told */
    struct file_time told_mtime; /* the modification time that we have tried to tell last, */
    uint64_t told_end;           /* and the size with it */
    bool fenced;                 /* since the first byte in both lists was taken */
    bool disowned;               /* a step was refused since we had the write lease */
    bool left;                   /* by an earlier process: one run after another */
    bool ships;                  /* there is a fiber that sends */
    bool unheard;                /* no fsync has told of a loss */
    int error;                   /* the last loss, */
    uint32_t errors;             /* and how many there were */
    uint32_t untold;             /* files for writing that have yet to tell of them */
    struct kept_loss *loss;      /* its row for the next process; or NULL */
    struct waitq kick;           /* of that fiber */
    struct waitq done;
};

void behind_init(struct client_behind *behind);
/* The client begins; runs of an earlier process are sent first. */
void behind_begin(struct client *client);
/* Have servers room for whatever the client keeps back? */
bool behind_is_plenty(struct client *client);
/* True: behind_take does not wait, if it comes next. False: it would take nothing. */
may_yield must_check bool behind_await_room(struct client_inode *inode);
/* Take over the bytes of a write. False: write them through, after behind_settle. The write lease
 * is looked at, and not asked for. Waits for room. */
#define BEHIND_AT_END UINT64_MAX /* an offset: where the file ends when there is room */
may_yield must_check bool behind_take(struct client_inode *inode, uint64_t offset,
                                      struct buf_slice data);
/* The same for the bytes of the fiber's request, which may be an append that has come as a write at
 * the end. The next process knows that they were taken there (kept_appended). */
may_yield must_check bool behind_take_once(struct client_inode *inode, uint64_t offset,
                                           struct buf_slice data);
/* Until all that was taken before is on the servers, or lost. -EIO: not before the caller's
 * patience has ended. */
may_yield must_check int behind_settle(struct client_inode *inode);
/* The same, but the new size may still be on its way. After a fence the bytes may be sent again. */
may_yield must_check int behind_await_bytes(struct client_inode *inode);
/* Has any inode bytes that are not sent? */
bool behind_has_runs(const struct client *client);
/* behind_settle for each of them. */
may_yield void behind_settle_all(struct client *client);
/* From behind_stop to behind_go nothing is taken. behind_stop settles; behind_go follows in any
 * case. */
may_yield must_check int behind_stop(struct client_inode *inode);
void behind_go(struct client_inode *inode);
/* Send now, without waiting. */
void behind_hurry(struct client_inode *inode);
/* Keep nothing back for so long, SNAPSHOT_FLUSHED_NS at most. */
void client_flush_ahead(struct client *client, uint64_t ns);
/* Would a read of the range miss bytes that are on their way? */
bool behind_hides(const struct client_inode *inode, uint64_t offset, uint64_t end);
/* Make a server's answer about the inode what this client's programs have to see. */
void behind_show(const struct client_inode *inode, struct wire_attr *attr);
/* inode->attr has come with the write lease for us alone. grants: as in struct wire_meta_rep. */
void behind_learn(struct client_inode *inode, uint32_t grants);
/* Has an earlier process left runs, and lost the lease that it had by this version of the map? */
bool behind_was_fenced(const struct client_inode *inode, uint64_t version);
/* A step was refused. So servers lack a change that we have counted, and perhaps our lease. */
void behind_disown(struct client_inode *inode);
/* We were fenced, or the group had a cold start: others may have changed the file. */
void behind_void(struct client_inode *inode);

/* ---- sending (ship.c) ------------------------------------------------------------------------ */

/* Fiber, one for an inode that has runs. arg: the inode, with a reference and a use (held_use). */
may_yield void behind_ship_fiber(void *arg);
/* The run's bytes are no longer needed. */
void behind_run_free(struct behind_run *run);

/* ---- loss.c ---------------------------------------------------------------------------------- */

/* A write that was acknowledged is lost. Each open file of the inode says this error, and so does
 * its next fsync. */
void loss_note(struct client_inode *inode, int error);
/* The same for a change whose inode is not known here. Only syncfs tells of that. */
void loss_count(struct client *client);
/* The inode is freed. Nobody will tell of its loss. */
void loss_forget(struct client_inode *inode);
/* -EIO for a syncfs if there were losses since client_unsynced.told had this value; else 0. */
int loss_tell_all(struct client *client, uint64_t told);
/* The error of a loss for a write, once; or 0. client_file_error still has it afterwards. */
int loss_tell_write(struct client_file *file);
/* The same for an fsync, by whichever file, unless another fsync has told it. */
int loss_tell_unheard(struct client_inode *inode);
/* All files of an earlier process are restored: take over the losses that it has not told of. */
void losses_restore(struct client *client);

#endif
