/* SPDX-License-Identifier: MIT */
/* claudefs restore (theory in backup/restore.c). */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>
#include <time.h>

#include "backup/backup.h"
#include "base/hex.h"
#include "cmd/demo.h"
#include "cmd/keys.h"
#include "cmd/object_options.h"
#include "cmd/report.h"
#include "cmd/serve.h"
#include "cmd/session.h"
#include "cmd/tier_admin.h"

static int refuse(int exit_code, const char *where, const char *why, const char *fix)
{
    return report_error(exit_code, &(struct report){.what = "cannot restore",
                                                    .where = where,
                                                    .why = why,
                                                    .effect = "nothing was changed",
                                                    .fix = fix});
}

static int read_key(const char *path, uint8_t key[MAP_BLOB_KEY_BYTES])
{
    const char *fix = "--key takes a file of mode 0600 with what claudefs bucket key has printed";
    char text[256];
    int result = keys_read(path, text, sizeof text);
    if (result < 0)
        return refuse(EX_NOINPUT, path,
                      result == -EACCES ? "others can read this file" : error_text(result), fix);
    const char *digits = text + strspn(text, " \t\r\n");
    if (!hex_parse(digits, MAP_BLOB_KEY_BYTES, key) ||
        isxdigit((uint8_t)digits[2 * MAP_BLOB_KEY_BYTES]))
        return refuse(EX_DATAERR, path, "a key has 64 hexadecimal digits", fix);
    return EX_OK;
}

static may_yield int find_fiber(void *context)
{
    return backup_restore_find(context);
}

static int find_cut(const struct command_line *line, struct backup_restore *restore)
{
    const char *bucket = command_value(line, "bucket"), *key = command_value(line, "key");
    if (!bucket || !key)
        return refuse(EX_USAGE, NULL, "--bucket and --key are needed",
                      "see claudefs restore --help");
    int exit_code = bucket_options_read(line, bucket, &restore->place, &restore->secrets);
    if (exit_code == EX_OK)
        exit_code = read_key(key, restore->secrets.blob_key);
    if (exit_code != EX_OK)
        return exit_code;
    int result = session_run("find", find_fiber, restore);
    if (result == -ENOENT)
        return refuse(EX_NOINPUT, bucket, "the bucket has no backup that this key opens",
                      "check the key; of several buckets, the cluster's first one has the backups");
    if (result < 0)
        return refuse(EX_UNAVAILABLE, restore->place.endpoint,
                      restore->why[0] ? restore->why : error_text(result),
                      object_options_fix(result));
    return EX_OK;
}

/* Users choose the names, so none may control the terminal, or look like a further line. */
static void print_incomplete(void *context, const char *path)
{
    uint64_t *count = context;
    ++*count;
    printf("incomplete: ");
    for (const unsigned char *at = (const unsigned char *)path; *at; at++)
        printf(iscntrl(*at) || *at == '\\' ? "\\%03o" : "%c", *at);
    printf("\n");
}

static void print_result(const struct backup_restore *restore, uint64_t incomplete)
{
    const time_t cut = (time_t)(restore->cut_ns / NS_PER_S), now = time(NULL);
    char date[32];
    struct tm parts;
    (void)strftime(date, sizeof date, "%F %T", gmtime_r(&cut, &parts));
    printf("\nRestored the state of %s UTC. It is %s old; later changes are lost.\n", date,
           report_duration((uint64_t)MAX(now - cut, (time_t)0) * 1000));
    if (incomplete > 0)
        printf(
            "Incomplete files, named above: %llu. Reading what had not been uploaded gives EIO.\n"
            "Remove them before you import or rsync them again: their sizes and times look "
            "right.\n",
            (unsigned long long)incomplete);
    else
        printf("All files of that state are complete.\n");
    printf("Data are fetched as they are read. Keys of the lost cluster do not work here.\n");
    if (!restore->claims)
        printf("This cluster only reads its buckets. When the old one is gone for good: claudefs "
               "bucket claim\n");
}

int command_restore(const struct command_line *line)
{
    uint64_t incomplete = 0;
    struct backup_restore restore = {.claims = command_flag(line, "claim"),
                                     .incomplete = print_incomplete,
                                     .context = &incomplete};
    const bool is_demo =
        command_flag(line, "dir") && line->count == 0 && !command_flag(line, "listen");
    if (!is_demo && (command_flag(line, "nodes") || command_flag(line, "copies") ||
                     command_flag(line, "reactors") || command_flag(line, "mount")))
        return refuse(EX_USAGE, NULL,
                      "--nodes, --copies, --reactors and --mount are for a demo cluster",
                      "for that, give --dir DIR without DEVICE and --listen");
    int exit_code = find_cut(line, &restore);
    if (exit_code == EX_OK)
        exit_code = is_demo ? demo_begin(line, &restore) : serve_begin(line, &restore);
    if (exit_code == EX_OK)
        print_result(&restore, incomplete);
    backup_restore_fini(&restore);
    return exit_code;
}
