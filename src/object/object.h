/* SPDX-License-Identifier: MIT */
#ifndef CFS_OBJECT_OBJECT_H
#define CFS_OBJECT_OBJECT_H

/* A client for one bucket of an S3-compatible store. It belongs to one reactor. Any number of
 * fibers may use it at once. The theory is in object.c.
 *
 * A call repeats its request until the request succeeds, fails for good, or the deadline passes.
 * deadline_ns must not be 0. All requests share these errors:
 *
 *   at once           -ENOENT        the store says that the bucket has no such key
 *                     -ENXIO         the store has no such bucket
 *                     -EACCES        the store refuses the credentials or the operation
 *                     -EKEYREJECTED  no trusted authority has signed the store's certificate
 *                     -ENOSPC        the store or the bucket's quota is full
 *                     -EINVAL        the store refuses the request; or the key is empty or too long
 *                     -ELIBACC       libcurl is not installed
 *                     -ERR_CANCELED  object_cancel was called
 *   at the deadline   -EHOSTDOWN     no connection, no answer, or an internal error of the store
 *                     -EBUSY         the store throttles, or our own limits left no time
 *                     -EBADMSG       the answers do not fit the request
 *                     -ENOKEY        the machine's instance role gives no credentials
 *
 * A store may lie. The caller checks the bytes that it gets, and deletes nothing because of
 * -ENOENT. */

#include "env/env.h"

enum {
    OBJECT_BODY_MAX = 65 << 20, /* of one request: 64 MiB, and room for headers and tags */
    OBJECT_KEY_MAX = 1024,      /* bytes without the NUL */
    OBJECT_TEXT_MAX = 400,      /* of a text for people, with the NUL */
};

/* A PUT or DELETE may still take effect this long after its call has returned. That is true after
 * a success too, because an earlier attempt may still be on its way. */
#define OBJECT_LATE_NS (3600 * NS_PER_S)

/* ---- configuration: no pointers, no padding; all texts end with a NUL ----------------------- */

enum object_identity {
    OBJECT_KEYS,      /* config.credentials */
    OBJECT_ROLE,      /* the instance role of the machine; renewed before it expires */
    OBJECT_ANONYMOUS, /* requests are not signed: for public buckets */
};

enum object_style {
    OBJECT_STYLE_AUTO, /* virtual host at amazonaws.com if the name allows it, else path */
    OBJECT_STYLE_PATH, /* https://host/bucket/key */
    OBJECT_STYLE_HOST, /* https://bucket.host/key */
};

struct object_credentials {
    char access_key[136];
    char secret_key[136];
    char token[4096]; /* of temporary credentials, else empty */
};

/* For one client, both directions together. 0: no limit. */
struct object_limits {
    uint64_t bytes_per_s;
    uint32_t requests_per_s;
    uint32_t parallel_max; /* requests in flight */
};

/* All fields but endpoint, bucket and the two keys may be zero. */
struct object_config {
    char endpoint[256]; /* http://HOST[:PORT] or https://HOST[:PORT] */
    char bucket[64];
    char region[32];        /* empty: us-east-1, until the store names another */
    char role_endpoint[64]; /* empty: http://169.254.169.254 */
    uint32_t identity;      /* enum object_identity */
    uint32_t style;         /* enum object_style */
    struct object_limits limits;
    struct object_credentials credentials;
};

/* NULL if the configuration is valid, else a static text that says what is wrong. The struct may
 * hold any bytes. */
const char *object_config_check(const struct object_config *config);

/* Read one section of an INI file of the AWS tools, s3cmd or rclone into config: the credentials,
 * and the region if config has none. profile NULL: [default], or the file's only section. Returns
 * 0, or -EINVAL with the reason in ret_why. The reason never quotes the file. */
must_check int object_credentials_parse(const char *text, const char *profile,
                                        struct object_config *config,
                                        char ret_why[OBJECT_TEXT_MAX]);

/* ---- the client ----------------------------------------------------------------------------- */

struct object_client;

/* Copies config. Sends nothing. -EINVAL: object_config_check refuses config. */
must_check int object_open(const struct object_config *config, struct object_client **ret_client);
/* All running and later calls end with -ERR_CANCELED, without waiting for the store. */
void object_cancel(struct object_client *client);
/* No call may be running. NULL is fine. */
void object_close(struct object_client *client);
/* The limits apply to requests that start from now on. */
void object_set_limits(struct object_client *client, const struct object_limits *limits);

/* Read up to `bytes` (1 to OBJECT_BODY_MAX) from offset on. Returns the count. It is smaller only
 * at the object's end, and 0 behind it. After an error, data is undefined. */
may_yield must_check int object_get(struct object_client *client, const char *key, uint64_t offset,
                                    void *data, uint32_t bytes, uint64_t deadline_ns);
/* Store 0 to OBJECT_BODY_MAX bytes under key. The signature covers their SHA-256. They must not
 * change during the call. After an error, the object may exist or not. */
may_yield must_check int object_put(struct object_client *client, const char *key, const void *data,
                                    uint32_t bytes, uint64_t deadline_ns);

/* No byte of a PUT can leave before all are hashed. Who waits while he makes a body can hash it
 * meanwhile. It begins with `data` set, and the rest zero. */
struct object_body {
    const void *data;
    uint32_t bytes;     /* that are hashed */
    uint64_t state[14]; /* private */
};
/* The first `bytes` change no more: hash those that are new. Other fibers run meanwhile. */
may_yield void object_body_grow(struct object_body *body, uint32_t bytes);
/* As object_put. *ret_repeated: an earlier attempt has failed, and may still take effect. */
may_yield must_check int object_put_watched(struct object_client *client, const char *key,
                                            const struct object_body *body, uint64_t deadline_ns,
                                            bool *ret_repeated);
/* Returns 0 also if there was no such key. */
may_yield must_check int object_delete(struct object_client *client, const char *key,
                                       uint64_t deadline_ns);
/* Find out whether the object exists and how large it is, by a GET of one byte. */
may_yield must_check int object_probe(struct object_client *client, const char *key,
                                      uint64_t deadline_ns, uint64_t *ret_size_bytes);

/* Since object_open. */
struct object_counters {
    uint64_t gets, puts, deletes;    /* calls that succeeded */
    uint64_t get_bytes, put_bytes;   /* of those */
    uint64_t requests;               /* attempts */
    uint64_t failures;               /* attempts that failed; -ENOENT is no failure */
    uint64_t failures_in_a_row;      /* 0: the latest attempt succeeded */
    uint64_t last_error_wall_ns;     /* 0: nothing has failed yet */
    int last_error;                  /* of the latest attempt that failed */
    char last_text[OBJECT_TEXT_MAX]; /* the same for people: one line of ASCII, no secrets */
};
/* Valid until object_close. */
const struct object_counters *object_counters(const struct object_client *client);

#endif
