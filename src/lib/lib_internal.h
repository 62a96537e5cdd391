/* SPDX-License-Identifier: MIT */
#ifndef CFS_LIB_LIB_INTERNAL_H
#define CFS_LIB_LIB_INTERNAL_H

/* The theory is in bridge.c. A function says on which side it runs: "program" is any thread of the
 * program, and "reactor" is a fiber on the connection's thread. Inside the library, errors are ours
 * (base/errors.h); lib_errno turns them into errno values at the end. */

#include <claudefs.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "base/htable.h"
#include "client/client_posix.h"
#include "lib/turn.h"

enum { LIB_WHY_BYTES = 1024, LIB_PATH_BYTES = 4096 };

enum lib_state { LIB_OFF, LIB_STARTING, LIB_UP, LIB_ENDING, LIB_ENDED };

/* A condition variable whose waker waits for nobody (B8). Zero at first. */
struct lib_event {
    uint32_t wakes; /* a futex */
    bool awaited;
};

struct cfs {
    /* Constant after cfs_connect. The texts are the library's copies. */
    const char *cluster;
    struct cfs_options options;
    uint32_t groups[META_GROUPS_MAX];

    /* Under the lock. */
    struct list link; /* all connections */
    enum lib_state state;
    uint32_t visitors; /* threads between lib_enter and lib_leave */
    uint32_t rings;
    struct list calls;    /* for the reactor */
    struct list returned; /* loans, for the reactor */
    int bell;             /* an eventfd that wakes the reactor; -1: there is no thread */
    bool rung;            /* the reactor is going to look */
    atomic_bool polls;    /* it looks in each turn; also read without the lock */
    atomic_bool posted;   /* `calls` has some; also read without the lock */
    struct reactor *reactor;
    struct lib_lanes *lanes; /* NULL: no two threads have read at once yet */
    pthread_t thread;
    int result; /* of the thread's start, and then of its end */
    char why[LIB_WHY_BYTES];

    /* The reactor's. */
    struct client *client;
    struct client_cred cred;
    bool umask_set; /* by cfs_umask: the child of a fork keeps it */
    uint32_t own_groups[META_GROUPS_MAX];
    struct htable files;
    struct htable ends;   /* of those that append (turn.c) */
    struct list active;   /* calls that are being served */
    struct list backlog;  /* calls of rings that have no fiber yet */
    uint32_t running;     /* calls in both lists, or about to be */
    uint32_t ring_fibers; /* fibers that work for rings */
    uint64_t answered_ns; /* the last call that ended with anything but -EIO */
    struct waitq changed; /* state or running */
    bool ending;
};

/* ---- bridge.c -------------------------------------------------------------------------------- */

struct lib_call;
typedef may_yield int64_t (*lib_serve_fn)(struct cfs *fs, struct lib_call *call);

/* Bytes that were read, and wait in the reactor's buffers until the program has copied them. */
struct lib_loan {
    struct list link;
    struct client_data data;
};

/* Memory that a ring has registered. */
struct lib_buffer {
    uint8_t *start; /* NULL: its number is free */
    size_t bytes;
    uint32_t users; /* requests; under the lock */
    bool on_gpu;
    int device;
    struct fabric_memory *known; /* the reactor's, from the first request on */
};

/* One request. Each verb uses some of the arguments. */
struct lib_call {
    struct list link;
    struct cfs *fs;
    lib_serve_fn serve;
    void (*done)(struct lib_call *call); /* on the reactor; the call is the program's again */
    int64_t result;
    uint64_t since_ns; /* 0, or since when it has waited for its turn */

    const char *path; /* NULL: the verb is about fd */
    const char *name; /* or a second path */
    int fd;
    int fd2;
    uint64_t flags;
    uint32_t mode;
    int64_t offset;
    int64_t offset2;
    uint64_t bytes;
    const void *whole; /* the same for all parts of a read or write; or NULL */
    const void *in;
    void *out;
    struct lib_buffer *buffer; /* NULL, or a read may go straight to `out`, which lies in it */
    struct lib_loan *loan;     /* a result */
};

/* The one lock of the process. */
void lib_lock(void);
void lib_unlock(void);
/* Under the lock. It grows in the child of each fork. */
uint32_t lib_life(void);
/* Under the lock. lib_wait releases it until the next lib_wake, or for a shorter time. 0 or
 * -ETIMEDOUT. */
int lib_wait(struct lib_event *event, const struct timespec *monotonic_deadline);
void lib_wake(struct lib_event *event);

/* Program. Make the connection known, and start its thread. After an error it is unknown again. */
must_check int lib_start(struct cfs *fs);
/* Program. End its thread, and forget it. -EBUSY, -EDEADLK: *ret_ended stays false. */
must_check int lib_stop(struct cfs *fs, bool *ret_ended);
/* Program. Between these two the connection's memory stays, and the thread cannot be cancelled.
 * lib_enter connects anew after a fork. -EINVAL, -ENOTCONN, -EDEADLK, or as cfs_connect. */
struct lib_visit {
    struct cfs *fs;
    int cancel_state;
};
must_check int lib_enter(struct cfs *fs, struct lib_visit *ret_visit);
void lib_leave(const struct lib_visit *visit);
/* Program, under the lock. Hand calls to the reactor; the list is empty then. -ENOTCONN. */
must_check int lib_post(struct cfs *fs, struct list *calls);
/* Program, during a visit. Have the reactor serve the call, and wait. Its result. */
int64_t lib_ask(struct cfs *fs, struct lib_call *call);
/* Program. The same with a visit of its own. The result is for the program. */
int64_t lib_run(struct cfs *fs, struct lib_call *call);
/* Program, without the lock. While the reactor polls, wait a moment for is_done without sleeping.
 * False: it is not done yet. */
bool lib_await(const atomic_bool *polls, bool (*is_done)(void *context), void *context);
/* The same for a semaphore, and then asleep, until it is posted. */
void lib_await_post(const atomic_bool *polls, sem_t *done);
/* Reactor. Its result (B9). */
may_yield int64_t lib_serve(struct cfs *fs, struct lib_call *call);
/* Program. Give a loan back. */
void lib_return(struct cfs *fs, struct lib_loan *loan);
/* On the reactor that has made them. */
void lib_loans_free(struct list *loans);
/* Is this a thread of the library? */
bool lib_is_reactor(void);

static inline int64_t lib_errno(int64_t result)
{
    return result < 0 ? -error_to_errno((int)result) : result;
}

/* ---- connect.c ------------------------------------------------------------------------------- */

/* On the connection's thread, before it has a reactor. An error is explained in fs->why. */
struct session_seeds;
must_check int lib_find_cluster(struct cfs *fs, struct session_seeds *ret_seeds);
/* Reactor. Set fs->client and fs->cred. An error is explained in fs->why. */
may_yield must_check int lib_begin_session(struct cfs *fs, const struct session_seeds *seeds);
/* Reactor. The user, for a call that only looks. stale: as if the connection had CFS_STALE. */
struct client_cred lib_looker(const struct cfs *fs, bool stale);
/* Program. Keep a text for cfs_connect_error. Returns error. */
int lib_refuse(int error, const char *why);

/* ---- file.c ---------------------------------------------------------------------------------- */

/* What a descriptor stands for. It is the reactor's. */
struct lib_file {
    struct htable_node node;
    int fd;
    int flags; /* of the open */
    bool is_dir;
    bool flocked; /* it may have a lock of flock(2) */
    bool was_read;
    bool passless; /* no lane may read it */
    struct client_file *file;
    uint32_t users; /* calls */
    struct waitq unused;
    struct list lock_waits;
    bool is_ending;       /* it gets no further calls */
    struct lib_end *end;  /* with O_APPEND; else NULL */
    struct lib_turn turn; /* at the position */
    uint64_t position;
};

enum lib_need { LIB_ANY, LIB_READS, LIB_WRITES };
/* Reactor. Use a descriptor until lib_file_put. -EBADF; for LIB_READS and LIB_WRITES also -EISDIR,
 * and -EIO if its locks were lost. */
must_check int lib_file_get(struct cfs *fs, int fd, enum lib_need need, struct lib_file **ret_file);
void lib_file_put(struct lib_file *file);
/* Reactor. Close all descriptors; no call runs. 0 or the first error. */
may_yield int lib_files_close(struct cfs *fs);
/* Reactor. Before bytes of the file change, and after: set-id bits go, and O_SYNC is honoured. */
may_yield must_check int lib_change_begins(struct cfs *fs, const struct lib_file *file);
may_yield must_check int lib_change_ends(struct cfs *fs, const struct lib_file *file);

/* ---- lock.c ---------------------------------------------------------------------------------- */

/* Reactor. Calls that wait for a lock by this descriptor end with -EINTR. */
void lib_locks_interrupt(struct lib_file *file);
/* Reactor. Give back all its locks. */
may_yield void lib_locks_end(struct lib_file *file);

/* ---- verbs that rings have, too -------------------------------------------------------------- */

#define LIB_AT_POSITION INT64_MIN /* an offset: that of the descriptor */
enum lib_io_flags {
    LIB_MORE = 1, /* another part of the same call follows */
    LIB_LENT = 2, /* out is the program's memory, and not a copy from malloc */
};

may_yield int64_t lib_serve_open(struct cfs *fs, struct lib_call *call);
may_yield int64_t lib_serve_close(struct cfs *fs, struct lib_call *call);
may_yield int64_t lib_serve_fsync(struct cfs *fs, struct lib_call *call);
may_yield int64_t lib_serve_fdatasync(struct cfs *fs, struct lib_call *call);
may_yield int64_t lib_serve_stat(struct cfs *fs, struct lib_call *call);
/* With LIB_LENT the bytes go to out; else a result above 0 comes with a loan. */
may_yield int64_t lib_serve_read(struct cfs *fs, struct lib_call *call);
/* The bytes are at out. Without LIB_LENT it frees them. */
may_yield int64_t lib_serve_write(struct cfs *fs, struct lib_call *call);

/* call->buffer is to be registered no more. */
may_yield int64_t lib_serve_forget(struct cfs *fs, struct lib_call *call);

/* ---- gpu.c ----------------------------------------------------------------------------------- */

/* Program, without the lock. -ENODEV: there is no driver. -EFAULT: the memory is not a GPU's. */
must_check int lib_gpu_find(const void *memory, int *ret_device);
/* Any thread, outside fibers, after lib_gpu_find. 0 or -EIO. */
must_check int lib_gpu_copy(void *to, const void *from, size_t bytes, bool to_device);

/* ---- attr.c ---------------------------------------------------------------------------------- */

/* Reactor. The attributes of call->path (with CFS_NOFOLLOW in call->flags), or of call->fd. */
may_yield must_check int lib_find(struct cfs *fs, const struct lib_call *call,
                                  struct wire_attr *ret_attr);
/* Reactor. Count the blocks if that is needed, and convert. */
may_yield must_check int lib_stat_of(struct cfs *fs, struct wire_attr *attr,
                                     struct cfs_stat *ret_stat);

#endif
