/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_XATTR_NAME_H
#define CFS_FORMAT_XATTR_NAME_H

#include <errno.h>

#include "base/bytes.h"
#include "format/wire_meta.h"

/* May an extended attribute have this name? 0, -ERANGE or -EINVAL. */
static inline must_check int xattr_name_check(struct slice name)
{
    if (name.bytes == 0 || name.bytes > META_XATTR_NAME_MAX)
        return -ERANGE;
    return memchr(name.data, 0, name.bytes) ? -EINVAL : 0;
}

#endif
