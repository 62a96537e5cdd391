/* SPDX-License-Identifier: MIT */
/* Each function once. The judge is the kernel: a local directory, or the mount. */
#include "check.h"

#include <limits.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>

/* ---- paths: the same results as in a local directory ----------------------------------------- */

static const int open_flags[] = {
    O_RDONLY,
    O_WRONLY,
    O_RDONLY | O_DIRECTORY,
    O_RDONLY | O_NOFOLLOW,
    O_RDWR | O_CREAT | O_EXCL,
    O_RDWR | O_CREAT | O_NOFOLLOW,
    O_RDWR | O_CREAT | O_TRUNC,
};
enum verb { STAT, LSTAT, READLINK, MKDIR, SYMLINK, LINK, RENAME, RMDIR, UNLINK, OPEN };

static int by_library(int verb, const char *path)
{
    struct cfs_stat stat;
    char text[64];
    int fd;
    switch (verb) {
    case STAT:
        return (fd = cfs_stat(fs, path, &stat)) < 0 ? fd : (int)stat.mode;
    case LSTAT:
        return (fd = cfs_lstat(fs, path, &stat)) < 0 ? fd : (int)stat.mode;
    case READLINK:
        return cfs_readlink(fs, path, text, sizeof text);
    case MKDIR:
        return cfs_mkdir(fs, path, 0777);
    case SYMLINK:
        return cfs_symlink(fs, "file", path);
    case LINK:
        return cfs_link(fs, "other", path);
    case RENAME:
        return (fd = cfs_rename(fs, path, "away", 0)) < 0 ? fd : cfs_rename(fs, "away", path, 0);
    case RMDIR:
        return cfs_rmdir(fs, path);
    case UNLINK:
        return cfs_unlink(fs, path);
    default:
        return (fd = cfs_open(fs, path, open_flags[verb - OPEN], 0666)) < 0 ? fd
                                                                            : cfs_close(fs, fd);
    }
}

static int by_kernel(int verb, const char *path)
{
    struct stat found;
    char text[64];
    int fd;
    switch (verb) {
    case STAT:
        return stat(path, &found) < 0 ? -1 : (int)found.st_mode;
    case LSTAT:
        return lstat(path, &found) < 0 ? -1 : (int)found.st_mode;
    case READLINK:
        return (int)readlink(path, text, sizeof text);
    case MKDIR:
        return mkdir(path, 0777);
    case SYMLINK:
        return symlink("file", path);
    case LINK:
        return link("other", path);
    case RENAME:
        return rename(path, "away") < 0 ? -1 : rename("away", path);
    case RMDIR:
        return rmdir(path);
    case UNLINK:
        return unlink(path);
    default:
        return (fd = open(path, open_flags[verb - OPEN], 0666)) < 0 ? -1 : close(fd);
    }
}

static void both(int verb, const char *path)
{
    const int got = by_library(verb, path), kernel = by_kernel(verb, path);
    const int wanted = kernel < 0 ? -errno : kernel;
    if (got != wanted)
        fprintf(stderr, "verb %d on \"%s\": the kernel says %d\n", verb, path, wanted);
    IS(got, wanted);
}

/* Put the tree as it was, on both sides. */
static void tree_mend(void)
{
    static const char *const links[][2] = {
        {"file", "to-file"}, {"dir", "to-dir"}, {"dir/absent", "dangling"}, {"loop", "loop"}};
    both(UNLINK, "absent");
    both(RMDIR, "absent");
    both(UNLINK, "dir/absent");
    both(MKDIR, "dir");
    both(MKDIR, "dir/sub");
    both(OPEN + 4, "file");
    both(OPEN + 4, "other");
    for (size_t i = 0; i < COUNT(links); i++)
        IS(cfs_symlink(fs, links[i][0], links[i][1]),
           symlink(links[i][0], links[i][1]) < 0 ? -errno : 0);
}

void case_paths(void)
{
    static const char *const paths[] = {
        "",         "file",     "file/",      "file/.",      "file/x", "dir",
        "dir/",     "dir/.",    "dir/sub/..", "dir//sub/",   "absent", "absent/",
        "absent/x", "absent/.", "to-file",    "to-file/",    "to-dir", "to-dir/sub",
        "dangling", "loop",     "loop/x",     "dir/../file",
    };
    OK(chdir(scratch));
    OK(mkdir(root, 0755));
    OK(chdir(root));
    tree_mend();
    for (int verb = 0; verb < OPEN + (int)COUNT(open_flags); verb++) {
        for (size_t i = 0; i < COUNT(paths); i++) {
            const bool reads = verb <= READLINK || (verb >= OPEN && verb < OPEN + 4);
            both(verb, paths[i]);
            if (!reads)
                tree_mend();
        }
    }
    struct cfs_stat top, above;
    OK(cfs_stat(fs, "/", &top));
    OK(cfs_stat(fs, "/../dir/../..", &above));
    IS(above.ino, top.ino);
    IS(cfs_rename(fs, "file", "other", RENAME_NOREPLACE), -EEXIST);
    IS(cfs_rename(fs, "file", "dir", 0), -EISDIR);
    IS(cfs_rename(fs, "dir", "file", 0), -ENOTDIR);
    IS(cfs_rename(fs, "dir", "dir/sub/in", 0), -EINVAL);
    IS(cfs_link(fs, "dir", "second"), -EPERM);
    OK(cfs_rename(fs, "file", "dir", RENAME_EXCHANGE));
    OK(cfs_stat(fs, "file/sub", &top));
}

/* ---- files ----------------------------------------------------------------------------------- */

enum { LARGE = 2 * CFS_IO_MAX + 12345, HOLE = 1 << 20 };

static void holes_and_copies(int fd, uint8_t *wrote, uint8_t *got)
{
    OK(cfs_fallocate(fs, fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, HOLE, HOLE));
    memset(wrote + HOLE, 0, HOLE);
    IS(cfs_lseek(fs, fd, 0, SEEK_HOLE), HOLE);
    IS(cfs_lseek(fs, fd, HOLE, SEEK_DATA), 2 * HOLE);
    IS(cfs_lseek(fs, fd, LARGE, SEEK_DATA), -ENXIO);
    int copy = OK(cfs_open(fs, "copy", O_RDWR | O_CREAT | O_DSYNC, 0444));
    for (int64_t at = 0; at < LARGE;)
        at += OK(cfs_copy_range(fs, fd, at, copy, at, SIZE_MAX));
    IS(cfs_copy_range(fs, fd, LARGE, copy, 0, 1), 0);
    IS(cfs_copy_range(fs, fd, 0, fd, 10, 11), -EINVAL);
    OK(cfs_fallocate(fs, copy, 0, LARGE, 100));
    IS(cfs_lseek(fs, copy, -100, SEEK_END), LARGE);
    OK(cfs_ftruncate(fs, copy, LARGE - 1));
    int mounted = OK(open("copy", O_RDONLY));
    IS(read(mounted, got, LARGE), LARGE - 1);
    IS(memcmp(got, wrote, LARGE - 1), 0);
    OK(close(mounted));
    OK(cfs_close(fs, copy));
}

void case_files(void)
{
    uint8_t *wrote = malloc(LARGE), *got = malloc(LARGE + 1);
    fill(wrote, LARGE, 1);
    int fd = OK(cfs_open(fs, "large", O_RDWR | O_CREAT, 0666));
    const struct iovec out[] = {{wrote, 7}, {NULL, 0}, {wrote + 7, LARGE - 7}};
    const struct iovec in[] = {{got, CFS_IO_MAX + 1}, {got + CFS_IO_MAX + 1, LARGE - CFS_IO_MAX}};
    IS(cfs_writev(fs, fd, out, 3), LARGE);
    IS(cfs_lseek(fs, fd, 0, SEEK_CUR), LARGE);
    IS(cfs_read(fs, fd, got, 1), 0);
    IS(cfs_preadv(fs, fd, in, 2, 0), LARGE);
    IS(memcmp(got, wrote, LARGE), 0);
    IS(cfs_pwritev(fs, fd, out, 1, 100), 7);
    memcpy(wrote + 100, wrote, 7);
    IS(cfs_lseek(fs, fd, 99, SEEK_SET), 99);
    IS(cfs_readv(fs, fd, in, 2), LARGE - 99);
    IS(memcmp(got, wrote + 99, LARGE - 99), 0);
    OK(cfs_fdatasync(fs, fd));
    holes_and_copies(fd, wrote, got);

    OK(unlink("large")); /* by the mount: an open file lives on */
    IS(cfs_pread(fs, fd, got, 7, 0), 7);
    OK(cfs_ftruncate(fs, fd, 3));
    IS(cfs_pread(fs, fd, got, 7, 0), 3);
    OK(cfs_close(fs, fd));

    put_file("log", "one", 0644);
    fd = OK(cfs_open(fs, "log", O_RDWR | O_APPEND, 0));
    IS(cfs_write(fs, fd, "two", 3), 3);
    IS(cfs_lseek(fs, fd, 0, SEEK_CUR), 6);
    IS(cfs_pread(fs, fd, got, 10, 0), 6);
    IS(memcmp(got, "onetwo", 6), 0);
    OK(cfs_close(fs, OK(cfs_open(fs, "log", O_WRONLY | O_TRUNC, 0))));
    IS(cfs_pread(fs, fd, got, 10, 0), 0);
    free(wrote);
    free(got);
}

/* ---- attributes ------------------------------------------------------------------------------ */

static void same_as_mount(const char *path, const struct cfs_stat *got)
{
    struct stat wanted;
    OK(lstat(path, &wanted));
    IS(got->ino, wanted.st_ino);
    IS(got->mode, wanted.st_mode);
    IS(got->size, wanted.st_size);
    IS(got->blocks, wanted.st_blocks);
    IS(got->nlink, wanted.st_nlink);
    IS(got->uid, wanted.st_uid);
    IS(got->gid, wanted.st_gid);
    IS(memcmp(&got->mtime, &wanted.st_mtim, sizeof got->mtime), 0);
    IS(memcmp(&got->ctime, &wanted.st_ctim, sizeof got->ctime), 0);
}

void case_attributes(void)
{
    const struct timespec times[] = {{1000, 1}, {-2000, 2}}, omit[] = {{0, UTIME_OMIT}, {5, 6}};
    struct cfs_stat got;
    struct cfs_statfs figures;
    struct statvfs mounted;
    char text[32];
    IS(cfs_umask(fs, 027), 022);
    int fd = OK(cfs_open(fs, "file", O_WRONLY | O_CREAT, 0666));
    OK(cfs_symlink(fs, "file", "link"));
    OK(cfs_utimens(fs, "link", times, 0));
    OK(cfs_fstat(fs, fd, &got));
    TRUE(got.mode == (S_IFREG | 0640) && got.mtime.tv_sec == -2000 && got.btime.tv_sec > 1000);
    OK(cfs_futimens(fs, fd, omit));
    OK(cfs_chmod(fs, "link", 0604));
    OK(cfs_link(fs, "file", "second"));
    OK(cfs_stat(fs, "link", &got));
    TRUE(got.atime.tv_sec == 1000 && got.mtime.tv_nsec == 6 && got.mode == (S_IFREG | 0604));
    same_as_mount("second", &got);
    OK(cfs_utimens(fs, "link", omit, CFS_NOFOLLOW));
    OK(cfs_lstat(fs, "link", &got));
    TRUE(S_ISLNK(got.mode) && got.mtime.tv_sec == 5);
    IS(cfs_readlink(fs, "link", text, 4), -ERANGE);
    IS(cfs_readlink(fs, "link", text, 5), 4);
    IS(strcmp(text, "file"), 0);

    OK(cfs_setxattr(fs, "link", "user.a", "value", 5, XATTR_CREATE));
    IS(cfs_setxattr(fs, "file", "user.a", "", 0, XATTR_CREATE), -EEXIST);
    IS(cfs_setxattr(fs, "file", "user.b", "", 0, XATTR_REPLACE), -ENODATA);
    IS(getxattr("file", "user.a", text, sizeof text), 5);
    OK(setxattr("file", "user.a", "longer", 6, 0));
    IS(cfs_getxattr(fs, "file", "user.a", NULL, 0, 0), 6);
    IS(cfs_getxattr(fs, "file", "user.a", text, 5, 0), -ERANGE);
    IS(cfs_getxattr(fs, "file", "user.a", text, 6, 0), 6);
    IS(memcmp(text, "longer", 6), 0);
    IS(cfs_getxattr(fs, "link", "user.a", text, 6, CFS_NOFOLLOW), -ENODATA);
    IS(cfs_listxattr(fs, "file", text, sizeof text, 0), 7);
    IS(strcmp(text, "user.a"), 0);
    OK(cfs_removexattr(fs, "file", "user.a", 0));
    IS(cfs_listxattr(fs, "file", NULL, 0, 0), 0);

    OK(cfs_statfs(fs, "/", &figures));
    OK(statvfs(".", &mounted));
    IS(figures.bytes / mounted.f_frsize, mounted.f_blocks);
    TRUE(figures.free_bytes > 0 && figures.free_inodes < figures.inodes);
}

void case_listing(void)
{
    enum { NAMES = 300 };
    static struct cfs_dirent all[NAMES + 1];
    static const int steps[] = {1, 7, INT_MAX};
    char name[256];
    for (int i = 0; i < NAMES; i++) {
        (void)snprintf(name, sizeof name, "%0*d", i % 50 ? 3 : 255, i);
        if (i % 3)
            put_file(name, name, 0644);
        else
            OK(cfs_mkdir(fs, name, 0700));
    }
    int dir = OK(cfs_opendir(fs, "/"));
    for (size_t step = 0; step < COUNT(steps); step++) {
        bool seen[NAMES] = {0};
        int count = 0, got;
        IS(cfs_lseek(fs, dir, 0, SEEK_SET), 0);
        while ((got = OK(cfs_readdir(fs, dir, all + count, steps[step]))) > 0)
            count += got;
        IS(count, NAMES);
        for (int i = 0; i < NAMES; i++) {
            const long number = strtol(all[i].name, NULL, 10);
            TRUE(!seen[number]);
            seen[number] = true;
        }
    }
    for (int i = 0; i < NAMES; i++)
        same_as_mount(all[i].name, &all[i].stat);
    IS(cfs_lseek(fs, dir, all[99].next, SEEK_SET), all[99].next);
    IS(cfs_readdir(fs, dir, all + NAMES, 1), 1);
    IS(strcmp(all[NAMES].name, all[100].name), 0);
    OK(cfs_fsync(fs, dir));
    IS(cfs_read(fs, dir, name, 1), -EISDIR);
    OK(cfs_close(fs, dir));
}

/* ---- bad arguments --------------------------------------------------------------------------- */

static void refused(const char *where, const void *options, int error, const char *words)
{
    struct cfs *none = NULL;
    IS(cfs_connect(where, options, &none), error);
    TRUE(!none && strstr(cfs_connect_error(), words));
}

static void bad_connections(const char *long_text)
{
    struct {
        struct cfs_options known;
        uint64_t later;
    } newer = {{.size = sizeof newer}, 1};
    const uint32_t size = sizeof(struct cfs_options);
    struct cfs *other;
    IS(cfs_connect(cluster, NULL, NULL), -EINVAL);
    refused(cluster, &newer, -E2BIG, "newer");
    newer.later = 0;
    OK(cfs_connect(cluster, &newer.known, &other));
    OK(cfs_disconnect(other));
    refused(cluster, &(struct cfs_options){0}, -EINVAL, "options.size");
    refused(cluster, &(struct cfs_options){.size = size, .flags = 64}, -EINVAL, "options.flags");
    refused(cluster, &(struct cfs_options){.size = size, .uid = 1}, -EINVAL, "CFS_AS_USER");
    refused(cluster, &(struct cfs_options){.size = size, .flags = CFS_AS_USER, .group_count = 1},
            -EINVAL, "options.groups");
    refused(cluster, &(struct cfs_options){.size = size, .root = "/absent"}, -ENOENT, "/absent");
    refused(cluster, &(struct cfs_options){.size = size, .key = "/dev/null"}, -ENOKEY, "no key");
    refused("127.0.0.1:1", &(struct cfs_options){.size = size, .connect_timeout_ms = 50},
            -ETIMEDOUT, "no server answers");
    refused("127.0.0.1:x", NULL, -EINVAL, "HOST:PORT");
    refused(scratch, NULL, -ENOENT, "not the directory of a demo");
    refused(long_text, NULL, -ENAMETOOLONG, "4096");
}

static void bad_transfers(int fd)
{
    char byte = 0;
    const struct iovec huge[] = {{&byte, SIZE_MAX / 2}, {&byte, 2}};
    int reads = OK(cfs_open(fs, "file", O_RDONLY, 0)),
        writes = OK(cfs_open(fs, "file", O_WRONLY, 0));
    IS(cfs_write(fs, reads, &byte, 1), -EBADF);
    IS(cfs_read(fs, writes, &byte, 1), -EBADF);
    IS(cfs_ftruncate(fs, reads, 0), -EINVAL);
    IS(cfs_fallocate(fs, reads, 0, 0, 1), -EBADF);
    IS(cfs_copy_range(fs, fd, 0, reads, 0, 1), -EBADF);
    OK(cfs_close(fs, reads));
    TRUE(OK(cfs_open(fs, "file", O_RDONLY, 0)) != reads);
    IS(cfs_close(fs, reads), -EBADF);
    IS(cfs_read(fs, reads, &byte, 0), -EBADF);
    IS(cfs_fsync(fs, -1), -EBADF);
    IS(cfs_read(NULL, fd, &byte, 1), -EINVAL);
    IS(cfs_read(fs, fd, NULL, 1), -EINVAL);
    IS(cfs_write(fs, fd, NULL, 0), 0);
    IS(cfs_write(fs, fd, &byte, SIZE_MAX), -EINVAL);
    IS(cfs_readv(fs, fd, huge, 2), -EINVAL);
    IS(cfs_readv(fs, fd, huge, -1), -EINVAL);
    IS(cfs_pread(fs, fd, &byte, 1, INT64_MIN), -EINVAL);
    IS(cfs_pread(fs, fd, &byte, 1, INT64_MAX - 1), 0);
    IS(cfs_pwrite(fs, fd, &byte, 1, INT64_MAX - 1), -EFBIG);
    IS(cfs_lseek(fs, fd, INT64_MAX, SEEK_SET), INT64_MAX);
    IS(cfs_lseek(fs, fd, 1, SEEK_CUR), -EINVAL);
    IS(cfs_write(fs, fd, &byte, 1), -EFBIG);
    IS(cfs_lseek(fs, fd, INT64_MAX, SEEK_HOLE), -ENXIO);
    IS(cfs_lseek(fs, fd, 0, 99), -EINVAL);
    IS(cfs_ftruncate(fs, fd, INT64_MAX), -EFBIG);
    IS(cfs_fallocate(fs, fd, 0, INT64_MAX, INT64_MAX), -EFBIG);
    IS(cfs_fallocate(fs, fd, -1, 0, 1), -EOPNOTSUPP);
    IS(cfs_copy_range(fs, fd, 0, writes, INT64_MAX, 1), -EFBIG);
}

void case_arguments(void)
{
    static char long_text[70000];
    struct cfs_stat stat;
    struct cfs_dirent entry;
    memset(long_text, 'x', sizeof long_text - 1);
    bad_connections(long_text);
    put_file("file", "text", 0644);
    int fd = OK(cfs_open(fs, "file", O_RDWR, 0));
    bad_transfers(fd);
    IS(cfs_disconnect(NULL), -EINVAL);
    IS(cfs_open(fs, NULL, O_RDONLY, 0), -EINVAL);
    IS(cfs_open(fs, "file", 1ull << 63, 0), -EINVAL);
    IS(cfs_open(fs, "file", O_PATH, 0), -EINVAL);
    IS(cfs_open(fs, "file", O_ACCMODE, 0), -EINVAL);
    IS(cfs_open(fs, "/", O_TMPFILE | O_RDWR, 0), -EOPNOTSUPP);
    OK(mkfifo("fifo", 0666));
    IS(cfs_open(fs, "fifo", O_RDWR | O_CREAT, 0), -ENXIO);
    IS(cfs_open(fs, long_text, O_RDONLY, 0), -ENAMETOOLONG);
    IS(cfs_mkdir(fs, long_text + sizeof long_text - 257, 0), -ENAMETOOLONG);
    IS(cfs_rename(fs, "file", long_text, 0), -ENAMETOOLONG);
    IS(cfs_rename(fs, "file", "x", RENAME_WHITEOUT), -EINVAL);
    IS(cfs_symlink(fs, long_text, "link"), -ENAMETOOLONG);
    IS(cfs_symlink(fs, "", "link"), -ENOENT);
    IS(cfs_link(fs, "file", NULL), -EINVAL);
    IS(cfs_stat(fs, NULL, &stat), -EINVAL);
    IS(cfs_fstat(fs, fd, NULL), -EINVAL);
    IS(cfs_statfs(fs, "/", NULL), -EINVAL);
    IS(cfs_readdir(fs, fd, &entry, 1), -ENOTDIR);
    IS(cfs_readdir(fs, fd, &entry, -1), -EINVAL);
    IS(cfs_chown(fs, "file", 0, 0, 1), -EINVAL);
    IS(cfs_futimens(fs, fd, (struct timespec[]){{0, -1}, {0, 0}}), -EINVAL);
    IS(cfs_setxattr(fs, "file", long_text, "", 0, 0), -ERANGE);
    IS(cfs_setxattr(fs, "file", "user.a", long_text, sizeof long_text, 0), -E2BIG);
    IS(cfs_setxattr(fs, "file", "other.a", "", 0, 0), -EOPNOTSUPP);
    IS(cfs_getxattr(fs, "file", "user.a", NULL, 1, 0), -EINVAL);
    IS(cfs_setlock(fs, fd, &(struct cfs_lock){.type = 99}, 0), -EINVAL);
    IS(cfs_setlock(fs, fd, &(struct cfs_lock){F_WRLCK, 0, INT64_MAX, 2}, 0), -EOVERFLOW);
    IS(cfs_getlock(fs, fd, NULL), -EINVAL);
}
