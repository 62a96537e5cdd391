/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_JOB_ADMIN_H
#define CFS_CMD_JOB_ADMIN_H

/* claudefs job: shows, stops and slows background work (theory in group/job.c). */

#include "cmd/command.h"

int command_job_list(const struct command_line *line);
int command_job_pause(const struct command_line *line);
int command_job_resume(const struct command_line *line);
int command_job_cancel(const struct command_line *line);
int command_job_rate(const struct command_line *line);

/* Add a warning for each job that is paused. */
struct status_view;
void job_judge(struct status_view *view);

#endif
