/* SPDX-License-Identifier: MIT */
/* claudefs conflict restore (theory in conflict.c).
 *
 * Winner and loser change places, so nothing is lost, and a second restore undoes the first.
 *
 * A file or directory is exchanged in one rename. Attributes take three steps: those of the winner
 * are saved in a new file, the inode gets those of the loser, and the new file replaces the kept
 * one. A restore that was interrupted finds the saved file, and goes on with it.
 *
 * Attributes go to the inode of the report, wherever it is now. They never go by path: a user could
 * put his own program there, and have root give it another owner and a set-id bit. */
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "cmd/conflict_internal.h"
#include "cmd/report.h"
#include "cmd/restore_inode.h"
#include "cmd/site_admin.h"
#include "cmd/volume_setting.h"

/* ---- attributes ------------------------------------------------------------------------------ */

/* The extended attributes that `to` is to have: those of `from` that the conflict is about, and its
 * own other ones. */
struct blend {
    struct restore_xattrs base;
    struct file_job *job;
    enum site_conflict kind;
    uint64_t from;
    uint64_t to;
};

/* A file cannot keep the default list of a directory, so that list stays. */
static uint64_t source_of(const struct blend *blend, const char *name)
{
    const enum site_conflict its =
        strcmp(name, META_ACL_ACCESS) == 0 ? SITE_CONFLICT_RIGHTS : SITE_CONFLICT_XATTRS;
    return its == blend->kind && strcmp(name, META_ACL_DEFAULT) != 0 ? blend->from : blend->to;
}

/* Append the names that come from this inode. */
static may_yield int add_names(const struct blend *blend, uint64_t ino, struct client_bytes *names)
{
    char *all = (char *)names->data + names->bytes;
    struct client_bytes its = {.data = all, .room = names->room - names->bytes};
    int result =
        its.room ? client_listxattr(blend->job->client, &blend->job->cred, ino, &its) : -ERANGE;
    for (uint32_t at = 0, bytes; result == 0 && at < its.bytes; at += bytes) {
        bytes = (uint32_t)strlen(all + at) + 1;
        if (source_of(blend, all + at) != ino)
            continue;
        memmove((char *)names->data + names->bytes, all + at, bytes);
        names->bytes += bytes;
    }
    return result;
}

static may_yield int get_blended(struct restore_xattrs *base, const char *name,
                                 struct client_bytes *value)
{
    const struct blend *blend = container_of(base, struct blend, base);
    if (name)
        return client_getxattr(blend->job->client, &blend->job->cred, source_of(blend, name),
                               slice_of(name, strlen(name)), value);
    value->bytes = 0;
    int result = add_names(blend, blend->from, value);
    return result < 0 ? result : add_names(blend, blend->to, value);
}

/* Only those that a conflict of this kind is about. */
static may_yield int copy_attributes(struct file_job *job, enum site_conflict kind, uint64_t from,
                                     uint64_t to)
{
    struct blend blend = {{get_blended}, job, kind, from, to};
    struct wire_attr source, wanted;
    int result = client_getattr(job->client, &job->cred, from, &source);
    if (result == 0)
        result = client_getattr(job->client, &job->cred, to, &wanted);
    if (result < 0)
        return result;
    if (kind == SITE_CONFLICT_TIMES) {
        const struct client_setattr set = {
            .valid = META_SET_ATIME | META_SET_MTIME, .atime = source.atime, .mtime = source.mtime};
        return client_setattr(job->client, &job->cred, to, &set, &wanted);
    }
    if (kind == SITE_CONFLICT_RIGHTS) {
        wanted.mode = (wanted.mode & S_IFMT) | (source.mode & 07777);
        wanted.uid = source.uid;
        wanted.gid = source.gid;
    }
    result = restore_attributes(job, &wanted, &blend.base, to);
    return MIN(result, 0);
}

/* The file gets its name when it is complete. */
static may_yield int save_winner(struct file_job *job, const struct conflict *conflict,
                                 const struct client_place *saved)
{
    struct client_file *file;
    struct wire_attr attr;
    int result = client_tmpfile(job->client, &job->cred, saved->dir, 0600, &file);
    if (result < 0)
        return result;
    const uint64_t ino = client_file_ino(file);
    result = copy_attributes(job, conflict->report.kind, conflict->report.ino, ino);
    if (result == 0)
        result = client_link(job->client, &job->cred, ino, saved, &attr);
    if (result == 0)
        result = client_sync_inode(job->client, saved->dir);
    (void)client_release(file); /* it has no bytes */
    return result == -EEXIST ? 0 : result;
}

static may_yield int swap_attributes(struct file_job *job, const struct conflict *conflict,
                                     const struct client_place *kept, uint64_t loser)
{
    const char *name = report_text("%s" CONFLICT_SAVED_SUFFIX, conflict->id);
    const struct client_place saved = {conflict->day, slice_of(name, strlen(name))};
    int result = save_winner(job, conflict, &saved);
    if (result == 0)
        result = copy_attributes(job, conflict->report.kind, loser, conflict->report.ino);
    if (result == 0)
        result = client_sync_inode(job->client, conflict->report.ino);
    if (result == 0)
        result = client_rename(job->client, &job->cred, &saved, kept, 0);
    return result;
}

/* ---- files and directories ------------------------------------------------------------------- */

/* 1: the winner is kept now; 0: nothing had that name. */
static may_yield int swap_places(struct file_job *job, const struct conflict *conflict,
                                 const struct client_place *kept)
{
    struct client_place place;
    int result = conflict_place(job, conflict, &place);
    if (result == 0)
        result = client_rename(job->client, &job->cred, kept, &place, META_RENAME_NOREPLACE);
    if (result != -EEXIST)
        return result;
    result = client_rename(job->client, &job->cred, kept, &place, META_RENAME_EXCHANGE);
    return result < 0 ? result : 1;
}

static may_yield int move_to(struct file_job *job, const struct client_place *kept,
                             const char *path)
{
    struct client_place place;
    int result = client_walk_parent(job->client, &job->cred, path, &place.dir, &place.name);
    return result < 0 ? result
                      : client_rename(job->client, &job->cred, kept, &place, META_RENAME_NOREPLACE);
}

/* ---- the report ------------------------------------------------------------------------------ */

/* C6. The bytes are the same, so two sites that both do this make no conflict. */
static may_yield int renew_report(struct file_job *job, const struct conflict *conflict)
{
    struct client_cred cred = job->cred;
    struct client_file *file;
    cred.access = META_WRITES;
    int result = client_open(job->client, &cred, conflict->ino, &file);
    if (result < 0)
        return result;
    struct buf *text = buf_new(SITE_REPORT_MAX);
    const uint32_t bytes = site_report_print(&conflict->report, (char *)text->data);
    result = client_write(file, 0, (struct buf_slice){text, 0, bytes});
    buf_put(text);
    if (result >= 0)
        result = client_fsync(file);
    const int closed = client_release(file);
    return result < 0 ? result : closed;
}

/* When what is kept now was last written, if that was after the report was made; else NULL. */
static may_yield const char *changed_since(struct file_job *job, const struct conflict *conflict,
                                           const struct client_place *kept)
{
    struct wire_attr report, attr;
    if (client_getattr(job->client, &job->cred, conflict->ino, &report) < 0 ||
        client_lookup(job->client, &job->cred, kept->dir, kept->name, &attr) < 0 ||
        attr.mtime.ns <= report.btime.ns)
        return NULL;
    return volume_date_text((uint64_t)file_time_split(attr.mtime).tv_sec);
}

/* ---- the command ----------------------------------------------------------------------------- */

static int refuse(const struct conflict *conflict, const char *why, const char *fix)
{
    return report_error(EX_USAGE, &(struct report){.what = "cannot restore the loser",
                                                   .where = conflict->id,
                                                   .why = why,
                                                   .effect = "all is as it was",
                                                   .fix = fix});
}

static const char *fix_of(int result, bool itself)
{
    if (!itself)
        return result == -ESTALE ? "the file is gone: drop the conflict" : "repeat this";
    if (result == -EXDEV)
        return "name a path in the same volume and project with --to, and copy it from there";
    return "name a free path in a directory that is there with --to";
}

static void tell(const struct file_job *job, const struct conflict *conflict, const char *path,
                 bool swapped, const char *changed)
{
    const char *kept = swapped ? conflict_kept_path(conflict) : NULL;
    if (command_flag(job->line, "json")) {
        report_json(json_pack("{s:s, s:o, s:o, s:s?}", "id", conflict->id, "path",
                              report_json_text(path), "kept_path", report_json_text(kept),
                              "changed_since", changed));
        return;
    }
    printf("%s: restored\n", report_safe(file_shown(job, path)));
    if (swapped)
        printf("what was there is kept at %s; the same command swaps the two again\n",
               report_safe(kept));
    if (changed)
        printf("warning: what was there was changed after the conflict, at %s. A drop deletes that "
               "work\n",
               changed);
    printf("when all is well: claudefs conflict drop %s\n", conflict->id);
}

static may_yield int restore(struct file_job *job, const struct conflict *conflict, const char *to)
{
    const struct site_conflict_row *row = site_conflict_row(conflict->report.kind);
    const bool itself = row->kept == SITE_KEPT_ITSELF;
    const char *path = to ? file_path(job, to) : conflict_path(conflict);
    struct client_place kept;
    struct wire_attr loser;
    if (row->kept == SITE_KEPT_NOTHING)
        return refuse(conflict, "nothing was lost, so nothing is kept",
                      "claudefs conflict show says what has happened");
    if (to && !itself)
        return refuse(conflict, "only attributes are kept", "leave out --to");
    if (!to && itself && strncmp(conflict->report.path, "/.../", 5) == 0)
        return refuse(conflict, "its path was too long for the report", "name one with --to");
    const int exit_code = conflict_check_writable(job, conflict, "cannot restore the loser");
    if (exit_code != EX_OK)
        return exit_code;
    int result = conflict_kept_place(job, conflict, &kept);
    if (result == 0)
        result = client_lookup(job->client, &job->cred, kept.dir, kept.name, &loser);
    if (result < 0)
        return conflict_failed(job, "cannot find the loser", conflict_kept_path(conflict), result,
                               "it was restored already, or is still on its way from the other "
                               "site: claudefs site status");
    result = renew_report(job, conflict);
    if (result < 0)
        return conflict_failed(job, "cannot restore the loser", path, result, "repeat this");
    result = !itself ? swap_attributes(job, conflict, &kept, loser.ino)
             : to    ? move_to(job, &kept, path)
                     : swap_places(job, conflict, &kept);
    if (result < 0)
        return conflict_failed(job, "cannot restore the loser", path, result,
                               fix_of(result, itself));
    const int synced = file_job_sync(job, path);
    if (synced != EX_OK)
        return synced;
    tell(job, conflict, path, !itself || result == 1,
         itself && result == 1 ? changed_since(job, conflict, &kept) : NULL);
    return EX_OK;
}

static may_yield int act_restore(struct file_job *job)
{
    const char *to = command_value(job->line, "to");
    struct conflict conflict;
    int exit_code = to ? file_find_mount(to, &job->mount) : EX_OK;
    if (exit_code == EX_OK && job->mount.place)
        exit_code = file_enter_mount(job);
    if (exit_code == EX_OK)
        exit_code = conflict_find(job, job->line->arguments[0], &conflict);
    if (exit_code != EX_OK)
        return exit_code;
    session_announce(client_map(job->client), job->line);
    return restore(job, &conflict, to);
}

int command_conflict_restore(const struct command_line *line)
{
    return file_job_run(line, act_restore);
}
