/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_STATUS_H
#define CFS_CMD_STATUS_H

/* claudefs status: asks every node and puts the answers together. */

#include "cmd/command.h"
#include "cmd/demo_dir.h"

enum status_health { STATUS_OK = 0, STATUS_WARN = 1, STATUS_ERROR = 2 }; /* also exit codes */

/* The warning for a cluster that has one copy, and wants more. */
#define STATUS_ONE_COPY "one copy only: if a disk fails, files are lost. Add a server"

int command_status(const struct command_line *line);
/* Print the status. demo, which may be NULL, adds what its directory knows. */
int status_show(const char *addresses, const struct demo *demo);
/* What is left of packed files on a node that the map calls drained. */
struct session_seeds;
struct status_left {
    bool silent;    /* the node, or one of its devices, does not answer */
    uint64_t cells; /* parts of files that it has to give away, at least */
    bool told;      /* it has said that it has some. Else cells counts missing and old answers */
    uint64_t maybe; /* if it is silent: the parts that all packs lack. It may have any of them */
    bool late;      /* it is silent, and there are packs. So `maybe` may still be too low */
    uint64_t
        away_bytes; /* of files that cannot be read until more nodes are back, this one maybe */
};
/* host: as in the map. device: one of its targets; 0: all. version: of the map that says so. */
may_yield void status_packs_left(const struct session_seeds *seeds, uint32_t host, uint32_t device,
                                 uint64_t version, struct status_left *ret_left);
/* "http://127.0.0.1:17400/": the page of the server at these addresses, on its machine. NULL: it
 * has none, or does not answer. */
const char *status_page_of(const char *addresses);
/* Wait until every group has a primary and all copies. 0, or an exit code after a report. */
must_check int status_wait_usable(const char *addresses, uint64_t timeout_ms);
/* Wait until every group has a primary that knows of it. Results as above. */
must_check int status_wait_led(const char *addresses, uint64_t timeout_ms);

#endif
