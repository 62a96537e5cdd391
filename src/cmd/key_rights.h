/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_KEY_RIGHTS_H
#define CFS_CMD_KEY_RIGHTS_H

#include "cmd/command.h"
#include "format/map_format.h"

/* The rows with which "key add" says what a key allows. */
#define KEY_RIGHTS_OPTIONS                                                                         \
    {"volume", 0, "PATH", "its owner sees only that volume, and what is inside it"},               \
        {"read-only", 0, NULL, "its owner changes nothing"},                                       \
        {"squash", 0, "root|all[:UID:GID]", "who counts as a nobody (65534), or as that user"},    \
        {"idmap", 0, "[u:|g:]INSIDE:OUTSIDE:COUNT,...",                                            \
         "users and groups, or one of both, that have other numbers in the cluster"},              \
        {"expires", 0, "TIME|DATE", "when it ends: in 30d (h, m, s), or on 2027-01-31"}

/* What the line gives. EX_OK, or EX_USAGE after a report. */
must_check int key_rights_parse(const struct command_line *line, struct map_rights *ret_rights);
/* The same for people; "" if there are no limits. */
enum { KEY_RIGHTS_TEXT = 512 };
void key_rights_print(const struct map_rights *rights, char text[KEY_RIGHTS_TEXT]);

/* "[u:|g:]INSIDE:OUTSIDE:COUNT,..." into ranges that are zero. False: it is malformed. */
must_check bool key_ids_parse(const char *text, struct map_id_range ranges[MAP_ID_RANGES_MAX]);
/* Append the same to text. */
void key_ids_print(const struct map_id_range ranges[MAP_ID_RANGES_MAX], char text[KEY_RIGHTS_TEXT]);

#endif
