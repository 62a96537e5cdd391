/* SPDX-License-Identifier: MIT */
/* A backend for ior, mdtest and io500, on libclaudefs. README.md says how to use it.
 *
 * Each rank has one connection, from its first call until the end of a phase. Errors of files end
 * the run, as the benchmarks expect. Verbs on names return -1 and set errno. */
#include <claudefs.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "aiori.h"
#include "utilities.h"

enum { BLOCK_BYTES = 4096, CHANGED_MAX = 1024 };

struct options {
    char *cluster;
    char *key;
    char *prefix;
    int no_times;
    int stale_ms;
};

struct file {
    int fd;
};

static struct cfs *connection;
static const aiori_xfer_hint_t *hints;
static char *changed[CHANGED_MAX]; /* directories, since the last sync */
static int changed_count;

/* ---- the connection -------------------------------------------------------------------------- */

static option_help *backend_options(aiori_mod_opt_t **ret_options, aiori_mod_opt_t *defaults)
{
    struct options *options = safeMalloc(sizeof *options);
    *options = defaults ? *(struct options *)defaults : (struct options){0};
    const option_help rows[] = {
        {0, "claudefs.cluster", "Addresses, or the directory of a demo", OPTION_OPTIONAL_ARGUMENT,
         's', &options->cluster},
        {0, "claudefs.key", "The file of a key", OPTION_OPTIONAL_ARGUMENT, 's', &options->key},
        {0, "claudefs.prefix", "Where the cluster is mounted: it is taken off each path",
         OPTION_OPTIONAL_ARGUMENT, 's', &options->prefix},
        {0, "claudefs.no-times", "Most overwrites change no times", OPTION_FLAG, 'd',
         &options->no_times},
        {0, "claudefs.stale-ms", "Reads and stats may miss what others have done for so long",
         OPTION_OPTIONAL_ARGUMENT, 'd', &options->stale_ms},
        LAST_OPTION,
    };
    *ret_options = (aiori_mod_opt_t *)options;
    return memcpy(safeMalloc(sizeof rows), rows, sizeof rows);
}

static struct cfs *fs_of(const aiori_mod_opt_t *given)
{
    const struct options *options = (const struct options *)given;
    if (connection)
        return connection;
    if (options->stale_ms < 0)
        ERR("claudefs.stale-ms is negative: give milliseconds, or leave it out");
    const struct cfs_options wanted = {
        .size = sizeof wanted,
        .flags = (options->no_times ? CFS_NOTIMES : 0) | (options->stale_ms ? CFS_STALE : 0),
        .key = options->key,
        .stale_ms = (uint32_t)options->stale_ms,
    };
    if (cfs_connect(options->cluster, &wanted, &connection) < 0)
        ERRF("claudefs: %s", cfs_connect_error());
    return connection;
}

/* The path in the cluster. */
static const char *inside(const char *path, const aiori_mod_opt_t *given)
{
    const char *prefix = ((const struct options *)given)->prefix;
    size_t bytes = prefix ? strlen(prefix) : 0;
    while (bytes > 0 && prefix[bytes - 1] == '/')
        bytes--;
    if (bytes == 0)
        return path;
    const size_t length = strlen(path);
    if (length < bytes && strncmp(path, prefix, length) == 0 &&
        (length <= 1 || prefix[length] == '/' || prefix[length - 1] == '/'))
        return "/"; /* io500 makes sure of each directory above its own */
    if (strncmp(path, prefix, bytes) != 0 || (path[bytes] != '/' && path[bytes] != '\0'))
        ERRF("claudefs: %s does not begin with claudefs.prefix, %s", path, prefix);
    return path[bytes] ? path + bytes : "/";
}

static int64_t must(int64_t result, const char *what, const char *name)
{
    if (result < 0)
        ERRF("claudefs: cannot %s %s: %s", what, name, strerror((int)-result));
    return result;
}

static int as_posix(int result)
{
    if (result < 0)
        errno = -result;
    return result < 0 ? -1 : 0;
}

/* ---- sync ------------------------------------------------------------------------------------ */

/* The library has no syncfs. The fsync of a directory covers its names, and the inodes and the
 * bytes of its small files: they are all in the log of one group. */
static void backend_sync(aiori_mod_opt_t *options)
{
    struct cfs *fs = fs_of(options);
    while (changed_count > 0) {
        char *dir = changed[--changed_count];
        const int fd = cfs_opendir(fs, dir);
        if (fd != -ENOENT) { /* else it was removed, and its parent is among them */
            must(cfs_fsync(fs, (int)must(fd, "open", dir)), "sync", dir);
            must(cfs_close(fs, fd), "close", dir);
        }
        free(dir);
    }
}

/* The path in the cluster, for a verb that changes the directory of its last name. */
static const char *to_change(const char *path, aiori_mod_opt_t *options)
{
    path = inside(path, options);
    size_t bytes = strlen(path);
    while (bytes > 0 && path[bytes - 1] == '/')
        bytes--;
    while (bytes > 0 && path[bytes - 1] != '/')
        bytes--;
    const char *dir = bytes > 0 ? path : "/";
    bytes = bytes > 0 ? bytes : 1;
    for (int i = changed_count; i-- > 0;) {
        if (strncmp(changed[i], dir, bytes) == 0 && changed[i][bytes] == '\0')
            return path;
    }
    if (changed_count == CHANGED_MAX)
        backend_sync(options);
    changed[changed_count] = memcpy(safeMalloc(bytes + 1), dir, bytes);
    changed[changed_count++][bytes] = '\0';
    return path;
}

static void backend_initialize(aiori_mod_opt_t *options)
{
    (void)fs_of(options); /* before the clock runs */
}

static void backend_finalize(aiori_mod_opt_t *options)
{
    (void)options;
    while (changed_count > 0)
        free(changed[--changed_count]);
    if (connection)
        must(cfs_disconnect(connection), "end", "the connection");
    connection = NULL;
}

/* ---- files ----------------------------------------------------------------------------------- */

static void backend_hints(aiori_xfer_hint_t *given)
{
    hints = given;
}

static bool is_dry(void)
{
    return hints && hints->dryRun;
}

/* IOR_TRUNC is left out: each rank creates a shared file, and would cut what others have written.
 * mdtest reads back through a descriptor that it has opened for writing. */
static aiori_fd_t *backend_open(char *path, int flags, aiori_mod_opt_t *options)
{
    const int access = flags & (IOR_RDWR | IOR_WRONLY) ? O_RDWR : O_RDONLY;
    const int more = (flags & IOR_CREAT ? O_CREAT : 0) | (flags & IOR_EXCL ? O_EXCL : 0) |
                     (flags & IOR_APPEND ? O_APPEND : 0);
    struct file *file = safeMalloc(sizeof *file);
    if (!is_dry()) {
        const char *name = flags & IOR_CREAT ? to_change(path, options) : inside(path, options);
        file->fd = (int)must(cfs_open(fs_of(options), name, (uint64_t)(access | more), 0664),
                             "open", path);
    }
    return (aiori_fd_t *)file;
}

static aiori_fd_t *backend_create(char *path, int flags, aiori_mod_opt_t *options)
{
    return backend_open(path, flags | IOR_CREAT | IOR_RDWR, options);
}

static void backend_fsync(aiori_fd_t *file, aiori_mod_opt_t *options)
{
    if (!is_dry())
        must(cfs_fsync(fs_of(options), ((struct file *)file)->fd), "sync", "a file");
}

static IOR_offset_t backend_xfer(int access, aiori_fd_t *file, IOR_size_t *data, IOR_offset_t bytes,
                                 IOR_offset_t offset, aiori_mod_opt_t *options)
{
    const int fd = ((struct file *)file)->fd;
    if (is_dry())
        return bytes;
    if (access != WRITE)
        return must(cfs_pread(fs_of(options), fd, data, (size_t)bytes, offset), "read", "a file");
    return must(cfs_pwrite(fs_of(options), fd, data, (size_t)bytes, offset), "write", "a file");
}

static void backend_close(aiori_fd_t *file, aiori_mod_opt_t *options)
{
    if (!is_dry())
        must(cfs_close(fs_of(options), ((struct file *)file)->fd), "close", "a file");
    free(file);
}

/* ---- names ----------------------------------------------------------------------------------- */

static void backend_remove(char *path, aiori_mod_opt_t *options)
{
    const int result = is_dry() ? 0 : cfs_unlink(fs_of(options), to_change(path, options));
    if (result < 0)
        WARNF("claudefs: cannot remove %s: %s", path, strerror(-result));
}

static int backend_mkdir(const char *path, mode_t mode, aiori_mod_opt_t *options)
{
    return as_posix(cfs_mkdir(fs_of(options), to_change(path, options), mode));
}

static int backend_rmdir(const char *path, aiori_mod_opt_t *options)
{
    return as_posix(cfs_rmdir(fs_of(options), to_change(path, options)));
}

static int backend_rename(const char *from, const char *to, aiori_mod_opt_t *options)
{
    return as_posix(
        cfs_rename(fs_of(options), to_change(from, options), to_change(to, options), 0));
}

static int backend_stat(const char *path, struct stat *ret_stat, aiori_mod_opt_t *options)
{
    struct cfs_stat found;
    const int result = cfs_stat(fs_of(options), inside(path, options), &found);
    if (result == 0)
        *ret_stat = (struct stat){.st_ino = found.ino,
                                  .st_mode = found.mode,
                                  .st_nlink = found.nlink,
                                  .st_uid = found.uid,
                                  .st_gid = found.gid,
                                  .st_size = (off_t)found.size,
                                  .st_blksize = BLOCK_BYTES,
                                  .st_blocks = (blkcnt_t)found.blocks,
                                  .st_atim = found.atime,
                                  .st_mtim = found.mtime,
                                  .st_ctim = found.ctime};
    return as_posix(result);
}

/* It says only whether the path exists. The verb that follows is judged by servers. */
static int backend_access(const char *path, int mode, aiori_mod_opt_t *options)
{
    struct stat found;
    (void)mode;
    return backend_stat(path, &found, options);
}

static IOR_offset_t backend_size(aiori_mod_opt_t *options, char *path)
{
    struct cfs_stat found = {0};
    if (!is_dry())
        must(cfs_stat(fs_of(options), inside(path, options), &found), "stat", path);
    return (IOR_offset_t)found.size;
}

/* ior asks about a file before it makes it. */
static int backend_statfs(const char *path, ior_aiori_statfs_t *ret_statfs,
                          aiori_mod_opt_t *options)
{
    struct cfs_statfs found;
    int result = cfs_statfs(fs_of(options), inside(path, options), &found);
    if (result == -ENOENT)
        result = cfs_statfs(fs_of(options), "/", &found);
    if (result == 0)
        *ret_statfs = (ior_aiori_statfs_t){.f_bsize = BLOCK_BYTES,
                                           .f_blocks = found.bytes / BLOCK_BYTES,
                                           .f_bfree = found.free_bytes / BLOCK_BYTES,
                                           .f_bavail = found.free_bytes / BLOCK_BYTES,
                                           .f_files = found.inodes,
                                           .f_ffree = found.free_inodes};
    return as_posix(result);
}

static char *backend_version(void)
{
    static char text[64];
    (void)snprintf(text, sizeof text, "%s", cfs_version()); /* it is short */
    return text;
}

ior_aiori_t claudefs_aiori = {
    .name = "CLAUDEFS",
    .get_options = backend_options,
    .get_version = backend_version,
    .initialize = backend_initialize,
    .finalize = backend_finalize,
    .xfer_hints = backend_hints,
    .create = backend_create,
    .open = backend_open,
    .xfer = backend_xfer,
    .fsync = backend_fsync,
    .close = backend_close,
    .remove = backend_remove,
    .mkdir = backend_mkdir,
    .rmdir = backend_rmdir,
    .rename = backend_rename,
    .stat = backend_stat,
    .access = backend_access,
    .get_file_size = backend_size,
    .statfs = backend_statfs,
    .sync = backend_sync,
    .enable_mdtest = true,
};
