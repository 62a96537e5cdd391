/* SPDX-License-Identifier: MIT */
#ifndef CFS_SESSION_SEEDS_H
#define CFS_SESSION_SEEDS_H

/* What is at an https address. */

enum {
    SEEDS_PAGE_MAX = 64 << 10, /* bytes */
    SEEDS_PAGE_SECONDS = 10,
};

/* Get the text there, with a zero byte at its end. Its server must have a certificate that this
 * machine trusts. Blocks. Free it with mem_free. NULL: ret_why says why there is none. */
char *seeds_fetch(const char *url, const char **ret_why);

#endif
