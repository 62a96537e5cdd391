/* SPDX-License-Identifier: MIT */
/* Goal: this program reads what earlier ones have written.
 *
 * Method: each format level has a folder. Each part writes some files there, in a simulated world.
 * Its check puts them into a new world, and works on them.
 *
 * usage: golden FOLDER               check all levels that this program knows
 *        golden FOLDER --make LEVEL  write the files of one that is not released (./dev golden) */
#include "golden.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "format/level.h"

static const struct {
    const char *name;
    bool (*make)(struct run *run);
    bool (*check)(struct run *run);
} parts[] = {
    {"disks", disks_make, disks_check},
    {"stores", stores_make, stores_check},
    {"sites", sites_make, sites_check},
    {"bucket", bucket_make, bucket_check},
};

static bool all_parts_pass(const char *folder, uint32_t level, bool makes)
{
    static struct run run;
    for (uint32_t i = 0; i < ARRAY_COUNT(parts); i++) {
        run = (struct run){
            .folder = folder, .level = level, .previous = makes && level < FORMAT_LEVEL_NEWEST};
        if (!(makes ? parts[i].make : parts[i].check)(&run)) {
            printf("level %u: the part \"%s\" has failed\n", level, parts[i].name);
            if (run.failed)
                printf("%s: %s\n", run.failed, error_name(run.error));
            return false;
        }
        cluster_free(&run.cluster);
        free(run.messages.bytes);
    }
    return true;
}

static bool may_make(const char *folder, uint32_t level)
{
    char path[512];
    uint32_t released;
    (void)snprintf(path, sizeof path, "%s/released", folder);
    FILE *file = fopen(path, "r");
    const bool is_read = file && fscanf(file, "%u", &released) == 1;
    if (file)
        fclose(file);
    if (!is_read)
        printf("%s cannot be read\n", path);
    else if (level < FORMAT_LEVEL_OLDEST || level > FORMAT_LEVEL_NEWEST)
        printf("this program does not know level %u\n", level);
    else if (level <= released)
        printf("level %u is released: its files stay as they are\n", level);
    else
        return true;
    return false;
}

int main(int argc, char **argv)
{
    log_set_level(getenv("CFS_LOG") ? LOG_DEBUG : LOG_ERROR);
    if (argc == 4 && strcmp(argv[2], "--make") == 0) {
        const uint32_t level = (uint32_t)strtoul(argv[3], NULL, 10);
        return !(may_make(argv[1], level) && all_parts_pass(argv[1], level, true));
    }
    if (argc != 2) {
        printf("usage: golden FOLDER [--make LEVEL]\n");
        return 2;
    }
    for (uint32_t level = FORMAT_LEVEL_OLDEST; level <= FORMAT_LEVEL_NEWEST; level++) {
        if (!all_parts_pass(argv[1], level, false)) {
            printf("A format has changed: see \"Changing a format\" in docs/upgrade.md.\n");
            return 1;
        }
    }
    return 0;
}
