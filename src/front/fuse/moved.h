/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_MOVED_H
#define CFS_FRONT_FUSE_MOVED_H

/* Names that two mounts change at once (theory in moved.c). */

#include "client/client.h"

struct fuse_front;
struct fuse_notice;
struct fuse_request;

enum { FUSE_LOOKED = 64, FUSE_TRIES = 1024 };

/* A thread whose call got ESTALE, from us or perhaps from the kernel. */
struct fuse_try {
    uint32_t thread; /* its number + 1; 0: free */
    uint64_t since_ns;
    uint64_t from; /* hashes of the names */
    uint64_t to;
    uint64_t source; /* RENAME_NOREPLACE: hash of the old place, until the new one is looked up */
    bool hidden;     /* the second name was said to be absent */
    bool forgotten;  /* the notice has landed */
    bool has_lock;   /* of the directory, so the notice cannot land */
    uint64_t dir;    /* the kernel was to move this directory, */
    uint32_t move;   /* as this one of its moves, */
    bool failed;     /* and the thread has not been seen to use it */
    struct fuse_notice *notice; /* that the file has moved; or NULL */
};

/* The directory that a thread's last LOOKUP has found. */
struct fuse_found {
    uint32_t thread;
    uint64_t place; /* its hash */
    uint64_t node;  /* 0: none */
};

/* The nodes of which the kernel has one at a place, if it has a directory there. 0: none. */
struct fuse_victims {
    uint64_t nodes[2];
};

/* Who has asked for changes of names. */
struct fuse_changers {
    uint32_t last;     /* thread, */
    uint64_t last_ns;  /* and when; */
    uint64_t other_ns; /* when another one did before */
};

/* Take over the tries that an earlier daemon has left. */
void fuse_tries_resume(struct fuse_front *front);
/* Around a change of names that were there. to: NULL if there is only one. Returns result. */
void fuse_change_begins(struct fuse_request *request, const struct client_place *from,
                        const struct client_place *to);
may_yield int fuse_change_ends(struct fuse_request *request, const struct client_place *from,
                               const struct client_place *to, int result);
/* The change has just ended with -ERR_CROSSED, and is a rename with RENAME_NOREPLACE. */
void fuse_expect_no_replace(const struct fuse_request *request, const struct client_place *from);
/* Before a request that removes or replaces what is at the place. */
struct fuse_victims fuse_victims_at(const struct fuse_request *request,
                                    const struct client_place *place);
/* Have the request's first try refused, if that is no longer there. */
void fuse_victims_name(struct fuse_request *request, const struct fuse_victims *victims);
/* The request has succeeded. */
void fuse_victims_die(struct fuse_front *front, const struct fuse_victims *victims);
/* Before a request is served. */
may_yield void fuse_moved_sees(const struct fuse_request *request);
/* The kernel forgets so many answers about this node. */
void fuse_moved_forgets(struct fuse_front *front, uint64_t node, uint64_t lookups);
/* Answer a LOOKUP that has found this directory at the place. As fuse_reply. */
may_yield int fuse_reply_dir(struct fuse_request *request, const struct client_place *place,
                             const struct wire_attr *attr);
/* A LOOKUP found this file at the place. 0, or the error that is the answer instead. */
may_yield must_check int fuse_check_moved(struct fuse_request *request,
                                          const struct client_place *place,
                                          const struct wire_attr *attr);
/* A LOOKUP found nothing at the place. */
void fuse_note_absent(struct fuse_request *request, const struct client_place *place);

#endif
