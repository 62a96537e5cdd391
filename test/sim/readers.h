/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_READERS_H
#define CFS_TEST_SIM_READERS_H

/* What has been done to a file, and whether a reader may see what it sees (readers.c). */

#include "cell.h"

enum {
    READERS_CELLS_MAX = 512, /* of one read or write */
    READERS_OPS_MAX = 80,    /* changes of one file */
};
#define READERS_NEVER UINT64_MAX

enum readers_verb { READERS_WRITE, READERS_TRUNCATE, READERS_PUNCH };

struct readers_change {
    enum readers_verb verb;
    uint32_t client;
    uint32_t life;      /* of the client */
    uint32_t stamp;     /* WRITE: in its cells */
    uint32_t cell;      /* WRITE, PUNCH: the first */
    uint32_t count;     /* WRITE, PUNCH */
    uint32_t size;      /* TRUNCATE: in cells */
    uint64_t begin_ns;  /* moments: when it was asked for, */
    uint64_t end_ns;    /* acknowledged, or NEVER, */
    uint64_t closed_ns; /* and when a close or an fsync by the same client covered it, or NEVER */
};

struct readers_file {
    uint64_t ino;
    uint32_t number; /* for people */
    uint32_t count;
    struct readers_change changes[READERS_OPS_MAX];
};

struct readers_read {
    uint32_t client;
    uint32_t life;
    uint32_t cell;
    uint32_t count;     /* wanted */
    uint32_t got;       /* less: there the file ended */
    uint64_t opened_ns; /* when the open was asked for */
    uint64_t begin_ns;
    uint64_t end_ns;
    bool kept; /* by the kernel, from an earlier open: only what was closed by then has to show */
    uint32_t seen[READERS_CELLS_MAX]; /* stamps */
};

/* NULL: the file has had its changes. */
struct readers_change *readers_begin(struct readers_file *file, const struct readers_change *change,
                                     uint64_t now_ns);
/* A client's close or fsync, begun at begin_ns, succeeded: it covers what it had been told before.
 */
void readers_closed(struct readers_file *file, uint32_t client, uint32_t life, uint64_t begin_ns,
                    uint64_t now_ns);
/* Is it what somebody may see? Prints what is wrong. ttl_ns: so long what is known of an open file
 * may be believed. */
bool readers_check(const struct readers_file *file, const struct readers_read *read,
                   uint64_t ttl_ns);

#endif
