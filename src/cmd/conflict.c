/* SPDX-License-Identifier: MIT */
/* claudefs conflict ls, show and drop (the layout is in site/report.h).
 *
 * Problem. These commands act as root on paths that any user of either site has chosen. A user who
 * may write to the directory of a volume can also make a .conflicts of his own there.
 *
 * Invariants.
 * C1. A report counts only if a site has made it. Its inode number says so, and no user chooses
 *     that. claudefs status counts the same files.
 * C2. The same holds for .conflicts. One that others than root can change is refused: they could
 *     put anything in a loser's place.
 * C3. No path of a report is walked through a symbolic link.
 * C4. Paths reach a terminal through report_safe.
 * C5. drop removes the report last. So nothing is kept without one, and drop can be repeated.
 * C6. restore writes the report anew, first. The age of a conflict is that of this write: what is
 *     kept now may be today's work. And a write outlives a drop on the other site, as what is kept
 *     does.
 *
 * The key decides who may do all this, not the local user: servers refuse a key that squashes root.
 *
 * Not here: restore (conflict_restore.c). */
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/errors.h"
#include "cmd/conflict_internal.h"
#include "cmd/dir_names.h"
#include "cmd/report.h"
#include "cmd/site_admin.h"
#include "cmd/volume_setting.h"
#include "format/wire_feed.h"
#include "map/rights.h"
#include "map/site.h"
#include "site/admin.h"

enum { PATH_ROOM = 4096 };

static struct slice name_of(const char *text)
{
    return slice_of(text, strlen(text));
}

int conflict_failed(struct file_job *job, const char *what, const char *path, int result,
                    const char *fix)
{
    if (result == -EROFS)
        fix = "if only the other site changes this volume, do it there";
    if (result == -EACCES)
        fix = "use a key that does not squash root";
    return report_error(report_exit_code(result),
                        &(struct report){.what = what,
                                         .where = report_safe(path),
                                         .why = file_why(job, path, result),
                                         .fix = fix});
}

int conflict_check_writable(struct file_job *job, const struct conflict *conflict, const char *what)
{
    const struct map_view *view = map_client_view(client_map(job->client));
    const struct map_volume *volume = map_view_volume_at(view, conflict->root);
    if (!volume || !map_view_receives(view, volume->id))
        return EX_OK;
    return report_error(
        EX_NOPERM,
        &(struct report){.what = what,
                         .where = conflict->id,
                         .why = report_text("only the other site changes the volume %s (send=in)",
                                            report_safe(conflict->volume)),
                         .fix = "run this on the other site; this one follows"});
}

/* ---- paths ----------------------------------------------------------------------------------- */

static const char *day_path(const struct conflict *conflict)
{
    return file_join(file_join(conflict->volume, SITE_CONFLICTS_NAME), conflict->date);
}

/* The report's path, as the end of a longer one. */
static const char *path_below(const struct conflict *conflict)
{
    return conflict->report.path[1] ? conflict->report.path : "";
}

const char *conflict_path(const struct conflict *conflict)
{
    const char *below = path_below(conflict);
    return below[0] ? file_join(conflict->volume, below + 1) : conflict->volume;
}

const char *conflict_kept_path(const struct conflict *conflict)
{
    return report_text("%s/%s%s", day_path(conflict), conflict->id, path_below(conflict));
}

/* C3. The name points into path. */
static may_yield int walk(struct file_job *job, uint64_t dir, const char *path,
                          struct client_place *ret_place)
{
    for (const char *slash; (slash = strchr(path, '/')); path = slash + 1) {
        struct wire_attr attr;
        int result = client_lookup(job->client, &job->cred, dir,
                                   slice_of(path, (size_t)(slash - path)), &attr);
        if (result < 0 || !S_ISDIR(attr.mode))
            return result < 0 ? result : -ENOTDIR;
        dir = attr.ino;
    }
    *ret_place = (struct client_place){dir, name_of(path)};
    return 0;
}

int conflict_place(struct file_job *job, const struct conflict *conflict,
                   struct client_place *ret_place)
{
    return walk(job, conflict->root, conflict->report.path + 1, ret_place);
}

int conflict_kept_place(struct file_job *job, const struct conflict *conflict,
                        struct client_place *ret_place)
{
    return walk(job, conflict->day, report_text("%s%s", conflict->id, path_below(conflict)),
                ret_place);
}

/* ---- all conflicts --------------------------------------------------------------------------- */

/* A failure is reported, and the search goes on. */
struct search {
    struct file_job *job;
    const char *id;                                                                /* NULL: all */
    may_yield int (*each)(struct search *search, const struct conflict *conflict); /* exit code */
    void *context;
    uint64_t count;
    int exit_code; /* of the first failure */
};

static void note(struct search *search, int exit_code)
{
    search->exit_code = search->exit_code == EX_OK ? exit_code : search->exit_code;
}

/* What is gone was dropped meanwhile, perhaps on the other site. */
static may_yield void note_unread(struct search *search, const char *path, int result)
{
    if (result < 0 && result != -ENOENT && result != -ESTALE)
        note(search, conflict_failed(search->job, "cannot read conflicts", path, result, NULL));
}

static may_yield int read_report(struct file_job *job, uint64_t ino, struct site_report *ret_report)
{
    struct client_cred cred = job->cred;
    struct client_file *file;
    struct client_data data;
    char text[SITE_REPORT_MAX];
    cred.access = META_READS;
    int result = client_open(job->client, &cred, ino, &file);
    if (result < 0)
        return result;
    result = client_read(file, 0, sizeof text, &data);
    (void)client_release(file); /* only read */
    if (result < 0)
        return result;
    const struct slice bytes = slice_of(text, data.bytes);
    client_data_copy(&data, text);
    client_data_fini(&data);
    return site_report_parse(bytes, ret_report);
}

static bool is_report(const struct name *name)
{
    return ino_site(name->ino) == INO_SITE_REPORT && /* C1 */
           strspn(name->text, "0123456789abcdef") == SITE_ID_BYTES - 1 &&
           strcmp(name->text + SITE_ID_BYTES - 1, SITE_REPORT_SUFFIX) == 0;
}

static may_yield void search_day(struct search *search, struct conflict *conflict)
{
    struct names names;
    note_unread(search, day_path(conflict), names_list(search->job, conflict->day, &names));
    for (uint32_t i = 0; i < names.count; i++) {
        const struct name *name = &names.all[i];
        if (!is_report(name))
            continue;
        snprintf(conflict->id, sizeof conflict->id, "%.*s", SITE_ID_BYTES - 1, name->text);
        if (search->id && strcmp(search->id, conflict->id) != 0)
            continue;
        conflict->ino = name->ino;
        int result = read_report(search->job, name->ino, &conflict->report);
        if (result == 0)
            note(search, search->each(search, conflict));
        else
            note_unread(search, file_join(day_path(conflict), name->text), result);
    }
    names_fini(&names);
}

static may_yield void search_volume(struct search *search, uint64_t root)
{
    struct file_job *job = search->job;
    char volume[PATH_ROOM] = "";
    struct wire_attr top;
    struct names days = {0};
    int result = client_lookup(job->client, &job->cred, root, name_of(SITE_CONFLICTS_NAME), &top);
    if (result == 0 && ino_site(top.ino) != INO_SITE_KEPT)
        return;
    if (result == 0)
        result = client_path(job->client, &job->cred, root, volume, sizeof volume);
    const char *path = volume[0] ? file_join(volume, SITE_CONFLICTS_NAME) : SITE_CONFLICTS_NAME;
    if (result == 0 && (top.uid != 0 || (top.mode & 022))) /* C2 */
        note(search, report_error(EX_NOPERM,
                                  &(struct report){
                                      .what = "this is not searched for conflicts",
                                      .where = report_safe(path),
                                      .why = "others than root can change it",
                                      .fix = "look at it; then give it to root, with mode 0700"}));
    else if (result == 0)
        result = names_list(job, top.ino, &days);
    note_unread(search, path, result);
    for (uint32_t i = 0; i < days.count; i++) {
        struct conflict conflict = {.root = root,
                                    .volume = report_text("%s", volume),
                                    .top = top.ino,
                                    .day = days.all[i].ino,
                                    .date = report_text("%s", days.all[i].text)};
        if (days.all[i].is_dir)
            search_day(search, &conflict);
    }
    names_fini(&days);
}

/* An exit code. */
static may_yield int search_all(struct search *search)
{
    struct client *client = search->job->client;
    struct map_view *view = map_view_get(map_client_view(client_map(client)));
    const struct map_rights rights = *client_rights(client);
    search->job->cred = (struct client_cred){0};
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->root != 0 && volume->origin_snapshot == 0 &&
            map_rights_see(&rights, view, volume->id))
            search_volume(search, volume->root);
    }
    map_view_put(view);
    return search->exit_code;
}

static int take_one(struct search *search, const struct conflict *conflict)
{
    *(struct conflict *)search->context = *conflict;
    search->count++;
    return EX_OK;
}

int conflict_find(struct file_job *job, const char *id, struct conflict *ret_conflict)
{
    struct search search = {.job = job, .id = id, .each = take_one, .context = ret_conflict};
    int exit_code = search_all(&search);
    if (search.count > 0)
        return EX_OK;
    if (exit_code != EX_OK)
        return exit_code;
    return report_error(EX_NOINPUT, &(struct report){.what = "there is no such conflict",
                                                     .where = report_safe(id),
                                                     .fix = "claudefs conflict ls shows all"});
}

/* ---- ls and show ----------------------------------------------------------------------------- */

static const char *const kept_words[] = {[SITE_KEPT_NOTHING] = "nothing",
                                         [SITE_KEPT_ITSELF] = "itself",
                                         [SITE_KEPT_ATTRIBUTES] = "attributes"};

static const char *time_text(uint64_t ns)
{
    return volume_date_text(ns / NS_PER_S);
}

static json_t *json_conflict(const struct conflict *conflict)
{
    const struct site_report *report = &conflict->report;
    const struct site_conflict_row *row = site_conflict_row(report->kind);
    const char *kept = row->kept == SITE_KEPT_NOTHING ? NULL : conflict_kept_path(conflict);
    return json_pack("{s:s, s:s, s:s, s:s, s:i, s:I, s:o, s:o, s:s, s:o}", "id", conflict->id,
                     "kind", row->word, "what", row->what, "time", time_text(report->stamp), "site",
                     (int)report->site, "inode", (json_int_t)report->ino, "volume",
                     report_json_text(conflict->volume), "path",
                     report_json_text(conflict_path(conflict)), "kept", kept_words[row->kept],
                     "kept_path", report_json_text(kept));
}

static int list_one(struct search *search, const struct conflict *conflict)
{
    const struct site_conflict_row *row = site_conflict_row(conflict->report.kind);
    if (search->context) {
        json_array_append_new(search->context, json_conflict(conflict));
        return EX_OK;
    }
    if (search->count++ == 0)
        printf("ID            LOST CHANGE           KIND      KEPT        PATH\n");
    printf("%s  %-20s  %-8s  %-10s  %s\n", conflict->id, time_text(conflict->report.stamp),
           row->word, kept_words[row->kept], report_safe(conflict_path(conflict)));
    return EX_OK;
}

static may_yield int act_list(struct file_job *job)
{
    json_t *list = command_flag(job->line, "json") ? json_array() : NULL;
    struct search search = {.job = job, .each = list_one, .context = list};
    int exit_code = search_all(&search);
    if (list)
        report_json(json_pack("{s:o}", "conflicts", list));
    else if (search.count == 0 && exit_code == EX_OK)
        printf("no conflicts\n");
    return exit_code;
}

int command_conflict_list(const struct command_line *line)
{
    return file_job_run(line, act_list);
}

/* What has won, or what is kept. 0, or why it cannot be seen. */
static may_yield int look_at(struct file_job *job, const struct conflict *conflict, bool kept,
                             struct wire_attr *ret_attr)
{
    struct client_place place;
    if (!kept && (site_conflict_row(conflict->report.kind)->kept != SITE_KEPT_ITSELF ||
                  conflict->report.path[1] == '\0'))
        return client_getattr(job->client, &job->cred, conflict->report.ino, ret_attr);
    int result =
        kept ? conflict_kept_place(job, conflict, &place) : conflict_place(job, conflict, &place);
    return result < 0 ? result
                      : client_lookup(job->client, &job->cred, place.dir, place.name, ret_attr);
}

/* The site that has the loser makes the report (S6 of site/site.c). Where a change outlives a
 * removal, or takes privileges away, the site that has made that change does. */
static void show_winning_site(const struct file_job *job, const struct site_report *report,
                              json_t *root)
{
    const struct map_site_settings *own = &map_client_view(client_map(job->client))->site->settings;
    const bool maker_wins = report->kind == SITE_CONFLICT_UNLINK ||
                            report->kind == SITE_CONFLICT_RMDIR ||
                            report->kind == SITE_CONFLICT_PRIVILEGE;
    const bool is_ours = report->site == own->number;
    const bool is_known = is_ours || own->last_number <= 1; /* else it may be of two former sites */
    const bool won_here = is_ours == maker_wins;
    if (root)
        json_object_set_new(root, "won",
                            is_known ? json_string(won_here ? "here" : "there") : json_null());
    else if (is_known)
        printf("  won     the change of %s site\n", won_here ? "this" : "the other");
    else
        printf("  %-7s the change of site %u; this is site %u\n", maker_wins ? "won" : "lost",
               report->site, own->number);
}

/* For a move that was undone. Only an admin's key can ask for the name of a file. */
static may_yield void show_present_path(struct file_job *job, const struct site_report *report,
                                        json_t *root)
{
    char path[PATH_ROOM];
    if ((report->kind != SITE_CONFLICT_RENAME && report->kind != SITE_CONFLICT_CYCLE) ||
        site_path_of(job->client, report->ino, path, sizeof path) < 0)
        return;
    if (root)
        json_object_set_new(root, "present_path", report_json_text(path));
    else
        printf("  now at  %s\n", report_safe(path));
}

/* root: NULL for text. Returns whether it is there. */
static may_yield bool show_side(struct file_job *job, const struct conflict *conflict, bool kept,
                                json_t *root)
{
    const char *name = kept ? "loser" : "winner";
    struct wire_attr attr;
    int result = look_at(job, conflict, kept, &attr);
    if (result < 0 && root)
        json_object_set_new(root, name, json_null());
    else if (result == -ENOENT && kept)
        printf("  loser   not kept here: it was restored, or is still on its way from the other "
               "site\n");
    else if (result < 0)
        printf("  %-7s %s\n", name,
               result == -ESTALE || result == -ENOENT ? "it is gone" : error_text(result));
    if (result < 0)
        return false;
    const char *type = S_ISREG(attr.mode)   ? "file"
                       : S_ISDIR(attr.mode) ? "directory"
                       : S_ISLNK(attr.mode) ? "symbolic link"
                                            : "special file";
    const char *mtime = volume_date_text((uint64_t)file_time_split(attr.mtime).tv_sec);
    if (root)
        json_object_set_new(root, name,
                            json_pack("{s:s, s:I, s:I, s:I, s:i, s:s}", "type", type, "bytes",
                                      (json_int_t)attr.size, "uid", (json_int_t)attr.uid, "gid",
                                      (json_int_t)attr.gid, "mode", (int)(attr.mode & 07777),
                                      "mtime", mtime));
    else
        printf("  %-7s %s, %s, owner %u:%u, mode %04o, changed %s\n", name, type,
               report_bytes(attr.size), attr.uid, attr.gid, attr.mode & 07777, mtime);
    return true;
}

static may_yield int act_show(struct file_job *job)
{
    struct conflict conflict;
    int exit_code = conflict_find(job, job->line->arguments[0], &conflict);
    if (exit_code != EX_OK)
        return exit_code;
    const struct site_conflict_row *row = site_conflict_row(conflict.report.kind);
    json_t *root = command_flag(job->line, "json") ? json_conflict(&conflict) : NULL;
    if (!root)
        printf("conflict %s: %s\n  what    %s\n  time    %s\n  path    %s\n", conflict.id,
               row->word, row->what, time_text(conflict.report.stamp),
               report_safe(conflict_path(&conflict)));
    show_present_path(job, &conflict.report, root);
    show_winning_site(job, &conflict.report, root);
    (void)show_side(job, &conflict, false, root);
    if (row->kept != SITE_KEPT_NOTHING && show_side(job, &conflict, true, root) && !root)
        printf("  kept at %s\n  to swap the two:  claudefs conflict restore %s\n",
               report_safe(conflict_kept_path(&conflict)), conflict.id);
    if (root)
        report_json(root);
    else
        printf("  to accept it:     claudefs conflict drop %s\n", conflict.id);
    return EX_OK;
}

int command_conflict_show(const struct command_line *line)
{
    return file_job_run(line, act_show);
}

/* ---- drop ------------------------------------------------------------------------------------ */

/* ID and suffix are the name. An exit code. */
static may_yield int drop_name(struct file_job *job, const struct conflict *conflict,
                               const char *suffix)
{
    const char *name = report_text("%s%s", conflict->id, suffix);
    const char *path = file_join(day_path(conflict), name);
    const struct client_place place = {conflict->day, name_of(name)};
    struct wire_attr attr;
    int result = client_lookup(job->client, &job->cred, place.dir, place.name, &attr);
    if (result == 0 && S_ISDIR(attr.mode))
        return file_remove_tree(job, &place, path, attr.ino, true);
    if (result == 0)
        result = client_unlink(job->client, &job->cred, place.dir, place.name);
    return result == 0 || result == -ENOENT
               ? EX_OK
               : conflict_failed(job, "cannot drop the conflict", path, result, NULL);
}

struct dropping {
    uint64_t before_ns;
    json_t *ids;
};

static may_yield int drop_one(struct search *search, const struct conflict *conflict)
{
    static const char *const suffixes[] = {"", CONFLICT_SAVED_SUFFIX, SITE_REPORT_SUFFIX}; /* C5 */
    const struct dropping *dropping = search->context;
    struct file_job *job = search->job;
    struct wire_attr report;
    if (dropping->before_ns != UINT64_MAX) { /* C6 */
        const int result = client_getattr(job->client, &job->cred, conflict->ino, &report);
        note_unread(search, day_path(conflict), result);
        if (result < 0 || report.mtime.ns > file_time_at(dropping->before_ns).ns)
            return EX_OK;
    }
    int exit_code = conflict_check_writable(job, conflict, "cannot drop the conflict");
    for (size_t i = 0; i < ARRAY_COUNT(suffixes) && exit_code == EX_OK; i++)
        exit_code = drop_name(job, conflict, suffixes[i]);
    if (exit_code != EX_OK)
        return exit_code;
    json_array_append_new(dropping->ids, json_string(conflict->id));
    /* This fails for all conflicts of a day but the last one. */
    (void)!client_rmdir(job->client, &job->cred, conflict->top, name_of(conflict->date));
    return EX_OK;
}

static may_yield int act_drop(struct file_job *job)
{
    const struct command_line *line = job->line;
    const char *age = command_value(line, "older-than");
    struct dropping dropping = {.before_ns = UINT64_MAX};
    struct search search = {.job = job, .each = drop_one, .context = &dropping};
    uint64_t age_ns = 0;
    if ((line->count > 0) + command_flag(line, "all") + (age != NULL) != 1 ||
        (age && !command_parse_time(age, &age_ns)))
        return report_error(EX_USAGE,
                            &(struct report){.what = "which conflicts are to be dropped?",
                                             .effect = "none was dropped",
                                             .fix = "name ids, or --all, or --older-than 30d"});
    if (age)
        dropping.before_ns = env_wall_ns() - MIN(age_ns, env_wall_ns());
    session_announce(client_map(job->client), job->line);
    dropping.ids = json_array();
    if (line->count == 0)
        note(&search, search_all(&search));
    for (int i = 0; i < line->count; i++) {
        struct conflict conflict;
        int exit_code = conflict_find(job, line->arguments[i], &conflict);
        note(&search, exit_code == EX_OK ? drop_one(&search, &conflict) : exit_code);
    }
    const size_t count = json_array_size(dropping.ids);
    json_t *root = json_pack("{s:o}", "dropped", dropping.ids);
    if (command_flag(line, "json")) {
        report_json(root);
    } else {
        printf("%zu conflict%s dropped\n", count, count == 1 ? "" : "s");
        json_decref(root);
    }
    return search.exit_code;
}

int command_conflict_drop(const struct command_line *line)
{
    return file_job_run(line, act_drop);
}
