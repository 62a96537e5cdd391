/* SPDX-License-Identifier: MIT */
/* Goal: the errors, permissions and side effects that POSIX names, and the paths that log lines
 * show. Method: a list of calls with what each has to answer, on a cluster of three nodes. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "place.h"
#include "base/log.h"
#include "base/mem.h"
#include "cluster_fsck.h"
#include "format/disk_meta.h"
#include "format/posix_acl.h"
#include "node/node_internal.h"

#define SILENCE_NS (2 * 3600 * NS_PER_S) /* then results of requests are forgotten */

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    uint64_t deep; /* an inode whose path is known */
    uint32_t named;
    uint32_t wrong;
    bool done;
};

static const struct client_cred root = {.uid = 0};
static const struct client_cred alice = {.uid = 1000, .gid = 100};
static const struct client_cred bob = {.uid = 1001, .gid = 101};

#define IS(want, call)                                                                             \
    do {                                                                                           \
        int got_ = (call);                                                                         \
        if (got_ != (want)) {                                                                      \
            printf("line %d: %s: %s, not %s\n", __LINE__, #call, error_name(got_),                 \
                   error_name(want));                                                              \
            run->wrong++;                                                                          \
        }                                                                                          \
    } while (0)
#define EQUAL(want, got)                                                                           \
    do {                                                                                           \
        uint64_t got_ = (got), want_ = (want);                                                     \
        if (got_ != want_) {                                                                       \
            printf("line %d: %s is %llo (octal), not %llo\n", __LINE__, #got,                      \
                   (unsigned long long)got_, (unsigned long long)want_);                           \
            run->wrong++;                                                                          \
        }                                                                                          \
    } while (0)

static struct slice text(const char *bytes)
{
    return slice_of(bytes, strlen(bytes));
}

static int make(struct run *run, const struct client_cred *cred, uint64_t dir, const char *name,
                uint32_t mode, uint64_t *ret_ino)
{
    const struct client_place place = {dir, text(name)};
    struct wire_attr attr = {0};
    int result = client_mknod(run->client, cred, &place, mode, 0, &attr);
    if (ret_ino)
        *ret_ino = attr.ino;
    return result;
}

static int move(struct run *run, const struct client_cred *cred, struct client_place from,
                struct client_place to, uint32_t flags)
{
    return client_rename(run->client, cred, &from, &to, flags);
}

static int add_link(struct run *run, uint64_t ino, uint64_t dir, const char *name)
{
    const struct client_place place = {dir, text(name)};
    struct wire_attr attr;
    return client_link(run->client, &root, ino, &place, &attr);
}

static int look_up(struct run *run, const struct client_cred *cred, uint64_t dir, const char *name)
{
    struct wire_attr attr;
    return client_lookup(run->client, cred, dir, text(name), &attr);
}

static uint64_t parent_of(struct run *run, uint64_t dir)
{
    struct wire_attr attr = {0};
    IS(0, client_lookup(run->client, &root, dir, text(".."), &attr));
    return attr.ino;
}

static int set(struct run *run, const struct client_cred *cred, uint64_t ino, uint32_t valid,
               uint64_t value)
{
    const struct client_setattr wanted = {
        .valid = valid,
        .mode = (uint32_t)value,
        .uid = (uint32_t)value,
        .gid = (uint32_t)value,
        .size = value,
        .atime = {value},
        .mtime = {value},
    };
    struct wire_attr attr;
    return client_setattr(run->client, cred, ino, &wanted, &attr);
}

static struct wire_attr attr_of(struct run *run, uint64_t ino)
{
    struct wire_attr attr = {0};
    IS(0, client_getattr(run->client, &root, ino, &attr));
    return attr;
}

static void write_bytes(struct run *run, struct client_file *file, uint64_t offset, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 'w', bytes);
    IS(0, client_write(file, offset, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
}

/* ---- names ----------------------------------------------------------------------------------- */

/* truncate(2) of a name that another mount has given to another file meanwhile: the kernel goes by
 * the old one, and has to be told. By an open file it is right. */
static void test_truncate_gone(struct run *run)
{
    const struct client_cred by_name = {.checked = true, .access = META_WRITES, .judged_age_ns = 1};
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = 10};
    struct client_file *file;
    struct wire_attr attr;
    uint64_t f;
    IS(0, make(run, &root, CFS_ROOT_INO, "gone", S_IFREG | 0644, &f));
    IS(0, client_open(run->client, &root, f, &file));
    IS(0, client_unlink(run->client, &root, CFS_ROOT_INO, text("gone")));
    IS(-ESTALE, client_setattr(run->client, &by_name, f, &cut, &attr));
    const struct client_cred by_file = {.checked = true};
    IS(0, client_setattr(run->client, &by_file, f, &cut, &attr));
    IS(0, client_release(file));
}

static void test_names(struct run *run)
{
    uint64_t d, e, f, sub;
    char long_name[META_NAME_MAX + 2];
    memset(long_name, 'n', sizeof long_name);
    long_name[META_NAME_MAX + 1] = 0;
    IS(0, make(run, &root, CFS_ROOT_INO, "names", S_IFDIR | 0755, &d));
    IS(-ENAMETOOLONG, make(run, &root, d, long_name, S_IFREG, NULL));
    long_name[META_NAME_MAX] = 0;
    IS(0, make(run, &root, d, long_name, S_IFREG, NULL));
    IS(0, look_up(run, &root, d, long_name));
    IS(-EEXIST, make(run, &root, d, long_name, S_IFDIR, NULL));
    IS(0, client_unlink(run->client, &root, d, text(long_name)));
    IS(-EINVAL, make(run, &root, d, ".", S_IFREG, NULL));
    IS(-EINVAL, make(run, &root, d, "..", S_IFDIR, NULL));
    IS(-EINVAL, make(run, &root, d, "a/b", S_IFREG, NULL));

    IS(0, make(run, &root, d, "f", S_IFREG | 0644, &f));
    IS(0, make(run, &root, d, "e", S_IFDIR | 0755, &e));
    IS(0, make(run, &root, e, "sub", S_IFDIR | 0755, &sub));
    EQUAL(3, attr_of(run, d).nlink);
    EQUAL(3, attr_of(run, e).nlink);
    IS(-ENOTDIR, make(run, &root, f, "x", S_IFREG, NULL));
    IS(-ENOTDIR, look_up(run, &root, f, "x"));
    IS(-ENOTDIR, look_up(run, &root, f, ".."));
    IS(1, parent_of(run, sub) == e && parent_of(run, e) == d && parent_of(run, d) == CFS_ROOT_INO);
    IS(1, parent_of(run, CFS_ROOT_INO) == CFS_ROOT_INO);
    IS(-ENOENT, look_up(run, &root, d, "x"));
    IS(-EISDIR, client_unlink(run->client, &root, d, text("e")));
    IS(-ENOTDIR, client_rmdir(run->client, &root, d, text("f")));
    IS(-ENOTEMPTY, client_rmdir(run->client, &root, d, text("e")));
    IS(-ENOENT, client_rmdir(run->client, &root, d, text("x")));
    IS(-ENOENT, client_unlink(run->client, &root, d, text("x")));
    IS(-EPERM, add_link(run, e, d, "x"));
    IS(-EEXIST, add_link(run, f, d, "e"));
    IS(0, add_link(run, f, e, "f2"));
    EQUAL(2, attr_of(run, f).nlink);

    IS(-ENOENT, move(run, &root, place_in(d, "x"), place_in(d, "y"), 0));
    IS(-EINVAL, move(run, &root, place_in(d, "e"), place_in(e, "x"), 0));
    IS(-EINVAL, move(run, &root, place_in(d, "e"), place_in(sub, "x"), 0));
    IS(-ENOTEMPTY, move(run, &root, place_in(e, "sub"), place_in(d, "e"), 0));
    IS(-ENOTDIR, move(run, &root, place_in(d, "e"), place_in(d, "f"), 0));
    IS(-EISDIR, move(run, &root, place_in(d, "f"), place_in(d, "e"), 0));
    IS(-EEXIST, move(run, &root, place_in(d, "f"), place_in(d, "e"), META_RENAME_NOREPLACE));
    IS(-ENOENT, move(run, &root, place_in(d, "f"), place_in(d, "x"), META_RENAME_EXCHANGE));
    IS(-EINVAL, move(run, &root, place_in(e, "sub"), place_in(d, "e"), META_RENAME_EXCHANGE));
    IS(0, move(run, &root, place_in(d, "f"), place_in(e, "f2"),
               0)); /* two names of one file: both stay */
    IS(0, look_up(run, &root, d, "f"));
    IS(0, move(run, &root, place_in(d, "f"), place_in(e, "sub"), META_RENAME_EXCHANGE));
    EQUAL(4, attr_of(run, d).nlink);
    EQUAL(2, attr_of(run, e).nlink);
    IS(0, move(run, &root, place_in(d, "f"), place_in(d, "sub2"), 0));
    IS(1, parent_of(run, sub) == d);
    IS(0, client_rmdir(run->client, &root, d, text("sub2")));
    IS(-ESTALE, make(run, &root, sub, "x", S_IFREG, NULL));
}

/* O_TMPFILE: a file lives on without a name while it is open, and for good if it gets one. Some of
 * the directories are of other groups than the file. */
static void test_nameless(struct run *run)
{
    static const char *const names[] = {"in1", "in2", "in3", "in4", "in5", "in6"};
    struct client_file *file;
    uint64_t dirs[ARRAY_COUNT(names)], inos[ARRAY_COUNT(names)], d;
    IS(0, make(run, &root, CFS_ROOT_INO, "nameless", S_IFDIR | 0755, &d));
    IS(-EACCES, client_tmpfile(run->client, &alice, d, 0600, &file));
    for (uint32_t i = 0; i < ARRAY_COUNT(names); i++) {
        IS(0, make(run, &root, d, names[i], S_IFDIR | 0755, &dirs[i]));
        IS(0, client_tmpfile(run->client, &root, d, 0600, &file));
        inos[i] = client_file_ino(file);
        EQUAL(0, attr_of(run, inos[i]).nlink);
        write_bytes(run, file, 0, i * 3000 + 1);
        fiber_sleep(NS_PER_S); /* the reaper has looked */
        IS(0, add_link(run, inos[i], dirs[i], "f"));
        EQUAL(1, attr_of(run, inos[i]).nlink);
        IS(-EEXIST, add_link(run, inos[i], dirs[i], "f"));
        IS(0, client_release(file));
    }
    IS(0, client_tmpfile(run->client, &root, d, 0600, &file));
    uint64_t gone = client_file_ino(file);
    IS(0, client_release(file));
    fiber_sleep(30 * NS_PER_S);
    IS(-ESTALE, add_link(run, gone, d, "gone"));
    for (uint32_t i = 0; i < ARRAY_COUNT(names); i++) {
        IS(0, look_up(run, &root, dirs[i], "f"));
        EQUAL(i * 3000 + 1, attr_of(run, inos[i]).size);
    }
    IS(0, client_open(run->client, &root, inos[0], &file));
    IS(0, client_unlink(run->client, &root, dirs[0], text("f")));
    IS(-ENOENT, add_link(run, inos[0], d, "again")); /* it had a name once */
    IS(0, client_release(file));
}

/* A directory that was removed is below nothing, also while its inode is still there. */
static void test_removed(struct run *run)
{
    uint64_t d, e, sub, f;
    struct client_file *file;
    IS(0, make(run, &root, CFS_ROOT_INO, "removed", S_IFDIR | 0755, &d));
    IS(0, make(run, &root, d, "e", S_IFDIR | 0755, &e));
    IS(0, make(run, &root, e, "sub", S_IFDIR | 0755, &sub));
    IS(0, make(run, &root, e, "f", S_IFREG | 0644, &f));
    IS(-ENOTDIR, move(run, &root, place_in(d, "e"), place_in(f, "x"), 0));
    IS(0, client_open(run->client, &root, sub, &file)); /* so the inode stays */
    IS(0, client_rmdir(run->client, &root, e, text("sub")));
    EQUAL(0, attr_of(run, sub).nlink);
    IS(-ENOENT, move(run, &root, place_in(d, "e"), place_in(sub, "x"), 0));
    IS(-ENOENT, move(run, &root, place_in(e, "f"), place_in(sub, "x"), 0));
    IS(-ENOENT, make(run, &root, sub, "x", S_IFREG, NULL));
    IS(-ENOENT, look_up(run, &root, sub, "x"));
    IS(-EPERM, add_link(run, sub, d, "x"));
    IS(0, client_release(file));
}

static void test_links(struct run *run)
{
    uint64_t d, ino;
    char target[META_SYMLINK_MAX + 2];
    uint32_t bytes;
    struct wire_attr attr;
    IS(0, make(run, &root, CFS_ROOT_INO, "links", S_IFDIR | 0755, &d));
    memset(target, 't', sizeof target);
    const struct client_place place = {d, text("l")};
    IS(-ENAMETOOLONG,
       client_symlink(run->client, &root, &place, slice_of(target, META_SYMLINK_MAX + 1), &attr));
    IS(0, client_symlink(run->client, &root, &place, slice_of(target, META_SYMLINK_MAX), &attr));
    EQUAL(S_IFLNK | 0777, attr.mode);
    IS(0, client_readlink(run->client, &root, attr.ino, target, &bytes));
    EQUAL(META_SYMLINK_MAX, bytes);
    IS(0, make(run, &root, d, "f", S_IFREG | 0644, &ino));
    IS(-EINVAL, client_readlink(run->client, &root, ino, target, &bytes));
    IS(-EINVAL, set(run, &root, attr.ino, META_SET_SIZE, 0));
    IS(-EISDIR, set(run, &root, d, META_SET_SIZE, 0));
    IS(-EFBIG, set(run, &root, ino, META_SET_SIZE, META_FILE_SIZE_MAX + 1));
}

/* ---- rights ---------------------------------------------------------------------------------- */

static void test_rights(struct run *run)
{
    uint64_t closed, shared, f, g;
    IS(0, make(run, &root, CFS_ROOT_INO, "closed", S_IFDIR | 0700, &closed));
    IS(0, make(run, &root, closed, "f", S_IFREG | 0644, &f));
    IS(-EACCES, look_up(run, &alice, closed, "f"));
    IS(-EACCES, make(run, &alice, closed, "g", S_IFREG, NULL));
    IS(-EACCES, client_unlink(run->client, &alice, closed, text("f")));
    IS(-EACCES, make(run, &alice, CFS_ROOT_INO, "x", S_IFDIR, NULL));

    IS(0, make(run, &root, CFS_ROOT_INO, "shared", S_IFDIR | 01777, &shared));
    IS(0, make(run, &alice, shared, "a", S_IFREG | 0644, &f));
    EQUAL(1000, attr_of(run, f).uid);
    EQUAL(100, attr_of(run, f).gid);
    IS(-EPERM, client_unlink(run->client, &bob, shared, text("a")));
    IS(-EPERM, move(run, &bob, place_in(shared, "a"), place_in(shared, "b"), 0));
    IS(0, make(run, &bob, shared, "b", S_IFREG | 0600, &g));
    IS(-EPERM, move(run, &bob, place_in(shared, "b"), place_in(shared, "a"), 0));
    IS(-EPERM, set(run, &bob, f, META_SET_MODE, 0777));
    IS(-EPERM, set(run, &bob, f, META_SET_UID, 1001));
    IS(-EPERM, set(run, &alice, f, META_SET_UID, 1001));
    IS(-EPERM, set(run, &alice, f, META_SET_GID, 101));
    IS(0, set(run, &alice, f, META_SET_GID, 100));
    IS(-EPERM, set(run, &bob, f, META_SET_MTIME, 5));
    IS(-EACCES, set(run, &bob, f, META_SET_MTIME_NOW, 0));
    IS(-EACCES, set(run, &bob, f, META_SET_SIZE, 0));
    IS(0, set(run, &alice, f, META_SET_MODE, 0666));
    IS(0, set(run, &bob, f, META_SET_MTIME_NOW, 0));
    IS(0, set(run, &bob, f, META_SET_SIZE, 10));
    IS(0, set(run, &alice, f, META_SET_MTIME, 5));
    EQUAL(5, attr_of(run, f).mtime.ns);

    IS(0, set(run, &alice, f, META_SET_MODE, 06755));
    EQUAL(S_IFREG | 06755, attr_of(run, f).mode);
    IS(0, set(run, &root, f, META_SET_UID | META_SET_GID, 1001));
    EQUAL(S_IFREG | 0755, attr_of(run, f).mode);
    IS(0, set(run, &bob, f, META_SET_MODE, 02755)); /* not in the file's group */
    EQUAL(S_IFREG | 0755, attr_of(run, f).mode);
    IS(0, client_unlink(run->client, &bob, shared, text("a")));
}

static void test_inheritance(struct run *run)
{
    uint64_t d, sub, f;
    IS(0, make(run, &root, CFS_ROOT_INO, "team", S_IFDIR | 0777, &d));
    IS(0, set(run, &root, d, META_SET_GID, 500));
    IS(0, set(run, &root, d, META_SET_MODE, 02777));
    IS(0, make(run, &alice, d, "sub", S_IFDIR | 0755, &sub));
    IS(0, make(run, &alice, d, "f", S_IFREG | 0644, &f));
    EQUAL(S_IFDIR | 02755, attr_of(run, sub).mode);
    EQUAL(500, attr_of(run, sub).gid);
    EQUAL(S_IFREG | 0644, attr_of(run, f).mode);
    EQUAL(500, attr_of(run, f).gid);
    EQUAL(1000, attr_of(run, f).uid);
}

/* Open what is there with the rights of cred, by CREATE or by OPEN, and close it. */
static int try_open(struct run *run, struct client_cred cred, const struct client_place *create,
                    uint64_t ino, uint32_t access)
{
    struct client_file *file;
    cred.access = access;
    int result = create ? client_create(run->client, &cred, create, S_IFREG | 0666, false, &file)
                        : client_open(run->client, &cred, ino, &file);
    return result < 0 ? result : client_release(file);
}

/* Another mount has just made the name. A kernel says EIO if CREATE opens no regular file. */
static void test_create_finds_no_file(struct run *run)
{
    static const uint32_t types[] = {S_IFIFO, S_IFSOCK, S_IFCHR, S_IFBLK};
    const struct client_cred kernel = {.checked = true};
    const struct client_place place = place_in(CFS_ROOT_INO, "special");
    for (uint32_t i = 0; i < ARRAY_COUNT(types); i++) {
        IS(0, make(run, &root, place.dir, "special", types[i] | 0666, NULL));
        IS(-ESTALE, try_open(run, kernel, &place, 0, META_WRITES));
        IS(-ESTALE, try_open(run, alice, &place, 0, META_WRITES));
        IS(0, client_unlink(run->client, &root, place.dir, place.name));
    }
}

/* Who may open a file, by whichever verb: two users, without a kernel before them. */
static void test_opening(struct run *run)
{
    uint64_t d, f;
    IS(0, make(run, &root, CFS_ROOT_INO, "opening", S_IFDIR | 01777, &d));
    IS(0, make(run, &alice, d, "f", S_IFREG | 0600, &f));
    const struct client_place place = place_in(d, "f");
    IS(0, try_open(run, alice, NULL, f, META_READS | META_WRITES));
    IS(-EACCES, try_open(run, alice, NULL, f, META_EXECS));
    IS(-EACCES, try_open(run, bob, NULL, f, META_READS));
    IS(-EACCES, try_open(run, bob, NULL, f, META_WRITES));
    IS(-EACCES, try_open(run, bob, &place, f, META_READS));
    IS(-EACCES, try_open(run, bob, &place, f, META_WRITES));
    IS(0, try_open(run, alice, &place, f, META_READS | META_WRITES));
    IS(0, try_open(run, root, &place, f, META_READS | META_WRITES));
    IS(0, set(run, &alice, f, META_SET_MODE, 0604));
    IS(0, try_open(run, bob, NULL, f, META_READS));
    IS(0, try_open(run, bob, &place, f, META_READS));
    IS(-EACCES, try_open(run, bob, NULL, f, META_READS | META_WRITES));
    IS(-EACCES, try_open(run, bob, &place, f, META_READS | META_WRITES));
    IS(0, set(run, &alice, f, META_SET_MODE, 0711));
    IS(0, try_open(run, bob, NULL, f, META_EXECS));
    IS(-EACCES, try_open(run, bob, NULL, f, META_READS));
}

/* The same with a kernel that lets bob in: he is in alice's group, which requests do not say. What
 * counts is whether the kernel can know of the last change of rights. */
static void test_judged(struct run *run)
{
    uint64_t d, f;
    struct client_cred judged = {.uid = bob.uid, .gid = bob.gid, .checked = true};
    IS(0, make(run, &root, CFS_ROOT_INO, "judged", S_IFDIR | 01777, &d));
    IS(0, make(run, &alice, d, "f", S_IFREG | 0660, &f));
    const struct client_place place = place_in(d, "f");
    IS(-ESTALE, try_open(run, judged, NULL, f, META_READS));
    IS(-ESTALE, try_open(run, judged, &place, f, META_READS));
    judged.judged_age_ns = 5 * NS_PER_S;
    IS(-ESTALE, try_open(run, judged, NULL, f, META_READS));
    fiber_sleep(6 * NS_PER_S);
    IS(0, try_open(run, judged, NULL, f, META_READS | META_WRITES));
    IS(0, set(run, &alice, f, META_SET_MODE, 0600));
    IS(-ESTALE, try_open(run, judged, NULL, f, META_READS));
    fiber_sleep(NS_PER_S);
    IS(-ESTALE, try_open(run, judged, NULL, f, META_READS));
    judged.judged_age_ns = NS_PER_S / 2; /* it has asked again */
    IS(0, try_open(run, judged, NULL, f, META_READS));
    judged.access = META_WRITES;
    IS(0, set(run, &judged, f, META_SET_SIZE, 7));
    judged.judged_age_ns = 5 * NS_PER_S;
    IS(-ESTALE, set(run, &judged, f, META_SET_SIZE, 0));
    EQUAL(7, attr_of(run, f).size);
}

/* ---- attributes and sizes -------------------------------------------------------------------- */

static int set_xattr(struct run *run, const struct client_cred *cred, uint64_t ino,
                     const char *name, uint32_t flags)
{
    return client_setxattr(run->client, cred, ino, text(name), text("value"), flags);
}

/* u::rwx u:bob:BOB g::r-x m::MASK o::--- */
static int set_acl(struct run *run, const struct client_cred *cred, uint64_t ino, const char *name,
                   uint16_t for_bob, uint16_t mask)
{
    const struct acl acl = {
        .count = 5,
        .entries = {{1, 7, 0}, {2, for_bob, 1001}, {4, 5, 0}, {16, mask, 0}, {32, 0, 0}}};
    uint8_t value[META_ACL_MAX];
    uint32_t bytes = acl_encode(&acl, value);
    return client_setxattr(run->client, cred, ino, text(name), slice_of(value, bytes), 0);
}

static int open_for(struct run *run, struct client_cred cred, uint64_t ino, uint32_t access)
{
    struct client_file *file;
    cred.access = access;
    int result = client_open(run->client, &cred, ino, &file);
    if (result == 0)
        result = client_release(file);
    return result;
}

/* In directories of several groups, since a list may have to be read from another one. */
static void test_acls(struct run *run)
{
    const struct client_cred masked = {.uid = 1000, .gid = 100, .umask = 077};
    static const char *const names[] = {"1", "2", "3", "4", "5", "6"};
    uint64_t d, f, sub, below;
    IS(0, make(run, &root, CFS_ROOT_INO, "acls", S_IFDIR | 0777, &d));
    for (uint32_t i = 0; i < ARRAY_COUNT(names); i++) {
        IS(0, make(run, &masked, d, names[i], S_IFDIR | 0777, &sub));
        EQUAL(S_IFDIR | 0700, attr_of(run, sub).mode);
        IS(0, make(run, &masked, sub, "f", S_IFREG | 0666, &f));
        IS(-EACCES, look_up(run, &bob, sub, "f"));
        IS(-EPERM, set_acl(run, &bob, sub, META_ACL_ACCESS, 7, 7));
        IS(0, set_acl(run, &alice, sub, META_ACL_ACCESS, 7, 7));
        EQUAL(S_IFDIR | 0770, attr_of(run, sub).mode);
        IS(0, look_up(run, &bob, sub, "f"));
        IS(0, make(run, &bob, sub, "bob's", S_IFREG | 0600, NULL));
        IS(0, move(run, &bob, place_in(sub, "bob's"), place_in(d, "bob's"), 0));
        IS(0, client_unlink(run->client, &bob, d, text("bob's")));

        IS(-EACCES, open_for(run, bob, f, META_READS));
        IS(0, set_acl(run, &alice, f, META_ACL_ACCESS, 6, 4));
        IS(0, open_for(run, bob, f, META_READS));
        IS(-EACCES, open_for(run, bob, f, META_WRITES)); /* the mask */
        IS(0, set(run, &alice, f, META_SET_MODE, 0660)); /* is the group's part of the mode */
        IS(0, open_for(run, bob, f, META_WRITES));
        IS(-EACCES, set_acl(run, &alice, f, META_ACL_DEFAULT, 7, 7));

        IS(0, set_acl(run, &alice, sub, META_ACL_DEFAULT, 7, 7));
        IS(0, make(run, &masked, sub, "new", S_IFREG | 0666, &f)); /* no umask counts there */
        EQUAL(S_IFREG | 0660, attr_of(run, f).mode);
        IS(0, open_for(run, bob, f, META_READS | META_WRITES));
        IS(0, make(run, &masked, sub, "dir", S_IFDIR | 0755, &below));
        EQUAL(S_IFDIR | 0750, attr_of(run, below).mode);
        IS(0, make(run, &masked, below, "f", S_IFREG | 0644, &f));
        IS(0, open_for(run, bob, f, META_READS));
        IS(0, client_removexattr(run->client, &alice, f, text(META_ACL_ACCESS)));
        IS(0, client_removexattr(run->client, &alice, f, text(META_ACL_ACCESS)));
        IS(-EACCES, open_for(run, bob, f, META_READS));
    }
}

static void test_xattrs(struct run *run)
{
    uint64_t d, f, fifo;
    IS(0, make(run, &root, CFS_ROOT_INO, "xattrs", S_IFDIR | 0755, &d));
    IS(0, make(run, &root, d, "f", S_IFREG | 0644, &f));
    IS(0, make(run, &root, d, "fifo", S_IFIFO | 0644, &fifo));
    IS(-ENODATA, set_xattr(run, &root, f, "user.0", META_XATTR_REPLACE));
    IS(0, set_xattr(run, &root, f, "user.0", 0));
    IS(-EEXIST, set_xattr(run, &root, f, "user.0", META_XATTR_CREATE));
    IS(-EACCES, set_xattr(run, &alice, f, "user.0", 0));
    IS(-EPERM, set_xattr(run, &alice, f, "trusted.0", 0));
    IS(-EOPNOTSUPP, set_xattr(run, &root, f, "system.other", 0));
    IS(-EINVAL, set_xattr(run, &root, f, META_ACL_ACCESS, 0));
    IS(-EPERM, set_xattr(run, &root, fifo, "user.0", 0));
    IS(0, client_removexattr(run->client, &root, f, text("user.0")));
    IS(-ENODATA, client_removexattr(run->client, &root, f, text("user.0")));

    /* As many as there can be, with the longest names. They go with the file. */
    char name[META_XATTR_NAME_MAX + 1];
    for (uint32_t i = 0; i < META_XATTR_ROWS_MAX; i++) {
        (void)snprintf(name, sizeof name, "user.%0250u", i);
        IS(0, set_xattr(run, &root, f, name, 0));
    }
    IS(0, set_xattr(run, &root, f, name, 0));
    IS(-ENOSPC, set_xattr(run, &root, f, "user.more", 0));
    IS(-ENOSPC, set_acl(run, &root, f, META_ACL_ACCESS, 7, 7));
    struct client_bytes names = {mem_alloc(META_XATTR_NAMES_MAX), META_XATTR_NAMES_MAX, 0};
    IS(0, client_listxattr(run->client, &root, f, &names));
    EQUAL(META_XATTR_NAMES_MAX, names.bytes);
    mem_free(names.data);
    IS(0, client_unlink(run->client, &root, d, text("f")));
}

/* Set the attribute to so many bytes, and read them. */
static int set_large(struct run *run, uint64_t ino, const char *name, uint32_t bytes)
{
    uint8_t *value = mem_alloc(META_XATTR_VALUE_MAX + 1), *got = mem_zalloc(META_XATTR_VALUE_MAX);
    struct client_bytes out = {got, META_XATTR_VALUE_MAX, 0};
    for (uint32_t i = 0; i <= META_XATTR_VALUE_MAX; i++)
        value[i] = (uint8_t)(i % 251 + bytes);
    int result = client_setxattr(run->client, &root, ino, text(name), slice_of(value, bytes), 0);
    if (result == 0) {
        IS(0, client_getxattr(run->client, &root, ino, text(name), &out));
        EQUAL(bytes, out.bytes);
        IS(0, memcmp(value, got, bytes));
    }
    mem_free(value);
    mem_free(got);
    return result;
}

static void test_large_xattrs(struct run *run)
{
    static const uint32_t sizes[] = {
        META_XATTR_VALUE_MAX, 0, META_XATTR_PIECE,    META_XATTR_PIECE + 1,
        3 * META_XATTR_PIECE, 1, META_XATTR_VALUE_MAX};
    uint64_t f;
    IS(0, make(run, &root, CFS_ROOT_INO, "large", S_IFREG | 0644, &f));
    for (uint32_t i = 0; i < ARRAY_COUNT(sizes); i++)
        IS(0, set_large(run, f, "trusted.0", sizes[i]));
    IS(-E2BIG, set_large(run, f, "trusted.0", META_XATTR_VALUE_MAX + 1));
    char name[24];
    for (uint32_t i = 1; i < META_XATTR_ROWS_MAX / META_XATTR_PIECES_MAX; i++) {
        (void)snprintf(name, sizeof name, "trusted.%u", i);
        IS(0, set_large(run, f, name, META_XATTR_VALUE_MAX));
    }
    IS(-ENOSPC, set_large(run, f, "trusted.more", 1));
    IS(0, set_large(run, f, name, META_XATTR_VALUE_MAX - META_XATTR_PIECE));
    IS(0, set_large(run, f, "trusted.more", META_XATTR_PIECE));
    IS(0, client_removexattr(run->client, &root, f, text("trusted.0")));
    IS(0, set_large(run, f, "trusted.0", META_XATTR_VALUE_MAX));
    IS(0, client_unlink(run->client, &root, CFS_ROOT_INO, text("large")));
}

static int set_long_acl(struct run *run, uint64_t ino, const char *name, uint32_t users)
{
    struct acl *acl = mem_zalloc(sizeof *acl);
    uint8_t value[META_ACL_MAX];
    acl->entries[acl->count++] = (struct acl_entry){1, 7, 0};
    for (uint32_t i = 0; i < users; i++)
        acl->entries[acl->count++] = (struct acl_entry){2, 7, 5000 + i};
    acl->entries[acl->count++] = (struct acl_entry){4, 5, 0};
    acl->entries[acl->count++] = (struct acl_entry){16, 7, 0};
    acl->entries[acl->count++] = (struct acl_entry){32, 0, 0};
    uint32_t bytes = acl_encode(acl, value);
    mem_free(acl);
    return client_setxattr(run->client, &root, ino, text(name), slice_of(value, bytes), 0);
}

/* A directory is made with two copies of a long list, in another group perhaps. */
static void test_long_acls(struct run *run)
{
    static const char *const names[] = {"1", "2", "3", "4", "5", "6"};
    uint64_t d;
    IS(0, make(run, &root, CFS_ROOT_INO, "long", S_IFDIR | 0777, &d));
    IS(0, set_long_acl(run, d, META_ACL_ACCESS, ACL_ENTRIES_MAX - 4));
    IS(-ENOSPC, set_long_acl(run, d, META_ACL_DEFAULT, 284));
    IS(0, set_long_acl(run, d, META_ACL_DEFAULT, 283));
    for (uint32_t i = 0; i < ARRAY_COUNT(names); i++)
        IS(0, make(run, &root, d, names[i], S_IFDIR | 0777, NULL));
}

/* What a security module of the kernel wants on new inodes; in directories of several groups. */
static void test_labels(struct run *run)
{
    struct client_cred cred = {
        .uid = 1000, .checked = true, .label = slice_of("security.x\0l", 12)};
    const struct slice name = text("security.x");
    uint64_t d, inos[5];
    struct client_file *files[2];
    struct wire_attr attr = {0};
    IS(0, make(run, &root, CFS_ROOT_INO, "labels", S_IFDIR | 0777, &d));
    for (uint32_t round = 0; round < 4; round++) {
        const struct client_place link = place_in(d, "link"), file = place_in(d, "file");
        IS(0, make(run, &cred, d, "dir", S_IFDIR | 0700, &inos[0]));
        IS(0, make(run, &cred, d, "fifo", S_IFIFO | 0600, &inos[1]));
        IS(0, client_symlink(run->client, &cred, &link, text("to"), &attr));
        inos[2] = attr.ino;
        IS(0, client_create(run->client, &cred, &file, S_IFREG | 0600, true, &files[0]));
        IS(0, client_tmpfile(run->client, &cred, d, 0600, &files[1]));
        inos[3] = client_file_ino(files[0]);
        inos[4] = client_file_ino(files[1]);
        for (uint32_t i = 0; i < ARRAY_COUNT(inos); i++) {
            char got[8] = "";
            struct client_bytes value = {got, sizeof got, 0};
            IS(0, client_getxattr(run->client, &root, inos[i], name, &value));
            EQUAL(1, value.bytes);
            EQUAL('l', got[0]);
            EQUAL(ATTR_LABELS, attr_of(run, inos[i]).flags & ATTR_LABELS);
        }
        client_release(files[0]);
        client_release(files[1]);
        d = inos[0]; /* perhaps of another group */
    }
    cred.label = slice_of("user.x\0l", 8);
    IS(-EPERM, make(run, &cred, d, "wrong", S_IFREG | 0600, NULL));
    cred.label = text("security.x"); /* its end is missing */
    IS(-ERR_CORRUPT_WIRE, make(run, &cred, d, "wrong", S_IFREG | 0600, NULL));
    cred = (struct client_cred){.uid = 1000, .label = slice_of("security.x\0l", 12)};
    IS(-EPERM, make(run, &cred, d, "wrong", S_IFREG | 0600, NULL));
    IS(-ENOENT, look_up(run, &root, d, "wrong"));
}

static void check_bytes(struct run *run, struct client_file *file, uint64_t offset, uint32_t bytes,
                        uint8_t want)
{
    struct client_data data = {0};
    IS(0, client_read(file, offset, bytes, &data));
    uint8_t *got = mem_zalloc(bytes);
    client_data_copy(&data, got);
    uint32_t wrong = data.bytes != bytes;
    for (uint32_t i = 0; i < data.bytes; i++)
        wrong += got[i] != want;
    EQUAL(0, wrong);
    mem_free(got);
    client_data_fini(&data);
}

/* Over the border between inline data and objects, both ways; and a file without a name. */
static void test_sizes(struct run *run)
{
    uint64_t d;
    struct client_file *file;
    IS(0, make(run, &root, CFS_ROOT_INO, "sizes", S_IFDIR | 0755, &d));
    const struct client_place place = {d, text("f")};
    IS(0, client_create(run->client, &root, &place, S_IFREG | 0644, true, &file));
    uint64_t ino = client_file_ino(file);
    write_bytes(run, file, 100, 10);
    check_bytes(run, file, 0, 100, 0);
    check_bytes(run, file, 100, 10, 'w');
    EQUAL(ATTR_INLINE, attr_of(run, ino).flags & ATTR_INLINE);
    IS(0, set(run, &root, ino, META_SET_SIZE, 105));
    IS(0, set(run, &root, ino, META_SET_SIZE, META_INLINE_MAX));
    EQUAL(ATTR_INLINE, attr_of(run, ino).flags & ATTR_INLINE);
    check_bytes(run, file, 100, 5, 'w');
    check_bytes(run, file, 105, META_INLINE_MAX - 105, 0);
    IS(0, set(run, &root, ino, META_SET_SIZE, 10000));
    EQUAL(0, attr_of(run, ino).flags & ATTR_INLINE);
    check_bytes(run, file, 100, 5, 'w');
    check_bytes(run, file, 105, 10000 - 105, 0);
    write_bytes(run, file, 9000, 1000);
    IS(0, set(run, &root, ino, META_SET_SIZE, 9500));
    IS(0, set(run, &root, ino, META_SET_SIZE, 12000));
    check_bytes(run, file, 9000, 500, 'w');
    check_bytes(run, file, 9500, 2500, 0);
    IS(0, set(run, &root, ino, META_SET_SIZE, 0));
    EQUAL(0, attr_of(run, ino).flags & ATTR_INLINE);
    IS(0, set(run, &root, ino, META_SET_SIZE, 50));
    check_bytes(run, file, 0, 50, 0);
    IS(0, client_unlink(run->client, &root, d, text("f")));
    EQUAL(0, attr_of(run, ino).nlink);
    write_bytes(run, file, 0, 50);
    check_bytes(run, file, 0, 50, 'w');
    client_release(file);
    fiber_sleep(40 * NS_PER_S);
    struct wire_attr attr;
    IS(-ESTALE, client_getattr(run->client, &root, ino, &attr));
}

/* The time of a write is told a second later. What another client sets meanwhile stays; the next
 * write is newer. */
static void test_late_times(struct run *run)
{
    struct client_file *file;
    struct map_client *map;
    struct wire_attr attr;
    const struct client_place place = place_in(CFS_ROOT_INO, "late");
    const struct client_setattr old = {.valid = META_SET_MTIME, .mtime = {5}};
    struct client *writer = cluster_client(&run->cluster, &map);
    IS(0, client_create(writer, &root, &place, S_IFREG | 0644, true, &file));
    uint64_t ino = client_file_ino(file);
    write_bytes(run, file, 0, 20000);
    IS(0, client_fsync(file));
    write_bytes(run, file, 100, 10);
    IS(0, client_setattr(run->client, &root, ino, &old, &attr));
    fiber_sleep(3 * NS_PER_S);
    EQUAL(5, attr_of(run, ino).mtime.ns);
    write_bytes(run, file, 100, 10);
    fiber_sleep(3 * NS_PER_S);
    EQUAL(true, attr_of(run, ino).mtime.ns > 5);
    IS(0, client_setattr(writer, &root, ino, &old, &attr)); /* of this one it knows */
    write_bytes(run, file, 100, 10);
    fiber_sleep(3 * NS_PER_S);
    EQUAL(true, attr_of(run, ino).mtime.ns > 5);
    client_release(file);
}

static void workload(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    uint64_t d;
    run->client = cluster_client(&run->cluster, &map);
    cluster_await_sync(&run->cluster, map);
    test_names(run);
    test_truncate_gone(run);
    test_removed(run);
    test_nameless(run);
    test_links(run);
    test_rights(run);
    test_create_finds_no_file(run);
    test_opening(run);
    test_judged(run);
    test_inheritance(run);
    test_acls(run);
    test_xattrs(run);
    test_large_xattrs(run);
    test_long_acls(run);
    test_labels(run);
    test_sizes(run);
    test_late_times(run);
    IS(0, make(run, &root, CFS_ROOT_INO, "some", S_IFDIR | 0755, &d));
    IS(0, make(run, &root, d, "path of", S_IFDIR | 0755, &d));
    IS(0, make(run, &root, d, "a file", S_IFREG | 0644, &run->deep));
    run->done = true;
}

/* On every node, wherever the directories are served. */
static void name_fiber(void *arg)
{
    struct cluster_member *member = arg;
    struct run *run = container_of(member->cluster, struct run, cluster);
    char path[128];
    meta_name_inode(member->node->meta, run->deep, path, sizeof path);
    if (strcmp(path, "/some/path of/a file") != 0) {
        printf("node %u names it %s\n", member->id, path);
        run->wrong++;
    }
    run->named++;
}

int main(void)
{
    struct run *run = calloc(1, sizeof *run);
    log_set_level(getenv("CFS_LOG") ? LOG_DEBUG : LOG_ERROR);
    cluster_start(&run->cluster, 1, 3, 2);
    struct sim *sim = run->cluster.sim;
    run->host = sim_node_new(sim, "10.0.0.100");
    bool done = cluster_run_fiber(&run->cluster, run->host, workload, run, &run->done);
    for (uint32_t i = 0; i < run->cluster.node_count; i++)
        reactor_spawn(sim_node_reactor(run->cluster.members[i].sim_node), "name", name_fiber,
                      &run->cluster.members[i]);
    sim_run_for(sim, 10 * NS_PER_S); /* directories hear of what is below them */
    struct fsck_counts early = {0}, late = {0};
    run->wrong += cluster_fsck(&run->cluster, true, &early);
    sim_run_for(sim, SILENCE_NS);
    run->wrong += cluster_fsck(&run->cluster, true, &late);
    if (early.requests == 0 || late.requests != 0) {
        printf("results kept: %llu, long after: %llu\n", (unsigned long long)early.requests,
               (unsigned long long)late.requests);
        run->wrong++;
    }
    bool passed = done && run->wrong == 0 && run->named == run->cluster.node_count;
    printf("%s wrong %u\n", passed ? "ok" : "FAILED", run->wrong);
    cluster_free(&run->cluster);
    free(run);
    return passed ? 0 : 1;
}
