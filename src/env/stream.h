/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_STREAM_H
#define CFS_ENV_STREAM_H

/* TCP, TLS and UDP for protocols that are not ours, on a Linux reactor. Not in the simulator.
 * One fiber may read a stream while another one writes it. With TLS, the process has to ignore
 * SIGPIPE. */

#include <sys/uio.h>

#include "env/env.h"

/* Is it ::ffff:a.b.c.d? */
bool stream_addr_is_ipv4(const struct net_addr *addr);
/* Is it 0.0.0.0 or ::? */
bool stream_addr_is_any(const struct net_addr *addr);
/* Does this machine have the address? The port does not count. 0, -EADDRNOTAVAIL if it has
 * not, or the error that has kept us from finding out, such as -EMFILE. */
must_check int stream_addr_check_local(const struct net_addr *addr);
/* A number that changes when this machine gains or loses an address. 0: the kernel does not
 * tell. */
uint64_t stream_addrs_mark(void);

/* ---- TCP --------------------------------------------------------------------------------- */

struct stream;
struct stream_listener;

/* Listen for as long as the process lives. [::] stands for all addresses, also without IPv6. Port
 * 0: *addr gets the one that the kernel chose. -EADDRINUSE, -EADDRNOTAVAIL, -EACCES, -EMFILE. */
must_check int stream_listen(struct net_addr *addr, struct stream_listener **ret_listener);
/* Waits until there is a connection, and a descriptor for it. */
may_yield struct stream *stream_accept(struct stream_listener *listener);
/* from: the address of this machine that the peer is to see; its port does not count. NULL: any,
 * with a port below 1024 if `to` has one. Services trust those, so no stranger may choose `to`.
 * -ERR_TIMED_OUT, or an error of connect(2). */
may_yield must_check int stream_connect(const struct net_addr *to, const struct net_addr *from,
                                        uint64_t deadline_ns, struct stream **ret_stream);
void stream_addrs(const struct stream *stream, struct net_addr *ret_peer,
                  struct net_addr *ret_local);
/* Both return how many bytes, at least one. -ERR_CONN_LOST, -ERR_TIMED_OUT: the stream is of no
 * more use. */
may_yield int64_t stream_read(struct stream *stream, void *data, size_t bytes,
                              uint64_t deadline_ns);
may_yield int64_t stream_write(struct stream *stream, struct iovec *parts, uint32_t count,
                               uint64_t deadline_ns);
/* Reads and writes fail from now on, also those that wait. */
void stream_end(struct stream *stream);
/* No fiber uses it any more. */
void stream_free(struct stream *stream);

/* ---- TLS 1.3, as a server ------------------------------------------------------------------ */

struct stream_tls;

/* From PEM files. protocol: what clients must ask for (ALPN), a constant text. It lives as long as
 * the process. -EINVAL: ret_why, a constant text, says what is wrong with the files. */
must_check int stream_tls_new(const char *certificate_path, const char *key_path,
                              const char *protocol, struct stream_tls **ret_tls,
                              const char **ret_why);
/* Shake hands; nobody else uses the stream meanwhile. Errors as stream_read. */
may_yield must_check int stream_start_tls(struct stream *stream, struct stream_tls *tls,
                                          uint64_t deadline_ns);

/* ---- UDP --------------------------------------------------------------------------------- */

struct stream_port;
struct stream_way {
    struct net_addr peer;
    struct net_addr local;
};

/* For as long as the process lives. Errors as stream_listen. */
must_check int stream_port_open(const struct net_addr *addr, struct stream_port **ret_port);
/* Waits for a datagram that fits, and returns its length. */
may_yield uint32_t stream_port_receive(struct stream_port *port, void *data, uint32_t room,
                                       struct stream_way *ret_way);
/* It may be lost. */
void stream_port_send(struct stream_port *port, void *data, uint32_t bytes,
                      const struct stream_way *way);

#endif
