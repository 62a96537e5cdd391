/* SPDX-License-Identifier: MIT */
/* claudefs volume (theory in meta/op_volume.c). */
#include "cmd/volume_admin.h"

#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <time.h>

#include "base/assert.h"
#include "base/errors.h"
#include "client/client_volume.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"
#include "cmd/volume_setting.h"
#include "map/admin.h"
#include "map/loss.h"
#include "map/site.h"
#include "site/admin.h"

#define ORDER_TIMEOUT_NS (15 * NS_PER_S)
enum { PATH_ROOM = 4096, SETTINGS_MAX = 13 };

static may_yield const char *why_not(struct file_job *job, const char *path, int result)
{
    const char *why = file_why(job, path, result);
    if (why != error_text(result))
        return why;
    if (result == -EPERM)
        return "your key is not an admin's, or the directory is not yours";
    if (result == -ENOTEMPTY)
        return "there is something in the directory";
    if (result == -EEXIST)
        return "the directory is another volume or clone already, maybe a half-made one";
    if (result == -EBUSY)
        return "it has snapshots";
    if (result == -ENOSPC)
        return "the cluster has had as many volumes as it can list";
    return why;
}

static may_yield int failed(struct file_job *job, const char *what, const char *path, int result,
                            const char *fix)
{
    const bool is_unknown = result == -ERR_TIMED_OUT;
    return report_error(
        report_exit_code(result),
        &(struct report){.what = what,
                         .where = file_shown(job, path),
                         .why = why_not(job, path, result),
                         .effect = is_unknown ? "it may have happened" : "it is as it was",
                         .fix = is_unknown ? "repeat this" : fix});
}

static const struct map_volume *volume_at(const struct file_job *job, uint64_t ino)
{
    return map_view_volume_at(map_client_view(client_map(job->client)), ino);
}

static int not_a_volume(const char *what, const char *path)
{
    return report_error(EX_USAGE, &(struct report){.what = what,
                                                   .where = path,
                                                   .why = "no volume begins there",
                                                   .fix = "claudefs volume ls shows all"});
}

/* ---- set ------------------------------------------------------------------------------------- */

/* Theory in map/retain.c. */
static may_yield int retain(struct file_job *job, const struct map_volume *volume, uint64_t until_s)
{
    const char *path = file_first_path(job);
    const uint64_t deadline_ns = env_now_ns() + ORDER_TIMEOUT_NS, old_s = volume->retain_s;
    const uint64_t root = volume->root;
    uint32_t silent = 0;
    int result = -ERR_TIMED_OUT;
    while (result == -ERR_TIMED_OUT && env_now_ns() < deadline_ns)
        result = client_retain(job->client, &job->cred, root, until_s, &silent);
    if (result == -ERR_TIMED_OUT)
        return report_error(
            EX_TEMPFAIL, &(struct report){.what = "cannot say whether the volume is protected",
                                          .where = file_shown(job, path),
                                          .why = "servers did not answer in time",
                                          .effect = "it may be",
                                          .fix = "claudefs volume ls shows it; then repeat this"});
    if (result == -EPERM && old_s > until_s)
        return report_error(
            EX_NOPERM, &(struct report){.what = "cannot let the volume go earlier",
                                        .where = file_shown(job, path),
                                        .why = "nobody can, before the date that it has",
                                        .effect = report_text("nothing in it changes before %s",
                                                              volume_date_text(old_s))});
    if (result < 0)
        return failed(job, "cannot protect the volume", path, result, NULL);
    printf("%s: nothing in it changes before %s, whoever asks\n", file_shown(job, path),
           volume_date_text(until_s));
    if (silent > 0)
        printf("%u mounts did not answer: what their programs wrote last may be refused\n", silent);
    return EX_OK;
}

/* The nearest redundancy that the cluster can keep as it is. */
static const char *lesser_text(const struct map_view *view, uint32_t k, uint32_t m)
{
    const uint32_t hosts = MAX(view->hosts, 1u);
    while (map_redundancy_hosts(1, m) > hosts || map_redundancy_copies(m) > view->header->copies)
        m--;
    k = MIN(k, hosts - m);
    return k > 1 ? report_text("redundancy=%u+%u", k, m)
                 : report_text("redundancy=mirror:%u", m + 1);
}

/* W5 and W6 in map/machine_volume.c */
static int cannot_keep(const struct map_view *view, const char *path, uint64_t redundancy)
{
    const uint32_t k = map_redundancy_k(redundancy), m = map_redundancy_m(redundancy);
    const uint32_t hosts = map_redundancy_hosts(k, m), copies = map_redundancy_copies(m);
    const bool has_copies = view->header->copies >= copies;
    const char *why = "", *fix = "";
    if (view->hosts < hosts || has_copies) {
        why = report_text(
            "it needs %u servers%s, and there are %u (those that are drained do not count)%s",
            hosts, hosts > k + m ? " so that a majority is left for the map" : "", view->hosts,
            has_copies ? "" : "; ");
        fix = report_text("add servers (claudefs node add)%s", has_copies ? "" : " and ");
    }
    if (!has_copies) {
        why = report_text("%sthe names of files need %u copies to survive %u losses, and have %u",
                          why, copies, m, view->header->copies);
        fix = report_text("%srun claudefs copies raise %u", fix, copies);
    }
    return report_error(
        EX_UNAVAILABLE,
        &(struct report){
            .what = report_text("the servers cannot keep %s", volume_redundancy_text(k, m)),
            .where = path,
            .why = why,
            .effect = "it is as it was",
            .fix = report_text("%s, or set %s", fix, lesser_text(view, k, m))});
}

/* Are files packed or compressed one day? */
static bool volume_packs(const struct map_view *view, const struct map_volume *volume,
                         struct map_pack_policy *ret_policy)
{
    return map_view_volume_packs(view, volume->id, ret_policy) &&
           (ret_policy->k > 1 || ret_policy->squeeze != MAP_SQUEEZE_OFF || ret_policy->tier);
}

static const char *packed_text(const struct map_pack_policy *policy)
{
    const char *shape =
        policy->k > 1 ? report_text("are packed as %u+%u", policy->k, policy->m) : "keep that many";
    return report_text(", and %s, %s, when they have not changed for %s", shape,
                       policy->squeeze == MAP_SQUEEZE_OFF ? "not compressed"
                       : policy->cools
                           ? "compressed by lz4 and later by zstd"
                           : report_text("compressed by %s", volume_squeeze_text(policy)),
                       volume_time_text(policy->after_s));
}

static may_yield int set_one(struct file_job *job, uint64_t ino, const char *text,
                             const struct volume_setting *setting)
{
    struct map_client *map = client_map(job->client);
    const char *path = file_first_path(job);
    const struct map_volume *volume = volume_at(job, ino);
    if (!volume)
        return not_a_volume("cannot change the volume", file_shown(job, path));
    if (setting->which == MAP_VOLUME_RETAIN)
        return retain(job, volume, setting->value);
    if (setting->which == MAP_VOLUME_SEND && setting->value == MAP_SEND_OFF && volume->id == 0)
        return report_error(
            EX_USAGE,
            &(struct report){.what = "cannot set send=off",
                             .where = file_shown(job, path),
                             .why = "the root is always sent",
                             .effect = "it is as it was",
                             .fix = "set it for volumes inside it; or: claudefs site pause"});
    if (setting->which == MAP_VOLUME_SEND && setting->value != MAP_SEND_OFF &&
        setting->value != MAP_SEND_INHERIT && volume->origin_snapshot != 0)
        return report_error(EX_USAGE,
                            &(struct report){.what = report_text("cannot set %s", text),
                                             .where = file_shown(job, path),
                                             .why = "a clone is never sent",
                                             .effect = "it is as it was",
                                             .fix = "copy its files into a volume that is sent"});
    const uint64_t deadline_ns = env_now_ns() + ORDER_TIMEOUT_NS;
    const bool is_clone = volume->origin_snapshot != 0; /* the row goes with the next map */
    int result =
        setting->which == MAP_VOLUME_SEND || setting->which == MAP_VOLUME_LOCKS
            ? site_set_volume(job->client, volume->id, setting->which, (uint32_t)setting->value,
                              deadline_ns)
            : map_client_set_volume(map, volume->id, setting->which, setting->value, deadline_ns);
    if (result == -ERR_NO_QUORUM)
        return cannot_keep(map_client_view(map), file_shown(job, path), setting->value);
    if (result == -ERR_GIVEN_UP)
        return report_error(
            EX_DATAERR,
            &(struct report){.what = report_text("cannot set %s", text),
                             .where = file_shown(job, path),
                             .why = "data with one copy were lost, and only volumes that were made "
                                    "since can get one copy",
                             .effect = "it is as it was",
                             .fix = "make a new volume: claudefs volume create"});
    if (result < 0)
        return failed(job, report_text("cannot set %s", text), path, result, NULL);
    printf("%s: %s%s\n", file_shown(job, path), text,
           setting->which == MAP_VOLUME_REDUNDANCY
               ? ". Files that are there are moved; claudefs volume ls says when all are"
               : "");
    if (setting->which == MAP_VOLUME_REDUNDANCY && is_clone)
        printf("It is a clone: files in directories that nobody has listed keep the copies of its "
               "origin, until they are opened\n");
    return EX_OK;
}

/* What becomes of the files now, and why; then what may not have been meant. */
static void tell_packs(const struct map_view *view, const struct map_volume *volume,
                       const char *path)
{
    struct map_pack_policy policy;
    const bool packs = volume_packs(view, volume, &policy);
    const uint32_t needed = policy.k + policy.m, hosts = view->hosts;
    printf("%s: files have %s%s%s\n", path, volume_redundancy_text(1, policy.m),
           packs ? packed_text(&policy) : "",
           policy.by_hosts ? report_text(". That is so by default, with %u servers", hosts) : "");
    if (policy.tier)
        printf("%s: packed files go to a bucket: %s\n", path, volume_tier_text(view, volume->id));
    if (policy.tier && volume->since)
        printf("warning: its files are being written anew with that many copies. A restore from "
               "the bucket lacks them until they were uploaded again\n");
    if (policy.m > 0 && hosts <= needed && !policy.by_hosts)
        printf("warning: %s needs %u servers, and there are %u: there is no place to rebuild what "
               "a lost one had. Add one (claudefs node add)\n",
               volume_redundancy_text(policy.k, policy.m), needed, hosts);
    if (!packs && (policy.k > 1 || policy.squeeze != MAP_SQUEEZE_OFF))
        printf("warning: its files are not packed, and not compressed, because of "
               "pack_after=never\n");
}

/* What a command line wants. */
struct wishes {
    const char *texts[SETTINGS_MAX];
    struct volume_setting settings[SETTINGS_MAX];
    uint32_t count;
};

/* The arguments behind the path, and the options. False after a report. */
static bool take_wishes(const struct file_job *job, struct wishes *ret_wishes)
{
    static const char *const options[] = {"send", "locks"};
    const struct command_line *line = job->line;
    struct wishes wishes = {0};
    assert((size_t)line->count + ARRAY_COUNT(options) <= 1 + SETTINGS_MAX); /* by its table */
    for (int i = 1; i < line->count; i++)
        wishes.texts[wishes.count++] = line->arguments[i];
    for (size_t i = 0; i < ARRAY_COUNT(options); i++) {
        const char *value = command_value(line, options[i]);
        if (value)
            wishes.texts[wishes.count++] = report_text("%s=%s", options[i], value);
    }
    for (uint32_t i = 0; i < wishes.count; i++) {
        if (!volume_setting_parse(map_client_view(client_map(job->client)), wishes.texts[i],
                                  &wishes.settings[i]))
            return false;
    }
    *ret_wishes = wishes;
    return true;
}

static may_yield int set_all(struct file_job *job, uint64_t ino, const struct wishes *wishes)
{
    bool about_packs = false;
    for (uint32_t i = 0; i < wishes->count; i++) {
        const enum map_volume_setting which = wishes->settings[i].which;
        int exit_code = set_one(job, ino, wishes->texts[i], &wishes->settings[i]);
        if (exit_code != EX_OK)
            return exit_code;
        about_packs |= which == MAP_VOLUME_REDUNDANCY ||
                       (which >= MAP_VOLUME_PACK_AFTER && which <= MAP_VOLUME_EVICT_AFTER);
    }
    const struct map_volume *volume = volume_at(job, ino);
    if (about_packs && volume)
        tell_packs(map_client_view(client_map(job->client)), volume,
                   file_shown(job, file_first_path(job)));
    return EX_OK;
}

static may_yield int act_set(struct file_job *job)
{
    struct wishes wishes;
    struct wire_attr attr;
    if (!take_wishes(job, &wishes))
        return EX_USAGE;
    if (wishes.count == 0)
        return report_error(EX_USAGE, &(struct report){.what = "an argument is missing: SETTING",
                                                       .fix = "see: claudefs volume set --help"});
    int result = client_walk(job->client, &job->cred, file_first_path(job), true, &attr);
    if (result < 0)
        return failed(job, "cannot change the volume", file_first_path(job), result, NULL);
    const struct map_volume *volume = volume_at(job, attr.ino);
    if (volume && volume->id != attr.volume)
        return report_error(
            EX_DATAERR,
            &(struct report){
                .what = "cannot change the volume",
                .where = file_shown(job, file_first_path(job)),
                .why = "it is half made or half removed, so its files are its parent's",
                .effect = "it is as it was",
                .fix = "repeat the command that has failed, or end it: claudefs volume rm"});
    return set_all(job, attr.ino, &wishes);
}

int command_volume_set(const struct command_line *line)
{
    return file_path_run(line, act_set);
}

/* ---- create ---------------------------------------------------------------------------------- */

int volume_make_dir(struct file_job *job, const char *path, uint32_t mode,
                    struct wire_attr *ret_attr, uint64_t *ret_made)
{
    struct client_place place;
    struct file_names names;
    int result = client_walk_parent(job->client, &job->cred, path, &place.dir, &place.name);
    if (result == 0)
        result = client_mknod(job->client, &job->cred, &place, S_IFDIR | mode, 0, ret_attr);
    if (result == 0)
        *ret_made = ret_attr->ino;
    if (result != -EEXIST)
        return result;
    result = client_lookup(job->client, &job->cred, place.dir, place.name, ret_attr);
    if (result == 0 && !S_ISDIR(ret_attr->mode))
        result = -ENOTDIR;
    if (result == 0)
        result = file_list(job, ret_attr->ino, &names);
    if (result < 0)
        return result;
    result = names.count > 0 ? -ENOTEMPTY : 0;
    file_names_fini(&names);
    return result;
}

static may_yield int remove_dir(struct file_job *job, const char *path)
{
    struct client_place place;
    int result = client_walk_parent(job->client, &job->cred, path, &place.dir, &place.name);
    return result < 0 ? result : client_rmdir(job->client, &job->cred, place.dir, place.name);
}

int volume_failed(struct file_job *job, const char *what, const char *path, uint64_t made,
                  int result)
{
    if (made && (result == -ERR_TIMED_OUT || volume_at(job, made) || remove_dir(job, path) < 0))
        return report_error(
            report_exit_code(result),
            &(struct report){.what = what,
                             .where = file_shown(job, path),
                             .why = why_not(job, path, result),
                             .effect = "its directory was made, and stays",
                             .fix = "claudefs volume ls shows whether it is a volume"});
    const char *fix = NULL;
    if (result == -ENOTEMPTY)
        fix = "make the volume under another name, and move the files there";
    else if (result == -EEXIST)
        fix = "repeat the command that began it, or remove it: claudefs volume rm";
    return failed(job, what, path, result, fix);
}

static may_yield int act_create(struct file_job *job)
{
    const char *path = file_first_path(job);
    uint64_t deadline_ns = env_now_ns() + ORDER_TIMEOUT_NS;
    struct wishes wishes;
    struct wire_attr attr;
    if (!take_wishes(job, &wishes))
        return EX_USAGE;
    uint64_t made = 0;
    int result = volume_make_dir(job, path, 0755, &attr, &made);
    const struct map_volume *known =
        result == 0 || result == -ENOTEMPTY ? volume_at(job, attr.ino) : NULL;
    if (known && known->id == attr.volume)
        return report_error(EX_CANTCREAT, &(struct report){.what = "cannot make a volume",
                                                           .where = file_shown(job, path),
                                                           .why = "it is one already",
                                                           .effect = "it is as it was"});
    if (result == 0)
        result = client_add_volume(job->client, &job->cred,
                                   &(struct map_volume){.root = attr.ino, .parent = attr.volume},
                                   deadline_ns);
    if (result == 0)
        result = client_set_volume(job->client, &job->cred, attr.ino, true);
    known = result < 0 ? NULL : volume_at(job, attr.ino);
    if (!known)
        return volume_failed(job, "cannot make a volume", path, made, result);
    printf("%s is volume %u\n", file_shown(job, path), known->id);
    return set_all(job, attr.ino, &wishes);
}

int command_volume_create(const struct command_line *line)
{
    return file_path_run(line, act_create);
}

/* ---- list ------------------------------------------------------------------------------------ */

/* "10m zstd dedup", "-": they are not packed. */
static const char *packs_text(bool packs, const struct map_pack_policy *policy)
{
    if (!packs)
        return "-";
    const char *after = volume_time_text(policy->after_s);
    const char *squeeze =
        policy->squeeze == MAP_SQUEEZE_OFF ? "" : report_text(" %s", volume_squeeze_text(policy));
    return report_text("%s%s%s", after, squeeze, policy->dedup ? " dedup" : "");
}

/* Who has chosen the redundancy. */
static const char *chosen_text(const struct map_view *view, const struct map_volume *volume)
{
    const struct map_volume *from = volume;
    while (from->pack_k == 0 && from->id != 0)
        from = map_view_volume(view, from->parent); /* less than before */
    return from->pack_k == 0 ? "default"
           : from == volume  ? "itself"
                             : report_text("volume %u", from->id);
}

json_t *volume_json(const struct map_view *view, const struct map_volume *volume, const char *path)
{
    struct map_pack_policy policy;
    const bool packs = volume_packs(view, volume, &policy);
    return json_pack(
        "{s:i, s:s?, s:s, s:s, s:i, s:o, s:s, s:b, s:b, s:i, s:o, s:o, s:s?, s:s, s:s}", "volume",
        (int)volume->id, "path", path, "redundancy", volume_redundancy_text(policy.k, policy.m),
        "redundancy_from", chosen_text(view, volume), "copies", (int)policy.m + 1, "pack_after_s",
        packs ? json_integer(policy.after_s) : json_null(), "compress",
        volume_squeeze_text(&policy), "dedup", (int)policy.dedup, "moving", volume->since != 0,
        "trash_s", (int)volume->trash_s, "origin",
        volume->origin_snapshot ? json_integer(volume->origin) : json_null(), "retained_until_s",
        volume->retain_s ? json_integer((json_int_t)volume->retain_s) : json_null(), "tier",
        volume_tier_text(view, volume->id), "send", volume_send_text(view, volume->id), "locks",
        volume_locks_text(view, volume->id));
}

static void print_volume(const struct map_view *view, const struct map_volume *volume,
                         const char *path)
{
    struct map_pack_policy policy;
    const bool packs = volume_packs(view, volume, &policy);
    const char *origin =
        volume->origin_snapshot ? report_text("%u", volume->origin) : "-"; /* of a clone */
    printf("%6u  %-10s  %-9s  %-14s  %-7s  %-5s  %-6s  %-20s  %s\n", volume->id,
           volume_redundancy_text(policy.k, policy.m), chosen_text(view, volume),
           packs_text(packs, &policy), volume->since ? "moving" : "settled",
           volume_time_text(volume->trash_s), origin, volume_date_text(volume->retain_s), path);
    if (map_view_is_damaged(view, volume))
        printf("%8sit has lost data with a disk: claudefs explain volume-damaged\n", "");
    if (policy.tier)
        printf("%8s%s\n", "", volume_tier_text(view, volume->id));
    if (map_view_has_site(view) || volume->send != MAP_SEND_INHERIT ||
        volume->locks != MAP_LOCKS_INHERIT)
        printf("%8ssend=%s locks=%s\n", "", volume_send_text(view, volume->id),
               volume_locks_text(view, volume->id));
}

static bool lies_in(const struct map_view *view, const struct map_volume *volume, uint32_t top)
{
    while (volume->id > top)
        volume = map_view_volume(view, volume->parent); /* less than before */
    return volume->id == top;
}

/* The volume top, and all inside it. */
static may_yield int list_from(struct file_job *job, uint32_t top)
{
    struct map_view *view = map_view_get(map_client_view(client_map(job->client)));
    json_t *list = command_flag(job->line, "json") ? json_array() : NULL;
    char path[PATH_ROOM];
    if (!list)
        printf("VOLUME  REDUNDANCY  CHOSEN BY  PACKED          FILES    TRASH  ORIGIN  "
               "RETAINED UNTIL        PATH\n");
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->root == 0 || !lies_in(view, volume, top))
            continue;
        int result = client_path(job->client, &job->cred, volume->root, path, sizeof path);
        if (list)
            json_array_append_new(list, volume_json(view, volume, result == 0 ? path : NULL));
        else
            print_volume(view, volume,
                         result == 0 ? path : report_text("(no path: %s)", error_text(result)));
    }
    map_view_put(view);
    if (list) {
        json_t *root = json_pack("{s:o}", "volumes", list);
        json_dumpf(root, stdout, JSON_INDENT(2));
        printf("\n");
        json_decref(root);
    }
    return EX_OK;
}

static may_yield int act_list(struct file_job *job)
{
    if (job->line->count == 0)
        return list_from(job, 0);
    const char *path = file_first_path(job);
    struct wire_attr attr;
    int result = client_walk(job->client, &job->cred, path, true, &attr);
    if (result < 0)
        return failed(job, "cannot show the volume", path, result, NULL);
    const struct map_volume *volume = volume_at(job, attr.ino);
    return volume ? list_from(job, volume->id)
                  : not_a_volume("cannot show the volume", file_shown(job, path));
}

int command_volume_list(const struct command_line *line)
{
    return file_path_run(line, act_list);
}

/* ---- remove ---------------------------------------------------------------------------------- */

/* -EBUSY: the volume at path has snapshots. */
static may_yield int check_no_snapshots(struct file_job *job, const char *path)
{
    struct file_names names;
    struct wire_attr dir;
    int result =
        client_walk(job->client, &job->cred, file_join(path, META_SNAPSHOTS_NAME), true, &dir);
    if (result == 0)
        result = file_list(job, dir.ino, &names);
    if (result < 0)
        return result;
    result = names.count > 0 ? -EBUSY : 0;
    file_names_fini(&names);
    return result;
}

/* EX_OK if no volume lies in the one at path; else an exit code, after a report. */
static may_yield int refuse_inner(struct file_job *job, const char *path, uint32_t id)
{
    struct map_view *view = map_view_get(map_client_view(client_map(job->client)));
    const char *inner = NULL;
    char text[PATH_ROOM];
    for (uint32_t i = 0; i < view->header->volume_count && !inner; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->root == 0 || volume->parent != id)
            continue;
        int result = client_path(job->client, &job->cred, volume->root, text, sizeof text);
        if (result != -ENOENT &&
            result != -ESTALE) /* a half-made one may have lost its directory */
            inner =
                result == 0 ? report_safe(file_shown(job, text)) : report_text("%u", volume->id);
    }
    map_view_put(view);
    if (!inner)
        return EX_OK;
    return report_error(
        report_exit_code(-EBUSY),
        &(struct report){.what = "cannot remove the volume",
                         .where = file_shown(job, path),
                         .why = report_text("volume %s lies in it", inner),
                         .effect = "it is as it was",
                         .fix = "remove the volumes in it first; claudefs volume ls shows them"});
}

static may_yield int act_remove(struct file_job *job)
{
    const char *path = file_first_path(job);
    struct client_place place;
    struct wire_attr attr;
    if (!file_base(path)[0])
        return report_error(EX_USAGE, &(struct report){.what = "cannot remove the volume",
                                                       .where = file_shown(job, path),
                                                       .why = "it is the root of the cluster",
                                                       .effect = "it is as it was"});
    int result = client_walk_parent(job->client, &job->cred, path, &place.dir, &place.name);
    if (result == 0)
        result = client_lookup(job->client, &job->cred, place.dir, place.name, &attr);
    const struct map_volume *volume = result == 0 ? volume_at(job, attr.ino) : NULL;
    uint32_t id = volume ? volume->id : 0;
    if (result == 0 && !volume)
        return not_a_volume("cannot remove the volume", file_shown(job, path));
    if (result == 0)
        result = client_set_volume(job->client, &job->cred, attr.ino, false);
    /* Files go only after the server has accepted the caller, and if the volume can go, too. */
    if (result == -ENOTEMPTY && command_flag(job->line, "recursive")) {
        result = check_no_snapshots(job, path);
        int exit_code = result == 0 ? refuse_inner(job, path, id) : EX_OK;
        if (result == 0 && exit_code == EX_OK)
            exit_code = file_remove_below(job, path, attr.ino);
        if (exit_code != EX_OK)
            return exit_code;
        if (result == 0)
            result = client_set_volume(job->client, &job->cred, attr.ino, false);
    }
    if (result == 0)
        result =
            map_client_remove_volume(client_map(job->client), id, env_now_ns() + ORDER_TIMEOUT_NS);
    if (result < 0)
        return failed(job, "cannot remove the volume", path, result,
                      result == -ENOTEMPTY ? "remove its files first, or add --recursive"
                      : result == -EBUSY   ? "claudefs snapshot ls shows them; remove them first"
                                           : NULL);
    result = client_rmdir(job->client, &job->cred, place.dir, place.name);
    const int exit_code =
        result < 0 ? file_failed(job, "remove the directory of the removed volume", path, result)
                   : file_job_sync(job, path);
    if (exit_code != EX_OK)
        return exit_code;
    printf("%s: removed\n", file_shown(job, path));
    return EX_OK;
}

int command_volume_remove(const struct command_line *line)
{
    return file_path_run(line, act_remove);
}
