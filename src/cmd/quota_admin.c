/* SPDX-License-Identifier: MIT */
/* claudefs quota (theory in meta/quota.c). */
#include "cmd/quota_admin.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/errors.h"
#include "base/mem.h"
#include "client/client_quota.h"
#include "client/past.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"
#include "env/gather.h"
#include "map/admin.h"

enum { PROJECT_WIDTH = 16 };
#define ORDER_NS (15 * NS_PER_S)

static may_yield int failed(struct file_job *job, const char *what, int result)
{
    const char *path = file_first_path(job), *why = file_why(job, path, result), *fix = NULL;
    if (why == error_text(-EPERM)) {
        why = "your key is not an administrator's, or you are not root";
        fix = "sudo claudefs quota ...";
    }
    return report_error(report_exit_code(result), &(struct report){.what = what,
                                                                   .where = file_shown(job, path),
                                                                   .why = why,
                                                                   .effect = "all is as it was",
                                                                   .fix = fix});
}

/* ---- whose ----------------------------------------------------------------------------------- */

static bool parse_number(const char *text, uint32_t *ret_number)
{
    uint64_t value;
    if (!command_parse_number(text, 0, QUOTA_ALL - 1, &value))
        return false;
    *ret_number = (uint32_t)value;
    return true;
}

static bool parse_id(uint32_t kind, const char *text, uint32_t *ret_id)
{
    const struct passwd *user = kind == QUOTA_USER ? getpwnam(text) : NULL;
    const struct group *group = kind == QUOTA_GROUP ? getgrnam(text) : NULL;
    *ret_id = user ? user->pw_uid : group ? group->gr_gid : QUOTA_ALL;
    return user || group || strcmp(text, "all") == 0 || parse_number(text, ret_id);
}

/* By the options; without any, the volume. False after a report. */
static bool parse_whose(const struct command_line *line, struct quota_id *whose)
{
    static const char *const options[QUOTA_KINDS] = {NULL, "user", "group", "project"};
    uint32_t given = 0;
    for (uint32_t kind = 1; kind < QUOTA_KINDS; kind++) {
        const char *text = command_value(line, options[kind]);
        if (!text)
            continue;
        whose->kind = kind;
        given++;
        if (parse_id(kind, text, &whose->id))
            continue;
        (void)report_error(EX_USAGE,
                           &(struct report){.what = report_text("no such %s", options[kind]),
                                            .where = text,
                                            .fix = "name one of this machine, or its number"});
        return false;
    }
    if (given > 1)
        (void)report_error(EX_USAGE, &(struct report){.what = "a limit is for one of them",
                                                      .fix = "name a user, a group or a project"});
    return given <= 1;
}

static const char *name_of(uint32_t kind, uint32_t id)
{
    static const char *const kinds[QUOTA_KINDS] = {"volume", "user", "group", "project"};
    const struct passwd *user = kind == QUOTA_USER ? getpwuid(id) : NULL;
    const struct group *group = kind == QUOTA_GROUP ? getgrgid(id) : NULL;
    if (kind == QUOTA_VOLUME)
        return "volume";
    if (id == QUOTA_ALL)
        return report_text("other %ss", kinds[kind]);
    if (user || group)
        return report_text("%s %s", kinds[kind], user ? user->pw_name : group->gr_name);
    return report_text("%s %u", kinds[kind], id);
}

/* ---- show ------------------------------------------------------------------------------------ */

static const char *share(uint64_t has, uint64_t most)
{
    if (most == QUOTA_NO_LIMIT)
        return "";
    const double percent = most ? 100.0 * (double)has / (double)most : 100.0;
    return percent < 1000 ? report_text("%.0f%%", percent) : ">999%";
}

static void show(uint32_t kind, const struct client_quota *quota)
{
    const struct quota_amount *has = &quota->has, *most = &quota->most;
    printf("%-20s %10s %10s %5s %10llu %10s %5s\n", name_of(kind, quota->id),
           report_bytes(has->bytes),
           most->bytes == QUOTA_NO_LIMIT ? "-" : report_bytes(most->bytes),
           share(has->bytes, most->bytes), (unsigned long long)has->inodes,
           most->inodes == QUOTA_NO_LIMIT ? "-"
                                          : report_text("%llu", (unsigned long long)most->inodes),
           share(has->inodes, most->inodes));
}

static void show_head(void)
{
    printf("%-20s %10s %10s %5s %10s %10s %5s\n", "WHO", "USED", "LIMIT", "", "FILES", "LIMIT", "");
}

/* The volume that a path is in, and the inode. */
static may_yield int find(struct file_job *job, struct quota_id *whose, struct wire_attr *ret_attr)
{
    int result = client_walk(job->client, &job->cred, file_first_path(job), true, ret_attr);
    whose->volume = ret_attr->volume;
    return result;
}

static may_yield int show_one(struct file_job *job, const struct quota_id *whose)
{
    struct client_quota quota;
    int result = client_quota_get(job->client, &job->cred, whose, 0, &quota);
    if (result == 0)
        show(whose->kind, &quota);
    return result;
}

static may_yield int act_show(struct file_job *job)
{
    struct quota_id whose = {0};
    struct wire_attr attr = {0};
    if (!parse_whose(job->line, &whose))
        return EX_USAGE;
    int result = find(job, &whose, &attr);
    if (result == 0)
        show_head();
    if (result == 0)
        result = show_one(job, &whose);
    if (result == 0 && whose.kind == QUOTA_VOLUME) { /* and what else limits the caller there */
        whose.kind = QUOTA_PROJECT;
        result = client_project(job->client, &job->cred, attr.ino, &whose.id);
        if (result == 0 && whose.id != 0)
            result = show_one(job, &whose);
        whose.kind = QUOTA_USER;
        whose.id = job->cred.uid;
        if (result == 0)
            result = show_one(job, &whose);
        whose.kind = QUOTA_GROUP;
        whose.id = job->cred.gid;
        if (result == 0)
            result = show_one(job, &whose);
    }
    return result < 0 ? failed(job, "cannot show quotas", result) : EX_OK;
}

int command_quota(const struct command_line *line)
{
    return file_path_run(line, act_show);
}

static may_yield int act_list(struct file_job *job)
{
    struct client_quotas quotas;
    struct wire_attr attr = {0};
    struct quota_id whose = {0};
    int result = find(job, &whose, &attr);
    if (result == 0)
        show_head();
    for (whose.kind = 0; whose.kind < QUOTA_KINDS && result == 0; whose.kind++) {
        result = client_quota_list(job->client, &job->cred, &whose, &quotas);
        for (uint32_t i = 0; i < quotas.count && result == 0; i++) {
            if (whose.kind != QUOTA_PROJECT || quotas.all[i].id != 0)
                show(whose.kind, &quotas.all[i]);
        }
        client_quotas_fini(&quotas);
    }
    return result < 0 ? failed(job, "cannot list quotas", result) : EX_OK;
}

int command_quota_list(const struct command_line *line)
{
    return file_path_run(line, act_list);
}

/* ---- set ------------------------------------------------------------------------------------- */

/* "10G" with units of 1024, "100k" with units of 1000, "none". */
static bool parse_amount(const char *text, uint64_t unit, uint64_t *ret_amount)
{
    static const char letters[] = "KMGTP";
    char *end;
    *ret_amount = QUOTA_NO_LIMIT;
    if (strcmp(text, "none") == 0)
        return true;
    errno = 0;
    unsigned long long value = strtoull(text, &end, 10);
    char upper = (char)(*end >= 'a' && *end <= 'z' ? *end - 'a' + 'A' : *end);
    const char *letter = upper ? strchr(letters, upper) : NULL;
    for (long i = letter ? letter - letters : -1; i >= 0; i--) {
        if (value > UINT64_MAX / unit)
            return false;
        value *= unit;
    }
    *ret_amount = value;
    return text[0] >= '0' && text[0] <= '9' && errno == 0 && end[letter != NULL] == '\0' &&
           value < QUOTA_NO_LIMIT;
}

static bool parse_limit(const char *text, struct quota_amount *most)
{
    if (strncmp(text, "bytes=", 6) == 0)
        return parse_amount(text + 6, 1024, &most->bytes);
    return strncmp(text, "files=", 6) == 0 && parse_amount(text + 6, 1000, &most->inodes);
}

static may_yield int act_set(struct file_job *job)
{
    const struct command_line *line = job->line;
    const bool removes = line->count == 2 && strcmp(line->arguments[1], "default") == 0;
    const char *path = file_first_path(job);
    struct quota_id whose = {0};
    struct wire_attr attr = {0};
    struct client_quota quota;
    if (!parse_whose(line, &whose))
        return EX_USAGE;
    int result = find(job, &whose, &attr);
    if (result == 0 && client_is_past(attr.ino))
        return report_error(EX_USAGE, &(struct report){.what = "cannot set the limit",
                                                       .where = file_shown(job, path),
                                                       .why = "snapshots have no limits",
                                                       .effect = "all is as it was",
                                                       .fix = "name a path outside .snapshots"});
    if (result == 0)
        result = client_quota_get(job->client, &job->cred, &whose, 0, &quota);
    if (result < 0)
        return failed(job, "cannot set the limit", result);
    for (int i = 1; i < line->count && !removes; i++) {
        if (!parse_limit(line->arguments[i], &quota.most))
            return report_error(EX_USAGE,
                                &(struct report){.what = "this is no limit",
                                                 .where = line->arguments[i],
                                                 .fix = "write bytes=10G, files=100k, bytes=none, "
                                                        "files=none or default"});
    }
    result = client_quota_set(job->client, &job->cred, &whose, removes ? NULL : &quota.most);
    const bool stored = result == 0;
    if (stored)
        result = map_client_set_volume(client_map(job->client), whose.volume, MAP_VOLUME_LIMITS, 1,
                                       env_now_ns() + ORDER_NS);
    if (result < 0 && stored)
        return report_error(EX_TEMPFAIL, &(struct report){.what = "the limit may not hold yet",
                                                          .where = file_shown(job, path),
                                                          .why = error_text(result),
                                                          .effect = "it is stored",
                                                          .fix = "repeat the command"});
    if (result == -EINVAL)
        return report_error(EX_USAGE, &(struct report){.what = "no limit can be set for it",
                                                       .where = name_of(whose.kind, whose.id),
                                                       .why = "0 is root's, or means no project"});
    if (result < 0)
        return failed(job, "cannot set the limit", result);
    show_head();
    result = show_one(job, &whose);
    return result < 0 ? failed(job, "the limit is set, but cannot be shown", result) : EX_OK;
}

int command_quota_set(const struct command_line *line)
{
    return file_path_run(line, act_set);
}

/* ---- projects -------------------------------------------------------------------------------- */

struct marking {
    struct file_job *job;
    uint32_t project;
    uint32_t volume;
    uint64_t count;
    uint64_t dir; /* of the names that follow */
    const struct file_names *names;
    uint64_t *dirs; /* to be looked into */
    uint32_t dir_count;
    uint32_t dir_room;
};

static void add_dir(struct marking *marking, uint64_t ino)
{
    if (marking->dir_count == marking->dir_room) {
        marking->dir_room = MAX(2 * marking->dir_room, 64u);
        marking->dirs = mem_realloc(marking->dirs, marking->dir_room * sizeof marking->dirs[0]);
    }
    marking->dirs[marking->dir_count++] = ino;
}

/* Volumes inside count by themselves. */
static may_yield int mark(struct marking *marking, const struct wire_attr *attr)
{
    struct file_job *job = marking->job;
    if (attr->volume != marking->volume)
        return 0;
    int result = client_set_project(job->client, &job->cred, attr->ino, marking->project);
    marking->count += result == 0;
    if (result == 0 && S_ISDIR(attr->mode))
        add_dir(marking, attr->ino);
    return result == -ESTALE ? 0 : result;
}

static may_yield int mark_name(void *context, uint32_t index)
{
    struct marking *marking = context;
    struct file_job *job = marking->job;
    const char *name = marking->names->names[index];
    struct wire_attr attr;
    int result =
        client_lookup(job->client, &job->cred, marking->dir, slice_of(name, strlen(name)), &attr);
    return result == 0 ? mark(marking, &attr) : result == -ENOENT ? 0 : result;
}

/* The directory before what is in it: what is made meanwhile is of the project already. */
static may_yield int mark_tree(struct marking *marking, const struct wire_attr *top)
{
    const struct gather_width width = {"quota-project", PROJECT_WIDTH};
    struct file_names names;
    int result = mark(marking, top);
    while (result == 0 && marking->dir_count > 0) {
        marking->dir = marking->dirs[--marking->dir_count];
        marking->names = &names;
        result = file_list(marking->job, marking->dir, &names);
        if (result == 0) {
            result = gather_each(names.count, width, mark_name, marking);
            file_names_fini(&names);
        }
        if (result == -ESTALE || result == -ENOENT) /* somebody has removed it */
            result = 0;
    }
    return result;
}

static may_yield int act_project(struct file_job *job)
{
    const char *path = file_first_path(job), *number = job->line->arguments[1];
    struct marking marking = {.job = job};
    struct quota_id whose = {0};
    struct wire_attr attr = {0};
    if (!parse_number(number, &marking.project))
        return report_error(EX_USAGE, &(struct report){.what = "a project is a number",
                                                       .where = number,
                                                       .fix = "0 stands for none"});
    int result = find(job, &whose, &attr);
    marking.volume = whose.volume;
    if (result == 0)
        result = mark_tree(&marking, &attr);
    mem_free(marking.dirs);
    const char *why = file_why(job, path, result);
    if (result < 0)
        return report_error(
            report_exit_code(result),
            &(struct report){.what = "cannot set the project of all",
                             .where = file_shown(job, path),
                             .why = why == error_text(-EPERM) ? "you are not root" : why,
                             .effect = report_text("%llu files and directories have it",
                                                   (unsigned long long)marking.count),
                             .fix = "try again: it begins anew"});
    const int exit_code = file_job_sync(job, path);
    if (exit_code != EX_OK)
        return exit_code;
    printf("%s: %llu files and directories are of project %u\n", file_shown(job, path),
           (unsigned long long)marking.count, marking.project);
    return EX_OK;
}

int command_quota_project(const struct command_line *line)
{
    return file_path_run(line, act_project);
}
