/* SPDX-License-Identifier: MIT */
/* claudefs uninstall.
 *
 * Problem. Who has tried ClaudeFS wants the machine back as it was. The same command must not cost
 * anybody his files when it is typed on the wrong machine.
 *
 * Picture. Look, refuse, ask, and only then remove. Mounts go first, since a busy one stops all.
 *
 *     mounts -> fstab -> NFS gateway -> the node in the map -> processes -> disks -> files -> keys
 *
 * Invariants.
 *  X1 Without --force, a disk is erased only if its cluster has said that it needs nothing of it.
 *  X2 The map leader has the last word: a drained node is removed from the map before it stops.
 *  X3 A disk that holds something else by now is left alone, also with --force. That may be the
 *     store of another server: the server's directory has a note of its own one.
 *  X4 The key of encrypted disks goes only if the map shows no other server on this machine.
 *
 * Crash cases. Each step can be repeated. Once the server has stopped, that may take --cluster.
 *
 * Not here: the programs and the users claudefs and claudefs-nfs, which belong to the packages.
 * Exports, which other gateways may serve. */
#include "cmd/uninstall.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/mem.h"
#include "cmd/demo_dir.h"
#include "cmd/export_folder.h"
#include "cmd/fstab.h"
#include "cmd/keys.h"
#include "cmd/mount.h"
#include "cmd/mount_point.h"
#include "cmd/report.h"
#include "cmd/serve.h"
#include "cmd/service.h"
#include "cmd/uninstall_server.h"
#include "cmd/unsent.h"

struct traces {
    struct leaver server;
    const char *mounts[MOUNTS_MAX];
    const char *lines[FSTAB_PLACES_MAX];
    const char *keys[KEYS_LISTED_MAX + 1];
    uint32_t mount_count, line_count, key_count;
    bool has_gateway; /* as a service */
    glob_t gateway_files;
};

/* ---- look, refuse, ask ----------------------------------------------------------------------- */

static int refuse(int exit_code, const char *where, const char *why, const char *fix)
{
    return report_error(exit_code, &(struct report){.what = "will not uninstall",
                                                    .where = where,
                                                    .why = why,
                                                    .effect = "nothing was changed",
                                                    .fix = fix});
}

static int look_at_machine(struct traces *traces)
{
    char demo[DEMO_PATH_MAX];
    const struct leaver *server = &traces->server;
    if (demo_dir_resolve(NULL, demo) == 0 &&
        access(report_text("%s/cluster.json", demo), F_OK) == 0)
        return refuse(EX_UNAVAILABLE, demo, "a demo cluster is here", "claudefs demo down --wipe");
    if (server->addresses && server->standing.neighbour)
        return refuse(EX_UNAVAILABLE, server->standing.neighbour,
                      "another server of this machine needs its keys",
                      "remove that one first: claudefs uninstall --dir DIR");
    traces->mount_count = mount_list(traces->mounts);
    traces->line_count = geteuid() == 0 ? fstab_places(FSTAB, traces->lines) : 0;
    traces->key_count = keys_list(traces->keys);
    traces->has_gateway = geteuid() == 0 && service_nfs_is_used();
    export_folder_list(keys_nfs_folder(), &traces->gateway_files);
    const char *disk_key = server->addresses ? keys_disk_path(&server->standing.cluster) : NULL;
    if (disk_key) /* X4 */
        traces->keys[traces->key_count++] = disk_key;
    return EX_OK;
}

static void print_traces(const struct traces *traces)
{
    const struct leaver *server = &traces->server;
    printf("this will go:\n");
    for (uint32_t i = 0; i < traces->mount_count; i++)
        printf("  mount    %s\n", report_safe(traces->mounts[i]));
    for (uint32_t i = 0; i < traces->line_count; i++)
        printf("  fstab    the line of %s\n", traces->lines[i]);
    for (uint32_t i = 0; i < server->device_count; i++) {
        printf("  server   %s\n", server->devices[i].dir);
        if (server->devices[i].disk)
            printf("  data     all that is on %s\n", server->devices[i].disk);
    }
    for (uint32_t i = 0; i < traces->key_count; i++)
        printf("  key      %s\n", traces->keys[i]);
    if (traces->has_gateway)
        printf("  service  " SERVICE_NFS "\n");
    for (size_t i = 0; i < traces->gateway_files.gl_pathc; i++)
        printf("  gateway  %s\n", traces->gateway_files.gl_pathv[i]);
    if (server->loss)
        printf("by force: %s\n", server->loss);
}

/* The name of the machine, since the usual mistake is the wrong window. */
static int confirm(void)
{
    char name[65] = "", answer[128] = "";
    (void)gethostname(name, sizeof name - 1); /* an unknown host has no name */
    if (!isatty(STDIN_FILENO))
        return refuse(EX_USAGE, NULL, "there is no terminal at which to ask", "add --yes");
    printf("This cannot be undone. To go on, type the name of this machine (%s): ", name);
    fflush(stdout);
    if (fgets(answer, sizeof answer, stdin) && strcmp(answer, report_text("%s\n", name)) == 0)
        return EX_OK;
    return refuse(EX_USAGE, NULL, "that was not the name", NULL);
}

/* ---- remove ---------------------------------------------------------------------------------- */

static int stopped_at(const char *where, int result, const char *fix)
{
    return report_error(
        report_exit_code(result),
        &(struct report){.what = "cannot finish the uninstallation",
                         .where = where,
                         .why = error_text(result),
                         .effect = "what is listed above it has gone, the rest stays",
                         .fix = fix});
}

static int remove_gateway(const struct traces *traces)
{
    const glob_t *files = &traces->gateway_files;
    int exit_code = traces->has_gateway ? service_nfs_remove() : EX_OK;
    for (size_t i = 0; i < files->gl_pathc && exit_code == EX_OK; i++) {
        if (unlink(files->gl_pathv[i]) < 0)
            exit_code = stopped_at(files->gl_pathv[i], -errno, NULL);
    }
    return exit_code;
}

/* A keeper would stay for such writes, while its server, its key and its program go. */
static int await_mounts(const struct traces *traces, bool force)
{
    for (uint32_t i = 0; i < traces->mount_count; i++) {
        const char *place = report_safe(traces->mounts[i]);
        const char *why = mount_await_sent(traces->mounts[i]);
        if (why && !force)
            return refuse(EX_TEMPFAIL, place, why, "try again when servers answer, or add --force");
        if (why)
            printf("%s: %s; its keeper stays for them until kill -QUIT\n", place, why);
    }
    return EX_OK;
}

/* The same for mounts that have ended. */
static int mind_keepers(bool force)
{
    const struct unsent_keeper *keepers;
    const uint32_t count = unsent_list(&keepers);
    for (const struct unsent_keeper *keeper = keepers; keeper < keepers + count; keeper++) {
        if (!keeper->stays || !keeper->is_here)
            continue;
        if (!force)
            return refuse(EX_TEMPFAIL, NULL, unsent_text(keeper),
                          report_text("%s; or add --force", unsent_fix(keeper)));
        printf("%s, until kill -QUIT\n", unsent_text(keeper));
    }
    return EX_OK;
}

static int remove_traces(const struct traces *traces)
{
    for (uint32_t i = 0; i < traces->mount_count; i++) {
        int result = mount_end(traces->mounts[i], MOUNT_END_ORDERLY);
        if (result < 0 && result != -EINVAL)
            return stopped_at(report_safe(traces->mounts[i]), result,
                              "end the programs that use it (fuser -vm PATH), unmount what is "
                              "mounted on it, and try again");
    }
    int result = traces->line_count > 0 ? fstab_clear(FSTAB) : 0;
    if (result < 0)
        return stopped_at(FSTAB, result, NULL);
    for (uint32_t i = 0; i < traces->line_count; i++)
        service_fstab_changed(traces->lines[i]);
    int exit_code = remove_gateway(traces);
    if (exit_code == EX_OK)
        exit_code = leaver_remove(&traces->server);
    for (uint32_t i = 0; i < traces->key_count && exit_code == EX_OK; i++) {
        if (unlink(traces->keys[i]) < 0)
            exit_code = stopped_at(traces->keys[i], -errno, NULL);
    }
    return exit_code;
}

static void print_rest(const struct leaver *server, bool whole)
{
    if (server->loss && (!server->addresses || server->standing.other_hosts > 0))
        printf("the cluster still waits for this server; on another one: claudefs node remove %s\n",
               server->addresses && server->standing.host ? report_text("%u", server->standing.host)
                                                          : "N");
    if (whole)
        (void)rmdir(export_folder_notes(keys_nfs_folder())); /* systemd has made it */
    if (whole && rmdir(keys_nfs_folder()) < 0 && errno != ENOENT)
        printf("%s stays: it has other files, such as a keytab\n", keys_nfs_folder());
    const char *kept = whole ? keys_remove_folders() : NULL;
    if (kept)
        printf("%s stays: it has other files, such as keys of disks that may still be in use\n",
               kept);
    printf(whole ? "done; the programs go with their packages, or by ninja uninstall\n"
                 : "done; mounts and keys go with claudefs uninstall, without --dir\n");
}

int command_uninstall(const struct command_line *line)
{
    char dir[DEMO_PATH_MAX];
    struct traces *traces = mem_zalloc(sizeof *traces); /* lives as long as the program */
    const struct leaver *server = &traces->server;
    const char *named = command_value(line, "dir");
    int result = demo_dir_resolve(named ? named : serve_default_dir(), dir);
    if (result < 0)
        return refuse(EX_USAGE, named, error_text(result), NULL);
    int exit_code = leaver_look(dir, command_value(line, "cluster"), &traces->server);
    if (exit_code == EX_OK && !named)
        exit_code = look_at_machine(traces);
    if (exit_code != EX_OK)
        return exit_code;
    if (server->device_count + traces->mount_count + traces->line_count + traces->key_count +
            traces->has_gateway + traces->gateway_files.gl_pathc ==
        0) {
        printf("there is nothing to remove\n");
        return EX_OK;
    }
    if (server->loss && !command_flag(line, "force"))
        return refuse(EX_UNAVAILABLE, dir, server->loss,
                      report_text("%s; or, to destroy its data anyway, add --force", server->fix));
    print_traces(traces);
    if (command_flag(line, "dry-run"))
        return EX_OK;
    exit_code = command_flag(line, "yes") ? EX_OK : confirm();
    if (exit_code == EX_OK && !named)
        exit_code = mind_keepers(command_flag(line, "force"));
    if (exit_code == EX_OK)
        exit_code = await_mounts(traces, command_flag(line, "force"));
    if (exit_code == EX_OK)
        exit_code = remove_traces(traces);
    if (exit_code == EX_OK)
        print_rest(server, !named);
    return exit_code;
}
