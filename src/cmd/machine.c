/* SPDX-License-Identifier: MIT */
#include "cmd/machine.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#include "cmd/mount_point.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "cmd/serve.h"

const char *machine_option_of(int pid, const char *option)
{
    char words[4 * PATH_MAX];
    FILE *file = fopen(report_text("/proc/%d/cmdline", pid), "re");
    if (!file)
        return NULL;
    const size_t bytes = fread(words, 1, sizeof words - 2, file);
    (void)fclose(file);
    memset(words + bytes, 0, 2); /* ends a word that was cut, and the one behind it */
    for (const char *word = words; word < words + bytes; word += strlen(word) + 1) {
        if (strcmp(word, option) == 0)
            return report_text("%s", word + strlen(word) + 1);
    }
    return NULL;
}

/* start: NULL for a server that is no demo's. */
static void add_server(struct machine *machine, const char *name, const char *dir,
                       const char *addrs, const char *start)
{
    struct machine_server *server = &machine->servers[machine->server_count++];
    const char *file = report_text("%s/disk", dir);
    *server = (struct machine_server){.name = name, .dir = dir, .addrs = report_text("%s", addrs)};
    process_read(report_text("%s/pid", dir), &server->process);
    if (server->process.state != PROCESS_GONE)
        server->disk = machine_option_of(server->process.pid, "--disk");
    if (!server->disk || server->disk[0] != '/') /* we do not know where a relative path begins */
        server->disk = access(file, F_OK) == 0 ? file : NULL;
    server->start =
        start ? start : report_text("claudefsd --disk %s", server->disk ? server->disk : "DEVICE");
}

static void find_demo_nodes(struct machine *machine)
{
    const struct demo *demo = &machine->demo;
    for (const struct demo_node *node = demo->nodes; node < demo->nodes + demo->node_count; node++)
        add_server(machine, node->name, demo_path(demo, report_text("node%u", node->id)),
                   node->addr, demo_command(demo, report_text("demo start %u", node->id)));
}

/* The directories are those that serve.c makes. */
static void find_servers(struct machine *machine, const char *top)
{
    const char *name = "server", *dir = top, *addrs;
    while (machine->server_count < MACHINE_SERVERS_MAX && (addrs = serve_address(dir))) {
        add_server(machine, name, dir, addrs, NULL);
        name = report_text("device%u", machine->server_count + 1);
        dir = report_text("%s/%s", top, name);
    }
}

int machine_find(const struct command_line *line, struct machine *ret_machine)
{
    struct machine *machine = ret_machine;
    const char *dir = command_value(line, "dir"), *why;
    char path[DEMO_PATH_MAX];
    struct mount_told told;
    memset(machine, 0, sizeof *machine);
    machine->mount_count = mount_list(machine->mounts, MACHINE_MOUNTS_MAX);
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
    if (!machine->addresses && machine->server_count > 0)
        machine->addresses =
            machine->demo.node_count ? demo_addresses(&machine->demo) : machine->servers[0].addrs;
    if (!machine->addresses && mount_hear(".", &told) == 0)
        machine->addresses = told.addresses;
    for (uint32_t i = 0; i < machine->mount_count && !machine->addresses; i++) {
        if (mount_hear(machine->mounts[i], &told) == 0)
            machine->addresses = told.addresses;
    }
    return EX_OK;
}
