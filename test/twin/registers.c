/* SPDX-License-Identifier: MIT */
/* The kinds of registers: pieces of a file system that change as a whole. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/mman.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/hash.h"
#include "concurrent.h"

#define ACL "system.posix_acl_access"

enum { STRANGER = 61001 };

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

static int word_at(int fd, uint64_t offset, uint64_t *value)
{
    ssize_t result = pread(fd, value, sizeof *value, (off_t)offset);
    return result == sizeof *value ? 0 : result < 0 ? -errno : -EIO;
}

static int word_read(struct place *place, uint64_t *value)
{
    if (place->mapping && place->turn++ % 2) {
        *value = *(volatile uint64_t *)(void *)(place->mapping + place->offset);
        return 0;
    }
    return word_at(place->fd, place->offset, value);
}

static int word_set(struct place *place, uint64_t *value)
{
    if (place->mapping && place->turn++ % 2) {
        *(volatile uint64_t *)(void *)(place->mapping + place->offset) = *value;
        return place->sync ? done(msync(place->mapping, MAPPING_BYTES, MS_SYNC)) : 0;
    }
    return done(pwrite(place->fd, value, sizeof *value, (off_t)place->offset));
}

static int half_set(struct place *place, uint64_t *value)
{
    return done(pwrite(place->writer, value, sizeof *value, (off_t)place->offset));
}

/* A file that nobody keeps open. */
static int visit_read(struct place *place, uint64_t *value)
{
    int fd = open(place->path, O_RDONLY);
    if (fd < 0)
        return -errno;
    int result = word_at(fd, place->offset, value);
    close(fd);
    return result;
}

static int visit_set(struct place *place, uint64_t *value)
{
    int fd = open(place->path, O_CREAT | (place->turn++ % 2 ? O_RDWR : O_WRONLY), 0600);
    if (fd < 0)
        return -errno;
    int result = done(pwrite(fd, value, sizeof *value, (off_t)place->offset));
    close(fd);
    return result;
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

static int end_read(struct place *place, uint64_t *value)
{
    const bool is_new = place->turn++ % 2 == 0;
    const int fd = is_new ? open(place->path, O_RDONLY) : place->fd;
    const off_t end = fd < 0 ? -1 : lseek(fd, 0, SEEK_END);
    const int result = done(end);
    *value = (uint64_t)end;
    if (is_new && fd >= 0)
        close(fd);
    return result;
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
    return looked(result, stat.st_mode & 077, value);
}

static int mode_set(struct place *place, uint64_t *value)
{
    *value &= 077;
    mode_t mode = 0700 | (mode_t)*value;
    return done(place->turn++ % 2 ? fchmod(place->fd, mode) : chmod(place->path, mode));
}

static int group_read(struct place *place, uint64_t *value)
{
    struct stat stat = {0};
    int result = see(place, &stat);
    return looked(result, stat.st_gid, value);
}

static int group_set(struct place *place, uint64_t *value)
{
    return done(place->turn++ % 2 ? fchown(place->fd, (uid_t)-1, (gid_t)*value)
                                  : chown(place->path, (uid_t)-1, (gid_t)*value));
}

/* 1: the file has a second name. */
static int count_read(struct place *place, uint64_t *value)
{
    struct stat stat = {0};
    int result = see(place, &stat);
    return looked(result, stat.st_nlink - 1, value);
}

static int count_change(struct place *place, bool links)
{
    char second[FULL_BYTES + 1];
    snprintf(second, sizeof second, "%s+", place->path);
    return done(links ? link(place->path, second) : unlink(second));
}

static int count_make(struct place *place, uint64_t *value)
{
    *value = 1;
    return count_change(place, true);
}

static int count_remove(struct place *place, uint64_t *value)
{
    return count_change(place, false);
}

/* ---- rights: 1 lets another user in, 2 keeps him out ---- */

static int right_set(struct place *place, uint64_t *value)
{
    *value = hash_u64(*value) % 2 + 1;
    return done(chmod(place->path, *value == 1 ? 0755 : 0700));
}

/* He asks, or he opens it. */
static int right_try(struct place *place, const char *name, uint64_t *value)
{
    const bool opens = place->turn++ % 2;
    setfsuid(STRANGER);
    const int fd =
        opens ? openat(place->top, name, O_RDONLY) : faccessat(place->top, name, R_OK, AT_EACCESS);
    const int result = done(fd);
    setfsuid(0);
    if (opens && fd >= 0)
        close(fd);
    *value = result == 0 ? 1 : 2;
    return result == -EACCES ? 0 : result;
}

static int right_read(struct place *place, uint64_t *value)
{
    return right_try(place, place->name, value);
}

static int door_read(struct place *place, uint64_t *value)
{
    char name[FULL_BYTES];
    snprintf(name, sizeof name, "%s/file", place->name);
    return right_try(place, name, value);
}

/* The number is the user whom the list names. */
struct acl {
    uint32_t version;
    struct {
        uint16_t tag, rights;
        uint32_t id;
    } entries[5];
};

static int acl_read(struct place *place, uint64_t *value)
{
    struct acl acl = {0};
    ssize_t bytes = place->turn++ % 2 ? fgetxattr(place->fd, ACL, &acl, sizeof acl)
                                      : getxattr(place->path, ACL, &acl, sizeof acl);
    return looked(bytes, acl.entries[1].id, value);
}

static int acl_set(struct place *place, uint64_t *value)
{
    const struct acl acl = {
        2, {{1, 6, 0}, {2, 4, (uint32_t)*value}, {4, 0, 0}, {16, 4, 0}, {32, 0, 0}}};
    return done(place->turn++ % 2 ? fsetxattr(place->fd, ACL, &acl, sizeof acl, 0)
                                  : setxattr(place->path, ACL, &acl, sizeof acl, 0));
}

/* ---- extended attributes ---- */

static int xattr_read(struct place *place, uint64_t *value)
{
    uint64_t found = 0;
    ssize_t bytes = place->turn++ % 2 ? fgetxattr(place->fd, "user.a", &found, sizeof found)
                                      : getxattr(place->path, "user.a", &found, sizeof found);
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

static int listed_read(struct place *place, uint64_t *value)
{
    const int fd = openat(place->top, ".", O_RDONLY);
    DIR *directory = fd < 0 ? NULL : fdopendir(fd);
    if (!directory)
        return -errno;
    *value = 0;
    errno = 0;
    for (const struct dirent *entry; (entry = readdir(directory));)
        *value = strcmp(entry->d_name, place->name) == 0 ? entry->d_ino : *value;
    const int result = -errno;
    closedir(directory);
    return result;
}

/* A file gets its name when it has its number, as editors and git do it. */
static int content_read(struct place *place, uint64_t *value)
{
    const int result = visit_read(place, value);
    *value = result == -ENOENT ? 0 : *value;
    return result == -ENOENT ? 0 : result;
}

static int content_put(struct place *place, uint64_t value, bool replaces)
{
    const bool closes_first = place->turn++ % 2;
    const int fd = open(place->spare, O_WRONLY | O_CREAT | O_EXCL, 0644);
    if (fd < 0)
        return -errno;
    int result = done(pwrite(fd, &value, sizeof value, (off_t)place->offset));
    if (closes_first)
        close(fd);
    if (result == 0)
        result = done((replaces ? rename : link)(place->spare, place->path));
    if (!replaces && unlink(place->spare) < 0)
        result = -errno;
    if (!closes_first)
        close(fd);
    return result;
}

static int content_set(struct place *place, uint64_t *value)
{
    return content_put(place, *value, true);
}

static int content_make(struct place *place, uint64_t *value)
{
    return content_put(place, *value, false);
}

/* An empty directory takes the place of another one. */
static int room_set(struct place *place, uint64_t *value)
{
    struct stat stat;
    if (mkdir(place->spare, 0755) < 0 || lstat(place->spare, &stat) < 0)
        return -errno;
    *value = stat.st_ino;
    return done(rename(place->spare, place->path));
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

#define TWO_WAYS {"by name", "by descriptor"}
#define ONE_WAY  {"", ""}

/* clang-format off */
const struct register_kind register_kinds[REGISTER_KINDS] = {
    {"words", FEATURE_DATA, SHAPE_WORDS, {word_read, word_set}, {"by call", "by mapping"}, false},
    {"halves", FEATURE_DATA, SHAPE_HALVES, {word_read, half_set}, ONE_WAY, false},
    {"visits", FEATURE_DATA, SHAPE_NAME, {visit_read, visit_set}, ONE_WAY, false},
    {"sizes", FEATURE_DATA, SHAPE_FILE, {size_read, size_set}, TWO_WAYS, false},
    {"ends", FEATURE_DATA, SHAPE_FILE, {end_read, size_set}, TWO_WAYS, false},
    {"mtimes", FEATURE_TIMES, SHAPE_FILE, {mtime_read, mtime_set}, TWO_WAYS, false},
    {"dirtimes", FEATURE_TIMES, SHAPE_DIRECTORY, {mtime_read, mtime_set}, TWO_WAYS, false},
    {"modes", FEATURE_STATS, SHAPE_FILE, {mode_read, mode_set}, TWO_WAYS, true},
    {"dirmodes", FEATURE_STATS, SHAPE_DIRECTORY, {mode_read, mode_set}, TWO_WAYS, true},
    {"groups", FEATURE_OWNERS, SHAPE_FILE, {group_read, group_set}, TWO_WAYS, true},
    {"counts", FEATURE_LINKS, SHAPE_FILE, {count_read, NULL, count_make, count_remove}, TWO_WAYS,
     true},
    {"rights", FEATURE_OWNERS, SHAPE_FILE, {right_read, right_set}, {"by access", "by open"},
     false},
    {"doors", FEATURE_OWNERS, SHAPE_DIRECTORY, {door_read, right_set}, {"by access", "by open"},
     false},
    {"acls", FEATURE_OWNERS, SHAPE_FILE, {acl_read, acl_set}, TWO_WAYS, false},
    {"xattrs", FEATURE_XATTRS, SHAPE_FILE, {xattr_read, xattr_set, xattr_make, xattr_remove},
     TWO_WAYS, true},
    {"symlinks", FEATURE_LINKS, SHAPE_NAME, {link_read, link_set, link_make, name_remove}, ONE_WAY,
     false},
    {"files", FEATURE_NAMES, SHAPE_NAME, {inode_read, file_set, file_make, name_remove}, ONE_WAY,
     false},
    {"listed", FEATURE_LISTS, SHAPE_NAME, {listed_read, file_set, file_make, name_remove}, ONE_WAY,
     false},
    {"contents", FEATURE_LINKS, SHAPE_NAME, {content_read, content_set, content_make, name_remove},
     ONE_WAY, false},
    {"rooms", FEATURE_NAMES, SHAPE_NAME, {inode_read, room_set, NULL, directory_remove_one},
     ONE_WAY, false},
    {"directories", FEATURE_NAMES, SHAPE_NAME,
     {directory_read, NULL, directory_make_one, directory_remove_one}, ONE_WAY, false},
};
/* clang-format on */

/* ---- places ---- */

static void name_of(const struct register_kind *kind, uint32_t index, char *name, size_t room)
{
    static const char *const hosts[] = {"words0", "sizes0", "halves0"};
    if (kind->is_guest && kind->shape == SHAPE_DIRECTORY && index == 0)
        snprintf(name, room, "list");
    else if (kind->is_guest && kind->shape == SHAPE_FILE && index < ARRAY_COUNT(hosts))
        snprintf(name, room, "%s", hosts[index]);
    else
        snprintf(name, room, "%s%u", kind->name, kind->shape == SHAPE_WORDS ? 0 : index);
}

static int open_or_tell(const struct twin *twin, int directory, const char *name, int flags)
{
    const int fd = openat(directory, name, flags, 0644);
    if (fd < 0)
        difference(twin, "open %s: %s", name, strerrorname_np(errno));
    return fd;
}

static void open_directory(const struct twin *twin, struct place *place)
{
    const bool is_new = mkdir(place->path, 0755) == 0;
    place->fd = open_or_tell(twin, AT_FDCWD, place->path, O_RDONLY | O_DIRECTORY);
    if (is_new)
        close(open_or_tell(twin, place->fd, "file", O_WRONLY | O_CREAT));
}

void place_open(const struct twin *twin, struct place *place, uint32_t worker, uint32_t kind,
                uint32_t index)
{
    char top[PATH_BYTES];
    const enum shape shape = register_kinds[kind].shape;
    directory_path(twin, mount_of(twin, worker), top);
    *place = (struct place){
        .top = open_or_tell(twin, AT_FDCWD, top, O_PATH),
        .fd = -1,
        .writer = -1,
        .offset = index * 2056ull, /* words: two on a page */
        .sync = !has(twin, FEATURE_BARE),
        .blind = has(twin, FEATURE_BLIND),
        .exclusive = twin->plant == PLANT_CREATE ? 0 : O_EXCL,
    };
    const int bytes = snprintf(place->path, FULL_BYTES, "%s/", top);
    place->name = place->path + bytes;
    name_of(&register_kinds[kind], index, place->path + bytes, FULL_BYTES - bytes);
    snprintf(place->spare, FULL_BYTES, "%s/spare%u", top, worker);
    if (shape == SHAPE_DIRECTORY)
        open_directory(twin, place);
    else if (shape != SHAPE_NAME)
        place->fd = open_or_tell(twin, AT_FDCWD, place->path,
                                 O_CREAT | (shape == SHAPE_HALVES ? O_RDONLY : O_RDWR));
    if (shape == SHAPE_HALVES)
        place->writer = open_or_tell(twin, AT_FDCWD, place->path, O_WRONLY);
    if (shape != SHAPE_WORDS || !has(twin, FEATURE_MAPS))
        return;
    void *at = mmap(NULL, MAPPING_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, place->fd, 0);
    if (at == MAP_FAILED)
        difference(twin, "mmap %s: %s", place->path, strerrorname_np(errno));
    else
        place->mapping = at;
}

void place_close(struct place *place)
{
    if (place->mapping)
        munmap(place->mapping, MAPPING_BYTES);
    const int fds[] = {place->top, place->fd, place->writer};
    for (uint32_t i = 0; i < ARRAY_COUNT(fds); i++) {
        if (fds[i] >= 0)
            close(fds[i]);
    }
}
