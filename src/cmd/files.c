/* SPDX-License-Identifier: MIT */
/* What the file commands share: the connected client, lists of names. */
#include "cmd/files_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/mem.h"
#include "client/client_volume.h"
#include "cmd/process.h"
#include "cmd/report.h"

enum { PROGRESS_MS = 200 };
#define CONNECT_TIMEOUT_NS (5 * NS_PER_S)

static may_yield int job_fiber(void *context)
{
    struct file_job *job = context;
    const struct client_options options = {.brief = true};
    int result =
        session_client(&job->seeds, "claudefs", CONNECT_TIMEOUT_NS, &options, &job->client);
    if (result < 0)
        return result;
    job->exit_code = job->mount.place ? file_enter_mount(job) : EX_OK;
    if (job->exit_code == EX_OK)
        job->exit_code = job->run(job);
    client_flush_all(job->client);
    return 0;
}

static int start(struct file_job *job)
{
    gid_t groups[META_GROUPS_MAX];
    int count = getgroups(META_GROUPS_MAX, groups);
    for (int i = 0; i < count; i++)
        job->groups[i] = groups[i];
    job->cred = (struct client_cred){.uid = geteuid(),
                                     .gid = getegid(),
                                     .groups = job->groups,
                                     .group_count = count > 0 ? (uint32_t)count : 0};
    int result = session_run("files", job_fiber, job);
    return result < 0 ? session_refused(&job->seeds, result) : job->exit_code;
}

int file_job_run(const struct command_line *line, may_yield int (*run)(struct file_job *job))
{
    struct file_job job = {.line = line, .run = run};
    int exit_code = session_find_seeds(line, &job.seeds);
    return exit_code == EX_OK ? start(&job) : exit_code;
}

int file_path_run(const struct command_line *line, may_yield int (*run)(struct file_job *job))
{
    struct file_job job = {.line = line, .run = run};
    const bool named = command_value(line, "cluster") || command_value(line, "dir");
    int exit_code = EX_OK;
    for (int i = 0; i < line->count && exit_code == EX_OK; i++) {
        struct file_mount later; /* the first mount counts, but any may be refused */
        if (command_takes_path(line, i))
            exit_code = file_find_mount(line->arguments[i], job.mount.place ? &later : &job.mount);
    }
    if (exit_code == EX_OK)
        exit_code = job.mount.place && !named ? session_seeds_at(job.mount.addresses, &job.seeds)
                                              : session_find_seeds(line, &job.seeds);
    return exit_code == EX_OK ? start(&job) : exit_code;
}

int file_job_each(struct file_job *job,
                  may_yield int (*each)(struct file_job *job, const char *path))
{
    int exit_code = EX_OK;
    for (int i = 0; i < job->line->count; i++) {
        const char *path = file_require_remote(job->line->arguments[i]);
        int result = path ? each(job, path) : EX_USAGE;
        if (exit_code == EX_OK)
            exit_code = result;
    }
    return exit_code;
}

int file_job_sync(struct file_job *job, const char *path)
{
    const int result = client_sync_all(job->client);
    if (result == 0)
        return EX_OK;
    return report_error(report_exit_code(result),
                        &(struct report){.what = "cannot say that the change is on the disks",
                                         .where = file_shown(job, path),
                                         .why = "servers have restarted, or did not answer in time",
                                         .effect = "it was made, but some of it may be lost",
                                         .fix = "look at it, and repeat the command if need be"});
}

int file_open(struct file_job *job, const char *path, struct client_file **ret_file)
{
    struct client_cred cred = job->cred;
    int result = -ESTALE;
    cred.access = META_READS;
    for (uint32_t i = 0; i < FILE_OPEN_TRIES && result == -ESTALE; i++) { /* replaced meanwhile */
        struct wire_attr attr;
        result = client_walk(job->client, &cred, path, true, &attr);
        if (result == 0 && S_ISDIR(attr.mode))
            result = -EISDIR;
        if (result == 0)
            result = client_open(job->client, &cred, attr.ino, ret_file);
    }
    return result;
}

struct wire_attr file_attr_of(const struct stat *status)
{
    return (struct wire_attr){
        .ino = status->st_ino,
        .size = (uint64_t)status->st_size,
        .atime = file_time_of(status->st_atim),
        .mtime = file_time_of(status->st_mtim),
        .ctime = file_time_of(status->st_ctim),
        .mode = status->st_mode,
        .nlink = (uint32_t)status->st_nlink,
        .uid = status->st_uid,
        .gid = status->st_gid,
        .rdev = (uint32_t)status->st_rdev,
    };
}

void file_progress_init(struct file_progress *progress)
{
    *progress = (struct file_progress){.begin_ms = process_now_ms(), .show = isatty(STDERR_FILENO)};
}

void file_progress_show(struct file_progress *progress, bool last)
{
    uint64_t now_ms = process_now_ms();
    if (!progress->show || (!last && now_ms - progress->shown_ms < PROGRESS_MS))
        return;
    progress->shown_ms = now_ms;
    uint64_t spent_ms = MAX(now_ms - progress->begin_ms, (uint64_t)1);
    fprintf(stderr, "\r%llu files  %s  %s/s  %s   ", (unsigned long long)progress->files,
            report_bytes(progress->bytes), report_bytes(progress->bytes * 1000 / spent_ms),
            report_duration(spent_ms));
    if (last)
        fputc('\n', stderr);
}

void file_names_add(struct file_names *list, const char *name, size_t bytes)
{
    if (list->count == list->room) {
        list->room = list->room ? 2 * list->room : 64;
        list->names = mem_realloc(list->names, list->room * sizeof list->names[0]);
    }
    char *copy = mem_alloc(bytes + 1);
    memcpy(copy, name, bytes);
    copy[bytes] = '\0';
    list->names[list->count++] = copy;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

void file_names_sort(struct file_names *list)
{
    if (list->count > 1)
        qsort(list->names, list->count, sizeof list->names[0], compare_names);
}

void file_names_fini(struct file_names *list)
{
    for (uint32_t i = 0; i < list->count; i++)
        mem_free(list->names[i]);
    mem_free(list->names);
}

int file_list(struct file_job *job, uint64_t dir, struct file_names *ret_list)
{
    struct file_names list = {0};
    uint64_t cookie = 0;
    bool eof = false;
    int result = 0;
    while (!eof && result >= 0) {
        struct client_dir_page page;
        struct client_dirent entry;
        const struct client_readdir what = {.dir = dir, .cookie = cookie, .bytes = 64 << 10};
        result = client_readdir(job->client, &job->cred, &what, &page);
        if (result < 0)
            break;
        while ((result = client_dir_next(&page, &entry)) == 1)
            file_names_add(&list, entry.name.data, entry.name.bytes);
        eof = page.eof || page.cookie == cookie;
        cookie = page.cookie;
        client_dir_page_fini(&page);
    }
    if (result < 0) {
        file_names_fini(&list);
        return result;
    }
    file_names_sort(&list);
    *ret_list = list;
    return 0;
}

bool file_begins_volume(const struct file_job *job, uint64_t ino)
{
    return map_view_volume_at(map_client_view(client_map(job->client)), ino) != NULL;
}
