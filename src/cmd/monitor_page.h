/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MONITOR_PAGE_H
#define CFS_CMD_MONITOR_PAGE_H

/* /status.json, from which the page in the browser is made (front/http/page/main.js). */

#include "cmd/status_internal.h"
#include "front/http/text.h"

/* Append what claudefs status --json says, and the volumes, the load of each target, and the name
 * of the node that serves. view: the judgement of answers, with samples. */
void monitor_page_write(const struct status_answers *answers, const struct status_view *view,
                        const char *node_name, struct text *body);

#endif
