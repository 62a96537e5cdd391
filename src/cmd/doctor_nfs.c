/* SPDX-License-Identifier: MIT */
/* claudefs doctor nfs: can a gateway serve on this machine? (Other theory in doctor.c.)
 *
 * It asks the cluster with the gateway's own key, so it needs no other, and sees what the gateway
 * sees. It calls the ports as a client would. The kernel's nfsd answers for NFS, too, but has NLM
 * at another port: who answers for both at one port is a gateway.
 *
 * Limits. Only root sees which process of another user has a port. It does not ask the KDC whether
 * the keytab is up to date. */
#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/mem.h"
#include "client/client.h"
#include "cmd/doctor.h"
#include "cmd/doctor_internal.h"
#include "cmd/doctor_onc.h"
#include "cmd/export_folder.h"
#include "cmd/key_admin.h"
#include "cmd/report.h"
#include "cmd/service.h"
#include "env/key.h"

#define ASK_NS (10 * NS_PER_S)
#define NEW_GATEWAY_KEY                                                                            \
    "copy it from another gateway. If it is lost: claudefs key revoke " EXPORT_GATEWAYS_KEY        \
    ", and the next claudefs export add makes a new one"
enum { CLUSTER_LINE_MAX = 4096, KEYTAB_BYTES_MAX = 1 << 20 };

struct visit {
    struct doctor *doctor;
    const struct command_line *line;
    const char *folder;
    bool is_service; /* the folder is that of the installed service */
    bool wants_kerberos;
    const char *addresses; /* of the cluster; NULL: not known */
    struct session_seeds seeds;
    struct net_addr nfs;
    struct net_addr portmap; /* port 0: there is to be none */
    bool serves;             /* a gateway answers at nfs */
};

static void fail(struct visit *visit, const char *text, const char *fix)
{
    doctor_find(visit->doctor, STATUS_ERROR, text, fix);
}

static void warn(struct visit *visit, const char *text, const char *fix)
{
    doctor_find(visit->doctor, STATUS_WARN, text, fix);
}

/* ---- the folder ------------------------------------------------------------------------------ */

static void check_file(struct visit *visit, const char *path, uid_t owner)
{
    struct stat file;
    if (stat(path, &file) < 0)
        return; /* those who need it tell */
    if (file.st_mode & 077)
        fail(visit, report_text("others can read %s, so it is not used", path),
             report_text("chmod 600 %s", path));
    if (file.st_uid != owner && owner != 0)
        fail(visit, report_text("%s has another owner than its folder, who cannot read it", path),
             visit->is_service ? "systemctl reload-or-restart " SERVICE_NFS
                               : report_text("chown %u %s", owner, path));
}

/* False: there is nothing more to look at. */
static bool check_folder(struct visit *visit)
{
    struct stat folder;
    glob_t found = {0};
    if (stat(visit->folder, &folder) < 0 || access(visit->folder, R_OK | X_OK) < 0) {
        const int result = -errno;
        fail(visit, report_text("%s: %s", visit->folder, error_text(result)),
             result == -EACCES ? "run this as root"
                               : "claudefs export add NAME --clients NET makes it; or copy it from "
                                 "another gateway");
        return false;
    }
    if (folder.st_mode & 022)
        warn(visit, report_text("others can change %s", visit->folder),
             report_text("chmod 700 %s", visit->folder));
    export_folder_list(visit->folder, &found);
    for (size_t i = 0; i < found.gl_pathc; i++)
        check_file(visit, report_text("%s", report_safe(found.gl_pathv[i])), folder.st_uid);
    globfree(&found);
    return true;
}

/* As a gateway finds it. */
static void find_cluster(struct visit *visit)
{
    const char *path = report_text("%s/" KEYS_CLUSTER, visit->folder), *why = NULL;
    char text[CLUSTER_LINE_MAX];
    if (command_value(visit->line, "cluster") || command_value(visit->line, "dir")) {
        visit->addresses = visit->doctor->machine.addresses;
        if (visit->addresses && machine_seeds(&visit->doctor->machine, &visit->seeds, &why) == 0)
            return;
    } else if (keys_read(path, text, sizeof text) == 0) {
        visit->addresses = report_text("%.*s", (int)strcspn(text, "\n"), text);
        if (export_folder_seeds(visit->folder, visit->addresses, &visit->seeds, &why) == 0)
            return;
    }
    fail(visit,
         why ? report_text("the cluster cannot be %s: %s", report_safe(visit->addresses), why)
             : report_text("%s is missing, or cannot be used", path),
         report_text(
             "copy %s from another gateway, or make it with mode 0600 and " SESSION_SEEDS_FIX,
             path));
    visit->addresses = NULL;
}

/* A client with the gateway's key; else, after a finding, with the user's own. NULL: neither. */
static may_yield struct client *connect_as_gateway(struct visit *visit)
{
    const struct client_options options = {.brief = true};
    const char *path = export_folder_path(visit->folder, EXPORT_GATEWAYS_KEY);
    struct client *client = NULL;
    char text[KEY_TEXT_MAX];
    int result = keys_read(path, text, sizeof text);
    if (result == 0)
        result = session_client_as(&visit->seeds, text, "claudefs", ASK_NS, &options, &client);
    if (result == 0)
        return client;
    if (result == -ERR_TIMED_OUT) {
        fail(visit, report_text("no server answers at %s", visit->addresses),
             report_text("claudefs doctor --cluster %s", visit->addresses));
        return NULL;
    }
    if (result != -EACCES) /* check_file has told */
        fail(visit,
             report_text("%s: %s", path,
                         result == -EINVAL         ? "it has no key"
                         : result == -EKEYREJECTED ? "it does not count in this cluster"
                                                   : error_text(result)),
             NEW_GATEWAY_KEY);
    return session_client(&visit->seeds, "claudefs", ASK_NS, &options, &client) == 0 ? client
                                                                                     : NULL;
}

/* ---- exports --------------------------------------------------------------------------------- */

static void check_export(struct visit *visit, const struct map_view *view,
                         const struct map_key *key)
{
    const char *path = export_folder_path(visit->folder, key->name);
    const char *anew = report_text("claudefs export remove %s, and add it again", key->name);
    const struct map_volume *volume = map_view_volume(view, key->rights.volume);
    const enum export_file file = export_folder_judge(view, visit->folder, key->name);
    if (key_has_ended(key))
        warn(visit, report_text("%s has expired", key->name), anew);
    else if (!volume || volume->root == 0)
        warn(visit, report_text("the volume of %s was removed", key->name), anew);
    else if (file != EXPORT_FILE_GOOD)
        warn(visit,
             report_text("%s is not served here: %s %s", key->name, path, export_file_text(file)),
             file == EXPORT_FILE_OPEN
                 ? report_text("chmod 600 %s", path)
                 : report_text("copy it from where the export was added. If it is lost: %s", anew));
    visit->wants_kerberos |= file == EXPORT_FILE_GOOD && (key->export.flags & MAP_EXPORT_KERBEROS);
}

static void check_leftovers(struct visit *visit, const struct map_view *view)
{
    glob_t found = {0};
    export_folder_list(visit->folder, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        const char *path = report_safe(found.gl_pathv[i]), *file = strrchr(path, '/') + 1,
                   *end = strrchr(file, '.');
        if (!end || strcmp(end, KEYS_EXPORT_SUFFIX) != 0)
            continue;
        const struct map_key *key = key_named(view, report_text("%.*s", (int)(end - file), file));
        if (!key || !key->export.flags)
            warn(visit, report_text("%s is of no export of this cluster", path),
                 report_text("rm %s", path));
    }
    globfree(&found);
}

static void check_exports(struct visit *visit, const struct map_view *view)
{
    uint32_t count = 0;
    doctor_begin(visit->doctor, "exports");
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        if (!view->keys[i].revoked && view->keys[i].export.flags) {
            check_export(visit, view, &view->keys[i]);
            count++;
        }
    }
    if (count == 0)
        warn(visit, "the cluster has no exports", "claudefs export add NAME --clients NET");
    check_leftovers(visit, view);
    doctor_end(visit->doctor,
               report_text("each counts, and has its file here; exports: %u", count));
}

static may_yield int keys_fiber(void *context)
{
    struct visit *visit = context;
    const struct client *client = visit->addresses ? connect_as_gateway(visit) : NULL;
    doctor_end(visit->doctor,
               report_text("%s is in order, and the cluster takes its key", visit->folder));
    if (client)
        check_exports(visit, map_client_view(client_map(client)));
    return 0;
}

static void check_keys(struct visit *visit)
{
    doctor_begin(visit->doctor, "nfs-keys");
    if (!check_folder(visit))
        return;
    find_cluster(visit);
    int result = session_run("doctor", keys_fiber, visit);
    if (result < 0)
        fail(visit, report_text("cannot ask the cluster: %s", error_text(result)),
             "claudefs doctor");
}

/* ---- ports ----------------------------------------------------------------------------------- */

static void check_nfs_port(struct visit *visit)
{
    const uint16_t port = visit->nfs.port;
    const int nfs = onc_ping(&visit->nfs, ONC_PROGRAM_NFS, 4);
    const int nlm = nfs == 0 ? onc_ping(&visit->nfs, ONC_PROGRAM_NLM, 4) : nfs;
    const char *holder = onc_port_holder(port);
    char where[NET_ADDR_TEXT_MAX];
    net_addr_print(&visit->nfs, where);
    visit->serves = nlm == 0;
    doctor_begin(visit->doctor, "nfs-port");
    if (visit->serves)
        doctor_end(visit->doctor, report_text("a gateway answers at %s", where));
    else if (nfs == -ECONNREFUSED && !holder)
        fail(visit, report_text("no gateway runs at %s", where),
             visit->is_service ? "systemctl enable --now " SERVICE_NFS
                                 "; journalctl -u " SERVICE_NFS " says why one has ended"
                               : report_text("claudefs-nfs --keys %s", visit->folder));
    else if (nfs == -ECONNREFUSED)
        fail(visit, report_text("%s has port %u, but not at %s", holder, port, where),
             "if it is the gateway, name its address: claudefs doctor nfs --listen HOST:PORT");
    else if (holder && strcmp(holder, ONC_KERNEL_NFSD) == 0)
        fail(visit, report_text("%s has port %u", holder, port),
             "systemctl disable --now nfs-server; or give the gateway another port by --listen");
    else if (nlm == -EPROTO || nlm == -EPROTONOSUPPORT)
        fail(visit,
             report_text("%s has port %u, and is no gateway", holder ? holder : "a program", port),
             "stop it; or give the gateway another port by --listen");
    else
        fail(visit,
             report_text("%s does not answer at %s: %s", holder ? holder : "the gateway", where,
                         error_text(nlm)),
             "look at its log and at the firewall, and restart it");
}

/* Where does the portmapper send clients of NFS 3? */
static void check_registered(struct visit *visit)
{
    static const char local[] =
        "this machine mounts by NFS 3, or runs nfsd: mount with vers=4 or nolock here, and stop "
        "nfs-server and rpc-statd. Then restart the gateway";
    static const struct {
        uint32_t program, version;
        const char *name, *rival;
    } programs[] = {{ONC_PROGRAM_NFS, 3, "NFS", "the kernel's nfsd"},
                    {ONC_PROGRAM_MOUNT, 3, "MOUNT", "rpc.mountd"},
                    {ONC_PROGRAM_NLM, 4, "NLM", "the kernel's lockd"},
                    {ONC_PROGRAM_NSM, 1, "NSM", "rpc.statd"}};
    for (size_t i = 0; i < ARRAY_COUNT(programs); i++) {
        const int port = onc_find_port(&visit->portmap, programs[i].program, programs[i].version);
        if (port <= 0)
            warn(
                visit,
                report_text("the portmapper does not know %s, which NFS 3 needs", programs[i].name),
                "restart the gateway: rpcbind forgets it when it restarts");
        else if (port != visit->nfs.port)
            warn(visit,
                 report_text("the portmapper sends clients of %s to port %d, perhaps to %s",
                             programs[i].name, port, programs[i].rival),
                 local);
    }
}

static void check_portmap(struct visit *visit)
{
    const uint16_t port = visit->portmap.port;
    const int result = port ? onc_ping(&visit->portmap, ONC_PROGRAM_PORTMAP, 2) : 0;
    const char *holder = port ? onc_port_holder(port) : NULL;
    doctor_begin(visit->doctor, "portmap");
    if (port && result == 0 && visit->serves)
        check_registered(visit);
    else if (result < 0 && holder && strstr(holder, "claudefs-nfs"))
        warn(visit, report_text("%s has port %u at another address", holder, port),
             "name the gateway's address here, too: --listen");
    else if (result < 0 && holder)
        warn(visit,
             report_text("%s has port %u, and does not answer as a portmapper", holder, port),
             "stop it, or restart it if it is rpcbind. NFS 4 works without a portmapper");
    else if (result < 0 && visit->serves)
        warn(visit,
             report_text("nobody has port %u, so clients of NFS 3 do not find the gateway", port),
             "restart the gateway as root or as a service, without --portmap off");
    doctor_end(visit->doctor,
               !port        ? "there is to be none: only NFS 4 finds the gateway"
               : result < 0 ? report_text("port %u is free for a gateway", port)
                            : report_text("%s answers at port %u", holder ? holder : "one", port));
}

/* ---- Kerberos -------------------------------------------------------------------------------- */

static uint32_t big_endian(const uint8_t *bytes, uint32_t count)
{
    uint32_t value = 0;
    for (uint32_t i = 0; i < count; i++)
        value = value << 8 | bytes[i];
    return value;
}

/* A keytab of version 2 has entries behind two bytes. Each has its length, which is negative for a
 * hole, the count of its name's parts, and then the realm and those parts, each with a length. */
static bool has_nfs_principal(const uint8_t *bytes, size_t count)
{
    for (size_t at = 2; count >= 2 && bytes[0] == 5 && bytes[1] == 2 && at + 4 <= count;) {
        const int64_t said = (int32_t)big_endian(bytes + at, 4);
        const size_t length = (size_t)llabs(said);
        const uint8_t *entry = bytes + at + 4;
        at += 4 + length;
        if (said < 4 || at > count)
            continue;
        const size_t first = 4 + big_endian(entry + 2, 2);
        if (first + 5 <= length && memcmp(entry + first, "\0\3nfs", 5) == 0)
            return true;
    }
    return false;
}

static const char *keytab_path(const struct visit *visit)
{
    const char *given = command_value(visit->line, "keytab"), *named = getenv("KRB5_KTNAME");
    if (given || visit->is_service)
        return given ? given : KEYS_NFS_MACHINE "/keytab";
    return !named ? "/etc/krb5.keytab" : strncmp(named, "FILE:", 5) == 0 ? named + 5 : named;
}

static void check_keytab(struct visit *visit)
{
    const char *path = keytab_path(visit);
    const char *fix = report_text("kadmin -q 'ktadd -k %s nfs/HOST', with the name by which "
                                  "clients mount; then restart the gateway",
                                  path);
    FILE *file = visit->wants_kerberos ? fopen(path, "re") : NULL;
    doctor_begin(visit->doctor, "keytab");
    if (visit->wants_kerberos && !file)
        fail(visit, report_text("an export wants Kerberos, but %s: %s", path, error_text(-errno)),
             fix);
    if (file) {
        struct stat about;
        uint8_t *bytes = mem_alloc(KEYTAB_BYTES_MAX);
        if (!has_nfs_principal(bytes, fread(bytes, 1, KEYTAB_BYTES_MAX, file)))
            fail(visit, report_text("%s has no key of a principal nfs/HOST", path), fix);
        if (fstat(fileno(file), &about) == 0 && (about.st_mode & 007))
            warn(visit, report_text("everybody can read %s, and so be any user here", path),
                 report_text("chmod 600 %s", path));
        mem_free(bytes);
        (void)fclose(file); /* it was only read */
    }
    doctor_end(visit->doctor, visit->wants_kerberos ? report_text("%s has a key for NFS", path)
                                                    : "no export here wants Kerberos");
}

/* ---- the command ----------------------------------------------------------------------------- */

/* False after a report. */
static bool parse_ports(struct visit *visit)
{
    static const uint8_t any_v6[16], any_v4[16] = {[10] = 0xff, 0xff},
                                     own[16] = {[10] = 0xff, 0xff, 127, 0, 0, 1};
    const char *listen = command_value(visit->line, "listen"),
               *portmap = command_value(visit->line, "portmap");
    uint64_t port = portmap && strcmp(portmap, "off") == 0 ? 0 : 111;
    if (net_addr_parse(listen ? listen : "[::]:2049", &visit->nfs) < 0) {
        (void)report_error(
            EX_USAGE,
            &(struct report){
                .what = report_text("--listen cannot be '%s'", listen),
                .fix = "write an address and a port, as the gateway has them: 10.0.0.5:2049"});
        return false;
    }
    if (portmap && port && strcmp(portmap, "auto") != 0 &&
        !command_number(visit->line, "portmap", 1, UINT16_MAX, &port))
        return false;
    if (memcmp(visit->nfs.ip, any_v6, sizeof own) == 0 ||
        memcmp(visit->nfs.ip, any_v4, sizeof own) == 0)
        memcpy(visit->nfs.ip, own, sizeof own);
    visit->portmap = visit->nfs;
    visit->portmap.port = (uint16_t)port;
    return true;
}

int command_doctor_nfs(const struct command_line *line)
{
    struct visit visit = {
        .doctor = mem_zalloc(sizeof *visit.doctor), .line = line, .folder = export_folder_of(line)};
    const bool is_named = command_value(line, "cluster") || command_value(line, "dir");
    enum status_health health = STATUS_ERROR;
    visit.is_service = strcmp(visit.folder, KEYS_NFS_MACHINE) == 0 && service_nfs_is_installed();
    if (parse_ports(&visit) && (!is_named || machine_find(line, &visit.doctor->machine) == EX_OK)) {
        check_keys(&visit);
        check_nfs_port(&visit);
        check_portmap(&visit);
        check_keytab(&visit);
        health = doctor_print(visit.doctor, line);
    }
    mem_free(visit.doctor);
    return (int)health;
}
