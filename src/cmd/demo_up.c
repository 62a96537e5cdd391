/* SPDX-License-Identifier: MIT */
/* claudefs demo up: from nothing, or from a cluster that was put down, to a mounted file system. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#include "backup/backup.h"
#include "base/errors.h"
#include "client/client.h"
#include "cmd/demo.h"
#include "cmd/demo_nodes.h"
#include "cmd/format.h"
#include "cmd/mount_point.h"
#include "cmd/report.h"
#include "cmd/serve.h"
#include "cmd/session.h"
#include "cmd/status.h"
#include "env/linux.h"

enum {
    SIZE_MIN = 1 << 30, /* the store's reserves need most of what is smaller */
    REACTORS_MAX = 16,
    USABLE_TIMEOUT_MS = 15000,
};

static void choose_addresses(struct demo *demo)
{
    uint32_t at = 0;
    for (uint32_t i = 0; i < demo->node_count; i++) {
        at = demo_port_choose(demo, at);
        struct demo_node *node = &demo->nodes[i];
        node->id = i + 1;
        snprintf(node->name, sizeof node->name, "node%u", node->id);
        snprintf(node->addr, sizeof node->addr, "127.0.0.1:%u", at);
    }
}

static int format_disks(struct demo *demo, bool encrypt, struct backup_restore *restore)
{
    struct cluster_plan plan = {.copies_wanted = demo->copies,
                                .reactors = demo->reactors,
                                .encrypted_disks = encrypt,
                                .restore = restore};
    int begun = cluster_plan_begin(&plan);
    if (begun < 0)
        return begun;
    demo->cluster = plan.cluster;
    for (uint32_t i = 0; i < demo->node_count; i++) {
        int result = cluster_plan_add(&plan, demo->nodes[i].addr, demo->size_bytes);
        if (result < 0)
            return result;
    }
    cluster_plan_finish(&plan);
    for (uint32_t i = 0; i < demo->node_count; i++) {
        const struct cluster_disk disk = {
            .path = demo_node_path(demo, i + 1, "disk"),
            .size_bytes = demo->size_bytes,
            .force = true, /* left over from a demo up that was interrupted: no cluster.json yet */
        };
        int result = demo_make_dirs(demo_node_path(demo, i + 1, ""));
        if (result == 0)
            result = cluster_format_disk(&plan, i + 1, &disk);
        if (result < 0)
            return result;
    }
    return 0;
}

static const char *why_not(const struct demo *demo, const struct backup_restore *restore,
                           int result)
{
    if (result == -E2BIG)
        return report_text("%u servers with %u reactors each are too many", demo->node_count,
                           demo->reactors);
    if (result == -ENOSPC)
        return report_text("no space, or --size is too small for %u reactors of 1 GiB",
                           demo->reactors);
    return cluster_format_why(restore, result);
}

static int create(const struct command_line *line, struct demo *demo,
                  struct backup_restore *restore)
{
    uint64_t nodes = 3;
    uint64_t copies = restore ? restore->header->copies_wanted : MAP_COPIES_USUAL;
    uint64_t reactors = 0;
    demo->size_bytes = 8 * GIB;
    demo->memory_bytes = DEMO_MEMORY_DEFAULT;
    if (!command_number(line, "nodes", 1, DEMO_NODES_MAX, &nodes) ||
        !command_number(line, "copies", 1, MAP_COPIES_MAX, &copies) ||
        !command_number(line, "reactors", 1, REACTORS_MAX, &reactors) ||
        (!restore && !command_size(line, "memory", 64 * MIB, TIB, &demo->memory_bytes)) ||
        !command_size(line, "size", SIZE_MIN, 64 * TIB, &demo->size_bytes))
        return EX_USAGE;
    demo->node_count = (uint32_t)nodes;
    demo->copies = (uint32_t)copies;
    demo->size_bytes = round_down(demo->size_bytes, 4096);
    demo->reactors = (uint32_t)reactors;
    if (reactors == 0) /* the nodes share this machine */
        demo->reactors = cluster_default_reactors(linux_core_count() / demo->node_count,
                                                  demo->node_count, demo->size_bytes);
    choose_addresses(demo);
    int result = demo_make_dirs(demo->dir);
    if (result == 0 && demo_dir_require_own(demo->dir) != EX_OK)
        return EX_NOPERM;
    for (uint32_t i = 0; i <= demo->node_count; i++) {
        const char *dir = i == 0 ? demo->dir : demo_node_path(demo, i, "");
        if (access(report_text("%s/store-id", dir), F_OK) == 0)
            return report_error(EX_CANTCREAT,
                                &(struct report){.what = "cannot make a demo cluster",
                                                 .where = dir,
                                                 .why = "that is the directory of a server",
                                                 .effect = "nothing was changed",
                                                 .fix = "name another directory with --dir"});
    }
    if (result == 0)
        result = format_disks(demo, command_flag(line, "encrypt"), restore);
    if (result == 0)
        result = demo_dir_save(demo);
    if (result < 0)
        return report_error(
            report_exit_code(result),
            &(struct report){.what = "cannot make a demo cluster",
                             .where = demo->dir,
                             .why = why_not(demo, restore, result),
                             .effect = "nothing was started",
                             .fix = "choose other options, or another directory with --dir"});
    return EX_OK;
}

static int load_or_create(const struct command_line *line, struct demo *demo,
                          struct backup_restore *restore)
{
    char path[DEMO_PATH_MAX];
    const char *why;
    int result = demo_dir_resolve(command_value(line, "dir"), path);
    if (result == 0)
        result = demo_dir_load(path, demo, &why);
    if (result == 0 && restore)
        return report_error(EX_CANTCREAT,
                            &(struct report){.what = "there is a demo cluster already",
                                             .where = path,
                                             .effect = "nothing was restored",
                                             .fix = "choose another directory with --dir"});
    if (result != -ENOENT) {
        int exit_code = demo_dir_require(command_value(line, "dir"), demo);
        if (exit_code == EX_OK && (command_flag(line, "nodes") || command_flag(line, "copies") ||
                                   command_flag(line, "size") || command_flag(line, "reactors") ||
                                   command_flag(line, "memory") || command_flag(line, "encrypt")))
            return report_error(
                EX_USAGE,
                &(struct report){.what = "there is a demo cluster already, made with other options",
                                 .where = demo->dir,
                                 .effect = "nothing was started or changed",
                                 .fix = report_text("start it without --nodes, --copies, --size, "
                                                    "--reactors, --memory, --encrypt; or remove it "
                                                    "with: %s",
                                                    demo_command(demo, "demo down --wipe"))});
        return exit_code;
    }
    *demo = (struct demo){0};
    memcpy(demo->dir, path, sizeof demo->dir);
    return create(line, demo, restore);
}

/* ---- the root directory --------------------------------------------------------------------- */

#define OWN_TIMEOUT_NS (10 * NS_PER_S)

static may_yield int own_fiber(void *context)
{
    const struct session_seeds *seeds = context;
    const struct client_options options = {.io_timeout_ns = OWN_TIMEOUT_NS};
    const struct client_cred root = {0};
    const struct client_setattr set = {
        .valid = META_SET_UID | META_SET_GID, .uid = geteuid(), .gid = getegid()};
    struct client *client;
    struct wire_attr attr;
    int result = session_client(seeds, "claudefs", OWN_TIMEOUT_NS, &options, &client);
    if (result == 0)
        result = client_getattr(client, &root, CFS_ROOT_INO, &attr);
    if (result == 0 && attr.uid == 0)
        result = client_setattr(client, &root, CFS_ROOT_INO, &set, &attr);
    return result;
}

/* A new file system belongs to root; a demo to the user who made it, or he could not write. */
static int own_root(const struct demo *demo)
{
    struct session_seeds seeds;
    if (geteuid() == 0)
        return EX_OK;
    const char *why; /* its addresses are numbers, and right */
    int result = session_parse_seeds(demo_addresses(demo), &seeds, &why);
    if (result == 0)
        result = session_run("own", own_fiber, &seeds);
    if (result == 0)
        return EX_OK;
    return report_error(report_exit_code(result),
                        &(struct report){.what = "cannot make the root directory yours",
                                         .where = demo->dir,
                                         .why = error_text(result),
                                         .effect = "the cluster runs, but you cannot write in it",
                                         .fix = report_text("see what is wrong: %s; then: %s",
                                                            demo_command(demo, "status"),
                                                            demo_command(demo, "demo up"))});
}

/* ---- the mount ------------------------------------------------------------------------------ */

/* Where to mount: where it is mounted, else as the user says, else where it was before. */
static int choose_mount(const struct command_line *line, struct demo *demo)
{
    const char *path = command_value(line, "mount");
    char here[DEMO_PATH_MAX] = "";
    if (demo->mount[0] && (!path || mount_look(demo->mount) == MOUNT_ALIVE))
        return EX_OK;
    if (!path)
        path = demo_path(demo, "mnt");
    else if (path[0] != '/' && getcwd(here, sizeof here))
        path = report_text("%s/%s", here, path);
    if (strcmp(path, demo->mount) != 0)
        demo->mount_made = false;
    if (snprintf(demo->mount, sizeof demo->mount, "%s", path) < DEMO_PATH_MAX)
        return EX_OK;
    return report_error(EX_USAGE, &(struct report){.what = "the mount point's path is too long",
                                                   .where = path,
                                                   .effect = "the cluster runs, without a mount"});
}

static void print_next(const struct demo *demo)
{
    printf("\ntry next:\n");
    if (demo->mount[0] && mount_present(demo->mount))
        printf("  cp -a /usr/include %s/        work in it as in any directory\n", demo->mount);
    else
        printf("  %s\n", demo_command(demo, "cp -r /usr/include cfs:/"));
    if (demo->node_count > 1 && demo->copies > 1)
        printf("  %s     a server dies; nothing is lost, nothing stops for long\n"
               "  %s    it comes back and catches up\n",
               demo_command(demo, "demo kill 2"), demo_command(demo, "demo start 2"));
    printf("  %s\n"
           "  %s        a further server; its share of the data moves there\n"
           "  %s       stop all; --wipe removes every trace\n",
           demo_command(demo, "status"), demo_command(demo, "demo add"),
           demo_command(demo, "demo down"));
}

int command_demo_up(const struct command_line *line)
{
    return demo_begin(line, NULL);
}

int demo_begin(const struct command_line *line, struct backup_restore *restore)
{
    struct demo demo;
    uint64_t begin_ms = process_now_ms();
    int exit_code = serve_check_machine();
    if (exit_code == EX_OK)
        exit_code = load_or_create(line, &demo, restore);
    if (exit_code != EX_OK)
        return exit_code;
    exit_code = demo_nodes_start(&demo, NULL, NULL);
    if (exit_code != EX_OK)
        return exit_code;
    exit_code = status_wait_usable(demo_addresses(&demo), USABLE_TIMEOUT_MS);
    if (exit_code != EX_OK)
        return exit_code;
    if (restore)
        session_announce_at(demo_addresses(&demo), line);
    exit_code = own_root(&demo);
    if (exit_code != EX_OK)
        return exit_code;
    if (!command_flag(line, "no-mount"))
        exit_code = choose_mount(line, &demo);
    if (exit_code == EX_OK && !command_flag(line, "no-mount"))
        exit_code = demo_mount(&demo);
    if (exit_code != EX_OK) {
        fprintf(stderr,
                "claudefs: the cluster runs, without a mount: claudefs ls, cp, cat ... work; "
                "%s stops it\n",
                demo_command(&demo, "demo down"));
        return exit_code;
    }
    double seconds = (double)(process_now_ms() - begin_ms) / 1000;
    exit_code = status_show(demo_addresses(&demo), &demo);
    printf("\nready in %.1f s", seconds);
    if (demo.mount[0] && mount_present(demo.mount))
        printf(", mounted at %s", demo.mount);
    printf("\n");
    if (!restore)
        print_next(&demo);
    return exit_code == 2 ? EX_UNAVAILABLE : EX_OK;
}
