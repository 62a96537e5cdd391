/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SERVE_H
#define CFS_CMD_SERVE_H

/* claudefs init, join: a server of this machine, for a new cluster or for one that runs. It serves
 * in the background, from a device or from a file:
 *
 *     DIR/disk       unless a device was named
 *     DIR/device     a link to the device or file that it serves
 *     DIR/log, pid, audit     unless it is a service (service.h)
 *     DIR/address    where it serves
 *     DIR/path       of its device or file
 *     DIR/store-id   the ids of its cluster, and of the store on that device
 *     DIR/peers      addresses of other servers (session/peers.h)
 *
 * DIR is /var/lib/claudefs for root, ~/.claudefs/server for others. They return the exit code. */

#include "cmd/command.h"
#include "session/serve_dir.h"

#define CLASS_OPTION                                                                               \
    {"class", 0, "CLASS",                                                                          \
     "fast (default), or dense: the disk is large and slow. Metadata and what programs "           \
     "change stay on fast ones, packed files go to dense ones"}
#define SERVE_OPTIONS                                                                              \
    {"dir", 0, "DIR", "what the server keeps (default /var/lib/claudefs, or ~/.claudefs/server)"}, \
        {"size", 0, "SIZE",                                                                        \
         "without DEVICE: of the file to make (default: half of what is free)"},                   \
        {"listen", 0, "ADDR,...",                                                                  \
         "where to serve: HOST:PORT, or HOST:PORT,HOST:PORT for a machine with two links "         \
         "(default: that of the default route, or of the way to the cluster; from port 7400)"},    \
        {"force", 0, NULL, "overwrite what is on the disk"}
#define RACK_OPTION                                                                                \
    {"rack", 0, "NAME", "servers of one rack may fail together: copies go to different ones"}
#define ENCRYPT_OWN                                                                                \
    {"encrypt", 0, NULL, "encrypt all that the disk holds, also if the others do not"}

/* EX_OK if this kernel can run a server; else as serve_without_uring. */
int serve_check_kernel(void);
/* The path of claudefsd, which lives as long as the program. NULL: it is not installed. */
const char *serve_program(void);
/* EX_OK if a command can start a server here. Call it before changing a disk. It reports
 * EX_UNAVAILABLE if there is no claudefsd, or what serve_check_kernel finds. */
int serve_check_machine(void);
/* Report an error of linux_reactor_new_uring. */
int serve_without_uring(int result);
int command_init(const struct command_line *line);
/* The same for a cluster that begins with a cut, which has been found. NULL: with no files. */
struct backup_restore;
int serve_begin(const struct command_line *line, struct backup_restore *restore);
int command_join(const struct command_line *line);
/* claudefs device add: a further device of the server in DIR. It has a process of its own, which
 * keeps the same things in DIR/device2, and so on. */
int command_device_add(const struct command_line *line);
/* claudefs device replace: a new device takes the place, the address and the directory of a dead
 * one. */
int command_device_replace(const struct command_line *line);

/* The device of the server in DIR (NULL: where init puts it) with this path, or with this first
 * address. False: it has none. */
bool serve_find_device(const char *dir, const char *name, struct serve_device *ret_device);
/* The line for a shell that starts the server of DIR again, from any working directory. */
const char *serve_start_command(const char *dir);

#endif
