/* SPDX-License-Identifier: MIT */
/* claudefs export: what NFS gateways serve.
 *
 * An export is a key for mounting with a struct map_export. The map has what it allows, and a file
 * in the gateway's folder has its secret. Nobody can get a secret again, so a machine whose folder
 * lacks one is told what to copy.
 *
 *     first add:   the volume /.gateways -> the key nfs-gateways -> gateway.key
 *     each add:    cluster, if it is missing -> the export's key -> NAME.export
 *
 * Crash cases. Each step is left out if it was done, so an add can be repeated. A key whose file
 * cannot be written is taken back. If the command dies between the two, the admin does that. */
#include "cmd/export_admin.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "client/client_volume.h"
#include "cmd/export_folder.h"
#include "cmd/export_terms.h"
#include "cmd/files_internal.h"
#include "cmd/key_admin.h"
#include "cmd/key_rights.h"
#include "cmd/report.h"
#include "cmd/service.h"
#include "map/admin.h"
#include "map/rights.h"
#include "site/admin.h"

#define ORDER_TIMEOUT_NS (15 * NS_PER_S)
enum { PATH_ROOM = 4096 };

/* Servers judge the key. Which user of this machine has it does not matter. */
static const struct client_cred root = {.checked = true};

static const struct map_view *view_of(const struct file_job *job)
{
    return map_client_view(client_map(job->client));
}

static int not_added(int exit_code, const char *where, const char *why, const char *fix)
{
    return report_error(exit_code, &(struct report){.what = "cannot add the export",
                                                    .where = where,
                                                    .why = why,
                                                    .effect = "there is no new export",
                                                    .fix = fix});
}

/* ---- add ------------------------------------------------------------------------------------- */

/* All but the volume. An exit code, after a report. */
static int parse_key(const struct command_line *line, struct map_key *ret_key)
{
    const char *name = line->arguments[0];
    struct map_key key = {.role = KEY_MOUNT};
    if (!map_export_name_valid(name) || strcmp(name, EXPORT_GATEWAYS_KEY) == 0)
        return not_added(EX_USAGE, report_safe(name), "an export cannot have this name",
                         "take up to 31 letters, digits, '_', '.' and '-', such as home. --volume "
                         "PATH says what it exports");
    memcpy(key.name, name, strlen(name));
    int exit_code = key_rights_parse(line, &key.rights);
    if (exit_code == EX_OK)
        exit_code = export_terms_parse(line, &key.export);
    if (!command_value(line, "squash")) {
        key.rights.squash = MAP_SQUASH_ROOT;
        key.rights.squash_uid = key.rights.squash_gid = MAP_ID_OVERFLOW;
    }
    if (exit_code == EX_OK)
        *ret_key = key;
    return exit_code;
}

static may_yield int find_volume(struct file_job *job, const char *path, uint32_t *ret_id)
{
    struct wire_attr attr;
    int exit_code = file_find_mount(path, &job->mount);
    if (exit_code == EX_OK && job->mount.place)
        exit_code = file_enter_mount(job);
    if (exit_code != EX_OK)
        return exit_code;
    int result = client_walk(job->client, &root, file_path(job, path), true, &attr);
    const struct map_volume *volume =
        result == 0 ? map_view_volume_at(view_of(job), attr.ino) : NULL;
    if (!volume)
        return not_added(EX_USAGE, path, result < 0 ? error_text(result) : "no volume begins there",
                         "claudefs volume ls shows all; volume create makes one");
    *ret_id = volume->id;
    return EX_OK;
}

/* Each site has gateways of its own, so the volume is not sent. */
static may_yield int make_gateways_volume(struct client *client, uint32_t *ret_id)
{
    const char *name = &EXPORT_GATEWAYS_VOLUME[1];
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    const uint64_t deadline_ns = env_now_ns() + ORDER_TIMEOUT_NS;
    struct map_client *map = client_map(client);
    struct wire_attr attr;
    int result = client_mknod(client, &root, &place, S_IFDIR | 0700, 0, &attr);
    if (result == -EEXIST)
        result = client_lookup(client, &root, place.dir, place.name, &attr);
    if (result < 0)
        return result;
    if (!S_ISDIR(attr.mode))
        return -ENOTDIR;
    if (attr.uid != 0 || (attr.mode & 077))
        return -EACCES; /* another user could tell gateways whose locks to give away */
    if (attr.volume == 0) {
        result =
            client_add_volume(client, &root, &(struct map_volume){.root = attr.ino}, deadline_ns);
        if (result == 0)
            result = client_set_volume(client, &root, attr.ino, true);
    }
    const struct map_volume *volume = map_view_volume_at(map_client_view(map), attr.ino);
    if (result < 0 || !volume)
        return result < 0 ? result : -ENOENT;
    *ret_id = volume->id;
    result = site_set_volume(client, *ret_id, MAP_VOLUME_SEND, MAP_SEND_OFF, deadline_ns);
    return result < 0
               ? result
               : site_set_volume(client, *ret_id, MAP_VOLUME_LOCKS, MAP_LOCKS_LOCAL, deadline_ns);
}

/* Have the key made, and put it into the folder. An exit code, after a report. */
static may_yield int give_key(struct file_job *job, const char *folder, const struct map_key *key)
{
    struct map_client *map = client_map(job->client);
    const char *path = export_folder_path(folder, key->name);
    char text[KEY_TEXT_MAX];
    struct key_owner owner;
    int result = map_client_add_key(map, key, env_now_ns() + ORDER_TIMEOUT_NS, text);
    if (result < 0)
        return not_added(report_exit_code(result), key->name, key_why_not(result),
                         key_add_fix(key->name, result));
    result = export_folder_write(folder, path, text);
    if (result == 0)
        return EX_OK;
    const bool is_back =
        key_read(text, &owner) == 0 &&
        map_client_revoke_key(map, owner.number, env_now_ns() + ORDER_TIMEOUT_NS) == 0;
    return not_added(
        EX_CANTCREAT, path, error_text(result),
        is_back ? NULL : report_text("before you try again: claudefs key revoke %s", key->name));
}

static may_yield int give_gateways_key(struct file_job *job, const char *folder)
{
    struct map_key key = {.role = KEY_MOUNT, .name = EXPORT_GATEWAYS_KEY};
    int result = make_gateways_volume(job->client, &key.rights.volume);
    if (result == -ENOTDIR || result == -EACCES || result == -ENOTEMPTY)
        return not_added(EX_CANTCREAT, EXPORT_GATEWAYS_VOLUME,
                         "gateways need this name for a volume that only root can enter",
                         "give what is there another name");
    if (result < 0)
        return not_added(report_exit_code(result), EXPORT_GATEWAYS_VOLUME,
                         result == -EPERM ? key_why_not(result) : error_text(result), NULL);
    return give_key(job, folder, &key);
}

/* Before anything is changed in the cluster. An exit code, after a report. */
static int prepare(const struct file_job *job, const char *folder, const char *name)
{
    const struct map_view *view = view_of(job);
    const struct map_key *taken = key_named(view, name);
    if (taken)
        return not_added(EX_CANTCREAT, name,
                         taken->export.flags ? "an export has this name" : "a key has this name",
                         report_text("take another name, or first: claudefs %s %s",
                                     taken->export.flags ? "export remove" : "key revoke", name));
    if (export_folder_judge(view, folder, EXPORT_GATEWAYS_KEY) == EXPORT_FILE_FOREIGN ||
        export_folder_judge(view, folder, name) == EXPORT_FILE_FOREIGN)
        return not_added(EX_CANTCREAT, folder, "the folder has keys of another cluster",
                         "name another one with --keys FOLDER; remove it if that cluster is gone");
    int result = export_folder_make(folder);
    if (result == 0)
        result = export_folder_note_cluster(view, folder, &job->seeds);
    return result == 0 ? EX_OK
                       : not_added(EX_CANTCREAT, folder, error_text(result),
                                   "name a folder that you can write to with --keys FOLDER");
}

/* had_gateways: other machines may have such a folder. */
static void tell_next(const struct file_job *job, const char *folder, const struct map_key *key,
                      bool had_gateways)
{
    const char *path = export_folder_path(folder, key->name);
    const char *keys = command_value(job->line, "keys") ? report_text(" --keys %s", folder) : "";
    const bool is_system = strcmp(folder, KEYS_NFS_MACHINE) == 0 && service_nfs_is_installed();
    printf("%s is exported to %s. Its key is %s\n", key->name, export_clients_text(&key->export),
           path);
    if (had_gateways)
        printf("Copy that file into the folder of each other gateway (mode 0600). If that is a "
               "service: systemctl reload " SERVICE_NFS "\n");
    if (export_folder_judge(view_of(job), folder, EXPORT_GATEWAYS_KEY) != EXPORT_FILE_GOOD &&
        had_gateways)
        printf("warning: no gateway can run from this folder: it lacks a good " KEYS_GATEWAY
               ". To run one here, copy that\n"
               "  file from a gateway (mode 0600). If it is lost: claudefs key "
               "revoke " EXPORT_GATEWAYS_KEY ", and the next export add\n  makes a new one.\n");
    else
        printf("To serve it here, if no gateway runs yet: %s\n",
               is_system ? "systemctl enable --now " SERVICE_NFS
                         : report_text("claudefs-nfs%s", keys));
    printf("On a client: mount -t nfs %sGATEWAY:/%s /mnt\n", export_mount_options(&key->export),
           key->name);
}

static may_yield int act_add(struct file_job *job)
{
    const char *folder = export_folder_of(job->line), *volume = command_value(job->line, "volume");
    struct map_key key;
    int exit_code = parse_key(job->line, &key);
    if (exit_code == EX_OK && volume)
        exit_code = find_volume(job, volume, &key.rights.volume);
    if (exit_code == EX_OK)
        exit_code = prepare(job, folder, key.name);
    const bool had_gateways = key_named(view_of(job), EXPORT_GATEWAYS_KEY) != NULL;
    if (exit_code == EX_OK && !had_gateways)
        exit_code = give_gateways_key(job, folder);
    if (exit_code == EX_OK)
        exit_code = give_key(job, folder, &key);
    if (exit_code == EX_OK)
        tell_next(job, folder, &key, had_gateways);
    return exit_code;
}

int command_export_add(const struct command_line *line)
{
    struct map_key key;
    int exit_code = parse_key(line, &key); /* a mistake is told without a cluster */
    return exit_code == EX_OK ? file_job_run(line, act_add) : exit_code;
}

/* ---- list ------------------------------------------------------------------------------------ */

static may_yield const char *volume_text(struct file_job *job, const struct map_view *view,
                                         uint32_t id)
{
    const struct map_volume *volume = map_view_volume(view, id);
    char path[PATH_ROOM];
    if (id == 0)
        return "/";
    if (!volume || volume->root == 0)
        return "(removed)";
    return client_path(job->client, &root, volume->root, path, sizeof path) == 0
               ? report_text("%s", report_safe(path))
               : report_text("(volume %u)", id);
}

static may_yield int act_list(struct file_job *job)
{
    struct map_view *view = map_view_get(map_client_view(client_map(job->client)));
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        const struct map_key *key = &view->keys[i];
        struct map_rights rights = key->rights;
        char limits[KEY_RIGHTS_TEXT];
        if (key->revoked || !key->export.flags)
            continue;
        if (count++ == 0)
            printf("%-16s  %-20s  %-20s  %-7s  TERMS\n", "NAME", "VOLUME", "CLIENTS", "STATE");
        rights.volume = 0; /* it has a column */
        key_rights_print(&rights, limits);
        const char *volume = volume_text(job, view, key->rights.volume);
        printf("%-16s  %-20s  %-20s  %-7s  %s%s%s%s\n", key->name, volume,
               export_clients_text(&key->export), key_has_ended(key) ? "expired" : "ok",
               export_ways_text(&key->export), rights.squash ? "" : " squash=none",
               limits[0] ? " " : "", limits);
    }
    if (count == 0)
        printf("There are no exports. claudefs export add NAME --clients NET makes one\n");
    map_view_put(view);
    return EX_OK;
}

int command_export_list(const struct command_line *line)
{
    return file_job_run(line, act_list);
}

/* ---- remove ---------------------------------------------------------------------------------- */

static may_yield int act_remove(struct file_job *job)
{
    const char *folder = export_folder_of(job->line), *name = job->line->arguments[0];
    const char *path = export_folder_path(folder, name);
    const struct map_key *key = key_named(view_of(job), name);
    const bool is_named = map_export_name_valid(name) && strcmp(name, EXPORT_GATEWAYS_KEY) != 0;
    const bool is_export = key && key->export.flags;
    const enum export_file file =
        is_named ? export_folder_judge(view_of(job), folder, name) : EXPORT_FILE_MISSING;
    int result = file == EXPORT_FILE_OLD ? 0 : -ENOENT; /* it was removed on another machine */
    if (is_export)
        result = map_client_revoke_key(client_map(job->client), key->number,
                                       env_now_ns() + ORDER_TIMEOUT_NS);
    if (result < 0)
        return report_error(
            is_export ? report_exit_code(result) : EX_USAGE,
            &(struct report){.what = "cannot remove the export",
                             .where = report_safe(name),
                             .why = is_export ? key_why_not(result) : "no export has this name",
                             .effect = report_effect(result),
                             .fix = "claudefs export ls shows all"});
    printf("%s is not exported any more: its key does not count. Its files stay\n", name);
    if (file != EXPORT_FILE_MISSING && file != EXPORT_FILE_FOREIGN && unlink(path) < 0)
        printf("warning: %s stays (%s). It opens nothing\n", path, error_text(-errno));
    if (is_export)
        printf("On other gateways, the same command removes %s" KEYS_EXPORT_SUFFIX "\n", name);
    return EX_OK;
}

int command_export_remove(const struct command_line *line)
{
    return file_job_run(line, act_remove);
}
