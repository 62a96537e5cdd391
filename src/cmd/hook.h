/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_HOOK_H
#define CFS_CMD_HOOK_H

/* Runs the program that hears of conflicts (theory in hook.c). */

#include "site/report.h"

#define HOOK_LIMIT_MS 30000

struct hook;

/* limit_ms: how long a program may run. It lives as long as the process. 0 or -errno. */
must_check int hook_new(int limit_ms, struct hook **ret_hook);
/* Have the program at that absolute path run for a conflict, later. volume: its path. All is
 * borrowed. Any thread; it never waits. What fails is logged. */
void hook_call(struct hook *hook, const char *program, const char *volume,
               const struct site_report *report);

#endif
