/* SPDX-License-Identifier: MIT */
#ifndef CFS_OBJECT_SIGN_H
#define CFS_OBJECT_SIGN_H

/* AWS Signature Version 4 for S3. The caller sends exactly the texts that it gives here. */

#include "object/object.h"

enum {
    SIGN_HASH_TEXT = 65, /* 64 hexadecimal digits and the NUL */
    SIGN_TIME_TEXT = 17, /* "20130524T000000Z" */
    SIGN_AUTHORIZATION_MAX = 512,
};

/* The SHA-256 of a body, as far as it has grown. */
void sign_hash_body(const struct object_body *body, char ret_hash[SIGN_HASH_TEXT]);
/* wall_s: seconds since 1970, before the year 10000. */
void sign_time(int64_t wall_s, char ret_time[SIGN_TIME_TEXT]);
/* Percent-encode all but the unreserved characters, and '/' only outside a path. ret_encoded needs
 * 3 * strlen(text) + 1 bytes. Returns its end. */
char *sign_encode(const char *text, bool is_path, char *ret_encoded);

struct sign_request {
    const char *method;
    const char *path;      /* encoded */
    const char *query;     /* encoded and sorted, each name with '='; may be empty */
    const char *headers;   /* lines of "name:value\n", sorted, the names in lower case */
    const char *body_hash; /* of sign_hash_body */
    const char *time;      /* of sign_time */
    const char *region;
};
/* The value of the Authorization header. It covers all of request->headers. */
void sign_authorize(const struct sign_request *request,
                    const struct object_credentials *credentials,
                    char ret_value[SIGN_AUTHORIZATION_MAX]);

#endif
