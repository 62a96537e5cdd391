/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_THROUGH_H
#define CFS_FRONT_FUSE_THROUGH_H

/* Writes through pages that a READ overtakes (theory in through.c). */

#include "base/list.h"
#include "env/env.h"

struct fuse_front;
struct fuse_request;

enum { FUSE_FETCHES = 256, FUSE_SETTLED = 1024 };

/* Bytes of a file, and the thread that has asked for them. */
struct fuse_span {
    uint64_t ino;
    uint64_t from;
    uint64_t to;
    uint32_t thread;
};

/* What a front keeps for this. */
struct fuse_through {
    struct fuse_fetch {
        struct fuse_span span;
        uint64_t came_ns;
    } fetches[FUSE_FETCHES]; /* the last READs, a ring */
    uint64_t fetch_count;
    uint64_t unknown_ns; /* READs that came before this are not in the ring */
    struct fuse_settled {
        uint64_t ino;
        uint64_t ns;         /* READs that came before this have overtaken nothing */
    } settled[FUSE_SETTLED]; /* by inode */
    struct list passages;
    uint64_t passage_count;
    struct waitq passed;
};
void fuse_through_init(struct fuse_through *through);
/* An earlier daemon has served the mount until now. */
void fuse_through_resume(struct fuse_through *through);
/* No page that was asked for before that time can lack a write: the kernel has dropped them all, or
 * nobody could write. */
void fuse_through_settle(struct fuse_front *front, uint64_t ino, uint64_t ns);

/* A request under way. It lies in its handler's memory. */
struct fuse_passage {
    struct list link; /* in through->passages, in the order of their coming, or in none */
    enum fuse_passage_kind {
        FUSE_PASS_READ,
        FUSE_PASS_WRITE,
        FUSE_PASS_DIRECT, /* a write that goes around the pages */
        FUSE_PASS_WRITEBACK,
        FUSE_PASS_LOCKED, /* the last page of a write */
        FUSE_PASS_HOLE,   /* the client makes it, */
        FUSE_PASS_ZEROES, /* and has made it */
    } kind;
    const struct fuse_request *request;
    uint64_t number;
    struct fuse_span span;
    uint8_t *bytes; /* of the request; NULL for a READ */
    bool parked;    /* its pages are locked, and have no bytes yet (notify.c) */
};
/* Before the client is called. It may change the bytes of a writeback. A READ does not wait. */
may_yield void fuse_passage_begin(struct fuse_request *request, struct fuse_passage *passage,
                                  enum fuse_passage_kind kind, uint64_t offset, struct slice bytes);
/* The client has taken a program's write: put its bytes into pages that may lack them. True: the
 * caller has to drop the page of the last byte, after its answer. */
may_yield must_check bool fuse_passage_mend(struct fuse_request *request,
                                            const struct fuse_passage *write);
/* The same for a hole in a file that programs may store into: before the client is called, and
 * after it has succeeded. fuse_passage_end comes before the answer. */
may_yield void fuse_hole_begin(struct fuse_request *request, struct fuse_passage *hole,
                               uint64_t from, uint64_t to);
may_yield void fuse_hole_mend(struct fuse_request *request, struct fuse_passage *hole);
/* An earlier daemon may have made this hole. Writebacks get its zeroes until fuse_passage_end. */
void fuse_hole_resume(struct fuse_request *request, struct fuse_passage *hole, uint64_t from,
                      uint64_t to);
/* O7. Before a write through pages asks any server. It may begin the passage of its last page. The
 * caller ends that when the client has the bytes. */
may_yield void fuse_write_parks(struct fuse_request *request, const struct fuse_passage *write,
                                struct fuse_passage *last_page);
/* Of the parked requests within the span, the one with the lowest offset. NULL: there is none. */
const struct fuse_span *fuse_through_parked(const struct fuse_front *front,
                                            const struct fuse_span *span);
/* Is a program's write of the file under way? */
bool fuse_through_writes(const struct fuse_front *front, uint64_t ino);
/* After the answer to a READ, but before that to a WRITE. */
void fuse_passage_end(struct fuse_front *front, struct fuse_passage *passage);

#endif
