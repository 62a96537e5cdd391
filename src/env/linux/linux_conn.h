/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_LINUX_CONN_H
#define CFS_ENV_LINUX_CONN_H

/* What the two halves of a connection share: linux_conn.c and linux_send.c. */

#include "env/linux/linux_internal.h"

enum recv_mode {
    RECV_MULTISHOT,
    RECV_SHARED, /* one receive into a buffer of the ring */
    RECV_OWN,    /* ... of the connection */
    RECV_LARGE,  /* one that waits until so much of a payload is there */
};

/* Bytes that were received and cannot be used yet. */
struct held {
    uint8_t *data;
    size_t bytes;
};

struct linux_ktls {
    uint64_t bulk_bytes; /* of large payloads */
    uint64_t key_bytes;  /* that the kernel has encrypted with its key */
    bool tried;
    bool seals; /* parts are plain, and the kernel makes the records */
};

struct linux_conn {
    struct conn base;
    struct linux_reactor *linux_reactor;
    int fd;
    uint32_t ops_pending;
    struct linux_op recv_op;
    enum recv_mode recv_mode;
    bool recv_canceled;  /* the multishot receive was told to end */
    uint32_t bulk_count; /* small messages until it is bulk no more */
    struct msg_parser parser;
    uint8_t *recv_buffer;   /* RECV_OWN */
    struct buf *recv_large; /* RECV_LARGE */
    bool recv_armed;
    struct linux_tls tls;
    struct linux_ktls kernel;
    struct tls_step step;
    struct held shaken; /* C4: what the step reads */
    struct waitq shake; /* of linux_conn_shake */
    bool open;          /* the handshake has ended */
    struct held wire;   /* as it came, while paused */
    struct held held;   /* decrypted, while paused */
    struct list plain;  /* parts to be encrypted */
    struct linux_op send_op;
    struct list sender_link; /* linux_reactor->senders */
    struct list parts;
    struct buf *head_buf; /* where heads gather */
    bool sending;
    bool send_wait;         /* the peer's window was full: the next send waits for room */
    struct list quiet_link; /* linux_reactor->quiet, while a quiet send has not been settled */
    uint32_t quiet_bytes;
    uint64_t zerocopy_ns; /* it sends without a copy from then on; UINT64_MAX: never */
    struct msghdr send_msg;
    struct iovec send_iov[SEND_PARTS_MAX];
};

static inline struct linux_conn *linux_conn_of(struct conn *conn)
{
    return container_of(conn, struct linux_conn, base);
}

/* linux_conn.c. One operation less; true if the connection is over (and perhaps gone). */
bool linux_conn_op_ended(struct linux_conn *conn);
/* The connection failed, or its peer closed it. */
void linux_conn_fail(struct linux_conn *conn, int error);

/* linux_ktls.c. Before a send: the kernel may take a key, or its next one. -ERR_CONN_LOST. */
must_check int linux_ktls_prepare(struct linux_conn *conn);

/* linux_send.c */
void linux_send_init(struct linux_conn *conn, bool same_host);
void linux_send_fini(struct linux_conn *conn);
/* Look at the end of the turn whether there is something to send. */
void linux_send_soon(struct linux_conn *conn);
/* Send the buffer's bytes as they are. */
void linux_send_raw(struct linux_conn *conn, struct buf *buf);

#endif
