/* SPDX-License-Identifier: MIT */
/* The support bundle.
 *
 * Problem. Whoever helps needs the same twenty things each time, from a machine that he cannot
 * reach, and from a cluster that may be down. He must not get a secret with them.
 *
 * Way. The bundle is a tar archive of what commands print, and of the ends of logs. The commands
 * run as processes of their own, all at once, so one that hangs or crashes costs only its own part.
 *
 * Invariants.
 * B1. Only what this file names goes in. No directory is copied, and no key file is opened.
 * B2. Every byte passes through redact() (add_member).
 * B3. A log is a regular file, and is not reached by a link. A server without root's rights may own
 *     its directory, and must not make root pack another file. Any user can start a process that
 *     looks like a server. So a file that a process names must belong to the user who started it.
 * B4. The archive is a new file with mode 0600. It is removed if it cannot be completed.
 * B5. If --dir or --cluster names a cluster, the mounts of other clusters stay out.
 *
 * Limits. It has the logs of this machine only. Logs and status name files, users and addresses. */
#include "cmd/support.h"

#include <cmd/version.h> /* made by meson.build */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/mem.h"
#include "client/client.h"
#include "cmd/machine.h"
#include "cmd/mount_show.h"
#include "cmd/redact.h"
#include "cmd/report.h"
#include "cmd/service.h"
#include "cmd/session.h"
#include "format/disk_store.h"
#include "format/wire_header.h"

#define SELF "/proc/self/exe"
#define TOP  "claudefs-support/"

enum { MEMBER_BYTES_MAX = 4 << 20, TIMEOUT_MS = 60000, STEP_MS = 20, WORDS_MAX = 6 };
#define ASK_NS (3 * NS_PER_S)

struct bundle {
    FILE *archive; /* errors stick to it */
    uint32_t member_count;
    const char *notes; /* what is missing or cut, and why */
    struct machine machine;
    char cluster[37]; /* the id of the one that was named; "": none was, or it does not answer */
    bool is_named;
    char text[MEMBER_BYTES_MAX];
};

/* ---- the archive ---------------------------------------------------------------------------- */

/* ustar, as pax(1) of POSIX describes it. Numbers are octal texts. */
struct tar_header {
    char name[100], mode[8], uid[8], gid[8], size[12], mtime[12], sum[8], type, link[100];
    char magic[6], version[2], rest[247];
};
enum { TAR_BLOCK = 512 };
static_assert(sizeof(struct tar_header) == TAR_BLOCK, "one block");

static void write_zeroes(struct bundle *bundle, size_t count)
{
    while (count-- > 0)
        (void)fputc(0, bundle->archive);
}

/* Its content is the beginning of bundle->text. */
static void add_member(struct bundle *bundle, const char *name, size_t bytes)
{
    struct tar_header header = {.mode = "600",
                                .uid = "0",
                                .gid = "0",
                                .type = '0',
                                .magic = "ustar",
                                .version = {'0', '0'}};
    unsigned sum = 0;
    redact(bundle->text, bytes); /* B2 */
    snprintf(header.name, sizeof header.name, TOP "%s", name);
    snprintf(header.size, sizeof header.size, "%o", (unsigned)bytes);
    snprintf(header.mtime, sizeof header.mtime, "%o", (unsigned)time(NULL));
    memset(header.sum, ' ', sizeof header.sum);
    for (size_t i = 0; i < sizeof header; i++)
        sum += ((const uint8_t *)&header)[i];
    snprintf(header.sum, sizeof header.sum, "%06o", sum);
    (void)fwrite(&header, sizeof header, 1, bundle->archive);
    (void)fwrite(bundle->text, 1, bytes, bundle->archive);
    write_zeroes(bundle, round_up(bytes, TAR_BLOCK) - bytes);
    bundle->member_count++;
}

static void add_text(struct bundle *bundle, const char *name, const char *text)
{
    snprintf(bundle->text, sizeof bundle->text, "%s", text);
    add_member(bundle, name, strlen(bundle->text));
}

static void note(struct bundle *bundle, const char *name, const char *text)
{
    bundle->notes = report_text("%s%s: %s\n", bundle->notes, name, text);
}

/* The last whole lines of a file. Nothing, if it is empty. */
static void add_end_of(struct bundle *bundle, const char *name, int fd)
{
    const off_t from = MAX(lseek(fd, 0, SEEK_END) - MEMBER_BYTES_MAX, (off_t)0);
    const ssize_t bytes = pread(fd, bundle->text, sizeof bundle->text, from);
    if (bytes <= 0) {
        if (bytes < 0)
            note(bundle, name, error_text(errno));
        return;
    }
    size_t cut = 0;
    if (from > 0) { /* a part of a secret would not look like one */
        const char *first_end = memchr(bundle->text, '\n', (size_t)bytes);
        cut = first_end ? (size_t)(first_end + 1 - bundle->text) : (size_t)bytes;
        memmove(bundle->text, bundle->text + cut, (size_t)bytes - cut);
        note(bundle, name, report_text("only its last %s", report_bytes(MEMBER_BYTES_MAX)));
    }
    add_member(bundle, name, (size_t)bytes - cut);
}

/* ---- logs and settings ---------------------------------------------------------------------- */

/* B3. owner: whose it must be; NULL: anybody's. */
static void add_log(struct bundle *bundle, const char *name, const char *path, const uid_t *owner)
{
    struct stat file;
    const int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        if (errno != ENOENT)
            note(bundle, name, report_text("%s: %s", path, error_text(errno)));
        return;
    }
    if (fstat(fd, &file) == 0 && S_ISREG(file.st_mode) && (!owner || file.st_uid == *owner))
        add_end_of(bundle, name, fd);
    else
        note(bundle, name, report_text("%s is not a log file", path));
    close(fd);
}

static void add_server(struct bundle *bundle, const struct machine_server *server)
{
    const bool runs = server->process.state != PROCESS_GONE;
    const char *audit = runs ? machine_option_of(server->process.pid, "--audit") : NULL;
    const char *usual = service_exists(server->dir) ? service_audit_path(server->dir)
                                                    : report_text("%s/audit", server->dir);
    const uid_t user = machine_user_of(server->process.pid);
    add_text(bundle, report_text("%s/settings.txt", server->name),
             report_text("directory  %s\naddress    %s\ndisk       %s\ncommand    %s\n",
                         server->dir, server->addrs, server->disk ? server->disk : "not known",
                         runs ? machine_command_of(server->process.pid) : "it does not run"));
    add_log(bundle, report_text("%s/log", server->name), report_text("%s/log", server->dir), NULL);
    add_log(bundle, report_text("%s/audit", server->name), audit ? audit : usual,
            audit ? &user : NULL);
}

static may_yield int ask_cluster(void *context)
{
    struct bundle *bundle = context;
    struct session_seeds seeds;
    struct client *client;
    const char *why;
    int result = machine_seeds(&bundle->machine, &seeds, &why);
    if (result == 0)
        result = session_client(&seeds, "claudefs", ASK_NS, &(struct client_options){.brief = true},
                                &client);
    if (result == 0)
        uuid_print(&map_client_view(client_map(client))->header->cluster, bundle->cluster);
    return result;
}

static void name_cluster(struct bundle *bundle, const struct command_line *line)
{
    const struct machine *machine = &bundle->machine;
    bundle->is_named = command_value(line, "dir") || command_value(line, "cluster");
    if (machine->demo.node_count > 0 && !command_value(line, "cluster"))
        uuid_print(&machine->demo.cluster, bundle->cluster);
    else if (bundle->is_named && machine->mount_count > 0 &&
             session_run("support", ask_cluster, bundle) < 0)
        note(bundle, "mounts",
             "the cluster does not answer, so its mounts are told by their addresses");
}

/* Has a list of HOST:PORT one that the other one has, too? */
static bool share_address(const char *one, const char *other)
{
    const char *all = report_text(",%s,", other);
    for (size_t bytes; *one; one += bytes + (one[bytes] == ',')) {
        bytes = strcspn(one, ",");
        if (strstr(all, report_text(",%.*s,", (int)bytes, one)))
            return true;
    }
    return false;
}

/* B5 */
static bool is_foreign(const struct bundle *bundle, const struct mount_told *told)
{
    return bundle->is_named &&
           (bundle->cluster[0]
                ? strcmp(bundle->cluster, told->cluster) != 0
                : !share_address(bundle->machine.addresses,
                                 report_text("%s,%s", told->given, told->addresses)));
}

/* The log of a mount is the standard error of its process. Returns whether the number is used. */
static bool add_mount(struct bundle *bundle, uint32_t number, const char *place)
{
    const char *name = report_text("mount%u", number);
    char log[PATH_MAX] = "";
    struct mount_told told;
    const int result = mount_hear(place, &told);
    if (result < 0) {
        const char *why = result == -EXDEV ? "it is another user's mount" : error_text(result);
        note(bundle, name, report_text("%s: %s", report_safe(place), why));
        return true;
    }
    if (is_foreign(bundle, &told))
        return false;
    add_text(bundle, report_text("%s/settings.txt", name), told.text);
    const uid_t user = machine_user_of(told.pid);
    if (readlink(report_text("/proc/%d/fd/2", told.pid), log, sizeof log - 1) > 0)
        add_log(bundle, report_text("%s/log", name), log, &user);
    return true;
}

static void add_versions(struct bundle *bundle)
{
    struct utsname kernel = {0};
    (void)uname(&kernel); /* fails only for a bad address */
    add_text(bundle, "versions.txt",
             report_text("claudefs  " CLAUDEFS_VERSION "\nformats   levels %d to %d\n"
                         "compiler  " __VERSION__ "\nmachine   %s, %s\nkernel    %s %s\n",
                         FORMAT_LEVEL_OLDEST, FORMAT_LEVEL_NEWEST, kernel.nodename, kernel.machine,
                         kernel.release, kernel.version));
    add_log(bundle, "os-release.txt", "/usr/lib/os-release", NULL);
}

/* ---- commands ------------------------------------------------------------------------------- */

enum scope {
    OF_MACHINE, /* it takes neither --dir nor --cluster */
    OF_SYSTEM,  /* the same, and it is no part of ClaudeFS; a demo has nothing to do with it */
    OF_BOTH,    /* it takes them as they were given */
    OF_CLUSTER, /* only if one is known */
};

static const struct source {
    const char *member;
    enum scope scope;
    const char *words[WORDS_MAX];
} sources[] = {
    {"doctor.txt", OF_BOTH, {"claudefs", "doctor"}},
    {"status.txt", OF_CLUSTER, {"claudefs", "status"}},
    {"status.json", OF_CLUSTER, {"claudefs", "status", "--json"}},
    {"nodes.txt", OF_CLUSTER, {"claudefs", "node", "list"}},
    {"volumes.txt", OF_CLUSTER, {"claudefs", "volume", "ls"}},
    {"buckets.txt", OF_CLUSTER, {"claudefs", "bucket", "ls"}},
    {"jobs.txt", OF_CLUSTER, {"claudefs", "job", "ls"}},
    {"key-names.txt", OF_CLUSTER, {"claudefs", "key", "ls"}},
    {"exports.txt", OF_CLUSTER, {"claudefs", "export", "ls"}},
    {"devices.txt", OF_MACHINE, {"claudefs", "device", "list"}},
    {"journal.txt",
     OF_SYSTEM,
     {"journalctl", "--quiet", "--lines=20000", "--identifier=claudefsd", "--identifier=claudefs",
      "--identifier=claudefs-nfs"}},
};

struct running {
    pid_t pid; /* 0: it does not run */
    int out;   /* files in memory; -1: none */
    int errors;
};

/* 0 or an errno value. */
static int spawn(const char *program, const char **argv, struct running *running)
{
    posix_spawn_file_actions_t actions;
    running->out = memfd_create("out", MFD_CLOEXEC);
    running->errors = memfd_create("errors", MFD_CLOEXEC);
    int error = posix_spawn_file_actions_init(&actions);
    if (error != 0)
        return error;
    error = posix_spawn_file_actions_adddup2(&actions, running->out, STDOUT_FILENO);
    if (error == 0)
        error = posix_spawn_file_actions_adddup2(&actions, running->errors, STDERR_FILENO);
    if (error == 0)
        error = posix_spawnp(&running->pid, program, &actions, NULL, (char *const *)(uintptr_t)argv,
                             environ);
    posix_spawn_file_actions_destroy(&actions);
    return error;
}

static void start(struct bundle *bundle, const struct source *source,
                  const struct command_line *line, struct running *running)
{
    const char *argv[WORDS_MAX + 3] = {0}, **end = argv;
    const char *dir = command_value(line, "dir"), *addresses = bundle->machine.addresses;
    *running = (struct running){.out = -1, .errors = -1};
    if ((source->scope == OF_CLUSTER && !addresses) ||
        (source->scope == OF_SYSTEM && bundle->machine.demo.node_count > 0))
        return;
    for (size_t i = 0; i < WORDS_MAX && source->words[i]; i++)
        *end++ = source->words[i];
    if (source->scope == OF_BOTH && dir)
        *end++ = report_text("--dir=%s", dir);
    if (source->scope == OF_CLUSTER && bundle->machine.server_dir)
        *end++ = report_text("--dir=%s", bundle->machine.server_dir);
    else if (source->scope == OF_CLUSTER ||
             (source->scope == OF_BOTH && command_flag(line, "cluster")))
        *end++ = report_text("--cluster=%s", addresses);
    const int error = spawn(source->scope == OF_SYSTEM ? argv[0] : SELF, argv, running);
    if (error != 0)
        note(bundle, source->member, report_text("cannot run %s: %s", argv[0], error_text(error)));
}

static void finish(struct bundle *bundle, const struct source *source,
                   const struct running *running, uint64_t deadline_ms)
{
    while (running->pid > 0 && waitpid(running->pid, NULL, WNOHANG) == 0) {
        if (process_now_ms() > deadline_ms) {
            (void)kill(running->pid, SIGKILL); /* it may hang in the kernel: nobody waits for it */
            note(bundle, source->member, "its command did not end in time");
            break;
        }
        process_sleep_ms(STEP_MS);
    }
    if (running->out >= 0) {
        add_end_of(bundle, source->member, running->out);
        close(running->out);
    }
    if (running->errors >= 0) {
        add_end_of(bundle, report_text("%s.errors", source->member), running->errors);
        close(running->errors);
    }
}

/* ---- the whole ------------------------------------------------------------------------------ */

static void fill(struct bundle *bundle, const struct command_line *line)
{
    const struct machine *machine = &bundle->machine;
    const uint64_t deadline_ms = process_now_ms() + TIMEOUT_MS;
    struct running running[ARRAY_COUNT(sources)];
    for (size_t i = 0; i < ARRAY_COUNT(sources); i++)
        start(bundle, &sources[i], line, &running[i]);
    add_versions(bundle);
    for (uint32_t i = 0; i < machine->server_count; i++)
        add_server(bundle, &machine->servers[i]);
    name_cluster(bundle, line);
    for (uint32_t i = 0, number = 1; i < machine->mount_count; i++)
        number += add_mount(bundle, number, machine->mounts[i]);
    if (machine->demo.node_count > 0) /* also if its mount is dead */
        add_log(bundle, "demo-mount.log", demo_path(&machine->demo, "mount.log"), NULL);
    for (size_t i = 0; i < ARRAY_COUNT(sources); i++)
        finish(bundle, &sources[i], &running[i], deadline_ms);
    add_text(bundle, "notes.txt", bundle->notes);
    write_zeroes(bundle, 2 * TAR_BLOCK);
}

static const char *default_path(void)
{
    const time_t now = time(NULL);
    struct tm utc;
    char text[64];
    (void)strftime(text, sizeof text, "claudefs-support-%Y%m%d-%H%M%S.tar", gmtime_r(&now, &utc));
    return report_text("%s", text);
}

/* B4. 0 or -errno. */
static int write_archive(struct bundle *bundle, const struct command_line *line, const char *path)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    bundle->archive = fdopen(fd, "w");
    int result = bundle->archive ? 0 : -errno;
    if (result < 0) {
        close(fd);
    } else {
        fill(bundle, line);
        const bool failed = ferror(bundle->archive);
        result = fclose(bundle->archive) != 0 ? -errno : failed ? -EIO : 0;
    }
    if (result < 0)
        (void)unlink(path);
    return result;
}

int command_support_bundle(const struct command_line *line)
{
    const char *path = line->count ? line->arguments[0] : default_path();
    struct bundle *bundle = mem_zalloc(sizeof *bundle);
    bundle->notes = "Stars stand for what looked like a secret. Missing or cut:\n";
    int exit_code = machine_find(line, &bundle->machine);
    const int result = exit_code == EX_OK ? write_archive(bundle, line, path) : 0;
    if (result < 0)
        exit_code =
            report_error(EX_CANTCREAT, &(struct report){.what = "cannot write the bundle",
                                                        .where = path,
                                                        .why = error_text(result),
                                                        .fix = "name a new file on a local disk"});
    if (exit_code == EX_OK)
        printf("%s has %u files. Look into it before you send it: tar -tvf %s\n"
               "It has no keys, but it names files, users and addresses.\n"
               "Its logs are this machine's. For those of other servers, run this there.\n",
               path, bundle->member_count, path);
    mem_free(bundle);
    return exit_code;
}
