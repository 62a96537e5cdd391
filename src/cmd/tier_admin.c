/* SPDX-License-Identifier: MIT */
/* claudefs tier check and backup, claudefs warmup. The primaries do the work
 * (data/tier_admin.c). */
#include "cmd/tier_admin.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "backup/backup.h"
#include "base/errors.h"
#include "base/mem.h"
#include "client/client_volume.h"
#include "client/past.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"
#include "env/gather.h"
#include "format/wire_tier.h"
#include "map/bucket.h"

#define ASK_TIMEOUT_NS    (30 * NS_PER_S)
#define WARM_TIMEOUT_NS   (300 * NS_PER_S) /* for one object */
#define BACKUP_TIMEOUT_NS (300 * NS_PER_S)
#define WARM_PAUSE_NS     (100 * NS_PER_MS)
#define TELL_FIRST_NS     (3 * NS_PER_S) /* of waiting, after which a command says why */
#define TELL_AGAIN_NS     (60 * NS_PER_S)
enum { CHECK_FIBERS = 8, WARM_FIBERS = 64, WARM_BATCH = 1024, PATH_ROOM = 4096 };

const char *tier_why(int result)
{
    return result == -EPERM          ? "your key is not an admin's"
           : result == -ERR_NO_SPACE ? "flash is more than 90 % full"
           : result == -EHOSTDOWN    ? "too few servers are up"
                                     : error_text(result);
}

static int stopped(const char *what, int result)
{
    return report_error(
        result == -EPERM ? EX_NOPERM : EX_UNAVAILABLE,
        &(struct report){.what = what,
                         .why = tier_why(result),
                         .fix = result == -EPERM ? NULL : "see claudefs status, then repeat this"});
}

/* What a command has said of its waiting. */
struct told {
    uint64_t next_ns;
    bool failing;
};

/* Is it time to say it, for a wait since that time? A bucket that begins to fail is news. */
static bool is_to_tell(struct told *told, uint64_t since_ns, bool failing)
{
    const uint64_t now_ns = env_now_ns();
    if (now_ns < since_ns + TELL_FIRST_NS ||
        (now_ns < told->next_ns && (told->failing || !failing)))
        return false;
    *told = (struct told){now_ns + TELL_AGAIN_NS, failing};
    return true;
}

static void tell_wait(const char *what, const char *why, uint64_t end_ns)
{
    const uint64_t left_ms = (end_ns - MIN(end_ns, env_now_ns())) / NS_PER_MS;
    (void)report_error(EX_OK,
                       &(struct report){.what = what,
                                        .why = why,
                                        .effect = report_text("this command waits up to %s more",
                                                              report_duration(left_ms)),
                                        .fix = "see claudefs status"});
}

/* ---- check ----------------------------------------------------------------------------------- */

struct check {
    struct client *client;
    uint64_t blobs;
    uint64_t bytes;
    uint64_t bad;
};

static void print_bad(struct check *check, struct slice tail)
{
    const struct map_view *view = map_client_view(client_map(check->client));
    struct wire_bad_blob bad;
    for (size_t at = 0; at + sizeof bad <= tail.bytes; at += sizeof bad) {
        memcpy(&bad, (const uint8_t *)tail.data + at, sizeof bad);
        const struct map_bucket *bucket = map_view_bucket(view, bad.bucket);
        printf("%s: %.*s is missing or damaged: %s\n", bucket ? bucket->place.name : "?",
               (int)sizeof bad.name, bad.name,
               bad.lost_bytes
                   ? report_text("%s of files cannot be read", report_bytes(bad.lost_bytes))
                   : "flash has the data, and uploads them again");
        check->bad++;
    }
}

static may_yield int check_group(void *context, uint32_t index)
{
    struct check *check = context;
    const struct map_group group = map_client_view(client_map(check->client))->groups[index];
    struct wire_tier_check_req body = {.from = 1};
    int result = 0;
    while (group.kind == MAP_GROUP_DATA && body.from != 0 && result == 0) {
        struct map_ask ask = {.type = RPC_TIER_CHECK,
                              .route = MAP_ROUTE_GROUP,
                              .group = group.id,
                              .body = &body,
                              .deadline_ns = env_now_ns() + ASK_TIMEOUT_NS};
        struct wire_tier_check_rep reply;
        struct slice tail;
        result = map_ask(client_asker(check->client), &ask);
        if (result == 0 && !rpc_reply_body(&ask.rpc, &reply, sizeof reply, &tail))
            result = -ERR_CORRUPT_WIRE;
        if (result == 0) {
            print_bad(check, tail);
            check->blobs += reply.blobs;
            check->bytes += reply.bytes;
            body.from = reply.next;
        }
        map_ask_fini(&ask);
    }
    return result;
}

static may_yield int act_check(struct file_job *job)
{
    struct check check = {.client = job->client};
    int result =
        gather_each(map_client_view(client_map(job->client))->header->group_count,
                    (struct gather_width){"tier-check", CHECK_FIBERS}, check_group, &check);
    if (result < 0)
        return stopped("cannot check all blobs", result);
    printf("%llu blobs with %s were probed: %llu missing or damaged\n",
           (unsigned long long)check.blobs, report_bytes(check.bytes),
           (unsigned long long)check.bad);
    return check.bad ? EX_DATAERR : EX_OK;
}

int command_tier_check(const struct command_line *line)
{
    return file_job_run(line, act_check);
}

/* ---- backup ---------------------------------------------------------------------------------- */

const char *tier_backup_why(int error)
{
    if (error == -EUSERS)
        return "a restored cluster has claimed the bucket; do not use this one any more";
    return error == -ERR_BUSY || error == 0
               ? "a group has no primary, or its rows are not uploaded yet"
               : report_text("the bucket fails: %s", error_text(error));
}

/* Ask until the cut is there, cannot come, or has taken too long. Results as backup_ask_now. */
static may_yield int await_backup(struct client *client, struct wire_backup_now_rep *reply)
{
    const uint64_t began_ns = env_now_ns(), end_ns = began_ns + BACKUP_TIMEOUT_NS;
    struct told told = {0};
    char why[OBJECT_TEXT_MAX];
    for (;;) {
        int result = backup_ask_now(client_asker(client), reply, why);
        if (result < 0 || reply->cut >= reply->asked || reply->error == -EUSERS ||
            env_now_ns() >= end_ns)
            return result;
        if (is_to_tell(&told, began_ns, why[0]))
            tell_wait("waiting for the bucket to get all metadata",
                      why[0] ? why : tier_backup_why(reply->error), end_ns);
    }
}

static may_yield int act_backup(struct file_job *job)
{
    struct wire_backup_now_rep reply = {0};
    const int result = await_backup(job->client, &reply);
    if (result < 0 && result != -ENOENT)
        return stopped("cannot make a backup", result);
    if (result < 0 || reply.cut < reply.asked)
        return report_error(
            EX_UNAVAILABLE,
            &(struct report){
                .what = "cannot make a backup",
                .why = result < 0 ? "no bucket takes backups" : tier_backup_why(reply.error),
                .fix = result < 0 ? "see claudefs bucket ls; after a restore: claudefs bucket claim"
                                  : "see claudefs status; the servers keep trying"});
    printf(
        "the bucket has all metadata of now; file data go there by their volume's upload= rule\n");
    return EX_OK;
}

int command_tier_backup(const struct command_line *line)
{
    return file_job_run(line, act_backup);
}

/* ---- warmup ---------------------------------------------------------------------------------- */

struct warmup {
    struct file_job *job;
    int exit_code; /* of the first path that could not be read */
    int error;     /* of the servers; it ends the command */
    uint64_t files;
    uint64_t bytes;
    struct told told;
    struct file_names dirs; /* that are still to be listed */
    uint32_t count;
    struct wire_tier_warm_req objects[WARM_BATCH];
};

/* Ask until the object is on flash. */
static may_yield int warm_object(void *context, uint32_t index)
{
    struct warmup *warmup = context;
    const struct wire_tier_warm_req *body = &warmup->objects[index];
    const uint64_t began_ns = env_now_ns(), end_ns = began_ns + WARM_TIMEOUT_NS;
    while (env_now_ns() < end_ns) {
        struct map_ask ask = {.type = RPC_TIER_WARM,
                              .route = MAP_ROUTE_OBJECT,
                              .file = body->file,
                              .index = body->index,
                              .body = body,
                              .deadline_ns = env_now_ns() + ASK_TIMEOUT_NS};
        struct wire_tier_warm_rep reply;
        struct slice why;
        int result = map_ask(client_asker(warmup->job->client), &ask);
        if (result == 0 && !rpc_reply_body(&ask.rpc, &reply, sizeof reply, &why))
            result = -ERR_CORRUPT_WIRE;
        if (result == 0 && reply.cold_bytes > 0 &&
            is_to_tell(&warmup->told, began_ns, why.bytes > 0))
            tell_wait("waiting for data from the bucket",
                      why.bytes > 0 ? report_text("%.*s", (int)why.bytes, (const char *)why.data)
                                    : "they have not arrived yet; no request has failed",
                      end_ns);
        map_ask_fini(&ask);
        if (result != 0 || reply.cold_bytes == 0)
            return result;
        fiber_sleep(WARM_PAUSE_NS);
    }
    return -ERR_NO_BUCKET;
}

static may_yield void warm_batch(struct warmup *warmup)
{
    if (warmup->error == 0)
        warmup->error = gather_each(warmup->count, (struct gather_width){"warmup", WARM_FIBERS},
                                    warm_object, warmup);
    warmup->count = 0;
}

/* A file of a clone gets its objects when it is opened first (meta/clone.c). */
static may_yield int fill(struct file_job *job, const struct wire_attr *attr)
{
    const struct map_view *view = map_client_view(client_map(job->client));
    const struct map_volume *volume = map_view_volume(view, attr->volume);
    struct client_cred cred = job->cred;
    struct client_file *file;
    if (!volume || volume->origin_snapshot == 0)
        return 0;
    cred.access = META_READS;
    const int result = client_open(job->client, &cred, attr->ino, &file);
    return result < 0 ? result : client_release(file);
}

/* The command ends with the exit code of its first failure. */
static void note_failure(struct warmup *warmup, int exit_code)
{
    warmup->exit_code = warmup->exit_code ? warmup->exit_code : exit_code;
}

static may_yield void add_inode(struct warmup *warmup, const char *path,
                                const struct wire_attr *attr)
{
    if (S_ISDIR(attr->mode))
        file_names_add(&warmup->dirs, path, strlen(path));
    if (!S_ISREG(attr->mode))
        return;
    const int result = fill(warmup->job, attr);
    if (result < 0 && result != -ESTALE) /* else it was removed meanwhile */
        note_failure(warmup, file_failed(warmup->job, "warm up", path, result));
    if (result < 0)
        return;
    warmup->files++;
    warmup->bytes += attr->size;
    for (uint32_t index = 0; index < div_up(attr->size, OBJECT_BYTES) && !warmup->error; index++) {
        warmup->objects[warmup->count++] =
            (struct wire_tier_warm_req){.file = attr_object(attr, index), .index = index};
        if (warmup->count == WARM_BATCH)
            warm_batch(warmup);
    }
}

static may_yield int add_entries(struct warmup *warmup, const char *dir)
{
    struct file_job *job = warmup->job;
    struct wire_attr parent, attr;
    struct file_names names;
    int result = client_walk(job->client, &job->cred, dir, true, &parent);
    if (result == 0)
        result = file_list(job, parent.ino, &names);
    if (result < 0)
        return result;
    for (uint32_t i = 0; i < names.count && result == 0 && !warmup->error; i++) {
        const char *name = names.names[i];
        result =
            client_lookup(job->client, &job->cred, parent.ino, slice_of(name, strlen(name)), &attr);
        if (result == 0)
            add_inode(warmup, S_ISDIR(attr.mode) ? file_join(dir, name) : name, &attr);
        result = result == -ENOENT ? 0 : result; /* it was removed meanwhile */
    }
    file_names_fini(&names);
    return result;
}

static int refuse_snapshot(struct file_job *job, const char *path)
{
    return report_error(
        EX_USAGE, &(struct report){
                      .what = report_text("cannot warm up %s", report_safe(file_shown(job, path))),
                      .why = "it is in a snapshot, and only present files are warmed up",
                      .fix = "read it from the bucket as it is, or copy it out with cp"});
}

static may_yield void add_tree(struct warmup *warmup, const char *argument)
{
    struct file_job *job = warmup->job;
    const char *path = file_path(job, argument);
    struct wire_attr attr;
    int result = client_walk(job->client, &job->cred, path, true, &attr);
    if (result < 0) {
        note_failure(warmup, file_failed(job, "warm up", path, result));
        return;
    }
    if (client_is_past(attr.ino)) {
        note_failure(warmup, refuse_snapshot(job, path));
        return;
    }
    warmup->dirs = (struct file_names){0};
    add_inode(warmup, path, &attr);
    for (uint32_t i = 0; i < warmup->dirs.count && !warmup->error; i++) {
        result = add_entries(warmup, warmup->dirs.names[i]);
        if (result < 0)
            note_failure(warmup, file_failed(job, "warm up", warmup->dirs.names[i], result));
    }
    file_names_fini(&warmup->dirs);
}

static may_yield int act_warmup(struct file_job *job)
{
    struct warmup *warmup = mem_zalloc(sizeof *warmup);
    warmup->job = job;
    for (int i = 0; i < job->line->count && !warmup->error; i++)
        add_tree(warmup, job->line->arguments[i]);
    warm_batch(warmup);
    int exit_code = warmup->exit_code;
    if (warmup->error < 0)
        exit_code = stopped("cannot bring all files to flash", warmup->error);
    else
        printf("%llu files with %s were warmed up\n", (unsigned long long)warmup->files,
               report_bytes(warmup->bytes));
    mem_free(warmup);
    return exit_code;
}

/* Add the lines of a local file. 0 or -errno. */
static int read_list(const char *list, struct file_names *paths)
{
    char text[PATH_ROOM];
    FILE *file = fopen(list, "re");
    int result = file ? 0 : -errno;
    while (result == 0 && fgets(text, sizeof text, file)) {
        const size_t bytes = strcspn(text, "\n");
        if (bytes == sizeof text - 1)
            result = -ENAMETOOLONG;
        else if (bytes > 0)
            file_names_add(paths, text, bytes);
    }
    if (result == 0 && ferror(file))
        result = -errno;
    if (file)
        (void)fclose(file);
    return result;
}

int command_warmup(const struct command_line *line)
{
    const char *list = command_value(line, "from-file");
    struct file_names paths = {0};
    for (int i = 0; i < line->count; i++)
        file_names_add(&paths, line->arguments[i], strlen(line->arguments[i]));
    int exit_code, result = list ? read_list(list, &paths) : 0;
    struct command_line all = *line;
    all.arguments = paths.names;
    all.count = (int)paths.count;
    if (result < 0 || paths.count == 0)
        exit_code = report_error(
            result < 0 ? EX_NOINPUT : EX_USAGE,
            &(struct report){.what = "there is nothing to warm up",
                             .where = list,
                             .why = result < 0 ? error_text(result) : NULL,
                             .fix = "give a PATH, or --from-file with one path on each line"});
    else
        exit_code = file_path_run(&all, act_warmup);
    file_names_fini(&paths);
    return exit_code;
}
