/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_AGAIN_H
#define CFS_FRONT_FUSE_AGAIN_H

/* The kernel's second try of an open (theory in again.c). */

#include "client/client.h"
#include "client/kept.h"

struct fuse_front;
struct fuse_request;

enum { FUSE_AGAIN_COUNT = 1024 };

/* A thread that got ESTALE and will try again, and the attributes that it got since. */
struct fuse_again {
    uint32_t thread; /* its number + 1; 0: free */
    uint64_t since_ns;
    uint64_t ino; /* whose attributes were told last */
    uint64_t change;
    uint64_t asked_ns;
};

/* The file that a thread's LOOKUP holds open for its OPEN. */
struct fuse_held {
    uint32_t thread; /* its number + 1, written last; 0: free */
    uint64_t asked_ns;
    struct client_opened opened;
};

/* By which attributes the kernel has allowed an open. */
struct fuse_judged {
    uint64_t ns;     /* they were not older then */
    uint64_t change; /* theirs, in a last try; 0: it is not known */
    bool is_last;    /* they were told in a second try */
};

/* The file that a thread has opened last. */
struct fuse_opener {
    uint32_t thread; /* its number + 1; 0: free */
    uint32_t uid;    /* threads that all have number 0 may be of several users */
    uint64_t fh;
    struct fuse_judged judged;
};

/* The request is answered with ESTALE: its thread will walk the path again. */
void fuse_expect_again(struct fuse_request *request);
/* With each answer. */
void fuse_again_answered(const struct fuse_request *request);
/* The request is answered with these attributes. */
void fuse_told(struct fuse_request *request, const struct wire_attr *attr);
/* Of the request's inode. */
struct fuse_judged fuse_judged_of(const struct fuse_request *request);
/* client_lookup for a LOOKUP. In a second try the file stays there until the thread opens it. */
may_yield must_check int fuse_lookup(struct fuse_request *request, const struct client_place *place,
                                     struct wire_attr *ret_attr);
/* Has the request's thread just had ESTALE? It has looked all names up again then. */
bool fuse_is_second_try(const struct fuse_request *request);
/* Is the request's inode held for its thread? */
bool fuse_is_held(const struct fuse_request *request);
/* The thread's try has come to its end. */
void fuse_again_end(const struct fuse_request *request);
/* The OPEN is answered with this handle. */
void fuse_opener_note(const struct fuse_request *request, uint64_t fh, struct fuse_judged judged);
/* For the SETATTR of O_TRUNC: the file that its thread has opened, and how that was judged. NULL:
 * it is not known. Each open is found once. */
struct client_file *fuse_opener_take(const struct fuse_request *request,
                                     struct fuse_judged *ret_judged);
/* Hold the files that an earlier daemon has held. */
void fuse_holds_resume(struct fuse_front *front);

#endif
