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

/* The file that a thread has opened last. */
struct fuse_opener {
    uint32_t thread; /* its number + 1; 0: free */
    uint32_t uid;    /* threads that all have number 0 may be of several users */
    uint64_t fh;
    uint64_t judged_ns; /* the kernel's attributes were not older then */
};

/* The request is answered with ESTALE: its thread will walk the path again. */
void fuse_expect_again(struct fuse_request *request);
/* With each answer. */
void fuse_again_answered(const struct fuse_request *request);
/* The request is answered with these attributes. */
void fuse_told(struct fuse_request *request, const struct wire_attr *attr);
/* Is this a second try, and are these the attributes that its thread got last? */
bool fuse_was_told(const struct fuse_request *request, const struct wire_attr *attr);
/* The kernel has judged the request's inode by attributes that are not older than this time. */
uint64_t fuse_judged_ns(const struct fuse_request *request);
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
void fuse_opener_note(const struct fuse_request *request, uint64_t fh, uint64_t judged_ns);
/* For the SETATTR of O_TRUNC: the file that its thread has opened, and that time. NULL: it is not
 * known. Each open is found once. */
struct client_file *fuse_opener_take(const struct fuse_request *request, uint64_t *ret_judged_ns);
/* Hold the files that an earlier daemon has held. */
void fuse_holds_resume(struct fuse_front *front);

#endif
