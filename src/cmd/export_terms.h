/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_EXPORT_TERMS_H
#define CFS_CMD_EXPORT_TERMS_H

/* To whom an export is served, and how: from options, and for people. */

#include "cmd/command.h"
#include "format/map_format.h"

/* What the line gives by the rows of EXPORT_OPTIONS. EX_OK, or EX_USAGE after a report. */
must_check int export_terms_parse(const struct command_line *line, struct map_export *ret_export);
/* Texts that live as long as the program: "10.0.0.0/24,fd00::1", "sec=sys,krb5 tls". */
const char *export_clients_text(const struct map_export *export);
const char *export_ways_text(const struct map_export *export);
/* The options that a client's mount needs, with "-o " in front and a space behind, or "". */
const char *export_mount_options(const struct map_export *export);

#endif
