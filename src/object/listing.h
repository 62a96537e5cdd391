/* SPDX-License-Identifier: MIT */
#ifndef CFS_OBJECT_LISTING_H
#define CFS_OBJECT_LISTING_H

/* Read a bucket that others have filled. Only `claudefs import` does this. The tier never lists: a
 * list may be stale, and the tier must not conclude anything from a missing name. Deadlines and
 * errors are those of object.h. */

#include "object/object.h"

enum { OBJECT_PAGE_ENTRIES = 1000, OBJECT_ETAG_MAX = 128, OBJECT_TOKEN_MAX = 2048 };

struct object_entry {
    char key[OBJECT_KEY_MAX + 1]; /* any bytes, chosen by a stranger; begins with the prefix */
    uint32_t key_bytes;           /* more than strlen(key) if the key contains a NUL */
    bool is_folder; /* it stands for all keys that begin so; the fields below are zero */
    char etag[OBJECT_ETAG_MAX]; /* changes with the content */
    uint64_t size_bytes;
    int64_t modified_s; /* since 1970 */
};

struct object_page {
    char token[OBJECT_TOKEN_MAX]; /* empty before the first page and after the last */
    uint32_t count;               /* may be 0 on any page */
    struct object_entry entries[OBJECT_PAGE_ENTRIES];
};

/* Replace page by the next page of the keys that begin with prefix. Keys with another '/' behind
 * the prefix are gathered in folders, whose keys end with that '/'. After an error, the entries
 * are undefined and the token is unchanged. */
may_yield must_check int object_list(struct object_client *client, const char *prefix,
                                     struct object_page *page, uint64_t deadline_ns);
/* As object_get. -ESTALE: the object has been replaced since it was listed. */
may_yield must_check int object_get_listed(struct object_client *client,
                                           const struct object_entry *entry, uint64_t offset,
                                           void *data, uint32_t bytes, uint64_t deadline_ns);

#endif
