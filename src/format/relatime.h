/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_RELATIME_H
#define CFS_FORMAT_RELATIME_H

/* Which reads move the time of access. Clients and servers have to agree on that. */

#include "format/wire_meta.h"

/* There was no read since the last change, or for a day. */
static inline bool wire_read_is_first(const struct wire_attr *attr, struct file_time now)
{
    return attr->atime.ns <= attr->ctime.ns || now.ns >= attr->atime.ns + 86400 * NS_PER_S ||
           (attr->atime.ns <= attr->mtime.ns && attr->mtime.ns <= now.ns);
}

/* As on Linux, each read counts while the time of modification lies in the future. */
static inline bool wire_read_counts(const struct wire_attr *attr, struct file_time now)
{
    return wire_read_is_first(attr, now) || attr->atime.ns <= attr->mtime.ns;
}

#endif
