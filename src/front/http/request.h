/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_HTTP_REQUEST_H
#define CFS_FRONT_HTTP_REQUEST_H

/* The head of an HTTP/1 request (RFC 9112), as far as a server of fixed paths needs it. */

#include "base/bytes.h"

/* A browser sends the cookies of all servers on this machine, whatever their ports. */
enum { WEB_HEAD_BYTES_MAX = 16 << 10 };

struct web_request {
    struct slice path;   /* without the query; it lies in the head */
    bool head_only;      /* HEAD, not GET */
    bool names_loopback; /* Host is localhost, 127.x.x.x or [::1], with any port */
};

/* head: anybody's bytes, as many as have come. 0; -EAGAIN: the head is not complete; -EOPNOTSUPP:
 * the method is neither GET nor HEAD; -EPROTO: it is no request. */
must_check int web_request_parse(struct slice head, struct web_request *ret_request);

#endif
