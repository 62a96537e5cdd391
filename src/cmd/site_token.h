/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SITE_TOKEN_H
#define CFS_CMD_SITE_TOKEN_H

/* An invitation for another site, as people paste it: "cfsite1.CLUSTER.SECRET.PRINT.AFTER". */

#include "site/admin.h"

enum { SITE_TOKEN_MAX = 160 };

void site_token_print(const struct site_invitation *invitation, char text[SITE_TOKEN_MAX]);
/* text is "TOKEN@ADDRESSES". *ret_addresses points into it. 0 or -EINVAL. */
must_check int site_token_parse(const char *text, struct site_invitation *ret_invitation,
                                const char **ret_addresses);

#endif
