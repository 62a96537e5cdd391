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

/* One of the devices of a server. The texts live as long as the program. */
struct serve_device {
    const char *dir;
    const char *addrs;
    const char *path; /* NULL: not noted */
};
/* number: from 1. What the process of a further device keeps is below what the server keeps. False:
 * there is no such device yet, and only its dir is set. */
bool serve_device_of(const char *dir, uint32_t number, struct serve_device *ret_device);
/* The addresses of all the server's devices, for one may be dead. NULL: there is no server. */
const char *serve_addresses(const char *dir);

#endif
