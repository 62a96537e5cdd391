/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_KEEP_H
#define CFS_FRONT_FUSE_KEEP_H

/* The memory that a daemon leaves to the next one (theory in keep.c). */

#include "base/stock.h"
#include "client/kept.h"
#include "client/past.h"
#include "front/fuse/fuse_internal.h"
#include "front/fuse/metrics.h"
#include "front/fuse/stragglers.h"
#include "front/fuse/tail.h"

enum {
    KEEP_LARGE_COUNT = 512, /* buffers that hold any request, */
    KEEP_SMALL_COUNT = 16384,
    KEEP_SMALL_BYTES = 8 << 10, /* and such that hold one of this size */
    KEEP_REQUESTS = KEEP_LARGE_COUNT + KEEP_SMALL_COUNT,
    KEEP_FILES = 1 << 20,
    KEEP_INODES = 1 << 16, /* further ones are in annexes */
    KEEP_ANNEX_BYTES = 2 << 20,
    KEEP_SURES = 1 << 22,
    KEEP_CLOSED = 1024,   /* more than a client has to tell, unless a group is silent */
    KEEP_CRASHES_MAX = 3, /* then a request is answered with EIO */
    KEEP_WRITTEN = 4096,  /* above all errors */
    KEEP_VERSION = 29,    /* of these structs: +1 with each change of a field */
};

enum keep_state {
    KEEP_FREE,
    KEEP_READING, /* the device is read into it: a request is there if the header says so */
    KEEP_REQUEST, /* not answered yet */
};

/* What the keeper has done with a request (deputy.c). */
enum keep_deputy {
    KEEP_UNANSWERED,
    KEEP_ANSWERED,
    KEEP_OWED, /* answered, and still to be served */
};

/* What is in the buffer of the same number. */
struct keep_request {
    uint32_t state; /* enum keep_state, written last */
    uint32_t bytes;
    uint32_t channel;
    uint32_t crashes; /* of daemons, while it was under way */
    uint32_t interrupted;
    uint32_t answer; /* 1 + errno, or KEEP_WRITTEN + bytes, if it is nothing else; 0: not known */
    uint32_t deputy; /* enum keep_deputy */
    uint32_t zero;
    uint64_t begun_ns;
    uint64_t since_ns; /* as in struct fuse_request; 0: no daemon has begun to serve it */
    uint64_t until_ns; /* its deadline as of fuse_waits.ran_ns (silence.c); 0: none is noted */
};

/* A handle of the kernel. */
struct keep_file {
    uint32_t is_open;    /* written last */
    uint32_t generation; /* of the handle, the last one used */
    uint64_t unique;     /* the request that opened it, */
    uint32_t open_flags; /* and what was answered */
    uint32_t sync;       /* as in struct fuse_handle */
    struct client_opened opened;
};

/* The last answers to what umount asks for. The keeper repeats them (deputy.c). */
struct keep_root {
    struct fuse_attr attr;          /* mode 0: there is none */
    struct fuse_statfs_out figures; /* bsize 0: the same */
};

struct keep_memory {
    uint64_t layout; /* 0: new */
    uint32_t started;
    uint32_t direct_maps;
    uint32_t expires;
    uint32_t files_top; /* no handle beyond was ever used */
    uint32_t closed_count;
    uint32_t short_setxattr;        /* the kernel lacks FUSE_SETXATTR_EXT */
    uint32_t device_number;         /* of fuse_device_number */
    uint32_t stand_in_count;        /* numbers that were tried */
    struct fuse_rights root_rights; /* the root has no row among the inodes */
    uint32_t inodes_top;            /* no row beyond was ever used */
    uint32_t sures_top;             /* the same */
    uint32_t sures_overflow;        /* a daemon had further rows in its heap */
    struct keep_root root;
    struct fuse_threads threads;
    struct fuse_waits waits;
    struct fuse_features features;
    struct client_kept client;
    struct kept_pasts pasts;
    struct fuse_acls acls;
    struct fuse_spares spares;
    struct fuse_calls calls;
    struct fuse_doubt doubts[FUSE_DOUBTS];
    struct client_opened closed[KEEP_CLOSED]; /* the last ones, in a ring */
    struct keep_request requests[KEEP_REQUESTS];
    struct keep_file files[KEEP_FILES];
    struct fuse_inode inodes[KEEP_INODES];
    struct fuse_sure sures[KEEP_SURES];
    struct kept_work works[KEEP_REQUESTS];
    alignas(4096) uint8_t large[KEEP_LARGE_COUNT][FUSE_READ_BUFFER];
    uint8_t small[KEEP_SMALL_COUNT][KEEP_SMALL_BYTES];
};

/* A daemon goes on only with what one of the same layout has left. Never 0. */
uint64_t keep_layout(void);

/* The memory as this process sees it. */
struct fuse_keep {
    struct keep_memory *memory;
    struct stock large, small;
    struct buf *bufs; /* by number: large ones first */
    uint64_t aged_ns; /* when unused ones gave their memory back last */
    int file;         /* of the memory; or -1 */
    int keeper;       /* socket; -1: nobody listens */
    bool crashed;
    int devices[FUSE_DEVICES_MAX];
    uint32_t device_count;
    struct fuse_front *front;
    struct fuse_served served[FUSE_OPCODE_MAX + 1]; /* by this daemon */
};

/* ---- requests -------------------------------------------------------------------------------- */

/* Take the buffers over from the keeper and earlier daemons. If the daemon continues a mount, call
 * it just before it serves. Else fuse_keep_open has done it. */
void fuse_keep_claim(struct fuse_keep *keep);
/* An empty buffer for the next read of a channel's device. NULL: all are in use. */
struct buf *fuse_keep_expect(struct fuse_keep *keep, uint32_t channel);
/* A request of count bytes has come into *buf. Returns the buffer that holds it until it is
 * answered: the same one (*buf is NULL then), or a smaller one. */
struct buf *fuse_keep_take(struct fuse_keep *keep, struct buf **buf, uint32_t count);
/* There is nothing in it (any more) that wants an answer, and it is read into again. */
void fuse_keep_empty(struct buf *buf);
/* The request was answered, or needs no answer. The buffer lives as long as its references. */
void fuse_keep_answered(struct buf *buf);
/* Does the buffer of that number hold a request that wants an answer? */
bool fuse_keep_holds(const struct keep_memory *memory, uint32_t number);
struct keep_request *fuse_keep_row(const struct buf *buf);
struct kept_work *fuse_keep_work(const struct buf *buf);

/* ---- idle memory ----------------------------------------------------------------------------- */

#define KEEP_UNUSED_NS (60 * NS_PER_S)
/* Buffers of requests and of written bytes give their pages back, if they have been free since it
 * last did so. It does so once in KEEP_UNUSED_NS at most. Each request calls it. */
void fuse_keep_age(struct fuse_keep *keep);
/* The pages that free buffers have. */
uint64_t fuse_keep_free_bytes(const struct fuse_keep *keep);

/* ---- files ----------------------------------------------------------------------------------- */

#define KEEP_PIN UINT64_MAX /* in place of a request's number: the handle is a pin (pins.c) */
/* The request of that number is about to be answered with this open file. */
void fuse_keep_file(const struct fuse_handles *handles, uint64_t unique,
                    const struct fuse_open_out *open);
/* The next daemon is to tell the servers that this file is closed (M5). */
void fuse_keep_closed(struct fuse_keep *keep, const struct client_opened *opened);
/* The handle of that number is free now. */
void fuse_keep_close(struct fuse_keep *keep, uint32_t number);

/* ---- annexes --------------------------------------------------------------------------------- */

/* How many earlier daemons have left. */
uint32_t fuse_keep_annexes(const struct fuse_keep *keep);
/* Map the KEEP_ANNEX_BYTES of that number, for as long as the process lives. New ones are zeroes.
 * Numbers are asked for in rising order. NULL: the system refuses. Later ones are gone, too. */
void *fuse_keep_annex(struct fuse_keep *keep, uint32_t number);

/* ---- the keeper (keep_fd.c) ------------------------------------------------------------------ */

/* Hand a device to the keeper; -1: say that the mount is in use. Nobody needs to listen. */
void fuse_keep_tell(const struct fuse_keep *keep, int fd);
/* Does the keeper live? */
bool fuse_keep_is_kept(const struct fuse_keep *keep);

/* ---- the next daemon (keep_resume.c) --------------------------------------------------------- */

/* Go on where an earlier daemon has stopped. Its devices are served already. */
may_yield void fuse_keep_resume(struct fuse_front *front);
/* The same if the mount has ended. Only what is left for servers counts. */
may_yield void fuse_keep_resume_ended(struct fuse_front *front);
/* Until servers have all that the memory has for them, or another daemon is to go on. */
may_yield void fuse_keep_await_sent(struct fuse_front *front);
/* Was the earlier daemon done with the request? Then it is answered here. */
may_yield bool fuse_keep_done(struct fuse_request *request);
/* The request has had its answer. Close what was opened for it in vain (M11), and tell of bytes
 * that an earlier daemon may have left behind the end of a file. */
may_yield void fuse_keep_end(struct fuse_request *request);

#endif
