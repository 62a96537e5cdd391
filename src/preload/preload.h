/* SPDX-License-Identifier: MIT */
#ifndef CFS_PRELOAD_PRELOAD_H
#define CFS_PRELOAD_PRELOAD_H

/* What the files of libclaudefs-preload.so share (theory in calls.c). Every function may be called
 * from any thread, from a signal handler, and in the child of a vfork. None changes errno. */

#include <stdatomic.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "format/share.h"

/* ---- process.c ------------------------------------------------------------------------------- */

enum preload_count {
    COUNT_READS_SHARED,
    COUNT_READS_RING,
    COUNT_READS_KERNEL,
    COUNT_WRITES_RING,
    COUNT_WRITES_KERNEL,
    COUNT_STATS_SHARED,
    COUNT_STATS_KERNEL,
    COUNTS
};

struct preload {
    atomic_bool is_on;
    atomic_bool walks_unseen; /* the C library changes the directory by itself */
    atomic_uint epoch;        /* grows when a path may mean something else to this process */
    bool counts;
    bool is_eager;
    pid_t pid;
    void *_Atomic next_syscall;
    atomic_ulong counted[COUNTS];
};
extern struct preload preload;
/* This thread has a file. Whoever else sees that is its signal handler. */
extern thread_local volatile bool preload_in_call __attribute__((tls_model("initial-exec")));

static inline void preload_count(enum preload_count what)
{
    if (preload.counts)
        atomic_fetch_add_explicit(&preload.counted[what], 1, memory_order_relaxed);
}
uint64_t preload_now_ns(void);
/* A system call that nobody intercepts, and that is no point of cancellation: its result, or
 * -errno. Arguments that are left out are 0. */
#define preload_call(...) preload_call_with((const long[7]){__VA_ARGS__})
long preload_call_with(const long words[7]);
/* The function that would have been called without us. slot: remembers it. */
void *preload_next(void *_Atomic *slot, const char *name);
/* May this process get something new? Not the child of a vfork: its parent would believe it. */
bool preload_may_attach(void);

/* ---- attach.c -------------------------------------------------------------------------------- */

/* A descriptor that the daemon knows of. Its memory never serves for anything else. */
struct file {
    atomic_uint refs;
    atomic_bool is_used;
    const struct share_board *board;
    const struct share_window *window; /* NULL: it is not open for reading */
    struct share_ring *ring;
    uint64_t ring_id;
    atomic_int fd;       /* -1: that number means another file now */
    uint32_t generation; /* of the descriptor */
    uint32_t page_count;
    bool may_write;
    bool is_direct;
    /* Guesses. Threads may overwrite each other's. */
    alignas(64) atomic_ulong next; /* where the last miss ended, */
    atomic_ulong top;              /* and the highest one */
    atomic_uint ahead;
    atomic_uint misses;
    atomic_uint pauses[2];   /* so many reads and writes go to the kernel, */
    atomic_uint paused[2];   /* and so many did after the last refusal */
    atomic_ulong kernel_ns;  /* of a read there, lately */
    atomic_ulong crowded_ns; /* nobody spins before that */
    atomic_long credit_ns;
};

/* The file of a descriptor that is used often; else NULL. End with file_put. */
struct file *file_get(int fd);
void file_put(struct file *file);
/* These descriptors may mean something else from now on. */
void files_forget(unsigned first, unsigned last);
/* Around a call that closes or replaces the descriptor. The first waits for the reads and writes
 * of other threads. is_done: the call has succeeded. */
void file_replace_begin(int fd);
void file_replace_end(int fd, bool is_done);
/* In the child of a fork: the calls of other threads will never end. */
void files_disown(void);
/* Grows when a descriptor is forgotten. 0: nobody counts for this descriptor. */
uint32_t file_generation(int fd);
/* The board of that daemon. fd: on its mount. NULL: it cannot be had. */
const struct share_board *board_get(uint64_t id, int fd);
static inline bool board_lives(const struct share_board *board)
{
    return (__atomic_load_n(&board->owner, __ATOMIC_ACQUIRE) & 0x3fffffff) != 0; /* a thread */
}

/* ---- io.c, watch.c --------------------------------------------------------------------------- */

/* read, write, pread or pwrite. kernel: makes the program's own call. */
struct io {
    int fd;
    bool writes;
    bool at_offset; /* else where the descriptor is */
    void *data;
    size_t bytes;
    off_t offset;
    ssize_t (*kernel)(int fd, void *data, size_t bytes, off_t offset);
};
/* As the C library does: these two set errno. */
ssize_t preload_io(const struct io *io);
int preload_stat(int dir, const char *path, struct stat *ret_stat, int flags);

#endif
