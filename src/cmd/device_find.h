/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DEVICE_FIND_H
#define CFS_CMD_DEVICE_FIND_H

#include "base/defs.h"

enum { DEVICE_NAME_MAX = 64, DEVICES_MAX = 64 };

struct device_row {
    char name[DEVICE_NAME_MAX]; /* as in /dev */
    uint64_t size_bytes;
};

/* The disks of this machine, the largest first: hardware that can be written and is not removable.
 * sys: /sys/block. Returns the count. What is on them: device_probe.h. */
uint32_t device_list(const char *sys, struct device_row list[DEVICES_MAX]);

/* An absolute name of a device or file that holds after the next boot, when the kernel may number
 * its devices otherwise: a link in links/by-id or links/by-path, if there is one. links is
 * /dev/disk. The text lives as long as the program. */
const char *device_lasting_name(const char *links, const char *path);
/* The kernel's name of a device, by which zones and passthrough are found. Other paths, and NULL,
 * come back as they are. */
const char *device_real_name(const char *path);

#endif
