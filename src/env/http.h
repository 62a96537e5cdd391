/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_HTTP_H
#define CFS_ENV_HTTP_H

/* HTTP and https requests from fibers. On Linux, libcurl performs them (linux/linux_http.c). In the
 * simulator, a function of the test answers them (sim_http.h). Nothing here retries or follows a
 * redirect. */

#include "env/env.h"

enum {
    HTTP_HEADERS_MAX = 16 << 10,
    HTTP_ERROR_BODY_MAX = 2 << 10,
    HTTP_WHY_MAX = 256,
    HTTP_CONNECT_S = 10,
    HTTP_STALL_S = 30, /* a request ends if no byte has moved for so long */
};

struct http_request {
    const char *method;  /* "GET", "PUT" or "DELETE" */
    const char *url;     /* sent as it is: the caller encodes it */
    const char *headers; /* lines of "name:value\n"; may be empty */
    struct slice body;   /* of a PUT */
    void *room;          /* for the body of an answer with status 2xx */
    uint32_t room_bytes;
    uint64_t bytes_per_s; /* 0: no limit */
    uint64_t deadline_ns; /* not 0 */
    bool no_proxy;        /* ignore the proxy that the environment names */
};

/* Too large for a fiber's stack. The texts end with a NUL. */
struct http_answer {
    uint32_t status;
    uint32_t body_bytes;                  /* in request.room */
    char headers[HTTP_HEADERS_MAX];       /* the lines as they came, as far as they fit */
    char error_body[HTTP_ERROR_BODY_MAX]; /* the start of the body, if the status is not 2xx */
    char why[HTTP_WHY_MAX];               /* for people, if http_perform fails */
};

/* A pool of connections of the calling reactor. It uses no CPU while no request runs. */
struct http;
struct http *http_new(void);
/* All running and later requests end with -ERR_CANCELED. */
void http_cancel(struct http *http);
/* No request may be running. */
void http_free(struct http *http);

/* Returns 0 if a whole answer came, whatever its status. Else answer->why explains the error:
 * -ERR_CONN_REFUSED (unknown host or no connection), -ERR_CONN_LOST, -ERR_TIMED_OUT, -ERR_CANCELED,
 * -EMSGSIZE (the body is larger than the room), -EKEYREJECTED (the certificate is not trusted),
 * -ELIBACC (libcurl is not installed).
 * The system's authorities are trusted, or those in $CURL_CA_BUNDLE or $SSL_CERT_FILE. */
may_yield must_check int http_perform(struct http *http, const struct http_request *request,
                                      struct http_answer *answer);

/* Copy the value of the first header with this name, in any case, out of headers. False if there is
 * none, or if it needs more than value_max bytes with its NUL. */
bool http_header(const char *headers, const char *name, char *ret_value, size_t value_max);

#endif
