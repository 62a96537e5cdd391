/* SPDX-License-Identifier: MIT */
/* claudefs snapshot (theory in meta/snapshot.c). */
#include "cmd/snapshot_admin.h"

#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>
#include <time.h>

#include "base/errors.h"
#include "client/client_volume.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"

enum { PATH_ROOM = 4096 };

static may_yield const char *why_not(struct file_job *job, const char *where, int result)
{
    const char *why = file_why(job, where, result);
    if (why != error_text(result))
        return why;
    switch (error_to_errno(result)) {
    case EINVAL:
        return "no volume begins there";
    case EEXIST:
        return "there is one of that name";
    case ENOENT:
        return "there is none of that name";
    case EAGAIN:
        return "servers did not answer in time";
    case EPERM:
        return "your key is not an admin's";
    case EBUSY:
        return "a clone began with it";
    default:
        return why;
    }
}

/* Snapshots are of whole volumes. */
static may_yield const char *name_volume(struct file_job *job, const char *path)
{
    char root[PATH_ROOM];
    struct wire_attr attr;
    int result = client_walk(job->client, &job->cred, path, true, &attr);
    const struct map_volume *volume =
        result == 0 ? map_view_volume(map_client_view(client_map(job->client)), attr.volume) : NULL;
    if (!volume || client_path(job->client, &job->cred, volume->root, root, sizeof root) < 0)
        return "claudefs volume ls shows all volumes; / is one, too";
    return report_text("it is in the volume %s: name that one", file_shown(job, root));
}

int snapshot_failed(struct file_job *job, const char *what, const char *where, int result)
{
    int error = error_to_errno(result);
    const char *fix = error == EINVAL   ? name_volume(job, where)
                      : error == EAGAIN ? "claudefs status says which are ill; then try again"
                      : error == ENOENT ? "claudefs snapshot ls PATH shows all"
                      : error == EBUSY  ? "claudefs volume ls shows clones; remove them first"
                                        : NULL;
    return report_error(report_exit_code(result),
                        &(struct report){.what = what,
                                         .where = file_shown(job, where),
                                         .why = why_not(job, where, result),
                                         .effect = "all is as it was",
                                         .fix = fix});
}

/* The directory and the name of the snapshot; the result is that of the walk. */
static may_yield int find_place(struct file_job *job, struct client_place *ret_place)
{
    struct wire_attr attr = {0};
    const char *name = job->line->arguments[1];
    int result = client_walk(job->client, &job->cred, file_first_path(job), true, &attr);
    *ret_place = (struct client_place){attr.ino, slice_of(name, strlen(name))};
    return result;
}

static may_yield int act_create(struct file_job *job)
{
    const char *path = file_first_path(job), *name = job->line->arguments[1];
    struct client_place place;
    uint32_t silent = 0;
    if (*name == 0 || strchr(name, '/') || strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
        return report_error(EX_USAGE, &(struct report){.what = "no name for a snapshot",
                                                       .where = name,
                                                       .fix = "it is the name of a directory"});
    int result = find_place(job, &place);
    if (result < 0)
        return file_failed(job, "find", path, result);
    result = client_snapshot(job->client, &job->cred, &place, true, &silent);
    if (result < 0)
        return snapshot_failed(job, "cannot take a snapshot", path, result);
    printf("%s: in %s/%s\n", name, file_join(file_shown(job, path), META_SNAPSHOTS_NAME), name);
    if (silent == CLIENT_SILENT_UNKNOWN)
        printf("A server's answer was lost, so it is not known whether all mounts have sent their "
               "last writes. Take another snapshot to be sure.\n");
    else if (silent > 0)
        printf("%u mounts did not answer: what their programs wrote last may be missing\n", silent);
    return EX_OK;
}

int command_snapshot_create(const struct command_line *line)
{
    return file_path_run(line, act_create);
}

static may_yield int act_remove(struct file_job *job)
{
    const char *path = file_first_path(job), *name = job->line->arguments[1];
    struct client_place place;
    uint32_t silent;
    int result = find_place(job, &place);
    if (result < 0)
        return file_failed(job, "find", path, result);
    result = client_snapshot(job->client, &job->cred, &place, false, &silent);
    if (result < 0)
        return snapshot_failed(job, "cannot remove the snapshot",
                               file_join(file_join(path, META_SNAPSHOTS_NAME), name), result);
    printf("%s: removed. Its space is given back in the background\n", name);
    return EX_OK;
}

int command_snapshot_remove(const struct command_line *line)
{
    return file_path_run(line, act_remove);
}

/* A restore has a directory there for a moment. Later, it was killed. */
static may_yield void tell_unfinished(struct file_job *job)
{
    const char *path = file_first_path(job);
    struct file_names names = {0};
    struct wire_attr attr;
    if (client_walk(job->client, &job->cred, path, true, &attr) == 0 &&
        file_list(job, attr.ino, &names) < 0)
        return; /* who may not read there sees no names */
    for (uint32_t i = 0; i < names.count; i++) {
        if (strncmp(names.names[i], RESTORE_YARD, strlen(RESTORE_YARD)) == 0)
            printf(
                "a restore was killed, or is under way: %s has what it had taken away. Repeat the "
                "restore\n",
                file_shown(job, file_join(path, names.names[i])));
    }
    file_names_fini(&names);
}

/* A snapshot that has gone since the listing is left out. */
static may_yield int list_json(struct file_job *job, uint64_t dir, const struct file_names *names)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < names->count; i++) {
        const char *name = names->names[i];
        struct wire_attr attr;
        int result =
            client_lookup(job->client, &job->cred, dir, slice_of(name, strlen(name)), &attr);
        if (result == -ENOENT)
            continue;
        if (result < 0) {
            json_decref(list);
            return snapshot_failed(job, "cannot list snapshots", file_first_path(job), result);
        }
        json_array_append_new(list,
                              json_pack("{s:o, s:I}", "name", report_json_text(name), "taken_s",
                                        (json_int_t)file_time_split(attr.btime).tv_sec));
    }
    report_json(json_pack("{s:o}", "snapshots", list));
    return EX_OK;
}

static may_yield int act_list(struct file_job *job)
{
    const char *path = file_first_path(job), *list = file_join(path, META_SNAPSHOTS_NAME);
    struct file_names names;
    struct wire_attr dir, attr;
    int result = client_walk(job->client, &job->cred, path, true, &dir);
    if (result < 0)
        return file_failed(job, "find", path, result);
    result = client_walk(job->client, &job->cred, list, true, &dir);
    if (result == -ENOENT)
        return snapshot_failed(job, "cannot list snapshots", path, -EINVAL);
    if (result == 0)
        result = file_list(job, dir.ino, &names);
    if (result < 0)
        return file_failed(job, "list", list, result);
    if (command_flag(job->line, "json")) {
        const int exit_code = list_json(job, dir.ino, &names);
        file_names_fini(&names);
        return exit_code;
    }
    if (names.count > 0)
        printf("TAKEN                NAME\n");
    for (uint32_t i = 0; i < names.count; i++) {
        const struct slice name = slice_of(names.names[i], strlen(names.names[i]));
        char text[32] = "?";
        struct tm parts;
        if (client_lookup(job->client, &job->cred, dir.ino, name, &attr) == 0) {
            time_t taken = file_time_split(attr.btime).tv_sec;
            (void)strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S", localtime_r(&taken, &parts));
        }
        printf("%-19s  %s\n", text, names.names[i]);
    }
    file_names_fini(&names);
    tell_unfinished(job);
    return EX_OK;
}

int command_snapshot_list(const struct command_line *line)
{
    return file_path_run(line, act_list);
}

/* ---- schedules ------------------------------------------------------------------------------- */

static const char *const periods[SNAPSHOT_PERIODS] = {"hourly", "daily", "weekly", "monthly"};

/* "hourly=24,daily=7", or "off". */
static bool parse_schedule(const char *text, struct wire_schedule *ret_schedule)
{
    *ret_schedule = (struct wire_schedule){0};
    if (strcmp(text, "off") == 0)
        return true;
    for (bool more = true; more;) {
        uint32_t period = 0, count = 0;
        size_t bytes = strcspn(text, "=");
        while (period < SNAPSHOT_PERIODS &&
               (strlen(periods[period]) != bytes || memcmp(periods[period], text, bytes) != 0))
            period++;
        if (period == SNAPSHOT_PERIODS || text[bytes] != '=' || ret_schedule->keep[period] != 0)
            return false;
        for (text += bytes + 1; *text >= '0' && *text <= '9' && count <= SNAPSHOT_KEEP_MAX; text++)
            count = count * 10 + (uint32_t)(*text - '0');
        if (count == 0 || count > SNAPSHOT_KEEP_MAX || (*text != ',' && *text != 0))
            return false;
        ret_schedule->keep[period] = count;
        more = *text++ == ',';
    }
    return true;
}

static void show_schedule(const char *path, const struct wire_schedule *schedule)
{
    const char *between = "";
    printf("%s: ", path);
    for (uint32_t i = 0; i < SNAPSHOT_PERIODS; i++) {
        if (schedule->keep[i] == 0)
            continue;
        printf("%s%s=%u", between, periods[i], schedule->keep[i]);
        between = ",";
    }
    puts(*between ? "" : "off");
}

static may_yield int act_schedule(struct file_job *job)
{
    const char *path = file_first_path(job),
               *text = job->line->count > 1 ? job->line->arguments[1] : NULL;
    struct wire_schedule schedule;
    struct wire_attr attr;
    if (text && !parse_schedule(text, &schedule))
        return report_error(EX_USAGE, &(struct report){.what = "no such schedule",
                                                       .where = text,
                                                       .fix = "write hourly=24,daily=7,weekly=4,"
                                                              "monthly=12, or less of it, or off"});
    int result = client_walk(job->client, &job->cred, path, true, &attr);
    if (result < 0)
        return file_failed(job, "find", path, result);
    result = client_schedule(job->client, &job->cred, attr.ino, text ? &schedule : NULL, &schedule);
    if (result < 0)
        return snapshot_failed(job, "cannot schedule snapshots", path, result);
    show_schedule(file_shown(job, path), &schedule);
    return EX_OK;
}

int command_snapshot_schedule(const struct command_line *line)
{
    return file_path_run(line, act_schedule);
}
