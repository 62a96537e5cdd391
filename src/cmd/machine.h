/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MACHINE_H
#define CFS_CMD_MACHINE_H

/* What there is of ClaudeFS on this machine, for commands that also work where there is nothing.
 * Texts live as long as the program. */

#include <sys/types.h>

#include "cmd/command.h"
#include "cmd/demo_dir.h"
#include "cmd/mount_point.h"
#include "cmd/process.h"

enum { MACHINE_SERVERS_MAX = 64 };

/* A claudefsd: the server, one of its further devices, or a node of a demo. */
struct machine_server {
    const char *name;  /* "server", "device2", "node1" */
    const char *dir;   /* has its log and pid */
    const char *addrs; /* HOST:PORT,... */
    const char *disk;  /* NULL: not known */
    const char *start; /* the command that starts it */
    struct process process;
};

struct machine {
    const char *addresses;  /* of the cluster; NULL: none is known */
    const char *server_dir; /* if they are those of this machine's server, or NULL */
    struct demo demo;       /* has no nodes if the cluster is no demo */
    struct machine_server servers[MACHINE_SERVERS_MAX];
    uint32_t server_count;
    const char *mounts[MOUNTS_MAX]; /* places, of any cluster */
    uint32_t mount_count;
};

/* Find the cluster as session_find does, or else by the first mount that answers. It is no
 * error that there is none, unless --dir names one. EX_OK, or an exit code after a report. */
must_check int machine_find(const struct command_line *line, struct machine *ret_machine);
/* Where to ask the cluster, which is known. Returns as session_parse_seeds. */
struct session_seeds;
must_check int machine_seeds(const struct machine *machine, struct session_seeds *ret_seeds,
                             const char **ret_why);
/* The user who has started a process, also if its program is set-uid. -1: it is gone. */
uid_t machine_user_of(int pid);
/* The command line of a process; "" if it is gone. */
const char *machine_command_of(int pid);
/* The value of an option on the command line of a process. NULL: it has none, or is gone. */
const char *machine_option_of(int pid, const char *option);

#endif
