/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_FUZZ_STAGE_H
#define CFS_TEST_FUZZ_STAGE_H

/* A simulated world for one input: a server, an observer with a client, and a speaker who does what
 * the target wants. */

#include "../sim/cluster.h"
#include "fuzz.h"

enum {
    STAGE_SESSION = 42,     /* of who works, and of who speaks instead of him */
    STAGE_INPUT = 60 << 10, /* room for a true input */
    STAGE_SMALL = 100,      /* bytes of a file that is in its inode, */
    STAGE_LARGE = 12 << 10, /* and of one that is not */
};

struct stage {
    struct slice input;
    void (*speak)(void);  /* in a fiber of the speaker; may yield */
    void (*direct)(void); /* NULL, or what follows that, outside of fibers */
    /* NULL, or: a message goes over a connection, as conn_send. False: send it. True: it has been
     * sent, or is not to be. */
    bool (*sends)(struct conn *conn, const struct wire_header *header, struct buf_slice payload);
    struct mem_heap *buffers; /* large ones (decoder.c) */
    struct cluster cluster;
    struct sim_node *observer;
    struct sim_node *speaker;
    struct client *client; /* the observer's */
    struct map_client *map;
    char mount_key[KEY_TEXT_MAX]; /* by which users are translated, each to himself */
    bool plain_key;               /* or are not translated */
    bool trusted;     /* more than a mount has spoken: the server need not serve afterwards */
    bool delegates;   /* the speaker's clients take directories */
    uint32_t copies;  /* that the cluster wants; 0: one */
    uint32_t audited; /* lines of the audit log */
    uint32_t nodes;   /* at the start; 0: one */
    bool busy;        /* the first node has no idle time */
    bool speaks;      /* the world is built */
    bool done;
    bool serves;
};
extern struct stage *stage; /* of the input at hand */
extern const struct client_cred stage_root;

/* Build the world, call speak, and see that the server still serves. */
void stage_play(struct stage *new);

/* For direct: run a fiber of the speaker to its end. */
void stage_run(void (*speak)(void));

/* For speak: the only key of the speaker from now on. At first he has that of a node. */
void stage_use_key(const char *text);
/* For speak: a client; where a file is; write, flush and read one. session: a small number, or
 * rpc_session_of(STAGE_SESSION), which the client can prove without the key of a node. */
struct client *stage_client(uint64_t session, uint64_t io_timeout_ns);
struct client_place stage_place(uint64_t dir, const char *name);
may_yield int stage_write(struct client *client, uint64_t dir, const char *name, uint32_t bytes);
/* Does the connection lead to the speaker? */
bool stage_hears(const struct conn *conn);
void stage_send(struct conn *conn, struct wire_header *header, const void *body,
                struct buf_slice payload);

/* reply.c: one of everything that a client can do. Results do not matter. */
may_yield void stage_work(struct client *client);

#endif
