/* SPDX-License-Identifier: MIT */
#include "cmd/keys.h"

#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/hex.h"
#include "base/log.h"
#include "cmd/demo_dir.h"
#include "cmd/demo_nodes.h"
#include "cmd/report.h"
#include "session/text_file.h"

#define DISKS_SUFFIX ".disks"

/* ---- files ----------------------------------------------------------------------------------- */

int keys_write(const char *path, const char *text)
{
    return text_file_write(path, text, 0600);
}

/* ---- this user's ----------------------------------------------------------------------------- */

const char *keys_path(const struct format_uuid *cluster)
{
    char id[37];
    uuid_print(cluster, id);
    return report_text("%s/%s" KEYS_SUFFIX, keys_folder(), id);
}

/* A server that is started at boot has no home: root's disk keys are the machine's. */
static const char *disks_folder(void)
{
    return geteuid() == 0 && !getenv("XDG_STATE_HOME") ? KEYS_MACHINE : keys_folder();
}

static const char *disk_key_path(const char *where, const struct format_uuid *cluster)
{
    char id[37];
    uuid_print(cluster, id);
    return report_text("%s/%s" DISKS_SUFFIX, where, id);
}

int keys_keep(const struct format_uuid *cluster, const char *text)
{
    int result = demo_make_dirs(keys_folder());
    return result < 0 ? result : keys_write(keys_path(cluster), text);
}

void keys_forget(const struct format_uuid *cluster)
{
    (void)unlink(keys_path(cluster)); /* it may be gone already */
    (void)unlink(disk_key_path(disks_folder(), cluster));
    (void)rmdir(keys_folder()); /* if it was the last one */
    if (rmdir(disks_folder()) == 0 && strcmp(disks_folder(), KEYS_MACHINE) == 0)
        (void)rmdir(KEYS_MACHINE_TOP);
}

uint32_t keys_list(const char *ret_paths[KEYS_LISTED_MAX])
{
    glob_t found = {0};
    (void)glob(report_text("%s/*" KEYS_SUFFIX, keys_folder()), 0, NULL,
               &found); /* there may be none */
    if (geteuid() == 0)
        (void)glob(KEYS_MACHINE "/*" KEYS_SUFFIX, GLOB_APPEND, NULL, &found);
    uint32_t count = (uint32_t)MIN(found.gl_pathc, (size_t)KEYS_LISTED_MAX);
    for (uint32_t i = 0; i < count; i++)
        ret_paths[i] = report_text("%s", found.gl_pathv[i]);
    globfree(&found);
    return count;
}

const char *keys_remove_folders(void)
{
    const char *const folders[] = {keys_folder(), KEYS_MACHINE};
    const char *kept = NULL;
    for (uint32_t i = 0; i < (geteuid() == 0 ? 2u : 1u); i++) {
        const char *path = folders[i];
        if (rmdir(path) < 0 && errno != ENOENT)
            kept = path;
        (void)rmdir(report_text("%.*s", (int)(strrchr(path, '/') - path), path)); /* if empty */
    }
    return kept;
}

/* ---- of disks -------------------------------------------------------------------------------- */

enum { DISK_KEY_TEXT = 2 * DISK_KEY_BYTES + 2 }; /* digits, end of line, end */

const char *keys_disk_path(const struct format_uuid *cluster)
{
    const char *path = disk_key_path(disks_folder(), cluster);
    return access(path, F_OK) == 0 ? path : NULL;
}

static int disk_key_read(const char *path, uint8_t ret_key[DISK_KEY_BYTES])
{
    char text[DISK_KEY_TEXT];
    int result = keys_read(path, text, sizeof text);
    if (result == 0 && !hex_parse(text, DISK_KEY_BYTES, ret_key))
        result = -EINVAL;
    return result;
}

static int disk_key_find(void *context, const struct format_uuid *cluster,
                         uint8_t ret_key[DISK_KEY_BYTES])
{
    const char *path = disk_key_path(disks_folder(), cluster);
    int result = disk_key_read(path, ret_key);
    if (result == -ENOENT)
        result = disk_key_read(disk_key_path(KEYS_MACHINE, cluster), ret_key);
    if (result == 0)
        return 0;
    log_warn("disk-key",
             "file=%s why=\"%s\" effect=\"disks of this cluster cannot be read here\" "
             "fix=\"copy the file from another of its servers, or from where you keep it\"",
             path,
             result == -EACCES   ? "others can read it, or you cannot: chmod 600"
             : result == -EINVAL ? "it holds no key"
                                 : error_text(result));
    return -ERR_NO_DISK_KEY;
}

static int disk_key_keep(void *context, const struct format_uuid *cluster,
                         const uint8_t key[DISK_KEY_BYTES])
{
    char text[DISK_KEY_TEXT];
    const char *path = disk_key_path(disks_folder(), cluster);
    uint8_t known[DISK_KEY_BYTES];
    if (disk_key_read(path, known) == 0 && memcmp(known, key, sizeof known) == 0)
        return 0; /* it may be a link to a safer place */
    hex_print(key, DISK_KEY_BYTES, text);
    text[DISK_KEY_TEXT - 2] = '\n';
    text[DISK_KEY_TEXT - 1] = '\0';
    int result = demo_make_dirs(disks_folder());
    if (result == 0)
        result = keys_write(path, text);
    if (result == 0)
        return 0;
    log_error("disk-key", "file=%s error=\"%s\" effect=\"the disk is not formatted\"", path,
              error_text(result));
    return -EIO;
}

const struct disk_keyring keys_of_disks = {.find = disk_key_find, .keep = disk_key_keep};
