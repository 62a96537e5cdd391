/* SPDX-License-Identifier: MIT */
#ifndef CFS_SESSION_SERVE_DIR_H
#define CFS_SESSION_SERVE_DIR_H

/* What the directory of a server of this machine says (cmd/serve.h lists its files). */

#include "base/defs.h"

/* DIR, if none is named. */
const char *serve_default_dir(void);
/* The address of the server in DIR (NULL: where init puts it), or NULL. */
const char *serve_address(const char *dir);
/* The line in a file of the directory, or NULL. */
const char *serve_noted(const char *dir, const char *name);
/* What DIR/store-id says. False: there is no such note. */
struct format_uuid;
bool serve_noted_store(const char *dir, struct format_uuid *ret_cluster,
                       struct format_uuid *ret_store);

/* One of the devices of a server. The texts live as long as the program. */
struct serve_device {
    const char *dir;
    const char *addrs;
    const char *path; /* NULL: not noted */
};
/* What the process of a further device keeps is below what the server keeps: in device2, device3,
 * and so on up to this number. A device that has left leaves a gap. */
enum { SERVE_DEVICES_MAX = 256 };
/* number: from 1, without gaps. False: there is no such device, and only a dir is set: the first
 * one that is free. */
bool serve_device_of(const char *dir, uint32_t number, struct serve_device *ret_device);
/* The addresses of all the server's devices, for one may be dead. NULL: there is no server. */
const char *serve_addresses(const char *dir);

#endif
