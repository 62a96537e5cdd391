/* SPDX-License-Identifier: MIT */
#include "cmd/export_folder.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/demo_nodes.h"
#include "cmd/key_admin.h"
#include "cmd/keys.h"
#include "cmd/report.h"
#include "env/key.h"
#include "session/peers.h"
#include "session/text_file.h"

#define SERVICE_STATE "/var/lib/claudefs-nfs" /* StateDirectory in claudefs-nfs.service */

const char *export_folder_of(const struct command_line *line)
{
    const char *given = command_value(line, "keys");
    return given ? given : keys_nfs_folder();
}

const char *export_folder_path(const char *folder, const char *name)
{
    return strcmp(name, EXPORT_GATEWAYS_KEY) == 0
               ? report_text("%s/" KEYS_GATEWAY, folder)
               : report_text("%s/%s" KEYS_EXPORT_SUFFIX, folder, name);
}

enum export_file export_folder_judge(const struct map_view *view, const char *folder,
                                     const char *name)
{
    char text[KEY_TEXT_MAX];
    struct key_owner owner;
    int result = keys_read(export_folder_path(folder, name), text, sizeof text);
    if (result == -ENOENT || result == -ENOTDIR)
        return EXPORT_FILE_MISSING;
    if (result == -EACCES)
        return EXPORT_FILE_OPEN;
    if (result < 0 || key_read(text, &owner) < 0)
        return EXPORT_FILE_DAMAGED;
    if (memcmp(&owner.cluster, &view->header->cluster, sizeof owner.cluster) != 0)
        return EXPORT_FILE_FOREIGN;
    const struct map_key *key = key_named(view, name);
    return key && key->number == owner.number ? EXPORT_FILE_GOOD : EXPORT_FILE_OLD;
}

const char *export_file_text(enum export_file file)
{
    static const char *const texts[] = {
        [EXPORT_FILE_GOOD] = "is good",
        [EXPORT_FILE_MISSING] = "is missing",
        [EXPORT_FILE_OPEN] = "can be read by others, or not by you",
        [EXPORT_FILE_DAMAGED] = "has no key",
        [EXPORT_FILE_FOREIGN] = "is of another cluster",
        [EXPORT_FILE_OLD] = "has another key",
    };
    return texts[file];
}

void export_folder_list(const char *folder, glob_t *ret_found)
{
    static const char *const names[] = {KEYS_CLUSTER, KEYS_GATEWAY, PEERS_FILE,
                                        (PEERS_FILE ".part"), ("*" KEYS_EXPORT_SUFFIX)};
    const char *plain = "";
    for (const char *at = folder; *at; at++)
        plain = report_text("%s%s%c", plain, strchr("*?[\\", *at) ? "\\" : "", *at);
    *ret_found = (glob_t){0};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) /* there may be none */
        (void)glob(report_text("%s/%s", plain, names[i]), i ? GLOB_APPEND : 0, NULL, ret_found);
    if (export_folder_notes(folder) != folder)
        (void)glob(SERVICE_STATE "/" PEERS_FILE "*", GLOB_APPEND, NULL, ret_found);
}

int export_folder_write(const char *folder, const char *path, const char *text)
{
    struct stat about;
    if (geteuid() != 0 || stat(folder, &about) < 0 || about.st_uid == 0)
        return keys_write(path, text);
    about.st_mode = 0600;
    return text_file_write_like(path, text, &about); /* so the gateway can read it */
}

int export_folder_make(const char *folder)
{
    if (folder[0] == '\0')
        return -ENOENT;
    if (access(folder, F_OK) < 0) {
        int result = demo_make_dirs(folder);
        if (result < 0)
            return result;
        if (chmod(folder, 0700) < 0)
            return -errno;
    }
    return access(report_text("%s/.", folder), W_OK) < 0 ? -errno : 0;
}

static bool begins_with_name(const char *addresses)
{
    const char *first = report_text("%.*s", (int)strcspn(addresses, ","), addresses);
    struct net_addr addr;
    return net_addr_parse(first, &addr) < 0 &&
           net_addr_parse(report_text("%s:%d", first, SESSION_PORT_USUAL), &addr) < 0;
}

int export_folder_note_cluster(const struct map_view *view, const char *folder,
                               const struct session_seeds *found)
{
    const char *given = found->mounted_by ? found->mounted_by : found->text;
    const char *path = report_text("%s/" KEYS_CLUSTER, folder);
    char line[PEERS_TEXT_MAX];
    struct session_seeds seeds = {0};
    if (access(path, F_OK) == 0)
        return 0;
    if (begins_with_name(given))
        return export_folder_write(folder, path, report_text("%s\n", given));
    peers_add(view, 0, &seeds);
    peers_print(&seeds, line);
    return export_folder_write(folder, path, report_text("%s\n", seeds.count ? line : given));
}

const char *export_folder_notes(const char *folder)
{
    const bool is_service =
        strcmp(folder, KEYS_NFS_MACHINE) == 0 && access(SERVICE_STATE, F_OK) == 0;
    return is_service ? SERVICE_STATE : folder;
}

/* The gateway's key proves the cluster. The name of a server may have gone with that server. */
int export_folder_seeds(const char *folder, const char *line, struct session_seeds *ret_seeds,
                        const char **ret_why)
{
    struct session_seeds seeds = {.text = line};
    const int result = session_parse_seeds(line, &seeds, ret_why);
    peers_recall(export_folder_notes(folder), &seeds);
    if (seeds.count == 0)
        return result;
    *ret_seeds = seeds;
    return 0;
}
