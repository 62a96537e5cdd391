/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_OBJECT_OPTIONS_H
#define CFS_CMD_OBJECT_OPTIONS_H

/* The options and environment variables by which a command reaches an S3 store. */

#include "cmd/command.h"
#include "object/object.h"

/* clang-format off */
#define OBJECT_OPTIONS                                                                             \
    {"endpoint", 0, "URL", "the S3 store (default: $AWS_ENDPOINT_URL, else Amazon S3)"},           \
    {"credentials", 0, "FILE", "an INI file with the keys; or 'role', or 'none'"},                 \
    {"profile", 0, "NAME", "the section of that file (default: $AWS_PROFILE, else default)"},      \
    {"region", 0, "NAME", "the bucket's region (default: $AWS_REGION, else as the store says)"},   \
    {"style", 0, "STYLE", "'path' or 'host': where the bucket's name stands in a URL"},            \
    {"bandwidth", 0, "BYTES", "at most so many bytes per second from and to the store"},           \
    {"requests", 0, "N", "at most so many requests per second to the store"}
/* clang-format on */

/* Make a valid configuration from a command line that has those rows. Without --credentials, the
 * first of these counts: $AWS_ACCESS_KEY_ID (unless --profile is given),
 * $AWS_SHARED_CREDENTIALS_FILE, ~/.aws/credentials, the instance role. Returns EX_OK, or an exit
 * code after a report. */
must_check int object_options_read(const struct command_line *line, const char *bucket,
                                   struct object_config *ret_config);
/* What a user can do about an error of object.h; NULL if there is no advice. */
const char *object_options_fix(int error);

#endif
