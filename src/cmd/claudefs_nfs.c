/* SPDX-License-Identifier: MIT */
/* The gateway for NFS: its options, the folder with its keys, and its start and end. */
#include <dirent.h>
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "cmd/complete.h"
#include "cmd/export_folder.h"
#include "cmd/monitor.h"
#include "cmd/process.h"
#include "cmd/program_log.h"
#include "cmd/report.h"
#include "cmd/session.h"
#include "cmd/supervisor.h"
#include "env/key.h"
#include "env/linux.h"
#include "env/stream.h"
#include "front/nfs/nfs.h"
#include "session/keys.h"
#include "session/peers.h"

#define START_NS  (30 * NS_PER_S)
#define EXPORT_NS (3 * NS_PER_S)
enum { PATH_BYTES = 4096, WHY_BYTES = 256 };

struct program {
    const struct command_line *line;
    const char *folder;
    struct peers_watch servers;
    struct net_addr listen;
    uint16_t portmap_port; /* 0: none */
    struct monitor_place metrics;
    struct nfs_options options;
    struct nfs_gateway *gateway;
    bool stopping;
    struct waitq stop;
};

static const struct client_options waits_for_ever = {.hard = true, .true_root = true};

/* ---- keys ------------------------------------------------------------------------------------ */

static const char *why_not(int result)
{
    return result == -EACCES ? "the file must be this user's, with mode 0600" : error_text(result);
}

static bool counts(const struct program *program, uint64_t number)
{
    const struct map_key *key =
        map_view_key(map_client_view(client_map(program->options.roster)), number);
    return key && !key->revoked;
}

static may_yield void load_export(struct program *program, const char *name)
{
    char path[PATH_BYTES], text[KEY_TEXT_MAX];
    struct key_owner owner;
    struct client *client;
    struct session_seeds seeds;
    peers_now(&program->servers, &seeds);
    snprintf(path, sizeof path, "%s/%s", program->folder, name);
    int result = keys_read(path, text, sizeof text);
    if (result == 0)
        result = key_read(text, &owner);
    if (result == 0 &&
        (nfs_has_export(program->gateway, owner.number) || !counts(program, owner.number)))
        return;
    if (result == 0)
        result =
            session_client_as(&seeds, text, "claudefs-nfs", EXPORT_NS, &waits_for_ever, &client);
    if (result < 0) {
        log_warn("nfs-export",
                 "file=%s why=\"%s\" effect=\"it is not served\" fix=\"claudefs doctor nfs\"", path,
                 why_not(result));
        return;
    }
    keys_cut_to_secret(text);
    nfs_add_export(program->gateway, owner.number, text, client);
    log_info("nfs-export", "file=%s", path);
}

static may_yield void find_exports(void *context)
{
    struct program *program = context;
    DIR *folder = opendir(program->folder);
    const struct dirent *entry;
    while (folder && (entry = readdir(folder))) {
        const char *suffix = strrchr(entry->d_name, '.');
        if (suffix && strcmp(suffix, KEYS_EXPORT_SUFFIX) == 0)
            load_export(program, entry->d_name);
    }
    if (folder)
        closedir(folder);
}

static void note_servers(void *context, const struct session_seeds *now)
{
    const struct program *program = context;
    peers_note(export_folder_notes(program->folder), now, PEERS_GATEWAY_MODE);
}

static may_yield int join(struct program *program)
{
    const char *path = report_text("%s/" KEYS_GATEWAY, program->folder);
    char text[KEY_TEXT_MAX];
    int result = keys_read(path, text, sizeof text);
    if (result < 0)
        return report_error(
            EX_CONFIG,
            &(struct report){
                .what = "cannot read the key of the gateways",
                .where = path,
                .why = why_not(result),
                .effect = "nothing is served",
                .fix = "claudefs export add makes it; on a further gateway, copy that folder"});
    result = session_client_as(&program->servers.seeds, text, "claudefs-nfs", START_NS,
                               &waits_for_ever, &program->options.roster);
    if (result < 0)
        return session_refused(&program->servers.seeds, result);
    peers_watch_start(&program->servers, client_map(program->options.roster));
    keys_cut_to_secret(text);
    program->options.secret = seal_derive(slice_of(text, strlen(text)), slice_of("nfs", 3));
    return EX_OK;
}

/* ---- start and end --------------------------------------------------------------------------- */

/* The machine's keytab is used if there is one. One that was named has to be there. */
static int use_kerberos(struct program *program)
{
    const char *keytab = command_value(program->line, "keytab");
    char why[WHY_BYTES];
    if (nfs_use_kerberos(program->gateway, keytab, why, sizeof why) == 0 || !keytab)
        return EX_OK;
    return report_error(EX_CONFIG,
                        &(struct report){.what = "cannot use the keytab",
                                         .where = keytab,
                                         .why = why,
                                         .effect = "nothing is served",
                                         .fix = "it needs the key of nfs/HOST: kadmin ktadd"});
}

static void put_metrics(const void *gateway, struct writer *samples)
{
    nfs_metrics(gateway, samples);
}

static may_yield int listen_all(struct program *program)
{
    char addr[NET_ADDR_TEXT_MAX];
    int result = nfs_listen(program->gateway, &program->listen);
    net_addr_print(&program->listen, addr);
    if (result < 0)
        return report_error(
            report_exit_code(result),
            &(struct report){
                .what = "cannot serve NFS at this address",
                .where = addr,
                .why = error_text(result),
                .effect = "nothing is served",
                .fix = "claudefs doctor nfs says who has the port; --listen names another"});
    result = program->portmap_port ? nfs_portmap(program->gateway, program->portmap_port) : 0;
    if (result < 0)
        log_warn("nfs-portmap",
                 "port=%u why=\"%s\" effect=\"clients of NFS 3 need port= and mountport=, and may "
                 "find no "
                 "locks\" fix=\"claudefs doctor nfs\"",
                 program->portmap_port, error_text(result));
    monitor_process(&(struct monitor_source){"gateway", addr, put_metrics, program->gateway},
                    &program->metrics);
    log_info("nfs-ready", "address=%s", addr);
    return EX_OK;
}

static void on_signal(void *context, int signo)
{
    struct program *program = context;
    (void)signo;
    if (program->stopping || !program->gateway)
        _exit(EX_OK); /* safe at any moment */
    program->stopping = true;
    waitq_wake_all(&program->stop);
}

static void end_for_address(const struct net_addr *lost)
{
    char addr[NET_ADDR_TEXT_MAX];
    net_addr_print(lost, addr);
    _exit(report_error(
        EX_TEMPFAIL,
        &(struct report){.what = "this machine has lost an address at which calls wait",
                         .where = addr,
                         .why = "they could undo what their clients do at another gateway",
                         .effect = "the gateway ends, and its clients pause",
                         .fix = "start it again; systemd does that by itself"}));
}

static may_yield int serve(void *context)
{
    struct program *program = context;
    waitq_init(&program->stop);
    if (linux_reactor_on_signal(reactor_self(), SIGTERM, on_signal, program) < 0 ||
        linux_reactor_on_signal(reactor_self(), SIGINT, on_signal, program) < 0)
        return EX_OSERR;
    int exit_code = join(program);
    if (exit_code != EX_OK)
        return exit_code;
    program->gateway = nfs_new(&program->options);
    find_exports(program);
    exit_code = use_kerberos(program);
    if (exit_code == EX_OK)
        exit_code = listen_all(program);
    if (exit_code != EX_OK)
        _exit(exit_code);
    supervisor_tell("READY=1");
    for (const uint64_t period_ns = supervisor_period_ns(); !program->stopping;) {
        if (waitq_wait(&program->stop, period_ns ? env_now_ns() + period_ns : 0) < 0)
            supervisor_tell("WATCHDOG=1");
    }
    supervisor_tell("STOPPING=1");
    nfs_stop(program->gateway);
    _exit(EX_OK); /* no file is released: locks are to last for the next gateway */
}

/* ---- options --------------------------------------------------------------------------------- */

static int refuse(const char *option, const char *value, const char *fix)
{
    return report_error(EX_USAGE, &(struct report){.what = "an option has a wrong value",
                                                   .where = report_text("--%s %s", option, value),
                                                   .effect = "nothing is served",
                                                   .fix = fix});
}

static int read_ports(const struct command_line *line, struct program *program)
{
    const char *listen = command_value(line, "listen"), *portmap = command_value(line, "portmap");
    const char *metrics = command_value(line, "metrics");
    uint64_t port = NFS_PORTMAP_PORT;
    program->listen.port = NFS_PORT;
    if (listen && net_addr_parse(listen, &program->listen) < 0)
        return refuse("listen", listen, "write HOST:PORT with numbers, such as 10.0.0.1:2049");
    const bool off = portmap && strcmp(portmap, "off") == 0;
    if (portmap && !off && strcmp(portmap, "auto") != 0 &&
        !command_number(line, "portmap", 1, UINT16_MAX, &port))
        return EX_USAGE;
    program->options.portmap_port = (uint16_t)port;
    program->portmap_port = off ? 0 : (uint16_t)port;
    if (metrics && !monitor_place_parse(metrics, &program->metrics))
        return refuse("metrics", metrics, "write HOST:PORT, PORT or off");
    return EX_OK;
}

static int read_tls(const struct command_line *line, struct program *program)
{
    const char *certificate = command_value(line, "tls-cert"),
               *key = command_value(line, "tls-key");
    const char *why = NULL;
    if (!certificate && !key)
        return EX_OK;
    if (!certificate)
        return refuse("tls-key", key, "name the certificate, too: --tls-cert FILE");
    if (stream_tls_new(certificate, key ? key : certificate, "sunrpc", &program->options.tls,
                       &why) == 0)
        return EX_OK;
    return report_error(EX_CONFIG,
                        &(struct report){.what = "cannot use the certificate for TLS",
                                         .where = certificate,
                                         .why = why,
                                         .effect = "nothing is served",
                                         .fix = "name a certificate and its key, both as PEM"});
}

/* The folder says where the cluster is, unless an option does. */
static int find_cluster(const struct command_line *line, struct program *program)
{
    char *text = mem_alloc(PATH_BYTES);
    const char *why;
    if (command_value(line, "cluster") || command_value(line, "dir") ||
        keys_read(report_text("%s/" KEYS_CLUSTER, program->folder), text, PATH_BYTES) < 0)
        return session_find_seeds(line, &program->servers.seeds);
    text[strcspn(text, "\n")] = 0;
    if (export_folder_seeds(program->folder, text, &program->servers.seeds, &why) == 0)
        return EX_OK;
    return session_seeds_at(text, &program->servers.seeds); /* it reports */
}

static int run(const struct command_line *line)
{
    struct program program = {.line = line,
                              .servers = {.note = note_servers, .context = &program},
                              .options = {.lease_ns = NFS_LEASE_NS,
                                          .find_exports = find_exports,
                                          .end_for_address = end_for_address}};
    const char *lease = command_value(line, "lease");
    struct rlimit files;
    uint64_t host = 0;
    program.options.context = &program;
    program.folder = command_value(line, "keys") ? command_value(line, "keys") : keys_nfs_folder();
    if (lease &&
        (!command_parse_time(lease, &program.options.lease_ns) ||
         program.options.lease_ns < NS_PER_S || program.options.lease_ns > NFS_LEASE_MAX_NS))
        return refuse("lease", lease, "write a time from 1s to 90s");
    if (!command_number(line, "node", 1, MAP_NODES_MAX, &host))
        return EX_USAGE;
    program.options.host = (uint32_t)host;
    int exit_code = read_ports(line, &program);
    if (exit_code == EX_OK)
        exit_code = read_tls(line, &program);
    if (exit_code == EX_OK)
        exit_code = find_cluster(line, &program);
    if (exit_code != EX_OK)
        return exit_code;
    program_log_start();
    signal(SIGPIPE, SIG_IGN);
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
        files.rlim_cur = files.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &files); /* else there are fewer connections */
    }
    exit_code = session_run("nfs-main", serve, &program);
    return exit_code < 0 ? session_refused(&program.servers.seeds, exit_code) : exit_code;
}

static const struct command_option options[] = {
    {"keys", 0, "FOLDER",
     "where claudefs export add has put the keys (default: /etc/claudefs/nfs)"},
    {"dir", 0, "DIR",
     "the cluster of the demo or server in DIR (default: the one that FOLDER names)"},
    {"cluster", 0, "ADDR,...", "any cluster, by addresses of some of its servers"},
    {"listen", 0, "ADDR", "HOST:PORT to serve at (default: port 2049 of all addresses)"},
    {"portmap", 0, "auto|off|PORT",
     "be the portmapper at port 111 or at PORT, or register with the one that is there (default: "
     "auto)"},
    {"node", 0, "N",
     "be the data server of pNFS for the cluster's server N (default: the one on this machine)"},
    {"lease", 0, "TIME",
     "how long a silent client of NFS 4 keeps its locks, and a grace period lasts at most (default "
     "60s)"},
    {"keytab", 0, "FILE", "the keys for Kerberos (default: the machine's, if it has some)"},
    {"tls-cert", 0, "FILE", "offer TLS, with this certificate (PEM)"},
    {"tls-key", 0, "FILE", "its key, if that is not in the same file"},
    {"metrics", 0, "ADDR",
     "serve /metrics at HOST:PORT, or off (default: a free port of 127.0.0.1)"},
    {NULL, 0, NULL, NULL},
};

static const struct command claudefs_nfs = {
    .name = "",
    .arguments = "",
    .summary = "Serve the exports of a ClaudeFS cluster by NFS 3, 4.0, 4.1 and 4.2",
    .detail = "Runs in the foreground and logs to standard error. It serves the exports whose keys "
              "are in\n"
              "its folder; claudefs export add makes them. For a further gateway, copy that "
              "folder. A gateway\n"
              "keeps nothing of its own, so any death is safe: its clients go on with their opens "
              "and locks\n"
              "when it is back, or when another gateway has its address.\n"
              "\n"
              "A gateway on each server of the cluster lets clients of NFS 4.1 and 4.2 read and "
              "write at\n"
              "all of them at once (pNFS). Under systemd it is the service claudefs-nfs.",
    .example = "claudefs-nfs --listen 10.0.0.1:2049",
    .options = options,
    .run = run,
};

int main(int argc, char **argv)
{
    process_begin();
    if (argc > 1 && strcmp(argv[1], "--complete") == 0)
        return complete(&claudefs_nfs, 1, argc - 2, argv + 2);
    return report_finish(command_run("claudefs-nfs", &claudefs_nfs, argc, argv));
}
