/* SPDX-License-Identifier: MIT */
/* Rights that a mount leaves to its kernel. These cases need root. */
#include "check.h"

#include <linux/capability.h>

enum { GUEST = 4321 };

static struct cfs *connect_guest(void)
{
    return connect_with((struct cfs_options){.flags = CFS_AS_USER, .uid = GUEST, .gid = GUEST});
}

/* ---- privileges that come while a file is open ----------------------------------------------- */

enum way { BY_WRITE, BY_TRUNCATE, BY_FALLOCATE, BY_MOUNT, WAYS };

static void change(struct cfs *guest, enum way way, int fd)
{
    if (way == BY_MOUNT) {
        OK(seteuid(GUEST));
        IS(pwrite(fd, "x", 1, 0), 1);
        OK(seteuid(0));
    } else {
        OK(way == BY_WRITE      ? cfs_pwrite(guest, fd, "x", 1, 0)
           : way == BY_TRUNCATE ? cfs_ftruncate(guest, fd, 9000)
                                : cfs_fallocate(guest, fd, FALLOC_FL_ZERO_RANGE, 0, 1));
    }
}

/* The writer has the write lease, or has none yet, when another client gives the privileges. */
static void lose_privileges(struct cfs *guest, enum way way, int64_t size, bool has_written)
{
    const struct vfs_cap_data capability = {VFS_CAP_REVISION_2, {{1, 0}}};
    struct cfs_stat stat;
    int fd = OK(cfs_open(fs, "program", O_WRONLY | O_CREAT | O_EXCL, 0));
    OK(cfs_ftruncate(fs, fd, size));
    OK(cfs_fchmod(fs, fd, 0777));
    OK(cfs_close(fs, fd));
    fd = OK(way == BY_MOUNT ? open("program", O_RDWR) : cfs_open(guest, "program", O_RDWR, 0));
    for (int i = 0; has_written && i < 2; i++)
        change(guest, way, fd);
    OK(cfs_chmod(fs, "program", 06777));
    if (way == BY_FALLOCATE && !has_written) { /* a call that is refused takes nothing away */
        OK(cfs_fstat(guest, fd, &stat));
        IS(cfs_fallocate(guest, fd, FALLOC_FL_PUNCH_HOLE, 0, 1), -EOPNOTSUPP);
        OK(cfs_stat(fs, "program", &stat));
        IS(stat.mode, S_IFREG | 06777);
    }
    change(guest, way, fd);
    OK(cfs_stat(fs, "program", &stat));
    IS(stat.mode, S_IFREG | 0777);
    change(guest, way, fd);
    OK(cfs_setxattr(fs, "program", "security.capability", &capability, sizeof capability, 0));
    change(guest, way, fd);
    IS(cfs_getxattr(fs, "program", "security.capability", NULL, 0, 0), -ENODATA);
    OK(way == BY_MOUNT ? close(fd) : cfs_close(guest, fd));
    OK(cfs_unlink(fs, "program"));
}

static void lose_capability_by_chown(void)
{
    const struct vfs_cap_data capability = {VFS_CAP_REVISION_2, {{1, 0}}};
    put_file("given", "text", 0700);
    OK(cfs_setxattr(fs, "given", "security.capability", &capability, sizeof capability, 0));
    OK(cfs_setxattr(fs, "given", "user.stays", "x", 1, 0));
    OK(cfs_chown(fs, "given", GUEST, GUEST, 0));
    IS(cfs_getxattr(fs, "given", "security.capability", NULL, 0, 0), -ENODATA);
    IS(cfs_getxattr(fs, "given", "user.stays", NULL, 0, 0), 1);
}

static void only_the_owner_marks_a_sticky_directory(struct cfs *guest)
{
    OK(cfs_mkdir(fs, "sticky", 0));
    OK(cfs_chmod(fs, "sticky", 0777));
    OK(cfs_setxattr(guest, "sticky", "user.mark", "x", 1, 0));
    OK(cfs_chmod(fs, "sticky", 01777));
    IS(cfs_setxattr(guest, "sticky", "user.mark", "y", 1, 0), -EPERM);
}

void case_privileges(void)
{
    struct cfs *guest = connect_guest();
    lose_capability_by_chown();
    only_the_owner_marks_a_sticky_directory(guest);
    for (enum way way = 0; way < WAYS; way++) {
        lose_privileges(guest, way, 10, false);
        lose_privileges(guest, way, 10000, true);
    }
    OK(cfs_disconnect(guest));
}

/* ---- a directory that may not be searched ---------------------------------------------------- */

/* No error tells which names are in it, and a listing tells no attributes. */
void case_search(void)
{
    static const char *const names[] = {"closed/there", "closed/absent"};
    struct cfs_dirent entry;
    struct cfs *guest = connect_guest();
    OK(cfs_chmod(fs, "/", 0777));
    OK(cfs_mkdir(fs, "closed", 0744));
    put_file(names[0], "text", 0666);
    OK(cfs_close(guest, OK(cfs_open(guest, "mine", O_CREAT, 0644))));
    for (size_t i = 0; i < COUNT(names); i++) {
        IS(cfs_unlink(guest, names[i]), -EACCES);
        IS(cfs_rmdir(guest, names[i]), -EACCES);
        IS(cfs_mkdir(guest, names[i], 0), -EACCES);
        IS(cfs_symlink(guest, "x", names[i]), -EACCES);
        IS(cfs_link(guest, "mine", names[i]), -EACCES);
        IS(cfs_open(guest, names[i], O_CREAT | O_EXCL, 0), -EACCES);
        IS(cfs_rename(guest, names[i], "new", 0), -EACCES);
        IS(cfs_rename(guest, names[i], "mine", RENAME_NOREPLACE), -EACCES);
        IS(cfs_rename(guest, "mine", names[i], RENAME_NOREPLACE), -EACCES);
        IS(cfs_rename(guest, "mine", names[i], RENAME_EXCHANGE), -EACCES);
    }
    IS(cfs_readdir(guest, OK(cfs_opendir(guest, "closed")), &entry, 1), 1);
    TRUE(strcmp(entry.name, "there") == 0 && entry.stat.mode == S_IFREG && entry.stat.size == 0);
    OK(cfs_chmod(fs, "closed", 0755));
    IS(cfs_mkdir(guest, names[0], 0), -EEXIST);
    IS(cfs_unlink(guest, names[1]), -ENOENT);
    IS(cfs_readdir(guest, OK(cfs_opendir(guest, "closed")), &entry, 1), 1);
    IS(entry.stat.size, 4);
    OK(cfs_disconnect(guest));
}

/* ---- links in a directory like /tmp ---------------------------------------------------------- */

static void refuses_to_follow(struct cfs *follower)
{
    static const uint64_t flags[] = {O_RDONLY, O_RDONLY | CFS_O_STALE, O_WRONLY | O_TRUNC,
                                     O_WRONLY | O_CREAT | O_TRUNC};
    struct cfs_stat stat;
    for (size_t i = 0; i < 2 * COUNT(flags); i++) { /* the second time, names are remembered */
        IS(cfs_open(follower, "a/tmp/out", flags[i / 2], 0600), -EACCES);
        IS(cfs_open(follower, "chain", flags[i / 2], 0600), -EACCES);
    }
    IS(cfs_open(follower, "a/tmp/dangling", O_WRONLY | O_CREAT, 0600), -EACCES);
    IS(cfs_chmod(follower, "a/tmp/out", 0777), -EACCES);
    IS(cfs_stat(follower, "a/tmp/up/", &stat), -EACCES);
    OK(cfs_lstat(follower, "a/tmp/out", &stat));
    OK(cfs_stat(follower, "a/tmp/up/secret", &stat)); /* only the end of a path is judged */
    IS(stat.size, 4);
    OK(cfs_close(follower, OK(cfs_open(follower, "a/tmp/up/secret", O_CREAT, 0600))));
}

static void follows(struct cfs *follower)
{
    OK(cfs_close(follower, OK(cfs_open(follower, "a/tmp/out", O_RDONLY, 0))));
    OK(cfs_close(follower, OK(cfs_open(follower, "a/tmp/out", O_CREAT, 0600))));
}

/* As Linux with fs.protected_symlinks=1. */
void case_symlinks(void)
{
    struct cfs *guest = connect_guest();
    put_file("secret", "text", 0644);
    OK(cfs_mkdir(fs, "a", 0755));
    OK(cfs_mkdir(fs, "a/tmp", 0755));
    OK(cfs_chmod(fs, "a/tmp", 01777));
    OK(cfs_symlink(fs, "a/tmp/out", "chain"));
    OK(cfs_symlink(guest, "/secret", "a/tmp/out"));
    OK(cfs_symlink(guest, "/new", "a/tmp/dangling"));
    OK(cfs_symlink(guest, "../..", "a/tmp/up"));
    refuses_to_follow(fs);
    follows(guest);
    OK(cfs_chmod(fs, "a/tmp", 0777));
    follows(fs);
    OK(cfs_chmod(fs, "a/tmp", 01775));
    follows(fs);
    OK(cfs_chmod(fs, "a/tmp", 01777));
    OK(chown("a/tmp", GUEST, GUEST));
    follows(fs);
    OK(cfs_disconnect(guest));
}
