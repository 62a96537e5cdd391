/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_LINUX_INTERNAL_H
#define CFS_ENV_LINUX_INTERNAL_H

#include <liburing.h>
#include <openssl/ssl.h>

#include "env/linux.h"
#include "env/linux/linux_engine.h"
#include "env/reactor_internal.h"

enum {
    RECV_BUFFERS = 32, /* power of two; together they fit a core's L2 cache */
    RECV_BUFFER_BYTES = 64 << 10,
    RECV_GROUP = 1,
    SEND_PARTS_MAX = 64,            /* of one sendmsg */
    SEND_HEAD_BUF_BYTES = 16384,    /* heads of small messages gather in these */
    RECORD_BYTES = 16 << 10,        /* of TLS: the largest plain text of one */
    SEAL_BYTES = 15 * RECORD_BYTES, /* encrypted at a time: with what is added still 256 KiB */
    SEND_ZEROCOPY_MIN = 128 << 10,
    SEND_QUIET_MAX = 32 << 10,
    RECV_BULK_MESSAGES = 64, /* small messages until a connection counts as bulk no more */
};

struct signal_row {
    int signo;
    void (*fn)(void *context, int signo);
    void *context;
};

struct linux_reactor {
    struct reactor base;
    const struct linux_engine *engine;
    struct linux_epoll *epoll; /* NULL: the engine is io_uring */
    const char *epoll_why;
    struct io_uring ring; /* only without epoll */
    bool stop;
    int signal_fd; /* -1: none */
    struct signal_row signals[LINUX_SIGNALS_MAX];
    uint32_t signal_count;
    struct linux_op signal_op;
    bool passthrough;        /* the ring and the kernel take NVMe commands */
    bool zerocopy;           /* the kernel has IORING_OP_SENDMSG_ZC */
    bool zerocopy_always;    /* for tests: even to this host, where it is slower */
    uint16_t zerocopy_lacks; /* flags of such a send that the kernel has refused */
    bool ring_grows;         /* the kernel resizes the ring, and it is not at its maximum */
    bool ring_was_full;      /* in this turn */
    bool spins;              /* it polls a fabric, and does not sleep (U4) */
    uint64_t entered_ns;     /* when it has last asked the kernel, while it spins */
    struct io_uring_buf_ring *recv_ring; /* NULL: each connection has its own buffer */
    uint8_t *recv_buffers;
    struct linux_ring *keys;     /* NULL: none yet */
    struct linux_shaker *shaker; /* the same */
    struct list senders;         /* connections with something new to send in this turn */
    struct list quiet;           /* connections with a quiet send submitted in this turn */
    bool arena_tried;
    uint64_t arena_bytes_max; /* that may be registered */
    uint32_t disk_ops;        /* under way */
    struct list free_disk_ops;
    struct list free_parts;
    bool *dialed; /* by descriptor (G1 in linux_guest.c) */
    size_t dialed_room;
    bool hung_up;                 /* no connection is made any more */
    uint8_t record[RECORD_BYTES]; /* being put together, to be encrypted */
};

static inline struct linux_reactor *linux_of(struct reactor *reactor)
{
    return container_of(reactor, struct linux_reactor, base);
}

/* linux_uring.c. A submission entry; submits what is queued if the ring is full. */
struct io_uring_sqe *linux_sqe(struct linux_reactor *linux_reactor, struct linux_op *op);
/* A received buffer goes back to the kernel. */
void linux_recv_give(struct linux_reactor *linux_reactor, uint16_t index);

/* linux_arena.c. From now on, the thread's buffers come from memory that can be registered. */
void linux_arena_begin(struct linux_reactor *linux_reactor);
/* Does the run lie in registered buffer 0? More is registered if that helps. */
bool linux_arena_has(struct linux_reactor *linux_reactor, const void *data, uint64_t bytes);

/* linux_guest.c. Note a socket that is about to connect; close any socket; close the noted ones. */
void linux_socket_note(struct linux_reactor *linux_reactor, int fd);
void linux_socket_close(struct linux_reactor *linux_reactor, int fd);
void linux_sockets_close(struct linux_reactor *linux_reactor);

/* linux_http.c */
struct http *linux_http_new(void);
void linux_http_cancel(struct http *http);
void linux_http_free(struct http *http);
may_yield int linux_http_perform(struct http *http, const struct http_request *request,
                                 struct http_answer *answer);

/* linux_disk.c */
int linux_disk_open(struct reactor *reactor, const char *path, uint64_t size_bytes, uint32_t flags,
                    struct disk **ret_disk);
void linux_disk_close(struct disk *disk);
void linux_disk_submit(struct disk *disk, struct disk_io *io);
bool linux_disk_full(struct disk *disk);
void linux_disk_requests_free(struct linux_reactor *linux_reactor);

/* linux_key.c */
struct linux_key {
    struct key_owner owner;
    EVP_PKEY *pair; /* NULL: a stranger's */
    X509 *cert;
    X509 *authority;                /* whose certificate is of that; NULL: it is the authority */
    uint8_t print[KEY_PRINT_BYTES]; /* of the authority */
};
int linux_key_new(const char *authority, const struct format_uuid *cluster, enum key_role role,
                  uint64_t number, char text[KEY_TEXT_MAX]);
int linux_key_certify(const char *authority, const struct key_owner *owner,
                      char certificate[KEY_TEXT_MAX]);
/* NULL: it is none. The caller frees it. */
X509 *linux_cert_read(const char *text);
/* Give key the certificate, if it renews key's own (net_renew_key). It takes a reference. */
bool linux_key_renew(struct linux_key *key, X509 *cert);
/* The parts that key has, as PEM. -EINVAL. */
must_check int linux_key_write(const struct linux_key *key, char text[KEY_TEXT_MAX]);
int linux_key_look(const char *text, struct key_owner *ret_owner,
                   uint8_t ret_print[KEY_PRINT_BYTES]);
void linux_key_stranger(const struct format_uuid *cluster, const uint8_t print[KEY_PRINT_BYTES],
                        char text[KEY_TEXT_MAX]);
/* 0 or -EINVAL. End with linux_key_free. */
must_check int linux_key_read(const char *text, struct linux_key *ret_key);
void linux_key_free(struct linux_key *key);
/* What a certificate says. False: it is none of ours. */
bool linux_key_owner(const X509 *cert, struct key_owner *ret_owner);

/* linux_tls.c: the secret part of a connection. Its user gives it what was received, and sends what
 * it puts out. */
enum {
    TLS_SECRET_BYTES = 32,
    TLS_RECORD_MAX = 5 + RECORD_BYTES + 1 + 16, /* with header, kind and tag */
    TLS_KEY_BYTES = 16,
    /* What is in a record, and on it. */
    HOLDS_ALERT = 21,
    HOLDS_HANDSHAKE = 22,
    HOLDS_DATA = 23,
    HOLDS_READABLE = 201,
    KEY_UPDATE = 24, /* a handshake message of */
    KEY_UPDATE_BYTES = 5,
};
struct tls_half { /* one direction */
    EVP_CIPHER_CTX *cipher;
    uint64_t number; /* of the next record, since the key was taken */
    uint8_t secret[TLS_SECRET_BYTES];
    uint8_t iv[12];
};
struct linux_tls {
    SSL *ssl;                /* NULL: the handshake is over */
    struct linux_ring *ring; /* the keys that it began with */
    const uint8_t *in;       /* received, not taken yet */
    size_t in_bytes;
    struct buf *out; /* records are put here, behind out->bytes; the room has to suffice */
    struct tls_half sends;
    struct tls_half receives;
    uint8_t *begun; /* a record of which the rest is yet to come; NULL: there was none yet */
    uint32_t begun_bytes;
    bool readable;     /* file data is not encrypted; during the handshake: the server wants that */
    bool update_asked; /* the other end wants us to take a new key */
};
int linux_net_use_keys(struct reactor *reactor, const char *const *texts, uint32_t count,
                       struct net_key *named);
int linux_net_renew_key(struct reactor *reactor, const char *certificate);
void linux_keys_free(struct linux_reactor *linux_reactor);
/* -ENOKEY: ring is NULL, or has no key to serve with. */
must_check int linux_tls_init(struct linux_tls *tls, struct linux_ring *ring, bool connects);
/* No step may be under way. */
void linux_tls_fini(struct linux_tls *tls);
/* A step of the handshake, off the reactor: in and out belong to it until done is called, on the
 * reactor. result: 1: it is over, and *owner is who has the other end; 0: more input is needed;
 * -EKEYREJECTED, -ENOKEY, -ERR_CORRUPT_WIRE; -ERR_CONN_LOST: its caller had left before it. */
struct tls_step {
    struct list link; /* private to the thread of handshakes */
    struct linux_tls *tls;
    int fd; /* of the connection; open until done is called */
    void (*done)(struct tls_step *step);
    struct key_owner owner;
    int result;
};
/* False: too many are under way. */
must_check bool linux_tls_step(struct linux_reactor *linux_reactor, struct tls_step *step);
/* Is a step under way? */
bool linux_tls_is_busy(const struct linux_reactor *linux_reactor);
/* As guest_disown, for the pipes to the thread of handshakes. */
void linux_tls_disown(const struct linux_reactor *linux_reactor);

/* linux_record.c. Begin: the handshake has left the secrets of both halves. */
void linux_records_begin(struct linux_tls *tls);
void linux_records_end(struct linux_tls *tls);
/* The key that a half has now; go on to its next one. */
void linux_tls_key(const struct tls_half *half, uint8_t ret_key[TLS_KEY_BYTES]);
void linux_tls_next_key(struct tls_half *half);
/* Put data into tls->out, in encrypted records, or, if the connection has them, readable ones. */
void linux_tls_seal(struct linux_tls *tls, const uint8_t *data, uint32_t bytes, bool readable);
/* Put out only the frame of one readable record, of at most RECORD_BYTES. Returns the place in
 * tls->out at which the data has to be sent. */
uint32_t linux_tls_frame(struct linux_tls *tls, const uint8_t *data, uint32_t bytes);
/* The room that so many bytes in so many pieces take when sealed. */
uint32_t linux_tls_room(uint32_t bytes, uint32_t pieces);
/* How much has at least to be received until the next so many bytes can be opened. */
uint32_t linux_tls_missing(const struct linux_tls *tls, uint32_t bytes);
/* Put the data of the next record of tls->in into room (RECORD_BYTES, undefined after an error).
 * How much it is; 0: the rest of the record is yet to come. -ERR_CONN_LOST, -ERR_CORRUPT_WIRE,
 * -EKEYREJECTED: the other end says that our key is not accepted. */
int linux_tls_open(struct linux_tls *tls, uint8_t *room);

/* linux_paths.c. Is it a socket of MPTCP, on a host that may give it a second path? */
bool linux_mptcp_adds_paths(int fd);
/* Fill in bytes and silent_ns. */
void linux_paths_progress(int fd, struct conn_progress *progress);

/* linux_net.c, linux_conn.c, linux_send.c */
may_yield int linux_net_connect(struct reactor *reactor, const struct net_addr *addr,
                                uint64_t deadline_ns, struct net_dial dial, struct conn **ret_conn);
int linux_net_listen(struct reactor *reactor, const struct net_addr *addr,
                     struct listener **ret_listener);
void linux_listener_close(struct listener *listener);
void linux_conn_send(struct conn *conn, const void *head, uint32_t head_bytes,
                     const struct buf_slice *payload);
void linux_conn_close(struct conn *conn);
void linux_conn_resume(struct conn *conn);
void linux_conn_progress(struct conn *conn, struct conn_progress *ret_progress);
/* A conn over a connected socket, receiving. connects: it was made here. NULL: ring has no key for
 * it. */
struct conn *linux_conn_new(struct linux_reactor *linux_reactor, int fd,
                            const struct net_addr *peer, bool same_host, struct linux_ring *ring,
                            bool connects);
/* Wait until both ends have proved who they are. After a failure the conn is gone. */
may_yield must_check int linux_conn_shake(struct conn *conn, uint64_t deadline_ns);
void linux_parts_free(struct linux_reactor *linux_reactor);
/* Start sending this turn's messages. */
void linux_conns_flush(struct linux_reactor *linux_reactor);
/* Everything queued has been submitted, and its completions have been handled, so all quiet sends
 * are done. */
void linux_conns_settle(struct linux_reactor *linux_reactor);

#endif
