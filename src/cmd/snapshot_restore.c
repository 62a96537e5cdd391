/* SPDX-License-Identifier: MIT */
/* claudefs snapshot restore: a volume, or something in it, becomes again what it was in a snapshot.
 *
 * Problem. A volume may have a million files, and a restore should cost what has changed. Files may
 * have moved, have got other names, or something else may have theirs now. And programs may have
 * them open, so what is still there has to stay the same inode.
 *
 * Way. Inodes have the same number in a snapshot and now. Servers know which of them have changed
 * (meta/changed.c). So of each changed directory, the names of then and of now are compared. That
 * gives two lists: names that are to go, and names that are missing.
 *
 *     1. take a snapshot of how it is now, so that all this can be undone
 *     2. move each name that is to go into a new directory, the *yard*
 *     3. give each missing name its inode again: from the yard if it still lives, or a new one
 *     4. remove the yard with all that is left in it
 *     5. give changed files their bytes and attributes again (restore_inode.c), then directories
 *
 * After step 2 no name is in the way of another one, and no directory is below one that has to come
 * below it. So the order of step 3 does not matter, but for directories that are made anew.
 *
 * Where a file is gone and another one of its kind has the name, as editors do it, that one
 * stays and gets the bytes. So a second restore finds nothing to do. It needs the same owner,
 * group, mode and ACL, because a user may have made it and may keep it open. What only the caller
 * can open stays, too: a stopped restore leaves such inodes. The same holds for directories.
 *
 * For a directory or file that is no volume, the tree is walked instead, then and now: what has
 * moved out of it stays where it is, and comes back as a copy. A path that the snapshot lacks is
 * refused, because the user has probably named the wrong one. But a snapshot of step 1 may lack a
 * path that its restore has brought back. With such a snapshot, the path is a name that is to go.
 *
 * Failures. It ends at the first error, and can be repeated: the yard is then one more name that is
 * to go. Who stops it (SIGINT) waits until step 4 is done. So a yard is left only by an error
 * there, or by SIGKILL. It is always in the volume's directory, where `claudefs snapshot ls` finds
 * it. A program that runs gets no other bytes: that is an error, too (ETXTBSY).
 *
 * Limits. Programs see ordinary changes, not all at once. Changed files are read as a whole, to
 * find out what differs. Volumes that were made inside since stay. If one of them has the name of
 * something that was there, or lies in a directory that is to go, nothing is restored. So it is if
 * it has begun in a directory that had names. A volume that was moved stays where it is. */
#include "cmd/snapshot_admin.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/mem.h"
#include "client/client_quota.h"
#include "client/client_volume.h"
#include "cmd/report.h"
#include "cmd/restore_inode.h"
#include "cmd/restore_internal.h"
#include "env/gather.h"
#include "env/linux.h"

#define UNDO_PREFIX "before-restore-"

static struct client_place place_at(uint64_t dir, const char *name)
{
    return (struct client_place){dir, slice_of(name, strlen(name))};
}

/* ---- names ----------------------------------------------------------------------------------- */

static may_yield int loosen(struct restore *restore, uint64_t ino)
{
    struct inode *inode = restore_find(restore, ino);
    int result = restore_loosen(restore->job, ino);
    if (result > 0 && inode)
        inode->changed = true; /* then chattr's flags come back, too */
    return MIN(result, 0);
}

/* All that names are taken from and given to, and what has them. */
static may_yield int loosen_all(struct restore *restore, const struct entries *entries)
{
    int result = 0;
    for (uint32_t i = 0; i < entries->count && result == 0; i++) {
        const struct entry *entry = &entries->all[i];
        const struct inode *inode = restore_find(restore, entry->ino);
        result = loosen(restore, entry->dir);
        if (result == 0 && (entries == &restore->extra || (inode && inode->is)))
            result = loosen(restore, entry->ino);
    }
    return result;
}

static may_yield int make_yard(struct restore *restore)
{
    struct file_job *job = restore->job;
    struct wire_attr attr;
    (void)snprintf(restore->yard_name, sizeof restore->yard_name, RESTORE_YARD "%llx",
                   (unsigned long long)env_entropy_u64());
    const struct client_place place = place_at(restore->volume, restore->yard_name);
    int result = client_getattr(job->client, &job->cred, restore->volume, &restore->around);
    if (result == 0)
        result = client_mknod(job->client, &job->cred, &place, S_IFDIR | 0700, 0, &attr);
    if (result < 0)
        return result;
    restore->yard = attr.ino;
    return client_set_project(job->client, &job->cred, attr.ino, 0); /* then all may come here */
}

/* What comes into a directory of a project has to be of that project. */
static may_yield int adopt(struct file_job *job, uint64_t ino, uint64_t dir)
{
    uint32_t project = 0;
    int result = client_project(job->client, &job->cred, dir, &project);
    return result < 0 ? result : client_set_project(job->client, &job->cred, ino, project);
}

static may_yield int move_back(struct restore *restore, const struct inode *inode,
                               const struct client_place *from, const struct client_place *to)
{
    struct file_job *job = restore->job;
    restore->moved++;
    int result = client_rename(job->client, &job->cred, from, to, 0);
    if (result == -EXDEV)
        result = adopt(job, inode->ino, to->dir);
    else
        return result;
    return result < 0 ? result : client_rename(job->client, &job->cred, from, to, 0);
}

static may_yield int link_back(struct restore *restore, uint64_t ino, const struct client_place *to)
{
    struct file_job *job = restore->job;
    struct wire_attr attr;
    restore->moved++;
    int result = client_link(job->client, &job->cred, ino, to, &attr);
    if (result == -EXDEV)
        result = adopt(job, ino, to->dir);
    else
        return result;
    return result < 0 ? result : client_link(job->client, &job->cred, ino, to, &attr);
}

static may_yield int take_away(void *context, uint32_t index)
{
    struct restore *restore = context;
    struct file_job *job = restore->job;
    const struct entry *entry = &restore->extra.all[index];
    struct inode *inode = restore_find(restore, entry->ino);
    const char *name = report_text("%u-%.200s", index, entry->name); /* so the trash has it */
    const struct client_place from = place_at(entry->dir, entry->name);
    const struct client_place to = place_at(restore->yard, name);
    int result = client_rename(job->client, &job->cred, &from, &to, 0);
    if (result == 0 && inode) {
        inode->dir = restore->yard;
        inode->name = name;
    }
    return result;
}

/* A directory has its name again. One that is made anew has all its names missing. */
static may_yield int place_dir(struct restore *restore, const struct entry *entry)
{
    struct file_job *job = restore->job;
    const struct client_place to = place_at(entry->dir, entry->name);
    struct inode *inode = restore_learn(restore, entry->ino, true);
    struct names names;
    inode->was = inode->changed = true;
    if (inode->is && inode->name) {
        const struct client_place from = place_at(inode->dir, inode->name);
        return move_back(restore, inode, &from, &to);
    }
    if (file_begins_volume(job, entry->ino))
        printf("%s: a volume that had this name has moved, and stays there (claudefs volume ls). "
               "An ordinary directory takes its place\n",
               report_safe(entry->name));
    inode->is = false;
    inode->made = true;
    uint32_t project = 0;
    int result = restore_make(job, restore_past(restore, entry->ino), &to, &inode->now);
    if (result == 0)
        result =
            client_project(job->client, &job->cred, restore_past(restore, entry->ino), &project);
    if (result == 0 && project != 0) /* else it stays in a project that has come since */
        result = client_set_project(job->client, &job->cred, inode->now, project);
    if (result == 0)
        result = names_list(job, restore_past(restore, entry->ino), &names);
    if (result < 0)
        return result;
    restore->made++;
    for (uint32_t i = 0; i < names.count; i++)
        restore_add(&restore->missing, inode->now, &names.all[i]);
    names_fini(&names);
    return 0;
}

/* The first name of a file that is gone makes it anew. Its other names are links, in a second
 * turn. */
static may_yield int place_file(void *context, uint32_t index)
{
    struct restore *restore = context;
    struct file_job *job = restore->job;
    struct entry *entry = &restore->missing.all[index];
    const struct client_place place = place_at(entry->dir, entry->name);
    struct inode *inode = restore_find(restore, entry->ino);
    if (entry->is_dir || entry->done || (!restore->links && !inode->is && inode->now != 0))
        return 0;
    entry->done = true;
    if (inode->is && inode->name) { /* it is in the yard; its other names are links */
        const struct client_place from = place_at(inode->dir, inode->name);
        inode->name = NULL;
        return move_back(restore, inode, &from, &place);
    }
    if (inode->is || restore->links)
        return link_back(restore, inode->is ? inode->ino : inode->now, &place);
    inode->now = UINT64_MAX; /* until it is made */
    inode->made = true;
    restore->made++;
    return restore_make(job, restore_past(restore, entry->ino), &place, &inode->now);
}

static may_yield int place_files(struct restore *restore)
{
    const struct gather_width width = {"restore-names", RESTORE_WIDTH};
    int result = 0;
    for (uint32_t i = 0; i < restore->missing.count; i++) {
        const struct entry *entry = &restore->missing.all[i];
        struct inode *inode = entry->is_dir ? NULL : restore_learn(restore, entry->ino, false);
        if (inode && !inode->was) { /* of a whole volume: not known, so it has not changed */
            inode->was = true;
            inode->is |= restore->whole;
        }
    }
    for (uint32_t turn = 0; turn < 2 && result == 0; turn++) {
        restore->links = turn == 1;
        result = gather_each(restore->missing.count, width, place_file, restore);
    }
    return result;
}

static may_yield int restore_names(struct restore *restore)
{
    const struct gather_width width = {"restore-yard", RESTORE_WIDTH};
    int result = loosen_all(restore, &restore->extra);
    if (result == 0)
        result = loosen_all(restore, &restore->missing);
    if (result == 0 && restore->extra.count > 0)
        result = make_yard(restore);
    if (result == 0)
        result = gather_each(restore->extra.count, width, take_away, restore);
    for (uint32_t i = 0; i < restore->missing.count && result == 0; i++) {
        const struct entry entry = restore->missing.all[i]; /* the list may grow */
        result = entry.is_dir ? place_dir(restore, &entry) : 0;
    }
    return result < 0 ? result : place_files(restore);
}

/* ---- inodes ---------------------------------------------------------------------------------- */

static may_yield int restore_one(struct restore *restore, const struct inode *inode)
{
    uint64_t now = inode->is ? inode->ino : inode->now;
    if (!inode->was || now == 0 || (inode->is && !inode->changed))
        return 0;
    if (inode->ino != restore->volume && file_begins_volume(restore->job, now))
        return 0;
    int result = restore_inode(restore->job, restore_past(restore, inode->ino), now);
    restore->changed += result > 0 && !inode->made;
    return MIN(result, 0);
}

static may_yield int restore_file(void *context, uint32_t index)
{
    struct restore *restore = context;
    const struct inode *inode = restore->inodes[index];
    if (restore->stopped)
        return -EINTR;
    return inode->is_dir ? 0 : restore_one(restore, inode);
}

/* Files that have grown since. Cut, they make room for those that were longer. */
static may_yield int shrink_file(void *context, uint32_t index)
{
    struct restore *restore = context;
    struct file_job *job = restore->job;
    const struct inode *inode = restore->inodes[index];
    struct wire_attr was, now;
    if (inode->is_dir || !inode->was || !inode->is || !inode->changed)
        return 0;
    int result = client_getattr(job->client, &job->cred, restore_past(restore, inode->ino), &was);
    if (result == 0)
        result = client_getattr(job->client, &job->cred, inode->ino, &now);
    if (result < 0 || !S_ISREG(now.mode) || now.size <= was.size)
        return result;
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = was.size};
    struct client_cred cred = job->cred;
    cred.access = META_WRITES | META_BY_PROGRAM | META_BY_OWNER;
    result = restore_loosen(job, inode->ino); /* restore_inode sets the flags again */
    return result < 0 ? result : client_setattr(job->client, &cred, inode->ino, &set, &now);
}

static may_yield int restore_files(struct restore *restore)
{
    const struct gather_width width = {"restore-inodes", RESTORE_WIDTH};
    int result = gather_each(restore->count, width, restore_file, restore);
    if (error_to_errno(result) != EDQUOT && error_to_errno(result) != ENOSPC)
        return result;
    result = gather_each(restore->count, width, shrink_file, restore);
    return result < 0 ? result : gather_each(restore->count, width, restore_file, restore);
}

static may_yield int restore_dir(void *context, uint32_t index)
{
    struct restore *restore = context;
    const struct inode *inode = restore->inodes[index];
    return inode->is_dir ? restore_one(restore, inode) : 0;
}

/* Reports by itself if something cannot be removed. */
static may_yield int remove_yard(struct restore *restore, int *ret_exit_code)
{
    struct file_job *job = restore->job;
    const struct client_place place = place_at(restore->volume, restore->yard_name);
    const struct client_setattr times = {.valid = META_SET_ATIME | META_SET_MTIME,
                                         .atime = restore->around.atime,
                                         .mtime = restore->around.mtime};
    struct wire_attr attr;
    if (restore->yard == 0)
        return 0;
    *ret_exit_code = file_remove_tree(job, &place, file_join(restore->root, restore->yard_name),
                                      restore->yard, true);
    restore->yard = *ret_exit_code == EX_OK ? 0 : restore->yard;
    if (!restore->whole) /* what is around the part stays as it is */
        return client_setattr(job->client, &job->cred, restore->volume, &times, &attr);
    restore_learn(restore, restore->volume, true)->changed = true;
    return 0;
}

/* Steps 2 to 4. The directory that holds a part is not restored. So it gets back the flags of
 * chattr that it has now, also after an error. */
static may_yield int order_names(struct restore *restore, int *ret_exit_code)
{
    struct file_job *job = restore->job;
    struct wire_attr holder = {0};
    int result =
        restore->whole ? 0 : client_getattr(job->client, &job->cred, restore->holder, &holder);
    if (result < 0)
        return result;
    result = restore_names(restore);
    if (result == 0)
        result = remove_yard(restore, ret_exit_code);
    const uint32_t fixed = holder.flags & ATTR_FIXED;
    const bool loosened = fixed && restore->extra.count + restore->missing.count > 0;
    const int closed = loosened ? client_protect(job->client, &job->cred, holder.ino, fixed) : 0;
    return result < 0 ? result : closed;
}

static may_yield int run_restore(struct restore *restore, int *ret_exit_code)
{
    const struct gather_width width = {"restore-inodes", RESTORE_WIDTH};
    int result = restore_compare(restore);
    if (result == 0 && restore->stopped)
        result = -EINTR;
    restore->begun = result == 0;
    if (result == 0)
        result = order_names(restore, ret_exit_code);
    if (result == 0)
        result = restore_files(restore);
    return result < 0 ? result : gather_each(restore->count, width, restore_dir, restore);
}

/* ---- where ----------------------------------------------------------------------------------- */

/* What a path of the volume was in the snapshot. */
static may_yield int find_past(const struct restore *restore, const char *below,
                               struct past_id *ret_id)
{
    struct file_job *job = restore->job;
    const char *list = file_join(restore->root, META_SNAPSHOTS_NAME);
    const char *path = file_join(list, restore->snapshot);
    struct wire_attr attr;
    int result = client_walk(job->client, &job->cred, path, true, &attr);
    if (result == 0 && *below)
        result = client_walk(job->client, &job->cred, file_join(path, below), false, &attr);
    if (result == 0 && !client_past_find(job->client, attr.ino, ret_id))
        result = -ESTALE;
    return result;
}

/* Which volume, and where in it. */
static may_yield int find_place(struct restore *restore, const struct wire_attr *now)
{
    struct file_job *job = restore->job;
    char root[PATH_ROOM], path[PATH_ROOM] = "/";
    struct client_place place = {0};
    struct wire_attr dir = *now;
    int result = 0;
    if (!restore->whole)
        result =
            client_walk_parent(job->client, &job->cred, restore->path, &place.dir, &place.name);
    if (result == 0 && !restore->whole)
        result = client_getattr(job->client, &job->cred, place.dir, &dir);
    if (result == 0 && !restore->whole)
        result = client_path(job->client, &job->cred, place.dir, path, sizeof path);
    if (result < 0)
        return result == -ENOENT ? -ENOTDIR : result;
    restore->volume = map_view_volume(map_client_view(client_map(job->client)), dir.volume)->root;
    result = client_path(job->client, &job->cred, restore->volume, root, sizeof root);
    restore->root = report_text("%s", root);
    if (result < 0 || restore->whole)
        return result;
    const char *below = path + (strcmp(root, "/") == 0 ? 0 : strlen(root));
    const char *name = report_text("%.*s", (int)place.name.bytes, (const char *)place.name.data);
    below += *below == '/';
    restore->below = *below ? file_join(below, name) : name;
    restore->holder = place.dir;
    return 0;
}

/* A part of a volume: what its name meant, and means now. */
static may_yield int find_part(struct restore *restore, const struct wire_attr *now)
{
    struct file_job *job = restore->job;
    const bool is_dir = S_ISDIR(now->mode);
    char *name = mem_alloc(strlen(restore->below) + 1);
    struct past_id id;
    struct wire_attr was;
    memcpy(name, file_base(restore->below), strlen(file_base(restore->below)) + 1);
    const struct name other = {name, now->ino, is_dir};
    int result = find_past(restore, restore->below, &id);
    if (result == -ENOENT && strncmp(restore->snapshot, UNDO_PREFIX, strlen(UNDO_PREFIX)) == 0) {
        if (now->ino != 0)
            restore_add(&restore->extra, restore->holder, &other);
        return 0;
    }
    if (result == 0)
        result = client_getattr(job->client, &job->cred, restore_past(restore, id.ino), &was);
    if (result < 0)
        return result;
    const struct name then = {name, id.ino, S_ISDIR(was.mode)};
    restore_learn(restore, id.ino, then.is_dir)->was = true;
    if (now->ino != 0)
        restore_learn(restore, now->ino, is_dir)->is = true;
    if (then.is_dir)
        result = restore_walk(restore, id.ino, true);
    if (result == 0 && is_dir)
        result = restore_walk(restore, now->ino, false);
    if (result < 0 || now->ino == id.ino)
        return result;
    if (now->ino != 0)
        return restore_match(restore, restore->holder, &then, &other);
    restore_add(&restore->missing, restore->holder, &then);
    return 0;
}

static may_yield int find_scope(struct restore *restore)
{
    struct file_job *job = restore->job;
    struct wire_attr now = {0};
    int result = client_walk(job->client, &job->cred, restore->path, false, &now);
    if (result < 0 && result != -ENOENT)
        return result;
    if (result < 0)
        now = (struct wire_attr){0};
    const struct map_volume *volume =
        map_view_volume_at(map_client_view(client_map(job->client)), now.ino);
    restore->whole = volume && volume->id == now.volume; /* else it is being made, or removed */
    result = find_place(restore, &now);
    if (result == 0)
        result = find_past(restore, "", &restore->past);
    if (result < 0 || !restore->whole)
        return result < 0 ? result : find_part(restore, &now);
    struct inode *top = restore_learn(restore, restore->volume, true);
    top->was = top->is = true;
    return 0;
}

/* ---- the command ----------------------------------------------------------------------------- */

static may_yield const char *not_there(const struct restore *restore)
{
    const char *list = file_join(restore->root ? restore->root : "/", META_SNAPSHOTS_NAME);
    struct wire_attr attr;
    int result = client_walk(restore->job->client, &restore->job->cred,
                             file_join(list, restore->snapshot), true, &attr);
    return report_text(result < 0 ? "the volume has no snapshot %s"
                                  : "it is not in the snapshot %s",
                       restore->snapshot);
}

/* Before anything was changed. */
static may_yield int refused(const struct restore *restore, int result)
{
    const char *why =
        result == -ENOENT    ? not_there(restore)
        : result == -ENOTDIR ? "the directory that it was in is not there"
        : result == -EINTR   ? "it was stopped"
        : result == -EBUSY
            ? report_text("a volume that was made since is in the way: %s", restore->border)
            : file_why(restore->job, restore->path, result);
    return report_error(
        report_exit_code(result),
        &(struct report){.what = "cannot restore",
                         .where = file_shown(restore->job, restore->path),
                         .why = why,
                         .effect = "nothing was changed",
                         .fix =
                             result == -ENOENT ? "claudefs snapshot ls PATH shows those of a volume"
                             : result == -ENOTDIR ? "restore that one"
                             : result == -EBUSY ? "claudefs volume ls shows its path: move it away"
                                                : NULL});
}

static may_yield int failed(const struct restore *restore, int result, const char *undo)
{
    const char *left =
        restore->yard
            ? report_text(", and what was made since is in %s",
                          file_shown(restore->job, file_join(restore->root, restore->yard_name)))
            : "";
    const char *path = file_shown(restore->job, restore->path);
    return report_error(
        report_exit_code(result),
        &(struct report){
            .what = "cannot restore all",
            .where = path,
            .why =
                result == -EINTR ? "it was stopped" : file_why(restore->job, restore->path, result),
            .effect = report_text("some of it is as it was%s", left),
            .fix = report_text("%srepeat it, or go back: claudefs snapshot restore %s %s",
                               error_to_errno(result) == ENOSPC   ? "make room, and "
                               : error_to_errno(result) == EDQUOT ? "raise the limit, and "
                                                                  : "",
                               path, undo)});
}

static void tell(const struct restore *restore, const char *undo)
{
    const char *path = file_shown(restore->job, restore->path);
    if (!undo) {
        printf("%s: nothing to do\n", path);
        return;
    }
    printf("%s is as it was in %s: %u made again, %u moved or linked, %u changed, %u names taken "
           "away\nto undo this: claudefs snapshot restore %s %s\n",
           path, restore->snapshot, restore->made, restore->moved, restore->changed,
           restore->extra.count, path, undo);
}

static void name_undo(char undo[RESTORE_NAME])
{
    const uint64_t now_ns = env_wall_ns();
    const time_t now = (time_t)(now_ns / NS_PER_S);
    struct tm utc;
    size_t bytes =
        strftime(undo, RESTORE_NAME, UNDO_PREFIX "%Y-%m-%dT%H:%M:%S", gmtime_r(&now, &utc));
    (void)snprintf(undo + bytes, RESTORE_NAME - bytes, ".%03u",
                   (uint32_t)(now_ns % NS_PER_S / NS_PER_MS));
}

/* Names are put in order first. Who cannot wait for that asks again. */
static void on_stop(void *context, int signo)
{
    struct restore *restore = context;
    if (restore->stopped)
        _exit(128 + signo);
    restore->stopped = true;
    fprintf(stderr, "claudefs: stops as soon as all names are in order\n");
}

static may_yield int act_restore(struct file_job *job)
{
    struct restore restore = {
        .job = job,
        .path = file_first_path(job),
        .snapshot = job->line->arguments[1],
        .below = "",
    };
    char undo[RESTORE_NAME];
    uint32_t silent = 0;
    int exit_code = EX_OK;
    htable_init(&restore.table);
    int result = find_scope(&restore);
    if (result == 0 && command_flag(job->line, "dry-run"))
        return snapshot_show_changes(job, restore.root, restore.snapshot, NULL, restore.below);
    if (result == 0 &&
        map_view_retains(map_client_view(client_map(job->client)), restore.past.volume))
        result = -EPERM;
    const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    for (uint32_t i = 0; i < ARRAY_COUNT(signals) && result == 0; i++)
        result = linux_reactor_on_signal(reactor_self(), signals[i], on_stop, &restore);
    if (result < 0)
        return refused(&restore, result);
    session_announce(client_map(job->client), job->line);
    name_undo(undo);
    const struct client_place list = place_at(restore.volume, undo);
    result = client_snapshot(job->client, &job->cred, &list, true, &silent);
    if (result < 0)
        return snapshot_failed(job, "cannot take a snapshot before the restore", restore.path,
                               result);
    if (silent > 0)
        printf("%u mounts did not answer: what their programs wrote last is undone for good\n",
               silent);
    result = run_restore(&restore, &exit_code);
    if (result < 0 && !restore.begun) {
        if (client_snapshot(job->client, &job->cred, &list, false, &silent) < 0)
            printf("a snapshot %s is left, and of no use\n", undo);
        return refused(&restore, result);
    }
    if (result < 0)
        return failed(&restore, result, undo);
    bool changed = restore.made + restore.moved + restore.changed + restore.extra.count > 0;
    if (!changed) /* nobody needs it */
        result = client_snapshot(job->client, &job->cred, &list, false, &silent);
    if (result < 0)
        return snapshot_failed(job, "cannot remove the snapshot",
                               file_join(file_join(restore.root, META_SNAPSHOTS_NAME), undo),
                               result);
    const int synced = file_job_sync(job, restore.path);
    if (synced != EX_OK)
        return synced;
    tell(&restore, changed ? undo : NULL);
    return exit_code;
}

int command_snapshot_restore(const struct command_line *line)
{
    return file_path_run(line, act_restore);
}
