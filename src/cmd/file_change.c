/* SPDX-License-Identifier: MIT */
/* claudefs mv, rm, mkdir. */
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/mem.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"

/* ---- mv ------------------------------------------------------------------------------------- */

static may_yield int move_one(struct file_job *job, const char *source, const char *target)
{
    struct client_place from;
    struct client_place to;
    struct wire_attr attr;
    int result = client_walk_parent(job->client, &job->cred, source, &from.dir, &from.name);
    if (result == 0 && file_ends_with_slash(target) &&
        client_lookup(job->client, &job->cred, from.dir, from.name, &attr) == 0 &&
        !S_ISDIR(attr.mode))
        result = -ENOTDIR;
    if (result == 0)
        result = client_walk_parent(job->client, &job->cred, target, &to.dir, &to.name);
    if (result == 0)
        result = client_rename(job->client, &job->cred, &from, &to, 0);
    if (result == 0)
        return EX_OK;
    const char *why = file_why(job, source, result);
    return report_error(
        report_exit_code(result),
        &(struct report){.what = report_text("cannot rename %s to %s", source, target),
                         .why = why == error_text(result) ? file_why(job, target, result) : why});
}

/* The second of two sources with one name would replace the first. */
static int refuse_equal_names(const struct command_line *line, int count)
{
    struct file_names names = {0};
    int exit_code = EX_OK;
    for (int i = 0; i < count; i++) {
        const char *path = file_remote(line->arguments[i]);
        const char *name = file_base(path ? path : line->arguments[i]);
        file_names_add(&names, name, strlen(name));
    }
    file_names_sort(&names);
    for (uint32_t i = 1; i < names.count && exit_code == EX_OK; i++) {
        if (strcmp(names.names[i - 1], names.names[i]) == 0)
            exit_code = report_error(
                EX_USAGE, &(struct report){.what = report_text("two sources are called %s",
                                                               report_safe(names.names[i])),
                                           .effect = "nothing was moved",
                                           .fix = "move one of them by itself, to another name"});
    }
    file_names_fini(&names);
    return exit_code;
}

static may_yield int run_mv(struct file_job *job)
{
    int last = job->line->count - 1;
    const char *target = file_require_remote(job->line->arguments[last]);
    struct wire_attr attr;
    if (!target)
        return EX_USAGE;
    bool into =
        client_walk(job->client, &job->cred, target, true, &attr) == 0 && S_ISDIR(attr.mode);
    if (last > 1 && !into)
        return file_failed(job, "rename into", target, -ENOTDIR);
    int exit_code = refuse_equal_names(job->line, last);
    if (exit_code != EX_OK)
        return exit_code;
    for (int i = 0; i < last; i++) {
        const char *source = file_require_remote(job->line->arguments[i]);
        if (!source)
            return EX_USAGE;
        int moved = move_one(job, source, into ? file_join(target, file_base(source)) : target);
        exit_code = exit_code == EX_OK ? moved : exit_code;
    }
    return exit_code;
}

int command_mv(const struct command_line *line)
{
    return file_job_run(line, run_mv);
}

/* ---- rm ------------------------------------------------------------------------------------- */

/* One directory of the way down to what is being removed. */
struct rm_level {
    uint64_t parent;
    uint64_t ino;
    const char *name;
    struct file_names list;
    uint32_t next;
};

static may_yield int rm_entry(struct file_job *job, uint64_t dir, const char *name,
                              bool *ret_is_dir, struct wire_attr *ret_attr)
{
    struct slice slice = slice_of(name, strlen(name));
    int result = client_lookup(job->client, &job->cred, dir, slice, ret_attr);
    if (result < 0)
        return result;
    *ret_is_dir = S_ISDIR(ret_attr->mode);
    return *ret_is_dir ? 0 : client_unlink(job->client, &job->cred, dir, slice);
}

/* The same, whatever chattr says of the two. */
static may_yield int rm_forced(struct file_job *job, uint64_t dir, const char *name,
                               bool *ret_is_dir, struct wire_attr *ret_attr)
{
    int result = rm_entry(job, dir, name, ret_is_dir, ret_attr);
    bool goes = result == 0 && *ret_is_dir && (ret_attr->flags & ATTR_FIXED);
    if (result != -EPERM && !goes)
        return result;
    result = client_protect(job->client, &job->cred, dir, 0);
    if (result == 0)
        result = client_protect(job->client, &job->cred, ret_attr->ino, 0);
    return result < 0 ? result : rm_entry(job, dir, name, ret_is_dir, ret_attr);
}

/* The way down has no limit: any user can make a tree that is deeper than a path can say. */
struct rm_way {
    struct rm_level *levels;
    uint32_t depth;
    uint32_t room;
};

static may_yield int rm_enter(struct file_job *job, struct rm_way *way, uint64_t parent,
                              uint64_t ino, const char *name)
{
    struct rm_level level = {.parent = parent, .ino = ino, .name = name};
    int result = file_list(job, ino, &level.list);
    if (result < 0)
        return result;
    if (way->depth == way->room) {
        way->room = MAX(2 * way->room, 64u);
        way->levels = mem_realloc(way->levels, way->room * sizeof way->levels[0]);
    }
    way->levels[way->depth++] = level;
    return 0;
}

/* Remove the next entry of the deepest directory, or enter it, or remove that directory. */
static may_yield int rm_step(struct file_job *job, struct rm_way *way, bool forces)
{
    struct rm_level *level = &way->levels[way->depth - 1];
    struct wire_attr attr;
    bool is_dir = false;
    if (level->next == level->list.count) {
        file_names_fini(&level->list);
        way->depth--;
        return client_rmdir(job->client, &job->cred, level->parent,
                            slice_of(level->name, strlen(level->name)));
    }
    const char *child = level->list.names[level->next++];
    int result = forces ? rm_forced(job, level->ino, child, &is_dir, &attr)
                        : rm_entry(job, level->ino, child, &is_dir, &attr);
    if (result < 0 || !is_dir)
        return result;
    if (file_begins_volume(job, attr.ino))
        return -EBUSY; /* claudefs volume rm */
    return rm_enter(job, way, level->ino, attr.ino, child);
}

/* The path of the entry at which a step has failed. Its end is left out if it is too long. */
static const char *rm_path(const struct rm_way *way, const char *path)
{
    for (uint32_t i = 0; i < way->depth; i++) {
        const struct rm_level *level = &way->levels[i];
        if (strlen(path) >= PATH_MAX)
            return file_join(path, "...");
        path = file_join(path, level->list.names[level->next - 1]);
    }
    return path;
}

/* Depth first with an own stack. The first failure is reported and ends it. */
int file_remove_tree(struct file_job *job, const struct client_place *place, const char *path,
                     uint64_t ino, bool forces)
{
    const char *name = report_text("%.*s", (int)place->name.bytes, (const char *)place->name.data);
    struct rm_way way = {0};
    int result = rm_enter(job, &way, place->dir, ino, name);
    while (result == 0 && way.depth > 0)
        result = rm_step(job, &way, forces);
    int exit_code = result < 0 ? file_failed(job, "remove", rm_path(&way, path), result) : EX_OK;
    while (way.depth > 0)
        file_names_fini(&way.levels[--way.depth].list);
    mem_free(way.levels);
    return exit_code;
}

int file_remove_below(struct file_job *job, const char *path, uint64_t ino)
{
    struct file_names list;
    int exit_code = EX_OK;
    int result = file_list(job, ino, &list);
    if (result < 0)
        return file_failed(job, "list", path, result);
    for (uint32_t i = 0; i < list.count && exit_code == EX_OK; i++) {
        const char *name = list.names[i];
        const struct client_place place = {ino, slice_of(name, strlen(name))};
        struct wire_attr attr;
        bool is_dir = false;
        result = rm_forced(job, ino, name, &is_dir, &attr);
        if (result == 0 && is_dir && file_begins_volume(job, attr.ino))
            result = -EBUSY;
        if (result < 0)
            exit_code = file_failed(job, "remove", file_join(path, name), result);
        else if (is_dir)
            exit_code = file_remove_tree(job, &place, file_join(path, name), attr.ino, true);
    }
    file_names_fini(&list);
    return exit_code;
}

static may_yield int rm_one(struct file_job *job, const char *path)
{
    uint64_t dir;
    struct slice slice;
    struct wire_attr attr;
    bool is_dir;
    int result = client_walk_parent(job->client, &job->cred, path, &dir, &slice);
    if (result < 0)
        return file_failed(job, "remove", path, result);
    const char *name = report_text("%.*s", (int)slice.bytes, (const char *)slice.data);
    result = rm_entry(job, dir, name, &is_dir, &attr);
    if (result == 0 && is_dir && !command_flag(job->line, "recursive"))
        return report_error(
            EX_USAGE, &(struct report){.what = report_text("cannot remove %s", path),
                                       .why = "it is a directory",
                                       .fix = "rm -r removes directories with all they hold"});
    if (result == 0 && is_dir && file_begins_volume(job, attr.ino))
        return report_error(
            EX_USAGE, &(struct report){.what = report_text("cannot remove %s", path),
                                       .why = "a volume begins there",
                                       .effect = "nothing of it was removed",
                                       .fix = "claudefs volume rm -r removes it with its files"});
    if (result < 0)
        return file_failed(job, "remove", path, result);
    const struct client_place place = {dir, slice};
    return is_dir ? file_remove_tree(job, &place, path, attr.ino, false) : EX_OK;
}

static may_yield int run_rm(struct file_job *job)
{
    return file_job_each(job, rm_one);
}

int command_rm(const struct command_line *line)
{
    return file_job_run(line, run_rm);
}

/* ---- mkdir ---------------------------------------------------------------------------------- */

static may_yield int make_dir(struct file_job *job, const char *path)
{
    struct client_place place;
    struct wire_attr attr;
    int result = client_walk_parent(job->client, &job->cred, path, &place.dir, &place.name);
    if (result < 0)
        return result;
    return client_mknod(job->client, &job->cred, &place, S_IFDIR | 0755, 0, &attr);
}

static may_yield int mkdir_one(struct file_job *job, const char *path)
{
    struct wire_attr attr;
    int result = 0;
    bool parents = command_flag(job->line, "parents");
    for (size_t end = 1; parents && path[end]; end++) {
        if (path[end] != '/' || path[end - 1] == '/')
            continue;
        result = make_dir(job, report_text("%.*s", (int)end, path));
        if (result < 0 && result != -EEXIST)
            return file_failed(job, "make", report_text("%.*s", (int)end, path), result);
    }
    result = make_dir(job, path);
    if (result == -EEXIST && parents &&
        client_walk(job->client, &job->cred, path, true, &attr) == 0 && S_ISDIR(attr.mode))
        result = 0;
    return result < 0 ? file_failed(job, "make", path, result) : EX_OK;
}

static may_yield int run_mkdir(struct file_job *job)
{
    return file_job_each(job, mkdir_one);
}

int command_mkdir(const struct command_line *line)
{
    return file_job_run(line, run_mkdir);
}
