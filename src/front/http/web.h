/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_HTTP_WEB_H
#define CFS_FRONT_HTTP_WEB_H

/* An HTTP server of a few fixed paths, on a Linux reactor (theory in web.c). */

#include "env/net_addr.h"
#include "front/http/text.h"

enum { WEB_CONNECTIONS_MAX = 32, WEB_ROUTES_MAX = 8 };

/* A path, and either its file or the function that makes its answer. */
struct web_route {
    const char *path;
    const char *type; /* Content-Type */
    const void *file; /* a text that lives for ever */
    /* Append the body. One call runs at a time, for all who asked before it began. */
    may_yield void (*make)(void *context, struct text *body);
};

struct web_options {
    struct net_addr addr;           /* port 0: the kernel chooses */
    const struct web_route *routes; /* borrowed for ever */
    uint32_t route_count;
    void *context;
};

/* Serve for as long as the process lives. At a loopback address, only requests that name such an
 * address are answered. ret_port: where it listens. 0, -EADDRINUSE, -EADDRNOTAVAIL, -EACCES, or
 * another error of socket(2). */
must_check int web_start(const struct web_options *options, uint16_t *ret_port);

#endif
