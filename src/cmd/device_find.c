/* SPDX-License-Identifier: MIT */
#include "cmd/device_find.h"

#include <dirent.h>
#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/report.h"
#include "env/small_file.h"

enum { SECTOR_BYTES = 512 }; /* of sysfs, whatever the device has */

/* A number of the kernel about a device; absent: what it says where there is none. */
static uint64_t number(const char *sys, const char *name, const char *what, uint64_t absent)
{
    return small_file_number(report_text("%s/%s/%s", sys, name, what), absent);
}

static int larger_first(const void *one, const void *other)
{
    const struct device_row *a = one, *b = other;
    return a->size_bytes != b->size_bytes ? (a->size_bytes < b->size_bytes) * 2 - 1
                                          : strcmp(a->name, b->name);
}

uint32_t device_list(const char *sys, struct device_row list[DEVICES_MAX])
{
    DIR *dir = opendir(sys);
    const struct dirent *entry;
    uint32_t count = 0;
    while (dir && count < DEVICES_MAX && (entry = readdir(dir))) {
        const char *name = entry->d_name;
        size_t bytes = strlen(name);
        bool is_disk = name[0] != '.' && bytes < DEVICE_NAME_MAX &&
                       access(report_text("%s/%s/device", sys, name), F_OK) == 0 &&
                       number(sys, name, "removable", 1) == 0 && number(sys, name, "ro", 1) == 0;
        if (!is_disk)
            continue;
        memcpy(list[count].name, name, bytes + 1);
        list[count++].size_bytes = number(sys, name, "size", 0) * SECTOR_BYTES;
    }
    if (dir)
        closedir(dir);
    qsort(list, count, sizeof list[0], larger_first);
    return count;
}

const char *device_lasting_name(const char *links, const char *path)
{
    char real[PATH_MAX], target[PATH_MAX];
    const char *name = NULL;
    glob_t found = {0};
    if (!realpath(path, real))
        return path;
    (void)glob(report_text("%s/by-id/*", links), 0, NULL, &found); /* there may be none */
    (void)glob(report_text("%s/by-path/*", links), GLOB_APPEND, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc && !name; i++) {
        if (realpath(found.gl_pathv[i], target) && strcmp(target, real) == 0)
            name = found.gl_pathv[i];
    }
    name = report_text("%s", name ? name : real);
    globfree(&found);
    return name;
}

const char *device_real_name(const char *path)
{
    char real[PATH_MAX];
    bool is_device = path && realpath(path, real) && strncmp(real, "/dev/", 5) == 0;
    return is_device ? report_text("%s", real) : path;
}
