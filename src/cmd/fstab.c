/* SPDX-License-Identifier: MIT */
#include "cmd/fstab.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "cmd/process.h"
#include "cmd/report.h"
#include "session/text_file.h"

enum { FILE_BYTES_MAX = 4 << 20, LINE_BYTES_MAX = 3 * PATH_MAX };
enum { LOCK_TIMEOUT_MS = 10000, LOCK_RETRY_MS = 10 };

/* ---- lines ----------------------------------------------------------------------------------- */

static bool is_ours(const struct mntent *entry)
{
    return strcmp(entry->mnt_type, "claudefs") == 0 ||
           strcmp(entry->mnt_type, "fuse.claudefs") == 0;
}

static bool is_at(const struct mntent *entry, const char *place)
{
    size_t bytes = strlen(place);
    return strncmp(entry->mnt_dir, place, bytes) == 0 &&
           entry->mnt_dir[bytes + strspn(entry->mnt_dir + bytes, "/")] == '\0';
}

/* False: a comment, or an empty line. The entry lives until the next call. */
static bool parse(char *line, size_t bytes, struct mntent *ret_entry)
{
    static char fields[LINE_BYTES_MAX];
    FILE *file = fmemopen(line, bytes, "r");
    bool found = file && getmntent_r(file, ret_entry, fields, sizeof fields);
    if (file)
        (void)fclose(file);
    return found;
}

static const char *escape(const char *field)
{
    const char *text = "";
    for (const char *at = field; *at; at++)
        text = report_text(strchr(" \t\n\\", *at) ? "%s\\%03o" : "%s%c", text, *at);
    return text;
}

/* Write what the text becomes. line NULL: it loses all lines of ours. 0 or -EEXIST. */
static int edit(char *text, const struct fstab_line *line, FILE *out)
{
    const char *wanted = line ? report_text("%s %s claudefs %s 0 0\n", escape(line->source),
                                            escape(line->place), escape(line->options))
                              : "";
    bool ends_line = true;
    for (size_t bytes; *text; text += bytes) {
        struct mntent entry;
        bytes = strcspn(text, "\n");
        bytes += text[bytes] == '\n';
        if (!parse(text, bytes, &entry) || !(line ? is_at(&entry, line->place) : is_ours(&entry))) {
            fwrite(text, 1, bytes, out);
            ends_line = text[bytes - 1] == '\n';
        } else if (is_ours(&entry)) {
            fputs(wanted, out); /* in the old one's place: the order of lines counts */
            wanted = "";
        } else {
            return -EEXIST;
        }
    }
    if (wanted[0])
        fprintf(out, "%s%s", ends_line ? "" : "\n", wanted);
    return 0;
}

/* ---- the file -------------------------------------------------------------------------------- */

/* text has FILE_BYTES_MAX zeroes. A file that is missing is empty. */
static int load(const char *path, char *text, struct stat *ret_status)
{
    struct stat status = {.st_mode = 0644, .st_uid = (uid_t)-1, .st_gid = (gid_t)-1};
    FILE *file = fopen(path, "re");
    int result = file || errno == ENOENT ? 0 : -errno;
    if (file) {
        size_t bytes = fread(text, 1, FILE_BYTES_MAX - 1, file);
        if (fstat(fileno(file), &status) < 0 || ferror(file))
            result = -EIO;
        else if (!feof(file) || strlen(text) != bytes)
            result = -EINVAL;
        (void)fclose(file);
    }
    *ret_status = status;
    return result;
}

static int rewrite(const char *path, const char *folder, const struct fstab_line *line, bool dry)
{
    char *before = mem_zalloc(FILE_BYTES_MAX), *after = NULL;
    size_t bytes;
    struct stat status;
    int result = load(path, before, &status);
    FILE *out = open_memstream(&after, &bytes);
    if (result == 0 && out)
        result = edit(before, line, out);
    if (!out || fclose(out) != 0)
        result = -ENOMEM;
    if (result == 0 && strcmp(before, after) != 0) {
        result = access(folder, W_OK) < 0 ? -errno : 0;
        if (result == 0 && !dry)
            result = text_file_write_like(path, after, &status);
        result = result < 0 ? result : 1;
    }
    free(after);
    mem_free(before);
    return result;
}

/* The lock is on the directory, since the file is replaced. Anybody can take it, so the wait has an
 * end. */
static int change(const char *given, const struct fstab_line *line, bool dry)
{
    char real[PATH_MAX];
    const char *path = realpath(given, real) ? real : given; /* a link stays one */
    const char *folder = report_text("%.*s/", (int)(strrchr(path, '/') - path), path);
    int lock = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (lock < 0)
        return -errno;
    const uint64_t deadline_ms = process_now_ms() + LOCK_TIMEOUT_MS;
    int result;
    while ((result = flock(lock, LOCK_EX | LOCK_NB) < 0 ? -errno : 0) == -EAGAIN &&
           process_now_ms() < deadline_ms)
        process_sleep_ms(LOCK_RETRY_MS);
    if (result == 0)
        result = rewrite(path, folder, line, dry);
    close(lock);
    return result;
}

int fstab_put(const char *path, const struct fstab_line *line, bool dry)
{
    return change(path, line, dry);
}

int fstab_clear(const char *path)
{
    return change(path, NULL, false);
}

uint32_t fstab_places(const char *path, const char *ret_places[FSTAB_PLACES_MAX])
{
    const struct mntent *entry;
    uint32_t count = 0;
    FILE *file = setmntent(path, "re");
    while (file && count < FSTAB_PLACES_MAX && (entry = getmntent(file))) {
        if (is_ours(entry))
            ret_places[count++] = report_text("%s", entry->mnt_dir);
    }
    if (file)
        endmntent(file);
    return count;
}
