/* SPDX-License-Identifier: MIT */
#include "session/keys.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/log.h"
#include "base/mem.h"
#include "env/env.h"
#include "env/key.h"
#include "env/linux.h"
#include "session/text.h"
#include "session/text_file.h"

enum { KEYS_MAX = 64 };

/* As keys_read. It closes fd. */
static int read_secret(int fd, char *text, size_t bytes)
{
    struct stat stat_now;
    ssize_t count = fstat(fd, &stat_now) < 0 ? -1 : read(fd, text, bytes);
    int result = count < 0 ? -errno : 0;
    close(fd);
    if (result == 0 && (stat_now.st_mode & 077))
        return -EACCES;
    if (result == 0 && (size_t)count == bytes)
        return -EINVAL;
    if (result == 0)
        text[count] = '\0';
    return result;
}

int keys_read(const char *path, char *text, size_t bytes)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    return fd < 0 ? -errno : read_secret(fd, text, bytes);
}

static const char *own_folder(const char *name)
{
    const char *state = secure_getenv("XDG_STATE_HOME");
    const char *home = secure_getenv("HOME");
    return state && state[0] == '/' ? text_format("%s/claudefs/%s", state, name)
                                    : text_format("%s/.claudefs/%s", home ? home : "/root", name);
}

const char *keys_folder(void)
{
    return own_folder("keys");
}

const char *keys_nfs_folder(void)
{
    return geteuid() == 0 ? KEYS_NFS_MACHINE : own_folder("nfs");
}

static thread_local const char *unused; /* why not; NULL: nothing was left aside */
static thread_local const char *chosen;
static thread_local bool any_due; /* of the keys in use */
static thread_local struct keys_held *holder;
static thread_local struct found *unsettled; /* from keys_use to keys_settle */

struct found {
    char texts[KEYS_MAX][KEY_TEXT_MAX];
    const char *rows[KEYS_MAX];
    const char *paths[KEYS_MAX];
    uint32_t count;
    bool any_due;
    int shortage; /* -EMFILE, -ENFILE: there may be more */
};

static void note_shortage(struct found *found, int result)
{
    if (result == -EMFILE || result == -ENFILE)
        found->shortage = result;
}

static const char *how_to_get(void)
{
    return text_format("ask an administrator for a key (claudefs key add NAME NAME.key); put it "
                       "into %s, or name it with CLAUDEFS_KEY=FILE",
                       keys_folder());
}

/* Not a pipe, nor a file that somebody has protected, or has given two names. */
static bool is_replaceable(const char *path)
{
    struct stat file;
    return stat(path, &file) == 0 && S_ISREG(file.st_mode) && file.st_uid == geteuid() &&
           (file.st_mode & S_IWUSR) && file.st_nlink == 1;
}

/* reads: keys_read, or one like it. */
static void take(struct found *found, const char *path, int (*reads)(const char *, char *, size_t))
{
    struct key_owner owner;
    char *text = found->texts[found->count];
    int result = found->count < KEYS_MAX ? reads(path, text, KEY_TEXT_MAX) : -ENOSPC;
    note_shortage(found, result);
    if (result == 0)
        result = key_read(text, &owner);
    if (result == 0) {
        found->any_due |= key_is_due(&owner) && is_replaceable(path);
        found->paths[found->count] = path;
        found->rows[found->count++] = text;
    }
    if (result == -EACCES)
        unused =
            faccessat(AT_FDCWD, path, R_OK, AT_EACCESS) == 0
                ? text_format("others can read %s, so it is not used: chmod 600", path)
                : text_format("you may not read %s. Work as its owner, or %s", path, how_to_get());
    if (result < 0 && result != -ENOENT)
        log_warn("key", "file=%s why=\"%s\" effect=\"it is not used\"", path,
                 result == -EACCES   ? "others can read it, or you cannot"
                 : result == -EINVAL ? "it holds no key"
                                     : error_text(result));
}

static void take_all(struct found *found, const char *path)
{
    DIR *dir = opendir(path);
    const struct dirent *entry;
    note_shortage(found, dir ? 0 : -errno);
    while (dir && (entry = readdir(dir)) && found->count < KEYS_MAX) {
        size_t bytes = strlen(entry->d_name);
        if (bytes > strlen(KEYS_SUFFIX) &&
            strcmp(entry->d_name + bytes - strlen(KEYS_SUFFIX), KEYS_SUFFIX) == 0)
            take(found, text_format("%s/%s", path, entry->d_name), keys_read);
    }
    if (dir)
        closedir(dir);
}

void keys_choose(const char *path)
{
    chosen = path;
}

static bool is_of(const char *text, const struct format_uuid *cluster)
{
    struct key_owner owner;
    return key_read(text, &owner) == 0 && memcmp(&owner.cluster, cluster, sizeof *cluster) == 0;
}

/* In a directory such as /tmp, anybody may take a name that has become free. */
static bool is_trusted(const struct stat *file)
{
    return file->st_uid == 0 || file->st_uid == geteuid() || file->st_uid == holder->uid;
}

static bool is_trusted_file(const struct stat *file)
{
    return is_trusted(file) && S_ISREG(file->st_mode);
}

/* As keys_read. -ENOENT also for a file that is not trusted. The name may get another file between
 * the look and the open, even a pipe. So the open does not wait, and its file is judged, too. */
static int read_held(const char *path, char *text, size_t bytes)
{
    struct stat file;
    if (lstat(path, &file) < 0 || !is_trusted(&file) || stat(path, &file) < 0 ||
        !is_trusted_file(&file))
        return -ENOENT;
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0)
        return -errno;
    if (fstat(fd, &file) == 0 && is_trusted_file(&file))
        return read_secret(fd, text, bytes);
    close(fd);
    return -ENOENT;
}

/* Other files are left aside: their keys may have other rights. */
static void take_held(struct found *found, const struct format_uuid *cluster)
{
    take(found, holder->path, read_held);
    if (found->count > 0 && is_of(found->rows[0], cluster))
        return;
    memset(found, 0, sizeof *found);
    found->paths[0] = ""; /* no renewal is written over what the file has now */
    found->rows[found->count++] = strcpy(found->texts[0], holder->text);
}

/* The caller frees it. */
static struct found *find_keys(void)
{
    const char *named = chosen ? chosen : secure_getenv("CLAUDEFS_KEY");
    struct found *found = mem_zalloc(sizeof *found);
    struct key_owner held;
    if (holder && holder->text[0] && key_read(holder->text, &held) == 0) {
        take_held(found, &held.cluster);
    } else if (named) {
        take(found, named, keys_read);
        if (found->count == 0 && !unused)
            unused = text_format("%s is not the file of a key: name another one", named);
    } else {
        take_all(found, keys_folder());
        take_all(found, KEYS_MACHINE);
    }
    return found;
}

void keys_cut_to_secret(char *text)
{
    char *end = strstr(text, "-----END PRIVATE KEY");
    if (end)
        *end = '\0';
}

uint64_t keys_secret(uint64_t purpose)
{
    struct found *found = find_keys();
    uint64_t sum = found->count > 0 ? 0 : env_entropy_u64();
    for (uint32_t i = 0; i < found->count; i++) { /* in any order */
        char text[KEY_TEXT_MAX + 32];
        uint64_t hash[KEY_PRINT_BYTES / sizeof sum];
        keys_cut_to_secret(found->texts[i]);
        const int bytes =
            snprintf(text, sizeof text, "%llu %s", (unsigned long long)purpose, found->rows[i]);
        key_hash(text, (size_t)bytes, (uint8_t *)hash);
        sum += hash[0];
    }
    mem_free(found);
    return sum | 1;
}

int keys_use(void)
{
    struct found *found = find_keys();
    int result = found->shortage    ? found->shortage
                 : found->count > 0 ? net_use_keys(found->rows, found->count)
                                    : -ENOKEY;
    any_due = found->any_due;
    if (holder && !unsettled)
        unsettled = found;
    else
        mem_free(found);
    return result;
}

void keys_hold(struct keys_held *held)
{
    holder = held;
}

/* A connection shows the first key that fits (env/linux/linux_tls.c). */
void keys_settle(const struct format_uuid *cluster)
{
    uint32_t i = 0;
    while (i < unsettled->count && !is_of(unsettled->rows[i], cluster))
        i++;
    if (i < unsettled->count) {
        struct stat file;
        if (!holder->text[0] && strlen(unsettled->paths[i]) < sizeof holder->path) {
            strcpy(holder->path, unsettled->paths[i]);
            holder->uid = stat(holder->path, &file) == 0 ? file.st_uid : 0;
        }
        strcpy(holder->text, unsettled->rows[i]);
    }
    mem_free(unsettled);
    unsettled = NULL;
}

/* A link stays a link. */
static void replace(const char *path, const char *text)
{
    char real[PATH_MAX];
    if (!realpath(path, real) || !is_replaceable(real))
        return;
    /* Many processes may do this at once, so each has a draft of its own. */
    const char *draft = text_format("%s.%llx", real, (unsigned long long)env_entropy_u64());
    int result = text_file_write(draft, text, 0600);
    if (result == 0 && rename(draft, real) < 0)
        result = -errno;
    if (result == 0)
        return;
    (void)unlink(draft); /* there may be none */
    log_info("key", "file=%s why=\"%s\" effect=\"each process renews its certificate anew\"", real,
             error_text(result));
}

void keys_keep_renewed(void)
{
    if (!any_due)
        return;
    any_due = false;
    struct found *found = find_keys();
    for (uint32_t i = 0; i < found->count; i++) {
        if (linux_key_update(found->texts[i]))
            replace(found->paths[i], found->texts[i]);
    }
    mem_free(found);
}

const char *keys_advice(void)
{
    return unused ? unused : how_to_get();
}
