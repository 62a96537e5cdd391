/* SPDX-License-Identifier: MIT */
#include "cmd/machine.h"

#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "cmd/mount_point.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "cmd/serve.h"
#include "env/small_file.h"
#include "session/peers.h"

enum { COMMAND_BYTES = 4 * PATH_MAX };

/* The words of a process's command line, each ended by a zero. Their bytes; 0: it is gone. */
static size_t read_command(int pid, char words[COMMAND_BYTES])
{
    char path[32];
    snprintf(path, sizeof path, "/proc/%d/cmdline", pid);
    const size_t bytes = small_file_read(path, words, COMMAND_BYTES - 1);
    words[bytes + 1] = '\0'; /* ends the word behind one that was cut */
    return bytes;
}

uid_t machine_user_of(int pid)
{
    return (uid_t)small_file_field(report_text("/proc/%d/status", pid), "Uid:", 10, (uid_t)-1);
}

const char *machine_command_of(int pid)
{
    char words[COMMAND_BYTES];
    const size_t bytes = read_command(pid, words);
    for (size_t i = 0; i + 1 < bytes; i++)
        words[i] = words[i] ? words[i] : ' ';
    return report_text("%s", words);
}

const char *machine_option_of(int pid, const char *option)
{
    char words[COMMAND_BYTES];
    const size_t bytes = read_command(pid, words);
    for (const char *word = words; word < words + bytes; word += strlen(word) + 1) {
        if (strcmp(word, option) == 0)
            return report_text("%s", word + strlen(word) + 1);
    }
    return NULL;
}

/* By its name. The command line of a program that hangs on a mount may hang its reader, too. */
static bool may_be_server(int pid)
{
    char path[32], name[32] = "";
    snprintf(path, sizeof path, "/proc/%d/comm", pid);
    small_file_read(path, name, sizeof name);
    /* One that starts anew has the second name for a moment (process_keep_name). */
    return strcmp(name, "claudefsd\n") == 0 || strcmp(name, "exe\n") == 0;
}

static bool serves(int pid, const struct stat *disk)
{
    struct stat other;
    const char *path = may_be_server(pid) ? machine_option_of(pid, "--disk") : NULL;
    return path && stat(path, &other) == 0 && other.st_dev == disk->st_dev &&
           other.st_ino == disk->st_ino;
}

/* A server that was started by hand or by a service has no pid file. */
static void find_by_disk(struct machine_server *server)
{
    struct stat disk;
    const struct dirent *entry;
    DIR *processes = stat(server->disk, &disk) == 0 ? opendir("/proc") : NULL;
    while (processes && server->process.state == PROCESS_GONE && (entry = readdir(processes))) {
        const int pid = (int)strtol(entry->d_name, NULL, 10);
        if (pid > 0 && serves(pid, &disk))
            process_look(pid, &server->process);
    }
    if (processes)
        closedir(processes);
}

/* NULL: the directory does not tell. */
static const char *disk_in(const char *dir)
{
    char device[PATH_MAX] = "";
    const char *file = report_text("%s/disk", dir);
    if (readlink(report_text("%s/device", dir), device, sizeof device - 1) > 0)
        return report_text("%s", device);
    return access(file, F_OK) == 0 ? file : NULL;
}

/* start: NULL for a server that is no demo's. */
static void add_server(struct machine *machine, const char *name, const char *dir,
                       const char *addrs, const char *start)
{
    struct machine_server *server = &machine->servers[machine->server_count++];
    *server = (struct machine_server){
        .name = name, .dir = dir, .addrs = report_text("%s", addrs), .disk = disk_in(dir)};
    process_read(report_text("%s/pid", dir), &server->process);
    if (server->disk)
        find_by_disk(server);
    else if (server->process.state != PROCESS_GONE)
        server->disk = machine_option_of(server->process.pid, "--disk");
    if (server->disk && server->disk[0] != '/')
        server->disk = NULL; /* nobody knows where that path begins */
    server->start = start ? start : serve_start_command(dir);
}

static void find_demo_nodes(struct machine *machine)
{
    const struct demo *demo = &machine->demo;
    for (const struct demo_node *node = demo->nodes; node < demo->nodes + demo->node_count; node++)
        add_server(machine, node->name, demo_path(demo, report_text("node%u", node->id)),
                   node->addr, demo_command(demo, report_text("demo start %u", node->id)));
}

static void find_servers(struct machine *machine, const char *top)
{
    struct serve_device device;
    for (uint32_t i = 1; i <= MACHINE_SERVERS_MAX && serve_device_of(top, i, &device); i++)
        add_server(machine, i == 1 ? "server" : strrchr(device.dir, '/') + 1, device.dir,
                   device.addrs, NULL);
}

int machine_find(const struct command_line *line, struct machine *ret_machine)
{
    struct machine *machine = ret_machine;
    const char *dir = command_value(line, "dir"), *why;
    char path[DEMO_PATH_MAX];
    struct mount_told told;
    memset(machine, 0, sizeof *machine);
    machine->mount_count = mount_list(machine->mounts);
    machine->addresses = command_value(line, "cluster");
    if (machine->addresses && !dir)
        return EX_OK;
    if (demo_dir_resolve(dir, path) == 0 && demo_dir_load(path, &machine->demo, &why) == 0) {
        find_demo_nodes(machine);
    } else {
        machine->demo = (struct demo){0};
        find_servers(machine, dir ? dir : serve_default_dir());
    }
    if (dir && machine->server_count == 0)
        return demo_dir_require(dir, &machine->demo); /* says what is wrong there */
    if (!machine->addresses && machine->demo.node_count > 0)
        machine->addresses = demo_addresses(&machine->demo);
    if (!machine->addresses && machine->server_count > 0) {
        machine->addresses = serve_addresses(dir);
        machine->server_dir = dir ? dir : serve_default_dir();
    }
    if (!machine->addresses && mount_hear(".", &told) == 0)
        machine->addresses = told.addresses;
    for (uint32_t i = 0; i < machine->mount_count && !machine->addresses; i++) {
        if (mount_hear(machine->mounts[i], &told) == 0)
            machine->addresses = told.addresses;
    }
    return EX_OK;
}

int machine_seeds(const struct machine *machine, struct session_seeds *ret_seeds,
                  const char **ret_why)
{
    const int result = session_parse_seeds(machine->addresses, ret_seeds, ret_why);
    if (result == 0 && machine->server_dir)
        peers_of_server(machine->server_dir, ret_seeds);
    return result;
}
