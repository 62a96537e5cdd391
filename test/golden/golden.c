/* SPDX-License-Identifier: MIT */
/* Goal: this program reads what earlier ones have written.
 *
 * Method: each format level has a folder. Each part writes some files there, in a simulated world.
 * Its check puts them into a new world, and works on them.
 *
 * usage: golden FOLDER               check all levels that this program knows
 *        golden FOLDER --make LEVEL  write the files of one (./dev golden). A released level gets
 *                                    only the parts that it lacks */
#include "golden.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "format/level.h"

enum { PART_FILES_MAX = 3 };

static const struct part {
    const char *name;
    bool (*make)(struct run *run);
    bool (*check)(struct run *run);
    const char *files[PART_FILES_MAX];
    uint32_t first_level; /* that has it; 0: all have */
} parts[] = {
    {"disks", disks_make, disks_check, {"disks", "messages"}, 0},
    {"stores", stores_make, stores_check, {"zoned", "encrypted", "zoned-encrypted"}, 0},
    {"sites", sites_make, sites_check, {"site-a", "site-b"}, 0},
    {"bucket", bucket_make, bucket_check, {"bucket"}, 0},
    {"features", features_make, features_check, {"features"}, 0},
    {"line", line_make, line_check, {"line"}, 0},
    {"locks", locks_make, locks_check, {"locks"}, FORMAT_LEVEL_PIECES},
};

/* The files of a part come from one run. So a released part is made as a whole, or not at all. */
static bool make_part(const struct part *part, struct run *run)
{
    uint32_t count = 0, present = 0;
    for (; count < PART_FILES_MAX && part->files[count]; count++)
        present += run_has(run, part->files[count]);
    if (!run->released || present == 0)
        return part->make(run);
    printf("level %u is released: the part \"%s\" %s\n", run->level, part->name,
           present == count ? "stays as it is" : "lacks a file, which git has");
    return present == count;
}

/* Each part starts with a copy of `first`. */
static bool all_parts_pass(const struct run *first, bool makes)
{
    static struct run run;
    for (uint32_t i = 0; i < ARRAY_COUNT(parts); i++) {
        if (first->level < parts[i].first_level)
            continue;
        run = *first;
        if (!(makes ? make_part(&parts[i], &run) : parts[i].check(&run))) {
            printf("level %u: the part \"%s\" has failed\n", run.level, parts[i].name);
            if (run.failed)
                printf("%s: %s\n", run.failed, error_name(run.error));
            return false;
        }
        if (run.cluster.sim)
            cluster_free(&run.cluster);
        free(run.messages.bytes);
    }
    return true;
}

static bool make_level(const char *folder, uint32_t level)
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
    else
        return all_parts_pass(&(struct run){.folder = folder,
                                            .level = level,
                                            .previous = level < FORMAT_LEVEL_NEWEST,
                                            .released = level <= released},
                              true);
    return false;
}

int main(int argc, char **argv)
{
    log_set_level(getenv("CFS_LOG") ? LOG_DEBUG : LOG_ERROR);
    if (argc == 4 && strcmp(argv[2], "--make") == 0) {
        const uint32_t level = (uint32_t)strtoul(argv[3], NULL, 10);
        return !make_level(argv[1], level);
    }
    if (argc != 2) {
        printf("usage: golden FOLDER [--make LEVEL]\n");
        return 2;
    }
    for (uint32_t level = FORMAT_LEVEL_OLDEST; level <= FORMAT_LEVEL_NEWEST; level++) {
        if (!all_parts_pass(&(struct run){.folder = argv[1], .level = level}, false)) {
            printf("A format has changed: see \"Changing a format\" in docs/upgrade.md.\n");
            return 1;
        }
    }
    return 0;
}
