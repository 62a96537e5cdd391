/* SPDX-License-Identifier: MIT */
/* claudefs import: copy a tree from a local directory or a bucket, while others still use it.
 *
 * Problem. An import may take days. It is interrupted, the source changes meanwhile, and strangers
 * have chosen the names in it. Often root runs it.
 *
 * Picture. A pass compares the source with the copy and repairs what differs. Passes repeat until
 * one finds nothing to do. Workers take names from the directory that was opened last, so the walk
 * is depth first and few directories are open. The worker that finishes a directory's last name
 * sets the directory's attributes.
 *
 * M1. The copy is the only state. A resumed import and a second pass are the same thing.
 * M2. A file gets its name when its bytes and attributes are durable. So a name with the source's
 *     size and time is a whole copy, also after a crash of the command or of the cluster.
 * M3. A copy has the time that the source had before it was read. So the next pass finds a change
 *     that happened during the read.
 * M4. Below the top, both sides go one checked name at a time and follow no symbolic link. So
 *     nothing outside the source is read, and nothing outside the target is written.
 * M5. Only --delete removes a name that the source lacks, and only after the source's directory was
 *     listed without an error.
 *
 * Memory: one piece for each job, the names of the open directories, and a row for each failure and
 * for each file whose other names are still to come. More limits are in docs/limits.md. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/hash.h"
#include "base/mem.h"
#include "cmd/import_internal.h"
#include "cmd/process.h"
#include "env/gather.h"

#define SCHEME "s3://"

enum { JOBS = 16, JOBS_MAX = 128, PASSES_MAX = 3, DEPTH_MAX = 1024 };

/* ---- names ---------------------------------------------------------------------------------- */

struct import_name *import_names_add(struct import_names *names, const char *text)
{
    if (names->count == names->room) {
        names->room = 2 * names->room + 16;
        names->all = mem_realloc(names->all, names->room * sizeof names->all[0]);
    }
    names->all[names->count] = (struct import_name){.text = mem_strdup(text)};
    return &names->all[names->count++];
}

/* Among equal texts, the name that will be imported comes first. */
static int compare_names(const void *left, const void *right)
{
    const struct import_name *a = left, *b = right;
    int order = strcmp(a->text, b->text);
    if (order == 0)
        order = a->has_nul - b->has_nul;
    return order ? order : b->is_dir - a->is_dir;
}

/* NULL, or why the name cannot be imported (M4). */
static const char *check_name(const struct import_dir *dir, const struct import_name *name)
{
    const char *text = name->text;
    if (!text[0] || strcmp(text, ".") == 0 || strcmp(text, "..") == 0)
        return "a part of a path cannot be empty, '.' or '..'";
    if (name->has_nul || strchr(text, '/'))
        return "a name cannot contain a NUL or a '/'";
    if (strcmp(text, META_SNAPSHOTS_NAME) == 0)
        return "this name is reserved for snapshots";
    if (name > dir->names.all && strcmp(text, name[-1].text) == 0)
        return "a directory has the same name";
    return dir->depth == DEPTH_MAX ? "the tree is too deep" : NULL;
}

/* ---- results -------------------------------------------------------------------------------- */

/* The source's path, without characters that a terminal would obey. */
static const char *shown(const struct import *import, const char *path)
{
    const char *top = import->job->line->arguments[0];
    char *text = mem_strdup(path[0] ? file_join(top, path + 1) : top); /* lives to the end */
    for (char *c = text; *c; c++) {
        if ((uint8_t)*c < ' ' || *c == '\x7f')
            *c = '?';
    }
    return text;
}

static void fail(struct import *import, const struct import_item *item, int error)
{
    if (import->stopped)
        return;
    int number = error_to_errno(error);
    bool cluster_fails =
        !item->why && (number == ENOSPC || number == EDQUOT || number == EROFS || number == EIO);
    import->stopped = !item->parent || import->source->is_down || cluster_fails;
    import->failure_count++;
    import->exit_code = report_exit_code(error);
    uint64_t hash = hash_bytes(item->path, strlen(item->path), (uint64_t)error);
    if (htable_first(&import->reported, hash))
        return;
    htable_insert(&import->reported, mem_alloc(sizeof(struct htable_node)), hash);
    (void)report_error(
        import->exit_code,
        &(struct report){.what = report_text("cannot import %s", shown(import, item->path)),
                         .where = item->why ? NULL
                                            : report_text("in the target, %s",
                                                          file_shown(import->job, import->target)),
                         .why = item->why ? item->why : error_text(error),
                         .effect = import->stopped ? "the import stops; the same command resumes it"
                                                   : NULL,
                         .fix = item->fix});
}

/* result: as of import_file. */
static void account(struct import *import, const struct import_item *item, int result)
{
    import->seen_count++;
    if (result > 0 || (result == -ESTALE && item->parent)) {
        import->change_count++;
        mem_free(import->changed_path);
        import->changed_path = mem_strdup(item->path);
    } else if (result < 0) {
        fail(import, item, result);
    }
    file_progress_show(&import->progress, false);
}

/* ---- directories ---------------------------------------------------------------------------- */

static may_yield int make_dir(struct import *import, const struct client_place *place,
                              struct import_dir *dir)
{
    uint32_t mode = import->source->is_posix ? S_IFDIR | 0700 : dir->item.attr.mode;
    dir->changed = true;
    return client_mknod(import->job->client, &import->job->cred, place, mode, 0, &dir->copy);
}

static may_yield int find_top(struct import *import, struct import_dir *dir)
{
    struct file_job *job = import->job;
    struct client_place place;
    if (dir->names.count == 0 && (import->deletes || !import->source->is_posix)) {
        dir->item.why = import->source->is_posix
                            ? "it is empty, and --delete would remove everything: is it mounted?"
                            : "no key begins with this prefix and a '/'";
        return -ENOENT;
    }
    int result = client_walk(job->client, &job->cred, import->target, true, &dir->copy);
    if (result != -ENOENT)
        return result == 0 && !S_ISDIR(dir->copy.mode) ? -ENOTDIR : result;
    result = client_walk_parent(job->client, &job->cred, import->target, &place.dir, &place.name);
    if (result == -ENOENT)
        dir->item.fix = "make the target's parent directory first";
    if (result == 0)
        result = make_dir(import, &place, dir);
    return result < 0 ? result : client_sync_inode(job->client, place.dir);
}

static may_yield int find_below(struct import *import, struct import_dir *dir)
{
    struct file_job *job = import->job;
    const char *name = dir->item.name->text;
    const struct client_place place = {dir->parent->copy.ino, slice_of(name, strlen(name))};
    int result = client_lookup(job->client, &job->cred, place.dir, place.name, &dir->copy);
    if (result == 0 && S_ISDIR(dir->copy.mode))
        return 0;
    if (result == 0)
        result = import_remove(import, dir->parent, name);
    else if (result == -ENOENT)
        result = import_unlock(import, dir->parent);
    return result < 0 ? result : make_dir(import, &place, dir);
}

/* List the source's directory, and find or make its copy. */
static may_yield int enter(struct import *import, struct import_dir *dir)
{
    int result = import->source->list(import->source, &dir->item, &dir->names);
    if (result < 0)
        return result;
    if (dir->names.count > 1)
        qsort(dir->names.all, dir->names.count, sizeof dir->names.all[0], compare_names);
    return dir->parent ? find_below(import, dir) : find_top(import, dir);
}

/* Count or remove the names that only the copy has (M5). */
static may_yield int prune(struct import *import, struct import_dir *dir)
{
    struct file_names copied = {0};
    int result = file_list(import->job, dir->copy.ino, &copied);
    size_t at = 0;
    for (uint32_t i = 0; i < copied.count && result >= 0; i++) {
        while (at < dir->names.count && strcmp(dir->names.all[at].text, copied.names[i]) < 0)
            at++;
        if (at < dir->names.count && strcmp(dir->names.all[at].text, copied.names[i]) == 0)
            continue;
        if (import->deletes)
            result = import_remove(import, dir, copied.names[i]);
        else
            import->extra_count++;
    }
    file_names_fini(&copied);
    return result;
}

/* Returns as import_file. */
static may_yield int leave(struct import *import, struct import_dir *dir)
{
    int pruned = prune(import, dir), result = 0;
    if (import->source->is_posix)
        result = import_attributes(import, &dir->item, dir->copy.ino);
    if (result == -EACCES && import_unlock(import, dir) == 0)
        result = import_attributes(import, &dir->item, dir->copy.ino);
    if (result < 0 || pruned < 0)
        return MIN(result, pruned);
    int synced = result || dir->changed ? client_sync_inode(import->job->client, dir->copy.ino) : 0;
    return synced < 0 ? synced : result || pruned;
}

/* ---- the walk ------------------------------------------------------------------------------- */

static may_yield void item_fini(struct import *import, struct import_item *item)
{
    if (item->fd >= 0)
        import->source->close(import->source, item);
    mem_free(item->path);
}

static may_yield void dir_free(struct import *import, struct import_dir *dir)
{
    for (size_t i = 0; i < dir->names.count; i++) {
        mem_free(dir->names.all[i].text);
        mem_free(dir->names.all[i].etag);
    }
    mem_free(dir->names.all);
    item_fini(import, &dir->item);
    mem_free(dir);
}

/* One name of dir is finished. That may finish dir, and those above it. */
static may_yield void finish_name(struct import *import, struct import_dir *dir)
{
    while (dir && --dir->pending_count == 0) {
        struct import_dir *parent = dir->parent;
        if (!import->stopped)
            account(import, &dir->item, leave(import, dir));
        dir_free(import, dir);
        dir = parent;
    }
}

/* Takes the item. */
static may_yield void visit_dir(struct import *import, struct import_dir *parent,
                                const struct import_item *item)
{
    struct import_dir *dir = mem_alloc(sizeof *dir);
    *dir = (struct import_dir){
        .item = *item, .parent = parent, .depth = parent ? parent->depth + 1 : 0};
    int result = enter(import, dir);
    if (result < 0) {
        account(import, &dir->item, result);
        dir_free(import, dir);
        finish_name(import, parent);
        return;
    }
    dir->pending_count = dir->names.count + 1; /* and this call, for an empty directory */
    if (dir->names.count > 0)
        list_push_front(&import->stack, &dir->link);
    finish_name(import, dir);
}

/* parent and name NULL: the top. */
static may_yield void visit(struct import *import, struct import_dir *parent,
                            const struct import_name *name)
{
    struct import_item item = {.name = name, .fd = -1};
    if (parent) {
        item.parent = &parent->item;
        item.path = mem_alloc(strlen(parent->item.path) + strlen(name->text) + 2);
        sprintf(item.path, "%s/%s", parent->item.path, name->text);
        item.why = check_name(parent, name);
    } else {
        item.path = mem_strdup("");
    }
    int result = item.why ? -EILSEQ : import->source->open(import->source, &item);
    if (result == 0 && S_ISDIR(item.attr.mode)) {
        visit_dir(import, parent, &item);
        return;
    }
    account(import, &item, result < 0 ? result : import_file(import, parent, &item));
    item_fini(import, &item);
    finish_name(import, parent);
}

static may_yield int work(void *context, uint32_t index)
{
    struct import *import = context;
    while (!list_empty(&import->stack) || import->busy_count > 0) {
        if (list_empty(&import->stack)) {
            (void)waitq_wait(&import->idle, 0);
            continue;
        }
        struct import_dir *dir = list_first(&import->stack, struct import_dir, link);
        const struct import_name *name = &dir->names.all[dir->next_index++];
        if (dir->next_index == dir->names.count)
            list_remove(&dir->link);
        import->busy_count++;
        if (import->stopped)
            finish_name(import, dir);
        else
            visit(import, dir, name);
        import->busy_count--;
        waitq_wake_all(&import->idle);
    }
    return 0;
}

/* For a table whose nodes each begin an allocation. */
static void empty_table(struct htable *table)
{
    uint64_t count;
    struct htable_node **nodes = htable_nodes(table, &count);
    for (uint64_t i = 0; i < count; i++)
        mem_free(nodes[i]);
    mem_free(nodes);
    htable_fini(table);
    htable_init(table);
}

static may_yield void run_pass(struct import *import, uint32_t number)
{
    import->seen_count = import->change_count = import->failure_count = import->extra_count = 0;
    file_progress_init(&import->progress);
    visit(import, NULL, NULL);
    (void)gather_each(import->jobs, (struct gather_width){"import", import->jobs}, work, import);
    empty_table(&import->links);
    file_progress_show(&import->progress, true);
    if (import->stopped)
        return;
    printf("pass %u: %" PRIu64 " names, %" PRIu64 " changed, %" PRIu64 " failed; copied %" PRIu64
           " files, %s, in %s\n",
           number, import->seen_count, import->change_count, import->failure_count,
           import->progress.files, report_bytes(import->progress.bytes),
           report_duration(process_now_ms() - import->progress.begin_ms));
    fflush(stdout);
}

/* Say how the copy differs from the source. Returns the exit code. */
static int conclude(const struct import *import)
{
    if (import->extra_count)
        printf("names that only the target has: %" PRIu64 " (--delete removes them)\n",
               import->extra_count);
    if (import->source->dropped)
        printf("extended attributes such as %s cannot be kept\n", import->source->dropped);
    if (import->source->is_posix && import->job->cred.uid != 0)
        printf("the copies are yours: only root keeps other owners\n");
    if (import->failure_count)
        return report_error(
            import->exit_code,
            &(struct report){.what = report_text("names that were not imported: %" PRIu64,
                                                 import->failure_count),
                             .fix = "remove the causes above and run the same command again"});
    if (import->change_count)
        return report_error(
            EX_TEMPFAIL,
            &(struct report){
                .what = "the source is still changing",
                .where = shown(import, import->changed_path),
                .effect = "the copy may lack the latest changes",
                .fix = "stop the programs that write there and run the same command again"});
    return EX_OK;
}

static may_yield int run_import(struct file_job *job)
{
    const char *from = job->line->arguments[0];
    uint64_t jobs = JOBS;
    if (!command_number(job->line, "jobs", 1, JOBS_MAX, &jobs))
        return EX_USAGE;
    struct import import = {.job = job,
                            .target = file_path(job, job->line->arguments[1]),
                            .jobs = (uint32_t)jobs,
                            .deletes = command_flag(job->line, "delete")};
    int exit_code = strncmp(from, SCHEME, strlen(SCHEME)) == 0
                        ? import_bucket_new(job, from + strlen(SCHEME), import.jobs, &import.source)
                        : import_local_new(job, from, import.jobs, &import.source);
    if (exit_code != EX_OK)
        return exit_code;
    session_announce(client_map(job->client), job->line);
    list_init(&import.stack);
    waitq_init(&import.idle);
    waitq_init(&import.piece_freed);
    htable_init(&import.links);
    htable_init(&import.reported);
    uint32_t pass = 0;
    do
        run_pass(&import, ++pass);
    while (pass < PASSES_MAX && import.change_count > 0 && !import.stopped);
    exit_code = import.stopped ? import.exit_code : conclude(&import);
    empty_table(&import.reported);
    mem_free(import.changed_path);
    import.source->free(import.source);
    return exit_code;
}

int command_import(const struct command_line *line)
{
    return file_path_run(line, run_import);
}
