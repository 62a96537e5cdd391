/* SPDX-License-Identifier: MIT */
/* claudefs trash (theory in meta/trash.c).
 *
 * Servers know a removed file by its last name and the number of its directory. Paths are made
 * here, from the bottom: a directory that is there has one, and one that was removed is in the
 * trash itself. Each is looked up once. Memory grows with the directories that are named, and for
 * `restore` with the files below PATH and those whose path is not known.
 *
 * Paths only choose what is noted. A restore follows the numbers of directories, so it also brings
 * back what is too deep to have a path here. */
#include "cmd/trash_admin.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <time.h>

#include "base/errors.h"
#include "base/hash.h"
#include "base/htable.h"
#include "base/mem.h"
#include "client/client_trash.h"
#include "cmd/files_internal.h"
#include "cmd/mount_point.h"
#include "cmd/report.h"
#include "env/gather.h"

#define NO_PATH "?" /* begins a path whose beginning nobody may tell, or knows */

enum { PATH_ROOM = 4096, DEPTH_MAX = 256, RESTORE_WIDTH = 16 };

struct dir {
    struct htable_node node; /* by its number */
    uint64_t ino;
    const char *path;
    bool is_there; /* it is not in the trash */
};

struct removed {
    struct client_trash_id id;
    uint64_t dir;
    const char *name;
    bool is_dir;
    bool is_back;
    bool dir_is_there;
};

struct search {
    struct file_job *job;
    const char *top; /* what was asked for */
    struct htable dirs;
    struct removed *list; /* below top, for restore */
    uint32_t count;
    uint32_t room;
    struct removed newest;   /* what was top itself; id.ino 0: nothing */
    struct removed **wanted; /* to be restored next */
    bool takes_unknown;      /* what has NO_PATH may be below top */
    bool links;              /* restored next: names of files that have others */
    uint32_t restored;
    uint32_t taken; /* names that something else has now */
    int error;
    const char *failed;
};

/* ---- paths ----------------------------------------------------------------------------------- */

static bool is_at(const char *dir, struct slice name, const char *top)
{
    size_t bytes = strcmp(dir, "/") == 0 ? 0 : strlen(dir);
    return strncmp(dir, top, bytes) == 0 && top[bytes] == '/' &&
           slice_equal(name, slice_of(top + bytes + 1, strlen(top + bytes + 1)));
}

static const struct dir *known_dir(const struct search *search, uint64_t ino)
{
    struct htable_node *node = htable_first(&search->dirs, hash_u64(ino));
    return node ? container_of(node, struct dir, node) : NULL;
}

static const struct dir *learn_dir(struct search *search, uint64_t ino, const char *path,
                                   bool is_there)
{
    struct dir *dir = mem_zalloc(sizeof *dir);
    dir->ino = ino;
    dir->path = path;
    dir->is_there = is_there;
    htable_insert(&search->dirs, &dir->node, hash_u64(ino));
    return dir;
}

/* The name of a directory in the trash, and where it was. NULL: nobody may tell, or knows. */
static may_yield const char *look_up(struct search *search, uint64_t ino, uint64_t *ret_dir)
{
    struct client_trash_page page;
    struct client_trashed entry;
    const char *name = NULL;
    if (client_trash_find(search->job->client, &search->job->cred, ino, &page) < 0)
        return NULL;
    if (client_trash_next(&page, &entry) == 1) {
        name = report_text("%.*s", (int)entry.name.bytes, (const char *)entry.name.data);
        *ret_dir = entry.dir;
    }
    client_trash_page_fini(&page);
    return name;
}

/* The path by which a directory is reached, or was when it was removed. */
static may_yield const struct dir *path_of(struct search *search, uint64_t ino)
{
    struct {
        uint64_t ino;
        const char *name;
    } chain[DEPTH_MAX];
    char text[PATH_ROOM];
    uint32_t depth = 0;
    const struct dir *found;
    const char *name;
    while (!(found = known_dir(search, ino))) {
        uint64_t dir = 0;
        if (client_path(search->job->client, &search->job->cred, ino, text, sizeof text) == 0) {
            found = learn_dir(search, ino, report_text("%s", text), true);
            break;
        }
        name = depth < DEPTH_MAX ? look_up(search, ino, &dir) : NULL;
        if (!name) {
            found = learn_dir(search, ino, NO_PATH, false);
            break;
        }
        chain[depth].ino = ino;
        chain[depth++].name = name;
        ino = dir;
    }
    while (depth-- > 0)
        found =
            learn_dir(search, chain[depth].ino, file_join(found->path, chain[depth].name), false);
    return found;
}

/* ---- ls -------------------------------------------------------------------------------------- */

typedef void (*removed_fn)(struct search *search, const struct client_trashed *entry,
                           const struct dir *dir);

/* Call fn for all that is in the trash and was at the path that was asked for, or below it. */
static may_yield int each_removed(struct search *search, removed_fn fn)
{
    struct file_job *job = search->job;
    struct client_trash_place place = {0};
    struct client_trash_page page;
    struct client_trashed entry;
    int result;
    while ((result = client_trash_list(job->client, &job->cred, &place, &page)) == 1) {
        while ((result = client_trash_next(&page, &entry)) == 1) {
            const struct dir *dir = path_of(search, entry.dir);
            if (path_lies_in(dir->path, search->top) || is_at(dir->path, entry.name, search->top) ||
                (search->takes_unknown && path_lies_in(dir->path, NO_PATH)))
                fn(search, &entry, dir);
        }
        client_trash_page_fini(&page);
        if (result < 0)
            break;
    }
    return result;
}

/* Paths are compared as texts, and path_of makes none that leads through a symbolic link. */
static may_yield const char *without_links(struct file_job *job, const char *path)
{
    char dir[PATH_ROOM];
    struct client_place place;
    if (client_walk_parent(job->client, &job->cred, path, &place.dir, &place.name) < 0 ||
        client_path(job->client, &job->cred, place.dir, dir, sizeof dir) < 0)
        return path; /* its directory may be in the trash, too */
    return file_join(dir, file_base(path));
}

static may_yield void search_init(struct search *search, struct file_job *job)
{
    *search = (struct search){.job = job, .top = without_links(job, file_first_path(job))};
    htable_init(&search->dirs);
}

static void search_fini(struct search *search)
{
    struct htable_node *node;
    while ((node = htable_any(&search->dirs))) {
        htable_remove(&search->dirs, node);
        mem_free(container_of(node, struct dir, node));
    }
    htable_fini(&search->dirs);
    mem_free(search->list);
    mem_free(search->wanted);
}

static void show(struct search *search, const struct client_trashed *entry, const struct dir *dir)
{
    time_t since = file_time_split(entry->id.since).tv_sec;
    char text[32];
    struct tm parts;
    if (search->count++ == 0)
        printf("REMOVED                 BY         BYTES  PATH\n");
    (void)strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S", localtime_r(&since, &parts));
    const char *name = report_text("%.*s", (int)entry->name.bytes, (const char *)entry->name.data);
    printf("%s  %5u  %12llu  %s%s\n", text, entry->by, (unsigned long long)entry->size,
           report_safe(file_shown(search->job, file_join(dir->path, name))),
           S_ISDIR(entry->mode) ? "/" : "");
}

static may_yield int act_list(struct file_job *job)
{
    struct search search;
    search_init(&search, job);
    int result = each_removed(&search, show);
    search_fini(&search);
    return result < 0 ? file_failed(job, "list the trash of", search.top, result) : EX_OK;
}

int command_trash_list(const struct command_line *line)
{
    return file_path_run(line, act_list);
}

/* ---- restore --------------------------------------------------------------------------------- */

static void note(struct search *search, const struct client_trashed *entry, const struct dir *dir)
{
    const struct removed removed = {
        .id = entry->id,
        .dir = entry->dir,
        .name = report_text("%.*s", (int)entry->name.bytes, (const char *)entry->name.data),
        .is_dir = S_ISDIR(entry->mode),
        .dir_is_there = dir->is_there,
    };
    if (is_at(dir->path, entry->name, search->top)) {
        if (search->newest.id.ino == 0 || removed.id.since.ns > search->newest.id.since.ns)
            search->newest = removed;
        return;
    }
    if (search->count == search->room) {
        search->room = MAX(2 * search->room, 64u);
        search->list = mem_realloc(search->list, search->room * sizeof search->list[0]);
    }
    search->list[search->count++] = removed;
}

/* By directory, then by name, the newest first. */
static int by_place(const void *a, const void *b)
{
    const struct removed *left = a, *right = b;
    if (left->dir != right->dir)
        return left->dir < right->dir ? -1 : 1;
    int names = strcmp(left->name, right->name);
    if (names != 0)
        return names;
    return left->id.since.ns > right->id.since.ns ? -1 : left->id.since.ns < right->id.since.ns;
}

static may_yield int restore_one(void *context, uint32_t index)
{
    struct search *search = context;
    struct removed *removed = search->wanted[index];
    const struct client_place place = {removed->dir,
                                       slice_of(removed->name, strlen(removed->name))};
    struct wire_attr attr;
    int result =
        client_restore(search->job->client, &search->job->cred, &removed->id, &place, &attr);
    removed->is_back = result == 0;
    search->restored += result == 0;
    search->taken += result == -EEXIST;
    if (result < 0 && result != -EEXIST && search->error == 0) {
        search->error = result;
        search->failed = removed->name;
    }
    return 0; /* the others are restored in any case */
}

/* The newest of each name that was in the directory, if it is restored now. Returns how many are in
 * search->wanted. */
static uint32_t choose(struct search *search, uint64_t dir)
{
    uint32_t first = 0, end = search->count, count = 0;
    while (first < end) {
        uint32_t middle = first + (end - first) / 2;
        if (search->list[middle].dir < dir)
            first = middle + 1;
        else
            end = middle;
    }
    for (uint32_t i = first; i < search->count && search->list[i].dir == dir; i++) {
        const struct removed *removed = &search->list[i];
        bool newest = i == first || strcmp(removed->name, removed[-1].name) != 0;
        if (newest && (removed->id.link != 0) == search->links)
            search->wanted[count++] = &search->list[i];
    }
    return count;
}

/* All that was below a directory which is there (again). If it was there before, directories below
 * it may be, too: a restore that was stopped has left them. A file comes by its last name, and gets
 * the others in a second turn. */
static may_yield void restore_below(struct search *search, uint64_t top)
{
    uint64_t *dirs = mem_alloc((2 * (size_t)search->count + 1) * sizeof *dirs);
    uint32_t dir_count = 1;
    const struct gather_width width = {"trash-restore", RESTORE_WIDTH};
    search->wanted = mem_alloc((search->count + 1) * sizeof search->wanted[0]);
    qsort(search->list, search->count, sizeof search->list[0], by_place);
    dirs[0] = top;
    for (uint32_t i = 0; i < search->count && search->newest.id.ino == 0; i++) {
        const struct removed *removed = &search->list[i];
        if (removed->dir_is_there && removed->dir != top && removed->dir != dirs[dir_count - 1])
            dirs[dir_count++] = removed->dir;
    }
    for (uint32_t turn = 0; turn < 2; turn++) {
        search->links = turn == 1;
        for (uint32_t i = 0; i < dir_count; i++) {
            uint32_t count = choose(search, dirs[i]);
            (void)gather_each(count, width, restore_one, search); /* it notes what fails */
            for (uint32_t j = 0; j < count; j++) {
                if (search->wanted[j]->is_dir && search->wanted[j]->is_back)
                    dirs[dir_count++] = search->wanted[j]->id.ino;
            }
        }
    }
    mem_free(dirs);
}

static may_yield int refuse(const struct search *search, const char *target, int result)
{
    const char *why = file_why(search->job, target, result), *fix = NULL;
    switch (error_to_errno(result)) {
    case EEXIST:
        why = "something has this name now";
        fix = report_text("move it away, or: claudefs trash restore %s NEWPATH",
                          file_shown(search->job, search->top));
        break;
    case ENOENT:
        why = search->newest.id.ino ? "there is no such directory" : "it is not in the trash";
        fix = search->newest.id.ino
                  ? "restore the directory first, or name another path behind this"
                  : "claudefs trash ls DIR shows what is; claudefs volume ls shows "
                    "which volumes have a trash";
        break;
    case EXDEV:
        why = "it was in another volume, or the directory has become one of a project";
        fix = "name a path where it may be, and copy it from there";
        break;
    case ESTALE:
        why = "it has just been restored or deleted";
        break;
    default:
        break;
    }
    return report_error(
        report_exit_code(result),
        &(struct report){.what = "cannot restore",
                         .where =
                             file_shown(search->job, search->newest.id.ino ? target : search->top),
                         .why = why,
                         .effect = "all is as it was",
                         .fix = fix});
}

/* The file or directory itself. Without one in the trash, a directory that is there will do. */
static may_yield int restore_top(struct search *search, const char *target,
                                 struct wire_attr *ret_attr)
{
    struct client *client = search->job->client;
    const struct client_cred *cred = &search->job->cred;
    struct client_place place;
    if (search->newest.id.ino == 0) {
        int result =
            target == search->top ? client_walk(client, cred, target, true, ret_attr) : -ENOENT;
        return result == 0 && !S_ISDIR(ret_attr->mode) ? -ENOENT : result;
    }
    int result = client_walk_parent(client, cred, target, &place.dir, &place.name);
    if (result == 0)
        result = client_restore(client, cred, &search->newest.id, &place, ret_attr);
    return result;
}

static may_yield int restore(struct search *search)
{
    const struct command_line *line = search->job->line;
    const char *target = line->count > 1 ? file_path(search->job, line->arguments[1]) : search->top;
    struct wire_attr attr;
    search->takes_unknown = true;
    int result = each_removed(search, note);
    if (result == 0)
        result = restore_top(search, target, &attr);
    if (result < 0)
        return refuse(search, target, result);
    if (S_ISDIR(attr.mode))
        restore_below(search, attr.ino);
    if (search->error < 0)
        return report_error(
            report_exit_code(search->error),
            &(struct report){
                .what = "cannot restore all",
                .where = report_safe(file_shown(search->job, file_join(target, search->failed))),
                .why = file_why(search->job, target, search->error),
                .effect = "the rest is there",
                .fix = report_text("this goes on with what is missing: claudefs trash restore %s",
                                   file_shown(search->job, target))});
    if (search->newest.id.ino == 0 && search->restored + search->taken == 0) {
        printf("%s: nothing of it is in the trash\n", file_shown(search->job, target));
        return EX_OK;
    }
    const int exit_code = file_job_sync(search->job, target);
    if (exit_code != EX_OK)
        return exit_code;
    printf("%s: restored", file_shown(search->job, target));
    if (S_ISDIR(attr.mode))
        printf(", with %u files and directories", search->restored);
    printf("\n");
    if (search->taken > 0)
        printf("%u names are in use now: what had them before stays in the trash\n", search->taken);
    return EX_OK;
}

static may_yield int act_restore(struct file_job *job)
{
    struct search search;
    search_init(&search, job);
    int exit_code = restore(&search);
    search_fini(&search);
    return exit_code;
}

int command_trash_restore(const struct command_line *line)
{
    return file_path_run(line, act_restore);
}
