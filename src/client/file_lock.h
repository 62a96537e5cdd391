/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_FILE_LOCK_H
#define CFS_CLIENT_FILE_LOCK_H

/* What this client's programs have locked, and what they wait for (theory in op_lock.c, and in
 * locker.c for lockers). */

#include "base/htable.h"
#include "base/list.h"
#include "client/client_lock.h"
#include "client/kept.h"

/* An owner of locks on a file, while he has some, asks for some, or gives them back. */
struct client_locker {
    struct htable_node node;       /* in client_locks.lockers, by inode and row->open_id */
    struct htable_node owner_node; /* in client_locks.owners, by inode and owner */
    struct client *client;
    uint64_t ino;
    uint64_t owner;
    uint64_t number; /* no other locker of this client has it */
    bool flock;
    bool lasts;
    struct kept_locker *row;   /* what he has */
    struct kept_list *list;    /* or NULL */
    uint32_t refs;             /* fibers at work */
    struct fiber_mutex asking; /* one request at a time, so that row says what the server has */
    const struct client_patience *asker; /* of the LOCK that is under way; or NULL */
    uint64_t round;                      /* of the last check */
    bool is_closed; /* a descriptor of the file by which he asked was closed, or may have been */
    bool orphan;    /* an earlier process has closed the file by which he asked */
    bool revived;   /* a cold start may have brought back what he had given back */
};

/* It stays valid when the locker has gone. */
struct locker_name {
    uint64_t owner;
    uint64_t number; /* 0: none */
};

struct locker_ranges {
    const struct range_lock *list;
    uint32_t count;
};

struct client_lock_wait {
    struct list link; /* in client_locks.waits */
    struct client_locker *locker;
    struct range_lock range;
    uint64_t open_id; /* of the file by which he waits */
    uint64_t number;  /* no other wait of this client has it */
    struct client_patience *patience;
    bool in_no_circle; /* as client_lock's */
    bool told;         /* the server has called: try again */
    bool chasing;      /* looking for a deadlock */
    bool chase_again;
};

struct client_locks {
    struct htable lockers;
    struct htable owners; /* the same lockers */
    uint32_t free;        /* a row in client_kept.lockers: index + 1, or 0 */
    uint32_t free_list;   /* the same in client_kept.lists */
    struct list waits;    /* by number */
    uint64_t wait_numbers;
    uint64_t locker_numbers;
    uint64_t rounds;
    struct waitq ended;          /* a locker has given everything back, or a hearing has ended */
    struct lock_return *returns; /* a ring (O4 in locker.c); or NULL */
    uint64_t return_count;       /* ever */
};

/* The last whole hearing of an inode (closing.c). */
struct client_heard {
    uint64_t open_id;  /* as in client_closing */
    uint64_t until_ns; /* closes before that time have been served */
    bool is_busy;      /* the next hearing is under way */
};

/* A server asks whether a file is still open. */
struct client_question {
    uint64_t called_ns; /* the call that is to be refused began then, or earlier */
    uint64_t answer_ns; /* then the server is told to ask again */
};

/* ---- lockers (locker.c) --------------------------------------------------------------------- */

struct client_locker *locker_find(const struct client *client, uint64_t ino, uint64_t owner,
                                  bool flock);
/* The next of those who have asked last by this file. after: NULL at first. */
struct client_locker *locker_next_of(const struct client_file *file,
                                     const struct client_locker *after);
/* The last one who has asked by this file; or NULL. He may have asked by another one since. */
struct client_locker *locker_last_of(const struct client_file *file);
/* He asks by the file with this id. */
void locker_asks_by(struct client_locker *locker, uint64_t open_id);
/* One without references. NULL: there are too many. */
struct client_locker *locker_new(struct client *client, uint64_t ino,
                                 const struct client_lock *lock);
/* Give back a reference. The locker goes with the last one, unless he has locks. */
void locker_put(struct client_locker *locker);
/* Lock locker->asking, and know then what he has. */
may_yield void locker_begin(struct client_locker *locker);
/* Within locker_begin, before a LOCK for this range. -ENOLCK: there is no room for the answer. */
must_check int locker_make_room(struct client_locker *locker, const struct range_lock *range);
/* His last LOCK has ended. */
void locker_learn(struct client_locker *locker);
/* All his locks are given back. */
void locker_empty(struct client_locker *locker);
/* This LOCK has left him with nothing. */
struct meta_call;
void locker_note_return(const struct client_locker *locker, const struct meta_call *meta);
/* Take a reference to the next locker whose return a cold start has lost; NULL: there is no more.
 * *index: 0 at first. */
struct client_locker *locker_next_revived(struct client *client, uint32_t *index);
/* Not 0: only servers know his ranges, and this is their digest (O5 in locker.c). */
static inline uint64_t locker_told(const struct client_locker *locker)
{
    return locker->row->told[locker->row->now];
}
/* His ranges. With locker_told: one range that covers them all. list: the row's, or NULL. */
static inline struct locker_ranges kept_locker_held(const struct kept_locker *row,
                                                    const struct kept_list *list)
{
    const uint32_t count = row->counts[row->now];
    return (struct locker_ranges){count > KEPT_FEW ? list->many[row->now] : row->few[row->now],
                                  count};
}
static inline struct locker_ranges locker_held(const struct client_locker *locker)
{
    return kept_locker_held(locker->row, locker->list);
}
/* The client begins: take over the lockers of an earlier process. */
void lockers_restore(struct client *client);
/* The file is still open. */
void lockers_of_file(const struct client_file *file);
/* An owner begins in a free row. */
void kept_locker_begin(struct kept_locker *row, uint64_t ino, const struct client_lock *lock);
/* If his last LOCK was answered, have the row say so. */
void kept_locker_learn(struct kept_locker *row, struct kept_list *list);

/* ---- locks (op_lock.c) ---------------------------------------------------------------------- */

void client_locks_init(struct client *client);
/* Ask for all that is waited for again: nobody may have it in his queue any more. Give back
 * again what a cold start has brought back. */
void client_locks_ask_again(struct client *client);
/* The file has been registered again: look whether the locks by it are still there. */
may_yield void client_locks_check(const struct client_file *file);
/* The file is being closed for good: give back what was locked by it. */
may_yield void client_locks_close(struct client_file *file);
/* Does the wait close a circle (deadlock.c)? */
may_yield must_check bool client_is_deadlock(struct client_lock_wait *wait);
/* A lock stands against this request. True: its holders have closed their files, so ask again
 * (closing.c). began_ns: when the caller asked first. */
may_yield bool client_holders_close(struct client *client, const struct wire_meta_req *refused,
                                    uint64_t began_ns);
/* The question has just come. age_ns: of the call that it is about. */
struct client_question client_question_of(uint64_t age_ns);
/* Have the closes been served that came before the call? open_id: as in client_closing. If not, a
 * hearing is under way, and its end wakes client_locks.ended. */
struct client_inode;
bool client_has_heard(struct client_inode *inode, uint64_t open_id,
                      const struct client_question *question);
/* May he be another owner than the one who has his number and asks by this file (closing.c)? */
bool locker_may_be_namesake(const struct client_locker *locker, const struct client_file *file);
/* Wait until such a locker is known to be the lock's owner, or gives all back. */
may_yield void client_await_namesake(const struct client_file *file,
                                     const struct client_lock *lock);
/* Answer LOCK_CALL_CLOSED. */
may_yield int client_serve_closed(struct client *client, const struct wire_lock_call_req *req);
/* Serve a server's LOCK_CALL (deadlock.c). */
may_yield void client_serve_lock_call(void *context, struct rpc_request *request);

#endif
