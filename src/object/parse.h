/* SPDX-License-Identifier: MIT */
#ifndef CFS_OBJECT_PARSE_H
#define CFS_OBJECT_PARSE_H

/* Read what a store sends. Any text is safe here. Nothing allocates or recurses. */

#include "object/listing.h"

/* Whether text ends within text_max bytes and has only ASCII letters, digits and `others`. */
bool parse_is_name(const char *text, size_t text_max, const char *others);
/* Whether text ends within text_max bytes and has only visible ASCII, so that it fits a header. */
bool parse_is_visible(const char *text, size_t text_max);
/* Whether text is HOST, HOST:PORT, [IPV6] or [IPV6]:PORT. */
bool parse_is_host(const char *text);

/* Copy the text of the first XML element with this name. Returns its length, or -EBADMSG if it is
 * missing, malformed or too long; then text is empty. */
int parse_element(const char *xml, const char *name, char *text, size_t text_max);
/* Decode "%41" and '+' in place. Returns the new length, or -EBADMSG. */
must_check int parse_url_decode(char *text);
/* "Fri, 24 May 2013 00:00:00 GMT" or "2013-05-24T00:00:00.000Z", as seconds since 1970. */
must_check bool parse_time(const char *text, int64_t *ret_wall_s);
/* A decimal number of up to 18 digits, and nothing else. */
must_check bool parse_number(const char *text, uint64_t *ret_number);

struct parse_range {
    uint64_t offset, bytes;
    uint64_t size_bytes; /* of the whole object; the range lies within */
};
/* The value of Content-Range: "bytes 0-9/443". */
must_check bool parse_range(const char *text, struct parse_range *ret_range);

/* The answer to ListObjectsV2, as object_list describes it. xml is changed. */
must_check bool parse_page(char *xml, const char *prefix, struct object_page *page);
/* The JSON document of an instance role. */
must_check bool parse_role(const char *json, struct object_credentials *ret_credentials);

#endif
