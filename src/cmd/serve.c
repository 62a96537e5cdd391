/* SPDX-License-Identifier: MIT */
#include "cmd/serve.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sysexits.h>
#include <unistd.h>

#include "backup/backup.h"
#include "base/errors.h"
#include "cmd/demo_nodes.h"
#include "cmd/device_find.h"
#include "cmd/device_probe.h"
#include "cmd/format.h"
#include "cmd/join.h"
#include "cmd/keys.h"
#include "cmd/node_admin.h"
#include "cmd/process.h"
#include "cmd/report.h"
#include "cmd/service.h"
#include "cmd/status.h"
#include "env/linux.h"
#include "session/peers.h"

enum { READY_TIMEOUT_MS = 60000, GROW_TO = 64, SIZE_MIN = 1 << 30 };

struct server {
    char dir[DEMO_PATH_MAX];
    const char *disk;
    uint64_t size_bytes; /* of a file to make */
    const char *addrs;   /* NULL: chosen */
    bool force;
    bool dense;
    bool replaces; /* the dead device that has its addresses */
};

/* Where to serve, and to keep what is to be kept. */
struct place {
    const char *dir;
    const char *addrs; /* NULL: to be chosen */
    bool taken_over;   /* from a dead device */
};

/* ---- what and where -------------------------------------------------------------------------- */

static void note(const char *dir, const char *name, const char *text)
{
    const char *path = report_text("%s/%s", dir, name);
    FILE *file = fopen(path, "we");
    if (!file || fprintf(file, "%s\n", text) < 0 || fclose(file) != 0)
        fprintf(stderr, "claudefs: cannot write %s: other commands have to be told %s\n", path,
                text);
}

/* It is for people and commands; the server has its address on its disk. */
static void note_server(const struct server *server)
{
    note(server->dir, "address", server->addrs);
    note(server->dir, "path", server->disk);
}

/* The last one counts: an earlier one may have been removed, and its name used again. */
bool serve_find_device(const char *dir, const char *name, struct serve_device *ret_device)
{
    struct serve_device device;
    bool found = false;
    for (uint32_t i = 1; serve_device_of(dir, i, &device); i++) {
        const char *first = report_text("%.*s", (int)strcspn(device.addrs, ","), device.addrs);
        if (strcmp(name, first) != 0 && (!device.path || strcmp(name, device.path) != 0))
            continue;
        *ret_device = device;
        found = true;
    }
    return found;
}

/* Half of what is free there; a file takes only what is written. */
static uint64_t default_size(const char *dir)
{
    struct statvfs there;
    if (statvfs(dir, &there) < 0)
        return SIZE_MIN;
    uint64_t half = (uint64_t)there.f_bavail * there.f_frsize / 2;
    return MAX(round_down(half, 1 * GIB), (uint64_t)SIZE_MIN);
}

/* The largest, or NULL. */
static const char *unused_device(void)
{
    struct device_row list[DEVICES_MAX];
    uint32_t count = geteuid() == 0 ? device_list("/sys/block", list) : 0;
    const char *chosen = NULL;
    for (uint32_t i = 0; i < count; i++) {
        const char *path = report_text("/dev/%s", list[i].name);
        if (!device_is_blank(path))
            continue;
        if (chosen)
            printf("%s is unused, too: it can be another server, with its own --dir DIR\n", path);
        else
            chosen = path;
    }
    return chosen;
}

static int cannot(const char *what, const char *where, int result)
{
    return report_error(report_exit_code(result),
                        &(struct report){.what = what,
                                         .where = where,
                                         .why = error_text(result),
                                         .effect = "nothing was started"});
}

/* Before anything is written. seed: with which the server has to speak; NULL: with the world. */
static int choose_address(struct server *server, const struct net_addr *seed)
{
    struct net_addrs addrs = {.count = 1};
    char text[NET_ADDRS_TEXT_MAX];
    int result =
        server->addrs ? net_addrs_parse(server->addrs, &addrs) : join_own_addr(seed, &addrs.at[0]);
    for (uint32_t i = 0; i < addrs.count && result == 0 && server->addrs; i++)
        result = join_addr_try(&addrs.at[i]);
    if (result < 0)
        return report_error(
            EX_USAGE,
            &(struct report){
                .what = "cannot tell at which address to serve",
                .where = server->addrs,
                .why = result == -EINVAL ? "it is not HOST:PORT, or HOST:PORT,HOST:PORT with "
                                           "the same port"
                                         : error_text(result),
                .effect = "nothing was written",
                .fix = server->replaces ? "run this on the machine that has the address"
                                        : "name one of this machine: --listen HOST:PORT"});
    net_addrs_print(&addrs, text);
    server->addrs = report_text("%s", text);
    return EX_OK;
}

static struct place wanted_place(const struct command_line *line)
{
    const char *dir = command_value(line, "dir");
    return (struct place){.dir = dir ? dir : serve_default_dir(),
                          .addrs = command_value(line, "listen")};
}

int serve_without_uring(int result)
{
    return report_error(
        EX_OSERR,
        &(struct report){.what = "a server needs io_uring",
                         .where = "this machine",
                         .why = linux_uring_why(result),
                         .effect = "nothing was changed; mounts and commands work without it",
                         .fix = "Linux 6.1 or newer, sysctl kernel.io_uring_disabled=0; in a "
                                "container, a seccomp profile that allows io_uring"});
}

int serve_check_kernel(void)
{
    struct reactor *reactor;
    int result = linux_reactor_new_uring(&reactor);
    if (result < 0)
        return serve_without_uring(result);
    linux_reactor_free(reactor);
    return EX_OK;
}

const char *serve_program(void)
{
    char dir[1024];
    if (process_program_dir(dir, sizeof dir) < 0)
        return NULL;
    const char *path = report_text("%s/claudefsd", dir);
    if (access(path, X_OK) < 0) /* installed: bin and sbin */
        path = report_text("%s/../sbin/claudefsd", dir);
    return access(path, X_OK) == 0 ? path : NULL;
}

int serve_check_machine(void)
{
    if (serve_program())
        return serve_check_kernel();
    return report_error(EX_UNAVAILABLE,
                        &(struct report){.what = "this machine has no claudefsd",
                                         .effect = "nothing was changed",
                                         .fix = "install the package claudefs-server"});
}

static const char *quoted(const char *text)
{
    if (report_is_word(text))
        return text;
    const char *done = "";
    for (const char *quote; (quote = strchr(text, '\'')) != NULL; text = quote + 1)
        done = report_text("%s%.*s'\\''", done, (int)(quote - text), text);
    return report_text("'%s%s'", done, text);
}

const char *serve_start_command(const char *dir)
{
    if (service_exists(dir))
        return report_text("systemctl start '%s'", service_name(dir));
    char whole[DEMO_PATH_MAX];
    const char *program = serve_program();
    const char *at = quoted(demo_dir_resolve(dir, whole) == 0 ? whole : dir);
    return report_text("%s --disk %s/device --audit %s/audit --pid-file %s/pid",
                       program ? quoted(program) : "claudefsd", at, at, at);
}

/* EX_OK if no server runs in the directory. The server of a device that is to be replaced may run
 * though the map does not have it up: it has just started, or it hangs. */
static int refuse_running(const char *dir, bool replacing)
{
    struct process process;
    process_read(report_text("%s/pid", dir), &process);
    if (process.state == PROCESS_GONE && !service_runs(dir))
        return EX_OK;
    return report_error(
        replacing ? EX_TEMPFAIL : EX_UNAVAILABLE,
        &(struct report){
            .what = replacing ? "the process of this disk runs" : "a server runs here already",
            .where = process.state == PROCESS_GONE
                         ? service_name(dir)
                         : report_text("%s, process %d", dir, process.pid),
            .effect = "nothing was changed",
            .fix = replacing ? "see whether it comes up (claudefs status); if not, stop it first"
                             : "for a second one on this machine: --dir DIR"});
}

static int server_plan(const struct command_line *line, const char *device,
                       const struct place *place, const struct net_addr *seed,
                       struct server *server)
{
    *server = (struct server){
        .addrs = place->addrs, .force = command_flag(line, "force"), .replaces = place->taken_over};
    if (!command_size(line, "size", SIZE_MIN, 1024 * TIB, &server->size_bytes) ||
        !join_class(line, &server->dense))
        return EX_USAGE;
    int exit_code = serve_check_machine();
    if (exit_code != EX_OK)
        return exit_code;
    int result = demo_dir_resolve(place->dir, server->dir);
    if (result == 0)
        result = demo_make_dirs(server->dir);
    if (result < 0)
        return cannot("cannot use the directory of the server", place->dir, result);
    exit_code = demo_dir_require_own(server->dir);
    if (exit_code == EX_OK)
        exit_code = refuse_running(server->dir, place->taken_over);
    if (exit_code != EX_OK)
        return exit_code;
    if (!server->force && !place->taken_over && serve_noted(server->dir, "address"))
        return report_error(
            EX_UNAVAILABLE,
            &(struct report){
                .what = "this machine has a server already",
                .where = report_text("%s, at %s", server->dir, serve_noted(server->dir, "address")),
                .effect = "nothing was changed",
                .fix = report_text("start it: %s; for a second one: --dir DIR; to erase one that "
                                   "its cluster has removed: --force",
                                   serve_start_command(server->dir))});
    exit_code = choose_address(server, seed);
    if (exit_code != EX_OK)
        return exit_code;
    server->disk = device;
    if (!device && !command_value(line, "dir") && server->size_bytes == 0)
        server->disk = unused_device();
    if (!server->disk) {
        server->disk = report_text("%s/disk", server->dir);
        server->size_bytes = server->size_bytes ? server->size_bytes : default_size(server->dir);
    }
    return device_refuse(server->disk, server->force, server->size_bytes);
}

/* ---- the process ----------------------------------------------------------------------------- */

static int server_spawn(const struct server *server, const char *disk)
{
    char text[256] = "it ended, or did not get ready in time";
    const char *log = report_text("%s/log", server->dir);
    struct process_ready ready;
    int result = process_ready_open(&ready);
    if (result < 0)
        return cannot("cannot start the server", server->disk, result);
    const char *argv[] = {serve_program(),
                          "--disk",
                          disk,
                          "--audit",
                          report_text("%s/audit", server->dir),
                          "--ready-fd",
                          report_text("%d", ready.write_fd),
                          NULL};
    const struct process_spawn spawn = {
        .argv = argv, .log_path = log, .ready_write_fd = ready.write_fd};
    int pid = process_spawn(&spawn);
    if (pid > 0)
        result = process_write(report_text("%s/pid", server->dir), pid);
    bool said = process_ready_wait(&ready, READY_TIMEOUT_MS, text, sizeof text);
    if (pid > 0 && said && strcmp(text, "ok") == 0)
        return result < 0 ? cannot("cannot note the server's process", server->dir, result) : EX_OK;
    return report_error(EX_UNAVAILABLE, &(struct report){.what = "the server does not start",
                                                         .where = server->disk,
                                                         .why = pid < 0 ? error_text(pid) : text,
                                                         .fix = report_text("read %s", log)});
}

/* The name of a disk may lead to another one some day. */
static void note_store(const struct server *server)
{
    struct device_probe probe;
    char cluster[37], store[37];
    device_probe_now(server->disk, &probe);
    uuid_print(&probe.identity.cluster, cluster);
    uuid_print(&probe.identity.store, store);
    if (probe.ours)
        note(server->dir, "store-id", report_text("%s %s", cluster, store));
    else
        (void)unlink(report_text("%s/store-id", server->dir)); /* of the disk before */
}

static int server_start(const struct server *server)
{
    const char *disk = device_lasting_name("/dev/disk", server->disk);
    const char *link = report_text("%s/device", server->dir);
    note_store(server);
    (void)unlink(link); /* of the disk before */
    if (symlink(disk, link) < 0)
        return cannot("cannot note the server's disk", link, -errno);
    return service_is_possible(server->dir, disk) ? service_start(server->dir, disk)
                                                  : server_spawn(server, disk);
}

static void print_server(const struct server *server, const struct format_uuid *cluster)
{
    const char *key = keys_disk_path(cluster);
    printf("  disk     %s\n"
           "  address  %s\n",
           server->disk, server->addrs);
    if (service_exists(server->dir))
        printf("  service  %s; it starts at boot, and logs to the journal\n",
               service_name(server->dir));
    else
        printf("  process  %s/pid, log, audit; after a restart of the machine:\n"
               "           %s\n",
               server->dir, serve_start_command(server->dir));
    if (key)
        printf("  key      the disk is encrypted: " KEYS_DISK_ADVICE "\n", key);
}

/* ---- init ------------------------------------------------------------------------------------ */

static int format(const struct command_line *line, const struct server *server,
                  struct cluster_plan *plan)
{
    const struct cluster_disk disk = {server->disk, server->size_bytes, server->force};
    uint64_t bytes = cluster_disk_bytes(&disk);
    plan->copies_wanted = plan->restore ? plan->restore->header->copies_wanted : MAP_COPIES_USUAL;
    plan->grow_to = GROW_TO;
    plan->readable_data = command_flag(line, "readable-data");
    plan->encrypted_disks = command_flag(line, "encrypt");
    plan->dense = server->dense;
    plan->reactors = cluster_reactors_here(&disk, 1);
    int result = cluster_plan_begin(plan);
    if (result == 0)
        result = cluster_plan_add(plan, server->addrs, bytes);
    if (result < 0)
        return result;
    cluster_plan_finish(plan);
    return cluster_format_disk(plan, 1, &disk);
}

int command_init(const struct command_line *line)
{
    return serve_begin(line, NULL);
}

int serve_begin(const struct command_line *line, struct backup_restore *restore)
{
    struct server server;
    struct cluster_plan *plan = calloc(1, sizeof *plan); /* lives as long as the program */
    const struct place place = wanted_place(line);
    if (plan && !join_rack(line, &plan->rack))
        return EX_USAGE;
    int exit_code =
        server_plan(line, line->count ? line->arguments[0] : NULL, &place, NULL, &server);
    if (exit_code != EX_OK || !plan)
        return exit_code;
    plan->restore = restore;
    int result = format(line, &server, plan);
    if (result < 0) {
        keys_forget(&plan->cluster);
        return report_error(report_exit_code(result),
                            &(struct report){.what = "cannot make a cluster",
                                             .where = server.disk,
                                             .why = cluster_format_why(restore, result),
                                             .effect = "nothing was started"});
    }
    exit_code = server_start(&server);
    if (exit_code != EX_OK)
        return exit_code;
    note_server(&server);
    keys_choose(keys_path(&plan->cluster)); /* CLAUDEFS_KEY would be that of another cluster */
    /* A group that has been elected, and has never been on a disk, waits for ever after a stop. */
    exit_code = status_wait_led(server.addrs, READY_TIMEOUT_MS);
    if (exit_code != EX_OK)
        return exit_code;
    session_announce_at(server.addrs, line);
    char id[37];
    uuid_print(&plan->cluster, id);
    printf("a new cluster, %s, with one server\n", id);
    print_server(&server, &plan->cluster);
    const char *mnt = geteuid() == 0 ? "/mnt/cfs" : "~/cfs";
    const char *dir =
        command_value(line, "dir") ? report_text(" --dir %s", quoted(server.dir)) : "";
    const char *page = status_page_of(server.addrs);
    if (page)
        printf("  page     %s in a browser of this machine\n", page);
    printf("  copies   one now; each server that joins adds one, up to three\n"
           "  WARNING  " STATUS_ONE_COPY "\n"
           "\n"
           "add a server:  claudefs node add%s      prints what to type there\n"
           "mount it:      mkdir -p %s && claudefs mount %s %s\n"
           "elsewhere, or as another user, a mount needs a key: claudefs key add NAME FILE\n",
           dir, mnt, server.addrs, mnt);
    return EX_OK;
}

/* ---- join ------------------------------------------------------------------------------------ */

/* With a disk that is prepared for it. host: the node whose further disk it is; 0: a new node. */
static int server_join(const struct command_line *line, const struct server *server,
                       const struct join_token *token, uint32_t host, uint32_t *ret_node)
{
    struct join_disk disk = {.path = server->disk,
                             .size_bytes = server->size_bytes,
                             .force = server->force,
                             .encrypt = command_flag(line, "encrypt"),
                             .addrs = server->addrs,
                             .name = "",
                             .rack = "",
                             .host = host,
                             .dense = server->dense,
                             .replace = server->replaces,
                             .accept_loss = server->replaces && command_flag(line, "accept-loss")};
    if (host == 0 && !join_rack(line, &disk.rack)) /* a further disk has its server's */
        return EX_USAGE;
    int exit_code = join_cluster(token, &disk, ret_node);
    if (exit_code == EX_OK)
        exit_code = server_start(server);
    if (exit_code == EX_OK)
        note_server(server);
    return exit_code;
}

int command_join(const struct command_line *line)
{
    struct server server;
    struct join_token token;
    const struct place place = wanted_place(line);
    uint32_t node;
    if (join_token_take(line->arguments[0], &token) != EX_OK)
        return EX_USAGE;
    int exit_code = server_plan(line, line->count > 1 ? line->arguments[1] : NULL, &place,
                                &token.seeds.addrs[0], &server);
    if (exit_code == EX_OK)
        exit_code = server_join(line, &server, &token, 0, &node);
    if (exit_code != EX_OK)
        return exit_code;
    peers_note(server.dir, &token.seeds, PEERS_SERVER_MODE);
    printf("this machine is node%u of the cluster; its share of the data moves here\n", node);
    print_server(&server, &token.cluster);
    return EX_OK;
}

/* ---- one more device ------------------------------------------------------------------------- */

/* For the next device of the server. */
static const char *free_dir(const char *dir)
{
    struct serve_device device;
    uint32_t number = 1;
    while (serve_device_of(dir, number, &device))
        number++;
    return device.dir;
}

int command_device_add(const struct command_line *line)
{
    struct server server;
    struct node_vacancy vacancy;
    struct place place = wanted_place(line);
    uint32_t node;
    if (!serve_address(place.dir))
        return report_error(
            EX_UNAVAILABLE,
            &(struct report){.what = "there is no server that could have one more disk",
                             .where = place.dir,
                             .effect = "nothing was changed",
                             .fix = "claudefs join makes this machine one; or name its --dir DIR"});
    int exit_code = node_invite_device(serve_addresses(place.dir), &vacancy);
    if (exit_code != EX_OK)
        return exit_code;
    place.dir = free_dir(place.dir);
    place.addrs = place.addrs ? place.addrs : vacancy.addrs;
    exit_code = server_plan(line, line->count > 0 ? line->arguments[0] : NULL, &place,
                            &vacancy.token.seeds.addrs[0], &server);
    if (exit_code == EX_OK)
        exit_code = server_join(line, &server, &vacancy.token, vacancy.host, &node);
    if (exit_code != EX_OK)
        return exit_code;
    printf("node %u has one more disk; %s there\n", vacancy.host,
           server.dense ? "packed files move" : "its share of the data moves");
    print_server(&server, &vacancy.token.cluster);
    return EX_OK;
}

/* ---- a new device for a dead one ------------------------------------------------------------- */

/* Where the old device was, and where the rest of the cluster is. The exit code. */
static int find_old(const struct command_line *line, struct net_addr *ret_addr,
                    struct session_seeds *ret_seeds)
{
    const char *name = line->arguments[0], *dir = command_value(line, "dir");
    const char *cluster = command_value(line, "cluster");
    struct serve_device old = {.addrs = name};
    struct net_addrs addrs;
    (void)serve_find_device(dir, name, &old); /* else it has to be an address */
    if (net_addrs_parse(old.addrs, &addrs) < 0)
        return report_error(
            EX_USAGE,
            &(struct report){.what = "the server has no such disk",
                             .where = name,
                             .effect = "nothing was changed",
                             .fix = "name it by the HOST:PORT that claudefs status shows"});
    *ret_addr = addrs.at[0];
    const char *addresses = cluster ? cluster : serve_addresses(dir);
    if (addresses && session_seeds_at(addresses, ret_seeds) != EX_OK)
        return EX_USAGE;
    if (addresses && !cluster)
        peers_of_server(dir, ret_seeds);
    if (addresses && (strcmp(addresses, old.addrs) != 0 || ret_seeds->spare_count > 0))
        return EX_OK;
    if (old.dir && refuse_running(old.dir, true) != EX_OK)
        return EX_TEMPFAIL;
    return report_error(EX_USAGE,
                        &(struct report){.what = "cannot tell where the cluster is",
                                         .why = "this machine knows no other server",
                                         .effect = "nothing was changed",
                                         .fix = "name a server that is up: --cluster HOST:PORT"});
}

int command_device_replace(const struct command_line *line)
{
    struct server server;
    struct session_seeds seeds;
    struct node_vacancy vacancy;
    struct net_addr addr;
    struct serve_device old;
    uint32_t node;
    int exit_code = find_old(line, &addr, &seeds);
    if (exit_code == EX_OK)
        exit_code =
            node_invite_successor(&seeds, &addr, command_flag(line, "accept-loss"), &vacancy);
    if (exit_code != EX_OK)
        return exit_code;
    const char *dir = command_value(line, "dir");
    const char *first = report_text("%.*s", (int)strcspn(vacancy.addrs, ","), vacancy.addrs);
    /* Below another server's directory, it would be erased together with that one. */
    if (!serve_find_device(dir, first, &old) && serve_device_of(dir, 1, &old))
        return report_error(
            EX_USAGE,
            &(struct report){.what = report_text("the disk at %s is not of this server", first),
                             .where = old.dir,
                             .effect = "nothing was changed",
                             .fix = "run this on its machine, with its server's --dir DIR, or with "
                                    "a new directory"});
    const struct place place = {old.dir, vacancy.addrs, .taken_over = true};
    exit_code = server_plan(line, line->arguments[1], &place, NULL, &server);
    if (exit_code != EX_OK)
        return exit_code;
    server.dense = command_value(line, "class") ? server.dense : vacancy.dense;
    exit_code = server_join(line, &server, &vacancy.token, vacancy.host, &node);
    if (exit_code != EX_OK)
        return exit_code;
    printf("node %u has a new disk; what the old one held is made anew (claudefs status)\n",
           vacancy.host);
    print_server(&server, &vacancy.token.cluster);
    return EX_OK;
}
