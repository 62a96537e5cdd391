/* SPDX-License-Identifier: MIT */
/* mount.claudefs: what mount(8) runs for `mount -t claudefs SOURCE DIR` and for /etc/fstab.
 *
 * SOURCE is HOST:PORT[,HOST:PORT...] of some nodes, with or without "claudefs:" before it. It is
 * shown as given: `mount -a` takes a line of fstab as mounted only if it finds the same text. */
#include "cmd/mount.h"

#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sysexits.h>

#include "cmd/mount_options.h"
#include "cmd/report.h"

enum { MOUNT_EX_USAGE = 1, MOUNT_EX_FAIL = 32 }; /* mount(8) */

static int usage(void)
{
    fprintf(stderr, "usage: mount -t claudefs HOST:PORT[,HOST:PORT...] DIR [-o OPTIONS]\n"
                    "  fix     claudefs mount --help lists the options\n");
    return MOUNT_EX_USAGE;
}

/* `mount -o remount,...`: other flags for the mount that is there. */
static int remount(const char *source, const char *path, const struct mount_options *options)
{
    if (mount(source, path, NULL, MS_REMOUNT | options->flags, NULL) == 0)
        return 0;
    (void)report_error(MOUNT_EX_FAIL, &(struct report){.what = "cannot change the mount",
                                                       .where = path,
                                                       .why = strerror(errno),
                                                       .effect = "it stays as it was"});
    return MOUNT_EX_FAIL;
}

int mount_helper(int argc, char **argv)
{
    const char *list = "";
    bool fake = false;
    int answer;
    while ((answer = getopt(argc, argv, "sfnvrwN:t:o:")) != -1) {
        if (answer == '?')
            return usage();
        if (answer == 'N') /* to ignore it would mount in the wrong namespace */
            return report_error(MOUNT_EX_USAGE,
                                &(struct report){.what = "cannot mount in another namespace",
                                                 .where = optarg,
                                                 .effect = "nothing was mounted",
                                                 .fix = "run mount by nsenter --mount --pid"});
        const char *comma = list[0] ? "," : "";
        if (answer == 'f')
            fake = true;
        if (answer == 's')
            list = report_text("sloppy%s%s", comma, list);
        if (answer == 'r')
            list = report_text("%s%sro", list, comma);
        if (answer == 'o')
            list = report_text("%s%s%s", list, comma, optarg);
    }
    if (argc - optind != 2)
        return usage();
    const char *source = argv[optind];
    const char *path = argv[optind + 1];
    struct mount_options options;
    const char *why;
    if (mount_options_parse(list, &options, &why) < 0) {
        fprintf(stderr, "mount.claudefs: %s: %s\n", path, why);
        return usage();
    }
    if (fake)
        return 0;
    if (options.remount)
        return remount(source, path, &options);
    const struct mount_start start = {
        .addresses = strncmp(source, "claudefs:", 9) == 0 ? source + 9 : source,
        .source = source,
        .path = path,
        .options = list,
    };
    int exit_code = mount_start(&start);
    return exit_code == EX_OK ? 0 : exit_code == EX_USAGE ? MOUNT_EX_USAGE : MOUNT_EX_FAIL;
}
