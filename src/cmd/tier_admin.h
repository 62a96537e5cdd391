/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_TIER_ADMIN_H
#define CFS_CMD_TIER_ADMIN_H

/* Commands about buckets (bucket_admin.c) and the data in them (tier_admin.c). Each returns an exit
 * code. */

#include "cmd/command.h"
#include "format/map_format.h"

int command_bucket_add(const struct command_line *line);
int command_bucket_list(const struct command_line *line);
int command_bucket_key(const struct command_line *line);
int command_bucket_claim(const struct command_line *line);
int command_restore(const struct command_line *line); /* bucket_restore.c */
int command_tier_backup(const struct command_line *line);
int command_tier_check(const struct command_line *line);
int command_warmup(const struct command_line *line);

/* How servers are to reach the bucket, by OBJECT_OPTIONS. An exit code, after a report. */
must_check int bucket_options_read(const struct command_line *line, const char *bucket,
                                   struct map_bucket_place *place,
                                   struct map_bucket_secrets *secrets);
/* Why a request of these commands has failed. */
const char *tier_why(int result);
/* The same for a round of backups. */
const char *tier_backup_why(int error);

#endif
