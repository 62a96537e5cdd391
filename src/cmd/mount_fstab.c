/* SPDX-License-Identifier: MIT */
/* claudefs mount --fstab: mount now, and at each boot.
 *
 * A line that does not work shows only at the next boot. So the command mounts first, with the
 * line's own options and with the keys that a boot finds, and writes the line only then. */
#include "cmd/mount.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "base/errors.h"
#include "cmd/demo_nodes.h"
#include "cmd/fstab.h"
#include "cmd/mount_options.h"
#include "cmd/mount_point.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "cmd/service.h"
#include "cmd/session.h"

static const char *with_option(const char *list, const char *option)
{
    if (strstr(report_text(",%s,", list), report_text(",%s,", option)))
        return list;
    return report_text("%s%s%s", option, list[0] ? "," : "", list);
}

static const char *from_root(const char *path)
{
    char dir[DEMO_PATH_MAX];
    return demo_dir_resolve(path, dir) == 0 ? report_text("%s", dir) : path;
}

static bool has_comma(const char *path)
{
    return path && strchr(from_root(path), ',');
}

/* The boot does not wait for the cluster, and has none of this process's environment. */
static const char *boot_options(const struct mount_start *start)
{
    const char *list = start->options ? start->options : "";
    const char *key = getenv("CLAUDEFS_KEY");
    if (start->log_path)
        list = with_option(list, report_text("log=%s", from_root(start->log_path)));
    if (key && !strstr(report_text(",%s", list), ",key="))
        list = with_option(list, report_text("key=%s", from_root(key)));
    return with_option(with_option(list, "nofail"), "_netdev");
}

static int refuse(int exit_code, const char *where, const char *why, const char *fix)
{
    return report_error(exit_code, &(struct report){.what = "cannot add the mount to " FSTAB,
                                                    .where = where,
                                                    .why = why,
                                                    .effect = FSTAB " is as it was",
                                                    .fix = fix});
}

static int not_put(const struct fstab_line *line, int result)
{
    if (result == -EEXIST)
        return refuse(EX_CANTCREAT, line->place, "another file system has a line for this place",
                      "choose another directory, or remove that line");
    return refuse(report_exit_code(result), FSTAB, error_text(result),
                  result == -EACCES ? "run it as root" : NULL);
}

static int reached(void *context, struct map_client *map)
{
    return EX_OK;
}

/* For a place that is mounted already. */
static int try_key(const struct mount_start *start, const char *key_path)
{
    struct session_seeds seeds;
    if (key_path)
        setenv("CLAUDEFS_KEY", key_path, 1);
    int exit_code = session_seeds_at(start->addresses, &seeds);
    return exit_code == EX_OK ? session_map(&seeds, reached, NULL) : exit_code;
}

/* An absolute path without links. systemd would make it at boot, too. */
static int make_place(const char *given, const char **ret_place)
{
    char real[PATH_MAX];
    const char *path = from_root(given);
    bool present = mount_present(path); /* a dead mount cannot be looked at */
    int result = present ? 0 : demo_make_dirs(path);
    if (result == 0 && !present && !realpath(path, real))
        result = -errno;
    if (result < 0)
        return refuse(report_exit_code(result), given, error_text(result), NULL);
    *ret_place = present ? path : report_text("%s", real);
    return EX_OK;
}

/* A name gets no warning: it may stand for several servers. */
static void warn_of_one_server(const struct mount_start *start)
{
    struct mount_told told;
    struct net_addr addr;
    const bool is_one =
        net_addr_parse(start->addresses, &addr) == 0 ||
        net_addr_parse(report_text("%s:%d", start->addresses, SESSION_PORT_USUAL), &addr) == 0;
    if (is_one && mount_hear(start->path, &told) == 0 && strchr(told.addresses, ','))
        printf("WARNING: the line has one address. A boot mounts nothing while that is down.\n"
               "Unmount, and repeat the command with: %s\n",
               told.addresses);
}

int mount_start_for_good(const struct mount_start *given)
{
    struct mount_start start = *given;
    struct mount_options options;
    struct mount_told told;
    const char *why;
    start.options = boot_options(given);
    start.source = start.addresses; /* mount -a knows a mount by this text */
    if (strpbrk(start.addresses, "@?#"))
        return refuse(EX_USAGE, NULL, "the address may hold a secret, and anybody can read " FSTAB,
                      "name servers as HOST:PORT, or by an address without @, ? and #");
    if (has_comma(start.log_path) || has_comma(getenv("CLAUDEFS_KEY")) ||
        strchr(start.options, '"'))
        return refuse(EX_USAGE, report_safe(start.options),
                      "a boot would read other options: a path has a comma, or there is a quote",
                      "give the log and the key plain paths");
    if (mount_options_parse(start.options, &options, &why) < 0)
        return refuse(EX_USAGE, start.path, why, "claudefs mount --help lists the options");
    if (options.private_mount && !strstr(start.options, "no_allow_other"))
        start.options = report_text("%s,no_allow_other", start.options);
    int exit_code = make_place(given->path, &start.path);
    if (exit_code != EX_OK)
        return exit_code;
    const struct fstab_line line = {start.addresses, start.path, start.options};
    int result = fstab_put(FSTAB, &line, true);
    if (result < 0)
        return not_put(&line, result);
    unsetenv("CLAUDEFS_KEY");
    unsetenv("XDG_STATE_HOME");
    unsetenv("HOME");
    bool mounted = mount_present(start.path) && mount_hear(start.path, &told) == 0 &&
                   strcmp(told.given, start.addresses) == 0;
    exit_code = mounted ? try_key(&start, options.key_path) : mount_start(&start);
    if (exit_code != EX_OK)
        return exit_code;
    result = fstab_put(FSTAB, &line, false);
    if (result < 0)
        return not_put(&line, result);
    if (result > 0)
        service_fstab_changed(NULL);
    printf("%s is mounted; " FSTAB " %s\n", start.path,
           result == 0 ? "had its line already"
           : mounted   ? "has its line now, whose options count from the next mount"
                       : "has its line now");
    warn_of_one_server(&start);
    return EX_OK;
}
