/* SPDX-License-Identifier: MIT */
#ifndef CFS_OBJECT_OBJECT_INTERNAL_H
#define CFS_OBJECT_OBJECT_INTERNAL_H

#include "env/http.h"
#include "object/parse.h"
#include "object/sign.h"

enum {
    OBJECT_HOST_MAX = 256,
    OBJECT_REGION_MAX = 32,
    OBJECT_PATH_MAX = 128 + 3 * OBJECT_KEY_MAX,
    OBJECT_QUERY_MAX = 128 + 3 * OBJECT_KEY_MAX + 3 * OBJECT_TOKEN_MAX,
    OBJECT_HEADERS_MAX = 2048 + sizeof(struct object_credentials),
    OBJECT_SMALL_BODY_MAX = 8 << 10,
};

/* Where the bucket is. */
struct object_place {
    bool https;
    char host[OBJECT_HOST_MAX]; /* with the port, without the bucket */
    char region[OBJECT_REGION_MAX];
};

struct object_client {
    struct object_config config; /* with OBJECT_ROLE, role.c fills in the credentials */
    struct object_place home;    /* as configured */
    struct object_place place;   /* after redirects */
    int64_t skew_s;              /* the store's clock minus ours */
    struct http *http;
    struct object_counters counters;
    uint32_t call_count;
    bool canceled;
    struct waitq pausing; /* calls between two attempts */
    /* limit.c */
    struct list queue; /* calls that wait for their turn, oldest first */
    uint32_t in_flight_count;
    uint64_t requests_free_ns, bytes_free_ns; /* when each limit admits the next request */
    const struct object_call *booker;         /* the running call that set them, or NULL */
    /* role.c */
    uint64_t role_due_ns;
    bool role_renewing;
    struct waitq role_renewed;
};

/* What a verb wants. */
struct object_order {
    const char *method;
    const char *key;   /* NULL: the bucket itself */
    const char *query; /* NULL: none */
    const char *etag;  /* NULL: any version */
    struct object_body body;
    void *room; /* NULL: the answer's body is of no interest */
    uint32_t room_bytes;
    bool ranged; /* ask for room_bytes from offset on */
    uint64_t offset;
    uint64_t deadline_ns;
    /* The result for an answer with status 2xx, or 416 if ranged. -EBADMSG repeats the request. */
    int (*accept)(const struct object_order *order, const struct http_answer *answer);
    void *context;  /* for accept */
    bool *repeated; /* NULL, or set after a failed attempt that may still take effect */
};

/* An order while it runs. */
struct object_call {
    struct object_client *client;
    const struct object_order *order;
    struct list link; /* in client->queue */
    struct waitq turn;
    uint32_t redirect_count;
    bool clock_corrected, role_renewed;
    char body_hash[SIGN_HASH_TEXT];
    /* Of the latest attempt. Other calls may have changed the client since. */
    struct object_place place;
    int64_t skew_s;
    char path[OBJECT_PATH_MAX];
    char url[2 * OBJECT_HOST_MAX + OBJECT_PATH_MAX + OBJECT_QUERY_MAX];
    char headers[OBJECT_HEADERS_MAX];
    char small_body[OBJECT_SMALL_BODY_MAX];
    struct http_answer answer;
    char why[OBJECT_TEXT_MAX];
};

/* object.c */
/* Returns what order->accept returns, or an error of object.h. */
may_yield must_check int object_run(struct object_client *client, const struct object_order *order);
/* Set call->why. Returns error. */
int object_fail(struct object_call *call, int error, const char *format, ...) printf_like(3, 4);

/* config.c: set https and host from "http://HOST[:PORT][/]". False if url is anything else. */
must_check bool object_place_parse(const char *url, struct object_place *place);
bool object_place_is_amazon(const struct object_place *place);

/* request.c: sign and send the request once. Returns as http_perform. */
may_yield must_check int object_send(struct object_call *call);

/* refusal.c: the error for an answer that is no success; sets call->why. -EAGAIN: the client has
 * learned something from it, and the request is worth repeating at once. */
must_check int object_refusal(struct object_call *call);

/* limit.c */
/* Wait until the limits admit the request. 0, -EBUSY at the deadline, or -ERR_CANCELED. */
may_yield must_check int object_limit_enter(struct object_call *call);
/* The request has ended with this result of object_send. */
void object_limit_leave(struct object_call *call, int result);
/* Let the oldest waiting call look at the client again. */
void object_limit_wake(struct object_client *client);

/* role.c: see that the client has credentials. 0 or -ENOKEY. */
may_yield must_check int object_role_renew(struct object_call *call);

#endif
