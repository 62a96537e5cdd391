/* SPDX-License-Identifier: MIT */
/* The kinds of registers: pieces of a file system that change as a whole. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "concurrent.h"

static int done(int64_t result)
{
    return result < 0 ? -errno : 0;
}

/* 0 also if there is nothing: then *value is 0. */
static int looked(int64_t result, uint64_t found, uint64_t *value)
{
    *value = result < 0 ? 0 : found;
    return result < 0 && errno != ENOENT && errno != ENODATA ? -errno : 0;
}

/* ---- eight bytes of a file, by calls and through a mapping ---- */

static int word_read(struct place *place, uint64_t *value)
{
    if (place->mapping && place->turn++ % 2) {
        *value = *(volatile uint64_t *)(void *)(place->mapping + place->offset);
        return 0;
    }
    ssize_t result = pread(place->fd, value, sizeof *value, (off_t)place->offset);
    return result == sizeof *value ? 0 : result < 0 ? -errno : -EIO;
}

static int word_set(struct place *place, uint64_t *value)
{
    if (place->mapping && place->turn++ % 2) {
        *(volatile uint64_t *)(void *)(place->mapping + place->offset) = *value;
        return place->sync ? done(msync(place->mapping, MAPPING_BYTES, MS_SYNC)) : 0;
    }
    return done(pwrite(place->fd, value, sizeof *value, (off_t)place->offset));
}

/* ---- attributes ---- */

static int see(struct place *place, struct stat *stat)
{
    return place->turn++ % 2 ? fstat(place->fd, stat) : lstat(place->path, stat);
}

static int size_read(struct place *place, uint64_t *value)
{
    struct stat stat = {0};
    int result = see(place, &stat);
    return looked(result, (uint64_t)stat.st_size, value);
}

static int size_set(struct place *place, uint64_t *value)
{
    return done(place->turn++ % 2 ? ftruncate(place->fd, (off_t)*value)
                                  : truncate(place->path, (off_t)*value));
}

static int mtime_read(struct place *place, uint64_t *value)
{
    struct stat stat = {0};
    int result = see(place, &stat);
    return looked(result, (uint64_t)stat.st_mtim.tv_sec, value);
}

static int mtime_set(struct place *place, uint64_t *value)
{
    struct timespec time = {.tv_sec = (time_t)*value};
    return done(place->turn++ % 2
                    ? futimens(place->fd, (struct timespec[]){time, time})
                    : utimensat(AT_FDCWD, place->path, (struct timespec[]){time, time}, 0));
}

static int mode_read(struct place *place, uint64_t *value)
{
    struct stat stat = {0};
    int result = see(place, &stat);
    return looked(result, stat.st_mode & 0177, value);
}

static int mode_set(struct place *place, uint64_t *value)
{
    *value &= 0177;
    mode_t mode = 0600 | (mode_t)*value;
    return done(place->turn++ % 2 ? fchmod(place->fd, mode) : chmod(place->path, mode));
}

static int xattr_read(struct place *place, uint64_t *value)
{
    uint64_t found = 0;
    ssize_t bytes = getxattr(place->path, "user.a", &found, sizeof found);
    return looked(bytes, found, value);
}

static int xattr_set(struct place *place, uint64_t *value)
{
    return done(setxattr(place->path, "user.a", value, sizeof *value, 0));
}

static int xattr_make(struct place *place, uint64_t *value)
{
    return done(setxattr(place->path, "user.a", value, sizeof *value, XATTR_CREATE));
}

static int xattr_remove(struct place *place, uint64_t *value)
{
    return done(removexattr(place->path, "user.a"));
}

/* ---- names: the number is in a symbolic link, or is that of the inode ---- */

static int link_read(struct place *place, uint64_t *value)
{
    char text[32] = "";
    ssize_t bytes = readlink(place->path, text, sizeof text - 1);
    return looked(bytes, strtoull(text, NULL, 10), value);
}

static int symlink_make_at(const char *path, uint64_t value)
{
    char text[32];
    snprintf(text, sizeof text, "%llu", (unsigned long long)value);
    return done(symlink(text, path));
}

static int link_make(struct place *place, uint64_t *value)
{
    return symlink_make_at(place->path, *value);
}

static int link_set(struct place *place, uint64_t *value)
{
    int result = symlink_make_at(place->spare, *value);
    return result < 0 ? result : done(rename(place->spare, place->path));
}

static int name_remove(struct place *place, uint64_t *value)
{
    return done(unlink(place->path));
}

static int inode_read(struct place *place, uint64_t *value)
{
    struct stat stat = {0};
    int result = lstat(place->path, &stat);
    return looked(result, stat.st_ino, value);
}

static int file_make_at(const char *path, int flags, uint64_t *value)
{
    struct stat stat;
    int fd = open(path, O_WRONLY | O_CREAT | flags, 0644);
    if (fd < 0)
        return -errno;
    int result = done(fstat(fd, &stat));
    *value = stat.st_ino;
    close(fd);
    return result;
}

static int file_make(struct place *place, uint64_t *value)
{
    return file_make_at(place->path, place->exclusive, value);
}

static int file_set(struct place *place, uint64_t *value)
{
    int result = file_make_at(place->spare, O_EXCL, value);
    return result < 0 ? result : done(rename(place->spare, place->path));
}

/* Two names of one directory cannot be: so of all who make it, one does. */
static int directory_read(struct place *place, uint64_t *value)
{
    return looked(access(place->path, F_OK), 1, value);
}

static int directory_make_one(struct place *place, uint64_t *value)
{
    *value = 1;
    return done(mkdir(place->path, 0755));
}

static int directory_remove_one(struct place *place, uint64_t *value)
{
    return done(rmdir(place->path));
}

const struct register_kind register_kinds[] = {
    {"words", FEATURE_DATA, {word_read, word_set, NULL, NULL}, {"by call", "by mapping"}},
    {"sizes", FEATURE_DATA, {size_read, size_set, NULL, NULL}, {"by name", "by descriptor"}},
    {"mtimes", FEATURE_TIMES, {mtime_read, mtime_set, NULL, NULL}, {"by name", "by descriptor"}},
    {"modes", FEATURE_STATS, {mode_read, mode_set, NULL, NULL}, {"by name", "by descriptor"}},
    {"xattrs", FEATURE_XATTRS, {xattr_read, xattr_set, xattr_make, xattr_remove}, {"", ""}},
    {"symlinks", FEATURE_LINKS, {link_read, link_set, link_make, name_remove}, {"", ""}},
    {"files", FEATURE_NAMES, {inode_read, file_set, file_make, name_remove}, {"", ""}},
    {"directories",
     FEATURE_NAMES,
     {directory_read, NULL, directory_make_one, directory_remove_one},
     {"", ""}},
};
const uint32_t register_kinds_count = ARRAY_COUNT(register_kinds);

void place_open(const struct twin *twin, struct place *place, uint32_t worker, uint32_t kind,
                uint32_t index)
{
    char top[PATH_BYTES];
    bool words = kind == 0; /* all in one file, two on a page */
    directory_path(twin, mount_of(twin, worker), top);
    *place = (struct place){
        .fd = -1,
        .offset = index * 2056ull,
        .sync = !has(twin, FEATURE_BARE),
        .blind = has(twin, FEATURE_BLIND),
        .exclusive = twin->plant == PLANT_CREATE ? 0 : O_EXCL,
    };
    snprintf(place->path, FULL_BYTES, "%s/%s%u", top, register_kinds[kind].name, words ? 0 : index);
    snprintf(place->spare, FULL_BYTES, "%s/spare%u", top, worker);
    if (register_kinds[kind].act[ACTION_MAKE] && register_kinds[kind].feature != FEATURE_XATTRS)
        return;
    place->fd = open(place->path, O_RDWR | O_CREAT, 0600);
    if (place->fd < 0)
        difference(twin, "open %s: %s", place->path, strerrorname_np(errno));
    if (!words || !has(twin, FEATURE_MAPS))
        return;
    void *at = mmap(NULL, MAPPING_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, place->fd, 0);
    if (at == MAP_FAILED)
        difference(twin, "mmap %s: %s", place->path, strerrorname_np(errno));
    else
        place->mapping = at;
}
