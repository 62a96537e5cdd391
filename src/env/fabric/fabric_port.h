/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_FABRIC_PORT_H
#define CFS_ENV_FABRIC_PORT_H

/* One endpoint of libfabric, for one peer. Only fabric_port.c, fabric_open.c and fabric_load.c know
 * the library. One thread at a time may use a port. Nothing here uses env or base/mem.h. */

#include <stdatomic.h>

#include "env/fabric.h"

enum {
    PORT_SLOTS = 64,        /* frames on their way, in each direction */
    PORT_SLOT_BYTES = 4096, /* shm copies so much without a system call */
};

/* An operation. The provider has it until it is done, or the port has stopped. */
struct port_op {
    uint32_t bytes; /* received */
    bool done;
};

struct port_key; /* registered memory */

/* RMA between `data` and the memory of the peer. */
struct port_rma {
    struct port_op op;
    uint8_t *data;
    uint32_t bytes;
    struct port_key *local; /* NULL if the provider needs none */
    uint64_t address;
    uint64_t key;
};

struct fabric_port {
    struct wire_fabric_terms terms;
    bool serves;
    atomic_bool canceled; /* port_meet is to give up; any thread sets it */
    char why[96];         /* what has failed, for the log */

    struct fi_info *info;
    struct fid_fabric *fabric;
    struct fid_eq *eq;
    struct fid_pep *listener;
    struct fid_domain *domain;
    struct fid_av *av;
    struct fid_cq *cq;
    struct fid_ep *ep;
    uint64_t peer;
    uint64_t key_count;
    bool has_devices; /* FI_HMEM */
    bool needs_local_keys;
    uint8_t *slots; /* to receive, and behind them to send */
    struct port_key *slots_key;
    struct port_op receives[PORT_SLOTS];
    struct port_op send; /* stands for all of them */
    uint32_t sending;    /* sends that are not done */

    /* fabric.c */
    struct list link;
    struct linux_thread *helper;
    int (*task)(struct fabric_port *port);
    atomic_int task_result; /* 1: it runs */
};

/* ---- fabric_open.c. These block. Errors as in env/fabric.h; `why` says more. ---------------- */

/* terms and serves are set, and the rest is zero. A server of verbs or tcp sets terms.port. */
must_check int port_open(struct fabric_port *port);
/* After it, frame 0 has gone both ways. */
must_check int port_meet(struct fabric_port *port);
/* Close the endpoint: the peer reaches no memory any more, and no operation goes on. */
void port_stop(struct fabric_port *port);
/* Stop, and free all. Keys of port_register must have been dropped. Also after a failed open. */
void port_close(struct fabric_port *port);

/* ---- fabric_port.c. Errors: -EAGAIN (poll, and try again); -ERR_CONN_LOST (for good). -------- */

static inline uint8_t *port_slot(const struct fabric_port *port, bool to_send, uint32_t frame)
{
    return port->slots + ((size_t)to_send * PORT_SLOTS + frame % PORT_SLOTS) * PORT_SLOT_BYTES;
}
/* Frames arrive in the order in which their slots were given. */
must_check int port_receive(struct fabric_port *port, uint32_t frame);
must_check int port_send(struct fabric_port *port, uint32_t frame, uint32_t bytes);
must_check int port_move(struct fabric_port *port, struct port_rma *rma, bool writes);
/* Mark the operations that are done. Returns how many. */
must_check int port_poll(struct fabric_port *port);

enum port_access { PORT_LOCAL = 0, PORT_PEER_READS = 1, PORT_PEER_WRITES = 2 };
/* access: bits of enum port_access. NULL: the provider refuses (see ulimit -l). */
struct port_key *port_register(struct fabric_port *port, const struct fabric_memory *memory,
                               uint32_t access);
/* NULL is fine. */
void port_key_drop(struct port_key *key);
/* Set what the peer calls rma->data, which lies in the memory of the key that begins at start. */
void port_name(const struct fabric_port *port, struct port_key *key, const uint8_t *start,
               struct port_rma *rma);

/* ---- fabric_load.c --------------------------------------------------------------------------- */

/* The functions of libfabric that are not inline. */
struct libfabric {
    int (*getinfo)(uint32_t version, const char *node, const char *service, uint64_t flags,
                   const struct fi_info *hints, struct fi_info **info);
    void (*freeinfo)(struct fi_info *info);
    struct fi_info *(*dupinfo)(const struct fi_info *info);
    int (*fabric)(void *attr, struct fid_fabric **fabric, void *context);
    const char *(*strerror)(int error);
};
/* The first call blocks for 0.2 s. NULL: the library is not installed. */
const struct libfabric *libfabric_load(void);
/* Bracket calls of the library. False: a peer has kept a lock, and the port must not be used. */
void libfabric_enter(void);
bool libfabric_leave(void);
/* This thread opens the port of a server. The first port of a process decides for all. */
void libfabric_serve(void);

#endif
