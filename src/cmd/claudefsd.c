/* SPDX-License-Identifier: MIT */
/* The server: one device, with one reactor per core, each in its slice of the device. main() reads
 * the options, runs the steps of a start, and then only waits for signals. The main thread runs the
 * first target; targets.c runs the others. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/log.h"
#include "cmd/audit.h"
#include "cmd/command.h"
#include "cmd/complete.h"
#include "cmd/device_find.h"
#include "cmd/device_probe.h"
#include "cmd/device_watch.h"
#include "cmd/demo_dir.h"
#include "cmd/format.h"
#include "cmd/heap_watch.h"
#include "cmd/hook.h"
#include "cmd/join.h"
#include "cmd/keys.h"
#include "cmd/monitor.h"
#include "cmd/process.h"
#include "cmd/program_log.h"
#include "cmd/report.h"
#include "cmd/serve.h"
#include "cmd/supervisor.h"
#include "cmd/targets.h"
#include "cmd/upgrade.h"
#include "env/fabric.h"
#include "env/linux.h"
#include "format/disk_node.h"
#include "node/node.h"
#include "store/store.h"

enum { RESTART_ARGUMENTS_MAX = 16, READY_TEXT_MAX = 200 };

struct server {
    struct reactor *reactor;
    struct node_options options; /* of target 0 */
    uint64_t memory_bytes;       /* for all; 0: by the disk */
    uint32_t reactors;           /* that the disk has to be formatted for; 0: any number */
    struct disk *device;         /* if it is in slices: open for its lock */
    struct node *node;
    struct targets *targets;
    struct numa_map numa;
    struct format_uuid cluster; /* that the disk has to belong to, if has_cluster */
    bool has_cluster;
    struct monitor_options monitor;
    struct hook *hook;
    const char *audit_path; /* NULL: the log */
    const char *pid_path;   /* NULL: none */
    int ready_fd;           /* -1: nobody waits for us */
    int exit_code;
    bool stopping;
    bool hands_over;         /* before it stops */
    const char *const *argv; /* to start anew when fenced */
};

/* ---- end ------------------------------------------------------------------------------------ */

/* The cluster has declared this incarnation dead: nothing of its memory may be used again. A new
 * program image in the same process keeps pid and pid file. A failed device ends the process: a
 * new one would fail the same way, and an operator has to look. On the thread of any target: the
 * others end with it. Descriptors close when the image is replaced and no thread uses them. */
static void fenced(void *context, int why)
{
    const struct server *server = context;
    if (why == -ERR_FENCED)
        _exit(EX_IOERR);
    if (why == -ERR_WRONG_VERSION || why == -ERR_CORRUPT_DISK)
        _exit(EX_CONFIG); /* a supervisor need not try the same program and device again */
    if (why == -ENOENT)
        _exit(EX_OK); /* as wanted; a supervisor need not start it again */
    log_info("server-restart", "why=\"fenced\"");
    if (supervisor_present())
        _exit(EX_TEMPFAIL); /* only the next process of the service may open the disk */
    (void)close_range(3, ~0u, CLOSE_RANGE_CLOEXEC); /* 5.11; all of ours are so anyway */
    numa_unbind(&server->numa);
    int result = process_exec_self(server->argv);
    log_error("server-restart",
              "error=\"%s\" effect=\"this disk is not served\" "
              "fix=\"start claudefsd again\"",
              strerror(-result));
    _exit(EX_OSERR);
}

static void device_gone(void *context, const char *why)
{
    const struct server *server = context;
    log_error("device-gone",
              "disk=%s why=\"%s\" effect=\"its process ends; its groups go on with their other "
              "members\" fix=\"claudefs device replace %s NEW\"",
              server->options.disk_path, why, server->options.disk_path);
    _exit(EX_IOERR);
}

static may_yield void stop_fiber(void *arg)
{
    struct server *server = arg;
    int others = targets_stop(server->targets, server->hands_over);
    if (server->hands_over)
        node_hand_over(server->node);
    int result = node_stop(server->node);
    result = result < 0 ? result : others;
    if (result < 0) {
        log_error("server-stop", "error=%s effect=\"what was not flushed is taken from the peers\"",
                  error_name(result));
        server->exit_code = EX_IOERR;
    }
    linux_reactor_stop(server->reactor);
}

static void on_signal(void *context, int signo)
{
    struct server *server = context;
    log_info("server-signal", "signal=%d", signo);
    if (!server->node || !server->targets || server->stopping)
        _exit(EX_OK); /* not started yet, or in a hurry: safe at any moment */
    server->stopping = true;
    server->hands_over = signo == SIGTERM;
    supervisor_tell("STOPPING=1");
    fiber_spawn("server-stop", stop_fiber, server);
}

/* On the thread of any target. */
static void acted(void *context, const struct node_act *act)
{
    const struct server *server = context;
    audit_write(server->audit_path, act);
}

/* On the thread of any target. */
static void conflict(void *context, const char *program, const char *volume,
                     const struct site_report *report)
{
    const struct server *server = context;
    if (program[0] == '/')
        hook_call(server->hook, program, volume, report);
}

/* ---- start ---------------------------------------------------------------------------------- */

static int check_reactors(const struct server *server, uint32_t reactors)
{
    if (server->reactors == 0 || server->reactors == reactors)
        return 0;
    log_error(
        "server-start",
        "disk=%s why=\"it is formatted for %u reactors, not %u: each has its own part of it\" "
        "effect=\"this disk is not served\" fix=\"leave --reactors out\"",
        server->options.disk_path, reactors, server->reactors);
    return -EINVAL;
}

/* Is the disk the one that is meant? What does not fit is refused before anything is served. */
static may_yield int open_device(struct server *server)
{
    struct store_identity identity;
    int result = node_device_open(server->options.disk_path, 0, &server->device, &identity);
    if (result < 0)
        return result;
    if (server->has_cluster &&
        memcmp(&identity.cluster, &server->cluster, sizeof identity.cluster) != 0)
        return -ERR_WRONG_CLUSTER;
    uint32_t reactors = MAX(identity.slice_count, 1u);
    result = check_reactors(server, reactors);
    if (result < 0)
        return result;
    if (reactors > TARGETS_MAX || identity.slice != 0)
        return -ERR_CORRUPT_DISK;
    uint64_t there = disk_info(server->device)->size_bytes;
    if (identity.slice_count > there / MAX(identity.slice_bytes, 1ull) && identity.slice_bytes) {
        log_error("server-start",
                  "disk=%s why=\"it has %llu bytes, less than the %u parts of %llu bytes it was "
                  "formatted for\" effect=\"this disk is not served\" fix=\"the whole disk\"",
                  server->options.disk_path, (unsigned long long)there, reactors,
                  (unsigned long long)identity.slice_bytes);
        return -EINVAL;
    }
    if (identity.slice_bytes == 0) {
        disk_close(server->device); /* its node opens and locks it */
        server->device = NULL;
    }
    server->options.slice = (struct node_slice){0, identity.slice_count, identity.slice_bytes};
    server->options.incarnation = env_entropy_u64() | 1;
    if (server->memory_bytes == 0)
        server->memory_bytes = cluster_default_memory(
            reactors, there, (uint64_t)sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
    server->options.memory_bytes = server->memory_bytes / reactors;
    struct rlimit files; /* reactors raise the soft limit */
    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        server->options.descriptors = files.rlim_max / reactors;
    server->options.scrub_rate = div_up(server->options.scrub_rate, reactors);
    if (server->options.memory_bytes >= NODE_MEMORY_MIN)
        return 0;
    log_error("server-start",
              "disk=%s why=\"%u reactors need %llu MiB each\" "
              "effect=\"this disk is not served\" fix=\"a larger --memory\"",
              server->options.disk_path, reactors, NODE_MEMORY_MIN / MIB);
    return -EINVAL;
}

static may_yield int start_targets(struct server *server)
{
    struct targets *targets;
    struct node *node;
    int result = open_device(server);
    if (result == 0)
        result = device_watch(server->options.disk_path, device_gone, server);
    if (result < 0) {
        log_error("server-start", "disk=%s error=%s why=\"%s\" effect=\"this disk is not served\"",
                  server->options.disk_path, error_name(result), error_text(result));
        return result;
    }
    numa_map_read(NUMA_SYSFS, &server->numa);
    targets_bind(&server->options, &server->numa);
    fabric_start(FABRIC_SERVER);
    result = targets_start(&server->options, &server->numa, &targets);
    if (result == 0)
        result = node_start(&server->options, &node);
    if (result == 0)
        result = targets_wait_started(targets);
    if (result == 0) {
        server->targets = targets;
        server->node = node;
    }
    return result;
}

/* If one reactor hangs, the service manager hears nothing, and starts the server again. */
static may_yield void feed_watchdog(struct server *server)
{
    const uint64_t period_ns = supervisor_period_ns();
    while (period_ns > 0 && !server->stopping) {
        targets_ping(server->targets);
        supervisor_tell("WATCHDOG=1");
        fiber_sleep(period_ns);
    }
}

/* Only with the disk's lock: a second start must not overwrite the note of the first. */
static void note_pid(const char *path)
{
    int result = path ? process_write(path, getpid()) : 0;
    if (result < 0)
        fprintf(stderr, "claudefsd: cannot write %s: %s\n", path, error_text(result));
}

static may_yield void start_fiber(void *arg)
{
    struct server *server = arg;
    disk_use_keyring(&keys_of_disks);
    int result = start_targets(server);
    if (result == 0) {
        note_pid(server->pid_path);
        monitor_server(server->node, MAX(server->options.slice.count, 1u), &server->monitor);
        process_ready_say(server->ready_fd, "ok");
        supervisor_tell("READY=1");
        heap_watch();
        feed_watchdog(server);
        return;
    }
    char text[READY_TEXT_MAX];
    const bool outdated = result == -ERR_WRONG_VERSION;
    snprintf(text, sizeof text, "%s: %s", server->options.disk_path,
             outdated ? upgrade_refuse_disk(server->options.disk_path) : error_text(result));
    process_ready_say(server->ready_fd, text);
    supervisor_tell(report_text("STATUS=%s", text));
    /* Other targets may run already: they end with the process, as in a crash. */
    _exit(outdated ? EX_CONFIG : report_exit_code(result));
}

static int run_server(struct server *server)
{
    int result = linux_reactor_new_uring(&server->reactor);
    if (result < 0)
        return serve_without_uring(result);
    result = linux_reactor_on_signal(server->reactor, SIGTERM, on_signal, server);
    if (result == 0)
        result = linux_reactor_on_signal(server->reactor, SIGINT, on_signal, server);
    if (result == 0)
        result = hook_new(HOOK_LIMIT_MS, &server->hook);
    if (result < 0)
        return report_error(EX_OSERR, &(struct report){.what = "cannot start the server",
                                                       .why = error_text(result)});
    reactor_spawn(server->reactor, "server-start", start_fiber, server);
    result = linux_reactor_run(server->reactor);
    return result < 0 ? EX_OSERR : server->exit_code;
}

/* ---- join ----------------------------------------------------------------------------------- */

/* Become a node of the token's cluster, unless the disk is one already. */
static int join(const struct command_line *line, struct server *server)
{
    struct join_token token;
    struct join_disk disk = {.path = server->options.disk_path,
                             .force = command_flag(line, "force"),
                             .encrypt = command_flag(line, "encrypt"),
                             .addrs = command_value(line, "listen"),
                             .name = "",
                             .host = server->options.host,
                             .reactors = server->reactors};
    uint32_t node;
    if (join_token_take(command_value(line, "join"), &token) != EX_OK)
        return EX_USAGE;
    if (!command_size(line, "size", 512 * MIB, 1024 * TIB, &disk.size_bytes) ||
        !join_class(line, &disk.dense) || !join_rack(line, &disk.rack))
        return EX_USAGE;
    if (command_value(line, "name"))
        disk.name = command_value(line, "name");
    server->cluster = token.cluster;
    server->has_cluster = true;
    if (!disk.force && join_is_done(&token, disk.path))
        return EX_OK;
    int exit_code = serve_check_kernel();
    if (exit_code == EX_OK)
        exit_code = device_refuse(disk.path, disk.force, disk.size_bytes);
    if (exit_code == EX_OK)
        exit_code = join_cluster(&token, &disk, &node);
    if (exit_code == EX_OK)
        fprintf(stderr, "joined as node %u\n", node);
    return exit_code;
}

/* ---- main ----------------------------------------------------------------------------------- */

/* Those that hold for the next program image too, with a NULL behind them. */
static void restart_arguments(const struct command_line *line, const char **argv)
{
    static const char *const kept[][2] = {
        {"memory", "--memory"}, {"scrub-rate", "--scrub-rate"}, {"scrub-every", "--scrub-every"},
        {"page", "--page"},     {"metrics", "--metrics"},       {"audit", "--audit"}};
    for (uint32_t i = 0; i < ARRAY_COUNT(kept); i++) {
        if (!command_value(line, kept[i][0]))
            continue;
        *argv++ = kept[i][1];
        *argv++ = command_value(line, kept[i][0]);
    }
    *argv = NULL;
}

static bool scrub_options(const struct command_line *line, struct node_options *options)
{
    uint64_t seconds = 86400;
    options->scrub_rate = 32 * MIB;
    if (!command_size(line, "scrub-rate", 0, 1 * TIB, &options->scrub_rate) ||
        !command_number(line, "scrub-every", 1, UINT32_MAX, &seconds))
        return false;
    options->scrub_every_ns = seconds * NS_PER_S;
    return true;
}

static int run(const struct command_line *line)
{
    struct server server = {
        .options = {
            .release = upgrade_release(), .fenced = fenced, .acted = acted, .conflict = conflict}};
    server.options.disk_path = device_real_name(command_value(line, "disk"));
    server.options.context = &server;
    server.options.opened = supervisor_return_rights;
    server.options.accept_map_loss = command_flag(line, "accept-map-loss");
    server.audit_path = command_value(line, "audit");
    server.pid_path = command_value(line, "pid-file");
    if (!server.options.disk_path)
        return report_error(
            EX_USAGE,
            &(struct report){.what = "no disk given", .fix = "claudefsd --disk PATH (see --help)"});
    if (command_flag(line, "format"))
        return cluster_format_command(line, server.options.disk_path);
    uint64_t reactors = 0;
    if (!command_size(line, "memory", 64 * MIB, 1 * TIB, &server.memory_bytes) ||
        !command_number(line, "reactors", 1, DISK_NODE_CONFIG_NODES_MAX, &reactors) ||
        !scrub_options(line, &server.options) || !monitor_options(line, &server.monitor))
        return EX_USAGE;
    server.reactors = (uint32_t)reactors;
    const char *cluster = command_value(line, "cluster");
    uint64_t node_number = 0;
    if (!command_number(line, "node", 1, MAP_NODES_MAX, &node_number))
        return EX_USAGE;
    server.options.host = (uint32_t)node_number;
    server.has_cluster = cluster != NULL;
    if (cluster && uuid_parse(cluster, &server.cluster) < 0)
        return report_error(EX_USAGE,
                            &(struct report){.what = "--cluster is not an id", .where = cluster});
    if (command_value(line, "join")) {
        int exit_code = join(line, &server);
        if (exit_code != EX_OK)
            return exit_code;
    }
    const char *argv[RESTART_ARGUMENTS_MAX] = {"claudefsd", "--disk", server.options.disk_path};
    restart_arguments(line, argv + 3);
    server.argv = argv;
    server.ready_fd = process_ready_fd(command_value(line, "ready-fd"));
    program_log_start();
    signal(SIGPIPE, SIG_IGN);
    return run_server(&server);
}

static const struct command_option options[] = {
    {"disk", 0, "PATH", "block device or file that holds this server's store"},
    {"memory", 0, "SIZE",
     "memory budget of the process, shared by its reactors (default: 1/128 of the disk; at least "
     "256M, at most 1G a reactor and an eighth of the machine)"},
    {"reactors", 0, "N",
     "with --format or --join: threads that each serve a part of the disk, at least 1 GiB "
     "(default: one per core, eight at most, of 4 GiB or more each); with --format the same on "
     "every server. Else: refuse a disk that was formatted for another number"},
    {"scrub-rate", 0, "SIZE",
     "read everything on the disk and repair what has rotted, at most this much a second "
     "(default 32M; 0: never)"},
    {"scrub-every", 0, "SECONDS", "from the end of a scrub to the next (default 86400)"},
    {"audit", 0, "FILE",
     "append who did what to the cluster, and who was refused, as lines of JSON (default: the "
     "log)"},
    {"page", 0, "PORT",
     "serve the page and /metrics at this port of 127.0.0.1, or off (default: a free one from "
     "17400 on; claudefs status names it)"},
    {"metrics", 0, "ADDR", "serve /metrics at HOST:PORT, too, to everybody who reaches it"},
    {"accept-map-loss", 0, NULL,
     "vote on the map although the journal was damaged; for one start, if another voter is lost "
     "for good (claudefs explain map-blocked)"},
    {"pid-file", 0, "FILE", "write the id of the process there once the server serves"},
    {"ready-fd", 0, "FD", "write \"ok\" to this pipe once the server serves, or what is wrong"},
    {"format", 0, NULL, "prepare the disk for a new cluster instead of serving"},
    {"node", 0, "N",
     "which server this is, from 1; a disk of another one is refused. With --join: the server "
     "whose further disk this is"},
    {"nodes", 0, "ADDR,...",
     "with --format: HOST:PORT of all servers, in the same order everywhere; reactors after the "
     "first "
     "listen at the ports that follow"},
    {"cluster", 0, "UUID", "the cluster's id; a disk of another cluster is refused"},
    {"authority", 0, "FILE", "with --format: the new cluster's (claudefs key authority)"},
    {"copies", 0, "N", "with --format: copies of everything, 1 to 5 (default 3)"},
    {"grow-to", 0, "N",
     "with --format: how many servers the cluster is to have one day, if more than sixteen times "
     "as many as it starts with; at most 64 times"},
    {"size", 0, "SIZE", "with --format or --join: make the disk a file of this size"},
    {"force", 0, NULL, "with --format or --join: overwrite what is on the disk"},
    {"encrypt", 0, NULL,
     "with --format (the same on every server) or --join: encrypt all that is on the disk"},
    {"readable-data", 0, NULL,
     "with --format: file data is not encrypted on the network, only protected against changes "
     "(the same on every server)"},
    {"join", 0, "TOKEN",
     "become a server of a running cluster (token: claudefs node add; -: read it from standard "
     "input), and serve"},
    {"listen", 0, "ADDR,...",
     "with --join: HOST:PORT to serve at (default: chosen); with a second link: "
     "HOST:PORT,HOST:PORT"},
    {"name", 0, "NAME", "with --join: the server's name (default: nodeID)"},
    {"class", 0, "CLASS",
     "with --join: fast (default), or dense: the disk is large and slow, and is for packed files"},
    {"rack", 0, "NAME", "with --join: failure domain; copies go to different ones"},
    {NULL, 0, NULL, NULL},
};

static const struct command claudefsd = {
    .name = "",
    .arguments = "",
    .summary = "Serve one disk of a server of a ClaudeFS cluster",
    .detail =
        "Runs in the foreground and logs to standard error (CFS_LOG=debug says more). SIGTERM\n"
        "hands its work over to other servers, flushes and ends. SIGINT only flushes and ends,\n"
        "for when all servers stop. Any other death is safe too. The address to serve at and the\n"
        "other servers are on the disk since --format or --join.\n"
        "\n"
        "Under systemd it is the service claudefsd@DIR, which claudefs init and join enable. It\n"
        "reports when it is ready, and feeds the watchdog while all its reactors run. Further\n"
        "options go into Environment=OPTIONS=... there (systemctl edit).",
    .example = "claudefsd --disk /dev/nvme1n1",
    .options = options,
    .run = run,
};

int main(int argc, char **argv)
{
    process_begin();
    process_keep_name("claudefsd");
    if (argc > 1 && strcmp(argv[1], "--complete") == 0)
        return complete(&claudefsd, 1, argc - 2, argv + 2);
    return report_finish(command_run("claudefsd", &claudefsd, argc, argv));
}
