/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DOCTOR_H
#define CFS_CMD_DOCTOR_H

/* claudefs doctor: checks this machine, and its way to the cluster (theory in doctor.c). */

#include "cmd/command.h"

/* Exits as status does: 0 (ok), 1 (warn) or 2 (error). */
int command_doctor(const struct command_line *line);
/* The same for the NFS gateway of this machine (doctor_nfs.c). */
int command_doctor_nfs(const struct command_line *line);

#endif
